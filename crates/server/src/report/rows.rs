//! The metrics that are not one plain counter.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::iter::repeat;
use std::time::Duration;

use quorate_node::ShardStatus;
use quorate_status::Reason;
use quorate_types::Limit;
use quorate_wire::{CacheFigures, Figure, KeyspaceRepair, KeyspaceStatus, MemberState, Traffic as OfClient};

use super::snapshot::{PeerMetrics, Sample, Snapshot, Value};
use super::table::Source::{Counter, Found, Of};
use super::table::{Group, Kind, Metric};
use crate::metrics::keyspace_traffic::Traffic;
use crate::metrics::latency::LatencyHistogram;
use crate::metrics::request_counts::AnswerCount;
use crate::metrics::request_labels::Protocol;
use crate::report::repair;
use crate::state::clock::wall_ms;

fn limit_hits(snapshot: &Snapshot) -> Vec<Sample> {
    Limit::ALL.iter().map(|limit| Sample::of(limit.name(), snapshot.counter(limit.counter()))).collect()
}

fn bare(value: impl Into<Value>) -> Vec<Sample> {
    vec![Sample::bare(value)]
}

fn micros(micros: u32) -> f64 {
    f64::from(micros) / 1e6
}

fn of_all_shards(snapshot: &Snapshot, value: impl Fn(&ShardStatus) -> u64) -> u64 {
    snapshot.shards.iter().map(value).sum()
}

fn per_peer<V: Into<Value>>(snapshot: &Snapshot, value: impl Fn(&PeerMetrics) -> V) -> Vec<Sample> {
    snapshot.peers.iter().map(|peer| Sample::of(&peer.name, value(peer))).collect()
}

fn per_keyspace(snapshot: &Snapshot, value: impl Fn(&KeyspaceStatus) -> u64) -> Vec<Sample> {
    snapshot.status.keyspaces.iter().map(|keyspace| Sample::of(&keyspace.name, value(keyspace))).collect()
}

fn traffic(snapshot: &Snapshot, value: fn(&Traffic) -> u64) -> Vec<Sample> {
    per_keyspace(snapshot, |keyspace| snapshot.traffic.get(&keyspace.id).map_or(0, value))
}

fn per_cache<V: Into<Value>>(snapshot: &Snapshot, value: impl Fn(CacheFigures) -> V) -> Vec<Sample> {
    where_known(snapshot, |keyspace| keyspace.cache.map(&value))
}

/// One sample for each keyspace that has a value.
fn where_known<V: Into<Value>>(
    snapshot: &Snapshot,
    value: impl Fn(&KeyspaceStatus) -> Option<V>,
) -> Vec<Sample> {
    snapshot.status.keyspaces.iter().filter_map(|it| Some(Sample::of(&it.name, value(it)?))).collect()
}

fn per_user(snapshot: &Snapshot, what: OfClient) -> Vec<Sample> {
    snapshot.users.iter().map(|(user, counts)| Sample::of(user, counts[what as usize])).collect()
}

fn per_setting(snapshot: &Snapshot, values: fn(&KeyspaceStatus) -> &BTreeMap<String, u64>) -> Vec<Sample> {
    let all = snapshot.status.keyspaces.iter().flat_map(|it| repeat(&it.name).zip(values(it)));
    all.map(|(keyspace, (setting, value))| Sample::of_two([keyspace, setting], *value)).collect()
}

/// One sample for each keyspace that has more than one replica.
fn per_repaired(snapshot: &Snapshot, value: impl Fn(&KeyspaceRepair) -> u32) -> Vec<Sample> {
    let replicated = snapshot
        .status
        .keyspaces
        .iter()
        .filter(|keyspace| snapshot.topology.replicas_for(keyspace.n.into()) > 1);
    let sample = |keyspace: &KeyspaceStatus| {
        let repair = snapshot.repair.keyspaces.iter().find(|repair| repair.keyspace == keyspace.id)?;
        Some(Sample::of(&keyspace.name, u64::from(value(repair))))
    };
    replicated.filter_map(sample).collect()
}

fn per_target<V: Into<Value>>(
    snapshot: &Snapshot,
    value: impl Fn(&quorate_wire::HintStatus) -> Option<V>,
) -> Vec<Sample> {
    let sample = |(name, hints): &(String, _)| value(hints).map(|value| Sample::of(name, value));
    snapshot.hints.iter().filter_map(sample).collect()
}

fn slow_nodes(snapshot: &Snapshot) -> Vec<Sample> {
    let conditions = &snapshot.status.conditions;
    let all =
        repeat("ping").zip(&conditions.slow_ping_ms).chain(repeat("disk").zip(&conditions.slow_sync_ms));
    all.map(|(cause, (peer, ms))| Sample::of_two([peer, cause], *ms as f64 / 1e3)).collect()
}

fn reasons(snapshot: &Snapshot) -> Vec<Sample> {
    let is_found = |reason: &Reason| snapshot.findings.iter().any(|finding| finding.reason == reason.name);
    Reason::all().map(|reason| Sample::of(reason.name, u64::from(is_found(reason)))).collect()
}

fn answers(snapshot: &Snapshot) -> Vec<Sample> {
    let sample = |row: AnswerCount| Sample {
        labels: [row.protocol, row.verb, row.level, row.outcome].map(str::to_owned).into(),
        value: row.count.into(),
    };
    snapshot.requests.answers().map(sample).collect()
}

fn latencies(snapshot: &Snapshot) -> Vec<Sample> {
    let sample = |(protocol, verb, latency): (&str, &str, &LatencyHistogram)| Sample {
        labels: vec![protocol.to_owned(), verb.to_owned()],
        value: Value::Histogram { sum: latency.sum_seconds(), buckets: latency.buckets() },
    };
    snapshot.requests.latencies().map(sample).collect()
}

fn connections(snapshot: &Snapshot) -> Vec<Sample> {
    Protocol::WORDS.iter().zip(snapshot.clients).map(|(protocol, open)| Sample::of(protocol, open)).collect()
}

fn by_tls(snapshot: &Snapshot, plain: Figure, tls: Figure) -> Vec<Sample> {
    vec![Sample::of("false", snapshot.of_status(plain)), Sample::of("true", snapshot.of_status(tls))]
}

fn oldest_hints(snapshot: &Snapshot) -> Vec<Sample> {
    per_target(snapshot, |hints| Some(wall_ms().saturating_sub(hints.oldest_wall_ms?) as f64 / 1e3))
}

fn replication_lag(snapshot: &Snapshot) -> Vec<Sample> {
    let lags = snapshot.status.replication_lag_ms.iter();
    lags.map(|(datacenter, ms)| Sample::of(datacenter, Duration::from_millis(*ms).as_secs_f64())).collect()
}

fn node(snapshot: &Snapshot) -> Vec<Sample> {
    let status = &snapshot.status;
    vec![Sample {
        labels: vec![status.name.clone(), snapshot.cluster_name.clone(), status.generation.0.to_string()],
        value: Value::Whole(1),
    }]
}

fn members(snapshot: &Snapshot) -> Vec<Sample> {
    use MemberState::{Absent, Active, Leaving, Lost};
    let count =
        |state| snapshot.topology.members().iter().filter(|member| member.state == state).count() as u64;
    let states = [("active", Active), ("leaving", Leaving), ("lost", Lost), ("absent", Absent)];
    states.map(|(label, state)| Sample::of(label, count(state))).into()
}

fn suspicion(snapshot: &Snapshot) -> Vec<Sample> {
    snapshot.gossip.iter().map(|(name, row)| Sample::of(name, row.phi_milli as f64 / 1e3)).collect()
}

pub(super) fn maybe<V: Into<Value>>(value: Option<V>) -> Vec<Sample> {
    value.map(Sample::bare).into_iter().collect()
}

/// Declares [`ROWS`]: group, kind, name, labels, source and description of each metric.
macro_rules! metrics {
    ($($group:ident $kind:ident $name:literal $([$($label:literal),*])? = $source:expr, $help:literal;)*) => {
        /// The name, help text and source of each of these metrics.
        pub(crate) const ROWS: &[Metric] = &[$(Metric {
            name: Cow::Borrowed($name),
            group: Group::$group,
            kind: Kind::$kind,
            labels: &[$($($label),*)?],
            help: $help,
            source: $source,
        }),*];
    };
}

metrics! {
    Requests Counter "quorate_requests" ["door", "verb", "level", "outcome"] = Found(answers),
        "Requests of clients, counted when their response is sent. A Redis command with several keys counts as several requests. `duplicate`: the same request was already in progress.";
    Requests Histogram "quorate_request_duration_seconds" ["door", "verb"] = Found(latencies),
        "Time from the tick that takes a request to its response.";
    Requests Counter "quorate_keyspace_requests" ["keyspace"] = Found(|s| traffic(s, |it| it.requests)),
        "Requests of clients in each keyspace, counted when they arrive.";
    Requests Counter "quorate_keyspace_errors" ["keyspace"] = Found(|s| traffic(s, |it| it.errors)),
        "Those of them that failed or were refused, or whose outcome is unknown.";
    Requests Counter "quorate_keyspace_request_bytes" ["keyspace"] = Found(|s| traffic(s, |it| it.request_bytes)),
        "Bytes of the keys, values and arguments in these requests.";
    Requests Counter "quorate_keyspace_response_bytes" ["keyspace"] = Found(|s| traffic(s, |it| it.response_bytes)),
        "Bytes of the values in their responses, and of the keys in those of scans. The events of watches are not counted.";
    Requests Counter "quorate_user_requests" ["user"] = Found(|s| per_user(s, OfClient::Requests)),
        "Requests and Redis commands of each user. The user is empty before a login.";
    Requests Counter "quorate_user_errors" ["user"] = Found(|s| per_user(s, OfClient::Errors)),
        "Requests and Redis commands of each user that were answered with an error.";
    Requests Counter "quorate_user_received_bytes" ["user"] = Found(|s| per_user(s, OfClient::BytesIn)),
        "Bytes that the clients of each user have sent to this node.";
    Requests Counter "quorate_user_sent_bytes" ["user"] = Found(|s| per_user(s, OfClient::BytesOut)),
        "Bytes that this node has sent to the clients of each user.";
    Requests Counter "quorate_requests_begun" = Counter("requests"),
        "Requests of clients that reached the shard of their key, duplicates included.";
    Requests Gauge "quorate_requests_in_flight" = Of(Figure::RequestsInFlight),
        "Requests in progress that this node coordinates.";
    Requests Gauge "quorate_requests_blocked" = Of(Figure::RequestsBlocked),
        "Blocking commands that wait on this node for an element, such as those of idle workers.";
    Requests Gauge "quorate_connections_open" ["door"] = Found(connections),
        "Connections of clients.";
    Requests Gauge "quorate_sessions" = Of(Figure::Sessions),
        "Client sessions whose writes are remembered, so that a duplicate is not executed again.";
    Limits Counter "quorate_limit_hits" ["limit"] = Found(limit_hits),
        "Hits of each limit, by its name in the configuration.";
    Limits Gauge "quorate_value_bytes_max" = Of(Figure::ValueBytesMax),
        "The largest value that a client of this node may write now.";
    Limits Counter "quorate_values_too_large" = Of(Figure::ValuesTooLarge),
        "Values, collections and arguments that were refused for their size.";
    Peers Gauge "quorate_peer_alive" ["peer"] = Found(|s| per_peer(s, |peer| u64::from(peer.alive))),
        "1 while requests are sent to the peer.";
    Peers Gauge "quorate_peer_rtt_seconds" ["peer"] = Found(|s| per_peer(s, |peer| micros(peer.rtt_us))),
        "Smoothed round trip time of the pings to the peer; 0: none yet.";
    Peers Gauge "quorate_slow_node_seconds" ["peer", "cause"] = Found(slow_nodes),
        "For a node that is much slower than the others, perhaps this one: how long its last slow `ping` or write to its `disk` took.";
    Peers Gauge "quorate_peer_in_flight" ["peer"] = Found(|s| per_peer(s, |peer| peer.in_flight)),
        "Writes and reads sent to the peer and not answered.";
    Peers Gauge "quorate_peer_queue_bytes" ["peer"] = Found(|s| per_peer(s, |peer| peer.queue_bytes)),
        "Bytes in the send queues to the peer.";
    Peers Gauge "quorate_peer_links" ["peer"] = Found(|s| per_peer(s, |peer| peer.links)),
        "Links to and from the peer that are up.";
    Clocks Gauge "quorate_peer_clock_ahead_seconds" ["peer"] = Found(|s| per_peer(s, |peer| peer.clock_ahead_ms as f64 / 1e3)),
        "Difference of the peer's clock to this node's at the last ping; negative: it is behind.";
    Log Counter "quorate_wal_records" = Found(|s| bare(s.wal.0.appends)),
        "Records appended to the log.";
    Log Counter "quorate_wal_record_bytes" = Found(|s| bare(s.wal.0.append_bytes)),
        "Bytes of the records appended to the log, without headers.";
    Log Counter "quorate_wal_batches" = Found(|s| bare(s.wal.0.batches)),
        "Batches written to the log.";
    Log Counter "quorate_wal_batch_records" = Found(|s| bare(s.wal.0.batch_records)),
        "Records in the batches written. Divided by the batches: records per batch.";
    Log Counter "quorate_wal_written_bytes" = Found(|s| bare(s.wal.0.batch_bytes)),
        "Bytes written to the log, headers and padding included.";
    Log Counter "quorate_wal_syncs" = Found(|s| bare(s.wal.0.syncs)),
        "Batches that were synced.";
    Log Counter "quorate_wal_sync_duration_seconds" = Found(|s| bare(s.wal.0.sync_time.as_secs_f64())),
        "Time spent in syncs. Divided by the syncs: time per sync.";
    Log Gauge "quorate_wal_sync_max_seconds" = Found(|s| bare(s.wal.0.sync_time_max.as_secs_f64())),
        "The longest sync since the start.";
    Log Gauge "quorate_wal_sync_recent_seconds" = Found(|s| bare(micros(s.status.wal.sync_us))),
        "Duration of recent syncs: the first quartile of the last 16.";
    Log Gauge "quorate_wal_wait_seconds" = Found(|s| bare(s.of_status(Figure::LogWaitMs) as f64 / 1e3)),
        "How long the oldest record that is not committed yet has waited for the disk.";
    Log Gauge "quorate_wal_durable_lag_records" = Found(|s| bare(s.wal.1.staged.get().saturating_sub(s.wal.1.durable.get()))),
        "Records appended to the log that are not durable yet.";
    Log Gauge "quorate_wal_staged_bytes" = Found(|s| bare(s.wal.0.staged_bytes)),
        "Bytes in the log's buffer that are not written yet.";
    Log Gauge "quorate_wal_replay_records" = Found(|s| bare(s.status.wal.appended_lsn.saturating_sub(s.status.wal.replay_lsn))),
        "Records that a start would replay: those after the last checkpoint.";
    Log Gauge "quorate_wal_segments" = Found(|s| bare(s.wal.0.segments)),
        "Segments of the log on disk.";
    Log Gauge "quorate_wal_retained_bytes" = Found(|s| bare(s.wal.0.retained_bytes)),
        "Bytes of the log that are kept on disk.";
    Log Counter "quorate_wal_rotations" = Found(|s| bare(s.wal.0.rotations)),
        "Rotations of the log to its next segment.";
    Log Counter "quorate_wal_rotation_stalls" = Found(|s| bare(s.wal.0.rotation_stalls)),
        "Rotations that had to wait until the next segment was created.";
    Log Gauge "quorate_disk_available_bytes" = Of(Figure::ValuesDiskFreeBytes),
        "Free space of the data directory's disk that is left before the node refuses values.";
    Log Gauge "quorate_disk_free_inodes" = Of(Figure::DiskFreeInodes),
        "How many more files that disk can hold. Absent if its file system has no such limit.";
    Store Gauge "quorate_last_backup_age_seconds" = Of(Figure::LastBackupAgeSeconds),
        "Time since the last complete backup began. Absent until one has included this node.";
    Store Gauge "quorate_erasure_failing" = Of(Figure::ErasureFailing),
        "1 if the last attempt to erase deleted values from the disk has failed.";
    Log Gauge "quorate_wal_failed" = Found(|s| bare(u64::from(s.status.wal.failed.is_some()))),
        "1 while the node refuses writes: its disk is full, or its log has failed.";
    Store Gauge "quorate_store_keys" ["keyspace"] = Found(|s| per_keyspace(s, |keyspace| keyspace.keys)),
        "Records with a value in this node's copies, expired ones included.";
    Store Gauge "quorate_store_tombstones" ["keyspace"] = Found(|s| per_keyspace(s, |keyspace| keyspace.tombstones)),
        "Deletions in this node's copies.";
    Store Gauge "quorate_store_bytes" ["keyspace"] = Found(|s| per_keyspace(s, |keyspace| keyspace.bytes)),
        "Bytes of keys and values in this node's copies.";
    Replica Gauge "quorate_serial_recent_refusals" ["keyspace", "setting"] =
        Found(|s| per_setting(s, |it| &it.serial_refusals)),
        "Requests of this node's clients that exceeded this limit of a serial keyspace. It returns to 0 after 15 minutes without one.";
    Store Gauge "quorate_quota_max" ["keyspace", "setting"] = Found(|s| per_setting(s, |it| &it.quota_max)),
        "The quota of a keyspace: its `bytes_max` or `keys_max`.";
    Store Gauge "quorate_quota_used" ["keyspace", "setting"] = Found(|s| per_setting(s, |it| &it.quota_used)),
        "The bytes or keys that count for that quota. Each node reports those of the whole cluster.";
    Store Gauge "quorate_cache_max_bytes" ["keyspace"] = Found(|s| per_cache(s, |cache| cache.bytes_max)),
        "The size of one copy of a keyspace that evicts: its `cache_bytes_max`.";
    Store Counter "quorate_cache_hits" ["keyspace"] = Found(|s| per_cache(s, |cache| cache.hits)),
        "Reads of such a keyspace that this node has coordinated, and that found a value.";
    Store Counter "quorate_cache_misses" ["keyspace"] = Found(|s| per_cache(s, |cache| cache.misses)),
        "Reads of such a keyspace that this node has coordinated, and that found no value.";
    Store Counter "quorate_cache_evicted_keys" ["keyspace"] = Found(|s| where_known(s, |it| it.evicted_keys)),
        "Keys that were evicted from this node's copies of such a keyspace, or by this node as the runner of one with `evict`.";
    Store Gauge "quorate_serial_nothing_to_evict" ["keyspace"] =
        Found(|s| where_known(s, |it| it.has_nothing_to_evict.map(u64::from))),
        "1 if this node, as the runner of a keyspace with `evict`, may evict too little to keep it below 90 % of its limits.";
    Store Gauge "quorate_cache_oldest_key_age_seconds" ["keyspace"] = Found(|s| per_cache(s, |cache| cache.oldest_age_ms as f64 / 1e3)),
        "Time since the oldest key of such a keyspace was written, estimated from a sample.";
    Store Gauge "quorate_memory_max_bytes" = Of(Figure::MemoryBytesMax),
        "The memory that the process may use: `memory_bytes_max`, or its default for this machine or container.";
    Store Gauge "quorate_store_index_bytes" = Of(Figure::IndexBytes),
        "Memory that can't be evicted: keys and versions of values on disk, tombstones, small values.";
    Store Gauge "quorate_keys_memory_bytes" = Of(Figure::KeysMemoryBytes),
        "Memory that the keys need, whether their values are cached or not. Plan for at most 70 % of the budget.";
    Store Gauge "quorate_memory_overhead_bytes" = Of(Figure::MemoryOverheadBytes),
        "Memory that the process has had for ten seconds or more beside keys and values: buffers, connections and the program.";
    Store Gauge "quorate_store_ordered_index_bytes" = Of(Figure::OrderedIndexBytes),
        "The part of `quorate_store_index_bytes` that keeps the keys of ordered keyspaces in order.";
    Store Gauge "quorate_store_cache_bytes" = Of(Figure::CacheBytes),
        "Memory of the records whose values can be evicted.";
    Store Gauge "quorate_store_changed_bytes" = Of(Figure::ChangedBytes),
        "Memory of the changes that wait for the next checkpoint.";
    Store Counter "quorate_store_cache_hits" = Of(Figure::CacheHits),
        "Reads of a record that was in memory.";
    Store Counter "quorate_store_cache_misses" = Of(Figure::CacheMisses),
        "Reads of a value from disk.";
    Store Counter "quorate_store_evictions" = Of(Figure::CacheEvictions),
        "Values that were evicted from memory.";
    Store Gauge "quorate_store_compression_saved_bytes" = Of(Figure::CompressionSavedBytes),
        "Memory that the keyspace option `memory_compression` saves.";
    Store Gauge "quorate_store_partitions_loading" = Of(Figure::PartitionsLoading),
        "Partitions that are not loaded yet after the start. A request for one waits until it is.";
    Store Gauge "quorate_store_runs" = Of(Figure::Runs),
        "Data files on disk.";
    Store Gauge "quorate_store_runs_bytes" = Of(Figure::RunBytes),
        "Bytes of the data files.";
    Store Counter "quorate_store_written_bytes" = Of(Figure::BytesWritten),
        "Bytes written to the log and to data files.";
    Store Gauge "quorate_store_scrubbed_percent" = Of(Figure::ScrubPercent),
        "Share of the data files' bytes that were written or checked within `scrub_interval`.";
    Store Counter "quorate_store_damage_found" = Of(Figure::DamageFound),
        "Places in files that were corrupt or could not be read.";
    Store Gauge "quorate_store_damaged" = Of(Figure::Damaged),
        "1 until all damaged data files are written again.";
    Store Gauge "quorate_store_lost_values" = Of(Figure::LostValues),
        "Values that can't be read from disk, and that no other replica has supplied yet.";
    Store Gauge "quorate_intents_stuck" = Of(Figure::IntentsStuck),
        "Keys that have been in one unfinished transaction for ten seconds or more.";
    Store Gauge "quorate_partitions_behind" = Of(Figure::PartitionsBehind),
        "Partitions whose copies here are incomplete after the loss of a disk. Other replicas answer reads of them.";
    Store Gauge "quorate_catch_up_seconds_left" = Found(|s| bare(s.of_status(Figure::CatchUpSecondsLeft))),
        "Estimated time until these copies are complete.";
    Topology Gauge "quorate_topology_epoch" = Of(Figure::TopologyEpoch),
        "Epoch of the topology that the members have agreed on; 1: the cluster is not founded.";
    Topology Gauge "quorate_topology_members" ["state"] = Found(members),
        "Members that are active, leaving, lost or absent.";
    Topology Gauge "quorate_member_set_aside" = Found(|s| bare(u64::from(s.topology.aside().is_some()))),
        "1 while a member is set aside, so that a majority purges without it, and until it has caught up.";
    Topology Gauge "quorate_topology_partitions_to_move" = Of(Figure::PartitionsToMove),
        "Partitions of the cluster that are not yet where they belong; each keyspace counts separately.";
    Topology Counter "quorate_topology_copies_moved" = Found(|s| bare(s.topology.view().copies_moved)),
        "Copies of partitions that have moved in the cluster since its founding.";
    Topology Gauge "quorate_surplus_copies" = Of(Figure::SurplusCopies),
        "Copies of partitions that this node must still hand over or drop.";
    Topology Gauge "quorate_stand_in_records" = Of(Figure::StandInRecords),
        "Records that this node holds for replicas that were down (sloppy quorum).";
    Peers Gauge "quorate_peer_suspicion" ["peer"] = Found(suspicion),
        "Phi of the failure detector, from the peer's heartbeats; above 8 the peer is suspected.";
    Peers Gauge "quorate_replication_lag_seconds" ["datacenter"] = Found(replication_lag),
        "Age of the oldest write of this coordinator that the data centre has not acknowledged. After a restart or a dropped hint, the time since all copies were identical, until they are again.";
    Hints Gauge "quorate_hints_durable" ["target"] = Found(|s| per_target(s, |hints| Some(hints.durable))),
        "Hints on disk that wait for their target.";
    Hints Gauge "quorate_hints_bytes" ["target"] = Found(|s| per_target(s, |hints| Some(hints.bytes))),
        "Bytes on disk of the hints for a target.";
    Hints Gauge "quorate_hints_oldest_age_seconds" ["target"] = Found(oldest_hints),
        "How long the oldest hint for a target has waited.";
    Hints Gauge "quorate_hints_pending" = Of(Figure::HintsPending),
        "Hints that wait for this node's disk.";
    Watches Gauge "quorate_watched_keys" = Found(|s| bare(of_all_shards(s, |shard| shard.watches.keys as u64))),
        "Watches of one key that this node serves.";
    Watches Gauge "quorate_watched_prefixes" = Found(|s| bare(of_all_shards(s, |shard| shard.watches.prefixes as u64))),
        "Watches of a prefix that this node serves.";
    Watches Gauge "quorate_watches_bytes" = Found(|s| bare(of_all_shards(s, |shard| shard.watches.bytes as u64))),
        "Memory for the keys and events of the watches that this node serves.";
    Watches Gauge "quorate_watch_streams" = Found(|s| bare(of_all_shards(s, |shard| shard.watch_streams))),
        "Watches of all nodes that ask this replica for changed keys, counted once for each shard that they ask.";
    Watches Gauge "quorate_watch_streams_bytes" = Found(|s| bare(of_all_shards(s, |shard| shard.watch_streams_bytes))),
        "Memory that this replica uses to collect changed keys for watches.";
    Repair Gauge "quorate_repair_partitions" ["keyspace"] = Found(|s| per_repaired(s, |keyspace| keyspace.compared)),
        "Partitions whose replicas this node compares, since it is the first live one.";
    Repair Gauge "quorate_repair_partitions_identical" ["keyspace"] = Found(|s| per_repaired(s, |keyspace| keyspace.identical)),
        "Partitions among them that were identical on all replicas at the last comparison.";
    Repair Gauge "quorate_repair_proof_age_seconds" = Found(|s| maybe(repair::proof_age(&s.repair))),
        "Time since all partitions that this node compares were found identical on all replicas.";
    Repair Gauge "quorate_repair_pulls" = Found(|s| bare(s.repair.pulls)),
        "Pulls of partitions that wait or are in progress.";
    Repair Counter "quorate_repair_pulled_records" = Counter("pulled"),
        "Missing records that this node pulled from other replicas.";
    Repair Counter "quorate_repair_pulled_bytes" = Found(|s| bare(s.repair.pulled_bytes)),
        "Bytes pulled from other replicas, digests and keys included.";
    RedisClients Gauge "quorate_resp_half_commands_bytes" = Found(|s| bare(s.partial_commands_bytes)),
        "Bytes of incomplete and waiting commands, limited by `resp.commands_bytes_max`.";
    RedisClients Gauge "quorate_resp_clients_memory_bytes" = Found(|s| bare(s.redis_memory_bytes)),
        "Bytes of commands, replies, subscriptions and messages that Redis clients hold, limited by `clients_bytes_max`.";
    RedisClients Gauge "quorate_resp_sentinel_connections" = Found(|s| bare(s.sentinel_connections)),
        "Open connections of Sentinel clients, limited by `resp.sentinel_connections_max`.";
    HttpClients Gauge "quorate_http_requests_under_way" = Found(|s| bare(s.http.requests)),
        "Requests of HTTP clients in progress, limited by `http.requests_max`.";
    HttpClients Gauge "quorate_http_bodies_bytes" = Found(|s| bare(s.http.bodies_bytes)),
        "Bytes of request bodies in progress, limited by `http.bodies_bytes_max`.";
    Security Gauge "quorate_tls_links" ["tls"] = Found(|s| by_tls(s, Figure::LinksPlain, Figure::LinksTls)),
        "Open links from and to peers, without and with TLS.";
    Security Gauge "quorate_tls_clients" ["tls"] = Found(|s| by_tls(s, Figure::ClientsPlain, Figure::ClientsTls)),
        "Open connections of clients, without and with TLS.";
    Security Gauge "quorate_tls_certificate_expiry_timestamp_seconds" = Of(Figure::CertificateEndsAt),
        "When the node's certificate or its CA expires, seconds since the Unix epoch.";
    Security Gauge "quorate_reload_failing" = Of(Figure::ReloadFailing),
        "1 if the last reload failed, so that older settings, certificates and users are in force.";
    Node Gauge "quorate_health_reason" ["reason"] = Found(reasons),
        "1 while the node finds this reason for attention, which `kvctl status` shows too.";
    Node Info "quorate_build" ["version"] = Found(|_| vec![Sample::of(env!("CARGO_PKG_VERSION"), 1)]),
        "Version of the software.";
    Node Info "quorate_node" ["node", "cluster", "generation"] = Found(node),
        "Name, cluster and generation of the node.";
    Node Gauge "quorate_uptime_seconds" = Found(|s| bare(s.status.uptime_ms as f64 / 1e3)),
        "Time since the node's start.";
    Node Gauge "quorate_shards" = Found(|s| bare(u64::from(s.status.shards))),
        "Shards: threads that own data.";
    Node Counter "quorate_log_lines_lost" = Found(|_| bare(crate::logs::lines_lost())),
        "Log lines lost because standard error was not read or could not be written.";
    Node Counter "process_cpu_seconds" = Found(|s| maybe(s.process.cpu_seconds)),
        "Processor time, user and system.";
    Node Gauge "process_resident_memory_bytes" = Of(Figure::ProcessResidentBytes),
        "Memory that is resident.";
    Node Gauge "process_open_fds" = Found(|s| maybe(s.process.open_fds)),
        "Open file descriptors.";
    Node Gauge "process_max_fds" = Found(|s| maybe(s.process.max_fds)),
        "Limit of open file descriptors.";
    Node Gauge "process_threads" = Found(|s| maybe(s.process.threads)),
        "Threads.";
    Node Gauge "process_start_time_seconds" = Found(|s| maybe(s.process.start_seconds)),
        "When the process started, seconds since the Unix epoch.";
}
