//! Programs that push and pop the elements of a list, and random ones for a plan.

use std::collections::BTreeSet;

use quorate_types::Level;
use serde::{Deserialize, Serialize};

use super::{Action, ClientRequest, Plan, PlanInvalid, RequestKind, Step};
use crate::random::{Stream, pick};

/// The first id of random requests.
const IDS: u64 = 40_000_000;

/// A program on a list. Each element begins with the id of the request that pushed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ListProgram {
    /// A transaction pushes an element and publishes it.
    Push,
    /// A script does the same, with an element that differs in each attempt.
    Script,
    /// That script hits a limit at its end.
    AbortedScript,
    /// A command removes the first element.
    Pop,
    /// The client watches and reads the list, and then deletes it in a transaction.
    Drain,
}

impl Plan {
    /// The checks of lists know no other requests.
    pub(super) fn check_programs(&self) -> Result<(), PlanInvalid> {
        let is_program = |ask: &ClientRequest| matches!(ask.what, RequestKind::Program(_));
        let lists: BTreeSet<_> = self.requests().filter(|ask| is_program(ask)).map(|ask| &ask.key).collect();
        for (place, Step { at_ms, act }) in (1..).zip(&self.steps) {
            if matches!(act, Action::Ask(ask) if lists.contains(&ask.key) && (!is_program(ask) || ask.expect.is_some()))
            {
                let what = "the key of a program takes only programs, without `expect`".to_owned();
                return Err(PlanInvalid::Step { place, at_ms: *at_ms, what });
            }
        }
        Ok(())
    }
}

/// In most plans with atomic requests: bursts of programs through all nodes. Some begin with one of those requests, so that
/// they meet the faults that were drawn for it.
pub(super) fn requests(draw: &mut Stream, plan: &mut Plan) {
    use ListProgram::{AbortedScript, Drain, Pop, Push, Script};
    let atomic = |step: &Step| match &step.act {
        Action::Ask(ask) if ask.what.is_atomic() => Some((step.at_ms, ask.space, ask.time_left_ms)),
        _ => None,
    };
    let others: Vec<_> = plan.steps.iter().filter_map(atomic).collect();
    let Some(deadline_ms) = others.iter().map(|(.., ms)| *ms).max().filter(|_| !draw.one_in(4)) else {
        return;
    };
    let mut ids = IDS..;
    for burst in 0..=plan.run_ms.isqrt() / 8 {
        let ((from_ms, space, _), within_ms) = (pick(draw, &others), pick(draw, &[5, 40, 300]));
        let from_ms = if draw.one_in(4) { from_ms } else { draw.below(plan.run_ms) };
        for id in ids.by_ref().take(8 + draw.below(16) as usize) {
            // Some come after a move, the loss of a disk, or the purge of the empty list.
            let at_ms =
                if draw.one_in(4) { draw.below(plan.run_ms) } else { from_ms + draw.below(within_ms) };
            let program = pick(draw, &[Push, Script, Script, AbortedScript, Pop, Pop, Pop, Drain]);
            let (by, what) = (plan.random_node(draw), RequestKind::Program(program));
            let request = ClientRequest::new(id, by, format!("list-{burst}"), Level::Linearizable, what);
            let time_left_ms = if draw.one_in(10) { 20 } else { deadline_ms };
            plan.add_request(at_ms, ClientRequest { client: 14, space, time_left_ms, ..request });
        }
    }
}
