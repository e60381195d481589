//! Merges the view of the repair from the parts of the shards.

use quorate_wire::{KeyspaceRepair, RepairView};

pub(crate) fn merged(parts: Vec<RepairView>) -> RepairView {
    let mut view = RepairView::default();
    for part in parts {
        view.add(part);
    }
    view
}

/// The time since all partitions that the node compares were last found identical, seconds. `None`: it compares none.
pub(crate) fn proof_age(view: &RepairView) -> Option<f64> {
    let oldest = view.keyspaces.iter().filter_map(KeyspaceRepair::proven_ms).min()?;
    Some(view.wall_ms.saturating_sub(oldest) as f64 / 1e3)
}
