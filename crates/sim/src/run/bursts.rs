//! Sends bursts of load, and judges by the replies how the cluster bears them:
//!
//! - B1: no request fails, and successes never fall below half of the capacity;
//! - B2: five seconds after the burst, the cluster has its capacity again;
//! - B3: no node declares a peer down;
//! - B4: each request that was started is answered by its deadline.
//!
//! The capacity is measured, not computed: it is the rate of successes while each shard has a few requests at a time.
//!
//! ```text
//! measuring ─► bursting ─► resting ─► measuring again
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use quorate_coordinator::CoordinatorConfig;
use quorate_node::Budget;
use quorate_types::{Mono, ReadOutcome, WriteOutcome};
use quorate_wire::internal::{RequestBody, ResponseBody};
use quorate_wire::{Command, CommandResult, SENT_ONCE};

use super::context::Context;
use super::programs::push_script;
use crate::cluster::responses::ClientResponse;
use crate::cluster::{node_id, put_body};
use crate::observe::RunEvent;
use crate::plan::{Burst, BurstKind, Change, Fault};

/// The beginning of the keys of bursts, which are not in the history.
pub(super) const BURST_KEYS: &str = "burst:";
/// The client of all their requests. That of a plan has a smaller number.
const CLIENT: u64 = u32::MAX as u64 - 1;
const TIME_LEFT: Duration = Duration::from_secs(2);
/// How long a request may wait in an inbox, before its deadline begins and after it has passed.
const INBOX_WAIT_MAX: Duration = Duration::from_millis(500);
/// The requests at each shard while the capacity is measured, and how long that takes.
const MEASURING_REQUESTS: usize = 16;
const MEASURING: Duration = Duration::from_millis(500);
/// The time over which successes are counted.
const WINDOW: Duration = Duration::from_secs(1);
const REST: Duration = Duration::from_secs(5);
/// The cluster counts as healthy this long after the end of a fault.
const RECOVERY: Duration = Duration::from_secs(5);
/// For so much longer, hints and anti-entropy may take up to three quarters of the capacity, to deliver what replicas have missed.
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
    last_key: u64,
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
    shards: Vec<ShardClients>,
    /// The requests without an answer, by number and so in the order of sending.
    started: BTreeMap<u64, Started>,
}

/// The replies since some time.
struct Replies {
    since: Mono,
    successes: u64,
    failures: u64,
    last_failure: Option<ResponseBody>,
}

/// The clients of one shard.
struct ShardClients {
    node: usize,
    shard: usize,
    /// The requests of the burst that wait to be started.
    waiting: u64,
    started: usize,
    budget: Budget,
}

#[derive(Clone, Copy)]
struct Started {
    /// The index of its shard.
    shard: usize,
    at: Mono,
    incarnation: u64,
    weight: u32,
}

impl Bursts {
    pub fn is_over(&self) -> bool {
        self.running.is_none() && self.queued.is_empty()
    }

    pub fn begin(&mut self, cx: &mut Context<'_>, burst: &Burst) {
        self.queued.push_back(burst.clone());
        self.advance(cx);
    }

    pub fn on_fault(&mut self, cx: &Context<'_>, fault: &Fault) {
        let healthy_from = match *fault {
            Fault::Checkpoint { .. } => return,
            Fault::SlowDisk { ms, sync_ms, .. } => cx.after(ms + sync_ms) + RECOVERY,
            Fault::Cut { ms, .. } | Fault::Clog { ms, .. } | Fault::Stall { ms, .. } => {
                cx.after(ms) + RECOVERY
            }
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

    /// Returns whether the answer is for a burst.
    pub fn on_answer(&mut self, cx: &mut Context<'_>, answer: &ClientResponse) -> bool {
        let is_of_burst = answer.session >> 32 == CLIENT;
        if let Some(running) = self.running.as_mut().filter(|_| is_of_burst) {
            running.on_answer(cx, answer);
        }
        is_of_burst
    }

    /// Judges what is over, and starts the requests that have room.
    pub fn advance(&mut self, cx: &mut Context<'_>) {
        if self.running.is_none() {
            self.running = self.queued.pop_front().map(|burst| Running::new(cx, burst));
        }
        let Some(running) = &mut self.running else { return };
        running.give_up_unanswered(cx);
        // Three copies instead of one are three times the writes, and they turn each increment into a round of two phases.
        running.rate_min = running.capacity.div_ceil(if self.is_resized { 2 * 6 } else { 2 });
        if running.advance(cx, self.healthy_from) {
            running.start_requests(cx, &mut self.last_key);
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
    fn new(cx: &Context<'_>, burst: Burst) -> Running {
        let nodes = cx.nodes().filter(|node| burst.by.is_empty() || burst.by.contains(node));
        let of_node =
            |node| (0..cx.cluster.shards(node)).map(move |shard| ShardClients::new(cx, node, shard));
        Running {
            shards: nodes.flat_map(of_node).collect(),
            burst,
            phase: Phase::Measuring,
            begun: cx.now(),
            in_phase: Replies::since(cx.now()),
            in_window: Replies::since(cx.now()),
            capacity: 0,
            rate_min: 0,
            peers_down: peers_down(cx),
            started: BTreeMap::new(),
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
            let is_steady = !is_first && self.shards.iter().all(|shard| shard.waiting > 0);
            if is_healthy && is_steady && self.burst.started_max.is_none() {
                self.check_rate(cx, rate, "in one second of");
            }
        }
        let lasted = now.since(self.in_phase.since);
        self.phase = match self.phase {
            Phase::Measuring if lasted >= MEASURING => {
                self.capacity = self.in_phase.per_second(now);
                cx.report(RunEvent::Text(&format!("the capacity is {} requests a second", self.capacity)));
                let each = (self.capacity * self.burst.work_ms / 1_000).div_ceil(self.shards.len() as u64);
                self.shards.iter_mut().for_each(|shard| shard.waiting = each);
                Phase::Bursting
            }
            Phase::Bursting if self.started.is_empty() && self.shards.iter().all(|it| it.waiting == 0) => {
                if is_healthy {
                    self.check_burst(cx);
                }
                Phase::Resting
            }
            // A lasting fault leaves nothing to measure.
            Phase::Resting if healthy_from == Mono(u64::MAX) => return false,
            Phase::Resting if lasted >= REST && now >= healthy_from => Phase::MeasuringAgain,
            Phase::MeasuringAgain if lasted >= MEASURING => {
                let may_catch_up = healthy_from > Mono(0)
                    && now < healthy_from + CATCHING_UP
                    && 4 * self.in_phase.per_second(now) >= self.capacity;
                if healthy_from > self.in_phase.since {
                    return false;
                } else if !may_catch_up || self.in_phase.failures > 0 || self.has_its_capacity(cx) {
                    self.check_recovery(cx);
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

    /// B1 and B3.
    fn check_burst(&self, cx: &mut Context<'_>) {
        cx.count("burst checked");
        if let Replies { successes, failures, last_failure: Some(last), .. } = &self.in_phase {
            cx.fail(format!("in a burst, {successes} requests succeed and {failures} fail: {last:?} (B1)"));
        }
        self.check_rate(cx, self.in_phase.per_second(cx.now()), "over the whole of");
        if peers_down(cx) > self.peers_down {
            cx.fail("a live peer is declared down in a burst (B3)".to_owned());
        }
    }

    /// A change of members changes the capacity too.
    fn has_its_capacity(&self, cx: &Context<'_>) -> bool {
        5 * self.in_phase.per_second(cx.now()) >= 4 * self.capacity || cx.plan.has_changes()
    }

    /// B2.
    fn check_recovery(&self, cx: &mut Context<'_>) {
        cx.count("recovery from a burst checked");
        let (rate, capacity) = (self.in_phase.per_second(cx.now()), self.capacity);
        if let Some(failure) = &self.in_phase.last_failure {
            cx.fail(format!("after a burst, requests still fail: {failure:?} (B2)"));
        } else if !self.has_its_capacity(cx) {
            cx.fail(format!("after a burst, {rate} requests a second succeed, of {capacity} before it (B2)"));
        }
    }

    fn on_answer(&mut self, cx: &mut Context<'_>, answer: &ClientResponse) {
        let Some(started) = self.started.remove(&answer.number) else { return };
        self.shards[started.shard].finish(cx.now(), &started);
        let body = &answer.response.as_ref().expect("no request of a burst is sent twice").body;
        if let ResponseBody::Changed(changed) = body
            && changed.results != [CommandResult::Integer(1)]
        {
            cx.fail(format!("the only increment of a key returns {:?}", changed.results));
        }
        let is_success = matches!(
            body,
            ResponseBody::Read(ReadOutcome::NotFound { .. })
                | ResponseBody::Write(WriteOutcome::Written { .. })
                | ResponseBody::Changed(_)
                | ResponseBody::Executed(_)
        );
        for replies in [&mut self.in_phase, &mut self.in_window] {
            if is_success {
                replies.successes += 1;
            } else {
                replies.failures += 1;
                replies.last_failure = Some(body.clone());
            }
        }
    }

    /// B4. A change that may have been applied gets its time twice. A node that stops or pauses owes no answer.
    fn give_up_unanswered(&mut self, cx: &mut Context<'_>) {
        let is_change = matches!(self.burst.what, BurstKind::Increment | BurstKind::Script);
        // Without a budget, a request also waits for all that were started with it.
        let others_us = self.burst.started_max.unwrap_or(0) as u64 * cx.plan.capacity.event_us.unwrap_or(0);
        let limit = if is_change { 2 * TIME_LEFT } else { TIME_LEFT }
            + INBOX_WAIT_MAX
            + Duration::from_micros(others_us);
        // A quorum goes on without its slowest replica, whose inbox then fills with writes until these reach their deadline.
        let has_weaker_node = cx.running().any(|k| cx.cluster.shards(k) < cx.plan.cluster.shards);
        let limit = if has_weaker_node { limit + 2 * TIME_LEFT } else { limit };
        while let Some(oldest) = self.started.first_entry().filter(|it| it.get().at + limit < cx.now()) {
            let started @ Started { shard, incarnation, .. } = oldest.remove();
            self.shards[shard].finish(cx.now(), &started);
            let node = self.shards[shard].node;
            let may_pause =
                cx.plan.faults().any(|(_, it)| matches!(it, Fault::Pause { node: k, .. } if *k == node));
            if cx.cluster.is_up(node)
                && cx.cluster.incarnation(node) == incarnation
                && !may_pause
                && cx.has_passed()
            {
                cx.fail(format!("n{node} has not answered a request of a burst after {limit:?} (B4)"));
            }
        }
    }

    fn start_requests(&mut self, cx: &mut Context<'_>, last_key: &mut u64) {
        for (index, clients) in self.shards.iter_mut().enumerate() {
            if !cx.takes_requests(clients.node) || clients.shard >= cx.cluster.shards(clients.node) {
                clients.waiting = 0;
                continue;
            }
            clients.budget.on_time(cx.now());
            while clients.may_start(self.phase, &self.burst) {
                let body = request(cx, &self.burst, clients.next_key(cx, last_key));
                let weight = Budget::weight(Budget::bytes_of(&body));
                let sent = cx.send(CLIENT, clients.node, TIME_LEFT.as_millis() as u32, body);
                let started = Started { shard: index, at: cx.now(), incarnation: sent.incarnation, weight };
                self.started.insert(sent.request.number, started);
                clients.budget.start(weight);
                (clients.started, clients.waiting) = (clients.started + 1, clients.waiting.saturating_sub(1));
            }
            if clients.waiting > 0 {
                clients.budget.on_waiting();
            }
        }
    }
}

impl ShardClients {
    fn new(cx: &Context<'_>, node: usize, shard: usize) -> ShardClients {
        let requests_max = CoordinatorConfig::new(node_id(node)).requests_max;
        let budget = Budget::new(requests_max, TIME_LEFT, cx.cluster.shards(node));
        ShardClients { node, shard, waiting: 0, started: 0, budget }
    }

    fn may_start(&self, phase: Phase, burst: &Burst) -> bool {
        match phase {
            Phase::Measuring | Phase::MeasuringAgain => self.started < MEASURING_REQUESTS,
            Phase::Bursting => {
                self.waiting > 0
                    && burst.started_max.map_or(self.budget.has_room(), |most| self.started < most)
            }
            Phase::Resting => false,
        }
    }

    fn finish(&mut self, now: Mono, started: &Started) {
        self.started -= 1;
        self.budget.finish(started.weight, now.0 - started.at.0);
    }

    /// A new key of this shard.
    fn next_key(&self, cx: &Context<'_>, last_key: &mut u64) -> Bytes {
        loop {
            *last_key += 1;
            let key = Bytes::from(format!("{BURST_KEYS}{last_key}"));
            if cx.cluster.partition_of(&key).shard(cx.cluster.shards(self.node)) == self.shard {
                return key;
            }
        }
    }
}

fn request(cx: &Context<'_>, burst: &Burst, key: Bytes) -> RequestBody {
    let keyspace = cx.cluster.keyspace();
    match burst.what {
        BurstKind::Get => RequestBody::Get { keyspace, key, level: Some(burst.level) },
        BurstKind::Put => put_body(keyspace, key, vec![b'.'; burst.bytes].into(), burst.level),
        BurstKind::Increment => {
            RequestBody::Change { keyspace, key, commands: vec![Command::Increment(1)], id: Some(SENT_ONCE) }
        }
        BurstKind::Script => {
            RequestBody::Program { keyspace, key: Some(key), program: Box::new(push_script()) }
        }
    }
}

fn peers_down(cx: &Context<'_>) -> u64 {
    cx.running().filter_map(|k| cx.cluster.counters(k).get("peers_down").copied()).sum()
}
