//! The repair report for operators.

use quorate_types::{Level, PARTITIONS};
use quorate_wire::{KeyspaceRepair, RepairView};

use super::harness::{Cluster, Plan, SECOND, WALL_START_MS, id, is_written, keyspace};

/// The combined report of the shards of these nodes.
fn view(cluster: &Cluster, nodes: &[usize]) -> KeyspaceRepair {
    let mut view = RepairView::default();
    for &node in nodes {
        cluster.shards(node).for_each(|shard| view.add(shard.repair_view(cluster.now(node))));
    }
    view.keyspaces.into_iter().find(|repair| repair.keyspace == keyspace()).expect("it is configured")
}

#[all_tests::only("long")]
#[test]
fn partitions_are_identical_until_a_replica_can_t_be_asked_which_is_named_and_again_when_it_is_back() {
    for shards in [1, 2] {
        let mut cluster = Cluster::new(Plan::new(shards));
        cluster.run(15 * SECOND);
        assert!(is_written(&cluster.put(0, "k", "v", Level::All)));
        assert!(is_written(&cluster.delete(0, "k", Level::All)));
        let all = view(&cluster, &[0, 1, 2, 3]);
        assert_eq!((all.compared, all.identical), (PARTITIONS as u32, PARTITIONS as u32));
        assert!(all.identical_ms.is_some_and(|at| at > WALL_START_MS));
        assert_eq!((all.differing, all.partitions, all.dead), (vec![], vec![], 3));

        cluster.kill(1);
        cluster.run(12 * SECOND);
        let rest = view(&cluster, &[0, 2, 3]);
        let [missing] = rest.differing[..] else { panic!("{:?}", rest.differing) };
        assert_eq!(missing.node, id(1));
        assert_eq!(
            (rest.compared, rest.identical + missing.partitions),
            (PARTITIONS as u32, PARTITIONS as u32)
        );
        assert!((2_000..4_000).contains(&missing.partitions), "{missing:?}");
        assert_eq!(rest.partitions.len(), 100, "some are named");

        cluster.start(1);
        cluster.run(25 * SECOND);
        assert_eq!(view(&cluster, &[0, 1, 2, 3]).identical, PARTITIONS as u32);
    }
}
