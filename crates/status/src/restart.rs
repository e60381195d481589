//! Decides whether a node can be restarted now.

use quorate_membership::Placement;
use quorate_types::NodeId;

use crate::cluster::ClusterStatus;
use crate::network::Network;

impl ClusterStatus {
    /// The members that are down, cut off or incomplete, if because of them a restart of `node` would stop requests or changes of
    /// the topology.
    ///
    /// Requests that fail already don't count. Neither do those that need `node` even in a healthy cluster, because waiting
    /// would not help them.
    pub fn needed_for_restart(&self, node: NodeId) -> Option<Vec<&str>> {
        let now = self.network()?;
        let (mut during, healthy) = (now.clone(), Network::healthy(&now.topology, |other| other != node));
        during.up.retain(|other| *other != node);
        during.coordinators.retain(|other| *other != node);
        // It catches up afterwards. This also keeps its partitions apart from the others if its data centre has no node left.
        during.behind.push(node);
        let stops_requests = |keyspace: Placement<'_>| {
            during.shortages(keyspace).into_iter().any(|it| {
                let serves =
                    |network: &Network| network.serves(keyspace, it.demand, it.through, it.partition);
                serves(&now) && serves(&healthy)
            })
        };
        let stops_changes =
            now.can_change_topology() && healthy.can_change_topology() && !during.can_change_topology();
        // If `node` lacks links itself, the nodes on its own side of the cut are not missing.
        let cuts = now.cuts.get(&node).map_or(now.cuts.values().collect(), |own| vec![own]);
        let cut_off: Vec<&NodeId> = cuts.into_iter().flatten().collect();
        let is_missing = |other: &NodeId| {
            !now.up.contains(other)
                || now.behind.contains(other)
                || now.outdated == Some(*other)
                || cut_off.contains(&other)
        };
        let others = self.lines().into_iter().map(|line| line.node).filter(|other| other.node != node);
        let names = others.filter(|other| is_missing(&other.node)).map(|other| other.name.as_str());
        (stops_changes || now.topology.keyspaces().any(stops_requests)).then(|| names.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::datacenters::tests::{LOCAL, cluster, cut};
    use crate::sample;

    fn needed(cluster: &ClusterStatus, node: &str) -> Option<String> {
        Some(cluster.needed_for_restart(NodeId::of_name(node))?.join(", "))
    }

    /// ClusterLabs/crmsh#2207
    #[test]
    fn a_restart_needs_other_nodes_only_if_it_would_cost_a_majority_that_exists() {
        for (nodes, down, expected) in [
            (3, &[][..], None),
            (3, &[3], Some("n3")),
            (3, &[2, 3], None),
            (3, &[1], None),
            // The members keep their majority, but some keys have their three copies on n1, n3 and one other node.
            (5, &[3], Some("n3")),
        ] {
            assert_eq!(needed(&sample::cluster(nodes, down), "n1").as_deref(), expected, "{nodes} {down:?}");
        }
    }

    /// k8ssandra/cass-operator#382
    #[test]
    fn a_restart_needs_the_nodes_of_its_data_centre_for_local_levels_and_those_of_the_home_for_locks() {
        let one_down = cluster(6, &[3], LOCAL);
        assert_eq!([needed(&one_down, "n1"), needed(&one_down, "n4")], [Some("n3".into()), None]);
        let weak = "copies:eu=3,us=3 home:eu read:local_one write:local_one";
        assert_eq!(needed(&cluster(6, &[3], weak), "n1").as_deref(), Some("n3"));
        assert_eq!(needed(&cluster(6, &[6], weak), "n4"), None);
    }

    #[test]
    fn a_restart_needs_the_other_data_centre_only_for_requests_that_still_succeed() {
        assert_eq!(needed(&cut(cluster(6, &[], LOCAL)), "n1"), None);
        let serial = "copies:eu=3,us=1 serial:true";
        assert_eq!(needed(&cluster(6, &[], serial), "n1"), None);
        assert_eq!(needed(&cut(cluster(6, &[], serial)), "n1").as_deref(), Some("n4, n5, n6"));
    }

    #[test]
    fn a_level_that_always_needs_the_node_does_not_keep_it_from_restarting() {
        assert_eq!(needed(&cluster(6, &[], "copies:eu=3,us=3 write:all"), "n1"), None);
    }
}
