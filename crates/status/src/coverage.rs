//! Where the copies are now, and how many partitions have enough replicas that can answer.

use std::collections::{BTreeMap, BTreeSet};

use quorate_membership::{Placement, ReplicaSets};
use quorate_types::{DatacenterId, Level, NodeId, PARTITIONS, PartitionId, mutant};
use quorate_wire::{Aside, Figure, KeyspaceSpec, NodeStatus, RingKeyspace};

use crate::cluster::ClusterStatus;

/// The availability of a keyspace.
#[derive(Clone)]
pub struct Coverage<'a> {
    /// The keyspace.
    pub keyspace: &'a RingKeyspace,
    /// Its default level of reads.
    pub read: Level,
    /// Its default level of writes.
    pub write: Level,
    /// Its definition with copies and home; `None` if the cluster has only one data centre.
    pub spec: Option<&'a KeyspaceSpec>,
    /// The data centres in which requests lack replicas; empty if the cluster has only one.
    pub lacking_in: BTreeSet<&'a str>,
    /// Partitions with fewer replicas up than the keyspace's levels need. Stand-ins count where the levels allow them, and a
    /// member that is set aside does not count.
    pub lacking: usize,
    /// Partitions with fewer than `n` replicas up and complete. A single node needs only itself.
    pub reduced: usize,
}

/// The replicas that the coordinators of one data centre can use, or those of one node with cut links.
struct Reach<'a, 'b> {
    /// `None` if the cluster has only one, or no node has answered.
    datacenter: Option<&'a str>,
    up: Vec<NodeId>,
    /// The nodes that are behind. They answer no reads of some partitions, which their status does not list.
    behind: &'b [NodeId],
}

impl ClusterStatus {
    /// The nodes that have the data of a partition. While copies move, they differ from those of the ring.
    pub fn holders(&self, keyspace: &RingKeyspace, partition: PartitionId) -> &[NodeId] {
        self.replica_sets(keyspace, partition)[0]
    }

    /// The replicas before and after the exchange under way; the same twice if there is none.
    fn replica_sets(&self, keyspace: &RingKeyspace, partition: PartitionId) -> [&[NodeId]; 2] {
        match (self.placement(keyspace).map(|placement| placement.replica_sets(partition)), &self.ring) {
            (Some(ReplicaSets::Joint(old, new)), _) => [old, new],
            (Some(ReplicaSets::Settled(replicas)), _) => [replicas; 2],
            (None, Some(ring)) if self.topology_with_datacenters().is_none() => {
                [ring.replicas(partition, keyspace.n.into()); 2]
            }
            (None, _) => [&[]; 2],
        }
    }

    /// [`n`](Self::n) replicas of each partition, in order, as indexes into [`lines`](Self::lines); those of a partition with
    /// fewer are repeated. `None` if the ring is invalid or has members without a name.
    pub fn replicas(&self) -> Option<Vec<u16>> {
        self.ring.as_ref()?;
        let widest = self.view.keyspaces.iter().max_by_key(|keyspace| keyspace.n)?;
        let indexes: BTreeMap<NodeId, u16> =
            self.lines().iter().map(|line| line.node.node).zip(0..).collect();
        let of = |partition| self.holders(widest, partition).iter().cycle().take(self.replicas_of(widest));
        PartitionId::all().flat_map(of).map(|node| indexes.get(node).copied()).collect()
    }

    /// The availability of each keyspace, by name.
    pub fn coverage(&self) -> Vec<Coverage<'_>> {
        let lines = self.lines();
        let serving = lines.iter().filter(|line| line.serves_peers && !line.membership.is_lost());
        let up: Vec<NodeId> = serving.map(|line| line.node.node).collect();
        let is_behind = |status: &&NodeStatus| Figure::PartitionsBehind.of(status) > Some(0);
        let behind: Vec<NodeId> =
            self.statuses.iter().flatten().filter(is_behind).map(|it| it.node).collect();
        let complete: Vec<NodeId> = up.iter().copied().filter(|node| !behind.contains(node)).collect();
        let mut keyspaces: Vec<_> = self.view.keyspaces.iter().filter(|_| self.ring.is_some()).collect();
        keyspaces.sort_by_key(|keyspace| &keyspace.name);
        let reaches: Vec<_> =
            self.answering_datacenters().into_iter().map(|name| self.reach(name, &up, &behind)).collect();
        let mut reaches =
            if reaches.is_empty() { vec![Reach { datacenter: None, up, behind: &behind }] } else { reaches };
        for cuts in self.cut_links(&lines).chunk_by(|(one, _), (other, _)| one.node == other.node) {
            let datacenter = self.datacenter_of(cuts[0].0.node);
            let Some(shared) = reaches.iter().find(|reach| reach.datacenter == datacenter) else { continue };
            let up = shared
                .up
                .iter()
                .copied()
                .filter(|node| cuts.iter().all(|(_, peer)| peer.node != *node))
                .collect();
            reaches.push(Reach { datacenter, up, behind: &behind });
        }
        let mut all: Vec<Coverage<'_>> = Vec::new();
        for keyspace in keyspaces {
            all.push(match all.iter().find(|known| self.are_alike(known.keyspace, keyspace)) {
                Some(known) => Coverage { keyspace, spec: self.spec(keyspace), ..known.clone() },
                None => self.covered(keyspace, &complete, &reaches),
            });
        }
        all
    }

    /// How many partitions of a sloppy keyspace have no replica that is up. Stand-ins take their requests, but lack their keys.
    pub fn partitions_without_replica(&self, keyspace: &RingKeyspace) -> usize {
        if !self.placement(keyspace).is_some_and(|placement| placement.policy().sloppy) {
            return 0;
        }
        let lines = self.lines();
        let serving = lines.iter().filter(|line| line.serves_peers && !line.membership.is_lost());
        let up: Vec<NodeId> = serving.map(|line| line.node.node).collect();
        let has_none =
            |partition: &_| !self.holders(keyspace, *partition).iter().any(|node| up.contains(node));
        if up.len() == lines.len() { 0 } else { PartitionId::all().filter(has_none).count() }
    }

    /// The nodes of `up`, without those that all nodes of the data centre `name` see down.
    fn reach<'a, 'b>(&self, name: &'a str, up: &[NodeId], behind: &'b [NodeId]) -> Reach<'a, 'b> {
        let mut is_reached: BTreeMap<NodeId, bool> = BTreeMap::new();
        for (_, peer) in self.links_from(name) {
            *is_reached.entry(peer.node).or_default() |= peer.alive;
        }
        Reach {
            datacenter: Some(name),
            up: up.iter().copied().filter(|node| is_reached.get(node) != Some(&false)).collect(),
            behind,
        }
    }

    pub(crate) fn placement(&self, keyspace: &RingKeyspace) -> Option<Placement<'_>> {
        self.topology.as_ref()?.keyspace(keyspace.id)
    }

    fn spec(&self, keyspace: &RingKeyspace) -> Option<&KeyspaceSpec> {
        Some(self.topology_with_datacenters()?.keyspace(keyspace.id)?.spec())
    }

    /// The default levels of reads and writes. The ring has only those that released clients know.
    fn levels(&self, keyspace: &RingKeyspace) -> [Level; 2] {
        match self.placement(keyspace).map(Placement::spec) {
            Some(spec) => [spec.read_level(), spec.write_level()],
            None => [keyspace.read, keyspace.write],
        }
    }

    /// The member that is set aside in `keyspace`. Its status does not say which partitions have caught up, so none counts.
    fn outdated(&self, keyspace: &RingKeyspace) -> Option<NodeId> {
        mutant!(aside::OutdatedCounts => return None);
        self.placement(keyspace)?.spec().aside.map(Aside::node)
    }

    /// Whether two keyspaces have the same replicas and need as many of them, so that one count serves both.
    fn are_alike(&self, one: &RingKeyspace, other: &RingKeyspace) -> bool {
        let needs = |keyspace: &RingKeyspace| {
            (
                keyspace.n,
                self.levels(keyspace),
                self.outdated(keyspace),
                self.placement(keyspace).map(|it| (it.entry.layout, it.policy().sloppy)),
            )
        };
        needs(one) == needs(other)
    }

    fn covered<'a>(
        &'a self,
        keyspace: &'a RingKeyspace,
        complete: &[NodeId],
        reaches: &[Reach<'a, '_>],
    ) -> Coverage<'a> {
        let ([read, write], spec) = (self.levels(keyspace), self.spec(keyspace));
        let mut covered =
            Coverage { keyspace, read, write, spec, lacking_in: BTreeSet::new(), lacking: 0, reduced: 0 };
        // A data centre without copies, such as that of a witness, counts only if no other has answered.
        let has_copies = |reach: &&Reach<'_, '_>| {
            spec.zip(reach.datacenter).is_some_and(|(spec, name)| spec.copies().of(name) > 0)
        };
        let (with_copies, without): (Vec<_>, Vec<_>) = reaches.iter().partition(has_copies);
        let reaches = if with_copies.is_empty() { without } else { with_copies };
        let outdated = self.outdated(keyspace);
        // With all nodes up and no moves, one partition stands for all. Health checks and scrapes take this path.
        let is_uniform = outdated.is_none()
            && reaches.iter().all(|reach| reach.up.len() == self.view.nodes.len() && reach.behind.is_empty())
            && self.topology.as_ref().is_some_and(|topology| topology.is_balanced());
        let copies = if self.is_single() { 1 } else { usize::from(keyspace.n) };
        let step = if is_uniform { PARTITIONS } else { 1 };
        // Many partitions have the same replicas.
        let mut partitions: BTreeMap<_, usize> = BTreeMap::new();
        for partition in PartitionId::all().take(PARTITIONS / step) {
            let [old, new] = self.replica_sets(keyspace, partition);
            let [old_home, new_home] =
                self.placement(keyspace).map_or([None; 2], |placement| placement.homes(partition));
            *partitions.entry([(old, old_home), (new, new_home)]).or_default() += step;
        }
        for (sets @ [(holders, _), _], count) in partitions {
            let lacks = |reach: &&&Reach<'_, '_>| {
                !sets.iter().all(|(set, home)| self.is_served(keyspace, set, *home, reach))
            };
            let mut lacking = reaches.iter().filter(lacks).peekable();
            covered.lacking += count * usize::from(lacking.peek().is_some());
            covered.lacking_in.extend(lacking.filter_map(|reach| reach.datacenter));
            let alive =
                holders.iter().filter(|node| complete.contains(node) && Some(**node) != outdated).count();
            covered.reduced += count * usize::from(alive < copies);
        }
        covered
    }

    /// Whether the replicas `set` meet the default levels of `keyspace`.
    fn is_served(
        &self,
        keyspace: &RingKeyspace,
        set: &[NodeId],
        home: Option<DatacenterId>,
        reach: &Reach<'_, '_>,
    ) -> bool {
        let datacenter_of = |node: &NodeId| self.topology_with_datacenters()?.datacenter_of(*node);
        // An outdated copy may have deleted keys, so it refuses even a read that asks all replicas.
        let outdated = self.outdated(keyspace);
        let answers = |node: &NodeId| reach.up.contains(node) && Some(*node) != outdated;
        // A read counts incomplete replicas only if all answer, as they do after a restore of all nodes.
        let are_all_up = set.iter().all(answers);
        let counts = |node: &NodeId| answers(node) && (are_all_up || !reach.behind.contains(node));
        self.levels(keyspace).into_iter().all(|level| {
            let mut replicas: Vec<_> = set.iter().map(|node| (datacenter_of(node), counts(node))).collect();
            if self.placement(keyspace).is_some_and(|placement| placement.policy().is_sloppy_at(level)) {
                for stand_in in reach.up.iter().filter(|node| !set.contains(node)).map(datacenter_of) {
                    if let Some((_, answers)) =
                        replicas.iter_mut().find(|replica| **replica == (stand_in, false))
                    {
                        *answers = true;
                    }
                }
            }
            level.is_met(&replicas, reach.datacenter.map(DatacenterId::of_name), home.map(Some))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quorate_types::{DiskId, KeyspacePolicy, Timestamp};
    use quorate_wire::{Change, KeyspaceEdit, KeyspaceSpec, Step};

    use super::*;
    use crate::{ClusterHealth, Topology, sample};

    fn founded(cluster: &ClusterStatus, keyspaces: Vec<KeyspaceSpec>) -> Topology {
        let describe =
            |id| (cluster.view.nodes.iter().find(|one| one.node == id).unwrap().name.clone(), String::new());
        let listed = Topology::listed(cluster.ring.clone().unwrap(), keyspaces, describe);
        let mut goal = listed.goal();
        goal.members.iter_mut().for_each(|member| member.disk = Some(DiskId(member.node.0.into())));
        listed.after(&Step::Found(Box::new(goal))).unwrap()
    }

    /// Five nodes just after `change`: nothing has moved yet.
    fn after(change: &Change, down: &[usize]) -> ClusterStatus {
        let cluster = sample::cluster(5, down);
        let keyspaces = vec![KeyspaceSpec::new("default", KeyspacePolicy::default())];
        let (_, next) = founded(&cluster, keyspaces).plan(1, change, Timestamp(0)).unwrap();
        ClusterStatus { ring: Some(next.ring().clone()), topology: Some(Arc::new(next)), ..cluster }
    }

    #[test]
    fn health_goes_by_where_the_copies_are_and_not_by_where_they_will_be() {
        let remove = Change::Remove { names: vec!["n4".into(), "n5".into()], is_lost: false };
        assert_eq!(after(&remove, &[4, 5]).health(), ClusterHealth::Impaired);
        let mut moving = after(&remove, &[]);
        moving.statuses[0].as_mut().unwrap().ring_hash += 1;
        assert_eq!(moving.health(), ClusterHealth::Healthy, "also while the epoch spreads");
        assert!(moving.progress().unwrap().starts_with("remove n4, n5: 0 of 4,9"));
    }

    #[test]
    fn a_member_that_is_set_aside_does_not_count_in_that_keyspace_even_if_all_nodes_are_up() {
        let with_n3_aside = |down: &[usize]| {
            let mut cluster = sample::cluster(3, down);
            let specs = ["default", "kept"].map(|name| KeyspaceSpec::new(name, KeyspacePolicy::default()));
            let kept = RingKeyspace { id: specs[1].id, name: "kept".into(), ..cluster.view.keyspaces[0] };
            cluster.view.keyspaces.push(kept);
            let topology = founded(&cluster, specs.to_vec());
            let step = topology.step_setting_aside(NodeId::of_name("n3"), &[specs[0].id]);
            ClusterStatus { topology: Some(Arc::new(topology.after(&step).unwrap())), ..cluster }
        };
        let counts = |cluster: &ClusterStatus| -> Vec<_> {
            cluster.coverage().iter().map(|covered| (covered.lacking, covered.reduced)).collect()
        };
        assert_eq!(counts(&with_n3_aside(&[2])), [(PARTITIONS, PARTITIONS), (0, PARTITIONS)]);
        let mut all_up = with_n3_aside(&[]);
        assert_eq!(counts(&all_up), [(0, PARTITIONS), (0, 0)]);
        all_up.statuses[1].as_mut().unwrap().counters.push(Figure::PartitionsBehind.entry(1));
        assert_eq!(counts(&all_up), [(PARTITIONS, PARTITIONS), (0, PARTITIONS)]);
        assert_eq!(all_up.health(), ClusterHealth::Impaired);
    }

    #[test]
    fn stand_ins_keep_a_sloppy_keyspace_available_while_enough_nodes_are_up() {
        let mut edit = KeyspaceEdit::default();
        edit.sloppy = Some(true);
        let sloppy = Change::AlterKeyspace { name: "default".into(), edit };
        assert_eq!(after(&sloppy, &[3, 4, 5]).health(), ClusterHealth::Degraded);
        assert_eq!(after(&sloppy, &[2, 3, 4, 5]).health(), ClusterHealth::Impaired);
    }
}
