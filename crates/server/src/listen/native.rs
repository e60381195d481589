//! The listener for peers and native clients: accepts connections, does the handshake, and passes each to its shard.
//!
//! Invariants:
//! - a connection reaches a shard only after a valid handshake and login; a refusal is sent to the client with its reason;
//! - a limited number of handshakes at one time, each with a timeout for the first byte, for TLS and for the hello;
//! - at most `connections_max` clients; links of peers are not counted;
//! - clients that connect while the node starts are served once each peer was dialled.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quorate_auth::Principal;
use quorate_http::LoginRefused;
use quorate_http::{Permit, Quota};
use quorate_node::{Direction, LinkPeer};
use quorate_transport::{Connection, TransportError, handshake};
use quorate_types::{Limit, NodeId, SessionId, host_and_port};
use quorate_wire::{HandshakeRefusal, Hello, Host, Lineage, Login, PROTOCOL_OF_JOINS, Role, Welcome};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tracing::{debug, info, warn};

use crate::connection_id::ConnectionId;
use crate::inbox::caller::Caller;
use crate::inbox::message::ShardMessage;
use crate::inbox::new_connection::{NativeClient, NewConnection, Remote, Socket};
use crate::listen::bound::ACCEPT_PAUSE;
use crate::metrics::request_labels::Protocol;
use crate::mutex::Mutex;
use crate::state::NodeState;
use crate::state::security::Security;
use crate::state::storage_queue::{STORAGE_JOBS_MAX, StorageJob};

/// How long a handshake may take.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Failed logins whose answer waits at one time; further ones are answered at once, since each has a file descriptor.
const DELAYED_MAX: usize = 64;
/// Hosts whose last refusal is remembered.
const LAST_REFUSALS_MAX: usize = 256;

/// Accepts peers and native clients, and passes each connection on after its handshake.
pub(crate) struct NativeListener {
    state: Arc<NodeState>,
    /// Failed logins whose answer waits.
    delayed: Arc<Semaphore>,
    next_client: AtomicUsize,
    /// The last refusal of each host: a host that tries again is logged only if the reason changed.
    last_refusals: Mutex<BTreeMap<String, HandshakeRefusal>>,
}

/// A connection after its handshake.
enum Accepted {
    Shard(ForShard),
    /// A storage connection, with the place that it has reserved in the storage queue.
    Storage(NativeClient, OwnedSemaphorePermit),
}

struct ForShard {
    id: ConnectionId,
    shard: usize,
    remote: Remote,
}

/// A handshake that did not succeed.
enum HandshakeError {
    Refused(HandshakeRefusal),
    /// The other side lacks TLS, a certificate or a valid login.
    NotAdmitted(LoginRefused),
    Failed(TransportError),
}

impl NativeListener {
    pub(crate) fn new(state: Arc<NodeState>) -> NativeListener {
        let delayed = Arc::new(Semaphore::new(DELAYED_MAX));
        NativeListener { state, delayed, next_client: AtomicUsize::new(0), last_refusals: Mutex::default() }
    }

    /// Runs until its task is dropped.
    pub(crate) async fn run(self: Arc<Self>, listener: TcpListener) {
        let mut handshakes = JoinSet::new();
        loop {
            let has_room = handshakes.len() < self.state.descriptors.for_handshakes();
            tokio::select! {
                accepted = listener.accept(), if has_room => match accepted {
                    Ok(_) if !self.state.run_state.may_run() => return,
                    Ok((stream, addr)) => drop(handshakes.spawn(Arc::clone(&self).accept(stream, addr))),
                    Err(failure) => {
                        warn!(%failure, "accept failed");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                },
                Some(_) = handshakes.join_next() => {}
            }
        }
    }

    async fn accept(self: Arc<Self>, stream: TcpStream, addr: SocketAddr) {
        let Some((mut connection, caller)) = secure(&self.state.security, stream, addr).await else {
            return self.state.counters.handshakes_refused.increment();
        };
        match self.handshake(&mut connection, caller).await {
            // In a task that does not count as a handshake: peers must not wait behind many clients.
            Ok(Accepted::Shard(accepted @ ForShard { remote: Remote::Client(..), .. })) => {
                tokio::spawn(async move {
                    self.state.first_dials.done().await;
                    self.pass_to_shard(connection, accepted);
                });
            }
            Ok(Accepted::Shard(accepted)) => self.pass_to_shard(connection, accepted),
            Ok(Accepted::Storage(client, permit)) => match connection.detach() {
                Ok(detached) => {
                    self.state.storage_queue.push(StorageJob::Connection(detached, client), permit);
                }
                Err(failure) => debug!(%failure, "storage connection closed before its thread had it"),
            },
            Err(HandshakeError::Refused(refusal)) => self.refuse(connection, refusal).await,
            Err(HandshakeError::NotAdmitted(refused)) => self.refuse_login(connection, refused).await,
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
            // The caller learns from it how many shards this node has, or only that its release is recent enough.
            HandshakeRefusal::NoSuchShard { .. } => return send_refusal(connection, refusal).await,
            HandshakeRefusal::TooManyConnections { .. } => counters.hits.add(Limit::Connections),
            _ => counters.handshakes_refused.increment(),
        }
        if self.is_new_refusal(&connection.peer_addr, &refusal) {
            info!(peer_addr = connection.peer_addr, why = %refusal, "handshake refused");
        }
        send_refusal(connection, refusal).await;
    }

    /// The refusal was reported already. While it waits, it does not count as a handshake.
    async fn refuse_login(&self, connection: Connection, LoginRefused { why, delay }: LoginRefused) {
        self.state.counters.handshakes_refused.increment();
        let permit = (!delay.is_zero()).then(|| Arc::clone(&self.delayed).try_acquire_owned().ok());
        let Some(permit) = permit.flatten() else { return send_refusal(connection, why).await };
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            send_refusal(connection, why).await;
            drop(permit);
        });
    }

    fn is_new_refusal(&self, peer_addr: &str, refusal: &HandshakeRefusal) -> bool {
        let host = host_and_port(peer_addr).map_or(peer_addr, |(host, _)| host);
        let mut last = self.last_refusals.lock();
        if last.len() >= LAST_REFUSALS_MAX {
            last.clear();
        }
        last.insert(host.to_owned(), refusal.clone()).as_ref() != Some(refusal)
    }

    async fn handshake(
        &self,
        connection: &mut Connection,
        caller: Caller,
    ) -> Result<Accepted, HandshakeError> {
        use HandshakeError::{Failed, Refused};
        let handshake::Introduction { hello, login, lineage } =
            handshake::receive_introduction(connection, HANDSHAKE_TIMEOUT).await.map_err(Failed)?;
        if matches!(hello.role, Role::Peer { node, .. } if self.state.is_blocked(node)) {
            return Err(Failed(TransportError::ClosedHere));
        }
        let user = self.authenticate(&hello, login.as_ref(), &caller).map_err(HandshakeError::NotAdmitted)?;
        let shard = self.shard_for(&hello);
        let id = self.state.new_connection(shard);
        let checked = self.check(&hello, SessionId(id.0));
        if let (Err(HandshakeRefusal::ProtocolMismatch { ours_min, theirs_max, .. }), Role::Peer { node, .. }) =
            (&checked, &hello.role)
            && theirs_max < ours_min
        {
            self.state.info.lineages.note_older(
                &self.state.info.topology(),
                *node,
                lineage.as_ref(),
                *theirs_max,
            );
        }
        let welcome = checked.map_err(Refused)?;
        let own_lineage = self.check_lineage(&hello, lineage.as_ref(), welcome.protocol).map_err(Refused)?;
        let protocol = welcome.protocol;
        let is_node = is_node_client(&hello);
        let client = |caller| NativeClient { caller: Arc::new(caller), user, protocol, is_node };
        let accepted = match hello.role {
            Role::Storage {} => {
                let full = HandshakeRefusal::TooManyConnections { connections_max: STORAGE_JOBS_MAX as u32 };
                Accepted::Storage(client(caller), self.state.storage_queue.reserve().ok_or(Refused(full))?)
            }
            Role::Client {} => {
                let remote = Remote::Client(client(caller), self.client_permit().map_err(Refused)?);
                Accepted::Shard(ForShard { id, shard, remote })
            }
            Role::Peer { node, generation, from_shard, shards, .. } => {
                let peer = LinkPeer { node, generation, shard: from_shard, shards };
                let direction = Direction::Inbound { protocol: welcome.protocol };
                Accepted::Shard(ForShard {
                    id,
                    shard,
                    remote: Remote::Peer { peer, direction, caller: Some(caller), lineage: own_lineage.id },
                })
            }
        };
        handshake::welcome_with_lineage(connection, welcome, &own_lineage).map_err(Failed)?;
        Ok(accepted)
    }

    /// The user of a client. A node needs no login but its certificate, also when it asks as a client.
    fn authenticate(
        &self,
        hello: &Hello,
        login: Option<&Login>,
        caller: &Caller,
    ) -> Result<Principal, LoginRefused> {
        let (security, policy) = (&self.state.security, self.state.security.policy());
        if let Role::Peer { node, .. } = hello.role {
            security.admit(&policy, caller)?;
            let Some(tls) = &caller.tls else { return Ok(Principal::of_node()) };
            let active = self.state.active_topology();
            let addresses = active.topology.member(node).map(|member| self.state.addresses(&active, member));
            let checked =
                policy.check_node(tls, |name| NodeId::of_name(name) == node, &addresses.unwrap_or_default());
            checked.inspect_err(|why| security.refuse(caller, why))?;
            if !policy.requires_tls() {
                // The links to this peer may have no TLS yet.
                security.policy.send_modify(|_| {});
            }
            return Ok(Principal::of_node());
        }
        let user = match security.log_in(caller, login) {
            Err(LoginRefused { why: HandshakeRefusal::LoginRequired, .. }) => {
                if is_node_client(hello) && caller.tls.is_none() && policy.answers_nodes_without_tls() {
                    // It may only observe. Adding itself takes a certificate.
                    return Ok(Principal::of_node());
                }
                security.log_in_as_node(caller)?
            }
            logged_in => logged_in?,
        };
        security.logged_in(caller, &user);
        Ok(user)
    }

    fn check(&self, hello: &Hello, session: SessionId) -> Result<Welcome, HandshakeRefusal> {
        let is_refused = match hello.role {
            Role::Client {} => self.state.shutdown.is_draining(),
            Role::Peer { .. } | Role::Storage {} => self.state.shutdown.is_ending(),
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
            ring_hash: topology.ring_hash(),
            nodes: topology.members().iter().map(|member| member.node).collect(),
        };
        let check = if topology.is_founded() { Host::check_hello_as_founded } else { Host::check_hello };
        let mut welcome = check(&host, hello, session)?;
        if let Role::Peer { .. } = hello.role {
            welcome.protocol = welcome.protocol.min(self.state.settings.current().peer_protocol(&topology));
        }
        match self.other_process(hello) {
            Some(addr) => Err(HandshakeRefusal::NodeRunning { addr }),
            None => Ok(welcome),
        }
    }

    /// Refuses a peer of another lineage, and returns this node's. Clients compare it themselves.
    fn check_lineage(
        &self,
        hello: &Hello,
        theirs: Option<&Lineage>,
        protocol: u16,
    ) -> Result<Lineage, HandshakeRefusal> {
        let (lineages, topology) = (&self.state.info.lineages, self.state.info.topology());
        let peer = if let Role::Peer { node, .. } = hello.role { Some(node) } else { None };
        if let Some(peer) = peer {
            lineages.admit(&topology, peer, theirs, protocol)?;
        }
        Ok(lineages.guard().announce(&topology, peer))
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

    fn client_permit(&self) -> Result<Permit, HandshakeRefusal> {
        let clients = &self.state.client_limits.native;
        if !self.state.has_descriptor_for_client() {
            // The limit is the number of clients that are connected now.
            return Err(HandshakeRefusal::TooManyConnections { connections_max: clients.used() as u32 });
        }
        let permit = Quota::take(Arc::clone(clients), 1);
        permit.ok_or(HandshakeRefusal::TooManyConnections { connections_max: clients.max() as u32 })
    }

    fn pass_to_shard(&self, connection: Connection, ForShard { id, shard, remote }: ForShard) {
        let socket = match connection.detach() {
            Ok(detached) => Socket::Detached(detached),
            Err(failure) => return debug!(%failure, "connection closed before its shard had it"),
        };
        if let Remote::Client(..) = &remote {
            self.state.counters.connections_accepted.increment();
        }
        let connection = NewConnection { id, socket, remote, ended: None };
        self.state.inboxes[shard].push(ShardMessage::Connected(Box::new(connection)));
    }
}

/// The connection after its TLS handshake, if it has one.
pub(crate) async fn secure(
    security: &Security,
    stream: TcpStream,
    addr: SocketAddr,
) -> Option<(Connection, Caller)> {
    security.tcp.prepare(&stream).ok()?;
    let mut first = [0; 4];
    tokio::time::timeout(HANDSHAKE_TIMEOUT, stream.peek(&mut first)).await.ok()?.ok()?;
    if let Some(reply) = wrong_port_reply(first) {
        // The handshake then fails on the same bytes, which closes and counts the connection.
        let _ = stream.try_write(reply.as_bytes());
    }
    let (stream, caller) = security.accept(stream, addr, Protocol::Tcp).await?;
    Some((security.tcp.connection(stream, addr.to_string()), caller))
}

/// Only the `NodeClient` of a node names this role and this oldest protocol.
fn is_node_client(hello: &Hello) -> bool {
    matches!(hello.role, Role::Client {}) && hello.protocol_min == PROTOCOL_OF_JOINS
}

/// The error for a client of another protocol, by its `first` bytes.
fn wrong_port_reply(first: [u8; 4]) -> Option<&'static str> {
    match &first {
        [b'*', ..] => {
            Some("-ERR this port is for kvctl and nodes; Redis clients need the node's resp_addr\r\n")
        }
        b"GET " | b"HEAD" | b"PUT " | b"POST" | b"DELE" => Some(
            "HTTP/1.0 400 Bad Request\r\n\r\nthis port is for kvctl and nodes; HTTP clients need the node's http_addr\n",
        ),
        _ => None,
    }
}

async fn send_refusal(connection: Connection, refusal: HandshakeRefusal) {
    // Fails only if the client has closed the connection.
    let _ = handshake::refuse(&connection, refusal);
    connection.sink.flushed().await;
}
