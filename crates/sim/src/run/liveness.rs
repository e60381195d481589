//! O4: after the faults a put succeeds through any node, whatever the clocks did, also with one replica down.
//!
//! The puts go to the keys with the newest versions, because clocks that were ahead have left their traces there. They
//! overwrite what the other checks look at, so they come last, and are not in the history.

use std::cmp::Reverse;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::intent::is_decision_key;
use quorate_types::{Level, PageStart, ReadOutcome, Version, WriteOutcome};
use quorate_wire::{PageOutcome, RequestBody, ResponseBody};

use super::Run;
use super::context::Context;
use super::recorder::Key;
use super::retry::is_read;
use super::timeline::Span;
use crate::cluster::put_body;

/// Keys that are written, of those with atomic requests and of the others.
const KEYS: usize = 2;
/// Virtual time for the last replica to answer, so that the puts stay within the smallest limits that plans have.
const PAUSE: Duration = Duration::from_millis(150);

/// The beginning of the keys that are first written after the faults.
pub(super) const LAST_KEYS: &str = "last-";

pub(super) fn check_overwrites(run: &mut Run<'_>) {
    if run.cx.plan.is_scenario() || !run.cx.are_all_up() {
        return;
    }
    run.cx.recorder.stop_sampling();
    // Hints that were delivered are sent again after a restart.
    run.wait_for_hints();
    check_keys_given_up(run);
    let is_of_plan = |key: &&Key| !key.name.starts_with(LAST_KEYS);
    let keys = [
        newest_keys(&run.cx, run.cx.recorder.keys.iter().filter(is_of_plan)),
        newest_keys(&run.cx, run.atomic.names()),
    ];
    // A put removes the traces, so each key meets its first put in one of the two situations.
    let turn = run.cx.plan.seed as usize;
    let with_turn = |wanted| keys.iter().filter_map(move |keys| keys.get((turn + wanted) % KEYS));
    with_turn(0).for_each(|key| overwrite(run, key));
    let replicas_of = |key: &Key| run.cx.voters_of(key);
    let spare: Vec<&Key> = with_turn(1).filter(|key| replicas_of(key).len() > 2).collect();
    if let Some(replicas) = spare.last().map(|key| replicas_of(key)) {
        run.cx.cluster.kill(replicas[turn / KEYS % replicas.len()]);
        run.cx.count("written with a replica down");
        for key in spare {
            overwrite(run, key);
        }
    }
}

/// Writes `name` through each running node, and reads it back.
fn overwrite(run: &mut Run<'_>, name: &Key) {
    let (keyspace, nodes) = (run.cx.plan.cluster.keyspaces[name.space].id(), run.cx.plan.cluster.nodes);
    let (key, level) = (Bytes::from(name.name.clone()), Some(Level::Quorum));
    for by in (1..=nodes).cycle().skip(run.cx.plan.seed as usize % nodes).take(nodes) {
        if !run.cx.cluster.is_up(by) {
            continue;
        }
        let value = Bytes::from(format!("last-{by}"));
        run.run_for(PAUSE);
        let may_be_missed = newest_of_a_minority(&run.cx, name);
        let answer = run.cx.cluster.call(by, put_body(keyspace, key.clone(), value.clone(), Level::Quorum));
        let ResponseBody::Write(WriteOutcome::Written { version, .. }) = answer else {
            let what = format!("a put through n{by} fails after the faults (O4): {answer:?}");
            return run.cx.fail_key(name, what);
        };
        let answer = run.cx.cluster.call(by, RequestBody::Get { keyspace, key: key.clone(), level });
        let has_value = matches!(&answer, ResponseBody::Read(ReadOutcome::Found { record }) if record.value == Some(value));
        if !has_value
            && may_be_missed < Some(version)
            && !run.cx.has_stand_ins(name.space, Span::since(run.cx.now()))
        {
            let what = format!("a put through n{by} after the faults is not read (O4): {answer:?}");
            return run.cx.fail_key(name, what);
        }
    }
}

/// Checks that the keys whose values were given up work again.
fn check_keys_given_up(run: &mut Run<'_>) {
    for lost in run.processes.disks.given_up.clone() {
        let (keyspaces, keyspace, level) = (&run.cx.plan.cluster.keyspaces, lost.keyspace, Some(Level::All));
        let Some(space) = keyspaces.iter().position(|it| it.id() == keyspace) else { continue };
        let key = Key { space, name: String::from_utf8_lossy(&lost.key).into_owned() };
        let has_siblings = keyspaces[space].has_siblings();
        let (partition, start) = (lost.token.partition(), PageStart::First);
        let page =
            run.cx.cluster.call(1, RequestBody::Page { keyspace, partition, start, limit: 1_000, level });
        if !matches!(page, ResponseBody::Page(PageOutcome::Page { .. })) {
            run.cx.fail_key(&key, format!("a scan fails after the value was given up: {page:?}"));
        }
        if has_siblings || is_decision_key(&lost.key) {
            continue;
        }
        let read = run.cx.cluster.call(1, RequestBody::Get { keyspace, key: lost.key, level });
        if !is_read(&read) {
            run.cx.fail_key(&key, format!("a read fails after the value was given up: {read:?}"));
        }
        overwrite(run, &key);
    }
}

fn newest_keys<'a>(cx: &Context<'_>, keys: impl Iterator<Item = &'a Key>) -> Vec<Key> {
    let mut keys: Vec<&Key> = keys
        .filter(|key| cx.stays_ordinary(key.space) && !cx.plan.cluster.keyspaces[key.space].has_siblings())
        .collect();
    keys.sort_by_cached_key(|key| Reverse(versions(cx, key).max()));
    keys.into_iter().take(KEYS).cloned().collect()
}

/// The version of `key` on each of its running replicas.
fn versions(cx: &Context<'_>, key: &Key) -> impl Iterator<Item = Option<Version>> {
    cx.running_copies(key).map(|copy| Some(copy?.newest()))
}

/// The newest version of `key`, if a majority lacks it. A put at QUORUM need not meet such a write, and may lose to it.
///
/// docs/consistency.md: "it may win against later writes until repair has spread it"
fn newest_of_a_minority(cx: &Context<'_>, key: &Key) -> Option<Version> {
    let (newest, replicas) = (versions(cx, key).max()?, cx.voters_of(key));
    let version = |k| Some(cx.cluster.copy_in(key.space, k, key.name.as_bytes())?.newest());
    let lacking = replicas.iter().filter(|k| cx.cluster.is_up(**k) && version(**k) < newest).count();
    newest.filter(|_| 2 * lacking > replicas.len())
}
