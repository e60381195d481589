//! Decides whether this replica has room for a record. A full node refuses what adds data, and takes what frees it again.
//!
//! | shortage | a write, own or a peer's | a pulled record | a proposal |
//! |---|---|---|---|
//! | the disk is [exhausted](quorate_store::disk::SpaceLevel) | refused | refused | refused |
//! | the disk is full | a value is refused | the same | the same, unless it is smaller or unchanged |
//! | … in a serial keyspace | a value is refused if the others suffice | a value is refused | taken |
//! | the disk is stalled, or its backlog is at its limit | refused | refused | refused |
//! | a value above 1 MiB has less than four times its size free | refused | refused | as on a full disk |
//! | a value does not fit into a record of the log | refused | refused | refused |
//! | [memory](super::headroom) is nearly full | taken | taken, but moves pause | a promise for a new key is refused |
//! | memory is full | a value for a new key is refused | the same, unless a purge waits for it | the same promise is refused |
//! | … with siblings | also one that adds to what can't be evicted | the same | |
//! | … in a serial keyspace | a new key, even its deletion, is refused if the others suffice | as in other keyspaces | taken |
//!
//! *The others suffice* if the other replicas are a majority with room. A write of a serial keyspace is already committed, and must
//! reach a majority. If that needs this replica, the runner has refused the requests that add data (`serial/shortage.rs`), and
//! refusing the rest would keep workers from emptying their queues.
//!
//! The decisions of transactions and the resolutions of their intents are taken on a full disk and with full memory.
//!
//! Of several shortages, the first row decides. Only a proposal differs: the two rows about its size come first, the log before
//! the disk. Checks of other kinds lie between those of disk and memory, so a write and a proposal take more than one call.
//!
//! A refusal is safe because nothing is logged before the last check. Seals and purges are refused only by an exhausted disk.
//! Truncations, drops of buckets and clock ceilings never are: they are few and small, and they are the way out.

use quorate_store::{Held, Store};
use quorate_types::intent::is_decision_key;
use quorate_types::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use quorate_types::{
    EncodedChain, KeyedRecord, KeyspaceId, Limit, Record, RecordKind, Refusal, Siblings, Timestamp, Token,
};
use quorate_wire::{CHAIN_BYTES_MAX, ChainedRecord, Proposal};

use super::headroom::Headroom;
use super::log_queue::value_bytes;
use super::memory::Memory;
use super::storage::Storage;
use crate::checks::{exhausted, has_value};
use crate::context::Context;

/// Refuses a write, of this shard or of a peer, for the state of the disk.
#[inline]
pub(super) fn check_disk(cx: &mut Context, storage: &Storage, write: &KeyedRecord) -> Result<(), Refusal> {
    storage.check_disk(cx.counters, || {
        has_value(&write.record)
            && (!cx.topology.is_serial(write.keyspace)
                || cx.peers.suffice_without(cx.config.node, cx.topology.current(), write.bucket()))
    })
}

/// Refuses a write or a pulled record whose value is too large for the free disk space or for the log.
#[inline]
pub(super) fn check_size(
    cx: &mut Context,
    storage: &Storage,
    memory: &mut Memory,
    record: &Record,
) -> Result<(), Refusal> {
    storage.check_disk_for_value(record.value.as_deref())?;
    let (bytes, limits) = (value_bytes(Some(record)), &cx.config.limits);
    let bytes_max = limits.record_bytes_max.max(limits.value_bytes_max as usize);
    if bytes <= bytes_max {
        return Ok(());
    }
    // A node with other settings, or this one before a restart, has accepted it. Only an operator can help, so it is reported.
    cx.counters.hits.add(Limit::SegmentBytes);
    memory.headroom_mut().on_oversized(cx.now.mono, bytes as u64);
    Err(if record.kind() == RecordKind::Siblings {
        Refusal::TooManySiblings { limit: Limit::SegmentBytes, max: bytes_max }
    } else {
        Refusal::ValueTooLarge { bytes: bytes as u64, bytes_max: bytes_max as u64 }
    })
}

/// Refuses a write of a new key while the index is full.
#[inline]
pub(super) fn check_memory(
    cx: &mut Context,
    store: &Store,
    memory: &Memory,
    write: &KeyedRecord,
) -> Result<(), Refusal> {
    if !memory.is_index_full() {
        return Ok(());
    }
    let may_refuse = if cx.topology.is_serial(write.keyspace) {
        // Deletions too: a queue deletes keys all the time, and the tombstones of those that were refused would fill memory.
        cx.peers.suffice_without(cx.config.node, cx.topology.current(), write.bucket())
    } else {
        write.record.value.is_some()
    };
    if may_refuse { check_needs_no_memory(cx, store, write) } else { Ok(()) }
}

/// Refuses a pulled record that there is no room for. Serial keyspaces need no exception, because no runner waits for a pull.
pub(super) fn check_pulled(
    cx: &mut Context,
    storage: &Storage,
    memory: &mut Memory,
    write: &KeyedRecord,
    chain: Option<&EncodedChain>,
) -> Result<(), Refusal> {
    storage.check_disk(cx.counters, || has_value(&write.record))?;
    check_size(cx, storage, memory, &write.record)?;
    if chain.is_some() {
        check_vote_size(cx, &write.key, Some(&write.record), chain)?;
    }
    // Moves and refills come after those checks, because they count the bytes of each record that they admit.
    let (topology, store, headroom) = (cx.topology.current(), &storage.store, memory.headroom_mut());
    let (replicas, bytes) = (topology.replicas(write.bucket()), write.bytes() as u64);
    if !replicas.contains(&cx.config.node) {
        assert!(topology.is_held_by(write.bucket(), cx.config.node), "a pulled record does not move here");
        return if headroom.admit_moved(bytes) { Ok(()) } else { Err(exhausted("room for moves")) };
    }
    // The writes of clients come first. Other replicas answer reads until the copy is complete.
    if cx.topology.active().behind.contains(write.token.partition()) && !headroom.admit_refilled(bytes) {
        return Err(exhausted("room for lost copies"));
    }
    // Only a purge frees memory, and it needs equal replicas. If a full one refused what it lacks, it would stay full.
    let by_now = Timestamp::from_parts(cx.now.wall_ms, 0);
    let enables_purge = write.record.view().dead_from().is_some_and(|from| from <= by_now)
        || (headroom.is_purge_enough() && store.is_due(write.bucket(), by_now));
    let allows_purge =
        |node: &_| cx.peers.is_alive(*node) || topology.may_purge_without(write.bucket(), *node);
    let is_awaited = enables_purge && headroom.has_room_for_purges() && replicas.iter().all(allows_purge);
    if is_awaited || !memory.is_index_full() || write.record.value.is_none() {
        return Ok(());
    }
    check_needs_no_memory(cx, store, write)
}

/// Refuses a record because memory is full, unless its key has a value here, and it adds no siblings to that.
///
/// Siblings on disk are not fetched for this. The replica that issues the dot of a write has them, and judges it in the same way.
fn check_needs_no_memory(cx: &mut Context, store: &Store, write: &KeyedRecord) -> Result<(), Refusal> {
    let KeyedRecord { keyspace, token, key, record } = write;
    check_has_value(cx, store, *keyspace, *token, key)?;
    let held = store.held(*keyspace, *token, key).and_then(Held::resident);
    let Some((before, after)) = held.and_then(|held| Some((held, held.combined(record.view())?))) else {
        return Ok(());
    };
    let [before, after] = [before, after.view()].map(|record| Siblings::of(record).values.len());
    check_siblings_stay_small(cx, before, after)
}

/// Refuses a write because memory is full, if it leaves more of a key in memory. `before` and `after` count the key's values.
pub(super) fn check_siblings_stay_small(
    cx: &mut Context,
    before: usize,
    after: usize,
) -> Result<(), Refusal> {
    // Fewer values are always taken, since resolving siblings is the way out.
    if after <= before {
        return Ok(());
    }
    cx.counters.hits.add(Limit::MemoryBytes);
    Err(Refusal::MemoryFull)
}

/// Refuses a proposal for which the log or the disk has no room.
pub(super) fn check_disk_for_proposal(
    cx: &mut Context,
    storage: &Storage,
    token: Token,
    proposal: &Proposal,
) -> Result<(), Refusal> {
    let Some(ChainedRecord { record, chain }) = &proposal.accept else {
        return storage.check_disk(cx.counters, || false);
    };
    check_vote_size(cx, &proposal.key, record.as_ref(), chain.as_ref())?;
    let needs_space = |record: &Record| {
        // A merge gives the space of the replaced value back.
        let frees_as_much = |held: Held<'_>| {
            value_bytes(Some(record)) < held.value_bytes() || held.has_value(record.view().value)
        };
        let held = storage.store.held(proposal.keyspace, token, &proposal.key);
        // In a serial keyspace this is a commit, without which nothing could be deleted there.
        let is_exempt = cx.topology.is_serial(proposal.keyspace)
            || ends_transaction(held, &proposal.key)
            || storage.store.disk_room().takes_smaller_values && held.is_some_and(frees_as_much);
        has_value(record) && !is_exempt
    };
    if let Some(record) = record
        && let Err(why) = storage.check_disk_for_value(record.value.as_deref())
        && needs_space(record)
    {
        return Err(why);
    }
    storage.check_disk(cx.counters, || record.as_ref().is_some_and(needs_space))
}

/// Whether a proposal for `key`, which has `held` here, is a decision or replaces an intent. A refusal would leave keys blocked.
fn ends_transaction(held: Option<Held<'_>>, key: &[u8]) -> bool {
    is_decision_key(key) || held.is_some_and(Held::is_unfinished)
}

/// Refuses a promise for a new key while memory is nearly full. A journal is only one key, and no queue can be emptied without it.
pub(super) fn check_memory_for_promise(
    cx: &mut Context,
    store: &Store,
    headroom: &Headroom,
    token: Token,
    proposal: &Proposal,
) -> Result<(), Refusal> {
    if !headroom.is_memory_full()
        || cx.topology.is_serial(proposal.keyspace)
        || is_decision_key(&proposal.key)
    {
        return Ok(());
    }
    check_has_value(cx, store, proposal.keyspace, token, &proposal.key)
}

/// Refuses a vote that does not fit into a record of the log, which has the key twice.
fn check_vote_size(
    cx: &Context,
    key: &[u8],
    record: Option<&Record>,
    chain: Option<&EncodedChain>,
) -> Result<(), Refusal> {
    let (value, chain) = (value_bytes(record), chain.map_or(0, |chain| chain.bytes.len()));
    let room = (cx.config.limits.record_bytes_max + KEY_BYTES_MAX).checked_sub(2 * key.len() + chain);
    match room.filter(|_| chain <= CHAIN_BYTES_MAX).map(|room| room.min(VALUE_BYTES_MAX)) {
        Some(room) if value <= room => Ok(()),
        room => Err(Refusal::ValueTooLarge { bytes: value as u64, bytes_max: room.unwrap_or(0) as u64 }),
    }
}

/// Refuses a key because memory is full, unless it has a value here.
pub(crate) fn check_has_value(
    cx: &mut Context,
    store: &Store,
    keyspace: KeyspaceId,
    token: Token,
    key: &[u8],
) -> Result<(), Refusal> {
    if store.held(keyspace, token, key).is_some_and(|it| !it.is_tombstone()) {
        return Ok(());
    }
    cx.counters.hits.add(Limit::MemoryBytes);
    Err(Refusal::MemoryFull)
}

#[cfg(test)]
mod tests;
