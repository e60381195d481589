//! Real `replica` processes under load with faults, and the same checker as in the simulator.
//!
//! Each case starts a cluster, lets `kvctl bench` record what it asks and is answered, injects its faults meanwhile,
//! heals everything, reads every key at ALL, looks at every copy, and hands the history to `quorate_checker`. What a
//! machine does not allow (namespaces, nft, strace, mounts, loop devices, libfaketime) is tried first; a case that cannot
//! run is *ignored*, with the reason, and never counts as passed. The last line says how many did what.
//!
//! Everything runs in namespaces that this program makes for itself: processes, mounts and networks are gone when it is,
//! whatever ends it, and the machine's own network and its rules are never touched.
//!
//! ```text
//! export QUORATE_TESTS=all                                      # else only two cases of `kills`
//! cargo test --test faults                                      # small: every technique once, some seconds each
//! FAULTS_SECONDS=60 FAULTS_ROUNDS=10 cargo test --release --test faults
//! FAULTS_PAUSE_SECONDS=30 FAULTS_ROUNDS=20 cargo test --test faults atomic::
//! FAULTS_PAIRS=1000000 TEST_BINARIES=target/release cargo test --test faults order::
//! FAULTS_RESTARTS=100 TEST_BINARIES=target/release cargo test --test faults sound_disks::
//! FAULTS_SEED=7 cargo test --test faults kills::                # random choices follow the seed
//! ```

// clippy's `allow-unwrap-in-tests` does not cover the plain functions of a test crate.
#![allow(clippy::unwrap_used)]

mod atomic;
mod backup;
mod clocks;
mod disks;
mod epilogue;
mod full_disks;
mod kills;
mod moves;
mod nemesis;
mod network;
mod order;
mod proxied;
mod proxy;
mod runs;
mod settings;
mod sound_disks;
mod topology;
mod transfers;
mod verdict;

#[allow(dead_code, reason = "shared: not every test uses all of it")]
#[path = "../../crates/wal/tests/crash/cases.rs"]
mod cases;
#[allow(dead_code, reason = "shared: not every test uses all of it")]
#[path = "../../crates/wal/tests/crash/disk.rs"]
mod disk;
#[allow(dead_code, reason = "shared: not every test uses all of it")]
#[path = "../../crates/wal/tests/crash/folder.rs"]
mod folder;
#[path = "../../crates/wal/tests/crash/namespace.rs"]
mod namespace;
#[allow(dead_code, reason = "shared: not every test uses all of it")]
#[path = "../../crates/wal/tests/crash/tools.rs"]
mod tools;

use std::process::ExitCode;

use libtest_mimic::Arguments;

use crate::cases::{Case, Suite, cases};
use crate::namespace::Wish;
use crate::settings::Settings;

const CASES: &[(&str, Case<Settings>)] = cases![
    kills::acknowledged_writes_survive_sigkill_of_one_replica_after_the_other,
    kills::acknowledged_writes_survive_sigkill_of_all_replicas_at_once,
    kills::a_coordinator_frozen_in_the_middle_of_its_writes_breaks_no_promise,
    atomic::a_counter_has_every_acknowledged_increment_once,
    atomic::a_lock_has_one_holder_while_nodes_and_holders_pause,
    transfers::accounts_keep_their_sum_in_every_read_and_every_backup,
    network::one_way_cuts_and_partitions_break_no_promise,
    proxied::delay_and_cut_connections_break_no_promise,
    proxied::corrupted_bytes_are_noticed_and_no_wrong_value_is_ever_read,
    disks::a_replica_whose_disk_is_full_reads_and_starts_and_writes_when_there_is_room,
    full_disks::writes_return_after_a_third_of_the_keys_is_deleted,
    full_disks::a_backup_and_a_truncation_work_without_one_free_byte,
    full_disks::a_node_that_started_without_one_free_byte_drops_a_keyspace,
    full_disks::a_change_is_undone_and_a_new_node_relieves_a_full_one,
    full_disks::an_unprivileged_node_on_ext4_refuses_values_before_its_space_ends,
    runs::a_disk_that_fills_during_a_merge_and_a_checkpoint_loses_nothing,
    disks::a_failed_sync_stops_one_replica_and_a_restart_brings_it_back,
    disks::acknowledged_writes_survive_a_power_cut_of_one_replica,
    disks::acknowledged_writes_survive_a_power_cut_of_all_replicas,
    disks::replicas_that_do_not_sync_are_detected_by_a_power_cut,
    sound_disks::rolling_restarts_accuse_no_disk,
    sound_disks::power_cuts_of_all_replicas_accuse_no_disk,
    backup::writes_acknowledged_before_a_backup_survive_the_loss_of_all_disks,
    backup::a_share_without_directory_syncs_and_permissions_takes_a_backup_with_warnings,
    backup::a_full_target_disk_keeps_the_previous_backup_and_the_old_data,
    backup::a_snapshot_on_a_full_disk_fails_on_all_nodes_and_loses_nothing,
    backup::a_node_has_old_or_restored_data_or_does_not_start_after_a_killed_restore,
    backup::a_backup_and_a_restore_survive_a_power_cut_right_after_them,
    moves::a_removal_that_would_fill_a_disk_is_refused_and_if_forced_pauses_while_writes_go_on,
    clocks::clocks_that_jump_an_hour_break_no_promise,
    order::a_later_write_wins_while_nodes_restart,
    order::a_later_write_wins_while_nodes_restart_and_clocks_differ,
    topology::members_change_without_client_errors_and_few_copies_move,
];

/// Network and PID namespaces, so that all processes end with this one; if not permitted, only a mount namespace.
const WISHES: &[Wish] = &[
    Wish {
        flags: &[
            "--mount",
            "--net",
            "--pid",
            "--mount-proc",
            "--fork",
            "--kill-child",
            "--propagation",
            "private",
        ],
        prepare: "ip link set lo up",
    },
    Wish { flags: &["--mount", "--propagation", "private"], prepare: "true" },
];

fn main() -> ExitCode {
    let arguments = Arguments::from_args();
    let settings = match Settings::read() {
        Ok(settings) => settings,
        Err(why) => {
            eprintln!("{why}");
            return ExitCode::FAILURE;
        }
    };
    if !arguments.list {
        namespace::enter(WISHES);
        println!("faults: {settings}");
    }
    let command = "QUORATE_TESTS=all cargo test --test faults";
    let default_cases = &["kills::acknowledged_writes_survive_sigkill"];
    Suite { name: "faults", command, cases: CASES, default_cases, settings }.run(&arguments)
}
