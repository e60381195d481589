//! The input of a coordinator: client requests and the answers of replicas.

use std::time::Duration;

use bytes::Bytes;
use quorate_membership::Topology;
use quorate_types::{
    BucketId, Expiry, KeyspaceId, Level, Mono, NodeId, PageStart, PartitionId, Record, Refusal, Version,
};
use quorate_wire::{PageResult, Promise, ReadResult, ScanScope};

use crate::head::{Head, Owner};
use crate::slab::Slot;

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

/// The liveness and speed of the nodes. The coordinator's own node always counts as alive.
pub trait Liveness {
    /// Whether `node` is alive.
    fn is_alive(&self, node: NodeId) -> bool;

    /// Whether all members of `topology` take part in rounds.
    fn takes_rounds(&self, _topology: &Topology) -> bool {
        false
    }

    /// The longest round trip to any node.
    fn distance_max(&self) -> Duration {
        Duration::ZERO
    }

    /// How long a record waits until a majority of the replicas of `bucket` has logged it, if their disks are slow. Otherwise zero.
    fn sync_time(&self, _topology: &Topology, _bucket: BucketId) -> Duration {
        Duration::ZERO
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
    fn read_p99(&self, node: NodeId) -> Option<Duration>;
}

/// The version with which a write starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteVersion {
    /// No replica has seen it.
    New(Version),
    /// That of an earlier attempt, which may have been applied. The write is never answered `Refused`, whichever replica
    /// refuses it.
    Repeated(Version),
    /// That with which a serial keyspace has committed the write. It never gets another version or a round, and leaves hints
    /// only for other data centres. A replica that has something newer does not count.
    Committed(Version),
}

impl WriteVersion {
    /// The version itself.
    #[inline]
    pub fn get(self) -> Version {
        let (WriteVersion::New(version) | WriteVersion::Repeated(version) | WriteVersion::Committed(version)) =
            self;
        version
    }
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

/// A validated put, delete or change of the expiry. It gets its version when it starts, at LINEARIZABLE after the first phase.
#[derive(Clone, Debug)]
pub struct ClientWrite {
    /// Its head.
    pub head: Head,
    /// The value, of a legal length; `None` deletes.
    pub value: Option<Bytes>,
    /// The part that it changes.
    pub part: RecordPart,
    /// When the value expires, wall milliseconds. Ignored if only the value changes.
    pub expires_at_ms: Option<u64>,
}

impl ClientWrite {
    /// A put of a value that does not expire.
    pub fn put(head: Head, value: Bytes) -> ClientWrite {
        ClientWrite { head, value: Some(value), part: RecordPart::Both, expires_at_ms: None }
    }

    /// Bytes of key and value.
    #[inline]
    pub fn bytes(&self) -> u64 {
        (self.head.key.len() + self.value.as_ref().map_or(0, Bytes::len)) as u64
    }

    /// Moves the value into the record that is sent to the replicas.
    #[inline]
    pub(crate) fn take_record(&mut self, version: Version) -> Record {
        let Some(value) = self.value.take() else { return Record::tombstone(version) };
        let at_ms = self.expires_at_ms;
        match self.part {
            RecordPart::Both => Record::put(version, value, at_ms),
            RecordPart::Value { expiry } | RecordPart::Siblings { expiry, .. } => {
                Record { version, value: Some(value), expiry }
            }
            RecordPart::Expiry { of } => {
                Record { version: of, value: Some(value), expiry: Expiry { version, at_ms } }
            }
        }
    }
}

/// A read of one page of one partition.
#[derive(Clone, Debug)]
pub struct ClientPage {
    /// Who gets the answer.
    pub owner: Owner,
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
    pub level: Option<Level>,
    /// When to stop waiting.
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

/// A replica's answer to [`Effect::Write`](crate::machine::Effect::Write).
#[derive(Clone, Debug)]
pub struct WriteReply {
    /// The replica.
    pub from: NodeId,
    /// The handle of the request.
    pub handle: WriteHandle,
    /// Its answer.
    pub result: WriteResult,
}

impl WriteReply {
    /// The `result` of the write with `handle` at the replica `from`.
    pub fn new(from: NodeId, handle: WriteHandle, result: WriteResult) -> WriteReply {
        WriteReply { from, handle, result }
    }
}

/// A replica's answer to [`Effect::Propose`](crate::machine::Effect::Propose).
#[derive(Clone, Debug)]
pub struct ProposeReply {
    /// The replica.
    pub from: NodeId,
    /// The handle of the request.
    pub handle: ReadHandle,
    /// Its answer.
    pub result: Result<Promise, Refusal>,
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
