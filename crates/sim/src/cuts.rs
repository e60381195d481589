//! Which links are cut: the ways in which networks fail.
//!
//! Source: the nemeses of Jepsen (one-way, partial, bridge, ring of majorities, minority) and TigerBeetle's VOPR.

use serde::{Deserialize, Serialize};

use crate::cluster::Datacenters;

/// A set of cut links between nodes, which are numbered from 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[allow(missing_docs, reason = "all fields are node numbers")]
pub enum Cut {
    /// Everything that `from` sends to `to` is lost, but not in the other direction.
    OneWay { from: usize, to: usize },
    /// Two nodes can't reach each other, but all others reach both.
    Partial { a: usize, b: usize },
    /// The nodes of `side` are cut off from the others.
    Sides { side: Vec<usize> },
    /// Everything that the nodes of `side` send to the others is lost, but not in the other direction.
    Mute { side: Vec<usize> },
    /// The nodes are in two halves, and only `over` reaches both.
    Bridge { over: usize },
    /// Each node reaches only its neighbours on a ring: a majority, but each another one.
    Ring,
    /// The data centre with this name is cut off from the others.
    Datacenter(String),
}

impl Cut {
    /// The directed links that are cut between `nodes` nodes of one data centre.
    pub fn links(&self, nodes: usize) -> Vec<(usize, usize)> {
        self.links_in(nodes, &Datacenters::default())
    }

    pub(crate) fn links_in(&self, nodes: usize, datacenters: &Datacenters) -> Vec<(usize, usize)> {
        let all = (1..=nodes).flat_map(|a| (1..=nodes).map(move |b| (a, b))).filter(|(a, b)| a != b);
        all.filter(|(a, b)| self.cuts(nodes, datacenters, *a, *b)).collect()
    }

    /// The nodes that it names.
    pub(crate) fn nodes(&self) -> Vec<usize> {
        match self {
            Cut::OneWay { from: a, to: b } | Cut::Partial { a, b } => vec![*a, *b],
            Cut::Sides { side } | Cut::Mute { side } => side.clone(),
            Cut::Bridge { over } => vec![*over],
            Cut::Ring | Cut::Datacenter(_) => Vec::new(),
        }
    }

    fn cuts(&self, nodes: usize, datacenters: &Datacenters, a: usize, b: usize) -> bool {
        match self {
            Cut::OneWay { from, to } => (a, b) == (*from, *to),
            Cut::Partial { a: one, b: other } => (a, b) == (*one, *other) || (b, a) == (*one, *other),
            Cut::Sides { side } => side.contains(&a) != side.contains(&b),
            Cut::Mute { side } => side.contains(&a) && !side.contains(&b),
            Cut::Bridge { over } => {
                let half = |k: usize| (k + nodes - over) % nodes <= nodes / 2;
                a != *over && b != *over && half(a) != half(b)
            }
            Cut::Datacenter(name) => (datacenters.of(a) == name) != (datacenters.of(b) == name),
            Cut::Ring => {
                let apart = (a + nodes - b) % nodes;
                // Neighbours on both sides until the majority is full.
                apart.min(nodes - apart) > (nodes / 2).div_ceil(2)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shapes_cut_what_they_say() {
        assert_eq!(Cut::OneWay { from: 1, to: 3 }.links(3), [(1, 3)]);
        assert_eq!(Cut::Partial { a: 1, b: 3 }.links(3), [(1, 3), (3, 1)]);
        assert_eq!(Cut::Sides { side: vec![2] }.links(3), [(1, 2), (2, 1), (2, 3), (3, 2)]);
        assert_eq!(Cut::Mute { side: vec![2] }.links(3), [(2, 1), (2, 3)]);
        assert_eq!(Cut::Bridge { over: 1 }.links(3), [(2, 3), (3, 2)]);
    }

    #[test]
    fn over_a_bridge_all_reach_it_and_the_halves_are_apart() {
        let links = Cut::Bridge { over: 3 }.links(5);
        assert!(links.iter().all(|(a, b)| *a != 3 && *b != 3));
        assert_eq!(links.len(), 8, "two by two, both ways: {links:?}");
    }

    #[test]
    fn on_a_ring_each_reaches_a_majority_and_no_two_the_same() {
        let links = Cut::Ring.links(5);
        let reached = |a: usize| (1..=5).filter(|b| !links.contains(&(a, *b))).collect::<Vec<_>>();
        let all: Vec<_> = (1..=5).map(reached).collect();
        assert!(all.iter().all(|seen| seen.len() == 3), "{all:?}");
        assert!((1..5).all(|a| all[a] != all[a - 1]));
    }
}
