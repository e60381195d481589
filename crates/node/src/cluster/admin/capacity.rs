//! Compares what a change of the topology would add to each member with the room that the member has.

use quorate_membership::{Placement, Topology};
use quorate_types::{KeyspaceId, NodeId, PartitionId};
use quorate_wire::ChangeRefusedKind::Conflict;
use quorate_wire::{Change, ChangeRefused, TopologyMember};

const MIB: u64 = 1 << 20;

/// Disk space or memory.
pub(super) struct Resource<'a> {
    pub(super) name: &'static str,
    /// What one copy of a keyspace takes of it, if that is known.
    pub(super) bytes_per_copy: &'a dyn Fn(KeyspaceId) -> Option<f64>,
    /// What a member has left for moves, if that is known.
    pub(super) free_bytes: &'a dyn Fn(NodeId) -> Option<u64>,
}

impl Resource<'_> {
    fn of_copy(&self, keyspace: KeyspaceId) -> f64 {
        (self.bytes_per_copy)(keyspace).unwrap_or(0.0)
    }

    /// The problem, if `member` is known to have less room than it `needs`.
    fn shortage(&self, member: &TopologyMember, needs: u64) -> Option<String> {
        let free = (self.free_bytes)(member.node).filter(|free| needs > *free)?;
        let (member, name, needs, free) = (&member.name, self.name, needs.div_ceil(MIB), free / MIB);
        Some(format!("{member} needs about {needs} MiB more {name} and can spare {free} MiB"))
    }
}

/// Whether `change` is checked. The others are the way out of a worse state.
pub(super) fn applies_to(change: &Change) -> bool {
    !matches!(change, Change::Undo | Change::Force(_) | Change::MarkAbsent(_) | Change::DropKeyspace { .. })
}

/// Refuses `next` if a member would get more than it has room for, and more than it gets by `current` anyway.
pub(super) fn check(
    current: &Topology,
    next: &Topology,
    resources: &[Resource<'_>],
) -> Result<(), ChangeRefused> {
    let mut problems = Vec::new();
    for resource in resources {
        let [before, after] = [current, next].map(|one| one.growth(|id| resource.of_copy(id)));
        for member in next.members() {
            let [before, needed] = [&before, &after]
                .map(|growth| growth.get(&member.node).map_or(0, |bytes| (*bytes).max(0) as u64));
            problems.extend(resource.shortage(member, needed).filter(|_| needed > before));
        }
    }
    refuse(
        "the copies don't fit",
        problems,
        "make room or add a node first, or add --force to move as much as fits",
    )
}

/// Refuses `next` if it orders a keyspace of `current`, and a member lacks the memory for that `index`.
pub(super) fn check_ordered(
    current: &Topology,
    next: &Topology,
    index: &Resource<'_>,
) -> Result<(), ChangeRefused> {
    let was_unordered = |id| current.keyspace(id).is_some_and(|old| !old.spec().is_ordered());
    let is_new = |it: &Placement<'_>| it.spec().is_ordered() && was_unordered(it.id());
    let Some(keyspace) = next.keyspaces().find(is_new) else { return Ok(()) };
    let problems = next.members().iter().filter_map(|member| {
        let is_held = |it: &PartitionId| {
            keyspace.is_held_by(*it, member.node) || keyspace.goal(*it).contains(&member.node)
        };
        let copies = PartitionId::all().filter(is_held).count();
        index.shortage(member, (copies as f64 * index.of_copy(keyspace.id())) as u64)
    });
    let advice = "raise memory_bytes_max or add a node first; with `kvctl keyspace alter --force`, new keys may be refused";
    refuse(&format!("the ordered index of {} does not fit", keyspace.spec().name), problems.collect(), advice)
}

fn refuse(summary: &str, mut problems: Vec<String>, advice: &str) -> Result<(), ChangeRefused> {
    if problems.is_empty() {
        return Ok(());
    }
    problems.sort();
    Err(Conflict.because(format!("{summary}: {}", problems.join(", ")), advice))
}
