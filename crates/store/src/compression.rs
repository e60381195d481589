//! Compresses the cached values of a keyspace in memory. The log, the runs and the messages have the plain values.
//!
//! A compressed value is the stub of a cold record, followed by an LZ4 block. So digests and most merges need no decompression.
//! A small document repeats little of itself, but much of other documents, such as the names of its fields. The blocks
//! therefore refer to a dictionary, which consists of a few earlier values of the keyspace.
//!
//! Invariant: the dictionary grows only at its front. LZ4 addresses it from its end, so earlier blocks stay valid.

use bytes::Bytes;
use lz4_flex::block;
use quorate_types::{KeyspaceId, Record, RecordRef};

use crate::bucket::HashedKey;
use crate::held::{Held, Residency, STUB_BYTES};
use crate::keyspace::Keyspace;
use crate::memory::Store;
use crate::order::Bounds;

/// Shorter values are not compressed.
const VALUE_BYTES_MIN: usize = 64;
/// A value is compressed only if that saves at least one byte in this many.
const SAVING_ONE_IN: usize = 8;
/// The numbers of the values that are added to the dictionary. They are far apart, because the first values may not be typical.
const SAMPLED: [u64; 4] = [1, 32, 1_024, 32_768];
/// The most bytes of one value in the dictionary. Each compression hashes the whole dictionary.
const SAMPLE_BYTES_MAX: usize = 2_048;
/// One step of [`Store::convert_values`] ends after about this many bytes, which takes well under a millisecond.
const STEP_BYTES: usize = 64 << 10;
/// What a bucket or a record counts as in a step, besides its values.
const VISIT_BYTES: usize = 256;

/// The compression of one keyspace on one shard.
#[derive(Debug, Default)]
pub(crate) struct Compressor {
    is_on: bool,
    dictionary: Vec<u8>,
    attempts: u64,
    /// After a switch: the bucket, and the key in it, after which values may still have the old form.
    unconverted: Option<(usize, Option<Vec<u8>>)>,
}

impl Compressor {
    /// The form in which to store a record. If that is compressed, its value is in `buffer`.
    #[inline]
    pub fn stored<'a>(&mut self, held: Held<'a>, buffer: &'a mut Vec<u8>) -> Held<'a> {
        if self.is_on && self.compress(held, buffer) {
            Held { chain: held.chain, ..held.with(buffer, Residency::Compressed) }
        } else {
            held
        }
    }

    /// Whether the slab will have the record as a checkpoint needs it, in an allocation that both can share.
    #[inline]
    pub fn is_shared(&self, held: Held<'_>) -> bool {
        held.large_value().is_some() && held.residency == Residency::Cached && !self.is_on
    }

    /// Writes the compressed value to `buffer`, and returns whether it is worth keeping.
    fn compress(&mut self, held: Held<'_>, buffer: &mut Vec<u8>) -> bool {
        let value = held.record.value.unwrap_or_default();
        if held.residency != Residency::Cached || value.len() < VALUE_BYTES_MIN || held.has_siblings() {
            return false;
        }
        buffer.resize(STUB_BYTES + block::get_maximum_output_size(value.len()), 0);
        buffer[..STUB_BYTES].copy_from_slice(&held.stub());
        let bytes = block::compress_into_with_dict(value, &mut buffer[STUB_BYTES..], &self.dictionary);
        buffer.truncate(STUB_BYTES + bytes.expect("the buffer has room for any block"));
        self.attempts += 1;
        if SAMPLED.contains(&self.attempts) {
            self.dictionary = [&value[..value.len().min(SAMPLE_BYTES_MAX)], &self.dictionary].concat();
        }
        buffer.len() <= value.len() - value.len() / SAVING_ONE_IN
    }

    /// A copy of a record with its plain value; `None` if that is on disk.
    #[expect(clippy::inline_always, reason = "a call would copy the record twice")]
    #[inline(always)]
    pub fn record(&self, held: Held<'_>) -> Option<Record> {
        let value = match held.resident() {
            // `Bytes::copy_from_slice` would take two calls into its crate instead of one.
            Some(record) => record.value.map(|value| Bytes::from(Box::<[u8]>::from(value))),
            None => Some(self.decompress(held)?.into()),
        };
        Some(Record { version: held.version(), value, expiry: held.expiry() })
    }

    /// The plain value of a record, if it is compressed.
    fn decompress(&self, held: Held<'_>) -> Option<Vec<u8>> {
        let stored = held.record.value.filter(|_| held.residency == Residency::Compressed)?;
        let value = block::decompress_with_dict(&stored[STUB_BYTES..], held.value_bytes(), &self.dictionary);
        Some(value.expect("this compressor made the block"))
    }
}

impl Keyspace {
    /// Converts the next values of one bucket. Returns the cost in bytes, or `None` if nothing is left.
    fn convert_next_values(&mut self) -> Option<usize> {
        let (from, after) = self.compressor.unconverted.take()?;
        let bucket = (from..self.buckets.len()).find(|at| self.is_in_use(*at))?;
        let (start, limit) = (after.as_deref().into(), STEP_BYTES / VISIT_BYTES);
        let (found, done) = self.ordered(bucket, Bounds::new(start, limit, STEP_BYTES));
        let cost: usize = found.iter().map(|(_, held)| VISIT_BYTES + held.value_bytes()).sum();
        let last = found.last().filter(|_| !done).map(|(hashed, _)| hashed.key.to_vec());
        let old_form = if self.compressor.is_on { Residency::Cached } else { Residency::Compressed };
        let old = found.into_iter().filter(|(_, held)| held.residency == old_form);
        let old: Vec<_> = old
            .filter_map(|(hashed, held)| {
                Some((hashed.token, hashed.key.to_vec(), self.compressor.record(held)?.value?))
            })
            .collect();
        for (token, key, value) in old {
            self.convert(HashedKey { token, key: &key }, |held| Some(held.with(&value, Residency::Cached)));
        }
        self.compressor.unconverted = Some((bucket + usize::from(done), last));
        Some(VISIT_BYTES + cost)
    }
}

impl Store {
    /// Compresses the values of these keyspaces from now on, and of no others. [`Store::convert_values`] converts those that
    /// are in memory already.
    pub fn set_compressed(&mut self, keyspaces: &[KeyspaceId]) {
        for &id in keyspaces {
            self.keyspace(id);
        }
        let is_switched = |id, keyspace: &Keyspace| keyspace.compressor.is_on != keyspaces.contains(&id);
        for Keyspace { compressor, .. } in self.keyspaces.those_mut(is_switched) {
            (compressor.is_on, compressor.unconverted) = (!compressor.is_on, Some((0, None)));
        }
    }

    /// Compresses or decompresses a few values after [`Store::set_compressed`]. Returns whether more may be left.
    pub fn convert_values(&mut self) -> bool {
        let mut spent = 0;
        for keyspace in self.keyspaces.those_mut(|_, keyspace| keyspace.compressor.unconverted.is_some()) {
            while let Some(cost) = keyspace.convert_next_values() {
                // A converted value moves, possibly behind the hand of the cache.
                self.cache.wake();
                spent += cost;
                if spent >= STEP_BYTES {
                    return true;
                }
            }
        }
        false
    }

    /// A copy of a record of `keyspace` with its plain value; `None` if that is on disk.
    #[inline]
    pub(crate) fn record_of(&self, keyspace: KeyspaceId, held: Held<'_>) -> Option<Record> {
        held.resident()
            .map(RecordRef::to_record)
            .or_else(|| self.keyspaces.get(&keyspace)?.compressor.record(held))
    }
}
