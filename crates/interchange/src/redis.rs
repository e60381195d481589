//! Reads the keys of a running Redis with `SCAN`, which hosted services allow even where they forbid replication.
//!
//! That is not a snapshot: a key that changes meanwhile is read with any of its values, and `SCAN` may repeat a key.
//! A collection is read with `DUMP`, which returns it whole and shows whether its fields expire. The reply is decoded as it
//! arrives, so that it may have any size.
//!
//! Replies that wait to be read count as the server's memory, for which a cache evicts keys. So the size of each value is
//! asked first, and values are requested in batches of at most 256 KiB. One that is larger, or whose size the
//! server does not report, is requested alone.

use std::io::{self, BufRead, Read as _, Write};

use quorate_types::collection::Kind;
use quorate_types::limits::VALUE_BYTES_MAX;

use crate::entry::{
    Collections, Event, RECORD_BYTES_MAX, Sink, Value, checked_string, invalid, too_large, unsupported_type,
};
use crate::rdb::{PartSink, read_payload};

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
    collections: Collections,
}

/// A key whose value is still to be read.
struct Wanted {
    key: Vec<u8>,
    /// About the size of the reply, if the server has reported it.
    bytes: Option<usize>,
}

/// Receives the event of each key.
type Report<'a> = &'a mut dyn FnMut(Event) -> io::Result<()>;

/// A command that returns the value of a key, and the method that reads its reply.
type Fetch<Server> = (&'static str, fn(&mut Server, PartSink<'_>) -> io::Result<Fetched>);

enum Fetched {
    /// The value to store or its last part, or why the key is rejected.
    Value(Result<Value, String>),
    Gone,
    OtherType,
}

enum Reply {
    /// A string of either kind, or the digits of an integer.
    Text(Vec<u8>),
    /// The length of a string that has not been read yet.
    Bulk(u64),
    TooLarge,
    Null,
    Error(String),
    /// The number of elements that follow.
    Array(u64),
}

impl<R: BufRead, W: Write> Server<R, W> {
    /// A server behind the two halves of a connection, of which both should be buffered.
    pub fn new(replies: R, commands: W, collections: Collections) -> Server<R, W> {
        Server { replies, commands, collections }
    }

    /// Runs a command whose reply is a string or an integer.
    pub fn call(&mut self, command: &[&[u8]]) -> io::Result<String> {
        self.send(command)?;
        self.text()
    }

    /// Reads all keys of the selected database. `wall_ms` gives the time from which a time to live counts.
    pub fn read(&mut self, wall_ms: fn() -> u64, sink: Sink<'_>) -> io::Result<()> {
        let (mut cursor, mut ended, mut has_warned) = ("0".to_owned(), 0, false);
        let mut report = |event| {
            let number = ended + u64::from(!matches!(event, Event::Note(_)));
            if !matches!(&event, Event::Entry(entry) if entry.values[0].is_continued()) {
                ended = number;
            }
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
            let replaced = self.fetch(("GET", Self::string), &strings, wall_ms, &mut report)?;
            self.fetch(("DUMP", Self::dumped), &collections, wall_ms, &mut report)?;
            self.fetch(("DUMP", Self::dumped), &replaced, wall_ms, &mut report)?;
            if cursor == "0" {
                return Ok(());
            }
        }
    }

    /// The strings and the collections among `keys`. Those that can't be imported are rejected without reading their values.
    fn measure(&mut self, keys: Vec<Vec<u8>>, report: Report<'_>) -> io::Result<(Vec<Wanted>, Vec<Wanted>)> {
        let (mut strings, mut unmeasured, mut collections) = (Vec::new(), Vec::new(), Vec::new());
        let is_in_parts = self.collections == Collections::InParts;
        self.send_for_each(keys.iter(), &["TYPE", "STRLEN"])?;
        for key in keys {
            let (type_name, bytes) = (self.text()?, self.size()?);
            if Kind::from_name(&type_name).is_some() || (is_in_parts && type_name == "stream") {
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
                Some(bytes) if !is_in_parts && bytes > MEMORY_FACTOR_MAX * VALUE_BYTES_MAX => {
                    report(Event::of_key(key, Err(too_large(VALUE_BYTES_MAX))))?;
                }
                bytes => collections.push(Wanted { key, bytes }),
            }
        }
        Ok((strings, collections))
    }

    /// Reads the reply to `GET`.
    fn string(&mut self, _: PartSink<'_>) -> io::Result<Fetched> {
        Ok(match self.reply()? {
            Reply::Null => Fetched::Gone,
            Reply::Error(why) if why.starts_with("WRONGTYPE") => Fetched::OtherType,
            Reply::Text(bytes) => Fetched::Value(checked_string(bytes).map(|bytes| Value::new(bytes, None))),
            Reply::TooLarge => Fetched::Value(Err(too_large(VALUE_BYTES_MAX))),
            other => return Err(unexpected(&other)),
        })
    }

    /// Reads the reply to `DUMP`.
    fn dumped(&mut self, parts: PartSink<'_>) -> io::Result<Fetched> {
        let length = match self.start_of_reply()? {
            Reply::Bulk(length) => length,
            Reply::Null => return Ok(Fetched::Gone),
            Reply::Error(why) => {
                let why = format!("the server answers DUMP with {why:?}; allow it, or import a snapshot");
                return Ok(Fetched::Value(Err(why)));
            }
            other => return Err(unexpected(&other)),
        };
        let mut payload = (&mut self.replies).take(length);
        let value =
            match read_payload(&mut payload, (self.collections == Collections::InParts).then_some(parts)) {
                Ok(value) if payload.limit() == 0 => value,
                Err(error) if error.kind() != io::ErrorKind::InvalidData => return Err(error),
                _ => Err("its reply to DUMP is damaged or of a newer Redis than 8.8".to_owned()),
            };
        io::copy(&mut payload, &mut io::sink())?;
        self.replies.read_exact(&mut [0; 2])?;
        Ok(Fetched::Value(value))
    }

    /// Reports the value of each key, and returns the keys that have got another type since they were measured. A batch is sent
    /// when the one before it has been read.
    fn fetch(
        &mut self,
        (command, read): Fetch<Self>,
        mut wanted: &[Wanted],
        wall_ms: fn() -> u64,
        report: Report<'_>,
    ) -> io::Result<Vec<Wanted>> {
        let mut replaced = Vec::new();
        while let Some(batch) = wanted.split_off(..batch_len(wanted)) {
            self.send_for_each(batch.iter().map(|wanted| &wanted.key), &[command, "PTTL"])?;
            let asked_at_ms = wall_ms();
            for Wanted { key, .. } in batch {
                let fetched = read(self, &mut |part| report(Event::of_key(key.clone(), Ok(part))))?;
                let ttl = self.text()?;
                let at_ms = ttl.parse().ok().map(|ttl| asked_at_ms.saturating_add(ttl));
                match fetched {
                    Fetched::OtherType => replaced.push(Wanted { key: key.clone(), bytes: None }),
                    Fetched::Value(value) if ttl != "-2" => {
                        report(Event::of_key(key.clone(), value.map(|value| value.expiring(at_ms))))?;
                    }
                    _ => report(Event::Deleted)?,
                }
            }
        }
        Ok(replaced)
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
        write_command(&mut self.commands, command)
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
        Ok(match self.start_of_reply()? {
            Reply::Bulk(length) if length > RECORD_BYTES_MAX as u64 => {
                io::copy(&mut (&mut self.replies).take(length.saturating_add(2)), &mut io::sink())?;
                Reply::TooLarge
            }
            Reply::Bulk(length) => {
                let mut bytes = vec![0; length as usize];
                self.replies.read_exact(&mut bytes)?;
                self.replies.read_exact(&mut [0; 2])?;
                Reply::Text(bytes)
            }
            other => other,
        })
    }

    fn start_of_reply(&mut self) -> io::Result<Reply> {
        self.commands.flush()?;
        let mut line = Vec::new();
        (&mut self.replies).take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
        let [kind, text @ .., b'\r', b'\n'] = &line[..] else { return Err(unexpected(&Reply::Null)) };
        Ok(match (kind, String::from_utf8_lossy(text).parse::<u64>()) {
            (b'+' | b':', _) => Reply::Text(text.to_vec()),
            (b'-', _) => Reply::Error(String::from_utf8_lossy(text).into_owned()),
            (b'*', Ok(count)) => Reply::Array(count),
            (b'$', Ok(length)) => Reply::Bulk(length),
            (b'$', _) if text == b"-1" => Reply::Null,
            _ => return Err(unexpected(&Reply::Null)),
        })
    }
}

/// Writes `command` as an array of strings.
pub fn write_command(out: &mut impl Write, command: &[impl AsRef<[u8]>]) -> io::Result<()> {
    write!(out, "*{}\r\n", command.len())?;
    command.iter().map(AsRef::as_ref).try_for_each(|word| {
        write!(out, "${}\r\n", word.len())?;
        out.write_all(word)?;
        out.write_all(b"\r\n")
    })
}

/// How many of the first of `wanted` are requested together: at least one.
fn batch_len(wanted: &[Wanted]) -> usize {
    let rooms = wanted.iter().scan(IN_FLIGHT_BYTES_MAX, |room, wanted| {
        *room = room.checked_sub(wanted.bytes?)?;
        Some(*room)
    });
    rooms.count().max(1)
}

fn unexpected(reply: &Reply) -> io::Error {
    match reply {
        Reply::Error(why) => invalid(format!("it answers {why:?}")),
        Reply::TooLarge => invalid("it has keys of several megabytes"),
        _ => invalid("it has closed the connection, or does not answer as Redis does"),
    }
}
