//! `redis.call` and `redis.pcall`: passes Lua's values to a command, and its reply back, by the rules of Redis.
//!
//! Scripts spend most of their time here, so this uses Luau's C interface: mlua's conversions take longer than most commands.
//! They check the limits themselves, and look up their line only for an error.
//! Luau raises errors as C++ exceptions, which pass through these functions and drop their variables.

use std::ffi::{CStr, c_int};
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use mlua::ffi::{self, lua_State};
use mlua::{Function, Lua, LuaString, Result};
use quorate_commands::{Args, Error, Reply, Span, is_map_of_streams};
use quorate_types::collection::parse_score;
use smallvec::SmallVec;

use crate::errors::{note_refusal, with_code};
use crate::hooks::{check_call, note_line};
use crate::limits::{Stop, VALUES_MAX};
use crate::replies::double_text;
use crate::running::{IS_LARGE_RUN, USES_RESP3, check_time, share_memory, stop, with_host};
use crate::stack::{push_string, string_at};

/// The longest text of a number, unless it is a tiny fraction.
const NUMBER_BYTES: usize = 24;
/// Whole numbers below this size are passed without an exponent.
const INTEGER_LIMIT: f64 = i64::MAX as f64;

/// Commands with up to this many words need no allocation for their positions.
const USUAL_WORDS_MAX: usize = 16;

/// An argument of a command, as the script has passed it.
enum Word<'a> {
    Text(&'a [u8]),
    Number(f64),
    Invalid,
}

/// `redis.call`, which raises the error of a command.
pub(crate) fn raising(lua: &Lua) -> Result<Function> {
    let raise =
        |_: &Lua, error: LuaString| Err::<(), _>(with_code(format!("{:.1024}", error.to_string_lossy())));
    // SAFETY: mlua puts the function on the stack, where it becomes the one upvalue that `call` expects.
    unsafe { lua.exec_raw(lua.create_function(raise)?, |state| ffi::lua_pushcclosure(state, call, 1)) }
}

/// `redis.pcall`, which returns the error of a command as a table.
pub(crate) fn protected(lua: &Lua) -> Result<Function> {
    // SAFETY: `pcall` follows the conventions of Luau for C functions.
    unsafe { lua.create_c_function(pcall) }
}

unsafe extern "C-unwind" fn call(state: *mut lua_State) -> c_int {
    // SAFETY: Luau calls this with its arguments on the stack and room for 20 more values. `raising` has set the upvalue.
    unsafe {
        match run_command(state) {
            Reply::Error(error) => {
                note_line(state);
                ffi::lua_pushvalue(state, ffi::lua_upvalueindex(1));
                push_string(state, error.as_bytes());
                ffi::lua_call(state, 1, 1);
            }
            reply => push(state, reply),
        }
    }
    1
}

unsafe extern "C-unwind" fn pcall(state: *mut lua_State) -> c_int {
    // SAFETY: Luau calls this with its arguments on the stack and room for 20 more values.
    unsafe { push(state, run_command(state)) }
    1
}

/// Runs the command whose words are on the stack. If that stops the script, the reply does not matter, because the next
/// check fails.
///
/// # Safety
///
/// Luau must have called the caller with `state`.
unsafe fn run_command(state: *mut lua_State) -> Reply {
    // SAFETY: the caller guarantees the state.
    let Some((frame, spans)) = (unsafe { words(state) }) else {
        return Reply::Error("ERR Lua redis lib command arguments must be strings or integers".into());
    };
    // SAFETY: the state belongs to the machine of the sandbox, which outlives this call.
    let lua = IS_LARGE_RUN.get().then(|| unsafe { Lua::get_or_init_from_ptr(state) });
    // Luau can't clean up after a panic.
    let run = AssertUnwindSafe(|| {
        lua.into_iter().for_each(share_memory);
        let reply = with_host(|host| host.call(&Args::new(&frame, 0, &spans)));
        lua.into_iter().for_each(share_memory);
        reply
    });
    let panicked =
        |_| Err(Error::from("a command panicked; nothing was written. Please report this bug.").aborting());
    match catch_unwind(run).unwrap_or_else(panicked) {
        Ok(reply) => reply,
        Err(error) if error.aborts => {
            stop(Stop::Aborted(error));
            Reply::Null
        }
        Err(error) => {
            note_refusal(&error);
            error.into()
        }
    }
}

/// The values on the stack as the arguments of a command, if all are strings or numbers. It raises the error of a limit.
///
/// # Safety
///
/// As for [`run_command`].
unsafe fn words(state: *mut lua_State) -> Option<(Bytes, SmallVec<[Span; USUAL_WORDS_MAX]>)> {
    let (mut words, mut bytes, mut numbers) = (SmallVec::<[Word<'_>; USUAL_WORDS_MAX]>::new(), 0, 0);
    // SAFETY: the indexes are those of the arguments, and a string stays valid while it is on the stack.
    unsafe {
        let count = ffi::lua_gettop(state);
        for index in (1..=count).take(VALUES_MAX) {
            words.push(match ffi::lua_type(state, index) {
                ffi::LUA_TSTRING => {
                    let text = string_at(state, index);
                    bytes += text.len();
                    Word::Text(text)
                }
                ffi::LUA_TNUMBER => {
                    numbers += 1;
                    Word::Number(ffi::lua_tonumber(state, index))
                }
                _ => Word::Invalid,
            });
        }
        check_call(state, count, bytes);
    }
    let mut frame = Vec::with_capacity(bytes + numbers * NUMBER_BYTES);
    let mut spans = SmallVec::with_capacity(words.len());
    for word in &words {
        let from = frame.len() as u32;
        match word {
            Word::Text(text) => frame.extend_from_slice(text),
            Word::Number(number) => append_number(&mut frame, *number),
            Word::Invalid => return None,
        }
        spans.push((from, frame.len() as u32));
    }
    Some((frame.into(), spans))
}

fn append_number(frame: &mut Vec<u8>, number: f64) {
    let integer = number as i64;
    if (integer as f64).to_bits() == number.to_bits() && number < INTEGER_LIMIT {
        frame.extend_from_slice(itoa::Buffer::new().format(integer).as_bytes());
    } else {
        frame.extend_from_slice(double_text(number).as_bytes());
    }
}

/// Pushes the reply of a command as the script gets it.
///
/// # Safety
///
/// As for [`run_command`]. The stack needs room for two values for each level of the reply and one more. The deepest reply, that
/// of `XINFO STREAM FULL`, has seven levels.
unsafe fn push(state: *mut lua_State, reply: Reply) {
    let resp3 = USES_RESP3.get();
    // SAFETY: the caller guarantees the state and the room on its stack.
    unsafe {
        match reply {
            Reply::Null | Reply::NullArray if resp3 => ffi::lua_pushnil(state),
            Reply::Boolean(flag) if resp3 => ffi::lua_pushboolean(state, flag.into()),
            Reply::Double(text) if resp3 => {
                ffi::lua_pushnumber(state, parse_score(&text).unwrap_or(f64::NAN));
                tag(state, c"double");
            }
            Reply::Set(members) if resp3 => {
                push_map(state, members.into_iter().map(|member| (member, Reply::Boolean(true))));
                tag(state, c"set");
            }
            Reply::Pairs(pairs) if resp3 != is_map_of_streams(&pairs) => {
                push_sequence(state, pairs.into_iter().map(|(a, b)| Reply::Array(vec![a, b])));
            }
            Reply::Map(pairs) | Reply::Pairs(pairs) if resp3 => {
                push_map(state, pairs.into_iter());
                tag(state, c"map");
            }
            Reply::Null | Reply::NullArray => ffi::lua_pushboolean(state, 0),
            Reply::Boolean(flag) => ffi::lua_pushnumber(state, u8::from(flag).into()),
            Reply::Integer(integer) => ffi::lua_pushnumber(state, integer as f64),
            Reply::Double(bytes) | Reply::Bulk(bytes) | Reply::BigNumber(bytes) => push_string(state, &bytes),
            Reply::Verbatim(bytes) => push_string(state, Reply::verbatim_text(&bytes)),
            Reply::Status(text) => {
                push_string(state, text.as_bytes());
                tag(state, c"ok");
            }
            Reply::Error(text) => {
                push_string(state, text.as_bytes());
                tag(state, c"err");
            }
            Reply::Array(items) | Reply::Set(items) => push_sequence(state, items.into_iter()),
            Reply::Map(pairs) | Reply::Pairs(pairs) => {
                push_sequence(state, pairs.into_iter().flat_map(|(a, b)| [a, b]));
            }
        }
    }
}

/// Replaces the value on top of the stack by a table that has it in the field `name`.
///
/// # Safety
///
/// As for [`push`], and there must be such a value.
unsafe fn tag(state: *mut lua_State, name: &CStr) {
    // SAFETY: the caller guarantees the state and the value.
    unsafe {
        ffi::lua_createtable(state, 0, 1);
        ffi::lua_insert(state, -2);
        ffi::lua_rawsetfield(state, -2, name.as_ptr());
    }
}

/// # Safety
///
/// As for [`push`].
unsafe fn push_sequence(state: *mut lua_State, items: impl Iterator<Item = Reply>) {
    // SAFETY: the caller guarantees the state, and the table is below each item.
    unsafe {
        ffi::lua_createtable(state, c_int::try_from(items.size_hint().0).unwrap_or(0), 0);
        for (index, item) in (1..).zip(items.take_while(|_| check_time().is_ok())) {
            push(state, item);
            ffi::lua_rawseti_(state, -2, index);
        }
    }
}

/// # Safety
///
/// As for [`push`].
unsafe fn push_map(state: *mut lua_State, pairs: impl Iterator<Item = (Reply, Reply)>) {
    // SAFETY: the caller guarantees the state, and the table is below each pair.
    unsafe {
        ffi::lua_createtable(state, 0, 0);
        for (key, value) in pairs.take_while(|_| check_time().is_ok()) {
            push(state, key);
            push(state, value);
            ffi::lua_rawset(state, -3);
        }
    }
}
