//! The plans of the seeds below [`FIRST_CURRENT_SEED`], which earlier releases have promised to keep.
//!
//! Each range of them has a fixed list of stages. Nothing is added here, and a test pins the plans.

mod faults;
mod mixed;
mod stages;

use super::{
    FIRST_CURRENT_SEED, Plan, Shape, absences, atomic, backlogs, cache, combinations, datacenters, disks,
    inspections, ordered, ordinary, programs, redis, relays, serial, storage, watches,
};
use crate::random::{Stream, Streams};

/// From here on, all plans of the first range have a cache.
const FIRST_CACHE_SEED: u64 = 500_000_000;
/// The serial plans of this seed and all later ones have keyspace notifications.
const FIRST_NOTIFYING_SEED: u64 = 9_000_000_000;
const SEEDS_IN_RANGE: u64 = 1_000_000_000;

type Stage = fn(&mut Stream, &mut Plan);

/// The stages in their order, each with the name of its random stream. Another name would change the plans of all seeds.
const STAGES: &[(&str, Stage)] = &[
    ("plan: linearizable", stages::linearizable),
    ("plan: lost disks", faults::lost_disks),
    ("plan: faults", faults::general),
    ("plan: points", stages::crashes),
    ("plan: traps", combinations::combinations),
    ("plan: clients", ordinary::asks),
    ("plan: checkpoints", storage::checkpoints),
    ("plan: duplicates", ordinary::again),
    ("plan: disks that lie", faults::disk_faults),
    ("plan: long waits", disks::long_stalls),
    ("plan: looks", inspections::inspections),
    ("plan: truncations", stages::truncations),
    ("plan: two phases", combinations::two_phases),
    ("plan: duplicate acks", combinations::duplicate_acks),
    ("plan: atomic", stages::atomic),
    ("plan: quorum puts", atomic::quorum_puts),
    ("plan: relays", relays::relays),
    ("plan: slow changes", relays::slow_changes),
    ("plan: changes around truncations", atomic::around_truncations),
    ("plan: repair", stages::repair),
    ("plan: changes", stages::changes),
    ("plan: writes during moves", combinations::writes_during_moves),
    ("plan: sessions", stages::sessions),
    ("plan: storage", stages::storage),
    ("plan: fast machines", relays::fast_machines),
    ("plan: restores", stages::restores),
    ("plan: full disks", stages::full_disks),
    ("plan: full memory", stages::full_memory),
    ("plan: rotten hints", disks::rotten_hints),
    ("plan: programs", programs::requests),
];

/// The stages of a plan with data centres. They leave out most faults of storage, which concern one node.
const DATACENTER_STAGES: &[(&str, Stage)] = &[
    ("plan: data centres", datacenters::layout),
    ("plan: linearizable", stages::linearizable),
    ("plan: lost disks", faults::lost_disks),
    ("plan: faults", faults::general),
    ("plan: points", stages::crashes),
    ("plan: clients", ordinary::asks),
    ("plan: duplicates", ordinary::again),
    ("plan: looks", inspections::inspections),
    ("plan: truncations", stages::truncations),
    ("plan: atomic", stages::atomic),
    ("plan: quorum puts", atomic::quorum_puts),
    ("plan: relays", relays::relays),
    ("plan: slow changes", relays::slow_changes),
    ("plan: changes around truncations", atomic::around_truncations),
    ("plan: repair", stages::repair),
    ("plan: fewer faults", faults::fewer_faults),
    ("plan: changes", datacenters::changes),
    ("plan: sessions", stages::sessions),
    ("plan: programs", programs::requests),
    ("plan: levels", datacenters::levels),
    ("plan: cuts", datacenters::cuts),
    ("plan: restores", stages::restores),
];

/// The stages that follow all others in a plan with watchers.
const WATCH_STAGES: &[(&str, Stage)] = &[
    ("plan: rolling restart", stages::rolling_restart),
    ("plan: checkpoints and purges", watches::checkpoints_and_purges),
    ("plan: watched writes", watches::writes),
    ("plan: watchers", watches::watchers),
];

/// The stage that follows those in a plan with Redis clients.
const REDIS_STAGES: &[(&str, Stage)] = &[("plan: redis", redis::clients)];

/// The last stage of a plan with a cache.
const CACHE_STAGES: &[(&str, Stage)] = &[("plan: cache", cache::clients)];

/// The stages of a plan with a limited capacity. It has few faults, because most rules for bursts need a healthy cluster.
const CAPACITY_STAGES: &[(&str, Stage)] = &[
    ("plan: capacity", stages::capacity),
    ("plan: clients", ordinary::asks),
    ("plan: atomic", stages::atomic),
    ("plan: burst", faults::burst),
    ("plan: repair", stages::repair),
    ("plan: changes", stages::changes),
    ("plan: programs", programs::requests),
];

/// The stages of a plan with a serial keyspace, which is its only one.
const SERIAL_STAGES: &[(&str, Stage)] = &[
    ("plan: serial keyspace", stages::serial_keyspace),
    ("plan: serial data centres", stages::serial_datacenters),
    ("plan: serial clients", serial::clients),
    ("plan: serial watcher", stages::serial_watcher),
    ("plan: restores", stages::restores),
    ("plan: serial moves", faults::serial_moves),
    ("plan: serial clocks", serial::clocks),
    ("plan: serial faults", faults::serial),
    ("plan: serial notifications", stages::notifications),
];

/// The stages of a plan with a job queue, whose serial keyspace is its only one.
const BACKLOG_STAGES: &[(&str, Stage)] = &[
    ("plan: backlog keyspace", stages::backlog_keyspace),
    ("plan: serial data centres", stages::serial_datacenters),
    ("plan: backlog jobs", backlogs::jobs),
    ("plan: backlog clients", backlogs::clients),
    ("plan: serial watcher", stages::serial_watcher),
    ("plan: restores", stages::restores),
    ("plan: backlog faults", faults::backlog),
];

/// The stages of a plan that may have any features together. Each stage draws by itself whether it adds its feature.
const MIXED_STAGES: &[(&str, Stage)] = &[
    ("plan: mixed keyspace", mixed::keyspace),
    ("plan: serial data centres", stages::serial_datacenters),
    ("plan: clients", ordinary::asks),
    ("plan: truncations", stages::truncations),
    ("plan: atomic", stages::atomic),
    ("plan: sessions", stages::sessions),
    ("plan: programs", programs::requests),
    ("plan: mixed redis", mixed::redis_clients),
    ("plan: mixed serial keyspace", mixed::serial_keyspace),
    ("plan: mixed watchers", mixed::watchers),
    ("plan: mixed cache", mixed::cache),
    ("plan: mixed stand-ins", mixed::stand_ins),
    ("plan: serial moves", faults::serial_moves),
    ("plan: mixed burst", mixed::burst),
    ("plan: mixed restore", mixed::restore),
    ("plan: mixed full disks", mixed::full_disks),
    ("plan: mixed faults", mixed::faults),
    ("plan: mixed steps", mixed::reconcile),
];

/// The stages of a plan in which a member is set aside.
const ABSENCE_STAGES: &[(&str, Stage)] = &[
    ("plan: absence keyspaces", absences::keyspaces),
    ("plan: absence clients", stages::absence_clients),
    ("plan: absence serial keyspace", stages::absence_serial_keyspace),
    ("plan: mixed cache", mixed::cache),
    ("plan: absence", faults::absence),
    ("plan: mixed steps", mixed::reconcile),
];

/// The stages of a plan in which a keyspace becomes serial.
const CONVERSION_STAGES: &[(&str, Stage)] = &[
    ("plan: conversion keyspace", stages::conversion_keyspace),
    ("plan: serial data centres", stages::serial_datacenters),
    ("plan: conversion clients", stages::conversion_clients),
    ("plan: conversion attempts", faults::conversion_attempts),
    ("plan: mixed steps", mixed::reconcile),
];

/// The stage that follows [`STAGES`] in a plan with few partitions.
const PARTITION_STAGES: &[(&str, Stage)] = &[("plan: few partitions", storage::few_partitions)];

/// The stages that follow all others in a plan with ordered keyspaces.
const ORDERED_STAGES: &[(&str, Stage)] = &[
    ("plan: ordered keyspaces", ordered::keyspaces),
    ("plan: ordered rows", ordered::rows),
    ("plan: range clients", ordered::clients),
    ("plan: mixed steps", mixed::reconcile),
];

/// The newest protocol of the release whose plans these are.
const PROTOCOL: u16 = 8;

pub(super) fn draw(seed: u64, shape: Shape) -> Plan {
    assert!(seed < FIRST_CURRENT_SEED, "seed {seed} was not released");
    let has_datacenters = seed.is_multiple_of(5) && seed >= 100 && shape.nodes.is_none();
    let general = if has_datacenters { DATACENTER_STAGES } else { STAGES };
    let only_if = |is_so: bool, stages| if is_so { stages } else { &[][..] };
    let lists: &[_] = match (seed / SEEDS_IN_RANGE, seed % 10) {
        (0, _) => &[
            general,
            only_if(seed >= 101 && (seed - 101).is_multiple_of(7), WATCH_STAGES),
            only_if(seed >= 102 && seed.is_multiple_of(3), REDIS_STAGES),
            only_if(seed >= 103 && (seed % 8 == 7 || seed >= FIRST_CACHE_SEED), CACHE_STAGES),
        ],
        (1, _) => &[CAPACITY_STAGES],
        (2 | 4 | 9, _) => &[SERIAL_STAGES],
        (3, _) => &[MIXED_STAGES],
        (5, _) => &[BACKLOG_STAGES],
        (6, _) => &[ABSENCE_STAGES],
        (7, _) => &[STAGES, PARTITION_STAGES],
        (8, _) => &[CONVERSION_STAGES],
        // In the last range, the last digit says which kind of plan gets ordered keyspaces.
        (_, 1 | 6) => &[MIXED_STAGES, ORDERED_STAGES],
        (_, 2) => &[STAGES, WATCH_STAGES, ORDERED_STAGES],
        (_, 3) => &[SERIAL_STAGES, ORDERED_STAGES],
        (_, 4) => &[CONVERSION_STAGES, ORDERED_STAGES],
        (_, 7) => &[ABSENCE_STAGES, ORDERED_STAGES],
        (_, 8) => &[STAGES, CACHE_STAGES, ORDERED_STAGES],
        _ => &[general, ORDERED_STAGES],
    };
    let (streams, mut plan) = (Streams::new(seed), Plan::without_steps(seed, shape));
    for (name, stage) in lists.concat() {
        stage(&mut streams.stream(name, &[]), &mut plan);
    }
    plan.steps.sort_by_key(|step| step.at_ms);
    plan.cluster.tuning.protocol = PROTOCOL;
    plan
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The hash of the first `count` plans from each seed on, as release 0.5.0 has drawn them.
    fn assert_hashes(count: u64, hashes: &[(u64, u64)]) {
        for &(first, hash) in hashes {
            let plans = (first..first + count).map(|seed| Plan::draw(seed, Shape::default()).to_toml());
            let drawn = xxhash_rust::xxh3::xxh3_64(plans.collect::<String>().as_bytes());
            assert_eq!(drawn, hash, "the plans from seed {first} on have changed");
        }
    }

    #[test]
    fn the_first_seeds_keep_their_plans() {
        assert_hashes(3, &[(1, 0xcc22_fdd8_f0b8_536c)]);
    }

    #[all_tests::only("long")]
    #[test]
    fn the_seeds_of_each_released_range_keep_their_plans() {
        assert_hashes(
            40,
            &[
                (1, 0x237d_6e95_1dfd_cf85),
                (101, 0x1cb0_c0b6_a3a1_7a6e),
                (500_000_000, 0x8bc2_5d47_e8de_0356),
                (1_000_000_000, 0xaecd_a177_c58d_ac06),
                (2_000_000_000, 0x081a_4f3b_05b1_6bb7),
                (3_000_000_000, 0xad64_ea0f_e9f8_5f03),
                (4_000_000_000, 0x36c3_1bd6_8d27_8432),
                (5_000_000_000, 0x7cc1_da7b_203f_d5db),
                (6_000_000_000, 0x8079_dc4a_3afc_636d),
                (7_000_000_000, 0x121d_76a4_8758_800b),
                (8_000_000_000, 0x233d_7fcd_3c45_74ab),
                (9_000_000_000, 0xf158_32f3_d556_45a6),
                (10_000_000_000, 0xf4e1_ce5a_08c0_372c),
            ],
        );
    }
}
