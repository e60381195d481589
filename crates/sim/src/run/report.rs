//! The report of a run.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use quorate_transport::memory::NetworkStatistics;

use super::context::Context;
use crate::check;
use crate::kernel::Trace;
use crate::plan::{Action, Fault, Plan};

/// Longer plans are printed without their requests and checkpoints.
const STEPS_PRINTED_MAX: usize = 60;
/// Events that are printed.
const EVENTS_PRINTED: usize = 20;

/// How often each thing happened.
pub type Tally = BTreeMap<&'static str, u64>;

/// A violation of an invariant.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Violation {
    /// The invariant, or "the run" for checks that are not of the checker.
    pub about: &'static str,
    /// The key; `None`: the whole cluster.
    pub key: Option<String>,
    /// What is wrong.
    pub what: String,
}

/// How a run ended, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ending {
    /// No violation.
    Well,
    /// No violation was found, but some cases could not be decided.
    Undecided,
    /// At least one violation.
    Violated,
}

/// What a run has found, and how much it has exercised.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// The violations.
    pub violations: Vec<Violation>,
    /// What the checker could not decide, and why.
    pub undecided: Vec<String>,
    /// How often each thing happened.
    pub tally: Tally,
    /// Answers to clients by outcome.
    pub operations: Tally,
    /// Frames of the network.
    pub network: NetworkStatistics,
    /// Virtual time from the start to the end.
    pub simulated: Duration,
    /// The trace.
    pub trace: Trace,
    /// The checker's report; `None` if the run ended before.
    pub checked: Option<check::Report>,
    /// The violations as text, with the plan and the history of the keys. Empty if there is nothing to report.
    pub text: String,
}

impl Report {
    pub(super) fn of(cx: &Context<'_>) -> Report {
        let findings = cx.findings();
        let undecided = findings.checked.as_ref().map(undecided).unwrap_or_default();
        let passed = findings.violations.is_empty() && undecided.is_empty();
        let text = if passed { String::new() } else { describe(cx, &undecided) };
        Report {
            seed: cx.plan.seed,
            undecided,
            operations: operations(cx),
            network: cx.cluster.network_statistics(),
            simulated: cx.cluster.now().mono.since(quorate_types::Mono(0)),
            trace: cx.cluster.trace().clone(),
            violations: findings.violations.clone(),
            checked: findings.checked.clone(),
            tally: findings.tally.clone().into_iter().chain(findings.cases.counters()).collect(),
            text,
        }
    }

    /// The report of a run whose cluster did not start.
    pub(super) fn of_panic(plan: &Plan, panic: &(dyn Any + Send)) -> Report {
        let what = format!("panicked while the cluster started: {}", panic_message(panic));
        Report {
            seed: plan.seed,
            text: format!("seed {}: {what}\n", plan.seed),
            violations: vec![Violation { about: "the run", key: None, what }],
            ..Report::default()
        }
    }

    /// How it ended.
    pub fn ending(&self) -> Ending {
        match (self.violations.is_empty(), self.undecided.is_empty()) {
            (false, _) => Ending::Violated,
            (true, false) => Ending::Undecided,
            (true, true) => Ending::Well,
        }
    }

    /// Whether there is no violation, and everything could be decided.
    pub fn passed(&self) -> bool {
        self.ending() == Ending::Well
    }
}

/// The message of a panic.
pub(super) fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()))
        .unwrap_or_else(|| "a panic without a message".to_owned())
}

/// The undecided invariants with the reasons.
fn undecided(checked: &check::Report) -> Vec<String> {
    let open = checked.verdicts.iter().filter(|verdict| verdict.ruling == check::Ruling::Undecided);
    open.map(|verdict| format!("{}: {}", verdict.invariant.name(), verdict.notes.join("; "))).collect()
}

fn describe(cx: &Context<'_>, undecided: &[String]) -> String {
    let (seed, findings) = (cx.plan.seed, cx.findings());
    let mut text = format!("seed {seed}: {} violations\n", findings.violations.len());
    for Violation { about, key, what } in findings.violations.iter().take(8) {
        let key = key.as_deref().unwrap_or("the cluster");
        let _ = writeln!(text, "- {about}, {key}: {what}");
    }
    for what in undecided {
        let _ = writeln!(text, "- undecided, {what}");
    }
    write_plan(&cx.plan, &mut text);
    let history = &cx.recorder.history;
    let ruled = findings.checked.as_ref().filter(|checked| checked.ruling() == check::Ruling::Violated);
    if let Some(checked) = ruled {
        let _ = writeln!(text, "{}", checked.text(history));
    } else if let Some(key) = findings.violations.iter().find_map(|violation| violation.key.as_ref())
        && let Some(table) = check::key_table(history, key)
    {
        let _ = writeln!(text, "the history of {key}:\n{table}");
    }
    let skipped = findings.last_events.len().saturating_sub(EVENTS_PRINTED);
    let _ = writeln!(text, "the last events before the first violation, or before the restarts at the end:");
    for event in &findings.last_events[skipped..] {
        let _ = writeln!(text, "{}", event.since(cx.begin));
    }
    text
}

/// The plan as a file that can be run, if it is short. Otherwise its cluster, faults and changes.
fn write_plan(plan: &Plan, text: &mut String) {
    if plan.steps.len() <= STEPS_PRINTED_MAX {
        let _ = writeln!(text, "the plan:\n{}", plan.to_toml());
        return;
    }
    let cluster = Plan { steps: Vec::new(), ..plan.clone() };
    let _ = writeln!(text, "the plan, without its requests and checkpoints:\n{}", cluster.to_toml());
    for (at_ms, fault) in plan.faults().filter(|(_, fault)| !matches!(fault, Fault::Checkpoint { .. })) {
        let _ = writeln!(text, "{at_ms:>10} ms  {}", fault.to_toml());
    }
    for step in &plan.steps {
        if let Action::Change { what, .. } = &step.act {
            let _ = writeln!(text, "{:>10} ms  {what:?}", step.at_ms);
        }
    }
    let requests = plan.steps.iter().filter(|step| matches!(step.act, Action::Ask(_))).count();
    let _ = writeln!(text, "{requests} requests; `kvctl sim shrink` reduces it to the steps that matter");
}

fn operations(cx: &Context<'_>) -> Tally {
    let mut tally = Tally::new();
    for outcome in (0..cx.recorder.ops.len()).filter_map(|op| cx.recorder.outcome(op)) {
        *tally.entry(outcome.kind()).or_default() += 1;
    }
    tally
}
