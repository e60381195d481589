//! `nodes`, `ring` and `hints`: tables.

use std::fmt::Write;

use anstyle::Style;
use quorate_client::{Options, ring_of};
use quorate_status::moves::state_name;
use quorate_status::text::bound;
use quorate_status::{ClusterStatus, NodeSummary};
use quorate_types::PARTITIONS;
use quorate_wire::{Datacenters, Figure, NodeStatus, RingView};
use serde_json::{Value, json};

use crate::cli::Ring;
use crate::cluster::cluster_status::gather;
use crate::cluster::session::Session;
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::failure::RequestInfo;
use crate::output::table::Table;
use crate::output::terminal::{BAD, Terminal, WARNING};
use crate::output::text::{Names, age, bytes, count, elapsed, time};

const DASH: &str = "-";

/// Shows each node.
pub async fn nodes(session: &Session, terminal: Option<Terminal>) -> Result<Answer, Answer> {
    Ok(render_nodes(&gather(session, "nodes").await?, terminal))
}

/// Columns of `nodes` that a narrow terminal leaves out, in this order.
const OPTIONAL_COLUMNS: [&str; 8] = ["SHARDS", "RELEASE", "CAPACITY", "ZONE", "LOG", "SYNC", "RTT", "BYTES"];

fn render_nodes(cluster: &ClusterStatus, terminal: Option<Terminal>) -> Answer {
    let mut table = Table::default()
        .left(&["S", "NODE", "ADDRESS", "ZONE"])
        .right(&["CAPACITY", "KEYS", "BYTES", "LOG", "SYNC", "RTT", "HINTS", "UP", "SHARDS"])
        .left(&["RELEASE"]);
    let lines = cluster.lines();
    for line in &lines {
        table.row(node_row(cluster, line));
    }
    table.insert_column(2, "DC", lines.iter().map(|line| line.datacenter));
    let text = format!(
        "{}S = Up/Suspect/Down + Normal/Leaving; HINTS for it on others; RTT from peers\n",
        table.fitted(terminal, &OPTIONAL_COLUMNS)
    );
    let text = terminal.map_or_else(|| text.clone(), |terminal| painted(&text, terminal));
    let rows: Vec<Value> = lines.iter().map(node_json).collect();
    let fields = json!({ "verb": "nodes", "cluster": cluster.view.cluster_name, "nodes": rows });
    Answer::new(Exit::Ok, text, fields).with_rows(rows)
}

/// Colours the lines of nodes that are not up.
pub fn painted(text: &str, terminal: Terminal) -> String {
    let style = |line: &str| match line.split(' ').next() {
        Some("DN" | "DL") => BAD,
        Some("SN" | "SL") => WARNING,
        _ => Style::new(),
    };
    text.lines().map(|line| terminal.paint(style(line), line) + "\n").collect()
}

fn node_row(cluster: &ClusterStatus, line: &NodeSummary<'_>) -> Vec<String> {
    let cell = |what: fn(&NodeStatus) -> String| line.status.map_or_else(|| DASH.to_owned(), what);
    let since = line.down.as_ref().map_or_else(|| DASH.to_owned(), |(ms, _)| format!("(down {})", age(*ms)));
    vec![
        line.health.code(line.membership),
        line.node.name.clone(),
        line.node.addr.clone(),
        line.node.zone.clone().unwrap_or_else(|| DASH.to_owned()),
        line.node.capacity.value().to_string(),
        cell(|status| count(status.visible_keys())),
        cell(|status| bytes(status.keyspaces.iter().map(|keyspace| keyspace.bytes).sum())),
        cell(|status| bytes(status.wal.bytes)),
        cell(|status| elapsed(status.wal.sync_us.into())),
        rtt(line).map_or_else(|| DASH.to_owned(), |us| elapsed(us.into())),
        bound(cluster.has_unknown_hints(line)).to_owned() + &count(line.hints),
        line.status.map_or(since, |status| age(status.uptime_ms)),
        cell(|status| status.shards.to_string()),
        cluster.release(line).unwrap_or(DASH).to_owned(),
    ]
}

/// The median of its peers' last round-trip times to it.
fn rtt(line: &NodeSummary<'_>) -> Option<u32> {
    let about = line.seen.iter().filter(|peer| peer.alive && peer.rtt_us > 0);
    let mut rtts: Vec<u32> = about.map(|peer| peer.rtt_us).collect();
    rtts.sort_unstable();
    rtts.get(rtts.len() / 2).copied()
}

/// A node as JSON.
pub fn node_json(line: &NodeSummary<'_>) -> Value {
    let mut fields = json!({
        "node": line.node.name,
        "addr": line.node.addr,
        "zone": line.node.zone,
        "capacity": line.node.capacity.value(),
        "state": line.health.name(),
        "membership": state_name(line.membership),
        "hints_for_it": line.hints,
    });
    if let Some(name) = line.datacenter {
        fields["datacenter"] = json!(name);
    }
    if let Some((ms, why)) = &line.down {
        fields["down_us"] = json!(ms * 1000);
        fields["down_reason"] = json!(why);
    }
    if let Some(status) = line.status {
        fields["generation"] = json!(status.generation.0);
        fields["uptime_us"] = json!(status.uptime_ms * 1000);
        fields["shards"] = json!(status.shards);
        fields["ring"] = json!(format!("{:016x}", status.ring_hash));
        fields["keys"] = json!(status.keyspaces.iter().map(|keyspace| keyspace.keys).sum::<u64>());
        fields["visible_keys"] = json!(status.visible_keys());
        fields["tombstones"] =
            json!(status.keyspaces.iter().map(|keyspace| keyspace.tombstones).sum::<u64>());
        fields["bytes"] = json!(status.keyspaces.iter().map(|keyspace| keyspace.bytes).sum::<u64>());
        for figure in [Figure::TopologyEpoch, Figure::PartitionsBehind] {
            fields[figure.name()] = json!(figure.of(status).unwrap_or(0));
        }
        fields["wal"] = wal_json(status);
        let counters = status.counters.iter().map(|(name, value)| (name.clone(), json!(value)));
        fields["counters"] = Value::Object(counters.collect());
    }
    fields
}

fn wal_json(status: &NodeStatus) -> Value {
    let wal = &status.wal;
    json!({
        "sync": wal.sync,
        "inline_sync": wal.inline_sync,
        "appended_lsn": wal.appended_lsn,
        "durable_lsn": wal.durable_lsn,
        "replay_lsn": wal.replay_lsn,
        "checkpoint": wal.checkpoint,
        "segments": wal.segments,
        "log_bytes": wal.bytes,
        "sync_us": wal.sync_us,
        "syncs": wal.syncs,
        "synced_records": wal.synced_records,
        "failed": wal.failed,
    })
}

/// Shows each node's share of the ring.
pub async fn ring(session: &Session, args: &Ring, terminal: Option<Terminal>) -> Result<Answer, Answer> {
    args.node.as_deref().map(|name| session.node(name)).transpose()?;
    let cluster = gather(session, "ring").await?;
    let note = cluster.progress().map(|progress| format!("kvctl: these are the shares after {progress}\n"));
    let request = RequestInfo::of("ring");
    let answer = if session.names.datacenters.is_empty() {
        render_ring(&cluster.view, args, terminal)
    } else {
        let members = session.call(request, session.client.datacenters(&Options::default())).await?.value;
        render_rings(&members, cluster.n(), args, terminal)
    };
    Ok(answer.with_note(note.unwrap_or_default()))
}

/// A table for each data centre. `n` is the largest number of copies in all of them together.
fn render_rings(members: &Datacenters, n: usize, args: &Ring, terminal: Option<Terminal>) -> Answer {
    let (mut tables, mut rows) = (Vec::new(), Vec::new());
    for (name, datacenter) in &members.by_name {
        let mut view = members.ring_of(name);
        view.keyspaces.retain(|keyspace| datacenter.copies.contains_key(&keyspace.id));
        let (table, of_ring) =
            shares(&view, datacenter.copies.values().max().map_or(0, |n| usize::from(*n)), args, terminal);
        tables.extend((!of_ring.is_empty()).then(|| format!("data centre {name}\n{table}")));
        for mut row in of_ring {
            row["datacenter"] = json!(name);
            rows.push(row);
        }
    }
    ring_answer(&members.all, n, tables.join("\n"), rows)
}

fn render_ring(view: &RingView, args: &Ring, terminal: Option<Terminal>) -> Answer {
    // The keyspace with the most replicas decides the load.
    let n = view.keyspaces.iter().map(|keyspace| usize::from(keyspace.n)).max().unwrap_or(1);
    let (text, rows) = shares(view, n, args, terminal);
    ring_answer(view, n, text, rows)
}

/// The shares of the nodes in one ring with `n` replicas, as text and as JSON.
fn shares(view: &RingView, n: usize, args: &Ring, terminal: Option<Terminal>) -> (String, Vec<Value>) {
    let figures = ["CAPACITY", "VNODES", "OWNS FIRST", "HOLDS", "LOAD"];
    let mut table = Table::default().left(&["NODE", "ADDRESS", "ZONE"]).right(&figures);
    let ownership = ring_of(view).filter(|_| n > 0).map(|ring| ring.ownership(n)).unwrap_or_default();
    let mut nodes: Vec<_> =
        view.nodes.iter().filter(|node| args.node.as_ref().is_none_or(|name| *name == node.name)).collect();
    nodes.sort_by(|a, b| a.name.cmp(&b.name));
    let (mut rows, mut tokens) = (Vec::new(), String::new());
    for node in nodes {
        let owned = ownership.iter().find(|owned| owned.node == node.node);
        let percent = |part: u64| format!("{:.1}%", part as f64 * 100.0 / PARTITIONS as f64);
        let (primary, replica, load) =
            owned.map_or((0, 0, 0.0), |owned| (owned.primary as u64, owned.replica as u64, owned.load()));
        table.row([
            node.name.clone(),
            node.addr.clone(),
            node.zone.clone().unwrap_or_else(|| DASH.to_owned()),
            node.capacity.value().to_string(),
            node.vnodes.len().to_string(),
            percent(primary),
            percent(replica),
            format!("{load:.3}"),
        ]);
        rows.push(json!({
            "node": node.name,
            "addr": node.addr,
            "zone": node.zone,
            "capacity": node.capacity.value(),
            "vnodes": node.vnodes.iter().map(|at| at.0).collect::<Vec<_>>(),
            "primary_partitions": primary,
            "replica_partitions": replica,
            "load": load,
        }));
        if args.tokens {
            let at: Vec<String> = node.vnodes.iter().map(ToString::to_string).collect();
            let line = format!("{}: {}", node.name, at.join(" "));
            let _ = writeln!(tokens, "{}", terminal.map_or(line.clone(), |terminal| terminal.cut(&line)));
        }
    }
    let text = format!(
        "{}n = {n}, {PARTITIONS} partitions, ring {:016x}; LOAD 1 = its fair share\n{tokens}",
        table.fitted(terminal, &["CAPACITY", "ZONE", "VNODES", "ADDRESS"]),
        view.ring_hash
    );
    (text, rows)
}

fn ring_answer(view: &RingView, n: usize, text: String, rows: Vec<Value>) -> Answer {
    let ring = format!("{:016x}", view.ring_hash);
    let fields = json!({ "verb": "ring", "cluster": view.cluster_name, "ring": ring, "n": n, "nodes": rows });
    Answer::new(Exit::Ok, text, fields).with_rows(rows)
}

/// Shows the hints on each node.
pub async fn hints(session: &Session) -> Result<Answer, Answer> {
    Ok(render_hints(&gather(session, "hints").await?))
}

fn render_hints(cluster: &ClusterStatus) -> Answer {
    let mut table = Table::default().left(&["HOLDER", "FOR"]).right(&["DURABLE", "BYTES"]).left(&["OLDEST"]);
    let names = Names::of(&cluster.view);
    let (mut rows, mut unreachable) = (Vec::new(), Vec::new());
    for line in cluster.lines() {
        unreachable.extend(line.status.is_none().then_some(&*line.node.name));
        for hint in line.status.iter().flat_map(|status| &status.hints).filter(|hint| hint.durable > 0) {
            let oldest = hint.oldest_wall_ms.map(time);
            table.row([
                line.node.name.clone(),
                names.name(hint.target),
                count(hint.durable),
                bytes(hint.bytes),
                oldest.clone().unwrap_or_else(|| DASH.to_owned()),
            ]);
            rows.push(json!({
                "holder": line.node.name,
                "target": names.name(hint.target),
                "durable": hint.durable,
                "hint_bytes": hint.bytes,
                "oldest": oldest,
            }));
        }
    }
    let note = if unreachable.is_empty() {
        String::new()
    } else {
        format!("kvctl: no answer from {}; their hints are not shown\n", unreachable.join(", "))
    };
    let text = if table.is_empty() { "no hints are pending\n".to_owned() } else { table.render() };
    let fields = json!({ "verb": "hints", "hints": rows, "silent": unreachable });
    Answer::new(Exit::Ok, text, fields).with_rows(rows).with_note(note)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_status::sample::cluster;

    #[test]
    fn nodes_that_are_down_are_listed_with_what_is_known() {
        let answer = render_nodes(&cluster(4, &[3]), None);
        let lines: Vec<&str> = answer.text.lines().collect();
        assert_eq!(
            lines[0],
            "S   NODE  ADDRESS         ZONE  CAPACITY   KEYS      BYTES     LOG  SYNC    RTT  HINTS          UP  SHARDS  RELEASE"
        );
        assert_eq!(
            lines[1],
            "UN  n1    127.0.0.1:7381  -            1  1,200  146.5 KiB  1000 B  90us  210us    >=0      4m 10s       2  -"
        );
        assert_eq!(
            lines[3],
            "DN  n3    127.0.0.1:7401  -            1      -          -       -     -      -  1,200  (down 38s)       -  -"
        );
        assert_eq!(answer.json["nodes"][0]["counters"]["hints_taken"], json!(400));
    }

    #[test]
    fn hints_are_listed_by_holder_and_nodes_that_do_not_answer_are_named() {
        let answer = render_hints(&cluster(4, &[3]));
        assert_eq!(
            answer.text,
            "HOLDER  FOR  DURABLE     BYTES  OLDEST\n\
             n1      n3       400  58.6 KiB  -\n\
             n2      n3       400  58.6 KiB  -\n\
             n4      n3       400  58.6 KiB  -\n"
        );
        assert_eq!(answer.note, "kvctl: no answer from n3; their hints are not shown\n");
        assert_eq!(render_hints(&cluster(4, &[])).text, "no hints are pending\n");
    }

    #[test]
    fn the_ring_shows_shares_and_on_request_every_vnode() {
        let args = Ring { node: Some("n2".into()), tokens: true };
        let answer = render_ring(&cluster(4, &[]).view, &args, None);
        assert_eq!(answer.json["nodes"].as_array().unwrap().len(), 1);
        let row = &answer.json["nodes"][0];
        let replica = row["replica_partitions"].as_u64().unwrap();
        assert!((2_900..=3_250).contains(&replica), "{replica}");
        assert!(answer.text.contains("\nn2: "), "{}", answer.text);
    }
}
