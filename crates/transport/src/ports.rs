//! Ports of 127.0.0.1 for clusters that run side by side on one machine.
//!
//! A port that the system chooses is of no use for a node that restarts: while it is down, any outgoing connection may get that port.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::atomic::{AtomicU32, Ordering};

use tokio::net::TcpSocket;

/// The blocks lie between this port and 32,768, below which neither Linux nor macOS chooses any.
const FIRST_PORT: u16 = 10_240;
const BLOCK_PORTS: u16 = 64;
const BLOCKS: u32 = ((32_768 - FIRST_PORT) / BLOCK_PORTS) as u32;

/// Free ports that no other `ReservedPorts` of any process gets until this one is dropped.
#[derive(Debug, Default)]
pub struct ReservedPorts {
    addrs: Vec<SocketAddr>,
    /// A listener at the first port of a block reserves the others.
    reservations: Vec<TcpListener>,
}

impl ReservedPorts {
    /// Reserves `count` ports.
    pub fn new(count: usize) -> io::Result<ReservedPorts> {
        // Blocks are used in turn, so that a late client of one cluster does not reach the next.
        static TRIED: AtomicU32 = AtomicU32::new(0);
        let (mut ports, mut failures) = (ReservedPorts::default(), 0);
        while ports.addrs.len() < count {
            let turn =
                std::process::id().wrapping_mul(31).wrapping_add(TRIED.fetch_add(1, Ordering::Relaxed));
            match ports.add_block(FIRST_PORT + (turn % BLOCKS) as u16 * BLOCK_PORTS) {
                Ok(()) => {}
                Err(error) if failures == BLOCKS => return Err(error),
                Err(_) => failures += 1,
            }
        }
        ports.addrs.truncate(count);
        Ok(ports)
    }

    /// The ports, as addresses at which nothing listens yet.
    pub fn addrs(&self) -> &[SocketAddr] {
        &self.addrs
    }

    fn add_block(&mut self, first: u16) -> io::Result<()> {
        let reservation = TcpListener::bind((Ipv4Addr::LOCALHOST, first))?;
        let addrs =
            (first + 1..first + BLOCK_PORTS).map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
        for addr in addrs.clone() {
            // It does not listen, because a process that another thread is starting would keep the port for a moment.
            let probe = TcpSocket::new_v4()?;
            probe.set_reuseaddr(true)?;
            probe.bind(addr)?;
        }
        self.addrs.extend(addrs);
        self.reservations.push(reservation);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_is_not_taken_while_it_is_reserved_or_one_of_its_ports_is_in_use() {
        let ports = ReservedPorts::new(100).unwrap();
        assert_eq!(ports.addrs().len(), 100);
        let first = ports.addrs()[0].port() - 1;
        let take = || ReservedPorts::default().add_block(first).map_err(|error| error.kind());
        assert_eq!(take(), Err(io::ErrorKind::AddrInUse));
        let _node = TcpListener::bind(ports.addrs()[5]).unwrap();
        drop(ports);
        assert_eq!(take(), Err(io::ErrorKind::AddrInUse));
    }
}
