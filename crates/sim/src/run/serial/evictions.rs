//! The rules of a keyspace that evicts the keys with an expiry:
//!
//! - J12: it keeps a key that was written again without an expiry;
//! - J13: it evicts only above 89 % of a quota. If its other keys alone exceed that, it evicts only at the quota.
//!
//! The other rules judge all other keys of such a keyspace as usual, and J3 finds the pages of a key that was evicted in part.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_types::Timestamp;

use super::history::{Operation, Outcome};
use super::notifications::time_of_effect;
use super::records::Records;
use crate::cluster::Written;
use crate::plan::{Action, Fault, SerialKind};
use crate::random::Stream;
use crate::run::context::Context;
use crate::run::losses::Losses;
use crate::run::timeline::Span;

/// How the commands of these clients begin. Only an eviction or a flush deletes their keys.
const SET_PAGE: &str = "SET page-";
const FILL: &str = "MSET page-";
/// The keys without an expiry that fill a keyspace are written by so many commands, with so many keys each.
const FILLINGS: usize = 18;
const FILLING_KEYS: usize = 50;
/// A runner may count so many keys too many, because a key that has expired counts for some seconds.
const EXPIRED_KEYS_MAX: u64 = 8;
/// The keys without an expiry must leave room for the others.
const KEPT_MAX: usize = 25;

/// Mostly the write of a new key, and sometimes that of one which is about to be evicted.
pub(super) fn draw_command(draw: &mut Stream, earlier: &[Operation]) -> String {
    let all = earlier.iter().rev().filter(|it| it.program.commands[0].starts_with(SET_PAGE));
    let (kept, expiring): (Vec<_>, Vec<_>) = all.partition(|it| is_kept(it));
    match expiring.get(30 + draw.below(40) as usize).filter(|it| matches!(it.outcome, Outcome::Ran(..))) {
        Some(old) if kept.len() < KEPT_MAX && draw.one_in(4) => format!("{SET_PAGE}{} kept", old.id),
        _ => format!("{SET_PAGE}{} cached PX 20000", earlier.len()),
    }
}

/// The next write of keys without an expiry, unless all have been written since the last flush.
pub(super) fn next_filling(earlier: &[Operation]) -> Option<String> {
    let since_flush = earlier.iter().rev().take_while(|it| !it.program.is_flush());
    let number = since_flush.filter(|it| it.program.commands[0].starts_with(FILL)).count();
    let pairs = (0..FILLING_KEYS).map(|key| format!("page-{number}-{key} x"));
    (number < FILLINGS).then(|| format!("MSET {}", pairs.collect::<Vec<_>>().join(" ")))
}

/// Whether only this module judges `command`.
pub(super) fn is_on_pages(command: &str) -> bool {
    command.starts_with(SET_PAGE) || command.starts_with(FILL)
}

pub(super) fn check(cx: &mut Context<'_>, operations: &[Operation]) {
    check_kept_keys(cx, operations);
    // The memory for keys is a further limit, a lost disk can bring evicted keys back, and such a flush looks like an eviction.
    let is_excused = cx.plan.storage.full_memory.is_some()
        || cx.plan.steps.iter().any(|step| matches!(step.act, Action::Fault(Fault::MemoryFull { .. })))
        || !Losses::of_cluster(cx).is_empty()
        || cx.plan.has_serial_clients(&[SerialKind::FlushingTransactions]);
    if cx.plan.cluster.keyspaces.iter().any(|space| space.keys_max.is_some()) && !is_excused {
        check_sizes(cx);
    }
}

/// J13. A runner may not know the latest quota yet, so any of the run justifies an eviction.
fn check_sizes(cx: &mut Context<'_>) {
    let keyspace = cx.cluster.serial_keyspace().1;
    let keyspaces = cx.topologies().by_epoch().values().filter_map(|it| it.keyspace(keyspace));
    let quotas: Vec<u64> = keyspaces.map(|it| it.policy().keys_max).collect();
    let journals = &cx.cluster.invariants().journals;
    let (mut keys, mut counts) = (BTreeMap::<&Bytes, (Timestamp, Written)>::new(), [0; 2]);
    for (stamp, writes) in &journals.commits {
        keys.retain(|_, (written, _)| !journals.has_flushed_between(*written, *stamp));
        let pages = writes.iter().filter(|(key, _)| key.starts_with(b"page-") && keys.contains_key(key));
        let evicted = pages.filter(|(_, it)| **it == Written::Deleted).count() as u64;
        if evicted > 0 {
            let left = keys.len() as u64 - evicted;
            let permanent = keys.values().filter(|(_, it)| *it == Written::Permanent).count() as u64;
            let is_out_of_reach = |max: &u64| permanent > max * 89 / 100;
            let least =
                |max: &u64| max * if is_out_of_reach(&(max + EXPIRED_KEYS_MAX)) { 99 } else { 89 } / 100;
            if quotas.iter().all(|max| left + EXPIRED_KEYS_MAX < least(max)) {
                return cx.fail(format!(
                    "the commit {stamp:?} evicts {evicted} keys and leaves {left}, of which {permanent} never expire (J13)"
                ));
            }
            counts[usize::from(quotas.iter().all(is_out_of_reach))] += 1;
        }
        keys.extend(writes.iter().map(|(key, written)| (key, (*stamp, *written))));
        keys.retain(|_, (_, written)| *written != Written::Deleted);
    }
    cx.add("eviction checked", counts[0]);
    cx.add("eviction beside permanent keys checked", counts[1]);
}

/// J12.
fn check_kept_keys(cx: &mut Context<'_>, operations: &[Operation]) {
    let flushes: Vec<_> = operations.iter().filter(|it| it.program.is_flush()).map(time_of_effect).collect();
    let mut records = None;
    for write in operations.iter().filter(|it| is_kept(it) && matches!(it.outcome, Outcome::Ran(..))) {
        let (key, values) =
            (write.program.words()[1], records.get_or_insert_with(|| Records::of_cluster(cx).values()));
        cx.count("key without an expiry checked beside evictions");
        if !values.contains_key(key.as_bytes())
            && !flushes.iter().any(|it| it.overlaps(Span::since(write.sent.0)))
        {
            return cx.fail(format!(
                "{key} is gone, although #{} has written it without an expiry (J12)",
                write.id
            ));
        }
    }
}

fn is_kept(operation: &Operation) -> bool {
    operation.program.commands[0].strip_prefix(SET_PAGE).is_some_and(|rest| rest.ends_with("kept"))
}
