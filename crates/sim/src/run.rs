//! Runs a plan: first its faults and requests, then without faults until the copies converge or a limit is reached. The
//! recorded history is checked at the end.
//!
//! A failed `assert!` of the code under test is caught and reported as a violation, with the plan.

mod atomic;
mod checks;
mod conditions;
mod disks;
mod faults;
mod full_disks;
mod full_memory;
mod liveness;
mod lost_values;
mod operator;
mod quiesce;
mod recorder;
mod relays;
mod report;
mod requests;
mod sessions;
mod storage;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{self, AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Once};
use std::thread;
use std::time::Duration;

use quorate_transport::memory::LinkFaults;
use quorate_types::Mono;

use crate::cluster::Cluster;
use crate::kernel::TraceEvent;
use crate::observe::{Observer, RunEvent};
use crate::plan::{Action, Expect, Plan, Restart};
use recorder::Recorder;
pub use recorder::{Key, history_header};
pub use report::{Ending, Report, Tally, Violation};

/// A run in progress. Vectors are indexed by node number; index 0 is unused.
struct Run<'a> {
    plan: Plan,
    cluster: Cluster,
    recorder: Recorder,
    atomic: atomic::AtomicKeys,
    sessions: sessions::Sessions,
    relays: relays::Relays,
    operator: operator::Operator,
    observer: Option<&'a mut dyn Observer>,
    tally: Tally,
    violations: Vec<Violation>,
    /// The last events before the first violation, or before the restarts at the end.
    last_events: Vec<TraceEvent>,
    /// The checker's report, at the end.
    checked: Option<crate::check::Report>,
    begin: Mono,
    /// The faults are over.
    is_quiescent: bool,
    /// When each stopped replica starts again.
    restarts: Vec<Option<(Mono, Restart)>>,
    /// How replicas start again whose crash is planned but has not happened yet.
    planned_restarts: BTreeMap<usize, Restart>,
    /// What each replica had when it last stopped.
    stopped: Vec<Option<faults::Stopped>>,
    /// Saved disks.
    saved_disks: BTreeMap<usize, disks::SavedDisk>,
    /// Disks with flipped bits or a misdirected write.
    corrupt_disks: BTreeMap<usize, disks::Corruption>,
    /// Disks that ever had flipped bits.
    ever_rotten: BTreeSet<usize>,
    /// Disk faults that are already taken into account.
    known_faults: Vec<disks::KnownFaults>,
    /// The ends of faults that last.
    fault_ends: Vec<(Mono, faults::FaultEnd)>,
    /// The operation of each request of the plan.
    op_of_request: BTreeMap<u64, usize>,
    /// The answers that the plan expects, by operation.
    expected: BTreeMap<usize, Expect>,
    requests_sent: u64,
    /// The requests of the plan as they were sent, for duplicates.
    sent: BTreeMap<u64, requests::Sent>,
    /// The node that retries an operation.
    retries: BTreeMap<usize, usize>,
    /// The keys of explain requests, by session and number.
    explains: BTreeMap<(u64, u64), Key>,
    /// Writes through coordinators whose log has failed.
    must_fail: BTreeSet<usize>,
    /// The actual names of the plan's placed keys.
    key_names: BTreeMap<String, String>,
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
    let mut run = match catch(|| Run::new(plan.clone(), observer)) {
        Ok(run) => run,
        Err(panic) => return Report::of_panic(&plan, &*panic),
    };
    if let Err(panic) = catch(|| run.run()) {
        run.violation(None, format!("panicked: {}", report::panic_message(&*panic)));
    }
    Report::of(run)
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
    fn new(plan: Plan, observer: Option<&'a mut dyn Observer>) -> Run<'a> {
        let mut cluster =
            Cluster::start_with(plan.seed, plan.cluster.clone(), plan.membership, LinkFaults::default());
        cluster.set_storage(plan.storage);
        let nodes = plan.cluster.nodes;
        let begin = cluster.now().mono;
        let mut recorder = Recorder::new(&plan, begin);
        if observer.is_some() {
            cluster.record_events();
            recorder.events = Some(Vec::new());
        }
        if observer.as_ref().is_some_and(|observer| observer.wants_changes()) {
            cluster.record_changes();
        }
        Run {
            begin,
            is_quiescent: false,
            key_names: key_names(&plan, &cluster),
            operator: operator::Operator::new(Arc::clone(cluster.topology())),
            cluster,
            recorder,
            atomic: atomic::AtomicKeys::default(),
            sessions: sessions::Sessions::default(),
            relays: relays::Relays::default(),
            observer,
            tally: Tally::new(),
            violations: Vec::new(),
            last_events: Vec::new(),
            checked: None,
            restarts: vec![None; nodes + 1],
            planned_restarts: BTreeMap::new(),
            stopped: vec![None; nodes + 1],
            saved_disks: BTreeMap::new(),
            corrupt_disks: BTreeMap::new(),
            ever_rotten: BTreeSet::new(),
            known_faults: vec![disks::KnownFaults::default(); nodes + 1],
            fault_ends: Vec::new(),
            op_of_request: BTreeMap::new(),
            expected: BTreeMap::new(),
            requests_sent: 0,
            sent: BTreeMap::new(),
            retries: BTreeMap::new(),
            explains: BTreeMap::new(),
            must_fail: BTreeSet::new(),
            plan,
        }
    }

    fn run(&mut self) {
        self.find_atomic_keys();
        let mut later = Duration::ZERO;
        for step in self.plan.steps.clone() {
            self.run_to(self.begin + Duration::from_millis(step.at_ms) + later);
            match &step.act {
                Action::Fault(fault) => self.fault(fault),
                Action::Ask(request) => self.request_when_ready(request),
                Action::Change { by, what } => self.change(*by, what),
                Action::Session(request) => self.session_request(request),
                Action::Again(id) => self.duplicate(*id),
                Action::Until { wanted, within_ms } => later += self.wait_until(wanted, *within_ms),
                Action::Throughout { wanted, for_ms } => later += self.check_throughout(wanted, *for_ms),
                Action::Say(text) => self.report(RunEvent::Text(text)),
            }
        }
        self.run_to(self.begin + self.plan.run_time() + later);
        self.quiesce();
        self.check();
        self.check_full_disks();
        self.check_full_memory();
    }

    /// Runs until a time, and handles everything that happens before.
    fn run_to(&mut self, until: Mono) {
        while self.cluster.now().mono < until {
            let ends = self.fault_ends.iter().map(|(at, _)| *at).chain(self.operator.next_timer());
            let ends = ends.chain(self.relays.next_timer());
            let next = ends.chain(self.restarts.iter().flatten().map(|(at, _)| *at)).min();
            self.cluster.run_until_event(next.map_or(until, |at| at.min(until)));
            self.record_topologies();
            self.take_answers();
            self.take_crashes();
            self.recorder.sample_copies(&self.cluster);
            self.end_faults();
            self.restart_stopped();
            self.request_changes();
            self.advance_relays();
            self.report_events();
        }
    }

    fn run_for(&mut self, time: Duration) {
        self.run_to(self.cluster.now().mono + time);
    }

    fn count(&mut self, what: &'static str) {
        self.add(what, 1);
    }

    fn add(&mut self, what: &'static str, times: u64) {
        *self.tally.entry(what).or_default() += times;
    }

    /// Keeps the last events, unless earlier ones are kept.
    fn keep_last_events(&mut self) {
        if self.last_events.is_empty() {
            self.last_events = self.cluster.trace().last().copied().collect();
        }
    }

    fn violation(&mut self, key: Option<&Key>, what: String) {
        self.report(RunEvent::Violation(&what));
        self.keep_last_events();
        self.violations.push(Violation { about: "the run", key: key.map(Key::to_string), what });
    }

    /// Reports an event of now to the observer.
    fn report(&mut self, event: RunEvent<'_>) {
        let at_ns = self.cluster.now().mono.0.saturating_sub(self.begin.0);
        if let Some(observer) = &mut self.observer {
            observer.on_event(at_ns, event);
        }
    }

    /// Reports everything that the cluster and the recorder have kept since the last call, in the order of time.
    fn report_events(&mut self) {
        let Some(observer) = &mut self.observer else { return };
        let at_ns = |at: Mono| at.0.saturating_sub(self.begin.0);
        let (events, messages) = self.cluster.take_events();
        for event in &events {
            observer.on_event(at_ns(event.at), RunEvent::Trace(event));
        }
        for message in &messages {
            observer.on_event(at_ns(message.at), RunEvent::Message(message));
        }
        for (at, change) in &self.cluster.take_changes() {
            observer.on_event(at_ns(*at), RunEvent::Change(change));
        }
        for event in &self.recorder.take_events() {
            observer.on_event(event.at_ns(), RunEvent::History(event));
        }
    }
}

/// For each placed key of the plan, a name whose replicas are the wanted ones.
fn key_names(plan: &Plan, cluster: &Cluster) -> BTreeMap<String, String> {
    /// Far more than needed: there are at most a few hundred orders of replicas.
    const TRIES: u64 = 100_000;
    let placed = |name: &str, replicas: &[usize]| {
        let mut names = (0..TRIES).map(|i| if i == 0 { name.to_owned() } else { format!("{name}-{i}") });
        let found = names.find(|key| cluster.replicas_in(0, key.as_bytes()).starts_with(replicas));
        found.expect("a ring of vnodes has every order of replicas")
    };
    plan.keys.iter().map(|key| (key.name.clone(), placed(&key.name, &key.replicas))).collect()
}
