//! The batch that is under way, and the choice of the runner that gets it.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{KeyspaceId, Limit, Mono, NodeId, Refusal};
use quorate_wire::{Batch, BatchId, BatchReply, WorkResult};

use super::SenderEffect;
use super::request::{Request, scripts_of, scripts_of_mut};

/// How long a runner may be silent before the next one gets the batch too. The time doubles with each such attempt.
const PATIENCE_MIN: Duration = Duration::from_millis(250);
const PATIENCE_MAX: Duration = Duration::from_secs(2);
/// With long links or slow disks, these round trips are added: to the runner, for its reads, and for both phases of its commit.
const SILENT_ROUND_TRIPS: u32 = 4;
/// The pause after all runners have failed.
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// The pause after a batch was handed back again, or while another runner has it. That one reports its progress within this time.
const HANDED_BACK_PAUSE: Duration = Duration::from_millis(100);
/// How long a runner that has taken over is asked first. By then a frozen node counts as down.
const PREFERRED_FOR: Duration = Duration::from_secs(3);
/// How long a runner keeps a batch whose requests have no deadline. The sender then sends it again.
const TIME_LEFT_MAX: Duration = Duration::from_secs(10);
const KNOWN_SCRIPTS_MAX: usize = 1_024;

/// What a sender has learned about the runners.
#[derive(Debug)]
pub(super) struct Runners {
    pub(super) own: NodeId,
    preferred: Option<(NodeId, Mono)>,
    /// The smoothed time until a runner first answers a batch. A slow disk or a long link must not look like a dead runner.
    latency: Duration,
    /// The time of the long links and slow disks that a phase of a commit needs, or zero.
    /// Unlike `latency`, it is known before the first batch.
    pub(super) distance: Duration,
    /// The largest request that they take, if they all take batches in pieces.
    pub(super) work_bytes_max: usize,
    /// The runner that answered last, and the scripts that it has got.
    scripts: (NodeId, BTreeSet<[u8; 20]>),
}

impl Runners {
    pub(super) fn new(own: NodeId) -> Runners {
        Runners {
            own,
            preferred: None,
            latency: Duration::ZERO,
            distance: Duration::ZERO,
            work_bytes_max: 0,
            scripts: (own, BTreeSet::new()),
        }
    }

    pub(super) fn on_results<Ticket>(&mut self, now: Mono, from: NodeId, flight: &Flight<Ticket>) {
        // A long run says nothing about how long a live runner can be silent.
        let silence = flight.working_since.unwrap_or(now).since(flight.started);
        self.latency = (3 * self.latency + silence.min(PATIENCE_MAX)) / 4;
        if flight.first_runner != Some(from) {
            self.preferred = Some((from, now + PREFERRED_FOR));
        }
        if self.scripts.0 != from || self.scripts.1.len() > KNOWN_SCRIPTS_MAX {
            self.scripts = (from, BTreeSet::new());
        }
        let scripts = flight.requests.iter().flat_map(|request| scripts_of(&request.work));
        self.scripts.1.extend(scripts.map(|script| script.sha));
    }

    fn patience_min(&self) -> Duration {
        PATIENCE_MIN + SILENT_ROUND_TRIPS * self.distance
    }

    fn knows(&self, runner: NodeId, sha: &[u8; 20]) -> bool {
        self.scripts.0 == runner && self.scripts.1.contains(sha)
    }
}

#[derive(Debug)]
pub(super) struct Flight<Ticket> {
    pub(super) id: BatchId,
    pub(super) requests: Vec<Request<Ticket>>,
    is_fence: bool,
    started: Mono,
    /// When a runner first said that it is working on it.
    working_since: Option<Mono>,
    /// That runner, while it can be reached, and when it said so last.
    worker: Option<(NodeId, Mono)>,
    first_runner: Option<NodeId>,
    /// The runners that have got it in this pass over all of them.
    tried: Vec<NodeId>,
    /// The copies that were sent, less those of which a runner has said that they will never run.
    copies: u32,
    next_attempt: Mono,
    /// While it waits for a runner: the distance for which `next_attempt` allows.
    allowed_distance: Option<Duration>,
    silences: u32,
    /// Why the last runner has not run it.
    failure: Option<WorkResult>,
    was_handed_back: bool,
    /// The runners that have refused it because they are loading. Each gets it once more if no other runs it, and then takes it.
    loading: Vec<NodeId>,
}

impl<Ticket> Flight<Ticket> {
    pub(super) fn new(
        now: Mono,
        id: BatchId,
        requests: Vec<Request<Ticket>>,
        fence_until: Mono,
    ) -> Flight<Ticket> {
        assert!(!requests.is_empty(), "batch {id:?} is empty, which a runner takes for a confirmation");
        let (tried, first_runner, failure) = Default::default();
        Flight {
            id,
            requests,
            is_fence: now < fence_until,
            started: now,
            working_since: None,
            worker: None,
            first_runner,
            tried,
            copies: 0,
            next_attempt: now,
            allowed_distance: None,
            silences: 0,
            failure,
            was_handed_back: false,
            loading: Vec::new(),
        }
    }

    pub(super) fn next_attempt(&self) -> Mono {
        self.next_attempt
    }

    pub(super) fn may_write(&self) -> bool {
        self.requests.iter().any(|request| request.work.may_write())
    }

    /// A runner is making progress with it, so no other gets it yet, and its clients go on waiting.
    pub(super) fn on_working(&mut self, now: Mono, from: NodeId, runners: &Runners) {
        self.working_since.get_or_insert(now);
        if self.worker.is_none_or(|(worker, _)| worker == from) {
            self.worker = Some((from, now));
        }
        self.next_attempt = self.next_attempt.max(now + PATIENCE_MIN + runners.patience_min());
        self.requests.iter_mut().for_each(|request| request.on_sent(now));
    }

    /// Whether to ignore `results` that `from` has found in the journal, because one was too large to be recorded there.
    /// The runner that has it is silent while it encodes it, and may still send it.
    pub(super) fn awaits_worker(&mut self, now: Mono, from: NodeId, results: &[WorkResult]) -> bool {
        let Some((worker, heard)) = self.worker else { return false };
        let awaits = worker != from && now < heard + PATIENCE_MAX && results.contains(&WorkResult::Unknown);
        if awaits {
            self.next_attempt = heard + PATIENCE_MAX;
        }
        awaits
    }

    /// Whether a copy may have run besides the one that is being answered.
    pub(super) fn may_have_run_elsewhere(&self) -> bool {
        self.copies > 1
    }

    /// Sends it to the next runner if that is due. Returns the result of all its requests if no runner can run it.
    pub(super) fn poll(
        &mut self,
        now: Mono,
        keyspace: KeyspaceId,
        replicas: &[NodeId],
        runners: &Runners,
        out: &mut Vec<SenderEffect<Ticket>>,
    ) -> Option<WorkResult> {
        // The disks may have become slow with this very batch.
        if let Some(allowed) = self.allowed_distance.as_mut().filter(|it| **it < runners.distance) {
            let more = runners.distance.saturating_sub(std::mem::replace(allowed, runners.distance));
            self.next_attempt = self.next_attempt + SILENT_ROUND_TRIPS * more;
        }
        let is_runner_down = self.tried.last().is_some_and(|runner| !replicas.contains(runner));
        if now < self.next_attempt && !is_runner_down {
            return None;
        }
        let preferred = runners.preferred.filter(|(node, until)| now < *until && replicas.contains(node));
        let mut order = preferred.map(|(node, _)| node).into_iter().chain(replicas.iter().copied());
        let is_offered_once = |runner: &NodeId| {
            self.loading.contains(runner) && self.tried.iter().filter(|it| *it == runner).count() == 1
        };
        let untried = order.clone().find(|runner| !self.tried.contains(runner));
        let Some(runner) = untried.or_else(|| order.find(is_offered_once)) else {
            // Only now is it certain that the requests have not run. Otherwise it goes round again until their deadlines.
            if self.copies == 0 {
                return Some(
                    self.failure.take().unwrap_or(WorkResult::Unavailable { required: 1, alive: 0 }),
                );
            }
            self.tried.clear();
            (self.next_attempt, self.allowed_distance) = (now + RETRY_AFTER, None);
            return None;
        };
        self.first_runner.get_or_insert(runner);
        self.tried.push(runner);
        self.copies += 1;
        let patience = runners.patience_min().max(4 * runners.latency);
        self.next_attempt = now + (patience * (1 << self.silences.min(3))).min(PATIENCE_MAX.max(patience));
        (self.silences, self.allowed_distance) = (self.silences + 1, Some(runners.distance));
        out.push(SenderEffect::Send(runner, self.batch(now, keyspace, runner, runners)));
        None
    }

    /// The batch for `runner`, with each source at most once.
    fn batch(&self, now: Mono, keyspace: KeyspaceId, runner: NodeId, runners: &Runners) -> Batch {
        let mut works: Vec<_> = self.requests.iter().map(|request| request.work.clone()).collect();
        let mut included = BTreeSet::new();
        for script in works.iter_mut().filter(|_| runner != runners.own).flat_map(scripts_of_mut) {
            if runners.knows(runner, &script.sha) || !included.insert(script.sha) {
                script.source = Bytes::new();
            }
        }
        let time_left = |request: &Request<Ticket>| {
            request.deadline_in_flight().map_or(TIME_LEFT_MAX, |at| at.since(now))
        };
        let time_left = self.requests.iter().map(time_left).max().unwrap_or_default().min(TIME_LEFT_MAX);
        let mut batch = Batch::new(keyspace, self.id, time_left.as_millis() as u32, works);
        // Only the journal can keep two copies from both taking effect.
        batch.is_fence = self.is_fence || runner == runners.own && self.copies > 1 && self.may_write();
        batch
    }

    /// `from` has answered without results.
    pub(super) fn on_failure(&mut self, now: Mono, from: NodeId, reply: BatchReply, runners: &mut Runners) {
        self.on_link_lost(now, from);
        match reply {
            BatchReply::NotRun(why) => {
                let is_loading =
                    matches!(&why, WorkResult::Refused(it) if it.limit() == Some(Limit::Loading));
                self.loading.extend((is_loading && !self.loading.contains(&from)).then_some(from));
                self.failure = Some(why);
            }
            BatchReply::UnknownScript => {
                runners.scripts.1.clear();
                self.tried.retain(|runner| *runner != from);
            }
            BatchReply::HandedBack => self.on_handed_back(now, from, runners),
            _ => return,
        }
        self.copies = self.copies.saturating_sub(1);
    }

    /// The copy for this node has written nothing, and its results are discarded. Any further copy must be recorded.
    pub(super) fn on_discarded(&mut self, own: NodeId) {
        (self.is_fence, self.copies) = (true, self.copies - 1);
        self.worker.take_if(|(worker, _)| *worker == own);
        // The last copy is still awaited. If that fails, this node's runner gets another.
        let last = self.tried.pop();
        self.tried.retain(|runner| *runner != own);
        self.tried.extend(last);
    }

    /// Begins again with the first runner. `from` could run the batch, so it gets it again before the requests can fail.
    fn on_handed_back(&mut self, now: Mono, from: NodeId, runners: &mut Runners) {
        runners.preferred = None;
        if self.tried.last() != Some(&from) {
            return self.tried.retain(|runner| *runner != from);
        }
        self.tried.clear();
        self.first_runner = None;
        // The nodes may disagree about which runner is the first.
        if std::mem::replace(&mut self.was_handed_back, true) || self.copies > 1 {
            self.next_attempt = now + HANDED_BACK_PAUSE;
        }
    }

    pub(super) fn on_link_lost(&mut self, now: Mono, node: NodeId) {
        self.worker.take_if(|(worker, _)| *worker == node);
        if self.tried.last() == Some(&node) && self.next_attempt > now {
            self.allowed_distance = None;
            (self.next_attempt, self.silences) = (now, self.silences.saturating_sub(1));
        }
    }

    /// Makes the next attempt due, unless the last one went to `runner`.
    pub(super) fn resend_unless_at(&mut self, now: Mono, runner: NodeId) {
        if self.tried.last() != Some(&runner) {
            (self.next_attempt, self.allowed_distance) = (now, None);
        }
    }

    /// Answers the requests whose deadlines have passed. Returns whether any is left.
    pub(super) fn expire(&mut self, now: Mono, out: &mut Vec<SenderEffect<Ticket>>) -> bool {
        for request in
            self.requests.iter_mut().filter(|it| it.deadline_in_flight().is_some_and(|at| at <= now))
        {
            // The batch may be sent again for its other requests, so nothing is known of a write.
            let timeout = WorkResult::Refused(Refusal::DeadlinePassed);
            request.answer(if request.work.may_write() { WorkResult::Unknown } else { timeout }, out);
        }
        self.requests.iter().any(Request::is_open)
    }
}
