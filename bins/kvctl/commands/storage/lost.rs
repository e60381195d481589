//! `lost list` and `lost give-up`: the keys whose values nodes can't read from their disks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_wire::{LostKey, StorageReply, StorageRequest};
use serde_json::json;

use super::{Link, Problem, all};
use crate::cli::key::{remark, to_text};
use crate::cli::storage::GiveUp;
use crate::output::answer::{Abort, Answer, Screen};
use crate::output::confirm::confirm;
use crate::output::exit::Exit;
use crate::output::table::{Side, Table};
use crate::output::text::{Names, counted, json_bytes};

/// How long to wait for a node that is still loading or rewriting damaged files, and so may find more lost values.
const SEARCH_WAIT_MAX: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The lost values of one node.
struct Losses {
    link: Arc<Link>,
    /// As the node has sent them, so that each fits into a request.
    pages: Vec<Vec<LostKey>>,
    may_find_more: bool,
}

/// Prints the keys.
pub fn list(links: &[Arc<Link>], names: &Names) -> Result<Answer, Answer> {
    let losses =
        all(links, losses_of).map_err(|problem| problem.answer("lost list", "nothing has changed"))?;
    let keys: Vec<_> = keys_of(&losses).collect();
    let advice = if keys.iter().any(|(_, key)| key.is_only_copy) {
        "Write these keys again, or delete those without another replica with `kvctl lost give-up`.\n"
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
    let losses = all(links, losses_of).map_err(|problem| problem.answer(VERB, "nothing has changed"))?;
    let only_copies = keys_of(&losses).filter(|(_, key)| key.is_only_copy).count() as u64;
    if only_copies > 0 && !args.yes {
        let question =
            format!("This deletes {} for good. Type give-up to confirm: ", counted(only_copies, "key"));
        confirm(VERB, &question, "give-up", screen)?;
    }
    let mut deleted = Vec::new();
    let result = losses.iter().try_for_each(|Losses { link, pages, .. }| {
        for page in pages {
            let only_copies = page.iter().filter(|key| key.is_only_copy).cloned().collect();
            let keys = request_keys(link, &StorageRequest::GiveUp(only_copies))?;
            deleted.extend(keys.into_iter().map(|key| (&*link.node, key)));
        }
        Ok::<(), Problem>(())
    });
    let summary = format!("{} given up", counted(deleted.len() as u64, "value"));
    let note = match result
        .map_err(|problem| problem.answer(VERB, "`kvctl lost list` shows the keys that are left"))
    {
        Ok(()) => caveats(&losses),
        Err(failure) if deleted.is_empty() => return Err(failure.into()),
        Err(failure) => failure.note,
    };
    let exit = if note.is_empty() { Exit::Ok } else { Exit::Partial };
    Ok(Answer { exit, ..render(VERB, &deleted, names, &summary).with_note(note) })
}

fn losses_of(link: &Arc<Link>) -> Result<Losses, Problem> {
    let started = Instant::now();
    let mut may_find_more = is_searching(link)?;
    while may_find_more && started.elapsed() < SEARCH_WAIT_MAX {
        std::thread::sleep(POLL_INTERVAL);
        may_find_more = is_searching(link)?;
    }
    let mut pages = vec![request_keys(link, &StorageRequest::LostKeys { after: None })?];
    while let Some(last) = pages.last().and_then(|page| page.last()).cloned() {
        pages.push(request_keys(link, &StorageRequest::LostKeys { after: Some(last) })?);
    }
    // An only page stays even if it is empty, so that `give-up` without the permission is refused in any case.
    pages.truncate((pages.len() - 1).max(1));
    Ok(Losses { link: Arc::clone(link), pages, may_find_more })
}

fn is_searching(link: &Link) -> Result<bool, Problem> {
    let report = link.call(&StorageRequest::Report, |reply| {
        if let StorageReply::Report(numbers) = reply { Some(BTreeMap::from_iter(numbers)) } else { None }
    })?;
    let Some(has_damage) = report.get("has_damage") else {
        let error = format!("{} runs a release that can't list lost values", link.node);
        return Err(Problem::refused(error, "upgrade it, or leave it out with --skip NODE"));
    };
    Ok(*has_damage > 0 || report.get("partitions_loading") > Some(&0))
}

fn request_keys(link: &Link, request: &StorageRequest) -> Result<Vec<LostKey>, Problem> {
    link.call(request, |reply| if let StorageReply::LostKeys(keys) = reply { Some(keys) } else { None })
}

/// Each key with the name of its node.
fn keys_of(losses: &[Losses]) -> impl Iterator<Item = (&str, LostKey)> {
    losses.iter().flat_map(|node| node.pages.iter().flatten().map(|key| (&*node.link.node, key.clone())))
}

/// What `give-up` does not settle; empty if there is nothing.
fn caveats(losses: &[Losses]) -> String {
    let mut text = String::new();
    for node in losses.iter().filter(|node| node.may_find_more) {
        text.extend([&node.link.node, " is still checking its files, and may find more: run this again.\n"]);
    }
    if keys_of(losses).any(|(_, key)| !key.is_only_copy) {
        text += "Values with other replicas are not given up: they are copied back once these are up. If all replicas \
                 have lost a value, write or delete its key.\n";
    }
    text
}

fn render(verb: &str, keys: &[(&str, LostKey)], names: &Names, summary: &str) -> Answer {
    let mut table = Table::new(&["NODE", "KEYSPACE", "OTHER REPLICAS", "KEY"].map(|name| (name, Side::Left)));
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
