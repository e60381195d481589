//! Finds out whether this shard is ready for the next step by which a keyspace becomes serial.
//!
//! While the keyspace is *draining*, the shard is ready once its own writes have ended and it has no open promise or unfinished
//! transaction. That spares
//! clients errors, and lets every record be pulled afterwards. While it is *sealed*, the shard sums up its digests.
//!
//! The shards measure at different times, and pulls go on meanwhile. That is safe: a sealed replica gets only what another one has.
//! So if each has reported the same records once, none had any other when it was sealed, and none can get any other. This needs one
//! more rule: a node that restarts during the conversion takes no part in it. It may have lost a record that another replica has
//! pulled from it since that one's report.
//!
//! Invariant: a sealed shard reports only records that survive a loss of power, whatever the sync policy is.

use std::time::Duration;

use quorate_membership::Placement;
use quorate_types::{AsOf, BucketId, Mono, PartitionId, RangeCount, Timestamp, mutant};
use quorate_wire::{Conversion, ConversionReport};

use crate::context::Context;
use crate::replica::LocalReplica;
use crate::requests::Requests;

const MEASURE_EVERY: Duration = Duration::from_millis(10);
/// About a millisecond. Only records that are dead and not yet purged are read.
const RECORDS_PER_STEP: usize = 8_192;

/// The measurements of one epoch.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Survey {
    epoch: u64,
    /// Whether this process has had a topology without a conversion. A topology is on the disk before it is used, so a node that
    /// restarts after its first report begins without that.
    has_seen_beginning: bool,
    /// `None` unless a keyspace is becoming serial.
    due: Option<Mono>,
    /// The next partition of the current pass, and the balance of those before it.
    pass: (u16, u128),
    /// A report that waits until the log has synced the record with this number.
    unsynced: Option<(u64, ConversionReport)>,
    report: Option<ConversionReport>,
}

impl Survey {
    pub(in crate::cluster) fn report(&self) -> Option<ConversionReport> {
        self.report
    }

    pub(in crate::cluster) fn next_timer(&self) -> Option<Mono> {
        self.due
    }

    /// Measures if that is due. Returns whether the report has changed.
    #[inline]
    pub(in crate::cluster) fn poll(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        requests: &Requests,
    ) -> bool {
        let (before, topology) = (self.report, cx.topology.current());
        if self.epoch != topology.epoch() {
            *self = Survey {
                epoch: topology.epoch(),
                has_seen_beginning: self.has_seen_beginning || topology.conversion().is_none(),
                due: topology.conversion().map(|_| Mono(0)),
                ..Survey::default()
            };
        }
        if self.due.is_some_and(|due| due <= cx.now.mono) {
            self.measure(cx, replica, requests);
        }
        if let Some((_, report)) = self.unsynced.take_if(|(last, _)| *last <= replica.log().applied_through())
        {
            self.report = Some(report);
        }
        self.report != before
    }

    #[cold]
    fn measure(&mut self, cx: &mut Context, replica: &mut LocalReplica, requests: &Requests) {
        self.due = Some(cx.now.mono + MEASURE_EVERY);
        let Some((keyspace, state)) = cx.topology.current().conversion() else { return };
        let (id, active) = (keyspace.id(), cx.topology.active());
        let is_settled = active.is_disk_verified
            && replica.has_applied_older_writes()
            && !replica.marks.is_pending(id)
            && !replica.log().has_failed();
        if !is_settled || self.unsynced.is_some() {
            return;
        }
        let mut report = ConversionReport {
            epoch: self.epoch,
            is_incomplete: !self.has_seen_beginning
                || replica.store().is_loading()
                || !active.is_disk_registered
                || !active.behind.is_empty(),
            has_reserved_keys: replica
                .store()
                .reserved()
                .any(|(keyspace, count)| keyspace == id && count > 0),
            ..ConversionReport::default()
        };
        match state {
            _ if report.is_incomplete || report.has_reserved_keys => self.report = Some(report),
            // A runner would take an intent for a value. A late one may arrive after the report of the first step, so both look.
            _ if cx.topology.current().has_transactions()
                && replica.store().unfinished(id).next().is_some() =>
            {
                self.report = None;
            }
            Conversion::Sealed { dead_by, .. } => {
                let Some(balance) = self.balance(cx, replica, keyspace, dead_by) else { return };
                let mark = replica.store().truncation(id).map_or(Timestamp(0), |mark| mark.0);
                (report.balance, report.marks) = (balance, (mark, mark));
                report.newest = replica.newest_timestamp(cx, id).max(mark);
                if self.report != Some(report) {
                    self.unsynced = Some((replica.storage.sync_log(cx), report));
                }
            }
            _ => {
                let mut has_open_promise = replica.votes.has_open_promise(replica.store(), id);
                mutant!(conversion::PromiseOutlivesConversion => has_open_promise = false);
                self.report = (!has_open_promise && !requests.has_writes_in(id)).then_some(report);
            }
        }
    }

    /// Continues the pass over the partitions, and returns its sum at the end.
    ///
    /// The first replica subtracts its digest once for each other replica, and these add theirs. Digests are sums of hashes, so the
    /// total is 0 only if each record is on all replicas.
    fn balance(
        &mut self,
        cx: &Context,
        replica: &LocalReplica,
        keyspace: Placement<'_>,
        dead_by: Timestamp,
    ) -> Option<u128> {
        let (as_of, mut records) = (AsOf::stamped(Timestamp(u64::MAX), dead_by), 0);
        let (next, mut balance) = std::mem::take(&mut self.pass);
        for partition in cx.topology.partitions().filter(|partition| *partition >= PartitionId(next)) {
            if records >= RECORDS_PER_STEP {
                (self.pass, self.due) = ((partition.0, balance), Some(cx.now.mono + MEASURE_EVERY / 10));
                return None;
            }
            let (bucket, replicas) =
                (BucketId { keyspace: keyspace.id(), partition }, keyspace.replicas(partition));
            let weight = match replicas.iter().position(|node| *node == cx.config.node) {
                Some(0) => (replicas.len() as u128 - 1).wrapping_neg(),
                Some(_) => 1,
                None => continue,
            };
            records += replica.store().outline_cost(bucket, as_of);
            let digest = replica.store().outline(bucket, as_of, RangeCount::WHOLE)[0];
            balance = balance.wrapping_add(weight.wrapping_mul(digest.0));
        }
        Some(balance)
    }
}
