//! No hint disappears.
//!
//! For each incarnation of a node: hints found at its start and taken since = delivered + expired + dropped + left. The next
//! incarnation finds at least the hints that were durable at the end of this one, unless the disk was lost in between. It may
//! find more: hints that were written but not synced, and hints whose delivery was not recorded durably.
//!
//! Source: CASSANDRA-14309, scylla 77a934e5b9 (hints deleted before they could be replayed).

use std::collections::BTreeMap;

use quorate_types::{Mono, NodeId};

use super::losses::DiskLosses;
use super::verdict::{Findings, Invariant, Verdict};
use crate::history::{HintCounts, History};

pub(super) fn check(history: &History, losses: &DiskLosses) -> Verdict {
    let mut findings = Findings::new(Invariant::Hints);
    let mut last: BTreeMap<NodeId, &HintCounts> = BTreeMap::new();
    for counts in &history.observed().hints {
        findings.checked(1);
        let node = history.node_name(counts.node);
        let HintCounts { found, taken, delivered, expired, dropped, left, durable, .. } = counts;
        if found + taken != delivered + expired + dropped + left {
            findings.violation(None, &[], || {
                format!("{node}: {found} hints found and {taken} taken, but {delivered} delivered, {expired} expired, {dropped} dropped, {left} left")
            });
        }
        if durable > left {
            findings.violation(None, &[], || format!("{node}: {durable} hints durable, but {left} left"));
        }
        let before = last.insert(counts.node, counts);
        let Some(before) = before.filter(|before| is_next_incarnation(before.life, counts.life)) else {
            continue;
        };
        if *found < before.durable && !losses.of_node(counts.node, Mono(before.at_ns), Mono(counts.at_ns)) {
            findings.violation(None, &[], || {
                let durable = before.durable;
                format!("{node}: {durable} hints were durable when it stopped, {found} after its start")
            });
        }
    }
    findings.verdict()
}

fn is_next_incarnation(before: Option<u64>, next: Option<u64>) -> bool {
    before.zip(next).is_none_or(|(before, next)| before + 1 == next)
}
