//! The lines of a history.
//!
//! In all events, `at_ns` is the time in nanoseconds since the start of the recording, `id` is the id of an operation,
//! and `node`, `keyspace` and `key` are what the event is about. Without a keyspace it is the first one of the header.

use std::collections::BTreeMap;

use quorate_types::{Key, Level, NodeId};
use serde::{Deserialize, Serialize};

use super::{Outcome, Promise, StoredRecord, Value, blob, text};

/// The first line.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Header {
    /// The version of the format.
    pub version: u32,
    /// The program that recorded it.
    pub made_by: String,
    /// The seed of the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seed: Option<u64>,
    /// The planned faults, as text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
    /// The command that repeats the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay: Option<String>,
    /// What the keys held before the first operation.
    #[serde(default)]
    pub initial: Initial,
    /// What each keyspace promises. Operations without a keyspace are in the first.
    pub keyspaces: Vec<Promise>,
    /// The names of the nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<NodeName>,
}

/// What the keys held before the first operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Initial {
    /// Nothing.
    #[default]
    Empty,
    /// Anything. A version without a write in the history is then no violation.
    Unknown,
}

/// The name of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeName {
    #[serde(with = "text")]
    pub node: NodeId,
    pub name: String,
}

/// Any later line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Event {
    /// A client sends a request.
    Invoke(Invoke),
    /// A client receives the answer.
    Complete(Complete),
    /// The network duplicated a request or its answer: the client may receive one more answer.
    Duplicate(Duplicate),
    /// A node crashed, started, lost its disk…
    Node(NodeEvent),
    /// A keyspace got other replicas or settings.
    Placement(PlacementEvent),
    /// The data centres of a keyspace, at first and after each change.
    Datacenters(DatacentersEvent),
    /// A keyspace has become serial.
    Serial { at_ns: u64, keyspace: String },
    /// A replica's copy of a key.
    Copy(CopyEvent),
    /// A replica's digests of a bucket.
    Bucket(BucketDigests),
    /// Everything that a node holds, at a stop or start.
    State(NodeState),
    /// The hints of one incarnation of a node.
    Hints(HintCounts),
    /// The largest depth of a queue.
    Queue(QueueDepth),
    /// The messages of the network.
    Network(NetworkCounts),
    /// The requests of one incarnation of a node.
    Requests(RequestCounts),
    /// How often a rare event happened.
    Sometimes(Counter),
    /// From here on all copies must be equal.
    Settled { at_ns: u64 },
    /// Every request that was sent before is answered, unless its coordinator has stopped since.
    Drained { at_ns: u64 },
}

/// A request that a client sends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Invoke {
    /// A time before it was sent.
    pub at_ns: u64,
    /// The operation's id, larger than all before.
    pub id: u64,
    /// The client. It may have several operations at a time.
    pub client: u64,
    /// The session. Its operations do not overlap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keyspace: Option<String>,
    #[serde(with = "text")]
    pub level: Level,
    /// The node that received the request.
    #[serde(default, with = "text::option", skip_serializing_if = "Option::is_none")]
    pub coordinator: Option<NodeId>,
    /// The operation that this one retries with the same version: both are one write.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_of: Option<u64>,
    pub ask: Request,
}

/// What a client asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Request {
    /// Read a key.
    Get {
        #[serde(with = "blob::key")]
        key: Key,
    },
    /// Write a key.
    Put {
        #[serde(with = "blob::key")]
        key: Key,
        /// The value. The check is stronger if no other put of the key has the same value.
        value: Value,
        /// Whether it has an expiry.
        #[serde(default, skip_serializing_if = "text::is_default")]
        expires: bool,
    },
    /// Delete a key.
    Delete {
        #[serde(with = "blob::key")]
        key: Key,
    },
    /// Read part of the keyspace.
    Scan {},
    /// Delete all keys of the keyspace.
    Truncate {},
}

/// An answer that a client receives.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Complete {
    /// A time after it was received.
    pub at_ns: u64,
    pub id: u64,
    /// The coordinator, if it is not the node that received the request.
    #[serde(default, with = "text::option", skip_serializing_if = "Option::is_none")]
    pub coordinator: Option<NodeId>,
    pub outcome: Outcome,
}

/// The request of an operation was sent a second time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Duplicate {
    pub at_ns: u64,
    pub id: u64,
}

/// Something that happened to a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeEvent {
    pub at_ns: u64,
    #[serde(with = "text")]
    pub node: NodeId,
    pub what: NodeEventKind,
}

/// What can happen to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeEventKind {
    /// The process was killed. Everything that it had written is on the disk.
    Crash,
    /// The machine lost power. What was not synced may be lost.
    PowerCut,
    /// It was stopped cleanly.
    Stop,
    /// It started.
    Start,
    /// Its process is paused.
    Pause,
    /// Its process continues.
    Resume,
    /// A write or sync of its disk failed: it must accept no more writes.
    DiskFailed,
    /// It lost its disk.
    Wipe,
    /// Its disk was replaced by an older state of it.
    OldDisk,
    /// Its wall clock was changed.
    ClockMoved,
}

impl NodeEventKind {
    /// Its name in the file.
    pub fn name(self) -> &'static str {
        match self {
            NodeEventKind::Crash => "crash",
            NodeEventKind::PowerCut => "power_cut",
            NodeEventKind::Stop => "stop",
            NodeEventKind::Start => "start",
            NodeEventKind::Pause => "pause",
            NodeEventKind::Resume => "resume",
            NodeEventKind::DiskFailed => "disk_failed",
            NodeEventKind::Wipe => "wipe",
            NodeEventKind::OldDisk => "old_disk",
            NodeEventKind::ClockMoved => "clock_moved",
        }
    }

    /// Whether requests to the node may stay unanswered because of it.
    pub fn loses_requests(self) -> bool {
        use NodeEventKind::{Crash, OldDisk, PowerCut, Stop, Wipe};
        matches!(self, Crash | PowerCut | Stop | Wipe | OldDisk)
    }
}

/// A replica's copy of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CopyEvent {
    pub at_ns: u64,
    #[serde(with = "text")]
    pub node: NodeId,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keyspace: Option<String>,
    #[serde(with = "blob::key")]
    pub key: Key,
    /// Its record, if the replica has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record: Option<StoredRecord>,
    /// During the run, or at its end.
    #[serde(default, rename = "when")]
    pub moment: CopyTime,
}

/// When a copy was read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyTime {
    /// During the run.
    #[default]
    Underway,
    /// At its end, when the copy does not change any more.
    Final,
    /// After the node has given up the key's partition: this is a new copy, or none.
    Dropped,
}

/// A change of members, or of a keyspace's settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlacementEvent {
    pub at_ns: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keyspace: Option<String>,
    /// The replicas of a key once all copies have moved.
    pub n: u8,
    /// Whether stand-ins count for levels other than ALL and LINEARIZABLE.
    #[serde(default, skip_serializing_if = "text::is_default")]
    pub sloppy: bool,
}

/// Where a keyspace has its copies once all have moved. The first such event describes the beginning of the history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DatacentersEvent {
    pub at_ns: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keyspace: Option<String>,
    pub members: Vec<NodeLocation>,
    /// The replicas of a key in each data centre.
    pub copies: BTreeMap<String, u8>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub home: Option<String>,
}

/// The data centre of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeLocation {
    #[serde(with = "text")]
    pub node: NodeId,
    pub datacenter: String,
}

/// A replica's digests of a bucket at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BucketDigests {
    pub at_ns: u64,
    #[serde(with = "text")]
    pub node: NodeId,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keyspace: Option<String>,
    pub partition: u16,
    /// The digest that the store maintains, 32 hexadecimal digits.
    pub kept: String,
    /// The digest computed from the records.
    pub recomputed: String,
}

/// Everything that a node holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeState {
    pub at_ns: u64,
    #[serde(with = "text")]
    pub node: NodeId,
    /// Before a stop or after a start.
    pub moment: StateTime,
    /// The number of records.
    pub records: u64,
    /// A hash of all records, in hexadecimal digits. It does not depend on their order.
    pub hash: String,
}

/// When a node's state was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StateTime {
    /// After the last write, before a clean stop.
    BeforeStop,
    /// After recovery, before the first write.
    AfterStart,
}

/// The hints of one incarnation of a node: found + taken = delivered + expired + dropped + left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HintCounts {
    /// The end of this incarnation, or of the run.
    pub at_ns: u64,
    /// The node that stores the hints.
    #[serde(with = "text")]
    pub node: NodeId,
    /// The number of this incarnation: the next one finds the hints that were durable in this one. `None`: each follows the
    /// one before it in the history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub life: Option<u64>,
    /// Hints on disk when this incarnation began.
    pub found: u64,
    /// Hints stored since.
    pub taken: u64,
    /// Acknowledged by their target or the present owner.
    pub delivered: u64,
    /// Dropped because they were too old.
    pub expired: u64,
    /// Dropped because the target will never accept them.
    pub dropped: u64,
    /// Still stored.
    pub left: u64,
    /// Those of them that are on disk.
    pub durable: u64,
}

/// The largest depth of a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct QueueDepth {
    pub at_ns: u64,
    /// The node, if the queue belongs to one.
    #[serde(default, with = "text::option", skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// The queue.
    pub name: String,
    /// Its largest depth so far.
    pub depth_max: u64,
    /// Its limit.
    pub bound: u64,
}

/// The messages of the network: sent + duplicated = delivered + dropped + under way.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NetworkCounts {
    pub at_ns: u64,
    pub sent: u64,
    /// Copies that the network made.
    pub duplicated: u64,
    pub delivered: u64,
    /// Messages lost.
    pub dropped: u64,
    /// Messages that may still be delivered.
    pub under_way: u64,
    /// Delivered messages that overtook another.
    pub reordered: u64,
}

/// The requests of one incarnation of a node: taken = answered + under way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RequestCounts {
    pub at_ns: u64,
    #[serde(with = "text")]
    pub node: NodeId,
    /// Requests received.
    pub taken: u64,
    /// Requests answered, also with a refusal.
    pub answered: u64,
    /// Requests without an answer so far.
    pub under_way: u64,
}

/// How often something happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Counter {
    pub at_ns: u64,
    /// What happened.
    pub name: String,
    /// How often.
    pub times: u64,
}

impl Event {
    /// Its time.
    pub fn at_ns(&self) -> u64 {
        match self {
            Event::Invoke(Invoke { at_ns, .. })
            | Event::Complete(Complete { at_ns, .. })
            | Event::Duplicate(Duplicate { at_ns, .. })
            | Event::Node(NodeEvent { at_ns, .. })
            | Event::Copy(CopyEvent { at_ns, .. })
            | Event::Bucket(BucketDigests { at_ns, .. })
            | Event::State(NodeState { at_ns, .. })
            | Event::Hints(HintCounts { at_ns, .. })
            | Event::Queue(QueueDepth { at_ns, .. })
            | Event::Network(NetworkCounts { at_ns, .. })
            | Event::Requests(RequestCounts { at_ns, .. })
            | Event::Sometimes(Counter { at_ns, .. })
            | Event::Settled { at_ns }
            | Event::Serial { at_ns, .. }
            | Event::Placement(PlacementEvent { at_ns, .. })
            | Event::Datacenters(DatacentersEvent { at_ns, .. })
            | Event::Drained { at_ns } => *at_ns,
        }
    }
}
