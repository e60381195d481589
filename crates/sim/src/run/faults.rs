//! Begins and ends faults, and restarts replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_store::DiskError;
use quorate_types::{Mono, NodeId};
use quorate_wal::TailState;

use super::Run;
use super::disks::StartFailure;
use crate::cluster::Contents;
use crate::history::NodeEventKind;
use crate::observe::RunEvent;
use crate::plan::{Fault, Restart};

/// How long after a failed start a replica is started again.
const RETRY_START_AFTER: Duration = Duration::from_millis(100);

/// What a replica had when it stopped.
#[derive(Clone, Debug)]
pub(super) struct Stopped {
    shards: usize,
    incarnation: u64,
    /// Its durable hints by target.
    hints: BTreeMap<NodeId, u64>,
    /// What it held, if it had applied its whole log.
    contents: Option<Contents>,
}

/// The end of a fault.
#[derive(Clone, Debug)]
pub(super) enum FaultEnd {
    /// Of a node, in this incarnation.
    Pause(usize, u64),
    /// The next change of cut links: they are healed, and if they flap, cut again until `until`.
    Cut {
        name: &'static str,
        links: Vec<(usize, usize)>,
        is_cut: bool,
        every: Duration,
        until: Mono,
    },
    Clog(usize, usize),
    ShortWrites(usize),
    Full(usize),
    MemoryFull(usize),
    /// Of failing or stale reads.
    Reads(&'static str, usize),
    /// A stall ends by itself.
    Stall(usize),
}

impl Run<'_> {
    pub(super) fn fault(&mut self, fault: &Fault) {
        if fault.needs_running().is_some_and(|node| !self.cluster.is_up(node)) {
            return;
        }
        if self.would_erase_epoch(fault) {
            return self.count("last disk of an epoch spared");
        }
        self.report(RunEvent::Fault(fault));
        let is_counted_later = matches!(
            fault,
            Fault::CutPowerAfter { .. }
                | Fault::CrashAt { .. }
                | Fault::FailSync { .. }
                | Fault::FailWrite { .. }
                | Fault::FailDirSync { .. }
                | Fault::MisdirectWrite { .. }
        );
        if !is_counted_later {
            self.count(fault.name());
        }
        match fault {
            Fault::Kill { node, back } => {
                self.record_hints(*node);
                self.kill(*node, *back);
            }
            Fault::CutPower { node, back } => self.cut_power(*node, *back),
            Fault::CutPowerOfAll { back } => {
                (1..=self.plan.cluster.nodes).for_each(|node| self.cut_power(node, *back));
            }
            Fault::Pause { node, ms } => self.pause(*node, *ms),
            Fault::Checkpoint { node } => self.cluster.begin_checkpoint(*node),
            Fault::Clock { node, error } => {
                self.cluster.set_clock(*node, *error);
                self.record_node(*node, NodeEventKind::ClockMoved);
            }
            Fault::Cut { ways, ms, flap_ms } => {
                let (links, until) = (ways.links(self.plan.cluster.nodes), self.after(*ms));
                for (from, to) in &links {
                    self.cluster.cut(*from, *to);
                }
                self.report(RunEvent::Links { links: &links, is_cut: true });
                let (name, every) = (fault.name(), Duration::from_millis(*flap_ms));
                let next = if every.is_zero() { until } else { self.after(*flap_ms) };
                self.fault_ends.push((next, FaultEnd::Cut { name, links, is_cut: true, every, until }));
            }
            Fault::Clog { from, to, ms } => {
                self.cluster.clog(*from, *to);
                self.fault_ends.push((self.after(*ms), FaultEnd::Clog(*from, *to)));
            }
            Fault::Weather(weather) => self.cluster.set_all_links((*weather).into()),
            Fault::Link { from, to, weather } => self.cluster.set_link(*from, *to, (*weather).into()),
            _ => self.disk_fault(fault),
        }
    }

    pub(super) fn after(&self, ms: u64) -> Mono {
        self.cluster.now().mono + Duration::from_millis(ms)
    }

    fn pause(&mut self, k: usize, ms: u64) {
        if !self.cluster.is_paused(k) {
            self.cluster.pause(k);
            self.record_node(k, NodeEventKind::Pause);
            self.fault_ends.push((self.after(ms), FaultEnd::Pause(k, self.cluster.incarnation(k))));
        }
    }

    pub(super) fn kill(&mut self, k: usize, back: Restart) {
        self.before_stop(k);
        self.cluster.kill(k);
        self.record_node(k, NodeEventKind::Crash);
        self.restart_later(k, back);
    }

    pub(super) fn cut_power(&mut self, k: usize, back: Restart) {
        if self.cluster.is_up(k) {
            self.record_hints(k);
            self.before_stop(k);
            self.cluster.cut_power(k);
            self.record_node(k, NodeEventKind::PowerCut);
            self.restart_later(k, back);
        }
    }

    pub(super) fn restart_later(&mut self, k: usize, back: Restart) {
        self.restarts[k] = Some((self.after(back.after_ms), back));
    }

    /// Handles planned crashes and failures of logs that have happened.
    pub(super) fn take_crashes(&mut self) {
        self.take_disk_events();
        for k in self.cluster.take_power_losses() {
            let at_point = self.cluster.take_crash_point(k).is_some();
            self.count(if at_point { "crashed at a point" } else { "power went in the middle of something" });
            self.record_node(k, NodeEventKind::PowerCut);
            let back = self.planned_restarts.remove(&k).unwrap_or_default();
            self.restart_later(k, back);
        }
        for k in self.cluster.take_failed() {
            if self.cluster.is_up(k) && self.restarts[k].is_none() {
                self.count("log failed");
                self.record_node(k, NodeEventKind::DiskFailed);
                let back = self.planned_restarts.remove(&k).unwrap_or_default();
                self.restart_later(k, back);
            }
        }
    }

    /// Ends the faults whose time is over, in the order in which they began.
    pub(super) fn end_faults(&mut self) {
        let now = self.cluster.now().mono;
        let over: Vec<_> = self.fault_ends.extract_if(.., |(at, _)| *at <= now).collect();
        for (_, end) in over {
            self.end_fault(end);
        }
    }

    pub(super) fn end_fault(&mut self, end: FaultEnd) {
        match end {
            FaultEnd::Pause(k, incarnation) => {
                if self.cluster.incarnation(k) == incarnation && self.cluster.is_paused(k) {
                    self.cluster.resume(k);
                    self.record_node(k, NodeEventKind::Resume);
                    self.report(RunEvent::FaultEnd("paused", &[k]));
                }
            }
            FaultEnd::Cut { name, links, is_cut, every, until } => {
                let now = self.cluster.now().mono;
                let is_over = self.is_quiescent || now >= until;
                for (from, to) in &links {
                    match (is_cut, is_over) {
                        (true, _) => self.cluster.heal(*from, *to),
                        (false, false) => self.cluster.cut(*from, *to),
                        (false, true) => {}
                    }
                }
                if is_cut || !is_over {
                    self.report(RunEvent::Links { links: &links, is_cut: !is_cut });
                }
                if is_over {
                    self.report(RunEvent::FaultEnd(name, &nodes_of(&links)));
                } else {
                    let next = FaultEnd::Cut { name, links, is_cut: !is_cut, every, until };
                    self.fault_ends.push((now + every, next));
                }
            }
            FaultEnd::Clog(from, to) => {
                self.cluster.unclog(from, to);
                self.report(RunEvent::FaultEnd("clogged", &[from, to]));
            }
            FaultEnd::ShortWrites(k) => {
                self.cluster.short_writes(k, 0);
                self.report(RunEvent::FaultEnd("short writes", &[k]));
            }
            FaultEnd::Full(k) => {
                self.cluster.set_free_space(k, None);
                self.report(RunEvent::FaultEnd("disk full", &[k]));
            }
            FaultEnd::MemoryFull(k) => {
                self.cluster.set_index_bytes_max(k, None);
                self.report(RunEvent::FaultEnd("memory full", &[k]));
            }
            FaultEnd::Stall(k) => self.report(RunEvent::FaultEnd("disk stalled", &[k])),
            FaultEnd::Reads(name, k) => {
                self.cluster.end_read_faults(k);
                self.report(RunEvent::FaultEnd(name, &[k]));
            }
        }
    }

    /// Starts the replicas whose time has come.
    pub(super) fn restart_stopped(&mut self) {
        let now = self.cluster.now().mono;
        for k in 1..=self.plan.cluster.nodes {
            let Some((at, back)) = self.restarts[k].filter(|(at, _)| *at <= now) else { continue };
            if self.cluster.is_up(k) {
                // Its log has failed, so its operator restarts it.
                self.before_stop(k);
                if at.0 % 2 == 0 {
                    self.cluster.kill(k);
                    self.record_node(k, NodeEventKind::Crash);
                } else {
                    self.cluster.cut_power(k);
                    self.record_node(k, NodeEventKind::PowerCut);
                }
            }
            self.cluster.set_shards(k, back.shards);
            if let Some(operations) = back.dark_after.filter(|_| !self.is_quiescent) {
                self.cluster.cut_power_after(k, operations);
            }
            if back.unseen {
                self.cluster.hide(k);
            }
            // Every other start finds the damage; after the others, the delivery of the hints does.
            let has_rotten_hints = self.plan.storage.rotten_hints == Some(k);
            let rots_before = self.cluster.incarnation(k) % 2 == 1;
            if has_rotten_hints && rots_before {
                self.cluster.flip_bit_of_hints(k);
            }
            match self.cluster.try_restart(k) {
                Ok(()) => {
                    self.started(k, back);
                    if has_rotten_hints && !rots_before {
                        self.cluster.flip_bit_of_hints(k);
                    }
                }
                Err(error) => {
                    self.start_failed(k, &error);
                    let back = Restart { dark_after: None, ..back };
                    self.restarts[k] = Some((now + RETRY_START_AFTER, back));
                }
            }
        }
    }

    fn started(&mut self, k: usize, back: Restart) {
        self.restarts[k] = None;
        self.count("restarted");
        if self.stopped[k].as_ref().is_some_and(|stopped| stopped.shards != back.shards) {
            self.count("number of shards changed");
        }
        let report = self.cluster.report(k).expect("it has started");
        if matches!(report.tail, TailState::Torn { .. }) {
            self.count("torn tail cut");
        }
        if self.cluster.torn_hint_logs(k) > 0 {
            self.count("torn hint log cut");
        }
        if report.checkpoint > 0 {
            self.count("checkpoint recovered");
        }
        self.check_log_end(k, report.tail);
        self.record_node(k, NodeEventKind::Start);
        self.recorder.record_copies(&self.cluster, k);
        self.check_recovered(k);
        self.cluster.check_promises(k);
    }

    fn start_failed(&mut self, k: usize, error: &DiskError) {
        self.count("recovery interrupted");
        if self.cluster.take_crash_point(k).is_some() {
            self.count("crashed at a point");
        }
        let failure = if self.cluster.restore_power(k) {
            self.lose_page_cache(k);
            StartFailure::PowerCut
        } else {
            self.start_failure(k, error)
        };
        if failure == StartFailure::Unexplained {
            self.violation(None, format!("n{k} does not start again: {error}"));
        }
        if matches!(failure, StartFailure::Unexplained | StartFailure::Corrupt) {
            self.count("rot refused, disk wiped");
            self.wipe(k);
        }
    }

    fn before_stop(&mut self, k: usize) {
        self.add_counters(k);
        self.recorder.record_copies(&self.cluster, k);
        let (shards, incarnation) = (self.cluster.shards(k), self.cluster.incarnation(k));
        let contents = self.cluster.has_applied_log(k).then(|| self.cluster.contents(k));
        self.stopped[k] =
            Some(Stopped { shards, incarnation, contents, hints: self.cluster.durable_hints(k) });
        self.note_disk_faults(k);
    }

    /// Adds the counters of this incarnation of a replica to the tally.
    pub(super) fn add_counters(&mut self, k: usize) {
        for (name, count) in self.cluster.counters(k) {
            self.add(name, count);
        }
    }

    /// Checks that the records and hints which were durable before a stop are there after the start.
    fn check_recovered(&mut self, k: usize) {
        let Some(Stopped { incarnation, hints, contents, .. }) = self.stopped[k].clone() else { return };
        if incarnation + 1 != self.cluster.incarnation(k) || self.had_wrong_data(k) {
            return; // it had another incarnation in between, or its disk returned wrong data
        }
        if let Some(contents) = contents {
            self.check_contents(k, &contents);
        }
        let found = self.cluster.durable_hints(k);
        for (target, before) in hints {
            let now = found.get(&target).copied().unwrap_or(0);
            if now < before && !self.cluster.may_have_lost_hints(k) {
                self.violation(
                    None,
                    format!("n{k} had {before} durable hints for {target}, and has {now} after its restart"),
                );
            }
        }
    }

    pub(super) fn record_node(&mut self, k: usize, what: NodeEventKind) {
        if what == NodeEventKind::PowerCut {
            self.lose_page_cache(k);
        }
        self.recorder.record_node(self.cluster.now().mono, k, what);
    }
}

fn nodes_of(links: &[(usize, usize)]) -> Vec<usize> {
    let nodes: BTreeSet<usize> = links.iter().flat_map(|(from, to)| [*from, *to]).collect();
    nodes.into_iter().collect()
}
