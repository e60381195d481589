//! What must hold of runs, and of the data that is recovered from them.
//!
//! Invariants:
//! - a replica with a sound disk never finds damage;
//! - after the faults all damage is repaired, unless no other replica has the value. The operator gives up such a value
//!   if it was the only copy, and otherwise replaces the disk;
//! - a replica that had applied its whole log has the same records, seals and purges after its restart.

use std::cmp::Ordering;
use std::time::Duration;

use super::Run;
use crate::cluster::{Contents, DiskEvent, REPAIR_INTERVAL_MS, node_id};
use crate::history::NodeEventKind;
use crate::observe::RunEvent;
use crate::plan::Restart;

/// Longest virtual time until a replica is loaded and repaired. It rewrites a few buckets a second.
const REPAIR_MAX: Duration = Duration::from_mins(2);
/// How long a value that no other replica has may stay unreadable before the disk is replaced.
const REPLACE_AFTER: Duration = Duration::from_secs(8);

impl Run<'_> {
    /// Handles the losses that replicas have found on their disks.
    pub(super) fn take_disk_events(&mut self) {
        for (k, event) in self.cluster.take_disk_events() {
            let is_planned =
                matches!(event, DiskEvent::HintsSetAside) && self.plan.storage.rotten_hints == Some(k);
            if !is_planned && !self.had_bad_reads(k) {
                self.violation(None, format!("n{k} loses data on a sound disk: {event:?}"));
            }
            match event {
                DiskEvent::HintsSetAside => self.count("hint log set aside"),
                DiskEvent::ValueLost => self.count("value lost"),
                DiskEvent::ValueGivenUp => self.disk_lost(k, NodeEventKind::OldDisk),
                DiskEvent::LoadFailed(error) => {
                    self.count("partition not loaded");
                    self.record_node(k, NodeEventKind::Crash);
                    self.report(RunEvent::Text(&format!("n{k} stops: {error}")));
                    self.restart_later(k, Restart::default());
                }
            }
        }
    }

    /// Whether a read of the disk of node `k` may ever have failed or returned wrong data.
    fn had_bad_reads(&self, k: usize) -> bool {
        self.ever_rotten.contains(&k) || self.had_wrong_data(k) || self.cluster.fired(k).reads_failed > 0
    }

    /// Checks that node `k`, which has started, has what it had when it stopped.
    pub(super) fn check_contents(&mut self, k: usize, before: &Contents) {
        let now = self.cluster.contents(k);
        self.count("contents compared after a restart");
        if let Some(bucket) = before.keys().chain(now.keys()).find(|it| before.get(it) != now.get(it)) {
            let (before, now) = (before.get(bucket), now.get(bucket));
            self.violation(
                None,
                format!("n{k} had {before:?} in {bucket:?}, and has {now:?} after its restart"),
            );
        }
    }

    /// Scrubs all runs, and waits until every replica is loaded and its damage is repaired.
    pub(super) fn wait_for_sound_runs(&mut self) {
        let (nodes, mut scrubbed) = (self.plan.cluster.nodes, vec![None; self.plan.cluster.nodes + 1]);
        let mut begun = self.cluster.now().mono;
        loop {
            for k in (1..=nodes).filter(|k| self.cluster.is_up(*k)).collect::<Vec<_>>() {
                if scrubbed[k].replace(self.cluster.incarnation(k)) != Some(self.cluster.incarnation(k)) {
                    self.cluster.scrub(k);
                }
                self.give_up_lost_values(k);
                if self.cluster.has_damage(k) {
                    if !self.had_bad_reads(k) {
                        return self.violation(None, format!("n{k} has a damaged run on a sound disk"));
                    }
                    self.cluster.begin_checkpoint(k);
                }
            }
            let mut unsound = (1..=nodes).filter(|k| !self.is_sound(*k));
            let Some(first) = unsound.clone().next() else { return };
            let waited = self.cluster.now().mono.since(begun);
            if let Some(k) = unsound.find(|k| waited >= REPLACE_AFTER && self.is_beyond_repair(*k)) {
                self.count("value lost on all replicas, disk wiped");
                self.kill(k, Restart::default());
                self.wipe(k);
                self.run_for(REPLACE_AFTER);
                begun = self.cluster.now().mono;
            } else if waited >= REPAIR_MAX {
                let lost = self.cluster.lost_values(first);
                let what =
                    format!("n{first} is not loaded and repaired after {REPAIR_MAX:?}; lost: {lost:?}");
                return self.violation(None, what);
            }
            self.run_for(Duration::from_millis(200));
        }
    }

    fn is_sound(&self, k: usize) -> bool {
        let cluster = &self.cluster;
        cluster.is_up(k)
            && !cluster.is_loading(k)
            && !cluster.has_damage(k)
            && cluster.lost_values(k).is_empty()
    }

    /// Whether node `k` has lost a value that it can neither restore nor give up. Only anti-entropy brings a newer one, and
    /// only to a member.
    fn is_beyond_repair(&self, k: usize) -> bool {
        let has_repair = self.plan.cluster.tuning.repair_interval_ms != REPAIR_INTERVAL_MS
            && !self.cluster.topology().is_lost(node_id(k));
        self.cluster.lost_values(k).iter().any(|lost| {
            let others = self.cluster.other_copies(k, lost);
            let is_restored = others.iter().flatten().any(|it| it.is_eq() || it.is_gt() && has_repair);
            let is_given_up = !others.is_empty() && others.iter().all(|it| it.is_some_and(Ordering::is_lt));
            !is_restored && !is_given_up
        })
    }
}
