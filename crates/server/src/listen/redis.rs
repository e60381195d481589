//! The listeners for Redis clients: they accept connections and distribute them over the shards.
//!
//! Invariants:
//! - at most `resp.connections_max` clients over all listeners of the node; further ones get an error and are closed;
//! - while the node drains, connections are refused: client libraries and load balancers then try another node;
//! - only the TLS handshake is read here, commands by the client's shard.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_http::Quota;
use quorate_resp::{Peer, Settings};
use quorate_transport::{DetachedSocket, Socket, Tcp};
use quorate_types::Limit;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tracing::{debug, info, warn};

use crate::inbox::caller::Caller;
use crate::inbox::message::ShardMessage;
use crate::inbox::new_connection::NewRedisClient;
use crate::listen::bound::{ACCEPT_PAUSE, Bound};
use crate::metrics::request_labels::Protocol;
use crate::state::NodeState;
use crate::state::log_limiter::LogLimiter;

/// The reply to a client above the limit.
const TOO_MANY: &[u8] = b"-ERR max number of clients reached\r\n";

/// What all Redis listeners of a node share.
#[derive(Clone)]
pub(crate) struct RedisListenerShared {
    pub(crate) state: Arc<NodeState>,
    pub(crate) next: Arc<AtomicUsize>,
}

/// An open listener.
pub(crate) struct RedisListener {
    shared: RedisListenerShared,
    listener: TcpListener,
    settings: Arc<Settings>,
    local_addr: SocketAddr,
    refusals: LogLimiter,
}

impl RedisListener {
    /// Must be called on the runtime that will run it.
    pub(crate) fn open(bound: Bound, settings: Settings, shared: RedisListenerShared) -> io::Result<Self> {
        let Bound { listener, local_addr } = bound;
        let listener = TcpListener::from_std(listener)?;
        let settings = Arc::new(settings);
        let refusals = LogLimiter::default();
        Ok(RedisListener { shared, listener, settings, local_addr, refusals })
    }

    /// Runs until the node drains.
    pub(crate) async fn run(mut self) {
        let state = Arc::clone(&self.shared.state);
        state.first_dials.done().await;
        let mut draining = pin!(state.shutdown.draining());
        loop {
            let accepted = tokio::select! {
                biased;
                () = draining.as_mut() => break,
                accepted = self.listener.accept() => accepted,
            };
            match accepted {
                Ok((stream, peer_addr)) => self.accept(stream, peer_addr),
                Err(failure) => {
                    warn!(%failure, "accept failed");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
        for (stream, peer_addr) in quorate_http::accept_backlog(&self.listener) {
            self.accept(stream, peer_addr);
        }
    }

    fn accept(&mut self, stream: TcpStream, peer_addr: SocketAddr) {
        let state = &self.shared.state;
        if !state.run_state.may_run() {
            return;
        }
        if !state.has_descriptor_for_client() {
            return refuse_too_many(state, &stream);
        }
        let Some(permit) = Quota::take(Arc::clone(&state.client_limits.redis), 1) else {
            state.counters.hits.add(Limit::RespConnections);
            if let Some(passed_over) = self.refusals.allow(state.clock.mono()) {
                info!(%peer_addr, passed_over, "refused: resp.connections_max clients are connected");
            }
            return refuse_too_many(state, &stream);
        };
        if let Err(failure) = Tcp::for_clients().prepare(&stream) {
            return debug!(%failure, "connection closed before its shard had it");
        }
        let (shared, settings, local_addr) =
            (self.shared.clone(), Arc::clone(&self.settings), self.local_addr);
        tokio::spawn(async move {
            if let Some((socket, caller)) = handshake(&shared.state, stream, peer_addr).await {
                let RedisListenerShared { state, next } = shared;
                state.counters.resp_connections_accepted.increment();
                let shard = next.fetch_add(1, Ordering::Relaxed) % state.inboxes.len();
                let (id, serial) = state.new_redis_connection(shard);
                // Each node counts from a start of its own, so an id of another node hits no stranger. JavaScript needs it below 2^53.
                let number = (u64::from(state.identity.node.0) << 20) + serial;
                let peer =
                    Peer { id: number, addr: peer_addr.to_string(), local_addr: local_addr.to_string() };
                let client = NewRedisClient { id, peer, socket, caller, settings, permit };
                state.inboxes[shard].push(ShardMessage::RedisConnected(Box::new(client)));
            }
        });
    }
}

/// The socket of a client that is admitted. With TLS on, a client may stay silent here until the node drains.
async fn handshake(
    state: &NodeState,
    stream: TcpStream,
    addr: SocketAddr,
) -> Option<(DetachedSocket, Caller)> {
    let drained = async {
        state.shutdown.draining().await;
        tokio::time::sleep(quorate_http::DRAIN_GRACE).await;
    };
    let (stream, caller) = tokio::select! {
        biased;
        accepted = state.security.accept(stream, addr, Protocol::Resp) => accepted?,
        () = drained => return None,
    };
    if let Err(why) = state.security.admit(&state.security.policy(), &caller) {
        send_last(stream.into(), format!("-ERR {why}; nothing was done\r\n").as_bytes()).await;
        return None;
    }
    Some((Socket::from(stream).detach().ok()?, caller))
}

/// Sends a short reply and closes the connection.
pub(crate) async fn send_last(socket: Socket, reply: &[u8]) {
    // A writable socket takes so few bytes at once.
    if socket.writable().await.is_ok() && socket.try_write_last(reply).is_ok() {
        socket.linger().await;
    }
}

/// A handshake would cost what the limit is to save, so a client with TLS sees only the end of the connection.
pub(super) fn refuse_too_many(state: &NodeState, stream: &TcpStream) {
    if !state.security.policy().requires_tls() {
        // Fails only if the client has closed the connection.
        let _ = SockRef::from(stream).send(TOO_MANY);
    }
}
