//! Decides which requests a cluster can serve with a given set of nodes and links.
//!
//! The status, readiness, the referrals of Redis clients, "its loss stops" and the check before a restart all ask
//! [`Network::serves`]. Rule H3 of the simulator compares its answers with real requests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_membership::{Placement, Topology};
use quorate_serial::journal_key;
use quorate_types::{Level, NodeId, PARTITIONS, PartitionId, mutant};
use quorate_wire::{Aside, KeyspaceSpec};

/// The members that are up, and the links between them.
#[derive(Clone, Debug)]
pub struct Network {
    pub(crate) topology: Arc<Topology>,
    pub(crate) up: Vec<NodeId>,
    /// The nodes whose requests matter.
    pub(crate) coordinators: Vec<NodeId>,
    /// For each node that lacks links, the nodes of `up` that it does not reach.
    pub(crate) cuts: BTreeMap<NodeId, BTreeSet<NodeId>>,
    /// The nodes that answer no reads of some partitions, which their status does not list.
    pub(crate) behind: Vec<NodeId>,
    /// The member that is set aside in some keyspaces.
    pub(crate) outdated: Option<NodeId>,
}

/// What a request needs from the replicas of its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Demand {
    /// A read at this level.
    Read(Level),
    /// A write at this level.
    Write(Level),
    /// A compare-and-set or a transaction. It needs the default level of writes and a majority, without stand-ins.
    CompareAndSet,
}

/// Requests that fail.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shortage {
    pub demand: Demand,
    pub through: NodeId,
    pub partition: PartitionId,
    /// The number of partitions that have the same replicas as `partition`, including that one.
    pub partitions: usize,
}

impl Demand {
    /// Those of the requests that name no level. In a serial keyspace, a compare-and-set is a write like any other.
    pub(crate) fn defaults(spec: &KeyspaceSpec) -> Vec<Demand> {
        let [read, write] = default_levels(spec);
        let differs = !spec.policy.has_siblings() && !spec.is_serial();
        let demands = [Demand::Read(read), Demand::Write(write)];
        demands.into_iter().chain(differs.then_some(Demand::CompareAndSet)).collect()
    }

    /// The names of `demands`, such as `reads and writes`. Equal ones must follow each other.
    pub(crate) fn list(demands: impl Iterator<Item = Demand>) -> Option<String> {
        let name = |demand| match demand {
            Demand::Read(_) => "reads",
            Demand::Write(_) => "writes",
            Demand::CompareAndSet => "compare-and-set",
        };
        let mut names: Vec<&str> = demands.map(name).collect();
        names.dedup();
        let (last, others) = names.split_last()?;
        Some(if others.is_empty() { (*last).to_owned() } else { format!("{} and {last}", others.join(", ")) })
    }
}

/// The levels of reads and writes that name none. A serial keyspace uses `QUORUM`, whatever its settings or a request say.
pub(crate) fn default_levels(spec: &KeyspaceSpec) -> [Level; 2] {
    if spec.is_serial() { [Level::Quorum; 2] } else { [spec.read_level(), spec.write_level()] }
}

impl Network {
    /// The members for which `is_up` holds, with all links between them.
    pub fn of(topology: &Arc<Topology>, is_up: impl Fn(NodeId) -> bool) -> Network {
        let outdated = topology.aside().map(Aside::node);
        Network { outdated, ..Network::healthy(topology, is_up) }
    }

    /// The same once a member that is set aside has caught up.
    pub(crate) fn healthy(topology: &Arc<Topology>, is_up: impl Fn(NodeId) -> bool) -> Network {
        let members = topology.members().iter().filter(|member| !member.state.is_lost());
        let up: Vec<NodeId> = members.map(|member| member.node).filter(|node| is_up(*node)).collect();
        let (topology, coordinators) = (Arc::clone(topology), up.clone());
        Network { topology, up, coordinators, cuts: BTreeMap::new(), behind: Vec::new(), outdated: None }
    }

    /// The nodes whose requests it judges.
    pub fn coordinators(&self) -> &[NodeId] {
        &self.coordinators
    }

    /// Whether a request for `partition` succeeds through the node `through`. In a serial keyspace, it may need further partitions.
    pub fn serves(
        &self,
        keyspace: Placement<'_>,
        demand: Demand,
        through: NodeId,
        partition: PartitionId,
    ) -> bool {
        let has_majority =
            |node, partition| self.meets(keyspace, Demand::Read(Level::Linearizable), node, partition);
        if let Some(journal) = self.journal(keyspace) {
            let mut runners = keyspace.replicas(journal).iter().filter(|node| self.reaches(through, **node));
            return runners.any(|runner| has_majority(*runner, journal) && has_majority(*runner, partition));
        }
        self.meets(keyspace, demand, through, partition)
            && (demand != Demand::CompareAndSet || has_majority(through, partition))
    }

    /// Whether all requests of `keyspace` with this demand succeed through the node `through`.
    pub fn serves_all(&self, keyspace: Placement<'_>, demand: Demand, through: NodeId) -> bool {
        self.partitions(keyspace).iter().all(|(it, _)| self.serves(keyspace, demand, through, *it))
    }

    /// Whether enough members are up to change the topology.
    pub(crate) fn can_change_topology(&self) -> bool {
        let voters = self.topology.voters();
        let votes = voters.iter().filter(|node| self.up.contains(node) && !self.behind.contains(node));
        2 * votes.count() > voters.len()
    }

    /// The requests of `keyspace` that name no level and fail, in the order of [`Demand::defaults`].
    pub(crate) fn shortages(&self, keyspace: Placement<'_>) -> Vec<Shortage> {
        // Coordinators differ only in their data centres and their links.
        let kind = |node: &NodeId| ((self.topology.datacenter_of(*node), self.cuts.get(node)), *node);
        let coordinators: BTreeMap<_, NodeId> = self.coordinators.iter().map(kind).collect();
        let (samples, mut shortages) = (self.partitions(keyspace), Vec::new());
        for demand in Demand::defaults(keyspace.spec()) {
            for &through in coordinators.values() {
                let failing = samples.iter().filter(|(it, _)| !self.serves(keyspace, demand, through, *it));
                let shortage =
                    |&(partition, partitions): &_| Shortage { demand, through, partition, partitions };
                shortages.extend(failing.map(shortage));
            }
        }
        shortages
    }

    /// Whether two keyspaces have the same replicas and need as many of them, so that one verdict serves both.
    pub(crate) fn are_alike(&self, one: Placement<'_>, other: Placement<'_>) -> bool {
        let needs = |keyspace: Placement<'_>| {
            let (spec, journal) = (keyspace.spec(), self.journal(keyspace));
            let settings = (default_levels(spec), spec.policy.sloppy, spec.policy.has_siblings());
            (keyspace.entry.layout, settings, spec.aside, journal)
        };
        needs(one) == needs(other)
    }

    /// Whether the data centre of `node` has copies of `keyspace`, or is getting them.
    pub(crate) fn is_beside_copies(&self, keyspace: Placement<'_>, node: NodeId) -> bool {
        self.topology.member(node).is_some_and(|member| keyspace.spec().copies().of(&member.datacenter) > 0)
    }

    /// The number of partitions for whose replicas `applies` holds. It may ask only whether they are up and complete.
    pub(crate) fn count(&self, keyspace: Placement<'_>, applies: impl Fn(&[NodeId]) -> bool) -> usize {
        let groups = self.partitions(keyspace).into_iter();
        groups.filter(|(partition, _)| applies(keyspace.replicas(*partition))).map(|(_, size)| size).sum()
    }

    /// One of each group of partitions whose requests succeed or fail together, with the size of its group.
    fn partitions(&self, keyspace: Placement<'_>) -> Vec<(PartitionId, usize)> {
        // Without moves, all partitions have equally many replicas in a data centre. Health checks and scrapes take this path.
        let members = self.topology.members().iter().filter(|member| !member.state.is_lost());
        let states: BTreeSet<_> = members.map(|it| (&it.datacenter, self.up.contains(&it.node))).collect();
        let is_even = states.iter().all(|(name, is_up)| !states.contains(&(name, !is_up)));
        let is_complete = self.behind.is_empty() && self.outdated.is_none();
        if is_even && is_complete && self.cuts.is_empty() && self.topology.is_balanced() {
            return vec![(PartitionId(0), PARTITIONS)];
        }
        let mut groups = BTreeMap::new();
        for partition in PartitionId::all() {
            let mut sets = keyspace.replica_sets(partition).sets();
            let group = (sets.next(), sets.next(), keyspace.homes(partition));
            groups.entry(group).or_insert((partition, 0)).1 += 1;
        }
        groups.into_values().collect()
    }

    /// Whether the copies of `node` can be read. Its status does not say which partitions have caught up, so none counts.
    pub(crate) fn is_complete(&self, keyspace: Placement<'_>, node: NodeId) -> bool {
        self.up.contains(&node) && !self.behind.contains(&node) && !self.is_outdated(keyspace, node)
    }

    /// The partition of the record on which a serial keyspace commits all requests. One of its replicas runs them.
    pub(crate) fn journal(&self, keyspace: Placement<'_>) -> Option<PartitionId> {
        mutant!(status::SerialJudgedByLevels => return None);
        let partition = || self.topology.ring().token(&journal_key(keyspace.id())).partition();
        keyspace.spec().is_serial().then(partition)
    }

    fn is_outdated(&self, keyspace: Placement<'_>, node: NodeId) -> bool {
        mutant!(aside::OutdatedCounts => return false);
        self.outdated == Some(node) && keyspace.is_set_aside(node)
    }

    fn reaches(&self, from: NodeId, to: NodeId) -> bool {
        self.up.contains(&to) && self.cuts.get(&from).is_none_or(|cut| !cut.contains(&to))
    }

    /// Whether the replicas that `from` reaches meet the level of `demand`, both before and after a move that is under way.
    fn meets(&self, keyspace: Placement<'_>, demand: Demand, from: NodeId, partition: PartitionId) -> bool {
        let (mut level, is_sloppy) = match demand {
            Demand::Read(level) | Demand::Write(level) => (level, keyspace.policy().is_sloppy_at(level)),
            Demand::CompareAndSet => (keyspace.spec().write_level(), false),
        };
        let datacenter_of = |node: &NodeId| self.topology.datacenter_of(*node);
        // The coordinator does the same on a node that is no member.
        if level.is_local() && self.topology.has_datacenters() && datacenter_of(&from).is_none() {
            level = Level::EachQuorum;
        }
        // An outdated copy may have deleted keys, so it refuses even a read that asks all replicas.
        let answers = |node: &NodeId| self.reaches(from, *node) && !self.is_outdated(keyspace, *node);
        keyspace.replica_sets(partition).sets().zip(keyspace.homes(partition)).all(|(set, home)| {
            // A read counts incomplete replicas only if all answer, as they do after a restore of all nodes.
            let are_all_up = set.iter().all(answers);
            let counts = |node: &NodeId| answers(node) && (are_all_up || !self.behind.contains(node));
            let mut replicas: Vec<_> = set.iter().map(|node| (datacenter_of(node), counts(node))).collect();
            for stand_in in self.up.iter().filter(|node| is_sloppy && !set.contains(node) && answers(node)) {
                if let Some(missing) = replicas.iter_mut().find(|it| **it == (datacenter_of(stand_in), false))
                {
                    missing.1 = true;
                }
            }
            level.is_met(&replicas, datacenter_of(&from), home.map(Some))
        })
    }
}
