//! The verbs of `setup` that need a cluster, whose folder is the operator's directory here. `tests/kvctl/setup.rs` has the others.

use std::fs;

use quorate_test_support::cluster::Cluster;

use super::REDIS;
use super::shared_users::{as_admin, log_in, prepare, run, start_all};

/// The exit code and the standard error of installing the bundle of `words` below `machine`.
fn install(cluster: &Cluster, words: &str, machine: &str) -> (Option<i32>, String) {
    let (bundle, root) = (cluster.run(&format!("setup bundle @ {words}")).stdout, cluster.file(machine));
    let output =
        cluster.kvctl_in(&["setup", "install", "--root", root.to_str().expect("text")], bundle.as_bytes());
    (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
}

/// A cluster that backs up to `backup`, after an `edit` of its configuration.
fn start_with_backups(edit: impl FnOnce(String) -> String) -> Cluster {
    let mut cluster = prepare();
    cluster.edit_config(|text| edit(text.replace("shards = 2", "shards = 1")));
    cluster.add_user("backup --read * --operate --file @users.toml");
    // `setup` refuses a path that begins with /tmp.
    cluster.write("backup.env", &format!("BACKUP_TO=/usr/..{}\n", cluster.file("backup").display()));
    cluster.run("setup bundle @ n1");
    start_all(&mut cluster);
    cluster
}

/// scylladb/scylla-manager#3869, k3s-io/k3s#3435
#[all_tests::only("long")]
#[test]
fn after_the_loss_of_all_machines_a_secret_that_was_revoked_since_the_backup_stays_revoked() {
    let mut cluster = start_with_backups(|text| text);
    assert!(as_admin(&cluster, "setup remove @ n1").stderr.contains("2 nodes would be left"));
    assert!(
        as_admin(&cluster, "setup add @ n4=127.0.0.1 --zone a").stderr.contains("the members have no zones")
    );
    for line in ["user add gone", "put kept 1", "backup --to @backup", "user remove gone"] {
        run(&cluster, line);
    }
    run(&cluster, "user rotate shop --write-secret @new.secret");
    run(&cluster, "user rotate shop --finish");
    assert!(cluster.attempt("setup bundle @ n1").stderr.contains("shop.secret is not a secret of shop"));
    let leaked = cluster.secret("shop");
    fs::rename(cluster.file("new.secret"), cluster.file("shop.secret")).expect("moved");

    (1..=3).for_each(|k| cluster.destroy(k));
    let (code, said) = install(&cluster, "n1 --restore 2", "m1");
    assert!(
        code == Some(11)
            && said.contains("has no backup 2")
            && !cluster.file("m1/etc/quorate/cluster.toml").exists(),
        "{said}"
    );
    for k in 1..=3 {
        let restore = || install(&cluster, &format!("n{k} --restore 1"), &format!("m{k}"));
        let (code, said) = restore();
        assert!(code == Some(0) && said.lines().count() == 1 && said.contains("the user gone"), "{said}");
        let (code, said) = restore();
        assert!(code == Some(2) && said.contains("already"), "{said}");
        fs::rename(cluster.file(&format!("m{k}/etc/quorate/data/n{k}")), cluster.data_dir(k)).expect("moved");
    }
    start_all(&mut cluster);
    assert_eq!(run(&cluster, "get kept -o raw").stdout.trim(), "1");
    assert!((1..=3).all(|k| log_in(&cluster, k, REDIS, "shop").is_some()));
    cluster.write("shop.secret", &leaked);
    assert!((1..=3).all(|k| log_in(&cluster, k, REDIS, "shop").is_none()));
}

/// k3s-io/k3s#2337
#[all_tests::only("long")]
#[test]
fn a_restore_is_refused_beside_a_node_that_would_undo_it_but_not_beside_restored_ones() {
    let mut cluster = start_with_backups(|text| text);
    for line in ["put key good", "backup --to @backup", "put key bad"] {
        run(&cluster, line);
    }
    cluster.destroy(1);
    let (code, said) = install(&cluster, "n1 --restore 1", "m1");
    assert!(code == Some(2) && said.contains("would be undone") && said.contains("(n2, n3)"), "{said}");
    assert!(!cluster.file("m1/etc/quorate/data").exists());
    let ran = as_admin(&cluster, "status --wait 2s");
    assert!(ran.code == 9 && ran.stdout.contains("n1"), "{ran:?}");
    cluster.write("bundle", &cluster.run("setup bundle @ n1 --restore 1").stdout);
    assert!(cluster.run("setup install @bundle --root @alone --one-node").stderr.contains("later writes"));

    // k3s-io/k3s#5693: a node that hangs still has its data, and one that answers is not gone.
    let with_gone = |cluster: &Cluster, names: &str| {
        cluster.attempt(&format!("setup install @bundle --root @late --gone {names}"))
    };
    assert!(with_gone(&cluster, "n2,n3").stderr.contains("would be undone"));
    assert!(with_gone(&cluster, "n9").stderr.contains("n9 is no other node"));
    cluster.destroy(2);
    cluster.signal(3, "STOP");
    std::thread::scope(|scope| {
        let allowed = scope.spawn(|| with_gone(&cluster, "n3"));
        let (code, said) = install(&cluster, "n1 --restore 1", "m1");
        assert!(
            code == Some(2) && said.contains("no answer from n3,") && said.contains("--gone n3"),
            "{said}"
        );
        assert_eq!(allowed.join().expect("it ends").code, 0);
    });
    assert!(
        !cluster.file("m1/etc/quorate/data").exists() && cluster.file("late/etc/quorate/data/n1").exists()
    );

    cluster.destroy(3);
    for k in 1..=3 {
        assert_eq!(install(&cluster, &format!("n{k} --restore 1"), &format!("m{k}")).0, Some(0));
        fs::rename(cluster.file(&format!("m{k}/etc/quorate/data/n{k}")), cluster.data_dir(k)).expect("moved");
        cluster.spawn(k);
    }
    assert!(!run(&cluster, "status --wait 5m").stdout.contains("drill"));
    assert_eq!(run(&cluster, "get key -o raw").stdout.trim(), "good");
    cluster.run("setup copy @ @drill n1=a n2=b n3=c");
    let mark = cluster.text("drill/cluster.toml").lines().next().expect("a line").to_owned();
    cluster.edit_config(|text| format!("{mark}\n{text}"));
    assert!(run(&cluster, "status").stdout.contains("a copy for a drill"));
}

/// scylladb/scylla-manager#3664
#[all_tests::only("long")]
#[test]
fn the_removal_of_the_first_machine_passes_the_nightly_backup_on_and_can_be_repeated() {
    let cluster = start_with_backups(|text| {
        let with_zones = text.replace("[[node]]\n", "[[node]]\nzone = \"a\"\n");
        with_zones.replace("n = 3", "n = 2").replace("serial = true", "n = 2")
    });
    let listed = cluster.text("cluster.toml");
    assert!(as_admin(&cluster, "setup add @ n4=127.0.0.1").stderr.contains("--zone ZONE"));
    assert!(run(&cluster, "topology remove n1 --dry-run").stderr.contains("also run `kvctl setup remove`"));
    assert_eq!(cluster.text("cluster.toml"), listed);
    for _ in 0..2 {
        cluster.write("cluster.toml", &listed);
        assert!(cluster.run("setup remove @ n1").stderr.contains("n2 takes it over"));
    }
    assert!(run(&cluster, "topology").stdout.contains("2 members"));
    assert!(
        !cluster.text("cluster.toml").contains(&cluster.addr(1)) && !cluster.file("certs/n1.key").exists()
    );
    assert_eq!(install(&cluster, "n2", "m2"), (Some(0), String::new()));
    assert!(cluster.file("m2/etc/default/quorate-backup").exists());
    // Netcracker/KubeMarine#530
    cluster.run("cert renew --host kv.example.com");
    cluster.run("cert renew n2 --host n2.example.com");
    run(&cluster, "setup add @ n4=127.0.0.1 --zone b");
    let shown = cluster.run("cert show").stdout;
    assert_eq!(
        ["kv.example.com", "n2.example.com"].map(|host| shown.matches(host).count()),
        [3, 1],
        "{shown}"
    );
    assert!(cluster.text("cluster.toml").contains("zone = \"b\""));
}
