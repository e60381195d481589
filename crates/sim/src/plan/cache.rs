//! Clients that write more to a cache than it holds, and random ones for a plan.

use quorate_types::Level::{All, Linearizable, One, Quorum};
use serde::{Deserialize, Serialize};

use super::load::Drawn;
use super::{Action, DISTANT_TTL_MS, ListProgram, Plan, RequestKind, Step};
use crate::cluster::{CACHE_BYTES_MAX, KeyspaceKind};
use crate::random::{Stream, pick};

/// The longest deadline of their requests.
const DEADLINE_MS_MAX: u64 = 2_000;
pub(super) const CLIENT: u64 = 15;
const KEYS: u64 = 99;
/// The mean size of a value.
const VALUE_BYTES: u64 = 3 * CACHE_BYTES_MAX / KEYS;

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
        let is_cache = plan.cluster.keyspaces.get(self.space).is_some_and(|space| space.kind.is_cache());
        if is_cache { Ok(()) } else { Err(format!("keyspace {} is no cache; set its `kind`", self.space)) }
    }
}

impl Plan {
    /// Whether it has a keyspace that evicts.
    pub(crate) fn has_cache(&self) -> bool {
        self.cluster.keyspaces.iter().any(|space| space.kind.is_cache())
    }

    /// Whether the keyspace with this index evicts.
    pub(crate) fn is_cache(&self, space: usize) -> bool {
        self.cluster.keyspaces[space].kind.is_cache()
    }

    /// A deadline that the plan's `purge_delay` allows.
    pub(crate) fn longest_deadline_ms(&self) -> u32 {
        let tuning = &self.cluster.tuning;
        (tuning.purge_delay_ms / 2).saturating_sub(tuning.clock_skew_max_ms).clamp(1, DEADLINE_MS_MAX) as u32
    }
}

/// Draws the request `id` of [`CacheClients`].
pub(super) fn request(draw: &mut Stream, id: u64) -> Drawn {
    use RequestKind::{Delete, Expire, Get, Increment, Program, Put, PutKeepingExpiry};
    let bytes = (VALUE_BYTES / 2 + draw.below(VALUE_BYTES)) as usize;
    let put = |ttl_ms| Put { ttl_ms, bytes };
    // The first keys are written again before they are evicted.
    let keys = 1 + draw.below(KEYS);
    let number = draw.below(keys);
    // Later requests get other counters, because the search for an order takes only a few dozen.
    let counter = format!("cached-counter-{}-{}", id / 400, draw.below(4));
    let what = match (draw.below(20), number % 3) {
        (0, _) => return (counter, Linearizable, Increment),
        (1, _) => return (counter, Quorum, [Increment, put(None), Get][draw.below(3) as usize].clone()),
        (2, _) => {
            let program = pick(draw, &[ListProgram::Push, ListProgram::Push, ListProgram::Pop]);
            return (format!("cached-list-{}", draw.below(3)), Linearizable, Program(program));
        }
        (3..11, _) => Get,
        (_, 0) | (11..14, 1) => put(None),
        (14..16, 1) => put(Some(700)),
        (16..18, 1) => Delete,
        (_, 1) => Expire { ttl_ms: DISTANT_TTL_MS },
        (11..14, _) => put(Some(DISTANT_TTL_MS)),
        _ => PutKeepingExpiry { bytes },
    };
    // A round would give a changed expiry the version of a value, which the history could not explain.
    let strongest = if what == Get && number % 3 != 1 { Linearizable } else { All };
    (format!("cached-{number}"), pick(draw, &[Quorum, Quorum, Quorum, Quorum, strongest, One]), what)
}

/// Adds a cache with the replicas of the first keyspace, and its clients. It needs anti-entropy, as truncations and changes do.
pub(super) fn clients(draw: &mut Stream, plan: &mut Plan) {
    if !plan.has_repair() {
        plan.cluster.tuning.repair_interval_ms = 3_000.max(plan.run_ms / 20);
    }
    let keyspaces = &mut plan.cluster.keyspaces;
    let (space, every_ms) = (keyspaces.len(), pick(draw, &[10, 20, 40]));
    keyspaces.push(keyspaces[0].beside("cache", KeyspaceKind::Cache));
    let clients = CacheClients { space, every_ms, for_ms: plan.run_ms, truncate: draw.one_in(5) };
    plan.steps.push(Step { at_ms: 0, act: Action::Cache(clients) });
}
