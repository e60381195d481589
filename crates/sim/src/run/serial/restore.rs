//! Backs up what a run has left, changes and flushes the keyspace, and restores all members. The journal is restored with the
//! records, so a runner must go on from there.

use std::time::Duration;

use quorate_wire::{Reply, ResponseBody};

use super::workload::{Form, Program, draw_program};
use crate::cluster::{Cluster, node_id};
use crate::plan::SerialKind;
use crate::random::Streams;
use crate::run::checks::restore::{check_values, read_keys};
use crate::run::context::Context;
use crate::run::ranges;
use crate::run::retry::{is_written, repeat};

/// The time between two attempts of a request.
const PAUSE: Duration = Duration::from_millis(500);
/// Longest virtual time until the restored nodes have compared their copies.
const CATCH_UP_MAX: Duration = Duration::from_mins(5);

pub(super) fn back_up_and_restore(cx: &mut Context<'_>) -> Result<(), String> {
    let members: Vec<usize> =
        cx.nodes().filter(|k| cx.cluster.topology().voters().contains(&node_id(*k))).collect();
    let of_other_keyspaces = read_keys(cx, members[0])?;
    let (nodes, cluster, by) = (cx.nodes(), &mut cx.cluster, members[0]);
    let mut draw = Streams::new(cx.plan.seed).stream("serial restore", &[]);
    let mut write = |cluster: &mut Cluster, kind| call(cluster, by, &draw_program(&mut draw, kind, 0));

    let of = |command: &str| Program::of([command.to_owned()]);
    call(cluster, by, &of("SET before-the-backup deleted"))?;
    call(cluster, by, &of("DEL before-the-backup"))?;
    let before = call(cluster, by, &Program::read_all())?;
    call(cluster, by, &of("KV.SETTLE 0"))?;
    members.iter().try_for_each(|k| cluster.back_up(*k)).map_err(|why| format!("the backup fails: {why}"))?;
    write(cluster, SerialKind::Transactions)?;
    write(cluster, SerialKind::Flushes)?;
    call(cluster, by, &of("SET after-the-backup undone"))?;

    nodes.for_each(|k| cluster.kill(k));
    members.iter().try_for_each(|k| cluster.restore_backup(*k)).map_err(|why| format!("it fails: {why}"))?;
    for &k in &members {
        cluster.restart(k);
    }
    let is_complete =
        |cluster: &Cluster| members.iter().all(|k| cluster.active_topology(*k).behind.is_empty());
    cluster
        .run_until("the copies are complete", CATCH_UP_MAX, is_complete)
        .map_err(|late| late.to_string())?;
    for &k in &members {
        if call(cluster, k, &of("EXISTS before-the-backup after-the-backup"))? != [Reply::Integer(0)] {
            return Err(format!("n{k} finds a key that was deleted before the backup, or written after it"));
        }
        let after = call(cluster, k, &Program::read_all())?;
        if after != before {
            let mut replies = Program::read_all().commands.into_iter().zip(before.iter().zip(&after));
            let first = replies.find(|(_, (a, b))| a != b);
            return Err(format!("n{k} reads other values than before the backup: {first:?}"));
        }
    }

    check_values(cx, &members, of_other_keyspaces)?;

    let cluster = &mut cx.cluster;
    let put = Program { form: Form::Native, ..of("SET s0 restored") };
    call(cluster, by, &put)?;
    cluster.run_for(PAUSE);
    for &k in &members {
        cluster.kill(k);
        cluster.restart(k);
    }
    match &call(cluster, by, &of("GET s0"))?[..] {
        [Reply::Bulk(value)] if value == "restored" => ranges::end::check_through(cx, &members),
        other => Err(format!("a later write is lost: {other:?}")),
    }
}

/// Repeats a request until it succeeds. Returns its replies.
fn call(cluster: &mut Cluster, by: usize, program: &Program) -> Result<Vec<Reply>, String> {
    let body = program.body(cluster);
    let is_success = |body: &ResponseBody| is_written(body) || matches!(body, ResponseBody::Executed(_));
    match repeat(cluster, by, &body, PAUSE, is_success) {
        Ok(ResponseBody::Executed(executed)) => Ok(executed.replies().to_vec()),
        Ok(_) => Ok(Vec::new()),
        Err(why) => Err(format!("`{:.100}` {why}", program.commands[0])),
    }
}
