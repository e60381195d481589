//! The output of a shard: everything that its driver carries out after a tick.
//!
//! Invariants:
//! - the effects of one tick are carried out in batches, sends before the local sync, so that the syncs of all
//!   replicas overlap;
//! - sequence numbers of log records have no gaps and increase over ticks; the driver appends the records in that order.

use std::fmt;

use quorate_coordinator::{Environment, Origin};
use quorate_membership::TopologyInvalid;
use quorate_serial::Execution;
use quorate_store::{Fetch, HintCommand};
use quorate_types::{NodeId, prefetch_after};
use quorate_wire::{ChangeRefused, PeerMessage, Response};

use crate::cross_shard::{CrossShardMessage, Recipient, RunnerId};
use crate::event::{DialFailure, Event, ExecutedRun, LinkId, LinkLoss, SnapshotOrder};
use crate::slow::SlowAnswer;
use crate::span::FinishedSpan;

/// The effects of one tick. The driver clears and reuses it.
#[derive(Debug, Default)]
pub struct Effects {
    /// Records to append to the log.
    pub log: LogBuffer,
    /// Messages for peers, in order per link; the messages of one link are sent as one frame.
    pub sends: Vec<(LinkId, PeerMessage)>,
    /// Answers to clients.
    pub answers: Vec<(Origin, Response)>,
    /// The slow ones among `answers`, in the same order, to be logged.
    pub slow: Vec<SlowAnswer>,
    /// Finished spans of traced requests, to be logged.
    pub spans: Vec<FinishedSpan>,
    /// Requests without an answer of their own: duplicates of one in flight, or too old.
    pub unanswered: Vec<Origin>,
    /// Commands for the hint logs, in order.
    pub hints: Vec<HintCommand>,
    /// Reads from disk, for any thread; each is answered by [`Event::Fetched`].
    pub fetches: Vec<Fetch>,
    /// Large runs of serial keyspaces, for another thread; each is answered by the event that [`LargeRun::run`] returns.
    pub executions: Vec<LargeRun>,
    /// Snapshots to take, for another thread; each is answered by [`Event::SnapshotEnded`].
    pub snapshots: Vec<SnapshotOrder>,
    /// Keyspace notifications for the Redis subscribers of all nodes, in order.
    pub notifications: Vec<quorate_wire::KeyEvents>,
    /// Peers to dial now: a message came from them, but they count as down here.
    pub redial: Vec<NodeId>,
    /// Links to close. No `LinkDown` is needed for them.
    pub close: Vec<LinkId>,
    /// Messages for other shards of this node, in order, as [`Event::CrossShard`].
    pub cross_shard: Vec<(Recipient, CrossShardMessage)>,
    /// The state of the agreement to save, replacing the last one; answered by
    /// [`Event::TopologySaved`]. Retry if it fails: the agreement waits for it.
    pub topology: Option<TopologyState>,
    /// Peers whose topology was refused, and why: to be logged, each once.
    pub topologies_refused: Vec<(NodeId, TopologyInvalid)>,
    /// Changes that this node tried by itself, for `replace_after` or an edited `[[keyspace]]`, and that were refused: to be
    /// logged, each once.
    pub changes_refused: Vec<ChangeRefused>,
    /// Peers that came up or went down in this tick, in order: for information only.
    pub peers: Vec<PeerChange>,
}

impl Effects {
    /// No effects.
    pub fn new() -> Effects {
        Effects::default()
    }

    /// Sends a step of a truncation to the other shards.
    pub(crate) fn send_truncation(&mut self, message: PeerMessage) {
        self.cross_shard.push((Recipient::Others, CrossShardMessage::Truncation(message)));
    }

    /// Removes all effects but keeps the memory.
    pub fn clear(&mut self) {
        self.log.clear();
        self.sends.clear();
        self.answers.clear();
        self.slow.clear();
        self.spans.clear();
        self.unanswered.clear();
        self.hints.clear();
        self.fetches.clear();
        self.executions.clear();
        self.snapshots.clear();
        self.notifications.clear();
        self.redial.clear();
        self.close.clear();
        self.cross_shard.clear();
        self.topology = None;
        self.topologies_refused.clear();
        self.changes_refused.clear();
        self.peers.clear();
    }

    /// Whether there are no effects.
    pub fn is_empty(&self) -> bool {
        self.log.is_empty()
            && self.sends.is_empty()
            && self.answers.is_empty()
            && self.slow.is_empty()
            && self.spans.is_empty()
            && self.unanswered.is_empty()
            && self.hints.is_empty()
            && self.fetches.is_empty()
            && self.executions.is_empty()
            && self.snapshots.is_empty()
            && self.notifications.is_empty()
            && self.redial.is_empty()
            && self.close.is_empty()
            && self.cross_shard.is_empty()
            && self.topology.is_none()
            && self.topologies_refused.is_empty()
            && self.changes_refused.is_empty()
            && self.peers.is_empty()
    }
}

/// An attempt at a request of a serial keyspace that may take too long for the thread of its shard.
#[derive(Debug)]
pub struct LargeRun {
    pub(crate) runner: RunnerId,
    pub(crate) ticket: u64,
    pub(crate) execution: Box<Execution>,
}

impl LargeRun {
    /// Executes it, and returns the event for its shard. This may take as long as `serial_time_max`.
    pub fn run(self, environment: &mut Environment) -> Event {
        let LargeRun { runner, ticket, execution } = self;
        Event::Executed(Box::new(ExecutedRun { runner, ticket, attempt: execution.run(environment) }))
    }
}

/// A saved state of the agreement on the topology.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopologyState {
    /// Its number: larger ones are newer.
    pub number: u64,
    /// The payload of the file `topology`.
    pub payload: Vec<u8>,
}

/// Encoded log records in one buffer.
#[derive(Debug, Default)]
pub struct LogBuffer {
    bytes: Vec<u8>,
    marks: Vec<Mark>,
    first: u64,
}

#[derive(Clone, Copy, Debug)]
struct Mark {
    end: usize,
    kind: u8,
    must_be_durable: bool,
    followers: u32,
}

/// One record of a [`LogBuffer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogRecord<'a> {
    /// Its number in the shard's sequence, from 1.
    pub sequence: u64,
    /// Its kind, see [`quorate_store::log`].
    pub kind: u8,
    /// Its payload.
    pub bytes: &'a [u8],
    /// Whether it counts as logged only once it is synced, whatever the log's sync policy is.
    pub must_be_durable: bool,
    /// How many of the next records are one atomic batch with it. They have its durability.
    pub followers: u32,
}

impl<'a> LogRecord<'a> {
    /// The kinds and payloads of its atomic batch. Its followers are the next of `later`.
    pub fn batch(self, later: impl Iterator<Item = LogRecord<'a>>) -> Vec<(u8, [&'a [u8]; 1])> {
        let records = std::iter::once(self).chain(later.take(self.followers as usize));
        records.map(|record| (record.kind, [record.bytes])).collect()
    }
}

impl LogBuffer {
    /// The records, in order.
    pub fn records(&self) -> impl ExactSizeIterator<Item = LogRecord<'_>> {
        (0..self.marks.len()).map(|at| {
            let start = at.checked_sub(1).map_or(0, |before| self.marks[before].end);
            let Mark { end, kind, must_be_durable, followers } = self.marks[at];
            let bytes = &self.bytes[start..end];
            LogRecord { sequence: self.first + at as u64, kind, bytes, must_be_durable, followers }
        })
    }

    /// The sequence number of the last record, if there is one.
    pub fn last_sequence(&self) -> Option<u64> {
        (!self.is_empty()).then(|| self.first + self.marks.len() as u64 - 1)
    }

    /// Whether there is no record.
    pub fn is_empty(&self) -> bool {
        self.marks.is_empty()
    }

    /// The number of records.
    pub fn len(&self) -> usize {
        self.marks.len()
    }

    /// Bytes of all payloads.
    pub fn bytes_len(&self) -> usize {
        self.bytes.len()
    }

    /// Removes the records but keeps the memory.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.marks.clear();
    }

    pub(crate) fn push(&mut self, sequence: u64, kind: u8, encode: impl FnOnce(&mut Vec<u8>)) {
        self.append(sequence, kind, encode);
    }

    pub(crate) fn push_durable(&mut self, sequence: u64, kind: u8, encode: impl FnOnce(&mut Vec<u8>)) {
        self.append(sequence, kind, encode).must_be_durable = true;
    }

    /// Makes the last record count as logged only once it is synced.
    pub(crate) fn require_sync(&mut self) {
        self.marks.last_mut().expect("a record was just appended").must_be_durable = true;
    }

    /// Makes the last record the first of an atomic batch, with so many of the next ones.
    pub(crate) fn begin_batch(&mut self, followers: usize) {
        self.marks.last_mut().expect("a record was just appended").followers = followers as u32;
    }

    fn append(&mut self, sequence: u64, kind: u8, encode: impl FnOnce(&mut Vec<u8>)) -> &mut Mark {
        if self.marks.is_empty() {
            self.first = sequence;
        }
        let expected = self.first + self.marks.len() as u64;
        assert_eq!(sequence, expected, "log records are numbered without gaps");
        encode(&mut self.bytes);
        prefetch_after(&self.bytes[..]);
        self.marks.push(Mark { end: self.bytes.len(), kind, must_be_durable: false, followers: 0 });
        self.marks.last_mut().expect("one was pushed just now")
    }
}

/// A peer that came up or went down, as one shard sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerChange {
    /// The peer.
    pub peer: NodeId,
    /// Why it counts as down; `None`: it is alive.
    pub down: Option<DownReason>,
}

/// Why a peer counts as down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DownReason {
    /// No link to it has come up yet.
    NotConnected,
    /// Nothing was received from it in time.
    Silent,
    /// The last link to it ended.
    LinkLost(LinkLoss),
    /// A dial failed.
    DialFailed(DialFailure),
}

impl fmt::Display for DownReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DownReason::NotConnected => f.write_str("no link to it yet"),
            DownReason::Silent => f.write_str("no message from it in time"),
            DownReason::LinkLost(why) => why.fmt(f),
            DownReason::DialFailed(why) => why.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_keep_their_numbers_and_bytes_and_clearing_keeps_the_sequence_going() {
        let mut log = LogBuffer::default();
        log.push(7, 1, |out| out.extend(b"ab"));
        log.push_durable(8, 2, |out| out.extend(b"c"));
        let seen: Vec<_> =
            log.records().map(|r| (r.sequence, r.kind, r.bytes.to_vec(), r.must_be_durable)).collect();
        assert_eq!(seen, [(7, 1, b"ab".to_vec(), false), (8, 2, b"c".to_vec(), true)]);
        assert_eq!((log.last_sequence(), log.bytes_len(), log.len()), (Some(8), 3, 2));
        log.clear();
        assert_eq!(log.last_sequence(), None);
        log.push(9, 1, |_| ());
        assert_eq!(log.records().next().map(|r| r.sequence), Some(9));
    }

    #[test]
    #[should_panic(expected = "without gaps")]
    fn a_gap_in_the_sequence_stops_the_process_rather_than_acknowledge_the_wrong_write() {
        let mut log = LogBuffer::default();
        log.push(1, 1, |_| ());
        log.push(3, 1, |_| ());
    }
}
