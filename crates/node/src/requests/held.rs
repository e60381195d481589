//! Holds the requests of a keyspace while it becomes serial, so that its clients see a pause instead of errors.
//!
//! Reads wait too: another node may already have committed a write that is only in the journal.
//!
//! A node with an empty disk holds all requests while it learns the topology from its peers. Its configuration may list a keyspace as
//! ordinary that has become serial, and repair would spread a write that only its own replica has taken. Any other starting node
//! holds the requests of serial keyspaces until its disk is verified, because it takes no flush from its peers before that. The only voter of
//! a topology holds all requests once it has found that its disk is old.
//!
//! While snapshots are taken, transactions that may write are held, so that the snapshots have no part of one. Those that have begun go on.
//!
//! Invariant: the requests start in the order of their arrival. Except for transactions, they start before any later one.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_coordinator::Origin;
use quorate_store::Store;
use quorate_types::intent::is_decision_key;
use quorate_types::{KeyspaceId, Limit, Mono, Refusal};
use quorate_wire::{Request, RequestBody, Writes};

use super::sessions::Sessions;
use super::{Requests, ordered_in};
use crate::budget::Budget;
use crate::context::Context;
use crate::loading::may_block;
use crate::replica::LocalReplica;
use crate::replica::reads::must_hold_reads;
use crate::timers::{earliest, time_left_ms};

/// Requests whose deadlines have passed are looked for no more often.
const EXPIRE_EVERY: Duration = Duration::from_millis(10);

#[derive(Debug, Default)]
pub(super) struct HeldRequests {
    /// Each with its deadline.
    requests: VecDeque<(Origin, Request, Mono)>,
    bytes: usize,
    /// When one may have to be refused; `None` if there is none.
    due: Option<Mono>,
    /// Until when transactions are held in one keyspace, or in all.
    pauses: Vec<(Option<KeyspaceId>, Mono)>,
}

impl HeldRequests {
    pub(super) fn next_timer(&self) -> Option<Mono> {
        self.due
    }

    #[inline]
    pub(super) fn must_hold(&self, cx: &Context, body: &RequestBody) -> bool {
        if !self.pauses.is_empty() && self.paused_until(cx, body).is_some() {
            return true;
        }
        if cx.topology.is_suspended_alone() {
            return ordered_in(body).is_some();
        }
        if cx.topology.current().is_founded() {
            let is_unverified =
                !cx.topology.active().is_disk_verified && (must_hold_reads(cx) || !self.requests.is_empty());
            return cx.topology.converting().is_some_and(|keyspace| ordered_in(body) == Some(keyspace))
                || (is_unverified
                    && ordered_in(body).is_some_and(|keyspace| cx.topology.is_serial(keyspace)));
        }
        // Its copies count as incomplete once a peer has reported that the cluster was founded with another disk.
        let is_learning = must_hold_reads(cx) || !cx.topology.active().behind.is_empty();
        ordered_in(body).is_some() && (is_learning || !self.requests.is_empty())
    }

    /// The end of a pause that holds `body`.
    #[cold]
    fn paused_until(&self, cx: &Context, body: &RequestBody) -> Option<Mono> {
        let RequestBody::Program { keyspace, key: None, program } = body else { return None };
        let holds = |(paused, until): &&(Option<KeyspaceId>, Mono)| {
            paused.is_none_or(|paused| paused == *keyspace) && cx.now.mono < *until
        };
        let may_write = program.any_keys.is_some() && program.writes != Writes::Never;
        self.pauses.iter().find(holds).filter(|_| may_write).map(|(_, until)| *until)
    }

    /// Keeps a request, within the limits of those that the coordinator works on.
    #[cold]
    pub(super) fn hold(
        &mut self,
        cx: &mut Context,
        sessions: &mut Sessions,
        origin: Origin,
        request: Request,
    ) -> Result<(), Refusal> {
        let (limits, bytes) = (&cx.config.coordinator, self.bytes + Budget::bytes_of(&request.body));
        let paused_until = self.paused_until(cx, &request.body);
        if request.time_left_ms == 0
            || self.requests.len() >= limits.requests_max
            || bytes as u64 > limits.request_bytes_max
        {
            let limit = paused_until.map_or_else(|| holding_limit(cx), |_| Limit::SnapshotPause);
            cx.counters.hits.add(limit);
            return Err(Refusal::overloaded(limit));
        }
        let deadline = cx.now.mono + Duration::from_millis(request.time_left_ms.into());
        (self.bytes, self.due) =
            (bytes, earliest(&[self.due, paused_until, Some(deadline.max(cx.now.mono + EXPIRE_EVERY))]));
        if request.body.is_write() {
            sessions.reserve(origin);
        }
        self.requests.push_back((origin, request, deadline));
        Ok(())
    }
}

/// Why requests wait.
fn holding_limit(cx: &Context) -> Limit {
    if cx.topology.converting().is_some() { Limit::Conversion } else { Limit::Loading }
}

impl Requests {
    /// Holds the transactions of `keyspace`, or else of all, for `pause` from now. This replaces an earlier pause, so zero ends that.
    pub(crate) fn pause_transactions(&mut self, now: Mono, keyspace: Option<KeyspaceId>, pause: Duration) {
        let held = &mut self.held;
        if held.pauses.iter().any(|(paused, until)| *paused == keyspace && now + pause < *until) {
            held.due = held.due.map(|due| due.min(now + pause));
        }
        held.pauses.retain(|(paused, until)| *paused != keyspace && now < *until);
        held.pauses.extend((!pause.is_zero()).then_some((keyspace, now + pause)));
    }

    /// The transactions in `keyspace` that may write and have begun here, and the intents that `store` has there.
    pub(crate) fn unfinished_in(&self, store: &Store, keyspace: KeyspaceId) -> usize {
        store.unfinished(keyspace).filter(|(_, key, _)| !is_decision_key(key)).count()
            + self.coordinator.writing_transactions_in(keyspace)
    }

    /// Refuses the blocking commands of a closed `connection` that are held, and those that were `deferred`. If they started later,
    /// nothing would end their wait, and they would take elements that no client receives.
    pub(crate) fn refuse_abandoned(&mut self, cx: &mut Context, connection: u64, deferred: Vec<Origin>) {
        cx.counters.requests += deferred.len() as u64;
        let mut abandoned = deferred;
        self.held.requests.retain(|(origin, request, _)| {
            let is_abandoned = origin.connection == connection && may_block(request);
            if is_abandoned {
                self.held.bytes -= Budget::bytes_of(&request.body);
                abandoned.push(*origin);
            }
            !is_abandoned
        });
        for origin in abandoned {
            self.sessions.refuse(cx, origin, Refusal::overloaded(holding_limit(cx)));
        }
    }

    /// Treats all held requests as new ones. So each starts, is refused at its deadline, or is held again.
    pub(crate) fn retry_held(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        (self.held.bytes, self.held.due) = (0, None);
        for (origin, mut request, deadline) in std::mem::take(&mut self.held.requests) {
            request.time_left_ms = time_left_ms(cx.now.mono, deadline);
            self.admit(cx, replica, origin, request);
        }
        // The end of a tick may have passed the step that starts them.
        self.start_arrived_changes(cx, replica);
    }
}
