//! Makes the virtual machine check the limits. This needs parts of Luau's C interface that mlua does not wrap.
//!
//! Luau's own interrupt fires only at calls, at loops and in patterns. That is not enough with long strings: one comparison or
//! addition of them takes milliseconds, and a script can have thousands in a row. So once a script has allocated a large block,
//! the time is also checked before each instruction, which makes scripts several times slower. It is always checked before each
//! function of the library. No check skips the clock, because the instructions between two checks can already take long.
//!
//! Luau raises errors as C++ exceptions, which may pass through `C-unwind` functions.

use std::ffi::{CStr, c_int, c_void};

use mlua::ffi::{self, lua_Debug, lua_State};
use mlua::{Function, Lua, Result};

use crate::limits::VALUES_MAX;
use crate::running::{LINE, check_limits, check_time};

const STOPPED: &CStr = c"the script was stopped";
/// With shorter strings, even the longest script can't go on for more than about half a second without an interrupt.
/// A large table counts too, because adding one key can make Luau go through all its elements.
pub(crate) const LARGE_BYTES_MIN: usize = 4 << 10;
/// The category of the memory that scripts allocate. The main stack and the index of all strings have another one. They grow
/// again after each collection, but their size makes no instruction slow.
const SCRIPT_MEMORY: u8 = 1;
/// The frames of the library that can lie above the line of a script.
const LIBRARY_FRAMES_MAX: c_int = 8;

pub(crate) fn install(lua: &Lua) -> Result<()> {
    // SAFETY: mlua passes a valid state. It uses none of these callbacks, since this crate never calls `set_interrupt`.
    unsafe {
        lua.exec_raw((), |state| {
            let callbacks = ffi::lua_callbacks(state);
            (*callbacks).onallocate = Some(on_allocate);
            (*callbacks).interrupt = Some(on_interrupt);
            ffi::lua_singlestep(state, 1);
            ffi::lua_setmemcat(state, SCRIPT_MEMORY.into());
        })
    }
}

/// A function that checks the time and the size of its arguments, and then calls `function`.
pub(crate) fn checked(lua: &Lua, function: Function) -> Result<Function> {
    // SAFETY: mlua puts `function` on the stack, where it becomes the one upvalue that `call_checked` expects.
    unsafe { lua.exec_raw(function, |state| ffi::lua_pushcclosure(state, call_checked, 1)) }
}

/// Whether the time is checked before each instruction.
pub(crate) fn is_stepping(lua: &Lua) -> Result<bool> {
    let mut is_stepping = false;
    // SAFETY: mlua passes a valid state.
    unsafe {
        lua.exec_raw::<()>((), |state| is_stepping = (*ffi::lua_callbacks(state)).debugstep.is_some())?;
    }
    Ok(is_stepping)
}

/// Ends that. A long string must first be collected, because a script that makes an equal one gets it without an allocation.
pub(crate) fn end_stepping(lua: &Lua) -> Result<()> {
    lua.gc_collect()?;
    // SAFETY: mlua passes a valid state.
    unsafe { lua.exec_raw((), |state| (*ffi::lua_callbacks(state)).debugstep = None) }
}

/// A handler for `xpcall` that notes the line of an error, and returns the error unchanged.
pub(crate) fn line_handler(lua: &Lua) -> Result<Function> {
    unsafe extern "C-unwind" fn handle(state: *mut lua_State) -> c_int {
        // SAFETY: Luau calls this with the error on the stack, while the frames of the script still exist.
        unsafe { note_line(state) };
        1
    }
    // SAFETY: the function keeps to the protocol of Luau's C functions.
    unsafe { lua.create_c_function(handle) }
}

/// # Safety
///
/// Luau must have called the caller with `state`.
pub(crate) unsafe fn note_line(state: *mut lua_State) {
    // SAFETY: the caller guarantees the state, and all fields of the position are numbers or pointers.
    unsafe {
        let mut position: lua_Debug = std::mem::zeroed();
        for level in 1..=LIBRARY_FRAMES_MAX {
            if ffi::lua_getinfo(state, level, c"l".as_ptr(), &raw mut position) != 0
                && position.currentline > 0
            {
                return LINE.set(position.currentline);
            }
        }
    }
}

unsafe extern "C-unwind" fn on_allocate(
    state: *mut lua_State,
    _: *mut c_void,
    _: usize,
    bytes: usize,
    category: u8,
    _: c_int,
    _: c_int,
) {
    if bytes >= LARGE_BYTES_MIN && category == SCRIPT_MEMORY {
        // SAFETY: Luau passes a valid state, and reads this callback anew before each instruction.
        unsafe { (*ffi::lua_callbacks(state)).debugstep = Some(on_instruction) };
    }
}

unsafe extern "C-unwind" fn on_instruction(state: *mut lua_State, _: *mut lua_Debug) {
    if check_time().is_err() {
        // SAFETY: Luau has saved the state of the interpreter as it does wherever an error can occur.
        unsafe { raise(state, STOPPED) }
    }
}

unsafe extern "C-unwind" fn on_interrupt(state: *mut lua_State, collector_phase: c_int) {
    if collector_phase < 0 && check_time().is_err() {
        // SAFETY: an interrupt may raise an error unless the garbage collector calls it.
        unsafe { raise(state, STOPPED) }
    }
}

unsafe extern "C-unwind" fn call_checked(state: *mut lua_State) -> c_int {
    // SAFETY: Luau calls this with its arguments on the stack and room for 20 more values. `checked` has set the upvalue.
    unsafe {
        note_line(state);
        let count = ffi::lua_gettop(state);
        let strings = (1..=count).filter(|index| ffi::lua_type(state, *index) == ffi::LUA_TSTRING);
        check_call(state, count, strings.map(|index| ffi::lua_objlen(state, index)).sum());
        ffi::lua_pushvalue(state, ffi::lua_upvalueindex(1));
        ffi::lua_insert(state, 1);
        ffi::lua_call(state, count, ffi::LUA_MULTRET);
        if ffi::lua_gettop(state) as usize > VALUES_MAX {
            raise(state, c"too many results to unpack");
        }
        ffi::lua_gettop(state)
    }
}

/// Raises an error unless a function of the library may run with `count` arguments, whose strings have `bytes` together.
///
/// # Safety
///
/// As for [`raise`].
pub(crate) unsafe fn check_call(state: *mut lua_State, count: c_int, bytes: usize) {
    // SAFETY: the caller guarantees the state.
    unsafe {
        if count as usize > VALUES_MAX {
            raise(state, c"too many arguments");
        }
        // One long string can be passed thousands of times, and the function may copy or parse each of them.
        if check_limits(bytes).is_err() {
            raise(state, STOPPED);
        }
    }
}

/// # Safety
///
/// Luau must have called the caller with `state`, at a point where it allows errors.
unsafe fn raise(state: *mut lua_State, message: &'static CStr) -> ! {
    // SAFETY: the caller guarantees the state, and the first call makes room for the message.
    unsafe {
        ffi::lua_rawcheckstack(state, 1);
        ffi::lua_pushliteral(state, message);
        ffi::lua_error(state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_instruction_is_checked_from_the_first_long_string_on() {
        let lua = Lua::new();
        install(&lua).unwrap();
        let steps_after = |bytes: usize| {
            lua.create_string(vec![b'x'; bytes]).unwrap();
            is_stepping(&lua).unwrap()
        };
        assert_eq!([100, LARGE_BYTES_MIN, 100].map(steps_after), [false, true, true]);
        end_stepping(&lua).unwrap();
        assert_eq!([100, LARGE_BYTES_MIN].map(steps_after), [false, true]);
    }

    #[test]
    fn large_values_make_it_check_each_instruction_and_many_small_ones_do_not() {
        for (source, expected) in [
            ("local list for i = 1, 5000 do list = {list, 'job:' .. i} end", false),
            ("local function f(n) return n > 0 and not f(n - 1) end f(1000)", false),
            ("local t = {} for i = 1, 500 do t[i] = i end", true),
            ("local t = {} for i = 1, 500 do t[-i] = i end", true),
            ("local s = 'x' for _ = 1, 12 do s = s .. s end", true),
            ("coroutine.wrap(function(n) return string.rep('x', n) end)(5000)", true),
        ] {
            let lua = Lua::new();
            install(&lua).unwrap();
            lua.load(source).exec().unwrap();
            assert_eq!(is_stepping(&lua).unwrap(), expected, "{source}");
        }
    }
}
