//! Deletes entries by their ids.

use quorate_wire::Reply;

use super::id::Id;
use super::layout::Stream;
use super::{Budget, change, name};
use crate::args::{Args, SYNTAX_ERROR};
use crate::collections::Outcome;
use crate::database::Database;
use crate::error::Error;
use crate::spec::Called;
use crate::tree::SortedMap;

const NOT_FOUND: Reply = Reply::Integer(-1);
const DELETED: Reply = Reply::Integer(1);
const STILL_NEEDED: Reply = Reply::Integer(2);

/// The event of `XDELEX` and `XACKDEL`, which may change a stream without deleting an entry.
pub(super) fn event(called: &Called<'_>) -> Option<&'static str> {
    matches!(called.reply, Some(Reply::Array(results)) if results.contains(&DELETED)).then_some("xdel")
}

/// All arguments as ids. They are parsed before anything is written.
pub(super) fn parse_ids(args: Args<'_>) -> Result<Vec<Id>, &'static str> {
    args.iter().map(Id::parse).collect()
}

pub(super) fn delete(args: &Args<'_>, database: &mut Database) -> Outcome {
    change(database, args.at(1), |stream| {
        let ids = if stream.exists() { parse_ids(args.skip(2))? } else { Vec::new() };
        Ok(Reply::count(ids.into_iter().filter(|id| stream.remove_entry(*id)).count()))
    })
}

/// What a deletion does about the groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Policy {
    /// The entry stays pending.
    KeepPending,
    /// It is no longer pending in any group.
    RemovePending,
    /// It is deleted only if all groups have read and acknowledged it.
    OnlyAcknowledged,
}

impl Policy {
    /// Parses the options from argument `at` on, and returns the ids too.
    fn parse<'a>(args: &Args<'a>, mut at: usize) -> Result<(Policy, Args<'a>), &'static str> {
        const WORDS: [(&str, Policy); 3] = [
            ("KEEPREF", Policy::KeepPending),
            ("DELREF", Policy::RemovePending),
            ("ACKED", Policy::OnlyAcknowledged),
        ];
        let (mut policy, mut ids) = (None, None);
        while at < args.len() {
            if let (None, Some((_, named))) = (policy, WORDS.iter().find(|(word, _)| args.is(at, word))) {
                (policy, at) = (Some(*named), at + 1);
            } else if args.is(at, "IDS") && at + 1 < args.len() {
                let count = args.integer(at + 1).and_then(|count| usize::try_from(count).ok());
                let count =
                    count.filter(|count| *count > 0).ok_or("Number of IDs must be a positive integer")?;
                if count > args.len() - at - 2 {
                    return Err("The `numids` parameter must match the number of arguments");
                }
                (ids, at) = (Some(args.skip(at + 2).upto(count)), at + 2 + count);
            } else {
                return Err(SYNTAX_ERROR);
            }
        }
        Ok((policy.unwrap_or(Policy::KeepPending), ids.ok_or("IDS option is required")?))
    }

    /// Prepares the groups for the deletion of `id`, and returns whether it may be deleted.
    fn release(
        self,
        stream: &mut Stream<&mut SortedMap>,
        id: Id,
        budget: &mut Budget,
    ) -> Result<bool, Error> {
        if self == Policy::KeepPending {
            return Ok(true);
        }
        let (mut pending_in, mut is_unread) = (Vec::new(), false);
        for (group, progress) in stream.groups() {
            budget.charge(group.len())?;
            is_unread |= progress.last_delivered_id < id;
            pending_in.extend(stream.delivery(group, id).map(|_| group.to_vec()));
        }
        if self == Policy::OnlyAcknowledged {
            return Ok(!is_unread && pending_in.is_empty());
        }
        for group in pending_in {
            stream.remove_pending(&group, id);
        }
        Ok(true)
    }
}

/// `XDELEX`.
pub(super) fn delete_each(args: &Args<'_>, database: &mut Database) -> Outcome {
    change(database, args.at(1), |stream| {
        let ((policy, ids), mut budget) = (Policy::parse(args, 2)?, Budget::new(&stream.0.run));
        if !stream.exists() {
            return Ok(Reply::Array(vec![NOT_FOUND; ids.len()]));
        }
        let delete = |id| {
            if !policy.release(stream, id, &mut budget)? {
                return Ok(STILL_NEEDED);
            }
            Ok(if stream.remove_entry(id) { DELETED } else { NOT_FOUND })
        };
        parse_ids(ids)?.into_iter().map(delete).collect::<Result<_, _>>().map(Reply::Array)
    })
}

/// `XACKDEL`.
pub(super) fn acknowledge_and_delete(args: &Args<'_>, database: &mut Database) -> Outcome {
    let group = name(args, 2)?;
    change(database, args.at(1), |stream| {
        let ((policy, ids), mut budget) = (Policy::parse(args, 3)?, Budget::new(&stream.0.run));
        if stream.group(group).is_none() {
            return Ok(Reply::Array(vec![NOT_FOUND; ids.len()]));
        }
        let delete = |id| {
            if !stream.remove_pending(group, id) {
                return Ok(NOT_FOUND);
            }
            if !policy.release(stream, id, &mut budget)? {
                return Ok(STILL_NEEDED);
            }
            stream.remove_entry(id);
            Ok(DELETED)
        };
        parse_ids(ids)?.into_iter().map(delete).collect::<Result<_, _>>().map(Reply::Array)
    })
}
