//! Backups and restores of which a part is damaged, lost or refused.

use std::path::Path;

use quorate_test_support::cluster::{Cluster, Spec};
use quorate_types::Level;

use super::{dump, entries, flip, one, run, three};

/// Values that compression leaves as they are.
pub const MARKED: [&str; 2] = ["the-quick_brown+fox=jumps", "OVER.A,LAZY;DOG:9876543210"];

/// Changes a bit of `value` in the runs of `dir`.
pub fn damage(dir: &Path, value: &str) {
    let damage_one = |path| {
        let mut contents = std::fs::read(&path).expect("a file");
        let at = contents.windows(value.len()).position(|window| window == value.as_bytes())?;
        contents[at] ^= 1;
        std::fs::write(path, contents).ok()
    };
    assert!(entries(&dir.join("runs")).into_iter().filter_map(damage_one).count() > 0, "no run has {value}");
}

/// A cluster with 102 keys and its backup in `b`, and the command that writes that into a cluster.
fn backed_up(spec: &Spec) -> (Cluster, String) {
    let cluster = Cluster::with_keys(spec);
    for (key, value) in ["first", "second"].into_iter().zip(MARKED) {
        cluster.put(1, key, value, Level::All).expect("written");
    }
    run(&cluster, "backup --to @/b", 0, "");
    let restore = format!("restore --from {} --into test", cluster.file("b").display());
    (cluster, restore)
}

/// <https://github.com/scylladb/scylla-manager/issues/4093>
#[all_tests::only("long")]
#[test]
fn a_restore_into_a_cluster_takes_each_partition_from_the_copies_that_are_intact() {
    let (source, restore) = backed_up(&three());
    damage(&source.file("b/node-n1"), MARKED[0]);
    damage(&source.file("b/node-n2"), MARKED[1]);
    flip(&source.file("b/node-n3/1/MANIFEST"));
    let target = Cluster::start(&one());
    let restored = run(&target, &restore, 0, "102 keys written");
    assert_eq!(restored.stderr.matches("the intact copies are used").count(), 3, "{restored:?}");
    target.assert_keys(1);
    run(&target, "get first", 0, MARKED[0]);
    run(&target, "get second", 0, MARKED[1]);
    assert_eq!(dump(&source, "--from @/b").len(), 102);

    damage(&source.file("b/node-n2"), MARKED[0]);
    run(&target, "truncate default --yes", 0, "");
    let partition = source.explain(1, "first").partition;
    let missing = format!("all copies of 1 partition of keyspace default are damaged: {partition}");
    run(&source, "snapshot dump --from @/b", 12, &missing);
    run(&target, &format!("{restore} --dry-run"), 12, &missing);
    run(&target, &restore, 12, &missing);
    run(&target, "get second", 10, "");
    run(&target, &format!("{restore} --partial"), 8, &missing);
    run(&target, "get second", 0, MARKED[1]);
}

#[test]
fn a_dry_run_names_all_that_the_restore_would_stop_at() {
    let (source, restore) = backed_up(&one());
    run(&source, "keyspace create more --n 1", 0, "");
    run(&source, "backup --to @/b", 0, "");
    run(&source, "restore --from @/b --dry-run --data-dir @/cluster.toml/dir", 11, "no data was changed");
    let listed = run(&source, "restore --from @/b --dry-run", 0, "not now: a node is running");
    assert!(listed.stdout.contains("has data"), "{listed:?}");

    let more = "[limits]\nvalue_bytes_max = \"25B\"\n[auth]\nusers_file = \"users.toml\"\n";
    let mut target = Cluster::prepare(&Spec { more, ..one() });
    target.add_user("admin --read * --write * --operate");
    target.add_user("reader --read * --observe");
    target.spawn(1);
    let by = |user: &str, line: &str| format!("{line} --user {user} --secret-file @/{user}.secret");
    run(&target, &by("admin", "put own v"), 0, "");
    let too_large = "would refuse 1 key: default/second (26 bytes, value_bytes_max is 25)";
    let dry = run(&target, &by("reader", &format!("{restore} --dry-run")), 2, too_large).stderr;
    for text in ["keyspace default has keys", "write in keyspace default", "operate"] {
        assert!(dry.contains(text), "{text}: {dry}");
    }
    run(&target, &by("admin", &format!("{restore} --replace")), 2, too_large);
    run(&target, &by("admin", "snapshot create s"), 0, "");
    assert_eq!(dump(&target, &by("admin", "s")).keys().collect::<Vec<_>>(), ["own"]);
    run(&target, &by("admin", &format!("{restore} --replace --partial")), 8, "101 keys written");
}

#[all_tests::only("long")]
#[test]
fn a_dry_run_finds_that_keys_do_not_fit_into_memory_or_siblings_into_a_record() {
    let source = Cluster::start(&one());
    for i in 0..1_000 {
        source.put(1, &format!("{i:032000}"), "v", Level::One).expect("written");
    }
    run(&source, "keyspace create carts --n 1 --conflict siblings", 0, "");
    for item in ["a", "b"] {
        run(&source, &format!("put -k carts cart {}", item.repeat(125_000)), 0, "");
    }
    run(&source, "backup --to @/b", 0, "");
    let more = "[limits]\nmemory_bytes_max = \"32MiB\"\nvalue_bytes_max = \"128KiB\"\n";
    let target = Cluster::start(&Spec { more, wal: "segment_bytes = \"1MiB\"\n", ..one() });
    target.await_that("it has measured its memory", || target.counter(1, "keys_memory_free_bytes").is_some());
    let dry_run = format!("restore --from {} --into test --dry-run", source.file("b").display());
    run(&target, &format!("{dry_run} -k default"), 4, "the keys need about 30.6 MiB of memory");
    run(&target, &format!("{dry_run} -k carts"), 2, "carts/cart (250,000 bytes, sibling_bytes_max is ");
}

/// <https://github.com/basho/riak_kv/issues/1766>
#[all_tests::only("long")]
#[test]
fn a_backup_of_a_node_with_a_lost_value_has_the_rest_and_keeps_the_backup_that_has_it() {
    let (mut cluster, restore) = backed_up(&one());
    cluster.kill(1);
    damage(&cluster.data_dir(1), MARKED[0]);
    cluster.spawn(1);
    // Nothing has read the value, so it is the backup that finds the damage.
    let lacks = "the backup lacks 1 value that the nodes had lost: default/first";
    run(&cluster, "backup --to @/new", 8, lacks);
    run(&cluster, "backup --to @/b", 8, "is kept in");
    assert!(!run(&cluster, "backup --to @/b", 8, lacks).stderr.contains("is kept in"));
    assert_eq!(dump(&cluster, "--from @/b/before-loss-1")["first"]["value"]["utf8"], MARKED[0]);

    let target = Cluster::start(&one());
    run(&target, &restore, 8, lacks);
    target.assert_keys(1);
    cluster.kill(1);
    run(&cluster, "restore --from @/b --replace", 0, "");
    cluster.spawn(1);
    cluster.await_members(&[1]);
    cluster.assert_keys(1);
    cluster.put(1, "first", MARKED[0], Level::All).expect("written");
    run(&cluster, "backup --to @/b", 0, "");
}
