//! J2: each committed write of a serial keyspace is in its journal or on a majority, and no record has any other state.
//! Each write that enters the journal is newer than all earlier commits, also if it comes from a part of a large run.
//!
//! A journal may be committed once a majority of each replica set has logged it under one version, in any topology so far. It is
//! surely committed if they are a majority in the newest topology, and none of them stops before it is durable.

mod prepared;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::identity;
use std::sync::Arc;

use bytes::Bytes;
use quorate_node::Topology;
use quorate_serial::{Journal, journal_key};
use quorate_store::log::LogEntry;
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{BucketId, KeyspaceId, Level, Mono, NodeId, RecordRef, Timestamp, Version, value_hash};
use quorate_wire::{Aside, KeyEvent, KeyEvents, PeerMessage, WorkResult};

use self::prepared::PreparedBallots;
use super::{Context, counted_groups};
use crate::cluster::{aside_in, node_id};

/// The journal of the serial keyspace, if there is one.
#[derive(Default)]
pub(crate) struct Journals {
    keyspace: Option<(KeyspaceId, Bytes)>,
    /// Each journal that a node has logged, or `None` once it is surely committed.
    proposed: BTreeMap<Version, Option<Proposed>>,
    /// The newest journal that is surely committed, with its version.
    newest: Option<(Version, Journal)>,
    /// The version and the hash of each value of a key that may be committed.
    committed: BTreeMap<Bytes, BTreeSet<(Version, Option<u64>)>>,
    /// What each commit that may have succeeded has done to the keys of clients, by its timestamp.
    pub commits: BTreeMap<Timestamp, BTreeMap<Bytes, Written>>,
    /// The timestamps of all committed flushes.
    flushes: BTreeSet<Timestamp>,
    /// The nodes whose disks have gone back to an older state, or were lost.
    outdated: BTreeSet<usize>,
    /// When each journal was first logged, by the timestamp of its commit.
    logged_at: BTreeMap<Timestamp, Mono>,
    /// How many requests of each node may have written in each commit, and when that was first logged.
    pub requests: BTreeMap<(Timestamp, usize), (usize, Mono)>,
    /// When the first journal that stores a time was surely committed.
    pub has_time_since: Option<Mono>,
    prepared: PreparedBallots,
    /// What has happened to the parts of large runs and in prepared commits, by the names of [`crate::sometimes`].
    pub events: BTreeMap<&'static str, u64>,
    /// The keyspace notifications of all runners, in their order, each with its time.
    pub notifications: Vec<(Mono, KeyEvent)>,
}

/// The state that a commit gives to a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Written {
    Deleted,
    Expiring,
    Permanent,
}

struct Proposed {
    journal: Option<Journal>,
    /// With the incarnation of each.
    logged_by: BTreeMap<NodeId, u64>,
}

impl Journals {
    pub fn new(keyspace: Option<KeyspaceId>) -> Journals {
        Journals { keyspace: keyspace.map(|id| (id, journal_key(id))), ..Journals::default() }
    }

    /// All keys that were ever written.
    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.committed.keys()
    }

    /// Whether a flush has followed the commit `earlier`, and preceded the commit `later`.
    pub fn has_flushed_between(&self, earlier: Timestamp, later: Timestamp) -> bool {
        self.flushes.range(earlier..later).next().is_some()
    }

    pub fn on_notifications(&mut self, now: Mono, commits: &[KeyEvents]) {
        self.notifications
            .extend(commits.iter().flat_map(|commit| &commit.events).map(|event| (now, event.clone())));
    }

    /// A node has started, and may have lost what was not durable.
    pub fn on_started(&mut self, cx: &Context<'_>) {
        let Some(id @ (keyspace, key)) = &self.keyspace else { return };
        self.newest.take_if(|(version, _)| {
            let is_durable = |node| cx.logged.newest_durable(node, id) >= Some(*version);
            !majorities(cx, (*keyspace, key), is_durable).take(1).any(identity)
        });
    }

    /// Checks a message that node `k` sends.
    pub fn check_sent(&mut self, cx: &mut Context<'_>, k: usize, message: &PeerMessage) {
        if let (Some((serial, _)), PeerMessage::Propose { proposal, .. }) = (&self.keyspace, message)
            && proposal.keyspace == *serial
        {
            self.prepared.check_sent(cx, k, proposal);
        }
    }

    /// The newest commit may be lost, so the next journal need not follow it.
    pub fn forget_newest(&mut self) {
        self.newest = None;
    }

    pub fn on_disk_lost(&mut self, k: usize) {
        self.outdated.insert(k);
    }

    /// Checks an entry that node `k` logs.
    pub fn check_entry(&mut self, cx: &mut Context<'_>, k: usize, entry: &LogEntry<'_>) {
        let Some((serial, journal)) = &self.keyspace else { return };
        self.prepared.on_entry(cx, k, (*serial, journal), entry);
        match *entry {
            LogEntry::Mutation { keyspace, key, record }
            | LogEntry::Vote { keyspace, key, record: Some(record), .. }
                if keyspace == *serial =>
            {
                if key == journal {
                    return self.on_journal(cx, k, record);
                }
                let state = (record.version, record.value.map(value_hash));
                // A read repair gives a replica that has missed a flush a tombstone with its mark.
                let is_flushed = record.value.is_none() && self.flushes.contains(&record.version.timestamp);
                // A member that returns, or has an old disk, deletes what the others have purged, under the version that it has.
                // It may do so in a move, before the topology says that it returns.
                let is_aside = |topology: &Arc<Topology>| {
                    aside_in(topology, keyspace).map(Aside::node) == Some(node_id(k))
                };
                // docs/operations/failures.md: "that value becomes a deletion with the same version"
                let is_outdated = record.value.is_none()
                    && (self.outdated.contains(&k) || cx.topologies.values().any(is_aside));
                let is_committed = |states: &BTreeSet<(Version, _)>| {
                    states.contains(&state)
                        || is_outdated && states.iter().any(|(it, _)| *it == record.version)
                };
                if !is_flushed && !self.committed.get(key).is_some_and(is_committed) {
                    let (key, version) = (key.escape_ascii(), record.version);
                    cx.violated(format!("n{k} stores {version} of {key}, which was not committed (J2)"));
                }
            }
            LogEntry::Truncation { keyspace, mark }
                if keyspace == *serial && !self.flushes.contains(&mark.0) =>
            {
                cx.violated(format!("n{k} truncates up to {}, which was not committed (J2)", mark.version()));
            }
            _ => {}
        }
    }

    /// There is a new topology. A copy that a new replica has pulled may now complete a majority.
    pub fn on_topology(&mut self, cx: &mut Context<'_>) {
        let open = self.proposed.iter().filter(|(_, it)| it.is_some()).map(|(version, _)| *version);
        open.collect::<Vec<_>>().into_iter().for_each(|version| self.check_proposed(cx, version));
    }

    fn on_journal(&mut self, cx: &mut Context<'_>, k: usize, record: RecordRef<'_>) {
        // A round that finds no journal may write that absence under its ballot.
        if record.value.is_none() && self.newest.as_ref().is_none_or(|(newest, _)| *newest > record.version) {
            return;
        }
        let new = || Proposed { journal: record.value.and_then(Journal::decode), logged_by: BTreeMap::new() };
        if let Some(proposed) = self.proposed.entry(record.version).or_insert_with(|| Some(new())) {
            if let Some(journal) = &proposed.journal {
                self.logged_at.entry(journal.times.top).or_insert(cx.now);
            }
            proposed.logged_by.insert(node_id(k), cx.replicas[k].machine.incarnation());
            self.check_proposed(cx, record.version);
        }
    }

    fn check_proposed(&mut self, cx: &mut Context<'_>, version: Version) {
        let (Some((keyspace, key)), Some(Some(Proposed { journal, logged_by }))) =
            (&self.keyspace, self.proposed.get(&version))
        else {
            return;
        };
        let Some(journal @ Journal { times, writes, .. }) = journal else {
            return cx.violated(format!("the journal {version} is invalid (J2)"));
        };
        if !majorities(cx, (*keyspace, key), |node| logged_by.contains_key(&node)).any(identity) {
            return;
        }
        self.flushes.insert(times.flushed);
        for (node, results) in journal.newest_batches() {
            let has_written = |it: &&WorkResult| it.is_written() || matches!(it, WorkResult::Settled { .. });
            let count =
                if results.is_empty() { usize::MAX } else { results.iter().filter(has_written).count() };
            let commit = (times.top, cx.replicas.number_of(node));
            let (known, _) = self.requests.entry(commit).or_insert((0, self.logged_at[&times.top]));
            *known = count.max(*known);
        }
        for (key, write) in writes {
            let Some(written) = write.version.filter(|it| it.timestamp > times.flushed) else {
                return cx.violated(format!("the journal {version} has a write that was flushed (J2)"));
            };
            let states = self.committed.entry(key.clone()).or_default();
            states.insert((written, write.value.as_deref().map(value_hash)));
            let state = match (&write.value, write.expires_at_ms) {
                _ if key.starts_with(&RESERVED_KEY_PREFIX) => continue,
                (None, _) => Written::Deleted,
                (_, Some(_)) => Written::Expiring,
                (_, None) => Written::Permanent,
            };
            self.commits.entry(written.timestamp).or_default().insert(key.clone(), state);
        }
        let is_kept = |node| {
            let replica = &cx.replicas[cx.replicas.number_of(node)];
            replica.is_up() && logged_by.get(&node) == Some(&replica.machine.incarnation())
        };
        if majorities(cx, (*keyspace, key), is_kept).take(1).any(identity) {
            let (keyspace, journal) = (*keyspace, journal.clone());
            self.proposed.insert(version, None);
            self.check_successor(cx, keyspace, version, journal);
        }
    }

    /// Checks that each write of the newest journal is in the one that follows it, or on a majority, or flushed.
    fn check_successor(
        &mut self,
        cx: &mut Context<'_>,
        keyspace: KeyspaceId,
        ballot: Version,
        journal: Journal,
    ) {
        if self.newest.as_ref().is_some_and(|(newest, _)| *newest > ballot) {
            return;
        }
        for (key, write) in self.newest.iter().flat_map(|(_, before)| &before.writes) {
            let (id, version) = ((keyspace, key.clone()), write.version.expect("each write has a version"));
            let is_kept = match journal.writes.get(key) {
                Some(next) => next.version >= Some(version),
                None => majorities(cx, (keyspace, key), |node| {
                    cx.logged.newest_durable(node, &id) >= Some(version)
                })
                .any(identity),
            };
            if !is_kept && version.timestamp > journal.times.flushed {
                let key = key.escape_ascii();
                cx.violated(format!("{version} of {key} leaves the journal before a majority has it (J2)"));
            }
        }
        if let Some((last_ballot, before)) = &self.newest {
            check_new_writes(cx, before, &journal);
            let of_parts = event_of_parts((*last_ballot, before), (ballot, &journal));
            for event in self.prepared.on_commit(cx, (keyspace, ballot), before, &journal).chain(of_parts) {
                *self.events.entry(event).or_default() += 1;
            }
        }
        self.has_time_since = self.has_time_since.or((journal.time_ms > 0).then_some(cx.now));
        self.newest = Some((ballot, journal));
    }
}

/// A write with an older version could lose to an earlier state of its key, which any commit may have given a new version.
fn check_new_writes(cx: &mut Context<'_>, before: &Journal, journal: &Journal) {
    for (key, write) in &journal.writes {
        let is_old = write.version.is_some_and(|version| version.timestamp <= before.times.top);
        if is_old && before.writes.get(key) != Some(write) {
            let (key, top) = (key.escape_ascii(), before.times.top);
            cx.violated(format!("a write of {key} enters the journal with a version below {top:?} (J2)"));
        }
    }
}

/// What a commit has done to the parts of the journal before it. Both come with their ballots.
fn event_of_parts(
    (last_ballot, before): (Version, &Journal),
    (ballot, journal): (Version, &Journal),
) -> Option<&'static str> {
    let (old, new) = (&before.parts, &journal.parts);
    if !old.is_decided && new.is_decided {
        Some("parts decided")
    } else if !old.is_decided && new.count < old.count {
        Some("parts discarded")
    } else {
        let has_applied = old.is_decided && (new.applied > old.applied || !new.is_decided);
        (has_applied && ballot.node != last_ballot.node).then_some("parts continued by another runner")
    }
}

/// For each topology, from the newest back, whether a majority of each replica set of a key `has` something.
fn majorities(
    cx: &Context<'_>,
    (keyspace, key): (KeyspaceId, &[u8]),
    has: impl Fn(NodeId) -> bool,
) -> impl Iterator<Item = bool> {
    let bucket = BucketId { keyspace, partition: cx.partition_of(key) };
    cx.topologies.values().rev().map(move |topology| {
        let groups = counted_groups(topology, bucket, Level::Quorum, None);
        groups.iter().all(|group| 2 * group.iter().filter(|node| has(**node)).count() > group.len())
    })
}
