//! Where the configuration differs from the topology, which has priority, and the commands that would change the topology.

use std::sync::Arc;

use quorate_node::Topology;
use quorate_types::PartitionId;
use quorate_wire::{KeyspaceEdit, KeyspaceSpec, MemberState};
use tracing::{info, warn};

use crate::state::NodeState;
use quorate_config::Config;

/// Logs each difference, once the cluster is founded and edited keyspaces are applied.
pub(super) async fn log_when_known(state: Arc<NodeState>) {
    let mut changes = state.info.active.subscribe();
    let known = changes.wait_for(|active| active.topology.is_founded() && !active.has_pending_edits);
    if let Ok(topology) = known.await.map(|active| Arc::clone(&active.topology)) {
        log(&state.settings.current(), &topology);
    }
}

/// Logs how the members in `config` differ from the cluster. It offers to add or remove only those whose entries were added or
/// removed since `old`. The rest of the list may be older than a change of members, which such a command would undo.
pub(super) fn log_members(old: &Config, config: &Config, topology: &Topology) {
    of_members(old, config, topology).into_iter().for_each(log_difference);
}

/// The keyspaces whose entries in `new` differ both from `old` and from the cluster, which a restart would change.
pub(super) fn edited_keyspaces(old: &Config, new: &Config, topology: &Topology) -> Vec<String> {
    let (old, mut edited) = (old.configured_keyspaces(), new.configured_keyspaces());
    edited.retain(|spec| !old.contains(spec) && of_keyspace(new, spec.clone(), topology).is_some());
    edited.into_iter().map(|spec| format!("keyspace.{}", spec.name)).collect()
}

fn log_difference((difference, command): (String, String)) {
    warn!(
        difference,
        command,
        "the configuration differs from the cluster and is ignored in this: update it, or change the cluster with the command"
    );
}

fn log(config: &Config, topology: &Topology) {
    log_members(config, config, topology);
    let members: Vec<_> = topology.members().iter().map(|member| member.name.as_str()).collect();
    let is_listed = members.len() == config.nodes.len() && members.iter().all(|id| config.node(id).is_some());
    if config.has_member_list() && !is_listed {
        let members = members.join(", ");
        info!(members, "the members differ from the [[node]] list, which is used only to found the cluster");
    }
    config
        .configured_keyspaces()
        .into_iter()
        .filter_map(|spec| of_keyspace(config, spec, topology))
        .for_each(log_difference);
    for keyspace in topology.keyspaces() {
        let (n, nodes) = (keyspace.policy().n, keyspace.goal(PartitionId(0)).len());
        if n > nodes && !topology.is_single() {
            warn!(
                keyspace = keyspace.spec().name,
                n, nodes, "keys have fewer than n copies until more nodes have joined"
            );
        }
    }
}

fn of_members(old: &Config, config: &Config, topology: &Topology) -> Vec<(String, String)> {
    let mut found = Vec::new();
    let mut add = |difference, verb: String| found.push((difference, format!("kvctl topology {verb}")));
    for node in &config.nodes {
        let (id, datacenter) = (&node.id, config.given_datacenter(&node.id));
        let Some(member) = topology.member(node.number()) else {
            let flag = datacenter.map(|name| format!(" --datacenter {name}")).unwrap_or_default();
            if old.node(id).is_none() {
                add(format!("{id} is not a member"), format!("add {id} --addr {}{flag}", node.addr));
            }
            continue;
        };
        if let Some(given) = datacenter.filter(|given| *given != member.datacenter) {
            let actual = &member.datacenter;
            let exists = topology.datacenters().iter().any(|datacenter| datacenter.name == given);
            let verb =
                if exists { format!("remove {id}") } else { format!("rename-datacenter {actual} {given}") };
            add(format!("{id} is in data centre {actual}"), verb);
        }
        let is_given = |key| config.has_member_list() || config.is_set(&format!("node.{id}.{key}"));
        if is_given("capacity") && member.capacity != node.capacity.into() {
            add(
                format!("{id} has capacity {}", member.capacity.value()),
                format!("set {id} --capacity {}", node.capacity),
            );
        }
        let zone = member.zone.as_deref().unwrap_or_default();
        if is_given("zone") && config.kept_zone.is_none() && zone != node.zone {
            add(format!("{id} has zone '{zone}'"), format!("set {id} --zone '{}'", node.zone));
        }
    }
    let active = topology.members().iter().filter(|member| member.state == MemberState::Active);
    let was_removed = |id| old.node(id).is_some() && config.node(id).is_none();
    for member in active.filter(|member| config.has_member_list() && was_removed(&member.name)) {
        add(format!("{} is a member and not listed", member.name), format!("remove {}", member.name));
    }
    found
}

fn of_keyspace(config: &Config, spec: KeyspaceSpec, topology: &Topology) -> Option<(String, String)> {
    let name = spec.name.clone();
    let Some(keyspace) = topology.keyspace(spec.id) else {
        let command = format!("kvctl keyspace create {name} {}", flags(&KeyspaceEdit::creating(&spec)));
        return Some((format!("there is no keyspace {name}"), command));
    };
    let mut spec = spec.located_in(keyspace.spec().copies().only_datacenter());
    if config.leaves_copies_open(&name) {
        spec.set_copies(keyspace.spec().copies());
    }
    // The entry of a keyspace that has become serial may stay as it was.
    spec.conversion = keyspace.spec().conversion;
    spec.policy.serial |= spec.converted_at().is_some();
    if spec.is_serial() && !keyspace.spec().is_serial() {
        return Some((
            format!("keyspace {name} is not serial"),
            format!("kvctl keyspace alter {name} --serial"),
        ));
    }
    let actual = KeyspaceEdit::between(&spec, keyspace.spec());
    if let Some(what) = fixed_difference(&spec, keyspace.spec()) {
        let command = format!("kvctl keyspace create NEW {}", flags(&KeyspaceEdit::creating(&spec)));
        return Some((format!("keyspace {name} {what}"), command));
    }
    // `conflict` can't be altered.
    let verb = if actual.conflict.is_some() {
        format!("create NEW --conflict {}", spec.policy.conflict)
    } else {
        format!("alter {name} {}", flags(&KeyspaceEdit::between(keyspace.spec(), &spec)))
    };
    (*keyspace.spec() != spec)
        .then(|| (format!("keyspace {name} has {actual}"), format!("kvctl keyspace {verb}")))
}

/// How `actual` differs from `configured` in an option that only a new keyspace can get.
fn fixed_difference(configured: &KeyspaceSpec, actual: &KeyspaceSpec) -> Option<&'static str> {
    if configured.is_serial() != actual.is_serial() {
        Some("is serial")
    } else if configured.is_cache() != actual.is_cache() {
        Some(if actual.is_cache() {
            "is a cache, which evicts keys"
        } else {
            "keeps every key, and is no cache"
        })
    } else {
        None
    }
}

/// Formats `settings` as the flags of `kvctl keyspace`.
fn flags(settings: &KeyspaceEdit) -> String {
    let flag = |(key, value)| match key {
        "n" => format!("-n {value}"),
        _ => format!("--{}={value}", key.replace('_', "-")),
    };
    settings.given().map(flag).collect::<Vec<_>>().join(" ")
}
