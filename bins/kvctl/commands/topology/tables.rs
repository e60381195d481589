//! The tables of `topology`, `keyspace list` and `gossip`.

use std::collections::{BTreeMap, BTreeSet};

use quorate_status::admin_json;
use quorate_status::moves::{self, MemberReport};
use quorate_types::{DEFAULT_DATACENTER, size_to_text};
use quorate_wire::{ClusterReport, KeyspaceEdit, KeyspaceEntry, KeyspaceSetting, SettingForm, TopologyView};
use serde_json::{Value, json};

use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::table::Table;
use crate::output::terminal::Terminal;
use crate::output::text::{count, counted, elapsed};

pub(super) fn topology(report: &ClusterReport, obstacles: &[String], terminal: Option<Terminal>) -> Answer {
    let mut words = vec!["NODE", "ADDRESS", "STATE", "LINK", "ZONE"];
    let has_datacenters = has_named_datacenters(&report.topology);
    if has_datacenters {
        words.insert(1, "DATACENTER");
    }
    let mut table = Table::default().left(&words).right(&["CAPACITY", "COPIES", "INCOMING", "OUTGOING"]);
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
    let last = topology.history.last();
    text.extend(last.map(|last| format!("last change: {} (epoch {})\n", last.description, last.epoch)));
    text.extend(
        topology.undo.as_ref().map(|(change, _)| format!("`kvctl topology undo` takes back: {change}\n")),
    );
    let mut fields = admin_json::topology(report);
    fields["verb"] = json!("topology");
    fields["obstacles"] = json!(obstacles);
    Answer::new(Exit::Ok, text, fields)
}

/// The settings that have a column: those of all keyspaces, and then the options in use, the oldest first.
fn shown_settings(topology: &TopologyView) -> Vec<&'static KeyspaceSetting> {
    let mut used = BTreeSet::new();
    for KeyspaceEntry { spec, .. } in &topology.keyspaces {
        used.extend(KeyspaceEdit::beyond_defaults(&spec.policy).given().map(|(key, _)| key));
        // Either quota brings both columns.
        if spec.has_quota() {
            used.extend(["bytes_max", "keys_max"]);
        }
    }
    let is_shown = |setting: &&KeyspaceSetting| match setting.key {
        "copies" | "home" => has_named_datacenters(topology),
        key => setting.protocol.is_none() || used.contains(key),
    };
    let mut settings: Vec<_> = KeyspaceSetting::ALL.iter().filter(is_shown).collect();
    settings.sort_by_key(|setting| setting.protocol);
    settings
}

/// The last column has the number of each keyspace's Redis database, unless `databases` is empty.
pub(super) fn keyspaces(topology: &TopologyView, databases: &BTreeMap<u64, String>) -> Answer {
    let settings = shown_settings(topology);
    let database = (!databases.is_empty()).then_some("database");
    let keys = std::iter::once("name").chain(settings.iter().map(|setting| setting.key)).chain(database);
    let titles: Vec<String> = keys.map(str::to_uppercase).collect();
    let columns: Vec<_> = titles.iter().map(String::as_str).collect();
    let (mut table, mut rows) = (Table::default().left(&columns), admin_json::keyspaces(topology));
    let cell = |form, value: &Value| match value {
        Value::Number(size) if form == SettingForm::Size => size_to_text(size.as_u64().unwrap_or_default()),
        Value::Null => "-".to_owned(),
        Value::String(text) => text.clone(),
        Value::Object(copies) => {
            copies.iter().map(|(name, count)| format!("{name}={count}")).collect::<Vec<_>>().join(",")
        }
        other => other.to_string(),
    };
    for row in &mut rows {
        let number = databases.iter().find(|(_, name)| row["name"] == **name).map(|(number, _)| number);
        row["database"] = json!(number);
        let values = settings.iter().map(|setting| cell(setting.form, &row[setting.key]));
        let values = values.chain(database.map(|_| or_dash(number)));
        table.row(std::iter::once(row["name"].as_str().unwrap_or_default().to_owned()).chain(values));
    }
    Answer::new(Exit::Ok, table.render(), json!({ "verb": "keyspace", "keyspaces": rows })).with_rows(rows)
}

pub(super) fn gossip(report: &ClusterReport, terminal: Option<Terminal>) -> Answer {
    let words = ["NODE", "ADDRESS", "LINK", "SUSPECTED"];
    let mut table = Table::default().left(&words).right(&["PHI", "HEARTBEAT", "AGE", "EPOCH", "DISK"]);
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
