//! Chooses the proxy for a server by the rules of curl. Those of `ureq` ignore the scheme, and in `no_proxy` subdomains and networks.

use std::net::IpAddr;

use ureq::http::Uri;
use ureq::{Proxy, ProxyProtocol};

use super::settings::Variables;
use crate::error::Error;

/// The proxy that the variables name for `server`.
pub(super) fn choose(server: &Uri, variable: Variables<'_>) -> Result<Option<Proxy>, Error> {
    let (names, port): (&[&str], u16) = match server.scheme_str() {
        Some("https") => (&["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"], 443),
        _ => (&["http_proxy", "all_proxy", "ALL_PROXY"], 80),
    };
    let Some((name, url)) = names.iter().find_map(|name| Some((name, variable(name)?))) else {
        return Ok(None);
    };
    let host = server.host().unwrap_or_default().to_lowercase();
    let port = format!(":{}", server.port_u16().unwrap_or(port));
    let exceptions = variable("no_proxy").or_else(|| variable("NO_PROXY")).unwrap_or_default().to_lowercase();
    if exceptions.split([',', ' ']).any(|entry| covers(entry.strip_suffix(&port).unwrap_or(entry), &host)) {
        return Ok(None);
    }
    match Proxy::new(url.trim()) {
        Ok(proxy) if matches!(proxy.protocol(), ProxyProtocol::Http | ProxyProtocol::Https) => {
            Ok(Some(proxy))
        }
        // The value is not shown, because it may have a password.
        _ => Err(Error::of_settings(
            format!("{name} is not the URL of an HTTP proxy"),
            format!("http://[USER:PASSWORD@]HOST:PORT, or add {host} to no_proxy"),
        )),
    }
}

/// Whether an `entry` of `no_proxy` applies to `host`.
fn covers(entry: &str, host: &str) -> bool {
    let [entry, host] = [entry, host].map(|name| name.trim_matches(['[', ']', '.']));
    if let Some(start) = entry.strip_suffix('*') {
        return host.starts_with(start);
    }
    if let Some(end) = entry.strip_prefix('*') {
        return host.ends_with(end);
    }
    match host.parse() {
        Ok(address) => is_in_network(address, entry),
        Err(_) => host.strip_suffix(entry).is_some_and(|rest| rest.is_empty() || rest.ends_with('.')),
    }
}

fn is_in_network(address: IpAddr, network: &str) -> bool {
    let Some((first, bits)) = network.split_once('/') else { return network.parse() == Ok(address) };
    let equal_bits = match (address, first.parse()) {
        (IpAddr::V4(address), Ok(IpAddr::V4(first))) => (address.to_bits() ^ first.to_bits()).leading_zeros(),
        (IpAddr::V6(address), Ok(IpAddr::V6(first))) => (address.to_bits() ^ first.to_bits()).leading_zeros(),
        _ => return false,
    };
    bits.parse().is_ok_and(|bits: u32| equal_bits >= bits)
}

#[cfg(test)]
mod tests {
    use super::super::settings::tests::variables;
    use super::*;

    fn chosen(server: &str, line: &str) -> String {
        match choose(&server.parse().unwrap(), &variables(line)) {
            Ok(proxy) => proxy.as_ref().map_or("none", Proxy::host).to_owned(),
            Err(problem) => problem.to_string(),
        }
    }

    #[test]
    fn the_variable_of_the_scheme_comes_first_and_lower_case_before_upper() {
        for (server, line, proxy) in [
            ("https://s", "http_proxy=a HTTP_PROXY=b", "none"),
            ("https://s", "ALL_PROXY=a HTTPS_PROXY=b https_proxy=c:3128", "c"),
            ("http://s", "https_proxy=a http_proxy=http://user:secret@b", "b"),
            ("http://s", "HTTP_PROXY=a ALL_PROXY=b", "b"),
            ("https://s", "ALL_PROXY=socks5://a", "ALL_PROXY is not the URL of an HTTP proxy"),
            ("https://s", "ALL_PROXY=socks5://a no_proxy=s NO_PROXY=t", "none"),
        ] {
            assert_eq!(chosen(server, line), proxy, "{line}");
        }
    }

    #[test]
    fn an_exception_is_a_domain_an_address_or_a_network() {
        for (server, covering, others) in [
            (
                "https://s3.a.test",
                "* A.test .a.test *.a.test .s3.a.test a.test:443",
                "3.a.test,,a.test:80,s3",
            ),
            ("https://10.1.2.3:9000", "10.1.2.3 10.1.2.3:9000 10.0.0.0/15 10.*", "2.3,10.0.0.0/16,::/0"),
            ("https://[fd00::1]", "fd00::1 [fd00::1]:443 fd00::/8", "fd00::2,fd00::1/129"),
        ] {
            assert_eq!(chosen(server, &format!("https_proxy=p NO_PROXY={others}")), "p");
            for entry in covering.split(' ') {
                assert_eq!(chosen(server, &format!("https_proxy=p NO_PROXY=x,{entry}")), "none", "{entry}");
            }
        }
    }
}
