//! A bound on the seals of all nodes, for copies that don't know the seal of their own partition.
//!
//! The clock usually gives such a bound, but not after clocks were ahead during a purge. So each shard sends the latest
//! seal that it has heard of first on each new link, and on all links when it rises.

use quorate_types::Timestamp;
use quorate_wire::PeerMessage;

/// The bound rises in steps of this many milliseconds, which limits the number of messages.
const STEP_MS: u64 = 1_000;

/// The latest seal that this shard has made or heard of, rounded up.
#[derive(Debug, Default)]
pub(crate) struct LatestSeal {
    through: Timestamp,
    has_risen: bool,
}

impl LatestSeal {
    /// `sealed`: the latest seal of the store.
    pub(crate) fn new(sealed: Timestamp) -> LatestSeal {
        let mut latest = LatestSeal::default();
        latest.raise(sealed);
        LatestSeal { has_risen: false, ..latest }
    }

    pub(crate) fn through(&self) -> Timestamp {
        self.through
    }

    pub(crate) fn raise(&mut self, sealed: Timestamp) {
        if sealed > self.through {
            let step = Timestamp::from_parts(STEP_MS, 0).0;
            self.through = Timestamp(sealed.0.checked_next_multiple_of(step).unwrap_or(u64::MAX));
            self.has_risen = true;
        }
    }

    /// The message for a new link, if anything was sealed.
    pub(crate) fn message(&self) -> Option<PeerMessage> {
        (self.through > Timestamp(0)).then_some(PeerMessage::LatestSeal { through: self.through })
    }

    /// The message for all links, if the bound has risen since the last call.
    pub(crate) fn take_update(&mut self) -> Option<PeerMessage> {
        if std::mem::take(&mut self.has_risen) { self.message() } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_is_sent_once_and_does_not_rise_when_it_comes_back() {
        let mut latest = LatestSeal::new(Timestamp(0));
        assert_eq!(latest.message(), None);
        latest.raise(Timestamp::from_parts(4_000, 1));
        let through = Timestamp::from_parts(5_000, 0);
        assert_eq!(latest.take_update(), Some(PeerMessage::LatestSeal { through }));
        latest.raise(LatestSeal::new(through).through());
        assert_eq!(latest.take_update(), None);
    }
}
