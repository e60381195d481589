//! `HSCAN`, `SSCAN` and `ZSCAN`. They return everything in one call, as Redis does for small collections.

use quorate_types::collection::{Kind, score_text};
use quorate_wire::Reply;

use super::{Outcome, bulk, member, value};
use crate::args::{Args, SYNTAX_ERROR};
use crate::glob::{self, PATTERN_TOO_SLOW};
use crate::state::KeyState;

pub(super) fn matching(args: &Args<'_>, key: &KeyState, kind: Kind) -> Outcome {
    // Like Redis 7.2, this accepts a negative or empty cursor: some clients send an empty one first.
    if !args.at(2).is_empty() && args.integer(2).is_none() && args.text(2).parse::<u64>().is_err() {
        return Err("ERR invalid cursor".into());
    }
    let collection = key.collection(kind)?;
    let pattern = if collection.is_empty() { None } else { parse_pattern(args)? };
    let (mut found, mut steps) = (Vec::new(), glob::STEPS_MAX);
    for element in collection.iter() {
        if let Some(pattern) = pattern
            && !glob::matches_within(pattern, element.member, &mut steps).ok_or(PATTERN_TOO_SLOW)?
        {
            continue;
        }
        found.push(member(element));
        match kind {
            Kind::Hash => found.push(value(element)),
            Kind::SortedSet => found.push(Reply::Bulk(score_text(element.score).into())),
            Kind::Set | Kind::List => {}
        }
    }
    Ok(Reply::Array(vec![bulk(b"0"), Reply::Array(found)]))
}

/// Checks the options, and returns the last pattern.
fn parse_pattern<'a>(args: &Args<'a>) -> Result<Option<&'a [u8]>, &'static str> {
    let mut pattern = None;
    for at in (3..args.len()).step_by(2) {
        let has_value = at + 1 < args.len();
        if has_value && args.is(at, "MATCH") {
            pattern = Some(args.at(at + 1));
        } else if !(has_value && args.is(at, "COUNT") && args.number(at + 1)? > 0) {
            return Err(SYNTAX_ERROR);
        }
    }
    Ok(pattern)
}
