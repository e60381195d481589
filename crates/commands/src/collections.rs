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
use quorate_types::Limit;
use quorate_types::collection::{Builder, Element, Kind, score_text, type_name};
use quorate_wire::{ExpiryRequest, Reply, Writes};

use crate::args::{Args, SYNTAX_ERROR};
use crate::chunks::Chunks;
use crate::database::Database;
use crate::err;
use crate::error::{Code, Error};
use crate::members::Members;
use crate::state::KeyState;
use crate::statement::{Parsed, Part, Statement};
use crate::tree::{Direction, Purpose};

pub(crate) mod algebra;
pub(crate) mod geo;
pub(crate) mod hashes;
pub(crate) mod lists;
mod named;
pub(crate) mod pops;
mod random;
mod ranges;
pub(crate) mod scan;
pub(crate) mod sets;
pub(crate) mod sort;
pub(crate) mod sorted_sets;

/// The limit for replies that can repeat an element, and so be larger than their collection.
pub(crate) const REPLY_BYTES_MAX: usize = 32 << 20;
/// What each element adds to the size of a reply besides its bytes.
const REPLY_ELEMENT_BYTES: usize = 32;
/// The reply to a command that asks for too many repeated elements.
pub const REPLY_TOO_LARGE: Error = Error::fixed(
    Code::Unsupported,
    "the reply would exceed 32 MiB (collection_reply_bytes_max): request fewer elements",
)
.with_limit(Limit::CollectionReplyBytes)
.aborting();

/// A reply or an error. After an error nothing was written.
pub(crate) type Outcome = Result<Reply, Error>;

pub(crate) fn read(args: &Args<'_>, run: fn(&Args<'_>, &KeyState) -> Outcome) -> Parsed {
    let args = args.owned();
    Ok(Statement::read(Part::Value, move |key| run(&args.args(), key)))
}

pub(crate) fn write(args: &Args<'_>, run: fn(&Args<'_>, &mut KeyState) -> Outcome) -> Parsed {
    let args = args.owned();
    Ok(Statement::write(move |key| run(&args.args(), key)))
}

/// A write that often finds nothing to do.
fn removal(args: &Args<'_>, run: fn(&Args<'_>, &mut KeyState) -> Outcome) -> Parsed {
    let args = args.owned();
    Ok(Statement::removal(move |key| run(&args.args(), key)))
}

/// A command that runs only in a program on any keys, whatever its keys are.
pub(crate) fn serial(
    args: &Args<'_>,
    writes: Writes,
    run: impl Fn(&Args<'_>, &mut Database) -> Outcome + Send + Sync + 'static,
) -> Parsed {
    let (name, args) = (name_of(args), args.owned());
    Ok(Statement::across(name, writes, move |database| run(&args.args(), database)))
}

/// The name of the command in capitals.
fn name_of(args: &Args<'_>) -> String {
    args.text(0).to_ascii_uppercase()
}

/// Whether the arguments at `positions` all name the same key.
pub(crate) fn is_one_key(args: &Args<'_>, mut positions: Range<usize>) -> bool {
    let first = args.at(positions.start);
    positions.all(|at| args.at(at) == first)
}

/// The kind of the collection in `key`, if it has one.
fn kind_of(key: &KeyState) -> Option<Kind> {
    Kind::from_name(type_name(key.bytes()))
}

/// A result that no longer borrows from the keys that it was computed from.
enum Encoded {
    Empty,
    Collection { len: usize, value: Bytes },
    TooLarge,
}

/// Encodes `elements`, which are in the order of `kind`. It stops reading them at `bytes_max`.
fn encode_result<'a>(
    kind: Kind,
    elements: impl IntoIterator<Item = Element<'a>>,
    bytes_max: usize,
) -> Encoded {
    let (mut builder, mut bytes_min) = (Builder::with_capacity(kind, 0), 0);
    for element in elements {
        bytes_min += 1 + element.member.len();
        if bytes_min > bytes_max {
            return Encoded::TooLarge;
        }
        builder.push(element);
    }
    match (builder.count(), builder.finish()) {
        (_, None) => Encoded::Empty,
        (len, Some(value)) if value.len() <= bytes_max => Encoded::Collection { len, value },
        _ => Encoded::TooLarge,
    }
}

/// Replaces `key` by a result, and replies with its length. An empty result deletes the key.
fn store(key: &mut KeyState, result: Encoded) -> Outcome {
    let (len, value) = match result {
        Encoded::TooLarge => return Err(key.refuse_collection()),
        Encoded::Collection { len, value } => (len, Some(value)),
        Encoded::Empty => (0, None),
    };
    if value.is_some() || key.value.is_some() {
        key.write(value, ExpiryRequest::KeyspaceDefault);
    }
    Ok(Reply::count(len))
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
    check_reply_of(key, elements().flatten().map(|element| element.value.len()))?;
    Ok(Reply::Array(elements().map(reply).collect()))
}

/// Checks a reply with elements of these `lengths`, before it is built. It stops reading them at the limit.
pub fn check_reply_size(lengths: impl Iterator<Item = usize>) -> Result<(), Error> {
    check_reply_within(REPLY_BYTES_MAX, lengths)
}

/// The same for a command on `key`, which may be part of a large run.
fn check_reply_of(key: &KeyState, lengths: impl Iterator<Item = usize>) -> Result<(), Error> {
    check_reply_within(key.bytes_max(REPLY_BYTES_MAX), lengths)
}

pub(crate) fn check_reply_within(
    bytes_max: usize,
    mut lengths: impl Iterator<Item = usize>,
) -> Result<(), Error> {
    let left = lengths.try_fold(bytes_max, |left, length| left.checked_sub(length + REPLY_ELEMENT_BYTES));
    left.map(drop).ok_or(REPLY_TOO_LARGE)
}

/// The most elements that the reply of a command on `key` can have.
fn reply_len_max(key: &KeyState) -> usize {
    key.bytes_max(REPLY_BYTES_MAX) / REPLY_ELEMENT_BYTES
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

/// The `count` elements nearest to `end`, in windows of growing size, so that a search which ends early reads few pages.
///
/// Each item is the positions of a window and its elements, both from front to back.
fn windows(
    collection: &Chunks,
    end: End,
    count: usize,
) -> impl Iterator<Item = (Range<usize>, impl Iterator<Item = Element<'_>>)> {
    const FIRST_LEN: usize = 16;
    const GROWTH: usize = 4;
    let next = move |last: &Range<usize>| Some(last.end..count.min(last.end.saturating_mul(GROWTH)));
    let all = std::iter::successors(Some(0..count.min(FIRST_LEN)), next);
    all.map_while(move |window| {
        let positions = end.locate(window, collection.len());
        let elements = collection.slice_for(positions.clone(), Purpose::Search);
        // Elements are missing if a page has not been read. The search may end in it, so later pages are not asked for yet.
        (!positions.is_empty() && elements.clone().count() == positions.len())
            .then_some((positions, elements))
    })
}

/// Removes up to `count` elements from `end`, and returns a reply for each.
fn pop<Item>(
    key: &mut KeyState,
    kind: Kind,
    (end, count): (End, usize),
    reply: fn(Element<'_>) -> Item,
) -> Result<Vec<Item>, Error> {
    let old = key.collection(kind)?;
    old.note_backlog(0..old.len(), if end == End::Front { Direction::Forward } else { Direction::Backward });
    let positions = end.locate(0..count.min(old.len()), old.len());
    let popped = end.collect(old.slice(positions.clone()).map(reply));
    if !popped.is_empty() {
        key.change(kind, |collection| collection.splice(positions, []))?;
    }
    Ok(popped)
}

/// The optional count after the key of a pop.
fn pop_count(args: &Args<'_>) -> Result<Option<usize>, &'static str> {
    match args.len() {
        2 => Ok(None),
        3 => at_least(0, args, 2).map(Some).ok_or("value is out of range, must be positive"),
        _ => Err(SYNTAX_ERROR),
    }
}

/// Argument `at`, if it is an integer of at least `min`.
fn at_least(min: i64, args: &Args<'_>, at: usize) -> Option<usize> {
    args.integer(at).filter(|number| *number >= min).map(magnitude)
}

/// Argument `at` as an integer whose sign is an option of its own.
fn signed_count(args: &Args<'_>, at: usize) -> Result<i64, Error> {
    match args.number(at)? {
        i64::MIN => Err(err!("value is out of range, value must between -{0} and {0}", i64::MAX)),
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

fn pair(element: Element<'_>) -> Reply {
    Reply::Array(vec![member(element), score(element)])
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
mod several_keys_tests;
#[cfg(test)]
mod tests;
