//! Hands over and drops the buckets that this node holds although it is not their replica.
//!
//! Such a bucket may have the only copy of a write, so it is sent to the replicas first, unless they are known to have it
//! all. For example, n4 accepts a write as a stand-in while n2 is down. When all replicas are back, n4 sends them the
//! bucket page by page, and drops it after the last acknowledgement.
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
use std::time::Duration;

use quorate_coordinator::WriteResult;
use quorate_membership::Topology;
use quorate_store::{Access, Page, Ticket};
use quorate_types::{
    BucketId, KeyedRecord, KeyspaceId, Mono, NodeId, PageStart, PartitionId, Timestamp, crash_point, mutant,
};
use quorate_wire::Purpose;

use super::Job;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::outcome::{JobResult, Outcome};
use crate::peers::Peers;
use crate::replica::LocalReplica;
use crate::topology::ShardTopology;
use crate::waiter::{Mutation, Waiter};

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
pub(crate) struct SurplusBuckets {
    buckets: BTreeMap<BucketId, Surplus>,
    /// Writes in flight.
    open: usize,
    /// The page that waits for the disk, and its most records.
    fetching: Option<(Ticket, BucketId, usize)>,
    /// The bucket with which the next step begins.
    next: Option<BucketId>,
    due: Mono,
}

impl Job for SurplusBuckets {
    fn new(_: &ShardConfig, _: &ShardTopology) -> SurplusBuckets {
        SurplusBuckets::default()
    }

    /// When the next step is due.
    fn next_timer(&self, _: &ShardTopology, _: &Peers, replica: &LocalReplica) -> Option<Mono> {
        let has_work = !self.buckets.is_empty() && self.open == 0 && self.fetching.is_none();
        (has_work && !replica.is_ending()).then_some(self.due)
    }

    fn poll(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        if self.next_timer(cx.topology, cx.peers, replica).is_none_or(|due| cx.now.mono < due) {
            return;
        }
        self.due = cx.now.mono + STEP;
        let may_drop = !replica.log().has_failed() && cx.topology.active().is_disk_verified;
        let mut buckets: Vec<BucketId> = self.buckets.keys().copied().filter(|_| may_drop).collect();
        let first = buckets.partition_point(|bucket| Some(*bucket) < self.next);
        buckets.rotate_left(first);
        let mut records = 0;
        for bucket in buckets {
            if records >= RECORDS_PER_STEP {
                return self.next = Some(bucket);
            }
            records += self.hand_over(cx, replica, bucket, RECORDS_PER_STEP - records);
        }
        if records == 0 {
            self.due = cx.now.mono + RETRY;
        }
    }

    fn on_result(&mut self, cx: &mut Context, replica: &mut LocalReplica, result: &JobResult) {
        match *result {
            JobResult::Started => self.find_surplus(cx, replica),
            JobResult::TopologyReplaced(ref old) if old.topology != *cx.topology.current() => {
                let is_trusted =
                    [old, cx.topology.active()].iter().all(|it| it.is_disk_verified && it.is_disk_registered);
                self.update_surplus(cx, replica, &old.topology, is_trusted.then_some(&old.topology));
            }
            JobResult::StoodIn { bucket, stamp, sequence } => {
                let oldest = self.buckets.get(&bucket).and_then(|surplus| surplus.oldest);
                let oldest = Some(oldest.map_or(stamp, |oldest| oldest.min(stamp)));
                self.buckets.insert(bucket, Surplus::new(Phase::Sending(PageStart::First), sequence, oldest));
            }
            JobResult::Written(Waiter::Surplus(bucket), ref result) => {
                self.on_handed_over(cx, bucket, result);
            }
            JobResult::Fetched(ticket) => self.on_fetched(cx, replica, ticket),
            JobResult::Dropped(bucket)
                if self.buckets.get(&bucket).is_some_and(|it| it.phase == Phase::Dropping) =>
            {
                self.forget_surplus(cx, replica, bucket);
            }
            _ => {}
        }
    }
}

impl SurplusBuckets {
    pub(crate) fn len(&self) -> usize {
        self.buckets.len()
    }

    /// The buckets that this node had as a replica.
    pub(crate) fn outdated(&self) -> impl Iterator<Item = BucketId> {
        self.buckets.iter().filter(|(_, surplus)| surplus.oldest.is_none()).map(|(bucket, _)| *bucket)
    }

    /// No write that this shard holds as a stand-in is older.
    pub(crate) fn oldest(&self) -> Option<Timestamp> {
        self.buckets.values().filter_map(|surplus| surplus.oldest).min()
    }

    /// Finds the surplus buckets of the store at a start.
    fn find_surplus(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        let topology = cx.topology.current();
        let stored: Vec<KeyspaceId> = replica.store().stats().map(|(id, _)| id).collect();
        for keyspace in stored.into_iter().filter(|_| topology.is_founded()) {
            let is_of_stand_in = topology.keyspace(keyspace.for_stand_ins()).is_some();
            let is_dropped =
                [keyspace, keyspace.for_stand_ins()].iter().any(|id| topology.dropped().contains(id));
            forget_if_dropped(cx, replica, keyspace);
            // A keyspace that was only taken out of the configuration before the founding keeps its data.
            if !is_of_stand_in && !is_dropped & topology.keyspace(keyspace).is_none() {
                continue;
            }
            for bucket in cx.topology.partitions().map(|partition| BucketId { keyspace, partition }) {
                if is_in_use(replica, bucket) && !topology.is_held_by(bucket, cx.config.node) {
                    let phase = if is_dropped { Phase::Sent } else { Phase::Sending(PageStart::First) };
                    self.add_surplus(cx, replica, bucket, phase, is_of_stand_in.then_some(Timestamp(0)));
                }
            }
        }
    }

    /// Finds the buckets that are surplus since the topology `old`; `trusted` is the same, unless this node's disk was in doubt.
    fn update_surplus(
        &mut self,
        cx: &mut Context,
        replica: &LocalReplica,
        old: &Topology,
        trusted: Option<&Topology>,
    ) {
        let (topology, node) = (cx.topology.current(), cx.config.node);
        self.buckets.retain(|bucket, _| !topology.is_held_by(*bucket, node));
        let unapplied: BTreeSet<BucketId> = replica.log().pending_buckets().collect();
        let is_continued = old.is_founded() & topology.epoch_of(old.tag()).is_some();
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
                cx.topology
                    .partitions()
                    .filter(|one| may_be_lost(*one) && !keyspace.is_held_by(*one, node))
                    .collect()
            });
            for bucket in lost.iter().map(|&partition| BucketId { keyspace: keyspace.id(), partition }) {
                if is_in_use(replica, bucket) || unapplied.contains(&bucket) {
                    let is_sent = before.is_some()
                        && trusted.is_some_and(|old| was_pulled(old, topology, bucket, node));
                    let phase = if is_sent { Phase::Sent } else { Phase::Sending(PageStart::First) };
                    self.add_surplus(cx, replica, bucket, phase, None);
                } else {
                    cx.notify_jobs(JobResult::MovedAway(bucket));
                }
            }
        }
        for keyspace in topology.dropped().difference(old.dropped()).flat_map(|id| [*id, id.for_stand_ins()])
        {
            for partition in cx.topology.partitions() {
                self.add_surplus(cx, replica, BucketId { keyspace, partition }, Phase::Sent, None);
            }
        }
    }

    fn add_surplus(
        &mut self,
        cx: &mut Context,
        replica: &LocalReplica,
        bucket: BucketId,
        phase: Phase,
        oldest: Option<Timestamp>,
    ) {
        cx.notify_jobs(JobResult::MovedAway(bucket));
        let written = replica.log().next_sequence() - 1;
        self.buckets.insert(bucket, Surplus::new(phase, written, oldest));
        self.due = Mono(0);
    }

    /// Sends the page whose values were on disk, if `ticket` is theirs.
    fn on_fetched(&mut self, cx: &mut Context, replica: &mut LocalReplica, ticket: Ticket) {
        if let Some((_, bucket, records_max)) = self.fetching.take_if(|(wanted, ..)| *wanted == ticket)
            && !replica.log().has_failed()
        {
            self.hand_over(cx, replica, bucket, records_max);
        }
    }

    /// Sends the next records of a bucket, or drops it. Returns how many records that counts as; 0: it must wait for others.
    fn hand_over(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        bucket: BucketId,
        records_max: usize,
    ) -> usize {
        let Some(Surplus { phase, written, oldest, page_records_max, .. }) = self.buckets.get(&bucket) else {
            return 0;
        };
        let keyspace = if oldest.is_some() { bucket.keyspace.for_stand_ins() } else { bucket.keyspace };
        let (mut phase, records) = (phase.clone(), replica.store().records_in(bucket));
        mutant!(DroppedWithoutHandover if oldest.is_some() && phase != Phase::Dropping => phase = Phase::Sent);
        match phase {
            Phase::Dropping => return 0,
            _ if *written > replica.log().applied_through() => return usize::from(oldest.is_none()),
            Phase::Sending(start) if records > 0 => {
                let Some(owners) = owners_if_ready(cx, bucket, keyspace) else { return 0 };
                let limit = records_max.min(*page_records_max);
                return match replica.storage.get_page(bucket, start.as_deref(), limit, records_max << 10) {
                    Access::Ready(Ok(page)) => self.send_page(cx, replica, (bucket, keyspace), &owners, page),
                    // This node is no replica, so it has no use for a record that it can't send.
                    Access::Ready(Err(lost)) => {
                        usize::from(replica.storage.give_up_value(cx.counters, &lost))
                    }
                    Access::Pending(ticket) => {
                        self.fetching = Some((ticket, bucket, records_max));
                        records_max
                    }
                };
            }
            _ if is_in_use(replica, bucket) => {
                self.buckets.entry(bucket).and_modify(|surplus| surplus.phase = Phase::Dropping);
                replica.storage.append_drop(bucket, cx.out);
                crash_point!("handover.drop_queued");
            }
            _ => self.forget_surplus(cx, replica, bucket),
        }
        records + 1
    }

    fn send_page(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        (bucket, keyspace): (BucketId, KeyspaceId),
        owners: &[NodeId],
        mut page: Page,
    ) -> usize {
        self.buckets.entry(bucket).and_modify(|surplus| surplus.on_page_sent(&page));
        // If a majority accepted such a record, the replicas have it; if not, it must not spread without its chain.
        page.entries.retain(|(key, record)| {
            !replica.reader().is_of_change(cx.topology, bucket.keyspace, key, record)
        });
        self.open += page.entries.len() * owners.len();
        cx.counters.handed_over += page.entries.len() as u64;
        let mut records = 1;
        for (key, record) in page.entries {
            let write = KeyedRecord { keyspace, token: cx.topology.ring().token(&key), key, record };
            records += 1 + (write.bytes() >> 10);
            for owner in owners {
                let mutation = Mutation {
                    write: write.clone(),
                    purpose: Purpose::Hint,
                    waiter: Waiter::Surplus(bucket),
                };
                if let Some(result) = replica.deliver(cx, *owner, mutation) {
                    self.on_handed_over(cx, bucket, &result);
                }
            }
        }
        records
    }

    /// A record that was sent has a result.
    fn on_handed_over(&mut self, cx: &Context, bucket: BucketId, result: &WriteResult) {
        self.open -= 1;
        let exists = |id: KeyspaceId| cx.topology.current().keyspace(id).is_some();
        if *result != WriteResult::Acked
            && (exists(bucket.keyspace) || exists(bucket.keyspace.for_stand_ins()))
        {
            self.buckets.entry(bucket).and_modify(Surplus::on_write_failed);
            self.due = cx.now.mono + RETRY;
        }
    }

    fn forget_surplus(&mut self, cx: &mut Context, replica: &mut LocalReplica, bucket: BucketId) {
        self.buckets.remove(&bucket);
        let next = self.buckets.range(BucketId { partition: PartitionId(0), ..bucket }..).next();
        if next.is_none_or(|(next, _)| next.keyspace != bucket.keyspace) {
            forget_if_dropped(cx, replica, bucket.keyspace);
        }
        if self.buckets.is_empty() {
            cx.emit(Outcome::Progressed);
        }
    }
}

/// Frees the tables of a dropped keyspace once they are empty. `stored` is its id, or the one for its stand-ins.
fn forget_if_dropped(cx: &Context, replica: &mut LocalReplica, stored: KeyspaceId) {
    let dropped = cx.topology.current().dropped();
    if let Some(keyspace) = [stored, stored.for_stand_ins()].into_iter().find(|id| dropped.contains(id)) {
        replica.storage.forget_keyspace(keyspace);
    }
}

/// Whether a bucket may have anything.
pub(crate) fn is_in_use(replica: &LocalReplica, bucket: BucketId) -> bool {
    let store = replica.store();
    !store.is_loaded(bucket.partition)
        || replica.votes.has_votes(replica.store(), bucket)
        || store.records_in(bucket) > 0
        || store.sealed(bucket.keyspace, bucket.partition) > Timestamp(0)
}

/// The nodes that need the records which are stored in `bucket` for `keyspace`, if all of them are up.
fn owners_if_ready(cx: &Context, bucket: BucketId, keyspace: KeyspaceId) -> Option<Vec<NodeId>> {
    let (topology, is_of_stand_in) = (cx.topology.current(), keyspace != bucket.keyspace);
    // A node that was removed as lost keeps what it has: an operator may need it.
    if !is_of_stand_in & topology.is_lost(cx.config.node) {
        return None;
    }
    // A stand-in keeps its copy until a lost replica is replaced; an old copy would keep that from beginning.
    let owners = topology.keyspace(keyspace)?.replica_sets(bucket.partition).replicas();
    let owners: Vec<NodeId> = owners.filter(|owner| is_of_stand_in || !topology.is_lost(*owner)).collect();
    (!owners.is_empty() && owners.iter().all(|owner| cx.peers.is_alive(*owner))).then_some(owners)
}

/// Whether `node` was a replica of the bucket, and no replica lost its disk or was declared lost between two topologies. Then
/// the bucket can have left `node` only by a move that pulled it.
fn was_pulled(old: &Topology, new: &Topology, bucket: BucketId, node: NodeId) -> bool {
    let since = |topology: &Topology, node| topology.member(node).map(|member| member.since);
    let mut replicas = old.replicas(bucket).iter().filter(|one| !old.is_lost(**one));
    replicas.clone().any(|one| *one == node) && replicas.all(|one| since(old, *one) == since(new, *one))
}
