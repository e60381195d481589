//! Purges tombstones and expired values: in keyspaces with one replica after `purge_delay`, or after
//! [`BACKLOG_DELAY`] if there are many; in all others once anti-entropy has proven that all replicas are equal.
//!
//! Invariants:
//! - a purge seals its partition when it is appended to the log, not when it is durable: every later log entry was
//!   checked against the seal, so nothing that was purged comes back;
//! - a step starts when the last one is fully applied, and drops a few thousand records: requests wait for about 2 ms.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_membership::Placement;
use quorate_store::log::PartitionMark;
use quorate_types::{BucketId, KeyedRecord, KeyspaceId, Mono, Now, PartitionId, Refusal, Timestamp, mutant};
use quorate_wire::Purpose;

use super::Shard;
use crate::effects::Effects;

/// The time between two steps of a round.
const STEP: Duration = Duration::from_millis(10);
/// The least time between two rounds over the keyspaces with one replica.
const ROUND: Duration = Duration::from_millis(500);
/// Above this many dead records in these keyspaces, memory matters more than the time for which a write can be repeated.
const BACKLOG_RECORDS: u64 = 4_096;
/// How long dead records are kept then. With one replica the seal alone keeps them from coming back.
const BACKLOG_DELAY: Duration = Duration::from_secs(2);
/// The target size of a step: the next one gets fewer partitions above it, more below it.
const DROPPED_PER_STEP: usize = 4_096;
/// Most partitions of a step.
const PARTITIONS_MAX: usize = 256;

/// The current round of purges.
#[derive(Debug)]
pub(super) struct Purges {
    /// When the next round over the keyspaces with one replica may start; `None` before the first tick.
    round_due: Option<Mono>,
    /// When the next round is due without a backlog.
    regular_due: Mono,
    /// Up to when the current round purges.
    through: Option<Timestamp>,
    /// When the next step is due.
    step_due: Mono,
    /// Where the next step starts.
    next: (KeyspaceId, PartitionId),
    /// Purges that all replicas agreed on: these are first.
    agreed: BTreeMap<(KeyspaceId, PartitionId), Timestamp>,
    /// Partitions per step.
    partitions: usize,
    /// Purges of the last step that are not applied, and the records that the others dropped.
    open: usize,
    dropped: usize,
}

const START: (KeyspaceId, PartitionId) = (KeyspaceId(0), PartitionId(0));

impl Purges {
    pub(super) fn new() -> Purges {
        Purges {
            round_due: None,
            regular_due: Mono(0),
            through: None,
            step_due: Mono(0),
            next: START,
            agreed: BTreeMap::new(),
            partitions: 1,
            open: 0,
            dropped: 0,
        }
    }
}

impl Shard {
    /// When the next purge may be due; `None`: never.
    pub(super) fn next_purge(&self) -> Option<Mono> {
        let purges = &self.purges;
        // Open purges end when the log reports them durable.
        if purges.open > 0 || self.replica.log.has_failed() || self.is_ending() {
            return None;
        }
        let layouts = &self.topology.topology().view().layouts;
        let round = purges.round_due.filter(|_| layouts.iter().any(|layout| layout.n == 1));
        let due = if purges.agreed.is_empty() { round? } else { Mono(0) };
        Some(due.max(purges.step_due))
    }

    /// Queues a purge that all replicas agreed on and that is due.
    pub(super) fn purge_agreed(&mut self, mark: PartitionMark) {
        let through = self.purges.agreed.entry((mark.keyspace, mark.partition)).or_default();
        *through = mark.through.max(*through);
    }

    /// Runs the next step if it is due.
    pub(super) fn poll_purges(&mut self, now: Now, out: &mut Effects) {
        if self.purges.round_due.is_none() {
            // By then, hints from before the start are delivered and clocks are compared.
            self.purges.regular_due = now.mono + self.config.repair.purge_delay;
            self.purges.round_due = Some(now.mono + BACKLOG_DELAY);
        }
        if self.next_purge().is_none_or(|due| now.mono < due) {
            return;
        }
        self.purges.step_due = now.mono + STEP;
        if self.check_log().is_err() || self.clock_is_ahead(now).is_some() {
            self.purges.step_due = now.mono + ROUND;
            return;
        }
        let agreed = std::iter::from_fn(|| self.purges.agreed.pop_first()).take(self.purges.partitions);
        let mark = |((keyspace, partition), through)| PartitionMark { keyspace, partition, through };
        let mut marks: Vec<PartitionMark> = agreed.map(mark).collect();
        if marks.is_empty() {
            if self.purges.next == START {
                self.purges.through = self.start_round(now);
            }
            marks = self.purges.through.map(|through| self.next_marks(through)).unwrap_or_default();
        }
        if marks.is_empty() {
            self.purges.next = START;
            self.purges.round_due = Some(now.mono + ROUND);
        }
        self.purges.dropped = 0;
        for mark in marks {
            self.append_purge(mark, out);
        }
    }

    pub(super) fn append_purge(&mut self, mark: PartitionMark, out: &mut Effects) {
        self.purges.open += 1;
        self.seal(mark);
        self.replica.log.append_purge(mark, &mut out.log);
    }

    /// Forgets the agreed purge of a bucket that has moved away.
    pub(super) fn cancel_purge(&mut self, bucket: BucketId) {
        self.purges.agreed.remove(&(bucket.keyspace, bucket.partition));
    }

    /// No replica of a bucket with so many of them has sealed it beyond this time, unless clocks were ahead.
    pub(super) fn seal_bound_by_clock(&self, now: Now, replicas: usize) -> Timestamp {
        let delay = self.config.repair.purge_delay / 2;
        before(now, if replicas == 1 { delay.min(BACKLOG_DELAY) } else { delay })
    }

    /// Refuses a write that may be below a seal which this copy does not have. Its coordinator gives it a new version.
    pub(super) fn check_latest_seal(&self, stamp: Timestamp) -> Result<(), Refusal> {
        let sealed = self.latest_seal.through();
        if stamp <= sealed { Err(Refusal::BelowSeal { sealed_ms: sealed.wall_ms() }) } else { Ok(()) }
    }

    /// Seals a partition. Its seal or purge must be appended to the log in the same tick.
    pub(super) fn seal(&mut self, mark: PartitionMark) {
        self.replica.store.seal(mark.keyspace, mark.partition, mark.through);
        self.latest_seal.raise(mark.through);
    }

    /// A purge is durable: drops its records.
    pub(super) fn purge(&mut self, mark: PartitionMark) {
        let dropped = self.replica.store.purge(mark.keyspace, mark.partition, mark.through);
        if self.keyspace_of_votes(mark.keyspace).is_none() {
            self.counters.purged += dropped as u64;
        }
        let purges = &mut self.purges;
        purges.dropped += dropped;
        purges.open -= 1;
        if purges.open == 0 {
            let wanted =
                if purges.dropped > DROPPED_PER_STEP { purges.partitions / 2 } else { purges.partitions * 2 };
            purges.partitions = wanted.clamp(1, PARTITIONS_MAX);
        }
    }

    /// Whether a write must be logged. `false`: its partition is sealed, and it counts as delivered: a hint whose
    /// write all replicas had when they were compared, or a repair of a purged record.
    ///
    /// # Errors
    /// The write is older than the seal: a purged tombstone may have deleted its key.
    pub(super) fn should_log(
        &mut self,
        now: Now,
        write: &KeyedRecord,
        purpose: Purpose,
    ) -> Result<bool, Refusal> {
        self.check_fits_log(now, write)?;
        self.check_room(write)?;
        if purpose == Purpose::StandIn {
            return self.stand_in(now, write).map(|()| true);
        }
        if !self.transfers.is_empty() || !self.topology.are_all_readable() {
            self.check_unsealed(now, write, purpose)?;
        }
        let KeyedRecord { keyspace, token, key, record } = write;
        let is_late = if record.view().has_siblings() {
            self.are_siblings_late(write, purpose)
        } else {
            record.version.timestamp <= self.latest_seal.through()
                && self.replica.store.is_sealed(*keyspace, *token, key, record.version)
        };
        let sealed = || self.replica.store.sealed(*keyspace, token.partition());
        let is_dead_by = |time| record.view().dead_from().is_some_and(|from| from <= time);
        mutant!(PurgeUnsealed => return Ok(true));
        match purpose {
            _ if !is_late => Ok(true),
            Purpose::Hint => Ok(false),
            Purpose::Repair if is_dead_by(self.replica.store.purged(*keyspace, token.partition())) => {
                Ok(false)
            }
            // It brings nothing back, and the proof may have failed because this replica lacks it.
            Purpose::Repair if is_dead_by(sealed()) => Ok(true),
            // Also a new write, if clocks were ahead at the seal. A larger version does not help the expiry of an old value.
            Purpose::Write if record.version == record.newest() => {
                Err(Refusal::BelowSeal { sealed_ms: sealed().wall_ms() })
            }
            Purpose::Write | Purpose::Repair | Purpose::StandIn => Err(Refusal::too_late()),
        }
    }

    /// Starts a round over the keyspaces with one replica, if one is needed. Returns up to when it purges.
    fn start_round(&mut self, now: Now) -> Option<Timestamp> {
        let mut delay = self.config.repair.purge_delay;
        if self.unreplicated_keyspaces().any(|keyspace| self.has_backlog(now, keyspace)) {
            delay = delay.min(BACKLOG_DELAY);
        } else if now.mono >= self.purges.regular_due {
            self.purges.regular_due = now.mono + delay / 4;
        } else {
            return None;
        }
        Some(before(now, delay))
    }

    /// A round looks at all records, so it is early only if a tenth of them are dead.
    fn has_backlog(&self, now: Now, keyspace: KeyspaceId) -> bool {
        let totals = self.replica.store.stats().find(|(id, _)| *id == keyspace);
        let records = totals.map_or(0, |(_, totals)| totals.keys + totals.tombstones);
        self.dead_records(now, keyspace) > BACKLOG_RECORDS.max(records / 10)
    }

    /// The tombstones and expired values of a keyspace in this shard.
    pub(super) fn dead_records(&self, now: Now, keyspace: KeyspaceId) -> u64 {
        let store = &self.replica.store;
        let tombstones = store.stats().map(|(id, totals)| (id, totals.tombstones));
        let dead = tombstones.chain(store.expired(now.wall_ms)).filter(|(id, _)| *id == keyspace);
        dead.map(|(_, records)| records).sum()
    }

    /// The next partitions with records that may be dead through `through`; none: the round is over.
    fn next_marks(&mut self, through: Timestamp) -> Vec<PartitionMark> {
        let (first, mut from) = self.purges.next;
        let mut marks = Vec::new();
        for keyspace in self.unreplicated_keyspaces().filter(|keyspace| *keyspace >= first) {
            if keyspace != first {
                from = PartitionId(0);
            }
            while marks.len() < self.purges.partitions {
                let Some(partition) = self.replica.store.next_due(keyspace, from, through) else { break };
                from = PartitionId(partition.0 + 1);
                let bucket = BucketId { keyspace, partition };
                if self.topology.topology().replicas(bucket).len() == 1
                    && self.topology.may_prove(self.config.node, bucket, through)
                {
                    marks.push(PartitionMark { keyspace, partition, through });
                }
            }
        }
        if let Some(last) = marks.last() {
            self.purges.next = (last.keyspace, PartitionId(last.partition.0 + 1));
        }
        marks
    }

    /// The keyspaces with one replica, in order.
    fn unreplicated_keyspaces(&self) -> impl Iterator<Item = KeyspaceId> {
        self.topology.topology().keyspaces().filter(|keyspace| keyspace.policy().n == 1).map(Placement::id)
    }
}

fn before(now: Now, time: Duration) -> Timestamp {
    Timestamp::from_parts(now.wall_ms.saturating_sub(time.as_millis() as u64), 0)
}
