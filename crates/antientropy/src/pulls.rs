//! The pulls of this shard: waiting, active, and their rate.
//!
//! Invariants:
//! - a bucket is pulled from one replica at a time and from the nearest first, so that the others are only asked for what that
//!   one lacked;
//! - no request is sent beyond the budget or the [window](crate::window); answers may overdraw the budget once.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use quorate_types::{AsOf, BucketId, Mono, NodeId, Record};
use quorate_wire::{Outlined, PageResult, ReadResult};

use crate::budget::Budget;
use crate::effect::{Answer, Applied, Effect, PullScope, Pulled, Request, Source};
use crate::pull::Pull;
use crate::replica::Replica;
use crate::window::{Reservation, Window};

/// The largest number of pulls that run at the same time. Each takes at least one of these slots.
const SLOTS: usize = 512;
/// The slots of a pull from a near replica.
const NEAR_SLOTS: usize = SLOTS / 16;
/// The same while clients come first. Each pull waits for its answers, so they slow down as the nodes get busier.
const NEAR_SLOTS_YIELDING: usize = SLOTS / 2;
/// The usual time for a request to a near replica. A pull whose requests take ten times as long takes a tenth of the slots.
const NEAR_REQUEST: Duration = Duration::from_millis(2);
/// Nothing is requested while this many pulled records wait for the log.
const APPLYING_MAX: usize = 65_536;
/// Approximate size of an entry besides its key and value.
const ENTRY_BYTES: usize = 32;

/// A request of a pull that is not answered yet.
#[derive(Debug)]
pub(crate) struct PullRequest {
    pub(crate) pull: u64,
    pub(crate) to: NodeId,
    pub(crate) source: Source,
    /// The key, if the request reads one.
    key: Option<Bytes>,
    reservation: Reservation,
}

#[derive(Debug)]
pub(crate) struct Pulls {
    waiting: BTreeMap<(BucketId, NodeId), PullScope>,
    active: BTreeMap<u64, Pull>,
    /// What the repairs that found nothing to fetch have left. Without it, each round would list the same keys again until the
    /// other replica has caught up.
    pub(crate) surpluses: BTreeMap<(BucketId, NodeId), u128>,
    next: u64,
    budget: Budget,
    window: Window,
    /// Whether the budget delays a request.
    is_overdrawn: bool,
    pub(crate) records: u64,
    pub(crate) bytes: u64,
}

impl Pulls {
    pub(crate) fn new(budget: Budget) -> Pulls {
        Pulls {
            waiting: BTreeMap::new(),
            active: BTreeMap::new(),
            surpluses: BTreeMap::new(),
            next: 0,
            budget,
            window: Window::default(),
            is_overdrawn: false,
            records: 0,
            bytes: 0,
        }
    }

    /// Queues a pull of a bucket from a replica.
    pub(crate) fn want(&mut self, bucket: BucketId, from: NodeId, scope: PullScope) {
        let wanted = self.waiting.entry((bucket, from)).or_insert(scope);
        *wanted = scope.max(*wanted);
    }

    /// Cancels all pulls of a bucket: later answers are not applied.
    pub(crate) fn cancel(&mut self, bucket: BucketId) {
        self.waiting.extract_if(sources_of(bucket), |_, _| true).for_each(drop);
        self.active.retain(|_, pull| pull.bucket != bucket);
    }

    /// Cancels the pulls that comparisons have asked for. The next round asks for them again.
    pub(crate) fn cancel_settled(&mut self) {
        self.waiting.retain(|_, scope| *scope != PullScope::Settled);
        self.active.retain(|_, pull| pull.scope != PullScope::Settled);
    }

    /// Waiting and active pulls.
    pub(crate) fn len(&self) -> usize {
        self.waiting.len() + self.active.len()
    }

    /// When [`Pulls::next_requests`] may return more if nothing else happens.
    pub(crate) fn next_timer(&self) -> Option<Mono> {
        self.is_overdrawn.then(|| self.budget.next())
    }

    /// Starts waiting pulls. `as_of` returns which records of a bucket are compared.
    pub(crate) fn begin(&mut self, replica: &dyn Replica, as_of: impl Fn(BucketId, PullScope) -> AsOf) {
        if self.waiting.is_empty() || self.active.len() >= SLOTS {
            return;
        }
        let mut taken: usize = self.active.values().map(|pull| slots(replica, pull.from)).sum();
        if taken >= SLOTS {
            return;
        }
        let mut busy: BTreeSet<BucketId> = self.active.values().map(|pull| pull.bucket).collect();
        let mut begun = Vec::new();
        for bucket in self.waiting.keys().map(|(bucket, _)| *bucket).filter(|bucket| busy.insert(*bucket)) {
            let sources = self.waiting.range(sources_of(bucket)).map(|((_, from), scope)| (*from, *scope));
            let nearest = sources.min_by_key(|(from, _)| (replica.is_remote(*from), replica.distance(*from)));
            let Some((from, scope)) = nearest.filter(|_| taken < SLOTS) else { break };
            taken += slots(replica, from);
            begun.push(Pull::new(replica, bucket, from, scope, as_of(bucket, scope)));
        }
        for mut pull in begun {
            let surplus = self.surpluses.remove(&(pull.bucket, pull.from));
            if let Some(surplus) = surplus.filter(|_| pull.scope == PullScope::Settled) {
                pull.expect_surplus(surplus);
            }
            self.waiting.remove(&(pull.bucket, pull.from));
            self.next += 1;
            self.active.insert(self.next, pull);
        }
    }

    pub(crate) fn set_rate(&mut self, now: Mono, bytes_per_second: u64) {
        self.budget.set_rate(now, bytes_per_second);
    }

    /// The requests that the budget and the window allow, those of older pulls first.
    pub(crate) fn next_requests(&mut self, now: Mono) -> Vec<(PullRequest, Request)> {
        let mut requests = Vec::new();
        if self.active.is_empty() {
            self.window.reset_estimates();
        }
        self.is_overdrawn = now < self.budget.next() && !self.active.is_empty();
        if self.is_overdrawn || self.active.values().map(|pull| pull.applying).sum::<usize>() >= APPLYING_MAX
        {
            return requests;
        }
        for (&id, pull) in &mut self.active {
            let source =
                if let PullScope::Everything(source) = pull.scope { source } else { Source::Complete };
            while !self.window.is_full()
                && let Some((request, key)) = pull.next_request()
            {
                let reservation = self.window.reserve(&request);
                requests.push((PullRequest { pull: id, to: pull.from, source, key, reservation }, request));
            }
        }
        requests
    }

    /// An answer arrived. Returns the records to apply, with their bucket.
    pub(crate) fn on_answer(
        &mut self,
        now: Mono,
        replica: &dyn Replica,
        request: PullRequest,
        answer: Answer,
    ) -> Option<(BucketId, Vec<(Bytes, Record)>)> {
        let bytes = bytes_of(&answer);
        self.window.release(request.reservation, Some(bytes));
        self.budget.spend(now, bytes);
        self.bytes += bytes as u64;
        let pull = self.active.get_mut(&request.pull)?;
        Some((pull.bucket, pull.on_answer(replica, request.key, answer)))
    }

    /// Asks for the deletions of siblings that the last answer to `pull` has shown to be needed.
    pub(crate) fn take_deletions(&mut self, pull: u64, out: &mut Vec<Effect>) {
        let all = self.active.get_mut(&pull).into_iter().flat_map(|it| it.purged_siblings.drain(..));
        out.extend(all.map(|purged| Effect::DeleteSiblings { pull, purged }));
    }

    pub(crate) fn on_unanswered(&mut self, request: &PullRequest) {
        self.window.release(request.reservation, None);
        if let Some(pull) = self.active.get_mut(&request.pull) {
            pull.on_unanswered();
        }
    }

    pub(crate) fn on_applied(&mut self, pull: u64, applied: Applied) {
        self.records += u64::from(applied == Applied::Changed);
        if let Some(pull) = self.active.get_mut(&pull) {
            pull.on_applied(applied);
        }
    }

    /// Pulls that ended since the last call.
    pub(crate) fn take_ended(&mut self, out: &mut Vec<Effect>) {
        self.active.retain(|_, pull| {
            let Some(is_complete) = pull.ended() else { return true };
            let Pull { bucket, from, scope, records, sealed, purged, votes_purged, is_source_behind, .. } =
                *pull;
            if let Some(surplus) = pull.surplus.filter(|_| is_complete && scope == PullScope::Settled) {
                self.surpluses.insert((bucket, from), surplus);
            }
            let pulled = Pulled {
                bucket,
                from,
                scope,
                records,
                sealed,
                purged,
                votes_purged,
                is_complete,
                is_source_behind,
            };
            out.push(Effect::Pulled(pulled));
            false
        });
    }
}

fn sources_of(bucket: BucketId) -> RangeInclusive<(BucketId, NodeId)> {
    (bucket, NodeId(0))..=(bucket, NodeId(u32::MAX))
}

/// The slots that a pull from `source` takes.
fn slots(replica: &dyn Replica, source: NodeId) -> usize {
    let near = if replica.should_yield() { NEAR_SLOTS_YIELDING } else { NEAR_SLOTS };
    let slowdown = (replica.distance(source).as_millis() / NEAR_REQUEST.as_millis()) as usize;
    (near / slowdown.max(1)).max(1)
}

fn bytes_of(answer: &Answer) -> usize {
    let record =
        |key: usize, record: &Record| ENTRY_BYTES + key + record.value.as_ref().map_or(0, Bytes::len);
    match answer {
        Answer::Outlined(Outlined::Ranges { digests, .. } | Outlined::RangesWithVotes { digests, .. }) => {
            16 * digests.len()
        }
        Answer::Outlined(Outlined::Keys { entries, .. }) => {
            entries.iter().map(|listed| 18 + listed.key.len()).sum()
        }
        Answer::Read(ReadResult::Record(Some(held))) => record(0, held),
        Answer::Page(PageResult::Page { entries, .. } | PageResult::WithChanges { entries, .. }) => {
            entries.iter().map(|(key, held)| record(key.len(), held)).sum()
        }
        _ => ENTRY_BYTES,
    }
}
