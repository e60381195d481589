//! Where the copies are now, and how many partitions have enough replicas that can answer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_membership::{Placement, Topology};
use quorate_types::{KeyspacePolicy, Level, NodeId, PartitionId};
use quorate_wire::{Figure, KeyspaceSpec, NodeStatus, RingKeyspace};

use crate::cluster::ClusterStatus;
use crate::network::{Demand, Network, Shortage, default_levels};

/// The availability of a keyspace.
#[derive(Clone)]
pub struct Coverage<'a> {
    /// The keyspace.
    pub keyspace: &'a RingKeyspace,
    /// Its default level of reads.
    pub read: Level,
    /// Its default level of writes.
    pub write: Level,
    /// Whether it is serial. Then all requests need a majority, of their keys and of its journal.
    pub is_serial: bool,
    /// Its definition with copies and home; `None` if the cluster has only one data centre.
    pub spec: Option<&'a KeyspaceSpec>,
    /// The data centres in which requests lack replicas; empty if the cluster has only one.
    pub lacking_in: BTreeSet<&'a str>,
    /// Partitions with fewer replicas up than the keyspace's levels need. Stand-ins count where the levels allow them, and a
    /// member that is set aside does not count.
    pub lacking: usize,
    /// Partitions with fewer than `n` replicas up and complete. A single node needs only itself.
    pub reduced: usize,
    /// Other requests that fail, which `lacking` does not count: compare-and-set, and those of data centres without copies.
    pub also_lacking: Vec<String>,
}

impl ClusterStatus {
    /// The nodes that have the data of a partition. While copies move, they differ from those of the ring.
    pub fn holders(&self, keyspace: &RingKeyspace, partition: PartitionId) -> &[NodeId] {
        match (self.placement(keyspace), &self.ring) {
            (Some(placement), _) => placement.replicas(partition),
            (None, Some(ring)) if self.topology_with_datacenters().is_none() => {
                ring.replicas(partition, keyspace.n.into())
            }
            (None, _) => &[],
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

    /// The nodes and links that serve requests, according to the nodes that have answered. `None` if the ring is invalid.
    pub fn network(&self) -> Option<Network> {
        let of_ring = || {
            let policy = |it: &RingKeyspace| {
                let (n, read_level, write_level) = (it.n.into(), it.read, it.write);
                (it.id, KeyspacePolicy { n, read_level, write_level, ..KeyspacePolicy::default() })
            };
            let policies = self.view.keyspaces.iter().map(policy).collect();
            Some(Arc::new(Topology::unnamed(self.ring.clone()?, &policies)))
        };
        let lines = self.lines();
        let connected: Vec<&NodeStatus> = self.connected().collect();
        let line_of = |node| lines.iter().find(|line| line.node.node == node);
        let serves = |node| line_of(node).is_some_and(|line| line.serves_peers);
        // A node that its own data centre sees down may still answer another one.
        let has_links = |node| {
            connected.iter().any(|it| it.node == node)
                && line_of(node).is_some_and(|line| line.fault.is_none())
        };
        let topology = self.topology.clone().or_else(of_ring)?;
        let mut network = Network::of(&topology, |node| serves(node) || has_links(node));
        let is_behind = |status: &&NodeStatus| Figure::PartitionsBehind.of(status) > Some(0);
        network.behind = self.answering().filter(is_behind).map(|it| it.node).collect();
        let (up, cuts) = (&network.up, &mut network.cuts);
        for status in connected.iter().filter(|status| up.contains(&status.node)) {
            // A request needs both directions of a link.
            for peer in status.peers.iter().filter(|peer| !peer.alive && up.contains(&peer.node)) {
                cuts.entry(status.node).or_default().insert(peer.node);
                cuts.entry(peer.node).or_default().insert(status.node);
            }
        }
        // Clients leave a node that is cut off, unless all are.
        network.coordinators.retain(|node| connected.iter().any(|it| it.node == *node));
        if network.coordinators.iter().copied().any(serves) {
            network.coordinators.retain(|node| serves(*node));
        }
        if network.coordinators.is_empty() {
            network.coordinators.push(self.seen_by.unwrap_or(NodeId(0)));
        }
        Some(network)
    }

    /// The availability of each keyspace, by name.
    pub fn coverage(&self) -> Vec<Coverage<'_>> {
        let Some(network) = self.network() else { return Vec::new() };
        let mut keyspaces: Vec<_> = self.view.keyspaces.iter().collect();
        keyspaces.sort_by_key(|keyspace| &keyspace.name);
        let mut all: Vec<(Placement<'_>, Coverage<'_>)> = Vec::new();
        for keyspace in keyspaces {
            let Some(placement) = network.topology.keyspace(keyspace.id) else { continue };
            let covered = match all.iter().find(|(known, _)| network.are_alike(*known, placement)) {
                Some((_, known)) => Coverage { keyspace, spec: self.spec(keyspace), ..known.clone() },
                None => self.covered(keyspace, placement, &network),
            };
            all.push((placement, covered));
        }
        all.into_iter().map(|(_, covered)| covered).collect()
    }

    /// How many partitions of a sloppy keyspace have no replica that is up. Stand-ins take their requests, but lack their keys.
    pub fn partitions_without_replica(&self, keyspace: &RingKeyspace) -> usize {
        let sloppy = self.placement(keyspace).filter(|placement| placement.policy().sloppy);
        let Some((placement, network)) = sloppy.and_then(|it| Some((it, self.network()?))) else { return 0 };
        network.count(placement, |replicas| !replicas.iter().any(|node| network.up.contains(node)))
    }

    pub(crate) fn placement(&self, keyspace: &RingKeyspace) -> Option<Placement<'_>> {
        self.topology.as_ref()?.keyspace(keyspace.id)
    }

    fn spec(&self, keyspace: &RingKeyspace) -> Option<&KeyspaceSpec> {
        Some(self.topology_with_datacenters()?.keyspace(keyspace.id)?.spec())
    }

    fn covered<'a>(
        &'a self,
        keyspace: &'a RingKeyspace,
        placement: Placement<'_>,
        network: &Network,
    ) -> Coverage<'a> {
        // A data centre without copies, such as that of a witness, counts only if no other has answered.
        let is_any_beside_copies =
            network.coordinators.iter().any(|node| network.is_beside_copies(placement, *node));
        let counts = |it: &Shortage| {
            it.demand != Demand::CompareAndSet
                && (!is_any_beside_copies || network.is_beside_copies(placement, it.through))
        };
        let (counted, others): (Vec<_>, Vec<_>) = network.shortages(placement).into_iter().partition(counts);
        let lacking: BTreeMap<_, _> = counted.iter().map(|it| (it.partition, it.partitions)).collect();
        let places: BTreeSet<_> = others.iter().map(|it| self.datacenter_of(it.through)).collect();
        let describe = |place: Option<&str>| {
            let there = others.iter().filter(|it| self.datacenter_of(it.through) == place);
            let place = place.map_or(String::new(), |name| format!(" in data centre {name}"));
            Some(format!("{}{place}", Demand::list(there.map(|it| it.demand))?))
        };
        let copies = if self.is_single() { 1 } else { usize::from(keyspace.n) };
        let is_complete = |node: &&NodeId| network.is_complete(placement, **node);
        let [read, write] = default_levels(placement.spec());
        Coverage {
            keyspace,
            read,
            write,
            is_serial: placement.spec().is_serial(),
            spec: self.spec(keyspace),
            lacking_in: counted.iter().filter_map(|it| self.datacenter_of(it.through)).collect(),
            lacking: lacking.values().sum(),
            reduced: network
                .count(placement, |replicas| replicas.iter().filter(is_complete).count() < copies),
            also_lacking: places.into_iter().filter_map(describe).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::{DiskId, PARTITIONS, Timestamp};
    use quorate_wire::{Change, KeyspaceEdit, KeyspaceSpec, Step};

    use super::*;
    use crate::{ClusterHealth, sample};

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
