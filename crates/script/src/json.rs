//! The library `cjson`, with the default settings that it has in Redis.

use std::fmt;

use mlua::{Error, Lua, LuaString, Result, Table, Value};
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use crate::library::{as_number, number_text};
use crate::limits::{DEPTH_MAX, Limit, Stop};
use crate::running::{check_limits, check_time, stop};

/// An array up to this length may have any number of gaps. A longer one must be at least half full.
const SPARSE_LENGTH_MAX: usize = 10;

pub(crate) fn library(lua: &Lua) -> Result<Table> {
    let cjson = lua.create_table_from([("null", Value::NULL)])?;
    cjson.set("encode", lua.create_function(|lua, value| encode(lua, &value))?)?;
    cjson.set("decode", lua.create_function(|lua, text| decode(lua, &text))?)?;
    Ok(cjson)
}

/// serde_json can't do this part, because cjson passes on strings that are not UTF-8.
fn encode(lua: &Lua, value: &Value) -> Result<LuaString> {
    let mut json = Vec::new();
    write_value(&mut json, value, 0)?;
    lua.create_string(json)
}

fn write_value(json: &mut Vec<u8>, value: &Value, depth: usize) -> Result<()> {
    check_limits(json.len())?;
    match value {
        Value::Nil | Value::LightUserData(_) => json.extend(b"null"),
        Value::Boolean(flag) => json.extend(flag.to_string().bytes()),
        Value::String(text) => write_string(json, &text.as_bytes())?,
        Value::Table(_) if depth == DEPTH_MAX => {
            return Err(Error::runtime(format!("Cannot serialise, excessive nesting ({})", depth + 1)));
        }
        Value::Table(table) => match array_length(table)? {
            0 => write_object(json, table, depth + 1)?,
            length => {
                for index in 1..=length {
                    json.push(if index == 1 { b'[' } else { b',' });
                    write_value(json, &table.raw_get(index)?, depth + 1)?;
                }
                json.push(b']');
            }
        },
        other => match as_number(other) {
            Some(number) if number.is_finite() => json.extend(number_text(number).bytes()),
            Some(_) => return Err(cannot_serialise("number", "must not be NaN or Inf")),
            None => return Err(cannot_serialise(other.type_name(), "type not supported")),
        },
    }
    Ok(())
}

/// The largest key if all keys are positive integers, and otherwise 0.
fn array_length(table: &Table) -> Result<usize> {
    let (mut length, mut count) = (0, 0);
    for pair in table.pairs::<Value, Value>() {
        check_time()?;
        let Value::Integer(index @ 1..) = pair?.0 else { return Ok(0) };
        (length, count) = (length.max(index as usize), count + 1);
    }
    if length > SPARSE_LENGTH_MAX.max(2 * count) {
        return Err(cannot_serialise("table", "excessively sparse array"));
    }
    Ok(length)
}

fn write_object(json: &mut Vec<u8>, table: &Table, depth: usize) -> Result<()> {
    json.push(b'{');
    for (index, pair) in table.pairs::<Value, Value>().enumerate() {
        let (key, value) = pair?;
        json.extend((index > 0).then_some(b','));
        match (&key, as_number(&key)) {
            (Value::String(name), _) => write_string(json, &name.as_bytes())?,
            (_, Some(number)) => write_string(json, number_text(number).as_bytes())?,
            _ => return Err(cannot_serialise(key.type_name(), "table key must be a number or string")),
        }
        json.push(b':');
        write_value(json, &value, depth)?;
    }
    json.push(b'}');
    Ok(())
}

fn write_string(json: &mut Vec<u8>, text: &[u8]) -> Result<()> {
    json.push(b'"');
    for part in text.chunks(4 << 10) {
        check_limits(json.len())?;
        for &byte in part {
            match byte {
                b'"' | b'\\' | b'/' => json.extend([b'\\', byte]),
                b'\x08' => json.extend(b"\\b"),
                b'\t' => json.extend(b"\\t"),
                b'\n' => json.extend(b"\\n"),
                b'\x0c' => json.extend(b"\\f"),
                b'\r' => json.extend(b"\\r"),
                _ if byte.is_ascii_control() => json.extend(format!("\\u{byte:04x}").bytes()),
                _ => json.push(byte),
            }
        }
    }
    json.push(b'"');
    Ok(())
}

fn cannot_serialise(type_name: &str, reason: &str) -> Error {
    Error::runtime(format!("Cannot serialise {type_name}: {reason}"))
}

/// serde_json refuses a nesting of 128 levels, which bounds the recursion.
fn decode(lua: &Lua, text: &LuaString) -> Result<Value> {
    let text = text.as_bytes();
    let mut parser = serde_json::Deserializer::from_slice(&text);
    let value = Decoder(lua).deserialize(&mut parser).and_then(|value| parser.end().map(|()| value));
    value.map_err(|error| Error::runtime(format!("Cannot decode JSON: {error}")))
}

/// Builds Lua's values while the text is parsed, so that they count as the script's memory.
#[derive(Clone, Copy)]
struct Decoder<'a>(&'a Lua);

/// Creating a string or a table, or adding to one, fails only for lack of memory.
fn allocated<T, E: de::Error>(result: Result<T>) -> std::result::Result<T, E> {
    result.map_err(|_| E::custom(stop(Stop::Limit(Limit::Memory))))
}

impl<'de> DeserializeSeed<'de> for Decoder<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> std::result::Result<Value, D::Error> {
        check_time().map_err(de::Error::custom)?;
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Decoder<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> std::result::Result<Value, E> {
        Ok(Value::NULL)
    }

    fn visit_bool<E>(self, flag: bool) -> std::result::Result<Value, E> {
        Ok(Value::Boolean(flag))
    }

    fn visit_i64<E>(self, number: i64) -> std::result::Result<Value, E> {
        Ok(Value::Number(number as f64))
    }

    fn visit_u64<E>(self, number: u64) -> std::result::Result<Value, E> {
        Ok(Value::Number(number as f64))
    }

    fn visit_f64<E>(self, number: f64) -> std::result::Result<Value, E> {
        Ok(Value::Number(number))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> std::result::Result<Value, E> {
        allocated(self.0.create_string(text)).map(Value::String)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> std::result::Result<Value, A::Error> {
        let table = allocated(self.0.create_table())?;
        while let Some(item) = items.next_element_seed(self)? {
            allocated(table.raw_push(item))?;
        }
        Ok(Value::Table(table))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> std::result::Result<Value, A::Error> {
        let table = allocated(self.0.create_table())?;
        while let Some((key, value)) = entries.next_entry_seed(self, self)? {
            allocated(table.raw_set(key, value))?;
        }
        Ok(Value::Table(table))
    }
}
