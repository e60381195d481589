//! Reads the keys of a running Redis with `SCAN`, which hosted services allow even where they forbid replication.
//!
//! That is not a snapshot: a key that changes meanwhile is read with any of its values, and `SCAN` may repeat a key.
//! A collection is read with `DUMP`, which returns it whole and shows whether its fields expire.

use std::io::{self, BufRead, Read as _, Write};

use bytes::Bytes;
use quorate_types::collection::Kind;
use quorate_types::limits::VALUE_BYTES_MAX;

use crate::entry::{Event, RECORD_BYTES_MAX, Sink, Value, checked_string, invalid, too_large};
use crate::rdb::{PayloadError, from_payload, unsupported_type};

/// The longest line of a reply, apart from the content of strings.
const LINE_BYTES_MAX: u64 = 4096;

/// A connection in RESP2.
pub struct Server<R, W> {
    replies: R,
    commands: W,
}

enum Reply {
    /// A string of either kind, or the digits of an integer.
    Text(Vec<u8>),
    TooLarge,
    Null,
    Error(String),
    /// The number of elements that follow.
    Array(u64),
}

impl<R: BufRead, W: Write> Server<R, W> {
    /// A server behind the two halves of a connection, of which both should be buffered.
    pub fn new(replies: R, commands: W) -> Server<R, W> {
        Server { replies, commands }
    }

    /// Runs a command whose reply is a string or an integer.
    pub fn call(&mut self, command: &[&[u8]]) -> io::Result<String> {
        self.send(command)?;
        self.text()
    }

    /// Reads all keys of the selected database. `wall_ms` gives the time from which a time to live counts.
    pub fn read(&mut self, wall_ms: fn() -> u64, sink: Sink<'_>) -> io::Result<()> {
        let (mut cursor, mut number) = ("0".to_owned(), 0);
        let mut report = |event| {
            number += 1;
            sink(number, event)
        };
        loop {
            let (keys, mut collections) = (self.scan(&mut cursor)?, Vec::new());
            self.send_for_each(&keys, &["TYPE", "GET", "PTTL"])?;
            let asked_at = wall_ms();
            for key in keys {
                let (type_name, reply, ttl) = (self.text()?, self.reply()?, self.text()?);
                let is_other_type = matches!(&reply, Reply::Error(why) if why.starts_with("WRONGTYPE"));
                if !is_other_type {
                    report(event(key, value(reply, checked_string)?, &ttl, asked_at))?;
                } else if Kind::from_name(&type_name).is_some() || ["string", "none"].contains(&&*type_name) {
                    // In the last two cases, the key was replaced between TYPE and GET.
                    collections.push(key);
                } else {
                    report(event(key, Some(Err(unsupported_type(&type_name))), &ttl, asked_at))?;
                }
            }
            self.send_for_each(&collections, &["DUMP", "PTTL"])?;
            let asked_at = wall_ms();
            for key in collections {
                let value = match self.reply()? {
                    Reply::Error(why) => Some(Err(format!(
                        "the server answers DUMP with {why:?}; allow it, or import a snapshot"
                    ))),
                    reply => value(reply, |payload| dumped(&payload))?,
                };
                report(event(key, value, &self.text()?, asked_at))?;
            }
            if cursor == "0" {
                return Ok(());
            }
        }
    }

    fn send_for_each(&mut self, keys: &[Vec<u8>], names: &[&str]) -> io::Result<()> {
        keys.iter().try_for_each(|key| names.iter().try_for_each(|name| self.send(&[name.as_bytes(), key])))
    }

    fn scan(&mut self, cursor: &mut String) -> io::Result<Vec<Vec<u8>>> {
        self.send(&[b"SCAN", cursor.as_bytes(), b"COUNT", b"200"])?;
        self.array()?;
        *cursor = self.text()?;
        let mut page_bytes = 0;
        let count = self.array()?;
        let key = |_| {
            let key = self.bytes()?;
            page_bytes += key.len() + size_of_val(&key);
            if page_bytes > RECORD_BYTES_MAX { Err(unexpected(&Reply::TooLarge)) } else { Ok(key) }
        };
        (0..count).map(key).collect()
    }

    fn send(&mut self, command: &[&[u8]]) -> io::Result<()> {
        write!(self.commands, "*{}\r\n", command.len())?;
        command.iter().try_for_each(|word| {
            write!(self.commands, "${}\r\n", word.len())?;
            self.commands.write_all(word)?;
            self.commands.write_all(b"\r\n")
        })
    }

    fn array(&mut self) -> io::Result<u64> {
        match self.reply()? {
            Reply::Array(count) => Ok(count),
            other => Err(unexpected(&other)),
        }
    }

    fn bytes(&mut self) -> io::Result<Vec<u8>> {
        match self.reply()? {
            Reply::Text(bytes) => Ok(bytes),
            other => Err(unexpected(&other)),
        }
    }

    fn text(&mut self) -> io::Result<String> {
        Ok(String::from_utf8_lossy(&self.bytes()?).into_owned())
    }

    fn reply(&mut self) -> io::Result<Reply> {
        self.commands.flush()?;
        let mut line = Vec::new();
        (&mut self.replies).take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
        let [kind, text @ .., b'\r', b'\n'] = &line[..] else { return Err(unexpected(&Reply::Null)) };
        Ok(match (kind, String::from_utf8_lossy(text).parse::<u64>()) {
            (b'+' | b':', _) => Reply::Text(text.to_vec()),
            (b'-', _) => Reply::Error(String::from_utf8_lossy(text).into_owned()),
            (b'*', Ok(count)) => Reply::Array(count),
            (b'$', Ok(length)) if length > RECORD_BYTES_MAX as u64 => {
                io::copy(&mut (&mut self.replies).take(length.saturating_add(2)), &mut io::sink())?;
                Reply::TooLarge
            }
            (b'$', Ok(length)) => {
                let mut bytes = vec![0; length as usize];
                self.replies.read_exact(&mut bytes)?;
                self.replies.read_exact(&mut [0; 2])?;
                Reply::Text(bytes)
            }
            (b'$', _) if text == b"-1" => Reply::Null,
            _ => return Err(unexpected(&Reply::Null)),
        })
    }
}

/// The value to store, or why the key is rejected.
type Decoded = Result<Bytes, String>;

/// Decodes the reply to `GET` or `DUMP`; `None` if the key is gone.
fn value(reply: Reply, decode: fn(Vec<u8>) -> Decoded) -> io::Result<Option<Decoded>> {
    match reply {
        Reply::Null => Ok(None),
        Reply::Text(bytes) => Ok(Some(decode(bytes))),
        Reply::TooLarge => Ok(Some(Err(too_large(VALUE_BYTES_MAX)))),
        other => Err(unexpected(&other)),
    }
}

fn dumped(payload: &[u8]) -> Decoded {
    from_payload(payload, VALUE_BYTES_MAX).map_err(|error| match error {
        PayloadError::Rejected(why) => why,
        _ => "its reply to DUMP is damaged or of a newer Redis than 8.8".to_owned(),
    })
}

fn event(key: Vec<u8>, value: Option<Decoded>, ttl: &str, asked_at_ms: u64) -> Event {
    let expiry = ttl.parse().ok().map(|ttl| asked_at_ms.saturating_add(ttl));
    match value {
        Some(value) if ttl != "-2" => Event::of_key(key, value.map(|value| Value::new(value, expiry))),
        _ => Event::Deleted,
    }
}

fn unexpected(reply: &Reply) -> io::Error {
    match reply {
        Reply::Error(why) => invalid(format!("it answers {why:?}")),
        Reply::TooLarge => invalid("it has keys of several megabytes"),
        _ => invalid("it has closed the connection, or does not answer as Redis does"),
    }
}
