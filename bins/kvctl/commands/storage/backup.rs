//! `backup` and `backup list`.

use std::path::Path;
use std::time::Instant;

use quorate_backup::{
    BackupOptions, BackupReport, Coverage, Entry, Error, IfDown, NextBackup, Summary, back_up,
};
use quorate_wire::StorageFailureKind;
use serde_json::{Value, json};

use super::warning::{self, notes};
use super::{Copied, failed};
use crate::cli::storage::Backup;
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::problem::Problem;
use crate::output::table::Table;
use crate::output::text::{bytes, count, counted, elapsed, micros, time};

/// The advice for damage on a node that can't be left out.
const AFTER_REPAIR: &str = "a backup of the current data in a few minutes: the node rewrites a damaged data file if its disk has room";
const MAY_BE_PUBLISHED: &str =
    "`kvctl backup list` shows whether the new backup is complete; all that it lists are intact";

/// Backs up the `copied` nodes into `to`.
pub(super) fn backup(copied: &Copied, to: &Path, args: &Backup) -> Result<Answer, Answer> {
    let (started, links, pause) = (Instant::now(), &copied.links, copied.pause.as_ref());
    let next = NextBackup::begin(to).map_err(failed("backup", "nothing was written"))?;
    let state = match next.previous() {
        Some(created) => format!("no new backup; that of {created} is unchanged"),
        None => "no backup was made; files that were copied are kept for the next attempt".to_owned(),
    };
    let if_down = if args.skip_down { IfDown::Skip } else { IfDown::Fail };
    let mut coverage = Coverage::connect(links, args.skip.clone(), if_down).map_err(|error| {
        let mut problem = Problem::from(error);
        if problem.exit == Exit::Unavailable && !args.skip_down {
            problem.advice += ", or all such nodes with --skip-down";
        }
        problem.answer("backup", &state)
    })?;
    // They count as down, so the other nodes must have every write that was acknowledged at QUORUM.
    for (node, why) in copied.left_out.clone() {
        coverage.skipped.push(node.clone());
        coverage.down.push(Error::Node { node, failure: StorageFailureKind::Unavailable.because(why) });
    }
    let options = BackupOptions {
        snapshot: args.snapshot.clone(),
        keep: args.keep,
        bytes_per_second_max: args.limit,
        verify: args.verify,
        take_over: args.take_over,
    };
    let report = back_up(next, &coverage, pause, &options).map_err(|error| {
        let state = if matches!(error, Error::MayBePublished(_)) { MAY_BE_PUBLISHED } else { &state };
        explain(error, &coverage).answer("backup", state)
    })?;
    let mut answer = render(&report, &coverage.skipped, micros(started.elapsed()));
    answer.json["snapshots_us"] = json!(pause.map(|pause| micros(pause.snapshots_took())));
    Ok(answer)
}

/// `error` with advice that fits the number of nodes, and with those that are down if they may be its cause.
fn explain(error: Error, coverage: &Coverage) -> Problem {
    let is_only_node_damaged = error.is_damage_on_node() && coverage.links.len() == 1;
    let mut problem = Problem::from(error);
    if is_only_node_damaged {
        AFTER_REPAIR.clone_into(&mut problem.advice);
    }
    if problem.exit == Exit::Unavailable {
        problem.errors.extend(coverage.down.iter().map(Error::to_string));
    }
    problem
}

fn render(report: &BackupReport, skipped: &[String], us: u64) -> Answer {
    let BackupReport { number, summary, copied, lost_values: lost, warnings } = report;
    let mut table = Table::default().left(&["NODE"]).right(&["FILES", "SIZE", "COPIED"]);
    let mut rows: Vec<Value> = Vec::new();
    for copied in copied {
        let (runs, size) = (copied.snapshot_runs, copied.snapshot_bytes);
        table.row([copied.node.clone(), count(runs), bytes(size), bytes(copied.bytes)]);
        rows.push(json!({
            "node": copied.node, "runs": runs, "bytes": size,
            "copied_runs": copied.runs, "copied_bytes": copied.bytes, "replaced_runs": copied.replaced,
        }));
    }
    let Summary { cluster, created_ms, nodes, bytes: size } = summary;
    let created = time(*created_ms);
    let (new, replaced) = copied.iter().fold((0, 0), |sum, one| (sum.0 + one.bytes, sum.1 + one.replaced));
    let checked = if copied.iter().all(|copied| copied.is_verified) { "verified" } else { "stored" };
    let (exit, verdict, result) =
        if *lost == 0 { (Exit::Ok, "ok", "complete") } else { (Exit::Partial, "partial", "partial") };
    let text = format!(
        "{}{verdict}  cluster {cluster}, {}, {created}: {} {checked}, {} copied in {}\n",
        table.render(),
        counted(*nodes, "node"),
        bytes(*size),
        bytes(new),
        elapsed(us)
    );
    let mut lines = Vec::new();
    if replaced > 0 {
        lines.push(format!(
            "kvctl: copied {} again that had become damaged in the backup; check its disk\n",
            counted(replaced, "data file")
        ));
    }
    if !skipped.is_empty() {
        lines.push(format!("kvctl: writes that only {} had are not in the backup\n", skipped.join(", ")));
    }
    let fields = json!({
        "verb": "backup", "result": result, "cluster": cluster, "created": created, "bytes": size,
        "copied_bytes": new, "nodes": rows, "skipped": skipped, "lost_values": lost, "elapsed_us": us,
        "number": number, "warnings": warnings.iter().map(warning::text).collect::<Vec<_>>(),
    });
    Answer::new(exit, text, fields).with_note(lines.concat() + &notes(warnings))
}

/// Lists the backups in `dir`, oldest first.
pub fn list(dir: &Path) -> Result<Answer, Answer> {
    let (index, rebuilt) = quorate_backup::list(dir).map_err(failed("backup list", "nothing was changed"))?;
    let mut table =
        Table::default().right(&["BACKUP"]).left(&["CREATED"]).right(&["NODES", "SIZE"]).left(&["STATE"]);
    let mut rows = Vec::new();
    for entry in index.entries().rev() {
        let state = match entry {
            Entry { unconfirmed: true, .. } => "unconfirmed",
            Entry { lost_keys_hash: 0, .. } => "complete",
            _ => "partial",
        };
        table.row([
            entry.number.to_string(),
            entry.created.clone(),
            count(entry.nodes.len() as u64),
            entry.bytes.map_or("-".to_owned(), bytes),
            state.to_owned(),
        ]);
        rows.push(json!({
            "number": entry.number, "created": entry.created, "nodes": entry.nodes, "bytes": entry.bytes, "state": state,
        }));
    }
    let (cluster, keep) = (&index.cluster, index.kept());
    let backups = counted(rows.len() as u64, "backup");
    let text = format!("{}cluster {cluster}, {backups} of at most {keep}\n", table.render());
    let fields = json!({ "verb": "backup list", "result": "listed", "cluster": cluster, "keep": keep, "backups": rows });
    Ok(Answer::new(Exit::Ok, text, fields).with_note(notes(&rebuilt)))
}
