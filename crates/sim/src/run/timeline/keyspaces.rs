//! When a keyspace had stand-ins, and when a member was set aside in it or given up.

use std::collections::BTreeMap;

use quorate_node::Topology;
use quorate_types::{KeyspaceId, Mono, NodeId};
use quorate_wire::Aside;

use super::{NEVER, Span};
use crate::cluster::aside_in;

#[derive(Default)]
pub(in crate::run) struct Keyspaces {
    stand_ins: BTreeMap<KeyspaceId, Span>,
    /// When each member has last returned.
    returned: BTreeMap<(KeyspaceId, NodeId), Mono>,
}

impl Keyspaces {
    /// Notes a `topology` that was decided within `span`.
    pub fn on_topology(&mut self, topology: &Topology, span: Span) {
        for keyspace in topology.keyspaces() {
            let id = keyspace.id();
            if keyspace.entry.was_sloppy {
                self.stand_ins.entry(id).or_insert(span).to = NEVER;
            } else if let Some(stand_ins) = self.stand_ins.get_mut(&id) {
                stand_ins.to = stand_ins.to.min(span.to);
            }
            for (_, returned) in self.returned.iter_mut().filter(|((of, _), _)| *of == id) {
                *returned = span.to.min(*returned);
            }
            let given_up =
                topology.members().iter().map(|member| member.node).filter(|node| topology.is_lost(*node));
            let away = given_up.chain(aside_in(topology, id).map(Aside::node));
            self.returned.extend(away.map(|node| ((id, node), NEVER)));
        }
    }

    /// From when it became sloppy until stand-ins had handed over their last copy.
    ///
    /// docs/operations/topology.md: "A stand-in keeps the write on disk, and hands it over when the replica is back. Until then reads may
    /// miss acknowledged writes"
    pub fn stand_ins(&self, keyspace: KeyspaceId) -> Option<Span> {
        self.stand_ins.get(&keyspace).copied()
    }

    /// Until when a write that only `node` has may be lost. `None`: it was never set aside or given up.
    ///
    /// docs/operations/failures.md: "Writes and deletions that only the absent node has may then be lost"
    /// docs/operations/topology.md: "those reads can be stale, and those writes can be lost when it returns"
    pub fn away_until(&self, keyspace: KeyspaceId, node: NodeId) -> Option<Mono> {
        self.returned.get(&(keyspace, node)).copied()
    }
}
