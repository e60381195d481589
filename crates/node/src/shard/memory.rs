//! The shard's memory: eviction, the refusal of records that there is no room for, and the changes that a checkpoint takes.

use quorate_coordinator::{Liveness, UnstampedWrite};
use quorate_store::{Changes, MemoryLimits, Store};
use quorate_types::{KeyedRecord, KeyspaceId, Mono, Now, Refusal, Timestamp, Token};
use quorate_wire::{PROTOCOL_ORDER, PeerMessage};

use super::Shard;
use crate::config::ShardConfig;
use crate::effects::Effects;
use crate::event::LinkId;
use crate::headroom::{Fullness, Headroom, PeerRooms};

/// Cached records that eviction looks at in a tick, well under a millisecond.
const EVICTION_RECORDS: usize = 2_048;

#[derive(Debug)]
pub(super) struct MemoryState {
    /// Whether the store needs another tick.
    pub(super) has_work: bool,
    /// [`Store::is_full`] at the end of the last tick.
    is_index_full: bool,
    pub(super) own: Headroom,
    pub(super) peers: PeerRooms,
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
            peers: PeerRooms::default(),
            is_limited: false,
            applied: (0, Mono(0)),
        }
    }

    /// Whether the memory of this shard or of a peer is full.
    #[inline]
    pub(super) fn is_any_full(&self) -> bool {
        self.own.is_memory_full() || self.peers.is_any_full()
    }

    /// Tells the peers on inbound `links` how much room this shard has.
    pub(super) fn report(&mut self, links: impl Iterator<Item = LinkId>, out: &mut Effects) {
        let room = self.own.room();
        self.is_limited |= room.memory_bytes.or(room.disk_bytes).is_some();
        out.sends.extend(links.filter(|_| self.is_limited).map(|link| (link, PeerMessage::Room(room))));
    }
}

impl Shard {
    /// Sets the limits of the store's memory.
    pub fn set_memory_limits(&mut self, limits: MemoryLimits) {
        self.replica.store.set_limits(limits);
    }

    /// How full it was at the end of the last tick.
    pub fn fullness(&self) -> Fullness {
        self.replica.memory.own.fullness()
    }

    /// What has changed through [`Shard::applied_through`], for a checkpoint. End a tick afterwards: writes may have waited for this.
    pub fn take_changes(&mut self, spare: Changes) -> Changes {
        self.replica.store.take_changes(spare)
    }

    /// Evicts values, and starts the reads from disk of this tick.
    pub(super) fn maintain_store(&mut self, out: &mut Effects) {
        let (store, memory) = (&mut self.replica.store, &mut self.replica.memory);
        memory.has_work = store.evict(EVICTION_RECORDS);
        let index_bytes = store.memory().index_bytes;
        memory.is_index_full = index_bytes >= store.limits().index_bytes_max;
        if memory.own.measure_keys(store, index_bytes) {
            let links = self.links.all_inbound().filter(|(_, inbound)| inbound.protocol >= PROTOCOL_ORDER);
            memory.report(links.map(|(link, _)| link), out);
        }
        store.take_fetches(&mut out.fetches);
    }

    /// Frees the store's buffers if nothing was written for [`Changes::KEPT_FOR`].
    pub(super) fn trim_store(&mut self, now: Mono) {
        let (applied, since) = self.replica.memory.applied;
        if applied != self.counters.applied {
            self.replica.memory.applied = (self.counters.applied, now);
        } else if now.since(since) >= Changes::KEPT_FOR {
            self.replica.store.trim();
        }
    }

    /// Whether a client's write can reach its level only with a replica whose memory is full.
    #[cold]
    pub(super) fn needs_full_replica(&mut self, now: Now, write: &UnstampedWrite) -> bool {
        let (memory, links, own) = (&self.replica.memory, &self.links, self.config.node);
        self.coordinator.depends_on(now, &self.peers, write, |node| {
            let link = links.speaking_to(node, write.token.partition(), PROTOCOL_ORDER);
            if node == own {
                memory.own.is_memory_full()
            } else {
                link.is_some_and(|link| memory.peers.is_full(link))
            }
        })
    }

    /// Refuses a value for a new key while the index is full.
    #[inline]
    pub(super) fn check_room(&mut self, write: &KeyedRecord) -> Result<(), Refusal> {
        if self.replica.memory.is_index_full && write.record.value.is_some() {
            self.check_has_value(write.keyspace, write.token, &write.key)?;
        }
        Ok(())
    }

    /// Refuses a pulled record that there is no room for.
    pub(super) fn check_room_for_pulled(&mut self, now: Now, write: &KeyedRecord) -> Result<(), Refusal> {
        let (replicas, headroom) =
            (self.topology.topology().replicas(write.bucket()), &mut self.replica.memory.own);
        if !replicas.contains(&self.config.node) {
            let fits = headroom.admit_moved(write.bytes() as u64);
            return if fits { Ok(()) } else { Err(super::requests::overloaded("room for moves")) };
        }
        let by_now = Timestamp::from_parts(now.wall_ms, 0);
        let enables_purge = write.record.view().dead_from().is_some_and(|from| from <= by_now)
            || (headroom.is_purge_enough() && self.replica.store.is_due(write.bucket(), by_now));
        if enables_purge
            && headroom.has_room_for_purges()
            && replicas.iter().all(|node| self.peers.is_alive(*node))
        {
            return Ok(());
        }
        self.check_room(write)
    }

    /// Refuses a key because memory is full, unless it has a value here.
    pub(super) fn check_has_value(
        &mut self,
        keyspace: KeyspaceId,
        token: Token,
        key: &[u8],
    ) -> Result<(), Refusal> {
        if self.replica.store.held(keyspace, token, key).is_some_and(|it| !it.is_tombstone()) {
            return Ok(());
        }
        self.counters.limit_memory += 1;
        Err(Refusal::memory_full())
    }

    /// Refuses a value that the log can't take. A node with other settings, or this one before a restart, has accepted it.
    #[inline]
    pub(super) fn check_fits_log(&mut self, now: Now, write: &KeyedRecord) -> Result<(), Refusal> {
        let (record, limits) = (write.record.view(), &self.config.limits);
        let bytes_max = limits.record_bytes_max.max(limits.value_bytes_max as usize);
        let Some(bytes) = record.value.map(<[u8]>::len).filter(|bytes| *bytes > bytes_max) else {
            return Ok(());
        };
        self.counters.limit_segment_bytes += 1;
        self.replica.memory.own.on_oversized(now.mono, bytes as u64);
        Err(if record.has_siblings() {
            Refusal::too_many_siblings("half of segment_bytes", bytes_max)
        } else {
            Refusal::ValueTooLarge { bytes: bytes as u64, bytes_max: bytes_max as u64 }
        })
    }
}
