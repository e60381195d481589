//! A watch together with the request of its watcher.

use std::time::Duration;

use quorate_coordinator::{Demand, Origin, Watch};
use quorate_types::{Limit, Mono, Refusal, SessionId};
use quorate_wire::{Response, ResponseBody, WatchEvent, WatchRequest};

use crate::context::Context;

/// The longest wait of a request, so that a watcher which has vanished is noticed.
const WAIT_MAX: Duration = Duration::from_mins(1);
/// A request that has waited for this long is answered for a new cursor alone.
const CURSOR_DELAY: Duration = Duration::from_millis(250);
/// A watcher gets one more `watch_idle` to work through this many events. A slow one would otherwise never finish a listing.
const EVENTS_PER_IDLE: u32 = 30;

#[derive(Debug)]
pub(super) struct Served {
    pub(super) id: u64,
    pub(super) watch: Watch,
    /// The time and the memory with which it is entered in the shard's timers and load.
    pub(super) timer: Mono,
    pub(super) bytes: usize,
    /// The sequence number and the session of the last request.
    sequence: u64,
    session: SessionId,
    /// That request and its arrival, until it is answered.
    waiting: Option<(Origin, Mono)>,
    /// When the waiting request is answered at the latest. If there is none, when the watch counts as abandoned.
    deadline: Mono,
    /// The events that the watcher may still be working on. Clients read ahead, so earlier responses count in part.
    recent_events: u32,
    was_last_empty: bool,
    was_held_back: bool,
}

impl Served {
    pub(super) fn new(id: u64, watch: Watch) -> Served {
        let (timer, deadline, session) = (Mono(0), Mono(0), SessionId::NONE);
        Served {
            id,
            watch,
            timer,
            bytes: 0,
            sequence: 0,
            session,
            waiting: None,
            deadline,
            recent_events: 0,
            was_last_empty: false,
            was_held_back: false,
        }
    }

    pub(super) fn sequence(&self) -> u64 {
        self.sequence
    }

    pub(super) fn session(&self) -> SessionId {
        self.session
    }

    pub(super) fn is_waiting_with(&self, origin: Origin) -> bool {
        self.waiting
            .is_some_and(|(own, _)| (own.connection, own.number) == (origin.connection, origin.number))
    }

    /// Whether the watcher has received every response so far. The query is compared because the permission was checked for it.
    pub(super) fn is_continued_by(&self, request: &WatchRequest) -> bool {
        self.waiting.is_none()
            && self.sequence.checked_add(1) == Some(request.sequence)
            && *self.watch.query() == request.query
    }

    pub(super) fn on_request(&mut self, now: Mono, origin: Origin, request: &WatchRequest) {
        assert!(self.waiting.is_none(), "a request of a watcher replaces one that has no answer");
        (self.sequence, self.session, self.waiting) = (request.sequence, origin.session, Some((origin, now)));
        self.deadline = now + Duration::from_millis(request.wait_ms.into()).min(WAIT_MAX);
    }

    pub(super) fn demand(&self) -> Demand {
        if self.waiting.is_some() { Demand::Waiting } else { Demand::Absent }
    }

    pub(super) fn is_abandoned(&self, now: Mono) -> bool {
        self.waiting.is_none() && self.deadline <= now
    }

    /// Whether it has events that came too late for the request that had waited for them.
    pub(super) fn has_missed_events(&self) -> bool {
        self.waiting.is_none() && self.was_last_empty && self.watch.has_events()
    }

    pub(super) fn is_answer_due(&self, now: Mono) -> bool {
        self.waiting.is_some() && (self.watch.has_events() || self.own_timer() <= now)
    }

    fn own_timer(&self) -> Mono {
        match self.waiting {
            Some((_, since)) if self.watch.has_new_cursor() => self.deadline.min(since + CURSOR_DELAY),
            _ => self.deadline,
        }
    }

    pub(super) fn next_timer(&self) -> Mono {
        self.watch.next_timer().map_or(self.own_timer(), |at| at.min(self.own_timer()))
    }

    /// Answers the waiting request, if there is one.
    pub(super) fn answer(&mut self, cx: &mut Context) {
        let Some((origin, _)) = self.waiting.take() else { return };
        let watched = self.watch.take_response();
        self.recent_events = self.recent_events / 2 + watched.events.len() as u32;
        self.was_last_empty = watched.events.is_empty();
        self.deadline =
            cx.now.mono + cx.config.watches.watch_idle * (1 + self.recent_events / EVENTS_PER_IDLE);
        for event in &watched.events {
            match event {
                WatchEvent::Put { .. } | WatchEvent::Delete { .. } => cx.counters.watch_events += 1,
                WatchEvent::Reset(_) => cx.counters.watch_resets += 1,
                WatchEvent::Stalled => cx.counters.watch_stalls += 1,
                WatchEvent::Synced => {}
            }
        }
        respond(cx, origin, ResponseBody::Watched(Box::new(watched)));
    }

    /// Refuses the waiting request, if there is one.
    pub(super) fn refuse(&self, cx: &mut Context, why: Refusal) {
        if let Some((origin, _)) = self.waiting {
            respond(cx, origin, ResponseBody::refused(why));
        }
    }

    /// Counts the limit that has just made the watch wait for its watcher.
    pub(super) fn count_limits(&mut self, cx: &mut Context, bytes_max: usize) {
        let is_held_back = self.watch.is_held_back();
        if std::mem::replace(&mut self.was_held_back, is_held_back) || !is_held_back {
            return;
        }
        if bytes_max < cx.config.watches.watch_bytes_max {
            cx.counters.hits.add(Limit::WatchesBytes);
        } else {
            cx.counters.hits.add(Limit::WatchBytes);
        }
    }
}

pub(super) fn respond(cx: &mut Context, origin: Origin, body: ResponseBody) {
    cx.report.send_response(origin, Response { number: origin.number, body, receipt: None }, cx.out);
}
