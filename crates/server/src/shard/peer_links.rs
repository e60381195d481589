//! The outgoing links of a shard: one to each shard of each other member, redialled while it is one.
//!
//! Invariants:
//! - the handshake contains the number of shards of a peer; if that number changes, links are added or idle;
//! - every failed dial is reported to the state machine at once, but logged only if the reason changed;
//! - a redial that the state machine asks for does not wait for the backoff, nor does a dial of a new address;
//! - host names are resolved at each dial.

mod renewal;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_node::{ActiveTopology, DialFailure, Direction, LinkPeer};
use quorate_transport::tls::TlsPeer;
use quorate_transport::{
    Connection, Dialer, RedialHandle, RedialOptions, Transport, TransportError, handshake,
};
use quorate_types::NodeId;
use quorate_wire::{HandshakeRefusal, Hello, LinkEpoch, PROTOCOL_MIN, Role, Welcome};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tracing::{info, warn};

use crate::connection_id::ConnectionId;
use crate::inbox::message::ShardMessage;
use crate::inbox::new_connection::{NewConnection, Remote, Socket};
use crate::mutex::Mutex;
use crate::state::NodeState;
use crate::state::security::policy::Policy;
use renewal::{Dialled, OpenLink};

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
    local: LocalShard,
    /// Each with the task that keeps its links.
    peers: BTreeMap<NodeId, (Arc<Peer>, JoinSet<()>)>,
}

/// What the links to one peer share.
struct Peer {
    node: NodeId,
    /// Dialled in turn until one answers.
    addresses: watch::Sender<Vec<String>>,
    /// Its number of shards, as far as known.
    shards: watch::Sender<u16>,
    /// Handles that end the backoff of the dialers, by the peer's shard that they dial.
    redials: Mutex<BTreeMap<u16, Vec<RedialHandle>>>,
}

impl PeerLinks {
    /// Dials all peers from shard `shard`. Must be called on the shard's runtime.
    pub(crate) fn start(
        state: &Arc<NodeState>,
        transport: &Arc<dyn Transport>,
        shard: usize,
        active: &ActiveTopology,
    ) -> PeerLinks {
        let local = LocalShard {
            state: Arc::clone(state),
            transport: Arc::clone(transport),
            shard,
            is_at_start: true,
        };
        let mut links = PeerLinks { local, peers: BTreeMap::new() };
        links.set_topology(active);
        links.local.is_at_start = false;
        links
    }

    /// Dials new members and new addresses, and stops dialling former members. The state machine closes the links to those.
    pub(crate) fn set_topology(&mut self, active: &ActiveTopology) {
        let state = &self.local.state;
        self.peers.retain(|node, _| active.topology.member(*node).is_some());
        for member in active.topology.members().iter().filter(|member| member.node != state.identity.node) {
            let (peer, _) = self.peers.entry(member.node).or_insert_with(|| {
                let (addresses, shards) = (watch::Sender::default(), watch::Sender::new(1));
                let peer = Arc::new(Peer { node: member.node, addresses, shards, redials: Mutex::default() });
                (Arc::clone(&peer), JoinSet::from_iter([keep_links(self.local.clone(), peer)]))
            });
            let addresses = state.addresses(active, member);
            if *peer.addresses.borrow() != addresses {
                peer.addresses.send_replace(addresses);
            }
        }
    }

    /// Redials the missing links to `node` now.
    pub(crate) fn redial_now(&self, node: NodeId) {
        if let Some((peer, _)) = self.peers.get(&node) {
            peer.redials.lock().values().flatten().for_each(RedialHandle::redial_now);
        }
    }
}

/// The local end of a link.
#[derive(Clone)]
struct LocalShard {
    state: Arc<NodeState>,
    transport: Arc<dyn Transport>,
    shard: usize,
    /// Whether the peer was a member at the start: clients then wait for the first dials.
    is_at_start: bool,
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
        let mut addresses = peer.addresses.subscribe();
        let mut shards = peer.shards.subscribe();
        let mut first_dial = self.is_at_start.then(|| self.state.first_dials.pending());
        let mut dialers = self.dialers(&peer, to_shard, &addresses.borrow_and_update());
        while shards.wait_for(|shards| to_shard < *shards).await.is_ok() {
            if dialers.is_empty() {
                drop(first_dial.take());
            }
            let dialled = tokio::select! {
                biased;
                _ = addresses.changed() => {
                    dialers = self.dialers(&peer, to_shard, &addresses.borrow_and_update());
                    continue;
                }
                Some(dialled) = async { Some(self.dial(dialers.first_mut()?, &peer, to_shard).await) } => dialled,
            };
            let link = dialled.map_err(|failure| self.dial_failed(&peer, dialers[0].addr(), &failure));
            drop(first_dial.take());
            match link {
                Ok(link) => self.keep_current(link, &peer, to_shard).await,
                Err(()) => dialers.rotate_left(1),
            }
        }
    }

    fn dialers(&self, peer: &Peer, to_shard: u16, addresses: &[String]) -> Vec<Dialer> {
        let seed = self.jitter_seed(peer, to_shard);
        let dialer = |addr: &String| Dialer::new(Arc::clone(&self.transport), addr.clone(), REDIAL, seed);
        let dialers: Vec<Dialer> = addresses.iter().map(dialer).collect();
        let handles = dialers.iter().map(Dialer::redial_handle).collect();
        peer.redials.lock().insert(to_shard, handles);
        dialers
    }

    /// Differs between links, so that they do not redial at the same moment.
    fn jitter_seed(&self, peer: &Peer, to_shard: u16) -> u64 {
        let identity = &self.state.identity;
        let nodes = u64::from(identity.node.0) << 32 | u64::from(peer.node.0);
        nodes ^ identity.generation.0 << 16 ^ (self.shard as u64) << 8 ^ u64::from(to_shard)
    }

    fn hello(&self, peer: &Peer, to_shard: u16, id: ConnectionId) -> Hello {
        let (identity, topology) = (&self.state.identity, self.state.info.topology());
        Hello {
            protocol_min: PROTOCOL_MIN,
            protocol_max: self.state.settings.current().peer_protocol(&topology),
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
                ring_hash: topology.ring_hash(),
            },
        }
    }

    async fn dial(
        &self,
        dialer: &mut Dialer,
        peer: &Peer,
        to_shard: u16,
    ) -> Result<OpenLink, TransportError> {
        let policy = self.state.security.policy();
        let link = self.open(dialer.next().await?, policy, peer, to_shard).await?;
        dialer.succeeded();
        Ok(link)
    }

    /// Makes the handshake of a link that was dialled under `policy`, and passes it to the shard's event loop.
    async fn open(
        &self,
        mut connection: Connection,
        policy: Arc<Policy>,
        peer: &Peer,
        to_shard: u16,
    ) -> Result<OpenLink, TransportError> {
        if self.state.is_isolated() {
            return Err(TransportError::ClosedHere);
        }
        let (id, addr, tls) =
            (self.state.new_connection(self.shard), connection.peer_addr.clone(), connection.tls());
        if let Some(other) =
            tls.as_ref().and_then(TlsPeer::node).filter(|name| NodeId::of_name(name) != peer.node)
        {
            return Err(TransportError::Tls { why: format!("its certificate is that of node {other}") });
        }
        let hello = self.hello(peer, to_shard, id);
        let lineage = self.state.info.topology().lineage();
        let welcome = self.handshake(&mut connection, &hello, peer.node).await?;
        self.state.counters.links_dialled.increment();
        self.state.info.dialled(peer.node, welcome.generation, &addr);
        let new_shards = peer.set_shards(welcome.shards);
        if self.is_at_start {
            self.state.first_dials.more(new_shards);
        }
        let epoch = LinkEpoch { generation: self.state.identity.generation, connection: id.0 };
        let Welcome { generation, shards, .. } = welcome;
        let link_peer = LinkPeer { node: peer.node, generation, shard: to_shard, shards };
        let direction = Direction::Outbound { epoch, protocol: welcome.protocol };
        let remote = Remote::Peer { peer: link_peer, direction, caller: None, lineage };
        let (ended, closed) = oneshot::channel();
        let connection =
            NewConnection { id, socket: Socket::Attached(connection), remote, ended: Some(ended) };
        self.state.inboxes[self.shard].push(ShardMessage::Connected(Box::new(connection)));
        Ok(OpenLink { dialled: Dialled { id, addr, tls, policy }, closed })
    }

    /// The peer checks this node's lineage, and this node the peer's.
    async fn handshake(
        &self,
        connection: &mut Connection,
        hello: &Hello,
        peer: NodeId,
    ) -> Result<Welcome, TransportError> {
        let info = &self.state.info;
        let ours = info.lineages.guard().announce(&info.topology(), Some(peer));
        let (welcome, theirs) =
            handshake::initiate_as_peer(connection, hello, &ours, HANDSHAKE_TIMEOUT).await?;
        let admitted = info.lineages.admit(&info.topology(), peer, theirs.as_ref(), welcome.protocol);
        admitted.map(|()| welcome).map_err(|refusal| handshake::refused(connection, refusal))
    }

    fn dial_failed(&self, peer: &Peer, addr: &str, failure: &TransportError) {
        let refusal =
            if let TransportError::HandshakeRefused { refusal, .. } = failure { Some(refusal) } else { None };
        match refusal {
            Some(HandshakeRefusal::NoSuchShard { shards, .. }) => {
                peer.set_shards(*shards);
                return;
            }
            Some(HandshakeRefusal::OtherLineage { .. }) => {
                self.state.info.lineages.note_other(peer.node, &self.state.info.name_of(peer.node));
            }
            Some(HandshakeRefusal::ProtocolMismatch { ours_max, theirs_min, .. })
                if ours_max < theirs_min =>
            {
                self.state.info.lineages.note_older(&self.state.info.topology(), peer.node, None, *ours_max);
            }
            Some(HandshakeRefusal::NodeRunning { addr }) => self.state.info.set_other_process(addr),
            _ => {}
        }
        self.state.counters.dials_failed.increment();
        let why =
            if self.state.is_isolated() { "this node is isolated".to_owned() } else { describe(failure) };
        // Only for one address, or the reason would change with each attempt.
        let is_first = peer.addresses.borrow().first().is_some_and(|first| first == addr);
        if is_first && self.state.info.is_new_dial_failure(peer.node, &why) {
            let name = self.state.info.name_of(peer.node);
            if dial_failure(failure) == DialFailure::HandshakeRefused {
                warn!(peer = name, addr, why, "no link");
            } else {
                info!(peer = name, addr, why, "no link");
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
        TransportError::HandshakeRefused { .. } | TransportError::Tls { .. } => DialFailure::HandshakeRefused,
        TransportError::Closed | TransportError::ClosedHere | TransportError::Lost { .. } => {
            DialFailure::Reset
        }
        TransportError::DialTimeout { .. } | TransportError::HandshakeTimeout { .. } => DialFailure::TimedOut,
        _ => DialFailure::Unreachable,
    }
}
