//! Every value and version that is seen was written, and each write has one version.
//!
//! Whatever a read returns or a replica holds belongs to an operation on this key that had begun and was not refused.
//! It has the version and expiry from that operation's answer. A write without an answer is found by its value; then at
//! most one version may belong to it. Exceptions:
//! - if replicas have something newer, a coordinator assigns a larger version before it answers. Such a write is also
//!   seen under its earlier version;
//! - a round gives the version of its ballot to the value that it makes or keeps, and a tombstone to a key without one.
//!   A put that has expired before its round becomes a tombstone;
//! - a value on an older copy of a disk becomes a tombstone with the same version, if its deletion was purged meanwhile;
//! - a cache has marks that no client has asked for. A read reports them as *not found*, and never as *deleted*;
//! - a serial keyspace does not show whether another request has changed the expiry of a value. Nor does a cache, once a round has
//!   given both one version.
//!
//! Source: Jepsen's "garbage reads"; a retry that got a new version, and so was one write under two versions.

use std::collections::BTreeMap;

use quorate_types::{Mono, Version};

use super::register::{ReadKind, Register, Write};
use super::verdict::Findings;
use crate::history::{Initial, Outcome, StoredRecord, Value};

/// A version that a read returned or a replica held.
struct Seen<'a> {
    op: Option<usize>,
    at: Mono,
    version: Version,
    /// The record; `None`: a tombstone or an expired value, which reads do not return.
    record: Option<&'a StoredRecord>,
    is_tombstone: bool,
}

impl<'a> Seen<'a> {
    fn value(&self) -> Option<&'a Value> {
        self.record?.value.as_ref()
    }
}

/// The writes of a key.
#[derive(Default)]
struct Writes<'a, 'b> {
    by_version: BTreeMap<Version, &'b Write<'a>>,
    /// Those that may exist, by the hash of their value.
    by_value: BTreeMap<Option<u64>, Vec<&'b Write<'a>>>,
    /// Those that may exist, but whose version was not answered, by the hash of their value.
    unversioned: BTreeMap<Option<u64>, Vec<&'b Write<'a>>>,
    /// The versions under which these were seen.
    seen: BTreeMap<Option<u64>, Vec<Version>>,
}

pub(super) fn check(findings: &mut Findings, register: &Register<'_>) {
    let key = Some(register.key);
    let mut writes = Writes::default();
    for write in &register.writes {
        if write.may_exist {
            writes.by_value.entry(write.value.map(Value::hash)).or_default().push(write);
        }
        let mut stamped = write.versions().filter(|version| !register.may_be_ballot(*version));
        if let Some(other) = stamped.next().and_then(|first| stamped.find(|other| *other != first)) {
            findings.violation(key, &[write.op], || {
                format!("#{} was answered with two versions, one of them {other}", register.id(write.op))
            });
        }
        for version in write.versions() {
            // Two truncations may have one mark, which exists from the first on.
            let before = *writes.by_version.entry(version).or_insert(write);
            if before.op != write.op && !(before.truncates && write.truncates) {
                findings.violation(key, &[before.op, write.op], || {
                    let (a, b) = (register.id(before.op), register.id(write.op));
                    format!("#{a} and #{b} have one version, {version}")
                });
            }
        }
        if write.version.is_none() && write.may_exist {
            writes.unversioned.entry(write.value.map(Value::hash)).or_default().push(write);
        }
    }
    for seen in all_seen(register) {
        findings.checked(1);
        check_one(findings, register, &mut writes, &seen);
    }
}

fn check_one(findings: &mut Findings, register: &Register<'_>, writes: &mut Writes<'_, '_>, seen: &Seen<'_>) {
    let key = Some(register.key);
    let ops = |write: Option<usize>| seen.op.into_iter().chain(write).collect::<Vec<usize>>();
    let who = || seen.op.map_or_else(|| "a replica".to_owned(), |op| format!("#{}", register.id(op)));
    if register.may_be_eviction(seen.version) && seen.value().is_none() {
        if seen.is_tombstone && seen.op.is_some() {
            findings.violation(key, &ops(None), || format!("{} finds an evicted key deleted", who()));
        }
        return;
    }
    if let Some(write) = writes.by_version.get(&seen.version) {
        if seen.is_tombstone && may_be_tombstone(register, write, seen) {
            return;
        }
        if let Some(wrong) = contradiction(register, write, seen) {
            findings.violation(key, &ops(Some(write.op)), || {
                format!("{} has {} of #{}, {wrong}", who(), seen.version, register.id(write.op))
            });
        }
        return;
    }
    if register.history.header().initial == Initial::Unknown {
        findings.note("unknown versions may be older than the recording, and are accepted");
        return;
    }
    if !seen.is_tombstone && seen.record.is_none() {
        if !register.writes.iter().any(|write| write.expires && write.may_exist) {
            findings.violation(key, &ops(None), || {
                let version = seen.version;
                format!("{} found an expired {version}, but no write of the key has an expiry", who())
            });
        }
        return;
    }
    let hash = seen.value().map(Value::hash);
    let same_value = writes.by_value.get(&hash).map_or(&[][..], Vec::as_slice);
    let is_of_round = register.may_be_ballot(seen.version) && round_may_have(register, same_value, seen);
    if is_of_round || same_value.iter().any(|write| had_earlier_version(register, write, seen)) {
        return;
    }
    let candidates = writes.unversioned.get(&hash).map_or(&[][..], Vec::as_slice);
    let has_begun = candidates.first().is_some_and(|write| write.begun <= seen.at);
    let versions = writes.seen.entry(hash).or_default();
    if has_begun && !versions.iter().any(|version| version.node == seen.version.node) {
        versions.push(seen.version);
    }
    if !has_begun {
        let wrote = register.writes.iter().find(|write| write.value == seen.value());
        findings.violation(key, &ops(wrote.map(|write| write.op)), || {
            let what = seen.value().map_or_else(|| "a deletion".to_owned(), ToString::to_string);
            format!("{} has {what} as {}, {}", who(), seen.version, why_not(register, wrote))
        });
    } else if versions.len() > candidates.len() {
        let write = candidates[0].op;
        findings.violation(key, &ops(Some(write)), || {
            let versions: Vec<String> = versions.iter().map(ToString::to_string).collect();
            format!("the write #{} has several versions: {}", register.id(write), versions.join(", "))
        });
    }
}

/// Whether one of the exceptions explains the tombstone `seen`, which has the version of `write`.
///
/// docs/operations/failures.md: "that value becomes a deletion with the same version"
fn may_be_tombstone(register: &Register<'_>, write: &Write<'_>, seen: &Seen<'_>) -> bool {
    // A mark names no node, so one truncation may end with the mark that another had at first.
    let may_have_had_it = |other: &Write<'_>| {
        let is_later = other.version().is_none_or(|version| version > seen.version);
        other.truncates && other.may_exist && other.begun <= seen.at && is_later
    };
    (write.truncates && register.writes.iter().any(may_have_had_it))
        || (write.expires && register.may_be_ballot(seen.version))
        || (register.losses.count_before(seen.at) > 0 && register.purged_by(seen.at) > Some(seen.version))
}

/// Why a value can't be from `write`, the first write of that value.
fn why_not(register: &Register<'_>, write: Option<&Write<'_>>) -> String {
    let Some(write) = write else { return "which was never written".to_owned() };
    let id = register.id(write.op);
    match write.version() {
        _ if !write.may_exist => format!("whose write, #{id}, was refused"),
        Some(version) => format!("whose write, #{id}, has version {version}"),
        None => format!("whose write, #{id}, began later"),
    }
}

/// Whether a round may have proposed `seen`, of which `same_value` are the writes. Only a write or an eviction leads
/// to a round.
///
/// docs/cache.md: "such a read stores a deletion"
fn round_may_have(register: &Register<'_>, same_value: &[&Write<'_>], seen: &Seen<'_>) -> bool {
    if seen.is_tombstone {
        return register.is_in_cache || register.writes.first().is_some_and(|write| write.begun <= seen.at);
    }
    same_value.iter().any(|write| contradiction(register, write, seen).is_none())
}

/// Whether `seen` may be `write` under a version that its coordinator assigned before the one that it answered.
///
/// docs/consistency.md: "Until it is acknowledged, readers may see it appear twice."
fn had_earlier_version(register: &Register<'_>, write: &Write<'_>, seen: &Seen<'_>) -> bool {
    // The writes of one round share its timestamp, and differ in the place of the node.
    let is_of_coordinator =
        |version: Version| version.node == seen.version.node || register.may_be_ballot(version);
    let is_later =
        |version: Version| is_of_coordinator(version) && version.timestamp > seen.version.timestamp;
    write.versions().any(is_later) && write.begun <= seen.at
}

/// How `seen` differs from `write`, which has its version.
fn contradiction(register: &Register<'_>, write: &Write<'_>, seen: &Seen<'_>) -> Option<String> {
    if seen.at < write.begun {
        return Some("which had not begun".to_owned());
    }
    if seen.is_tombstone && write.value.is_some() {
        return Some("which is no deletion".to_owned());
    }
    if !seen.is_tombstone && write.value.is_none() {
        return Some("which is a deletion".to_owned());
    }
    let Some((record, value)) = seen.record.zip(seen.value()) else {
        return (!seen.is_tombstone && !write.expires).then(|| "expired, but it has no expiry".to_owned());
    };
    if Some(value) != write.value {
        return Some(format!("with another value: {value}"));
    }
    let is_other = match write.written {
        // docs/consistency.md: "A value and its expiry have separate versions."
        _ if record.expiry_version.is_some() || register.becomes_serial() => false,
        _ if register.is_in_cache && write.versions().all(|version| version != seen.version) => false,
        Some(Outcome::Written { expires_at_ms, .. }) if *expires_at_ms != record.expires_at_ms => true,
        _ => !write.expires && record.expires_at_ms.is_some(),
    };
    is_other.then(|| format!("with another expiry: {:?}", record.expires_at_ms))
}

fn all_seen<'a, 'b>(register: &'b Register<'a>) -> impl Iterator<Item = Seen<'a>> + 'b {
    let reads = register.reads.iter().filter_map(|read| {
        let (op, at, record) = (Some(read.op), read.ended, read.record);
        Some(Seen { op, at, version: read.version?, record, is_tombstone: read.kind == ReadKind::Tombstone })
    });
    let copies = register.copies.iter().filter_map(|copy| {
        let record = copy.held.as_ref()?;
        let (at, version, is_tombstone) = (copy.at, record.version, record.value.is_none());
        Some(Seen { op: None, at, version, record: Some(record), is_tombstone })
    });
    reads.chain(copies)
}
