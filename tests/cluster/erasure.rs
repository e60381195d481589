//! Deleted values leave the runs, the log and the hints, and so reach no new backup.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
use std::path::Path;

use quorate_test_support::cluster::{Cluster, Spec};
use quorate_types::Level;

const SECRET: &str = "the address of a former customer";
const KEPT: &str = "the address of a current customer";
const KEPT_KEYS: usize = 20;

/// Small files, in which values can be found.
fn start(nodes: usize, more: &'static str) -> Cluster {
    let (keyspace, wal) = ("compression = \"none\"", "segment_bytes = \"4MiB\"");
    let cluster =
        Cluster::start(&Spec { nodes, n: nodes, shards: 2, keyspace, wal, more, ..Spec::default() });
    cluster.await_members(&cluster.running());
    cluster
}

/// Whether a file at or below `path` has `text`.
fn has(path: &Path, text: &str) -> bool {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flatten().any(|entry| entry.file_name() != "reserve" && has(&entry.path(), text));
    }
    match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => false,
        // Most of a segment is zeros, which this search passes quickly.
        bytes => String::from_utf8_lossy(&bytes.expect("readable")).contains(text),
    }
}

/// Too little of their run dies with the secrets for an ordinary merge.
fn write(cluster: &Cluster) {
    for key in 0..KEPT_KEYS {
        cluster.put(1, &key.to_string(), KEPT, Level::One).expect("written");
    }
    for key in ["deleted", "overwritten"] {
        cluster.put(1, key, SECRET, Level::One).expect("written");
    }
}

fn remove_secrets(cluster: &Cluster) {
    cluster.run("del deleted -w one");
    cluster.put(1, "overwritten", "nothing", Level::One).expect("written");
}

#[test]
fn deleted_values_leave_the_disk_without_a_command() {
    let cluster = start(1, "[checkpoint]\nscrub_interval = \"2s\"\n");
    write(&cluster);
    cluster.run("backup --to @earlier");
    assert!(has(&cluster.file("earlier"), SECRET));
    remove_secrets(&cluster);
    cluster.await_that("a backup and the node's files are without the value", || {
        !has(&cluster.data_dir(1), SECRET) && {
            cluster.run("backup --to @later");
            !has(&cluster.file("later"), SECRET)
        }
    });
    assert!(has(&cluster.file("later"), KEPT));
}

#[test]
fn vacuum_erases_runs_log_and_hints_and_names_the_nodes_and_snapshots_that_it_could_not() {
    let mut cluster = start(2, "[checkpoint]\ncheckpoint_interval = \"1h\"\n");
    let dir = cluster.data_dir(1);
    cluster.kill(2);
    cluster.await_peers_up(1, 0);
    write(&cluster);
    cluster.run("snapshot create old --node n1");
    remove_secrets(&cluster);
    let places = || ["runs", "wal", "hints"].map(|place| has(&dir.join(place), SECRET));
    cluster.await_that("the value is everywhere", || places() == [true; 3]);

    // As a faulty disk may misdirect a write.
    let reserve = fs::OpenOptions::new().write(true).open(dir.join("reserve")).expect("it exists");
    reserve.write_all_at(SECRET.as_bytes(), 5_000_000).expect("written");

    let one_down = cluster.attempt("vacuum --now");
    assert!(
        one_down.code == 4
            && one_down.stderr.contains("error: n2")
            && one_down.stderr.contains("1 of 2 nodes"),
        "{one_down:?}"
    );
    assert_eq!(places(), [false; 3]);
    assert!(!has(&dir.join("reserve"), SECRET));

    cluster.kill(1);
    cluster.start_all();
    assert!(cluster.run("info n1").stdout.contains("values that were deleted before 20"));
    let with_snapshot = cluster.attempt("vacuum --now");
    assert!(with_snapshot.code == 8 && with_snapshot.stderr.ends_with(": old\n"), "{with_snapshot:?}");
    cluster.run("snapshot delete old --node n1");
    assert!(!has(&dir, SECRET));
    for key in 0..KEPT_KEYS {
        assert_eq!(cluster.get(2, &key.to_string(), Level::All).unwrap().as_deref(), Some(KEPT));
    }
}

#[test]
fn a_failed_erasure_shows_until_one_succeeds() {
    let cluster = start(1, "");
    let (hints, aside) = (cluster.data_dir(1).join("hints"), cluster.file("hints"));
    std::fs::create_dir_all(&hints).and_then(|()| std::fs::rename(&hints, &aside)).unwrap();
    std::fs::write(&hints, "not a directory").unwrap();
    assert_eq!((cluster.attempt("vacuum --now").code, cluster.counter(1, "erasure_failing")), (4, Some(1)));
    std::fs::remove_file(&hints).and_then(|()| std::fs::rename(&aside, &hints)).unwrap();
    assert_eq!((cluster.attempt("vacuum --now").code, cluster.counter(1, "erasure_failing")), (0, Some(0)));
}
