//! Loads what lookups will need into the CPU cache.
//!
//! A lookup is up to five dependent cache misses: the bucket, its slice if it is split, the tags of the table, the slot, and the
//! record. Those of different keys overlap only in a loop that does little else, so each step has its own loop. That is also true
//! of prefetch instructions, because the processor waits for the translation of their addresses.

use std::hint::black_box;

use quorate_types::{Token, prefetch};

use crate::bucket::Bucket;
use crate::slab::Slab;

/// Further lookups of one call are not prefetched.
pub(crate) const LOOKUPS_MAX: usize = 32;
/// The processor prefetches the rest of a larger record by itself when it is read.
const RECORD_BYTES_MAX: usize = 160;

/// A key's bucket, and the records of its keyspace.
pub(crate) type Lookup<'a> = (&'a Bucket, Token, &'a Slab);

/// Prefetches the slots in the tables, and returns the lookups.
#[inline]
pub(crate) fn tables<'a>(lookups: impl Iterator<Item = Lookup<'a>>) -> [Option<Lookup<'a>>; LOOKUPS_MAX] {
    let mut all = [None; LOOKUPS_MAX];
    all.iter_mut().zip(lookups).for_each(|(place, lookup)| *place = Some(lookup));
    let lookups = || all.iter().map_while(Option::as_ref);
    lookups().for_each(|(bucket, ..)| prefetch(*bucket));
    lookups().filter_map(|(bucket, token, _)| bucket.slices.part(*token)).for_each(prefetch);
    let (mut slots, mut count) = ([None; LOOKUPS_MAX], 0);
    // This loads the tags without branching on them.
    for (place, (bucket, token, _)) in slots.iter_mut().zip(lookups()) {
        *place = bucket.first_slot(*token);
        count += 1;
    }
    black_box(&slots[..count]).iter().copied().flatten().for_each(prefetch);
    all
}

/// Prefetches the records that the lookups will probably find.
pub(crate) fn records(lookups: &[Option<Lookup<'_>>; LOOKUPS_MAX]) {
    let lookups = lookups.iter().map_while(Option::as_ref);
    beginnings(
        lookups.filter_map(|(bucket, token, records)| Some(records.get(bucket.probable_slot(*token)?))),
    );
}

/// Prefetches the beginnings of the first [`LOOKUPS_MAX`] records.
#[inline]
fn beginnings<'a>(records: impl Iterator<Item = &'a [u8]>) {
    let (mut all, mut count) = ([&[][..]; LOOKUPS_MAX], 0);
    for (place, record) in all.iter_mut().zip(records) {
        *place = &record[..record.len().min(RECORD_BYTES_MAX)];
        count += 1;
    }
    all[..count].iter().filter_map(|record| record.first()).for_each(prefetch);
    all[..count].iter().copied().for_each(prefetch);
}
