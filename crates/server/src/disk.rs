//! The threads that wait for the disk so that no shard has to.
//!
//! The store decides what those of checkpoints, merges and hints do. They take its steps, and log and count what has happened.

pub(crate) mod checkpoints;
pub(crate) mod erasure;
pub(crate) mod hints;
pub(crate) mod lost_values;
mod merges;
pub(crate) mod readers;
pub(crate) mod snapshots;
pub(crate) mod stored_keys;
pub(crate) mod topology;

use quorate_store::{DiskContext, DiskSettings};

use crate::state::NodeState;

/// The time and the settings for a step that begins now.
fn context(state: &NodeState) -> DiskContext<'_> {
    let config = &state.settings.current();
    let settings = DiskSettings {
        checkpoint_interval: Some(config.checkpoint.checkpoint_interval),
        light_checkpoint_interval: config.light_checkpoint_interval(),
        wal_bytes_max: config.wal.wal_bytes_max.0,
        step_bytes: config.checkpoint.checkpoint_slice_bytes.0,
        scrub_interval: Some(config.checkpoint.scrub_interval),
        erasure_interval: Some(config.checkpoint.scrub_interval),
        hint_window: config.hints.hint_window,
        hint_bytes_per_target_max: config.hints.hints_bytes_per_target_max.0,
        hint_segment_bytes: config.hints.hint_segment_bytes.0,
    };
    let (wal, space, erasures) = (&state.info.wal, &*state.info.disk_space, &state.storage.erasures);
    DiskContext { now: state.clock.now(), wal, space, erasures, settings }
}
