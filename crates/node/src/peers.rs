//! The other nodes as this shard sees them: the links to their shards, whether they are alive, and how full and slow they are.
//!
//! Each side dials its own links and sends its requests only on those, so an answer proves that both directions work. The
//! writes of a tick leave as one numbered batch per link, and are acknowledged by that number. For example, if a link is
//! reset while batch 7 is unacknowledged, each write in it ends as lost and its coordinator stores a hint. The batch is not
//! sent again, because the peer may have executed it.

pub(crate) mod clocks;
mod combined;
pub(crate) mod inbound;
pub(crate) mod links;
pub(crate) mod liveness;
pub(crate) mod outbound;
mod progress;
pub(crate) mod protocol;
pub(crate) mod rooms;

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_coordinator::Liveness;
use quorate_membership::Topology;
use quorate_types::{BucketId, Mono, NodeId, Now, PartitionId, Refusal, Trace, crash_point, mutant};
use quorate_wire::{Health, IfBehind, PeerMessage, Room, Traced};

use self::inbound::Inbound;
use self::links::Links;
use self::liveness::FailureDetector;
use self::outbound::{Outbound, Settled};
use self::protocol::Protocol;
use self::rooms::{NodeRoom, PeerRooms, is_majority};
use crate::config::ShardConfig;
use crate::delays::KnownDelays;
use crate::effects::Effects;
use crate::event::{Direction, LinkId, LinkLoss, LinkPeer};
use crate::timers::earliest;
use crate::topology::ShardTopology;
use crate::waiter::{PendingRead, ReadKind, Waiter};

/// No client waits for a forward, and a small one is mostly headers. So on a busy long link it waits for others, for the round
/// trip divided by this number.
const FORWARD_DELAY_DIVISOR: u32 = 25;
/// A pong that was already on its way proves nothing, so one repetition is not enough. Anti-entropy makes up for further losses.
const MARK_REPEATS: u8 = 3;

/// The links of a shard, and what they show about the nodes at their other ends.
#[derive(Debug)]
pub(crate) struct Peers {
    links: Links,
    detector: FailureDetector,
    rooms: PeerRooms,
    delays: KnownDelays,
    /// The members that each peer has last reported to be down.
    unreached: BTreeMap<NodeId, Vec<NodeId>>,
    /// When the first of the waiting forwards must be sent.
    forwards_due: Option<Mono>,
    /// The node to which the Sentinels of this data centre send their clients.
    with_clients: Option<NodeId>,
}

/// A read for a replica on another node.
#[derive(Clone, Copy)]
pub(crate) struct RemoteRead {
    pub(crate) to: NodeId,
    pub(crate) partition: PartitionId,
    pub(crate) if_behind: IfBehind,
    pub(crate) sent: PendingRead,
    pub(crate) trace: Option<Trace>,
}

impl RemoteRead {
    /// One that an incomplete replica refuses, and that is not traced.
    pub(crate) fn new(to: NodeId, partition: PartitionId, sent: PendingRead) -> RemoteRead {
        RemoteRead { to, partition, if_behind: IfBehind::Refuse, sent, trace: None }
    }
}

type ByPeer<T> = Vec<(NodeId, T)>;

impl Liveness for Peers {
    fn takes_rounds(&self, topology: &Topology) -> bool {
        self.check_founded(topology, "a change").is_ok()
    }

    fn distance_max(&self) -> Duration {
        self.detector.distance_max()
    }

    fn sync_time(&self, topology: &Topology, bucket: BucketId) -> Duration {
        self.sync_time_of(topology, bucket, |node| self.is_alive(node))
    }

    fn takes_delegations(&self, node: NodeId, partition: PartitionId) -> bool {
        self.links.link_to(node, partition).is_some()
    }

    fn is_alive(&self, node: NodeId) -> bool {
        self.detector.is_alive(node)
    }

    fn queued_until(&self, node: NodeId, partition: PartitionId, sent: Mono) -> Option<Mono> {
        Some(self.links.find(node, partition)?.1.overtaken_at(sent).unwrap_or(self.detector.now()))
    }

    /// `None`: the coordinator measures its own reads, queueing on this side included, which pings do not show.
    fn read_p99(&self, _: NodeId) -> Option<Duration> {
        None
    }
}

impl Peers {
    pub(crate) fn new(config: &ShardConfig, topology: &Topology) -> Peers {
        let members = topology.members().iter().map(|member| member.node);
        let detector = FailureDetector::new(config.node, members, config.liveness);
        let (links, rooms, delays, unreached) = Default::default();
        Peers { links, detector, rooms, delays, unreached, forwards_due: None, with_clients: None }
    }

    pub(crate) fn is_alive(&self, node: NodeId) -> bool {
        self.detector.is_alive(node)
    }

    /// The smoothed round trip of the pings to `node`; `None` until one is answered.
    pub(crate) fn round_trip(&self, node: NodeId) -> Option<Duration> {
        self.detector.round_trip(node)
    }

    /// The longest round trip to a live peer. O(members).
    pub(crate) fn round_trip_max(&self) -> Duration {
        let alive = self.detector.views().filter(|peer| peer.alive);
        alive.filter_map(|peer| self.round_trip(peer.node)).max().unwrap_or_default()
    }

    pub(crate) fn links(&self) -> &Links {
        &self.links
    }

    pub(crate) fn restore_protocol(&mut self, peer: NodeId, protocol: Protocol) {
        self.links.restore_protocol(peer, protocol);
    }

    pub(crate) fn detector(&self) -> &FailureDetector {
        &self.detector
    }

    /// For the shard, which passes on the events that concern only liveness and clocks.
    pub(crate) fn detector_mut(&mut self) -> &mut FailureDetector {
        &mut self.detector
    }

    pub(crate) fn rooms(&self) -> &PeerRooms {
        &self.rooms
    }

    pub(crate) fn delays(&self) -> &KnownDelays {
        &self.delays
    }

    /// The time in which a majority of the replicas of `bucket` logs a record, if only the `usable` ones answer; zero if that is short.
    ///
    /// One slow disk of three does not raise it, so the waits that end a failure stay short.
    #[inline]
    pub(crate) fn sync_time_of(
        &self,
        topology: &Topology,
        bucket: BucketId,
        usable: impl Fn(NodeId) -> bool,
    ) -> Duration {
        self.delays.least_sync_time(|time| {
            is_majority(topology, bucket, |node| usable(node) && self.delays.sync_time(node) <= time)
        })
    }

    pub(crate) fn with_clients(&self) -> Option<NodeId> {
        self.with_clients
    }

    pub(crate) fn set_with_clients(&mut self, node: Option<NodeId>) {
        self.with_clients = node;
    }

    pub(crate) fn set_delays(&mut self, delays: KnownDelays) {
        self.delays = delays;
    }

    /// Whether `peer` can take more data of `partition`. This node is always [`NodeRoom::Free`] here.
    pub(crate) fn room_of(&self, peer: NodeId, partition: PartitionId) -> NodeRoom {
        if !self.is_alive(peer) {
            mutant!(backlog::DeadNodeHasRoom => return NodeRoom::Free);
            NodeRoom::Down
        } else if self.rooms.is_disk_full(peer) {
            NodeRoom::DiskFull
        } else if self.links.find(peer, partition).is_some_and(|(link, _)| self.rooms.is_full(*link)) {
            NodeRoom::MemoryFull
        } else {
            NodeRoom::Free
        }
    }

    /// Whether `peer` reaches `member`. `None` if `peer` is down or has not reported that.
    pub(crate) fn reaches(&self, peer: NodeId, member: NodeId) -> Option<bool> {
        self.unreached
            .get(&peer)
            .filter(|_| self.is_alive(peer))
            .map(|unreached| !unreached.contains(&member))
    }

    /// Whether the replicas of `bucket` other than `own` are a majority that has room, and whose members reach each other.
    #[cold]
    pub(crate) fn suffice_without(&self, own: NodeId, topology: &Topology, bucket: BucketId) -> bool {
        mutant!(backlog::FullMajorityRefusesPops => return true);
        let has_room = |node| node != own && self.room_of(node, bucket.partition) == NodeRoom::Free;
        let is_needed = |node: &NodeId| has_room(*node) && topology.is_held_by(bucket, *node);
        let is_cut_off =
            |node| self.unreached.get(&node).is_some_and(|unreached| unreached.iter().any(is_needed));
        is_majority(topology, bucket, |node| has_room(node) && !is_cut_off(node))
    }

    pub(crate) fn inbound(&mut self, link: LinkId) -> Option<&mut Inbound> {
        self.links.inbound(link)
    }

    pub(crate) fn outbound(&mut self, link: LinkId) -> Option<&mut Outbound<Waiter>> {
        self.links.outbound(link)
    }

    /// Refuses `what` a client asks for while the cluster is not founded and a member is missing. With all members, the founding is a
    /// matter of milliseconds.
    pub(crate) fn check_founded(&self, topology: &Topology, what: &str) -> Result<(), Refusal> {
        let unseen = || topology.members().iter().find(|member| !self.detector.is_alive(member.node));
        let Some(member) = (!topology.is_founded()).then(unseen).flatten() else { return Ok(()) };
        Err(Refusal::NotUpgraded { what: what.to_owned(), member: member.name.clone() })
    }

    /// When [`Peers::flush`] has something to send if nothing else happens.
    pub(crate) fn next_timer(&self) -> Option<Mono> {
        earliest(&[self.detector.next_timer(), self.forwards_due])
    }

    /// Sends what was batched in this tick: per link one batch of writes, acknowledgements and a ping.
    pub(crate) fn flush(&mut self, now: Now, credit_bytes: u32, out: &mut Effects) {
        self.forwards_due = None;
        for (link, outbound) in self.links.all_outbound() {
            let delay = || self.detector.distance(outbound.node()) / FORWARD_DELAY_DIVISOR;
            match outbound.waiting_forwards().map(|since| since + delay()) {
                Some(due) if due > now.mono => self.forwards_due = earliest(&[self.forwards_due, Some(due)]),
                _ => outbound.flush(now.mono, link, &mut out.sends),
            }
        }
        for (link, inbound) in self.links.all_inbound() {
            if let Some(acks) = inbound.take_acks(credit_bytes) {
                crash_point!("peer.acks_sent");
                out.sends.push((link, PeerMessage::Acks(acks)));
            }
        }
        self.detector.pings(self.detector.clocks().by_own_clock(now), &mut out.sends);
    }

    pub(crate) fn on_ping(&mut self, now: Now, link: LinkId, number: u64, wall_ms: u64, out: &mut Effects) {
        if let Some(inbound) = self.links.inbound(link) {
            inbound.last_ping = Some((now.mono, wall_ms));
            self.detector.on_ping(now.mono, inbound.peer, wall_ms);
        }
        let wall_ms = self.detector.clocks().by_own_clock(now).wall_ms;
        out.sends.push((link, PeerMessage::Pong { number, wall_ms }));
    }

    pub(crate) fn on_pong(&mut self, now: Now, link: LinkId, number: u64, wall_ms: u64) {
        if let Some((sent, outbound)) = self.detector.ping_sent(link, number).zip(self.links.outbound(link)) {
            outbound.on_pong(now.mono, sent);
        }
        self.detector.on_pong(self.detector.clocks().by_own_clock(now), link, number, wall_ms);
    }

    pub(crate) fn outbound_to(
        &mut self,
        node: NodeId,
        partition: PartitionId,
    ) -> Option<&mut Outbound<Waiter>> {
        Some(self.links.to(node, partition)?.1)
    }

    /// Registers a link. Returns the links that it replaces, or `None` if the link is refused.
    pub(crate) fn add_link(
        &mut self,
        now: Now,
        topology: &ShardTopology,
        link: LinkId,
        peer: LinkPeer,
        direction: Direction,
    ) -> Option<Vec<LinkId>> {
        let (Direction::Outbound { protocol, .. } | Direction::Inbound { protocol }) = direction;
        let protocol = Protocol(protocol);
        // A caller that is no member may bring a newer topology, or need ours.
        let may_be_other = matches!(direction, Direction::Inbound { .. });
        if !(self.detector.knows(peer.node) || may_be_other) || peer.shard >= peer.shards {
            return None;
        }
        crash_point!("link.up");
        let Direction::Outbound { epoch, .. } = direction else {
            self.links.up_inbound(link, peer.node, protocol);
            return Some(Vec::new());
        };
        self.detector.on_outbound_up(now.mono, link, peer);
        Some(self.links.up(link, peer, epoch, protocol, topology.current().tag()))
    }

    /// Forgets a link. Returns its requests in flight, if this shard dialled it.
    pub(crate) fn remove_link(&mut self, now: Now, link: LinkId, why: LinkLoss) -> Option<Outbound<Waiter>> {
        self.detector.on_link_down(now.mono, link, why);
        self.rooms.remove(link);
        let gone = self.links.down(link)?;
        if !self.is_alive(gone.node()) {
            self.rooms.forget_full_disk(gone.node());
            self.unreached.remove(&gone.node());
        }
        Some(gone)
    }

    /// Something arrived on `link`. If that is an inbound link, returns its peer, which is dialled if it counts as down.
    pub(crate) fn on_inbound(&mut self, now: Now, link: LinkId, out: &mut Effects) -> Option<NodeId> {
        let peer = self.links.inbound_peer(link)?;
        if self.detector.on_inbound_message(now.mono, peer) {
            out.redial.push(peer);
        }
        Some(peer)
    }

    pub(crate) fn on_room(&mut self, link: LinkId, peer: NodeId, room: Room) {
        self.rooms.insert(link, peer, room);
    }

    pub(crate) fn on_health(&mut self, peer: NodeId, health: Health) {
        if health.is_disk_full {
            self.rooms.on_disk_full(peer);
        } else {
            self.rooms.forget_full_disk(peer);
        }
        self.unreached.insert(peer, health.unreached);
    }

    /// The members that are down.
    pub(crate) fn down(&self) -> impl Iterator<Item = NodeId> {
        self.detector.views().filter(|peer| !peer.alive).map(|peer| peer.node)
    }

    /// The mark of a truncation has risen. A cut may lose its message without closing a link, so it is sent again as soon as the
    /// peers have shown that they are reachable.
    pub(crate) fn repeat_marks(&mut self) {
        self.links.all_outbound().for_each(|(_, link)| link.mark_repeats = MARK_REPEATS);
    }

    /// `link` has brought a pong. Returns whether the marks must be sent on it again.
    pub(crate) fn take_mark_repeat(&mut self, link: LinkId) -> bool {
        let Some(link) = self.links.outbound(link).filter(|link| link.mark_repeats > 0) else { return false };
        link.mark_repeats -= 1;
        true
    }

    /// Tags further requests with a new topology.
    pub(crate) fn set_tag(&mut self, now: Now, tag: u64) {
        self.links.all_outbound().for_each(|(_, outbound)| outbound.set_tag(now.mono, tag));
    }

    /// Removes and returns the reads and the writes that were not answered in time.
    pub(crate) fn expire(&mut self, now: Now) -> (ByPeer<PendingRead>, ByPeer<Settled<Waiter>>) {
        let (mut reads, mut writes, mut of_link) = (Vec::new(), Vec::new(), Vec::new());
        for (_, link) in self.links.all_outbound() {
            reads.extend(link.expire(now.mono, &mut of_link).into_iter().map(|read| (link.node(), read)));
            writes.extend(of_link.drain(..).map(|write| (link.node(), write)));
        }
        (reads, writes)
    }

    /// Sends the request that `message` makes of an id and a topology tag. Returns whether a link could take it.
    #[must_use]
    pub(crate) fn ask(
        &mut self,
        read: RemoteRead,
        message: impl FnOnce(u64, u64) -> PeerMessage,
        out: &mut Effects,
    ) -> bool {
        let RemoteRead { to, partition, if_behind, sent, trace } = read;
        let Some((link, outbound)) = self.links.to(to, partition) else { return false };
        let protocol = outbound.protocol;
        let tag = if_behind.encode(outbound.tag());
        let Some(request) = protocol.adapt(message(outbound.next_read_id(), tag)) else { return false };
        outbound.on_read_sent(self.detector.now(), sent);
        let traces = trace.map_or_else(Vec::new, |trace| vec![(0, trace)]);
        out.sends.push((link, Traced::message(traces, request)));
        true
    }

    /// Read `id` of `link` is answered. Returns the peer and who waits for it, unless it has ended before.
    pub(crate) fn take_read(&mut self, link: LinkId, id: u64) -> Option<(NodeId, ReadKind)> {
        let outbound = self.links.outbound(link)?;
        Some((outbound.node(), outbound.on_read_answered(self.detector.now(), id)?))
    }
}
