//! The names that methods had in 0.1.0, as part of `quorate-sim`.

#![allow(missing_docs)]

use super::{Complete, History, NodeEventKind, Observed, Op, Outcome};

impl History {
    #[deprecated = "renamed to `assume_unknown_initial`"]
    pub fn forget_initial(&mut self) {
        self.assume_unknown_initial();
    }

    #[deprecated = "renamed to `observed`"]
    pub fn seen(&self) -> &Observed {
        self.observed()
    }

    #[deprecated = "renamed to `unmatched_answers`"]
    pub fn strays(&self) -> &[Complete] {
        self.unmatched_answers()
    }
}

impl NodeEventKind {
    #[deprecated = "renamed to `loses_requests`"]
    pub fn silences(self) -> bool {
        self.loses_requests()
    }
}

impl Op {
    #[deprecated = "renamed to `is_write`"]
    pub fn writes(&self) -> bool {
        self.is_write()
    }
}

impl Outcome {
    #[deprecated = "renamed to `is_refusal`"]
    pub fn is_plain_no(&self) -> bool {
        self.is_refusal()
    }
}
