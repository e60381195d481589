//! Commands that add to a value which is a decimal number.

use quorate_wire::Command;

use crate::args::Args;
use crate::spec::Spec;
use crate::statement::{Context, Parse, Parsed, Statement, first};

pub(crate) const COMMANDS: &[Spec<Parse>] = crate::commands! {
    "decr" 2 Write READ_WRITE ONE String "1.0.0" add::<-1>; event Named('$', "incrby"), import EDITS;
        "DECR key"
        "Subtracts 1 from an integer, and returns the result.";
    "decrby" 3 Write READ_WRITE ONE String "1.0.0" add::<-1>; event Named('$', "incrby"), import EDITS;
        "DECRBY key decrement"
        "Subtracts from an integer, and returns the result.";
    "incr" 2 Write READ_WRITE ONE String "1.0.0" add::<1>; event Named('$', "incrby"), import EDITS;
        "INCR key"
        "Adds 1 to an integer, and returns the sum.";
    "incrby" 3 Write READ_WRITE ONE String "1.0.0" add::<1>; event Named('$', "incrby"), import EDITS;
        "INCRBY key increment"
        "Adds to an integer, and returns the sum.";
    "incrbyfloat" 3 Write READ_WRITE ONE String "2.6.0" add_float; event Named('$', "incrbyfloat"), import EDITS;
        "INCRBYFLOAT key increment"
        "Adds to a decimal fraction, and returns the sum.";
};

fn add<const SIGN: i64>(args: &Args<'_>, _: Context) -> Parsed {
    let by = if args.len() == 2 { 1 } else { args.number(2)? };
    let by = by.checked_mul(SIGN).ok_or("decrement would overflow")?;
    Ok(Statement::atomic([Command::Increment(by)], first))
}

fn add_float(args: &Args<'_>, _: Context) -> Parsed {
    Ok(Statement::atomic([Command::IncrementFloat(args.bytes(2))], first))
}
