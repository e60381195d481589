//! Purges tombstones and expired values.
//!
//! A tombstone must stay until every replica has it, or an older value could come back. So a keyspace with several replicas
//! is purged only as far as anti-entropy has proven them equal. For example, a key is deleted while n3 is down: its
//! tombstone stays, however old it gets, until n3 has returned and was compared. A keyspace with one replica needs no
//! proof, and is purged after `purge_delay`, or after [`BACKLOG_DELAY`] if it has many dead records. After a move it is not
//! purged for `purge_delay`, in which watches turn to its new replica.
//!
//! A step starts when the last one is fully applied, and drops a few thousand records, so that requests wait for about 2
//! ms.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_membership::Placement;
use quorate_store::log::PartitionMark;
use quorate_types::{BucketId, KeyspaceId, Mono, Now, PartitionId, Timestamp, mutant};

use super::Job;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::outcome::JobResult;
use crate::peers::Peers;
use crate::replica::LocalReplica;
use crate::replica::seals::{BACKLOG_DELAY, before};
use crate::topology::ShardTopology;

/// The time between two steps of a round.
const STEP: Duration = Duration::from_millis(10);
/// The least time between two rounds over the keyspaces with one replica.
const ROUND: Duration = Duration::from_millis(500);
/// Above this many dead records in these keyspaces, memory matters more than the time for which a write can be repeated.
const BACKLOG_RECORDS: u64 = 4_096;
/// The target size of a step: the next one gets fewer partitions above it, more below it.
const DROPPED_PER_STEP: usize = 4_096;
/// Most partitions of a step.
const PARTITIONS_MAX: usize = 256;

const START: (KeyspaceId, PartitionId) = (KeyspaceId(0), PartitionId(0));

/// The current round of purges.
#[derive(Debug)]
pub(crate) struct Purges {
    /// When the next round over the keyspaces with one replica may start; `None` before the first tick.
    round_due: Option<Mono>,
    /// When the next round is due without a backlog.
    regular_due: Mono,
    /// Up to when the current round purges.
    through: Option<Timestamp>,
    /// When the next step is due.
    step_due: Mono,
    /// Where the next step starts.
    next: (KeyspaceId, PartitionId),
    /// Purges that all replicas agreed on: these are first.
    agreed: BTreeMap<(KeyspaceId, PartitionId), Timestamp>,
    /// The partitions that have moved lately, each with the time until which rounds leave it out.
    moved: BTreeMap<PartitionId, Mono>,
    /// Partitions per step.
    partitions: usize,
    /// The records that the last step has dropped so far.
    dropped: usize,
}

impl Job for Purges {
    fn new(_: &ShardConfig, _: &ShardTopology) -> Purges {
        Purges {
            round_due: None,
            regular_due: Mono(0),
            through: None,
            step_due: Mono(0),
            next: START,
            agreed: BTreeMap::new(),
            moved: BTreeMap::new(),
            partitions: 1,
            dropped: 0,
        }
    }

    /// When the next purge may be due; `None`: never.
    fn next_timer(&self, topology: &ShardTopology, _: &Peers, replica: &LocalReplica) -> Option<Mono> {
        // Open purges end when the log reports them durable.
        if replica.seals.is_purging() || replica.log().has_failed() || replica.is_ending() {
            return None;
        }
        let round = self.round_due.filter(|_| topology.current().has_unreplicated_keyspace());
        let due = if self.agreed.is_empty() { round? } else { Mono(0) };
        Some(due.max(self.step_due))
    }

    /// Runs the next step if it is due.
    fn poll(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        if self.round_due.is_none() {
            // By then, hints from before the start are delivered and clocks are compared.
            self.regular_due = cx.now.mono + cx.config.repair.purge_delay;
            self.round_due = Some(cx.now.mono + BACKLOG_DELAY);
        }
        if self.next_timer(cx.topology, cx.peers, replica).is_none_or(|due| cx.now.mono < due) {
            return;
        }
        self.step_due = cx.now.mono + STEP;
        if replica.storage.check_log().is_err() || cx.clock.refusal_if_ahead(cx.now, cx.peers).is_some() {
            self.step_due = cx.now.mono + ROUND;
            return;
        }
        let agreed = std::iter::from_fn(|| self.agreed.pop_first()).take(self.partitions);
        let mark = |((keyspace, partition), through)| PartitionMark { keyspace, partition, through };
        let mut marks: Vec<PartitionMark> = agreed.map(mark).collect();
        if marks.is_empty() {
            if self.next == START {
                self.moved.retain(|_, until| cx.now.mono < *until);
                self.through = self.start_round(cx, replica);
            }
            marks = self
                .through
                .map(|through| self.next_marks(cx.topology, replica, through))
                .unwrap_or_default();
        }
        if marks.is_empty() {
            self.next = START;
            self.round_due = Some(cx.now.mono + ROUND);
        }
        self.dropped = 0;
        for mark in marks {
            replica.seals.append_purge(&mut replica.storage, mark, cx.out);
        }
    }

    fn on_result(&mut self, cx: &mut Context, replica: &mut LocalReplica, result: &JobResult) {
        if let JobResult::TopologyReplaced(old) = result
            && cx.topology.current().voids_proofs_of(&old.topology)
        {
            mutant!(aside::ProofSurvivesEpoch => return);
            // Votes are purged by their age alone.
            self.agreed.retain(|(keyspace, _), _| cx.topology.keyspace_of_votes(*keyspace).is_some());
        }
        match result {
            JobResult::TopologyReplaced(old) if unreplicated_keyspaces(cx.topology).next().is_some() => {
                let until = cx.now.mono + cx.config.repair.purge_delay;
                let moving = old.topology.misplaced().filter(|(_, place)| place.exchange.is_some());
                self.moved.extend(moving.map(|(id, _)| (id.partition, until)));
            }
            JobResult::PurgeAgreed(mark) => {
                let through = self.agreed.entry((mark.keyspace, mark.partition)).or_default();
                *through = mark.through.max(*through);
            }
            JobResult::MovedAway(bucket) => drop(self.agreed.remove(&(bucket.keyspace, bucket.partition))),
            JobResult::Purged(dropped) => {
                self.dropped += dropped;
                if !replica.seals.is_purging() {
                    let wanted = if self.dropped > DROPPED_PER_STEP {
                        self.partitions / 2
                    } else {
                        self.partitions * 2
                    };
                    self.partitions = wanted.clamp(1, PARTITIONS_MAX);
                }
            }
            _ => {}
        }
    }
}

impl Purges {
    /// Starts a round over the keyspaces with one replica, if one is needed. Returns up to when it purges.
    fn start_round(&mut self, cx: &Context, replica: &LocalReplica) -> Option<Timestamp> {
        let mut delay = cx.config.repair.purge_delay;
        if unreplicated_keyspaces(cx.topology).any(|keyspace| has_backlog(cx.now, replica, keyspace)) {
            delay = delay.min(BACKLOG_DELAY);
        } else if cx.now.mono >= self.regular_due {
            self.regular_due = cx.now.mono + delay / 4;
        } else {
            return None;
        }
        Some(before(cx.now, delay))
    }

    /// The next partitions with records that may be dead through `through`; none: the round is over.
    fn next_marks(
        &mut self,
        topology: &ShardTopology,
        replica: &LocalReplica,
        through: Timestamp,
    ) -> Vec<PartitionMark> {
        let (first, mut from) = self.next;
        let mut marks = Vec::new();
        for keyspace in unreplicated_keyspaces(topology).filter(|keyspace| *keyspace >= first) {
            if keyspace != first {
                from = PartitionId(0);
            }
            while marks.len() < self.partitions {
                let Some(partition) = replica.store().next_due(keyspace, from, through) else { break };
                from = PartitionId(partition.0 + 1);
                let bucket = BucketId { keyspace, partition };
                let is_alone = topology.current().replicas(bucket).len() == 1;
                if is_alone && topology.may_prove(bucket, through) && !self.moved.contains_key(&partition) {
                    marks.push(PartitionMark { keyspace, partition, through });
                }
            }
        }
        if let Some(last) = marks.last() {
            self.next = (last.keyspace, PartitionId(last.partition.0 + 1));
        }
        marks
    }
}

/// A round looks at all records, so it is early only if a tenth of them are dead.
fn has_backlog(now: Now, replica: &LocalReplica, keyspace: KeyspaceId) -> bool {
    let totals = replica.store().totals(keyspace);
    let records = totals.keys + totals.tombstones;
    replica.store().dead_records(keyspace, now.wall_ms) > BACKLOG_RECORDS.max(records / 10)
}

/// The keyspaces with one replica, in order. On a single node these are all, whatever their `n`.
fn unreplicated_keyspaces(topology: &ShardTopology) -> impl Iterator<Item = KeyspaceId> {
    topology
        .current()
        .keyspaces()
        .filter(|keyspace| keyspace.goal(PartitionId(0)).len() == 1)
        .map(Placement::id)
}
