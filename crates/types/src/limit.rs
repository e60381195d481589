//! The table of the limits that a node counts, and the counts of their hits.
//!
//! A row has the name of the limit, which is the key in the configuration if it is a `setting`, then who counts its hits, and the
//! name of that counter in a status. Both names are released. The order of the rows is that of the metrics.

use std::fmt;
use std::ops::Index;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Who counts the hits of a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CountedBy {
    /// The server, which also publishes them as events.
    Server,
    /// The state machine of a shard. The server publishes them as events.
    Shard,
    /// The state machine of a shard, for the status and the metrics only.
    ShardWithoutEvent,
    /// The shard that sent a request to the runner of a serial keyspace, when the error arrives. There is no event.
    SerialSender,
}

macro_rules! limits {
    (@is_setting setting) => { true };
    (@is_setting fixed) => { false };
    ($($(#[$doc:meta])+ $Limit:ident = $origin:ident $name:literal, $CountedBy:ident $counter:literal;)+) => {
        /// A limit of a node. Each variant says what counts as a hit.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Limit { $($(#[$doc])+ $Limit,)+ }

        impl Limit {
            /// All limits. The discriminant of each is its position.
            pub const ALL: &[Limit] = &[$(Limit::$Limit),+];

            /// Its name in errors, events and metrics.
            pub const fn name(self) -> &'static str {
                match self { $(Limit::$Limit => $name,)+ }
            }

            /// The limit with this name.
            pub fn from_name(name: &str) -> Option<Limit> {
                match name { $($name => Some(Limit::$Limit),)+ _ => None }
            }

            /// Whether the configuration has a key of its name.
            pub const fn is_setting(self) -> bool {
                const ARE_SETTINGS: &[bool] = &[$(limits!(@is_setting $origin)),+];
                ARE_SETTINGS[self as usize]
            }

            /// Who counts its hits.
            #[inline]
            pub const fn counted_by(self) -> CountedBy {
                const COUNTED_BY: &[CountedBy] = &[$(CountedBy::$CountedBy),+];
                COUNTED_BY[self as usize]
            }

            /// The name of its counter in a status.
            pub const fn counter(self) -> &'static str {
                match self { $(Limit::$Limit => $counter,)+ }
            }
        }
    };
}

limits! {
    /// Requests refused because `requests_max` was reached.
    Requests = setting "requests_max", Shard "limit_requests";
    /// Requests refused because `request_bytes_max` was reached.
    RequestBytes = setting "request_bytes_max", Shard "limit_request_bytes";
    /// Writes refused because their value is larger than `value_bytes_max`.
    ValueBytes = setting "value_bytes_max", Shard "limit_value_bytes";
    /// Snapshots for `kvctl undelete` that were deleted early or not taken, because the node has 32 or its disk is filling up.
    UndeleteSnapshots = fixed "undelete_snapshots_max", Server "limit_undelete_snapshots";
    /// Values of at least `value_bytes_warn`.
    ValueBytesWarn = setting "value_bytes_warn", Server "values_large";
    /// Requests refused because their key is empty or too long.
    KeyBytes = fixed "key_bytes_max", ShardWithoutEvent "limit_key_bytes";
    /// Changes refused: `change_commands_max`.
    ChangeCommands = fixed "change_commands_max", Server "change_commands_max_hit";
    /// Values that a change did not return: `change_result_bytes_max`.
    ChangeResultBytes = fixed "change_result_bytes_max", Server "change_result_bytes_max_hit";
    /// Transactions of Redis clients refused: `transaction_size_max`.
    TransactionSize = fixed "transaction_size_max", Server "resp_transaction_size_max_hit";
    /// Scripts stopped: `script_time_max`.
    ScriptTime = setting "script_time_max", Server "script_time_max_hit";
    /// Scripts stopped: `script_memory_max`.
    ScriptMemory = setting "script_memory_max", Server "script_memory_max_hit";
    /// Scripts stopped: `script_depth_max`.
    ScriptDepth = fixed "script_depth_max", Server "script_depth_max_hit";
    /// Scripts stopped: `script_pattern_steps_max`.
    ScriptPatternSteps = fixed "script_pattern_steps_max", Server "script_pattern_steps_max_hit";
    /// Scripts refused: `script_bytes_max`.
    ScriptBytes = fixed "script_bytes_max", Server "script_bytes_max_hit";
    /// Scripts evicted: `script_cache_bytes_max`.
    ScriptCacheBytes = fixed "script_cache_bytes_max", Server "script_cache_bytes_max_hit";
    /// `KEYS` commands refused: `keys_listed_max`.
    KeysListed = fixed "keys_listed_max", Server "resp_keys_listed_max_hit";
    /// `CLIENT LIST` commands refused: `clients_listed_max`.
    ClientsListed = fixed "clients_listed_max", Server "resp_clients_listed_max_hit";
    /// Times that a client with tracking was told to drop its whole cache, because it read so many keys: `tracking_bytes_max`.
    TrackingBytes = fixed "tracking_bytes_max", Server "resp_tracking_bytes_max_hit";
    /// Commands on collections refused: `collection_reply_bytes_max`.
    CollectionReplyBytes = fixed "collection_reply_bytes_max", Server "resp_collection_reply_bytes_max_hit";
    /// Scans of collections refused: `match_steps_max`.
    MatchSteps = fixed "match_steps_max", Server "resp_match_steps_max_hit";
    /// Keys that sessions of Redis clients forgot: `session_keys_max`.
    SessionKeys = fixed "session_keys_max", Server "resp_session_keys_max_hit";
    /// Puts refused because their key would have more values than `siblings_max`.
    Siblings = fixed "siblings_max", ShardWithoutEvent "limit_siblings";
    /// Puts that left their key with 10 or more siblings.
    SiblingsWarn = fixed "siblings_warn", ShardWithoutEvent "siblings_warned";
    /// Puts refused because the values of their key would be larger than `sibling_bytes_max`.
    SiblingBytes = fixed "sibling_bytes_max", ShardWithoutEvent "limit_sibling_bytes";
    /// New keys refused because the index had reached `memory_bytes_max`.
    MemoryBytes = setting "memory_bytes_max", Shard "limit_memory";
    /// Writes refused because their keyspace had reached its `bytes_max`.
    QuotaBytes = setting "bytes_max", Server "bytes_max_hit";
    /// Writes refused because their keyspace had reached its `keys_max`.
    QuotaKeys = setting "keys_max", Server "keys_max_hit";
    /// Times that the traffic of a client was counted without its name, because `client_rows_max` was reached.
    ClientRows = fixed "client_rows_max", Server "client_rows_max_hit";
    /// Values of other nodes refused because they are larger than half of `segment_bytes`.
    SegmentBytes = setting "segment_bytes", Shard "limit_segment_bytes";
    /// Reads refused because `disk_reads_max` waited for the disk.
    DiskReads = fixed "disk_reads_max", Shard "limit_disk_reads";
    /// Writes refused because those in progress already take an eighth of the free disk space.
    DiskBacklog = fixed "disk_backlog", Shard "limit_disk_backlog";
    /// Writes refused because the disk was too slow for their deadline, or had not answered for seconds.
    DiskStall = fixed "disk_stall", Shard "limit_disk_stall";
    /// Requests refused after a start, because their partition was not loaded by their deadline.
    Loading = fixed "loading", Shard "limit_loading";
    /// Pages of ranges refused because too many replicas were still loading or indexing their keys.
    Indexing = fixed "indexing", Shard "limit_indexing";
    /// Requests refused because their keyspace was becoming serial, and they could not wait for the end of that.
    Conversion = fixed "conversion", Shard "limit_conversion";
    /// Transactions refused because they could not wait until the snapshots of a backup or a deletion were taken.
    SnapshotPause = fixed "snapshot_pause", Shard "limit_snapshot_pause";
    /// Peers' writes refused because `peer_requests_max` was reached.
    PeerRequests = setting "peer_requests_max", Shard "limit_peer_requests";
    /// Peers' writes refused because `peer_bytes_max` was reached.
    PeerBytes = fixed "peer_bytes_max", Shard "limit_peer_bytes";
    /// Writes not sent because `link_outstanding_bytes_max` or `link_outstanding_batches_max` was reached.
    LinkOutstandingBytes = fixed "link_outstanding_bytes_max", Shard "limit_link_outstanding";
    /// Reads refused or connections closed because the client did not read its responses in time: `link_queue_bytes_max`.
    LinkQueueBytes = setting "link_queue_bytes_max", Server "link_queue_bytes_max_hit";
    /// Connections refused because `connections_max` were open.
    Connections = setting "connections_max", Server "connections_max_hit";
    /// Clients refused because only the file descriptors reserved for the node itself were free: `open_files_max`, the
    /// process's limit of open files without these.
    OpenFiles = fixed "open_files_max", Server "open_files_max_hit";
    /// Requests refused because the queue to the shard of their key was full: `shard_queue_max`.
    ShardQueue = setting "shard_queue_max", Server "shard_queue_max_hit";
    /// Requests of HTTP and native clients refused because they would have waited too long for their turn: `started_work_max`.
    StartedWork = fixed "started_work_max", Server "started_work_max_hit";
    /// Requests for a status refused because `status_requests_max` were waiting.
    StatusRequests = fixed "status_requests_max", Server "status_requests_max_hit";
    /// Forwards that became hints because those in flight to their node took half of `link_outstanding_bytes_max`.
    ForwardBytes = fixed "forward_bytes", Shard "limit_forward_bytes";
    /// Forwards refused because half of `hints_pending_max` was reached. Their senders keep them as hints.
    ForwardHints = fixed "forward_hints", Shard "limit_forward_hints";
    /// Times that unfinished rounds had to wait, because those in progress took an eighth of `peer_requests_max`.
    RecoveryRounds = fixed "recovery_rounds", ShardWithoutEvent "limit_recovery_rounds";
    /// Requests about the topology that were refused because `admin_requests_max` was reached.
    AdminRequests = fixed "admin_requests_max", ShardWithoutEvent "limit_admin_requests";
    /// Scrapes refused because `scrapes_max` were in progress.
    Scrapes = fixed "scrapes_max", Server "scrapes_max_hit";
    /// Writes refused because `hints_pending_max` was reached.
    HintsPending = setting "hints_pending_max", Shard "limit_hints_pending";
    /// Hints not stored because those for their target have `hints_bytes_per_target_max`.
    HintsBytesPerTarget = setting "hints_bytes_per_target_max", Server "hints_bytes_per_target_max_hit";
    /// Hints not stored because they would take more than a fifth of the free disk space, or deleted because it ran low.
    HintsDiskShare = fixed "hints_disk_share", Server "hints_disk_share_hit";
    /// Hints not stored because the target's oldest hint is older than `hint_window`.
    HintWindow = setting "hint_window", ShardWithoutEvent "hints_beyond_window";
    /// Writes refused because `clock_parked_max` was reached.
    ClockParked = fixed "clock_parked_max", Shard "limit_clock_parked";
    /// Writes refused because a clock was further ahead than `clock_skew_max`: the stamp's, or this node's own.
    ClockSkew = setting "clock_skew_max", ShardWithoutEvent "clock_skew_refused";
    /// Writes accepted with a timestamp further ahead than `clock_skew_warn`.
    ClockSkewWarn = setting "clock_skew_warn", ShardWithoutEvent "clock_skew_warned";
    /// Writes that stopped waiting for their last replicas early, because `stragglers_max` or `request_bytes_max` was reached.
    Stragglers = fixed "stragglers_max", ShardWithoutEvent "stragglers_cut";
    /// Reads whose replicas were not compared because `background_max` was reached.
    Background = fixed "background_max", ShardWithoutEvent "background_skipped";
    /// Extra requests not made because of the hedging budget.
    HedgePercent = setting "hedge_percent_max", ShardWithoutEvent "hedges_withheld";
    /// TLS handshakes that were not complete after `tls_handshake_timeout`, 10 seconds.
    TlsHandshakeTimeout = fixed "tls_handshake_timeout", Server "tls_handshake_timeout_hit";
    /// Failed logins that were answered late because their address had `failed_logins_max`, 10, within a minute.
    FailedLogins = fixed "failed_logins_max", Server "failed_logins_max_hit";
    /// Commands of Redis clients refused: `argument_bytes_max`.
    ArgumentBytes = fixed "argument_bytes_max", Server "resp_argument_bytes_max_hit";
    /// Commands of Redis clients refused: `channel_bytes_max`.
    ChannelBytes = fixed "channel_bytes_max", Server "resp_channel_bytes_max_hit";
    /// Commands of Redis clients refused: `channels_listed_max`.
    ChannelsListed = fixed "channels_listed_max", Server "resp_channels_listed_max_hit";
    /// Commands of Redis clients refused: `subscriptions_max`.
    Subscriptions = fixed "subscriptions_max", Server "resp_subscriptions_max_hit";
    /// Broadcasts refused, or not sent to one node, because half of `link_queue_bytes_max` was in use: `broadcast_backlog`.
    BroadcastBacklog = fixed "broadcast_backlog", Server "broadcast_backlog_hit";
    /// Messages that another data centre missed, because it was too far behind the writes of their connection: `message_lag_max`.
    MessageLag = fixed "message_lag_max", Server "message_lag_max_hit";
    /// Watches refused because `watch_prefixes_max` was reached.
    WatchPrefixes = setting "watch_prefixes_max", Shard "limit_watch_prefixes";
    /// Requests refused because they would write more than `serial_write_bytes_max`.
    SerialWriteBytes = fixed "serial_write_bytes_max", SerialSender "limit_serial_write_bytes";
    /// Requests refused because they would read more than `serial_read_bytes_max`.
    SerialReadBytes = fixed "serial_read_bytes_max", SerialSender "limit_serial_read_bytes";
    /// Requests refused because they found further keys after `serial_runs_max` runs.
    SerialRuns = fixed "serial_runs_max", SerialSender "limit_serial_runs";
    /// Requests refused because they are larger than `serial_request_bytes_max`.
    SerialRequestBytes = fixed "serial_request_bytes_max", SerialSender "limit_serial_request_bytes";
    /// Requests refused because `serial_queue_bytes_max` was reached.
    SerialQueueBytes = fixed "serial_queue_bytes_max", SerialSender "limit_serial_queue_bytes";
    /// Scripts and transactions refused because `KEYS` would look at more than `serial_keys_listed_max` keys.
    SerialKeysListed = fixed "serial_keys_listed_max", SerialSender "limit_serial_keys_listed";
    /// Large runs refused because they needed more memory than `serial_work_bytes_max`.
    SerialWorkBytes = setting "serial_work_bytes_max", SerialSender "limit_serial_work_bytes";
    /// Large runs refused because they took longer than `serial_time_max`.
    SerialTime = setting "serial_time_max", SerialSender "limit_serial_time";
    /// Commands on several keys refused because they would process more than `command_work_bytes_max`.
    CommandWorkBytes = fixed "command_work_bytes_max", SerialSender "limit_command_work_bytes";
    /// Commands refused because a group or consumer has a name above `stream_name_bytes_max`.
    StreamNameBytes = fixed "stream_name_bytes_max", SerialSender "limit_stream_name_bytes";
    /// Watches refused because `watch_keys_max` was reached.
    WatchKeys = setting "watch_keys_max", Shard "limit_watch_keys";
    /// Times that a watch paused because `watch_bytes_max` was reached.
    WatchBytes = setting "watch_bytes_max", ShardWithoutEvent "limit_watch_bytes";
    /// Times that a watch paused or was refused because `watches_bytes_max` was reached.
    WatchesBytes = setting "watches_bytes_max", ShardWithoutEvent "limit_watches_bytes";
    /// Sets of changed keys dropped because `watch_set_bytes_max` was reached.
    WatchSetBytes = setting "watch_set_bytes_max", ShardWithoutEvent "limit_watch_set_bytes";
    /// Sets of changed keys dropped because `watch_sets_bytes_max` was reached.
    WatchSetsBytes = fixed "watch_sets_bytes_max", ShardWithoutEvent "limit_watch_sets_bytes";
    /// Requests for changed keys refused because `watch_streams_bytes_max` was reached.
    WatchStreamsBytes = fixed "watch_streams_bytes_max", Shard "limit_watch_streams_bytes";
    /// Redis clients closed because they held the most memory when all together held `clients_bytes_max`.
    ClientsBytes = fixed "clients_bytes_max", Server "resp_clients_bytes_max_hit";
    /// Subscribers closed because they read too slowly: `resp.subscriber_bytes_max`.
    RespSubscriberBytes = setting "resp.subscriber_bytes_max", Server "resp_subscriber_bytes_max_hit";
    /// Connections of Redis clients refused because `resp.connections_max` were open.
    RespConnections = setting "resp.connections_max", Server "resp_connections_max_hit";
    /// Connections of Sentinel clients refused because `resp.sentinel_connections_max` were open.
    SentinelConnections = setting "resp.sentinel_connections_max", Server "resp_sentinel_connections_max_hit";
    /// Sentinel clients closed because a command or their subscriptions were too large: `sentinel_input_max`.
    SentinelInput = fixed "sentinel_input_max", Server "resp_sentinel_input_max_hit";
    /// Commands of Redis clients refused because their reply would have been too large: `resp.output_bytes_max`.
    RespOutputBytes = setting "resp.output_bytes_max", Server "resp_output_bytes_max_hit";
    /// Connections of Redis clients closed because they read none of their replies for `resp.write_timeout`.
    RespWriteTimeout = setting "resp.write_timeout", Server "resp_write_timeout_hit";
    /// Connections of Redis clients closed because a command was not complete in time: `resp.command_timeout`.
    RespCommandTimeout = setting "resp.command_timeout", Server "resp_command_timeout_hit";
    /// Times that reading from a Redis client stopped because it did not read its replies: `resp.pipeline_bytes_max`.
    RespPipelineBytes = setting "resp.pipeline_bytes_max", Server "resp_pipeline_bytes_max_hit";
    /// Times that a Redis client was closed or not read from because of `resp.commands_bytes_max`.
    RespCommandsBytes = setting "resp.commands_bytes_max", Server "resp_commands_bytes_max_hit";
    /// Connections of HTTP clients refused because `http.connections_max` were open.
    HttpConnections = setting "http.connections_max", Server "http_connections_max_hit";
    /// Requests of HTTP clients refused because `http.requests_max` were in progress.
    HttpRequests = setting "http.requests_max", Server "http_requests_max_hit";
    /// Request bodies refused because they were longer than `http.body_bytes_max`.
    HttpBodyBytes = setting "http.body_bytes_max", Server "http_body_bytes_max_hit";
    /// Request bodies refused because all together would have had more than `http.bodies_bytes_max`.
    HttpBodiesBytes = setting "http.bodies_bytes_max", Server "http_bodies_bytes_max_hit";
    /// Request bodies that were not complete after `http.body_timeout`.
    HttpBodyTimeout = setting "http.body_timeout", Server "http_body_timeout_hit";
    /// Connections closed because the client read nothing for `http.write_timeout`.
    HttpWriteTimeout = setting "http.write_timeout", Server "http_write_timeout_hit";
    /// Event streams refused because `http.subscribers_max` were open.
    HttpSubscribers = setting "http.subscribers_max", Server "http_subscribers_max_hit";
    /// Event streams closed because the client was more than `http.events_kept_max` events behind.
    HttpEventsKept = setting "http.events_kept_max", Server "http_subscribers_cut_off";
    /// Watches and long polls refused because `http_watches_max` were open.
    HttpWatches = fixed "http_watches_max", Server "http_watches_max_hit";
    /// Watches ended and reads refused because the events and answers that clients had not read took `http_unsent_bytes_max`.
    HttpUnsentBytes = fixed "http_unsent_bytes_max", Server "http_unsent_bytes_max_hit";
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A limit is sent by its name, because rows may be added anywhere in the table.
impl Serialize for Limit {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl<'de> Deserialize<'de> for Limit {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Limit, D::Error> {
        Limit::from_name(<&str>::deserialize(deserializer)?)
            .ok_or_else(|| serde::de::Error::custom("unknown limit"))
    }
}

/// How often a state machine has hit each limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hits {
    counts: [u64; Limit::ALL.len()],
    with_event: u64,
}

impl Hits {
    /// Counts one hit.
    #[inline]
    pub fn add(&mut self, limit: Limit) {
        self.add_many(limit, 1);
    }

    /// Counts `count` hits.
    #[inline]
    pub fn add_many(&mut self, limit: Limit, count: u64) {
        self.counts[limit as usize] += count;
        if limit.counted_by() == CountedBy::Shard {
            self.with_event += count;
        }
    }

    /// The sum of the hits that become events. A driver compares it after each tick, which is cheaper than comparing all counts.
    #[inline]
    pub fn with_event(&self) -> u64 {
        self.with_event
    }

    /// The name and value of the counter of each limit that shards count.
    pub fn entries(self) -> impl Iterator<Item = (&'static str, u64)> {
        let of_shards = Limit::ALL.iter().filter(|limit| limit.counted_by() != CountedBy::Server);
        of_shards.map(move |&limit| (limit.counter(), self[limit]))
    }

    /// The sum of both.
    #[must_use]
    pub fn plus(mut self, other: &Hits) -> Hits {
        for &limit in Limit::ALL {
            self.add_many(limit, other[limit]);
        }
        self
    }
}

impl Default for Hits {
    fn default() -> Hits {
        Hits { counts: [0; Limit::ALL.len()], with_event: 0 }
    }
}

impl Index<Limit> for Hits {
    type Output = u64;

    fn index(&self, limit: Limit) -> &u64 {
        &self.counts[limit as usize]
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_limit_has_a_name_and_a_counter_of_its_own() {
        for &limit in Limit::ALL {
            assert_eq!(Limit::from_name(limit.name()), Some(limit));
        }
        let counters: BTreeSet<_> = Limit::ALL.iter().map(|limit| limit.counter()).collect();
        assert_eq!(counters.len(), Limit::ALL.len());
    }

    #[test]
    fn hits_are_summed_by_limit_and_only_some_become_events() {
        let (mut one, mut other) = (Hits::default(), Hits::default());
        one.add(Limit::Requests);
        other.add_many(Limit::Requests, 2);
        other.add(Limit::HedgePercent);
        let sum = one.plus(&other);
        assert_eq!([sum[Limit::Requests], sum[Limit::HedgePercent], sum[Limit::KeyBytes]], [3, 1, 0]);
        assert_eq!(sum.with_event(), 3);
    }
}
