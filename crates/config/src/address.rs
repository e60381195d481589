//! Parses and compares `host:port`.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use quorate_types::host_and_port;

/// The host of an address, normalized: `[::ffff:10.0.0.1]` is `10.0.0.1`, `DB1.` is `db1`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Host {
    /// An IP address.
    Ip(IpAddr),
    /// Not resolved, since the result may change and differ between machines.
    Name(String),
}

fn is_number(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether `addr` can be listened on: host:port, where port 0 means any free port.
pub fn is_listenable(addr: &str) -> bool {
    addr.strip_suffix(":0").map_or_else(|| Address::of(addr).is_some(), |host| Host::of(host).is_some())
}

/// Whether `addr` is a host name that resolved to loopback, where other machines can't connect: in Debian's `/etc/hosts` the
/// machine's own name is 127.0.1.1.
pub fn is_hidden(addr: &str, bound: IpAddr) -> bool {
    bound.is_loopback() && Address::of(addr).is_some_and(|addr| !addr.host.is_loopback())
}

/// A host and a port other than 0: others must be able to dial it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The host.
    pub host: Host,
    /// The port.
    pub port: u16,
}

impl Host {
    /// The host that `text` names, an IPv6 address with or without brackets.
    pub fn of(text: &str) -> Option<Host> {
        let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
        if let Ok(ip) = bare.parse::<IpAddr>() {
            return Some(Host::Ip(ip.to_canonical()));
        }
        let valid = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
        let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
        match name.as_str() {
            "localhost" => Some(Host::Ip(Ipv4Addr::LOCALHOST.into())),
            // A name that ends with a number is a wrong IP address: `127.0.0.300`, `010.0.0.1`.
            _ => (name.chars().all(valid) && !name.rsplit('.').next().is_none_or(is_number))
                .then_some(Host::Name(name)),
        }
    }

    /// Whether it means all addresses of a machine, so that others can't connect to it.
    pub fn is_unspecified(&self) -> bool {
        matches!(self, Host::Ip(ip) if ip.is_unspecified())
    }

    /// Whether only the same machine can connect to it. Of names, only `localhost` is known to be loopback.
    pub fn is_loopback(&self) -> bool {
        matches!(self, Host::Ip(ip) if ip.is_loopback())
    }

    /// Whether nodes at these hosts are known to be on one machine.
    pub(crate) fn is_same_machine(&self, other: &Host) -> bool {
        self == other || self.is_loopback() && other.is_loopback()
    }

    /// Whether listening on it includes `other`. `::` leaves IPv4 to another Redis listener with its port.
    fn covers(&self, other: &Host) -> bool {
        match (self, other) {
            (Host::Ip(all), Host::Ip(one)) => all.is_unspecified() && all.is_ipv4() == one.is_ipv4(),
            _ => self.is_unspecified(),
        }
    }
}

/// Prints an IPv6 address without brackets.
impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Host::Ip(ip) => ip.fmt(f),
            Host::Name(name) => f.write_str(name),
        }
    }
}

impl Address {
    /// Parses `text`. `None`: it is not an address.
    pub fn of(text: &str) -> Option<Address> {
        // For zones of IPv6: `[fe80::1%2]:7381`.
        if let Ok(at) = text.parse::<SocketAddr>() {
            return (at.port() != 0)
                .then(|| Address { host: Host::Ip(at.ip().to_canonical()), port: at.port() });
        }
        let (host, port) = host_and_port(text).filter(|(_, port)| *port != 0)?;
        // An IPv6 address needs brackets here: else its last group could be the port.
        let host = Host::of(host).filter(|_| !host.contains(':'))?;
        Some(Address { host, port })
    }

    /// Whether one machine can't listen on both.
    pub(crate) fn overlaps(&self, other: &Address) -> bool {
        let (a, b) = (&self.host, &other.host);
        self.port == other.port && (a == b || a.covers(b) || b.covers(a))
    }
}

/// `host:port`, with brackets around IPv6.
impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.host {
            Host::Ip(ip) => SocketAddr::new(*ip, self.port).fmt(f),
            Host::Name(name) => write!(f, "{name}:{}", self.port),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_with_names_and_ipv6_and_compared_by_what_they_mean() {
        for (text, shown) in [
            ("127.0.0.1:7381", "127.0.0.1:7381"),
            ("[::1]:7381", "[::1]:7381"),
            ("[::ffff:10.0.0.1]:1", "10.0.0.1:1"),
            ("DB1.example.org.:1", "db1.example.org:1"),
            ("localhost:1", "127.0.0.1:1"),
        ] {
            assert_eq!(Address::of(text).unwrap().to_string(), shown);
        }
        for bad in [
            "",
            "h",
            "h:0",
            ":1",
            "h:99999",
            "127.0.0.1:x",
            "::1:7381",
            "[::1]",
            "http://h:1",
            "a b:1",
            "*:1",
            "127.0.0.300:1",
            "127.0.0.01:1",
            "7381:1",
        ] {
            assert_eq!(Address::of(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_name_that_means_loopback_hides_a_node_and_loopback_itself_is_meant() {
        let (debian, lan) = (IpAddr::from([127, 0, 1, 1]), IpAddr::from([10, 0, 0, 1]));
        assert!(is_hidden("db1:7381", debian) && !is_hidden("db1:7381", lan));
        assert!(
            !is_hidden("127.0.1.1:7381", debian) && !is_hidden("localhost:7381", Ipv4Addr::LOCALHOST.into())
        );
    }

    #[test]
    fn an_address_overlaps_with_itself_and_with_all_of_its_kind() {
        let overlap = |a: &str, b: &str| {
            let (a, b) = (Address::of(a).unwrap(), Address::of(b).unwrap());
            assert_eq!(a.overlaps(&b), b.overlaps(&a));
            a.overlaps(&b)
        };
        assert!(overlap("h:1", "H:1"));
        assert!(overlap("0.0.0.0:1", "10.0.0.1:1") && overlap("[::]:1", "h:1"));
        assert!(!overlap("0.0.0.0:1", "10.0.0.1:2") && !overlap("0.0.0.0:1", "[::1]:1"));
        assert!(!overlap("127.0.0.1:1", "127.0.0.2:1"));
    }
}
