//! Pops that choose among several keys, move the element to another list, or wait for one.

use std::ops::Range;

use quorate_types::collection::Kind::{self, List, SortedSet};
use quorate_types::collection::{Element, type_name};
use quorate_wire::{Blocked, Reply, Writes};

use super::End::{self, Back, Front};
use super::{Outcome, at_least, bulk, is_one_key, member, name_of, pair, pop};
use crate::args::{Args, SYNTAX_ERROR};
use crate::database::Database;
use crate::error::Code;
use crate::spec::{Called, Spec};
use crate::state::KeyState;
use crate::statement::{Context, Parse, Parsed, Statement};

pub(crate) const COMMANDS: &[Spec<Parse>] = crate::commands! {
    "blmove" 6 Write READ_WRITE TWO List [Blocks, Drains] "6.2.0" await_move; event ListMove, import MOVES;
        "BLMOVE source destination LEFT|RIGHT LEFT|RIGHT timeout"
        "LMOVE that waits for an element. Needs a serial keyspace.";
    "blmpop" -5 Write READ_WRITE COUNTED_BY_SECOND List [Blocks, Drains] "7.0.0" |args, context| await_many(args, context, List); event Chosen('l', event_of_end), import EDITS;
        "BLMPOP timeout numkeys key [key ...] LEFT|RIGHT [COUNT count]"
        "LMPOP that waits for an element. Needs a serial keyspace.";
    "blpop" -3 Write READ_WRITE ALL_BUT_LAST List [Blocks, Drains] "2.0.0" |args, context| await_one(args, context, List, Front); event Named('l', "lpop"), import EDITS;
        "BLPOP key [key ...] timeout"
        "Removes the first element of the first list that has one, or waits for one. Needs a serial keyspace.";
    "brpop" -3 Write READ_WRITE ALL_BUT_LAST List [Blocks, Drains] "2.0.0" |args, context| await_one(args, context, List, Back); event Named('l', "rpop"), import EDITS;
        "BRPOP key [key ...] timeout"
        "Removes the last element of the first list that has one, or waits for one. Needs a serial keyspace.";
    "brpoplpush" 4 Write READ_WRITE TWO List [Blocks, Drains] "2.2.0" await_move; event ListMove, import MOVES;
        "BRPOPLPUSH source destination timeout"
        "RPOPLPUSH that waits for an element. Needs a serial keyspace.";
    "bzmpop" -5 Write READ_WRITE COUNTED_BY_SECOND SortedSet [Blocks, Drains] "7.0.0" |args, context| await_many(args, context, SortedSet); event Chosen('z', event_of_end), import EDITS;
        "BZMPOP timeout numkeys key [key ...] MIN|MAX [COUNT count]"
        "ZMPOP that waits for a member. Needs a serial keyspace.";
    "bzpopmax" -3 Write READ_WRITE ALL_BUT_LAST SortedSet [Blocks, Drains] "5.0.0" |args, context| await_one(args, context, SortedSet, Back); event Named('z', "zpopmax"), import EDITS;
        "BZPOPMAX key [key ...] timeout"
        "Removes the highest member of the first sorted set that has one, or waits for one. Needs a serial keyspace.";
    "bzpopmin" -3 Write READ_WRITE ALL_BUT_LAST SortedSet [Blocks, Drains] "5.0.0" |args, context| await_one(args, context, SortedSet, Front); event Named('z', "zpopmin"), import EDITS;
        "BZPOPMIN key [key ...] timeout"
        "Removes the lowest member of the first sorted set that has one, or waits for one. Needs a serial keyspace.";
    "lmove" 5 Write READ_WRITE TWO List [Drains] "6.2.0" |args, _| move_now(args, "LMOVE on several keys"); event ListMove, import MOVES;
        "LMOVE source destination LEFT|RIGHT LEFT|RIGHT"
        "Moves an element from an end of a list to an end of a list, and returns it.";
    "lmpop" -4 Write READ_WRITE COUNTED List [Drains] "7.0.0" |args, _| pop_now(args, List, "LMPOP on several keys"); event Chosen('l', event_of_end), import EDITS;
        "LMPOP numkeys key [key ...] LEFT|RIGHT [COUNT count]"
        "Removes elements from the first list that has some, and returns them with its key.";
    "rpoplpush" 3 Write READ_WRITE TWO List [Drains] "1.2.0" |args, _| move_now(args, "RPOPLPUSH on several keys"); event ListMove, import MOVES;
        "RPOPLPUSH source destination"
        "LMOVE with RIGHT and LEFT.";
    "zmpop" -4 Write READ_WRITE COUNTED SortedSet [Drains] "7.0.0" |args, _| pop_now(args, SortedSet, "ZMPOP on several keys"); event Chosen('z', event_of_end), import EDITS;
        "ZMPOP numkeys key [key ...] MIN|MAX [COUNT count]"
        "Removes members from the first sorted set that has some, and returns them with its key.";
};

const LIST_ENDS: [&str; 2] = ["LEFT", "RIGHT"];

/// A pop from the first of some keys that has elements.
#[derive(Clone, Debug)]
struct Pop {
    kind: Kind,
    /// The positions of the keys among the arguments.
    keys: Range<usize>,
    end: End,
    /// Without a count, it takes one element, and its reply is a flat array.
    count: Option<usize>,
}

impl Pop {
    /// The arguments of `LMPOP` and its relatives, which have the number of keys at `numkeys_at`.
    fn parse(args: &Args<'_>, kind: Kind, numkeys_at: usize) -> Result<Pop, &'static str> {
        let keys = at_least(1, args, numkeys_at).ok_or("numkeys should be greater than 0")?;
        let at = keys.checked_add(numkeys_at + 1).filter(|at| *at < args.len()).ok_or(SYNTAX_ERROR)?;
        let end = End::parse(args, at, if kind == List { LIST_ENDS } else { ["MIN", "MAX"] })?;
        let (count, used) = if args.len() > at + 2 && args.is(at + 1, "COUNT") {
            (at_least(1, args, at + 2).ok_or("count should be greater than 0")?, at + 3)
        } else {
            (1, at + 1)
        };
        if args.len() > used {
            return Err(SYNTAX_ERROR);
        }
        Ok(Pop { kind, keys: numkeys_at + 1..at, end, count: Some(count) })
    }

    fn run(&self, args: &Args<'_>, database: &mut Database) -> Outcome {
        let names = self.keys.clone().map(|at| args.at(at));
        let first = database.keys(names)?.iter().position(|key| key.value.is_some());
        let name = args.at(self.keys.start + first.unwrap_or(0));
        self.run_on(name, database.key(name)?)
    }

    fn run_on(&self, name: &[u8], key: &mut KeyState) -> Outcome {
        let reply = if self.kind == List { member } else { pair };
        let mut popped = pop(key, self.kind, (self.end, self.count.unwrap_or(1)), reply)?;
        if popped.is_empty() {
            return Ok(Reply::NullArray);
        }
        if self.count.is_some() {
            popped = vec![Reply::Array(popped)];
        } else if let [Reply::Array(member_and_score)] = &mut popped[..] {
            popped = std::mem::take(member_and_score);
        }
        popped.insert(0, bulk(name));
        Ok(Reply::Array(popped))
    }
}

/// `LMPOP` and `ZMPOP`.
fn pop_now(args: &Args<'_>, kind: Kind, on_several_keys: &'static str) -> Parsed {
    let pop = Pop::parse(args, kind, 1)?;
    let (has_one_key, args) = (is_one_key(args, pop.keys.clone()), args.owned());
    Ok(if has_one_key {
        Statement::removal(move |key| pop.run_on(args.args().at(2), key))
    } else {
        Statement::across(on_several_keys, Writes::Sometimes, move |database| pop.run(&args.args(), database))
    })
}

/// The event of `LMPOP` and its relatives, which name their end after the keys.
fn event_of_end(called: &Called<'_>) -> Option<&'static str> {
    let events = [("LEFT", "lpop"), ("RIGHT", "rpop"), ("MIN", "zpopmin"), ("MAX", "zpopmax")];
    events.into_iter().find_map(|(end, event)| called.args.is(called.last_key + 1, end).then_some(event))
}

/// `BLPOP`, `BRPOP`, `BZPOPMIN` and `BZPOPMAX`.
fn await_one(args: &Args<'_>, context: Context, kind: Kind, end: End) -> Parsed {
    let pop = Pop { kind, keys: 1..args.len() - 1, end, count: None };
    let timeout_ms = timeout_ms(args.at(args.len() - 1), context)?;
    blocking(args, kind, pop.keys.clone(), timeout_ms, move |args, database| pop.run(args, database))
}

/// `BLMPOP` and `BZMPOP`.
fn await_many(args: &Args<'_>, context: Context, kind: Kind) -> Parsed {
    let (pop, timeout_ms) = (Pop::parse(args, kind, 2)?, timeout_ms(args.at(1), context)?);
    blocking(args, kind, pop.keys.clone(), timeout_ms, move |args, database| pop.run(args, database))
}

/// A move of one element from an end of a list to an end of a list.
#[derive(Clone, Copy, Debug)]
struct Move {
    from: End,
    to: End,
}

impl Move {
    fn parse(args: &Args<'_>) -> Result<Move, &'static str> {
        // `RPOPLPUSH` and `BRPOPLPUSH` name no ends.
        if args.len() < 5 {
            return Ok(Move { from: Back, to: Front });
        }
        Ok(Move { from: End::parse(args, 3, LIST_ENDS)?, to: End::parse(args, 4, LIST_ENDS)? })
    }

    fn run(self, args: &Args<'_>, database: &mut Database) -> Outcome {
        let (source, destination) = (args.at(1), args.at(2));
        if source == destination {
            return self.rotate(database.key(source)?);
        }
        let lists = database.keys([source, destination].into_iter())?;
        if lists[0].collection(List)?.is_empty() {
            return Ok(Reply::Null);
        }
        lists[1].collection(List)?;
        let popped = pop(database.key(source)?, List, (self.from, 1), |element| element.member.to_vec())?;
        let moved = popped.into_iter().next().unwrap_or_default();
        let key = database.key(destination)?;
        key.change(List, |list| list.splice(self.to.locate(0..0, list.len()), [Element::new(&moved)]))?;
        Ok(Reply::Bulk(moved.into()))
    }

    /// A move within one list is one write, so a list of one element keeps its expiry.
    fn rotate(self, key: &mut KeyState) -> Outcome {
        let list = key.collection(List)?;
        if list.is_empty() {
            return Ok(Reply::Null);
        }
        let taken = self.from.locate(0..1, list.len());
        let moved =
            list.slice(taken.clone()).next().map(|element| element.member.to_vec()).unwrap_or_default();
        key.change(List, |list| {
            list.splice(taken, []);
            list.splice(self.to.locate(0..0, list.len()), [Element::new(&moved)]);
        })?;
        Ok(Reply::Bulk(moved.into()))
    }
}

/// `LMOVE` and `RPOPLPUSH`.
fn move_now(args: &Args<'_>, on_several_keys: &'static str) -> Parsed {
    let ends = Move::parse(args)?;
    if is_one_key(args, 1..3) {
        return Ok(Statement::removal(move |key| ends.rotate(key)));
    }
    let args = args.owned();
    Ok(Statement::across(on_several_keys, Writes::Sometimes, move |database| {
        ends.run(&args.args(), database)
    }))
}

/// `BLMOVE` and `BRPOPLPUSH`.
fn await_move(args: &Args<'_>, context: Context) -> Parsed {
    let (ends, timeout_ms) = (Move::parse(args)?, timeout_ms(args.at(args.len() - 1), context)?);
    blocking(args, List, 1..2, timeout_ms, move |args, database| ends.run(args, database))
}

/// A command that waits for a write of the arguments at `keys` if its `attempt` returns nil.
///
/// If one of those keys has another type and none is of `kind`, the command is blocked with the error as its reply. Only its sender
/// knows whether it has waited before: then it goes on waiting, as in Redis, and otherwise it gets the error at once.
fn blocking(
    args: &Args<'_>,
    kind: Kind,
    keys: Range<usize>,
    timeout_ms: u64,
    attempt: impl Fn(&Args<'_>, &mut Database) -> Outcome + Send + Sync + 'static,
) -> Parsed {
    let (name, args) = (name_of(args), args.owned());
    Ok(Statement::blocking(name, Writes::Sometimes, move |database| {
        let outcome = attempt(&args.args(), database);
        let is_of_kind =
            |key: &&KeyState| key.value.as_deref().is_some_and(|value| type_name(value) == kind.name());
        let reply = match &outcome {
            Ok(Reply::Null | Reply::NullArray) => Reply::NullArray,
            Err(error)
                if error.code == Code::WrongType
                    && !database.keys(keys.clone().map(|at| args.args().at(at)))?.iter().any(is_of_kind) =>
            {
                error.clone().into()
            }
            _ => return outcome,
        };
        let mut names: Vec<_> = keys.clone().map(|at| args.args().bytes(at)).collect();
        names.sort_unstable();
        names.dedup();
        database.block(Blocked::pop(names, timeout_ms, reply));
        outcome
    }))
}

/// A timeout in seconds. It is rounded up, because 0 means no timeout.
fn timeout_ms(text: &[u8], context: Context) -> Result<u64, &'static str> {
    let seconds = str::from_utf8(text).ok().and_then(|text| text.parse::<f64>().ok());
    let seconds = seconds.filter(|it| !it.is_nan()).ok_or("timeout is not a float or out of range")?;
    let ms = (seconds * 1_000.0).ceil();
    if ms < 0.0 {
        return Err("timeout is negative");
    }
    let ends_in_time = |ms: &u64| i64::try_from(ms.saturating_add(context.wall_ms)).is_ok();
    Some(ms as u64).filter(ends_in_time).ok_or("timeout is out of range")
}
