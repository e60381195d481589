//! The agreed topology as it is sent and saved. `quorate-membership` validates and interprets it.

mod encoding;

use std::collections::{BTreeMap, BTreeSet};

use quorate_types::{DatacenterId, DiskId, KeyspaceId, NodeId, PartitionId, TruncationMark};
use serde::{Deserialize, Serialize};

use crate::{Capacity, KeyspaceSpec, PROTOCOL_MIN};

/// The whole agreed topology.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TopologyView {
    /// Its number, from 1.
    pub epoch: u64,
    /// The seed of the token hash.
    pub hash_seed: u64,
    /// A hash of the founding and of each forced change since. Empty before the founding.
    pub lineage: Vec<u64>,
    /// How requests name their epoch.
    pub tags: Tags,
    /// The members, by number.
    pub members: Vec<TopologyMember>,
    /// The keyspaces, by number.
    pub keyspaces: Vec<KeyspaceEntry>,
    /// Where the copies are. Keyspaces with the same copies and home share a layout, except while these change.
    pub layouts: Vec<Layout>,
    /// Keyspaces that were dropped.
    pub dropped: BTreeSet<KeyspaceId>,
    /// The last changes, oldest first.
    pub history: Vec<PastChange>,
    /// The change that can be undone, with the goal before it.
    pub undo: Option<(String, Goal)>,
    /// Copies moved since the founding. A copy is one partition of one keyspace on one node.
    pub copies_moved: u64,
    /// The same count when the current or last rebalancing began.
    pub copies_moved_before: u64,
}

impl TopologyView {
    /// The oldest protocol in which a peer can decode it.
    pub fn protocol_min(&self) -> u16 {
        self.specs().map(KeyspaceSpec::protocol_min).fold(PROTOCOL_MIN, u16::max)
    }

    /// Removes the options that a client of this `protocol` can't decode. The rest stays valid, so that the client still finds the
    /// replicas of each partition.
    pub fn restrict_to(&mut self, protocol: u16) {
        if self.protocol_min() > protocol {
            self.undo = None;
            for entry in &mut self.keyspaces {
                entry.spec.restrict_to(protocol);
            }
        }
    }

    /// Its keyspaces, and those that an undo would bring back.
    fn specs(&self) -> impl Iterator<Item = &KeyspaceSpec> {
        let undone = self.undo.iter().flat_map(|(_, goal)| &goal.keyspaces);
        self.keyspaces.iter().map(|entry| &entry.spec).chain(undone)
    }
}

/// The tags by which requests name the epoch that they were planned by.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Tags {
    /// The tag up to the founding: the hash of the configured ring. `None`: no longer valid.
    pub first: Option<u64>,
    /// The tag of a later epoch is this plus the epoch. It changes when no earlier request may be served.
    pub base: u64,
}

/// Members and keyspaces: they determine where copies belong.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Goal {
    /// The members, by number.
    pub members: Vec<TopologyMember>,
    /// The keyspaces, by number.
    pub keyspaces: Vec<KeyspaceSpec>,
}

/// One member.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TopologyMember {
    /// Its number.
    pub node: NodeId,
    /// Its name.
    pub name: String,
    /// Its address when it became a member; may be empty. The current one is spread by gossip.
    pub addr: String,
    /// Whether copies belong on it.
    pub state: MemberState,
    /// Its disk; `None` before the founding, or before its first start.
    pub disk: Option<DiskId>,
    /// The epoch in which it last got a disk, was declared lost, or returned; 1 since the founding.
    pub since: u64,
    /// Its share relative to the others'.
    pub capacity: Capacity,
    /// The name of its data centre.
    pub datacenter: String,
    /// Its failure domain, if it has one.
    pub zone: Option<String>,
    /// The partitions at which its vnodes sit, ascending. None unless it is active.
    pub vnodes: Vec<PartitionId>,
}

/// Whether copies belong on a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MemberState {
    /// They do.
    Active,
    /// Its copies move to others; then it is removed.
    Leaving,
    /// Its copies are made again from the other replicas; then it is removed.
    Lost,
    /// Down for longer than `replace_after`. As `Lost`, but it stays a member and is active again when it returns.
    Absent,
}

impl MemberState {
    /// Whether nothing waits for such a member.
    pub fn is_lost(self) -> bool {
        matches!(self, MemberState::Lost | MemberState::Absent)
    }
}

/// A keyspace of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeyspaceEntry {
    /// Its definition.
    pub spec: KeyspaceSpec,
    /// The index of its layout.
    pub layout: u16,
    /// Records up to this mark belong to a dropped keyspace of the same name.
    pub cleared: Option<TruncationMark>,
    /// Whether stand-ins may hold copies of it.
    pub was_sloppy: bool,
}

/// Where the copies of some keyspaces are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Layout {
    /// The number of replicas that each partition should have.
    pub n: usize,
    /// The partitions that are not where the ring places them.
    pub places: BTreeMap<PartitionId, Place>,
    /// For each partition, the epoch of its last change. Empty if none has changed.
    pub changed: Vec<u64>,
}

/// One partition of one layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PlaceId {
    /// The index of the layout.
    pub layout: u16,
    /// The partition.
    pub partition: PartitionId,
}

/// The replicas of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Place {
    /// The nodes that have its data, nearest first.
    pub replicas: Vec<NodeId>,
    /// The data centre whose replicas count for levels such as QUORUM. `None` if all replicas count.
    pub home: Option<DatacenterId>,
    /// The change that is under way.
    pub exchange: Option<Exchange>,
}

/// A change of a partition's replicas: at most one is new.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Exchange {
    /// The replicas afterwards.
    pub next: Vec<NodeId>,
    /// Those of them that must still pull the partition: the new one or, if the set shrinks or its home changes, all.
    pub pulling: Vec<NodeId>,
    /// The home afterwards.
    pub home: Option<DatacenterId>,
}

/// A change that was decided.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PastChange {
    /// The id of its request.
    pub id: u64,
    /// The epoch that it led to.
    pub epoch: u64,
    /// What it did.
    pub description: String,
}
