//! Addresses of the form `host:port`.

/// The host and the port of `addr`; `None` if it does not end with a port. An IPv6 address loses its brackets and keeps
/// its zone. Without brackets, its last group counts as the port.
pub fn host_and_port(addr: &str) -> Option<(&str, u16)> {
    let (host, port) = addr.rsplit_once(':')?;
    let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    Some((bracketed.filter(|host| host.contains(':')).unwrap_or(host), port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_split_at_its_port_and_never_within_brackets() {
        for (addr, host) in [
            ("db1:7381", "db1"),
            ("10.0.0.1:7381", "10.0.0.1"),
            ("[::1]:7381", "::1"),
            ("[fe80::1%eth0]:7381", "fe80::1%eth0"),
        ] {
            assert_eq!(host_and_port(addr), Some((host, 7381)));
        }
        for addr in ["db1", "db1:", "db1:65536", "db1:http", "[::1]", "[::1]7381", "[fe80::1%2]"] {
            assert_eq!(host_and_port(addr), None, "{addr}");
        }
    }
}
