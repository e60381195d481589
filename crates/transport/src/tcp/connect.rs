//! Connects to one of the addresses of a name.
//!
//! An address may drop all packets, for example one of IPv6 behind a firewall that was set up for IPv4. So the next address
//! is tried after a short delay while the earlier attempts go on, and the first connection wins. Source: RFC 8305 §5.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The first connection to any of `targets`, or the last error. All attempts have begun after `spread`.
pub(super) async fn connect_any(targets: &[SocketAddr], spread: Duration) -> io::Result<TcpStream> {
    if let [only] = targets {
        return TcpStream::connect(only).await;
    }
    let delay = spread / targets.len().max(1) as u32;
    let (mut untried, mut attempts) = (targets.iter(), JoinSet::new());
    let mut last_error = io::Error::from(io::ErrorKind::NotFound);
    loop {
        if let Some(target) = untried.next() {
            attempts.spawn(TcpStream::connect(*target));
        }
        let Ok(ended) = timeout(delay, attempts.join_next()).await else { continue };
        match ended.transpose()? {
            Some(Ok(stream)) => return Ok(stream),
            Some(Err(error)) => last_error = error,
            None => return Err(last_error),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;
    use crate::ports::ReservedPorts;

    const SPREAD: Duration = Duration::from_millis(30);

    fn bound() -> (SocketAddr, TcpSocket) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        (socket.local_addr().unwrap(), socket)
    }

    #[tokio::test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: a backlog of one connection")]
    async fn an_address_is_reached_after_one_that_is_silent_and_one_that_refuses() {
        // A listener whose backlog is full drops further connection requests.
        let (silent, socket) = bound();
        let listener = socket.listen(0).unwrap();
        let _full = (listener, TcpStream::connect(silent).await.unwrap());
        let (refusing, _socket) = bound();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let good = listener.local_addr().unwrap();
        // Linux gives a silent address up after two minutes.
        let stream = timeout(Duration::from_mins(1), connect_any(&[silent, refusing, good], SPREAD)).await;
        assert_eq!(stream.unwrap().unwrap().peer_addr().unwrap(), good);
    }

    #[tokio::test]
    async fn the_error_is_returned_when_all_addresses_refuse() {
        let ports = ReservedPorts::new(2).unwrap();
        let error = connect_any(ports.addrs(), SPREAD).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }
}
