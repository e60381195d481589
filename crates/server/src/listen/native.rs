//! The listener for peers and native clients: accepts connections, does the handshake, and passes each to its shard.
//!
//! Invariants:
//! - a connection reaches a shard only after a valid handshake; a refusal is sent to the client with its reason;
//! - at most [`HANDSHAKES_MAX`] handshakes at one time, each for [`HANDSHAKE_TIMEOUT`] at most;
//! - at most `connections_max` clients; links of peers are not counted;
//! - clients that connect while the node starts are served once each peer was dialled.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use quorate_node::{Direction, LinkPeer};
use quorate_transport::{Connection, Listener, TransportError, handshake};
use quorate_types::SessionId;
use quorate_wire::{HandshakeRefusal, Hello, Host, PROTOCOL_TOPOLOGY, Role, Welcome};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tracing::{debug, info, warn};

use crate::inbox::connection_id::ConnectionId;
use crate::inbox::message::ShardMessage;
use crate::inbox::new_connection::{NewConnection, Remote, Socket};
use crate::listen::bound::ACCEPT_PAUSE;
use crate::state::NodeState;
use crate::state::descriptors::HANDSHAKES_MAX;
use crate::state::storage_queue::{STORAGE_JOBS_MAX, StorageJob};

/// How long a handshake may take.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Hosts whose last refusal is remembered.
const LAST_REFUSALS_MAX: usize = 256;

/// See the module.
pub(crate) struct NativeListener {
    state: Arc<NodeState>,
    clients: Arc<Semaphore>,
    next_client: AtomicUsize,
    /// The last refusal of each host: a host that tries again is logged only if the reason changed.
    last_refusals: Mutex<BTreeMap<String, HandshakeRefusal>>,
}

/// A connection after its handshake.
enum Accepted {
    Shard(ForShard),
    /// With its place in the storage queue.
    Storage(OwnedSemaphorePermit),
}

struct ForShard {
    id: ConnectionId,
    shard: usize,
    remote: Remote,
}

/// A handshake that did not succeed.
enum HandshakeError {
    Refused(HandshakeRefusal),
    Failed(TransportError),
}

impl NativeListener {
    pub(crate) fn new(state: Arc<NodeState>) -> NativeListener {
        let clients = Arc::new(Semaphore::new(state.info.config.limits.connections_max));
        NativeListener { state, clients, next_client: AtomicUsize::new(0), last_refusals: Mutex::default() }
    }

    /// Runs until its task is dropped, on the runtime of shard 0.
    pub(crate) async fn run(self: Arc<Self>, listener: Box<dyn Listener>) {
        let mut handshakes = JoinSet::new();
        loop {
            tokio::select! {
                accepted = listener.accept(), if handshakes.len() < HANDSHAKES_MAX => match accepted {
                    Ok(connection) => drop(handshakes.spawn(Arc::clone(&self).accept(connection))),
                    Err(failure) => {
                        warn!(%failure, "accept failed");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                },
                Some(_) = handshakes.join_next() => {}
            }
        }
    }

    async fn accept(self: Arc<Self>, mut connection: Connection) {
        match self.handshake(&mut connection).await {
            // In a task that does not count as a handshake: peers must not wait behind many clients.
            Ok(Accepted::Shard(accepted @ ForShard { remote: Remote::Client(_), .. })) => {
                tokio::spawn(async move {
                    self.state.first_dials.done().await;
                    self.pass_to_shard(connection, accepted);
                });
            }
            Ok(Accepted::Shard(accepted)) => self.pass_to_shard(connection, accepted),
            Ok(Accepted::Storage(permit)) => match connection.detach() {
                Ok(detached) => self.state.storage_queue.push(StorageJob::Connection(detached), permit),
                Err(failure) => debug!(%failure, "storage connection closed before its thread had it"),
            },
            Err(HandshakeError::Refused(refusal)) => self.refuse(connection, refusal).await,
            Err(HandshakeError::Failed(failure)) => {
                let (counters, peer_addr) = (&self.state.counters, &connection.peer_addr);
                if let TransportError::Wire { .. } = failure {
                    counters.connections_garbled.increment();
                    info!(peer_addr, why = %failure, "closed: invalid handshake");
                } else {
                    counters.handshakes_refused.increment();
                    debug!(peer_addr, %failure, "no handshake");
                }
            }
        }
    }

    async fn refuse(&self, connection: Connection, refusal: HandshakeRefusal) {
        let counters = &self.state.counters;
        match refusal {
            HandshakeRefusal::TooManyConnections { .. } => counters.connections_max_hit.increment(),
            _ => counters.handshakes_refused.increment(),
        }
        if self.is_new_refusal(&connection.peer_addr, &refusal) {
            info!(peer_addr = connection.peer_addr, why = %refusal, "handshake refused");
        }
        // Fails only if the client has closed the connection.
        let _ = handshake::refuse(&connection, refusal);
        connection.sink.flushed().await;
    }

    fn is_new_refusal(&self, peer_addr: &str, refusal: &HandshakeRefusal) -> bool {
        let host = peer_addr.rsplit_once(':').map_or(peer_addr, |(host, _)| host);
        let mut last = self.last_refusals.lock().unwrap_or_else(PoisonError::into_inner);
        if last.len() >= LAST_REFUSALS_MAX {
            last.clear();
        }
        last.insert(host.to_owned(), refusal.clone()).as_ref() != Some(refusal)
    }

    async fn handshake(&self, connection: &mut Connection) -> Result<Accepted, HandshakeError> {
        use HandshakeError::{Failed, Refused};
        let hello = handshake::receive_hello(connection, HANDSHAKE_TIMEOUT).await.map_err(Failed)?;
        if matches!(hello.role, Role::Peer { node, .. } if self.state.is_blocked(node)) {
            return Err(Failed(TransportError::ClosedHere));
        }
        let shard = self.shard_for(&hello);
        let id = self.state.new_connection(shard);
        let welcome = self.check(&hello, SessionId(id.0)).map_err(Refused)?;
        let accepted = if let Role::Storage {} = hello.role {
            let full = HandshakeRefusal::TooManyConnections { connections_max: STORAGE_JOBS_MAX as u32 };
            Accepted::Storage(self.state.storage_queue.reserve().ok_or(Refused(full))?)
        } else {
            Accepted::Shard(ForShard {
                id,
                shard,
                remote: self.remote(&hello, welcome.protocol).map_err(Refused)?,
            })
        };
        handshake::welcome(connection, welcome).map_err(Failed)?;
        Ok(accepted)
    }

    fn check(&self, hello: &Hello, session: SessionId) -> Result<Welcome, HandshakeRefusal> {
        let is_refused = match hello.role {
            Role::Client {} => self.state.is_draining(),
            Role::Peer { .. } | Role::Storage {} => self.state.is_ending(),
        };
        if is_refused {
            return Err(HandshakeRefusal::ShuttingDown);
        }
        let (identity, topology) = (&self.state.identity, self.state.info.topology());
        let host = Host {
            node: identity.node,
            generation: identity.generation,
            shards: self.state.inboxes.len() as u16,
            cluster: identity.cluster,
            cluster_name: identity.cluster_name.clone(),
            ring_hash: topology.ring().hash(),
            nodes: topology.members().iter().map(|member| member.node).collect(),
        };
        let check = if topology.is_founded() { Host::check_hello_as_founded } else { Host::check_hello };
        let mut welcome = check(&host, hello, session)?;
        if let Role::Peer { .. } = hello.role {
            welcome.protocol = welcome.protocol.min(self.state.info.config.peer_protocol(&topology));
        }
        match self.other_process(hello).filter(|_| welcome.protocol >= PROTOCOL_TOPOLOGY) {
            Some(addr) => Err(HandshakeRefusal::NodeRunning { addr }),
            None => Ok(welcome),
        }
    }

    /// The address of another process that is up under the caller's name.
    fn other_process(&self, hello: &Hello) -> Option<String> {
        let Role::Peer { node, generation, .. } = hello.role else { return None };
        let (running, addr) = self.state.info.reached(node)?;
        (running != generation && self.state.peer_health.is_up(node)).then_some(addr)
    }

    /// Peers name their shard, which is checked later. Clients are distributed round robin.
    fn shard_for(&self, hello: &Hello) -> usize {
        let shards = self.state.inboxes.len();
        match hello.role {
            Role::Peer { to_shard, .. } => usize::from(to_shard) % shards,
            Role::Client {} => self.next_client.fetch_add(1, Ordering::Relaxed) % shards,
            Role::Storage {} => 0,
        }
    }

    fn remote(&self, hello: &Hello, protocol: u16) -> Result<Remote, HandshakeRefusal> {
        if let Role::Peer { node, generation, from_shard, shards, .. } = hello.role {
            let peer = LinkPeer { node, generation, shard: from_shard, shards };
            return Ok(Remote::Peer { peer, direction: Direction::InboundSpeaking { protocol } });
        }
        let connections_max = self.state.info.config.limits.connections_max as u32;
        if !self.state.has_descriptor_for_client() {
            // The limit is the number of clients that are connected now.
            let connections_max = connections_max - self.clients.available_permits() as u32;
            return Err(HandshakeRefusal::TooManyConnections { connections_max });
        }
        let permit = Arc::clone(&self.clients).try_acquire_owned();
        permit.map(Remote::Client).map_err(|_| HandshakeRefusal::TooManyConnections { connections_max })
    }

    fn pass_to_shard(&self, connection: Connection, ForShard { id, shard, remote }: ForShard) {
        let socket = match shard {
            // This runs on the runtime of shard 0.
            0 => Socket::Attached(connection),
            _ => match connection.detach() {
                Ok(detached) => Socket::Detached(detached),
                Err(failure) => return debug!(%failure, "connection closed before its shard had it"),
            },
        };
        if let Remote::Client(_) = &remote {
            self.state.counters.connections_accepted.increment();
        }
        let connection = NewConnection { id, socket, remote, ended: None };
        self.state.inboxes[shard].push(ShardMessage::Connected(Box::new(connection)));
    }
}
