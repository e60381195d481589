//! A virtual machine with its libraries and its compiled scripts.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use mlua::chunk::ChunkMode;
use mlua::{Function, Lua, LuaOptions, LuaString, Result, StdLib, Table, Value};
use quorate_commands::{self as commands, Code, Reply, Script};

use crate::limits::Stop;
use crate::running::{LINE, check_limits, limit_reply, memory_bytes_max, stop};
use crate::{bit, errors, hooks, json, library, msgpack, redis, replies, structs};

/// For mlua, a memory limit of zero means none.
const UNLIMITED: usize = 0;
/// A full collection can take milliseconds, so scripts that always have large values share one among this many runs.
const RUNS_PER_COLLECTION: u32 = 256;
/// How the errors of Luau's own limits end. Redis may be able to run such a script, for example one with many tail calls.
const LIMITS_OF_LUAU: [&str; 2] = ["stack overflow", "pattern too complex"];

pub(crate) struct Sandbox {
    /// The compiled scripts, by the SHA-1 of their sources.
    functions: BTreeMap<[u8; 20], Function>,
    globals: Table,
    /// Luau's own `xpcall` and its handler, which return the value of an error unchanged.
    xpcall: Function,
    line_handler: Function,
    /// The runs until it tries to do without the check before each instruction.
    runs_left: u32,
    json_settings: Rc<Cell<json::Settings>>,
    lua: Lua,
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
            globals,
            xpcall,
            line_handler,
            runs_left: 0,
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
        Ok(())
    }

    /// Runs a script that was loaded. It must be the running script of this thread.
    pub(crate) fn run(
        &mut self,
        script: &Script,
        keys: &[&[u8]],
        arguments: &[bytes::Bytes],
    ) -> Result<Reply> {
        if self.runs_left == 0 && hooks::is_stepping(&self.lua)? {
            self.assign(Value::Nil, Value::Nil)?;
            hooks::end_stepping(&self.lua)?;
        }
        self.runs_left = self.runs_left.checked_sub(1).unwrap_or(RUNS_PER_COLLECTION);
        let keys = self.strings(keys.iter())?;
        let arguments = self.strings(arguments.iter())?;
        self.assign(Value::Table(keys), Value::Table(arguments))?;
        self.json_settings.set(json::Settings::default());

        // While a limit is set, mlua makes a protected call for each allocation. The code around the script counts for itself.
        self.lua.set_memory_limit(memory_bytes_max().max(1))?;
        let ended = self.xpcall.call((&self.functions[&script.sha], &self.line_handler));
        self.lua.set_memory_limit(UNLIMITED)?;
        limit_reply(&self.lua);

        match ended.unwrap_or_else(|error| (false, Value::Error(Box::new(error)))) {
            (true, result) => replies::from_lua(&result),
            (false, error) => {
                let (error, line) = (errors::uncaught(&error)?, LINE.get());
                check_limits_of_luau(&error)?;
                let sha = name(script);
                Ok(Reply::Error(format!("{error} script: {sha}, on @user_script:{line}.")))
            }
        }
    }

    fn assign(&self, keys: Value, arguments: Value) -> Result<()> {
        self.globals.set_readonly(false);
        let assigned =
            self.globals.raw_set("KEYS", keys).and_then(|()| self.globals.raw_set("ARGV", arguments));
        self.globals.set_readonly(true);
        assigned
    }

    fn strings(&self, strings: impl ExactSizeIterator<Item: AsRef<[u8]>>) -> Result<Table> {
        let table = self.lua.create_table_with_capacity(strings.len(), 0)?;
        for (index, string) in (1..).zip(strings) {
            check_limits(self.bytes() + string.as_ref().len())?;
            table.raw_seti(index, LuaString::wrap(string))?;
        }
        Ok(table)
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
