# Generated from the table in crates/server/src/report, see docs/metrics.md. Do not edit.
groups:
  - name: quorate
    rules:
      - alert: QuorateNodeDown
        expr: "up{job=\"quorate\"} == 0 or absent(up{job=\"quorate\"})"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: The node does not answer scrapes, or Prometheus has no node to scrape. A node also exits if its disk fails."
          action: "Check the process and its last log lines. The other nodes store hints for it for hint_window."
      - alert: QuoratePeerDown
        expr: "quorate_peer_alive == 0"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: This node sends no requests to the peer."
          action: "`kvctl status` shows the reason: refused, silent, or another ring. If both nodes are up, check the network between them."
      - alert: QuorateUnavailable
        expr: "sum by (instance) (rate(quorate_requests_total{outcome=\"unavailable\"}[5m])) > 0"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: Fewer replicas are alive than the level of a request needs; nothing was sent."
          action: "Start the missing nodes. Until then clients can use a lower level."
      - alert: QuorateUncertain
        expr: "sum by (instance) (rate(quorate_requests_total{outcome=~\"indeterminate|timed_out\"}[5m])) > 0.01 * sum by (instance) (rate(quorate_requests_total[5m]))"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: More than 1 % of the requests did not get enough responses before their deadline."
          action: "Compare quorate_peer_rtt_seconds and the sync times of the nodes: one of them is slow."
      - alert: QuorateSlow
        expr: "histogram_quantile(0.99, sum by (instance, door, verb, le) (rate(quorate_request_duration_seconds_bucket{verb=~\"get|put|delete|change\"}[5m]))) > 0.25"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: 1 % of the requests take longer than 250 ms."
          action: "The log lines \"slow request\" show what the requests waited for, and the slow replica."
      - alert: QuorateLimitHit
        expr: "sum by (instance, limit) (rate(quorate_limit_hits_total{limit!~\"key_bytes_max|value_bytes_max|value_bytes_warn|sibling.*|change_.*|transaction_size_max|keys_listed_max|session_keys_max|clock_skew_.*|hint_window|hints_bytes_per_target_max|hedge_percent_max|stragglers_max|background_max|failed_logins_max|tls_handshake_timeout\"}[5m])) > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: Requests are refused because a limit is reached."
          action: "Raise the limit of this name if the machine has the resources; else distribute the load or add nodes."
      - alert: QuorateSiblings
        expr: "sum by (instance, limit) (rate(quorate_limit_hits_total{limit=~\"sibling.*\"}[5m])) > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: Keys have ten or more siblings; at 64 their writes are refused."
          action: "Clients must write with the context of a read. `kvctl resolve` replaces the siblings of a key."
      - alert: QuorateLogFailed
        expr: "quorate_wal_failed == 1"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: The node refuses writes and answers reads: its disk is full, or the log could not be written or synced."
          action: "Free disk space: writes are then accepted again. If the log line shows a disk error, repair the disk and restart the node."
      - alert: QuorateSyncSlow
        expr: "rate(quorate_wal_sync_duration_seconds_total[5m]) / rate(quorate_wal_syncs_total[5m]) > 0.05"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: A sync of the log takes more than 50 ms on average, and every write waits for one."
          action: "Check for other users of the disk and for disk errors. The log should have a disk of its own."
      - alert: QuorateMergesFail
        expr: "increase(quorate_merges_failed_total[15m]) > 0"
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: Runs can't be merged, so the space of overwritten and deleted values is not freed."
          action: "A merge needs as much free disk space as the run that it writes. The log line shows the reason."
      - alert: QuorateDamageFound
        expr: "increase(quorate_store_damage_found_total[1h]) > 0"
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: A run on disk was corrupt or could not be read; the node repairs it from other replicas."
          action: "The log line shows the file and the partition. Check the disk."
      - alert: QuorateValuesLost
        expr: "quorate_store_lost_values > 0"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: Values can't be read from disk, and no other replica has supplied them."
          action: "Start the other replicas. If there are none, write or delete the keys that the log line names, or restore a backup."
      - alert: QuorateMemoryFills
        expr: "quorate_store_index_bytes > 0.7 * quorate_memory_max_bytes"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: Keys and versions take most of memory_bytes_max; soon new keys are refused."
          action: "Raise the limit, delete keys, or add nodes."
      - alert: QuorateCheckpointsFail
        expr: "increase(quorate_checkpoints_failed_total[15m]) > 0"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: A checkpoint failed; the log is kept and grows."
          action: "Check disk space and disk errors. The log line shows the file."
      - alert: QuorateLogGrows
        expr: "quorate_wal_retained_bytes > 2147483648"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: The log is twice as large as the default of wal_bytes_max: checkpoints are too slow."
          action: "Check quorate_checkpoints_published_total and quorate_wal_replay_records."
      - alert: QuorateHintsWait
        expr: "quorate_hints_oldest_age_seconds > 3600"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: Hints have waited for an hour, a third of the default of hint_window."
          action: "Start the target. After hint_window it pulls the missed writes from other replicas, which takes longer."
      - alert: QuorateHintsLost
        expr: "increase(quorate_hints_refused_total[10m]) > 0 or increase(quorate_hints_expired_total[10m]) > 0 or increase(quorate_hints_dropped_total[10m]) > 0 or increase(quorate_limit_hits_total{limit=\"hint_window\"}[10m]) > 0"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: Writes that a replica missed are not stored as hints any more: it must pull them from other replicas."
          action: "Start the target; `kvctl repair` shows when its copies are identical. Or raise hint_window and hints_bytes_per_target_max."
      - alert: QuorateCopiesDiffer
        expr: "quorate_repair_proof_age_seconds > 3600"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: For an hour, some partition was not found identical on all replicas. Its deleted keys stay in memory."
          action: "`kvctl repair` shows the node that differs or is down, `kvctl diff` the keys. Ignore it if repair_interval is that long."
      - alert: QuorateBehind
        expr: "quorate_partitions_behind > 0"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: The node lost its disk, or was started with an older copy of it, and its copies are still incomplete."
          action: "Start the nodes that are down: it reads its partitions from all other replicas."
      - alert: QuorateMovesWait
        expr: "quorate_topology_partitions_to_move > 0 and increase(quorate_topology_copies_moved_total[15m]) == 0"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: Copies must move, and none has moved for 15 minutes."
          action: "`kvctl topology` shows the member that they wait for. Start it, remove it with `--lost`, or run `kvctl topology undo`."
      - alert: QuorateFramesDropped
        expr: "rate(quorate_peer_frames_dropped_total[5m]) > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: A peer does not read its messages; writes for it become hints."
          action: "Check the peer's CPU and the network to it."
      - alert: QuorateClockSkew
        expr: "abs(quorate_peer_clock_ahead_seconds) > 0.5"
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: The clocks of two nodes differ by more than the default of clock_skew_warn."
          action: "Check the time service (chrony, ntpd) of both: these clocks decide when values expire, and which of two concurrent writes wins."
      - alert: QuorateClockRefused
        expr: "increase(quorate_limit_hits_total{limit=\"clock_skew_max\"}[5m]) > 0"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: Writes are refused because a clock is ahead by more than clock_skew_max."
          action: "Find the node with quorate_peer_clock_ahead_seconds and correct its clock."
      - alert: QuorateGarbage
        expr: "rate(quorate_connections_garbled_total[5m]) > 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: Clients send invalid messages."
          action: "A scanner, or a client of another protocol, uses this port. The log lines have its address."
      - alert: QuorateDescriptors
        expr: "process_open_fds{job=\"quorate\"} / process_max_fds{job=\"quorate\"} > 0.8"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: The process uses more than 80 % of its file descriptors."
          action: "Raise the limit (`ulimit -n`, LimitNOFILE), or lower connections_max."
      - alert: QuorateRestarts
        expr: "changes(process_start_time_seconds{job=\"quorate\"}[1h]) > 2"
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: The node has started more than twice within an hour."
          action: "The last log lines before each exit show the reason. Exit code 12: the log is damaged."
      - alert: QuorateCertificateEnds
        expr: "quorate_tls_certificate_expiry_timestamp_seconds - time() < 30 * 86400"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: The certificate of the node or its CA ends within 30 days; no peer or client can connect after that."
          action: "`kvctl cert renew`, and copy the file to the node."
      - alert: QuorateReloadFailing
        expr: "quorate_reload_failing == 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: Certificates, users or their settings on disk can't be used. The older ones are in force, and a restart may fail."
          action: "The log line \"reload failed\" names the file and its error."
      - alert: QuorateAuditLinesLost
        expr: "rate(quorate_audit_lines_lost_total[5m]) > 0"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }}: Lines of the audit log can't be written; requests go on without them."
          action: "Check the space and the speed of the disk with audit.file."
      - alert: QuorateLoginsFail
        expr: "rate(quorate_logins_failed_total[5m]) > 0.1"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }}: Logins fail again and again: a client has an old secret, or someone guesses."
          action: "The lines \"login-failed\" of the audit log have the address and the user."
