//! The shard's memory: eviction, and the refusal of records that there is no room for.

use quorate_membership::Placement;
use quorate_store::disk::SpaceLevel;
use quorate_store::{Changes, Store};
use quorate_types::internal::Limit;
use quorate_types::{BucketId, KeyedRecord, KeyspaceId, Mono, RecordKind, Refusal, Timestamp, Token};
use quorate_wire::{Health, PeerMessage};

use super::compression::MemoryCompression;
use super::headroom::Headroom;
use super::storage::Storage;
use crate::checks::exhausted;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::counters::NodeCounters;
use crate::event::LinkId;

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
        self.has_work = self.compression.convert(cx.topology.current(), store);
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

    /// Refuses a value for a new key while the index is full.
    #[inline]
    pub(super) fn check_room(
        &self,
        store: &Store,
        counters: &mut NodeCounters,
        write: &KeyedRecord,
    ) -> Result<(), Refusal> {
        if self.is_index_full && write.record.value.is_some() {
            check_has_value(store, counters, write.keyspace, write.token, &write.key)?;
        }
        Ok(())
    }

    /// Refuses a pulled record that there is no room for.
    pub(super) fn check_room_for_pulled(
        &mut self,
        cx: &mut Context,
        store: &Store,
        write: &KeyedRecord,
    ) -> Result<(), Refusal> {
        let (replicas, headroom) = (cx.topology.current().replicas(write.bucket()), &mut self.headroom);
        if !replicas.contains(&cx.config.node) {
            let fits = headroom.admit_moved(write.bytes() as u64);
            return if fits { Ok(()) } else { Err(exhausted("room for moves")) };
        }
        // The writes of clients come first. Other replicas answer reads until the copy is complete.
        if cx.topology.active().behind.contains(write.token.partition())
            && !headroom.admit_refilled(write.bytes() as u64)
        {
            return Err(exhausted("room for lost copies"));
        }
        let by_now = Timestamp::from_parts(cx.now.wall_ms, 0);
        let enables_purge = write.record.view().dead_from().is_some_and(|from| from <= by_now)
            || (headroom.is_purge_enough() && store.is_due(write.bucket(), by_now));
        if enables_purge
            && headroom.has_room_for_purges()
            && replicas.iter().all(|node| {
                cx.peers.is_alive(*node) || cx.topology.current().may_purge_without(write.bucket(), *node)
            })
        {
            return Ok(());
        }
        self.check_room(store, cx.counters, write)
    }

    /// Refuses a value that the log can't take. A node with other settings, or this one before a restart, has accepted it.
    #[inline]
    pub(super) fn check_fits_log(&mut self, cx: &mut Context, write: &KeyedRecord) -> Result<(), Refusal> {
        let (record, limits) = (write.record.view(), &cx.config.limits);
        let bytes_max = limits.record_bytes_max.max(limits.value_bytes_max as usize);
        let Some(bytes) = record.value.map(<[u8]>::len).filter(|bytes| *bytes > bytes_max) else {
            return Ok(());
        };
        cx.counters.hits.add(Limit::SegmentBytes);
        self.headroom.on_oversized(cx.now.mono, bytes as u64);
        Err(if record.kind() == RecordKind::Siblings {
            Refusal::too_many_siblings("half of segment_bytes", bytes_max)
        } else {
            Refusal::ValueTooLarge { bytes: bytes as u64, bytes_max: bytes_max as u64 }
        })
    }

    /// Tells the peer on an inbound link how much room this shard has, and which members it can't reach.
    pub(crate) fn report_room(&mut self, cx: &mut Context, link: LinkId) {
        for message in self.room_message().into_iter().chain(self.health_message(cx)) {
            cx.peers.links().send(link, message, cx.out);
        }
    }

    pub(crate) fn resume_moves(&mut self) {
        self.headroom.resume_moves();
    }

    pub(crate) fn set_limits(&mut self, config: &ShardConfig) {
        self.headroom.set_limits(config);
    }

    pub(crate) fn headroom(&self) -> &Headroom {
        &self.headroom
    }

    pub(super) fn is_index_full(&self) -> bool {
        self.is_index_full
    }

    pub(super) fn has_work(&self) -> bool {
        self.has_work
    }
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

/// Refuses a key because memory is full, unless it has a value here.
pub(crate) fn check_has_value(
    store: &Store,
    counters: &mut NodeCounters,
    keyspace: KeyspaceId,
    token: Token,
    key: &[u8],
) -> Result<(), Refusal> {
    if store.held(keyspace, token, key).is_some_and(|it| !it.is_tombstone()) {
        return Ok(());
    }
    counters.hits.add(Limit::MemoryBytes);
    Err(Refusal::memory_full())
}
