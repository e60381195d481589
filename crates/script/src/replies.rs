//! Converts the result of a script to a reply, by the rules of Redis.

use std::ffi::{CStr, c_int};

use bytes::Bytes;
use mlua::ffi::{self, lua_State};
use mlua::{IntoLua, Lua, Result, Value};
use quorate_commands::Reply;
use quorate_types::collection::score_text;

use crate::errors::one_line;
use crate::limits::{DEPTH_MAX, Excess, Stop};
use crate::running::{USES_RESP3, check_limits, stop};
use crate::stack::{self, string_at};

/// A table with one field, whose name gives the type of a reply.
pub(crate) fn tagged(lua: &Lua, tag: &str, value: impl IntoLua) -> Result<Value> {
    lua.create_table_from([(tag, value)]).map(Value::Table)
}

/// The result of a script as its client gets it.
pub(crate) fn from_lua(lua: &Lua, value: &Value) -> Result<Reply> {
    let mut reply = Reply::Null;
    // SAFETY: the builder ends with this call, finds the value on the stack, and does not panic.
    unsafe {
        stack::with::<()>(lua, value, |state| ReplyBuilder { state, bytes: 0 }.pop(0).map(|it| reply = it))?;
    }
    Ok(reply)
}

/// Counts the size of a reply, which can be far larger than the script's memory, because tables can share their elements.
struct ReplyBuilder {
    /// That of [`stack::with`], within which the builder lives.
    state: *mut lua_State,
    bytes: usize,
}

impl ReplyBuilder {
    fn count(&mut self, bytes: usize) -> Result<()> {
        self.bytes += bytes;
        check_limits(self.bytes)
    }

    /// Removes the value on top of the stack, and converts it.
    ///
    /// # Safety
    ///
    /// There must be such a value.
    unsafe fn pop(&mut self, depth: usize) -> Result<Reply> {
        self.count(size_of::<Reply>())?;
        let state = self.state;
        // SAFETY: the caller guarantees the value. It is read as its own type, and is removed only after that.
        unsafe {
            let reply = match ffi::lua_type(state, -1) {
                ffi::LUA_TBOOLEAN if USES_RESP3.get() => Reply::Boolean(ffi::lua_toboolean(state, -1) != 0),
                ffi::LUA_TBOOLEAN if ffi::lua_toboolean(state, -1) != 0 => Reply::Integer(1),
                ffi::LUA_TNUMBER => Reply::Integer(ffi::lua_tonumber(state, -1) as i64),
                ffi::LUA_TSTRING => {
                    let text = string_at(state, -1);
                    self.count(text.len())?;
                    Reply::Bulk(Bytes::copy_from_slice(text))
                }
                ffi::LUA_TTABLE if depth == DEPTH_MAX => return Err(stop(Stop::Excess(Excess::Depth))),
                ffi::LUA_TTABLE => {
                    let table = ffi::lua_gettop(state);
                    let reply = self.table(table, depth + 1)?;
                    ffi::lua_settop(state, table);
                    reply
                }
                _ => Reply::Null,
            };
            ffi::lua_pop(state, 1);
            Ok(reply)
        }
    }

    fn line(&mut self, text: &[u8]) -> Result<String> {
        let line = one_line(text);
        self.count(line.len()).map(|()| line)
    }

    /// As in Redis, the digits are not checked. Only a line break, which would end the reply, becomes a blank.
    fn big_number(&mut self, digits: &[u8]) -> Result<Reply> {
        self.count(digits.len())?;
        Ok(Reply::BigNumber(
            digits.iter().map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte }).collect(),
        ))
    }

    /// As in Redis, the format is cut or padded to three bytes.
    fn verbatim(&mut self, format: &[u8], text: &[u8]) -> Result<Reply> {
        self.count(text.len())?;
        let format: Vec<u8> =
            format.iter().take_while(|byte| **byte != 0).chain(b"   ").take(3).copied().collect();
        Ok(Reply::Verbatim([&format[..], b":", text].concat().into()))
    }

    /// Converts the table at the index `table`, and leaves further values above it.
    ///
    /// # Safety
    ///
    /// The table must be on top of the stack.
    unsafe fn table(&mut self, table: c_int, depth: usize) -> Result<Reply> {
        let state = self.state;
        // SAFETY: the caller guarantees the table, and the first call makes room for nine fields and a pair.
        // `has` leaves its field on top, and each turn of a loop removes what it has pushed.
        unsafe {
            ffi::lua_rawcheckstack(state, 11);
            let has = |name: &CStr, kind| ffi::lua_rawgetfield(state, table, name.as_ptr()) == kind;
            let mut position = 0;
            let mut push_pair = || {
                position = ffi::lua_rawiter(state, -1, position);
                position >= 0
            };
            if has(c"err", ffi::LUA_TSTRING) {
                self.line(string_at(state, -1)).map(Reply::Error)
            } else if has(c"ok", ffi::LUA_TSTRING) {
                Ok(Reply::Status(self.line(string_at(state, -1))?.into()))
            } else if has(c"double", ffi::LUA_TNUMBER) {
                Ok(Reply::Double(double_text(ffi::lua_tonumber(state, -1)).into()))
            } else if has(c"big_number", ffi::LUA_TSTRING) {
                self.big_number(string_at(state, -1))
            } else if has(c"verbatim_string", ffi::LUA_TTABLE)
                && ffi::lua_rawgetfield(state, -1, c"format".as_ptr()) == ffi::LUA_TSTRING
                && ffi::lua_rawgetfield(state, -2, c"string".as_ptr()) == ffi::LUA_TSTRING
            {
                self.verbatim(string_at(state, -2), string_at(state, -1))
            } else if has(c"map", ffi::LUA_TTABLE) {
                let mut pairs = Vec::new();
                while push_pair() {
                    ffi::lua_insert(state, -2);
                    pairs.push((self.pop(depth)?, self.pop(depth)?));
                }
                Ok(Reply::Map(pairs))
            } else if has(c"set", ffi::LUA_TTABLE) {
                let mut members = Vec::new();
                while push_pair() {
                    ffi::lua_pop(state, 1);
                    members.push(self.pop(depth)?);
                }
                Ok(Reply::Set(members))
            } else {
                let indexes =
                    (1..c_int::MAX).take_while(|at| ffi::lua_rawgeti_(state, table, *at) != ffi::LUA_TNIL);
                indexes.map(|_| self.pop(depth)).collect::<Result<_>>().map(Reply::Array)
            }
        }
    }
}

/// `number` as Redis prints it in replies and passes it to commands.
pub(crate) fn double_text(number: f64) -> String {
    if number.is_nan() { "nan".into() } else { score_text(number) }
}
