//! The view of the cluster, and the report of its hot keys, that all viewers of the dashboard share.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use quorate_status::{ClusterStatus, FaultAction, View};
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::node::{ClusterHotKeys, Faults, Node};
use crate::outcome;
use crate::problem::Problem;

/// How long a view is reused: a little less than the interval at which the page asks.
const VIEW_AGE_MAX: Duration = Duration::from_millis(900);
const REPORT_AGE_MAX: Duration = Duration::from_secs(2);

/// The last view, and when it expires. Locked while the next one is made, so that other viewers wait for that one.
#[derive(Default)]
pub(crate) struct ViewCache(Mutex<Option<(Arc<Snapshot>, Instant)>>);

pub(crate) struct Snapshot {
    pub(crate) cluster: ClusterStatus,
    pub(crate) view: View,
    pub(crate) details: Value,
}

impl ViewCache {
    /// Makes the next viewer get a new view.
    pub(crate) async fn expire(&self) {
        if let Some((_, expires)) = &mut *self.0.lock().await {
            *expires = Instant::now();
        }
    }

    /// The last view, or a new one if that has expired.
    pub(crate) async fn current(
        &self,
        node: &dyn Node,
        faults: Option<&dyn Faults>,
    ) -> Result<Arc<Snapshot>, Problem> {
        let mut last = self.0.lock().await;
        if let Some((snapshot, _)) = last.as_ref().filter(|(_, expires)| Instant::now() < *expires) {
            return Ok(Arc::clone(snapshot));
        }
        let mut cluster = node.cluster().await.ok_or_else(|| {
            let forbidden = |why| Problem::rejected(StatusCode::FORBIDDEN, "forbidden", why);
            node.denial().map_or_else(outcome::read_lost, forbidden)
        })?;
        cluster.faults.extend(faults.iter().flat_map(|faults| faults.active()));
        let mut view = View::of(&cluster, node.wall_ms());
        if let Some(faults) = faults {
            for node in &mut view.nodes {
                node.actions =
                    if node.fault.is_some() { vec![FaultAction::Recover] } else { faults.possible(&node.id) };
            }
        }
        for event in last.iter().flat_map(|(before, _)| view.changes(&before.view)) {
            node.feed().log(event);
        }
        let snapshot = Arc::new(Snapshot { details: cluster.details(), cluster, view });
        *last = Some((Arc::clone(&snapshot), Instant::now() + VIEW_AGE_MAX));
        Ok(snapshot)
    }
}

/// The last report, and when it expires. Locked while the next one is made, so that other viewers wait for that one.
#[derive(Default)]
pub(crate) struct HotKeysCache(Mutex<Option<(ClusterHotKeys, Instant)>>);

impl HotKeysCache {
    pub(crate) async fn current(&self, node: &dyn Node) -> ClusterHotKeys {
        let mut last = self.0.lock().await;
        if let Some((report, _)) = last.as_ref().filter(|(_, expires)| Instant::now() < *expires) {
            return report.clone();
        }
        let report = node.hot_keys().await;
        last.insert((report, Instant::now() + REPORT_AGE_MAX)).0.clone()
    }
}
