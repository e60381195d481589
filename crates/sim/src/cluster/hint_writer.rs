//! The thread for the hint logs of one process.
//!
//! It counts the hints that enter the logs, and the shards count what they did with them. The checker compares both, so
//! neither can lose a hint unnoticed.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_node::Event;
use quorate_store::hints::HintLogs;
use quorate_store::{DiskError, Hint, HintCommand, HintEvent, HintKeeper, HintOperation, HintRefusal};
use quorate_types::NodeId;

use super::disk_threads::{SharedDisk, Wakeup};
use super::machine::{DiskEvent, Host};
use super::tasks::Work;

pub(crate) struct HintWriter {
    keeper: HintKeeper,
    wakeup: Wakeup,
    /// The hints on disk at the start.
    found: u64,
    /// The hints that were added since.
    taken: u64,
    /// Whether a hint log has failed or was deleted. Then it is unknown which hints are stored.
    has_lost_count: bool,
    pub syncs_failed: u64,
}

impl HintWriter {
    pub fn new(logs: HintLogs, shards: usize) -> HintWriter {
        let found = logs.status().iter().map(|status| status.taken).sum();
        let (keeper, wakeup) = (HintKeeper::new(logs, shards), Wakeup::new(Work::Hints));
        HintWriter { keeper, wakeup, found, taken: 0, has_lost_count: false, syncs_failed: 0 }
    }

    pub fn logs(&self) -> &HintLogs {
        self.keeper.logs()
    }

    pub fn is_syncing(&self) -> bool {
        self.keeper.must_sync()
    }

    /// How many hints were found at the start and added since, if that is known.
    pub fn counts(&self) -> Option<(u64, u64)> {
        (!self.has_lost_count).then_some((self.found, self.taken))
    }

    /// The number of durable hints by target.
    pub fn durable(&self) -> BTreeMap<NodeId, u64> {
        self.logs().status().iter().map(|status| (status.target, status.durable)).collect()
    }

    /// Tells the shards what the logs held at the start.
    pub fn start(&mut self, host: &mut Host<'_>) {
        self.report(host);
        self.wakeup.within(host, Duration::ZERO);
    }

    /// Adds a command to the batch, which ends with its sync.
    pub fn take(&mut self, host: &mut Host<'_>, disk: &SharedDisk, shard: usize, command: HintCommand) {
        if let HintCommand::Append { hint, .. } = &command {
            host.occupy_disk(hint.encoded_len());
        }
        let (cx, was_syncing) = (disk.context(host), self.is_syncing());
        host.machine.with_points(|_| self.keeper.take(&cx, shard, command));
        self.report(host);
        if !was_syncing {
            let takes = if self.is_syncing() { host.sync_time() } else { Duration::ZERO };
            self.wakeup.set(host, cx.now.mono + takes);
        }
    }

    pub fn step(&mut self, host: &mut Host<'_>, disk: &SharedDisk) {
        if !self.wakeup.take_due(host) {
            return;
        }
        let cx = disk.context(host);
        if let Some(due) = host.on_disk(|| self.keeper.step(&cx)) {
            self.report(host);
            self.wakeup.set(host, due);
        }
    }

    /// Stores a hint that no shard has asked for, as if it had been there at the start.
    pub fn add(&mut self, host: &mut Host<'_>, disk: &SharedDisk, target: NodeId, hint: &Hint) {
        let cx = disk.context(host);
        self.keeper.step(&cx);
        self.report(host);
        self.keeper.take(&cx, 0, HintCommand::Append { target, hint: hint.clone() });
        self.keeper.step(&cx);
        self.found += 1;
        for event in self.keeper.drain_events() {
            if let HintEvent::Backlog { target, backlog } = event {
                host.feed_all(|| Event::HintsFound { target, backlog });
            }
        }
    }

    fn report(&mut self, host: &mut Host<'_>) {
        for event in self.keeper.drain_events() {
            match event {
                HintEvent::Result { shard, result } => host.feed(shard, result.into()),
                HintEvent::Appended { stored: Ok(()), .. } => self.taken += 1,
                HintEvent::Appended {
                    stored: Err(HintRefusal::DiskShare | HintRefusal::Log(DiskError::HintsFull { .. })),
                    ..
                }
                | HintEvent::Failed { operation: HintOperation::Read, .. }
                | HintEvent::Synced
                | HintEvent::Backlog { .. } => {}
                HintEvent::Appended { .. } | HintEvent::Deleted { .. } => self.has_lost_count = true,
                HintEvent::Failed { operation, .. } => {
                    self.syncs_failed += u64::from(operation == HintOperation::Sync);
                    self.has_lost_count = true;
                }
                HintEvent::Damaged(_) => {
                    self.has_lost_count = true;
                    host.report(DiskEvent::HintsSetAside);
                }
            }
        }
    }
}
