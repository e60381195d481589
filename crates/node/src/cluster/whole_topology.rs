//! Keeps at most one whole topology on its way to a peer.
//!
//! Each message of a peer that has missed steps is answered with the whole topology, which can have hundreds of kilobytes. On a slow
//! link, those copies would delay the peer further, and all requests that share the link. Leaving one out is safe, because the
//! agreement tolerates the loss of any message.

use std::time::Duration;

use quorate_types::Mono;
use quorate_wire::{DiskReport, TopologyMessage};

/// A topology that the peer has not confirmed after this time counts as lost.
const LOST_AFTER: Duration = Duration::from_secs(1);

/// The last whole topology that was sent to one peer.
#[derive(Debug, Default)]
pub(super) struct SentTopology {
    epoch: u64,
    in_flight_until: Mono,
}

impl SentTopology {
    /// Notes that the topology of `epoch` is sent now, or returns the time from which another one may be sent.
    pub(super) fn send(&mut self, now: Mono, epoch: u64) -> Result<(), Mono> {
        if now < self.in_flight_until {
            return Err(self.in_flight_until);
        }
        *self = SentTopology { epoch, in_flight_until: now + LOST_AFTER };
        Ok(())
    }

    /// A message of the peer may show that the topology has arrived.
    pub(super) fn on_message(&mut self, message: &TopologyMessage) {
        if let TopologyMessage::Current { epoch, .. }
        | TopologyMessage::Disks(DiskReport { epoch, .. })
        | TopologyMessage::DisksAndStart(DiskReport { epoch, .. }, _) = message
            && *epoch >= self.epoch
        {
            *self = SentTopology::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_topology_is_sent_only_when_the_last_has_arrived_or_counts_as_lost() {
        let (mut sent, lost_at) = (SentTopology::default(), Mono(0) + LOST_AFTER);
        assert_eq!(sent.send(Mono(0), 7), Ok(()));
        sent.on_message(&TopologyMessage::Current { epoch: 6, hash: 0 });
        assert_eq!(sent.send(Mono(1), 9), Err(lost_at));
        assert_eq!(sent.send(lost_at, 9), Ok(()));
        sent.on_message(&TopologyMessage::Current { epoch: 9, hash: 0 });
        assert_eq!(sent.send(lost_at, 11), Ok(()));
    }
}
