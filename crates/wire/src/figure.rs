//! The names of the figures in [`NodeStatus::counters`].
//!
//! A status carries its figures by name, because nodes of different releases have different ones. A reader ignores a name that it
//! does not know, and must expect that a figure is missing. A name never changes.

use crate::NodeStatus;

quorate_types::labels! {
    /// A figure that a status has at most once. Of the counters that become metrics, only those are here that other code reads.
    pub Figure:
    // Members and their copies
    TopologyEpoch = "topology_epoch",
    PartitionsToMove = "partitions_to_move",
    PartitionsBehind = "partitions_behind",
    CatchUpSecondsLeft = "catch_up_seconds_left",
    StartedEmpty = "started_empty",
    WasBehind = "was_behind",
    MovesWaitForDisk = "moves_wait_for_disk",
    MovesWaitForMemory = "moves_wait_for_memory",
    RefillWaitsForDisk = "refill_waits_for_disk",
    StandInRecords = "stand_in_records",
    SurplusCopies = "surplus_copies",
    ShuttingDown = "shutting_down",
    NotAMember = "not_a_member",
    SeparateCluster = "separate_cluster",
    Unreached = "unreached",
    ClockAheadMs = "clock_ahead_ms",
    ProtocolFloor = "protocol_floor",
    UpgradeUnfinishedSeconds = "upgrade_unfinished_seconds",

    // Requests
    RequestsInFlight = "requests_in_flight",
    RequestsBlocked = "requests_blocked",
    KeyRequestsFailed = "key_requests_failed",
    Sessions = "sessions",
    HintsPending = "hints_pending",
    RepairAcks = "repair_acks",

    // Sizes of values
    ValueBytesMax = "value_bytes_max",
    RecordBytesMax = "record_bytes_max",
    ValuesTooLarge = "values_too_large",
    ValuesTooLargeRecently = "values_too_large_recently",
    OversizedValueBytes = "oversized_value_bytes",

    // Memory
    MemoryBytesMax = "memory_bytes_max",
    MemoryBudgetLoweredTo = "memory_budget_lowered_to",
    ProcessResidentBytes = "process_resident_bytes",
    ProcessPeakBytes = "process_peak_bytes",
    IndexBytes = "index_bytes",
    Indexing = "indexing",
    KeysMemoryPercent = "keys_memory_percent",
    KeysMemoryFreeBytes = "keys_memory_free_bytes",
    DeadKeysMemoryPercent = "dead_keys_memory_percent",
    CacheBytes = "cache_bytes",
    CacheHits = "cache_hits",
    CacheMisses = "cache_misses",

    // Disk
    RunBytes = "run_bytes",
    LogBytes = "log_bytes",
    LogRecordsPending = "log_records_pending",
    LogWaitMs = "log_wait_ms",
    LogSlowCommitMs = "log_slow_commit_ms",
    DiskStalled = "disk_stalled",
    DiskDataBytes = "disk_data_bytes",
    DiskAvailableBytes = "disk_available_bytes",
    DiskFreeInodes = "disk_free_inodes",
    ValuesDiskFreeBytes = "values_disk_free_bytes",
    ScrubPercent = "scrub_percent",
    DamageFound = "damage_found",
    Damaged = "damaged",
    CheckpointsFailing = "checkpoints_failing",
    LostValues = "lost_values",
    ErasureFailing = "erasure_failing",
    LastBackupAgeSeconds = "last_backup_age_seconds",

    // Redis clients
    RespConnections = "resp_connections",
    RespConnectionsMax = "resp_connections_max",
    RespConnectionsMaxHit = "resp_connections_max_hit",
    RespConnectionsAccepted = "resp_connections_accepted",
    RespCommands = "resp_commands",
    RespHits = "resp_hits",
    RespMisses = "resp_misses",
    RespErrors = "resp_errors",
    RespAuthFailures = "resp_auth_failures",

    // Security
    LinksPlain = "links_plain",
    LinksTls = "links_tls",
    ClientsPlain = "clients_plain",
    ClientsTls = "clients_tls",
    CertificateEndsAt = "certificate_ends_at",
    CertificateSecondsLeft = "certificate_seconds_left",
    CertificateWarningAt = "certificate_warning_at",
    CertificateWarningSecondsLeft = "certificate_warning_seconds_left",
    CaWarningSecondsLeft = "ca_warning_seconds_left",
    AllowUnnamedPeers = "allow_unnamed_peers",
    ReloadFailing = "reload_failing",
    AuditLinesLost = "audit_lines_lost",

    // For a peer that wants to refill
    CopiesComplete = "copies_complete"
}

quorate_types::labels! {
    /// A figure that a status has once for each label. Its name is a prefix, which the label follows.
    pub LabelledFigure:
    // By keyspace
    KeysExpiring = "keys_expiring_",
    KeysExpired = "keys_expired_",
    KeysReserved = "keys_reserved:",
    CacheBytesMax = "cache_bytes_max:",
    KeyspaceHits = "keyspace_hits:",
    KeyspaceMisses = "keyspace_misses:",
    EvictedKeys = "evicted_keys:",
    CacheExpiredBytes = "cache_expired_bytes:",
    OldestKeyAgeMs = "oldest_key_age_ms:",
    SerialRunner = "serial_runner:",
    PagesMissing = "pages_missing:",
    ListenerKeyspaceMissing = "listener_keyspace_missing:",

    // By keyspace, for the user who has asked
    ReadOnly = "read_only:",

    // By the number of a keyspace
    LargeCollectionBytes = "large_collection_bytes:",

    // By setting and keyspace, with a colon between them
    SerialRefusals = "serial_refusals:",
    QuotaUsed = "quota_used:",
    QuotaMax = "quota_max:",

    // By peer
    AwaitedPeer = "awaited_peer:",
    OtherLineage = "other_lineage:",
    PeerWentBack = "peer_went_back:",
    PeerKeptNewer = "peer_kept_newer:",
    NotReplaced = "not_replaced:",
    ProtocolOfPeer = "protocol_of_peer:",
    RefusedProtocol = "refused_protocol:",
    ValueLimitOfPeer = "value_limit_of_peer:",

    // By voter and the peer that has named it, with a colon between them
    UnconfirmedVoter = "unconfirmed_voter:",

    // By setting
    NeedsRestart = "needs_restart:",
    ValueLimitOfSetting = "value_limit_of_setting:",

    // By setting, node and value, with colons between them. A hash is replaced by `#` and a number. The figure is the age in seconds.
    DifferingSetting = "differing_setting:",

    // By user
    UserEditIgnored = "user_edit_ignored:",
    UserOutdated = "user_outdated:",

    // By snapshot
    SnapshotBytes = "snapshot_bytes:",
    SnapshotCreatedMs = "snapshot_created_ms:",
    SnapshotDamaged = "snapshot_damaged:",

    // By data centre, shard, number of the bucket, and release
    ReplicationLagMs = "replication_lag_ms:",
    ShardStalledSeconds = "shard_stalled_seconds:",
    KeyRequestsLatencyBucket = "key_requests_latency_bucket_",
    Version = "version:",

    // By directory
    ReplacedData = "replaced_data:"
}

impl Figure {
    /// Its name in a status.
    pub fn name(self) -> &'static str {
        Figure::WORDS[self as usize]
    }

    /// The entry of a status that gives it this value.
    pub fn entry(self, value: u64) -> (String, u64) {
        (self.name().to_owned(), value)
    }

    /// Its value in `status`; `None` if that node does not report it.
    pub fn of(self, status: &NodeStatus) -> Option<u64> {
        status.counters.iter().find(|(name, _)| name == self.name()).map(|(_, value)| *value)
    }
}

impl LabelledFigure {
    fn prefix(self) -> &'static str {
        LabelledFigure::WORDS[self as usize]
    }

    /// The entry of a status that gives it this value for `label`.
    pub fn entry(self, label: impl std::fmt::Display, value: u64) -> (String, u64) {
        (format!("{}{label}", self.prefix()), value)
    }

    /// Its value for `label` in `status`; `None` if that node does not report it.
    pub fn of(self, status: &NodeStatus, label: &str) -> Option<u64> {
        self.all(status).find(|(known, _)| *known == label).map(|(_, value)| value)
    }

    /// Its labels in `status`, each with its value.
    pub fn all(self, status: &NodeStatus) -> impl Iterator<Item = (&str, u64)> {
        status
            .counters
            .iter()
            .filter_map(move |(name, value)| Some((name.strip_prefix(self.prefix())?, *value)))
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::{ClusterId, Generation, NodeId};

    use super::*;
    use crate::WalStatus;

    fn status(counters: Vec<(String, u64)>) -> NodeStatus {
        NodeStatus {
            node: NodeId(1),
            name: "n1".to_owned(),
            cluster: ClusterId(1),
            generation: Generation(1),
            uptime_ms: 0,
            shards: 1,
            ring_hash: 0,
            peers: Vec::new(),
            keyspaces: Vec::new(),
            hints: Vec::new(),
            wal: WalStatus::default(),
            counters,
        }
    }

    #[test]
    fn an_unknown_name_is_ignored_and_a_missing_figure_is_none() {
        let entries = [("of_a_later_release", 1), ("topology_epoch", 7), ("snapshot_bytes:a:b", 9)];
        let status = status(entries.map(|(name, value)| (name.to_owned(), value)).into());
        assert_eq!((Figure::TopologyEpoch.of(&status), Figure::LostValues.of(&status)), (Some(7), None));
        assert_eq!(LabelledFigure::SnapshotBytes.all(&status).collect::<Vec<_>>(), [("a:b", 9)]);
        assert_eq!(LabelledFigure::SnapshotBytes.of(&status, "a"), None);
    }

    #[test]
    fn no_figure_is_taken_for_another() {
        let plain = Figure::ALL.iter().map(|figure| figure.entry(*figure as u64));
        let labelled = LabelledFigure::ALL.iter().map(|figure| figure.entry("x", *figure as u64));
        let status = status(plain.chain(labelled).collect());
        for &figure in Figure::ALL {
            assert_eq!(figure.of(&status), Some(figure as u64), "{figure:?}");
        }
        for &figure in LabelledFigure::ALL {
            assert_eq!(figure.all(&status).collect::<Vec<_>>(), [("x", figure as u64)], "{figure:?}");
        }
    }
}
