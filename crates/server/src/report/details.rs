//! The figures of a node's status for [`quorate_status::ClusterStatus::details`].

use quorate_wire::{Figure, LabelledFigure};

use crate::state::NodeState;

pub(super) fn figures(state: &NodeState) -> Vec<(String, u64)> {
    let storage = state.storage.report();
    let mut figures = vec![
        LabelledFigure::Version.entry(env!("CARGO_PKG_VERSION"), 1),
        Figure::MemoryBytesMax.entry(storage.memory_bytes_max),
        Figure::IndexBytes.entry(storage.index_bytes),
        Figure::CacheBytes.entry(storage.cache_bytes),
        Figure::CacheHits.entry(storage.hits),
        Figure::CacheMisses.entry(storage.misses),
        Figure::RunBytes.entry(storage.run_bytes),
        Figure::LogBytes.entry(storage.log_bytes),
        Figure::ScrubPercent.entry(storage.scrub_percent),
        Figure::DamageFound.entry(storage.damage_found),
    ];
    let available = state.info.disk_room().available_bytes;
    figures.extend(available.map(|bytes| Figure::DiskAvailableBytes.entry(bytes)));
    for snapshot in &*state.storage.snapshots.borrow() {
        let name = &snapshot.name;
        if snapshot.damage.is_some() {
            figures.push(LabelledFigure::SnapshotDamaged.entry(name, 1));
        } else {
            figures.push(LabelledFigure::SnapshotBytes.entry(name, snapshot.bytes));
            figures.push(LabelledFigure::SnapshotCreatedMs.entry(name, snapshot.created_ms));
        }
    }
    figures
}
