//! The library `struct`, which packs values into the layout of a C structure, with the sizes of a 64-bit machine.

use mlua::{Error, FromLua, IntoLua, Lua, LuaString, MultiValue, Result, Table, Value};

use crate::library::push_result;
use crate::numbers::append_text;
use crate::running::{check_limits, check_time};

const INTEGER_BYTES_MAX: usize = 32;

pub(crate) fn library(lua: &Lua) -> Result<Table> {
    let unpack = |lua: &Lua, (format, data, start): (LuaString, LuaString, Option<f64>)| {
        unpack(lua, &format.as_bytes(), &data.as_bytes(), start.unwrap_or(1.0) as usize)
    };
    lua.create_table_from([
        (
            "pack",
            lua.create_function(|lua, (format, values): (LuaString, _)| {
                pack(lua, &format.as_bytes(), values)
            })?,
        ),
        ("unpack", lua.create_function(unpack)?),
        ("size", lua.create_function(|_, format: LuaString| size(&format.as_bytes()))?),
    ])
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Signed,
    Unsigned,
    Float,
    Padding,
    /// A string. If its size is 0, it is packed whole, and unpacked with the length that the previous value gives.
    Bytes,
    /// A string that ends with a zero byte.
    Terminated,
}

struct Field {
    kind: Kind,
    offset: usize,
    size: usize,
}

/// Reads the fields of a format, and keeps the settings that the format makes between them.
struct Format<'a> {
    rest: &'a [u8],
    is_big_endian: bool,
    alignment_max: usize,
}

impl Format<'_> {
    fn new(text: &[u8]) -> Format<'_> {
        Format { rest: text, is_big_endian: cfg!(target_endian = "big"), alignment_max: 1 }
    }

    /// The next field, if the previous one ends at `end`.
    fn next_field(&mut self, end: usize) -> Result<Option<Field>> {
        let (kind, size) = loop {
            check_time()?;
            let Some(&letter @ 1..) = self.rest.split_off_first() else { return Ok(None) };
            let integer = if letter.is_ascii_lowercase() { Kind::Signed } else { Kind::Unsigned };
            match letter {
                b'b' | b'B' => break (integer, 1),
                b'h' | b'H' => break (integer, 2),
                b'l' | b'L' | b'T' => break (integer, 8),
                b'i' | b'I' => match self.number(4)? {
                    size @ ..=INTEGER_BYTES_MAX => break (integer, size),
                    size => {
                        return fail(format!(
                            "integral size {size} is larger than limit of {INTEGER_BYTES_MAX}"
                        ));
                    }
                },
                b'f' => break (Kind::Float, 4),
                b'd' => break (Kind::Float, 8),
                b'x' => break (Kind::Padding, 1),
                b'c' => break (Kind::Bytes, self.number(1)?),
                b's' => break (Kind::Terminated, 0),
                b'<' | b'>' => self.is_big_endian = letter == b'>',
                b'!' => match self.number(8)? {
                    alignment if alignment.is_power_of_two() => self.alignment_max = alignment,
                    alignment => return fail(format!("alignment {alignment} is not a power of 2")),
                },
                b' ' => {}
                _ => return fail(format!("invalid format option '{}'", letter.escape_ascii())),
            }
        };
        let mask = if kind == Kind::Bytes { 0 } else { size.clamp(1, self.alignment_max) - 1 };
        Ok(Some(Field { kind, offset: end.saturating_add((mask + 1 - (end & mask)) & mask), size }))
    }

    fn number(&mut self, default: usize) -> Result<usize> {
        let (digits, rest) =
            self.rest.split_at(self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count());
        self.rest = rest;
        match String::from_utf8_lossy(digits).parse::<i32>() {
            Ok(number) => Ok(number as usize),
            Err(_) if digits.is_empty() => Ok(default),
            Err(_) => fail("integral size overflow"),
        }
    }

    /// Converts the bytes of a number between little-endian order and the order of the format.
    fn reorder(&self, number: &mut [u8]) {
        if self.is_big_endian {
            number.reverse();
        }
    }
}

fn fail<T>(message: impl std::fmt::Display) -> Result<T> {
    Err(Error::runtime(message))
}

fn pack(lua: &Lua, format: &[u8], mut values: MultiValue) -> Result<LuaString> {
    let (mut format, mut packed) = (Format::new(format), Vec::new());
    while let Some(Field { kind, offset, size }) = format.next_field(packed.len())? {
        check_limits(offset)?;
        packed.resize(offset, 0);
        let mut next_value = || values.pop_front().unwrap_or_default();
        match kind {
            Kind::Padding => packed.push(0),
            Kind::Signed | Kind::Unsigned | Kind::Float => {
                let bits = match f64::from_lua(next_value(), lua)? {
                    number if kind == Kind::Float && size == 4 => (number as f32).to_bits().into(),
                    number if kind == Kind::Float => number.to_bits(),
                    number if number < 0.0 => number as i64 as u64,
                    number => number as u64,
                };
                packed.extend(bits.to_le_bytes());
                packed.resize(offset + size, 0);
                format.reorder(&mut packed[offset..]);
            }
            Kind::Bytes | Kind::Terminated => {
                if !append_text(lua, &mut packed, &next_value())? {
                    return fail("bad argument to 'pack' (string expected)");
                } else if packed.len() < offset + size {
                    return fail("bad argument to 'pack' (string too short)");
                } else if size > 0 {
                    packed.truncate(offset + size);
                }
                packed.extend((kind == Kind::Terminated).then_some(0));
            }
        }
    }
    lua.create_string(packed)
}

/// The values in `data` from the position `start` on, and the position after them. Positions are counted from 1.
fn unpack(lua: &Lua, format: &[u8], data: &[u8], start: usize) -> Result<MultiValue> {
    let Some(mut end) = start.checked_sub(1) else { return fail("offset must be 1 or greater") };
    let (mut format, mut values) = (Format::new(format), MultiValue::new());
    while let Some(Field { kind, offset, mut size }) = format.next_field(end)? {
        let Some(rest) = data.get(offset..) else { return fail("data string too short") };
        if kind == Kind::Bytes && size == 0 {
            match lua.coerce_number(values.pop_back().unwrap_or_default())? {
                Some(length) if length >= 0.0 => size = length as usize,
                _ => return fail("format 'c0' needs a previous size"),
            }
        } else if kind == Kind::Terminated {
            let Some(length) = memchr::memchr(0, rest) else { return fail("unfinished string in data") };
            size = length + 1;
        }
        let Some(bytes) = rest.get(..size) else { return fail("data string too short") };
        end = offset + size;
        let value = match kind {
            Kind::Padding => continue,
            Kind::Bytes => Value::String(lua.create_string(bytes)?),
            Kind::Terminated => Value::String(lua.create_string(&bytes[..size - 1])?),
            Kind::Signed | Kind::Unsigned | Kind::Float => Value::Number(read_number(&format, kind, bytes)),
        };
        push_result(&mut values, value)?;
    }
    values.push_back((end as f64 + 1.0).into_lua(lua)?);
    Ok(values)
}

/// Of an integer with more than eight bytes, only the low eight count.
fn read_number(format: &Format<'_>, kind: Kind, bytes: &[u8]) -> f64 {
    let mut ordered = [0; INTEGER_BYTES_MAX];
    ordered[..bytes.len()].copy_from_slice(bytes);
    format.reorder(&mut ordered[..bytes.len()]);
    let bits = u64::from_le_bytes(std::array::from_fn(|index| ordered[index]));
    let unused_bits = 64 - 8 * bytes.len().clamp(1, 8);
    match kind {
        Kind::Float if bytes.len() == 4 => f32::from_bits(bits as u32).into(),
        Kind::Float => f64::from_bits(bits),
        Kind::Signed => (bits.cast_signed() << unused_bits >> unused_bits) as f64,
        _ => bits as f64,
    }
}

fn size(format: &[u8]) -> Result<usize> {
    let (mut format, mut end) = (Format::new(format), 0);
    while let Some(Field { kind, offset, size }) = format.next_field(end)? {
        if matches!(kind, Kind::Bytes | Kind::Terminated) && size == 0 {
            return fail("options 'c0' and 's' have no fixed size");
        }
        end = offset + size;
    }
    Ok(end)
}
