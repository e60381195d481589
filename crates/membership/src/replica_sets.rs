//! The replicas of one partition: one set, or two while a replica is exchanged.
//!
//! Joint sets: RAMBO (Lynch and Shvartsman, DISC 2002); joint consensus in Raft (Ongaro and Ousterhout, 2014, §6).

use quorate_types::NodeId;

/// The replicas of a partition, nearest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaSets<'a> {
    /// One set.
    Settled(&'a [NodeId]),
    /// The old and the new set during an exchange: reads and writes must reach their level in both.
    Joint(&'a [NodeId], &'a [NodeId]),
}

impl<'a> ReplicaSets<'a> {
    /// One or two replica sets.
    pub fn sets(self) -> impl Iterator<Item = &'a [NodeId]> {
        let (first, second) = match self {
            ReplicaSets::Settled(replicas) => (replicas, None),
            ReplicaSets::Joint(old, new) => (old, Some(new)),
        };
        std::iter::once(first).chain(second)
    }

    /// Every node that has or receives a replica, each once: n, or n + 1 of them.
    pub fn replicas(self) -> impl Iterator<Item = NodeId> {
        let (first, second) = match self {
            ReplicaSets::Settled(replicas) => (replicas, &[][..]),
            ReplicaSets::Joint(old, new) => (old, new),
        };
        first.iter().chain(second.iter().filter(|node| !first.contains(node))).copied()
    }

    /// Whether `node` is in either set.
    #[inline]
    pub fn contains(self, node: NodeId) -> bool {
        match self {
            ReplicaSets::Settled(replicas) => replicas.contains(&node),
            ReplicaSets::Joint(old, new) => old.contains(&node) || new.contains(&node),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: NodeId = NodeId(1);
    const B: NodeId = NodeId(2);
    const C: NodeId = NodeId(3);
    const D: NodeId = NodeId(4);

    #[test]
    fn a_replica_of_both_sets_is_named_once() {
        let replicas: Vec<NodeId> = ReplicaSets::Joint(&[A, B, C], &[D, B, C]).replicas().collect();
        assert_eq!(replicas, [A, B, C, D]);
    }
}
