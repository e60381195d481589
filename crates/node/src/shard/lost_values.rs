//! Copies values that this replica can't read from its disk from the other replicas.
//!
//! Invariants:
//! - a value is taken only if it has the hash that the own record names;
//! - the record is given up only if its value is corrupt and every other replica has answered with an older one or none. Without
//!   other replicas it stays, and reads of it are refused, until an operator gives it up;
//! - a newer record of another replica is never stored from here. While an open promise keeps it out, promises are answered with
//!   it: else no round might get a majority.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;
use quorate_coordinator::IfBehind;
use quorate_membership::ReplicaSets;
use quorate_store::LostValue;
use quorate_types::{KeyVote, KeyedRecord, NodeId, Now, Version};
use quorate_wire::{ChainedRecord, FullIf, PeerMessage, ReadResult};

use super::Shard;
use super::route::RemoteRead;
use crate::effects::Effects;
use crate::outbound::{PendingRead, ReadKind};

const ANSWER_WAIT: Duration = Duration::from_secs(5);
/// Most values, and about the most bytes, that are asked for at a time.
const VALUES_MAX: usize = 256;
const BYTES_MAX: usize = 4 << 20;

/// The values that are being asked for.
#[derive(Debug, Default)]
pub(super) struct Restores {
    open: BTreeMap<u32, Restore>,
    last_number: u32,
    last: Option<LostValue>,
    /// For lost values with an open promise: a newer record of another replica, within the same limits.
    newer: BTreeMap<LostValue, ChainedRecord>,
}

#[derive(Debug)]
struct Restore {
    lost: LostValue,
    version: Version,
    unanswered: usize,
    /// Whether all answers so far were older.
    are_all_older: bool,
}

impl Restores {
    pub(super) fn on_unanswered(&mut self, number: u32) {
        self.on_answered(number, |_| false);
    }

    /// `is_older`: whether the other replica lacks this version and all newer ones. Returns the value if all do.
    fn on_answered(&mut self, number: u32, is_older: impl FnOnce(Version) -> bool) -> Option<Restore> {
        let restore = self.open.get_mut(&number)?;
        restore.are_all_older &= is_older(restore.version);
        restore.unanswered -= 1;
        (restore.unanswered == 0).then(|| self.open.remove(&number))?.filter(|restore| restore.are_all_older)
    }

    fn keep_newer(&mut self, lost: LostValue, theirs: ChainedRecord) {
        let records = self.newer.values().filter_map(|held| held.record.as_ref()?.value.as_ref());
        if self.newer.len() < VALUES_MAX && records.map(Bytes::len).sum::<usize>() < BYTES_MAX {
            self.newer.insert(lost, theirs);
        }
    }
}

impl Shard {
    /// Rewrites a damaged bucket, and asks for the next lost values.
    pub(super) fn restore_lost_values(&mut self, now: Now, out: &mut Effects) {
        self.replica.store.check_damage();
        let (store, restores) = (&self.replica.store, &mut self.replica.restores);
        restores.newer.retain(|lost, _| store.lost_values().contains_key(lost));
        if !restores.open.is_empty() {
            return;
        }
        let after = restores.last.take().map_or(Bound::Unbounded, Bound::Excluded);
        let (next, mut bytes) = (store.lost_values().range((after, Bound::Unbounded)).take(VALUES_MAX), 0);
        let loaded = next.filter(|(lost, _)| store.is_loaded(lost.token.partition()));
        let held =
            loaded.filter_map(|(lost, _)| Some((lost, store.held(lost.keyspace, lost.token, &lost.key)?)));
        let fitting = held.take_while(|(_, held)| {
            bytes += held.value_bytes();
            bytes - held.value_bytes() < BYTES_MAX
        });
        let next: Vec<_> = fitting.map(|(lost, held)| (lost.clone(), held.version())).collect();
        restores.last = next.last().map(|(lost, _)| lost.clone());
        for (lost, version) in next {
            self.ask_for_value(now, lost, version, out);
        }
    }

    fn ask_for_value(&mut self, now: Now, lost: LostValue, version: Version, out: &mut Effects) {
        let (topology, partition) = (self.topology.topology(), lost.token.partition());
        let Some(placement) = topology.keyspace(lost.keyspace) else { return };
        let others = placement.replica_sets(partition).replicas();
        let others: Vec<NodeId> =
            others.filter(|node| *node != self.config.node && !topology.is_lost(*node)).collect();
        if others.is_empty() {
            return;
        }
        let (restores, keyspace, key) = (&mut self.replica.restores, lost.keyspace, lost.key.clone());
        restores.last_number = restores.last_number.wrapping_add(1);
        let sent =
            PendingRead { deadline: now.mono + ANSWER_WAIT, kind: ReadKind::LostValue(restores.last_number) };
        restores.open.insert(
            restores.last_number,
            Restore { lost, version, unanswered: others.len(), are_all_older: true },
        );
        for to in others {
            let (key, full, time_left_ms) = (key.clone(), FullIf::Always, ANSWER_WAIT.as_millis() as u32);
            // An incomplete replica may be unable to catch up until this value is restored or given up.
            let read = RemoteRead { to, partition, if_behind: IfBehind::Answer, sent, trace: None };
            self.ask_remote(
                now,
                read,
                |id, ring_hash| PeerMessage::Read { id, ring_hash, keyspace, key, full, time_left_ms },
                out,
            );
        }
    }

    /// Another replica's answer. A newer record is left to anti-entropy, or to the round that ends an open promise.
    pub(super) fn on_lost_value_read(&mut self, number: u32, result: ReadResult) {
        let ChainedRecord { record, chain } = match result {
            ReadResult::Record(record) => ChainedRecord { record, chain: None },
            ReadResult::Chained(chained) => *chained,
            _ => return self.replica.restores.on_unanswered(number),
        };
        let (store, restores) = (&mut self.replica.store, &mut self.replica.restores);
        if let (Some(Restore { lost, version, .. }), Some(record)) = (restores.open.get(&number), &record) {
            self.counters.values_restored += u64::from(store.restore_value(lost, record.view()));
            if record.version > *version
                && store.vote(lost.keyspace, lost.token, &lost.key).is_some_and(KeyVote::is_open)
            {
                restores.keep_newer(lost.clone(), ChainedRecord { record: Some(record.clone()), chain });
            }
        }
        if let Some(Restore { lost, version, .. }) =
            restores.on_answered(number, |ours| record.is_none_or(|theirs| theirs.version < ours))
            && store.held(lost.keyspace, lost.token, &lost.key).is_some_and(|held| held.version() == version)
            && !self.is_only_copy(&lost)
        {
            self.give_up_value(&lost);
        }
    }

    /// Another replica's record of a key whose value is lost, if it replaces the own record entirely.
    pub(super) fn newer_than_lost(&self, of: &KeyedRecord) -> Option<ChainedRecord> {
        let lost = LostValue { keyspace: of.keyspace, token: of.token, key: of.key.clone() };
        let (ours, theirs) = (
            self.replica.store.held(of.keyspace, of.token, &of.key)?,
            self.replica.restores.newer.get(&lost)?,
        );
        (theirs.record.as_ref()?.version > ours.newest()).then(|| theirs.clone())
    }

    /// Whether no other node holds the partition of `lost`. A node to which the partition is moving does not hold it yet.
    pub fn is_only_copy(&self, lost: &LostValue) -> bool {
        let topology = self.topology.topology();
        topology.keyspace(lost.keyspace).is_some_and(|placement| {
            let (ReplicaSets::Settled(holders) | ReplicaSets::Joint(holders, _)) =
                placement.replica_sets(lost.token.partition());
            holders.iter().all(|node| *node == self.config.node || topology.is_lost(*node))
        })
    }

    /// Removes a record at an operator's request, if its value is still lost and is the only copy. Returns whether it did.
    /// The next checkpoint makes that durable.
    pub fn give_up_only_copy(&mut self, lost: &LostValue) -> bool {
        let is_removed = self.replica.store.lost_values().contains_key(lost)
            && self.is_only_copy(lost)
            && self.replica.store.is_loaded(lost.token.partition())
            && self.replica.store.remove_lost_value(lost);
        self.counters.values_given_up += u64::from(is_removed);
        is_removed
    }

    /// Removes the record of a corrupt value; whether there was one.
    pub(super) fn give_up_value(&mut self, lost: &LostValue) -> bool {
        let is_removed = self.replica.store.give_up_value(lost);
        self.counters.values_given_up += u64::from(is_removed);
        is_removed
    }
}
