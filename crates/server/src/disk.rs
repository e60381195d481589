//! The threads that wait for the disk so that no shard has to: checkpoints, hints and the topology.

pub(crate) mod checkpoints;
pub(crate) mod erasure;
pub(crate) mod hints;
pub(crate) mod lost_values;
mod merges;
pub(crate) mod readers;
pub(crate) mod snapshots;
pub(crate) mod topology;
