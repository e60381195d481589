//! Decides whether enough replicas have answered. Every kind of request asks here.
//!
//! A partition that moves has two replica sets, and a request must reach its level in both.

use quorate_membership::ReplicaSets;
use quorate_types::NodeId;

use crate::replicas::{Members, Replicas};

/// The replicas of a request, and how many of each set must answer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Quorum {
    /// The nodes of both sets, in the order in which they are asked.
    pub(crate) replicas: Replicas,
    /// The old and the new set; the same twice unless the partition moves.
    sets: [Members; 2],
    pub(crate) required: u8,
}

impl Quorum {
    pub(crate) fn new(sets: ReplicaSets, required: u8) -> Quorum {
        match sets {
            ReplicaSets::Settled(set) => {
                let replicas = Replicas::new(set.iter().copied());
                Quorum { replicas, sets: [replicas.all(); 2], required }
            }
            ReplicaSets::Joint(old, new) => {
                let replicas = Replicas::new(sets.replicas());
                let sets = [old, new].map(|set| replicas.members_where(|node| set.contains(&node)));
                Quorum { replicas, sets, required }
            }
        }
    }

    /// Orders the replicas by `distance`; those at the same distance keep their order.
    pub(crate) fn sort_by(&mut self, distance: impl Fn(NodeId) -> u32) {
        let before = self.replicas;
        self.replicas = before.sorted_by(distance);
        if self.sets[0] != self.sets[1] {
            let moved =
                |set: Members| set.iter().filter_map(|m| self.replicas.member(before.node(m))).collect();
            self.sets = self.sets.map(moved);
        }
    }

    /// From now on every replica must answer.
    pub(crate) fn require_all(&mut self) {
        self.sets = [self.replicas.all(); 2];
        self.required = self.replicas.all().len();
    }

    /// How many of `members` count: those in the set that has fewer of them.
    pub(crate) fn count(&self, members: Members) -> u8 {
        let [old, new] = self.sets.map(|set| members.and(set));
        if old == new { old.len() } else { old.len().min(new.len()) }
    }

    pub(crate) fn is_met_by(&self, members: Members) -> bool {
        self.count(members) >= self.required
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moving_partition_needs_the_level_in_both_sets_in_any_order_of_asking() {
        let mut quorum = Quorum::new(ReplicaSets::Joint(&[1, 2, 3].map(NodeId), &[4, 2, 3].map(NodeId)), 2);
        for order in [[1, 2, 3, 4], [3, 1, 4, 2]] {
            assert_eq!(quorum.replicas.as_slice(), order.map(NodeId));
            let is_met =
                |by: &[u32]| quorum.is_met_by(quorum.replicas.members_where(|node| by.contains(&node.0)));
            assert!(!is_met(&[1, 2]) && !is_met(&[4, 2]) && !is_met(&[1, 4]));
            assert!(is_met(&[2, 3]) && is_met(&[1, 2, 4]));
            quorum.sort_by(|node| node.0 % 3);
        }
    }

    #[test]
    fn the_largest_sets_fit_together() {
        let nodes: Vec<NodeId> = (0..8).map(NodeId).collect();
        let quorum = Quorum::new(ReplicaSets::Joint(&nodes[..7], &nodes[1..]), 7);
        assert!(quorum.is_met_by(quorum.replicas.all()));
        assert!(!quorum.is_met_by((0..7).collect()));
    }
}
