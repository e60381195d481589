//! The end of a transaction, which is the same for its coordinator and for a finisher: learning the verdict, and resolving the intents.
//!
//! A verdict never changes while an intent exists, and resolving looks at the id. So these steps are safe at any time, by any number
//! of nodes, and any number of times. A step that fails is repeated, until the owner of the ending gives up.

use std::time::Duration;

use bytes::Bytes;
use quorate_types::intent::{Commit, TransactionId};
use quorate_types::{Level, Mono, Version, mutant};
use quorate_wire::Failure;

use super::batch::{Batch, Step, Terms, round};
use crate::access::{AccessResult, RoundStep, Verdict};

/// The first pause before failed accesses are repeated. It doubles four times.
const RETRY_AFTER: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(super) struct Ending {
    pub(super) id: TransactionId,
    /// `None` until the decision key has answered.
    pub(super) verdict: Option<Verdict>,
    /// The keys that may have an intent, and for which no access runs.
    unresolved: Vec<Bytes>,
    /// The keys whose intents it has replaced itself, with their new versions.
    pub(super) versions: Vec<(Bytes, Version)>,
    pub(super) terms: Terms,
    retry_at: Option<Mono>,
    retries: u32,
}

impl Ending {
    /// The end of the transaction `id`, which may have intents in `keys`. A commit names all of them.
    pub(super) fn new(id: TransactionId, verdict: Option<Verdict>, keys: Vec<Bytes>, terms: Terms) -> Ending {
        Ending { id, verdict, unresolved: keys, versions: Vec::new(), terms, retry_at: None, retries: 0 }
    }

    /// Starts the accesses that are due. Returns whether there is nothing left to do.
    pub(super) fn begin(&mut self, step: &mut Step, batch: &mut Batch) -> bool {
        let (id, reads_first) = (self.id, self.retry_at.take().is_some());
        if let Some(verdict) = self.verdict {
            let resolve = |key| (key, round(RoundStep::Resolve { id, verdict, reads_first }));
            batch.begin(step, self.terms, self.unresolved.drain(..).map(resolve));
        } else {
            let mut decide = RoundStep::Decide(id);
            mutant!(transactions::FinisherOnlyReads => decide = RoundStep::Inspect);
            let access = (id.decision_key(), round(decide));
            batch.begin(step, Terms::until(self.terms.deadline), [access].into_iter());
        }
        batch.start_more(step)
    }

    /// Takes the result for the decision key. The caller goes on with [`Ending::begin`] if there is a verdict now.
    pub(super) fn on_decision(&mut self, step: &mut Step, result: &AccessResult) {
        match result {
            AccessResult::Found(found) => {
                let commit = Commit::decode(found.value()).filter(|commit| commit.id == self.id);
                self.verdict = Some(if commit.is_some() { Verdict::Commit } else { Verdict::Abort });
                if let Some(commit) = commit {
                    self.unresolved = commit.keys;
                }
            }
            AccessResult::Done(_) => self.verdict = Some(Verdict::Abort),
            _ => self.retry_later(step),
        }
    }

    /// Takes the result for `key`. Returns whether there is nothing left to do. After a commit, all intents are then resolved.
    pub(super) fn on_resolved(
        &mut self,
        step: &mut Step,
        batch: &mut Batch,
        key: Bytes,
        result: &AccessResult,
    ) -> bool {
        match result {
            AccessResult::Done(version) => self.versions.extend(version.map(|version| (key, version))),
            // No answer depends on a rollback, and the replicas finish it when they are back.
            AccessResult::Failed(Failure::Unavailable { .. }) if self.verdict == Some(Verdict::Abort) => {}
            failure => {
                // The key must not stay blocked because the level of the request can't be reached.
                if matches!(failure, AccessResult::Failed(Failure::Unavailable { .. })) {
                    self.terms.level = Level::Linearizable;
                }
                self.unresolved.push(key);
            }
        }
        if !batch.start_more(step) {
            return false;
        }
        if !self.unresolved.is_empty() {
            self.retry_later(step);
        }
        self.unresolved.is_empty()
    }

    fn retry_later(&mut self, step: &mut Step) {
        self.retry_at = Some(step.wake_after(RETRY_AFTER * (1 << self.retries.min(4))));
        self.retries += 1;
    }

    /// Whether it is time to repeat the accesses that have failed, by [`Ending::begin`].
    pub(super) fn is_due(&self, step: &Step) -> bool {
        self.retry_at.is_some_and(|at| at <= step.now())
    }
}
