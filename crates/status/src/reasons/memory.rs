//! Reasons that concern the memory of a node.

use quorate_wire::NodeStatus;

use super::{Alert, Check, Reason, Severity, nonzero};

/// The share of `memory_bytes_max` that keys may take without a warning.
const KEYS_PERCENT_WARN: u64 = 70;

pub(super) const REASONS: &[Reason] = &[Reason {
    name: "memory-fills",
    severity: Severity::Warning,
    fails_readiness: false,
    alert: Alert::warning("QuorateMemoryFills", "10m"),
    meaning: "Keys and versions take most of memory_bytes_max; soon new keys are refused.",
    action: "Raise the limit, delete keys, or add nodes.",
    check: Check::Node(memory_fills),
}];

fn memory_fills(node: &NodeStatus) -> Option<String> {
    let percent = nonzero(node, "index_bytes")? * 100 / nonzero(node, "memory_bytes_max")?;
    (percent >= KEYS_PERCENT_WARN).then(|| {
        format!(
            "the keys of {} take {percent} % of memory_bytes_max: raise it, delete keys, or add nodes",
            node.name
        )
    })
}
