//! The figures of a node: their names, and where each is shown.
//!
//! [`NodeStatus::counters`] and the storage report carry their figures by name, because nodes of different releases have different
//! ones. A reader ignores a name that it does not know, and must expect that a figure is missing. A name never changes.

use self::ShownIn::{Dashboard, Details, Metrics, Status, Storage, StorageAs};
use crate::NodeStatus;

/// Where a figure is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShownIn {
    /// The status, which has these figures and the counters sorted by name. A node also checks its own health with them.
    Status,
    /// The end of the status, in the order of the rows. A node's checks of its own health don't get these.
    Details,
    /// The storage report, in the order of the rows. `kvctl info` prints it, and backups decide by it.
    Storage,
    /// The storage report, under another name than the status has.
    StorageAs(&'static str),
    /// A metric that has just this value. Its name and help text are in `report/rows.rs` of the server.
    Metrics,
    /// The nodes in the `details` of `/api/v1/view`, which takes the figure from their status.
    Dashboard,
}

/// Declares [`Figure`]: the variant and name of each figure, and where it is shown.
macro_rules! figures {
    ($($(#[$doc:meta])* $Figure:ident = $name:literal $shown_in:tt,)*) => {
        /// A number that a node reports at most once. Of the counters that become metrics, only those are here that other code reads.
        ///
        /// It is exhaustive, so that `report/figures.rs` of the server does not compile without the value of a new figure.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Figure { $(#[doc = concat!("`", $name, "`.")] $(#[$doc])* $Figure),* }

        impl Figure {
            /// All figures, in the order of their rows.
            pub const ALL: &[Figure] = &[$(Figure::$Figure),*];
            const ROWS: &[(&str, &[ShownIn])] = &[$(($name, &$shown_in)),*];
        }
    };
}

figures! {
    // Members and their copies
    TopologyEpoch = "topology_epoch" [Status, Metrics],
    PartitionsToMove = "partitions_to_move" [Status, Metrics],
    PartitionsBehind = "partitions_behind" [Status, Metrics],
    CatchUpSecondsLeft = "catch_up_seconds_left" [Status],
    StartedEmpty = "started_empty" [Status],
    WasBehind = "was_behind" [Status],
    MovesWaitForDisk = "moves_wait_for_disk" [Status],
    MovesWaitForMemory = "moves_wait_for_memory" [Status],
    RefillWaitsForDisk = "refill_waits_for_disk" [Status],
    StandInRecords = "stand_in_records" [Status, Metrics],
    SurplusCopies = "surplus_copies" [Status, Metrics],
    ShuttingDown = "shutting_down" [Status],
    NotAMember = "not_a_member" [Status],
    SeparateCluster = "separate_cluster" [Status],
    Unreached = "unreached" [Status],
    ClockAheadMs = "clock_ahead_ms" [Status],
    ProtocolFloor = "protocol_floor" [Status],
    UpgradeUnfinishedSeconds = "upgrade_unfinished_seconds" [Status],
    /// Whether a peer that wants to refill can rely on the copies of this node.
    CopiesComplete = "copies_complete" [Status],

    // Requests
    RequestsInFlight = "requests_in_flight" [Status, Metrics],
    RequestsBlocked = "requests_blocked" [Status, Metrics],
    KeyRequestsFailed = "key_requests_failed" [Status],
    Sessions = "sessions" [Status, Metrics],
    HintsPending = "hints_pending" [Status, Metrics],
    IntentsStuck = "intents_stuck" [Status, Metrics],
    RepairAcks = "repair_acks" [Status],

    // Sizes of values
    ValueBytesMax = "value_bytes_max" [Status, Metrics],
    RecordBytesMax = "record_bytes_max" [Status],
    ValuesTooLarge = "values_too_large" [Status, Metrics],
    ValuesTooLargeRecently = "values_too_large_recently" [Status],
    OversizedValueBytes = "oversized_value_bytes" [Status],

    // Memory
    MemoryBytesMax = "memory_bytes_max" [Details, Storage, Metrics, Dashboard],
    MemoryBudgetLoweredTo = "memory_budget_lowered_to" [Status],
    ProcessResidentBytes = "process_resident_bytes" [Status, Metrics, Dashboard],
    /// The same, but 0 if the system does not tell.
    ProcessBytes = "process_bytes" [Storage],
    ProcessPeakBytes = "process_peak_bytes" [Status],
    /// What the process has had outside its stores for ten seconds or more.
    MemoryOverheadBytes = "memory_overhead_bytes" [Storage, Metrics],
    /// The same, only if it lowers the limit for keys below 70 % of the budget.
    ExcessiveOverheadBytes = "excessive_overhead_bytes" [Status],
    IndexBytes = "index_bytes" [Details, Storage, Metrics, Dashboard],
    OrderedIndexBytes = "ordered_index_bytes" [Metrics],
    Indexing = "indexing" [Status],
    /// What the keys need, whether their values are cached or not.
    KeysMemoryBytes = "keys_memory_bytes" [Details, Storage, Metrics, Dashboard],
    /// How many more keys of the present average size fit. It is missing while there are none.
    KeysThatFit = "keys_that_fit" [Details, Storage, Dashboard],
    KeysMemoryPercent = "keys_memory_percent" [Status, Dashboard],
    /// `kvctl restore --into` compares a backup with this, and with `ValuesDiskFreeBytes`.
    KeysMemoryFreeBytes = "keys_memory_free_bytes" [Status],
    DeadKeysMemoryPercent = "dead_keys_memory_percent" [Status],
    ChangedBytes = "changed_bytes" [Storage, Metrics],
    CacheBytes = "cache_bytes" [Details, Storage, Metrics, Dashboard],
    CacheHits = "cache_hits" [Details, StorageAs("hits"), Metrics, Dashboard],
    CacheMisses = "cache_misses" [Details, StorageAs("misses"), Metrics, Dashboard],
    CacheEvictions = "cache_evictions" [Metrics],
    CompressionSavedBytes = "compression_saved_bytes" [Metrics],
    PartitionsLoading = "partitions_loading" [Storage, Metrics],

    // Disk
    LostValues = "lost_values" [Status, Storage, Metrics, Dashboard],
    Runs = "runs" [Storage, Metrics],
    RunBytes = "run_bytes" [Details, Storage, Metrics, Dashboard],
    /// Keys and values, as of the last checkpoint.
    LiveBytes = "live_bytes" [Storage],
    LogBytes = "log_bytes" [Details, Storage, Dashboard],
    LogRecordsPending = "log_records_pending" [Status],
    LogWaitMs = "log_wait_ms" [Status],
    LogSlowCommitMs = "log_slow_commit_ms" [Status],
    /// The bytes of the records that were appended to the log since the start.
    BytesAccepted = "bytes_accepted" [Storage],
    /// The bytes that were written to the log and to data files since the start.
    BytesWritten = "bytes_written" [Storage, Metrics],
    /// The share of the runs that was written or verified within `scrub_interval`.
    ScrubPercent = "scrub_percent" [Details, Storage, Metrics, Dashboard],
    DamageFound = "damage_found" [Details, Storage, Metrics, Dashboard],
    /// Whether a run still has damage.
    Damaged = "damaged" [Status, StorageAs("has_damage"), Metrics],
    CheckpointsFailing = "checkpoints_failing" [Status],
    DiskStalled = "disk_stalled" [Status],
    DiskDataBytes = "disk_data_bytes" [Status],
    DiskFreeInodes = "disk_free_inodes" [Status, Metrics],
    ValuesDiskFreeBytes = "values_disk_free_bytes" [Status, Metrics],
    /// The same, under the name that the dashboard reads.
    DiskAvailableBytes = "disk_available_bytes" [Details, Dashboard],

    // Backups, erasure and snapshots
    MayBeOldCopy = "may_be_old_copy" [Storage],
    UptimeMs = "uptime_ms" [Storage],
    LastBackupMs = "last_backup_ms" [Storage],
    LastBackupAgeSeconds = "last_backup_age_seconds" [Status, Metrics],
    LastErasureMs = "last_erasure_ms" [Storage],
    ErasureFailing = "erasure_failing" [Status, Metrics],
    PurgeDelayMs = "purge_delay_ms" [Storage],
    UndeleteWindowMs = "undelete_window_ms" [Storage],
    UndeleteSnapshots = "undelete_snapshots" [Storage],
    UnkeptDeletions = "unkept_deletions" [Storage],
    CheckpointAgoUs = "checkpoint_ago_us" [Storage],
    CheckpointTookUs = "checkpoint_took_us" [Storage],
    Snapshots = "snapshots" [Storage],

    // Redis clients
    RespConnections = "resp_connections" [Status],
    RespConnectionsMax = "resp_connections_max" [Status],
    RespConnectionsMaxHit = "resp_connections_max_hit" [Status],
    RespConnectionsAccepted = "resp_connections_accepted" [Status],
    RespCommands = "resp_commands" [Status],
    RespHits = "resp_hits" [Status],
    RespMisses = "resp_misses" [Status],
    RespErrors = "resp_errors" [Status],
    RespAuthFailures = "resp_auth_failures" [Status],

    // Only for `INFO`
    ProcessId = "process_id" [Details],
    ProcessUserMs = "process_user_ms" [Details],
    ProcessSystemMs = "process_system_ms" [Details],
    ClientBytesIn = "client_bytes_in" [Details],
    ClientBytesOut = "client_bytes_out" [Details],
    Channels = "channels" [Details],
    ChannelPatterns = "channel_patterns" [Details],
    ShardedChannels = "sharded_channels" [Details],
    /// How many values of its copies have expired since the start.
    ValuesExpired = "values_expired" [Details],

    // Security
    LinksPlain = "links_plain" [Status],
    LinksTls = "links_tls" [Status],
    ClientsPlain = "clients_plain" [Status],
    ClientsTls = "clients_tls" [Status],
    CertificateEndsAt = "certificate_ends_at" [Status, Metrics, Dashboard],
    CertificateSecondsLeft = "certificate_seconds_left" [Status],
    CertificateWarningAt = "certificate_warning_at" [Status],
    CertificateWarningSecondsLeft = "certificate_warning_seconds_left" [Status],
    CaWarningSecondsLeft = "ca_warning_seconds_left" [Status],
    AllowUnnamedPeers = "allow_unnamed_peers" [Status],
    ReloadFailing = "reload_failing" [Status, Metrics],
    AuditLinesLost = "audit_lines_lost" [Status],
}

impl Figure {
    /// Its name in a status.
    pub fn name(self) -> &'static str {
        Figure::ROWS[self as usize].0
    }

    /// Its name in `output`; `None` if it is not shown there.
    pub fn name_in(self, output: ShownIn) -> Option<&'static str> {
        Figure::ROWS[self as usize].1.iter().find_map(|listed| match *listed {
            StorageAs(name) => (output == Storage).then_some(name),
            listed => (output == listed).then_some(self.name()),
        })
    }

    /// Whether a status can have it.
    pub fn is_in_status(self) -> bool {
        self.name_in(Status).or(self.name_in(Details)).is_some()
    }

    /// The name and value of each figure that is shown in `output` and has a value, in the order of the rows.
    pub fn entries(output: ShownIn, value: impl Fn(Figure) -> Option<u64>) -> Vec<(String, u64)> {
        let entry = |&figure: &Figure| Some((figure.name_in(output)?.to_owned(), value(figure)?));
        Figure::ALL.iter().filter_map(entry).collect()
    }

    /// The entry of a status that gives it this value.
    pub fn entry(self, value: u64) -> (String, u64) {
        (self.name().to_owned(), value)
    }

    /// Its value in `status`; `None` if that node does not report it.
    pub fn of(self, status: &NodeStatus) -> Option<u64> {
        debug_assert!(self.is_in_status(), "no status has {self:?}");
        status.counters.iter().find(|(name, _)| name == self.name()).map(|(_, value)| *value)
    }

    /// Its value in a storage report; `None` if that node does not report it.
    pub fn in_report(self, report: &[(String, u64)]) -> Option<u64> {
        let wanted = self.name_in(Storage);
        debug_assert!(wanted.is_some(), "no storage report has {self:?}");
        report.iter().find(|(name, _)| Some(name.as_str()) == wanted).map(|(_, value)| *value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(counters: Vec<(String, u64)>) -> NodeStatus {
        NodeStatus { counters, ..NodeStatus::default() }
    }

    #[test]
    fn an_unknown_name_is_ignored_and_a_missing_figure_is_none() {
        let entries = [("of_a_later_release", 1), ("topology_epoch", 7)];
        let status = status(entries.map(|(name, value)| (name.to_owned(), value)).into());
        assert_eq!((Figure::TopologyEpoch.of(&status), Figure::LostValues.of(&status)), (Some(7), None));
    }

    #[test]
    fn no_figure_is_taken_for_another() {
        let plain = Figure::ALL.iter().map(|figure| figure.entry(*figure as u64));
        let status = status(plain.collect());
        for &figure in Figure::ALL.iter().filter(|figure| figure.is_in_status()) {
            assert_eq!(figure.of(&status), Some(figure as u64), "{figure:?}");
        }
        let report = Figure::entries(Storage, |figure| Some(figure as u64));
        for &figure in Figure::ALL.iter().filter(|figure| figure.name_in(Storage).is_some()) {
            assert_eq!(figure.in_report(&report), Some(figure as u64), "{figure:?}");
        }
    }

    #[test]
    fn every_figure_is_shown_and_the_dashboard_gets_only_what_a_status_has() {
        for (figure, (_, shown_in)) in Figure::ALL.iter().zip(Figure::ROWS) {
            assert!(!shown_in.is_empty(), "{figure:?}");
            assert!(figure.is_in_status() || !shown_in.contains(&Dashboard), "{figure:?}");
            assert!(
                !(shown_in.contains(&Status) && shown_in.contains(&Details)),
                "{figure:?} is there twice"
            );
        }
    }

    /// Older releases of `kvctl` look for these names.
    #[test]
    fn the_storage_report_keeps_its_released_names() {
        let released = "memory_bytes_max process_bytes index_bytes changed_bytes cache_bytes hits misses partitions_loading \
                        lost_values runs run_bytes live_bytes log_bytes bytes_accepted bytes_written scrub_percent damage_found \
                        has_damage may_be_old_copy uptime_ms last_backup_ms last_erasure_ms purge_delay_ms undelete_window_ms \
                        undelete_snapshots unkept_deletions checkpoint_ago_us checkpoint_took_us snapshots";
        for name in released.split(' ') {
            assert!(Figure::ALL.iter().any(|figure| figure.name_in(Storage) == Some(name)), "{name}");
        }
    }
}
