//! The settings of Redis listeners under the current topology.

use std::sync::Arc;

use quorate_membership::Placement;
use quorate_node::ActiveTopology;
use quorate_resp::{ClusterEndpoint, Settings};
use quorate_types::{KeyspacePolicy, PartitionId};
use quorate_wire::{MemberState, TopologyMember};

use crate::config::{RespListeners, Setting as _};
use crate::state::NodeState;

/// The settings that listeners pass on with their clients, each with what was derived from them.
#[derive(Debug, Default)]
pub(super) struct CurrentSettings(Vec<(Arc<Settings>, Derived)>);

type Derived = (Arc<Settings>, Option<KeyspacePolicy>);

impl CurrentSettings {
    /// `listener` with the members and the keyspace of the topology, and the policy of that keyspace.
    pub(super) fn of(&mut self, listener: &Arc<Settings>, state: &NodeState) -> Derived {
        if let Some((_, current)) = self.0.iter().find(|(known, _)| Arc::ptr_eq(known, listener)) {
            return current.clone();
        }
        let active = state.active_topology();
        let policy = active.topology.keyspace(listener.keyspace).map(Placement::policy);
        let current = (Arc::new(derived(listener, state, &active)), policy);
        self.0.push((Arc::clone(listener), current.clone()));
        current
    }
}

fn derived(listener: &Settings, state: &NodeState, active: &ActiveTopology) -> Settings {
    let (mut settings, members) = (listener.clone(), active.topology.members());
    settings.about.names = members.iter().map(|member| (member.node, member.name.clone())).collect();
    if let Some(keyspace) = active.topology.keyspace(listener.keyspace) {
        settings.about.has_siblings = keyspace.policy().has_siblings();
        settings.about.replicas = keyspace.goal(PartitionId(0)).len();
        settings.about.partitions_held =
            PartitionId::all().filter(|at| keyspace.is_held_by(*at, state.identity.node)).count();
    }
    settings.cluster = listener.cluster.as_ref().map(|alone| {
        let endpoint = |member: &TopologyMember| -> Option<ClusterEndpoint> {
            let endpoints = state.endpoints(active, member)?;
            let RespListeners(all) = RespListeners::from_text(&endpoints.resp_addr)?;
            let alike =
                all.iter().find(|other| (other.read, other.write) == (listener.read, listener.write))?;
            alike.endpoint(member.node, &endpoints.addr)
        };
        // Clients should stop using a member that leaves before it is shut down.
        let staying = members.iter().filter(|member| member.state == MemberState::Active);
        alone.with_endpoints(
            staying
                .filter_map(|member| alone.endpoint(member.node).cloned().or_else(|| endpoint(member)))
                .collect(),
        )
    });
    settings
}
