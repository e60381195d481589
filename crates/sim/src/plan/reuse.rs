//! A keyspace whose name is used again for other kinds, and the random plans in which that happens.

use quorate_types::{ByteSize, ConflictPolicy};
use quorate_wire::KeyspaceEdit;
use serde::{Deserialize, Serialize};

use super::features::{Feature, Features};
use super::{Action, Change, Fault, Plan, Restart, Step};
use crate::cluster::REUSED_KEYSPACE;
use crate::random::{Stream, pick};

/// The size of the keyspace while it is a cache.
const CACHE_BYTES_MAX: u64 = 1 << 20;
/// How often a random plan drops the keyspace.
const DROPS: u64 = 3;

/// A Redis connection to each node, which sets and gets keys of the keyspace `reused`.
///
/// That keyspace is not among those of the cluster. Only [`Change::Create`] makes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ReuseClients {
    /// The time between two writes of a connection. A new one sends its first writes faster.
    pub every_ms: u64,
    /// How long they send commands.
    pub for_ms: u64,
}

/// What the keyspace `reused` is created as.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ReusedKind {
    /// The last write wins.
    Ordinary,
    /// It may evict keys.
    Cache,
    /// It keeps concurrent writes.
    Siblings,
    /// It is serial, also if another keyspace is.
    Serial,
}

impl ReusedKind {
    pub(super) fn edit(self) -> KeyspaceEdit {
        let mut edit = KeyspaceEdit::default();
        match self {
            ReusedKind::Ordinary => {}
            ReusedKind::Cache => edit.cache_bytes_max = Some(ByteSize(CACHE_BYTES_MAX)),
            ReusedKind::Siblings => edit.conflict = Some(ConflictPolicy::Siblings),
            ReusedKind::Serial => edit.serial = Some(true),
        }
        edit
    }
}

impl Plan {
    /// Refuses a step for the keyspace `reused` if other clients could use that too.
    pub(super) fn check_reuse(&self) -> Result<(), String> {
        if self.cluster.keyspaces.iter().any(|space| space.name == REUSED_KEYSPACE) {
            return Err(format!("only a step may create the keyspace {REUSED_KEYSPACE:?}"));
        } else if !self.datacenters.is_default() {
            return Err(format!("the keyspace {REUSED_KEYSPACE:?} names no data centres"));
        }
        Ok(())
    }
}

/// Creates the keyspace, and replaces it several times by one of another kind. With crashes, a node misses both steps.
pub(super) fn keyspaces(draw: &mut Stream, plan: &mut Plan, features: Features) {
    use ReusedKind::{Cache, Ordinary, Serial, Siblings};
    let clients = ReuseClients { every_ms: pick(draw, &[25, 50]), for_ms: plan.run_ms };
    plan.steps.push(Step { at_ms: 0, act: Action::Reuse(clients) });
    let kinds = [Ordinary, Ordinary, Ordinary, Cache, Siblings, Serial, Serial, Serial];
    let mut kind = pick(draw, &kinds);
    plan.add_change(draw, 0, Change::Create { kind });
    let (period_ms, emptied) = (plan.run_ms / (DROPS + 1), plan.random_node(draw));
    for round in 1..=DROPS {
        kind = pick(draw, &kinds.into_iter().filter(|other| *other != kind).collect::<Vec<_>>());
        let (at_ms, away) = (round * period_ms - draw.below(period_ms / 2 + 1), plan.random_node(draw));
        let by = 1 + away % plan.cluster.nodes;
        for (after_ms, what) in [(20, Change::Drop), (300, Change::Create { kind })] {
            plan.steps.push(Step { at_ms: at_ms + after_ms, act: Action::Change { by, what } });
        }
        let back =
            Restart { after_ms: 700 + draw.below(600), shards: pick(draw, &[1, 2]), ..Restart::default() };
        if features.has(Feature::LostDisks) && draw.one_in(2) {
            plan.add_fault(at_ms, Fault::Wipe { node: emptied, back });
        } else if features.has(Feature::Crashes) {
            plan.add_fault(at_ms, Fault::Kill { node: away, back });
        }
    }
}

/// Most nodes get an entry for the keyspace in their configuration, whatever the topology says of it.
pub(super) fn entries(draw: &mut Stream, plan: &mut Plan) {
    for node in 1..=plan.cluster.nodes {
        if !draw.one_in(4) {
            plan.steps.push(Step { at_ms: 0, act: Action::Configure { node, serial: !draw.one_in(3) } });
        }
    }
}
