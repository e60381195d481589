//! Nodes with more data than memory, and with rot in their runs.

use std::fs;
use std::path::PathBuf;

use quorate_client::{ClientError, Level, Refusal};
use quorate_store::disk::{Catalog, verify_run};
use quorate_test_support::cluster::{Cluster, Spec};
use quorate_wal::StdIo;
use quorate_wal::testkit::SplitMix;

/// The least memory, no deferred checkpoints, and a scrub each second.
const SMALL: &str = "[limits]\nmemory_bytes_max = \"32MiB\"\n\n\
                     [checkpoint]\ncheckpoint_interval = \"500ms\"\nscrub_interval = \"2s\"\n";

fn start(nodes: usize) -> Cluster {
    let cluster = Cluster::start(&Spec { nodes, n: nodes, shards: 2, more: SMALL, ..Spec::default() });
    cluster.await_members(&cluster.running());
    cluster
}

/// A text that LZ4 does not compress.
pub(crate) fn value(number: usize, bytes: usize) -> String {
    let mut random = SplitMix::new(number as u64);
    (0..bytes / 16).map(|_| format!("{:016x}", random.below(u64::MAX))).collect::<Vec<_>>().concat()
}

fn write(cluster: &Cluster, keys: usize, bytes: usize) {
    for i in 0..keys {
        cluster.put(1, &format!("key-{i}"), &value(i, bytes), Level::All).expect("written");
    }
    for k in cluster.running() {
        await_checkpoint(cluster, k);
    }
}

fn assert_all(cluster: &Cluster, keys: usize, bytes: usize, level: Level) {
    for i in 0..keys {
        assert!(
            cluster.get(1, &format!("key-{i}"), level).expect("answered") == Some(value(i, bytes)),
            "key-{i}"
        );
    }
}

fn await_checkpoint(cluster: &Cluster, k: usize) {
    cluster.await_that("a checkpoint has the whole log", || cluster.is_checkpointed(k));
}

fn catalog(cluster: &Cluster, k: usize) -> Catalog {
    Catalog::read(&*StdIo::shared(), &cluster.data_dir(k)).expect("intact").expect("of version 2").1
}

/// Flips a bit of the value of `key-7` in the runs of a replica, and returns the file.
fn rot(cluster: &Cluster, k: usize, bytes: usize) -> PathBuf {
    let part = value(7, bytes).into_bytes()[100..132].to_vec();
    for path in catalog(cluster, k).runs.iter().map(|run| run.path(&cluster.data_dir(k))) {
        let mut contents = fs::read(&path).expect("no merge is due");
        if let Some(at) = contents.windows(part.len()).position(|window| window == part) {
            contents[at] ^= 1;
            fs::write(&path, contents).expect("written");
            return path;
        }
    }
    panic!("no run has the value")
}

#[all_tests::only("long")]
#[test]
fn a_node_serves_twice_its_memory_and_has_it_all_after_a_kill() {
    let (mut cluster, keys, bytes) = (start(1), 1_000, 64 << 10);
    write(&cluster, keys, bytes);
    assert_all(&cluster, keys, bytes, Level::One);
    cluster.put(1, "key-0", "only in the log", Level::One).unwrap();
    cluster.kill(1);
    cluster.spawn(1);
    assert_eq!(cluster.get(1, "key-0", Level::One).unwrap().as_deref(), Some("only in the log"));
    cluster.put(1, "key-0", &value(0, bytes), Level::One).unwrap();
    assert_all(&cluster, keys, bytes, Level::One);
    let info = cluster.kvctl(&["info", "n1", "-o", "json"]).json();
    assert!(info["misses"].as_u64() >= Some(keys as u64 / 2), "{info}");
    assert!(info["cache_bytes"].as_u64().is_some_and(|bytes| bytes < 32 << 20), "{info}");
}

#[all_tests::only("long")]
#[test]
fn an_idle_node_writes_no_checkpoint_and_overwritten_values_give_their_space_back() {
    let cluster = start(1);
    for _ in 0..4 {
        write(&cluster, 20, 64 << 10);
    }
    cluster.await_that("one copy is left", || catalog(&cluster, 1).bytes() < 30 * (64 << 10));
    // The clock logs ceilings for a while after the last write.
    let mut last = (0, 0);
    cluster.await_that("three seconds pass without a checkpoint", || {
        let status = cluster.status(1).expect("it runs");
        if status.wal.checkpoint != last.0 {
            last = (status.wal.checkpoint, status.uptime_ms);
        }
        status.uptime_ms > last.1 + 3_000
    });
    assert_all(&cluster, 20, 64 << 10, Level::One);
}

#[test]
fn values_are_compressed_unless_their_keyspace_says_no() {
    for (compression, is_small) in [("lz4", true), ("none", false)] {
        let mut cluster = Cluster::prepare(&Spec { nodes: 1, n: 1, ..Spec::default() });
        cluster.edit_config(|text| {
            text.replace("n = 1\n", &format!("n = 1\ncompression = \"{compression}\"\n"))
        });
        cluster.set_variable(1, "KV__CHECKPOINT__CHECKPOINT_INTERVAL", "100ms");
        cluster.start_all();
        cluster.put(1, "k", &"the same words ".repeat(10_000), Level::One).unwrap();
        await_checkpoint(&cluster, 1);
        assert_eq!(catalog(&cluster, 1).bytes() < 15_000, is_small, "{compression}");
    }
}

#[all_tests::only("long")]
#[test]
fn full_memory_refuses_new_keys_by_name_and_takes_overwrites_and_deletions() {
    let cluster = start(2);
    let key = |i: usize| format!("{i:030000}");
    let is_refused = |i: &usize| match cluster.put(1, &key(*i), "v", Level::All) {
        Err(ClientError::Rejected { reason, .. } | ClientError::Overloaded { reason, .. }) => {
            reason == Refusal::MemoryFull
        }
        // Until both replicas are full.
        _ => false,
    };
    let refused = (0..2_000).find(is_refused).expect("60 MB of keys don't fit");
    assert_eq!(cluster.get(1, &key(refused), Level::All).unwrap(), None);
    cluster.put(1, &key(0), "again", Level::All).unwrap();
    assert_eq!(cluster.get(2, &key(0), Level::All).unwrap().as_deref(), Some("again"));
    assert_eq!(cluster.kvctl(&["del", &key(1)]).code, 0);
    assert_eq!(cluster.hints_at(1), Some(0));
    cluster.change("truncate default --yes");
    cluster.await_that("there is room again", || cluster.put(1, &key(refused), "v", Level::All).is_ok());
}

#[all_tests::only("long")]
#[test]
fn rot_is_found_without_a_read_named_and_repaired_from_another_replica() {
    let (mut cluster, keys, bytes) = (start(2), 10, 8 << 10);
    write(&cluster, keys, bytes);
    cluster.kill(1);
    let damaged = rot(&cluster, 1, bytes);
    cluster.spawn(1);
    cluster.await_that("the value is restored", || cluster.counter(1, "values_restored") == Some(1));
    cluster.await_log(1, &format!("{} is corrupt at byte", damaged.display()));
    cluster.await_log(1, &format!("partition={}", cluster.explain(1, "key-7").partition));
    cluster.await_that("the run is replaced", || !damaged.exists());
    cluster.await_that("the cluster is healthy", || cluster.attempt("status --exit-code").code == 0);
    await_checkpoint(&cluster, 1);
    cluster.kill_all();
    for run in catalog(&cluster, 1).runs {
        verify_run(&*StdIo::shared(), &cluster.data_dir(1), &run).unwrap();
    }
    cluster.start_all();
    assert_all(&cluster, keys, bytes, Level::All);
}

#[all_tests::only("long")]
#[test]
fn rot_in_the_only_copy_is_refused_by_name_until_the_key_is_written() {
    let (mut cluster, bytes) = (start(1), 8 << 10);
    cluster.put(1, "key-7", "an older value, which must not come back", Level::One).unwrap();
    await_checkpoint(&cluster, 1);
    write(&cluster, 10, bytes);
    cluster.kill(1);
    let damaged = rot(&cluster, 1, bytes);
    for _ in 0..2 {
        cluster.spawn(1);
        let refused = cluster.get(1, "key-7", Level::One).unwrap_err();
        assert!(refused.to_string().contains("can't read a value from its disk"), "{refused}");
        assert_all(&cluster, 7, bytes, Level::One);
        cluster.await_log(1, "default/key-…78ed7d2b");
        cluster.await_that("the run is replaced", || !damaged.exists());
        cluster.kill(1);
    }
    cluster.spawn(1);
    assert_all(&cluster, 7, bytes, Level::One);
    cluster.await_that("the loss is counted", || {
        cluster.kvctl(&["info", "n1"]).stdout.contains("1 value not repaired")
    });
    let snapshot = cluster.run("snapshot create s");
    assert!(snapshot.stderr.contains("the snapshot of n1 lacks 1 lost value"), "{snapshot:?}");
    write(&cluster, 10, bytes);
    assert_all(&cluster, 10, bytes, Level::One);
}

#[test]
fn compression_in_memory_is_switched_while_a_node_serves_and_survives_a_restart() {
    let mut cluster = Cluster::start(&Spec { nodes: 1, n: 1, shards: 2, ..Spec::default() });
    cluster.await_members(&[1]);
    let value = "the same words ".repeat(10_000);
    let await_cached = |cluster: &Cluster, bytes: std::ops::Range<u64>| {
        cluster.await_that("the cached value has the size of its form", || {
            assert!(cluster.get(1, "k", Level::One).unwrap().as_ref() == Some(&value));
            let info = cluster.kvctl(&["info", "n1", "-o", "json"]).json();
            info["cache_bytes"].as_u64().is_some_and(|cached| bytes.contains(&cached))
        });
    };
    cluster.put(1, "k", &value, Level::One).unwrap();
    cluster.change("keyspace alter default --memory-compression lz4");
    await_cached(&cluster, 1..15_000);
    cluster.kill(1);
    cluster.spawn(1);
    await_cached(&cluster, 1..15_000);
    cluster.change("keyspace alter default --memory-compression none");
    await_cached(&cluster, 150_000..151_000);
}
