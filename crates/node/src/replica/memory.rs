//! The shard's memory: eviction, and the measurements by which [`room`](super::room) refuses records.

use quorate_membership::Placement;
use quorate_store::disk::SpaceLevel;
use quorate_store::{Changes, Store, Ticket};
use quorate_types::{BucketId, KeyspaceId, Mono};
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
/// The part of that share which a cache always keeps, because evicting it would help the other keyspaces little.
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
        self.siblings.run_periodic(cx, store);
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

/// The memory that the keys of `cache` may take in this shard.
pub(crate) fn index_bytes_max(store: &Store, cache: KeyspaceId) -> f64 {
    let for_keys = store.limits().index_bytes_max as f64 * KEY_MEMORY_SHARE;
    let of_others = (store.index_bytes_needed() - store.cache_usage(cache).index_bytes) as f64;
    (for_keys - of_others).max(for_keys * KEY_MEMORY_KEPT)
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
