//! Sends the broadcasts of a shard's Redis clients to all nodes, and collects the answers.
//!
//! A broadcast is a published message, a loaded script, or a question about subscribers, clients or keys. A message takes these steps:
//! 1. The publisher's shard sends it to shard 0 of every other node.
//! 2. Each node, including the publisher's, queues it for its own subscribers, and answers with their number
//!    (`resp/subscriptions.rs`).
//! 3. The shard of each subscriber takes messages from that queue as fast as the client reads them.
//!
//! Keyspace notifications take the same steps. The runner of a serial keyspace derives them from its commands and from its list of
//! expiring keys (`commands/database/events.rs`), and publishes them after the commit.
//!
//! Invariants:
//! - the messages of a connection, also those of its programs, are queued by that connection, in the order of its commands;
//! - a broadcast is sent at most once to each node;
//! - the broadcasts of a shard reach a node in order, because they use the same link until that is closed;
//! - a node that misses a deadline is not waited for until it answers again, so a frozen node delays publishers only once;
//! - a slow node gets all messages, but is waited for only if the last one of their channel has reached a subscriber there;
//! - broadcasts fill at most half the queue of a link, which they share with replication. Then a command is refused, while the
//!   messages of a committed program wait for room, because their publisher can't repeat them;
//! - no publisher waits for another data centre. Its message goes there when the [writes before it](HeldMessages) have arrived.

mod deliveries;
pub(crate) mod key_counts;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use quorate_membership::Topology;
use quorate_node::{Direction, KnownDelays, LinkId, LinkPeer};
use quorate_resp::{DriverReply, HeldMessages};
use quorate_types::{KeyspaceId, Limit, Mono, NodeId};
use quorate_wire::{Broadcast, BroadcastReply, KeyCounts, PeerMessage};

use self::deliveries::{ChannelHash, Deliveries};
use crate::connection_id::ConnectionId;
use crate::inbox::scatter_gather::CountRequester;
use crate::shard::connections::ConnectionTable;
use crate::shard::redis::connections::{NewBroadcast, RedisConnections, Requester};
use crate::state::NodeState;

/// How often held messages are checked. The acknowledgements that release them may arrive at other shards.
const HELD_CHECK_EVERY: Duration = Duration::from_millis(2);
/// The id of broadcasts whose answers nothing waits for.
const UNAWAITED: u64 = 0;

/// The broadcasts of one shard that wait for answers, and the links that they use.
pub(crate) struct Broadcasts {
    state: Arc<NodeState>,
    /// How long a broadcast waits for answers.
    deadline: Duration,
    /// The links with shard 0 of each node, oldest first. Incoming ones count too: a node that has just started accepts
    /// subscribers once it has dialled its peers, which may not have dialled it yet.
    links: BTreeMap<NodeId, Vec<Link>>,
    /// The broadcasts that wait for room on a link, each with its deadline, and their size.
    waiting: VecDeque<(Mono, NewBroadcast)>,
    waiting_bytes: usize,
    pending: BTreeMap<u64, Pending>,
    last_id: u64,
    /// The messages for each other data centre that has any.
    held: BTreeMap<String, HeldMessages>,
    /// What this shard has last shared of its unacknowledged writes, and a buffer for the next.
    unacknowledged: [Vec<(NodeId, Mono)>; 2],
}

struct Link {
    id: ConnectionId,
    protocol: u16,
    /// Whether it has not answered since it missed a deadline.
    is_late: bool,
    /// Whether its node is much slower than the others.
    is_slow: bool,
    deliveries: Deliveries,
}

impl Link {
    /// Whether a broadcast waits for its answer. Only a message has a `channel`.
    fn is_awaited(&self, channel: Option<ChannelHash>) -> bool {
        !self.is_late && (!self.is_slow || channel.is_none_or(|it| self.deliveries.has_subscribers(it)))
    }

    /// Whether it has no room for broadcasts. Replication alone fills the link to a slow node, and that must not refuse publishers.
    fn is_full(&self, connections: &ConnectionTable, bytes_max: usize) -> bool {
        connections.queued_bytes(self.id) > bytes_max
            && (!self.is_slow || self.deliveries.unanswered_bytes() > bytes_max / 4)
    }
}

struct Pending {
    requester: Requester,
    deadline: Mono,
    /// The links that have not answered. For a count, the requester stands for this node.
    awaited: Vec<ConnectionId>,
    is_count: bool,
    reply: BroadcastReply,
}

impl Broadcasts {
    pub(crate) fn new(state: Arc<NodeState>) -> Broadcasts {
        let (links, waiting, waiting_bytes, pending, last_id, held, unacknowledged) = Default::default();
        let deadline = state.settings.current().limits.request_deadline;
        Broadcasts { state, deadline, links, waiting, waiting_bytes, pending, last_id, held, unacknowledged }
    }

    pub(crate) fn set_deadline(&mut self, deadline: Duration) {
        self.deadline = deadline;
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.pending.is_empty() && self.held.is_empty()
    }

    pub(crate) fn next_timer(&self, now: Mono) -> Option<Mono> {
        (!self.held.is_empty() || !self.waiting.is_empty()).then(|| now + HELD_CHECK_EVERY)
    }

    /// Shows the unacknowledged writes of this shard to all shards. It takes a lock only if they have changed.
    #[inline]
    pub(crate) fn share_unacknowledged(
        &mut self,
        shard: usize,
        writes: impl Iterator<Item = (NodeId, Mono)>,
    ) {
        let [shared, next] = &mut self.unacknowledged;
        next.clear();
        next.extend(writes);
        if next != shared {
            self.state.unacknowledged.set(shard, next);
            std::mem::swap(shared, next);
        }
    }

    pub(crate) fn on_link(
        &mut self,
        id: ConnectionId,
        peer: LinkPeer,
        direction: Direction,
        connections: &ConnectionTable,
    ) {
        let (Direction::Outbound { protocol, .. } | Direction::Inbound { protocol }) = direction;
        if peer.shard == 0 {
            self.forget_closed_links(connections);
            let link =
                Link { id, protocol, is_late: false, is_slow: false, deliveries: Deliveries::default() };
            self.links.entry(peer.node).or_default().push(link);
        }
    }

    fn forget_closed_links(&mut self, connections: &ConnectionTable) {
        self.links.retain(|_, links| {
            links.retain(|link| connections.kind(link.id).is_some());
            !links.is_empty()
        });
    }

    /// Answers the broadcast of another node.
    pub(crate) fn on_request(
        &self,
        link: ConnectionId,
        id: u64,
        request: &Broadcast,
        connections: &mut ConnectionTable,
    ) {
        if let Broadcast::CountKeys { keyspaces, .. } = request {
            return key_counts::begin(&self.state, link, id, keyspaces);
        }
        let reply = Box::new(self.apply(request));
        connections.send(LinkId(link.0), &PeerMessage::BroadcastReply { id, reply });
    }

    /// All shards of this node have counted their keys.
    pub(crate) fn on_counted(
        &mut self,
        requester: &CountRequester,
        reply: Box<BroadcastReply>,
        connections: &mut ConnectionTable,
    ) {
        let &CountRequester { connection, id, .. } = requester;
        if connection.is_redis() {
            self.on_reply(connection, id, *reply);
        } else {
            connections.send(LinkId(connection.0), &PeerMessage::BroadcastReply { id, reply });
        }
    }

    pub(crate) fn on_reply(&mut self, from: ConnectionId, id: u64, reply: BroadcastReply) {
        if let Some(link) = self.links.values_mut().flatten().find(|link| link.id == from) {
            link.is_late = false;
            link.deliveries.on_reply(id, &reply);
        }
        if let Some(pending) = self.pending.get_mut(&id) {
            pending.awaited.retain(|link| *link != from);
            if pending.is_count {
                KeyCounts::merge(&mut pending.reply, &reply);
            } else {
                pending.reply.merge(reply);
            }
        }
    }

    /// Sends the new broadcasts of `redis`, and gives it the results of the finished ones. Their deadlines need no timer, as
    /// a shard with peers ticks for its pings.
    pub(crate) fn advance(
        &mut self,
        now: Mono,
        delays: &KnownDelays,
        redis: &mut RedisConnections,
        connections: &mut ConnectionTable,
    ) {
        let (broadcasts, changes) = redis.take_broadcasts();
        for new in broadcasts {
            self.forget_closed_links(connections);
            for (node, links) in &mut self.links {
                links[0].is_slow = delays.is_slow(*node);
            }
            match new.requester.filter(|_| new.may_be_refused) {
                Some(requester) if self.has_backlog(&new.request, connections) => {
                    self.state.counters.hits.add(Limit::BroadcastBacklog);
                    redis.on_driver_reply(requester, &DriverReply::LinkFull);
                }
                None => {
                    self.waiting_bytes += new.request.bytes();
                    self.waiting.push_back((now + self.deadline, new));
                    self.send_waiting(now, connections);
                }
                Some(_) => self.send(now, new, connections),
            }
        }
        if !self.waiting.is_empty() {
            self.forget_closed_links(connections);
            self.send_waiting(now, connections);
        }
        for (requester, change) in changes {
            redis.finish_change(requester, change);
        }
        if !self.held.is_empty() {
            self.send_held(now, connections);
        }
        if !self.pending.is_empty() {
            self.answer_finished(now, delays, redis, connections);
        }
    }

    fn answer_finished(
        &mut self,
        now: Mono,
        delays: &KnownDelays,
        redis: &mut RedisConnections,
        connections: &ConnectionTable,
    ) {
        let is_open = |link: &ConnectionId| link.is_redis() || connections.kind(*link).is_some();
        let waits = |pending: &Pending| now < pending.deadline && pending.awaited.iter().any(is_open);
        // Broadcasts end in their order, unless only some of them wait for a slow node.
        let first_waiting = || self.pending.iter().find(|(_, pending)| waits(pending)).map(|(id, _)| *id);
        let end = delays.slow_nodes().is_empty().then(first_waiting).flatten().unwrap_or(u64::MAX);
        for (_, Pending { requester, awaited, reply, .. }) in
            self.pending.extract_if(..end, |_, it| !waits(it))
        {
            if !awaited.is_empty() {
                self.state.counters.broadcasts_unanswered.increment();
                self.links.values_mut().flatten().for_each(|link| link.is_late |= awaited.contains(&link.id));
            }
            redis.on_driver_reply(requester, &DriverReply::Broadcast(reply));
        }
    }

    /// Sends the waiting broadcasts for which the links have room. A link that holds up too many, or one for too long, is late.
    fn send_waiting(&mut self, now: Mono, connections: &mut ConnectionTable) {
        let backlog_bytes_max = self.backlog_bytes_max();
        while let Some(&(deadline, _)) = self.waiting.front() {
            let may_wait = now < deadline && self.waiting_bytes <= self.state.clients_bytes_max();
            for link in self.links.values_mut().filter_map(|links| links.first_mut()) {
                if !link.is_late && link.is_full(connections, backlog_bytes_max) {
                    if may_wait {
                        return;
                    }
                    link.is_late = true;
                }
            }
            let (_, next) = self.waiting.pop_front().expect("it has a front");
            self.waiting_bytes -= next.request.bytes();
            self.send(now, next, connections);
        }
    }

    fn send(&mut self, now: Mono, new: NewBroadcast, connections: &mut ConnectionTable) {
        let NewBroadcast { request, requester, last_write, .. } = new;
        self.state.counters.broadcasts.increment();
        self.last_id += 1;
        let (reply, mut awaited) = (self.apply(&request), Vec::new());
        let (id, channel, bytes_max) = (self.last_id, ChannelHash::of(&request), self.backlog_bytes_max());
        let topology = channel.map(|_| self.state.info.topology());
        let message = PeerMessage::Broadcast { id, request: Box::new(request.clone()) };
        let (mut datacenters, mut links) = (BTreeSet::new(), std::mem::take(&mut self.links));
        for (node, link) in links.iter_mut().filter_map(|(node, links)| Some((*node, links.first_mut()?))) {
            if let Some(datacenter) = topology.as_deref().and_then(|it| self.other_datacenter(it, node)) {
                datacenters.insert(datacenter);
            } else if link.protocol >= request.protocol_min()
                && self.concerns(&request, node)
                && self.send_on(link, &message, connections)
            {
                awaited.extend(link.is_awaited(channel).then_some(link.id));
                if let Some(channel) = channel {
                    link.deliveries.on_sent(id, channel, request.bytes());
                }
            }
        }
        self.links = links;
        for datacenter in datacenters {
            let held = self.held.entry(datacenter.to_owned()).or_default();
            if held.bytes() > bytes_max {
                self.state.counters.hits.add(Limit::BroadcastBacklog);
            } else {
                held.push(last_write, request.clone());
            }
        }
        if let Some(requester) = requester {
            let deadline = now + self.deadline;
            if let Broadcast::CountKeys { keyspaces, .. } = &request {
                key_counts::begin(&self.state, requester.0, id, keyspaces);
                awaited.push(requester.0);
            }
            let is_count = matches!(request, Broadcast::CountKeys { .. });
            self.pending.insert(id, Pending { requester, deadline, awaited, is_count, reply });
        }
    }

    /// Whether `peer` gets `request`.
    fn concerns(&self, request: &Broadcast, peer: NodeId) -> bool {
        let Broadcast::CountKeys { keyspaces, asks_all: false } = request else { return true };
        let topology = self.state.info.topology();
        let is_local = |node| self.other_datacenter(&topology, node).is_none();
        let mut existing = keyspaces.iter().filter_map(|id| topology.keyspace(*id));
        existing.any(|keyspace| key_counts::needs(keyspace, self.state.identity.node, peer, is_local))
    }

    /// Sends the held messages whose writes have arrived. Those for a data centre without links are lost, as on a broken link.
    fn send_held(&mut self, now: Mono, connections: &mut ConnectionTable) {
        self.forget_closed_links(connections);
        let (topology, mut all) = (self.state.info.topology(), std::mem::take(&mut self.held));
        all.retain(|datacenter, held| {
            let is_there = |node| self.other_datacenter(&topology, node) == Some(datacenter.as_str());
            let links = || self.current_links().filter(|(node, _)| is_there(*node)).map(|(_, link)| link);
            let unacknowledged = self.state.unacknowledged.oldest(is_there);
            // Many messages can become ready at once. They wait here until the links that answer have room.
            while !links().any(|link| !link.is_late && self.is_full(link, connections)) {
                let Some(request) = held.pop_ready(unacknowledged) else {
                    self.state.counters.hits.add_many(Limit::MessageLag, held.drop_overdue(now) as u64);
                    break;
                };
                let message = PeerMessage::Broadcast { id: UNAWAITED, request: Box::new(request) };
                for link in links() {
                    self.send_on(link, &message, connections);
                }
            }
            !held.is_empty() && links().next().is_some()
        });
        self.held = all;
    }

    /// Returns whether the link had room.
    fn send_on(&self, link: &Link, message: &PeerMessage, connections: &mut ConnectionTable) -> bool {
        let is_full = self.is_full(link, connections);
        if is_full {
            self.state.counters.hits.add(Limit::BroadcastBacklog);
        } else {
            connections.send(LinkId(link.id.0), message);
        }
        !is_full
    }

    /// The data centre of `node`, if it is a member of another one than this node.
    fn other_datacenter<'a>(&self, topology: &'a Topology, node: NodeId) -> Option<&'a str> {
        let datacenter = topology.has_datacenters().then(|| topology.member(node))??.datacenter.as_str();
        (datacenter != self.state.local_datacenter(topology)).then_some(datacenter)
    }

    fn current_links(&self) -> impl Iterator<Item = (NodeId, &Link)> {
        self.links.iter().filter_map(|(node, links)| Some((*node, links.first()?)))
    }

    /// Whether a node that still answers would miss `request`, or it would overtake a message that waits.
    fn has_backlog(&self, request: &Broadcast, connections: &ConnectionTable) -> bool {
        !self.waiting.is_empty()
            || self.current_links().any(|(_, link)| !link.is_late && self.is_full(link, connections))
            || self.held.values().any(|held| held.bytes() > self.backlog_bytes_max())
                && ChannelHash::of(request).is_some()
    }

    fn is_full(&self, link: &Link, connections: &ConnectionTable) -> bool {
        link.is_full(connections, self.backlog_bytes_max())
    }

    fn backlog_bytes_max(&self) -> usize {
        self.state.settings.at_start().limits.link_queue_bytes_max.0 as usize / 2
    }

    /// Applies a broadcast to this node.
    fn apply(&self, request: &Broadcast) -> BroadcastReply {
        match request {
            Broadcast::Channels(keyspace, request) => {
                if *keyspace == KeyspaceId::of_name(&self.state.settings.at_start().resp.keyspace) {
                    return self.state.answer_for_channels(request);
                }
            }
            Broadcast::LoadScript(source) => {
                let scripts = &self.state.redis_clients.scripts;
                scripts.insert(source);
                self.state.counters.hits.add_many(Limit::ScriptCacheBytes, scripts.take_evictions());
            }
            Broadcast::FlushScripts => self.state.redis_clients.scripts.clear(),
            // The shards answer it later.
            Broadcast::CountKeys { .. } => {}
            Broadcast::ListClients { subscribers, ids } => {
                return self.state.redis_clients.lines(
                    *subscribers,
                    ids.as_deref(),
                    crate::state::clock::wall_us() / 1_000,
                );
            }
        }
        BroadcastReply::default()
    }
}
