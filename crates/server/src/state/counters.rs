//! The counters of the server, shown in the status and as metrics.

use std::sync::atomic::{AtomicU64, Ordering};

quorate_types::counters! {
    /// Counts since the start.
    #[derive(Debug, Default)]
    pub(crate) struct Counters(Counter, Counter::value);

    /// Client connections accepted.
    connections_accepted,
    /// Connections closed during the handshake for any reason other than `connections_max`.
    handshakes_refused,
    /// Connections refused because `connections_max` were open.
    connections_max_hit,
    /// Clients refused because only the file descriptors reserved for the node itself were free: `open_files_max`, the
    /// process's limit of open files without these.
    open_files_max_hit,
    /// Connections closed because of an invalid message.
    connections_garbled,
    /// Connections closed because the client did not read its responses: `link_queue_bytes_max`.
    link_queue_bytes_max_hit,
    /// Frames for peers dropped because the queue of the link was full: `link_queue_bytes_max`. Their writes become hints.
    peer_frames_dropped,
    /// Requests refused because the queue to the shard of their key was full: `shard_queue_max`.
    shard_queue_max_hit,
    /// Requests that waited for their turn, because their shard had started as much work as it can answer soon.
    requests_delayed,
    /// Requests of HTTP and native clients refused because they would have waited too long for their turn: `started_work_max`.
    started_work_max_hit,
    /// Requests for a status refused because `status_requests_max` were waiting.
    status_requests_max_hit,
    /// Scrapes refused because `scrapes_max` were in progress.
    scrapes_max_hit,
    /// Requests answered after `log.slow_request` or later. Each shard logs at most one per second.
    slow_requests,
    /// Values of at least `value_bytes_warn`.
    values_large,
    /// Links to peers dialled.
    links_dialled,
    /// Dials to peers that failed.
    dials_failed,
    /// Connections of Redis clients accepted.
    resp_connections_accepted,
    /// Connections of Redis clients refused because `resp.connections_max` were open.
    resp_connections_max_hit,
    /// Connections of Redis clients closed because the node is draining.
    resp_refused_draining,
    /// Commands of Redis clients refused because their reply would have been too large: `resp.output_bytes_max`.
    resp_output_bytes_max_hit,
    /// Transactions of Redis clients refused: `transaction_size_max`.
    resp_transaction_size_max_hit,
    /// `KEYS` commands refused: `keys_listed_max`.
    resp_keys_listed_max_hit,
    /// Commands on collections refused: `collection_reply_bytes_max`.
    resp_collection_reply_bytes_max_hit,
    /// Scans of collections refused: `match_steps_max`.
    resp_match_steps_max_hit,
    /// Keys that sessions of Redis clients forgot: `session_keys_max`.
    resp_session_keys_max_hit,
    /// Scripts stopped: `script_time_max`.
    script_time_max_hit,
    /// Scripts stopped: `script_memory_max`.
    script_memory_max_hit,
    /// Scripts stopped: `script_depth_max`.
    script_depth_max_hit,
    /// Scripts stopped: `script_pattern_steps_max`.
    script_pattern_steps_max_hit,
    /// Scripts refused: `script_bytes_max`.
    script_bytes_max_hit,
    /// Scripts evicted: `script_cache_bytes_max`.
    script_cache_bytes_max_hit,
    /// Changes refused: `change_commands_max`.
    change_commands_max_hit,
    /// Values that a change did not return: `change_result_bytes_max`.
    change_result_bytes_max_hit,
    /// Commands such as `APPEND` that failed because the value would have grown beyond `value_bytes_max`.
    changes_too_large,
    /// Connections of Redis clients closed because they read none of their replies for `resp.write_timeout`.
    resp_write_timeout_hit,
    /// Connections of Redis clients closed because a command was not complete in time: `resp.command_timeout`.
    resp_command_timeout_hit,
    /// Times that reading from a Redis client stopped because it did not read its replies: `resp.pipeline_bytes_max`.
    resp_pipeline_bytes_max_hit,
    /// Times that a Redis client was closed or not read from because of `resp.commands_bytes_max`.
    resp_commands_bytes_max_hit,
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
    /// Commands of Redis clients refused: `argument_bytes_max`.
    resp_argument_bytes_max_hit,
    /// Commands of Redis clients refused: `channel_bytes_max`.
    resp_channel_bytes_max_hit,
    /// Commands of Redis clients refused: `channels_listed_max`.
    resp_channels_listed_max_hit,
    /// Commands of Redis clients refused: `subscriptions_max`.
    resp_subscriptions_max_hit,
    /// Subscribers closed because they read too slowly: `resp.subscriber_bytes_max`.
    resp_subscriber_bytes_max_hit,
    /// Redis clients closed because they held the most memory when all together held `clients_bytes_max`.
    resp_clients_bytes_max_hit,
    /// Published messages passed to subscribers of this node.
    resp_messages_delivered,
    /// Requests that this node sent to all nodes: publications, `PUBSUB` commands and scripts.
    broadcasts,
    /// Broadcasts that a node did not answer in time. Its subscribers may have missed messages.
    broadcasts_unanswered,
    /// Broadcasts refused, or not sent to one node, because half of `link_queue_bytes_max` was in use: `broadcast_backlog`.
    broadcast_backlog_hit,
    /// Messages that another data centre missed, because it was too far behind the writes of their connection: `message_lag_max`.
    message_lag_max_hit,
    /// Connections of HTTP clients accepted.
    http_connections_accepted,
    /// Connections of HTTP clients refused because `http.connections_max` were open.
    http_connections_max_hit,
    /// Requests of HTTP clients.
    http_requests,
    /// Requests of HTTP clients refused because `http.requests_max` were in progress.
    http_requests_max_hit,
    /// Request bodies refused because they were longer than `http.body_bytes_max`.
    http_body_bytes_max_hit,
    /// Request bodies refused because all together would have had more than `http.bodies_bytes_max`.
    http_bodies_bytes_max_hit,
    /// Request bodies that were not complete after `http.body_timeout`.
    http_body_timeout_hit,
    /// Connections closed because the client read nothing for `http.write_timeout`.
    http_write_timeout_hit,
    /// Event streams refused because `http.subscribers_max` were open.
    http_subscribers_max_hit,
    /// Event streams closed because the client was more than `http.events_kept_max` events behind.
    http_subscribers_cut_off,
    /// Watches and long polls refused because `http_watches_max` were open.
    http_watches_max_hit,
    /// Watches ended and reads refused because the events and answers that clients had not read took `http_unsent_bytes_max`.
    http_unsent_bytes_max_hit,
    /// Connections closed without a valid request head: invalid, above `http.head_bytes_max`, or after `http.head_timeout`.
    http_heads_broken,
    /// Responses to HTTP clients with a 4xx status.
    http_client_errors,
    /// Responses to HTTP clients with a 5xx status.
    http_server_errors,
    /// TLS handshakes of clients and peers that succeeded.
    tls_handshakes,
    /// TLS handshakes of clients and peers that failed.
    tls_handshakes_failed,
    /// TLS handshakes that were not complete after `tls_handshake_timeout`, 10 seconds.
    tls_handshake_timeout_hit,
    /// Connections and HTTP requests refused because they had no TLS, no certificate, or that of another node.
    tls_refused,
    /// Logins that succeeded; over HTTP the first of each connection and user.
    logins,
    /// Logins with an unknown user or a wrong secret.
    logins_failed,
    /// Failed logins that were answered late because their address had `failed_logins_max`, 10, within a minute.
    failed_logins_max_hit,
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
    /// Hints not stored because those for their target have `hints_bytes_per_target_max`.
    hints_bytes_per_target_max_hit,
    /// Hints not stored because they would take more than a fifth of the free disk space, or deleted because it ran low.
    hints_disk_share_hit,
    /// Hints not stored because of `hints_bytes_per_target_max`, a full disk or a disk error.
    hints_not_stored,
    /// Hint logs that were damaged and set aside. Repair brings their writes to the target.
    hint_logs_damaged,
    /// Checkpoints published.
    checkpoints_published,
    /// Merges of runs that have ended.
    merges_published,
    /// Merges that failed or found no room on the disk; the runs are unchanged.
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
