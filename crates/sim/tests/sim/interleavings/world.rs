//! Shards without disks or pings, and the messages between them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_coordinator::{KeyspacePolicy, Origin, Tag};
use quorate_node::{ActiveTopology, CrossShardMessage, DialFailure, Event, HintCommand, LinkId, Topology};
use quorate_ring::{Member, Ring};
use quorate_sim::manual::{self, Driver};
use quorate_sim::random::Stream;
use quorate_types::{DiskId, KeyVote, KeyspaceId, Mono, NodeId, Record, SessionId};
use quorate_wire::{
    PROTOCOL_MAX, PeerMessage, Purpose, ReplicaWrite, Request, RequestBody, Response, Step, WriteBatch,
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

pub struct World {
    pub now: Mono,
    pub draw: Stream,
    pub faults: Faults,
    pub key: Bytes,
    pub responses: Vec<Response>,
    driver: Driver,
    /// When the last sync of each node ends.
    synced_at: [Mono; NODES],
    timers: [Option<Mono>; NODES],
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
    manual::link(id(from), id(to))
}

impl World {
    pub fn new(seed: u64, purge_delay: Option<Duration>) -> World {
        let members: Vec<Member> = (0..REPLICAS).map(|node| Member::new(id(node), 1.0, None)).collect();
        let ring = Arc::new(Ring::build(7, &members, &[(KEYSPACE, REPLICAS)]).unwrap());
        let listed = Topology::unnamed(Arc::clone(&ring), &[(KEYSPACE, KeyspacePolicy::default())].into());
        let mut goal = listed.goal();
        goal.members.iter_mut().for_each(|member| member.disk = Some(DiskId(1)));
        let mut driver = Driver::default();
        for node in 0..NODES {
            driver.start_fixed(id(node), &ring, KEYSPACE, |config| {
                let liveness = &mut config.liveness;
                (liveness.ping_every, liveness.silent_after, liveness.close_after) = (NEVER, NEVER, NEVER);
                (config.clock.skew_max, config.clock.ahead) = (Duration::from_mins(1), NEVER);
                (config.repair.interval, config.repair.purge_delay) = (NEVER, purge_delay.unwrap_or(NEVER));
            });
        }
        let mut world = World {
            now: Mono(0),
            draw: Stream::new(seed),
            faults: Faults::default(),
            key: "key".into(),
            responses: Vec::new(),
            driver,
            synced_at: [Mono(0); NODES],
            timers: [None; NODES],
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
            let active = self.driver.node(id(node)).shard.active_topology().clone();
            let active = ActiveTopology { topology: Arc::clone(&self.topology), ..active };
            self.handle(
                node,
                Event::CrossShard { shard: 0, message: Box::new(CrossShardMessage::Topology(active)) },
            );
        }
        for from in 0..=COURIER {
            for to in (0..REPLICAS).filter(|to| *to != from) {
                self.driver.connect(id(from), id(to), PROTOCOL_MAX);
            }
        }
        (0..NODES).for_each(|node| self.handle(node, Event::Tick));
    }

    /// Sets how far the clock of `node` is ahead.
    pub fn set_clock(&mut self, node: usize, ahead_ms: u64) {
        self.driver.node(id(node)).ahead_ms = ahead_ms;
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
        let (store, token) =
            (self.driver.nodes[&id(from)].shard.store(), self.topology.ring().token(&self.key));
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
        let batch = WriteBatch {
            epoch: self.driver.epoch(link),
            batch: self.numbers,
            ring_hash: self.topology.tag(),
            writes,
        };
        self.send(COURIER, link, PeerMessage::Writes(batch));
    }

    /// Handles the next event or timer, if one is due by `until`.
    pub fn step(&mut self, until: Mono) -> bool {
        let timer = (0..NODES).filter_map(|node| Some((self.timers[node]?, node))).min();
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
        self.driver.now = self.now;
        self.driver.feed(id(node), event);
        let effects = std::mem::take(self.driver.tick(id(node)));
        self.timers[node] = self.driver.node(id(node)).shard.next_timer();
        if let Some(through) = effects.log.last_sequence() {
            let at = (self.now + self.delay()).max(self.synced_at[node]);
            self.synced_at[node] = at;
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
        let to = manual::other_end(link, id(from)).0 as usize / 1_000 - 1;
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
