//! The ways out of a disk that the node's own data has filled.

use std::path::{Path, PathBuf};
use std::process::Command;

use libtest_mimic::Failed;
use quorate_store::disk::RESERVE_BYTES;
use quorate_test_support::cluster::{Cluster, Spec};
use quorate_types::Level;

use crate::cases::{Outcome, passed, skip_unless};
use crate::disk::{Ext4, Mount, probe_power, probe_tmpfs};
use crate::disks::{fill, says_full};
use crate::folder::Folder;
use crate::runs::value;
use crate::settings::Settings;
use crate::tools::tool;

const NOBODY: u32 = 65_534;

/// One node with the default size of segments, which does not run yet.
fn prepare_on(disk: &Path) -> Cluster {
    let mut cluster = Cluster::prepare(&Spec { nodes: 1, n: 1, shards: 2, wal: "", ..Spec::default() });
    cluster.launch(1).arguments = vec!["--data-dir".into(), disk.join("data").into()];
    cluster
}

/// Starts the node and writes to it until its disk is full. Returns the number of keys.
fn start_and_fill(cluster: &mut Cluster) -> usize {
    cluster.start_all();
    cluster.await_members(&[1]);
    cluster.change("keyspace create kept --n 1");
    cluster.change("put --keyspace kept old v");
    let refusal = |i| Some((i, cluster.put(1, &format!("key-{i}"), &value(i), Level::One).err()?));
    let (keys, why) = (0..2_000).find_map(refusal).expect("the disk fills");
    assert!(why.to_string().contains("disk is full") && says_full(cluster, 1), "{why}");
    keys
}

fn await_writes(cluster: &Cluster) {
    cluster.await_that("the disk has space", || !says_full(cluster, 1));
    cluster
        .await_that("writes return", || cluster.kvctl(&["put", "--keyspace", "kept", "new", "v"]).code == 0);
    assert_eq!(cluster.kvctl(&["get", "--keyspace", "kept", "old"]).stdout.trim(), "v");
}

/// Takes all free space, as another program would, and leaves the node only its reserve. The node is paused meanwhile: if it
/// deleted the reserve before the filling ends, that space would be taken too, and nothing is promised for that case.
fn take_free_space(cluster: &Cluster, ballast: &Path) {
    let reserve = ballast.with_file_name("data").join("reserve");
    cluster.await_that("the node has its whole reserve", || {
        cluster.signal(1, "STOP");
        let is_whole = reserve.metadata().is_ok_and(|file| file.len() == RESERVE_BYTES);
        if is_whole {
            fill(ballast).expect("the ballast is written");
        }
        cluster.signal(1, "CONT");
        is_whole
    });
}

struct FullNode {
    cluster: Cluster,
    keys: usize,
    ballast: PathBuf,
}

/// Fills the disk of a node. After `remedy` it must take writes again.
fn recover_by(remedy: fn(&mut FullNode) -> Result<(), Failed>) -> Result<Outcome, Failed> {
    skip_unless!(probe_tmpfs());
    let folder = Folder::make()?;
    let disk = folder.path().join("small");
    let (mount, mut cluster) = (Mount::tmpfs(&disk, 64 << 20)?, prepare_on(&disk));
    let keys = start_and_fill(&mut cluster);
    let mut node = FullNode { cluster, keys, ballast: disk.join("ballast") };
    remedy(&mut node)?;
    await_writes(&node.cluster);
    drop((node, mount));
    folder.done()?;
    passed(format!("full after {keys} values"))
}

/// No run is even half dead. <https://github.com/apache/bookkeeper/issues/571>
pub fn writes_return_after_a_third_of_the_keys_is_deleted(_: &Settings) -> Result<Outcome, Failed> {
    recover_by(|FullNode { cluster, keys, .. }| {
        cluster.change("del key-0");
        let client = cluster.client_of(&[1]).ok_or("no connection")?;
        for i in (3..*keys).step_by(3) {
            cluster.block_on(client.delete(format!("key-{i}"), &quorate_client::Options::default()))?;
        }
        await_writes(cluster);
        for i in 0..*keys {
            assert!(
                cluster.get(1, &format!("key-{i}"), Level::One)? == (i % 3 > 0).then(|| value(i)),
                "key-{i}"
            );
        }
        Ok(())
    })
}

pub fn a_backup_and_a_truncation_work_without_one_free_byte(_: &Settings) -> Result<Outcome, Failed> {
    recover_by(|FullNode { cluster, ballast, .. }| {
        take_free_space(cluster, ballast);
        cluster.change(&format!("backup --to {}", cluster.folder().join("backup").display()));
        cluster.change("truncate default --yes");
        Ok(())
    })
}

pub fn a_node_that_started_without_one_free_byte_drops_a_keyspace(_: &Settings) -> Result<Outcome, Failed> {
    recover_by(|FullNode { cluster, ballast, .. }| {
        cluster.kill(1);
        fill(ballast)?;
        cluster.spawn(1);
        cluster.change("keyspace drop default --yes");
        Ok(())
    })
}

/// <https://github.com/scylladb/scylladb/issues/5592>
pub fn a_change_is_undone_and_a_new_node_relieves_a_full_one(_: &Settings) -> Result<Outcome, Failed> {
    recover_by(|FullNode { cluster, ballast, .. }| {
        take_free_space(cluster, ballast);
        cluster.change("topology add n9");
        cluster.change("topology undo");
        let new = cluster.add_node("--join @.1:7381");
        cluster.spawn(new);
        cluster.await_members(&[1, new]);
        Ok(())
    })
}

/// A quarter of the file system is reserved for root. If the node counted that as free, its checkpoints would fail.
pub fn an_unprivileged_node_on_ext4_refuses_values_before_its_space_ends(
    _: &Settings,
) -> Result<Outcome, Failed> {
    let as_nobody = [format!("--reuid={NOBODY}"), format!("--regid={NOBODY}"), "--clear-groups".to_owned()];
    skip_unless!(probe_power().and_then(|()| tool(Command::new("setpriv").args(&as_nobody).arg("true"))));
    let folder = Folder::make()?;
    let disk = Ext4::make_with(folder.path(), &["-m", "25"])?;
    let mut cluster = prepare_on(disk.path());
    // That user may have no access to the build directory.
    let program = cluster.folder().join("replica");
    std::fs::copy(cluster.command(1).get_program(), &program)?;
    for path in [folder.path(), disk.path(), cluster.folder(), &cluster.config(), &program] {
        std::os::unix::fs::chown(path, Some(NOBODY), None)?;
    }
    cluster.launch(1).program = Some(program);
    cluster.launch(1).before = ["setpriv".to_owned()].into_iter().chain(as_nobody).map(Into::into).collect();
    let keys = start_and_fill(&mut cluster);
    let available = tool(Command::new("df").args(["-B1M", "--output=avail"]).arg(disk.path()))?;
    assert!(available.lines().last().unwrap().trim().parse::<u64>()? >= 2, "{available}");
    cluster.change("truncate default --yes");
    await_writes(&cluster);
    assert_eq!(cluster.counter(1, "checkpoints_failed"), Some(0));
    drop(cluster);
    disk.release()?;
    folder.done()?;
    passed(format!("full after {keys} values"))
}
