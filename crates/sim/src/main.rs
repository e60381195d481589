//! `cargo run --release -p quorate-sim --features mutants -- mutants [NAME…] [--ranges N] [--seeds N]`: searches for
//! each planted bug in several ranges of seeds, and prints how many seeds it took, and the violation that showed it.
//! With `--plan FILE` it runs only that plan, which helps to write a scenario for a bug.
//!
//! Exit code 0: all were found in every range; 1: not all; 2: invalid arguments.

use std::io::Write as _;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use quorate_sim::mutants::{Mutant, SEEDS_MAX, Search, search};
use quorate_sim::plan::Plan;
use quorate_sim::run::{run, silence_panics};

/// The default number of ranges.
const RANGES: u64 = 5;

/// Scenarios find these: see tests/sim/convicted.rs. The first needs a backup, a purge and a restore in a row, which takes longer than a
/// random plan. The second needs a delete that is retried after its key has a new value on disk, which few random plans have.
/// The third needs a replica that answers before a truncation, and then does not store it.
const FOUND_BY_SCENARIO: [&str; 3] =
    ["PurgedSiblingsRestored", "ColdValueProposedEmpty", "TruncationOneShort"];

/// The arguments.
struct Args {
    mutants: Vec<Mutant>,
    ranges: u64,
    seeds_max: u64,
    plan: Option<Plan>,
}

fn parse(mut words: impl Iterator<Item = String>) -> Result<Args, String> {
    let mut args = Args { mutants: Vec::new(), ranges: RANGES, seeds_max: SEEDS_MAX, plan: None };
    if words.next().as_deref() != Some("mutants") {
        return Err("the first argument must be `mutants`".to_owned());
    }
    while let Some(word) = words.next() {
        let mut number = || words.next().and_then(|text| text.parse().ok()).filter(|number| *number > 0);
        match word.as_str() {
            "--ranges" => args.ranges = number().ok_or("--ranges must be a number above 0")?,
            "--seeds" => args.seeds_max = number().ok_or("--seeds must be a number above 0")?,
            "--plan" => args.plan = Some(read_plan(&words.next().ok_or("--plan needs a file")?)?),
            name => {
                let known = Mutant::all().into_iter().find(|mutant| mutant.to_string() == name);
                args.mutants.push(known.ok_or(format!("there is no mutant {name}"))?);
            }
        }
    }
    if args.mutants.is_empty() && args.plan.is_none() {
        args.mutants = Mutant::all();
        args.mutants
            .retain(|it| !FOUND_BY_SCENARIO.contains(&it.to_string().as_str()) && !it.needs_scenario());
    }
    Ok(args)
}

#[allow(clippy::disallowed_methods, reason = "the file is read before the run")]
fn read_plan(path: &str) -> Result<Plan, String> {
    let text = std::fs::read_to_string(path).map_err(|error| format!("{path}: {error}"))?;
    Plan::parse(&text).map_err(|error| format!("{path}: {error}"))
}

/// Prints how `plan` finds each of `mutants`. Returns whether it finds all, and passes without them.
fn finds_all(plan: &Plan, mutants: &[Mutant]) -> bool {
    let report = run(plan);
    if !report.passed() {
        println!("the plan fails without any planted bug:\n{}", report.text);
        return false;
    }
    let mut has_found_all = true;
    for mutant in mutants {
        let violations = mutant.run(plan).violations;
        println!("{mutant}: {}", violations.first().map_or("missed", |first| &first.what));
        has_found_all &= !violations.is_empty();
    }
    has_found_all
}

/// The line of one mutant, and whether it was found in every range.
fn line(mutant: Mutant, args: &Args) -> (String, bool) {
    let searches: Vec<Search> = (0..args.ranges).map(|range| search(mutant, range, args.seeds_max)).collect();
    let mut seeds: Vec<u64> = Vec::new();
    let mut by = "-";
    for search in &searches {
        match search {
            Search::Found(found) => {
                seeds.push(found.seeds);
                by = &found.by;
            }
            Search::Missed => seeds.push(u64::MAX),
            Search::Ours(seed) => {
                let again = format!("kvctl sim replay {seed} --until 9s --with {}", mutant.features());
                return (format!("{mutant:<26} a plan fails without any planted bug: {again}"), false);
            }
        }
    }
    seeds.sort_unstable();
    let count = |seeds: u64| if seeds == u64::MAX { "missed".to_owned() } else { seeds.to_string() };
    let (median, worst) = (seeds[seeds.len() / 2], seeds[seeds.len() - 1]);
    let by: String = by.chars().take(110).collect();
    (format!("{mutant:<26} {:>6} {:>6}  {by}", count(median), count(worst)), worst != u64::MAX)
}

fn main() -> ExitCode {
    let args = match parse(std::env::args().skip(1)) {
        Ok(args) => args,
        Err(why) => {
            eprintln!("{why}\nusage: mutants [NAME…] [--ranges N] [--seeds N] [--plan FILE]");
            return ExitCode::from(2);
        }
    };
    silence_panics();
    if let Some(plan) = &args.plan {
        return if finds_all(plan, &args.mutants) { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    println!(
        "{:<26} median  worst  found by ({} ranges of at most {} seeds)",
        "mutant", args.ranges, args.seeds_max
    );
    let (next, missed) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
    let work = || {
        while let Some(mutant) = args.mutants.get(next.fetch_add(1, Ordering::Relaxed)) {
            let (line, found) = line(*mutant, &args);
            println!("{line}");
            std::io::stdout().flush().expect("standard output can be written");
            if !found {
                missed.lock().expect("no thread panics with the lock").push(*mutant);
            }
        }
    };
    let threads = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(work))));
    let missed = missed.into_inner().expect("no thread panics with the lock");
    if missed.is_empty() {
        println!("{} mutants, each found in every range", args.mutants.len());
        return ExitCode::SUCCESS;
    }
    let names: Vec<String> = missed.iter().map(Mutant::to_string).collect();
    println!("not found in every range: {}", names.join(", "));
    ExitCode::FAILURE
}
