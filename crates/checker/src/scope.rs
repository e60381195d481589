//! G1: which levels overlap in a keyspace with data centres.
//!
//! Two requests overlap if they do so among all replicas, or among those of one data centre. So a key is checked once for
//! each of these scopes, and a request counts with the level that it is sure to reach there:
//!
//! | level | everywhere | in a data centre |
//! |---|---|---|
//! | `LOCAL_ONE`, `LOCAL_QUORUM` | `ONE` | `ONE` and `QUORUM`, if the coordinator is there |
//! | `EACH_QUORUM` | `QUORUM` | `QUORUM` |
//! | `ALL` | `ALL` | `ALL` |
//! | others | unchanged | unchanged, if it is always the home |
//!
//! The table also holds while copies and the home change, and in a data centre that has no copies.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use quorate_types::limits::COPIES_MAX;
use quorate_types::{Level, NodeId};

use crate::history::DatacentersEvent;

/// The number of replicas if it is not known.
const ANY_N: RangeInclusive<usize> = 1..=COPIES_MAX;

/// The replicas among which overlaps are counted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// All replicas, in a history without data centres.
    Single,
    /// The replicas of all data centres.
    Everywhere,
    /// The replicas that the local levels of one data centre count.
    Datacenter {
        nodes: BTreeSet<NodeId>,
        /// Whether it has copies at all times. Otherwise its local levels also count replicas elsewhere.
        has_copies: bool,
        /// Whether it is the home at all times.
        is_home: bool,
    },
}

impl Scope {
    /// The scopes of a keyspace that has had these `layouts`, each with the bounds of its number of replicas.
    pub(super) fn all(layouts: &[&DatacentersEvent]) -> impl Iterator<Item = (Scope, RangeInclusive<usize>)> {
        let first = &layouts[0].copies;
        let total = first.values().copied().map(usize::from).sum();
        let counts_all = layouts.iter().all(|layout| layout.home.is_none() && layout.copies == *first);
        let mut datacenters: BTreeMap<&String, BTreeSet<NodeId>> = BTreeMap::new();
        for member in layouts.iter().flat_map(|layout| &layout.members) {
            datacenters.entry(&member.datacenter).or_default().insert(member.node);
        }
        let of_datacenter = |(name, nodes): (&String, _)| {
            let copies =
                || layouts.iter().map(|layout| layout.copies.get(name).map_or(0, |n| usize::from(*n)));
            let n = copies().min().unwrap_or(0)..=copies().max().unwrap_or(0);
            let has_copies = !n.contains(&0);
            let is_home = layouts.iter().all(|layout| layout.home.as_ref() == Some(name));
            (Scope::Datacenter { nodes, has_copies, is_home }, if has_copies { n } else { ANY_N })
        };
        let everywhere = (Scope::Everywhere, if counts_all { total..=total } else { ANY_N });
        std::iter::once(everywhere).chain(datacenters.into_iter().map(of_datacenter))
    }

    /// The level that a request through `coordinator` is sure to reach here; `None`: it may reach no replica.
    ///
    /// docs/consistency.md: "A request asks only the replicas that its level counts."
    pub(super) fn level_of(&self, level: Level, coordinator: Option<NodeId>) -> Option<Level> {
        let is_reached = match self {
            Scope::Everywhere if level.is_local() => return Some(Level::One),
            Scope::Single | Scope::Everywhere => true,
            Scope::Datacenter { nodes, .. } if level.is_local() => {
                coordinator.is_some_and(|node| nodes.contains(&node))
            }
            Scope::Datacenter { is_home, .. } => *is_home || matches!(level, Level::All | Level::EachQuorum),
        };
        is_reached.then(|| level.in_one_datacenter())
    }

    /// Whether `node` may be one of its replicas.
    pub(super) fn contains(&self, node: NodeId) -> bool {
        !matches!(self, Scope::Datacenter { nodes, has_copies: true, .. } if !nodes.contains(&node))
    }

    /// Whether every round of compare-and-set reads a majority of its replicas.
    pub(super) fn decides_rounds(&self) -> bool {
        !matches!(self, Scope::Datacenter { is_home: false, .. })
    }
}
