//! Commands and nodes stay with the cluster that was meant, also if another one has its name or runs on the same machine.

use std::io::Write as _;
use std::process::{Command, Stdio};

use quorate_client::{Client, Options, Read};
use quorate_test_support::binary;
use quorate_test_support::cluster::{Cluster, Spec};
use quorate_types::Level;

use super::{dump, one, run, three};

/// Waits until `status` at node `k` is not healthy because of `text`.
fn await_reason(cluster: &Cluster, k: usize, text: &str) {
    cluster.await_that(text, || {
        let status = cluster.kvctl(&["--endpoints", &cluster.addr(k), "status", "--exit-code"]);
        status.code == 9 && status.stdout.contains(text)
    });
}

fn await_healthy(cluster: &Cluster) {
    cluster.await_that("the cluster is healthy", || cluster.kvctl(&["status", "--exit-code"]).code == 0);
}

/// Whether `client` finds `key`; `None` if the read fails.
fn finds(cluster: &Cluster, client: &Client, key: &str) -> Option<bool> {
    let reply = cluster.block_on(client.get(key.to_owned(), &Options::default())).ok()?;
    Some(matches!(reply.value, Read::Found(_)))
}

#[all_tests::only("long")]
#[test]
fn no_verb_leaves_the_shell_of_a_demo_for_the_cluster_of_its_environment() {
    let cluster = Cluster::with_keys(&one());
    run(&cluster, "snapshot create keep", 0, "");
    let mut demo = Command::new(binary("kvctl"));
    demo.args(["demo", "--nodes", "2", "--dir", "demo"]).current_dir(cluster.folder());
    demo.env("KV_CONFIG", cluster.config()).env("KV_ENDPOINTS", cluster.addr(1)).env("KV_USER", "admin");
    let mut demo =
        demo.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
    let lines = "topology wait\nput only v\nsnapshot delete keep\ninfo n2\nbackup --to b\nrestore --from b --into test --replace\n\
                 user add guest --read default\ncert init\n";
    demo.stdin.take().expect("piped").write_all(lines.as_bytes()).expect("written");
    let output = demo.wait_with_output().expect("it ends");
    let said = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
    for text in ["no snapshot keep", "no damage", "the nodes are of cluster demo, not test"] {
        assert!(said.contains(text), "{text}: {said}");
    }
    run(&cluster, "snapshot list", 0, "keep");
    assert_eq!(dump(&cluster, "--from @/b").keys().collect::<Vec<_>>(), ["only"]);
    let exist =
        ["demo/users.toml", "demo/certs", "users.toml", "certs"].map(|name| cluster.file(name).exists());
    assert_eq!(exist, [true, true, false, false], "{said}");
}

/// <https://github.com/k8ssandra/k8ssandra/issues/631>
#[all_tests::only("long")]
#[test]
fn a_node_that_joined_after_the_backup_is_refused_by_name_until_it_is_emptied() {
    let mut cluster = Cluster::with_keys(&Spec { nodes: 2, n: 2, ..Spec::default() });
    run(&cluster, "backup --to @/b", 0, "");
    let late = cluster.add_node("--join @.1:7381");
    cluster.spawn(late);
    cluster.await_members(&[1, 2, late]);
    run(&cluster, "truncate default --yes -w all", 0, "");
    // One machine after the other, while the late node keeps running.
    for k in [1, 2] {
        cluster.kill(k);
        run(&cluster, &format!("restore --from @/b --node n{k} --replace"), 0, "");
    }
    cluster.spawn(1);
    cluster.await_log(late, "n1 has a restored or new disk");
    cluster.spawn(2);
    cluster.await_members(&[1, 2]);
    cluster.put(1, "order", "paid", Level::All).expect("written");
    await_reason(&cluster, 1, "n1 is of another lineage than n3");
    cluster.assert_keys(1);

    cluster.destroy(late);
    cluster.spawn(late);
    cluster.await_members(&[1, 2, late]);
    await_healthy(&cluster);
    cluster.assert_keys(late);
    run(&cluster, "get order -r all", 0, "paid");
}

/// <https://github.com/seaweedfs/seaweedfs/issues/10883>
#[all_tests::only("long")]
#[test]
fn clients_do_not_follow_a_founder_that_lost_its_disk_and_founded_another_cluster() {
    let mut cluster = Cluster::with_keys(&three());
    let client = cluster.client_of(&[1, 2, 3]).expect("they answer");
    cluster.kill_all();
    std::fs::remove_dir_all(cluster.data_dir(1)).expect("removed");
    cluster.launch(1).has_no_file = true;
    cluster.set_variable(1, "KV__CLUSTER__NAME", "test");
    cluster.set_flags(1, "--bootstrap");
    cluster.spawn(1);
    cluster.await_members(&[1]);
    assert_eq!(finds(&cluster, &client, "key-1"), None);

    cluster.spawn_together(&[2, 3]);
    await_reason(&cluster, 2, "n2 is of another lineage than n1");
    await_reason(&cluster, 1, "n1 is of another lineage than n2, n3");
    for client in [client, cluster.client_of(&[2]).expect("it answers")] {
        cluster.await_that("a read is answered", || finds(&cluster, &client, "key-0").is_some());
        assert!((0..100).all(|i| finds(&cluster, &client, &format!("key-{i}")) == Some(true)));
    }
    run(&cluster, &format!("--endpoints {} info n1", cluster.addr(2)), 4, "n1 is of another lineage");

    cluster.destroy(1);
    cluster.set_flags(1, "--join @.2:7381");
    cluster.spawn(1);
    cluster.await_members(&[1, 2, 3]);
    await_healthy(&cluster);
    cluster.assert_keys(1);
}

/// <https://github.com/etcd-io/etcd/issues/14303>, <https://github.com/openshift/enhancements/pull/226>
#[test]
fn each_restore_of_one_backup_begins_another_lineage_and_a_running_client_follows() {
    let mut cluster = Cluster::with_keys(&one());
    run(&cluster, "backup --to @/b", 0, "");
    let client = cluster.client_of(&[1]).expect("it answers");
    let mut lineages = vec![client.lineage()];
    for _ in 0..2 {
        cluster.put(1, "later", "v", Level::All).expect("written");
        cluster.kill(1);
        run(&cluster, "restore --from @/b --replace", 0, "they begin a new lineage");
        cluster.spawn(1);
        cluster.await_members(&[1]);
        cluster.await_that("the client has reconnected", || finds(&cluster, &client, "key-1") == Some(true));
        assert_eq!(finds(&cluster, &client, "later"), Some(false));
        let lineage = cluster.client_of(&[1]).expect("it answers").lineage();
        assert!(lineage.is_some() && !lineages.contains(&lineage), "{lineage:?} after {lineages:?}");
        lineages.push(lineage);
    }
    run(&cluster, "backup --to @/b", 0, "");
}

#[all_tests::only("long")]
#[test]
fn both_sides_say_which_one_went_back_to_older_disks_and_each_can_be_backed_up() {
    let mut cluster = Cluster::with_keys(&three());
    run(&cluster, "keyspace create jobs --serial", 0, "");
    cluster.await_members(&[1, 2, 3]);
    cluster.kill_all();
    let (disk, copy) = (cluster.data_dir(1), cluster.file("copy"));
    assert!(Command::new("cp").arg("-a").args([&disk, &copy]).status().expect("it starts").success());
    cluster.spawn_together(&[1, 2]);
    cluster.await_that("a later write", || cluster.put(1, "order", "paid", Level::Quorum).is_ok());
    let saved = || std::fs::metadata(cluster.data_dir(2).join("topology")).and_then(|it| it.modified()).ok();
    // The second save has a mark that n1 has reported after that write.
    for _ in 0..2 {
        let before = saved();
        cluster.await_that("n2 saves its marks", || {
            cluster.put(1, "more", "v", Level::Quorum).is_ok() && saved() != before
        });
    }
    cluster.kill_all();
    std::fs::remove_dir_all(&disk).and_then(|()| std::fs::rename(copy, &disk)).expect("replaced");
    cluster.spawn_together(&[1, 3]);
    cluster.await_that("a write on the older disks", || {
        cluster.kvctl(&["put", "-k", "jobs", "k", "v"]).code == 0
    });
    cluster.spawn(2);
    await_reason(&cluster, 1, "(it has writes that the others have lost)");
    for (k, others) in [(1, "--skip n2"), (2, "--skip n1 --skip n3")] {
        await_reason(
            &cluster,
            k,
            "went back to older disks, and lacks acknowledged writes that are only on n2",
        );
        run(
            &cluster,
            &format!("--endpoints {} backup --to @/b{k} --no-pause {others}", cluster.addr(k)),
            0,
            "",
        );
        // The backup of n2 is that of a minority, so its dump is not known to be whole.
        let dumped = run(&cluster, &format!("snapshot dump --from @/b{k}"), if k == 2 { 8 } else { 0 }, "");
        assert_eq!(dumped.stdout.contains(r#""key":{"utf8":"order"}"#), k == 2);
    }
}

/// <https://github.com/cockroachdb/cockroach/issues/93056>
#[test]
fn a_restored_copy_continues_the_backups_only_while_the_original_makes_none() {
    const OTHER_COPY: &str = "backups of another copy of cluster test";
    let (mut original, mut copy) = (Cluster::start(&one()), Cluster::prepare(&one()));
    let place = original.file("b").display().to_string();
    let back_up = |cluster: &Cluster, code, text| {
        drop(run(cluster, &format!("backup --to {place} --keep 9"), code, text));
    };
    original.await_members(&[1]);
    back_up(&original, 0, "");
    run(&copy, &format!("restore --from {place}"), 0, "restored");
    copy.start_all();
    await_healthy(&copy);
    back_up(&copy, 0, "");
    back_up(&original, 0, "");
    back_up(&copy, 2, OTHER_COPY);
    run(&copy, "backup --to @/own", 0, "");

    // The original is given up, and comes back later.
    original.kill_all();
    run(&copy, &format!("backup --to {place} --take-over"), 0, "");
    original.start_all();
    back_up(&copy, 0, "");
    back_up(&original, 2, OTHER_COPY);
    run(&copy, &format!("backup list --from {place}"), 0, "5 backups");
}

#[test]
fn a_restore_on_an_installed_machine_uses_the_node_and_the_directory_of_its_service() {
    let cluster = Cluster::start(&Spec { nodes: 2, n: 2, ..Spec::default() });
    cluster.await_members(&[1, 2]);
    run(&cluster, "backup --to @/b", 0, "");
    for dir in ["etc/quorate", "etc/default"] {
        std::fs::create_dir_all(cluster.file(dir)).expect("created");
    }
    cluster.write("etc/quorate/cluster.toml", &cluster.text("cluster.toml"));
    cluster.write(
        "etc/default/quorate",
        &format!("KV_NODE=n2\nKV__NODE__N2__DATA_DIR={}\n", cluster.file("srv").display()),
    );
    let mut kvctl = Command::new(binary("kvctl"));
    kvctl
        .args(["restore", "--from", "b", "--config", "etc/quorate/cluster.toml"])
        .current_dir(cluster.folder());
    let output = kvctl.env_clear().output().expect("it starts");
    assert!(String::from_utf8_lossy(&output.stdout).contains("cluster test, 1 node"), "{output:?}");
    assert!(cluster.file("srv/identity").exists());
}
