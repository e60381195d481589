//! The library `cmsgpack`. As in Redis, it knows neither the binary types of MessagePack nor its extensions.

use mlua::ffi::{self, lua_State};
use mlua::{Error, IntoLua, Lua, LuaString, MultiValue, Result, Table, Value};
use rmp::{Marker, encode};

use crate::errors::too_deep;
use crate::library::{as_number, check_room_for_result};
use crate::limits::DEPTH_MAX;
use crate::running::{check_limits, check_time};
use crate::stack;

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
    let (wants_all, mut rest) = ((count, offset) == (0, 0), rest);
    let read = |state| {
        let (mut reader, mut values) = (Reader { state, rest }, 0);
        while !reader.rest.is_empty() && (wants_all || values < count as usize) {
            reader.value(0)?;
            check_room_for_result(values)?;
            values += 1;
        }
        rest = reader.rest;
        Ok(())
    };
    // SAFETY: the reader ends with this call, and does not panic.
    let mut values: MultiValue = unsafe { stack::with(lua, (), read) }?;
    if !wants_all {
        let end = if rest.is_empty() { -1.0 } else { (data.len() - rest.len()) as f64 };
        values.push_front(end.into_lua(lua)?);
    }
    Ok(values)
}

/// Builds Lua's values while it reads, so that they count as the script's memory. It never trusts a length.
struct Reader<'a> {
    /// That of [`stack::with`], within which the reader lives.
    state: *mut lua_State,
    rest: &'a [u8],
}

/// What a marker and its number stand for.
enum Item<'a> {
    Nil,
    Boolean(bool),
    Number(f64),
    Text(&'a [u8]),
    Array(u64),
    Map(u64),
}

impl<'a> Reader<'a> {
    fn take(&mut self, length: u64) -> Result<&'a [u8]> {
        self.rest.split_off(..length as usize).ok_or_else(|| Error::runtime("Missing bytes in input."))
    }

    fn unsigned(&mut self, length: u64) -> Result<u64> {
        Ok(self.take(length)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    fn item(&mut self) -> Result<Item<'a>> {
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
            Marker::Null => return Ok(Item::Nil),
            Marker::True | Marker::False => return Ok(Item::Boolean(marker == Marker::True)),
            _ => return Err(Error::runtime("Bad data format in input.")),
        };
        Ok(match marker {
            Marker::FixStr(_) | Marker::Str8 | Marker::Str16 | Marker::Str32 => Item::Text(self.take(bits)?),
            Marker::FixArray(_) | Marker::Array16 | Marker::Array32 => Item::Array(bits),
            Marker::FixMap(_) | Marker::Map16 | Marker::Map32 => Item::Map(bits),
            Marker::FixNeg(_) | Marker::I8 => Item::Number((bits as i8).into()),
            Marker::I16 => Item::Number((bits as i16).into()),
            Marker::I32 => Item::Number((bits as i32).into()),
            Marker::F32 => Item::Number(f32::from_bits(bits as u32).into()),
            Marker::F64 => Item::Number(f64::from_bits(bits)),
            // Redis reads an unsigned integer from 2⁶³ up as a negative one.
            _ => Item::Number(bits.cast_signed() as f64),
        })
    }

    /// Pushes the next value, and returns whether it can be the key of a table.
    fn value(&mut self, depth: usize) -> Result<bool> {
        check_time()?;
        let (state, item) = (self.state, self.item()?);
        // SAFETY: the state is valid, and the first call makes room for a value and an index. A table is below each of its pairs.
        unsafe {
            ffi::lua_rawcheckstack(state, 2);
            match item {
                Item::Nil => ffi::lua_pushnil(state),
                Item::Boolean(flag) => ffi::lua_pushboolean(state, flag.into()),
                Item::Number(number) => ffi::lua_pushnumber(state, number),
                Item::Text(text) => stack::push_string(state, text),
                Item::Array(_) | Item::Map(_) if depth == DEPTH_MAX => return Err(too_deep()),
                Item::Array(length) | Item::Map(length) => {
                    // A size in advance would change the order of `pairs`.
                    ffi::lua_createtable(state, 0, 0);
                    for index in 1..=length {
                        if matches!(item, Item::Array(_)) {
                            ffi::lua_pushnumber(state, index as f64);
                        } else if !self.value(depth + 1)? {
                            return Err(Error::runtime("table index is nil or NaN"));
                        }
                        self.value(depth + 1)?;
                        ffi::lua_rawset(state, -3);
                    }
                }
            }
        }
        Ok(!matches!(item, Item::Nil) && !matches!(item, Item::Number(number) if number.is_nan()))
    }
}
