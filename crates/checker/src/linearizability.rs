//! At the levels that promise it, each key is a linearizable register.
//!
//! That means that each operation seems to take effect at one instant between its request and its answer. For example,
//! while a put of `y` over `x` is under way, a read may return either value. But once one read has returned `y`, the put
//! has taken effect, so a read that begins later and returns `x` is a violation.
//!
//! A key is checked if every write of it that may exist was at such a level. The zone test decides, over versions: each
//! version is written once, and reads return it. A write that was neither answered nor refused may take effect at any
//! time or never; an expired value keeps its version. Small keys are also checked by the general search, and both must
//! agree. If a value may come from several unanswered writes, the zone test sees only what is certain, and the search
//! decides by values.
//!
//! A round may give a write another version. Its reads then count as reads of the version that it was acknowledged with.
//!
//! Only operations before the first loss of a disk among the key's replicas are checked, because the two phases rely on
//! what replicas remember. The beginning of a linearizable history is linearizable.
//!
//! Source: Herlihy and Wing 1990. Zones: Gibbons and Korach 1997. Search: Wing and Gong 1993.

use std::collections::BTreeMap;

use quorate_types::{Mono, Version};

use super::register::{Read, ReadKind, Register, Write};
use super::search::{Decision, search};
use super::sources::Sources;
use super::verdict::Findings;
use super::zones::{Action, RegisterOp, zones};
use crate::history::{Initial, Value};

/// How much work the general search may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SearchBudget {
    /// Keys with at most this many operations are searched even if the zone test has decided: 64 by default.
    pub cross_check_ops_max: usize,
    /// Steps for one key: 20 million by default.
    pub steps_per_key: u64,
    /// Steps for all keys: 50 million by default, some seconds.
    pub steps: u64,
}

impl Default for SearchBudget {
    fn default() -> SearchBudget {
        SearchBudget { cross_check_ops_max: 64, steps_per_key: 20_000_000, steps: 50_000_000 }
    }
}

impl SearchBudget {
    fn search(&mut self, ops: &[RegisterOp]) -> Decision {
        let steps = self.steps_per_key.min(self.steps);
        let mut left = steps;
        let decision = search(ops, &mut left);
        self.steps -= steps - left;
        decision
    }
}

pub(super) fn check(findings: &mut Findings, register: &Register<'_>, budget: &mut SearchBudget) {
    // docs/consistency.md: "disks that keep what they have acknowledged"
    let until = register.losses.first().unwrap_or(Mono(u64::MAX));
    let writes = || register.writes.iter().filter(|write| write.may_exist && write.begun < until);
    let has_write = writes().any(|write| register.promise.is_linearizable_at(write.level));
    if !has_write && reads_until(register, until).next().is_none() {
        return;
    }
    if until < Mono(u64::MAX) {
        findings.note("keys are checked until one of their replicas lost its disk");
    }
    // docs/consistency.md: "Use it for all operations on a key, or for none"
    if !writes().all(|write| register.promise.is_linearizable_at(write.level)) {
        findings.note("keys that are also written at levels that don't promise it are not checked");
        return;
    }
    let ops = Ops::new(register, until);
    findings.checked(ops.all.len());
    let found = zones(&ops.all);
    if let Some((a, b)) = found {
        let (a, b) = (ops.indexes[a], ops.indexes[b]);
        findings.violation(Some(register.key), &[a, b], || {
            let (a, b) = (register.id(a), register.id(b));
            format!("no order of the operations explains what was read; #{a} and #{b} contradict each other")
        });
    }
    let is_small = ops.all.len() <= budget.cross_check_ops_max;
    let needs_values = ops.is_ambiguous || (ops.has_unknown_reads && is_small);
    if needs_values && found.is_none() && register.history.header().initial != Initial::Unknown {
        search_values(findings, register, budget, until);
    }
    if is_small && !ops.is_ambiguous {
        let expected = if found.is_none() { Decision::Linearizable } else { Decision::NotLinearizable };
        if ![expected, Decision::Undecided].contains(&budget.search(&ops.all)) {
            findings
                .undecided("the zone test and the search disagree: a bug of the checker; please report it");
        }
    }
}

fn search_values(findings: &mut Findings, register: &Register<'_>, budget: &mut SearchBudget, until: Mono) {
    match budget.search(&ops_by_value(register, until)) {
        Decision::Linearizable => {}
        Decision::NotLinearizable => findings.violation(Some(register.key), &[], || {
            "no order of the operations explains the values that were read".to_owned()
        }),
        Decision::Undecided => findings
            .undecided("a value may come from several unanswered writes, and the search used up its budget"),
    }
}

/// The operations on a key, with a number for each version, and their indexes in the history.
#[derive(Default)]
struct Ops {
    all: Vec<RegisterOp>,
    indexes: Vec<usize>,
    /// Whether a value may come from several unanswered writes.
    is_ambiguous: bool,
    /// Whether reads are left out that found nothing where a deletion may have been purged or kept by a round, or the key evicted.
    has_unknown_reads: bool,
}

impl Ops {
    fn new(register: &Register<'_>, until: Mono) -> Ops {
        let mut versions = Numbers(BTreeMap::new());
        let writes = || register.writes.iter().filter(|write| write.begun < until);
        let unversioned: Vec<&Write<'_>> =
            writes().filter(|write| write.version.is_none() && write.may_exist).collect();
        let mut ops = Ops::default();
        for write in writes() {
            let Some(version) = write.version() else { continue };
            let (begun, ended) = (write.begun.0, ended(write, until));
            let action = Action::Write(versions.number(Some(version)));
            ops.push(write.op, RegisterOp { begun, ended, action });
        }
        let sources = Sources::new(register);
        let answered: BTreeMap<Version, Option<Version>> =
            writes().flat_map(|write| write.versions().map(|version| (version, write.version()))).collect();
        for read in reads_until(register, until) {
            let by_answer = read.version.and_then(|version| *answered.get(&version)?);
            let is_of_round =
                by_answer.is_none() && read.version.is_some_and(|version| register.may_be_ballot(version));
            let by_value = || sources.of(read).filter(|_| is_of_round)?.version();
            let version = by_answer.or_else(by_value).or(read.version);
            let is_gone = version.map_or(read.purged.is_some(), |version| register.may_be_eviction(version));
            if read.value().is_none() && (is_of_round || is_gone) {
                ops.has_unknown_reads = true;
                continue;
            }
            let is_known = versions.contains(version);
            let number = versions.number(version);
            if !is_known {
                ops.add_unversioned_write(register, &unversioned, read, number);
            }
            let (begun, ended) = (read.begun.0, Some(read.ended.0));
            ops.push(read.op, RegisterOp { begun, ended, action: Action::Read(number) });
        }
        ops
    }

    fn push(&mut self, index: usize, op: RegisterOp) {
        self.all.push(op);
        self.indexes.push(index);
    }

    /// Adds the write of a version that `read` is the first to return: one whose answer had no version. If there are
    /// several candidates, the one that began first.
    fn add_unversioned_write(
        &mut self,
        register: &Register<'_>,
        unversioned: &[&Write<'_>],
        read: &Read<'_>,
        number: u32,
    ) {
        let is_hidden = read.record.is_none() && read.kind != ReadKind::Tombstone;
        let begun_by_then = &unversioned[..unversioned.partition_point(|write| write.begun <= read.ended)];
        let mut candidates = begun_by_then.iter().filter(|write| is_hidden || write.value == read.value());
        let first = candidates.next();
        self.is_ambiguous |= candidates.next().is_some();
        let begun = match register.history.header().initial {
            Initial::Unknown => Some(0),
            Initial::Empty => first.map(|write| write.begun.0),
        };
        if let Some(begun) = begun {
            let index = first.map_or(read.op, |write| write.op);
            self.push(index, RegisterOp { begun, ended: None, action: Action::Write(number) });
        }
    }
}

/// Numbers for what a register holds, from 1; 0 is nothing.
struct Numbers<T>(BTreeMap<T, u32>);

impl<T: Ord> Numbers<T> {
    fn number(&mut self, content: Option<T>) -> u32 {
        let next = self.0.len() as u32 + 1;
        content.map_or(0, |content| *self.0.entry(content).or_insert(next))
    }

    fn contains(&self, content: Option<T>) -> bool {
        content.is_none_or(|content| self.0.contains_key(&content))
    }
}

/// The gets at linearizable levels that ended before `until`.
fn reads_until<'a, 'b>(register: &'b Register<'a>, until: Mono) -> impl Iterator<Item = &'b Read<'a>> {
    register.reads.iter().filter(move |read| {
        read.kind != ReadKind::Scan && register.promise.is_linearizable_at(read.level) && read.ended < until
    })
}

/// When a write was acknowledged, if that was before `until`.
fn ended(write: &Write<'_>, until: Mono) -> Option<u64> {
    write.first_ack().map(|ack| ack.at).filter(|at| *at < until).map(|at| at.0)
}

/// The operations on a key, with a number for each value. Deleted and missing values are 0. Reads that may have found an
/// expired or evicted value are left out.
fn ops_by_value(register: &Register<'_>, until: Mono) -> Vec<RegisterOp> {
    let mut values = Numbers(BTreeMap::new());
    let mut number = |value: Option<&Value>| values.number(value.map(Value::hash));
    let mut ops = Vec::new();
    for write in register.writes.iter().filter(|write| write.may_exist && write.begun < until) {
        let (begun, ended) = (write.begun.0, ended(write, until));
        ops.push(RegisterOp { begun, ended, action: Action::Write(number(write.value)) });
    }
    let has_expiry = register.writes.iter().any(|write| write.expires);
    let is_expired = |read: &&Read<'_>| {
        let may_be = read.version.is_some() || (has_expiry && read.purged.is_some());
        read.record.is_none() && (register.is_in_cache || (read.kind != ReadKind::Tombstone && may_be))
    };
    for read in reads_until(register, until).filter(|read| !is_expired(read)) {
        let (begun, ended) = (read.begun.0, Some(read.ended.0));
        ops.push(RegisterOp { begun, ended, action: Action::Read(number(read.value())) });
    }
    ops
}
