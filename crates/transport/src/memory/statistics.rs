//! Frame counters.

use std::ops::AddAssign;

/// Counts of frames, of one directed link or of all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NetworkStatistics {
    /// Given to the network.
    pub sent: u64,
    /// The bytes of the frames that were sent.
    pub sent_bytes: u64,
    /// The number of frames that arrived, including duplicates.
    pub delivered: u64,
    /// Lost at random, by a cut, or with their node, duplicates included.
    pub dropped: u64,
    /// Copies that the network made.
    pub duplicated: u64,
    /// Delivered after a later frame between the same endpoints.
    pub reordered: u64,
}

impl AddAssign for NetworkStatistics {
    fn add_assign(&mut self, other: Self) {
        self.sent += other.sent;
        self.sent_bytes += other.sent_bytes;
        self.delivered += other.delivered;
        self.dropped += other.dropped;
        self.duplicated += other.duplicated;
        self.reordered += other.reordered;
    }
}
