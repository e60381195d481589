//! Links between shards of different nodes, one for each pair of dialling and answering shard.
//!
//! If a node stops, the other end learns it at once, but after the messages that were sent before. While these are held
//! back, the link is *half open*, and messages from an earlier incarnation may arrive after the node has started again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_node::{DialFailure, Direction, Event, LinkId, LinkLoss, LinkPeer};
use quorate_types::NodeId;
use quorate_wire::{LinkEpoch, Message, decode};

use quorate_transport::memory;

use super::{Cluster, Task};
use crate::observe::MessageEvent;

/// How long after its loss a link is dialled again.
pub(super) const REDIAL: Duration = Duration::from_millis(200);

/// How long after the release of its messages a half-open link is closed: longer than these take to arrive.
const CLOSE_DELAY: Duration = Duration::from_millis(1);

/// The number of a node and that of its shard.
pub(super) type ShardId = (usize, usize);

/// All links.
#[derive(Default)]
pub(super) struct Links {
    up: BTreeMap<LinkId, (ShardId, ShardId)>,
    /// Half-open links: the node that has stopped, and the remaining end.
    half_open: BTreeMap<LinkId, (usize, ShardId)>,
    dialled: u64,
}

impl Links {
    fn between(&self, from: ShardId, to: ShardId) -> Option<LinkId> {
        self.up.iter().find(|(_, ends)| **ends == (from, to)).map(|(link, _)| *link)
    }

    /// Whether `place` is the remaining end of a half-open link.
    fn is_half_open(&self, link: LinkId, place: ShardId) -> bool {
        self.half_open.get(&link).is_some_and(|(_, end)| *end == place)
    }

    /// The node at the other end of `link`, which may have stopped.
    pub fn sender(&self, link: LinkId, place: ShardId) -> Option<usize> {
        let gone = self.half_open.get(&link).filter(|(_, end)| *end == place).map(|(node, _)| *node);
        gone.or_else(|| self.other_end(link, place).map(|(node, _)| node))
    }

    /// The shard at the other end of `link`.
    pub fn other_end(&self, link: LinkId, of: ShardId) -> Option<ShardId> {
        let (from, to) = *self.up.get(&link)?;
        Some(if from == of { to } else { from })
    }
}

impl Cluster {
    /// Connects two shards, if both nodes run and can reach each other.
    pub(super) fn dial(&mut self, from: ShardId, to: ShardId) {
        let gone = |cluster: &Cluster, place: ShardId| place.1 >= cluster.replicas[place.0 - 1].shards;
        if !self.replica(from.0).is_up() || gone(self, from) || self.links.between(from, to).is_some() {
            return;
        }
        if self.topology_of(from).member(super::node_id(to.0)).is_none() {
            return self.redial(from, to); // it may become a member
        }
        if !self.replica(to.0).is_up() {
            let why = DialFailure::Refused;
            self.feed(from.0, from.1, Event::DialFailed { peer: super::node_id(to.0), why });
            return self.redial(from, to);
        }
        if gone(self, to) {
            return; // it has started with fewer shards
        }
        let is_paused = self.replica(from.0).paused || self.replica(to.0).paused;
        if is_paused || self.unseen.contains(&to.0) || self.is_cut(from.0, to.0) || self.is_cut(to.0, from.0)
        {
            return self.redial(from, to);
        }
        if !(self.admits(to.0, from.0) && self.admits(from.0, to.0)) {
            let why = DialFailure::HandshakeRefused;
            self.feed(from.0, from.1, Event::DialFailed { peer: super::node_id(to.0), why });
            return self.redial(from, to);
        }
        self.links.dialled += 1;
        let link = LinkId(self.links.dialled);
        self.links.up.insert(link, (from, to));
        let epoch = LinkEpoch { generation: self.replica(from.0).generation, connection: link.0 };
        let (dialler, answerer) = (self.link_peer(from), self.link_peer(to));
        let protocol = self.spec.tuning.protocol;
        let direction = Direction::InboundSpeaking { protocol };
        let inbound = Event::LinkUp { link, peer: dialler, direction };
        self.feed(to.0, to.1, inbound);
        let outbound =
            Event::LinkUp { link, peer: answerer, direction: Direction::Outbound { epoch, protocol } };
        self.feed(from.0, from.1, outbound);
    }

    /// Whether node `k` accepts the lineage that node `peer` names in a handshake.
    fn admits(&mut self, k: usize, peer: usize) -> bool {
        let theirs =
            self.running(peer).lineage.announce(self.topology_of((peer, 0)), Some(super::node_id(k)));
        let topology = Arc::clone(&self.active_topology(k).topology);
        self.replica(k).running_mut().lineage.admit(&topology, super::node_id(peer), Some(&theirs)).is_ok()
    }

    fn link_peer(&mut self, place: ShardId) -> LinkPeer {
        let replica = self.replica(place.0);
        let shards = replica.shards as u16;
        LinkPeer { node: replica.id, generation: replica.generation, shard: place.1 as u16, shards }
    }

    fn redial(&mut self, from: ShardId, to: ShardId) {
        self.kernel.at(self.kernel.now() + REDIAL, Task::Dial { from, to });
    }

    /// A shard closes a link. The other end learns it, and the link is dialled again.
    pub(super) fn close(&mut self, link: LinkId, by: ShardId) {
        self.replica(by.0).forget_link(by.1, link);
        self.links.half_open.remove(&link);
        let Some((from, to)) = self.links.up.remove(&link) else { return };
        let other = if from == by { to } else { from };
        if !self.is_cut(by.0, other.0) {
            self.feed(other.0, other.1, Event::LinkDown { link, why: LinkLoss::Closed });
        }
        self.redial(from, to);
    }

    /// Resets all links of a replica that has stopped.
    pub(super) fn reset_links(&mut self, k: usize) {
        let gone: Vec<_> = self.links.up.extract_if(.., |_, (from, to)| from.0 == k || to.0 == k).collect();
        self.links.half_open.retain(|_, (_, end)| end.0 != k);
        for (link, (from, to)) in gone {
            let other = if from.0 == k { to } else { from };
            if self.is_clogged(k, other.0) {
                self.links.half_open.insert(link, (k, other));
            } else if !self.is_cut(k, other.0) {
                self.feed(other.0, other.1, Event::LinkDown { link, why: LinkLoss::Reset });
            }
            if from.0 != k {
                self.redial(from, to);
            }
        }
    }

    /// Closes half-open links after their messages were released.
    pub(super) fn end_half_open(&mut self, from: usize, to: usize) {
        let ended = self.links.half_open.iter().filter(|(_, (gone, end))| (*gone, end.0) == (from, to));
        for link in ended.map(|(link, _)| *link).collect::<Vec<_>>() {
            self.kernel.at(self.kernel.now() + CLOSE_DELAY, Task::CloseHalfOpen { link });
        }
    }

    pub(super) fn close_half_open(&mut self, link: LinkId) {
        let Some((gone, end)) = self.links.half_open.remove(&link) else { return };
        if !self.is_cut(gone, end.0) {
            self.feed(end.0, end.1, Event::LinkDown { link, why: LinkLoss::Reset });
        }
    }

    /// Connects a replica that has started with all others, in both directions. The others may know fewer shards of it.
    pub(super) fn dial_all(&mut self, k: usize) {
        let (now, others) = (self.kernel.now(), (1..=self.spec.nodes).filter(|other| *other != k));
        let outbound = others.clone().map(|other| (now, k, other));
        for (at, from, to) in outbound.chain(others.map(|other| (now + REDIAL, other, k))) {
            for from_shard in 0..self.replicas[from - 1].shards {
                for to_shard in 0..self.replicas[to - 1].shards {
                    self.kernel.at(at, Task::Dial { from: (from, from_shard), to: (to, to_shard) });
                }
            }
        }
    }

    /// Dials a peer now, because a shard asks for it.
    pub(super) fn dial_now(&mut self, from: ShardId, peer: NodeId) {
        let to = self.number_of(peer);
        self.unseen.remove(&to);
        for to_shard in 0..self.replicas[to - 1].shards {
            self.kernel.at(self.kernel.now(), Task::Dial { from, to: (to, to_shard) });
        }
    }

    /// Passes the messages of a frame to the shard, if the link still exists.
    pub(super) fn deliver(&mut self, to: memory::Endpoint, with_link: &Bytes) {
        let (link, frame) = with_link.split_first_chunk::<8>().expect("every frame has its link's id");
        let link = LinkId(u64::from_be_bytes(*link));
        let (k, shard) = (self.number_of(to.node), to.port as usize);
        self.record(k, shard, "frame", [link.0, xxhash_rust::xxh3::xxh3_64(frame)]);
        for message in decode(with_link.slice_ref(frame)) {
            self.record_arrival(link, (k, shard), &message);
            let is_late = self.links.is_half_open(link, (k, shard));
            if is_late || self.links.up.contains_key(&link) {
                let Ok(Message::Peer(message)) = message else { panic!("{message:?} between nodes") };
                self.replica(k).late_messages += u64::from(is_late);
                self.check_arrival(link, (k, shard), &message);
                self.feed(k, shard, Event::Peer { link, message });
            }
        }
    }

    fn record_arrival<E>(&mut self, link: LinkId, to: ShardId, message: &Result<Message, E>) {
        let at = self.kernel.now();
        if let (Some(messages), Ok(message)) = (&mut self.messages, message)
            && let Some(from) = self.links.sender(link, to)
        {
            let kind = message.kind();
            messages.push(MessageEvent { at, from, to: to.0, kind, bytes: 0, arrived: true });
        }
    }
}
