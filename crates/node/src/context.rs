//! What the upper parts of a shard share: the time, the settings, the topology, and the ways to send and to report.
//!
//! The store, the coordinator, the jobs and the agreement are not in it. A function that needs one of them takes it as a
//! parameter, so its signature shows whether it can change it.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_coordinator::{Origin, RequestTarget};
use quorate_types::{KeyspaceId, Limit, Mono, NodeId, Now, Refusal, Trace};
use quorate_wire::ReplicaWrite;

use crate::clock::Clock;
use crate::config::ShardConfig;
use crate::counters::NodeCounters;
use crate::effects::Effects;
use crate::outcome::{JobResult, Outcome};
use crate::peers::Peers;
use crate::peers::outbound::write_bytes;
use crate::report::Report;
use crate::slow::WaitedFor;
use crate::topology::ShardTopology;
use crate::waiter::Mutation;

/// The lower parts of a shard, borrowed for one step. Only the shard can change the settings and the topology.
pub(crate) struct Context<'a> {
    pub(crate) now: Now,
    pub(crate) config: &'a ShardConfig,
    pub(crate) topology: &'a ShardTopology,
    pub(crate) peers: &'a mut Peers,
    pub(crate) clock: &'a mut Clock,
    pub(crate) report: &'a mut Report,
    pub(crate) counters: &'a mut NodeCounters,
    pub(crate) outcomes: &'a mut VecDeque<Outcome>,
    pub(crate) out: &'a mut Effects,
}

impl Context<'_> {
    /// Reports a result to the parts above.
    pub(crate) fn emit(&mut self, outcome: Outcome) {
        self.outcomes.push_back(outcome);
    }

    /// Reports a result to the background jobs.
    pub(crate) fn notify_jobs(&mut self, result: JobResult) {
        self.emit(Outcome::Job(result));
    }

    /// Whether `replace_after` has given up another one of `replicas`, which may have the last copy of what this node has lost.
    pub(crate) fn awaits_one_of(&self, replicas: &[NodeId]) -> bool {
        !self.config.membership.replace_from_minority
            && replicas
                .iter()
                .any(|other| *other != self.config.node && self.topology.current().is_still_awaited(*other))
    }

    /// If the request of `origin` is slow, records what it has waited for `since` a time, or else since it arrived.
    #[inline]
    pub(crate) fn record_if_slow(
        &mut self,
        origin: Origin,
        since: Option<Mono>,
        wait: impl FnOnce() -> Option<(KeyspaceId, RequestTarget, WaitedFor)>,
    ) {
        if self.config.coordinator.is_slow(self.now.mono, origin.tag)
            && let Some((keyspace, target, what)) = wait()
        {
            let from = since.map_or(Duration::ZERO, |since| origin.tag.elapsed(since));
            let to = origin.tag.elapsed(self.now.mono);
            self.report.slow_answer(origin, keyspace, target).waited(what, from, to);
        }
    }

    /// Adds a write to this tick's batch for the replica's shard. If it is refused, its waiter gets no other result.
    #[inline]
    pub(crate) fn write_remote(
        &mut self,
        to: NodeId,
        mutation: Mutation,
        time_left_ms: u32,
        trace: Option<&Trace>,
    ) -> Result<(), Refusal> {
        let Mutation { write, purpose, waiter } = mutation;
        let Some(link) = self.peers.outbound_to(to, write.token.partition()) else {
            self.counters.writes_unsent += 1;
            return Err(Refusal::Unreachable);
        };
        if !link.has_room(write_bytes(&write), &self.config.limits) {
            self.counters.hits.add(Limit::LinkOutstandingBytes);
            return Err(Refusal::overloaded(Limit::LinkOutstandingBytes));
        }
        let write = ReplicaWrite::from_record(write.keyspace, write.key, write.record);
        link.push(self.now.mono, ReplicaWrite { purpose, time_left_ms, ..write }, waiter, trace);
        Ok(())
    }
}
