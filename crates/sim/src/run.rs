//! Runs a plan: first its faults and requests, then without faults until the copies converge or a limit is reached. The
//! recorded history is checked at the end.
//!
//! Safety must hold at all times, but progress is only promised without faults. That is why a run has these two phases.
//! For example, a plan kills n3 and then writes a key at QUORUM. `processes` stops n3 and later starts it again, `disks`
//! checks that it has recovered all that was durable, and `requests` records the write and its answer. After the last
//! step, `quiesce` ends all faults and waits for the hint to arrive. Only then does `checks` require n3 to have the value.
//!
//! A failed `assert!` of the code under test is caught and reported as a violation, with the plan.

mod absences;
mod atomic;
mod bursts;
mod cache;
mod checks;
mod conditions;
mod context;
mod conversions;
mod datacenters;
mod disks;
mod erasures;
mod expiries;
mod faults;
mod full_disks;
mod full_memory;
mod given_up;
mod liveness;
mod losses;
mod operator;
mod outages;
mod pairs;
mod processes;
mod programs;
mod quiesce;
mod ranges;
mod recorder;
mod redis;
mod relays;
mod report;
mod requests;
mod retry;
mod reuse;
mod serial;
mod sessions;
mod status;
mod timeline;
mod timer;
mod transactions;
mod undelete;
mod watches;

use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Once};
use std::thread;
use std::time::Duration;

use quorate_types::Mono;
use quorate_wire::{Entries, PageOutcome, ResponseBody};

use crate::cluster::KeyspaceKind;
use crate::cluster::responses::ClientResponse;
use crate::observe::{Observer, RunEvent};
use crate::plan::{Action, ClientRequest, Condition, FIRST_RELAY_CLIENT, Plan, RequestKind};
use atomic::AtomicKeys;
use bursts::{BURST_KEYS, Bursts};
use cache::Caches;
use conditions::unmet;
use context::{Context, Sender};
use datacenters::{Lags, record_layout};
use expiries::Expiries;
use faults::Faults;
use operator::Operator;
pub use outages::compare_with_status;
use processes::Processes;
use programs::Programs;
use ranges::Ranges;
pub use recorder::{Key, history_header};
use redis::Redis;
use relays::Relays;
pub use report::{Ending, Report, Tally, Violation};
use requests::Requests;
use reuse::Reuse;
use serial::Serial;
use sessions::Sessions;
use status::Probes;
use timeline::{Span, Timeline};
use transactions::Transactions;
use watches::Watchers;

/// How often a condition is checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// A run in progress. Only this type lets time pass; its parts react to steps, answers and timers.
struct Run<'a> {
    cx: Context<'a>,
    faults: Faults,
    processes: Processes,
    requests: Requests,
    atomic: AtomicKeys,
    programs: Programs,
    sessions: Sessions,
    expiries: Expiries,
    watchers: Watchers,
    relays: Relays,
    operator: Operator,
    lags: Lags,
    bursts: Bursts,
    redis: Redis,
    caches: Caches,
    serial: Serial,
    transactions: Transactions,
    ranges: Ranges,
    reuse: Reuse,
    probes: Probes,
}

/// Runs a plan.
pub fn run(plan: &Plan) -> Report {
    run_with(plan, None)
}

/// Runs a plan and reports everything that happens to `observer`.
pub fn run_observed(plan: &Plan, observer: &mut dyn Observer) -> Report {
    run_with(plan, Some(observer))
}

fn run_with(plan: &Plan, observer: Option<&mut dyn Observer>) -> Report {
    let plan = plan.with_loads_drawn();
    let mut run = match catch(|| Run::new(Context::new(plan.clone(), observer))) {
        Ok(run) => run,
        Err(panic) => return Report::of_panic(&plan, &*panic),
    };
    if let Err(panic) = catch(|| run.run()) {
        run.cx.fail(format!("panicked: {}", report::panic_message(&*panic)));
    }
    Report::of(&run.cx)
}

thread_local! {
    /// Whether panics of this thread are caught and reported with the plan.
    static IS_CAUGHT: Cell<bool> = const { Cell::new(false) };
}

fn catch<R>(body: impl FnOnce() -> R) -> thread::Result<R> {
    let before = IS_CAUGHT.replace(true);
    let ended = catch_unwind(AssertUnwindSafe(body));
    IS_CAUGHT.set(before);
    ended
}

/// Stops this process from printing the panics of runs, which are in their reports.
pub fn silence_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let default_hook = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            if !IS_CAUGHT.get() {
                default_hook(panic);
            }
        }));
    });
}

impl<'a> Run<'a> {
    fn new(mut cx: Context<'a>) -> Run<'a> {
        let topology = Arc::clone(cx.cluster.topology());
        record_layout(&mut cx, &topology);
        let (atomic, operator, lags) = (AtomicKeys::new(&cx), Operator::new(topology), Lags::default());
        let (faults, processes, requests, programs, sessions, watchers, relays) = Default::default();
        let (expiries, caches) = (Expiries::new(&cx), Caches::new(&cx));
        Run {
            cx,
            faults,
            processes,
            requests,
            atomic,
            programs,
            sessions,
            expiries,
            watchers,
            relays,
            operator,
            lags,
            bursts: Bursts::default(),
            redis: Redis::default(),
            caches,
            serial: Serial::default(),
            transactions: Transactions::default(),
            ranges: Ranges::default(),
            reuse: Reuse::default(),
            probes: Probes::default(),
        }
    }

    fn run(&mut self) {
        let mut later = Duration::ZERO;
        for step in self.cx.plan.steps.clone() {
            self.run_to(self.cx.begin + Duration::from_millis(step.at_ms) + later);
            match &step.act {
                Action::Fault(fault) => {
                    self.bursts.on_fault(&self.cx, fault);
                    self.faults.begin(&mut self.cx, &mut self.processes, fault);
                }
                Action::Burst(burst) => self.bursts.begin(&mut self.cx, burst),
                Action::Ask(request) if request.client < FIRST_RELAY_CLIENT => self.dispatch(request),
                Action::Ask(request) => {
                    self.relays.enqueue(request);
                    self.advance_relays();
                }
                Action::Change { by, what } => {
                    self.bursts.on_change(what);
                    self.operator.change(&mut self.cx, *by, what);
                }
                Action::Session(request) => self.sessions.request(&mut self.cx, request),
                Action::Watch { watcher, what } => self.watchers.act(&mut self.cx, *watcher, what),
                Action::Redis(clients) => self.redis.begin(&mut self.cx, clients),
                Action::Serial(clients) => self.serial.begin(&self.cx, clients),
                Action::Jobs(jobs) => self.serial.begin_jobs(&self.cx, *jobs),
                // Their requests are steps by now.
                Action::Cache(_) | Action::Conversion(_) => {}
                Action::Transactions(clients) => self.transactions.begin(&self.cx, clients),
                Action::Ranges(clients) => self.ranges.begin(&self.cx, clients),
                Action::Reuse(clients) => self.reuse.begin(&self.cx, *clients),
                Action::Configure { node, serial: false } => {
                    self.cx.cluster.configure(*node, KeyspaceKind::Ordinary);
                }
                Action::Configure { node, serial: true } => {
                    self.cx.cluster.configure(*node, KeyspaceKind::Serial { page_bytes: None });
                }
                Action::Again(id) => self.requests.duplicate(&mut self.cx, *id),
                Action::Until { wanted, within_ms } => later += self.wait_until(wanted, *within_ms),
                Action::Throughout { wanted, for_ms } => later += self.check_throughout(wanted, *for_ms),
                Action::Say(text) => self.cx.report(RunEvent::Text(text)),
            }
        }
        self.run_to(self.cx.begin + self.cx.plan.run_time() + later);
        while !self.bursts.is_over() {
            self.run_for(CHECK_INTERVAL);
        }
        self.quiesce();
        self.probes.stop();
        self.check();
    }

    /// Runs until a time, and handles everything that happens before.
    fn run_to(&mut self, until: Mono) {
        while self.cx.now() < until {
            let faults = [self.faults.next_timer(), self.processes.next_timer()];
            let clients = [self.operator.next_timer(), self.relays.next_timer(), self.watchers.next_timer()];
            let next = faults
                .into_iter()
                .chain(clients)
                .chain([self.bursts.next_timer(), self.redis.next_timer(), self.probes.next_timer()])
                .chain([self.serial.next_timer(), self.ranges.next_timer(), self.reuse.next_timer()])
                .chain([self.transactions.next_timer()])
                .flatten()
                .min();
            self.cx.cluster.run_until_event(next.map_or(until, |at| at.min(until)));
            self.operator.record_topologies(&mut self.cx);
            self.observe();
            self.take_answers();
            self.processes.take_crashes(&mut self.cx);
            self.cx.recorder.sample_copies(&self.cx.cluster);
            self.lags.check(&mut self.cx);
            self.watchers.check_memory(&mut self.cx);
            self.faults.end_due(&mut self.cx);
            self.processes.restart_stopped(&mut self.cx);
            self.operator.request_changes(&mut self.cx);
            self.advance_relays();
            self.watchers.send_due(&mut self.cx);
            self.bursts.advance(&mut self.cx);
            self.redis.advance(&mut self.cx);
            self.serial.advance(&mut self.cx);
            self.transactions.advance(&mut self.cx);
            self.ranges.advance(&mut self.cx);
            self.reuse.advance(&mut self.cx);
            self.probes.advance(&mut self.cx, &self.faults);
            self.cx.report_events();
        }
    }

    /// Brings the timeline up to date.
    fn observe(&mut self) {
        let has_bad_disks = self.cx.plan.storage.delays_writes() && !self.cx.is_quiescent
            || self.cx.nodes().any(|k| self.processes.disks.had_bad_reads(&self.cx, k));
        let (cluster, Timeline { disturbances, clocks, disks, observed, .. }) =
            (&self.cx.cluster, &mut self.cx.timeline);
        let now = cluster.now().mono;
        disks.observe(cluster);
        disturbances.observe_limits(cluster, std::mem::replace(observed, now));
        disturbances.observe_recovery(cluster, || {
            has_bad_disks
                || self.faults.next_timer().or(self.operator.next_timer()).is_some()
                || !self.bursts.is_over()
                || clocks.ahead_ms(Span::new(now, now)) > 0
                || clocks.is_any_wrong()
        });
    }

    fn run_for(&mut self, time: Duration) {
        self.run_to(self.cx.now() + time);
    }

    /// Sends a request of the plan.
    fn dispatch(&mut self, request: &ClientRequest) {
        self.caches.on_request(&self.cx, request.space);
        if !self.cx.takes_requests(request.by) {
            self.cx.count("asked a node that was down");
        } else if let RequestKind::Program(kind) = request.what {
            self.programs.request(&mut self.cx, request, kind);
        } else if !self.atomic.request(&mut self.cx, request) && !self.expiries.request(&mut self.cx, request)
        {
            self.requests.request(&mut self.cx, request);
        }
    }

    fn advance_relays(&mut self) {
        while let Some(request) = self.relays.take_due(self.cx.now()) {
            self.dispatch(&request);
            if self.cx.takes_requests(request.by) {
                self.relays.on_sent(self.cx.now(), &request, self.cx.requests_sent());
            }
        }
    }

    /// Passes each new answer to the client that has asked.
    fn take_answers(&mut self) {
        for answer in self.cx.cluster.take_responses() {
            let cx = &mut self.cx;
            self.relays.on_answer(cx.now(), &answer);
            match cx.take_sender(&answer) {
                Sender::Requests => self.on_recorded(answer),
                Sender::Atomic => self.atomic.on_answer(cx, &answer),
                Sender::Programs => self.programs.on_answer(cx, &answer),
                Sender::Sessions => self.sessions.on_answer(cx, &answer),
                Sender::Expiries => {}
                Sender::Watchers => self.watchers.on_answer(cx, &answer),
                Sender::Operator => self.operator.on_answer(cx, &answer),
                Sender::Bursts => self.bursts.on_answer(cx, &answer),
                Sender::Redis => self.redis.on_answer(cx, &answer),
                Sender::Reuse => self.reuse.on_answer(cx, &answer),
                Sender::Serial => self.serial.on_answer(cx, &answer),
                Sender::Transactions => self.transactions.on_answer(cx, &answer),
                Sender::Probes => self.probes.on_answer(cx, &answer),
                Sender::Ranges => self.on_range(&answer),
            }
        }
    }

    /// Adds an answer to the history. A page loses the keys that have checks of their own, because the history does not know them.
    fn on_recorded(&mut self, mut answer: ClientResponse) {
        let omitted = || {
            let of_plan = self.atomic.names().chain(self.programs.names()).chain(self.sessions.names());
            of_plan.chain(self.expiries.names()).chain(self.redis.names())
        };
        let omit = |entries: &mut Entries| {
            entries.retain(|(listed, _)| {
                ![BURST_KEYS, transactions::KEYS].iter().any(|prefix| listed.starts_with(prefix.as_bytes()))
                    && omitted().all(|key| key.name != *listed)
            });
        };
        match answer.response.as_mut().map(|response| &mut response.body) {
            Some(ResponseBody::Page(PageOutcome::Page { entries, .. })) => omit(entries),
            Some(ResponseBody::Page(PageOutcome::WithFurther { entries, further, .. })) => {
                further.iter_mut().map(|(_, entries)| entries).chain([entries]).for_each(omit);
            }
            _ => {}
        }
        if let Some(op) = self.requests.on_answer(&mut self.cx, &answer) {
            self.lags.on_answer(&mut self.cx, op);
            self.caches.on_answer(&mut self.cx, op);
        }
    }

    /// Shows the page of a range to the clients that know its keys.
    fn on_range(&mut self, answer: &ClientResponse) {
        let Some(page) = self.ranges.on_answer(&mut self.cx, answer) else { return };
        self.serial.on_page(&mut self.cx, &page);
        if page.is_of_majority() {
            self.sessions.on_page(&mut self.cx, &page);
        }
    }

    /// Runs in steps of `step_ms` while something is `pending`, which is a violation after `limit`. Returns whether it ended.
    fn wait_for(
        &mut self,
        limit: Duration,
        step_ms: u64,
        pending: impl Fn(&Context<'_>) -> Option<String>,
    ) -> bool {
        let until = self.cx.now() + limit;
        while let Some(what) = pending(&self.cx) {
            if self.cx.now() >= until {
                self.cx.fail(what);
                return false;
            }
            self.run_for(Duration::from_millis(step_ms));
        }
        true
    }

    /// Waits for a condition. Returns how long it took.
    fn wait_until(&mut self, wanted: &Condition, within_ms: u64) -> Duration {
        let begun = self.cx.now();
        let until = begun + Duration::from_millis(within_ms);
        while let Some(actual) = unmet(&self.cx, &self.requests, &self.atomic, &self.watchers, wanted) {
            let now = self.cx.now();
            if now >= until {
                self.cx.fail(format!("expected within {within_ms} ms: {wanted}; {actual}"));
                return now.since(begun);
            }
            self.run_to((now + CHECK_INTERVAL).min(until));
        }
        self.cx.report(RunEvent::ConditionMet(wanted));
        self.cx.now().since(begun)
    }

    /// Checks a condition for some time. Returns how long it held.
    fn check_throughout(&mut self, wanted: &Condition, for_ms: u64) -> Duration {
        let begun = self.cx.now();
        let until = begun + Duration::from_millis(for_ms);
        loop {
            let now = self.cx.now();
            if let Some(actual) = unmet(&self.cx, &self.requests, &self.atomic, &self.watchers, wanted) {
                let held_for = now.since(begun);
                let what = format!("expected for {for_ms} ms: {wanted}; after {held_for:?}: {actual}");
                self.cx.fail(what);
            } else if now < until {
                self.run_to((now + CHECK_INTERVAL).min(until));
                continue;
            }
            return now.since(begun);
        }
    }
}
