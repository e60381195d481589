//! A reply of the Redis protocol, and how `redis-cli` prints it.

use serde_json::{Value, json};

use crate::output::text::{json_bytes, plain};

/// A reply in RESP2 or RESP3. The byte is the one with which the protocol marks its type.
pub enum Reply {
    Null,
    Error(String),
    Scalar(u8, Vec<u8>),
    /// A map has its keys and values in turn.
    Aggregate(u8, Vec<Reply>),
}

impl Reply {
    /// The first word of an error.
    pub fn error_code(&self) -> Option<&str> {
        if let Reply::Error(why) = self { why.split(' ').next() } else { None }
    }

    /// The form for a terminal, without the last line end.
    pub fn text(&self) -> String {
        match self {
            Reply::Null => "(nil)".to_owned(),
            Reply::Error(why) => format!("(error) {}", lines(why.as_bytes())),
            Reply::Scalar(b':', digits) => format!("(integer) {}", plain(digits)),
            Reply::Scalar(b',', digits) => format!("(double) {}", plain(digits)),
            Reply::Scalar(b'#', letter) => format!("({})", letter == b"t"),
            Reply::Scalar(b'$', bytes) => {
                format!("\"{}\"", bytes.iter().copied().map(escaped).collect::<String>())
            }
            Reply::Scalar(_, text) => lines(text),
            Reply::Aggregate(b'%', items) => numbered(items.chunks(2), '#', "hash"),
            Reply::Aggregate(b'~', items) => numbered(items.chunks(1), '~', "set"),
            Reply::Aggregate(_, items) => numbered(items.chunks(1), ')', "array"),
        }
    }

    /// The bytes of its elements, with a line end between them.
    pub fn raw(&self) -> Vec<u8> {
        match self {
            Reply::Null => Vec::new(),
            Reply::Error(why) => why.clone().into(),
            Reply::Scalar(_, bytes) => bytes.clone(),
            Reply::Aggregate(_, items) => items.iter().map(Reply::raw).collect::<Vec<_>>().join(&b'\n'),
        }
    }

    pub fn json(&self) -> Value {
        match self {
            Reply::Null => Value::Null,
            Reply::Error(why) => json!({ "error": why }),
            Reply::Scalar(b':', digits) => serde_json::from_slice(digits).unwrap_or_default(),
            Reply::Scalar(_, bytes) => json_bytes(bytes),
            Reply::Aggregate(_, items) => items.iter().map(Reply::json).collect(),
        }
    }
}

fn lines(text: &[u8]) -> String {
    String::from_utf8_lossy(text).lines().map(|line| plain(line.as_bytes())).collect::<Vec<_>>().join("\n")
}

fn escaped(byte: u8) -> String {
    match byte {
        7 => r"\a".to_owned(),
        8 => r"\b".to_owned(),
        b'\'' => "'".to_owned(),
        _ => byte.escape_ascii().to_string(),
    }
}

/// Each of `rows` is an element, or a key and its value.
fn numbered(rows: std::slice::Chunks<'_, Reply>, mark: char, kind: &str) -> String {
    let width = rows.len().to_string().len();
    let rows = rows.zip(1..).map(|(row, number)| {
        let texts: Vec<_> = row.iter().map(Reply::text).collect();
        let text = texts.join(if texts.iter().any(|text| text.contains('\n')) { " => \n" } else { " => " });
        format!("{number:width$}{mark} {}", text.replace('\n', &format!("\n{:width$}  ", "")))
    });
    rows.reduce(|all, row| all + "\n" + &row).unwrap_or_else(|| format!("(empty {kind})"))
}
