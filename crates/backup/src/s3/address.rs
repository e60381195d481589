//! The URLs of a bucket and of its objects.

use std::fmt;
use std::net::Ipv4Addr;

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use ureq::http::Uri;

use super::signature::ESCAPED;

const ESCAPED_IN_KEYS: &AsciiSet = &ESCAPED.remove(b'/');
const ESCAPED_IN_ENDPOINTS: &AsciiSet =
    &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`').add(b'{').add(b'}');

/// The URL of a server or of one of its buckets, in the spelling that a signature covers.
pub(super) struct Address {
    scheme: &'static str,
    /// In lower case.
    host: String,
    /// `None` for the default of the scheme.
    port: Option<u16>,
    /// Escaped. It begins and ends with a slash.
    path: String,
}

impl Address {
    /// The server at `url`, if that is a URL of HTTP or HTTPS. Its login, query and fragment are ignored.
    pub(super) fn of_server(url: &str) -> Option<Address> {
        let uri: Uri = utf8_percent_encode(url, ESCAPED_IN_ENDPOINTS).to_string().parse().ok()?;
        let (scheme, default_port) = match uri.scheme_str()? {
            "http" => ("http", 80),
            "https" => ("https", 443),
            _ => return None,
        };
        let host = uri.host().filter(|host| !host.is_empty())?;
        // `Uri::port` can't tell a missing port from an invalid one.
        let port = match uri.authority()?.as_str().rsplit('@').next()?.strip_prefix(host)? {
            "" | ":" => default_port,
            rest => rest.strip_prefix(':')?.parse().ok()?,
        };
        let port = (port != default_port).then_some(port);
        Some(Address { scheme, host: host.to_lowercase(), port, path: directory(uri.path()) })
    }

    /// The bucket `name` of this server, named in the path.
    pub(super) fn bucket_in_path(self, name: &str) -> Address {
        Address { path: format!("{}/", self.path_of(name)), ..self }
    }

    /// The bucket `name` of this server, named in the host. `None` if the server has only an IP address, or if the name has capitals:
    /// a host name has no case, so it would name another bucket.
    pub(super) fn bucket_in_host(self, name: &str) -> Option<Address> {
        let is_ip_address = self.host.starts_with('[') || self.host.parse::<Ipv4Addr>().is_ok();
        (!is_ip_address && name == name.to_lowercase())
            .then(|| Address { host: format!("{name}.{}", self.host), ..self })
    }

    /// The value of the header `Host`.
    pub(super) fn authority(&self) -> String {
        self.port.map_or_else(|| self.host.clone(), |port| format!("{}:{port}", self.host))
    }

    /// The escaped path of the object `key`.
    pub(super) fn path_of(&self, key: &str) -> String {
        format!("{}{}", self.path, utf8_percent_encode(key, ESCAPED_IN_KEYS))
    }

    /// The URL with this `path` and `query`, which are escaped.
    pub(super) fn url(&self, path: &str, query: &str) -> String {
        let mark = if query.is_empty() { "" } else { "?" };
        format!("{}://{}{path}{mark}{query}", self.scheme, self.authority())
    }
}

/// `path` with a final slash, and with the parts `.` and `..` resolved, as a server does before it checks a signature.
fn directory(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split_terminator('/').skip(1) {
        match part {
            "." => {}
            ".." => _ = parts.pop(),
            _ => parts.push(part),
        }
    }
    parts.iter().fold("/".to_owned(), |path, part| path + part + "/")
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url(&self.path, ""))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_a_server_gives_the_one_that_is_signed() {
        for (given, signed) in [
            ("HTTP://Store:9000", "http://store:9000/"),
            ("https://store:443/", "https://store/"),
            ("http://store:443/a b/ä", "http://store:443/a%20b/%C3%A4/"),
            ("http://user:secret@store:/x/?query#fragment", "http://store/x/"),
            ("http://store/./x/../{y}/", "http://store/%7By%7D/"),
            ("http://[::1]:9000", "http://[::1]:9000/"),
        ] {
            assert_eq!(Address::of_server(given).unwrap().to_string(), signed);
        }
    }

    #[test]
    fn a_server_needs_a_scheme_of_http_a_host_and_a_valid_port() {
        for url in [
            "",
            "store",
            "ftp://store",
            "http://",
            "http://:80",
            "http://a b",
            "http://a:x",
            "http://a:65536",
        ] {
            assert!(Address::of_server(url).is_none(), "{url}");
        }
    }

    #[test]
    fn a_key_can_change_neither_the_host_nor_the_bucket_nor_the_query() {
        let bucket = Address::of_server("http://store").unwrap().bucket_in_path("b");
        assert_eq!(bucket.path_of("//other/a+b ä?c#%~"), "/b///other/a%2Bb%20%C3%A4%3Fc%23%25~");
    }
}
