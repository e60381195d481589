//! Commands on sets.

use bytes::Bytes;
use quorate_types::collection::Element;
use quorate_types::collection::Kind::Set;
use quorate_wire::{Reply, Writes};

use super::{
    Members, Outcome, length, member, pop_count, presence, random, read, removal, remove_members,
    reply_for_each, scan, serial, write,
};
use crate::args::Args;
use crate::database::Database;
use crate::spec::Spec;
use crate::state::KeyState;
use crate::statement::{Parse, Parsed, Part, Statement};

pub(crate) const COMMANDS: &[Spec<Parse>] = crate::commands! {
    "sadd" -3 Write READ_WRITE ONE Set "1.0.0" |args, _| write(args, add); event Named('s', "sadd"), import EDITS;
        "SADD key member [member ...]"
        "Adds members, and returns how many of them are new.";
    "scard" 2 Read READ ONE Set "1.0.0" |_, _| length(Set);
        "SCARD key"
        "Returns the number of members.";
    "sismember" 3 Read READ ONE Set "1.0.0" |args, _| read(args, contains);
        "SISMEMBER key member"
        "Returns 1 if the set has the member.";
    "smembers" 2 Read READ ONE Set "1.0.0" |args, _| members(args);
        "SMEMBERS key"
        "Returns all members, in the order of their bytes.";
    "smismember" -3 Read READ ONE Set "6.2.0" |args, _| read(args, contains_each);
        "SMISMEMBER key member [member ...]"
        "Returns for each member whether the set has it.";
    "smove" 4 Write READ_WRITE TWO Set [Drains] "1.0.0" |args, _| serial(args, Writes::Sometimes, move_member); event FromTo('s', "srem", "sadd"), import MOVES;
        "SMOVE source destination member"
        "Moves a member to another set, and returns 1 if it existed.";
    "spop" -2 Write READ_WRITE ONE Set [Drains] "1.0.0" |args, _| removal(args, pop); event Named('s', "spop"), import EDITS;
        "SPOP key [count]"
        "Removes random members, and returns them.";
    "srandmember" -2 Read READ ONE Set "1.0.0" |args, _| read(args, |args, key| random::members(args, key, Set));
        "SRANDMEMBER key [count]"
        "Returns random members. With a negative count they may repeat.";
    "srem" -3 Write READ_WRITE ONE Set [Counts, Drains] "1.0.0" |args, _| removal(args, |args, key| remove_members(args, key, Set)); event Named('s', "srem"), import EDITS;
        "SREM key member [member ...]"
        "Removes members, and returns how many of them existed.";
    "sscan" -3 Read READ ONE Set "2.8.0" |args, _| read(args, |args, key| scan::matching(args, key, Set));
        "SSCAN key cursor [MATCH pattern] [COUNT count]"
        "Returns all matching members in one call.";
};

/// `SMEMBERS`, and the union, intersection or difference of a set with itself.
pub(super) fn members(args: &Args<'_>) -> Parsed {
    let subtracts_itself = args.len() > 2 && args.is(0, "SDIFF");
    Ok(Statement::read(Part::Value, move |key| {
        let set = key.collection(Set)?;
        Ok(Reply::Set(if subtracts_itself { Vec::new() } else { set.iter().map(member).collect() }))
    }))
}

fn contains(args: &Args<'_>, key: &KeyState) -> Outcome {
    Ok(presence(key.collection(Set)?.find(args.at(2))))
}

fn contains_each(args: &Args<'_>, key: &KeyState) -> Outcome {
    reply_for_each(args, key, Set, presence)
}

fn add(args: &Args<'_>, key: &mut KeyState) -> Outcome {
    key.collection(Set)?;
    let Some(given) = Members::to_write(key, args.skip(2).iter().map(Element::new)) else {
        return Err(key.refuse_collection());
    };
    key.change(Set, |set| set.merge(&given.into_sorted())).map(Reply::count)
}

fn move_member(args: &Args<'_>, database: &mut Database) -> Outcome {
    let (keys, moved) = (database.keys(args.upto(3).skip(1).iter())?, Element::new(args.at(3)));
    let source = keys[0].collection(Set)?;
    if source.is_empty() {
        return Ok(Reply::Integer(0));
    }
    keys[1].collection(Set)?;
    let exists = source.find(moved.member).is_some();
    if exists && args.at(1) != args.at(2) {
        let named = Members::of(keys[0], [moved]);
        database.key(args.at(1))?.change(Set, |set| set.remove_members(&named))?;
        database.key(args.at(2))?.change(Set, |set| set.merge(&[moved]))?;
    }
    Ok(Reply::Integer(exists.into()))
}

fn pop(args: &Args<'_>, key: &mut KeyState) -> Outcome {
    let (count, set) = (pop_count(args)?, key.collection(Set)?);
    let mut popped: Vec<Reply>;
    if count.unwrap_or(1) == 1 && !set.is_empty() {
        let chosen = random::one(key, set.len());
        popped = set.slice(chosen.clone()).map(member).collect();
        key.change(Set, |set| set.splice(chosen, []))?;
    } else {
        let chosen = random::distinct(key, count.unwrap_or(0), set).into_iter();
        let chosen: Vec<_> = chosen.map(|element| Bytes::copy_from_slice(element.member)).collect();
        let named = Members::of(key, chosen.iter().map(|member| Element::new(member)));
        key.change(Set, |set| set.remove_members(&named))?;
        drop(named);
        popped = chosen.into_iter().map(Reply::Bulk).collect();
    }
    Ok(if count.is_some() { Reply::Set(popped) } else { popped.pop().unwrap_or(Reply::Null) })
}
