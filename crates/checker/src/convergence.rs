//! In the end all copies are equal.
//!
//! Once the history has a *settled* event, all replicas that were read at the end hold the same record of each key, and
//! have the same digest of each bucket. At any time, the digest that a store maintains equals the one computed from its
//! records.
//!
//! Source: CASSANDRA-13964 and scylla 46079f763b, digests that covered more or less than the records.

use std::collections::BTreeMap;

use super::register::Register;
use super::verdict::Findings;
use crate::history::{BucketDigests, History, ReplicaCopy};

/// Checks the digests of buckets.
pub(super) fn check_buckets(findings: &mut Findings, history: &History) {
    let settled = history.observed().settled.is_some();
    if !settled {
        findings.note("the history has no `settled` event");
    }
    let mut first: BTreeMap<(&str, u16), &BucketDigests> = BTreeMap::new();
    for bucket in &history.observed().buckets {
        findings.checked(1);
        let node = history.node_name(bucket.node);
        let partition = bucket.partition;
        if bucket.kept != bucket.recomputed {
            findings.violation(None, &[], || {
                let (kept, recomputed) = (&bucket.kept, &bucket.recomputed);
                format!(
                    "{node} has the digest {kept} for partition {partition}; its records give {recomputed}"
                )
            });
        }
        let other =
            first.entry((bucket.keyspace.as_deref().unwrap_or_default(), partition)).or_insert(bucket);
        if settled && other.recomputed != bucket.recomputed {
            let other = history.node_name(other.node);
            findings.violation(None, &[], || format!("{other} and {node} differ in partition {partition}"));
        }
    }
}

/// Checks the copies of one key.
pub(super) fn check(findings: &mut Findings, register: &Register<'_>) {
    let copies = register.final_copies();
    let Some((first, others)) = copies.split_first() else { return };
    if register.history.observed().settled.is_none() {
        return;
    }
    findings.checked(1);
    if let Some(other) = others.iter().find(|other| other.held != first.held) {
        findings.violation(Some(register.key), &[], || {
            let describe = |copy: &ReplicaCopy| {
                let version = copy.held.as_ref().map(|record| record.newest().to_string());
                let node = register.history.node_name(copy.node);
                format!("{node} has {}", version.as_deref().unwrap_or("nothing"))
            };
            format!("copies differ: {}, {}", describe(first), describe(other))
        });
    }
}
