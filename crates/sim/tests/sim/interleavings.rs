//! The order of writes of one key, with control over every message and every clock.
//!
//! In a simulated cluster, nodes follow each other's clocks and most messages are fast, so few puts need a second phase.
//! Here most do: the shards of three replicas and six coordinators exchange no pings, and a few requests race for one key.
//! Only requests and replies are judged.
//!
//! `INTERLEAVINGS=1000000` sets the number of random schedules. With the feature `mutants`, each planted bug of
//! `quorate_types::mutants::order` must be found, by its script, by a random schedule, or by an assertion that fails in them.

mod clients;
mod random;
mod scripts;
mod world;

#[all_tests::only("long")]
#[test]
fn in_random_schedules_a_later_write_wins_and_none_is_made_twice() {
    let schedules = std::env::var("INTERLEAVINGS").map_or(1_500, |count| count.parse().unwrap());
    assert_eq!(random::violations(schedules).take(5).collect::<Vec<_>>(), []);
}

#[test]
fn in_scripted_schedules_a_later_write_wins_and_none_is_made_twice() {
    for (bug, script) in scripts::ALL {
        assert_eq!(script().violation(), None, "the script for {bug:?}");
    }
}

#[cfg(feature = "mutants")]
#[test]
fn each_planted_bug_in_the_order_of_writes_is_found() {
    use quorate_types::mutants::order::{Mutant, with};

    let is_missed = |bug: &&Mutant| {
        let search = || match scripts::ALL.iter().find(|(of, _)| of == *bug) {
            Some((_, script)) => script().violation().map(|_| "its script".to_owned()),
            None => random::violations(50_000).next().map(|(schedule, _)| format!("schedule {schedule}")),
        };
        let found = std::panic::catch_unwind(|| with(Some(**bug), search));
        let found = found.unwrap_or_else(|_| Some("an assertion".to_owned()));
        println!("{bug:?}: {}", found.as_deref().unwrap_or("missed"));
        found.is_none()
    };
    assert_eq!(Mutant::ALL.iter().filter(is_missed).collect::<Vec<_>>(), [&Mutant::NoReport; 0]);
}
