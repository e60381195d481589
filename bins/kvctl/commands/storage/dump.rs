//! `snapshot dump`: prints the keys of a snapshot or backup as JSON lines, whatever the output format.

use std::io;
use std::sync::Arc;

use futures_util::FutureExt as _;
use quorate_interchange::json::exported;
use quorate_wire::KeyspaceSpec;
use serde_json::{Value, json};

use super::archive::{Archive, created_ms};
use super::damage::{Damage, Examples, lost_values, unreadable_pages};
use super::pages::{Large, Pages};
use super::problem::notes;
use super::records::{Entry, Records, keyspaces};
use super::source::Source;
use super::{Link, Problem, all};
use crate::cli::storage::Dump;
use crate::cluster::parts::Stopped;
use crate::output::answer::{Ended, Screen};
use crate::output::exit::Exit;
use crate::output::text::{json_bytes, json_value, time};

/// Prints the snapshot on `links`, or the directory that `args` name.
pub fn dump(links: &[Arc<Link>], args: &Dump, screen: &mut Screen<'_>) -> Ended {
    let failed =
        |problem: Problem| problem.answer("snapshot dump", "the output is incomplete; nothing was changed");
    let archive =
        args.from.as_deref().map(|dir| Archive::open(dir, args.backup)).transpose().map_err(failed)?;
    write!(screen.err, "{}", notes(archive.iter().flat_map(|archive| &archive.rebuilt)))?;
    let (sources, damage) = sources(links, archive.as_ref(), args).map_err(failed)?;
    let keyspaces = keyspaces(&sources[0], args.keyspace.as_deref()).map_err(failed)?;
    let (wall_ms, sources) = (created_ms(&sources), sources.into_iter().map(Arc::new).collect::<Vec<_>>());
    let mut records = Records::of(&sources, &keyspaces, damage).map_err(failed)?;
    let (mut lost, mut unreadable, mut pages) = <(Examples, Examples, Pages)>::default();
    while let Some(entry) = records.next().map_err(failed)? {
        if entry.is_internal(&keyspaces) || !entry.key.starts_with(&args.prefix.0) {
            continue;
        }
        if entry.is_lost {
            lost.add(entry.name(&keyspaces));
            continue;
        }
        for line in lines(&entry, &keyspaces, wall_ms) {
            let Some(head) = entry.head().filter(|_| !line["value"].is_null()) else {
                screen.json_line(line)?;
                continue;
            };
            let large = pages.open(&sources, entry.spec(&keyspaces), &entry.key, head).map_err(failed)?;
            match print_parts(screen, &line, &large) {
                Ok(()) => {}
                Err(Stopped::Read(_)) => unreadable.add(entry.name(&keyspaces)),
                Err(Stopped::Write(error)) => return Err(error.into()),
            }
        }
    }
    let damage = records.into_damage();
    write!(screen.err, "{}", damage.notes())?;
    let mut errors = damage.missing(&sources, &keyspaces);
    errors.extend(lost_values(&lost).into_iter().chain(unreadable_pages(&unreadable)));
    let advice = "another backup or snapshot for these; all other keys were printed".to_owned();
    if errors.is_empty() {
        Ok(Exit::Ok)
    } else {
        Err(failed(Problem { exit: Exit::Corrupt, errors, advice }).into())
    }
}

/// Prints the line of a `head` once for each part of its value, with the elements of that part.
fn print_parts(screen: &mut Screen<'_>, head: &Value, large: &Large<'_>) -> Result<(), Stopped<io::Error>> {
    let write = async |part| {
        let mut line = head.clone();
        line["value"] = exported(&part).expect("a part is a collection").parse()?;
        if let Some(length) = head["value"].get("length") {
            line["value"]["length"] = length.clone();
        }
        screen.json_line(line)
    };
    large.read(write).now_or_never().expect("a local keyspace never waits")
}

fn sources(
    links: &[Arc<Link>],
    archive: Option<&Archive>,
    args: &Dump,
) -> Result<(Vec<Source>, Damage), Problem> {
    let Some(archive) = archive else {
        let name = args.name.as_deref().unwrap_or_default();
        return Ok((all(links, |link| Source::on_node(link, name, None))?, Damage::default()));
    };
    let (only, skip) = (&args.nodes.only, &args.nodes.skip);
    let nodes =
        archive.nodes.iter().filter(|node| (only.is_empty() || only.contains(node)) && !skip.contains(node));
    let nodes: Vec<String> = nodes.cloned().collect();
    if nodes.is_empty() || only.iter().chain(skip).any(|node| !archive.nodes.contains(node)) {
        return Err(Problem::refused(
            format!("the nodes in it are {}", archive.nodes.join(", ")),
            "select one of these at least",
        ));
    }
    archive.usable_sources(&nodes)
}

/// A line for each value that the key had at `wall_ms`, or one without a value.
fn lines(entry: &Entry, keyspaces: &[KeyspaceSpec], wall_ms: u64) -> Vec<Value> {
    let keyspace = &entry.spec(keyspaces).name;
    let line = |kind: &str, record: &quorate_types::Record| {
        json!({
            "keyspace": keyspace,
            "key": json_bytes(&entry.key),
            "value": record.value.as_deref().map(json_value),
            "timestamp": time(record.version.timestamp.wall_ms()),
            "version": record.version.to_string(),
            "expires_at": record.expiry.at_ms.map(time),
            "type": kind,
        })
    };
    match &entry.values(wall_ms)[..] {
        [] => vec![line("tombstone", &quorate_types::Record::tombstone(entry.record.version))],
        [only] => vec![line("value", only)],
        siblings => siblings.iter().map(|sibling| line("sibling", sibling)).collect(),
    }
}
