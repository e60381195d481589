//! The state of one key, which is all that a command can read or write.

use std::cell::Cell;

use bytes::{Bytes, BytesMut};
use quorate_types::Version;
use quorate_types::collection::{Builder, Collection, Kind, has_mark};
use quorate_wire::{CommandError, CommandResult, Condition, ExpiryRequest};

/// The reply to a command on a key of another type.
pub const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";

/// A key while commands run on it.
#[derive(Clone, Debug, Default)]
pub struct KeyState {
    /// The value, or `None` if the key is absent, deleted or expired.
    pub value: Option<Bytes>,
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
    /// Whether a command has just encoded the value as a collection, so that the next one need not validate it.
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

    /// The value as a collection of `kind`, which is empty if the key does not exist.
    pub(crate) fn collection(&self, kind: Kind) -> Result<Collection<'_>, String> {
        let Some(value) = &self.value else { return Ok(Collection::empty(kind)) };
        let parsed =
            if self.is_validated { Collection::parse_header(value) } else { Collection::parse(value) };
        match parsed {
            Ok(Some(collection)) if collection.kind() == kind => Ok(collection),
            Ok(_) => Err(WRONG_TYPE.into()),
            Err(invalid) => Err(format!("WRONGTYPE {invalid}; nothing was done. Replace or delete the key")),
        }
    }

    /// Writes a collection and keeps the expiry, or deletes the key if the collection is empty.
    pub(crate) fn store(&mut self, collection: Builder) -> Result<(), String> {
        let value = collection.finish();
        if value.as_ref().map_or(0, Bytes::len) > self.collection_bytes_max() {
            return Err(self.refuse_collection());
        }
        self.write(value, ExpiryRequest::Keep);
        self.is_validated = true;
        Ok(())
    }

    /// The size of the largest collection that may replace the value. One from before the limit was lowered can still shrink.
    pub(crate) fn collection_bytes_max(&self) -> usize {
        self.bytes().len().max(self.value_bytes_max as usize)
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

    /// Pads the value with zeros to `bytes_min`, and edits it. Of several edits in a row only the first copies it.
    ///
    /// After [`CommandError::ReservedPrefix`] the value is gone, and [`KeyState::run_all`] restores it.
    pub(crate) fn edit(
        &mut self,
        bytes_min: usize,
        edit: impl FnOnce(&mut [u8]),
    ) -> Result<(), CommandError> {
        let bytes = bytes_min.max(self.bytes().len());
        self.check_size(bytes)?;
        let mut value = BytesMut::from(self.value.take().unwrap_or_default());
        value.resize(bytes, 0);
        edit(&mut value);
        if has_mark(&value) {
            return Err(CommandError::ReservedPrefix);
        }
        self.write(Some(value.freeze()), ExpiryRequest::Keep);
        Ok(())
    }

    /// Writes a value, or deletes the key if there is none or its expiry has passed.
    pub(crate) fn write(&mut self, value: Option<Bytes>, expiry: ExpiryRequest) -> CommandResult {
        let at_ms = self.at_ms(expiry);
        self.value = value.filter(|_| at_ms.is_none_or(|at| at > self.wall_ms));
        self.expires_at_ms = at_ms.filter(|_| self.value.is_some());
        (self.versions, self.is_written, self.is_validated) = (None, true, false);
        CommandResult::Done
    }
}
