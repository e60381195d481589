//! Hints are on disk when they are counted, and a paused replica counts as down until it resumes. Damage of hints, or of
//! another file that a node can do without, stops nothing.

use quorate_test_support::cluster::{Cluster, Spec, answers, copy_at, node_id};
use quorate_types::Level;

#[all_tests::only("long")]
#[test]
fn hints_that_are_counted_as_durable_survive_a_crash_of_their_holder() {
    for shards in [1, 2] {
        let mut cluster = Cluster::start(&Spec { n: 4, shards, read_repair: "off", ..Spec::default() });
        cluster.kill(2);
        cluster.await_peers_up(1, 2);
        for i in 0..300 {
            cluster.put(1, &format!("key-{i}"), "value", Level::Three).expect("three are alive");
        }
        cluster.await_that("every hint is on disk", || cluster.hints_at(1) == Some(300));
        cluster.kill(1);
        cluster.spawn(1);
        assert_eq!(cluster.hints_at(1), Some(300));
        cluster.spawn(2);
        cluster.await_that("no hint is left", || cluster.hints_at(1) == Some(0));
        for i in 0..300 {
            let key = format!("key-{i}");
            // n3's own link to n2 may come up later than n1's, which brought the hints.
            cluster.await_that("n2 answers n3", || answers(&cluster.explain(3, &key), 2));
            let explanation = cluster.explain(3, &key);
            assert_eq!(copy_at(&explanation, 2), explanation.winner, "{key}");
        }
    }
}

#[all_tests::only("long")]
#[test]
fn a_paused_replica_counts_as_down_and_catches_up_when_it_resumes() {
    for shards in [1, 2] {
        let mut spec = Spec { n: 4, shards, read_repair: "off", ..Spec::default() };
        spec.more = "[liveness]\nping_every = \"100ms\"\nsilent_after = \"1s\"\n";
        let cluster = Cluster::start(&spec);
        cluster.signal(2, "STOP");
        cluster.await_peers_up(1, 2);
        for i in 0..100 {
            cluster.put(1, &format!("key-{i}"), "value", Level::Three).expect("three are alive");
        }
        cluster.signal(2, "CONT");
        cluster.await_peers_up(1, 3);
        for i in 0..100 {
            let newest = || {
                let explanation = cluster.explain(3, &format!("key-{i}"));
                copy_at(&explanation, 2) == explanation.winner
            };
            cluster.await_that("the thawed replica has the key", newest);
        }
    }
}

#[all_tests::only("long")]
#[test]
fn a_damaged_hint_log_is_set_aside_and_repair_brings_its_writes() {
    for is_found_at_start in [true, false] {
        let mut cluster = Cluster::start(&Spec { nodes: 3, read_repair: "off", ..Spec::default() });
        cluster.await_members(&[1, 2, 3]);
        cluster.kill(3);
        cluster.await_peers_up(1, 1);
        // More than a node keeps in memory.
        for i in 0..30 {
            cluster.put(1, &format!("key-{i}"), &"v".repeat(50_000), Level::Two).expect("two are alive");
        }
        cluster.await_that("every hint is on disk", || cluster.hints_at(1) == Some(30));
        let log = cluster.data_dir(1).join(format!("hints/{}", node_id(3)));
        let segment = std::fs::File::options().write(true).open(log.join("0000000001.seg")).unwrap();
        std::os::unix::fs::FileExt::write_all_at(&segment, b"x", 20_000).unwrap();
        if is_found_at_start {
            cluster.kill(1);
            cluster.spawn(1);
        }
        cluster.spawn(3);
        cluster.await_log(1, "a hint log is damaged and was set aside");
        cluster.await_that("no hint is left", || cluster.hints_at(1) == Some(0));
        cluster.await_eq(|| cluster.counter(1, "hint_logs_damaged"), &Some(1));
        assert!(log.with_extension("damaged").join("0000000001.seg").exists());
        cluster.await_whole();
        cluster.change("repair --now");
        for i in 0..30 {
            assert!(copy_at(&cluster.explain(3, &format!("key-{i}")), 3).is_some(), "key-{i}");
        }
    }
}

#[test]
fn garbage_in_dispensable_files_does_not_stop_a_node() {
    let mut cluster = Cluster::with_keys(&Spec { nodes: 1, n: 1, ..Spec::default() });
    cluster.change("snapshot create old");
    cluster.kill(1);
    let data = cluster.data_dir(1);
    std::fs::remove_file(data.join("reserve")).unwrap();
    let files = "lock MANIFEST.tmp topology.tmp reserve/file wal/0000000009.free wal/0000000009.new runs/unnamed.run \
                 snapshots/old/MANIFEST snapshots/.backup-0 hints/notes hints/00000007/0000000001.seg";
    for path in files.split(' ').map(|file| data.join(file)) {
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, "garbage ".repeat(1_000)).unwrap();
    }
    cluster.spawn(1);
    cluster.assert_keys(1);
    cluster.write_keys();
    cluster.change("snapshot delete old");
    cluster.change("snapshot create new");
}
