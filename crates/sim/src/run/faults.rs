//! Begins and ends the faults of a plan.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_transport::memory::LinkFaults;
use quorate_types::Mono;

use super::context::Context;
use super::processes::Processes;
use crate::clocks::ClockError;
use crate::cluster::Cluster;
use crate::history::NodeEventKind;
use crate::observe::RunEvent;
use crate::plan::Fault;

/// Slower reads from disk are a fault.
const READ_US_MAX: u64 = 3_000;

/// The end of a fault.
#[derive(Clone, Debug)]
enum FaultEnd {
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
    Disk(&'static str, usize, Undo),
}

/// Ends a fault of the disk of a node.
type Undo = fn(&mut Cluster, usize);

/// The faults that last, each with the time of its end.
#[derive(Default)]
pub(super) struct Faults {
    ends: Vec<(Mono, FaultEnd)>,
}

impl Faults {
    pub fn next_timer(&self) -> Option<Mono> {
        self.ends.iter().map(|(at, _)| *at).min()
    }

    pub fn begin(&mut self, cx: &mut Context<'_>, processes: &mut Processes, fault: &Fault) {
        if fault.needs_running().is_some_and(|node| !cx.cluster.is_up(node)) {
            return;
        }
        if processes.disks.would_erase_epoch(cx, fault) {
            return cx.count("last disk of an epoch spared");
        }
        if matches!(fault, Fault::Wipe { node, .. } if cx.timeline.disks.is_other_incomplete(*node))
            && cx.plan.storage.one_disk_at_a_time
        {
            return cx.count("second incomplete disk spared");
        }
        cx.timeline.disturbances.on_fault(fault, cx.cluster.now().mono);
        cx.report(RunEvent::Fault(fault));
        if processes.plan_disk_fault(cx, fault) {
            return; // It is counted when it happens.
        }
        cx.count(fault.name());
        match fault {
            Fault::Kill { node, back } => {
                processes.disks.record_hints(cx, *node);
                processes.kill(cx, *node, *back);
            }
            Fault::CutPower { node, back } => processes.cut_power(cx, *node, *back),
            Fault::CutPowerOfAll { back } => {
                cx.nodes().for_each(|node| processes.cut_power(cx, node, *back));
            }
            Fault::Pause { node, ms } => self.pause(cx, *node, *ms),
            Fault::Checkpoint { node } => cx.cluster.begin_checkpoint(*node),
            Fault::Clock { node, error } => {
                set_clock(cx, *node, *error);
                cx.record_node(*node, NodeEventKind::ClockMoved);
            }
            Fault::Cut { ways, ms, flap_ms } => {
                let (links, until) =
                    (ways.links_in(cx.plan.cluster.nodes, &cx.plan.datacenters), cx.after(*ms));
                for (from, to) in &links {
                    cx.cluster.cut(*from, *to);
                }
                cx.report(RunEvent::Links { links: &links, is_cut: true });
                let (name, every) = (fault.name(), Duration::from_millis(*flap_ms));
                let next = if every.is_zero() { until } else { cx.after(*flap_ms) };
                self.ends.push((next, FaultEnd::Cut { name, links, is_cut: true, every, until }));
            }
            Fault::Clog { from, to, ms } => {
                cx.cluster.clog(*from, *to);
                self.ends.push((cx.after(*ms), FaultEnd::Clog(*from, *to)));
            }
            Fault::Weather(conditions) => cx.cluster.set_all_links((*conditions).into()),
            Fault::Link { from, to, weather } => cx.cluster.set_link(*from, *to, (*weather).into()),
            _ => self.lasting_disk_fault(cx, processes, fault),
        }
    }

    fn lasting_disk_fault(&mut self, cx: &mut Context<'_>, processes: &mut Processes, fault: &Fault) {
        let (node, ms, undo): (_, _, Undo) = match *fault {
            Fault::ShortWrites { node, one_in, ms } => {
                cx.cluster.disk(node).short_writes(one_in);
                (node, ms, |cluster, k| cluster.disk(k).short_writes(0))
            }
            Fault::Full { node, room_bytes, ms } => {
                cx.cluster.set_free_space(node, Some(room_bytes));
                (node, ms, |cluster, k| cluster.set_free_space(k, None))
            }
            Fault::FailReads { node, sector, ms } => {
                cx.cluster.fail_reads(node, sector);
                (node, ms, |cluster, k| cluster.disk(k).end_read_faults())
            }
            Fault::StaleReads { node, sector, sectors, reads, ms } => {
                cx.cluster.stale_reads(node, (sector, sectors), reads);
                (node, ms, |cluster, k| cluster.disk(k).end_read_faults())
            }
            Fault::MemoryFull { node, ms } => {
                cx.cluster.set_index_bytes_max(node, Some(0));
                (node, ms, |cluster, k| cluster.set_index_bytes_max(k, None))
            }
            Fault::Stall { node, ms } => {
                cx.cluster.stall_disk(node, Duration::from_millis(ms));
                (node, ms, |_, _| ())
            }
            Fault::SlowDisk { node, sync_ms, ms } => {
                cx.cluster.slow_disk(node, Duration::from_millis(sync_ms));
                (node, ms, |cluster, k| cluster.slow_disk(k, Duration::ZERO))
            }
            _ => return processes.replace_data(cx, fault),
        };
        self.ends.push((cx.after(ms), FaultEnd::Disk(fault.name(), node, undo)));
    }

    fn pause(&mut self, cx: &mut Context<'_>, k: usize, ms: u64) {
        if !cx.cluster.is_paused(k) {
            cx.cluster.pause(k);
            cx.record_node(k, NodeEventKind::Pause);
            self.ends.push((cx.after(ms), FaultEnd::Pause(k, cx.cluster.incarnation(k))));
        }
    }

    /// Ends the faults whose time is over, in the order in which they began.
    pub fn end_due(&mut self, cx: &mut Context<'_>) {
        let now = cx.now();
        let over: Vec<_> = self.ends.extract_if(.., |(at, _)| *at <= now).collect();
        for (_, end) in over {
            self.end(cx, end);
        }
    }

    /// Ends all faults of links, disks and clocks, and all pauses.
    pub fn end_all(&mut self, cx: &mut Context<'_>) {
        cx.cluster.set_all_links(LinkFaults::default());
        cx.timeline.disturbances.on_links_restored();
        for (_, end) in std::mem::take(&mut self.ends) {
            if matches!(end, FaultEnd::Pause(..)) {
                self.end(cx, end);
            }
        }
        cx.cluster.heal_all();
        for k in cx.nodes() {
            set_clock(cx, k, ClockError::None);
            cx.cluster.clear_disk_faults(k);
            cx.cluster.set_index_bytes_max(k, None);
        }
        let mut storage = cx.plan.storage.without_delayed_writes();
        storage.read_us_most = storage.read_us_most.min(READ_US_MAX);
        (storage.execution_ms_most, storage.erasure_interval_ms) = (None, None);
        cx.cluster.set_storage(storage);
    }

    fn end(&mut self, cx: &mut Context<'_>, end: FaultEnd) {
        match end {
            FaultEnd::Pause(k, incarnation) => {
                if cx.cluster.incarnation(k) == incarnation && cx.cluster.is_paused(k) {
                    cx.cluster.resume(k);
                    cx.record_node(k, NodeEventKind::Resume);
                    cx.report(RunEvent::FaultEnd("paused", &[k]));
                }
            }
            FaultEnd::Cut { name, links, is_cut, every, until } => {
                let now = cx.now();
                let is_over = cx.is_quiescent || now >= until;
                for (from, to) in &links {
                    match (is_cut, is_over) {
                        (true, _) => cx.cluster.heal(*from, *to),
                        (false, false) => cx.cluster.cut(*from, *to),
                        (false, true) => {}
                    }
                }
                if is_cut || !is_over {
                    cx.report(RunEvent::Links { links: &links, is_cut: !is_cut });
                }
                if is_over {
                    cx.report(RunEvent::FaultEnd(name, &nodes_of(&links)));
                } else {
                    let next = FaultEnd::Cut { name, links, is_cut: !is_cut, every, until };
                    self.ends.push((now + every, next));
                }
            }
            FaultEnd::Clog(from, to) => {
                cx.cluster.unclog(from, to);
                cx.report(RunEvent::FaultEnd("clogged", &[from, to]));
            }
            FaultEnd::Disk(name, k, undo) => {
                undo(&mut cx.cluster, k);
                cx.report(RunEvent::FaultEnd(name, &[k]));
            }
        }
    }
}

fn set_clock(cx: &mut Context<'_>, k: usize, error: ClockError) {
    cx.cluster.set_clock(k, error);
    cx.timeline.clocks.set(cx.cluster.now().mono, k, error);
}

fn nodes_of(links: &[(usize, usize)]) -> Vec<usize> {
    let nodes: BTreeSet<usize> = links.iter().flat_map(|(from, to)| [*from, *to]).collect();
    nodes.into_iter().collect()
}
