//! Computes what a round proposes, from what the replicas hold and the requests that wait.

use std::sync::Arc;

use bytes::Bytes;
use quorate_commands::{Environment, KeyState, run_program, time};
use quorate_types::intent::{Intent, UNFINISHED_AT_MS};
use quorate_types::{Expiry, NodeId, Record, Refusal, Timestamp, Version, mutant};
use quorate_wire::{
    Chain, ChainedRecord, Changed, CommandResult, MadeChange, Output, Program, Promise, Watch,
};

use super::steps::SteppedRecord;
use super::waiter::{Attempt, Run, Waiter};
use crate::client_change::{ChangeKind, ClientChange, SentPut};
use crate::context::Context;
use crate::limits::DiskTakes;

/// The changes that a chain lists.
const CHANGES_MAX: usize = 32;
/// The changes that one round adds to a chain. Those of the round before stay listed, for the retries of their clients.
pub(super) const LISTED_MAX: usize = CHANGES_MAX / 2;
/// The puts that a chain lists.
const BASES_MAX: usize = 8;
/// Each request may copy the value, and its result may keep that copy. A round with [`REQUESTS_MIN`] requests therefore takes
/// no more once the values that they have left and the outputs of their programs add up to this size.
const COPIED_BYTES_MAX: usize = 16 << 20;
const REQUESTS_MIN: usize = 16;

/// Adds the answer of a replica to those of the others.
pub(super) fn merge(newest: &mut Promise, Promise { held, purged }: Promise) {
    newest.purged = newest.purged.max(purged);
    match (&mut newest.held.record, held.record) {
        (Some(ours), Some(theirs)) => drop(ours.merge(&theirs)),
        (ours, theirs) => *ours = ours.take().or(theirs),
    }
    if held.chain.as_ref().map(|chain| chain.ballot) > newest.held.chain.as_ref().map(|chain| chain.ballot) {
        newest.held.chain = held.chain;
    }
}

/// A round after its commands have run.
#[derive(Debug)]
pub(super) struct Draft {
    state: KeyState,
    chain: Chain,
    /// The version of the record before the round.
    base: Option<Version>,
    /// The version of its expiry, if that is of a later write than its value.
    other_expiry: Option<Version>,
    /// When that record expires, even if that has passed.
    base_expires_at_ms: Option<u64>,
    /// Whether an earlier round has applied one of the requests.
    has_already_applied: bool,
    /// How many requests write in this round.
    writers: u32,
    /// How many requests of the batch it includes.
    pub(super) requests: usize,
    /// What the first of them could get from `TIME`.
    first_us: u64,
    disk_takes: DiskTakes,
}

/// What a chain tells of a request.
enum Earlier {
    Made(Changed),
    /// A repeated put that may have been made, and is overwritten if it was.
    Superseded(Changed),
    NotMade,
    Unknown,
}

impl Draft {
    /// Runs the commands of `batch`, and gives each request its result. `value` is that of the `newest` record.
    pub(super) fn new(
        context: &mut Context,
        newest: &Promise,
        value: Option<Bytes>,
        batch: &mut [Waiter],
        ballot: Option<Version>,
        seed: u64,
    ) -> Draft {
        let (record, wall_ms, config) =
            (newest.held.record.as_ref(), context.now.wall_ms, &context.shared.config);
        let chain = current_chain(newest);
        let repeatable =
            Timestamp::from_parts(wall_ms.saturating_sub(config.repeat_within.as_millis() as u64), 0);
        let base = record.map(|record| record.version);
        let mut state = key_state(record, value, &chain, wall_ms);
        (state.value_bytes_max, state.seed) = (config.value_bytes_max, seed);
        let keyspace = batch.first().and_then(|it| context.shared.topology.keyspace(it.change.head.keyspace));
        state.default_ttl = keyspace.map(|it| it.policy().default_ttl).unwrap_or_default();
        state.time_us = first_us(context, batch, base, ballot);
        let other_expiry = record.map(|record| record.expiry.version).filter(|version| Some(*version) > base);
        let disk_takes = context.shared.disk_takes;
        let mut draft = Draft {
            first_us: state.time_us,
            state,
            chain,
            base,
            other_expiry,
            base_expires_at_ms: record.and_then(|record| record.expiry.at_ms),
            has_already_applied: false,
            writers: 0,
            requests: 0,
            disk_takes,
        };
        let environment = &mut context.shared.programs;
        // A request that was proposed can't skip a round, because the chain keeps only the last ballot of each node.
        let last_proposed = batch.iter().rposition(Waiter::was_proposed);
        let mut copied_bytes = 0;
        for (index, waiter) in batch.iter_mut().enumerate() {
            let is_full = index >= REQUESTS_MIN && copied_bytes >= COPIED_BYTES_MAX;
            if (is_full || waiter.delay(context.now.mono, environment).is_some())
                && Some(index) > last_proposed
            {
                break;
            }
            draft.requests += 1;
            waiter.keep_attempt();
            let earlier = draft.earlier(waiter, repeatable);
            waiter.is_applied = matches!(earlier, Earlier::Made(_) | Earlier::Superseded(_));
            draft.has_already_applied |= waiter.is_applied;
            waiter.result = match earlier {
                Earlier::Made(changed) => Some(changed),
                Earlier::Superseded(changed) => {
                    waiter.is_superseded = true;
                    Some(changed)
                }
                Earlier::NotMade => {
                    waiter.is_superseded = false;
                    Some(draft.run(waiter, environment))
                }
                Earlier::Unknown => None,
            };
            copied_bytes += draft.state.value.as_ref().map_or(0, Bytes::len);
            if let Some(Run::Output(output)) = waiter.output.as_deref() {
                copied_bytes += output.bytes();
            }
        }
        draft
    }

    pub(super) fn writes(&self) -> bool {
        self.writers != 0
    }

    /// The last microsecond that its programs have got from `TIME`.
    pub(super) fn last_us(&self) -> Option<u64> {
        (self.state.time_us > self.first_us).then(|| self.state.time_us - 1)
    }

    /// Whether it needs a later ballot, because the next round would repeat a time that it may have written.
    pub(super) fn has_passed(&self, ballot: Version) -> bool {
        self.writes() && self.last_us().is_some_and(|last_us| last_us > ballot.timestamp.wall_us())
    }

    pub(super) fn has_already_applied(&self) -> bool {
        self.has_already_applied
    }

    /// Looks for the request in the chain. If it was made, its program gets the output of that attempt.
    ///
    /// If only a minority has accepted an attempt and then purged its chain, the record looks like a put. Repair then copies it to
    /// replicas that know of no purge. So the puts of the chain count too, and an old attempt that is not found may have been made.
    fn earlier(&self, waiter: &mut Waiter, repeatable: Timestamp) -> Earlier {
        mutant!(ChangeMadeAgain => return Earlier::NotMade);
        if waiter.change.step().is_some() {
            return Earlier::NotMade;
        }
        mutant!(sequences::PurgedAttemptMadeAgain
            if !waiter.attempts.iter().any(|attempt| self.chain.rounds.contains(&attempt.ballot))
            => return self.earlier_by_id(waiter, repeatable));
        let is_in_chain = |attempt: &&Attempt| {
            mutant!(chains::AttemptAmongPutsMissed => return self.chain.rounds.contains(&attempt.ballot));
            self.chain.rounds.contains(&attempt.ballot) || self.chain.bases.listed.contains(&attempt.ballot)
        };
        if let Some(made) = waiter.attempts.iter().rfind(is_in_chain) {
            waiter.output.clone_from(&made.output);
            return Earlier::Made(made.changed.clone());
        }
        mutant!(chains::OldAttemptMadeAgain => return self.earlier_by_id(waiter, repeatable));
        let is_old = |attempt: &Attempt| attempt.changed.is_written && attempt.ballot.timestamp <= repeatable;
        match self.earlier_by_id(waiter, repeatable) {
            Earlier::NotMade if waiter.attempts.iter().any(is_old) => Earlier::Unknown,
            earlier => earlier,
        }
    }

    /// Looks for a request that another coordinator may have made, or that was first sent as a put.
    fn earlier_by_id(&self, waiter: &Waiter, repeatable: Timestamp) -> Earlier {
        let chain = &self.chain;
        // A put that is the record needs no chain. It lies below the purge if that was made while clocks were ahead.
        let is_record = matches!(waiter.change.kind, ChangeKind::Put(put) if !put.is_retry)
            && waiter.change.kind.id() == self.base;
        if !is_record && waiter.id.is_some_and(|id| id.timestamp <= chain.purged) {
            return Earlier::Unknown;
        }
        let Some(id) = waiter.change.kind.id() else { return Earlier::NotMade };
        let has_expired = || waiter.expires_at_ms().is_some_and(|at_ms| at_ms <= self.state.wall_ms);
        match (chain.changes.iter().find(|made| made.id == id), waiter.change.kind) {
            (Some(made), _) => Earlier::Made(repeated(made.version.unwrap_or(id), made.number)),
            (None, ChangeKind::Put(put)) => self.earlier_put(put, waiter),
            // An expire is sent only after it has read a value, and a replica may have taken it. If it ran again, it would answer
            // that there is no key, although it may have removed the key itself.
            (None, ChangeKind::Part(_)) if self.state.value.is_none() && has_expired() => {
                Earlier::Made(repeated(id, None))
            }
            _ if id.timestamp <= chain.horizon.max(repeatable) => Earlier::Unknown,
            _ => Earlier::NotMade,
        }
    }

    /// Finds a put by its identity, and not by its time: a put with a higher version may have been acknowledged before it began.
    fn earlier_put(&self, put: SentPut, waiter: &Waiter) -> Earlier {
        let (Chain { last_put, bases, horizon, .. }, id) = (&self.chain, Some(put.version));
        let made = repeated(put.version, None);
        // An earlier write of the expiry would outlast the put, also once a round that wrote nothing has given both one version.
        // No write has built on it yet, so it can be made again.
        let mut is_joined = id == self.chain.written && waiter.sets_other_expiry(self.base_expires_at_ms);
        mutant!(chains::JoinedExpiryStays => is_joined = false);
        if (id == self.base && self.other_expiry.is_some() || is_joined) && !put.is_retry && !self.writes() {
            return Earlier::NotMade;
        }
        mutant!(order::MadeByTime if id <= *last_put => return Earlier::Made(made));
        let mut is_overwritten = put.earlier_max.is_some() && *last_put > put.earlier_max;
        mutant!(order::OverwrittenMadeAgain => is_overwritten = false);
        let mut is_listed = bases.listed.contains(&put.version);
        mutant!(order::BasesNotListed => is_listed = false);
        mutant!(order::ListedAtAll if is_listed => return Earlier::Made(made));
        // A round of a majority may have missed an earlier write at ONE, which a put above a majority must win over.
        if id == *last_put || is_overwritten || (is_listed && !put.exceeds_majority) {
            return Earlier::Made(made);
        }
        let mut is_forgotten = id <= bases.horizon;
        mutant!(order::BasesCutSilently => is_forgotten = false);
        let mut is_older = id < *last_put;
        mutant!(order::RetryMadeAgain => is_older = false);
        let may_be_made =
            is_listed || is_forgotten || (put.is_retry && (is_older || put.version.timestamp <= *horizon));
        match put {
            _ if !may_be_made => Earlier::NotMade,
            SentPut { is_retry: true, earlier_max: None, .. } => Earlier::Superseded(made),
            _ => Earlier::Unknown,
        }
    }

    /// Whether the key is as `WATCH` read it.
    fn is_unchanged(&self, watch: Watch) -> bool {
        mutant!(programs::WatchIgnored => return true);
        !self.writes()
            && watch.version.map_or(self.base.is_none(), |version| self.state.has_version(version))
            && (watch.exists, watch.expires_at_ms) == (self.state.value.is_some(), self.state.expires_at_ms)
    }

    fn run_program(
        &mut self,
        program: &Program,
        change: &ClientChange,
        environment: &mut Environment,
    ) -> Run {
        if program.watch.is_some_and(|watch| !self.is_unchanged(watch)) {
            return Run::Output(Output::WatchFailed);
        }
        let lacks_room = self.disk_takes != DiskTakes::AllValues || change.growth_refusal.is_some();
        let before = lacks_room.then(|| self.state.clone());
        let output = run_program(program, Some(&change.head.key), &mut self.state, environment);
        // Judged before anything is proposed, so that the refusal is exact. A replica's refusal would leave the outcome open.
        let Some(before) = before.filter(|before| !self.needs_no_room(before)) else {
            return Run::Output(output);
        };
        self.state = before;
        Run::Refused(change.growth_refusal.as_deref().cloned().unwrap_or(Refusal::DiskFull))
    }

    /// Whether a full disk or a keyspace at its quota takes what a program has made of the key.
    fn needs_no_room(&self, before: &KeyState) -> bool {
        let Some(new) = self.state.value.as_ref().filter(|_| self.state.is_written) else { return true };
        self.disk_takes != DiskTakes::NoValues
            && before.value.as_ref().is_some_and(|old| new.len() < old.len() || new == old)
    }

    /// Whether the key has an intent, or may have one in the value that `change` has left out.
    #[inline]
    fn has_intent(&self, change: &ClientChange) -> bool {
        let is_left_out = || !change.head.needs_value && self.state.expires_at_ms == Some(UNFINISHED_AT_MS);
        self.state.value.as_deref().is_some_and(|value| Intent::marks(value) || is_left_out())
    }

    fn run(&mut self, waiter: &mut Waiter, environment: &mut Environment) -> Changed {
        waiter.output = None;
        mutant!(transactions::ChangeIgnoresIntent if waiter.change.step().is_none() && self.has_intent(&waiter.change) => {
            let old = self.state.value.as_deref().and_then(Intent::decode).and_then(|intent| intent.old);
            self.state.expires_at_ms = old.as_ref().and_then(|old| old.expiry.at_ms);
            self.state.value = old.and_then(|old| old.value);
        });
        if self.has_intent(&waiter.change) && waiter.change.waits_for_intents() {
            waiter.output = Some(Arc::new(Run::Blocked(self.state.value.as_deref().and_then(Intent::id_in))));
            return Changed::default();
        }
        if let Some(step) = waiter.change.step() {
            let (newest, is_rewritten) = (self.other_expiry.or(self.base), self.writes());
            let record = SteppedRecord {
                state: &mut self.state,
                newest,
                expires_at_ms: self.base_expires_at_ms,
                is_rewritten,
            };
            waiter.output = Some(Arc::new(Run::Step(record.take(step))));
        } else if let Some(program) = waiter.change.program() {
            let run = || Arc::new(self.run_program(program, &waiter.change, environment));
            waiter.output = Some(waiter.aborted.take().unwrap_or_else(run));
            waiter.aborted = waiter
                .output
                .clone()
                .filter(|output| matches!(**output, Run::Output(Output::Aborted { .. }) | Run::Refused(_)));
        }
        let state = &mut self.state;
        let results = state.run_all(waiter.change.commands());
        let is_written = std::mem::take(&mut state.is_written);
        self.writers += u32::from(is_written);
        // Corrected by `propose` if the round writes.
        let version =
            state.value.as_ref().map(|_| self.base.unwrap_or(Version::new(Timestamp(0), NodeId(0))));
        Changed {
            results,
            is_written,
            version,
            based_on: self.base,
            expires_at_ms: state.expires_at_ms,
            ..Changed::default()
        }
    }

    /// The record and chain of `ballot`, which follow `before`.
    ///
    /// Only the last request that writes gets the ballot as its version: a condition on that of an earlier one must fail.
    pub(super) fn propose(
        mut self,
        ballot: Version,
        before: Option<Record>,
        batch: &mut [Waiter],
    ) -> ChainedRecord {
        assert!(batch.len() == self.requests, "a round proposes for other requests than it has run");
        let (mut current, mut later) = (self.base, self.writers);
        for waiter in batch {
            let is_listed = waiter.is_listed();
            let has_lost_expiry = waiter.is_applied && waiter.sets_other_expiry(self.base_expires_at_ms);
            let Some(changed) = &mut waiter.result else { continue };
            if !waiter.is_applied {
                changed.based_on = current;
                if changed.is_written {
                    later -= 1;
                    let version = Version::new(ballot.timestamp, NodeId(ballot.node.0.wrapping_sub(later)));
                    let id = *waiter.id.get_or_insert(version);
                    if is_listed {
                        self.remember(id, version, changed);
                    }
                    (current, self.chain.written) = (Some(version), Some(version));
                }
                changed.version = current.filter(|_| changed.is_written || changed.version.is_some());
            }
            // The value is still there: answer the version that it has from now on, unless that has the expiry of another write.
            if !self.writes()
                && !has_lost_expiry
                && changed.version.is_some()
                && [self.base, self.chain.written].contains(&changed.version)
            {
                changed.version = Some(ballot);
            }
            waiter.proposed = Some(ballot);
        }
        // A rollback has brought back a value together with its versions.
        if let Some((first, _)) = self.state.versions.filter(|_| self.writes()) {
            self.chain.written = Some(first);
        }
        let (value, at_ms) = match before {
            Some(unchanged) if !self.writes() => (unchanged.value, unchanged.expiry.at_ms),
            _ => (self.state.value, self.state.expires_at_ms),
        };
        let chain = &mut self.chain;
        chain.rounds.retain(|round| round.node != ballot.node && round.timestamp > chain.purged);
        chain.rounds.push(ballot);
        let record = Record { version: ballot, value, expiry: Expiry { version: ballot, at_ms } };
        ChainedRecord { record: Some(record), chain: Some(chain.encode_compact(ballot)) }
    }

    fn remember(&mut self, id: Version, version: Version, changed: &Changed) {
        let chain = &mut self.chain;
        if chain.changes.len() >= CHANGES_MAX {
            chain.horizon = chain.horizon.max(chain.changes.remove(0).id.timestamp);
        }
        let integer = |result: &CommandResult| {
            if let CommandResult::Integer(number) = result { Some(*number) } else { None }
        };
        let number = changed.results.iter().find_map(integer);
        chain.changes.push(MadeChange {
            id,
            version: Some(version).filter(|version| *version != id),
            number,
        });
    }
}

/// What `batch` gets from its first `TIME`: after `base`, and if possible so early that its last one is not after `ballot`.
#[inline]
fn first_us(context: &Context, batch: &[Waiter], base: Option<Version>, ballot: Option<Version>) -> u64 {
    let readings @ 1.. = time_readings_max(batch) else { return 0 };
    let latest_us = ballot.map_or(u64::MAX, |it| it.timestamp.wall_us().saturating_sub(readings - 1));
    let wall_us = context.shared.programs.wall_us(context.now.wall_ms).min(latest_us);
    time::first_us_after(base.map_or(Timestamp(0), |base| base.timestamp), wall_us)
}

pub(super) fn time_readings_max(batch: &[Waiter]) -> u64 {
    batch.iter().map(|waiter| waiter.change.time_readings_max()).sum()
}

/// What commands see of `record`, whose value is `value`.
#[inline]
fn key_state(record: Option<&Record>, value: Option<Bytes>, chain: &Chain, wall_ms: u64) -> KeyState {
    // An intent that has got the expiry of another write still waits for its verdict.
    let is_live = |record: &&Record| {
        value.as_deref().is_some_and(|it| !record.is_expired(wall_ms) || Intent::marks(it))
    };
    let live = record.filter(is_live);
    let base = record.map(|record| record.version);
    KeyState {
        value: live.and(value),
        expires_at_ms: live.and_then(|record| record.expiry.at_ms),
        versions: chain.written.or(base).zip(base),
        wall_ms,
        ..KeyState::default()
    }
}

impl ClientChange {
    /// Lets a [conditional](ClientChange::is_conditional) change skip its read if it would write on this node's `copy`.
    pub fn judge_locally(&mut self, copy: &Promise, wall_ms: u64) {
        let record = copy.held.record.as_ref();
        let value = record.and_then(|record| record.value.clone());
        let mut state = key_state(record, value, &current_chain(copy), wall_ms);
        state.value_bytes_max = u32::MAX;
        state.run_all(self.commands());
        self.is_met_locally = state.is_written && self.is_new();
    }
}

/// The result of a request that was made before, as `version`.
fn repeated(version: Version, number: Option<i64>) -> Changed {
    let results = number.map(CommandResult::Integer).into_iter().collect();
    Changed { results, is_written: true, is_repeated: true, version: Some(version), ..Changed::default() }
}

/// The newest chain, with the put that has written over its record. One that a replica would have purged may be outdated.
fn current_chain(newest: &Promise) -> Chain {
    let encoded = newest.held.chain.as_ref().filter(|chain| chain.ballot.timestamp > newest.purged);
    let mut chain = encoded.map(Chain::decode).unwrap_or_default();
    chain.purged = chain.purged.max(newest.purged);
    chain.changes.retain(|made| made.id.timestamp > chain.purged);
    let version = newest.held.record.as_ref().map(|record| record.version);
    if version != encoded.map(|chain| chain.ballot) {
        (chain.last_put, chain.written) = (chain.last_put.max(version), version);
        let bases = &mut chain.bases;
        bases.listed.retain(|listed| listed.timestamp > chain.purged);
        bases.listed.extend(version);
        if bases.listed.len() > BASES_MAX {
            bases.horizon = bases.horizon.max(Some(bases.listed.remove(0)));
        }
    }
    chain
}
