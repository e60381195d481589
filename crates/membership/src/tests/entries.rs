//! The entries of a topology, and its floor.

use std::sync::Arc;

use quorate_types::{DiskId, Timestamp};
use quorate_wire::{Change, PROTOCOL_MAX, PROTOCOL_STORED};

use super::{change, cluster, node};
use crate::{Saved, Step, Topology, TopologyInvalid};

fn after(topology: &Topology, change: &Change) -> Topology {
    topology.plan(topology.epoch() + 1_000, change, Timestamp(1)).unwrap().1
}

#[test]
fn the_floor_outlasts_every_step_and_the_finish_keeps_what_can_be_undone() {
    let before = cluster(4).then("remove n4; settle");
    let finished = after(&before, &Change::FinishUpgrade);
    assert_eq!((before.stored_floor(), finished.stored_floor()), (0, PROTOCOL_STORED));
    assert_eq!(finished.view().undo, before.view().undo);
    assert!(before.is_balanced() && after(&finished, &Change::FinishUpgrade).view().undo.is_some());
    let mut restored = finished.goal();
    restored.members.iter_mut().for_each(|member| member.disk = Some(DiskId(77)));
    let later = [
        after(&finished, &change("undo")),
        after(&finished, &change("force n2")),
        finished.after(&Step::Admit { node: node(1), disk: DiskId(77) }).unwrap(),
        finished.after(&Step::Found(Box::new(restored))).unwrap(),
        finished.separated(1),
    ];
    assert_eq!(later.map(|topology| topology.stored_floor()), [PROTOCOL_STORED; 5]);
}

#[test]
fn entries_end_the_saved_state_and_the_floor_of_a_later_release_is_refused() {
    let encode = |topology| Saved::first(DiskId(1), Arc::new(topology)).encode().unwrap();
    let mut entries = cluster(3).entries().clone();
    entries.set("floor", &9_u16);
    let payload = encode(cluster(3).with_entries(entries.clone()));
    assert_eq!(payload, [&encode(cluster(3))[..], b"\x02\x01\x05floor\x01\x09"].concat());
    assert_eq!(Saved::decode(&payload, None).unwrap().topology.entries(), &entries);
    entries.set("floor", &(PROTOCOL_MAX + 1));
    assert_eq!(
        Saved::decode(&encode(cluster(3).with_entries(entries)), None),
        Err(TopologyInvalid::LaterRelease)
    );
}
