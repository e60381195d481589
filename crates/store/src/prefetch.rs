//! Loads what lookups will need into the CPU cache.
//!
//! A lookup is three dependent cache misses: bucket, table, record. Those of different keys overlap only in a loop that does
//! little else, so each level has its own.

use std::hint::black_box;

use quorate_types::Token;

use crate::bucket::Bucket;
use crate::slab::Slab;

/// Further lookups of one call are not prefetched.
pub(crate) const LOOKUPS_MAX: usize = 32;

/// A key's bucket, and the records of its keyspace.
pub(crate) type Lookup<'a> = (&'a Bucket, Token, &'a Slab);

/// Prefetches the entries of the tables, and returns the records that they probably lead to.
pub(crate) fn tables<'a>(lookups: impl Iterator<Item = Lookup<'a>>) -> [Option<&'a [u8]>; LOOKUPS_MAX] {
    let mut all = [None; LOOKUPS_MAX];
    all.iter_mut().zip(lookups).for_each(|(place, lookup)| *place = Some(lookup));
    black_box(all.iter().flatten().fold(0, |sum, (bucket, ..)| sum ^ bucket.len()));
    let slots = all.map(|lookup| lookup.and_then(|(bucket, token, _)| bucket.probable_slot(token)));
    std::array::from_fn(|at| Some(all[at]?.2.get(slots[at]?)))
}

/// Prefetches the first two cache lines of each record, and its last.
pub(crate) fn records(records: &[Option<&[u8]>]) {
    let touch = |stored: &[u8]| stored[0] ^ stored[64.min(stored.len() - 1)] ^ stored[stored.len() - 1];
    black_box(records.iter().flatten().fold(0, |sum, stored| sum ^ touch(stored)));
}
