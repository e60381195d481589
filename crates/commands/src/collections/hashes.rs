//! Commands on hashes.

use std::ops::Range;

use quorate_types::collection::Element;
use quorate_types::collection::Kind::Hash;
use quorate_wire::{CommandError, Reply};

use super::ranges::{Bound, By};
use super::{
    Chunks, End, Members, Outcome, at_least, length, may_fit, member, presence, random, read, removal,
    remove_members, reply_for_each, scan, value, with_value, write,
};
use crate::apply::decimals;
use crate::args::{Args, SYNTAX_ERROR, integer, unsupported, wrong_arity};
use crate::err;
use crate::error::Error;
use crate::expiry::EXPIRIES;
use crate::spec::Spec;
use crate::state::KeyState;
use crate::statement::{Parse, Parsed, Statement};

pub(crate) const COMMANDS: &[Spec<Parse>] = crate::commands! {
    "hdel" -3 Write READ_WRITE ONE Hash [Counts, Drains] "2.0.0" |args, _| removal(args, |args, key| remove_members(args, key, Hash)); event Named('h', "hdel"), import EDITS;
        "HDEL key field [field ...]"
        "Removes fields, and returns how many of them existed.";
    "hexists" 3 Read READ ONE Hash "2.0.0" |args, _| read(args, |args, key| field(args, key).map(presence));
        "HEXISTS key field"
        "Returns 1 if the field exists.";
    "hget" 3 Read READ ONE Hash "2.0.0" |args, _| read(args, |args, key| field(args, key).map(value_or_null));
        "HGET key field"
        "Returns the value of a field.";
    "hgetall" 2 Read READ ONE Hash "2.0.0" |args, _| read(args, |_, key| all(key, with_value).map(Reply::Map));
        "HGETALL key"
        "Returns all fields with their values, in the order in which they were added. A large hash of a serial keyspace is ordered by field.";
    "hgetdel" -5 Write READ_WRITE ONE Hash [Drains] "8.0.0" |args, _| removal(args, take_fields); event Named('h', "hdel"), import EDITS;
        "HGETDEL key FIELDS numfields field [field ...]"
        "Removes fields, and returns their values.";
    "hincrby" 4 Write READ_WRITE ONE Hash "2.0.0" |args, _| write(args, increment); event Named('h', "hincrby"), import EDITS;
        "HINCRBY key field increment"
        "Adds to the integer in a field, and returns the sum.";
    "hincrbyfloat" 4 Write READ_WRITE ONE Hash "2.6.0" |args, _| write(args, increment_float); event Named('h', "hincrbyfloat"), import EDITS;
        "HINCRBYFLOAT key field increment"
        "Adds to the decimal fraction in a field, and returns the sum.";
    "hkeys" 2 Read READ ONE Hash "2.0.0" |args, _| read(args, |_, key| all(key, member).map(Reply::Array));
        "HKEYS key"
        "Returns the names of all fields.";
    "hlen" 2 Read READ ONE Hash "2.0.0" |_, _| length(Hash);
        "HLEN key"
        "Returns the number of fields.";
    "hmget" -3 Read READ ONE Hash "2.0.0" |args, _| read(args, get_each);
        "HMGET key field [field ...]"
        "Returns the values of fields.";
    "hmset" -4 Write READ_WRITE ONE Hash "2.0.0" |args, _| write(args, |args, key| set(args, key).and(Ok(Reply::OK))); event Named('h', "hset"), import EDITS;
        "HMSET key field value [field value ...]"
        "Sets fields, and returns OK.";
    "hrandfield" -2 Read READ ONE Hash "6.2.0" |args, _| read(args, |args, key| random::members(args, key, Hash));
        "HRANDFIELD key [count [WITHVALUES]]"
        "Returns random fields. With a negative count they may repeat.";
    "hscan" -3 Read READ ONE Hash "2.8.0" |args, _| read(args, |args, key| scan::matching(args, key, Hash));
        "HSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES]"
        "Returns all matching fields in one call, with their values unless NOVALUES is given.";
    "hset" -4 Write READ_WRITE ONE Hash "2.0.0" |args, _| write(args, set); event Named('h', "hset"), import EDITS;
        "HSET key field value [field value ...]"
        "Sets fields, and returns how many of them are new.";
    "hsetex" -6 Write READ_WRITE ONE Hash "8.0.0" |args, _| set_with_options(args); event Named('h', "hset"), import EDITS;
        "HSETEX key [FNX | FXX] [KEEPTTL] FIELDS numfields field value [field value ...]"
        "Sets fields, with FNX only if none exists and with FXX only if all do, and returns 1 if it did. An expiry is refused.";
    "hsetnx" 4 Write READ_WRITE ONE Hash [Counts] "2.0.0" |args, _| removal(args, set_if_absent); event Named('h', "hset"), import EDITS;
        "HSETNX key field value"
        "Sets a field that does not exist, and returns 1 if it did.";
    "hstrlen" 3 Read READ ONE Hash "3.2.0" |args, _| read(args, value_length);
        "HSTRLEN key field"
        "Returns the length of the value of a field.";
    "hvals" 2 Read READ ONE Hash "2.0.0" |args, _| read(args, |_, key| all(key, value).map(Reply::Array));
        "HVALS key"
        "Returns the values of all fields.";
    "kv.range" -4 Read READ ONE Hash "0.4.0" |args, _| read(args, range);
        "KV.RANGE key from to [REV] [LIMIT count]"
        "Returns the fields of a hash between two bounds with their values, in the order of their bytes. The bounds are those of ZRANGE with BYLEX.";
};

/// The field that is named after the key.
fn field<'a>(args: &Args<'_>, key: &'a KeyState) -> Result<Option<Element<'a>>, Error> {
    Ok(key.collection(Hash)?.find(args.at(2)))
}

fn value_or_null(field: Option<Element<'_>>) -> Reply {
    field.map_or(Reply::Null, value)
}

fn value_length(args: &Args<'_>, key: &KeyState) -> Outcome {
    Ok(Reply::count(field(args, key)?.map_or(0, |field| field.value.len())))
}

fn get_each(args: &Args<'_>, key: &KeyState) -> Outcome {
    reply_for_each(args, key, Hash, value_or_null)
}

/// `HGETDEL`. A field that is named twice is absent the second time.
fn take_fields(args: &Args<'_>, key: &mut KeyState) -> Outcome {
    let (hash, names) = (key.collection(Hash)?, args.skip(4).iter());
    if !args.is(2, "FIELDS") {
        return Err("Mandatory argument FIELDS is missing or not at the right position".into());
    }
    if at_least(1, args, 3).ok_or("Number of fields must be a positive integer")? != names.len() {
        return Err("The `numfields` parameter must match the number of arguments".into());
    }
    let values = {
        let found = Members::found(key, hash, names.clone());
        let mut left: Vec<_> = found.elements().iter().copied().map(Some).collect();
        names.map(|name| value_or_null(found.position(name).and_then(|at| left[at].take()))).collect()
    };
    remove_members(&args.skip(2), key, Hash)?;
    Ok(Reply::Array(values))
}

fn all<Item>(key: &KeyState, reply: fn(Element<'_>) -> Item) -> Result<Vec<Item>, Error> {
    Ok(key.collection(Hash)?.iter().map(reply).collect())
}

/// `KV.RANGE`. With `REV`, the first bound is the upper one.
fn range(args: &Args<'_>, key: &KeyState) -> Outcome {
    let (mut from, mut limit, mut rest) = (End::Front, usize::MAX, 4..args.len());
    while let Some(at) = rest.next() {
        if args.is(at, "REV") {
            from = End::Back;
        } else {
            let count = rest.next().filter(|_| args.is(at, "LIMIT")).ok_or(SYNTAX_ERROR)?;
            limit = at_least(0, args, count).ok_or("LIMIT must be an integer that is not negative")?;
        }
    }
    let [min, max] = if from == End::Front { [2, 3] } else { [3, 2] }.map(|at| args.at(at));
    let (min, max) = (Bound::parse(min, By::Member, End::Front)?, Bound::parse(max, By::Member, End::Back)?);
    let limited = |len: usize| from.locate(0..limit.min(len), len);
    let hash = key.collection(Hash)?;
    if let Chunks::Large(_) = hash {
        let all = hash.between(|field| min.is_after(field), |field| max.is_after(field));
        let Range { start, end } = limited(all.len());
        return Ok(Reply::Pairs(
            from.collect(hash.slice(all.start + start..all.start + end).map(with_value)),
        ));
    }
    let mut all: Vec<_> = hash.iter().filter(|field| !min.is_after(*field) && max.is_after(*field)).collect();
    all.sort_unstable_by_key(|field| field.member);
    Ok(Reply::Pairs(from.collect(all[limited(all.len())].iter().copied().map(with_value))))
}

fn set(args: &Args<'_>, key: &mut KeyState) -> Outcome {
    if !args.len().is_multiple_of(2) {
        return Err(wrong_arity(&args.text(0).to_lowercase()));
    }
    set_fields(key, (2..args.len()).step_by(2).map(|at| Element::field(args.at(at), args.at(at + 1))))
}

/// `HSETEX`, as which Redis 8 logs and replicates each `HINCRBYFLOAT`.
fn set_with_options(args: &Args<'_>) -> Parsed {
    const NO_EXPIRY: &str = "fields do not expire. Use EXPIRE on the key, or one key per field";
    let (mut must_exist, mut pairs, mut at) = (None, None, 2);
    while at < args.len() {
        if args.is(at, "FIELDS") && at + 1 < args.len() && pairs.is_none() {
            let count = at_least(1, args, at + 1).ok_or("invalid number of fields")?;
            if count > (args.len() - at - 2) / 2 {
                return Err("wrong number of arguments".into());
            }
            pairs = Some(at + 2..at + 2 + 2 * count);
            at += 1 + 2 * count;
        } else if args.is(at, "FNX") || args.is(at, "FXX") {
            if must_exist.replace(args.is(at, "FXX")).is_some() {
                return Err("Only one of FXX or FNX arguments can be specified".into());
            }
        } else if EXPIRIES.iter().any(|word| args.is(at, word)) {
            return Err(unsupported("HSETEX with an expiry", NO_EXPIRY));
        } else if !args.is(at, "KEEPTTL") {
            return Err(err!("unknown argument: {:.128}", args.text(at)));
        }
        at += 1;
    }
    let (pairs, args) = (pairs.ok_or(SYNTAX_ERROR)?, args.owned());
    Ok(Statement::write(move |key| {
        let args = args.args();
        let fields = pairs.clone().step_by(2).map(|at| Element::field(args.at(at), args.at(at + 1)));
        if let Some(must_exist) = must_exist {
            let mut names = fields.clone().map(|field| field.member);
            let found = Members::found(key, key.collection(Hash)?, names.clone());
            if names.any(|name| found.get(name).is_some() != must_exist) {
                return Ok(Reply::Integer(0));
            }
        }
        set_fields(key, fields).and(Ok(Reply::Integer(1)))
    }))
}

/// Replies with the number of new fields.
fn set_fields<'a>(key: &mut KeyState, fields: impl Iterator<Item = Element<'a>>) -> Outcome {
    key.collection(Hash)?;
    let given = Members::to_write(key, fields).filter(|given| may_fit(key, given.elements().iter().copied()));
    let Some(given) = given else { return Err(key.refuse_collection()) };
    key.change(Hash, |hash| hash.set_fields(&given)).map(Reply::count)
}

fn set_field(key: &mut KeyState, name: &[u8], value: &[u8]) -> Outcome {
    set_fields(key, std::iter::once(Element::field(name, value)))
}

fn set_if_absent(args: &Args<'_>, key: &mut KeyState) -> Outcome {
    if field(args, key)?.is_some() { Ok(Reply::Integer(0)) } else { set(args, key) }
}

fn increment(args: &Args<'_>, key: &mut KeyState) -> Outcome {
    let by = args.number(3)?;
    let old = field(args, key)?.map_or(Some(0), |field| integer(field.value));
    let old = old.ok_or("hash value is not an integer")?;
    let sum = old.checked_add(by).ok_or(CommandError::Overflow)?;
    set_field(key, args.at(2), sum.to_string().as_bytes())?;
    Ok(Reply::Integer(sum))
}

fn increment_float(args: &Args<'_>, key: &mut KeyState) -> Outcome {
    let (by, _) = decimals::parse(args.at(3)).ok_or(CommandError::NotAFloat)?;
    if by.is_infinite() {
        return Err("value is NaN or Infinity".into());
    }
    let old = field(args, key)?.map_or(&b"0"[..], |field| field.value);
    let sum = decimals::sum(old, args.at(3)).map_err(|error| match error {
        CommandError::NotAFloat => "hash value is not a float".into(),
        other => Error::from(other),
    })?;
    set_field(key, args.at(2), sum.as_bytes())?;
    Ok(Reply::Bulk(sum.into()))
}
