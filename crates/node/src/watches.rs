//! The watches that this shard serves: their requests, timers and limits, and the routing of their messages.
//!
//! The protocol itself is [`Watch`]. A watch lives on one shard, asks every shard of every replica, and has each key read by
//! the local shard that owns it.
//!
//! Invariants:
//! - each request gets one answer, at the latest after its wait, and at once when its watch ends or the node drains;
//! - a watch is polled only if something has happened to it, so idle ones cost nothing in a tick.

mod reads;
mod served;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_coordinator::{HoldersCache, Origin, Watch, WatchContext, WatchEffect, WatchReadResult};
use quorate_types::{KeyspaceId, Limit, Mono, NodeId, PartitionId, Refusal, SessionId};
use quorate_wire::{
    ChangesAsk, ChangesReply, PeerMessage, ResponseBody, WatchFilter, WatchRequest, WatchStart,
};

use self::reads::Reads;
use self::served::{Served, respond};
use crate::checks::check_key;
use crate::context::Context;
use crate::cross_shard::{CrossShardMessage, ReadTicket, Recipient, WatchMessage};
use crate::replica::LocalReplica;
use crate::replica::streams::Requester;
use crate::requests::Requests;

/// The longest time that a request waits at a replica.
const REPLICA_WAIT_MAX: Duration = Duration::from_secs(5);

/// The watches that a shard serves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct WatchLoad {
    /// The watches of one key.
    pub keys: usize,
    /// The watches of a prefix.
    pub prefixes: usize,
    /// The memory of their filters, keys, reads and events.
    pub bytes: usize,
}

impl WatchLoad {
    fn count_of(&mut self, filter: &WatchFilter) -> &mut usize {
        match filter {
            WatchFilter::Key(_) => &mut self.keys,
            WatchFilter::Prefix(_) => &mut self.prefixes,
        }
    }
}

/// What the watches of a shard share.
#[derive(Debug, Default)]
struct Shared {
    load: WatchLoad,
    /// The part of the load that the watched keys and prefixes themselves take.
    filter_bytes: usize,
    holders: HoldersCache,
    effects: Vec<WatchEffect>,
    /// The messages that wait for each shard of this node, which may be this one.
    outbox: BTreeMap<usize, Vec<WatchMessage>>,
}

impl Shared {
    /// The memory that each watch may use now. Half of `watches_bytes_max` goes to those that need it first, and the other half
    /// is divided equally, so that stuck watchers leave some for the others.
    fn bytes_max(&self, cx: &Context) -> usize {
        let limits = &cx.config.watches;
        let (WatchLoad { keys, prefixes, bytes }, half) = (self.load, limits.watches_bytes_max / 2);
        let share = half.saturating_sub(bytes).max(half / (keys + prefixes).max(1));
        share.min(limits.watch_bytes_max).min(limits.watches_bytes_max.saturating_sub(bytes))
    }

    /// Makes one call for the watch with this number and keyspace, and sends what it asks for.
    fn call<T>(
        &mut self,
        cx: &mut Context,
        replica: &LocalReplica,
        watch: u32,
        keyspace: KeyspaceId,
        call: impl FnOnce(&mut WatchContext) -> T,
    ) -> T {
        let (config, mut effects) = (cx.config, std::mem::take(&mut self.effects));
        let result = call(&mut WatchContext {
            now: cx.now,
            node: config.node,
            topology: cx.topology.current(),
            live: &*cx.peers,
            shards_of: &|node| {
                if node == config.node { config.shards as u16 } else { cx.peers.links().shards_of(node) }
            },
            mark: replica.store().truncation(keyspace),
            bytes_max: self.bytes_max(cx),
            bytes_assured: config.watches.watches_bytes_max / 2 / self.load.prefixes.max(1),
            wait: (config.repair.purge_delay / 4).clamp(Duration::from_millis(100), REPLICA_WAIT_MAX),
            purge_delay: config.repair.purge_delay,
            holders: &mut self.holders,
            out: &mut effects,
        });
        for effect in effects.drain(..) {
            match effect {
                WatchEffect::Ask { to, partition, stream, ask } => {
                    self.ask(cx, to, partition, u64::from(watch) << 32 | u64::from(stream), ask);
                }
                WatchEffect::Read(number, read) => {
                    let owner = read.token.partition().shard(config.shards);
                    self.send(owner, WatchMessage::Read(ReadTicket { watch, number }, read));
                }
            }
        }
        self.effects = effects;
        result
    }

    fn ask(&mut self, cx: &mut Context, to: NodeId, partition: PartitionId, stream: u64, ask: ChangesAsk) {
        if to == cx.config.node {
            self.send(partition.shard(cx.config.shards), WatchMessage::Changes(stream, ask));
        } else if let Some(link) = cx.peers.links().link_to(to, partition) {
            cx.out.sends.push((link, PeerMessage::Changes { stream, ask }));
        } else if let ChangesAsk::Next(request) = ask {
            let reply =
                ChangesReply { stream, sequence: request.sequence, result: Err(Refusal::Unreachable) };
            self.send(cx.config.shard, WatchMessage::Changed(Box::new(reply)));
        }
    }

    fn send(&mut self, shard: usize, message: WatchMessage) {
        self.outbox.entry(shard).or_default().push(message);
    }
}

/// The watches of a shard, and the reads that it makes for those of any shard.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    /// By a number that is new whenever a watch begins, so that answers for its predecessor find nothing.
    served: BTreeMap<u32, Box<Served>>,
    last_number: u32,
    /// With the keyspace, because the permission of a request is checked for that.
    by_id: BTreeMap<(KeyspaceId, u64), u32>,
    by_session: BTreeSet<(SessionId, u32)>,
    timers: BTreeSet<(Mono, u32)>,
    to_poll: BTreeSet<u32>,
    has_cluster_changed: bool,
    reads: Reads,
    shared: Shared,
}

impl Watches {
    pub(crate) fn on_request(
        &mut self,
        cx: &mut Context,
        replica: &LocalReplica,
        origin: Origin,
        request: &WatchRequest,
    ) {
        let known = self
            .by_id
            .get(&(request.query.keyspace, request.id))
            .and_then(|number| self.served.get_key_value(number));
        let number = match known {
            Some((_, served)) if served.is_waiting_with(origin) => {
                return cx.report.drop_duplicate(origin, cx.out);
            }
            // Its client has given up on it, and has sent a later one.
            Some((_, served)) if request.sequence <= served.sequence() => Err(Refusal::DeadlinePassed),
            Some((number, served)) if served.is_continued_by(request) => Ok(*number),
            Some((&number, _)) => {
                self.end(cx, replica, number, Refusal::DeadlinePassed);
                self.begin(cx, replica, request)
            }
            None => self.begin(cx, replica, request),
        };
        let number = match number {
            Ok(number) => number,
            Err(why) => return respond(cx, origin, ResponseBody::refused(why)),
        };
        let served = self.served.get_mut(&number).expect("it was found or added above");
        self.by_session.remove(&(served.session(), number));
        self.by_session.insert((origin.session, number));
        served.on_request(cx.now.mono, origin, request);
        self.to_poll.insert(number);
    }

    fn begin(
        &mut self,
        cx: &mut Context,
        replica: &LocalReplica,
        request: &WatchRequest,
    ) -> Result<u32, Refusal> {
        let (WatchRequest { id, query, start, .. }, limits) = (request, &cx.config.watches);
        // A node with an empty disk takes its cluster for a new one until it hears from it. That must not end a running watch.
        let may_be_outdated =
            !cx.topology.current().is_founded() && matches!(start, WatchStart::Cursor(_) | WatchStart::Reset);
        cx.peers
            .check_founded(cx.topology.current(), "watches")
            .map_err(|why| if may_be_outdated { Refusal::CatchingUp } else { why })?;
        // Until then this node may not know its cluster's lineage, and would take a valid cursor for that of another cluster.
        if !(cx.topology.active().is_disk_verified && cx.topology.active().is_disk_registered) {
            return Err(Refusal::CatchingUp);
        }
        if cx.topology.is_cache(query.keyspace) {
            let what = "watching a cache, because evictions are not reported key by key".to_owned();
            return Err(Refusal::Unsupported { what });
        }
        match &query.filter {
            WatchFilter::Key(_) if self.shared.load.keys >= limits.watch_keys_max => {
                cx.counters.hits.add(Limit::WatchKeys);
                return Err(Refusal::overloaded(Limit::WatchKeys));
            }
            WatchFilter::Prefix(_) if self.shared.load.prefixes >= limits.watch_prefixes_max => {
                cx.counters.hits.add(Limit::WatchPrefixes);
                return Err(Refusal::overloaded(Limit::WatchPrefixes));
            }
            filter if self.shared.filter_bytes + filter.bytes().len() > limits.watches_bytes_max / 2 => {
                cx.counters.hits.add(Limit::WatchesBytes);
                return Err(Refusal::overloaded(Limit::WatchesBytes));
            }
            WatchFilter::Prefix(prefix) if prefix.is_empty() => {}
            filter => check_key(filter.bytes().len())?,
        }
        let number = loop {
            self.last_number = self.last_number.wrapping_add(1);
            if !self.served.contains_key(&self.last_number) {
                break self.last_number;
            }
        };
        let watch = self
            .shared
            .call(cx, replica, number, query.keyspace, |cx| Watch::new(cx, query.clone(), start))?;
        *self.shared.load.count_of(&query.filter) += 1;
        self.shared.filter_bytes += query.filter.bytes().len();
        self.served.insert(number, Box::new(Served::new(*id, watch)));
        self.by_id.insert((query.keyspace, *id), number);
        Ok(number)
    }

    /// Forgets a watch, and refuses its waiting request with `why`.
    fn end(&mut self, cx: &mut Context, replica: &LocalReplica, number: u32, why: Refusal) {
        self.call(cx, replica, number, |watch, cx| watch.close(cx));
        let Some(served) = self.served.remove(&number) else { return };
        self.by_id.remove(&(served.watch.query().keyspace, served.id));
        self.by_session.remove(&(served.session(), number));
        self.timers.remove(&(served.timer, number));
        *self.shared.load.count_of(&served.watch.query().filter) -= 1;
        self.shared.filter_bytes -= served.watch.query().filter.bytes().len();
        self.shared.load.bytes =
            self.shared.load.bytes.checked_sub(served.bytes).expect("each watch is counted");
        assert!(self.by_id.len() == self.served.len(), "a watch has no id, or two");
        served.refuse(cx, why);
    }

    pub(crate) fn on_unwatch(
        &mut self,
        cx: &mut Context,
        replica: &LocalReplica,
        origin: Origin,
        id: (KeyspaceId, u64),
    ) {
        if let Some(&number) = self.by_id.get(&id) {
            self.end(cx, replica, number, Refusal::DeadlinePassed);
        }
        respond(cx, origin, ResponseBody::Watched(Box::default()));
    }

    pub(crate) fn on_session_closed(&mut self, cx: &mut Context, replica: &LocalReplica, session: SessionId) {
        while let Some(&(_, number)) = self.by_session.range((session, 0)..=(session, u32::MAX)).next() {
            self.end(cx, replica, number, Refusal::DeadlinePassed);
        }
    }

    pub(crate) fn on_drain(&mut self, cx: &mut Context, replica: &LocalReplica) {
        for number in self.numbers() {
            self.end(cx, replica, number, Refusal::ShuttingDown);
        }
    }

    /// Answers all waiting requests now.
    pub(crate) fn answer_all(&mut self, cx: &mut Context) {
        for (number, served) in &mut self.served {
            served.answer(cx);
            self.to_poll.insert(*number);
        }
    }

    /// The topology, a link or the liveness of a node has changed.
    pub(crate) fn on_cluster_changed(&mut self) {
        self.has_cluster_changed = !self.served.is_empty();
    }

    pub(crate) fn on_link_lost(&mut self, cx: &mut Context, replica: &LocalReplica, node: NodeId) {
        for number in self.numbers() {
            self.call(cx, replica, number, |watch, cx| watch.on_link_lost(cx, node));
        }
    }

    /// A replica has answered a watch of this shard.
    pub(crate) fn on_reply(&mut self, cx: &mut Context, replica: &LocalReplica, reply: &ChangesReply) {
        let (number, stream, page) =
            ((reply.stream >> 32) as u32, reply.stream as u32, reply.result.as_ref());
        self.call(cx, replica, number, |watch, cx| watch.on_reply(cx, stream, reply.sequence, page));
    }

    /// The local replica has answered a watch of `shard`.
    pub(crate) fn on_local_reply(&mut self, shard: usize, reply: Box<ChangesReply>) {
        self.shared.send(shard, WatchMessage::Changed(reply));
    }

    /// The coordinator has ended the read with this number.
    pub(crate) fn on_read(&mut self, number: u64, result: &WatchReadResult) {
        self.reads.finish(number, result, |shard, message| self.shared.send(shard, message));
    }

    /// Handles the messages of a shard of this node.
    pub(crate) fn on_messages(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        from: usize,
        messages: Vec<WatchMessage>,
    ) {
        for message in messages {
            match message {
                WatchMessage::Changes(stream, ask) => {
                    replica.streams.on_ask(cx, Requester::Shard(from), stream, ask);
                }
                WatchMessage::Changed(reply) => self.on_reply(cx, replica, &reply),
                WatchMessage::Read(ticket, read) => self.reads.queue(from, ticket, read),
                WatchMessage::Result { ticket: ReadTicket { watch, number }, key, result, digest } => {
                    self.call(cx, replica, watch, |watch, cx| watch.on_read(cx, number, key, result, digest));
                }
            }
        }
    }

    /// Lets the watches proceed to which something has happened, and starts their reads.
    pub(crate) fn poll(&mut self, cx: &mut Context, replica: &mut LocalReplica, requests: &mut Requests) {
        if std::mem::take(&mut self.has_cluster_changed) {
            for number in self.numbers() {
                if let Some(Err(why)) = self.call(cx, replica, number, Watch::on_cluster_changed) {
                    self.end(cx, replica, number, why);
                }
            }
        }
        self.deliver_here(cx, replica);
        self.to_poll.extend(self.timers.range(..=(cx.now.mono, u32::MAX)).map(|(_, number)| number));
        while let Some(number) = self.to_poll.pop_first() {
            if let Err(why) = self.poll_one(cx, replica, number) {
                self.end(cx, replica, number, why);
            }
        }
        self.deliver_here(cx, replica);
        self.reads.start(cx, replica, requests, |shard, message| self.shared.send(shard, message));
        let from = cx.config.shard;
        for (to, messages) in self.shared.outbox.extract_if(.., |to, _| *to != from) {
            cx.out.cross_shard.push((Recipient::Shard(to), CrossShardMessage::Watches(messages)));
        }
    }

    fn deliver_here(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        if let Some(messages) = self.shared.outbox.remove(&cx.config.shard) {
            self.on_messages(cx, replica, cx.config.shard, messages);
        }
    }

    fn poll_one(&mut self, cx: &mut Context, replica: &LocalReplica, number: u32) -> Result<(), Refusal> {
        let Some(served) = self.served.get_mut(&number) else { return Ok(()) };
        if served.is_abandoned(cx.now.mono) {
            cx.counters.watches_expired += 1;
            return Err(Refusal::DeadlinePassed);
        }
        let keyspace = served.watch.query().keyspace;
        // A response makes room for further reads.
        loop {
            let demand = served.demand();
            self.shared.call(cx, replica, number, keyspace, |cx| served.watch.poll(cx, demand))?;
            if !served.is_answer_due(cx.now.mono) {
                break;
            }
            served.answer(cx);
        }
        served.count_limits(cx, self.shared.bytes_max(cx));
        let (bytes, timer) = (served.watch.bytes(), served.next_timer());
        self.shared.load.bytes = self.shared.load.bytes + bytes - std::mem::replace(&mut served.bytes, bytes);
        self.timers.remove(&(std::mem::replace(&mut served.timer, timer), number));
        self.timers.insert((timer, number));
        // A waiting request may read one value beyond the limits, because it takes that value away at once. If it has not
        // done so, the watch is forgotten, and its watcher continues from its cursor.
        let limit = cx.config.watches.watches_bytes_max;
        if self.shared.load.bytes > limit && served.has_missed_events() && bytes > limit / self.by_id.len() {
            cx.counters.hits.add(Limit::WatchesBytes);
            return Err(Refusal::overloaded(Limit::WatchesBytes));
        }
        Ok(())
    }

    /// Calls a watch if it still exists, and has it polled.
    fn call<T>(
        &mut self,
        cx: &mut Context,
        replica: &LocalReplica,
        number: u32,
        call: impl FnOnce(&mut Watch, &mut WatchContext) -> T,
    ) -> Option<T> {
        let watch = &mut self.served.get_mut(&number)?.watch;
        self.to_poll.insert(number);
        Some(self.shared.call(cx, replica, number, watch.query().keyspace, |cx| call(watch, cx)))
    }

    fn numbers(&self) -> Vec<u32> {
        self.served.keys().copied().collect()
    }

    /// When [`Self::poll`] has something to do.
    #[inline]
    pub(crate) fn next_timer(&self) -> Option<Mono> {
        if self.has_cluster_changed
            || !self.to_poll.is_empty()
            || !self.shared.outbox.is_empty()
            || self.reads.can_start()
        {
            return Some(Mono(0));
        }
        self.timers.first().map(|(at, _)| *at)
    }

    pub(crate) fn load(&self) -> WatchLoad {
        self.shared.load
    }
}
