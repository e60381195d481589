//! Commands on sorted sets.

use quorate_types::collection::Kind::SortedSet;
use quorate_types::collection::{Element, parse_score};
use quorate_wire::{Reply, Writes};
use smallvec::SmallVec;

use super::End::{self, Back, Front};
use super::ranges::{self, By};
use super::{
    Members, Outcome, length, pair, pop_count, random, read, removal, remove_members, reply_for_each, scan,
    score, serial, with_score, write,
};
use crate::args::{Args, SYNTAX_ERROR, wrong_arity};
use crate::spec::{Called, Spec};
use crate::state::KeyState;
use crate::statement::Parse;

pub(crate) const COMMANDS: &[Spec<Parse>] = crate::commands! {
    "zadd" -4 Write READ_WRITE ONE SortedSet "1.2.0" |args, _| write(args, add); event Chosen('z', event_of_zadd), import EDITS;
        "ZADD key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]"
        "Adds members or changes their scores, and returns how many are new.";
    "zcard" 2 Read READ ONE SortedSet "1.2.0" |_, _| length(SortedSet);
        "ZCARD key"
        "Returns the number of members.";
    "zcount" 4 Read READ ONE SortedSet "2.0.0" |args, _| read(args, |args, key| ranges::count(args, key, By::Score));
        "ZCOUNT key min max"
        "Counts the members between two scores.";
    "zincrby" 4 Write READ_WRITE ONE SortedSet "1.2.0" |args, _| write(args, add); event Named('z', "zincr"), import EDITS;
        "ZINCRBY key increment member"
        "Adds to the score of a member, and returns the sum.";
    "zlexcount" 4 Read READ ONE SortedSet "2.8.9" |args, _| read(args, |args, key| ranges::count(args, key, By::Member));
        "ZLEXCOUNT key min max"
        "Counts the members between two strings. All scores must be equal.";
    "zmscore" -3 Read READ ONE SortedSet "6.2.0" |args, _| read(args, score_of_each);
        "ZMSCORE key member [member ...]"
        "Returns the scores of members.";
    "zpopmax" -2 Write READ_WRITE ONE SortedSet [Drains] "5.0.0" |args, _| removal(args, |args, key| pop(args, key, Back)); event Named('z', "zpopmax"), import EDITS;
        "ZPOPMAX key [count]"
        "Removes the highest members, and returns them with their scores.";
    "zpopmin" -2 Write READ_WRITE ONE SortedSet [Drains] "5.0.0" |args, _| removal(args, |args, key| pop(args, key, Front)); event Named('z', "zpopmin"), import EDITS;
        "ZPOPMIN key [count]"
        "Removes the lowest members, and returns them with their scores.";
    "zrandmember" -2 Read READ ONE SortedSet "6.2.0" |args, _| read(args, |args, key| random::members(args, key, SortedSet));
        "ZRANDMEMBER key [count [WITHSCORES]]"
        "Returns random members. With a negative count they may repeat.";
    "zrange" -4 Read READ ONE SortedSet "1.2.0" |args, _| read(args, |args, key| ranges::get(args, key, None));
        "ZRANGE key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]"
        "Returns the members between two ranks, scores or strings.";
    "zrangebylex" -4 Read READ ONE SortedSet "2.8.9"
        |args, _| read(args, |args, key| ranges::get(args, key, Some((By::Member, Front))));
        "ZRANGEBYLEX key min max [LIMIT offset count]"
        "ZRANGE with BYLEX.";
    "zrangebyscore" -4 Read READ ONE SortedSet "1.0.5"
        |args, _| read(args, |args, key| ranges::get(args, key, Some((By::Score, Front))));
        "ZRANGEBYSCORE key min max [WITHSCORES] [LIMIT offset count]"
        "ZRANGE with BYSCORE.";
    "zrangestore" -5 Write READ_WRITE TWO SortedSet "6.2.0" |args, _| serial(args, Writes::Usually, ranges::copy); event Named('z', "zrangestore"), import REPLACES;
        "ZRANGESTORE destination source start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count]"
        "Stores the result of ZRANGE, and returns its size.";
    "zrank" -3 Read READ ONE SortedSet "2.0.0" |args, _| read(args, |args, key| rank(args, key, Front));
        "ZRANK key member [WITHSCORE]"
        "Returns the position of a member, counted from the lowest.";
    "zrem" -3 Write READ_WRITE ONE SortedSet [Counts, Drains] "1.2.0" |args, _| removal(args, |args, key| remove_members(args, key, SortedSet)); event Named('z', "zrem"), import EDITS;
        "ZREM key member [member ...]"
        "Removes members, and returns how many of them existed.";
    "zremrangebylex" 4 Write READ_WRITE ONE SortedSet [Counts, Drains] "2.8.9"
        |args, _| removal(args, |args, key| ranges::remove(args, key, By::Member)); event Named('z', "zremrangebylex"), import EDITS;
        "ZREMRANGEBYLEX key min max"
        "Removes the members between two strings, and returns how many. All scores must be equal.";
    "zremrangebyrank" 4 Write READ_WRITE ONE SortedSet [Counts, Drains] "2.0.0"
        |args, _| removal(args, |args, key| ranges::remove(args, key, By::Rank)); event Named('z', "zremrangebyrank"), import EDITS;
        "ZREMRANGEBYRANK key start stop"
        "Removes the members between two ranks, and returns how many.";
    "zremrangebyscore" 4 Write READ_WRITE ONE SortedSet [Counts, Drains] "1.2.0"
        |args, _| removal(args, |args, key| ranges::remove(args, key, By::Score)); event Named('z', "zremrangebyscore"), import EDITS;
        "ZREMRANGEBYSCORE key min max"
        "Removes the members between two scores, and returns how many.";
    "zrevrange" -4 Read READ ONE SortedSet "1.2.0"
        |args, _| read(args, |args, key| ranges::get(args, key, Some((By::Rank, Back))));
        "ZREVRANGE key start stop [WITHSCORES]"
        "ZRANGE with REV.";
    "zrevrangebylex" -4 Read READ ONE SortedSet "2.8.9"
        |args, _| read(args, |args, key| ranges::get(args, key, Some((By::Member, Back))));
        "ZREVRANGEBYLEX key max min [LIMIT offset count]"
        "ZRANGE with BYLEX and REV.";
    "zrevrangebyscore" -4 Read READ ONE SortedSet "2.2.0"
        |args, _| read(args, |args, key| ranges::get(args, key, Some((By::Score, Back))));
        "ZREVRANGEBYSCORE key max min [WITHSCORES] [LIMIT offset count]"
        "ZRANGE with BYSCORE and REV.";
    "zrevrank" -3 Read READ ONE SortedSet "2.0.0" |args, _| read(args, |args, key| rank(args, key, Back));
        "ZREVRANK key member [WITHSCORE]"
        "Returns the position of a member, counted from the highest.";
    "zscan" -3 Read READ ONE SortedSet "2.8.0" |args, _| read(args, |args, key| scan::matching(args, key, SortedSet));
        "ZSCAN key cursor [MATCH pattern] [COUNT count]"
        "Returns all matching members with their scores in one call.";
    "zscore" 3 Read READ ONE SortedSet "1.2.0" |args, _| read(args, score_of);
        "ZSCORE key member"
        "Returns the score of a member.";
};

fn score_or_null(element: Option<Element<'_>>) -> Reply {
    element.map_or(Reply::Null, score)
}

fn score_of(args: &Args<'_>, key: &KeyState) -> Outcome {
    Ok(score_or_null(key.collection(SortedSet)?.find(args.at(2))))
}

fn score_of_each(args: &Args<'_>, key: &KeyState) -> Outcome {
    reply_for_each(args, key, SortedSet, score_or_null)
}

fn rank(args: &Args<'_>, key: &KeyState, from: End) -> Outcome {
    let wants_score = match args.len() {
        3 => false,
        4 if args.is(3, "WITHSCORE") => true,
        4 => return Err(SYNTAX_ERROR.into()),
        _ => return Err(wrong_arity(&args.text(0).to_lowercase())),
    };
    let set = key.collection(SortedSet)?;
    let Some((lower, found)) = set.rank(args.at(2)) else {
        return Ok(if wants_score { Reply::NullArray } else { Reply::Null });
    };
    let rank = Reply::count(if from == Front { lower } else { set.len() - 1 - lower });
    Ok(if wants_score { Reply::Array(vec![rank, score(found)]) } else { rank })
}

fn pop(args: &Args<'_>, key: &mut KeyState, end: End) -> Outcome {
    Ok(match pop_count(args)? {
        Some(count) => Reply::Pairs(super::pop(key, SortedSet, (end, count), with_score)?),
        None => super::pop(key, SortedSet, (end, 1), pair)?.pop().unwrap_or(Reply::Array(Vec::new())),
    })
}

/// The options of `ZADD`.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is an option of the command")]
pub(super) struct AddOptions {
    pub(super) only_new: bool,
    pub(super) only_existing: bool,
    pub(super) only_greater: bool,
    pub(super) only_less: bool,
    pub(super) counts_changed: bool,
    pub(super) increments: bool,
}

impl AddOptions {
    /// The options, and the position of the first score.
    fn parse(args: &Args<'_>) -> Result<(AddOptions, usize), &'static str> {
        const WORDS: [&str; 6] = ["NX", "XX", "GT", "LT", "CH", "INCR"];
        let first = (2..args.len()).find(|at| !WORDS.iter().any(|word| args.is(*at, word)));
        let first = first.filter(|first| (args.len() - first).is_multiple_of(2)).ok_or(SYNTAX_ERROR)?;
        let [only_new, only_existing, only_greater, only_less, counts_changed, increments] =
            WORDS.map(|word| (2..first).any(|at| args.is(at, word)));
        if only_new && only_existing {
            return Err("XX and NX options at the same time are not compatible");
        }
        if u8::from(only_new) + u8::from(only_greater) + u8::from(only_less) > 1 {
            return Err("GT, LT, and/or NX options at the same time are not compatible");
        }
        if increments && args.len() > first + 2 {
            return Err("INCR option supports a single increment-element pair");
        }
        let increments = increments || args.is(0, "ZINCRBY");
        Ok((
            AddOptions { only_new, only_existing, only_greater, only_less, counts_changed, increments },
            first,
        ))
    }

    /// The new score of a member, or `None` if an option forbids the change.
    fn apply(self, old: Option<f64>, given: f64) -> Result<Option<f64>, &'static str> {
        let Some(old) = old else { return Ok((!self.only_existing).then_some(given)) };
        let new = if self.increments { old + given } else { given };
        if self.only_new || self.only_greater && new <= old || self.only_less && new >= old {
            return Ok(None);
        }
        if new.is_nan() { Err("resulting score is not a number (NaN)") } else { Ok(Some(new)) }
    }
}

/// `ZADD` and `ZINCRBY`.
fn add(args: &Args<'_>, key: &mut KeyState) -> Outcome {
    let (options, first) = AddOptions::parse(args)?;
    // Adding zero turns -0 into 0, as Redis does in a small sorted set.
    let parse = |at| Some(Element::scored(args.at(at + 1), parse_score(args.at(at))? + 0.0));
    let given: Option<SmallVec<[_; 2]>> = (first..args.len()).step_by(2).map(parse).collect();
    add_elements(key, &given.ok_or("value is not a valid float")?, options)
}

fn event_of_zadd(&Called { args, .. }: &Called<'_>) -> Option<&'static str> {
    let is_option = |at: &usize| ["NX", "XX", "GT", "LT", "CH", "INCR"].iter().any(|word| args.is(*at, word));
    let mut options = (2..args.len()).take_while(is_option);
    Some(if options.any(|at| args.is(at, "INCR")) { "zincr" } else { "zadd" })
}

/// A member that is given twice is changed twice, in the order of the arguments.
pub(super) fn add_elements(key: &mut KeyState, given: &[Element<'_>], options: AddOptions) -> Outcome {
    let old = Members::found(key, key.collection(SortedSet)?, given.iter().map(|element| element.member));
    let (mut new, mut added, mut changed, mut last) = (Members::of(key, []), 0, 0, None);
    for &Element { member, score, .. } in given {
        let current = new.get(member).or_else(|| old.get(member));
        last = options.apply(current.map(|old| old.score), score)?.map(|new| Element::scored(member, new));
        if let Some(element) = last.filter(|_| last != current) {
            added += usize::from(current.is_none());
            changed += 1;
            new.insert(element);
        }
        if !new.may_fit(key) {
            drop(old);
            return Err(key.refuse_collection());
        }
    }
    drop(old);
    key.change(SortedSet, |set| {
        if new.elements().len() > added {
            set.remove_members(&new);
        }
        set.merge(&new.into_sorted());
    })?;
    let count = if options.counts_changed { changed } else { added };
    Ok(if options.increments { score_or_null(last) } else { Reply::count(count) })
}
