//! Reports changed keys to the nodes that serve watches.
//!
//! The first request of a stream is answered by a [pass] over the store. From then on the shard collects the matching keys in a
//! [set](key_sets), and the next request waits until the set has one. The set is only a shortcut: if it grows too large, or the
//! watcher stops asking, it is dropped and the next request makes a pass over the store again.
//!
//! Invariants:
//! - requests are answered only at the end of a tick, after the store's journal was read, so a set has every change up to the
//!   position of the answer;
//! - a set is used only if it has been collecting since the first page of the previous pass, for the same partitions;
//! - a shard that is loading or catching up gives out no position, because it could not report all keys before it.

mod filter_index;
mod holdings;
mod key_sets;
mod pass;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_store::Store;
use quorate_types::intent::is_decision_key;
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{BucketId, KeyspaceId, Limit, Mono, Refusal, Timestamp, mutant};
use quorate_wire::{
    ChangedKeys, ChangesAsk, ChangesReply, ChangesRequest, NextPage, PeerMessage, Position, Since,
    WatchFilter,
};

use self::holdings::Holdings;
use self::key_sets::KeySets;
use self::pass::{Pass, is_own};
use crate::config::ShardConfig;
use crate::context::Context;
use crate::event::LinkId;
use crate::outcome::Outcome;

/// A stream without a request is forgotten after this time, and no request waits longer.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// The memory of a stream without its filter and its set, approximately.
const STREAM_BYTES: usize = 768;
/// The buckets and records that the passes of one tick examine, approximately.
const TICK_WORK: usize = 8_192;
/// The most streams whose timers one tick handles. A new epoch makes all of them due at once.
const TICK_STREAMS: usize = 1_024;
/// When many passes wait, their pages get smaller so that each has its turn within about this many ticks and does not time out.
const TURN_TICKS: usize = 256;

/// The shard that serves a watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Requester {
    /// The one at the other end of an inbound link.
    Link(LinkId),
    /// One of this node.
    Shard(usize),
}

type StreamId = (Requester, u64);

/// How a pass over the store finds the keys with its prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Search {
    /// In the ordered index, unless there is none or they are too many.
    Index,
    /// In all buckets. The later pages of such a pass don't try the index again.
    Buckets,
}

#[derive(Debug)]
struct Stream {
    /// The last request.
    request: ChangesRequest,
    is_answered: bool,
    /// Whether the topology or a truncation has changed since the last pass began. The next one does not wait then.
    is_outdated: bool,
    /// When the request is answered, or else when the stream is forgotten.
    due: Mono,
    /// The position of the first page of the last pass.
    position: Option<Position>,
    /// Where that pass continues.
    next: Option<NextPage>,
    /// Whether the current pass may take its keys from the set.
    may_use_set: bool,
    search: Search,
    /// Until its position has reached this checkpoint, each new checkpoint ends the wait of its request.
    wanted_checkpoint: u64,
}

impl Stream {
    fn new(request: ChangesRequest) -> Stream {
        Stream {
            request,
            is_answered: false,
            is_outdated: false,
            due: Mono(0),
            position: None,
            next: None,
            may_use_set: false,
            search: Search::Index,
            wanted_checkpoint: 0,
        }
    }

    /// Whether `request` continues exactly where the last answer ended.
    fn is_continued_by(&self, request: &ChangesRequest) -> bool {
        let last = &self.request;
        let since = if self.next.is_some() { Some(last.since) } else { self.position.map(Since::Position) };
        self.is_answered
            && last.sequence + 1 == request.sequence
            && (last.keyspace, &last.filter) == (request.keyspace, &request.filter)
            && (since, &self.next) == (Some(request.since), &request.page)
    }
}

/// The request, the set and the index each keep the filter.
fn stream_bytes(request: &ChangesRequest) -> usize {
    STREAM_BYTES + 3 * request.filter.bytes().len()
}

/// The streams that ask this shard for changed keys.
#[derive(Debug, Default)]
pub(crate) struct Streams {
    by_id: BTreeMap<StreamId, Stream>,
    /// The sum of [`stream_bytes`].
    bytes: usize,
    /// Each stream is either here or in `passes`, under its time.
    timers: BTreeSet<(Mono, StreamId)>,
    /// The requests that are due and need a pass over many buckets.
    passes: BTreeSet<(Mono, StreamId)>,
    /// The requests that are answered at the next checkpoint, so that their watcher's cursor gets past its last events.
    awaiting_checkpoint: BTreeSet<StreamId>,
    published: u64,
    sets: KeySets<StreamId>,
    /// For each keyspace that was watched since the start.
    holdings: BTreeMap<KeyspaceId, Holdings>,
    /// The shard vouches for nothing after an earlier checkpoint: an unsynced log may have lost changes that it had reported.
    /// Even an idle node reaches this checkpoint, because each start logs a clock ceiling.
    horizon: u64,
}

impl Streams {
    pub(super) fn new(config: &ShardConfig, store: &Store) -> Streams {
        let is_new = store.published_checkpoint() == 0 && store.newest() == Timestamp(0);
        let horizon = if config.syncs_every_write || is_new { 0 } else { store.open_checkpoint() };
        Streams { horizon, ..Streams::default() }
    }

    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    /// The memory of the streams and their sets, approximately.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes + self.sets.bytes()
    }

    pub(super) fn next_timer(&self) -> Option<Mono> {
        self.passes.first().or(self.timers.first()).map(|(due, _)| *due)
    }

    pub(crate) fn on_ask(&mut self, cx: &mut Context, from: Requester, stream: u64, ask: ChangesAsk) {
        match ask {
            ChangesAsk::Next(request) => self.on_request(cx, (from, stream), *request),
            ChangesAsk::Hurry => self.wake(cx.now.mono, (from, stream)),
            ChangesAsk::Close => self.close((from, stream)),
        }
    }

    pub(crate) fn on_link_down(&mut self, link: LinkId) {
        let from = Requester::Link(link);
        while let Some((&id, _)) = self.by_id.range((from, 0)..=(from, u64::MAX)).next() {
            self.close(id);
        }
    }

    pub(super) fn on_new_epoch(&mut self, cx: &Context) {
        self.holdings.retain(|&keyspace, holdings| {
            let placement = cx.topology.current().keyspace(keyspace);
            if placement.is_none_or(|placement| holdings.update(cx, placement)) {
                self.sets.close_all_of(keyspace);
            }
            placement.is_some()
        });
        self.wake_all(cx.now.mono);
    }

    /// Has the current or next request of each stream answered without waiting.
    pub(super) fn wake_all(&mut self, now: Mono) {
        self.by_id.values_mut().for_each(|stream| stream.is_outdated = true);
        for id in self.by_id.keys().copied().collect::<Vec<_>>() {
            self.wake(now, id);
        }
    }

    /// Collects the keys that changed in this tick, and answers the requests that are due.
    #[inline]
    pub(super) fn poll(&mut self, cx: &mut Context, store: &mut Store) {
        if !self.by_id.is_empty() {
            store.note_watch();
            self.wake_changed(cx, store);
            self.answer_due(cx, store);
        }
        if self.sets.is_empty() {
            *store.journal_mut() = None;
        } else {
            store.journal_mut().get_or_insert_default();
        }
    }

    fn on_request(&mut self, cx: &mut Context, id: StreamId, request: ChangesRequest) {
        let mut due = cx.now.mono;
        match self.by_id.get_mut(&id) {
            Some(stream) if request.sequence <= stream.request.sequence => return,
            Some(stream) if stream.is_continued_by(&request) => {
                let checkpoint = stream.position.map_or(0, |position| position.checkpoint);
                let is_behind = checkpoint < stream.wanted_checkpoint;
                let has_news = stream.is_outdated || (is_behind && checkpoint < self.published);
                if request.page.is_none() && self.sets.is_unchanged(id) && !has_news {
                    due = due + IDLE_MAX.min(Duration::from_millis(request.wait_ms.into()));
                    self.awaiting_checkpoint.extend(is_behind.then_some(id));
                }
                stream.may_use_set |= request.page.is_none();
                (stream.request, stream.is_answered) = (request, false);
            }
            _ => {
                self.close(id);
                if self.bytes + stream_bytes(&request) > cx.config.watches.watch_streams_bytes_max {
                    cx.counters.hits.add(Limit::WatchStreamsBytes);
                    return reply(
                        cx,
                        id,
                        request.sequence,
                        Err(Refusal::overloaded(Limit::WatchStreamsBytes)),
                    );
                }
                self.bytes += stream_bytes(&request);
                self.by_id.insert(id, Stream::new(request));
            }
        }
        self.schedule(id, due);
    }

    fn wake_changed(&mut self, cx: &mut Context, store: &mut Store) {
        let mut woken = Vec::new();
        if let Some(journal) = store.journal_mut() {
            woken = self.sets.collect(journal, &cx.config.watches, cx.counters);
        }
        if self.published != store.published_checkpoint() {
            self.published = store.published_checkpoint();
            woken.extend(std::mem::take(&mut self.awaiting_checkpoint));
        }
        for id in woken {
            self.wake(cx.now.mono, id);
        }
    }

    /// Answers the requests that are due. Passes beyond [`TICK_WORK`] wait for the next tick, so that they do not hold up writes.
    fn answer_due(&mut self, cx: &mut Context, store: &Store) {
        for _ in 0..TICK_STREAMS {
            let Some(&(due, id)) = self.timers.first().filter(|(due, _)| *due <= cx.now.mono) else { break };
            self.timers.pop_first();
            let Stream { request, is_answered, may_use_set, .. } = &self.by_id[&id];
            if *is_answered {
                self.close(id);
            } else if matches!(request.filter, WatchFilter::Key(_))
                || (*may_use_set && self.sets.contains(id))
            {
                self.answer(cx, store, id);
            } else {
                self.passes.insert((due, id));
            }
        }
        let mut work = 0;
        while work < TICK_WORK
            && let Some((_, id)) = self.passes.pop_first()
        {
            work += self.answer(cx, store, id);
        }
    }

    /// Returns how many buckets and records it has examined.
    fn answer(&mut self, cx: &mut Context, store: &Store, id: StreamId) -> usize {
        let sequence = self.by_id[&id].request.sequence;
        let (result, work) = match self.next_page(cx, store, id) {
            Ok((mut page, work)) => {
                if cx.topology.is_serial(self.by_id[&id].request.keyspace) {
                    page.keys.retain(|changed| !changed.key.starts_with(&RESERVED_KEY_PREFIX));
                } else {
                    page.keys.retain(|changed| !is_decision_key(&changed.key));
                }
                cx.counters.watch_keys_reported += page.keys.len() as u64;
                self.awaiting_checkpoint.remove(&id);
                self.schedule(id, cx.now.mono + IDLE_MAX);
                (Ok(page), work)
            }
            Err(why) => {
                self.close(id);
                (Err(why), 0)
            }
        };
        reply(cx, id, sequence, result);
        work
    }

    fn next_page(
        &mut self,
        cx: &mut Context,
        store: &Store,
        id: StreamId,
    ) -> Result<(ChangedKeys, usize), Refusal> {
        let stream = self.by_id.get_mut(&id).expect("a stream has a timer only while it exists");
        let request = &stream.request;
        let position = current_position(cx, store, request)?;
        let placement = cx.topology.current().keyspace(request.keyspace).ok_or(Refusal::UnknownKeyspace)?;
        let holdings = self.holdings.entry(request.keyspace).or_insert_with(|| Holdings::new(cx, placement));
        let is_own = is_own(store, position, request.since);
        let pass = Pass { store, holdings, request, position, horizon: self.horizon, is_own };
        // A disk that goes back alone gets a new id. So the others have gone back too, and none of them may vouch instead.
        if pass.has_gone_back() {
            return Err(Refusal::CursorForeign);
        }
        stream.may_use_set &=
            self.sets.contains(id) && stream.position.is_some_and(|last| last.disk == position.disk);
        let (page, work) = if stream.may_use_set {
            (pass.page_of_set(&mut self.sets, id), 0)
        } else {
            let may_use_index = request.page.is_none() || stream.search == Search::Index;
            let (indexed, examined) = if may_use_index { pass.page_of_index(TICK_WORK) } else { (None, 0) };
            stream.search = if indexed.is_some() { Search::Index } else { Search::Buckets };
            let work_max = TICK_WORK.div_ceil(1 + self.passes.len() / TURN_TICKS);
            let (page, work) = indexed.map_or_else(|| pass.page_of_store(work_max), |page| (page, 0));
            (page, examined + work)
        };
        if request.page.is_none() {
            (stream.position, stream.is_outdated) = (Some(position), false);
            if !stream.may_use_set {
                cx.counters.watch_passes += 1;
                self.sets.open(id, request.keyspace, &request.filter);
            }
        }
        // For the watch of a key, a further answer would double the cost of an event only to save one repeat after a resumption.
        let saves_repeats = !page.keys.is_empty() && matches!(request.filter, WatchFilter::Prefix(_));
        if saves_repeats || !stream.may_use_set {
            stream.wanted_checkpoint = store.open_checkpoint();
        }
        (stream.next, stream.is_answered) = (page.next.clone(), true);
        Ok((page, work))
    }

    fn wake(&mut self, now: Mono, id: StreamId) {
        if self.by_id.get(&id).is_some_and(|stream| !stream.is_answered && stream.due > now) {
            self.schedule(id, now);
        }
    }

    fn schedule(&mut self, id: StreamId, due: Mono) {
        if let Some(stream) = self.by_id.get_mut(&id) {
            self.timers.remove(&(std::mem::replace(&mut stream.due, due), id));
            self.timers.insert((due, id));
        }
    }

    fn close(&mut self, id: StreamId) {
        let Some(stream) = self.by_id.remove(&id) else { return };
        self.bytes -= stream_bytes(&stream.request);
        self.timers.remove(&(stream.due, id));
        self.passes.remove(&(stream.due, id));
        self.awaiting_checkpoint.remove(&id);
        self.sets.close(id);
    }
}

/// The position of the shard, if it can report all changes that `request` asks for.
fn current_position(cx: &Context, store: &Store, request: &ChangesRequest) -> Result<Position, Refusal> {
    let (topology, active) = (cx.topology, cx.topology.active());
    let is_complete = match &request.filter {
        WatchFilter::Key(key) => topology.is_complete(BucketId {
            keyspace: request.keyspace,
            partition: topology.checked_key(key)?.partition(),
        }),
        WatchFilter::Prefix(_) => {
            let is_known = active.is_disk_verified && active.is_disk_registered;
            let has_caught_up = || {
                topology.incomplete_partitions().next().is_none()
                    && topology.outdated_buckets().all(|bucket| bucket.keyspace != request.keyspace)
            };
            is_known && (topology.are_all_readable() || has_caught_up())
        }
    };
    if store.is_loading() || !is_complete {
        return Err(Refusal::CatchingUp);
    }
    let mut disk = active.topology.disk_of(cx.config.node).map_or(0, |disk| disk.0 as u64);
    let mut checkpoint = store.published_checkpoint();
    mutant!(watches::DiskIgnored => disk = 0);
    mutant!(watches::CursorIsTimestamp => checkpoint = checkpoint.max(store.newest_of(request.keyspace).0));
    Ok(Position { disk: disk ^ u64::from(store.start_id()), checkpoint, epoch: active.topology.epoch() })
}

fn reply(cx: &mut Context, (to, stream): StreamId, sequence: u64, result: Result<ChangedKeys, Refusal>) {
    let reply = Box::new(ChangesReply { stream, sequence, result });
    match to {
        Requester::Link(link) => cx.out.sends.push((link, PeerMessage::Changed(reply))),
        Requester::Shard(shard) => cx.emit(Outcome::Changed(shard, reply)),
    }
}

#[cfg(test)]
mod tests;
