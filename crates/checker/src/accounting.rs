//! Every message and request is accounted for.
//!
//! Network: sent + duplicated = delivered + dropped + under way. One incarnation of a node: requests taken = answered + under
//! way. A difference is a bug of the node or of the simulator, and may hide others.

use super::verdict::{Findings, Invariant, Verdict};
use crate::history::{History, NetworkCounts, RequestCounts};

pub(super) fn check(history: &History) -> Verdict {
    let mut findings = Findings::new(Invariant::Accounting);
    for NetworkCounts { sent, duplicated, delivered, dropped, under_way, .. } in &history.observed().networks
    {
        findings.checked(1);
        if sent + duplicated != delivered + dropped + under_way {
            findings.violation(None, &[], || {
                format!("the network: {sent} sent and {duplicated} duplicated, but {delivered} delivered, {dropped} dropped, {under_way} under way")
            });
        }
    }
    for RequestCounts { node, taken, answered, under_way, .. } in &history.observed().requests {
        findings.checked(1);
        if *taken != answered + under_way {
            findings.violation(None, &[], || {
                let node = history.node_name(*node);
                format!("{node}: {taken} requests taken, but {answered} answered and {under_way} under way")
            });
        }
    }
    findings.verdict()
}
