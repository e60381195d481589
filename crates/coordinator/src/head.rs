//! What every request for one key has from its arrival to its answer: its head, which names its owner.

use bytes::Bytes;
use quorate_types::{BucketId, KeyedRecord, KeyspaceId, Level, Mono, Record, SessionId, Token};

use crate::access::AccessTicket;
use crate::tag::Tag;

/// Where the answer to a client goes.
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

impl Origin {
    /// A bit of [`Origin::connection`]: several clients share it, and only their requests for the same key keep their order.
    pub const SHARED: u64 = 1 << 61;
}

/// Who waits for the end of a request. It decides which [effect](crate::machine::Effect) reports that end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// A client of this node.
    Client(Origin),
    /// A write that reads its key first.
    Write {
        /// The node's number for that write.
        number: u64,
        /// When the write arrived.
        tag: Tag,
    },
    /// The watches that wait for the read with this number.
    Watch(u64),
    /// A node outside the home that has delegated a change.
    Peer(Delegator),
    /// The runner of a serial keyspace.
    Runner(RunnerTicket),
    /// A transaction or a finisher.
    Access(AccessTicket),
    /// The request with this number, which waits for the end of an intent.
    Wait(u64),
    /// Nobody waits for a round that only repairs.
    Nobody,
}

/// One access of the runner of a serial keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunnerTicket {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The shard that hosts the runner.
    pub shard: usize,
    /// The runner's number for the access.
    pub number: u64,
}

/// The sender of a delegated change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delegator {
    /// The driver's number of the link.
    pub link: u64,
    /// The id of the request on that link.
    pub id: u64,
    /// Whether the answer includes the record on which it rests.
    pub wants_record: bool,
}

impl Owner {
    /// The arrival of the request, if a client of this node waits for it. Only such a request is reported as slow.
    #[inline]
    pub fn tag(&self) -> Option<Tag> {
        match *self {
            Owner::Client(Origin { tag, .. }) | Owner::Write { tag, .. } => Some(tag),
            Owner::Watch(_)
            | Owner::Peer(_)
            | Owner::Runner(_)
            | Owner::Nobody
            | Owner::Access(_)
            | Owner::Wait(_) => None,
        }
    }

    /// Whether its read at a majority waits for the end of an intent.
    #[inline]
    pub fn waits_for_intents(&self) -> bool {
        !matches!(self, Owner::Watch(_) | Owner::Wait(_) | Owner::Access(AccessTicket { is_check: true, .. }))
    }

    /// A number that differs between the requests of one owner.
    pub(crate) fn number(&self) -> u64 {
        match *self {
            Owner::Client(Origin { number, .. })
            | Owner::Write { number, .. }
            | Owner::Watch(number)
            | Owner::Wait(number)
            | Owner::Access(AccessTicket { task: number, .. })
            | Owner::Runner(RunnerTicket { number, .. })
            | Owner::Peer(Delegator { id: number, .. }) => number,
            Owner::Nobody => 0,
        }
    }
}

/// One key of one keyspace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyId {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The key's token.
    pub token: Token,
    /// The key.
    pub key: Bytes,
}

/// The head of a request for one key. It moves with the request from phase to phase. A read and an explain are only a head.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    /// Who gets the answer.
    pub owner: Owner,
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The key, of a legal length.
    pub key: Bytes,
    /// The key's token.
    pub token: Token,
    /// How many replicas must answer. `None` means the keyspace's default, or LINEARIZABLE for a change.
    pub level: Option<Level>,
    /// When to stop waiting, for all phases together.
    pub deadline: Mono,
    /// Whether the answer includes a receipt.
    pub want_receipt: bool,
    /// Whether the answer depends on the stored value. If not, the replicas need not read their disks for it.
    pub needs_value: bool,
}

impl Head {
    /// The head of a client's request at the keyspace's default level, without a receipt.
    pub fn new(origin: Origin, keyspace: KeyspaceId, key: Bytes, token: Token, deadline: Mono) -> Head {
        let owner = Owner::Client(origin);
        Head { owner, keyspace, key, token, level: None, deadline, want_receipt: false, needs_value: true }
    }

    /// The origin of a request that only clients make, such as a put or a direct read.
    #[inline]
    pub fn origin(&self) -> Origin {
        let Owner::Client(origin) = self.owner else { unreachable!("the request has no client") };
        origin
    }

    /// The bucket of the key.
    #[inline]
    pub fn bucket(&self) -> BucketId {
        BucketId { keyspace: self.keyspace, partition: self.token.partition() }
    }

    /// A write of `record` to the key.
    #[inline]
    pub(crate) fn keyed(&self, record: Record) -> KeyedRecord {
        KeyedRecord { keyspace: self.keyspace, token: self.token, key: self.key.clone(), record }
    }
}
