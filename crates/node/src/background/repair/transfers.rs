//! Pulls whole buckets: those that move to this node, all of them after its disk was replaced, and those in which it was set aside.
//!
//! New writes already reach this node while it pulls, so one pass over each source is enough. For example, a partition of
//! n1, n2 and n3 moves from n3 to n4. n4 pulls it from all three, logs their seal, and reports the partition to shard 0
//! once that is durable. Shard 0 then proposes the step that ends the move.
//!
//! Invariants:
//! - a bucket is complete when it was pulled from *every* other replica that is not lost, and that is durable here: a write
//!   acknowledged at ONE may be on any of them. The nearest is pulled first, so remote ones usually only send a digest;
//! - a new disk also waits for an absent replica, until that returns or an operator declares it lost;
//! - a bucket answers local levels once it was pulled from all other replicas of its data centre: a write that such a level must
//!   find is on a majority of those replicas, and so on another one than the lost disk;
//! - without a majority of the members, a new disk can't be registered, so its lost predecessor still counts for the writes that it has
//!   acknowledged. All of those have ended `purge_delay` after the start. The disk then makes *early* transfers, which serve only local
//!   levels and never complete;
//! - a move that has no [room](crate::replica::headroom) stays begun, and is pulled again when there is room;
//! - a transfer begins again when its partition changes;
//! - where keyspaces share a layout, their [inventory](inventories) is pulled first, and adds the buckets that are in use;
//! - a complete bucket refuses the same late writes as its sources, whose tombstones may be purged; until then it refuses
//!   all that may be late;
//! - incomplete replicas are pulled last, and only by each other: records that the complete ones have purged do not come back;
//! - an outdated bucket is pulled only from complete replicas, because only their marks show which of its keys were deleted.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_antientropy::{AntiEntropy, PullScope, Pulled, Source};
use quorate_membership::{Placement, Topology};
use quorate_store::log::PartitionMark;
use quorate_types::{BucketId, Mono, NodeId, PartitionId, Timestamp, crash_point, mutant};
use quorate_wire::Aside;

use super::one_source::OneSource;
use crate::context::Context;
use crate::outcome::Outcome;
use crate::replica::LocalReplica;
use crate::replica::seals::NOBODY;
use crate::topology::ShardTopology;
use crate::topology::inventories::{self, is_inventory, placed};

/// The delay before a failed pull is retried.
const RETRY: Duration = Duration::from_secs(1);

/// After this many refusals an incomplete replica is pulled as it is: a starting node refuses for a moment only.
const BEHIND_AFTER: u8 = 3;

/// A replica from which a bucket must still be pulled.
#[derive(Clone, Copy, Debug, Default)]
struct SourceReplica {
    is_pulling: bool,
    /// How often it refused because it is incomplete.
    refusals: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The bucket is moving here, and no source is pulled yet.
    New,
    Pulling,
    /// It waits for this log record.
    Syncing(u64),
    /// It waits for this log record, and is then pulled again.
    Purging(u64),
    Complete,
}

#[derive(Debug)]
struct Transfer {
    /// The epoch in which its partition had last changed when it began.
    changed: u64,
    /// Whether it began before this disk was registered.
    is_early: bool,
    phase: Phase,
    sources: BTreeMap<NodeId, SourceReplica>,
    /// How many other replicas in this data centre have not given a complete copy yet. `None` if there are none, or the cluster has
    /// only one data centre.
    local_left: Option<usize>,
    /// Up to when the complete replicas refuse late writes, and have purged.
    sealed: Timestamp,
    purged: Timestamp,
    votes_purged: Timestamp,
    /// The lowest purge mark that a source has reported for an [`EarlyPurge`].
    lowest_mark: Timestamp,
    one_source: Option<Box<OneSource>>,
}

impl Transfer {
    fn new(cx: &Context, keyspace: Placement<'_>, partition: PartitionId) -> Transfer {
        let (topology, node) = (cx.topology.current(), cx.config.node);
        let replicas = keyspace.replicas(partition);
        let sources = replicas.iter().filter(|other| **other != node && !topology.is_lost(**other));
        let mut sources: BTreeMap<_, _> = sources.map(|other| (*other, SourceReplica::default())).collect();
        let phase = if replicas.contains(&node) { Phase::Pulling } else { Phase::New };
        mutant!(FinishWithoutPull if phase == Phase::New => sources.clear());
        let is_near = |other: &NodeId| topology.datacenter_of(*other) == topology.datacenter_of(node);
        mutant!(datacenters::PullFromOwnDatacenter if sources.keys().any(is_near) => sources.retain(|other, _| is_near(other)));
        let local = replicas.iter().filter(|other| **other != node && is_near(other)).count();
        Transfer {
            local_left: (local > 0 && topology.has_datacenters()).then_some(local),
            changed: keyspace.changed(partition),
            is_early: !cx.topology.active().is_disk_registered,
            phase,
            sources,
            sealed: Timestamp(0),
            purged: Timestamp(0),
            votes_purged: Timestamp(0),
            lowest_mark: Timestamp(u64::MAX),
            one_source: None,
        }
    }

    /// Starts a pull from each source that has none.
    fn pull(&mut self, bucket: BucketId, machine: &mut AntiEntropy) {
        let source = if self.are_all_incomplete() { Source::Any } else { Source::Complete };
        for (from, other) in self.sources.iter_mut().filter(|(_, other)| !other.is_pulling) {
            other.is_pulling = true;
            machine.pull_everything(bucket, *from, source);
        }
    }

    fn is_pulling(&self) -> bool {
        self.sources.values().any(|other| other.is_pulling)
    }

    fn are_all_incomplete(&self) -> bool {
        !self.is_early && self.sources.values().all(|other| other.refusals >= BEHIND_AFTER)
    }
}

/// After its return was interrupted, a member purges its outdated buckets as far as its sources have, before it pulls any.
///
/// Otherwise the deletions that it takes meanwhile would fill its memory. They would also make all buckets differ, so that each attempt
/// would end at the same place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum EarlyPurge {
    #[default]
    Unneeded,
    Wanted,
    Running,
}

/// The buckets being pulled, and those that wait for the step that ends their move.
#[derive(Debug, Default)]
pub(super) struct Transfers {
    buckets: BTreeMap<BucketId, Transfer>,
    due: Mono,
    /// From when on early transfers may pull.
    early_from: Option<Mono>,
    pub(super) early_purge: EarlyPurge,
}

impl Transfers {
    fn set_phase(&mut self, bucket: BucketId, phase: Phase) {
        self.buckets.entry(bucket).and_modify(|transfer| transfer.phase = phase);
    }

    pub(super) fn is_new(&self, bucket: BucketId) -> bool {
        self.phase(bucket) == Some(Phase::New)
    }

    pub(super) fn one_source(&self, bucket: BucketId) -> Option<&OneSource> {
        self.buckets.get(&bucket)?.one_source.as_deref()
    }

    fn phase(&self, bucket: BucketId) -> Option<Phase> {
        self.buckets.get(&bucket).map(|transfer| transfer.phase)
    }

    /// Begins the transfers that the active topology needs, and cancels the others.
    pub(super) fn plan(&mut self, cx: &Context, replica: &mut LocalReplica, machine: &mut AntiEntropy) {
        let (topology, is_early) = (cx.topology.current(), !cx.topology.active().is_disk_registered);
        let (roots, inventories) = (roots_to_pull(cx, topology), cx.topology.inventories());
        self.due = Mono(0);
        let are_inventories_valid = replica.incoming.reset(inventories);
        for (bucket, transfer) in std::mem::take(&mut self.buckets) {
            let layout =
                roots.get(&inventories.root(bucket.keyspace, bucket.partition)).or(roots.get(&bucket));
            if layout.is_some_and(|layout| layout.changed(bucket.partition) == transfer.changed)
                && transfer.is_early == is_early
                && (are_inventories_valid || !is_inventory(topology, bucket))
            {
                self.insert(replica, bucket, transfer);
            } else {
                machine.cancel_pulls(bucket);
                if transfer.phase != Phase::Complete {
                    replica.memory.headroom_mut().resume_moves();
                }
            }
        }
        for (root, layout) in roots {
            if self.phase(root).is_none() {
                self.insert(replica, root, Transfer::new(cx, layout, root.partition));
            }
        }
    }

    /// Begins the transfers of those `buckets` whose inventory is being pulled.
    pub(super) fn add(
        &mut self,
        cx: &Context,
        replica: &mut LocalReplica,
        machine: &mut AntiEntropy,
        buckets: impl Iterator<Item = BucketId>,
    ) {
        let topology = cx.topology.current();
        for bucket in buckets {
            if self.phase(bucket).is_none()
                && replica.incoming.is_pending(bucket)
                && let Some(keyspace) = topology.keyspace(bucket.keyspace)
            {
                let mut transfer = Transfer::new(cx, keyspace, bucket.partition);
                transfer.pull(bucket, machine);
                self.insert(replica, bucket, transfer);
            }
        }
    }

    /// When the next pulls are due.
    pub(super) fn next_timer(&self, topology: &ShardTopology, replica: &LocalReplica) -> Option<Mono> {
        let has_work =
            !replica.incoming.is_empty() || (!topology.are_all_readable() && !self.buckets.is_empty());
        (has_work && !replica.is_ending()).then_some(self.due)
    }

    pub(super) fn poll(&mut self, cx: &mut Context, replica: &mut LocalReplica, machine: &mut AntiEntropy) {
        if self.next_timer(cx.topology, replica).is_none_or(|due| cx.now.mono < due) {
            return;
        }
        let early_from = *self.early_from.get_or_insert(cx.now.mono + cx.config.repair.purge_delay);
        if !cx.topology.active().is_disk_registered && cx.now.mono < early_from {
            return self.due = early_from;
        }
        self.due = cx.now.mono + RETRY;
        self.poll_early_purge(cx, replica, machine);
        if self.early_purge == EarlyPurge::Running {
            return;
        }
        let topology = cx.topology.current();
        let mut pulled = Vec::new();
        for (&bucket, transfer) in &mut self.buckets {
            let is_move = || !topology.replicas(placed(topology, bucket)).contains(&cx.config.node);
            let headroom = replica.memory.headroom();
            let is_paused =
                (headroom.are_moves_paused() && is_move()) || (headroom.is_refill_paused() && !is_move());
            let has_failed_source = transfer.sources.values().any(|other| !other.is_pulling);
            if let Some(source) = transfer.one_source.as_mut().filter(|_| has_failed_source) {
                source.compare(cx, replica);
            }
            if !is_paused {
                transfer.pull(bucket, machine);
            }
            pulled.extend(transfer.sources.is_empty().then_some(bucket));
        }
        for bucket in pulled {
            self.advance(cx, replica, machine, bucket);
        }
    }

    fn poll_early_purge(&mut self, cx: &Context, replica: &LocalReplica, machine: &mut AntiEntropy) {
        let is_returning = cx.topology.current().aside() == Some(Aside::Returning(cx.config.node));
        if self.early_purge == EarlyPurge::Wanted && is_returning {
            self.early_purge = EarlyPurge::Running;
            for (bucket, transfer) in self.buckets.iter_mut().filter(|it| cx.topology.is_outdated(*it.0)) {
                for (from, other) in &mut transfer.sources {
                    other.is_pulling = true;
                    machine.pull_purge_mark(*bucket, *from);
                }
            }
        }
        // The pulls wait until the purges are applied, so that no deletion keeps a value out and is dropped afterwards.
        if self.early_purge == EarlyPurge::Running
            && !replica.seals.is_purging()
            && !self.buckets.values().any(Transfer::is_pulling)
        {
            self.early_purge = EarlyPurge::Unneeded;
        }
    }

    /// A pull has ended.
    pub(super) fn on_source_pulled(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        machine: &mut AntiEntropy,
        pulled: Pulled,
    ) {
        let Pulled { bucket, from, .. } = pulled;
        let topology = cx.topology.current();
        let is_outdated = cx.topology.is_outdated(bucket);
        let may_accept_incomplete = (cx.topology.active().behind.contains(bucket.partition) && !is_outdated)
            & topology.replicas(placed(topology, bucket)).contains(&cx.config.node);
        let transfer = self.buckets.get_mut(&bucket).filter(|_| pulled.scope != PullScope::Settled);
        let Some(transfer) = transfer.filter(|transfer| transfer.sources.contains_key(&from)) else { return };
        if pulled.scope == PullScope::PurgeMark {
            transfer.sources.insert(from, SourceReplica::default());
            // A failed pull reports zero. Above the mark of any source, a pull from it would neither bring a deletion nor infer it.
            // Up to the lowest mark, the pulls that follow delete what the sources lack, and bring all that they have.
            transfer.lowest_mark = transfer.lowest_mark.min(pulled.purged);
            let (BucketId { keyspace, partition }, through) = (bucket, transfer.lowest_mark);
            let is_new = through > replica.store().purged(keyspace, partition);
            if is_new && !transfer.is_pulling() && replica.storage.check_log().is_ok() {
                let mark = PartitionMark { keyspace, partition, through };
                replica.seals.append_purge(&mut replica.storage, mark, cx.out);
            }
        } else if pulled.is_complete {
            crash_point!("transfer.pulled");
            transfer.phase = Phase::Pulling;
            transfer.sealed = transfer.sealed.max(pulled.sealed);
            transfer.purged = transfer.purged.max(pulled.purged);
            transfer.votes_purged = transfer.votes_purged.max(pulled.votes_purged);
            transfer.sources.remove(&from);
            transfer.one_source = is_outdated.then(|| Box::new(OneSource::new(pulled)));
            // A replica that is lost or incomplete is never counted off: two local disks may have been the whole majority of a write.
            if !cx.topology.is_remote(from) && pulled.scope == PullScope::Everything(Source::Complete) {
                transfer.local_left = transfer.local_left.map(|left| left - 1);
            }
            if transfer.local_left == Some(0) {
                replica.incoming.set_pulled_locally(bucket);
            }
            mutant!(CaughtUpFromOne => transfer.sources.clear());
            mutant!(aside::OneSource if is_outdated => transfer.sources.clear());
            mutant!(aside::SealNotTaken if is_outdated => transfer.sealed = Timestamp(0));
            mutant!(aside::MarkNotTaken if is_outdated => transfer.purged = Timestamp(0));
        } else if let Some(other) = transfer.sources.get_mut(&from) {
            let refusals = if pulled.is_source_behind && may_accept_incomplete {
                other.refusals.saturating_add(1)
            } else {
                0
            };
            *other = SourceReplica { is_pulling: false, refusals };
        }
        if transfer.are_all_incomplete() {
            self.advance(cx, replica, machine, bucket);
        }
    }

    /// Takes over the marks of the complete sources, which are all pulled. Without other sources, makes the bucket durable.
    fn advance(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        machine: &mut AntiEntropy,
        bucket: BucketId,
    ) {
        let may_advance = |transfer: &&Transfer| !transfer.is_early && replica.storage.check_log().is_ok();
        let Some(transfer) = self.buckets.get(&bucket).filter(may_advance) else { return };
        let (BucketId { keyspace, partition }, &Transfer { phase, sealed, purged, votes_purged, .. }) =
            (bucket, transfer);
        let (store, mark) = (replica.store(), PartitionMark { keyspace, partition, through: sealed });
        let needs_seal = sealed > store.sealed(keyspace, partition);
        match phase {
            Phase::Syncing(_) | Phase::Purging(_) => {}
            Phase::Complete => {
                report_if_caught_up(cx, replica, partition);
                self.report_if_returned(cx, bucket);
            }
            _ if !transfer.sources.is_empty() || awaits_absent_replica(cx, bucket) => {
                if needs_seal {
                    replica.seals.append_seal(&mut replica.storage, mark, NOBODY, cx.out);
                }
            }
            _ if sealed.max(votes_purged) == Timestamp(0)
                && store.records_in(bucket) == 0
                && !replica.marks.is_pending(keyspace) =>
            {
                self.complete(cx, replica, machine, bucket);
            }
            _ => {
                let needs_purge = purged > store.purged(keyspace, partition);
                // A deletion that only this copy has kept the older value of the sources out. The purge drops that deletion,
                // and a copy with this mark must not lack the value: the next member to return would take it for deleted.
                let mut is_repeated =
                    needs_purge && cx.topology.is_outdated(bucket) && store.is_due(bucket, purged);
                mutant!(aside::PulledOnce => is_repeated = false);
                if needs_purge {
                    let purge = PartitionMark { through: purged, ..mark };
                    replica.seals.append_purge(&mut replica.storage, purge, cx.out);
                }
                replica.purge_votes_of(bucket, votes_purged, cx.out);
                let phase = if is_repeated { Phase::Purging } else { Phase::Syncing };
                self.set_phase(bucket, phase(replica.log().next_sequence()));
                replica.seals.append_transferred(&mut replica.storage, mark, cx.out);
            }
        }
    }

    /// The last record of a transfer is durable, possibly of one that was cancelled.
    pub(super) fn on_durable(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        machine: &mut AntiEntropy,
        bucket: BucketId,
    ) {
        let (phase, applied) = (self.phase(bucket), replica.log().applied_through());
        if phase == Some(Phase::Syncing(applied)) {
            crash_point!("transfer.durable");
            self.complete(cx, replica, machine, bucket);
        } else if phase == Some(Phase::Purging(applied))
            && let Some(keyspace) = cx.topology.current().keyspace(bucket.keyspace)
        {
            let mut again = Transfer::new(cx, keyspace, bucket.partition);
            again.pull(bucket, machine);
            self.buckets.insert(bucket, again);
        }
    }

    fn complete(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        machine: &mut AntiEntropy,
        bucket: BucketId,
    ) {
        let topology = cx.topology.current();
        if is_inventory(topology, bucket) {
            // What only this node has must become durable too.
            let own = inventories::keyspaces_in_use(replica.store(), topology, bucket.partition);
            self.add(cx, replica, machine, own.into_iter().map(|keyspace| BucketId { keyspace, ..bucket }));
        }
        self.set_phase(bucket, Phase::Complete);
        replica.incoming.complete(bucket);
        if replica.incoming.is_empty() {
            cx.emit(Outcome::Progressed);
        }
        report_if_caught_up(cx, replica, bucket.partition);
        self.report_if_returned(cx, bucket);
    }

    /// Makes the partition of `bucket` readable once it is complete in all keyspaces in which this node is set aside.
    fn report_if_returned(&self, cx: &mut Context, bucket: BucketId) {
        let (topology, node, partition) = (cx.topology.current(), cx.config.node, bucket.partition);
        let is_lacking = |keyspace: Placement<'_>| {
            keyspace.is_set_aside(node)
                && keyspace.replicas(partition).contains(&node)
                && self.phase(BucketId { keyspace: keyspace.id(), partition }) != Some(Phase::Complete)
        };
        // A transfer from before the return does not count, because the others have gone on purging without this node.
        if cx.topology.is_outdated(bucket)
            && topology.aside() == Some(Aside::Returning(node))
            && !topology.keyspaces().any(is_lacking)
        {
            cx.emit(Outcome::CaughtUp(partition));
        }
    }

    fn insert(&mut self, replica: &mut LocalReplica, bucket: BucketId, transfer: Transfer) {
        replica.incoming.insert(bucket);
        let mut is_pulled_locally = transfer.local_left == Some(0);
        mutant!(datacenters::LocalAnswerWithoutPull => is_pulled_locally = true);
        if is_pulled_locally {
            replica.incoming.set_pulled_locally(bucket);
        }
        if transfer.phase == Phase::Complete {
            replica.incoming.complete(bucket);
        }
        self.buckets.insert(bucket, transfer);
    }
}

/// The roots of the partitions that are incomplete in this shard or are moving to it, each with its layout.
///
/// Outdated buckets are added one by one, because an inventory would keep the other keyspaces of its layout waiting too.
fn roots_to_pull<'a>(cx: &Context, topology: &'a Topology) -> BTreeMap<BucketId, Placement<'a>> {
    let (node, inventories) = (cx.config.node, cx.topology.inventories());
    let mut roots = BTreeMap::new();
    let is_registered = cx.topology.active().is_disk_registered;
    let may_pull = is_registered || (topology.is_founded() && topology.has_datacenters());
    for layout in inventories.layouts(topology).filter(|_| may_pull) {
        let behind = cx.topology.active().behind.iter();
        let lacking = behind.filter(|partition| layout.replicas(*partition).contains(&node));
        let moving =
            layout.exchanges().filter(|(_, exchange)| is_registered && exchange.pulling.contains(&node));
        let own = lacking.chain(moving.map(|(partition, _)| partition)).filter(|one| cx.topology.owns(*one));
        roots.extend(own.map(|partition| (inventories.root(layout.id(), partition), layout)));
    }
    if is_registered && topology.aside() == Some(Aside::Returning(node)) {
        let outdated = cx.topology.outdated_buckets();
        roots.extend(outdated.filter_map(|bucket| Some((bucket, topology.keyspace(bucket.keyspace)?))));
    }
    roots
}

/// Whether this node's disk is new, and only a replica that `replace_after` has given up may have some of its writes.
fn awaits_absent_replica(cx: &Context, bucket: BucketId) -> bool {
    mutant!(majorities::AbsentNotAwaited => return false);
    let topology = cx.topology.current();
    let replicas = topology.replicas(placed(topology, bucket));
    cx.topology.active().behind.contains(bucket.partition)
        && replicas.contains(&cx.config.node)
        && cx.awaits_one_of(replicas)
}

fn report_if_caught_up(cx: &mut Context, replica: &LocalReplica, partition: PartitionId) {
    let is_lacking = |layout: Placement<'_>| {
        layout.replicas(partition).contains(&cx.config.node)
            && !replica.incoming.is_complete(layout, partition)
    };
    if cx.topology.active().behind.contains(partition)
        && !cx.topology.inventories().layouts(cx.topology.current()).any(is_lacking)
    {
        cx.emit(Outcome::Pulled(partition));
    }
}
