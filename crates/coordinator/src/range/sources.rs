//! The nodes that one attempt at a page of a range has asked, and whether their answers are enough.
//!
//! A node counts only when all its shards have answered, and then for all its partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_types::{Mono, NodeId, NodeTiming, ReadRepair, Receipt, Refusal, mutant};
use quorate_wire::{Completeness, IfBehind, RangePage};

use super::cover::Cover;
use crate::context::Context;
use crate::latency::SILENT_AFTER_MIN;
use crate::page::distance;
use crate::purged::ConfirmedKeys;
use crate::quorum::Quorum;
use crate::replicas::{PerReplica, ReplicaMask, Replicas};
use crate::request::Liveness;
use crate::slow::Replies;

#[derive(Debug, PartialEq, Eq)]
enum State {
    Awaited,
    /// Other nodes are asked in its place, but its answer would still count.
    Silent,
    /// With the microseconds that it took.
    Answered(Completeness, u32),
    Refused(Refusal),
}

#[derive(Debug)]
struct Source {
    state: State,
    asked_at: Mono,
    /// One for each shard that has answered.
    pages: Vec<RangePage>,
}

impl Source {
    fn is_incomplete(&self) -> bool {
        matches!(self.state, State::Answered(Completeness::Incomplete, _))
    }

    fn is_open(&self) -> bool {
        matches!(self.state, State::Awaited | State::Silent)
    }
}

/// What an attempt does next.
pub(super) enum Progress {
    /// Every partition has its level.
    Met,
    /// It asks these further nodes, if any, and waits.
    Waiting(Vec<NodeId>),
    /// The partitions of this quorum can't reach their level.
    Short(Quorum),
}

#[derive(Debug)]
pub(super) struct Sources {
    pub(super) cover: Arc<Cover>,
    by_node: BTreeMap<NodeId, Source>,
}

impl Sources {
    pub(super) fn new(cover: Arc<Cover>) -> Sources {
        Sources { cover, by_node: BTreeMap::new() }
    }

    /// Chooses the nodes that are still needed. O(combinations of replicas).
    pub(super) fn proceed(&mut self, context: &Context, live: &dyn Liveness) -> Progress {
        let (cover, mut chosen, mut is_met) = (Arc::clone(&self.cover), Vec::new(), true);
        for quorum in &cover.quorums {
            if self.is_met_with(quorum, ReplicaMask::NONE) {
                continue;
            }
            is_met = false;
            while let Some(node) = self.next_to_ask(context, live, *quorum) {
                let source = Source { state: State::Awaited, asked_at: context.now.mono, pages: Vec::new() };
                self.by_node.insert(node, source);
                chosen.push(node);
            }
            if !self.is_met_with(quorum, self.members(quorum, Source::is_open)) {
                self.by_node.retain(|node, _| !chosen.contains(node));
                return Progress::Short(*quorum);
            }
        }
        if is_met { Progress::Met } else { Progress::Waiting(chosen) }
    }

    /// The nearest node that `quorum` needs in addition to those that are expected to answer.
    fn next_to_ask(&self, context: &Context, live: &dyn Liveness, mut quorum: Quorum) -> Option<NodeId> {
        let awaited = |quorum: &Quorum| self.members(quorum, |source| source.state == State::Awaited);
        if self.is_met_with(&quorum, awaited(&quorum)) {
            return None;
        }
        quorum.sort_by(|node| rank(context, node));
        let free = context.shared.alive(live, &quorum.replicas).without(self.members(&quorum, |_| true));
        let counted = self.counted(&quorum);
        let helpful = quorum.next_of(free, counted.or(awaited(&quorum)), ReplicaMask::NONE);
        // An incomplete replica counts together with all others, even those that the level does not count.
        let any = || free.first().filter(|_| self.answered(&quorum) != counted);
        helpful.or_else(any).map(|member| quorum.replicas.node(member))
    }

    /// Whether `quorum` is met once the `expected` replicas have answered too. If all replicas answer, it does not matter whether
    /// they are complete: what one lacks, another has.
    fn is_met_with(&self, quorum: &Quorum, expected: ReplicaMask) -> bool {
        quorum.is_met_by(self.counted(quorum).or(expected))
            || (self.answered(quorum).or(expected) == quorum.replicas.all()
                && quorum.is_met_by(quorum.replicas.all()))
    }

    fn members(&self, quorum: &Quorum, is_wanted: impl Fn(&Source) -> bool) -> ReplicaMask {
        quorum.replicas.members_where(|node| self.by_node.get(&node).is_some_and(&is_wanted))
    }

    fn answered(&self, quorum: &Quorum) -> ReplicaMask {
        self.members(quorum, |source| matches!(source.state, State::Answered(..)))
    }

    /// The replicas that have answered, and are complete enough for the level.
    pub(super) fn counted(&self, quorum: &Quorum) -> ReplicaMask {
        mutant!(scans::CountsIncomplete => return self.answered(quorum));
        let counts = |member: &u8| {
            let is_local = quorum.if_behind(*member, IfBehind::Refuse) == IfBehind::AnswerLocally;
            let least = if is_local { Completeness::Local } else { Completeness::Complete };
            let state = self.by_node.get(&quorum.replicas.node(*member)).map(|source| &source.state);
            matches!(state, Some(State::Answered(completeness, _)) if *completeness >= least)
        };
        quorum.replicas.all().iter().filter(counts).collect()
    }

    /// The replicas that count or still may.
    pub(super) fn usable(&self, context: &Context, live: &dyn Liveness, quorum: &Quorum) -> ReplicaMask {
        let ended = self.members(quorum, |source| !source.is_open());
        context.shared.alive(live, &quorum.replicas).without(ended).or(self.counted(quorum))
    }

    /// The first quorum that is not met.
    pub(super) fn unmet(&self) -> Option<Quorum> {
        self.cover.quorums.iter().find(|quorum| !self.is_met_with(quorum, ReplicaMask::NONE)).copied()
    }

    pub(super) fn refusals<'a>(&'a self, nodes: &'a [NodeId]) -> impl Iterator<Item = (NodeId, &'a Refusal)> {
        nodes.iter().filter_map(|node| match &self.by_node.get(node)?.state {
            State::Refused(why) => Some((*node, why)),
            _ => None,
        })
    }

    /// Takes the answer of one shard. Returns whether [`Sources::proceed`] may have a new result, which it has not while all goes
    /// as planned and a node is awaited.
    pub(super) fn on_answer(
        &mut self,
        context: &mut Context,
        from: NodeId,
        answer: Result<RangePage, Refusal>,
    ) -> bool {
        let Some(source) = self.by_node.get_mut(&from).filter(|source| source.is_open()) else {
            return false;
        };
        let page = match answer {
            Ok(page) => page,
            Err(why) => {
                (source.state, source.pages) = (State::Refused(why), Vec::new());
                return true;
            }
        };
        let (shards, now) = (usize::from(page.shards), context.now.mono);
        source.pages.push(page);
        if source.pages.len() < shards {
            return false;
        }
        context.shared.latencies.record_page(now, from, now.since(source.asked_at));
        let completeness =
            source.pages.iter().fold(Completeness::Complete, |least, it| least.min(it.completeness));
        source.state = State::Answered(completeness, context.elapsed_us(source.asked_at));
        completeness != Completeness::Complete
            || self.by_node.values().all(|source| source.state != State::Awaited)
    }

    /// Stops expecting the nodes that are silent by now. Returns when to check again.
    pub(super) fn check_silence(&mut self, context: &mut Context) -> Mono {
        let now = context.now.mono;
        let mut check_at = now + SILENT_AFTER_MIN;
        for (node, source) in self.by_node.iter_mut().filter(|(_, source)| source.state == State::Awaited) {
            let (alone, mut asked_at) = (Replicas::new([*node]), PerReplica::default());
            asked_at.set(0, source.asked_at);
            let (expected, at) = context.shared.latencies.check_silence(now, &alone, alone.all(), &asked_at);
            check_at = check_at.min(at);
            if expected.is_empty() && context.shared.config.hedge.extra_percent_max > 0 {
                context.counters().reads_hedged += 1;
                source.state = State::Silent;
            }
        }
        check_at
    }

    /// Drops the pages of incomplete nodes if the level is met without them. Otherwise returns the keys that the other nodes have.
    pub(super) fn screen_incomplete(&mut self) -> Option<ConfirmedKeys> {
        mutant!(old_disks::OldValueInRange => return None);
        if !self.by_node.values().any(Source::is_incomplete) {
            return None;
        }
        if self.cover.quorums.iter().all(|quorum| quorum.is_met_by(self.counted(quorum))) {
            self.by_node
                .values_mut()
                .filter(|source| source.is_incomplete())
                .for_each(|source| source.pages.clear());
            return None;
        }
        let complete = self.by_node.values().filter(|source| !source.is_incomplete());
        Some(ConfirmedKeys::of(complete.flat_map(|source| &source.pages).map(|page| &page.entries)))
    }

    /// How many of `replicas` have answered with complete copies.
    pub(super) fn complete_among(&self, replicas: &[NodeId]) -> usize {
        let sources = replicas.iter().filter_map(|node| self.by_node.get(node));
        sources
            .filter(|source| matches!(source.state, State::Answered(..)) && !source.is_incomplete())
            .count()
    }

    /// Takes the pages of the nodes that have answered.
    pub(super) fn take_pages(&mut self) -> Vec<RangePage> {
        let answered = self.by_node.values_mut().filter(|source| !source.is_open());
        answered.flat_map(|source| std::mem::take(&mut source.pages)).collect()
    }

    /// What each node did, for the report of a slow request.
    pub(super) fn replies(&self, coordinator: NodeId) -> Replies {
        let replicas: Vec<_> = self.by_node.keys().copied().collect();
        let timing = |(node, source): (&NodeId, &Source)| match source.state {
            State::Answered(_, elapsed_us) => Some(NodeTiming { node: *node, elapsed_us, version: None }),
            _ => None,
        };
        let silent = replicas.iter().copied().filter(|node| self.by_node[node].is_open()).collect();
        let receipt = Receipt {
            coordinator,
            queried: Vec::new(),
            answered: self.by_node.iter().filter_map(timing).collect(),
            hinted: Vec::new(),
            refused: self.refusals(&replicas).map(|(node, why)| (node, why.clone())).collect(),
            repair: ReadRepair::None,
            replicas,
        };
        Replies { receipt, silent }
    }
}

/// Orders the nodes by their distance. Among equally near ones each coordinator prefers the next number after its own, so that not
/// all ask the same node.
fn rank(context: &Context, node: NodeId) -> u32 {
    if context.shared.is_asked_last(context.now.mono, node) {
        return u32::MAX;
    }
    distance(context, node) << u16::BITS | u32::from(node.0.wrapping_sub(context.shared.config.node.0) as u16)
}
