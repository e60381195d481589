//! The tables of `topology`, `keyspace list` and `gossip`.

use quorate_status::admin_json;
use quorate_status::moves::{self, MemberReport};
use quorate_types::{DEFAULT_DATACENTER, size_to_text};
use quorate_wire::{ClusterReport, KeyspaceOptions, KeyspaceSettings, TopologyView};
use serde_json::{Value, json};

use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::table::Side::{Left, Right};
use crate::output::table::Table;
use crate::output::terminal::Terminal;
use crate::output::text::{count, counted, elapsed};

pub(super) fn topology(report: &ClusterReport, obstacles: &[String], terminal: Option<Terminal>) -> Answer {
    let mut words = ["NODE", "ADDRESS", "STATE", "LINK", "ZONE"].map(|name| (name, Left)).to_vec();
    let has_datacenters = has_named_datacenters(&report.topology);
    if has_datacenters {
        words.insert(1, ("DATACENTER", Left));
    }
    let numbers = ["CAPACITY", "COPIES", "INCOMING", "OUTGOING"].map(|name| (name, Right));
    let mut table = Table::new(&[&words[..], &numbers].concat());
    let mut members = MemberReport::all(report);
    members.sort_by_key(|one| &one.member.datacenter);
    for one in members {
        let member = one.member;
        let mut settings = vec![
            member.name.clone(),
            address(&one),
            moves::state_name(member.state).to_owned(),
            one.link(),
            or_dash(member.zone.as_ref()),
            ((member.capacity.value() * 1e3).round() / 1e3).to_string(),
        ];
        if has_datacenters {
            settings.insert(1, member.datacenter.clone());
        }
        table.row(
            settings.into_iter().chain([one.moves.copies, one.moves.incoming, one.moves.outgoing].map(count)),
        );
    }
    let topology = &report.topology;
    let mut head = format!(
        "epoch {}, {}; {}\n",
        topology.epoch,
        counted(topology.members.len() as u64, "member"),
        moves::progress(topology, &report.moves).as_deref().unwrap_or("settled")
    );
    for warning in moves::risks(&report.moves).iter().chain(obstacles) {
        head.extend(["WARN  ", warning, "\n"]);
    }
    let mut text = terminal.map_or(head.clone(), |terminal| terminal.wrap(&head, 6));
    text.push_str(&table.fitted(terminal, &["CAPACITY", "ZONE", "ADDRESS"]));
    text.extend(
        topology
            .history
            .last()
            .map(|last| format!("last change: {} (epoch {})\n", last.description, last.epoch)),
    );
    text.extend(
        topology.undo.as_ref().map(|(change, _)| format!("`kvctl topology undo` takes back: {change}\n")),
    );
    let mut fields = admin_json::topology(report);
    fields["verb"] = json!("topology");
    fields["obstacles"] = json!(obstacles);
    Answer::new(Exit::Ok, text, fields)
}

/// The keys of the options that any keyspace has, in the released order of their columns.
fn options_in_use(topology: &TopologyView) -> Vec<&'static str> {
    let specs = || topology.keyspaces.iter().map(|entry| &entry.spec);
    let mut used: Vec<_> = specs().flat_map(|spec| spec.options.rows_in_use()).map(|row| row.0).collect();
    // Either quota brings both columns.
    used.extend(specs().filter(|spec| spec.has_quota()).flat_map(|_| ["bytes_max", "keys_max"]));
    let mut keys = KeyspaceOptions::KEYS.to_vec();
    // `ordered` stands before `purge_by_majority`.
    keys[3..6].rotate_right(1);
    keys.retain(|key| used.contains(key));
    keys
}

pub(super) fn keyspaces(topology: &TopologyView) -> Answer {
    let mut keys = [&["name"], KeyspaceSettings::KEYS].concat();
    // The released order of the columns has `sloppy` before `protect`.
    keys.swap(6, 7);
    if has_named_datacenters(topology) {
        keys.splice(2..2, ["copies", "home"]);
    }
    keys.extend(options_in_use(topology));
    let titles: Vec<String> = keys.iter().map(|key| key.to_uppercase()).collect();
    let columns: Vec<_> = titles.iter().map(|title| (title.as_str(), Left)).collect();
    let (mut table, rows) = (Table::new(&columns), admin_json::keyspaces(topology));
    let cell = |key: &str, value: &Value| match value {
        Value::Number(size) if key.ends_with("bytes_max") => size_to_text(size.as_u64().unwrap_or_default()),
        Value::Null => "-".to_owned(),
        Value::String(text) => text.clone(),
        Value::Object(copies) => {
            copies.iter().map(|(name, count)| format!("{name}={count}")).collect::<Vec<_>>().join(",")
        }
        other => other.to_string(),
    };
    for row in &rows {
        table.row(keys.iter().map(|key| cell(key, &row[key])));
    }
    Answer::new(Exit::Ok, table.render(), json!({ "verb": "keyspace", "keyspaces": rows })).with_rows(rows)
}

pub(super) fn gossip(report: &ClusterReport, terminal: Option<Terminal>) -> Answer {
    let words = ["NODE", "ADDRESS", "LINK", "SUSPECTED"].map(|name| (name, Left));
    let numbers = ["PHI", "HEARTBEAT", "AGE", "EPOCH", "DISK"].map(|name| (name, Right));
    let mut table = Table::new(&[&words[..], &numbers].concat());
    for one in MemberReport::all(report) {
        let (row, heartbeat) = (one.gossip, one.gossip.heartbeat.as_ref());
        table.row([
            one.member.name.clone(),
            address(&one),
            one.link(),
            if row.is_suspected { "yes" } else { "no" }.to_owned(),
            format!("{:.1}", row.phi_milli as f64 / 1e3),
            or_dash(heartbeat.map(|heartbeat| count(heartbeat.count))),
            or_dash(heartbeat.map(|_| elapsed(row.silent_ms * 1000))),
            or_dash(heartbeat.map(|heartbeat| heartbeat.epoch)),
            or_dash(row.disk),
        ]);
    }
    let text = format!(
        "{}as {} sees it; PHI grows with the AGE of the last heartbeat\n",
        table.fitted(terminal, &["DISK", "ADDRESS"]),
        moves::name_of(&report.topology, report.node)
    );
    let mut fields = admin_json::gossip(report);
    fields["verb"] = json!("gossip");
    let rows = fields["members"].as_array().cloned().unwrap_or_default();
    Answer::new(Exit::Ok, text, fields).with_rows(rows)
}

fn has_named_datacenters(topology: &TopologyView) -> bool {
    topology.members.iter().any(|member| member.datacenter != DEFAULT_DATACENTER)
}

fn address(member: &MemberReport<'_>) -> String {
    or_dash(Some(member.addr()).filter(|addr| !addr.is_empty()))
}

fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}
