//! The keys that were reported and have no event yet.
//!
//! Invariants:
//! - a key stays here until a read that began after its report has succeeded, or its reported record is the one that the
//!   watcher already has;
//! - at most one read of a key is in flight, so its events are in the order of their versions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{Mono, NodeId, Token};

/// The memory of a waiting key, besides its own bytes.
const KEY_OVERHEAD_BYTES: usize = 192;
/// The memory of a read in flight, besides its value.
const READ_OVERHEAD_BYTES: usize = 2_048;
/// The delay after the first failed read of a key. It doubles up to five times.
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// After this many failed reads, the cause is unlikely to be a move or a short overload.
const FAILURES_TOLERATED: u32 = 3;

/// A key in the order in which replicas list them.
pub(super) type Key = (Token, Bytes);

/// One replica's report of a key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Report {
    pub(super) node: NodeId,
    pub(super) digest: u64,
    pub(super) value_bytes: u32,
    /// If not, the replica has only [listed](super::repeats) it.
    pub(super) is_change: bool,
}

/// The reports of one key.
#[derive(Debug, Default)]
pub(super) struct Reported {
    /// The latest of each node.
    reports: Vec<Report>,
    pub(super) has_change: bool,
    /// The batch of the oldest report.
    batch: u64,
    failures: u32,
    is_ready: bool,
    /// When it becomes ready at the latest.
    due: Option<Mono>,
}

impl Reported {
    pub(super) fn reporters(&self) -> impl Iterator<Item = NodeId> {
        self.reports.iter().map(|report| report.node)
    }

    pub(super) fn forget(&mut self, reporter: NodeId) {
        self.reports.retain(|report| report.node != reporter);
    }

    pub(super) fn is_failing(&self) -> bool {
        self.failures >= FAILURES_TOLERATED
    }

    fn add(&mut self, report: Report) {
        self.forget(report.node);
        self.reports.push(report);
        self.has_change |= report.is_change;
    }

    fn read_bytes(&self) -> usize {
        READ_OVERHEAD_BYTES + self.reports.iter().map(|report| report.value_bytes as usize).max().unwrap_or(0)
    }
}

/// The reported keys of one watch.
#[derive(Debug, Default)]
pub(super) struct Keys {
    waiting: BTreeMap<Key, Reported>,
    /// The waiting keys that may be read, oldest first. It may name keys that have left.
    ready: VecDeque<Key>,
    delayed: BTreeSet<(Mono, Key)>,
    /// The reads in flight, with their numbers.
    reading: BTreeMap<Key, (u64, Reported)>,
    /// The batch that new reports belong to, and how many keys of earlier batches are left.
    batch: u64,
    left_of_earlier: usize,
    failing: usize,
    key_bytes: usize,
    read_bytes: usize,
}

impl Keys {
    /// Adds a report, and returns how many nodes have reported the key. It is not read until it is released.
    pub(super) fn add(&mut self, key: &Key, report: Report) -> usize {
        let reported = self.waiting.entry(key.clone()).or_insert_with(|| {
            self.key_bytes += key.1.len() + KEY_OVERHEAD_BYTES;
            Reported { batch: self.batch, ..Reported::default() }
        });
        reported.add(report);
        reported.reports.len()
    }

    /// Lets a waiting key be read.
    pub(super) fn release(&mut self, key: Key) {
        let Some(reported) = self.waiting.get_mut(&key).filter(|reported| !reported.is_ready) else { return };
        reported.is_ready = true;
        if let Some(due) = reported.due.take() {
            self.delayed.remove(&(due, key.clone()));
        }
        self.ready.push_back(key);
    }

    /// Lets a waiting key be read from `due` on, unless it has a time already.
    pub(super) fn release_at(&mut self, key: Key, due: Mono) {
        if let Some(reported) = self.waiting.get_mut(&key).filter(|it| !it.is_ready && it.due.is_none()) {
            reported.due = Some(due);
            self.delayed.insert((due, key));
        }
    }

    /// Releases the keys whose tokens are at least `start`, and below `end` if there is one.
    pub(super) fn release_range(&mut self, start: Token, end: Option<Token>) {
        let later = self.waiting.range((start, Bytes::new())..).map(|(key, _)| key);
        let keys: Vec<Key> = later.take_while(|key| end.is_none_or(|end| key.0 < end)).cloned().collect();
        for key in keys {
            self.release(key);
        }
    }

    pub(super) fn release_due(&mut self, now: Mono) {
        while self.next_timer().is_some_and(|due| due <= now)
            && let Some((_, key)) = self.delayed.pop_first()
        {
            self.release(key);
        }
    }

    pub(super) fn next_timer(&self) -> Option<Mono> {
        self.delayed.first().map(|(due, _)| *due)
    }

    /// Begins read `number` of the next key, if all reads then need at most `room` bytes. Returns the key and its reporters.
    pub(super) fn begin_read(&mut self, number: u64, room: usize) -> Option<(Key, Vec<NodeId>)> {
        loop {
            let key = self.ready.front()?;
            match self.waiting.get(key).filter(|reported| reported.is_ready && !self.is_reading(key)) {
                Some(reported) if self.read_bytes + reported.read_bytes() > room => return None,
                Some(_) => break,
                None => self.ready.pop_front(),
            };
        }
        let (key, reported) = self.waiting.remove_entry(&self.ready.pop_front()?)?;
        let reporters = reported.reporters().collect();
        self.read_bytes += reported.read_bytes();
        self.reading.insert(key.clone(), (number, reported));
        Some((key, reporters))
    }

    /// Ends read `number`, if it is in flight. [`Self::finish`] or [`Self::retry`] must follow.
    pub(super) fn end_read(&mut self, key: &Key, number: u64) -> Option<Reported> {
        self.reading.get(key).filter(|(in_flight, _)| *in_flight == number)?;
        let (_, reported) = self.reading.remove(key)?;
        self.read_bytes -= reported.read_bytes();
        Some(reported)
    }

    /// The read has found a record with `digest`. That also settles the reports of this record that arrived meanwhile.
    pub(super) fn finish(&mut self, key: &Key, reported: &Reported, digest: u64) {
        self.discount(key, reported);
        let Some(later) = self.waiting.get_mut(key) else { return };
        later.reports.retain(|report| report.digest != digest);
        if later.reports.is_empty() {
            self.remove_waiting(key);
        } else if later.is_ready {
            self.ready.push_back(key.clone());
        }
    }

    /// The read has failed, so the key waits again.
    pub(super) fn retry(&mut self, now: Mono, key: Key, mut reported: Reported) {
        reported.has_change |= self.has_waiting_change(&key);
        for report in self.remove_waiting(&key) {
            reported.add(report);
        }
        let due = now + RETRY_DELAY * (1 << reported.failures.min(5));
        (reported.failures, reported.is_ready) = (reported.failures.saturating_add(1), false);
        self.failing += usize::from(reported.failures == FAILURES_TOLERATED);
        self.waiting.insert(key.clone(), reported);
        self.release_at(key, due);
    }

    fn remove_waiting(&mut self, key: &Key) -> Vec<Report> {
        let Some(reported) = self.waiting.remove(key) else { return Vec::new() };
        if let Some(due) = reported.due {
            self.delayed.remove(&(due, key.clone()));
        }
        self.discount(key, &reported);
        reported.reports
    }

    fn discount(&mut self, key: &Key, reported: &Reported) {
        self.key_bytes -= key.1.len() + KEY_OVERHEAD_BYTES;
        self.left_of_earlier -= usize::from(reported.batch < self.batch);
        self.failing -= usize::from(reported.is_failing());
    }

    /// Ends the batch of all reports so far. The cursor advances by batches, because a busy watch never runs out of keys.
    pub(super) fn end_batch(&mut self) {
        self.batch += 1;
        self.left_of_earlier = self.waiting.len() + self.reading.len();
    }

    /// Whether all reports from before the last [`Self::end_batch`] have their events.
    pub(super) fn is_batch_finished(&self) -> bool {
        self.left_of_earlier == 0
    }

    pub(super) fn has_waiting_change(&self, key: &Key) -> bool {
        self.waiting.get(key).is_some_and(|reported| reported.has_change)
    }

    pub(super) fn is_reading(&self, key: &Key) -> bool {
        self.reading.contains_key(key)
    }

    pub(super) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Whether any key is being read, or will be without further reports.
    pub(super) fn is_busy(&self) -> bool {
        !(self.reading.is_empty() && self.ready.is_empty() && self.delayed.is_empty())
    }

    /// Whether the reads of some key keep failing.
    pub(super) fn is_failing(&self) -> bool {
        self.failing > 0
    }

    pub(super) fn key_bytes(&self) -> usize {
        self.key_bytes
    }

    /// The memory that is reserved for the reads in flight.
    pub(super) fn read_bytes(&self) -> usize {
        self.read_bytes
    }
}
