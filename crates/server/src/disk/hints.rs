//! The thread that takes the steps of the store's [`HintKeeper`], with all commands that have arrived as one batch.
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
use quorate_store::hints::{DamagedHints, HintLogs, HintOptions};
use quorate_store::{
    DiskError, HintBacklog, HintCommand, HintDeletion, HintEvent, HintKeeper, HintOperation, HintRefusal,
};
use quorate_types::{Limit, NodeId};
use quorate_wal::Io;
use tracing::{error, warn};

use super::context;
use crate::error::StartError;
use crate::inbox::message::ShardMessage;
use crate::release_memory::ThreadMemory;
use crate::state::NodeState;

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

/// What the thread remembers of the events that it has logged and published.
pub(crate) struct HintThread {
    state: Arc<NodeState>,
    /// Targets whose hints are refused; logged once.
    full: BTreeSet<NodeId>,
    /// The size of each target's backlog in the last event about it.
    published: BTreeMap<NodeId, u64>,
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
        let run = move |memory| match open(&node, &io, &dir) {
            Ok(logs) => {
                let mut keeper = HintKeeper::new(logs, node.inboxes.len());
                let mut thread =
                    HintThread { state: node, full: BTreeSet::new(), published: BTreeMap::new() };
                keeper.drain_events().for_each(|event| thread.report(event));
                drop(report.send(Ok(())));
                thread.run(keeper, &batches, memory);
            }
            Err(failure) => drop(report.send(Err(failure))),
        };
        Ok((state.spawn("hints", run)?, queue, HintsOpening(opened)))
    }

    /// Runs until every shard has dropped its queue. If the node is killed, the logs are not flushed.
    fn run(mut self, mut keeper: HintKeeper, batches: &mpsc::Receiver<Commands>, mut memory: ThreadMemory) {
        let mut wait = Duration::ZERO;
        loop {
            let first = match memory.receive(batches, wait) {
                Err(RecvTimeoutError::Disconnected) => break,
                received => received.ok(),
            };
            if !self.state.run_state.may_run() && self.state.shutdown.is_killed() {
                return;
            }
            let cx = context(&self.state);
            for Commands { shard, commands } in first.into_iter().chain(batches.try_iter()) {
                for command in commands {
                    keeper.take(&cx, shard, command);
                }
            }
            wait = keeper.step(&cx).since(cx.now.mono);
            keeper.drain_events().for_each(|event| self.report(event));
        }
        if self.state.shutdown.is_killed() {
            return;
        }
        if let Err(failure) = keeper.into_logs().close() {
            error!(%failure, "can't close the hint logs; durable hints are kept");
        }
    }

    fn report(&mut self, event: HintEvent) {
        let NodeState { counters, info, inboxes, .. } = &*self.state;
        match event {
            HintEvent::Result { shard, result } => {
                inboxes[shard].push(ShardMessage::Event(Box::new(result.into())));
            }
            HintEvent::Appended { target, stored: Ok(()) } => _ = self.full.remove(&target),
            HintEvent::Appended { target, stored: Err(refusal) } => self.report_refusal(target, &refusal),
            HintEvent::Synced => counters.hint_batches.increment(),
            HintEvent::Backlog { target, backlog } => self.publish(target, backlog),
            HintEvent::Deleted { target, why: HintDeletion::LowSpace, hints, bytes, failure } => {
                warn!(
                    target = info.name_of(target),
                    bytes,
                    failure = failure.as_ref().map(tracing::field::display),
                    "hints deleted because disk space is low; repair brings their writes to the target"
                );
                counters.hits.add_many(Limit::HintsDiskShare, hints);
            }
            HintEvent::Deleted { target, why: HintDeletion::Erasure, .. } => warn!(
                target = info.name_of(target),
                "hints deleted because they may have deleted values; repair brings their writes to the target"
            ),
            HintEvent::Damaged(DamagedHints { target, moved_to, problem, .. }) => {
                counters.hint_logs_damaged.increment();
                error!(
                    target = info.name_of(target),
                    problem,
                    moved_to = %moved_to.display(),
                    "a hint log is damaged and was set aside: repair brings its writes to the target. Check the disk; the moved \
                     files can be deleted"
                );
            }
            HintEvent::Failed { target, operation: HintOperation::Sync, failure } => {
                error!(target = %target, %failure, "hint sync failed; hints discarded");
            }
            HintEvent::Failed { target, operation: HintOperation::Removal, failure } => {
                warn!(target = %target, %failure, "can't remove delivered hints; they will be delivered again");
            }
            HintEvent::Failed { target, operation: HintOperation::Read, failure } => {
                error!(target = %target, %failure, "can't read hints; they are unchanged, and it is tried again");
            }
        }
    }

    fn report_refusal(&mut self, target: NodeId, failure: &HintRefusal) {
        let counters = &self.state.counters;
        counters.hints_not_stored.increment();
        match failure {
            HintRefusal::DiskShare => counters.hits.add(Limit::HintsDiskShare),
            HintRefusal::Log(DiskError::HintsFull { .. }) => counters.hits.add(Limit::HintsBytesPerTarget),
            HintRefusal::Log(_) => {}
        }
        if self.full.insert(target) {
            warn!(target = %target, %failure, "hints refused; the target will pull these writes from other replicas");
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
}

/// Opens the logs, on a full disk with the space of the reserve.
fn open(state: &NodeState, io: &Arc<dyn Io>, dir: &Path) -> Result<HintLogs, DiskError> {
    let hints = &state.settings.current().hints;
    let options = HintOptions {
        segment_bytes: hints.hint_segment_bytes.0,
        bytes_per_target_max: hints.hints_bytes_per_target_max.0,
    };
    state.info.retry_if_full(|| HintLogs::open(Arc::clone(io), dir, options))
}
