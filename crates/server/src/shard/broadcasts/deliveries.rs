//! The published messages on one link, and what the answers to earlier ones have shown about the subscribers at its other end.
//!
//! They are recorded for all links, because a node's subscribers must be known at the moment at which it is found slow.

use std::collections::{BTreeSet, VecDeque};

use quorate_wire::{Broadcast, BroadcastReply, ChannelRequest};
use xxhash_rust::xxh3::xxh3_64;

/// A short hash of a channel, which bounds the memory for any number of them. Channels with the same one are taken for each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ChannelHash(u16);

impl ChannelHash {
    /// `None` unless `request` is a published message.
    pub(super) fn of(request: &Broadcast) -> Option<ChannelHash> {
        let Broadcast::Channels(_, ChannelRequest::Publish { channel, .. }) = request else { return None };
        Some(ChannelHash(xxh3_64(channel) as u16))
    }
}

#[derive(Debug, Default)]
pub(super) struct Deliveries {
    /// The id, channel and size of each message that is not answered, oldest first. The queue of the link bounds them.
    unanswered: VecDeque<(u64, ChannelHash, usize)>,
    unanswered_bytes: usize,
    /// The channels whose last message has reached a subscriber.
    subscribed: BTreeSet<ChannelHash>,
}

impl Deliveries {
    pub(super) fn on_sent(&mut self, id: u64, channel: ChannelHash, bytes: usize) {
        self.unanswered.push_back((id, channel, bytes));
        self.unanswered_bytes += bytes;
    }

    /// A link keeps the order, so earlier messages get no answer any more.
    pub(super) fn on_reply(&mut self, id: u64, reply: &BroadcastReply) {
        while let Some((sent, channel, bytes)) = self.unanswered.pop_front_if(|(sent, ..)| *sent <= id) {
            self.unanswered_bytes -= bytes;
            if sent == id && reply.counts.iter().any(|count| *count > 0) {
                self.subscribed.insert(channel);
            } else if sent == id {
                self.subscribed.remove(&channel);
            }
        }
    }

    pub(super) fn has_subscribers(&self, channel: ChannelHash) -> bool {
        self.subscribed.contains(&channel)
    }

    pub(super) fn unanswered_bytes(&self) -> usize {
        self.unanswered_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_channel_has_subscribers_while_its_last_answer_has_counted_some() {
        let (mut deliveries, [news, other]) = (Deliveries::default(), [1, 2].map(ChannelHash));
        for (id, channel) in [(1, other), (2, news), (4, news)] {
            deliveries.on_sent(id, channel, 10);
        }
        let mut after_reply = |id, count| {
            deliveries.on_reply(id, &BroadcastReply { counts: vec![count], ..BroadcastReply::default() });
            ([news, other].map(|channel| deliveries.has_subscribers(channel)), deliveries.unanswered_bytes())
        };
        assert_eq!(after_reply(2, 1), ([true, false], 10));
        assert_eq!(after_reply(3, 0), ([true, false], 10), "that is the answer to another kind of broadcast");
        assert_eq!(after_reply(4, 0), ([false, false], 0));
    }
}
