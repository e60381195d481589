//! Unions, intersections and differences of sets and sorted sets.
//!
//! An intersection walks its smallest input and a difference its first. The other inputs are only searched.

use std::collections::BTreeSet;
use std::ops::Range;

use quorate_types::collection::Kind::{self, Set, SortedSet};
use quorate_types::collection::{Element, parse_score};
use quorate_wire::{Reply, Writes};

use self::Operation::{Difference, Intersection, Union};
use super::{
    Chunks, End, Members, Outcome, REPLY_BYTES_MAX, REPLY_TOO_LARGE, at_least, check_reply_within,
    encode_result, is_one_key, kind_of, member, reply_len_max, serial, sets, store, windows, with_score,
};
use crate::args::{Args, SYNTAX_ERROR};
use crate::budget::Budget;
use crate::database::Database;
use crate::err;
use crate::error::Error;
use crate::spec::Spec;
use crate::state::KeyState;
use crate::statement::{Parse, Parsed, Statement};
use crate::tree::Run;

pub(crate) const COMMANDS: &[Spec<Parse>] = crate::commands! {
    "sdiff" -2 Read READ ALL Set "1.0.0" |args, _| of_sets(args, Difference, "SDIFF on several keys");
        "SDIFF key [key ...]"
        "Returns the members of the first set that no other has.";
    "sdiffstore" -3 Write READ_WRITE ALL Set "1.0.0"
        |args, _| serial(args, Writes::Usually, |args, database| store_set(args, database, Difference)); event Named('s', "sdiffstore"), import REPLACES;
        "SDIFFSTORE destination key [key ...]"
        "Stores the result of SDIFF, and returns its size.";
    "sinter" -2 Read READ ALL Set "1.0.0" |args, _| of_sets(args, Intersection, "SINTER on several keys");
        "SINTER key [key ...]"
        "Returns the members that all sets have.";
    "sintercard" -3 Read READ COUNTED Set "7.0.0" |args, _| serial(args, Writes::Never, count_common);
        "SINTERCARD numkeys key [key ...] [LIMIT limit]"
        "Counts the members that all sets have.";
    "sinterstore" -3 Write READ_WRITE ALL Set "1.0.0"
        |args, _| serial(args, Writes::Usually, |args, database| store_set(args, database, Intersection)); event Named('s', "sinterstore"), import REPLACES;
        "SINTERSTORE destination key [key ...]"
        "Stores the result of SINTER, and returns its size.";
    "sunion" -2 Read READ ALL Set "1.0.0" |args, _| of_sets(args, Union, "SUNION on several keys");
        "SUNION key [key ...]"
        "Returns the members of all sets.";
    "sunionstore" -3 Write READ_WRITE ALL Set "1.0.0"
        |args, _| serial(args, Writes::Usually, |args, database| store_set(args, database, Union)); event Named('s', "sunionstore"), import REPLACES;
        "SUNIONSTORE destination key [key ...]"
        "Stores the result of SUNION, and returns its size.";
    "zdiff" -3 Read READ COUNTED SortedSet "6.2.0" |args, _| of_sorted_sets(args, Difference, Wanted::Members);
        "ZDIFF numkeys key [key ...] [WITHSCORES]"
        "Returns the members of the first sorted set that no other has.";
    "zdiffstore" -4 Write READ_WRITE ONE_AND_COUNTED SortedSet "6.2.0" |args, _| of_sorted_sets(args, Difference, Wanted::Stored); event Named('z', "zdiffstore"), import REPLACES;
        "ZDIFFSTORE destination numkeys key [key ...]"
        "Stores the result of ZDIFF, and returns its size.";
    "zinter" -3 Read READ COUNTED SortedSet "6.2.0" |args, _| of_sorted_sets(args, Intersection, Wanted::Members);
        "ZINTER numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT] [WITHSCORES]"
        "Returns the members that all sorted sets have, and combines their scores.";
    "zintercard" -3 Read READ COUNTED SortedSet "7.0.0" |args, _| of_sorted_sets(args, Intersection, Wanted::Count);
        "ZINTERCARD numkeys key [key ...] [LIMIT limit]"
        "Counts the members that all sorted sets have.";
    "zinterstore" -4 Write READ_WRITE ONE_AND_COUNTED SortedSet "2.0.0" |args, _| of_sorted_sets(args, Intersection, Wanted::Stored); event Named('z', "zinterstore"), import REPLACES;
        "ZINTERSTORE destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT]"
        "Stores the result of ZINTER, and returns its size.";
    "zunion" -3 Read READ COUNTED SortedSet "6.2.0" |args, _| of_sorted_sets(args, Union, Wanted::Members);
        "ZUNION numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT] [WITHSCORES]"
        "Returns the members of all sorted sets, and combines their scores.";
    "zunionstore" -4 Write READ_WRITE ONE_AND_COUNTED SortedSet "2.0.0" |args, _| of_sorted_sets(args, Union, Wanted::Stored); event Named('z', "zunionstore"), import REPLACES;
        "ZUNIONSTORE destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE SUM|MIN|MAX|COUNT]"
        "Stores the result of ZUNION, and returns its size.";
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operation {
    Union,
    Intersection,
    Difference,
}

/// What a command makes of its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wanted {
    Members,
    MembersAndScores,
    Count,
    Stored,
}

/// How the weighted scores of a member are combined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Aggregate {
    Sum,
    Min,
    Max,
    /// The sum of the weights.
    Count,
}

impl Aggregate {
    fn parse(args: &Args<'_>, at: usize) -> Result<Aggregate, &'static str> {
        let all = [("SUM", Self::Sum), ("MIN", Self::Min), ("MAX", Self::Max), ("COUNT", Self::Count)];
        all.into_iter().find_map(|(word, found)| args.is(at, word).then_some(found)).ok_or(SYNTAX_ERROR)
    }

    fn combine(self, total: f64, score: f64) -> f64 {
        match self {
            Aggregate::Sum | Aggregate::Count => zero_if_nan(total + score),
            Aggregate::Min if score < total => score,
            Aggregate::Max if score > total => score,
            Aggregate::Min | Aggregate::Max => total,
        }
    }
}

/// Infinite scores can give NaN, for which Redis takes 0.
fn zero_if_nan(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

#[derive(Clone, Copy)]
struct Input<'a> {
    key: &'a KeyState,
    set: &'a Chunks,
    weight: f64,
}

/// An operation with its inputs and options.
struct Combination<'a> {
    operation: Operation,
    /// The kind of the result.
    kind: Kind,
    /// There is at least one.
    inputs: Vec<Input<'a>>,
    aggregate: Aggregate,
    /// The search ends when the result has this many members.
    limit: usize,
}

impl<'a> Combination<'a> {
    /// Loads the arguments at `keys`. The commands on sorted sets accept sets too.
    fn load(
        args: &Args<'_>,
        keys: Range<usize>,
        database: &'a mut Database,
        operation: Operation,
        kind: Kind,
    ) -> Result<Combination<'a>, Error> {
        let input = |key: &'a KeyState| {
            let set = key.collection(if kind_of(key) == Some(Set) { Set } else { kind })?;
            Ok(Input { key, set, weight: 1.0 })
        };
        let keys = database.keys(keys.map(|at| args.at(at)))?;
        let inputs = keys.into_iter().map(input).collect::<Result<_, Error>>()?;
        Ok(Combination { operation, kind, inputs, aggregate: Aggregate::Sum, limit: usize::MAX })
    }

    /// Parses the options of a command on sorted sets from argument `at` on. `WITHSCORES` changes what is `wanted`.
    fn parse_options(&mut self, args: &Args<'_>, mut at: usize, wanted: &mut Wanted) -> Result<(), Error> {
        let combines = self.operation != Difference && *wanted != Wanted::Count;
        while at < args.len() {
            let is = |word, operands| args.is(at, word) && at + operands < args.len();
            if combines && is("WEIGHTS", self.inputs.len()) {
                for input in &mut self.inputs {
                    at += 1;
                    input.weight = parse_score(args.at(at)).ok_or("weight value is not a float")?;
                }
            } else if combines && is("AGGREGATE", 1) {
                at += 1;
                self.aggregate = Aggregate::parse(args, at)?;
            } else if matches!(wanted, Wanted::Members | Wanted::MembersAndScores) && is("WITHSCORES", 0) {
                *wanted = Wanted::MembersAndScores;
            } else if *wanted == Wanted::Count {
                self.limit = parse_limit(args, at)?;
                at += 1;
            } else {
                return Err(SYNTAX_ERROR.into());
            }
            at += 1;
        }
        Ok(())
    }

    /// The result, in the order of its kind.
    fn result(mut self) -> Result<Vec<Element<'a>>, Error> {
        if self.operation != Difference {
            // Redis adds the scores in this order too, which decides how they are rounded.
            self.inputs.sort_by_key(|input| input.set.len());
        }
        self.check_repetitions()?;
        let mut result = if self.operation == Union { self.union()? } else { self.filter()? };
        if self.kind == Set {
            for element in &mut result {
                element.score = 0.0;
            }
        }
        result.sort_unstable_by(Element::order);
        Ok(result)
    }

    /// Refuses a command at once if it names large keys too often. The memory of a large run bounds its time only for different
    /// keys, so a repeated one is charged as if it were a copy.
    fn check_repetitions(&self) -> Result<(), Error> {
        let [first, _, _, ..] = &self.inputs[..] else { return Ok(()) };
        let (mut seen, mut budget) = (BTreeSet::new(), Budget::new(first.key));
        for repeated in self.inputs.iter().filter(|input| !seen.insert(std::ptr::from_ref(input.key))) {
            let walked = if self.operation == Union { repeated } else { first };
            budget.spend_on_repetition(walked.set.len())?;
        }
        Ok(())
    }

    fn weighted_score(&self, input: &Input<'_>, element: Element<'_>) -> f64 {
        let has_score = input.set.kind() == Some(SortedSet) && self.aggregate != Aggregate::Count;
        input.weight * if has_score { element.score } else { 1.0 }
    }

    fn union(&self) -> Result<Vec<Element<'a>>, Error> {
        let key = self.inputs[0].key;
        let (mut union, mut budget, len_max) = (Members::of(key, []), Budget::new(key), reply_len_max(key));
        for input in &self.inputs {
            for element in input.set.iter() {
                budget.spend_on_element(element.member)?;
                let score = zero_if_nan(self.weighted_score(input, element));
                let total = union.get(element.member).map(|old| self.aggregate.combine(old.score, score));
                union.insert(Element::scored(element.member, total.unwrap_or(score)));
                if union.elements().len() > len_max {
                    return Err(REPLY_TOO_LARGE);
                }
            }
        }
        Ok(union.elements().to_vec())
    }

    /// The members of the first input that all others have, or for a difference that none has.
    fn filter(&self) -> Result<Vec<Element<'a>>, Error> {
        let (first, mut result, mut budget) = (&self.inputs[0], Vec::new(), Budget::new(self.inputs[0].key));
        for (_, window) in windows(first.set, End::Front, first.set.len()) {
            let weigh =
                |it: Element<'a>| Element::scored(it.member, zero_if_nan(self.weighted_score(first, it)));
            let mut kept: Vec<_> = window.map(weigh).collect();
            for other in self.inputs[1..].iter().filter(|other| !other.set.is_empty()) {
                if kept.is_empty() {
                    break;
                }
                budget.spend_on_key()?;
                kept.iter().try_for_each(|element| budget.spend_on_element(element.member))?;
                let found = Members::found(other.key, other.set, kept.iter().map(|element| element.member));
                kept.retain_mut(|element| {
                    let Some(same) = found.get(element.member) else { return self.operation == Difference };
                    element.score = self.aggregate.combine(element.score, self.weighted_score(other, same));
                    self.operation == Intersection
                });
            }
            result.append(&mut kept);
            if result.len() >= self.limit {
                result.truncate(self.limit);
                break;
            }
        }
        Ok(result)
    }
}

/// `LIMIT limit` at argument `at`, where 0 means no limit.
fn parse_limit(args: &Args<'_>, at: usize) -> Result<usize, &'static str> {
    if !args.is(at, "LIMIT") || at + 1 == args.len() {
        return Err(SYNTAX_ERROR);
    }
    let limit = at_least(0, args, at + 1).ok_or("LIMIT can't be negative")?;
    Ok(if limit == 0 { usize::MAX } else { limit })
}

fn members(result: Vec<Element<'_>>, run: &Run) -> Result<Vec<Reply>, Error> {
    check_reply_within(run.bytes_max(REPLY_BYTES_MAX), result.iter().map(|element| element.member.len()))?;
    Ok(result.into_iter().map(member).collect())
}

/// `SUNION`, `SINTER` and `SDIFF`.
fn of_sets(args: &Args<'_>, operation: Operation, on_several_keys: &'static str) -> Parsed {
    if is_one_key(args, 1..args.len()) {
        return sets::members(args);
    }
    let (keys, args) = (1..args.len(), args.owned());
    Ok(Statement::across(on_several_keys, Writes::Never, move |database| {
        let run = database.run.clone();
        let result = Combination::load(&args.args(), keys.clone(), database, operation, Set)?.result()?;
        Ok(Reply::Set(members(result, &run)?))
    }))
}

fn store_set(args: &Args<'_>, database: &mut Database, operation: Operation) -> Outcome {
    let bytes_max = database.key(args.at(1))?.result_bytes_max();
    let result = Combination::load(args, 2..args.len(), database, operation, Set)?.result()?;
    let result = encode_result(Set, result, bytes_max);
    store(database.key(args.at(1))?, result)
}

/// `SINTERCARD`.
fn count_common(args: &Args<'_>, database: &mut Database) -> Outcome {
    let keys = at_least(1, args, 1).ok_or("numkeys should be greater than 0")?;
    if keys > args.len() - 2 {
        return Err("Number of keys can't be greater than number of args".into());
    }
    let limit = (2 + keys..args.len()).step_by(2).try_fold(usize::MAX, |_, at| parse_limit(args, at))?;
    let combination = Combination::load(args, 2..2 + keys, database, Intersection, Set)?;
    Ok(Reply::count(Combination { limit, ..combination }.result()?.len()))
}

/// `ZUNION` and its relatives. Redis checks the types of their keys before their options.
fn of_sorted_sets(args: &Args<'_>, operation: Operation, wanted: Wanted) -> Parsed {
    let (first, writes) = if wanted == Wanted::Stored { (3, Writes::Usually) } else { (2, Writes::Never) };
    let count @ 1.. = args.number(first - 1)? else {
        return Err(err!("at least 1 input key is needed for '{}' command", args.text(0).to_lowercase()));
    };
    let count = usize::try_from(count).ok().filter(|count| *count <= args.len() - first);
    let end = first + count.ok_or(SYNTAX_ERROR)?;
    serial(args, writes, move |args, database| {
        let (mut wanted, run) = (wanted, database.run.clone());
        let bytes_max =
            if wanted == Wanted::Stored { database.key(args.at(1))?.result_bytes_max() } else { 0 };
        let mut combination = Combination::load(args, first..end, database, operation, SortedSet)?;
        combination.parse_options(args, end, &mut wanted)?;
        let result = combination.result()?;
        match wanted {
            Wanted::Count => Ok(Reply::count(result.len())),
            Wanted::Members => Ok(Reply::Array(members(result, &run)?)),
            Wanted::MembersAndScores => {
                let lengths = result.iter().flat_map(|element| [element.member.len(), 0]);
                check_reply_within(run.bytes_max(REPLY_BYTES_MAX), lengths)?;
                Ok(Reply::Pairs(result.into_iter().map(with_score).collect()))
            }
            Wanted::Stored => {
                // Adding zero turns -0 into 0, as `ZADD` does.
                let stored = result.into_iter().map(|it| Element::scored(it.member, it.score + 0.0));
                let result = encode_result(SortedSet, stored, bytes_max);
                store(database.key(args.at(1))?, result)
            }
        }
    })
}
