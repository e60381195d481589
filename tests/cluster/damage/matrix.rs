//! Each kind of file of n1 is damaged in each way, while n1 has writes that only one other replica has.

use std::fs;
use std::path::PathBuf;

use quorate_client::Options;
use quorate_test_support::cluster::{Cluster, Spec};
use quorate_types::Level;

use super::{REFILL, Way, assert_not_refilled, await_complete, largest_run, newest_segment, replaced, value};

const KINDS: [&str; 14] = [
    "identity",
    "MANIFEST",
    "topology",
    "run",
    "log",
    "spent log",
    "hints",
    "starts",
    "log-ends",
    "protocols",
    "last-erasure",
    "last-backup",
    "reserve",
    "lock",
];
const KEYS: usize = 30;

fn path_of(cluster: &Cluster, kind: &str) -> PathBuf {
    let dir = cluster.data_dir(1);
    match kind {
        "run" => largest_run(cluster).0,
        "log" | "spent log" => newest_segment(&dir.join("wal")).expect("a segment"),
        "hints" => {
            let logs =
                fs::read_dir(dir.join("hints")).expect("listed").map(|log| log.expect("listed").path());
            logs.filter(|log| log.extension().is_none())
                .find_map(|log| newest_segment(&log))
                .expect("hints for n3")
        }
        name => dir.join(name),
    }
}

/// Each round deletes a third of the keys, and gives the others new values.
fn expected(round: usize, key: usize) -> Option<String> {
    (!(round + key).is_multiple_of(3)).then(|| value(round * KEYS + key, 1_000))
}

fn write(cluster: &Cluster, round: usize) {
    let client = cluster.client_of(&[1]).expect("it runs");
    for key in 0..KEYS {
        cluster.await_that("the key is written", || match expected(round, key) {
            Some(value) => cluster.put(1, &key.to_string(), &value, Level::Quorum).is_ok(),
            None => cluster.block_on(client.delete(key.to_string(), &Options::default())).is_ok(),
        });
    }
}

/// A read may fail for a while, but its first answer must be right.
fn check(cluster: &Cluster, round: usize, level: Level) {
    for key in 0..KEYS {
        cluster.await_that("the key is read", || {
            let read = cluster.get(1 + key % 2 * 2, &key.to_string(), level);
            read.map(|found| assert!(found == expected(round, key), "key {key} is wrong")).is_ok()
        });
    }
}

/// Returns whether n1 has refilled.
fn survive(cluster: &mut Cluster, round: usize, kind: &str, way: Way) -> bool {
    match kind {
        "last-backup" => cluster.change(&format!("backup --to {}/backup", cluster.folder().display())),
        "last-erasure" => cluster.change("vacuum --now"),
        _ => {}
    }
    // Only a second start writes the files `starts` and `log-ends`. No checkpoint may take the next writes out of the log.
    cluster.kill(3);
    cluster.kill(1);
    cluster.set_variable(1, "KV__CHECKPOINT__CHECKPOINT_INTERVAL", "1h");
    cluster.spawn(1);
    cluster.launch(1).environment.clear();
    write(cluster, round);
    cluster.await_that("n1 has hints", || cluster.hints_at(1) > Some(0));
    if ["run", "spent log"].contains(&kind) {
        assert_eq!(cluster.terminate(1), Some(0));
    } else {
        cluster.kill(1);
    }
    let path = path_of(cluster, kind);
    let intact = fs::read(&path).expect(kind);
    way.apply(&path);
    if kind == "identity" {
        assert_not_refilled(cluster, "the file identity does not show");
        fs::write(&path, intact).expect("written");
    }
    cluster.spawn_together(&[1, 3]);
    check(cluster, round, Level::Quorum);
    cluster.await_members(&[1, 2, 3]);
    check(cluster, round, Level::All);
    await_complete(cluster);
    replaced(cluster).map(|old| fs::remove_dir_all(old).expect("removed")).is_some()
}

fn start() -> Cluster {
    Cluster::with_keys(&Spec { nodes: 3, more: REFILL, ..Spec::default() })
}

#[all_tests::only("long")]
#[test]
fn a_needed_record_of_the_log_causes_a_refill_and_hints_do_not() {
    let mut cluster = start();
    assert!(!survive(&mut cluster, 0, "hints", Way::ZeroedBlock));
    assert!(!survive(&mut cluster, 1, "identity", Way::CutEnd));
    assert!(survive(&mut cluster, 2, "log", Way::FlippedBit));
}

#[test]
#[ignore = "takes minutes: .ci/nightly damage"]
fn no_damage_of_one_node_gives_a_wrong_answer_and_only_the_identity_needs_an_operator() {
    let (mut cluster, ways) = (start(), [Way::FlippedBit, Way::ZeroedBlock, Way::CutEnd, Way::Missing]);
    for (round, (way, kind)) in ways.into_iter().flat_map(|way| KINDS.map(|kind| (way, kind))).enumerate() {
        eprint!("{kind}, {way:?}: ");
        let has_refilled = survive(&mut cluster, round, kind, way);
        eprintln!("{}", if has_refilled { "refilled" } else { "kept its data" });
        assert!(!has_refilled || ["MANIFEST", "topology", "run", "log", "spent log"].contains(&kind));
    }
    cluster.assert_keys(1);
}
