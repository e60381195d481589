//! Commands on bits, and on integers of any width within a value.

use quorate_wire::{BitField, Command, CommandError, CommandResult, Overflow};

use crate::args::{Args, SYNTAX_ERROR, integer};
use crate::spec::Spec;
use crate::state::KeyState;
use crate::statement::{Context, Parse, Parsed, Statement, array, first};

pub(crate) const COMMANDS: &[Spec<Parse>] = crate::commands! {
    "bitfield" -2 Write READ_WRITE ONE Bitmap "3.2.0" fields;
        "BITFIELD key [GET type offset | SET type offset value | INCRBY type offset increment | OVERFLOW WRAP|SAT|FAIL ...]"
        "Reads, writes and increments integers within a value.";
    "bitfield_ro" -2 Read READ ONE Bitmap "6.0.0" fields;
        "BITFIELD_RO key [GET type offset ...]"
        "Returns integers within a value, read from a majority.";
    "getbit" 3 Read READ ONE Bitmap "2.2.0" bit;
        "GETBIT key offset"
        "Returns a bit of a value, read from a majority.";
    "setbit" 4 Write READ_WRITE ONE Bitmap "2.2.0" bit;
        "SETBIT key offset 0|1"
        "Sets a bit of a value, and returns the old one.";
};

/// `GETBIT` and `SETBIT`.
fn bit(args: &Args<'_>, _: Context) -> Parsed {
    let field = BitField { offset: offset(args.at(2), 1)?, bits: 1, is_signed: false };
    match (args.len() > 3).then(|| args.integer(3)) {
        None => Ok(Statement::atomic([Command::GetBits(field)], first)),
        Some(Some(bit @ 0..=1)) => {
            Ok(Statement::atomic([Command::SetBits(field, bit, Overflow::Wrap)], first))
        }
        Some(_) => Err("ERR bit is not an integer or out of range".into()),
    }
}

/// `BITFIELD` and `BITFIELD_RO`. A write beyond `value_bytes_max` is returned alone, so that it fails without the others.
fn fields(args: &Args<'_>, context: Context) -> Parsed {
    let (mut commands, mut too_large, mut overflow, mut at) = (Vec::new(), None, Overflow::Wrap, 2);
    while at < args.len() {
        let (word, length) = [("GET", 3), ("SET", 4), ("INCRBY", 4), ("OVERFLOW", 2)]
            .into_iter()
            .find(|(word, length)| args.is(at, word) && at + length <= args.len())
            .ok_or(SYNTAX_ERROR)?;
        match word {
            "OVERFLOW" => {
                (_, overflow) =
                    [("WRAP", Overflow::Wrap), ("SAT", Overflow::Saturate), ("FAIL", Overflow::Fail)]
                        .into_iter()
                        .find(|(word, _)| args.is(at + 1, word))
                        .ok_or("ERR Invalid OVERFLOW type specified")?;
            }
            "GET" => commands.push(Command::GetBits(field(args, at + 1)?)),
            _ => {
                let (field, number) = (field(args, at + 1)?, args.number(at + 3)?);
                let write = if word == "SET" { Command::SetBits } else { Command::IncrementBits };
                too_large = too_large.or((field.end() > context.value_bytes_max).then_some(commands.len()));
                commands.push(write(field, number, overflow));
            }
        }
        at += length;
    }
    if args.is(0, "BITFIELD_RO") && !commands.iter().all(|command| matches!(command, Command::GetBits(_))) {
        return Err("ERR BITFIELD_RO only supports the GET subcommand".into());
    }
    Ok(Statement::atomic(too_large.map(|at| vec![commands.swap_remove(at)]).unwrap_or(commands), array))
}

/// A type such as `u8`, and an offset in bits or, after `#`, in fields.
fn field(args: &Args<'_>, at: usize) -> Result<BitField, String> {
    let bits = if let [b'i' | b'u', bits @ ..] = args.at(at) { integer(bits) } else { None };
    let bits = bits.and_then(|bits| u8::try_from(bits).ok()).unwrap_or(0);
    let field = BitField { offset: 0, bits, is_signed: args.at(at).starts_with(b"i") };
    if !field.is_valid() {
        return Err(format!("ERR {}", CommandError::InvalidBitField));
    }
    let offset = match args.at(at + 1) {
        [b'#', index @ ..] => offset(index, bits)?,
        text => offset(text, 1)?,
    };
    Ok(BitField { offset, ..field })
}

fn offset(text: &[u8], unit: u8) -> Result<u32, &'static str> {
    let offset = integer(text).and_then(|number| u32::try_from(number).ok()?.checked_mul(unit.into()));
    offset.ok_or("ERR bit offset is not an integer or out of range")
}

type Applied = Result<CommandResult, CommandError>;

pub(crate) fn set(key: &mut KeyState, field: BitField, number: i64, overflow: Overflow) -> Applied {
    let old = read(key.bytes(), field)?;
    // As in Redis, a negative number is too large for an unsigned field.
    let number = if field.is_signed { number.into() } else { number.cast_unsigned().into() };
    let fitted = fit(field, number, overflow);
    write(key, field, fitted)?;
    Ok(fitted.map_or(CommandResult::Unmet, |_| CommandResult::Integer(old)))
}

pub(crate) fn increment(key: &mut KeyState, field: BitField, by: i64, overflow: Overflow) -> Applied {
    let sum = fit(field, i128::from(read(key.bytes(), field)?) + i128::from(by), overflow);
    write(key, field, sum)?;
    Ok(sum.map_or(CommandResult::Unmet, CommandResult::Integer))
}

/// The byte and the mask of each bit, highest first.
fn places(field: BitField) -> impl DoubleEndedIterator<Item = (usize, u8)> {
    let first = u64::from(field.offset);
    (first..first + u64::from(field.bits)).map(|bit| ((bit / 8) as usize, 0x80 >> (bit % 8)))
}

/// The number in `field`. The other functions need a field that this one has accepted.
pub(crate) fn read(value: &[u8], field: BitField) -> Result<i64, CommandError> {
    if !field.is_valid() {
        return Err(CommandError::InvalidBitField);
    }
    let bits = places(field).map(|(at, mask)| value.get(at).is_some_and(|byte| byte & mask != 0));
    Ok(wrap(field, bits.fold(0, |number, bit| number << 1 | i128::from(bit))))
}

/// As in Redis, the value grows to contain the field even if there is no number to write.
fn write(key: &mut KeyState, field: BitField, number: Option<i64>) -> Result<(), CommandError> {
    key.edit(field.end(), |value| {
        let Some(number) = number else { return };
        for (bit, (at, mask)) in places(field).rev().enumerate() {
            value[at] = if number >> bit & 1 == 1 { value[at] | mask } else { value[at] & !mask };
        }
    })
}

/// What is written for `number`.
fn fit(field: BitField, number: i128, overflow: Overflow) -> Option<i64> {
    let nearest = number.clamp(lowest(field), lowest(field) + (1 << field.bits) - 1);
    match overflow {
        Overflow::Wrap => Some(wrap(field, number)),
        Overflow::Fail if nearest != number => None,
        Overflow::Saturate | Overflow::Fail => Some(nearest as i64),
    }
}

fn wrap(field: BitField, number: i128) -> i64 {
    ((number - lowest(field)).rem_euclid(1 << field.bits) + lowest(field)) as i64
}

fn lowest(field: BitField) -> i128 {
    if field.is_signed { -(1 << (field.bits - 1)) } else { 0 }
}
