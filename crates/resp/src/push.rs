//! What a subscriber receives: arrays in RESP2, and pushes in RESP3.

use bytes::Bytes;
use quorate_wire::ChannelKind;

use crate::encode::Writer;

/// A message or a confirmation for a subscriber.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Push {
    /// A published message.
    Message {
        /// The kind of the subscription.
        kind: ChannelKind,
        /// The pattern that matched, if the subscription has one.
        pattern: Option<Bytes>,
        /// The channel.
        channel: Bytes,
        /// The message.
        message: Bytes,
    },
    /// The client has subscribed to this name, and now has that many subscriptions.
    Subscribed(ChannelKind, Bytes, usize),
    /// The client has unsubscribed from this name, or had nothing to unsubscribe from.
    Unsubscribed(ChannelKind, Option<Bytes>, usize),
}

impl Push {
    /// The memory that it takes in a queue.
    pub(crate) fn bytes(&self) -> usize {
        let Push::Message { pattern, channel, message, .. } = self else { return size_of::<Push>() };
        size_of::<Push>() + pattern.as_ref().map_or(0, Bytes::len) + channel.len() + message.len()
    }

    pub(crate) fn write(&self, w: &mut Writer<'_>) {
        let (word, name, count) = match self {
            Push::Message { kind, pattern, channel, message } => {
                w.push(3 + usize::from(pattern.is_some()));
                w.bulk(["message", "pmessage", "smessage"][*kind as usize].as_bytes());
                return pattern.iter().chain([channel, message]).for_each(|part| w.bulk(part));
            }
            Push::Subscribed(kind, name, count) => {
                (["subscribe", "psubscribe", "ssubscribe"][*kind as usize], Some(&name[..]), count)
            }
            Push::Unsubscribed(kind, name, count) => {
                (["unsubscribe", "punsubscribe", "sunsubscribe"][*kind as usize], name.as_deref(), count)
            }
        };
        w.push(3);
        w.bulk(word.as_bytes());
        w.bulk_or_null(name);
        w.count(*count as u64);
    }
}
