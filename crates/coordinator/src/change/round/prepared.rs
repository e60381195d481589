//! A round whose first phase has run with the round before it, so that it waits for one sync.
//!
//! An accept may name the *next* ballot. Each replica that accepts also promises that ballot, and answers only if it then holds
//! exactly the accepted record. The answers of a majority thus decide one round, and are the first phase of another. Any other
//! round needs a higher promise of a majority, which makes the prepared one fail. No clock matters for that.
//!
//! ```text
//! a prepared ballot, or a first phase ─► stamping the next ballot ─► accepting ─► that ballot is prepared
//! ```
//!
//! A put with a later version passes a promise, and a request that began after it must see it. So this is only for the journal of a
//! serial keyspace, which gets no puts.
//!
//! Invariants:
//! - the first round of its key removes a prepared ballot, whether it uses it or not, and so does a new topology;
//! - only a write is computed from the kept record, because only its acceptance shows that the record was still the newest.
//!
//! Source: docs/internals/adr/0037-a-commit-prepares-the-next-one.md.

use std::time::Duration;

use bytes::Bytes;
use quorate_types::{KeyspaceId, Level, Mono, Version, mutant};
use quorate_wire::{ChainedRecord, Promise};

use super::{Phase, Rounds, Step};
use crate::change::direct::has_only_copy;
use crate::change::proposal::Draft;
use crate::effect::Effect;

/// How long a prepared ballot is used. After twice this time, the replicas close its promise with a higher ballot.
const KEPT_FOR: Duration = Duration::from_secs(1);

/// A ballot that a majority has promised while it held one record.
#[derive(Debug)]
pub(in crate::change) struct Prepared {
    keyspace: KeyspaceId,
    key: Bytes,
    ballot: Version,
    held: ChainedRecord,
    until: Mono,
}

impl Prepared {
    pub(in crate::change) fn is_usable(&self, now: Mono) -> bool {
        now < self.until
    }
}

impl Rounds {
    /// Whether the round has one new request, which the promises of any majority can decide.
    fn is_single_change(&self) -> bool {
        matches!(&self.batch[..], [one] if one.is_new() && one.change.level() == Level::Linearizable)
    }

    /// Whether the accept of this round names the next ballot.
    pub(super) fn prepares_next(&self, step: &Step) -> bool {
        let mut is_wanted = self.batch[0].change.prepares_next;
        mutant!(changes::OrdinaryKeyPrepared => is_wanted = true);
        // An open promise would keep the next change of an only copy from being direct.
        is_wanted && self.is_single_change() && !has_only_copy(step.context.shared, self.plan.bucket)
    }

    /// Begins the round at its second phase, if its first one is done. Returns whether it has begun.
    pub(super) fn begin_prepared(&mut self, step: &mut Step) -> bool {
        let is_of_key = |it: &Prepared| it.keyspace == self.plan.bucket.keyspace && it.key == self.key;
        let Some(at) = step.phases.prepared.iter().position(is_of_key) else { return false };
        let prepared = step.phases.prepared.swap_remove(at);
        let (ballot, now) = (prepared.ballot, step.context.now.mono);
        self.above = self.above.max(Some(ballot));
        let is_too_low = Some(ballot) <= self.batch[0].change.above();
        if !prepared.is_usable(now) || !self.is_single_change() || is_too_low {
            return false;
        }
        self.newest.held = prepared.held;
        // A condition may be false only because another node has changed the record since.
        let Some(draft) = self.draft(step, Some(ballot)).filter(Draft::writes) else { return false };
        step.context.counters().change_rounds += 1;
        step.context.counters().change_rounds_prepared += 1;
        if self.prepares_next(step) {
            self.stamp_next(step, ballot, draft);
        } else {
            let proposed = draft.propose(ballot, None, &mut self.batch);
            self.propose(step, ballot, proposed, None);
        }
        true
    }

    /// Asks for the ballot that the proposal of `draft` will name.
    pub(super) fn stamp_next(&mut self, step: &mut Step, ballot: Version, draft: Draft) {
        let proposed = draft.propose(ballot, None, &mut self.batch);
        // As in every phase with a proposal, the record that it replaces is no longer kept.
        self.newest = Promise::default();
        let handle = self.begin_phase(step, Phase::StampingNext { ballot, proposed }).into();
        step.context.out.push(Effect::Stamp { handle, above: self.above });
    }

    /// A majority has accepted `decided`. Keeps the `next` ballot that it has promised with that, if there is one.
    pub(super) fn keep_prepared(&self, step: &mut Step, decided: &ChainedRecord, next: Option<Version>) {
        let Some(ballot) = next else { return };
        assert!(self.tracker.is_met(), "a ballot is prepared without the promises of a majority");
        let (keyspace, until) = (self.plan.bucket.keyspace, step.context.now.mono + KEPT_FOR);
        let (key, held) = (self.key.clone(), decided.clone());
        step.phases.prepared.push(Prepared { keyspace, key, ballot, held, until });
        // The timer frees the record if no round follows.
        step.context.wake(until, step.slot);
    }
}
