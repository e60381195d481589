//! The output of a coordinator.

use bytes::Bytes;
use quorate_types::{KeyedRecord, KeyspaceId, Mono, NodeId, PageStart, PartitionId, Receipt, Token, Version};
use quorate_wire::{
    CombinedProposal, Decision, Delegation, FullIf, Hold, IfBehind, Proposal, Purpose, RangeAsk, Response,
    ResponseBody, ScanScope,
};

use crate::access::{Access, AccessResult, AccessTicket};
use crate::answer::{ReadEnd, WatchReadResult};
use crate::client_change::ClientChange;
use crate::head::{Delegator, Head, Origin, Owner, RunnerTicket};
use crate::request::{PageHandle, ReadHandle, StampHandle, WriteHandle};
use crate::slow::{RequestTarget, SlowRequest};

/// An action for the node. `to` may be the node itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Send a write, then report the result with `on_write_result`.
    Write {
        /// The replica.
        to: NodeId,
        /// The handle for the answer.
        handle: WriteHandle,
        /// The write.
        write: KeyedRecord,
        /// Why it is sent.
        purpose: Purpose,
        /// How long to wait for the replica, milliseconds.
        time_left_ms: u32,
    },
    /// Bring a write to all its replicas in the data centre of `to`. It has no deadline and no result.
    Forward {
        /// One of those replicas.
        to: NodeId,
        /// The write.
        write: KeyedRecord,
    },
    /// Read a record, then call `on_read_reply`.
    Read {
        /// The replica.
        to: NodeId,
        /// The handle for the answer.
        handle: ReadHandle,
        /// The keyspace.
        keyspace: KeyspaceId,
        /// The key.
        key: Bytes,
        /// Its token.
        token: Token,
        /// When to return the value instead of a digest.
        full: FullIf,
        /// What to do if the partition is incomplete.
        if_behind: IfBehind,
        /// Answers after this are ignored.
        deadline: Mono,
    },
    /// Read a page, then call `on_page_reply`.
    ReadPage {
        /// The replica.
        to: NodeId,
        /// The handle for the answer.
        handle: PageHandle,
        /// The page.
        ask: PageAsk,
    },
    /// Read a range from every shard of a replica, then call `on_page_reply` for each.
    ReadRange(RangeRead),
    /// Ask a replica to take part in a change, then call `on_propose_reply`.
    Propose {
        /// The replica.
        to: NodeId,
        /// The handle for the answer.
        handle: ReadHandle,
        /// The key's token.
        token: Token,
        /// What it is asked for.
        ask: RoundAsk,
        /// Answers after this are ignored.
        deadline: Mono,
    },
    /// A change that has waited behind a round may need none itself. Start it as if it had just arrived.
    Direct(Box<ClientChange>),
    /// Issue a version larger than `above`, then call `on_stamp` with it, or with the reason why there is none.
    Stamp {
        /// The handle for the answer.
        handle: StampHandle,
        /// The newest version that replicas reported; `None`: none of them has the key.
        above: Option<Version>,
    },
    /// Answer a client. Each request that has an owner ends with exactly one of this effect and the next four.
    Answer {
        /// The client.
        origin: Origin,
        /// The answer.
        response: Response,
    },
    /// The read that a write has waited for has ended.
    ReadFirst {
        /// The number of the write.
        number: u64,
        /// The result.
        end: ReadEnd,
        /// Who has answered, if the client has asked for that.
        receipt: Option<Box<Receipt>>,
    },
    /// The read of a watch has ended.
    WatchRead {
        /// The number of the read.
        number: u64,
        /// The result.
        result: Box<WatchReadResult>,
    },
    /// Answer the node that has delegated a change.
    Decided {
        /// That node.
        to: Delegator,
        /// The answer.
        decision: Box<Decision>,
    },
    /// Answer the runner of a serial keyspace.
    Accessed {
        /// Its access.
        ticket: RunnerTicket,
        /// The answer.
        body: Box<ResponseBody>,
        /// The size of the value that a read has left out, or 0.
        omitted_bytes: u32,
    },
    /// A runner's commit was refused for a higher ballot, and is tried again after a wait.
    BackingOff {
        /// Its access.
        ticket: RunnerTicket,
        /// The end of the wait.
        until: Mono,
    },
    /// Start an access in the coordinator of the shard that has its key. Pass its result to `on_accessed`.
    Access(Box<Access>),
    /// An access has ended.
    AccessEnded(AccessTicket, Box<AccessResult>),
    /// Tell all nodes to delay other writes of some keys, or to stop that.
    Hold(Box<Hold>),
    /// A request is slow; its answer is the next effect.
    Slow(Box<SlowRequest>),
    /// A request is slow, and has spent its time in a transaction or in waiting for one.
    SlowByTransaction(Owner, KeyspaceId, Box<RequestTarget>),
    /// Store a hint for a replica that did not acknowledge. At most one per write and replica.
    Hint {
        /// The replica.
        target: NodeId,
        /// The write.
        hint: KeyedRecord,
    },
}

impl Effect {
    /// A read of the key of `head`, until its deadline.
    #[inline]
    pub(crate) fn read(
        to: NodeId,
        handle: ReadHandle,
        head: &Head,
        full: FullIf,
        if_behind: IfBehind,
    ) -> Effect {
        let Head { keyspace, token, deadline, .. } = *head;
        Effect::Read { to, handle, keyspace, key: head.key.clone(), token, full, if_behind, deadline }
    }
}

/// What [`Effect::Propose`] asks of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoundAsk {
    /// To promise or to accept.
    Vote(Box<Proposal>),
    /// To promise and accept in one step. Unless it is a commit, the replica is on another node.
    Combined(Box<CombinedProposal>),
    /// To accept a combined proposal that another node has accepted. The replica is the local one. Its sync may wait for
    /// the given time, in which a third replica is expected to decide the round.
    AcceptLast(Box<Proposal>, std::time::Duration),
    /// To coordinate the change, because the replica is in the home. Call `on_decision` with the answer.
    Delegate(Box<Delegation>),
}

/// The range that a replica is asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeRead {
    /// The replica.
    pub to: NodeId,
    /// The handle for the answers.
    pub handle: PageHandle,
    /// What each of its shards gets.
    pub ask: Box<RangeAsk>,
    /// Answers after this are ignored.
    pub deadline: Mono,
}

/// The page that a replica is asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageAsk {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The partition.
    pub partition: PartitionId,
    /// Where it begins.
    pub start: PageStart,
    /// The prefix and the further partitions, if it is part of a scan.
    pub scope: Option<Box<ScanScope>>,
    /// Most entries, tombstones and expired ones included.
    pub limit: u32,
    /// Most bytes of keys and values; the first entry is returned whatever its size.
    pub bytes_max: u32,
    /// What to do if the partition is incomplete.
    pub if_behind: IfBehind,
    /// Answers after this are ignored.
    pub deadline: Mono,
}
