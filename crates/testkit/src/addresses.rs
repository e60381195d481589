//! Loopback addresses for the nodes of one cluster.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};

use quorate_transport::ReservedPorts;

/// For peers, Redis clients, HTTP clients and Sentinel clients.
const PORTS: [u16; 4] = [7381, 7379, 7380, 26379];
/// Bound at the first address of a subnet to reserve all of it.
const RESERVATION_PORT: u16 = 7377;
/// Networks of 256 addresses that are tried before single ports.
const SUBNETS_TRIED: u32 = 1024;

/// Free addresses: a subnet of 127.0.0.0/8, or else ports of 127.0.0.1. They are reserved against other clusters until this is dropped.
#[derive(Debug)]
pub struct Addresses {
    /// Four for each node, in the order of [`PORTS`].
    addrs: Vec<SocketAddr>,
    has_sentinels: bool,
    _subnet: Option<TcpListener>,
    _ports: ReservedPorts,
}

impl Addresses {
    /// Addresses for this many nodes.
    pub fn reserve(nodes: u8) -> io::Result<Addresses> {
        let first = std::process::id().wrapping_mul(31);
        let subnet = (0..SUBNETS_TRIED).find_map(|step| in_subnet(first.wrapping_add(step * 7), nodes).ok());
        subnet.map_or_else(|| any_ports(nodes), Ok)
    }

    /// The same, whose tables also have a `sentinel_addr`.
    #[must_use]
    pub fn with_sentinels(self) -> Addresses {
        Addresses { has_sentinels: true, ..self }
    }

    /// The `[[node]]` tables of nodes n1, n2 and so on. Each data directory has the name of its node.
    pub fn to_toml(&self) -> String {
        self.tables((1..=self.addrs.len()).map(|k| (format!("n{k}"), None)))
    }

    /// The same for data centres with these numbers of nodes: eu1, eu2 and so on in `eu`.
    pub fn to_toml_in(&self, datacenters: &[(&str, u8)]) -> String {
        let nodes = datacenters.iter().flat_map(|&(name, nodes)| (1..=nodes).map(move |k| (name, k)));
        self.tables(nodes.map(|(name, k)| (format!("{name}{k}"), Some(name))))
    }

    fn tables<'a>(&self, nodes: impl Iterator<Item = (String, Option<&'a str>)>) -> String {
        let table = |((id, datacenter), [addr, resp, http, sentinel]): (
            (String, Option<&str>),
            &[SocketAddr; 4],
        )| {
            let sentinel =
                if self.has_sentinels { format!("sentinel_addr = \"{sentinel}\"\n") } else { String::new() };
            let datacenter = datacenter.map_or_else(String::new, |name| format!("datacenter = {name:?}\n"));
            format!(
                "\n[[node]]\nid = {id:?}\naddr = \"{addr}\"\nresp_addr = \"{resp}\"\nhttp_addr = \"{http}\"\n{sentinel}data_dir = {id:?}\n{datacenter}"
            )
        };
        nodes.zip(self.addrs.as_chunks().0).map(table).collect()
    }
}

fn in_subnet(number: u32, nodes: u8) -> io::Result<Addresses> {
    let host = |k| Ipv4Addr::new(127, (number / 254 % 128 + 64) as u8, (number % 254 + 1) as u8, k);
    let reservation = TcpListener::bind((host(1), RESERVATION_PORT))?;
    let wanted = (1..=nodes).flat_map(|k| PORTS.map(|port| (host(k), port)));
    let addrs = wanted.map(|addr| TcpListener::bind(addr)?.local_addr()).collect::<io::Result<_>>()?;
    Ok(Addresses {
        addrs,
        has_sentinels: false,
        _subnet: Some(reservation),
        _ports: ReservedPorts::default(),
    })
}

fn any_ports(nodes: u8) -> io::Result<Addresses> {
    let ports = ReservedPorts::new(usize::from(nodes) * PORTS.len())?;
    Ok(Addresses { addrs: ports.addrs().to_vec(), has_sentinels: false, _subnet: None, _ports: ports })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn clusters_share_no_address_even_before_their_nodes_listen() {
        let clusters = [Addresses::reserve(4), Addresses::reserve(4), any_ports(4)].map(Result::unwrap);
        let distinct: BTreeSet<_> = clusters.iter().flat_map(|cluster| &cluster.addrs).collect();
        assert_eq!(distinct.len(), 3 * 4 * 4);
    }
}
