//! The nodes of a change, from the lists that `kvctl` and HTTP take.

use std::net::SocketAddr;

use quorate_types::host_and_port;
use quorate_wire::NodeSettings;

/// The settings of the nodes `names`. There is an address for each or none; a zone for each, one for all, or none.
///
/// # Errors
/// What is wrong with the lists or an address. The cluster checks everything else.
pub fn node_settings(
    names: &[String],
    addrs: &[String],
    zones: &[String],
    capacity: Option<f64>,
) -> Result<Vec<NodeSettings>, String> {
    if ![0, names.len()].contains(&addrs.len()) {
        return Err("give one address for each node, or none".to_owned());
    }
    if ![0, 1, names.len()].contains(&zones.len()) {
        return Err("give one zone for each node, or one for all".to_owned());
    }
    if let Some(addr) = addrs.iter().find(|addr| !is_address(addr)) {
        return Err(format!("{addr:?} is not an address that nodes can connect to; use HOST:PORT"));
    }
    let settings = |(at, name): (usize, &String)| NodeSettings {
        name: name.clone(),
        addr: addrs.get(at).cloned(),
        capacity: capacity.map(Into::into),
        zone: zones.get(at).or(zones.first()).cloned(),
    };
    Ok(names.iter().enumerate().map(settings).collect())
}

fn is_address(addr: &str) -> bool {
    let Some((host, port)) = host_and_port(addr) else { return false };
    let is_name = host.contains(char::is_alphabetic)
        && host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_".contains(c));
    port != 0 && addr.parse::<SocketAddr>().map_or(is_name, |addr| !addr.ip().is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_a_host_and_a_port_that_can_be_dialled() {
        assert_eq!(["db1.example.org:1", "10.0.0.5:7381", "[::1]:7381"].map(is_address), [true; 3]);
        for invalid in ["", "db1", "db1:0", ":1", "0.0.0.0:1", "10.0.0.300:1", "http://db1:1", "::1:7381"] {
            assert!(!is_address(invalid), "{invalid}");
        }
    }
}
