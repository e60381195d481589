//! Reads JSON as cjson does, and with its messages.

use mlua::{Error, Lua, LuaString, Result, Table, Value};

use super::{ARRAY_MARK, Settings};
use crate::errors::too_deep;
use crate::limits::DEPTH_MAX;
use crate::numbers::parse_prefix;
use crate::running::check_time;

/// `text` must end with a zero byte. As in C, an earlier one ends it too.
pub(super) fn decode(lua: &Lua, settings: Settings, text: &[u8]) -> Result<Value> {
    if matches!(text, [0, _, _, ..] | [_, 0, _, ..]) {
        return Err(Error::runtime("JSON parser does not support UTF-16 or UTF-32"));
    }
    let array_metatable =
        settings.marks_arrays.then(|| lua.create_table_from([(ARRAY_MARK, true)])).transpose()?;
    let mut parser = Parser { lua, settings, array_metatable, text, at: 0, token_start: 0 };
    let first = parser.token()?;
    let value = parser.value(first, 0)?;
    match parser.token()? {
        Token::Sign(0) => Ok(value),
        other => Err(parser.unexpected("the end", &other)),
    }
}

enum Token {
    /// Punctuation, or 0 at the end.
    Sign(u8),
    Scalar(Value),
    Invalid(&'static str),
}

/// Builds Lua's values while it reads, so that they count as the script's memory.
struct Parser<'a> {
    lua: &'a Lua,
    settings: Settings,
    array_metatable: Option<Table>,
    text: &'a [u8],
    /// The offset of the next byte. It never passes the zero byte at the end.
    at: usize,
    /// The offset that an error names.
    token_start: usize,
}

impl Parser<'_> {
    fn value(&mut self, first: Token, depth: usize) -> Result<Value> {
        match first {
            Token::Scalar(value) => Ok(value),
            Token::Sign(b'[') => self.table(b']', depth + 1).map(Value::Table),
            Token::Sign(b'{') => self.table(b'}', depth + 1).map(Value::Table),
            other => Err(self.unexpected("value", &other)),
        }
    }

    /// The rest of the array or object that ends with `end`.
    fn table(&mut self, end: u8, depth: usize) -> Result<Table> {
        if depth > self.settings.decode_depth_max as usize {
            let at = self.at;
            return Err(Error::runtime(format!(
                "Found too many nested data structures ({depth}) at character {at}"
            )));
        } else if depth > DEPTH_MAX {
            return Err(too_deep());
        }
        let (table, is_array) = (self.lua.create_table()?, end == b']');
        if is_array && self.array_metatable.is_some() {
            table.set_metatable(self.array_metatable.clone())?;
        }
        let mut token = self.token()?;
        if matches!(token, Token::Sign(sign) if sign == end) {
            return Ok(table);
        }
        loop {
            if is_array {
                table.raw_push(self.value(token, depth)?)?;
            } else {
                let key = self.key(token)?;
                let first = self.token()?;
                table.raw_set(key, self.value(first, depth)?)?;
            }
            token = match self.token()? {
                Token::Sign(b',') => self.token()?,
                Token::Sign(sign) if sign == end => return Ok(table),
                other if is_array => return Err(self.unexpected("comma or array end", &other)),
                other => return Err(self.unexpected("comma or object end", &other)),
            };
        }
    }

    /// Reads the colon too.
    fn key(&mut self, token: Token) -> Result<LuaString> {
        let Token::Scalar(Value::String(key)) = token else {
            return Err(self.unexpected("object key string", &token));
        };
        match self.token()? {
            Token::Sign(b':') => Ok(key),
            other => Err(self.unexpected("colon", &other)),
        }
    }

    fn token(&mut self) -> Result<Token> {
        check_time()?;
        while matches!(self.text[self.at], b' ' | b'\t' | b'\n' | b'\r') {
            self.at += 1;
        }
        self.token_start = self.at;
        let (token, length) = match &self.text[self.at..] {
            [0, ..] => (Token::Sign(0), 0),
            [sign @ (b'[' | b']' | b'{' | b'}' | b',' | b':'), ..] => (Token::Sign(*sign), 1),
            [b'"', ..] => return self.string(),
            [b't', b'r', b'u', b'e', ..] => (Token::Scalar(Value::Boolean(true)), 4),
            [b'f', b'a', b'l', b's', b'e', ..] => (Token::Scalar(Value::Boolean(false)), 5),
            [b'n', b'u', b'l', b'l', ..] => (Token::Scalar(Value::NULL), 4),
            rest => self.number(rest),
        };
        self.at += length;
        Ok(token)
    }

    fn number(&self, text: &[u8]) -> (Token, usize) {
        let unsigned = text.strip_prefix(b"-").unwrap_or(text);
        let is_beyond_json = matches!(unsigned, [b'+', ..] | [b'0', b'x' | b'X' | b'0'..=b'9', ..])
            || unsigned
                .get(..3)
                .is_some_and(|word| word.eq_ignore_ascii_case(b"inf") || word.eq_ignore_ascii_case(b"nan"));
        let is_read = self.settings.reads_invalid_numbers || !is_beyond_json;
        if !(matches!(text[0], b'-' | b'0'..=b'9') || is_beyond_json && is_read) {
            return (Token::Invalid("invalid token"), 0);
        }
        match parse_prefix(text) {
            (number, length @ 1..) if is_read => (Token::Scalar(Value::Number(number)), length),
            _ => (Token::Invalid("invalid number"), 0),
        }
    }

    fn string(&mut self) -> Result<Token> {
        let mut bytes = Vec::new();
        self.at += 1;
        let reason = loop {
            let rest = &self.text[self.at..];
            let (plain, rest) =
                rest.split_at(memchr::memchr3(b'"', b'\\', 0, rest).expect("a zero byte ends the text"));
            bytes.extend_from_slice(plain);
            self.at += plain.len();
            let (character, length) = match rest {
                [b'"', ..] => {
                    self.at += 1;
                    return Ok(Token::Scalar(Value::String(self.lua.create_string(bytes)?)));
                }
                [0, ..] => break "unexpected end of string",
                [_, byte @ (b'"' | b'\\' | b'/'), ..] => (char::from(*byte), 2),
                [_, b'b', ..] => ('\x08', 2),
                [_, b'f', ..] => ('\x0c', 2),
                [_, b'n', ..] => ('\n', 2),
                [_, b'r', ..] => ('\r', 2),
                [_, b't', ..] => ('\t', 2),
                [_, b'u', ..] => match char::decode_utf16(rest.chunks(6).map_while(code_unit)).next() {
                    Some(Ok(character)) => (character, 6 * character.len_utf16()),
                    _ => break "invalid unicode escape code",
                },
                _ => break "invalid escape code",
            };
            bytes.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            self.at += length;
            check_time()?;
        };
        self.token_start = self.at;
        Ok(Token::Invalid(reason))
    }

    fn unexpected(&self, expected: &str, found: &Token) -> Error {
        let found = match found {
            Token::Sign(b'{') => "T_OBJ_BEGIN",
            Token::Sign(b'}') => "T_OBJ_END",
            Token::Sign(b'[') => "T_ARR_BEGIN",
            Token::Sign(b']') => "T_ARR_END",
            Token::Sign(b':') => "T_COLON",
            Token::Sign(b',') => "T_COMMA",
            Token::Sign(_) => "T_END",
            Token::Scalar(Value::String(_)) => "T_STRING",
            Token::Scalar(Value::Number(_)) => "T_NUMBER",
            Token::Scalar(Value::Boolean(_)) => "T_BOOLEAN",
            Token::Scalar(_) => "T_NULL",
            Token::Invalid(reason) => reason,
        };
        Error::runtime(format!("Expected {expected} but found {found} at character {}", self.token_start + 1))
    }
}

/// The value of an escape such as `\u00e9`.
fn code_unit(escape: &[u8]) -> Option<u16> {
    let digits = escape.strip_prefix(b"\\u")?.get(..4)?;
    digits.iter().try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
}
