//! The memory that each Redis client holds, and which clients to close when all together hold too much.
//!
//! Invariant: a client that was chosen counts as holding nothing from then on. Otherwise more would be closed while its shard
//! has not got to it yet.

use std::collections::{BTreeMap, BTreeSet};

/// The bytes of the commands and replies of each connection.
#[derive(Debug, Default)]
pub(crate) struct ClientMemory {
    by_client: BTreeMap<u64, usize>,
    bytes: usize,
    chosen: BTreeSet<u64>,
}

impl ClientMemory {
    /// The bytes of all connections.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn bytes_of(&self, client: u64) -> usize {
        self.by_client.get(&client).copied().unwrap_or(0)
    }

    pub(crate) fn set(&mut self, client: u64, bytes: usize) {
        self.bytes -= self.by_client.remove(&client).unwrap_or(0);
        if bytes > 0 && !self.chosen.contains(&client) {
            self.by_client.insert(client, bytes);
            self.bytes += bytes;
        }
    }

    /// The connection is closed.
    pub(crate) fn remove(&mut self, client: u64) {
        self.set(client, 0);
        self.chosen.remove(&client);
    }

    /// Chooses the largest clients, until the others hold at most `bytes_max`. `subscribers` are further bytes of some clients.
    /// Returns the chosen ones, each with its bytes. O(n log n).
    pub(crate) fn choose_largest(
        &mut self,
        subscribers: impl Iterator<Item = (u64, usize)>,
        bytes_max: usize,
    ) -> Vec<(u64, usize)> {
        let mut all = self.by_client.clone();
        for (client, bytes) in subscribers {
            *all.entry(client).or_default() += bytes;
        }
        let mut left: usize = all.values().sum();
        let mut all: Vec<(u64, usize)> = all.into_iter().collect();
        all.sort_unstable_by_key(|(_, bytes)| *bytes);
        let mut chosen = Vec::new();
        while let Some((client, bytes)) = all.pop_if(|_| left > bytes_max) {
            left -= bytes;
            self.set(client, 0);
            self.chosen.insert(client);
            chosen.push((client, bytes));
        }
        chosen
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_are_chosen_with_their_messages_and_only_once() {
        let mut memory = ClientMemory::default();
        for (client, bytes) in [(1, 50), (2, 40), (3, 10)] {
            memory.set(client, bytes);
        }
        assert_eq!(memory.choose_largest([(3, 60), (4, 5)].into_iter(), 50), [(3, 70), (1, 50)]);
        memory.set(1, 80);
        assert_eq!(memory.bytes(), 40);
        assert_eq!(memory.choose_largest([(4, 5)].into_iter(), 50), []);
    }
}
