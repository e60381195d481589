//! `vacuum`: has the nodes remove deleted values from their files.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_wire::{StorageReply, StorageRequest};
use serde_json::json;

use super::problem::partition;
use super::{Link, Problem, each};
use crate::cli::storage::Vacuum;
use crate::output::answer::{Answer, Screen};
use crate::output::exit::Exit;
use crate::output::text::{age, counted, elapsed, micros};

const VERB: &str = "vacuum";
/// The journal of a serial keyspace keeps results for 30 s, and then needs a commit to drop them.
const DELAY_MS_MIN: u64 = 35_000;
/// A node closes a silent connection, so it is asked this often during the wait.
const KEEP_ALIVE_EVERY: Duration = Duration::from_mins(1);

/// Erases on all nodes that answer, and names those that may still have deleted values.
pub fn vacuum(links: &[Arc<Link>], args: &Vacuum, screen: &mut Screen<'_>) -> std::io::Result<Answer> {
    let started = Instant::now();
    // Until then, a node keeps the results of commands such as `GETDEL` for retries.
    let delay_ms =
        if args.now { None } else { each(links, |link| purge_delay_ms(link)).into_iter().flatten().max() };
    let delay_ms = delay_ms.map(|delay_ms| delay_ms.max(DELAY_MS_MIN));
    if let Some(delay_ms) = delay_ms {
        writeln!(screen.err, "kvctl: waiting {}, so that the latest deletions are included", age(delay_ms))?;
    }
    let delay = Duration::from_millis(delay_ms.unwrap_or(0));
    let (erased, problem) = partition(each(links, |link| {
        erase_after(link, delay)?;
        Ok((link.node.clone(), link.list()?))
    }));
    let done = format!("erased on {} of {}", erased.len(), counted(links.len() as u64, "node"));
    if let Some(problem) = problem {
        return Ok(problem.answer(
            VERB,
            &format!("{done}; the others may still have deleted values, and live data is unchanged"),
        ));
    }
    let nodes: Vec<&str> = erased.iter().map(|(node, _)| &**node).collect();
    let mut snapshots: Vec<&str> = erased.iter().flat_map(|(_, all)| all).map(|one| &*one.name).collect();
    snapshots.sort_unstable();
    snapshots.dedup();
    let (exit, result, note) = if snapshots.is_empty() {
        (Exit::Ok, "ok", String::new())
    } else {
        let names = snapshots.join(", ");
        (
            Exit::Partial,
            "partial",
            format!("kvctl: these snapshots keep their values until `kvctl snapshot delete NAME`: {names}\n"),
        )
    };
    let us = micros(started.elapsed());
    let fields =
        json!({ "verb": VERB, "result": result, "nodes": nodes, "snapshots": snapshots, "elapsed_us": us });
    Ok(Answer::new(exit, format!("{result}  deleted values {done} in {}\n", elapsed(us)), fields)
        .with_note(note))
}

/// The node's `purge_delay`, which only releases that can erase report.
fn purge_delay_ms(link: &Link) -> Result<u64, Problem> {
    link.report()?.into_iter().collect::<BTreeMap<_, _>>().remove("purge_delay_ms").ok_or_else(|| {
        Problem::refused(
            format!("{} runs a release that can't erase deleted values", link.node),
            "upgrade it",
        )
    })
}

fn erase_after(link: &Link, mut delay: Duration) -> Result<(), Problem> {
    purge_delay_ms(link)?;
    while !delay.is_zero() {
        std::thread::sleep(delay.min(KEEP_ALIVE_EVERY));
        delay = delay.saturating_sub(KEEP_ALIVE_EVERY);
        link.report()?;
    }
    let mut number = None;
    loop {
        number = link.call(&StorageRequest::Erase { number }, |reply| match reply {
            StorageReply::Erasing { number } => Some(Some(number)),
            StorageReply::Done => Some(None),
            _ => None,
        })?;
        if number.is_none() {
            return Ok(());
        }
    }
}
