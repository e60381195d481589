//! Writes JSON as cjson does.

use mlua::{Error, Lua, LuaString, Result, Table, Value};

use super::{ARRAY_MARK, Settings};
use crate::errors::too_deep;
use crate::library::as_number;
use crate::limits::DEPTH_MAX;
use crate::numbers::NumberText;
use crate::running::{check_limits, check_time};

/// A table with a larger key, such as a time in milliseconds, is written as an object.
const INDEX_MAX: i64 = i32::MAX as i64;

pub(super) fn encode(lua: &Lua, settings: Settings, value: &Value) -> Result<LuaString> {
    let mut writer = Writer { json: Vec::new(), settings };
    writer.value(value, 0)?;
    lua.create_string(writer.json)
}

struct Writer {
    json: Vec<u8>,
    settings: Settings,
}

impl Writer {
    fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        check_limits(self.json.len())?;
        match (value, as_number(value)) {
            (Value::Nil | Value::LightUserData(_), _) => self.json.extend(b"null"),
            (Value::Boolean(flag), _) => self.json.extend(flag.to_string().bytes()),
            (Value::String(text), _) => write_string(&mut self.json, &text.as_bytes())?,
            (Value::Table(table), _) => self.table(table, depth + 1)?,
            (_, Some(number)) => self.number(number)?,
            _ => return Err(cannot_serialise(value.type_name(), "type not supported")),
        }
        Ok(())
    }

    fn number(&mut self, number: f64) -> Result<()> {
        let Settings { digits, writes_invalid_numbers, writes_invalid_as_null, .. } = self.settings;
        match number {
            _ if number.is_finite() => self.json.extend(NumberText::new(number, digits).as_bytes()),
            _ if writes_invalid_as_null => self.json.extend(b"null"),
            _ if writes_invalid_numbers => self.json.extend(number.to_string().to_lowercase().bytes()),
            _ => return Err(cannot_serialise("number", "must not be NaN or Inf")),
        }
        Ok(())
    }

    fn table(&mut self, table: &Table, depth: usize) -> Result<()> {
        if depth > self.settings.encode_depth_max as usize {
            return Err(Error::runtime(format!("Cannot serialise, excessive nesting ({depth})")));
        } else if depth > DEPTH_MAX {
            return Err(too_deep());
        }
        let Some(length) = self.array_length(table)? else { return self.object(table, depth) };
        self.json.push(b'[');
        for index in 1..=length {
            self.json.extend((index > 1).then_some(b','));
            self.value(&table.raw_get(index)?, depth)?;
        }
        self.json.push(b']');
        Ok(())
    }

    /// The length of `table` if it is written as an array. Without a mark, all its keys must be positive integers for that.
    fn array_length(&self, table: &Table) -> Result<Option<usize>> {
        if table.metatable().map_or(Ok(false), |metatable| metatable.raw_get(ARRAY_MARK))? {
            return Ok(Some(table.raw_len()));
        }
        let (mut length, mut count) = (0, 0);
        for pair in table.pairs::<Value, Value>() {
            check_time()?;
            let Value::Integer(index @ 1..=INDEX_MAX) = pair?.0 else { return Ok(None) };
            (length, count) = (length.max(index), count + 1);
        }
        let Settings { converts_sparse, sparse_ratio, sparse_length_max, .. } = self.settings;
        if sparse_ratio == 0 || length <= (count * i64::from(sparse_ratio)).max(sparse_length_max.into()) {
            Ok((length > 0).then_some(length as usize))
        } else if converts_sparse {
            Ok(None)
        } else {
            Err(cannot_serialise("table", "excessively sparse array"))
        }
    }

    fn object(&mut self, table: &Table, depth: usize) -> Result<()> {
        self.json.push(b'{');
        for (index, pair) in table.pairs::<Value, Value>().enumerate() {
            let (key, value) = pair?;
            self.json.extend((index > 0).then_some(b','));
            match (&key, as_number(&key)) {
                (Value::String(name), _) => write_string(&mut self.json, &name.as_bytes())?,
                (_, Some(number)) => {
                    self.json.push(b'"');
                    self.number(number)?;
                    self.json.push(b'"');
                }
                _ => return Err(cannot_serialise(key.type_name(), "table key must be a number or string")),
            }
            self.json.push(b':');
            self.value(&value, depth)?;
        }
        self.json.push(b'}');
        Ok(())
    }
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
