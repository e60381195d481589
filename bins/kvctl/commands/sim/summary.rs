//! The summary of one or many runs, as text and JSON.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use quorate_sim::rules::Share;
use quorate_sim::run::{Ending, Violation};
use quorate_sim::sweep::Sweep;
use serde_json::{Value, json};

use super::Results;
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::text::{count, counted};

/// Counters on one line.
const PER_LINE: usize = 6;
/// How many of the events that never happened are named.
const MISSED_NAMED_MAX: usize = 5;

/// The summary after a run that was printed as it went.
pub fn after_printed_run(results: &Results, name: Option<&str>, again: Option<String>) -> Answer {
    let counted = of(results, name, again.clone());
    let total = total(results);
    let mut text = format!(
        "\n{:.1} s simulated, {} events; -o json counts them\n",
        total.simulated.as_secs_f64(),
        count(total.events)
    );
    text.push_str(&reports(results));
    write_ending(&total, again, &mut text);
    Answer { text, ..counted }
}

fn reports(results: &Results) -> String {
    results.reports.iter().flat_map(|report| [report.text.as_str(), "\n"]).collect()
}

fn total(results: &Results) -> Sweep {
    let mut total = Sweep::default();
    results.sweeps.iter().for_each(|(_, sweep)| total.merge(sweep.clone()));
    total
}

pub fn of(results: &Results, name: Option<&str>, again: Option<String>) -> Answer {
    let total = total(results);
    let mut text = reports(results);
    write_totals(&total, &mut text);
    let hash = (total.runs == 1).then(|| format!("{:016x}", results.hash));
    if let Some(hash) = &hash {
        let _ = writeln!(text, "trace: {hash}: the same on every machine for this plan and version");
    }
    // A single run or a scenario need not have every rare event.
    if results.is_random && total.runs > 1 {
        write_missed(&total.missed(), &mut text);
    }
    if results.sweeps.len() > 1 {
        write_variants(&results.sweeps, &mut text);
    }
    let seconds = results.took.as_secs_f64();
    if seconds > 0.0 {
        let _ = writeln!(
            text,
            "{} in {seconds:.1} s: {:.0} simulated seconds and {:.0} thousand events a second",
            counted(total.runs, "run"),
            total.simulated.as_secs_f64() / seconds,
            total.events as f64 / seconds / 1e3
        );
    }
    // The rules that were judged less often than their recorded floors allow.
    let fallen = if results.has_floors { total.missed_floors() } else { Vec::new() };
    let exit = match total.ending() {
        Ending::Well if !fallen.is_empty() => Exit::Undecided,
        Ending::Well => Exit::Ok,
        Ending::Undecided => Exit::Undecided,
        Ending::Violated => Exit::Violated,
    };
    if exit == Exit::Undecided && total.ending() == Ending::Well {
        let _ = writeln!(text, "undecided: no violation, but {}", fallen.join("; "));
    } else {
        write_ending(&total, again, &mut text);
    }
    Answer::new(exit, text, fields(results, &total, hash.as_deref(), name))
}

fn write_missed(missed: &[&str], text: &mut String) {
    if missed.is_empty() {
        return;
    }
    let (named, others) = missed.split_at(missed.len().min(MISSED_NAMED_MAX));
    let others = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    let _ =
        writeln!(text, "never:       {}{others}; more seeds or longer runs may have them", named.join(", "));
}

fn write_ending(total: &Sweep, again: Option<String>, text: &mut String) {
    let runs = counted(total.runs, "run");
    let what = match total.ending() {
        Ending::Well => {
            let _ = writeln!(text, "ok: every promise was kept in {runs}");
            return;
        }
        Ending::Undecided => "undecided: no violation, but not everything could be decided",
        Ending::Violated => "VIOLATED",
    };
    let Some(again) = again else {
        let _ = writeln!(text, "{what}");
        return;
    };
    let seeds = if total.bad.is_empty() { &total.undecided } else { &total.bad };
    let first: Vec<String> = seeds.iter().take(20).map(u64::to_string).collect();
    let _ = writeln!(text, "{what} in {} of {runs}: seeds {}\nagain: {again}", seeds.len(), first.join(", "));
}

fn write_totals(total: &Sweep, text: &mut String) {
    let hours = total.simulated.as_secs_f64() / 3_600.0;
    let _ = writeln!(
        text,
        "simulated: {:.1} s ({hours:.2} h), {} events, {} faults; -o json has all counters",
        total.simulated.as_secs_f64(),
        total.events,
        total.faults.values().sum::<u64>()
    );
    write_tally("operations", &total.operations, text);
    write_tally("judged", &total.judged, text);
    let describe = |share: &Share| format!("{} {} ({:.0} %)", share.rule, share.judged, share.percent());
    write_list("rules", &total.shares().iter().map(describe).collect::<Vec<_>>(), text);
    for (level, (answered, stale)) in &total.reads {
        let share = *stale as f64 * 100.0 / (*answered).max(1) as f64;
        let _ = writeln!(text, "reads at {level}: {answered}, of which {stale} stale ({share:.3} %)");
    }
}

fn write_tally(name: &str, tally: &BTreeMap<&'static str, u64>, text: &mut String) {
    let happened = tally.iter().filter(|(_, count)| **count > 0);
    let entries: Vec<String> = happened.map(|(name, count)| format!("{name} {count}")).collect();
    write_list(name, &entries, text);
}

fn write_list(name: &str, entries: &[String], text: &mut String) {
    for (at, line) in entries.chunks(PER_LINE).enumerate() {
        let head = if at == 0 { format!("{name}:") } else { String::new() };
        let _ = writeln!(text, "{head:<12} {}", line.join(", "));
    }
}

fn write_variants(sweeps: &[(String, Sweep)], text: &mut String) {
    for (name, sweep) in sweeps {
        let (answered, stale) = client_reads(name, sweep);
        let share = stale as f64 * 100.0 / answered.max(1) as f64;
        let _ = writeln!(text, "{name}: {answered} reads, {stale} stale ({share:.3} %)");
    }
}

/// The reads at the level in a variant's name. Reads at other levels are those at the end of the run.
fn client_reads(name: &str, sweep: &Sweep) -> (u64, u64) {
    let level = name.trim_start_matches("R ").split(',').next().unwrap_or_default();
    sweep.reads.get(level).copied().unwrap_or_default()
}

fn fields(results: &Results, total: &Sweep, hash: Option<&str>, name: Option<&str>) -> Value {
    let (mut violations, mut undecided) = (Vec::new(), Vec::new());
    for report in &results.reports {
        for Violation { about, key, what } in &report.violations {
            violations.push(json!({ "seed": report.seed, "about": about, "key": key, "what": what }));
        }
        undecided.extend(report.undecided.iter().map(|what| json!({ "seed": report.seed, "what": what })));
    }
    let of_level = |&(answered, stale): &(u64, u64)| json!({ "answered": answered, "stale": stale });
    let reads: BTreeMap<_, _> = total.reads.iter().map(|(level, reads)| (level, of_level(reads))).collect();
    let of_rule =
        |share: &Share| (share.rule, json!({ "judged": share.judged, "not_judged": share.excused }));
    let rules: BTreeMap<&str, Value> = total.shares().iter().map(of_rule).collect();
    json!({
        "verb": "sim", "scenario": name, "runs": total.runs, "bad_seeds": total.bad, "undecided_seeds": total.undecided, "violations": violations,
        "undecided": undecided,
        "trace_hash": hash, "simulated_s": total.simulated.as_secs_f64(), "events": total.events, "took_s": results.took.as_secs_f64(),
        "faults": total.faults, "operations": total.operations, "network": total.network, "judged": total.judged,
        "never_fired": total.never_fired().collect::<Vec<_>>(), "happened": total.sometimes, "reads": reads,
        "rules": rules, "missed": results.is_random.then(|| total.missed()),
    })
}
