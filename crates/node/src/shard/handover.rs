//! Buckets that this node holds though it is not their replica: it hands them over and drops them.
//!
//! | bucket | sent to the replicas first |
//! |---|---|
//! | moved away while this node took part | no: it was pulled |
//! | of a dropped keyspace | no |
//! | its move to this node was cancelled: a client may have read a write that only this node got | yes |
//! | found at a start, or moved away while this node or another replica counted as lost | yes |
//! | written as a stand-in, under [`KeyspaceId::for_stand_ins`] | yes, once all replicas are back |
//!
//! Invariants:
//! - a bucket is dropped only after every replica has acknowledged every record; a new write begins that again;
//! - records are sent as hints, which replicas ignore below their seal: an old copy revives nothing;
//! - a page that a replica did not take in full is sent again at half its size, so it passes any limit of the replica;
//! - a step handles about a thousand records, so that requests wait for less than a millisecond.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_coordinator::{Liveness, WriteResult};
use quorate_membership::Topology;
use quorate_store::{Access, Page, Ticket};
use quorate_types::limits::REPLICAS_MAX;
use quorate_types::{
    BucketId, KeyedRecord, KeyspaceId, Mono, NodeId, Now, PageStart, Refusal, Timestamp, crash_point, mutant,
};

use super::Shard;
use crate::effects::Effects;
use crate::log_queue::Waiter;

/// The time between two steps, and after one that failed or found nothing to do.
const STEP: Duration = Duration::from_millis(5);
const RETRY: Duration = Duration::from_millis(500);
/// The size of a step. A record counts once, and once more for each KiB that is sent.
const RECORDS_PER_STEP: usize = 1_024;

#[derive(Clone, Debug, PartialEq)]
enum Phase {
    /// The records from here on must be sent.
    Sending(PageStart),
    /// The replicas have all records, once the writes in flight are acknowledged.
    Sent,
    Dropping,
}

#[derive(Debug)]
struct Surplus {
    phase: Phase,
    /// The last log record that may be a write to it.
    written: u64,
    /// For a stand-in's bucket: no write in it is older.
    oldest: Option<Timestamp>,
    /// The start and the number of records of the last page that was sent, until one of its writes fails.
    last_page: Option<(PageStart, usize)>,
    page_records_max: usize,
}

impl Surplus {
    fn new(phase: Phase, written: u64, oldest: Option<Timestamp>) -> Surplus {
        Surplus { phase, written, oldest, last_page: None, page_records_max: RECORDS_PER_STEP }
    }

    fn on_page_sent(&mut self, page: &Page) {
        let next = page.entries.last().filter(|_| !page.done).map(|(key, _)| PageStart::After(key.clone()));
        if let Phase::Sending(start) =
            std::mem::replace(&mut self.phase, next.map_or(Phase::Sent, Phase::Sending))
        {
            self.last_page = Some((start, page.entries.len()));
        }
    }

    fn on_write_failed(&mut self) {
        if let Some((start, records)) = self.last_page.take() {
            (self.phase, self.page_records_max) = (Phase::Sending(start), records.div_ceil(2).max(1));
        }
    }
}

/// The surplus buckets of a shard.
#[derive(Debug, Default)]
pub(super) struct Handover {
    buckets: BTreeMap<BucketId, Surplus>,
    /// Writes in flight.
    open: usize,
    /// The page that waits for the disk, and its most records.
    fetching: Option<(Ticket, BucketId, usize)>,
    /// The bucket with which the next step begins.
    next: Option<BucketId>,
    due: Mono,
}

impl Handover {
    pub(super) fn len(&self) -> usize {
        self.buckets.len()
    }

    /// The buckets that this node had as a replica.
    pub(super) fn outdated(&self) -> impl Iterator<Item = BucketId> {
        self.buckets.iter().filter(|(_, surplus)| surplus.oldest.is_none()).map(|(bucket, _)| *bucket)
    }

    /// No write that this shard holds as a stand-in is older.
    pub(super) fn oldest(&self) -> Option<Timestamp> {
        self.buckets.values().filter_map(|surplus| surplus.oldest).min()
    }
}

impl Shard {
    /// Finds the surplus buckets of the store at a start.
    pub(super) fn find_surplus(&mut self) {
        let topology = Arc::clone(self.topology.topology());
        let stored: Vec<KeyspaceId> = self.replica.store.stats().map(|(id, _)| id).collect();
        for keyspace in stored.into_iter().filter(|_| topology.is_founded()) {
            let is_of_stand_in = topology.keyspace(keyspace.for_stand_ins()).is_some();
            let is_dropped =
                [keyspace, keyspace.for_stand_ins()].iter().any(|id| topology.dropped().contains(id));
            // A keyspace that was only taken out of the configuration before the founding keeps its data.
            if !is_of_stand_in && !is_dropped && topology.keyspace(keyspace).is_none() {
                continue;
            }
            for bucket in self.partitions().map(|partition| BucketId { keyspace, partition }) {
                if self.is_in_use(bucket) && !topology.is_held_by(bucket, self.config.node) {
                    let phase = if is_dropped { Phase::Sent } else { Phase::Sending(PageStart::First) };
                    self.add_surplus(bucket, phase, is_of_stand_in.then_some(Timestamp(0)));
                }
            }
        }
    }

    /// Finds the buckets that are surplus since the topology `old`; `trusted` is the same, unless this node's disk was in doubt.
    pub(super) fn update_surplus(&mut self, old: &Topology, trusted: Option<&Topology>) {
        let (topology, node) = (Arc::clone(self.topology.topology()), self.config.node);
        self.handover.buckets.retain(|bucket, _| !topology.is_held_by(*bucket, node));
        let unapplied: BTreeSet<BucketId> = self.replica.log.pending_buckets().collect();
        let is_continued = old.is_founded() && topology.epoch_of(old.tag()).is_some();
        // Keyspaces that share a layout in both topologies lose the same partitions.
        let mut lost_by_layouts = BTreeMap::new();
        for keyspace in topology.keyspaces() {
            let before = old.keyspace(keyspace.id()).filter(|_| is_continued);
            let layouts = (keyspace.entry.layout, before.map(|before| before.entry.layout));
            let lost: &Vec<_> = lost_by_layouts.entry(layouts).or_insert_with(|| {
                let may_be_lost = |one| {
                    before.is_none_or(|before| {
                        keyspace.changed(one) > old.epoch() && before.is_held_by(one, node)
                    })
                };
                self.partitions()
                    .filter(|one| may_be_lost(*one) && !keyspace.is_held_by(*one, node))
                    .collect()
            });
            for bucket in lost.iter().map(|&partition| BucketId { keyspace: keyspace.id(), partition }) {
                if self.is_in_use(bucket) || unapplied.contains(&bucket) {
                    let is_sent = before.is_some()
                        && trusted.is_some_and(|old| was_pulled(old, &topology, bucket, node));
                    self.add_surplus(
                        bucket,
                        if is_sent { Phase::Sent } else { Phase::Sending(PageStart::First) },
                        None,
                    );
                } else {
                    self.cancel_repair(bucket);
                }
            }
        }
        for keyspace in topology.dropped().difference(old.dropped()).flat_map(|id| [*id, id.for_stand_ins()])
        {
            for partition in self.partitions() {
                self.add_surplus(BucketId { keyspace, partition }, Phase::Sent, None);
            }
        }
    }

    fn add_surplus(&mut self, bucket: BucketId, phase: Phase, oldest: Option<Timestamp>) {
        self.cancel_repair(bucket);
        let written = self.replica.log.next_sequence() - 1;
        self.handover.buckets.insert(bucket, Surplus::new(phase, written, oldest));
        self.handover.due = Mono(0);
    }

    fn cancel_repair(&mut self, bucket: BucketId) {
        self.repair.machine.cancel_pulls(bucket);
        self.cancel_purge(bucket);
    }

    /// Whether a bucket may have anything.
    fn is_in_use(&self, bucket: BucketId) -> bool {
        let store = &self.replica.store;
        !store.is_loaded(bucket.partition)
            || self.has_votes(bucket)
            || store.records_in(bucket) > 0
            || store.sealed(bucket.keyspace, bucket.partition) > Timestamp(0)
    }

    /// The oldest write that a stand-in accepts: the replicas don't purge beyond what it has reported of this.
    pub(super) fn oldest_for_stand_in(&self, now: Now) -> Timestamp {
        self.seal_bound_by_clock(now, REPLICAS_MAX)
    }

    /// Accepts a write as a stand-in. It must be the next record of the log.
    pub(super) fn stand_in(&mut self, now: Now, write: &KeyedRecord) -> Result<(), Refusal> {
        let (bucket, stamp) = (write.bucket(), write.record.newest().timestamp);
        if stamp < self.oldest_for_stand_in(now) || !self.may_stand_in(write.keyspace) {
            return Err(Refusal::NotReplica);
        }
        self.check_latest_seal(stamp)?;
        let oldest = self.handover.buckets.get(&bucket).and_then(|surplus| surplus.oldest);
        let (phase, written) = (Phase::Sending(PageStart::First), self.replica.log.next_sequence());
        let oldest = Some(oldest.map_or(stamp, |oldest| oldest.min(stamp)));
        self.handover.buckets.insert(bucket, Surplus::new(phase, written, oldest));
        self.counters.stand_in_writes += 1;
        Ok(())
    }

    /// Whether `stored_as` is the stand-ins' number of a sloppy keyspace, and this node is an active member.
    pub(super) fn may_stand_in(&self, stored_as: KeyspaceId) -> bool {
        let topology = self.topology.topology();
        topology.keyspace(stored_as.for_stand_ins()).is_some_and(|keyspace| keyspace.entry.was_sloppy)
            && topology.is_founded()
            && topology.ring().contains(self.config.node)
            && self.active_topology().is_disk_registered
    }

    /// When the next step is due.
    pub(super) fn next_handover(&self) -> Option<Mono> {
        let has_work =
            !self.handover.buckets.is_empty() && self.handover.open == 0 && self.handover.fetching.is_none();
        (has_work && !self.is_ending()).then_some(self.handover.due)
    }

    pub(super) fn continue_handover(&mut self, now: Now, out: &mut Effects) {
        if self.next_handover().is_none_or(|due| now.mono < due) {
            return;
        }
        self.handover.due = now.mono + STEP;
        let may_drop = !self.replica.log.has_failed() && self.active_topology().is_disk_verified;
        let mut buckets: Vec<BucketId> = self.handover.buckets.keys().copied().filter(|_| may_drop).collect();
        let first = buckets.partition_point(|bucket| Some(*bucket) < self.handover.next);
        buckets.rotate_left(first);
        let mut records = 0;
        for bucket in buckets {
            if records >= RECORDS_PER_STEP {
                return self.handover.next = Some(bucket);
            }
            records += self.hand_over(now, bucket, RECORDS_PER_STEP - records, out);
        }
        if records == 0 {
            self.handover.due = now.mono + RETRY;
        }
    }

    /// Sends the page whose values were on disk, if `ticket` is theirs.
    pub(super) fn on_handover_fetched(&mut self, now: Now, ticket: Ticket, out: &mut Effects) {
        if let Some((_, bucket, records_max)) =
            self.handover.fetching.take_if(|(wanted, ..)| *wanted == ticket)
            && !self.replica.log.has_failed()
        {
            self.hand_over(now, bucket, records_max, out);
        }
    }

    /// Sends the next records of a bucket, or drops it. Returns how many records that counts as; 0: it must wait for others.
    fn hand_over(&mut self, now: Now, bucket: BucketId, records_max: usize, out: &mut Effects) -> usize {
        let Some(Surplus { phase, written, oldest, page_records_max, .. }) =
            self.handover.buckets.get(&bucket)
        else {
            return 0;
        };
        let keyspace = if oldest.is_some() { bucket.keyspace.for_stand_ins() } else { bucket.keyspace };
        let (mut phase, records) = (phase.clone(), self.replica.store.records_in(bucket));
        mutant!(DroppedWithoutHandover if oldest.is_some() && phase != Phase::Dropping => phase = Phase::Sent);
        match phase {
            Phase::Dropping => return 0,
            _ if *written > self.replica.log.applied_through() => return usize::from(oldest.is_none()),
            Phase::Sending(start) if records > 0 => {
                let Some(owners) = self.owners_if_ready(bucket, keyspace) else { return 0 };
                return match self.replica.store.get_page(
                    bucket,
                    start.as_deref(),
                    records_max.min(*page_records_max),
                    records_max << 10,
                ) {
                    Access::Ready(Ok(page)) => self.send_page(now, (bucket, keyspace), &owners, page, out),
                    // This node is no replica, so it has no use for a record that it can't send.
                    Access::Ready(Err(lost)) => usize::from(self.give_up_value(&lost)),
                    Access::Pending(ticket) => {
                        self.handover.fetching = Some((ticket, bucket, records_max));
                        records_max
                    }
                };
            }
            _ if self.is_in_use(bucket) => {
                self.handover.buckets.entry(bucket).and_modify(|surplus| surplus.phase = Phase::Dropping);
                self.replica.log.append_drop(bucket, &mut out.log);
                crash_point!("handover.drop_queued");
            }
            _ => self.forget_surplus(bucket),
        }
        records + 1
    }

    /// The nodes that need the records which are stored in `bucket` for `keyspace`, if all of them are up.
    fn owners_if_ready(&self, bucket: BucketId, keyspace: KeyspaceId) -> Option<Vec<NodeId>> {
        let (topology, is_of_stand_in) = (self.topology.topology(), keyspace != bucket.keyspace);
        // A node that was removed as lost keeps what it has: an operator may need it.
        if !is_of_stand_in && topology.is_lost(self.config.node) {
            return None;
        }
        // A stand-in keeps its copy until a lost replica is replaced; an old copy would keep that from beginning.
        let owners = topology.keyspace(keyspace)?.replica_sets(bucket.partition).replicas();
        let owners: Vec<NodeId> =
            owners.filter(|owner| is_of_stand_in || !topology.is_lost(*owner)).collect();
        (!owners.is_empty() && owners.iter().all(|owner| self.peers.is_alive(*owner))).then_some(owners)
    }

    fn send_page(
        &mut self,
        now: Now,
        (bucket, keyspace): (BucketId, KeyspaceId),
        owners: &[NodeId],
        mut page: Page,
        out: &mut Effects,
    ) -> usize {
        self.handover.buckets.entry(bucket).and_modify(|surplus| surplus.on_page_sent(&page));
        // If a majority accepted such a record, the replicas have it; if not, it must not spread without its chain.
        page.entries.retain(|(key, record)| !self.is_of_change(bucket.keyspace, key, record));
        self.handover.open += page.entries.len() * owners.len();
        self.counters.handed_over += page.entries.len() as u64;
        let mut records = 1;
        for (key, record) in page.entries {
            let write = KeyedRecord { keyspace, token: self.topology.ring().token(&key), key, record };
            records += 1 + (write.bytes() >> 10);
            for owner in owners {
                self.deliver(now, *owner, write.clone(), Waiter::Handover(bucket), out);
            }
        }
        records
    }

    /// A record that was sent has a result.
    pub(super) fn on_handed_over(&mut self, now: Now, bucket: BucketId, result: &WriteResult) {
        self.handover.open -= 1;
        let exists = |id: KeyspaceId| self.topology.topology().keyspace(id).is_some();
        if *result != WriteResult::Acked
            && (exists(bucket.keyspace) || exists(bucket.keyspace.for_stand_ins()))
        {
            self.handover.buckets.entry(bucket).and_modify(Surplus::on_write_failed);
            self.handover.due = now.mono + RETRY;
        }
    }

    /// A drop is durable.
    pub(super) fn drop_bucket(&mut self, bucket: BucketId) {
        self.counters.records_dropped += self.replica.store.drop_bucket(bucket) as u64;
        self.siblings.dots.forget(bucket.partition);
        crash_point!("handover.dropped");
        if self.handover.buckets.get(&bucket).is_some_and(|surplus| surplus.phase == Phase::Dropping) {
            self.forget_surplus(bucket);
        }
    }

    fn forget_surplus(&mut self, bucket: BucketId) {
        self.handover.buckets.remove(&bucket);
        self.topology.is_report_due |= self.handover.buckets.is_empty();
    }
}

/// Whether `node` was a replica of the bucket, and no replica lost its disk or was declared lost between two topologies. Then
/// the bucket can have left `node` only by a move that pulled it.
fn was_pulled(old: &Topology, new: &Topology, bucket: BucketId, node: NodeId) -> bool {
    let since = |topology: &Topology, node| topology.member(node).map(|member| member.since);
    let mut replicas = old.replicas(bucket).iter().filter(|one| !old.is_lost(**one));
    replicas.clone().any(|one| *one == node) && replicas.all(|one| since(old, *one) == since(new, *one))
}
