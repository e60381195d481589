//! Reasons that concern the room of a node: its memory, and what can't be copied to it.

use quorate_wire::{Figure, LabelledFigure, NodeStatus};

use super::{Alert, Check, Reason, Severity, nonzero};
use crate::moves;
use crate::text::{bytes, counted};

/// The share of their memory that keys may take without a warning.
const KEYS_PERCENT_WARN: u64 = 80;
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

fn serial_requests_refused(node: &NodeStatus) -> Option<String> {
    let describe = |(label, refusals): (&str, u64)| {
        let (setting, keyspace) = label.split_once(':').filter(|_| refusals >= SERIAL_REFUSALS_WARN)?;
        Some(format!(
            "{} in keyspace {keyspace} that exceeded limits.{setting}",
            counted(refusals, "request")
        ))
    };
    let cases: Vec<String> = LabelledFigure::SerialRefusals.all(node).filter_map(describe).collect();
    (!cases.is_empty()).then(|| {
        format!(
            "{} has refused {}. A queue may have stopped: raise the limit on all nodes",
            node.name,
            cases.join(", and ")
        )
    })
}

fn values_refused(node: &NodeStatus) -> Option<String> {
    let values = counted(nonzero(node, Figure::ValuesTooLargeRecently)?, "value");
    let (name, limit) = (&node.name, bytes(nonzero(node, Figure::ValueBytesMax)?));
    let action = if let Some((peer, _)) = LabelledFigure::ValueLimitOfPeer.all(node).next() {
        format!(
            "{peer} is not known to allow more: start or upgrade it, or raise its value_bytes_max, memory_bytes_max or \
             segment_bytes"
        )
    } else if let Some((setting, _)) = LabelledFigure::ValueLimitOfSetting.all(node).next() {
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
