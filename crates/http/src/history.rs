//! The figures of the last ten minutes, so that the charts are filled when a page opens.
//!
//! Invariants:
//! - the history has at most [`POINTS_MAX`] points, whose size does not depend on the cluster;
//! - it is made from counters that the nodes keep anyway, so requests do no work for it.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_status::{NodeView, Rates};
use serde::Serialize;

/// Time between two points.
pub(crate) const INTERVAL: Duration = Duration::from_secs(5);
const POINTS_MAX: usize = 120;

#[derive(Default)]
pub(crate) struct History {
    points: VecDeque<Point>,
    /// The counters from which the next point is computed.
    last: Vec<NodeView>,
}

/// The figures of the interval that ends at `at_ms`. Rates are per second.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Point {
    at_ms: u64,
    requests: f64,
    failed: f64,
    p50_us: Option<u64>,
    p99_us: Option<u64>,
    hints: u64,
    read_repairs: f64,
    pulled: f64,
    partial: bool,
}

impl Point {
    /// `None` if no node has answered both times.
    fn between(before: &[NodeView], now: &[NodeView], at_ms: u64) -> Option<Point> {
        let rates = Rates::between(before, now)?;
        Some(Point {
            at_ms,
            requests: rates.requests_per_second,
            failed: rates.errors_per_second,
            p50_us: rates.p50_us,
            p99_us: rates.p99_us,
            hints: now.iter().map(|node| node.hints).sum(),
            read_repairs: rates.repairs_per_second - rates.pulled_per_second,
            pulled: rates.pulled_per_second,
            partial: rates.partial,
        })
    }
}

impl History {
    /// Adds the point between the last counters and those in `now`.
    pub(crate) fn add(&mut self, now: Vec<NodeView>, at_ms: u64) {
        self.points.extend(Point::between(&self.last, &now, at_ms));
        if self.points.len() > POINTS_MAX {
            self.points.pop_front();
        }
        self.last = now;
    }

    /// Oldest first.
    pub(crate) fn points(&self) -> Vec<Point> {
        self.points.iter().copied().collect()
    }
}
