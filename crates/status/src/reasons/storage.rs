//! Reasons that concern the disk of a node and the data on it.

use quorate_wire::{Figure, NodeStatus};

use super::{Alert, Check, Reason, Severity, listed, nonzero};
use crate::text::{age, bytes, count, counted};

/// The data may take this share of the space that it can use without a warning.
const DISK_PERCENT_WARN: u64 = 80;
/// Less space or fewer inodes are a warning, whatever has taken the rest.
const DISK_BYTES_WARN: u64 = 256 << 20;
const INODES_WARN: u64 = 1_000;

pub(super) const DISK_STALLED: &str = "disk-stalled";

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
        name: "replaced-data",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuorateReplacedData", "5m"),
        meaning: "The node keeps its data from before a refill or a restore. That takes disk space, and prevents another refill.",
        action: "After a refill, check the disk. When the cluster is healthy, remove `replaced-TIME` from the data directory.",
        check: Check::Node(replaced_data),
    },
    Reason {
        name: "transaction-stuck",
        severity: Severity::Degraded,
        fails_readiness: false,
        alert: Alert::warning("QuorateTransactionStuck", "1m"),
        meaning: "Reads and changes of some keys fail, because too few replicas are up to finish a transaction that writes them.",
        action: "Start the nodes that are down. A plain put or delete frees a key at once, but may leave a part of the transaction. The node's log names the keys.",
        check: Check::Node(transaction_stuck),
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
        name: DISK_STALLED,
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
    Reason {
        name: "runs-damaged",
        severity: Severity::Degraded,
        fails_readiness: false,
        alert: Alert::warning("QuorateRunsDamaged", "15m"),
        meaning: "A data file on the node's disk is damaged, and is not yet written again.",
        action: "Keep the other replicas running until the node has repaired it, and check the disk. The log line shows the file.",
        check: Check::Node(runs_damaged),
    },
    Reason {
        name: "checkpoints-fail",
        severity: Severity::Degraded,
        fails_readiness: false,
        alert: Alert::critical("QuorateCheckpointsFail", "0m")
            .when("increase(quorate_checkpoints_failed_total[15m]) > 0"),
        meaning: "Checkpoints fail; the log is kept and grows.",
        action: "Check disk space, disk errors, and the permissions of the data directory. The log line shows the file.",
        check: Check::Node(checkpoints_fail),
    },
    Reason {
        name: "pages-missing",
        severity: Severity::Degraded,
        fails_readiness: false,
        alert: Alert::critical("QuoratePagesMissing", "0m")
            .when("increase(quorate_serial_pages_missing_total[15m]) > 0"),
        meaning: "Requests of a serial keyspace fail, because a page of a collection is missing or invalid.",
        action: "Delete the key that the client's error names, or restore a backup.",
        check: Check::Node(pages_missing),
    },
];

/// Damage that has cost values already has the reason `values-lost`.
fn runs_damaged(node: &NodeStatus) -> Option<String> {
    nonzero(node, Figure::Damaged).filter(|_| nonzero(node, Figure::LostValues).is_none())?;
    Some(format!(
        "{} has a damaged data file that is not yet repaired: keep the other nodes running, and check its disk",
        node.name
    ))
}

/// A disk that is full already has the reason `log-stopped`.
fn checkpoints_fail(node: &NodeStatus) -> Option<String> {
    nonzero(node, Figure::CheckpointsFailing).filter(|_| node.wal.failed.is_none())?;
    Some(format!(
        "the checkpoints of {} keep failing, so its log grows: check its disk, and that it can write to runs/ in its data \
         directory",
        node.name
    ))
}

fn pages_missing(node: &NodeStatus) -> Option<String> {
    let mut keyspaces: Vec<_> =
        node.keyspaces.iter().filter(|it| it.lacks_pages).map(|it| &*it.name).collect();
    keyspaces.sort_unstable();
    (!keyspaces.is_empty()).then(|| {
        format!(
            "{} can't read a collection in keyspace {}, because a page is missing or invalid: delete the key that the \
             client's error names, or restore a backup",
            node.name,
            keyspaces.join(" and in keyspace ")
        )
    })
}

fn transaction_stuck(node: &NodeStatus) -> Option<String> {
    let keys = counted(nonzero(node, Figure::IntentsStuck)?, "key");
    Some(format!(
        "{} has {keys} in transactions that can't be finished: start the nodes that are down, or overwrite the keys, \
         which its log names",
        node.name
    ))
}

fn indexing(node: &NodeStatus) -> Option<String> {
    nonzero(node, Figure::Indexing)?;
    Some(format!("{} has started, and is still indexing its ordered keyspaces", node.name))
}

fn replaced_data(node: &NodeStatus) -> Option<String> {
    Some(format!(
        "{} keeps its data from before a refill or a restore in {}: remove that from its data directory when you don't need it",
        node.name,
        listed(&node.conditions.replaced_data)?
    ))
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
        node.conditions.shard_stalled_seconds.iter().max_by_key(|(_, seconds)| *seconds)?;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterHealth, sample};

    #[test]
    fn damage_degrades_the_cluster_and_is_named_once() {
        let mut cluster = sample::cluster(3, &[]);
        for (figure, reason) in [(Figure::Damaged, "runs-damaged"), (Figure::LostValues, "values-lost")] {
            cluster.statuses[0].as_mut().unwrap().counters.push(figure.entry(1));
            let found: Vec<_> = cluster.findings().iter().map(|finding| finding.reason).collect();
            assert_eq!((found, cluster.health()), (vec![reason], ClusterHealth::Degraded));
        }
    }
}
