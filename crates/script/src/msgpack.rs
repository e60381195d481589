//! The library `cmsgpack`. As in Redis, it knows neither the binary types of MessagePack nor its extensions.

use mlua::{Error, IntoLua, Lua, LuaString, MultiValue, Result, Table, Value};
use rmp::{Marker, encode};

use crate::errors::too_deep;
use crate::library::{as_number, push_result};
use crate::limits::DEPTH_MAX;
use crate::running::{check_limits, check_time};

/// A table within this many others is packed as nil, so that one which contains itself can be packed.
const PACKED_DEPTH_MAX: usize = 16;
const INFALLIBLE: &str = "writing to a vector does not fail";

pub(crate) fn library(lua: &Lua) -> Result<Table> {
    let unpack_one = |lua: &Lua, (data, offset): (LuaString, Option<i32>)| {
        unpack(lua, &data.as_bytes(), 1, offset.unwrap_or(0))
    };
    let unpack_limit = |lua: &Lua, (data, count, offset): (LuaString, i32, Option<i32>)| {
        unpack(lua, &data.as_bytes(), count, offset.unwrap_or(0))
    };
    let cmsgpack = lua.create_table_from([("_NAME", "cmsgpack"), ("_VERSION", "lua-cmsgpack 0.4.0")])?;
    cmsgpack.set("pack", lua.create_function(|lua, values| pack(lua, &values))?)?;
    cmsgpack
        .set("unpack", lua.create_function(|lua, data: LuaString| unpack(lua, &data.as_bytes(), 0, 0))?)?;
    cmsgpack.set("unpack_one", lua.create_function(unpack_one)?)?;
    cmsgpack.set("unpack_limit", lua.create_function(unpack_limit)?)?;
    Ok(cmsgpack)
}

fn pack(lua: &Lua, values: &MultiValue) -> Result<LuaString> {
    if values.is_empty() {
        return Err(Error::runtime("MessagePack pack needs input."));
    }
    let mut packed = Vec::new();
    values.iter().try_for_each(|value| write_value(&mut packed, value, 0))?;
    lua.create_string(packed)
}

fn write_value(packed: &mut Vec<u8>, value: &Value, depth: usize) -> Result<()> {
    check_limits(packed.len())?;
    match (value, as_number(value)) {
        (Value::Boolean(flag), _) => encode::write_bool(packed, *flag).expect(INFALLIBLE),
        (Value::String(text), _) => {
            let text = text.as_bytes();
            encode::write_str_len(packed, text.len() as u32).expect(INFALLIBLE);
            packed.extend_from_slice(&text);
        }
        (Value::Table(table), _) if depth < PACKED_DEPTH_MAX => write_table(packed, table, depth + 1)?,
        (_, Some(number)) => write_number(packed, number),
        _ => encode::write_nil(packed).expect(INFALLIBLE),
    }
    Ok(())
}

/// Uses the shortest type that keeps `number` exact.
fn write_number(packed: &mut Vec<u8>, number: f64) {
    let written = if number.fract() == 0.0 && (i64::MIN as f64..i64::MAX as f64).contains(&number) {
        encode::write_sint(packed, number as i64).map(drop)
    } else if f64::from(number as f32) - number == 0.0 || number.is_infinite() {
        encode::write_f32(packed, number as f32)
    } else {
        encode::write_f64(packed, number)
    };
    written.expect(INFALLIBLE);
}

/// A table is an array if its keys are the integers from 1 to their count.
fn write_table(packed: &mut Vec<u8>, table: &Table, depth: usize) -> Result<()> {
    let (mut count, mut index_max) = (0, 0);
    for pair in table.pairs::<Value, Value>() {
        check_time()?;
        count += 1;
        index_max = index_max.max(pair?.0.as_integer().filter(|index| *index > 0).unwrap_or(i64::MAX));
    }
    if index_max == i64::from(count) {
        encode::write_array_len(packed, count).expect(INFALLIBLE);
        return (1..=count).try_for_each(|index| write_value(packed, &table.raw_get(index)?, depth));
    }
    encode::write_map_len(packed, count).expect(INFALLIBLE);
    table.pairs::<Value, Value>().try_for_each(|pair| {
        let (key, value) = pair?;
        write_value(packed, &key, depth)?;
        write_value(packed, &value, depth)
    })
}

/// The offset after the last value, or -1 at the end, and then up to `count` values from `offset` on.
///
/// If both `count` and `offset` are 0, the results are all the values and nothing else.
fn unpack(lua: &Lua, data: &[u8], count: i32, offset: i32) -> Result<MultiValue> {
    let Some(rest) =
        usize::try_from(offset).ok().and_then(|offset| data.get(offset..)).filter(|_| count >= 0)
    else {
        return Err(Error::runtime(format!(
            "Invalid request to unpack with offset of {offset} and limit of {count}."
        )));
    };
    let (mut reader, mut values) = (Reader { lua, rest }, MultiValue::new());
    let wants_all = (count, offset) == (0, 0);
    while !reader.rest.is_empty() && (wants_all || values.len() < count as usize) {
        push_result(&mut values, reader.value(0)?)?;
    }
    if !wants_all {
        let end = if reader.rest.is_empty() { -1.0 } else { (data.len() - reader.rest.len()) as f64 };
        values.push_front(end.into_lua(lua)?);
    }
    Ok(values)
}

/// Builds Lua's values while it reads, so that they count as the script's memory. It never trusts a length.
struct Reader<'a> {
    lua: &'a Lua,
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    fn take(&mut self, length: u64) -> Result<&'a [u8]> {
        self.rest.split_off(..length as usize).ok_or_else(|| Error::runtime("Missing bytes in input."))
    }

    fn unsigned(&mut self, length: u64) -> Result<u64> {
        Ok(self.take(length)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    fn value(&mut self, depth: usize) -> Result<Value> {
        check_time()?;
        let marker = Marker::from_u8(self.take(1)?[0]);
        let bits = match marker {
            Marker::FixPos(bits) | Marker::FixStr(bits) | Marker::FixArray(bits) | Marker::FixMap(bits) => {
                bits.into()
            }
            Marker::FixNeg(number) => number as u64,
            Marker::U8 | Marker::I8 | Marker::Str8 => self.unsigned(1)?,
            Marker::U16 | Marker::I16 | Marker::Str16 | Marker::Array16 | Marker::Map16 => {
                self.unsigned(2)?
            }
            Marker::U32 | Marker::I32 | Marker::F32 | Marker::Str32 | Marker::Array32 | Marker::Map32 => {
                self.unsigned(4)?
            }
            Marker::U64 | Marker::I64 | Marker::F64 => self.unsigned(8)?,
            Marker::Null => return Ok(Value::Nil),
            Marker::True | Marker::False => return Ok(Value::Boolean(marker == Marker::True)),
            _ => return Err(Error::runtime("Bad data format in input.")),
        };
        Ok(match marker {
            Marker::FixStr(_) | Marker::Str8 | Marker::Str16 | Marker::Str32 => {
                Value::String(self.lua.create_string(self.take(bits)?)?)
            }
            Marker::FixArray(_) | Marker::Array16 | Marker::Array32 => {
                self.table(bits, depth + 1, |_, index| Ok(Value::Number(index as f64)))?
            }
            Marker::FixMap(_) | Marker::Map16 | Marker::Map32 => {
                self.table(bits, depth + 1, |reader, _| reader.value(depth + 1))?
            }
            Marker::FixNeg(_) | Marker::I8 => Value::Number((bits as i8).into()),
            Marker::I16 => Value::Number((bits as i16).into()),
            Marker::I32 => Value::Number((bits as i32).into()),
            Marker::F32 => Value::Number(f32::from_bits(bits as u32).into()),
            Marker::F64 => Value::Number(f64::from_bits(bits)),
            // Redis reads an unsigned integer from 2⁶³ up as a negative one.
            _ => Value::Number(bits.cast_signed() as f64),
        })
    }

    fn table(
        &mut self,
        length: u64,
        depth: usize,
        key: impl Fn(&mut Self, u64) -> Result<Value>,
    ) -> Result<Value> {
        if depth > DEPTH_MAX {
            return Err(too_deep());
        }
        let table = self.lua.create_table()?;
        for index in 1..=length {
            let key = key(self, index)?;
            if key.is_nil() || key.as_number().is_some_and(f64::is_nan) {
                return Err(Error::runtime("table index is nil or NaN"));
            }
            table.raw_set(key, self.value(depth)?)?;
        }
        Ok(Value::Table(table))
    }
}
