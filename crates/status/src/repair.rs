//! The repair status of a whole cluster, which `kvctl repair`, `kvctl top` and the dashboard show.

use quorate_types::PARTITIONS;
use quorate_wire::RepairView;

/// The sum of what the nodes report. During a cut each side reports the same partitions, so no count goes above the
/// number of partitions, and a keyspace is not identical if any report says so.
pub fn total_repair<'a>(reports: impl IntoIterator<Item = &'a RepairView>) -> RepairView {
    const ALL: u32 = PARTITIONS as u32;
    let mut total = RepairView::default();
    for report in reports {
        total.add(report.clone());
    }
    for keyspace in &mut total.keyspaces {
        let identical_max = if keyspace.identical < keyspace.compared { ALL - 1 } else { ALL };
        keyspace.identical = keyspace.identical.min(identical_max);
        keyspace.compared = keyspace.compared.min(ALL);
        for replica in &mut keyspace.differing {
            replica.partitions = replica.partitions.min(ALL);
        }
    }
    total
}

#[cfg(test)]
mod tests {
    use quorate_types::{KeyspaceId, NodeId};
    use quorate_wire::{DifferingReplica, KeyspaceRepair};

    use super::*;

    /// The compared, identical and differing partitions when each side reports all, with this many identical.
    fn counts(sides: [u32; 2]) -> (u32, u32, u32) {
        let report = |identical| {
            let replica = DifferingReplica { node: NodeId(1), partitions: 4_096 - identical, since_ms: 5 };
            let empty = KeyspaceRepair::new(KeyspaceId(1));
            let keyspace = KeyspaceRepair { compared: 4_096, identical, differing: vec![replica], ..empty };
            RepairView { keyspaces: vec![keyspace], ..RepairView::default() }
        };
        let total = &total_repair(&sides.map(report)).keyspaces[0];
        (total.compared, total.identical, total.differing[0].partitions)
    }

    #[test]
    fn partitions_that_both_sides_of_a_cut_report_count_once() {
        assert_eq!(counts([0, 0]), (4_096, 0, 4_096));
        assert_eq!(counts([4_096, 4_096]), (4_096, 4_096, 0));
        assert_eq!(counts([4_096, 4_095]), (4_096, 4_095, 1));
    }
}
