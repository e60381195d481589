//! The driver's part of the agreement on the topology.

use quorate_membership::Topology;
use quorate_node::{AgreementStart, TopologyState};
use quorate_types::DiskId;

use super::*;

impl Cluster {
    pub(super) fn agreement_start(&mut self, node: usize) -> AgreementStart {
        let ids: Vec<NodeId> = self.nodes.iter().map(|node| node.id).collect();
        let keyspaces = self.nodes[node].keyspaces.clone();
        let describe = |id| (format!("n{}", self.index(id) + 1), String::new());
        let listed = Arc::new(Topology::listed(ring_of(&ids, &keyspaces), keyspaces.clone(), describe));
        let first = || AgreementStart::first(ids[node], DiskId(node as u128), &listed, &keyspaces).in_empty;
        let payload = self.nodes[node].disk.topology.get_or_insert_with(first);
        AgreementStart::new(payload, 0, DiskId(99), Some(&listed), &keyspaces).expect("we wrote it")
    }

    pub(super) fn carry_out_agreement(&mut self, place: Place, effects: &mut Effects) {
        assert_eq!((&effects.topologies_refused, &effects.changes_refused), (&vec![], &vec![]));
        if let Some(TopologyState { number, payload }) = effects.topology.take() {
            self.nodes[place.node].disk.topology = Some(payload);
            self.push_to(place, self.plan.sync, What::Event(Event::TopologySaved { number }));
        }
    }
}
