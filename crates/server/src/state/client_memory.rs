//! The memory that each Redis client holds, and which clients to close when all together hold too much.
//!
//! The limit is for the clients that have stalled, and for subscribers, whose messages can't wait for room. They are closed in that
//! order, and within each group by memory times the time without progress. The other clients wait for room, and are closed only
//! if all together hold twice as much.
//!
//! Invariant: a client that was chosen counts as holding nothing from then on. Otherwise more would be closed while its shard
//! has not got to it yet.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_http::ReplyRoom;
use quorate_types::Mono;

/// A shorter time without progress is that of any working client, and counts as this long.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// What one client holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Holding {
    pub(crate) bytes: usize,
    /// When it last sent or read anything, if its memory stays until it does so again.
    pub(crate) idle_since: Option<Mono>,
}

/// The later groups are closed first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    Working,
    Subscribed,
    Stalled,
}

/// The bytes of the commands and replies of each connection.
#[derive(Debug, Default)]
pub(crate) struct ClientMemory {
    by_client: BTreeMap<u64, Holding>,
    bytes: usize,
    chosen: BTreeSet<u64>,
}

impl ClientMemory {
    /// The bytes of all connections.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn bytes_of(&self, client: u64) -> usize {
        self.by_client.get(&client).map_or(0, |holding| holding.bytes)
    }

    pub(crate) fn set(&mut self, client: u64, holding: Holding) {
        self.bytes -= self.by_client.remove(&client).unwrap_or_default().bytes;
        if holding.bytes > 0 && !self.chosen.contains(&client) {
            self.by_client.insert(client, holding);
            self.bytes += holding.bytes;
        }
    }

    /// The connection is closed.
    pub(crate) fn remove(&mut self, client: u64) {
        self.set(client, Holding::default());
        self.chosen.remove(&client);
    }

    /// Chooses clients to close, until the others are within `bytes_max`. `subscribers` are further bytes of some clients.
    /// Returns the chosen ones, each with its bytes. O(n log n).
    pub(crate) fn choose(
        &mut self,
        now: Mono,
        subscribers: impl Iterator<Item = (u64, usize)>,
        bytes_max: usize,
    ) -> Vec<(u64, usize)> {
        let mut all: BTreeMap<_, _> =
            self.by_client.iter().map(|(id, it)| (*id, (Group::Working, *it))).collect();
        for (client, bytes) in subscribers {
            let holding = all.remove(&client).map_or_else(Holding::default, |(_, holding)| holding);
            all.insert(client, (Group::Subscribed, Holding { bytes: holding.bytes + bytes, ..holding }));
        }
        let rank = |(client, (group, Holding { bytes, idle_since }))| {
            let idle = idle_since.map_or(Duration::ZERO, |since| now.since(since));
            let group = if idle >= ReplyRoom::STALLED_AFTER { Group::Stalled } else { group };
            (group, bytes as u128 * idle.max(PAUSE_MIN).as_millis(), client, bytes)
        };
        let mut all: Vec<_> = all.into_iter().map(rank).collect();
        all.sort_unstable();
        let sum = |least| all.iter().filter(|it| it.0 >= least).map(|it| it.3).sum::<usize>();
        let (mut left, mut limited, mut chosen) = (sum(Group::Working), sum(Group::Subscribed), Vec::new());
        while let Some((.., client, bytes)) = all.pop_if(|_| limited > bytes_max || left / 2 > bytes_max) {
            (left, limited) = (left - bytes, limited.saturating_sub(bytes));
            self.set(client, Holding::default());
            self.chosen.insert(client);
            chosen.push((client, bytes));
        }
        chosen
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Mono = Mono(3_600_000_000_000);

    fn working(bytes: usize) -> Holding {
        Holding { bytes, idle_since: None }
    }

    fn idle(bytes: usize, ms: u64) -> Holding {
        Holding { bytes, idle_since: Some(Mono(NOW.0 - ms * 1_000_000)) }
    }

    /// The clients in the order in which they are closed.
    fn order(holdings: &[Holding]) -> Vec<u64> {
        let mut memory = ClientMemory::default();
        (1..).zip(holdings).for_each(|(client, holding)| memory.set(client, *holding));
        memory.choose(NOW, std::iter::empty(), 0).into_iter().map(|(client, _)| client).collect()
    }

    #[test]
    fn clients_without_progress_are_closed_before_a_larger_one_that_works() {
        assert_eq!(order(&[working(8_000), idle(16, 1_000), idle(1_000, 200)]), [2, 3, 1]);
    }

    #[test]
    fn a_short_pause_does_not_put_a_small_client_before_a_large_one() {
        assert_eq!(order(&[idle(16, 50), working(8_000), idle(4_000, 5)]), [2, 3, 1]);
    }

    #[test]
    fn the_largest_are_chosen_with_their_messages_and_only_once() {
        let mut memory = ClientMemory::default();
        for (client, bytes) in [(1, 50), (2, 40), (3, 10)] {
            memory.set(client, working(bytes));
        }
        assert_eq!(memory.choose(NOW, [(3, 60), (4, 5)].into_iter(), 50), [(3, 70)]);
        assert_eq!(memory.choose(NOW, std::iter::empty(), 40), [(1, 50)]);
        memory.set(1, working(80));
        assert_eq!(memory.bytes(), 40);
        assert_eq!(memory.choose(NOW, [(4, 5)].into_iter(), 50), []);
    }

    #[test]
    fn many_small_subscribers_are_closed_before_their_publisher() {
        let mut memory = ClientMemory::default();
        memory.set(0, working(500));
        let chosen = memory.choose(NOW, (1..=110).map(|client| (client, 10)), 1_000);
        assert_eq!(chosen, (101..=110).rev().map(|client| (client, 10)).collect::<Vec<_>>());
    }
}
