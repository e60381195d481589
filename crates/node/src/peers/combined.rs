//! Sends the combined proposals of a tick, and the answers to them, with many in each message.

use quorate_types::{NodeId, PartitionId};
use quorate_wire::{CombinedProposal, PeerMessage};

use super::Peers;
use crate::effects::Effects;
use crate::event::LinkId;
use crate::waiter::PendingRead;

/// A larger proposal gets a message of its own.
const SHARED_BYTES_MAX: usize = 4 << 10;
/// How many of the last messages of a tick are searched for one that can be extended.
const SEARCHED_MAX: usize = 16;
/// The most ids in one answer.
const ACCEPTED_MAX: usize = 1_024;

impl Peers {
    /// Sends a proposal. Returns whether there was a link for it.
    #[must_use]
    pub(crate) fn send_combined(
        &mut self,
        to: NodeId,
        partition: PartitionId,
        sent: PendingRead,
        proposal: CombinedProposal,
        out: &mut Effects,
    ) -> bool {
        let Some((link, outbound)) = self.links.to(to, partition) else {
            return false;
        };
        let (id, tag) = (outbound.on_read_sent(self.detector.now(), sent), outbound.tag());
        match last_message(link, out) {
            Some(PeerMessage::ProposeCombined { tag: their_tag, proposals })
                if *their_tag == tag
                    && proposals.len() < CombinedProposal::PER_MESSAGE_MAX
                    && proposal.bytes().max(proposals[0].1.bytes()) <= SHARED_BYTES_MAX =>
            {
                proposals.reserve_exact(CombinedProposal::PER_MESSAGE_MAX - proposals.len());
                proposals.push((id, proposal));
            }
            _ => {
                out.sends.push((link, PeerMessage::ProposeCombined { tag, proposals: vec![(id, proposal)] }));
            }
        }
        true
    }

    /// Tells the peer of an inbound link that its proposal `id` is durable.
    pub(crate) fn send_accepted(&self, link: LinkId, id: u64, out: &mut Effects) {
        match last_message(link, out) {
            Some(PeerMessage::Accepted(ids)) if ids.len() < ACCEPTED_MAX => ids.push(id),
            _ if self.links.inbound_peer(link).is_some() => {
                out.sends.push((link, PeerMessage::Accepted(vec![id])));
            }
            _ => {}
        }
    }
}

fn last_message(link: LinkId, out: &mut Effects) -> Option<&mut PeerMessage> {
    out.sends.iter_mut().rev().take(SEARCHED_MAX).find(|(to, _)| *to == link).map(|(_, message)| message)
}
