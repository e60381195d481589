//! The encoded form of a topology, and its validation.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_ring::Ring;
use quorate_types::NodeId;
use quorate_types::limits::REPLICAS_MAX;
use quorate_wire::{Capacity, PlacementView, TopologyMember, TopologyView};

use crate::topology::{EPOCH_FIRST, Placed};
use crate::{Member, Topology, TopologyInvalid};

/// Far more than steps can reach, and far below an overflow.
const EPOCH_MAX: u64 = 1 << 62;

impl Topology {
    /// Everything that was agreed on. With the same keyspaces, [`Topology::of_view`] restores an equal topology.
    pub fn view(&self) -> TopologyView {
        let on_ring = self.ring().members().iter().zip(self.members());
        let members = on_ring.map(|(ring, member)| TopologyMember {
            node: member.node,
            disk: member.disk,
            since: member.since,
            capacity: Capacity::from(ring.capacity),
            zone: ring.zone.clone(),
            vnodes: ring.tokens.clone(),
        });
        let places = self.places().iter().map(|((partition, n), placed)| PlacementView {
            partition: *partition,
            n: *n as u8,
            since: placed.since,
            replicas: placed.replicas.clone(),
            next: placed.next.clone(),
        });
        TopologyView { epoch: self.epoch(), members: members.collect(), places: places.collect() }
    }

    /// Restores a topology, with the hash seed and the keyspaces of `ring`. Shares `ring` if it assigns partitions as
    /// `view` does; otherwise a ring is built, which takes milliseconds.
    ///
    /// # Errors
    /// No sequence of steps leads to such a topology.
    pub fn of_view(view: &TopologyView, ring: &Arc<Ring>) -> Result<Topology, TopologyInvalid> {
        if !(EPOCH_FIRST..EPOCH_MAX).contains(&view.epoch) {
            return Err(TopologyInvalid::Epoch { epoch: view.epoch });
        }
        let ring = ring_of(view, ring)?;
        let places =
            view.places.iter().map(|place| Ok(((place.partition, usize::from(place.n)), placed(place)?)));
        let places = places.collect::<Result<BTreeMap<_, _>, TopologyInvalid>>()?;
        let mut members: Vec<Member> = view.members.iter().map(member).collect();
        members.sort_by_key(|member| member.node);
        let topology = Topology::assembled(view.epoch, ring, members, places);
        topology.check_members(view.epoch)?;
        Ok(topology)
    }

    fn check_members(&self, epoch: u64) -> Result<(), TopologyInvalid> {
        let placed = self
            .places()
            .values()
            .flat_map(|placed| placed.replicas.iter().chain(placed.next.iter().flatten()));
        if let Some(&node) = placed.into_iter().find(|node| self.member(**node).is_none()) {
            return Err(TopologyInvalid::NodeUnknown { node });
        }
        let is_founded = epoch > EPOCH_FIRST;
        let is_sound =
            |member: &Member| member.disk.is_some() == is_founded && (1..=epoch).contains(&member.since);
        let are_places_sound = self.places().values().all(|placed| placed.since <= epoch);
        if self.members().iter().all(is_sound) && are_places_sound {
            return Ok(());
        }
        Err(TopologyInvalid::Epoch { epoch })
    }
}

fn ring_of(view: &TopologyView, ring: &Arc<Ring>) -> Result<Arc<Ring>, TopologyInvalid> {
    let member = |one: &TopologyMember| quorate_ring::Member {
        id: one.node,
        capacity: one.capacity.value(),
        zone: one.zone.clone(),
        tokens: one.vnodes.clone(),
    };
    let members: Vec<quorate_ring::Member> = view.members.iter().map(member).collect();
    if members == ring.members() {
        return Ok(Arc::clone(ring));
    }
    Ok(Arc::new(Ring::build(ring.seed(), &members, ring.keyspaces())?))
}

fn member(view: &TopologyMember) -> Member {
    Member { node: view.node, disk: view.disk, since: view.since }
}

fn placed(view: &PlacementView) -> Result<Placed, TopologyInvalid> {
    let is_set = |set: &Vec<NodeId>| (1..=REPLICAS_MAX).contains(&set.len());
    let PlacementView { partition, n, since, replicas, next } = view;
    if !is_set(replicas) || !next.iter().all(is_set) || !(1..=REPLICAS_MAX).contains(&usize::from(*n)) {
        return Err(TopologyInvalid::ReplicaSets { partition: *partition });
    }
    Ok(Placed { since: *since, replicas: replicas.clone(), next: next.clone() })
}
