//! Commands on sets.

use quorate_types::collection::Element;
use quorate_types::collection::Kind::Set;
use quorate_wire::Reply;

use super::{
    Members, Outcome, check_one_key, length, member, pop_count, presence, random, read, removal,
    remove_members, reply_for_each, scan, write,
};
use crate::args::Args;
use crate::spec::Spec;
use crate::state::KeyState;
use crate::statement::{Context, Parse, Parsed, Part, Statement};

pub(crate) const COMMANDS: &[Spec<Parse>] = crate::commands! {
    "sadd" -3 Write READ_WRITE ONE Set "1.0.0" |args, _| write(args, add);
        "SADD key member [member ...]"
        "Adds members, and returns how many of them are new.";
    "scard" 2 Read READ ONE Set "1.0.0" |_, _| length(Set);
        "SCARD key"
        "Returns the number of members.";
    "sdiff" -2 Read READ ALL Set "1.0.0" members;
        "SDIFF key"
        "Returns all members. Other keys are refused.";
    "sinter" -2 Read READ ALL Set "1.0.0" members;
        "SINTER key"
        "Returns all members. Other keys are refused.";
    "sismember" 3 Read READ ONE Set "1.0.0" |args, _| read(args, contains);
        "SISMEMBER key member"
        "Returns 1 if the set has the member.";
    "smembers" 2 Read READ ONE Set "1.0.0" members;
        "SMEMBERS key"
        "Returns all members, in the order of their bytes.";
    "smismember" -3 Read READ ONE Set "6.2.0" |args, _| read(args, contains_each);
        "SMISMEMBER key member [member ...]"
        "Returns for each member whether the set has it.";
    "spop" -2 Write READ_WRITE ONE Set "1.0.0" |args, _| removal(args, pop);
        "SPOP key [count]"
        "Removes random members, and returns them.";
    "srandmember" -2 Read READ ONE Set "1.0.0" |args, _| read(args, |args, key| random::members(args, key, Set));
        "SRANDMEMBER key [count]"
        "Returns random members. With a negative count they may repeat.";
    "srem" -3 Write READ_WRITE ONE Set "1.0.0" |args, _| removal(args, |args, key| remove_members(args, key, Set));
        "SREM key member [member ...]"
        "Removes members, and returns how many of them existed.";
    "sscan" -3 Read READ ONE Set "2.8.0" |args, _| read(args, |args, key| scan::matching(args, key, Set));
        "SSCAN key cursor [MATCH pattern] [COUNT count]"
        "Returns all matching members in one call.";
    "sunion" -2 Read READ ALL Set "1.0.0" members;
        "SUNION key"
        "Returns all members. Other keys are refused.";
};

/// `SMEMBERS`, and the union, intersection or difference of a set with itself.
fn members(args: &Args<'_>, _: Context) -> Parsed {
    check_one_key(args, 1..args.len())?;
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

fn pop(args: &Args<'_>, key: &mut KeyState) -> Outcome {
    let (count, len) = (pop_count(args)?, key.collection(Set)?.len());
    let mut popped = Vec::new();
    if count.unwrap_or(1) == 1 && len > 0 {
        let chosen = random::one(key, len);
        popped.extend(key.collection(Set)?.slice(chosen.clone()).map(member));
        key.change(Set, |set| set.splice(chosen, []))?;
    } else if let Some(count) = count {
        let mut is_chosen = random::subset(key, count, len).into_iter();
        let is_popped = |element: Element<'_>| {
            let is_popped = is_chosen.next() == Some(true);
            popped.extend(is_popped.then(|| member(element)));
            is_popped
        };
        key.change(Set, |set| set.remove_where(count, is_popped))?;
    }
    Ok(if count.is_some() { Reply::Set(popped) } else { popped.pop().unwrap_or(Reply::Null) })
}
