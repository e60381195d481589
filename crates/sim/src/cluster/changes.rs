//! Finds the changes of copies and hint counts for a recording, by comparing them after each tick and start.
//!
//! It only reads the replicas, so the trace is the same with and without it.

use std::collections::BTreeMap;

use quorate_types::{Mono, NodeId, Record};

use super::Cluster;
use crate::observe::Change;

/// Later keys are not tracked, because every tick compares all tracked keys of its node.
const TRACKED_KEYS_MAX: usize = 1_000;

/// The last recorded state.
#[derive(Default)]
pub(super) struct Changes {
    /// The copies of each tracked key, by keyspace and key, then by replica.
    copies: BTreeMap<(usize, String), BTreeMap<usize, Option<Record>>>,
    /// The durable hints, by holder, then by target.
    hints: BTreeMap<usize, BTreeMap<NodeId, u64>>,
    found: Vec<(Mono, Change)>,
}

impl Cluster {
    /// Records all later changes for [`Cluster::take_changes`].
    pub(crate) fn record_changes(&mut self) {
        self.changes = Some(Box::default());
    }

    /// The changes since the last call.
    pub(crate) fn take_changes(&mut self) -> Vec<(Mono, Change)> {
        self.changes.as_mut().map(|changes| std::mem::take(&mut changes.found)).unwrap_or_default()
    }

    /// Tracks the copies of `key` in keyspace number `space`, if changes are recorded.
    pub(crate) fn track(&mut self, space: usize, key: &str) {
        let Some(mut changes) = self.changes.take() else { return };
        let id = (space, key.to_owned());
        if changes.copies.len() < TRACKED_KEYS_MAX && !changes.copies.contains_key(&id) {
            changes.copies.insert(id, (1..=self.spec.nodes).map(|k| (k, None)).collect());
            let keyspace = self.spec.keyspaces[space].name.clone();
            let partition = self.partition_of(key.as_bytes()).0;
            changes.found.push((self.kernel.now(), Change::Key { keyspace, key: key.to_owned(), partition }));
        }
        self.changes = Some(changes);
    }

    /// Compares replica `k`, which runs, with its last recorded state, if changes are recorded.
    pub(super) fn find_changes(&mut self, k: usize) {
        let Some(mut changes) = self.changes.take() else { return };
        changes.compare_copies(self, k);
        changes.compare_hints(self, k);
        self.changes = Some(changes);
    }
}

impl Changes {
    fn compare_copies(&mut self, cluster: &Cluster, node: usize) {
        for ((space, key), copies) in &mut self.copies {
            let Some(known) = copies.get_mut(&node) else { continue };
            let copy = cluster.copy_in(*space, node, key.as_bytes());
            if copy != *known {
                let keyspace = cluster.spec.keyspaces[*space].name.clone();
                let (key, record) = (key.clone(), copy.as_ref().map(Into::into));
                self.found.push((cluster.kernel.now(), Change::Stored { node, keyspace, key, record }));
                *known = copy;
            }
        }
    }

    fn compare_hints(&mut self, cluster: &Cluster, holder: usize) {
        let known = self.hints.entry(holder).or_default();
        let mut counts: BTreeMap<NodeId, u64> = known.keys().map(|target| (*target, 0)).collect();
        counts.extend(cluster.durable_hints(holder));
        for (target, durable) in counts {
            if known.insert(target, durable).unwrap_or(0) != durable {
                let target = cluster.number_of(target);
                self.found.push((cluster.kernel.now(), Change::Backlog { holder, target, durable }));
            }
        }
    }
}
