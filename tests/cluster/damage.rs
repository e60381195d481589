//! Damaged files of one node: what it repairs itself, and when it refills.

mod matrix;

use std::fs;
use std::path::{Path, PathBuf};

use quorate_store::disk::Catalog;
use quorate_store::replaced_dirs;
use quorate_test_support::cluster::{Cluster, Spec};
use quorate_types::Level;
use quorate_wal::StdIo;

use crate::storage::value;

const REFILL: &str = "[repair]\nrefill = true\n";

/// A way to damage a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    FlippedBit,
    ZeroedBlock,
    CutEnd,
    Missing,
}

impl Way {
    /// Damages the middle of the part of the file that is in use.
    fn apply(self, path: &Path) {
        let mut bytes = fs::read(path).expect("the file exists");
        let middle = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0) / 2;
        match self {
            Way::FlippedBit => bytes.iter_mut().skip(middle).take(1).for_each(|byte| *byte ^= 1),
            Way::ZeroedBlock => {
                bytes.iter_mut().skip(middle / 4096 * 4096).take(4096).for_each(|byte| *byte = 0);
            }
            Way::CutEnd => bytes.truncate(middle),
            Way::Missing => return fs::remove_file(path).expect("removed"),
        }
        fs::write(path, bytes).expect("written");
    }
}

/// The newest segment that has a header, of the log in `dir`.
fn newest_segment(dir: &Path) -> Option<PathBuf> {
    let paths = fs::read_dir(dir).ok()?.map(|entry| entry.expect("listed").path());
    let segments = paths.filter(|path| path.extension().is_some_and(|it| it == "seg"));
    segments.filter(|path| fs::read(path).expect("readable").starts_with(b"QRM")).max()
}

/// The largest run of n1, and the offset of its directory.
fn largest_run(cluster: &Cluster) -> (PathBuf, usize) {
    let (_, catalog) =
        Catalog::read(&*StdIo::shared(), &cluster.data_dir(1)).expect("intact").expect("it exists");
    let run = catalog.runs.iter().max_by_key(|run| run.bytes).expect("a run");
    (run.path(&cluster.data_dir(1)), run.directory_at as usize)
}

fn zero(path: &Path, range: std::ops::Range<usize>) {
    let mut bytes = fs::read(path).expect("the file exists");
    bytes[range].fill(0);
    fs::write(path, bytes).expect("written");
}

/// The directory with the old data of n1.
fn replaced(cluster: &Cluster) -> Option<PathBuf> {
    let dir = cluster.data_dir(1);
    replaced_dirs(&*StdIo::shared(), &dir).expect("listed").first().map(|name| dir.join(name))
}

fn await_complete(cluster: &Cluster) {
    for k in cluster.running() {
        cluster.await_eq(|| cluster.counter(k, "copies_complete"), &Some(1));
    }
}

/// n1 asks the others once, and must exit with 12 and `text`.
fn assert_not_refilled(cluster: &mut Cluster, text: &str) {
    cluster.set_variable(1, "KV__CLUSTER__JOIN_TIMEOUT", "0s");
    cluster.assert_refused(1, 12, text);
    cluster.launch(1).environment.pop();
    assert!(cluster.data_dir(1).join("wal").exists());
}

#[test]
fn a_single_node_starts_with_all_its_data_if_it_does_not_need_the_damaged_bytes() {
    let mut cluster = Cluster::with_keys(&Spec { nodes: 1, n: 1, more: REFILL, ..Spec::default() });
    let dir = cluster.data_dir(1);
    assert_eq!(cluster.terminate(1), Some(0));
    Way::FlippedBit.apply(&newest_segment(&dir.join("wal")).unwrap());
    cluster.spawn(1);
    cluster.await_log(1, "the start has skipped damaged bytes");
    cluster.kill(1);
    Way::CutEnd.apply(&dir.join("starts"));
    cluster.spawn(1);
    cluster.await_log(1, "starts is corrupt");
    cluster.assert_keys(1);
    cluster.kill(1);
    Way::FlippedBit.apply(&dir.join("MANIFEST"));
    assert_not_refilled(&mut cluster, "no other member answers");
}

#[test]
fn a_snapshot_and_the_scrub_write_damaged_small_files_again() {
    let mut cluster = Cluster::with_keys(&Spec { nodes: 1, n: 1, ..Spec::default() });
    let files = ["identity", "topology", "MANIFEST"].map(|name| cluster.data_dir(1).join(name));
    for path in &files {
        Way::FlippedBit.apply(path);
    }
    cluster.change("snapshot create s");
    cluster.kill(1);
    cluster.set_variable(1, "KV__CHECKPOINT__SCRUB_INTERVAL", "2s");
    cluster.spawn(1);
    for path in &files {
        Way::Missing.apply(path);
    }
    cluster.await_that("the files are back", || files.iter().all(|path| path.exists()));
    cluster.kill(1);
    cluster.spawn(1);
    cluster.assert_keys(1);
}

#[test]
fn one_read_that_meets_damage_leads_to_the_repair_of_the_whole_run() {
    let mut cluster = Cluster::prepare(&Spec { nodes: 2, n: 2, ..Spec::default() });
    cluster.set_variable(1, "KV__CHECKPOINT__CHECKPOINT_INTERVAL", "1h");
    cluster.start_all();
    cluster.await_members(&[1, 2]);
    for i in 0..200 {
        cluster.put(1, &format!("key-{i}"), &value(i, 2_000), Level::All).unwrap();
    }
    assert_eq!(cluster.terminate(1), Some(0));
    let (run, directory_at) = largest_run(&cluster);
    let start = fs::read(&run).unwrap()[4096..directory_at / 20].escape_ascii().to_string();
    let damaged = (0..200).find(|i| start.contains(&value(*i, 32))).unwrap();
    zero(&run, 4096..directory_at / 2);
    cluster.launch(1).environment.clear();
    cluster.start_all();
    let read = |i| cluster.get(1, &format!("key-{i}"), Level::All).ok().flatten();
    cluster.await_eq(|| read(damaged), &Some(value(damaged, 2_000)));
    cluster.await_that("the run is replaced", || !run.exists());
    assert!(cluster.counter(1, "merges_failed").unwrap() <= 1);
    await_complete(&cluster);
    for i in 0..200 {
        cluster.await_eq(|| read(i), &Some(value(i, 2_000)));
    }
}

#[all_tests::only("long")]
#[test]
fn a_damaged_node_refills_only_if_it_may_and_keeps_its_old_data_until_that_is_removed() {
    let mut cluster = Cluster::with_keys(&Spec { nodes: 3, ..Spec::default() });
    let manifest = cluster.data_dir(1).join("MANIFEST");
    cluster.kill(1);
    Way::FlippedBit.apply(&manifest);
    let damaged = fs::read(&manifest).unwrap();
    assert_not_refilled(&mut cluster, "refill = true");
    cluster.set_variable(1, "KV__REPAIR__REFILL", "true");
    await_complete(&cluster);
    cluster.kill(3);
    assert_not_refilled(&mut cluster, "n3 does not answer");
    cluster.spawn_together(&[1, 3]);
    cluster.await_members(&[1, 2, 3]);
    cluster.assert_keys(1);
    let old = replaced(&cluster).unwrap();
    assert_eq!(fs::read(old.join("MANIFEST")).unwrap(), damaged);

    cluster.kill(1);
    let intact = fs::read(&manifest).unwrap();
    Way::CutEnd.apply(&manifest);
    assert_not_refilled(&mut cluster, "must be removed first");
    fs::write(&manifest, intact).unwrap();
    cluster.start_all();
    let is_shown = || cluster.kvctl(&["status"]).stdout.contains(old.file_name().unwrap().to_str().unwrap());
    cluster.await_eq(is_shown, &true);
    fs::remove_dir_all(&old).unwrap();
    cluster.await_eq(is_shown, &false);

    // An emptied n3 can't catch up while n1 is down.
    cluster.kill(1);
    Way::Missing.apply(&manifest);
    cluster.destroy(3);
    cluster.spawn(3);
    cluster.await_eq(|| cluster.counter(3, "topology_epoch"), &cluster.counter(2, "topology_epoch"));
    assert_not_refilled(&mut cluster, "n3 is still starting or catching up");
}

#[all_tests::only("long")]
#[test]
fn damage_that_ends_a_node_while_it_loads_is_found_by_the_next_start_before_it_serves() {
    let mut cluster = Cluster::start(&Spec { nodes: 1, n: 1, more: REFILL, ..Spec::default() });
    // Too much to be loaded before the node serves.
    for i in 0..20 {
        cluster.put(1, &format!("key-{i}"), &value(i, 512 << 10), Level::One).unwrap();
    }
    assert_eq!(cluster.terminate(1), Some(0));
    let (run, directory_at) = largest_run(&cluster);
    let intact = fs::read(&run).unwrap();
    zero(&run, 100..directory_at);
    assert_eq!(cluster.command(1).output().unwrap().status.code(), Some(12));
    cluster.await_log(1, "can't load a partition");
    assert_not_refilled(&mut cluster, "A refill is not possible");
    fs::write(&run, intact).unwrap();
    cluster.spawn(1);
    assert!(!cluster.data_dir(1).join("load-failed").exists());
}
