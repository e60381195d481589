//! How a run ends once its guesses are confirmed: it is committed, confirmed by a read of the journal, or discarded.

use std::time::Duration;

use quorate_types::{Now, Refusal, Version, mutant};
use quorate_wire::{BatchReply, CommandResult, ResponseBody, Work, WorkResult};

use super::inbox::Arrived;
use super::parts::PartChange;
use super::puts::set_mark;
use super::run::{Purpose, Run};
use super::view::{View, exclusive};
use super::{Context, Phase, Runner, RunnerEffect};
use crate::access::{Access, failure, stored};

impl Runner {
    /// All guesses of `run` are confirmed. Finds out whether the journal that it has built on is still the last.
    pub(super) fn end_run(&mut self, cx: &mut Context, mut run: Box<Run>, out: &mut Vec<RunnerEffect>) {
        // Without new versions, the writes that fill the journal might never be stored.
        let is_stuck = run.is_stuck() && run.rewritten_through().is_none();
        let unstarted = run.take_unstarted();
        if !unstarted.is_empty() {
            self.phase = Phase::Resting(cx.now.mono);
        }
        self.inbox.restore(unstarted);
        if is_stuck {
            self.puts.begin_now();
            self.phase = Phase::Full;
            return;
        }
        if run.flushes() {
            return self.begin_flush(cx, run, out);
        }
        self.stage_or_confirm(cx, run, out);
    }

    /// Goes on with a `run` that waits for no snapshots.
    pub(super) fn stage_or_confirm(
        &mut self,
        cx: &mut Context,
        mut run: Box<Run>,
        out: &mut Vec<RunnerEffect>,
    ) {
        if let Some(staging) = run.write_or_stage(cx, exclusive(&mut self.view)) {
            (self.staging, self.phase) = (Some(staging), Phase::Resting(cx.now.mono));
            return;
        }
        if let Some(why) = run.part_change().and(run.own_failure()) {
            // The next part can't be read. It is awaited, since no request is right without it.
            self.upkeep.on_failure(cx.now.mono);
            return self.inbox.refuse(why, |_| true, out);
        }
        if let Some(PartChange::Stage { is_last: true, .. }) = run.part_change() {
            run.decide(self.staging.take().expect("its last part is being staged"));
        }
        mutant!(serial::ErrorsUnconfirmed if run.has_only_errors() => return self.succeed(cx.now, *run, out));
        // Polls of empty queues and attempts at taken locks then end like reads, without a sync.
        if run.stamp.is_some()
            && run.leaves_no_trace(&self.view)
            && !run.needs_its_time(&self.view)
            && self.upkeep_at(cx.now).is_none_or(|at| at > cx.now.mono)
        {
            run.stamp = None;
        }
        // If commits are refused, reads must still work, and then they don't keep the time.
        if run.stamp.is_none()
            && run.needs_its_time(&self.view)
            && !self.upkeep.are_commits_refused(cx.now.mono)
        {
            match self.stamp(cx) {
                Ok(None) => {
                    self.phase = Phase::Idle;
                    return self.inbox.restore(run.batches);
                }
                stamp => run.stamp = stamp.ok().flatten(),
            }
        }
        self.confirm_after_puts(cx, run, out);
    }

    /// Confirms `run`, unless its commit would repeat large writes that will soon be stored.
    pub(super) fn confirm_after_puts(&mut self, cx: &Context, run: Box<Run>, out: &mut Vec<RunnerEffect>) {
        let may_wait = run.stamp.is_some() && run.purpose == Purpose::Requests;
        match may_wait.then(|| self.puts.awaited_until(cx.now.mono, &self.view)).flatten() {
            Some(until) => {
                self.puts.begin_with_commit();
                self.phase = Phase::Storing(until, run);
            }
            None => self.confirm(cx, run, out),
        }
    }

    /// Commits `run`, or reads the journal again if it has no timestamp.
    pub(super) fn confirm(&mut self, cx: &Context, run: Box<Run>, out: &mut Vec<RunnerEffect>) {
        run.assert_committable(&self.view);
        if run.stamp.is_none() {
            // Another runner may have acknowledged a write that this run has not seen. Only an unchanged journal rules that out.
            mutant!(serial::ReadsUnconfirmed => return self.succeed(cx.now, *run, out));
            mutant!(serial::ReadFromPrepared if self.journal.prepares_next => return self.succeed(cx.now, *run, out));
            if !run.batches.is_empty() {
                self.phase = Phase::ReadingJournal(self.tickets.ask(Access::ReadJournal, out), Some(run));
            }
            return;
        }
        let has_news = !run.batches.is_empty()
            || !self.view.uncommitted.is_empty()
            || run.part_change().is_some()
            || run.advances_expiries();
        if !has_news && self.journal.cleanup_at().is_none() {
            // It has only looked whether anything is due, and nobody depends on the answer.
            return self.succeed(cx.now, *run, out);
        }
        mutant!(serial::MarkBeforeCommit if run.purpose == Purpose::Flush => {
            out.push(RunnerEffect::Truncate(self.journal.header.times.top));
        });
        mutant!(serial::PutBeforeCommit => for (key, state) in self.view.uncommitted.iter() {
            self.tickets.ask(Access::Put(key.clone(), state.clone()), out);
        });
        let commit = self.journal.propose(cx.now.mono, &run, &self.view, cx.value_bytes_max as usize);
        self.phase = Phase::Committing(self.tickets.ask(commit, out), run);
        self.puts.begin_with_commit();
    }

    /// Gives up the large run that is being staged, if there is one. It has not taken effect, so it can run again.
    pub(super) fn end_staging(&mut self) {
        self.inbox.restore(self.staging.take().map(|staging| staging.batch).into_iter().collect());
    }

    /// Another runner has committed, so `batches` and a staged run may have read outdated states. None of their results has left.
    fn on_conflict(&mut self, now: Now, batches: Vec<Arrived>) {
        let has_lost = !batches.is_empty() || self.staging.is_some();
        self.counters.conflicts += u64::from(has_lost);
        // The keyspace advances, and the other runner will soon give way or get these batches, so their clients go on waiting.
        self.inbox.progress = now.mono;
        // A commit of this runner would also end the large run that the other is staging.
        if has_lost || self.journal.header.has_parts() {
            self.upkeep.on_conflict();
        }
        self.inbox.restore(batches);
        mutant!(backlog::StagedAfterRival => return);
        self.end_staging();
    }

    pub(super) fn on_journal(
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
            (Ok(true), run) => {
                self.on_conflict(now, run.map(|run| run.batches).unwrap_or_default());
                // The other runner may have listed anything.
                self.upkeep.free_soon();
            }
            (Err(why), run) => {
                self.inbox.restore(run.map(|run| run.batches).unwrap_or_default());
                self.end_staging();
                self.inbox.refuse(&why, |_| true, out);
                self.upkeep.on_failure(now.mono);
            }
        }
        out.push(RunnerEffect::Truncate(self.journal.mark()));
    }

    pub(super) fn on_commit(&mut self, now: Now, body: ResponseBody, run: Run, out: &mut Vec<RunnerEffect>) {
        let why = match body {
            ResponseBody::Changed(changed) if changed.is_written => {
                return self.on_committed(now, run, changed.version, out);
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
        // A conflict proves that nothing was committed.
        let Some(why) = why else { return self.on_conflict(now, run.batches) };
        if matches!(why, WorkResult::Refused(_)) {
            self.upkeep.on_commit_refused(now.mono);
        }
        // A run whose last part was not sent has not taken effect, whatever became of this commit.
        let is_unknown = why == WorkResult::Unknown;
        let not_run =
            BatchReply::NotRun(if is_unknown { WorkResult::Refused(Refusal::Unreachable) } else { why });
        out.extend(self.staging.take().map(|staging| staging.batch.reply(not_run.clone())));
        // Batches that only read can still succeed.
        let (failed, repeated): (Vec<_>, _) = run.batches.into_iter().partition(|batch| batch.may_write);
        self.inbox.restore(repeated);
        // A commit that may have succeeded must not be called `NotRun`: its sender would tell clients that nothing was written.
        let reply = if is_unknown { BatchReply::Unknown } else { not_run };
        out.extend(failed.iter().map(|batch| batch.reply(reply.clone())));
        self.upkeep.on_failure(now.mono);
    }

    fn on_committed(&mut self, now: Now, run: Run, version: Option<Version>, out: &mut Vec<RunnerEffect>) {
        self.counters.commits += 1;
        self.counters.parts_lost += u64::from(run.skips_part());
        self.journal.on_committed(version);
        self.journal.plan_next(now.mono, &run);
        self.inbox.progress = now.mono;
        if let Some(&PartChange::Stage { writes, .. }) = run.part_change() {
            self.counters.parts_committed += 1;
            if let Some(staging) = &mut self.staging {
                staging.writes.drain(..writes);
                mutant!(backlog::AnsweredBeforeDecision => out.push(staging.batch.reply(BatchReply::Ran(vec![staging.result.clone()]))));
            }
        }
        self.counters.evicted_keys += run.freed().map_or(0, |freed| freed.evicted_keys);
        self.eviction.on_committed(&run, &self.view.uncommitted);
        // Records are truncated and written only from here on, so a commit that fails leaves no trace in them.
        if run.purpose == Purpose::Flush {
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
    fn succeed(&mut self, now: Now, mut run: Run, out: &mut Vec<RunnerEffect>) {
        self.upkeep.on_run(now.mono, &run);
        self.eviction.on_run(now.mono, &run);
        // Counted only here, because a run that another runner has overtaken misses the pages which that one has freed.
        self.counters.pages_missing += run.pages_missing();
        if let Some(sealed) = run.rewritten_through() {
            self.puts.on_rewritten(sealed);
        }
        if let Some(listed) = run.listed() {
            self.expiry_scan.on_listed(listed);
        }
        if run.has_loaded() {
            self.expiry_scan.on_restored_records(now.mono);
        }
        run.notify(out);
        let announcements = self.announcements.on_run(now.mono, &run);
        let (wall_ms, is_committed) = (run.wall_ms, run.stamp.is_some());
        for (batch, mut results) in run.into_results() {
            set_mark(&mut results, self.journal.mark());
            for (at, work) in batch.works.iter().enumerate() {
                match *work {
                    Work::Pause(ms) => self.inbox.pause(now.mono, Duration::from_millis(ms.into())),
                    Work::Settle(None)
                        if let Some(&WorkResult::Settled { written, flushed }) = results.get(at) =>
                    {
                        results[at] = WorkResult::SettledAt { written, flushed, wall_ms };
                    }
                    _ => {}
                }
            }
            assert!(!results.is_empty(), "batch {:?} has not started, and must stay in the inbox", batch.id);
            // Scans and backups read the records, which lack the writes that are only in the journal.
            let mut waits = batch.settles() && !self.view.unstored.is_empty();
            mutant!(serial::SettledEarly => waits = false);
            if waits {
                self.puts.hold(batch, results);
            } else if batch.may_write && !is_committed {
                out.push(RunnerEffect::Unrecorded(batch.id, results));
            } else {
                out.push(batch.reply(BatchReply::Ran(results)));
            }
        }
        out.extend(announcements);
    }
}
