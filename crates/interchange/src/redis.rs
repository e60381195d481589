//! Reads the keys of a running Redis with `SCAN`, which hosted services allow even where they forbid replication.
//!
//! That is not a snapshot: a key that changes meanwhile is read with any of its values, and `SCAN` may repeat a key.

use std::io::{self, BufRead, Read as _, Write};

use quorate_types::limits::VALUE_BYTES_MAX;

use crate::entry::{Event, RECORD_BYTES_MAX, Sink, Value, invalid};
use crate::rdb::{not_a_string, too_large};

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
        loop {
            let keys = self.scan(&mut cursor)?;
            for key in &keys {
                ["TYPE", "GET", "PTTL"].iter().try_for_each(|name| self.send(&[name.as_bytes(), key]))?;
            }
            let asked_at = wall_ms();
            for key in keys {
                number += 1;
                let (type_name, value, ttl) = (self.text()?, self.reply()?, self.text()?);
                let expiry = ttl.parse().ok().map(|ttl| asked_at.saturating_add(ttl));
                let event = match value {
                    _ if ttl == "-2" => Event::Deleted,
                    Reply::Null => Event::Deleted,
                    Reply::Text(value) => Event::of_key(key, Ok(Value::new(value, expiry))),
                    Reply::TooLarge => Event::of_key(key, Err(too_large(VALUE_BYTES_MAX))),
                    Reply::Error(why) if why.starts_with("WRONGTYPE") => {
                        Event::of_key(key, Err(not_a_string(&type_name)))
                    }
                    other => return Err(unexpected(&other)),
                };
                sink(number, event)?;
            }
            if cursor == "0" {
                return Ok(());
            }
        }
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
            (b'$', Ok(length)) if length > VALUE_BYTES_MAX as u64 => {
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

fn unexpected(reply: &Reply) -> io::Error {
    match reply {
        Reply::Error(why) => invalid(format!("it answers {why:?}")),
        Reply::TooLarge => invalid("it has keys of several megabytes"),
        _ => invalid("it has closed the connection, or does not answer as Redis does"),
    }
}
