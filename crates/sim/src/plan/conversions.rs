//! The clients of a keyspace that becomes serial, and the random plans in which that happens.

use serde::{Deserialize, Serialize};

use super::{Action, Change, Fault, Plan, Restart, Step, serial};
use crate::cluster::{KeyspaceKind, KeyspaceSpec};
use crate::cuts::Cut;
use crate::random::{Stream, pick};

/// Random puts, deletes, increments, pushes and reads through all nodes, in an ordinary keyspace. If no step makes that serial, the
/// operator does so after the faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ConversionClients {
    /// The index of the keyspace. It must not be the first one, and has no other clients.
    pub space: usize,
    /// The time between two requests.
    pub every_ms: u64,
    /// How long they send requests.
    pub for_ms: u64,
    /// Whether a few of their requests truncate the keyspace.
    #[serde(default)]
    pub truncate: bool,
}

impl Plan {
    /// Refuses to make the keyspace with this index serial, unless only [`ConversionClients`] can use it.
    pub(super) fn check_conversion(&self, space: usize) -> Result<(), String> {
        let is_ordinary =
            self.cluster.keyspaces.get(space).is_some_and(|it| self.kinds.of(it) == KeyspaceKind::Ordinary);
        let is_other = |step: &Step| match &step.act {
            Action::Conversion(ConversionClients { space: other, .. })
            | Action::Change { what: Change::Serial { space: other }, .. } => *other != space,
            action => action.request().is_some_and(|ask| ask.space == space),
        };
        if space > 0 && is_ordinary && !self.steps.iter().any(is_other) {
            return Ok(());
        }
        Err("one ordinary keyspace can become serial; it is not the first one, and has only the clients of `conversion`".to_owned())
    }
}

/// One ordinary keyspace, whose requests show that the conversion of another does not disturb it.
pub(super) fn keyspace(draw: &mut Stream, plan: &mut Plan) {
    plan.cluster.keyspaces.truncate(1);
    plan.cluster.keyspaces[0].n = pick(draw, &[1, 2, 3, 3, 3, 3, 3, 3]).min(plan.cluster.nodes);
    serial::settings(draw, plan);
}

/// The keyspace that becomes serial, and the clients of both.
pub(super) fn clients(draw: &mut Stream, plan: &mut Plan) {
    super::draw::asks(draw, plan);
    plan.steps.truncate(if plan.storage.syncs_every_write { (plan.run_ms / 100) as usize } else { 0 });
    let converted = KeyspaceSpec { name: "converted".to_owned(), ..plan.cluster.keyspaces[0].clone() };
    plan.cluster.keyspaces.push(converted);
    let clients = ConversionClients {
        space: 1,
        every_ms: pick(draw, &[8, 15, 30]),
        for_ms: plan.run_ms,
        truncate: draw.one_in(6),
    };
    plan.steps.push(Step { at_ms: 0, act: Action::Conversion(clients) });
}

/// The operator tries several times. Faults hit just before and during these attempts, and in a third of the plans at any time.
pub(super) fn attempts(draw: &mut Stream, plan: &mut Plan) {
    let mut at_ms = plan.run_ms / 6 + draw.below(plan.run_ms / 4);
    while at_ms < plan.run_ms * 5 / 6 {
        plan.add_change(draw, at_ms, Change::Serial { space: 1 });
        // This leaves hints, open promises and differences behind.
        if !draw.one_in(3) {
            let before_ms = at_ms.saturating_sub(200 + draw.below(800));
            add_fault(draw, plan, before_ms);
        }
        if !draw.one_in(3) {
            let within_ms = pick(draw, &[10, 50, 200, 600]);
            let during_ms = at_ms + draw.below(within_ms);
            add_fault(draw, plan, during_ms);
        }
        at_ms += plan.run_ms / 6 + 1;
    }
    if draw.one_in(2) {
        serial::moves(draw, plan);
    }
    serial::clocks(draw, plan);
    if draw.one_in(3) {
        serial::faults(draw, plan);
    }
}

fn add_fault(draw: &mut Stream, plan: &mut Plan, at_ms: u64) {
    let (node, ms) = (plan.random_node(draw), pick(draw, &[50, 150, 150, 600, 1_500]));
    let other = 1 + (node + draw.below(plan.cluster.nodes.max(2) as u64 - 1) as usize) % plan.cluster.nodes;
    let back = Restart { after_ms: ms, shards: 1 + draw.below(2) as usize, ..Restart::default() };
    let fault = match draw.below(9) {
        0 | 1 => Fault::Kill { node, back },
        2 => Fault::CutPower { node, back },
        3 => Fault::CutPowerAfter { node, operations: 1 + draw.below(20), back },
        4 => Fault::CutPowerOfAll { back },
        5 => Fault::Pause { node, ms },
        6 => Fault::Stall { node, ms },
        7 => Fault::Clog { from: node, to: other, ms },
        _ => Fault::Cut { ways: Cut::Partial { a: node, b: other }, ms, flap_ms: 0 },
    };
    plan.add_fault(at_ms, fault);
}
