//! Snapshots and backups. Links in comments are to the same failure in other systems.

mod incomplete;
mod index;
mod keep;
mod lineages;
mod pause;
mod restore;
#[cfg(feature = "s3")]
mod s3;
mod undo;

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use quorate_test_support::binary;
use quorate_test_support::cluster::{Cluster, Ran, Spec};
use quorate_types::Level;
use serde_json::{Value, json};

fn three() -> Spec {
    Spec { nodes: 3, ..Spec::default() }
}

fn one() -> Spec {
    Spec { nodes: 1, n: 1, ..Spec::default() }
}

/// The words of `line`; `@` stands for the cluster's folder.
fn words(cluster: &Cluster, line: &str) -> Vec<String> {
    line.split(' ').map(|word| word.replace('@', cluster.folder().to_str().expect("text"))).collect()
}

/// Runs `kvctl`, which must exit with `code` and print `text`.
#[track_caller]
fn run(cluster: &Cluster, line: &str, code: i32, text: &str) -> Ran {
    let ran = cluster.kvctl(&words(cluster, line).iter().map(String::as_str).collect::<Vec<_>>());
    assert!(ran.code == code && (ran.stdout.contains(text) || ran.stderr.contains(text)), "{line}: {ran:?}");
    ran
}

fn spawn(cluster: &Cluster, line: &str) -> Child {
    let mut kvctl = Command::new(binary("kvctl"));
    kvctl.arg("--config").arg(cluster.config()).args(words(cluster, line)).env_remove("KV_ENDPOINTS");
    kvctl.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("kvctl starts")
}

/// The lines of a dump by their keys, each of which is there once.
#[track_caller]
fn dump(cluster: &Cluster, what: &str) -> BTreeMap<String, Value> {
    let mut lines = BTreeMap::new();
    for line in run(cluster, &format!("snapshot dump {what}"), 0, "").stdout.lines() {
        let line: Value = serde_json::from_str(line).expect("JSON");
        let key = line["key"]["utf8"].as_str().expect("text").to_owned();
        assert_eq!(lines.insert(key, line), None);
    }
    lines
}

fn entries(dir: &Path) -> Vec<PathBuf> {
    std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

fn largest_run(dir: &Path) -> PathBuf {
    entries(&dir.join("runs"))
        .into_iter()
        .max_by_key(|run| run.metadata().expect("a file").len())
        .expect("a run")
}

/// Changes one bit in the middle of `file`, in place.
fn flip(file: &Path) {
    use std::os::unix::fs::FileExt as _;
    let file = std::fs::OpenOptions::new().read(true).write(true).open(file).expect("it exists");
    let (at, mut byte) = (file.metadata().expect("a file").len() / 2, [0]);
    file.read_exact_at(&mut byte, at).and_then(|()| file.write_all_at(&[byte[0] ^ 1], at)).expect("changed");
}

/// Writes 16 MiB that can't be compressed.
fn write_large(cluster: &Cluster) {
    let mut random = quorate_wal::testkit::SplitMix::new(1);
    for i in 0..32 {
        let value: Vec<u8> = (0..65_536).flat_map(|_| random.bits().to_le_bytes()).collect();
        let put = cluster.kvctl_in(&["put", &format!("large-{i}"), "-", "--timeout", "30s"], &value);
        assert!(put.status.success(), "{put:?}");
    }
}

#[all_tests::only("long")]
#[test]
fn a_snapshot_keeps_each_key_as_it_was_over_later_writes_and_restarts_until_it_is_deleted() {
    let mut cluster = Cluster::with_keys(&Spec { shards: 2, ..Spec::default() });
    run(&cluster, "del key-0", 0, "");
    run(&cluster, "put expiring v --ttl 1h", 0, "");
    run(&cluster, "incr counter", 0, "");
    run(&cluster, "snapshot list", 0, "no snapshots");
    run(&cluster, "snapshot create nightly", 0, "created on 4 nodes");
    run(&cluster, "snapshot create nightly", 2, "n1: snapshot nightly exists");
    run(&cluster, "snapshot create ../wal", 2, "no dot first");
    run(&cluster, "truncate default --yes", 0, "");
    cluster.put(1, "key-1", "later", Level::All).expect("written");
    run(&cluster, "snapshot create later", 0, "");
    assert_eq!(dump(&cluster, "later").keys().collect::<Vec<_>>(), ["key-1"]);
    cluster.kill_all();
    cluster.start_all();

    run(&cluster, "snapshot verify nightly", 0, "verified");
    let lines = dump(&cluster, "nightly");
    let fields = |key: &str| (lines[key]["type"].clone(), lines[key]["value"].clone());
    assert_eq!(lines.len(), 102);
    assert_eq!(fields("key-0"), (json!("tombstone"), Value::Null));
    assert_eq!(fields("key-1"), (json!("value"), json!({ "utf8": "value-1" })));
    assert_eq!(fields("counter").1, json!({ "utf8": "1" }));
    assert!(lines["expiring"]["expires_at"].as_str() > lines["expiring"]["timestamp"].as_str());
    assert!((50..100).contains(&dump(&cluster, "nightly --node n2").len()));
    let info = run(&cluster, "info n2 -o json", 0, "").json();
    assert_eq!((&info["snapshots"], &info["damage_found"]), (&json!(2), &json!(0)));
    run(&cluster, "info n9", 2, "the nodes are n1, n2, n3, n4");

    cluster.kill(4);
    run(&cluster, "snapshot create more", 4, "nothing was changed");
    run(&cluster, "snapshot delete nightly", 4, "deleted nightly on n1, n2, n3");
    cluster.start_all();
    run(&cluster, "snapshot delete nightly", 0, "deleted nightly on n4");
    run(&cluster, "snapshot delete nightly", 2, "no snapshot nightly");
    run(&cluster, "snapshot dump nightly", 2, "no snapshot nightly");
    let left = entries(&cluster.data_dir(4).join("snapshots"));
    assert_eq!(left.iter().filter(|path| !path.to_string_lossy().contains(".undelete-")).count(), 1);
}

/// <https://github.com/facebook/rocksdb/pull/7413>, <https://github.com/facebook/rocksdb/pull/2804>
#[all_tests::only("long")]
#[test]
fn a_second_backup_copies_only_what_is_new_or_has_become_damaged() {
    let cluster = Cluster::with_keys(&one());
    write_large(&cluster);
    let backup = || run(&cluster, "backup --to @/b -o json", 0, "").json();
    let first = backup();
    assert_eq!(first["copied_bytes"], first["bytes"]);
    // A merge may replace runs in between.
    cluster.await_that("a backup copies next to nothing", || {
        cluster.put(1, "new", "v", Level::All).expect("written");
        (1..1 << 20).contains(&backup()["copied_bytes"].as_u64().expect("a number"))
    });
    let node = cluster.folder().join("b/node-n1");
    flip(&largest_run(&node));
    run(&cluster, "restore --from @/b --dry-run", 12, ".run is corrupt at byte");
    let last = backup();
    assert_eq!(last["nodes"][0]["runs"], entries(&node.join("runs")).len());
    run(&cluster, "restore --from @/b --dry-run", 0, "verified, nothing written");
    let small = entries(&node).into_iter().find(|path| !path.ends_with("runs")).expect("the small files");
    flip(&small.join("MANIFEST"));
    run(&cluster, "restore --from @/b --dry-run", 12, "MANIFEST is corrupt");
    backup();
    assert_eq!((dump(&cluster, "--from @/b").len(), entries(&node).len()), (133, 2));
}

/// <https://github.com/etcd-io/etcd/issues/18340>
#[all_tests::only("long")]
#[test]
fn damage_on_a_node_is_never_copied_and_the_previous_backup_stays() {
    let cluster = Cluster::with_keys(&three());
    run(&cluster, "backup --to @/b", 0, "");
    cluster.put(1, "new", &"0123456789".repeat(9_000), Level::All).expect("written");
    run(&cluster, "snapshot create s", 0, "");
    let copied =
        |run: &PathBuf| cluster.folder().join("b/node-n2/runs").join(run.file_name().expect("a name"));
    let runs = entries(&cluster.data_dir(2).join("snapshots/s/runs"));
    let new = runs.iter().find(|run| !copied(run).exists()).expect("a new run");
    flip(new);
    run(&cluster, "snapshot verify s", 12, "error: n2: ");
    let failed = run(&cluster, "backup --to @/b --snapshot s", 12, "error: n2: ");
    assert!(failed.stderr.contains("is unchanged") && !copied(new).exists(), "{failed:?}");
    assert_eq!(dump(&cluster, "--from @/b").len(), 100);
    run(&cluster, "backup --to @/b --snapshot s --skip n2", 0, "writes that only n2 had");
    assert_eq!(dump(&cluster, "--from @/b").len(), 101);
}

/// <https://github.com/k8ssandra/k8ssandra-operator/issues/752>
#[all_tests::only("long")]
#[test]
fn a_backup_whose_kvctl_or_node_is_killed_leaves_the_previous_one_and_no_snapshot() {
    let mut cluster = Cluster::with_keys(&one());
    run(&cluster, "backup --to @/b", 0, "");
    write_large(&cluster);
    let (snapshots, incoming) =
        (cluster.data_dir(1).join("snapshots"), cluster.folder().join("b/node-n1/incoming"));
    for kills_node in [false, true] {
        let mut backup = spawn(&cluster, "backup --to @/b");
        let signal =
            |name: &str| Command::new("kill").args([name, &backup.id().to_string()]).status().expect("sent");
        cluster.await_that("it copies", || incoming.exists() && !entries(&snapshots).is_empty());
        signal("-STOP");
        run(&cluster, "backup --to @/b", 11, "is in use by another process");
        if kills_node {
            cluster.kill(1);
            signal("-CONT");
            assert_eq!(backup.wait().expect("reaped").code(), Some(5));
            cluster.start_all();
        } else {
            backup.kill().and_then(|()| backup.wait()).expect("killed");
        }
        cluster.await_that("the snapshot is gone", || entries(&snapshots).is_empty());
        run(&cluster, "restore --from @/b --dry-run", 0, "verified");
        assert_eq!(dump(&cluster, "--from @/b").len(), 100);
    }
    run(&cluster, "backup --to @/b", 0, "");
    assert_eq!(dump(&cluster, "--from @/b").len(), 132);
}

#[all_tests::only("long")]
#[test]
fn a_backup_refuses_to_be_incomplete_or_to_replace_that_of_another_cluster() {
    let mut cluster = Cluster::with_keys(&three());
    run(&cluster, "backup --to @/data", 2, "has other files");
    run(&cluster, "backup --to @/b", 0, "");
    run(&cluster, "keyspace create single --n 1", 0, "");
    cluster.kill(3);
    run(&cluster, "backup --to @/b", 4, "--skip NODE");
    run(&cluster, "backup --to @/b --skip n3", 4, "partitions of keyspace single");
    run(&cluster, "restore --from @/data/n3 --dry-run", 2, "is a data directory");

    // All disks are lost, the nodes start anew, and the nightly backup runs.
    cluster.kill_all();
    std::fs::remove_dir_all(cluster.folder().join("data")).expect("removed");
    cluster.start_all();
    cluster.await_members(&[1, 2, 3]);
    run(&cluster, "backup --to @/b", 2, "has a backup of an earlier cluster named test");
    assert_eq!(dump(&cluster, "--from @/b").len(), 100);
}

#[all_tests::only("long")]
#[test]
fn a_dump_has_the_keys_that_only_stand_ins_hold() {
    let mut cluster = Cluster::with_keys(&three());
    run(&cluster, "keyspace create sloppy --n 1 --sloppy", 0, "");
    cluster.kill(3);
    for k in [1, 2] {
        cluster.await_peers_up(k, 1);
    }
    for i in 0..12 {
        run(&cluster, &format!("put -k sloppy k{i} v"), 0, "");
    }
    run(&cluster, "snapshot create s --skip n3", 0, "");
    assert!(cluster.counter(1, "stand_in_records").max(cluster.counter(2, "stand_in_records")) > Some(0));
    assert_eq!(dump(&cluster, "s --skip n3 -k sloppy").len(), 12);
}

#[test]
fn a_node_creates_lists_and_deletes_snapshots_at_its_admin_addr() {
    let mut cluster = Cluster::prepare(&one());
    let admin = cluster.at(7382);
    cluster.edit_config(|text| format!("{text}admin_addr = \"{admin}\"\n"));
    cluster.start_all();
    cluster.await_members(&[1]);
    cluster.write_keys();
    let send = |method: &str, query: &str| {
        quorate_test_support::http::request(&admin, &format!("{method} /api/v1/admin/snapshots{query}"))
    };
    for (method, query, status, text) in [
        ("POST", "?name=s", 200, "\"name\":\"s\""),
        ("POST", "?name=s", 409, "snapshot-exists"),
        ("POST", "?name=../s", 400, "snapshot-invalid"),
        ("POST", "", 400, "name-missing"),
        ("GET", "", 200, "\"name\":\"s\""),
        ("DELETE", "?name=..", 400, "snapshot-invalid"),
        ("DELETE", "?name=s", 200, "\"snapshots\":[]"),
        ("DELETE", "?name=s", 404, "no-such-snapshot"),
    ] {
        let answer = send(method, query);
        assert!(answer.0 == status && answer.1.to_string().contains(text), "{method} {query}: {answer:?}");
    }
}

#[test]
fn a_backup_and_a_restored_directory_are_for_their_owner_only() {
    fn open_to_others(path: &Path) -> Vec<PathBuf> {
        let is_open = path.metadata().expect("there").permissions().mode() & 0o077 != 0;
        entries(path)
            .iter()
            .flat_map(|entry| open_to_others(entry))
            .chain(is_open.then(|| path.to_owned()))
            .collect()
    }
    let cluster = Cluster::with_keys(&one());
    run(&cluster, "backup --to @/b", 0, "");
    // As release 0.2.0 has left it.
    std::fs::set_permissions(cluster.file("b/node-n1"), Permissions::from_mode(0o755)).expect("changed");
    run(&cluster, "backup --to @/b", 0, "");
    run(&cluster, "restore --from @/b --data-dir @/restored", 0, "");
    assert_eq!(
        ["b", "restored"].map(|dir| open_to_others(&cluster.file(dir))).concat(),
        Vec::<PathBuf>::new()
    );
}

/// Only a lower bound is checked, which no load on the machine can break.
#[test]
fn a_backup_is_no_faster_than_its_limit() {
    let cluster = Cluster::with_keys(&one());
    run(&cluster, "backup --to @/b --limit 0B", 2, "at least 16KiB");
    let backup = run(&cluster, "backup --to @/b --limit 16KiB/s -o json", 0, "").json();
    let [bytes, us] = ["copied_bytes", "elapsed_us"].map(|field| backup[field].as_u64().expect("a number"));
    assert!(bytes > 4_096 && us >= bytes * 1_000_000 / 16_384, "{backup}");
    assert_eq!(dump(&cluster, "--from @/b").len(), 100);
}
