//! Writes values in their plain encodings, and snapshots that Redis 7.0 and later start from.

use std::collections::BTreeSet;
use std::io::{self, Write};

use bytes::Bytes;
use crc::{Digest, Table};
use quorate_types::collection::{Collection, Element, Invalid, Kind};
use quorate_types::key_to_text;

use super::input::CRC;
use super::stream_output::{ends_newer_redis, put_stream};
use super::{DATABASE, END, EXPIRY_MS, HASH, LIST, SET, SORTED_SET, STRING};
use crate::entry::{Entry, Value, invalid};
use crate::stream::Row;

/// A snapshot that is being written. It keeps all parts of one key in memory, because their number of elements comes first.
pub struct Snapshot {
    digest: Digest<'static, u64, Table<16>>,
    database: u64,
    parts: Vec<Value>,
    now_ms: u64,
    unreadable: Vec<Bytes>,
}

impl Snapshot {
    /// Writes the beginning of a file whose first keys are in `database`. The consumers of its streams count as seen at `now_ms`.
    pub fn begin(out: &mut dyn Write, database: u64, now_ms: u64) -> io::Result<Snapshot> {
        let mut snapshot =
            Snapshot { digest: CRC.digest(), database, parts: Vec::new(), now_ms, unreadable: Vec::new() };
        let mut header = [&b"REDIS0010"[..], &[DATABASE]].concat();
        put_number(&mut header, database);
        snapshot.put(out, &header)?;
        Ok(snapshot)
    }

    /// Puts the keys that follow into `database`.
    pub fn select(&mut self, out: &mut dyn Write, database: u64) -> io::Result<()> {
        if std::mem::replace(&mut self.database, database) == database {
            return Ok(());
        }
        let mut item = vec![DATABASE];
        put_number(&mut item, database);
        self.put(out, &item)
    }

    /// Adds a key, or its next part. One that Redis can't hold gives an error of the kind `InvalidData`.
    pub fn write(&mut self, out: &mut dyn Write, entry: &Entry) -> io::Result<()> {
        let refused = |why: &str| {
            invalid(format!("a snapshot of Redis can't hold the key {:?}: {why}", key_to_text(&entry.key)))
        };
        let [value] = &entry.values[..] else { return Err(refused("it has siblings")) };
        let (mut head, mut typed) = (Vec::new(), Vec::new());
        if let Some(part) = value.part {
            self.parts.push(value.clone());
            if !part.is_last {
                return Ok(());
            }
            self.take_parts(&mut typed, &entry.key, part.kind)
                .ok_or_else(|| refused("a row of its stream is invalid"))?;
        } else {
            put_value(&mut typed, &value.bytes).map_err(|why| refused(&why.to_string()))?;
        }
        if let Some(at_ms) = value.expires_at_ms {
            head.push(EXPIRY_MS);
            head.extend(i64::try_from(at_ms).unwrap_or(i64::MAX).to_le_bytes());
        }
        // The key stands between the type and the value.
        head.push(typed[0]);
        put_string(&mut head, &entry.key);
        self.put(out, &head)?;
        self.put(out, &typed[1..])
    }

    /// The streams so far that Redis 7.0 reads, but on which Redis 8.8 and Valkey 9.1 abort.
    pub fn unreadable_streams(&self) -> &[Bytes] {
        &self.unreadable
    }

    /// Writes the end of the file.
    pub fn finish(mut self, out: &mut dyn Write) -> io::Result<()> {
        self.put(out, &[END])?;
        out.write_all(&self.digest.finalize().to_le_bytes())
    }

    fn take_parts(&mut self, out: &mut Vec<u8>, key: &Bytes, kind: Option<Kind>) -> Option<()> {
        let parts = std::mem::take(&mut self.parts);
        let elements = parts.iter().flat_map(Value::elements);
        if let Some(kind) = kind {
            // A key that has changed between its parts may repeat a member, and Redis would then refuse the whole file.
            let mut seen = BTreeSet::new();
            let distinct: Vec<_> =
                elements.filter(|it| kind == Kind::List || seen.insert(it.member)).collect();
            put_collection(out, kind, distinct.into_iter());
        } else {
            let rows: Vec<_> = elements.map(|row| Row::parse(row.member)).collect::<Option<_>>()?;
            self.unreadable.extend(rows.iter().any(ends_newer_redis).then(|| key.clone()));
            put_stream(out, rows.into_iter(), self.now_ms);
        }
        Some(())
    }

    fn put(&mut self, out: &mut dyn Write, bytes: &[u8]) -> io::Result<()> {
        self.digest.update(bytes);
        out.write_all(bytes)
    }
}

/// Appends the type and the content of a stored value.
pub(super) fn put_value(out: &mut Vec<u8>, value: &[u8]) -> Result<(), Invalid> {
    if let Some(collection) = Collection::parse(value)? {
        put_collection(out, collection.kind(), collection.iter());
    } else {
        out.push(STRING);
        put_string(out, value);
    }
    Ok(())
}

fn put_collection<'a>(out: &mut Vec<u8>, kind: Kind, elements: impl ExactSizeIterator<Item = Element<'a>>) {
    out.push(match kind {
        Kind::Hash => HASH,
        Kind::Set => SET,
        Kind::SortedSet => SORTED_SET,
        Kind::List => LIST,
    });
    put_number(out, elements.len() as u64);
    for element in elements {
        put_string(out, element.member);
        match kind {
            Kind::Hash => put_string(out, element.value),
            Kind::SortedSet => out.extend(element.score.to_le_bytes()),
            Kind::Set | Kind::List => {}
        }
    }
}

pub(super) fn put_string(out: &mut Vec<u8>, string: &[u8]) {
    put_number(out, string.len() as u64);
    out.extend_from_slice(string);
}

pub(super) fn put_number(out: &mut Vec<u8>, number: u64) {
    match number {
        0..0x40 => out.push(number as u8),
        0x40..0x4000 => out.extend((number as u16 | 0x4000).to_be_bytes()),
        0x4000..=0xffff_ffff => out.extend([0x80].into_iter().chain((number as u32).to_be_bytes())),
        _ => out.extend([0x81].into_iter().chain(number.to_be_bytes())),
    }
}
