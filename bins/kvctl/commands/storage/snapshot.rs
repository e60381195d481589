//! `snapshot create`, `list`, `verify` and `delete`.

use std::sync::Arc;
use std::time::Instant;

use quorate_backup::snapshot::{self, OnNode};
use quorate_backup::{Error, Link, Pause};
use serde_json::{Value, json};

use super::failed;
use super::warning::notes;
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::problem::Problem;
use crate::output::table::Table;
use crate::output::text::{bytes, count, counted, elapsed, micros, time};

/// Creates `name` on all nodes or on none.
pub fn create(links: &[Arc<Link>], pause: Option<&Pause>, name: &str) -> Result<Answer, Answer> {
    let (verb, started) = ("snapshot create", Instant::now());
    snapshot::check_new(links, name).map_err(failed(verb, "nothing was changed"))?;
    let rows = snapshot::create(links, pause, name).map_err(|error| {
        let problem = Problem::from(error);
        let state = match problem.exit {
            Exit::Unknown => {
                format!("a node that did not answer may have it: `kvctl snapshot delete {name}`")
            }
            _ => "no node has a new snapshot; the data is unchanged".to_owned(),
        };
        problem.answer(verb, &state)
    })?;
    let took = elapsed(micros(started.elapsed()));
    let line = format!("ok  created on {} in {took}, 0 B copied\n", counted(rows.len() as u64, "node"));
    let lacks = |link: &Arc<Link>| {
        let lost = counted(link.lost_values().filter(|lost| *lost > 0)?, "lost value");
        Some(format!("kvctl: the snapshot of {} lacks {lost}; see `kvctl lost list`\n", link.node))
    };
    let note = notes(&pause.and_then(Pause::warning)) + &links.iter().filter_map(lacks).collect::<String>();
    Ok(render(verb, &rows, "created", &line).with_note(note))
}

/// Lists the snapshots of the nodes that answer.
pub fn list(links: &[Arc<Link>]) -> Answer {
    let (rows, problem) = snapshot::list(links);
    let line = if rows.is_empty() && problem.is_none() { "no snapshots\n" } else { "" };
    let listed = render("snapshot list", &rows, "listed", line);
    with_problem(listed, problem, "the snapshots of these nodes are not shown")
}

/// Has each node check its snapshot `name`.
pub fn verify(links: &[Arc<Link>], name: &str) -> Answer {
    let (rows, problem) = snapshot::verify(links, name);
    let line = format!("ok  {} verified\n", bytes(rows.iter().map(|(_, one)| one.bytes).sum()));
    let answer = render("snapshot verify", &rows, "verified", if problem.is_none() { &line } else { "" });
    with_problem(answer, problem, "nothing was changed; on these nodes the snapshot is not verified")
}

/// Deletes `name` wherever it is.
pub fn delete(links: &[Arc<Link>], name: &str) -> Answer {
    let verb = "snapshot delete";
    let (deleted, problem) = snapshot::delete(links, name);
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

/// The answer for some nodes, with the failure of the others.
fn with_problem(mut answer: Answer, problem: Option<Error>, state: &str) -> Answer {
    let Some(failed) = problem.map(failed("", state)) else { return answer };
    for field in ["result", "error", "detail"] {
        answer.json[field] = failed.json[field].clone();
    }
    Answer { exit: failed.exit, ..answer.with_note(failed.note) }
}

fn render(verb: &str, rows: &[OnNode], result: &str, last_line: &str) -> Answer {
    let mut table =
        Table::default().left(&["NAME", "NODE", "CREATED"]).right(&["LSN", "RECORDS", "FILES", "SIZE"]);
    for (node, one) in rows {
        let created = if one.damage.is_some() { "damaged".to_owned() } else { time(one.created_ms) };
        let numbers = [count(one.lsn), count(one.records), count(one.runs.into()), bytes(one.bytes)];
        table.row([one.name.clone(), node.clone(), created].into_iter().chain(numbers));
    }
    let text = if rows.is_empty() { String::new() } else { table.render() } + last_line;
    let as_json = |(node, one): &OnNode| {
        json!({
            "name": one.name, "node": node, "created": one.damage.is_none().then(|| time(one.created_ms)), "epoch": one.epoch,
            "lsn": one.lsn, "records": one.records, "runs": one.runs, "bytes": one.bytes, "damage": one.damage,
        })
    };
    let rows: Vec<Value> = rows.iter().map(as_json).collect();
    Answer::new(Exit::Ok, text, json!({ "verb": verb, "result": result, "snapshots": rows })).with_rows(rows)
}
