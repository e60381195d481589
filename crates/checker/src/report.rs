//! The report: all verdicts, the statistics, and each violation with the history of its key.

use std::fmt::Write;

use serde_json::{Value, json};

use super::statistics::{Reads, Statistics, Writes};
use super::table::table;
use super::verdict::{Ruling, Verdict, Violation};
use crate::history::{Header, History};

/// Tables printed for the violations of one invariant.
const TABLES_MAX: usize = 3;

/// The result of checking a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// One for each invariant.
    pub verdicts: Vec<Verdict>,
    /// Counts of what the history contains.
    pub figures: Statistics,
}

impl Report {
    /// The worst ruling; *not judged* only if that is the ruling for every invariant.
    pub fn ruling(&self) -> Ruling {
        self.verdicts.iter().map(|verdict| verdict.ruling).max().unwrap_or(Ruling::NotJudged)
    }

    /// What the history can't show, in words. Empty if it has cases of every invariant.
    pub fn weakness(&self) -> String {
        let open = self.verdicts.iter().filter(|verdict| verdict.ruling == Ruling::NotJudged);
        let open: Vec<&str> = open.map(|verdict| verdict.invariant.name()).collect();
        let mut weak = Vec::new();
        if !open.is_empty() {
            weak.push(format!("nothing was judged for {}", open.join(", ")));
        }
        let Writes { acknowledged, never_read, .. } = self.figures.writes;
        if never_read > 0 {
            weak.push(format!(
                "{never_read} of {acknowledged} acknowledged writes were never read at a level that must return them"
            ));
        }
        weak.join("; ")
    }

    /// The violations that were kept, of all invariants.
    pub fn violations(&self) -> impl Iterator<Item = (&Verdict, &Violation)> {
        self.verdicts.iter().flat_map(|verdict| verdict.violations.iter().map(move |what| (verdict, what)))
    }

    /// The report as a JSON object.
    pub fn fields(&self, history: &History) -> Value {
        let Header { made_by, seed, plan, replay, keyspaces, .. } = history.header();
        json!({
            "ruling": self.ruling(),
            "weakness": self.weakness(),
            "verdicts": self.verdicts.iter().map(|verdict| verdict_fields(verdict, history)).collect::<Vec<_>>(),
            "figures": self.figures,
            "recorded": { "made_by": made_by, "seed": seed, "plan": plan, "replay": replay, "keyspaces": keyspaces },
        })
    }

    /// The report as text.
    pub fn text(&self, history: &History) -> String {
        let mut text = String::new();
        self.write_verdicts(&mut text);
        self.write_statistics(&mut text);
        for verdict in self.verdicts.iter().filter(|verdict| !verdict.violations.is_empty()) {
            write_violations(verdict, history, &mut text);
        }
        if self.ruling() == Ruling::Violated {
            write_origin(history.header(), &mut text);
        }
        text
    }

    fn write_verdicts(&self, text: &mut String) {
        let _ = writeln!(text, "{:<17} {:<11} {:>10}  NOTE", "INVARIANT", "VERDICT", "JUDGED");
        for Verdict { invariant, ruling, judged, violated, notes, .. } in &self.verdicts {
            let mut note = if *violated > 0 { format!("{violated} violations; ") } else { String::new() };
            note.push_str(&notes.join("; "));
            let line = format!("{:<17} {:<11} {judged:>10}  {note}", invariant.name(), ruling.name());
            let _ = writeln!(text, "{}", line.trim_end_matches([' ', ';']));
        }
    }

    fn write_statistics(&self, text: &mut String) {
        let Statistics { operations, keys, reads, writes, sometimes, torn_line } = &self.figures;
        let _ = write!(text, "\nkeys: {keys}\n");
        for (request, answers) in operations {
            let answers: Vec<String> =
                answers.iter().map(|(answer, times)| format!("{answer} {times}")).collect();
            let _ = writeln!(text, "{request}: {}", answers.join(", "));
        }
        for (level, Reads { answered, stale }) in reads {
            let share = *stale as f64 * 100.0 / (*answered).max(1) as f64;
            let _ = writeln!(text, "reads at {level}: {answered}, {stale} of them stale ({share:.3} %)");
        }
        let Writes { acknowledged, kept, lost, overshadowed, stale, never_read, stale_for_max_ns } = writes;
        let _ = write!(
            text,
            "acknowledged writes: {acknowledged}: {kept} kept, {lost} lost, {overshadowed} older than a lost one, {stale} stale"
        );
        if *stale > 0 {
            let _ = write!(text, " (for up to {:.3} ms)", *stale_for_max_ns as f64 / 1e6);
        }
        let _ = writeln!(text, ", {never_read} never read at a level that must return them");
        if !sometimes.is_empty() {
            let counters: Vec<String> =
                sometimes.iter().map(|(name, times)| format!("{name} {times}")).collect();
            let _ = writeln!(text, "sometimes: {}", counters.join(", "));
        }
        if let Some(line) = torn_line {
            let _ = writeln!(
                text,
                "the last line, {line}, is incomplete and was ignored: its recorder was stopped"
            );
        }
    }
}

fn verdict_fields(verdict: &Verdict, history: &History) -> Value {
    let violation = |Violation { key, ops, what }: &Violation| {
        let operations: Vec<u64> = ops.iter().map(|op| history.ops()[*op].id).collect();
        json!({ "what": what, "key": key.map(|key| history.key_text(key)), "operations": operations })
    };
    json!({
        "invariant": verdict.invariant.name(),
        "ruling": verdict.ruling,
        "judged": verdict.judged,
        "violated": verdict.violated,
        "violations": verdict.violations.iter().map(violation).collect::<Vec<_>>(),
        "notes": verdict.notes,
    })
}

fn write_violations(verdict: &Verdict, history: &History, text: &mut String) {
    let _ = write!(text, "\n{}: {} violations\n", verdict.invariant.name(), verdict.violated);
    let mut tables: Vec<u32> = Vec::new();
    for Violation { key, ops, what } in &verdict.violations {
        let name = key.map_or_else(String::new, |key| format!(" (key {})", history.key_text(key)));
        let _ = writeln!(text, "- {what}{name}");
        if let Some(key) = key.filter(|key| tables.len() < TABLES_MAX && !tables.contains(key)) {
            tables.push(key);
            text.push_str(&table(history, key, ops));
        }
    }
    let rest = verdict.violated - verdict.violations.len() as u64;
    if rest > 0 {
        let _ = writeln!(text, "- and {rest} more");
    }
}

fn write_origin(header: &Header, text: &mut String) {
    let seed = header.seed.map_or_else(|| "none".to_owned(), |seed| seed.to_string());
    let _ = write!(text, "\nrecorded by: {}\nseed: {seed}\n", header.made_by);
    let _ = writeln!(text, "plan: {}", header.plan.as_deref().unwrap_or("none was recorded"));
    let _ = writeln!(text, "again: {}", header.replay.as_deref().unwrap_or("no command was recorded"));
}
