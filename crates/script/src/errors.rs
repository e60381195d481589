//! Errors as a script catches them, and as its client gets them.

use std::fmt;

use mlua::{Error, IntoLua, Lua, LuaString, Result, Value};
use quorate_commands::{self as commands, Code, unsupported};
use quorate_types::Limit;

use crate::limits::{DEPTH_MAX, Excess, Stop};
use crate::running::{LINE, REFUSAL, check_time, stop};

/// The value that Luau raises when an allocation fails.
const OUT_OF_MEMORY: &str = "not enough memory";

/// An error that already begins with its code, such as that of a command.
#[derive(Debug)]
struct ErrorReply(String);

impl fmt::Display for ErrorReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for ErrorReply {}

/// An error that reaches the client with the code at the start of `text`.
pub(crate) fn with_code(text: impl Into<String>) -> Error {
    Error::external(ErrorReply(text.into()))
}

/// Remembers `error` if it refuses something that the script asked for, to tell it apart from the script's own errors.
pub(crate) fn note_refusal(error: &commands::Error) {
    if error.code == Code::Unsupported {
        REFUSAL.set(Some(error.clone()));
    }
}

/// An error with the code `UNSUPPORTED`, which the script may catch to test whether something is offered.
pub(crate) fn refusal(error: &commands::Error) -> Error {
    note_refusal(error);
    with_code(error.to_string())
}

/// The refusal of data that Redis may be able to encode or decode.
pub(crate) fn too_deep() -> Error {
    let what = format!("a nesting of more than {DEPTH_MAX} levels (script_depth_max)");
    refusal(&unsupported(&what, "check whether a table contains itself").with_limit(Limit::ScriptDepth))
}

/// The refusal to report, if a script got one and then ends with an `error` that contains its code. The script may have
/// rewritten the text, so an error of its own with that code counts too.
pub(crate) fn refusal_within(error: &str) -> Option<commands::Error> {
    let refusal = REFUSAL.take().filter(|refusal| error.contains(&format!("{} ", refusal.code.word())))?;
    let own = commands::Error::from_text(error).filter(|own| own.code == refusal.code);
    Some(own.map(|own| commands::Error { limit: refusal.limit, ..own }).unwrap_or(refusal))
}

/// `error` as a script catches it. As in Redis 7, the error of a command is a table with the field `err`.
pub(crate) fn caught(lua: &Lua, error: Value) -> Result<Value> {
    check_catchable(&error)?;
    match &error {
        Value::Error(error) if matches!(cause(error), Error::ExternalError(_)) => {
            lua.create_table_from([("err", message(error))]).map(Value::Table)
        }
        Value::Error(error) => message(error).into_lua(lua),
        _ => Ok(error),
    }
}

/// The error reply of a script that ended with `error`.
pub(crate) fn uncaught(error: &Value) -> Result<String> {
    check_catchable(error)?;
    Ok(match error {
        Value::Error(error) if matches!(cause(error), Error::ExternalError(_)) => message(error),
        Value::Error(error) => format!("ERR {}", message(error)),
        Value::String(text) => format!("ERR {}", one_line(&text.as_bytes())),
        Value::Table(_) => {
            error_field(error).map_or("ERR unknown error".into(), |text| one_line(&text.as_bytes()))
        }
        other => format!("ERR {}", other.to_string()?),
    })
}

/// `text` as a status or an error, which the protocol ends with a line break.
pub(crate) fn one_line(text: &[u8]) -> String {
    const BYTES_MAX: usize = 64 << 10;
    String::from_utf8_lossy(&text[..text.len().min(BYTES_MAX)]).replace(['\r', '\n'], " ")
}

fn check_catchable(error: &Value) -> Result<()> {
    let is_out_of_memory = match error {
        Value::String(text) => *text == OUT_OF_MEMORY,
        Value::Error(error) => matches!(cause(error), Error::MemoryError(_) | Error::StackError),
        _ => false,
    };
    if is_out_of_memory { Err(stop(Stop::Excess(Excess::Memory))) } else { check_time() }
}

pub(crate) fn error_field(error: &Value) -> Option<LuaString> {
    error.as_table()?.raw_get("err").ok()
}

fn cause(mut error: &Error) -> &Error {
    while let Error::CallbackError { cause, .. } = error {
        error = cause;
    }
    error
}

fn message(error: &Error) -> String {
    let text = match cause(error) {
        Error::ExternalError(reply) => return reply.to_string(),
        Error::RuntimeError(text) => text,
        other => &other.to_string(),
    };
    let without_traceback = text.lines().next().unwrap_or_default();
    format!("user_script:{}: {}", LINE.get(), one_line(without_traceback.as_bytes()))
}
