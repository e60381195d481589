//! A node holds the same data before and after a restart.
//!
//! After a start it holds what it held before the clean stop. If it restarts again without any request in between, it
//! still holds the same: replaying the log twice changes nothing.

use std::collections::BTreeMap;

use quorate_types::{Mono, NodeId};

use super::losses::DiskLosses;
use super::verdict::{Findings, Invariant, Verdict};
use crate::history::{History, NodeState, StateTime};

pub(super) fn check(history: &History, losses: &DiskLosses) -> Verdict {
    let mut findings = Findings::new(Invariant::Restart);
    let mut last: BTreeMap<NodeId, &NodeState> = BTreeMap::new();
    for state in &history.observed().states {
        let before = last.insert(state.node, state);
        let (Some(before), StateTime::AfterStart) = (before, state.moment) else { continue };
        if losses.of_node(state.node, Mono(before.at_ns), Mono(state.at_ns)) {
            continue;
        }
        findings.checked(1);
        if (&before.hash, before.records) != (&state.hash, state.records) {
            findings.violation(None, &[], || {
                let [before, after] =
                    [before, state].map(|it| format!("{} records ({})", it.records, it.hash));
                let node = history.node_name(state.node);
                format!("{node} held {before} before its restart, and {after} after it")
            });
        }
    }
    findings.verdict()
}
