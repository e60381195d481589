//! Processes that are killed and frozen while they write.
//!
//! SIGKILL exercises the process alone: what the operating system had is not lost. Cuts of power are in
//! [`disks`](crate::disks).

use libtest_mimic::Failed;
use quorate_checker::history::NodeEventKind;
use quorate_test_support::cluster::Cluster;

use crate::cases::{Outcome, passed};
use crate::nemesis::{Nemesis, rounds, spec};
use crate::settings::Settings;

/// The longest time between two faults, and for which a replica stays dead, milliseconds.
const PAUSE_MS: u64 = 400;
/// The longest pause of a replica: longer than failure detection and than the clients' timeout.
const FROZEN_MS: u64 = 2_500;

/// One is killed, stays dead for a while, comes back; then the next.
pub fn acknowledged_writes_survive_sigkill_of_one_replica_after_the_other(
    settings: &Settings,
) -> Result<Outcome, Failed> {
    let judged = rounds(settings, |seed| {
        let mut nemesis = Nemesis::begin("kills", seed, settings, Cluster::start(&spec()))?;
        while nemesis.has_time_left() {
            nemesis.pause(PAUSE_MS);
            let k = nemesis.anyone();
            nemesis.kill(k);
            nemesis.pause(PAUSE_MS);
            nemesis.start(k);
        }
        nemesis.end()
    })?;
    passed(judged.to_string())
}

/// All are killed as close together as possible, and come back one after the other.
pub fn acknowledged_writes_survive_sigkill_of_all_replicas_at_once(
    settings: &Settings,
) -> Result<Outcome, Failed> {
    let judged = rounds(settings, |seed| {
        let mut nemesis = Nemesis::begin("kills-all", seed, settings, Cluster::start(&spec()))?;
        while nemesis.has_time_left() {
            nemesis.pause(2 * PAUSE_MS);
            nemesis.cluster.kill_all();
            for k in 1..=nemesis.cluster.nodes() {
                nemesis.happened(k, NodeEventKind::Crash);
            }
            for k in 1..=nemesis.cluster.nodes() {
                nemesis.start(k);
            }
        }
        nemesis.end()
    })?;
    passed(judged.to_string())
}

/// It is paused with writes in flight, and finishes them long after the others have marked it down.
pub fn a_coordinator_frozen_in_the_middle_of_its_writes_breaks_no_promise(
    settings: &Settings,
) -> Result<Outcome, Failed> {
    let judged = rounds(settings, |seed| {
        let mut nemesis = Nemesis::begin("frozen", seed, settings, Cluster::start(&spec()))?;
        while nemesis.has_time_left() {
            nemesis.pause(PAUSE_MS);
            let k = nemesis.anyone();
            nemesis.cluster.signal(k, "STOP");
            nemesis.happened(k, NodeEventKind::Pause);
            nemesis.pause(FROZEN_MS);
            nemesis.cluster.signal(k, "CONT");
            nemesis.happened(k, NodeEventKind::Resume);
        }
        nemesis.end()
    })?;
    passed(judged.to_string())
}
