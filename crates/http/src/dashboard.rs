//! `/api/v1/view` and `/api/v1/replicas`: the data of the dashboard.
//!
//! Invariants:
//! - all viewers share one view, so the load on the nodes does not depend on their number;
//! - a view needs no quorum, and does not count towards `requests_max`: it is needed most when requests fail.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_status::{LATENCY_BOUNDS_US, NodeView, View};
use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::MissedTickBehavior;

use crate::frontend::{Frontend, RUNS_DEMO, Role, Shared};
use crate::params::{self, Params};
use crate::problem::Problem;
use crate::view_cache::Snapshot;
use crate::{access, demo, history, reply};

/// The version of the view's format.
pub(crate) const SCHEMA: u32 = 1;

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
    let (snapshot, feed) = (frontend.snapshot().await?, frontend.node.feed());
    let (events, cursor) = feed.logged_after(after);
    let (has_keys, faults) = (!frontend.is_for_admin(), frontend.faults.as_ref());
    let fault_ms_max = faults.and_then(|faults| faults.duration_max()).map(|max| max.as_millis() as u64);
    let history = if after.is_empty() { frontend.history.borrow().points() } else { Vec::new() };
    // `kvctl` has no logins of its own. It writes as the user with which it has asked the nodes.
    let is_kvctl = matches!(frontend.role, Role::Dashboard);
    let read_only = snapshot.cluster.view.keyspaces.iter().filter(|keyspace| {
        access::is_read_only(keyspace.id)
            || is_kvctl && snapshot.cluster.reports_of(keyspace.id).any(|it| it.is_read_only)
    });
    let rest = json!({
        "schema": SCHEMA,
        "latency_bounds_us": LATENCY_BOUNDS_US,
        "events": events,
        "cursor": cursor,
        "history": history,
        "demo": frontend.demo.as_deref().map(demo::state),
        "shared_process": RUNS_DEMO.load(Ordering::Relaxed),
        "draining": feed.is_closed(),
        "read_only": read_only.map(|keyspace| &keyspace.name).collect::<Vec<_>>(),
        "may": { "keys": has_keys, "fault": faults.is_some(), "fault_ms_max": fault_ms_max },
    });
    Ok(reply::json(StatusCode::OK, &Body { view: &snapshot.view, details: &snapshot.details, rest }))
}

impl Frontend {
    /// Adds a point to the history at each interval, until it is dropped.
    pub(crate) async fn record_history(self: Arc<Self>) {
        let mut interval = tokio::time::interval(history::INTERVAL);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            interval.tick().await;
            let nodes = self.recorded_nodes().await.unwrap_or_default();
            self.history.send_modify(|history| history.add(nodes, self.node.wall_ms()));
        }
    }

    async fn recorded_nodes(&self) -> Option<Vec<NodeView>> {
        match self.role {
            // If all nodes kept asking each other, the cost would grow with the square of their number.
            Role::Clients | Role::Admin(_) => Some(NodeView::all(&self.node.own_status().await?)),
            // Each refused request is a line in the audit log of a node, so only a viewer may cause another one.
            Role::Dashboard if self.node.denial().is_some() => None,
            // A new view also logs the events since the last one.
            Role::Dashboard => Some(self.snapshot().await.ok()?.view.nodes.clone()),
            Role::Recording(_) => None,
        }
    }
}

/// `GET /api/v1/replicas`.
pub(crate) async fn replicas(State(frontend): Shared, request: Request) -> Result<Response, Problem> {
    Params::parse(request.uri().query(), params::REPLICAS)?;
    let Snapshot { cluster, view, .. } = &*frontend.snapshot().await?;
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
