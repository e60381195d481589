//! Who waits for the result of a write or a read.
//!
//! The links and the log store these tags and return them with the result, so they need not know the parts above them.

use quorate_coordinator::{AccessTicket, PageHandle, ReadHandle, WriteHandle};
use quorate_types::{BucketId, KeyedRecord, Mono, Version};
use quorate_wire::{LinkEpoch, Purpose};

use crate::cross_shard::HintSlot;
use crate::event::LinkId;

/// Who waits for a write, to the local log or to a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Waiter {
    /// The coordinator of this shard.
    Coordinator(WriteHandle),
    /// The hint dispatcher of this shard.
    Handoff(HintSlot),
    /// The coordinator at the other end of a link.
    Peer(PeerWrite),
    /// The forward with this number.
    Forward(u64),
    /// The pull that fetched the record.
    Pull(u64),
    /// The job that hands over this surplus bucket.
    Surplus(BucketId),
    /// The transaction whose atomic batch begins with this write.
    Transaction(AccessTicket, Version),
    /// Nobody, because it is a further write of such a batch.
    InBatch,
}

/// A write that a peer sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PeerWrite {
    pub(crate) link: LinkId,
    pub(crate) epoch: LinkEpoch,
    pub(crate) batch: u64,
    pub(crate) index: u32,
    pub(crate) bytes: u32,
}

/// A write to one key that waits for the log.
#[derive(Clone, Debug)]
pub(crate) struct Mutation {
    pub(crate) write: KeyedRecord,
    pub(crate) purpose: Purpose,
    pub(crate) waiter: Waiter,
}

/// A read that is not answered yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PendingRead {
    pub(crate) deadline: Mono,
    pub(crate) kind: ReadKind,
}

/// The kind of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadKind {
    Key(ReadHandle),
    Page(PageHandle),
    Proposal(ReadHandle),
    Delegation(ReadHandle),
    /// The batch of direct reads with this number.
    Confirm(u64),
    /// The dot of the write with this number.
    Dot(u64),
    /// A request of anti-entropy.
    Repair(u64),
    /// The digest of an outdated bucket up to its source's seal.
    SealedDigest(BucketId),
    /// A read of a value that this replica has lost.
    LostValue(u32),
}

/// Where the result of a local read goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ReplyTo<H> {
    /// To this shard's coordinator.
    Coordinator(H),
    /// To a peer, under this request id on this link.
    Link(LinkId, u64),
}
