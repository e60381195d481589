//! The routes, and the processing that all requests and answers share.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodRouter, get, post};
use tracing::{Instrument as _, Span, debug};

use crate::frontend::{Frontend, Role, Shared};
use crate::node::Counter;
use crate::problem::Problem;
use crate::trace::{self, RequestTrace, TRACEPARENT};
use crate::{
    admin, batch, dashboard, events, fault, head, health, page, recording, repair, reply, scan, snapshots,
    store, topology, truncate, views,
};

/// The OpenAPI document; a test compares it with [`table`].
const OPENAPI: &[u8] = include_bytes!("../openapi.json");

/// Paths with their handlers.
pub(crate) type Routes = Vec<(&'static str, MethodRouter<Arc<Frontend>>)>;

/// The routes of a listener.
pub(crate) fn table(role: &Role) -> Routes {
    let fault = vec![("/api/v1/admin/fault", post(fault::fault))];
    match role {
        Role::Clients => {
            [page_routes(), view_routes(), key_routes(), node_routes(), client_routes()].concat()
        }
        Role::Admin(_) => [page_routes(), view_routes(), node_routes(), admin_routes(), fault].concat(),
        Role::Dashboard => [page_routes(), view_routes(), key_routes(), fault].concat(),
        Role::Recording(file) => [page_routes(), recording::routes(file.clone())].concat(),
    }
}

fn page_routes() -> Routes {
    vec![("/", get(page::index)), ("/dashboard/{name}", get(page::file)), ("/openapi.json", get(openapi))]
}

fn view_routes() -> Routes {
    vec![("/api/v1/view", get(dashboard::view)), ("/api/v1/replicas", get(dashboard::replicas))]
}

fn key_routes() -> Routes {
    let store = || get(store::get).put(store::put).post(store::put).delete(store::delete);
    vec![
        ("/api/v1/store", store()),
        ("/api/v1/store/", store()),
        ("/api/v1/store/{*key}", store()),
        ("/api/v1/scan", get(scan::scan)),
        ("/api/v1/explain", get(views::explain)),
    ]
}

fn node_routes() -> Routes {
    vec![
        ("/api/v1/topology", get(topology::topology)),
        ("/api/v1/gossip", get(topology::gossip)),
        ("/health/live", get(health::live)),
        ("/health/ready", get(health::ready)),
        ("/version", get(health::version)),
    ]
}

fn client_routes() -> Routes {
    vec![
        ("/api/v1/batch", post(batch::batch)),
        ("/api/v1/truncate", post(truncate::truncate)),
        ("/api/v1/repair", get(repair::repair).post(repair::start)),
        ("/api/v1/cluster", get(views::cluster)),
        ("/api/v1/keyspaces", get(views::keyspaces)),
        ("/api/v1/nodes", get(views::nodes)),
        ("/api/v1/ring", get(views::ring)),
        ("/api/v1/hints", get(views::hints)),
        ("/api/v1/events", get(events::events)),
        ("/metrics", get(health::metrics)),
    ]
}

fn admin_routes() -> Routes {
    vec![
        ("/api/v1/admin/checkpoint", post(admin::checkpoint)),
        ("/api/v1/admin/drain", get(admin::draining).post(admin::drain)),
        ("/api/v1/admin/log", get(admin::log).post(admin::set_log)),
        ("/api/v1/admin/snapshots", get(snapshots::list).post(snapshots::create).delete(snapshots::delete)),
        ("/api/v1/admin/topology", post(topology::change_members)),
        ("/api/v1/admin/keyspace", post(topology::change_keyspace)),
    ]
}

async fn openapi() -> Response {
    reply::with_type(StatusCode::OK, OPENAPI.into(), "application/json")
}

/// The router of `frontend`.
pub(crate) fn router(frontend: &Arc<Frontend>) -> Router {
    let table = table(&frontend.role);
    let routes = table.into_iter().fold(Router::new(), |router, (path, method)| router.route(path, method));
    routes
        .fallback(no_route)
        .method_not_allowed_fallback(no_method)
        .layer(middleware::from_fn_with_state(Arc::clone(frontend), around))
        .with_state(Arc::clone(frontend))
}

pub(crate) async fn no_route(request: Request) -> Problem {
    let detail = format!("no route {}; /openapi.json lists them", request.uri().path());
    Problem::rejected(StatusCode::NOT_FOUND, "no-such-route", detail)
}

async fn no_method(request: Request) -> Problem {
    let detail = format!("method {} is not allowed here; see the Allow header", request.method());
    Problem::rejected(StatusCode::METHOD_NOT_ALLOWED, "method-not-allowed", detail)
}

/// Checks the request head, counts, and adds the headers that all answers have.
async fn around(State(frontend): Shared, request: Request, next: Next) -> Response {
    frontend.node.wait_while_paused();
    frontend.count(Counter::Request);
    let traced = trace::from_headers(request.headers())
        .and_then(|trace| Some(RequestTrace { trace, span: frontend.node.new_span()? }));
    let span = traced.as_ref().map_or_else(Span::none, RequestTrace::log_span);
    let answered = async {
        match head::checked(&frontend, request) {
            Ok(request) => next.run(request).await,
            Err(problem) => problem.into_response(),
        }
    };
    let mut response = trace::scope(traced, answered).instrument(span.clone()).await;
    if response.status().is_server_error() {
        frontend.count(Counter::ServerError);
    } else if response.status().is_client_error() && !response.headers().contains_key(reply::ABSENT) {
        frontend.count(Counter::ClientError);
    }
    let headers = response.headers_mut();
    reply::add(headers, reply::COORDINATOR, &frontend.info.node);
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    let Some(RequestTrace { trace, .. }) = traced else { return response };
    headers.insert(TRACEPARENT, trace::header(&trace));
    span.in_scope(|| debug!(status = response.status().as_u16(), "traced request answered"));
    response.extensions_mut().insert(span);
    response
}
