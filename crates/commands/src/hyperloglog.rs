//! Commands on HyperLogLogs, which estimate the number of distinct elements. Each is a string with the bytes that Redis gives it.
//!
//! `PFCOUNT` only reads. It neither trusts nor updates the count that Redis caches in the header, so it costs no round of
//! consensus and always notices damage. A write marks that count as outdated, for a Redis that gets the value later.

mod registers;

use quorate_wire::{Reply, Writes};

use self::registers::{Registers, Sketch};
use crate::args::Args;
use crate::budget::Budget;
use crate::collections::{Outcome, is_one_key, write};
use crate::database::Database;
use crate::error::Error;
use crate::spec::Spec;
use crate::state::KeyState;
use crate::statement::{Context, Parse, Parsed, Part, Statement};

pub(crate) const COMMANDS: &[Spec<Parse>] = crate::commands! {
    "pfadd" -2 Write READ_WRITE ONE HyperLogLog "2.8.9" |args, _| write(args, add); event Named('$', "pfadd"), import EDITS;
        "PFADD key [element ...]"
        "Adds elements to a HyperLogLog, and returns 1 if that has changed or created it.";
    "pfcount" -2 Read READ ALL HyperLogLog "2.8.9" count;
        "PFCOUNT key [key ...]"
        "Estimates the number of distinct elements in all HyperLogLogs together.";
    "pfmerge" -2 Write READ_WRITE ALL HyperLogLog "2.8.9" merge; event Named('$', "pfadd"), import EDITS;
        "PFMERGE destination [source ...]"
        "Adds the elements of other HyperLogLogs to one.";
};

/// The HyperLogLog in `key`, which is empty if the key does not exist.
fn sketch_of(key: &KeyState) -> Result<Sketch<'_>, Error> {
    if key.value.is_some() { Sketch::parse(key.string()?) } else { Ok(Sketch::EMPTY) }
}

fn add(args: &Args<'_>, key: &mut KeyState) -> Outcome {
    let value = match sketch_of(key)?.with_elements(args.skip(2).iter())? {
        Some(changed) => changed,
        None if key.value.is_some() => return Ok(Reply::Integer(0)),
        None => Registers::new().encode(Sketch::EMPTY),
    };
    key.replace(value)?;
    Ok(Reply::Integer(1))
}

fn count(args: &Args<'_>, _: Context) -> Parsed {
    if is_one_key(args, 1..args.len()) {
        return Ok(Statement::read(Part::Value, |key| {
            Ok(Reply::Integer(Registers::of(sketch_of(key)?)?.estimate()))
        }));
    }
    let args = args.owned();
    Ok(Statement::across("PFCOUNT on several keys", Writes::Never, move |database| {
        Ok(Reply::Integer(union(&args.args(), database)?.estimate()))
    }))
}

fn merge(args: &Args<'_>, _: Context) -> Parsed {
    if is_one_key(args, 1..args.len()) {
        return Ok(Statement::write(|key| store(&Registers::of(sketch_of(key)?)?, key)));
    }
    let args = args.owned();
    Ok(Statement::across("PFMERGE on several keys", Writes::Usually, move |database| {
        store(&union(&args.args(), database)?, database.key(args.args().at(1))?)
    }))
}

/// The registers of all keys in `args` together.
fn union(args: &Args<'_>, database: &mut Database) -> Result<Registers, Error> {
    let keys = database.keys(args.skip(1).iter())?;
    let (mut union, mut budget) = (Registers::new(), Budget::new(keys[0]));
    for key in keys {
        budget.spend_on_key()?;
        budget.spend(key.bytes().len())?;
        union.merge(sketch_of(key)?)?;
    }
    Ok(union)
}

fn store(registers: &Registers, key: &mut KeyState) -> Outcome {
    let value = registers.encode(sketch_of(key)?);
    key.replace(value)?;
    Ok(Reply::OK)
}

#[cfg(test)]
mod tests;
