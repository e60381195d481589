//! The result of a round: the checker's verdict, and a one-line summary of the history.

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;

use libtest_mimic::Failed;
use quorate_checker::history::{History, Limits, read};
use quorate_checker::{Invariant, Report, Ruling, Statistics, check};
use serde_json::{Value, json};

/// Invariants of which each history must show something.
const MUST_HOLD: &[Invariant] = &[
    Invariant::Phantoms,
    Invariant::Stamps,
    Invariant::Durability,
    Invariant::Freshness,
    Invariant::MonotonicReads,
    Invariant::Order,
    Invariant::Linearizability,
    Invariant::Resurrection,
    Invariant::Convergence,
    Invariant::Replies,
];

/// Acknowledged writes without which a round proves nothing, however slow the machine.
const ACKNOWLEDGED_MIN: u64 = 20;

/// A round that passed.
pub struct Judged {
    figures: Statistics,
    faults: BTreeMap<&'static str, u64>,
    undecided: Vec<&'static str>,
    rounds: u64,
}

/// Checks the history in `file`, during which `faults` were injected.
pub fn judge(file: &Path, faults: &BTreeMap<&'static str, u64>) -> Result<Judged, Failed> {
    let history = read(BufReader::new(File::open(file)?), Limits::default())?;
    let report = check(&history);
    if report.ruling() == Ruling::Violated {
        return Err(violations_text(&report, &history).into());
    }
    let unseen: Vec<&str> = rulings(&report, Ruling::NotJudged)
        .filter(|invariant| MUST_HOLD.contains(invariant))
        .map(Invariant::name)
        .collect();
    let acknowledged = report.figures.writes.acknowledged;
    if !unseen.is_empty() || acknowledged < ACKNOWLEDGED_MIN {
        return Err(format!("{acknowledged} acknowledged writes, nothing to judge by {unseen:?}").into());
    }
    if faults.is_empty() {
        return Err("nothing was done to the cluster".into());
    }
    must_detect_planted_loss(file)?;
    let undecided = rulings(&report, Ruling::Undecided).map(Invariant::name).collect();
    Ok(Judged { figures: report.figures, faults: faults.clone(), undecided, rounds: 1 })
}

/// The same history must fail if the last read misses one acknowledged write: otherwise the checker could not have found a
/// real loss either.
fn must_detect_planted_loss(file: &Path) -> Result<(), Failed> {
    let planted = without_one_write(&std::fs::read_to_string(file)?)?;
    lost_write(planted.as_bytes()).map(drop)
}

/// The violation in the history in `file`, which must be the loss of an acknowledged write.
pub fn expect_lost_write(file: &Path) -> Result<String, Failed> {
    lost_write(BufReader::new(File::open(file)?))
}

fn lost_write(history: impl BufRead) -> Result<String, Failed> {
    let report = check(&read(history, Limits::default())?);
    let durability = report.verdicts.iter().find(|verdict| verdict.invariant == Invariant::Durability);
    let described = durability.filter(|verdict| verdict.ruling == Ruling::Violated).map(|verdict| {
        let first = verdict.violations.first().map_or("", |violation| &violation.what);
        format!("acknowledged writes of {} keys are lost; the first: {first}", verdict.violated)
    });
    described.ok_or_else(|| "no loss of an acknowledged write was detected".into())
}

/// The lines of a history, with the last answer that shows an acknowledged write changed to *not found*.
fn without_one_write(lines: &str) -> Result<String, Failed> {
    let mut lines: Vec<Value> = lines.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let outcome =
        |line: &Value, kind: &str| Some(line.get("complete")?["outcome"].get(kind)?["version"].clone());
    let written: HashSet<Value> = lines.iter().filter_map(|line| outcome(line, "written")).collect();
    let shown = lines.iter().rposition(|line| outcome(line, "found").is_some_and(|v| written.contains(&v)));
    let shown = shown.ok_or("no acknowledged write is read in the end")?;
    lines[shown]["complete"]["outcome"] = json!({ "not_found": {} });
    let lines: Vec<String> = lines.iter().map(Value::to_string).collect();
    Ok(lines.join("\n") + "\n")
}

fn rulings(report: &Report, ruling: Ruling) -> impl Iterator<Item = Invariant> + '_ {
    report.verdicts.iter().filter(move |verdict| verdict.ruling == ruling).map(|verdict| verdict.invariant)
}

/// The violations. `kvctl check` prints the table of each key from the saved history.
fn violations_text(report: &Report, history: &History) -> String {
    let described = report.violations().map(|(verdict, violation)| {
        let key = violation.key.map(|key| history.keys()[key as usize].key.to_string()).unwrap_or_default();
        format!("\n- {} ({key}): {}", verdict.invariant.name(), violation.what)
    });
    format!("VIOLATED{}", described.collect::<String>())
}

impl Judged {
    /// Both rounds together.
    #[must_use]
    pub fn and(mut self, other: Judged) -> Judged {
        for (asked, answers) in other.figures.operations {
            let sums = self.figures.operations.entry(asked).or_default();
            for (answer, times) in answers {
                *sums.entry(answer).or_default() += times;
            }
        }
        for (fault, times) in other.faults {
            *self.faults.entry(fault).or_default() += times;
        }
        self.figures.writes.acknowledged += other.figures.writes.acknowledged;
        self.undecided.extend(other.undecided);
        self.rounds += other.rounds;
        self
    }

    fn operations(&self) -> u64 {
        self.figures.operations.values().flat_map(BTreeMap::values).sum()
    }
}

impl fmt::Display for Judged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rounds = if self.rounds == 1 { "1 round".to_owned() } else { format!("{} rounds", self.rounds) };
        write!(f, "{rounds}, {} operations (", self.operations())?;
        for (place, (asked, answers)) in self.figures.operations.iter().enumerate() {
            let separator = if place > 0 { "; " } else { "" };
            write!(f, "{separator}{asked}: {}", list(answers))?;
        }
        let acknowledged = self.figures.writes.acknowledged;
        write!(f, "), {acknowledged} writes acknowledged, faults: {}, verdict: ", list(&self.faults))?;
        match self.undecided.as_slice() {
            [] => write!(f, "ok"),
            undecided => write!(f, "no promise broken, undecided: {}", undecided.join(", ")),
        }
    }
}

fn list(counts: &BTreeMap<&'static str, u64>) -> String {
    counts.iter().map(|(name, times)| format!("{name} {times}")).collect::<Vec<_>>().join(", ")
}
