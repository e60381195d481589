//! Reasons that concern the members, their links and their clocks.

use std::collections::{BTreeMap, BTreeSet};

use quorate_membership::Placement;
use quorate_types::{PARTITIONS, PartitionId};
use quorate_wire::{Figure, NodeStatus, PeerStatus, RingKeyspace};

use super::{Alert, Check, Reason, Severity, listed, nonzero};
use crate::cluster::{ClusterStatus, NodeHealth, NodeSummary};
use crate::coverage::Coverage;
use crate::removals::accepting_loss;
use crate::text::{age, bound, count, counted};

pub(super) const REASONS: &[Reason] = &[
    Reason {
        name: "too-few-replicas",
        severity: Severity::Impaired,
        fails_readiness: true,
        alert: Alert::critical("QuorateTooFewReplicas", "1m"),
        meaning: "Some partitions have fewer replicas that can answer than the levels of their keyspace need.",
        action: "Start the missing nodes. Until then clients can use a lower level, except in a serial keyspace.",
        check: Check::Cluster(too_few_replicas),
    },
    Reason {
        name: "only-stand-ins",
        severity: Severity::Degraded,
        fails_readiness: false,
        alert: Alert::critical("QuorateOnlyStandIns", "1m"),
        meaning: "Some partitions of a sloppy keyspace have no replica that is up. Stand-ins take writes, but reads don't find the earlier keys.",
        action: "Start the missing nodes. Until then, a key that is not found may exist; a read at ALL fails instead.",
        check: Check::Cluster(only_stand_ins),
    },
    Reason {
        name: "node-down",
        severity: Severity::Degraded,
        fails_readiness: false,
        alert: Alert::warning("QuoratePeerDown", "1m").when("quorate_peer_alive == 0"),
        meaning: "A member is down, or some nodes can't reach it.",
        action: "`kvctl status` shows the cause. If both nodes are up, check the network between them.",
        check: Check::Cluster(nodes_down),
    },
    Reason {
        name: "node-slow",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuorateNodeSlow", "5m")
            .when("max by (job, peer, cause) (quorate_slow_node_seconds)"),
        meaning: "A node is much slower than the others of its data centre, so they avoid it. If another node fails, all requests wait for it.",
        action: "For the cause `disk`, check its disk and the other users of that. For `ping`, check its network and its processor.",
        check: Check::Cluster(slow_nodes),
    },
    Reason {
        name: "cluster-overloaded",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuorateClusterOverloaded", "5m"),
        meaning: "Whichever node has the clients or runs the serial keyspaces becomes slow, so they are no longer moved.",
        action: "Give the nodes more processor time, spread the clients over them, or reduce the load.",
        check: Check::Cluster(overloaded_nodes),
    },
    Reason {
        name: "not-founded",
        severity: Severity::Degraded,
        fails_readiness: false,
        alert: Alert::warning("QuorateNotFounded", "5m"),
        meaning: "The nodes serve as a new cluster, and one of its members has never been seen. If they were emptied, they answer without their data.",
        action: "Start that member. If the cluster had data and the member can't start yet, start the others with --join.",
        check: Check::Cluster(not_founded),
    },
    Reason {
        name: "datacenter-unreachable",
        severity: Severity::Degraded,
        fails_readiness: false,
        alert: Alert::critical("QuorateDatacenterUnreachable", "5m"),
        meaning: "A data centre is down, or links between data centres are.",
        action: "Check the network between them. Requests at local levels continue; `kvctl status` shows what does not.",
        check: Check::Cluster(datacenters_unreachable),
    },
    Reason {
        name: "node-lost",
        severity: Severity::Degraded,
        fails_readiness: false,
        alert: Alert::warning("QuorateMemberLost", "1h"),
        meaning: "A member is declared lost, and its copies are not yet rebuilt on other nodes.",
        action: "`kvctl topology` shows what the moves wait for.",
        check: Check::Cluster(nodes_lost),
    },
    Reason {
        name: "replacement-waits",
        severity: Severity::Degraded,
        fails_readiness: false,
        alert: Alert::critical("QuorateReplacementWaits", "1m"),
        meaning: "Members have been silent for replace_after, but acknowledged writes may be only on them.",
        action: "Start them. If they are stopped for good, accept the loss with the command that `kvctl status` shows.",
        check: Check::Cluster(replacement_waits),
    },
    Reason {
        name: "last-copy-lost",
        severity: Severity::Degraded,
        fails_readiness: false,
        alert: Alert::critical("QuorateLastCopyLost", "0m"),
        meaning: "The only copy of some partitions was on a disk that is gone or went back, so their keys are lost or outdated.",
        action: "Restore the keys from a backup if there is one. Then run `kvctl topology accept-loss`.",
        check: Check::Cluster(last_copies_lost),
    },
    Reason {
        name: "two-members",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuorateTwoMembers", "1h"),
        meaning: "The cluster has two members and needs both, because a majority of two copies is two.",
        action: "Add a third node.",
        check: Check::Cluster(two_members),
    },
    Reason {
        name: "rings-differ",
        severity: Severity::Degraded,
        fails_readiness: false,
        alert: Alert::warning("QuorateRingsDiffer", "5m"),
        meaning: "The nodes of a new cluster were configured with different members.",
        action: "Give all nodes the same list of members, and restart them.",
        check: Check::Cluster(rings_differ),
    },
    Reason {
        name: "other-lineage",
        severity: Severity::Degraded,
        fails_readiness: false,
        alert: Alert::critical("QuorateOtherLineage", "1m"),
        meaning: "Nodes refuse each other, because some were founded separately, were left out of a restore, or have written on older disks.",
        action: "`kvctl status` says what each side has. Stop the nodes whose data is not wanted, empty their data directories, and start them with --join.",
        check: Check::Node(other_lineage),
    },
    Reason {
        name: "restore-blocked",
        severity: Severity::Degraded,
        fails_readiness: false,
        alert: Alert::critical("QuorateRestoreBlocked", "1m"),
        meaning: "A restored node waits, because an emptied node has linked to a member that joined after the backup.",
        action: "Stop that member, and then empty the other node again. `kvctl status` names both.",
        check: Check::Node(restore_blocked),
    },
    Reason {
        name: "separate-cluster",
        severity: Severity::Degraded,
        fails_readiness: true,
        alert: Alert::critical("QuorateSeparateCluster", "0m"),
        meaning: "The node is a cluster of its own, but other nodes have it as a member.",
        action: "Check data_dir. If the data is lost, start the node with an empty directory and --join.",
        check: Check::Node(separate_cluster),
    },
    Reason {
        name: "not-a-member",
        severity: Severity::Warning,
        fails_readiness: true,
        alert: Alert::warning("QuorateNotAMember", "1h"),
        meaning: "The node was removed or never added, and only forwards requests.",
        action: "Stop it, or make it a member with `kvctl topology add`.",
        check: Check::Node(not_a_member),
    },
    Reason {
        name: "shutting-down",
        severity: Severity::Degraded,
        fails_readiness: true,
        alert: Alert::warning("QuorateDrained", "15m"),
        meaning: "The node is shutting down, or was drained.",
        action: "Restart it if it is to serve clients again.",
        check: Check::Node(shutting_down),
    },
    Reason {
        name: "not-reached",
        severity: Severity::Degraded,
        fails_readiness: true,
        alert: Alert::warning("QuorateNotReached", "5m"),
        meaning: "The node connects to its peers, but they don't connect to it.",
        action: "Check the firewall, the node's addr, and what its name resolves to on the peers.",
        check: Check::Node(not_reached),
    },
    Reason {
        name: "clock-ahead",
        severity: Severity::Degraded,
        fails_readiness: true,
        alert: Alert::critical("QuorateClockAhead", "0m"),
        meaning: "The node refuses writes: its clock is more than clock_skew_max ahead of most nodes' clocks.",
        action: "Correct its clock.",
        check: Check::Node(clock_ahead),
    },
    Reason {
        name: "keyspace-missing",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuorateKeyspaceMissing", "5m"),
        meaning: "The keyspace in resp.keyspace or http.keyspace does not exist, so requests that name no other one fail.",
        action: "Run `kvctl keyspace create`, or correct the setting and restart the node.",
        check: Check::Node(keyspace_missing),
    },
];

fn keyspace_missing(node: &NodeStatus) -> Option<String> {
    let name = node.conditions.missing_keyspaces.first()?;
    Some(format!(
        "{} serves clients from keyspace {name}, which does not exist; run `kvctl keyspace create {name}`, or correct \
         resp.keyspace or http.keyspace",
        node.name
    ))
}

fn too_few_replicas(cluster: &ClusterStatus) -> Vec<String> {
    let shortage =
        |covered: &Coverage<'_>| Some(format!("keyspace {}: {}", covered.keyspace.name, covered.shortage()?));
    cluster.coverage().iter().filter_map(shortage).collect()
}

fn only_stand_ins(cluster: &ClusterStatus) -> Vec<String> {
    let case = |keyspace: &RingKeyspace| {
        let partitions = cluster.partitions_without_replica(keyspace) as u64;
        (partitions > 0).then(|| {
            format!(
                "keyspace {}: {} of {} partitions have no replica that is up, so reads don't find their earlier keys; start the missing nodes",
                keyspace.name,
                count(partitions),
                count(PARTITIONS as u64)
            )
        })
    };
    cluster.view.keyspaces.iter().filter_map(case).collect()
}

fn nodes_down(cluster: &ClusterStatus) -> Vec<String> {
    let outage = |line: &NodeSummary<'_>| match (line.hints, bound(cluster.has_unknown_hints(line))) {
        (0, _) => line.outage(),
        (hints, least) => Some(format!("{}, {least}{} for it", line.outage()?, counted(hints, "hint"))),
    };
    let lines = cluster.lines();
    let outages = lines.iter().filter(|line| !line.has_cut_link()).filter_map(outage);
    outages.chain(links_down(cluster, &lines)).collect()
}

/// All nodes report the verdict, and a node may have two causes while they learn of a change.
fn slow_nodes(cluster: &ClusterStatus) -> Vec<String> {
    let mut cases = BTreeMap::new();
    for conditions in cluster.conditions() {
        for (name, &ms) in &conditions.slow_sync_ms {
            let ms = count(ms);
            let why = format!("writes have waited {ms} ms for its disk: check the disk and its other users");
            cases.entry(name).or_insert(why);
        }
        for (name, &ms) in &conditions.slow_ping_ms {
            let ms = count(ms);
            let why = format!("it has answered pings after {ms} ms: check its network and its processor");
            cases.insert(name, why);
        }
    }
    cases.into_iter().map(|(name, why)| format!("{name} is avoided as slow, because {why}")).collect()
}

fn overloaded_nodes(cluster: &ClusterStatus) -> Vec<String> {
    let names: BTreeSet<_> = cluster.conditions().flat_map(|it| &it.overloaded_nodes).collect();
    let describe = |name| {
        format!(
            "the cluster is overloaded: {name} is slow whenever it has the clients, and so were others, so it is not avoided: \
             give the nodes more processor time, spread the clients over them, or reduce the load"
        )
    };
    names.into_iter().map(describe).collect()
}

/// Emptied nodes can't tell that their cluster had data, so only the operator can.
fn not_founded(cluster: &ClusterStatus) -> Vec<String> {
    if cluster.topology.as_ref().is_none_or(|topology| topology.is_founded()) {
        return Vec::new();
    }
    let describe = |line: &NodeSummary<'_>| {
        format!(
            "the cluster is not founded: {0} has never been seen; if this cluster had data, start {0}, or start the others \
             with `--join`",
            line.node.name
        )
    };
    // A peer that has ever answered a ping has a round trip.
    let is_unseen = |line: &&NodeSummary<'_>| {
        line.health == NodeHealth::Down && line.seen.iter().all(|peer| peer.rtt_us == 0)
    };
    cluster.lines().iter().filter(is_unseen).map(describe).collect()
}

/// Both ends of a link usually report it, and it is named once.
fn links_down(cluster: &ClusterStatus, lines: &[NodeSummary<'_>]) -> Vec<String> {
    let mut links: BTreeMap<[&str; 2], u64> = BTreeMap::new();
    for (from, peer) in cluster.cut_links(lines) {
        let Some(to) = lines.iter().find(|line| line.node.node == peer.node) else { continue };
        let mut ends = [from.name.as_str(), to.node.name.as_str()];
        ends.sort_unstable();
        let since_ms = links.entry(ends).or_default();
        *since_ms = peer.since_ms.max(*since_ms);
    }
    let describe = |([one, other], since_ms): ([&str; 2], u64)| {
        let age = age(since_ms);
        format!("the link between {one} and {other} has been down for {age}: check the network between them")
    };
    links.into_iter().map(describe).collect()
}

/// A single node that is down is left to [`nodes_down`].
fn datacenters_unreachable(cluster: &ClusterStatus) -> Vec<String> {
    let (lines, mut cases) = (cluster.lines(), Vec::new());
    for from in cluster.answering_datacenters() {
        let mut links: BTreeMap<&str, Vec<&PeerStatus>> = BTreeMap::new();
        cluster.links_from(from).for_each(|(to, peer)| links.entry(to).or_default().push(peer));
        for (to, peers) in links {
            let is_unreached = |line: &&NodeSummary<'_>| {
                line.health == NodeHealth::Up
                    && peers.iter().any(|peer| peer.node == line.node.node && !peer.alive)
            };
            let unreached: Vec<&str> =
                lines.iter().filter(is_unreached).map(|line| &*line.node.name).collect();
            if peers.iter().all(|peer| !peer.alive) {
                let age = age(peers.iter().map(|peer| peer.since_ms).min().unwrap_or(0));
                cases.push(format!("data centre {from} has had no link to data centre {to} for {age}"));
            } else if !unreached.is_empty() {
                let nodes = unreached.join(", ");
                cases.push(format!("some links from data centre {from} to {nodes} in {to} are down"));
            }
        }
    }
    cases
}

fn nodes_lost(cluster: &ClusterStatus) -> Vec<String> {
    let lost = cluster.lines().into_iter().filter(|line| line.membership.is_lost());
    lost.map(|line| format!("{} is declared lost: see `kvctl topology`", line.node.name)).collect()
}

fn replacement_waits(cluster: &ClusterStatus) -> Vec<String> {
    let reported = cluster.connected().flat_map(|node| &node.conditions.not_replaced);
    let names = Vec::from_iter(reported.cloned().collect::<BTreeSet<_>>());
    let Some(topology) = cluster.topology.as_ref().filter(|_| !names.is_empty()) else { return Vec::new() };
    vec![format!(
        "replace_after waits for {}, which may have the only copies of acknowledged writes; start {them}, or stop {them} for good \
         and accept the loss with {}",
        names.join(", "),
        accepting_loss(topology, &names),
        them = if names.len() == 1 { "it" } else { "them" }
    )]
}

/// Every node reports the losses in its topology, and each is named once.
fn last_copies_lost(cluster: &ClusterStatus) -> Vec<String> {
    let mut losses: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (member, keyspaces) in cluster.conditions().flat_map(|it| &it.lost_copies) {
        losses.entry(member).or_default().extend(keyspaces.iter().map(String::as_str));
    }
    let describe = |(member, keyspaces): (&str, BTreeSet<&str>)| {
        format!(
            "{member} has lost the last copy of a part of {}, so keys there are missing or outdated; restore them if you have \
             a backup, and then run `kvctl topology accept-loss`",
            Vec::from_iter(keyspaces).join(", ")
        )
    };
    losses.into_iter().map(describe).collect()
}

/// A keyspace with `n = 2` has its two copies on purpose.
fn two_members(cluster: &ClusterStatus) -> Vec<String> {
    let Some(topology) = &cluster.topology else { return Vec::new() };
    let [one, other] = topology.members() else { return Vec::new() };
    let waits_for_third = |it: Placement<'_>| it.policy().n > 2 && it.goal(PartitionId(0)).len() == 2;
    let text = || {
        format!(
            "both members are needed: while {} or {} is down, requests at QUORUM and atomic commands fail; add a third node",
            (&one.name).min(&other.name),
            (&one.name).max(&other.name)
        )
    };
    topology.keyspaces().any(waits_for_third).then(text).into_iter().collect()
}

fn rings_differ(cluster: &ClusterStatus) -> Vec<String> {
    let text = || format!("the nodes have {} different rings", cluster.rings().len());
    cluster.has_ring_conflict().then(text).into_iter().collect()
}

fn other_lineage(node: &NodeStatus) -> Option<String> {
    let name = &node.name;
    let others = listed(&node.conditions.other_lineages)?;
    let fork = |older: &str, newer: &str| {
        format!(
            "the side of {older} went back to older disks, and lacks acknowledged writes that are only on {newer}; it has also \
             taken writes since, so back up both sides first; then"
        )
    };
    let cause = match (listed(&node.conditions.peers_kept_newer), listed(&node.conditions.peers_gone_back)) {
        (Some(newer), _) => fork(name, &newer),
        (None, Some(older)) => fork(&older, name),
        (None, None) => "one side was founded separately, or restored without the other;".to_owned(),
    };
    Some(format!(
        "{name} is of another lineage than {others}: {cause} stop the nodes whose data is not wanted, empty their data \
         directories, and start them with --join"
    ))
}

fn restore_blocked(node: &NodeStatus) -> Option<String> {
    let (voter, peer) = node.conditions.unconfirmed_voter.as_ref()?;
    Some(format!(
        "{0} was restored and waits, because {peer} has linked to {voter}, which joined after the backup; to go back to the \
         backup, stop {voter}, and start {peer} again with an empty data directory; to keep the data of {voter}, start {0} with an \
         empty one",
        node.name
    ))
}

fn separate_cluster(node: &NodeStatus) -> Option<String> {
    nonzero(node, Figure::SeparateCluster)?;
    Some(format!(
        "{} is a cluster of its own, but other nodes have it as a member; check data_dir; if its data is lost, \
         start it with an empty directory and --join",
        node.name
    ))
}

fn not_a_member(node: &NodeStatus) -> Option<String> {
    nonzero(node, Figure::NotAMember)?;
    Some(format!(
        "{0} is not a member, and only forwards requests; stop it, or run `kvctl topology add {0}`",
        node.name
    ))
}

fn shutting_down(node: &NodeStatus) -> Option<String> {
    nonzero(node, Figure::ShuttingDown).map(|_| format!("{} is shutting down", node.name))
}

fn not_reached(node: &NodeStatus) -> Option<String> {
    let problem = if let Some(awaited) = listed(&node.conditions.awaited_peers) {
        format!("{} has started, and waits for {awaited} to connect to it", node.name)
    } else {
        nonzero(node, Figure::Unreached)?;
        format!("no member can connect to {}", node.name)
    };
    Some(format!("{problem}; if this lasts, check its addr, the name server and the firewall"))
}

fn clock_ahead(node: &NodeStatus) -> Option<String> {
    let ahead = age(nonzero(node, Figure::ClockAheadMs)?);
    Some(format!("{} takes no writes: its clock is {ahead} ahead of most nodes'; correct it", node.name))
}
