//! Reasons that concern the disk of a node and the data on it.

use quorate_wire::{Figure, LabelledFigure, NodeStatus};

use super::{Alert, Check, Reason, Severity, nonzero};
use crate::text::{age, bytes, count, counted};

/// The data may take this share of the space that it can use without a warning.
const DISK_PERCENT_WARN: u64 = 80;
/// Less space or fewer inodes are a warning, whatever has taken the rest.
const DISK_BYTES_WARN: u64 = 256 << 20;
const INODES_WARN: u64 = 1_000;

pub(super) const REASONS: &[Reason] = &[
    Reason {
        name: "log-stopped",
        severity: Severity::Degraded,
        fails_readiness: true,
        alert: Alert::critical("QuorateLogFailed", "0m"),
        meaning: "The node refuses writes and answers reads: its disk is full, or the log could not be written or synced.",
        action: "Free disk space, or delete keys, keyspaces or snapshots: writes are then accepted again. After a disk error, repair the disk and restart the node.",
        check: Check::Node(log_stopped),
    },
    Reason {
        name: "indexing",
        severity: Severity::Degraded,
        // Otherwise a rolling restart would stop the next node, and too few would be left for ranges.
        fails_readiness: true,
        alert: Alert::warning("QuorateIndexing", "30m"),
        meaning: "The node has started, and answers no ranges until it has indexed the keys of its ordered keyspaces.",
        action: "Wait before you restart another node. `kvctl info` shows how many partitions are left to load.",
        check: Check::Node(indexing),
    },
    Reason {
        name: "disk-fills",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuorateDiskFills", "10m"),
        meaning: "The data takes 80 % of the disk space that it can use, or less than 256 MiB or 1,000 inodes are left; soon writes are refused.",
        action: "Enlarge the disk, delete snapshots, keys or other files, or add nodes.",
        check: Check::Node(disk_fills),
    },
    Reason {
        name: "disk-stalled",
        severity: Severity::Degraded,
        fails_readiness: true,
        alert: Alert::critical("QuorateDiskStalled", "1m"),
        meaning: "Writes wait a second or more for the node's disk, again and again. After three seconds without an answer of the disk, the node refuses them.",
        action: "Check the disk, its limits and its other users. Restart no other node meanwhile.",
        check: Check::Node(disk_stalled),
    },
    Reason {
        name: "shard-stalled",
        severity: Severity::Degraded,
        fails_readiness: true,
        alert: Alert::critical("QuorateShardStalled", "1m"),
        meaning: "A shard has done nothing for seconds, and requests for its keys wait.",
        action: "Check whether the process swaps or gets too little processor time.",
        check: Check::Node(shard_stalled),
    },
    Reason {
        name: "catching-up",
        severity: Severity::Degraded,
        fails_readiness: true,
        alert: Alert::warning("QuorateBehind", "15m"),
        meaning: "The node lost its disk or was restored, and its copies are still incomplete.",
        action: "Start the nodes that are down: it reads its partitions from all other replicas. If its disk is nearly full, free some space.",
        check: Check::Node(catching_up),
    },
    Reason {
        name: "values-lost",
        severity: Severity::Degraded,
        fails_readiness: false,
        alert: Alert::critical("QuorateValuesLost", "5m"),
        meaning: "Values can't be read from disk, and no other replica has supplied them.",
        action: "Start the other replicas. If there are none, see `kvctl lost list`, and write the keys again or run `kvctl lost give-up`.",
        check: Check::Node(values_lost),
    },
];

fn indexing(node: &NodeStatus) -> Option<String> {
    nonzero(node, Figure::Indexing)?;
    Some(format!("{} has started, and is still indexing its ordered keyspaces", node.name))
}

fn log_stopped(node: &NodeStatus) -> Option<String> {
    Some(format!("{} takes no writes: {}", node.name, node.wal.failed.as_ref()?))
}

/// A disk that is full already has the reason `log-stopped`.
fn disk_fills(node: &NodeStatus) -> Option<String> {
    let (free, used) = (nonzero(node, Figure::ValuesDiskFreeBytes)?, Figure::DiskDataBytes.of(node)?);
    let left = match Figure::DiskFreeInodes.of(node) {
        _ if free < DISK_BYTES_WARN || used / DISK_PERCENT_WARN >= used.saturating_add(free) / 100 => {
            bytes(free)
        }
        Some(inodes) if inodes < INODES_WARN => counted(inodes, "inode"),
        _ => return None,
    };
    Some(format!(
        "the disk of {} has only {left} left: enlarge it, delete snapshots, keys or other files, or add nodes",
        node.name
    ))
}

fn disk_stalled(node: &NodeStatus) -> Option<String> {
    let name = &node.name;
    if nonzero(node, Figure::DiskStalled).is_some() {
        let wait = age(nonzero(node, Figure::LogWaitMs).unwrap_or(0));
        return Some(format!(
            "the disk of {name} has not answered for {wait}, so {name} refuses writes: check the disk"
        ));
    }
    let wait_ms = count(nonzero(node, Figure::LogSlowCommitMs)?);
    Some(format!(
        "the disk of {name} is slow, and writes wait {wait_ms} ms for it: check the disk and its other users"
    ))
}

fn shard_stalled(node: &NodeStatus) -> Option<String> {
    let (shard, seconds) =
        LabelledFigure::ShardStalledSeconds.all(node).max_by_key(|(_, seconds)| *seconds)?;
    Some(format!(
        "on {}, shard {shard} has done nothing for {seconds} s: requests for its keys wait",
        node.name
    ))
}

fn catching_up(node: &NodeStatus) -> Option<String> {
    let partitions = counted(nonzero(node, Figure::PartitionsBehind)?, "partition");
    let left = nonzero(node, Figure::CatchUpSecondsLeft);
    let left = if nonzero(node, Figure::RefillWaitsForDisk).is_some() {
        "; this is paused because its disk is nearly full: free some space".to_owned()
    } else {
        left.map_or(String::new(), |seconds| format!("; about {} left", age(seconds * 1000)))
    };
    let name = &node.name;
    Some(if Figure::StartedEmpty.of(node) == Some(0) {
        format!(
            "{name} started with restored or incomplete data, and compares {partitions} with the other replicas: it \
             takes writes, and reads need those replicas{left}"
        )
    } else {
        format!(
            "{name} lost its disk and recovers {partitions}: it takes writes, other replicas answer reads{left}"
        )
    })
}

pub(crate) fn values_lost(node: &NodeStatus) -> Option<String> {
    let values = counted(nonzero(node, Figure::LostValues)?, "value");
    Some(format!(
        "{} can't read {values} from its disk: `kvctl lost list` shows the keys, and `kvctl lost give-up` deletes \
         those that have no other replica",
        node.name
    ))
}
