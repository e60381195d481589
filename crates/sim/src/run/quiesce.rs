//! After the faults: ends them all, restarts every replica, and waits until the hints are delivered.

use std::time::Duration;

use quorate_transport::memory::LinkFaults;
use quorate_types::Level;

use super::Run;
use super::faults::FaultEnd;
use super::recorder::Key;
use super::relays::Relays;
use super::requests::{Intent, Op, READER, WRITER, value};
use crate::clocks::ClockError;
use crate::cluster::ReadRepairPolicy;
use crate::observe::RunEvent;

/// Longest virtual time until all hints are delivered. With the smallest limits that plans have, a page has three
/// hints, and four pages are sent each second.
const DELIVERY_MAX: Duration = Duration::from_mins(5);

/// Slower reads from disk are a fault.
const READ_US_MAX: u64 = 3_000;

/// The beginning of the keys that are first written after the faults.
pub(super) const LAST_KEYS: &str = "last-";

impl Run<'_> {
    pub(super) fn quiesce(&mut self) {
        self.is_quiescent = true;
        self.relays = Relays::default();
        self.report(RunEvent::Quiescence);
        self.cluster.set_all_links(LinkFaults::default());
        for (_, end) in std::mem::take(&mut self.fault_ends) {
            if matches!(end, FaultEnd::Pause(..)) {
                self.end_fault(end);
            }
        }
        self.cluster.heal_all();
        let stalled_until = self.cluster.stalled_until();
        for k in 1..=self.plan.cluster.nodes {
            self.cluster.set_clock(k, ClockError::None);
            self.cluster.clear_disk_faults(k);
            self.cluster.set_index_bytes_max(k, None);
        }
        let mut storage = self.plan.storage;
        storage.read_us_most = storage.read_us_most.min(READ_US_MAX);
        self.cluster.set_storage(storage);
        self.restart_corrupt();
        // A stalled sync does not end earlier because the fault is over.
        let settled = self.cluster.now().mono + Duration::from_secs(8);
        self.run_to(settled.max(stalled_until + Duration::from_secs(3)));
        self.wait_for_sound_runs();
        self.wait_for_hints();
        if self.plan.has_changes() {
            self.wait_until_balanced();
        }
    }

    pub(super) fn wait_for_hints(&mut self) {
        let begun = self.cluster.now().mono;
        while !(1..=self.plan.cluster.nodes).all(|k| {
            self.cluster.is_up(k) && self.cluster.hints_at(k) == 0 && self.cluster.hints_pending(k) == 0
        }) {
            if self.cluster.now().mono >= begun + DELIVERY_MAX {
                let hints = |k| (self.cluster.durable_hints(k), self.cluster.hints_pending(k));
                let left: Vec<_> = (1..=self.plan.cluster.nodes)
                    .map(|k| (k, self.cluster.is_up(k).then(|| hints(k))))
                    .collect();
                return self
                    .violation(None, format!("hints are not delivered after {DELIVERY_MAX:?}: {left:?}"));
            }
            self.run_for(Duration::from_millis(200));
        }
        let took = self.cluster.now().mono.since(begun);
        self.add("milliseconds until hints were delivered", took.as_millis() as u64);
        self.run_for(Duration::from_secs(3));
    }

    /// Reads every key at ALL, so that read repair makes the copies equal. Failed reads are tried twice more and
    /// slower, because they may have hit a limit. Returns the keys whose reads still failed.
    pub(super) fn read_all(&mut self) -> Vec<Key> {
        let mut keys: Vec<Key> = self.recorder.keys.iter().cloned().collect();
        // A background repair may be skipped at a limit without an error, so these are done one at a time.
        let mut spaces = self.plan.cluster.keyspaces.iter();
        let is_background = spaces.any(|space| space.read_repair == ReadRepairPolicy::Background);
        for at_a_time in [if is_background { 1 } else { 16 }, 1, 1] {
            let begin = self.recorder.ops.len();
            for (i, key) in keys.iter().enumerate() {
                let read = Op::new(key.clone(), Level::All, Intent::Get);
                self.send_extra(read, READER, 1 + i % self.plan.cluster.nodes);
                if i % at_a_time == 0 {
                    self.run_for(Duration::from_millis(100));
                }
            }
            self.run_for(Duration::from_secs(4));
            let ops = (begin..).zip(&self.recorder.ops[begin..]);
            let failed = ops.filter(|(at, op)| !op.writes() && !self.recorder.succeeded(*at));
            keys = failed.map(|(_, op)| op.key.clone()).collect();
            if keys.is_empty() {
                break;
            }
        }
        keys
    }

    /// Checks that a write at ALL succeeds through every replica.
    pub(super) fn check_writes(&mut self) {
        for by in 1..=self.plan.cluster.nodes {
            let key = Key { space: 0, name: format!("{LAST_KEYS}{by}") };
            let value = value("last", by as u64, 0);
            let put = Op::new(key.clone(), Level::All, Intent::Put { value, expires: false });
            let op = self.send_extra(put, WRITER, by);
            self.run_for(Duration::from_secs(1));
            if !self.recorder.succeeded(op) {
                let outcome = self.recorder.outcome(op);
                let what = format!("a write at ALL through n{by} fails after the faults: {outcome:?}");
                self.violation(Some(&key), what);
            }
        }
    }
}
