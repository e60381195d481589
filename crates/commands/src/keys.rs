//! Commands on a key as a whole, whatever its value is.

mod parts;

use quorate_interchange::rdb::{self, PayloadError};
use quorate_types::Head;
use quorate_types::collection::{Kind, has_mark, type_name};
use quorate_wire::{Command, CommandResult, Condition, ExpiryRequest, Reply, Writes};

use crate::args::{Args, SYNTAX_ERROR, unsupported, wrong_arity};
use crate::collections::{Outcome, serial};
use crate::database::Database;
use crate::err;
use crate::error::{Code, Error};
use crate::expiry::{MILLISECONDS, ttl};
use crate::spec::Spec;
use crate::statement::{Context, Parse, Parsed, Part, Statement, first};

const NO_SUCH_KEY: &str = "no such key";
const KEY_EXISTS: Error = Error::fixed(Code::BusyKey, "Target key name already exists.");

pub(crate) const COMMANDS: &[Spec<Parse>] = crate::commands! {
    "copy" -3 Write READ_WRITE TWO Generic "6.2.0" copy; event Named('g', "copy_to"), import WHOLE_KEYS;
        "COPY source destination [REPLACE]"
        "Copies a key with its expiry, and returns 1 if it did. The option DB is refused.";
    "del" -2 Write WRITE ALL Generic [Drains] "1.0.0" |_, _| Ok(Statement::Delete); event None, import WHOLE_KEYS;
        "DEL key [key ...]"
        "Deletes keys, and returns how many of them existed. From QUORUM up, only one of several clients counts a key.";
    "dump" 2 Read READ ONE Generic "2.6.0" dump;
        "DUMP key"
        "Returns the value of a key in the format that RESTORE takes, here or in Redis.";
    "exists" -2 Read READ ALL Generic "1.0.0" exists;
        "EXISTS key [key ...]"
        "Returns how many of the keys exist.";
    "object" -2 Read READ SECOND Generic "2.2.3" object;
        "OBJECT ENCODING key | REFCOUNT key | HELP"
        "ENCODING is raw for a string, and listpack for a collection that is one packed value. Large collections of a serial keyspace are hashtable, skiplist or quicklist. REFCOUNT is 1. FREQ and IDLETIME are refused.";
    "rename" 3 Write READ_WRITE TWO Generic [Renames] "1.0.0" |args, _| serial(args, Writes::Usually, rename); event FromTo('g', "rename_from", "rename_to"), import WHOLE_KEYS;
        "RENAME key newkey"
        "Renames a key.";
    "renamenx" 3 Write READ_WRITE TWO Generic "1.0.0" |args, _| serial(args, Writes::Sometimes, rename_if_free); event FromTo('g', "rename_from", "rename_to"), import WHOLE_KEYS;
        "RENAMENX key newkey"
        "Renames a key unless the new one exists, and returns 1 if it did.";
    "restore" -4 Write READ_WRITE ONE Generic "2.6.0" restore; event Named('g', "restore"), import LIKE_RESTORE;
        "RESTORE key milliseconds payload [REPLACE] [ABSTTL] [IDLETIME seconds | FREQ frequency]"
        "Sets a key to the value that DUMP returned. IDLETIME and FREQ have no effect.";
    "restore-asking" -4 Write READ_WRITE ONE Server "3.0.0" restore; event Named('g', "restore"), import LIKE_RESTORE;
        "RESTORE-ASKING key milliseconds payload [REPLACE] [ABSTTL]"
        "RESTORE, as the MIGRATE of a Redis Cluster sends it.";
    "touch" -2 Read READ ALL Generic "3.2.1" exists;
        "TOUCH key [key ...]"
        "Returns how many of the keys exist; nothing is recorded.";
    "type" 2 Read READ ONE Generic "1.0.0" type_of;
        "TYPE key"
        "Returns string, hash, set, zset or list, or none if the key does not exist.";
    "unlink" -2 Write WRITE ALL Generic [Drains] "4.0.0" |_, _| Ok(Statement::Unlink); event None, import WHOLE_KEYS;
        "UNLINK key [key ...]"
        "Deletes keys, and returns how many of them existed. From QUORUM up, it is the same as DEL.";
};

fn exists(args: &Args<'_>, _: Context) -> Parsed {
    Ok(Statement::CountExisting(args.len() - 1))
}

/// Whether the first key exists, and whether the second does.
fn existence(args: &Args<'_>, database: &mut Database) -> Result<[bool; 2], Error> {
    Ok([database.key(args.at(1))?.value.is_some(), database.key(args.at(2))?.value.is_some()])
}

fn rename(args: &Args<'_>, database: &mut Database) -> Outcome {
    let [true, _] = existence(args, database)? else { return Err(NO_SUCH_KEY.into()) };
    if args.at(1) != args.at(2) {
        database.move_value(args.at(1), args.at(2))?;
    }
    Ok(Reply::OK)
}

fn rename_if_free(args: &Args<'_>, database: &mut Database) -> Outcome {
    match existence(args, database)? {
        [false, _] => Err(NO_SUCH_KEY.into()),
        [true, true] => Ok(Reply::Integer(0)),
        [true, false] => database.move_value(args.at(1), args.at(2)).map(|()| Reply::Integer(1)),
    }
}

fn copy(args: &Args<'_>, _: Context) -> Parsed {
    if let Some(at) = (3..args.len()).find(|at| !args.is(*at, "REPLACE")) {
        if !args.is(at, "DB") || at + 1 == args.len() {
            return Err(SYNTAX_ERROR.into());
        }
        args.number(at + 1)?;
        return Err(unsupported(
            "COPY with DB",
            "a command uses one keyspace. Omit DB, or use DUMP and RESTORE",
        ));
    }
    let replaces = args.len() > 3;
    serial(args, Writes::Sometimes, move |args, database| {
        if args.at(1) == args.at(2) {
            return Err("source and destination objects are the same".into());
        }
        let [has_source, has_destination] = existence(args, database)?;
        let copies = has_source && (replaces || !has_destination);
        if copies {
            database.copy_value(args.at(1), args.at(2))?;
        }
        Ok(Reply::Integer(copies.into()))
    })
}

fn type_of(_: &Args<'_>, _: Context) -> Parsed {
    Ok(Statement::read(Part::Type, |key| {
        Ok(Reply::Status(key.value.as_deref().map_or("none", type_name).into()))
    }))
}

fn object(args: &Args<'_>, _: Context) -> Parsed {
    const HELP: [&str; 5] = [
        "OBJECT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
        "ENCODING key",
        "    Returns raw for a string, and listpack for a collection.",
        "REFCOUNT key",
        "    Returns 1, because keys do not share values.",
    ];
    let of_value = |reply: fn(&[u8]) -> Reply| {
        Ok(Statement::read(Part::Value, move |key| Ok(key.value.as_deref().map_or(Reply::Null, reply))))
    };
    let subcommand = args.text(1).to_lowercase();
    match (subcommand.as_str(), args.len()) {
        ("encoding", 3) => of_value(|value| Reply::Bulk(encoding(value).into())),
        ("refcount", 3) => of_value(|_| Reply::Integer(1)),
        ("freq" | "idletime", 3) => {
            Err(unsupported(&format!("OBJECT {}", subcommand.to_uppercase()), "nodes do not record this"))
        }
        ("help", 2) => Ok(Statement::Reply(Reply::Array(HELP.map(|line| Reply::Status(line.into())).into()))),
        ("encoding" | "freq" | "help" | "idletime" | "refcount", _) => {
            Err(wrong_arity(&format!("object|{subcommand}")))
        }
        _ => Err(err!("unknown subcommand '{:.128}'. Try OBJECT HELP.", args.text(1))),
    }
}

/// The name of the encoding of Redis that is most like that of `value`.
fn encoding(value: &[u8]) -> &'static str {
    match Head::parse(value).map(|head| head.kind) {
        Some(Some(Kind::Hash | Kind::Set)) => "hashtable",
        Some(Some(Kind::SortedSet)) => "skiplist",
        Some(Some(Kind::List)) => "quicklist",
        Some(None) => "stream",
        None if has_mark(value) => "listpack",
        None => "raw",
    }
}

fn dump(_: &Args<'_>, _: Context) -> Parsed {
    Ok(Statement::read(Part::Value, |key| {
        if let Some(payload) = key.stream_payload() {
            return Ok(Reply::Bulk(payload.into()));
        }
        let Some(value) = key.whole_value()? else { return Ok(Reply::Null) };
        Ok(Reply::Bulk(rdb::to_payload(&value).map_err(|why| err!("{why}"))?.into()))
    }))
}

/// `RESTORE` of a string becomes a `SET` once its payload is checked and decoded.
fn restore(args: &Args<'_>, context: Context) -> Parsed {
    let (mut condition, mut is_absolute, mut rest) = (Condition::Absent, false, 4..args.len());
    while let Some(at) = rest.next() {
        if args.is(at, "REPLACE") {
            condition = Condition::Always;
        } else if args.is(at, "ABSTTL") {
            is_absolute = true;
        } else if args.is(at, "IDLETIME") || args.is(at, "FREQ") {
            args.number(rest.next().ok_or(SYNTAX_ERROR)?)?;
        } else {
            return Err(SYNTAX_ERROR.into());
        }
    }
    let expiry = match args.number(2)? {
        ..0 => return Err("Invalid TTL value, must be >= 0".into()),
        0 => ExpiryRequest::Never,
        at_ms if is_absolute => ExpiryRequest::AtMs(at_ms.unsigned_abs()),
        _ => ttl(args, 2, MILLISECONDS, context.wall_ms)?,
    };
    let value = match rdb::from_payload(args.at(3), context.value_bytes_max) {
        Err(PayloadError::NeedsParts) => {
            let (name, payload) = (args.bytes(1), args.bytes(3));
            return Ok(Statement::across(parts::IN_PARTS, Writes::Usually, move |database| {
                let key = database.key(&name)?;
                if key.meets(&condition) {
                    key.restore(&payload, expiry).map(|()| Reply::OK)
                } else {
                    Err(KEY_EXISTS)
                }
            }));
        }
        value => value?,
    };
    if has_mark(&value) {
        return Ok(Statement::write(move |key| {
            if !key.meets(&condition) {
                return Err(KEY_EXISTS);
            }
            key.write(Some(value.clone()), expiry);
            Ok(Reply::OK)
        }));
    }
    Ok(Statement::atomic([Command::Set { value, expiry, condition }], |results| match results {
        [CommandResult::Unmet] => Reply::from(KEY_EXISTS),
        _ => first(results),
    }))
}
