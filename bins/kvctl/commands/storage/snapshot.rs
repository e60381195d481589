//! `snapshot create`, `list`, `verify` and `delete`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_wire::StorageFailureKind::{Damaged, Exists, NotFound, TopologyChanging};
use quorate_wire::{SnapshotSummary, StorageRequest};
use serde_json::{Value, json};

use super::pause::Inexact;
use super::problem::partition;
use super::{Link, Pause, Problem, all, each};
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::table::{Side, Table};
use crate::output::text::{bytes, count, counted, elapsed, micros, time};

/// All snapshots are taken again until they have one topology and one state of each serial keyspace. This is for how long each
/// attempt may hold back the writes of those.
const PAUSES_MS: [u32; 6] = [0, 1_000, 2_000, 3_000, 5_000, 5_000];
const BETWEEN_ATTEMPTS: Duration = Duration::from_millis(300);

/// A snapshot with the name of its node.
type Row<'a> = (&'a str, SnapshotSummary);

/// Creates `name` on all nodes or on none.
pub fn create(links: &[Arc<Link>], pause: Option<&Pause>, name: &str) -> Result<Answer, Answer> {
    let (verb, started) = ("snapshot create", Instant::now());
    let is_new = |link: &Arc<Link>| match link.list()?.iter().find(|one| one.name == name) {
        Some(_) => Err(Problem::of_node(&link.node, &Exists.because(format!("snapshot {name} exists")))),
        None => Ok(()),
    };
    all(links, is_new).map_err(|problem| problem.answer(verb, "nothing was changed"))?;
    let created = create_on_all(links, pause, Some(name), |_| Ok(())).map_err(|problem| {
        let state = match problem.exit {
            Exit::Unknown => {
                format!("a node that did not answer may have it: `kvctl snapshot delete {name}`")
            }
            _ => "no node has a new snapshot; the data is unchanged".to_owned(),
        };
        problem.answer(verb, &state)
    })?;
    let rows: Vec<Row<'_>> = links.iter().map(|link| &*link.node).zip(created).collect();
    let line = format!(
        "ok  created on {} in {}, 0 B copied\n",
        counted(rows.len() as u64, "node"),
        elapsed(micros(started.elapsed()))
    );
    let lacks = |link: &Arc<Link>| {
        let lost = counted(link.lost_values().filter(|lost| *lost > 0)?, "lost value");
        Some(format!("kvctl: the snapshot of {} lacks {lost}; see `kvctl lost list`\n", link.node))
    };
    Ok(render(verb, &rows, "created", &line).with_note(links.iter().filter_map(lacks).collect::<String>()))
}

/// Creates snapshots of one topology on all nodes. After a failure, deletes those that it has created.
///
/// Clients must not wait for an attempt that can't succeed. So an attempt pauses only if the one before it has failed for nothing
/// but a write, and `check` has accepted its snapshots. Their checkpoints also leave the nodes little to write during the pause.
pub fn create_on_all(
    links: &[Arc<Link>],
    pause: Option<&Pause>,
    name: Option<&str>,
    check: impl Fn(&[SnapshotSummary]) -> Result<(), Problem>,
) -> Result<Vec<SnapshotSummary>, Problem> {
    all(links, |link| link.open())?;
    let (mut last, mut needs_pause) = (None, false);
    for (attempt, longest_ms) in PAUSES_MS.into_iter().enumerate() {
        // The first pause follows at once, while the checkpoints are fresh.
        if attempt > usize::from(needs_pause) {
            std::thread::sleep(BETWEEN_ATTEMPTS);
        }
        let pause_ms = if std::mem::take(&mut needs_pause) { longest_ms } else { 0 };
        let create = || each(links, |link| link.create(name));
        let (results, stood_still) = match pause
            .map_or_else(|| Ok((create(), Ok(()))), |pause| pause.during(links, pause_ms, create))
        {
            Ok(done) => done,
            Err(problem) if problem.exit == Exit::Usage => return Err(problem),
            Err(problem) => {
                last = Some(problem);
                continue;
            }
        };
        let names: Vec<_> =
            results.iter().map(|result| result.as_ref().ok().map(|one| one.name.clone())).collect();
        let (created, problem) = partition(results);
        let are_complete = problem.is_none() && created.iter().all(|one| one.epoch == created[0].epoch);
        if are_complete && stood_still.is_ok() {
            return Ok(created);
        }
        needs_pause = are_complete && matches!(stood_still, Err(Inexact::Changed(_)));
        let problem = if needs_pause { check(&created).err() } else { problem };
        let delete = |(link, name): (&Arc<Link>, Option<String>)| {
            Some(link.execute(&StorageRequest::Delete { name: name? }))
        };
        let (_, left) = partition(links.iter().zip(names).filter_map(delete).collect());
        let left = left.map(|left| Problem { exit: Exit::Unknown, ..left });
        if let (_, Some(problem)) = partition::<()>(left.into_iter().chain(problem).map(Err).collect()) {
            return Err(problem);
        }
        let epochs: Vec<_> =
            links.iter().zip(&created).map(|(link, one)| format!("{} {}", link.node, one.epoch)).collect();
        let changing =
            Problem::of_node("the nodes have different epochs", &TopologyChanging.because(epochs.join(", ")));
        last = Some(match stood_still {
            Err(Inexact::Changed(problem) | Inexact::Unknown(problem)) if are_complete => problem,
            _ => changing,
        });
    }
    Err(last.expect("each attempt has failed"))
}

/// Lists the snapshots of the nodes that answer.
pub fn list(links: &[Arc<Link>]) -> Answer {
    let (lists, problem) = partition(each(links, |link| Ok((link.node.clone(), link.list()?))));
    let mut rows: Vec<Row<'_>> =
        lists.iter().flat_map(|(node, all)| all.iter().map(move |one| (&**node, one.clone()))).collect();
    rows.sort_by(|a, b| (&a.1.name, a.0).cmp(&(&b.1.name, b.0)));
    let line = if rows.is_empty() && problem.is_none() { "no snapshots\n" } else { "" };
    with_problem(
        render("snapshot list", &rows, "listed", line),
        problem,
        "the snapshots of these nodes are not shown",
    )
}

/// Has each node check its snapshot `name`.
pub fn verify(links: &[Arc<Link>], name: &str) -> Answer {
    let verify = |link: &Arc<Link>| {
        let found = find(link, name)?.ok_or_else(|| not_found(&link.node, name))?;
        if let Some(damage) = &found.damage {
            return Err(Problem::of_node(&link.node, &Damaged.because(damage)));
        }
        (0..found.runs)
            .try_for_each(|run| link.execute(&StorageRequest::Verify { name: name.to_owned(), run }))?;
        Ok((link.node.clone(), found))
    };
    let (verified, problem) = partition(each(links, verify));
    let rows: Vec<Row<'_>> = verified.iter().map(|(node, one)| (&**node, one.clone())).collect();
    let line = format!("ok  {} verified\n", bytes(rows.iter().map(|(_, one)| one.bytes).sum()));
    let answer = render("snapshot verify", &rows, "verified", if problem.is_none() { &line } else { "" });
    with_problem(answer, problem, "nothing was changed; on these nodes the snapshot is not verified")
}

/// Deletes `name` wherever it is.
pub fn delete(links: &[Arc<Link>], name: &str) -> Answer {
    let verb = "snapshot delete";
    let delete = |link: &Arc<Link>| {
        let request = StorageRequest::Delete { name: name.to_owned() };
        find(link, name)?.map(|_| link.execute(&request).map(|()| link.node.clone())).transpose()
    };
    let (deleted, problem) = partition(each(links, delete));
    let deleted: Vec<String> = deleted.into_iter().flatten().collect();
    if deleted.is_empty() && problem.is_none() {
        return Problem::refused(format!("no snapshot {name}"), "`kvctl snapshot list`")
            .answer(verb, "nothing was changed");
    }
    let text = if deleted.is_empty() {
        String::new()
    } else {
        format!("deleted {name} on {}\n", deleted.join(", "))
    };
    let fields = json!({ "verb": verb, "result": "deleted", "name": name, "nodes": deleted });
    with_problem(Answer::new(Exit::Ok, text, fields), problem, "these nodes may still have it")
}

fn find(link: &Link, name: &str) -> Result<Option<SnapshotSummary>, Problem> {
    Ok(link.list()?.into_iter().find(|one| one.name == name))
}

fn not_found(node: &str, name: &str) -> Problem {
    Problem::of_node(node, &NotFound.because(format!("no snapshot {name}")))
}

/// The answer for some nodes, with the failure of the others.
fn with_problem(mut answer: Answer, problem: Option<Problem>, state: &str) -> Answer {
    let Some(failed) = problem.map(|problem| problem.answer("", state)) else { return answer };
    for field in ["result", "error", "detail"] {
        answer.json[field] = failed.json[field].clone();
    }
    Answer { exit: failed.exit, ..answer.with_note(failed.note) }
}

fn render(verb: &str, rows: &[Row<'_>], result: &str, last_line: &str) -> Answer {
    let (l, r) = (Side::Left, Side::Right);
    let mut table = Table::new(&[
        ("NAME", l),
        ("NODE", l),
        ("CREATED", l),
        ("LSN", r),
        ("RECORDS", r),
        ("RUNS", r),
        ("SIZE", r),
    ]);
    for (node, one) in rows {
        let created = if one.damage.is_some() { "damaged".to_owned() } else { time(one.created_ms) };
        let numbers = [count(one.lsn), count(one.records), count(one.runs.into()), bytes(one.bytes)];
        table.row([one.name.clone(), (*node).to_owned(), created].into_iter().chain(numbers));
    }
    let text = if rows.is_empty() { String::new() } else { table.render() } + last_line;
    let as_json = |(node, one): &Row<'_>| {
        json!({
            "name": one.name, "node": node, "created": one.damage.is_none().then(|| time(one.created_ms)), "epoch": one.epoch,
            "lsn": one.lsn, "records": one.records, "runs": one.runs, "bytes": one.bytes, "damage": one.damage,
        })
    };
    let rows: Vec<Value> = rows.iter().map(as_json).collect();
    Answer::new(Exit::Ok, text, json!({ "verb": verb, "result": result, "snapshots": rows })).with_rows(rows)
}
