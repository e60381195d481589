//! The shard's memory: eviction, and the measurements by which [`room`](super::room) refuses records.

use std::collections::BTreeMap;

use quorate_membership::Placement;
use quorate_store::disk::SpaceLevel;
use quorate_store::{Changes, Store, Ticket};
use quorate_types::{BucketId, Evict, KeyspaceId, Mono};
use quorate_wire::{Health, PeerMessage};

use super::compression::MemoryCompression;
use super::headroom::Headroom;
use super::sibling_eviction::SiblingEviction;
use super::storage::Storage;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::event::LinkId;

/// The share of the memory for keys from which caches make room. Moves pause and new keys are refused at larger ones.
const KEY_MEMORY_SHARE: f64 = 0.7;
/// The part of that share which all caches together always keep, because evicting it would help the other keyspaces little.
const KEY_MEMORY_KEPT: f64 = 0.1;

/// Cached records that eviction looks at in a tick, well under a millisecond.
const EVICTION_RECORDS: usize = 2_048;

/// How full the memory of the store is.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Memory {
    /// Whether the store needs another tick.
    has_work: bool,
    /// [`Store::is_full`] at the end of the last tick.
    is_index_full: bool,
    /// Whether the disk refused values at that time.
    is_disk_full: bool,
    headroom: Headroom,
    compression: MemoryCompression,
    siblings: SiblingEviction,
    /// Whether the store has the ordered indexes that the topology asks for, and no others.
    are_indexes_current: bool,
    /// Whether memory or disk ever had a limit. Until then peers need no reports.
    is_limited: bool,
    /// The records applied so far, and since when.
    applied: (u64, Mono),
}

impl Memory {
    pub(super) fn new(config: &ShardConfig, store: &Store) -> Memory {
        Memory {
            has_work: store.is_loading(),
            is_index_full: false,
            is_disk_full: false,
            headroom: Headroom::new(config),
            compression: MemoryCompression::default(),
            siblings: SiblingEviction::default(),
            are_indexes_current: false,
            is_limited: false,
            applied: (0, Mono(0)),
        }
    }

    /// The message that tells peers how much room this shard has. None is needed before the room was first limited.
    fn room_message(&mut self) -> Option<PeerMessage> {
        let room = self.headroom.room();
        self.is_limited |= room.memory_bytes.or(room.disk_bytes).is_some();
        self.is_limited.then_some(PeerMessage::Room(room))
    }

    /// The message by which peers choose the runners and the replicas of serial keyspaces, if there are any.
    fn health_message(&self, cx: &Context) -> Option<PeerMessage> {
        cx.topology.has_serial().then(|| {
            let mut health = Health::new(cx.peers.down().collect());
            health.is_disk_full = self.is_disk_full;
            PeerMessage::Health(health)
        })
    }

    pub(super) fn on_new_epoch(&mut self) {
        self.compression.on_new_epoch();
        self.are_indexes_current = false;
    }

    /// Converts and evicts values, builds or frees ordered indexes, and starts the reads from disk of this tick.
    pub(crate) fn maintain_store(&mut self, cx: &mut Context, storage: &mut Storage) {
        let store = &mut storage.store;
        self.has_work = self.compression.convert(cx.topology.current(), store) | self.siblings.step(store);
        if !self.are_indexes_current {
            let ordered = cx.topology.current().keyspaces().filter(|keyspace| keyspace.spec().is_ordered());
            store.set_ordered(&ordered.map(Placement::id).collect::<Vec<_>>());
            self.are_indexes_current = !store.continue_indexing();
        }
        self.has_work |= !self.are_indexes_current | store.evict(EVICTION_RECORDS);
        let index_bytes = store.memory().index_bytes;
        self.is_index_full = index_bytes >= store.limits().index_bytes_max;
        if self.headroom.measure_keys(store, index_bytes)
            && let Some(message) = self.room_message()
        {
            cx.peers.links().send_inbound(&message, cx.out);
        }
        // Two full replicas refuse serial values until each knows that the other is full, so this does not wait for a ping.
        let is_disk_full = store.disk_room().level >= SpaceLevel::Full;
        if std::mem::replace(&mut self.is_disk_full, is_disk_full) != is_disk_full
            && let Some(message) = self.health_message(cx)
        {
            cx.peers.links().send_inbound(&message, cx.out);
        }
        store.take_fetches(&mut cx.out.fetches);
    }

    /// Frees the store's buffers if nothing was written for [`Changes::KEPT_FOR`], and measures the free room.
    pub(super) fn run_periodic(&mut self, cx: &Context, store: &mut Store) {
        self.compression.run_periodic();
        self.siblings.run_periodic(cx);
        store.set_time(cx.now.wall_ms);
        let (applied, since) = self.applied;
        if applied != cx.counters.applied {
            self.applied = (cx.counters.applied, cx.now.mono);
        } else if cx.now.mono.since(since) >= Changes::KEPT_FOR {
            store.trim();
        }
        let lost = cx.topology.current().members().iter().filter(|member| member.state.is_lost());
        self.headroom.measure(cx.now, store, lost.count());
    }

    pub(super) fn on_fetched(&mut self, ticket: Ticket) {
        self.siblings.on_fetched(ticket);
    }

    /// Tells the peer on an inbound link how much room this shard has, and which members it can't reach.
    pub(crate) fn report_room(&mut self, cx: &mut Context, link: LinkId) {
        for message in self.room_message().into_iter().chain(self.health_message(cx)) {
            cx.peers.links().send(link, message, cx.out);
        }
    }

    pub(crate) fn headroom(&self) -> &Headroom {
        &self.headroom
    }

    pub(crate) fn headroom_mut(&mut self) -> &mut Headroom {
        &mut self.headroom
    }

    pub(super) fn is_index_full(&self) -> bool {
        self.is_index_full
    }

    pub(super) fn has_work(&self) -> bool {
        self.has_work
    }
}

/// The memory that the keys of a keyspace which evicts take in this shard, and may take.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IndexLimit {
    pub(crate) bytes: f64,
    pub(crate) bytes_max: f64,
}

/// Divides the memory for keys among the keyspaces that evict. Those with the most that may be evicted give way first.
///
/// The deleted keys of a serial keyspace don't count, since its evictions only add to them.
pub(crate) fn index_limits(cx: &Context, store: &Store) -> BTreeMap<KeyspaceId, IndexLimit> {
    let for_keys = store.limits().index_bytes_max as f64 * KEY_MEMORY_SHARE;
    let (mut left, mut evicting) = (for_keys - store.index_bytes_needed() as f64, Vec::new());
    for (id, live_bytes) in store.live_index_bytes(cx.now.wall_ms) {
        let Some(spec) = cx.topology.current().keyspace(id).map(Placement::spec) else { continue };
        let all_bytes = store.cache_usage(id).index_bytes as f64;
        let (bytes, evictable_share) = match spec.policy.evict {
            _ if spec.is_cache() => (all_bytes, 1.0),
            _ if !spec.evicts_at_quota() => continue,
            Evict::Expiring => (
                live_bytes as f64,
                store.expiring_counts(id)[1] as f64 / store.live_counts(id)[1].max(1) as f64,
            ),
            _ => (live_bytes as f64, 1.0),
        };
        let kept_bytes = bytes * (1.0 - evictable_share);
        left += all_bytes - kept_bytes;
        evicting.push((id, bytes, kept_bytes));
    }
    let evictable = evicting.iter().map(|(_, bytes, kept_bytes)| bytes - kept_bytes).collect();
    let level = fair_level(evictable, left.max(for_keys * KEY_MEMORY_KEPT));
    evicting
        .into_iter()
        .map(|(id, bytes, kept)| (id, IndexLimit { bytes, bytes_max: kept + level }))
        .collect()
}

/// The most that each may have, so that all `sizes` fit into `room`. The largest may take whatever is left.
fn fair_level(mut sizes: Vec<f64>, mut room: f64) -> f64 {
    sizes.sort_by(f64::total_cmp);
    let mut level = room;
    for (others, size) in (0..sizes.len()).rev().zip(sizes) {
        level = room / (others + 1) as f64;
        if size >= level {
            break;
        }
        room -= size;
    }
    level
}

/// The partitions of a keyspace of which this shard is a replica, and the others of which it has records.
pub(crate) fn count_partitions(cx: &Context, store: &Store, keyspace: Placement<'_>) -> (usize, usize) {
    let (mut held, mut surplus) = (0, 0);
    for partition in cx.topology.partitions() {
        if keyspace.is_held_by(partition, cx.config.node) {
            held += 1;
        } else if store.records_in(BucketId { keyspace: keyspace.id(), partition }) > 0 {
            surplus += 1;
        }
    }
    (held, surplus)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_keyspaces_give_way_until_all_fit() {
        let levels = [vec![100.0; 16], vec![10.0, 900.0, 30.0, 500.0], vec![10.0, 30.0], vec![]];
        assert_eq!(levels.map(|sizes| fair_level(sizes, 800.0) as u64), [50, 380, 790, 800]);
    }
}
