//! The figures of a node's status for [`quorate_status::ClusterStatus::details`].

use crate::state::NodeState;

/// The figures by name. The version and the name of a snapshot are labels: `NAME:LABEL`.
pub(super) fn figures(state: &NodeState) -> Vec<(String, u64)> {
    let storage = state.storage.report();
    let plain = [
        (concat!("version:", env!("CARGO_PKG_VERSION")), 1),
        ("memory_bytes_max", storage.memory_bytes_max),
        ("index_bytes", storage.index_bytes),
        ("cache_bytes", storage.cache_bytes),
        ("cache_hits", storage.hits),
        ("cache_misses", storage.misses),
        ("run_bytes", storage.run_bytes),
        ("log_bytes", storage.log_bytes),
        ("scrub_percent", storage.scrub_percent),
        ("damage_found", storage.damage_found),
    ];
    let mut figures = Vec::from(plain.map(|(name, value)| (name.to_owned(), value)));
    let available = state.info.disk_room().available_bytes;
    figures.extend(available.map(|bytes| ("disk_available_bytes".to_owned(), bytes)));
    for snapshot in &*state.storage.snapshots.borrow() {
        let name = &snapshot.name;
        if snapshot.damage.is_some() {
            figures.push((format!("snapshot_damaged:{name}"), 1));
        } else {
            figures.push((format!("snapshot_bytes:{name}"), snapshot.bytes));
            figures.push((format!("snapshot_created_ms:{name}"), snapshot.created_ms));
        }
    }
    figures
}
