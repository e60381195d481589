//! The initial assignment of all boundaries.
//!
//! Each node gets its number of vnodes and each vnode a due time, evenly spaced and jittered by a hash, so that every
//! node has many different neighbours and its load, when it fails, goes to many. Then boundary by boundary the node
//! that is eligible and due first takes it: earliest deadline first, with a minimum distance.
//!
//! Source: Pfair scheduling (Baruah et al., 1996) for due times by rate; riak_core's claim for the distance.

use quorate_types::{NodeId, PARTITIONS};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::member::Topology;
use crate::placement::{TARGET_COPIES, Vnodes};
use crate::share::{fair_shares, vnode_counts, zone_bounds};

/// Distance between two vnodes of a node that is kept if there are enough nodes, for `n` above [`TARGET_COPIES`].
const DISTANCE_PREFERRED: usize = 7;
/// Fixed-point unit of due times: one boundary.
const STEP: u64 = 1 << 20;

/// A full ring: every boundary held, vnodes in proportion to the fair shares.
pub(crate) fn arranged(nodes: &Topology) -> Vnodes {
    let copies = TARGET_COPIES.min(nodes.len());
    let counts = vnode_counts(nodes, &fair_shares(nodes, copies));
    let zone_most = zone_bounds(&nodes.zone_sizes, copies).into_iter().map(|(_, most)| most).collect();
    let queue = nodes.ids.iter().zip(counts).map(|(&id, count)| Waiting::new(id, count)).collect();
    let mut assigner = Assigner { nodes, copies, zone_most, queue, placed: Vec::with_capacity(PARTITIONS) };
    (0..PARTITIONS).for_each(|_| assigner.place_next());
    assigner.placed
}

/// The unassigned vnodes of one node.
struct Waiting {
    id: NodeId,
    left: usize,
    placed: usize,
    /// Between two due times.
    gap: u64,
    due: u64,
    last_at: Option<usize>,
}

impl Waiting {
    fn new(id: NodeId, count: usize) -> Waiting {
        let gap = PARTITIONS as u64 * STEP / count.max(1) as u64;
        let mut waiting = Waiting { id, left: count, placed: 0, gap, due: 0, last_at: None };
        waiting.due = waiting.next_due();
        waiting
    }

    /// Evenly spaced, with as much jitter as the minimum distance allows.
    fn next_due(&self) -> u64 {
        let room = self.gap.saturating_sub(TARGET_COPIES as u64 * STEP);
        let hash = xxh3_64_with_seed(&self.placed.to_le_bytes(), u64::from(self.id.0));
        let jitter = (u128::from(hash) * u128::from(room)) >> 64;
        self.placed as u64 * self.gap + jitter as u64
    }

    fn take(&mut self, at: usize) {
        self.left -= 1;
        self.placed += 1;
        self.last_at = Some(at);
        self.due = self.next_due();
    }
}

/// Assigns boundaries in ring order.
struct Assigner<'a> {
    nodes: &'a Topology,
    copies: usize,
    zone_most: Vec<usize>,
    queue: Vec<Waiting>,
    placed: Vnodes,
}

/// How well a node fits a boundary; less is better.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    Good,
    NearItself,
    BreaksReplicas,
}

impl Assigner<'_> {
    fn place_next(&mut self) {
        let at = self.placed.len();
        let waiting = (0..self.queue.len()).filter(|&i| self.queue[i].left > 0);
        let next = waiting.min_by_key(|&i| (self.fit(i, at), self.queue[i].due, i));
        let next = next.expect("the counts add up to the number of partitions");
        self.queue[next].take(at);
        self.placed.push(next as u16);
    }

    fn fit(&self, node: usize, at: usize) -> Fit {
        let waiting = &self.queue[node];
        let distance = waiting.last_at.map_or(usize::MAX, |last| at - last);
        let preferred = DISTANCE_PREFERRED.min((waiting.gap / STEP) as usize / 2);
        if distance < self.copies || self.zone_is_full(node) {
            Fit::BreaksReplicas
        } else if distance < preferred {
            Fit::NearItself
        } else {
            Fit::Good
        }
    }

    fn zone_is_full(&self, node: usize) -> bool {
        let zone = self.nodes.zones[node];
        let recent = self.placed.iter().rev().take(self.copies - 1);
        recent.filter(|&&other| self.nodes.zone(other) == zone).count() >= self.zone_most[usize::from(zone)]
    }
}
