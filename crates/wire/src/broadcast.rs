//! Requests that one node makes of all nodes on behalf of a Redis client. Nothing of them is stored, and none is sent twice.

use bytes::Bytes;
use quorate_types::KeyspaceId;
use serde::{Deserialize, Serialize};

/// A request that every node applies once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Broadcast {
    /// A request for the subscribers of the Redis listeners that serve this keyspace.
    Channels(KeyspaceId, ChannelRequest),
    /// Adds this source to the cache of scripts.
    LoadScript(Bytes),
    /// Empties the cache of scripts.
    FlushScripts,
    /// Lists the Redis clients, each as a line of `CLIENT LIST`. Needs [`PROTOCOL_CLIENT_LISTS`](crate::internal::PROTOCOL_CLIENT_LISTS).
    ListClients {
        /// If given: only those that have subscriptions, or only those that have none.
        subscribers: Option<bool>,
        /// If given: only those with these ids.
        ids: Option<Vec<u64>>,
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
    /// The result of `Publish` or `Count`. Numbers that are missing at the end are 0.
    pub counts: Vec<u64>,
    /// The result of `List`.
    pub names: Vec<Bytes>,
    /// Whether names were left out because there are too many.
    pub is_truncated: bool,
}

impl Broadcast {
    /// `clients_listed_max`: the bytes of one node's reply to [`Broadcast::ListClients`], which must fit into a frame.
    pub const CLIENTS_BYTES_MAX: usize = 8 << 20;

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
