//! Topology, gossip, repair and changes as JSON, the same in `kvctl` and over HTTP. Described in crates/http/openapi.json.

use quorate_types::NodeId;
use quorate_wire::{
    ChangeReport, ClusterReport, KeyspaceEdit, KeyspaceRepair, KeyspaceSpec, MemberMoves, Moves, PastChange,
    SettingForm, TopologyView,
};
use serde_json::{Value, json};

use crate::moves::{self, MemberReport};

/// Members, keyspaces and the progress of moves.
pub fn topology(report: &ClusterReport) -> Value {
    let topology = &report.topology;
    let fields = json!({
        "seen_by": moves::name_of(topology, report.node),
        "epoch": topology.epoch,
        "founded": !topology.lineage.is_empty(),
        "settled": moves::is_settled(topology),
        "votes_required": report.votes_required,
        "votes_reachable": report.votes_reachable,
        "copies_moved": moves::copies_moved(topology),
        "copies_moved_total": topology.copies_moved,
        "members": MemberReport::all(report).iter().map(member).collect::<Value>(),
        "keyspaces": keyspaces(topology),
        "history": topology.history.iter().map(past_change).collect::<Value>(),
        "undo": topology.undo.as_ref().map(|(description, _)| description),
        "obstacles": moves::obstacles(report),
    });
    with_moves(fields, &report.moves)
}

/// A change whose `result` is `planned` or `applied`.
pub fn change(result: &str, report: &ChangeReport) -> Value {
    let mut members: Vec<&MemberMoves> = report.moves.members.iter().collect();
    members.sort_by_key(|member| &member.name);
    let fields = json!({
        "result": result,
        "epoch": report.epoch,
        "description": report.description,
        "members": members.into_iter().map(copies).collect::<Value>(),
    });
    with_moves(fields, &report.moves)
}

fn with_moves(mut fields: Value, moves: &Moves) -> Value {
    fields["copies_left"] = json!(moves.copies());
    fields["bytes_left"] = json!(moves.bytes);
    fields["seconds_left"] = json!(moves.seconds);
    fields["partitions_left"] = json!(moves.partitions);
    fields["partitions_moving"] = json!(moves.partitions_moving);
    fields["partitions_at_risk"] = json!(moves.partitions_at_risk);
    fields["partitions_lost"] = json!(moves.partitions_lost);
    fields
}

pub(crate) fn past_change(change: &PastChange) -> Value {
    json!({ "epoch": change.epoch, "description": change.description })
}

pub(crate) fn copies(moves: &MemberMoves) -> Value {
    json!({ "node": moves.name, "copies": moves.copies, "incoming": moves.incoming, "outgoing": moves.outgoing })
}

fn member(one: &MemberReport<'_>) -> Value {
    let mut fields = copies(one.moves);
    fields["addr"] = json!(one.addr());
    fields["state"] = json!(moves::state_name(one.member.state));
    fields["up"] = json!(one.gossip.is_linked);
    fields["datacenter"] = json!(one.member.datacenter);
    fields["zone"] = json!(one.member.zone);
    fields["capacity"] = json!(one.member.capacity.value());
    fields
}

/// The keyspaces by name, with their settings named as in the configuration.
pub fn keyspaces(topology: &TopologyView) -> Vec<Value> {
    let mut specs: Vec<&KeyspaceSpec> = topology.keyspaces.iter().map(|entry| &entry.spec).collect();
    specs.sort_by_key(|spec| &spec.name);
    let keyspace = |spec: &KeyspaceSpec| {
        let settings = KeyspaceEdit::differences(None, &spec.policy);
        let mut fields: Value =
            settings.values().map(|(setting, text)| (setting.key, typed(setting.form, text))).collect();
        fields["name"] = json!(spec.name);
        fields["copies"] = json!(spec.copies().0);
        fields["home"] = json!(spec.home());
        fields
    };
    specs.into_iter().map(keyspace).collect()
}

/// The value of a keyspace's setting. A size is in bytes, and 0, which turns an option off, is null.
fn typed(form: SettingForm, text: String) -> Value {
    match form {
        _ if matches!(text.as_str(), "0" | "0B") => Value::Null,
        SettingForm::Switch | SettingForm::Number => text.parse().unwrap_or_default(),
        SettingForm::Size => json!(quorate_types::size_from_text(&text)),
        SettingForm::Text(_) => Value::String(text),
    }
}

/// The heartbeat table.
pub fn gossip(report: &ClusterReport) -> Value {
    let row = |one: &MemberReport<'_>| {
        let (row, heartbeat) = (one.gossip, one.gossip.heartbeat.as_ref());
        json!({
            "node": one.member.name,
            "addr": one.addr(),
            "up": row.is_linked,
            "incarnation": heartbeat.map(|heartbeat| heartbeat.incarnation),
            "heartbeat": heartbeat.map(|heartbeat| heartbeat.count),
            "epoch": heartbeat.map(|heartbeat| heartbeat.epoch),
            "age_ms": row.silent_ms,
            "phi": row.phi_milli as f64 / 1e3,
            "suspected": row.is_suspected,
            "disk": row.disk.map(|disk| disk.to_string()),
        })
    };
    json!({
        "seen_by": moves::name_of(&report.topology, report.node),
        "members": MemberReport::all(report).iter().map(row).collect::<Value>(),
    })
}

/// The comparison of one keyspace's copies. `describe` returns the fields that identify a replica which differs.
pub fn repair(name: &str, repair: &KeyspaceRepair, describe: impl Fn(NodeId) -> Value) -> Value {
    let replicas = repair.differing.iter().map(|replica| {
        let mut fields = describe(replica.node);
        fields["partitions"] = json!(replica.partitions);
        fields["since_ms"] = json!(replica.since_ms);
        fields
    });
    let partitions = repair
        .partitions
        .iter()
        .map(|differing| json!({ "partition": differing.partition.0, "since_ms": differing.since_ms }));
    json!({
        "name": name,
        "compared": repair.compared,
        "identical": repair.identical,
        "identical_ms": repair.identical_ms,
        "differing": replicas.collect::<Vec<_>>(),
        "partitions": partitions.collect::<Vec<_>>(),
        "dead": repair.dead,
        "dead_since_ms": repair.dead_since_ms,
    })
}
