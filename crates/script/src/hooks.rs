//! Makes the virtual machine check the limits. This needs parts of Luau's C interface that mlua does not wrap.
//!
//! Luau's own interrupt fires only at calls, at loops and in patterns. That is not enough: one comparison or addition of long
//! strings takes milliseconds, and a script can have thousands of them in a row. So instructions count towards the next check of
//! the time too, and it is checked before each function of the library.
//!
//! Luau raises errors as C++ exceptions, which may pass through `C-unwind` functions.

use std::ffi::{CStr, c_int};

use mlua::ffi::{self, lua_Debug, lua_State};
use mlua::{Function, Lua, Result};

use crate::limits::VALUES_MAX;
use crate::running::{LINE, check_limits, may_step};

const STOPPED: &CStr = c"the script was stopped";

pub(crate) fn install(lua: &Lua) -> Result<()> {
    // SAFETY: mlua passes a valid state. It uses neither callback, since this crate never calls `set_interrupt`.
    unsafe {
        lua.exec_raw((), |state| {
            let callbacks = ffi::lua_callbacks(state);
            (*callbacks).debugstep = Some(on_instruction);
            (*callbacks).interrupt = Some(on_interrupt);
            ffi::lua_singlestep(state, 1);
        })
    }
}

/// A function that checks the time and the size of its arguments, and then calls `function`.
pub(crate) fn checked(lua: &Lua, function: Function) -> Result<Function> {
    // SAFETY: mlua puts `function` on the stack, where it becomes the one upvalue that `call_checked` expects.
    unsafe { lua.exec_raw(function, |state| ffi::lua_pushcclosure(state, call_checked, 1)) }
}

unsafe extern "C-unwind" fn on_instruction(state: *mut lua_State, position: *mut lua_Debug) {
    // SAFETY: Luau passes valid pointers, and has saved the state of the interpreter as it does wherever an error can occur.
    unsafe {
        if (*position).currentline > 0 {
            LINE.set((*position).currentline);
        }
        if !may_step() {
            raise(state, STOPPED);
        }
    }
}

unsafe extern "C-unwind" fn on_interrupt(state: *mut lua_State, collector_phase: c_int) {
    if collector_phase < 0 && !may_step() {
        // SAFETY: an interrupt may raise an error unless the garbage collector calls it.
        unsafe { raise(state, STOPPED) }
    }
}

unsafe extern "C-unwind" fn call_checked(state: *mut lua_State) -> c_int {
    // SAFETY: Luau calls this with its arguments on the stack and room for 20 more values. `checked` has set the upvalue.
    unsafe {
        let count = ffi::lua_gettop(state);
        if count as usize > VALUES_MAX {
            raise(state, c"too many arguments");
        }
        // One long string can be passed thousands of times, and the function may copy or parse each of them.
        let strings = (1..=count).filter(|index| ffi::lua_type(state, *index) == ffi::LUA_TSTRING);
        if check_limits(strings.map(|index| ffi::lua_objlen(state, index)).sum()).is_err() {
            raise(state, STOPPED);
        }
        ffi::lua_pushvalue(state, ffi::lua_upvalueindex(1));
        ffi::lua_insert(state, 1);
        ffi::lua_call(state, count, ffi::LUA_MULTRET);
        if ffi::lua_gettop(state) as usize > VALUES_MAX {
            raise(state, c"too many results to unpack");
        }
        ffi::lua_gettop(state)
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
