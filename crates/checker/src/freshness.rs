//! A read returns what was known before it began, or something newer.
//!
//! - *Freshness*: a read at R returns at least the version of every write that was acknowledged at W before the read
//!   began, if R + W > n. Levels may be mixed: each pair is checked with its own two.
//! - *Monotonic reads* across clients, with blocking read repair: a read returns at least the version that an earlier
//!   read returned, if their levels overlap, because the earlier read left that version on as many replicas as it
//!   asked. Scans repair nothing, so only freshness applies to them.
//!
//! Both hold whatever the clocks do. Source: Attiya, Bar-Noy, Dolev 1995 for why a read has to write.

use quorate_types::Version;

use super::overlap::{Replicated, for_each_stale};
use super::register::{ReadKind, Register};
use super::verdict::Findings;
use crate::history::ReadRepairPolicy;

/// The versions of all acknowledged writes, one for each acknowledgement.
pub(super) fn acknowledged(register: &Register<'_>) -> Vec<Replicated> {
    let of_write = register.writes.iter().flat_map(|write| {
        let (begun, op) = (write.begun, write.op);
        write.acks.iter().map(move |ack| Replicated {
            begun,
            from: ack.at,
            copies: ack.required,
            version: ack.version,
            op,
        })
    });
    of_write.collect()
}

pub(super) fn check(findings: &mut Findings, register: &Register<'_>) {
    let n = register.quorums.n();
    let acknowledged = acknowledged(register);
    let Some(copies_max) = acknowledged.iter().map(|known| known.copies).max() else { return };
    findings.checked(register.reads.iter().filter(|read| read.required + copies_max > n).count());
    for_each_stale(register, acknowledged, register.reads.iter(), |read, known| {
        findings.violation(Some(register.key), &[known.op, read.op], || {
            format!(
                "#{} at {} read {}, {:.3} ms after #{} was acknowledged as {}",
                register.id(read.op),
                read.level,
                or_nothing(read.version),
                (read.begun.0 - known.from.0) as f64 / 1e6,
                register.id(known.op),
                known.version
            )
        });
    });
}

pub(super) fn check_monotonic_reads(findings: &mut Findings, register: &Register<'_>) {
    // docs/consistency.md: "the same, with the default `read_repair = "blocking"` and `2 R > n`"
    if register.promise.read_repair != Some(ReadRepairPolicy::Blocking) {
        findings.note("only promised with blocking read repair");
        return;
    }
    let gets = || register.reads.iter().filter(|read| read.kind != ReadKind::Scan);
    let returned = gets().filter_map(|read| {
        let (begun, from, copies) = (read.begun, read.ended, register.kept(read.required, read.begun));
        Some(Replicated { begun, from, copies, version: read.version?, op: read.op })
    });
    findings.checked(gets().count());
    for_each_stale(register, returned.collect(), gets(), |read, known| {
        findings.violation(Some(register.key), &[known.op, read.op], || {
            let (earlier, later) = (register.id(known.op), register.id(read.op));
            let (level, version) = (read.level, or_nothing(read.version));
            format!("#{later} at {level} read {version}, after #{earlier} had read {}", known.version)
        });
    });
}

pub(super) fn or_nothing(version: Option<Version>) -> String {
    version.map_or_else(|| "nothing".to_owned(), |version| version.to_string())
}
