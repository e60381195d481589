//! Reads and writes integers of any width within a value.

use quorate_wire::{BitField, CommandError, CommandResult, Overflow};

use crate::state::KeyState;

type Applied = Result<CommandResult, CommandError>;

pub(super) fn set(key: &mut KeyState, field: BitField, number: i64, overflow: Overflow) -> Applied {
    let old = read(key.bytes(), field)?;
    // As in Redis, a negative number is too large for an unsigned field.
    let number = if field.is_signed { number.into() } else { number.cast_unsigned().into() };
    let fitted = fit(field, number, overflow);
    write(key, field, fitted)?;
    Ok(fitted.map_or(CommandResult::Unmet, |_| CommandResult::Integer(old)))
}

pub(super) fn increment(key: &mut KeyState, field: BitField, by: i64, overflow: Overflow) -> Applied {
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
pub(super) fn read(value: &[u8], field: BitField) -> Result<i64, CommandError> {
    if !field.is_valid() {
        return Err(CommandError::InvalidBitField);
    }
    let bits = places(field).map(|(at, mask)| value.get(at).is_some_and(|byte| byte & mask != 0));
    Ok(wrap(field, bits.fold(0, |number, bit| number << 1 | i128::from(bit))))
}

/// As in Redis, the value grows to contain the field even if there is no number to write.
fn write(key: &mut KeyState, field: BitField, number: Option<i64>) -> Result<(), CommandError> {
    let first = field.offset as usize / 8;
    // A field of 64 bits touches at most 9 bytes.
    let mut bytes: [u8; 9] = std::array::from_fn(|at| key.bytes().get(first + at).copied().unwrap_or(0));
    if let Some(number) = number {
        for (bit, (at, mask)) in places(field).rev().enumerate() {
            let byte = &mut bytes[at - first];
            *byte = if number >> bit & 1 == 1 { *byte | mask } else { *byte & !mask };
        }
    }
    key.overwrite(first, &bytes[..field.end() - first])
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
