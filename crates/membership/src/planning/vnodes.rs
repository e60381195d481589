//! Places the vnodes of a new goal.

use quorate_ring::{Member, Ring, RingError};
use quorate_types::PartitionId;
use quorate_wire::ChangeRefusedKind::Invalid;
use quorate_wire::{ChangeRefused, Layout, MemberState};

use super::Planner;
use crate::topology::on_ring;

impl Planner<'_> {
    /// Gives the active members their vnodes, so that few copies move.
    pub(super) fn place_vnodes(&mut self) -> Result<(), ChangeRefused> {
        let (with, without) =
            (self.active().find(|one| one.zone.is_some()), self.active().find(|one| one.zone.is_none()));
        if let (Some(with), Some(without)) = (with, without) {
            let problem = format!("{} would have a zone and {} none", with.name, without.name);
            return Err(
                Invalid.because(problem, "give all members a zone, in one change if they have none yet")
            );
        }
        let wanted: Vec<Member> = self.active().map(on_ring).collect();
        let ring =
            self.ring_for(&wanted).map_err(|why| Invalid.because(why.to_string(), "correct the request"))?;
        let active = self.goal.members.iter_mut().filter(|member| member.state == MemberState::Active);
        active.zip(ring.members()).for_each(|(member, placed)| member.vnodes.clone_from(&placed.tokens));
        Ok(())
    }

    /// While copies move, most may still be where the goal before the last change has them: the ring is derived from both
    /// goals, and the one that moves less is taken.
    fn ring_for(&self, wanted: &[Member]) -> Result<Ring, RingError> {
        let (current, undo) = (self.topology.ring(), &self.topology.view().undo);
        let ring = derived(current.seed(), current.members().to_vec(), wanted)?;
        let Some((_, before)) =
            undo.as_ref().filter(|_| ring.members() != current.members() && !self.topology.is_balanced())
        else {
            return Ok(ring);
        };
        let before = before.members.iter().filter(|one| one.state == MemberState::Active).map(on_ring);
        let other = derived(current.seed(), before.collect(), wanted).ok();
        Ok(other.filter(|other| self.copies_missing(other) <= self.copies_missing(&ring)).unwrap_or(ring))
    }

    /// The copies that `ring` places on nodes that don't have them, counted once for each layout.
    fn copies_missing(&self, ring: &Ring) -> usize {
        let missing = |Layout { n, places, .. }: &Layout, partition| {
            let settled = self.topology.ring().replicas(partition, *n);
            let replicas = places.get(&partition).map_or(settled, |place| &place.replicas);
            ring.replicas(partition, *n).iter().filter(|node| !replicas.contains(node)).count()
        };
        let layouts = self.topology.view().layouts.iter();
        layouts.flat_map(|layout| PartitionId::all().map(move |partition| missing(layout, partition))).sum()
    }
}

/// The ring of `wanted` that differs little from that of `members`. A new member takes over the vnodes of one that goes,
/// of its own zone if possible.
fn derived(seed: u64, mut members: Vec<Member>, wanted: &[Member]) -> Result<Ring, RingError> {
    let is_gone = |old: &Member| wanted.iter().all(|new| new.id != old.id);
    for new in wanted {
        if members.iter().any(|old| old.id == new.id) {
            continue;
        }
        match members.iter_mut().filter(|old| is_gone(old)).min_by_key(|old| old.zone != new.zone) {
            Some(replaced) => replaced.id = new.id,
            None => members.push(Member { tokens: Vec::new(), ..new.clone() }),
        }
    }
    let mut ring = Ring::build(seed, &members, &[])?;
    for gone in members.iter().filter(|old| is_gone(old)) {
        ring = ring.leave(gone.id)?;
    }
    let differs = |(old, new): &(&Member, &Member)| {
        (old.capacity.to_bits(), &old.zone) != (new.capacity.to_bits(), &new.zone)
    };
    let changed: Vec<Member> =
        ring.members().iter().zip(wanted).filter(differs).map(|(_, new)| new.clone()).collect();
    if changed.is_empty() { Ok(ring) } else { ring.with_changed(&changed) }
}
