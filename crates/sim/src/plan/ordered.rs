//! The clients that read ranges, and the stages that give a random plan ordered keyspaces.

use quorate_types::Level::{self, All, EachQuorum, LocalOne, LocalQuorum, One, Quorum};
use serde::{Deserialize, Serialize};

use super::{Action, Change, ClientRequest, Plan, RequestKind, Step};
use crate::history::text;
use crate::random::{Stream, pick};

/// The first id of the writes that are added for ranges.
const IDS: u64 = 70_000_000;
/// The number of their keys.
const ROWS: u64 = 32;

/// Random ranges in both directions. Each page may go to another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RangeClients {
    /// The index of the keyspace.
    #[serde(default)]
    pub space: usize,
    /// The time between two pages.
    pub every_ms: u64,
    /// How long they send requests.
    pub for_ms: u64,
    /// The levels from which each range draws its own.
    #[serde(with = "text::list")]
    pub levels: Vec<Level>,
    /// The nodes that receive the requests; all if it is empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub by: Vec<usize>,
    /// Whether a page that fails is a violation.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub must_succeed: bool,
}

impl RangeClients {
    /// Returns the nodes that it names.
    pub(super) fn check(&self, plan: &Plan) -> Result<Vec<usize>, String> {
        if self.space >= plan.cluster.keyspaces.len() {
            return Err(format!("there is no keyspace {}", self.space));
        }
        if self.levels.is_empty() {
            return Err("`levels` is empty".to_owned());
        }
        Ok(self.by.clone())
    }
}

/// All keyspaces are ordered. In a third of the plans, the operator switches that off and on for one of them.
pub(super) fn keyspaces(draw: &mut Stream, plan: &mut Plan) {
    plan.cluster.keyspaces.iter_mut().for_each(|space| space.ordered = true);
    if !draw.one_in(3) {
        return;
    }
    let (space, switches) = (plan.random_keyspace(draw), 1 + draw.below(4));
    let mut ordered = switches.is_multiple_of(2);
    plan.cluster.keyspaces[space].ordered = ordered;
    let mut at_ms = 0;
    for _ in 0..switches {
        let within_ms = pick(draw, &[50, plan.run_ms.div_ceil(5), plan.run_ms.div_ceil(5)]);
        (at_ms, ordered) = (at_ms + 1 + draw.below(within_ms), !ordered);
        plan.add_change(draw, at_ms, Change::Order { space, ordered });
    }
}

/// Adds neighbouring keys that are written early. Most are deleted in groups, so that a replica misses several deletions in a row.
pub(super) fn rows(draw: &mut Stream, plan: &mut Plan) {
    if plan.serial_space() == Some(0) || !plan.storage.syncs_every_write {
        return;
    }
    let (bytes, mut deleted_ms) = (pick(draw, &[0, 20, 200]), None);
    for row in 0..ROWS {
        if row.is_multiple_of(4) {
            deleted_ms = (!draw.one_in(3)).then(|| draw.below(plan.run_ms));
        }
        let written_ms = draw.below(deleted_ms.unwrap_or(plan.run_ms) / 2 + 1);
        let put = (written_ms, RequestKind::Put { ttl_ms: None, bytes });
        let writes = [put].into_iter().chain(deleted_ms.map(|at_ms| (at_ms, RequestKind::Delete)));
        for (id, (at_ms, what)) in (IDS + 2 * row..).zip(writes) {
            let ask = ClientRequest::new(id, plan.random_node(draw), format!("row-{row:02}"), Quorum, what);
            plan.add_request(at_ms, ask);
        }
    }
}

/// Each keyspace gets clients that read ranges throughout the run.
pub(super) fn clients(draw: &mut Stream, plan: &mut Plan) {
    let mut levels = vec![Quorum, Quorum, Quorum, Quorum, All, One];
    if !plan.datacenters.is_default() {
        levels.extend([LocalQuorum, LocalQuorum, LocalQuorum, EachQuorum, LocalOne]);
    }
    // docs/operations/topology.md: "Keep a member stopped once you have declared it lost."
    if plan.steps.iter().any(|step| step.act.gives_up_members()) {
        levels.retain(|level| ![One, LocalOne].contains(level));
    }
    for space in 0..plan.cluster.keyspaces.len() {
        let every_ms = pick(draw, if space == 0 { &[25, 50] } else { &[60, 120] });
        let (for_ms, levels) = (plan.run_ms, levels.clone());
        let clients = RangeClients { space, every_ms, for_ms, levels, by: Vec::new(), must_succeed: false };
        plan.steps.push(Step { at_ms: 0, act: Action::Ranges(clients) });
    }
}
