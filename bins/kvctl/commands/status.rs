//! `status`: the health of the cluster on one screen.

mod large_collections;

use std::fmt::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use quorate_status::{ClusterHealth, ClusterStatus, NodeHealth};
use quorate_types::PARTITIONS;
use quorate_wire::{Figure, NodeStatus};
use serde_json::{Value, json};

use crate::cli::Status;
use crate::cluster::cluster_status::gather;
use crate::cluster::session::Session;
use crate::commands::setup;
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::datacenter;
use crate::output::exit::Exit;
use crate::output::terminal::{BAD, GOOD, Terminal, WARNING};
use crate::output::text::{age, count, counted, time, wall_ms};

/// Refresh interval of `--watch` and `--wait`.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// Shows the health of the cluster, once or until Ctrl-C.
pub async fn status(session: &Session, args: &Status, screen: &mut Screen<'_>) -> Ended {
    if args.watch {
        return watch(session, args, screen).await;
    }
    let (began, mut has_waited) = (Instant::now(), false);
    loop {
        let answer = current(session, args, screen.terminal()).await;
        let is_final = matches!(answer.exit, Exit::Ok | Exit::Usage);
        let Some(wait) = args.wait.filter(|wait| !is_final && session.waited + began.elapsed() < *wait)
        else {
            return Ok(screen.show(&answer)?);
        };
        if !std::mem::replace(&mut has_waited, true) {
            writeln!(screen.err, "kvctl: waiting up to {} s for a healthy cluster", wait.as_secs())?;
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

async fn watch(session: &Session, args: &Status, screen: &mut Screen<'_>) -> Ended {
    loop {
        let answer = current(session, args, screen.terminal()).await;
        if let Some(terminal) = screen.terminal() {
            let now = time(wall_ms() / 1_000 * 1_000).replace(".000", "");
            let seconds = WATCH_INTERVAL.as_secs();
            writeln!(screen.out, "{}{now}  every {seconds}s, Ctrl-C ends", terminal.clear())?;
        }
        screen.show(&answer)?;
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

async fn current(session: &Session, args: &Status, terminal: Option<Terminal>) -> Answer {
    let cluster = match gather(session, "status").await {
        Ok(cluster) => cluster,
        Err(answer) => return answer,
    };
    let mut answer = render(&cluster, args, terminal);
    if setup::is_drill(Path::new(&session.endpoints.source)) {
        answer.text =
            answer.text.replacen('\n', "\nNOTE  this is a copy for a drill, not the original cluster\n", 1);
        answer.json["drill"] = true.into();
    }
    let (lines, objects): (String, Vec<_>) =
        large_collections::notes(session, &cluster).await.into_iter().unzip();
    if !objects.is_empty() {
        answer.text += &terminal.map(|terminal| painted(&lines, terminal)).unwrap_or(lines);
        answer.json["large_collections"] = objects.into();
    }
    answer.raw = answer.text.clone().into_bytes().into();
    answer
}

/// Colours the health and the first word of each line.
fn painted(text: &str, terminal: Terminal) -> String {
    let styles = [
        ("   healthy   ", if text.contains("\nWARN") { WARNING } else { GOOD }),
        ("   degraded   ", WARNING),
        ("   impaired   ", BAD),
        ("OK  ", GOOD),
        ("WARN", WARNING),
    ];
    let paint = |line: &str| {
        let has = |mark: &str| line.starts_with(mark) || mark.starts_with(' ') && line.contains(mark);
        let Some((mark, style)) = styles.iter().find(|(mark, _)| has(mark)) else { return line.to_owned() };
        line.replacen(mark, &terminal.paint(*style, mark), 1)
    };
    terminal.wrap(text, 6).lines().map(|line| paint(line) + "\n").collect()
}

fn render(cluster: &ClusterStatus, args: &Status, terminal: Option<Terminal>) -> Answer {
    let health = cluster.health();
    let must_be_healthy = args.exit_code || args.wait.is_some();
    let exit = if must_be_healthy && health != ClusterHealth::Healthy { Exit::Unhealthy } else { Exit::Ok };
    let text = text(cluster, health);
    let text = terminal.map_or_else(|| text.clone(), |terminal| painted(&text, terminal));
    Answer::new(exit, text, fields(cluster, health))
}

fn text(cluster: &ClusterStatus, health: ClusterHealth) -> String {
    let lines = cluster.lines();
    let nodes = |wanted| lines.iter().filter(|line| line.health == wanted).count();
    let (up, down, suspect) = (nodes(NodeHealth::Up), nodes(NodeHealth::Down), nodes(NodeHealth::Suspect));
    let suspects = if suspect == 0 { String::new() } else { format!(", {suspect} suspect") };
    let mut text = format!(
        "cluster {}   {}   {}: {up} up, {down} down{suspects}   {}\n",
        cluster.view.cluster_name,
        health.name(),
        counted(lines.len() as u64, "node"),
        rings_text(cluster),
    );
    for reason in cluster.reasons() {
        let _ = writeln!(text, "WARN  {reason}");
    }
    text.extend(cluster.progress().map(|progress| format!("NOTE  {progress}   -> kvctl topology\n")));
    text.extend(cluster.upgrade_note().map(|note| format!("NOTE  {note}   -> kvctl upgrade\n")));
    let empty = cluster.started_empty();
    let empty: Vec<_> = empty.iter().map(|(name, ms)| format!("{name} {} ago", age(*ms))).collect();
    if !empty.is_empty() {
        let _ = writeln!(
            text,
            "NOTE  started without data: {}. Their keys come back if other replicas have them: see `kvctl repair`",
            empty.join(", ")
        );
    }
    text.extend(cluster.datacenters().iter().flat_map(datacenter::lines).map(|line| line + "\n"));
    coverage_text(cluster, &mut text);
    text.extend(cluster.tls().map(|tls| format!("TLS   {}\n", tls.text())));
    let _ = writeln!(text, "{}", totals_text(cluster));
    if let Some(seconds) = last_backup_age_seconds(cluster) {
        let _ = writeln!(text, "      last complete backup {} ago", age(seconds.saturating_mul(1_000)));
    }
    text
}

/// A node that was skipped or has joined since does not know of the last backup.
fn last_backup_age_seconds(cluster: &ClusterStatus) -> Option<u64> {
    cluster.figures(Figure::LastBackupAgeSeconds).min()
}

fn rings_text(cluster: &ClusterStatus) -> String {
    let rings = cluster.rings();
    let answered: usize = rings.values().sum();
    match rings.iter().max_by_key(|(_, agreed)| **agreed) {
        Some((hash, agreed)) if !cluster.has_ring_conflict() => {
            format!("ring {hash:016x} (agreed by {agreed} of {answered})")
        }
        Some(_) => format!("{} DIFFERENT RINGS among {answered} nodes", rings.len()),
        None => "no node answered".to_owned(),
    }
}

/// The keyspaces that are available. The others are among the reasons.
fn coverage_text(cluster: &ClusterStatus, text: &mut String) {
    let has_aside = cluster.topology.as_ref().is_some_and(|topology| topology.aside().is_some());
    let is_behind = cluster.figures(Figure::PartitionsBehind).any(|partitions| partitions > 0);
    let state = if !is_behind && !has_aside { "up" } else { "up and complete" };
    for covered in cluster.coverage().iter().filter(|covered| covered.lacking == 0) {
        let keyspace = covered.keyspace;
        if cluster.partitions_without_replica(keyspace) > 0 {
            continue;
        }
        let copies = covered.spec.map_or_else(
            || format!("n={}", keyspace.n),
            |spec| format!("{} home={}", spec.copies(), spec.home().unwrap_or("none")),
        );
        let fewer = match covered.reduced {
            0 if cluster.is_single() && keyspace.n > 1 => "; one copy until more nodes join".to_owned(),
            0 => String::new(),
            reduced => format!("; {} have fewer than {} {state}", count(reduced as u64), keyspace.n),
        };
        let _ = writeln!(
            text,
            "OK    keyspace {} ({copies} r={} w={}): all partitions have enough replicas for its levels{fewer}",
            keyspace.name, covered.read, covered.write
        );
        text.extend(covered.also_lacking.iter().map(|it| format!("      too few replicas for {it}\n")));
        text.extend(cluster.cache(keyspace).map(|cache| format!("      cache: {}\n", cache.text())));
        text.extend(cluster.quotas(&keyspace.name).iter().map(|it| format!("      quota: {}\n", it.text())));
        text.extend(cluster.runner(keyspace).map(|runner| format!("      serial: runs on {runner}\n")));
    }
}

fn totals_text(cluster: &ClusterStatus) -> String {
    let copies: u64 = cluster.answering().map(NodeStatus::visible_keys).sum();
    let hints: u64 = cluster.answering().flat_map(|status| &status.hints).map(|hint| hint.durable).sum();
    let least = quorate_status::text::bound(cluster.silent() > 0);
    let clients = match cluster.figures(Figure::RespConnections).sum() {
        0 => String::new(),
        clients => format!(", {least}{}", counted(clients, "Redis client")),
    };
    let slowest = cluster.answering().map(|status| status.wal.sync_us).max().unwrap_or(0);
    format!(
        "      {least}{} {} of keys, {least}{} pending, slowest log sync {}{clients}",
        count(copies),
        if copies == 1 { "copy" } else { "copies" },
        counted(hints, "hint"),
        crate::output::text::elapsed(slowest.into())
    )
}

fn fields(cluster: &ClusterStatus, health: ClusterHealth) -> Value {
    let nodes: Vec<Value> =
        cluster.lines().iter().map(|line| crate::commands::nodes::node_json(line)).collect();
    let coverage = cluster.coverage();
    let keyspaces = coverage.iter().map(|covered| {
        json!({
            "name": covered.keyspace.name,
            "n": covered.keyspace.n,
            "read": covered.read.to_string(),
            "write": covered.write.to_string(),
            "partitions": PARTITIONS,
            "partitions_lacking": covered.lacking,
            "partitions_reduced": covered.reduced,
            "also_lacking": covered.also_lacking,
            "cache": cluster.cache(covered.keyspace),
            "quotas": cluster.quotas(&covered.keyspace.name),
            "runner": cluster.runner(covered.keyspace),
        })
    });
    let rings: Vec<String> = cluster.rings().keys().map(|hash| format!("{hash:016x}")).collect();
    let mut fields = json!({
        "verb": "status",
        "cluster": cluster.view.cluster_name,
        "verdict": health.name(),
        "reasons": cluster.findings(),
        "progress": cluster.progress(),
        "rings": rings,
        "nodes": nodes,
        "keyspaces": keyspaces.collect::<Value>(),
        "tls": cluster.tls(),
        "last_backup_age_seconds": last_backup_age_seconds(cluster),
    });
    if let several @ [_, ..] = &cluster.datacenters()[..] {
        fields["datacenters"] = json!(several);
    }
    fields
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_status::sample::cluster;

    const NONE: Status = Status { watch: false, exit_code: false, wait: None };

    #[test]
    fn a_healthy_cluster_is_three_lines() {
        let answer = render(&cluster(4, &[]), &NONE, None);
        assert_eq!(
            answer.text,
            "cluster demo   healthy   4 nodes: 4 up, 0 down   ring 0000000000000abc (agreed by 4 of 4)\n\
             OK    keyspace default (n=3 r=QUORUM w=QUORUM): all partitions have enough replicas for its levels\n\
             \x20     4,800 copies of keys, 0 hints pending, slowest log sync 90us\n"
        );
        assert_eq!(answer.json["verdict"], json!("healthy"));
    }

    #[test]
    fn a_serial_keyspace_is_shown_with_its_runner() {
        let mut cluster = cluster(3, &[]);
        let runner = quorate_types::NodeId::of_name("n2");
        cluster.statuses[0].as_mut().unwrap().keyspaces[0].runner = Some(runner);
        let answer = render(&cluster, &NONE, None);
        assert_eq!(answer.text.lines().nth(2), Some("      serial: runs on n2"));
        assert_eq!(answer.json["keyspaces"][0]["runner"], json!("n2"));
    }

    #[test]
    fn nodes_that_started_without_data_are_named_with_what_brings_it_back() {
        let mut cluster = cluster(4, &[]);
        // n1 is new, and n3 was restored.
        for (k, (empty, behind)) in [(1, 0), (1, 1), (0, 1), (1, 1)].into_iter().enumerate() {
            let status = cluster.statuses[k].as_mut().unwrap();
            status.counters.extend([("started_empty".to_owned(), empty), ("was_behind".to_owned(), behind)]);
        }
        let answer = render(&cluster, &NONE, None);
        let line = answer.text.lines().nth(1).unwrap();
        assert!(
            line.starts_with("NOTE  started without data: n2 4m 10s ago, n4 4m 10s ago. Their keys"),
            "{line}"
        );
        assert!(line.contains("`kvctl repair`"), "{line}");
        assert_eq!(answer.json["verdict"], json!("healthy"));
    }

    #[test]
    fn a_node_whose_clock_is_ahead_is_named_and_the_cluster_is_not_healthy() {
        let mut cluster = cluster(4, &[]);
        let status = cluster.statuses[0].as_mut().unwrap();
        status.counters.push(("clock_ahead_ms".to_owned(), 86_400_000));
        let answer = render(&cluster, &NONE, None);
        assert_eq!(
            answer.text.lines().nth(1),
            Some("WARN  n1 takes no writes: its clock is 1d 0h ahead of most nodes'; correct it")
        );
        assert_eq!(answer.json["verdict"], json!("degraded"));
    }

    #[test]
    fn a_node_that_lost_its_disk_is_named_with_what_it_lacks() {
        let mut cluster = cluster(4, &[]);
        let status = cluster.statuses[2].as_mut().unwrap();
        status.counters.extend([("topology_epoch".to_owned(), 3), ("partitions_behind".to_owned(), 3_072)]);
        status.counters.push(("catch_up_seconds_left".to_owned(), 75));
        let answer = render(&cluster, &NONE, None);
        assert_eq!(
            answer.text.lines().nth(1),
            Some(
                "WARN  n3 lost its disk and recovers 3,072 partitions: it takes writes, other replicas answer reads; about 1m 15s left"
            )
        );
        let nodes = answer.json["nodes"].as_array().unwrap();
        let behind: Vec<_> = nodes.iter().map(|node| node["partitions_behind"].as_u64()).collect();
        assert_eq!(behind, [Some(0), Some(0), Some(3_072), Some(0)]);
        assert_eq!(nodes[2]["topology_epoch"], json!(3));
    }

    #[test]
    fn a_node_that_is_down_is_named_with_the_hints_that_wait_for_it() {
        let cluster = cluster(4, &[3]);
        let answer = render(&cluster, &Status { exit_code: true, ..NONE }, None);
        assert_eq!(answer.exit, Exit::Unhealthy);
        let second = answer.text.lines().nth(1).unwrap();
        assert_eq!(second, "WARN  n3 down 38s (refused), 1,200 hints for it");
        assert!(answer.text.contains(" >=3,600 copies of keys, >=1,200 hints pending,"), "{}", answer.text);
        assert_eq!(answer.json["nodes"][2]["state"], json!("down"));
        assert_eq!(render(&cluster, &NONE, None).exit, Exit::Ok);
    }
}
