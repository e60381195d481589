//! The specification of a simulated cluster: its keyspaces and settings.
//!
//! The names have the units. Settings that a file leaves out have their defaults, which are those of a real node if
//! there are any.

use std::time::Duration;

use quorate_coordinator::{CoordinatorConfig, KeyspacePolicy};
use quorate_node::ShardConfig;
use quorate_store::hints::HintOptions;
use quorate_types::{ConflictPolicy, DefaultTtl, Generation, KeyspaceId, Level, NodeId, ReadRepairPolicy};
use quorate_wire::{ExpiryRequest, PROTOCOL_MAX};
use serde::{Deserialize, Serialize};

use super::KeyspaceKind;
use crate::kernel::Order;

/// Slower responses are slow requests. Every run has some.
pub(super) const SLOW_AFTER: Duration = Duration::from_millis(5);
/// Longer than any plan.
pub(crate) const REPAIR_INTERVAL_MS: u64 = 6 * 3_600_000;
/// The limits of a watch are far below those of a real node, so that a few keys fill pages, answers and sets.
pub(crate) const WATCH_BYTES_MAX: usize = 16 << 10;
const CHANGED_KEYS_BYTES_MAX: usize = 256;
const WATCH_IDLE: Duration = Duration::from_secs(10);
/// The size of every cache.
pub(crate) const CACHE_BYTES_MAX: u64 = 64 << 10;
/// With a journal up to this size, the cache of a runner and the pieces of replies are small too, so that a few keys exceed them.
const SMALL_JOURNAL_BYTES: usize = 8 << 10;
/// The largest allowance of a large run, which some clients use up.
const WORK_BYTES_MAX: usize = 16 << 20;
/// The part of the largest record that is not for the value.
const KEY_AND_OVERHEAD_BYTES: u32 = 1024;

/// A cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClusterSpec {
    /// Nodes, n1 and so on.
    pub nodes: usize,
    /// The number of shards of each node at its first start.
    pub shards: usize,
    /// The order of simultaneous events.
    pub order: Order,
    /// Settings.
    pub tuning: Tuning,
    /// The keyspaces, at least one.
    pub keyspaces: Vec<KeyspaceSpec>,
}

impl Default for ClusterSpec {
    /// Four nodes and the keyspace `default`.
    fn default() -> ClusterSpec {
        ClusterSpec {
            nodes: 4,
            shards: 1,
            order: Order::default(),
            tuning: Tuning::default(),
            keyspaces: vec![KeyspaceSpec::default()],
        }
    }
}

/// A keyspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct KeyspaceSpec {
    /// Its name.
    pub name: String,
    /// Its kind.
    pub kind: KeyspaceKind,
    /// Replicas of a key.
    pub n: usize,
    /// What reads do about stale replicas.
    pub read_repair: ReadRepairPolicy,
    /// Whether hints are stored.
    pub hinted_handoff: bool,
    /// Whether it is ordered at first.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ordered: bool,
    /// Whether it has a default time to live of a day.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub default_ttl: bool,
    /// The quota of a serial keyspace at first. Above it, keys with an expiry are evicted.
    pub keys_max: Option<u64>,
}

impl Default for KeyspaceSpec {
    /// n = 3, blocking repair, handoff.
    fn default() -> KeyspaceSpec {
        KeyspaceSpec {
            name: "default".to_owned(),
            kind: KeyspaceKind::Ordinary,
            n: 3,
            read_repair: ReadRepairPolicy::Blocking,
            hinted_handoff: true,
            ordered: false,
            default_ttl: false,
            keys_max: None,
        }
    }
}

/// The settings of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Tuning {
    /// The size of a segment of the log.
    pub wal_segment_bytes: u64,
    /// The size of a segment of a hint log.
    pub hint_segment_bytes: u64,
    /// The largest size of the hints for one target.
    pub hint_bytes_per_target_max: u64,
    /// The shortest time of a sync.
    pub sync_us_least: u64,
    /// The longest time of a sync.
    pub sync_us_most: u64,
    /// The time between the first event for a shard and its tick, which handles all events until then.
    pub turn_us: u64,
    /// A step of a merge reads four times this.
    pub slice_bytes: usize,
    /// The time between two steps of a checkpoint or a merge.
    pub slice_us: u64,
    /// `session_numbers`.
    pub session_numbers: usize,
    /// `clock_parked_max`.
    pub clock_parked_max: usize,
    /// `hints_pending_max`.
    pub hints_pending_max: u64,
    /// `peer_requests_max`.
    pub peer_requests_max: usize,
    /// `link_outstanding_batches_max`.
    pub link_outstanding_batches_max: usize,
    /// `link_outstanding_bytes_max`.
    pub link_outstanding_bytes_max: usize,
    /// `clock_skew_max`.
    pub clock_skew_max_ms: u64,
    /// `clock_ahead`.
    pub clock_ahead_ms: u64,
    /// `hint_window`.
    pub hint_window_ms: u64,
    /// The largest size of hints in flight to one target.
    pub hint_page_bytes_max: u32,
    /// Larger values are first compared by hash.
    pub digest_above_bytes: u32,
    /// The version of the protocol between nodes. One that this release does not speak counts as its oldest.
    pub protocol: u16,
    /// `repair_interval`. By default it is longer than any run, to test hints and read repair alone. Random plans have
    /// a few seconds.
    pub repair_interval_ms: u64,
    /// `purge_delay`.
    pub purge_delay_ms: u64,
    /// Whether rare branches are taken: see `quorate_types::failpoints`.
    pub rare_branches: bool,
}

impl Default for Tuning {
    fn default() -> Tuning {
        let shard = ShardConfig::new(CoordinatorConfig::new(NodeId(0)), Generation(0), 0, 1);
        let (limits, millis) = (shard.limits, |time: Duration| time.as_millis() as u64);
        Tuning {
            wal_segment_bytes: 1 << 20,
            hint_segment_bytes: 256 << 10,
            hint_bytes_per_target_max: HintOptions::default().bytes_per_target_max,
            sync_us_least: 200,
            sync_us_most: 200,
            turn_us: 0,
            slice_bytes: 4 << 10,
            slice_us: 1_000,
            session_numbers: limits.session_numbers,
            clock_parked_max: limits.clock_parked_max,
            hints_pending_max: limits.hints_pending_max,
            peer_requests_max: limits.peer_requests_max,
            link_outstanding_batches_max: limits.link_outstanding_batches_max,
            link_outstanding_bytes_max: limits.link_outstanding_bytes_max,
            clock_skew_max_ms: millis(shard.clock.skew_max),
            clock_ahead_ms: millis(shard.clock.ahead),
            hint_window_ms: millis(shard.handoff.window),
            hint_page_bytes_max: shard.handoff.page_bytes_max,
            digest_above_bytes: shard.coordinator.digest_above_bytes,
            protocol: PROTOCOL_MAX,
            repair_interval_ms: REPAIR_INTERVAL_MS,
            purge_delay_ms: millis(shard.repair.purge_delay),
            rare_branches: false,
        }
    }
}

impl Tuning {
    /// The largest record of the log.
    pub(crate) fn record_bytes_max(&self) -> u64 {
        self.wal_segment_bytes / 8
    }

    /// The options of hint logs.
    pub(crate) fn hints(&self) -> HintOptions {
        HintOptions {
            segment_bytes: self.hint_segment_bytes,
            bytes_per_target_max: self.hint_bytes_per_target_max,
        }
    }
}

impl KeyspaceSpec {
    /// Its id.
    pub fn id(&self) -> KeyspaceId {
        KeyspaceId::of_name(&self.name)
    }

    /// Whether it has `conflict = "siblings"`.
    pub fn has_siblings(&self) -> bool {
        self.kind == KeyspaceKind::Siblings
    }

    /// Another keyspace with the same replicas, read repair and handoff.
    pub(crate) fn beside(&self, name: &str, kind: KeyspaceKind) -> KeyspaceSpec {
        let &KeyspaceSpec { n, read_repair, hinted_handoff, .. } = self;
        let name = name.to_owned();
        KeyspaceSpec { name, kind, n, read_repair, hinted_handoff, ..KeyspaceSpec::default() }
    }

    pub(super) fn ttl(&self) -> DefaultTtl {
        if self.default_ttl { "1d" } else { "0" }.parse().expect("both are valid")
    }

    /// What a put asks for if its client names no expiry.
    pub(crate) fn plain_expiry(&self) -> ExpiryRequest {
        if self.default_ttl { ExpiryRequest::KeyspaceDefault } else { ExpiryRequest::Never }
    }

    pub(super) fn policy(&self) -> KeyspacePolicy {
        KeyspacePolicy {
            n: self.n,
            read_level: Level::Quorum,
            write_level: Level::Quorum,
            read_repair: self.read_repair,
            hinted_handoff: self.hinted_handoff && !self.kind.is_serial(),
            conflict: if self.has_siblings() { ConflictPolicy::Siblings } else { ConflictPolicy::Lww },
            ..KeyspacePolicy::default()
        }
    }
}

impl ClusterSpec {
    /// Sets the number of replicas of each key.
    #[must_use]
    pub fn with_n(mut self, n: usize) -> ClusterSpec {
        self.keyspaces.iter_mut().for_each(|keyspace| keyspace.n = n);
        self
    }

    /// Sets the number of nodes.
    #[must_use]
    pub fn with_nodes(self, nodes: usize) -> ClusterSpec {
        ClusterSpec { nodes, ..self }
    }

    /// Sets the number of shards of each node.
    #[must_use]
    pub fn with_shards(self, shards: usize) -> ClusterSpec {
        ClusterSpec { shards, ..self }
    }

    /// Sets the read repair of all keyspaces.
    #[must_use]
    pub fn with_repair(mut self, repair: ReadRepairPolicy) -> ClusterSpec {
        self.keyspaces.iter_mut().for_each(|keyspace| keyspace.read_repair = repair);
        self
    }

    /// Turns off hints for all keyspaces.
    #[must_use]
    pub fn without_handoff(mut self) -> ClusterSpec {
        self.keyspaces.iter_mut().for_each(|keyspace| keyspace.hinted_handoff = false);
        self
    }

    /// The index of the serial keyspace.
    pub(crate) fn serial_space(&self) -> Option<usize> {
        self.keyspaces.iter().position(|space| space.kind.is_serial())
    }

    /// The configuration of one shard.
    pub(crate) fn shard_config(
        &self,
        node: NodeId,
        generation: Generation,
        shard: usize,
        shards: usize,
    ) -> ShardConfig {
        let tuning = &self.tuning;
        let mut coordinator = CoordinatorConfig::new(node);
        coordinator.digest_above_bytes = tuning.digest_above_bytes;
        coordinator.slow_after = Some(SLOW_AFTER);
        let mut config = ShardConfig::new(coordinator, generation, shard, shards);
        let limits = &mut config.limits;
        // The largest record must fit into the log, as in a real configuration. Keys are short here.
        let record_bytes = u32::try_from(tuning.record_bytes_max()).unwrap_or(u32::MAX);
        limits.value_bytes_max =
            limits.value_bytes_max.min(record_bytes.saturating_sub(KEY_AND_OVERHEAD_BYTES));
        limits.record_bytes_max = limits.value_bytes_max as usize;
        if limits.record_bytes_max <= SMALL_JOURNAL_BYTES {
            limits.serial_cache_bytes_max = limits.record_bytes_max;
            limits.serial_piece_bytes = limits.record_bytes_max / 32;
        }
        limits.serial_work_bytes_max = (64 * limits.record_bytes_max).min(WORK_BYTES_MAX);
        for space in &self.keyspaces {
            if let KeyspaceKind::Serial { page_bytes } | KeyspaceKind::Notifying { page_bytes } = space.kind {
                limits.serial_page_bytes = page_bytes.unwrap_or(limits.serial_page_bytes);
            }
        }
        limits.session_numbers = tuning.session_numbers;
        limits.clock_parked_max = tuning.clock_parked_max;
        limits.hints_pending_max = tuning.hints_pending_max;
        limits.peer_requests_max = tuning.peer_requests_max;
        limits.link_outstanding_batches_max = tuning.link_outstanding_batches_max;
        limits.link_outstanding_bytes_max = tuning.link_outstanding_bytes_max;
        config.watches.watch_bytes_max = WATCH_BYTES_MAX;
        config.watches.watch_set_bytes_max = CHANGED_KEYS_BYTES_MAX;
        config.watches.watch_idle = WATCH_IDLE;
        config.clock.skew_max = Duration::from_millis(tuning.clock_skew_max_ms);
        config.clock.ahead = Duration::from_millis(tuning.clock_ahead_ms);
        config.handoff.window = Duration::from_millis(tuning.hint_window_ms);
        config.handoff.page_bytes_max = tuning.hint_page_bytes_max;
        config.repair.interval = Duration::from_millis(tuning.repair_interval_ms);
        config.repair.purge_delay = Duration::from_millis(tuning.purge_delay_ms);
        config
    }

    /// Checks that such a cluster is possible.
    ///
    /// # Errors
    /// What is wrong, with the value.
    pub fn check(&self) -> Result<(), String> {
        let within = |what: &str, value: usize, most: usize| {
            if (1..=most).contains(&value) {
                Ok(())
            } else {
                Err(format!("{what} = {value} is not within 1 to {most}"))
            }
        };
        within("nodes", self.nodes, 128)?;
        within("shards", self.shards, 8)?;
        within("the number of keyspaces", self.keyspaces.len(), 8)?;
        self.keyspaces.iter().try_for_each(|space| within("n", space.n, self.nodes.min(7)))?;
        let names: std::collections::BTreeSet<_> = self.keyspaces.iter().map(|space| &space.name).collect();
        if names.len() < self.keyspaces.len() {
            return Err("two keyspaces have the same name".to_owned());
        }
        if self.keyspaces.iter().filter(|space| space.kind.is_serial()).count() > 1 {
            return Err("only one keyspace can be serial".to_owned());
        }
        if self.keyspaces.iter().any(|space| space.keys_max.is_some() && !space.kind.is_serial()) {
            return Err("only a serial keyspace can have keys_max".to_owned());
        }
        for (what, bytes) in [
            ("wal_segment_bytes", self.tuning.wal_segment_bytes),
            ("hint_segment_bytes", self.tuning.hint_segment_bytes),
        ] {
            if !bytes.is_multiple_of(8) {
                return Err(format!("{what} = {bytes} is not a multiple of 8"));
            }
        }
        if self.tuning.sync_us_least > self.tuning.sync_us_most {
            return Err("sync_us_least is more than sync_us_most".to_owned());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_file_leaves_out_has_its_default_and_a_word_that_is_unknown_is_refused() {
        let spec: ClusterSpec = toml::from_str("nodes = 3\n[tuning]\nturn_us = 7\n").unwrap();
        assert_eq!((spec.nodes, spec.tuning.turn_us, spec.keyspaces.len()), (3, 7, 1));
        assert_eq!(toml::from_str::<ClusterSpec>(&toml::to_string(&spec).unwrap()).unwrap(), spec);
        assert!(toml::from_str::<ClusterSpec>("nodse = 3\n").is_err());
    }

    #[test]
    fn a_cluster_that_can_not_be_is_refused_with_the_value_that_makes_it_so() {
        let error = ClusterSpec::default().with_n(5).check().unwrap_err();
        assert_eq!(error, "n = 5 is not within 1 to 4");
        assert!(ClusterSpec::default().check().is_ok());
    }
}
