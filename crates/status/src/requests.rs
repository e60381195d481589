//! Counts of the requests for keys that a node has answered, and rates between two views.

use quorate_wire::{Figure, NodeStatus};
use serde::Serialize;

use crate::view::NodeView;

/// The inclusive upper bounds of the latency buckets, microseconds. One more bucket has all larger values.
pub const LATENCY_BOUNDS_US: [u64; 18] = [
    25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    2_500_000, 5_000_000, 10_000_000,
];
pub(crate) const BUCKETS: usize = LATENCY_BOUNDS_US.len() + 1;

/// Gets, puts, deletes and changes of expiry since a node's start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Requests {
    /// All of them, by latency; not cumulative.
    pub latency: [u64; BUCKETS],
    /// Those that were answered with an error.
    pub failed: u64,
}

impl Requests {
    /// Adds the counts of `other`.
    pub fn add(&mut self, other: &Requests) {
        self.latency.iter_mut().zip(other.latency).for_each(|(sum, more)| *sum += more);
        self.failed += other.failed;
    }

    /// Puts the counts into `status`.
    pub fn report(self, status: &mut NodeStatus) {
        status.latency = self.latency;
        status.counters.push(Figure::KeyRequestsFailed.entry(self.failed));
    }

    /// The counts in `status`; `None` if it has none.
    pub fn of(status: &NodeStatus) -> Option<Requests> {
        Some(Requests { latency: status.latency, failed: Figure::KeyRequestsFailed.of(status)? })
    }

    pub(crate) fn total(&self) -> u64 {
        self.latency.iter().sum()
    }

    /// Interpolates within the bucket, as Prometheus' `histogram_quantile` does.
    fn quantile_us(&self, quantile: f64) -> Option<u64> {
        let (mut rank, mut lower) = (self.total() as f64 * quantile, 0);
        for (count, upper) in self.latency.into_iter().zip(LATENCY_BOUNDS_US) {
            if count > 0 && rank <= count as f64 {
                return Some(lower + ((upper - lower) as f64 * rank / count as f64).round() as u64);
            }
            (rank, lower) = (rank - count as f64, upper);
        }
        (self.total() > 0).then_some(lower)
    }
}

/// Rates and latencies between two views.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Rates {
    /// Requests for keys.
    pub requests_per_second: f64,
    /// Those that were answered with an error.
    pub errors_per_second: f64,
    /// Copies updated by read repair and anti-entropy.
    pub repairs_per_second: f64,
    /// Those of them that anti-entropy has updated.
    #[serde(skip)]
    pub pulled_per_second: f64,
    /// The median latency; `None` without requests.
    pub p50_us: Option<u64>,
    /// The 99th percentile.
    pub p99_us: Option<u64>,
    /// Whether a node is left out.
    pub partial: bool,
}

impl Rates {
    /// The sum over the nodes of `now`, each timed by its own uptime. Nodes that have restarted or did not answer both
    /// times are left out; `None` if all are.
    pub fn between(before: &[NodeView], now: &[NodeView]) -> Option<Rates> {
        let (mut rates, mut all) = (None::<Rates>, Requests::default());
        for (requests, [by_reads, pulled], seconds) in now.iter().filter_map(|node| increase(before, node)) {
            let sum = rates.get_or_insert_default();
            sum.requests_per_second += requests.total() as f64 / seconds;
            sum.errors_per_second += requests.failed as f64 / seconds;
            sum.repairs_per_second += (by_reads + pulled) as f64 / seconds;
            sum.pulled_per_second += pulled as f64 / seconds;
            all.add(&requests);
        }
        let partial = now.iter().any(|node| increase(before, node).is_none());
        Some(Rates { p50_us: all.quantile_us(0.5), p99_us: all.quantile_us(0.99), partial, ..rates? })
    }
}

/// The requests, repairs and seconds of a node since `before`.
fn increase(before: &[NodeView], now: &NodeView) -> Option<(Requests, [u64; 2], f64)> {
    let before = before.iter().find(|node| node.id == now.id && node.generation == now.generation)?;
    let ms = now.uptime_ms?.checked_sub(before.uptime_ms?).filter(|ms| *ms > 0)?;
    let (old, new) = (before.latency?, now.latency?);
    let latency = std::array::from_fn(|at| new[at].saturating_sub(old[at]));
    let failed = now.requests?[1].saturating_sub(before.requests?[1]);
    let (old, new) = (before.repairs?, now.repairs?);
    let repairs = std::array::from_fn(|at| new[at].saturating_sub(old[at]));
    Some((Requests { latency, failed }, repairs, ms as f64 / 1e3))
}
