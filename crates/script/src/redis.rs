//! The library `redis`.

use mlua::{Lua, LuaString, Result, Table, Value};

use crate::call;
use crate::errors::{one_line, with_code};
use crate::replies::tagged;
use crate::running::{USES_RESP3, check_time};

const CONSTANTS: [(&str, i32); 10] = [
    ("LOG_DEBUG", 0),
    ("LOG_VERBOSE", 1),
    ("LOG_NOTICE", 2),
    ("LOG_WARNING", 3),
    ("REPL_NONE", 0),
    ("REPL_AOF", 1),
    ("REPL_SLAVE", 2),
    ("REPL_REPLICA", 2),
    ("REPL_ALL", 3),
    ("REDIS_VERSION_NUM", 0x07_02_00),
];

pub(crate) fn library(lua: &Lua) -> Result<Table> {
    let redis = lua.create_table_from(CONSTANTS)?;
    redis.set("REDIS_VERSION", "7.2.0")?;
    redis.set("call", call::raising(lua)?)?;
    redis.set("pcall", call::protected(lua)?)?;
    redis.set("status_reply", lua.create_function(|lua, text: LuaString| tagged(lua, "ok", text))?)?;
    redis.set("error_reply", lua.create_function(|lua, text| error_reply(lua, &text))?)?;
    redis.set("sha1hex", lua.create_function(|lua, text| sha1hex(lua, &text))?)?;
    redis.set("setresp", lua.create_function(|_, version| setresp(version))?)?;
    // The result of a script is always replicated, and clients can't write to the node's log.
    redis.set("replicate_commands", lua.create_function(|_, ()| Ok(true))?)?;
    for ignored in ["set_repl", "log"] {
        redis.set(ignored, lua.create_function(|_, ()| Ok(()))?)?;
    }
    Ok(redis)
}

/// As in Redis, the first of several words is the code, and a single word gets the code `ERR`.
fn error_reply(lua: &Lua, text: &LuaString) -> Result<Value> {
    let text = one_line(&text.as_bytes());
    let text = text.strip_prefix('-').unwrap_or(&text);
    tagged(lua, "err", format!("{}{text}", if text.contains(' ') { "" } else { "ERR " }))
}

/// As in Redis, any value that is neither a string nor a number counts as empty, such as the `false` of a missing key.
fn sha1hex(lua: &Lua, value: &Value) -> Result<String> {
    let (mut hasher, mut text) = (sha1_smol::Sha1::new(), Vec::new());
    crate::numbers::append_text(lua, &mut text, value)?;
    for part in text.chunks(64 << 10) {
        check_time()?;
        hasher.update(part);
    }
    Ok(hasher.digest().to_string())
}

fn setresp(version: i64) -> Result<()> {
    if !matches!(version, 2 | 3) {
        return Err(with_code("ERR RESP version must be 2 or 3."));
    }
    USES_RESP3.set(version == 3);
    Ok(())
}
