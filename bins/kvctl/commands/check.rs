//! `check`: checks a recorded history.

use std::fs::File;
use std::io::{self, BufReader};
use std::path::Path;

use quorate_checker::history::{History, HistoryError, Limits, read};
use quorate_checker::{Report, Ruling, check};
use serde_json::json;

use crate::cli::Check;
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::progress::{Bar, Reading};

const BUFFER_BYTES: usize = 1 << 20;

/// Checks the history that `args` names.
pub fn run(args: &Check) -> Result<Answer, Answer> {
    let file = &args.file;
    let readable = "a history file that you may read, or - for standard input";
    let input = open(file).map_err(|error| refused(file, &error.to_string(), readable))?;
    let history = read(BufReader::with_capacity(BUFFER_BYTES, input), Limits::default());
    let mut history = history.map_err(|error| refused(file, &error.to_string(), advice(&error)))?;
    override_promises(args, &mut history);
    Ok(answer(file, &history, &check(&history)))
}

fn open(file: &Path) -> io::Result<Box<dyn io::Read>> {
    if file == Path::new("-") {
        return Ok(Box::new(io::stdin()));
    }
    let open = File::open(file)?;
    if open.metadata().is_ok_and(|is| is.is_dir()) {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    let bytes = open.metadata().map_or(0, |is| is.len());
    let bar = Bar::new();
    Ok(Box::new(Reading::new(open, move |read| bar.show(read as f64 / bytes.max(1) as f64, "reading"))))
}

/// Replaces the promises in the history by those in `args`.
fn override_promises(args: &Check, history: &mut History) {
    if args.initial_unknown {
        history.assume_unknown_initial();
    }
    for promise in history.promises_mut() {
        promise.read_repair = args.read_repair.or(promise.read_repair);
        if !args.linearizable.is_empty() {
            promise.linearizable.clone_from(&args.linearizable);
        }
    }
}

fn answer(file: &Path, history: &History, report: &Report) -> Answer {
    let (exit, verdict) = match report.ruling() {
        Ruling::Violated => (Exit::Violated, "VIOLATED: the history has violations"),
        Ruling::Holds => (Exit::Ok, "ok: every promise that the history shows was kept"),
        Ruling::Undecided => {
            (Exit::Undecided, "undecided: no violation, but not everything could be decided")
        }
        Ruling::NotJudged => (Exit::Undecided, "undecided: the history has nothing that could be checked"),
    };
    let mut fields = report.fields(history);
    fields["verb"] = json!("check");
    fields["file"] = json!(file.display().to_string());
    let weakness = match report.weakness() {
        weak if !weak.is_empty() && matches!(report.ruling(), Ruling::Holds | Ruling::Undecided) => {
            format!("; {weak}")
        }
        // It is not needed with a violation, and if nothing was checked the verdict already says so.
        _ => String::new(),
    };
    Answer::new(exit, format!("{}\n{verdict}{weakness}\n", report.text(history)), fields)
}

fn advice(error: &HistoryError) -> &'static str {
    match error {
        HistoryError::Io { .. } => "it again, or a copy on another disk",
        HistoryError::NotAHistory(_) => {
            "`kvctl bench --history FILE` records one; docs/internals/formats.md describes it"
        }
        HistoryError::NotText(_) => "a copy in UTF-8: iconv -f ENCODING -t UTF-8 FILE > COPY",
        HistoryError::VersionUnknown { .. } => "the kvctl of the version that recorded it",
        _ => "record it again; docs/internals/formats.md describes the lines",
    }
}

fn refused(file: &Path, error: &str, advice: &str) -> Answer {
    let file = file.display().to_string();
    let note = format!("error: {file}: {error}\n  state: nothing was checked\n  try:   {advice}\n");
    let fields = json!({ "verb": "check", "file": file, "result": "unreadable", "error": error });
    Answer::failure(Exit::Usage, fields, note)
}
