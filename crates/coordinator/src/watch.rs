//! Serves one watch: asks the replicas which keys have changed, reads those keys, and makes events and cursors of the results.
//!
//! ```text
//! sources ── reports ──► keys ── reads at a majority ──► events ──► the watcher
//!    └────── positions, once their reports are events ──► cursor
//! ```
//!
//! Invariants:
//! - the cursor has a node's position only when every key that the node reported up to there has been read together with that
//!   node, and all gaps in its reports are closed;
//! - there is no cursor before the first `Synced` of a listing;
//! - each stage stops when the next one is full. So a slow watcher only makes the watch stop asking.
//!
//! docs/internals/adr/0025-a-watch-follows-state.md has the reasons.

pub(crate) mod context;
mod cursor;
mod events;
mod handovers;
pub(crate) mod holders;
mod keys;
mod moment;
mod partitions;
mod repeats;
mod source;
mod sources;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{Mono, NodeId, Refusal, Token, mutant};
use quorate_wire::{
    ChangedKey, ChangedKeys, ResetReason, WatchEvent, WatchFilter, WatchQuery, WatchStart, Watched,
};

use self::context::{WatchContext, WatchEffect};
use self::cursor::{Basis, Cursor};
use self::events::{Events, RESPONSE_BYTES_MAX, event_of};
use self::keys::{Keys, Report};
use self::partitions::{Partitions, Scope};
use self::sources::{Opening, Room, Sources};
use crate::answer::WatchReadResult;
use crate::read::watched::WatchRead;

/// How long a key waits for the reports of a majority. An earlier read would repair replicas that are about to get the write.
const REPORTS_SPREAD_WITHIN: Duration = Duration::from_millis(25);
/// How long replicas may be missing before the watcher gets `Stalled`.
const STALLED_AFTER: Duration = Duration::from_secs(2);
/// No further key is read while this many events wait, so that even a slow watcher soon gets through a response.
const EVENTS_AHEAD_MAX: usize = 1_024;
/// The watch ends when this many listings in a row were outdated at their end.
const OUTDATED_LISTINGS_MAX: u8 = 3;

/// What the watcher knows about the completeness of its events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    CatchingUp,
    Stalled,
    /// It gets `Synced` when the current batch of keys is delivered.
    Syncing,
    Synced,
}

/// Whether a request of the watcher waits for events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Demand {
    /// One does, so the watch makes progress even without spare memory.
    Waiting,
    /// None does.
    Absent,
}

/// One watch on the node that serves it. After any of the `on_` methods, call [`Watch::poll`].
#[derive(Debug)]
pub struct Watch {
    query: WatchQuery,
    basis: Basis,
    sources: Sources,
    keys: Keys,
    events: Events,
    /// It holds after all of `events`.
    cursor: Option<String>,
    is_cursor_new: bool,
    status: Status,
    /// When the watcher gets `Stalled`, unless the replicas are back by then.
    stalls_at: Option<Mono>,
    outdated_listings: u8,
    reads: u64,
}

impl Watch {
    /// Begins a watch. It is refused if the keyspace does not exist, or the cursor is damaged or that of other keys.
    pub fn new(cx: &mut WatchContext, query: WatchQuery, start: &WatchStart) -> Result<Watch, Refusal> {
        let scope = match &query.filter {
            WatchFilter::Key(key) => Scope::One(cx.topology.ring().token(key).partition()),
            WatchFilter::Prefix(_) => Scope::All,
        };
        let empty = Cursor { basis: Basis::new(cx.topology, cx.node, None), positions: BTreeMap::new() };
        let (opening, Cursor { mut basis, positions }) = match start {
            WatchStart::Listing | WatchStart::Reset => (Opening::Listing, empty),
            WatchStart::Now => (Opening::Now, empty),
            WatchStart::Cursor(text) => (Opening::Resumption, Cursor::decode(text, &query)?),
        };
        basis.follow_rename(cx.topology, cx.node, positions.keys().copied());
        let mut watch = Watch {
            query,
            basis,
            sources: Sources::new(scope, opening, &positions),
            keys: Keys::default(),
            events: Events::default(),
            cursor: None,
            is_cursor_new: false,
            status: Status::CatchingUp,
            stalls_at: None,
            outdated_listings: 0,
            reads: 0,
        };
        if *start == WatchStart::Reset {
            watch.events.push(WatchEvent::Reset(ResetReason::Interrupted));
        }
        watch.follow_cluster(cx).map(|()| watch)
    }

    /// What it delivers.
    pub fn query(&self) -> &WatchQuery {
        &self.query
    }

    /// The topology, a link or the liveness of a node has changed. The watch ends if its keyspace was dropped, or its node removed.
    pub fn on_cluster_changed(&mut self, cx: &mut WatchContext) -> Result<(), Refusal> {
        self.basis.follow_rename(cx.topology, cx.node, [cx.node].into_iter());
        self.follow_cluster(cx)
    }

    fn follow_cluster(&mut self, cx: &mut WatchContext) -> Result<(), Refusal> {
        let keyspace = cx.topology.keyspace(self.query.keyspace).ok_or(Refusal::UnknownKeyspace)?;
        if cx.topology.is_lost(cx.node) {
            return Err(Refusal::ShuttingDown);
        }
        let holders = cx.holders.of(cx.topology, keyspace, self.sources.scope(), cx.node);
        self.sources.follow_cluster(cx, holders);
        self.follow_basis(cx, Basis::new(cx.topology, cx.node, cx.mark.max(keyspace.entry.cleared)));
        Ok(())
    }

    /// Requests to `node` may have been lost.
    pub fn on_link_lost(&mut self, cx: &mut WatchContext, node: NodeId) {
        self.sources.on_link_lost(cx, node);
    }

    /// A replica has answered a [`WatchEffect::Ask`]. A request that could not be sent counts as refused.
    pub fn on_reply(
        &mut self,
        cx: &mut WatchContext,
        stream: u32,
        sequence: u64,
        result: Result<&ChangedKeys, &Refusal>,
    ) {
        if result == Err(&Refusal::CursorForeign) && self.sources.awaited(stream, sequence).is_some() {
            return self.reset(cx, ResetReason::ClusterChanged);
        }
        let page = result.ok();
        let Some(((node, listed), page)) = self.sources.on_reply(cx, stream, sequence, page).zip(page) else {
            return;
        };
        for changed in &page.keys {
            self.on_report(cx, node, changed, &listed);
        }
        self.follow_basis(cx, self.basis.with_mark(page.mark));
    }

    fn on_report(&mut self, cx: &WatchContext, node: NodeId, changed: &ChangedKey, listed: &Partitions) {
        let ChangedKey { ref key, digest, value_bytes } = *changed;
        let key = (cx.topology.ring().token(key), key.clone());
        if self.events.is_repeat(key.0, digest) && !self.keys.is_reading(&key) {
            return;
        }
        let is_change =
            listed.is_empty() || listed.and(&self.sources.scope().set_of([&key.0.partition()])).is_empty();
        let reporters = self.keys.add(&key, Report { node, digest, value_bytes, is_change });
        mutant!(watches::ReadBeforeAllListed if self.sources.opening().is_some() => return self.keys.release(key));
        match self.sources.opening() {
            Some(_) => {}
            None if reporters >= self.sources.majority() => self.keys.release(key),
            None => self.keys.release_at(key, cx.now.mono + REPORTS_SPREAD_WITHIN),
        }
    }

    /// A [`WatchEffect::Read`] has ended. `digest` is what a replica reports for the record of the result.
    pub fn on_read(
        &mut self,
        cx: &mut WatchContext,
        number: u64,
        key: (Token, Bytes),
        result: WatchReadResult,
        digest: u64,
    ) {
        let Some(mut reported) = self.keys.end_read(&key, number) else { return };
        let mut is_complete = result.is_confirmed;
        for node in reported.reporters().filter(|node| result.missed.contains(node)).collect::<Vec<_>>() {
            if cx.is_alive(node) && !reported.is_failing() {
                is_complete = false;
            } else {
                reported.forget(node);
                self.sources.rewind(cx, node);
            }
        }
        if !is_complete {
            return self.keys.retry(cx.now.mono, key, reported);
        }
        let is_only_listed = !reported.has_change && !self.keys.has_waiting_change(&key);
        self.keys.finish(&key, &reported, digest);
        if is_only_listed || self.events.is_repeat(key.0, digest) {
            return;
        }
        self.events.remember(key.0, digest);
        match event_of(key.1, result.record, self.basis.mark, cx.now.wall_ms) {
            WatchEvent::Delete { .. } if self.sources.opening() == Some(Opening::Listing) => {}
            WatchEvent::Put { key, mut record } if !self.query.wants_values => {
                record.value = Some(Bytes::new());
                self.events.push(WatchEvent::Put { key, record });
            }
            event => self.events.push(event),
        }
    }

    /// Does all that is possible now. After a refusal the watch must be closed.
    pub fn poll(&mut self, cx: &mut WatchContext, demand: Demand) -> Result<(), Refusal> {
        if self.sources.check(cx).reset_at.is_some_and(|at| at <= cx.now.mono) {
            self.outdated_listings =
                if self.sources.has_only_listed() { self.outdated_listings + 1 } else { 0 };
            self.reset(cx, ResetReason::CursorTooOld);
        }
        // The watcher has no key yet, so it need not learn that the opening begins again.
        if let Some(opening) = self.sources.delayed_opening() {
            self.sources.restart(cx, opening);
            self.keys = Keys::default();
        }
        self.forget_lost_truncation(cx);
        if self.outdated_listings == OUTDATED_LISTINGS_MAX {
            // Only a waiting request can take the refusal to the watcher.
            return if demand == Demand::Waiting { Err(Refusal::ListingTooSlow) } else { Ok(()) };
        }
        if let Some((start, end)) = self.sources.advance_frontier() {
            self.keys.release_range(start, end);
        }
        self.keys.release_due(cx.now.mono);
        self.start_reads(cx, demand);
        if !self.keys.is_busy() {
            self.sources.on_keys_read();
        }
        self.update_status(cx);
        self.events.trim_digests(cx.bytes_max / 4);
        let room = match demand {
            _ if self.keys.key_bytes() < cx.bytes_max / 4 => Room::Ample,
            Demand::Waiting if !self.keys.is_busy() => Room::Scarce,
            _ => Room::None,
        };
        self.sources.ask(cx, &self.query, room);
        Ok(())
    }

    fn start_reads(&mut self, cx: &mut WatchContext, demand: Demand) {
        // One response must be able to take all events, because only then does it get the cursor.
        let spare = (cx.bytes_max.min(RESPONSE_BYTES_MAX) / 2).saturating_sub(self.events.queued_bytes());
        while self.events.len() < EVENTS_AHEAD_MAX {
            let is_only = demand == Demand::Waiting && self.events.is_empty() && self.keys.read_bytes() == 0;
            let room = if is_only { usize::MAX } else { spare };
            let Some(((token, key), reporters)) = self.keys.begin_read(self.reads, room) else { return };
            let read = WatchRead {
                keyspace: self.query.keyspace,
                token,
                key,
                reporters,
                epoch: self.sources.epoch(),
            };
            cx.out.push(WatchEffect::Read(self.reads, read));
            self.reads += 1;
        }
    }

    /// Makes `Stalled`, `Synced` and the cursor.
    fn update_status(&mut self, cx: &mut WatchContext) {
        let is_healthy = self.sources.check(cx).has_majority && !self.keys.is_failing();
        let may_stall = !is_healthy && self.status != Status::Stalled;
        self.stalls_at = may_stall.then(|| self.stalls_at.unwrap_or(cx.now.mono + STALLED_AFTER));
        if self.stalls_at.take_if(|at| *at <= cx.now.mono).is_some() {
            self.status = Status::Stalled;
            self.events.push(WatchEvent::Stalled);
        }
        if self.sources.opening().is_some() || !self.finish_batch(cx) {
            return;
        }
        self.keys.end_batch();
        self.sources.end_batch();
        if is_healthy && self.status != Status::Synced {
            self.status = Status::Syncing;
        }
        self.finish_batch(cx);
    }

    /// Advances the cursor if the keys of the last batch have their events. Returns whether they have.
    fn finish_batch(&mut self, cx: &mut WatchContext) -> bool {
        let mut is_finished = self.keys.is_batch_finished();
        mutant!(watches::PositionBeforeEvents => is_finished = true);
        if !is_finished {
            return false;
        }
        let has_cursor = self.cursor.is_some() || self.sources.is_resumed();
        let has_advanced = self.sources.on_batch_delivered(cx) && has_cursor;
        if has_advanced || self.status == Status::Syncing {
            let cursor =
                Some(Cursor { basis: self.basis, positions: self.sources.positions() }.encode(&self.query));
            self.is_cursor_new |= cursor != self.cursor;
            self.cursor = cursor;
        }
        if self.status == Status::Syncing {
            self.status = Status::Synced;
            self.events.push(WatchEvent::Synced);
        }
        true
    }

    fn follow_basis(&mut self, cx: &mut WatchContext, current: Basis) {
        match self.basis.follow(current) {
            Some(ResetReason::Truncated) if self.sources.is_at_start() => {}
            Some(reason) => self.reset(cx, reason),
            None => {}
        }
    }

    /// A truncation is lost if all nodes that have it fail before it spreads. Reads then find the older keys again, so the watch
    /// must list them too.
    fn forget_lost_truncation(&mut self, cx: &mut WatchContext) {
        if self.basis.mark <= cx.mark || !self.sources.lack_truncation(cx, self.basis.mark) {
            return;
        }
        let cleared = cx.topology.keyspace(self.query.keyspace).and_then(|keyspace| keyspace.entry.cleared);
        if cleared < self.basis.mark {
            self.basis.mark = cx.mark.max(cleared);
            self.reset(cx, ResetReason::Truncated);
        }
    }

    fn reset(&mut self, cx: &mut WatchContext, reason: ResetReason) {
        self.sources.restart(cx, Opening::Listing);
        (self.keys, self.events) = (Keys::default(), Events::default());
        (self.cursor, self.is_cursor_new) = (None, false);
        (self.status, self.stalls_at) = (Status::CatchingUp, None);
        self.events.push(WatchEvent::Reset(reason));
    }

    /// Whether a response would have events.
    pub fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    /// Whether the cursor has advanced since the last response.
    pub fn has_new_cursor(&self) -> bool {
        self.is_cursor_new
    }

    /// Removes the next response, which may be empty.
    pub fn take_response(&mut self) -> Watched {
        let events = self.events.take();
        self.is_cursor_new &= self.has_events();
        Watched { events, cursor: self.cursor.clone().filter(|_| !self.has_events()) }
    }

    /// When [`Watch::poll`] is due if nothing else happens.
    pub fn next_timer(&self) -> Option<Mono> {
        [self.sources.next_timer(), self.keys.next_timer(), self.stalls_at].into_iter().flatten().min()
    }

    /// The memory of its filter, keys, reads and events.
    pub fn bytes(&self) -> usize {
        self.query.filter.bytes().len()
            + self.keys.key_bytes()
            + self.sources.reserved_bytes()
            + self.keys.read_bytes()
            + self.events.queued_bytes()
            + self.events.digest_bytes()
    }

    /// Whether changed keys are not read for lack of memory. That is normal during a listing, which does not count.
    pub fn is_held_back(&self) -> bool {
        self.sources.opening().is_none() && self.keys.has_ready() && self.keys.read_bytes() == 0
    }

    /// Tells the replicas that the watch has ended.
    pub fn close(&self, cx: &mut WatchContext) {
        self.sources.close(cx);
    }
}
