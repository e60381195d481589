//! Decides whether enough replicas have answered. Every kind of request asks here.
//!
//! A partition that moves has two replica sets, and a request must reach its level in both. With several data centres, only
//! some replicas of a set may count ([`spread`]).

mod spread;

use quorate_membership::{Placement, ReplicaSets, Topology};
use quorate_types::{Level, NodeId, PartitionId, mutant};

use self::spread::Spread;
use crate::replicas::{ReplicaMask, Replicas};

/// The replicas of a request, and how many of each set must answer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Quorum {
    /// The nodes of both sets, in the order in which they are asked.
    pub(crate) replicas: Replicas,
    /// The replicas that count in the old and the new set; the same twice unless the partition moves.
    sets: [ReplicaMask; 2],
    /// The answers that the old set needs.
    pub(crate) required: u8,
    /// The same for the new set, which is larger or smaller while `n` changes.
    required_of_new: u8,
    /// Positions that other nodes have taken from replicas that are down.
    pub(crate) stand_ins: ReplicaMask,
    /// `None` in a cluster with one data centre.
    spread: Option<Spread>,
}

/// The answers that `level` needs from a set of this size: more than it has if the level is a larger number.
pub(crate) fn required_of(level: Level, replicas: usize) -> u8 {
    level.required(replicas).unwrap_or_else(|unmeetable| unmeetable.required) as u8
}

impl Quorum {
    /// The quorum of a request for `partition` that `coordinator` has received.
    #[inline]
    pub(crate) fn of(
        topology: &Topology,
        keyspace: Placement,
        partition: PartitionId,
        level: Level,
        coordinator: NodeId,
    ) -> Quorum {
        let sets = keyspace.replica_sets(partition);
        if !topology.has_datacenters() {
            return Quorum::new(sets, level);
        }
        Quorum::across_datacenters(sets, keyspace.homes(partition), level, coordinator, |node| {
            topology.datacenter_of(node)
        })
    }

    /// The quorum in which all replicas count alike.
    #[inline]
    pub(crate) fn new(sets: ReplicaSets, level: Level) -> Quorum {
        let stand_ins = ReplicaMask::NONE;
        match sets {
            ReplicaSets::Settled(set) => {
                let (replicas, required) =
                    (Replicas::new(set.iter().copied()), required_of(level, set.len()));
                Quorum {
                    replicas,
                    sets: [replicas.all(); 2],
                    required,
                    required_of_new: required,
                    stand_ins,
                    spread: None,
                }
            }
            ReplicaSets::Joint(old, mut new) => {
                let replicas = Replicas::new(sets.replicas());
                mutant!(OneSetCounted => new = old);
                let sets = [old, new].map(|set| replicas.members_where(|node| set.contains(&node)));
                let [required, required_of_new] = [old, new].map(|set| required_of(level, set.len()));
                Quorum { replicas, sets, required, required_of_new, stand_ins, spread: None }
            }
        }
    }

    /// Orders the replicas by `distance`; those at the same distance keep their order. Stand-ins and nodes of only one
    /// set come last.
    pub(crate) fn sort_by(&mut self, distance: impl Fn(NodeId) -> u32) {
        if self.replicas.as_slice().len() == 1 {
            return;
        }
        let preferred = self.sets[0].and(self.sets[1]).without(self.stand_ins);
        if preferred == self.replicas.all() && self.spread.is_none() {
            return self.replicas.sort_by(distance);
        }
        let (before, counted) = (self.replicas, self.counted().without(self.stand_ins));
        // Across data centres, distance matters more than saving an answer.
        let preferred = if self.spread.is_some() { counted } else { preferred };
        let is_preferred = |node| before.member(node).is_some_and(|member| preferred.contains(member));
        self.replicas.sort_by(|node| if is_preferred(node) { distance(node) } else { u32::MAX - 1 });
        let moved =
            |set: ReplicaMask| set.iter().filter_map(|m| self.replicas.member(before.node(m))).collect();
        (self.sets, self.stand_ins) = (self.sets.map(moved), moved(self.stand_ins));
        self.spread = self.spread.map(|spread| spread.reordered(moved));
    }

    /// The replicas whose answers can count. A write reaches the others by forwarding.
    #[inline]
    pub(crate) fn counted(&self) -> ReplicaMask {
        let of_level = self.sets[0].or(self.sets[1]);
        match self.spread {
            Some(Spread { needs_voters: true, voters: [old, new], .. }) => of_level.or(old).or(new),
            _ => of_level,
        }
    }

    /// The replicas that count and have the data, even while the partition moves.
    pub(crate) fn old_set(&self) -> ReplicaMask {
        self.sets[0]
    }

    /// The first of `candidates` that is still needed if all `awaited` replicas answer, or else one that can replace one of those.
    #[inline]
    pub(crate) fn next_of(
        &self,
        candidates: ReplicaMask,
        done: ReplicaMask,
        awaited: ReplicaMask,
    ) -> Option<u8> {
        let Some(spread) = &self.spread else { return candidates.first() };
        let first_helpful = |members| candidates.and(self.shortfall(spread, members).1).first();
        first_helpful(done.or(awaited)).or_else(|| first_helpful(done))
    }

    /// The answers that a request at `level` reports as required, if a round with this quorum decides it.
    pub(crate) fn required_at(&self, level: Level) -> u8 {
        if self.needs_each_datacenter() {
            self.required
        } else {
            required_of(level, self.sets[0].len().into())
        }
    }

    /// From now on every replica must answer, in all data centres.
    pub(crate) fn require_all(&mut self) {
        self.sets = [self.replicas.all(); 2];
        [self.required, self.required_of_new] = [self.replicas.all().len(); 2];
        self.spread.iter_mut().for_each(|spread| spread.needs_each = false);
    }

    /// Makes it the quorum of a round, which needs a majority of the voters whatever its level is.
    pub(crate) fn require_majority(&mut self) {
        match &mut self.spread {
            Some(spread) if spread.voters != self.sets => spread.needs_voters = true,
            _ => {
                self.required = self.required.max(self.sets[0].majority());
                self.required_of_new = self.required_of_new.max(self.sets[1].majority());
            }
        }
    }

    /// How many of `members` count towards `required`: the set that lacks more answers decides.
    #[inline]
    pub(crate) fn count(&self, members: ReplicaMask) -> u8 {
        let [old, new] = self.sets;
        let count = members.and(old).len();
        match &self.spread {
            Some(spread) if spread.needs_each || spread.needs_voters => match self.shortfall(spread, members)
            {
                (0, _) => count,
                (missing, _) => self.required.saturating_sub(missing),
            },
            _ if old == new => count,
            _ => count.min((members.and(new).len() + self.required).saturating_sub(self.required_of_new)),
        }
    }

    #[inline]
    pub(crate) fn is_met_by(&self, members: ReplicaMask) -> bool {
        self.count(members) >= self.required
    }

    /// Whether a majority of the voters may be too few for the level.
    pub(crate) fn exceeds_majority(&self) -> bool {
        self.required > self.sets[0].majority()
            || self.required_of_new > self.sets[1].majority()
            || self.sets != self.voters()
            || self.needs_each_datacenter()
    }

    /// Whether `members` are a majority of the voters of both sets, so that they overlap with every round. Stand-ins don't count.
    pub(crate) fn is_majority(&self, members: ReplicaMask) -> bool {
        self.voters().iter().all(|set| members.without(self.stand_ins).and(*set).len() >= set.majority())
    }

    /// Whether its level needs a majority of the voters, whichever replicas answer.
    pub(crate) fn overlaps_rounds(&self) -> bool {
        let counted = self.counted().without(self.stand_ins);
        self.required >= self.sets[0].majority() && self.is_majority(counted)
    }

    fn voters(&self) -> [ReplicaMask; 2] {
        self.spread.map_or(self.sets, |spread| spread.voters)
    }

    fn needs_each_datacenter(&self) -> bool {
        self.spread.is_some_and(|spread| spread.needs_each)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moving_partition_needs_the_level_in_both_sets_in_any_order_of_asking() {
        let mut quorum =
            Quorum::new(ReplicaSets::Joint(&[1, 2, 3].map(NodeId), &[4, 2, 3].map(NodeId)), Level::Quorum);
        for order in [[1, 2, 3, 4], [3, 2, 1, 4]] {
            assert_eq!(quorum.replicas.as_slice(), order.map(NodeId));
            let is_met =
                |by: &[u32]| quorum.is_met_by(quorum.replicas.members_where(|node| by.contains(&node.0)));
            assert!(!is_met(&[1, 2]) && !is_met(&[4, 2]) && !is_met(&[1, 4]));
            assert!(is_met(&[2, 3]) && is_met(&[1, 2, 4]));
            quorum.sort_by(|node| node.0 % 3);
        }
    }

    #[test]
    fn while_n_changes_each_set_needs_the_level_of_its_own_size() {
        let nodes = [0, 1, 2, 3, 4].map(NodeId);
        for (old, new) in [(1, 2), (3, 4), (5, 1), (5, 3), (4, 2)] {
            for level in [Level::One, Level::Two, Level::Quorum, Level::All] {
                let quorum = Quorum::new(ReplicaSets::Joint(&nodes[..old], &nodes[..new]), level);
                for bits in 0..32u32 {
                    let among_first = |size: usize| (bits % (1 << size)).count_ones() as usize;
                    let is_met =
                        |size| level.required(size).is_ok_and(|required| among_first(size) >= required);
                    let answered = quorum.replicas.members_where(|node| bits >> node.0 & 1 == 1);
                    assert_eq!(quorum.is_met_by(answered), is_met(old) && is_met(new), "{quorum:?} {bits:b}");
                }
            }
        }
    }

    #[test]
    fn the_largest_sets_fit_together() {
        let nodes: Vec<NodeId> = (0..16).map(NodeId).collect();
        let quorum = Quorum::new(ReplicaSets::Joint(&nodes[..15], &nodes[1..]), Level::All);
        assert!(quorum.is_met_by(quorum.replicas.all()));
        assert!(!quorum.is_met_by((0..15).collect()));
    }
}
