//! Sockets that are bound before the node can serve.

use std::io;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs as _};
use std::time::Duration;

use quorate_transport::TransportError;
use quorate_types::host_and_port;
use socket2::{Domain, Protocol, Socket, Type};

use crate::error::StartError;

/// Connections in the system's accept queue; the system may allow fewer.
const BACKLOG: i32 = 1024;
/// The pause after a failed accept: descriptors or memory are exhausted.
pub(crate) const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// A bound socket. Clients that connect wait in its accept queue.
#[derive(Debug)]
pub(crate) struct Bound {
    pub(crate) listener: TcpListener,
    pub(crate) local_addr: SocketAddr,
}

impl Bound {
    /// Listens at `addr`. The host `::` includes IPv4.
    pub(crate) fn at(addr: &str) -> Result<Bound, StartError> {
        Bound::among(addr, &[])
    }

    /// The same for one of the addresses `all`. If another of them has the same port, `::` leaves IPv4 to that one.
    pub(crate) fn among(addr: &str, all: &[String]) -> Result<Bound, StartError> {
        let failed = |source: io::Error| match source.kind() {
            io::ErrorKind::AddrInUse => StartError::AddressTaken { addr: addr.to_owned() },
            _ => StartError::Listen {
                addr: addr.to_owned(),
                source: TransportError::CannotListen { addr: addr.to_owned(), source },
            },
        };
        let listener = listen(addr, all).map_err(failed)?;
        let local_addr =
            listener.local_addr().map_err(|_| StartError::AddressUnknown { addr: addr.to_owned() })?;
        Ok(Bound { listener, local_addr })
    }
}

fn is_shared(port: u16, all: &[String]) -> bool {
    port != 0 && all.iter().filter(|addr| host_and_port(addr).is_some_and(|it| it.1 == port)).count() > 1
}

/// Binds the first address of `addr` that can be bound.
fn listen(addr: &str, all: &[String]) -> io::Result<TcpListener> {
    let mut failure = io::Error::new(io::ErrorKind::InvalidInput, "it resolves to no address");
    for addr in addr.to_socket_addrs()? {
        let socket = Socket::new(Domain::for_address(addr), Type::STREAM, Some(Protocol::TCP));
        match socket.and_then(|socket| listen_at(socket, addr, all)) {
            Ok(listener) => return Ok(listener),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

fn listen_at(socket: Socket, addr: SocketAddr, all: &[String]) -> io::Result<TcpListener> {
    if addr.is_ipv6() {
        // The default depends on the system's `net.ipv6.bindv6only`.
        socket.set_only_v6(is_shared(addr.port(), all))?;
    }
    // Connections of a node that was just killed may still be closing.
    socket.set_reuse_address(true)?;
    socket.bind(&addr.into())?;
    socket.listen(BACKLOG)?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpStream};

    use super::*;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: listening on a mapped IPv4 address")]
    fn a_listener_of_ipv6_takes_ipv4_although_the_default_of_the_system_forbids_that() {
        // A kernel without IPv6 has no such default.
        let Ok(socket) = Socket::new(Domain::IPV6, Type::STREAM, None) else { return };
        socket.set_only_v6(true).unwrap();
        let listener = listen_at(socket, (Ipv4Addr::LOCALHOST.to_ipv6_mapped(), 0).into(), &[]).unwrap();
        let client =
            TcpStream::connect((Ipv4Addr::LOCALHOST, listener.local_addr().unwrap().port())).unwrap();
        listener.set_nonblocking(false).unwrap();
        assert_eq!(listener.accept().unwrap().1.port(), client.local_addr().unwrap().port());
    }

    #[test]
    fn ipv4_is_left_only_to_another_listener_with_the_same_port() {
        let all = ["[::]:7379", "0.0.0.0:7379", "[::]:7378"].map(str::to_owned);
        assert_eq!([7379, 7378].map(|port| is_shared(port, &all)), [true, false]);
    }
}
