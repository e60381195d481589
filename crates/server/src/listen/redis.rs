//! The listeners for Redis clients: they accept connections and distribute them over the shards.
//!
//! Invariants:
//! - at most `resp.connections_max` clients over all listeners of the node; further ones get an error and are closed;
//! - while the node drains, connections are refused: client libraries and load balancers then try another node;
//! - nothing is read here, only by the client's shard.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quorate_resp::{Peer, Settings};
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tracing::{debug, info, warn};

use crate::inbox::message::ShardMessage;
use crate::inbox::new_connection::NewRedisClient;
use crate::listen::bound::{ACCEPT_PAUSE, Bound};
use crate::state::NodeState;
use crate::state::log_limiter::LogLimiter;

/// Idle time after which TCP keepalive probes begin.
const KEEPALIVE: Duration = Duration::from_mins(5);
/// The reply to a client above the limit.
const TOO_MANY: &[u8] = b"-ERR max number of clients reached\r\n";

/// What all Redis listeners of a node share.
#[derive(Clone)]
pub(crate) struct RedisListenerShared {
    pub(crate) state: Arc<NodeState>,
    pub(crate) clients: Arc<Semaphore>,
    pub(crate) next: Arc<AtomicUsize>,
}

/// An open listener.
pub(crate) struct RedisListener {
    shared: RedisListenerShared,
    listener: TcpListener,
    settings: Arc<Settings>,
    password: watch::Receiver<Option<Vec<u8>>>,
    local_addr: SocketAddr,
    refusals: LogLimiter,
}

impl RedisListener {
    /// Must be called on the runtime that will run it.
    pub(crate) fn open(bound: Bound, settings: Settings, shared: RedisListenerShared) -> io::Result<Self> {
        let Bound { listener, local_addr } = bound;
        if settings.password.is_none() && !local_addr.ip().is_loopback() {
            warn!(%local_addr, "Redis clients from other machines need no password: set resp.password_file");
        }
        let listener = TcpListener::from_std(listener)?;
        let settings = Arc::new(settings);
        let password = shared.state.redis_password.subscribe();
        let refusals = LogLimiter::default();
        Ok(RedisListener { shared, listener, settings, password, local_addr, refusals })
    }

    /// Runs until the node drains, on the runtime of shard 0.
    pub(crate) async fn run(mut self) {
        let state = Arc::clone(&self.shared.state);
        state.first_dials.done().await;
        let mut draining = pin!(state.draining());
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
        let RedisListenerShared { state, clients, next } = &self.shared;
        let now = state.clock.mono();
        if !state.has_descriptor_for_client() {
            return send_error(&stream, TOO_MANY);
        }
        let Ok(permit) = Arc::clone(clients).try_acquire_owned() else {
            state.counters.resp_connections_max_hit.increment();
            if let Some(passed_over) = self.refusals.allow(now) {
                info!(%peer_addr, passed_over, "refused: resp.connections_max clients are connected");
            }
            return send_error(&stream, TOO_MANY);
        };
        let stream = match detach(stream) {
            Ok(stream) => stream,
            Err(failure) => return debug!(%failure, "connection closed before its shard had it"),
        };
        state.counters.resp_connections_accepted.increment();
        let shard = next.fetch_add(1, Ordering::Relaxed) % state.inboxes.len();
        let (id, serial) = state.new_redis_connection(shard);
        let peer = Peer { id: serial, addr: peer_addr.to_string(), local_addr: self.local_addr.to_string() };
        if self.password.has_changed().unwrap_or(false) {
            let password = self.password.borrow_and_update().clone();
            self.settings = Arc::new(Settings { password, ..Settings::clone(&self.settings) });
        }
        let settings = Arc::clone(&self.settings);
        let client = NewRedisClient { id, peer, stream, settings, permit };
        state.inboxes[shard].push(ShardMessage::RedisConnected(Box::new(client)));
    }
}

fn send_error(stream: &TcpStream, error: &[u8]) {
    // Fails only if the client has closed the connection.
    let _ = stream.try_write(error);
}

/// The socket without this runtime, with keepalive and without Nagle's delay.
fn detach(stream: TcpStream) -> io::Result<std::net::TcpStream> {
    stream.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE / 6);
    SockRef::from(&stream).set_tcp_keepalive(&keepalive)?;
    stream.into_std()
}
