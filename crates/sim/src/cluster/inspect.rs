//! The internal state of a replica, for tests: its copies, hints and counters.

use std::collections::BTreeMap;

use quorate_coordinator::Counters;
use quorate_node::NodeCounters;
use quorate_store::disk::RecoveryReport;
use quorate_types::{NodeId, Record, RecordRef};

use super::Cluster;
use super::replica::Running;

/// Counters of the simulator.
const HINT_SYNCS_FAILED: &str = "hint syncs failed";
const LATE_MESSAGES: &str = "messages of a former life";

/// The names of all [`Cluster::counters`].
pub(crate) fn counter_names() -> impl Iterator<Item = &'static str> {
    let shards = NodeCounters::DESCRIPTIONS.iter().chain(Counters::DESCRIPTIONS).map(|(name, _)| *name);
    shards.chain([HINT_SYNCS_FAILED, LATE_MESSAGES])
}

impl Cluster {
    /// Whether replica `k` runs (it may be paused).
    pub fn is_up(&self, k: usize) -> bool {
        self.replicas[k - 1].is_up()
    }

    /// Whether replica `k` is paused.
    pub fn is_paused(&self, k: usize) -> bool {
        self.replicas[k - 1].paused
    }

    /// The number of starts of replica `k`.
    pub fn incarnation(&self, k: usize) -> u64 {
        self.replicas[k - 1].incarnation
    }

    /// The number of shards of replica `k`, now or at its next start.
    pub fn shards(&self, k: usize) -> usize {
        self.replicas[k - 1].shards
    }

    /// Sets the number of shards of replica `k`, which must be down.
    pub fn set_shards(&mut self, k: usize, shards: usize) {
        assert!(!self.is_up(k), "a running replica keeps its shards");
        self.replica(k).shards = shards;
    }

    /// The recovery report of the last start of replica `k`.
    pub fn report(&self, k: usize) -> Option<RecoveryReport> {
        self.replicas[k - 1].report
    }

    /// The number of hint logs that had a torn tail at the last start of replica `k`.
    pub fn torn_hint_logs(&self, k: usize) -> u64 {
        self.replicas[k - 1].torn_hint_logs
    }

    /// Whether the log of replica `k` has failed.
    pub fn refuses_writes(&self, k: usize) -> bool {
        self.replicas[k - 1].running.as_ref().is_some_and(|running| running.failed)
    }

    /// The copy of `key` in the first keyspace at replica `k`, which must run.
    pub fn copy(&self, k: usize, key: &[u8]) -> Option<Record> {
        self.copy_in(0, k, key)
    }

    /// The copy of `key` in keyspace number `space` at replica `k`, which must run.
    pub fn copy_in(&self, space: usize, k: usize, key: &[u8]) -> Option<Record> {
        let token = self.topology().ring().token(key);
        let held =
            self.running(k).store_of(token.partition()).held(self.spec.keyspaces[space].id(), token, key)?;
        let cold = || {
            let value = held.value_hash().and_then(|hash| self.values.get(&hash));
            let value = value.expect("a value on disk was logged").clone();
            Record { version: held.version(), value: Some(value), expiry: held.expiry() }
        };
        Some(held.resident().map_or_else(cold, RecordRef::to_record))
    }

    /// Whether replica `k` runs and has partitions that are not loaded yet.
    pub fn is_loading(&self, k: usize) -> bool {
        self.replicas[k - 1].running.as_ref().is_some_and(Running::is_loading)
    }

    /// The number of undelivered hints on disk at replica `k`.
    pub fn hints_at(&self, k: usize) -> u64 {
        self.durable_hints(k).values().sum()
    }

    /// The number of undelivered hints on disk at replica `k`, by target.
    pub fn durable_hints(&self, k: usize) -> BTreeMap<NodeId, u64> {
        let running = self.running(k);
        running.hints.status().iter().map(|status| (status.target, status.durable)).collect()
    }

    /// The number of hints of replica `k` that are not on disk yet.
    pub fn hints_pending(&self, k: usize) -> u64 {
        let running = self.running(k);
        running.shards.iter().map(|shard| shard.status(self.now()).hints_pending).sum()
    }

    /// What is in flight at replica `k`, as text. `None`: nothing, or it is down.
    pub fn in_flight(&self, k: usize) -> Option<String> {
        let shards = self.replicas[k - 1].running.iter().flat_map(|running| &running.shards);
        shards.into_iter().find_map(|shard| {
            let (status, parked) = (shard.status(self.now()), shard.parked());
            let is_idle = status.in_flight.is_idle() && parked == 0;
            let busy = !is_idle || status.log_pending > 0 || status.hints_pending > 0;
            let (in_flight, log, hints) = (status.in_flight, status.log_pending, status.hints_pending);
            busy.then(|| format!("{in_flight:?}, parked {parked}, log {log}, hints {hints}"))
        })
    }

    /// The sums of the counters of all shards of replica `k` since its start.
    pub fn counters(&self, k: usize) -> BTreeMap<&'static str, u64> {
        let mut sum = BTreeMap::new();
        let shards = self.replicas[k - 1].running.iter().flat_map(|running| &running.shards);
        for (name, count) in shards.map(|shard| shard.status(self.now())).flat_map(|status| status.counters) {
            *sum.entry(name).or_default() += count;
        }
        let failed = self.replicas[k - 1].running.as_ref().map_or(0, |running| running.hint_syncs_failed);
        sum.insert(HINT_SYNCS_FAILED, failed);
        sum.insert(LATE_MESSAGES, self.replicas[k - 1].late_messages);
        sum
    }
}
