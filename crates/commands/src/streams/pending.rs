//! Lists and acknowledges the entries that a group has delivered.

use quorate_wire::Reply;

use super::id::Id;
use super::layout::{Stream, first, last};
use super::removal::parse_ids;
use super::{Budget, at_least_zero, bulk, change, existing_group, name, now_ms, open};
use crate::args::{Args, SYNTAX_ERROR};
use crate::collections::Outcome;
use crate::database::Database;
use crate::tree::SortedMap;

pub(super) fn acknowledge(args: &Args<'_>, database: &mut Database) -> Outcome {
    let group = name(args, 2)?;
    change(database, args.at(1), |stream| {
        let ids = if stream.group(group).is_some() { parse_ids(args.skip(3))? } else { Vec::new() };
        Ok(Reply::count(ids.into_iter().filter(|id| stream.remove_pending(group, *id)).count()))
    })
}

/// `XPENDING`.
pub(super) fn list(args: &Args<'_>, database: &mut Database) -> Outcome {
    let (min_idle_ms, at) = match args.len() {
        3 => {
            let group = existing_group(args, database)?;
            return summary(&open(database, args.at(1))?, group);
        }
        6..=9 if args.is(3, "IDLE") => (at_least_zero(args.number(4)?), 5),
        6..=9 => (0, 3),
        _ => return Err(SYNTAX_ERROR.into()),
    };
    if args.len() < at + 3 {
        return Err(SYNTAX_ERROR.into());
    }
    let count = at_least_zero(args.number(at + 2)?);
    let ids = Id::parse_range(args.at(at), args.at(at + 1))?;
    let consumer = (at + 3 < args.len()).then(|| name(args, at + 3)).transpose()?;
    let (group, now_ms) = (existing_group(args, database)?, now_ms(database));
    let stream = open(database, args.at(1))?;
    let positions = stream.pending_positions(group, consumer, ids);
    let pending = stream.pending(group, if min_idle_ms == 0 { first(positions, count) } else { positions });
    let idle = pending.filter(|(_, delivery)| delivery.idle_ms(now_ms) >= min_idle_ms);
    Budget::new(&stream.0.run).array(idle.take(count.try_into().unwrap_or(usize::MAX)).map(
        |(id, delivery)| {
            let [idle_ms, count] = [delivery.idle_ms(now_ms), delivery.count].map(Reply::count);
            Reply::Array(vec![id.reply(), bulk(delivery.consumer), idle_ms, count])
        },
    ))
}

fn summary(stream: &Stream<&SortedMap>, group: &[u8]) -> Outcome {
    let all = stream.pending_positions(group, None, Id::ALL);
    if all.is_empty() {
        return Ok(Reply::Array(vec![Reply::Integer(0), Reply::Null, Reply::Null, Reply::NullArray]));
    }
    let id_at = |end| stream.pending(group, end).next().map_or(Reply::Null, |(id, _)| id.reply());
    let counts = stream.consumers(group).filter_map(|(consumer, _)| {
        let count = stream.pending_positions(group, Some(consumer), Id::ALL).len();
        (count > 0).then(|| Reply::Array(vec![bulk(consumer), Reply::Bulk(count.to_string().into())]))
    });
    let counts = Budget::new(&stream.0.run).array(counts)?;
    Ok(Reply::Array(vec![Reply::count(all.len()), id_at(first(all.clone(), 1)), id_at(last(all, 1)), counts]))
}
