//! How a transaction ends for its client. It is answered once, and may still roll back afterwards.

use bytes::Bytes;
use quorate_types::{Refusal, Version, WriteOutcome};
use quorate_wire::{Executed, FailedIn, Failure, ResponseBody};

use super::{Phase, Step, Transaction};

impl Transaction {
    pub(super) fn succeed(&mut self, step: &mut Step, key_versions: Vec<(Bytes, Version)>) {
        if let Some(output) = self.output.take() {
            let executed = Executed { key_versions, ..Executed::new(output, !self.writes.is_empty(), None) };
            self.answer(step, ResponseBody::Executed(Box::new(executed)));
        }
        self.end(step);
    }

    /// Ends it with an unknown outcome. Finishers do the rest.
    pub(super) fn give_up(&mut self, step: &mut Step) {
        self.decision = None;
        step.context.counters().transactions_failed += 1;
        step.context.counters().writes_indeterminate += 1;
        let copies =
            step.context.shared.topology.keyspace(self.request.keyspace).map_or(1, |it| it.policy().n);
        let required = (copies / 2 + 1) as u8;
        let outcome = WriteOutcome::Indeterminate { acked: 0, required, version: None, expires_at_ms: None };
        self.answer(step, ResponseBody::Write(outcome));
        self.end(step);
    }

    /// Ends it, with nothing written.
    pub(super) fn fail(&mut self, step: &mut Step, failure: Failure) {
        self.answer_failure(step, failure);
        self.end(step);
    }

    pub(super) fn answer_failure(&mut self, step: &mut Step, failure: Failure) {
        step.context.counters().transactions_failed += u64::from(!self.is_answered);
        let failure = match failure {
            Failure::Refused(why) => Failure::Refused(why.for_client()),
            // It has waited in vain for a read, which a write does not report as such.
            Failure::TimedOut { answered, required } if self.may_write() => {
                Failure::Refused(Refusal::NewestUnknown { answered, required })
            }
            other => other,
        };
        let failed_in = if self.may_write() { FailedIn::Write } else { FailedIn::Read };
        self.answer(step, ResponseBody::Failed(failed_in, failure));
    }

    fn answer(&mut self, step: &mut Step, body: ResponseBody) {
        if !std::mem::replace(&mut self.is_answered, true) {
            self.end_hold(step);
            step.context.load().on_answer(&mut self.charge);
            step.context.report_if_slow(self.request.owner, self.request.keyspace, None);
            step.context.answer(self.request.owner, body, None);
        }
    }

    pub(super) fn end_hold(&mut self, step: &mut Step) {
        if let Some(holder) = self.holder.filter(|_| !self.held.is_empty()) {
            let keys = Vec::from_iter(std::mem::take(&mut self.held));
            step.context.end_hold(self.request.keyspace, keys, holder);
        }
    }

    fn end(&mut self, step: &mut Step) {
        if let Some(unused) = self.decision.take() {
            step.decisions.give_back(self.request.keyspace, unused);
        }
        self.phase = Phase::Over;
    }
}
