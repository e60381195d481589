//! Protection against DNS rebinding: the host names that requests may name.
//!
//! A web page can make its own host name resolve to this machine. The browser then treats the node as the page's server and
//! lets the page read and write; only `Host` shows the foreign name. IP addresses, `localhost` and names in the configuration
//! can't be such names.
//!
//! On loopback addresses all requests are checked. On others only those from web pages are, so that programs can use any name
//! that resolves to the node. A read whose page withholds the referrer can't be recognised there.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header, request};

use crate::problem::Problem;

/// The host names that a listener accepts in requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hosts {
    names: BTreeSet<String>,
    is_loopback: bool,
}

impl Hosts {
    /// The names for a listener at address `listener`: those in `names` (without ports), `localhost` and all addresses.
    pub fn new<'a>(listener: IpAddr, names: impl IntoIterator<Item = &'a str>) -> Hosts {
        let names = names.into_iter().map(normalized).collect();
        Hosts { names, is_loopback: listener.to_canonical().is_loopback() }
    }

    /// Refuses requests for unknown hosts. The head has at most one `Host`, and it is valid.
    pub(crate) fn check(&self, parts: &request::Parts) -> Result<(), Problem> {
        if !self.is_loopback && !is_from_page(&parts.headers) {
            return Ok(());
        }
        let header = parts.headers.get(header::HOST).and_then(|value| value.to_str().ok()?.parse().ok());
        // RFC 9112 §3.2.2: the host of an absolute target takes precedence.
        let named: Option<Authority> = parts.uri.authority().cloned().or(header);
        let Some(name) = named.map(|authority| normalized(authority.host())) else { return Ok(()) };
        if self.is_known(&name) {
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

    /// Whether a listener at `listener` answers a request with these headers, one a line.
    fn answers(listener: &str, target: &str, headers: &str) -> bool {
        let hosts = Hosts::new(listener.parse().unwrap(), ["n1.example", "KV"]);
        let lines = headers.lines().filter_map(|line| line.split_once(": "));
        let request = lines.fold(Request::get(target), |request, (name, value)| request.header(name, value));
        hosts.check(&request.body(()).unwrap().into_parts().0).is_ok()
    }

    #[test]
    fn on_loopback_addresses_localhost_and_names_of_the_configuration_are_answered_and_no_others() {
        for known in [
            "127.0.0.1:7380",
            "10.1.2.3",
            "[::1]:7380",
            "localhost",
            "LOCALHOST.:7380",
            "db.localhost",
            "N1.example:7380",
            "kv",
        ] {
            assert!(answers(LOOPBACK, "/", &format!("host: {known}")), "{known}");
        }
        for other in [
            "evil.example:7380",
            "n1.example.evil.example",
            "localhost.evil.example",
            "127.0.0.1.evil.example",
            "n1",
        ] {
            for listener in [LOOPBACK, "::1", "::ffff:127.0.0.1"] {
                assert!(!answers(listener, "/", &format!("host: {other}")), "{other} at {listener}");
            }
        }
        assert!(!answers(LOOPBACK, "http://evil.example/", "host: localhost"), "the target's host counts");
    }

    #[test]
    fn elsewhere_programs_use_any_name_and_pages_do_not() {
        for listener in ["0.0.0.0", "::", "10.0.0.1"] {
            assert!(answers(listener, "/", "host: any.example"));
            for page in
                ["origin: http://any.example", "referer: http://any.example/", "sec-fetch-site: same-origin"]
            {
                assert!(!answers(listener, "/", &format!("host: any.example\n{page}")), "{page}");
                assert!(answers(listener, "/", &format!("host: kv:7380\n{page}")), "{page}");
            }
        }
    }
}
