//! Node events on standard input for the recorded history, one `NODE EVENT` per line.
//!
//! The end of the input ends the run, so that faults and load end together however long the faults take.

use std::collections::BTreeSet;
use std::io::BufRead;
use std::sync::Arc;
use std::thread;

use anyhow::{Context as _, anyhow};
use quorate_checker::history::NodeEventKind;
use quorate_client::{NodeId, Options};
use quorate_config::InputLimit;
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::cluster::session::Session;
use crate::commands::bench::record::Recorder;

const LINE_LIMIT: InputLimit = InputLimit::new("an event", 4 << 10);

/// The result of reading the input; `None` until its end.
pub struct Events(watch::Receiver<Option<anyhow::Result<()>>>);

impl Events {
    /// Records all of `input` from now on, in a thread of its own.
    pub fn read(recorder: &Arc<Recorder>, input: impl BufRead + Send + 'static, session: &Session) -> Events {
        let (sender, result) = watch::channel(None);
        let recorder = Arc::clone(recorder);
        let (session, runtime) = (session.clone(), Handle::current());
        let is_known =
            move |name: &str| session.node(name).is_ok() || runtime.block_on(has_joined(&session, name));
        thread::spawn(move || sender.send_replace(Some(record_all(&recorder, input, is_known))));
        Events(result)
    }

    /// Returns at the end of the input or at an invalid line.
    pub async fn over(&self) {
        let _ = self.0.clone().wait_for(Option::is_some).await;
    }

    /// The error in the input, if there was one.
    pub fn error(&self) -> Option<String> {
        self.0.borrow().as_ref()?.as_ref().err().map(|error| format!("{error:#}"))
    }
}

/// Whether `name` is a member or is named in a recent change. Assumed if the cluster does not answer.
async fn has_joined(session: &Session, name: &str) -> bool {
    let Some(topology) = session.topology(&Options::default()).await else { return true };
    let mut words = topology.view().history.iter().flat_map(|change| change.description.split([' ', ',']));
    topology.member(NodeId::of_name(name)).is_some() || words.any(|word| word == name)
}

fn record_all(
    recorder: &Recorder,
    mut input: impl BufRead,
    is_known: impl Fn(&str) -> bool,
) -> anyhow::Result<()> {
    let mut checked = BTreeSet::new();
    for number in 1_u64.. {
        let bytes = LINE_LIMIT.read_line(&mut input).with_context(|| format!("line {number}"))?;
        if bytes.is_empty() {
            break;
        }
        let line = String::from_utf8_lossy(bytes.trim_ascii());
        if !line.is_empty() {
            let wrong = |why: String| anyhow!(why).context(format!("line {number}, {line:?}"));
            let (node, what) = parse(&line).map_err(wrong)?;
            // Before the check, which takes time.
            recorder.node(NodeId::of_name(node), what);
            if checked.insert(node.to_owned()) && !is_known(node) {
                return Err(wrong(format!("the cluster has no node {node:?}")));
            }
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
