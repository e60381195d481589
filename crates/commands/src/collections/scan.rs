//! `HSCAN`, `SSCAN` and `ZSCAN`.
//!
//! A collection that is one value is returned in one call, as a small one is in Redis. A large one is read in the order of its
//! members, so that a scan never misses an element that is there all the time.

use quorate_types::collection::{Kind, score_text};
use quorate_wire::Reply;

use super::{Chunks, Outcome, bulk, magnitude, member, value};
use crate::args::{Args, SYNTAX_ERROR};
use crate::glob::{self, PATTERN_TOO_SLOW};
use crate::state::KeyState;

/// How many elements of a large collection one call looks at without `COUNT`, as in Redis.
const DEFAULT_COUNT: usize = 10;

pub(super) fn matching(args: &Args<'_>, key: &KeyState, kind: Kind) -> Outcome {
    // Like Redis 7.2, this accepts a negative or empty cursor: some clients send an empty one first.
    if !args.at(2).is_empty() && args.integer(2).is_none() && args.text(2).parse::<u64>().is_err() {
        return Err("invalid cursor".into());
    }
    let collection = key.collection(kind)?;
    let Options { pattern, omits_values, count } =
        if collection.is_empty() { Options::default() } else { Options::parse(args, kind)? };
    let (mut found, mut steps) = (Vec::new(), key.work_max(glob::STEPS_MAX));
    let ((part, cursor), flat_len) = match collection {
        Chunks::Large(large) => {
            (large.scan(args.text(2).parse().unwrap_or(0), count.unwrap_or(DEFAULT_COUNT)), 0)
        }
        Chunks::Flat(flat) => ((Vec::new(), 0), flat.len()),
    };
    for element in collection.slice(0..flat_len).chain(part) {
        if let Some(pattern) = pattern
            && !glob::matches_within(pattern, element.member, &mut steps).ok_or(PATTERN_TOO_SLOW)?
        {
            continue;
        }
        found.push(member(element));
        match kind {
            Kind::Hash if !omits_values => found.push(value(element)),
            Kind::SortedSet => found.push(Reply::Bulk(score_text(element.score).into())),
            Kind::Hash | Kind::Set | Kind::List => {}
        }
    }
    Ok(Reply::Array(vec![bulk(cursor.to_string().as_bytes()), Reply::Array(found)]))
}

#[derive(Default)]
struct Options<'a> {
    /// The last pattern.
    pattern: Option<&'a [u8]>,
    omits_values: bool,
    count: Option<usize>,
}

impl<'a> Options<'a> {
    fn parse(args: &Args<'a>, kind: Kind) -> Result<Options<'a>, &'static str> {
        let (mut options, mut rest) = (Options::default(), 3..args.len());
        while let Some(at) = rest.next() {
            if kind == Kind::Hash && args.is(at, "NOVALUES") {
                options.omits_values = true;
            } else if args.is(at, "MATCH") {
                options.pattern = Some(args.at(rest.next().ok_or(SYNTAX_ERROR)?));
            } else if args.is(at, "COUNT") {
                let count = args.number(rest.next().ok_or(SYNTAX_ERROR)?)?;
                options.count = Some((count > 0).then(|| magnitude(count)).ok_or(SYNTAX_ERROR)?);
            } else {
                return Err(SYNTAX_ERROR);
            }
        }
        Ok(options)
    }
}
