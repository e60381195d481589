//! A set of partitions: one bit each.

use std::fmt;

use quorate_types::{NodeId, PARTITIONS, PartitionId};

use crate::Topology;

const WORDS: usize = PARTITIONS / 64;

/// A set of partitions; 512 bytes, no heap.
#[derive(Clone, PartialEq, Eq)]
pub struct PartitionSet([u64; WORDS]);

impl PartitionSet {
    /// The empty set.
    pub const EMPTY: PartitionSet = PartitionSet([0; WORDS]);

    /// The partitions of which `node` has or is getting a copy in any keyspace: the move may have ended in a newer topology.
    pub fn held_by(node: NodeId, topology: &Topology) -> PartitionSet {
        let layouts = topology.keyspaces_by_layout();
        let is_held = |partition| layouts.iter().any(|keyspaces| keyspaces[0].is_held_by(partition, node));
        PartitionId::all().filter(|partition| is_held(*partition)).collect()
    }

    /// Whether it contains `partition`. False if there is no such partition.
    pub fn contains(&self, partition: PartitionId) -> bool {
        let (word, bit) = position(partition);
        self.0.get(word).is_some_and(|bits| bits & bit != 0)
    }

    /// Adds `partition` if it exists. Returns whether it was missing.
    pub fn insert(&mut self, partition: PartitionId) -> bool {
        let (word, bit) = position(partition);
        let bits = self.0.get_mut(word).filter(|bits| **bits & bit == 0);
        bits.map(|bits| *bits |= bit).is_some()
    }

    /// Removes `partition`. Returns whether it was in the set.
    pub fn remove(&mut self, partition: PartitionId) -> bool {
        let (word, bit) = position(partition);
        let bits = self.0.get_mut(word).filter(|bits| **bits & bit != 0);
        bits.map(|bits| *bits &= !bit).is_some()
    }

    /// The number of partitions.
    pub fn len(&self) -> usize {
        self.0.iter().map(|bits| bits.count_ones() as usize).sum()
    }

    /// Whether it is empty.
    pub fn is_empty(&self) -> bool {
        self.0 == [0; WORDS]
    }

    /// The partitions in token order.
    pub fn iter(&self) -> impl Iterator<Item = PartitionId> + '_ {
        PartitionId::all().filter(|partition| self.contains(*partition))
    }

    /// Encodes the set: no bytes if empty, else one bit per partition, lowest first.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        if self.is_empty() {
            return Vec::new();
        }
        self.0.iter().flat_map(|bits| bits.to_le_bytes()).collect()
    }

    /// The inverse of [`PartitionSet::to_bytes`]; `None`: the length is wrong.
    pub(crate) fn of_bytes(bytes: &[u8]) -> Option<PartitionSet> {
        let mut set = PartitionSet::EMPTY;
        if bytes.len() != PARTITIONS / 8 {
            return bytes.is_empty().then_some(set);
        }
        for (word, bytes) in set.0.iter_mut().zip(bytes.as_chunks::<8>().0) {
            *word = u64::from_le_bytes(*bytes);
        }
        Some(set)
    }
}

impl FromIterator<PartitionId> for PartitionSet {
    fn from_iter<I: IntoIterator<Item = PartitionId>>(partitions: I) -> PartitionSet {
        let mut set = PartitionSet::EMPTY;
        for partition in partitions {
            set.insert(partition);
        }
        set
    }
}

fn position(partition: PartitionId) -> (usize, u64) {
    (usize::from(partition.0) / 64, 1 << (partition.0 % 64))
}

impl fmt::Debug for PartitionSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} partitions", self.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_go_in_and_out_once_and_those_that_do_not_exist_never() {
        let mut set = PartitionSet::EMPTY;
        let (first, last, beyond) = (PartitionId(0), PartitionId(4_095), PartitionId(4_096));
        assert_eq!([first, last, beyond, last].map(|one| set.insert(one)), [true, true, false, false]);
        assert_eq!((set.len(), set.iter().collect::<Vec<_>>()), (2, vec![first, last]));
        assert!(!set.contains(beyond) && !set.remove(beyond));
        assert_eq!([set.remove(first), set.remove(first), set.is_empty()], [true, false, false]);
        assert!(set.remove(last) && set.is_empty());
    }

    #[test]
    fn a_set_comes_back_from_its_bytes_and_a_cut_one_is_none() {
        let mut set = PartitionSet::EMPTY;
        assert_eq!([1, 64, 4_000].map(|number| set.insert(PartitionId(number))), [true; 3]);
        let bytes = set.to_bytes();
        assert_eq!((bytes.len(), bytes[0], bytes[8], bytes[500]), (512, 2, 1, 1));
        assert_eq!(PartitionSet::of_bytes(&bytes), Some(set));
        assert_eq!(PartitionSet::of_bytes(&bytes[1..]), None);
        assert_eq!(PartitionSet::of_bytes(&PartitionSet::EMPTY.to_bytes()), Some(PartitionSet::EMPTY));
    }

    #[test]
    fn a_node_holds_the_partitions_in_whose_preference_lists_it_is() {
        let topology = crate::tests::listed(5);
        let held = PartitionSet::held_by(NodeId(2), &topology);
        let expected = PartitionId::all()
            .filter(|partition| topology.ring().replicas(*partition, 3).contains(&NodeId(2)));
        assert!(held.iter().eq(expected));
        assert!((2_000..3_000).contains(&held.len()), "three fifths: {held:?}");
        assert_eq!(PartitionSet::held_by(NodeId(9), &topology), PartitionSet::EMPTY);
    }
}
