//! Owns the hint logs of a node, and carries out the commands of its shards in batches with one sync each.
//!
//! Invariants:
//! - a hint is stored only when its log is synced;
//! - every `Append` and `ReadPage` gets a result, also if the disk fails;
//! - every shard gets every change of a target's backlog.
//!
//! Hints give way to writes. They take a fifth of the free disk space at most, and are deleted when it runs low. That is
//! safe, because no level counts a hint: repair brings the target the same writes, and no tombstone is purged before that.

mod messages;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_types::{Mono, NodeId, mutant};

use super::DiskContext;
use super::erasures::ErasureTask;
use crate::disk::SpaceLevel;
use crate::error::DiskError;
use crate::hint::{Hint, HintNumber};
use crate::hints::{HintLogs, HintStatus};
pub use messages::{
    HintBacklog, HintCommand, HintDeletion, HintEvent, HintOperation, HintRefusal, HintResult,
};

/// How often the free space is checked while hints wait and no command comes.
const CHECK_EVERY: Duration = Duration::from_millis(100);
/// How often it otherwise looks whether an erasure waits for it.
const CHECK_IDLE_EVERY: Duration = Duration::from_millis(500);

/// The hint logs of a running node.
pub struct HintKeeper {
    logs: HintLogs,
    shards: usize,
    /// The targets whose logs this batch changes, each with the appends of every shard.
    changed: BTreeMap<NodeId, Vec<Appends>>,
    pages: Vec<PageRequest>,
    /// The targets whose logs the erasure in progress is done with.
    erased: BTreeSet<NodeId>,
    events: Vec<HintEvent>,
}

struct PageRequest {
    shard: usize,
    target: NodeId,
    after: HintNumber,
    bytes_max: usize,
}

#[derive(Clone, Copy, Default)]
struct Appends {
    settled: u64,
    refused: u64,
}

impl HintKeeper {
    /// Takes the logs of a node with so many shards. The first events report what these hold.
    pub fn new(logs: HintLogs, shards: usize) -> HintKeeper {
        let (changed, pages, erased, events) = Default::default();
        let mut keeper = HintKeeper { logs, shards, changed, pages, erased, events };
        keeper.report_damaged();
        for status in keeper.logs.status() {
            let (target, backlog) = (status.target, HintBacklog::of(&status));
            keeper.tell_all(|_| HintResult::Found { target, backlog });
            keeper.events.push(HintEvent::Backlog { target, backlog });
        }
        keeper
    }

    /// The logs, to inspect them.
    pub fn logs(&self) -> &HintLogs {
        &self.logs
    }

    /// The logs, to close them.
    pub fn into_logs(self) -> HintLogs {
        self.logs
    }

    /// What has happened since the last call, in order.
    pub fn drain_events(&mut self) -> impl Iterator<Item = HintEvent> {
        self.events.drain(..)
    }

    /// Adds a command of `shard` to the batch that the next step ends.
    pub fn take(&mut self, cx: &DiskContext<'_>, shard: usize, command: HintCommand) {
        match command {
            HintCommand::Append { target, hint } => {
                let stored = self.append(cx, target, &hint);
                let appends = &mut self.batch_for(target)[shard];
                appends.settled += 1;
                appends.refused += u64::from(stored.is_err());
                self.events.push(HintEvent::Appended { target, stored });
            }
            HintCommand::ReadPage { target, after, bytes_max } => {
                self.pages.push(PageRequest { shard, target, after, bytes_max: bytes_max as usize });
            }
            HintCommand::Delivered { target, through } => {
                self.batch_for(target);
                if let Err(failure) = self.logs.delivered(target, through) {
                    self.events.push(HintEvent::Failed {
                        target,
                        operation: HintOperation::Removal,
                        failure,
                    });
                }
            }
        }
    }

    /// Whether the next step syncs the logs.
    pub fn must_sync(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Ends the batch. Then it deletes hints if disk space is low, and does its part of an erasure. Returns when the next step is due
    /// if no command comes.
    pub fn step(&mut self, cx: &DiskContext<'_>) -> Mono {
        if self.must_sync() {
            self.sync();
            self.report_stored();
        }
        for request in std::mem::take(&mut self.pages) {
            self.read_page(cx, &request);
        }
        self.report_damaged();
        if cx.room().level >= SpaceLevel::Low {
            let large = self.logs.status().into_iter().filter(|it| it.bytes > cx.settings.hint_segment_bytes);
            // The event has the error, if there is one.
            large.for_each(|status| drop(self.delete(status.target, HintDeletion::LowSpace)));
        }
        self.erase(cx);
        let is_large = self.logs.bytes() > cx.settings.hint_segment_bytes;
        cx.now.mono + if is_large { CHECK_EVERY } else { CHECK_IDLE_EVERY }
    }

    fn append(&mut self, cx: &DiskContext<'_>, target: NodeId, hint: &Hint) -> Result<(), HintRefusal> {
        // The free space does not include that of the hints, so a quarter of it is a fifth of both.
        let share = cx.room().available_bytes.map_or(u64::MAX, |free| free / 4);
        if self.logs.bytes() + hint.encoded_len() as u64 > share.max(cx.settings.hint_segment_bytes) {
            return Err(HintRefusal::DiskShare);
        }
        self.logs.set_bytes_per_target_max(cx.settings.hint_bytes_per_target_max);
        self.logs.append(target, hint).map(drop).map_err(HintRefusal::Log)
    }

    fn batch_for(&mut self, target: NodeId) -> &mut [Appends] {
        self.changed.entry(target).or_insert_with(|| vec![Appends::default(); self.shards])
    }

    fn sync(&mut self) {
        self.events.push(HintEvent::Synced);
        for (target, synced) in self.logs.sync() {
            if let Err(failure) = synced {
                self.batch_for(target).iter_mut().for_each(|appends| appends.refused = appends.settled);
                self.events.push(HintEvent::Failed { target, operation: HintOperation::Sync, failure });
            }
        }
    }

    fn report_stored(&mut self) {
        for (target, appends) in std::mem::take(&mut self.changed) {
            let backlog = self.status(target).as_ref().map(HintBacklog::of).unwrap_or_default();
            self.events.push(HintEvent::Backlog { target, backlog });
            self.tell_all(|shard| {
                let Appends { settled, refused } = appends[shard];
                HintResult::Stored { target, settled, refused, backlog }
            });
        }
    }

    fn read_page(&mut self, cx: &DiskContext<'_>, request: &PageRequest) {
        let PageRequest { shard, target, after, bytes_max } = *request;
        let result = match cx.space.retry_if_full(cx.wal, || self.logs.page(target, after, bytes_max)) {
            Ok(hints) => HintResult::Page { target, hints },
            Err(failure) => {
                self.events.push(HintEvent::Failed { target, operation: HintOperation::Read, failure });
                HintResult::PageFailed { target }
            }
        };
        self.events.push(HintEvent::Result { shard, result });
    }

    fn report_damaged(&mut self) {
        for damaged in self.logs.take_damaged() {
            let target = damaged.target;
            self.events.push(HintEvent::Damaged(damaged));
            self.report_gone(target);
        }
    }

    /// Called between batches, when all hints are synced and reported.
    fn delete(&mut self, target: NodeId, why: HintDeletion) -> Result<(), DiskError> {
        let (hints, bytes) = self.status(target).map_or((0, 0), |status| (status.taken, status.bytes));
        let deleted = self.logs.discard(target);
        self.events.push(HintEvent::Deleted { target, why, hints, bytes, failure: deleted.clone().err() });
        self.report_gone(target);
        deleted
    }

    fn report_gone(&mut self, target: NodeId) {
        self.tell_all(|_| HintResult::Found { target, backlog: HintBacklog::default() });
        self.batch_for(target);
        self.report_stored();
    }

    /// Does its part of an erasure of deleted values, if one waits for that.
    fn erase(&mut self, cx: &DiskContext<'_>) {
        let task = cx.erasures.lock().task.clone();
        let deleted = match task {
            ErasureTask::EraseHints => Ok(()),
            ErasureTask::DiscardHints => {
                self.unerased().into_iter().try_for_each(|target| self.delete(target, HintDeletion::Erasure))
            }
            ErasureTask::None | ErasureTask::Checkpoint | ErasureTask::Failed(_) => return,
        };
        mutant!(erasure::HintsNotErased => return cx.erasures.lock().end_task(deleted));
        let result = deleted.and_then(|()| self.logs.erase(&mut self.erased));
        if result.is_err() || self.unerased().is_empty() {
            self.erased.clear();
            cx.erasures.lock().end_task(result);
        }
    }

    /// The targets whose pending hints hold up the erasure.
    fn unerased(&self) -> Vec<NodeId> {
        self.logs.targets().into_iter().filter(|target| !self.erased.contains(target)).collect()
    }

    fn status(&self, target: NodeId) -> Option<HintStatus> {
        self.logs.status().into_iter().find(|status| status.target == target)
    }

    fn tell_all(&mut self, result: impl Fn(usize) -> HintResult) {
        self.events.extend((0..self.shards).map(|shard| HintEvent::Result { shard, result: result(shard) }));
    }
}
