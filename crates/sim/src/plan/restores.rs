//! Plans that end with a backup and a restore of all nodes.

use super::{Action, Plan};

/// Saying this is the same as [`Plan::restore`]. The plans of released seeds do so.
pub(super) const RESTORE: &str = "at the end, all nodes are backed up and restored";

impl Plan {
    pub(crate) fn ends_with_restore(&self) -> bool {
        self.restore
            || self.steps.iter().any(|step| matches!(&step.act, Action::Say(text) if text == RESTORE))
    }
}
