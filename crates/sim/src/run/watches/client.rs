//! The requests of one watcher. As a real client does, it uses the production [`Watcher`], and goes on to the next node of
//! its data centre when a request fails.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_types::{Mono, Refusal};
use quorate_wire::{
    FailedIn, Failure, RequestBody, ResetReason, ResponseBody, WatchEvent, WatchFilter, WatchQuery,
    WatchStart, Watcher,
};

use super::view::View;
use crate::cluster::node_id;
use crate::cluster::responses::ClientResponse;
use crate::observe::RunEvent;
use crate::plan::WatchSpec;
use crate::random::Streams;
use crate::run::context::{Context, Sender, Sent};
use crate::run::losses::Losses;

/// Each connection counts as a client of its own, with a number above this one.
const FIRST_CLIENT: u64 = 1 << 24;
/// How long a node may wait for an event.
const WAIT_MS: u32 = 1_000;
const TIMEOUT_MS: u32 = 2_000;
/// The time between a failure and the next request.
const RETRY_MS: u64 = 50;
/// The shortest time between an answer and the next request.
const ROUND_TRIP: Duration = Duration::from_micros(200);
/// How many answers may come before the first event after a restore.
const EMPTY_ANSWERS_MAX: usize = 30;

pub(super) struct Client {
    number: u64,
    watcher: Watcher,
    pub view: View,
    delay: Duration,
    by: usize,
    connection: Option<Connection>,
    /// The numbers of all unanswered requests, also those of closed connections.
    unanswered: BTreeSet<u64>,
    is_paused: bool,
    /// When the next request is sent, or the last one has failed.
    due: Mono,
    /// When it last received an event, resumed, or lost its connection.
    last_active: Mono,
}

struct Connection {
    client: u64,
    last: Sent,
}

impl Client {
    pub fn new(cx: &Context<'_>, number: u64, spec: &WatchSpec) -> Client {
        let filter = match &spec.key {
            Some(key) => WatchFilter::Key(cx.key(spec.space, key).name.into()),
            None => WatchFilter::Prefix(spec.prefix.clone().into()),
        };
        let view = View::new(cx.now(), number, spec, filter.clone());
        let query =
            WatchQuery { keyspace: cx.plan.cluster.keyspaces[spec.space].id(), filter, wants_values: true };
        let id = Streams::new(cx.plan.seed).number("watcher", &[number]);
        let start = if spec.from_now { WatchStart::Now } else { WatchStart::Listing };
        Client {
            number,
            watcher: Watcher::new(id, query, start).expect("plans with invalid keys are refused"),
            view,
            delay: Duration::from_millis(spec.delay_ms).max(ROUND_TRIP),
            by: spec.by,
            connection: None,
            unanswered: BTreeSet::new(),
            is_paused: false,
            due: cx.now(),
            last_active: cx.now(),
        }
    }

    /// Since when nothing has happened, if it has caught up and has a cursor.
    pub fn quiet_since(&self) -> Option<Mono> {
        (self.view.is_synced && self.watcher.cursor().is_some()).then_some(self.last_active)
    }

    pub fn next_timer(&self) -> Option<Mono> {
        (!self.is_paused).then_some(self.due)
    }

    pub fn pause(&mut self, cx: &mut Context<'_>) {
        cx.count("watcher paused");
        self.is_paused = true;
        self.view.on_pause();
    }

    pub fn disconnect(&mut self, cx: &mut Context<'_>) {
        self.pause(cx);
        self.close_connection(cx);
    }

    /// Goes on through node `by`. Without one, it stays with its node and reads at full speed.
    pub fn resume(&mut self, cx: &mut Context<'_>, by: Option<usize>) {
        (self.is_paused, self.last_active) = (false, cx.now());
        match by {
            Some(by) if by != self.by => self.move_to(cx, by),
            Some(_) => {}
            None => self.delay = ROUND_TRIP,
        }
    }

    /// Ends the watch, by a request or by closing the connection.
    pub fn close(&mut self, cx: &mut Context<'_>) {
        self.is_paused = true;
        if self.number.is_multiple_of(2) && cx.takes_requests(self.by) {
            self.send(cx, self.watcher.close_request());
            self.connection = None;
        }
        self.close_connection(cx);
    }

    fn close_connection(&mut self, cx: &mut Context<'_>) {
        if let Some(Connection { last, .. }) = self.connection.take().filter(|it| it.last.is_connected(cx)) {
            cx.cluster.close_session(last.session, last.by);
        }
        (self.due, self.last_active) = (cx.now(), cx.now());
        self.view.on_disconnect();
    }

    fn move_to(&mut self, cx: &mut Context<'_>, by: usize) {
        self.close_connection(cx);
        if cx.plan.datacenters.of(by) != cx.plan.datacenters.of(self.by) {
            cx.count("watcher moved to another data centre");
            self.view.on_other_datacenter();
        }
        cx.add("cursor taken to another node", self.watcher.cursor().is_some().into());
        self.by = by;
    }

    /// Chooses the next member that takes requests, in the same data centre if there is one.
    fn fail_over(&mut self, cx: &mut Context<'_>) {
        let is_far = |k: usize| cx.plan.datacenters.of(k) != cx.plan.datacenters.of(self.by);
        let is_usable = |k: &usize| cx.takes_requests(*k) && cx.cluster.topology().is_active(node_id(*k));
        let next = cx.nodes().filter(is_usable).min_by_key(|k| (is_far(*k), *k <= self.by));
        self.move_to(cx, next.unwrap_or(self.by));
        self.due = cx.after(RETRY_MS);
    }

    pub fn send_due(&mut self, cx: &mut Context<'_>) {
        let is_broken = self.connection.as_ref().is_some_and(|it| !it.last.is_connected(cx));
        if self.is_paused || (cx.now() < self.due && !is_broken) {
            return;
        }
        let is_late = self.last_request().is_some_and(|number| self.unanswered.contains(&number));
        if is_broken || is_late || !cx.takes_requests(self.by) {
            return self.fail_over(cx);
        }
        let request = self.watcher.next_request(WAIT_MS);
        self.send(cx, request);
    }

    fn last_request(&self) -> Option<u64> {
        self.connection.as_ref().map(|connection| connection.last.request.number)
    }

    fn send(&mut self, cx: &mut Context<'_>, body: RequestBody) {
        let client = self.connection.as_ref().map_or(FIRST_CLIENT + cx.requests_sent(), |it| it.client);
        let last = cx.send(Sender::Watchers, client, self.by, TIMEOUT_MS, body);
        self.unanswered.insert(last.request.number);
        (self.connection, self.due) = (Some(Connection { client, last }), cx.after(TIMEOUT_MS.into()));
    }

    /// Handles an answer if it is for this watcher.
    pub fn on_answer(&mut self, cx: &mut Context<'_>, answer: &ClientResponse) {
        self.unanswered.remove(&answer.number);
        if let Some(response) = &answer.response
            && self.last_request() == Some(answer.number)
        {
            self.on_response(cx, &response.body);
        }
    }

    fn on_response(&mut self, cx: &mut Context<'_>, body: &ResponseBody) {
        let ResponseBody::Watched(watched) = body else {
            let text = format!("watcher {} gets {body:?} from n{}", self.number, self.by);
            match body {
                ResponseBody::Failed(FailedIn::Admission, Failure::Refused(why))
                    if self.may_be_refused(cx, why) =>
                {
                    cx.report(RunEvent::Text(&text));
                }
                _ => cx.fail(text),
            }
            return self.fail_over(cx);
        };
        if self.watcher.cursor().is_some()
            && watched.events.contains(&WatchEvent::Reset(ResetReason::Interrupted))
        {
            cx.fail(format!("n{} resets watcher {} as if it had no cursor (W3)", self.by, self.number));
        }
        let events = self.watcher.on_response((**watched).clone());
        if !events.is_empty() {
            self.last_active = cx.now();
        }
        self.view.on_events(cx, self.by, events);
        self.due = cx.now() + self.delay;
    }

    fn may_be_refused(&self, cx: &Context<'_>, why: &Refusal) -> bool {
        match why {
            Refusal::CatchingUp | Refusal::DeadlinePassed | Refusal::ShuttingDown | Refusal::Unreachable => {
                true
            }
            _ if why.is_overload() => true,
            // A node with an empty disk can't know yet that all members support watches.
            Refusal::Unsupported { .. } | Refusal::NotUpgraded { .. } => {
                self.watcher.cursor().is_none() && Losses::of_cluster(cx).includes(node_id(self.by))
            }
            Refusal::ListingTooSlow => self.view.may_lose_cursor(cx, self.by),
            _ => false,
        }
    }

    pub fn check_after_restore(&mut self, cx: &mut Context<'_>, by: usize) {
        let first = (0..EMPTY_ANSWERS_MAX).find_map(|_| {
            let answer = cx.cluster.call(by, self.watcher.next_request(WAIT_MS));
            let ResponseBody::Watched(watched) = answer else { return None };
            self.watcher.on_response(*watched).into_iter().find(|event| *event != WatchEvent::Stalled)
        });
        if matches!(first, Some(WatchEvent::Reset(_))) {
            cx.count("watcher reset after a restore");
        } else {
            cx.fail(format!("after a restore, watcher {} gets {first:?} and no reset (W1)", self.number));
        }
    }
}
