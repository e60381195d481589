//! Acknowledged writes are not lost.
//!
//! A write that was acknowledged at W by replicas that sync first survives any number of crashes, also of the whole
//! cluster, and the loss of W − 1 disks. A larger version may replace it. So:
//! - at the end, as many replicas as its level needed have its version or a larger one. Replicas that were not read at
//!   the end count as having it; each lost disk counts as one less;
//! - the last reads that overlap with it return it, or something newer. Only disks that were lost before a read ended
//!   count for that read.
//!
//! Each acknowledged write has a [`Survival`], as Jepsen's set-full checker has for elements; the report counts them.
//!
//! Source: Jepsen checker/set-full.

use std::cmp::Reverse;

use quorate_types::{Mono, Version};

use super::register::{Ack, Read, Register, Write};
use super::verdict::Findings;

pub(super) fn check(findings: &mut Findings, register: &Register<'_>) {
    let copies = register.final_copies();
    let mut newest: Vec<Option<Version>> = copies.iter().map(|copy| register.newest_of(copy)).collect();
    newest.sort_unstable();
    let unread = register.quorums.n().saturating_sub(newest.len());
    let reads = ReadIndex::new(register);
    // If the newest write is lost, so are the older ones that it replaced: that is one violation.
    for write in newest_first(register) {
        let (Some(version), Some(ack)) = (write.version(), write.first_ack()) else { continue };
        let lost_disks = register.losses.count_between(write.begun, Mono(u64::MAX));
        let may_be_lost = ack.required == 0 && register.may_lose_only_copy(write.begun);
        let needed = if may_be_lost { 0 } else { register.quorums.copies_at_end(ack.required) };
        let needed = needed.saturating_sub(lost_disks);
        let survival = reads.survival(register, write);
        // The write of a serial keyspace may be only in its journal.
        // docs/queues.md: "first to the keyspace's journal, which is one replicated record, and then to its own record"
        let check_copies = needed > 0 && !copies.is_empty() && !register.is_serial_at(ack.at);
        if survival == Survival::NeverRead && !check_copies {
            continue;
        }
        findings.checked(1);
        let have = newest.len() - newest.partition_point(|copy| *copy < Some(version));
        if check_copies && have + unread < needed {
            findings.violation(Some(register.key), &[write.op], || {
                let (id, required, read) = (register.id(write.op), ack.required, newest.len());
                format!("#{id} was acknowledged by {required} replicas; at the end {have} of {read} have it or something newer")
            });
            break;
        }
        if let Survival::Lost { by } = survival {
            findings.violation(Some(register.key), &[write.op, by], || {
                let (id, by) = (register.id(write.op), register.id(by));
                format!(
                    "#{id} was acknowledged as {version}; #{by}, the last read that must return it, does not"
                )
            });
            break;
        }
    }
}

/// The writes of a key, the largest version first.
pub(super) fn newest_first<'a, 'b>(register: &'b Register<'a>) -> Vec<&'b Write<'a>> {
    let mut writes: Vec<&Write<'a>> = register.writes.iter().collect();
    writes.sort_by_key(|write| Reverse(write.version()));
    writes
}

/// What became of an acknowledged write, as far as reads show it. *It* is the write or a newer one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Survival {
    /// All reads that must return it do.
    Kept,
    /// The last read that must return it does not.
    Lost {
        /// That read.
        by: usize,
    },
    /// A read that must return it did not, but a later one did.
    Stale {
        /// From the acknowledgement to the begin of the last read that missed it.
        for_ns: u64,
    },
    /// No read had to return it.
    NeverRead,
}

/// Finds the last reads of a key that return a version, or miss it.
pub(super) struct ReadIndex {
    /// By the number of disks that were lost before the reads ended, then by the number of replicas that they asked at
    /// least.
    by_losses: Vec<Vec<ByVersion>>,
}

/// Reads sorted by version.
#[derive(Default)]
struct ByVersion {
    versions: Vec<Option<Version>>,
    /// The read that began last, among those before each index.
    last_before: Vec<Option<(Mono, usize)>>,
    /// The read that began last, among those from each index on.
    last_from: Vec<Option<(Mono, usize)>>,
}

impl ReadIndex {
    pub(super) fn new(register: &Register<'_>) -> ReadIndex {
        let n = register.quorums.n();
        let mut by_losses: Vec<Vec<&Read<'_>>> = vec![Vec::new(); register.losses.count() + 1];
        for read in &register.reads {
            by_losses[register.losses.count_between(Mono(0), read.ended)].push(read);
        }
        let at_least = |reads: &[&Read<'_>], required: usize| {
            ByVersion::new(reads.iter().copied().filter(|read| read.required >= required))
        };
        let by_required = |reads: Vec<&Read<'_>>| (0..=n).map(|least| at_least(&reads, least)).collect();
        ReadIndex { by_losses: by_losses.into_iter().map(by_required).collect() }
    }

    pub(super) fn survival(&self, register: &Register<'_>, write: &Write<'_>) -> Survival {
        let Some(Ack { at, required, version }) = write.first_ack() else {
            return Survival::NeverRead;
        };
        let after = |read: Option<(Mono, usize)>| read.filter(|(begun, _)| *begun > at);
        let (mut missed, mut returned) = (None, None);
        // Each disk that was lost since the write began leaves one replica less to overlap with.
        let since = self.by_losses.iter().skip(register.losses.count_before(write.begun));
        for (by_required, copies) in since.zip((1..=required).rev()) {
            let needed = register.quorums.n() + 1 - copies;
            let Some(reads) = by_required.get(needed) else { continue };
            let index = reads.versions.partition_point(|read| *read < Some(version));
            missed = missed.max(after(reads.last_before[index]));
            returned = returned.max(after(reads.last_from[index]));
        }
        match (missed, returned) {
            (None, None) => Survival::NeverRead,
            (None, Some(_)) => Survival::Kept,
            (Some((missed, by)), returned) if returned.is_none_or(|(returned, _)| returned <= missed) => {
                Survival::Lost { by }
            }
            (Some((missed, _)), _) => Survival::Stale { for_ns: missed.0 - at.0 },
        }
    }
}

impl ByVersion {
    fn new<'a>(reads: impl Iterator<Item = &'a Read<'a>>) -> ByVersion {
        let mut reads: Vec<(Option<Version>, (Mono, usize))> =
            reads.map(|read| (read.newest(), (read.begun, read.op))).collect();
        reads.sort_unstable();
        let running_max = |last: &mut Option<(Mono, usize)>, read: Option<(Mono, usize)>| {
            *last = (*last).max(read);
            Some(*last)
        };
        let begun = || reads.iter().map(|(_, read)| Some(*read));
        let mut last_from: Vec<_> =
            std::iter::once(None).chain(begun().rev()).scan(None, running_max).collect();
        last_from.reverse();
        ByVersion {
            versions: reads.iter().map(|(version, _)| *version).collect(),
            last_before: std::iter::once(None).chain(begun()).scan(None, running_max).collect(),
            last_from,
        }
    }
}
