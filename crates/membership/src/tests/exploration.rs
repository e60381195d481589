//! Many seeds of a [`World`]: T1 and T4 hold, and a planted bug is found.

use super::world::{Losses, World};
use crate::mutants::{Mutant, with};

const EVENTS: usize = 1000;

/// The first of `seeds` whose run of `events` violates the rule that begins with `rule`.
fn found(seeds: std::ops::Range<u64>, events: usize, rule: &str) -> Option<(u64, String)> {
    let clusters = [2, 3, 5, 5].map(super::listed);
    seeds.into_iter().find_map(|seed| {
        let losses = [Losses::AllButOne, Losses::Minority][seed as usize / 8 % 2];
        let mut world = World::new(seed, &clusters[seed as usize / 2 % clusters.len()], losses);
        (0..events).for_each(|_| world.step());
        world.settle();
        world.violation.filter(|what| what.starts_with(rule)).map(|what| (seed, what))
    })
}

#[test]
fn whatever_is_lost_repeated_or_crashes_there_is_one_topology_of_each_epoch() {
    let seeds = if all_tests::enabled!() { 400 } else { 40 };
    assert_eq!(found(0..seeds, EVENTS, ""), None);
}

#[all_tests::only("long")]
#[test]
fn disks_lost_one_by_one_are_all_admitted_in_the_end() {
    let clusters = [3, 4, 5].map(super::listed);
    let mut epochs = 0;
    for seed in 0..150 {
        let mut world = World::new(seed, &clusters[seed as usize / 2 % clusters.len()], Losses::OneByOne);
        (0..EVENTS).for_each(|_| world.step());
        world.settle();
        assert_eq!(world.violation, None, "seed {seed}");
        epochs += world.agreed().unwrap_or_else(|| panic!("seed {seed}: nodes are left behind"));
    }
    assert!(epochs > 150 * 3, "{epochs} epochs: hardly a disk was replaced");
}

/// All members but one lose their disks at once, and no majority of the recorded ones is left.
#[test]
fn disks_lost_by_all_members_but_one_are_admitted_once_every_member_votes() {
    for count in [2, 3, 4, 5] {
        let mut world = World::new(0, &super::listed(count), Losses::AllButOne);
        world.lose_all_but_the_first();
        world.settle();
        assert_eq!(
            (world.violation.clone(), world.agreed()),
            (None, Some(u64::from(count) + 1)),
            "{count} members"
        );
    }
}

const DUELS: u64 = 1000;

/// Nodes that propose different steps at the same time, with `mutant` planted: the first violation, with its seed.
fn competed(mutant: Option<Mutant>) -> Option<(u64, String)> {
    let worlds = [3, 5].map(|count| World::with_lost_disks(&super::listed(count)));
    let compete = |seed: u64| worlds[seed as usize % 2].clone().compete(seed, 150).map(|what| (seed, what));
    with(mutant, || (0..DUELS).find_map(compete))
}

#[all_tests::only("long")]
#[test]
fn nodes_that_want_different_steps_at_the_same_time_decide_the_same() {
    assert_eq!(competed(None), None);
}

#[test]
fn every_planted_bug_breaks_its_rule_within_200_seeds() {
    let bugs = [
        (Mutant::VoteNotPersisted, "T1"),
        (Mutant::LostDiskVotes, "T4"),
        (Mutant::MinorityDecides, "T4"),
        (Mutant::AcceptedIgnored, "T1"),
    ];
    for (mutant, rule) in bugs {
        let (seed, what) = competed(Some(mutant)).unwrap_or_else(|| panic!("{mutant:?} is not found"));
        assert!(seed < 200 && what.starts_with(rule), "{mutant:?}: seed {seed}: {what}");
    }
}
