//! `vacuum`: has the nodes remove deleted values from their files.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_backup::{Deleted, Link, vacuum};
use serde_json::json;

use crate::cli::storage::Vacuum;
use crate::output::answer::{Answer, Screen};
use crate::output::exit::Exit;
use crate::output::problem::Problem;
use crate::output::text::{age, counted, elapsed, micros};

const VERB: &str = "vacuum";

/// Erases on all nodes that answer, and names those that may still have deleted values.
pub fn vacuum(links: &[Arc<Link>], args: &Vacuum, screen: &mut Screen<'_>) -> std::io::Result<Answer> {
    let started = Instant::now();
    let kept = Deleted::list(links).0.into_iter().filter(|one| one.kept_until_ms.is_ok());
    if let deletions @ 1.. = kept.count() as u64 {
        let deletions = counted(deletions, "deletion");
        writeln!(screen.err, "kvctl: this also erases what `kvctl undelete` keeps of {deletions}")?;
    }
    let delay_ms = if args.now { None } else { vacuum::delay_ms(links) };
    if let Some(delay_ms) = delay_ms {
        writeln!(screen.err, "kvctl: waiting {}, so that the latest deletions are included", age(delay_ms))?;
    }
    let (erased, error) = vacuum::erase(links, Duration::from_millis(delay_ms.unwrap_or(0)));
    let done = format!("erased on {} of {}", erased.len(), counted(links.len() as u64, "node"));
    if let Some(error) = error {
        let state = format!("{done}; the others may still have deleted values, and live data is unchanged");
        return Ok(Problem::from(error).answer(VERB, &state));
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
