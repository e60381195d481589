//! The links of a shard, and the routing of partitions to them.
//!
//! Invariants:
//! - there is at most one outbound link to each shard of a peer; a newer one replaces the older, whose writes are lost;
//! - writes and reads of a partition use the link to the peer's shard p mod its number of shards;
//! - a link is registered when it comes up; messages on other links are ignored.

use std::collections::BTreeMap;

use quorate_membership::Topology;
use quorate_types::{Mono, NodeId, PartitionId};
use quorate_wire::{LinkEpoch, PeerMessage};

use super::inbound::Inbound;
use super::outbound::Outbound;
use super::protocol::{Feature, Protocol};
use crate::effects::Effects;
use crate::event::{LinkId, LinkPeer};
use crate::waiter::Waiter;

/// The links to the shards of one peer.
#[derive(Debug)]
struct Route {
    peer: NodeId,
    links: Vec<Option<Link>>,
}

#[derive(Clone, Copy, Debug)]
struct Link {
    link: LinkId,
    slot: usize,
}

/// All links of one shard.
#[derive(Debug, Default)]
pub(crate) struct Links {
    outbound: Vec<Option<(LinkId, Outbound<Waiter>)>>,
    slots: BTreeMap<LinkId, usize>,
    /// Sorted by peer: a short list, searched for every write.
    routes: Vec<Route>,
    inbound: BTreeMap<LinkId, Inbound>,
    /// The protocol of each peer on its last link.
    protocols: BTreeMap<NodeId, Protocol>,
}

impl Links {
    /// An outbound link is up. Returns the links that it replaces; call [`Links::down`] for them.
    pub(crate) fn up(
        &mut self,
        link: LinkId,
        peer: LinkPeer,
        epoch: LinkEpoch,
        protocol: Protocol,
        tag: u64,
    ) -> Vec<LinkId> {
        self.protocols.insert(peer.node, protocol);
        let replaced = self.replaced_by(peer);
        let slot = self.outbound.iter().position(Option::is_none).unwrap_or(self.outbound.len());
        if slot == self.outbound.len() {
            self.outbound.push(None);
        }
        self.outbound[slot] = Some((link, Outbound::new(peer, epoch, protocol, tag)));
        assert!(self.slots.insert(link, slot).is_none(), "{link:?} comes up twice");
        let route = self.route_of(peer.node);
        route.links.resize_with(usize::from(peer.shards), || None);
        route.links[usize::from(peer.shard)] = Some(Link { link, slot });
        replaced
    }

    /// Links to an earlier process of the peer, and the one to the same shard.
    fn replaced_by(&self, peer: LinkPeer) -> Vec<LinkId> {
        let same_peer = |other: &&(LinkId, Outbound<Waiter>)| other.1.node() == peer.node;
        let is_replaced = |other: &LinkPeer| {
            other.generation < peer.generation || other.shards != peer.shards || other.shard == peer.shard
        };
        let links = self.outbound.iter().flatten().filter(same_peer);
        links.filter(|(_, other)| is_replaced(&other.peer)).map(|&(link, _)| link).collect()
    }

    fn route_of(&mut self, peer: NodeId) -> &mut Route {
        let at = self.routes.binary_search_by_key(&peer, |route| route.peer).unwrap_or_else(|at| {
            self.routes.insert(at, Route { peer, links: Vec::new() });
            at
        });
        &mut self.routes[at]
    }

    /// A link ended. Returns its outbound side.
    pub(crate) fn down(&mut self, link: LinkId) -> Option<Outbound<Waiter>> {
        self.inbound.remove(&link);
        let slot = self.slots.remove(&link)?;
        let (_, gone) = self.outbound[slot].take()?;
        let route = self.route_of(gone.node());
        for entry in route.links.iter_mut().filter(|entry| entry.is_some_and(|entry| entry.link == link)) {
            *entry = None;
        }
        Some(gone)
    }

    /// An inbound link is up.
    pub(crate) fn up_inbound(&mut self, link: LinkId, peer: NodeId, protocol: Protocol) {
        // A second state would forget which batches were executed.
        assert!(self.inbound.insert(link, Inbound::new(peer, protocol)).is_none(), "{link:?} comes up twice");
    }

    /// `peer` spoke `protocol` on its last link before this process started.
    pub(crate) fn restore_protocol(&mut self, peer: NodeId, protocol: Protocol) {
        self.protocols.entry(peer).or_insert(protocol);
    }

    /// Whether `peer` has had a link, and had `feature` on the last one.
    pub(crate) fn had(&self, peer: NodeId, feature: Feature) -> bool {
        self.protocols.get(&peer).is_some_and(|protocol| protocol.has(feature))
    }

    /// A member that lacked `feature` on its last link.
    pub(crate) fn member_without(&self, feature: Feature, topology: &Topology) -> Option<NodeId> {
        self.peers_without(feature).find(|peer| topology.member(*peer).is_some())
    }

    /// The peers that lacked `feature` on their last link.
    pub(crate) fn peers_without(&self, feature: Feature) -> impl Iterator<Item = NodeId> {
        self.protocols.iter().filter(move |(_, protocol)| !protocol.has(feature)).map(|(peer, _)| *peer)
    }

    pub(crate) fn all(&self) -> Vec<LinkId> {
        self.outbound_protocols().chain(self.inbound_protocols()).map(|(link, _)| link).collect()
    }

    fn outbound_protocols(&self) -> impl Iterator<Item = (LinkId, Protocol)> {
        self.outbound.iter().flatten().map(|(link, outbound)| (*link, outbound.protocol))
    }

    fn inbound_protocols(&self) -> impl Iterator<Item = (LinkId, Protocol)> {
        self.inbound.iter().map(|(link, inbound)| (*link, inbound.protocol))
    }

    /// The protocol of a link in either direction, if it is up.
    pub(crate) fn protocol_of(&self, link: LinkId) -> Option<Protocol> {
        let outbound = || Some(self.outbound[*self.slots.get(&link)?].as_ref()?.1.protocol);
        self.inbound.get(&link).map(|inbound| inbound.protocol).or_else(outbound)
    }

    /// Whether any link is up.
    pub(crate) fn is_any_up(&self) -> bool {
        !(self.slots.is_empty() && self.inbound.is_empty())
    }

    /// Sends `message` on `link`, if that is up and its peer can decode it.
    pub(crate) fn send(&self, link: LinkId, message: PeerMessage, out: &mut Effects) {
        out.sends.extend(self.protocol_of(link).and_then(|protocol| Some((link, protocol.adapt(message)?))));
    }

    /// Sends `message` on the outbound links whose peers can decode it.
    pub(crate) fn send_outbound(&self, message: &PeerMessage, out: &mut Effects) {
        send_on(self.outbound_protocols(), message, out);
    }

    /// The same for the inbound links.
    pub(crate) fn send_inbound(&self, message: &PeerMessage, out: &mut Effects) {
        send_on(self.inbound_protocols(), message, out);
    }

    /// The same for all links.
    pub(crate) fn send_all(&self, message: &PeerMessage, out: &mut Effects) {
        send_on(self.outbound_protocols().chain(self.inbound_protocols()), message, out);
    }

    /// The link to the shard of `peer` that holds `partition`, if it is up. Two table lookups.
    pub(crate) fn to(
        &mut self,
        peer: NodeId,
        partition: PartitionId,
    ) -> Option<(LinkId, &mut Outbound<Waiter>)> {
        let at = self.routes.binary_search_by_key(&peer, |route| route.peer).ok()?;
        let links = &self.routes[at].links;
        let entry = (*links.get(partition.shard(links.len().max(1)))?)?;
        let (link, outbound) = self.outbound[entry.slot].as_mut()?;
        Some((*link, outbound))
    }

    /// The same, for reading only.
    pub(crate) fn find(&self, peer: NodeId, partition: PartitionId) -> Option<&(LinkId, Outbound<Waiter>)> {
        let at = self.routes.binary_search_by_key(&peer, |route| route.peer).ok()?;
        let links = &self.routes[at].links;
        let entry = (*links.get(partition.shard(links.len().max(1)))?)?;
        self.outbound[entry.slot].as_ref()
    }

    /// Only the id of that link.
    pub(crate) fn link_to(&self, peer: NodeId, partition: PartitionId) -> Option<LinkId> {
        Some(self.find(peer, partition)?.0)
    }

    /// The number of shards that `peer` had on its last link, or 1 if it has had none.
    pub(crate) fn shards_of(&self, peer: NodeId) -> u16 {
        let at = self.routes.binary_search_by_key(&peer, |route| route.peer);
        at.map_or(1, |at| self.routes[at].links.len().max(1) as u16)
    }

    /// An outbound link.
    pub(crate) fn outbound(&mut self, link: LinkId) -> Option<&mut Outbound<Waiter>> {
        let slot = *self.slots.get(&link)?;
        self.outbound[slot].as_mut().map(|(_, outbound)| outbound)
    }

    /// All outbound links.
    pub(crate) fn all_outbound(&mut self) -> impl Iterator<Item = (LinkId, &mut Outbound<Waiter>)> {
        self.outbound.iter_mut().flatten().map(|(link, outbound)| (*link, outbound))
    }

    /// Writes and reads sent to `peer` and not answered.
    pub(crate) fn in_flight(&self, peer: NodeId) -> u64 {
        let links = self.outbound.iter().flatten().filter(|(_, link)| link.node() == peer);
        links.map(|(_, link)| link.in_flight()).sum()
    }

    /// For each link with unanswered writes, its peer and when the oldest was sent.
    pub(crate) fn oldest_writes(&self) -> impl Iterator<Item = (NodeId, Mono)> {
        self.outbound.iter().flatten().filter_map(|(_, link)| Some((link.node(), link.oldest_write()?)))
    }

    /// An inbound link.
    pub(crate) fn inbound(&mut self, link: LinkId) -> Option<&mut Inbound> {
        self.inbound.get_mut(&link)
    }

    /// Whether `peer` has a link to this shard.
    pub(crate) fn is_dialled_by(&self, peer: NodeId) -> bool {
        self.inbound.values().any(|inbound| inbound.peer == peer)
    }

    /// The time that the last ping of `peer` has shown, milliseconds. A link from before its restart may still be open. O(links).
    pub(crate) fn wall_ms_of(&self, peer: NodeId) -> Option<u64> {
        self.inbound
            .values()
            .filter(|inbound| inbound.peer == peer)
            .filter_map(|inbound| inbound.last_ping)
            .max()
            .map(|(_, wall_ms)| wall_ms)
    }

    /// The peer of an inbound link.
    pub(crate) fn inbound_peer(&self, link: LinkId) -> Option<NodeId> {
        self.inbound.get(&link).map(|inbound| inbound.peer)
    }

    /// All inbound links.
    pub(crate) fn all_inbound(&mut self) -> impl Iterator<Item = (LinkId, &mut Inbound)> {
        self.inbound.iter_mut().map(|(&link, inbound)| (link, inbound))
    }
}

fn send_on(links: impl Iterator<Item = (LinkId, Protocol)>, message: &PeerMessage, out: &mut Effects) {
    out.sends.extend(links.filter_map(|(link, protocol)| Some((link, protocol.adapt(message.clone())?))));
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::Generation;

    const PEER: NodeId = NodeId(2);

    fn peer(generation: u64, shard: u16, shards: u16) -> LinkPeer {
        LinkPeer { node: PEER, generation: Generation(generation), shard, shards }
    }

    fn up(links: &mut Links, link: u64, peer: LinkPeer) -> Vec<LinkId> {
        let epoch = LinkEpoch { generation: Generation(1), connection: link };
        let replaced = links.up(LinkId(link), peer, epoch, Protocol::OLDEST, 7);
        for &link in &replaced {
            drop(links.down(link));
        }
        replaced
    }

    fn entry(links: &mut Links, partition: u16) -> Option<u64> {
        links.to(PEER, PartitionId(partition)).map(|(link, _)| link.0)
    }

    #[test]
    fn a_partition_goes_to_the_shard_that_holds_it_and_nowhere_if_its_link_is_down() {
        let mut links = Links::default();
        assert_eq!(entry(&mut links, 4), None);
        up(&mut links, 1, peer(1, 0, 2));
        up(&mut links, 2, peer(1, 1, 2));
        assert_eq!([4, 5].map(|p| entry(&mut links, p)), [Some(1), Some(2)]);
        links.down(LinkId(1));
        assert_eq!([4, 5].map(|p| entry(&mut links, p)), [None, Some(2)]);
    }

    #[test]
    fn a_newer_link_to_the_same_shard_replaces_the_older_one_and_survives_its_end() {
        let mut links = Links::default();
        up(&mut links, 1, peer(1, 0, 1));
        let epoch = LinkEpoch { generation: Generation(1), connection: 2 };
        assert_eq!(links.up(LinkId(2), peer(1, 0, 1), epoch, Protocol::OLDEST, 7), [LinkId(1)]);
        assert!(links.down(LinkId(1)).is_some());
        assert!(links.down(LinkId(1)).is_none());
        assert_eq!(entry(&mut links, 9), Some(2));
    }

    #[test]
    fn a_peer_that_came_back_with_another_number_of_shards_is_routed_anew() {
        let mut links = Links::default();
        up(&mut links, 1, peer(1, 0, 2));
        up(&mut links, 2, peer(1, 1, 2));
        assert_eq!(up(&mut links, 3, peer(2, 0, 1)), [LinkId(1), LinkId(2)]);
        assert_eq!([4, 5].map(|p| entry(&mut links, p)), [Some(3), Some(3)]);
    }
}
