//! Commands on lists.

use quorate_types::collection::Element;
use quorate_types::collection::Kind::List;
use quorate_wire::Reply;

use super::End::{self, Back, Front};
use super::{
    Chunks, Outcome, at_least, length, magnitude, may_fit, member, pop_count, positions, read, removal,
    signed_count, windows, write,
};
use crate::args::{Args, SYNTAX_ERROR, wrong_arity};
use crate::spec::Spec;
use crate::state::KeyState;
use crate::statement::Parse;

pub(crate) const COMMANDS: &[Spec<Parse>] = crate::commands! {
    "lindex" 3 Read READ ONE List "1.0.0" |args, _| read(args, get);
        "LINDEX key index"
        "Returns the element at an index. Negative indexes count from the end.";
    "linsert" 5 Write READ_WRITE ONE List "2.2.0" |args, _| write(args, insert); event Named('l', "linsert"), import EDITS;
        "LINSERT key BEFORE|AFTER pivot element"
        "Inserts an element next to the first that equals the pivot, and returns the new length.";
    "llen" 2 Read READ ONE List "1.0.0" |_, _| length(List);
        "LLEN key"
        "Returns the number of elements.";
    "lpop" -2 Write READ_WRITE ONE List [Drains] "1.0.0" |args, _| removal(args, |args, key| pop(args, key, Front)); event Named('l', "lpop"), import EDITS;
        "LPOP key [count]"
        "Removes the first elements, and returns them.";
    "lpos" -3 Read READ ONE List "6.0.6" |args, _| read(args, search);
        "LPOS key element [RANK rank] [COUNT count] [MAXLEN length]"
        "Returns the indexes at which an element occurs.";
    "lpush" -3 Write READ_WRITE ONE List "1.0.0" |args, _| write(args, |args, key| push(args, key, Front)); event Named('l', "lpush"), import EDITS;
        "LPUSH key element [element ...]"
        "Adds elements at the front, and returns the new length.";
    "lpushx" -3 Write READ_WRITE ONE List [Counts] "2.2.0" |args, _| removal(args, |args, key| push_if_exists(args, key, Front)); event Named('l', "lpush"), import EDITS;
        "LPUSHX key element [element ...]"
        "LPUSH, if the list exists.";
    "lrange" 4 Read READ ONE List "1.0.0" |args, _| read(args, range);
        "LRANGE key start stop"
        "Returns the elements between two indexes.";
    "lrem" 4 Write READ_WRITE ONE List [Counts, Drains] "1.0.0" |args, _| removal(args, remove); event Named('l', "lrem"), import EDITS;
        "LREM key count element"
        "Removes the first occurrences of an element, the last with a negative count, or all with 0. Returns how many.";
    "lset" 4 Write READ_WRITE ONE List "1.0.0" |args, _| write(args, set); event Named('l', "lset"), import EDITS;
        "LSET key index element"
        "Replaces the element at an index.";
    "ltrim" 4 Write READ_WRITE ONE List [Drains] "1.0.0" |args, _| write(args, trim); event Named('l', "ltrim"), import EDITS;
        "LTRIM key start stop"
        "Keeps only the elements between two indexes.";
    "rpop" -2 Write READ_WRITE ONE List [Drains] "1.0.0" |args, _| removal(args, |args, key| pop(args, key, Back)); event Named('l', "rpop"), import EDITS;
        "RPOP key [count]"
        "Removes the last elements, and returns them.";
    "rpush" -3 Write READ_WRITE ONE List "1.0.0" |args, _| write(args, |args, key| push(args, key, Back)); event Named('l', "rpush"), import EDITS;
        "RPUSH key element [element ...]"
        "Adds elements at the end, and returns the new length.";
    "rpushx" -3 Write READ_WRITE ONE List [Counts] "2.2.0" |args, _| removal(args, |args, key| push_if_exists(args, key, Back)); event Named('l', "rpush"), import EDITS;
        "RPUSHX key element [element ...]"
        "RPUSH, if the list exists.";
};

/// A splice copies a whole list that is one value, so more elements than this are removed from it in one pass.
const SPLICES_MAX: usize = 16;
const RANK_IS_ZERO: &str = "RANK can't be zero: use 1 to start from the first match, 2 from the second ... \
    or use negative to start from the end of the list";

fn get(args: &Args<'_>, key: &KeyState) -> Outcome {
    let list = key.collection(List)?;
    if list.is_empty() {
        return Ok(Reply::Null);
    }
    let index = args.number(2)?;
    Ok(list.slice(positions(index, index, list.len())).next().map_or(Reply::Null, member))
}

fn range(args: &Args<'_>, key: &KeyState) -> Outcome {
    let (start, stop, list) = (args.number(2)?, args.number(3)?, key.collection(List)?);
    Ok(Reply::Array(list.slice(positions(start, stop, list.len())).map(member).collect()))
}

fn search(args: &Args<'_>, key: &KeyState) -> Outcome {
    let (mut rank, mut count, mut compared) = (1, None, 0);
    for at in (3..args.len()).step_by(2) {
        let is = |option| at + 1 < args.len() && args.is(at, option);
        if is("RANK") {
            rank = Some(signed_count(args, at + 1)?).filter(|rank| *rank != 0).ok_or(RANK_IS_ZERO)?;
        } else if is("COUNT") {
            count = Some(at_least(0, args, at + 1).ok_or("COUNT can't be negative")?);
        } else if is("MAXLEN") {
            compared = at_least(0, args, at + 1).ok_or("MAXLEN can't be negative")?;
        } else {
            return Err(SYNTAX_ERROR.into());
        }
    }
    let (list, end) = (key.collection(List)?, if rank < 0 { Back } else { Front });
    let found = occurrences(list, args.at(2), end, limit(compared, list.len()));
    let (mut found, wanted) =
        (found.skip(magnitude(rank) - 1).map(Reply::count), limit(count.unwrap_or(1), list.len()));
    Ok(match count {
        Some(_) => Reply::Array(found.take(wanted).collect()),
        None => found.next().unwrap_or(Reply::Null),
    })
}

/// The positions of `wanted` among the `count` elements nearest to `end`, in their order from there.
fn occurrences(list: &Chunks, wanted: &[u8], end: End, count: usize) -> impl Iterator<Item = usize> {
    windows(list, end, count).flat_map(move |(positions, elements)| {
        end.collect(
            positions.zip(elements).filter_map(|(at, element)| (element.member == wanted).then_some(at)),
        )
    })
}

/// How many of `available` a limit allows, where 0 means no limit.
fn limit(given: usize, available: usize) -> usize {
    if given == 0 { available } else { given.min(available) }
}

fn push(args: &Args<'_>, key: &mut KeyState, end: End) -> Outcome {
    let (len, elements) = (key.collection(List)?.len(), args.skip(2).iter().map(Element::new));
    if !may_fit(key, elements.clone()) {
        return Err(key.refuse_collection());
    }
    key.change(List, |list| match end {
        Front => list.splice(0..0, elements.rev()),
        Back => list.splice(len..len, elements),
    })?;
    Ok(Reply::count(len + args.len() - 2))
}

fn push_if_exists(args: &Args<'_>, key: &mut KeyState, end: End) -> Outcome {
    if key.value.is_some() { push(args, key, end) } else { Ok(Reply::Integer(0)) }
}

fn pop(args: &Args<'_>, key: &mut KeyState, end: End) -> Outcome {
    if args.len() > 3 {
        return Err(wrong_arity(&args.text(0).to_lowercase()));
    }
    Ok(match pop_count(args)? {
        None => super::pop(key, List, (end, 1), member)?.pop().unwrap_or(Reply::Null),
        Some(_) if key.value.is_none() => Reply::NullArray,
        Some(count) => Reply::Array(super::pop(key, List, (end, count), member)?),
    })
}

fn insert(args: &Args<'_>, key: &mut KeyState) -> Outcome {
    let (side, list) = (End::parse(args, 2, ["BEFORE", "AFTER"])?, key.collection(List)?);
    let Some(pivot) = occurrences(list, args.at(3), Front, list.len()).next() else {
        return Ok(Reply::Integer(if list.is_empty() { 0 } else { -1 }));
    };
    let (at, len) = (pivot + usize::from(side == Back), list.len() + 1);
    key.change(List, |list| list.splice(at..at, [Element::new(args.at(4))]))?;
    Ok(Reply::count(len))
}

fn set(args: &Args<'_>, key: &mut KeyState) -> Outcome {
    let list = key.collection(List)?;
    if list.is_empty() {
        return Err("no such key".into());
    }
    let index = args.number(2)?;
    let replaced = positions(index, index, list.len());
    if replaced.is_empty() {
        return Err("index out of range".into());
    }
    key.change(List, |list| list.splice(replaced, [Element::new(args.at(3))]))?;
    Ok(Reply::OK)
}

fn trim(args: &Args<'_>, key: &mut KeyState) -> Outcome {
    let (start, stop, list) = (args.number(2)?, args.number(3)?, key.collection(List)?);
    if !list.is_empty() {
        let kept = positions(start, stop, list.len());
        key.change(List, |list| {
            if kept.start > 0 {
                list.splice(0..kept.start, []);
            }
            // As in Redis, this is a write even if it removes nothing.
            if kept.start == 0 || kept.len() < list.len() {
                list.splice(kept.len()..list.len(), []);
            }
        })?;
    }
    Ok(Reply::OK)
}

fn remove(args: &Args<'_>, key: &mut KeyState) -> Outcome {
    let (count, list) = (args.number(2)?, key.collection(List)?);
    let (end, wanted) = (if count < 0 { Back } else { Front }, limit(magnitude(count), list.len()));
    let mut found: Vec<_> = occurrences(list, args.at(3), end, list.len()).take(wanted).collect();
    found.sort_unstable();
    key.change(List, |list| {
        if found.len() <= SPLICES_MAX || matches!(list, Chunks::Large(_)) {
            for neighbours in found.chunk_by(|left, right| left + 1 == *right).rev() {
                list.splice(neighbours[0]..neighbours[0] + neighbours.len(), []);
            }
        } else {
            let mut skipped = 0..found[0];
            list.remove_where(found.len(), |element| {
                skipped.next().is_none() && element.member == args.at(3)
            });
        }
    })?;
    Ok(Reply::count(found.len()))
}
