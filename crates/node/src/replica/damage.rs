//! Restores the values that the disk does not return. The job `lost_values` asks the other replicas for them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use quorate_store::{LostValue, Store, Unreadable};
use quorate_types::{KeyVote, KeyedRecord, Mono, Record, Version};
use quorate_wire::ChainedRecord;

use super::storage::Storage;
use crate::context::Context;
use crate::counters::NodeCounters;
use crate::topology::ShardTopology;

/// Most lost values, and about the most bytes, that are asked for or kept at a time.
pub(crate) const LOST_VALUES_MAX: usize = 256;
pub(crate) const LOST_BYTES_MAX: usize = 4 << 20;

/// Siblings are replaced by those of the other replicas after I/O errors for this long. They may have a write that no other has.
const IO_ERRORS_MAX: Duration = Duration::from_secs(30);

/// What is kept for lost values.
#[derive(Debug, Default)]
pub(crate) struct Damage {
    /// For those with an open promise: a newer record of another replica.
    newer: BTreeMap<LostValue, ChainedRecord>,
    /// For siblings with I/O errors: since when the other replicas could have replaced them.
    replaceable_since: BTreeMap<LostValue, Mono>,
    /// The siblings that no other replica could read either.
    lost_everywhere: BTreeSet<LostValue>,
}

impl Damage {
    /// Another replica's record of a key whose value is lost, if it replaces the own record entirely.
    pub(super) fn newer_than_lost(&self, store: &Store, of: &KeyedRecord) -> Option<ChainedRecord> {
        let lost = LostValue { keyspace: of.keyspace, token: of.token, key: of.key.clone() };
        let (ours, theirs) = (store.held(of.keyspace, of.token, &of.key)?, self.newer.get(&lost)?);
        (theirs.record.as_ref()?.version > ours.newest()).then(|| theirs.clone())
    }

    /// Rewrites a damaged bucket, and forgets what was kept for values that are no longer lost.
    pub(crate) fn check(&mut self, storage: &mut Storage) {
        storage.store.check_damage();
        let is_lost = |lost: &LostValue| storage.store.lost_values().contains_key(lost);
        self.newer.retain(|lost, _| is_lost(lost));
        self.replaceable_since.retain(|lost, _| is_lost(lost));
        self.lost_everywhere.retain(is_lost);
    }

    /// Replaces lost siblings by the merge of what all other replicas could read. Without any, only an operator can give them up.
    pub(crate) fn restore_siblings(
        &mut self,
        storage: &mut Storage,
        cx: &mut Context,
        lost: LostValue,
        others: Option<&Record>,
    ) {
        let Some(others) = others else {
            self.lost_everywhere.insert(lost);
            return;
        };
        let is_corrupt = storage.store.lost_values().get(&lost) == Some(&Unreadable::Corrupt);
        let since = *self.replaceable_since.entry(lost.clone()).or_insert(cx.now.mono);
        self.lost_everywhere.remove(&lost);
        if storage.store.restore_value(&lost, others.view()) {
            cx.counters.values_restored += 1;
        } else if is_corrupt || cx.now.mono.since(since) >= IO_ERRORS_MAX {
            // The merge differs from what was lost. It may be newer, or it may lack a write that only this replica had.
            cx.counters.values_given_up +=
                u64::from(storage.store.replace_lost_siblings(&lost, others.view()));
        }
    }

    /// Whether no other node can supply a lost value, so that an operator may give it up.
    pub(crate) fn is_only_copy(&self, topology: &ShardTopology, lost: &LostValue) -> bool {
        topology.is_only_copy(lost) || self.lost_everywhere.contains(lost)
    }

    /// Restores the lost value of `version` from another replica's record, or keeps a newer record for an open promise.
    pub(crate) fn restore(
        &mut self,
        storage: &mut Storage,
        counters: &mut NodeCounters,
        lost: &LostValue,
        version: Version,
        theirs: ChainedRecord,
    ) {
        let Some(record) = &theirs.record else { return };
        counters.values_restored += u64::from(storage.store.restore_value(lost, record.view()));
        let kept = self.newer.values().filter_map(|held| held.record.as_ref()?.value.as_ref());
        if record.version > version
            && storage.store.vote(lost.keyspace, lost.token, &lost.key).is_some_and(KeyVote::is_open)
            && self.newer.len() < LOST_VALUES_MAX
            && kept.map(Bytes::len).sum::<usize>() < LOST_BYTES_MAX
        {
            self.newer.insert(lost.clone(), theirs);
        }
    }
}
