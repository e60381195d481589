//! JSON objects in request bodies: in UTF-8, or in UTF-16 with a byte-order mark, with member names in any letter case
//! (many languages write `Key`), and with `null` for absent members.

use std::borrow::Cow;
use std::fmt;

use bytes::Bytes;
use quorate_types::{NotText, TextFault, Version, VersionInvalid, decode_text, lookalike};
use quorate_wire::transaction::Step;
use quorate_wire::{Condition, ExpiryRequest};
use serde::de::{Error as _, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::key;
use crate::problem::Problem;
use crate::value::{Encoding, JsonValue};

/// What the body of a batch must be.
pub(crate) const BATCH: &str = r#"lines, or an array, of {"op":"get"|"put"|"delete","key":"...", and for a put "value":"...","ttl_ms":N}"#;

/// The members that such an object can have.
#[derive(Debug, Default)]
pub(crate) struct JsonRequest {
    op: Option<Op>,
    key: Option<LenientKey>,
    key64: Option<String>,
    pub(crate) value: Option<JsonValue>,
    pub(crate) encoding: Option<Encoding>,
    pub(crate) ttl_ms: Option<ExpiryRequest>,
    version: Option<String>,
    exists: Option<bool>,
    by: Option<i64>,
}

/// An object in a batch or why it is invalid, with the number of the line in which it begins.
pub(crate) type Parsed = (usize, Result<JsonRequest, Problem>);

/// The operation of an object in a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
enum Op {
    Get,
    Put,
    Delete,
    Check,
    Increment,
}

impl TryFrom<String> for Op {
    type Error = String;

    fn try_from(text: String) -> Result<Op, String> {
        match text.trim().to_ascii_lowercase().as_str() {
            "get" => Ok(Op::Get),
            "put" => Ok(Op::Put),
            "delete" => Ok(Op::Delete),
            "check" => Ok(Op::Check),
            "increment" => Ok(Op::Increment),
            _ => Err(format!(
                "unknown op {text:?}: use get, put or delete, and with atomic=true also check or increment"
            )),
        }
    }
}

impl JsonRequest {
    /// Parses a complete body; `expected` describes it in errors, `members` are those that it may have.
    pub(crate) fn of_body(bytes: &[u8], expected: &str, members: &[&str]) -> Result<JsonRequest, Problem> {
        let text = decode_text(bytes).map_err(|why| bad(expected, &why.to_string()))?;
        let request = JsonRequest::parse(&text, Position { line: 1, column: 1 }, expected)?;
        let others = [
            ("op", request.op.is_some()),
            ("value", request.value.is_some()),
            ("encoding", request.encoding.is_some()),
            ("ttl_ms", request.ttl_ms.is_some()),
            ("version", request.version.is_some()),
            ("exists", request.exists.is_some()),
            ("by", request.by.is_some()),
        ];
        match others.into_iter().find(|(name, is_there)| *is_there && !members.contains(name)) {
            Some((name, _)) => Err(bad(expected, &format!("{name} is not allowed here"))),
            None => Ok(request),
        }
    }

    /// The objects in the lines of a body. A line has several if line ends were removed, as `curl -d` does. Invalid JSON ends
    /// its line.
    pub(crate) fn of_lines<'a>(lines: &'a [u8], expected: &'a str) -> impl Iterator<Item = Parsed> + 'a {
        (1..).zip(lines.split(|byte| *byte == b'\n')).flat_map(move |(number, line)| {
            let (line, not_text) = match decode_text(line) {
                Ok(line) => (line, None),
                Err(why) => (Cow::default(), Some(Err(bad(expected, &why.at_line(number).to_string())))),
            };
            let mut rest = Some(0);
            let objects = std::iter::from_fn(move || {
                let begin = rest?;
                rest = value_bytes(&line[begin..])?.ok().map(|bytes| begin + bytes);
                let object = &line[begin..rest.unwrap_or(line.len())];
                Some(JsonRequest::parse(object, Position { line: number, column: begin + 1 }, expected))
            });
            not_text.into_iter().chain(objects).map(move |parsed| (number, parsed))
        })
    }

    /// The elements of the array in `text`. Its syntax is checked first, so that nothing of a truncated body is done.
    pub(crate) fn of_array<'a>(
        text: &'a str,
        expected: &'a str,
    ) -> Result<impl Iterator<Item = Parsed> + 'a, Problem> {
        let mut position = Position { line: 1, column: 1 };
        serde_json::from_str::<IgnoredAny>(text).map_err(|error| position.invalid(text, &error, expected))?;
        let (mut rest, mut passed) = (text, 0);
        Ok(std::iter::from_fn(move || {
            // After an element or at the start, the next character is a comma or a bracket.
            let element = rest.trim_start().strip_prefix(['[', ','])?.trim_start();
            let (begin, bytes) = (text.len() - element.len(), value_bytes(element)?.ok()?);
            position = position.after(&text[passed..begin]);
            (rest, passed) = (&element[bytes..], begin);
            Some((position.line, JsonRequest::parse(&element[..bytes], position, expected)))
        }))
    }

    fn parse(text: &str, begin: Position, expected: &str) -> Result<JsonRequest, Problem> {
        serde_json::from_str(text).map_err(|error| begin.invalid(text, &error, expected))
    }

    /// The key in `key` or `key64`, if there is one.
    pub(crate) fn key(&self) -> Result<Option<Bytes>, Problem> {
        key::one_of(self.key.as_ref().map(|key| key.0.as_bytes()), self.key64.as_deref().map(str::as_bytes))
    }

    /// Whether it is a condition.
    pub(crate) fn is_check(&self) -> bool {
        self.op == Some(Op::Check)
    }

    /// The key of an object in a batch, and what to do with it.
    pub(crate) fn into_step(self) -> Result<(Bytes, Step), Problem> {
        let key = self.key()?.ok_or_else(|| Problem::bad("key-missing", format!("name a key: {BATCH}")))?;
        let JsonRequest { op, value, encoding, ttl_ms, version, exists, by, .. } = self;
        let op = op.ok_or_else(|| bad(BATCH, "op is missing"))?;
        let invalid = |why| Err(Problem::bad("bad-json", format!("{why}: {BATCH}")));
        if (op != Op::Check && (version.is_some() || exists.is_some()))
            || (op != Op::Increment && by.is_some())
        {
            return invalid("only a check takes version or exists, and only an increment takes by");
        }
        let decoded = |value| encoding.unwrap_or_default().decoded(value);
        let step = match (op, value, ttl_ms) {
            (Op::Get, None, None) => Step::Get,
            (Op::Delete, None, None) => Step::Delete,
            (Op::Increment, None, None) => Step::Increment(by.unwrap_or(1)),
            (Op::Put, Some(value), ttl_ms) if ttl_ms != Some(ExpiryRequest::TtlMs(0)) => {
                Step::Put(decoded(value)?, ttl_ms.unwrap_or(ExpiryRequest::KeyspaceDefault))
            }
            (Op::Put, Some(_), _) => return invalid("ttl_ms must be above 0; omit it, or delete the key"),
            (Op::Put, None, _) => return invalid("a put needs a value"),
            (Op::Check, value, ttl_ms) => Step::Check(match (version, exists, value, ttl_ms) {
                (Some(tag), None, None, None) => Condition::Version(parse_version(&tag)?),
                (None, Some(true), None, None) => Condition::Exists,
                (None, Some(false), None, None) => Condition::Absent,
                (None, None, Some(value @ JsonValue::String(_)), None) => Condition::Equals(decoded(value)?),
                _ => return invalid("a check takes exactly one of version, exists and a string as value"),
            }),
            (Op::Increment, ..) => return invalid("an increment takes neither value nor ttl_ms"),
            _ => return invalid("a get or delete takes neither value nor ttl_ms"),
        };
        Ok((key, step))
    }
}

/// A version as answers have it, also as an `ETag`.
fn parse_version(tag: &str) -> Result<Version, Problem> {
    let text = tag.trim().trim_start_matches("W/").trim_matches('"').trim_end_matches(".json");
    text.parse().map_err(|why: VersionInvalid| Problem::bad("bad-condition", why.to_string()))
}

pub(crate) fn bad(expected: &str, why: &str) -> Problem {
    Problem::bad("bad-json", format!("the body must be {expected}: {why}"))
}

/// The length of the JSON value with which `text` begins; `None` if it has only white space.
fn value_bytes(text: &str) -> Option<serde_json::Result<usize>> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    Some(values.next()?.map(|_| values.byte_offset()))
}

/// A position in a body, counted from 1.
#[derive(Clone, Copy)]
struct Position {
    line: usize,
    column: usize,
}

impl Position {
    /// The problem for an `error` in `text`, which begins here.
    fn invalid(self, text: &str, error: &serde_json::Error, expected: &str) -> Problem {
        let message = error.to_string();
        let why = message.rsplit_once(" at line ").map_or(message.as_str(), |(why, _)| why);
        let position = self.plus(error.line(), error.column());
        let hint = if error.is_syntax() { hint(text, error) } else { String::new() };
        bad(expected, &format!("{why} at line {} column {}{hint}", position.line, position.column))
    }

    /// The position that follows `text`, which begins here.
    fn after(self, text: &str) -> Position {
        self.plus(text.split('\n').count(), text.rsplit('\n').next().unwrap_or_default().len() + 1)
    }

    fn plus(self, line: usize, column: usize) -> Position {
        let same_line = if line <= 1 { self.column - 1 } else { 0 };
        Position { line: self.line + line.max(1) - 1, column: same_line + column }
    }
}

/// A likely cause of a syntax error.
fn hint(text: &str, error: &serde_json::Error) -> String {
    let line = text.split('\n').nth(error.line().saturating_sub(1)).unwrap_or_default();
    let rest = error.column().checked_sub(1).and_then(|at| line.get(at..)).unwrap_or_default();
    match rest.chars().next() {
        Some(c) if lookalike(c).is_some() => {
            format!(": found {} (U+{:04X})", lookalike(c).unwrap_or_default(), u32::from(c))
        }
        Some(c) if c == '\'' || c.is_alphabetic() => {
            ": names and texts need \"double quotes\". Some shells remove them: send a file (--data-binary @FILE)"
                .to_owned()
        }
        _ => String::new(),
    }
}

/// A body as bytes that can be split at line feeds: UTF-16 is converted to UTF-8.
pub(crate) fn lines(bytes: &[u8]) -> Result<Cow<'_, [u8]>, NotText> {
    match decode_text(bytes) {
        Ok(Cow::Owned(text)) => Ok(Cow::Owned(text.into_bytes())),
        Err(broken @ NotText { fault: TextFault::BrokenUtf16, .. }) => Err(broken),
        // Invalid UTF-8 affects only its own line.
        Ok(Cow::Borrowed(_)) | Err(_) => Ok(Cow::Borrowed(bytes)),
    }
}

const MEMBERS: &[&str] = &["op", "key", "key64", "value", "encoding", "ttl_ms", "version", "exists", "by"];

impl<'de> Deserialize<'de> for JsonRequest {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<JsonRequest, D::Error> {
        deserializer.deserialize_map(Members)
    }
}

struct Members;

impl<'de> Visitor<'de> for Members {
    type Value = JsonRequest;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<JsonRequest, M::Error> {
        let mut request = JsonRequest::default();
        while let Some(name) = map.next_key::<String>()? {
            match name.to_ascii_lowercase().as_str() {
                "op" => once(&mut request.op, "op", &mut map)?,
                "key" => once(&mut request.key, "key", &mut map)?,
                "key64" => once(&mut request.key64, "key64", &mut map)?,
                "value" => once(&mut request.value, "value", &mut map)?,
                "encoding" => once(&mut request.encoding, "encoding", &mut map)?,
                "version" => once(&mut request.version, "version", &mut map)?,
                "exists" => once(&mut request.exists, "exists", &mut map)?,
                "by" => once(&mut request.by, "by", &mut map)?,
                "ttl_ms" => {
                    let mut ttl_ms = request.ttl_ms.map(LenientTtl);
                    once(&mut ttl_ms, "ttl_ms", &mut map)?;
                    request.ttl_ms = ttl_ms.map(|LenientTtl(ttl)| ttl);
                }
                _ => return Err(M::Error::unknown_field(&name, MEMBERS)),
            }
        }
        Ok(request)
    }
}

fn once<'de, T: Deserialize<'de>, M: MapAccess<'de>>(
    member: &mut Option<T>,
    name: &'static str,
    map: &mut M,
) -> Result<(), M::Error> {
    if member.is_some() {
        return Err(M::Error::duplicate_field(name));
    }
    *member = map.next_value()?;
    Ok(())
}

/// `"never"`, or milliseconds, also as spreadsheets and data frames export them: `600000.0`, `"600000"`.
struct LenientTtl(ExpiryRequest);

impl<'de> Deserialize<'de> for LenientTtl {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<LenientTtl, D::Error> {
        let number = serde_json::Value::deserialize(deserializer)?;
        let text = number.as_str().map_or_else(|| number.to_string(), |text| text.trim().to_owned());
        if text.eq_ignore_ascii_case("never") {
            return Ok(LenientTtl(ExpiryRequest::Never));
        }
        let integer = text.strip_suffix(".0").unwrap_or(&text).parse().map(ExpiryRequest::TtlMs);
        integer.map(LenientTtl).map_err(|_| D::Error::custom(format!("{number} is not an integer")))
    }
}

/// A key: a string, or a number, which stands for its decimal text. `42.0` is `42`, as data frames export it.
#[derive(Debug, Deserialize)]
#[serde(try_from = "serde_json::Value")]
struct LenientKey(String);

impl TryFrom<serde_json::Value> for LenientKey {
    type Error = &'static str;

    fn try_from(key: serde_json::Value) -> Result<LenientKey, Self::Error> {
        match key {
            serde_json::Value::String(text) => Ok(LenientKey(text)),
            serde_json::Value::Number(integer) if !integer.is_f64() => Ok(LenientKey(integer.to_string())),
            other => {
                let text = other.as_f64().ok_or("key must be a string or a number")?.to_string();
                // With more digits the parser may have rounded it, and two keys would become one.
                let is_exact = text.bytes().filter(u8::is_ascii_digit).count() <= f64::DIGITS as usize;
                is_exact.then_some(LenientKey(text)).ok_or("a key with so many digits must be a string")
            }
        }
    }
}
