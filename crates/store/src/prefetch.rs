//! Loads what lookups will need into the CPU cache.
//!
//! A lookup is four dependent cache misses: the bucket, the tags of its table, the slot, and the record. Those of different keys
//! overlap only in a loop that does little else, so each step has its own loop.

use quorate_types::{Token, prefetch};

use crate::bucket::Bucket;
use crate::slab::Slab;

/// Further lookups of one call are not prefetched.
pub(crate) const LOOKUPS_MAX: usize = 32;
/// The processor prefetches the rest of a larger record by itself when it is read.
const RECORD_BYTES_MAX: usize = 192;

/// A key's bucket, and the records of its keyspace.
pub(crate) type Lookup<'a> = (&'a Bucket, Token, &'a Slab);

/// Prefetches the slots in the tables, and then calls `then` for each lookup.
#[inline]
pub(crate) fn tables<'a>(lookups: impl Iterator<Item = Lookup<'a>>, then: impl FnMut(Lookup<'a>)) {
    let mut all = [None; LOOKUPS_MAX];
    for (place, lookup) in all.iter_mut().zip(lookups) {
        prefetch(lookup.0);
        *place = Some(lookup);
    }
    let all = all.iter().map_while(|lookup| *lookup);
    all.clone().for_each(|(bucket, token, _)| bucket.prefetch_slot(token));
    all.for_each(then);
}

/// Prefetches the record that a lookup will probably find.
#[inline]
pub(crate) fn record((bucket, token, records): Lookup<'_>) {
    if let Some(stored) = bucket.probable_slot(token).map(|slot| records.get(slot)) {
        prefetch(&stored[..stored.len().min(RECORD_BYTES_MAX)]);
    }
}
