//! Accepts HTTP connections until the node stops.
//!
//! Invariants:
//! - at most `connections_max` connections; each is a task that [`Frontend::serve`] owns and awaits;
//! - while draining no connection is accepted, requests in progress are answered, idle connections are closed.

use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use quorate_transport::tls::Stream;
use quorate_types::Limit;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::{error, info, warn};

use crate::access::Caller;
use crate::connection::{self, DRAIN_GRACE, Stop};
use crate::frontend::Frontend;
use crate::limit_hits::{LimitHits, REPORT_INTERVAL};
use crate::node::Counter;
use crate::quota::Quota;
use crate::routes;

/// The pause after a failed accept: file descriptors or memory are exhausted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Connections that are accepted even if clients use all file descriptors available to them. A supervisor would
/// otherwise restart a working node because its health check is refused.
const ALWAYS_ACCEPTED: usize = 16;

impl Frontend {
    /// Serves `listener` until `stop` changes. Returns when the last connection has closed, or has been aborted by
    /// [`Stop::Now`]. A panic in a connection ends only that connection.
    ///
    /// It is not safe to cancel: that aborts all connections, with their requests in progress.
    pub async fn serve(self: Arc<Self>, listener: TcpListener, mut stop: watch::Receiver<Stop>) {
        let router = routes::router(&self);
        let mut open = JoinSet::new();
        let mut recorder = JoinSet::from_iter([Arc::clone(&self).record_history()]);
        let (mut report, mut limit_hits) = (tokio::time::interval(REPORT_INTERVAL), LimitHits::default());
        loop {
            tokio::select! {
                biased;
                () = connection::stopped(&mut stop) => break,
                Some(ended) = open.join_next() => log_panic(ended),
                _ = report.tick(), if !self.is_for_admin() => limit_hits.report(&*self.node),
                accepted = listener.accept() => match accepted {
                    Ok(accepted) => self.accept(accepted, &router, &stop, &mut open),
                    Err(failure) => {
                        warn!(%failure, "accept failed on the HTTP listener");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                },
            }
        }
        for accepted in accept_backlog(&listener) {
            self.accept(accepted, &router, &stop, &mut open);
        }
        drop(listener);
        loop {
            tokio::select! {
                biased;
                () = aborted(&mut stop) => break,
                ended = open.join_next() => match ended {
                    Some(ended) => log_panic(ended),
                    None => break,
                },
            }
        }
        open.shutdown().await;
        recorder.shutdown().await;
    }

    fn accept(
        self: &Arc<Self>,
        (stream, addr): (TcpStream, SocketAddr),
        router: &Router,
        stop: &watch::Receiver<Stop>,
        open: &mut JoinSet<()>,
    ) {
        self.node.wait_while_paused();
        if open.len() >= ALWAYS_ACCEPTED && !self.node.has_descriptor() {
            return self.refuse(&stream, Limit::OpenFiles);
        }
        let Some(permit) = Quota::take(Arc::clone(&self.limits.connections), 1) else {
            self.count(Counter::Hit(Limit::HttpConnections));
            info!("HTTP connection refused: http.connections_max reached");
            return self.refuse(&stream, Limit::HttpConnections);
        };
        self.count(Counter::Connection);
        // On failure, answers are delayed but correct.
        let _ = quorate_transport::Tcp::for_clients().prepare(&stream);
        let (frontend, router, stop) = (Arc::clone(self), router.clone(), stop.clone());
        open.spawn(async move {
            if let Some((stream, caller)) = frontend.secure(stream, addr, stop.clone()).await {
                connection::serve(stream, caller, &frontend, router, stop).await;
            }
            drop(permit);
        });
    }

    /// The connection after its TLS handshake, if it has one. `None`: it failed, or the client stayed silent.
    async fn secure(
        &self,
        stream: TcpStream,
        addr: SocketAddr,
        mut stop: watch::Receiver<Stop>,
    ) -> Option<(Stream, Option<Arc<dyn Caller>>)> {
        let Some(security) = &self.security else { return Some((Stream::Plain(stream), None)) };
        let drained = async {
            connection::stopped(&mut stop).await;
            tokio::time::sleep(DRAIN_GRACE).await;
        };
        tokio::select! {
            biased;
            accepted = tokio::time::timeout(self.limits.head_timeout.get(), security.accept(stream, addr)) => {
                let (stream, caller) = accepted.inspect_err(|_| self.count(Counter::HeadBroken)).ok()??;
                Some((stream, Some(caller)))
            }
            () = drained => None,
        }
    }

    /// A handshake would cost what the limit is to save, so a client with TLS sees only the end of the connection.
    fn refuse(&self, stream: &TcpStream, limit: Limit) {
        if !self.security.as_ref().is_some_and(|security| security.requires_tls()) {
            // On failure the client has disconnected.
            let _ = stream.try_write(too_many_connections(limit).as_bytes());
        }
    }
}

fn too_many_connections(limit: Limit) -> String {
    let body = format!(
        "{{\"type\":\"urn:quorate:problem:overloaded\",\"title\":\"overloaded\",\"status\":503,\"outcome\":\"failed\",\
         \"limit\":\"{limit}\",\"detail\":\"too many open connections\"}}\n"
    );
    format!(
        "HTTP/1.1 503 Service Unavailable\r\ncontent-type: application/problem+json\r\nretry-after: 1\r\n\
         connection: close\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
}

/// Accepts the connections in the backlog of `listener`. Closing the listener would reset them and lose what their
/// clients have sent.
pub fn accept_backlog(listener: &TcpListener) -> impl Iterator<Item = (TcpStream, SocketAddr)> + use<> {
    let listener = listener.as_fd().try_clone_to_owned().ok().map(std::net::TcpListener::from);
    std::iter::from_fn(move || {
        let (stream, peer_addr) = listener.as_ref()?.accept().ok()?;
        stream.set_nonblocking(true).ok()?;
        Some((TcpStream::from_std(stream).ok()?, peer_addr))
    })
}

/// Returns at [`Stop::Now`], or when the sender is dropped.
async fn aborted(stop: &mut watch::Receiver<Stop>) {
    let _ = stop.wait_for(|stop| *stop == Stop::Now).await;
}

fn log_panic(ended: Result<(), tokio::task::JoinError>) {
    if let Err(failure) = ended {
        error!(%failure, "HTTP connection panicked; its client got no answer");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_refusal_of_a_connection_has_the_length_that_it_declares() {
        let text = too_many_connections(Limit::OpenFiles);
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
        assert_eq!(length, body.len().to_string());
        let document: serde_json::Value = serde_json::from_str(body).unwrap();
        assert_eq!((&document["outcome"], &document["limit"]), (&"failed".into(), &"open_files_max".into()));
    }
}
