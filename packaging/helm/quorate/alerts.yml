# Generated from the table in crates/server/src/report, see docs/metrics.md. Do not edit.
groups:
  - name: quorate
    rules:
      - alert: QuorateTooFewReplicas
        expr: "quorate_health_reason{reason=\"too-few-replicas\"} == 1"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Some partitions have fewer replicas that can answer than the levels of their keyspace need. Reported by {{ $labels.instance }}."
          action: "Start the missing nodes. Until then clients can use a lower level, except in a serial keyspace."
      - alert: QuorateOnlyStandIns
        expr: "quorate_health_reason{reason=\"only-stand-ins\"} == 1"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Some partitions of a sloppy keyspace have no replica that is up. Stand-ins take writes, but reads don't find the earlier keys. Reported by {{ $labels.instance }}."
          action: "Start the missing nodes. Until then, a key that is not found may exist; a read at ALL fails instead."
      - alert: QuoratePeerDown
        expr: "quorate_peer_alive == 0"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.peer }}: A member is down, or some nodes can't reach it. Reported by {{ $labels.instance }}."
          action: "`kvctl status` shows the cause. If both nodes are up, check the network between them."
      - alert: QuorateNodeSlow
        expr: "max by (job, peer, cause) (quorate_slow_node_seconds)"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.peer }}: A node is much slower than the others of its data centre, so they avoid it. If another node fails, all requests wait for it."
          action: "For the cause `disk`, check its disk and the other users of that. For `ping`, check its network and its processor."
      - alert: QuorateClusterOverloaded
        expr: "quorate_health_reason{reason=\"cluster-overloaded\"} == 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Whichever node has the clients or runs the serial keyspaces becomes slow, so they are no longer moved. Reported by {{ $labels.instance }}."
          action: "Give the nodes more processor time, spread the clients over them, or reduce the load."
      - alert: QuorateNotFounded
        expr: "quorate_health_reason{reason=\"not-founded\"} == 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The nodes serve as a new cluster, and one of its members has never been seen. If they were emptied, they answer without their data. Reported by {{ $labels.instance }}."
          action: "Start that member. If the cluster had data and the member can't start yet, start the others with --join."
      - alert: QuorateDatacenterUnreachable
        expr: "quorate_health_reason{reason=\"datacenter-unreachable\"} == 1"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "A data centre is down, or links between data centres are. Reported by {{ $labels.instance }}."
          action: "Check the network between them. Requests at local levels continue; `kvctl status` shows what does not."
      - alert: QuorateMemberLost
        expr: "quorate_health_reason{reason=\"node-lost\"} == 1"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "A member is declared lost, and its copies are not yet rebuilt on other nodes. Reported by {{ $labels.instance }}."
          action: "`kvctl topology` shows what the moves wait for."
      - alert: QuorateReplacementWaits
        expr: "quorate_health_reason{reason=\"replacement-waits\"} == 1"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Members have been silent for replace_after, but acknowledged writes may be only on them. Reported by {{ $labels.instance }}."
          action: "Start them. If they are stopped for good, accept the loss with the command that `kvctl status` shows."
      - alert: QuorateLastCopyLost
        expr: "quorate_health_reason{reason=\"last-copy-lost\"} == 1"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "The only copy of some partitions was on a disk that is gone or went back, so their keys are lost or outdated. Reported by {{ $labels.instance }}."
          action: "Restore the keys from a backup if there is one. Then run `kvctl topology accept-loss`."
      - alert: QuorateTwoMembers
        expr: "quorate_health_reason{reason=\"two-members\"} == 1"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The cluster has two members and needs both, because a majority of two copies is two. Reported by {{ $labels.instance }}."
          action: "Add a third node."
      - alert: QuorateRingsDiffer
        expr: "quorate_health_reason{reason=\"rings-differ\"} == 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The nodes of a new cluster were configured with different members. Reported by {{ $labels.instance }}."
          action: "Give all nodes the same list of members, and restart them."
      - alert: QuorateOtherLineage
        expr: "quorate_health_reason{reason=\"other-lineage\"} == 1"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: Nodes refuse each other, because some were founded separately, were left out of a restore, or have written on older disks."
          action: "`kvctl status` says what each side has. Stop the nodes whose data is not wanted, empty their data directories, and start them with --join."
      - alert: QuorateRestoreBlocked
        expr: "quorate_health_reason{reason=\"restore-blocked\"} == 1"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: A restored node waits, because an emptied node has linked to a member that joined after the backup."
          action: "Stop that member, and then empty the other node again. `kvctl status` names both."
      - alert: QuorateSeparateCluster
        expr: "quorate_health_reason{reason=\"separate-cluster\"} == 1"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: The node is a cluster of its own, but other nodes have it as a member."
          action: "Check data_dir. If the data is lost, start the node with an empty directory and --join."
      - alert: QuorateNotAMember
        expr: "quorate_health_reason{reason=\"not-a-member\"} == 1"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: The node was removed or never added, and only forwards requests."
          action: "Stop it, or make it a member with `kvctl topology add`."
      - alert: QuorateDrained
        expr: "quorate_health_reason{reason=\"shutting-down\"} == 1"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: The node is shutting down, or was drained."
          action: "Restart it if it is to serve clients again."
      - alert: QuorateNotReached
        expr: "quorate_health_reason{reason=\"not-reached\"} == 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: The node connects to its peers, but they don't connect to it."
          action: "Check the firewall, the node's addr, and what its name resolves to on the peers."
      - alert: QuorateClockAhead
        expr: "quorate_health_reason{reason=\"clock-ahead\"} == 1"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: The node refuses writes: its clock is more than clock_skew_max ahead of most nodes' clocks."
          action: "Correct its clock."
      - alert: QuorateKeyspaceMissing
        expr: "quorate_health_reason{reason=\"keyspace-missing\"} == 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: The keyspace in resp.keyspace or http.keyspace does not exist, so requests that name no other one fail."
          action: "Run `kvctl keyspace create`, or correct the setting and restart the node."
      - alert: QuorateLogFailed
        expr: "quorate_health_reason{reason=\"log-stopped\"} == 1"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: The node refuses writes and answers reads: its disk is full, or the log could not be written or synced."
          action: "Free disk space, or delete keys, keyspaces or snapshots: writes are then accepted again. After a disk error, repair the disk and restart the node."
      - alert: QuorateReplacedData
        expr: "quorate_health_reason{reason=\"replaced-data\"} == 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: The node keeps its data from before a refill or a restore. That takes disk space, and prevents another refill."
          action: "After a refill, check the disk. When the cluster is healthy, remove `replaced-TIME` from the data directory."
      - alert: QuorateTransactionStuck
        expr: "quorate_health_reason{reason=\"transaction-stuck\"} == 1"
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: Reads and changes of some keys fail, because too few replicas are up to finish a transaction that writes them."
          action: "Start the nodes that are down. A plain put or delete frees a key at once, but may leave a part of the transaction. The node's log names the keys."
      - alert: QuorateIndexing
        expr: "quorate_health_reason{reason=\"indexing\"} == 1"
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: The node has started, and answers no ranges until it has indexed the keys of its ordered keyspaces."
          action: "Wait before you restart another node. `kvctl info` shows how many partitions are left to load."
      - alert: QuorateDiskFills
        expr: "quorate_health_reason{reason=\"disk-fills\"} == 1"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: The data takes 80 % of the disk space that it can use, or less than 256 MiB or 1,000 inodes are left; soon writes are refused."
          action: "Enlarge the disk, delete snapshots, keys or other files, or add nodes."
      - alert: QuorateDiskStalled
        expr: "quorate_health_reason{reason=\"disk-stalled\"} == 1"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: Writes wait a second or more for the node's disk, again and again. After three seconds without an answer of the disk, the node refuses them."
          action: "Check the disk, its limits and its other users. Restart no other node meanwhile."
      - alert: QuorateShardStalled
        expr: "quorate_health_reason{reason=\"shard-stalled\"} == 1"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: A shard has done nothing for seconds, and requests for its keys wait."
          action: "Check whether the process swaps or gets too little processor time."
      - alert: QuorateBehind
        expr: "quorate_health_reason{reason=\"catching-up\"} == 1"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: The node lost its disk or was restored, and its copies are still incomplete."
          action: "Start the nodes that are down: it reads its partitions from all other replicas. If its disk is nearly full, free some space."
      - alert: QuorateValuesLost
        expr: "quorate_health_reason{reason=\"values-lost\"} == 1"
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: Values can't be read from disk, and no other replica has supplied them."
          action: "Start the other replicas. If there are none, see `kvctl lost list`, and write the keys again or run `kvctl lost give-up`."
      - alert: QuorateRunsDamaged
        expr: "quorate_health_reason{reason=\"runs-damaged\"} == 1"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: A data file on the node's disk is damaged, and is not yet written again."
          action: "Keep the other replicas running until the node has repaired it, and check the disk. The log line shows the file."
      - alert: QuorateCheckpointsFail
        expr: "increase(quorate_checkpoints_failed_total[15m]) > 0"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: Checkpoints fail; the log is kept and grows."
          action: "Check disk space, disk errors, and the permissions of the data directory. The log line shows the file."
      - alert: QuoratePagesMissing
        expr: "increase(quorate_serial_pages_missing_total[15m]) > 0"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: Requests of a serial keyspace fail, because a page of a collection is missing or invalid."
          action: "Delete the key that the client's error names, or restore a backup."
      - alert: QuorateMemoryFull
        expr: "quorate_health_reason{reason=\"memory-full\"} == 1"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: The keys of a node fill its memory, so new keys that need it are refused."
          action: "Delete keys, truncate a keyspace, raise memory_bytes_max, or add nodes."
      - alert: QuorateMemoryFills
        expr: "quorate_health_reason{reason=\"memory-fills\"} == 1"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: Keys and versions take most of memory_bytes_max; soon new keys are refused."
          action: "Raise the limit, delete keys, or add nodes."
      - alert: QuorateMemoryOverhead
        expr: "quorate_health_reason{reason=\"memory-overhead\"} == 1"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: Buffers, connections and free memory of the allocator keep more than 5/16 of the budget, and at least 64 MiB. The cache and the keys get less."
          action: "Look for clients that hold memory with `kvctl clients` and CLIENT LIST, or raise memory_bytes_max. A restart frees the rest."
      - alert: QuorateMemoryBudgetLowered
        expr: "quorate_health_reason{reason=\"memory-budget-lowered\"} == 1"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: memory_bytes_max is more than the machine or the container allows, so the node uses a smaller budget."
          action: "Lower or remove the setting and reload, or give the node more memory."
      - alert: QuorateQuotaReached
        expr: "quorate_quota_used >= quorate_quota_max unless on (instance, keyspace) quorate_serial_nothing_to_evict == 0"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.keyspace }}: A keyspace has reached its quota, and refuses writes that add data. Reported by {{ $labels.instance }}."
          action: "Delete keys, or raise the quota with `kvctl keyspace alter`. `kvctl clients` shows who writes."
      - alert: QuorateQuotaFills
        expr: "quorate_quota_used / quorate_quota_max >= 0.8 < 1 unless on (instance, keyspace) quorate_serial_nothing_to_evict == 0"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.keyspace }}: A keyspace uses at least 80 % of its quota. Reported by {{ $labels.instance }}."
          action: "Delete keys, or raise the quota with `kvctl keyspace alter`."
      - alert: QuorateMovesPaused
        expr: "quorate_health_reason{reason=\"moves-paused\"} == 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: A node has no disk space or memory for the copies that move to it."
          action: "Make room on it, add a node, or run `kvctl topology undo`."
      - alert: QuorateValueTooLarge
        expr: "quorate_health_reason{reason=\"value-too-large\"} == 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: A node lacks a value that is too large for its log. That partition can't be repaired, purged or moved."
          action: "Restart the node with the segment_bytes of the others."
      - alert: QuorateValuesRefused
        expr: "quorate_health_reason{reason=\"values-refused\"} == 1"
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: A value was refused for its size within the last 15 minutes. Many cache libraries hide this error, and go on serving the older value."
          action: "Split or compress the values. If the limit is below 8 MiB, `kvctl status` names the member or the setting that lowers it."
      - alert: QuorateSerialRequestsRefused
        expr: "quorate_serial_recent_refusals >= 3"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.keyspace }}: Requests of a serial keyspace keep exceeding serial_work_bytes_max or serial_time_max. If a library repeats one, its queue may have stopped. Reported by {{ $labels.instance }}."
          action: "Raise the setting that the alert and `kvctl status` name, on all nodes."
      - alert: QuoratePurgesHeldBack
        expr: "quorate_health_reason{reason=\"purges-held-back\"} == 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Deleted and expired keys stay in memory, because one of their replicas is down or its data centre is cut off. `kvctl status` shows the time until the memory is full. Reported by {{ $labels.instance }}."
          action: "Start that node or restore the link, or give it up with the command that `kvctl status` shows. `kvctl keyspace alter NAME --purge-by-majority` lets the others purge without it, which can lose writes that only it has."
      - alert: QuorateMemberSetAside
        expr: "quorate_health_reason{reason=\"member-set-aside\"} == 1"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A majority has purged deleted keys without one member. In these keyspaces it answers no reads until it has caught up. Reported by {{ $labels.instance }}."
          action: "Start that node, and keep the others running until it has caught up. If it is gone for good, replace it."
      - alert: QuorateCertificateExpired
        expr: "quorate_health_reason{reason=\"certificate-expired\"} == 1"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: The certificate of the node or its CA has expired; new connections with TLS fail."
          action: "Run `kvctl cert renew`, and copy the file to the node. If it is the CA, change the CA as security.md describes."
      - alert: QuorateCertificateEnds
        expr: "quorate_health_reason{reason=\"certificate-expires\"} == 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: The certificate of the node or its CA expires soon; new connections with TLS fail after that."
          action: "Run `kvctl cert renew`, and copy the file to the node. If it is the CA, change the CA as security.md describes."
      - alert: QuorateUnnamedPeersAllowed
        expr: "quorate_health_reason{reason=\"unnamed-peers-allowed\"} == 1"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: tls.allow_unnamed_peers is set, so every server certificate of the CA can join the cluster and receive its data."
          action: "Give each node a certificate with the URI urn:quorate:node:ID, then remove the setting and send SIGHUP."
      - alert: QuorateReloadFailing
        expr: "quorate_health_reason{reason=\"reload-failing\"} == 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: The configuration, certificates or users on disk can't be used. The older ones are in force, and a restart may fail."
          action: "The log line \"reload failed\" names the file and its error."
      - alert: QuorateRestartNeeded
        expr: "quorate_health_reason{reason=\"restart-needed\"} == 1"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: The last reload found changed settings that take effect only at a restart."
          action: "Restart the nodes one at a time, or take the change back and reload."
      - alert: QuorateSettingsDiffer
        expr: "quorate_health_reason{reason=\"settings-differ\"} == 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Nodes differ in their users, their CAs or a setting that must agree, so the answer to a client depends on its node. Reported by {{ $labels.instance }}."
          action: "`kvctl status` names the setting and the nodes. Give all nodes the same files, and reload or restart them."
      - alert: QuorateUsersFileDiffers
        expr: "quorate_health_reason{reason=\"users-file-differs\"} == 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: The users file contradicts the users that the cluster keeps. With auth.shared its edit has no effect; without, removed users and secrets are valid again."
          action: "Set auth.shared, and make changes with `kvctl user` without --file. `kvctl status` names the users."
      - alert: QuorateAuditLinesLost
        expr: "rate(quorate_audit_lines_lost_total[5m]) > 0"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: Lines of the audit log can't be written; requests go on without them."
          action: "Check the space and the speed of the disk with audit.file."
      - alert: QuorateReleaseRefused
        expr: "quorate_health_reason{reason=\"release-refused\"} == 1"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A node gets no links, because its release is too old for the cluster. Reported by {{ $labels.instance }}."
          action: "Install the release of the other nodes on it. `kvctl status` names it."
      - alert: QuorateUpgradeUnfinished
        expr: "quorate_health_reason{reason=\"upgrade-unfinished\"} == 1"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "An upgrade began more than a week ago, and is not finished. Reported by {{ $labels.instance }}."
          action: "Upgrade the remaining nodes, and run `kvctl upgrade finish`."
      - alert: QuorateNodeDown
        expr: "up{job=\"quorate\"} == 0 or absent(up{job=\"quorate\"})"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: The node does not answer scrapes, or Prometheus has no node to scrape. A node also exits if its disk fails."
          action: "Check the process and its last log lines. The other nodes store hints for it for hint_window."
      - alert: QuorateUnavailable
        expr: "sum by (instance) (rate(quorate_requests_total{outcome=\"unavailable\"}[5m])) > 0"
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Fewer replicas are alive than the level of a request needs; nothing was sent. Reported by {{ $labels.instance }}."
          action: "Start the missing nodes. Until then clients can use a lower level, except in a serial keyspace."
      - alert: QuorateUncertain
        expr: "sum by (instance) (rate(quorate_requests_total{outcome=~\"indeterminate|timed_out\"}[5m])) > 0.01 * sum by (instance) (rate(quorate_requests_total[5m]))"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "More than 1 % of the requests did not get enough responses before their deadline. Reported by {{ $labels.instance }}."
          action: "Compare quorate_peer_rtt_seconds and the sync times of the nodes: one of them is slow."
      - alert: QuorateSlow
        expr: "histogram_quantile(0.99, sum by (instance, door, verb, le) (rate(quorate_request_duration_seconds_bucket{verb=~\"get|put|delete|change\"}[5m]))) > 0.25"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: 1 % of the requests take longer than 250 ms."
          action: "The log lines \"slow request\" show what the requests waited for, and the slow replica."
      - alert: QuorateLimitHit
        expr: "sum by (instance, limit) (rate(quorate_limit_hits_total{limit!~\"key_bytes_max|value_bytes_max|value_bytes_warn|sibling.*|change_.*|transaction_size_max|keys_listed_max|collection_reply_bytes_max|match_steps_max|argument_bytes_max|channel.*|session_keys_max|clock_skew_.*|hint_window|hints_disk_share|hints_bytes_per_target_max|hedge_percent_max|stragglers_max|background_max|failed_logins_max|tls_handshake_timeout\"}[5m])) > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}, {{ $labels.limit }}: Requests are refused because a limit is reached."
          action: "Raise the limit of this name if the machine has the resources; else distribute the load or add nodes."
      - alert: QuorateSiblings
        expr: "sum by (instance, limit) (rate(quorate_limit_hits_total{limit=~\"sibling.*\"}[5m])) > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}, {{ $labels.limit }}: Keys have ten or more siblings; at 64 their writes are refused."
          action: "Clients must write with the context of a read. `kvctl resolve` replaces the siblings of a key."
      - alert: QuorateSyncSlow
        expr: "rate(quorate_wal_sync_duration_seconds_total[5m]) / rate(quorate_wal_syncs_total[5m]) > 0.05"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: A sync of the log takes more than 50 ms on average, and every write waits for one."
          action: "Check for other users of the disk and for disk errors. The log should have a disk of its own."
      - alert: QuorateDiskFullSoon
        expr: "predict_linear(quorate_disk_available_bytes[1h], 6 * 3600) < 0"
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: At the rate of the last hour, the disk is full within six hours."
          action: "Find what grows: the data, snapshots, or files of other programs. Enlarge the disk or add nodes."
      - alert: QuorateMergesFail
        expr: "increase(quorate_merges_failed_total[15m]) > 0"
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: Data files can't be merged, so the space of overwritten and deleted values is not freed."
          action: "A merge needs as much free disk space as the data file that it writes. The log line shows the reason."
      - alert: QuorateDamageFound
        expr: "increase(quorate_store_damage_found_total[1h]) > 0"
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: A data file was corrupt or could not be read; the node repairs it from other replicas."
          action: "The log line shows the file and the partition. Check the disk."
      - alert: QuorateErasureFails
        expr: "quorate_erasure_failing == 1"
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: Deleted values can't be erased, so they stay on disk and reach new backups."
          action: "Check disk space and disk errors, then run `kvctl vacuum`."
      - alert: QuorateBackupOld
        expr: "min without (instance, pod) (quorate_last_backup_age_seconds) > 36 * 3600"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The last complete backup began more than 36 hours ago."
          action: "Check the log of the timer or CronJob, and run `kvctl backup`. Change the threshold if backups are not daily."
      - alert: QuorateBackupMissing
        expr: "count without (instance, pod) (up{job=\"quorate\"}) unless count without (instance, pod) (quorate_last_backup_age_seconds)"
        for: 36h
        labels:
          severity: warning
        annotations:
          summary: "For 36 hours no node has known of a complete backup: none has succeeded since the cluster was installed or restored."
          action: "Check the log of the timer or CronJob, and run `kvctl backup`. Remove this rule if the cluster needs no backups."
      - alert: QuorateLogGrows
        expr: "quorate_wal_retained_bytes > 2147483648"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: The log is twice as large as the default of wal_bytes_max: checkpoints are too slow."
          action: "Check quorate_checkpoints_published_total and quorate_wal_replay_records."
      - alert: QuorateReplicationLag
        expr: "quorate_replication_lag_seconds > 60"
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.datacenter }}: A data centre is more than a minute behind: its local reads are stale, and the writes that it lacks would be lost with this one. Reported by {{ $labels.instance }}."
          action: "Check the link and the nodes there. After a restart or dropped hints, the lag falls only when `kvctl repair` shows all copies as identical."
      - alert: QuorateHintsWait
        expr: "quorate_hints_oldest_age_seconds > 3600"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.target }}: Hints have waited for an hour, a third of the default of hint_window. Reported by {{ $labels.instance }}."
          action: "Start the target. After hint_window it pulls the missed writes from other replicas, which takes longer."
      - alert: QuorateHintsLost
        expr: "increase(quorate_hints_refused_total[10m]) > 0 or increase(quorate_hints_expired_total[10m]) > 0 or increase(quorate_hints_dropped_total[10m]) > 0 or increase(quorate_limit_hits_total{limit=~\"hint_window|hints_disk_share\"}[10m]) > 0"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "Writes that a replica missed are not stored as hints any more: it must pull them from other replicas. Reported by {{ $labels.instance }}."
          action: "Start the target; `kvctl repair` shows when its copies are identical. Or raise hint_window and hints_bytes_per_target_max, and free disk space."
      - alert: QuorateCopiesDiffer
        expr: "quorate_repair_proof_age_seconds > 3600"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "For an hour, some partition was not found identical on all replicas. Its deleted keys stay in memory. Reported by {{ $labels.instance }}."
          action: "`kvctl repair` shows the node that differs or is down, `kvctl diff` the keys. Ignore it if repair_interval is that long."
      - alert: QuorateMovesWait
        expr: "quorate_topology_partitions_to_move > 0 and increase(quorate_topology_copies_moved_total[15m]) == 0"
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Copies must move, and none has moved for 15 minutes. Reported by {{ $labels.instance }}."
          action: "`kvctl topology` shows the member that they wait for. Start it, remove it with `--lost`, or run `kvctl topology undo`."
      - alert: QuorateFramesDropped
        expr: "rate(quorate_peer_frames_dropped_total[5m]) > 0"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A peer does not read its messages; writes for it become hints. Reported by {{ $labels.instance }}."
          action: "Check the peer's CPU and the network to it."
      - alert: QuorateClockSkew
        expr: "abs(quorate_peer_clock_ahead_seconds) > 0.5"
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.peer }}: The clocks of two nodes differ by more than the default of clock_skew_warn. Reported by {{ $labels.instance }}."
          action: "Check the time service (chrony, ntpd) of both: these clocks decide when values expire, and which of two concurrent writes wins."
      - alert: QuorateClockRefused
        expr: "increase(quorate_limit_hits_total{limit=\"clock_skew_max\"}[5m]) > 0"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "Writes are refused because a clock is ahead by more than clock_skew_max. Reported by {{ $labels.instance }}."
          action: "Find the node with quorate_peer_clock_ahead_seconds and correct its clock."
      - alert: QuorateSerialWritesLost
        expr: "increase(quorate_serial_parts_lost_total[1h]) > 0"
        for: 0m
        labels:
          severity: critical
        annotations:
          summary: "A serial keyspace has lost part of the writes of a large request, because a majority of their replicas lost their disks. Reported by {{ $labels.instance }}."
          action: "Check the queues and collections of the serial keyspaces, or restore a backup."
      - alert: QuorateGarbage
        expr: "rate(quorate_connections_garbled_total[5m]) > 1"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: Clients send invalid messages."
          action: "A scanner, or a client of another protocol, uses this port. The log lines have its address."
      - alert: QuorateDescriptors
        expr: "process_open_fds{job=\"quorate\"} / process_max_fds{job=\"quorate\"} > 0.8"
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: The process uses more than 80 % of its file descriptors."
          action: "Raise the limit (`ulimit -n`, LimitNOFILE), or lower connections_max."
      - alert: QuorateRestarts
        expr: "changes(process_start_time_seconds{job=\"quorate\"}[1h]) > 2"
        for: 0m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: The node has started more than twice within an hour."
          action: "The last log lines before each exit show the reason. Exit code 12: the log is damaged."
      - alert: QuorateLoginsFail
        expr: "rate(quorate_logins_failed_total[5m]) > 0.1"
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.instance $labels.job }}: Logins fail again and again: a client has an old secret, or someone guesses."
          action: "The lines \"login-failed\" of the audit log have the address and the user."
