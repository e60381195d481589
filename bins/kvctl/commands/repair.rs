//! `repair`: whether all copies are identical, and if not, why.

mod partition;

use std::fmt::Write;
use std::time::{Duration, Instant};

use quorate_client::Round;
use quorate_status::admin_json;
use quorate_types::{NodeId, PARTITIONS, PartitionId};
use quorate_wire::{Aside, DifferingReplica, KeyspaceRepair, RepairView, RingKeyspace};
use serde_json::{Value, json};

use crate::cli::{RepairCopies, TIMEOUT};
use crate::cluster::repair_status::RepairStatus;
use crate::cluster::session::{Session, rejected};
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::progress::Bar;
use crate::output::text::{Names, age, bytes, count, counted, elapsed, micros, time};

/// How long `--now` waits without `--timeout`.
const NOW_TIMEOUT: Duration = Duration::from_mins(5);
/// Time between two polls of `--now`.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Polls between two comparisons: writes of the last seconds are not compared yet.
const POLLS_PER_ROUND: usize = 4;
/// Most partitions that the text lists.
const LISTED_MAX: usize = 8;

/// Shows how the copies compare; with `--now`, compares them first.
pub async fn repair(session: &Session, args: &RepairCopies) -> Result<Answer, Answer> {
    let (only, partition) = scope(args)?;
    only.map(|name| session.check_keyspace(name)).transpose()?;
    let wait = if session.timeout == TIMEOUT { NOW_TIMEOUT } else { session.timeout };
    if let Some(partition) = partition {
        partition::repair(session, partition, only, if args.now { wait } else { Duration::ZERO }).await
    } else if args.now {
        compare_now(session, only, wait).await
    } else {
        RepairStatus::gather(session, Round::AsDue).await.map(|copies| render(&copies, &session.names, only))
    }
}

/// The keyspace and the partition that the arguments name.
fn scope(args: &RepairCopies) -> Result<(Option<&str>, Option<PartitionId>), Answer> {
    let keyspace = args.keyspace.as_deref();
    let Some(scope) = args.scope.as_deref() else { return Ok((keyspace, None)) };
    match scope.parse::<usize>() {
        Ok(number) if number < PARTITIONS => Ok((keyspace, Some(PartitionId(number as u16)))),
        Ok(_) => Err(rejected(&format!("no partition {scope}; the partitions are 0 to {}", PARTITIONS - 1))),
        Err(_) if keyspace.is_some_and(|name| name != scope) => Err(rejected("name only one keyspace")),
        Err(_) => Ok((Some(scope), None)),
    }
}

/// Lets all nodes compare their copies until they are identical, for `wait` at most.
async fn compare_now(session: &Session, only: Option<&str>, wait: Duration) -> Result<Answer, Answer> {
    let (started, bar) = (Instant::now(), Bar::new());
    let begun = RepairStatus::gather(session, Round::Now).await?;
    let mut since = begun.clocks();
    for poll in 1.. {
        tokio::time::sleep(POLL_INTERVAL.min(wait.saturating_sub(started.elapsed()))).await;
        let round = if poll % POLLS_PER_ROUND == 0 { Round::Now } else { Round::AsDue };
        let copies = RepairStatus::gather(session, round).await?;
        if copies.are_identical_since(&since, only) || started.elapsed() >= wait {
            drop(bar);
            let answer = render(&copies, &Names::of(&copies.cluster.view), only);
            return Ok(with_pulled(&begun, answer, &copies, started.elapsed()));
        }
        // A node that did not answer at first counts from now on.
        since = copies.clocks().into_iter().chain(since).collect();
        let (part, pulls) = (identical_part(&copies, only), counted(copies.total.pulls, "pull"));
        bar.show(part, &format!("of the partitions are identical; {pulls} in progress"));
    }
    unreachable!("polling has no end")
}

fn identical_part(copies: &RepairStatus, only: Option<&str>) -> f64 {
    let keyspaces = copies.keyspaces(only);
    let replicated = keyspaces.iter().filter(|(keyspace, _)| copies.cluster.replicas_of(keyspace) > 1);
    let identical: usize = replicated.clone().map(|(_, repair)| repair.identical as usize).sum();
    identical as f64 / (replicated.count() * PARTITIONS).max(1) as f64
}

/// Adds what was pulled since `begun`.
fn with_pulled(begun: &RepairStatus, mut answer: Answer, copies: &RepairStatus, took: Duration) -> Answer {
    let records = copies.rise(begun, |view| view.pulled_records);
    let size = copies.rise(begun, |view| view.pulled_bytes);
    let us = micros(took);
    let (what, then) = if answer.exit == Exit::Ok {
        ("identical", "")
    } else {
        ("not identical", ", repair goes on in the background")
    };
    let _ = writeln!(
        answer.text,
        "{what} after {}{then}: {} pulled ({} with digests)",
        elapsed(us),
        counted(records, "record"),
        bytes(size)
    );
    answer.json["elapsed_us"] = json!(us);
    answer.json["pulled_now"] = json!({ "records": records, "bytes": size });
    let raw = answer.text.clone();
    answer.with_raw(raw)
}

fn render(copies: &RepairStatus, names: &Names, only: Option<&str>) -> Answer {
    let keyspaces = copies.keyspaces(only);
    let mut text = String::new();
    for (keyspace, repair) in &keyspaces {
        keyspace_text(copies, names, keyspace, repair, &mut text);
    }
    for (name, why) in without_status(copies) {
        let _ = writeln!(text, "{name} {why}");
    }
    text.extend(copies.cluster.progress().map(|progress| progress + "\n"));
    let RepairView { pulls, pulled_records, pulled_bytes, .. } = copies.total;
    let _ = writeln!(
        text,
        "{} in progress; {} pulled since the nodes started ({} with digests)",
        counted(pulls, "pull"),
        counted(pulled_records, "record"),
        bytes(pulled_bytes)
    );
    let is_identical = copies.are_identical(only);
    let fields = json!({
        "verb": "repair",
        "result": if is_identical { "identical" } else { "different" },
        "keyspaces": keyspaces.iter().map(|(keyspace, repair)| keyspace_json(copies, names, keyspace, repair)).collect::<Vec<_>>(),
        "not_compared": without_status(copies).map(|(node, why)| json!({ "node": node, "why": why })).collect::<Vec<_>>(),
        "pulls": pulls,
        "pulled_records": pulled_records,
        "pulled_bytes": pulled_bytes,
    });
    Answer::new(if is_identical { Exit::Ok } else { Exit::No }, text, fields)
}

/// The nodes without a repair status, and why.
fn without_status(copies: &RepairStatus) -> impl Iterator<Item = (&str, &'static str)> {
    let nodes = copies.cluster.view.nodes.iter().zip(&copies.replies);
    nodes.filter(|(_, reply)| reply.is_none()).map(|(node, _)| (&*node.name, "did not answer"))
}

fn keyspace_text(
    copies: &RepairStatus,
    names: &Names,
    keyspace: &RingKeyspace,
    repair: &KeyspaceRepair,
    text: &mut String,
) {
    let (name, n, now) = (&keyspace.name, copies.cluster.replicas_of(keyspace), copies.total.wall_ms);
    if n < 2 {
        let _ = writeln!(text, "{name}: one replica per partition, nothing to compare");
    } else {
        let identical = repair.identical as usize;
        let of = if identical == PARTITIONS {
            "all".to_owned()
        } else {
            format!("{} of", count(identical as u64))
        };
        let as_of = repair.identical_ms.map(|at| format!(", as of {} ago", age(now.saturating_sub(at))));
        let _ = writeln!(
            text,
            "{name}: {of} {} partitions identical on all {n} replicas{}",
            count(PARTITIONS as u64),
            as_of.unwrap_or_default()
        );
    }
    if n > 1 && repair.identical_ms.is_none() && repair.differing.is_empty() {
        text.push_str("  no partition was compared yet; `kvctl repair --now` compares all\n");
    }
    for replica in &repair.differing {
        let _ = writeln!(text, "  {}", replica_text(copies, names, keyspace, *replica));
    }
    if !repair.partitions.is_empty() {
        let named =
            repair.partitions.iter().take(LISTED_MAX).map(|differing| differing.partition.to_string());
        let more = if repair.partitions.len() > LISTED_MAX { ", …" } else { "" };
        let _ = writeln!(text, "  partitions that differ: {}{more}", named.collect::<Vec<_>>().join(", "));
    }
    let unseen = PARTITIONS.saturating_sub(repair.compared as usize);
    if n > 1 && unseen > 0 {
        let _ = writeln!(text, "  {} not compared yet", counted(unseen as u64, "partition"));
    }
    if repair.dead > 0 {
        let since = repair.dead_since_ms.map(|at| format!("; those from before {} are purged", time(at)));
        let _ = writeln!(
            text,
            "  {} of deleted and expired keys not purged yet{}",
            counted(repair.dead, "record"),
            since.unwrap_or_default()
        );
    }
}

fn replica_text(
    copies: &RepairStatus,
    names: &Names,
    keyspace: &RingKeyspace,
    replica: DifferingReplica,
) -> String {
    let (name, partitions) = (names.name(replica.node), counted(replica.partitions.into(), "partition"));
    let since = age(copies.total.wall_ms.saturating_sub(replica.since_ms));
    match copies.down_ms(replica.node) {
        Some(down_ms) => {
            let result = purges_without(copies, keyspace, replica.node);
            format!("{name} is down, {}: {partitions} can't be compared, {result}", age(down_ms))
        }
        None => format!("{name}: {partitions} not identical for {since}"),
    }
}

/// What becomes of the purges of `keyspace` while `node` is down.
fn purges_without(copies: &RepairStatus, keyspace: &RingKeyspace, node: NodeId) -> &'static str {
    let found = copies.cluster.topology.as_deref().and_then(|it| Some((it, it.keyspace(keyspace.id)?)));
    match found {
        Some((_, keyspace)) if keyspace.entry.was_sloppy => {
            "and no partition is purged, because it may hold writes as a stand-in"
        }
        Some((topology, keyspace))
            if keyspace.spec().aside == Some(Aside::Away(node)) && topology.may_set_aside(keyspace, node) =>
        {
            "and are purged without it, because it is set aside"
        }
        _ => "so their deleted and expired keys are not purged",
    }
}

fn keyspace_json(
    copies: &RepairStatus,
    names: &Names,
    keyspace: &RingKeyspace,
    repair: &KeyspaceRepair,
) -> Value {
    let describe = |node| json!({ "node": names.name(node), "down": copies.down_ms(node).is_some() });
    let mut fields = admin_json::repair(&keyspace.name, repair, describe);
    fields["n"] = json!(keyspace.n);
    fields
}

#[cfg(test)]
mod tests;
