//! Reasons that concern the room of a node or keyspace: memory, quotas, and what can't be copied.

use std::collections::BTreeMap;

use quorate_wire::{Figure, NodeStatus};

use super::{Alert, Check, Reason, Severity, nonzero};
use crate::cluster::ClusterStatus;
use crate::moves;
use crate::text::{bytes, counted};

/// The share of their memory that keys may take without a warning.
const KEYS_PERCENT_WARN: u64 = 80;
/// Less overhead is usual for a node under load, however small its budget is.
const OVERHEAD_BYTES_WARN: u64 = 64 << 20;
/// The share of its quota that a keyspace may use without a warning.
const QUOTA_PERCENT_WARN: u64 = 80;
/// So many refusals by a limit of a serial keyspace suggest that a library repeats a request. The alert has this number too.
const SERIAL_REFUSALS_WARN: u64 = 3;

pub(super) const REASONS: &[Reason] = &[
    Reason {
        name: "memory-full",
        severity: Severity::Degraded,
        fails_readiness: false,
        alert: Alert::critical("QuorateMemoryFull", "1m"),
        meaning: "The keys of a node fill its memory, so new keys that need it are refused.",
        action: "Delete keys, truncate a keyspace, raise memory_bytes_max, or add nodes.",
        check: Check::Node(memory_full),
    },
    Reason {
        name: "memory-fills",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuorateMemoryFills", "10m"),
        meaning: "Keys and versions take most of memory_bytes_max; soon new keys are refused.",
        action: "Raise the limit, delete keys, or add nodes.",
        check: Check::Node(memory_fills),
    },
    Reason {
        name: "memory-overhead",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuorateMemoryOverhead", "10m"),
        meaning: "Buffers, connections and free memory of the allocator keep more than 5/16 of the budget, and at least 64 MiB. The cache and the keys get less.",
        action: "Look for clients that hold memory with `kvctl clients` and CLIENT LIST, or raise memory_bytes_max. A restart frees the rest.",
        check: Check::Node(memory_overhead),
    },
    Reason {
        name: "memory-budget-lowered",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuorateMemoryBudgetLowered", "1h"),
        meaning: "memory_bytes_max is more than the machine or the container allows, so the node uses a smaller budget.",
        action: "Lower or remove the setting and reload, or give the node more memory.",
        check: Check::Node(budget_lowered),
    },
    Reason {
        name: "quota-reached",
        // One tenant must not stop a rolling restart.
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::critical("QuorateQuotaReached", "1m").when("quorate_quota_used >= quorate_quota_max unless on (instance, keyspace) quorate_serial_nothing_to_evict == 0"),
        meaning: "A keyspace has reached its quota, and refuses writes that add data.",
        action: "Delete keys, or raise the quota with `kvctl keyspace alter`. `kvctl clients` shows who writes.",
        check: Check::Cluster(|cluster| quotas(cluster, 100..u64::MAX, "refuses new data at its quota")),
    },
    Reason {
        name: "quota-fills",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuorateQuotaFills", "10m")
            .when("quorate_quota_used / quorate_quota_max >= 0.8 < 1 unless on (instance, keyspace) quorate_serial_nothing_to_evict == 0"),
        meaning: "A keyspace uses at least 80 % of its quota.",
        action: "Delete keys, or raise the quota with `kvctl keyspace alter`.",
        check: Check::Cluster(|cluster| quotas(cluster, QUOTA_PERCENT_WARN..100, "is near its quota")),
    },
    Reason {
        name: "moves-paused",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuorateMovesPaused", "5m"),
        meaning: "A node has no disk space or memory for the copies that move to it.",
        action: "Make room on it, add a node, or run `kvctl topology undo`.",
        check: Check::Node(moves::pause),
    },
    Reason {
        name: "value-too-large",
        severity: Severity::Degraded,
        fails_readiness: false,
        alert: Alert::warning("QuorateValueTooLarge", "5m"),
        meaning: "A node lacks a value that is too large for its log. That partition can't be repaired, purged or moved.",
        action: "Restart the node with the segment_bytes of the others.",
        check: Check::Node(moves::oversized_value),
    },
    Reason {
        name: "values-refused",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuorateValuesRefused", "0m"),
        meaning: "A value was refused for its size within the last 15 minutes. Many cache libraries hide this error, and go on serving the older value.",
        action: "Split or compress the values. If the limit is below 8 MiB, `kvctl status` names the member or the setting that lowers it.",
        check: Check::Node(values_refused),
    },
    Reason {
        name: "serial-requests-refused",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::critical("QuorateSerialRequestsRefused", "0m")
            .when("quorate_serial_recent_refusals >= 3"),
        meaning: "Requests of a serial keyspace keep exceeding serial_work_bytes_max or serial_time_max. If a library repeats one, its queue may have stopped.",
        action: "Raise the setting that the alert and `kvctl status` name, on all nodes.",
        check: Check::Node(serial_requests_refused),
    },
];

fn memory_overhead(node: &NodeStatus) -> Option<String> {
    let overhead = nonzero(node, Figure::ExcessiveOverheadBytes).filter(|it| *it >= OVERHEAD_BYTES_WARN)?;
    Some(format!(
        "{} keeps {} in buffers and connections, which its cache and its keys lack: see `kvctl clients`, raise \
         memory_bytes_max, or restart it",
        node.name,
        bytes(overhead)
    ))
}

fn budget_lowered(node: &NodeStatus) -> Option<String> {
    let (name, budget) = (&node.name, bytes(nonzero(node, Figure::MemoryBudgetLoweredTo)?));
    Some(format!(
        "{name} lacks the memory for its memory_bytes_max, and uses {budget}: lower or remove the setting"
    ))
}

fn quotas(cluster: &ClusterStatus, percents: std::ops::Range<u64>, state: &str) -> Vec<String> {
    let mut cases = Vec::new();
    for name in cluster.view.keyspaces.iter().map(|keyspace| &keyspace.name) {
        let cause = match cluster.has_too_little_to_evict(name) {
            Some(false) => continue,
            Some(true) => ", mostly of keys without an expiry or of large collections",
            None => "",
        };
        for quota in cluster.quotas(name).iter().filter(|quota| percents.contains(&quota.percent())) {
            let (used, flag) = (quota.text(), quota.setting.replace('_', "-"));
            cases.push(format!(
                "keyspace {name} {state}, with {used}{cause}: delete keys, or raise it with `kvctl keyspace alter {name} --{flag}`"
            ));
        }
    }
    cases
}

fn serial_requests_refused(node: &NodeStatus) -> Option<String> {
    let mut refused = BTreeMap::new();
    for keyspace in &node.keyspaces {
        let frequent = keyspace.serial_refusals.iter().filter(|(_, count)| **count >= SERIAL_REFUSALS_WARN);
        refused
            .extend(frequent.map(|(setting, count)| ((setting, &keyspace.name), counted(*count, "request"))));
    }
    let describe =
        |((setting, name), requests)| format!("{requests} in keyspace {name} that exceeded limits.{setting}");
    let cases: Vec<String> = refused.into_iter().map(describe).collect();
    (!cases.is_empty()).then(|| {
        let cases = cases.join(", and ");
        format!("{} has refused {cases}. A queue may have stopped: raise the limit on all nodes", node.name)
    })
}

fn values_refused(node: &NodeStatus) -> Option<String> {
    let values = counted(nonzero(node, Figure::ValuesTooLargeRecently)?, "value");
    let (name, limit) = (&node.name, bytes(nonzero(node, Figure::ValueBytesMax)?));
    let action = if let Some(peer) = &node.conditions.value_limit_peer {
        format!(
            "{peer} is not known to allow more: start or upgrade it, or raise its value_bytes_max, memory_bytes_max or \
             segment_bytes"
        )
    } else if let Some(setting) = &node.conditions.value_limit_setting {
        format!("Raise its {setting}, or split or compress the values")
    } else {
        "Split or compress the values".to_owned()
    };
    Some(format!(
        "{name} has refused {values} as too large, which libraries may hide. Its limit is {limit}. {action}"
    ))
}

fn memory_full(node: &NodeStatus) -> Option<String> {
    (nonzero(node, Figure::KeysMemoryPercent)? >= 100).then(|| {
        format!(
            "the memory of {} is full, and new keys that need it are refused: delete keys, run `kvctl truncate`, raise \
             memory_bytes_max, or add nodes",
            node.name
        )
    })
}

fn memory_fills(node: &NodeStatus) -> Option<String> {
    let percent = nonzero(node, Figure::KeysMemoryPercent)?;
    (KEYS_PERCENT_WARN..100).contains(&percent).then(|| {
        format!(
            "{} uses {percent} % of its memory for keys: raise memory_bytes_max, delete keys, or add nodes",
            node.name
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overhead_is_named_with_its_size_unless_it_is_usual_for_a_small_node() {
        let reason = |mib: u64| {
            let mut node = crate::sample::cluster(3, &[]).statuses.remove(0).unwrap();
            node.counters.push(Figure::ExcessiveOverheadBytes.entry(mib << 20));
            memory_overhead(&node)
        };
        assert_eq!(reason(63), None);
        assert!(reason(400).unwrap().starts_with("n1 keeps 400.0 MiB in buffers and connections"));
    }
}
