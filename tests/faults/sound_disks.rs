//! Restarts and power cuts lose nothing that was synced, so no node may take a disk for an old copy or a lost one.
//!
//! A disk that is accused is registered anew, or its node begins another lineage. Both stay visible in the topology.

use libtest_mimic::Failed;
use quorate_checker::history::NodeEventKind;
use quorate_test_support::cluster::Cluster;
use quorate_types::DiskId;

use crate::cases::{Outcome, passed, skip_unless};
use crate::disk::probe_power;
use crate::disks::Disks;
use crate::nemesis::{Nemesis, rounds, spec};
use crate::settings::Settings;
use crate::verdict::Judged;

/// The longest time under load between two rounds, in milliseconds. Within it, nodes may or may not save how far the logs got.
const PAUSE_MS: u64 = 1_500;

/// Each replica is stopped cleanly, and the next one follows as soon as all are linked again.
pub fn rolling_restarts_accuse_no_disk(settings: &Settings) -> Result<Outcome, Failed> {
    let judged = rounds(settings, |seed| {
        let nemesis = Nemesis::begin("sound-rolling", seed, settings, Cluster::start(&spec()))?;
        repeat(nemesis, settings, |nemesis| {
            for k in 1..=nemesis.cluster.nodes() {
                assert_eq!(nemesis.cluster.terminate(k), Some(0), "the exit code of n{k}");
                nemesis.happened(k, NodeEventKind::Stop);
                nemesis.pause(PAUSE_MS / 5);
                nemesis.start(k);
                nemesis.cluster.await_whole();
            }
            Ok(())
        })
    })?;
    passed(judged.to_string())
}

/// All disks lose what was not synced.
pub fn power_cuts_of_all_replicas_accuse_no_disk(settings: &Settings) -> Result<Outcome, Failed> {
    skip_unless!(probe_power());
    let judged = rounds(settings, |seed| {
        let (mut cluster, mut disks) = (Cluster::prepare(&spec()), Disks::make(&[1, 2, 3, 4])?);
        disks.hold_data_of(&mut cluster);
        cluster.start_all();
        let nemesis = Nemesis::begin("sound-power", seed, settings, cluster)?;
        let judged = repeat(nemesis, settings, |nemesis| disks.cut_and_return(nemesis))?;
        disks.release()?;
        Ok(judged)
    })?;
    passed(judged.to_string())
}

fn repeat(
    mut nemesis: Nemesis,
    settings: &Settings,
    mut restart_all: impl FnMut(&mut Nemesis) -> Result<(), Failed>,
) -> Result<Judged, Failed> {
    let before = registrations(&nemesis.cluster)?;
    for round in 1..=settings.restarts {
        restart_all(&mut nemesis)?;
        let keys = nemesis.keys();
        nemesis.cluster.await_that("the load writes again", || nemesis.keys() > keys);
        nemesis.pause(PAUSE_MS);
        let after = registrations(&nemesis.cluster)?;
        if after != before {
            return Err(
                format!("a sound disk is accused in round {round}: {before:?} became {after:?}").into()
            );
        }
    }
    nemesis.end()
}

/// What one replica knows of the disks.
#[derive(Debug, PartialEq)]
struct Registrations {
    lineage: Vec<u64>,
    /// The disk of each member, and the epoch in which it was registered.
    disks: Vec<(Option<DiskId>, u64)>,
}

/// Those of each replica, once all are linked and run on their registered disks.
fn registrations(cluster: &Cluster) -> Result<Vec<Registrations>, Failed> {
    let all = cluster.running();
    cluster.await_members(&all);
    let of_replica = |k| {
        let topology =
            cluster.report(k).ok_or_else(|| format!("n{k} does not report its topology"))?.topology;
        let disks = topology.members.iter().map(|member| (member.disk, member.since)).collect();
        Ok(Registrations { lineage: topology.lineage, disks })
    };
    all.into_iter().map(of_replica).collect()
}
