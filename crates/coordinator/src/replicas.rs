//! The replicas of one request, and sets of them as bits.

use quorate_types::NodeId;
use quorate_types::limits::COPIES_MAX;

/// The two replica sets of a moving partition differ in one node.
pub(crate) const MEMBERS_MAX: usize = COPIES_MAX + 1;

/// At most [`MEMBERS_MAX`] distinct nodes in an order; no heap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Replicas {
    nodes: [NodeId; MEMBERS_MAX],
    len: u8,
}

impl Replicas {
    /// The first [`MEMBERS_MAX`] of `nodes`.
    pub(crate) fn new(nodes: impl IntoIterator<Item = NodeId>) -> Replicas {
        let mut replicas = Replicas { nodes: [NodeId(0); MEMBERS_MAX], len: 0 };
        for node in nodes.into_iter().take(MEMBERS_MAX) {
            replicas.nodes[usize::from(replicas.len)] = node;
            replicas.len += 1;
        }
        replicas
    }

    /// Sorts the nodes by `distance`; those at the same distance keep their order.
    pub(crate) fn sort_by(&mut self, distance: impl Fn(NodeId) -> u32) {
        // An insertion sort, which measures each node once.
        let mut distances = [0; MEMBERS_MAX];
        for next in 0..self.as_slice().len() {
            let (node, own, mut at) = (self.nodes[next], distance(self.nodes[next]), next);
            while at > 0 && distances[at - 1] > own {
                (self.nodes[at], distances[at]) = (self.nodes[at - 1], distances[at - 1]);
                at -= 1;
            }
            (self.nodes[at], distances[at]) = (node, own);
        }
    }

    pub(crate) fn replace(&mut self, member: u8, node: NodeId) {
        self.nodes[usize::from(member)] = node;
    }

    pub(crate) fn all(&self) -> ReplicaMask {
        ReplicaMask(((1u32 << self.len) - 1) as u16)
    }

    #[inline]
    pub(crate) fn as_slice(&self) -> &[NodeId] {
        &self.nodes[..usize::from(self.len)]
    }

    pub(crate) fn node(&self, member: u8) -> NodeId {
        self.as_slice()[usize::from(member)]
    }

    pub(crate) fn member(&self, node: NodeId) -> Option<u8> {
        self.as_slice().iter().position(|&n| n == node).map(|i| i as u8)
    }

    /// The members for whose node `holds`.
    pub(crate) fn members_where(&self, mut holds: impl FnMut(NodeId) -> bool) -> ReplicaMask {
        (0..).zip(self.as_slice()).filter_map(|(member, node)| holds(*node).then_some(member)).collect()
    }

    pub(crate) fn nodes_of(&self, members: ReplicaMask) -> Vec<NodeId> {
        members.iter().map(|m| self.node(m)).collect()
    }
}

/// A set of positions in a [`Replicas`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReplicaMask(u16);

impl ReplicaMask {
    pub(crate) const NONE: ReplicaMask = ReplicaMask(0);

    pub(crate) fn one(member: u8) -> ReplicaMask {
        ReplicaMask(1 << member)
    }

    pub(crate) fn len(self) -> u8 {
        // Baseline x86-64 has no instruction that counts bits, and most sets have only the first three positions.
        const SMALL: [u8; 8] = [0, 1, 1, 2, 1, 2, 2, 3];
        SMALL.get(usize::from(self.0)).copied().unwrap_or_else(|| self.0.count_ones() as u8)
    }

    /// The size of a majority of this set.
    pub(crate) fn majority(self) -> u8 {
        self.len() / 2 + 1
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(crate) fn contains(self, member: u8) -> bool {
        self.0 & (1 << member) != 0
    }

    pub(crate) fn insert(&mut self, member: u8) {
        self.0 |= 1 << member;
    }

    /// Removes `member`. Returns whether it was in the set.
    pub(crate) fn remove(&mut self, member: u8) -> bool {
        let was = self.contains(member);
        self.0 &= !(1 << member);
        was
    }

    pub(crate) fn first(self) -> Option<u8> {
        self.iter().next()
    }

    pub(crate) fn or(self, other: ReplicaMask) -> ReplicaMask {
        ReplicaMask(self.0 | other.0)
    }

    pub(crate) fn and(self, other: ReplicaMask) -> ReplicaMask {
        ReplicaMask(self.0 & other.0)
    }

    pub(crate) fn without(self, other: ReplicaMask) -> ReplicaMask {
        ReplicaMask(self.0 & !other.0)
    }

    /// In the order of the replicas.
    pub(crate) fn iter(self) -> impl Iterator<Item = u8> {
        let mut bits = self.0;
        std::iter::from_fn(move || {
            let member = bits.trailing_zeros() as u8;
            (bits != 0).then(|| {
                bits &= bits - 1;
                member
            })
        })
    }
}

impl FromIterator<u8> for ReplicaMask {
    fn from_iter<I: IntoIterator<Item = u8>>(members: I) -> ReplicaMask {
        let mut set = ReplicaMask::NONE;
        members.into_iter().for_each(|m| set.insert(m));
        set
    }
}

/// The positions that a [`PerReplica`] holds without an allocation.
const IN_PLACE: usize = 6;

/// A value for each position in a [`Replicas`]. Few requests use the later positions, so these are boxed.
#[derive(Clone, Debug, Default)]
pub(crate) struct PerReplica<T> {
    first: [T; IN_PLACE],
    rest: Option<Box<[T; MEMBERS_MAX - IN_PLACE]>>,
}

impl<T: Copy + Default> PerReplica<T> {
    #[inline]
    pub(crate) fn get(&self, member: u8) -> T {
        match usize::from(member) {
            at @ ..IN_PLACE => self.first[at],
            at => self.rest.as_ref().map_or_else(T::default, |rest| rest[at - IN_PLACE]),
        }
    }

    #[inline]
    pub(crate) fn set(&mut self, member: u8, value: T) {
        match usize::from(member) {
            at @ ..IN_PLACE => self.first[at] = value,
            at => self.rest.get_or_insert_default()[at - IN_PLACE] = value,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_walked_in_the_order_of_the_replicas() {
        let mut replicas = Replicas::new([NodeId(9), NodeId(4), NodeId(7)]);
        let set = replicas.members_where(|n| n != NodeId(4));
        assert_eq!(replicas.nodes_of(set), [NodeId(9), NodeId(7)]);
        assert_eq!((set.len(), replicas.member(NodeId(7)), replicas.member(NodeId(1))), (2, Some(2), None));
        assert_eq!(set.or(ReplicaMask(2)).without(set), ReplicaMask(2));
        assert_eq!(set.and(ReplicaMask(6)), ReplicaMask(4));
        replicas.sort_by(|node| u32::from(node != NodeId(7)));
        assert_eq!(replicas.as_slice(), [NodeId(7), NodeId(9), NodeId(4)]);
    }
}
