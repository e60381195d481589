//! The library `cjson` and its settings.
//!
//! serde_json can't do this job: cjson passes on strings that are not UTF-8, and reads every number that C can read.

mod decode;
mod encode;

use std::cell::Cell;
use std::ops::RangeInclusive;
use std::rc::Rc;

use mlua::{Error, FromLua, IntoLua, Lua, LuaString, MultiValue, Result, Table, Value};

use crate::numbers::DIGITS;

/// A table is written as an array if its metatable has this field.
const ARRAY_MARK: &str = "__is_cjson_array";

/// The settings of one instance of the library.
#[derive(Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "cjson has these switches")]
pub(crate) struct Settings {
    /// Whether an array that is too sparse is written as an object instead of being an error.
    converts_sparse: bool,
    /// An array is too sparse if it is longer than `sparse_length_max` and than this many times its elements. 0 means never.
    sparse_ratio: i32,
    sparse_length_max: i32,
    encode_depth_max: i32,
    decode_depth_max: i32,
    digits: i32,
    /// It has no effect.
    keeps_buffer: bool,
    /// Whether infinity and NaN are written, unless `writes_invalid_as_null` is set.
    writes_invalid_numbers: bool,
    writes_invalid_as_null: bool,
    /// Whether infinity, NaN, hexadecimal numbers, a plus sign and leading zeros are read.
    reads_invalid_numbers: bool,
    /// Whether arrays get a metatable with [`ARRAY_MARK`], so that empty ones are written as arrays again.
    marks_arrays: bool,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            converts_sparse: false,
            sparse_ratio: 2,
            sparse_length_max: 10,
            encode_depth_max: 1_000,
            decode_depth_max: 1_000,
            digits: DIGITS,
            keeps_buffer: true,
            writes_invalid_numbers: false,
            writes_invalid_as_null: false,
            reads_invalid_numbers: true,
            marks_arrays: false,
        }
    }
}

/// Changes the settings for which an argument is not nil, and returns their values.
type Setter = fn(&mut Arguments<'_>, &mut Settings) -> Result<()>;

const SETTERS: [(&str, Setter); 8] = [
    ("encode_sparse_array", |arguments, settings| {
        arguments.switch(&mut settings.converts_sparse)?;
        arguments.integer(&mut settings.sparse_ratio, 0..=i32::MAX)?;
        arguments.integer(&mut settings.sparse_length_max, 0..=i32::MAX)
    }),
    ("encode_max_depth", |arguments, settings| {
        arguments.integer(&mut settings.encode_depth_max, 1..=i32::MAX)
    }),
    ("decode_max_depth", |arguments, settings| {
        arguments.integer(&mut settings.decode_depth_max, 1..=i32::MAX)
    }),
    ("encode_number_precision", |arguments, settings| arguments.integer(&mut settings.digits, 1..=DIGITS)),
    ("encode_keep_buffer", |arguments, settings| arguments.switch(&mut settings.keeps_buffer)),
    ("encode_invalid_numbers", set_invalid_numbers),
    ("decode_invalid_numbers", |arguments, settings| arguments.switch(&mut settings.reads_invalid_numbers)),
    ("decode_array_with_array_mt", |arguments, settings| arguments.switch(&mut settings.marks_arrays)),
];

/// An instance of the library that keeps its settings in `settings`.
pub(crate) fn library(lua: &Lua, settings: &Rc<Cell<Settings>>) -> Result<Table> {
    let cjson = lua.create_table_from([("_NAME", "cjson"), ("_VERSION", "2.1.0")])?;
    cjson.set("null", Value::NULL)?;
    cjson.set("new", lua.create_function(|lua, ()| library(lua, &Rc::default()))?)?;
    let shared = Rc::clone(settings);
    cjson.set("encode", lua.create_function(move |lua, value| encode::encode(lua, shared.get(), &value))?)?;
    let shared = Rc::clone(settings);
    let decode =
        move |lua: &Lua, text: LuaString| decode::decode(lua, shared.get(), &text.as_bytes_with_nul());
    cjson.set("decode", lua.create_function(decode)?)?;
    for (name, setter) in SETTERS {
        let shared = Rc::clone(settings);
        let set = move |lua: &Lua, given| {
            let (mut arguments, mut settings) =
                (Arguments { lua, given, results: MultiValue::new() }, shared.get());
            setter(&mut arguments, &mut settings)?;
            shared.set(settings);
            Ok(arguments.results)
        };
        cjson.set(name, lua.create_function(set)?)?;
    }
    Ok(cjson)
}

/// This switch has a third position, `"null"`.
fn set_invalid_numbers(arguments: &mut Arguments<'_>, settings: &mut Settings) -> Result<()> {
    if let Some(value) = arguments.given.front().filter(|value| !value.is_nil()) {
        settings.writes_invalid_as_null = value.as_string().is_some_and(|word| *word == "null");
    }
    if !settings.writes_invalid_as_null {
        return arguments.switch(&mut settings.writes_invalid_numbers);
    }
    arguments.results.push_back("null".into_lua(arguments.lua)?);
    Ok(())
}

/// The arguments of a setter that are left, and its results so far.
struct Arguments<'a> {
    lua: &'a Lua,
    given: MultiValue,
    results: MultiValue,
}

impl Arguments<'_> {
    fn switch(&mut self, setting: &mut bool) -> Result<()> {
        match self.given.pop_front().unwrap_or_default() {
            Value::Nil => {}
            Value::Boolean(flag) => *setting = flag,
            Value::String(word) if word == "on" || word == "off" => *setting = word == "on",
            _ => return Err(Error::runtime("bad argument (expected a boolean, 'on' or 'off')")),
        }
        self.results.push_back(Value::Boolean(*setting));
        Ok(())
    }

    fn integer(&mut self, setting: &mut i32, range: RangeInclusive<i32>) -> Result<()> {
        *setting =
            Option::from_lua(self.given.pop_front().unwrap_or_default(), self.lua)?.unwrap_or(*setting);
        if !range.contains(setting) {
            let (min, max) = range.into_inner();
            return Err(Error::runtime(format!("bad argument (expected integer between {min} and {max})")));
        }
        self.results.push_back(Value::Integer((*setting).into()));
        Ok(())
    }
}
