//! Events for limits that were reached, at most one a second for each limit. A limit in use refuses thousands of
//! requests a second, and each refusal must stay cheap.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::feed::NodeEvent;
use crate::node::Node;

/// The time between two reports.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// How often each limit had been reached at the last report.
#[derive(Debug, Default)]
pub(crate) struct LimitHits(BTreeMap<&'static str, u64>);

impl LimitHits {
    /// Publishes an event for each limit that was reached since the last report.
    pub(crate) fn report(&mut self, node: &dyn Node) {
        for (limit, total) in node.limits_reached() {
            let reported = self.0.entry(limit).or_default();
            let hits = total.saturating_sub(*reported);
            if hits > 0 {
                *reported = total;
                node.feed().publish(node.wall_ms(), &NodeEvent::LimitHit { limit, hits, total });
            }
        }
    }
}
