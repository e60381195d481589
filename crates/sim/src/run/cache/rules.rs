//! What the clients of a cache may rely on:
//!
//! - E1: a read or a change of a majority finds no value that was replaced or deleted before it began;
//! - E2: it misses a key only if it names a mark that is at least as new, and then says *not found*, never *deleted*;
//! - E3: with blocking read repair, a value that such a read has missed does not come back;
//! - E4: a value keeps the expiry with which it was written;
//! - E5: no mark is younger than a second;
//! - E6: after the faults, no node has more than the size of the cache.

use std::time::Duration;

use quorate_types::{Consistency, Mono, Now, Timestamp, Version};
use quorate_wire::ExpiryRequest;

use crate::cluster::{CACHE_BYTES_MAX, ReadRepairPolicy};
use crate::pairs::Feature;
use crate::rules::{Excuse, Rule};
use crate::run::context::Context;
use crate::run::losses::may_lose_changes;
use crate::run::recorder::Key;

/// The age of E5, less what the nodes may get wrong about each other's clocks.
const MARK_AGE_MS_MIN: u64 = 900;

/// What happens to a key, besides reads and evictions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Usage {
    /// Puts, changes and programs. It is never purged, so it has a version even if it is absent.
    Replaced,
    /// Puts, deletes and expiries.
    Deleted,
    /// Puts that set a distant expiry, or keep it.
    Expiring,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Get,
    /// An entry in a page of a range, which repairs nothing.
    Range,
    Put(ExpiryRequest),
    Delete,
    Expire,
    Change,
    Program,
    Truncate,
}

/// A request, and its reply if that was a success.
#[derive(Debug)]
pub(super) struct Operation {
    pub kind: Kind,
    pub level: Consistency,
    pub sent: Mono,
    pub seen: Option<Seen>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Seen {
    pub at: Now,
    /// The version that was written or read.
    pub version: Option<Version>,
    /// What a change has read, if its reply says so.
    #[expect(clippy::option_option, reason = "a key that was never written has no version")]
    pub based_on: Option<Option<Version>>,
    pub is_found: bool,
    pub is_deleted: bool,
    /// The index of the put whose value was found.
    pub put: Option<usize>,
    pub expires: bool,
}

impl Operation {
    /// Its reply, if that came before `later` was sent.
    fn seen_before(&self, later: &Operation) -> Option<Seen> {
        self.seen.filter(|seen| seen.at.mono < later.sent)
    }
}

/// E1 to E4.
pub(super) fn check_replies(cx: &mut Context<'_>, key: &Key, usage: Usage, operations: &[Operation]) {
    let has_all_disks = !may_lose_changes(cx, key, 0);
    let has_enough_disks = cx.must_judge(Rule::E1, [(Excuse::LostDisks, may_lose_changes(cx, key, 1))]);
    let is_monotonic = cx.plan.cluster.keyspaces[key.space].read_repair == ReadRepairPolicy::Blocking;
    let are_reads_binding =
        cx.must_judge(Rule::E3, [(Excuse::Settings, !is_monotonic), (Excuse::LostDisks, !has_all_disks)]);
    // Whether every later read of a majority must find its version or a newer one.
    let is_binding = |operation: &&Operation| match (operation.kind, operation.level) {
        (Kind::Range | Kind::Expire | Kind::Truncate, _) | (_, Consistency::One) => false,
        (Kind::Get, _) => are_reads_binding,
        (_, Consistency::Quorum) => has_all_disks,
        _ => has_enough_disks,
    };
    if has_enough_disks {
        cx.judges(key, &[Feature::Eviction]);
        cx.had(
            key,
            match usage {
                Usage::Replaced => &[Feature::Rounds, Feature::Programs],
                Usage::Deleted | Usage::Expiring => &[Feature::Expiry],
            },
        );
        if operations.iter().any(|it| it.kind == Kind::Truncate) {
            cx.had(key, &[Feature::Truncation]);
        }
    }
    let binding: Vec<&Operation> = operations.iter().filter(is_binding).collect();
    for (index, reader) in operations.iter().enumerate() {
        let Some(seen) = reader.seen else { continue };
        let is_evicted = seen.version.is_some_and(Version::is_of_mark) && reader.kind == Kind::Get;
        cx.add("read of an evicted key checked", (is_evicted && !binding.is_empty()).into());
        let put = seen.put.map(|put| &operations[put]);
        let mut of_value =
            operations.iter().filter(|it| it.seen.is_some_and(|it| it.put == seen.put)).chain(put);
        let loses_expiry = usage == Usage::Expiring
            && put.is_some()
            && !seen.expires
            && of_value.any(|it| it.seen.is_some_and(|it| it.expires));
        let wrong = if is_evicted && seen.is_deleted {
            Some("finds an evicted key deleted (E2)".to_owned())
        } else if loses_expiry {
            Some("finds a value without the expiry that it was written with (E4)".to_owned())
        } else {
            outdated(usage, reader, put, &binding)
        };
        if let Some(what) = wrong {
            return cx.fail_key(key, format!("request {index} of the key {what}: {reader:?}"));
        }
    }
}

/// E1 to E3: why `reader` must not have found what it did, which is the value of `put` if it has one.
fn outdated(
    usage: Usage,
    reader: &Operation,
    put: Option<&Operation>,
    binding: &[&Operation],
) -> Option<String> {
    let seen = reader.seen.filter(|_| reader.level != Consistency::One)?;
    let read = if matches!(reader.kind, Kind::Get | Kind::Range) { seen.version } else { seen.based_on? };
    let mut earlier = binding.iter().filter_map(|it| Some((it, it.seen_before(reader)?)));
    // A purged key has no version, or that of an older mark.
    let has_version = seen.is_found || usage != Usage::Deleted;
    let put = put.filter(|put| binding.iter().any(|it| std::ptr::eq(*it, *put)));
    let is_replaced_by = |it: &Operation| {
        matches!(it.kind, Kind::Put(_) | Kind::Delete) && put.is_some_and(|put| put.seen_before(it).is_some())
    };
    let (newer, _) = earlier.find(|(it, its)| (has_version && its.version > read) || is_replaced_by(it))?;
    let rule = match newer.kind {
        Kind::Get => "E3",
        _ if seen.is_found || reader.kind != Kind::Get => "E1",
        _ => "E2",
    };
    Some(format!("misses {newer:?} ({rule})"))
}

/// E5. `newest` has the newest timestamp that a node had in the cache, at each time of a request.
///
/// A mark can be older than its timestamp says, because a node that restarts issues timestamps from its clock ceiling on.
pub(super) fn check_age(
    cx: &mut Context<'_>,
    key: &Key,
    operations: &[Operation],
    newest: &[(Mono, Timestamp)],
) {
    for Seen { at, version, .. } in operations.iter().filter_map(|it| it.seen) {
        let Some(mark) = version.filter(|version| version.is_of_mark()) else { continue };
        let age_ms = at.wall_ms.saturating_sub(mark.timestamp.wall_ms());
        let a_second_ago = newest.partition_point(|(then, _)| *then + Duration::from_secs(1) < at.mono);
        if age_ms < MARK_AGE_MS_MIN && newest.get(a_second_ago).is_some_and(|(_, it)| *it < mark.timestamp) {
            return cx.fail_key(key, format!("what was written {age_ms} ms ago is evicted (E5)"));
        }
    }
}

/// E6.
pub(super) fn check_size(cx: &mut Context<'_>, space: usize) {
    let cache = cx.plan.cluster.keyspaces[space].id();
    for k in cx.running().filter(|k| !cx.cluster.refuses_writes(*k)).collect::<Vec<_>>() {
        let shards = cx.cluster.replica(k).shards().iter();
        let bytes: u64 = shards.map(|shard| shard.store().cache_usage(cache).bytes).sum();
        if bytes > CACHE_BYTES_MAX {
            cx.fail(format!("n{k} has {bytes} bytes of a cache of {CACHE_BYTES_MAX} after the faults (E6)"));
        }
    }
}
