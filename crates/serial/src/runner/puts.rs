//! Puts the writes of the journal into their records, one pass at a time.
//!
//! A pass sends the newest state of each key that the journal had when it began. So a busy key is put once for several commits,
//! and the end of a pass shows that all earlier writes are stored. A pass that nobody waits for leaves out the keys which the
//! commit under way writes again, such as the last page of a busy queue.
//!
//! A pass usually shares the sync of the next commit, which therefore repeats its writes. If those are large, the commit waits for the
//! pass instead. That is as safe as any delay of a commit, since the commit is conditional.

use std::time::Duration;

use bytes::Bytes;
use quorate_types::{Mono, Timestamp, Version, WriteOutcome, mutant, rarely};
use quorate_wire::{BatchReply, ResponseBody, WorkResult};

use super::RunnerEffect;
use super::host::Tickets;
use super::inbox::Arrived;
use super::view::{States, View};
use crate::access::{Access, Accessed, failure};

const CONCURRENT_MAX: usize = 1_024;
/// A pass waits this long for the next commit, so that the two share a sync.
const DELAY: Duration = Duration::from_millis(20);
/// How many passes in a row may leave out keys. Watches see only what is put.
const SKIPS_MAX: u32 = 16;
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// Repeating fewer bytes in a commit costs less than a sync for their puts alone.
const AWAITED_BYTES_MIN: usize = 64 << 10;
/// How long a commit may wait for each byte that it would repeat. With slower syncs or long links, repeating is faster.
const WAIT_PER_BYTE: Duration = Duration::from_nanos(20);

/// A batch with its results, which wait for the end of a pass.
type Held = (Arrived, Vec<WorkResult>);

/// How a pass has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Succeeded,
    Failed,
}

/// The put of one key.
#[derive(Debug)]
struct Put {
    key: Bytes,
    /// The version that was sent.
    version: Option<Version>,
    is_under_way: bool,
}

#[derive(Debug)]
struct Pass {
    /// When it began, unless it has no keys.
    began: Option<Mono>,
    /// They have consecutive tickets, so that an answer finds its put without a search.
    puts: Vec<Put>,
    first_ticket: u64,
    /// The position of the first put that is yet to be sent.
    next: usize,
    under_way: usize,
    failure: Option<WorkResult>,
    held: Vec<Held>,
}

#[derive(Debug, Default)]
pub(super) struct Puts {
    pass: Option<Pass>,
    /// When the next pass begins.
    due: Option<Mono>,
    /// How many further passes may leave out keys.
    skips_left: u32,
    /// No pass begins earlier, because the last one has failed.
    retry_at: Mono,
    /// How long the last pass with keys has taken; for ever if it has failed.
    last_took: Duration,
    held: Vec<Held>,
    /// A put up to this timestamp has failed, and may be below a seal.
    sealed: Option<Timestamp>,
}

impl Puts {
    /// The journal has new writes.
    pub(super) fn begin_soon(&mut self, now: Mono) {
        self.due.get_or_insert(now + DELAY);
    }

    /// A commit has been sent, whose sync the puts can share, or it waits for them.
    pub(super) fn begin_with_commit(&mut self) {
        self.due = Some(Mono(0));
    }

    /// Until when the commit of the current run should wait for puts, if at all.
    pub(super) fn awaited_until(&self, now: Mono, view: &View) -> Option<Mono> {
        if rarely!("serial.commit_waits") {
            return Some(now + WAIT_PER_BYTE * AWAITED_BYTES_MIN as u32);
        }
        let bytes = (view.unstored.bytes() >= AWAITED_BYTES_MIN).then(|| view.repeated_bytes())?;
        let wait = WAIT_PER_BYTE * bytes as u32;
        // The time counts from the start of the pass, so that one which hangs does not delay each further commit.
        let until = self.pass.as_ref().and_then(|pass| pass.began).unwrap_or(now) + wait;
        (bytes >= AWAITED_BYTES_MIN && self.last_took <= wait && now < until).then_some(until)
    }

    /// Something waits until all writes are stored.
    pub(super) fn begin_now(&mut self) {
        (self.due, self.skips_left) = (Some(Mono(0)), 0);
    }

    /// Answers `batch` when all writes that are committed now are stored.
    pub(super) fn hold(&mut self, batch: Arrived, results: Vec<WorkResult>) {
        self.held.push((batch, results));
        self.begin_now();
    }

    pub(super) fn next_timer(&self) -> Option<Mono> {
        self.due.filter(|_| self.pass.is_none()).map(|due| due.max(self.retry_at))
    }

    /// Whether a batch waits for the end of a pass.
    pub(super) fn holds_batches(&self) -> bool {
        !self.held.is_empty() || self.pass.as_ref().is_some_and(|pass| !pass.held.is_empty())
    }

    pub(super) fn is_idle(&self) -> bool {
        self.pass.is_none() && self.held.is_empty()
    }

    /// Writes up to this timestamp need a new version.
    pub(super) fn sealed(&self) -> Option<Timestamp> {
        mutant!(serial::RefusedPutNotRewritten => return None);
        self.sealed
    }

    /// A commit has given new versions to the writes up to `sealed`.
    pub(super) fn on_rewritten(&mut self, sealed: Timestamp) {
        self.sealed.take_if(|it| *it <= sealed);
    }

    /// `mark` is that of the last flush, and `committing` has the writes of the commit under way.
    pub(super) fn poll(
        &mut self,
        now: Mono,
        (view, mark, committing): (&View, Timestamp, Option<&States>),
        tickets: &mut Tickets,
        out: &mut Vec<RunnerEffect>,
    ) -> Option<End> {
        if self.next_timer().is_some_and(|due| due <= now) {
            assert!(
                self.held.is_empty() || self.skips_left == 0,
                "a pass that a batch waits for leaves out keys"
            );
            let skipped = committing.filter(|_| self.skips_left > 0);
            self.skips_left = if skipped.is_some() { self.skips_left - 1 } else { SKIPS_MAX };
            let mut puts = Vec::with_capacity(view.unstored.iter().len());
            let unsent = |(key, _): (&Bytes, _)| Put { key: key.clone(), version: None, is_under_way: false };
            puts.extend(view.unstored.except(skipped).map(unsent));
            out.reserve(puts.len().min(CONCURRENT_MAX));
            let (began, first_ticket) = ((!puts.is_empty()).then_some(now), tickets.reserve(puts.len()));
            let held = std::mem::take(&mut self.held);
            self.pass = Some(Pass { began, puts, first_ticket, next: 0, under_way: 0, failure: None, held });
            self.due = None;
        }
        let pass = self.pass.as_mut()?;
        while pass.under_way < CONCURRENT_MAX
            && let Some(put) = pass.puts.get_mut(pass.next)
        {
            // A key that has left the journal meanwhile is stored or flushed.
            if let Some(state) = view.unstored_state(&put.key) {
                let access = Access::Put(put.key.clone(), state.clone());
                out.push(RunnerEffect::Access(pass.first_ticket + pass.next as u64, access));
                (put.version, put.is_under_way) = (state.version, true);
                pass.under_way += 1;
            }
            pass.next += 1;
        }
        let Pass { began, puts, next, failure, held, .. } = self.pass.take_if(|pass| pass.under_way == 0)?;
        assert!(next == puts.len(), "a pass ends before {} of its keys were put", puts.len() - next);
        for (batch, mut results) in held {
            // A flush during the pass has kept some of its writes from being put.
            set_mark(&mut results, mark);
            out.push(batch.reply(failure.clone().map_or(BatchReply::Ran(results), BatchReply::NotRun)));
        }
        if failure.is_none() {
            self.last_took = began.map_or(self.last_took, |began| now.since(began));
            return Some(End::Succeeded);
        }
        (self.retry_at, self.last_took) = (now + RETRY_AFTER, Duration::MAX);
        Some(End::Failed)
    }

    /// Returns whether a write has left the journal.
    pub(super) fn on_put(&mut self, ticket: u64, accessed: Accessed, view: &mut View) -> bool {
        let Some(pass) = &mut self.pass else { return false };
        let at = ticket.checked_sub(pass.first_ticket).and_then(|at| usize::try_from(at).ok());
        let Some(put) = at.and_then(|at| pass.puts.get_mut(at)).filter(|put| put.is_under_way) else {
            return false;
        };
        let (key, version) = (std::mem::take(&mut put.key), put.version);
        put.is_under_way = false;
        pass.under_way -= 1;
        pass.failure = Some(match accessed.body {
            ResponseBody::Write(WriteOutcome::Written { .. }) => return view.on_stored(&key, version),
            ResponseBody::Write(WriteOutcome::Indeterminate { acked, required, .. }) => {
                WorkResult::Unavailable { required, alive: acked }
            }
            other => failure(other),
        });
        // Replicas refuse such a put for good, so repeating it would keep the write in the journal for ever.
        if version.is_some_and(|version| version.timestamp <= accessed.sealed) {
            self.sealed = self.sealed.max(Some(accessed.sealed));
        }
        false
    }
}

/// Tells the senders of flushes and scans up to which timestamp they may truncate the records.
pub(super) fn set_mark(results: &mut [WorkResult], mark: Timestamp) {
    for result in results {
        if let WorkResult::Settled { flushed, .. } | WorkResult::SettledAt { flushed, .. } = result {
            *flushed = mark;
        }
    }
}
