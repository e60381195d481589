//! `/api/v1/view` and `/api/v1/replicas`: the data of the dashboard.
//!
//! Invariants:
//! - all viewers share one view, so the load on the nodes does not depend on their number; without viewers there is none;
//! - a view needs no quorum, and does not count towards `requests_max`: it is needed most when requests fail.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_status::{ClusterStatus, FaultAction, LATENCY_BOUNDS_US, View};
use serde::Serialize;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::frontend::{Frontend, Shared};
use crate::params::{self, Params};
use crate::problem::Problem;
use crate::{outcome, reply};

/// The version of the view's format.
pub(crate) const SCHEMA: u32 = 1;
/// How long a view is reused: a little less than the interval at which the page asks.
const VIEW_AGE_MAX: Duration = Duration::from_millis(900);

/// The last view, and when it expires. Locked while the next one is made, so that other viewers wait for that one.
#[derive(Default)]
pub(crate) struct ViewCache(Mutex<Option<(Arc<Snapshot>, Instant)>>);

struct Snapshot {
    cluster: ClusterStatus,
    view: View,
    details: Value,
}

impl ViewCache {
    /// Makes the next viewer get a new view.
    pub(crate) async fn expire(&self) {
        if let Some((_, expires)) = &mut *self.0.lock().await {
            *expires = Instant::now();
        }
    }
}

async fn snapshot(frontend: &Frontend) -> Result<Arc<Snapshot>, Problem> {
    let mut last = frontend.views.0.lock().await;
    if let Some((snapshot, _)) = last.as_ref().filter(|(_, expires)| Instant::now() < *expires) {
        return Ok(Arc::clone(snapshot));
    }
    let mut cluster = frontend.node.cluster().await.ok_or_else(|| {
        let forbidden = |why| Problem::rejected(StatusCode::FORBIDDEN, "forbidden", why);
        frontend.node.denial().map_or_else(outcome::read_lost, forbidden)
    })?;
    cluster.faults.extend(frontend.faults.iter().flat_map(|faults| faults.active()));
    let mut view = View::of(&cluster, frontend.node.wall_ms());
    if let Some(faults) = &frontend.faults {
        for node in &mut view.nodes {
            node.actions =
                if node.fault.is_some() { vec![FaultAction::Recover] } else { faults.possible(&node.id) };
        }
    }
    for event in last.iter().flat_map(|(before, _)| view.changes(&before.view)) {
        frontend.node.feed().log(event);
    }
    let snapshot = Arc::new(Snapshot { details: cluster.details(), cluster, view });
    *last = Some((Arc::clone(&snapshot), Instant::now() + VIEW_AGE_MAX));
    Ok(snapshot)
}

/// The shared view, and the fields that depend on viewer and listener.
#[derive(Serialize)]
struct Body<'a> {
    #[serde(flatten)]
    view: &'a View,
    details: &'a Value,
    #[serde(flatten)]
    rest: Value,
}

/// `GET /api/v1/view?after=CURSOR`.
pub(crate) async fn view(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    let params = Params::parse(request.uri().query(), params::DASHBOARD)?;
    let after = params.text("after")?.unwrap_or_default();
    let (snapshot, feed) = (snapshot(&frontend).await?, frontend.node.feed());
    let (events, cursor) = feed.logged_after(after);
    let (has_keys, faults) = (!frontend.is_for_admin(), frontend.faults.as_ref());
    let fault_ms_max = faults.and_then(|faults| faults.duration_max()).map(|max| max.as_millis() as u64);
    let rest = json!({
        "schema": SCHEMA,
        "latency_bounds_us": LATENCY_BOUNDS_US,
        "events": events,
        "cursor": cursor,
        "draining": feed.is_closed(),
        "may": { "keys": has_keys, "fault": faults.is_some(), "fault_ms_max": fault_ms_max },
    });
    Ok(reply::json(StatusCode::OK, &Body { view: &snapshot.view, details: &snapshot.details, rest }))
}

/// `GET /api/v1/replicas`.
pub(crate) async fn replicas(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    Params::parse(request.uri().query(), params::REPLICAS)?;
    let Snapshot { cluster, view, .. } = &*snapshot(&frontend).await?;
    let indexes = cluster.replicas().ok_or_else(|| {
        let detail = "the members have just changed";
        Problem::failed(StatusCode::SERVICE_UNAVAILABLE, "unavailable", detail).retry_soon()
    })?;
    let index_bytes = if view.nodes.len() > 256 { 2 } else { 1 };
    let bytes: Vec<u8> =
        indexes.iter().flat_map(|index| index.to_be_bytes().into_iter().skip(2 - index_bytes)).collect();
    let body = json!({
        "ring": view.ring,
        "n": view.n,
        "nodes": view.nodes.iter().map(|node| &node.id).collect::<Vec<_>>(),
        "index_bytes": index_bytes,
        "replicas": BASE64_STANDARD.encode(bytes),
    });
    Ok(reply::json(StatusCode::OK, &body))
}
