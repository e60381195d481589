//! One key as the checks see it: its writes with all their attempts, the reads of it, and its copies.
//!
//! Deletions and expired values are purged after some time. So a read or replica that has nothing counts as if it had
//! the newest deletion, or value with an expiry, that may have been purged by then ([`Register::purged_by`]).
//!
//! A range does not say why a key is absent, so it counts as if it had any such write that has begun.
//!
//! The truncation of a keyspace counts as a deletion of each of its keys.
//!
//! An eviction from a cache is a truncation that no client has asked for, so a cache may show any mark at any time. A read that
//! finds nothing must still name a mark that is at least as new as what it misses, unless such a mark was seen before.
//!
//! Once a keyspace is serial, a write waits for a majority at most, and a get returns every acknowledged write, as one at ALL does. It
//! need not say why a key is absent. A deletion that finds no value writes nothing, and counts as a read. The commits are rounds
//! whose ballots are not known.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_types::{Level, Mono, NodeId, Timestamp, TruncationMark, Version};

use super::losses::DiskLosses;
use super::quorums::Quorums;
use crate::history::{
    Answer, CopyTime, History, KeyNumber, NodeEventKind, Op, OpKind, Outcome, Promise, ReplicaCopy,
    StoredRecord, Value,
};

/// The least `purge_delay` of any configuration. A purge waits for it twice, with one replica once. After the first wait, a node to which
/// a partition returns no longer pulls the tombstones that it is about to purge.
const PURGE_DELAY_MIN: Duration = Duration::from_secs(1);
/// In place of a version that no client received.
const UNKNOWN_VERSION: Version = Version { timestamp: Timestamp(u64::MAX), node: NodeId(u32::MAX) };

/// The writes, reads and copies of one key, collected once for all checks.
#[derive(Clone)]
pub(super) struct Register<'a> {
    pub(super) key: KeyNumber,
    pub(super) history: &'a History,
    pub(super) promise: &'a Promise,
    pub(super) quorums: &'a Quorums,
    pub(super) is_in_cache: bool,
    /// Lost disks of its replicas; of all nodes, if the history does not tell which are its replicas.
    pub(super) losses: DiskLosses,
    /// Lost disks of all nodes.
    pub(super) all_losses: &'a DiskLosses,
    /// In the order in which they began.
    pub(super) writes: Vec<Write<'a>>,
    /// In the order in which they began.
    pub(super) reads: Vec<Read<'a>>,
    /// In the order of time.
    pub(super) copies: Vec<&'a ReplicaCopy>,
    /// From each time on, the newest version that may be purged. Both increase.
    purges: Vec<(Mono, Version)>,
}

/// An acknowledgement: at `at`, `required` replicas had the write as `version`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ack {
    pub(super) at: Mono,
    pub(super) required: usize,
    pub(super) version: Version,
}

/// A write with all its attempts.
#[derive(Clone, Debug)]
pub(super) struct Write<'a> {
    /// The first attempt.
    pub(super) op: usize,
    /// When the first attempt began.
    pub(super) begun: Mono,
    pub(super) level: Level,
    /// The fewest replicas that one of its attempts needs.
    pub(super) required: usize,
    /// The value; `None` deletes.
    pub(super) value: Option<&'a Value>,
    /// Whether it sets an expiry.
    pub(super) expires: bool,
    /// The version in its answer, and when it was first answered.
    pub(super) version: Option<(Version, Mono)>,
    /// Other versions in later answers. Only a round may give a write one.
    pub(super) other_versions: Vec<Version>,
    /// Its answer when it was acknowledged, which has the expiry that was stored.
    pub(super) written: Option<&'a Outcome>,
    pub(super) acks: Vec<Ack>,
    /// False only if every attempt was refused.
    pub(super) may_exist: bool,
    /// Whether it is a truncation of the keyspace.
    pub(super) truncates: bool,
}

impl Write<'_> {
    /// The first acknowledgement.
    pub(super) fn first_ack(&self) -> Option<Ack> {
        self.acks.iter().copied().min_by_key(|ack| ack.at)
    }

    /// Whether it may leave the key without a value, at once or when it expires.
    fn may_remove(&self) -> bool {
        (self.value.is_none() || self.expires) && self.may_exist
    }

    /// The versions in all its answers.
    pub(super) fn versions(&self) -> impl Iterator<Item = Version> {
        self.version.map(|(version, _)| version).into_iter().chain(self.other_versions.iter().copied())
    }

    /// The version of its first acknowledgement, or else of its first answer.
    pub(super) fn version(&self) -> Option<Version> {
        self.first_ack().map(|ack| ack.version).or(self.version.map(|(version, _)| version))
    }
}

/// A read of the key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Read<'a> {
    pub(super) op: usize,
    pub(super) begun: Mono,
    pub(super) ended: Mono,
    pub(super) level: Level,
    pub(super) required: usize,
    /// The version that was returned, also of a tombstone or an expired value.
    pub(super) version: Option<Version>,
    /// If nothing was found: the newest version that may have been purged.
    pub(super) purged: Option<Version>,
    pub(super) record: Option<&'a StoredRecord>,
    pub(super) kind: ReadKind,
}

impl<'a> Read<'a> {
    /// The version that was returned, or would have been if it was purged.
    pub(super) fn newest(&self) -> Option<Version> {
        self.version.max(self.purged)
    }

    pub(super) fn value(&self) -> Option<&'a Value> {
        self.record?.value.as_ref()
    }
}

/// How a key was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReadKind {
    Get,
    /// A get that found a tombstone.
    Tombstone,
    /// A scan, which repairs nothing.
    Scan,
}

/// Where the history has something about a key.
#[derive(Clone, Copy)]
enum Location {
    Op(u32),
    /// Operation, answer, entry.
    Entry(u32, u32, u32),
    Copy(u32),
}

/// Whether `version` is that of a truncation.
fn is_truncation(version: Version) -> bool {
    TruncationMark(version.timestamp).version() == version
}

/// Whether a replica has no record of the key itself. After a truncation it reports a tombstone for every such key.
fn has_nothing(copy: &ReplicaCopy) -> bool {
    copy.held.as_ref().is_none_or(|record| record.value.is_none() && is_truncation(record.version))
}

/// The registers of each key, in the order of [`History::keys`]: one for each of the `quorums` of its keyspace, and then those
/// [after repairs](Register::after_repairs).
pub(super) fn registers<'a>(
    history: &'a History,
    losses: &'a DiskLosses,
    quorums: &'a [Vec<Quorums>],
) -> impl Iterator<Item = Vec<Register<'a>>> + 'a {
    let mut locations = locations(history);
    // Stable: within a key the order of time stays.
    locations.sort_by_key(|(key, _)| *key);
    let mut from = 0;
    std::iter::from_fn(move || {
        let (key, _) = *locations.get(from)?;
        let end = from + locations[from..].partition_point(|(other, _)| *other == key);
        let register = |quorums| Register::new(key, &locations[from..end], history, losses, quorums);
        let mut registers: Vec<_> =
            quorums[history.keys()[key as usize].keyspace].iter().map(register).collect();
        registers.extend(registers.iter().filter_map(Register::after_repairs).collect::<Vec<_>>());
        from = end;
        Some(registers)
    })
}

fn locations(history: &History) -> Vec<(KeyNumber, Location)> {
    let mut locations = Vec::with_capacity(history.ops().len() + history.copies().len());
    for (at, op) in (0..).zip(history.ops()) {
        locations.extend(op.key().map(|key| (key, Location::Op(at))));
        if op.kind == OpKind::Truncate {
            let keys = (0..).zip(history.keys()).filter(|(_, key)| key.keyspace == op.keyspace);
            locations.extend(keys.map(|(key, _)| (key, Location::Op(at))));
        }
        for (number, answer) in (0..).zip(&op.answers) {
            let entries = (0..).zip(&answer.scanned);
            locations.extend(entries.map(|(entry, key)| (*key, Location::Entry(at, number, entry))));
        }
    }
    locations.extend((0..).zip(history.copies()).map(|(at, copy)| (copy.key, Location::Copy(at))));
    locations
}

impl<'a> Register<'a> {
    fn new(
        key: KeyNumber,
        locations: &[(KeyNumber, Location)],
        history: &'a History,
        losses: &'a DiskLosses,
        quorums: &'a Quorums,
    ) -> Register<'a> {
        let mut register = Register {
            key,
            history,
            promise: history.promise_of(key),
            quorums,
            is_in_cache: history.is_cache(history.keys()[key as usize].keyspace),
            losses: losses.of_nodes(|node| quorums.scope.contains(node)).repeated(quorums.copies_per_disk()),
            all_losses: losses,
            writes: Vec::new(),
            reads: Vec::new(),
            copies: Vec::new(),
            purges: Vec::new(),
        };
        for (_, location) in locations {
            match *location {
                Location::Op(at) => register.add_op(at as usize, &history.ops()[at as usize]),
                Location::Entry(at, answer, entry) => {
                    let op = &history.ops()[at as usize];
                    register.add_entry(at as usize, &op.answers[answer as usize], entry as usize);
                }
                Location::Copy(at) => register.copies.push(&history.copies()[at as usize]),
            }
        }
        register.find_purges();
        if losses.count() > 0
            && let Some(replicas) = register.replicas()
        {
            register.losses = losses.of_nodes(|node| replicas.contains(&node));
        } else if let Some(known) = history.insight(key) {
            register.losses = register.losses.of_nodes(|node| known.holders.contains(&node));
        }
        register
    }

    /// The same without the lost disks that were repaired, and without what these excuse: requests while they caught up, and earlier ones
    /// that reached a single replica. `None`: there are none.
    fn after_repairs(&self) -> Option<Register<'a>> {
        let (losses, repairs) = self.losses.without_repaired(self.history);
        let last = *repairs.last().filter(|_| self.quorums.n_min > 1)?.end();
        let is_covered = |begun: Mono, ended: Mono, copies: usize| {
            (copies > 1 || last < begun) && repairs.iter().all(|it| ended < *it.start() || *it.end() < begun)
        };
        let mut register = Register { losses, ..self.clone() };
        register.reads.retain(|read| is_covered(read.begun, read.ended, read.required));
        for write in &mut register.writes {
            write.acks.retain(|ack| is_covered(write.begun, ack.at, ack.required));
        }
        Some(register)
    }

    /// How many replicas `op` is sure to have reached at `level` by its `answer`; `None` if there are too few.
    ///
    /// docs/consistency.md: "These stand-ins count for all levels except `ALL` and `LINEARIZABLE`"
    fn required(&self, op: &Op, level: Level, answer: Option<&Answer>) -> Option<usize> {
        let required =
            self.quorums.required(level, answer.and_then(|it| it.coordinator).or(op.coordinator))?;
        let may_have_stand_ins = self.history.insight(self.key).map_or(self.quorums.is_sloppy, |known| {
            let stand_ins = known.stand_ins.as_ref();
            stand_ins.is_some_and(|it| {
                op.begun <= *it.end() && answer.is_none_or(|answer| *it.start() <= answer.at)
            })
        });
        let is_strict = matches!(level, Level::All | Level::Linearizable);
        Some(if may_have_stand_ins && !is_strict { 0 } else { required })
    }

    /// Whether a version may be lost that a single replica has had since the time `begun`.
    ///
    /// docs/operations/failures.md: "Writes and deletions that only the absent node has may then be lost"
    pub(super) fn may_lose_only_copy(&self, begun: Mono) -> bool {
        let known = self.history.insight(self.key);
        known.map_or(self.promise.purge_by_majority, |known| Some(begun) <= known.away_until)
    }

    /// How many replicas are sure to keep a version that `copies` of them have had since the time `begun`.
    pub(super) fn kept(&self, copies: usize, begun: Mono) -> usize {
        if copies == 1 && self.may_lose_only_copy(begun) { 0 } else { copies }
    }

    fn find_purges(&mut self) {
        let events = &self.history.observed().nodes;
        let clocks_moved = events.iter().find(|event| event.what == NodeEventKind::ClockMoved);
        let clocks_moved = Mono(clocks_moved.map_or(u64::MAX, |event| event.at_ns));
        let delays = if self.quorums.n_min == 1 || self.quorums.has_moved { 1 } else { 2 };
        let earliest = |begun: Mono| clocks_moved.clamp(begun, begun + delays * PURGE_DELAY_MIN);
        // docs/consistency.md: "It may be erased by a compare-and-set, or by the second phase of another write."
        let (n, last_ballot) = (self.quorums.n(), self.history.ballots(self.key).and_then(BTreeSet::last));
        let is_erasable = |ack: &Ack| 2 * ack.required <= n && Some(&ack.version.timestamp) < last_ballot;
        let purged = |write: &&Write<'_>| write.may_remove() || write.acks.last().is_some_and(is_erasable);
        let purge = |write: &Write<'_>| (earliest(write.begun), self.last_version(write));
        self.purges =
            self.writes.iter().filter(purged).map(purge).chain(self.unrequested_removals()).collect();
        self.purges.sort_unstable();
        let mut newest = None;
        for (_, version) in &mut self.purges {
            newest = newest.max(Some(*version));
            *version = newest.unwrap_or(*version);
        }
        for at in 0..self.reads.len() {
            // Where nothing newer is, the version of a truncation is returned.
            let Read { kind, version, ended, .. } = self.reads[at];
            if self.is_serial_at(ended) && version.is_none_or(is_truncation) {
                self.reads[at].purged = self.removed_by(ended).max(self.purged_by(ended));
            } else if kind == ReadKind::Scan && version.is_none() {
                self.reads[at].purged =
                    if self.is_in_cache { Some(UNKNOWN_VERSION) } else { self.removed_by(ended) };
            } else if version.is_none_or(is_truncation) {
                self.reads[at].purged = self.purged_by(ended);
            }
        }
    }

    /// The newest version with which the key may have had no value by `at`. Any round may have left a tombstone.
    fn removed_by(&self, at: Mono) -> Option<Version> {
        let Some(ballots) = self.history.ballots(self.key) else { return Some(UNKNOWN_VERSION) };
        let removals = self.writes.iter().filter(|write| write.may_remove() && write.begun <= at);
        let of_round = ballots.last().map(|last| Version::new(*last, UNKNOWN_VERSION.node));
        removals.flat_map(|write| write.versions().chain([self.last_version(write)])).chain(of_round).max()
    }

    /// The version of `write`. If it is not acknowledged, a round may have made it under any later ballot.
    ///
    /// docs/consistency.md: "A write that is never acknowledged may take effect at any later time."
    fn last_version(&self, write: &Write<'_>) -> Version {
        let version = write.version().unwrap_or(UNKNOWN_VERSION);
        match self.history.ballots(self.key) {
            _ if !write.acks.is_empty() => version,
            Some(ballots) => {
                ballots.last().map_or(version, |last| version.max(Version::new(*last, UNKNOWN_VERSION.node)))
            }
            None => UNKNOWN_VERSION,
        }
    }

    /// The evictions that were seen, and the tombstones and expiring values with the version of a round that kept them, and when.
    fn unrequested_removals(&self) -> Vec<(Mono, Version)> {
        let is_removal = |record: &StoredRecord| record.value.is_none() || record.expires_at_ms.is_some();
        let reads = self.reads.iter().filter(|read| read.record.is_none_or(is_removal));
        let held = self.copies.iter().filter_map(|copy| Some((copy.at, copy.held.as_ref()?)));
        let copies = held.filter(|(_, record)| is_removal(record)).map(|(at, record)| (at, record.version));
        let answered: BTreeSet<Version> = self.writes.iter().flat_map(Write::versions).collect();
        let seen = reads.filter_map(|read| Some((read.ended, read.version?))).chain(copies);
        let is_of_round = |version: Version| !answered.contains(&version) && self.may_be_ballot(version);
        seen.filter(|(_, version)| is_of_round(*version) || self.may_be_eviction(*version)).collect()
    }

    /// Whether `version` may be the mark of an eviction.
    ///
    /// docs/cache.md: "Any key can vanish"
    pub(super) fn may_be_eviction(&self, version: Version) -> bool {
        self.is_in_cache && is_truncation(version)
    }

    /// Whether the key may have had a round that read no majority of the replicas in this scope.
    ///
    /// docs/consistency.md: "a local write outside the home counts as a write below a majority"
    pub(super) fn has_rounds_elsewhere(&self) -> bool {
        !self.quorums.scope.decides_rounds()
            && self.history.ballots(self.key).is_none_or(|all| !all.is_empty())
    }

    /// Whether a round may have given `version` to the key.
    ///
    /// docs/concurrency.md: "After a failure, a key may get a new version although its value is unchanged."
    pub(super) fn may_be_ballot(&self, version: Version) -> bool {
        let is_listed = |ballots: &BTreeSet<Timestamp>| ballots.contains(&version.timestamp);
        !is_truncation(version)
            && (self.becomes_serial() || self.history.ballots(self.key).is_none_or(is_listed))
    }

    pub(super) fn is_serial_at(&self, time: Mono) -> bool {
        self.history.is_serial_at(self.history.keys()[self.key as usize].keyspace, time)
    }

    pub(super) fn becomes_serial(&self) -> bool {
        self.is_serial_at(Mono(u64::MAX))
    }

    /// The newest deletion, or value with an expiry, that may have been purged by `at`.
    ///
    /// docs/operations/failures.md: "A purged key has no version, or that of the last truncation of its keyspace."
    pub(super) fn purged_by(&self, at: Mono) -> Option<Version> {
        let before = self.purges.partition_point(|(from, _)| *from <= at);
        Some(self.purges[before.checked_sub(1)?].1)
    }

    /// The newest version that a replica held, or may have held and purged.
    pub(super) fn newest_of(&self, copy: &ReplicaCopy) -> Option<Version> {
        let version = copy.held.as_ref().map(StoredRecord::newest);
        if has_nothing(copy) { version.max(self.purged_by(copy.at)) } else { version }
    }

    /// Whether the record that a replica held `before` may have been purged by the time of `copy`. A newer expiry does not keep a
    /// deleted value.
    pub(super) fn may_be_purged(&self, before: &StoredRecord, copy: &ReplicaCopy) -> bool {
        has_nothing(copy)
            && (Some(before.version) <= self.purged_by(copy.at) || self.may_be_ruled_out(before, copy.at))
    }

    /// Whether a later round may have found the key empty, deleted or expired, and replaced `record` by that state, which was
    /// purged by `at` and never observed. No acknowledged write may be newer than what it has found.
    fn may_be_ruled_out(&self, record: &StoredRecord, at: Mono) -> bool {
        let is_purged = |write: &Write<'_>| Some(self.last_version(write)) <= self.purged_by(at);
        let last_ballot = self.history.ballots(self.key).and_then(|ballots| ballots.last());
        last_ballot > Some(&record.newest().timestamp)
            && self.writes.iter().all(|write| write.acks.is_empty() || is_purged(write))
    }

    /// Its replicas, if all of them were read at the end; `None`: the history does not tell.
    fn replicas(&self) -> Option<Vec<NodeId>> {
        let nodes: Vec<NodeId> = self.final_copies().iter().map(|copy| copy.node).collect();
        let Quorums { n_min, n_max, has_moved, .. } = *self.quorums;
        (nodes.len() == n_min && n_min == n_max && !has_moved).then_some(nodes)
    }

    fn add_op(&mut self, at: usize, op: &'a Op) {
        let finds_nothing = |answer: &Answer| {
            matches!(answer.outcome, Outcome::NotFound { .. }) && self.is_serial_at(answer.at)
        };
        if op.is_write() && !op.answers.iter().any(finds_nothing) {
            self.add_write(at, op);
            return;
        }
        for answer in &op.answers {
            let (version, record, kind) = match &answer.outcome {
                Outcome::Found(record) => (Some(record.version), Some(record), ReadKind::Get),
                Outcome::Deleted { version } => (Some(*version), None, ReadKind::Tombstone),
                // A serial keyspace reports a deletion like an expired value.
                // docs/http.md: "A serial keyspace says `deleted or expired` for the first two."
                Outcome::NotFound { expired: Some(version) } if self.is_serial_at(answer.at) => {
                    (Some(*version), None, ReadKind::Tombstone)
                }
                Outcome::NotFound { expired } => (*expired, None, ReadKind::Get),
                _ => continue,
            };
            self.add_read(at, answer, version, record, kind);
        }
    }

    fn add_entry(&mut self, at: usize, answer: &'a Answer, entry: usize) {
        let Outcome::Scanned { entries, .. } = &answer.outcome else { return };
        let record = entries.get(entry).map(|entry| &entry.record);
        self.add_read(at, answer, record.map(|record| record.version), record, ReadKind::Scan);
    }

    fn add_read(
        &mut self,
        at: usize,
        answer: &Answer,
        version: Option<Version>,
        record: Option<&'a StoredRecord>,
        kind: ReadKind,
    ) {
        let op = &self.history.ops()[at];
        let sees_all = kind != ReadKind::Scan && self.is_serial_at(op.begun);
        let reached = if sees_all { Level::All } else { self.level_reached(op, answer) };
        let Some(required) = self.required(op, reached, Some(answer)) else { return };
        let (begun, ended, level) = (op.begun, answer.at, op.level);
        self.reads.push(Read { op: at, begun, ended, level, required, version, purged: None, record, kind });
    }

    /// The level that `op` has reached if `answer` is a success.
    ///
    /// docs/queues.md: "Every command needs a majority, even a read, whatever its consistency level."
    fn level_reached(&self, op: &Op, answer: &Answer) -> Level {
        let required = |level| self.required(op, level, Some(answer));
        let is_lowered = self.is_serial_at(answer.at) && required(op.level) > required(Level::Quorum);
        if is_lowered { Level::Quorum } else { op.level }
    }

    fn add_write(&mut self, at: usize, op: &'a Op) {
        let level = op.answers.first().map_or(op.level, |it| self.level_reached(op, it));
        let known = op.retry_of.and_then(|first| self.writes.binary_search_by_key(&first, |w| w.op).ok());
        let index = known.unwrap_or_else(|| {
            self.writes.push(Write::new(at, op));
            self.writes.len() - 1
        });
        let (of_attempt, begun) = (self.required(op, level, op.answers.first()), self.writes[index].begun);
        for answer in &op.answers {
            let kept = self.required(op, level, Some(answer)).map(|copies| self.kept(copies, begun));
            self.writes[index].add_answer(answer, kept);
        }
        let write = &mut self.writes[index];
        let refused = op.answers.iter().filter(|answer| answer.outcome.is_refusal()).count();
        write.may_exist |= refused == 0 || refused < op.answers.len() || refused <= op.duplicates as usize;
        write.required = write.required.min(of_attempt.unwrap_or(0));
    }

    /// The copies that were read at the end, the last one of each replica.
    pub(super) fn final_copies(&self) -> Vec<&'a ReplicaCopy> {
        let mut last: Vec<&ReplicaCopy> = Vec::new();
        let at_end = self.copies.iter().filter(|copy| copy.moment == CopyTime::Final);
        for copy in at_end.filter(|copy| self.quorums.scope.contains(copy.node)) {
            last.retain(|other| other.node != copy.node);
            last.push(copy);
        }
        last
    }

    /// The id of an operation in the file.
    pub(super) fn id(&self, op: usize) -> u64 {
        self.history.ops()[op].id
    }
}

impl<'a> Write<'a> {
    fn new(at: usize, op: &'a Op) -> Write<'a> {
        let (value, expires) = match &op.kind {
            OpKind::Put { value, expires, .. } => (Some(value), *expires),
            _ => (None, false),
        };
        Write {
            op: at,
            begun: op.begun,
            level: op.level,
            required: usize::MAX,
            value,
            expires,
            version: None,
            other_versions: Vec::new(),
            written: None,
            acks: Vec::new(),
            may_exist: false,
            truncates: op.kind == OpKind::Truncate,
        }
    }

    fn add_answer(&mut self, answer: &'a Answer, required: Option<usize>) {
        if let Some(version) = answer.outcome.written_version() {
            match self.version {
                None => self.version = Some((version, answer.at)),
                Some((known, _)) if known != version => self.other_versions.push(version),
                Some(_) => {}
            }
        }
        if let (&Outcome::Written { version, .. }, Some(required)) = (&answer.outcome, required) {
            self.written = Some(&answer.outcome);
            self.acks.push(Ack { at: answer.at, required, version });
        }
    }
}
