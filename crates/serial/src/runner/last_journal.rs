//! The journal as a runner has last read or committed it, without its writes, and the journal that follows it.

use std::borrow::Cow;
use std::time::Duration;

use quorate_commands::Stored;
use quorate_types::{Mono, NodeId, Now, Refusal, Timestamp, Version, mutant};
use quorate_wire::{BatchId, WorkResult};

use super::run::{Purpose, Run};
use super::view::View;
use crate::access::Access;
use crate::journal::{Batches, Header, Journal, Recorded, Times, encode};

/// How long results stay in the journal unless their sender confirms them. `kvctl vacuum` waits longer than this.
const RESULTS_KEPT_FOR_MS: u64 = 30_000;
/// A larger result is recorded only if its request has written. The others can be asked for again.
const READ_RESULT_BYTES_MAX: usize = 1 << 10;
/// The size of a result in memory exceeds that in a journal. One of this many times the journal's size is not even tried.
const LARGE_RESULT_FACTOR: usize = 2;
/// A runner without requests waits this long before it commits only to shorten the journal, or to close the promises for its next
/// commit. That is well before the replicas would close them.
const CLEANUP_DELAY: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct LastJournal {
    pub(super) header: Header,
    pub(super) batches: Batches,
    /// The header and the batches of the commit that was sent last.
    proposed: (Header, Batches),
    /// The version of its record; `None` if there is none yet.
    pub(super) version: Option<Version>,
    /// Whether the runner has no reason to think that it was replaced.
    pub(super) is_current: bool,
    /// Whether this runner has committed it, or has found it unchanged for a while. It then has to store and shorten it.
    pub(super) is_own: bool,
    /// When to commit, because the record has writes that are stored.
    cleanup_at: Option<Mono>,
    /// When the oldest results in the record were committed. `batches` lacks those that were confirmed since.
    oldest_results: Option<Timestamp>,
    /// The same for the commit that was sent last.
    proposed_results: Option<Timestamp>,
    /// A commit for requests that begins before this time follows another one so closely that it prepares a third.
    busy_until: Mono,
    /// Whether the commit that was sent last prepares the next one.
    pub(super) prepares_next: bool,
    /// If the keyspace was ordinary before: no record from that time has a later timestamp.
    pub(super) converted_at: Option<Timestamp>,
}

impl LastJournal {
    /// Follows what a read has found. Returns whether it is another journal, whose writes are then in `view`.
    pub(super) fn on_read(&mut self, record: &Stored, view: &mut View) -> Result<bool, WorkResult> {
        // A keyspace that has the name of a dropped one begins above the truncation of that.
        let cleared = record.version.map_or(Timestamp(0), |version| version.timestamp);
        let first = match self.converted_at {
            // Commits and flushes must cover the old records, which stay valid until then.
            Some(top) => Times { top, written: top, flushed: Timestamp(0) },
            None => Times { top: cleared, written: cleared, flushed: cleared },
        };
        let header = match &record.value {
            Some(value) => Header::decode(value).ok_or_else(unknown_format)?.0,
            None => Header { times: first, ..Header::default() },
        };
        let is_same =
            header.times.top == self.header.times.top && record.value.is_some() == self.version.is_some();
        let journal = match &record.value {
            Some(value) if !is_same => Journal::decode(value).ok_or_else(unknown_format)?,
            _ => Journal::default(),
        };
        (self.version, self.is_current) = (record.version.filter(|_| record.value.is_some()), true);
        if is_same {
            return Ok(false);
        }
        (self.header, self.batches, self.is_own, self.cleanup_at) = (header, journal.batches, false, None);
        self.oldest_results = oldest_results(&self.batches);
        view.replace(journal.writes);
        Ok(true)
    }

    /// The commit of `run`, which must be sent.
    pub(super) fn propose(&mut self, now: Mono, run: &Run, view: &View, value_bytes_max: usize) -> Access {
        let header @ Header { times, .. } = run.header();
        let is_replaced =
            |node: &NodeId| run.results().any(|(batch, _)| batch.may_write && batch.caller.node == *node);
        let earlier = self.batches.iter().map(|(node, old)| {
            let results = if is_replaced(node) {
                Vec::new()
            } else {
                old.results.iter().map(WorkResult::to_stored).collect()
            };
            (*node, Recorded { id: old.id, committed: old.committed, results })
        });
        let mut batches: Batches<Cow<'_, WorkResult>> = earlier.collect();
        for old in batches
            .values_mut()
            .filter(|old| old.committed.wall_ms() + RESULTS_KEPT_FOR_MS < times.top.wall_ms())
        {
            old.results.clear();
        }
        // A batch that wrote nothing here is recorded too: another runner may have a copy of it, and would find other data.
        for (batch, results) in run.results().filter(|(batch, _)| batch.may_write) {
            let results: Vec<_> = results.map(|result| recorded(result, value_bytes_max)).collect();
            mutant!(backlog::DecisionNotRecorded if header.parts.is_decided => continue);
            mutant!(serial::IdleBatchNotRecorded if !results.iter().any(|it| it.is_written()) => continue);
            let last =
                batches.insert(batch.caller.node, Recorded { id: batch.id, committed: times.top, results });
            let last = last.map(|last| last.id);
            assert!(last < Some(batch.id), "batch {:?} has run after batch {last:?} of its node", batch.id);
        }
        let mut keeps_writes = run.purpose != Purpose::Flush;
        mutant!(serial::FlushKeepsWrites => keeps_writes = true);
        let value = loop {
            let value = encode(header, &batches, view.journal_writes().filter(|_| keeps_writes));
            let bytes = |recorded: &&mut Recorded<Cow<'_, WorkResult>>| {
                recorded.results.iter().map(|it| it.bytes()).sum::<usize>()
            };
            // Results may be dropped, since a sender without them reports an unknown outcome. Writes and ids may not.
            match batches.values_mut().filter(|_| value.len() > value_bytes_max).max_by_key(bytes) {
                Some(largest) if !largest.results.is_empty() => largest.results.clear(),
                _ => break value,
            }
        };
        // The commit lacks the writes that were stored so far, so nothing is left to clean up.
        (self.proposed_results, self.cleanup_at) = (oldest_results(&batches), None);
        // The sender of this node gets its results as soon as the commit succeeds, unless they wait for puts. So only the record needs them.
        for (batch, _) in
            run.results().filter(|(it, _)| it.may_write && it.caller.link.is_none() && !it.settles())
        {
            batches.entry(batch.caller.node).and_modify(|recorded| recorded.results.clear());
        }
        let owned = batches.into_iter().map(|(node, Recorded { id, committed, results })| {
            (
                node,
                Recorded {
                    id,
                    committed,
                    results: results.into_iter().map(|it| it.into_owned().loaded()).collect(),
                },
            )
        });
        self.proposed = (header, owned.collect());
        // A single commit gains nothing by it, and would need a second round trip.
        self.prepares_next = is_for_writers(run) && now < self.busy_until;
        Access::Commit {
            value,
            replaces: self.version,
            flushed: times.flushed,
            prepares_next: self.prepares_next,
        }
    }

    /// The commit of `run` has succeeded. Decides about the commit after it.
    pub(super) fn plan_next(&mut self, now: Mono, run: &Run) {
        if is_for_writers(run) {
            self.busy_until = now + CLEANUP_DELAY;
        }
        // An open promise keeps repairs of the journal out, and the replicas would end it with rounds of their own.
        if self.prepares_next {
            self.clean_up_soon(now);
        }
    }

    /// The commit that was proposed last has succeeded.
    pub(super) fn on_committed(&mut self, version: Option<Version>) {
        (self.header, self.batches) = std::mem::take(&mut self.proposed);
        (self.version, self.oldest_results) = (version, self.proposed_results);
        (self.is_current, self.is_own) = (true, true);
    }

    /// The sender `node` has the results of its batches before `id`.
    pub(super) fn on_confirmed(&mut self, node: NodeId, id: BatchId) {
        for batches in [&mut self.batches, &mut self.proposed.1] {
            if let Some(recorded) = batches.get_mut(&node).filter(|recorded| recorded.id < id) {
                recorded.results = Vec::new();
            }
        }
    }

    /// The record of the journal has, or may have, a write that is stored or an open promise.
    pub(super) fn clean_up_soon(&mut self, now: Mono) {
        self.cleanup_at.get_or_insert(now + CLEANUP_DELAY);
    }

    /// Asks for a commit if that would drop results. An idle keyspace would otherwise keep its last popped element on disk.
    pub(super) fn expire_results(&mut self, now: Now) {
        if self.oldest_results.is_some_and(|oldest| oldest.wall_ms() + RESULTS_KEPT_FOR_MS < now.wall_ms) {
            self.clean_up_soon(now.mono);
        }
    }

    pub(super) fn cleanup_at(&self) -> Option<Mono> {
        self.cleanup_at
    }

    /// The timestamp up to which the records may be truncated. The journal itself must stay above it.
    pub(super) fn mark(&self) -> Timestamp {
        let flushed = self.header.times.flushed;
        if self.version.is_some_and(|version| version.timestamp > flushed) { flushed } else { Timestamp(0) }
    }
}

/// Whether clients that write wait for the commit of `run`.
fn is_for_writers(run: &Run) -> bool {
    run.part_change().is_some() || run.batches.iter().any(|batch| batch.may_write)
}

fn oldest_results<Outcome>(batches: &Batches<Outcome>) -> Option<Timestamp> {
    batches.values().filter(|batch| !batch.results.is_empty()).map(|batch| batch.committed).min()
}

fn recorded(result: &WorkResult, value_bytes_max: usize) -> Cow<'_, WorkResult> {
    match (result, result.bytes()) {
        (_, bytes) if result.is_written() && bytes > LARGE_RESULT_FACTOR * value_bytes_max => {
            Cow::Owned(WorkResult::Unknown)
        }
        // Format 1 does not know it.
        (WorkResult::Peeked(_), _) => Cow::Owned(WorkResult::Forgotten),
        (_, bytes) if result.is_written() || bytes <= READ_RESULT_BYTES_MAX => result.to_stored(),
        _ => Cow::Owned(WorkResult::Forgotten),
    }
}

fn unknown_format() -> WorkResult {
    let what = "this keyspace, whose journal a later release has written; upgrade this node".to_owned();
    WorkResult::Refused(Refusal::Unsupported { what })
}

#[cfg(test)]
mod tests {
    use quorate_types::Generation;

    use super::*;

    #[test]
    fn results_cause_one_commit_after_their_time_even_if_their_sender_has_confirmed_them() {
        let (mut journal, id) = (LastJournal::default(), |number| BatchId::new(Generation(1), number));
        let recorded = Recorded { id: id(1), committed: Timestamp(0), results: vec![WorkResult::Forgotten] };
        (journal.proposed.1, journal.proposed_results) = ([(NodeId(1), recorded)].into(), Some(Timestamp(0)));
        // The confirmation arrives while a commit is under way.
        journal.on_confirmed(NodeId(1), id(2));
        journal.on_committed(None);
        assert_eq!(journal.batches[&NodeId(1)].results, []);
        let commits_at = |journal: &mut LastJournal, wall_ms| {
            journal.expire_results(Now { mono: Mono(0), wall_ms });
            journal.cleanup_at().is_some()
        };
        assert!(!commits_at(&mut journal, 30_000));
        assert!(commits_at(&mut journal, 30_001));
        (journal.cleanup_at, journal.proposed_results) = (None, oldest_results(&journal.batches));
        journal.on_committed(None);
        assert!(!commits_at(&mut journal, 90_000));
    }
}
