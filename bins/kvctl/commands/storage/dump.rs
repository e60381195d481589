//! `snapshot dump`: prints the keys of a snapshot or backup as JSON lines, whatever the output format.

use std::sync::Arc;

use quorate_wire::KeyspaceSpec;
use serde_json::{Value, json};

use super::archive::{Archive, created_ms};
use super::damage::{Damage, Examples, lost_values};
use super::records::{Entry, Records, keyspaces};
use super::source::Source;
use super::{Link, Problem, all};
use crate::cli::storage::Dump;
use crate::output::answer::{Ended, Screen};
use crate::output::exit::Exit;
use crate::output::text::{counted, json_bytes, json_value, time};

/// Prints the snapshot on `links`, or the directory that `args` name.
pub fn dump(links: &[Arc<Link>], args: &Dump, screen: &mut Screen<'_>) -> Ended {
    let failed =
        |problem: Problem| problem.answer("snapshot dump", "the output is incomplete; nothing was changed");
    let archive =
        args.from.as_deref().map(|dir| Archive::open(dir, args.backup)).transpose().map_err(failed)?;
    let (sources, damage) = sources(links, archive.as_ref(), args).map_err(failed)?;
    let keyspaces = keyspaces(&sources[0], args.keyspace.as_deref()).map_err(failed)?;
    let (wall_ms, sources) = (created_ms(&sources), sources.into_iter().map(Arc::new).collect::<Vec<_>>());
    let mut records = Records::of(&sources, &keyspaces, damage).map_err(failed)?;
    let (mut lost, mut heads) = (Examples::default(), 0);
    while let Some(entry) = records.next().map_err(failed)? {
        if entry.is_lost {
            lost.add(entry.name(&keyspaces));
            continue;
        }
        if entry.is_internal(&keyspaces) {
            continue;
        }
        heads += u64::from(entry.head().is_some());
        for line in lines(&entry, &keyspaces, wall_ms) {
            screen.json_line(line)?;
        }
    }
    if heads > 0 {
        let keys = counted(heads, "key");
        writeln!(
            screen.err,
            "kvctl: the elements of large collections and streams ({keys}) are not shown; restore and export them"
        )?;
    }
    let damage = records.into_damage();
    write!(screen.err, "{}", damage.notes())?;
    let mut errors = damage.missing(&sources, &keyspaces);
    errors.extend(lost_values(&lost));
    let advice = "another backup or snapshot for these; all other keys were printed".to_owned();
    if errors.is_empty() {
        Ok(Exit::Ok)
    } else {
        Err(failed(Problem { exit: Exit::Corrupt, errors, advice }).into())
    }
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
