//! What has recently happened in a serial keyspace: whether its runner is busy, which limits have refused large runs, and
//! whether pages were missing.

use std::time::Duration;

use quorate_types::{Limit, Mono};
use quorate_wire::{Batch, Work};

/// A runner has a share of the node's memory for caches for this long after a request.
const BUSY_FOR: Duration = Duration::from_secs(30);
/// A series of refusals ends after this time without one.
const REFUSALS_SHOWN_FOR: Duration = Duration::from_mins(15);
/// A missing page is reported for this long after a request has met it.
const MISSING_PAGE_SHOWN_FOR: Duration = Duration::from_mins(1);
const LIMITS: [Limit; 2] = [Limit::SerialWorkBytes, Limit::SerialTime];

#[derive(Debug, Default)]
pub(super) struct Activity {
    busy_until: Mono,
    lacks_pages_until: Mono,
    /// For each of [`LIMITS`], the length of the latest series of refusals, and when it ends.
    refusals: [(u64, Mono); LIMITS.len()],
}

impl Activity {
    /// The runner has got `batch`. Peeks do not count, because idle workers cause them without end.
    pub(super) fn on_batch(&mut self, now: Mono, batch: &Batch) {
        if batch.works.iter().any(|work| !matches!(work, Work::Peek(_))) {
            self.busy_until = now + BUSY_FOR;
        }
    }

    pub(super) fn is_busy(&self, now: Mono) -> bool {
        now < self.busy_until
    }

    pub(super) fn on_missing_page(&mut self, now: Mono) {
        self.lacks_pages_until = now + MISSING_PAGE_SHOWN_FOR;
    }

    pub(super) fn lacks_pages(&self, now: Mono) -> bool {
        now < self.lacks_pages_until
    }

    /// A request of this node has exceeded `limit`.
    pub(super) fn on_refusal(&mut self, now: Mono, limit: Limit) {
        if let Some(at) = LIMITS.iter().position(|it| *it == limit) {
            let (count, until) = self.refusals[at];
            self.refusals[at] = (if now < until { count + 1 } else { 1 }, now + REFUSALS_SHOWN_FOR);
        }
    }

    /// For each of [`LIMITS`], the length of the series of refusals that has not ended, or 0.
    pub(super) fn recent_refusals(&self, now: Mono) -> [u64; LIMITS.len()] {
        self.refusals.map(|(count, until)| if now < until { count } else { 0 })
    }
}

#[cfg(test)]
mod tests {
    use quorate_types::{Generation, KeyspaceId};
    use quorate_wire::BatchId;

    use super::*;

    fn at(seconds: u64) -> Mono {
        Mono(0) + Duration::from_secs(seconds)
    }

    #[test]
    fn a_series_of_refusals_ends_after_fifteen_minutes_without_one() {
        let mut activity = Activity::default();
        for (second, limit) in [(0, Limit::SerialTime), (899, Limit::SerialTime), (900, Limit::SerialRuns)] {
            activity.on_refusal(at(second), limit);
        }
        assert_eq!(activity.recent_refusals(at(1_798)), [0, 2]);
        assert_eq!(activity.recent_refusals(at(1_799)), [0, 0]);
        activity.on_refusal(at(1_799), Limit::SerialTime);
        assert_eq!(activity.recent_refusals(at(1_799)), [0, 1]);
    }

    #[test]
    fn a_missing_page_is_reported_until_no_request_has_met_one_for_a_minute() {
        let mut activity = Activity::default();
        assert!(!activity.lacks_pages(at(0)));
        activity.on_missing_page(at(0));
        activity.on_missing_page(at(50));
        assert_eq!([109, 110].map(|second| activity.lacks_pages(at(second))), [true, false]);
    }

    #[test]
    fn peeks_do_not_keep_a_runner_busy() {
        let batch = |work| Batch::new(KeyspaceId(1), BatchId::new(Generation(1), 1), 100, vec![work]);
        let mut activity = Activity::default();
        activity.on_batch(at(0), &batch(Work::Read("k".into())));
        activity.on_batch(at(20), &batch(Work::Peek(vec!["k".into()])));
        assert_eq!([29, 30].map(|second| activity.is_busy(at(second))), [true, false]);
    }
}
