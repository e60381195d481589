//! Finds the user of each request, and checks its rights.
//!
//! Invariant: a request is checked twice, for its route and for each request that it sends to the node. Without a user the second
//! check fails.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_auth::{Action, Principal, Rights, Subject};
use quorate_commands::authorize_commands;
use quorate_transport::tls::Stream;
use quorate_types::{KeyspaceId, Refusal};
use quorate_wire::{ClientCounters, HandshakeRefusal, Login, RequestBody};
use tokio::net::TcpStream;

use crate::node::BoxFuture;
use crate::outcome;
use crate::problem::Problem;

/// TLS and the users of a node.
pub trait Security: Send + Sync + 'static {
    /// Makes the TLS handshake if the client begins one. `None`: it failed.
    fn accept(&self, stream: TcpStream, addr: SocketAddr)
    -> BoxFuture<'_, Option<(Stream, Arc<dyn Caller>)>>;

    /// Whether no client can read an answer without TLS.
    fn requires_tls(&self) -> bool;

    /// Whether a client without a login is refused.
    fn requires_login(&self) -> bool;
}

/// The other side of one connection.
pub trait Caller: Send + Sync + 'static {
    /// Its address.
    fn addr(&self) -> SocketAddr;

    /// The user of a request with these credentials.
    fn log_in(&self, login: Option<&Login>) -> Result<Principal, LoginRefused>;

    /// Decides whether `user` may do `action`, and writes that to the audit log.
    fn authorize(&self, user: &Principal, action: &Action<'_>) -> Result<(), Refusal>;

    /// Resolves when a reload has taken away what the connection was accepted for. An event stream would go on otherwise.
    fn revoked(&self) -> BoxFuture<'_, ()>;

    /// Where the connection counts its traffic.
    fn counters(&self) -> Arc<ClientCounters> {
        Arc::default()
    }
}

/// Why a client is not served.
#[derive(Clone, Debug)]
pub struct LoginRefused {
    /// The reason.
    pub why: HandshakeRefusal,
    /// How long the answer waits.
    pub delay: Duration,
}

impl From<HandshakeRefusal> for LoginRefused {
    fn from(why: HandshakeRefusal) -> LoginRefused {
        LoginRefused { why, delay: Duration::ZERO }
    }
}

const BASIC: &str = r#"Basic realm="quorate", charset="UTF-8""#;
const BEARER: &str = r#"Bearer realm="quorate""#;

/// What a route needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Needs {
    /// Not even TLS: health checks have no credentials.
    Nothing,
    /// A user. The rights in a keyspace are checked for each request to the node.
    Login,
    /// `observe` to get it, `operate` for all other methods.
    ObserveOrOperate,
}

tokio::task_local! {
    /// The caller of the current connection; `None`: the front end has no [`Security`].
    pub(crate) static CALLER: Option<Arc<dyn Caller>>;
    /// The user of the current request.
    pub(crate) static USER: Option<Principal>;
}

/// The user and the address of the client whose request this task serves.
pub fn current_client() -> Option<(Principal, SocketAddr)> {
    Some((USER.try_with(Clone::clone).ok()??, CALLER.try_with(Clone::clone).ok()??.addr()))
}

/// Checks `request` against its route, and returns its user if it has one.
pub(crate) fn admit(needs: Needs, request: &Request) -> Result<Option<Principal>, (Problem, Duration)> {
    CALLER.with(|caller| {
        let Some(caller) = caller.as_ref().filter(|_| needs != Needs::Nothing) else { return Ok(None) };
        let user = caller
            .log_in(login(request.headers()).as_ref())
            .map_err(|LoginRefused { why, delay }| (refused(&why, challenge(request.headers())), delay))?;
        check_route(&**caller, &user, needs, request).map_err(|problem| (problem, Duration::ZERO))?;
        Ok(Some(user))
    })
}

fn check_route(
    caller: &dyn Caller,
    user: &Principal,
    needs: Needs,
    request: &Request,
) -> Result<(), Problem> {
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    // A browser adds the credentials that it has stored, also for pages of other ports and subdomains.
    if !is_read && !user.is_anonymous() && is_cross_origin(request.headers()) {
        let detail = "a user's writes from pages of other origins are refused; nothing was done";
        return Err(Problem::rejected(StatusCode::FORBIDDEN, "cross-site", detail));
    }
    if needs == Needs::Login {
        return Ok(());
    }
    let verb = format!("{} {}", request.method(), request.uri().path());
    let rights = if is_read { Rights::OBSERVE } else { Rights::OPERATE };
    let action = Action::new(&verb, rights, request.uri().query().map_or(Subject::None, Subject::Text));
    caller.authorize(user, &action).map_err(|denied| outcome::refused(&denied))
}

/// Checks a request to the node.
pub(crate) fn authorize(body: &RequestBody) -> Result<(), Problem> {
    CALLER.with(|caller| {
        let Some(caller) = caller else { return Ok(()) };
        USER.with(|user| {
            let user = user.as_ref().ok_or_else(|| refused(&HandshakeRefusal::LoginRequired, BASIC))?;
            if let RequestBody::Program { keyspace, key: None, program } = body {
                let allowed = authorize_commands(program, *keyspace, user, &|it| caller.authorize(user, it));
                return allowed.map(drop).map_err(|denied| outcome::refused(&denied));
            }
            let action = Action::of_body(body);
            // Its route is in the audit log already.
            if action.keyspace.is_none() && user.rights(None).contains(action.needs) {
                return Ok(());
            }
            caller.authorize(user, &action).map_err(|denied| outcome::refused(&denied))
        })
    })
}

/// Whether the user may see keys of `keyspace`. If it may not, that is no denied request for the audit log.
pub(crate) fn may_read(verb: &str, keyspace: KeyspaceId) -> bool {
    let Some(caller) = CALLER.with(Clone::clone) else { return true };
    let action = Action { verb, needs: Rights::READ, keyspace: Some(keyspace), subject: Subject::None };
    USER.with(Clone::clone).is_some_and(|user| {
        user.rights(action.keyspace).contains(Rights::READ) && caller.authorize(&user, &action).is_ok()
    })
}

/// Whether the user lacks the permission to write in `keyspace`.
pub(crate) fn is_read_only(keyspace: KeyspaceId) -> bool {
    USER.with(|user| user.as_ref().is_some_and(|user| !user.rights(Some(keyspace)).contains(Rights::WRITE)))
}

/// `Basic`, or `Bearer NAME.SECRET`. An invalid header is the login of nobody.
fn login(headers: &HeaderMap) -> Option<Login> {
    let header = headers.get(header::AUTHORIZATION)?;
    let parsed = || {
        let (scheme, credentials) = header.to_str().ok()?.split_once(' ')?;
        if scheme.eq_ignore_ascii_case("bearer") {
            // Names may have dots, the secrets of `kvctl` have none.
            let (user, secret) = credentials.trim().rsplit_once('.')?;
            return Some(Login::new(user, secret));
        }
        let both = BASE64_STANDARD
            .decode(credentials.trim())
            .ok()
            .filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
        let colon = both.iter().position(|byte| *byte == b':')?;
        Some(Login::new(std::str::from_utf8(&both[..colon]).ok()?, &both[colon + 1..]))
    };
    Some(parsed().unwrap_or_else(|| Login::new("", "")))
}

/// At `Basic`, a browser opens its login dialog and holds the answer back. So the scripts of the node's own page get
/// `Bearer`, and can say that the login has become invalid. Its styles and other files need `Basic` to be loaded.
fn challenge(headers: &HeaderMap) -> &'static str {
    let has = |name, value| headers.get(name).is_some_and(|found| found == value);
    if has("sec-fetch-site", "same-origin") && has("sec-fetch-dest", "empty") { BEARER } else { BASIC }
}

fn refused(why: &HandshakeRefusal, challenge: &'static str) -> Problem {
    let forbidden = |kind, advice| {
        Problem::rejected(StatusCode::FORBIDDEN, kind, format!("{why}; {advice}; nothing was done"))
    };
    match why {
        HandshakeRefusal::TlsRequired => forbidden("tls-required", "use https:// at the same port"),
        HandshakeRefusal::Certificate { .. } => {
            forbidden("certificate-required", "`kvctl cert client` makes one")
        }
        _ => {
            let detail = format!("{why}; send Authorization: Basic, or Bearer NAME.SECRET; nothing was done");
            Problem::rejected(StatusCode::UNAUTHORIZED, "unauthorized", detail)
                .header(header::WWW_AUTHENTICATE, HeaderValue::from_static(challenge))
        }
    }
}

/// Whether the request is from a page that this listener did not serve. Another port of the same host is the same site,
/// but another origin.
pub(crate) fn is_cross_origin(headers: &HeaderMap) -> bool {
    if let Some(site) = headers.get("sec-fetch-site") {
        return site != "same-origin";
    }
    let Some(origin) = headers.get(header::ORIGIN) else { return false };
    let host = headers.get(header::HOST).map(HeaderValue::as_bytes).unwrap_or_default();
    let from = |scheme: &[u8]| origin.as_bytes().strip_prefix(scheme);
    from(b"http://").or_else(|| from(b"https://")) != Some(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_schemes_are_read_in_any_letter_case_and_other_headers_are_nobody() {
        let of = |text: &str| login(&HeaderMap::from_iter([(header::AUTHORIZATION, text.parse().unwrap())]));
        let basic = BASE64_STANDARD.encode("a.b:s:t");
        assert_eq!(of(&format!("basic  {basic}")), Some(Login::new("a.b", "s:t")));
        assert_eq!(of("BEARER a.b.s"), Some(Login::new("a.b", "s")));
        for invalid in ["Bearer s", "Basic !", "Basic YQ==", "Basic", &format!("Digest {basic}")] {
            assert_eq!(of(invalid), Some(Login::new("", "")), "{invalid}");
        }
        assert_eq!(login(&HeaderMap::new()), None);
    }
}
