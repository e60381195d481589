//! Coordinates changes, that is compare-and-set and read-modify-write requests, by single-decree Paxos on the record of one key.
//!
//! A *round* takes a new version as its ballot, and asks the replicas to promise that they will refuse older ones. Each answers
//! with its record. The round runs the commands on the newest record of a majority, and asks the replicas to accept the result.
//! Any two majorities share a replica, so of two concurrent rounds, either the later sees the result of the earlier, or the
//! earlier is refused.
//!
//! For example, two nodes increment a counter of 5 with the ballots 10 and 11, and both read 5. A majority has promised 11, so
//! only that round can write its 6. The other starts again with ballot 12, reads 6 and writes 7. A refused round may still have
//! reached one replica, on which another round then built. That is why a record has a *chain* of its recent changes: a request
//! runs again only if the chain shows that it was not applied.
//!
//! ```text
//!  reading ── a majority holds one record, and no command would write ───────────────────────► answer
//!     └─► stamping ─► preparing ── a majority promised ─► accepting ── a majority accepted ──► answer
//!            ▲────────────┴────────── refused or silent ─────┘
//! ```
//!
//! If the newest record is a put that fewer than a majority sent, a majority is read again before the proposal is sent
//! (*confirming*). A replica may have promised first and then acknowledged a higher put; a round that built on a later put
//! with a lower version would let the earlier one win.
//!
//! A change with a condition begins by reading (`round/reading.rs`), unless the local copy meets the condition.
//!
//! Three forms are shorter. If this node and any other replica are a quorum, one message carries both phases
//! (`round/combined.rs`). If this node has the only copy, there is no first phase ([`direct`]). A commit of a serial keyspace
//! may find its first phase done by the commit before it (`round/prepared.rs`).
//!
//! A request may have a *program* in place of commands. It runs anew in each attempt, and is answered with the output of the
//! attempt that the chain names, so it need not be deterministic.
//!
//! Invariants:
//! - a key has one round at a time here, for up to 256 requests in the order of their arrival. It begins again when the
//!   replicas of the key change, so that promises need not move with a partition;
//! - every answer rests on a record that a majority holds, even the answer that a condition is false (CASSANDRA-12126);
//! - a phase does not time out while its messages may still be queued: another attempt would only join the same queues;
//! - a failure is `Indeterminate` once a proposal that writes for the request was sent.
//!
//! Source: Rystsov, CASPaxos: Replicated State Machines without logs (2018).

pub(crate) mod direct;
mod proposal;
mod round;
mod steps;
mod waiter;

use std::time::Duration;

use hashbrown::HashTable;
use quorate_types::{BucketId, KeyspaceId, NodeId, Now, Refusal, Token, Version};
use quorate_wire::{Failure, Promise, ReadDigest};

use self::direct::{DirectChanges, has_only_copy};
use self::round::{Deferral, Phases, Rounds, Step};
use self::waiter::Waiter;
use crate::client_change::{ChangeKind, ClientChange};
use crate::context::{Context, Shared};
use crate::head::Head;
use crate::plan::{admit_change, plan_round};
use crate::quorum::Quorum;
use crate::request::Liveness;
use crate::slab::{Kind, Slab, Slot};
use crate::tracker::Tracker;

/// All changes in flight.
#[derive(Debug)]
pub(crate) struct Changes {
    rounds: Slab<Rounds>,
    slots: HashTable<(Token, Slot)>,
    pub(crate) direct: DirectChanges,
    phases: Phases,
}

impl Changes {
    pub(crate) fn new() -> Changes {
        let phases = Phases {
            handles: Slab::new(Kind::ChangePhase),
            round_time: Duration::ZERO,
            prepared: Vec::new(),
            deferral: Deferral::default(),
        };
        Changes {
            rounds: Slab::new(Kind::Change),
            slots: HashTable::new(),
            direct: DirectChanges::new(),
            phases,
        }
    }

    /// The rounds of the key of `head`, if it has any.
    fn find(&self, head: &Head) -> Option<Slot> {
        let is_of_key =
            |rounds: &Rounds| rounds.plan.bucket.keyspace == head.keyspace && rounds.key == head.key;
        let found = self.slots.find(head.token.0, |&(token, slot)| {
            token == head.token && self.rounds.get(slot).is_some_and(is_of_key)
        });
        found.map(|&(_, slot)| slot)
    }

    pub(crate) fn may_start_direct(&self, now: Now, shared: &mut Shared, change: &ClientChange) -> bool {
        has_only_copy(shared, change.head.bucket())
            && change.is_new()
            && self.find(&change.head).is_none()
            && change.program().is_none_or(|program| {
                shared.programs.advance(now.mono);
                shared.programs.delay(now.mono, program).is_none()
            })
    }

    pub(crate) fn start(&mut self, context: &mut Context, live: &dyn Liveness, change: ClientChange) {
        let Head { owner, token, deadline, .. } = change.head;
        let (bucket, level) = (change.head.bucket(), change.level());
        if let (ChangeKind::Change(_) | ChangeKind::SentOnce, Err(why)) =
            (change.kind, admit_change(context, &change))
        {
            return context.refuse(owner, why);
        }
        let found = self.find(&change.head);
        let waiter = Waiter::new(context, change);
        if let Some(slot) = found {
            context.wake(deadline, slot);
            return self.step(context, live, slot, |rounds, _| rounds.push(waiter));
        }
        match plan_round(context, live, bucket, level) {
            Ok(plan) => {
                let slot = self.rounds.insert(Rounds::new(context, waiter, &plan));
                self.slots.insert_unique(token.0, (token, slot), |(token, _)| token.0);
                context.wake(deadline, slot);
                self.step(context, live, slot, Rounds::begin_first);
            }
            Err(why) => fail(context, waiter, &Failure::Refused(why)),
        }
    }

    /// Answers a change that has waited in vain for the end of an intent.
    pub(crate) fn fail(context: &mut Context, change: ClientChange, why: &Failure) {
        let waiter = Waiter::new(context, change);
        fail(context, waiter, why);
    }

    pub(crate) fn has_rounds_in(&self, keyspace: KeyspaceId) -> bool {
        self.rounds.values().any(|rounds| rounds.plan.bucket.keyspace == keyspace)
    }

    pub(crate) fn on_stamp(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        phase: Slot,
        stamp: Result<Version, Refusal>,
    ) {
        if let Some(&slot) = self.phases.handles.get(phase) {
            self.step(context, live, slot, |rounds, step| rounds.on_stamp(step, stamp));
        }
    }

    pub(crate) fn on_reply(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        phase: Slot,
        from: NodeId,
        result: Result<Promise, Refusal>,
    ) {
        if let Some(&slot) = self.phases.handles.get(phase) {
            self.step(context, live, slot, |rounds, step| rounds.on_reply(step, from, result));
        } else {
            self.direct.on_reply(context, phase, result.map(drop));
        }
    }

    pub(crate) fn on_digest(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        phase: Slot,
        from: NodeId,
        digest: ReadDigest,
    ) {
        if let Some(&slot) = self.phases.handles.get(phase) {
            self.step(context, live, slot, |rounds, step| rounds.on_digest(step, from, digest));
        }
    }

    pub(crate) fn on_timer(&mut self, context: &mut Context, live: &dyn Liveness, slot: Slot) {
        self.phases.prepared.retain(|prepared| prepared.is_usable(context.now.mono));
        self.step(context, live, slot, Rounds::on_timer);
    }

    pub(crate) fn on_peer_down(&mut self, context: &mut Context, live: &dyn Liveness, node: NodeId) {
        for slot in self.rounds.slots_where(|rounds| rounds.tracker.on_peer_down(node).is_some()) {
            self.step(context, live, slot, Rounds::proceed);
        }
    }

    /// Begins the rounds of changed buckets again.
    pub(crate) fn replan(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        has_changed: impl Fn(BucketId) -> bool,
    ) {
        // A majority of other replicas need not include any that has promised the ballot.
        self.phases.prepared.clear();
        for slot in self.rounds.slots_where(|rounds| has_changed(rounds.plan.bucket)) {
            self.step(context, live, slot, Rounds::begin);
        }
    }

    fn step(
        &mut self,
        context: &mut Context,
        live: &dyn Liveness,
        slot: Slot,
        act: impl FnOnce(&mut Rounds, &mut Step),
    ) {
        let Some(rounds) = self.rounds.get_mut(slot) else { return };
        act(rounds, &mut Step { context, live, phases: &mut self.phases, slot });
        rounds.count_value(context.load());
        if rounds.is_over() {
            assert!(!rounds.has_phase(), "a phase outlives the requests of its key");
            self.slots
                .find_entry(rounds.token.0, |entry| entry.1 == slot)
                .expect("all rounds are indexed")
                .remove();
            self.rounds.end(slot);
        }
    }
}

/// Fails a request that has no round.
fn fail(context: &mut Context, mut waiter: Waiter, why: &Failure) {
    let nobody = Quorum::new(quorate_membership::ReplicaSets::Settled(&[]), waiter.change.level());
    waiter.fail(context, &Tracker::new(context, nobody), why);
}
