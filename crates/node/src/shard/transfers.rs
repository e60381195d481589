//! Pulls whole buckets: those that move to this node, and all of them after its disk was replaced.
//!
//! Invariants:
//! - a bucket is complete when it was pulled from *every* other replica that is not lost, and that is durable here: a write
//!   acknowledged at ONE may be on any of them;
//! - a move that has no [room](crate::headroom) stays begun, and is pulled again when there is room;
//! - a transfer begins again when its partition changes;
//! - where keyspaces share a layout, their [inventory](crate::inventories) is pulled first, and adds the buckets that are in use;
//! - a complete bucket refuses the same late writes as its sources, whose tombstones may be purged; until then it refuses
//!   all that may be late;
//! - incomplete replicas are pulled last, and only by each other: records that the complete ones have purged do not come back.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_antientropy::{AntiEntropy, PullScope, Pulled, Source};
use quorate_membership::{Placement, Topology};
use quorate_store::log::PartitionMark;
use quorate_types::{
    BucketId, KeyedRecord, Mono, NodeId, Now, PartitionId, Refusal, Timestamp, crash_point, mutant,
};
use quorate_wire::{PROTOCOL_ORDER, Purpose};

use super::Shard;
use crate::effects::Effects;
use crate::inventories::{self, Inventories, is_inventory, placed};

/// The ticket of a seal that nobody waits for.
const NOBODY: u64 = 0;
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
    Complete,
}

#[derive(Debug)]
struct Transfer {
    /// The epoch in which its partition had last changed when it began.
    changed: u64,
    phase: Phase,
    sources: BTreeMap<NodeId, SourceReplica>,
    /// Up to when the complete replicas refuse late writes, and have purged.
    sealed: Timestamp,
    purged: Timestamp,
    votes_purged: Timestamp,
}

impl Transfer {
    fn new(topology: &Topology, keyspace: Placement<'_>, partition: PartitionId, node: NodeId) -> Transfer {
        let replicas = keyspace.replicas(partition);
        let sources = replicas.iter().filter(|other| **other != node && !topology.is_lost(**other));
        let mut sources: BTreeMap<_, _> = sources.map(|other| (*other, SourceReplica::default())).collect();
        let phase = if replicas.contains(&node) { Phase::Pulling } else { Phase::New };
        mutant!(FinishWithoutPull if phase == Phase::New => sources.clear());
        Transfer {
            changed: keyspace.changed(partition),
            phase,
            sources,
            sealed: Timestamp(0),
            purged: Timestamp(0),
            votes_purged: Timestamp(0),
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

    fn are_all_incomplete(&self) -> bool {
        self.sources.values().all(|other| other.refusals >= BEHIND_AFTER)
    }
}

/// The buckets being pulled, and those that wait for the step that ends their move.
#[derive(Debug, Default)]
pub(super) struct Transfers {
    buckets: BTreeMap<BucketId, Transfer>,
    /// How many of them are not complete, for each [root](Inventories::root) that has any.
    pending: BTreeMap<BucketId, usize>,
    /// Those by which they were planned.
    inventories: Inventories,
    due: Mono,
}

impl Transfers {
    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Whether a bucket must still be pulled, or its inventory may yet show that.
    pub(super) fn is_pending(&self, bucket: BucketId) -> bool {
        let phase = || self.phase(bucket).or_else(|| self.phase(self.inventories.covering(bucket)?));
        !self.is_empty() && phase().is_some_and(|phase| phase != Phase::Complete)
    }

    /// Whether a partition was pulled in all keyspaces of a layout.
    pub(super) fn is_complete(&self, layout: Placement<'_>, partition: PartitionId) -> bool {
        let root = self.inventories.root(layout.id(), partition);
        self.buckets.contains_key(&root) && !self.pending.contains_key(&root)
    }

    fn insert(&mut self, bucket: BucketId, transfer: Transfer) {
        if transfer.phase != Phase::Complete {
            *self.pending.entry(self.inventories.root(bucket.keyspace, bucket.partition)).or_default() += 1;
        }
        self.buckets.insert(bucket, transfer);
    }

    fn set_phase(&mut self, bucket: BucketId, phase: Phase) {
        self.buckets.entry(bucket).and_modify(|transfer| transfer.phase = phase);
    }

    fn complete(&mut self, bucket: BucketId) {
        self.set_phase(bucket, Phase::Complete);
        let root = self.inventories.root(bucket.keyspace, bucket.partition);
        if let Some(pending @ 2..) = self.pending.remove(&root) {
            self.pending.insert(root, pending - 1);
        }
    }

    pub(super) fn is_new(&self, bucket: BucketId) -> bool {
        self.phase(bucket) == Some(Phase::New)
    }

    fn phase(&self, bucket: BucketId) -> Option<Phase> {
        self.buckets.get(&bucket).map(|transfer| transfer.phase)
    }
}

impl Shard {
    /// Begins the transfers that the active topology needs, and cancels the others.
    pub(super) fn plan_transfers(&mut self) {
        let (topology, node) = (Arc::clone(self.topology.topology()), self.config.node);
        let (roots, inventories) = (self.roots_to_pull(&topology), self.topology.inventories.clone());
        let old = std::mem::replace(&mut self.transfers, Transfers { inventories, ..Transfers::default() });
        let transfers = &mut self.transfers;
        let are_inventories_valid = old.inventories == transfers.inventories;
        for (bucket, transfer) in old.buckets {
            let layout = roots.get(&transfers.inventories.root(bucket.keyspace, bucket.partition));
            if layout.is_some_and(|layout| layout.changed(bucket.partition) == transfer.changed)
                && (are_inventories_valid || !is_inventory(&topology, bucket))
            {
                transfers.insert(bucket, transfer);
            } else {
                self.repair.machine.cancel_pulls(bucket);
                if transfer.phase != Phase::Complete {
                    self.replica.memory.own.resume_moves();
                }
            }
        }
        for (root, layout) in roots {
            if transfers.phase(root).is_none() {
                transfers.insert(root, Transfer::new(&topology, layout, root.partition, node));
            }
        }
    }

    /// The roots of the partitions that are incomplete in this shard or are moving to it, each with its layout.
    fn roots_to_pull<'a>(&self, topology: &'a Topology) -> BTreeMap<BucketId, Placement<'a>> {
        let (node, inventories) = (self.config.node, &self.topology.inventories);
        let mut roots = BTreeMap::new();
        for layout in inventories.layouts(topology).filter(|_| self.active_topology().is_disk_registered) {
            let lacking =
                self.incomplete_partitions().filter(|partition| layout.replicas(*partition).contains(&node));
            let moving = layout.exchanges().filter(|(_, exchange)| exchange.pulling.contains(&node));
            let own = lacking.chain(moving.map(|(partition, _)| partition)).filter(|one| self.owns(*one));
            roots.extend(own.map(|partition| (inventories.root(layout.id(), partition), layout)));
        }
        roots
    }

    /// Begins the transfers of those `buckets` whose inventory is being pulled.
    pub(super) fn add_transfers(&mut self, buckets: impl Iterator<Item = BucketId>) {
        let (topology, transfers) = (self.topology.topology(), &mut self.transfers);
        for bucket in buckets {
            if transfers.phase(bucket).is_none()
                && transfers.is_pending(bucket)
                && let Some(keyspace) = topology.keyspace(bucket.keyspace)
            {
                let mut transfer = Transfer::new(topology, keyspace, bucket.partition, self.config.node);
                transfer.pull(bucket, &mut self.repair.machine);
                transfers.insert(bucket, transfer);
            }
        }
    }

    /// When the next pulls are due.
    pub(super) fn next_transfer(&self) -> Option<Mono> {
        let has_work = !self.transfers.is_empty()
            || (!self.topology.are_all_readable() && !self.transfers.buckets.is_empty());
        (has_work && !self.is_ending()).then_some(self.transfers.due)
    }

    pub(super) fn continue_transfers(&mut self, now: Now, out: &mut Effects) {
        if self.next_transfer().is_none_or(|due| now.mono < due) {
            return;
        }
        self.transfers.due = now.mono + RETRY;
        let topology = Arc::clone(self.topology.topology());
        let older: Vec<NodeId> = self.links.all_older_than(PROTOCOL_ORDER).collect();
        let (mut pulled, mut unlisted) = (Vec::new(), Vec::new());
        for (&bucket, transfer) in &mut self.transfers.buckets {
            // An older release has no inventories, so all keyspaces are pulled.
            if older.iter().any(|node| transfer.sources.contains_key(node)) && is_inventory(&topology, bucket)
            {
                unlisted.extend(topology.keyspaces().map(|one| BucketId { keyspace: one.id(), ..bucket }));
                transfer.sources.clear();
            }
            let is_move = || !topology.replicas(placed(&topology, bucket)).contains(&self.config.node);
            if !(self.replica.memory.own.are_moves_paused() && is_move()) {
                transfer.pull(bucket, &mut self.repair.machine);
            }
            pulled.extend(transfer.sources.is_empty().then_some(bucket));
        }
        self.add_transfers(unlisted.into_iter());
        for bucket in pulled {
            self.advance_transfer(bucket, out);
        }
    }

    /// A pull has ended.
    pub(super) fn on_source_pulled(&mut self, pulled: Pulled, out: &mut Effects) {
        let Pulled { bucket, from, .. } = pulled;
        let topology = self.topology.topology();
        let is_behind = self.active_topology().behind.contains(bucket.partition)
            && topology.replicas(placed(topology, bucket)).contains(&self.config.node);
        let transfer = self.transfers.buckets.get_mut(&bucket).filter(|_| pulled.scope != PullScope::Settled);
        let Some(transfer) = transfer.filter(|transfer| transfer.sources.contains_key(&from)) else { return };
        if pulled.is_complete {
            crash_point!("transfer.pulled");
            transfer.phase = Phase::Pulling;
            transfer.sealed = transfer.sealed.max(pulled.sealed);
            transfer.purged = transfer.purged.max(pulled.purged);
            transfer.votes_purged = transfer.votes_purged.max(pulled.votes_purged);
            transfer.sources.remove(&from);
            mutant!(CaughtUpFromOne => transfer.sources.clear());
        } else if let Some(other) = transfer.sources.get_mut(&from) {
            let refusals =
                if pulled.is_source_behind && is_behind { other.refusals.saturating_add(1) } else { 0 };
            *other = SourceReplica { is_pulling: false, refusals };
        }
        if transfer.are_all_incomplete() {
            self.advance_transfer(bucket, out);
        }
    }

    /// Takes over the marks of the complete sources, which are all pulled. Without other sources, makes the bucket durable.
    fn advance_transfer(&mut self, bucket: BucketId, out: &mut Effects) {
        let Some(transfer) = self.transfers.buckets.get(&bucket).filter(|_| self.check_log().is_ok()) else {
            return;
        };
        let (BucketId { keyspace, partition }, &Transfer { phase, sealed, purged, votes_purged, .. }) =
            (bucket, transfer);
        let (store, mark) = (&self.replica.store, PartitionMark { keyspace, partition, through: sealed });
        let needs_seal = sealed > store.sealed(keyspace, partition);
        match phase {
            Phase::Syncing(_) => {}
            Phase::Complete => self.report_if_caught_up(partition, out),
            _ if !transfer.sources.is_empty() => {
                if needs_seal {
                    self.seal(mark);
                    self.replica.log.append_seal(mark, NOBODY, &mut out.log);
                }
            }
            _ if sealed.max(votes_purged) == Timestamp(0)
                && store.records_in(bucket) == 0
                && !self.truncations.is_staged(keyspace) =>
            {
                self.complete_transfer(bucket, out);
            }
            _ => {
                if purged > store.purged(keyspace, partition) {
                    self.append_purge(PartitionMark { through: purged, ..mark }, out);
                }
                if votes_purged > self.votes_purged(bucket) {
                    self.promises.are_used = true;
                    self.append_purge(
                        PartitionMark { keyspace: keyspace.for_votes(), partition, through: votes_purged },
                        out,
                    );
                }
                self.transfers.set_phase(bucket, Phase::Syncing(self.replica.log.next_sequence()));
                self.seal(mark);
                self.replica.log.append_transferred(mark, &mut out.log);
            }
        }
    }

    /// The last record of a transfer is durable, possibly of one that was cancelled.
    pub(super) fn on_transfer_durable(&mut self, bucket: BucketId, out: &mut Effects) {
        if self.transfers.phase(bucket) == Some(Phase::Syncing(self.replica.log.applied_through())) {
            crash_point!("transfer.durable");
            self.complete_transfer(bucket, out);
        }
    }

    fn complete_transfer(&mut self, bucket: BucketId, out: &mut Effects) {
        let topology = self.topology.topology();
        if is_inventory(topology, bucket) {
            // What only this node has must become durable too.
            let own = inventories::keyspaces_in_use(&self.replica.store, topology, bucket.partition);
            self.add_transfers(own.into_iter().map(|keyspace| BucketId { keyspace, ..bucket }));
        }
        self.transfers.complete(bucket);
        self.topology.is_report_due |= self.transfers.is_empty();
        self.report_if_caught_up(bucket.partition, out);
    }

    fn report_if_caught_up(&mut self, partition: PartitionId, out: &mut Effects) {
        let is_lacking = |layout: Placement<'_>| {
            layout.replicas(partition).contains(&self.config.node)
                && !self.transfers.is_complete(layout, partition)
        };
        if self.active_topology().behind.contains(partition)
            && !self.topology.inventories.layouts(self.topology.topology()).any(is_lacking)
        {
            self.on_pulled(partition, out);
        }
    }

    /// Refuses, for now, a write that may be below the seal which an incomplete bucket has yet to get. Repairs and changes of
    /// an expiry pass: their value was read just before.
    #[cold]
    pub(super) fn check_unsealed(
        &self,
        now: Now,
        write: &KeyedRecord,
        purpose: Purpose,
    ) -> Result<(), Refusal> {
        let bucket = write.bucket();
        let version = if purpose == Purpose::Hint { write.record.version } else { write.record.newest() };
        let is_incomplete =
            self.transfers.is_pending(bucket) || self.active_topology().behind.contains(bucket.partition);
        if purpose == Purpose::Repair || !is_incomplete {
            return Ok(());
        }
        let replicas = self.topology.topology().replicas(bucket).len();
        if version.timestamp <= self.seal_bound_by_clock(now, replicas) {
            return Err(Refusal::CatchingUp.for_older());
        }
        self.check_latest_seal(version.timestamp)
            .map_err(|why| if purpose == Purpose::Write { why } else { Refusal::CatchingUp.for_older() })
    }
}
