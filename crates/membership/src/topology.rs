//! The topology: members, keyspaces, and the replicas of each partition.
//!
//! Invariants:
//! - it is immutable; a [`Step`](crate::Step) makes the next one, identical on every node;
//! - its rings are the *goal*: where the active members and the keyspaces want the copies. Layouts list the partitions
//!   that are not there yet;
//! - the founding moves no partition and changes no tag: older nodes that can't follow it keep serving.

mod aside;
mod conversion;
mod datacenters;
mod entries;
mod first;
mod goal;
mod losses;
mod majorities;
mod moves;
mod steps;
mod validation;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_ring::Ring;
use quorate_types::{BucketId, DiskId, KeyspaceId, NodeId};
use quorate_wire::{Goal, MemberState, TopologyEntries, TopologyMember, TopologyView};
use xxhash_rust::xxh3::xxh3_64;

pub use self::datacenters::Datacenter;
use self::datacenters::Datacenters;
pub use self::first::Founder;
use crate::Placement;
use crate::mutants::mutant;
use crate::rings::{Rings, Target};

/// The epoch of the topology that the configuration gives.
pub const EPOCH_FIRST: u64 = 1;

/// The topology of one epoch, as agreed by the members.
#[derive(Clone, Debug)]
pub struct Topology {
    view: TopologyView,
    entries: TopologyEntries,
    rings: Arc<Rings>,
    /// The first of `rings`.
    ring: Arc<Ring>,
    /// The target of each layout.
    targets: Vec<Arc<Target>>,
    datacenters: Datacenters,
    /// The members with a vote.
    voters: Vec<NodeId>,
    /// `view` as it is saved, which happens with every vote.
    encoded: Vec<u8>,
    hash: u64,
}

impl Topology {
    fn assembled(view: TopologyView, rings: Arc<Rings>) -> Topology {
        let encoded = postcard::to_stdvec(&view).expect("memory suffices for a topology");
        // Before the founding, configurations need only agree on the rings.
        let hash = if view.lineage.is_empty() { rings.hash } else { xxh3_64(&encoded) };
        let has_vote = |member: &&TopologyMember| match member.state {
            MemberState::Active => member.disk.is_some() || view.lineage.is_empty(),
            // Without copies it may be stopped at any moment.
            MemberState::Leaving => moves::is_in_a_place(&view, member.node),
            MemberState::Lost | MemberState::Absent => false,
        };
        let voters = view.members.iter().filter(has_vote).map(|member| member.node).collect();
        let (ring, targets) = (Arc::clone(rings.all()[0]), rings.targets_of(&view));
        let datacenters = Datacenters::new(&view.members, &rings);
        let entries = TopologyEntries::default();
        Topology { view, entries, rings, ring, targets, datacenters, voters, encoded, hash }
    }

    /// Its epoch, from 1; each step adds one.
    pub fn epoch(&self) -> u64 {
        self.view.epoch
    }

    /// Everything that was agreed on.
    pub fn view(&self) -> &TopologyView {
        &self.view
    }

    pub(crate) fn encoded(&self) -> &[u8] {
        &self.encoded
    }

    #[inline]
    pub(crate) fn target(&self, layout: u16) -> &Target {
        &self.targets[usize::from(layout)]
    }

    /// A hash of the rings of all data centres, and of the keyspaces' copies and homes.
    pub fn ring_hash(&self) -> u64 {
        self.rings.hash
    }

    /// The ring of the first data centre. Its tokens and its seed hold for all; for anything else see [`Topology::ring_of`].
    #[inline]
    pub fn ring(&self) -> &Arc<Ring> {
        &self.ring
    }

    /// The members, ordered by node id.
    pub fn members(&self) -> &[TopologyMember] {
        &self.view.members
    }

    /// Whether it has only one member.
    pub fn is_single(&self) -> bool {
        self.view.members.len() == 1
    }

    /// The most replicas that a partition with `n` copies can have among the members.
    #[inline]
    pub fn replicas_for(&self, n: usize) -> usize {
        n.min(self.view.members.len())
    }

    /// Whether the partitions of some keyspace belong on only one node. O(layouts).
    #[inline]
    pub fn has_unreplicated_keyspace(&self) -> bool {
        self.targets.iter().any(|target| target.width == 1)
    }

    /// The member `node`, if it is one.
    pub fn member(&self, node: NodeId) -> Option<&TopologyMember> {
        let at = self.members().binary_search_by_key(&node, |member| member.node).ok()?;
        Some(&self.members()[at])
    }

    /// Whether `node` is on the ring of its data centre.
    pub fn is_active(&self, node: NodeId) -> bool {
        self.member(node).is_some_and(|member| member.state == MemberState::Active)
    }

    /// Whether nothing waits for `node`: it is declared lost, or is no member.
    pub fn is_lost(&self, node: NodeId) -> bool {
        self.member(node).is_none_or(|member| member.state.is_lost())
    }

    /// A keyspace with the places of its partitions, if it exists. No allocation.
    #[inline]
    pub fn keyspace(&self, keyspace: KeyspaceId) -> Option<Placement<'_>> {
        let at = self.view.keyspaces.binary_search_by_key(&keyspace, |entry| entry.spec.id).ok()?;
        Some(Placement::new(self, &self.view.keyspaces[at]))
    }

    /// All keyspaces, ordered by id.
    pub fn keyspaces(&self) -> impl Iterator<Item = Placement<'_>> {
        self.view.keyspaces.iter().map(|entry| Placement::new(self, entry))
    }

    /// The keyspaces of each layout, ordered by id. Those of one layout have the same replicas, and move together.
    pub fn keyspaces_by_layout(&self) -> Vec<Vec<Placement<'_>>> {
        let mut groups = vec![Vec::new(); self.view.layouts.len()];
        self.keyspaces().for_each(|keyspace| groups[usize::from(keyspace.entry.layout)].push(keyspace));
        groups.retain(|group| !group.is_empty());
        groups
    }

    /// The keyspaces that were dropped and not created again.
    pub fn dropped(&self) -> &BTreeSet<KeyspaceId> {
        &self.view.dropped
    }

    /// The nodes that have the data of a bucket, nearest first; none if its keyspace does not exist.
    pub fn replicas(&self, bucket: BucketId) -> &[NodeId] {
        self.keyspace(bucket.keyspace).map_or(&[], |keyspace| keyspace.replicas(bucket.partition))
    }

    /// Whether `node` has or is getting a copy of a bucket.
    pub fn is_held_by(&self, bucket: BucketId, node: NodeId) -> bool {
        self.keyspace(bucket.keyspace).is_some_and(|keyspace| keyspace.is_held_by(bucket.partition, node))
    }

    /// The members and keyspaces.
    pub fn goal(&self) -> Goal {
        let keyspaces = self.view.keyspaces.iter().map(|entry| entry.spec.clone()).collect();
        Goal { members: self.view.members.clone(), keyspaces }
    }

    /// Whether every partition is where the ring places it.
    pub fn is_balanced(&self) -> bool {
        self.view.layouts.iter().all(|layout| layout.places.is_empty())
    }

    /// Whether the members have agreed on it. Before that, it is the configured one.
    #[inline]
    pub fn is_founded(&self) -> bool {
        !self.view.lineage.is_empty()
    }

    /// A hash of everything that members agreed on: two nodes never have different hashes for one epoch.
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// The members with a vote: not those that were never started, are lost, or have handed over all their copies.
    pub fn voters(&self) -> &[NodeId] {
        &self.voters
    }

    /// Whether the cluster is founded, and `node` is its only voter.
    pub fn has_only_voter(&self, node: NodeId) -> bool {
        self.voters == [node] && self.is_founded()
    }

    /// The number of votes that decide the next step: all for the founding, then a majority.
    pub fn votes_required(&self) -> usize {
        mutant!(MinorityDecides if self.is_founded() => return 1);
        if self.is_founded() { self.voters.len() / 2 + 1 } else { self.voters.len() }
    }

    /// Whether these votes decide the next step, each of a node with its disk.
    ///
    /// Either a majority voted with registered disks, or every voter voted with any disk: so a cluster survives the loss of
    /// most disks at once. The two groups share a member that remembers its vote, as long as one disk that voted is left.
    pub fn is_decided_by(&self, votes: &BTreeMap<NodeId, DiskId>) -> bool {
        let has_voted = |node: &&NodeId| {
            mutant!(LostDiskVotes => return votes.contains_key(node));
            let registered = self.member(**node).and_then(|member| member.disk);
            registered.is_some() && registered == votes.get(node).copied()
        };
        let by_all = self.voters.iter().all(|node| votes.contains_key(node));
        by_all || self.voters.iter().filter(has_voted).count() >= self.votes_required()
    }
}

/// Compares what was agreed on.
impl PartialEq for Topology {
    fn eq(&self, other: &Topology) -> bool {
        (self.epoch(), self.hash) == (other.epoch(), other.hash)
    }
}
