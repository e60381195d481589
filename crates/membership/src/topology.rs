//! The topology: the members with their disks, and the replicas of each partition.
//!
//! Invariants:
//! - it is immutable; a [`Step`] makes the next one, identical on every node;
//! - `since` is the epoch of the last change of a member or partition; [`Topology::changed`] is at least as late as
//!   that of every disk involved, so that no acknowledgement of a lost disk counts after its replacement;
//! - founding moves no partition and changes no tag: older nodes that can't follow it keep serving.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use quorate_ring::Ring;
use quorate_types::{DiskId, NodeId, PartitionId};
use quorate_wire::Step;
use xxhash_rust::xxh3::Xxh3;

use crate::mutants::mutant;
use crate::{ReplicaSets, TopologyInvalid};

/// The epoch of the topology that the ring gives.
pub const EPOCH_FIRST: u64 = 1;

/// A member and its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member {
    /// Its node id.
    pub node: NodeId,
    /// Its disk; `None` before the cluster is founded.
    pub disk: Option<DiskId>,
    /// The epoch in which this disk was registered; for disks recorded by the founding, that of the first topology.
    pub since: u64,
}

/// The replicas of a partition, if they differ from those that the ring gives, or did so in an earlier epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Placed {
    pub(crate) since: u64,
    pub(crate) replicas: Vec<NodeId>,
    pub(crate) next: Option<Vec<NodeId>>,
}

/// The topology of one epoch, as agreed by the members.
#[derive(Clone, Debug)]
pub struct Topology {
    epoch: u64,
    ring: Arc<Ring>,
    /// Ordered by node id.
    members: Vec<Member>,
    places: BTreeMap<(PartitionId, usize), Placed>,
    hash: u64,
    /// Hash of the changes since the first epoch, if there are any.
    changes: Option<u64>,
    /// Its encoded view, cached: it contains all vnodes, and is saved whenever a peer disconnects.
    encoded: OnceLock<Vec<u8>>,
}

impl Topology {
    /// The first topology: that of the configured ring, without disks.
    pub fn of_ring(ring: Arc<Ring>) -> Topology {
        let member = |node| Member { node, disk: None, since: EPOCH_FIRST };
        let members = ring.members().iter().map(|one| member(one.id)).collect();
        Topology::assembled(EPOCH_FIRST, ring, members, BTreeMap::new())
    }

    pub(crate) fn assembled(
        epoch: u64,
        ring: Arc<Ring>,
        members: Vec<Member>,
        places: BTreeMap<(PartitionId, usize), Placed>,
    ) -> Topology {
        let has_changed = !places.is_empty() || members.iter().any(|one| one.since > EPOCH_FIRST);
        let changed: Vec<Member> = members.iter().filter(|one| one.since > EPOCH_FIRST).copied().collect();
        let changes = has_changed.then(|| digest(&[], &changed, &places));
        let hash = digest(&[epoch, ring.placement_hash()], &members, &places);
        Topology { epoch, ring, members, places, hash, changes, encoded: OnceLock::new() }
    }

    /// Its epoch, from 1; each step adds one.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// [`Topology::view`] as it is sent and saved.
    pub(crate) fn encoded(&self) -> &[u8] {
        self.encoded
            .get_or_init(|| postcard::to_stdvec(&self.view()).expect("memory suffices for a topology"))
    }

    /// The ring that assigns partitions: capacities, zones, tokens, keyspaces.
    pub fn ring(&self) -> &Arc<Ring> {
        &self.ring
    }

    /// The members, ordered by node id.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// The member `node`, if it is one.
    pub fn member(&self, node: NodeId) -> Option<&Member> {
        let at = self.members.binary_search_by_key(&node, |member| member.node).ok()?;
        Some(&self.members[at])
    }

    /// Whether the members' disks are recorded.
    pub fn is_founded(&self) -> bool {
        self.members.iter().all(|member| member.disk.is_some())
    }

    /// A hash of everything that members agreed on: two nodes never have different hashes for one epoch. Keyspaces
    /// are excluded, as their configuration is rolled out node by node.
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// The tag of requests, which identifies the topology by which their replica was chosen: [`Ring::hash`] until a
    /// partition or a disk has changed.
    pub fn tag(&self) -> u64 {
        self.tag_for(self.ring.hash())
    }

    /// The tag of this topology on a node with the ring `ring_hash`, whose keyspaces may differ from ours.
    pub fn tag_for(&self, ring_hash: u64) -> u64 {
        let tag = |changes: u64| {
            let mut hash = Xxh3::new();
            hash.update(&ring_hash.to_le_bytes());
            hash.update(&changes.to_le_bytes());
            hash.digest()
        };
        self.changes.map_or(ring_hash, tag)
    }

    /// The replicas of `partition`, for keyspaces with `n` of them.
    ///
    /// Panics if there is no such partition.
    pub fn replica_sets(&self, partition: PartitionId, n: usize) -> ReplicaSets<'_> {
        match self.places.get(&(partition, n)) {
            None => ReplicaSets::Settled(self.ring.replicas(partition, n)),
            Some(Placed { replicas, next: None, .. }) => ReplicaSets::Settled(replicas),
            Some(Placed { replicas, next: Some(next), .. }) => ReplicaSets::Joint(replicas, next),
        }
    }

    /// The epoch in which the replicas of `partition` last changed, or got a new disk. A node that was chosen by an
    /// older topology may not serve it.
    pub fn changed(&self, partition: PartitionId, n: usize) -> u64 {
        let placed = self.places.get(&(partition, n)).map_or(EPOCH_FIRST, |placed| placed.since);
        let since = |node| self.member(node).map_or(EPOCH_FIRST, |member| member.since);
        self.replica_sets(partition, n).replicas().map(since).fold(placed, u64::max)
    }

    /// The number of votes that decide the next step: all members for the founding, then a majority.
    pub fn votes_required(&self) -> usize {
        mutant!(MinorityDecides if self.is_founded() => return 1);
        match self.members.len() {
            members if self.is_founded() => members / 2 + 1,
            members => members,
        }
    }

    /// Whether these votes decide the next step, each of a member with its disk.
    ///
    /// Either a majority voted with registered disks, or every member voted with any disk: so a cluster survives the loss of
    /// most disks at once. The two groups share a member that remembers its vote, as long as one disk that voted is left.
    pub fn is_decided_by(&self, votes: &BTreeMap<NodeId, DiskId>) -> bool {
        let is_recorded = |(node, disk): &(&NodeId, &DiskId)| {
            mutant!(LostDiskVotes => return true);
            self.member(**node).is_some_and(|member| member.disk == Some(**disk))
        };
        let by_all = self.members.iter().all(|member| votes.contains_key(&member.node));
        by_all || (self.is_founded() && votes.iter().filter(is_recorded).count() >= self.votes_required())
    }

    /// The topology after `step`.
    ///
    /// # Errors
    /// The step does not apply: this topology stays active.
    pub fn after(&self, step: &Step) -> Result<Topology, TopologyInvalid> {
        let members = match step {
            Step::Found { disks } => self.founded(disks),
            Step::Admit { node, disk } => self.admitted(*node, *disk),
        };
        let members = members.ok_or(TopologyInvalid::Step { epoch: self.epoch })?;
        Ok(Topology::assembled(self.epoch + 1, Arc::clone(&self.ring), members, self.places.clone()))
    }

    fn founded(&self, disks: &[(NodeId, DiskId)]) -> Option<Vec<Member>> {
        let is_complete =
            self.members.iter().map(|member| member.node).eq(disks.iter().map(|(node, _)| *node));
        let member = |&(node, disk)| Member { node, disk: Some(disk), since: EPOCH_FIRST };
        (is_complete && !self.is_founded()).then(|| disks.iter().map(member).collect())
    }

    fn admitted(&self, node: NodeId, disk: DiskId) -> Option<Vec<Member>> {
        let is_new = self.member(node).is_some_and(|member| member.disk != Some(disk));
        let mut members = self.members.clone();
        let member = members.iter_mut().find(|member| member.node == node)?;
        let mut since = self.epoch + 1;
        mutant!(AdmittedUnnoticed => since = member.since);
        *member = Member { node, disk: Some(disk), since };
        (is_new && self.is_founded()).then_some(members)
    }

    pub(crate) fn places(&self) -> &BTreeMap<(PartitionId, usize), Placed> {
        &self.places
    }
}

/// Compares what was agreed on.
impl PartialEq for Topology {
    fn eq(&self, other: &Topology) -> bool {
        (self.epoch, &self.members, &self.places) == (other.epoch, &other.members, &other.places)
            && self.ring.placement_hash() == other.ring.placement_hash()
    }
}

/// Each list is preceded by its length, so that different topologies never hash the same bytes.
fn digest(numbers: &[u64], members: &[Member], places: &BTreeMap<(PartitionId, usize), Placed>) -> u64 {
    let mut hash = Xxh3::new();
    for number in numbers {
        hash.update(&number.to_le_bytes());
    }
    hash.update(&(members.len() as u64).to_le_bytes());
    for Member { node, disk, since } in members {
        hash.update(&node.0.to_le_bytes());
        hash.update(&[u8::from(disk.is_some())]);
        hash.update(&disk.map_or(0, |disk| disk.0).to_le_bytes());
        hash.update(&since.to_le_bytes());
    }
    hash.update(&(places.len() as u64).to_le_bytes());
    for ((partition, n), Placed { since, replicas, next }) in places {
        hash.update(&partition.0.to_le_bytes());
        hash.update(&(*n as u64).to_le_bytes());
        hash.update(&since.to_le_bytes());
        for set in [Some(replicas), next.as_ref()] {
            hash.update(&set.map_or(u64::MAX, |set| set.len() as u64).to_le_bytes());
            set.into_iter().flatten().for_each(|node| hash.update(&node.0.to_le_bytes()));
        }
    }
    hash.digest()
}
