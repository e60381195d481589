//! Commands that read and write a value as a string of bytes.

use std::ops::Range;

use bytes::Bytes;
use quorate_types::collection::has_mark;
use quorate_wire::{Command, CommandError, Condition, ExpiryRequest, Reply, Writes};

use crate::args::{Args, SYNTAX_ERROR, unsupported, wrong_arity};
use crate::collections::serial;
use crate::error::Error;
use crate::expiry::{EXPIRIES, MILLISECONDS, SECONDS, expiry_option, ttl};
use crate::spec::Spec;
use crate::statement::{Context, Parse, Parsed, Part, Statement, count, first};

pub(crate) const COMMANDS: &[Spec<Parse>] = crate::commands! {
    "append" 3 Write READ_WRITE ONE String "2.0.0" append; event Named('$', "append"), import EDITS;
        "APPEND key value"
        "Appends to a value, and returns its new length.";
    "delex" -2 Write READ_WRITE ONE String "8.4.0" del_ex; event None, import EDITS;
        "DELEX key [IFEQ value | IFNE value]"
        "Deletes a key if its value equals (IFEQ) or differs from (IFNE) the given one. Returns 1 if it did.";
    "get" 2 Read READ ONE String "1.0.0" |_, _| Ok(Statement::Get);
        "GET key"
        "Returns the value of a key.";
    "getdel" 2 Write READ_WRITE ONE String [Drains] "6.2.0" get_del; event None, import REPLACES;
        "GETDEL key"
        "Deletes a key, and returns its value.";
    "getex" -2 Write READ_WRITE ONE String "6.2.0" get_ex; event Expiry, import LIKE_GETEX;
        "GETEX key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST]"
        "Returns the value of a key, and sets its expiry.";
    "getrange" 4 Read READ ONE String "2.4.0" get_range;
        "GETRANGE key start end"
        "Returns a part of the value of a key.";
    "getset" 3 Write READ_WRITE ONE String "1.0.0" get_set; event Named('$', "set"), import REPLACES;
        "GETSET key value"
        "Sets the value of a key, and returns the old one.";
    "mget" -2 Read READ ALL String "1.0.0" |args, _| Ok(Statement::GetEach(args.len() - 1));
        "MGET key [key ...]"
        "Returns the values of keys.";
    "mset" -3 Write WRITE PAIRS String "1.0.1" mset; event Named('$', "set"), import WHOLE_KEYS;
        "MSET key value [key value ...]"
        "Sets several keys.";
    "msetex" -4 Write READ_WRITE COUNTED_PAIRS String "8.4.0" mset_ex; event Named('$', "set"), import WHOLE_KEYS;
        "MSETEX numkeys key value [key value ...] [NX | XX] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]"
        "Sets keys and their expiry if the condition holds for all, and returns 1 if it did.";
    "msetnx" -3 Write READ_WRITE PAIRS String "1.0.1" mset_nx; event Named('$', "set"), import WHOLE_KEYS;
        "MSETNX key value [key value ...]"
        "Sets keys if none of them has a value, and returns 1 if it did.";
    "psetex" 4 Write WRITE ONE String [Sets(3)] "2.6.0" set_ex::<MILLISECONDS>; event Named('$', "set"), import REPLACES_WITH_TIME;
        "PSETEX key milliseconds value"
        "Sets the value of a key and its expiry.";
    "set" -3 Write WRITE ONE String [Sets(2)] "1.0.0" set; event Named('$', "set"), import LIKE_SET;
        "SET key value [NX | XX | IFEQ value | IFNE value] [GET] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]"
        "Sets the value of a key. Returns nil if the condition is false, or the old value with GET.";
    "setex" 4 Write WRITE ONE String [Sets(3)] "2.0.0" set_ex::<SECONDS>; event Named('$', "set"), import REPLACES_WITH_TIME;
        "SETEX key seconds value"
        "Sets the value of a key and its expiry.";
    "setnx" 3 Write READ_WRITE ONE String "1.0.0" set_nx; event Named('$', "set"), import EDITS;
        "SETNX key value"
        "Sets a key that has no value, and returns 1 if it did.";
    "setrange" 4 Write READ_WRITE ONE String "2.2.0" set_range; event Named('$', "setrange"), import EDITS;
        "SETRANGE key offset value"
        "Overwrites a part of a value, and returns its new length.";
    "strlen" 2 Read READ ONE String "2.2.0" strlen;
        "STRLEN key"
        "Returns the length of the value of a key.";
    "substr" 4 Read READ ONE String "1.0.0" get_range;
        "SUBSTR key start end"
        "Returns a part of the value of a key: the old name of GETRANGE.";
};

/// Argument `at` as a string to write, which must not look like a collection.
#[inline]
pub fn string_argument(args: &Args<'_>, at: usize) -> Result<Bytes, Error> {
    if has_mark(args.at(at)) { Err(Error::from(CommandError::ReservedPrefix)) } else { Ok(args.bytes(at)) }
}

fn set(args: &Args<'_>, context: Context) -> Parsed {
    if args.len() == 3 {
        return Ok(Statement::Put(string_argument(args, 2)?, ExpiryRequest::KeyspaceDefault));
    }
    set_with_options(args, context)
}

fn set_with_options(args: &Args<'_>, context: Context) -> Parsed {
    let (mut condition, mut returns_old, mut taken, mut at) = (Condition::Always, false, Vec::new(), 3);
    while at < args.len() {
        let has_argument = EXPIRIES.iter().chain(&["IFEQ", "IFNE"]).any(|word| args.is(at, word));
        let end = at + 1 + usize::from(has_argument);
        if let Some(new) = existence(args, at).or(comparison(args, at)?) {
            if condition != Condition::Always
                && std::mem::discriminant(&condition) != std::mem::discriminant(&new)
            {
                return Err(SYNTAX_ERROR.into());
            }
            condition = new;
            taken.extend(at..end);
        } else if args.is(at, "GET") {
            returns_old = true;
            taken.push(at);
        }
        at = end;
    }
    let rest = (!taken.is_empty()).then(|| args.spans_except(&taken));
    let rest = rest.as_ref().map_or(*args, |rest| args.with(rest));
    let (value, expiry) = (
        string_argument(args, 2)?,
        expiry_option(&rest, 3, context.wall_ms)?.unwrap_or(ExpiryRequest::KeyspaceDefault),
    );
    if condition == Condition::Always && !returns_old {
        return Ok(Statement::Put(value, expiry));
    }
    let set = Command::Set { value, expiry, condition };
    Ok(Statement::atomic(if returns_old { vec![Command::Get, set] } else { vec![set] }, first))
}

/// `NX` or `XX` as argument `at`.
fn existence(args: &Args<'_>, at: usize) -> Option<Condition> {
    let flags = [("NX", Condition::Absent), ("XX", Condition::Exists)];
    flags.into_iter().find_map(|(word, condition)| args.is(at, word).then_some(condition))
}

/// `IFEQ value` or `IFNE value`, from argument `at` on.
fn comparison(args: &Args<'_>, at: usize) -> Result<Option<Condition>, Error> {
    let is = |word| args.is(at, word) && at + 1 < args.len();
    if let Some(word) = ["IFDEQ", "IFDNE"].into_iter().find(|word| is(word)) {
        return Err(unsupported(word, "values have no digest. Compare the value itself with IFEQ or IFNE"));
    }
    let value = |word| is(word).then(|| args.bytes(at + 1));
    Ok(value("IFEQ").map(Condition::Equals).or_else(|| value("IFNE").map(Condition::Differs)))
}

fn set_ex<const UNIT_MS: u32>(args: &Args<'_>, context: Context) -> Parsed {
    Ok(Statement::Put(string_argument(args, 3)?, ttl(args, 2, UNIT_MS, context.wall_ms)?))
}

fn set_nx(args: &Args<'_>, _: Context) -> Parsed {
    Ok(Statement::atomic([set_if(args, Condition::Absent)?], count))
}

fn get_set(args: &Args<'_>, _: Context) -> Parsed {
    Ok(Statement::atomic([Command::Get, set_if(args, Condition::Always)?], first))
}

fn set_if(args: &Args<'_>, condition: Condition) -> Result<Command, Error> {
    Ok(Command::Set { value: string_argument(args, 2)?, expiry: ExpiryRequest::KeyspaceDefault, condition })
}

fn mset(args: &Args<'_>, _: Context) -> Parsed {
    if args.len().is_multiple_of(2) {
        return Err(wrong_arity("mset"));
    }
    for at in (2..args.len()).step_by(2) {
        string_argument(args, at)?;
    }
    Ok(Statement::PutEach(args.bytes(args.len() - 1)))
}

fn mset_nx(args: &Args<'_>, _: Context) -> Parsed {
    if args.len().is_multiple_of(2) {
        return Err(wrong_arity("msetnx"));
    }
    set_all_if(args, 1..args.len(), Condition::Absent, ExpiryRequest::KeyspaceDefault)
}

fn mset_ex(args: &Args<'_>, context: Context) -> Parsed {
    let count = args.integer(1).filter(|count| (1..=i32::MAX.into()).contains(count));
    let end = 2 + 2 * count.ok_or("invalid numkeys value")? as usize;
    if end > args.len() {
        return Err("wrong number of key-value pairs".into());
    }
    let (mut condition, mut taken, mut at) = (Condition::Always, Vec::new(), end);
    while at < args.len() {
        if let Some(new) = existence(args, at) {
            if condition != Condition::Always && condition != new {
                return Err(SYNTAX_ERROR.into());
            }
            condition = new;
            taken.push(at);
        }
        at += 1 + usize::from(EXPIRIES.iter().any(|word| args.is(at, word)));
    }
    let expiry = expiry_option(&args.with(&args.spans_except(&taken)), end, context.wall_ms)?;
    set_all_if(args, 2..end, condition, expiry.unwrap_or(ExpiryRequest::KeyspaceDefault))
}

/// Writes the keys and values at `pairs` if all keys meet `condition`.
fn set_all_if(args: &Args<'_>, pairs: Range<usize>, condition: Condition, expiry: ExpiryRequest) -> Parsed {
    serial(args, Writes::Sometimes, move |args, database| {
        let keys = pairs.clone().step_by(2);
        if !database.keys(keys.clone().map(|at| args.at(at)))?.iter().all(|key| key.meets(&condition)) {
            return Ok(Reply::Integer(0));
        }
        for at in keys {
            // These errors abort the program, which undoes the writes of the earlier keys.
            let (key, value) = (database.key(args.at(at))?, string_argument(args, at + 1)?);
            key.check_size(value.len())?;
            key.write(Some(value), expiry);
        }
        Ok(Reply::Integer(1))
    })
}

fn get_ex(args: &Args<'_>, context: Context) -> Parsed {
    Ok(expiry_option(args, 2, context.wall_ms)?.map_or(Statement::Get, Statement::GetEx))
}

fn get_del(_: &Args<'_>, _: Context) -> Parsed {
    Ok(Statement::atomic([Command::Get, Command::Delete(Condition::Exists)], first))
}

fn del_ex(args: &Args<'_>, _: Context) -> Parsed {
    let condition = match args.len() {
        2 => Condition::Exists,
        4 => comparison(args, 2)?.ok_or("Invalid condition. Use IFEQ or IFNE")?,
        _ => return Err(wrong_arity("delex")),
    };
    Ok(Statement::atomic([Command::Delete(condition)], count))
}

fn strlen(_: &Args<'_>, _: Context) -> Parsed {
    Ok(Statement::read(Part::Value, |key| Ok(Reply::count(key.string()?.len()))))
}

fn get_range(args: &Args<'_>, _: Context) -> Parsed {
    let (start, end) = (args.number(2)?, args.number(3)?);
    // After a slice, the next edit in a transaction would copy the whole value, and each reply would keep one such copy.
    Ok(Statement::read(Part::Value, move |key| {
        Ok(Reply::Bulk(Bytes::copy_from_slice(range(key.string()?, start, end))))
    }))
}

/// `value` from `start` to `end` inclusive; negative positions count from the end.
fn range(value: &[u8], start: i64, end: i64) -> &[u8] {
    let len = (value.len() as u64).cast_signed();
    let place = |at: i64| if at < 0 { (len + at).max(0) } else { at };
    if start < 0 && end < 0 && start > end {
        return &[];
    }
    let (start, end) = (place(start), place(end).min(len - 1));
    if start > end || len == 0 { &[] } else { &value[start as usize..=end as usize] }
}

fn append(args: &Args<'_>, _: Context) -> Parsed {
    Ok(Statement::atomic([Command::Append(args.bytes(2))], first))
}

fn set_range(args: &Args<'_>, _: Context) -> Parsed {
    let offset @ 0.. = args.number(2)? else { return Err("offset is out of range".into()) };
    Ok(Statement::atomic([Command::SetRange(offset.try_into().unwrap_or(u32::MAX), args.bytes(3))], first))
}
