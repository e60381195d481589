//! The coordinator's decisions about *direct* reads, which get a task only if they turn out to need one.
//!
//! Most reads ask this node and at most one other, find the same record on both, and are answered. For those, the node reads its
//! copy and lets the other replica confirm many keys with one message. If that replica differs, refuses or is slow, the read
//! becomes an ordinary task in the state that it would have reached by then. So only the task merges, repairs, hedges and fails.

use std::time::Duration;

use quorate_membership::ReplicaSets;
use quorate_types::{KeyspaceId, Level, Mono, NodeId, ReadRepairPolicy, Record, mutant};
use quorate_wire::{FullIf, ReadResult, Response, ResponseBody};

use super::Reads;
use super::progress::distance;
use super::task::ReadTask;
use crate::access::{AccessResult, Found};
use crate::context::Context;
use crate::head::{Head, Origin, Owner};
use crate::latency::SILENT_AFTER_MIN;
use crate::load::Charge;
use crate::plan::{Operation, Plan, admit, choose_replicas};
use crate::replicas::{ReplicaMask, Replicas};
use crate::request::{Liveness, ReadHandle};

/// The routes of this many replica sets are remembered within a tick.
const ROUTES_MAX: usize = 16;

/// Who must answer a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReadRoute {
    /// The replica that must have the same record, unless this node's copy meets the level alone.
    pub confirmed_by: Option<NodeId>,
}

/// A route that holds for all settled partitions with these replicas, until the time or the liveness changes.
#[derive(Debug)]
pub(crate) struct KnownRoute {
    request: (KeyspaceId, Option<Level>),
    replicas: Replicas,
    route: Option<ReadRoute>,
}

/// The coordinator, borrowed for the direct reads of one moment.
pub struct DirectReader<'a> {
    pub(crate) context: Context<'a>,
    pub(crate) live: &'a dyn Liveness,
    pub(crate) tasks: &'a mut Reads,
    pub(crate) routes: &'a mut Vec<KnownRoute>,
}

impl DirectReader<'_> {
    /// The route of a read, or `None` if it needs a task from the start.
    #[inline]
    pub fn route(&mut self, read: &Head) -> Option<ReadRoute> {
        if self.is_slow(read) || admit(&self.context, read.deadline, read.key.len() as u64).is_err() {
            return None;
        }
        let shared = &*self.context.shared;
        let sets = shared.topology.keyspace(read.keyspace)?.replica_sets(read.token.partition());
        let ReplicaSets::Settled(replicas) = sets else { return None };
        if !replicas.contains(&shared.config.node) {
            return None;
        }
        // While a home changes, partitions with the same replicas have different quorums.
        if shared.topology.has_datacenters() {
            return self.find_route(read);
        }
        let request = (read.keyspace, read.level);
        let is_same = |known: &&KnownRoute| known.request == request && known.replicas.as_slice() == replicas;
        if let Some(known) = self.routes.iter().find(is_same) {
            debug_assert_eq!(known.route, self.find_route(read));
            return known.route;
        }
        let route = self.find_route(read);
        if self.routes.len() < ROUTES_MAX {
            self.routes.push(KnownRoute {
                request,
                replicas: Replicas::new(replicas.iter().copied()),
                route,
            });
        }
        route
    }

    fn plan(&self, read: &Head) -> Option<Plan> {
        let plan = choose_replicas(&self.context, self.live, read.bucket(), read.level, Operation::Read).ok();
        plan.filter(|plan| plan.quorum.stand_ins.is_empty())
    }

    #[inline(never)]
    fn find_route(&self, read: &Head) -> Option<ReadRoute> {
        let Plan { read_repair, quorum, alive, .. } = &self.plan(read)?;
        let this = self.context.shared.config.node;
        let own = ReplicaMask::one(quorum.replicas.member(this).filter(|own| alive.contains(*own))?);
        let compares_all = *read_repair == ReadRepairPolicy::Background;
        if compares_all && own != quorum.replicas.all() || distance(&self.context, self.live, this) > 0 {
            return None;
        }
        mutant!(reads::NotConfirmed => return Some(ReadRoute { confirmed_by: None }));
        if quorum.is_met_by(own) {
            return Some(ReadRoute { confirmed_by: None });
        }
        let others = alive.iter().filter(|other| quorum.is_met_by(own.or(ReplicaMask::one(*other))));
        // Among equally near replicas each node prefers its successor, so that batches are large and the load is even.
        let preference =
            |node: &NodeId| (distance(&self.context, self.live, *node), node.0.wrapping_sub(this.0));
        let nearest = others.map(|other| quorum.replicas.node(other)).min_by_key(preference)?;
        Some(ReadRoute { confirmed_by: Some(nearest) })
    }

    /// Whether a read must be reported as slow, which only a task does.
    #[inline]
    pub fn is_slow(&self, read: &Head) -> bool {
        self.context.is_slow(&read.owner)
    }

    /// Ends a read whose replicas all have `record`, which is no intent that it would wait for. A client's answer goes to `answers`.
    #[expect(clippy::inline_always, reason = "a call would copy the record and the response")]
    #[inline(always)]
    pub fn answer(&mut self, read: &Head, record: Option<Record>, answers: &mut Vec<(Origin, Response)>) {
        let shared = &mut *self.context.shared;
        shared.counters.reads_answered += 1;
        shared.hedges.earn(&shared.config.hedge);
        if let Owner::Access(ticket) = read.owner {
            return self.context.end_access(ticket, AccessResult::Found(Found::of(record)));
        }
        let body = ResponseBody::Read(self.context.read_outcome(read, record));
        let origin = read.origin();
        answers.push((origin, Response { number: origin.number, body, receipt: None }));
    }

    /// Counts a read that waits for its confirmation against the limits, in the charge of its batch.
    #[inline]
    pub fn hold(&mut self, batch: &mut Charge, bytes: u64) {
        self.context.load().add_request(batch, bytes);
    }

    /// Undoes [`DirectReader::hold`] for a batch, whose reads are answered now or become tasks.
    pub fn release(&mut self, batch: &mut Charge) {
        self.context.load().withdraw(batch);
    }

    /// How long a task would wait for `peer` before it considers another replica.
    pub fn hedge_delay(&self, peer: NodeId) -> Duration {
        let policy = self.context.shared.config.hedge;
        let p99 = self.context.shared.p99(self.live, peer).unwrap_or(policy.delay_unmeasured);
        if policy.extra_percent_max == 0 {
            Duration::MAX
        } else {
            p99.max(policy.delay_min).min(SILENT_AFTER_MIN)
        }
    }

    /// `peer` has answered this many reads that were sent to it together.
    pub fn record_latency(&mut self, peer: NodeId, sent_at: Mono, reads: usize) {
        let now = self.context.now.mono;
        self.context.shared.latencies.record_many(now, peer, now.since(sent_at), reads as u32);
    }

    /// Makes the task of a read that has this node's result and waits for `peer`. Returns `None` if it must start again.
    pub fn continue_as_task(
        &mut self,
        read: &Head,
        own: ReadResult,
        peer: NodeId,
        sent_at: Mono,
    ) -> Option<ReadHandle> {
        let plan = self.plan(read)?;
        let Context { now, shared, out } = &mut self.context;
        shared.hedges.earn(&shared.config.hedge);
        let mut then = Context { now: *now, shared, out };
        then.now.mono = sent_at;
        let slot = self.tasks.insert(ReadTask::new(&mut then, self.live, read.clone(), &plan));
        self.tasks.get_mut(slot)?.resume(&mut then, slot, own, peer);
        Some(slot.into())
    }

    /// `peer` has neither confirmed a read nor sent its own result.
    pub fn ask_separately(&mut self, handle: ReadHandle, peer: NodeId) {
        if let Some(task) = self.tasks.get_mut(handle.slot())
            && let Some(member) = task.tracker.quorum.replicas.member(peer)
            && task.tracker.waiting.contains(member)
        {
            task.ask(&mut self.context, handle.slot(), member, FullIf::Always);
        }
    }
}
