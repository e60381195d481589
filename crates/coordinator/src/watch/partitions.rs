//! Sets of the partitions that a watch follows.

use quorate_types::{PARTITIONS, PartitionId};

/// The partitions that can hold the keys of a watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// That of its key.
    One(PartitionId),
    /// All, for a prefix.
    All,
}

impl Scope {
    pub(super) fn partitions(self) -> impl ExactSizeIterator<Item = PartitionId> {
        let numbers = match self {
            Scope::One(partition) => partition.0..partition.0 + 1,
            Scope::All => 0..PARTITIONS as u16,
        };
        numbers.map(PartitionId)
    }

    /// The set of those of `partitions` that are in the scope.
    pub(super) fn set_of<'a>(self, partitions: impl IntoIterator<Item = &'a PartitionId>) -> Partitions {
        let mut set = Partitions::default();
        for partition in partitions {
            match self {
                Scope::One(only) if only == *partition => set.insert(0),
                Scope::All if usize::from(partition.0) < PARTITIONS => set.insert(partition.0.into()),
                Scope::One(_) | Scope::All => {}
            }
        }
        set
    }
}

/// A set with one bit for each partition of a [`Scope`], so that the watch of a key needs one word instead of 64.
#[derive(Clone, Debug, Default)]
pub(super) struct Partitions(Vec<u64>);

impl Partitions {
    /// Adds the partition that has this index in the scope.
    pub(super) fn insert(&mut self, index: usize) {
        self.0.resize(self.0.len().max(index / 64 + 1), 0);
        self.0[index / 64] |= 1 << (index % 64);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(|word| *word == 0)
    }

    pub(super) fn add(&mut self, other: &Partitions) {
        self.0.resize(self.0.len().max(other.0.len()), 0);
        self.0.iter_mut().zip(&other.0).for_each(|(ours, theirs)| *ours |= theirs);
    }

    pub(super) fn and(&self, other: &Partitions) -> Partitions {
        Partitions(self.0.iter().zip(&other.0).map(|(ours, theirs)| ours & theirs).collect())
    }

    pub(super) fn without(&self, other: &Partitions) -> Partitions {
        let mut rest = self.clone();
        rest.0.iter_mut().zip(&other.0).for_each(|(ours, theirs)| *ours &= !theirs);
        if rest.is_empty() { Partitions::default() } else { rest }
    }
}
