//! What a member that was given up excuses. By default, `replace_after` excuses nothing at a majority.

use quorate_node::Topology;
use quorate_types::{BucketId, Level, NodeId, PartitionId};
use quorate_wire::{FURTHER_PARTITIONS_MAX, MemberState};

use super::context::Context;
use super::requests::{Intent, Op};
use crate::cluster::{counted_groups, node_id};
use crate::history::Outcome;

pub(super) fn is_absent(topology: &Topology, node: NodeId) -> bool {
    topology.member(node).is_some_and(|member| member.state == MemberState::Absent)
}

/// Whether `node` is given up, and may have taken acknowledged writes with it.
///
/// docs/operations/topology.md: "`--lost` and `replace_from_minority` count as the loss of a member's disk. `replace_after` alone does
/// so only for writes below a majority."
pub(super) fn counts_as_lost_disk(cx: &Context<'_>, topology: &Topology, node: NodeId) -> bool {
    let has_single_copy = || {
        let datacenter = &topology.member(node).expect("it is absent").datacenter;
        cx.topologies()
            .after(0)
            .flat_map(|it| it.keyspaces())
            .any(|it| it.spec().copies().of(datacenter) == 1)
    };
    let keeps_majorities = is_absent(topology, node) && !cx.plan.storage.replace_from_minority;
    topology.is_lost(node) && (!keeps_majorities || cx.plan.has_minority_writes() || has_single_copy())
}

/// Whether `op` is below a majority, and its coordinator may have asked only members that `replace_after` has given up meanwhile.
/// It had the topology `at_arrival` when `op` arrived, and may have planned by that or by its present one.
///
/// docs/operations/topology.md: "It still serves requests at `ONE`: those reads can be stale, and those writes can be lost when it
/// returns."
/// docs/consistency.md: "Outside the home, `LOCAL_QUORUM` on a single copy promises only what `LOCAL_ONE` does."
pub(super) fn may_be_answered_by_absent(cx: &Context<'_>, op: &Op, at_arrival: &Topology) -> bool {
    may_ask_only_absent(cx, op, at_arrival)
        || cx.cluster.is_up(op.by) && may_ask_only_absent(cx, op, &cx.cluster.active_topology(op.by).topology)
}

fn may_ask_only_absent(cx: &Context<'_>, op: &Op, known: &Topology) -> bool {
    let is_given_up = |node: &&NodeId| {
        !known.is_lost(**node) && cx.topologies().after(known.epoch()).any(|it| it.is_lost(**node))
    };
    let is_absent_group = |group: &Vec<NodeId>| {
        let required = op.level.required(group.len()).unwrap_or(group.len());
        let is_single_copy = group.len() == 1 && matches!(op.level, Level::LocalOne | Level::LocalQuorum);
        (2 * required <= group.len() || is_single_copy)
            && group.iter().filter(is_given_up).count() >= required
    };
    // A scan also reads the partitions around that of its key, and a range reads all.
    let own = cx.bucket_of(&op.key);
    let around = if matches!(op.intent, Intent::Page { .. }) { FURTHER_PARTITIONS_MAX } else { 0 };
    let around = if op.client == super::ranges::CLIENT { usize::MAX } else { around };
    let mut read =
        PartitionId::all().filter(|partition| usize::from(partition.0.abs_diff(own.partition.0)) <= around);
    let groups = |bucket| counted_groups(known, bucket, op.level, known.datacenter_of(node_id(op.by)));
    read.any(|partition| groups(BucketId { partition, ..own }).iter().all(is_absent_group))
}

/// What is left of such an answer: a write may be lost, and a read shows nothing.
pub(super) fn without_promise(outcome: Outcome) -> Outcome {
    match outcome {
        Outcome::Written { version, required, .. } => {
            Outcome::Indeterminate { acked: 0, required, version: Some(version) }
        }
        Outcome::Found(_) | Outcome::Deleted { .. } | Outcome::NotFound { .. } | Outcome::Scanned { .. } => {
            Outcome::TimedOut { answered: 0, required: 1 }
        }
        failure => failure,
    }
}
