//! `snapshot dump`: prints the keys of a snapshot or backup as JSON lines, whatever the output format.

use std::io;
use std::sync::Arc;

use quorate_backup::{Archive, Contents, DumpReport, Link, Row, RowKind, Warning};
use quorate_interchange::json::exported;
use serde_json::{Value, json};

use super::failed;
use super::warning::notes;
use crate::cli::storage::Dump;
use crate::output::answer::{Ended, Screen};
use crate::output::exit::Exit;
use crate::output::problem::Problem;
use crate::output::text::{json_bytes, json_value, time};

const VERB: &str = "snapshot dump";
const STATE: &str = "the output is incomplete; nothing was changed";

/// Prints the snapshot on `links`, or the directory that `args` name.
pub fn dump(links: &[Arc<Link>], args: &Dump, screen: &mut Screen<'_>) -> Ended {
    let (failed, keyspace) = (failed(VERB, STATE), args.keyspace.as_deref());
    let archive =
        args.from.as_deref().map(|dir| Archive::open(dir, args.backup)).transpose().map_err(failed)?;
    write!(screen.err, "{}", notes(archive.iter().flat_map(|archive| &archive.rebuilt)))?;
    let contents = match &archive {
        Some(archive) => Contents::of_archive(archive, &args.nodes.only, &args.nodes.skip, keyspace),
        None => Contents::of_snapshot(links, args.name.as_deref().unwrap_or_default(), keyspace),
    };
    let contents = contents.map_err(failed)?;
    let gaps: Vec<_> = contents.gaps().into_iter().map(Warning::Gap).collect();
    write!(screen.err, "{}", notes(contents.warnings().iter().chain(&gaps)))?;
    let dumped = contents.dump(&args.prefix.0, |row| screen.json_line(line(row)?));
    let DumpReport { warnings, missing } = dumped.map_err(failed)??;
    write!(screen.err, "{}", notes(&warnings))?;
    if missing.is_empty() {
        let has_chosen_nodes = !args.nodes.only.is_empty() || !args.nodes.skip.is_empty();
        return Ok(if gaps.is_empty() || has_chosen_nodes { Exit::Ok } else { Exit::Partial });
    }
    let errors = missing.iter().map(ToString::to_string).collect();
    let advice = "another backup or snapshot for these; all other keys were printed".to_owned();
    Err(Problem { exit: Exit::Corrupt, errors, advice }.answer(VERB, STATE).into())
}

fn line(Row { keyspace, key, kind, record, part }: Row<'_>) -> io::Result<Value> {
    let mut value = record.value.as_deref().map_or(Value::Null, json_value);
    if let Some(part) = part {
        let head = std::mem::replace(&mut value, exported(part).expect("a part is a collection").parse()?);
        if let Some(length) = head.get("length") {
            value["length"] = length.clone();
        }
    }
    let mut line = json!({
        "keyspace": keyspace,
        "key": json_bytes(key),
        "value": null,
        "timestamp": time(record.version.timestamp.wall_ms()),
        "version": record.version.to_string(),
        "expires_at": record.expiry.at_ms.map(time),
        "type": match kind {
            RowKind::Tombstone => "tombstone",
            RowKind::Value => "value",
            RowKind::Sibling => "sibling",
        },
    });
    // The macro would copy it.
    line["value"] = value;
    Ok(line)
}
