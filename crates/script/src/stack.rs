//! Works on Luau's stack. mlua makes a reference and often a protected call for each value, and this needs one call for all.

use std::ffi::c_int;

use mlua::ffi::{self, lua_State};
use mlua::{FromLuaMulti, IntoLuaMulti, Lua, Result};

/// Calls `action` with a stack that has the `given` values and room for 19 more, and returns the values that it leaves there.
///
/// # Safety
///
/// `action` must keep to the rules of Luau's C interface. It may raise Luau's errors, but a panic would end the process.
pub(crate) unsafe fn with<Values: FromLuaMulti>(
    lua: &Lua,
    given: impl IntoLuaMulti,
    action: impl FnOnce(*mut lua_State) -> Result<()>,
) -> Result<Values> {
    let mut outcome = Ok(());
    // SAFETY: mlua passes a valid state within a protected call, and the caller guarantees the rest.
    let values = unsafe { lua.exec_raw(given, |state| outcome = action(state)) };
    outcome.and(values)
}

/// The bytes of the string at `index`.
///
/// # Safety
///
/// Luau must have called the caller with `state`. The string must stay on its stack while the result is used.
pub(crate) unsafe fn string_at<'a>(state: *mut lua_State, index: c_int) -> &'a [u8] {
    let mut len = 0;
    // SAFETY: the caller guarantees the state and the string, and Luau does not move strings.
    unsafe {
        let start = ffi::lua_tolstring(state, index, &raw mut len);
        std::slice::from_raw_parts(start.cast(), len)
    }
}

/// # Safety
///
/// Luau must have called the caller with `state`, which must have room for one more value.
pub(crate) unsafe fn push_string(state: *mut lua_State, bytes: &[u8]) {
    // SAFETY: the caller guarantees the state, and Luau copies the bytes.
    unsafe { ffi::lua_pushlstring_(state, bytes.as_ptr().cast(), bytes.len()) }
}
