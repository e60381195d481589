//! Compares what a change of the topology would move to each member with the room that the member has.

use quorate_membership::Topology;
use quorate_types::{KeyspaceId, NodeId};
use quorate_wire::ChangeRefusedKind::Conflict;
use quorate_wire::{Change, ChangeRefused, ClusterChange};

const MIB: u64 = 1 << 20;

/// Disk space or memory.
pub(super) struct Resource<'a> {
    pub(super) name: &'static str,
    /// What one copy of a keyspace takes of it, if that is known.
    pub(super) bytes_per_copy: &'a dyn Fn(KeyspaceId) -> Option<f64>,
    /// What a member has left for moves, if that is known.
    pub(super) free_bytes: &'a dyn Fn(NodeId) -> Option<u64>,
}

/// Whether `change` is checked. The others are the way out of a worse state.
pub(super) fn applies_to(change: &ClusterChange) -> bool {
    !matches!(
        change,
        ClusterChange::Basic(
            Change::Undo | Change::Force(_) | Change::MarkAbsent(_) | Change::DropKeyspace { .. }
        )
    )
}

/// Refuses `next` if a member would get more than it has room for, and more than it gets by `current` anyway.
pub(super) fn check(
    current: &Topology,
    next: &Topology,
    resources: &[Resource<'_>],
) -> Result<(), ChangeRefused> {
    let mut problems = Vec::new();
    for Resource { name, bytes_per_copy, free_bytes } in resources {
        let [before, after] = [current, next].map(|one| one.growth(|id| bytes_per_copy(id).unwrap_or(0.0)));
        for member in next.members() {
            let [before, needed] = [&before, &after]
                .map(|growth| growth.get(&member.node).map_or(0, |bytes| (*bytes).max(0) as u64));
            if let Some(free) = free_bytes(member.node).filter(|free| needed > before.max(*free)) {
                let (member, needed, free) = (&member.name, needed.div_ceil(MIB), free / MIB);
                problems
                    .push(format!("{member} needs about {needed} MiB more {name} and can spare {free} MiB"));
            }
        }
    }
    if problems.is_empty() {
        return Ok(());
    }
    problems.sort();
    let advice = "make room or add a node first, or add --force to move as much as fits";
    Err(Conflict.because(format!("the copies don't fit: {}", problems.join(", ")), advice))
}
