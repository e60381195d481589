//! The checks at the end of a run: those of the checker, and what a history does not show: the cluster recovers from
//! all faults.

mod restore;

use std::time::Duration;

use quorate_types::Record;
use quorate_types::failpoints::Point;

use super::Run;
use super::recorder::Key;
use super::report::Violation;
use crate::check::check;
use crate::cluster::{KeyspaceSpec, REPAIR_INTERVAL_MS, ReadRepairPolicy};
use crate::history::{Event, KeyName, NodeEventKind, StateTime};

/// Longest virtual time until nothing is in flight after the last request.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// Longest virtual time until a new disk has all its copies, with the smallest limits that plans have.
const CATCH_UP_MAX: Duration = Duration::from_mins(1);
/// Longer than any sync after the faults.
const SYNC_MAX: Duration = Duration::from_secs(1);

impl Run<'_> {
    /// All checks. Their order matters, because some change the data that later ones look at.
    pub(super) fn check(&mut self) {
        self.check_expectations();
        self.check_atomic_keys();
        self.wait_for_repair();
        let has_handoff = |space: &KeyspaceSpec| space.hinted_handoff;
        if self.plan.converges_by_hints() {
            self.count("converged by hints alone");
            if self.plan.cluster.keyspaces.iter().all(has_handoff)
                && !self.recorder.keys.iter().any(|key| self.had_round(key))
            {
                self.recorder.record(self.cluster.now().mono, |at_ns| Event::Settled { at_ns });
            }
            // A proposal that is lost leaves no hint.
            self.check_convergence("all hints were delivered", has_handoff, Run::had_round);
        }
        self.wait_for_repair();
        self.check_sessions();
        self.recorder.record_final_copies(&self.cluster);
        for key in self.read_all() {
            self.violation(Some(&key), "reads at ALL fail after the faults".to_owned());
        }
        self.count("converged after a read at ALL");
        self.check_convergence(
            "a read at ALL",
            |space| space.read_repair != ReadRepairPolicy::Off,
            |_, _| false,
        );
        if !self.plan.cluster.keyspaces[0].has_siblings() {
            self.check_writes();
        }
        let reported = self.report_cluster_violations(0);
        self.check_idle();
        self.wait_for_repair();
        self.recorder.record(self.cluster.now().mono, |at_ns| Event::Drained { at_ns });
        self.recorder.record_counts(&self.cluster);
        if (1..=self.plan.cluster.nodes).all(|k| self.cluster.is_up(k)) {
            self.recorder.record_buckets(&self.cluster);
        }
        self.count_at_end();
        self.keep_last_events();
        self.restart_all();
        self.check_overwrites();
        self.report_cluster_violations(reported);
        self.count_points();
        self.recorder.record_tally(self.cluster.now().mono, &self.tally);
        self.report_events();
        self.check_history();
        // The checks that follow need the replica that `check_overwrites` has left down.
        let storage = self.plan.storage;
        let has_more = self.plan.ends_with_restore() || storage.full_disks.or(storage.full_memory).is_some();
        for k in (1..=self.plan.cluster.nodes).filter(|_| has_more && self.violations.is_empty()) {
            if !self.cluster.is_up(k) {
                self.cluster.restart(k);
            }
        }
        if self.plan.ends_with_restore() && self.violations.is_empty() {
            self.check_restore();
        }
    }

    /// Reports what the cluster's own checks have found after the first `reported`. Returns how many there are in all.
    pub(super) fn report_cluster_violations(&mut self, reported: usize) -> usize {
        let found = self.cluster.violations()[reported..].to_vec();
        for what in found {
            self.violation(None, what);
        }
        self.cluster.violations().len()
    }

    /// If the plan has anti-entropy: waits for two rounds and a purge, until all copies are equal.
    fn wait_for_repair(&mut self) {
        let tuning = &self.plan.cluster.tuning;
        if tuning.repair_interval_ms == REPAIR_INTERVAL_MS {
            return;
        }
        let rounds_ms = 2 * tuning.repair_interval_ms + tuning.purge_delay_ms + 10_000;
        let mut begun = self.cluster.now().mono;
        let caught_up_by = begun + CATCH_UP_MAX;
        while !self.cluster.converged() {
            // Incomplete copies take no part in rounds.
            let is_behind = |k| self.cluster.is_up(k) && !self.cluster.active_topology(k).behind.is_empty();
            if (1..=self.plan.cluster.nodes).any(is_behind) {
                begun = self.cluster.now().mono.min(caught_up_by);
            }
            if self.cluster.now().mono >= begun + Duration::from_millis(rounds_ms) {
                let what = format!("copies still differ after {rounds_ms} ms without faults");
                return self.violation(None, what);
            }
            self.run_for(Duration::from_millis(200));
        }
    }

    /// Checks that all copies of the keys in `those` keyspaces are equal, unless the key `is_exempt`; the digests too, if
    /// that leaves nothing out.
    fn check_convergence(
        &mut self,
        after: &str,
        those: impl Fn(&KeyspaceSpec) -> bool,
        is_exempt: fn(&Self, &Key) -> bool,
    ) {
        self.wait_for_repair();
        let spaces = &self.plan.cluster.keyspaces;
        let are_all = spaces.iter().all(&those) && !self.recorder.keys.iter().any(|key| is_exempt(self, key));
        let keys: Vec<Key> = self
            .recorder
            .keys
            .iter()
            .filter(|key| those(&spaces[key.space]) && !is_exempt(self, key))
            .cloned()
            .collect();
        for key in keys {
            let name = key.name.as_bytes();
            let replicas = self.cluster.replicas_in(key.space, name).into_iter();
            let copies: Vec<(usize, Option<Record>)> =
                replicas.map(|k| (k, self.cluster.copy_in(key.space, k, name))).collect();
            if copies.windows(2).any(|two| two[0].1 != two[1].1) {
                let versions: Vec<_> =
                    copies.iter().map(|(k, copy)| (k, copy.as_ref().map(Record::newest))).collect();
                self.violation(Some(&key), format!("copies differ after {after}: {versions:?}"));
            }
        }
        if are_all && self.violations.is_empty() && !self.cluster.converged() {
            self.violation(None, format!("digests differ after {after}"));
        }
    }

    fn had_round(&self, key: &Key) -> bool {
        self.cluster.ballots(key.space, key.name.as_bytes()).is_some()
    }

    /// Waits until no replica has anything in flight. What still waits after [`IDLE_MAX`] leaks memory.
    fn check_idle(&mut self) {
        let begun = self.cluster.now().mono;
        loop {
            let busy: Vec<(usize, String)> =
                (1..=self.plan.cluster.nodes).filter_map(|k| Some((k, self.cluster.in_flight(k)?))).collect();
            if busy.is_empty() {
                return self.count("idle in peace");
            }
            if self.cluster.now().mono >= begun + IDLE_MAX {
                let what = format!("still in flight after {IDLE_MAX:?} without requests: {busy:?}");
                return self.violation(None, what);
            }
            self.run_for(Duration::from_millis(200));
        }
    }

    /// Restarts each running replica twice, and records what it holds before and after. Replicas with a corrupt disk
    /// are left out, because they may refuse to start.
    fn restart_all(&mut self) {
        for k in 1..=self.plan.cluster.nodes {
            if !self.cluster.is_up(k) || self.cluster.refuses_writes(k) || self.corrupt_disks.contains_key(&k)
            {
                continue;
            }
            // A purge that waits for its sync would be replayed, and its records would seem to be lost.
            let synced_by = self.cluster.now().mono + SYNC_MAX;
            while !self.cluster.has_applied_log(k) && self.cluster.now().mono < synced_by {
                self.run_for(Duration::from_millis(10));
            }
            self.recorder.record_state(&self.cluster, k, StateTime::BeforeStop);
            let contents = self.cluster.has_applied_log(k).then(|| self.cluster.contents(k));
            for _ in 0..2 {
                self.cluster.kill(k);
                self.recorder.record_node(self.cluster.now().mono, k, NodeEventKind::Stop);
                if let Err(error) = self.cluster.try_restart(k) {
                    self.violation(None, format!("n{k} does not restart after the faults: {error}"));
                    break;
                }
                self.recorder.record_node(self.cluster.now().mono, k, NodeEventKind::Start);
                self.recorder.record_state(&self.cluster, k, StateTime::AfterStart);
                if let Some(contents) = &contents {
                    self.check_contents(k, contents);
                }
            }
        }
    }

    /// Counts what the running replicas have counted, and the faults of all disks.
    fn count_at_end(&mut self) {
        for k in 1..=self.plan.cluster.nodes {
            if self.cluster.is_up(k) {
                self.add_counters(k);
            }
            let fired = self.cluster.fired(k);
            for (name, count) in [
                ("sync failed", fired.syncs_failed),
                ("write failed", fired.writes_failed),
                ("directory sync failed", fired.dir_syncs_failed),
                ("write misdirected", fired.writes_misdirected),
                ("read failed", fired.reads_failed),
                ("read stale", fired.reads_stale),
            ] {
                self.add(name, count);
            }
        }
    }

    /// Counts how often the replicas passed each named point, or took it if it is a rare branch.
    fn count_points(&mut self) {
        for point in Point::all() {
            let passed = (1..=self.plan.cluster.nodes).map(|k| self.cluster.point_count(k, point)).sum();
            self.add(point.name(), passed);
        }
    }

    fn check_history(&mut self) {
        let ballots = self.recorder.keys.iter().filter_map(|key| {
            let ballots = self.cluster.ballots(key.space, key.name.as_bytes())?;
            Some((KeyName { keyspace: key.space, key: key.bytes() }, ballots.clone()))
        });
        self.recorder.history.set_ballots(ballots.collect());
        let history = &self.recorder.history;
        let report = check(history);
        let name = |key: u32| {
            let key = &history.keys()[key as usize];
            Key { space: key.keyspace, name: key.key.to_string() }.to_string()
        };
        self.violations.extend(report.violations().map(|(verdict, violation)| Violation {
            about: verdict.invariant.name(),
            key: violation.key.map(name),
            what: violation.what.clone(),
        }));
        self.checked = Some(report);
    }
}
