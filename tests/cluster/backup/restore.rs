//! Restores of one node, of all nodes, and into another cluster.

use std::os::unix::fs::{MetadataExt as _, chown, symlink};

use quorate_store::disk::Catalog;
use quorate_test_support::cluster::{Cluster, NO_COMPARISONS, Spec};
use quorate_types::Level;
use quorate_wal::StdIo;
use quorate_wire::CopyView;

use super::{dump, entries, flip, largest_run, one, run, three};

const QUICK_PURGE: &str = "[repair]\npurge_delay = \"2s\"\nrepair_interval = \"1s\"\n";

fn wipe(cluster: &mut Cluster) {
    cluster.kill_all();
    std::fs::remove_dir_all(cluster.folder().join("data")).expect("removed");
}

/// Starts all nodes and waits until their copies are complete and equal.
fn start(cluster: &mut Cluster) {
    cluster.start_all();
    cluster.await_members(&cluster.running());
    run(cluster, "repair --now --timeout 1m", 0, "");
}

/// <https://github.com/etcd-io/etcd/issues/6361>, <https://github.com/etcd-io/etcd/issues/7834>
#[all_tests::only("long")]
#[test]
fn a_restored_cluster_has_the_old_keys_only_and_takes_a_new_member_that_restarts() {
    let mut cluster = Cluster::with_keys(&Spec { shards: 2, ..three() });
    run(&cluster, "keyspace create single --n 1", 0, "");
    run(&cluster, "put -k single k v", 0, "");
    run(&cluster, "incr counter", 0, "1");
    run(&cluster, "backup --to @/b", 0, "");
    run(&cluster, "truncate default --yes", 0, "");
    run(&cluster, "keyspace drop single --yes", 0, "");
    run(&cluster, "put later v", 0, "");
    run(&cluster, "restore --from @/b --replace", 2, "a node is running on");
    cluster.kill_all();
    run(&cluster, "restore --from @/b", 2, "--replace moves it aside");
    let manifest =
        |dir: &std::path::Path| Catalog::read(&*StdIo::shared(), dir).expect("intact").expect("there").0;
    let before = manifest(&cluster.data_dir(1));
    let restored = run(&cluster, "restore --from @/b --replace", 0, "3 nodes").stdout;
    let after = manifest(&cluster.data_dir(1));
    assert!(after.log_id != before.log_id && after.generation > before.generation, "{before:?} {after:?}");
    assert!(after.clock_ceiling >= before.clock_ceiling, "{before:?} {after:?}");
    let old =
        entries(&cluster.data_dir(1)).into_iter().find(|path| path.join("identity").exists()).expect("kept");
    assert!(restored.contains(old.to_str().expect("text")) && manifest(&old) == before, "{restored}");

    start(&mut cluster);
    cluster.assert_keys(2);
    run(&cluster, "get later", 1, "");
    run(&cluster, "get -k single k", 0, "v");
    run(&cluster, "incr counter", 0, "2");
    let k = cluster.add_node("--join @.1:7381");
    cluster.spawn(k);
    cluster.await_members(&[1, 2, 3, 4]);
    cluster.kill_all();
    start(&mut cluster);
    cluster.assert_keys(k);
    run(&cluster, "backup --to @/b", 0, "4 nodes");
}

/// <https://github.com/etcd-io/etcd/issues/9096>, <https://github.com/scylladb/scylladb/issues/15030>
#[all_tests::only("long")]
#[test]
fn one_restored_node_catches_up_and_brings_back_no_purged_key() {
    let mut cluster = Cluster::with_keys(&Spec { more: QUICK_PURGE, ..three() });
    cluster.put(1, "gone", "old", Level::All).expect("written");
    cluster.put(1, "changed", "old", Level::All).expect("written");
    run(&cluster, "backup --to @/b", 0, "");
    run(&cluster, "del gone -w all", 0, "");
    cluster.put(1, "changed", "new", Level::All).expect("written");
    let copies = |cluster: &Cluster| cluster.explain(1, "gone").replicas.into_iter().map(|view| view.copy);
    cluster.await_that("the key is purged", || copies(&cluster).all(|copy| copy == CopyView::Absent));
    cluster.destroy(3);
    run(&cluster, "restore --from @/b --node n3", 0, "from the running nodes (n1, n2)");

    // Alone, it must not answer with what it has.
    for k in [1, 2] {
        assert_eq!(cluster.terminate(k), Some(0));
    }
    cluster.spawn(3);
    assert_eq!(cluster.counter(3, "partitions_behind"), Some(4_096));
    run(&cluster, "get gone -r one --coordinator n3 --no-retry", 4, "");

    // While it can't save its topology, it can't catch up either.
    let obstacle = cluster.data_dir(3).join("topology.tmp");
    cluster.await_that("no save is under way", || std::fs::create_dir(&obstacle).is_ok());
    cluster.spawn_together(&[1, 2]);
    cluster.await_peers_up(1, 2);
    run(&cluster, "backup --to @/later", 0, "n3: it may have older data");
    assert!(!dump(&cluster, "--from @/later").contains_key("gone"));
    std::fs::remove_dir(obstacle).expect("removed");
    start(&mut cluster);
    assert!(copies(&cluster).all(|copy| !matches!(copy, CopyView::Present { .. })));
    assert_eq!(cluster.get(3, "gone", Level::All).expect("answered"), None);
    assert_eq!(cluster.get(3, "changed", Level::One).expect("answered").as_deref(), Some("new"));
    cluster.assert_keys(3);
}

/// <https://github.com/scylladb/scylladb/issues/13041>
#[all_tests::only("long")]
#[test]
fn a_write_or_deletion_that_one_replica_had_is_on_all_and_a_skipped_node_starts_empty() {
    let spec = Spec { hinted_handoff: false, more: NO_COMPARISONS, ..three() };
    let mut cluster = Cluster::with_keys(&spec);
    cluster.put(1, "gone", "old", Level::All).expect("written");
    cluster.kill(2);
    cluster.kill(3);
    run(&cluster, "put only v -w one --coordinator n1", 0, "");
    run(&cluster, "del gone -w one --coordinator n1", 0, "");
    cluster.spawn(2);
    run(&cluster, "backup --to @/b --skip n3", 0, "");
    assert_eq!(dump(&cluster, "--from @/b")["gone"]["type"], "tombstone");
    cluster.start_all();
    cluster.put(3, "later", "v", Level::All).expect("written");
    cluster.kill_all();
    run(&cluster, "restore --from @/b --replace", 0, "skipped");
    cluster.start_all();
    cluster.await_members(&[1, 2, 3]);
    for k in 1..=3 {
        let get = |key| cluster.get(k, key, Level::One).expect("answered");
        assert_eq!([get("only"), get("gone"), get("later")], [Some("v".to_owned()), None, None]);
    }
}

#[all_tests::only("long")]
#[test]
fn a_restored_cluster_goes_on_without_a_machine_that_is_gone() {
    let mut cluster = Cluster::with_keys(&Spec::default());
    run(&cluster, "backup --to @/b", 0, "");
    wipe(&mut cluster);
    run(&cluster, "restore --from @/b --node n1,n2,n3", 0, "");
    cluster.spawn_together(&[1, 2, 3]);
    cluster.await_peers_up(1, 2);
    cluster.change("topology force --lost n4 --yes");
    cluster.await_members(&[1, 2, 3]);
    cluster.assert_keys(1);
}

#[all_tests::only("long")]
#[test]
fn a_backup_during_a_move_has_all_keys_and_the_restored_cluster_finishes_the_move() {
    let mut cluster = Cluster::with_keys(&Spec { nodes: 2, n: 1, ..Spec::default() });
    let k = cluster.add_node("--join @.1:7381");
    cluster.spawn(k);
    cluster.await_that("a backup has one topology", || {
        let ran = cluster.kvctl(&["backup", "--to", cluster.folder().join("b").to_str().expect("text")]);
        assert!(ran.code == 0 || ran.code == 4, "{ran:?}");
        ran.code == 0 && ran.stdout.contains("3 nodes")
    });
    wipe(&mut cluster);
    run(&cluster, "restore --from @/b", 2, "no data directory is configured for n3");
    run(&cluster, "restore --from @/b --node n1,n2", 0, "");
    run(&cluster, "restore --from @/b --node n3 --data-dir @/data/n3", 0, "");
    start(&mut cluster);
    cluster.assert_keys(k);
}

/// <https://github.com/etcd-io/etcd/issues/11618>, <https://github.com/etcd-io/website/issues/671>
#[test]
fn an_empty_mount_point_is_restored_and_its_owner_gets_the_files() {
    let mut cluster = Cluster::with_keys(&one());
    run(&cluster, "backup --to @/b", 0, "");
    wipe(&mut cluster);
    let dir = cluster.data_dir(1);
    std::fs::create_dir_all(dir.join("lost+found")).expect("created");
    // Only root can.
    let _ = chown(&dir, Some(4_242), Some(4_242));
    let before = dir.metadata().expect("there");
    run(&cluster, "restore --from @/b --dry-run", 0, "nothing written");
    assert_eq!(entries(&dir).len(), 1);
    run(&cluster, "restore --from @/b", 0, "");
    assert_eq!(dir.metadata().expect("there").ino(), before.ino());
    for path in
        [dir.join("lock"), dir.join("MANIFEST"), largest_run(&dir), entries(&dir.join("wal")).remove(0)]
    {
        assert_eq!(path.metadata().expect("there").uid(), before.uid(), "{}", path.display());
    }
    start(&mut cluster);
    cluster.assert_keys(1);
}

/// <https://github.com/coreos/etcd-operator/issues/1804>
#[test]
fn a_node_goes_back_to_its_own_snapshots_also_to_one_without_keys() {
    let mut cluster = Cluster::start(&one());
    run(&cluster, "snapshot create empty", 0, "");
    cluster.write_keys();
    run(&cluster, "snapshot create full", 0, "");
    for (name, code) in [("empty", 1), ("full", 0)] {
        cluster.kill(1);
        run(&cluster, &format!("restore --from @/data/n1/snapshots/{name} --replace"), 0, "");
        start(&mut cluster);
        run(&cluster, "get key-7", code, "");
    }
}

/// <https://github.com/Netflix/Priam/issues/274>
#[test]
fn a_damaged_backup_or_a_wrong_directory_changes_no_node() {
    let mut cluster = Cluster::with_keys(&three());
    run(&cluster, "backup --to @/b", 0, "");
    cluster.kill_all();
    let before = entries(&cluster.data_dir(1));
    run(&cluster, "restore --from @/b --node n2 --data-dir @/data/n1 --replace", 2, "belongs to node n1");
    run(&cluster, "restore --from @/b --node n2 --data-dir @/b --replace", 2, "is a backup");
    run(&cluster, "restore --from @/b --data-dir @/new", 2, "--data-dir is for one node");
    run(&cluster, "restore --from @/b --node n9", 2, "has no node n9");
    run(&cluster, "restore --from @/nowhere", 2, "has no complete backup");
    let (wal, other_disk) = (cluster.data_dir(2).join("wal"), cluster.folder().join("other-disk"));
    std::fs::rename(&wal, &other_disk).and_then(|()| symlink(&other_disk, &wal)).expect("linked");
    run(&cluster, "restore --from @/b --replace", 2, "wal is a symbolic link or a mount point");
    std::fs::remove_file(&wal).expect("removed");
    let file = largest_run(&cluster.folder().join("b/node-n3"));
    flip(&file);
    run(&cluster, "restore --from @/b --replace", 12, "is corrupt at byte");
    std::fs::File::options().write(true).open(&file).and_then(|file| file.set_len(20)).expect("cut");
    run(&cluster, "restore --from @/b --replace", 12, "no data was changed");
    std::fs::remove_file(&file).expect("removed");
    run(&cluster, "restore --from @/b --replace", 12, ".run is missing");
    assert_eq!(entries(&cluster.data_dir(1)), before);
}

/// <https://github.com/thelastpickle/cassandra-medusa/issues/547>
#[all_tests::only("long")]
#[test]
fn keys_go_into_a_cluster_of_another_name_and_size_only_when_told() {
    let source = Cluster::with_keys(&Spec::default());
    for line in [
        "keyspace create carts --conflict siblings",
        "keyspace create dropped",
        "put -k dropped old v",
        "keyspace drop dropped --yes",
        "put -k carts cart milk",
        "put -k carts cart eggs",
        "put expiring v --ttl 1h",
        "put gone v",
        "del gone",
        "backup --to @/b",
    ] {
        run(&source, line, 0, "");
    }
    let from = format!("restore --from {}/b", source.folder().display());
    let mut cluster = Cluster::prepare(&one());
    cluster.edit_config(|text| text.replace("\"test\"", "\"other\""));
    run(&cluster, &from, 2, "add --into other");
    cluster.start_all();
    cluster.await_members(&[1]);
    run(&cluster, &format!("{from} --into test"), 2, "the nodes are of cluster other");
    run(&cluster, &format!("{from} --into other --dry-run"), 0, "nothing written");
    run(&cluster, &format!("{from} --into other"), 0, "102 keys written into cluster other");
    run(&cluster, &format!("{from} --into other"), 2, "has keys");
    run(&cluster, &format!("{from} --into other --replace"), 0, "102 keys");
    cluster.assert_keys(1);
    run(&cluster, "get gone", 1, "");
    let cart = run(&cluster, "get -k carts cart", 6, "milk").stdout;
    assert_eq!((cart.matches("milk").count(), cart.matches("eggs").count()), (1, 1), "{cart}");
    run(&cluster, "snapshot create s", 0, "");
    let expiry = |cluster, what| dump(cluster, what)["expiring"]["expires_at"].clone();
    assert_eq!(expiry(&cluster, "s -k default"), expiry(&source, "--from @/b -k default"));
}

#[all_tests::only("long")]
#[test]
fn a_copy_on_other_addresses_stays_apart_from_the_cluster_that_still_runs() {
    let original = Cluster::with_keys(&three());
    run(&original, "backup --to @/b", 0, "");
    run(&original, "put later v -w all", 0, "");
    let epoch = || original.counter(1, "topology_epoch");
    let (before, mut copy) = (epoch(), Cluster::prepare(&three()));
    run(&copy, &format!("restore --from {}/b", original.folder().display()), 0, "");
    start(&mut copy);
    copy.assert_keys(1);
    run(&copy, "get later -r all", 1, "");
    run(&copy, "put trial v -w all", 0, "");
    run(&original, "get trial -r all", 1, "");
    assert_eq!(epoch(), before);
}
