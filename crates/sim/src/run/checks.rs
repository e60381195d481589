//! The checks at the end of a run: those of the checker, and what a history does not show: the cluster recovers from
//! all faults.

pub(super) mod restore;
mod returns;

use std::time::Duration;

use quorate_types::failpoints::Point;
use quorate_types::{Level, Record};

use super::context::Context;
use super::disks::{check_contents, check_slices};
use super::liveness::{LAST_KEYS, check_overwrites};
use super::recorder::Key;
use super::requests::{Intent, Op, READER, WRITER, value};
use super::sessions::circumstances;
use super::{
    Run, absences, conversions, datacenters, erasures, full_disks, full_memory, pairs, ranges, status,
    watches,
};
use crate::cluster::{Capacity, KeyspaceSpec, ReadRepairPolicy};
use crate::history::{Event, NodeEventKind, StateTime};
use crate::plan::{ClientRequest, RequestKind};

/// Longest virtual time until nothing is in flight after the last request.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// Longest virtual time until a watcher has caught up, and until a node has forgotten one that has left.
const WATCH_MAX: Duration = Duration::from_mins(1);
/// Longer than any sync after the faults.
const SYNC_MAX: Duration = Duration::from_secs(1);

impl Run<'_> {
    /// All checks. Their order matters, because some change the data that later ones look at. Each skips the keyspaces that it
    /// does not concern.
    pub(super) fn check(&mut self) {
        if self.cx.plan.serial_space().is_some() {
            self.check_serial();
        }
        self.check_transactions();
        self.requests.check_expectations(&mut self.cx, &self.atomic);
        super::undelete::check(&mut self.cx);
        datacenters::check(&mut self.cx);
        self.redis.check(&mut self.cx);
        self.caches.check_sizes(&mut self.cx);
        conversions::check(&mut self.cx);
        self.operator.record_topologies(&mut self.cx);
        // The requests of the checks follow each other quickly.
        self.cx.cluster.set_round_trip(Duration::ZERO);
        self.cx.cluster.set_capacity(Capacity::default());
        self.run_for(self.cx.plan.datacenters.round_trip());
        self.check_atomic_keys();
        self.programs.check(&mut self.cx);
        self.wait_for_repair();
        let has_handoff = |space: &KeyspaceSpec| space.hinted_handoff;
        if self.cx.plan.converges_by_hints() {
            self.cx.count("converged by hints alone");
            if self.cx.plan.cluster.keyspaces.iter().all(has_handoff)
                && !self.cx.recorder.keys.iter().any(|key| may_lack_hint(&self.cx, key))
            {
                self.cx.recorder.record(self.cx.now(), |at_ns| Event::Settled { at_ns });
            }
            self.check_convergence("all hints were delivered", has_handoff, may_lack_hint);
        }
        self.wait_for_repair();
        self.check_sessions();
        self.cx.recorder.record_final_copies(&self.cx.cluster);
        self.check_watchers();
        self.expiries.read_all(&mut self.cx);
        self.redis.read_all(&mut self.cx);
        for key in self.read_all() {
            self.cx.fail_key(&key, "reads at ALL fail after the faults".to_owned());
        }
        self.cx.count("converged after a read at ALL");
        let has_read_repair = |space: &KeyspaceSpec| space.read_repair != ReadRepairPolicy::Off;
        self.check_convergence("a read at ALL", has_read_repair, |_, _| false);
        ranges::end::check(&mut self.cx);
        self.check_writes();
        self.cx.report_cluster_violations();
        self.check_idle();
        self.wait_for_repair();
        self.cx.recorder.record(self.cx.now(), |at_ns| Event::Drained { at_ns });
        self.cx.recorder.record_counts(&self.cx.cluster);
        if self.cx.are_all_up() {
            self.cx.recorder.record_buckets(&self.cx.cluster);
        }
        count_at_end(&mut self.cx);
        self.cx.keep_last_events();
        erasures::check(self);
        self.restart_all();
        status::check(&mut self.cx);
        check_overwrites(self);
        self.cx.report_cluster_violations();
        count_points(&mut self.cx);
        self.cx.check_history();
        self.check_recovery();
        if !self.cx.plan.is_scenario() && self.cx.has_passed() {
            pairs::count(&mut self.cx);
            super::outages::check(&mut self.cx);
        }
    }

    /// Restores a backup, lets nodes come back, or fills disks or memory and frees them again, if the plan says so and nothing has failed yet.
    fn check_recovery(&mut self) {
        // These checks need the replica that `check_overwrites` has left down.
        let storage = self.cx.plan.storage;
        let has_more = self.cx.plan.restore
            || self.cx.plan.returns.is_some()
            || storage.full_disks.or(storage.full_memory).is_some();
        for k in self.cx.nodes() {
            if has_more && self.cx.has_passed() && !self.cx.cluster.is_up(k) {
                self.cx.cluster.restart(k);
            }
        }
        if self.cx.plan.serial_space().is_some() {
            self.check_serial_restore();
        } else if self.cx.plan.restore && self.cx.has_passed() {
            restore::check(&mut self.cx, &mut self.watchers);
        }
        if let Some(how) = self.cx.plan.returns.filter(|_| self.cx.has_passed()) {
            returns::check(&mut self.cx, how);
        }
        if let Some(remedy) = storage.full_disks.filter(|_| self.cx.has_passed()) {
            match full_disks::fill_and_recover(&mut self.cx.cluster, remedy) {
                Ok(()) => self.cx.count("writes returned to full disks"),
                Err(what) => self.cx.fail(format!("full disks, {remedy:?}: {what}")),
            }
            self.cx.report_cluster_violations();
            self.cx.report_events();
        }
        if let Some(remedy) = storage.full_memory.filter(|_| self.cx.has_passed()) {
            match full_memory::fill_and_recover(&mut self.cx.cluster, remedy, self.cx.plan.seed as usize) {
                Ok(()) => self.cx.count("writes returned to full memory"),
                Err(what) => self.cx.fail(format!("full memory, {remedy:?}: {what}")),
            }
            self.cx.report_cluster_violations();
        }
    }

    /// Reads each key with atomic requests once more, and checks all answers.
    fn check_atomic_keys(&mut self) {
        let keys: Vec<Key> = self.atomic.names().cloned().collect();
        if keys.is_empty() {
            return;
        }
        for (index, key) in keys.iter().enumerate() {
            let by = 1 + index % self.cx.plan.cluster.nodes;
            for level in [Level::Linearizable, Level::All] {
                let read = ClientRequest::new(0, by, key.name.clone(), level, RequestKind::Get);
                self.atomic.request(&mut self.cx, &ClientRequest { space: key.space, ..read });
                self.run_for(Duration::from_millis(20));
            }
        }
        for _ in 0..60 {
            self.run_for(Duration::from_secs(2));
            if !keys.iter().any(|key| self.cx.cluster.has_open_promise(key.space, key.name.as_bytes())) {
                break;
            }
        }
        self.atomic.check(&mut self.cx);
    }

    /// Lets all watchers catch up, ends their watches, and checks W1 and W4.
    fn check_watchers(&mut self) {
        if !self.cx.plan.has_watchers() {
            return;
        }
        self.watchers.resume_all(&mut self.cx);
        let until = self.cx.now() + WATCH_MAX;
        while self.watchers.behind(self.cx.now()).is_some() && self.cx.now() < until {
            self.run_for(Duration::from_millis(200));
        }
        let behind = self.watchers.behind(self.cx.now());
        self.watchers.close_all(&mut self.cx);
        self.wait_for(WATCH_MAX, 200, watches::leftover);
        watches::check_write_times(&mut self.cx);
        match behind {
            Some(state) => {
                self.cx.fail(format!("a watcher has not caught up after {WATCH_MAX:?}: {state} (W1)"));
            }
            None => self.watchers.check_keys(&mut self.cx),
        }
    }

    /// Reads each key at ALL, and once more in each session; then checks all answers.
    fn check_sessions(&mut self) {
        for key in self.sessions.names().cloned().collect::<Vec<_>>() {
            let circumstances = circumstances(&self.cx, &key);
            // docs/concurrency.md: "fails at its deadline if none does"
            for client in self.sessions.clients(&key).into_iter().filter(|_| circumstances.losses.is_empty())
            {
                self.read_finally(&key, client, Level::One);
            }
            self.read_finally(&key, u64::MAX, Level::All);
            self.sessions.check(&mut self.cx, &key, &circumstances);
        }
    }

    fn read_finally(&mut self, key: &Key, client: u64, level: Level) {
        for by in self.cx.replicas_of(key).into_iter().cycle().take(3) {
            let ask = ClientRequest::new(0, by, key.name.clone(), level, RequestKind::Get);
            self.sessions.request(&mut self.cx, &ClientRequest { client, space: key.space, ..ask }.into());
            for _ in 0..60 {
                // Longer than a sync, so that repairs in the background stay within the smallest limits.
                self.run_for(Duration::from_millis(if level == Level::All { 100 } else { 40 }));
                if self.sessions.is_last_answered(key) {
                    return;
                }
            }
        }
        self.cx.fail_key(key, format!("reads of client {client} at {level} fail after the faults"));
    }

    /// Reads every key at ALL, so that read repair makes the copies equal. Failed reads are tried twice more and
    /// slower, because they may have hit a limit. Returns the keys whose reads still failed.
    fn read_all(&mut self) -> Vec<Key> {
        let mut keys: Vec<Key> = self.cx.recorder.keys.iter().cloned().collect();
        // A background repair may be skipped at a limit without an error, so these are done one at a time.
        let mut spaces = self.cx.plan.cluster.keyspaces.iter();
        let is_background = spaces.any(|space| space.read_repair == ReadRepairPolicy::Background);
        for at_a_time in [if is_background { 1 } else { 16 }, 1, 1] {
            let begin = self.cx.recorder.ops.len();
            for (i, key) in keys.iter().enumerate() {
                let read = Op::new(key.clone(), Level::All, Intent::Get);
                let by = 1 + i % self.cx.plan.cluster.nodes;
                self.requests.send_extra(&mut self.cx, read, READER, by);
                if i % at_a_time == 0 {
                    self.run_for(Duration::from_millis(100));
                }
            }
            self.run_for(Duration::from_secs(4));
            let ops = (begin..).zip(&self.cx.recorder.ops[begin..]);
            let failed = ops.filter(|(at, op)| !op.writes() && !self.cx.recorder.succeeded(*at));
            keys = failed.map(|(_, op)| op.key.clone()).collect();
            if keys.is_empty() {
                break;
            }
        }
        keys
    }

    /// Checks that a write at ALL succeeds through every replica, if the history can have the keys of the first keyspace.
    fn check_writes(&mut self) {
        if self.cx.plan.cluster.keyspaces[0].has_siblings() || self.cx.plan.serial_space() == Some(0) {
            return;
        }
        for by in self.cx.nodes() {
            let key = Key { space: 0, name: format!("{LAST_KEYS}{by}") };
            let value = value("last", by as u64, 0);
            let put = Op::new(key.clone(), Level::All, Intent::Put { value, expires: false });
            let op = self.requests.send_extra(&mut self.cx, put, WRITER, by);
            self.run_for(Duration::from_secs(1));
            if !self.cx.recorder.succeeded(op) {
                let outcome = self.cx.recorder.outcome(op);
                let what = format!("a write at ALL through n{by} fails after the faults: {outcome:?}");
                self.cx.fail_key(&key, what);
            }
        }
    }

    /// Checks that all copies of the keys in `those` keyspaces are equal, unless the key `is_exempt`; the digests too, if
    /// that leaves nothing out.
    fn check_convergence(
        &mut self,
        after: &str,
        those: impl Fn(&KeyspaceSpec) -> bool,
        is_exempt: fn(&Context<'_>, &Key) -> bool,
    ) {
        self.wait_for_repair();
        let spaces = &self.cx.plan.cluster.keyspaces;
        let is_checked = |key: &&Key| those(&spaces[key.space]) && !is_exempt(&self.cx, key);
        let keys: Vec<Key> = self.cx.recorder.keys.iter().filter(is_checked).cloned().collect();
        // The keys of bursts and of serial clients are not in the history, so only anti-entropy must make their copies equal.
        let are_all = spaces.iter().all(&those)
            && keys.len() == self.cx.recorder.keys.len()
            && !self.cx.plan.has_bursts()
            && (self.cx.plan.has_repair() || self.cx.plan.serial_space().is_none());
        for key in keys {
            let name = key.name.as_bytes();
            let replicas = self.cx.cluster.replicas_in(key.space, name).into_iter();
            let copies: Vec<(usize, Option<Record>)> =
                replicas.map(|k| (k, self.cx.cluster.copy_in(key.space, k, name))).collect();
            if copies.windows(2).any(|two| two[0].1 != two[1].1) {
                let versions: Vec<_> =
                    copies.iter().map(|(k, copy)| (k, copy.as_ref().map(Record::newest))).collect();
                self.cx.fail_key(&key, format!("copies differ after {after}: {versions:?}"));
            }
        }
        if are_all && self.cx.has_passed() && !self.cx.cluster.converged() {
            self.cx.fail(format!("digests differ after {after}"));
        }
    }

    /// Waits until no replica has anything in flight. What still waits after [`IDLE_MAX`] leaks memory.
    fn check_idle(&mut self) {
        let busy = |cx: &Context<'_>| {
            let busy: Vec<_> = cx.nodes().filter_map(|k| Some((k, cx.cluster.in_flight(k)?))).collect();
            (!busy.is_empty())
                .then(|| format!("still in flight after {IDLE_MAX:?} without requests: {busy:?}"))
        };
        if self.wait_for(IDLE_MAX, 200, busy) {
            self.cx.count("idle in peace");
        }
    }

    /// Restarts each running replica twice, and records what it holds before and after. Replicas with a corrupt disk
    /// are left out, because they may refuse to start.
    ///
    /// docs/operations/storage.md: "a corrupt or missing file that the node needs to start"
    fn restart_all(&mut self) {
        for k in self.cx.nodes() {
            if !self.cx.cluster.is_up(k)
                || self.cx.cluster.refuses_writes(k)
                || self.processes.disks.is_corrupt(k)
            {
                continue;
            }
            // A corrupt value that the node has given up by itself is listed again after a restart, until a checkpoint omits it.
            if self.cx.cluster.counters(k)["values_given_up"] > 0 {
                self.cx.cluster.checkpoint(k);
            }
            // A purge that waits for its sync would be replayed, and its records would seem to be lost.
            let synced_by = self.cx.now() + SYNC_MAX;
            while !self.cx.cluster.replica(k).running().is_log_idle() && self.cx.now() < synced_by {
                self.run_for(Duration::from_millis(10));
            }
            self.cx.recorder.record_state(&self.cx.cluster, k, StateTime::BeforeStop);
            let contents =
                self.cx.cluster.replica(k).running().has_applied_log().then(|| self.cx.cluster.contents(k));
            for _ in 0..2 {
                self.cx.cluster.kill(k);
                self.cx.record_node(k, NodeEventKind::Stop);
                if let Err(error) = self.cx.cluster.try_restart(k) {
                    self.cx.fail(format!("n{k} does not restart after the faults: {error}"));
                    break;
                }
                self.cx.record_node(k, NodeEventKind::Start);
                self.cx.recorder.record_state(&self.cx.cluster, k, StateTime::AfterStart);
                if let Some(contents) = &contents {
                    check_contents(&mut self.cx, k, contents);
                }
            }
        }
    }
}

/// Whether a replica may have missed a write of `key` for which no node has a hint.
///
/// A proposal that is lost leaves none, and a node keeps none for itself. A node whose disk hangs refuses new requests, so it
/// misses a write of its own only if that was already in its query phase.
///
/// docs/consistency.md: "A coordinator keeps no hint for itself."
/// docs/consistency.md: "A proposal of an atomic command that is lost on its way leaves no hint either."
fn may_lack_hint(cx: &Context<'_>, key: &Key) -> bool {
    let missed_own_write = |k| {
        cx.cluster.is_up(k)
            && ["limit_disk_stall", "hints_for_self"].iter().all(|name| cx.cluster.counters(k)[name] > 0)
    };
    let has_query_phase = |op: &&Op| op.key == *key && op.writes() && op.level == Level::Linearizable;
    cx.ballots(key).is_some()
        || cx.recorder.ops.iter().filter(has_query_phase).any(|op| missed_own_write(op.by))
}

/// Counts what the running replicas have counted, and the faults of all disks.
fn count_at_end(cx: &mut Context<'_>) {
    absences::count(cx);
    for k in cx.nodes() {
        if cx.cluster.is_up(k) {
            cx.add_counters(k);
            check_slices(cx, k);
        }
        let fired = cx.cluster.disk(k).fired();
        for (name, count) in [
            ("sync failed", fired.syncs_failed),
            ("write failed", fired.writes_failed),
            ("directory sync failed", fired.dir_syncs_failed),
            ("write misdirected", fired.writes_misdirected),
            ("read failed", fired.reads_failed),
            ("read stale", fired.reads_stale),
        ] {
            cx.add(name, count);
        }
    }
}

/// Counts how often the replicas passed each named point, or took it if it is a rare branch.
fn count_points(cx: &mut Context<'_>) {
    for point in Point::all() {
        let passed = cx.nodes().map(|k| cx.cluster.point_count(k, point)).sum();
        cx.add(point.name(), passed);
    }
}
