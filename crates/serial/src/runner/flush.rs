//! Holds back the commit of a flush until the nodes have snapshots of the state that it deletes. A transaction or a script
//! that flushes waits in the same way, and its snapshots have the state before the whole program.
//!
//! This runner commits nothing meanwhile. If another one does, the commit of the flush fails, and its next run asks for new snapshots.

use std::time::Duration;

use quorate_types::{Mono, mutant};
use quorate_wire::JournalState;

use super::inbox::ADVANCING;
use super::run::Run;
use super::{Context, Phase, Runner, RunnerEffect};

/// All requests of the keyspace wait as long as the flush does.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// What a flush waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FlushStep {
    /// Snapshots need the journal's writes in their records.
    Puts {
        until: Mono,
        snapshots_until: Mono,
    },
    /// The node ends this wait in time, with the ticket.
    Snapshots(u64),
    Commit,
}

impl Runner {
    /// The snapshots of `ticket` are taken, or their time is over. [`Runner::poll`] must follow.
    pub fn on_snapshots(&mut self, ticket: u64) {
        if let Phase::Flushing(step, _) = &mut self.phase
            && *step == FlushStep::Snapshots(ticket)
        {
            *step = FlushStep::Commit;
        }
    }

    pub(super) fn begin_flush(&mut self, cx: &mut Context, run: Box<Run>, out: &mut Vec<RunnerEffect>) {
        let now = cx.now.mono;
        let wait = (run.batches[0].deadline.since(now) / 2).min(WAIT_MAX);
        self.continue_flush(
            cx,
            FlushStep::Puts { until: now + wait / 2, snapshots_until: now + wait },
            run,
            out,
        );
    }

    pub(super) fn continue_flush(
        &mut self,
        cx: &mut Context,
        mut step: FlushStep,
        run: Box<Run>,
        out: &mut Vec<RunnerEffect>,
    ) {
        let mut is_stored = self.view.unstored.is_empty();
        mutant!(serial::SnapshotBeforePuts => is_stored = true);
        match step {
            FlushStep::Puts { until, .. } if !is_stored && cx.now.mono < until => self.puts.begin_now(),
            // A flush must succeed where puts fail, because it relieves full disks.
            FlushStep::Puts { snapshots_until: until, .. } => {
                self.tickets.0 += 1;
                let (ticket, before) = (self.tickets.0, self.journal.header.times);
                let journal = if is_stored { JournalState::Stored } else { JournalState::Unstored };
                let stamp = run.stamp.expect("a flush is committed");
                out.push(RunnerEffect::Snapshots { ticket, before, stamp, journal, until });
                step = FlushStep::Snapshots(ticket);
            }
            FlushStep::Snapshots(_) => {}
            FlushStep::Commit => {
                self.inbox.progress = cx.now.mono;
                return self.stage_or_confirm(cx, run, out);
            }
        }
        (self.phase, self.inbox.progress) = (Phase::Flushing(step, run), ADVANCING);
    }
}
