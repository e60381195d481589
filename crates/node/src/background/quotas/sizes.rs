//! Derives the size of one copy of a keyspace from the reports of its nodes, of which some may be behind.
//!
//! A node that was away has missed writes and deletions, and does not know it until repair has found them. So no single report decides.

use quorate_types::{PARTITIONS, mutant};
use quorate_wire::QuotaPart;

const ONE_COPY: u128 = PARTITIONS as u128;

/// Bytes and keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct CopySize {
    /// By the nodes that have the least in each partition. It is zero unless most copies have reported.
    pub(super) least: [u64; 2],
    /// The median if each node has a whole copy, and otherwise the mean.
    pub(super) likely: [u64; 2],
}

impl CopySize {
    /// Each of the `parts` comes with whether its node has room. The keyspace should have so many `copies`.
    pub(super) fn of(parts: &[(QuotaPart, bool)], copies: usize) -> CopySize {
        // A full node misses the writes that the others take, so it counts only if those hold less than one copy.
        let with_room =
            parts.iter().filter(|(_, has_room)| *has_room).map(|(part, _)| u128::from(part.partitions));
        let counts_full = with_room.sum::<u128>() < ONE_COPY;
        let parts = parts.iter().filter(|(part, has_room)| part.partitions > 0 && (*has_room || counts_full));
        let [bytes, keys] = [0, 1].map(|at| {
            let figures = parts.clone().map(|(it, _)| ([it.bytes, it.keys][at].into(), it.partitions.into()));
            least_and_likely(figures.collect(), copies)
        });
        CopySize { least: [bytes[0], keys[0]], likely: [bytes[1], keys[1]] }
    }
}

/// Each node has a figure, and the number of its partitions.
fn least_and_likely(mut nodes: Vec<(u128, u128)>, copies: usize) -> [u64; 2] {
    let partitions = |nodes: &[(u128, u128)]| nodes.iter().map(|(_, partitions)| partitions).sum::<u128>();
    // Less than one copy is not extrapolated, because a single large key could then seem to fill the quota.
    let mean = |nodes: &[(u128, u128)]| {
        let sum: u128 = nodes.iter().map(|(figure, _)| figure).sum();
        u64::try_from(sum * ONE_COPY / partitions(nodes).max(ONE_COPY)).unwrap_or(u64::MAX)
    };
    mutant!(forgetting::OutdatedCopyCounts => return [mean(&nodes); 2]);
    nodes.sort_by_key(|(figure, partitions)| figure * ONE_COPY / partitions);
    let one_copy =
        (1..nodes.len()).find(|count| partitions(&nodes[..*count]) >= ONE_COPY).unwrap_or(nodes.len());
    let least = if 2 * partitions(&nodes) > copies as u128 * ONE_COPY { mean(&nodes[..one_copy]) } else { 0 };
    let are_whole = nodes.len() > 1 && nodes.iter().all(|(_, partitions)| *partitions == ONE_COPY);
    [least, mean(if are_whole { &nodes[(nodes.len() - 1) / 2..][..1] } else { &nodes })]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_three_copies(figures: &[u128], partitions: u128) -> [u64; 2] {
        least_and_likely(figures.iter().map(|figure| (*figure, partitions)).collect(), 3)
    }

    #[test]
    fn one_whole_copy_that_is_behind_changes_no_likely_size_and_raises_no_least_one() {
        assert_eq!(of_three_copies(&[100, 9_000, 100], ONE_COPY), [100, 100]);
        assert_eq!(of_three_copies(&[100, 5, 100], ONE_COPY), [5, 100]);
        assert_eq!(of_three_copies(&[9_000, 100], ONE_COPY), [100, 100]);
        assert_eq!(of_three_copies(&[9_000], ONE_COPY), [0, 9_000]);
    }

    #[test]
    fn among_six_nodes_two_that_are_behind_do_not_raise_the_least_size() {
        assert_eq!(of_three_copies(&[50, 350, 50, 50, 350, 50], ONE_COPY / 2), [100, 300]);
    }
}
