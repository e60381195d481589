//! The counters of the server, shown in the status and as metrics.

use std::sync::atomic::{AtomicU64, Ordering};

use quorate_types::{CountedBy, Limit};

quorate_types::counters! {
    /// Counts since the start.
    #[derive(Debug, Default)]
    pub(crate) struct Counters(Counter, Counter::value, SharedHits);

    /// Client connections accepted.
    connections_accepted,
    /// Connections closed during the handshake for any reason other than `connections_max`.
    handshakes_refused,
    /// Connections closed because of an invalid message.
    connections_garbled,
    /// Frames for peers dropped because the queue of the link was full: `link_queue_bytes_max`. Their writes become hints.
    peer_frames_dropped,
    /// Requests that waited for their turn, because their shard had started as much work as it can answer soon.
    requests_delayed,
    /// Requests answered after `log.slow_request` or later. Each shard logs at most one per second.
    slow_requests,
    /// Links to peers dialled.
    links_dialled,
    /// Dials to peers that failed.
    dials_failed,
    /// Connections of Redis clients accepted.
    resp_connections_accepted,
    /// Connections of Redis clients closed because the node is draining.
    resp_refused_draining,
    /// Connections of Redis clients closed because the node could not serve them at their levels, so that they use another.
    resp_closed_unserved,
    /// Connections of Sentinel clients closed because the node knew no ready node.
    resp_sentinel_refused,
    /// Times that this node began to name another node to Sentinel clients.
    resp_sentinel_switches,
    /// Commands such as `APPEND` that failed because the value would have grown beyond `value_bytes_max`.
    changes_too_large,
    /// Connections of Redis clients closed because of an invalid or too large command.
    resp_garbled,
    /// Connections of Redis clients closed because they sent HTTP (`POST`, `Host:`): possibly an attack by a web page.
    resp_cross_protocol,
    /// Commands of Redis clients.
    resp_commands,
    /// Commands of Redis clients refused because they are not supported.
    resp_refused,
    /// Transactions and renames of Redis clients that ran as separate steps on several keys (`resp.split`).
    resp_splits,
    /// Error replies to Redis clients.
    resp_errors,
    /// Reads of Redis clients that found their key.
    resp_hits,
    /// Reads of Redis clients that did not find their key.
    resp_misses,
    /// Wrong passwords of Redis clients.
    resp_auth_failures,
    /// Published messages passed to subscribers of this node.
    resp_messages_delivered,
    /// Requests that this node sent to all nodes: publications, `PUBSUB` commands and scripts.
    broadcasts,
    /// Broadcasts that a node did not answer in time. Its subscribers may have missed messages.
    broadcasts_unanswered,
    /// Connections of HTTP clients accepted.
    http_connections_accepted,
    /// Requests of HTTP clients.
    http_requests,
    /// Connections closed without a valid request head: invalid, above `http.head_bytes_max`, or after `http.head_timeout` or `http.idle_timeout`.
    http_heads_broken,
    /// Responses to HTTP clients with a 4xx status.
    http_client_errors,
    /// Responses to HTTP clients with a 5xx status.
    http_server_errors,
    /// TLS handshakes of clients and peers that succeeded.
    tls_handshakes,
    /// TLS handshakes of clients and peers that failed.
    tls_handshakes_failed,
    /// Connections and HTTP requests refused because they had no TLS, no certificate, or that of another node.
    tls_refused,
    /// Logins that succeeded; over HTTP the first of each connection and user.
    logins,
    /// Logins with an unknown user or a wrong secret.
    logins_failed,
    /// Requests and commands refused because their user lacked a permission.
    requests_denied,
    /// Reloads of the configuration, certificates and users.
    reloads,
    /// Reloads that failed and changed nothing.
    reloads_failed,
    /// Lines of the audit log, lost ones included.
    audit_lines,
    /// Lines of the audit log that could not be written, or did not fit into `audit_queue_bytes_max`, 16 MiB.
    audit_lines_lost,
    /// Ticks of the event loops of all shards.
    turns,
    /// Ticks that ended at their limit, with messages left.
    turns_over_budget,
    /// Log batches that a shard wrote and synced in its own thread.
    log_batches_inline,
    /// Commits in a shard's own thread that took so long that its standby thread continued the shard.
    log_commits_taken_over,
    /// Log batches written by the flusher thread.
    log_batches_flushed,
    /// Hint batches written and synced.
    hint_batches,
    /// Hints not stored because of `hints_bytes_per_target_max`, a full disk or a disk error.
    hints_not_stored,
    /// Hint logs that were damaged and set aside. Repair brings their writes to the target.
    hint_logs_damaged,
    /// Checkpoints published.
    checkpoints_published,
    /// Merges of data files that have ended.
    merges_published,
    /// Merges that failed or found no room on the disk; the data files are unchanged.
    merges_failed,
    /// Checkpoints that failed; the log was kept.
    checkpoints_failed,
}

/// A number that only grows.
#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn increment(&self) {
        self.add(1);
    }

    pub(crate) fn add(&self, by: u64) {
        self.0.fetch_add(by, Ordering::Relaxed);
    }

    pub(crate) fn value(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// How often the node has hit each limit: those that the server counts, and those that its shards have reported for events.
#[derive(Debug)]
pub(crate) struct SharedHits([Counter; Limit::ALL.len()]);

impl SharedHits {
    pub(crate) fn add(&self, limit: Limit) {
        self.add_many(limit, 1);
    }

    pub(crate) fn add_many(&self, limit: Limit, count: u64) {
        self.0[limit as usize].add(count);
    }

    pub(crate) fn value(&self, limit: Limit) -> u64 {
        self.0[limit as usize].value()
    }

    /// The name and the hits of each limit.
    pub(crate) fn by_name(&self) -> Vec<(&'static str, u64)> {
        Limit::ALL.iter().map(|&limit| (limit.name(), self.value(limit))).collect()
    }

    /// The name and value of the counter of each limit that the server counts. The shards report the others in their status.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let own = Limit::ALL.iter().filter(|limit| limit.counted_by() == CountedBy::Server);
        own.map(|&limit| (limit.counter(), self.value(limit)))
    }
}

impl Default for SharedHits {
    fn default() -> SharedHits {
        SharedHits(std::array::from_fn(|_| Counter::default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_has_its_configured_name_whoever_counts_its_hits() {
        let hits = SharedHits::default();
        hits.add(Limit::Connections);
        hits.add_many(Limit::ClockParked, 2);
        hits.add(Limit::ClockParked);
        let is_hit = |(_, hits): &(&str, u64)| *hits > 0;
        let named: Vec<_> = hits.by_name().into_iter().filter(is_hit).collect();
        assert_eq!(named, [("connections_max", 1), ("clock_parked_max", 3)]);
        assert_eq!(hits.entries().filter(is_hit).collect::<Vec<_>>(), [("connections_max_hit", 1)]);
    }
}
