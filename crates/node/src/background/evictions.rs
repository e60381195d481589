//! Keeps each cache within its size, by truncating it with a mark in the past.
//!
//! For example, a shard holds a quarter of the partitions of a cache of 1 GiB, and finds that it has more than 256 MiB. It takes a
//! sample of its records, chooses the version below which a tenth of their bytes lie, and sends that to all shards as a mark.
//!
//! This is safe because a mark is a tombstone of every key, and is kept for good. Whatever it hides, it also hides every older
//! version of that key, on whichever way that arrives. Any shard may choose any mark at any time, since the larger one wins. So
//! only the size of the cache depends on the choices here. Source: docs/internals/adr/0027-a-cache-evicts-by-a-mark.md.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_membership::Placement;
use quorate_store::Store;
use quorate_store::internal::{CacheUsage, SampledRecord};
use quorate_types::{BucketId, KeyspaceId, Mono, PARTITIONS, Timestamp, TruncationMark, mutant};

use super::Job;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::outcome::JobResult;
use crate::peers::Peers;
use crate::replica::LocalReplica;
use crate::replica::seals::before;
use crate::replica::truncation::EVICTED_AGE_MIN;
use crate::topology::ShardTopology;

/// The records from which ages are estimated.
pub(crate) const SAMPLE_RECORDS: usize = 1_024;
/// Each mark is sent to all shards, and makes them pass over all keys of the cache.
const MARK_EVERY_MIN: Duration = Duration::from_millis(250);
/// The share of the memory for keys from which caches make room. Moves pause and new keys are refused at larger ones.
const KEY_MEMORY_SHARE: f64 = 0.7;
/// A cache keeps so much of that share, because evicting the rest would help the other keyspaces little.
const KEY_MEMORY_KEPT: f64 = 0.1;
/// While partitions move, a shard counts at least so many. With fewer, a few large values would evict from the whole cache.
const MOVING_PARTITIONS_MIN: usize = 64;

/// The job that evicts.
#[derive(Debug, Default)]
pub(crate) struct Evictions {
    measured: BTreeMap<KeyspaceId, Measurement>,
}

/// The last look at a cache.
#[derive(Clone, Copy, Debug, Default)]
struct Measurement {
    at: Mono,
    mark: Option<TruncationMark>,
    /// The bytes that it would have without evictions.
    added_bytes: u64,
    /// How much was added while the last eviction was under way. The next one makes room for at least as much.
    growth_bytes: u64,
}

/// The shares of a cache's bytes and of its records that must go.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Excess {
    bytes: f64,
    records: f64,
}

impl Job for Evictions {
    fn new(_: &ShardConfig, _: &ShardTopology) -> Evictions {
        Evictions::default()
    }

    fn next_timer(&self, _: &ShardTopology, _: &Peers, _: &LocalReplica) -> Option<Mono> {
        None
    }

    fn poll(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        let topology = cx.topology;
        self.measured.retain(|id, _| topology.is_cache(*id));
        // The counts are too high until the records of the last mark are freed.
        if replica.store().is_loading() || replica.store().is_sweeping() || replica.is_ending() {
            return;
        }
        for cache in topology.current().keyspaces() {
            if let Some(bytes_max) = cache.spec().options.cache_bytes_max
                && !replica.marks.is_pending(cache.id())
                && let Some(growth_bytes) = self.measure(cx.now.mono, replica.store(), cache.id())
                && let Some(excess) = excess(cx, replica.store(), cache, bytes_max, growth_bytes)
                && let Some(mark) = choose_mark(cx, replica.store(), cache.id(), excess)
            {
                replica.marks.evict(cx, &mut replica.storage, cache.id(), mark);
            }
        }
    }

    fn on_result(&mut self, _: &mut Context, _: &mut LocalReplica, _: &JobResult) {}
}

impl Evictions {
    /// Returns the growth during the last eviction, or `None` if that one was too recent for another.
    fn measure(&mut self, now: Mono, store: &Store, cache: KeyspaceId) -> Option<u64> {
        let (usage, mark) = (store.cache_usage(cache), store.truncation(cache));
        let added_bytes = usage.bytes + usage.evicted_bytes;
        let last =
            self.measured.entry(cache).or_insert(Measurement { at: now, mark, added_bytes, growth_bytes: 0 });
        if mark != last.mark {
            if now < last.at + MARK_EVERY_MIN {
                return None;
            }
            last.growth_bytes = added_bytes.saturating_sub(last.added_bytes);
        }
        *last = Measurement { at: now, mark, added_bytes, ..*last };
        Some(last.growth_bytes)
    }
}

/// What must go of a cache, if it has too many bytes or its keys take too much memory.
fn excess(
    cx: &Context,
    store: &Store,
    cache: Placement<'_>,
    bytes_max: u64,
    growth_bytes: u64,
) -> Option<Excess> {
    let CacheUsage { bytes, index_bytes, .. } = store.cache_usage(cache.id());
    let growth = growth_bytes as f64 / bytes.max(1) as f64;
    let for_keys = store.limits().index_bytes_max as f64 * KEY_MEMORY_SHARE;
    let of_others = (store.index_bytes_needed() - index_bytes) as f64;
    let index_bytes_max = (for_keys - of_others).max(for_keys * KEY_MEMORY_KEPT);
    let own_bytes_max = bytes_max as f64 * counted_partitions(cx, store, cache) as f64 / PARTITIONS as f64;
    let excess = Excess {
        bytes: share_to_evict(bytes as f64, own_bytes_max, growth),
        records: share_to_evict(index_bytes as f64, index_bytes_max, growth),
    };
    (excess.bytes > 0.0 || excess.records > 0.0).then_some(excess)
}

/// The partitions for which this shard may use their part of a cache's size: those that it holds, or has not dropped yet.
fn counted_partitions(cx: &Context, store: &Store, cache: Placement<'_>) -> usize {
    let (mut held, mut surplus) = (0, 0);
    for partition in cx.topology.partitions() {
        if cache.is_held_by(partition, cx.config.node) {
            held += 1;
        } else if store.records_in(BucketId { keyspace: cache.id(), partition }) > 0 {
            surplus += 1;
        }
    }
    let is_settled = surplus == 0 && cx.topology.current().is_balanced();
    if is_settled { held } else { MOVING_PARTITIONS_MIN.max(held + surplus) }
}

/// The share of `used` that leaves a tenth of `allowed` free, or up to half if `used` grows by a larger share during an eviction.
fn share_to_evict(used: f64, allowed: f64, growth: f64) -> f64 {
    if used <= allowed {
        return 0.0;
    }
    let free = (growth * used).clamp(allowed / 10.0, allowed / 2.0);
    (used - allowed + free) / used
}

fn choose_mark(cx: &Context, store: &Store, cache: KeyspaceId, excess: Excess) -> Option<TruncationMark> {
    mutant!(cache::MarkIsNow => return Some(TruncationMark(before(cx.now, Duration::ZERO))));
    // Its newest versions may be far ahead of those of the other nodes.
    if cx.clock.refusal_if_ahead(cx.now, cx.peers).is_some() {
        return None;
    }
    let oldest = last_to_evict(store.sample(cache, SAMPLE_RECORDS), excess)?;
    // If even the oldest versions are so far ahead, the clock was set back and can't tell their age.
    let is_age_known = oldest.wall_ms() <= cx.now.wall_ms.saturating_add(cx.clock.skew_max_ms());
    Some(TruncationMark(if is_age_known { oldest.min(before(cx.now, EVICTED_AGE_MIN)) } else { oldest }))
}

/// The version up to which the records of `sample` make up `excess`.
fn last_to_evict(mut sample: Vec<SampledRecord>, excess: Excess) -> Option<Timestamp> {
    sample.sort_unstable();
    let (all_bytes, mut bytes) = (sample.iter().map(|record| record.bytes).sum::<u64>() as f64, 0);
    let all_records = sample.len() as f64;
    let is_enough = |(records, record): &(u32, &SampledRecord)| {
        bytes += record.bytes;
        let share = f64::from(*records) / all_records;
        // One large value can outweigh the rest of a sample, and must not take all older records with it at once.
        share >= excess.records && (bytes as f64 >= excess.bytes * all_bytes || share >= 2.0 * excess.bytes)
    };
    (1..).zip(&sample).find(is_enough).map(|(_, record)| record.written)
}

#[cfg(test)]
mod tests {
    use quorate_store::StoreConfig;
    use quorate_types::{NodeId, Record, Token, Version};

    use super::*;

    /// The mark for records that were written at the times 1, 2 and so on, with values of these sizes.
    fn mark_for(sizes: &[usize], bytes: f64, records: f64) -> u64 {
        let mut store = Store::new(StoreConfig { hash_seed: 0, shard: 0, shards: 1 });
        for (time, size) in (1_u64..).zip(sizes) {
            let record = Record::put(Version::new(Timestamp(time), NodeId(1)), vec![0; size - 8], None);
            let key = time.to_be_bytes();
            let _ = store.apply(KeyspaceId(1), Token::of(&key, 0), &key, &record);
        }
        last_to_evict(store.sample(KeyspaceId(1), SAMPLE_RECORDS), Excess { bytes, records }).unwrap().0
    }

    #[test]
    fn the_mark_frees_the_wanted_share_of_bytes_and_of_records() {
        assert_eq!(mark_for(&[100; 80], 0.25, 0.0), 20);
        assert_eq!(mark_for(&[100; 80], 0.25, 0.5), 40);
        assert_eq!(mark_for(&[[700; 10].as_slice(), &[100; 70]].concat(), 0.25, 0.0), 5);
    }

    #[test]
    fn one_large_new_value_does_not_empty_the_cache_at_once() {
        assert_eq!(mark_for(&[[100; 79].as_slice(), &[1 << 20]].concat(), 0.125, 0.0), 20);
    }

    #[test]
    fn an_eviction_frees_between_a_tenth_and_half_of_the_size_as_the_writes_demand() {
        let left = |growth| (125.0 * (1.0 - share_to_evict(125.0, 100.0, growth))).round() as u64;
        assert_eq!([0.0, 0.2, 3.0].map(left), [90, 75, 50]);
        assert!(share_to_evict(100.0, 100.0, 3.0) <= 0.0);
    }
}
