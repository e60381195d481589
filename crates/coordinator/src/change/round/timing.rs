//! How long the phases of a round wait, and when one gives up on the replicas that are silent.

use std::time::Duration;

use quorate_types::{Mono, mutant};

use super::{Rounds, Step};

/// A phase without enough answers begins again this long and twice its usual time after its messages have left their queues.
/// The wait doubles with each failure.
const SILENCE_MAX: Duration = Duration::from_millis(250);
/// The bounds of the estimated time of a round. Distant replicas and slow disks raise the upper one by two phases.
const ROUND_MIN: Duration = Duration::from_millis(1);
const ROUND_MAX: Duration = Duration::from_millis(100);

impl Rounds {
    /// The round trip to the most distant replica that is asked.
    fn round_trip(&self, step: &Step) -> Duration {
        step.context.shared.latencies.long_round_trip(&self.plan.quorum.replicas, self.plan.alive)
    }

    /// What long links and slow disks add to one phase.
    pub(super) fn phase_delay(&self, step: &Step) -> Duration {
        self.round_trip(step) + step.live.sync_time(&step.context.shared.topology, self.plan.bucket)
    }

    pub(super) fn round_max(&self, step: &Step) -> Duration {
        ROUND_MAX + 2 * self.phase_delay(step)
    }

    /// The estimated time of a round. The average may be that of keys whose replicas are nearer or farther.
    pub(super) fn round_time(&self, step: &Step) -> Duration {
        step.phases.round_time.clamp(ROUND_MIN.max(self.phase_delay(step)), self.round_max(step))
    }

    /// Ends the wait of this phase after `time` at the latest.
    pub(super) fn wait(&mut self, step: &mut Step, time: Duration) {
        if step.context.now.mono + time < self.until {
            self.until = step.context.now.mono + time;
            step.context.wake(self.until, step.slot);
        }
    }

    /// How long a phase waits for answers.
    pub(super) fn silence_max(&self, step: &Step) -> Duration {
        (SILENCE_MAX + 2 * self.phase_delay(step)) * (1 << self.failures.0.min(4))
    }

    /// Until when answers are of use. The wait of the phase may be prolonged for as long as a request has time.
    pub(super) fn answers_deadline(&self) -> Mono {
        self.batch.last().map_or(self.until, |last| self.until.max(last.final_deadline()))
    }

    /// The wait of the phase is over. It goes on if its messages may only have been queued.
    pub(super) fn on_silence(&mut self, step: &mut Step) {
        let of_member =
            |member| step.live.queued_until(self.tracker.node(member), self.token.partition(), self.asked);
        // Replicas that have answered count too: the local one accepts a combined proposal only after them.
        let mut queued_until = self.tracker.asked.iter().filter_map(of_member).max();
        mutant!(load::QueuedPhaseRepeated => queued_until = None);
        let left = queued_until
            .map_or(Duration::ZERO, |at| (at + self.silence_max(step)).since(step.context.now.mono));
        // Waiting longer is always safe, and the requests still end at their deadlines. But a phase does not wait for answers that
        // it can do without, nor after a refusal: the next attempt may succeed without the replica that is silent.
        let is_needed = !self.tracker.waiting.is_empty() && !self.tracker.is_met();
        if left.is_zero() || !is_needed || !self.tracker.refusals.is_empty() {
            self.tracker.silent = std::mem::take(&mut self.tracker.waiting);
            return self.proceed(step);
        }
        self.until = Mono(u64::MAX);
        self.wait(step, left);
    }
}
