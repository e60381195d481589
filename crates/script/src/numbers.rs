//! Converts numbers to text and to integers as Lua 5.1 does, where Luau would do it differently.

use std::ffi::{CStr, c_int};

use mlua::ffi::{self, lua_State};
use mlua::{Function, Lua, LuaString, Result, Value};

use crate::library::as_number;
use crate::running::WRITES_ALL_DIGITS;

/// The significant digits that Lua 5.1 writes.
pub(crate) const DIGITS: i32 = 14;
/// Lua 5.1 and Luau write the integers below this in the same way.
const PLAIN_INTEGER_END: f64 = 1e14;

/// The text of a number. It needs no allocation.
pub(crate) struct NumberText {
    bytes: [u8; 32],
    length: usize,
}

impl NumberText {
    /// `number` with at most `digits` significant digits, in the format `%g` of C.
    pub(crate) fn new(number: f64, digits: i32) -> NumberText {
        let (mut bytes, mut buffer, integer) = ([0; 32], itoa::Buffer::new(), number as i64);
        // Most numbers are integers that keep all their digits, and C takes ten times as long for them.
        if (integer as f64).to_bits() == number.to_bits()
            && let text = buffer.format(integer).as_bytes()
            && text.len() <= digits as usize
        {
            bytes[..text.len()].copy_from_slice(text);
            return NumberText { bytes, length: text.len() };
        }
        // SAFETY: the format takes an `int` and a `double`, and no more than the given size is written.
        let length = unsafe {
            libc::snprintf(bytes.as_mut_ptr().cast(), bytes.len(), c"%.*g".as_ptr(), digits, number)
        };
        NumberText { bytes, length: length as usize }
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

/// Appends a string or a number to `bytes`, and returns whether `value` is one.
pub(crate) fn append_text(lua: &Lua, bytes: &mut Vec<u8>, value: &Value) -> Result<bool> {
    match (value, as_number(value)) {
        (Value::String(text), _) => bytes.extend_from_slice(&text.as_bytes()),
        (_, Some(number)) if WRITES_ALL_DIGITS.get() => {
            bytes.extend_from_slice(&lua.convert::<LuaString>(number)?.as_bytes());
        }
        (_, Some(number)) => bytes.extend_from_slice(NumberText::new(number, DIGITS).as_bytes()),
        _ => return Ok(false),
    }
    Ok(true)
}

/// The longest number at the start of `text` that C can read, and its length, which is 0 if there is none.
///
/// # Panics
///
/// If `text` does not end with a zero byte.
pub(crate) fn parse_prefix(text: &[u8]) -> (f64, usize) {
    assert_eq!(text.last(), Some(&0), "the text of a number must be terminated");
    let mut end = std::ptr::null_mut();
    // SAFETY: `strtod` stops at the zero byte at the latest.
    let number = unsafe { libc::strtod(text.as_ptr().cast(), &raw mut end) };
    (number, end.addr() - text.as_ptr().addr())
}

/// A function that returns its first argument, as a string if it is a number that Luau would write differently.
pub(crate) fn text_function(lua: &Lua) -> Result<Function> {
    // SAFETY: `text` needs no upvalue.
    unsafe { lua.create_c_function(text) }
}

/// A function that converts its arguments and then calls `function`. `parameters` has a letter for each of the first ones:
///
/// - `s`: a string, which may be given as a number.
/// - `n`: a number.
/// - `p`: a position in a string, which may be beyond the range of 32 bits.
/// - `i`: an integer, of which Lua 5.1 keeps the low 32 bits.
/// - `f`: a format, which says whether the arguments after it are strings.
/// - `-`: ignored by Lua 5.1, like all after it.
pub(crate) fn converting(lua: &Lua, function: Function, parameters: &str) -> Result<Function> {
    // SAFETY: mlua puts both values on the stack, where they become the upvalues that `call_converting` expects.
    unsafe { lua.exec_raw((function, parameters), |state| ffi::lua_pushcclosure(state, call_converting, 2)) }
}

unsafe extern "C-unwind" fn text(state: *mut lua_State) -> c_int {
    // SAFETY: Luau calls this with room for 20 more values, and the first call makes sure that there is one argument.
    unsafe {
        ffi::lua_settop(state, 1);
        convert(state, 1, b's');
    }
    1
}

unsafe extern "C-unwind" fn call_converting(state: *mut lua_State) -> c_int {
    // SAFETY: Luau calls this with its arguments on the stack and room for 20 more values. `converting` has set the upvalues.
    // The parameters and the format are strings that stay in their places while they are borrowed.
    unsafe {
        let parameters = CStr::from_ptr(ffi::lua_tostring(state, ffi::lua_upvalueindex(2))).to_bytes();
        for (index, &parameter) in (1..=ffi::lua_gettop(state)).zip(parameters) {
            if parameter == b'f' && ffi::lua_type(state, index) == ffi::LUA_TSTRING {
                let format = CStr::from_ptr(ffi::lua_tostring(state, index)).to_bytes();
                for (index, letter) in (index + 1..=ffi::lua_gettop(state)).zip(conversions(format)) {
                    if matches!(letter, b's' | b'q') {
                        convert(state, index, b's');
                    }
                }
            } else if parameter == b'-' {
                ffi::lua_settop(state, index - 1);
            } else {
                convert(state, index, parameter);
            }
        }
        ffi::lua_pushvalue(state, ffi::lua_upvalueindex(1));
        ffi::lua_insert(state, 1);
        ffi::lua_call(state, ffi::lua_gettop(state) - 1, ffi::LUA_MULTRET);
        ffi::lua_gettop(state)
    }
}

/// The letter of each conversion in a format of `string.format` that takes an argument.
fn conversions(format: &[u8]) -> impl Iterator<Item = u8> {
    let mut bytes = format.iter().copied();
    let next = move || {
        bytes.find(|byte| *byte == b'%')?;
        bytes.find(|byte| *byte == b'%' || byte.is_ascii_alphabetic())
    };
    std::iter::from_fn(next).filter(|letter| *letter != b'%')
}

/// Replaces the value at `index` if Luau would take it differently for `parameter`.
///
/// # Safety
///
/// Luau must have called the caller with `state`, which must have a value at `index` and room for one more.
unsafe fn convert(state: *mut lua_State, index: c_int, parameter: u8) {
    // SAFETY: the caller guarantees the state and the index.
    unsafe {
        if matches!(parameter, b'p' | b'i') {
            let number = ffi::lua_tonumber(state, index);
            if number.abs() > f64::from(i32::MAX) {
                let integer = if parameter == b'p' { number as i32 } else { number as i64 as i32 };
                ffi::lua_pushnumber(state, integer.into());
                ffi::lua_replace(state, index);
            }
        } else if parameter == b's' && ffi::lua_type(state, index) == ffi::LUA_TNUMBER {
            let number = ffi::lua_tonumber(state, index);
            if (number.fract() != 0.0 || number.abs() >= PLAIN_INTEGER_END) && !WRITES_ALL_DIGITS.get() {
                let text = NumberText::new(number, DIGITS);
                ffi::lua_pushlstring(state, text.bytes.as_ptr().cast(), text.length);
                ffi::lua_replace(state, index);
            }
        }
    }
}
