//! The ring of each data centre, and the replicas that these rings give each partition.
//!
//! All rings have the same hash seed, so a key is in the same partition everywhere. The replicas of a partition are the first
//! nodes of its preference list in each ring, as many as the keyspace has copies in that data centre.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use quorate_ring::{Member, Ring, RingError};
use quorate_types::limits::{COPIES_MAX, REPLICAS_MAX};
use quorate_types::{Copies, DEFAULT_DATACENTER, DatacenterId, NodeId, PartitionId};
use quorate_wire::{KeyspaceSpec, MemberState, TopologyMember, TopologyView};
use xxhash_rust::xxh3::xxh3_64;

use crate::TopologyInvalid;

/// The settings of a keyspace that decide its replica sets. Keyspaces can share a layout if theirs are equal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Replication {
    pub(crate) copies: Copies,
    home: Option<String>,
}

impl Replication {
    pub(crate) fn of(spec: &KeyspaceSpec) -> Replication {
        Replication { copies: spec.copies(), home: spec.policy.home.0.clone() }
    }
}

/// Where the partitions of a layout belong.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) replication: Replication,
    /// `None` also if all replicas are in one data centre, or if the home has no active member yet.
    pub(crate) home: Option<DatacenterId>,
    /// The replicas of each partition. They are fewer than the copies if a data centre has too few members.
    pub(crate) width: usize,
    lists: PreferenceLists,
}

#[derive(Debug)]
enum PreferenceLists {
    OfRing(Arc<Ring>),
    /// Those of several rings, joined for each partition, so that a request finds its replicas in one slice.
    Joined(Vec<NodeId>),
}

impl Target {
    /// `None` if no data centre with copies has a ring.
    fn new(replication: Replication, rings: &BTreeMap<String, Arc<Ring>>) -> Option<Target> {
        let parts = replication.copies.iter().filter_map(|(name, copies)| Some((rings.get(name)?, copies)));
        let parts: Vec<(&Arc<Ring>, usize)> = parts.collect();
        let replicas =
            |partition| parts.iter().flat_map(move |(ring, copies)| ring.replicas(partition, *copies));
        let lists = match parts[..] {
            [] => return None,
            [(ring, _)] => PreferenceLists::OfRing(Arc::clone(ring)),
            _ => PreferenceLists::Joined(PartitionId::all().flat_map(replicas).copied().collect()),
        };
        let home = replication.home.as_deref().filter(|home| parts.len() > 1 && rings.contains_key(*home));
        Some(Target {
            home: home.map(DatacenterId::of_name),
            width: replicas(PartitionId(0)).count(),
            lists,
            replication,
        })
    }

    #[inline]
    pub(crate) fn replicas(&self, partition: PartitionId) -> &[NodeId] {
        match &self.lists {
            PreferenceLists::OfRing(ring) => ring.replicas(partition, self.width),
            PreferenceLists::Joined(table) => &table[usize::from(partition.0) * self.width..][..self.width],
        }
    }

    /// Whether `node` is known to be a replica of every partition, which saves the lookup of one.
    #[inline]
    pub(crate) fn is_all_on(&self, node: NodeId) -> bool {
        matches!(&self.lists, PreferenceLists::OfRing(ring) if ring.members().len() == self.width)
            && self.replicas(PartitionId(0)).contains(&node)
    }

    /// Whether a QUORUM counts the replicas of several data centres.
    pub(crate) fn has_global_quorum(&self) -> bool {
        self.home.is_none() && matches!(self.lists, PreferenceLists::Joined(_))
    }
}

/// Everything that follows from a goal. Topologies share it until the goal changes.
#[derive(Debug)]
pub(crate) struct Rings {
    /// The data centres with active members; at least one.
    pub(crate) by_name: BTreeMap<String, Arc<Ring>>,
    targets: BTreeMap<Replication, Arc<Target>>,
    /// What nodes must agree on to serve together before the founding.
    pub(crate) hash: u64,
    /// The same without the keyspaces.
    pub(crate) placement_hash: u64,
}

impl Rings {
    /// The rings of the active `members`. A ring in `known` is not built again, which saves a millisecond.
    pub(crate) fn build(
        seed: u64,
        members: &[TopologyMember],
        keyspaces: &[KeyspaceSpec],
        known: &[&Arc<Ring>],
    ) -> Result<Rings, TopologyInvalid> {
        let mut by_name = BTreeMap::new();
        for (name, members) in active_by_datacenter(members) {
            let copies = keyspaces.iter().map(|spec| (spec.id, spec.copies().of(&name)));
            let copies: Vec<_> = copies.filter(|(_, copies)| *copies > 0).collect();
            let same = known
                .iter()
                .find(|ring| (ring.seed(), ring.members(), ring.keyspaces()) == (seed, &members, &copies));
            let ring = match same {
                Some(ring) => Arc::clone(ring),
                None => Arc::new(Ring::build(seed, &members, &copies)?),
            };
            by_name.insert(name, ring);
        }
        Rings::new(by_name, keyspaces)
    }

    pub(crate) fn new(
        by_name: BTreeMap<String, Arc<Ring>>,
        keyspaces: &[KeyspaceSpec],
    ) -> Result<Rings, TopologyInvalid> {
        if by_name.is_empty() {
            return Err(RingError::NoMembers.into());
        }
        let mut targets = BTreeMap::new();
        for spec in keyspaces {
            let invalid = || TopologyInvalid::Copies { keyspace: spec.name.clone() };
            if !has_valid_copies(spec) {
                return Err(invalid());
            }
            if let Entry::Vacant(entry) = targets.entry(Replication::of(spec)) {
                entry.insert(Arc::new(Target::new(Replication::of(spec), &by_name).ok_or_else(invalid)?));
            }
        }
        let hash = combined_hash(&by_name, Ring::hash, keyspaces);
        let placement_hash = combined_hash(&by_name, Ring::placement_hash, &[]);
        Ok(Rings { by_name, targets, hash, placement_hash })
    }

    pub(crate) fn all(&self) -> Vec<&Arc<Ring>> {
        self.by_name.values().collect()
    }

    /// The target of one of the goal's keyspaces.
    pub(crate) fn target(&self, replication: &Replication) -> &Arc<Target> {
        &self.targets[replication]
    }

    /// The target of each layout of `view`, which must be consistent and have this goal.
    pub(crate) fn targets_of(&self, view: &TopologyView) -> Vec<Arc<Target>> {
        let by_layout: BTreeMap<u16, &KeyspaceSpec> =
            view.keyspaces.iter().map(|entry| (entry.layout, &entry.spec)).collect();
        by_layout.values().map(|spec| Arc::clone(self.target(&Replication::of(spec)))).collect()
    }
}

fn has_valid_copies(spec: &KeyspaceSpec) -> bool {
    let copies = spec.copies();
    copies.iter().all(|(_, count)| (1..=REPLICAS_MAX).contains(&count))
        && copies.total() == spec.policy.n
        && spec.policy.n <= COPIES_MAX
        && spec.counted_copies() > 0
}

/// With only the data centre `default`, this is the hash of its ring, which older releases compute too.
fn combined_hash(
    rings: &BTreeMap<String, Arc<Ring>>,
    hash_of: fn(&Ring) -> u64,
    keyspaces: &[KeyspaceSpec],
) -> u64 {
    let hashes: Vec<(&str, u64)> = rings.iter().map(|(name, ring)| (name.as_str(), hash_of(ring))).collect();
    if let [(DEFAULT_DATACENTER, hash)] = hashes[..] {
        return hash;
    }
    let homes: Vec<_> = keyspaces.iter().map(|spec| &spec.policy.home.0).collect();
    xxh3_64(&postcard::to_stdvec(&(hashes, homes)).expect("memory suffices for some names"))
}

/// The active ones of `members`, by the name of their data centre.
pub(crate) fn active_by_datacenter(members: &[TopologyMember]) -> BTreeMap<String, Vec<Member>> {
    let mut groups: BTreeMap<String, Vec<Member>> = BTreeMap::new();
    for member in members.iter().filter(|member| member.state == MemberState::Active) {
        let TopologyMember { node: id, capacity, datacenter, zone, vnodes: tokens, .. } = member.clone();
        groups.entry(datacenter).or_default().push(Member { id, capacity: capacity.value(), zone, tokens });
    }
    groups
}

/// Gives those of `members` that are on `ring` the vnodes that they have there.
pub(crate) fn assign_vnodes(members: &mut [TopologyMember], ring: &Ring) {
    let on_ring = members.iter_mut().filter(|member| ring.contains(member.node));
    on_ring.zip(ring.members()).for_each(|(member, placed)| member.vnodes.clone_from(&placed.tokens));
}
