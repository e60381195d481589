//! The routes, and the processing that all requests and answers share.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodRouter, get, post, put};
use bytes::Bytes;
use serde_json::json;
use tracing::{Instrument as _, Span, debug};

use crate::access::Needs::{self, Login, Nothing, ObserveOrOperate};
use crate::access::{self, USER};
use crate::claim::{CLAIM, Claim};
use crate::dashboard::SCHEMA;
use crate::frontend::{Frontend, Role};
use crate::node::Counter;
use crate::problem::{Problem, no_route};
use crate::trace::{self, RequestTrace, TRACEPARENT};
use crate::{
    admin, batch, body, commands, dashboard, delete_prefix, events, expiry, fault, head, health, hot_keys,
    increment, page, range, repair, reply, scan, snapshots, store, topology, truncate, views, watch,
};

/// The OpenAPI document; a test compares it with [`table`].
const OPENAPI: &[u8] = include_bytes!("../openapi.json");

/// Paths with what they need and their handlers.
pub(crate) type Routes = Vec<(&'static str, Needs, MethodRouter<Arc<Frontend>>)>;

/// The routes of a listener.
pub(crate) fn table(role: &Role) -> Routes {
    let fault = vec![("/api/v1/admin/fault", ObserveOrOperate, post(fault::fault))];
    match role {
        Role::Clients => {
            [key_routes(), page_routes(), view_routes(), node_routes(), client_routes()].concat()
        }
        Role::Admin(_) => [page_routes(), view_routes(), node_routes(), admin_routes(), fault].concat(),
        Role::Dashboard => {
            let demo = vec![("/api/v1/demo", ObserveOrOperate, post(crate::demo::control))];
            [page_routes(), view_routes(), key_routes(), fault, demo].concat()
        }
        Role::Recording(file) => [page_routes(), recording_routes(file.clone())].concat(),
    }
}

fn page_routes() -> Routes {
    vec![
        ("/", ObserveOrOperate, get(page::index).options(health::serving)),
        ("/dashboard/{name}", Login, get(page::file)),
        ("/openapi.json", Login, get(openapi)),
    ]
}

fn view_routes() -> Routes {
    vec![
        ("/api/v1/view", ObserveOrOperate, get(dashboard::view)),
        ("/api/v1/replicas", ObserveOrOperate, get(dashboard::replicas)),
    ]
}

fn key_routes() -> Routes {
    let store = || get(store::get).put(store::put).post(store::put).delete(store::delete);
    vec![
        ("/api/v1/store", Login, store()),
        ("/api/v1/store/", Login, store()),
        ("/api/v1/store/{*key}", Login, store()),
        ("/api/v1/range", Login, get(range::range)),
        ("/api/v1/commands", Login, post(commands::commands)),
        ("/api/v1/expiry", Login, put(expiry::set).delete(expiry::remove)),
        ("/api/v1/scan", Login, get(scan::scan)),
        ("/api/v1/watch", Login, get(watch::stream::watch)),
        ("/api/v1/explain", Login, get(views::explain)),
        ("/api/v1/hot-keys", ObserveOrOperate, get(hot_keys::hot_keys)),
    ]
}

/// `OPTIONS` is the default method of HAProxy's health checks.
fn node_routes() -> Routes {
    vec![
        ("/api/v1/topology", ObserveOrOperate, get(topology::topology)),
        ("/api/v1/gossip", ObserveOrOperate, get(topology::gossip)),
        ("/health/live", Nothing, get(health::live).options(health::live)),
        ("/health/ready", Nothing, get(health::ready).options(health::ready)),
        ("/health/serving", Nothing, get(health::serving).options(health::serving)),
        ("/version", Login, get(health::version)),
    ]
}

fn client_routes() -> Routes {
    vec![
        ("/api/v1/increment", Login, post(increment::increment)),
        ("/api/v1/scan.json", Login, get(scan::scan_json)),
        ("/api/v1/batch", Login, post(batch::batch)),
        ("/api/v1/delete-prefix", Login, post(delete_prefix::delete_prefix)),
        ("/api/v1/truncate", Login, post(truncate::truncate)),
        ("/api/v1/repair", ObserveOrOperate, get(repair::repair).post(repair::start)),
        ("/api/v1/cluster", ObserveOrOperate, get(views::cluster)),
        ("/api/v1/keyspaces", ObserveOrOperate, get(views::keyspaces)),
        ("/api/v1/nodes", ObserveOrOperate, get(views::nodes)),
        ("/api/v1/ring", ObserveOrOperate, get(views::ring)),
        ("/api/v1/hints", ObserveOrOperate, get(views::hints)),
        ("/api/v1/events", ObserveOrOperate, get(events::events)),
        ("/metrics", ObserveOrOperate, get(health::metrics)),
    ]
}

fn admin_routes() -> Routes {
    vec![
        ("/api/v1/admin/checkpoint", ObserveOrOperate, post(admin::checkpoint)),
        ("/api/v1/admin/drain", ObserveOrOperate, get(admin::draining).post(admin::drain)),
        ("/api/v1/admin/log", ObserveOrOperate, get(admin::log).post(admin::set_log)),
        (
            "/api/v1/admin/snapshots",
            ObserveOrOperate,
            get(snapshots::list).post(snapshots::create).delete(snapshots::delete),
        ),
        ("/api/v1/admin/topology", ObserveOrOperate, post(topology::change_members)),
        ("/api/v1/admin/keyspace", ObserveOrOperate, post(topology::change_keyspace)),
    ]
}

/// The file, and a view that refers the page to it.
fn recording_routes(file: Bytes) -> Routes {
    let view = || async { reply::json(StatusCode::OK, &json!({ "schema": SCHEMA, "recording": true })) };
    let file = || async { reply::with_type(StatusCode::OK, file, "application/x-ndjson") };
    vec![("/api/v1/view", Nothing, get(view)), ("/api/v1/recording", Nothing, get(file))]
}

async fn openapi() -> Response {
    reply::with_type(StatusCode::OK, OPENAPI.into(), "application/json")
}

/// The router of `frontend`.
pub(crate) fn router(frontend: &Arc<Frontend>) -> Router {
    let table = table(&frontend.role);
    let needs = table.iter().map(|(path, needs, _)| (*path, *needs)).collect();
    let listener = Arc::new(Listener { frontend: Arc::clone(frontend), needs });
    let routes =
        table.into_iter().fold(Router::new(), |router, (path, _, method)| router.route(path, method));
    let router = routes
        .fallback(no_route)
        .method_not_allowed_fallback(no_method)
        .layer(middleware::from_fn_with_state(listener, around))
        .with_state(Arc::clone(frontend));
    match frontend.token.clone() {
        Some(token) => token.guard(router),
        None => router,
    }
}

async fn no_method(request: Request) -> Problem {
    let detail = format!("method {} is not allowed here; see the Allow header", request.method());
    Problem::rejected(StatusCode::METHOD_NOT_ALLOWED, "method-not-allowed", detail)
}

/// A front end, and what each of its routes needs.
struct Listener {
    frontend: Arc<Frontend>,
    needs: Vec<(&'static str, Needs)>,
}

impl Listener {
    /// As the router, it compares the path as it was sent.
    fn needs(&self, method: &Method, path: &str) -> Needs {
        // This is HAProxy's default health check.
        if method == Method::OPTIONS && path == "/" {
            return Nothing;
        }
        let matches =
            |route: &str| route.split_once('{').map_or(route == path, |(prefix, _)| path.starts_with(prefix));
        self.needs.iter().find(|(route, _)| matches(route)).map_or(Login, |(_, needs)| *needs)
    }

    async fn answer(&self, request: Request, next: Next) -> Result<Response, Problem> {
        let request = head::checked(&self.frontend, request)?;
        match access::admit(self.needs(request.method(), request.uri().path()), &request) {
            Ok(user) => {
                let room = &self.frontend.room;
                let answer = async { body::count_until_sent(room, next.run(request).await).await };
                Ok(USER.scope(user, CLAIM.scope(Claim::new(room), answer)).await)
            }
            Err((problem, delay)) => {
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
                Err(problem)
            }
        }
    }
}

/// Checks the request head and the user, counts, and adds the headers that all answers have.
async fn around(State(listener): State<Arc<Listener>>, request: Request, next: Next) -> Response {
    let frontend = &listener.frontend;
    frontend.node.wait_while_paused();
    frontend.count(Counter::Request);
    let traced = trace::from_headers(request.headers())
        .and_then(|trace| Some(RequestTrace { trace, span: frontend.node.new_span()? }));
    let span = traced.as_ref().map_or_else(Span::none, RequestTrace::log_span);
    let answered = async { listener.answer(request, next).await.into_response() };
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
