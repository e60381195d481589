//! The library `bit`, whose numbers are signed integers of 32 bits.

use mlua::{Lua, Result, Table, Variadic};

type Unary = fn(i32) -> i32;
type Binary = fn(i32, i32) -> i32;

const UNARY: [(&str, Unary); 3] = [("tobit", |a| a), ("bnot", |a| !a), ("bswap", i32::swap_bytes)];
/// These use the low five bits of the count.
const SHIFTS: [(&str, Binary); 5] = [
    ("lshift", |a, count| a.wrapping_shl(count as u32)),
    ("rshift", |a, count| (a as u32).wrapping_shr(count as u32).cast_signed()),
    ("arshift", |a, count| a.wrapping_shr(count as u32)),
    ("rol", |a, count| a.rotate_left(count as u32)),
    ("ror", |a, count| a.rotate_right(count as u32)),
];
/// These take any number of operands.
const FOLDS: [(&str, Binary); 3] = [("band", |a, b| a & b), ("bor", |a, b| a | b), ("bxor", |a, b| a ^ b)];

pub(crate) fn library(lua: &Lua) -> Result<Table> {
    let bit = lua.create_table()?;
    for (name, operation) in UNARY {
        bit.set(name, lua.create_function(move |_, a| Ok(operation(bits(a))))?)?;
    }
    for (name, shift) in SHIFTS {
        bit.set(name, lua.create_function(move |_, (a, count)| Ok(shift(bits(a), bits(count))))?)?;
    }
    for (name, operation) in FOLDS {
        let fold = move |_: &Lua, (first, others): (f64, Variadic<f64>)| {
            Ok(others.into_iter().map(bits).fold(bits(first), operation))
        };
        bit.set(name, lua.create_function(fold)?)?;
    }
    let tohex = |_: &Lua, (a, digits): (f64, Option<f64>)| Ok(hex(bits(a), digits.map_or(8, bits)));
    bit.set("tohex", lua.create_function(tohex)?)?;
    Ok(bit)
}

/// `number`, rounded, modulo 2³². The addition moves the units to the lowest bit of the mantissa.
fn bits(number: f64) -> i32 {
    (number + (3_u64 << 51) as f64).to_bits() as i32
}

/// The last digits of `number`, in capitals if their count is negative.
fn hex(number: i32, digits: i32) -> String {
    let mut all = if digits < 0 { format!("{number:08X}") } else { format!("{number:08x}") };
    all.split_off(8 - digits.unsigned_abs().min(8) as usize)
}
