//! Reassigns boundaries when a node joins, leaves or gets another capacity.
//!
//! A joining node takes one boundary from each of as many equal arcs as it gets vnodes, which spaces them apart. The
//! boundaries of a leaving node are reassigned one by one. A few sweeps pick the assignments of least cost
//! ([`super::plan`]), so that load is even and copies move once. Other boundaries move only if a node is still overloaded.
//!
//! Why few moves are enough: where replicas differ within a walk, handing a boundary from one node to another that is
//! not among its near neighbours takes one replica of each partition affected out and brings one in.
//! Source: Dynamo (SOSP 2007) §6.2, strategy 3 (tokens stolen on join, dealt out on leave).

use std::ops::Range;

use quorate_types::PARTITIONS;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::member::Topology;
use crate::placement::plan::{Movement, Plan, Replicas};
use crate::placement::{TARGET_COPIES, UNASSIGNED, Vnodes};
use crate::preference;
use crate::share::{fair_shares, vnode_counts};

/// Passes over all assignments.
const SWEEPS: usize = 3;

/// `vnodes` after `joiner`, the one of `nodes` that holds none, has taken its share over.
pub(crate) fn joined(nodes: &Topology, vnodes: Vnodes, joiner: u16) -> Vnodes {
    let before = replicas(nodes, &vnodes, nodes.len() - 1);
    grown(nodes, vnodes, joiner, vnodes_due(nodes, joiner), before)
}

fn vnodes_due(nodes: &Topology, node: u16) -> usize {
    vnode_counts(nodes, &fair_shares(nodes, TARGET_COPIES.min(nodes.len())))[usize::from(node)]
}

/// `vnodes` after `joiner` has taken up to `count` more.
fn grown(nodes: &Topology, mut vnodes: Vnodes, joiner: u16, count: usize, before: Vec<Replicas>) -> Vnodes {
    let taken = taken_evenly(&mut vnodes, joiner, count);
    let plan = Plan::new(nodes, vnodes, Movement::Since { before, to_joiner: Some(joiner) });
    let mut joining = Joining { plan, joiner, taken };
    for _ in 0..SWEEPS {
        joining.sweep();
    }
    joining.plan.even_out();
    joining.plan.vnodes
}

/// `vnodes` of `old` after the capacities or zones of `changed` have become those in `nodes`.
pub(crate) fn resized(old: &Topology, mut vnodes: Vnodes, changed: &[u16], nodes: &Topology) -> Vnodes {
    let before = replicas(old, &vnodes, old.len());
    // Nodes that grow come first: they choose their boundaries among those of the nodes that shrink.
    let mut changed = changed.to_vec();
    changed.sort_by_cached_key(|&node| vnodes_due(nodes, node) <= vnodes_due(old, node));
    for node in changed {
        let held: Vec<usize> = (0..PARTITIONS).filter(|&p| vnodes[p] == node).collect();
        let due = vnodes_due(nodes, node).max(1);
        let Some(surplus) = held.len().checked_sub(due) else {
            vnodes = grown(nodes, vnodes, node, due - held.len(), before.clone());
            continue;
        };
        let freed: Vec<usize> = (0..surplus).map(|k| held[k * held.len() / surplus]).collect();
        let mut plan = Plan::new(nodes, vnodes, Movement::Since { before: before.clone(), to_joiner: None });
        for _ in 0..SWEEPS {
            reassign(&mut plan, &freed, nodes.len() as u16);
        }
        plan.even_out();
        vnodes = plan.vnodes;
    }
    vnodes
}

/// `vnodes` of `nodes` after `gone` has left; the indexes of the result are those of `rest`, `nodes` without it.
pub(crate) fn left(nodes: &Topology, vnodes: &Vnodes, gone: u16, rest: &Topology) -> Vnodes {
    let renumbered = |&node: &u16| match node {
        UNASSIGNED => UNASSIGNED,
        node if node == gone => UNASSIGNED,
        node => node - u16::from(node > gone),
    };
    let mut before = replicas(nodes, vnodes, nodes.len());
    before.iter_mut().flatten().for_each(|node| *node = renumbered(node));
    let freed: Vec<usize> = (0..PARTITIONS).filter(|&p| vnodes[p] == gone).collect();
    let mut plan =
        Plan::new(rest, vnodes.iter().map(renumbered).collect(), Movement::Since { before, to_joiner: None });
    for _ in 0..SWEEPS {
        reassign(&mut plan, &freed, rest.len() as u16);
    }
    plan.even_out();
    plan.vnodes
}

/// `vnodes`, with the worst unevenness smoothed out by a few exchanges.
pub(crate) fn evened(nodes: &Topology, vnodes: Vnodes) -> Vnodes {
    let mut plan = Plan::new(nodes, vnodes, Movement::Free);
    for _ in 0..SWEEPS {
        plan.even_out();
    }
    plan.vnodes
}

fn reassign(plan: &mut Plan, freed: &[usize], nodes: u16) {
    for &boundary in freed {
        if plan.is_exhausted() {
            return;
        }
        let best = (0..nodes).min_by_key(|&node| (plan.cost_with(boundary, node), tie_break(boundary, node)));
        plan.set(boundary, best.expect("the last member can't leave"));
    }
}

fn replicas(nodes: &Topology, vnodes: &Vnodes, holders: usize) -> Vec<Replicas> {
    let width = TARGET_COPIES.min(holders);
    let padded = |row: &[u16]| std::array::from_fn(|i| row.get(i).copied().unwrap_or(UNASSIGNED));
    preference::table(nodes, vnodes, width).chunks(width).map(padded).collect()
}

/// A pseudo-random tie-breaker.
fn tie_break(boundary: usize, node: u16) -> u64 {
    xxh3_64_with_seed(&boundary.to_le_bytes(), u64::from(node))
}

/// A boundary that the joining node took, and its previous holder.
#[derive(Clone, Copy)]
struct Taken {
    boundary: usize,
    from: u16,
}

struct Joining<'a> {
    plan: Plan<'a>,
    joiner: u16,
    /// The boundary taken in each arc, if any.
    taken: Vec<Option<Taken>>,
}

/// Takes the boundary nearest to the middle of each arc: a starting point that keeps walks short.
fn taken_evenly(vnodes: &mut Vnodes, joiner: u16, arcs: usize) -> Vec<Option<Taken>> {
    let mut held = vec![0; usize::from(UNASSIGNED)];
    vnodes.iter().filter(|&&node| node != UNASSIGNED).for_each(|&node| held[usize::from(node)] += 1);
    let mut take = |arc| {
        let Range { start, end } = span(arc, arcs);
        let spare = |&at: &usize| {
            vnodes[at] == UNASSIGNED || (vnodes[at] != joiner && held[usize::from(vnodes[at])] > 1)
        };
        let boundary = (start..end).filter(spare).min_by_key(|&at| at.abs_diff(start.midpoint(end)))?;
        let from = std::mem::replace(&mut vnodes[boundary], joiner);
        if from != UNASSIGNED {
            held[usize::from(from)] -= 1;
        }
        Some(Taken { boundary, from })
    };
    (0..arcs).map(&mut take).collect()
}

/// The boundaries of one of `arcs` equal parts of the ring.
fn span(arc: usize, arcs: usize) -> Range<usize> {
    arc * PARTITIONS / arcs..(arc + 1) * PARTITIONS / arcs
}

impl Joining<'_> {
    /// Every arc chooses again: any of its boundaries, or none.
    fn sweep(&mut self) {
        for arc in 0..self.taken.len() {
            if self.plan.is_exhausted() {
                return;
            }
            if let Some(Taken { boundary, from }) = self.taken[arc].take() {
                self.plan.set(boundary, from);
            }
            if let Some(boundary) = self.best_of(span(arc, self.taken.len())) {
                self.taken[arc] = Some(Taken { boundary, from: self.plan.vnodes[boundary] });
                self.plan.set(boundary, self.joiner);
            }
        }
    }

    fn best_of(&mut self, arc: Range<usize>) -> Option<usize> {
        let nothing = match self.plan.held(self.joiner) {
            0 => i64::MAX,
            _ => self.plan.cost(),
        };
        let mut best = (nothing, u64::MAX, None);
        for boundary in arc {
            if self.may_take(boundary) {
                let cost = self.plan.cost_with(boundary, self.joiner);
                best = best.min((cost, tie_break(boundary, self.joiner), Some(boundary)));
            }
        }
        best.2
    }

    /// A boundary that nobody holds, or one of several that its node holds.
    fn may_take(&self, boundary: usize) -> bool {
        match self.plan.vnodes[boundary] {
            UNASSIGNED => true,
            node => node != self.joiner && self.plan.held(node) > 1,
        }
    }
}
