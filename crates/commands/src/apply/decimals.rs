//! Adds to values that are decimal numbers.
//!
//! For `INCRBYFLOAT`, Redis adds in C's `long double` and prints 17 decimal places, so 0.1 + 0.2 is 0.3, which it is not in
//! `f64`. Here the sum is exact to 17 places below 10^21, and an `f64` above.

use quorate_wire::{CommandError, CommandResult};

use crate::args::integer;
use crate::state::KeyState;

const PLACES: usize = 17;
const ONE: u128 = 10_u128.pow(PLACES as u32);
/// Longer numbers are invalid, as in Redis.
const TEXT_BYTES_MAX: usize = 5 << 10;

pub(super) fn increment(key: &mut KeyState, by: i64) -> Result<CommandResult, CommandError> {
    let old = key.value.as_deref().map_or(Some(0), integer).ok_or(CommandError::NotAnInteger)?;
    let sum = old.checked_add(by).ok_or(CommandError::Overflow)?;
    key.replace(sum.to_string().into())?;
    Ok(CommandResult::Integer(sum))
}

pub(super) fn increment_float(key: &mut KeyState, by: &[u8]) -> Result<CommandResult, CommandError> {
    key.replace(sum(key.value.as_deref().unwrap_or(b"0"), by)?.into())?;
    Ok(CommandResult::Value(key.value.clone()))
}

/// The sum, without exponent or trailing zeros.
pub(crate) fn sum(a: &[u8], b: &[u8]) -> Result<String, CommandError> {
    let ((a, exact_a), (b, exact_b)) = parse(a).zip(parse(b)).ok_or(CommandError::NotAFloat)?;
    if !(a + b).is_finite() {
        return Err(CommandError::NotFinite);
    }
    let Some(sum) = exact_a.zip(exact_b).and_then(|(a, b)| a.checked_add(b)) else {
        return Ok((a + b).to_string());
    };
    let (sign, size) = (if sum < 0 { "-" } else { "" }, sum.unsigned_abs());
    let text = format!("{sign}{}.{:0PLACES$}", size / ONE, size % ONE);
    Ok(text.trim_end_matches('0').trim_end_matches('.').to_owned())
}

/// The number as a float, and in fixed point if it fits.
pub(crate) fn parse(text: &[u8]) -> Option<(f64, Option<i128>)> {
    let text = str::from_utf8(Some(text).filter(|text| text.len() < TEXT_BYTES_MAX)?).ok()?;
    let float = text.parse().ok().filter(|float: &f64| !float.is_nan())?;
    Some((float, fixed_point(text)))
}

/// A valid float in units of the last place, rounded; `None` if it is too large.
fn fixed_point(text: &str) -> Option<i128> {
    let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let number = number.trim_start_matches(['+', '-']);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let Some(kept) = (whole.len() + PLACES).checked_add_signed(exponent.parse::<i16>().ok()?.into()) else {
        return Some(0);
    };
    // After this many appended zeros, a number has overflowed or is zero.
    let kept = kept.min(number.len() + i128::MAX.ilog10() as usize + 1);
    let mut digits = whole.chars().chain(fraction.chars()).chain(std::iter::repeat('0'));
    let append = |size: i128, digit: char| size.checked_mul(10)?.checked_add(digit.to_digit(10)?.into());
    let size = digits.by_ref().take(kept).try_fold(0, append)?.checked_add((digits.next()? >= '5').into())?;
    Some(if text.starts_with('-') { -size } else { size })
}
