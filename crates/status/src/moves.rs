//! The progress of a change of members or keyspaces, as text.

use quorate_membership::Topology;
use quorate_types::NodeId;
use quorate_wire::{
    Change, ClusterReport, Figure, GossipRow, KeyspaceSpec, MemberMoves, MemberState, Moves, NodeStatus,
    TopologyMember, TopologyView,
};

use crate::reasons::storage::values_lost;
use crate::removals::Removals;
use crate::text::{age, bytes, count, counted};

/// Whether all copies are where they belong, and all members that leave are removed.
pub fn is_settled(topology: &TopologyView) -> bool {
    topology.layouts.iter().all(|layout| layout.places.is_empty())
        && topology.members.iter().all(|member| member.state != MemberState::Leaving)
}

/// The copies that the current or last rebalancing has moved.
pub fn copies_moved(topology: &TopologyView) -> u64 {
    topology.copies_moved.saturating_sub(topology.copies_moved_before)
}

/// The name of a state in texts and JSON.
pub fn state_name(state: MemberState) -> &'static str {
    match state {
        MemberState::Active => "active",
        MemberState::Leaving => "leaving",
        MemberState::Lost => "lost",
        MemberState::Absent => "absent",
    }
}

/// One member in a report.
pub struct MemberReport<'a> {
    /// What was agreed on.
    pub member: &'a TopologyMember,
    /// Its copies.
    pub moves: &'a MemberMoves,
    /// Its heartbeat.
    pub gossip: &'a GossipRow,
}

impl MemberReport<'_> {
    /// The members of `report`, by name.
    pub fn all(report: &ClusterReport) -> Vec<MemberReport<'_>> {
        let rows = report.topology.members.iter().zip(&report.moves.members).zip(&report.gossip);
        let mut all: Vec<_> =
            rows.map(|((member, moves), gossip)| MemberReport { member, moves, gossip }).collect();
        all.sort_by_key(|one| &one.member.name);
        all
    }

    /// Its current address; empty if it is unknown.
    pub fn addr(&self) -> &str {
        self.gossip.contact.as_ref().map_or(&self.member.addr, |contact| &contact.endpoints.addr)
    }

    /// `up`, `down 40s` or `not started`.
    pub fn link(&self) -> String {
        match (self.gossip.is_linked, self.gossip.disk) {
            (true, _) => "up".to_owned(),
            (false, Some(_)) => format!("down {}", age(self.gossip.silent_ms)),
            (false, None) => "not started".to_owned(),
        }
    }
}

/// The name of `node`, or its number if it is not a member.
pub fn name_of(topology: &TopologyView, node: NodeId) -> String {
    let member = topology.members.iter().find(|member| member.node == node);
    member.map_or_else(|| node.to_string(), |member| member.name.clone())
}

fn sorted<'a>(names: impl Iterator<Item = &'a String>) -> String {
    let mut names: Vec<&str> = names.map(String::as_str).collect();
    names.sort_unstable();
    names.join(", ")
}

fn receivers(moves: &Moves) -> String {
    sorted(moves.members.iter().filter(|member| member.incoming > 0).map(|member| &member.name))
}

/// The size of what has yet to move and the least time that it takes, as texts, if they are known.
fn work_left(moves: &Moves) -> Option<(String, String)> {
    Some((bytes(moves.bytes?), age(moves.seconds?.max(1) * 1000)))
}

/// What a change moves: `2,458 of 12,288 copies move to n5, 3.1 GiB, at least 1m 40s at 32.0 MiB/s`.
pub fn plan(moves: &Moves) -> String {
    let sum = |of: fn(&MemberMoves) -> u64| moves.members.iter().map(of).sum::<u64>();
    let (all, incoming, outgoing) = (sum(|one| one.copies), moves.copies(), sum(|one| one.outgoing));
    match (incoming, outgoing) {
        (0, 0) if moves.partitions > 0 => {
            return format!(
                "no copy moves; the replicas of {} are compared",
                counted(moves.partitions, "partition")
            );
        }
        (0, 0) => return "nothing moves".to_owned(),
        (0, _) => return format!("{} of {} copies are dropped", count(outgoing), count(all)),
        _ => {}
    }
    let rate = bytes(moves.bytes_per_second);
    let cost = work_left(moves).map(|(size, time)| format!(", {size}, at least {time} at {rate}/s"));
    let all = count(all + incoming - outgoing);
    format!("{} of {all} copies move to {}{}", count(incoming), receivers(moves), cost.unwrap_or_default())
}

/// `1,204 of 2,458 copies moved to n5; 1.6 GiB and at least 51s left`. `None` if the topology is settled.
pub fn progress(topology: &TopologyView, moves: &Moves) -> Option<String> {
    if moves.partitions == 0 {
        let leaving = topology.members.iter().filter(|member| member.state == MemberState::Leaving);
        let leaving = sorted(leaving.map(|member| &member.name));
        return (!leaving.is_empty())
            .then(|| format!("all copies have moved; waiting for the last handover of {leaving}"));
    }
    if moves.copies() == 0 {
        let drops = moves.members.iter().any(|member| member.outgoing > 0);
        let what = if drops { "a replica to remove" } else { "a home to change" };
        return Some(format!("{} with {what}", counted(moves.partitions, "partition")));
    }
    let left = work_left(moves).map(|(size, time)| format!("; {size} and at least {time} left"));
    let (moved, all) = (count(copies_moved(topology)), count(copies_moved(topology) + moves.copies()));
    Some(format!("{moved} of {all} copies moved to {}{}", receivers(moves), left.unwrap_or_default()))
}

/// The data that may be missing because members are lost.
pub fn risks(moves: &Moves) -> Vec<String> {
    let at_risk = moves.partitions_at_risk.saturating_sub(moves.partitions_lost);
    let kinds = [
        (moves.partitions_lost, "without any replica left: all their keys are lost"),
        (at_risk, "may lack acknowledged writes that only the lost members had"),
    ];
    let kinds = kinds.into_iter().filter(|(partitions, _)| *partitions > 0);
    kinds.map(|(partitions, what)| format!("{} {what}", counted(partitions, "partition"))).collect()
}

/// The members that `change` declares lost.
pub fn declared_lost(change: &Change) -> &[String] {
    match change {
        Change::Remove { names, is_lost: true } => names,
        Change::Replace { name, is_lost: true, .. } => std::slice::from_ref(name),
        _ => &[],
    }
}

/// A warning if the members `names`, with those that are lost already, could go on answering as a majority.
pub fn lost_majority(topology: &Topology, names: &[String]) -> Option<String> {
    let nodes: Vec<_> = names.iter().map(|name| NodeId::of_name(name)).collect();
    Some(format!(
        "the lost members are a majority of some replicas of keyspace {}; keep them stopped, or they go on answering at QUORUM, \
         and a lock can have two holders",
        topology.majority_lost_with(&nodes)?.spec().name
    ))
}

/// Why changes or moves can't go on, each with what to do.
pub fn obstacles(report: &ClusterReport) -> Vec<String> {
    let (topology, mut found) = (&report.topology, Vec::new());
    if topology.lineage.is_empty() {
        return vec!["no changes before all listed nodes have run this release together once".to_owned()];
    }
    if report.votes_reachable < report.votes_required {
        found.push(format!(
            "changes and moves need {} members, and {} reaches {}: start the others, or see `kvctl topology force --help`",
            report.votes_required,
            name_of(topology, report.node),
            report.votes_reachable
        ));
    }
    let mut removals = Removals::new(report);
    for one in MemberReport::all(report).iter().filter(|one| !one.gossip.is_linked) {
        let (name, link) = (&one.member.name, one.link());
        let what = match one.moves.needed_by {
            0 if one.member.state != MemberState::Leaving => continue,
            0 => "the removal".to_owned(),
            partitions => counted(partitions, "partition"),
        };
        let or_else = removals.advice(one.member).map(|advice| format!(", or {advice}")).unwrap_or_default();
        found.push(format!("{what} waiting for {name} ({link}): start it{or_else}"));
    }
    found.extend(topology.keyspaces.iter().flat_map(|entry| missing_members(topology, &entry.spec)));
    found
}

/// The data centres in which a keyspace has more copies than there are members, each with what to do.
fn missing_members(topology: &TopologyView, spec: &KeyspaceSpec) -> Vec<String> {
    let (name, copies) = (&spec.name, spec.copies());
    let shortage = |(datacenter, n): (&str, usize)| {
        let members = topology.members.iter().filter(|member| member.datacenter == datacenter);
        let active = members.filter(|member| member.state == MemberState::Active).count();
        let nodes = counted(active as u64, "active member");
        let (has, flag) = match copies.only_datacenter() {
            Some(_) => (format!("n = {n} and {nodes}"), format!("-n {active}")),
            None => (
                format!("copies {datacenter}={n} and {nodes} there"),
                format!("--copies {datacenter}={active}"),
            ),
        };
        (n > active && topology.members.len() > 1)
            .then(|| format!("keyspace {name} has {has}: add nodes, or `kvctl keyspace alter {name} {flag}`"))
    };
    copies.iter().filter_map(shortage).collect()
}

/// Why copies can't move to or from a node, by its own status, each with what to do.
pub fn obstacles_of(node: &NodeStatus, moves: &Moves) -> Vec<String> {
    if !moves.members.iter().any(|member| member.name == node.name && member.incoming > 0) {
        return values_lost(node).into_iter().collect();
    }
    let unwritable = node.wal.failed.as_ref().map(|why| format!("moves to {} are paused: {why}", node.name));
    let paused = unwritable.or_else(|| pause(node));
    paused.into_iter().chain(oversized_value(node)).chain(values_lost(node)).collect()
}

pub(crate) fn pause(node: &NodeStatus) -> Option<String> {
    let shortages = [
        (Figure::MovesWaitForDisk, "its disk is nearly full: free some space"),
        (Figure::MovesWaitForMemory, "its memory is nearly full: raise memory_bytes_max"),
    ];
    let (_, why) = shortages.into_iter().find(|(figure, _)| figure.of(node) > Some(0))?;
    Some(format!("moves to {} are paused because {why}, add a node, or run `kvctl topology undo`", node.name))
}

pub(crate) fn oversized_value(node: &NodeStatus) -> Option<String> {
    let size = Figure::OversizedValueBytes.of(node).filter(|size| *size > 0)?;
    // A record, which has the key too, must fit into half a segment.
    let segment_mib = size.div_ceil(1 << 19) + 1;
    Some(format!(
        "{} can't store a value of {} that other nodes have: restart it with segment_bytes = \"{segment_mib}MiB\" or more",
        node.name,
        bytes(size)
    ))
}
