//! Where the copies are now, and how many partitions have enough replicas up.

use std::collections::BTreeMap;

use quorate_membership::ReplicaSets;
use quorate_types::{Level, NodeId, PARTITIONS, PartitionId};
use quorate_wire::RingKeyspace;

use crate::cluster::{ClusterStatus, NodeSummary};

/// The availability of a keyspace.
pub struct Coverage<'a> {
    /// The keyspace.
    pub keyspace: &'a RingKeyspace,
    /// Partitions with fewer replicas up than the keyspace's levels need. Stand-ins count where the levels allow them.
    pub lacking: usize,
    /// Partitions with fewer than `n` replicas up.
    pub reduced: usize,
}

impl ClusterStatus {
    /// The nodes that have the data of a partition. While copies move, they differ from those of the ring.
    pub fn holders(&self, keyspace: &RingKeyspace, partition: PartitionId) -> &[NodeId] {
        self.replica_sets(keyspace, partition)[0]
    }

    /// The replicas before and after the exchange under way; the same twice if there is none.
    fn replica_sets(&self, keyspace: &RingKeyspace, partition: PartitionId) -> [&[NodeId]; 2] {
        let placement = self.topology.as_ref().and_then(|topology| topology.keyspace(keyspace.id));
        match (placement.map(|placement| placement.replica_sets(partition)), &self.ring) {
            (Some(ReplicaSets::Joint(old, new)), _) => [old, new],
            (Some(ReplicaSets::Settled(replicas)), _) => [replicas; 2],
            (None, Some(ring)) => [ring.replicas(partition, keyspace.n.into()); 2],
            (None, None) => [&[]; 2],
        }
    }

    /// [`n`](Self::n) replicas of each partition, in order, as indexes into [`lines`](Self::lines); those of a partition with
    /// fewer are repeated. `None` if the ring is invalid or has members without a name.
    pub fn replicas(&self) -> Option<Vec<u16>> {
        self.ring.as_ref()?;
        let widest = self.view.keyspaces.iter().max_by_key(|keyspace| keyspace.n)?;
        let indexes: BTreeMap<NodeId, u16> =
            self.lines().iter().map(|line| line.node.node).zip(0..).collect();
        let of = |partition| self.holders(widest, partition).iter().cycle().take(widest.n.into());
        PartitionId::all().flat_map(of).map(|node| indexes.get(node).copied()).collect()
    }

    /// The availability of each keyspace, by name.
    pub fn coverage(&self) -> Vec<Coverage<'_>> {
        // A node that is behind answers no reads of some partitions; its status does not list them.
        let behind: Vec<&str> = self.behind().into_iter().map(|(name, ..)| name).collect();
        let answers = |line: &&NodeSummary<'_>| {
            line.serves_peers && !line.membership.is_lost() && !behind.contains(&&*line.node.name)
        };
        let up: Vec<NodeId> = self.lines().iter().filter(answers).map(|line| line.node.node).collect();
        let mut keyspaces: Vec<_> = self.view.keyspaces.iter().filter(|_| self.ring.is_some()).collect();
        keyspaces.sort_by_key(|keyspace| &keyspace.name);
        let mut all: Vec<Coverage<'_>> = Vec::new();
        for keyspace in keyspaces {
            all.push(match all.iter().find(|known| self.are_alike(known.keyspace, keyspace)) {
                Some(known) => Coverage { keyspace, ..*known },
                None => self.covered(keyspace, &up),
            });
        }
        all
    }

    /// Whether two keyspaces have the same replicas and need as many of them, so that one count serves both.
    fn are_alike(&self, one: &RingKeyspace, other: &RingKeyspace) -> bool {
        let needs = |keyspace: &RingKeyspace| {
            let placement = self.topology.as_ref().and_then(|topology| topology.keyspace(keyspace.id));
            (
                keyspace.n,
                keyspace.read,
                keyspace.write,
                placement.map(|it| (it.entry.layout, it.policy().sloppy)),
            )
        };
        needs(one) == needs(other)
    }

    fn covered<'a>(&self, keyspace: &'a RingKeyspace, up: &[NodeId]) -> Coverage<'a> {
        let policy =
            self.topology.as_ref().and_then(|topology| Some(topology.keyspace(keyspace.id)?.policy()));
        let alive = |set: &[NodeId]| set.iter().filter(|node| up.contains(node)).count();
        let is_met = |level: Level, set: &[NodeId]| {
            let is_sloppy = policy.is_some_and(|policy| policy.is_sloppy_at(level));
            level
                .required(set.len())
                .is_ok_and(|required| required <= if is_sloppy { up.len() } else { alive(set) })
        };
        let mut covered = Coverage { keyspace, lacking: 0, reduced: 0 };
        // With all nodes up and no moves, one partition stands for all. Health checks and scrapes take this path.
        let is_uniform = up.len() == self.view.nodes.len()
            && self.topology.as_ref().is_some_and(|topology| topology.is_balanced());
        let step = if is_uniform { PARTITIONS } else { 1 };
        for partition in PartitionId::all().take(PARTITIONS / step) {
            let sets = self.replica_sets(keyspace, partition);
            let is_served = sets.iter().all(|set| is_met(keyspace.read, set) && is_met(keyspace.write, set));
            covered.lacking += step * usize::from(!is_served);
            covered.reduced += step * usize::from(alive(sets[0]) < usize::from(keyspace.n));
        }
        covered
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quorate_types::{DiskId, KeyspacePolicy, Timestamp};
    use quorate_wire::{Change, KeyspaceSettings, KeyspaceSpec, Step};

    use super::*;
    use crate::{ClusterHealth, Topology, sample};

    /// Five nodes just after `change`: nothing has moved yet.
    fn after(change: &Change, down: &[usize]) -> ClusterStatus {
        let cluster = sample::cluster(5, down);
        let describe =
            |id| (cluster.view.nodes.iter().find(|one| one.node == id).unwrap().name.clone(), String::new());
        let keyspaces = vec![KeyspaceSpec::new("default", KeyspacePolicy::default())];
        let listed = Topology::listed(cluster.ring.clone().unwrap(), keyspaces, describe);
        let mut goal = listed.goal();
        goal.members.iter_mut().for_each(|member| member.disk = Some(DiskId(member.node.0.into())));
        let (_, next) =
            listed.after(&Step::Found(Box::new(goal))).unwrap().plan(1, change, Timestamp(0)).unwrap();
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
    fn stand_ins_keep_a_sloppy_keyspace_available_while_enough_nodes_are_up() {
        let settings = KeyspaceSettings { sloppy: Some(true), ..KeyspaceSettings::default() };
        let sloppy = Change::AlterKeyspace { name: "default".into(), settings };
        assert_eq!(after(&sloppy, &[3, 4, 5]).health(), ClusterHealth::Degraded);
        assert_eq!(after(&sloppy, &[2, 3, 4, 5]).health(), ClusterHealth::Impaired);
    }
}
