//! One shard of one replica as a watch sees it: the stream of requests to it, and how far its reports have come.

use std::time::Duration;

use quorate_types::{Mono, NodeId, PartitionId, Token, TruncationMark, mutant};
use quorate_wire::{ChangedKeys, ChangesAsk, ChangesRequest, NextPage, Position};

use super::context::{WatchContext, WatchEffect};
use super::moment::Moment;
use super::partitions::{Partitions, Scope};
use super::repeats::Unproven;

/// How much longer than its own wait a request may take.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// The delay after the first failure of a stream. It doubles up to four times.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// After this many failures in a row, the watch goes on without the source if it can.
const FAILURES_TOLERATED: u32 = 3;

/// A source reports the records that it has pulled in each pass over its store, until so many further checkpoints are published.
const PULLS_PUBLISHED_WITHIN: u64 = 2;

/// The stages through which a position passes on its way into the cursor.
#[derive(Clone, Copy, Debug)]
pub(super) struct Positions {
    /// The reports up to here have arrived. The next pass starts here.
    pub(super) reported: Option<Position>,
    /// No gap up to here is open.
    pub(super) vouched: Option<Position>,
    /// What `vouched` was when the last batch of keys ended.
    pub(super) of_batch: Option<Position>,
    /// The reports up to here have become events.
    pub(super) delivered: Option<Position>,
}

impl Positions {
    fn at(position: Option<Position>) -> Positions {
        Positions { reported: position, vouched: position, of_batch: position, delivered: position }
    }
}

/// The partitions for which a source did not vouch, and no other source has done so since.
#[derive(Debug, Default)]
pub(super) struct Gaps {
    pub(super) partitions: Partitions,
    /// When the last of them was reported.
    pub(super) reported: Moment,
}

/// The position of a source's last page, and when that was requested.
#[derive(Clone, Copy, Debug)]
pub(super) struct LastAnswer {
    pub(super) position: Position,
    pub(super) asked_at: Mono,
}

/// A pass of which some pages have arrived.
#[derive(Debug)]
struct Pass {
    /// The number of the request for the first page, and the position of that page.
    request: u64,
    position: Position,
    next: Option<NextPage>,
    covered: Option<Partitions>,
}

#[derive(Clone, Copy, Debug)]
enum State {
    /// It may be asked.
    Idle,
    Asked {
        request: u64,
        at: Mono,
        deadline: Mono,
        may_wait: bool,
        page_bytes: u32,
    },
    Paused {
        until: Mono,
    },
}

/// The requests to a source.
#[derive(Debug)]
struct Stream {
    /// `None` until the first request.
    number: Option<u32>,
    sequence: u64,
    state: State,
    /// The failures since the last answer, those of earlier streams included.
    failures: u32,
    /// The passes that have ended in this stream.
    passes: u64,
}

/// One shard of one replica.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) node: NodeId,
    /// A partition of that shard, by which messages are routed.
    pub(super) partition: PartitionId,
    pub(super) positions: Positions,
    pub(super) gaps: Gaps,
    pub(super) unproven: Unproven,
    /// The partitions that it has had for long. In the others it only [lists](super::repeats) keys. `None`: each key of its next pass
    /// needs an event.
    pub(super) familiar: Option<Partitions>,
    /// The checkpoint from which all its partitions are familiar.
    familiar_from: Option<u64>,
    /// Whether the reads of the opening wait for its pages.
    pub(super) is_opening: bool,
    /// When its last whole pass was requested, and the partitions of that pass.
    pub(super) last_pass: Moment,
    covered: Partitions,
    pub(super) last_answer: Option<LastAnswer>,
    /// The last truncation that it had at its last answer.
    pub(super) mark: Option<TruncationMark>,
    pass: Option<Box<Pass>>,
    stream: Stream,
}

impl Source {
    pub(super) fn new(node: NodeId, partition: PartitionId, position: Option<Position>) -> Source {
        Source {
            node,
            partition,
            positions: Positions::at(position),
            gaps: Gaps::default(),
            unproven: Unproven::default(),
            familiar: None,
            familiar_from: None,
            is_opening: false,
            last_pass: Moment::default(),
            covered: Partitions::default(),
            last_answer: None,
            mark: None,
            pass: None,
            stream: Stream { number: None, sequence: 0, state: State::Idle, failures: 0, passes: 0 },
        }
    }

    /// The token below which its current pass has reported everything.
    pub(super) fn progress(&self) -> Token {
        self.pass.as_ref().and_then(|pass| pass.next.as_ref()).map_or(Token(0), |next| next.token)
    }

    /// The partitions whose changes it has reported without a gap. There are none while it does not answer.
    pub(super) fn current(&self) -> Partitions {
        if self.stream.passes == 0 { Partitions::default() } else { self.sound_among(&self.covered) }
    }

    /// Those of `partitions` in which it needs no other source.
    pub(super) fn sound_among(&self, partitions: &Partitions) -> Partitions {
        partitions.without(&self.gaps.partitions).without(&self.unproven.all())
    }

    /// Those of `partitions` that it has not reported before, as far as that is known.
    pub(super) fn new_among(&self, partitions: &Partitions) -> Partitions {
        let has_unknown_past = self.positions.reported.is_some() && self.last_pass.requests == 0;
        if has_unknown_past { Partitions::default() } else { partitions.without(&self.covered) }
    }

    /// The passes that have ended since its last failure.
    pub(super) fn passes(&self) -> u64 {
        self.stream.passes
    }

    pub(super) fn is_failing(&self) -> bool {
        self.stream.failures >= FAILURES_TOLERATED
    }

    pub(super) fn is_idle(&self) -> bool {
        matches!(self.stream.state, State::Idle)
    }

    pub(super) fn is_within_pass(&self) -> bool {
        self.pass.is_some()
    }

    /// The limit on the page in flight, unless that is the first of its pass.
    pub(super) fn reserved_bytes(&self) -> usize {
        match self.stream.state {
            State::Asked { page_bytes, .. } if self.is_within_pass() => page_bytes as usize,
            _ => 0,
        }
    }

    pub(super) fn has_stream(&self) -> bool {
        self.stream.number.is_some()
    }

    /// The number of the request in flight, if it has this stream and sequence number.
    pub(super) fn awaited(&self, stream: u32, sequence: u64) -> Option<u64> {
        let State::Asked { request, .. } = self.stream.state else { return None };
        ((self.stream.number, self.stream.sequence) == (Some(stream), sequence)).then_some(request)
    }

    pub(super) fn next_timer(&self) -> Option<Mono> {
        match self.stream.state {
            State::Idle => None,
            State::Asked { deadline: at, .. } | State::Paused { until: at } => Some(at),
        }
    }

    /// Ends a pause that is over. Returns whether its request is overdue.
    pub(super) fn on_time(&mut self, now: Mono) -> bool {
        if matches!(self.stream.state, State::Paused { until } if until <= now) {
            self.stream.state = State::Idle;
        }
        matches!(self.stream.state, State::Asked { deadline, .. } if deadline <= now)
    }

    /// Sends `message` as request number `request` of the watch, after setting its sequence number and page.
    pub(super) fn ask(&mut self, cx: &mut WatchContext, request: u64, mut message: ChangesRequest) {
        (message.sequence, message.page) =
            (self.stream.sequence, self.pass.as_ref().and_then(|pass| pass.next.clone()));
        if message.sequence == 0 || message.page.is_some() {
            message.wait_ms = 0;
        }
        let deadline = cx.now.mono + Duration::from_millis(message.wait_ms.into()) + ANSWER_TIMEOUT;
        let (may_wait, page_bytes) = (message.wait_ms > 0, message.bytes_max);
        self.stream.state = State::Asked { request, at: cx.now.mono, deadline, may_wait, page_bytes };
        self.stream.number.get_or_insert(request as u32);
        self.send(cx, ChangesAsk::Next(Box::new(message)));
    }

    /// Has the replica answer the request that waits there.
    pub(super) fn hurry(&mut self, cx: &mut WatchContext) {
        if let State::Asked { may_wait, .. } = &mut self.stream.state
            && std::mem::take(may_wait)
        {
            self.send(cx, ChangesAsk::Hurry);
        }
    }

    pub(super) fn send(&self, cx: &mut WatchContext, ask: ChangesAsk) {
        if let Some(stream) = self.stream.number {
            cx.out.push(WatchEffect::Ask { to: self.node, partition: self.partition, stream, ask });
        }
    }

    /// Whether `page` is from another disk than the earlier pages of its pass.
    pub(super) fn has_changed_disk(&self, page: &ChangedKeys) -> bool {
        self.pass.as_ref().is_some_and(|pass| !pass.position.has_disk_of(page.position))
    }

    /// The request in flight was answered at `position`.
    pub(super) fn on_answered(&mut self, position: Position) {
        let State::Asked { at, .. } = self.stream.state else {
            unreachable!("only awaited answers are taken")
        };
        self.last_answer = Some(LastAnswer { position, asked_at: at });
    }

    /// Takes the answer to `request`. Returns whether that ends the pass.
    pub(super) fn on_page(&mut self, request: u64, page: &ChangedKeys, scope: Scope) -> bool {
        self.stream =
            Stream { sequence: self.stream.sequence + 1, state: State::Idle, failures: 0, ..self.stream };
        self.mark = page.mark;
        let first = Pass { request, position: page.position, next: None, covered: None };
        let mut pass = self.pass.take().map_or(first, |pass| *pass);
        mutant!(watches::PositionOfLastPage => pass.position = page.position);
        if let Some(coverage) = &page.coverage {
            pass.covered
                .get_or_insert_default()
                .add(&scope.set_of(coverage.vouched.iter().chain(&coverage.unvouched)));
        }
        if page.next.is_some() {
            self.pass = Some(Box::new(Pass { next: page.next.clone(), ..pass }));
            return false;
        }
        if let Some(covered) = pass.covered {
            if !covered.without(&self.covered).is_empty() {
                self.familiar_from = Some(page.position.checkpoint + PULLS_PUBLISHED_WITHIN);
            }
            self.covered = covered;
            self.familiar = Some(self.familiar.as_ref().unwrap_or(&self.covered).and(&self.covered));
        }
        if self.familiar_from.take_if(|from| *from <= pass.position.checkpoint).is_some() {
            self.familiar = Some(self.covered.clone());
        }
        self.last_pass = Moment { requests: pass.request, epoch: pass.position.epoch };
        (self.positions.reported, self.is_opening) = (Some(pass.position), false);
        self.stream.passes += 1;
        self.close_gaps(&Partitions::default());
        true
    }

    /// Another source has vouched for `partitions`.
    pub(super) fn close_gaps(&mut self, partitions: &Partitions) {
        self.gaps.partitions = self.gaps.partitions.without(partitions);
        if self.gaps.partitions.is_empty() && self.unproven.all().is_empty() {
            self.positions.vouched = self.positions.reported;
        }
        mutant!(watches::UnvouchedPositionTaken => self.positions.vouched = self.positions.reported);
    }

    /// Ends the stream. After a pause, a new one continues where this one was.
    pub(super) fn fail(&mut self, cx: &mut WatchContext) {
        self.send(cx, ChangesAsk::Close);
        let state = State::Paused { until: cx.now.mono + RETRY_DELAY * (1 << self.stream.failures.min(4)) };
        let failures = self.stream.failures.saturating_add(1);
        self.stream = Stream { number: None, sequence: 0, state, failures, passes: 0 };
    }

    /// Goes back to its position in the cursor, and leaves the opening.
    pub(super) fn rewind(&mut self, cx: &mut WatchContext) {
        self.send(cx, ChangesAsk::Close);
        let (failures, familiar) = (self.stream.failures, self.familiar.take());
        *self = Source::new(self.node, self.partition, self.positions.delivered);
        (self.stream.failures, self.familiar) = (failures, familiar);
    }

    /// It answers again after it has left the opening, so it counts as up. It starts again when the opening is over.
    pub(super) fn on_recovered(&mut self, cx: &mut WatchContext) {
        self.stream.failures = 0;
        self.rewind(cx);
    }
}
