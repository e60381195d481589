//! Runs the batches that senders bring, and commits them.
//!
//! ```text
//! idle ─► reading the journal ─► running ⇄ reading guessed keys ─┬─► committing ─┬─► results leave ─► puts
//!  ▲          ▲ (unless its last commit succeeded)               └─► confirming ─┤   (if nothing could write)
//!  │          └───────────────── another runner has committed ───────────────────┘
//! ```
//!
//! A run is right if the journal has not changed since before it began: then no other runner has committed, so no record has a
//! newer state than the runner has read. Its commit is conditional on that, and a run that only reads finds out by reading the
//! journal again. No result leaves earlier, not even an error, because any result may rest on an outdated state.
//!
//! Invariants:
//! - only committed states are put into records, each with the version that it was committed with;
//! - a write leaves the journal only after a majority has acknowledged exactly its version, or with a flush;
//! - each commit has a timestamp above that of the journal it replaces, so later states have higher versions;
//! - a batch that is answered `NotRun` was never part of a commit that may have succeeded.

mod announcements;
mod inbox;
mod last_journal;
mod listing;
mod puts;
mod reads;
mod run;
mod upkeep;
mod view;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::Environment;
use quorate_types::{KeyspaceId, Mono, NodeId, Now, Refusal, Timestamp, Version, mutant};
use quorate_wire::internal::ResponseBody;
use quorate_wire::{Batch, BatchId, BatchReply, CommandResult, Work, WorkResult};

use self::announcements::Announcements;
use self::inbox::Inbox;
use self::last_journal::LastJournal;
use self::puts::{End, Puts, set_mark};
use self::reads::Reads;
use self::run::{Run, exclusive};
use self::upkeep::Upkeep;
use self::view::View;
use crate::access::{Access, Accessed, failure, stored};
use crate::journal::Batches;

/// Where the answer to a batch goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The node of the sender.
    pub node: NodeId,
    /// The link on which the batch came; `None` if it is of this node.
    pub link: Option<u64>,
}

/// An action for the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunnerEffect {
    /// Carry this out, and then call [`Runner::on_accessed`] with the number.
    Access(u64, Access),
    /// Answer a batch.
    Reply(Caller, BatchId, BatchReply),
    /// Tell the sender on this link, or the local one, that these keys were written.
    Filled(Option<u64>, Vec<Bytes>),
    /// Truncate the keyspace up to this timestamp, unless that was done before.
    Truncate(Timestamp),
}

/// What a runner needs of its node for one call.
pub struct Context<'a> {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The time.
    pub now: Now,
    /// The size of the largest value, and so of the journal.
    pub value_bytes_max: u32,
    /// The size at which a page is split.
    pub page_bytes: usize,
    /// Whether this shard stores any value above 1 MiB, so that reads may return such values too.
    pub has_large_values: bool,
    /// Whether this node is the first live replica of the journal.
    pub is_first: bool,
    /// Why requests that need more room are refused.
    pub shortage: Option<Refusal>,
    /// Runs the scripts.
    pub environment: &'a mut Environment,
    /// Issues a timestamp above the given one. `None`: there will be one after the next sync of the log.
    pub stamp: &'a mut dyn FnMut(Timestamp) -> Result<Option<Timestamp>, Refusal>,
}

impl Context<'_> {
    /// `serial_write_bytes_max`. The rest of the journal is for results.
    fn write_bytes_max(&self) -> usize {
        self.value_bytes_max as usize / 4 * 3
    }
}

/// What a runner has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RunnerCounters {
    /// Commits that succeeded.
    pub commits: u64,
    /// Runs that were discarded because another runner had committed.
    pub conflicts: u64,
    /// Runs that were repeated after a wrong guess.
    pub wrong_guesses: u64,
}

/// Numbers the accesses.
#[derive(Debug, Default)]
struct Tickets(u64);

impl Tickets {
    fn ask(&mut self, access: Access, out: &mut Vec<RunnerEffect>) -> u64 {
        self.0 += 1;
        out.push(RunnerEffect::Access(self.0, access));
        self.0
    }
}

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Idle,
    /// The journal is too full for the next request, until a pass of puts has ended.
    Full,
    /// Reads the journal. If a run waits for that, it only reads, and is right if the journal is unchanged.
    ReadingJournal(u64, Option<Box<Run>>),
    ReadingKeys(Box<Run>),
    Committing(u64, Box<Run>, Batches),
}

/// The runner of one keyspace on one node.
#[derive(Debug, Default)]
pub struct Runner {
    phase: Phase,
    inbox: Inbox,
    journal: LastJournal,
    view: Arc<View>,
    reads: Reads,
    puts: Puts,
    upkeep: Upkeep,
    announcements: Announcements,
    tickets: Tickets,
    /// When scripts have their share of the shard's time again, if a run waits for that.
    resume_at: Option<Mono>,
    counters: RunnerCounters,
}

impl Runner {
    /// A runner that knows nothing yet. Its accesses have other numbers than those of any that was created before `now`.
    pub fn new(now: Mono) -> Runner {
        Runner { tickets: Tickets(now.0), ..Runner::default() }
    }

    /// A batch has arrived. [`Runner::poll`] runs it.
    pub fn on_batch(&mut self, now: Mono, caller: Caller, batch: Batch, out: &mut Vec<RunnerEffect>) {
        if batch.works.is_empty() {
            return self.journal.on_confirmed(caller.node, batch.id);
        }
        self.upkeep.on_request(now);
        self.inbox.push(now, caller, batch, out);
    }

    /// Ends the pause for a backup, if there is one. [`Runner::poll`] must follow.
    pub fn end_pause(&mut self, now: Mono) {
        self.inbox.pause(now, Duration::ZERO);
    }

    /// The access `ticket` has ended. [`Runner::poll`] must follow.
    pub fn on_accessed(&mut self, now: Now, ticket: u64, accessed: Accessed, out: &mut Vec<RunnerEffect>) {
        self.phase = match std::mem::take(&mut self.phase) {
            Phase::ReadingJournal(awaited, run) if awaited == ticket => {
                return self.on_journal(now, accessed.body, run, out);
            }
            Phase::Committing(awaited, run, batches) if awaited == ticket => {
                return self.on_commit(now, accessed.body, *run, batches, out);
            }
            Phase::ReadingKeys(mut run) if self.reads.has(ticket) => {
                let (view, flushed) = (exclusive(&mut self.view), self.journal.times.flushed);
                run.unreadable.extend(self.reads.on_read(now.mono, (ticket, accessed.body), view, flushed));
                Phase::ReadingKeys(run)
            }
            phase => {
                if self.puts.on_put(ticket, accessed, exclusive(&mut self.view)) {
                    self.journal.clean_up_soon(now.mono);
                }
                phase
            }
        };
    }

    /// Does all that can be done without waiting.
    pub fn poll(&mut self, cx: &mut Context, out: &mut Vec<RunnerEffect>) {
        let now = cx.now.mono;
        self.inbox.poll_pause(now, out);
        self.inbox.expire(now, out);
        self.poll_puts(now, out);
        if self.upkeep.is_check_due(now) {
            self.check(cx);
        }
        self.resume_at = None;
        match std::mem::take(&mut self.phase) {
            Phase::Idle => self.begin(cx, out),
            Phase::ReadingKeys(run) => self.continue_reads(cx, run, out),
            phase => self.phase = phase,
        }
        // A commit has just been sent, and the puts of the one before share its sync.
        self.poll_puts(now, out);
    }

    /// When [`Runner::poll`] is due if nothing else happens.
    pub fn next_timer(&self, now: Now) -> Mono {
        let is_idle = matches!(self.phase, Phase::Idle);
        let upkeep = self.upkeep_at(now).filter(|at| is_idle && *at > now.mono);
        let timers = [
            self.inbox.next_timer(),
            self.puts.next_timer(),
            self.reads.next_timer(),
            self.resume_at,
            upkeep,
        ];
        timers.into_iter().flatten().fold(self.upkeep.next_check(), Mono::min)
    }

    /// Whether no batch waits for it.
    pub fn is_idle(&self) -> bool {
        self.inbox.is_empty()
            && matches!(self.phase, Phase::Idle | Phase::ReadingJournal(_, None))
            && self.puts.is_idle()
    }

    /// What it has done since the last call.
    pub fn take_counters(&mut self) -> RunnerCounters {
        std::mem::take(&mut self.counters)
    }

    fn poll_puts(&mut self, now: Mono, out: &mut Vec<RunnerEffect>) {
        let Some(end) = self.puts.poll(now, (&self.view, self.journal.mark()), &mut self.tickets, out) else {
            return;
        };
        if matches!(self.phase, Phase::Full) {
            self.phase = Phase::Idle;
        }
        // Replicas also refuse a put because another runner has gone on, and only the journal shows that.
        if end == End::Failed {
            self.upkeep.read_journal_soon();
        }
    }

    /// What is done once a second.
    fn check(&mut self, cx: &Context) {
        self.announcements.expire(cx.now.mono);
        if cx.is_first {
            self.journal.expire_results(cx.now);
        }
        if self.upkeep.on_check(cx) && matches!(self.phase, Phase::Idle) {
            exclusive(&mut self.view).clear_cache();
        }
    }

    /// When it commits although it has no batch.
    fn upkeep_at(&self, now: Now) -> Option<Mono> {
        let rewrite = self.puts.sealed().map(|_| Mono(0));
        let at = self.upkeep.commit_at(now, rewrite.or(self.journal.cleanup_at()));
        at.filter(|_| self.journal.is_own && !self.inbox.is_pausing())
    }

    fn begin(&mut self, cx: &mut Context, out: &mut Vec<RunnerEffect>) {
        let now = cx.now.mono;
        let needs_upkeep = self.upkeep_at(cx.now).is_some_and(|at| at <= now);
        let has_work = needs_upkeep || self.inbox.ready().next().is_some();
        // A run on a journal that is known to be outdated could only be discarded.
        if self.upkeep.take_journal_read() || has_work && !self.journal.is_current {
            self.phase = Phase::ReadingJournal(self.tickets.ask(Access::ReadJournal, out), None);
            return;
        }
        // This precedes every run, also one after a conflict: the other runner may have committed a copy of the same batch.
        self.inbox.answer_recorded(&self.journal, out);
        if self.inbox.ready().next().is_none() && !needs_upkeep {
            return;
        }
        cx.environment.advance(now);
        if cx.environment.free_at() > now {
            self.resume_at = Some(cx.environment.free_at());
            return;
        }
        // The clock of the last runner may be ahead of this one, and replicas refuse whatever is not above their seal.
        let mut above = self.journal.times.top.max(self.puts.sealed().unwrap_or_default());
        mutant!(serial::VersionNotAboveTop => above = Timestamp(0));
        let commits = needs_upkeep || self.inbox.ready().any(|batch| batch.may_write);
        let stamp = match commits.then(|| (cx.stamp)(above)) {
            Some(Ok(None)) => return,
            Some(Ok(stamp)) => stamp,
            // Without a timestamp nothing can be committed, but the batches that only read can still run.
            Some(Err(why)) => {
                self.upkeep.on_failure(now);
                self.inbox.refuse(&WorkResult::Refused(why), |batch| batch.may_write, out);
                None
            }
            None => None,
        };
        let frees = stamp.is_some() && self.upkeep.is_freeing_due(cx.now) && !self.inbox.begins_with_flush();
        let mut run = Box::new(Run::new(self.inbox.take(), self.journal.times, stamp));
        run.frees = frees;
        if let Some(sealed) = self.puts.sealed().filter(|_| stamp.is_some()) {
            run.rewrite(&self.view, sealed);
        }
        exclusive(&mut self.view).evict();
        self.reads.on_new_run(now);
        self.execute(cx, run, out);
    }

    fn execute(&mut self, cx: &mut Context, mut run: Box<Run>, out: &mut Vec<RunnerEffect>) {
        let guessed = run.execute(cx, &mut self.view);
        if guessed.is_empty() {
            return self.end_run(cx, run, out);
        }
        self.reads.begin(cx.keyspace, guessed);
        self.continue_reads(cx, run, out);
    }

    fn continue_reads(&mut self, cx: &mut Context, mut run: Box<Run>, out: &mut Vec<RunnerEffect>) {
        run.unreadable.extend(self.reads.poll_listing(&mut self.tickets, exclusive(&mut self.view), out));
        let have_ended = self.reads.poll(cx, &mut self.tickets, out);
        if self.reads.is_notice_due(cx.now.mono) {
            // Otherwise the senders would turn to other runners, whose commits would keep this run from ever succeeding.
            out.extend(
                run.batches.iter().chain(self.inbox.iter()).map(|batch| batch.reply(BatchReply::Working)),
            );
        }
        if !have_ended {
            self.phase = Phase::ReadingKeys(run);
            return;
        }
        if run.confirm_guesses(&self.view) {
            return self.end_run(cx, run, out);
        }
        if self.reads.is_large() {
            run.take_no_further_request();
        }
        self.counters.wrong_guesses += 1;
        self.execute(cx, run, out);
    }

    /// All guesses of `run` are confirmed. Finds out whether the journal that it has built on is still the last.
    fn end_run(&mut self, cx: &Context, mut run: Box<Run>, out: &mut Vec<RunnerEffect>) {
        // Without new versions, the writes that fill the journal might never be stored.
        let is_stuck = run.is_stuck() && (self.puts.sealed().is_none() || run.stamp.is_none());
        self.inbox.restore(run.take_unstarted());
        if is_stuck {
            self.puts.begin_now();
            self.phase = Phase::Full;
            return;
        }
        mutant!(serial::ErrorsUnconfirmed if run.has_only_errors() => return self.succeed(cx.now, *run, out));
        run.assert_committable(&self.view);
        if run.stamp.is_none() {
            // Another runner may have acknowledged a write that this run has not seen. Only an unchanged journal rules that out.
            mutant!(serial::ReadsUnconfirmed => return self.succeed(cx.now, *run, out));
            if !run.batches.is_empty() {
                self.phase = Phase::ReadingJournal(self.tickets.ask(Access::ReadJournal, out), Some(run));
            }
            return;
        }
        if run.batches.is_empty() && self.view.uncommitted.is_empty() && self.journal.cleanup_at().is_none() {
            // It has only looked whether anything is due, and nobody depends on the answer.
            return self.succeed(cx.now, *run, out);
        }
        mutant!(serial::MarkBeforeCommit if run.is_flush => out.push(RunnerEffect::Truncate(self.journal.times.top)));
        mutant!(serial::PutBeforeCommit => for (key, state) in self.view.uncommitted.iter() {
            self.tickets.ask(Access::Put(key.clone(), state.clone()), out);
        });
        let (value, batches) = self.journal.next(&run, &self.view, cx.value_bytes_max as usize);
        let ticket = self.tickets.ask(Access::Commit(value, self.journal.version, run.times().flushed), out);
        self.phase = Phase::Committing(ticket, run, batches);
        self.journal.on_commit_sent();
        self.puts.begin_now();
    }

    fn on_journal(
        &mut self,
        now: Now,
        body: ResponseBody,
        run: Option<Box<Run>>,
        out: &mut Vec<RunnerEffect>,
    ) {
        let read = stored(body).and_then(|record| self.journal.on_read(&record, exclusive(&mut self.view)));
        match (read, run) {
            (Ok(false), Some(run)) => self.succeed(now, *run, out),
            (Ok(false), None) => {
                // Nobody has committed since the last read, so the runner that did may be dead.
                self.journal.is_own |= self.upkeep.is_first();
                if self.journal.is_own && !self.view.unstored.is_empty() {
                    self.puts.begin_now();
                }
            }
            // The run may have read outdated states. None of its results has left, so it can simply run again.
            (Ok(true), run) => {
                self.counters.conflicts += u64::from(run.is_some());
                self.inbox.restore(run.map(|run| run.batches).unwrap_or_default());
                self.upkeep.on_other_journal();
            }
            (Err(why), run) => {
                self.inbox.restore(run.map(|run| run.batches).unwrap_or_default());
                self.inbox.refuse(&why, |_| true, out);
                self.upkeep.on_failure(now.mono);
            }
        }
        out.push(RunnerEffect::Truncate(self.journal.mark()));
    }

    fn on_commit(
        &mut self,
        now: Now,
        body: ResponseBody,
        run: Run,
        batches: Batches,
        out: &mut Vec<RunnerEffect>,
    ) {
        let why = match body {
            ResponseBody::Changed(changed) if changed.is_written => {
                return self.on_committed(now, run, batches, changed.version, out);
            }
            ResponseBody::Changed(changed) if changed.results == [CommandResult::Unmet] => None,
            ResponseBody::Changed(_) => Some(WorkResult::Refused(Refusal::Unsupported {
                what: "a commit above value_bytes_max, which was lowered while the journal was large; raise it again".into(),
            })),
            other => Some(failure(other)),
        };
        // After any failure, the journal may be this commit, the one before it or that of another runner.
        self.journal.is_current = false;
        self.journal.clean_up_soon(now.mono);
        self.counters.conflicts += u64::from(why.is_none());
        // Batches that only read can still succeed. So can all after a conflict, which proves that nothing was committed.
        let (failed, repeated): (Vec<_>, _) =
            run.batches.into_iter().partition(|batch| batch.may_write && why.is_some());
        self.inbox.restore(repeated);
        if let Some(why) = why {
            // A commit that may have succeeded must not be called `NotRun`: its sender would tell clients that nothing was written.
            let reply =
                if why == WorkResult::Unknown { BatchReply::Unknown } else { BatchReply::NotRun(why) };
            out.extend(failed.iter().map(|batch| batch.reply(reply.clone())));
            self.upkeep.on_failure(now.mono);
        }
    }

    fn on_committed(
        &mut self,
        now: Now,
        run: Run,
        batches: Batches,
        version: Option<Version>,
        out: &mut Vec<RunnerEffect>,
    ) {
        self.counters.commits += 1;
        self.journal.on_committed(run.times(), batches, version);
        // Records are truncated and written only from here on, so a commit that fails leaves no trace in them.
        if run.is_flush {
            *exclusive(&mut self.view) = View::default();
            out.push(RunnerEffect::Truncate(self.journal.mark()));
        }
        exclusive(&mut self.view).commit();
        if !self.view.unstored.is_empty() {
            self.puts.begin_soon(now.mono);
        }
        self.succeed(now, run, out);
    }

    /// `run` is known to be right, so its results may leave.
    fn succeed(&mut self, now: Now, run: Run, out: &mut Vec<RunnerEffect>) {
        self.upkeep.on_run(now.mono, &run);
        if let Some(sealed) = run.rewritten_through() {
            self.puts.on_rewritten(sealed);
        }
        let announcements = self.announcements.on_run(now.mono, &run);
        for (batch, mut results) in run.into_results() {
            set_mark(&mut results, self.journal.mark());
            for work in &batch.works {
                match *work {
                    Work::Pause(ms) => self.inbox.pause(now.mono, Duration::from_millis(ms.into())),
                    // The senders hold back the requests.
                    Work::Settle(Some(ms)) => self.upkeep.pause(now.mono + Duration::from_millis(ms.into())),
                    _ => {}
                }
            }
            assert!(!results.is_empty(), "batch {:?} has not started, and must stay in the inbox", batch.id);
            // Scans and backups read the records, which lack the writes that are only in the journal.
            let mut waits = batch.settles() && !self.view.unstored.is_empty();
            mutant!(serial::SettledEarly => waits = false);
            if waits {
                self.puts.hold(batch, results);
            } else {
                out.push(batch.reply(BatchReply::Ran(results)));
            }
        }
        out.extend(announcements);
    }
}
