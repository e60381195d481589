//! Copies that move to a disk which is too small for them.

use std::fs;

use libtest_mimic::Failed;
use quorate_client::Options;
use quorate_test_support::cluster::{Cluster, Spec};
use quorate_types::Level;
use quorate_wal::testkit::SplitMix;

use crate::cases::{Outcome, passed, skip_unless};
use crate::disk::{Mount, probe_tmpfs};
use crate::folder::Folder;
use crate::settings::Settings;

/// 60 MB, half of them on each node.
const VALUES: usize = 200;
const VALUE_BYTES: usize = 300_000;
/// The margins of a node take 16 MiB of this.
const FREE_BYTES: u64 = 24 << 20;

pub fn a_removal_that_would_fill_a_disk_is_refused_and_if_forced_pauses_while_writes_go_on(
    _: &Settings,
) -> Result<Outcome, Failed> {
    skip_unless!(probe_tmpfs());
    let folder = Folder::make()?;
    let (disk, ballast) = (folder.path().join("small"), folder.path().join("small/ballast"));
    let mount = Mount::tmpfs(&disk, 256 << 20)?;
    let mut cluster = Cluster::prepare(&Spec { nodes: 2, n: 1, ..Spec::default() });
    cluster.launch(1).arguments = vec!["--data-dir".into(), disk.join("data").into()];
    cluster.start_all();
    cluster.await_members(&[1, 2]);
    write_values(&cluster)?;
    // The disk is never quite full: the node would then delete its spare segments, and have room for the copies.
    let space = rustix::fs::statvfs(&disk)?;
    fs::write(&ballast, vec![0; (space.f_bavail * space.f_frsize - FREE_BYTES) as usize])?;

    let is_refused = |flag| {
        let ran =
            cluster.kvctl(&["topology", "remove", "n2", "--coordinator", "n2", "--timeout", "1m", flag]);
        ran.code == 2 && ran.stderr.contains("n1 needs about") && ran.stderr.contains("more disk space")
    };
    cluster.await_that("the dry run is refused", || is_refused("--dry-run"));
    assert!(is_refused("--yes"));

    let force = || {
        cluster.change("topology remove n2 --force");
        cluster.await_that("the moves pause", || {
            cluster
                .kvctl(&["status"])
                .stdout
                .contains("moves to n1 are paused because its disk is nearly full")
        });
        cluster.write_keys();
    };
    force();
    cluster.change("topology undo --wait");
    cluster.await_that("the warning ends", || !cluster.kvctl(&["status"]).stdout.contains("paused"));
    force();
    fs::remove_file(&ballast)?;
    cluster.await_members(&[1]);
    cluster.assert_keys(1);
    for number in 0..VALUES {
        assert!(cluster.get(1, &number.to_string(), Level::One)?.is_some(), "value {number}");
    }
    drop((cluster, mount));
    folder.done()?;
    passed("refused, paused, undone and resumed".to_owned())
}

/// Writes values that don't compress, and waits until they are in runs.
fn write_values(cluster: &Cluster) -> Result<(), Failed> {
    let (client, mut random) = (cluster.client_of(&[1]).ok_or("n1 does not answer")?, SplitMix::new(1));
    let value: Vec<u8> = (0..VALUE_BYTES).map(|_| random.below(256) as u8).collect();
    for number in 0..VALUES {
        cluster.block_on(client.put(number.to_string(), value.clone(), &Options::default()))?;
    }
    for k in cluster.running() {
        cluster.await_that("a checkpoint has the whole log", || cluster.is_checkpointed(k));
    }
    Ok(())
}
