//! `SORT`. Only the options that read or write other keys need a program on any keys.

use std::ops::Range;

use bytes::Bytes;
use quorate_types::collection::{Element, Kind};
use quorate_wire::{Reply, Writes};

use super::ranges::{lenient_float, page};
use super::{End, Outcome, check_reply_of, encode_result, kind_of, member, store};
use crate::args::{Args, SYNTAX_ERROR};
use crate::budget::Budget;
use crate::database::Database;
use crate::error::Error;
use crate::spec::Spec;
use crate::state::KeyState;
use crate::statement::{Context, Parse, Parsed, Part, Statement};

pub(crate) const COMMANDS: &[Spec<Parse>] = crate::commands! {
    "sort" -2 Write READ_WRITE ONE_AND_STORE Generic [FindsKeys] "1.0.0" parse; event Named('l', "sortstore"), import REPLACES;
        "SORT key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC | DESC] [ALPHA] [STORE destination]"
        "Returns the elements of a list, set or sorted set, ordered as numbers or, with ALPHA, by their bytes.";
    "sort_ro" -2 Read READ ONE Generic [FindsKeys] "7.0.0" parse;
        "SORT_RO key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC | DESC] [ALPHA]"
        "SORT without STORE, for users and scripts that may only read.";
};

struct Sort {
    keeps_order: bool,
    is_numeric: bool,
    from: End,
    offset: i64,
    count: i64,
    by: Option<Bytes>,
    /// The patterns for the parts of the result that each element gives. There is at least one.
    gets: Vec<Bytes>,
    destination: Option<Bytes>,
}

/// The pattern that stands for the element itself.
const ITSELF: &str = "#";

fn parse(args: &Args<'_>, _: Context) -> Parsed {
    let (by, gets, destination) = (None, Vec::new(), None);
    let mut sort = Sort {
        keeps_order: false,
        is_numeric: true,
        from: End::Front,
        offset: 0,
        count: -1,
        by,
        gets,
        destination,
    };
    let mut at = 2;
    while at < args.len() {
        let (word, length) =
            [("ASC", 1), ("DESC", 1), ("ALPHA", 1), ("LIMIT", 3), ("BY", 2), ("GET", 2), ("STORE", 2)]
                .into_iter()
                .find(|(word, length)| args.is(at, word) && at + length <= args.len())
                .ok_or(SYNTAX_ERROR)?;
        match word {
            "ASC" => sort.from = End::Front,
            "DESC" => sort.from = End::Back,
            "ALPHA" => sort.is_numeric = false,
            "LIMIT" => (sort.offset, sort.count) = (args.number(at + 1)?.max(0), args.number(at + 2)?),
            "BY" if args.at(at + 1).contains(&b'*') => sort.by = Some(args.bytes(at + 1)),
            "BY" => sort.keeps_order = true,
            "GET" => sort.gets.push(args.bytes(at + 1)),
            _ if args.is(0, "SORT_RO") => return Err(SYNTAX_ERROR.into()),
            _ => sort.destination = Some(args.bytes(at + 1)),
        }
        at += length;
    }
    if sort.gets.is_empty() {
        sort.gets.push(ITSELF.into());
    }
    let (what, writes) = match sort {
        Sort { destination: Some(_), .. } => ("SORT with STORE", Writes::Usually),
        Sort { by: Some(_), .. } => ("SORT with BY", Writes::Never),
        _ if sort.gets.iter().any(|pattern| pattern != ITSELF) => ("SORT with GET", Writes::Never),
        _ => return Ok(Statement::read(Part::Value, move |key| sort.run_on(key))),
    };
    let name = args.bytes(1);
    Ok(Statement::across(what, writes, move |database| sort.run(&name, database)))
}

impl Sort {
    fn run_on(&self, key: &KeyState) -> Outcome {
        let elements = self.candidates(key)?;
        let order = self.order(&elements, |at| Some(elements[at].member))?;
        let repeated = order.iter().flat_map(|at| std::iter::repeat_n(elements[*at], self.gets.len()));
        check_reply_of(key, repeated.clone().map(|element| element.member.len()))?;
        Ok(Reply::Array(repeated.map(member).collect()))
    }

    fn run(&self, name: &[u8], database: &mut Database) -> Outcome {
        self.destination.as_ref().map(|name| database.key(name)).transpose()?;
        let copy = |element: &Element<'_>| Bytes::copy_from_slice(element.member);
        let members: Vec<_> = self.candidates(database.key(name)?)?.iter().map(copy).collect();
        let mut budget = Budget::new(database.key(name)?);
        let mut look_up = |pattern, at: usize| look_up(database, pattern, &members[at], &mut budget);
        let by = self.by.clone().filter(|_| !self.keeps_order).unwrap_or(ITSELF.into());
        let weights = (0..members.len()).map(|at| look_up(&by, at)).collect::<Result<Vec<_>, _>>()?;
        let elements: Vec<_> = members.iter().map(|member| Element::new(member)).collect();
        let order = self.order(&elements, |at| weights[at].as_deref())?;
        let parts = order.into_iter().flat_map(|at| self.gets.iter().map(move |pattern| (pattern, at)));
        let result = parts.map(|(pattern, at)| look_up(pattern, at)).collect::<Result<Vec<_>, _>>()?;
        let Some(destination) = &self.destination else {
            return Ok(Reply::Array(result.into_iter().map(Reply::from).collect()));
        };
        let key = database.key(destination)?;
        let stored = result.iter().map(|part| Element::new(part.as_deref().unwrap_or_default()));
        store(key, encode_result(Kind::List, stored, key.result_bytes_max()))
    }

    /// The positions among `len` that `LIMIT` selects.
    fn page(&self, len: usize) -> Range<usize> {
        page(self.offset, self.count, len)
    }

    /// The elements that must be sorted, or without sorting those that are selected.
    fn candidates<'a>(&self, key: &'a KeyState) -> Result<Vec<Element<'a>>, Error> {
        // A string or a hash fails as a list.
        let all = key.collection(kind_of(key).filter(|kind| *kind != Kind::Hash).unwrap_or(Kind::List))?;
        if !self.keeps_order {
            return Ok(all.iter().collect());
        }
        Ok(self.from.collect(all.slice(self.from.locate(self.page(all.len()), all.len()))))
    }

    /// The positions of the selected `candidates` in the order of the result. `weight` returns what one is sorted by.
    fn order<'w>(
        &self,
        candidates: &[Element<'w>],
        weight: impl Fn(usize) -> Option<&'w [u8]>,
    ) -> Result<Vec<usize>, Error> {
        if self.keeps_order {
            return Ok((0..candidates.len()).collect());
        }
        let rank = |at: usize| {
            if !self.is_numeric {
                return Ok((0.0, weight(at), at));
            }
            let score = lenient_float(weight(at).unwrap_or_default());
            let score = score.ok_or("One or more scores can't be converted into double")?;
            // Adding zero turns -0 into 0, so that the two are equal.
            Ok((score + 0.0, Some(candidates[at].member), at))
        };
        let mut ranks = (0..candidates.len()).map(rank).collect::<Result<Vec<(f64, _, _)>, &str>>()?;
        ranks.sort_by(|(score, bytes, _), (other_score, other_bytes, _)| {
            let order = score.total_cmp(other_score).then_with(|| bytes.cmp(other_bytes));
            if self.from == End::Front { order } else { order.reverse() }
        });
        Ok(ranks[self.page(ranks.len())].iter().map(|(_, _, at)| *at).collect())
    }
}

/// The string, or after `->` the field of a hash, that `pattern` names once `member` has replaced its first `*`.
fn look_up(
    database: &mut Database,
    pattern: &[u8],
    member: &Bytes,
    budget: &mut Budget,
) -> Result<Option<Bytes>, Error> {
    budget.spend(size_of::<Bytes>() + pattern.len() + member.len())?;
    let Some(star) = pattern.iter().position(|byte| *byte == b'*') else {
        return Ok((pattern == ITSELF.as_bytes()).then(|| member.clone()));
    };
    budget.spend_on_key()?;
    let rest = &pattern[star + 1..];
    let arrow = rest.windows(2).position(|pair| pair == b"->").filter(|at| at + 2 < rest.len());
    let name = [&pattern[..star], member, &rest[..arrow.unwrap_or(rest.len())]].concat();
    // No key exists under a name that is refused.
    let found = database.key(&name).ok().and_then(|key| match arrow {
        Some(at) => {
            Some(Bytes::copy_from_slice(key.collection(Kind::Hash).ok()?.find(&rest[at + 2..])?.value))
        }
        None => key.value.clone().filter(|_| key.string().is_ok()),
    });
    budget.spend(found.as_ref().map_or(0, Bytes::len))?;
    Ok(found)
}
