//! What the clients of a cache may rely on. The checker judges the first three rules, [`super::atomic`] and [`super::programs`] judge
//! them for counters and lists, and this module has the others.
//!
//! - E1: a read or a change of a majority finds no value that was replaced or deleted before it began;
//! - E2: it misses a key only if a mark is at least as new, and then says *not found*, never *deleted*;
//! - E3: with blocking read repair, a value that such a read has missed does not come back;
//! - E4: a value keeps the expiry with which it was written;
//! - E5: no mark is younger than a second;
//! - E6: after the faults, no node has more than the size of the cache.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_types::{Level, Mono, Timestamp, Version};

use super::context::Context;
use super::recorder::Key;
use super::timeline::Span;
use crate::cluster::CACHE_BYTES_MAX;
use crate::history::{Outcome, StoredRecord};
use crate::rules::{Excuse, Rule};

/// The age of E5, less what the nodes may get wrong about each other's clocks.
const MARK_AGE_MS_MIN: u64 = 900;

/// The caches of a plan, by the indexes of their keyspaces.
pub(super) struct Caches(BTreeMap<usize, Cache>);

#[derive(Default)]
struct Cache {
    /// For the time of each request, the newest timestamp that any node had so far.
    newest: Vec<(Mono, Timestamp)>,
    /// The values that were written with an expiry.
    expiring: BTreeSet<(Key, Version)>,
}

impl Caches {
    pub fn new(cx: &Context<'_>) -> Caches {
        let cache = |space| (space, Cache::default());
        Caches(cx.spaces().filter(|space| cx.plan.is_cache(*space)).map(cache).collect())
    }

    /// A request for the keyspace with this index is due.
    pub fn on_request(&mut self, cx: &Context<'_>, space: usize) {
        let Some(Cache { newest, .. }) = self.0.get_mut(&space) else { return };
        let cache = cx.plan.cluster.keyspaces[space].id();
        let shards = cx.running().flat_map(|k| cx.cluster.replica(k).shards());
        let earlier = newest.last().map_or(Timestamp(0), |(_, it)| *it);
        newest.push((cx.now(), shards.map(|shard| shard.store().newest_of(cache)).fold(earlier, Ord::max)));
    }

    /// E4 and E5, for an operation of the history that was answered just now.
    pub fn on_answer(&mut self, cx: &mut Context<'_>, op: usize) {
        let key = cx.recorder.ops[op].key.clone();
        let Some(cache) = self.0.get_mut(&key.space) else { return };
        match cx.recorder.outcome(op) {
            Some(
                &(Outcome::Written { version, expires_at_ms: Some(_), .. }
                | Outcome::Found(StoredRecord {
                    version, expires_at_ms: Some(_), expiry_version: None, ..
                })),
            ) => _ = cache.expiring.insert((key, version)),
            Some(&Outcome::Found(StoredRecord { version, expires_at_ms: None, .. }))
                if cache.expiring.contains(&(key.clone(), version)) =>
            {
                let what = format!("#{op} finds {version} without the expiry that it was written with (E4)");
                cx.fail_key(&key, what);
            }
            Some(&Outcome::NotFound { expired: Some(mark) }) if mark.is_of_mark() => {
                cx.count("read of an evicted key checked");
                cache.check_age(cx, &key, mark.timestamp);
            }
            _ => {}
        }
    }

    /// E6.
    pub fn check_sizes(&self, cx: &mut Context<'_>) {
        for &space in self.0.keys() {
            let cache = cx.plan.cluster.keyspaces[space].id();
            for k in cx.running().filter(|k| !cx.cluster.refuses_writes(*k)).collect::<Vec<_>>() {
                let shards = cx.cluster.replica(k).shards().iter();
                let bytes: u64 = shards.map(|shard| shard.store().cache_usage(cache).bytes).sum();
                if bytes > CACHE_BYTES_MAX {
                    cx.fail(format!(
                        "n{k} has {bytes} bytes of a cache of {CACHE_BYTES_MAX} after the faults (E6)"
                    ));
                }
            }
        }
    }
}

impl Cache {
    /// E5. A mark can be older than its timestamp says, because a node that restarts issues timestamps from its clock ceiling on.
    ///
    /// docs/consistency.md: "A truncation counts as a delete of every key."
    fn check_age(&self, cx: &mut Context<'_>, key: &Key, mark: Timestamp) {
        let age_ms = cx.cluster.now().wall_ms.saturating_sub(mark.wall_ms());
        let a_second_ago = self.newest.partition_point(|(then, _)| *then + Duration::from_secs(1) < cx.now());
        let is_young =
            age_ms < MARK_AGE_MS_MIN && self.newest.get(a_second_ago).is_some_and(|(_, it)| *it < mark);
        // A node has the mark of a truncation by the time that it is acknowledged, so an earlier one is not young.
        let recently = Span::new(Mono(cx.now().0.saturating_sub(1_000_000_000)), cx.now());
        let levels = [Level::One, Level::Quorum, Level::All];
        let may_be_truncation = is_young
            && cx.recorder.truncations(key.space, &levels).iter().any(|it| it.may_follow(recently.from));
        let excuses = [
            (Excuse::Truncations, may_be_truncation),
            (Excuse::WrongClocks, cx.timeline.clocks.error_ms(recently) > 0),
        ];
        if cx.must_judge(Rule::E5, excuses) && is_young {
            cx.fail_key(key, format!("what was written {age_ms} ms ago is evicted (E5)"));
        }
    }
}
