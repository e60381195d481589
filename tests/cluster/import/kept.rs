//! Keys that are written again stay: they get no default time to live if they were permanent, and they cause no eviction.

use std::io::Write as _;
use std::ops::Range;
use std::process::{Command, Stdio};

use quorate_client::Options;
use quorate_test_support::cluster::{Cluster, Spec};

fn start(keyspace: &'static str) -> Cluster {
    Cluster::start(&Spec { nodes: 1, n: 1, shards: 1, keyspace, ..Spec::default() })
}

#[track_caller]
fn run(cluster: &Cluster, line: &str, code: i32, text: &str) {
    let words: Vec<_> = line.split_whitespace().chain(["--timeout", "1m"]).collect();
    let ran = cluster.attempt(&words.join(" "));
    assert!(ran.code == code && (ran.stdout.contains(text) || ran.stderr.contains(text)), "{line}: {ran:?}");
}

/// The hours that a key has left, rounded; `None` if it is permanent.
fn hours(cluster: &Cluster, key: &str) -> Option<u64> {
    let ttl_ms = cluster.run(&format!("ttl {key} -o json --timeout 1m")).json()["ttl_ms"].as_u64();
    ttl_ms.map(|ms| (ms + 1_800_000) / 3_600_000)
}

/// Writes a table whose rows take 1,000 bytes each, and returns it.
fn table(cluster: &Cluster, name: &str, keys: Range<u32>) -> String {
    let rows: Vec<_> = keys.map(|key| format!("{key:04},{}\n", "x".repeat(996))).collect();
    let text = format!("key,value\n{}", rows.concat());
    std::fs::write(cluster.file(name), &text).expect("it is written");
    text
}

fn keys(cluster: &Cluster) -> usize {
    cluster.run("export - --timeout 1m").stdout.lines().count()
}

#[test]
fn only_records_that_say_nothing_of_their_expiry_get_the_default() {
    let cluster = start("default_ttl = \"1h\"");
    let (named, never, default) = ("--key id --expires-in ttl", None, Some(1));
    let sources = [
        ("{\"key\":\"k\",\"value\":\"v\"}", "", never),
        ("key,value,expires_at,encoding\nk,v,,utf8", "", never),
        ("SET k v\r\n", "--format aof", never),
        ("id,ttl\nk,0", named, never),
        ("id,ttl\nk,-1", named, never),
        ("{\"id\":\"k\",\"ttl\":-1}", named, never),
        ("{\"Items\":[{\"id\":{\"S\":\"k\"}}]}", named, never),
        ("id,ttl\nk,", named, default),
        ("{\"id\":\"k\",\"ttl\":null}", named, default),
        ("key,value\nk,v", "", default),
        ("{\"k\":\"v\"}", "--format object", default),
    ];
    for (number, (source, flags, expected)) in sources.into_iter().enumerate() {
        std::fs::write(cluster.file("source"), source).unwrap();
        for (name, more, expected) in
            [("a", "", expected), ("b", "--if-absent", expected), ("c", "--ttl 5h", Some(5))]
        {
            run(
                &cluster,
                &format!("import @source --prefix {name}{number} {flags} {more}"),
                0,
                "1 record imported",
            );
            assert_eq!(hours(&cluster, &format!("{name}{number}k")), expected, "{source} {more}");
        }
    }
}

#[test]
fn resolving_keeps_a_permanent_key_unless_it_names_an_expiry() {
    let cluster = start("conflict = \"siblings\"\ndefault_ttl = \"1h\"");
    let put = |key: &str, ttls: [&str; 2]| {
        for ttl in ttls {
            run(&cluster, &format!("put {key} v --ttl {ttl}"), 0, "");
        }
    };
    for (key, ttls, how, expected) in [
        ("a", ["3h", "never"], "--newest", None),
        ("b", ["never", "3h"], "--newest", Some(3)),
        ("c", ["never", "never"], "--newest --ttl 5h", Some(5)),
        ("d", ["never", "3h"], "merged", None),
        ("e", ["3h", "3h"], "merged", Some(1)),
        ("f", ["3h", "3h"], "merged --ttl never", None),
    ] {
        put(key, ttls);
        run(&cluster, &format!("resolve {key} {how}"), 0, "replaced 2 siblings");
        assert_eq!(hours(&cluster, key), expected, "{ttls:?} {how}");
    }
    put("g", ["never", "3h"]);
    let client = cluster.client_of(&[1]).unwrap();
    cluster.block_on(client.resolve("g", |values| values.concat().into(), &Options::default())).unwrap();
    assert_eq!(hours(&cluster, "g"), None);
}

fn imports_stay_within_90_000_bytes(keyspace: &'static str) {
    let cluster = Cluster::start(&Spec { nodes: 3, shards: 1, keyspace, ..Spec::default() });
    cluster.await_members(&[1, 2, 3]);
    table(&cluster, "first.csv", 0..60);
    let second = table(&cluster, "second.csv", 50..91);
    // The second time, each key replaces itself.
    for _ in 0..2 {
        run(&cluster, "import @first.csv", 0, "60 records imported");
    }
    for flags in ["--dry-run", "", "--if-absent"] {
        run(&cluster, &format!("import @second.csv {flags}"), 4, "nothing was written");
    }
    assert_eq!(keys(&cluster), 60);
    let piped = cluster.kvctl_in(&["import", "-", "--timeout", "1m"], second.as_bytes());
    assert!(String::from_utf8_lossy(&piped.stderr).contains("stays: 40 records imported"), "{piped:?}");
    assert_eq!((piped.status.code(), keys(&cluster)), (Some(4), 90));
}

#[test]
fn an_import_ends_before_a_serial_keyspace_evicts() {
    imports_stay_within_90_000_bytes("serial = true\nbytes_max = \"100900B\"\nevict = \"all\"");
}

#[test]
fn an_import_ends_before_a_cache_evicts() {
    imports_stay_within_90_000_bytes("cache_bytes_max = \"90900B\"");
}

#[test]
fn permanent_keys_may_fill_a_keyspace_that_evicts_only_expiring_ones() {
    let cluster = start("serial = true\nkeys_max = 100\nevict = \"expiring\"");
    table(&cluster, "jobs.csv", 0..95);
    run(&cluster, "import @jobs.csv --ttl 1h", 4, "evicts above 90 keys");
    run(&cluster, "import @jobs.csv", 0, "95 records imported");
}

#[test]
fn an_undelete_that_would_evict_newer_keys_writes_nothing() {
    let cluster = start("serial = true\nkeys_max = 100\nevict = \"all\"");
    table(&cluster, "old.csv", 0..50);
    table(&cluster, "new.csv", 40..95);
    run(&cluster, "import @old.csv", 0, "");
    run(&cluster, "truncate default --yes", 0, "");
    run(&cluster, "import @new.csv", 0, "");
    for flags in ["--dry-run", "", "--replace", "--partial"] {
        run(&cluster, &format!("undelete default {flags}"), 4, "would grow to 95 keys");
    }
    assert_eq!(keys(&cluster), 55);
    run(&cluster, "del 0090 0091 0092 0093 0094", 0, "");
    cluster.await_that("it fits", || cluster.attempt("undelete default --dry-run").code == 0);
    run(&cluster, "undelete default", 0, "40 keys written");
    assert_eq!(keys(&cluster), 90);
}

#[test]
fn an_import_reports_evictions_that_other_writes_cause_meanwhile() {
    let cluster = start("serial = true\nkeys_max = 1000\nevict = \"all\"");
    let mut import = Command::new(quorate_test_support::binary("kvctl"));
    import.args(["import", "-", "--endpoints", &cluster.addr(1)]).current_dir(cluster.folder());
    let mut import =
        import.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    import.stdin.as_mut().unwrap().write_all(table(&cluster, "rows.csv", 0..600).as_bytes()).unwrap();
    cluster.await_that("it has begun", || cluster.attempt("get 0000").code == 0);
    run(&cluster, "keyspace alter default --keys-max 100 --wait", 0, "");
    let ended = import.wait_with_output().unwrap();
    assert!(String::from_utf8_lossy(&ended.stderr).contains("has evicted keys meanwhile"), "{ended:?}");
    assert_eq!(ended.status.code(), Some(8));
}
