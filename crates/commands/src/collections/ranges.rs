//! Ranges of a sorted set by rank, score or member, and the commands that return, count and remove them.

use std::ops::Range;

use quorate_types::collection::Element;
use quorate_types::collection::Kind::SortedSet;
use quorate_wire::Reply;

use super::{Chunks, End, Outcome, encode_result, member, positions, store, with_score};
use crate::args::{Args, SYNTAX_ERROR};
use crate::database::Database;
use crate::err;
use crate::error::Error;
use crate::state::KeyState;
use crate::tree::Direction;

/// What the bounds of a range are compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum By {
    Rank,
    Score,
    Member,
}

/// A point between the elements of a sorted set.
#[derive(Clone, Copy, Debug)]
pub(super) enum Bound<'a> {
    BeforeAll,
    AfterAll,
    BeforeScore(f64),
    AfterScore(f64),
    BeforeMember(&'a [u8]),
    AfterMember(&'a [u8]),
}

impl<'a> Bound<'a> {
    /// Parses the bound at the `side` of a range of scores or members.
    pub(super) fn parse(text: &'a [u8], by: By, side: End) -> Result<Bound<'a>, &'static str> {
        let exclusive = text.strip_prefix(b"(");
        let is_after = exclusive.is_some() == (side == End::Front);
        if by == By::Score {
            let score = lenient_float(exclusive.unwrap_or(text)).ok_or("min or max is not a float")?;
            return Ok(if is_after { Bound::AfterScore(score) } else { Bound::BeforeScore(score) });
        }
        match text {
            b"-" => Ok(Bound::BeforeAll),
            b"+" => Ok(Bound::AfterAll),
            [b'(' | b'[', member @ ..] if is_after => Ok(Bound::AfterMember(member)),
            [b'(' | b'[', member @ ..] => Ok(Bound::BeforeMember(member)),
            _ => Err("min or max not valid string range item"),
        }
    }

    pub(super) fn is_after(self, element: Element<'_>) -> bool {
        match self {
            Bound::BeforeAll => false,
            Bound::AfterAll => true,
            Bound::BeforeScore(score) => element.score < score,
            Bound::AfterScore(score) => element.score <= score,
            Bound::BeforeMember(member) => element.member < member,
            Bound::AfterMember(member) => element.member <= member,
        }
    }
}

/// A number as Redis reads it in a bound or in `SORT`: blanks may precede it, and an empty one is zero.
pub(super) fn lenient_float(text: &[u8]) -> Option<f64> {
    if text.is_empty() {
        return Some(0.0);
    }
    str::from_utf8(text.trim_ascii_start()).ok()?.parse().ok().filter(|number: &f64| !number.is_nan())
}

/// The sorted set, and the positions between the two bounds that follow the key. The first bound is the one nearer to `from`.
fn locate<'a>(
    args: &Args<'_>,
    key: &'a KeyState,
    by: By,
    from: End,
) -> Result<(&'a Chunks, Range<usize>), Error> {
    if by == By::Rank {
        let (start, stop, set) = (args.number(2)?, args.number(3)?, key.collection(SortedSet)?);
        return Ok((set, from.locate(positions(start, stop, set.len()), set.len())));
    }
    let (min, max) = if from == End::Front { (args.at(2), args.at(3)) } else { (args.at(3), args.at(2)) };
    let (min, max) = (Bound::parse(min, by, End::Front)?, Bound::parse(max, by, End::Back)?);
    let set = key.collection(SortedSet)?;
    Ok((set, set.between(|element| min.is_after(element), |element| max.is_after(element))))
}

pub(super) fn count(args: &Args<'_>, key: &KeyState, by: By) -> Outcome {
    Ok(Reply::count(locate(args, key, by, End::Front)?.1.len()))
}

pub(super) fn remove(args: &Args<'_>, key: &mut KeyState, by: By) -> Outcome {
    let (_, positions) = locate(args, key, by, End::Front)?;
    let removed = positions.len();
    if removed > 0 {
        key.change(SortedSet, |set| set.splice(positions, []))?;
    }
    Ok(Reply::count(removed))
}

/// `ZRANGE`, or one of its older forms, whose name implies the options in `implied`.
pub(super) fn get(args: &Args<'_>, key: &KeyState, implied: Option<(By, End)>) -> Outcome {
    let Selection { set, positions, from, wants_scores } = select(args, key, implied, Some("WITHSCORES"))?;
    let found = set.slice(positions);
    Ok(if wants_scores {
        Reply::Pairs(from.collect(found.map(with_score)))
    } else {
        Reply::Array(from.collect(found.map(member)))
    })
}

/// `ZRANGESTORE`.
pub(super) fn copy(args: &Args<'_>, database: &mut Database) -> Outcome {
    let source = database.keys(args.upto(3).skip(1).iter())?[1];
    let Selection { set, positions, .. } = select(&args.skip(1), source, None, None)?;
    let result = encode_result(SortedSet, set.slice(positions), source.result_bytes_max());
    store(database.key(args.at(1))?, result)
}

/// The part of a sorted set that the arguments of `ZRANGE` select.
struct Selection<'a> {
    set: &'a Chunks,
    positions: Range<usize>,
    from: End,
    wants_scores: bool,
}

/// `score_option` is the word that asks for scores, if the command has one.
fn select<'a>(
    args: &Args<'_>,
    key: &'a KeyState,
    implied: Option<(By, End)>,
    score_option: Option<&str>,
) -> Result<Selection<'a>, Error> {
    let (mut by, mut from) = implied.unzip();
    let (mut wants_scores, mut offset, mut count, mut at) = (false, 0, -1, 4);
    while at < args.len() {
        if score_option.is_some_and(|word| args.is(at, word)) {
            wants_scores = true;
        } else if args.is(at, "LIMIT") && at + 2 < args.len() {
            (offset, count) = (args.number(at + 1)?, args.number(at + 2)?);
            at += 2;
        } else if args.is(at, "REV") && from.is_none() {
            from = Some(End::Back);
        } else if args.is(at, "BYSCORE") && by.is_none() {
            by = Some(By::Score);
        } else if args.is(at, "BYLEX") && by.is_none() {
            by = Some(By::Member);
        } else {
            return Err(SYNTAX_ERROR.into());
        }
        at += 1;
    }
    let (by, from) = (by.unwrap_or(By::Rank), from.unwrap_or(End::Front));
    if by == By::Rank && count != -1 {
        return Err(err!(
            "{SYNTAX_ERROR}, LIMIT is only supported in combination with either BYSCORE or BYLEX"
        ));
    }
    if by == By::Member && wants_scores {
        return Err(err!("{SYNTAX_ERROR}, WITHSCORES not supported in combination with BYLEX"));
    }
    let (set, mut positions) = locate(args, key, by, from)?;
    // Schedulers ask in this way for the first of the jobs that are due.
    if by == By::Score && from == End::Front && positions.start == 0 {
        set.note_backlog(positions.clone(), Direction::Forward);
    }
    if by != By::Rank {
        let page = from.locate(page(offset, count, positions.len()), positions.len());
        positions = positions.start + page.start..positions.start + page.end;
    }
    Ok(Selection { set, positions, from, wants_scores })
}

/// The positions among `len` that `LIMIT offset count` selects. A negative number stands for all elements.
pub(super) fn page(offset: i64, count: i64, len: usize) -> Range<usize> {
    let at_most = |number: i64, max: usize| usize::try_from(number).map_or(max, |number| number.min(max));
    let start = at_most(offset, len);
    start..start + at_most(count, len - start)
}
