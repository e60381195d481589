//! Finishes a transaction without its coordinator, which may be dead or only slow.
//!
//! ```text
//! examining a key ── an intent ─► deciding ─┬─ no commit ─► rolling this key back
//!        │                                  └─ the commit ─┐
//!        └────────── a commit ─────────────────────────────┴─► resolving all its keys ─► forgetting it
//! ```
//!
//! A request that has waited long enough for an intent starts one, and so does a replica at which an intent or a commit stays. A
//! finisher that runs out of time just ends, because those start another.

use std::time::Duration;

use bytes::Bytes;
use quorate_types::intent::{Commit, Intent, TransactionId};
use quorate_types::{KeyspaceId, Mono, mutant};

use super::batch::{Batch, Step, Terms, round};
use super::decisions::FreeKey;
use super::ending::Ending;
use crate::access::{AccessResult, AccessTicket, RoundStep, Verdict};

/// How long a finisher may go without progress, besides its round trips.
const TIME_MAX: Duration = Duration::from_secs(2);

#[derive(Debug)]
enum Phase {
    Examining,
    Ending(Ending),
    Forgetting(TransactionId),
    Over,
}

#[derive(Debug)]
pub(super) struct Finisher {
    pub(super) keyspace: KeyspaceId,
    /// The key for which it was started. Without one, it forgets a commit of this shard, and frees the decision key.
    key: Option<Bytes>,
    phase: Phase,
    batch: Batch,
    deadline: Mono,
    /// The commit whose keys it resolves, so that no other finisher of the shard does.
    claimed: Option<TransactionId>,
}

impl Finisher {
    pub(super) fn of_key(keyspace: KeyspaceId, key: Bytes, id: Option<TransactionId>) -> Finisher {
        let ending = |id| Phase::Ending(Ending::new(id, None, vec![key.clone()], Terms::until(Mono(0))));
        Finisher::new(keyspace, id.map_or(Phase::Examining, ending), Some(key))
    }

    pub(super) fn of_resolved(keyspace: KeyspaceId, id: TransactionId) -> Finisher {
        Finisher::new(keyspace, Phase::Forgetting(id), None)
    }

    fn new(keyspace: KeyspaceId, phase: Phase, key: Option<Bytes>) -> Finisher {
        Finisher { keyspace, key, phase, batch: Batch::default(), deadline: Mono(0), claimed: None }
    }

    /// Starts the accesses of its phase.
    pub(super) fn begin(&mut self, step: &mut Step) {
        self.extend(step);
        step.context.wake(self.deadline, step.slot);
        let terms = Terms::until(self.deadline);
        let access = match &mut self.phase {
            Phase::Examining => self.key.clone().map(|key| (key, round(RoundStep::Examine))),
            Phase::Forgetting(id) => Some((id.decision_key(), round(RoundStep::Forget(*id)))),
            Phase::Ending(ending)
                if ending.verdict == Some(Verdict::Commit) && !step.decisions.finished.insert(ending.id) =>
            {
                return self.phase = Phase::Over;
            }
            Phase::Ending(ending) => {
                self.claimed = (ending.verdict == Some(Verdict::Commit)).then_some(ending.id);
                ending.terms = terms;
                ending.begin(step, &mut self.batch);
                return;
            }
            Phase::Over => return,
        };
        self.batch.begin(step, terms, access.into_iter());
    }

    fn extend(&mut self, step: &Step) {
        self.deadline = step.now() + TIME_MAX + 3 * step.context.step_time(step.live, self.keyspace);
        self.batch.extend_to(self.deadline);
    }

    pub(super) fn on_result(&mut self, step: &mut Step, ticket: AccessTicket, result: AccessResult) {
        let Some(key) = self.batch.end(ticket) else { return };
        // Otherwise a large commit on slow disks would be begun again and again.
        if matches!(result, AccessResult::Done(_)) {
            self.extend(step);
        }
        match (&mut self.phase, result) {
            (Phase::Examining, AccessResult::Found(found)) => {
                let of_intent = Intent::id_in(found.value()).map(|id| (id, None, vec![key]));
                let of_commit =
                    Commit::decode(found.value()).map(|it| (it.id, Some(Verdict::Commit), it.keys));
                self.phase = of_intent.or(of_commit).map_or(Phase::Over, |(id, verdict, keys)| {
                    Phase::Ending(Ending::new(id, verdict, keys, Terms::until(self.deadline)))
                });
            }
            (Phase::Ending(ending), result) if ending.verdict.is_none() => {
                ending.on_decision(step, &result);
                if ending.verdict.is_none() {
                    return;
                }
            }
            (Phase::Ending(ending), result) => {
                step.context.counters().intents_abandoned +=
                    u64::from(matches!(result, AccessResult::Done(Some(_))));
                let mut is_resolved = ending.on_resolved(step, &mut self.batch, key, &result);
                mutant!(transactions::DecisionDeletedEarly => is_resolved = true);
                if !is_resolved {
                    return;
                }
                self.phase = self.claimed.map_or(Phase::Over, Phase::Forgetting);
            }
            (&mut Phase::Forgetting(id), AccessResult::Done(Some(newest))) if self.key.is_none() => {
                step.decisions
                    .give_back(self.keyspace, FreeKey { name: id.decision, newest, committed: None });
                self.phase = Phase::Over;
            }
            _ => self.phase = Phase::Over,
        }
        self.begin(step);
    }

    pub(super) fn on_timer(&mut self, step: &mut Step) {
        match &mut self.phase {
            _ if self.deadline <= step.now() => self.phase = Phase::Over,
            Phase::Ending(ending) if ending.is_due(step) => _ = ending.begin(step, &mut self.batch),
            _ => step.context.wake(self.deadline, step.slot),
        }
    }

    pub(super) fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Over)
    }

    /// Gives up its claim, and returns the key for which it was started.
    pub(super) fn release(&mut self, step: &mut Step) -> Option<Bytes> {
        if let Some(id) = self.claimed.take() {
            step.decisions.finished.remove(&id);
        }
        self.key.take()
    }
}
