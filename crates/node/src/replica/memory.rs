//! The shard's memory: eviction, the refusal of records that there is no room for, and the changes that a checkpoint takes.

use quorate_store::{Changes, MemoryLimits, Store};
use quorate_types::{KeyedRecord, KeyspaceId, Mono, RecordKind, Refusal, Timestamp, Token};
use quorate_wire::{PROTOCOL_ORDER, PeerMessage};

use super::LocalReplica;
use super::headroom::Headroom;
use crate::checks::overloaded;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::counters::NodeCounters;
use crate::effects::Effects;
use crate::event::LinkId;

/// Cached records that eviction looks at in a tick, well under a millisecond.
const EVICTION_RECORDS: usize = 2_048;

/// How full the memory of the store is.
#[derive(Debug)]
pub(super) struct MemoryState {
    /// Whether the store needs another tick.
    pub(super) has_work: bool,
    /// [`Store::is_full`] at the end of the last tick.
    is_index_full: bool,
    pub(super) own: Headroom,

    /// Whether memory or disk ever had a limit. Until then peers need no reports.
    is_limited: bool,
    /// The records applied so far, and since when.
    applied: (u64, Mono),
}

impl MemoryState {
    pub(super) fn new(config: &ShardConfig, store: &Store) -> MemoryState {
        MemoryState {
            has_work: store.is_loading(),
            is_index_full: false,
            own: Headroom::new(config),

            is_limited: false,
            applied: (0, Mono(0)),
        }
    }

    /// Tells the peers on inbound `links` how much room this shard has.
    pub(super) fn report(&mut self, links: impl Iterator<Item = LinkId>, out: &mut Effects) {
        let room = self.own.room();
        self.is_limited |= room.memory_bytes.or(room.disk_bytes).is_some();
        out.sends.extend(links.filter(|_| self.is_limited).map(|link| (link, PeerMessage::Room(room))));
    }
}

impl LocalReplica {
    /// Sets the limits of the store's memory.
    pub(crate) fn set_memory_limits(&mut self, limits: MemoryLimits) {
        self.store.set_limits(limits);
    }

    /// What has changed since the last checkpoint began.
    pub(crate) fn take_changes(&mut self, spare: Changes) -> Changes {
        self.store.take_changes(spare)
    }

    /// Evicts values, and starts the reads from disk of this tick.
    pub(crate) fn maintain_store(&mut self, cx: &mut Context) {
        let (store, memory) = (&mut self.store, &mut self.memory);
        memory.has_work = store.evict(EVICTION_RECORDS);
        let index_bytes = store.memory().index_bytes;
        memory.is_index_full = index_bytes >= store.limits().index_bytes_max;
        if memory.own.measure_keys(store, index_bytes) {
            memory.report(cx.peers.links().answering(PROTOCOL_ORDER), cx.out);
        }
        store.take_fetches(&mut cx.out.fetches);
    }

    /// Frees the store's buffers if nothing was written for [`Changes::KEPT_FOR`].
    pub(super) fn trim_store(&mut self, counters: &NodeCounters, now: Mono) {
        let (applied, since) = self.memory.applied;
        if applied != counters.applied {
            self.memory.applied = (counters.applied, now);
        } else if now.since(since) >= Changes::KEPT_FOR {
            self.store.trim();
        }
    }

    /// Refuses a value for a new key while the index is full.
    #[inline]
    pub(super) fn check_room(&self, counters: &mut NodeCounters, write: &KeyedRecord) -> Result<(), Refusal> {
        if self.memory.is_index_full && write.record.value.is_some() {
            self.check_has_value(counters, write.keyspace, write.token, &write.key)?;
        }
        Ok(())
    }

    /// Refuses a pulled record that there is no room for.
    pub(super) fn check_room_for_pulled(
        &mut self,
        cx: &mut Context,
        write: &KeyedRecord,
    ) -> Result<(), Refusal> {
        let (replicas, headroom) = (cx.topology.current().replicas(write.bucket()), &mut self.memory.own);
        if !replicas.contains(&cx.config.node) {
            let fits = headroom.admit_moved(write.bytes() as u64);
            return if fits { Ok(()) } else { Err(overloaded("room for moves")) };
        }
        let by_now = Timestamp::from_parts(cx.now.wall_ms, 0);
        let enables_purge = write.record.view().dead_from().is_some_and(|from| from <= by_now)
            || (headroom.is_purge_enough() && self.store.is_due(write.bucket(), by_now));
        if enables_purge
            && headroom.has_room_for_purges()
            && replicas.iter().all(|node| cx.peers.is_alive(*node))
        {
            return Ok(());
        }
        self.check_room(cx.counters, write)
    }

    /// Refuses a key because memory is full, unless it has a value here.
    pub(crate) fn check_has_value(
        &self,
        counters: &mut NodeCounters,
        keyspace: KeyspaceId,
        token: Token,
        key: &[u8],
    ) -> Result<(), Refusal> {
        if self.store.held(keyspace, token, key).is_some_and(|it| !it.is_tombstone()) {
            return Ok(());
        }
        counters.limit_memory += 1;
        Err(Refusal::memory_full())
    }

    /// Refuses a value that the log can't take. A node with other settings, or this one before a restart, has accepted it.
    #[inline]
    pub(super) fn check_fits_log(&mut self, cx: &mut Context, write: &KeyedRecord) -> Result<(), Refusal> {
        let (record, limits) = (write.record.view(), &cx.config.limits);
        let bytes_max = limits.record_bytes_max.max(limits.value_bytes_max as usize);
        let Some(bytes) = record.value.map(<[u8]>::len).filter(|bytes| *bytes > bytes_max) else {
            return Ok(());
        };
        cx.counters.limit_segment_bytes += 1;
        self.memory.own.on_oversized(cx.now.mono, bytes as u64);
        Err(if record.kind() == RecordKind::Siblings {
            Refusal::too_many_siblings("half of segment_bytes", bytes_max)
        } else {
            Refusal::ValueTooLarge { bytes: bytes as u64, bytes_max: bytes_max as u64 }
        })
    }

    /// Tells the peer on an inbound link how much room this shard has.
    pub(crate) fn report_room(&mut self, cx: &mut Context, link: LinkId) {
        if cx.peers.links().inbound_speaks(link, PROTOCOL_ORDER) {
            self.memory.report([link].into_iter(), cx.out);
        }
    }

    pub(crate) fn resume_moves(&mut self) {
        self.memory.own.resume_moves();
    }
}
