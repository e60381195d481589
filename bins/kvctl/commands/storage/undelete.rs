//! `undelete`: lists the truncations and drops that the nodes know of, and restores one from its snapshots.

use std::cmp::Reverse;
use std::path::Path;

use quorate_backup::{Contents, Deleted, Existing};
use quorate_client::Options;
use quorate_wire::{Deletion, JournalState};
use serde_json::json;

use super::load::Restoration;
use super::{connect_on, failed};
use crate::cli::Cli;
use crate::cli::storage::{Nodes, Restore, Undelete};
use crate::cluster::session::runtime;
use crate::output::answer::{Answer, Ended, Screen};
use crate::output::exit::Exit;
use crate::output::problem::Problem;
use crate::output::table::Table;
use crate::output::text::{count, counted, time};

const VERB: &str = "undelete";
const UNCHANGED: &str = "nothing was written";
const SOURCES: &str = "`kvctl undelete` lists what is kept, and `kvctl restore --into` reads a backup";
/// Truncations of the same keys within this time count as one command.
const SAME_COMMAND_MS: u64 = 2_000;

/// Lists all deletions, or brings back the keys of the one that `args` name.
pub fn run(args: &Undelete, cli: &Cli, here: &Path, screen: &mut Screen<'_>) -> Ended {
    let runtime = runtime()?;
    let (links, session) = connect_on(&runtime, cli, here, &Nodes::default())?;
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
    all.retain(|one| one.deletion.keyspace == *keyspace);
    let is_named =
        |one: &&Deleted| args.at.as_ref().is_none_or(|at| time(one.deletion.at.wall_ms()).contains(at));
    let Some(chosen) = newest(&all.iter().filter(is_named).collect::<Vec<_>>()) else {
        let at = args.at.as_ref().map_or_else(String::new, |at| format!(" at {at:?}"));
        let mut problem =
            Problem::refused(format!("found no deletion of keyspace {keyspace:?}{at}"), SOURCES);
        if let Some(unanswered) = error.map(|error| super::advice::problem_of(VERB, error)) {
            problem = Problem { errors: [problem.errors, unanswered.errors].concat(), ..unanswered };
        }
        return Err(problem.answer(VERB, UNCHANGED).into());
    };
    let deletion = &chosen.deletion;
    for earlier in all.iter().filter(|one| one.kept_until_ms.is_ok()).map(|one| &one.deletion) {
        if earlier < deletion && !is_same_command(earlier, deletion) {
            let (at, keys) = (time(earlier.at.wall_ms()), counted(earlier.keys, "key"));
            writeln!(screen.err, "kvctl: `--at {at}` chooses an earlier deletion of {keys}")?;
        }
    }
    let contents = open(chosen, args)?;
    let (last, options) = (&all[all.len() - 1], Options::default().deadline(session.timeout));
    let last_mark = || runtime.block_on(last.last_mark(&session.client, options));
    if args.at.is_none()
        && let Some(why) = last.doubt(&contents, &links, last_mark)
    {
        let (at, keys) = (time(deletion.at.wall_ms()), counted(deletion.keys, "key"));
        let advice = format!("`--at {at}` chooses the last listed deletion, of {keys}");
        let problem = format!("the latest deletion may not be listed, because {why}");
        return Err(Problem::refused(problem, advice).answer(VERB, UNCHANGED).into());
    }
    let restore = Restore {
        renamed: args.renamed.clone(),
        prefix: args.prefix.clone(),
        if_absent: args.if_absent,
        replace: args.replace,
        partial: args.partial,
        dry_run: args.dry_run,
        ..Restore::default()
    };
    let cluster = session.view.map(|view| view.cluster_name).unwrap_or_default();
    // In a serial keyspace, a queue that was created since would hide the old one.
    let by_default =
        if deletion.journal == JournalState::Absent { Existing::Keep } else { Existing::RefuseOverlap };
    Restoration { verb: VERB, args: &restore, cluster: &cluster, archive: None, by_default }.write(
        contents,
        &cli.global,
        here,
        screen,
    )
}

/// The keyspace before the deletion `chosen`, if that was kept.
fn open(chosen: &Deleted, args: &Undelete) -> Result<Contents, Answer> {
    if let Err(why) = &chosen.kept_until_ms {
        let problem = format!("the deletion at {} was not kept: {why}", time(chosen.deletion.at.wall_ms()));
        return Err(Problem::refused(problem, SOURCES).answer(VERB, UNCHANGED));
    }
    if chosen.deletion.journal == JournalState::Unstored && !args.partial {
        let problem = "the last writes before this deletion were not stored in time, so the snapshots may have parts of transactions";
        return Err(Problem::refused(problem, "--partial writes what they have").answer(VERB, UNCHANGED));
    }
    chosen.open().map_err(failed(VERB, UNCHANGED))
}

/// The last of `all`, or the best attempt of the same command.
fn newest<'a>(all: &[&'a Deleted]) -> Option<&'a Deleted> {
    let last = &all.last()?.deletion;
    let rank = |one: &&Deleted| {
        let (Deletion { journal, at, .. }, nodes) = (&one.deletion, one.nodes().len());
        // The attempts in a serial keyspace have the same keys, and the snapshots of the first are the least likely to be late.
        let is_stored = *journal == JournalState::Stored;
        (is_stored && nodes > 0, nodes, is_stored.then_some(Reverse(*at)))
    };
    all.iter().copied().filter(|one| is_same_command(&one.deletion, last)).max_by_key(rank)
}

/// A Redis Cluster client sends a flush to all nodes at once, and a slow flush of a serial keyspace goes to further runners. The first
/// attempt to end makes the snapshots of the others too late.
fn is_same_command(one: &Deletion, other: &Deletion) -> bool {
    if one.journal != JournalState::Absent {
        return (one.mark, one.newest) == (other.mark, other.newest);
    }
    one == other
        || one.mark == other.mark
            && one.id.0 != other.id.0
            && one.at.wall_ms().abs_diff(other.at.wall_ms()) <= SAME_COMMAND_MS
}

fn list(all: &[Deleted]) -> Answer {
    let last = ["USER", "CLIENT", "NODES", "KEPT UNTIL"];
    let mut table = Table::default().left(&["KEYSPACE", "ACTION", "TIME"]).right(&["KEYS"]).left(&last);
    let mut rows = Vec::new();
    for one in all {
        let Deletion { keyspace, at, keys, is_drop, .. } = &one.deletion;
        let (action, at) = (if *is_drop { "drop" } else { "truncate" }, time(at.wall_ms()));
        let ((user, client), nodes, until) =
            (one.client.clone().unzip(), one.nodes(), one.kept_until_ms.clone().map(time));
        rows.push(json!({
            "keyspace": keyspace, "action": action, "time": at, "keys": keys, "user": user, "client": client, "nodes": nodes,
            "kept_until": until.as_ref().ok(), "why_not_kept": until.as_ref().err(),
        }));
        let [user, client] = [user, client].map(|text| text.unwrap_or_else(|| "-".to_owned()));
        table.row([
            keyspace.clone(),
            action.to_owned(),
            at,
            count(*keys),
            user,
            client,
            if nodes.is_empty() { "-".to_owned() } else { nodes.join(",") },
            until.unwrap_or_else(|why| format!("not kept: {why}")),
        ]);
    }
    let text = if all.is_empty() { "no deletions are known\n".to_owned() } else { table.render() };
    Answer::new(Exit::Ok, text, json!({ "verb": VERB, "result": "listed", "deletions": rows }))
        .with_rows(rows)
}
