//! Plans that end with a backup and a restore of all nodes.

use super::{Action, Fault, Plan, Step};
use crate::random::Stream;

/// Saying this is the same as [`Plan::restore`]. Random plans do so, because a seed keeps the plan that it had in earlier releases.
const RESTORE: &str = "at the end, all nodes are backed up and restored";

impl Plan {
    pub(crate) fn ends_with_restore(&self) -> bool {
        self.restore
            || self.steps.iter().any(|step| matches!(&step.act, Action::Say(text) if text == RESTORE))
    }
}

/// Adds a restore to an eighth of the plans, except those whose runs may have damage that no node has found.
pub(super) fn restores(draw: &mut Stream, plan: &mut Plan) {
    let damages = |fault: &Fault| {
        matches!(fault, Fault::Rot { .. } | Fault::RotAlive { .. } | Fault::MisdirectWrite { .. })
    };
    if draw.one_in(8) && !plan.faults().any(|(_, fault)| damages(fault)) {
        plan.steps.push(Step { at_ms: 0, act: Action::Say(RESTORE.to_owned()) });
    }
}
