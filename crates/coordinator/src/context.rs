//! The state that all tasks share, and the context of one call.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_commands::Environment;
use quorate_membership::Topology;
use quorate_types::{
    BucketId, KeyspaceId, Limit, Mono, NodeId, Now, PartitionId, ReadOutcome, Receipt, Record, Refusal,
    TruncationMark, mutant,
};
use quorate_wire::{Decision, Failure, Hold, Holder, Response, ResponseBody};

use crate::access::{AccessResult, AccessTicket, Found};
use crate::answer::{Findings, PlanError, ReadEnd, WatchReadResult};
use crate::caches::Caches;
use crate::config::CoordinatorConfig;
use crate::counters::Counters;
use crate::deadlines::Deadlines;
use crate::effect::Effect;
use crate::handover::{Blocked, Handover};
use crate::head::{Head, Owner};
use crate::kept_values::KeptValues;
use crate::latency::Latencies;
use crate::limits::{DiskTakes, HedgeBudget, LargeWrite};
use crate::load::Load;
use crate::replicas::{ReplicaMask, Replicas};
use crate::request::Liveness;
use crate::slab::Slot;
use crate::slow::RequestTarget;

/// How long a replica is asked last after it refused a read because it is incomplete.
const ASKED_LAST_FOR: Duration = Duration::from_secs(1);

/// The state that all tasks of one coordinator share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) config: CoordinatorConfig,
    pub(crate) topology: Arc<Topology>,
    /// Its members that are declared lost. They count as down even if they run: nothing is pulled from them.
    pub(crate) lost: Vec<NodeId>,
    pub(crate) deadlines: Deadlines,
    pub(crate) counters: Counters,
    pub(crate) load: Load,
    pub(crate) hedges: HedgeBudget,
    pub(crate) latencies: Latencies,
    /// Replicas that refused a read because they are incomplete, with the time until which others are preferred.
    pub(crate) behind: BTreeMap<NodeId, Mono>,
    /// The truncation mark of each keyspace, as far as known.
    pub(crate) truncated: BTreeMap<KeyspaceId, TruncationMark>,
    /// For each serial keyspace, the time of its runner when that last admitted a page.
    pub(crate) runner_times: BTreeMap<KeyspaceId, Option<u64>>,
    pub(crate) caches: Caches,
    pub(crate) kept_values: KeptValues,
    /// Empty between the calls of the coordinator.
    pub(crate) handovers: VecDeque<Handover>,
    pub(crate) programs: Environment,
    pub(crate) disk_takes: DiskTakes,
    pub(crate) large_writes: Vec<LargeWrite>,
}

impl Shared {
    /// Whether `node` is in another data centre.
    pub(crate) fn is_remote(&self, node: NodeId) -> bool {
        self.topology.has_datacenters()
            && self.topology.datacenter_of(node) != self.topology.datacenter_of(self.config.node)
    }

    pub(crate) fn is_alive(&self, live: &dyn Liveness, node: NodeId) -> bool {
        (node == self.config.node || live.is_alive(node))
            && (self.lost.is_empty() || !self.lost.contains(&node))
    }

    pub(crate) fn alive(&self, live: &dyn Liveness, replicas: &Replicas) -> ReplicaMask {
        replicas.members_where(|node| self.is_alive(live, node))
    }

    /// `node` is incomplete, or is late with a value or a repair. It may serve other reads, so it is asked last
    /// instead of never.
    pub(crate) fn ask_last(&mut self, now: Mono, node: NodeId) {
        self.behind.insert(node, now + ASKED_LAST_FOR);
    }

    /// Whether `node` is incomplete or silent.
    pub(crate) fn is_asked_last(&self, now: Mono, node: NodeId) -> bool {
        self.behind.get(&node).is_some_and(|until| now < *until)
            || self.latencies.silent_since(now, node).is_some()
    }

    pub(crate) fn p99(&self, live: &dyn Liveness, node: NodeId) -> Option<Duration> {
        live.read_p99(node).or_else(|| self.latencies.p99(node))
    }
}

pub(crate) fn lost_members(topology: &Topology) -> Vec<NodeId> {
    topology.members().iter().filter(|member| member.state.is_lost()).map(|member| member.node).collect()
}

/// The context of one call: the time, the shared state and the effects.
pub(crate) struct Context<'a> {
    pub(crate) now: Now,
    pub(crate) shared: &'a mut Shared,
    pub(crate) out: &'a mut Vec<Effect>,
}

impl Context<'_> {
    pub(crate) fn counters(&mut self) -> &mut Counters {
        &mut self.shared.counters
    }

    #[inline]
    pub(crate) fn load(&mut self) -> &mut Load {
        &mut self.shared.load
    }

    /// What distant nodes and slow disks add to one step of a transaction.
    pub(crate) fn step_time(&self, live: &dyn Liveness, keyspace: KeyspaceId) -> Duration {
        live.distance_max()
            + live.sync_time(&self.shared.topology, BucketId { keyspace, partition: PartitionId(0) })
    }

    /// Hands a read at a majority over to the waits if its `newest` record is an intent, and returns whether it did.
    #[inline]
    pub(crate) fn waits_for_intent(&mut self, read: &Head, newest: Option<&Record>) -> bool {
        let Some(id) = newest.and_then(Record::intent_id).filter(|_| read.owner.waits_for_intents()) else {
            return false;
        };
        mutant!(transactions::GetShowsOld if matches!(read.owner, Owner::Client(_)) => return false);
        self.hand_over(Handover::Wait(Blocked::Read(Box::new(read.clone())), id));
        true
    }

    /// The end of `read` with the newest record of its key. A client gets the old state of an intent.
    #[inline]
    pub(crate) fn read_end(&mut self, read: &Head, newest: Option<Record>) -> ReadEnd {
        match read.owner {
            Owner::Access(_) | Owner::Wait(_) => ReadEnd::Stored(Found::of(newest)),
            Owner::Runner(_) if !read.needs_value && newest.as_ref().is_some_and(|it| it.value.is_some()) => {
                ReadEnd::Stored(Found::of(newest))
            }
            Owner::Watch(_) => ReadEnd::Outcome(self.read_outcome(read, newest)),
            _ => ReadEnd::Outcome(self.read_outcome(read, newest.and_then(Record::without_intent))),
        }
    }

    /// Tells all nodes that `holder` no longer holds `keys`.
    pub(crate) fn end_hold(&mut self, keyspace: KeyspaceId, keys: Vec<Bytes>, holder: Holder) {
        self.out.push(Effect::Hold(Box::new(Hold { keyspace, keys, holder, time_ms: 0 })));
    }

    pub(crate) fn end_access(&mut self, ticket: AccessTicket, result: AccessResult) {
        self.shared.load.accesses = self.shared.load.accesses.saturating_sub(1);
        self.out.push(Effect::AccessEnded(ticket, Box::new(result)));
    }

    /// What `read` returns for the newest record of its key. A runner gets an expired one too, and judges it by the time of its run.
    #[inline]
    pub(crate) fn read_outcome(&mut self, read: &Head, newest: Option<Record>) -> ReadOutcome {
        let judges_expiry = || {
            mutant!(summaries::ReadJudgesExpiry => return true);
            !matches!(read.owner, Owner::Runner(_))
        };
        let mut outcome = match newest {
            None => ReadOutcome::NotFound { expired: None },
            Some(Record { value: None, version, .. }) => ReadOutcome::Deleted { version },
            Some(record) if record.is_expired(self.now.wall_ms) && judges_expiry() => {
                ReadOutcome::NotFound { expired: Some(record.version) }
            }
            Some(record) => ReadOutcome::Found { record },
        };
        self.shared.caches.on_read(read, &mut outcome);
        outcome
    }

    pub(crate) fn hand_over(&mut self, handover: Handover) {
        self.shared.handovers.push_back(handover);
    }

    /// Wakes `slot` when `at` has passed.
    pub(crate) fn wake(&mut self, at: Mono, slot: Slot) {
        self.shared.deadlines.file(self.now.mono, at, slot);
    }

    /// Answers a request other than a read.
    #[inline]
    pub(crate) fn answer(&mut self, owner: Owner, body: ResponseBody, receipt: Option<Box<Receipt>>) {
        self.answer_with_record(owner, body, receipt, None);
    }

    /// The same for a change, whose answer rests on `record`.
    #[expect(clippy::inline_always, reason = "a call would copy the body")]
    #[inline(always)]
    pub(crate) fn answer_with_record(
        &mut self,
        owner: Owner,
        body: ResponseBody,
        receipt: Option<Box<Receipt>>,
        record: Option<&Record>,
    ) {
        match owner {
            Owner::Client(origin) => {
                let response = Response { number: origin.number, body, receipt };
                self.out.push(Effect::Answer { origin, response });
            }
            Owner::Peer(to) => {
                let decision = Decision::new(body, receipt, record.filter(|_| to.wants_record).cloned());
                self.out.push(Effect::Decided { to, decision: Box::new(decision) });
            }
            Owner::Runner(ticket) => {
                self.out.push(Effect::Accessed { ticket, body: Box::new(body), omitted_bytes: 0 });
            }
            Owner::Nobody => {}
            Owner::Write { .. } | Owner::Watch(_) | Owner::Wait(_) | Owner::Access(_) => {
                unreachable!("this owner gets no response")
            }
        }
    }

    /// Answers a read. Only that of a watch has `findings`.
    #[inline]
    pub(crate) fn end_read(
        &mut self,
        owner: Owner,
        end: ReadEnd,
        receipt: Option<Box<Receipt>>,
        findings: Option<Findings>,
    ) {
        match owner {
            Owner::Write { number, .. } => self.out.push(Effect::ReadFirst { number, end, receipt }),
            Owner::Watch(number) => {
                let mut result = Box::new(WatchReadResult::new(end, findings.unwrap_or_default()));
                // The old state of an intent is that of the home. A watcher elsewhere may have got a later put that never arrived there.
                let has_intent = result.record.as_ref().is_some_and(|record| record.intent_id().is_some());
                result.is_confirmed &= !(has_intent && self.shared.topology.has_datacenters());
                self.out.push(Effect::WatchRead { number, result });
            }
            Owner::Wait(number) => self.hand_over(Handover::Polled(Slot(number), Box::new(end), receipt)),
            Owner::Access(ticket) => match end {
                ReadEnd::Stored(found) => self.end_access(ticket, AccessResult::Found(found)),
                ReadEnd::Failed(_, failure) => self.end_access(ticket, AccessResult::Failed(failure)),
                ReadEnd::Outcome(_) | ReadEnd::Siblings(_) => {
                    unreachable!("an access gets the record as it is stored")
                }
            },
            Owner::Runner(ticket) => {
                let (body, omitted_bytes) = match end {
                    ReadEnd::Stored(Found { record: Some(record), value_bytes, .. }) => {
                        let omitted_bytes = value_bytes - record.value.as_ref().map_or(0, Bytes::len);
                        (ResponseBody::Read(ReadOutcome::Found { record }), omitted_bytes as u32)
                    }
                    end => (end.into(), 0),
                };
                self.out.push(Effect::Accessed { ticket, body: Box::new(body), omitted_bytes });
            }
            _ => self.answer(owner, end.into(), receipt),
        }
    }

    /// Counts a request that its plan does not allow. Returns why, for the answer, unless it was refused and has its answer.
    pub(crate) fn decline(
        &mut self,
        owner: Owner,
        why: PlanError,
    ) -> Option<(Failure, Option<Box<Receipt>>)> {
        let (declined, receipt) = match why {
            PlanError::Refused(reason) => {
                self.refuse(owner, reason);
                return None;
            }
            PlanError::NotServed(declined, receipt) => (declined, receipt),
        };
        match &declined {
            Failure::Refused(_) => self.counters().requests_rejected += 1,
            Failure::Unavailable { .. } | Failure::TimedOut { .. } => self.counters().unavailable += 1,
        }
        Some((declined, receipt))
    }

    /// Refuses a request of any kind that can't be accepted now.
    pub(crate) fn refuse(&mut self, owner: Owner, reason: Refusal) {
        let counters = self.counters();
        counters.refused_at_once += 1;
        if let Some(limit @ (Limit::Requests | Limit::RequestBytes)) = reason.limit() {
            counters.hits.add(limit);
        }
        self.end_read(owner, ReadEnd::refused(reason), None, None);
    }

    /// Whether the request of `owner` is reported as slow if it is answered now.
    #[inline]
    pub(crate) fn is_slow(&self, owner: &Owner) -> bool {
        owner.tag().is_some_and(|tag| self.shared.config.is_slow(self.now.mono, tag))
    }

    /// Reports a request that a transaction has made slow, if it is. It has the `key` unless it is that transaction.
    pub(crate) fn report_if_slow(&mut self, owner: Owner, keyspace: KeyspaceId, key: Option<&Bytes>) {
        if self.is_slow(&owner) {
            let target = key.cloned().map_or(RequestTarget::Keyspace, RequestTarget::Key);
            self.out.push(Effect::SlowByTransaction(owner, keyspace, Box::new(target)));
        }
    }

    /// Microseconds since `start`, for a receipt.
    pub(crate) fn elapsed_us(&self, start: Mono) -> u32 {
        u32::try_from(self.now.mono.since(start).as_micros()).unwrap_or(u32::MAX)
    }

    /// Milliseconds until `deadline`, rounded up: the time that the replica may still use.
    pub(crate) fn time_left_ms(&self, deadline: Mono) -> u32 {
        let left = deadline.since(self.now.mono).as_nanos().div_ceil(1_000_000);
        u32::try_from(left).unwrap_or(u32::MAX)
    }
}
