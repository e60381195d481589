//! Seals, which keep purged keys from coming back.
//!
//! Once a tombstone is purged, nothing shows that an older write of its key is obsolete. So the partition is sealed first,
//! and from then on the replica does not log unknown writes from before the seal. A seal takes effect when it is appended
//! to the log, not when it is durable, so that every later entry was checked against it.
//!
//! A copy that doesn't know the seal of its own partition needs a bound on the seals of all nodes.
//! The clock usually gives such a bound, but not after clocks were ahead during a purge. So each shard sends the latest
//! seal that it has heard of first on each new link, and on all links when it rises.

use std::time::Duration;

use quorate_store::log::PartitionMark;
use quorate_store::{Store, ValueNeeded};
use quorate_types::limits::REPLICAS_MAX;
use quorate_types::{KeyedRecord, Now, RecordKind, Refusal, Sibling, Siblings, Timestamp, mutant};
use quorate_wire::{PeerMessage, Purpose};

use super::incoming::Incoming;
use super::storage::Storage;
use crate::context::Context;
use crate::effects::Effects;
use crate::event::LinkId;
use crate::outcome::JobResult;

/// How long a keyspace with one replica keeps dead records if it has many. There the seal alone keeps them from coming back.
pub(crate) const BACKLOG_DELAY: Duration = Duration::from_secs(2);
/// The ticket of a seal that nobody waits for.
pub(crate) const NOBODY: u64 = 0;
/// The latest seal rises in steps of this many milliseconds, which limits the number of messages.
const STEP_MS: u64 = 1_000;

/// What the replica knows of seals beside the store.
#[derive(Debug, Default)]
pub(crate) struct Seals {
    /// The latest seal that this shard has made or heard of, rounded up.
    latest: Timestamp,
    has_risen: bool,
    /// The purges that wait for the log.
    purges: usize,
}

impl Seals {
    /// `sealed`: the latest seal of the store.
    pub(super) fn new(sealed: Timestamp) -> Seals {
        let mut seals = Seals::default();
        seals.raise_latest(sealed);
        Seals { has_risen: false, ..seals }
    }

    /// Whether a write must be logged. `false`: its partition is sealed, and it counts as delivered: a hint whose
    /// write all replicas had when they were compared, or a repair of a purged record.
    ///
    /// # Errors
    /// The write is older than the seal: a purged tombstone may have deleted its key.
    #[inline]
    pub(super) fn should_log(
        &self,
        cx: &Context,
        store: &Store,
        incoming: &Incoming,
        write: &KeyedRecord,
        purpose: Purpose,
    ) -> Result<bool, Refusal> {
        if !incoming.is_empty() || !cx.topology.are_all_readable() {
            self.check_unsealed(cx, incoming, write, purpose)?;
        }
        let KeyedRecord { keyspace, token, key, record } = write;
        let is_late = if record.kind() == RecordKind::Siblings {
            are_siblings_late(store, write, purpose)
        } else {
            record.version.timestamp <= self.latest && store.is_sealed(*keyspace, *token, key, record.version)
        };
        let sealed = || store.sealed(*keyspace, token.partition());
        let is_dead_by = |time| record.view().dead_from().is_some_and(|from| from <= time);
        mutant!(PurgeUnsealed => return Ok(true));
        match purpose {
            _ if !is_late => Ok(true),
            Purpose::Hint | Purpose::Forward => Ok(false),
            Purpose::Repair if is_dead_by(store.purged(*keyspace, token.partition())) => Ok(false),
            // It brings nothing back, and the proof may have failed because this replica lacks it.
            Purpose::Repair if is_dead_by(sealed()) => Ok(true),
            // Also a new write, if clocks were ahead at the seal. A larger version does not help the expiry of an old value.
            Purpose::Write if record.version == record.newest() => {
                Err(Refusal::BelowSeal { sealed_ms: sealed().wall_ms() })
            }
            Purpose::Write | Purpose::Repair | Purpose::StandIn => Err(Refusal::TooLate),
        }
    }

    /// Refuses, for now, a write that may be below the seal which an incomplete bucket has yet to get. Repairs and changes of
    /// an expiry pass: their value was read just before.
    #[cold]
    fn check_unsealed(
        &self,
        cx: &Context,
        incoming: &Incoming,
        write: &KeyedRecord,
        purpose: Purpose,
    ) -> Result<(), Refusal> {
        let bucket = write.bucket();
        let version = if purpose == Purpose::Hint { write.record.version } else { write.record.newest() };
        let is_incomplete = incoming.is_pending(bucket) || cx.topology.is_catching_up(bucket);
        if purpose == Purpose::Repair || !is_incomplete || cx.topology.is_equal_up_to_seal(bucket) {
            return Ok(());
        }
        let replicas = cx.topology.current().replicas(bucket).len();
        if version.timestamp <= seal_bound_by_clock(cx, replicas) {
            return Err(Refusal::Incomplete);
        }
        self.check_latest(version.timestamp)
            .map_err(|why| if purpose == Purpose::Write { why } else { Refusal::Incomplete })
    }

    /// Refuses a write that may be below a seal which this copy does not have. Its coordinator gives it a new version.
    fn check_latest(&self, stamp: Timestamp) -> Result<(), Refusal> {
        if stamp <= self.latest {
            Err(Refusal::BelowSeal { sealed_ms: self.latest.wall_ms() })
        } else {
            Ok(())
        }
    }

    /// Seals a partition. Its seal or purge must be appended to the log in the same tick.
    fn seal(&mut self, storage: &mut Storage, mark: PartitionMark) {
        storage.store.seal(mark.keyspace, mark.partition, mark.through);
        self.raise_latest(mark.through);
    }

    pub(crate) fn append_purge(&mut self, storage: &mut Storage, mark: PartitionMark, out: &mut Effects) {
        self.purges += 1;
        self.seal(storage, mark);
        storage.log.append_purge(mark, &mut out.log);
    }

    pub(crate) fn append_seal(
        &mut self,
        storage: &mut Storage,
        mark: PartitionMark,
        ticket: u64,
        out: &mut Effects,
    ) {
        self.seal(storage, mark);
        storage.store.prepare_proof(mark.keyspace, mark.partition);
        storage.log.append_seal(mark, ticket, &mut out.log);
    }

    pub(crate) fn append_transferred(
        &mut self,
        storage: &mut Storage,
        mark: PartitionMark,
        out: &mut Effects,
    ) {
        self.seal(storage, mark);
        storage.log.append_transferred(mark, &mut out.log);
    }

    /// Applies the next part of a purge. Returns whether it was the last.
    pub(super) fn apply_purge(&mut self, cx: &mut Context, store: &mut Store, mark: PartitionMark) -> bool {
        let (dropped, is_done) = store.purge_part(mark, store.step_records());
        if cx.topology.keyspace_of_votes(mark.keyspace).is_none() {
            cx.counters.purged += dropped as u64;
        }
        self.purges = self.purges.checked_sub(is_done.into()).expect("each purge in the log is counted");
        cx.notify_jobs(JobResult::Purged(dropped));
        is_done
    }

    /// Sends the latest seal on a new link.
    pub(crate) fn send_latest(&self, cx: &mut Context, link: LinkId) {
        if let Some(message) = self.message() {
            cx.peers.links().send(link, message, cx.out);
        }
    }

    /// Sends the latest seal on all links if it has risen.
    pub(crate) fn flush_latest(&mut self, cx: &mut Context) {
        if let Some(update) = self.take_update() {
            cx.peers.links().send_all(&update, cx.out);
        }
    }

    /// Accepts a write as a stand-in. It must become record `sequence` of the log.
    pub(super) fn stand_in(
        &self,
        cx: &mut Context,
        write: &KeyedRecord,
        sequence: u64,
    ) -> Result<(), Refusal> {
        let (bucket, stamp) = (write.bucket(), write.record.newest().timestamp);
        if stamp < oldest_for_stand_in(cx) || !cx.topology.may_stand_in(write.keyspace) {
            return Err(Refusal::NotReplica);
        }
        self.check_latest(stamp)?;
        cx.notify_jobs(JobResult::StoodIn { bucket, stamp, sequence });
        cx.counters.stand_in_writes += 1;
        Ok(())
    }

    /// The latest seal of any partition in the cluster that this shard knows of.
    pub(crate) fn latest(&self) -> Timestamp {
        self.latest
    }

    /// Whether a purge waits for the log.
    pub(crate) fn is_purging(&self) -> bool {
        self.purges > 0
    }

    pub(crate) fn raise_latest(&mut self, sealed: Timestamp) {
        if sealed > self.latest {
            let step = Timestamp::from_parts(STEP_MS, 0).0;
            self.latest = Timestamp(sealed.0.checked_next_multiple_of(step).unwrap_or(u64::MAX));
            self.has_risen = true;
        }
    }

    /// The message for a new link, if anything was sealed.
    fn message(&self) -> Option<PeerMessage> {
        (self.latest > Timestamp(0)).then_some(PeerMessage::LatestSeal { through: self.latest })
    }

    /// The message for all links, if the bound has risen since the last call.
    fn take_update(&mut self) -> Option<PeerMessage> {
        if std::mem::take(&mut self.has_risen) { self.message() } else { None }
    }
}

/// No replica of a bucket with so many of them has sealed it beyond this time, unless clocks were ahead.
fn seal_bound_by_clock(cx: &Context, replicas: usize) -> Timestamp {
    let delay = cx.config.repair.purge_delay / 2;
    before(cx.now, if replicas == 1 { delay.min(BACKLOG_DELAY) } else { delay })
}

/// The oldest write that a stand-in accepts: the replicas don't purge beyond what it has reported of this.
pub(crate) fn oldest_for_stand_in(cx: &Context) -> Timestamp {
    seal_bound_by_clock(cx, REPLICAS_MAX)
}

pub(crate) fn before(now: Now, time: Duration) -> Timestamp {
    Timestamp::from_parts(now.wall_ms.saturating_sub(time.as_millis() as u64), 0)
}

/// Whether a record with siblings is too late: it has a value from before the seal that this replica has not seen, or
/// has purged. Unlike under last write wins, a newer record of the key does not make that harmless.
///
/// Of a record on disk only the current siblings are known, so one that was replaced counts as late too. Leaving out such a record
/// loses nothing that repair does not bring.
fn are_siblings_late(store: &Store, write: &KeyedRecord, purpose: Purpose) -> bool {
    let KeyedRecord { keyspace, token, key, record } = write;
    let (sealed, mark) = (store.sealed(*keyspace, token.partition()), store.truncation(*keyspace));
    if purpose != Purpose::Repair && record.version.timestamp > sealed {
        return false;
    }
    let own = store.held(*keyspace, *token, key).map(|held| (held, held.siblings()));
    let is_seen = |one: &Sibling| match &own {
        Some((_, Ok(siblings))) => siblings.context.contains(one.dot),
        Some((held, Err(ValueNeeded))) => held.merged_versions().any(|version| version == one.version),
        None => false,
    };
    let visible = Siblings::of(record.view()).visible(sealed.wall_ms(), mark).values;
    store.is_sealed(*keyspace, *token, key, record.version)
        || visible.iter().any(|one| one.version.timestamp <= sealed && !is_seen(one))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_is_sent_once_and_does_not_rise_when_it_comes_back() {
        let mut seals = Seals::new(Timestamp(0));
        assert_eq!(seals.message(), None);
        seals.raise_latest(Timestamp::from_parts(4_000, 1));
        let through = Timestamp::from_parts(5_000, 0);
        assert_eq!(seals.take_update(), Some(PeerMessage::LatestSeal { through }));
        seals.raise_latest(Seals::new(through).latest);
        assert_eq!(seals.take_update(), None);
    }
}
