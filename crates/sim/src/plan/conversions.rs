//! The clients of a keyspace that becomes serial, and the random plans in which that happens.

use quorate_types::Level::{Linearizable, One, Quorum};
use serde::{Deserialize, Serialize};

use super::load::Drawn;
use super::{Action, Change, DISTANT_TTL_MS, ListProgram, Plan, RequestKind, Step};
use crate::cluster::KeyspaceKind;
use crate::random::{Stream, pick};

pub(super) const CLIENT: u64 = 19;
const REGISTERS: u64 = 12;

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
    /// Whether the keyspace with this index becomes serial.
    pub(crate) fn converts(&self, space: usize) -> bool {
        self.steps
            .iter()
            .any(|step| matches!(step.act, Action::Conversion(clients) if clients.space == space))
    }

    /// Refuses to make the keyspace with this index serial, unless only [`ConversionClients`] can use it.
    pub(super) fn check_conversion(&self, space: usize) -> Result<(), String> {
        let is_ordinary = self.cluster.keyspaces.get(space).is_some_and(|it| it.kind.is_ordinary());
        let is_other = |step: &Step| match &step.act {
            Action::Conversion(ConversionClients { space: other, .. })
            | Action::Change { what: Change::Serial { space: other }, .. } => *other != space,
            action => action.request().is_some_and(|ask| ask.space == space && ask.client != CLIENT),
        };
        if space > 0 && is_ordinary && !self.steps.iter().any(is_other) {
            return Ok(());
        }
        Err("one ordinary keyspace can become serial; it is not the first one, and has only the clients of `conversion`".to_owned())
    }
}

/// Draws the request `id` of [`ConversionClients`].
pub(super) fn request(draw: &mut Stream, id: u64) -> Drawn {
    let (register, put) = (draw.below(REGISTERS), |ttl_ms| RequestKind::Put { ttl_ms, bytes: 0 });
    // Later requests get other counters, because the search for an order takes only a few dozen.
    let (key, counter) =
        (format!("converted-{register}"), format!("converted-counter-{}-{}", id / 200, draw.below(3)));
    match draw.below(20) {
        0..4 => (key, pick(draw, &[Quorum, Quorum, Linearizable]), put(None)),
        4 => (key, Quorum, RequestKind::Delete),
        5 => (key, Quorum, RequestKind::Expire { ttl_ms: DISTANT_TTL_MS }),
        6..10 => (key, Quorum, RequestKind::Get),
        // No later write hides the loss of one of these.
        10..13 => (format!("converted-of-{id}"), One, put(None)),
        13 => (format!("converted-expiring-{register}"), Quorum, put(Some(200))),
        14..17 => (counter, Linearizable, RequestKind::Increment),
        17 => (counter, Quorum, RequestKind::Get),
        _ => (
            format!("converted-list-{}", draw.below(3)),
            Linearizable,
            RequestKind::Program(ListProgram::Push),
        ),
    }
}

/// Adds the keyspace that becomes serial, with its clients.
pub(super) fn keyspace(draw: &mut Stream, plan: &mut Plan) {
    let converted = plan.cluster.keyspaces[0].beside("converted", KeyspaceKind::Ordinary);
    plan.cluster.keyspaces.push(converted);
    let clients = ConversionClients {
        space: plan.cluster.keyspaces.len() - 1,
        every_ms: pick(draw, &[8, 15, 30]),
        for_ms: plan.run_ms,
        truncate: draw.one_in(6),
    };
    plan.steps.push(Step { at_ms: 0, act: Action::Conversion(clients) });
}

/// The operator tries several times to make the last keyspace serial.
pub(super) fn attempts(draw: &mut Stream, plan: &mut Plan) {
    let mut at_ms = plan.run_ms / 6 + draw.below(plan.run_ms.div_ceil(4));
    while at_ms < plan.run_ms * 5 / 6 {
        plan.add_change(draw, at_ms, Change::Serial { space: plan.cluster.keyspaces.len() - 1 });
        at_ms += plan.run_ms / 6 + 1;
    }
}
