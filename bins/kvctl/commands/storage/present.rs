//! Reads serial keyspaces as they are at one moment, from temporary snapshots, for an export.

use quorate_backup::bulk::entry_of;
use quorate_backup::{Contents, Error, Row};
use quorate_interchange::{Entry, Value};
use quorate_types::collection::encode;
use tokio::sync::mpsc::Sender;

use super::{Copied, failed, links_to, select_for_snapshots};
use crate::cli::storage::{Nodes, PauseArgs};
use crate::cluster::session::{Session, runtime};
use crate::output::answer::Abort;

/// A large collection with no more elements is exported as one value, which any keyspace can import, if it fits into one.
pub const WHOLE_ELEMENTS_MAX: usize = 100_000;

/// What is read.
pub struct Present {
    pub session: Session,
    pub keyspaces: Vec<String>,
    pub prefix: Vec<u8>,
    pub value_bytes_max: usize,
}

impl Present {
    /// Sends each key, or each part of one, with the name of its keyspace. It blocks, and ends early if the receiver is dropped.
    pub fn send(self, sender: &Sender<(String, Entry)>) -> Result<(), Abort> {
        let Present { mut session, keyspaces, prefix, value_bytes_max } = self;
        let failed = failed("export", "the export is incomplete");
        let runtime = runtime()?;
        // The connections of a client end with the runtime that has opened them.
        session.client = runtime.block_on(session.another_client(|_| {}))?;
        let links = runtime.block_on(links_to(&session, &Nodes::default(), session.wait_max))?;
        let Copied { links, pause, .. } =
            select_for_snapshots(runtime, session, links, &Nodes::default(), &PauseArgs { no_pause: false })?;
        let pause = pause.expect("it was asked for");
        let contents = Contents::of_present(&links, &pause, &keyspaces).map_err(failed)?;
        let mut held = Vec::new();
        let dumped = contents.dump(&prefix, |Row { keyspace, key, record, part, .. }| {
            let entry = entry_of(&key.to_vec().into(), [record]);
            let values = match part {
                Some(part) => joined(&mut held, part, value_bytes_max),
                None => entry.values,
            };
            values.into_iter().try_for_each(|value| {
                let entry = Entry::new(entry.key.clone(), [value]);
                sender.blocking_send((keyspace.to_owned(), entry)).map_err(drop)
            })
        });
        let missing = dumped.map_err(failed)?.ok().and_then(|report| report.missing.into_iter().next());
        missing.map_or(Ok(()), |damage| Err(failed(Error::from(damage)).into()))
    }
}

/// The values that are ready after `part`. The parts of a collection are `held` back as long as they fit into one value.
fn joined(held: &mut Vec<Value>, part: &Value, value_bytes_max: usize) -> Vec<Value> {
    if part.part.is_some_and(|place| place.number == 0) {
        // What is left belongs to a damaged key.
        held.clear();
    }
    held.push(part.clone());
    let fits = held.iter().map(|part| part.bytes.len()).sum::<usize>() <= value_bytes_max
        && held.iter().map(|part| part.elements().len()).sum::<usize>() <= WHOLE_ELEMENTS_MAX;
    let Some(kind) = held[0].part.filter(|first| first.number == 0 && fits).and_then(|first| first.kind)
    else {
        return std::mem::take(held);
    };
    if part.is_continued() {
        return Vec::new();
    }
    let parts = std::mem::take(held);
    let whole = encode(kind, parts.iter().flat_map(Value::elements));
    whole.map_or(parts, |whole| vec![Value::new(whole, part.expires_at_ms)])
}
