//! The state of one key, which is all that a command can read or write.

use std::cell::{Cell, OnceCell};

use bytes::{Bytes, BytesMut};
use quorate_types::collection::{Collection, Kind, MARK, has_mark};
use quorate_types::{DefaultTtl, Limit, Version};
use quorate_wire::{CommandError, CommandResult, Condition, ExpiryRequest};

use crate::args::needs_serial;
use crate::chunks::{Chunks, Flat};
use crate::error::{Code, Error, Reason};
use crate::spec::Access;
use crate::tree::{Blank, Large, SortedMap};

/// The error of a command on a key of another type.
pub const WRONG_TYPE: Error =
    Error::fixed(Code::WrongType, "Operation against a key holding the wrong kind of value");

/// A key while commands run on it.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
pub struct KeyState {
    /// The value, or `None` if the key is absent, deleted or expired.
    ///
    /// Until [`KeyState::end_sequence`], a collection may have older elements here than in `chunks`. Its type is always right.
    pub value: Option<Bytes>,
    /// The collection in the value, once a command has used it. A large collection or a stream is always here.
    pub chunks: OnceCell<Box<Chunks>>,
    /// In a serial keyspace, how new trees reach the run and its records.
    pub blank: Option<Blank>,
    /// When the value expires, in milliseconds since 1970.
    pub expires_at_ms: Option<u64>,
    /// That of its keyspace.
    pub default_ttl: DefaultTtl,
    /// The first and the last version with this value; `None` if it was written in this round.
    pub versions: Option<(Version, Version)>,
    /// Whether a command wrote.
    pub is_written: bool,
    /// The current time, which does not advance while commands run.
    pub wall_ms: u64,
    /// What the next instruction gets from `TIME`, in microseconds since 1970; 0 stands for `wall_ms`.
    pub time_us: u64,
    /// The size of the largest value that may be written.
    pub value_bytes_max: u32,
    /// Whether a value was refused for its size, which aborts the program.
    pub is_oversized: bool,
    /// Whether the next command need not validate a collection, because that is done or the command is a plain read.
    pub is_validated: bool,
    /// The seed of [`KeyState::random`].
    pub seed: u64,
    /// How many random numbers were drawn.
    pub draws: Cell<u64>,
    /// In a serial keyspace, the size with which the value counts among the writes of its run.
    pub counted_bytes: usize,
    /// In a serial keyspace, whether it was made of a summary and not written since. An empty value then stands for the real one.
    pub is_summary: bool,
}

impl KeyState {
    /// The next random number (`SplitMix64`).
    pub fn random(&self) -> u64 {
        self.draws.set(self.draws.get() + 1);
        KeyState::nth_random(self.seed, self.draws.get())
    }

    /// The random number of this `draw`, of which the first is 1.
    pub(crate) fn nth_random(seed: u64, draw: u64) -> u64 {
        let mut bits = seed.wrapping_add(draw.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }

    /// Whether the value or tombstone is still that of the version `given`.
    pub fn has_version(&self, given: Version) -> bool {
        self.versions.is_some_and(|(first, last)| {
            given == first
                || given == last
                || (first.timestamp < given.timestamp && given.timestamp < last.timestamp)
        })
    }

    pub(crate) fn meets(&self, condition: &Condition) -> bool {
        match condition {
            Condition::Always => true,
            Condition::Absent => self.value.is_none(),
            Condition::Exists => self.value.is_some(),
            Condition::Equals(value) => self.value.as_ref() == Some(value),
            Condition::Differs(value) => self.value.as_ref() != Some(value),
            Condition::Version(given) => self.value.is_some() && self.has_version(*given),
        }
    }

    pub(crate) fn at_ms(&self, expiry: ExpiryRequest) -> Option<u64> {
        match expiry {
            ExpiryRequest::Never => None,
            ExpiryRequest::Keep if self.value.is_some() => self.expires_at_ms,
            ExpiryRequest::Keep | ExpiryRequest::KeyspaceDefault => self.default_ttl.after(self.wall_ms),
            ExpiryRequest::TtlMs(ttl) => Some(self.wall_ms.saturating_add(ttl)),
            ExpiryRequest::AtMs(at) => Some(at),
        }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        self.value.as_deref().unwrap_or_default()
    }

    /// The value as a string, which is empty if the key does not exist.
    pub(crate) fn string(&self) -> Result<&[u8], Error> {
        if has_mark(self.bytes()) { Err(WRONG_TYPE) } else { Ok(self.bytes()) }
    }

    /// The size of the value, also within a sequence of commands.
    pub fn value_bytes(&self) -> usize {
        self.flat().map_or(self.bytes().len(), Flat::value_bytes)
    }

    /// An estimate of the memory of the value. Within a sequence, that includes the chunks and the index of a collection.
    pub fn memory_bytes(&self) -> usize {
        self.bytes().len() + self.flat().map_or(0, Flat::memory_bytes)
    }

    /// Brings the value up to date after [`call_in_sequence`](crate::call_in_sequence).
    pub fn end_sequence(&mut self) {
        if let Some(flat) = self.flat() {
            if flat.is_value_outdated {
                self.value = flat.encode();
            }
            self.chunks.take();
            self.is_validated = true;
        }
    }

    /// Splits the collection into chunks, if that makes a further command with this `access` faster. It has chunks only if an
    /// earlier command has used it, so a single command splits nothing.
    #[inline]
    pub(crate) fn prepare_for(&mut self, access: Access) {
        if let Some(Chunks::Flat(flat)) = self.chunks.get_mut().map(Box::as_mut) {
            flat.prepare_for(access);
        }
    }

    fn flat(&self) -> Option<&Flat> {
        if let Chunks::Flat(flat) = &**self.chunks.get()? { Some(flat) } else { None }
    }

    /// The large collection or the stream in this key, if it has one.
    pub(crate) fn large(&self) -> Option<&Large> {
        if let Chunks::Large(large) = &**self.chunks.get()? { Some(large) } else { None }
    }

    /// The value as an ordinary keyspace would store it, after [`KeyState::end_sequence`].
    pub(crate) fn whole_value(&self) -> Result<Option<Bytes>, Error> {
        let Some(large) = self.large() else { return Ok(self.value.clone()) };
        let needs_ranges = |sentence| Error {
            code: Code::Unsupported,
            limit: None,
            aborts: false,
            reason: Reason::NeedsRanges(sentence),
        };
        if large.kind.is_none() {
            return Err(needs_ranges("a stream cannot be read as one value. Use XRANGE".to_owned()));
        }
        large.flatten(self.bytes_max(self.value_bytes_max as usize)).map(Some).ok_or_else(|| {
            self.note_too_large();
            needs_ranges(format!(
                "the collection is too large to be read as one value (value_bytes_max = {}). Read it in ranges, \
                 with LRANGE, ZRANGE, SSCAN or KV.RANGE",
                self.value_bytes_max
            ))
        })
    }

    /// The bound of something that a command builds. It is `small_max`, except in a large run.
    pub(crate) fn bytes_max(&self, small_max: usize) -> usize {
        self.blank.as_ref().map_or(small_max, |blank| blank.run.bytes_max(small_max))
    }

    /// The bound of what a command processes without keeping it. It is `small_max`, except in a large run.
    pub(crate) fn work_max(&self, small_max: usize) -> usize {
        self.blank.as_ref().map_or(small_max, |blank| blank.run.work_max(small_max))
    }

    /// Notes that a collection has exceeded [`KeyState::bytes_max`]. One that lacks a page only seems to.
    pub(crate) fn note_too_large(&self) {
        if let Some(blank) = self.blank.as_ref().filter(|blank| blank.run.progress().damage.is_none()) {
            blank.run.note_too_large();
        }
    }

    /// The map that holds the stream in this key. It is empty if the key does not exist.
    pub(crate) fn stream(&self) -> Result<&SortedMap, Error> {
        match self.large() {
            Some(Large { kind: None, elements, .. }) => Ok(elements),
            _ if self.value.is_some() => Err(WRONG_TYPE),
            _ => self.blank.as_ref().map(Blank::tree).ok_or_else(|| needs_serial("A stream")),
        }
    }

    /// Changes the map of the stream and keeps the expiry, or deletes the key if the map becomes empty.
    pub(crate) fn change_stream<T>(&mut self, change: impl FnOnce(&mut SortedMap) -> T) -> Result<T, Error> {
        let map = self.stream()?;
        if self.value.is_none() {
            let mut stream = Large::new(map, None);
            let result = change(&mut stream.elements);
            if stream.take_is_written() {
                self.write_large(stream, ExpiryRequest::Never);
            }
            return Ok(result);
        }
        let Some(Chunks::Large(stream)) = self.chunks.get_mut().map(Box::as_mut) else {
            unreachable!("the key has a stream")
        };
        let result = change(&mut stream.elements);
        if stream.take_is_written() {
            self.note_write_of_large();
        }
        Ok(result)
    }

    /// Replaces the value by `large`, or deletes the key if that is empty.
    pub(crate) fn write_large(&mut self, large: Large, expiry: ExpiryRequest) {
        self.write((!large.elements.is_empty()).then(|| large.head(None)), expiry);
        if self.value.is_some() {
            self.chunks = Box::new(Chunks::Large(Box::new(large))).into();
        }
    }

    fn note_write_of_large(&mut self) {
        (self.versions, self.is_written) = (None, true);
        if self.chunks.get().is_some_and(|chunks| chunks.is_empty()) {
            self.write(None, ExpiryRequest::Never);
        }
    }

    /// The value as a collection of `kind`, which is empty if the key does not exist.
    pub(crate) fn collection(&self, kind: Kind) -> Result<&Chunks, Error> {
        let chunks = if let Some(chunks) = self.chunks.get() {
            chunks
        } else {
            let chunks = self.decode(kind)?;
            self.chunks.get_or_init(|| chunks)
        };
        if chunks.kind() == Some(kind) || chunks.is_empty() { Ok(chunks) } else { Err(WRONG_TYPE) }
    }

    fn decode(&self, kind: Kind) -> Result<Box<Chunks>, Error> {
        let Some(value) = &self.value else {
            return Ok(Box::new(Chunks::new(kind, 0, Bytes::new(), self.seed)));
        };
        let parsed =
            if self.is_validated { Collection::parse_header(value) } else { Collection::parse(value) };
        match parsed {
            Ok(Some(found)) => Ok(Box::new(Chunks::new(found.kind(), found.len(), value.clone(), self.seed))),
            Ok(None) => Err(WRONG_TYPE),
            Err(invalid) => Err(Error::new(
                Code::WrongType,
                format!("{invalid}; nothing was done. Replace or delete the key"),
            )),
        }
    }

    /// Changes the collection of `kind` and keeps the expiry, or deletes the key if no element is left.
    ///
    /// If the collection becomes too large, the earlier changes of the sequence may be undone too. Its program is aborted then.
    pub(crate) fn change<T>(
        &mut self,
        kind: Kind,
        change: impl FnOnce(&mut Chunks) -> T,
    ) -> Result<T, Error> {
        // A read of the absent key may have left an empty collection of another kind.
        if self.value.is_none() {
            self.chunks.take();
        }
        self.collection(kind)?;
        let bytes_max = self.collection_bytes_max();
        let mut chunks = self.chunks.take().expect("the collection was just decoded");
        let result = change(&mut chunks);
        let flat = match &mut *chunks {
            Chunks::Flat(flat) => flat,
            Chunks::Large(large) => {
                let is_written = large.take_is_written();
                self.chunks = chunks.into();
                if is_written {
                    self.note_write_of_large();
                }
                return Ok(result);
            }
        };
        if flat.take_is_written() {
            if flat.value_bytes() > bytes_max {
                return Err(self.refuse_collection());
            }
            flat.is_value_outdated = flat.is_split();
            let at_ms = self.at_ms(ExpiryRequest::Keep);
            let value = if flat.is_split() { self.value.take() } else { flat.encode() };
            self.write_until(value, at_ms);
        }
        if self.value.is_some() {
            self.chunks = chunks.into();
        }
        Ok(result)
    }

    /// The size of the largest collection that may replace the value. One from before the limit was lowered can still shrink.
    pub(crate) fn collection_bytes_max(&self) -> usize {
        self.value_bytes().max(self.result_bytes_max())
    }

    /// The size of the largest new collection. A large run may exceed the size of a value, because it stores a tree.
    pub(crate) fn result_bytes_max(&self) -> usize {
        self.bytes_max(self.value_bytes_max as usize)
    }

    /// The error for a collection above [`KeyState::collection_bytes_max`], which aborts the program.
    pub(crate) fn refuse_collection(&mut self) -> Error {
        self.is_oversized = true;
        self.note_too_large();
        Error::exceeds(
            Limit::ValueBytes,
            format!(
                "the collection exceeds maximum allowed size (value_bytes_max = {}); nothing was written. Remove \
                 elements, or spread them over several keys",
                self.value_bytes_max
            ),
        )
    }

    pub(crate) fn check_size(&mut self, bytes: usize) -> Result<(), CommandError> {
        let max = self.value_bytes_max;
        // Above 512 MiB, Redis refuses too, and continues with the next command.
        self.is_oversized = bytes > max as usize && bytes <= 512 << 20;
        if bytes > max as usize { Err(CommandError::TooLarge(max)) } else { Ok(()) }
    }

    /// Writes a value and keeps the expiry.
    pub(crate) fn replace(&mut self, value: Bytes) -> Result<(), CommandError> {
        self.check_size(value.len())?;
        self.write(Some(value), ExpiryRequest::Keep);
        Ok(())
    }

    /// Writes `part` at `offset`, after padding the value with zeros. Of several such edits in a row only the first copies it.
    pub(crate) fn overwrite(&mut self, offset: usize, part: &[u8]) -> Result<(), CommandError> {
        let end = offset.saturating_add(part.len());
        let bytes = end.max(self.bytes().len());
        self.check_size(bytes)?;
        let new_byte = |at: usize| {
            if (offset..end).contains(&at) { part.get(at - offset) } else { self.bytes().get(at) }
        };
        if (0..MARK.len()).all(|at| new_byte(at) == Some(&MARK[at])) {
            return Err(CommandError::ReservedPrefix);
        }
        let at_ms = self.at_ms(ExpiryRequest::Keep);
        let mut value = BytesMut::from(self.value.take().unwrap_or_default());
        value.resize(bytes, 0);
        value[offset..end].copy_from_slice(part);
        self.write_until(Some(value.freeze()), at_ms);
        Ok(())
    }

    /// Writes the value again with another expiry.
    pub(crate) fn expire(&mut self, expiry: ExpiryRequest) -> CommandResult {
        let (at_ms, value, chunks) =
            (self.at_ms(expiry), self.value.take(), std::mem::take(&mut self.chunks));
        let done = self.write_until(value, at_ms);
        if self.value.is_some() {
            self.chunks = chunks;
        }
        done
    }

    /// Writes a value, or deletes the key if there is none or its expiry has passed.
    pub(crate) fn write(&mut self, value: Option<Bytes>, expiry: ExpiryRequest) -> CommandResult {
        self.write_until(value, self.at_ms(expiry))
    }

    fn write_until(&mut self, value: Option<Bytes>, at_ms: Option<u64>) -> CommandResult {
        self.value = value.filter(|_| at_ms.is_none_or(|at| at > self.wall_ms));
        self.expires_at_ms = at_ms.filter(|_| self.value.is_some());
        (self.versions, self.is_written, self.is_validated) = (None, true, false);
        self.is_summary = false;
        self.chunks.take();
        CommandResult::Done
    }
}
