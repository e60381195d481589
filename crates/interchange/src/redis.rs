//! Reads the keys of a running Redis with `SCAN`, which hosted services allow even where they forbid replication.
//!
//! That is not a snapshot: a key that changes meanwhile is read with any of its values, and `SCAN` may repeat a key.
//! A collection is read with `DUMP`, which returns it whole and shows whether its fields expire.
//!
//! Replies that wait to be read count as the server's memory, for which a cache evicts keys. So the size of each value is
//! asked first, and values are requested in batches of at most 256 KiB. One that is larger, or whose size the
//! server does not report, is requested alone.

use std::io::{self, BufRead, Read as _, Write};

use bytes::Bytes;
use quorate_types::collection::Kind;
use quorate_types::limits::VALUE_BYTES_MAX;

use crate::entry::{Event, RECORD_BYTES_MAX, Sink, Value, checked_string, invalid, too_large};
use crate::rdb::{PayloadError, from_payload, unsupported_type};

/// The longest line of a reply, apart from the content of strings.
const LINE_BYTES_MAX: u64 = 4096;
/// The size of the values that are requested together.
const IN_FLIGHT_BYTES_MAX: usize = 256 << 10;
/// A collection takes at most this many times more memory in Redis than here, which it nearly does with tiny members.
const MEMORY_FACTOR_MAX: usize = 32;

/// A connection in RESP2.
pub struct Server<R, W> {
    replies: R,
    commands: W,
}

/// A key whose value is still to be read.
struct Wanted {
    key: Vec<u8>,
    /// About the size of the reply, if the server has reported it.
    bytes: Option<usize>,
}

/// Receives the event of each key.
type Report<'a> = &'a mut dyn FnMut(Event) -> io::Result<()>;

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
        let (mut cursor, mut number, mut has_warned) = ("0".to_owned(), 0, false);
        let mut report = |event| {
            number += u64::from(!matches!(event, Event::Note(_)));
            sink(number, event)
        };
        loop {
            let keys = self.scan(&mut cursor)?;
            let (strings, collections) = self.measure(keys, &mut report)?;
            let lacks_size = strings.iter().chain(&collections).any(|wanted| wanted.bytes.is_none());
            if lacks_size && !std::mem::replace(&mut has_warned, true) {
                let note = "the server refuses STRLEN or MEMORY USAGE, so values are read one at a time, which is slow";
                report(Event::Note(note.to_owned()))?;
            }
            let replaced = self.read_strings(&strings, wall_ms, &mut report)?;
            self.read_collections(&collections, wall_ms, &mut report)?;
            self.read_collections(&replaced, wall_ms, &mut report)?;
            if cursor == "0" {
                return Ok(());
            }
        }
    }

    /// The strings and the collections among `keys`. Those that can't be imported are rejected without reading their values.
    fn measure(&mut self, keys: Vec<Vec<u8>>, report: Report<'_>) -> io::Result<(Vec<Wanted>, Vec<Wanted>)> {
        let (mut strings, mut unmeasured, mut collections) = (Vec::new(), Vec::new(), Vec::new());
        self.send_for_each(keys.iter(), &["TYPE", "STRLEN"])?;
        for key in keys {
            let (type_name, bytes) = (self.text()?, self.size()?);
            if Kind::from_name(&type_name).is_some() {
                unmeasured.push(key);
            } else if !["string", "none"].contains(&&*type_name) {
                report(Event::of_key(key, Err(unsupported_type(&type_name))))?;
            } else if bytes > Some(VALUE_BYTES_MAX) {
                report(Event::of_key(key, Err(too_large(VALUE_BYTES_MAX))))?;
            } else {
                strings.push(Wanted { key, bytes });
            }
        }
        // By default the server extrapolates from five elements, and misses one large field among small ones.
        unmeasured.iter().try_for_each(|key| self.send(&[b"MEMORY", b"USAGE", key, b"SAMPLES", b"0"]))?;
        for key in unmeasured {
            match self.size()? {
                Some(bytes) if bytes > MEMORY_FACTOR_MAX * VALUE_BYTES_MAX => {
                    report(Event::of_key(key, Err(too_large(VALUE_BYTES_MAX))))?;
                }
                bytes => collections.push(Wanted { key, bytes }),
            }
        }
        Ok((strings, collections))
    }

    /// Returns the keys that have got another type since they were measured.
    fn read_strings(
        &mut self,
        strings: &[Wanted],
        wall_ms: fn() -> u64,
        report: Report<'_>,
    ) -> io::Result<Vec<Wanted>> {
        let mut replaced = Vec::new();
        self.fetch("GET", strings, wall_ms, |key, reply, expiry| match reply {
            Reply::Error(why) if why.starts_with("WRONGTYPE") => {
                replaced.push(Wanted { key, bytes: None });
                Ok(())
            }
            reply => report(event(key, value(reply, checked_string)?, expiry)),
        })?;
        Ok(replaced)
    }

    fn read_collections(
        &mut self,
        collections: &[Wanted],
        wall_ms: fn() -> u64,
        report: Report<'_>,
    ) -> io::Result<()> {
        self.fetch("DUMP", collections, wall_ms, |key, reply, expiry| {
            let value = match reply {
                Reply::Error(why) => {
                    Some(Err(format!("the server answers DUMP with {why:?}; allow it, or import a snapshot")))
                }
                reply => value(reply, |payload| dumped(&payload))?,
            };
            report(event(key, value, expiry))
        })
    }

    /// Runs `command` on each key, and passes its reply to `receive`. A batch is sent when the one before it has been read.
    fn fetch(
        &mut self,
        command: &str,
        mut wanted: &[Wanted],
        wall_ms: fn() -> u64,
        mut receive: impl FnMut(Vec<u8>, Reply, Expiry) -> io::Result<()>,
    ) -> io::Result<()> {
        while let Some(batch) = wanted.split_off(..batch_len(wanted)) {
            self.send_for_each(batch.iter().map(|wanted| &wanted.key), &[command, "PTTL"])?;
            let asked_at_ms = wall_ms();
            for Wanted { key, .. } in batch {
                let (reply, ttl) = (self.reply()?, self.text()?);
                let at_ms = ttl.parse().ok().map(|ttl| asked_at_ms.saturating_add(ttl));
                receive(key.clone(), reply, if ttl == "-2" { Expiry::KeyIsGone } else { Expiry::At(at_ms) })?;
            }
        }
        Ok(())
    }

    fn send_for_each<'a>(
        &mut self,
        mut keys: impl Iterator<Item = &'a Vec<u8>>,
        names: &[&str],
    ) -> io::Result<()> {
        keys.try_for_each(|key| names.iter().try_for_each(|name| self.send(&[name.as_bytes(), key])))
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

    /// The reply to `STRLEN` or `MEMORY USAGE`; `None` if it is an error.
    fn size(&mut self) -> io::Result<Option<usize>> {
        match self.reply()? {
            Reply::Text(digits) => Ok(String::from_utf8_lossy(&digits).parse().ok()),
            Reply::Null => Ok(Some(0)),
            Reply::Error(_) => Ok(None),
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

/// How many of the first of `wanted` are requested together: at least one.
fn batch_len(wanted: &[Wanted]) -> usize {
    let rooms = wanted.iter().scan(IN_FLIGHT_BYTES_MAX, |room, wanted| {
        *room = room.checked_sub(wanted.bytes?)?;
        Some(*room)
    });
    rooms.count().max(1)
}

/// What `PTTL` says about a key.
#[derive(Clone, Copy)]
enum Expiry {
    KeyIsGone,
    /// Milliseconds since the Unix epoch, or never.
    At(Option<u64>),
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

fn event(key: Vec<u8>, value: Option<Decoded>, expiry: Expiry) -> Event {
    match (value, expiry) {
        (Some(value), Expiry::At(at_ms)) => Event::of_key(key, value.map(|value| Value::new(value, at_ms))),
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
