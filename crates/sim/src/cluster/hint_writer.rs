//! Writes, syncs and reads the hint logs of one process.
//!
//! It counts the hints that enter the logs, and the shards count what they did with them. The checker compares both, so
//! neither can lose a hint unnoticed.

use std::collections::BTreeMap;

use quorate_node::internal::Event;
use quorate_node::{HintBacklog, HintCommand};
use quorate_store::hints::HintLogs;
use quorate_store::{DiskError, Hint};
use quorate_types::NodeId;

use super::machine::{DiskEvent, Host};
use super::tasks::Work;

pub(crate) struct HintWriter {
    logs: HintLogs,
    unsynced: Vec<HintAppend>,
    /// The hints on disk at the start.
    found: u64,
    /// The hints that were added since.
    taken: u64,
    /// Whether a hint log failed. Then it is unknown which hints are stored.
    has_failed: bool,
    syncs_failed: u64,
}

struct HintAppend {
    target: NodeId,
    shard: usize,
    refused: bool,
}

impl HintWriter {
    pub fn new(logs: HintLogs) -> HintWriter {
        let found = logs.status().iter().map(|status| status.taken).sum();
        HintWriter { logs, unsynced: Vec::new(), found, taken: 0, has_failed: false, syncs_failed: 0 }
    }

    pub fn logs(&self) -> &HintLogs {
        &self.logs
    }

    pub fn syncs_failed(&self) -> u64 {
        self.syncs_failed
    }

    /// How many hints were found at the start and added since, if that is known.
    pub fn counts(&self) -> Option<(u64, u64)> {
        (!self.has_failed).then_some((self.found, self.taken))
    }

    /// The number of durable hints by target.
    pub fn durable(&self) -> BTreeMap<NodeId, u64> {
        self.logs.status().iter().map(|status| (status.target, status.durable)).collect()
    }

    pub fn run(&mut self, host: &mut Host<'_>, shard: usize, command: HintCommand) {
        if let HintCommand::Append { hint, .. } = &command {
            host.occupy_disk(hint.encoded_len());
        }
        let (sync_time, machine) = (host.sync_time(), &mut *host.machine);
        match command {
            HintCommand::Append { target, hint } => {
                let Some(appended) = machine.with_points(|_| self.logs.append(target, &hint)) else { return };
                self.taken += u64::from(appended.is_ok());
                self.has_failed |= !matches!(appended, Ok(_) | Err(DiskError::HintsFull { .. }));
                self.unsynced.push(HintAppend { target, shard, refused: appended.is_err() });
                host.schedule(sync_time, Work::HintsSynced { target });
            }
            HintCommand::ReadPage { target, after, bytes_max } => {
                match machine.with_points(|_| self.logs.page(target, after, bytes_max as usize)) {
                    Some(Ok(hints)) => host.feed(shard, Event::HintPage { target, hints }),
                    Some(Err(_)) => host.feed(shard, Event::HintPageFailed { target }),
                    None => {}
                }
            }
            HintCommand::Delivered { target, through } => {
                // If the disk fails, the hints are delivered again.
                let Some(done) = machine.with_points(|_| self.logs.delivered(target, through)) else {
                    return;
                };
                self.has_failed |= done.is_err();
                self.report_backlog(host, target);
            }
        }
    }

    /// Syncs all hint logs, and tells the shards what became of their hints for `target`.
    pub fn sync(&mut self, host: &mut Host<'_>, target: NodeId) {
        let Some(synced) = host.on_disk(|| self.logs.sync()) else { return };
        for (failed, _) in synced.into_iter().filter(|(_, result)| result.is_err()) {
            self.syncs_failed += 1;
            self.has_failed = true;
            self.unsynced.iter_mut().for_each(|append| append.refused |= append.target == failed);
        }
        let of_target: Vec<_> = self.unsynced.extract_if(.., |append| append.target == target).collect();
        let backlog = self.backlog(target);
        for shard in 0..host.machine.shards() {
            let own = || of_target.iter().filter(|append| append.shard == shard);
            let (settled, refused) = (own().count() as u64, own().filter(|it| it.refused).count() as u64);
            host.feed(shard, Event::HintsStored { target, settled, refused, backlog });
        }
    }

    /// Stores a hint that no shard has asked for, as if it had been there at the start.
    pub fn add(&mut self, host: &mut Host<'_>, target: NodeId, hint: &Hint) {
        self.logs.append(target, hint).expect("the disk works");
        self.logs.sync().into_iter().for_each(|(_, synced)| synced.map(drop).expect("the disk works"));
        self.found += 1;
        self.report_found(host);
    }

    /// Tells the shards about the hints that were found at the start.
    pub fn report_found(&self, host: &mut Host<'_>) {
        for target in self.logs.targets() {
            host.feed_all(|| Event::HintsFound { target, backlog: self.backlog(target) });
        }
    }

    /// Tells the shards about the hint logs that were set aside.
    pub fn report_damaged(&mut self, host: &mut Host<'_>) {
        for damaged in self.logs.take_damaged() {
            self.has_failed = true;
            host.report(DiskEvent::HintsSetAside);
            self.report_backlog(host, damaged.target);
        }
    }

    fn report_backlog(&self, host: &mut Host<'_>, target: NodeId) {
        host.feed_all(|| Event::HintsStored {
            target,
            settled: 0,
            refused: 0,
            backlog: self.backlog(target),
        });
    }

    fn backlog(&self, target: NodeId) -> HintBacklog {
        let status = self.logs.status().into_iter().find(|status| status.target == target);
        status.map_or_else(HintBacklog::default, |status| HintBacklog {
            durable: status.durable,
            bytes: status.bytes,
            oldest_wall_ms: status.oldest_wall_ms,
        })
    }
}
