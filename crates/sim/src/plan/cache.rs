//! Clients that write more to a cache than it holds, and random ones for a plan.

use serde::{Deserialize, Serialize};

use super::{Action, Plan, Step};
use crate::cluster::{ClusterSpec, KeyspaceSpec, REPAIR_INTERVAL_MS};
use crate::random::{Stream, pick};

/// The longest deadline of their requests.
const DEADLINE_MS_MAX: u64 = 2_000;

/// Random puts, deletes, changes, programs and reads through all nodes, on keys that together take three times the size of their cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CacheClients {
    /// The index of the keyspace, which must be a cache.
    pub space: usize,
    /// The time between two requests.
    pub every_ms: u64,
    /// How long they send requests.
    pub for_ms: u64,
    /// Whether a few of their requests truncate the cache.
    #[serde(default)]
    pub truncate: bool,
}

impl CacheClients {
    pub(super) fn check(&self, plan: &Plan) -> Result<(), String> {
        let is_cache =
            plan.cluster.keyspaces.get(self.space).is_some_and(|space| plan.kinds.of(space).is_cache());
        if is_cache {
            Ok(())
        } else {
            Err(format!("keyspace {} is no cache; set its kind in [kinds]", self.space))
        }
    }
}

impl Plan {
    /// Whether it has a keyspace that evicts.
    pub(crate) fn has_cache(&self) -> bool {
        self.cluster.keyspaces.iter().any(|space| self.kinds.of(space).is_cache())
    }

    /// A deadline that the plan's `purge_delay` allows.
    pub(crate) fn longest_deadline_ms(&self) -> u32 {
        let tuning = &self.cluster.tuning;
        (tuning.purge_delay_ms / 2).saturating_sub(tuning.clock_skew_max_ms).clamp(1, DEADLINE_MS_MAX) as u32
    }
}

/// Adds a cache with the replicas of the first keyspace, and its clients. It needs anti-entropy, as truncations and changes do.
pub(super) fn clients(draw: &mut Stream, plan: &mut Plan) {
    let ClusterSpec { keyspaces, tuning, .. } = &mut plan.cluster;
    if tuning.repair_interval_ms == REPAIR_INTERVAL_MS {
        tuning.repair_interval_ms = 3_000.max(plan.run_ms / 20);
    }
    let (space, every_ms) = (keyspaces.len(), pick(draw, &[10, 20, 40]));
    keyspaces.push(KeyspaceSpec { name: "cache".to_owned(), ..keyspaces[0].clone() });
    let clients = CacheClients { space, every_ms, for_ms: plan.run_ms, truncate: draw.one_in(5) };
    plan.steps.push(Step { at_ms: 0, act: Action::Cache(clients) });
}
