//! Whether a round that has failed is tried again, and after which wait.

use std::time::Duration;

use quorate_types::{Mono, Refusal, Scope, Version};
use quorate_wire::Failure;

use super::{Phase, Rounds, Step};
use crate::access::RoundStep;
use crate::change::waiter::Waiter;
use crate::effect::Effect;
use crate::head::Owner;

impl Rounds {
    /// The wait after the ballot `winner` came first: long enough for its round to end, and different on each node.
    fn back_off(&self, step: &Step, winner: Version, failures: u32) -> Duration {
        let (now, node) = (step.context.now.mono, step.context.shared.config.node);
        let random =
            ((winner.timestamp.0 ^ u64::from(node.0)).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 58) as u32;
        let sixteenths = |random: u32| 16 + random * failures.min(3);
        // The average knows only rounds that have ended, and on slow links none may end without this wait.
        let phase_time = now.since(self.tracker.started).min(self.round_max(step));
        let mut longest = self.round_time(step).max(phase_time) * sixteenths(63) / 16;
        // With long links or slow disks, only a few rounds fit before the deadline, so the wait must leave time for them.
        let delay = self.phase_delay(step);
        if let Some(first) = self.batch.first().filter(|_| !delay.is_zero()) {
            let spare = first.change.head.deadline.since(now).saturating_sub(2 * delay);
            longest = longest.min(delay.max(spare / 2));
        }
        longest * sixteenths(random) / sixteenths(63)
    }

    /// The senders of a runner would take the wait for a failure, and turn to another runner, whose ballots cause further waits.
    fn announce_back_off(&self, step: &mut Step, delay: Duration) {
        for waiter in &self.batch {
            if let Owner::Runner(ticket) = waiter.change.head.owner {
                step.context.out.push(Effect::BackingOff { ticket, until: step.context.now.mono + delay });
            }
        }
    }

    /// The phase can't get enough answers.
    pub(super) fn retry(&mut self, step: &mut Step) {
        let refusals = || self.tracker.refusals.iter().map(|(_, why)| why);
        let why = refusals().find(|why| is_temporary(why)).or(refusals().next()).cloned();
        let (failures, was_preparing) = (self.failures.0 + 1, matches!(self.phase, Phase::Preparing(_)));
        let combined = if let Phase::Combined { ballot, .. } = self.phase { Some(ballot) } else { None };
        // Its transaction has other intents, and must roll them back instead of waiting.
        if let Some(why) = why.as_ref().filter(|why| why.scope() == Scope::Moment) {
            let is_lay = |waiter: &mut Waiter| matches!(waiter.change.step(), Some(RoundStep::Lay { .. }));
            for mut waiter in self.batch.extract_if(.., is_lay) {
                waiter.fail(step.context, &self.tracker, &Failure::Refused(why.clone()));
            }
        }
        let delay = match &why {
            _ if self.batch.is_empty() => Duration::ZERO,
            // A ballot that is stamped after a wait may be too low again, for ever.
            Some(Refusal::Promised { .. }) if was_preparing && failures.is_multiple_of(3) => Duration::ZERO,
            // The replica knows no higher ballot, and just could not confirm the base. So there is no rival to wait for.
            Some(Refusal::Promised { version }) if Some(*version) == combined => Duration::ZERO,
            Some(Refusal::Promised { version }) => {
                let delay = self.back_off(step, *version, failures);
                self.announce_back_off(step, delay);
                delay
            }
            Some(why) if is_temporary(why) => self.tracker.topology_delay(step.context),
            Some(why) if self.tracker.silent.is_empty() => {
                self.fail(step.context, &Failure::Refused(why.clone()));
                Duration::ZERO
            }
            _ => Duration::ZERO,
        };
        step.context.counters().change_retries += 1;
        (self.failures, self.is_contended) = ((failures, why), true);
        if delay.is_zero() {
            return self.begin(step);
        }
        self.end_phase(step);
        self.until = Mono(u64::MAX);
        self.wait(step, delay);
    }
}

fn is_temporary(why: &Refusal) -> bool {
    use Refusal::{CatchingUp, Promised, RingMismatch, Unreachable};
    matches!(why, Promised { .. } | RingMismatch { .. } | CatchingUp | Unreachable)
        || why.scope() == Scope::Moment
}
