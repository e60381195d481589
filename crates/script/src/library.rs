//! The standard library of scripts: that of Lua 5.1 in Redis, in which no function can escape the limits.

use std::time::Duration;

use mlua::chunk::ChunkMode;
use mlua::{Error, Function, IntoLuaMulti, Lua, LuaString, MultiValue, Result, Table, Thread, Value};
use quorate_commands::{SCRIPT_BYTES_MAX, unsupported};
use quorate_types::Limit;

use crate::clock::thread_time;
use crate::limits::{Excess, PATTERN_STEPS_MAX, Stop, VALUES_MAX};
use crate::numbers::{self, DIGITS, NumberText, append_text};
use crate::running::{charge, check_limits, stop, time_left};
use crate::syntax::{PACK, TEXT};
use crate::{compiler, errors, hooks, random};

/// What is kept of each of Luau's libraries. Whatever a new version of Luau adds stays out of reach.
const KEPT: [(&str, &str); 5] = [
    (
        "_G",
        "_G assert coroutine error gcinfo getmetatable ipairs math next pairs pcall rawequal rawget rawset select \
         setmetatable string table tonumber tostring type unpack xpcall",
    ),
    ("coroutine", "create resume running status yield"),
    (
        "math",
        "abs acos asin atan atan2 ceil cos cosh deg exp floor fmod frexp huge ldexp log log10 max min modf pi pow rad sin \
         sinh sqrt tan tanh",
    ),
    ("string", "byte char find format gmatch gsub len lower match rep reverse sub upper"),
    ("table", "foreach foreachi getn insert maxn remove sort"),
];
/// The functions whose arguments need [`numbers::converting`], with the letters of their parameters.
const CONVERTED: [(&str, &str, &str); 14] = [
    ("cjson", "decode", "s"),
    ("math", "log", "n-"),
    ("string", "byte", "spp"),
    ("string", "find", "ssp"),
    ("string", "format", "f"),
    ("string", "gmatch", "ss-"),
    ("string", "gsub", "sssi"),
    ("string", "len", "s"),
    ("string", "lower", "s"),
    ("string", "match", "ssp"),
    ("string", "rep", "si"),
    ("string", "reverse", "s"),
    ("string", "sub", "spp"),
    ("string", "upper", "s"),
];
/// The functions that call back into the script. They are written in Lua, because mlua would turn any error into a string.
const CALLING_BACK: &str = r"
    local text, checked, check_pattern = ...
    local gsub, sort, type = string.gsub, table.sort, type

    -- Luau's own comparison can't be interrupted.
    local function less(a, b) return a < b end
    function table.sort(list, order) sort(list, order and checked(order) or less) end

    -- Lua 5.1 takes any character after a percent sign literally, where Luau raises an error.
    local function unescaped(character)
        if character == '' then return '\0' end
        return character ~= '%' and not tonumber(character) and character
    end
    function string.gsub(subject, pattern, given, count)
        check_pattern(subject, pattern)
        local kind, replacement = type(given), given
        if kind == 'string' then replacement = gsub(given, '%%(.?)', unescaped)
        elseif kind == 'table' then replacement = function(key) return text(given[key]) end
        elseif kind == 'function' then replacement = function(...) return text(given(...)) end end
        return gsub(subject, pattern, replacement, count)
    end

    -- Luau's own would change the error of a failed allocation into one that can be caught.
    local function results(succeeded, ...) if succeeded then return ... end error((...), 0) end
    function coroutine.wrap(body)
        local thread = coroutine.create(body)
        return function(...) return results(coroutine.resume(thread, ...)) end
    end

    function load(reader, name)
        local pieces = {}
        repeat
            local piece = reader()
            pieces[#pieces + 1] = piece
        until piece == nil or piece == ''
        return loadstring(table.concat(pieces), name or '=(load)')
    end";
/// These take constant time, so they need no check. A check would also hide the caller whose position `assert` and `error` report,
/// and `yield` can't pass one.
const UNCHECKED: [&str; 4] = ["assert", "error", "yield", TEXT];
/// A pattern without any of these bytes matches only itself.
const SPECIAL_IN_PATTERNS: &[u8] = b"^$*+?.([%-";

/// A function that takes the place of one of Luau's, which it gets as its second parameter.
type Replacement = fn(&Lua, &Function, MultiValue) -> Result<MultiValue>;

/// Removes and replaces functions of Luau's libraries.
pub(crate) fn restrict(lua: &Lua) -> Result<()> {
    let globals = lua.globals();
    let pack: Function = globals.get::<Table>("table")?.get("pack")?;
    let coroutine: Table = globals.get("coroutine")?;
    let (original, close) = (coroutine.get("resume")?, coroutine.get("close")?);
    coroutine.set("resume", lua.create_function(move |lua, args| resume(lua, &original, &close, args))?)?;
    for (library, kept) in KEPT {
        let library: Table = globals.get(library)?;
        for (name, _) in entries(&library)? {
            if !kept.split(' ').any(|kept| name == kept) {
                library.set(name, Value::Nil)?;
            }
        }
    }
    globals.set("_VERSION", "Lua 5.1")?;
    globals.set(PACK, pack)?;
    globals.set(TEXT, numbers::text_function(lua)?)?;
    // Scripts can't inspect the stack, so a handler may as well run after it was unwound.
    globals.set("xpcall", globals.get::<Function>("pcall")?)?;
    let replacements: [(&str, &str, Replacement); 6] = [
        ("_G", "pcall", pcall),
        ("_G", "tostring", tostring),
        ("_G", "xpcall", xpcall),
        ("string", "find", find),
        ("string", "gmatch", match_pattern),
        ("string", "match", match_pattern),
    ];
    for (library, name, replacement) in replacements {
        let library: Table = globals.get(library)?;
        let original: Function = library.get(name)?;
        library.set(name, lua.create_function(move |lua, args| replacement(lua, &original, args))?)?;
    }
    let check = |_: &Lua, (text, pattern): (LuaString, LuaString)| check_pattern(&text, &pattern);
    let imports =
        (numbers::text_function(lua)?, lua.create_function(hooks::checked)?, lua.create_function(check)?);
    // Without line numbers, an error is reported in the line of the script.
    let compiler = mlua::chunk::Compiler::new().set_optimization_level(0).set_debug_level(0);
    lua.load(CALLING_BACK).set_name("=library").set_compiler(compiler).call(imports)
}

/// Adds what Luau's libraries lack, and makes all libraries convert numbers as Lua 5.1 does.
pub(crate) fn complete(lua: &Lua) -> Result<()> {
    let globals = lua.globals();
    let library = |name: &str| globals.get::<Table>(name);
    let refusing = |name: &'static str, why: &'static str| {
        lua.create_function(move |_, ()| Err::<(), _>(errors::refusal(&unsupported(name, why))))
    };
    globals.set("os", lua.create_table()?)?;
    random::install(lua, &library("math")?)?;
    for (library_name, name, parameters) in CONVERTED {
        let library = library(library_name)?;
        library.set(name, numbers::converting(lua, library.get(name)?, parameters)?)?;
    }
    let additions = [
        (
            "_G",
            "collectgarbage",
            lua.create_function(|lua, option: Option<LuaString>| collectgarbage(lua, option))?,
        ),
        ("_G", "loadstring", lua.create_function(|lua, (source, name)| loadstring(lua, &source, name))?),
        ("math", "mod", library("math")?.get("fmod")?),
        ("os", "clock", lua.create_function(|_, ()| Ok(thread_time().as_secs_f64()))?),
        (
            "redis",
            "acl_check_cmd",
            refusing("redis.acl_check_cmd", "use redis.pcall, and look for the error NOPERM")?,
        ),
        // In Redis too, these do nothing outside the debugger.
        ("redis", "breakpoint", lua.create_function(|_, ()| Ok(false))?),
        ("redis", "debug", lua.create_function(|_, ()| Ok(()))?),
        ("string", "dump", refusing("string.dump", "scripts can't load bytecode, so keep the source")?),
        ("string", "gfind", library("string")?.get("gmatch")?),
        ("table", "concat", lua.create_function(concat)?),
        ("table", "setn", lua.create_function(|_, ()| Err::<(), _>(Error::runtime("'setn' is obsolete")))?),
    ];
    additions
        .into_iter()
        .try_for_each(|(library_name, name, function)| library(library_name)?.set(name, function))
}

/// Makes every function check the limits, and makes everything that scripts share read-only.
pub(crate) fn seal(lua: &Lua) -> Result<()> {
    let globals = lua.globals();
    let metatable = lua.create_table_from([("__index", lua.create_function(missing_global)?)])?;
    globals.set_metatable(Some(metatable.clone()))?;
    // These two check the limits themselves.
    let redis: Table = globals.get("redis")?;
    let commands: [Function; 2] = [redis.get("call")?, redis.get("pcall")?];
    // The libraries include `_G`.
    let libraries = entries(&globals)?.into_iter().filter_map(|(_, value)| value.as_table().cloned());
    // One that has two names is sealed once.
    let libraries = libraries.filter(|table| !table.is_readonly());
    for table in libraries.chain([metatable]).chain(lua.type_metatable::<LuaString>()) {
        for (name, value) in entries(&table)? {
            if let Value::Function(function) = value
                && !UNCHECKED.iter().any(|unchecked| name == *unchecked)
                && !commands.contains(&function)
            {
                table.set(name, hooks::checked(lua, function)?)?;
            }
        }
        table.set_readonly(true);
    }
    Ok(())
}

fn entries(table: &Table) -> Result<Vec<(LuaString, Value)>> {
    table.pairs().collect()
}

#[expect(clippy::needless_pass_by_value, reason = "mlua passes arguments by value")]
fn missing_global(_: &Lua, args: (Value, LuaString)) -> Result<()> {
    let name = errors::one_line(&args.1.as_bytes());
    Err(Error::runtime(format!("Script attempted to access nonexistent global variable '{name:.128}'")))
}

/// Adds a result of a function. mlua keeps results outside the limited memory, so their number is checked as they are made.
pub(crate) fn push_result(results: &mut MultiValue, value: Value) -> Result<()> {
    check_room_for_result(results.len())?;
    results.push_back(value);
    Ok(())
}

/// Fails if no result may follow `count` others.
pub(crate) fn check_room_for_result(count: usize) -> Result<()> {
    if count < VALUES_MAX { Ok(()) } else { Err(Error::runtime("too many results to unpack")) }
}

/// Calls `function`. The message of an error is cut short, because mlua keeps it outside the limited memory.
fn call(function: &Function, args: impl IntoLuaMulti) -> Result<MultiValue> {
    function.call(args).map_err(|error| match error {
        Error::RuntimeError(text) => Error::runtime(format!("{text:.1024}")),
        other => other,
    })
}

/// Calls a function that returns false and an error if it catches one, and makes the error a value of Lua.
fn call_catching(lua: &Lua, original: &Function, args: MultiValue) -> Result<MultiValue> {
    let mut results = call(original, args)?;
    if let [Value::Boolean(false), error] = results.make_contiguous() {
        *error = errors::caught(lua, std::mem::take(error))?;
    }
    Ok(results)
}

/// Resets a thread that died. It would keep mlua's error with its traceback, which is outside the limited memory.
fn resume(lua: &Lua, original: &Function, close: &Function, args: MultiValue) -> Result<MultiValue> {
    let thread = args.front().and_then(Value::as_thread).cloned();
    let results = call_catching(lua, original, args)?;
    if let Some(thread) = thread.filter(Thread::is_error) {
        close.call::<()>(thread)?;
    }
    Ok(results)
}

/// As in Redis 7, `pcall` alone replaces a table by its field `err`.
fn pcall(lua: &Lua, original: &Function, args: MultiValue) -> Result<MultiValue> {
    let mut results = call_catching(lua, original, args)?;
    if let [Value::Boolean(false), error] = results.make_contiguous()
        && let Some(text) = errors::error_field(error)
    {
        *error = Value::String(text);
    }
    Ok(results)
}

fn xpcall(lua: &Lua, original_pcall: &Function, args: MultiValue) -> Result<MultiValue> {
    let (function, handler): (Value, Value) = lua.unpack_multi(args)?;
    let mut results = call_catching(lua, original_pcall, lua.pack_multi(function)?)?;
    if let [Value::Boolean(false), error] = results.make_contiguous() {
        *error = call_catching(lua, original_pcall, lua.pack_multi((handler, &*error))?)?
            .remove(1)
            .unwrap_or_default();
    }
    Ok(results)
}

fn tostring(lua: &Lua, original: &Function, args: MultiValue) -> Result<MultiValue> {
    match args.front().and_then(as_number) {
        Some(number) => lua.pack_multi(LuaString::wrap(NumberText::new(number, DIGITS).as_bytes())),
        None if args.front().is_some_and(Value::is_null) => lua.pack_multi("userdata: (nil)"),
        None => call(original, args),
    }
}

/// Lua has one type of number, which mlua presents as two.
pub(crate) fn as_number(value: &Value) -> Option<f64> {
    value.as_number().or_else(|| value.as_integer().map(|integer| integer as f64))
}

fn concat(
    lua: &Lua,
    (list, separator, first, last): (Table, Value, Option<i32>, Option<i32>),
) -> Result<LuaString> {
    let (mut between, mut text) = (Vec::new(), Vec::new());
    if !separator.is_nil() && !append_text(lua, &mut between, &separator)? {
        return Err(Error::runtime("bad argument #2 to 'concat' (string expected)"));
    }
    let last = last.unwrap_or_else(|| (list.raw_len() as u32).cast_signed());
    for index in first.unwrap_or(1)..=last {
        check_limits(text.len())?;
        if !append_text(lua, &mut text, &list.raw_get(index)?)? {
            return Err(Error::runtime(format!("invalid value at index {index} in table for 'concat'")));
        }
        if index < last {
            text.extend_from_slice(&between);
        }
    }
    lua.create_string(text)
}

/// The options that tune the collector have no effect, because that would outlast the script.
fn collectgarbage(lua: &Lua, option: Option<LuaString>) -> Result<Value> {
    match option.map(|option| option.as_bytes()).as_deref().unwrap_or(b"collect") {
        b"collect" => lua.gc_collect().map(|()| Value::Integer(0)),
        b"step" => lua.gc_collect().map(|()| Value::Boolean(true)),
        b"count" => Ok(Value::Number(lua.used_memory() as f64 / 1024.0)),
        b"stop" | b"restart" => Ok(Value::Integer(0)),
        b"setpause" | b"setstepmul" => Ok(Value::Integer(200)),
        _ => Err(Error::runtime("bad argument #1 to 'collectgarbage' (invalid option)")),
    }
}

/// The function of `source`, or nil and the syntax error. The compilation has the limits of the script's own.
fn loadstring(lua: &Lua, source: &LuaString, name: Option<LuaString>) -> Result<MultiValue> {
    const NAME_BYTES_MAX: usize = 60;
    /// The shard also waits for the compiler's thread to start, which no clock of processor time counts.
    const CHARGE_MIN: Duration = Duration::from_millis(1);
    let source = source.as_bytes();
    if source.len() > SCRIPT_BYTES_MAX {
        let what = format!("a source of more than {SCRIPT_BYTES_MAX} bytes (script_bytes_max)");
        let error =
            unsupported(&what, "load it in parts; nothing was written").with_limit(Limit::ScriptBytes);
        return Err(stop(Stop::Aborted(error)));
    }
    let mut time_used = Duration::ZERO;
    let compiled = compiler::compile(source.to_vec().into(), &mut time_used, time_left());
    charge(time_used.max(CHARGE_MIN));
    let name = name.map_or(source, |name| name.as_bytes());
    let name = errors::one_line(&name[..name.len().min(NAME_BYTES_MAX)]).replace('\0', " ");
    match compiled.map_err(stop)? {
        Ok(bytecode) => {
            let loaded = lua.load(bytecode).set_name(name).set_mode(ChunkMode::Binary).into_function();
            // The compiler's bytecode is valid, so only an allocation can fail.
            lua.pack_multi(loaded.map_err(|_| stop(Stop::Excess(Excess::Memory)))?)
        }
        Err(error) => lua.pack_multi((Value::Nil, format!("[string \"{name}\"]:{error}"))),
    }
}

/// Searches for plain text in linear time. Luau's search is quadratic, and can't be interrupted.
fn find(lua: &Lua, original: &Function, args: MultiValue) -> Result<MultiValue> {
    let (text, pattern, start, is_plain): (LuaString, LuaString, Option<f64>, bool) =
        lua.unpack_multi(args.clone())?;
    let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
    if !is_plain && SPECIAL_IN_PATTERNS.iter().any(|special| pattern.contains(special)) {
        return match_pattern(lua, original, args);
    }
    let skipped = match start.map_or(1, |start| start as i64) {
        from_end @ ..0 => text.len().saturating_sub(from_end.unsigned_abs() as usize),
        start => (start as usize).saturating_sub(1).min(text.len()),
    };
    match memchr::memmem::find(&text[skipped..], &pattern) {
        Some(offset) => lua.pack_multi((skipped + offset + 1, skipped + offset + pattern.len())),
        None => lua.pack_multi(Value::Nil),
    }
}

/// Begins at the end of the text at the latest, where Luau would find nothing.
fn match_pattern(lua: &Lua, original: &Function, args: MultiValue) -> Result<MultiValue> {
    let (text, pattern, start): (LuaString, LuaString, Option<f64>) = lua.unpack_multi(args)?;
    check_pattern(&text, &pattern)?;
    let start = start.map(|start| start.min(text.as_bytes().len() as f64 + 1.0));
    call(original, (text, pattern, start))
}

/// Refuses long sets on long texts. For `[set]*`, Luau compares each byte with the whole set without an interrupt.
fn check_pattern(text: &LuaString, pattern: &LuaString) -> Result<()> {
    let pattern = pattern.as_bytes();
    if let (Some(first), Some(last)) = (memchr::memchr(b'[', &pattern), memchr::memrchr(b']', &pattern))
        && last.saturating_sub(first).saturating_mul(text.as_bytes().len()) > PATTERN_STEPS_MAX
    {
        return Err(stop(Stop::Excess(Excess::PatternSteps)));
    }
    Ok(())
}
