//! The outgoing links of a shard: one to each shard of each peer, redialled until the shard ends.
//!
//! Invariants:
//! - the handshake contains the number of shards of a peer; if that number changes, links are added or idle;
//! - every failed dial is reported to the state machine at once, but logged only if the reason changed;
//! - a redial that the state machine asks for does not wait for the backoff.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use quorate_node::{DialFailure, Direction, LinkPeer};
use quorate_transport::{Dialer, RedialHandle, RedialOptions, Transport, TransportError, handshake};
use quorate_types::NodeId;
use quorate_wire::{
    HandshakeRefusal, Hello, LinkEpoch, PROTOCOL_MAX, PROTOCOL_MIN, PeerRing, Role, TAKES_OTHER_RING, Welcome,
};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tracing::{info, warn};

use crate::inbox::connection_id::ConnectionId;
use crate::inbox::message::ShardMessage;
use crate::inbox::new_connection::{NewConnection, Remote, Socket};
use crate::state::NodeState;

/// How long a peer may take to answer the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The backoff between dials. Its maximum bounds how late a peer that is back is noticed, unless it dials this node first.
const REDIAL: RedialOptions = RedialOptions {
    first: Duration::from_millis(50),
    max: Duration::from_secs(1),
    stable_after: Duration::from_secs(10),
};

/// The outgoing links of one shard. Dropping it ends them.
pub(crate) struct PeerLinks {
    peers: BTreeMap<NodeId, Arc<Peer>>,
    tasks: JoinSet<()>,
}

/// What the links to one peer share.
struct Peer {
    node: NodeId,
    addr: String,
    /// Its number of shards, as far as known.
    shards: watch::Sender<u16>,
    redials: Mutex<Vec<RedialHandle>>,
}

impl PeerLinks {
    /// Dials all peers from shard `shard`. Must be called on the shard's runtime.
    pub(crate) fn start(state: &Arc<NodeState>, transport: &Arc<dyn Transport>, shard: usize) -> PeerLinks {
        let mut links = PeerLinks { peers: BTreeMap::new(), tasks: JoinSet::new() };
        for node in state.info.config.nodes.iter().filter(|node| node.number() != state.identity.node) {
            let (shards, redials) = (watch::Sender::new(1), Mutex::default());
            let peer = Arc::new(Peer { node: node.number(), addr: node.addr.clone(), shards, redials });
            let local = LocalShard { state: Arc::clone(state), transport: Arc::clone(transport), shard };
            links.peers.insert(peer.node, Arc::clone(&peer));
            links.tasks.spawn(keep_links(local, peer));
        }
        links
    }

    /// Redials the missing links to `node` now.
    pub(crate) fn redial_now(&self, node: NodeId) {
        if let Some(peer) = self.peers.get(&node) {
            peer.redials
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .iter()
                .for_each(RedialHandle::redial_now);
        }
    }
}

/// The local end of a link.
#[derive(Clone)]
struct LocalShard {
    state: Arc<NodeState>,
    transport: Arc<dyn Transport>,
    shard: usize,
}

async fn keep_links(local: LocalShard, peer: Arc<Peer>) {
    let mut links = JoinSet::new();
    let mut shards = peer.shards.subscribe();
    loop {
        let wanted = *shards.borrow_and_update();
        for to_shard in links.len() as u16..wanted {
            links.spawn(local.clone().keep_link(Arc::clone(&peer), to_shard));
        }
        if shards.changed().await.is_err() {
            return;
        }
    }
}

impl LocalShard {
    async fn keep_link(self, peer: Arc<Peer>, to_shard: u16) {
        let seed = self.jitter_seed(&peer, to_shard);
        let mut dialer = Dialer::new(Arc::clone(&self.transport), peer.addr.clone(), REDIAL, seed);
        peer.redials.lock().unwrap_or_else(PoisonError::into_inner).push(dialer.redial_handle());
        let mut shards = peer.shards.subscribe();
        let mut is_first = true;
        loop {
            if shards.wait_for(|shards| to_shard < *shards).await.is_err() {
                return;
            }
            let dialled = self.dial(&mut dialer, &peer, to_shard).await;
            let closed = dialled.map_err(|failure| self.dial_failed(&peer, &failure)).ok();
            if std::mem::take(&mut is_first) {
                self.state.first_dials.one_done();
            }
            if let Some(closed) = closed {
                // Nothing is ever sent: the sender is dropped when the link closes.
                let _ = closed.await;
            }
        }
    }

    /// Differs between links, so that they do not redial at the same moment.
    fn jitter_seed(&self, peer: &Peer, to_shard: u16) -> u64 {
        let identity = &self.state.identity;
        let nodes = u64::from(identity.node.0) << 32 | u64::from(peer.node.0);
        nodes ^ identity.generation.0 << 16 ^ (self.shard as u64) << 8 ^ u64::from(to_shard)
    }

    fn hello(&self, peer: &Peer, to_shard: u16, id: ConnectionId) -> Hello {
        let identity = &self.state.identity;
        Hello {
            protocol_min: PROTOCOL_MIN,
            protocol_max: PROTOCOL_MAX | TAKES_OTHER_RING,
            cluster: Some(identity.cluster),
            cluster_name: identity.cluster_name.clone(),
            dialled: Some(peer.node),
            role: Role::Peer {
                node: identity.node,
                generation: identity.generation,
                connection: id.0,
                from_shard: self.shard as u16,
                to_shard,
                shards: self.state.inboxes.len() as u16,
                ring_hash: self.state.ring().hash(),
            },
        }
    }

    /// Dials the link and passes it to the shard's event loop. The result resolves when the link closes.
    async fn dial(
        &self,
        dialer: &mut Dialer,
        peer: &Peer,
        to_shard: u16,
    ) -> Result<oneshot::Receiver<()>, TransportError> {
        let id = self.state.new_connection(self.shard);
        let mut connection = dialer.next().await?;
        if self.state.is_isolated() {
            return Err(TransportError::ClosedHere);
        }
        let hello = self.hello(peer, to_shard, id);
        let (welcome, ring) = handshake::initiate_peer(&mut connection, &hello, HANDSHAKE_TIMEOUT).await?;
        let ours = self.state.ring();
        if let Some(theirs) = ring.as_ref().filter(|ring| ring.placement_hash != ours.placement_hash()) {
            let refusal = HandshakeRefusal::RingMismatch { ours: theirs.hash, theirs: ours.hash() };
            return Err(TransportError::HandshakeRefused { peer_addr: connection.peer_addr, refusal });
        }
        dialer.succeeded();
        self.state.counters.links_dialled.increment();
        self.state.info.dialled(peer.node);
        self.compare_keyspaces(peer.node, ring.as_ref());
        self.state.first_dials.more(peer.set_shards(welcome.shards));
        let epoch = LinkEpoch { generation: self.state.identity.generation, connection: id.0 };
        let Welcome { generation, shards, .. } = welcome;
        let link_peer = LinkPeer { node: peer.node, generation, shard: to_shard, shards };
        let direction = Direction::outbound(epoch, welcome.protocol, ring);
        let remote = Remote::Peer { peer: link_peer, direction };
        let (ended, end) = oneshot::channel();
        let connection =
            NewConnection { id, socket: Socket::Attached(connection), remote, ended: Some(ended) };
        self.state.inboxes[self.shard].push(ShardMessage::Connected(Box::new(connection)));
        Ok(end)
    }

    /// Logs, once for each ring of the peer, which of its keyspaces differ from this node's.
    fn compare_keyspaces(&self, peer: NodeId, ring: Option<&PeerRing>) {
        let info = &self.state.info;
        if !info.is_new_peer_ring(peer, ring.map(|ring| ring.hash)) {
            return;
        }
        let peer = info.name_of(peer);
        let Some(ring) = ring else {
            return info!(peer, "the peer has the same [[keyspace]] entries again");
        };
        warn!(
            peer,
            keyspaces = info.keyspaces_other_than(ring).join("; "),
            "the peer's [[keyspace]] entries differ from this node's: a request needs replicas that have the same entry for \
             its keyspace; give all nodes the same entries and restart them one by one"
        );
    }

    fn dial_failed(&self, peer: &Peer, failure: &TransportError) {
        if let TransportError::HandshakeRefused {
            refusal: HandshakeRefusal::NoSuchShard { shards, .. },
            ..
        } = failure
        {
            peer.set_shards(*shards);
            return;
        }
        self.state.counters.dials_failed.increment();
        let why =
            if self.state.is_isolated() { "this node is isolated".to_owned() } else { describe(failure) };
        if self.state.info.is_new_dial_failure(peer.node, &why) {
            let name = self.state.info.name_of(peer.node);
            if let TransportError::HandshakeRefused { .. } = failure {
                warn!(peer = name, addr = peer.addr, why, "no link");
            } else {
                info!(peer = name, addr = peer.addr, why, "no link");
            }
        }
        let message = ShardMessage::DialFailed { peer: peer.node, why: dial_failure(failure) };
        self.state.inboxes[self.shard].push(message);
    }
}

impl Peer {
    /// Returns how many shards are new.
    fn set_shards(&self, shards: u16) -> usize {
        let mut known_before = shards;
        self.shards.send_if_modified(|known| {
            known_before = std::mem::replace(known, shards);
            known_before != shards
        });
        usize::from(shards.saturating_sub(known_before))
    }
}

/// The failure without details that differ from attempt to attempt.
fn describe(failure: &TransportError) -> String {
    match failure {
        TransportError::HandshakeRefused { refusal, .. } => refusal.to_string(),
        other => other.to_string(),
    }
}

fn dial_failure(failure: &TransportError) -> DialFailure {
    match failure {
        TransportError::Refused { .. } => DialFailure::Refused,
        TransportError::HandshakeRefused { .. } => DialFailure::HandshakeRefused,
        TransportError::Closed | TransportError::ClosedHere | TransportError::Lost { .. } => {
            DialFailure::Reset
        }
        TransportError::DialTimeout { .. } | TransportError::HandshakeTimeout { .. } => DialFailure::TimedOut,
        _ => DialFailure::Unreachable,
    }
}
