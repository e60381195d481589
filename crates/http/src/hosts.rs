//! Protection against DNS rebinding: the host names that requests may name.
//!
//! A web page can make its own host name resolve to this machine. The browser then treats the node as the page's server and
//! lets the page read and write; only `Host` shows the foreign name. IP addresses, names without a dot, names below
//! `localhost` and names in the configuration can't be such names.
//!
//! A page that withholds its referrer reads with the same headers as a program, so all requests are checked. Only a listener
//! beyond loopback that requires a login lets programs use any name: a page of another name has no login.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header, request};

use crate::problem::Problem;

/// Health checks and scrapers use names of their own, such as that of a pod. These routes show no key and change nothing.
const UNCHECKED: [&str; 4] = ["/health/live", "/health/ready", "/health/serving", "/metrics"];

/// The host names that a listener accepts in requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hosts {
    names: BTreeSet<String>,
    is_loopback: bool,
}

impl Hosts {
    /// The names for a listener at address `listener`: those in `names` (without ports), and those that no page can have.
    pub fn new<'a>(listener: IpAddr, names: impl IntoIterator<Item = &'a str>) -> Hosts {
        let names = names.into_iter().map(normalized).collect();
        Hosts { names, is_loopback: listener.to_canonical().is_loopback() }
    }

    /// Refuses requests for unknown hosts. The head has at most one `Host`, and it is valid.
    pub(crate) fn check(
        &self,
        parts: &request::Parts,
        requires_login: impl Fn() -> bool,
    ) -> Result<(), Problem> {
        let header = parts.headers.get(header::HOST).and_then(|value| value.to_str().ok()?.parse().ok());
        // RFC 9112 §3.2.2: the host of an absolute target takes precedence.
        let named: Option<Authority> = parts.uri.authority().cloned().or(header);
        let Some(named) = named.filter(|named| named.host().contains('.')) else { return Ok(()) };
        let name = normalized(named.host());
        let is_guarded = || !self.is_loopback && !is_from_page(&parts.headers) && requires_login();
        if self.is_known(&name) || UNCHECKED.contains(&parts.uri.path()) || is_guarded() {
            return Ok(());
        }
        let detail = format!(
            "unknown host {name:?}: if clients use this name for the node, add hosts = {name:?} to the section [http] of the \
             configuration; nothing was done"
        );
        Err(Problem::rejected(StatusCode::MISDIRECTED_REQUEST, "unknown-host", detail).with("host", name))
    }

    fn is_known(&self, name: &str) -> bool {
        let is_local = name == "localhost" || name.ends_with(".localhost");
        is_local || is_address(name) || self.names.contains(name)
    }
}

/// `name` in lower case, without a final dot.
fn normalized(name: &str) -> String {
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}

fn is_address(name: &str) -> bool {
    let bracketed = name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    match bracketed {
        // A zone may follow the address (RFC 6874).
        Some(address) => address.split('%').next().is_some_and(|ip| ip.parse::<Ipv6Addr>().is_ok()),
        None => name.parse::<IpAddr>().is_ok(),
    }
}

/// Browsers send one of these headers with each write, and with each read unless the page withholds its referrer.
fn is_from_page(headers: &HeaderMap<HeaderValue>) -> bool {
    headers.contains_key(header::ORIGIN)
        || headers.contains_key(header::REFERER)
        || headers.contains_key("sec-fetch-site")
}

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::*;

    const LOOPBACK: &str = "127.0.0.1";
    const OTHERS: [&str; 3] = ["0.0.0.0", "::", "10.0.0.1"];

    /// Whether a listener at `listener` answers a request with these headers, one a line.
    fn answers_with(requires_login: fn() -> bool, listener: &str, target: &str, headers: &str) -> bool {
        let hosts = Hosts::new(listener.parse().unwrap(), ["n1.example", "KV.example"]);
        let lines = headers.lines().filter_map(|line| line.split_once(": "));
        let request = lines.fold(Request::get(target), |request, (name, value)| request.header(name, value));
        hosts.check(&request.body(()).unwrap().into_parts().0, requires_login).is_ok()
    }

    fn answers(listener: &str, target: &str, headers: &str) -> bool {
        answers_with(|| false, listener, target, headers)
    }

    #[test]
    fn without_a_login_every_listener_answers_only_names_that_no_foreign_page_can_have() {
        for known in [
            "127.0.0.1:7380",
            "10.1.2.3",
            "[::1]:7380",
            "localhost",
            "LOCALHOST.:7380",
            "db.localhost",
            "N1.example:7380",
            "kv.example",
            "service_1:7380",
        ] {
            assert!(answers(LOOPBACK, "/", &format!("host: {known}")), "{known}");
        }
        for other in [
            "evil.example:7380",
            "n1.example.evil.example",
            "localhost.evil.example",
            "127.0.0.1.evil.example",
            "example.",
        ] {
            for listener in [LOOPBACK, "::1", "::ffff:127.0.0.1"].into_iter().chain(OTHERS) {
                assert!(!answers(listener, "/", &format!("host: {other}")), "{other} at {listener}");
            }
        }
        assert!(!answers(LOOPBACK, "http://evil.example/", "host: localhost"), "the target's host counts");
    }

    #[test]
    fn health_checks_and_scrapers_use_any_name() {
        let paths = [
            "/health/live",
            "/health/ready",
            "/health/serving",
            "/metrics?x",
            "/health/../api/v1/scan",
            "/metrics/",
        ];
        for listener in [LOOPBACK, "::"] {
            assert_eq!(
                paths.map(|path| answers(listener, path, "host: any.example")),
                [true, true, true, true, false, false]
            );
        }
    }

    #[test]
    fn with_a_login_programs_use_any_name_beyond_loopback_and_pages_do_not() {
        let answers = |listener, headers: &str| answers_with(|| true, listener, "/", headers);
        assert!(!answers(LOOPBACK, "host: any.example"));
        for listener in OTHERS {
            assert!(answers(listener, "host: any.example"));
            for page in
                ["origin: http://any.example", "referer: http://any.example/", "sec-fetch-site: same-origin"]
            {
                assert!(!answers(listener, &format!("host: any.example\n{page}")), "{page}");
                assert!(answers(listener, &format!("host: kv.example:7380\n{page}")), "{page}");
            }
        }
    }
}
