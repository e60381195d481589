//! A placement under optimization, with the cost of each change.
//!
//! The cost trades balance against movement: the squared deviation of each node's copies from its fair
//! share, over that share, plus [`WASTE`] for each copy that moves to a node other than the one that joins; and, an
//! eighth as heavy, the deviation of vnodes, which evens out the first replicas where copies leave no choice.
//!
//! Invariants: `walks`, `copies`, `held`, `wasted` and `cost` always follow from `vnodes`; only integers take part.

use quorate_types::PARTITIONS;

use crate::member::Topology;
use crate::placement::{TARGET_COPIES, UNASSIGNED, Vnodes};
use crate::share::fair_shares;

/// One unit of cost; also the unit of shares, one copy of one partition.
const UNIT: i64 = 1 << 16;
/// Copies per thousand of the aim above which a node gives some away ([`Plan::even_out`]); the promise is 1,050.
const FILLED_MAX: i64 = 1_040;
/// Cost of a moved copy that need not move: worth it where giver and taker are more than 4 % apart.
const WASTE: i64 = UNIT / 12;
/// The work limit of a plan, in boundaries visited; a join at 200 nodes visits 2 million. How they are counted
/// must not change: nodes of different releases compute the first ring.
const STEPS_MAX: u64 = 10_000_000;
/// The same for the replicas of one partition, on average, at the start. Only a ring whose vnodes are out of all
/// proportion to its zones has walks this long, and bad input must not hang a node.
const WALK_STEPS_MAX: u64 = 64;

/// The replicas of one partition, at most [`TARGET_COPIES`]; the rest is [`UNASSIGNED`].
pub(crate) type Replicas = [u16; TARGET_COPIES];

/// Which moves of copies have a cost.
pub(crate) enum Movement {
    /// No move counts, because there are no copies yet.
    Free,
    /// The moves since `before` count, except those to the node that joins.
    Since {
        /// Replicas before anything changed.
        before: Vec<Replicas>,
        /// The node to which copies move at no cost.
        to_joiner: Option<u16>,
    },
}

impl Movement {
    fn has_cost(&self, partition: usize, node: u16) -> bool {
        match self {
            Movement::Free => false,
            Movement::Since { before, to_joiner } => {
                *to_joiner != Some(node) && !before[partition].contains(&node)
            }
        }
    }
}

/// The search for the replicas of one partition.
#[derive(Clone, Copy)]
struct Walk {
    replicas: Replicas,
    /// The distance to the furthest vnode looked at.
    reach: usize,
    /// Boundaries visited.
    steps: u64,
}

pub(crate) struct Plan<'a> {
    nodes: &'a Topology,
    pub(crate) vnodes: Vnodes,
    /// How many zones have a first, second, third node.
    zones_by_round: [usize; TARGET_COPIES],
    walks: Vec<Walk>,
    /// The walks that the last `set` replaced, by partition.
    replaced: Vec<(usize, Walk)>,
    copies: Tally,
    held: Tally,
    movement: Movement,
    wasted: i64,
    steps: u64,
    steps_max: u64,
}

impl<'a> Plan<'a> {
    /// A plan that starts from `vnodes`, held by `nodes`.
    pub(crate) fn new(nodes: &'a Topology, vnodes: Vnodes, movement: Movement) -> Plan<'a> {
        let n = TARGET_COPIES.min(nodes.len());
        let shares = fair_shares(nodes, n);
        let zones_by_round =
            std::array::from_fn(|round| nodes.zone_sizes.iter().filter(|&&size| size > round).count());
        let mut plan = Plan {
            nodes,
            vnodes,
            zones_by_round,
            walks: Vec::with_capacity(PARTITIONS),
            replaced: Vec::new(),
            copies: Tally::towards(&shares, 1),
            held: Tally::towards(&shares, n as u64),
            movement,
            wasted: 0,
            steps: 0,
            steps_max: 0,
        };
        for partition in 0..PARTITIONS {
            plan.held.add(plan.vnodes[partition], 1);
            let walk = plan.walk(partition);
            plan.steps += walk.steps;
            plan.walks.push(Walk { replicas: [UNASSIGNED; TARGET_COPIES], ..walk });
            plan.replace(partition, walk);
        }
        plan.steps_max = if plan.steps < WALK_STEPS_MAX * PARTITIONS as u64 { STEPS_MAX } else { 0 };
        plan
    }

    /// How many vnodes `node` holds.
    pub(crate) fn held(&self, node: u16) -> i64 {
        self.held.counts[usize::from(node)]
    }

    pub(crate) fn cost(&self) -> i64 {
        self.copies.off + self.held.off / 8 + self.wasted * WASTE
    }

    /// Whether the work allowed is used up.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.steps > self.steps_max
    }

    /// Gives `boundary` to `node`, or to [`UNASSIGNED`]. O(partitions affected), few unless vnodes are sparse.
    pub(crate) fn set(&mut self, boundary: usize, node: u16) {
        self.replaced.clear();
        if self.assign(boundary, node) == node {
            return;
        }
        for back in 0..PARTITIONS {
            let partition = (boundary + PARTITIONS - back) % PARTITIONS;
            let was = self.walks[partition];
            if was.reach < back {
                return self.steps += 2 * was.steps;
            }
            let is = self.walk(partition);
            self.steps += was.steps + is.steps;
            self.replace(partition, is);
            self.replaced.push((partition, was));
        }
    }

    /// The cost after `set`, without keeping the change. It counts as the work of two changes.
    pub(crate) fn cost_with(&mut self, boundary: usize, node: u16) -> i64 {
        let (old, steps) = (self.vnodes[boundary], self.steps);
        self.set(boundary, node);
        let cost = self.cost();
        self.assign(boundary, old);
        while let Some((partition, was)) = self.replaced.pop() {
            self.replace(partition, was);
        }
        self.steps += self.steps - steps;
        cost
    }

    /// Returns the previous holder.
    fn assign(&mut self, boundary: usize, node: u16) -> u16 {
        let old = std::mem::replace(&mut self.vnodes[boundary], node);
        self.held.add(old, -1);
        self.held.add(node, 1);
        old
    }

    /// Hands boundaries of nodes that carry too much to nodes that carry too little, where that is worth its movement.
    pub(crate) fn even_out(&mut self) {
        for boundary in 0..PARTITIONS {
            let holder = self.vnodes[boundary];
            if holder == UNASSIGNED
                || self.is_exhausted()
                || self.copies.filled(holder) <= FILLED_MAX
                || self.held(holder) == 1
            {
                continue;
            }
            let mut best = (self.cost(), holder);
            for node in self.takers(holder).into_iter().flatten() {
                best = best.min((self.cost_with(boundary, node), node));
            }
            self.set(boundary, best.1);
        }
    }

    /// The nodes that carry least: of all, and of the holder's zone.
    fn takers(&self, holder: u16) -> [Option<u16>; 2] {
        let zone = self.nodes.zone(holder);
        let all = 0..self.nodes.len() as u16;
        let least = |nodes: &mut dyn Iterator<Item = u16>| nodes.min_by_key(|&node| self.copies.filled(node));
        [least(&mut all.clone()), least(&mut all.filter(|&node| self.nodes.zone(node) == zone))]
    }

    fn replace(&mut self, partition: usize, walk: Walk) {
        let was = std::mem::replace(&mut self.walks[partition], walk).replicas;
        for (old, new) in was.into_iter().zip(walk.replicas) {
            if old != new {
                self.add(partition, old, -1);
                self.add(partition, new, 1);
            }
        }
    }

    fn add(&mut self, partition: usize, node: u16, sign: i64) {
        self.copies.add(node, sign);
        if node != UNASSIGNED && self.movement.has_cost(partition, node) {
            self.wasted += sign;
        }
    }

    /// Finds the first [`TARGET_COPIES`] of [`crate::preference::table`] by walking.
    fn walk(&self, partition: usize) -> Walk {
        let (n, mut found) = (TARGET_COPIES.min(self.nodes.len()), [UNASSIGNED; TARGET_COPIES]);
        let (mut count, mut reach, mut steps) = (0, 0, 0);
        for round in 0..n {
            let wanted = n.min(count + self.zones_by_round[round]);
            let before_round = count;
            for distance in 0..PARTITIONS {
                if count == wanted {
                    break;
                }
                steps += 1;
                reach = reach.max(distance);
                let node = self.vnodes[(partition + distance) % PARTITIONS];
                if node != UNASSIGNED && self.is_next(node, &found[..count], before_round) {
                    found[count] = node;
                    count += 1;
                }
            }
        }
        Walk { replicas: found, reach, steps }
    }

    /// Whether `node` comes next: not yet found, nor another of its zone in this round.
    fn is_next(&self, node: u16, found: &[u16], before_round: usize) -> bool {
        let zone = self.nodes.zone(node);
        !found.contains(&node) && found[before_round..].iter().all(|&other| self.nodes.zone(other) != zone)
    }
}

/// A count for each node, and its deviation from the target.
struct Tally {
    counts: Vec<i64>,
    /// The count that each node should have, scaled by [`UNIT`].
    targets: Vec<i64>,
    /// The sum of squared deviations, each over its aim, unit [`UNIT`].
    off: i64,
}

impl Tally {
    /// `shares` of all partitions, over `parts`.
    fn towards(shares: &[u64], parts: u64) -> Tally {
        let target = |&share: &u64| ((share * PARTITIONS as u64 / parts) >> 16).cast_signed().max(UNIT);
        let mut tally =
            Tally { counts: vec![0; shares.len()], targets: shares.iter().map(target).collect(), off: 0 };
        tally.off = (0..shares.len()).map(|i| tally.deviation(i)).sum();
        tally
    }

    fn add(&mut self, node: u16, count: i64) {
        if node != UNASSIGNED {
            let i = usize::from(node);
            self.off -= self.deviation(i);
            self.counts[i] += count;
            self.off += self.deviation(i);
        }
    }

    /// Thousandths of the aim.
    fn filled(&self, node: u16) -> i64 {
        let i = usize::from(node);
        self.counts[i] * UNIT * 1_000 / self.targets[i]
    }

    fn deviation(&self, i: usize) -> i64 {
        let off = self.counts[i] * UNIT - self.targets[i];
        off * off / self.targets[i]
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use quorate_types::NodeId;

    use super::*;
    use crate::{Member, preference};

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        /// The plan looks forward from one partition, the table is swept backward: two ways to one answer.
        #[test]
        fn walking_finds_what_the_table_says(
            zones in proptest::collection::vec(0u16..4, 1..9),
            holders in proptest::collection::vec(0usize..20, PARTITIONS),
        ) {
            let member = |(i, zone): (usize, &u16)| {
                Member::new(NodeId(i as u32), 1.0, (zones[0] > 0).then(|| zone.to_string()))
            };
            let members: Vec<Member> = zones.iter().enumerate().map(member).collect();
            let nodes = Topology::of(&members);
            let holder = |&i: &usize| if i < zones.len() { i as u16 } else { UNASSIGNED };
            let mut vnodes: Vnodes = holders.iter().map(holder).collect();
            (0..zones.len()).for_each(|i| vnodes[i * 100] = i as u16);

            let width = TARGET_COPIES.min(zones.len());
            let table = preference::table(&nodes, &vnodes, width);
            let plan = Plan::new(&nodes, vnodes, Movement::Free);
            for (partition, row) in table.chunks(width).enumerate() {
                prop_assert_eq!(&plan.walk(partition).replicas[..width], row);
            }
        }

        /// What is kept up to date along the way is what one would count at the end.
        #[test]
        fn a_plan_after_changes_is_the_plan_of_the_changed_vnodes(
            changes in proptest::collection::vec((0..PARTITIONS, 0u16..5), 1..40),
        ) {
            let members: Vec<Member> = (0..5).map(|i| Member::new(NodeId(i), 1.0, None)).collect();
            let nodes = Topology::of(&members);
            let vnodes: Vnodes = (0..PARTITIONS).map(|p| (p * p % 5) as u16).collect();
            let mut plan = Plan::new(&nodes, vnodes, Movement::Free);
            for (boundary, node) in changes {
                let predicted = plan.cost_with(boundary, node);
                plan.set(boundary, node);
                prop_assert_eq!(plan.cost(), predicted);
            }
            let fresh = Plan::new(&nodes, plan.vnodes.clone(), Movement::Free);
            prop_assert_eq!(&fresh.copies.counts, &plan.copies.counts);
            prop_assert_eq!(&fresh.held.counts, &plan.held.counts);
            prop_assert_eq!(fresh.cost(), plan.cost());
        }
    }
}
