//! The built-in scenarios: named plans that each show one thing, with the expected results.
//!
//! The files are in `scenarios/` (common use cases and a tour) and in the project's `tests/regressions/` (bugs of
//! Quorate and of other stores). `kvctl sim list` prints them; docs/internals/simulation.md says how to add one.

use crate::plan::{Plan, PlanInvalid};

/// A named plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scenario {
    /// Its name, which is also that of its file.
    pub name: &'static str,
    /// The text of the file.
    pub text: &'static str,
    /// Whether it is about a former bug.
    pub is_regression: bool,
}

macro_rules! files {
    ($folder:literal, $is_regression:literal: $($name:literal),* $(,)?) => {
        [$(Scenario {
            name: $name,
            text: include_str!(concat!($folder, $name, ".toml")),
            is_regression: $is_regression,
        }),*]
    };
}

/// Use cases and the tour.
pub const NAMED: &[Scenario] = &files!("../scenarios/", false:
    "aside-cut-off", "aside-dead-member", "aside-late-hint", "aside-lost-deletion", "aside-old-epoch", "aside-slow-repair",
    "aside-status",
    "backlog-all-disks-full", "backlog-cold-list", "backlog-cut-link", "backlog-due-jobs", "backlog-expired-lock",
    "backlog-far-datacenter", "backlog-finished-jobs", "backlog-full-and-dead", "backlog-idle-workers",
    "backlog-one-full-disk", "backlog-oversized", "backlog-parts", "backlog-parts-crashes", "backlog-parts-rivals",
    "backlog-short-timeouts", "backlog-slow-script", "backlog-stalled-runner", "backlog-unused-keys",
    "cache-evicts", "cap-two-nodes", "capacity-vnodes", "classic-four-two", "clock-diamond", "condition-on-a-stale-copy",
    "convert-after-a-crash", "convert-late-hints", "convert-open-promise", "create-replicates",
    "dc-add", "dc-cut", "dc-empty-disks", "dc-force", "dc-forward-hint", "dc-hints-full", "dc-home",
    "dc-lock", "dc-refused-write", "dc-remove", "dc-replace-after", "dc-slow-hints", "dc-slow-replica",
    "dc-far-counter", "dc-far-order",
    "dc-witness", "dc-new-disk", "dc-new-disk-unregistered", "dc-lag-without-handoff", "delay",
    "delete-half", "delete-retried-on-a-cold-key", "drop", "duplicate", "fail-put-recover", "gossip-stale-heartbeat",
    "handoff-by-coordinating", "load-abandoned-rounds", "load-clients-wait", "load-counters", "load-far-backlog",
    "load-far-batch", "load-far-late-answers", "load-hung-disk", "load-many-abandoned-rounds",
    "load-patient-script", "load-serial-neighbour",
    "lock-under-pauses", "majority-lost", "membership-half", "membership-loss-10",
    "membership-single", "memory-full", "merkle-minimal", "partition-lww", "partition-siblings",
    "primary-down-forward", "range-datacenters", "range-move", "range-stale-replicas",
    "read-invalid", "read-nonreplica-failed", "read-one-failed", "read-repair-only",
    "read-stabilised", "read-two-failed", "recover-merge-newer", "redis-far-message", "redis-pipeline",
    "replication-factor", "return-given-up", "return-old-disk", "return-old-disk-again", "return-old-disk-backup",
    "return-old-majority", "return-old-topology", "return-restore",
    "return-set-aside", "return-short-log", "ring-add-remove",
    "rot-repaired", "rot-siblings", "rwn-grid", "secondary-promotes", "serial-backups", "serial-batch-twice", "serial-below-a-seal",
    "serial-clocks-set-back", "serial-common-expiry", "serial-failure-twice",
    "serial-flush",
    "serial-flush-without-puts", "serial-late-acknowledgement", "serial-pages",
    "serial-prepared", "serial-rivals", "serial-small-cache", "serial-stale-runner", "session-after-purge", "session-at-one",
    "sloppy-ends-without-a-stand-in", "sloppy-then-permanent", "snapshot-plus-log", "split-majority", "split-stale-at-one",
    "stale-own-version", "three-of-four",
    "tombstone-not-revived", "transaction-dead-coordinator", "transaction-waiting-change",
    "truncation-in-a-cut", "truncation-under-changes", "undelete", "undelete-serial",
    "undelete-transaction",
    "update-invalid", "update-nonreplica-failed", "update-one-failed",
    "update-replicates", "update-stabilised", "update-two-failed", "wal-replay",
    "watch-backlog", "watch-crash-in-checkpoint", "watch-expiry", "watch-gap", "watch-late-write",
    "watch-lost-truncation", "watch-move", "watch-new-copies", "watch-new-disk", "watch-only-copy-moves", "watch-one-copy", "watch-purge",
    "watch-purge-between-pages", "watch-purge-then-move", "watch-refill", "watch-rolling-restart", "watch-slow-listing",
    "watch-stuck", "watch-volume-snapshots", "watch-writes-in-listing", "tour",
);

/// Bugs of Quorate and of other stores.
// A link to tests/regressions: a package can only include files below its own directory.
pub const REGRESSIONS: &[Scenario] = &files!("../regressions/", true:
    "aerospike-pause-27s", "all-restart-at-once", "cassandra-digest-side-effect",
    "cassandra-hint-window-doubled", "cassandra-lww-lost-updates", "cassandra-same-timestamp-tie",
    "clock-an-hour-ahead-and-back", "clock-an-hour-ahead-at-a-replica", "clock-back-over-a-restart",
    "clock-behind-beside-the-replicas", "clock-lost-with-the-disk", "clocks-ahead-during-a-purge",
    "clocks-all-ahead-set-right", "coordinator-many-epochs-behind", "cords-corruption-spreads",
    "delete-outlives-the-hint-window", "duplicate-reads-planned-again", "expiry-races-repair",
    "fsync-eio-retry", "garage-delete-needs-larger-ts", "garage-two-changes-at-once",
    "gossip-generation-far-future", "hint-half-written-at-the-tail", "hint-oversize-at-the-head",
    "hint-owner-crashes-before-flush", "hint-page-ack-lost", "hint-window-counts-from-the-oldest",
    "hints-outlive-their-target", "join-crashes-at-each-step", "late-node-undoes-a-restore",
    "monotonic-read-without-its-repair",
    "old-disk-does-not-revive", "one-way-link", "ours-all-listed-nodes-start-empty",
    "ours-background-repair-of-a-change", "ours-handover-page-is-too-large",
    "ours-attempt-loses-its-chain", "ours-attempt-overwritten-without-its-chain", "ours-absent-member-reads-as-it-returns",
    "ours-blocked-client-leaves-an-empty-node", "ours-blocked-client-leaves-while-loading", "ours-far-runner-gets-a-rival",
    "ours-expiry-from-a-clock-ahead", "ours-journal-ahead-of-the-clocks", "ours-keyspace-repeats-a-mark",
    "ours-transaction-of-a-non-member", "ours-transaction-outbid-by-puts", "ours-transactions-delay-a-count",
    "ours-truncation-overtakes-waiting-writes", "ours-write-overtaken-during-a-conversion",
    "ours-cache-after-a-clock-ahead", "ours-cache-after-a-high-ceiling",
    "ours-cancelled-move-drops-a-write", "ours-ceiling-outrun", "ours-delivered-hints-come-back",
    "ours-duplicated-put", "ours-empty-node-ends-a-watch", "ours-empty-node-runs-all-commands-on-one-key",
    "ours-empty-node-learns-an-old-lineage", "ours-expiry-without-its-value", "ours-flush-ahead-of-the-clocks", "ours-forwards-of-a-lost-link",
    "ours-full-replica-hides-the-lag", "ours-full-stand-in-leaves-a-hint",
    "ours-hints-behind-a-failed-page", "ours-last-disk-of-an-epoch", "ours-level-gone-during-a-write",
    "ours-last-push-behind-checkpoints", "ours-left-out-node-loses-its-tail",
    "ours-local-read-at-a-removed-node", "ours-lost-proposal-without-lag",
    "ours-lost-value-below-a-promise", "ours-lost-value-blocks-a-new-disk", "ours-old-disk-is-corrupt",
    "ours-missed-writes-prevent-purges", "ours-new-disk-repeats-a-version", "ours-old-disk-repeats-a-version",
    "ours-old-disk-repeats-a-future-version",
    "ours-old-disk-with-a-promise", "ours-parked-while-ahead", "ours-promise-ahead-of-a-purge",
    "ours-ping-from-before-a-restart", "ours-ping-over-a-long-link", "ours-pongs-held-up",
    "ours-put-below-a-seal-to-come", "ours-put-with-a-stand-in-undecided",
    "ours-retry-names-a-version-with-another-expiry", "ours-round-gives-a-put-an-earlier-expiry",
    "ours-read-confirmed-while-loading", "ours-recovery-rounds-outbid-each-other", "ours-seal-ahead-of-a-forward",
    "ours-removed-node-starts-empty", "ours-request-outwaits-a-slow-start", "ours-rotten-runs-erase-an-epoch",
    "ours-repair-waits-after-congestion", "ours-shards-share-a-slow-disk", "ours-snapshot-before-the-flush-is-logged",
    "ours-stand-in-below-a-seal", "ours-tombstone-repaired-below-a-seal", "ours-truncation-after-a-faster-clock",
    "ours-returning-node-writes-past-the-runner", "ours-tombstone-purged-during-a-restore",
    "ours-whole-topologies-fill-a-link", "ours-write-overtaken-while-loading", "overload-and-retries", "pause-of-30-s",
    "proposer-dies-after-its-prepare", "redis-raft-21", "removed-node-comes-back", "removed-while-cut-off",
    "riak-amnesia-then-repair", "riak-bad-crc-blocks-writes", "riak-claim-same-node-twice",
    "riak-doomstone-crashed-primary", "riak-doomstone-fallback", "riak-dots-counted-anew",
    "riak-duplicate-actor-ids", "riak-handoff-merge-order", "riak-lost-clock-coordinator",
    "riak-lost-put-acks", "scylla-commitlog-min-position", "scylla-digest-ignores-tombstones",
    "scylla-hints-drained-too-early", "scylla-late-write-after-purge", "scylla-partial-replay-counted",
    "scylla-removal-with-a-replica-down", "scylla-repair-beyond-cl", "scylla-shutdown-msg-vs-restart",
    "scylla-tombstone-gc-needs-all-sources", "scylla-undo-with-a-node-down",
    "session-after-a-truncation-from-the-future", "session-dot-far-below-its-version",
    "session-dot-before-a-truncation", "session-retry-is-truncated", "session-retry-truncated-when-sloppy",
    "siblings-after-a-purge", "siblings-stamped-again-after-a-truncation", "three-islands",
    "truncation-lost-before-a-scan", "truncation-lost-on-a-link", "truncation-missed-by-a-replica",
    "truncation-without-its-last-replica",
    "voldemort-hints-stuck-after-topology-change", "voldemort-no-hint-for-delete",
    "voldemort-quota-fail-no-hint", "voldemort-version-bump-on-restart", "wiped-node-reuses-its-id",
);

impl Scenario {
    /// The scenario with this name.
    pub fn named(name: &str) -> Option<&'static Scenario> {
        all().find(|scenario| scenario.name == name)
    }

    /// Its plan.
    ///
    /// # Errors
    /// If the file is invalid. A test reads all files.
    pub fn plan(&self) -> Result<Plan, PlanInvalid> {
        Plan::parse(self.text)
    }
}

/// All scenarios.
pub fn all() -> impl Iterator<Item = &'static Scenario> {
    NAMED.iter().chain(REGRESSIONS)
}
