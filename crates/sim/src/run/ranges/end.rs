//! K3: without faults and writes, a whole range at ALL has the records of a scan, in the order of their keys.
//!
//! The scan reads one partition after the other, and does not use the index. This rule holds for keys of every kind.

use std::time::Duration;

use quorate_types::{Direction, KeyspaceId, Level, PARTITIONS, PageStart};
use quorate_wire::{Entries, PageOutcome, RequestBody, ResponseBody, ScanContent, ScanQuery, Scanner};

use super::Query;
use crate::cluster::Cluster;
use crate::pairs::Feature;
use crate::run::context::Context;
use crate::run::recorder::Key;
use crate::run::retry::repeat;

/// The time between two attempts of a request.
const PAUSE: Duration = Duration::from_millis(200);
/// The live keys are divided into about so many pages.
const PAGES: usize = 5;

/// Checks each ordered keyspace through all nodes.
pub(in crate::run) fn check(cx: &mut Context<'_>) {
    let nodes: Vec<usize> = cx.running().collect();
    if let Err(what) = check_through(cx, &nodes) {
        cx.fail(format!("after the faults, {what}"));
    }
}

/// The same through these `nodes`, which take turns.
pub(in crate::run) fn check_through(cx: &mut Context<'_>, nodes: &[usize]) -> Result<(), String> {
    for (space, spec) in cx.plan.cluster.keyspaces.clone().iter().enumerate() {
        let keyspace =
            nodes.first().and_then(|k| cx.cluster.active_topology(*k).topology.keyspace(spec.id()));
        if !keyspace.is_some_and(|it| it.spec().is_ordered()) {
            continue;
        }
        let records = compare(&mut cx.cluster, nodes, spec.id())
            .map_err(|why| format!("a range of {} {why} (K3)", spec.name))?;
        cx.count("whole range compared with a scan");
        for (key, _) in records {
            cx.judges(&Key { space, name: String::from_utf8_lossy(&key).into_owned() }, &[Feature::Ranges]);
        }
    }
    Ok(())
}

/// Returns the records on which the ranges and the scan agree.
fn compare(cluster: &mut Cluster, nodes: &[usize], keyspace: KeyspaceId) -> Result<Entries, String> {
    let mut scanned = scan(cluster, nodes[0], keyspace)?;
    for direction in [Direction::Ascending, Direction::Descending] {
        loop {
            let mut listed = read_range(cluster, nodes, keyspace, direction, 1 + scanned.len() / PAGES)?;
            if direction == Direction::Descending {
                listed.reverse();
            }
            if listed == scanned {
                break;
            }
            // A key may have expired or been evicted meanwhile.
            let before = std::mem::replace(&mut scanned, scan(cluster, nodes[0], keyspace)?);
            if before == scanned {
                let at =
                    listed.iter().zip(&scanned).take_while(|(listed, scanned)| listed == scanned).count();
                return Err(format!("has {:?} where a scan has {:?}", listed.get(at), scanned.get(at)));
            }
        }
    }
    Ok(scanned)
}

fn read_range(
    cluster: &mut Cluster,
    nodes: &[usize],
    keyspace: KeyspaceId,
    direction: Direction,
    limit: usize,
) -> Result<Entries, String> {
    let (start, end, prefix, cursor) = Default::default();
    let (limit, level, content) = (limit as u32, Level::All, ScanContent::Records);
    let mut query = Query { start, end, prefix, cursor, direction, limit, level, content };
    let mut all = Entries::new();
    for &by in nodes.iter().cycle() {
        let ResponseBody::Page(PageOutcome::Page { entries, next }) =
            page(cluster, by, &query.request(keyspace))?
        else {
            return Err("is answered with the pages of a scan".to_owned());
        };
        all.extend(entries);
        match next {
            Some(next) if query.contains(&next) => query.cursor = Some(next),
            Some(next) => return Err(format!("goes back from {:?} to {next:?}", query.cursor)),
            None => break,
        }
    }
    Ok(all)
}

/// All live records, sorted by key.
fn scan(cluster: &mut Cluster, by: usize, keyspace: KeyspaceId) -> Result<Entries, String> {
    let query = ScanQuery::new(keyspace, Some(Level::All), 1_000);
    let (mut scanner, mut all) = (Scanner::new(query, 0..PARTITIONS, PageStart::First), Entries::new());
    while let Some((ticket, body)) = scanner.next_request() {
        let response =
            page(cluster, by, &body).map_err(|why| format!("can't be compared, because a scan {why}"))?;
        scanner.on_response(ticket, response, drop);
        all.extend(std::iter::from_fn(|| scanner.next_page()?.ok()).flat_map(|page| page.entries));
    }
    all.sort_by(|(first, _), (second, _)| first.cmp(second));
    Ok(all)
}

fn page(cluster: &mut Cluster, by: usize, body: &RequestBody) -> Result<ResponseBody, String> {
    repeat(cluster, by, body, PAUSE, |body| {
        matches!(body, ResponseBody::Page(PageOutcome::Page { .. } | PageOutcome::WithFurther { .. }))
    })
}
