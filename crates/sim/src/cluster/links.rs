//! Links between shards of different nodes, one for each pair of dialling and answering shard.
//!
//! If a node stops, the other end learns it at once, but after the messages that were sent before. While these are held
//! back, the link is *half open*, and messages from an earlier incarnation may arrive after the node has started again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_node::{DialFailure, Direction, Effects, Event, LinkId, LinkLoss, LinkPeer};
use quorate_transport::memory::{Endpoint, Network};
use quorate_types::{Mono, NodeId};
use quorate_wire::{LinkEpoch, Message, PeerMessage, decode};

use super::bandwidth::{Frame, SendQueues};
use super::capacity::{Capacity, transfer_time};
use super::replica::Replicas;
use super::tasks::{ShardId, Task};
use super::{Datacenters, node_id};
use crate::kernel::Kernel;
use crate::observe::MessageEvent;

/// How long after its loss a link is dialled again.
const REDIAL: Duration = Duration::from_millis(200);

/// How long after the release of its messages a half-open link is closed: longer than these take to arrive.
const CLOSE_DELAY: Duration = Duration::from_millis(1);

/// A link as one of its ends sees it.
#[derive(Clone, Copy)]
pub(crate) struct Route {
    pub link: LinkId,
    pub shard: ShardId,
    /// The node at the other end.
    pub peer: usize,
}

/// All links, the network that carries their frames, and its faults.
pub(super) struct Links {
    up: BTreeMap<LinkId, (ShardId, ShardId)>,
    /// Half-open links: the node that has stopped, and the remaining end.
    half_open: BTreeMap<LinkId, (usize, ShardId)>,
    dialled: u64,
    protocol: u16,
    /// The nodes whose newest protocol is an older one.
    pub protocols: BTreeMap<usize, u16>,
    pub network: Network,
    pub datacenters: Datacenters,
    pub capacity: Capacity,
    /// The frames from one node to another that wait because of that capacity.
    unsent: BTreeMap<(usize, usize), SendQueues>,
    /// How often each directed link is cut.
    cut: BTreeMap<(usize, usize), usize>,
    /// Directed links on which messages are held back.
    clogged: BTreeSet<(usize, usize)>,
    /// Nodes to which others do not connect yet.
    unseen: BTreeSet<usize>,
    /// How many messages each node has got since its start from an earlier incarnation of their sender.
    late_messages: BTreeMap<usize, u64>,
    /// The messages that were not taken yet, if they are recorded.
    messages: Option<Vec<MessageEvent>>,
}

impl Links {
    pub fn new(network: Network, protocol: u16, datacenters: Datacenters) -> Links {
        let (up, half_open, dialled, cut, clogged, unseen, late_messages, messages) = Default::default();
        Links {
            up,
            half_open,
            dialled,
            protocol,
            protocols: BTreeMap::new(),
            network,
            datacenters,
            capacity: Capacity::default(),
            unsent: BTreeMap::new(),
            cut,
            clogged,
            unseen,
            late_messages,
            messages,
        }
    }

    pub fn record_messages(&mut self) {
        self.messages = Some(Vec::new());
    }

    pub fn take_messages(&mut self) -> Vec<MessageEvent> {
        self.messages.as_mut().map(std::mem::take).unwrap_or_default()
    }

    pub fn late_messages(&self, k: usize) -> u64 {
        self.late_messages.get(&k).copied().unwrap_or(0)
    }

    /// Whether two nodes are in different data centres.
    pub fn is_far(&self, k: usize, other: usize) -> bool {
        self.datacenters.of(k) != self.datacenters.of(other)
    }

    /// The number of links that node `k` has dialled or accepted.
    pub fn count_at(&self, k: usize) -> usize {
        self.up.values().filter(|(from, to)| from.0 == k || to.0 == k).count()
    }

    /// The node at the other end of `link`, which may have stopped.
    fn sender(&self, link: LinkId, place: ShardId) -> Option<usize> {
        let gone = self.half_open.get(&link).filter(|(_, end)| *end == place).map(|(node, _)| *node);
        gone.or_else(|| self.other_end(link, place).map(|(node, _)| node))
    }

    /// The shard at the other end of `link`.
    pub fn other_end(&self, link: LinkId, of: ShardId) -> Option<ShardId> {
        let (from, to) = *self.up.get(&link)?;
        Some(if from == of { to } else { from })
    }

    /// Connects two shards, if both nodes run and can reach each other.
    pub fn dial(&mut self, kernel: &mut Kernel<Task>, replicas: &mut Replicas, from: ShardId, to: ShardId) {
        let gone = |(k, shard): ShardId| shard >= replicas[k].machine.shards();
        if !replicas[from.0].is_up() || gone(from) || self.up.values().any(|ends| *ends == (from, to)) {
            return;
        }
        if replicas.topology_of(from).member(node_id(to.0)).is_none() {
            return redial(kernel, from, to); // it may become a member
        }
        if !replicas[to.0].is_up() {
            let why = DialFailure::Refused;
            replicas[from.0].machine.feed(kernel, from.1, Event::DialFailed { peer: node_id(to.0), why });
            return redial(kernel, from, to);
        }
        if gone(to) {
            return; // it has started with fewer shards
        }
        let is_paused = replicas[from.0].machine.is_paused() || replicas[to.0].machine.is_paused();
        if is_paused || self.unseen.contains(&to.0) || self.is_cut(from.0, to.0) || self.is_cut(to.0, from.0)
        {
            return redial(kernel, from, to);
        }
        if !(admits(replicas, to.0, from.0) && admits(replicas, from.0, to.0)) {
            let why = DialFailure::HandshakeRefused;
            replicas[from.0].machine.feed(kernel, from.1, Event::DialFailed { peer: node_id(to.0), why });
            return redial(kernel, from, to);
        }
        self.dialled += 1;
        let link = LinkId(self.dialled);
        self.up.insert(link, (from, to));
        let (dialler, answerer) = (link_peer(replicas, from), link_peer(replicas, to));
        let epoch = LinkEpoch { generation: dialler.generation, connection: link.0 };
        let protocol = self.protocol_between(from.0, to.0);
        let direction = Direction::Inbound { protocol };
        let inbound = Event::LinkUp { link, peer: dialler, direction };
        replicas[to.0].machine.feed(kernel, to.1, inbound);
        let outbound =
            Event::LinkUp { link, peer: answerer, direction: Direction::Outbound { epoch, protocol } };
        replicas[from.0].machine.feed(kernel, from.1, outbound);
    }

    /// A shard closes a link. The other end learns it, and the link is dialled again.
    pub fn close(&mut self, kernel: &mut Kernel<Task>, replicas: &mut Replicas, link: LinkId, by: ShardId) {
        replicas[by.0].machine.forget_link(by.1, link);
        self.half_open.remove(&link);
        let Some((from, to)) = self.up.remove(&link) else { return };
        let other = if from == by { to } else { from };
        if !self.is_cut(by.0, other.0) {
            replicas[other.0].machine.feed(kernel, other.1, Event::LinkDown { link, why: LinkLoss::Closed });
        }
        redial(kernel, from, to);
    }

    /// Resets all links of a replica that has stopped.
    pub fn reset(&mut self, kernel: &mut Kernel<Task>, replicas: &mut Replicas, k: usize) {
        let gone: Vec<_> = self.up.extract_if(.., |_, (from, to)| from.0 == k || to.0 == k).collect();
        self.half_open.retain(|_, (_, end)| end.0 != k);
        for (link, (from, to)) in gone {
            let other = if from.0 == k { to } else { from };
            if self.clogged.contains(&(k, other.0)) {
                self.half_open.insert(link, (k, other));
            } else if !self.is_cut(k, other.0) {
                let reset = Event::LinkDown { link, why: LinkLoss::Reset };
                replicas[other.0].machine.feed(kernel, other.1, reset);
            }
            if from.0 != k {
                redial(kernel, from, to);
            }
        }
    }

    /// Resets one link, while both its ends go on.
    pub fn reset_link(
        &mut self,
        kernel: &mut Kernel<Task>,
        replicas: &mut Replicas,
        from: ShardId,
        to: ShardId,
    ) {
        let (link, _) =
            self.up.extract_if(.., |_, ends| *ends == (from, to)).next().expect("they are linked");
        for (k, shard) in [from, to] {
            replicas[k].machine.feed(kernel, shard, Event::LinkDown { link, why: LinkLoss::Reset });
        }
        redial(kernel, from, to);
    }

    pub fn close_half_open(&mut self, kernel: &mut Kernel<Task>, replicas: &mut Replicas, link: LinkId) {
        let Some((gone, end)) = self.half_open.remove(&link) else { return };
        if !self.is_cut(gone, end.0) {
            replicas[end.0].machine.feed(kernel, end.1, Event::LinkDown { link, why: LinkLoss::Reset });
        }
    }

    /// Passes the messages of the next frame to `check` and to the shard, if the link still exists.
    pub fn deliver(
        &mut self,
        kernel: &mut Kernel<Task>,
        replicas: &mut Replicas,
        mut check: impl FnMut(&Replicas, Route, &PeerMessage),
    ) {
        let Some(delivery) = self.network.poll(kernel.now()) else { return };
        let (to, with_link) = (delivery.to, delivery.frame);
        let (link, frame) = with_link.split_first_chunk::<8>().expect("every frame has its link's id");
        let link = LinkId(u64::from_be_bytes(*link));
        let (k, shard) = (replicas.number_of(to.node), to.port as usize);
        kernel.record(k, shard, "frame", [link.0, xxhash_rust::xxh3::xxh3_64(frame)]);
        for message in decode(with_link.slice_ref(frame)) {
            let Some(from) = self.sender(link, (k, shard)) else { continue };
            let Ok(Message::Peer(message)) = message else { panic!("{message:?} between nodes") };
            if let Some(messages) = &mut self.messages {
                let (at, kind) = (kernel.now(), message.kind());
                messages.push(MessageEvent { at, from, to: k, kind, bytes: 0, arrived: true });
            }
            if !self.up.contains_key(&link) {
                *self.late_messages.entry(k).or_default() += 1;
            }
            check(replicas, Route { link, shard: (k, shard), peer: from }, &message);
            replicas[k].machine.feed(kernel, shard, Event::Peer { link, message });
        }
    }

    /// Connects a replica that has started with all others, in both directions. The others may know fewer shards of it.
    pub fn dial_all(&mut self, kernel: &mut Kernel<Task>, replicas: &Replicas, k: usize) {
        self.late_messages.remove(&k);
        let (now, others) = (kernel.now(), (1..=replicas.machines().len()).filter(|other| *other != k));
        let outbound = others.clone().map(|other| (now, k, other));
        for (at, from, to) in outbound.chain(others.map(|other| (now + REDIAL, other, k))) {
            for from_shard in 0..replicas[from].machine.shards() {
                for to_shard in 0..replicas[to].machine.shards() {
                    kernel.at(at, Task::Dial { from: (from, from_shard), to: (to, to_shard) });
                }
            }
        }
    }

    /// Dials a peer now, because a shard asks for it.
    pub fn dial_now(&mut self, kernel: &mut Kernel<Task>, replicas: &Replicas, from: ShardId, peer: NodeId) {
        let to = replicas.number_of(peer);
        self.unseen.remove(&to);
        for to_shard in 0..replicas[to].machine.shards() {
            kernel.at(kernel.now(), Task::Dial { from, to: (to, to_shard) });
        }
    }

    fn protocol_between(&self, from: usize, to: usize) -> u16 {
        let protocol_of = |k| self.protocols.get(&k).copied().unwrap_or(self.protocol);
        self.protocol.min(protocol_of(from)).min(protocol_of(to)).max(quorate_wire::PROTOCOL_MIN)
    }

    pub fn send_frames(&mut self, kernel: &mut Kernel<Task>, (k, shard): ShardId, out: &mut Effects) {
        let now = kernel.now();
        for (link, message) in out.sends.drain(..) {
            let Some((to, to_shard)) = self.other_end(link, (k, shard)) else { continue };
            let mut writer = quorate_wire::FrameWriter::for_protocol(self.protocol_between(k, to));
            writer.push(&message).expect("within the frame's limit");
            let frame = writer.finish();
            if let Some(messages) = &mut self.messages {
                let (kind, bytes) = (message.kind(), frame.len());
                messages.push(MessageEvent { at: now, from: k, to, kind, bytes, arrived: false });
            }
            // The simulated network has no connections, so each frame begins with the id of its link.
            let bytes = [&link.0.to_be_bytes()[..], &frame[..]].concat().into();
            let frame = Frame { link, from: (k, shard), to: (to, to_shard), bytes };
            if let Some(queues) = self.unsent.get_mut(&(k, to)) {
                queues.push(frame);
            } else if self.rate(k, to).is_some() {
                self.unsent.entry((k, to)).or_default().push(frame);
                self.begin_packet(kernel, k, to);
            } else {
                self.transmit(now, frame);
            }
        }
    }

    fn rate(&self, from: usize, to: usize) -> Option<u64> {
        if self.is_far(from, to) {
            self.capacity.far_bytes_per_second
        } else {
            self.capacity.link_bytes_per_second
        }
    }

    fn begin_packet(&mut self, kernel: &mut Kernel<Task>, from: usize, to: usize) {
        let Some(bytes) = self.unsent[&(from, to)].packet_bytes() else {
            return drop(self.unsent.remove(&(from, to)));
        };
        let takes = self.rate(from, to).map_or(Duration::ZERO, |rate| transfer_time(bytes, rate));
        kernel.at(kernel.now() + takes, Task::PacketSent { from, to });
    }

    pub fn end_packet(&mut self, kernel: &mut Kernel<Task>, from: usize, to: usize) {
        let queues = self.unsent.get_mut(&(from, to)).expect("it stays while a packet is being sent");
        if let Some(frame) = queues.end_packet(|link| !self.up.contains_key(&link)) {
            self.transmit(kernel.now(), frame);
        }
        self.begin_packet(kernel, from, to);
    }

    fn transmit(&mut self, now: Mono, Frame { from, to, bytes, .. }: Frame) {
        let distance =
            if self.is_far(from.0, to.0) { self.datacenters.round_trip() / 2 } else { Duration::ZERO };
        self.network.send(now + distance, endpoint(from.0, from.1), endpoint(to.0, to.1), bytes);
    }

    pub fn cut(&mut self, from: usize, to: usize) {
        *self.cut.entry((from, to)).or_default() += 1;
        self.network.cut(node_id(from), node_id(to));
    }

    pub fn heal(&mut self, from: usize, to: usize) {
        let Some(times) = self.cut.get_mut(&(from, to)) else { return };
        *times -= 1;
        if *times == 0 {
            self.cut.remove(&(from, to));
            self.network.heal(node_id(from), node_id(to));
        }
    }

    pub fn clog(&mut self, from: usize, to: usize) {
        self.clogged.insert((from, to));
        self.network.clog(node_id(from), node_id(to));
    }

    pub fn hide(&mut self, k: usize) {
        self.unseen.insert(k);
    }

    pub fn unclog(&mut self, kernel: &mut Kernel<Task>, from: usize, to: usize) {
        self.clogged.remove(&(from, to));
        self.network.unclog(kernel.now(), node_id(from), node_id(to));
        let ended = self.half_open.iter().filter(|(_, (gone, end))| (*gone, end.0) == (from, to));
        for link in ended.map(|(link, _)| *link) {
            kernel.at(kernel.now() + CLOSE_DELAY, Task::CloseHalfOpen { link });
        }
    }

    pub fn heal_all(&mut self) {
        self.cut.clear();
        self.network.heal_all();
    }

    fn is_cut(&self, from: usize, to: usize) -> bool {
        self.cut.contains_key(&(from, to))
    }
}

/// Whether node `k` accepts the lineage that node `peer` names in a handshake.
fn admits(replicas: &mut Replicas, k: usize, peer: usize) -> bool {
    let theirs = replicas[peer].running().lineage.announce(replicas.topology_of((peer, 0)), Some(node_id(k)));
    let topology = Arc::clone(&replicas[k].shards()[0].active_topology().topology);
    replicas[k].running_mut().lineage.admit(&topology, node_id(peer), Some(&theirs)).is_ok()
}

fn redial(kernel: &mut Kernel<Task>, from: ShardId, to: ShardId) {
    kernel.at(kernel.now() + REDIAL, Task::Dial { from, to });
}

fn link_peer(replicas: &Replicas, (k, shard): ShardId) -> LinkPeer {
    let (machine, generation) = (&replicas[k].machine, replicas[k].running().generation);
    LinkPeer { node: machine.id(), generation, shard: shard as u16, shards: machine.shards() as u16 }
}

/// The network's address of a shard.
fn endpoint(k: usize, shard: usize) -> Endpoint {
    Endpoint { node: node_id(k), port: shard as u64 }
}
