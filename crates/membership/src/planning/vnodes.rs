//! Places the vnodes of a new goal.

use quorate_ring::{Member, Ring, RingError};
use quorate_types::{DatacenterId, PartitionId};
use quorate_wire::ChangeRefused;
use quorate_wire::ChangeRefusedKind::Invalid;

use super::Planner;
use crate::rings::{active_by_datacenter, assign_vnodes};

impl Planner<'_> {
    /// Gives the active members their vnodes, so that few copies move.
    pub(super) fn place_vnodes(&mut self) -> Result<(), ChangeRefused> {
        for (datacenter, wanted) in active_by_datacenter(&self.goal.members) {
            self.check_zones(&datacenter)?;
            let ring = self
                .ring_for(&datacenter, &wanted)
                .map_err(|why| Invalid.because(why.to_string(), "correct the request"))?;
            assign_vnodes(&mut self.goal.members, &ring);
        }
        Ok(())
    }

    fn check_zones(&self, datacenter: &str) -> Result<(), ChangeRefused> {
        let members = || self.active().filter(|member| member.datacenter == datacenter);
        let (with, without) =
            (members().find(|one| one.zone.is_some()), members().find(|one| one.zone.is_none()));
        let Some((with, without)) = with.zip(without) else { return Ok(()) };
        let problem = format!("{} would have a zone and {} none", with.name, without.name);
        let scope = if self.topology.has_datacenters() { format!(" in {datacenter}") } else { String::new() };
        Err(Invalid
            .because(problem, format!("give all members{scope} a zone, in one change if they have none yet")))
    }

    /// While copies move, most may still be where the goal before the last change has them: the ring is derived from both
    /// goals, and the one that moves less is taken.
    fn ring_for(&self, datacenter: &str, wanted: &[Member]) -> Result<Ring, RingError> {
        let (topology, seed) = (self.topology, self.topology.view().hash_seed);
        let current =
            topology.datacenter(DatacenterId::of_name(datacenter)).and_then(|one| one.ring.as_deref());
        if let Some(unchanged) = current.filter(|ring| ring.members() == wanted) {
            return Ok(unchanged.clone());
        }
        let ring = derived(seed, current.map(|ring| ring.members().to_vec()).unwrap_or_default(), wanted)?;
        let undo = topology.view().undo.as_ref().filter(|_| !topology.is_balanced());
        let before = undo.and_then(|(_, goal)| active_by_datacenter(&goal.members).remove(datacenter));
        let other = before.and_then(|before| derived(seed, before, wanted).ok());
        let missing = |ring: &Ring| self.copies_missing(datacenter, ring);
        Ok(other.filter(|other| missing(other) <= missing(&ring)).unwrap_or(ring))
    }

    /// The copies that `ring` places on nodes that don't have them, counted once for each layout.
    fn copies_missing(&self, datacenter: &str, ring: &Ring) -> usize {
        let mut missing = 0;
        for keyspaces in self.topology.keyspaces_by_layout() {
            let copies = keyspaces[0].spec().copies().of(datacenter);
            for partition in PartitionId::all() {
                let replicas = keyspaces[0].replicas(partition);
                missing +=
                    ring.replicas(partition, copies).iter().filter(|node| !replicas.contains(node)).count();
            }
        }
        missing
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
