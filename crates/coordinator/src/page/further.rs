//! Reads the further partitions that a scan offers with its page, with at most one request to each node.
//!
//! 1. Each replica that is asked for the page is also asked for all offered partitions that it holds.
//! 2. If the page ends its partition, their answers show how many partitions fill a response. For those, other nodes are asked until
//!    each partition has its level. A cluster in which every node holds everything does not need this step.
//!
//! So a page of a large partition costs no more requests than a read, and a listing of a small store one for each node.
//!
//! Invariants:
//! - a partition is returned only if the nodes that have returned all of it meet the level, by its own [`Quorum`];
//! - the replicas of an offered partition have not changed since any of them was asked;
//! - nothing is retried. A partition that misses its level is left out, and the scanner later asks for it as a first partition.

use std::collections::BTreeMap;

use quorate_types::{BucketId, KeyspaceId, Level, Mono, NodeId, PageStart, PartitionId, mutant};
use quorate_wire::{Entries, IfBehind};

use super::distance;
use super::merge::{Bounds, ReplicaPage, entry_bytes, merge};
use crate::context::Context;
use crate::effect::PageAsk;
use crate::latency::SILENT_AFTER_MIN;
use crate::quorum::Quorum;
use crate::replicas::{PerReplica, ReplicaMask, Replicas};
use crate::request::Liveness;

/// A node may return this many times its even share of the bytes of a page. That bounds the memory of a request, however many
/// nodes it asks.
const SHARE_FACTOR: u64 = 2;

/// The further partitions of one page.
#[derive(Debug)]
pub(super) struct Further {
    keyspace: KeyspaceId,
    level: Level,
    /// In ascending order.
    offered: Vec<PartitionId>,
    /// The partitions that each node was asked for, in ascending order.
    asked: BTreeMap<NodeId, Vec<PartitionId>>,
    /// What each node has returned of each partition.
    answers: BTreeMap<PartitionId, Vec<(NodeId, Entries)>>,
    /// The nodes of step 2 that are still awaited; `None` before that step.
    awaited: Option<BTreeMap<NodeId, Mono>>,
}

impl Further {
    pub(super) fn new(keyspace: KeyspaceId, level: Level, offered: Vec<PartitionId>) -> Further {
        Further { keyspace, level, offered, asked: BTreeMap::new(), answers: BTreeMap::new(), awaited: None }
    }

    pub(super) fn offered(&self) -> &[PartitionId] {
        &self.offered
    }

    /// Gives up the partitions whose replicas have changed. Answers from before a change must not count after it.
    pub(super) fn forget_changed(&mut self, has_changed: impl Fn(BucketId) -> bool) {
        self.offered.retain(|&partition| !has_changed(BucketId { keyspace: self.keyspace, partition }));
    }

    /// Step 1: the partitions that `node` is asked for together with the page.
    pub(super) fn ask_with_page(&mut self, context: &Context, node: NodeId) -> Vec<PartitionId> {
        let Some(keyspace) = context.shared.topology.keyspace(self.keyspace) else { return Vec::new() };
        let held: Vec<_> = self.offered.iter().copied().filter(|it| keyspace.is_held_by(*it, node)).collect();
        self.asked.insert(node, held.clone());
        held
    }

    /// `node` has returned the first of the partitions that it was asked for.
    pub(super) fn on_answer(&mut self, node: NodeId, partitions: impl IntoIterator<Item = Entries>) {
        for (partition, entries) in self.asked.get(&node).into_iter().flatten().zip(partitions) {
            self.answers.entry(*partition).or_default().push((node, entries));
        }
    }

    pub(super) fn has_asked_others(&self) -> bool {
        self.awaited.is_some()
    }

    /// Step 2: the requests that complete the partitions which fit into a response. They are made from that for the `page`, which
    /// the nodes in `answered` have returned.
    pub(super) fn ask_others(
        &mut self,
        context: &Context,
        live: &dyn Liveness,
        page: &PageAsk,
        answered: &[NodeId],
    ) -> Vec<(NodeId, PageAsk)> {
        let mut wanted: BTreeMap<NodeId, Vec<PartitionId>> = BTreeMap::new();
        let fitting = self.fitting(page, answered);
        for &partition in fitting {
            for node in self.missing(context, live, partition).unwrap_or_default() {
                wanted.entry(node).or_default().push(partition);
            }
        }
        let ask = |partitions: &[PartitionId]| {
            let share =
                u64::from(page.bytes_max) * SHARE_FACTOR * partitions.len() as u64 / fitting.len() as u64;
            let mut scope = page.scope.clone();
            if let Some(scope) = &mut scope {
                scope.further = partitions[1..].to_vec();
            }
            let (partition, bytes_max) = (partitions[0], share.min(page.bytes_max.into()) as u32);
            PageAsk {
                partition,
                start: PageStart::First,
                scope,
                bytes_max,
                if_behind: IfBehind::Refuse,
                ..*page
            }
        };
        let asks = wanted.iter().map(|(node, partitions)| (*node, ask(partitions))).collect();
        self.awaited = Some(wanted.keys().map(|node| (*node, context.now.mono)).collect());
        self.asked.extend(wanted);
        asks
    }

    /// The first offered partitions that are likely to fill one response, judged by the answers of step 1.
    fn fitting(&self, page: &PageAsk, answered: &[NodeId]) -> &[PartitionId] {
        let samples = || self.answers.values().flatten().map(|(_, entries)| entries);
        let entries = samples().map(|entries| entries.len() as u64).sum();
        let (count, bytes) = (samples().count() as u64, samples().flatten().map(entry_bytes).sum());
        let fit = |max: u32, used: u64| (u64::from(max) * count).checked_div(used).unwrap_or(u64::MAX);
        let most = fit(page.limit, entries).min(fit(page.bytes_max, bytes)).saturating_add(1);
        // Where one replica has stopped, because of its limits or a value on disk, the others would most likely stop too.
        let was_skipped = |partition: &PartitionId| {
            let is_asked =
                |node| self.asked.get(node).is_some_and(|all| all.binary_search(partition).is_ok());
            !self.answers.contains_key(partition) && answered.iter().any(is_asked)
        };
        let end = self.offered.iter().position(was_skipped).unwrap_or(self.offered.len());
        &self.offered[..most.min(end as u64) as usize]
    }

    /// The nearest nodes that were not asked yet and complete the level of `partition`. `None` if there are too few.
    fn missing(&self, context: &Context, live: &dyn Liveness, partition: PartitionId) -> Option<Vec<NodeId>> {
        let mut quorum = self.quorum(context, partition)?;
        let is_last = |node| context.shared.is_asked_last(context.now.mono, node);
        quorum.sort_by(|node| if is_last(node) { u32::MAX } else { distance(context, node) });
        // An answer names only its node, so no node gets a second request.
        let asked = quorum.replicas.members_where(|node| self.asked.contains_key(&node));
        let free = context.shared.alive(live, &quorum.replicas).without(asked);
        let (answered, mut chosen) = (self.answered(&quorum, partition), ReplicaMask::NONE);
        while !quorum.is_met_by(answered.or(chosen)) {
            chosen.insert(quorum.next_of(free.without(chosen), answered.or(chosen), ReplicaMask::NONE)?);
        }
        Some(quorum.replicas.nodes_of(chosen))
    }

    fn quorum(&self, context: &Context, partition: PartitionId) -> Option<Quorum> {
        let (topology, own) = (&context.shared.topology, context.shared.config.node);
        mutant!(scans::FurtherMissesLevel => return Some(Quorum::of(topology, topology.keyspace(self.keyspace)?, partition, Level::One, own)));
        Some(Quorum::of(topology, topology.keyspace(self.keyspace)?, partition, self.level, own))
    }

    fn answered(&self, quorum: &Quorum, partition: PartitionId) -> ReplicaMask {
        let answers = self.answers.get(&partition).into_iter().flatten();
        answers.filter_map(|(node, _)| quorum.replicas.member(*node)).collect()
    }

    /// Stops waiting for a node of step 2. Returns when it was asked, if it was awaited.
    pub(super) fn stop_waiting(&mut self, node: NodeId) -> Option<Mono> {
        self.awaited.as_mut()?.remove(&node)
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.awaited.as_ref().is_some_and(|awaited| !awaited.is_empty())
    }

    /// Stops waiting for the nodes that are silent by now, which later requests then avoid. Returns when to check again.
    pub(super) fn give_up_silent(&mut self, context: &mut Context) -> Mono {
        let now = context.now.mono;
        let mut check_at = now + SILENT_AFTER_MIN;
        if let Some(awaited) = &mut self.awaited {
            awaited.retain(|node, asked| {
                let (alone, mut asked_at) = (Replicas::new([*node]), PerReplica::default());
                asked_at.set(0, *asked);
                let (expected, at) =
                    context.shared.latencies.check_silence(now, &alone, alone.all(), &asked_at);
                check_at = check_at.min(at);
                !expected.is_empty()
            });
        }
        check_at
    }

    /// The partitions that have met the level, as far as they fit into a response beside the `first` page.
    pub(super) fn merged(
        &mut self,
        context: &Context,
        bounds: &Bounds,
        first: &Entries,
    ) -> Box<[(PartitionId, Entries)]> {
        let (mut merged, mut count) = (Vec::new(), first.len());
        let mut bytes: u64 = first.iter().map(entry_bytes).sum();
        for &partition in &self.offered {
            let is_met = |quorum: Quorum| quorum.is_met_by(self.answered(&quorum, partition));
            if !self.answers.contains_key(&partition) || !self.quorum(context, partition).is_some_and(is_met)
            {
                continue;
            }
            let mut answers = self.answers.remove(&partition).unwrap_or_default();
            mutant!(scans::MergesOneReplica => answers.truncate(1));
            let pages = answers.drain(..).map(|(_, entries)| ReplicaPage { entries, done: true });
            let (entries, next) = merge(context.shared.topology.ring(), pages.collect(), bounds);
            count += entries.len();
            bytes += entries.iter().map(entry_bytes).sum::<u64>();
            // The number of fitting partitions was an estimate, so a response may have more records than its limit.
            if next.is_some() || bytes > bounds.bytes_max || count > 2 * bounds.entries_max {
                break;
            }
            merged.push((partition, entries));
        }
        merged.into()
    }
}
