//! The value of each [`Figure`]. The status, the storage report and the metrics all take theirs from here.
//!
//! Health checks don't ask the shards, so a figure from which a [`quorate_status::Reason`] detects a problem must come from the
//! shared state.

use std::sync::atomic::Ordering::Relaxed;

use quorate_node::{Fullness, LogWait, ShardStatus, Shortage, Topology};
use quorate_wire::{ChannelKind, Figure, ShownIn, Traffic};

use crate::state::storage::DiskStorage;
use crate::state::topology_log::partitions_to_move;
use crate::state::{NodeState, client_traffic, process};

/// What the figures are read from. What several of them depend on is read once, so that they agree.
pub(crate) struct Readings<'a> {
    state: &'a NodeState,
    shards: &'a [ShardStatus],
    fullness: Vec<Fullness>,
    disk: DiskStorage,
    log: quorate_wal::Stats,
    log_wait: LogWait,
}

impl<'a> Readings<'a> {
    /// `shards` is empty if they were not asked.
    pub(crate) fn take(state: &'a NodeState, shards: &'a [ShardStatus]) -> Readings<'a> {
        let (storage, log) = (&state.storage, state.info.wal.stats());
        let (fullness, disk, log_wait) = (storage.fullness(), storage.disk(), storage.log_wait());
        Readings { state, shards, fullness, disk, log, log_wait }
    }

    /// The name and value of each figure that is shown in `output`.
    pub(super) fn entries(&self, output: ShownIn) -> Vec<(String, u64)> {
        Figure::entries(output, |figure| self.value(figure))
    }

    /// `None` leaves the figure out.
    #[expect(clippy::too_many_lines, reason = "a table with one arm for each figure")]
    #[expect(clippy::match_same_arms, reason = "each arm says why it has no value")]
    pub(crate) fn value(&self, figure: Figure) -> Option<u64> {
        let Readings { state, disk, log, log_wait, .. } = self;
        let (storage, security, health) = (&state.storage, &state.security, &state.peer_health);
        let (now, topology, policy) = (state.clock.mono(), &state.info.topology(), security.policy());
        let expiry = policy.tls.as_ref().map(|tls| &tls.expiry);
        let channels = |kind| state.redis_clients.subscriptions.lock().names(kind) as u64;
        Some(match figure {
            // Members and their copies
            Figure::TopologyEpoch => health.epoch(),
            Figure::PartitionsToMove => partitions_to_move(topology),
            Figure::PartitionsBehind => health.partitions_behind(),
            Figure::CatchUpSecondsLeft => health.catch_up_left(now)?.as_secs(),
            Figure::StartedEmpty => state.info.started_empty.into(),
            Figure::WasBehind => health.was_behind().into(),
            Figure::MovesWaitForDisk => self.worst(|it| (it.shortage == Some(Shortage::Disk)).into()),
            Figure::MovesWaitForMemory => self.worst(|it| (it.shortage == Some(Shortage::Memory)).into()),
            Figure::RefillWaitsForDisk => self.worst(|it| it.is_refill_paused.into()),
            Figure::StandInRecords => self.total(|shard| shard.stand_in_records),
            Figure::SurplusCopies => self.total(|shard| shard.surplus_buckets),
            Figure::ShuttingDown => state.shutdown.ends_soon().into(),
            Figure::NotAMember => topology.member(state.identity.node).is_none().into(),
            Figure::SeparateCluster => is_separate(state, topology).into(),
            Figure::Unreached => state.unreached().is_some().into(),
            Figure::ClockAheadMs => health.clock_ahead_ms().unwrap_or_default(),
            Figure::ProtocolFloor => topology.protocol_min().into(),
            Figure::UpgradeUnfinishedSeconds => state.info.data_dir.upgrade.unfinished_seconds(topology)?,
            Figure::CopiesComplete => state.has_complete_copies().into(),

            // Requests
            Figure::RequestsInFlight => self.total(|shard| shard.in_flight.load.unanswered as u64),
            Figure::RequestsBlocked => self.total(|shard| shard.blocked),
            Figure::IntentsStuck => storage.sum(|it| it.stuck_intents),
            Figure::Sessions => self.total(|shard| shard.sessions),
            Figure::HintsPending => self.total(|shard| shard.hints_pending),

            // Sizes of values
            Figure::ValueBytesMax => state.value_limit.bytes().into(),
            Figure::RecordBytesMax => state.settings.current().record_bytes_max() as u64,
            Figure::ValuesTooLarge => state.values_too_large(),
            Figure::ValuesTooLargeRecently => state.values_too_large_recently(),
            Figure::OversizedValueBytes => self.worst(|it| it.oversized_value_bytes),

            // Memory
            Figure::MemoryBytesMax => storage.budget.bytes(),
            Figure::MemoryBudgetLoweredTo => storage.budget.lowered_bytes()?,
            Figure::ProcessResidentBytes => process::resident_bytes()?,
            Figure::ProcessBytes => process::resident_bytes().unwrap_or_default(),
            Figure::ProcessPeakBytes => process::peak_bytes()?,
            Figure::MemoryOverheadBytes => storage.lasting_overhead_bytes(),
            Figure::ExcessiveOverheadBytes => {
                Some(storage.lasting_overhead_bytes()).filter(|bytes| storage.budget.is_excessive(*bytes))?
            }
            Figure::IndexBytes => storage.sum(|it| it.memory.index_bytes),
            Figure::OrderedIndexBytes => storage.sum(|it| it.ordered_index_bytes),
            Figure::Indexing => storage.sum(|it| it.is_indexing_since_start.into()).min(1),
            Figure::KeysMemoryBytes => self.key_bytes(),
            Figure::KeysThatFit => {
                let bytes_per_key = self.key_bytes().checked_div(storage.sum(|it| it.records))?;
                free_key_bytes(&self.fullness)?.checked_div(bytes_per_key)?
            }
            Figure::KeysMemoryPercent => self.worst(|it| it.key_bytes * 100 / it.key_bytes_max.max(1)),
            Figure::KeysMemoryFreeBytes => free_key_bytes(&self.fullness)?,
            Figure::DeadKeysMemoryPercent => {
                self.worst(|it| it.dead_key_bytes * 100 / it.key_bytes_max.max(1))
            }
            Figure::ChangedBytes => storage.sum(|it| it.memory.changes_bytes),
            Figure::CacheBytes => storage.sum(|it| it.memory.cache_bytes),
            Figure::CacheHits => storage.sum(|it| it.memory.hits as usize),
            Figure::CacheMisses => storage.sum(|it| it.memory.misses as usize),
            Figure::CacheEvictions => storage.sum(|it| it.memory.evictions as usize),
            Figure::CompressionSavedBytes => storage.sum(|it| it.memory.saved_bytes),
            Figure::PartitionsLoading => storage.partitions_loading(),

            // Disk
            Figure::LostValues => storage.lost_values(),
            Figure::Runs => disk.runs,
            Figure::RunBytes => disk.run_bytes,
            Figure::LiveBytes => disk.live_bytes,
            Figure::LogBytes => log.retained_bytes,
            Figure::LogRecordsPending => self.total(|shard| shard.log_pending),
            Figure::LogWaitMs => log_wait.oldest.as_millis() as u64,
            Figure::LogSlowCommitMs => log_wait.slow_commit.unwrap_or_default().as_millis() as u64,
            Figure::BytesAccepted => log.append_bytes,
            Figure::BytesWritten => log.batch_bytes + disk.bytes_written,
            Figure::ScrubPercent => (disk.bytes_verified * 100).checked_div(disk.run_bytes).unwrap_or(100),
            Figure::DamageFound => disk.damage_found,
            Figure::Damaged => disk.has_damage.into(),
            // The last checkpoint has failed, and so has its repetition.
            Figure::CheckpointsFailing => (disk.failed_checkpoints > 1).into(),
            Figure::DiskStalled => log_wait.is_stalled.into(),
            Figure::DiskDataBytes => disk.run_bytes + log.retained_bytes,
            Figure::DiskFreeInodes => state.info.disk_space.free_inodes()?,
            Figure::ValuesDiskFreeBytes | Figure::DiskAvailableBytes => {
                state.info.disk_room().available_bytes?
            }

            // Backups, erasure and snapshots
            Figure::MayBeOldCopy => state.may_be_old_copy().into(),
            Figure::UptimeMs => now.0 / 1_000_000,
            Figure::LastBackupMs => storage.last_backup_ms.load(Relaxed),
            Figure::LastBackupAgeSeconds => storage.last_backup_age_seconds()?,
            Figure::LastErasureMs => storage.erasures.last_ms(),
            Figure::ErasureFailing => storage.erasures.is_failing().into(),
            // A reload may lower the deadline from which this delay follows, but purges keep the delay of the start.
            Figure::PurgeDelayMs => state.settings.at_start().purge_delay().as_millis() as u64,
            Figure::UnkeptDeletions => state.deletions.unkept.lock().len() as u64,
            Figure::CheckpointAgoUs => disk.last_checkpoint?.0.elapsed().as_micros() as u64,
            Figure::CheckpointTookUs => disk.last_checkpoint?.1.as_micros() as u64,

            // Redis clients
            Figure::RespConnections => state.redis_clients.len() as u64,
            Figure::RespConnectionsMax => state.client_limits.redis.max() as u64,

            // Security
            Figure::LinksPlain => security.links.plain_and_tls().0,
            Figure::LinksTls => security.links.plain_and_tls().1,
            Figure::ClientsPlain => security.clients.plain_and_tls().0,
            Figure::ClientsTls => security.clients.plain_and_tls().1,
            Figure::CertificateEndsAt => expiry?.ends_at(),
            Figure::CertificateSecondsLeft => expiry?.seconds_left(),
            Figure::CertificateWarningAt => expiry?.warning_at(),
            Figure::CertificateWarningSecondsLeft => expiry?.own_warning()?,
            Figure::CaWarningSecondsLeft => expiry?.ca_warning()?,
            Figure::AllowUnnamedPeers => (expiry.is_some() && policy.config.tls.allow_unnamed_peers).into(),
            Figure::ReloadFailing => security.is_reload_failing.load(Relaxed).into(),

            // Only for `INFO`
            Figure::ProcessId => std::process::id().into(),
            Figure::ProcessUserMs => process::processor_ms()?[0],
            Figure::ProcessSystemMs => process::processor_ms()?[1],
            Figure::ClientBytesIn => client_traffic::total(state, Traffic::BytesIn),
            Figure::ClientBytesOut => client_traffic::total(state, Traffic::BytesOut),
            Figure::Channels => channels(ChannelKind::Plain),
            Figure::ChannelPatterns => channels(ChannelKind::Pattern),
            Figure::ShardedChannels => channels(ChannelKind::Sharded),
            Figure::ValuesExpired => self.total(|shard| shard.values_expired),

            // Only `Snapshots::report` knows these.
            Figure::UndeleteWindowMs | Figure::UndeleteSnapshots | Figure::Snapshots => return None,
            // The status gets these with all other counters.
            Figure::KeyRequestsFailed
            | Figure::RepairAcks
            | Figure::AuditLinesLost
            | Figure::RespConnectionsMaxHit
            | Figure::RespConnectionsAccepted
            | Figure::RespCommands
            | Figure::RespHits
            | Figure::RespMisses
            | Figure::RespErrors
            | Figure::RespAuthFailures => return None,
        })
    }

    fn total(&self, of: fn(&ShardStatus) -> u64) -> u64 {
        self.shards.iter().map(of).sum()
    }

    fn key_bytes(&self) -> u64 {
        self.fullness.iter().map(|shard| shard.key_bytes).sum()
    }

    /// The value of the shard for which it is highest.
    fn worst(&self, of: fn(&Fullness) -> u64) -> u64 {
        self.fullness.iter().map(of).max().unwrap_or(0)
    }
}

/// A node that lists only itself founds a new cluster after the loss of its disk, even if others had joined it.
fn is_separate(state: &NodeState, topology: &Topology) -> bool {
    // After a change of its members, such as `force`, it is the others that are outdated.
    topology.view().lineage.len() == 1
        && topology.view().copies_moved == 0
        && (state.has_refused_topology.load(Relaxed) || !state.info.lineages.others().is_empty())
        && topology.members().len() == 1
}

fn free_key_bytes(shards: &[Fullness]) -> Option<u64> {
    // A shard has no limit until it gets its part of the budget.
    let is_measured = shards.iter().all(|shard| (1..u64::MAX).contains(&shard.key_bytes_max));
    let free = shards.iter().map(|shard| shard.key_bytes_max.saturating_sub(shard.key_bytes));
    is_measured.then(|| free.fold(0, u64::saturating_add))
}
