//! The part of the ring that a node covers in `SCAN`, `DBSIZE` and `INFO`.
//!
//! Plain clients get all keys from any node. Cluster clients ask every node of `CLUSTER SLOTS` and combine the replies, so each
//! node covers one section of the ring. The next live node covers the section of a node that is down, as with its slots.
//!
//! Invariants:
//! - every partition is in one section;
//! - a node scans the sections of others after its own. So a scan includes nodes that go down while it runs, and is not cut
//!   short by nodes that come back.

use std::ops::Range;

use quorate_types::PARTITIONS;

/// Slots of a cluster, a constant of the protocol.
pub(crate) const SLOTS: usize = 16_384;

/// The number of sections, and the index of the node's own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RingSections {
    pub(crate) count: usize,
    pub(crate) own: usize,
}

impl RingSections {
    /// One section with the whole ring.
    pub(crate) const WHOLE: RingSections = RingSections { count: 1, own: 0 };

    /// The partitions of a section.
    pub(crate) fn partitions(self, section: usize) -> Range<usize> {
        let begin = |section: usize| (section * SLOTS / self.count).div_ceil(SLOTS / PARTITIONS);
        begin(section)..begin(section + 1)
    }

    /// The section that holds `partition`.
    pub(crate) fn of(self, partition: usize) -> usize {
        let holds = |section: &usize| self.partitions(*section).contains(&partition);
        (0..self.count).find(holds).unwrap_or(self.own)
    }

    /// The section after `section` in a scan, and the number of sections left after it. `rest` is that number for `section`;
    /// `taken_over` is the number of sections of others that the node covers now.
    pub(crate) fn next(self, (section, rest): (usize, usize), taken_over: usize) -> Option<(usize, usize)> {
        let next = (section + self.count - 1) % self.count;
        let distance = (self.own + self.count - next) % self.count;
        let is_taken_over = (1..=taken_over).contains(&distance);
        (self.count > 1 && (rest > 0 || is_taken_over)).then(|| (next, rest.saturating_sub(1)))
    }

    /// The partitions of all sections of a scan that begins at `first`, which is as for [`RingSections::next`].
    pub(crate) fn scanned(self, first: (usize, usize), taken_over: usize) -> Vec<Range<usize>> {
        let sections = std::iter::successors(Some(first), |at| self.next(*at, taken_over));
        sections.map(|(section, _)| self.partitions(section)).collect()
    }

    /// The part of `total` for a node with `taken_over` sections of others. The parts of all nodes add up to exactly `total`.
    pub(crate) fn share(self, total: u64, taken_over: usize) -> u64 {
        let before = |partition: usize| total.saturating_mul(partition as u64) / PARTITIONS as u64;
        let sections =
            (0..=taken_over).map(|back| self.partitions((self.own + self.count - back) % self.count));
        sections.map(|partitions| before(partitions.end) - before(partitions.start)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_partition_is_in_one_section() {
        for count in [1, 2, 3, 4, 7, 100] {
            let sections = RingSections { count, own: 0 };
            let all: Vec<usize> = (0..count).flat_map(|section| sections.partitions(section)).collect();
            assert!(all.iter().copied().eq(0..PARTITIONS), "{count}");
            assert!((0..PARTITIONS).all(|at| sections.partitions(sections.of(at)).contains(&at)));
        }
    }

    #[test]
    fn a_scan_covers_nodes_that_were_down_at_its_start_or_went_down_since() {
        let sections = RingSections { count: 4, own: 1 };
        let route = |rest: usize, taken_over: usize| {
            let mut at = (1, rest);
            let mut route = vec![1];
            while let Some(next) = sections.next(at, taken_over) {
                route.push(next.0);
                at = next;
            }
            route
        };
        assert_eq!(route(0, 0), [1]);
        assert_eq!(route(2, 2), [1, 0, 3]);
        assert_eq!(route(1, 0), [1, 0], "one that came back during the scan");
        assert_eq!(route(0, 3), [1, 0, 3, 2], "three that went down during the scan");
    }

    #[test]
    fn the_shares_of_all_nodes_add_up_to_the_total() {
        let shares = [0, 1, 2].map(|own| RingSections { count: 3, own }.share(30_001, 0));
        assert_eq!(shares, [10_005, 9_998, 9_998]);
        assert_eq!(RingSections { count: 3, own: 1 }.share(30_001, 2), 30_001);
    }
}
