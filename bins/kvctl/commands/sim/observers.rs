//! Observers of a run: print it, and write its events, history and trace.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;

use quorate_checker::history::{Event, NodeEventKind, Outcome, Request, Writer};
use quorate_sim::events::EventWriter;
use quorate_sim::observe::{Observer, RunEvent};
use quorate_sim::plan::Plan;
use quorate_sim::run::{Report, history_header};
use quorate_types::Mono;

use super::files::Output;
use crate::output::answer::Answer;
use crate::output::exit::Exit;

/// The observers of one run.
pub struct Observers<'a> {
    printer: Option<Printer<'a>>,
    events: Option<(&'a Path, EventWriter<BufWriter<File>>)>,
    history: Option<(&'a Path, io::Result<Writer<BufWriter<File>>>)>,
}

/// Adds errors for incomplete files to `answer`. Then even a successful run exits with an error.
pub fn with_incomplete_files(mut answer: Answer, incomplete: &[String]) -> Answer {
    for problem in incomplete {
        let state = "the run is complete, the file is not";
        let advice = "a file on a disk with more free space";
        let _ = writeln!(answer.note, "error: {problem}\n  state: {state}\n  try:   {advice}");
        if answer.exit == Exit::Ok {
            answer.exit = Exit::Usage;
        }
    }
    answer
}

impl<'a> Observers<'a> {
    /// Prints to `out`, if there is one.
    pub fn new(
        plan: &Plan,
        out: Option<&'a mut dyn Write>,
        events: Output<'a>,
        history: Output<'a>,
    ) -> Observers<'a> {
        let printer = out.map(|out| Printer {
            out,
            asked: BTreeMap::new(),
            failed: None,
            about: plan.about.clone(),
            is_story_over: false,
        });
        let events = events.map(|(path, to)| (path, EventWriter::new(BufWriter::new(to), plan)));
        let history =
            history.map(|(path, to)| (path, Writer::new(BufWriter::new(to), &history_header(plan))));
        Observers { printer, events, history }
    }

    /// Finishes all files. Returns the flag, the path and the error of each that could not be written completely.
    ///
    /// # Errors
    /// If a line could not be printed.
    pub fn finish(self, report: &Report) -> io::Result<Vec<String>> {
        let events = self.events.map(|(path, events)| ("--events", path, events.finish(report)));
        let history = self.history.map(|(path, to)| ("--history", path, to.and_then(|mut to| to.flush())));
        let incomplete = |(flag, path, ended): (&'static str, &Path, io::Result<()>)| {
            ended.err().map(|error| format!("{flag} {}: {error}", path.display()))
        };
        match self.printer.and_then(|printer| printer.failed) {
            Some(error) => Err(error),
            None => Ok(events.into_iter().chain(history).filter_map(incomplete).collect()),
        }
    }
}

impl Observer for Observers<'_> {
    fn wants_changes(&self) -> bool {
        self.events.is_some()
    }

    fn on_event(&mut self, at_ns: u64, event: RunEvent<'_>) {
        if let Some(printer) = &mut self.printer {
            printer.on_event(at_ns, event);
        }
        if let Some((_, events)) = &mut self.events {
            events.on_event(at_ns, event);
        }
        if let (Some((_, history)), RunEvent::History(event)) = (&mut self.history, event)
            && let Ok(writer) = history
            && let Err(error) = writer.write(event)
        {
            *history = Err(error);
        }
    }
}

/// Prints the run as text.
struct Printer<'a> {
    out: &'a mut dyn Write,
    asked: BTreeMap<u64, String>,
    about: String,
    /// What follows are the simulator's own final reads and restarts, which are not printed.
    is_story_over: bool,
    failed: Option<io::Error>,
}

/// Further requests are not printed.
const REQUESTS_PRINTED_MAX: usize = 40;

impl Printer<'_> {
    fn line(&mut self, at_ns: u64, text: &str) {
        if !self.about.is_empty() {
            let about = std::mem::take(&mut self.about);
            self.write(&format!("{about}\n\n"));
        }
        self.write(&format!("{:>9.3} s  {text}\n", at_ns as f64 / 1e9));
    }

    fn write(&mut self, text: &str) {
        if self.failed.is_none() {
            self.failed = self.out.write_all(text.as_bytes()).err();
        }
    }

    fn event(&mut self, event: &Event) {
        match event {
            Event::Invoke(invoke) if self.asked.len() < REQUESTS_PRINTED_MAX => {
                let by = invoke.coordinator.map_or_else(String::new, name_of);
                let what = match &invoke.ask {
                    Request::Get { key } => format!("get {key}"),
                    Request::Put { key, value, .. } => format!("put {key} {value}"),
                    Request::Delete { key } => format!("delete {key}"),
                    Request::Scan {} => "scan".to_owned(),
                    Request::Truncate {} => "truncate".to_owned(),
                };
                self.asked.insert(invoke.id, format!("{by}  {what} at {}", invoke.level));
            }
            Event::Complete(complete) => {
                if let Some(asked) = self.asked.get(&complete.id).cloned() {
                    self.line(complete.at_ns, &format!("{asked}: {}", answer(&complete.outcome)));
                }
            }
            Event::Node(event) => {
                let name = name_of(event.node);
                self.line(event.at_ns, &format!("{name}  {}", node_event(event.what)));
            }
            _ => {}
        }
    }

    fn on_event(&mut self, at_ns: u64, event: RunEvent<'_>) {
        match event {
            RunEvent::Text(text) => {
                self.line(at_ns, "");
                self.write(&format!("  {text}\n\n"));
            }
            RunEvent::Fault(fault) => self.line(at_ns, &format!("fault: {}", fault.name())),
            RunEvent::FaultEnd(name, _) => self.line(at_ns, &format!("over: {name}")),
            RunEvent::ConditionMet(wanted) => self.line(at_ns, &format!("now: {wanted}")),
            RunEvent::Violation(what) => self.line(at_ns, &format!("VIOLATION: {what}")),
            RunEvent::History(event) if !self.is_story_over => self.event(event),
            RunEvent::Quiescence => self.is_story_over = true,
            RunEvent::History(_)
            | RunEvent::Links { .. }
            | RunEvent::Message(_)
            | RunEvent::Trace(_)
            | RunEvent::Change(_) => {}
        }
    }
}

/// The name of a simulated node.
fn name_of(node: quorate_types::NodeId) -> String {
    let number = (1..=32).find(|k| quorate_sim::cluster::node_id(*k) == node);
    number.map_or_else(|| node.to_string(), |k| format!("n{k}"))
}

fn answer(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Written { acked, required, .. } => {
            format!("written, {acked} acknowledgements of {required} needed")
        }
        Outcome::Found(held) => held.value.as_ref().map_or_else(|| "found".to_owned(), ToString::to_string),
        Outcome::Unavailable { required, alive } => {
            format!("unavailable, nothing was sent: {alive} of {required} replicas are alive")
        }
        Outcome::Indeterminate { acked, required, .. } => {
            format!("indeterminate: {acked} of {required} acknowledged in time; it may have been applied")
        }
        Outcome::TimedOut { answered, required } => format!("timed out: {answered} of {required} answered"),
        Outcome::Rejected { reason } => format!("rejected: {reason}"),
        other => other.kind().replace('_', " "),
    }
}

fn node_event(what: NodeEventKind) -> &'static str {
    match what {
        NodeEventKind::Crash => "was killed",
        NodeEventKind::PowerCut => "lost power",
        NodeEventKind::Start => "has started",
        NodeEventKind::Pause => "is paused",
        NodeEventKind::Resume => "is resumed",
        NodeEventKind::DiskFailed => "has a failed disk and refuses writes",
        NodeEventKind::Wipe => "lost its disk",
        NodeEventKind::OldDisk => "has an older state of its disk",
        NodeEventKind::ClockMoved => "has another wall-clock time",
        NodeEventKind::Stop => "was stopped",
    }
}

/// Prints the trace of a run.
pub struct TracePrinter<'a> {
    pub out: &'a mut dyn Write,
    pub printed: io::Result<()>,
}

impl Observer for TracePrinter<'_> {
    fn on_event(&mut self, at_ns: u64, event: RunEvent<'_>) {
        if let RunEvent::Trace(event) = event
            && self.printed.is_ok()
        {
            let begin = Mono(event.at.0 - at_ns);
            self.printed = writeln!(self.out, "{}", event.since(begin));
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_sim::run::run_observed;
    use quorate_sim::scenarios::Scenario;
    use serde_json::json;

    use super::*;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: /dev/full")]
    fn a_run_without_disk_space_for_its_files_is_completed_and_names_the_incomplete_files() {
        let plan = Scenario::named("create-replicates").unwrap().plan().unwrap();
        let full = |name| Some((Path::new(name), File::options().write(true).open("/dev/full").unwrap()));
        let mut observers = Observers::new(&plan, None, full("e.jsonl"), full("h.jsonl"));
        let report = run_observed(&plan, &mut observers);
        assert!(report.passed(), "{}", report.text);
        let answer =
            with_incomplete_files(Answer::new(Exit::Ok, "", json!({})), &observers.finish(&report).unwrap());
        assert_eq!(answer.exit, Exit::Usage);
        for words in ["error: --events e.jsonl: No space left", "error: --history h.jsonl: No space left"] {
            assert!(answer.note.contains(words), "{}", answer.note);
        }
    }
}
