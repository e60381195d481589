//! What a driver can read and set between ticks.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_membership::Placement;
use quorate_store::disk::DiskRoom;
use quorate_store::{Changes, LostValue, MemoryLimits, Store, Totals};
use quorate_types::{Hits, KeyspaceId, Mono, NodeId, Now, PartitionId, Timestamp, mutant};
use quorate_wire::{CacheFigures, GossipRow, IntentCounts, KeyspaceStatus, PeerMessage, RepairView};

use super::{Shard, Shared};
use crate::background::evictions::SAMPLE_RECORDS;
use crate::config::ShardConfig;
use crate::counters::NodeCounters;
use crate::cross_shard::{ActiveTopology, CrossShardMessage, Recipient};
use crate::delays::KnownDelays;
use crate::effects::Effects;
use crate::event::Drain;
use crate::outcome::JobResult;
use crate::peers::protocol::Protocol;
use crate::replica::headroom::Fullness;
use crate::replica::log_waits::LogWait;
use crate::status::{Queue, ShardStatus};
use crate::timers::mono_at;
use crate::watches::WatchLoad;

impl Shard {
    /// The store: for checkpoints, digests and tests.
    pub fn store(&self) -> &Store {
        self.replica.store()
    }

    /// The last log record that is applied to the store, with all before it: what a checkpoint started now covers.
    pub fn applied_through(&self) -> u64 {
        self.replica.log().applied_through()
    }

    /// Whether every record that was handed to the log is durable and in the store.
    pub fn has_applied_log(&self) -> bool {
        self.replica.log().len() == 0 && self.replica.votes.store_due().is_none()
    }

    /// Whether the driver need not start a sync after this tick, because nobody waits for the records that are not durable. It
    /// must still append them, and report them if another sync makes them durable.
    #[inline]
    pub fn is_sync_deferred(&self) -> bool {
        self.replica.is_sync_deferred()
    }

    /// The highest clock ceiling handed to the log: a checkpoint must contain at least this.
    pub fn clock_ceiling(&self) -> Timestamp {
        self.shared.clock.ceiling()
    }

    /// Whether the shard is draining and has no client request, no forward and no unsaved hint in flight; with
    /// [`Drain::All`], no log record either.
    pub fn quiescent(&self) -> bool {
        let clients_idle = self.requests.is_idle()
            && self.forwards.is_idle()
            && self.serial.is_idle()
            && self.deferred.is_empty()
            && self.replica.backlog.all_hints() == 0;
        match self.replica.draining() {
            None => false,
            Some(Drain::Clients) => clients_idle,
            Some(Drain::All) => clients_idle && self.replica.is_idle(),
        }
    }

    /// Sets the protocol that `peer` spoke before this process started. It counts until a link to that peer is up.
    pub fn restore_protocol(&mut self, peer: NodeId, protocol: u16) {
        self.shared.peers.restore_protocol(peer, Protocol(protocol));
    }

    /// The nodes of other data centres that have not acknowledged writes which this shard has answered, each with a time that
    /// none of these answers precedes. A node may be named several times. Writes whose hints were dropped are not included.
    pub fn unacknowledged(&self, now: Now) -> impl Iterator<Item = (NodeId, Mono)> {
        let Shared { topology, peers, clock, .. } = &self.shared;
        let all = || self.jobs.lag.unacknowledged(now, clock.skew_max_ms(), topology, peers);
        topology.current().has_datacenters().then(all).into_iter().flatten()
    }

    /// The time up to which deletions may be sealed, and so purged, in any partition of the cluster.
    pub fn sealed_through(&mut self, now: Now) -> Mono {
        // The version of a deletion comes from a clock that may be behind.
        let sealed_ms = self.replica.seals.latest().wall_ms() + self.shared.clock.skew_max_ms();
        mono_at(self.shared.observe_time(now), sealed_ms)
    }

    /// Writes that wait for a clock ceiling.
    pub fn parked(&self) -> usize {
        self.requests.parked()
    }

    /// The status at `now`.
    pub fn status(&self, now: Now) -> ShardStatus {
        let peers = self.shared.peers.detector().views().map(|mut view| {
            view.in_flight = self.shared.peers.links().in_flight(view.node);
            view
        });
        let (store, topology) = (self.replica.store(), self.shared.topology.current());
        let is_of_stand_in = |id: KeyspaceId| topology.keyspace(id.for_stand_ins()).is_some();
        let of_stand_in = store.stats().filter(|(id, _)| is_of_stand_in(*id));
        ShardStatus {
            keyspaces: self.keyspace_statuses(now),
            values_expired: store.values_expired(),
            stand_in_records: of_stand_in.map(|(_, totals)| totals.keys + totals.tombstones).sum(),
            surplus_buckets: self.jobs.surplus_buckets.len() as u64,
            peers: peers.collect(),
            hints: self.jobs.hints.handoff().backlogs().collect(),
            hints_pending: self.replica.backlog.all_hints(),
            replication_lag: self.replication_lag(now),
            in_flight: self.requests.coordinator().in_flight(),
            blocked: self.serial.blocked() as u64,
            log_pending: self.replica.log().len() as u64,
            sessions: self.requests.sessions().len() as u64,
            watches: self.watch_load(),
            watch_streams: self.replica.streams.len() as u64,
            watch_streams_bytes: self.replica.streams.bytes() as u64,
            log_failed: self.replica.log().has_failed(),
            counters: self
                .counters()
                .entries()
                .chain(self.requests.coordinator().counters().entries())
                .chain(self.limit_hits().entries())
                .collect(),
        }
    }

    fn keyspace_statuses(&self, now: Now) -> BTreeMap<KeyspaceId, KeyspaceStatus> {
        let store = self.replica.store();
        let counts: [BTreeMap<_, _>; 3] =
            [store.expiring().collect(), store.expired(now.wall_ms).collect(), store.reserved().collect()];
        let mut statuses = BTreeMap::new();
        for spec in self.shared.topology.current().keyspaces().map(Placement::spec) {
            let Totals { keys, tombstones, bytes, .. } = store.totals(spec.id);
            let [expiring, expired, reserved] = counts.each_ref().map(|it| *it.get(&spec.id).unwrap_or(&0));
            let mut status =
                KeyspaceStatus { keys, tombstones, bytes, expiring, expired, ..Default::default() };
            status.reserved = if spec.is_serial() { reserved } else { 0 };
            if let Some(bytes_max) = spec.cache_bytes_max() {
                status.cache = Some(CacheFigures { bytes_max, ..self.cache_figures(now, spec.id) });
                status.evicted_keys = Some(store.cache_usage(spec.id).evicted_keys);
            }
            self.jobs.quotas.report(spec, &mut status);
            self.serial.report(now.mono, spec, &mut status);
            statuses.insert(spec.id, status);
        }
        statuses
    }

    fn cache_figures(&self, now: Now, cache: KeyspaceId) -> CacheFigures {
        let oldest = self.replica.store().sample(cache, SAMPLE_RECORDS).into_iter().min();
        CacheFigures {
            oldest_age_ms: oldest.map_or(0, |record| now.wall_ms.saturating_sub(record.written.wall_ms())),
            expired_bytes: self.replica.store().cache_usage(cache).expired_bytes,
            ..self.requests.coordinator().cache_reads(cache)
        }
    }

    /// For each other data centre with copies, how far it is behind the writes that this shard has coordinated.
    pub fn replication_lag(&self, now: Now) -> Vec<(String, Duration)> {
        self.jobs.lag.by_datacenter(self.corrected_time(now), &self.shared.topology, &self.shared.peers)
    }

    /// Starts no transaction that may write for `pause` from now, but for at most five seconds. Zero ends an earlier pause.
    ///
    /// If no shard of any node has an unfinished one before the snapshots of a backup, and each has applied as many after them as
    /// before, the snapshots have no part of a transaction.
    pub fn pause_transactions(&mut self, now: Now, pause: Duration) -> IntentCounts {
        const PAUSE_MAX: Duration = Duration::from_secs(5);
        mutant!(transactions::BackupHasHalf => return IntentCounts::default());
        self.requests.pause_transactions(now.mono, None, pause.min(PAUSE_MAX));
        let (store, topology) = (self.replica.store(), self.shared.topology.current());
        if !topology.has_transactions() {
            return IntentCounts::default();
        }
        let keyspaces = topology.keyspaces().filter(|it| it.spec().takes_transactions());
        let unfinished: usize = keyspaces.map(|it| self.requests.unfinished_in(store, it.id())).sum();
        IntentCounts {
            // A partition that is not loaded yet may have intents.
            unfinished: unfinished as u64 + u64::from(store.is_loading()),
            stuck: self.stuck_intents(now.mono).count() as u64,
            applied: store.unfinished_applied(),
        }
    }

    /// The keys whose intents have stayed for ten seconds, although this replica has tried to finish their transactions.
    pub fn stuck_intents(&self, now: Mono) -> impl Iterator<Item = (KeyspaceId, &[u8])> {
        self.jobs.unfinished.stuck(now)
    }

    /// The watches that it serves.
    pub fn watch_load(&self) -> WatchLoad {
        self.watches.load()
    }

    /// Answers the waiting requests of all watches now, so that the driver sees and checks the next ones.
    pub fn answer_watches(&mut self, now: Now, out: &mut Effects) {
        self.watches.answer_all(&mut self.shared.context(now, out));
        self.serial.unblock(now.mono, None);
    }

    /// Its counters, without those of the coordinator.
    pub fn counters(&self) -> &NodeCounters {
        &self.shared.counters
    }

    /// Removes and returns the large values that changes have written since the last call.
    pub fn take_large_writes(&mut self) -> Vec<quorate_coordinator::LargeWrite> {
        self.requests.take_large_writes()
    }

    /// How often each limit was reached.
    pub fn limit_hits(&self) -> Hits {
        self.shared.counters.hits.plus(&self.requests.coordinator().counters().hits)
    }

    /// [`Hits::with_event`] of [`Shard::limit_hits`], without adding up the counts.
    #[inline]
    pub fn limit_hits_with_event(&self) -> u64 {
        self.shared.counters.hits.with_event() + self.requests.coordinator().counters().hits.with_event()
    }

    /// The queues with a strict bound. Excluded are limits that one large item may exceed, and `hints_pending_max`,
    /// which writes already in progress may exceed.
    pub fn queues(&self) -> [Queue; 6] {
        let (limits, coordinator) = (&self.shared.config.limits, self.requests.coordinator().config());
        let in_flight = self.requests.coordinator().in_flight();
        let queue =
            |limit, depth: usize, bound: usize| Queue { limit, depth: depth as u64, bound: bound as u64 };
        [
            queue("requests_max", in_flight.load.unanswered, coordinator.requests_max),
            queue("stragglers_max", in_flight.stragglers, coordinator.stragglers_max),
            queue("background_max", in_flight.load.background, coordinator.background_max),
            queue("clock_parked_max", self.requests.parked(), limits.clock_parked_max),
            queue("peer_requests_max", self.replica.backlog.peer_writes(), limits.peer_requests_max),
            queue("session_slots_max", self.requests.sessions().slots(), limits.session_slots_max),
        ]
    }

    /// Sends a message of the driver on the links that this shard has dialled, except to peers that can't decode it.
    pub fn send_to_peers(&self, message: &PeerMessage, out: &mut Effects) {
        self.shared.peers.links().send_outbound(message, out);
    }

    /// How full it was at the end of the last tick.
    pub fn fullness(&self) -> Fullness {
        self.replica.memory.headroom().fullness()
    }

    /// `partition` was pulled from all other replicas and is durable. It is read again once shard 0 has confirmed that.
    pub fn on_pulled(&mut self, partition: PartitionId, out: &mut Effects) {
        if self.shared.config.shard == 0 {
            self.cluster.on_pulled(partition);
        } else {
            out.cross_shard.push((Recipient::FIRST, CrossShardMessage::Pulled(partition)));
        }
    }

    /// The keyspace that is becoming serial.
    #[inline]
    pub fn converting(&self) -> Option<KeyspaceId> {
        self.shared.topology.converting()
    }

    /// The active topology, and which partitions of this node are incomplete.
    pub fn active_topology(&self) -> &ActiveTopology {
        self.shared.topology.active()
    }

    /// The incomplete partitions of this shard. None before the node's disk is registered.
    pub fn incomplete_partitions(&self) -> impl Iterator<Item = PartitionId> + '_ {
        self.shared.topology.incomplete_partitions()
    }

    /// Whether this node is set aside, and this shard's copy of `bucket` has not caught up.
    pub fn is_outdated(&self, bucket: quorate_types::BucketId) -> bool {
        self.shared.topology.is_outdated(bucket)
    }

    /// Whether no other node holds the partition of `lost`, or can read its siblings. A node to which the partition is moving does not
    /// hold it yet.
    pub fn is_only_copy(&self, lost: &LostValue) -> bool {
        self.replica.damage.is_only_copy(&self.shared.topology, lost)
    }

    /// Removes a record at an operator's request, if its value is still lost and is the only copy. Returns whether it did.
    /// The next checkpoint makes that durable.
    pub fn give_up_only_copy(&mut self, lost: &LostValue) -> bool {
        self.is_only_copy(lost) && self.replica.storage.give_up_only_copy(&mut self.shared.counters, lost)
    }

    /// `now` with the wall time by which the shard judges expiries: that of most nodes, if this node's clock is wrong.
    #[inline]
    pub fn corrected_time(&self, now: Now) -> Now {
        self.shared.peers.detector().clocks().corrected(now)
    }

    /// How far this node's clock is ahead of most others, milliseconds, if that is too far to accept new writes.
    pub fn clock_ahead_ms(&self, now: Now) -> Option<u64> {
        self.shared.clock.ahead_ms(now, &self.shared.peers)
    }

    /// Compares this shard's replicas with the others. O(partitions × keyspaces in use).
    pub fn repair_view(&self, now: Now) -> RepairView {
        let Shared { config, topology, peers, .. } = &self.shared;
        self.jobs.repair.view(now, config, topology, peers, &self.replica)
    }

    /// Starts a round of comparisons now, or after the current one.
    pub fn start_repair_now(&mut self) {
        self.jobs.repair.start_now();
    }

    /// The gossip table; empty except in shard 0.
    pub fn gossip_table(&self, now: Mono) -> Vec<GossipRow> {
        self.cluster.gossip_table(&self.shared.config, &self.shared.peers, now)
    }

    /// The node's log is durable up to this LSN. Only shard 0 needs it.
    pub fn on_log_durable(&mut self, lsn: u64) {
        self.cluster.on_log_durable(lsn);
    }

    /// Sets the largest value that all members allow. It limits the writes of clients, and not those of peers.
    pub fn set_members_value_bytes_max(&mut self, bytes: u32) {
        let limits = &mut self.shared.config.limits;
        limits.members_value_bytes_max = bytes;
        self.requests.set_value_bytes_max(limits.client_value_bytes_max());
    }

    /// Takes the limits, throttles and timeouts of `new`. Work in progress is not cancelled if it exceeds them.
    pub fn set_limits(&mut self, now: Now, new: &ShardConfig, out: &mut Effects) {
        self.shared.config.set_limits(new);
        self.shared.peers.detector_mut().set_config(self.shared.config.liveness);
        self.requests.set_limits(&self.shared.config);
        self.replica.memory.headroom_mut().set_limits(&self.shared.config);
        self.notify(now, JobResult::LimitsChanged, out);
    }

    /// Sets what the node's disk has room for.
    pub fn set_disk_room(&mut self, room: DiskRoom) {
        self.replica.storage.set_disk_room(room);
    }

    /// How the disk keeps up with the log, as of the last tick.
    pub fn log_wait(&self) -> LogWait {
        self.replica.storage.log_wait()
    }

    /// Which nodes are slow, and how long their disks take.
    #[inline]
    pub fn delays(&self) -> &KnownDelays {
        self.shared.peers.delays()
    }

    /// Sets how many records the driver holds because the buffer of the log is full. New writes are refused while there are any.
    pub fn set_log_overflow(&mut self, records: usize) {
        self.replica.storage.set_log_overflow(records);
    }

    /// Sets the limits of the store's memory.
    pub fn set_memory_limits(&mut self, limits: MemoryLimits) {
        self.replica.backlog.set_changes_bytes_max(limits.changes_bytes_max);
        self.replica.storage.set_memory_limits(limits);
    }

    /// What has changed through [`Shard::applied_through`], for a checkpoint. End a tick afterwards: writes may have waited for this.
    pub fn take_changes(&mut self, spare: Changes) -> Changes {
        self.replica.take_changes(spare)
    }
}
