//! Finds the changes of copies and hint counts for a recording, by comparing them after each tick and start.
//!
//! It only reads the replicas, so the trace is the same with and without it.

use std::collections::BTreeMap;

use quorate_types::{Mono, NodeId, Record};

use super::ClusterSpec;
use super::replica::Replicas;
use crate::observe::Change;

/// Later keys are not tracked, because every tick compares all tracked keys of its node.
const TRACKED_KEYS_MAX: usize = 1_000;

/// The last recorded state.
#[derive(Default)]
pub(super) struct Changes {
    /// The copies of each tracked key, by the number and name of its keyspace and by key, then by replica.
    copies: BTreeMap<(usize, String, String), BTreeMap<usize, Option<Record>>>,
    /// The durable hints, by holder, then by target.
    hints: BTreeMap<usize, BTreeMap<NodeId, u64>>,
    found: Vec<(Mono, Change)>,
}

impl Changes {
    pub fn take(&mut self) -> Vec<(Mono, Change)> {
        std::mem::take(&mut self.found)
    }

    pub fn track(&mut self, now: Mono, spec: &ClusterSpec, space: usize, key: &str, partition: u16) {
        let keyspace = spec.keyspaces[space].name.clone();
        let id = (space, keyspace.clone(), key.to_owned());
        if self.copies.len() < TRACKED_KEYS_MAX && !self.copies.contains_key(&id) {
            self.copies.insert(id, (1..=spec.nodes).map(|k| (k, None)).collect());
            self.found.push((now, Change::Key { keyspace, key: key.to_owned(), partition }));
        }
    }

    pub fn compare_copies(
        &mut self,
        now: Mono,
        node: usize,
        copy_of: impl Fn(usize, &[u8]) -> Option<Record>,
    ) {
        for ((space, keyspace, key), copies) in &mut self.copies {
            let Some(known) = copies.get_mut(&node) else { continue };
            let copy = copy_of(*space, key.as_bytes());
            if copy != *known {
                let (keyspace, key, record) = (keyspace.clone(), key.clone(), copy.as_ref().map(Into::into));
                self.found.push((now, Change::Stored { node, keyspace, key, record }));
                *known = copy;
            }
        }
    }

    pub fn compare_hints(&mut self, now: Mono, replicas: &Replicas, holder: usize) {
        let known = self.hints.entry(holder).or_default();
        let mut counts: BTreeMap<NodeId, u64> = known.keys().map(|target| (*target, 0)).collect();
        counts.extend(replicas[holder].running().hints.durable());
        for (target, durable) in counts {
            if known.insert(target, durable).unwrap_or(0) != durable {
                let target = replicas.number_of(target);
                self.found.push((now, Change::Backlog { holder, target, durable }));
            }
        }
    }
}
