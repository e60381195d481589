//! Node events on standard input for the recorded history, one `NODE EVENT` per line.
//!
//! The end of the input ends the run, so that faults and load end together however long the faults take.

use std::io::BufRead;
use std::sync::Arc;
use std::thread;

use quorate_checker::history::NodeEventKind;
use tokio::sync::watch;

use crate::bench::record::Recorder;

/// The result of reading the input; `None` until its end.
pub struct Events(watch::Receiver<Option<Result<(), String>>>);

impl Events {
    /// Records all of `input` from now on, in a thread of its own.
    pub fn read(recorder: &Arc<Recorder>, input: impl BufRead + Send + 'static) -> Events {
        let (sender, result) = watch::channel(None);
        let recorder = Arc::clone(recorder);
        thread::spawn(move || sender.send_replace(Some(record_all(&recorder, input))));
        Events(result)
    }

    /// Returns at the end of the input or at an invalid line.
    pub async fn over(&self) {
        let _ = self.0.clone().wait_for(Option::is_some).await;
    }

    /// The error in the input, if there was one.
    pub fn error(&self) -> Option<String> {
        self.0.borrow().clone()?.err()
    }
}

fn record_all(recorder: &Recorder, input: impl BufRead) -> Result<(), String> {
    for (number, line) in (1..).zip(input.lines()) {
        let line = line.map_err(|error| format!("line {number}: {error}"))?;
        if !line.trim().is_empty() {
            let wrong = |why: String| format!("line {number}, {line:?}: {why}");
            let (node, what) = parse(&line).map_err(wrong)?;
            recorder.node(node, what).map_err(wrong)?;
        }
    }
    Ok(())
}

fn parse(line: &str) -> Result<(&str, NodeEventKind), String> {
    let (node, what) = line.trim().split_once(' ').ok_or("it is not `NODE EVENT`")?;
    let parsed = serde_json::from_value(what.trim().into());
    let what = parsed.map_err(|_| format!("unknown event {:?}", what.trim()))?;
    Ok((node, what))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_names_a_node_and_what_happened_to_it() {
        assert_eq!(parse("n2 crash"), Ok(("n2", NodeEventKind::Crash)));
        assert_eq!(parse(" n2  power_cut "), Ok(("n2", NodeEventKind::PowerCut)));
        assert_eq!(parse("n2"), Err("it is not `NODE EVENT`".to_owned()));
        assert_eq!(parse("n2 sneezed"), Err("unknown event \"sneezed\"".to_owned()));
    }
}
