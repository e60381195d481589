//! `hot-keys`: the busiest and the largest keys of the cluster.

use std::fmt::Write as _;

use quorate_types::KeyspaceId;
use quorate_wire::{BusyKey, HotKeys, KeyName, LargeKey};
use serde_json::{Value, json};

use crate::cli::HotKeysArgs;
use crate::cli::key::{remark, to_text};
use crate::cluster::hot_keys::{check_failures, gather};
use crate::cluster::session::Session;
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::table::Table;
use crate::output::text::{Names, bytes, count, counted, json_bytes};

const VERB: &str = "hot-keys";

/// Prints both lists. Fails if a node refuses the user, or if none answers.
pub async fn hot_keys(session: &Session, args: &HotKeysArgs) -> Result<Answer, Answer> {
    args.keyspace.iter().try_for_each(|name| session.check_keyspace(name))?;
    let members = session.members(VERB).await?;
    let (mut keys, failures) = gather(session, &members.all, session.timeout).await;
    let reasons = check_failures(VERB, &members.all, &failures)?;
    keys.select(args.keyspace.as_deref().map(KeyspaceId::of_name), args.limit.into());
    let names = Names::of_datacenters(&members);
    let hidden: Vec<_> = keys.hidden.iter().map(|keyspace| names.keyspace(*keyspace)).collect();
    let counts = |key: &BusyKey| json!({ "reads": key.reads, "writes": key.writes });
    let busiest: Vec<_> = keys.busiest.iter().map(|key| with_name(&key.name, &names, counts(key))).collect();
    let largest: Vec<_> = keys.largest.iter().map(|key| large_json(key, &names)).collect();
    let rows = [&busiest[..], &largest].concat();
    let fields = json!({
        "verb": VERB, "window_ms": HotKeys::WINDOW_MS, "requests": keys.requests, "busiest": busiest, "largest": largest,
        "unsearched_percent": keys.unsearched_percent, "hidden_keyspaces": hidden,
        "unanswered_nodes": failures.iter().map(|(node, _)| node).collect::<Vec<_>>(),
    });
    let text = format!("{}\n{}", busiest_text(&keys, &names), largest_text(&keys, &names));
    Ok(Answer::new(Exit::Ok, text, fields).with_rows(rows).with_note(caveats(&keys, &hidden, &reasons)))
}

fn busiest_text(keys: &HotKeys, names: &Names) -> String {
    let seconds = HotKeys::WINDOW_MS / 1_000;
    let rate = |requests: u64| match requests {
        1..100 => format!("{:.1}", requests as f64 / seconds as f64),
        _ => count(requests / seconds),
    };
    let mut table = Table::default().right(&["SHARE", "READS/S", "WRITES/S"]).left(&["KEYSPACE", "KEY"]);
    for key in &keys.busiest {
        let share = format!("{:.1}%", 100.0 * key.requests() as f64 / keys.requests.max(1) as f64);
        let keyspace = names.keyspace(key.name.keyspace);
        table.row([share, rate(key.reads), rate(key.writes), keyspace, key_text(&key.name)]);
    }
    let rows = if table.is_empty() { "No key stands out.\n".to_owned() } else { table.render() };
    format!(
        "Busiest keys, from a sample of the last {seconds} seconds with {} requests/s\n{rows}",
        rate(keys.requests)
    )
}

fn largest_text(keys: &HotKeys, names: &Names) -> String {
    let mut table = Table::default().right(&["SIZE"]).left(&["KEYSPACE", "KEY"]);
    for key in &keys.largest {
        let size = key.elements.map_or_else(|| bytes(key.bytes), |elements| counted(elements, "element"));
        table.row([size, names.keyspace(key.name.keyspace), key_text(&key.name)]);
    }
    format!(
        "Largest keys\n{}",
        if table.is_empty() { "No key was found.\n".to_owned() } else { table.render() }
    )
}

/// What the lists leave out.
fn caveats(keys: &HotKeys, hidden: &[String], failures: &[String]) -> String {
    let mut text = String::new();
    if keys.unsearched_percent > 0 {
        let share = 100 - keys.unsearched_percent.min(100);
        let _ = writeln!(
            text,
            "This search for large keys covered {share}% of the data. Run it again to continue."
        );
    }
    if !hidden.is_empty() {
        let hidden = hidden.join(", ");
        let _ = writeln!(text, "Keys are left out because you may not read their keyspaces: {hidden}.");
    }
    for failure in failures {
        let _ = writeln!(text, "No figures from {failure}");
    }
    text
}

fn key_text(name: &KeyName) -> String {
    to_text(&name.start) + if name.hash.is_some() { "… (truncated)" } else { remark(&name.start) }
}

fn large_json(key: &LargeKey, names: &Names) -> Value {
    let size = key
        .elements
        .map_or_else(|| json!({ "bytes": key.bytes }), |elements| json!({ "elements": elements }));
    with_name(&key.name, names, size)
}

fn with_name(name: &KeyName, names: &Names, mut fields: Value) -> Value {
    fields["keyspace"] = names.keyspace(name.keyspace).into();
    fields["key"] = json_bytes(&name.start);
    fields["key_truncated"] = name.hash.is_some().into();
    fields
}
