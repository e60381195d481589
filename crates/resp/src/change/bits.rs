//! Parses the commands on bits. An error is the reply, as Redis has it.

use quorate_wire::{BitField, Command, CommandError, Overflow};

use crate::options::{NOT_A_NUMBER, SYNTAX_ERROR};
use crate::parse::{Args, integer};

/// `GETBIT` and `SETBIT`.
pub(super) fn bit(args: &Args<'_>) -> Result<Command, &'static str> {
    let field = BitField { offset: offset(args.at(2), 1)?, bits: 1, is_signed: false };
    match (args.len() > 3).then(|| args.integer(3)) {
        None => Ok(Command::GetBits(field)),
        Some(Some(bit @ 0..=1)) => Ok(Command::SetBits(field, bit, Overflow::Wrap)),
        Some(_) => Err("ERR bit is not an integer or out of range"),
    }
}

/// `BITFIELD` and `BITFIELD_RO`. A write beyond `value_bytes_max` is returned alone, so that it fails without the others.
pub(super) fn fields(args: &Args<'_>, value_bytes_max: usize) -> Result<Vec<Command>, String> {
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
                let (field, number) = (field(args, at + 1)?, args.integer(at + 3).ok_or(NOT_A_NUMBER)?);
                let write = if word == "SET" { Command::SetBits } else { Command::IncrementBits };
                too_large = too_large.or((field.end() > value_bytes_max).then_some(commands.len()));
                commands.push(write(field, number, overflow));
            }
        }
        at += length;
    }
    if args.is(0, "BITFIELD_RO") && !commands.iter().all(|command| matches!(command, Command::GetBits(_))) {
        return Err("ERR BITFIELD_RO only supports the GET subcommand".into());
    }
    Ok(too_large.map(|at| vec![commands.swap_remove(at)]).unwrap_or(commands))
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
