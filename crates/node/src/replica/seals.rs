//! Seals, which keep purged keys from coming back.
//!
//! Once a tombstone is purged, nothing shows that an older write of its key is obsolete. So the partition is sealed first,
//! and from then on the replica does not log unknown writes from before the seal. A seal takes effect when it is appended
//! to the log, not when it is durable, so that every later entry was checked against it.

use std::time::Duration;

use quorate_store::log::PartitionMark;
use quorate_types::limits::REPLICAS_MAX;
use quorate_types::{KeyedRecord, KeyspaceId, Now, RecordKind, Refusal, Timestamp, mutant};
use quorate_wire::{PROTOCOL_ORDER, Purpose};

use super::LocalReplica;
use crate::context::Context;
use crate::effects::Effects;
use crate::event::LinkId;
use crate::outcome::JobResult;

/// How long a keyspace with one replica keeps dead records if it has many. There the seal alone keeps them from coming back.
pub(crate) const BACKLOG_DELAY: Duration = Duration::from_secs(2);

impl LocalReplica {
    /// Whether a write must be logged. `false`: its partition is sealed, and it counts as delivered: a hint whose
    /// write all replicas had when they were compared, or a repair of a purged record.
    ///
    /// # Errors
    /// The write is older than the seal: a purged tombstone may have deleted its key.
    pub(super) fn should_log(
        &mut self,
        cx: &mut Context,
        write: &KeyedRecord,
        purpose: Purpose,
    ) -> Result<bool, Refusal> {
        self.check_fits_log(cx, write)?;
        self.check_room(cx.counters, write)?;
        if purpose == Purpose::StandIn {
            return self.stand_in(cx, write).map(|()| true);
        }
        if !self.incoming.is_empty() || !cx.topology.are_all_readable() {
            self.check_unsealed(cx, write, purpose)?;
        }
        let KeyedRecord { keyspace, token, key, record } = write;
        let is_late = if record.kind() == RecordKind::Siblings {
            self.are_siblings_late(write, purpose)
        } else {
            record.version.timestamp <= self.latest_seal.through()
                && self.store.is_sealed(*keyspace, *token, key, record.version)
        };
        let sealed = || self.store.sealed(*keyspace, token.partition());
        let is_dead_by = |time| record.view().dead_from().is_some_and(|from| from <= time);
        mutant!(PurgeUnsealed => return Ok(true));
        match purpose {
            _ if !is_late => Ok(true),
            Purpose::Hint => Ok(false),
            Purpose::Repair if is_dead_by(self.store.purged(*keyspace, token.partition())) => Ok(false),
            // It brings nothing back, and the proof may have failed because this replica lacks it.
            Purpose::Repair if is_dead_by(sealed()) => Ok(true),
            // Also a new write, if clocks were ahead at the seal. A larger version does not help the expiry of an old value.
            Purpose::Write if record.version == record.newest() => {
                Err(Refusal::BelowSeal { sealed_ms: sealed().wall_ms() })
            }
            Purpose::Write | Purpose::Repair | Purpose::StandIn => Err(Refusal::too_late()),
        }
    }

    /// Refuses, for now, a write that may be below the seal which an incomplete bucket has yet to get. Repairs and changes of
    /// an expiry pass: their value was read just before.
    #[cold]
    fn check_unsealed(&self, cx: &Context, write: &KeyedRecord, purpose: Purpose) -> Result<(), Refusal> {
        let bucket = write.bucket();
        let version = if purpose == Purpose::Hint { write.record.version } else { write.record.newest() };
        let is_incomplete =
            self.incoming.is_pending(bucket) || cx.topology.active().behind.contains(bucket.partition);
        if purpose == Purpose::Repair || !is_incomplete {
            return Ok(());
        }
        let replicas = cx.topology.current().replicas(bucket).len();
        if version.timestamp <= seal_bound_by_clock(cx, replicas) {
            return Err(Refusal::CatchingUp.for_older());
        }
        self.check_latest_seal(version.timestamp)
            .map_err(|why| if purpose == Purpose::Write { why } else { Refusal::CatchingUp.for_older() })
    }

    /// Refuses a write that may be below a seal which this copy does not have. Its coordinator gives it a new version.
    pub(super) fn check_latest_seal(&self, stamp: Timestamp) -> Result<(), Refusal> {
        let sealed = self.latest_seal.through();
        if stamp <= sealed { Err(Refusal::BelowSeal { sealed_ms: sealed.wall_ms() }) } else { Ok(()) }
    }

    /// Seals a partition. Its seal or purge must be appended to the log in the same tick.
    fn seal(&mut self, mark: PartitionMark) {
        self.store.seal(mark.keyspace, mark.partition, mark.through);
        self.latest_seal.raise(mark.through);
    }

    pub(crate) fn append_purge(&mut self, mark: PartitionMark, out: &mut Effects) {
        self.backlog.purges += 1;
        self.seal(mark);
        self.log.append_purge(mark, &mut out.log);
    }

    /// The tombstones and expired values of a keyspace in this shard.
    pub(crate) fn dead_records(&self, now: Now, keyspace: KeyspaceId) -> u64 {
        let store = &self.store;
        let tombstones = store.stats().map(|(id, totals)| (id, totals.tombstones));
        let dead = tombstones.chain(store.expired(now.wall_ms)).filter(|(id, _)| *id == keyspace);
        dead.map(|(_, records)| records).sum()
    }

    pub(crate) fn append_seal(&mut self, mark: PartitionMark, ticket: u64, out: &mut Effects) {
        self.seal(mark);
        self.log.append_seal(mark, ticket, &mut out.log);
    }

    pub(crate) fn append_transferred(&mut self, mark: PartitionMark, out: &mut Effects) {
        self.seal(mark);
        self.log.append_transferred(mark, &mut out.log);
    }

    pub(super) fn apply_purge(&mut self, cx: &mut Context, mark: PartitionMark) {
        let dropped = self.store.purge(mark.keyspace, mark.partition, mark.through);
        if cx.topology.keyspace_of_votes(mark.keyspace).is_none() {
            cx.counters.purged += dropped as u64;
        }
        self.backlog.purges -= 1;
        cx.notify_jobs(JobResult::Purged(dropped));
    }

    pub(crate) fn on_latest_seal(&mut self, through: Timestamp) {
        self.latest_seal.raise(through);
    }

    /// Sends the latest seal on a new link.
    pub(crate) fn send_latest_seal(&self, link: LinkId, protocol: u16, out: &mut Effects) {
        let message = self.latest_seal.message().filter(|_| protocol >= PROTOCOL_ORDER);
        out.sends.extend(message.map(|message| (link, message)));
    }

    /// Sends the latest seal on all links if it has risen.
    pub(crate) fn flush_latest_seal(&mut self, cx: &mut Context) {
        if let Some(update) = self.latest_seal.take_update() {
            cx.out.sends.extend(cx.peers.links().speaking(PROTOCOL_ORDER).map(|link| (link, update.clone())));
        }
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
