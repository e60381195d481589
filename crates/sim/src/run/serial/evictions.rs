//! J12: a keyspace that evicts only keys with an expiry keeps a key that was written again without one.
//!
//! The other rules judge all other keys of such a keyspace as usual, and J3 finds the pages of a key that was evicted in part.

use super::history::{Operation, Outcome};
use super::notifications::time_of_effect;
use super::records::Records;
use crate::random::Stream;
use crate::run::context::Context;
use crate::run::timeline::Span;

/// How the commands of these clients begin. Only this module judges them.
pub(super) const SET_PAGE: &str = "SET page-";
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

pub(super) fn check(cx: &mut Context<'_>, operations: &[Operation]) {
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
