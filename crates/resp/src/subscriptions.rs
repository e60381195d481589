//! The subscriptions of all Redis clients of one node, and the messages that wait for each of them.
//!
//! Other nodes know nothing of them, because every message goes to every node. So a subscription is in force in the whole
//! cluster as soon as it is recorded here.
//!
//! Invariants:
//! - a confirmation follows all messages that were published before it, so none arrives after an `UNSUBSCRIBE` is confirmed;
//! - a subscriber misses no message in silence: if its queue overflows or its pattern is too slow, it gets no further one and
//!   must be closed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use quorate_commands::glob;
use quorate_types::Limit;
use quorate_wire::{BroadcastReply, ChannelKind, ChannelRequest};

use crate::push::Push;

/// `subscriptions_max`: the subscriptions of a node to plain channels, and those to sharded channels.
pub(crate) const CHANNELS_MAX: usize = 1_000_000;
/// The same for patterns, each of which is tried on every message.
pub(crate) const PATTERNS_MAX: usize = 10_000;
/// `channels_listed_max`: the names that a node lists or counts for one command. That many fit into a frame.
pub(crate) const CHANNELS_LISTED_MAX: usize = 10_000;
/// The bytes of its pattern that such a command compares at most.
const LISTING_STEPS_MAX: usize = 1 << 25;
/// The part of `match_steps_max` that all patterns share for a long channel. A published message can take about as many steps.
const EVENT_STEPS_MAX: usize = glob::STEPS_MAX / 4;

/// A command that changes the subscriptions of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SubscriptionChange {
    /// Subscribes to these names.
    Add(ChannelKind, Vec<Bytes>),
    /// Unsubscribes from these names, or from all of the kind if there are none.
    Remove(ChannelKind, Vec<Bytes>),
}

/// The result of a [`SubscriptionChange`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Confirmation {
    /// The messages that were waiting, and then a confirmation for each name.
    pub(crate) pushes: Vec<Push>,
    /// The number of its subscriptions of each kind.
    pub(crate) counts: [usize; 3],
}

/// The subscribers of a node, by the numbers of their connections.
#[derive(Debug, Default)]
pub struct Subscriptions {
    by_kind: [Index; 3],
    subscribers: BTreeMap<u64, Subscriber>,
    /// The sum of [`Subscriber::bytes`].
    bytes: usize,
}

/// The subscribers of each name of one kind.
#[derive(Debug, Default)]
struct Index {
    by_name: BTreeMap<Bytes, BTreeSet<u64>>,
    /// The sum of [`weight`] over all subscriptions.
    weight: usize,
    /// The sum of [`backtracking_bytes`] over all names.
    backtracking_bytes: usize,
}

#[derive(Debug, Default)]
struct Subscriber {
    names_by_kind: [BTreeSet<Bytes>; 3],
    /// The sum of [`subscription_bytes`] over all names.
    name_bytes: usize,
    queue: VecDeque<Push>,
    queued_bytes: usize,
    /// The limit because of which it has missed a message.
    exceeded: Option<Limit>,
}

impl Subscriptions {
    /// The number of channels or patterns of this `kind` that have subscribers.
    pub fn names(&self, kind: ChannelKind) -> usize {
        self.by_kind[kind as usize].by_name.len()
    }

    /// The memory of all subscriptions and waiting messages. A message counts for each subscriber, as each will copy it.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The part of [`Subscriptions::bytes`] of each subscriber.
    pub fn bytes_by_client(&self) -> impl Iterator<Item = (u64, usize)> {
        self.subscribers.iter().map(|(client, subscriber)| (*client, subscriber.bytes()))
    }

    /// The same of one client.
    pub fn bytes_of(&self, client: u64) -> usize {
        self.subscribers.get(&client).map_or(0, Subscriber::bytes)
    }

    /// Changes the subscriptions of `client`. Returns `None` and changes nothing above `subscriptions_max`.
    pub fn change(&mut self, client: u64, change: SubscriptionChange) -> Option<Confirmation> {
        if let SubscriptionChange::Add(kind, names) = &change
            && !self.by_kind[*kind as usize].has_room(*kind, names)
        {
            return None;
        }
        let subscriber = self.subscribers.entry(client).or_default();
        self.bytes -= subscriber.bytes();
        let mut pushes = subscriber.take(usize::MAX);
        match change {
            SubscriptionChange::Add(kind, names) => {
                for name in names {
                    if subscriber.names_by_kind[kind as usize].insert(name.clone()) {
                        subscriber.name_bytes += subscription_bytes(&name);
                    }
                    self.by_kind[kind as usize].add(&name, client);
                    pushes.push(Push::Subscribed(kind, name, subscriber.count(kind)));
                }
            }
            SubscriptionChange::Remove(kind, mut names) => {
                if names.is_empty() {
                    names.extend(subscriber.names_by_kind[kind as usize].iter().cloned());
                }
                if names.is_empty() {
                    pushes.push(Push::Unsubscribed(kind, None, subscriber.count(kind)));
                }
                for name in names {
                    if subscriber.names_by_kind[kind as usize].remove(&name) {
                        subscriber.name_bytes -= subscription_bytes(&name);
                    }
                    self.by_kind[kind as usize].remove(&name, client);
                    pushes.push(Push::Unsubscribed(kind, Some(name), subscriber.count(kind)));
                }
            }
        }
        self.bytes += subscriber.bytes();
        Some(Confirmation { pushes, counts: subscriber.names_by_kind.each_ref().map(BTreeSet::len) })
    }

    /// Forgets the subscriptions and messages of `client`.
    pub fn remove(&mut self, client: u64) {
        let Some(subscriber) = self.subscribers.remove(&client) else { return };
        self.bytes -= subscriber.bytes();
        for (index, names) in self.by_kind.iter_mut().zip(subscriber.names_by_kind) {
            for name in names {
                index.remove(&name, client);
            }
        }
    }

    /// Takes about `bytes` of the messages for `client`, and says whether more are left. Fails if a limit has made it
    /// miss one.
    pub fn take(&mut self, client: u64, bytes: usize) -> Result<(Vec<Push>, bool), Limit> {
        let Some(subscriber) = self.subscribers.get_mut(&client) else { return Ok((Vec::new(), false)) };
        if let Some(limit) = subscriber.exceeded {
            return Err(limit);
        }
        self.bytes -= subscriber.bytes();
        let taken = (subscriber.take(bytes), !subscriber.queue.is_empty());
        self.bytes += subscriber.bytes();
        Ok(taken)
    }

    /// Answers `request` for this node. Calls `wake` with each client that gets its first message or misses one.
    pub fn answer(
        &mut self,
        request: &ChannelRequest,
        queue_bytes_max: usize,
        mut wake: impl FnMut(u64),
    ) -> BroadcastReply {
        let mut reply = BroadcastReply::default();
        match request {
            ChannelRequest::Publish { kind, channel, message } => {
                let mut deliveries = 0;
                for (push, clients) in matching(&self.by_kind, *kind, channel, message) {
                    deliveries += clients.len() as u64;
                    for client in clients {
                        let Some(subscriber) = self.subscribers.get_mut(client) else { continue };
                        self.bytes -= subscriber.bytes();
                        let must_wake = match &push {
                            Some(push) => subscriber.enqueue(push, queue_bytes_max),
                            None => subscriber.give_up(Limit::MatchSteps),
                        };
                        if must_wake {
                            wake(*client);
                        }
                        self.bytes += subscriber.bytes();
                    }
                }
                reply.counts.push(deliveries);
            }
            ChannelRequest::Count(kind, names) => {
                let by_name = &self.by_kind[*kind as usize].by_name;
                reply
                    .counts
                    .extend(names.iter().map(|name| by_name.get(name).map_or(0, BTreeSet::len) as u64));
                // A script asks for the receivers of one channel, and those include the subscribers of patterns.
                if let [channel] = &names[..] {
                    let all =
                        matching(&self.by_kind, *kind, channel, b"").map(|(_, clients)| clients.len() as u64);
                    reply.counts.push(all.sum::<u64>() - reply.counts[0]);
                }
            }
            ChannelRequest::List(kind, pattern) => match self.by_kind[*kind as usize].list(pattern) {
                Some(names) => reply.names = names,
                None => reply.is_truncated = true,
            },
        }
        reply
    }
}

/// The subscribers of `channel` and of each pattern that matches it, with the message as they get it. Those of a pattern that is too
/// slow come without a message.
fn matching<'a>(
    by_kind: &'a [Index; 3],
    kind: ChannelKind,
    channel: &[u8],
    message: &[u8],
) -> impl Iterator<Item = (Option<Push>, &'a BTreeSet<u64>)> {
    let exact = by_kind[kind as usize].by_name.get(channel).map(|clients| (Some((kind, None)), clients));
    let all = &by_kind[ChannelKind::Pattern as usize].by_name;
    let patterns =
        all.iter().filter(move |_| kind == ChannelKind::Plain).filter_map(move |(pattern, clients)| {
            match matches_within_share(pattern, channel, all.len()) {
                Some(true) => Some((Some((ChannelKind::Pattern, Some(pattern.clone()))), clients)),
                Some(false) => None,
                None => Some((None, clients)),
            }
        });
    // All queues share one copy. A slice would keep the publisher's whole buffer alive.
    let mut copies = None;
    exact.into_iter().chain(patterns).map(move |(subscription, clients)| {
        let [channel, message] =
            copies.get_or_insert_with(|| [channel, message].map(Bytes::copy_from_slice)).clone();
        (subscription.map(|(kind, pattern)| Push::Message { kind, pattern, channel, message }), clients)
    })
}

/// Whether `channel` matches `pattern`, which is one of so many `patterns`, or `None` if that takes too long to find out.
///
/// `subscriptions_max` bounds the steps for a published channel, but that of a notification includes a key, and can be 32 times as
/// long. Each pattern then gets an equal share of the steps, so that a slow one takes nothing from the others.
fn matches_within_share(pattern: &[u8], channel: &[u8], patterns: usize) -> Option<bool> {
    let mut steps = if channel.len() > ChannelRequest::NAME_BYTES_MAX {
        pattern.len() + 1 + EVENT_STEPS_MAX / patterns
    } else {
        usize::MAX
    };
    glob::matches_within(pattern, channel, &mut steps)
}

/// How many subscriptions one to `name` counts as, for its memory.
fn weight(name: &[u8]) -> usize {
    1 + name.len() / 256
}

/// The memory of one subscription: its name, and about 256 bytes in the index and with its subscriber.
fn subscription_bytes(name: &[u8]) -> usize {
    256 + name.len()
}

/// The bytes of a pattern after its first star. Each of them may be compared with every byte of a channel.
fn backtracking_bytes(pattern: &[u8]) -> usize {
    pattern.iter().skip_while(|byte| **byte != b'*').skip(1).count()
}

impl Index {
    /// Whether subscriptions to `names` stay within `subscriptions_max`, which bounds memory and the time to match a message.
    fn has_room(&self, kind: ChannelKind, names: &[Bytes]) -> bool {
        let total = self.weight + names.iter().map(|name| weight(name)).sum::<usize>();
        if kind != ChannelKind::Pattern {
            return total <= CHANNELS_MAX;
        }
        let new = names.iter().filter(|name| !self.by_name.contains_key(*name));
        total + self.backtracking_bytes + new.map(|name| backtracking_bytes(name)).sum::<usize>()
            <= PATTERNS_MAX
    }

    fn add(&mut self, name: &Bytes, client: u64) {
        let clients = self.by_name.entry(name.clone()).or_default();
        if clients.is_empty() {
            self.backtracking_bytes += backtracking_bytes(name);
        }
        if clients.insert(client) {
            self.weight += weight(name);
        }
    }

    fn remove(&mut self, name: &[u8], client: u64) {
        let Some(clients) = self.by_name.get_mut(name) else { return };
        if clients.remove(&client) {
            self.weight -= weight(name);
        }
        if clients.is_empty() {
            self.by_name.remove(name);
            self.backtracking_bytes -= backtracking_bytes(name);
        }
    }

    /// The names that match `pattern`, or `None` above `channels_listed_max`.
    fn list(&self, pattern: &[u8]) -> Option<Vec<Bytes>> {
        let (mut names, mut steps) = (Vec::new(), LISTING_STEPS_MAX);
        for name in self.by_name.keys() {
            if glob::matches_within(pattern, name, &mut steps)? {
                names.push(name.clone());
            }
            if names.len() > CHANNELS_LISTED_MAX {
                return None;
            }
        }
        Some(names)
    }
}

impl Subscriber {
    fn bytes(&self) -> usize {
        self.name_bytes + self.queued_bytes
    }

    /// The number in a confirmation. Redis counts sharded channels apart from the others.
    fn count(&self, kind: ChannelKind) -> usize {
        let [plain, patterns, sharded] = &self.names_by_kind;
        if kind == ChannelKind::Sharded { sharded.len() } else { plain.len() + patterns.len() }
    }

    /// Returns whether its connection must be woken.
    fn enqueue(&mut self, push: &Push, queue_bytes_max: usize) -> bool {
        if self.queued_bytes > queue_bytes_max || self.exceeded.is_some() {
            return self.give_up(Limit::RespSubscriberBytes);
        }
        self.queued_bytes += push.bytes();
        self.queue.push_back(push.clone());
        self.queue.len() == 1
    }

    /// Drops its messages because of `limit`. Returns whether its connection must be woken.
    fn give_up(&mut self, limit: Limit) -> bool {
        let is_first = self.exceeded.is_none();
        (self.queue, self.queued_bytes, self.exceeded) = (VecDeque::new(), 0, self.exceeded.or(Some(limit)));
        is_first
    }

    fn take(&mut self, bytes: usize) -> Vec<Push> {
        let (mut taken, left) = (Vec::new(), self.queued_bytes.saturating_sub(bytes));
        while self.queued_bytes > left
            && let Some(push) = self.queue.pop_front()
        {
            self.queued_bytes -= push.bytes();
            taken.push(push);
        }
        self.queue.shrink_to(2 * self.queue.len() + 4);
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_channel_ends_only_the_subscribers_of_slow_patterns() {
        let (mut all, mut woken) = (Subscriptions::default(), Vec::new());
        let others = (0..1_000).map(|number| format!("other:{number}").into()).collect();
        let slow = format!("*{}b", "a".repeat(1_000));
        for (client, names) in (0..).zip([others, vec![slow.into()], vec!["a*".into(), "*a".into()]]) {
            all.change(client, SubscriptionChange::Add(ChannelKind::Pattern, names)).unwrap();
        }
        for (bytes, of_slow) in [(1_024, Ok(0)), (3_000, Err(Limit::MatchSteps))] {
            let (kind, channel) = (ChannelKind::Plain, "a".repeat(bytes).into());
            all.answer(&ChannelRequest::Publish { kind, channel, message: "set".into() }, 1 << 20, |id| {
                woken.push(id);
            });
            let taken = [0, 1, 2].map(|client| all.take(client, 1 << 20).map(|(pushes, _)| pushes.len()));
            assert_eq!(taken, [Ok(0), of_slow, Ok(2)]);
        }
        assert_eq!(woken, [2, 2, 1]);
    }
}
