//! Chooses random elements of a collection.

use std::collections::BTreeSet;
use std::ops::Range;

use quorate_types::collection::{Element, Kind};
use quorate_wire::Reply;

use super::{
    Chunks, Outcome, REPLY_TOO_LARGE, check_reply_of, magnitude, member, reply_len_max, signed_count,
    with_score, with_value,
};
use crate::args::{Args, SYNTAX_ERROR};
use crate::error::Error;
use crate::state::KeyState;

/// `HRANDFIELD`, `SRANDMEMBER` and `ZRANDMEMBER`.
pub(super) fn members(args: &Args<'_>, key: &KeyState, kind: Kind) -> Outcome {
    if args.len() == 2 {
        let collection = key.collection(kind)?;
        return Ok(collection.slice(one(key, collection.len())).next().map_or(Reply::Null, member));
    }
    let wants_pairs = args.len() > 3;
    if wants_pairs && kind == Kind::Set {
        return Err(SYNTAX_ERROR.into());
    }
    let count = signed_count(args, 2)?;
    let option = if kind == Kind::Hash { "WITHVALUES" } else { "WITHSCORES" };
    if wants_pairs && (args.len() > 4 || !args.is(3, option)) {
        return Err(SYNTAX_ERROR.into());
    }
    if wants_pairs && count.abs() > i64::MAX / 2 {
        return Err("value is out of range".into());
    }
    let collection = key.collection(kind)?;
    let chosen = if count < 0 {
        let chosen = repeating(key, magnitude(count), collection)?;
        let values = chosen.iter().filter(|_| wants_pairs).map(|element| element.value.len());
        check_reply_of(key, chosen.iter().map(|element| element.member.len()).chain(values))?;
        chosen.into_iter()
    } else {
        distinct(key, magnitude(count), collection).into_iter()
    };
    Ok(match kind {
        _ if !wants_pairs => Reply::Array(chosen.map(member).collect()),
        Kind::Hash => Reply::Pairs(chosen.map(with_value).collect()),
        _ => Reply::Pairs(chosen.map(with_score).collect()),
    })
}

fn repeating<'a>(key: &KeyState, count: usize, collection: &'a Chunks) -> Result<Vec<Element<'a>>, Error> {
    if collection.is_empty() {
        return Ok(Vec::new());
    }
    if count > reply_len_max(key) {
        return Err(REPLY_TOO_LARGE);
    }
    let positions = (0..count).map(|_| below(key, collection.len()));
    if is_sparse(count, collection) {
        return Ok(elements_at(collection, positions));
    }
    let all: Vec<_> = collection.iter().collect();
    Ok(positions.filter_map(|at| all.get(at).copied()).collect())
}

/// Up to `count` different elements, in their order.
pub(super) fn distinct<'a>(key: &KeyState, count: usize, collection: &'a Chunks) -> Vec<Element<'a>> {
    let len = collection.len();
    if let Chunks::Large(large) = collection
        && count.min(len) > reply_len_max(key)
    {
        large.refuse(REPLY_TOO_LARGE);
        return Vec::new();
    }
    if !is_sparse(count, collection) {
        let chosen = collection.iter().zip(subset(key, count, len));
        return chosen.filter_map(|(element, is_chosen)| is_chosen.then_some(element)).collect();
    }
    // This is the algorithm of `subset`, with memory for `count` positions only.
    let mut chosen = BTreeSet::new();
    for last in len - count..len {
        if !chosen.insert(below(key, last + 1)) {
            chosen.insert(last);
        }
    }
    elements_at(collection, chosen.into_iter())
}

/// Whether searching for each of `count` elements is better than one pass over all.
fn is_sparse(count: usize, collection: &Chunks) -> bool {
    matches!(collection, Chunks::Large(_)) && count < collection.len() / 2
}

fn elements_at(collection: &Chunks, positions: impl Iterator<Item = usize>) -> Vec<Element<'_>> {
    positions.filter_map(|at| collection.slice(at..at + 1).next()).collect()
}

/// One random position among `len`, or none if there are none.
pub(super) fn one(key: &KeyState, len: usize) -> Range<usize> {
    if len == 0 {
        return 0..0;
    }
    let at = below(key, len);
    at..at + 1
}

/// Whether each of `len` positions is among `count` random ones. Each subset is equally likely (Floyd's algorithm).
fn subset(key: &KeyState, count: usize, len: usize) -> Vec<bool> {
    let mut is_chosen = vec![false; len];
    for last in len.saturating_sub(count)..len {
        let drawn = below(key, last + 1);
        let at = if is_chosen[drawn] { last } else { drawn };
        is_chosen[at] = true;
    }
    is_chosen
}

fn below(key: &KeyState, end: usize) -> usize {
    (key.random() % end as u64) as usize
}
