//! `lost list` and `lost give-up`: the keys whose values nodes can't read from their disks.

use std::sync::Arc;

use quorate_backup::Link;
use quorate_backup::lost::{self, Losses};
use quorate_wire::LostKey;
use serde_json::json;

use super::failed;
use crate::cli::key::{remark, to_text};
use crate::cli::storage::GiveUp;
use crate::output::answer::{Abort, Answer, Screen};
use crate::output::confirm::confirm;
use crate::output::exit::Exit;
use crate::output::table::Table;
use crate::output::text::{Names, counted, json_bytes};

/// Prints the keys.
pub fn list(links: &[Arc<Link>], names: &Names) -> Result<Answer, Answer> {
    let losses = lost::find(links).map_err(failed("lost list", "nothing has changed"))?;
    let keys: Vec<_> = keys_of(&losses).collect();
    let advice = if keys.iter().any(|(_, key)| key.is_only_copy) {
        "Write these keys again, or delete those without another replica with `kvctl lost give-up`. A key with siblings \
         takes a write only after that.\n"
    } else {
        ""
    };
    let summary = format!("{} lost", counted(keys.len() as u64, "value"));
    Ok(render("lost list", &keys, names, &summary).with_note(caveats(&losses) + advice))
}

/// Deletes the keys that have no other replica, if that is confirmed, and prints them.
pub fn give_up(
    links: &[Arc<Link>],
    names: &Names,
    args: &GiveUp,
    screen: &mut Screen<'_>,
) -> Result<Answer, Abort> {
    const VERB: &str = "lost give-up";
    let losses = lost::find(links).map_err(failed(VERB, "nothing has changed"))?;
    let only_copies = keys_of(&losses).filter(|(_, key)| key.is_only_copy).count() as u64;
    if only_copies > 0 && !args.yes {
        let question =
            format!("This deletes {} for good. Type give-up to confirm: ", counted(only_copies, "key"));
        confirm(VERB, &question, "give-up", screen)?;
    }
    let (deleted, error) = lost::give_up(&losses);
    let summary = format!("{} given up", counted(deleted.len() as u64, "value"));
    let note = match error.map(failed(VERB, "`kvctl lost list` shows the keys that are left")) {
        None => caveats(&losses),
        Some(failure) if deleted.is_empty() => return Err(failure.into()),
        Some(failure) => failure.note,
    };
    let exit = if note.is_empty() { Exit::Ok } else { Exit::Partial };
    Ok(Answer { exit, ..render(VERB, &deleted, names, &summary).with_note(note) })
}

/// Each key with the name of its node.
fn keys_of(losses: &[Losses]) -> impl Iterator<Item = (&str, LostKey)> {
    losses.iter().flat_map(|node| node.keys().map(|key| (node.node(), key.clone())))
}

/// What `give-up` does not settle; empty if there is nothing.
fn caveats(losses: &[Losses]) -> String {
    let mut text = String::new();
    for node in losses.iter().filter(|node| node.may_find_more) {
        text.extend([node.node(), " is still checking its files, and may find more: run this again.\n"]);
    }
    if keys_of(losses).any(|(_, key)| !key.is_only_copy) {
        text += "Values with other replicas are not given up: they are copied back once these are up. If all replicas \
                 have lost a value, write or delete its key.\n";
    }
    text
}

fn render(verb: &str, keys: &[(&str, LostKey)], names: &Names, summary: &str) -> Answer {
    let mut table = Table::default().left(&["NODE", "KEYSPACE", "OTHER REPLICAS", "KEY"]);
    let (mut rows, mut raw) = (Vec::new(), String::new());
    for (node, LostKey { keyspace, key, is_only_copy, .. }) in keys {
        let (keyspace, text) = (names.keyspace(*keyspace), to_text(key) + remark(key));
        rows.push(
            json!({ "node": node, "keyspace": keyspace, "key": json_bytes(key), "only_copy": is_only_copy }),
        );
        raw.extend([&text, "\n"]);
        table.row([*node, &keyspace, if *is_only_copy { "no" } else { "yes" }, &text].map(str::to_owned));
    }
    let table = if keys.is_empty() { String::new() } else { table.render() };
    let fields = json!({ "verb": verb, "keys": rows });
    Answer::new(Exit::Ok, format!("{table}{summary}\n"), fields).with_rows(rows).with_raw(raw)
}
