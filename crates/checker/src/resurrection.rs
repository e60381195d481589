//! Deleted values do not come back.
//!
//! - After a deletion was acknowledged at W, no read at R that begins later returns a value with a smaller version, if
//!   R + W > n.
//! - A replica that held a tombstone never holds a value with a smaller version later, even if the tombstone was
//!   purged.
//! - If all replicas were read at the end, their newest record is not an older value.
//!
//! Source: the doomstones of Riak (kv679), garage c82d91c6, and every tombstone that was purged too early.

use std::collections::BTreeMap;

use quorate_types::{Mono, NodeId, Version};

use super::freshness::acknowledged;
use super::overlap::{Replicated, for_each_stale};
use super::register::Register;
use super::verdict::Findings;
use crate::history::CopyTime;

pub(super) fn check(findings: &mut Findings, register: &Register<'_>) {
    let is_delete = |op: usize| {
        let write = register.writes.binary_search_by_key(&op, |write| write.op);
        write.is_ok_and(|at| register.writes[at].value.is_none())
    };
    let mut deletes = acknowledged(register);
    deletes.retain(|known| {
        is_delete(known.op) && (known.copies > 0 || !register.may_lose_only_copy(known.begun))
    });
    check_copies(findings, register);
    let Some(newest) = deletes.iter().copied().max_by_key(|known| known.version) else { return };
    findings.checked(deletes.len());
    check_end(findings, register, newest);
    let values = register.reads.iter().filter(|read| read.value().is_some());
    for_each_stale(register, deletes, values, |read, known| {
        findings.violation(Some(register.key), &[known.op, read.op], || {
            let (delete, read, version) = (register.id(known.op), register.id(read.op), known.version);
            format!("#{read} read an older value after the deletion #{delete} was acknowledged as {version}")
        });
    });
}

fn check_copies(findings: &mut Findings, register: &Register<'_>) {
    let mut tombstones: BTreeMap<NodeId, (Mono, Version)> = BTreeMap::new();
    for copy in &register.copies {
        if copy.moment == CopyTime::Dropped {
            tombstones.remove(&copy.node);
        }
        let Some(record) = &copy.held else { continue };
        let before = tombstones.get(&copy.node).copied();
        if record.value.is_none() {
            findings.checked(1);
            if before.is_none_or(|(_, version)| version <= record.version) {
                tombstones.insert(copy.node, (copy.at, record.version));
            }
        } else if let Some((at, version)) = before
            && record.version < version
            && !register.losses.of_node(copy.node, at, copy.at)
        {
            findings.violation(Some(register.key), &[], || {
                let node = register.history.node_name(copy.node);
                format!("{node} held the tombstone {version}, and later the value {}", record.version)
            });
        }
    }
}

fn check_end(findings: &mut Findings, register: &Register<'_>, delete: Replicated) {
    let copies = register.final_copies();
    // docs/consistency.md: "it survives the loss of `W - 1` disks"
    let lost_disks = register.losses.count_between(delete.begun, Mono(u64::MAX));
    if copies.len() < register.quorums.n() || lost_disks >= delete.copies.max(1) {
        return;
    }
    let newest = copies.iter().filter_map(|copy| copy.held.as_ref()).max_by_key(|record| record.version);
    if let Some(record) = newest.filter(|record| record.value.is_some() && record.version < delete.version) {
        findings.violation(Some(register.key), &[delete.op], || {
            let (id, version) = (register.id(delete.op), delete.version);
            format!("#{id} deleted as {version}; at the end the newest copy is the value {}", record.version)
        });
    }
}
