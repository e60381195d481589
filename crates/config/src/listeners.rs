//! Where a node listens for Redis clients, and with which levels.

use std::fmt;

use quorate_resp::ClusterEndpoint;
use quorate_types::{Level, NodeId};

use super::address::Address;

/// One listener: `127.0.0.1:7379`, or `127.0.0.1:7378 read=ONE write=QUORUM`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RespListener {
    /// Where it listens, host:port.
    pub addr: String,
    /// Replicas that must answer a read; `None`: the keyspace's default.
    pub read: Option<Level>,
    /// Replicas that must have a write on disk; `None`: the keyspace's default.
    pub write: Option<Level>,
}

/// All listeners of a node, separated by commas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RespListeners(pub Vec<RespListener>);

impl RespListener {
    /// Where cluster clients reach this listener of `node`: if it listens on all addresses, at the host of `node_addr`.
    #[doc(hidden)]
    pub fn endpoint(&self, node: NodeId, node_addr: &str) -> Option<ClusterEndpoint> {
        let Address { host, port } = Address::of(&self.addr)?;
        let host = if host.is_unspecified() { Address::of(node_addr)?.host } else { host };
        Some(ClusterEndpoint { node, host: host.to_string(), port })
    }

    pub(super) fn from_text(text: &str) -> Option<RespListener> {
        let mut words = text.split_whitespace();
        let mut listener = RespListener { addr: words.next()?.to_owned(), ..RespListener::default() };
        for word in words {
            let (key, level) = word.split_once('=')?;
            let level = Some(level.parse().ok()?);
            match key {
                "read" if listener.read.is_none() => listener.read = level,
                "write" if listener.write.is_none() => listener.write = level,
                _ => return None,
            }
        }
        Some(listener)
    }
}

impl fmt::Display for RespListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.addr)?;
        for (key, level) in [("read", self.read), ("write", self.write)] {
            if let Some(level) = level {
                write!(f, " {key}={level}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setting::Setting;

    #[test]
    fn a_listener_on_all_addresses_is_reached_at_the_host_of_its_node() {
        let reached = |text| {
            RespListener::from_text(text)?.endpoint(NodeId(1), "db1:7381").map(|at| (at.host, at.port))
        };
        assert_eq!(reached("0.0.0.0:7378 read=ONE"), Some(("db1".to_owned(), 7378)));
        assert_eq!(reached("[::1]:7379"), Some(("::1".to_owned(), 7379)));
    }

    #[test]
    fn listeners_are_read_as_they_are_written_and_what_is_no_level_is_refused() {
        let text = "127.0.0.1:7379, h:7378 read=ONE write=3";
        let listeners = RespListeners::from_text(text).unwrap();
        assert_eq!(listeners.0[0], RespListener { addr: "127.0.0.1:7379".into(), ..RespListener::default() });
        assert_eq!((listeners.0[1].read, listeners.0[1].write), (Some(Level::One), Some(Level::Exactly(3))));
        assert_eq!(listeners.to_toml(), format!("\"{text}\""));
        assert_eq!(RespListeners::from_text("").unwrap().to_toml(), "\"\"");
        for bad in ["h:1 read=most", "h:1 read", "h:1 level=ONE", "h:1 read=ONE read=TWO", "h:1,"] {
            assert_eq!(RespListeners::from_text(bad), None, "{bad}");
        }
    }
}
