//! Commands on bits, and on integers of any width within a value.

use std::ops::Range;

use quorate_types::collection::has_mark;
use quorate_wire::{BitField, Command, CommandError, ExpiryRequest, Overflow, Reply, Writes};

use crate::args::{Args, SYNTAX_ERROR, integer};
use crate::budget::Budget;
use crate::collections::{self, Outcome};
use crate::err;
use crate::error::Error;
use crate::spec::Spec;
use crate::state::KeyState;
use crate::statement::{Context, Parse, Parsed, Part, Statement, array, first};

pub(crate) const COMMANDS: &[Spec<Parse>] = crate::commands! {
    "bitcount" -2 Read READ ONE Bitmap "2.6.0" |args, _| collections::read(args, count);
        "BITCOUNT key [start end [BYTE | BIT]]"
        "Counts the bits that are set.";
    "bitfield" -2 Write READ_WRITE ONE Bitmap "3.2.0" fields; event Named('$', "setbit"), import EDITS;
        "BITFIELD key [GET type offset | SET type offset value | INCRBY type offset increment | OVERFLOW WRAP|SAT|FAIL ...]"
        "Reads, writes and increments integers within a value.";
    "bitfield_ro" -2 Read READ ONE Bitmap "6.0.0" fields;
        "BITFIELD_RO key [GET type offset ...]"
        "Returns integers within a value, read from a majority.";
    "bitop" -4 Write READ_WRITE ALL_BUT_FIRST Bitmap "2.6.0" combine; event Named('$', "set"), import REPLACES;
        "BITOP AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE destination key [key ...]"
        "Combines the bits of values, stores the result, and returns its length.";
    "bitpos" -3 Read READ ONE Bitmap "2.8.7" |args, _| collections::read(args, position);
        "BITPOS key 0|1 [start [end [BYTE | BIT]]]"
        "Returns the position of the first bit that is 0, or 1.";
    "getbit" 3 Read READ ONE Bitmap "2.2.0" bit;
        "GETBIT key offset"
        "Returns a bit of a value, read from a majority.";
    "setbit" 4 Write READ_WRITE ONE Bitmap "2.2.0" bit; event Named('$', "setbit"), import EDITS;
        "SETBIT key offset 0|1"
        "Sets a bit of a value, and returns the old one.";
};

const WORD_BITS: usize = u64::BITS as usize;

fn count(args: &Args<'_>, key: &KeyState) -> Outcome {
    let (start, end, unit) = match args.len() {
        2 => (0, -1, 8),
        4 | 5 => (args.number(2)?, args.number(3)?, unit_bits(args, 4)?),
        _ => return Err(SYNTAX_ERROR.into()),
    };
    let value = key.string()?;
    let bits = if start < 0 && start > end { 0..0 } else { bit_range(value, start, end, unit) };
    let [before, words, after] = split_at_words(bits);
    let at_ends = masks(before).chain(masks(after)).map(|(at, mask)| (value[at] & mask).count_ones());
    Ok(Reply::count(at_ends.sum::<u32>() + words_of(value, &words).map(u64::count_ones).sum::<u32>()))
}

fn position(args: &Args<'_>, key: &KeyState) -> Outcome {
    let wanted @ 0..=1 = args.number(2)? else { return Err("The bit argument must be 1 or 0.".into()) };
    if args.len() > 6 {
        return Err(SYNTAX_ERROR.into());
    }
    let optional = |at| (at < args.len()).then(|| args.number(at)).transpose();
    let (start, unit, end) = (optional(3)?, unit_bits(args, 5)?, optional(4)?);
    let value = key.string()?;
    if key.value.is_none() {
        return Ok(Reply::Integer(if wanted == 0 { 0 } else { -1 }));
    }
    let bits = bit_range(value, start.unwrap_or(0), end.unwrap_or(-1), unit);
    // Without an end, the value counts as followed by zeros.
    let beyond = (wanted == 0 && end.is_none() && !bits.is_empty()).then_some(bits.end);
    let [before, words, after] = split_at_words(bits);
    let without = if wanted == 1 { 0 } else { u64::MAX };
    let skipped = words_of(value, &words).take_while(|word| *word == without).count();
    let found =
        masks(before).chain(masks(words.start + skipped * WORD_BITS..after.end)).find_map(|(at, mask)| {
            let matching = mask & if wanted == 1 { value[at] } else { !value[at] };
            (matching != 0).then_some(at * 8 + matching.leading_zeros() as usize)
        });
    Ok(found.or(beyond).map_or(Reply::Integer(-1), Reply::count))
}

/// The size of the unit that the optional argument `at` names.
fn unit_bits(args: &Args<'_>, at: usize) -> Result<usize, &'static str> {
    if at >= args.len() || args.is(at, "BYTE") {
        Ok(8)
    } else {
        args.is(at, "BIT").then_some(1).ok_or(SYNTAX_ERROR)
    }
}

/// The bits of the units from `start` to `end` inclusive. Negative numbers count from the end, and stop at the first unit.
fn bit_range(value: &[u8], start: i64, end: i64, unit_bits: usize) -> Range<usize> {
    let units = ((value.len() * 8 / unit_bits) as u64).cast_signed();
    let absolute = |at: i64| if at < 0 { (units + at).max(0) } else { at };
    let (start, end) = (absolute(start), absolute(end).min(units - 1));
    if start > end { 0..0 } else { start as usize * unit_bits..(end as usize + 1) * unit_bits }
}

/// Splits `bits` into the whole words among them, and the bits before and after those.
fn split_at_words(bits: Range<usize>) -> [Range<usize>; 3] {
    let start = bits.start.next_multiple_of(WORD_BITS).min(bits.end);
    let end = (bits.end - bits.end % WORD_BITS).max(start);
    [bits.start..start, start..end, end..bits.end]
}

fn words_of(value: &[u8], bits: &Range<usize>) -> impl Iterator<Item = u64> {
    value[bits.start / 8..bits.end / 8].as_chunks().0.iter().copied().map(u64::from_ne_bytes)
}

/// The position of each byte that has some of `bits`, and the mask of those.
fn masks(bits: Range<usize>) -> impl Iterator<Item = (usize, u8)> {
    (bits.start / 8..bits.end.div_ceil(8)).map(move |at| {
        let (before, after) = (bits.start.saturating_sub(at * 8), (at * 8 + 8).saturating_sub(bits.end));
        (at, (u8::MAX >> before) & (u8::MAX << after))
    })
}

/// What the values after the first have in one byte.
#[derive(Clone, Copy, Default)]
struct Others {
    in_any: u8,
    in_several: u8,
    in_odd_number: u8,
    not_in_all: u8,
}

/// Computes a byte of the result of `BITOP` from that of the first value and those of the others.
type Operator = fn(u8, Others) -> u8;

const OPERATORS: [(&str, Operator); 8] = [
    ("AND", |first, others| first & !others.not_in_all),
    ("OR", |first, others| first | others.in_any),
    ("XOR", |first, others| first ^ others.in_odd_number),
    ("NOT", |first, _| !first),
    ("DIFF", |first, others| first & !others.in_any),
    ("DIFF1", |first, others| !first & others.in_any),
    ("ANDOR", |first, others| first & others.in_any),
    ("ONE", |first, others| (first ^ others.in_any) & !others.in_several),
];

/// `BITOP`. Shorter values count as padded with zeros.
fn combine(args: &Args<'_>, _: Context) -> Parsed {
    let (name, operator) = OPERATORS.into_iter().find(|(name, _)| args.is(1, name)).ok_or(SYNTAX_ERROR)?;
    match (name, args.len() - 3) {
        ("NOT", 2..) => return Err("BITOP NOT must be called with a single source key.".into()),
        ("DIFF" | "DIFF1" | "ANDOR", 1) => {
            return Err(err!("BITOP {name} must be called with at least two source keys."));
        }
        _ => {}
    }
    collections::serial(args, Writes::Usually, move |args, database| {
        let keys = database.keys(args.skip(2).iter())?;
        let values = keys[1..].iter().map(|key| key.string()).collect::<Result<Vec<_>, _>>()?;
        let len = values.iter().map(|value| value.len()).max().unwrap_or(0);
        Budget::new(keys[0]).spend(len.saturating_mul(values.len()))?;
        let byte = |value: &[u8], at: usize| value.get(at).copied().unwrap_or(0);
        let others = |at| {
            values[1..].iter().map(|value| byte(value, at)).fold(Others::default(), |others, byte| Others {
                in_any: others.in_any | byte,
                in_several: others.in_several | others.in_any & byte,
                in_odd_number: others.in_odd_number ^ byte,
                not_in_all: others.not_in_all | !byte,
            })
        };
        let result: Vec<_> = (0..len).map(|at| operator(byte(values[0], at), others(at))).collect();
        if has_mark(&result) {
            return Err(Error::from(CommandError::ReservedPrefix));
        }
        let destination = database.key(args.at(2))?;
        destination.check_size(len)?;
        if len > 0 || destination.value.is_some() {
            destination.write((len > 0).then(|| result.into()), ExpiryRequest::KeyspaceDefault);
        }
        Ok(Reply::count(len))
    })
}

/// `GETBIT` and `SETBIT`.
fn bit(args: &Args<'_>, _: Context) -> Parsed {
    let field = BitField { offset: offset(args.at(2), 1)?, bits: 1, is_signed: false };
    match (args.len() > 3).then(|| args.integer(3)) {
        None => Ok(Statement::atomic([Command::GetBits(field)], first)),
        Some(Some(bit @ 0..=1)) => {
            Ok(Statement::atomic([Command::SetBits(field, bit, Overflow::Wrap)], first))
        }
        Some(_) => Err("bit is not an integer or out of range".into()),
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
                        .ok_or("Invalid OVERFLOW type specified")?;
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
        return Err("BITFIELD_RO only supports the GET subcommand".into());
    }
    if commands.is_empty() {
        return Ok(Statement::read(Part::Value, |key| key.string().map(|_| Reply::Array(Vec::new()))));
    }
    Ok(Statement::atomic(too_large.map(|at| vec![commands.swap_remove(at)]).unwrap_or(commands), array))
}

/// A type such as `u8`, and an offset in bits or, after `#`, in fields.
fn field(args: &Args<'_>, at: usize) -> Result<BitField, Error> {
    let bits = if let [b'i' | b'u', bits @ ..] = args.at(at) { integer(bits) } else { None };
    let bits = bits.and_then(|bits| u8::try_from(bits).ok()).unwrap_or(0);
    let field = BitField { offset: 0, bits, is_signed: args.at(at).starts_with(b"i") };
    if !field.is_valid() {
        return Err(CommandError::InvalidBitField.into());
    }
    let offset = match args.at(at + 1) {
        [b'#', index @ ..] => offset(index, bits)?,
        text => offset(text, 1)?,
    };
    Ok(BitField { offset, ..field })
}

fn offset(text: &[u8], unit: u8) -> Result<u32, &'static str> {
    let offset = integer(text).and_then(|number| u32::try_from(number).ok()?.checked_mul(unit.into()));
    offset.ok_or("bit offset is not an integer or out of range")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{OwnedArgs, call};

    #[test]
    fn bad_arguments_are_refused_whatever_the_key_has() {
        let run = |line: &str, key: &mut KeyState| call(&line.split(' ').collect::<OwnedArgs>().args(), key);
        for write in ["DEL k", "SET k a", "RPUSH k a"] {
            let mut key = KeyState { value_bytes_max: 64, ..KeyState::default() };
            run(write, &mut key);
            for (line, error) in [
                ("BITCOUNT k 1", SYNTAX_ERROR),
                ("BITCOUNT k a 1", crate::NOT_A_NUMBER),
                ("BITCOUNT k -1 -5 WORD", SYNTAX_ERROR),
                ("BITPOS k 1 a", crate::NOT_A_NUMBER),
                ("BITPOS k 1 0 1 WORD", SYNTAX_ERROR),
                ("BITPOS k 1 0 1 BIT more", SYNTAX_ERROR),
            ] {
                assert_eq!(run(line, &mut key), Error::from(error).into(), "{line} after {write}");
            }
        }
    }

    #[test]
    fn words_give_the_same_counts_and_positions_as_single_bits() {
        let value = [&[0; 17][..], &[0x10], &[0xff; 19]].concat();
        let bit = |at: &usize| value[at / 8] >> (7 - at % 8) & 1;
        let mut key = KeyState { value: Some(value.clone().into()), ..KeyState::default() };
        let mut run = |line: String| call(&line.split(' ').collect::<OwnedArgs>().args(), &mut key);
        let ends = [0, 3, 63, 64, 65, 128, 139, 140, 144, 191, 192, 255, 256, 295];
        for (start, end) in ends.into_iter().flat_map(|start| ends.map(|end| (start, end))) {
            let ones = (start..=end).filter(|at| bit(at) == 1).count();
            assert_eq!(run(format!("BITCOUNT k {start} {end} BIT")), Reply::count(ones), "{start} {end}");
            for wanted in [0, 1] {
                let first =
                    (start..=end).find(|at| bit(at) == wanted).map_or(Reply::Integer(-1), Reply::count);
                assert_eq!(
                    run(format!("BITPOS k {wanted} {start} {end} BIT")),
                    first,
                    "{wanted} {start} {end}"
                );
            }
        }
    }
}
