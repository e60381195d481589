//! Answers to [`Admin`](crate::Admin) requests.

use quorate_types::{DiskId, NodeId};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{Contact, Heartbeat, TopologyView};

/// The answer.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum AdminReply {
    /// To `Show`.
    Cluster(Box<ClusterReport>),
    /// To `DryRun`.
    Planned(ChangeReport),
    /// The change is decided; copies move from now on.
    Applied(ChangeReport),
    /// Nothing was changed.
    Refused(ChangeRefused),
    /// No decision before the deadline: the change may still be made. Repeat the request with the same id.
    Undecided,
}

/// The cluster as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ClusterReport {
    /// That node. It need not be a member.
    pub node: NodeId,
    /// Its topology.
    pub topology: TopologyView,
    /// What must still move.
    pub moves: Moves,
    /// The gossip table, in the order of the members.
    pub gossip: Vec<GossipRow>,
    /// The votes that a change needs.
    pub votes_required: u32,
    /// The members with a vote that this node reaches, itself included.
    pub votes_reachable: u32,
}

/// One member in the gossip table.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GossipRow {
    /// The member.
    pub node: NodeId,
    /// Its newest heartbeat, if any has arrived.
    pub heartbeat: Option<Heartbeat>,
    /// The time since that arrived, or since the table has had this row, milliseconds.
    pub silent_ms: u64,
    /// The suspicion level phi, in thousandths.
    pub phi_milli: u64,
    /// Whether phi is above the threshold.
    pub is_suspected: bool,
    /// Whether it answers this node's requests.
    pub is_linked: bool,
    /// Whether it has connected to this node. If not, though it is linked, it can't reach this node's address.
    pub has_dialled: bool,
    /// The disk that it last reported, or else the one in the topology.
    pub disk: Option<DiskId>,
    /// Its addresses, if it has reported any.
    pub contact: Option<Contact>,
}

/// What a change does.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ChangeReport {
    /// The epoch that it led to, or would.
    pub epoch: u64,
    /// Such as `add n5`.
    pub description: String,
    /// What must move afterwards, for earlier changes as well.
    pub moves: Moves,
}

/// The distance between a topology and its goal. Each keyspace counts separately.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Moves {
    /// Each member, in their order.
    pub members: Vec<MemberMoves>,
    /// Partitions that are not where they belong.
    pub partitions: u64,
    /// Of those, the ones that are being copied.
    pub partitions_moving: u64,
    /// Partitions with so many lost replicas that writes at the keyspace's level may be missing.
    pub partitions_at_risk: u64,
    /// Partitions whose replicas are all lost.
    pub partitions_lost: u64,
    /// The bytes to move, estimated from the copies on the answering node; `None` if it has none.
    pub bytes: Option<u64>,
    /// The rate at which one node pulls, at most.
    pub bytes_per_second: u64,
    /// The time that this takes at that rate.
    pub seconds: Option<u64>,
}

impl Moves {
    /// The copies that must still be made.
    pub fn copies(&self) -> u64 {
        self.members.iter().map(|member| member.incoming).sum()
    }
}

/// The copies of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct MemberMoves {
    /// Its name.
    pub name: String,
    /// The copies that it has.
    pub copies: u64,
    /// The copies that it will get.
    pub incoming: u64,
    /// The copies that it will drop.
    pub outgoing: u64,
    /// The partitions that can't reach their goal while it is down.
    pub needed_by: u64,
}

/// Why a change was refused. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Error, Serialize, Deserialize)]
#[error("{problem}; nothing was changed; {advice}")]
pub struct ChangeRefused {
    /// The kind of problem.
    pub kind: ChangeRefusedKind,
    /// What is wrong.
    pub problem: String,
    /// What to do.
    pub advice: String,
}

/// The kinds of [`ChangeRefused`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ChangeRefusedKind {
    /// A name or a value is invalid.
    Invalid,
    /// There is no such member or keyspace.
    NotFound,
    /// The member or keyspace exists already.
    Exists,
    /// The change does not fit the state of the cluster.
    Conflict,
    /// Too few members are reachable now.
    Unavailable,
}

impl ChangeRefusedKind {
    /// A refusal of this kind.
    pub fn because(self, problem: impl Into<String>, advice: impl Into<String>) -> ChangeRefused {
        ChangeRefused { kind: self, problem: problem.into(), advice: advice.into() }
    }
}
