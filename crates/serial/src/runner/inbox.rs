//! The batches that wait for a run, and the sources of their scripts.
//!
//! A sender that hears nothing turns to another runner, whose commits would keep a long run here from ever succeeding. So it gets
//! a notice while this runner advances. It gets none otherwise, since another runner may reach more replicas.
//!
//! During the pause for a backup, the batches that may write stay here. A pause ends by itself, since its backup may have died.
//! Nothing is unsafe if it ends early or another runner commits: the backup sees that `written` has changed, and tries again.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{Mono, Refusal, mutant};
use quorate_wire::{Batch, BatchId, BatchReply, Work, WorkResult};

use super::last_journal::LastJournal;
use super::puts::set_mark;
use super::{Caller, RunnerEffect};
use crate::sender::scripts_of_mut;

/// Beyond this size the sources are forgotten, and senders are asked for them again.
const SOURCES_BYTES_MAX: usize = 4 << 20;
/// How often a sender hears that its batch is still being worked on.
const NOTICE_EVERY: Duration = Duration::from_millis(50);

/// Stands for the time of the last progress during a wait that ends by itself.
pub(super) const ADVANCING: Mono = Mono(u64::MAX);

/// A batch at a runner.
#[derive(Debug)]
pub(super) struct Arrived {
    pub(super) caller: Caller,
    pub(super) id: BatchId,
    pub(super) works: Vec<Work>,
    /// Whether it may need a commit.
    pub(super) may_write: bool,
    /// Whether it needs none if it writes nothing, because its sender is on this node, and has sent no other copy so far.
    pub(super) may_stay_unrecorded: bool,
    /// Whether its first request needs a large run.
    pub(super) is_large: bool,
    pub(super) deadline: Mono,
    /// When it arrived, or when its sender last got a notice.
    noticed: Mono,
}

impl Arrived {
    /// When its sender gets the next notice, if the runner has last advanced at `progress`.
    pub(super) fn notice_at(&self, progress: Mono) -> Option<Mono> {
        (progress > self.noticed).then(|| self.noticed + NOTICE_EVERY)
    }

    pub(super) fn notify(&mut self, now: Mono, progress: Mono, out: &mut Vec<RunnerEffect>) {
        if self.notice_at(progress).is_none_or(|at| at > now) {
            return;
        }
        out.push(self.reply(BatchReply::Working));
        // That reply makes the sender wait longer for Redis clients. Other requests keep the deadlines of their clients.
        if self.works.iter().any(|work| matches!(work, Work::Program(_) | Work::Peek(_))) {
            self.deadline = self.deadline + now.since(self.noticed);
        }
        self.noticed = now;
    }

    pub(super) fn reply(&self, reply: BatchReply) -> RunnerEffect {
        RunnerEffect::Reply(self.caller, self.id, reply)
    }

    /// Whether it waits for earlier writes. A sender puts such requests into batches of their own.
    pub(super) fn settles(&self) -> bool {
        matches!(self.works[0], Work::Settle(_) | Work::Pause(_))
    }

    /// Whether it begins or ends a pause.
    fn is_pause(&self) -> bool {
        matches!(self.works[..], [Work::Pause(_)]) && !self.may_write
    }
}

/// The batches that the next run may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Turn {
    /// These go first and alone. A write in the same run would outdate the `written` that they report.
    Pauses,
    Reads,
    All,
}

impl Turn {
    fn admits(self, batch: &Arrived) -> bool {
        mutant!(serial::PauseOnlyLocal if self == Turn::Reads && batch.caller.link.is_some() => return true);
        match self {
            Turn::Pauses => batch.is_pause(),
            Turn::Reads => !batch.may_write,
            Turn::All => true,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Inbox {
    batches: VecDeque<Arrived>,
    sources: BTreeMap<[u8; 20], Bytes>,
    source_bytes: usize,
    paused_until: Option<Mono>,
    /// When the runner last advanced. During a wait that ends by itself, it is the end of that wait, or [`ADVANCING`].
    pub(super) progress: Mono,
    /// Whether the runner waits for the allowance for a large run.
    pub(super) awaits_loan: bool,
}

impl Inbox {
    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    fn turn(&self) -> Turn {
        match self.paused_until {
            _ if self.batches.iter().any(Arrived::is_pause) => Turn::Pauses,
            None => Turn::All,
            Some(_) => Turn::Reads,
        }
    }

    /// The batches that a small run may take now.
    pub(super) fn ready(&self) -> impl Iterator<Item = &Arrived> {
        let turn = self.turn();
        self.batches.iter().filter(move |batch| turn.admits(batch) && !batch.is_large)
    }

    /// The batch that a large run may take now.
    pub(super) fn large(&self) -> Option<&Arrived> {
        self.batches.iter().find(|batch| batch.is_large && self.turn().admits(batch))
    }

    pub(super) fn take_large(&mut self) -> Vec<Arrived> {
        let at = self.batches.iter().position(|batch| batch.is_large && self.turn().admits(batch));
        at.and_then(|at| self.batches.remove(at)).into_iter().collect()
    }

    /// Whether a pause lasts, or is about to begin.
    pub(super) fn is_pausing(&self) -> bool {
        self.paused_until.is_some() || self.turn() == Turn::Pauses
    }

    /// Holds back the batches that may write for `length` from now on, in place of any earlier pause.
    pub(super) fn pause(&mut self, now: Mono, length: Duration) {
        self.paused_until = (!length.is_zero()).then(|| now + length);
    }

    pub(super) fn begins_with_flush(&self) -> bool {
        self.ready().next().is_some_and(|batch| batch.works[0] == Work::Flush)
    }

    pub(super) fn push(&mut self, now: Mono, caller: Caller, batch: Batch, out: &mut Vec<RunnerEffect>) {
        let Batch { id, time_left_ms, mut works, is_fence, .. } = batch;
        if caller.link.is_some() && !self.restore_sources(&mut works) {
            return out.push(RunnerEffect::Reply(caller, id, BatchReply::UnknownScript));
        }
        let (may_write, deadline) =
            (is_fence || works.iter().any(Work::may_write), now + Duration::from_millis(time_left_ms.into()));
        let may_stay_unrecorded = caller.link.is_none() && !is_fence;
        let batch = Arrived {
            caller,
            id,
            works,
            may_write,
            may_stay_unrecorded,
            is_large: false,
            deadline,
            noticed: now,
        };
        // Besides a few pauses, a sender waits only for its last batch, and takes an answer to any copy. So this bounds the queue.
        let replaces =
            |other: &Arrived| other.id == id || other.id < id && !other.is_pause() && !batch.is_pause();
        self.batches.retain(|other| other.caller.node != caller.node || !replaces(other));
        self.batches.push_back(batch);
    }

    /// Keeps the sources that `works` have, and adds those that they lack. Returns whether all are known.
    fn restore_sources(&mut self, works: &mut [Work]) -> bool {
        if self.source_bytes > SOURCES_BYTES_MAX {
            (self.sources, self.source_bytes) = Default::default();
        }
        works.iter_mut().flat_map(scripts_of_mut).all(|script| {
            if let Some(source) = self.sources.get(&script.sha) {
                script.source = source.clone();
            } else if !script.source.is_empty() {
                self.source_bytes += size_of::<(Bytes, [u8; 20])>() + script.source.len();
                self.sources.insert(script.sha, script.source.clone());
            }
            !script.source.is_empty()
        })
    }

    /// Puts batches back that were taken for a run.
    pub(super) fn restore(&mut self, batches: Vec<Arrived>) {
        batches.into_iter().rev().for_each(|batch| self.batches.push_front(batch));
    }

    /// Answers the batches that must not run, because the journal has recorded them or later ones of their nodes.
    pub(super) fn answer_recorded(&mut self, journal: &LastJournal, out: &mut Vec<RunnerEffect>) {
        self.batches.retain(|batch| {
            let last = journal.batches.get(&batch.caller.node);
            let Some(last) = last.filter(|last| last.id >= batch.id && !batch.is_pause()) else {
                return true;
            };
            mutant!(serial::BatchRunsAgain if last.id == batch.id => return true);
            mutant!(serial::OlderBatchRuns if last.id > batch.id => return true);
            out.push(batch.reply(match &last.results[..] {
                _ if last.id > batch.id => BatchReply::Outdated(last.id),
                [] => BatchReply::Ran(vec![WorkResult::Unknown; batch.works.len()]),
                results => {
                    let mut results = results.to_vec();
                    set_mark(&mut results, journal.mark());
                    BatchReply::Ran(results)
                }
            }));
            false
        });
    }

    /// The batches for a run: one of each node, since the journal records no more.
    pub(super) fn take(&mut self) -> Vec<Arrived> {
        let (turn, mut taken) = (self.turn(), Vec::<Arrived>::new());
        for batch in std::mem::take(&mut self.batches) {
            if !turn.admits(&batch)
                || batch.is_large
                || taken.iter().any(|other| other.caller.node == batch.caller.node)
            {
                self.batches.push_back(batch);
            } else {
                taken.push(batch);
            }
        }
        taken
    }

    pub(super) fn next_timer(&self) -> Option<Mono> {
        let notices = self.batches.iter().filter_map(|batch| batch.notice_at(self.progress_for(batch)));
        self.batches.iter().map(|batch| batch.deadline).chain(notices).chain(self.paused_until).min()
    }

    /// A pause and the large run of another keyspace end by themselves.
    fn progress_for(&self, batch: &Arrived) -> Mono {
        let is_held = batch.is_large && self.awaits_loan || batch.may_write && self.paused_until.is_some();
        if is_held { ADVANCING } else { self.progress }
    }

    /// Leaves all batches to another runner.
    pub(super) fn hand_back(&mut self, out: &mut Vec<RunnerEffect>) {
        out.extend(self.batches.drain(..).map(|batch| batch.reply(BatchReply::HandedBack)));
    }

    /// Ends a pause whose time is up, sends the notices, and refuses the batches whose senders have stopped waiting.
    pub(super) fn poll(&mut self, now: Mono, out: &mut Vec<RunnerEffect>) {
        self.paused_until.take_if(|until| *until <= now);
        for at in 0..self.batches.len() {
            let progress = self.progress_for(&self.batches[at]);
            self.batches[at].notify(now, progress, out);
        }
        self.refuse(&WorkResult::Refused(Refusal::DeadlinePassed), |batch| batch.deadline <= now, out);
    }

    pub(super) fn refuse(
        &mut self,
        why: &WorkResult,
        which: impl Fn(&Arrived) -> bool,
        out: &mut Vec<RunnerEffect>,
    ) {
        let refused = self.batches.iter().filter(|batch| which(batch));
        out.extend(refused.map(|batch| batch.reply(BatchReply::NotRun(why.clone()))));
        self.batches.retain(|batch| !which(batch));
    }
}
