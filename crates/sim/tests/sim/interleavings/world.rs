//! Shards without disks or pings, and the messages between them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_coordinator::{CoordinatorConfig, KeyspacePolicy, Origin, Tag};
use quorate_node::{
    ActiveTopology, CrossShardMessage, DialFailure, Direction, Effects, Event, HintCommand, LinkId, LinkPeer,
    Shard, ShardConfig, Topology,
};
use quorate_ring::{Member, Ring};
use quorate_sim::random::Stream;
use quorate_store::{Store, StoreConfig};
use quorate_types::{
    DiskId, Generation, KeyVote, KeyspaceId, Mono, NodeId, Now, Record, SessionId, Timestamp,
};
use quorate_wire::{
    LinkEpoch, PROTOCOL_MAX, PeerMessage, Purpose, ReplicaWrite, Request, RequestBody, Response, Step,
    WriteBatch,
};

pub const KEYSPACE: KeyspaceId = KeyspaceId(7);
/// The first nodes are the replicas. The others only coordinate.
pub const REPLICAS: usize = 3;
pub const NODES: usize = 9;
/// The sender of hints and of the copies of anti-entropy, which has no shard.
const COURIER: usize = NODES;
const NEVER: Duration = Duration::from_hours(24);

/// How messages and syncs are delayed and lost.
#[derive(Clone, Copy, Default)]
pub struct Faults {
    /// Without it, everything takes a millisecond.
    pub is_random: bool,
    pub loss_percent: u64,
    pub twice_percent: u64,
    pub slow_percent: u64,
    /// How much longer the writes and promises that a node sends to a replica take, milliseconds.
    pub lag_ms: [[u64; REPLICAS]; NODES],
}

/// Selects messages.
pub type Filter = fn(&PeerMessage) -> bool;

struct Node {
    shard: Shard,
    clock_ms: u64,
    synced_at: Mono,
    timer: Option<Mono>,
}

pub struct World {
    pub now: Mono,
    pub draw: Stream,
    pub faults: Faults,
    pub key: Bytes,
    pub responses: Vec<Response>,
    nodes: Vec<Node>,
    topology: Arc<Topology>,
    queue: BTreeMap<(Mono, u64), (usize, Event)>,
    numbers: u64,
    /// The messages from one node to another that wait for [`World::release`].
    held: BTreeMap<(usize, usize), (Filter, Vec<Event>)>,
}

fn id(node: usize) -> NodeId {
    NodeId(1_000 * (node as u32 + 1))
}

/// The link that `from` has dialled, at both ends.
fn link(from: usize, to: usize) -> LinkId {
    LinkId((from * NODES + to) as u64)
}

fn epoch(link: LinkId) -> LinkEpoch {
    LinkEpoch { generation: Generation(1), connection: link.0 }
}

impl World {
    pub fn new(seed: u64, purge_delay: Option<Duration>) -> World {
        let members: Vec<Member> = (0..REPLICAS).map(|node| Member::new(id(node), 1.0, None)).collect();
        let ring = Arc::new(Ring::build(7, &members, &[(KEYSPACE, REPLICAS)]).unwrap());
        let keyspaces = BTreeMap::from([(KEYSPACE, KeyspacePolicy::default())]);
        let listed = Topology::unnamed(Arc::clone(&ring), &keyspaces);
        let mut goal = listed.goal();
        goal.members.iter_mut().for_each(|member| member.disk = Some(DiskId(1)));
        let node = |node| {
            let own = CoordinatorConfig { keyspaces: keyspaces.clone(), ..CoordinatorConfig::new(id(node)) };
            let mut config = ShardConfig::new(own, Generation(1), 0, 1);
            let liveness = &mut config.liveness;
            (liveness.ping_every, liveness.silent_after, liveness.close_after) = (NEVER, NEVER, NEVER);
            (config.clock.skew_max, config.clock.ahead) = (Duration::from_mins(1), NEVER);
            (config.repair.interval, config.repair.purge_delay) = (NEVER, purge_delay.unwrap_or(NEVER));
            let store = Store::new(StoreConfig { hash_seed: 7, shard: 0, shards: 1 });
            let shard = Shard::new(config, Arc::clone(&ring), store, Timestamp(0));
            Node { shard, clock_ms: 0, synced_at: Mono(0), timer: None }
        };
        let mut world = World {
            now: Mono(0),
            draw: Stream::new(seed),
            faults: Faults::default(),
            key: "key".into(),
            responses: Vec::new(),
            nodes: (0..NODES).map(node).collect(),
            topology: Arc::new(listed.after(&Step::Found(Box::new(goal))).unwrap()),
            queue: BTreeMap::new(),
            numbers: 0,
            held: BTreeMap::new(),
        };
        world.connect();
        world
    }

    fn connect(&mut self) {
        for node in 0..NODES {
            let active = self.nodes[node].shard.active_topology().clone();
            let active = ActiveTopology { topology: Arc::clone(&self.topology), ..active };
            self.handle(
                node,
                Event::CrossShard { shard: 0, message: Box::new(CrossShardMessage::Topology(active)) },
            );
        }
        let peer = |node| LinkPeer { node: id(node), generation: Generation(1), shard: 0, shards: 1 };
        for from in 0..=COURIER {
            for to in (0..REPLICAS).filter(|to| *to != from) {
                let (link, protocol) = (link(from, to), PROTOCOL_MAX);
                let direction = Direction::InboundSpeaking { protocol };
                self.handle(to, Event::LinkUp { link, peer: peer(from), direction });
                if from != COURIER {
                    let direction = Direction::Outbound { epoch: epoch(link), protocol };
                    self.handle(from, Event::LinkUp { link, peer: peer(to), direction });
                }
            }
        }
    }

    /// Sets how far the clock of `node` is ahead.
    pub fn set_clock(&mut self, node: usize, ahead_ms: u64) {
        self.nodes[node].clock_ms = ahead_ms;
    }

    /// `node` takes `replica` for down, until a message of it arrives.
    pub fn suspect(&mut self, node: usize, replica: usize) {
        self.handle(node, Event::DialFailed { peer: id(replica), why: DialFailure::Refused });
    }

    /// Every node takes all replicas for alive.
    pub fn end_suspicions(&mut self) {
        for node in 0..NODES {
            for replica in (0..REPLICAS).filter(|replica| *replica != node) {
                let message = PeerMessage::Pong { number: u64::MAX, wall_ms: 0 };
                self.handle(node, Event::Peer { link: link(node, replica), message });
            }
        }
    }

    pub fn request(&mut self, node: usize, number: u64, time_left_ms: u32, body: RequestBody) {
        let origin = Origin { connection: 1, session: SessionId::NONE, number, tag: Tag::new(self.now, 0) };
        let request = Request { number, time_left_ms, want_receipt: false, body };
        self.handle(node, Event::Request { origin, request });
    }

    /// Holds back the messages from `from` to each of `to` that `filter` selects.
    pub fn hold(&mut self, from: usize, to: &[usize], filter: Filter) {
        self.held.extend(to.iter().map(|to| ((from, *to), (filter, Vec::new()))));
    }

    /// Returns the messages that were held back, and holds no more.
    pub fn take_held(&mut self, from: usize, to: usize) -> Vec<Event> {
        self.held.remove(&(from, to)).unwrap().1
    }

    pub fn release(&mut self, from: usize, to: &[usize]) {
        for &to in to {
            self.take_held(from, to).into_iter().for_each(|event| self.handle(to, event));
        }
    }

    /// Copies the record of a put from one replica to another, as anti-entropy does.
    pub fn copy(&mut self, from: usize, to: usize) {
        let (store, token) = (self.nodes[from].shard.store(), self.topology.ring().token(&self.key));
        let ballot = store.vote(KEYSPACE, token, &self.key).and_then(KeyVote::ballot);
        let record = store.read(KEYSPACE, token, &self.key).ready().flatten();
        if let Some(record) = record.filter(|record| Some(record.version) != ballot) {
            self.send_hint(to, self.key.clone(), record);
        }
    }

    fn send_hint(&mut self, to: usize, key: Bytes, record: Record) {
        self.numbers += 1;
        let write = ReplicaWrite::from_record(KEYSPACE, key, record);
        let writes = vec![ReplicaWrite { purpose: Purpose::Hint, time_left_ms: 1_000, ..write }];
        let link = link(COURIER, to);
        let batch =
            WriteBatch { epoch: epoch(link), batch: self.numbers, ring_hash: self.topology.tag(), writes };
        self.send(COURIER, link, PeerMessage::Writes(batch));
    }

    /// Handles the next event or timer, if one is due by `until`.
    pub fn step(&mut self, until: Mono) -> bool {
        let timer = (0..NODES).filter_map(|node| Some((self.nodes[node].timer?, node))).min();
        let queued = self.queue.first_key_value().map(|((at, _), _)| *at);
        let (at, (node, event)) = match (timer, queued) {
            (Some((at, node)), _) if at <= until && queued.is_none_or(|queued| at < queued) => {
                (at, (node, Event::Tick))
            }
            (_, Some(at)) if at <= until => (at, self.queue.pop_first().unwrap().1),
            _ => {
                self.now = until;
                return false;
            }
        };
        self.now = self.now.max(at);
        self.handle(node, event);
        true
    }

    pub fn handle(&mut self, node: usize, event: Event) {
        let Node { shard, clock_ms, timer, .. } = &mut self.nodes[node];
        let now = Now { mono: self.now, wall_ms: 1_700_000_000_000 + self.now.0 / 1_000_000 + *clock_ms };
        let mut effects = Effects::new();
        shard.on_event(now, event, &mut effects);
        shard.end_tick(now, &mut effects);
        *timer = shard.next_timer();
        if let Some(through) = effects.log.last_sequence() {
            let at = (self.now + self.delay()).max(self.nodes[node].synced_at);
            self.nodes[node].synced_at = at;
            self.push(at, node, Event::Logged { through });
        }
        for (link, message) in effects.sends {
            self.send(node, link, message);
        }
        for command in effects.hints {
            let HintCommand::Append { target, hint } = command else { continue };
            let to = (0..REPLICAS).find(|replica| id(*replica) == target).unwrap();
            self.send_hint(to, hint.key, hint.record);
        }
        self.responses.extend(effects.answers.into_iter().map(|(_, response)| response));
    }

    fn send(&mut self, from: usize, link: LinkId, message: PeerMessage) {
        let (dialler, dialled) = (link.0 as usize / NODES, link.0 as usize % NODES);
        let to = if from == dialler { dialled } else { dialler };
        if to == COURIER
            || matches!(
                message,
                PeerMessage::Ping { .. } | PeerMessage::Compare(_) | PeerMessage::CompareSum(_)
            )
        {
            return;
        }
        if let Some((_, held)) = self.held.get_mut(&(from, to)).filter(|(filter, _)| filter(&message)) {
            return held.push(Event::Peer { link, message });
        }
        let lags = match &message {
            PeerMessage::Writes(_) => from != COURIER,
            PeerMessage::ProposeCombined { .. } => true,
            PeerMessage::Propose { proposal, .. } => proposal.accept.is_none(),
            _ => false,
        };
        let lag = Duration::from_millis(if lags { self.faults.lag_ms[from][to] } else { 0 });
        if self.percent(self.faults.twice_percent) {
            let at = self.now + self.delay();
            self.push(at, to, Event::Peer { link, message: message.clone() });
        }
        if !self.percent(self.faults.loss_percent) {
            let at = self.now + self.delay() + lag;
            self.push(at, to, Event::Peer { link, message });
        }
    }

    fn push(&mut self, at: Mono, to: usize, event: Event) {
        self.numbers += 1;
        self.queue.insert((at, self.numbers), (to, event));
    }

    fn delay(&mut self) -> Duration {
        let most_us = if self.percent(self.faults.slow_percent) { 250_000 } else { 8_000 };
        Duration::from_micros(if self.faults.is_random { 1 + self.draw.below(most_us) } else { 1_000 })
    }

    pub fn percent(&mut self, percent: u64) -> bool {
        self.draw.below(100) < percent
    }
}
