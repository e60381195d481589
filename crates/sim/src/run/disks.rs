//! Disk faults, and whether they explain what a replica lost.
//!
//! Invariants:
//! - no fault destroys the last intact disk that has the newest topology: no agreement survives that;
//! - a replica that refuses to start from a corrupt disk gets an empty one;
//! - D1: a replica that had applied its whole log has the same records, votes, seals and purges after its restart, except in a
//!   bucket with siblings that it reports as lost;
//! - D2: a replica with a sound disk never finds damage, and after the faults no damage is left;
//! - X2, X3: at each stop and at the end, the slices and ordered indexes of a replica match its records;
//! - a log that ends before what was durable counts as a lost disk if the disk was corrupt or returned old data, because damage
//!   to its last batch looks like a torn write. Otherwise it is a violation. A value that is given up counts as a lost disk too.

use std::collections::{BTreeMap, BTreeSet};

use quorate_node::Shard;
use quorate_store::{DiskError, LostValue};
use quorate_types::{BucketId, NodeId};
use quorate_wal::TailState;
use quorate_wal::testkit::Fired;

use super::context::Context;
use super::losses::LossKind;
use crate::cluster::{Contents, DiskImage, is_run};
use crate::history::NodeEventKind;
use crate::plan::{Fault, Restart};

/// Whether the corruption of a disk can be noticed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Corruption {
    Visible,
    /// Only after a power cut: until then reads are served from the page cache.
    Cached,
}

/// A copy of a disk, which may replace it later.
struct SavedDisk {
    image: DiskImage,
    is_corrupt: bool,
}

/// What a replica had when it stopped.
#[derive(Clone, Debug)]
struct Stopped {
    shards: usize,
    incarnation: u64,
    /// Its durable hints by target.
    hints: BTreeMap<NodeId, u64>,
    /// What it held, if it had applied its whole log.
    contents: Option<Contents>,
}

/// What was done to the disk of each node, and what it must still hold.
#[derive(Default)]
pub(super) struct Disks {
    /// What each replica had when it last stopped.
    stopped: BTreeMap<usize, Stopped>,
    saved: BTreeMap<usize, SavedDisk>,
    /// Disks with flipped bits or a misdirected write.
    corrupt: BTreeMap<usize, Corruption>,
    /// Disks with a misdirected write since their last power cut. A start does not show whether that has done damage.
    misdirected: BTreeSet<usize>,
    /// Disks that ever had flipped bits.
    ever_rotten: BTreeSet<usize>,
    /// Disk faults that are already taken into account.
    known_faults: BTreeMap<usize, Fired>,
    /// Disks that returned old data to a start which then failed. That start may have cut the log.
    stale_in_failed_start: BTreeSet<usize>,
    /// The lost values that the operator has given up.
    pub given_up: Vec<LostValue>,
}

impl Disks {
    pub fn is_corrupt(&self, k: usize) -> bool {
        self.corrupt.contains_key(&k)
    }

    pub fn is_saved(&self, k: usize) -> bool {
        self.saved.contains_key(&k)
    }

    /// Whether `fault` may destroy the only intact disk of a voter that remembers a decided topology.
    ///
    /// docs/operations/failures.md: "An acknowledged write is lost if every disk that had it is emptied or replaced by an older copy."
    pub fn would_erase_epoch(&self, cx: &Context<'_>, fault: &Fault) -> bool {
        let Some(node) = fault.damaged_node() else { return false };
        cx.topologies()
            .voters_that_remember()
            .any(|voters| voters.filter(|k| !self.corrupt.contains_key(k)).eq([node]))
    }

    /// Applies a fault that saves or changes the data of a disk.
    pub fn change(&mut self, cx: &mut Context<'_>, fault: &Fault) {
        match fault {
            Fault::SaveDisk { node } => {
                self.note_faults(cx, *node);
                let saved = SavedDisk {
                    image: cx.cluster.disk_image(*node),
                    is_corrupt: self.corrupt.contains_key(node),
                };
                self.saved.insert(*node, saved);
            }
            Fault::Wipe { node, .. } => self.wipe(cx, *node),
            Fault::OldDisk { node, .. } => {
                let Some(saved) = self.saved.remove(node) else { return };
                cx.cluster.restore_disk(*node, &saved.image);
                if saved.is_corrupt {
                    self.corrupt.insert(*node, Corruption::Visible);
                }
                self.on_loss(cx, *node, LossKind::WentBack);
            }
            Fault::RotRuns { node, bits, place } => {
                cx.cluster.flip_bits_of_runs(*node, *bits, *place);
                self.ever_rotten.insert(*node);
            }
            Fault::Rot { node, bits, .. } | Fault::RotAlive { node, bits } => {
                self.flip_bits(cx, *node, *bits);
            }
            _ => {}
        }
    }

    fn flip_bits(&mut self, cx: &mut Context<'_>, k: usize, bits: u64) {
        cx.cluster.disk(k).rot(bits);
        self.ever_rotten.insert(k);
        // The last batch of a hint log may be lost too: it can't be distinguished from a torn tail.
        self.stopped.remove(&k);
        self.corrupt.insert(k, Corruption::Visible);
    }

    pub fn wipe(&mut self, cx: &mut Context<'_>, k: usize) {
        cx.cluster.wipe_disk(k);
        self.misdirected.remove(&k);
        self.corrupt.remove(&k);
        self.stale_in_failed_start.remove(&k);
        self.on_loss(cx, k, LossKind::Emptied);
    }

    pub fn on_loss(&mut self, cx: &mut Context<'_>, k: usize, kind: LossKind) {
        cx.record_loss(k, kind);
        cx.recorder.forget_copies(k);
        cx.cluster.on_disk_lost(k);
        self.stopped.remove(&k);
    }

    /// Runs `kvctl lost give-up` for node `k`.
    ///
    /// docs/operations/storage.md: "`kvctl lost give-up` deletes the remaining keys that have no other replica"
    pub fn give_up_lost_values(&mut self, cx: &mut Context<'_>, k: usize) {
        let given_up = cx.cluster.give_up_lost_values(k);
        if !given_up.is_empty() {
            cx.add("lost values given up by the operator", given_up.len() as u64);
            self.on_loss(cx, k, LossKind::Damaged);
            self.given_up.extend(given_up);
        }
    }

    /// Takes into account which disk faults happened so far: they say nothing about the next start.
    pub fn note_faults(&mut self, cx: &mut Context<'_>, k: usize) {
        let fired = cx.cluster.disk(k).fired();
        let known = self.known_faults.insert(k, fired).unwrap_or_default();
        if fired.writes_misdirected > known.writes_misdirected {
            self.misdirected.insert(k);
        }
        if self.misdirected.contains(&k) {
            self.corrupt.entry(k).or_insert(Corruption::Cached);
        }
        if self.corrupt.contains_key(&k) {
            self.stopped.remove(&k);
        }
    }

    /// After a power cut of node `k`, the page cache no longer hides corruption.
    pub fn lose_page_cache(&mut self, cx: &mut Context<'_>, k: usize) {
        self.note_faults(cx, k);
        self.misdirected.remove(&k);
        self.corrupt.entry(k).and_modify(|corruption| *corruption = Corruption::Visible);
    }

    fn has_new_stale_reads(&self, cx: &Context<'_>, k: usize) -> bool {
        cx.cluster.disk(k).fired().reads_stale
            > self.known_faults.get(&k).map_or(0, |known| known.reads_stale)
    }

    fn is_visibly_corrupt(&self, k: usize) -> bool {
        self.corrupt.get(&k) == Some(&Corruption::Visible)
    }

    /// Whether a read of the disk of node `k` may ever have failed or returned wrong data.
    pub fn had_bad_reads(&self, cx: &Context<'_>, k: usize) -> bool {
        self.ever_rotten.contains(&k) || had_wrong_data(cx, k) || cx.cluster.disk(k).fired().reads_failed > 0
    }

    /// Records the hint counts of node `k`, which runs, unless its disk is corrupt.
    pub fn record_hints(&mut self, cx: &mut Context<'_>, k: usize) {
        self.note_faults(cx, k);
        if !self.corrupt.contains_key(&k) {
            cx.recorder.record_hints(&cx.cluster, k);
        }
    }

    pub fn before_stop(&mut self, cx: &mut Context<'_>, k: usize) {
        cx.add_counters(k);
        check_slices(cx, k);
        cx.recorder.record_copies(&cx.cluster, k);
        let (shards, incarnation) = (cx.cluster.shards(k), cx.cluster.incarnation(k));
        let contents = cx.cluster.replica(k).running().has_applied_log().then(|| cx.cluster.contents(k));
        self.stopped.insert(k, Stopped { shards, incarnation, contents, hints: cx.cluster.durable_hints(k) });
        self.note_faults(cx, k);
    }

    /// Records the start of node `k`, and checks what it has recovered.
    pub fn on_start(&mut self, cx: &mut Context<'_>, k: usize, back: Restart) {
        cx.count("restarted");
        if self.stopped.get(&k).is_some_and(|stopped| stopped.shards != back.shards) {
            cx.count("number of shards changed");
        }
        let report = cx.cluster.report(k).expect("it has started");
        if matches!(report.tail, TailState::Torn { .. }) {
            cx.count("torn tail cut");
        }
        if cx.cluster.torn_hint_logs(k) > 0 {
            cx.count("torn hint log cut");
        }
        if report.checkpoint > 0 {
            cx.count("checkpoint recovered");
        }
        self.check_log_end(cx, k, report.tail);
        cx.record_node(k, NodeEventKind::Start);
        cx.recorder.record_copies(&cx.cluster, k);
        self.check_recovered(cx, k);
        cx.cluster.check_promises(k);
    }

    /// Handles a failed start of node `k`. After the end of all faults no disk fails any more, but data that was recovered
    /// from wrong reads stays.
    pub fn on_failed_start(&mut self, cx: &mut Context<'_>, k: usize, error: &DiskError) {
        cx.count("recovery interrupted");
        if self.has_new_stale_reads(cx, k) {
            self.stale_in_failed_start.insert(k);
        }
        if cx.cluster.take_crash_point(k).is_some() {
            cx.count("crashed at a point");
        }
        if cx.cluster.restore_power(k) {
            return self.lose_page_cache(cx, k);
        }
        // Not every start reads all of a run.
        let is_in_run = matches!(error, DiskError::Corrupt { path, .. } if is_run(path));
        let is_corrupt = self.is_visibly_corrupt(k)
            || is_in_run && self.ever_rotten.contains(&k)
            || cx.is_quiescent && had_wrong_data(cx, k);
        // docs/operations/storage.md: "a corrupt or missing file that the node needs to start"
        if !is_corrupt {
            if !cx.is_quiescent && has_planned_disk_fault(cx, k) {
                return; // The fault may be over at the next attempt.
            }
            cx.fail(format!("n{k} does not start again: {error}"));
        }
        cx.count("rot refused, disk wiped");
        self.wipe(cx, k);
    }

    /// Checks that the log of node `k`, which has started, has everything that was durable. `tail` is how it ended.
    fn check_log_end(&mut self, cx: &mut Context<'_>, k: usize, tail: TailState) {
        let had_stale_reads = self.stale_in_failed_start.remove(&k) || self.has_new_stale_reads(cx, k);
        let was_corrupt = self.is_visibly_corrupt(k);
        if was_corrupt {
            self.corrupt.remove(&k);
        }
        let is_short = cx.cluster.has_lost_records(k);
        let is_bad = was_corrupt || had_stale_reads;
        if is_bad && (is_short || matches!(tail, TailState::Torn { .. })) {
            cx.count("tail lost with a bad disk");
        }
        if is_bad && is_short {
            // docs/kvctl.md: "damage to its last records looks like a write that a crash interrupted"
            self.on_loss(cx, k, LossKind::Damaged);
        } else if is_short {
            cx.fail(format!("the log of n{k} ends before what was durable when it stopped"));
        }
        self.note_faults(cx, k);
    }

    /// Checks that the records and hints which were durable before a stop are there after the start.
    fn check_recovered(&mut self, cx: &mut Context<'_>, k: usize) {
        let Some(Stopped { incarnation, hints, contents, .. }) = self.stopped.get(&k).cloned() else {
            return;
        };
        if incarnation + 1 != cx.cluster.incarnation(k) {
            return; // It had another incarnation in between.
        }
        if let Some(contents) = contents {
            check_contents(cx, k, &contents);
        }
        let found = cx.cluster.durable_hints(k);
        for (target, before) in hints {
            let now = found.get(&target).copied().unwrap_or(0);
            // docs/operations/storage.md: "It moves the log to `hints/NODE.damaged`"
            if now < before && !cx.cluster.may_have_lost_hints(k) && !had_wrong_data(cx, k) {
                cx.fail(format!(
                    "n{k} had {before} durable hints for {target}, and has {now} after its restart"
                ));
            }
        }
    }
}

/// Checks that node `k`, which has started, has what it had when it stopped.
pub(super) fn check_contents(cx: &mut Context<'_>, k: usize, before: &Contents) {
    let now = cx.cluster.contents(k);
    cx.count("contents compared after a restart");
    // The replay could not merge a write with them.
    // docs/operations/storage.md: "Lost siblings are replaced by the merge of those of all other replicas."
    let differs = |it: &&BucketId| before.get(it) != now.get(it) && !cx.cluster.has_lost_siblings(k, **it);
    if let Some(bucket) = before.keys().chain(now.keys()).find(differs) {
        let (before, now) = (before.get(bucket), now.get(bucket));
        cx.fail(format!("n{k} had {before:?} in {bucket:?}, and has {now:?} after its restart"));
    }
}

/// X2: the slices of each bucket of node `k`, which runs, hold what the store assumes of them.
pub(super) fn check_slices(cx: &mut Context<'_>, k: usize) {
    let process = cx.cluster.replica(k).running();
    let wrong = cx.cluster.invariants().logged().buckets(k).find_map(|(bucket, _)| {
        let why = process.store_of(bucket.partition).check_slices(*bucket).err()?;
        Some(format!("in {bucket:?} of n{k}, {why} (X2)"))
    });
    let stores = cx.cluster.replica(k).shards().iter().map(Shard::store);
    let mut indexes =
        stores.flat_map(|store| cx.plan.cluster.keyspaces.iter().map(move |space| (store, space)));
    let wrong = wrong.or_else(|| {
        indexes.find_map(|(store, space)| {
            let why = store.check_ordered_index(space.id()).err()?;
            Some(format!("in {} of n{k}, {why} (X3)", space.name))
        })
    });
    if let Some(what) = wrong {
        cx.fail(what);
    }
}

/// Whether the disk of node `k` ever returned other data than was written: then its hints can't be counted.
fn had_wrong_data(cx: &Context<'_>, k: usize) -> bool {
    let fired = cx.cluster.disk(k).fired();
    fired.reads_stale > 0 || fired.writes_misdirected > 0
}

/// Whether the plan has a fault that can make the disk of node `k` fail at a start.
fn has_planned_disk_fault(cx: &Context<'_>, k: usize) -> bool {
    cx.plan.faults().any(|(_, fault)| match fault {
        Fault::FailSync { node, .. }
        | Fault::FailWrite { node, .. }
        | Fault::Full { node, .. }
        | Fault::FailReads { node, .. }
        | Fault::StaleReads { node, .. }
        | Fault::FailDirSync { node, .. } => *node == k,
        _ => false,
    })
}
