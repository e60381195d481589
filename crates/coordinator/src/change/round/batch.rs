//! Which of the waiting requests share a round, and which leave at their deadlines.

use quorate_types::{Level, Refusal};
use quorate_wire::Failure;

use super::{Phase, Rounds, Step};
use crate::change::proposal::LISTED_MAX;
use crate::change::waiter::Waiter;

/// The requests in one round.
const BATCH_MAX: usize = 256;

impl Rounds {
    /// Adds the next requests of the queue that the same replicas can decide.
    pub(super) fn fill_batch(&mut self) {
        let needs = |waiter: &Waiter| {
            Some(waiter.change.level())
                .filter(|level| !matches!(level, Level::One | Level::Quorum | Level::Linearizable))
        };
        let mut listed = self.batch.iter().filter(|waiter| waiter.is_listed()).count();
        while let Some(next) = self.queue.front() {
            listed += usize::from(next.is_listed());
            // Of two requests with one id, the second finds the first in the chain.
            let is_repeated = next.id.is_some() && self.batch.iter().any(|one| one.id == next.id);
            let is_full = self.batch.len() >= BATCH_MAX || listed > LISTED_MAX;
            if is_full || is_repeated || needs(next) != needs(&self.batch[0]) {
                break;
            }
            self.batch.extend(self.queue.pop_front());
        }
    }

    /// Fails the requests of the batch and of the queue whose deadlines have passed.
    pub(super) fn fail_overdue(&mut self, step: &mut Step) {
        let now = step.context.now.mono;
        let is_late = |waiter: &mut Waiter| waiter.change.head.deadline <= now;
        let mut late: Vec<Waiter> =
            self.batch.extract_if(.., |waiter| waiter.is_overdue(step.context, step.slot)).collect();
        if self.queue.iter_mut().any(is_late) {
            let mut queue = Vec::from(std::mem::take(&mut self.queue));
            late.extend(queue.extract_if(.., is_late));
            self.queue = queue.into();
        }
        let is_stamping = matches!(self.phase, Phase::Stamping | Phase::StampingNext { .. });
        for mut waiter in late {
            let why = match (&self.failures.1, waiter.round_trips) {
                // A ballot waits only for a clock ceiling to reach the disk.
                _ if is_stamping => Refusal::DiskStalled,
                (Some(why), _) => why.clone(),
                (None, 0) => Refusal::Contended,
                (None, _) => Refusal::NewestUnknown {
                    answered: self.tracker.count(),
                    required: self.plan.quorum.required,
                },
            };
            waiter.fail(step.context, &self.tracker, &Failure::Refused(why));
        }
    }
}
