//! Keeps each cache within its size, by truncating it with a mark in the past.
//!
//! For example, a node holds half of the partitions of a cache of 1 GiB, and its shards report more than 512 MiB to each other. The
//! first that notices takes a sample of its records, chooses the version below which a tenth of their bytes lie, and sends that to all
//! shards of all nodes as a mark.
//!
//! This is safe because a mark is a tombstone of every key, and is kept for good. Whatever it hides, it also hides every older
//! version of that key, whether that arrives by a hint, a repair or a move. Any shard may choose any mark at any time, since the
//! larger one wins. So only the size of the cache depends on the choices here.
//! Source: docs/internals/adr/0027-a-cache-evicts-by-a-mark.md.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use quorate_membership::Placement;
use quorate_store::{CacheUsage, SampledRecord, Store};
use quorate_types::{KeyspaceId, Mono, PARTITIONS, Timestamp, TruncationMark, mutant};

use super::Job;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::cross_shard::{CachePart, CrossShardMessage, Recipient};
use crate::outcome::JobResult;
use crate::peers::Peers;
use crate::replica::LocalReplica;
use crate::replica::memory::{IndexLimit, count_partitions, index_limits};
use crate::replica::seals::before;
use crate::replica::truncation::EVICTED_AGE_MIN;
use crate::topology::ShardTopology;

/// The number of records from which ages are estimated.
pub(crate) const SAMPLE_RECORDS: usize = 1_024;
const MEASURE_EVERY: Duration = Duration::from_millis(100);
/// Each mark is sent to all shards, and makes them pass over all keys of the cache.
const MARK_EVERY_MIN: Duration = Duration::from_millis(250);
/// While partitions move, a node's part of the size is at least that of this many partitions. Otherwise a few large values on a
/// node that has just joined would evict from the whole cache.
const MOVING_PARTITIONS_MIN: usize = 256;
/// Expired values count for the size only above one part in this many of the free disk space. Their purge may wait for a node
/// that is down, and a mark is then the only way to free that space.
const EXPIRED_DISK_ONE_IN: u64 = 4;

/// The job that evicts.
#[derive(Debug, Default)]
pub(crate) struct Evictions {
    caches: BTreeMap<KeyspaceId, Cache>,
    /// When the caches are measured next, if there are any.
    due: Option<Mono>,
}

#[derive(Debug, Default)]
struct Cache {
    /// The last report of each shard of this node.
    parts: BTreeMap<usize, CachePart>,
    /// Their last sum, and its time.
    last: Option<(CachePart, Mono)>,
    /// How much was added while the last eviction was under way. The next one makes room for at least as much.
    growth_bytes: u64,
    ages: Ages,
    /// Whether the partitions of this shard's last report were counted under the current topology.
    are_partitions_counted: bool,
}

/// Measures the age of this shard's versions by the monotonic clock.
///
/// Timestamps stay ahead of the wall clock after a clock was set back, or after a restart from a high ceiling. Until the wall clock
/// reaches them, it can't tell their age.
#[derive(Debug, Default)]
struct Ages {
    /// The newest timestamp at each measurement of the last [`EVICTED_AGE_MIN`].
    recent: VecDeque<(Mono, Timestamp)>,
    /// The newest timestamp before these.
    aged: Timestamp,
}

/// The shares of a cache's bytes and of its records that must go.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Excess {
    bytes: f64,
    records: f64,
    /// Whether `bytes` is a share of all values, and not only of those that have not expired.
    counts_expired: bool,
}

impl Job for Evictions {
    fn new(_: &ShardConfig, topology: &ShardTopology) -> Evictions {
        Evictions { due: caches(topology).next().map(|_| Mono(0)), ..Evictions::default() }
    }

    fn next_timer(&self, _: &ShardTopology, _: &Peers, replica: &LocalReplica) -> Option<Mono> {
        self.due.filter(|_| !replica.is_ending())
    }

    fn poll(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        if self.next_timer(cx.topology, cx.peers, replica).is_none_or(|due| due > cx.now.mono) {
            return;
        }
        self.due = Some(cx.now.mono + MEASURE_EVERY);
        let limits = index_limits(cx, replica.store());
        for (placement, bytes_max) in caches(cx.topology) {
            let (id, store) = (placement.id(), replica.store());
            let cache = self.caches.entry(id).or_default();
            cache.ages.note(cx.now.mono, store.newest_of(id));
            // The counts are too high until the records of the last mark are freed.
            if store.cache_usage(id).is_sweeping || replica.marks.is_pending(id) {
                continue;
            }
            let own = cache.measure(cx, store, placement);
            if cache.parts.insert(cx.config.shard, own) != Some(own) {
                cx.out.cross_shard.push((Recipient::Others, CrossShardMessage::Cache(id, own)));
            }
            if let Some(all) = cache.sum(cx, own.mark)
                && let Some(excess) = cache.excess(cx, store, limits.get(&id), all, bytes_max)
                && let Some(mark) = choose_mark(cx, store, id, excess, cache.ages.aged)
            {
                replica.marks.evict(cx, &mut replica.storage, id, mark);
            }
        }
    }

    fn on_result(&mut self, cx: &mut Context, _: &mut LocalReplica, result: &JobResult) {
        if let JobResult::TopologyReplaced(_) = result {
            self.caches.retain(|id, _| !cx.topology.current().dropped().contains(id));
            self.caches.values_mut().for_each(|cache| cache.are_partitions_counted = false);
            self.due = caches(cx.topology).next().map(|_| self.due.unwrap_or(cx.now.mono));
        }
    }
}

impl Evictions {
    /// Another shard of this node has measured its part of a cache.
    pub(crate) fn on_part(&mut self, shard: usize, cache: KeyspaceId, part: CachePart) {
        self.caches.entry(cache).or_default().parts.insert(shard, part);
    }
}

/// The caches with their sizes.
fn caches(topology: &ShardTopology) -> impl Iterator<Item = (Placement<'_>, u64)> {
    topology.current().keyspaces().filter_map(|it| Some((it, it.spec().cache_bytes_max()?)))
}

impl CachePart {
    fn plus(self, other: &CachePart) -> CachePart {
        CachePart {
            mark: self.mark,
            bytes: self.bytes + other.bytes,
            expired_bytes: self.expired_bytes + other.expired_bytes,
            added_bytes: self.added_bytes + other.added_bytes,
            held: self.held + other.held,
            surplus: self.surplus + other.surplus,
        }
    }
}

impl Cache {
    /// The part of this shard.
    fn measure(&mut self, cx: &Context, store: &Store, cache: Placement<'_>) -> CachePart {
        let CacheUsage { bytes, expired_bytes, evicted_bytes, .. } = store.cache_usage(cache.id());
        let (held, surplus) = match self.parts.get(&cx.config.shard) {
            Some(last) if self.are_partitions_counted && last.surplus == 0 => (last.held, 0),
            _ => count_partitions(cx, store, cache),
        };
        self.are_partitions_counted = true;
        let (mark, added_bytes) = (store.truncation(cache.id()), bytes + expired_bytes + evicted_bytes);
        CachePart { mark, bytes, expired_bytes, added_bytes, held, surplus }
    }

    /// The part of the whole node, once all shards have measured theirs under `mark`, and unless that mark is too recent.
    fn sum(&mut self, cx: &Context, mark: Option<TruncationMark>) -> Option<CachePart> {
        if self.parts.values().filter(|part| part.mark == mark).count() < cx.config.shards {
            return None;
        }
        let all = self.parts.values().fold(CachePart { mark, ..CachePart::default() }, CachePart::plus);
        if let Some((last, at)) = self.last.filter(|(last, _)| last.mark != mark) {
            if cx.now.mono < at + MARK_EVERY_MIN {
                return None;
            }
            self.growth_bytes = all.added_bytes.saturating_sub(last.added_bytes);
        }
        self.last = Some((all, cx.now.mono));
        Some(all)
    }

    /// What must be evicted, if anything. The node's bytes in `all` are limited to its part of `bytes_max`, and the keys of this
    /// shard to their share of its memory.
    fn excess(
        &self,
        cx: &Context,
        store: &Store,
        index: Option<&IndexLimit>,
        all: CachePart,
        bytes_max: u64,
    ) -> Option<Excess> {
        let is_settled = all.surplus == 0 && cx.topology.current().is_balanced();
        let partitions =
            if is_settled { all.held } else { MOVING_PARTITIONS_MIN.max(all.held + all.surplus) };
        let own_bytes_max = bytes_max as f64 * partitions as f64 / PARTITIONS as f64;
        let free_bytes = store.disk_room().available_bytes.unwrap_or(u64::MAX);
        let counts_expired = all.expired_bytes > free_bytes / EXPIRED_DISK_ONE_IN;
        let bytes = all.bytes + if counts_expired { all.expired_bytes } else { 0 };
        let growth = self.growth_bytes as f64 / bytes.max(1) as f64;
        let excess = Excess {
            bytes: share_to_evict(bytes as f64, own_bytes_max, growth),
            records: index.map_or(0.0, |it| share_to_evict(it.bytes, it.bytes_max, growth)),
            counts_expired,
        };
        (excess.bytes > 0.0 || excess.records > 0.0).then_some(excess)
    }
}

impl Ages {
    fn note(&mut self, now: Mono, newest: Timestamp) {
        while let Some((_, aged)) = self.recent.pop_front_if(|(at, _)| *at + EVICTED_AGE_MIN <= now) {
            self.aged = aged;
        }
        self.recent.push_back((now, newest));
    }
}

/// The share of `used` that leaves a tenth of `allowed` free, or up to half if `used` grows by a larger share during an eviction.
fn share_to_evict(used: f64, allowed: f64, growth: f64) -> f64 {
    if used <= allowed {
        return 0.0;
    }
    let free = (growth * used).clamp(allowed / 10.0, allowed / 2.0);
    (used - allowed + free) / used
}

/// The mark that evicts `excess`, as far as that is old enough. `aged` is [`Ages::aged`].
fn choose_mark(
    cx: &Context,
    store: &Store,
    cache: KeyspaceId,
    excess: Excess,
    aged: Timestamp,
) -> Option<TruncationMark> {
    mutant!(cache::MarkIsNow => return Some(TruncationMark(before(cx.now, Duration::ZERO))));
    // A node whose clock is ahead could choose a mark that hides the newest writes of the other nodes.
    if cx.clock.refusal_if_ahead(cx.now, cx.peers).is_some() {
        return None;
    }
    let oldest = last_to_evict(store, cache, excess)?;
    // The wall clock decides where it can, because it also protects new writes of nodes that have not seen this shard's versions.
    let by_wall_clock = before(cx.now, EVICTED_AGE_MIN);
    let limit = if oldest.wall_ms() > cx.now.wall_ms { aged.max(by_wall_clock) } else { by_wall_clock };
    Some(TruncationMark(oldest.min(limit)))
}

/// The version up to which the records of a cache make up `excess`, estimated from samples.
fn last_to_evict(store: &Store, cache: KeyspaceId, excess: Excess) -> Option<Timestamp> {
    let all = || store.sample(cache, SAMPLE_RECORDS);
    let counted =
        || if excess.counts_expired { all() } else { store.sample_unexpired(cache, SAMPLE_RECORDS) };
    // One large value can outweigh the rest of a sample, and must not take all older records with it at once.
    let by_bytes =
        || first_where(counted(), |records, bytes| bytes >= excess.bytes || records >= 2.0 * excess.bytes);
    // The key of an expired value takes as much memory as any other.
    let by_records = || first_where(all(), |records, _| records >= excess.records);
    (excess.bytes > 0.0).then(by_bytes).max((excess.records > 0.0).then(by_records))?
}

/// The oldest version of `sample` up to which the shares of its records and of its bytes are enough.
fn first_where(mut sample: Vec<SampledRecord>, is_enough: impl Fn(f64, f64) -> bool) -> Option<Timestamp> {
    sample.sort_unstable();
    let (all_bytes, mut bytes) = (sample.iter().map(|record| record.bytes).sum::<u64>() as f64, 0);
    let found = (1..).zip(&sample).find(|(records, record): &(u32, &SampledRecord)| {
        bytes += record.bytes;
        is_enough(f64::from(*records) / sample.len() as f64, bytes as f64 / all_bytes)
    });
    found.map(|(_, record)| record.written)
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
        last_to_evict(&store, KeyspaceId(1), Excess { bytes, records, counts_expired: false }).unwrap().0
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
