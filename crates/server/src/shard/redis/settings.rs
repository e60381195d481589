//! The settings of Redis listeners under the current topology and limits.

use std::sync::Arc;

use quorate_node::ActiveTopology;
use quorate_resp::{ClusterEndpoint, DatabaseSettings, DatacenterSettings, Limits, Settings};
use quorate_types::{KeyspaceId, KeyspacePolicy, PartitionId};
use quorate_wire::{MemberState, TopologyMember};

use crate::state::NodeState;
use quorate_config::REQUEST_SLACK_BYTES;
use quorate_config::{RespListeners, Setting as _};

/// The topology that a shard has, and the settings that were derived from it.
#[derive(Debug)]
pub(super) struct CurrentSettings {
    active: ActiveTopology,
    /// Those of the last reload, in place of those with which the listeners were opened.
    pub(super) limits: Limits,
    /// The settings of a listener, and those of its clients in one keyspace.
    derived: Vec<(Arc<Settings>, Arc<Settings>)>,
}

impl CurrentSettings {
    pub(super) fn new(active: &ActiveTopology, limits: Limits) -> CurrentSettings {
        CurrentSettings { active: active.clone(), limits, derived: Vec::new() }
    }

    /// The policy of the keyspace `name`, if it exists. Another name with the same hash does not find it.
    /// Its `n` is at most the number of members, because commands choose their route by the replicas that a level needs.
    pub(super) fn policy(&self, name: &str) -> Option<KeyspacePolicy> {
        let topology = &self.active.topology;
        let keyspace = topology.keyspace(KeyspaceId::of_name(name));
        let policy = keyspace.filter(|keyspace| keyspace.entry.spec.name == name)?.policy();
        Some(KeyspacePolicy { n: topology.replicas_for(policy.n), ..policy.clone() })
    }

    /// The settings of the clients of `listener` that have selected the keyspace `name`.
    pub(super) fn of(&mut self, listener: &Arc<Settings>, name: &str, state: &NodeState) -> Arc<Settings> {
        let found = self
            .derived
            .iter()
            .find(|(known, current)| Arc::ptr_eq(known, listener) && current.about.keyspace == name);
        if let Some((_, current)) = found {
            return Arc::clone(current);
        }
        let current = Arc::new(derived(listener, name, state, &self.active, self.limits));
        self.derived.push((Arc::clone(listener), Arc::clone(&current)));
        current
    }
}

fn derived(
    listener: &Settings,
    name: &str,
    state: &NodeState,
    active: &ActiveTopology,
    limits: Limits,
) -> Settings {
    let (mut settings, members) = (listener.clone(), active.topology.members());
    (settings.keyspace, settings.about.keyspace) = (KeyspaceId::of_name(name), name.to_owned());
    settings.limits = limits;
    let value_bytes_max = state.value_limit.bytes();
    settings.limits.value_bytes_max = value_bytes_max as usize;
    settings.limits.argument_bytes_max = value_bytes_max + REQUEST_SLACK_BYTES as u32;
    settings.about.names = members.iter().map(|member| (member.node, member.name.clone())).collect();
    settings.about.is_alone = members.len() == 1 && state.inboxes.len() == 1;
    let local = state.local_datacenter(&active.topology);
    if let Some(keyspace) = active.topology.keyspace(settings.keyspace) {
        settings.about.has_siblings = keyspace.policy().has_siblings();
        settings.about.cache_bytes_max = keyspace.spec().cache_bytes_max();
        settings.about.evict = (keyspace.policy().evict, keyspace.policy().bytes_max.0);
        settings.about.is_serial = keyspace.spec().is_serial();
        settings.about.has_transactions =
            active.topology.has_transactions() && keyspace.spec().takes_transactions();
        settings.about.is_ordered = keyspace.spec().is_ordered();
        settings.about.notifications = keyspace.policy().notify_keyspace_events;
        settings.about.replicas = keyspace.goal(PartitionId(0)).len();
        settings.about.datacenters = active.topology.has_datacenters().then(|| {
            let spec = keyspace.spec();
            DatacenterSettings {
                local: local.to_owned(),
                of_members: members.iter().map(|member| (member.node, member.datacenter.clone())).collect(),
                write_level: spec.write_level(),
                home_replicas: spec.counted_copies(),
            }
        });
    }
    for name in listener.about.databases.iter().map(String::as_str).chain([name]) {
        let keyspace = active.topology.keyspace(KeyspaceId::of_name(name));
        let Some(keyspace) = keyspace.filter(|keyspace| keyspace.spec().name == name) else { continue };
        let held = PartitionId::all().filter(|at| keyspace.is_held_by(*at, state.identity.node)).count();
        let database = DatabaseSettings {
            is_serial: keyspace.spec().is_serial(),
            is_protected: keyspace.policy().protect,
            notifications: keyspace.policy().notify_keyspace_events,
        };
        settings.about.partitions_held.insert(name.to_owned(), held);
        settings.about.existing.insert(name.to_owned(), database);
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
        let staying =
            members.iter().filter(|member| member.state == MemberState::Active && member.datacenter == local);
        alone.with_endpoints(
            staying
                .filter_map(|member| alone.endpoint(member.node).cloned().or_else(|| endpoint(member)))
                .collect(),
        )
    });
    settings
}
