//! How a request counts its replicas in a cluster with several data centres.
//!
//! | level | needs, in the old and in the new replica set |
//! |---|---|
//! | LOCAL_ONE, LOCAL_QUORUM | one or a majority in the coordinator's data centre; if the set has none there, as ONE and QUORUM |
//! | EACH_QUORUM | a majority in each data centre |
//! | ALL | all replicas |
//! | any other | its number of *voters*: the replicas in the home data centre, or all if there is no home |
//!
//! A round of compare-and-set always needs a majority of the voters, so any two rounds meet. If it continues a read or a write,
//! it needs that request's level as well, so that the next read at this level finds its result.
//!
//! A new data centre never gives an empty read: while a partition gets its first replica there, the old set has no local
//! replica, so local levels also ask its voters.

use quorate_membership::ReplicaSets;
use quorate_types::{Level, NodeId, mutant};
use quorate_wire::IfBehind;

use super::{Quorum, required_of};
use crate::replicas::{MEMBERS_MAX, ReplicaMask, Replicas};

/// The data centres of a request's replicas, and the conditions that one number for each set can't express.
#[derive(Clone, Copy, Debug)]
pub(super) struct Spread {
    /// Mask `i` has the replicas in whose data centre's number bit `i` is set.
    number_bits: [ReplicaMask; MEMBERS_MAX.ilog2() as usize],
    /// The voters of the old and the new set.
    pub(super) voters: [ReplicaMask; 2],
    /// Whether each data centre of a set needs a majority of its own.
    pub(super) needs_each: bool,
    /// Whether a majority of the voters is needed in addition to the level.
    pub(super) needs_voters: bool,
    /// Whether the level is a local one, and the coordinator's data centre has replicas in the old set.
    is_local: bool,
}

impl Spread {
    /// Those of `among` that are in the data centre of `member`.
    fn datacenter_of(&self, member: u8, among: ReplicaMask) -> ReplicaMask {
        let narrow = |same: ReplicaMask, bit: &ReplicaMask| {
            if bit.contains(member) { same.and(*bit) } else { same.without(*bit) }
        };
        self.number_bits.iter().fold(among, narrow)
    }

    /// The same after the replicas have changed their positions.
    pub(super) fn reordered(self, moved: impl Fn(ReplicaMask) -> ReplicaMask) -> Spread {
        Spread { number_bits: self.number_bits.map(&moved), voters: self.voters.map(&moved), ..self }
    }
}

impl Quorum {
    /// The quorum of a request that `coordinator` has received. `homes` are those of the old and the new set.
    #[inline(never)]
    pub(super) fn across_datacenters<D: Copy + Eq>(
        sets: ReplicaSets,
        homes: [Option<D>; 2],
        mut level: Level,
        coordinator: NodeId,
        datacenter_of: impl Fn(NodeId) -> Option<D>,
    ) -> Quorum {
        let (mut quorum, local) = (Quorum::new(sets, level), datacenter_of(coordinator));
        // A node that is no member has no data centre, so it must overlap with the local quorums of all.
        // LOCAL_ONE is such a quorum too where there is only one copy.
        if local.is_none() && level.is_local() {
            level = Level::EachQuorum;
        }
        let (datacenters, number_bits) = number_datacenters(&quorum.replicas, datacenter_of);
        let whole = quorum.sets;
        let within = |set: usize, datacenter| -> ReplicaMask {
            whole[set].iter().filter(|&member| datacenters[usize::from(member)] == datacenter).collect()
        };
        let counted = |level: Level| {
            [0, 1].map(|set| {
                let only =
                    level.counted_datacenter(local, homes[set].map(Some), |it| !within(set, it).is_empty());
                only.map_or(whole[set], |datacenter| within(set, datacenter))
            })
        };
        let (needs_each, mut sets) = (level == Level::EachQuorum, counted(level));
        mutant!(datacenters::EmptySetIsMet if level.is_local() && within(0, local).is_empty() => sets[0] = sets[1]);
        mutant!(datacenters::LocalOfOldSetOnly if level.is_local() => sets[1] = sets[0]);
        mutant!(datacenters::LocalOfNewSetOnly if level.is_local() => sets[0] = sets[1]);
        mutant!(datacenters::EachSkipsNewDatacenter if needs_each => sets[1] = sets[0]);
        let voters = counted(Level::Quorum);
        let is_local = level.is_local() && datacenters[usize::from(sets[0].first().unwrap_or(0))] == local;
        (quorum.sets, quorum.spread) =
            (sets, Some(Spread { number_bits, voters, needs_each, needs_voters: false, is_local }));
        [quorum.required, quorum.required_of_new] = sets.map(|set| {
            if needs_each {
                quorum.by_datacenter(set).map(ReplicaMask::majority).sum()
            } else {
                required_of(level, set.len().into())
            }
        });
        quorum
    }

    /// What `member` must do if it is incomplete, in a read whose rule for the others is `usual`.
    #[inline]
    pub(crate) fn if_behind(&self, member: u8, usual: IfBehind) -> IfBehind {
        let is_local = self.spread.is_some_and(|spread| spread.is_local) && self.sets[0].contains(member);
        if is_local && usual == IfBehind::Refuse { IfBehind::AnswerLocally } else { usual }
    }

    /// Splits `members` by their data centres.
    pub(crate) fn by_datacenter(&self, mut members: ReplicaMask) -> impl Iterator<Item = ReplicaMask> {
        std::iter::from_fn(move || {
            let first = members.first()?;
            let same = self.spread.map_or(members, |spread| spread.datacenter_of(first, members));
            members = members.without(same);
            Some(same)
        })
    }

    /// How many answers are missing at least if only `members` answer, and the replicas whose answers would help.
    #[inline(never)]
    pub(super) fn shortfall(&self, spread: &Spread, members: ReplicaMask) -> (u8, ReplicaMask) {
        let mut helpful = ReplicaMask::NONE;
        let mut missing_in = |group: ReplicaMask, required: u8| {
            let missing = required.saturating_sub(group.and(members).len());
            if missing > 0 {
                helpful = helpful.or(group.without(members));
            }
            missing
        };
        let mut missing = 0;
        for (set, required) in self.sets.into_iter().zip([self.required, self.required_of_new]) {
            missing = missing.max(if spread.needs_each {
                self.by_datacenter(set).map(|group| missing_in(group, group.majority())).sum()
            } else {
                missing_in(set, required)
            });
        }
        for voters in spread.voters.into_iter().filter(|_| spread.needs_voters) {
            missing = missing.max(missing_in(voters, voters.majority()));
        }
        (missing, helpful)
    }

    /// If there are several data centres and `members` don't meet the level, a replica in the one that lacks the most.
    pub(crate) fn missing_replica(&self, members: ReplicaMask) -> Option<NodeId> {
        let (_, helpful) = self.shortfall(self.spread.as_ref()?, members);
        let member = self.by_datacenter(helpful).max_by_key(|group| group.len())?.first()?;
        Some(self.replicas.node(member))
    }
}

/// The data centre of each replica, and [`Spread::number_bits`]. A data centre's number is the position of its first replica.
fn number_datacenters<D: Copy + Eq, const BITS: usize>(
    replicas: &Replicas,
    datacenter_of: impl Fn(NodeId) -> Option<D>,
) -> ([Option<D>; MEMBERS_MAX], [ReplicaMask; BITS]) {
    let (mut datacenters, mut number_bits) = ([None; MEMBERS_MAX], [ReplicaMask::NONE; BITS]);
    for (position, node) in replicas.as_slice().iter().enumerate() {
        datacenters[position] = datacenter_of(*node);
        let number = datacenters.iter().take_while(|it| **it != datacenters[position]).count();
        for bit in (0..BITS).filter(|bit| number >> bit & 1 == 1) {
            number_bits[bit].insert(position as u8);
        }
    }
    (datacenters, number_bits)
}

#[cfg(test)]
mod tests {
    use Level::{All, EachQuorum, LocalOne, LocalQuorum, One, Three};
    use proptest::prelude::*;
    use proptest::sample::{select, subsequence};

    use super::*;

    fn sets() -> impl Strategy<Value = Vec<NodeId>> {
        subsequence((0..16).map(NodeId).collect::<Vec<_>>(), 1..16).prop_shuffle()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]
        #[test]
        fn a_level_is_met_when_it_is_met_in_both_sets_and_a_round_also_needs_the_voters(
            sets in [sets(), sets()],
            homes in [proptest::option::of(0..3u32), proptest::option::of(0..3u32)],
            datacenters in select(vec![2, 3, 4, 16u32]),
            level in select(vec![One, Three, Level::Quorum, All, LocalOne, LocalQuorum, EachQuorum]),
            answers in proptest::array::uniform16(proptest::bool::weighted(0.75)),
        ) {
            let answers = |node: NodeId| answers[node.0 as usize];
            let is_met = |level: Level| {
                sets.iter().zip(homes).all(|(set, home)| {
                    let replicas: Vec<_> = set.iter().map(|&node| (node.0 % datacenters, answers(node))).collect();
                    level.is_met(&replicas, 1, home)
                })
            };
            let joint = ReplicaSets::Joint(&sets[0], &sets[1]);
            let mut quorum =
                Quorum::across_datacenters(joint, homes, level, NodeId(1), |node| Some(node.0 % datacenters));
            quorum.sort_by(|node| node.0 % 5);
            let answered = quorum.replicas.members_where(answers);
            prop_assert_eq!(quorum.is_met_by(answered.and(quorum.counted())), is_met(level));
            prop_assert_eq!(quorum.is_majority(answered), is_met(Level::Quorum));
            quorum.require_majority();
            let is_decided = quorum.is_met_by(answered.and(quorum.counted()));
            prop_assert_eq!(is_decided, is_met(level) && is_met(Level::Quorum));
        }
    }
}
