//! A replica's copy never goes back to an older version, also over restarts.
//!
//! From one observation of a replica to the next, the newest version of a key's copy and the version of its value only
//! increase, and one version always has one value. A copy is in memory only if its log record is on disk, so what was
//! seen once stays, unless the disk was lost, the partition moved away, or the value was deleted or expired, and was purged.
//!
//! Source: equal versions decided by order of arrival (CASSANDRA-16453).

use std::collections::BTreeMap;

use quorate_types::{Mono, NodeId};

use super::register::Register;
use super::verdict::Findings;
use crate::history::{CopyTime, ReplicaCopy, StoredRecord};

pub(super) fn check(findings: &mut Findings, register: &Register<'_>) {
    let mut last: BTreeMap<NodeId, &ReplicaCopy> = BTreeMap::new();
    for copy in &register.copies {
        findings.checked(1);
        let Some(before) = last.insert(copy.node, copy) else { continue };
        let Some(record) = before.held.as_ref().filter(|_| copy.moment != CopyTime::Dropped) else {
            continue;
        };
        if register.all_losses.of_node(copy.node, before.at, copy.at) || register.may_be_purged(record, copy)
        {
            continue;
        }
        if let Some(what) = regression(record, copy.held.as_ref()) {
            findings.violation(Some(register.key), &[], || {
                let node = register.history.node_name(copy.node);
                format!("the copy on {node} {what}, between {} and {}", ms(before.at), ms(copy.at))
            });
        }
    }
}

fn regression(before: &StoredRecord, now: Option<&StoredRecord>) -> Option<String> {
    let Some(now) = now else { return Some(format!("is gone; it was {}", before.version)) };
    if now.version < before.version || now.newest() < before.newest() {
        return Some(format!("went back from {} to {}", before.newest(), now.newest()));
    }
    (now.version == before.version && now.value != before.value)
        .then(|| format!("changed its value under version {}", now.version))
}

fn ms(at: Mono) -> String {
    format!("{:.3} ms", at.0 as f64 / 1e6)
}
