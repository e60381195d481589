//! The state of one key, which is all that a command can read or write.

use std::cell::{Cell, OnceCell};

use bytes::{Bytes, BytesMut};
use quorate_types::Version;
use quorate_types::collection::{Collection, Kind, MARK, has_mark};
use quorate_wire::{CommandError, CommandResult, Condition, ExpiryRequest};

use crate::chunks::Chunks;

/// The reply to a command on a key of another type.
pub const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";

/// A key while commands run on it.
#[derive(Clone, Debug, Default)]
pub struct KeyState {
    /// The value, or `None` if the key is absent, deleted or expired.
    ///
    /// Until [`KeyState::end_sequence`], a collection may have older elements here than in `chunks`. Its type is always right.
    pub value: Option<Bytes>,
    /// The collection in the value, once a command has used it.
    pub chunks: OnceCell<Box<Chunks>>,
    /// When the value expires, in milliseconds since 1970.
    pub expires_at_ms: Option<u64>,
    /// The first and the last version with this value; `None` if it was written in this round.
    pub versions: Option<(Version, Version)>,
    /// Whether a command wrote.
    pub is_written: bool,
    /// The current time, which does not advance while commands run.
    pub wall_ms: u64,
    /// The size of the largest value that may be written.
    pub value_bytes_max: u32,
    /// Whether a value was refused for its size, which aborts the program.
    pub is_oversized: bool,
    /// Whether the value is known to be a valid collection, so that the next command need not validate it.
    pub is_validated: bool,
    /// The seed of [`KeyState::random`].
    pub seed: u64,
    /// How many random numbers were drawn.
    pub draws: Cell<u64>,
}

impl KeyState {
    /// The next random number (`SplitMix64`).
    pub fn random(&self) -> u64 {
        self.draws.set(self.draws.get() + 1);
        let mut bits = self.seed.wrapping_add(self.draws.get().wrapping_mul(0x9e37_79b9_7f4a_7c15));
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
            ExpiryRequest::TtlMs(ttl) => Some(self.wall_ms.saturating_add(ttl)),
            ExpiryRequest::AtMs(at) => Some(at),
            ExpiryRequest::Keep => self.expires_at_ms,
        }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        self.value.as_deref().unwrap_or_default()
    }

    /// The value as a string, which is empty if the key does not exist.
    pub(crate) fn string(&self) -> Result<&[u8], &'static str> {
        if has_mark(self.bytes()) { Err(WRONG_TYPE) } else { Ok(self.bytes()) }
    }

    /// The size of the value, also within a sequence of commands.
    pub fn value_bytes(&self) -> usize {
        self.chunks.get().map_or(self.bytes().len(), |chunks| chunks.value_bytes())
    }

    /// An estimate of the memory of the value. Within a sequence, that includes the chunks and the index of a collection.
    pub fn memory_bytes(&self) -> usize {
        self.bytes().len() + self.chunks.get().map_or(0, |chunks| chunks.memory_bytes())
    }

    /// Brings the value up to date after [`call_in_sequence`](crate::call_in_sequence).
    pub fn end_sequence(&mut self) {
        if let Some(chunks) = self.chunks.take() {
            self.value = self.value.take().filter(|_| !chunks.is_value_outdated).or_else(|| chunks.encode());
            self.is_validated = true;
        }
    }

    /// The value as a collection of `kind`, which is empty if the key does not exist.
    pub(crate) fn collection(&self, kind: Kind) -> Result<&Chunks, String> {
        let chunks = if let Some(chunks) = self.chunks.get() {
            chunks
        } else {
            let chunks = self.decode(kind)?;
            self.chunks.get_or_init(|| chunks)
        };
        if chunks.kind() == kind || chunks.is_empty() { Ok(chunks) } else { Err(WRONG_TYPE.into()) }
    }

    fn decode(&self, kind: Kind) -> Result<Box<Chunks>, String> {
        let Some(value) = &self.value else {
            return Ok(Box::new(Chunks::new(kind, 0, Bytes::new(), self.seed)));
        };
        let parsed =
            if self.is_validated { Collection::parse_header(value) } else { Collection::parse(value) };
        match parsed {
            Ok(Some(found)) => Ok(Box::new(Chunks::new(found.kind(), found.len(), value.clone(), self.seed))),
            Ok(None) => Err(WRONG_TYPE.into()),
            Err(invalid) => Err(format!("WRONGTYPE {invalid}; nothing was done. Replace or delete the key")),
        }
    }

    /// Changes the collection of `kind` and keeps the expiry, or deletes the key if no element is left.
    ///
    /// If the collection becomes too large, the earlier changes of the sequence may be undone too. Its program is aborted then.
    pub(crate) fn change<T>(
        &mut self,
        kind: Kind,
        change: impl FnOnce(&mut Chunks) -> T,
    ) -> Result<T, String> {
        // A read of the absent key may have left an empty collection of another kind.
        if self.value.is_none() {
            self.chunks.take();
        }
        self.collection(kind)?;
        let bytes_max = self.collection_bytes_max();
        let mut chunks = self.chunks.take().expect("the collection was just decoded");
        let result = change(&mut chunks);
        if chunks.take_is_written() {
            if chunks.value_bytes() > bytes_max {
                return Err(self.refuse_collection());
            }
            chunks.is_value_outdated = chunks.is_split();
            let value = if chunks.is_split() { self.value.take() } else { chunks.encode() };
            self.write(value, ExpiryRequest::Keep);
        }
        if self.value.is_some() {
            self.chunks = chunks.into();
        }
        Ok(result)
    }

    /// The size of the largest collection that may replace the value. One from before the limit was lowered can still shrink.
    pub(crate) fn collection_bytes_max(&self) -> usize {
        self.value_bytes().max(self.value_bytes_max as usize)
    }

    /// The error for a collection above [`KeyState::collection_bytes_max`], which aborts the program.
    pub(crate) fn refuse_collection(&mut self) -> String {
        self.is_oversized = true;
        format!(
            "UNSUPPORTED the collection exceeds maximum allowed size (value_bytes_max = {}); nothing was written. \
             Remove elements, or spread them over several keys",
            self.value_bytes_max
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
        let mut value = BytesMut::from(self.value.take().unwrap_or_default());
        value.resize(bytes, 0);
        value[offset..end].copy_from_slice(part);
        self.write(Some(value.freeze()), ExpiryRequest::Keep);
        Ok(())
    }

    /// Writes the value again with another expiry.
    pub(crate) fn expire(&mut self, expiry: ExpiryRequest) -> CommandResult {
        let (value, chunks) = (self.value.take(), std::mem::take(&mut self.chunks));
        let done = self.write(value, expiry);
        if self.value.is_some() {
            self.chunks = chunks;
        }
        done
    }

    /// Writes a value, or deletes the key if there is none or its expiry has passed.
    pub(crate) fn write(&mut self, value: Option<Bytes>, expiry: ExpiryRequest) -> CommandResult {
        let at_ms = self.at_ms(expiry);
        self.value = value.filter(|_| at_ms.is_none_or(|at| at > self.wall_ms));
        self.expires_at_ms = at_ms.filter(|_| self.value.is_some());
        (self.versions, self.is_written, self.is_validated) = (None, true, false);
        self.chunks.take();
        CommandResult::Done
    }
}
