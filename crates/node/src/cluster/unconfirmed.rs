//! Keeps a node that has started as the only voter apart from each peer, until that peer's report shows no later topology.
//!
//! Such a node serves at once, because it knows of nobody to ask. But its disk may be a copy from before the cluster grew, and the
//! peers that dial it would take its answers, records and truncations for those of a member that is up to date.
//!
//! Invariants:
//! - on the link of an unconfirmed peer, only topologies and disk reports are sent. Gossip is received too, but none is sent, so
//!   the peers keep the last generation in which they knew this node;
//! - such a link has lost messages, so it is closed when its peer is confirmed. The peer then dials again.

use std::collections::{BTreeMap, BTreeSet};

use quorate_membership::Topology;
use quorate_types::{NodeId, mutant};
use quorate_wire::PeerMessage;

use crate::effects::Effects;
use crate::event::LinkId;

/// The links of one shard on which no data may pass.
#[derive(Debug, Default)]
pub(crate) struct UnconfirmedLinks {
    /// The topology has had so many members since the start, with this node as its only voter. `None`: all peers are confirmed.
    members: Option<usize>,
    confirmed: BTreeSet<NodeId>,
    /// Each with its peer. A link that has ended in this tick has none, and stays because it may still have messages to send.
    links: BTreeMap<LinkId, Option<NodeId>>,
}

impl UnconfirmedLinks {
    /// Those of the only voter of `topology`.
    pub(super) fn of_only_voter(topology: &Topology) -> UnconfirmedLinks {
        mutant!(only_voter::OldLinksUsed => return UnconfirmedLinks::default());
        UnconfirmedLinks { members: Some(topology.members().len()), ..UnconfirmedLinks::default() }
    }

    fn is_confirmed(&self, peer: NodeId) -> bool {
        self.members.is_none() || self.confirmed.contains(&peer)
    }

    /// Returns whether that is news.
    pub(crate) fn confirm(&mut self, peer: NodeId) -> bool {
        !self.is_confirmed(peer) && self.confirmed.insert(peer)
    }

    /// With a further member or voter, the usual check of disks applies.
    pub(crate) fn on_topology(&mut self, node: NodeId, topology: &Topology) {
        self.members.take_if(|known| topology.members().len() > *known || !topology.has_only_voter(node));
    }

    pub(crate) fn on_link_up(&mut self, link: LinkId, peer: NodeId) {
        if !self.is_confirmed(peer) {
            self.links.insert(link, Some(peer));
        }
    }

    pub(super) fn on_link_down(&mut self, link: LinkId) {
        self.links.entry(link).and_modify(|peer| *peer = None);
    }

    /// Whether `message` from `link` must be ignored.
    #[inline]
    pub(crate) fn ignores(&self, link: LinkId, message: &PeerMessage) -> bool {
        self.links.contains_key(&link)
            && !matches!(message, PeerMessage::Topology(_) | PeerMessage::Gossip(_))
    }

    /// The links to close, because their peers are confirmed now.
    #[inline]
    pub(crate) fn confirmed_links(&self) -> Vec<LinkId> {
        if self.links.is_empty() {
            return Vec::new();
        }
        let links = self.links.iter().filter(|(_, peer)| peer.is_some_and(|peer| self.is_confirmed(peer)));
        links.map(|(link, _)| *link).collect()
    }

    /// Removes the messages that must not be sent, at the end of a tick.
    #[inline]
    pub(crate) fn withhold(&mut self, out: &mut Effects) {
        if !self.links.is_empty() {
            out.sends.retain(|(link, message)| {
                !self.links.contains_key(link) || matches!(message, PeerMessage::Topology(_))
            });
            self.links.retain(|_, peer| peer.is_some());
        }
    }
}
