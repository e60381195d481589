//! Converts the result of a script to a reply, by the rules of Redis.

use bytes::Bytes;
use mlua::{IntoLua, Lua, Result, Table, Value};
use quorate_commands::Reply;
use quorate_types::collection::score_text;

use crate::errors::one_line;
use crate::library::as_number;
use crate::limits::{DEPTH_MAX, Excess, Stop};
use crate::running::{USES_RESP3, check_limits, stop};

/// A table with one field, whose name gives the type of a reply.
pub(crate) fn tagged(lua: &Lua, tag: &str, value: impl IntoLua) -> Result<Value> {
    lua.create_table_from([(tag, value)]).map(Value::Table)
}

/// The result of a script as its client gets it.
pub(crate) fn from_lua(value: &Value) -> Result<Reply> {
    ReplyBuilder { bytes: 0 }.value(value, 0)
}

/// Counts the size of a reply, which can be far larger than the script's memory, because tables can share their elements.
struct ReplyBuilder {
    bytes: usize,
}

impl ReplyBuilder {
    fn count(&mut self, bytes: usize) -> Result<()> {
        self.bytes += bytes;
        check_limits(self.bytes)
    }

    fn value(&mut self, value: &Value, depth: usize) -> Result<Reply> {
        self.count(size_of::<Reply>())?;
        Ok(match value {
            Value::Boolean(flag) if USES_RESP3.get() => Reply::Boolean(*flag),
            Value::Boolean(true) => Reply::Integer(1),
            Value::String(text) => {
                let text = text.as_bytes();
                self.count(text.len())?;
                Reply::Bulk(Bytes::copy_from_slice(&text))
            }
            Value::Table(_) if depth == DEPTH_MAX => return Err(stop(Stop::Excess(Excess::Depth))),
            Value::Table(table) => self.table(table, depth + 1)?,
            other => as_number(other).map_or(Reply::Null, |number| Reply::Integer(number as i64)),
        })
    }

    fn line(&mut self, text: &[u8]) -> Result<String> {
        let line = one_line(text);
        self.count(line.len()).map(|()| line)
    }

    fn table(&mut self, table: &Table, depth: usize) -> Result<Reply> {
        if let Value::String(text) = table.raw_get("err")? {
            self.line(&text.as_bytes()).map(Reply::Error)
        } else if let Value::String(text) = table.raw_get("ok")? {
            Ok(Reply::Status(self.line(&text.as_bytes())?.into()))
        } else if let Some(number) = as_number(&table.raw_get("double")?) {
            Ok(Reply::Double(double_text(number).into()))
        } else if let Value::Table(map) = table.raw_get("map")? {
            let pair = |pair: Result<(Value, Value)>| {
                let (key, value) = pair?;
                Ok((self.value(&key, depth)?, self.value(&value, depth)?))
            };
            map.pairs().map(pair).collect::<Result<_>>().map(Reply::Map)
        } else if let Value::Table(set) = table.raw_get("set")? {
            let members = set.pairs::<Value, Value>().map(|pair| self.value(&pair?.0, depth));
            members.collect::<Result<_>>().map(Reply::Set)
        } else {
            table
                .sequence_values()
                .map(|item| self.value(&item?, depth))
                .collect::<Result<_>>()
                .map(Reply::Array)
        }
    }
}

/// `number` as Redis prints it in replies and passes it to commands.
pub(crate) fn double_text(number: f64) -> String {
    if number.is_nan() { "nan".into() } else { score_text(number) }
}
