//! `sim`: simulates clusters.
//!
//! Runs are independent, so several threads run one seed each. The output does not depend on their number.

mod files;
mod observers;
mod refusal;
mod summary;

use std::io::{self, Write as _};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use quorate_sim::plan::{Forced, Plan, PlanInvalid, RUN_MS_MAX, Shape};
use quorate_sim::run::{Report, run as run_plan, run_observed, silence_panics};
use quorate_sim::scenarios::{Scenario, all};
use quorate_sim::shrink::shrink;
use quorate_sim::sweep::Sweep;
use quorate_wire::PROTOCOL_MIN;
use serde_json::json;

use crate::cli::{Format, SimReplay, SimRun, SimShape, SimShrink, SimVerb};
use crate::commands::dashboard::{Listener, recording};
use crate::output::answer::{Abort, Answer, Ended, Screen};
use crate::output::exit::Exit;
use crate::output::progress::Bar;
use crate::output::table::Table;
use crate::output::text::counted;
use observers::Observers;
use refusal::Refusal;

/// Reports of failed runs that are printed.
const REPORTS_PRINTED_MAX: usize = 3;

/// Runs `verb`.
pub fn run(verb: &SimVerb, screen: &mut Screen<'_>) -> Ended {
    silence_panics();
    match verb {
        SimVerb::Run(args) if args.watch => Job::of(args, screen)?.watch(args, screen),
        SimVerb::Run(args) => Job::of(args, screen)?.run(args, screen),
        SimVerb::Replay(args) => replay(args, screen),
        SimVerb::Shrink(args) => shrink_one(args, screen),
        SimVerb::List => Ok(screen.show(&list())?),
    }
}

/// The runs of a command.
struct Job {
    /// The scenario or file in the command.
    name: Option<String>,
    /// The variants of a scenario, with their names; empty: random plans.
    plans: Vec<(String, Plan)>,
    seeds: std::ops::Range<u64>,
    shape: Shape,
    forced: Option<Forced>,
}

impl Job {
    fn of(args: &SimRun, screen: &mut Screen<'_>) -> Result<Job, Refusal> {
        let plans = match &args.scenario {
            Some(name) => find_scenario(name, args.shape, screen)?.variants(),
            None => Vec::new(),
        };
        let shape = shape_of(args.shape)?;
        let own = plans.first().map_or(1, |(_, plan)| plan.seed);
        let from = args.seed.or(args.from).unwrap_or(own);
        let seeds = args.seeds.unwrap_or(1);
        let to = from.checked_add(seeds).ok_or_else(|| {
            let advice = format!("seeds below {}", u64::MAX);
            Refusal::new(format!("there are no {seeds} seeds from {from} on"), advice)
        })?;
        let one = plans.len() < 2 && to - from == 1;
        if !one && (args.events.is_some() || args.history.is_some() || args.watch) {
            let why = "--watch, --events and --history need a single run";
            return Err(Refusal::new(why, "one --seed, and no scenario with a grid"));
        }
        if !args.watch && (args.page.open || args.page.port.is_some()) {
            return Err(Refusal::new("--open and --port need --watch", "the same with --watch"));
        }
        Ok(Job { name: args.scenario.clone(), plans, seeds: from..to, shape, forced: args.shape.with })
    }

    /// The plans of all runs, with the names of their variants.
    fn plans(&self) -> impl Iterator<Item = (&str, Plan)> {
        let drawn_seeds = if self.plans.is_empty() { self.seeds.clone() } else { 0..0 };
        let random = drawn_seeds.map(|seed| ("", draw(seed, self.shape, self.forced)));
        let variants = self.plans.iter().flat_map(|(name, plan)| {
            self.seeds.clone().map(|seed| (name.as_str(), Plan { seed, ..plan.clone() }))
        });
        random.chain(variants)
    }

    fn runs(&self) -> u64 {
        (self.seeds.end - self.seeds.start) * self.plans.len().max(1) as u64
    }

    fn run(&self, args: &SimRun, screen: &mut Screen<'_>) -> Ended {
        let begun = Instant::now();
        let (mut results, incomplete) = if self.runs() == 1 {
            self.run_one(args, screen)?
        } else {
            (self.run_many(args.jobs, screen)?, Vec::new())
        };
        results.took = begun.elapsed();
        results.is_random = self.plans.is_empty();
        results.has_floors = results.is_random && (self.shape, self.forced) == (Shape::default(), None);
        let name = self.name.as_deref();
        let again = self.again(results.reports.first().map(|report| report.seed));
        let is_printed = self.plans.first().is_some_and(|(_, plan)| plan.is_scenario()) && self.runs() == 1;
        let summary = if is_printed && screen.format == Format::Table {
            summary::after_printed_run
        } else {
            summary::of
        };
        Ok(screen.show(&observers::with_incomplete_files(summary(&results, name, again), &incomplete))?)
    }

    /// Runs a single plan, then serves its recording. The exit code is that of the run.
    fn watch(&self, args: &SimRun, screen: &mut Screen<'_>) -> Ended {
        let listener = Listener::bind(args.page)?;
        let exit = self.run(args, screen)?;
        let (_, plan) = self.plans().next().expect("one seed");
        recording::play(listener, recording::record(&plan)?, screen)?;
        Ok(exit)
    }

    /// Runs a single plan with observers. Also returns the problems of their incomplete files.
    fn run_one(&self, args: &SimRun, screen: &mut Screen<'_>) -> Result<(Results, Vec<String>), Abort> {
        let [events, history] =
            files::create([("--events", args.events.as_deref()), ("--history", args.history.as_deref())])?;
        let (_, plan) = self.plans().next().expect("one seed");
        let is_printed = plan.is_scenario() && screen.format == Format::Table;
        let mut observers = Observers::new(&plan, is_printed.then_some(&mut *screen.out), events, history);
        let report = run_observed(&plan, &mut observers);
        let incomplete = observers.finish(&report)?;
        let mut results = Results::default();
        results.add(String::new(), report);
        Ok((results, incomplete))
    }

    fn run_many(&self, jobs: Option<u64>, screen: &mut Screen<'_>) -> io::Result<Results> {
        let cores = thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let jobs = jobs.map_or(cores, |jobs| jobs as usize);
        let plans = Mutex::new(self.plans());
        let (sender, reports) = mpsc::channel();
        thread::scope(|scope| {
            for _ in 0..jobs {
                let (plans, sender) = (&plans, sender.clone());
                scope.spawn(move || {
                    let next = || plans.lock().unwrap_or_else(PoisonError::into_inner).next();
                    while let Some((name, plan)) = next() {
                        if sender.send((name.to_owned(), run_plan(&plan))).is_err() {
                            return;
                        }
                    }
                });
            }
            drop(sender);
            collect_reports(&reports, self.runs(), screen)
        })
    }

    /// The command that repeats the run of a seed.
    fn again(&self, seed: Option<u64>) -> Option<String> {
        let seed = seed?;
        Some(if let Some(name) = &self.name {
            format!("kvctl sim run {name} --seed {seed}")
        } else {
            let nodes = self.shape.nodes.map_or(String::new(), |nodes| format!(" --nodes {nodes}"));
            let with = self.forced.map_or(String::new(), |forced| format!(" --with={forced}"));
            format!("kvctl sim replay {seed} --until {}ms{nodes}{with}", self.shape.run_ms)
        })
    }
}

/// The results of all runs.
#[derive(Default)]
struct Results {
    /// The name of each variant, with the results of its seeds.
    sweeps: Vec<(String, Sweep)>,
    /// The first reports of failed runs, violations before undecided ones.
    reports: Vec<Report>,
    /// The hash of the last run's trace.
    hash: u64,
    took: Duration,
    /// Whether the plans are random.
    is_random: bool,
    /// Whether they are those for which the floors of the rules were recorded.
    has_floors: bool,
}

impl Results {
    fn add(&mut self, variant: String, report: Report) {
        let place = self.sweeps.iter().position(|(name, _)| *name == variant).unwrap_or_else(|| {
            self.sweeps.push((variant, Sweep::default()));
            self.sweeps.len() - 1
        });
        self.sweeps[place].1.add(&report);
        self.hash = report.trace.hash();
        if !report.passed() {
            self.reports.push(report);
            self.reports.sort_by_key(|report| (std::cmp::Reverse(report.ending()), report.seed));
            self.reports.truncate(REPORTS_PRINTED_MAX);
        }
    }
}

/// Collects the reports, and prints the progress every second.
fn collect_reports(
    reports: &mpsc::Receiver<(String, Report)>,
    total: u64,
    screen: &mut Screen<'_>,
) -> io::Result<Results> {
    let (mut results, begun, mut simulated) = (Results::default(), Instant::now(), Duration::ZERO);
    let mut next = Duration::from_secs(1);
    let bar = Bar::new();
    for (runs, (variant, report)) in (1_u64..).zip(reports) {
        simulated += report.simulated;
        results.add(variant, report);
        let took = begun.elapsed();
        if took >= next {
            next = took + Duration::from_secs(1);
            let seconds = took.as_secs_f64();
            let bad: usize =
                results.sweeps.iter().map(|(_, sweep)| sweep.bad.len() + sweep.undecided.len()).sum();
            let line = format!(
                "{runs} of {total} runs, {:.1}/s, {:.1} simulated hours, {:.0} simulated s/s, {bad} failed",
                runs as f64 / seconds,
                simulated.as_secs_f64() / 3_600.0,
                simulated.as_secs_f64() / seconds,
            );
            if bar.is_shown() {
                bar.show(runs as f64 / total as f64, &line);
            } else {
                writeln!(screen.err, "{line}")?;
            }
        }
    }
    Ok(results)
}

/// The default virtual duration of random plans.
const RUN_TIME_DEFAULT: Duration = Duration::from_secs(20);

fn draw(seed: u64, shape: Shape, forced: Option<Forced>) -> Plan {
    Plan::draw_with(seed, shape, forced.unwrap_or_default())
}

fn shape_of(shape: SimShape) -> Result<Shape, Refusal> {
    if shape.nodes.is_some() && shape.with.is_some_and(|forced| !forced.allows_nodes()) {
        return Err(Refusal::new("a plan with data centres draws its own nodes", "without --nodes"));
    }
    let run_ms = shape.until.unwrap_or(RUN_TIME_DEFAULT).as_millis();
    let Some(run_ms) = u64::try_from(run_ms).ok().filter(|ms| (1..=RUN_MS_MAX).contains(ms)) else {
        let advice = format!("1ms to {}h; more seeds find more than longer runs", RUN_MS_MAX / 3_600_000);
        return Err(Refusal::new(format!("--until is {run_ms} ms"), advice));
    };
    Ok(Shape { run_ms, nodes: shape.nodes.map(|nodes| nodes as usize) })
}

/// The plan of a scenario or file. `shape` only applies to random plans.
fn find_scenario(name: &str, shape: SimShape, screen: &mut Screen<'_>) -> Result<Plan, Refusal> {
    let given = [
        ("--until", shape.until.is_some()),
        ("--nodes", shape.nodes.is_some()),
        ("--with", shape.with.is_some()),
    ];
    if let Some((flag, _)) = given.into_iter().find(|(_, is_given)| *is_given) {
        let advice =
            format!("without {flag}; or the plan in a file, with another `run_ms` or `cluster.nodes`");
        return Err(Refusal::new(format!("{flag} applies to random plans only, not to {name}"), advice));
    }
    let wrong = |error: PlanInvalid| {
        Refusal::new(format!("{name}: {error}"), "docs/internals/simulation.md says what a plan may hold")
    };
    let plan = match Scenario::named(name) {
        Some(scenario) => scenario.plan().map_err(wrong)?,
        None => Plan::parse(&files::plan_text(name)?).map_err(wrong)?,
    };
    let protocol = plan.oldest_protocol();
    if protocol < PROTOCOL_MIN {
        // The run needs no standard error.
        _ = writeln!(
            screen.err,
            "warning: {name}: protocol {protocol} counts as {PROTOCOL_MIN}, the oldest of this release"
        );
    }
    Ok(plan)
}

/// The plan of a seed, scenario or file.
fn find_plan(what: &str, shape: SimShape, screen: &mut Screen<'_>) -> Result<Plan, Refusal> {
    match what.parse() {
        Ok(seed) => Ok(draw(seed, shape_of(shape)?, shape.with)),
        Err(_) => find_scenario(what, shape, screen),
    }
}

fn replay(args: &SimReplay, screen: &mut Screen<'_>) -> Ended {
    let plan = find_plan(&args.what, args.shape, screen)?;
    let report = if args.trace {
        let mut trace = observers::TracePrinter { out: &mut *screen.out, printed: Ok(()) };
        let report = run_observed(&plan, &mut trace);
        trace.printed?;
        report
    } else {
        run_plan(&plan)
    };
    let mut results = Results::default();
    results.add(String::new(), report);
    Ok(screen.show(&summary::of(&results, Some(&args.what), None))?)
}

fn shrink_one(args: &SimShrink, screen: &mut Screen<'_>) -> Ended {
    let plan = find_plan(&args.what, args.shape, screen)?.with_loads_drawn();
    let [mut into] = files::create([("--into", args.into.as_deref())])?;
    let first = run_plan(&plan);
    let Some(about) = first.violations.first().map(|violation| violation.about) else {
        drop(into.map(|(path, _)| std::fs::remove_file(path)));
        let why = format!("{} has no violation, so there is nothing to shrink", args.what);
        let nothing = Refusal::new(why, "a seed that `kvctl sim run --seeds COUNT` prints as VIOLATED");
        return Err(nothing.state("it was run once, no file was written").into());
    };
    // The violated invariant must stay the same, or the search could end at another bug.
    let (bar, mut runs) = (Bar::new(), 0_u64);
    let same = |plan: &Plan| {
        runs += 1;
        bar.show(runs as f64 / args.runs.max(1) as f64, &format!("{} steps in this one", plan.steps.len()));
        run_plan(plan).violations.iter().any(|violation| violation.about == about)
    };
    let shrunk = shrink(&plan, args.runs, same);
    drop(bar);
    let (before, after) = (plan.steps.len(), shrunk.plan.steps.len());
    let note = format!(
        "{about}: {before} steps became {after}, {}{}\n",
        counted(shrunk.runs, "run"),
        if shrunk.gave_up { "; more runs (--runs) may reduce it further" } else { "" }
    );
    let text = shrunk.plan.to_toml();
    let fields = json!({
        "verb": "sim shrink", "about": about, "steps_before": before, "steps_after": after,
        "runs": shrunk.runs, "gave_up": shrunk.gave_up, "plan": text,
    });
    let shown = match &mut into {
        Some((path, file)) => {
            if let Err(error) = file.write_all(text.as_bytes()) {
                let why = format!("--into {}: {error}", path.display());
                let lost = Refusal::new(why, "a file on a disk with more free space");
                return Err(lost.state("the plan was reduced, but the file is incomplete").into());
            }
            format!("the plan is in {0}; again: kvctl sim replay {0}\n", path.display())
        }
        None => text,
    };
    Ok(screen.show(&Answer::new(Exit::Ok, shown, fields).with_note(note))?)
}

fn list() -> Answer {
    let mut table = Table::default().left(&["NAME", "WHAT IT SHOWS"]);
    let mut rows = Vec::new();
    for scenario in all() {
        let plan = scenario.plan().expect("a test reads every file");
        table.row([scenario.name.to_owned(), plan.about.clone()]);
        let kind = if scenario.is_regression { "regression" } else { "scenario" };
        rows.push(json!({ "name": scenario.name, "kind": kind, "about": plan.about, "origin": plan.origin }));
    }
    let text =
        format!("{}\n`kvctl sim run NAME` runs one; without a name it runs random faults\n", table.render());
    Answer::new(Exit::Ok, text, json!({ "verb": "sim list", "scenarios": rows })).with_rows(rows)
}
