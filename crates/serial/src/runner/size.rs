//! The size of a keyspace that evicts, as far as its runner knows it.
//!
//! The figures of the nodes are up to a second old, and a client can write the whole size in less time. So the runner adds up its own
//! commits, and uses those figures only as corrections: they must lie among its recent estimates. If they don't, then keys have
//! expired, the runner is new, or the sizes of pages were guessed wrongly.
//!
//! An eviction can't be undone, so the two directions differ. The size falls as soon as most nodes report less. It rises only if all
//! report more, and as far as a count of the keys at `QUORUM` confirms that, because each node may have missed other deletions.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::{Size, Sizes};
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{Evict, Mono, PARTITIONS, Timestamp, mutant};

use super::eviction::Fullness;
use super::host::Tickets;
use super::key_scan::Survey;
use super::view::{States, View};
use super::{Context, RunnerEffect};

/// A figure is compared with the estimates of at least this time, and at most twice as long. Counts are this far apart.
const PERIOD: Duration = Duration::from_secs(1);
/// Evictions begin when less than the first share of the limit is free, and end at the second.
const FREE_PERCENT: [i64; 2] = [10, 11];
/// Far from the limit, a rise by this share of it is not worth a count.
const UNCHECKED_PERCENT_MAX: i64 = 5;
/// A count ends after so many keys. It then refutes a size that is 7 % too large.
const COUNTED_KEYS: usize = 4_096;

/// The bytes or the keys of all records, or of those that expire.
#[derive(Debug, Default)]
struct Estimate {
    used: i64,
    /// What all nodes report beyond that.
    rise: i64,
    /// The lowest and the highest estimate of the last period, and of the current one.
    ranges: [[i64; 2]; 2],
}

impl Estimate {
    fn follow(&mut self, least: i64, likely: i64) {
        let [last, current] = self.ranges;
        self.rise = (least - last[1].max(current[1])).max(0);
        self.correct((likely - last[0].min(current[0])).min(0));
    }

    fn correct(&mut self, error: i64) {
        self.ranges = self.ranges.map(|range| range.map(|used| used + error));
        self.used += error;
    }

    fn add(&mut self, growth: i64) {
        self.used += growth;
        let [lowest, highest] = self.ranges[1];
        self.ranges[1] = [lowest.min(self.used), highest.max(self.used)];
    }

    fn reported(&self) -> i64 {
        self.used + self.rise
    }
}

#[derive(Debug, Default)]
pub(super) struct KnownSize {
    /// In the order of [`Sizes`].
    estimates: [[Estimate; 2]; 2],
    period_ends: Mono,
    /// What most nodes report of the records that don't expire.
    likely_permanent: Size,
    limit: Size,
    /// Writes wait above this. It exceeds the limit after that was lowered, so that they go on while the size falls.
    allowed: Size,
    count: Option<Count>,
    next_count: Mono,
}

/// A count of the keys that is under way.
#[derive(Debug)]
struct Count {
    survey: Survey,
    scanned: Vec<Bytes>,
    /// The keys whose last state the scan may not see, each with whether it has a value.
    written: BTreeMap<Bytes, bool>,
}

impl Count {
    fn on_written(&mut self, writes: &States) {
        let keys = writes.iter().filter(|(key, _)| !key.starts_with(&RESERVED_KEY_PREFIX));
        self.written.extend(keys.map(|(key, state)| (Bytes::copy_from_slice(key), state.value.is_some())));
    }
}

impl KnownSize {
    /// Takes the latest figures of the nodes, and checks a rise.
    pub(super) fn poll(
        &mut self,
        cx: &Context,
        (fullness, view, flushed): (&Fullness, &View, Timestamp),
        tickets: &mut Tickets,
        out: &mut Vec<RunnerEffect>,
    ) {
        self.follow(cx.now.mono, fullness);
        let has_rise = self.estimates.as_flattened().iter().any(|it| it.rise > 0);
        let matters = |at: usize| {
            let estimate = &self.estimates[0][at];
            estimate.reported() > self.marks(at)[0]
                || estimate.rise > self.limit[at] * UNCHECKED_PERCENT_MAX / 100
        };
        if has_rise && (0..2).any(matters) && self.next_count <= cx.now.mono && self.count.is_none() {
            let count = Count { survey: Survey::new(cx), scanned: Vec::new(), written: BTreeMap::new() };
            self.count.insert(count).on_written(&view.unstored);
            self.next_count = cx.now.mono + PERIOD;
        }
        while let Some(Count { survey, scanned, written }) = &mut self.count
            && let Some(page) = survey.next_page(cx, tickets, out)
        {
            // The replicas may not have applied the last flush yet.
            let records = page.entries.into_iter().filter(|(_, record)| record.version.timestamp > flushed);
            scanned.extend(records.map(|(key, _)| key));
            if page.next.is_none() && (survey.keys >= COUNTED_KEYS || survey.partitions == PARTITIONS) {
                let found =
                    [scanned.iter().filter(|key| !written.contains_key(*key)).count(), survey.partitions];
                let written = written.values().filter(|has_value| **has_value).count();
                self.count = None;
                self.on_counted(found, written);
            }
        }
        // A scan that fails could go on for long, and the writes meanwhile would take ever more memory.
        self.count.take_if(|count| count.survey.retry_at > cx.now.mono);
    }

    fn follow(&mut self, now: Mono, fullness: &Fullness) {
        let begins_period = now >= self.period_ends;
        if begins_period {
            self.period_ends = now + PERIOD;
        }
        let figures = fullness.least.as_flattened().iter().zip(fullness.likely.as_flattened());
        for (estimate, (least, likely)) in self.estimates.as_flattened_mut().iter_mut().zip(figures) {
            if begins_period {
                estimate.ranges = [estimate.ranges[1], [estimate.used; 2]];
            }
            estimate.follow(*least, *likely);
        }
        self.likely_permanent = [0, 1].map(|at| fullness.likely[0][at] - fullness.likely[1][at]);
        self.limit = fullness.limit;
        self.allowed = [0, 1].map(|at| self.allowed[at].min(self.used()[0][at]).max(self.limit[at]));
    }

    /// A scan has found `keys` in so many `partitions`. So many others were `written` just before or meanwhile.
    fn on_counted(&mut self, [keys, partitions]: [usize; 2], written: usize) {
        let of_ring = |keys: f64| keys * PARTITIONS as f64 / partitions as f64 + written as f64;
        // A hash spreads the keys, so a part of the ring is hardly ever four standard deviations below the mean.
        let most = if partitions == PARTITIONS { keys as f64 } else { ((keys as f64).sqrt() + 2.0).powi(2) };
        let reported = self.estimates[0][1].reported() as f64;
        let mut share = if reported > of_ring(most) { of_ring(keys as f64) / reported } else { 1.0 };
        mutant!(forgetting::OutdatedCopyCounts => share = 1.0);
        for estimate in self.estimates.as_flattened_mut() {
            let confirmed = (estimate.reported() as f64 * share).round() as i64;
            estimate.correct((confirmed - estimate.used).clamp(0, estimate.rise));
        }
        self.allowed = [0, 1].map(|at| self.allowed[at].max(self.used()[0][at]));
    }

    pub(super) fn survey(&self) -> Option<&Survey> {
        self.count.as_ref().map(|count| &count.survey)
    }

    pub(super) fn survey_mut(&mut self) -> Option<&mut Survey> {
        self.count.as_mut().map(|count| &mut count.survey)
    }

    pub(super) fn on_committed(&mut self, growth: Sizes, writes: &States) {
        self.count.iter_mut().for_each(|count| count.on_written(writes));
        for (estimate, growth) in self.estimates.as_flattened_mut().iter_mut().zip(growth.as_flattened()) {
            estimate.add(*growth);
        }
    }

    pub(super) fn used(&self) -> Sizes {
        self.estimates.each_ref().map(|size| size.each_ref().map(|it| it.used))
    }

    pub(super) fn is_near_limit(&self) -> bool {
        (0..2).any(|at| self.above_target(at) > 0)
    }

    pub(super) fn is_full(&self) -> bool {
        (0..2).any(|at| self.used()[0][at] > self.allowed[at])
    }

    /// Whether all that `policy` may take is less than what should go.
    pub(super) fn is_target_out_of_reach(&self, policy: Evict) -> bool {
        (0..2).any(|at| !self.can_reach_target(policy, at))
    }

    /// How much should be evicted. If the target is out of reach, it is nothing below the limit, and a hundredth of it from there on.
    pub(super) fn excess(&self, policy: Evict) -> Size {
        [0, 1].map(|at| match (self.used()[0][at], self.limit[at]) {
            _ if self.can_reach_target(policy, at) => self.above_target(at),
            (used, limit) if used >= limit => used - limit + (limit / 100).max(1),
            _ => 0,
        })
    }

    fn can_reach_target(&self, policy: Evict, at: usize) -> bool {
        mutant!(forgetting::EvictsInVain => return true);
        let [all, expiring] = self.used();
        // The known size errs on the low side, which must not make the target seem nearer.
        let permanent = (all[at] - expiring[at]).max(self.likely_permanent[at]);
        policy != Evict::Expiring || self.above_target(at) == 0 || permanent <= self.marks(at)[1]
    }

    fn above_target(&self, at: usize) -> i64 {
        let ([begin, end], used) = (self.marks(at), self.used()[0][at]);
        if used > begin { used - end } else { 0 }
    }

    /// The sizes at which evictions begin and end.
    fn marks(&self, at: usize) -> [i64; 2] {
        FREE_PERCENT.map(|free| self.limit[at] - self.limit[at] * free / 100)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Keys of ten bytes, of which a keyspace may have 1,000.
    fn size_of(keys: i64, expiring: i64) -> Sizes {
        [[10 * keys, keys], [10 * expiring, expiring]]
    }

    fn report(size: &mut KnownSize, ms: u64, least: i64, likely: i64) {
        let (least, likely, limit) = (size_of(least, 0), size_of(likely, 0), [1 << 56, 1_000]);
        let fullness = Fullness { policy: Evict::All, least, likely, limit, can_writes_wait: true };
        size.follow(Mono(ms * 1_000_000), &fullness);
    }

    fn of_keys(keys: i64, expiring: i64) -> KnownSize {
        let mut size = KnownSize::default();
        report(&mut size, 0, 0, 0);
        size.on_committed(size_of(keys, expiring), &States::default());
        size
    }

    #[test]
    fn a_late_figure_does_not_count_the_commits_again() {
        let mut size = of_keys(950, 0);
        for (ms, measured) in [(200, 0), (600, 400), (1_100, 950), (5_000, 950)] {
            report(&mut size, ms, measured, measured);
            size.on_counted([950, PARTITIONS], 0);
            assert_eq!((size.excess(Evict::All), size.is_full()), ([0, 60], false), "at {ms} ms");
        }
        size.on_committed(size_of(51, 0), &States::default());
        assert!(size.is_full());
    }

    #[test]
    fn keys_that_have_expired_lower_the_size_at_once() {
        let mut size = of_keys(950, 0);
        (1..=3).for_each(|seconds| report(&mut size, 1_000 * seconds, 300, 300));
        assert_eq!(size.used(), size_of(300, 0));
    }

    #[test]
    fn the_size_rises_only_as_far_as_all_nodes_report_and_a_count_confirms() {
        let after = |least, found| {
            let mut size = of_keys(500, 0);
            report(&mut size, 100, least, 9_000);
            assert_eq!(size.used(), size_of(500, 0));
            size.on_counted(found, 0);
            size.used()[0]
        };
        assert_eq!(after(500, [9_000, PARTITIONS]), [5_000, 500]);
        assert_eq!(after(9_000, [600, PARTITIONS]), [6_000, 600]);
        assert_eq!(after(9_000, [100, PARTITIONS]), [5_000, 500]);
        assert_eq!(after(9_000, [4_300, PARTITIONS / 2]), [90_000, 9_000]);
        assert_eq!(after(9_000, [4_100, PARTITIONS / 2]), [82_000, 8_200]);
    }

    #[test]
    fn below_the_limit_nothing_is_evicted_unless_that_can_reach_the_target() {
        let excess = |(keys, expiring)| of_keys(keys, expiring).excess(Evict::Expiring)[1];
        assert_eq!([(900, 900), (940, 50), (940, 49), (999, 10), (1_000, 10)].map(excess), [0, 50, 0, 0, 10]);
        assert!(of_keys(940, 49).is_target_out_of_reach(Evict::Expiring));
        assert!(!of_keys(940, 0).is_target_out_of_reach(Evict::All));
    }

    #[test]
    fn far_above_a_new_limit_writes_wait_only_until_evictions_have_caught_up_with_them() {
        let mut size = KnownSize::default();
        report(&mut size, 0, 5_000, 5_000);
        size.on_counted([5_000, PARTITIONS], 0);
        let is_full_after = |growth| {
            size.on_committed(size_of(growth, 0), &States::default());
            report(&mut size, 0, 5_000, 5_000);
            size.is_full()
        };
        assert_eq!([0, 50, -30, -30, 5].map(is_full_after), [false, true, true, false, true]);
    }
}
