//! Handles links that come up and go down, and the liveness of peers that follows from them.

use quorate_types::{Now, crash_point};
use quorate_wire::{PROTOCOL_ORDER, PROTOCOL_TOPOLOGY};

use super::Shard;
use crate::effects::Effects;
use crate::event::{Direction, LinkId, LinkLoss, LinkPeer};

impl Shard {
    /// The links that this shard has dialled to peers that speak `protocol`.
    pub fn outbound_links(&self, protocol: u16) -> impl Iterator<Item = LinkId> {
        self.links.asking(protocol)
    }

    pub(super) fn on_link_up(
        &mut self,
        now: Now,
        link: LinkId,
        peer: LinkPeer,
        direction: Direction,
        out: &mut Effects,
    ) {
        // A caller that is no member may bring a newer topology, or need ours.
        let may_be_other =
            matches!(direction, Direction::InboundSpeaking { protocol } if protocol >= PROTOCOL_TOPOLOGY);
        if !(self.peers.knows(peer.node) || may_be_other) || peer.shard >= peer.shards {
            return out.close.push(link);
        }
        crash_point!("link.up");
        if direction.protocol() >= PROTOCOL_ORDER {
            out.sends.extend(self.latest_seal.message().map(|message| (link, message)));
        }
        let (epoch, protocol) = match direction {
            Direction::Outbound { epoch, protocol } => (epoch, protocol),
            Direction::Inbound | Direction::InboundSpeaking { .. } => {
                let protocol = direction.protocol();
                self.links.up_inbound(link, peer.node, protocol);
                self.send_disk_report(now, link, protocol, &peer, out);
                self.send_marks(now, link, protocol, out);
                if self.peers.on_inbound_message(now.mono, peer.node) {
                    out.redial.push(peer.node);
                }
                return;
            }
        };
        let replaced = self.links.up(link, peer, epoch, protocol, self.topology.topology().tag());
        self.send_disk_report(now, link, protocol, &peer, out);
        self.send_marks(now, link, protocol, out);
        self.peers.on_outbound_up(now.mono, link, peer);
        for old in replaced {
            out.close.push(old);
            self.on_link_down(now, old, LinkLoss::ClosedHere);
        }
    }

    pub(super) fn on_link_down(&mut self, now: Now, link: LinkId, why: LinkLoss) {
        self.peers.on_link_down(now.mono, link, why);
        self.on_agreement_link_down(link);
        self.replica.memory.peers.remove(link);
        let Some(gone) = self.links.down(link) else { return };
        crash_point!("link.lost");
        let from = gone.node();
        let mut settled = std::mem::take(&mut self.scratch.settled);
        let reads = gone.lose(now.mono, &mut settled);
        for (waiter, result) in settled.drain(..) {
            self.settle(now, from, waiter, result);
        }
        self.scratch.settled = settled;
        for read in reads.into_values() {
            self.fail_read(now, from, read);
        }
    }

    pub(super) fn on_liveness_changes(&mut self, now: Now, out: &mut Effects) {
        for change in self.peers.take_changes() {
            if change.down.is_none() {
                self.counters.peers_up += 1;
                self.hints.handoff.on_alive(now.mono, change.peer);
            } else {
                self.counters.peers_down += 1;
                let effects = &mut self.scratch.effects;
                self.coordinator.on_peer_down(now, &self.peers, change.peer, effects);
            }
            out.peers.push(change);
        }
    }

    /// Sends what was batched in this tick: per link one batch of writes, acknowledgements and a ping.
    pub(super) fn flush_links(&mut self, now: Now, out: &mut Effects) {
        if let Some(update) = self.latest_seal.take_update() {
            out.sends.extend(self.links.speaking(PROTOCOL_ORDER).map(|link| (link, update.clone())));
        }
        let credit_bytes = self.credit_bytes();
        for (link, outbound) in self.links.all_outbound() {
            outbound.flush(now.mono, link, &mut out.sends);
        }
        for (link, inbound) in self.links.all_inbound() {
            if let Some(acks) = inbound.take_acks(credit_bytes) {
                crash_point!("peer.acks_sent");
                out.sends.push((link, quorate_wire::PeerMessage::Acks(acks)));
            }
        }
        self.peers.pings(self.peers.by_own_clock(now), &mut out.sends);
    }
}
