//! Requests with the context of a session, in keyspaces with and without siblings; and random ones for a plan.

use std::collections::BTreeSet;

use quorate_types::Level;
use serde::{Deserialize, Serialize};

use super::{Action, Change, ClientRequest, Expect, Fault, Plan, PlanInvalid, RequestKind, Restart, Step};
use crate::cluster::{KeyspaceKind, KeyspaceSpec};
use crate::random::{Stream, pick};

/// The first id of random requests.
const IDS: u64 = 3_000_000;
const PURGED_IDS: u64 = 3_900_000;
const VALUE_BYTES_MAX: usize = 64 << 10;

/// A request with all that its `client` has seen of the key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SessionRequest {
    /// A get, put or delete; with siblings also a truncation.
    pub ask: ClientRequest,
    /// The ids of the puts whose values a get must return.
    pub sees: Option<BTreeSet<u64>>,
    /// The vector clock that the answer must have, as (node, counter).
    pub clock: Option<BTreeSet<(usize, u64)>>,
}

impl From<ClientRequest> for SessionRequest {
    fn from(ask: ClientRequest) -> SessionRequest {
        SessionRequest { ask, sees: None, clock: None }
    }
}

impl Plan {
    /// The history knows neither sessions nor siblings, so other requests must stay away from their keys.
    pub(super) fn check_sessions(&self) -> Result<(), PlanInvalid> {
        let has_siblings =
            |space: usize| self.cluster.keyspaces.get(space).is_some_and(KeyspaceSpec::has_siblings);
        if self.requests().map(|ask| ask.space).chain(self.loads.first().map(|_| 0)).any(has_siblings) {
            return Err(PlanInvalid::Cluster(
                "a keyspace with siblings takes only `session` steps".to_owned(),
            ));
        }
        let (others, mut ids) =
            (self.requests().map(|ask| &ask.key).collect::<BTreeSet<_>>(), BTreeSet::new());
        for (place, Step { at_ms, act: action }) in (1..).zip(&self.steps) {
            let Action::Session(SessionRequest { ask, .. }) = action else { continue };
            let what = match ask.what {
                _ if ask.space >= self.cluster.keyspaces.len() => "there is no such keyspace",
                _ if others.contains(&ask.key) => "the key of a session takes only `session` steps",
                _ if !ids.insert(ask.id) => "its id is taken",
                _ if !matches!(ask.expect, None | Some(Expect::Written | Expect::Fails)) => {
                    "a session expects `written` or `fails`, or has `sees`"
                }
                RequestKind::Get
                | RequestKind::Delete
                | RequestKind::Put { bytes: ..=VALUE_BYTES_MAX, .. } => continue,
                RequestKind::Truncate if has_siblings(ask.space) => continue,
                _ => "a session can get, delete, put up to 64 KiB, and truncate siblings",
            };
            return Err(PlanInvalid::Step { place, at_ms: *at_ms, what: what.to_owned() });
        }
        Ok(())
    }

    fn has_change(&self, is_it: fn(&Change) -> bool) -> bool {
        self.steps.iter().any(|step| matches!(&step.act, Action::Change { what, .. } if is_it(what)))
    }
}

/// A keyspace with siblings that is like the first one, and bursts of requests for keys of both.
pub(super) fn requests(draw: &mut Stream, plan: &mut Plan) {
    use RequestKind::{Delete, Get, Put, Truncate};
    let siblings = add_keyspace(draw, plan);
    let loses_member = plan.has_change(|it| {
        matches!(it, Change::Remove { lost: true, .. } | Change::Replace { lost: true, .. })
    });
    let least = if loses_member { Level::Quorum } else { Level::One };
    let tuning = &plan.cluster.tuning;
    let truncates = plan.has_repair() && draw.one_in(4);
    let (deadline_ms, mut ids) = ((tuning.purge_delay_ms * 2 / 5).min(2_000) as u32, IDS..);
    for burst in 0..=plan.run_ms.isqrt() / 3 {
        let (space, deletes) = (pick(draw, &[0, siblings, siblings]), pick(draw, &[1, 1, 5]));
        let (from_ms, within_ms) = (draw.below(plan.run_ms), pick(draw, &[5, 60, 600, 3_000]));
        let (clients, expires) = (1 + draw.below(4), draw.one_in(4));
        for id in ids.by_ref().take(4 + draw.below(14) as usize) {
            let what = match draw.below(10) {
                _ if truncates && space == siblings && draw.one_in(100) => Truncate,
                kind if kind < deletes => Delete,
                ..4 | 9 => Get,
                _ => Put { ttl_ms: (expires && draw.one_in(2)).then(|| 20 + draw.below(2_000)), bytes: 0 },
            };
            let level = pick(draw, &[least, least, Level::Quorum, Level::Quorum, Level::All]);
            let ask = ClientRequest {
                client: draw.below(clients),
                space,
                retry_by: draw.one_in(2).then(|| plan.random_node(draw)),
                time_left_ms: if draw.one_in(8) { 20 } else { deadline_ms },
                ..ClientRequest::new(id, plan.random_node(draw), format!("session-{burst}"), level, what)
            };
            // Some come after a restart, a move or a purge.
            let at_ms =
                if draw.one_in(5) { draw.below(plan.run_ms) } else { from_ms + draw.below(within_ms) };
            plan.steps.push(Step { at_ms: at_ms % plan.run_ms, act: Action::Session(ask.into()) });
        }
    }
}

/// If purges are quick: siblings are deleted and purged, and then a node returns with a disk that still has them.
pub(super) fn purged_siblings(draw: &mut Stream, plan: &mut Plan) {
    let space = plan.cluster.keyspaces.iter().position(KeyspaceSpec::has_siblings);
    let Some(space) = space.filter(|_| 6 * plan.cluster.tuning.purge_delay_ms <= plan.run_ms) else { return };
    let put = || RequestKind::Put { ttl_ms: None, bytes: 0 };
    let run_ms = plan.run_ms;
    for (key, first_id) in (0..4).zip((PURGED_IDS..).step_by(3)) {
        let mut asks = vec![(0, run_ms / 20, put()), (0, run_ms / 4, RequestKind::Delete)];
        // The other replicas then have a record again, which knows nothing of the first value.
        asks.extend(draw.one_in(2).then_some((1, run_ms * 3 / 4, put())));
        for ((client, at_ms, what), id) in asks.into_iter().zip(first_id..) {
            let ask =
                ClientRequest::new(id, plan.random_node(draw), format!("purged-{key}"), Level::All, what);
            let act = Action::Session(ClientRequest { client, space, ..ask }.into());
            plan.steps.push(Step { at_ms: at_ms + draw.below(run_ms / 20), act });
        }
    }
    if !plan.faults().any(|(_, fault)| matches!(fault, Fault::OldDisk { .. })) {
        let node = plan.random_node(draw);
        add_old_disk(plan, node);
    }
}

fn add_old_disk(plan: &mut Plan, node: usize) {
    plan.add_fault(plan.run_ms / 5, Fault::SaveDisk { node });
    plan.add_fault(plan.run_ms * 4 / 5, Fault::OldDisk { node, back: Restart::default() });
}

/// Returns its index.
fn add_keyspace(draw: &mut Stream, plan: &mut Plan) -> usize {
    let (space, node) = (plan.cluster.keyspaces.len(), plan.random_node(draw));
    plan.cluster.keyspaces.push(plan.cluster.keyspaces[0].beside("siblings", KeyspaceKind::Siblings));
    if plan.has_changes() && draw.one_in(2) {
        let what = Change::Alter { space, n: None, sloppy: Some(true) };
        plan.steps.push(Step { at_ms: 0, act: Action::Change { by: node, what } });
    } else if !plan.has_changes() && !plan.converges_by_hints() && draw.one_in(4) {
        add_old_disk(plan, node);
    }
    space
}
