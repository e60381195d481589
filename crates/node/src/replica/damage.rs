//! Restores the values that the disk does not return. The job `lost_values` asks the other replicas for them.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_store::{LostValue, Store};
use quorate_types::{KeyVote, KeyedRecord, Version};
use quorate_wire::ChainedRecord;

use super::storage::Storage;
use crate::counters::NodeCounters;

/// Most lost values, and about the most bytes, that are asked for or kept at a time.
pub(crate) const LOST_VALUES_MAX: usize = 256;
pub(crate) const LOST_BYTES_MAX: usize = 4 << 20;

/// What is kept for lost values.
#[derive(Debug, Default)]
pub(crate) struct Damage {
    /// For those with an open promise: a newer record of another replica.
    newer: BTreeMap<LostValue, ChainedRecord>,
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
        self.newer.retain(|lost, _| storage.store.lost_values().contains_key(lost));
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
