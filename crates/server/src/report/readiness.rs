//! Whether the node should get requests.
//!
//! It is ready if
//! - it is a member that others can connect to, does not drain, and its log works;
//! - its copies are complete, and no shard is stalled;
//! - writes are not refused because its clock is ahead of most nodes' clocks;
//! - for *every* partition, enough replicas are alive for the default levels of all keyspaces. Load balancers do not know the
//!   keys: a node that must refuse some of them (it is disconnected, or not connected yet) is worse than the others.
//!
//! A node that is not ready still answers all requests that it can. If too many nodes are down for all, none is ready.

use std::sync::atomic::Ordering;

use quorate_node::{Placement, ReplicaSets};
use quorate_types::{Level, NodeId, PARTITIONS, PartitionId};

use crate::state::NodeState;
use crate::state::heartbeats::UNREADY_AFTER;
use crate::state::topology_log::no_member;

/// Why the node is not ready. Empty: it is ready.
pub(crate) fn reasons(state: &NodeState) -> Vec<String> {
    let draining = state.ends_soon().then(|| "the node is shutting down".to_owned());
    let failed = state.failure().borrow().clone();
    let failed = failed.or_else(|| state.info.log_stopped());
    let stalled = state.heartbeats.stalled(state.clock.mono(), UNREADY_AFTER);
    draining
        .into_iter()
        .chain(failed)
        .chain(stalled)
        .chain(no_member(&state.identity, &state.info.topology()))
        .chain(state.unreached())
        .chain(separate(state))
        .chain(clock_ahead(state))
        .chain(catching_up(state))
        .chain(too_few(state))
        .collect()
}

/// A node that lists only itself founds a new cluster after the loss of its disk, even if others had joined it.
fn separate(state: &NodeState) -> Option<String> {
    let topology = state.info.topology();
    // After a change of its members, such as `force`, it is the others that are outdated.
    let is_separate = topology.view().lineage.len() == 1
        && topology.view().copies_moved == 0
        && state.has_refused_topology.load(Ordering::Relaxed)
        && topology.members().len() == 1;
    is_separate.then(|| {
        "this node is a cluster of its own, but other nodes have it as a member; check data_dir; if its data is lost, \
         start it with an empty directory and --join".to_owned()
})
}

fn clock_ahead(state: &NodeState) -> Option<String> {
    state.peer_health.clock_ahead_ms().map(|ahead_ms| {
        format!(
            "the clock of this node is {ahead_ms} ms ahead of most nodes' clocks, more than clock_skew_max: new writes are \
             refused before anything is sent, reads are answered; correct the clock"
        )
    })
}

fn catching_up(state: &NodeState) -> Option<String> {
    let behind = state.peer_health.partitions_behind();
    let partitions = if behind == 1 { "partition" } else { "partitions" };
    (behind > 0).then(|| format!("catching up: {behind} {partitions} left"))
}

fn too_few(state: &NodeState) -> Vec<String> {
    let down = state.peer_health.down();
    if down.is_empty() {
        return Vec::new();
    }
    let names: Vec<String> = down.iter().map(|node| state.info.name_of(*node)).collect();
    let (topology, names) = (state.info.topology(), names.join(", "));
    let nodes_alive = topology.ring().members().iter().filter(|member| !down.contains(&member.id)).count();
    topology.keyspaces().flat_map(|keyspace| shortages(keyspace, &down, nodes_alive, &names)).collect()
}

fn shortages(keyspace: Placement<'_>, down: &[NodeId], nodes_alive: usize, names: &str) -> Vec<String> {
    let (name, policy) = (&keyspace.entry.spec.name, keyspace.policy());
    let shortage = |(what, level): (&str, Level)| {
        let required = |n| level.required(n).unwrap_or(n);
        let has_stand_ins = policy.is_sloppy_at(level);
        let is_short = |set: &[NodeId]| {
            let alive = set.iter().filter(|node| !down.contains(node)).count();
            required(set.len()) > if has_stand_ins { alive.max(nodes_alive) } else { alive }
        };
        let short = PartitionId::all().filter(|at| match keyspace.replica_sets(*at) {
            ReplicaSets::Settled(set) => is_short(set),
            ReplicaSets::Joint(old, new) => is_short(old) || is_short(new),
        });
        let (short, n, required) = (short.count(), policy.n, required(policy.n));
        (short > 0).then(|| {
            format!(
                "keyspace {name}: a {what} at {level} needs {required} of {n} replicas, and {short} of {PARTITIONS} \
                 partitions have fewer alive; down: {names}"
            )
        })
    };
    [("read", policy.read_level), ("write", policy.write_level)].into_iter().filter_map(shortage).collect()
}

#[cfg(test)]
mod tests {
    use quorate_node::Topology;
    use quorate_ring::{Member, Ring};
    use quorate_types::KeyspacePolicy;
    use quorate_wire::KeyspaceSpec;

    use super::*;

    const NODES: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4)];

    fn keyspace(n: usize, read_level: Level, write_level: Level) -> KeyspaceSpec {
        KeyspaceSpec::new("k", KeyspacePolicy { read_level, write_level, n, ..KeyspacePolicy::default() })
    }

    fn said(keyspace: &KeyspaceSpec, down: &[NodeId]) -> Vec<String> {
        let members = NODES.map(|node| Member::new(node, 1.0, None));
        let ring = Ring::build(5, &members, &[(keyspace.id, keyspace.policy.n)]).unwrap();
        let topology = Topology::listed(ring.into(), vec![keyspace.clone()], |_| Default::default());
        shortages(topology.keyspace(keyspace.id).unwrap(), down, NODES.len() - down.len(), "them")
    }

    #[test]
    fn a_sloppy_quorum_is_met_while_any_two_nodes_are_alive() {
        let mut sloppy = keyspace(3, Level::Quorum, Level::Quorum);
        sloppy.policy.sloppy = true;
        assert_eq!([2, 3].map(|down| said(&sloppy, &NODES[..down]).len()), [0, 2]);
    }

    #[test]
    fn with_one_node_of_four_down_quorum_is_met_and_with_two_it_is_not() {
        let quorum = keyspace(3, Level::Quorum, Level::Quorum);
        assert_eq!(said(&quorum, &[NodeId(2)]), Vec::<String>::new());
        let two = said(&quorum, &[NodeId(2), NodeId(3)]);
        assert_eq!(two.len(), 2, "{two:?}");
        assert!(two[0].starts_with("keyspace k: a read at QUORUM needs 2 of 3 replicas, and "), "{two:?}");
        assert!(two[1].ends_with("partitions have fewer alive; down: them"), "{two:?}");
    }

    #[test]
    fn read_and_write_levels_are_checked_separately() {
        let said = said(&keyspace(3, Level::One, Level::All), &[NodeId(2)]);
        assert_eq!(said.len(), 1, "{said:?}");
        assert!(said[0].contains("a write at ALL needs 3 of 3 replicas"), "{said:?}");
    }
}
