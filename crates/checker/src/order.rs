//! A write that begins after another was acknowledged wins over it, whatever the clocks show.
//!
//! Judged from requests and answers. Versions tell which write a read returns, never which one must win.
//!
//! - **O1** A read does not return a write that is *replaced*: after its acknowledgement another write began at an
//!   overlapping level, which was acknowledged before the read began and overlaps with the read too. A read that finds
//!   nothing needs a deletion, an expiry or an empty initial state that is not replaced.
//! - **O2, O3** If all writes of a key reach a majority, they are linearizable, together with the reads of a majority
//!   that repair before they answer.
//!
//! The promise has limits, and so has the check:
//! - Until a write is acknowledged it may move to another version. O3 leaves out writes that are never acknowledged, and
//!   reads that begin before the acknowledgement and return another version than that has.
//! - A round of compare-and-set may miss a write below a majority, and then gives the older value a new version. That
//!   includes a local majority outside the home.
//! - A cache may evict any key, so only versions tell whether a read may find nothing there.
//! - Stand-ins overlap with nothing. A lost disk takes one replica from each overlap that spans its loss.
//!
//! O(n log n). Source: Lamport, On Interprocess Communication (1986), regular and atomic registers.

use std::collections::BTreeMap;

use quorate_types::{Level, Mono};

use super::losses::NEVER;
use super::register::{Read, ReadKind, Register, Write};
use super::sources::Sources;
use super::verdict::Findings;
use super::zones::{Action, RegisterOp, zones};
use crate::history::{Initial, ReadRepairPolicy};

pub(super) fn check(findings: &mut Findings, register: &Register<'_>) {
    let sources = Sources::new(register);
    // A replaced write that is read contradicts O3 too.
    if check_replaced(findings, register, &sources) == 0 {
        check_linearizable(findings, register, &sources);
    }
}

/// A write with the time of its first acknowledgement.
#[derive(Clone, Copy)]
struct Span {
    op: usize,
    begun: Mono,
    acknowledged: Mono,
    /// The replicas that had it then.
    copies: usize,
}

impl Span {
    fn of(write: &Write<'_>) -> Span {
        let (acknowledged, copies) = write.first_ack().map_or((NEVER, 0), |ack| (ack.at, ack.required));
        Span { op: write.op, begun: write.begun, acknowledged, copies }
    }
}

/// For each number of copies: from each time on, the latest of the writes so far.
struct Latest(BTreeMap<usize, Vec<(Mono, Span)>>);

impl Latest {
    /// A write counts from the time `from`, and is later than another by the time `by`.
    fn new(spans: impl Iterator<Item = Span>, from: fn(&Span) -> Mono, by: fn(&Span) -> Mono) -> Latest {
        let mut spans: Vec<Span> = spans.collect();
        spans.sort_by_key(from);
        let mut by_copies: BTreeMap<usize, Vec<(Mono, Span)>> = BTreeMap::new();
        for span in spans {
            let latest = by_copies.entry(span.copies).or_default();
            if latest.last().is_none_or(|(_, last)| by(last) < by(&span)) {
                latest.push((from(&span), span));
            }
        }
        Latest(by_copies)
    }

    /// The latest write for each number of copies, of those that count before `time`.
    fn before(&self, time: Mono) -> impl Iterator<Item = Span> + '_ {
        self.0.values().filter_map(move |latest| {
            Some(latest[..latest.partition_point(|(from, _)| *from < time)].last()?.1)
        })
    }
}

/// The writes of a key, arranged for O1.
struct Replacements<'a, 'b> {
    register: &'b Register<'a>,
    /// Of the writes that are acknowledged, the last to begin.
    winners: Latest,
    /// Of the deletions and expiring puts that have begun, the last to be acknowledged.
    removals: Latest,
}

impl<'a, 'b> Replacements<'a, 'b> {
    fn new(register: &'b Register<'a>) -> Replacements<'a, 'b> {
        let writes = || register.writes.iter().filter(|write| write.may_exist);
        let removals = writes().filter(|write| write.value.is_none() || write.expires);
        Replacements {
            register,
            winners: Latest::new(writes().map(Span::of), |span| span.acknowledged, |span| span.begun),
            removals: Latest::new(removals.map(Span::of), |span| span.begun, |span| span.acknowledged),
        }
    }

    /// The writes that `read` must see, if `lost` disks are gone.
    fn visible(&self, read: &Read<'_>, lost: usize) -> impl Iterator<Item = Span> + '_ {
        let least = (self.register.quorums.n() + 1 + lost).saturating_sub(read.required);
        self.winners.before(read.begun).filter(move |later| later.copies >= least)
    }

    /// Whether no round can have missed `write` by the end of `read`.
    ///
    /// docs/consistency.md: "It may be erased by a compare-and-set, or by the second phase of another write."
    /// docs/consistency.md: "The order is not guaranteed with stand-ins, while a replaced disk is still catching up"
    fn survives_rounds(&self, write: Span, read: &Read<'_>) -> bool {
        2 * write.copies > self.register.quorums.n()
            && self.register.losses.count_before(read.ended) == 0
            && !self.register.has_rounds_elsewhere()
    }

    /// The writes that `read` must see, and that replace `earlier`.
    fn replacing(&self, earlier: Span, read: &Read<'_>) -> impl Iterator<Item = Span> + '_ {
        let lost = self.register.losses.count_between(earlier.begun, read.ended);
        let n = self.register.quorums.n();
        self.visible(read, lost).filter(move |later| {
            earlier.acknowledged < later.begun && earlier.copies + later.copies > n + lost
        })
    }

    /// A write that replaces `write`, which `read` returns.
    fn of_write(&self, write: &Write<'_>, read: &Read<'_>) -> Option<Span> {
        let has_same_version = write.version() == read.version;
        self.replacing(Span::of(write), read)
            .find(|later| has_same_version || self.survives_rounds(*later, read))
    }

    /// The last write that `read` must see, if everything is replaced that explains why it finds nothing.
    fn of_nothing(&self, read: &Read<'_>) -> Option<Span> {
        // docs/cache.md: "Any key can vanish"
        if self.register.is_in_cache {
            return None;
        }
        let survives = |later: &Span| self.survives_rounds(*later, read);
        let mut removals = self.removals.before(Mono(read.ended.0.saturating_add(1)));
        let are_replaced =
            removals.all(|removal| self.replacing(removal, read).any(|later| survives(&later)));
        self.visible(read, 0).filter(survives).max_by_key(|later| later.begun).filter(|_| are_replaced)
    }
}

/// Checks O1. Returns the number of violations.
fn check_replaced(findings: &mut Findings, register: &Register<'_>, sources: &Sources<'_, '_>) -> usize {
    let (replacements, key, mut violations) = (Replacements::new(register), Some(register.key), 0);
    for read in register.reads.iter().filter(|read| replacements.visible(read, 0).next().is_some()) {
        findings.checked(1);
        let (id, level) = (register.id(read.op), read.level);
        if let Some(write) = sources.of(read) {
            let Some(later) = replacements.of_write(write, read) else { continue };
            violations += 1;
            findings.violation(key, &[write.op, later.op, read.op], || {
                let (earlier, later) = (register.id(write.op), register.id(later.op));
                format!("#{id} at {level} read #{earlier}, though #{later} began after that was acknowledged")
            });
        } else if let Some(later) = read.value().map_or_else(|| replacements.of_nothing(read), |_| None) {
            violations += 1;
            findings.violation(key, &[later.op, read.op], || {
                let later = register.id(later.op);
                format!(
                    "#{id} at {level} found nothing, though #{later} was acknowledged and nothing can have deleted it"
                )
            });
        }
    }
    violations
}

/// Checks O2 and O3. Without some writes and their reads, a linearizable history is still linearizable.
fn check_linearizable(findings: &mut Findings, register: &Register<'_>, sources: &Sources<'_, '_>) {
    let is_majority = |copies: usize| 2 * copies > register.quorums.n();
    let writes = || register.writes.iter().filter(|write| write.may_exist);
    // docs/consistency.md: "It may be applied twice, if no majority of the replicas answers it."
    if !writes().all(|write| is_majority(write.required)) || register.has_rounds_elsewhere() {
        return findings.note("keys with writes below a majority are not checked for linearizability");
    }
    let is_blocking = register.promise.read_repair == Some(ReadRepairPolicy::Blocking);
    let repairs = |read: &&Read<'_>| {
        read.kind != ReadKind::Scan
            && is_majority(read.required)
            && (is_blocking || read.level == Level::Linearizable)
    };
    let has_no_loss = |from, to| register.losses.count_between(from, to) == 0;
    let ack_of = |write: &Write<'_>| write.first_ack().filter(|ack| has_no_loss(write.begun, ack.at));
    let number = |write: &Write<'_>| write.op as u32 + 1;
    let timed =
        |begun: Mono, ended: Mono, action| RegisterOp { begun: begun.0, ended: Some(ended.0), action };
    let of_write = |write: &Write<'_>| {
        Some((write.op, timed(write.begun, ack_of(write)?.at, Action::Write(number(write)))))
    };
    let of_read = |read: &Read<'_>| {
        let (since, value) = if read.newest().is_none() && register.history.header().initial == Initial::Empty
        {
            (Mono(0), 0)
        } else {
            let write = sources.of(read)?;
            // docs/consistency.md: "Reads and failed conditions may see this write, then another one, and then this write again."
            ack_of(write).filter(|ack| ack.at < read.begun || Some(ack.version) == read.version)?;
            (write.begun.min(read.begun), number(write))
        };
        has_no_loss(since, read.ended).then(|| (read.op, timed(read.begun, read.ended, Action::Read(value))))
    };
    let reads = register.reads.iter().filter(repairs).filter_map(of_read);
    let (indexes, ops): (Vec<usize>, Vec<RegisterOp>) = writes().filter_map(of_write).chain(reads).unzip();
    if let Some((a, b)) = zones(&ops) {
        let (a, b) = (indexes[a], indexes[b]);
        findings.violation(Some(register.key), &[a, b], || {
            let (a, b) = (register.id(a), register.id(b));
            format!("no order of the writes explains what was read; #{a} and #{b} contradict each other")
        });
    }
}
