//! A virtual machine with its libraries and its compiled scripts.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use mlua::chunk::ChunkMode;
use mlua::ffi::{self, lua_State};
use mlua::{Function, Lua, LuaOptions, Result, StdLib, Value};
use quorate_commands::{self as commands, Code, Reply, Script};

use crate::limits::Stop;
use crate::running::{LINE, check_limits, limit_reply, memory_bytes_max, stop};
use crate::{bit, errors, hooks, json, library, msgpack, redis, replies, stack, structs, syntax};

/// For mlua, a memory limit of zero means none.
const UNLIMITED: usize = 0;
/// A full collection can take milliseconds, so scripts that always have large values share one among this many runs.
const RUNS_PER_COLLECTION: u32 = 256;
/// How the errors of Luau's own limits end. Redis may be able to run such a script, for example one with many tail calls.
const LIMITS_OF_LUAU: [&str; 2] = ["stack overflow", "pattern too complex"];

pub(crate) struct Sandbox {
    /// The compiled scripts, by the SHA-1 of their sources.
    functions: BTreeMap<[u8; 20], Function>,
    /// Luau's own `xpcall` and its handler, which return the value of an error unchanged.
    xpcall: Function,
    line_handler: Function,
    /// The runs until it tries to do without the check before each instruction.
    runs_left: u32,
    /// Whether a compiled script contains a long string. No collection frees that, so the check stays.
    has_long_constant: bool,
    json_settings: Rc<Cell<json::Settings>>,
    pub(crate) lua: Lua,
}

impl Sandbox {
    pub(crate) fn new() -> Result<Sandbox> {
        let libraries = StdLib::COROUTINE | StdLib::MATH | StdLib::STRING | StdLib::TABLE;
        let lua = Lua::new_with(libraries, LuaOptions::default())?;
        let globals = lua.globals();
        let (xpcall, line_handler) = (globals.get("xpcall")?, hooks::line_handler(&lua)?);
        library::restrict(&lua)?;
        let redis = redis::library(&lua)?;
        globals.set("redis", &redis)?;
        // Scripts for Valkey use this name.
        globals.set("server", redis)?;
        let json_settings = Rc::default();
        globals.set("cjson", json::library(&lua, &json_settings)?)?;
        globals.set("cmsgpack", msgpack::library(&lua)?)?;
        globals.set("struct", structs::library(&lua)?)?;
        globals.set("bit", bit::library(&lua)?)?;
        library::complete(&lua)?;
        library::seal(&lua)?;
        hooks::install(&lua)?;
        Ok(Sandbox {
            functions: BTreeMap::new(),
            xpcall,
            line_handler,
            runs_left: 0,
            has_long_constant: false,
            json_settings,
            lua,
        })
    }

    /// The memory of the machine, including garbage.
    pub(crate) fn bytes(&self) -> usize {
        self.lua.used_memory()
    }

    pub(crate) fn has(&self, script: &Script) -> bool {
        self.functions.contains_key(&script.sha)
    }

    /// Keeps `bytecode` as the code of `script`. It must come from the compiler, because Luau does not verify it.
    pub(crate) fn load(&mut self, script: &Script, bytecode: &[u8]) -> Result<()> {
        let chunk = self.lua.load(bytecode).set_name("=user_script").set_mode(ChunkMode::Binary);
        self.functions.insert(script.sha, chunk.into_function()?);
        self.has_long_constant |= syntax::token_bytes_max(&script.source) >= hooks::LARGE_BYTES_MIN;
        Ok(())
    }

    /// Runs a script that was loaded. It must be the running script of this thread.
    pub(crate) fn run(
        &mut self,
        script: &Script,
        keys: &[&[u8]],
        arguments: &[bytes::Bytes],
    ) -> Result<Reply> {
        if self.runs_left == 0 && !self.has_long_constant && hooks::is_stepping(&self.lua)? {
            self.assign(&[], &[])?;
            hooks::end_stepping(&self.lua)?;
        }
        self.runs_left = self.runs_left.checked_sub(1).unwrap_or(RUNS_PER_COLLECTION);
        self.assign(keys, arguments)?;
        self.json_settings.set(json::Settings::default());

        // While a limit is set, mlua makes a protected call for each allocation. The code around the script counts for itself.
        self.lua.set_memory_limit(memory_bytes_max().max(1))?;
        let ended = self.xpcall.call((&self.functions[&script.sha], &self.line_handler));
        self.lua.set_memory_limit(UNLIMITED)?;
        limit_reply(&self.lua);

        match ended.unwrap_or_else(|error| (false, Value::Error(Box::new(error)))) {
            (true, result) => replies::from_lua(&self.lua, &result),
            (false, error) => {
                let (error, line) = (errors::uncaught(&error)?, LINE.get());
                check_limits_of_luau(&error)?;
                let sha = name(script);
                Ok(Reply::Error(format!("{error} script: {sha}, on @user_script:{line}.")))
            }
        }
    }

    /// Sets `KEYS` and `ARGV`. No limit on memory may be set, because the globals would stay writable if an allocation failed.
    fn assign(&self, keys: &[&[u8]], arguments: &[bytes::Bytes]) -> Result<()> {
        // SAFETY: this has at most three values on the stack, and each assignment takes one of the two tables from it.
        unsafe {
            stack::with(&self.lua, (), |state| {
                self.push_strings(state, keys)?;
                self.push_strings(state, arguments)?;
                ffi::lua_setreadonly(state, ffi::LUA_GLOBALSINDEX, 0);
                ffi::lua_rawsetfield(state, ffi::LUA_GLOBALSINDEX, c"ARGV".as_ptr());
                ffi::lua_rawsetfield(state, ffi::LUA_GLOBALSINDEX, c"KEYS".as_ptr());
                ffi::lua_setreadonly(state, ffi::LUA_GLOBALSINDEX, 1);
                Ok(())
            })
        }
    }

    /// Pushes a table of `strings`.
    ///
    /// # Safety
    ///
    /// `state` must be that of [`stack::with`], with room for two more values.
    unsafe fn push_strings(&self, state: *mut lua_State, strings: &[impl AsRef<[u8]>]) -> Result<()> {
        // SAFETY: the caller guarantees the state, and the table is below each string.
        unsafe {
            ffi::lua_createtable(state, strings.len().try_into().unwrap_or(0), 0);
            for (index, string) in (1..).zip(strings) {
                check_limits(self.bytes() + string.as_ref().len())?;
                stack::push_string(state, string.as_ref());
                ffi::lua_rawseti_(state, -2, index);
            }
        }
        Ok(())
    }
}

/// Refuses a script that ended with the `error` of such a limit. Its own error with the same words is refused too.
fn check_limits_of_luau(error: &str) -> Result<()> {
    match LIMITS_OF_LUAU.iter().find(|words| error.ends_with(**words)) {
        Some(words) => Err(stop(Stop::Aborted(commands::Error::new(
            Code::Unsupported,
            format!(
                "the script reached a limit of the interpreter in line {}: {words}; nothing was written. Use a \
                 loop instead of recursion, or a shorter pattern.",
                LINE.get()
            ),
        )))),
        None => Ok(()),
    }
}

/// The SHA-1 of a script as clients write it.
pub(crate) fn name(script: &Script) -> String {
    script.sha.map(|byte| format!("{byte:02x}")).concat()
}
