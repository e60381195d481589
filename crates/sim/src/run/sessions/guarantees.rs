//! What sessions and siblings guarantee, checked from the clients' requests and answers alone, without dots.
//!
//! - S1: a value is gone only if a write has seen it, or by expiry or truncation;
//! - S2: a value that a write has seen is gone with that write;
//! - S3: a session reads nothing older than it has read or written, and its writes are newer.
//!
//! A read must reflect what its session has seen; the last read, every acknowledged write that no lost disk explains.

use std::collections::{BTreeMap, BTreeSet};

use quorate_types::{Level, Mono, NodeId, Version};

use crate::plan::{RequestKind, SessionRequest};
use crate::run::losses::Losses;
use crate::run::timeline::Span;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// With success, as the event of this number.
    Answered(u64),
    /// Nothing was written.
    Failed,
    Unknown,
}

pub(super) struct Operation {
    pub request: SessionRequest,
    begun: u64,
    pub ending: Ending,
    /// Until its success.
    pub span: Span,
    pub is_retried: bool,
    /// The version that it wrote, or the newest that it read.
    pub version: Option<Version>,
    /// What it read, by the id of the put.
    pub values: BTreeMap<u64, Version>,
    pub clock: BTreeSet<(usize, u64)>,
}

/// What happened to a key's keyspace and replicas.
pub(in crate::run) struct Circumstances {
    pub has_siblings: bool,
    pub losses: Losses,
    /// The fewest that the key ever had in a data centre with copies.
    pub replicas: usize,
    pub stand_ins: Option<Span>,
    /// The members that were set aside or given up, and until when their writes may be lost if no other replica has them.
    pub set_aside: BTreeMap<NodeId, Mono>,
    pub truncated: Option<Version>,
}

impl Operation {
    pub fn new(request: SessionRequest, begun: u64, now: Mono) -> Operation {
        let (values, clock) = Default::default();
        Operation {
            request,
            begun,
            ending: Ending::Unknown,
            span: Span::since(now),
            is_retried: false,
            version: None,
            values,
            clock,
        }
    }

    fn id(&self) -> u64 {
        self.request.ask.id
    }

    fn what(&self) -> &RequestKind {
        &self.request.ask.what
    }

    fn may_write(&self) -> bool {
        self.ending != Ending::Failed && matches!(self.what(), RequestKind::Put { .. } | RequestKind::Delete)
    }

    fn expires(&self) -> bool {
        matches!(self.what(), RequestKind::Put { ttl_ms: Some(_), .. })
    }

    fn precedes(&self, other: &Operation) -> bool {
        matches!(self.ending, Ending::Answered(at) if at < other.begun)
    }

    /// The operations whose answers are in its context.
    fn past<'a>(&self, all: &'a [Operation]) -> impl Iterator<Item = &'a Operation> {
        let own = all.iter().filter(|one| one.request.ask.client == self.request.ask.client);
        own.filter(|one| one.precedes(self) && *one.what() != RequestKind::Truncate)
    }

    fn has_seen(&self, write: &Operation, all: &[Operation]) -> bool {
        self.past(all).any(|one| one.begun == write.begun || one.values.contains_key(&write.id()))
    }

    /// The lowest version with which this write was acknowledged or read.
    fn first_version(&self, all: &[Operation]) -> Option<Version> {
        all.iter().filter_map(|one| one.values.get(&self.id()).copied()).chain(self.version).min()
    }

    /// A delete without a context deletes what it finds.
    fn may_replace(&self, put: &Operation, all: &[Operation]) -> bool {
        let deletes_all = *self.what() == RequestKind::Delete && self.past(all).next().is_none();
        self.may_write() && (self.has_seen(put, all) || (deletes_all && !self.precedes(put)))
    }

    /// Whether a replica must still have this write at the time of `read`.
    fn is_durable(&self, circumstances: &Circumstances, read: &Operation) -> bool {
        let level = self.request.ask.level;
        let has_stand_ins = circumstances.stand_ins.is_some_and(|it| it.overlaps(self.span));
        let copies =
            if has_stand_ins && level != Level::All { Ok(1) } else { level.required(circumstances.replicas) };
        matches!(self.ending, Ending::Answered(_))
            && copies.is_ok_and(|copies| {
                copies > circumstances.losses.missing_copies(self.span, copies, read.span)
            })
    }
}

/// The first guarantee that the operations of a key break. The last one is a read at ALL after the faults.
pub(super) fn broken(all: &[Operation], circumstances: &Circumstances) -> Option<String> {
    all.iter().filter(|one| matches!(one.ending, Ending::Answered(_))).find_map(|one| {
        let is_written =
            |id: &u64| all.iter().any(|put| put.may_write() && put.id() == *id && !one.precedes(put));
        let what = match one.what() {
            _ if !one.values.keys().all(is_written) => {
                Some("returns a value that nobody has written".to_owned())
            }
            RequestKind::Truncate => None,
            RequestKind::Get if circumstances.has_siblings => wrong_siblings(one, all, circumstances),
            _ => goes_back(one, all, circumstances),
        };
        Some(format!("#{} of client {} {}", one.id(), one.request.ask.client, what?))
    })
}

/// Whether only a member that was away after `written` may have had `version`.
///
/// docs/concurrency.md: "or with a member that was set aside or replaced automatically"
fn may_be_lost_with_member(
    version: Version,
    written: Mono,
    all: &[Operation],
    circumstances: &Circumstances,
) -> bool {
    let is_replicated = |one: &Operation| {
        one.version == Some(version)
            && one.may_write()
            && matches!(one.ending, Ending::Answered(_))
            && one.request.ask.level.required(circumstances.replicas).is_ok_and(|copies| copies > 1)
    };
    circumstances.set_aside.get(&version.node) >= Some(&written) && !all.iter().any(is_replicated)
}

fn goes_back(operation: &Operation, all: &[Operation], circumstances: &Circumstances) -> Option<String> {
    let seen = operation.past(all).filter_map(|one| one.version).max()?;
    let may_be_purged = |one: &Operation| {
        one.may_write()
            && (one.expires() || *one.what() == RequestKind::Delete)
            && one.version.is_none_or(|it| it >= seen)
    };
    let is_durable = |one: &Operation| {
        one.version == Some(seen) && one.may_write() && one.is_durable(circumstances, operation)
    };
    // Without an answer that names this version, it can be that of any write.
    let writes = all.iter().filter(|one| one.may_write() && one.version.is_none_or(|it| it == seen));
    let written = writes.map(|one| one.span.from).min().unwrap_or(Mono(0));
    let is_right = if operation.may_write() {
        operation.version > Some(seen)
    } else {
        // docs/concurrency.md: "a session stops waiting for a write that was lost with its disks"
        // docs/operations/failures.md: "A purged key has no version, or that of the last truncation of its keyspace."
        operation.version >= Some(seen)
            || (circumstances.losses.during(Span::new(written, operation.span.to))
                && !all.iter().any(is_durable))
            || may_be_lost_with_member(seen, written, all, circumstances)
            || (operation.values.is_empty() && all.iter().any(may_be_purged))
    };
    (!is_right).then(|| format!("has {:?}, though its session had seen {seen} (S3)", operation.version))
}

fn wrong_siblings(read: &Operation, all: &[Operation], circumstances: &Circumstances) -> Option<String> {
    let is_last = all.last().is_some_and(|last| last.begun == read.begun);
    let must_reflect = |write: &Operation| {
        let is_durable = write.is_durable(circumstances, read);
        let has_no_loss = !circumstances.losses.during(Span::new(write.span.from, read.span.to))
            && write
                .first_version(all)
                .is_none_or(|it| !may_be_lost_with_member(it, write.span.from, all, circumstances));
        read.values.contains_key(&write.id())
            || (is_last && is_durable)
            || (read.has_seen(write, all) && (is_durable || has_no_loss))
    };
    let writes = || all.iter().filter(|one| one.may_write() && !read.precedes(one));
    writes().filter(|put| *put.what() != RequestKind::Delete).find_map(|put| {
        if let Some(version) = read.values.get(&put.id()) {
            if is_last && Some(*version) <= circumstances.truncated {
                return Some(format!("returns #{}, which is truncated (S2)", put.id()));
            }
            // A retry may get a second dot. A put in progress is repeated above a truncation, which has removed what replaced it.
            // docs/concurrency.md: "A retried put can reappear as a sibling if its first attempt has already been replaced. So can a
            // put that is in progress during a truncation."
            let may_return = |later: &Operation| {
                put.is_retried
                    || (!put.precedes(later)
                        && later.version.is_some()
                        && later.version <= circumstances.truncated)
            };
            let later = writes()
                .find(|later| !may_return(later) && later.has_seen(put, all) && must_reflect(later))?;
            return Some(format!("returns #{}, which #{} has replaced (S2)", put.id(), later.id()));
        }
        let may_be_gone = put.expires()
            || put.first_version(all) <= circumstances.truncated
            || writes().any(|later| later.may_replace(put, all));
        (must_reflect(put) && !may_be_gone)
            .then(|| format!("lacks #{}, which no write has seen (S1)", put.id()))
    })
}

#[cfg(test)]
mod tests {
    use quorate_types::Timestamp;

    use super::*;

    #[test]
    fn a_sibling_that_a_session_has_read_may_vanish_only_with_the_one_member_that_had_it() {
        let version = Version { timestamp: Timestamp(1), node: NodeId(2) };
        let operation = |id: u64, level: &str, what: &str, ending: Ending| {
            let ask = format!("ask = {{ id = {id}, by = 2, key = 'k', level = '{level}', what = {what} }}");
            Operation { ending, ..Operation::new(toml::from_str(&ask).unwrap(), 2 * id, Mono(id)) }
        };
        let is_allowed = |put: Ending, away: &[NodeId]| {
            let mut all = [
                operation(1, "QUORUM", "{ put = {} }", put),
                operation(2, "ONE", "'get'", Ending::Answered(5)),
                operation(3, "ONE", "'get'", Ending::Answered(7)),
            ];
            all[0].version = (put != Ending::Unknown).then_some(version);
            all[1].values.insert(1, version);
            let circumstances = Circumstances {
                has_siblings: true,
                losses: Losses::default(),
                replicas: 3,
                stand_ins: None,
                set_aside: away.iter().map(|node| (*node, Mono(10))).collect(),
                truncated: None,
            };
            broken(&all, &circumstances).is_none()
        };
        assert!(is_allowed(Ending::Unknown, &[NodeId(2)]));
        assert!(!is_allowed(Ending::Unknown, &[NodeId(3)]));
        assert!(!is_allowed(Ending::Answered(3), &[NodeId(2)]));
    }
}
