//! The state machine of anti-entropy, which repairs the differences that hints and read repair have missed.
//!
//! It has four parts. A *round* compares the digests of buckets with the other replicas. A *pull* fetches the records of a bucket
//! that differs. A *proof* establishes that all replicas are equal up to some time, and a *purge* then drops what was dead by
//! then.
//!
//! Suppose that replica C was down while a key was deleted on A and B. In A's next round, the digest of that bucket differs on C.
//! Writes in flight cause differences too, so they compare again as of some seconds ago. The bucket still differs, and C pulls
//! the tombstone. Only now can a proof succeed. Had A and B dropped the tombstone earlier, they would have pulled the old value
//! from C.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::{AsOf, BucketId, Mono, NodeId, Now, Refusal, Timestamp, mutant};
use quorate_wire::{BucketSummary, Compare, CompareSum, Difference, DifferenceKind, ReadResult, Stage};

use crate::answering::{SealedAnswer, SealedAnswers, checksum, compare, led_by};
use crate::budget::Budget;
use crate::effect::{Answer, Applied, Effect, PullScope, Request, Source};
use crate::proof::Proofs;
use crate::pulls::{PullRequest, Pulls};
use crate::purges::Purges;
use crate::replica::Replica;
use crate::rounds::{BUCKETS_MAX, Batches, RECORDS_PER_STEP, Rounds, differing};
use crate::sources::Sources;
use crate::status::{BucketReport, RepairStatus};

/// Surpluses are forgotten after so many intervals. One is wrong if a record arrived during its pull, and was lost to damage later.
const SURPLUS_INTERVALS: u32 = 6;

/// Settings of anti-entropy for a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RepairConfig {
    /// The time between the starts of two rounds.
    pub interval: Duration,
    /// Records written less than this ago may still be in flight, and don't count as differences.
    pub settle: Duration,
    /// `purge_delay`: the least time that tombstones and expired values are kept, and the time between the proof that
    /// all replicas are equal and the purge. Must be longer than any request and than the difference of clocks: an
    /// older write may arrive after its tombstone was purged.
    pub purge_delay: Duration,
    /// Most bytes per second that this shard pulls.
    pub bytes_per_second: u64,
}

impl Default for RepairConfig {
    fn default() -> RepairConfig {
        RepairConfig {
            interval: Duration::from_secs(10),
            settle: Duration::from_secs(3),
            purge_delay: Duration::from_secs(30),
            bytes_per_second: 64 << 20,
        }
    }
}

/// A request without an answer.
#[derive(Debug)]
enum Pending {
    Compare { to: NodeId, stage: Stage, buckets: Vec<BucketSummary> },
    Sum { to: NodeId, buckets: Vec<BucketSummary> },
    Pull(PullRequest),
}

/// The purpose of a seal.
#[derive(Debug)]
enum SealedFor {
    Proof(BucketId),
    Answer { first: u64, index: u32, summary: BucketSummary },
}

/// The anti-entropy of one shard.
#[derive(Debug)]
pub struct AntiEntropy {
    node: NodeId,
    config: RepairConfig,
    rounds: Rounds,
    pulls: Pulls,
    /// When the surpluses of `pulls` were last forgotten.
    surpluses_since: Mono,
    sources: Sources,
    proofs: Proofs,
    purges: Purges,
    answers: SealedAnswers,
    pending: BTreeMap<u64, Pending>,
    seals: BTreeMap<u64, SealedFor>,
    last_ticket: u64,
    /// Whether something happened since the last poll.
    has_changed: bool,
}

impl AntiEntropy {
    /// Anti-entropy for a shard of `node`. Its first round starts after a tenth of the interval.
    pub fn new(node: NodeId, config: RepairConfig) -> AntiEntropy {
        AntiEntropy {
            node,
            config,
            rounds: Rounds::default(),
            pulls: Pulls::new(Budget::new(config.bytes_per_second)),
            surpluses_since: Mono(0),
            sources: Sources::new(node, config.interval),
            proofs: Proofs::default(),
            purges: Purges::default(),
            answers: BTreeMap::new(),
            pending: BTreeMap::new(),
            seals: BTreeMap::new(),
            last_ticket: 0,
            has_changed: true,
        }
    }

    /// Changes the time between rounds and the rate of pulls, also of those in progress.
    pub fn set_pace(&mut self, now: Mono, interval: Duration, bytes_per_second: u64) {
        (self.config.interval, self.config.bytes_per_second) = (interval, bytes_per_second);
        self.rounds.start_round_by(now + interval);
        self.sources.set_interval(interval);
        self.pulls.set_rate(now, bytes_per_second);
    }

    /// Changes [`RepairConfig::settle`], and cancels the repairs that began before.
    pub fn set_settle(&mut self, settle: Duration) {
        (self.config.settle, self.has_changed) = (settle, true);
        self.cancel_repairs();
    }

    /// When [`AntiEntropy::poll`] is due if nothing else happens.
    pub fn next_timer(&self) -> Mono {
        if self.has_changed {
            return Mono(0);
        }
        let timers = [Some(self.rounds.next_timer()), self.pulls.next_timer(), self.purges.next_timer()];
        timers.into_iter().flatten().min().unwrap_or(Mono(u64::MAX))
    }

    /// Runs everything that is due. Call it at [`AntiEntropy::next_timer`].
    pub fn poll(&mut self, now: Now, replica: &dyn Replica, out: &mut Vec<Effect>) {
        self.has_changed = false;
        if let Some(batches) = self.rounds.begin(now, self.config.interval, self.node, replica) {
            self.compare_sums(batches, replica, out);
        }
        if now.mono.since(self.surpluses_since) >= SURPLUS_INTERVALS * self.config.interval {
            self.surpluses_since = now.mono;
            self.pulls.surpluses.clear();
        }
        let written = self.rounds.written(before(now, self.config.settle));
        let purges = &self.purges;
        let batches =
            self.rounds.compare_settled(now.mono, written, replica, |bucket| purges.proven(replica, bucket));
        self.compare(Stage::Written(written), batches, out);
        self.announce_proven(now, replica, out);
        self.prove(now, replica, out);
        self.purge(now, replica, out);
        self.pull(now, replica, out);
    }

    /// Pulls a whole bucket from a replica; [`Effect::Pulled`] reports the end.
    pub fn pull_everything(&mut self, bucket: BucketId, from: NodeId, source: Source) {
        self.pulls.want(bucket, from, PullScope::Everything(source));
        self.has_changed = true;
    }

    /// Asks a complete replica up to when it has purged a bucket; [`Effect::Pulled`] reports that.
    pub fn pull_purge_mark(&mut self, bucket: BucketId, from: NodeId) {
        self.pulls.want(bucket, from, PullScope::PurgeMark);
        self.has_changed = true;
    }

    /// Cancels the pulls of a bucket; their end is not reported.
    pub fn cancel_pulls(&mut self, bucket: BucketId) {
        self.pulls.cancel(bucket);
        self.has_changed = true;
    }

    /// Forgets all that was proven but not purged, and all comparisons under way, because the replicas that a proof needs have changed.
    pub fn forget_proofs(&mut self, out: &mut Vec<Effect>) {
        self.has_changed = true;
        self.cancel_repairs();
        mutant!(aside::ProofSurvivesEpoch => return);
        // Their answers would pass on the marks of other replicas.
        let is_comparison = |pending: &Pending| !matches!(pending, Pending::Pull(_));
        let tickets =
            self.pending.iter().filter(|(_, pending)| is_comparison(pending)).map(|(ticket, _)| *ticket);
        for ticket in tickets.collect::<Vec<_>>() {
            self.on_unanswered(ticket);
        }
        self.seals.clear();
        let answers = std::mem::take(&mut self.answers).into_values();
        out.extend(answers.map(|answer| Effect::Reply { to: answer.to, result: Err(Refusal::Unreachable) }));
        (self.proofs, self.purges) = (Proofs::default(), Purges::default());
    }

    /// A late answer of a member that is set aside could bring a record that the next proof does not cover.
    fn cancel_repairs(&mut self) {
        mutant!(aside::PullSurvivesEpoch => return);
        self.pulls.cancel_settled();
    }

    /// Starts the next round now, or after the current one.
    pub fn start_round_now(&mut self) {
        self.rounds.start_round_now();
        self.has_changed = true;
    }

    /// A request was answered.
    pub fn on_answer(
        &mut self,
        now: Now,
        ticket: u64,
        answer: Answer,
        replica: &dyn Replica,
        out: &mut Vec<Effect>,
    ) {
        match (self.pending.remove(&ticket), answer) {
            (Some(Pending::Compare { to, stage, buckets }), Answer::Compared(Ok(differences))) => {
                self.on_compared(now, to, stage, &buckets, &differences, replica);
            }
            (Some(Pending::Compare { stage, buckets, .. }), _) => self.on_not_compared(stage, &buckets),
            (Some(Pending::Sum { to, buckets }), Answer::Compared(Ok(differences)))
                if differences.is_empty() =>
            {
                self.on_compared(now, to, Stage::Now, &buckets, &[], replica);
            }
            (Some(Pending::Sum { to, mut buckets }), _) => {
                self.rounds.on_ended(Stage::Now);
                for summary in &mut buckets {
                    summary.digest = replica.digest(summary.bucket);
                }
                self.compare_with(to, Stage::Now, &buckets, out);
            }
            (Some(Pending::Pull(request)), answer) => {
                let pull = request.pull;
                let (answer, mut chain) = match answer {
                    Answer::Read(ReadResult::Chained(held)) => {
                        (Answer::Read(ReadResult::Record(held.record)), held.chain)
                    }
                    other => (other, None),
                };
                let found = self.pulls.on_answer(now.mono, replica, request, answer);
                for (bucket, (key, record)) in
                    found.into_iter().flat_map(|(bucket, all)| all.into_iter().map(move |one| (bucket, one)))
                {
                    out.push(Effect::Apply { pull, bucket, key, record, chain: chain.take() });
                }
                self.pulls.take_deletions(pull, out);
            }
            (None, _) => {}
        }
        self.has_changed = true;
    }

    /// Another replica uses these buckets, so the current round compares them too. Call it before the answer that lists them.
    pub fn on_listed(&mut self, buckets: impl Iterator<Item = BucketId>, replica: &dyn Replica) {
        buckets.for_each(|bucket| self.rounds.on_listed(replica, self.node, bucket));
    }

    /// A request will not be answered.
    pub fn on_unanswered(&mut self, ticket: u64) {
        match self.pending.remove(&ticket) {
            Some(Pending::Compare { stage, buckets, .. }) => self.on_not_compared(stage, &buckets),
            Some(Pending::Sum { .. }) => self.rounds.on_ended(Stage::Now),
            Some(Pending::Pull(request)) => self.pulls.on_unanswered(&request),
            None => {}
        }
        self.has_changed = true;
    }

    /// A record of a pull was applied or discarded.
    pub fn on_applied(&mut self, pull: u64, applied: Applied) {
        self.pulls.on_applied(pull, applied);
        self.has_changed = true;
    }

    /// A replica compares its buckets with ours by one checksum. Returns whether all are equal.
    pub fn on_compare_sum(&mut self, from: NodeId, request: &CompareSum, replica: &dyn Replica) -> bool {
        if !request.partitions.is_sorted_by(|before, after| before < after) {
            return false;
        }
        let buckets = led_by(replica, self.node, from, &request.partitions);
        let cost: usize = buckets.iter().map(|bucket| replica.digest_cost(*bucket)).sum();
        let are_equal = cost <= RECORDS_PER_STEP && checksum(replica, &buckets) == request.sum;
        for bucket in buckets.into_iter().filter(|_| are_equal) {
            self.sources.on_equal(bucket);
        }
        are_equal
    }

    /// A replica compares its buckets with ours. `reply` is the shard's id of the request.
    #[expect(clippy::too_many_arguments, reason = "a request, its sender and its id")]
    pub fn on_compare(
        &mut self,
        now: Now,
        from: NodeId,
        reply: u64,
        request: &Compare,
        replica: &dyn Replica,
        out: &mut Vec<Effect>,
    ) {
        let mut differences = Vec::new();
        let (mut to_seal, mut seals, mut cost) = (Vec::new(), true, 0);
        mutant!(PurgeUnsealed => seals = false);
        let latest = Timestamp::from_parts(before(now, self.config.purge_delay / 2), 0);
        for (index, &summary) in (0..).zip(&request.buckets) {
            let kind = match request.stage {
                Stage::Sealed(through) if !replica.may_prove(summary.bucket, through) => {
                    Some(DifferenceKind::Refused)
                }
                // A fast clock must not seal partitions that others write to now.
                Stage::Sealed(through) if through > latest => Some(DifferenceKind::Refused),
                Stage::Sealed(_) if seals => {
                    to_seal.push((index, summary));
                    continue;
                }
                // The sender knows only the cost of its own digests, and its sweep may be far ahead. The next round asks again.
                Stage::Now | Stage::Written(_)
                    if cost > RECORDS_PER_STEP && replica.digest_cost(summary.bucket) > 0 =>
                {
                    Some(DifferenceKind::Refused)
                }
                stage => {
                    cost += replica.digest_cost(summary.bucket);
                    self.differs(now, from, stage, summary, replica)
                }
            };
            differences.extend(kind.map(|kind| Difference { index, kind }));
        }
        let through = match request.stage {
            Stage::Sealed(through) if !to_seal.is_empty() => through,
            _ => return out.push(Effect::Reply { to: reply, result: Ok(differences) }),
        };
        let first = self.last_ticket + 1;
        self.answers
            .insert(first, SealedAnswer { from, to: reply, through, differences, open: to_seal.len() });
        for (index, summary) in to_seal {
            self.seal(SealedFor::Answer { first, index, summary }, summary.bucket, through, out);
        }
    }

    /// A seal is durable and applied.
    pub fn on_sealed(&mut self, now: Now, ticket: u64, replica: &dyn Replica, out: &mut Vec<Effect>) {
        match self.seals.remove(&ticket) {
            Some(SealedFor::Proof(bucket)) => {
                let purged = self.purges.proven(replica, bucket);
                if let Some((through, batches)) = self.proofs.on_sealed(self.node, replica, bucket, purged) {
                    let requests = self.compare(Stage::Sealed(through), batches, out);
                    self.proofs.on_requests_sent(requests);
                }
            }
            Some(SealedFor::Answer { first, index, summary }) => {
                let Some(answer) = self.answers.get(&first) else { return };
                let (from, through) = (answer.from, answer.through);
                let kind = self.differs(now, from, Stage::Sealed(through), summary, replica);
                let Some(answer) = self.answers.get_mut(&first) else { return };
                answer.differences.extend(kind.map(|kind| Difference { index, kind }));
                answer.open -= 1;
                if answer.open == 0
                    && let Some(SealedAnswer { to, differences, .. }) = self.answers.remove(&first)
                {
                    out.push(Effect::Reply { to, result: Ok(differences) });
                }
            }
            None => {}
        }
    }

    /// A seal can't be logged: cancels the proof or the answer that needs it.
    pub fn on_unsealed(&mut self, ticket: u64, why: Refusal, out: &mut Vec<Effect>) {
        match self.seals.remove(&ticket) {
            Some(SealedFor::Proof(_)) => self.proofs.give_up(),
            Some(SealedFor::Answer { first, .. }) => {
                let answer = self.answers.remove(&first);
                out.extend(answer.map(|answer| Effect::Reply { to: answer.to, result: Err(why) }));
            }
            None => {}
        }
    }

    /// Statistics of pulls.
    pub fn status(&self) -> RepairStatus {
        let Pulls { records, bytes, .. } = self.pulls;
        RepairStatus { pulls: self.pulls.len() as u64, records, bytes }
    }

    /// As of when all buckets that this shard compares were identical, wall milliseconds. Each round returns it at most once.
    /// Call it before [`AntiEntropy::poll`], which may begin the next round.
    pub fn take_identical_ms(&mut self) -> Option<u64> {
        self.rounds.take_identical_ms()
    }

    /// The buckets that this shard compares, ordered.
    pub fn buckets(&self) -> impl Iterator<Item = BucketReport> {
        self.rounds.reports()
    }

    fn ask(&mut self, to: NodeId, source: Source, pending: Pending, request: Request, out: &mut Vec<Effect>) {
        self.last_ticket += 1;
        self.pending.insert(self.last_ticket, pending);
        out.push(Effect::Ask { to, ticket: self.last_ticket, request, source });
    }

    /// Sends the first comparisons of a round, as one checksum for each connection.
    fn compare_sums(&mut self, batches: Batches, replica: &dyn Replica, out: &mut Vec<Effect>) {
        for (to, buckets) in batches.into_connections() {
            let ids: Vec<BucketId> = buckets.iter().map(|summary| summary.bucket).collect();
            let request = Request::CompareSum { sum: checksum(replica, &ids), buckets: ids };
            self.ask(to, Source::Complete, Pending::Sum { to, buckets }, request, out);
            self.rounds.on_sent(Stage::Now);
        }
    }

    /// Sends comparisons. Returns how many.
    fn compare(&mut self, stage: Stage, batches: Batches, out: &mut Vec<Effect>) -> usize {
        batches.into_connections().map(|(to, buckets)| self.compare_with(to, stage, &buckets, out)).sum()
    }

    /// Sends the comparisons of one connection. Returns how many.
    fn compare_with(
        &mut self,
        to: NodeId,
        stage: Stage,
        buckets: &[BucketSummary],
        out: &mut Vec<Effect>,
    ) -> usize {
        for chunk in buckets.chunks(BUCKETS_MAX) {
            let request = Request::Compare { stage, buckets: chunk.to_vec() };
            self.ask(
                to,
                Source::Complete,
                Pending::Compare { to, stage, buckets: chunk.to_vec() },
                request,
                out,
            );
            self.rounds.on_sent(stage);
        }
        buckets.len().div_ceil(BUCKETS_MAX)
    }

    #[expect(clippy::too_many_arguments, reason = "a request and its answer")]
    fn on_compared(
        &mut self,
        now: Now,
        from: NodeId,
        stage: Stage,
        buckets: &[BucketSummary],
        differences: &[Difference],
        replica: &dyn Replica,
    ) {
        let differing_at: BTreeMap<u32, DifferenceKind> =
            differences.iter().map(|one| (one.index, one.kind)).collect();
        let mut unequal = Vec::new();
        for (index, summary) in (0..).zip(buckets) {
            let bucket = summary.bucket;
            let Some(&kind) = differing_at.get(&index) else {
                self.on_equal(stage, bucket, from, replica);
                self.on_proven(now, bucket, summary.purged, replica);
                continue;
            };
            unequal.push(bucket);
            let purged = differing(kind);
            if stage == Stage::Now && purged.is_some() {
                self.rounds.on_difference(bucket, from);
                continue;
            }
            if matches!(stage, Stage::Now | Stage::Written(_)) {
                self.rounds.on_unequal(now.wall_ms, replica, bucket, from);
            }
            let Some(purged) = purged else { continue };
            if matches!(stage, Stage::Written(_)) {
                self.rounds.on_missed_write(bucket);
            }
            self.on_proven(now, bucket, purged, replica);
            self.pulls.want(bucket, from, PullScope::Settled);
        }
        self.on_stage_answered(stage, unequal);
    }

    fn on_equal(&mut self, stage: Stage, bucket: BucketId, from: NodeId, replica: &dyn Replica) {
        if matches!(stage, Stage::Now | Stage::Written(_))
            && let Some(as_of_ms) = self.rounds.on_equal(replica, self.node, bucket, from)
        {
            self.proofs.candidates.insert(bucket, Timestamp::from_parts(as_of_ms, 0));
        }
    }

    fn on_not_compared(&mut self, stage: Stage, buckets: &[BucketSummary]) {
        self.on_stage_answered(stage, buckets.iter().map(|summary| summary.bucket).collect());
    }

    fn on_stage_answered(&mut self, stage: Stage, unequal: Vec<BucketId>) {
        match stage {
            Stage::Now | Stage::Written(_) => self.rounds.on_ended(stage),
            Stage::Sealed(_) => self.proofs.on_answer(unequal.into_iter()),
            Stage::Proven => {}
        }
    }

    /// Starts the next proof if there is something to purge and none is running.
    fn prove(&mut self, now: Now, replica: &dyn Replica, out: &mut Vec<Effect>) {
        if !replica.may_seal() {
            return;
        }
        let latest = Timestamp::from_parts(before(now, self.config.purge_delay), 0);
        let Some((through, buckets)) = self.proofs.begin(replica, latest) else { return };
        for bucket in buckets {
            self.seal(SealedFor::Proof(bucket), bucket, through, out);
        }
    }

    /// Reports newly proven buckets to the other replicas.
    fn announce_proven(&mut self, now: Now, replica: &dyn Replica, out: &mut Vec<Effect>) {
        let Some((through, buckets)) = self.proofs.take_proven() else { return };
        let mut batches = Batches::default();
        for bucket in buckets {
            self.on_proven(now, bucket, through, replica);
            batches.add_all(replica, self.node, BucketSummary { bucket, digest: 0, purged: through });
        }
        self.compare(Stage::Proven, batches, out);
    }

    fn on_proven(&mut self, now: Now, bucket: BucketId, through: Timestamp, replica: &dyn Replica) {
        if through > Timestamp(0) && !replica.is_behind(bucket) {
            self.purges.on_proven(now.mono, self.config.purge_delay, replica, bucket, through);
        }
    }

    fn purge(&mut self, now: Now, replica: &dyn Replica, out: &mut Vec<Effect>) {
        while let Some((bucket, through)) = self.purges.next_due(now.mono) {
            // Its disk turned out to be an older copy: the bucket is proven again once everything was pulled.
            if replica.is_behind(bucket) {
                continue;
            }
            out.push(Effect::Purge { bucket, through });
            mutant!(PullSurvivesPurge => continue);
            self.pulls.cancel(bucket);
        }
    }

    fn pull(&mut self, now: Now, replica: &dyn Replica, out: &mut Vec<Effect>) {
        let ended = out.len();
        self.pulls.take_ended(out);
        for effect in &out[ended..] {
            if let Effect::Pulled(pulled) = effect
                && pulled.records > 0
            {
                self.rounds.compare_again(replica, self.node, pulled.bucket);
                self.sources.on_records_pulled(now.mono, pulled.from);
            }
        }
        let settled = Timestamp::from_parts(before(now, self.config.settle), u16::MAX);
        let purges = &self.purges;
        self.pulls.begin(replica, |bucket, scope| {
            let written =
                if matches!(scope, PullScope::Everything(_)) { Timestamp(u64::MAX) } else { settled };
            AsOf::settled(written, purges.proven(replica, bucket))
        });
        for (pending, request) in self.pulls.next_requests(now.mono) {
            self.ask(pending.to, pending.source, Pending::Pull(pending), request, out);
        }
    }

    /// Compares a bucket with a peer's summary. Each replica pulls what it lacks.
    fn differs(
        &mut self,
        now: Now,
        from: NodeId,
        stage: Stage,
        summary: BucketSummary,
        replica: &dyn Replica,
    ) -> Option<DifferenceKind> {
        let purges = &self.purges;
        let purged = |bucket| purges.proven(replica, bucket);
        let kind = compare(replica, self.node, from, stage, summary, purged);
        if matches!(kind, None | Some(DifferenceKind::Digest { .. })) && summary.purged > Timestamp(0) {
            self.on_proven(now, summary.bucket, summary.purged, replica);
        }
        if kind.and_then(differing).is_some() && stage != Stage::Now {
            self.has_changed = true;
            for source in self.sources.choose(now.mono, replica, summary.bucket, from) {
                self.pulls.want(summary.bucket, source, PullScope::Settled);
            }
        } else if kind.is_none() {
            self.sources.on_equal(summary.bucket);
        }
        kind
    }

    fn seal(&mut self, sealed_for: SealedFor, bucket: BucketId, through: Timestamp, out: &mut Vec<Effect>) {
        self.last_ticket += 1;
        self.seals.insert(self.last_ticket, sealed_for);
        out.push(Effect::Seal { ticket: self.last_ticket, bucket, through });
    }
}

fn before(now: Now, time: Duration) -> u64 {
    now.wall_ms.saturating_sub(time.as_millis() as u64)
}
