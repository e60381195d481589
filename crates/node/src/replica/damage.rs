//! LostValueFetches or gives up the values that the disk does not return. The job `lost_values` asks the other replicas for them.

use bytes::Bytes;
use quorate_store::LostValue;
use quorate_types::{KeyVote, KeyedRecord, Version};
use quorate_wire::ChainedRecord;

use super::LocalReplica;
use crate::counters::NodeCounters;
use crate::topology::ShardTopology;

/// Most lost values, and about the most bytes, that are asked for or kept at a time.
pub(crate) const LOST_VALUES_MAX: usize = 256;
pub(crate) const LOST_BYTES_MAX: usize = 4 << 20;

impl LocalReplica {
    /// Another replica's record of a key whose value is lost, if it replaces the own record entirely.
    pub(super) fn newer_than_lost(&self, of: &KeyedRecord) -> Option<ChainedRecord> {
        let lost = LostValue { keyspace: of.keyspace, token: of.token, key: of.key.clone() };
        let (ours, theirs) = (self.store.held(of.keyspace, of.token, &of.key)?, self.votes.newer.get(&lost)?);
        (theirs.record.as_ref()?.version > ours.newest()).then(|| theirs.clone())
    }

    /// Removes a record at an operator's request, if its value is still lost and is the only copy. Returns whether it did.
    pub(crate) fn give_up_only_copy(
        &mut self,
        topology: &ShardTopology,
        counters: &mut NodeCounters,
        lost: &LostValue,
    ) -> bool {
        let is_removed = self.store.lost_values().contains_key(lost)
            && topology.is_only_copy(lost)
            && self.store.is_loaded(lost.token.partition())
            && self.store.remove_lost_value(lost);
        counters.values_given_up += u64::from(is_removed);
        is_removed
    }

    /// Removes the record of a corrupt value; whether there was one.
    pub(crate) fn give_up_value(&mut self, counters: &mut NodeCounters, lost: &LostValue) -> bool {
        let is_removed = self.store.give_up_value(lost);
        counters.values_given_up += u64::from(is_removed);
        is_removed
    }

    /// Rewrites a damaged bucket, and forgets what was kept for values that are no longer lost.
    pub(crate) fn check_damage(&mut self) {
        self.store.check_damage();
        self.votes.newer.retain(|lost, _| self.store.lost_values().contains_key(lost));
    }

    /// LostValueFetches the lost value of `version` from another replica's record, or keeps a newer record for an open promise.
    pub(crate) fn restore_value(
        &mut self,
        counters: &mut NodeCounters,
        lost: &LostValue,
        version: Version,
        theirs: ChainedRecord,
    ) {
        let Some(record) = &theirs.record else { return };
        counters.values_restored += u64::from(self.store.restore_value(lost, record.view()));
        let kept = self.votes.newer.values().filter_map(|held| held.record.as_ref()?.value.as_ref());
        if record.version > version
            && self.store.vote(lost.keyspace, lost.token, &lost.key).is_some_and(KeyVote::is_open)
            && self.votes.newer.len() < LOST_VALUES_MAX
            && kept.map(Bytes::len).sum::<usize>() < LOST_BYTES_MAX
        {
            self.votes.newer.insert(lost.clone(), theirs);
        }
    }
}
