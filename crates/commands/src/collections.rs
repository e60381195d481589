//! What the commands on hashes, sets, sorted sets and lists have in common.
//!
//! A command works on the encoded elements in [`Chunks`]. A read scans them, and a write copies the unchanged parts around the
//! elements that it changes. Several members are looked up through [`Members`], so a single command with `m` arguments on `n`
//! elements takes O(n + m).
//! Only the members that are written to a set or sorted set are sorted, and their number is bounded by the size of a value.
//!
//! These commands check their arguments when they run, because Redis reports some faults only if the key exists.

use std::ops::Range;

use bytes::Bytes;
use quorate_types::collection::{Element, Kind, score_text};
use quorate_wire::Reply;

use crate::args::{Args, SYNTAX_ERROR, unsupported};
use crate::chunks::Chunks;
use crate::members::Members;
use crate::state::KeyState;
use crate::statement::{Parsed, Part, Statement};

pub(crate) mod hashes;
pub(crate) mod lists;
mod named;
mod random;
mod ranges;
pub(crate) mod scan;
pub(crate) mod sets;
pub(crate) mod sort;
pub(crate) mod sorted_sets;

/// The limit for replies that can repeat an element, and so be larger than their collection.
const REPLY_BYTES_MAX: usize = 32 << 20;
/// What each element adds to the size of a reply besides its bytes.
const REPLY_ELEMENT_BYTES: usize = 32;
/// The reply to a command that asks for too many repeated elements.
pub const REPLY_TOO_LARGE: &str =
    "UNSUPPORTED the reply would exceed 32 MiB (collection_reply_bytes_max): request fewer elements";

/// A reply, or the text of an error. After an error nothing was written.
pub(crate) type Outcome = Result<Reply, String>;

pub(crate) fn read(args: &Args<'_>, run: fn(&Args<'_>, &KeyState) -> Outcome) -> Parsed {
    let args = args.owned();
    Ok(Statement::read(Part::Value, move |key| run(&args.args(), key)))
}

fn write(args: &Args<'_>, run: fn(&Args<'_>, &mut KeyState) -> Outcome) -> Parsed {
    let args = args.owned();
    Ok(Statement::write(move |key| run(&args.args(), key)))
}

/// A write that often finds nothing to do.
fn removal(args: &Args<'_>, run: fn(&Args<'_>, &mut KeyState) -> Outcome) -> Parsed {
    let args = args.owned();
    Ok(Statement::removal(move |key| run(&args.args(), key)))
}

/// Refuses the command unless the arguments at `positions` all name the same key.
fn check_one_key(args: &Args<'_>, mut positions: Range<usize>) -> Result<(), String> {
    let first = args.at(positions.start);
    if positions.all(|at| args.at(at) == first) {
        return Ok(());
    }
    let what = format!("{} on several keys", args.text(0).to_uppercase());
    Err(unsupported(&what, "each key has its own replicas. Use one command for each key"))
}

fn length(kind: Kind) -> Parsed {
    Ok(Statement::read(Part::Value, move |key| Ok(Reply::count(key.collection(kind)?.len()))))
}

/// `HMGET`, `SMISMEMBER` and `ZMSCORE`: one reply for each member in the arguments.
fn reply_for_each(
    args: &Args<'_>,
    key: &KeyState,
    kind: Kind,
    reply: fn(Option<Element<'_>>) -> Reply,
) -> Outcome {
    let found = Members::found(key, key.collection(kind)?, args.skip(2).iter());
    let elements = || args.skip(2).iter().map(|member| found.get(member));
    check_reply_size(elements().flatten().map(|element| element.value.len()))?;
    Ok(Reply::Array(elements().map(reply).collect()))
}

/// Checks a reply with elements of these `lengths`, before it is built. It stops reading them at the limit.
pub fn check_reply_size(mut lengths: impl Iterator<Item = usize>) -> Result<(), &'static str> {
    let left =
        lengths.try_fold(REPLY_BYTES_MAX, |left, length| left.checked_sub(length + REPLY_ELEMENT_BYTES));
    left.map(drop).ok_or(REPLY_TOO_LARGE)
}

/// False if no collection with all `elements` can be stored in `key`. It tells so before any of them is copied.
fn may_fit<'a>(key: &KeyState, elements: impl Iterator<Item = Element<'a>>) -> bool {
    elements.map(|element| 1 + element.member.len() + element.value.len()).sum::<usize>()
        <= key.collection_bytes_max()
}

/// `HDEL`, `SREM` and `ZREM`.
fn remove_members(args: &Args<'_>, key: &mut KeyState, kind: Kind) -> Outcome {
    let named = Members::candidates(key, key.collection(kind)?, args.skip(2).iter());
    key.change(kind, |collection| collection.remove_members(&named)).map(Reply::count)
}

/// The positions from `start` to `stop` inclusive that exist among `len`. Negative numbers count from the end.
fn positions(start: i64, stop: i64, len: usize) -> Range<usize> {
    let len = (len as u64).cast_signed();
    let absolute = |index: i64| if index < 0 { len + index } else { index };
    let start = absolute(start).clamp(0, len);
    start as usize..absolute(stop).saturating_add(1).clamp(start, len) as usize
}

/// An end of a list or sorted set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Front,
    Back,
}

impl End {
    /// The end that argument `at` names.
    fn parse(args: &Args<'_>, at: usize, [front, back]: [&str; 2]) -> Result<End, &'static str> {
        args.is(at, front)
            .then_some(End::Front)
            .or(args.is(at, back).then_some(End::Back))
            .ok_or(SYNTAX_ERROR)
    }

    /// Converts `positions` among `len` that count from this end into positions that count from the front.
    fn locate(self, positions: Range<usize>, len: usize) -> Range<usize> {
        match self {
            End::Front => positions,
            End::Back => len - positions.end..len - positions.start,
        }
    }

    /// Collects `items` in their order from this end.
    fn collect<Item>(self, items: impl Iterator<Item = Item>) -> Vec<Item> {
        let mut items: Vec<_> = items.collect();
        if self == End::Back {
            items.reverse();
        }
        items
    }
}

/// Removes up to `count` elements from `end`, and returns a reply for each.
fn pop<Item>(
    key: &mut KeyState,
    kind: Kind,
    (end, count): (End, usize),
    reply: fn(Element<'_>) -> Item,
) -> Result<Vec<Item>, String> {
    let old = key.collection(kind)?;
    let positions = end.locate(0..count.min(old.len()), old.len());
    let popped = end.collect(old.slice(positions.clone()).map(reply));
    if !popped.is_empty() {
        key.change(kind, |collection| collection.splice(positions, []))?;
    }
    Ok(popped)
}

/// `LMPOP` and `ZMPOP`.
fn pop_named(args: &Args<'_>, kind: Kind, ends: [&str; 2], reply: fn(Element<'_>) -> Reply) -> Parsed {
    let keys = at_least(1, args, 1).ok_or("ERR numkeys should be greater than 0")?;
    let at = keys.checked_add(2).filter(|at| *at < args.len()).ok_or(SYNTAX_ERROR)?;
    let end = End::parse(args, at, ends)?;
    let (count, used) = if args.len() > at + 2 && args.is(at + 1, "COUNT") {
        (at_least(1, args, at + 2).ok_or("ERR count should be greater than 0")?, at + 3)
    } else {
        (1, at + 1)
    };
    if args.len() > used {
        return Err(SYNTAX_ERROR.into());
    }
    check_one_key(args, 2..at)?;
    let name = bulk(args.at(2));
    Ok(Statement::removal(move |key| {
        let popped = pop(key, kind, (end, count), reply)?;
        Ok(if popped.is_empty() {
            Reply::NullArray
        } else {
            Reply::Array(vec![name.clone(), Reply::Array(popped)])
        })
    }))
}

/// The optional count after the key of a pop.
fn pop_count(args: &Args<'_>) -> Result<Option<usize>, &'static str> {
    match args.len() {
        2 => Ok(None),
        3 => at_least(0, args, 2).map(Some).ok_or("ERR value is out of range, must be positive"),
        _ => Err(SYNTAX_ERROR),
    }
}

/// Argument `at`, if it is an integer of at least `min`.
fn at_least(min: i64, args: &Args<'_>, at: usize) -> Option<usize> {
    args.integer(at).filter(|number| *number >= min).map(magnitude)
}

/// Argument `at` as an integer whose sign is an option of its own.
fn signed_count(args: &Args<'_>, at: usize) -> Result<i64, String> {
    match args.number(at)? {
        i64::MIN => Err(format!("ERR value is out of range, value must between -{0} and {0}", i64::MAX)),
        count => Ok(count),
    }
}

fn magnitude(number: i64) -> usize {
    number.unsigned_abs().try_into().unwrap_or(usize::MAX)
}

/// Copies, because a slice would keep a whole version of the collection in memory for each reply of a round.
fn bulk(bytes: &[u8]) -> Reply {
    Reply::Bulk(Bytes::copy_from_slice(bytes))
}

fn member(element: Element<'_>) -> Reply {
    bulk(element.member)
}

fn value(element: Element<'_>) -> Reply {
    bulk(element.value)
}

fn score(element: Element<'_>) -> Reply {
    Reply::Double(score_text(element.score).into())
}

fn with_value(element: Element<'_>) -> (Reply, Reply) {
    (member(element), value(element))
}

fn with_score(element: Element<'_>) -> (Reply, Reply) {
    (member(element), score(element))
}

fn presence(element: Option<Element<'_>>) -> Reply {
    Reply::Integer(element.is_some().into())
}

#[cfg(test)]
mod tests;
