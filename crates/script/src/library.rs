//! The standard library of scripts: a part of Lua 5.1's, in which no function can escape the limits.

use mlua::{Error, Function, IntoLuaMulti, Lua, LuaString, MultiValue, Result, Table, Value};
use quorate_commands::unsupported;

use crate::limits::{Limit, PATTERN_STEPS_MAX, Stop};
use crate::running::{IS_SEEDED, stop, with_host};
use crate::{errors, hooks};

/// What is kept of each of Luau's libraries. Whatever a new version of Luau adds stays out of reach.
const KEPT: [(&str, &str); 4] = [
    (
        "_G",
        "_G assert error getmetatable ipairs math next pairs pcall rawequal rawget rawset select setmetatable string table \
         tonumber tostring type unpack xpcall",
    ),
    (
        "math",
        "abs acos asin atan atan2 ceil cos cosh deg exp floor fmod frexp huge ldexp log log10 max min modf pi pow rad random \
         randomseed sin sinh sqrt tan tanh",
    ),
    ("string", "byte char find format gmatch gsub len lower match rep reverse sub upper"),
    ("table", "concat getn insert maxn remove sort"),
];
/// Globals that Redis has.
const UNSUPPORTED: [&str; 9] =
    ["bit", "cmsgpack", "collectgarbage", "coroutine", "gcinfo", "load", "loadstring", "os", "struct"];
/// A pattern without any of these bytes matches only itself.
const SPECIAL_IN_PATTERNS: &[u8] = b"^$*+?.([%-";

/// A function that takes the place of one of Luau's, which it gets as its second parameter.
type Replacement = fn(&Lua, &Function, MultiValue) -> Result<MultiValue>;

/// Removes and replaces functions of Luau's libraries.
pub(crate) fn restrict(lua: &Lua) -> Result<()> {
    let globals = lua.globals();
    for (library, kept) in KEPT {
        let library: Table = globals.get(library)?;
        for (name, _) in entries(&library)? {
            if !kept.split(' ').any(|kept| name == kept) {
                library.set(name, Value::Nil)?;
            }
        }
    }
    globals.set("_VERSION", "Lua 5.1")?;
    // Scripts can't inspect the stack, so a handler may as well run after it was unwound.
    globals.set("xpcall", globals.get::<Function>("pcall")?)?;
    let replacements: [(&str, &str, Replacement); 10] = [
        ("_G", "pcall", pcall),
        ("_G", "tostring", tostring),
        ("_G", "xpcall", xpcall),
        ("math", "random", random),
        ("math", "randomseed", randomseed),
        ("string", "find", find),
        ("string", "gmatch", match_pattern),
        ("string", "gsub", match_pattern),
        ("string", "match", match_pattern),
        ("table", "sort", sort),
    ];
    for (library, name, replacement) in replacements {
        let library: Table = globals.get(library)?;
        let original: Function = library.get(name)?;
        library.set(name, lua.create_function(move |lua, args| replacement(lua, &original, args))?)?;
    }
    lua.set_named_registry_value(
        "less",
        lua.load("local a, b = ... return a < b").set_name("=sort").into_function()?,
    )
}

/// Makes every function check the limits, and makes everything that scripts share read-only.
pub(crate) fn seal(lua: &Lua) -> Result<()> {
    let globals = lua.globals();
    let metatable = lua.create_table_from([("__index", lua.create_function(missing_global)?)])?;
    globals.set_metatable(Some(metatable.clone()))?;
    // The libraries include `_G`.
    let libraries = entries(&globals)?.into_iter().filter_map(|(_, value)| value.as_table().cloned());
    for table in libraries.chain([metatable]).chain(lua.type_metatable::<LuaString>()) {
        for (name, value) in entries(&table)? {
            // `error` puts the position of its direct caller into the message.
            if let Value::Function(function) = value
                && name != "error"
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
    Err(if UNSUPPORTED.contains(&name.as_str()) {
        errors::with_code(unsupported(
            &name,
            "scripts have only the libraries string, table, math, cjson and redis",
        ))
    } else {
        Error::runtime(format!("Script attempted to access nonexistent global variable '{name:.128}'"))
    })
}

/// Calls `function`. The message of an error is cut short, because mlua keeps it outside the limited memory.
fn call(function: &Function, args: impl IntoLuaMulti) -> Result<MultiValue> {
    function.call(args).map_err(|error| match error {
        Error::RuntimeError(text) => Error::runtime(format!("{text:.1024}")),
        other => other,
    })
}

fn pcall(lua: &Lua, original: &Function, args: MultiValue) -> Result<MultiValue> {
    let mut results = call(original, args)?;
    if let [Value::Boolean(false), error] = results.make_contiguous() {
        *error = errors::caught(lua, std::mem::take(error))?;
    }
    Ok(results)
}

fn xpcall(lua: &Lua, original_pcall: &Function, args: MultiValue) -> Result<MultiValue> {
    let (function, handler): (Value, Value) = lua.unpack_multi(args)?;
    let mut results = pcall(lua, original_pcall, lua.pack_multi(function)?)?;
    if let [Value::Boolean(false), error] = results.make_contiguous() {
        *error =
            pcall(lua, original_pcall, lua.pack_multi((handler, &*error))?)?.remove(1).unwrap_or_default();
    }
    Ok(results)
}

fn tostring(lua: &Lua, original: &Function, args: MultiValue) -> Result<MultiValue> {
    match args.front().and_then(as_number) {
        Some(number) => lua.pack_multi(number_text(number)),
        None => call(original, args),
    }
}

/// Lua has one type of number, which mlua presents as two.
pub(crate) fn as_number(value: &Value) -> Option<f64> {
    value.as_number().or_else(|| value.as_integer().map(|integer| integer as f64))
}

/// `number` as Lua 5.1 prints it, which is the format `%.14g` of C.
pub(crate) fn number_text(number: f64) -> String {
    fn trimmed(digits: &str) -> &str {
        if digits.contains('.') { digits.trim_end_matches('0').trim_end_matches('.') } else { digits }
    }
    let scientific = format!("{number:.13e}");
    let Some((digits, exponent)) = scientific.split_once('e') else { return scientific.to_lowercase() };
    match exponent.parse::<i32>().expect("Rust prints an exponent as an integer") {
        exponent @ -4..14 => trimmed(&format!("{number:.*}", (13 - exponent) as usize)).to_owned(),
        exponent => format!("{}e{exponent:+03}", trimmed(digits)),
    }
}

/// Seeds the generator at its first use in a script, so that no script can choose the numbers of the next one.
fn random(lua: &Lua, original: &Function, args: MultiValue) -> Result<MultiValue> {
    if !IS_SEEDED.get() {
        let seed = with_host(|host| host.random()) as i32;
        call(&lua.globals().get::<Table>("math")?.get("randomseed")?, seed)?;
    }
    call(original, args)
}

fn randomseed(_: &Lua, original: &Function, args: MultiValue) -> Result<MultiValue> {
    call(original, args).inspect(|_| IS_SEEDED.set(true))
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

/// Refuses long sets on long texts. For `[set]*`, Luau compares each byte with the whole set without an interrupt.
fn match_pattern(lua: &Lua, original: &Function, args: MultiValue) -> Result<MultiValue> {
    let (text, pattern): (LuaString, LuaString) = lua.unpack_multi(args.clone())?;
    let pattern = pattern.as_bytes();
    if let (Some(first), Some(last)) = (memchr::memchr(b'[', &pattern), memchr::memrchr(b']', &pattern))
        && last.saturating_sub(first).saturating_mul(text.as_bytes().len()) > PATTERN_STEPS_MAX
    {
        return Err(stop(Stop::Limit(Limit::PatternSteps)));
    }
    call(original, args)
}

/// Checks the time at each comparison. Luau's own comparison can't be interrupted.
fn sort(lua: &Lua, original: &Function, args: MultiValue) -> Result<MultiValue> {
    let (table, less): (Value, Option<Function>) = lua.unpack_multi(args)?;
    let less = match less {
        Some(less) => hooks::checked(lua, less)?,
        None => lua.named_registry_value("less")?,
    };
    call(original, (table, less))
}
