//! The thread that owns the hint logs. It carries out the commands of the shards in batches with one sync each.
//!
//! Invariants:
//! - a hint is stored only when its log is synced;
//! - every `Append` and `ReadPage` gets a result, also if the disk fails;
//! - every shard gets every change of a target's backlog.
//!
//! Hints give way to writes. They take a fifth of the free disk space at most, and are deleted when it runs low. That is
//! safe, because no level counts a hint: repair brings the target the same writes, and no tombstone is purged before that.
//!
//! It first reads the logs, while the node already serves. Commands wait until then, and the shards know of no backlog.
//!
//! The queue is bounded by the shards: each has at most twice `hints_pending_max` appends and one page for each target in it,
//! and for a target in another data centre up to `link_outstanding_bytes_max` more.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_http::NodeEvent;
use quorate_node::internal::Event;
use quorate_node::{HintBacklog, HintCommand};
use quorate_store::disk::SpaceLevel;
use quorate_store::hints::{DamagedHints, HintLogs, HintOptions, HintStatus};
use quorate_store::{DiskError, Hint, HintNumber};
use quorate_types::NodeId;
use quorate_types::internal::Limit;
use quorate_wal::Io;
use tracing::{error, warn};

use crate::error::StartError;
use crate::inbox::message::ShardMessage;
use crate::state::NodeState;
use crate::state::erasures::ErasureTask;

/// How often the free space is checked while hints wait and no command comes.
const CHECK_EVERY: Duration = Duration::from_millis(100);
/// How often it otherwise looks whether an erasure waits for it.
const CHECK_IDLE_EVERY: Duration = Duration::from_millis(500);

/// Sends commands to the thread, which ends when the last of these is dropped.
pub(crate) type HintQueue = mpsc::Sender<Commands>;

/// The commands of one tick of a shard.
#[derive(Debug)]
pub(crate) struct Commands {
    pub(crate) shard: usize,
    pub(crate) commands: Vec<HintCommand>,
}

/// The result of opening the logs, when the thread has it.
pub(crate) struct HintsOpening(mpsc::Receiver<Result<(), DiskError>>);

impl HintsOpening {
    /// Blocks until the logs are read and their backlogs are sent to the shards.
    pub(crate) fn wait(self) -> Result<(), StartError> {
        let panicked = |_| StartError::Thread(std::io::ErrorKind::BrokenPipe.into());
        Ok(self.0.recv().map_err(panicked)??)
    }
}

/// The state of the thread.
pub(crate) struct HintThread {
    state: Arc<NodeState>,
    logs: HintLogs,
    batches: mpsc::Receiver<Commands>,
    /// The targets whose logs this batch changes.
    changed: BTreeMap<NodeId, TargetBatch>,
    pages: Vec<PageRequest>,
    /// Targets whose hints are refused; logged once.
    full: BTreeSet<NodeId>,
    /// The size of each target's backlog in the last event about it.
    published: BTreeMap<NodeId, u64>,
    /// The targets whose logs the erasure in progress is done with.
    erased: BTreeSet<NodeId>,
}

#[derive(Debug)]
struct PageRequest {
    shard: usize,
    target: NodeId,
    after: HintNumber,
    bytes_max: usize,
}

/// The appends of one batch for one target, for each shard.
#[derive(Clone, Debug)]
struct TargetBatch {
    shards: Vec<Appends>,
    failed: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Appends {
    taken: u64,
    refused: u64,
}

impl HintThread {
    /// Starts the thread, which opens the logs in `data_dir`. If that fails it ends, and the node must end too.
    pub(crate) fn start(
        state: &Arc<NodeState>,
        io: &Arc<dyn Io>,
        data_dir: &Path,
    ) -> Result<(JoinHandle<()>, HintQueue, HintsOpening), StartError> {
        let ((queue, batches), (report, opened)) = (mpsc::channel(), mpsc::channel());
        let (node, io, dir) = (Arc::clone(state), Arc::clone(io), data_dir.to_owned());
        let run = move || match open(&node, &io, &dir) {
            Ok(logs) => {
                let mut thread = HintThread::new(node, logs, batches);
                thread.report_damaged();
                thread.report_found();
                drop(report.send(Ok(())));
                thread.run();
            }
            Err(failure) => drop(report.send(Err(failure))),
        };
        Ok((state.spawn("hints", run)?, queue, HintsOpening(opened)))
    }

    fn new(state: Arc<NodeState>, logs: HintLogs, batches: mpsc::Receiver<Commands>) -> HintThread {
        let (changed, pages, full, published) =
            (BTreeMap::new(), Vec::new(), BTreeSet::new(), BTreeMap::new());
        HintThread { state, logs, batches, changed, pages, full, published, erased: BTreeSet::new() }
    }

    /// Runs until every shard has dropped its queue. If the node is killed, the logs are not flushed.
    fn run(mut self) {
        loop {
            let wait = if self.logs.bytes() > self.segment_bytes() { CHECK_EVERY } else { CHECK_IDLE_EVERY };
            let first = match self.batches.recv_timeout(wait) {
                Err(RecvTimeoutError::Disconnected) => break,
                received => received.ok(),
            };
            if !self.state.run_state.may_run() && self.state.is_killed() {
                return;
            }
            let bytes_max = self.state.security.policy().config.hints.hints_bytes_per_target_max;
            self.logs.set_bytes_per_target_max(bytes_max.0);
            if let Some(first) = first {
                self.take(first);
            }
            while let Ok(more) = self.batches.try_recv() {
                self.take(more);
            }
            self.finish_batch();
            self.give_way();
            self.erase();
        }
        if self.state.is_killed() {
            return;
        }
        if let Err(failure) = self.logs.close() {
            error!(%failure, "can't close the hint logs; durable hints are kept");
        }
    }

    fn report_found(&mut self) {
        for status in self.logs.status() {
            self.notify_all(|_| Event::HintsFound { target: status.target, backlog: backlog(&status) });
            self.publish(status.target, backlog(&status));
        }
    }

    fn take(&mut self, Commands { shard, commands }: Commands) {
        for command in commands {
            match command {
                HintCommand::Append { target, hint } => self.append(shard, target, &hint),
                HintCommand::ReadPage { target, after, bytes_max } => {
                    self.pages.push(PageRequest { shard, target, after, bytes_max: bytes_max as usize });
                }
                HintCommand::Delivered { target, through } => self.delivered(target, through),
            }
        }
    }

    fn append(&mut self, shard: usize, target: NodeId, hint: &Hint) {
        let stored = self.store(target, hint);
        let appends = &mut self.batch_for(target).shards[shard];
        appends.taken += 1;
        let Err(failure) = stored else {
            self.full.remove(&target);
            return;
        };
        appends.refused += 1;
        self.state.counters.hints_not_stored.increment();
        if self.full.insert(target) {
            warn!(target = %target, %failure, "hints refused; the target will pull these writes from other replicas");
        }
    }

    /// The error is for the log.
    fn store(&mut self, target: NodeId, hint: &Hint) -> Result<(), String> {
        // The free space does not include that of the hints, so a quarter of it is a fifth of both.
        let share = self.state.info.disk_room().available_bytes.map_or(u64::MAX, |free| free / 4);
        if self.logs.bytes() + hint.encoded_len() as u64 > share.max(self.segment_bytes()) {
            self.state.counters.hits.add(Limit::HintsDiskShare);
            return Err("hints take a fifth of the free disk space (hints_disk_share)".to_owned());
        }
        self.logs.append(target, hint).map(drop).map_err(|failure| {
            if matches!(failure, DiskError::HintsFull { .. }) {
                self.state.counters.hits.add(Limit::HintsBytesPerTarget);
            }
            failure.to_string()
        })
    }

    /// A log takes this much space even if it is empty, so fewer hints are neither refused nor deleted.
    fn segment_bytes(&self) -> u64 {
        self.state.info.config.hints.hint_segment_bytes.0
    }

    /// Deletes hints if disk space is low. Called between batches, when all hints are synced and reported.
    fn give_way(&mut self) {
        if self.state.info.disk_room().level < SpaceLevel::Low {
            return;
        }
        let bytes_min = self.segment_bytes();
        for HintStatus { target, taken, bytes, .. } in self.logs.status() {
            if bytes <= bytes_min {
                continue;
            }
            let (name, failure) = (self.state.info.name_of(target), self.logs.discard(target).err());
            let failure = failure.as_ref().map(tracing::field::display);
            warn!(
                target = name,
                bytes,
                failure,
                "hints deleted because disk space is low; repair brings their writes to the target"
            );
            self.state.counters.hits.add_many(Limit::HintsDiskShare, taken);
            self.report_discarded(target);
        }
    }

    fn report_discarded(&mut self, target: NodeId) {
        self.notify_all(|_| Event::HintsFound { target, backlog: HintBacklog::default() });
        self.batch_for(target);
        self.report_stored();
    }

    /// Does its part of an erasure of deleted values, if one waits for that. Called between batches.
    fn erase(&mut self) {
        let task = self.state.storage.erasures.lock().task.clone();
        let discarded = match task {
            ErasureTask::EraseHints => Ok(()),
            ErasureTask::DiscardHints => {
                self.unerased().into_iter().try_for_each(|target| self.discard(target))
            }
            ErasureTask::None | ErasureTask::Checkpoint | ErasureTask::Failed(_) => return,
        };
        let result = discarded.and_then(|()| self.logs.erase(&mut self.erased));
        if result.is_err() || self.unerased().is_empty() {
            self.erased.clear();
            self.state.storage.erasures.lock().end_task(result);
        }
    }

    /// The targets whose pending hints hold up the erasure.
    fn unerased(&self) -> Vec<NodeId> {
        self.logs.targets().into_iter().filter(|target| !self.erased.contains(target)).collect()
    }

    fn discard(&mut self, target: NodeId) -> Result<(), DiskError> {
        let discarded = self.logs.discard(target);
        warn!(
            target = self.state.info.name_of(target),
            "hints deleted because they may have deleted values; repair brings their writes to the target"
        );
        self.report_discarded(target);
        discarded
    }

    fn delivered(&mut self, target: NodeId, through: HintNumber) {
        self.batch_for(target);
        if let Err(failure) = self.logs.delivered(target, through) {
            warn!(target = %target, %failure, "can't remove delivered hints; they will be delivered again");
        }
    }

    fn batch_for(&mut self, target: NodeId) -> &mut TargetBatch {
        let shards = self.state.inboxes.len();
        let none = || TargetBatch { shards: vec![Appends::default(); shards], failed: false };
        self.changed.entry(target).or_insert_with(none)
    }

    /// Syncs the logs, then reports the results.
    fn finish_batch(&mut self) {
        if !self.changed.is_empty() {
            self.sync();
            self.report_stored();
        }
        for request in std::mem::take(&mut self.pages) {
            self.send_page(&request);
        }
        self.report_damaged();
    }

    fn report_damaged(&mut self) {
        for DamagedHints { target, moved_to, problem, .. } in self.logs.take_damaged() {
            self.state.counters.hint_logs_damaged.increment();
            error!(
                target = self.state.info.name_of(target),
                problem,
                moved_to = %moved_to.display(),
                "a hint log is damaged and was set aside: repair brings its writes to the target. Check the disk; the moved \
                 files can be deleted"
            );
            self.notify_all(|_| Event::HintsFound { target, backlog: HintBacklog::default() });
            self.batch_for(target);
        }
        if !self.changed.is_empty() {
            self.report_stored();
        }
    }

    fn sync(&mut self) {
        self.state.counters.hint_batches.increment();
        for (target, synced) in self.logs.sync() {
            if let Err(failure) = synced {
                error!(target = %target, %failure, "hint sync failed; hints discarded");
                self.batch_for(target).failed = true;
            }
        }
    }

    fn report_stored(&mut self) {
        let backlogs: BTreeMap<_, _> = self.logs.status().iter().map(|s| (s.target, backlog(s))).collect();
        for (target, batch) in std::mem::take(&mut self.changed) {
            let backlog = backlogs.get(&target).copied().unwrap_or_default();
            self.publish(target, backlog);
            self.notify_all(|shard| {
                let Appends { taken: settled, refused } = batch.shards[shard];
                let refused = if batch.failed { settled } else { refused };
                Event::HintsStored { target, settled, refused, backlog }
            });
        }
    }

    /// Publishes an event if the backlog has begun, doubled, halved or ended since the last one. An event for each batch would be
    /// one every millisecond.
    fn publish(&mut self, target: NodeId, HintBacklog { durable, bytes, .. }: HintBacklog) {
        let last = self.published.entry(target).or_default();
        let same =
            durable == *last || durable != 0 && *last != 0 && durable < *last * 2 && durable > *last / 2;
        if same {
            return;
        }
        *last = durable;
        let target = self.state.info.name_of(target);
        self.state.events.publish(&NodeEvent::HintBacklog { target, durable, bytes });
    }

    fn send_page(&mut self, request: &PageRequest) {
        let PageRequest { shard, target, after, bytes_max } = *request;
        let event = match self.state.info.retry_if_full(|| self.logs.page(target, after, bytes_max)) {
            Ok(hints) => Event::HintPage { target, hints },
            Err(failure) => {
                error!(target = %target, %failure, "can't read hints; they are unchanged, and it is tried again");
                Event::HintPageFailed { target }
            }
        };
        self.notify(shard, event);
    }

    fn notify_all(&self, event: impl Fn(usize) -> Event) {
        (0..self.state.inboxes.len()).for_each(|shard| self.notify(shard, event(shard)));
    }

    fn notify(&self, shard: usize, event: Event) {
        self.state.inboxes[shard].push(ShardMessage::Event(Box::new(event)));
    }
}

/// Opens the logs, on a full disk with the space of the reserve.
fn open(state: &NodeState, io: &Arc<dyn Io>, dir: &Path) -> Result<HintLogs, DiskError> {
    let hints = &state.info.config.hints;
    let options = HintOptions {
        segment_bytes: hints.hint_segment_bytes.0,
        bytes_per_target_max: hints.hints_bytes_per_target_max.0,
    };
    state.info.retry_if_full(|| HintLogs::open(Arc::clone(io), dir, options))
}

fn backlog(status: &HintStatus) -> HintBacklog {
    HintBacklog { durable: status.durable, bytes: status.bytes, oldest_wall_ms: status.oldest_wall_ms }
}
