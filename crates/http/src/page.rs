//! The files of the dashboard, which are compiled in.

use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use xxhash_rust::xxh3::xxh3_64;

use crate::frontend::{Role, Shared};
use crate::problem::no_route;
use crate::{accept, reply};

/// No inline script, nothing from other origins, not inside a frame.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

macro_rules! files {
    ($($name:literal),* $(,)?) => { &[$(($name, include_bytes!(concat!("../page/", $name)))),*] };
}

/// The files in `page/`, by name.
const FILES: &[(&str, &[u8])] = files![
    "api.js",
    "browser.js",
    "bytes.js",
    "changes.js",
    "charts.js",
    "collections.js",
    "conflicts.js",
    "content.js",
    "copies.js",
    "datacenters.js",
    "demo.js",
    "dialog.js",
    "dom.js",
    "draw.js",
    "editor.js",
    "elementform.js",
    "elements.js",
    "events.js",
    "faults.js",
    "format.js",
    "hotkeys.js",
    "icon.svg",
    "index.html",
    "keys.js",
    "keyspaces.js",
    "links.js",
    "listing.js",
    "live.js",
    "main.js",
    "nodes.js",
    "pattern.js",
    "placement.js",
    "playback.js",
    "player.js",
    "prefixes.js",
    "ranges.js",
    "rates.js",
    "recording.js",
    "repair.js",
    "resources.js",
    "ring.js",
    "rows.js",
    "selection.js",
    "snapshots.js",
    "style.css",
    "topology.js",
    "valuefield.js",
    "values.js",
    "verdict.js"
];

/// `GET /`. On a node, programs get 404, so that a health check of this path does not pass by mistake.
pub(crate) async fn index(State(frontend): Shared, request: Request) -> Response {
    let is_node = matches!(frontend.role, Role::Clients | Role::Admin(_));
    let mut response = if is_node && !accept::names_html(request.headers()) {
        no_route(request).await.into_response()
    } else {
        serve("index.html", request).await
    };
    reply::add(response.headers_mut(), header::VARY, "accept");
    response
}

/// `GET /dashboard/NAME`.
pub(crate) async fn file(request: Request) -> Response {
    let name = request.uri().path().trim_start_matches("/dashboard/").to_owned();
    serve(&name, request).await
}

async fn serve(name: &str, request: Request) -> Response {
    let Some(&(_, bytes)) = FILES.iter().find(|(known, _)| *known == name) else {
        return no_route(request).await.into_response();
    };
    let etag = format!("\"{:016x}\"", xxh3_64(bytes));
    let mut response = if reply::has_etag(request.headers(), &etag) {
        StatusCode::NOT_MODIFIED.into_response()
    } else {
        reply::with_type(StatusCode::OK, bytes.into(), media_type(name))
    };
    reply::add(response.headers_mut(), header::ETAG, &etag);
    reply::add(response.headers_mut(), header::CONTENT_SECURITY_POLICY, POLICY);
    response
}

fn media_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "application/octet-stream",
    }
}
