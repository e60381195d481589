//! Stops replicas, notices their crashes, and starts them again as an operator or a service manager would.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::Mono;

use super::context::Context;
use super::disks::Disks;
use super::losses::LossKind;
use crate::cluster::DiskEvent;
use crate::history::NodeEventKind;
use crate::observe::RunEvent;
use crate::plan::{Fault, Restart};

/// The name under which a run counts the nodes that stop while the disk of another one is incomplete.
pub(super) const FAILURE_DURING_REFILL: &str = "failure during a refill";

/// How long after a failed start a replica is started again.
const RETRY_START_AFTER: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct Processes {
    pub disks: Disks,
    /// When each stopped replica starts again.
    restarts: BTreeMap<usize, (Mono, Restart)>,
    /// How replicas start again whose crash is planned but has not happened yet.
    planned_restarts: BTreeMap<usize, Restart>,
}

impl Processes {
    pub fn next_timer(&self) -> Option<Mono> {
        self.restarts.values().map(|(at, _)| *at).min()
    }

    /// Sets up a fault that happens at a later operation of a disk. Returns whether `fault` is of that kind.
    pub fn plan_disk_fault(&mut self, cx: &mut Context<'_>, fault: &Fault) -> bool {
        let mut restarting = |node, back| {
            self.planned_restarts.insert(node, back);
            node
        };
        let cluster = &mut cx.cluster;
        match *fault {
            Fault::CutPowerAfter { node, operations, back } => {
                cluster.disk(restarting(node, back)).cut_power_after(operations);
            }
            Fault::CrashAt { node, point, nth, moment, back } => {
                cluster.crash_at(restarting(node, back), point, nth, moment);
            }
            Fault::FailSync { node, syncs, back } => {
                cluster.disk(restarting(node, back)).fail_sync_after(syncs);
            }
            Fault::FailDirSync { node, syncs, back } => {
                cluster.disk(restarting(node, back)).fail_dir_sync_after(syncs);
            }
            Fault::FailWrite { node, writes, back } => {
                cluster.disk(restarting(node, back)).fail_write_after(writes);
            }
            Fault::MisdirectWrite { node, writes } => cluster.disk(node).misdirect_write_after(writes),
            _ => return false,
        }
        true
    }

    /// Applies a fault that changes the data of a disk. Some of these kill the process first.
    pub fn replace_data(&mut self, cx: &mut Context<'_>, fault: &Fault) {
        match *fault {
            Fault::OldDisk { node, .. } if !self.disks.is_saved(node) => return,
            Fault::Wipe { node, back } | Fault::OldDisk { node, back } | Fault::Rot { node, back, .. } => {
                self.kill(cx, node, back);
            }
            _ => {}
        }
        self.disks.change(cx, fault);
    }

    pub fn kill(&mut self, cx: &mut Context<'_>, k: usize, back: Restart) {
        self.stop(cx, k, NodeEventKind::Crash);
        self.restart_later(cx, k, back);
    }

    pub fn cut_power(&mut self, cx: &mut Context<'_>, k: usize, back: Restart) {
        if cx.cluster.is_up(k) {
            self.disks.record_hints(cx, k);
            self.stop(cx, k, NodeEventKind::PowerCut);
            self.restart_later(cx, k, back);
        }
    }

    /// Stops node `k` with a power cut, or else by killing its process.
    fn stop(&mut self, cx: &mut Context<'_>, k: usize, how: NodeEventKind) {
        if cx.running().any(|other| other != k && cx.cluster.replica(other).running().is_refilling()) {
            cx.count(FAILURE_DURING_REFILL);
        }
        if cx.cluster.topology().aside().is_some_and(|aside| !aside.is_away()) {
            cx.count("failure during a return");
        }
        self.disks.before_stop(cx, k);
        if how == NodeEventKind::PowerCut {
            cx.cluster.cut_power(k);
            self.disks.lose_page_cache(cx, k);
        } else {
            cx.cluster.kill(k);
        }
        cx.record_node(k, how);
    }

    fn restart_later(&mut self, cx: &Context<'_>, k: usize, back: Restart) {
        self.restarts.insert(k, (cx.after(back.after_ms), back));
    }

    /// Handles planned crashes and failures of logs that have happened.
    pub fn take_crashes(&mut self, cx: &mut Context<'_>) {
        self.take_disk_events(cx);
        for k in cx.cluster.take_power_losses() {
            let at_point = cx.cluster.take_crash_point(k).is_some();
            cx.count(if at_point { "crashed at a point" } else { "power went in the middle of something" });
            self.disks.lose_page_cache(cx, k);
            cx.record_node(k, NodeEventKind::PowerCut);
            let back = self.planned_restarts.remove(&k).unwrap_or_default();
            self.restart_later(cx, k, back);
        }
        for k in cx.cluster.take_failed() {
            if cx.cluster.is_up(k) && !self.restarts.contains_key(&k) {
                cx.count("log failed");
                cx.record_node(k, NodeEventKind::DiskFailed);
                let back = self.planned_restarts.remove(&k).unwrap_or_default();
                self.restart_later(cx, k, back);
            }
        }
    }

    /// Handles the losses that replicas have found on their disks.
    fn take_disk_events(&mut self, cx: &mut Context<'_>) {
        for (k, event) in cx.cluster.take_disk_events() {
            let is_planned =
                matches!(event, DiskEvent::HintsSetAside) && cx.plan.storage.rotten_hints == Some(k);
            if !is_planned && !self.disks.had_bad_reads(cx, k) {
                cx.fail(format!("n{k} loses data on a sound disk: {event:?}"));
            }
            match event {
                DiskEvent::HintsSetAside => cx.count("hint log set aside"),
                DiskEvent::ValueLost => cx.count("value lost"),
                // docs/operations/storage.md: "It removes the record, as after a lost disk."
                DiskEvent::ValueGivenUp => self.disks.on_loss(cx, k, LossKind::Damaged),
                DiskEvent::LoadFailed(error) => {
                    cx.count("partition not loaded");
                    cx.record_node(k, NodeEventKind::Crash);
                    cx.report(RunEvent::Text(&format!("n{k} stops: {error}")));
                    self.restart_later(cx, k, Restart::default());
                }
            }
        }
    }

    /// Starts the replicas whose time has come.
    pub fn restart_stopped(&mut self, cx: &mut Context<'_>) {
        let now = cx.now();
        for k in cx.nodes() {
            let Some((at, back)) = self.restarts.get(&k).copied().filter(|(at, _)| *at <= now) else {
                continue;
            };
            if cx.cluster.is_up(k) {
                // Its log has failed, so its operator restarts it.
                self.stop(cx, k, if at.0 % 2 == 0 { NodeEventKind::Crash } else { NodeEventKind::PowerCut });
            }
            cx.cluster.set_shards(k, back.shards);
            let upgrade_from_ms = cx.plan.older.as_ref().and_then(|older| older.upgrade_from_ms);
            if upgrade_from_ms.is_some_and(|ms| Duration::from_millis(ms) <= now.since(cx.begin)) {
                cx.cluster.set_protocol(k, cx.plan.cluster.tuning.protocol);
            }
            if let Some(operations) = back.dark_after.filter(|_| !cx.is_quiescent) {
                cx.cluster.disk(k).cut_power_after(operations);
            }
            if back.unseen {
                cx.cluster.hide(k);
            }
            // Every other start finds the damage; after the others, the delivery of the hints does.
            let has_rotten_hints = cx.plan.storage.rotten_hints == Some(k);
            let rots_before = cx.cluster.incarnation(k) % 2 == 1;
            if has_rotten_hints && rots_before {
                cx.cluster.flip_bit_of_hints(k);
            }
            match cx.cluster.try_restart(k) {
                Ok(()) => {
                    self.restarts.remove(&k);
                    self.disks.on_start(cx, k, back);
                    if has_rotten_hints && !rots_before {
                        cx.cluster.flip_bit_of_hints(k);
                    }
                }
                Err(error) => {
                    self.disks.on_failed_start(cx, k, &error);
                    let back = Restart { dark_after: None, ..back };
                    self.restarts.insert(k, (now + RETRY_START_AFTER, back));
                }
            }
        }
    }

    /// Restarts every replica with a corrupt disk after a power cut, so that it finds the corruption. Returns whether there is any.
    pub fn restart_corrupt(&mut self, cx: &mut Context<'_>) -> bool {
        let mut has_found = false;
        for k in cx.nodes() {
            self.disks.note_faults(cx, k);
            if self.disks.is_corrupt(k) && cx.cluster.is_up(k) {
                let back = Restart { shards: cx.cluster.shards(k), ..Restart::default() };
                self.cut_power(cx, k, back);
                has_found = true;
            }
        }
        has_found
    }
}
