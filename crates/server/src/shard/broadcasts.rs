//! Sends the broadcasts of a shard's Redis clients to all nodes, and collects the answers.
//!
//! Invariants:
//! - a broadcast is sent at most once to each node, and to none of an older release, which has no subscribers or scripts;
//! - the broadcasts of a shard reach a node in order, because they use the same link until that is closed;
//! - a node that misses a deadline is not waited for until it answers again, so a frozen node delays publishers only once;
//! - broadcasts fill at most half the queue of a link, which they share with replication.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_node::{Direction, LinkId, LinkPeer};
use quorate_resp::DriverReply;
use quorate_types::{KeyspaceId, Mono, NodeId};
use quorate_wire::{Broadcast, BroadcastReply, PROTOCOL_PROGRAMS, PeerMessage};

use crate::connection_id::ConnectionId;
use crate::shard::connections::ConnectionTable;
use crate::shard::redis::connections::{RedisConnections, Requester};
use crate::state::NodeState;

/// The broadcasts of one shard that wait for answers, and the links that they use.
pub(crate) struct Broadcasts {
    state: Arc<NodeState>,
    /// The links with shard 0 of each node, oldest first. Incoming ones count too: a node that has just started accepts
    /// subscribers once it has dialled its peers, which may not have dialled it yet.
    links: BTreeMap<NodeId, Vec<Link>>,
    pending: BTreeMap<u64, Pending>,
    last_id: u64,
}

struct Link {
    id: ConnectionId,
    /// Whether it has not answered since it missed a deadline.
    is_late: bool,
}

struct Pending {
    requester: Requester,
    deadline: Mono,
    awaited: Vec<ConnectionId>,
    reply: BroadcastReply,
}

impl Broadcasts {
    pub(crate) fn new(state: Arc<NodeState>) -> Broadcasts {
        Broadcasts { state, links: BTreeMap::new(), pending: BTreeMap::new(), last_id: 0 }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    pub(crate) fn on_link(
        &mut self,
        id: ConnectionId,
        peer: LinkPeer,
        direction: Direction,
        connections: &ConnectionTable,
    ) {
        let (Direction::Outbound { protocol, .. } | Direction::InboundSpeaking { protocol }) = direction
        else {
            return;
        };
        if peer.shard == 0 && protocol >= PROTOCOL_PROGRAMS {
            self.forget_closed_links(connections);
            self.links.entry(peer.node).or_default().push(Link { id, is_late: false });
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
        let reply = Box::new(self.apply(request));
        connections.send(LinkId(link.0), &PeerMessage::BroadcastReply { id, reply });
    }

    pub(crate) fn on_reply(&mut self, from: ConnectionId, id: u64, reply: BroadcastReply) {
        for link in self.links.values_mut().flatten() {
            link.is_late &= link.id != from;
        }
        if let Some(pending) = self.pending.get_mut(&id) {
            pending.awaited.retain(|link| *link != from);
            pending.reply.merge(reply);
        }
    }

    /// Sends the new broadcasts of `redis`, and gives it the results of the finished ones. It needs no timer of its own, as a
    /// shard with peers ticks for its pings.
    pub(crate) fn advance(
        &mut self,
        now: Mono,
        redis: &mut RedisConnections,
        connections: &mut ConnectionTable,
    ) {
        for (requester, request) in redis.take_broadcasts() {
            self.forget_closed_links(connections);
            match requester {
                Some(requester)
                    if self.current_links().any(|link| !link.is_late && self.is_full(link, connections)) =>
                {
                    self.state.counters.broadcast_backlog_hit.increment();
                    redis.on_driver_reply(requester, &DriverReply::LinkFull);
                }
                _ => self.send(now, requester, request, connections),
            }
        }
        while let Some(mut oldest) = self.pending.first_entry() {
            let Pending { awaited, deadline, .. } = oldest.get_mut();
            let is_open = |link: &ConnectionId| connections.kind(*link).is_some();
            if now < *deadline && awaited.iter().any(is_open) {
                return;
            }
            let Pending { requester, awaited, reply, .. } = oldest.remove();
            if !awaited.is_empty() {
                self.state.counters.broadcasts_unanswered.increment();
                self.links.values_mut().flatten().for_each(|link| link.is_late |= awaited.contains(&link.id));
            }
            redis.on_driver_reply(requester, &DriverReply::Broadcast(reply));
        }
    }

    fn send(
        &mut self,
        now: Mono,
        requester: Option<Requester>,
        request: Broadcast,
        connections: &mut ConnectionTable,
    ) {
        self.state.counters.broadcasts.increment();
        self.last_id += 1;
        let (reply, mut awaited) = (self.apply(&request), Vec::new());
        let message = PeerMessage::Broadcast { id: self.last_id, request: Box::new(request) };
        for link in self.current_links() {
            if self.is_full(link, connections) {
                self.state.counters.broadcast_backlog_hit.increment();
            } else {
                connections.send(LinkId(link.id.0), &message);
                awaited.extend((!link.is_late).then_some(link.id));
            }
        }
        if let Some(requester) = requester {
            let deadline = now + self.state.info.config.limits.request_deadline;
            self.pending.insert(self.last_id, Pending { requester, deadline, awaited, reply });
        }
    }

    fn current_links(&self) -> impl Iterator<Item = &Link> {
        self.links.values().filter_map(|links| links.first())
    }

    fn is_full(&self, link: &Link, connections: &ConnectionTable) -> bool {
        connections.queued_bytes(link.id) as u64 > self.state.info.config.limits.link_queue_bytes_max.0 / 2
    }

    /// Applies a broadcast to this node.
    fn apply(&self, request: &Broadcast) -> BroadcastReply {
        match request {
            Broadcast::Channels(keyspace, request) => {
                if *keyspace == KeyspaceId::of_name(&self.state.info.config.resp.keyspace) {
                    return self.state.answer_for_channels(request);
                }
            }
            Broadcast::LoadScript(source) => {
                let scripts = &self.state.redis_clients.scripts;
                scripts.insert(source);
                self.state.counters.script_cache_bytes_max_hit.add(scripts.take_evictions());
            }
            Broadcast::FlushScripts => self.state.redis_clients.scripts.clear(),
        }
        BroadcastReply::default()
    }
}
