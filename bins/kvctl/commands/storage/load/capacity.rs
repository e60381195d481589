//! Compares the keys of a backup with the limits and the free room of a cluster. Nodes of releases up to 0.2.0 tell neither.

use std::sync::Arc;

use quorate_status::{ClusterStatus, counter};
use quorate_types::Record;
use quorate_types::limits::SIBLINGS_MAX;
use quorate_wire::KeyspaceSpec;

use crate::commands::storage::Problem;
use crate::commands::storage::source::Source;
use crate::output::exit::Exit;
use crate::output::text::{bytes, count};

/// The least memory that a key takes beside its own bytes.
const KEY_OVERHEAD_BYTES: u64 = 40;

/// The limits and the free room of the nodes that have answered.
pub struct Capacity {
    cluster: ClusterStatus,
    value_bytes_max: Option<u64>,
    record_bytes_max: Option<u64>,
}

/// The least that all copies of some keys take, before compression.
#[derive(Default)]
pub struct Need {
    memory_bytes: u64,
    disk_bytes: u64,
}

impl Capacity {
    pub fn of(cluster: ClusterStatus) -> Capacity {
        let least = |name| cluster.statuses.iter().flatten().filter_map(|status| counter(status, name)).min();
        Capacity {
            value_bytes_max: least("value_bytes_max"),
            record_bytes_max: least("record_bytes_max"),
            cluster,
        }
    }

    /// Why the cluster would refuse the `values` of one key of the keyspace `spec`, if it would.
    pub fn too_large(&self, spec: &KeyspaceSpec, values: &[Record]) -> Option<String> {
        let above = |amount: u64, unit, name, limit: Option<u64>| {
            limit
                .filter(|limit| amount > *limit)
                .map(|limit| format!("{} {unit}, {name} is {}", count(amount), count(limit)))
        };
        let sibling_bytes_max = self
            .record_bytes_max
            .filter(|_| spec.policy.has_siblings())
            .map(|max| max / (self.copies(spec) + 1));
        above(lengths(values).max()?, "bytes", "value_bytes_max", self.value_bytes_max)
            .or_else(|| above(lengths(values).sum(), "bytes", "sibling_bytes_max", sibling_bytes_max))
            .or_else(|| above(values.len() as u64, "values", "siblings_max", Some(SIBLINGS_MAX as u64)))
    }

    /// Adds a key with `values` to `need`, unless its keyspace has keys: it may replace one of them.
    pub fn add(&self, need: &mut Need, spec: &KeyspaceSpec, key: &[u8], values: &[Record]) {
        let mut stored = self.cluster.statuses.iter().flatten().flat_map(|status| &status.keyspaces);
        if !values.is_empty() && !stored.any(|keyspace| keyspace.id == spec.id && keyspace.keys > 0) {
            need.memory_bytes += self.copies(spec) * (key.len() as u64 + KEY_OVERHEAD_BYTES);
            need.disk_bytes += self.copies(spec) * (key.len() as u64 + lengths(values).sum::<u64>());
        }
    }

    /// What all nodes together have too little of for `need`, if the values are compressed as they are in `sources`.
    pub fn shortages(&self, need: &Need, sources: &[Arc<Source>]) -> Vec<Problem> {
        let stored: u64 = sources.iter().map(|source| source.snapshot.bytes()).sum();
        let plain: u64 = sources
            .iter()
            .flat_map(|source| &source.snapshot.catalog.keyspaces)
            .map(|one| one.totals.bytes)
            .sum();
        let disk_bytes = (need.disk_bytes as f64 * (stored as f64 / plain.max(1) as f64).min(1.0)) as u64;
        let shortage = |(what, needed, figure)| {
            let add =
                |sum: u64, status: &Option<_>| Some(sum.saturating_add(counter(status.as_ref()?, figure)?));
            let free = self.cluster.statuses.iter().try_fold(0, add).filter(|free| *free < needed)?;
            Some(Problem::new(
                Exit::Unavailable,
                format!(
                    "the keys need about {} of {what}, and the nodes have {} left",
                    bytes(needed),
                    bytes(free)
                ),
                "make room, add nodes, or select one --keyspace; --partial writes until the cluster is full",
            ))
        };
        let needs = [
            ("memory", need.memory_bytes, "keys_memory_free_bytes"),
            ("disk space", disk_bytes, "values_disk_free_bytes"),
        ];
        needs.into_iter().filter_map(shortage).collect()
    }

    /// The `n` that the keyspace has in the cluster, or gets there.
    fn copies(&self, spec: &KeyspaceSpec) -> u64 {
        let view = &self.cluster.view;
        let existing = view.keyspaces.iter().find(|keyspace| keyspace.id == spec.id);
        existing.map_or(spec.policy.n.min(view.nodes.len()) as u64, |keyspace| keyspace.n.into())
    }
}

fn lengths(values: &[Record]) -> impl Iterator<Item = u64> {
    values.iter().filter_map(|record| Some(record.value.as_ref()?.len() as u64))
}
