//! Serial keyspaces that evict, default times to live, and the figures of `INFO`, on real processes.

use quorate_client::Options;
use quorate_test_support::cluster::{Cluster, Spec};
use quorate_test_support::connection::Connection;
use quorate_test_support::http::request;
use quorate_types::{Level, Timestamp, Version};

use crate::hot_keys::{HTTP, REDIS, start};
use crate::transcript::replay_on;

pub(super) fn with_redis(nodes: usize, keyspace: &'static str) -> (Cluster, impl FnMut(&str) -> String) {
    let more = "[limits]\nserial_page_bytes = \"64B\"\nrequest_deadline = \"30s\"\n";
    let cluster = start(&Spec { nodes, n: nodes, shards: 1, keyspace, more, ..Spec::default() });
    cluster.await_members(&(1..=nodes).collect::<Vec<_>>());
    let mut connection = Connection::to(&cluster.at(REDIS), None);
    (cluster, move |command: &str| connection.redis(command).expect("a reply"))
}

pub(super) fn number(reply: &str) -> i64 {
    reply.trim_start_matches(':').parse().unwrap_or_else(|_| panic!("{reply} is no number"))
}

fn field(info: &str, name: &str) -> String {
    let value = info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap_or_else(|| panic!("no {name} in {info}")).to_owned()
}

#[test]
fn only_keys_with_an_expiry_are_evicted_and_writes_are_refused_when_none_is_left() {
    let (cluster, mut redis) = with_redis(1, "serial = true\nkeys_max = 10\nevict = \"expiring\"");
    let mut events = Connection::to(&cluster.at(REDIS), None);
    assert_eq!(redis("CONFIG SET notify-keyspace-events Ee maxmemory-policy VOLATILE-LRM"), "+OK");
    events.redis("SUBSCRIBE __keyevent@0__:evicted").unwrap();
    assert_eq!(redis(&format!("RPUSH jobs{}", " job".repeat(200))), ":200");
    for page in 0..20 {
        assert_eq!(redis(&format!("SET page{page} text EX 1000")), "+OK");
        assert!(number(&redis("EVAL \"return #redis.call('KEYS', '*')\" 0")) <= 11);
    }
    assert_eq!(["LLEN jobs", "EXISTS page0", "EXISTS page19"].map(&mut redis), [":200", ":0", ":1"]);
    while events.line().unwrap() != "page0" {}
    assert!(!cluster.run("status").stdout.contains("its quota"));

    let refused = (0..20).map(|job| redis(&format!("SET job{job} text"))).find(|reply| reply != "+OK");
    assert!(refused.as_ref().is_some_and(|it| it.starts_with("-OOM the quota keys_max")), "{refused:?}");
    assert_eq!(["LPOP jobs", "EXISTS job0 job8", "EXISTS page19"].map(&mut redis), ["job", ":2", ":0"]);
    assert_eq!(field(&redis("INFO"), "evicted_keys"), "20");
    cluster.await_that("the status warns", || cluster.attempt("status").stdout.contains("at its quota"));
    // An expiry is all that a key needs to make room.
    assert_eq!(["EXPIRE job0 1000", "EXPIRE job1 1000", "EXPIRE job2 1000"].map(&mut redis), [":1"; 3]);
    assert_eq!([redis("SET last text"), redis("EXISTS job0")], ["+OK", ":0"]);
}

#[all_tests::only("long")]
#[test]
fn with_a_node_dead_large_collections_are_evicted_whole_and_their_pages_are_freed() {
    let (mut cluster, mut redis) = with_redis(3, "serial = true\nbytes_max = \"64KiB\"\nevict = \"all\"");
    cluster.kill(3);
    for list in 0..40 {
        assert_eq!(redis(&format!("RPUSH list{list}{}", " 0123456789".repeat(500))), ":500");
    }
    let lengths: Vec<_> = (0..40).map(|list| number(&redis(&format!("LLEN list{list}")))).collect();
    assert!(
        lengths.iter().all(|it| [0, 500].contains(it)) && (lengths[0], lengths[39]) == (0, 500),
        "{lengths:?}"
    );
    let used = || cluster.attempt("status -o json").json()["keyspaces"][0]["quotas"][0]["used"].as_u64();
    cluster
        .await_that("it is within its quota", || used().is_some_and(|bytes| (1..=64 << 10).contains(&bytes)));
    let info = redis("INFO");
    assert_eq!([field(&info, "maxmemory"), field(&info, "maxmemory_policy")], ["65536", "allkeys-lrm"]);
    assert_eq!(redis("CONFIG SET maxmemory 64kb"), "+OK");
    assert!(redis("CONFIG SET maxmemory 1mb").contains("--bytes-max SIZE --evict all"));
}

#[test]
fn a_write_that_names_no_expiry_gets_the_default_and_others_keep_theirs() {
    let (cluster, mut redis) = with_redis(1, "");
    assert_eq!(["SET old 1", "HSET old-hash f v"].map(&mut redis), ["+OK", ":1"]);
    cluster.run("keyspace alter default --default-ttl 1h --timeout 1m --wait");
    let (default, never) = (3_000..=3_660, -1..=-1);
    for (command, key, seconds) in [
        ("INCR old", "old", &never),
        ("APPEND old 1", "old", &never),
        ("SET old 1 KEEPTTL", "old", &never),
        ("HSET old-hash g v", "old-hash", &never),
        ("SET old 1", "old", &default),
        ("PERSIST old", "old", &never),
        ("GETSET old 1", "old", &default),
        ("SET old 1 EX 9000", "old", &(8_000..=9_000)),
        ("INCR old", "old", &(8_000..=9_000)),
        ("INCR a", "a", &default),
        ("SET b 1 KEEPTTL", "b", &default),
        ("SETNX c 1", "c", &default),
        ("MSET d 1 e 1", "e", &default),
        ("RPUSH f 1", "f", &default),
        ("SETBIT g 9 1", "g", &default),
        ("PFADD h 1", "h", &default),
        ("EVAL \"return redis.call('SET', KEYS[1], 1)\" 1 i", "i", &default),
    ] {
        let (reply, ttl) = (redis(command), number(&redis(&format!("TTL {key}"))));
        assert!(!reply.starts_with('-') && seconds.contains(&ttl), "{command}: {reply}, and {ttl} s");
    }
    for line in [
        "PUT /api/v1/store/j",
        "PUT /api/v1/store/-j?ttl=never",
        "POST /api/v1/increment?key=k",
        "POST /api/v1/increment?key=-k&ttl=never",
    ] {
        assert!(request(&cluster.at(HTTP), line).0 < 300, "{line}");
    }
    let batch = r#"[{"op":"put","key":"l","value":""},{"op":"put","key":"-l","value":"","ttl_ms":"never"}]"#;
    Connection::to(&cluster.at(HTTP), None).http("POST /api/v1/batch", "", batch).unwrap();
    for line in ["put m 1", "put --ttl never -- -m 1", "create n 1", "create --ttl never -- -n 1"] {
        cluster.run(&format!("--timeout 1m {line}"));
    }
    for key in ["j", "k", "l", "m", "n"] {
        assert!(default.contains(&number(&redis(&format!("TTL {key}")))), "{key}");
        assert_eq!(redis(&format!("TTL -{key}")), ":-1", "{key}");
    }
    let refused = cluster.attempt("keyspace alter default --serial --timeout 1m");
    assert!(refused.code != 0 && refused.stderr.contains("can't have a default_ttl"), "{refused:?}");
}

#[all_tests::only("long")]
#[test]
fn a_restore_and_an_import_bring_permanent_keys_back_as_they_were() {
    let (cluster, _) = with_redis(1, "default_ttl = \"1h\"");
    let run = |line: &str| cluster.run(&format!("{line} --timeout 1m"));
    run("keyspace create carts --conflict siblings --default-ttl 1h --wait");
    let name = run("status -o json").json()["cluster"].as_str().unwrap().to_owned();
    let expires = |keyspace: &str, key: &str| {
        !run(&format!("ttl -k {keyspace} {key} -o json")).json()["ttl_ms"].is_null()
    };
    for keyspace in ["default", "carts"] {
        run(&format!("put -k {keyspace} kept 1 --ttl never"));
        run(&format!("put -k {keyspace} plain 1"));
        run("backup --to @backups");
        run(&format!("restore --from @backups --into {name} -k {keyspace} --as {keyspace}-copy"));
        run(&format!("export @{keyspace}.jsonl -k {keyspace}"));
        run(&format!("import @{keyspace}.jsonl -k {keyspace}-copy --prefix imported-"));
        let keys = ["kept", "plain", "imported-kept"];
        assert_eq!(
            keys.map(|key| expires(&format!("{keyspace}-copy"), key)),
            [false, true, false],
            "{keyspace}"
        );
    }
}

/// questdb#5461
#[test]
fn the_default_counts_from_the_clock_although_the_version_is_ahead() {
    let (cluster, mut redis) = with_redis(1, "default_ttl = \"1h\"");
    let version = cluster.put(1, "session", "first", Level::One).unwrap();
    let ahead = Version::new(Timestamp::from_parts(version.timestamp.wall_ms() + 4_000, 0), version.node);
    let client = cluster.client_of(&[1]).unwrap();
    cluster.block_on(client.put("session", "ahead", &Options::default().version(ahead))).unwrap();
    assert_eq!(redis("SET session later"), "+OK");
    assert!((3_000_000..=3_600_000).contains(&number(&redis("PTTL session"))));
}

#[test]
fn info_counts_traffic_channels_and_expired_keys() {
    let (cluster, mut redis) = with_redis(1, "");
    let mut listener = Connection::to(&cluster.at(REDIS), None);
    listener.redis("SUBSCRIBE news").unwrap();
    assert_eq!([redis(&format!("SET a {}", "x".repeat(50_000))), redis("SET b 1 PX 50")], ["+OK"; 2]);
    assert_eq!(redis("GET a").len(), 50_000);
    cluster.await_eq(|| field(&redis("INFO"), "expired_keys"), &"1".to_owned());
    let info = redis("INFO");
    assert_eq!(["pubsub_channels", "pubsub_patterns"].map(|name| field(&info, name)), ["1", "0"]);
    assert_eq!(field(&info, "process_id").parse().ok(), cluster.pid(1));
    for name in ["total_net_input_bytes", "total_net_output_bytes"] {
        assert!(number(&field(&info, name)) > 50_000, "{info}");
    }
    assert!(field(&info, "used_cpu_user").parse::<f64>().unwrap() > 0.0, "{info}");
}

#[all_tests::only("long")]
#[test]
fn the_page_on_expiry_works_as_printed() {
    replay_on(Cluster::start(&Spec { nodes: 1, n: 1, ..Spec::default() }), "../../docs/expiry.md");
}
