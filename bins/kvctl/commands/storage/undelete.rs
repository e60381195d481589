//! `undelete`: lists the truncations and drops of which the nodes have snapshots, and restores one.

use std::path::Path;

use quorate_backup::Deleted;
use quorate_wire::internal::{Deletion, JournalState};
use serde_json::json;

use super::load::Restoration;
use super::{connect_on, failed};
use crate::cli::Cli;
use crate::cli::storage::{Nodes, Restore, Undelete};
use crate::cluster::session::runtime;
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::exit::Exit;
use crate::output::problem::Problem;
use crate::output::table::{Side, Table};
use crate::output::text::{count, counted, time};

const VERB: &str = "undelete";
const UNCHANGED: &str = "nothing was written";
/// Truncations of the same keys within this time count as one command.
const SAME_COMMAND_MS: u64 = 2_000;

/// Lists all deletions, or brings back the keys of the one that `args` name.
pub fn run(args: &Undelete, cli: &Cli, here: &Path, screen: &mut Screen<'_>) -> Ended {
    let (links, session) = connect_on(&runtime()?, cli, here, &Nodes::default())?;
    let (mut all, error) = Deleted::list(&links);
    let Some(keyspace) = &args.keyspace else {
        // Each deletion is on all nodes that were up, so one answer is enough.
        let errors = error.clone().map(|error| Problem::from(error).errors).unwrap_or_default();
        if let Some(error) = error.filter(|_| links.iter().all(|link| link.report().is_err())) {
            return Err(failed(VERB, UNCHANGED)(error).into());
        }
        let note: String = errors.iter().flat_map(|error| ["kvctl: not shown: ", error, "\n"]).collect();
        return Ok(screen.show(&list(&all).with_note(note))?);
    };
    all.retain(|one| {
        one.kept.deletion.keyspace == *keyspace
            && args.at.as_ref().is_none_or(|at| time(one.kept.deletion.at.wall_ms()).contains(at))
    });
    let Some(chosen) = newest(&all) else {
        let at = args.at.as_ref().map_or_else(String::new, |at| format!(" at {at:?}"));
        let advice = "`kvctl undelete` lists what is kept, and `kvctl restore --into` reads a backup";
        let mut problem = Problem::refused(format!("found no deletion of keyspace {keyspace:?}{at}"), advice);
        if let Some(unanswered) = error.map(|error| super::advice::problem_of(VERB, error)) {
            problem = Problem { errors: [problem.errors, unanswered.errors].concat(), ..unanswered };
        }
        return Err(problem.answer(VERB, UNCHANGED).into());
    };
    let deletion = &chosen.kept.deletion;
    for larger in all
        .iter()
        .map(|one| &one.kept.deletion)
        .filter(|other| other.mark < deletion.mark && other.keys > deletion.keys)
    {
        let (at, keys) = (time(larger.at.wall_ms()), counted(larger.keys, "key"));
        writeln!(
            screen.err,
            "kvctl: this is the newest deletion; `--at {at}` chooses an earlier one of {keys}"
        )?;
    }
    if deletion.journal == JournalState::Unstored && !args.partial {
        let problem = "the last writes before this deletion were not stored in time, so the snapshots may have parts of transactions";
        return Err(Problem::refused(problem, "--partial writes what they have")
            .answer(VERB, UNCHANGED)
            .into());
    }
    let restore = Restore {
        renamed: args.renamed.clone(),
        prefix: args.prefix.clone(),
        // In a serial keyspace, a queue that was created since would hide the old one.
        if_absent: args.if_absent || !args.replace && deletion.journal == JournalState::Absent,
        replace: args.replace,
        partial: args.partial,
        dry_run: args.dry_run,
        ..Restore::default()
    };
    let (contents, cluster) = (
        chosen.open().map_err(failed(VERB, UNCHANGED))?,
        session.view.map(|view| view.cluster_name).unwrap_or_default(),
    );
    Restoration { verb: VERB, args: &restore, cluster: &cluster, archive: None }.write(
        contents,
        &cli.global,
        here,
        screen,
    )
}

/// A Redis Cluster client sends a flush to all nodes at once. The first to end makes the snapshots of the others too late.
fn newest(all: &[Deleted]) -> Option<&Deleted> {
    let last = &all.last()?.kept.deletion;
    let is_same_command = |other: &Deletion| {
        other == last
            || other.journal == JournalState::Absent
                && other.mark == last.mark
                && other.id.0 != last.id.0
                && other.at.wall_ms().abs_diff(last.at.wall_ms()) <= SAME_COMMAND_MS
    };
    all.iter().filter(|one| is_same_command(&one.kept.deletion)).max_by_key(|one| one.links.len())
}

fn list(all: &[Deleted]) -> Answer {
    let columns = ["KEYSPACE", "ACTION", "TIME", "KEYS", "USER", "CLIENT", "NODES", "KEPT UNTIL"];
    let mut table =
        Table::new(&columns.map(|name| (name, if name == "KEYS" { Side::Right } else { Side::Left })));
    let mut rows = Vec::new();
    for Deleted { kept, until_ms, links, .. } in all {
        let Deletion { keyspace, at, keys, is_drop, .. } = &kept.deletion;
        let (action, at, until) =
            (if *is_drop { "drop" } else { "truncate" }, time(at.wall_ms()), time(*until_ms));
        let ((user, client), nodes) =
            (kept.client.clone().unzip(), links.iter().map(|link| &*link.node).collect::<Vec<_>>());
        rows.push(json!({
            "keyspace": keyspace, "action": action, "time": at, "keys": keys, "user": user, "client": client, "nodes": nodes,
            "kept_until": until,
        }));
        let [user, client] = [user, client].map(|text| text.unwrap_or_else(|| "-".to_owned()));
        table.row([
            keyspace.clone(),
            action.to_owned(),
            at,
            count(*keys),
            user,
            client,
            nodes.join(","),
            until,
        ]);
    }
    let text = if all.is_empty() { "no deletions are kept\n".to_owned() } else { table.render() };
    Answer::new(Exit::Ok, text, json!({ "verb": VERB, "result": "listed", "deletions": rows }))
        .with_rows(rows)
}
