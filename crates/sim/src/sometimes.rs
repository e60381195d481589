//! Rare events that must happen at least once in a large sweep. If one never does, the sweep tests less than it seems
//! to.
//!
//! Source: Antithesis's *sometimes* assertions; FoundationDB's `TEST` macros.

use quorate_types::failpoints::Point;

use crate::plan::Fault;

/// The names of all faults, recoveries, reachable limits and named points.
pub fn names() -> impl Iterator<Item = &'static str> {
    [Fault::NAMES, COUNTERS, OF_DATACENTERS, OF_WATCHERS, OF_BURSTS, OF_REDIS, OF_CACHES, OF_SERIAL]
        .into_iter()
        .chain([OF_JOBS, OF_LARGE_RUNS, OF_ABSENCES, OF_CONVERSIONS, OF_RANGES, OF_PREPARED_COMMITS])
        .chain([OF_TRANSACTIONS])
        .flatten()
        .copied()
        .chain(Point::all().map(Point::name))
}

/// Counters of plans with data centres.
pub const OF_DATACENTERS: &[&str] = &["local request checked", "crossings of a write checked", "lag checked"];

/// Counters of plans with a limited capacity.
pub const OF_BURSTS: &[&str] = &["burst checked", "recovery from a burst checked"];

/// Counters of plans with Redis clients.
pub const OF_REDIS: &[&str] =
    &["pipelined read checked", "read after a message checked", "read after a far message checked"];

/// Counters of plans in which a keyspace becomes serial.
pub const OF_CONVERSIONS: &[&str] =
    &["keyspace converted under load", "conversion cancelled", "read around a conversion checked"];

/// Counters of plans with ordered keyspaces.
pub const OF_RANGES: &[&str] = &[
    "key in a range checked",
    "key absent from a range checked",
    "key of a session in a range checked",
    "cached key in a range checked",
    "serial key in a range checked",
    "range around a conversion checked",
    "range continued",
    "range in reverse",
    "range with a member down",
    "range at a local level",
    "range after the order was switched on",
    "whole range compared with a scan",
];

/// Counters of plans with transactions in an ordinary keyspace.
pub const OF_TRANSACTIONS: &[&str] =
    &["transaction committed", "keys of a dead coordinator read", "backup beside transactions checked"];

/// Counters of plans with a cache.
pub const OF_CACHES: &[&str] = &["eviction_marks", "read of an evicted key checked"];

/// Counters of plans with a serial keyspace.
pub const OF_SERIAL: &[&str] = &[
    "serial write checked",
    "serial read checked",
    "serial request not run",
    "serial outcome unknown",
    "serial write with an unknown outcome found",
    "serial backup checked",
    "serial backup restored",
    "backup overtaken by a write",
    "blocked client woken",
    "blocked client disconnected",
    "prepared commit after a flush",
    "eviction checked",
    "eviction beside permanent keys checked",
];

/// Counters of plans with a job queue.
pub const OF_JOBS: &[&str] = &[
    "job delivered",
    "job delivered again",
    "failed request repeated",
    "backlog drained",
    "push refused for lack of room",
    "oversized request refused",
];

/// Counters of plans with large runs.
pub const OF_LARGE_RUNS: &[&str] =
    &["serial_large_runs", "parts decided", "parts discarded", "parts continued by another runner"];

/// What commits that skip their first phase meet in plans with a backlog.
pub const OF_PREPARED_COMMITS: &[&str] = &[
    "prepared commit of a part",
    "prepared commit with delayed puts",
    "prepared commit during a move",
    "prepared commit after a takeover",
    "prepared commit after a purge of votes",
];

/// Counters of plans in which a member is set aside.
pub const OF_ABSENCES: &[&str] = &[
    "member set aside",
    "run with a purge by a majority",
    "key purged by a majority",
    "read of such a key checked",
    "failure during a return",
    "serial backup without a member checked",
    "backup without a member restored",
    "prepared commit without a member",
];

/// Counters of plans with watchers.
pub const OF_WATCHERS: &[&str] = &[
    "value watched",
    "deletion watched",
    "siblings watched",
    "read answered without its value",
    "change of an expiry watched",
    "watcher paused",
    "watcher stalled",
    "cursor taken to another node",
    "watcher moved to another data centre",
    "watcher reset by a purge",
    "watcher reset by a truncation",
    "watcher reset in its listing",
    "watcher reset after a restore",
    "watcher synced that must not be reset",
    "key of a watcher checked",
    "time of a write checked beside watchers",
];

/// Counters of runs, nodes and the network.
const COUNTERS: &[&str] = &[
    "idle in peace",
    "frames dropped",
    "frames duplicated",
    "frames reordered",
    "checkpoint recovered",
    "backup restored",
    "upgrade finished",
    "disk replaced after a crash of all nodes",
    "synced end of a log lost",
    "two histories kept apart",
    "old disk restarted before it had caught up",
    "backup beside an old disk",
    "member given up by replace_after",
    "answer of a member that was given up",
    "serial keyspace missed by a node",
    "member returned while another was down",
    "old disk started before the restored ones",
    "torn tail cut",
    "recovery interrupted",
    "number of shards changed",
    "request sent twice",
    "sent again with its version",
    "converged by hints alone",
    "converged after a read at ALL",
    "hints_appended",
    "hints_replayed",
    "hints_refused",
    "hint_pages_failed",
    "repairs_blocking",
    "repairs_background",
    "digest_mismatches",
    "peer_batches_duplicate",
    "duplicates_answered",
    "duplicates_in_flight",
    "clock_skew_refused",
    "clock_parked",
    "writes_lost",
    "writes_indeterminate",
    "writes_rejected",
    "unavailable",
    "reads_timed_out",
    "limit_peer_requests",
    "limit_link_outstanding",
    "limit_hints_pending",
    "rot refused, disk wiped",
    "tail lost with a bad disk",
    "change applied",
    "change refused",
    "copies moved",
    "member declared lost",
    "stand_in_writes",
    "handed_over",
    "key with changes checked",
    "key with changes and quorum puts checked",
    "written with a replica down",
    "repeated change found",
    "elements of lists checked",
    "watched list changed",
    "change_retries",
    "change_rounds_combined",
    "changes_unmet",
    "reads_as_changes",
    "writes_as_changes",
    "promises_recovered",
    "session_reads_waited",
    "sibling_reads",
    "explained",
    "pages_answered",
    "explains_answered",
    "hints_expired",
    "hints_dropped",
    "hints_rerouted",
    "clock_ahead_refused",
    "writes_restamped",
    "limit_peer_bytes",
    "stragglers_cut",
    "background_skipped",
    "reads_first",
    "peer_batches_too_old",
    "requests_rejected",
    "hint syncs failed",
    "contents compared after a restart",
    "value lost",
    "hint log set aside",
    "writes returned to full disks",
    "values_unreadable",
    "values_restored",
    "values_given_up",
    "writes_stalled",
    "limit_memory",
    "writes returned to full memory",
    "erased value checked",
];
