//! The token without which `kvctl dashboard` answers nothing. It is the first segment of each path.
//!
//! The page uses relative addresses, so it needs no code for that. A cookie would also be sent to all other ports of the host.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Redirect, Response};
use quorate_auth::SecretHash;

use crate::problem::Problem;

/// The secrets in the addresses of a listener.
pub struct Token {
    secret: String,
    single_use: String,
    is_used: AtomicBool,
}

impl Token {
    /// The listener serves the paths below `/secret/`, and redirects the first request for `/single_use` there. That address is for
    /// the command line of a browser, which other users of the machine can read. Both must be random and alphanumeric.
    pub fn new(secret: String, single_use: String) -> Token {
        Token { secret, single_use, is_used: AtomicBool::new(false) }
    }

    /// Moves all routes of `router` below the token.
    pub(crate) fn guard(self: Arc<Self>, router: Router) -> Router {
        Router::new().fallback_service(router).layer(middleware::from_fn_with_state(self, check))
    }
}

async fn check(State(token): State<Arc<Token>>, mut request: Request, next: Next) -> Response {
    let target = request.uri().path_and_query().map_or("", |target| target.as_str());
    let target = target.strip_prefix('/').unwrap_or(target);
    let (given, rest) = target.split_at(target.find('/').unwrap_or(target.len()));
    // Hashes are compared, so that the time says nothing about the secrets.
    let given = SecretHash::of(given.as_bytes());
    let is_secret = given == SecretHash::of(token.secret.as_bytes());
    if is_secret && let Ok(uri) = rest.parse::<Uri>() {
        *request.uri_mut() = uri;
        return next.run(request).await;
    }
    let is_single_use = given == SecretHash::of(token.single_use.as_bytes());
    if is_secret || (is_single_use && !token.is_used.swap(true, Ordering::Relaxed)) {
        return Redirect::temporary(&format!("/{}/", token.secret)).into_response();
    }
    let detail = "the token is missing or wrong: use the whole address that `kvctl dashboard` has printed; nothing was done";
    Problem::rejected(StatusCode::FORBIDDEN, "token-required", detail).into_response()
}
