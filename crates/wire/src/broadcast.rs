//! Requests that one node makes of all nodes on behalf of a Redis client. Nothing of them is stored, and none is sent twice.

use bytes::Bytes;
use quorate_types::{KeyspaceId, PARTITIONS};
use serde::{Deserialize, Serialize};

use crate::PROTOCOL_MIN;

/// The first protocol in which a node counts the keys of its peers.
const PROTOCOL_KEY_COUNTS: u16 = 12;

/// A request that every node applies once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Broadcast {
    /// A request for the subscribers of the Redis listeners that serve this keyspace.
    Channels(KeyspaceId, ChannelRequest),
    /// Adds this source to the cache of scripts.
    LoadScript(Bytes),
    /// Empties the cache of scripts.
    FlushScripts,
    /// Lists the Redis clients, each as a line of `CLIENT LIST`.
    ListClients {
        /// If given: only those that have subscriptions, or only those that have none.
        subscribers: Option<bool>,
        /// If given: only those with these ids.
        ids: Option<Vec<u64>>,
    },
    /// Counts the copies that a node has. The reply has the [`KeyCounts`](crate::KeyCounts) of each keyspace. Needs protocol 12.
    CountKeys {
        /// The keyspaces.
        keyspaces: Vec<KeyspaceId>,
        /// Whether all nodes are asked, and not only the nearest ones that have every partition between them.
        asks_all: bool,
    },
}

/// What the name of a subscription means. Each kind has names of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChannelKind {
    /// A channel of `SUBSCRIBE` and `PUBLISH`.
    Plain,
    /// A pattern of `PSUBSCRIBE`, which matches plain channels.
    Pattern,
    /// A channel of `SSUBSCRIBE` and `SPUBLISH`.
    Sharded,
}

/// A message for subscribers, or a question about them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChannelRequest {
    /// Delivers a message. The reply has the number of deliveries.
    Publish {
        /// The kind of the channel.
        kind: ChannelKind,
        /// Its name.
        channel: Bytes,
        /// The message.
        message: Bytes,
    },
    /// Counts the subscribers of each of these names.
    Count(ChannelKind, Vec<Bytes>),
    /// Lists the names that have subscribers and match this pattern.
    List(ChannelKind, Bytes),
}

impl ChannelRequest {
    /// `channel_bytes_max`: the longest name of a channel or pattern.
    pub const NAME_BYTES_MAX: usize = 1024;
}

/// The answer of one node to a [`Broadcast`], or of several together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BroadcastReply {
    /// The result of `Publish`, `Count` or `CountKeys`. Numbers that are missing at the end are 0.
    pub counts: Vec<u64>,
    /// The result of `List`.
    pub names: Vec<Bytes>,
    /// Whether names were left out because there are too many.
    pub is_truncated: bool,
}

impl Broadcast {
    /// `clients_listed_max`: the bytes of one node's reply to [`Broadcast::ListClients`], which must fit into a frame.
    pub const CLIENTS_BYTES_MAX: usize = 8 << 20;

    /// The oldest protocol that has it.
    pub fn protocol_min(&self) -> u16 {
        match self {
            Broadcast::CountKeys { .. } => PROTOCOL_KEY_COUNTS,
            Broadcast::Channels(..)
            | Broadcast::LoadScript(_)
            | Broadcast::FlushScripts
            | Broadcast::ListClients { .. } => PROTOCOL_MIN,
        }
    }

    /// An estimate of the memory that it takes.
    pub fn bytes(&self) -> usize {
        let content = match self {
            Broadcast::Channels(_, ChannelRequest::Publish { channel, message, .. }) => {
                channel.len() + message.len()
            }
            Broadcast::Channels(_, ChannelRequest::Count(_, names)) => {
                names.iter().map(|name| size_of::<Bytes>() + name.len()).sum()
            }
            Broadcast::Channels(_, ChannelRequest::List(_, text)) | Broadcast::LoadScript(text) => text.len(),
            Broadcast::FlushScripts => 0,
            Broadcast::ListClients { ids, .. } => size_of_val(ids.as_deref().unwrap_or_default()),
            Broadcast::CountKeys { keyspaces, .. } => size_of_val(&keyspaces[..]),
        };
        size_of::<Broadcast>() + content
    }
}

impl BroadcastReply {
    /// Adds the answer of another node. The names are then sorted and unique.
    pub fn merge(&mut self, other: BroadcastReply) {
        self.counts.resize(self.counts.len().max(other.counts.len()), 0);
        for (sum, count) in self.counts.iter_mut().zip(other.counts) {
            *sum = sum.saturating_add(count);
        }
        self.names.extend(other.names);
        self.names.sort();
        self.names.dedup();
        self.is_truncated |= other.is_truncated;
    }
}

/// The copies of one keyspace on some nodes, added up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyCounts {
    /// The timestamp of the last truncation. All these copies have applied it.
    pub truncated: u64,
    /// The nodes of which all copies are included.
    pub nodes: u64,
    /// The copies of partitions.
    pub partitions: u64,
    /// The clients' keys that are neither deleted nor expired.
    pub keys: u64,
    /// Those of them that have an expiry.
    pub expiring: u64,
    /// The size of all records.
    pub bytes: u64,
}

impl KeyCounts {
    /// The counts in a reply to [`Broadcast::CountKeys`], in the order of its keyspaces.
    pub fn all(reply: &BroadcastReply) -> Vec<KeyCounts> {
        let rows = reply.counts.as_chunks().0.iter();
        rows.map(|&[truncated, nodes, partitions, keys, expiring, bytes]| KeyCounts {
            truncated,
            nodes,
            partitions,
            keys,
            expiring,
            bytes,
        })
        .collect()
    }

    /// The reply that has these `counts`.
    pub fn reply(counts: impl Iterator<Item = KeyCounts>) -> BroadcastReply {
        let numbers =
            counts.flat_map(|it| [it.truncated, it.nodes, it.partitions, it.keys, it.expiring, it.bytes]);
        BroadcastReply { counts: numbers.collect(), ..BroadcastReply::default() }
    }

    /// Adds the reply `other` to `sum`. Copies that have missed a truncation are left out, because they still count what it has deleted.
    pub fn merge(sum: &mut BroadcastReply, other: &BroadcastReply) {
        let mut sums = KeyCounts::all(sum);
        let others = KeyCounts::all(other);
        sums.resize(sums.len().max(others.len()), KeyCounts::default());
        for (sum, other) in sums.iter_mut().zip(others) {
            if other.truncated > sum.truncated {
                *sum = other;
            } else if other.truncated == sum.truncated {
                sum.nodes = sum.nodes.saturating_add(other.nodes);
                sum.partitions = sum.partitions.saturating_add(other.partitions);
                sum.keys = sum.keys.saturating_add(other.keys);
                sum.expiring = sum.expiring.saturating_add(other.expiring);
                sum.bytes = sum.bytes.saturating_add(other.bytes);
            }
        }
        *sum = KeyCounts::reply(sums.into_iter());
    }

    /// The counts of one whole copy. They are exact if these include each partition equally often, and its copies agree.
    #[must_use]
    pub fn of_one_copy(self) -> KeyCounts {
        let partitions = PARTITIONS as u64;
        let [keys, expiring, bytes] = [self.keys, self.expiring, self.bytes].map(|sum| {
            sum.saturating_mul(partitions)
                .saturating_add(self.partitions / 2)
                .checked_div(self.partitions)
                .unwrap_or(0)
        });
        KeyCounts { partitions, keys, expiring, bytes, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_add_up_to_one_copy_without_those_from_before_a_truncation() {
        let mut sum = BroadcastReply::default();
        for (truncated, partitions, keys) in [(0, 3_000, 900), (7, 5_000, 11), (0, 3_000, 900), (7, 3_192, 9)]
        {
            let counts = KeyCounts { truncated, nodes: 1, partitions, keys, ..KeyCounts::default() };
            KeyCounts::merge(&mut sum, &KeyCounts::reply([counts].into_iter()));
        }
        let expected =
            KeyCounts { truncated: 7, nodes: 2, partitions: 4_096, keys: 10, expiring: 0, bytes: 0 };
        assert_eq!(KeyCounts::all(&sum)[0].of_one_copy(), expected);
    }
}
