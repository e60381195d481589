//! Describes what a bucket contains, as digests of ranges or as a list of keys, for anti-entropy and for operators.

use quorate_store::Store;
use quorate_types::{AsOf, BucketId, Refusal};
use quorate_wire::{Outline, Outlined, ResponseBody};

use crate::checks::wrong_shard;
use crate::context::Context;

/// Most keys of one answer to a client: with the longest keys they still fit into a frame.
const KEYS_MAX: usize = 256;
/// Most bytes of keys and values in a page.
pub(crate) const PAGE_BYTES_MAX: u32 = 1 << 20;

/// What this node's replica of a bucket contains.
pub(crate) fn outline_of(
    cx: &Context,
    store: &Store,
    bucket: BucketId,
    as_of: AsOf,
    outline: &Outline,
) -> Result<ResponseBody, Refusal> {
    let BucketId { keyspace, partition } = bucket;
    let placement = cx.topology.current().keyspace(keyspace).ok_or(Refusal::UnknownKeyspace)?;
    if !cx.topology.owns(partition) {
        return Err(wrong_shard());
    }
    if !placement.is_held_by(partition, cx.config.node) {
        return Err(Refusal::NotReplica);
    }
    let outlined = outlined(store, bucket, as_of, outline, KEYS_MAX);
    Ok(ResponseBody::Outlined { purged: store.purged(keyspace, partition), outlined })
}

pub(crate) fn outlined(
    store: &Store,
    bucket: BucketId,
    as_of: AsOf,
    outline: &Outline,
    keys_max: usize,
) -> Outlined {
    match outline {
        Outline::Ranges(cut) => {
            let digests = store.outline(bucket, as_of, *cut);
            Outlined::Ranges {
                digests: digests.into_iter().map(|digest| digest.0).collect(),
                sealed: store.sealed(bucket.keyspace, bucket.partition),
            }
        }
        Outline::Keys { cut, range, after } => {
            let listing = store.listing(bucket, as_of, (*cut, *range), after.as_deref(), keys_max);
            let purged = store.purged(bucket.keyspace, bucket.partition);
            let (mut entries, mut bytes) = (listing.entries, 0);
            // Keys may have up to 32 KiB: the answer must fit into a frame.
            let fitting = entries.iter().take_while(|listed| {
                bytes += listed.key.len();
                bytes <= PAGE_BYTES_MAX as usize
            });
            let fitting = fitting.count();
            let done = listing.done && fitting == entries.len();
            entries.truncate(fitting);
            Outlined::Keys { entries, done, purged }
        }
    }
}
