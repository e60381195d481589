//! Runs the batches that senders bring, and commits them.
//!
//! ```text
//! idle ─► reading the journal ─► running ⇄ reading guessed keys ─┬─► committing ─┬─► results leave ─► puts
//!  ▲          ▲ (unless its last commit succeeded)               └─► confirming ─┤   (if nothing was written)
//!  │          └───────────────── another runner has committed ───────────────────┘
//! ```
//!
//! A run is right if the journal has not changed since before it began: then no other runner has committed, so no record has a
//! newer state than the runner has read. Its commit is conditional on that, and a run that only reads finds out by reading the
//! journal again. No result leaves earlier, not even an error, because any result may rest on an outdated state.
//!
//! A request that is too large for such a run gets one of its own ([`step`]), which may be committed in [`parts`].
//!
//! Invariants:
//! - only committed states are put into records, each with the version that it was committed with;
//! - a write leaves the journal only after a majority has acknowledged exactly its version, or with a flush;
//! - each commit has a timestamp above that of the journal it replaces, so later states have higher versions;
//! - a run judges every expiry by its own time, whether the key comes from the cache, the own store, a read or a scan;
//! - a batch that is answered `NotRun` was never part of a commit that may have succeeded.

mod announcements;
mod cache;
mod candidates;
mod ending;
mod eviction;
mod expiry_scan;
mod flush;
mod freeing;
mod host;
mod inbox;
mod kept;
mod key_map;
mod key_scan;
mod lacking;
mod last_journal;
mod listing;
mod loan;
mod own_store;
mod parts;
mod puts;
mod reads;
mod room;
mod run;
mod size;
mod step;
mod upkeep;
mod view;

use std::sync::Arc;
use std::time::Duration;

use quorate_commands::{Allowance, Size};
use quorate_types::{Mono, Now, Refusal, Timestamp, mutant};
use quorate_wire::{Batch, WorkResult};

use self::announcements::Announcements;
use self::cache::Cache;
use self::eviction::Eviction;
pub use self::eviction::Fullness;
use self::expiry_scan::ExpiryScan;
use self::flush::FlushStep;
use self::freeing::Freeing;
use self::host::Tickets;
pub use self::host::{Caller, Context, RunnerCounters, RunnerEffect};
use self::inbox::{ADVANCING, Arrived, Inbox};
use self::last_journal::LastJournal;
use self::loan::Loan;
pub use self::own_store::OwnStore;
use self::parts::{PartChange, Staging};
use self::puts::{End, Puts};
use self::reads::{Reads, Wanted};
use self::run::{Purpose, Run};
pub use self::step::{Attempt, Execution};
use self::upkeep::Upkeep;
use self::view::{View, exclusive};
use crate::access::{Access, Accessed};

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Idle,
    /// The next run waits until this time, at which scripts have their share of the shard's time again.
    Resting(Mono),
    /// The journal is too full for the next request, until a pass of puts has ended.
    Full,
    /// Reads the journal. If a run waits for that, it only reads, and is right if the journal is unchanged.
    ReadingJournal(u64, Option<Box<Run>>),
    ReadingKeys(Box<Run>),
    /// Another thread has the view, so the answers to puts are kept until it has ended.
    Executing(u64, Box<Run>, Vec<(u64, Accessed)>),
    Executed(Box<Run>, Box<Attempt>),
    Flushing(FlushStep, Box<Run>),
    /// The commit waits for the puts of earlier writes, at most until this time.
    Storing(Mono, Box<Run>),
    Committing(u64, Box<Run>),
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
    expiry_scan: ExpiryScan,
    eviction: Eviction,
    announcements: Announcements,
    loan: Loan,
    staging: Option<Staging>,
    tickets: Tickets,
    counters: RunnerCounters,
}

impl Runner {
    /// A runner that knows nothing yet. Its accesses have other numbers than those of any that was created before `now`.
    pub fn new(now: Mono) -> Runner {
        Runner { tickets: Tickets(now.0), ..Runner::default() }
    }

    /// The same runner for a keyspace that was ordinary before, if no record from that time has a timestamp above `top`.
    #[must_use]
    pub fn converted_at(mut self, top: Option<Timestamp>) -> Runner {
        self.journal.converted_at = top;
        self
    }

    /// A batch has arrived. [`Runner::poll`] runs it.
    pub fn on_batch(&mut self, now: Mono, caller: Caller, batch: Batch, out: &mut Vec<RunnerEffect>) {
        if batch.works.is_empty() {
            return self.journal.on_confirmed(caller.node, batch.id);
        }
        self.upkeep.on_request(now);
        // A copy of a large run would run again, or be answered from a journal that lacks its result.
        if let Some(large) =
            self.started().find(|it| it.is_large && it.id == batch.id && it.caller.node == caller.node)
        {
            large.caller = caller;
            return;
        }
        self.inbox.push(now, caller, batch, out);
    }

    /// Ends the pause for a backup, if there is one. [`Runner::poll`] must follow.
    pub fn end_pause(&mut self, now: Mono) {
        self.inbox.pause(now, Duration::ZERO);
    }

    /// The access `ticket` has ended. [`Runner::poll`] must follow.
    pub fn on_accessed(&mut self, now: Now, ticket: u64, accessed: Accessed, out: &mut Vec<RunnerEffect>) {
        if let Some(scan) = self.expiry_scan.scan_of(ticket) {
            return scan.on_page(ticket, accessed.body);
        } else if self.eviction.has(ticket) {
            return self.eviction.on_page(now.mono, ticket, accessed);
        }
        self.phase = match std::mem::take(&mut self.phase) {
            Phase::ReadingJournal(awaited, run) if awaited == ticket => {
                return self.on_journal(now, accessed.body, run, out);
            }
            Phase::Committing(awaited, run) if awaited == ticket => {
                return self.on_commit(now, accessed.body, *run, out);
            }
            Phase::ReadingKeys(mut run) if self.reads.has(ticket) => {
                if accessed.has_found() {
                    self.inbox.progress = now.mono;
                }
                let (view, flushed) = (exclusive(&mut self.view), self.journal.header.times.flushed);
                run.unreadable.extend(self.reads.on_read(now, (ticket, accessed), view, flushed));
                Phase::ReadingKeys(run)
            }
            Phase::Executing(awaited, run, mut kept) => {
                kept.push((ticket, accessed));
                Phase::Executing(awaited, run, kept)
            }
            phase => {
                if self.puts.on_put(ticket, accessed, exclusive(&mut self.view)) {
                    self.inbox.progress = now.mono;
                    self.journal.clean_up_soon(now.mono);
                }
                phase
            }
        };
    }

    /// Replicas have answered the commit `ticket`, and it waits `until` its next attempt. [`Runner::poll`] must follow.
    pub fn on_back_off(&mut self, ticket: u64, until: Mono) {
        if matches!(self.phase, Phase::Committing(awaited, _) if awaited == ticket) {
            self.inbox.progress = until;
        }
    }

    /// The node lends the allowance for a large run, as it was asked to. [`Runner::poll`] must follow.
    pub fn on_lent(&mut self, bytes: usize, time_max: Duration) {
        self.loan.on_lent(Allowance { bytes, time_max, time_used: Duration::ZERO });
    }

    /// The execution `ticket` has ended. [`Runner::poll`] must follow.
    pub fn on_executed(&mut self, ticket: u64, attempt: Attempt) {
        self.phase = match std::mem::take(&mut self.phase) {
            Phase::Executing(awaited, run, kept) if awaited == ticket => {
                for (ticket, accessed) in kept {
                    if self.puts.on_put(ticket, accessed, exclusive(&mut self.view)) {
                        self.journal.clean_up_soon(Mono(0));
                    }
                }
                Phase::Executed(run, Box::new(attempt))
            }
            // It is that of a keyspace which was dropped.
            phase => phase,
        };
    }

    /// Does all that can be done without waiting.
    pub fn poll(&mut self, cx: &mut Context, out: &mut Vec<RunnerEffect>) {
        let now = cx.now.mono;
        self.notify(now, out);
        self.announcements.poll(now, out);
        self.poll_puts(now, out);
        if self.upkeep.is_check_due(now) {
            self.check(cx);
        }
        if self.expiry_scan.poll(cx, (&self.journal, &self.view), &mut self.tickets, out) {
            self.upkeep.free_soon();
        }
        if self.eviction.poll(cx, (&self.journal, &self.view), &mut self.tickets, out) {
            self.upkeep.free_soon();
        }
        match std::mem::take(&mut self.phase) {
            Phase::Idle | Phase::Resting(_) => self.begin(cx, out),
            Phase::ReadingKeys(run) => self.continue_reads(cx, run, out),
            Phase::Flushing(step, run) => self.continue_flush(cx, step, run, out),
            Phase::Storing(_, run) => self.confirm_after_puts(cx, run, out),
            Phase::Executed(mut run, attempt) => {
                self.inbox.progress = now;
                let wanted = run.on_executed(cx, *attempt);
                self.read(cx, run, wanted, out);
            }
            phase => self.phase = phase,
        }
        self.poll_loan(out);
        // A commit has just been sent, and the puts of the one before share its sync.
        self.poll_puts(now, out);
    }

    /// When [`Runner::poll`] is due if nothing else happens.
    pub fn next_timer(&self, now: Now) -> Mono {
        let (begin_at, run) = match &self.phase {
            Phase::Idle => (self.upkeep_at(now).filter(|at| *at > now.mono), None),
            Phase::Resting(until) => (Some(*until), None),
            Phase::Full | Phase::ReadingJournal(_, None) => (None, None),
            Phase::Flushing(FlushStep::Puts { until, .. }, run) | Phase::Storing(until, run) => {
                (Some(*until), Some(run))
            }
            Phase::ReadingJournal(_, Some(run))
            | Phase::ReadingKeys(run)
            | Phase::Executing(_, run, _)
            | Phase::Executed(run, _)
            | Phase::Flushing(_, run)
            | Phase::Committing(_, run) => (None, Some(run)),
        };
        let started = run.iter().flat_map(|run| &run.batches).chain(self.staging.iter().map(|it| &it.batch));
        let notices = started.filter_map(|batch| batch.notice_at(self.inbox.progress));
        let timers = [
            self.inbox.next_timer(),
            self.puts.next_timer(),
            self.reads.next_timer(),
            self.announcements.next_timer(),
            self.eviction.next_timer(now.mono),
            begin_at,
        ];
        timers.into_iter().flatten().chain(notices).fold(self.upkeep.next_check(), Mono::min)
    }

    /// Whether no batch waits for it.
    pub fn is_idle(&self) -> bool {
        self.inbox.is_empty()
            && self.staging.is_none()
            && matches!(self.phase, Phase::Idle | Phase::Resting(_) | Phase::ReadingJournal(_, None))
            && self.puts.is_idle()
    }

    /// The size of a keyspace that evicts, if it has no key that may be evicted. Its quotas must then refuse writes.
    pub fn size_without_candidates(&self) -> Option<Size> {
        self.eviction.size_without_candidates()
    }

    /// Whether too little may be evicted to keep the keyspace away from its quotas.
    pub fn has_too_little_to_evict(&self) -> bool {
        self.eviction.has_too_little()
    }

    /// What it has done since the last call.
    pub fn take_counters(&mut self) -> RunnerCounters {
        std::mem::take(&mut self.counters)
    }

    /// The batches of the current run and of the staged one.
    fn started(&mut self) -> impl Iterator<Item = &mut Arrived> {
        let running = match &mut self.phase {
            Phase::ReadingJournal(_, Some(run))
            | Phase::ReadingKeys(run)
            | Phase::Executing(_, run, _)
            | Phase::Executed(run, _)
            | Phase::Flushing(_, run)
            | Phase::Storing(_, run)
            | Phase::Committing(_, run) => &mut run.batches[..],
            _ => &mut [],
        };
        running.iter_mut().chain(self.staging.iter_mut().map(|staging| &mut staging.batch))
    }

    /// Tells the senders of all batches here to go on waiting, if it has advanced.
    fn notify(&mut self, now: Mono, out: &mut Vec<RunnerEffect>) {
        mutant!(backlog::WorkingWithoutProgress => self.inbox.progress = ADVANCING);
        let progress = self.inbox.progress;
        self.started().for_each(|batch| batch.notify(now, progress, out));
        // While its puts fail, a staged run would hold up all requests, and keep the allowance from other keyspaces.
        if matches!(self.phase, Phase::Full)
            && self.staging.as_ref().is_some_and(|it| it.batch.deadline <= now)
        {
            self.end_staging();
            self.phase = Phase::Idle;
        }
        self.inbox.poll(now, out);
    }

    fn poll_puts(&mut self, now: Mono, out: &mut Vec<RunnerEffect>) {
        let committing = matches!(self.phase, Phase::Storing(..) | Phase::Committing(..))
            .then_some(&self.view.uncommitted);
        let Some(end) =
            self.puts.poll(now, (&self.view, self.journal.mark(), committing), &mut self.tickets, out)
        else {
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

    /// Asks for the allowance while a batch needs it.
    fn poll_loan(&mut self, out: &mut Vec<RunnerEffect>) {
        if self.inbox.large().is_some() {
            self.loan.ask(out);
        } else if self.loan.lent().is_some() {
            self.loan.release(out);
        }
        self.inbox.awaits_loan = self.loan == Loan::Asked;
    }

    /// What is done once a second.
    fn check(&mut self, cx: &Context) {
        self.announcements.expire(cx.now.mono);
        if cx.is_first {
            self.journal.expire_results(cx.now);
        }
        let is_unused = self.upkeep.on_check(cx);
        if matches!(self.phase, Phase::Idle) {
            exclusive(&mut self.view).evict(cx.cache_bytes_max, cx.cached_write_bytes_min());
            if is_unused {
                exclusive(&mut self.view).cache = Cache::default();
            }
            // So it begins a takeover by reading, and loses a commit only to a runner that is alive.
            self.journal.is_current &= !self.upkeep.is_standing_by(cx.now.mono);
        }
    }

    /// When it commits although no batch may run.
    fn upkeep_at(&self, now: Now) -> Option<Mono> {
        if self.has_parts() {
            // Parts ignore a pause, since its backup waits for them.
            let is_its_task = self.staging.is_some() || self.journal.is_own || !self.inbox.is_empty();
            return is_its_task.then(|| self.upkeep.retry_at());
        }
        let rewrite = self.puts.sealed().map(|_| Mono(0));
        let at = self.upkeep.commit_at(now, rewrite.or(self.journal.cleanup_at()));
        at.filter(|_| self.journal.is_own && !self.inbox.is_pausing())
    }

    /// Whether parts must be staged, applied or deleted before any request can run.
    fn has_parts(&self) -> bool {
        let is_decided = self.journal.header.parts.is_decided;
        mutant!(backlog::RequestBetweenParts if is_decided && self.inbox.ready().any(|it| !it.settles()) => return false);
        mutant!(backlog::BackupBetweenParts if is_decided && self.inbox.ready().any(Arrived::settles) => return false);
        self.staging.is_some() || self.journal.header.has_parts()
    }

    fn begin(&mut self, cx: &mut Context, out: &mut Vec<RunnerEffect>) {
        let now = cx.now.mono;
        exclusive(&mut self.view).evict(cx.cache_bytes_max, cx.cached_write_bytes_min());
        if self.loan == Loan::InUse && self.staging.is_none() {
            self.loan.release(out);
            mutant!(backlog::AllowanceLeaks if !self.journal.is_current || !self.journal.is_own => drop(out.pop()));
        }
        // Two runners would go on discarding each other's work, so the one that is not first gives way.
        if self.upkeep.take_conflict() && !cx.is_first {
            self.inbox.hand_back(out);
        }
        let needs_upkeep = self.upkeep_at(cx.now).is_some_and(|at| at <= now);
        let has_work = needs_upkeep || !self.has_parts() && self.purpose_of_batches().is_some();
        // A run on a journal that is known to be outdated could only be discarded.
        if self.upkeep.take_journal_read() || has_work && !self.journal.is_current {
            self.phase = Phase::ReadingJournal(self.tickets.ask(Access::ReadJournal, out), None);
            return;
        }
        // This precedes every run, also one after a conflict: the other runner may have committed a copy of the same batch.
        self.inbox.answer_recorded(&self.journal, out);
        let purpose = if self.has_parts() {
            let found = || PartChange::of_found(self.journal.header.parts, cx.part_bytes());
            let change = || self.staging.as_ref().map_or_else(found, |staging| staging.next(cx.part_bytes()));
            needs_upkeep.then(|| Purpose::Parts(change()))
        } else {
            self.purpose_of_batches().or(needs_upkeep.then_some(Purpose::Requests))
        };
        let Some(purpose) = purpose else { return };
        cx.environment.advance(now);
        if cx.environment.free_at() > now {
            self.phase = Phase::Resting(cx.environment.free_at());
            return;
        }
        let commits = match purpose {
            Purpose::Large(_) => self.inbox.large().is_some_and(|batch| batch.may_write),
            _ => needs_upkeep || self.inbox.ready().any(|batch| batch.may_write),
        };
        match commits.then(|| self.stamp(cx)).transpose() {
            Ok(Some(None)) => {}
            Ok(stamp) => self.start(cx, purpose, stamp.flatten(), out),
            // Without a timestamp nothing can be committed, but the batches that only read can still run, unless parts remain.
            Err(why) => {
                let (why, has_parts) = (WorkResult::Refused(why), self.has_parts());
                self.upkeep.on_failure(now);
                self.end_staging();
                self.inbox.refuse(&why, |batch| batch.may_write || has_parts, out);
                if purpose == Purpose::Requests {
                    self.start(cx, purpose, None, out);
                } else {
                    self.phase = Phase::Resting(now);
                }
            }
        }
    }

    /// The kind of run for which a batch is ready.
    fn purpose_of_batches(&self) -> Option<Purpose> {
        match self.loan.lent().filter(|_| self.inbox.large().is_some()) {
            // No pass of puts can end during an execution.
            Some(allowance) => (!self.puts.holds_batches()).then_some(Purpose::Large(allowance)),
            None => self.inbox.ready().next().map(|_| Purpose::Requests),
        }
    }

    /// The timestamp of the next commit, or `None` until the log is synced.
    fn stamp(&self, cx: &mut Context) -> Result<Option<Timestamp>, Refusal> {
        // The clock of the last runner may be ahead of this one, and replicas refuse whatever is not above their seal.
        let others = [self.puts.sealed(), self.staging.as_ref().map(|staging| staging.newest_page)];
        let mut above = others.into_iter().flatten().fold(self.journal.header.times.top, Timestamp::max);
        mutant!(serial::VersionNotAboveTop => above = Timestamp(0));
        (cx.stamp)(above)
    }

    fn start(
        &mut self,
        cx: &mut Context,
        mut purpose: Purpose,
        stamp: Option<Timestamp>,
        out: &mut Vec<RunnerEffect>,
    ) {
        let batches = match purpose {
            Purpose::Parts(_) => Vec::new(),
            Purpose::Large(_) => {
                self.loan = Loan::InUse;
                self.counters.large_runs += 1;
                self.inbox.take_large()
            }
            _ => {
                let is_deferred = self.inbox.begins_with_flush()
                    || self.upkeep.owes_requests_a_run() && self.inbox.ready().next().is_some();
                if stamp.is_some() && self.upkeep.is_freeing_due(cx.now) && !is_deferred {
                    let (found, offer) = (self.expiry_scan.found(), self.eviction.offer());
                    purpose = Purpose::Freeing(Freeing { found, offer, ..Freeing::default() });
                }
                self.inbox.take()
            }
        };
        let mut run = Box::new(Run::new(cx, purpose, batches, self.journal.header, stamp));
        // A large run was admitted by the small one before it.
        run.result_of_growth = self.eviction.result_of_growth(cx).filter(|_| run.allowance().is_none());
        if let Some(sealed) = self.puts.sealed().filter(|_| stamp.is_some() && run.allowance().is_none()) {
            run.rewrite(&self.view, sealed);
        }
        self.reads.is_keys_command = listing::exempt_keys_command(&mut run);
        self.reads.on_new_run(cx, run.allowance());
        let view = exclusive(&mut self.view);
        view.set_hash_seed(cx.hash_seed);
        view.is_protected = cx.is_protected;
        view.own.small_bytes_max = cx.page_bytes;
        self.execute(cx, run, out);
    }

    fn execute(&mut self, cx: &mut Context, mut run: Box<Run>, out: &mut Vec<RunnerEffect>) {
        if run.allowance().is_some() {
            let ticket = self.tickets.execute(run.execution(cx, &mut self.view), out);
            (self.phase, self.inbox.progress) = (Phase::Executing(ticket, run, Vec::new()), ADVANCING);
            return;
        }
        let flushed = self.journal.header.times.flushed;
        exclusive(&mut self.view).own.store = cx.own_store.map(|store| (Arc::clone(store), flushed));
        let wanted = run.execute(cx, &mut self.view);
        exclusive(&mut self.view).own.store = None;
        self.read(cx, run, wanted, out);
    }

    fn read(&mut self, cx: &mut Context, run: Box<Run>, wanted: Wanted, out: &mut Vec<RunnerEffect>) {
        if wanted.guessed.is_empty() {
            return self.end_run(cx, run, out);
        }
        self.reads.begin(cx.keyspace, wanted);
        self.continue_reads(cx, run, out);
    }

    fn continue_reads(&mut self, cx: &mut Context, mut run: Box<Run>, out: &mut Vec<RunnerEffect>) {
        let (flushed, view) = (self.journal.header.times.flushed, exclusive(&mut self.view));
        run.unreadable.extend(self.reads.poll_listing((flushed, run.wall_ms), &mut self.tickets, view, out));
        if !self.reads.poll(cx, &mut self.tickets, out) {
            self.phase = Phase::ReadingKeys(run);
            return;
        }
        if run.confirm_guesses(&self.view) {
            return self.end_run(cx, run, out);
        }
        if let Some(allowance) = run.allowance().filter(|_| self.reads.room.is_exceeded()) {
            run.refuse_reads(allowance);
            return self.end_run(cx, run, out);
        }
        run.has_read_enough = !self.reads.room.admits_later_read(0);
        self.counters.wrong_guesses += 1;
        self.execute(cx, run, out);
    }
}

#[cfg(test)]
mod tests;
