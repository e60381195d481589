//! Sends bursts of load, and judges by the replies how the cluster bears them:
//!
//! - B1: without faults, no request fails, and successes never fall below half of the capacity. After a node is removed or `n` is
//!   changed, the capacity counts as a sixth of the measured one;
//! - B2: five seconds after the burst, the cluster has four fifths of its capacity again. Soon after a fault, a lower rate is measured again;
//! - B3: without faults, no node declares a peer down;
//! - B4: each request that was started is answered by its deadline, or by twice that if it is a change. It may wait a little longer in an inbox;
//! - B5: without faults, no connection waits for a second while the others of its shard are served.
//!
//! The capacity is measured, not computed: it is the rate of successes while each shard has a few requests at a time.
//!
//! ```text
//! measuring ─► bursting ─► resting ─► measuring again
//! ```

mod clients;

use std::collections::VecDeque;
use std::time::Duration;

use quorate_types::{Mono, ReadOutcome, WriteOutcome};
use quorate_wire::{CommandResult, Output, ResponseBody};

use self::clients::Clients;
use super::context::Context;
use super::timeline::{Cause, RECOVERY};
use crate::cluster::responses::ClientResponse;
use crate::observe::RunEvent;
use crate::plan::{Burst, Change, Fault, SerialKind};
use crate::rules::{Excuse, Rule};

/// The beginning of the keys of bursts, which are not in the history.
pub(super) const BURST_KEYS: &str = "burst:";
/// How long the capacity is measured.
const MEASURING: Duration = Duration::from_millis(500);
/// The time over which successes are counted.
const WINDOW: Duration = Duration::from_secs(1);
const REST: Duration = Duration::from_secs(5);
/// For so long after the [`RECOVERY`], hints and anti-entropy may take up to three quarters of the capacity, to deliver what replicas have missed.
///
/// docs/operations/overload.md: "after a fault, hints and repair take a part of it until the replicas have caught up"
const CATCHING_UP: Duration = Duration::from_secs(15);

/// The bursts of a run, one after the other.
#[derive(Default)]
pub(super) struct Bursts {
    queued: VecDeque<Burst>,
    running: Option<Running>,
    /// B1 to B3 hold only from this time on.
    healthy_from: Mono,
    /// Whether a change may have lowered the capacity itself, by fewer members or more copies.
    is_resized: bool,
    /// How many bursts have begun.
    begun: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Measuring,
    Bursting,
    Resting,
    MeasuringAgain,
}

struct Running {
    burst: Burst,
    phase: Phase,
    begun: Mono,
    /// What happened in this phase, and in its current window.
    in_phase: Replies,
    in_window: Replies,
    /// Successes in a second.
    capacity: u64,
    /// The rate below which B1 is violated.
    rate_min: u64,
    /// How often nodes had declared a peer down when it began.
    peers_down: u64,
    clients: Clients,
}

/// The replies since some time.
struct Replies {
    since: Mono,
    successes: u64,
    failures: u64,
    last_failure: Option<ResponseBody>,
}

impl Bursts {
    pub fn is_over(&self) -> bool {
        self.running.is_none() && self.queued.is_empty()
    }

    pub fn begin(&mut self, cx: &mut Context<'_>, burst: &Burst) {
        cx.timeline.disturbances.begin(Cause::Burst, cx.cluster.now().mono);
        self.queued.push_back(burst.clone());
        self.advance(cx);
    }

    pub fn on_fault(&mut self, cx: &Context<'_>, fault: &Fault) {
        let healthy_from = match *fault {
            Fault::Checkpoint { .. } => return,
            Fault::SlowDisk { ms, sync_ms, .. } => cx.after(ms + sync_ms) + RECOVERY,
            Fault::Cut { ms, .. }
            | Fault::Clog { ms, .. }
            | Fault::Stall { ms, .. }
            | Fault::Pause { ms, .. }
            | Fault::ShortWrites { ms, .. }
            | Fault::MemoryFull { ms, .. } => cx.after(ms) + RECOVERY,
            // With another number of shards, the node has another capacity.
            Fault::Kill { node, back } | Fault::CutPower { node, back }
                if back.shards == cx.cluster.shards(node) =>
            {
                cx.after(back.after_ms) + RECOVERY
            }
            // The others last, or have their effect at a time that is not known.
            _ => Mono(u64::MAX),
        };
        self.healthy_from = self.healthy_from.max(healthy_from);
    }

    pub fn on_change(&mut self, change: &Change) {
        self.is_resized |= matches!(change, Change::Remove { .. } | Change::Alter { n: Some(_), .. });
    }

    pub fn next_timer(&self) -> Option<Mono> {
        self.running.as_ref().map(|running| running.in_window.since + WINDOW)
    }

    /// Whether `session` is that of a client of a burst.
    pub fn owns(session: u64) -> bool {
        Clients::owns(session)
    }

    pub fn on_answer(&mut self, cx: &mut Context<'_>, answer: &ClientResponse) {
        if let Some(running) = &mut self.running {
            running.on_answer(cx, answer);
        }
    }

    /// Judges what is over, and starts the requests that have room.
    pub fn advance(&mut self, cx: &mut Context<'_>) {
        if self.running.is_none() {
            self.running = self.queued.pop_front().map(|burst| Running::new(cx, burst, self.begun));
            self.begun += u64::from(self.running.is_some());
        }
        let Some(running) = &mut self.running else { return };
        running.clients.check_deadlines(cx, &running.burst);
        // Three copies instead of one are three times the writes, and they turn each increment into a round of two phases.
        running.rate_min = running.capacity.div_ceil(if self.is_resized { 2 * 6 } else { 2 });
        if running.advance(cx, self.healthy_from) {
            match running.phase {
                Phase::Measuring | Phase::MeasuringAgain => running.clients.send_few(cx, &running.burst),
                Phase::Bursting => running.clients.send_burst(cx, &running.burst),
                Phase::Resting => {}
            }
        } else {
            self.running = None;
            self.advance(cx);
        }
    }
}

impl Replies {
    fn since(since: Mono) -> Replies {
        Replies { since, successes: 0, failures: 0, last_failure: None }
    }

    fn per_second(&self, now: Mono) -> u64 {
        self.successes * 1_000 / (now.since(self.since).as_millis() as u64).max(1)
    }
}

impl Running {
    fn new(cx: &Context<'_>, burst: Burst, number: u64) -> Running {
        Running {
            clients: Clients::new(cx, &burst, number),
            burst,
            phase: Phase::Measuring,
            begun: cx.now(),
            in_phase: Replies::since(cx.now()),
            in_window: Replies::since(cx.now()),
            capacity: 0,
            rate_min: 0,
            peers_down: peers_down(cx),
        }
    }

    /// Ends the window and the phase if they are over. Returns whether the burst goes on.
    fn advance(&mut self, cx: &mut Context<'_>, healthy_from: Mono) -> bool {
        let (now, is_healthy) = (cx.now(), healthy_from <= self.begun);
        if now >= self.in_window.since + WINDOW {
            let is_first = self.in_window.since == self.in_phase.since;
            let rate = std::mem::replace(&mut self.in_window, Replies::since(now)).per_second(now);
            if self.phase == Phase::Bursting {
                cx.report(RunEvent::Text(&format!("{rate} requests of the burst succeed in a second")));
            }
            // The rate does not show what the cluster can do while its queues first fill, or once a shard has run out of requests.
            // Without a budget, the answers come in waves that may be more than a second apart.
            let is_steady = !is_first && self.clients.have_backlogs(cx);
            if is_healthy && is_steady && self.burst.started_max.is_none() && !self.meets_slow_commands(cx) {
                self.check_rate(cx, rate, "in one second of");
            }
        }
        let lasted = now.since(self.in_phase.since);
        self.phase = match self.phase {
            Phase::Measuring if lasted >= MEASURING => {
                self.capacity = self.in_phase.per_second(now);
                cx.report(RunEvent::Text(&format!("the capacity is {} requests a second", self.capacity)));
                self.clients.begin_burst(self.capacity * self.burst.work_ms / 1_000);
                Phase::Bursting
            }
            Phase::Bursting if self.clients.are_done() => {
                self.check_burst(cx, healthy_from);
                Phase::Resting
            }
            // A lasting fault leaves nothing to measure.
            Phase::Resting if healthy_from == Mono(u64::MAX) => {
                self.check_recovery(cx, healthy_from);
                return false;
            }
            Phase::Resting if lasted >= REST && now >= healthy_from => Phase::MeasuringAgain,
            Phase::MeasuringAgain if lasted >= MEASURING => {
                let may_catch_up = healthy_from > Mono(0)
                    && now < healthy_from + CATCHING_UP
                    && 4 * self.in_phase.per_second(now) >= self.capacity;
                // One large run can take most of the measurement, which is then repeated.
                let was_busy = |k| cx.cluster.replica(k).running().executes_slowly_after(self.in_phase.since);
                let may_have_waited = now < self.begun + 2 * REST || cx.running().any(was_busy);
                let may_improve = may_catch_up || self.meets_large_runs(cx) && may_have_waited;
                let has_recovered = healthy_from <= self.in_phase.since;
                if !has_recovered || !may_improve || self.in_phase.failures > 0 || self.has_its_capacity(cx) {
                    self.check_recovery(cx, healthy_from);
                    return false;
                }
                Phase::Resting
            }
            _ => return true,
        };
        (self.in_phase, self.in_window) = (Replies::since(now), Replies::since(now));
        true
    }

    fn check_rate(&self, cx: &mut Context<'_>, rate: u64, when: &str) {
        if rate < self.rate_min {
            let capacity = self.capacity;
            cx.fail(format!(
                "{when} a burst, {rate} requests a second succeed, of {capacity} before it (B1)"
            ));
        }
    }

    /// Whether other clients send what the manual allows to hold it up: `KEYS` in a script, which reads all partitions, or the pause of
    /// a backup in its keyspace.
    ///
    /// docs/queues.md: "`KEYS` and `SCAN` in a script scan the keyspace while other commands wait."
    /// docs/operations/backup.md: "`kvctl` pauses their writes while the nodes take snapshots"
    fn meets_slow_commands(&self, cx: &Context<'_>) -> bool {
        let is_serial = cx.plan.serial_space() == Some(self.burst.space);
        cx.plan.has_serial_clients(&[SerialKind::Scripts])
            || is_serial && cx.plan.has_serial_clients(&[SerialKind::Backups])
    }

    /// docs/queues.md: "runs alone while its keyspace waits"
    fn meets_large_runs(&self, cx: &Context<'_>) -> bool {
        cx.plan.serial_space() == Some(self.burst.space) && cx.plan.has_large_runs()
    }

    /// Whether its keyspace has large runs that commit each of their parts in another data centre, which takes seconds.
    fn meets_distant_large_runs(&self, cx: &Context<'_>) -> bool {
        self.meets_large_runs(cx) && !cx.plan.datacenters.is_default()
    }

    /// B1, B3 and B5.
    fn check_burst(&self, cx: &mut Context<'_>, healthy_from: Mono) {
        let (faults, waiting) =
            ((Excuse::Faults, healthy_from > self.begun), (Excuse::Waiting, self.meets_slow_commands(cx)));
        if cx.must_judge(Rule::B3, [faults]) && peers_down(cx) > self.peers_down {
            cx.fail("a live peer is declared down in a burst (B3)".to_owned());
        }
        let silence = self.clients.longest_passed_over;
        if self.burst.started_max.is_none() && cx.must_judge(Rule::B5, [faults]) && silence > WINDOW {
            cx.fail(format!(
                "in a burst, a connection gets no answer for {silence:?}, while others are served (B5)"
            ));
        }
        if !cx.must_judge(Rule::B1, [faults, waiting]) {
            return;
        }
        cx.count("burst checked");
        if let Replies { successes, failures, last_failure: Some(last), .. } = &self.in_phase {
            cx.fail(format!("in a burst, {successes} requests succeed and {failures} fail: {last:?} (B1)"));
        }
        // In each round trip, a distant node gets only as many writes committed as the journal holds. With the tiny journal of a plan with
        // large runs, it is still sending long after the others.
        if !self.meets_distant_large_runs(cx) {
            // A distant node ends last, and needs at least one round trip to raise its limit. The capacity is mostly that of the near ones.
            // docs/internals/resources.md: "It doubles with each round"
            let (lasted, rising) = (cx.now().since(self.in_phase.since), cx.plan.datacenters.round_trip());
            let end = self.in_phase.since + lasted.saturating_sub(rising).max(lasted / 2);
            self.check_rate(cx, self.in_phase.per_second(end), "over the whole of");
        }
    }

    /// A change of members changes the capacity too.
    ///
    /// docs/operations/topology.md: "Moves share the processor and the disk with requests"
    fn has_its_capacity(&self, cx: &Context<'_>) -> bool {
        5 * self.in_phase.per_second(cx.now()) >= 4 * self.capacity || cx.plan.has_changes()
    }

    /// B2.
    fn check_recovery(&self, cx: &mut Context<'_>, healthy_from: Mono) {
        let has_recovered = healthy_from <= self.in_phase.since;
        let excuses = [(Excuse::Faults, !has_recovered), (Excuse::Waiting, self.meets_slow_commands(cx))];
        if !cx.must_judge(Rule::B2, excuses) {
            return;
        }
        cx.count("recovery from a burst checked");
        let (rate, capacity) = (self.in_phase.per_second(cx.now()), self.capacity);
        if let Some(failure) = &self.in_phase.last_failure {
            cx.fail(format!("after a burst, requests still fail: {failure:?} (B2)"));
        } else if !self.has_its_capacity(cx) && !self.meets_distant_large_runs(cx) {
            cx.fail(format!("after a burst, {rate} requests a second succeed, of {capacity} before it (B2)"));
        }
    }

    fn on_answer(&mut self, cx: &mut Context<'_>, answer: &ClientResponse) {
        if !self.clients.on_answer(cx.now(), answer) {
            return;
        }
        let body = &answer.response.as_ref().expect("no request of a burst is sent twice").body;
        if let ResponseBody::Changed(changed) = body
            && changed.results != [CommandResult::Integer(1)]
        {
            cx.fail(format!("the only increment of a key returns {:?}", changed.results));
        }
        let is_success = match body {
            ResponseBody::Read(ReadOutcome::NotFound { .. })
            | ResponseBody::Write(WriteOutcome::Written { .. })
            | ResponseBody::Changed(_) => true,
            // A key that was never written reads as the tombstone of the last truncation.
            ResponseBody::Read(ReadOutcome::Deleted { .. }) => cx.may_be_truncated(self.burst.space),
            ResponseBody::Executed(executed) => matches!(executed.output, Output::Finished { .. }),
            _ => false,
        };
        for replies in [&mut self.in_phase, &mut self.in_window] {
            if is_success {
                replies.successes += 1;
            } else {
                replies.failures += 1;
                replies.last_failure = Some(body.clone());
            }
        }
    }
}

fn peers_down(cx: &Context<'_>) -> u64 {
    cx.running().filter_map(|k| cx.cluster.counters(k).get("peers_down").copied()).sum()
}
