//! How much work of clients a shard may have started, so that it stays busy and its queues stay short.
//!
//! A request that has started waits in the queues of the processor, the disk and the replicas, and its deadline runs. One
//! that has not started costs nothing. So a driver starts a request only while [`Budget::has_room`].
//!
//! The budget is the work that finishes within a target time. For example, if 10,000 requests finish in a second and the
//! target is 30 ms, then 300 keep the shard busy, and more would only wait. The target lies above the *base latency*, which is what
//! requests take without a queue. So a slow disk or a far region does not count as overload.
//!
//! After a quiet time nothing is known about the capacity. The limit then begins low, and doubles with each round trip for as long as
//! the answers come in half of the target.
//!
//! Invariants:
//! - the limit is at least [`LIMIT_MIN`], unless the configured maximum is smaller, so there is always progress;
//! - the base latency rises only while little is in progress, so a standing queue can't become the base.
//!
//! Sources: Little's law; the slow start of TCP; Brakmo and Peterson, TCP Vegas (1995).

use std::time::Duration;

use quorate_types::{Mono, mutant};
use quorate_wire::{Command, RequestBody};

/// The smallest limit, and the weight of the largest request.
const LIMIT_MIN: u32 = 64;
/// The limits of a node's shards add up to at least this while no request has to wait. The shards share the disk and the links, and
/// even slow ones finish that much within a deadline.
const NODE_LIMIT_INITIAL: usize = 256;
/// The limit is at most this many times the work that was last seen in progress.
const GROWTH_MAX: u32 = 4;
/// How long requests may wait in queues, unless the base latency is longer.
const QUEUEING_TARGET: Duration = Duration::from_millis(30);
/// The limit is adjusted at most this often.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// This many bytes of values count as one more request.
const BYTES_PER_REQUEST: usize = 4 << 10;

/// The work that a shard has started for clients, and its limit. Work is measured in small requests ([`Budget::weight`]).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Budget {
    started: u32,
    limit: u32,
    limit_initial: u32,
    limit_max: u32,
    target_max: Duration,
    base_latency: Duration,
    /// Half of [`Budget::target`], kept because each answer is compared with it.
    quick_ns: u64,
    interval: Interval,
}

/// What has happened since the limit was last adjusted.
#[derive(Clone, Copy, Debug, Default)]
struct Interval {
    began: Mono,
    /// The most work that was in progress at a time.
    peak: u32,
    finished_work: u64,
    finished: u64,
    /// The sum of the latencies of those that have finished.
    latencies_ns: u64,
    has_made_wait: bool,
}

impl Budget {
    /// The budget of one of a node's `shards`, which refuses more than `requests_max` requests, and gives each at most `deadline`.
    pub fn new(requests_max: usize, deadline: Duration, shards: usize) -> Budget {
        let limit_initial = (NODE_LIMIT_INITIAL.div_ceil(shards.max(1)) as u32).max(LIMIT_MIN);
        let mut budget = Budget {
            started: 0,
            limit: limit_initial,
            limit_initial,
            limit_max: 0,
            target_max: Duration::ZERO,
            base_latency: Duration::ZERO,
            quick_ns: 0,
            interval: Interval::default(),
        };
        budget.set_limits(requests_max, deadline);
        budget
    }

    /// Changes what [`Budget::new`] was given. The work that has started stays counted.
    pub fn set_limits(&mut self, requests_max: usize, deadline: Duration) {
        // The other half is for requests from other shards, which don't spread evenly.
        self.limit_max = u32::try_from(requests_max.div_ceil(2)).unwrap_or(u32::MAX);
        self.limit = self.limit.min(self.limit_max);
        self.target_max = deadline / 2;
        self.set_base_latency(self.base_latency);
    }

    /// The work of a request with values of `bytes`.
    #[inline]
    pub fn weight(bytes: usize) -> u32 {
        (1 + bytes / BYTES_PER_REQUEST).min(LIMIT_MIN as usize) as u32
    }

    /// The bytes of the values in a request.
    #[inline]
    pub fn bytes_of(body: &RequestBody) -> usize {
        match body {
            RequestBody::Put { value, .. } => value.len(),
            RequestBody::CausalWrite { value: Some(value), .. } => value.len(),
            RequestBody::Change { .. } | RequestBody::Program { .. } => Budget::bytes_of_commands(body),
            _ => 0,
        }
    }

    /// Kept apart, so that [`Budget::bytes_of`] is small enough to be inlined.
    #[inline(never)]
    fn bytes_of_commands(body: &RequestBody) -> usize {
        match body {
            RequestBody::Change { commands, .. } => commands.iter().map(Command::bytes).sum(),
            RequestBody::Program { program, .. } => program.bytes(),
            _ => 0,
        }
    }

    /// The work that may be in progress. The last request that starts may exceed it by its weight.
    pub fn limit(&self) -> u32 {
        self.limit
    }

    /// Whether another request may start.
    #[inline]
    pub fn has_room(&self) -> bool {
        mutant!(load::BudgetIgnored => return true);
        self.started < self.limit
    }

    /// A request has started.
    #[inline]
    pub fn start(&mut self, weight: u32) {
        self.started += weight;
        self.interval.peak = self.interval.peak.max(self.started);
    }

    /// A request has ended, in whatever way, this many nanoseconds after its start.
    #[inline]
    pub fn finish(&mut self, weight: u32, latency_ns: u64) {
        assert!(self.started >= weight, "work of {weight} has ended, but only {} had started", self.started);
        // A limit that is not used says nothing about the capacity.
        if 2 * self.interval.peak > self.limit && latency_ns <= self.quick_ns {
            self.limit = self.limit.saturating_add(weight).min(self.limit_max);
        }
        self.started -= weight;
        self.interval.finished_work += u64::from(weight);
        self.interval.finished += 1;
        self.interval.latencies_ns = self.interval.latencies_ns.saturating_add(latency_ns);
    }

    /// Some request waits for room.
    pub fn on_waiting(&mut self) {
        self.interval.has_made_wait = true;
    }

    /// Adjusts the limit if that is due. The driver calls it in each tick.
    #[inline]
    pub fn on_time(&mut self, now: Mono) {
        // Without any answer, nothing is known yet about how long the requests take.
        let is_measured = self.interval.finished > 0 || self.started == 0;
        if now.since(self.interval.began) >= INTERVAL_MIN.max(self.base_latency) && is_measured {
            self.adjust(now);
        }
    }

    #[cold]
    fn adjust(&mut self, now: Mono) {
        let next = Interval { began: now, peak: self.started, ..Interval::default() };
        let Interval { began, peak, finished_work, finished, latencies_ns, has_made_wait } =
            std::mem::replace(&mut self.interval, next);
        let mut wanted = 0;
        if let Some(latency) = latencies_ns.checked_div(finished).map(Duration::from_nanos) {
            self.learn_base_latency(latency, peak);
            let target = self.target();
            // What finishes within the target.
            wanted = (finished_work as f64 * target.div_duration_f64(now.since(began))) as u32;
            // A slow disk answers in waves, so the rate of one interval may be far above the capacity. A queue's latency grows in
            // proportion to the work in it, which gives a second bound.
            wanted = wanted.min((f64::from(peak) * target.div_duration_f64(latency)) as u32);
            if latency <= target {
                // A low rate may only mean that the load began late in the interval.
                wanted = wanted.max(self.limit);
            }
        }
        // Later requests may be much slower than those that were measured.
        wanted = wanted.min(peak.saturating_mul(GROWTH_MAX));
        let least = if has_made_wait { LIMIT_MIN } else { self.limit_initial };
        self.limit = wanted.max(least).min(self.limit_max);
    }

    /// The latency that the limit aims at.
    fn target(&self) -> Duration {
        (self.base_latency + self.base_latency.max(QUEUEING_TARGET)).min(self.target_max)
    }

    fn set_base_latency(&mut self, latency: Duration) {
        self.base_latency = latency;
        self.quick_ns = u64::try_from(self.target().as_nanos() / 2).unwrap_or(u64::MAX);
    }

    fn learn_base_latency(&mut self, latency: Duration, peak: u32) {
        let base_latency = if peak < 2 * LIMIT_MIN {
            // So little forms no queue. If the base latency has grown, the limit falls until it gets here, and then recovers.
            latency
        } else if latency < self.base_latency / 2 {
            // Whatever was slow has recovered. What is measured now may be all queue, so the base is learned anew.
            Duration::ZERO
        } else {
            self.base_latency.min(latency)
        };
        self.set_base_latency(base_latency);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    /// A shard with more clients than it can serve.
    struct Saturated {
        budget: Budget,
        now_ms: u64,
        /// The start of each request in progress.
        started: VecDeque<u64>,
    }

    impl Saturated {
        fn new() -> Saturated {
            let budget = Budget::new(16_384, Duration::from_secs(2), 1);
            Saturated { budget, now_ms: 0, started: VecDeque::new() }
        }

        /// Answers `per_ms` requests in each millisecond, none sooner than `base_ms` after its start. Returns the number of
        /// answers and their longest latency.
        fn run(&mut self, seconds: u64, per_ms: usize, base_ms: u64) -> (u64, u64) {
            let (mut answers, mut longest_ms) = (0, 0);
            for _ in 0..seconds * 1_000 {
                self.now_ms += 1;
                self.budget.on_time(Mono(self.now_ms * 1_000_000));
                for _ in 0..per_ms {
                    let Some(start) = self.started.pop_front_if(|start| *start + base_ms <= self.now_ms)
                    else {
                        break;
                    };
                    self.budget.finish(1, (self.now_ms - start) * 1_000_000);
                    (answers, longest_ms) = (answers + 1, longest_ms.max(self.now_ms - start));
                }
                while self.budget.has_room() {
                    self.budget.start(1);
                    self.started.push_back(self.now_ms);
                }
                self.budget.on_waiting();
            }
            (answers, longest_ms)
        }
    }

    #[test]
    fn a_saturated_shard_stays_busy_and_its_queue_stays_short_whatever_its_capacity_and_base_latency() {
        for (per_ms, base_ms, latency_ms_max) in [(4, 1, 70), (200, 1, 35), (20, 80, 180), (10, 300, 650)] {
            let mut shard = Saturated::new();
            shard.run(8, per_ms, base_ms);
            let (answers, longest_ms) = shard.run(10, per_ms, base_ms);
            assert!(answers >= per_ms as u64 * 9_500, "{answers} answers at {per_ms}/ms and {base_ms} ms");
            assert!(longest_ms <= latency_ms_max, "{longest_ms} ms at {per_ms}/ms and {base_ms} ms");
        }
    }

    #[test]
    fn the_first_burst_neither_exceeds_the_deadline_of_a_slow_shard_nor_holds_back_a_fast_one() {
        let (_, longest_ms) = Saturated::new().run(3, 1, 1);
        assert!(longest_ms <= 600, "{longest_ms} ms");
        let (answers, _) = Saturated::new().run(1, 300, 10);
        assert!(answers >= 285_000, "{answers} answers");
    }

    #[test]
    fn a_wave_of_late_answers_does_not_count_as_a_high_rate() {
        let mut budget = Budget::new(16_384, Duration::from_secs(2), 4);
        (0..64).for_each(|_| budget.start(1));
        (0..64).for_each(|_| budget.finish(1, 800_000_000));
        budget.on_waiting();
        budget.on_time(Mono(100_000_000));
        assert_eq!(budget.limit(), 80, "64 requests take 0.8 s, and the target is 1 s");
    }

    #[test]
    fn the_shards_of_a_node_share_its_initial_limit() {
        let limit = |shards| Budget::new(16_384, Duration::from_secs(2), shards).limit();
        assert_eq!([1, 2, 4, 16].map(limit), [256, 128, 64, 64]);
    }

    #[test]
    fn the_queue_is_short_again_after_a_time_with_a_slow_disk() {
        let mut shard = Saturated::new();
        shard.run(10, 100, 400);
        shard.run(3, 100, 1);
        let (answers, longest_ms) = shard.run(2, 100, 1);
        assert_eq!(answers, 200_000);
        assert!(longest_ms <= 70, "{longest_ms} ms");
    }

    #[test]
    fn a_limit_that_was_learned_under_load_is_forgotten_when_the_shard_is_idle() {
        for per_ms in [1, 200] {
            let mut shard = Saturated::new();
            shard.run(3, per_ms, 1);
            assert_ne!(shard.budget.limit(), NODE_LIMIT_INITIAL as u32);
            shard.budget.finish(shard.started.len() as u32, 0);
            for second in [4, 5] {
                shard.budget.on_time(Mono(second * 1_000_000_000));
            }
            assert_eq!(shard.budget.limit(), NODE_LIMIT_INITIAL as u32);
        }
    }

    #[test]
    fn a_large_request_counts_as_several_small_ones() {
        assert_eq!([0, 4_095, 4_096, 100_000, 8 << 20].map(Budget::weight), [1, 1, 2, 25, 64]);
    }
}
