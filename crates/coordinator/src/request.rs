//! The input of a coordinator: client requests and the answers of replicas.

use bytes::Bytes;
use quorate_types::{
    Consistency, Expiry, KeyspaceId, Mono, NodeId, PageStart, PartitionId, Record, Refusal, SessionId, Token,
    Version,
};
use quorate_wire::{Command, PageResult, Program, ReadResult, ScanScope};

use crate::slab::Slot;
use crate::tag::Tag;

macro_rules! handle {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        ///
        /// It includes a generation, so the handle of an ended request finds nothing.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(u64);

        impl $name {
            /// The number to send with a message.
            pub fn raw(self) -> u64 {
                self.0
            }

            /// The handle with the number `raw`; any other number gives a handle that finds nothing.
            pub fn from_raw(raw: u64) -> $name {
                $name(raw)
            }

            pub(crate) fn slot(self) -> Slot {
                Slot(self.0)
            }
        }

        impl From<Slot> for $name {
            fn from(slot: Slot) -> $name {
                $name(slot.0)
            }
        }
    };
}

handle!(
    /// Identifies a write, or a read that repairs.
    WriteHandle
);
handle!(
    /// Identifies a read or an explain.
    ReadHandle
);
handle!(
    /// Identifies a write that waits for a timestamp.
    StampHandle
);
handle!(
    /// Identifies a page read.
    PageHandle
);

/// Where the answer goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The driver's number of the connection.
    pub connection: u64,
    /// The session of the client.
    pub session: SessionId,
    /// The request's number in it; the response carries it.
    pub number: u64,
    /// Its arrival time and a byte for the driver; returned unchanged with the answer.
    pub tag: Tag,
}

/// The liveness and speed of the nodes. The coordinator's own node always counts as alive.
pub trait Liveness {
    /// Whether `node` is alive.
    fn is_alive(&self, node: NodeId) -> bool;

    /// Whether all nodes understand [combined proposals](quorate_wire::CombinedProposal).
    fn takes_combined_proposals(&self) -> bool {
        false
    }

    /// Whether `node` can be sent a [delegation](quorate_wire::Delegation) for `partition` now.
    fn takes_delegations(&self, _node: NodeId, _partition: PartitionId) -> bool {
        false
    }

    /// Until when a request for `partition` that was `sent` to `node` at that time may have waited in the queue of its link.
    /// That is the present, until the link answers only later messages. `None`: nothing is known.
    fn queued_until(&self, _node: NodeId, _partition: PartitionId, _sent: Mono) -> Option<Mono> {
        None
    }

    /// The time within which `node` answers 99 of 100 reads; `None`: use what the coordinator measured itself.
    fn read_p99(&self, node: NodeId) -> Option<std::time::Duration>;
}

/// Whether a write is a retry with the version of an earlier attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Attempt {
    /// The first attempt with this version.
    #[default]
    First,
    /// A retry: the earlier attempt may have been applied, so it is never answered `Rejected`, whichever replica refuses it.
    Retry,
}

/// The part of a record that a write changes. The other part is sent as it was read, with its old version, so that a
/// concurrent write to it is not lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RecordPart {
    /// Value and expiry.
    #[default]
    Both,
    /// The value; the expiry stays as it was set.
    Value {
        /// The expiry that was read.
        expiry: Expiry,
    },
    /// The expiry; the value stays as it was set.
    Expiry {
        /// The version of the value that was read; the write's `value` contains that value.
        of: Version,
    },
    /// The write's `value` is that of a record with [`Siblings`](quorate_types::Siblings).
    Siblings {
        /// The expiry of that record.
        expiry: Expiry,
        /// Whether the answer includes its context.
        wants_context: bool,
    },
}

/// A validated put, delete or change of the expiry, with its version.
#[derive(Clone, Debug)]
pub struct ClientWrite {
    /// Where the answer goes.
    pub origin: Origin,
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The key, of a legal length.
    pub key: Bytes,
    /// The key's token.
    pub token: Token,
    /// The value, of a legal length; `None` deletes.
    pub value: Option<Bytes>,
    /// The version; a retry carries that of the first attempt.
    pub version: Version,
    /// The part that it changes.
    pub part: RecordPart,
    /// Whether it is a retry.
    pub attempt: Attempt,
    /// When the value expires, wall milliseconds. Ignored if only the value changes.
    pub expires_at_ms: Option<u64>,
    /// How many replicas must have it on disk; `None` = the keyspace's default.
    pub level: Option<Consistency>,
    /// When to stop waiting.
    pub deadline: Mono,
    /// Whether the answer includes a receipt.
    pub want_receipt: bool,
}

impl ClientWrite {
    /// Moves the value into the record that is sent to the replicas.
    #[inline]
    pub(crate) fn take_record(&mut self) -> Record {
        let ClientWrite { version, expires_at_ms, .. } = *self;
        let Some(value) = self.value.take() else { return Record::tombstone(version) };
        match self.part {
            RecordPart::Both => Record::put(version, value, expires_at_ms),
            RecordPart::Value { expiry } | RecordPart::Siblings { expiry, .. } => {
                Record { version, value: Some(value), expiry }
            }
            RecordPart::Expiry { of } => {
                Record { version: of, value: Some(value), expiry: Expiry { version, at_ms: expires_at_ms } }
            }
        }
    }
}

/// A validated put, delete or change of the expiry without a version, which at LINEARIZABLE is issued after the first
/// phase.
#[derive(Clone, Debug)]
pub struct UnstampedWrite {
    /// Where the answer goes.
    pub origin: Origin,
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The key, of a legal length.
    pub key: Bytes,
    /// The key's token.
    pub token: Token,
    /// The value, of a legal length; `None` deletes.
    pub value: Option<Bytes>,
    /// The part that it changes.
    pub part: RecordPart,
    /// When the value expires, wall milliseconds.
    pub expires_at_ms: Option<u64>,
    /// How many replicas must have it on disk; `None` = the keyspace's default.
    pub level: Option<Consistency>,
    /// When to stop waiting, for both phases.
    pub deadline: Mono,
    /// Whether the answer includes a receipt.
    pub want_receipt: bool,
}

impl UnstampedWrite {
    /// The write with its version.
    pub fn stamped(self, version: Version, attempt: Attempt) -> ClientWrite {
        let UnstampedWrite {
            origin,
            keyspace,
            key,
            token,
            value,
            part,
            expires_at_ms,
            level,
            deadline,
            want_receipt,
        } = self;
        ClientWrite {
            origin,
            keyspace,
            key,
            token,
            value,
            version,
            part,
            attempt,
            expires_at_ms,
            level,
            deadline,
            want_receipt,
        }
    }

    /// Bytes of key and value.
    pub fn bytes(&self) -> u64 {
        (self.key.len() + self.value.as_ref().map_or(0, Bytes::len)) as u64
    }
}

/// A get.
#[derive(Clone, Debug)]
pub struct ClientRead {
    /// Where the answer goes.
    pub origin: Origin,
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The key, of a legal length.
    pub key: Bytes,
    /// The key's token.
    pub token: Token,
    /// How many replicas must answer; `None` = the keyspace's default.
    pub level: Option<Consistency>,
    /// When to stop waiting.
    pub deadline: Mono,
    /// Whether the answer includes a receipt.
    pub want_receipt: bool,
}

/// A read of one page of one partition.
#[derive(Clone, Debug)]
pub struct ClientPage {
    /// Where the answer goes.
    pub origin: Origin,
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The partition.
    pub partition: PartitionId,
    /// Where it begins.
    pub start: PageStart,
    /// The prefix and the further partitions, if it is part of a scan.
    pub scope: Option<Box<ScanScope>>,
    /// Most entries; 0 counts as 1.
    pub limit: u32,
    /// How many replicas must answer; `None` = the keyspace's default for reads.
    pub level: Option<Consistency>,
    /// When to stop waiting.
    pub deadline: Mono,
}

/// An explain: where a key is stored and what each replica holds of it.
#[derive(Clone, Debug)]
pub struct ClientExplain {
    /// Where the answer goes.
    pub origin: Origin,
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The key, of a legal length.
    pub key: Bytes,
    /// The key's token.
    pub token: Token,
    /// When to stop waiting; never longer than `explain_timeout`.
    pub deadline: Mono,
}

/// A replica's answer to [`Effect::Read`](crate::machine::Effect::Read).
#[derive(Clone, Debug)]
pub struct ReadReply {
    /// The replica.
    pub from: NodeId,
    /// The handle of the request.
    pub handle: ReadHandle,
    /// Its answer.
    pub result: ReadResult,
}

/// A replica's answer to [`Effect::ReadPage`](crate::machine::Effect::ReadPage).
#[derive(Clone, Debug)]
pub struct PageReply {
    /// The replica.
    pub from: NodeId,
    /// The handle of the request.
    pub handle: PageHandle,
    /// Its answer.
    pub result: PageResult,
}

/// The result of a write at one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteResult {
    /// Durable and applied.
    Acked,
    /// Not applied, and never will be.
    Refused(Refusal),
    /// The link ended or no answer came: it may or may not be applied.
    Lost,
}

/// A change, or another request that needs a round.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientChange {
    /// Where the answer goes.
    pub origin: Origin,
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The key, of a legal length.
    pub key: Bytes,
    /// The key's token.
    pub token: Token,
    /// What it does.
    pub commands: Vec<Command>,
    /// The program that runs in place of commands.
    pub program: Option<Box<Program>>,
    /// What the client asked for.
    pub kind: ChangeKind,
    /// A round needs this level, and a majority at least.
    pub level: Consistency,
    /// When to stop waiting.
    pub deadline: Mono,
    /// Whether the answer includes a receipt.
    pub want_receipt: bool,
}

/// The request behind a [`ClientChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// A change; with its id if it is sent again.
    Change(Option<Version>),
    /// A change or program that is never sent again, so that the chain need not list it.
    SentOnce,
    /// A put or delete that was sent to the replicas, of which some may have taken it.
    Put(SentPut),
    /// A write of only the value or only the expiry; with its version if it was sent as a write.
    Part(Option<Version>),
    /// A read whose copies differ.
    Read,
}

/// What a round must know to tell whether a put was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SentPut {
    pub(crate) version: Version,
    /// No write that was acknowledged before the request began is newer. `None`: unknown.
    pub(crate) earlier_max: Option<Version>,
    pub(crate) is_retry: bool,
    /// Whether its level needs more replicas than a majority.
    pub(crate) exceeds_majority: bool,
    /// The write that continues if the round can't decide, because all replicas may yet refuse it.
    pub(crate) write: Option<WriteHandle>,
}

impl SentPut {
    /// A put that its client repeats with `version`.
    pub fn repeated(version: Version) -> SentPut {
        SentPut { version, earlier_max: None, is_retry: true, exceeds_majority: false, write: None }
    }
}

impl ChangeKind {
    /// The version with which the request was sent to replicas before.
    pub(crate) fn id(self) -> Option<Version> {
        match self {
            ChangeKind::Change(id) | ChangeKind::Part(id) => id,
            ChangeKind::Put(put) => Some(put.version),
            ChangeKind::SentOnce | ChangeKind::Read => None,
        }
    }
}
