//! A flush, a truncation or a drop is logged with its client, and `kvctl undelete` brings its keys back.

mod interrupted;
mod model;

use quorate_test_support::cluster::Cluster;
use serde_json::{Value, json};

use super::{Client, start, start_with_users};

const PATIENT: &str = "[limits]\nrequest_deadline = \"30s\"\nserial_page_bytes = \"64B\"\n";

/// One field of each deletion that is listed.
fn listed(cluster: &Cluster, field: &str) -> Value {
    let list = cluster.attempt("undelete -o json").json();
    list["deletions"].as_array().expect("a list").iter().map(|one| one[field].clone()).collect()
}

fn directories(cluster: &Cluster) -> usize {
    std::fs::read_dir(cluster.data_dir(1).join("snapshots")).expect("it was created").count()
}

#[test]
fn flushed_keys_come_back_after_a_restart_with_a_node_down_and_newer_values_stay() {
    let mut cluster = start(3, PATIENT);
    cluster.await_members(&[1, 2, 3]);
    cluster.kill(3);
    Client::at(&cluster, 1).check(
        "SET a old; SET b old EXAT 4102444800; SET c old; DEL c; FLUSHDB; SET a new",
        "+OK; +OK; +OK; :1; +OK; +OK",
    );
    cluster.kill(2);
    let refused = cluster.attempt("undelete default");
    assert!(refused.code == 4 && refused.stderr.contains("--partial"), "{refused:?}");
    cluster.spawn(2);
    (1..=2).for_each(|k| cluster.await_peers_up(k, 1));
    assert_eq!(listed(&cluster, "nodes"), json!([["n1", "n2"]]));
    let report = cluster.run("undelete default -o json").json();
    assert_eq!([&report["keys"], &report["existing"]], [1, 1]);
    Client::at(&cluster, 1).check("GET a; GET b; EXPIRETIME b; GET c", "new; old; :4102444800; $-1");
}

/// <https://github.com/pingcap/tidb/issues/20541>, <https://github.com/databendlabs/databend/issues/16511>
#[test]
fn a_serial_keyspace_comes_back_as_it_was_before_an_earlier_flush_and_before_a_drop() {
    let cluster = start(1, PATIENT);
    cluster.run("keyspace create db1 --serial --yes");
    let (mut client, jobs) = (Client::at(&cluster, 1), " job".repeat(100));
    client.check(&format!("SELECT 1; RPUSH q{jobs}; INCR n; FLUSHDB; RPUSH q new"), "+OK; :100; :1; +OK; :1");
    let refused = cluster.attempt("undelete db1");
    assert!(refused.code == 2 && refused.stderr.contains("newer values of 1 key: db1/q"), "{refused:?}");
    client.check("FLUSHDB", "+OK");
    let first = format!("--at {}", listed(&cluster, "time")[0].as_str().unwrap());
    assert!(cluster.run("undelete db1 --dry-run").stderr.contains(&first));
    cluster.run(&format!("undelete db1 {first} --as db2"));
    for count in 2..4 {
        Client::at(&cluster, 1).check("SELECT 2; LLEN q; INCR n", &format!("+OK; :100; :{count}"));
        cluster.run("keyspace drop db2 --yes --timeout 30s");
        cluster.run("undelete db2");
    }
    Client::at(&cluster, 1).check("SELECT 2; GET n; BLPOP q 1", "+OK; 3; *[q job]");
    assert_eq!(listed(&cluster, "action"), json!(["truncate", "truncate", "drop", "drop"]));
}

/// <https://github.com/databendlabs/databend/issues/8174>
#[all_tests::only("long")]
#[test]
fn frequent_flushes_are_listed_without_snapshots_and_vacuum_erases_the_others() {
    let cluster = start(1, PATIENT);
    let mut client = Client::at(&cluster, 1);
    for _ in 0..6 {
        client.check("FLUSHDB; SET k v", "+OK; +OK");
    }
    assert_eq!((listed(&cluster, "keys"), directories(&cluster)), (json!([1, 1, 1, 1, 1]), 2));
    let [replaced, frequent] =
        ["has two newer snapshots and a larger one", "was emptied three times in the minute before"]
            .map(|why| format!("the keyspace {why}"));
    assert_eq!(listed(&cluster, "why_not_kept"), json!([replaced, null, null, frequent, frequent]));
    assert_eq!(cluster.run("snapshot list").stdout, "no snapshots\n");
    assert!(cluster.run("vacuum --now").stderr.contains("keeps of 2 deletions"));
    assert_eq!(directories(&cluster), 0);
    assert!(cluster.attempt("undelete default").stderr.contains("was not kept"));
    assert!(cluster.attempt("undelete other").stderr.contains("found no deletion of keyspace"));
}

/// <https://github.com/cockroachdb/cockroach/issues/21887>
#[test]
fn a_shorter_window_applies_to_the_snapshots_that_exist() {
    let cluster = start(1, PATIENT);
    Client::at(&cluster, 1).check("SET k v; FLUSHDB; SET k v", "+OK; +OK; +OK");
    // A refused drop adds no snapshot.
    assert!(cluster.attempt("keyspace drop default --yes").stderr.contains("only keyspace"));
    assert_eq!(directories(&cluster), 1);
    cluster.edit_config(|text| text + "\n[checkpoint]\nundelete_window = \"1ms\"\n");
    cluster.reload(1);
    cluster.await_eq(|| directories(&cluster), &0);
}

/// <https://github.com/redis/redis/issues/3150>
#[test]
fn the_log_names_the_address_and_the_user_of_a_flush() {
    let cluster = start_with_users(&["shop --read default --write default"]);
    let mut client = Client::logged_in(&cluster, "shop");
    let info = client.0.redis("CLIENT INFO").unwrap();
    let addr = info.split(' ').find_map(|field| field.strip_prefix("addr=")).unwrap();
    client.send("FLUSHDB; RESET");
    cluster.await_log(
        1,
        &format!(r#"keyspace="default" client="{addr}" user="shop" protocol="resp" snapshot=false"#),
    );
}

/// <https://github.com/scylladb/scylladb/issues/7123>
#[test]
fn one_command_puts_a_queue_back_and_later_flushes_of_more_keys_do_not_evict_it() {
    let mut cluster = start(1, PATIENT);
    cluster.run("keyspace create db1 --serial --yes");
    let (mut client, jobs) = (Client::at(&cluster, 1), " job".repeat(100));
    client.check(&format!("SELECT 1; RPUSH q{jobs}; FLUSHDB; MSET a 1 b 1"), "+OK; :100; +OK; +OK");
    cluster.run("undelete db1");
    client.check("LLEN q; DEL q; RPUSH q new", ":100; :1; :1");
    cluster.run("undelete db1 --replace");
    client.check("LLEN q; MGET a b; DEL q; FLUSHDB; MSET a 2 b 2", ":100; *[1 1]; :1; +OK; +OK");
    // The sizes of the snapshots are known after a restart too.
    cluster.kill(1);
    cluster.spawn(1);
    let mut client = Client::at(&cluster, 1);
    client.check("SELECT 1; FLUSHDB; SET a 3; FLUSHDB", "+OK; +OK; +OK; +OK");
    cluster.run(&format!("undelete db1 --at {}", listed(&cluster, "time")[0].as_str().unwrap()));
    client.check("LLEN q; GET a", ":100; $-1");
}

/// <https://github.com/redis/redis/issues/4860>
#[test]
fn a_flush_in_a_transaction_or_a_script_is_kept_with_the_writes_before_it_and_with_its_client() {
    let cluster = start(1, PATIENT);
    cluster.run("keyspace create db1 --serial --yes");
    let (mut client, jobs) = (Client::at(&cluster, 1), " job".repeat(100));
    client.check(
        &format!("SELECT 1; RPUSH q{jobs}; SET k 1; MULTI; FLUSHDB; SET after v; EXEC"),
        "+OK; :100; +OK; +OK; +QUEUED; +QUEUED; *[+OK +OK]",
    );
    cluster.await_log(1, r#"protocol="resp" snapshot=true"#);
    cluster.run("undelete db1");
    client.check("LLEN q; MGET k after; SET k 2; EVAL redis.call('FLUSHDB') 0", ":100; *[1 v]; +OK; $-1");
    cluster.run("undelete db1");
    client.check("LLEN q; MGET k after", ":100; *[2 v]");
    let clients = listed(&cluster, "client");
    assert!(clients[0].is_string() && clients == json!([clients[0], clients[0]]), "{clients}");
}

#[test]
fn an_empty_serial_keyspace_gets_the_records_as_they_were_even_pending_entries_that_were_deleted() {
    let cluster = start(1, PATIENT);
    cluster.run("keyspace create db1 --serial --yes");
    let mut client = Client::at(&cluster, 1);
    client.check(
        "SELECT 1; XADD s 1-1 a b; XGROUP CREATE s g 0; XREADGROUP GROUP g c STREAMS s >; XDEL s 1-1; FLUSHDB",
        "+OK; 1-1; +OK; *[…]; :1; +OK",
    );
    cluster.run("undelete db1");
    // This flush leaves tombstones.
    client.check("XPENDING s g; MULTI; FLUSHDB; EXEC", "*[:1 1-1 1-1 …]; +OK; +QUEUED; *[+OK]");
    cluster.run("undelete db1");
    client.check("XPENDING s g", "*[:1 1-1 1-1 …]");
}

#[all_tests::only("long")]
#[test]
fn a_collection_with_more_pages_than_a_request_has_commands_comes_back() {
    let cluster = start(1, PATIENT);
    cluster.run("keyspace create db1 --serial --yes");
    let (mut client, jobs) = (Client::at(&cluster, 1), format!(" {}", "j".repeat(64)).repeat(4_200));
    client.check(&format!("SELECT 1; RPUSH q{jobs}; FLUSHDB"), "+OK; :4200; +OK");
    cluster.run("undelete db1");
    client.check("LLEN q; DBSIZE", ":4200; :1");
}

/// Sets `count` keys, which are named `k0` and so on.
fn fill(client: &mut Client, count: usize) {
    for first in (0..count).step_by(500) {
        let pairs: Vec<_> = (first..first + 500).map(|k| format!("k{k} old")).collect();
        client.check(&format!("MSET {}", pairs.join(" ")), "+OK");
    }
}

#[all_tests::only("long")]
#[test]
fn a_flush_in_a_transaction_that_is_committed_in_parts_is_kept() {
    let cluster = start(1, "[limits]\nrequest_deadline = \"60s\"\nvalue_bytes_max = \"64KiB\"\n");
    cluster.run("keyspace create db1 --serial --yes");
    let mut client = Client::at(&cluster, 1);
    client.check("SELECT 1", "+OK");
    fill(&mut client, 3_000);
    client.check("MULTI; FLUSHDB; EXEC; EXISTS k0 k2999", "+OK; +QUEUED; *[+OK]; :0");
    cluster.await_that("the parts are counted", || cluster.counter(1, "serial_parts_committed") > Some(0));
    assert_eq!(cluster.run("undelete db1 -o json").json()["keys"], 3_000);
}

#[test]
fn a_deletion_that_was_not_kept_is_not_passed_over_after_a_crash_or_with_a_damaged_list() {
    let mut cluster = start(1, PATIENT);
    Client::at(&cluster, 1).check(&["SET k revoked; FLUSHDB"; 4].join("; "), &["+OK"; 8].join("; "));
    let third = format!("--at {}", listed(&cluster, "time")[2].as_str().unwrap());
    // The list may have been saved before the node knew why it would take no snapshot.
    for why in ["was not kept", "damaged"] {
        cluster.kill(1);
        if why == "damaged" {
            std::fs::write(cluster.data_dir(1).join("deletions"), "garbage").unwrap();
        }
        cluster.spawn(1);
        let refused = cluster.attempt("undelete default");
        assert!(
            refused.code == 2 && refused.stderr.contains(why) && refused.stderr.contains(&third),
            "{refused:?}"
        );
        Client::at(&cluster, 1).check("GET k", "$-1");
    }
    cluster.run(&format!("undelete default {third}"));
    Client::at(&cluster, 1).check("GET k", "revoked");
}

/// <https://github.com/yugabyte/yugabyte-db/issues/8644>
#[all_tests::only("long")]
#[test]
fn what_clients_write_during_a_restore_stays_and_is_named() {
    let cluster = start(1, PATIENT);
    cluster.run("keyspace create db1 --serial --yes");
    for (database, line) in [(0, "restore --snapshot s --into test -k default"), (1, "undelete db1")] {
        let mut client = Client::at(&cluster, 1);
        client.check(&format!("SELECT {database}"), "+OK");
        fill(&mut client, 6_000);
        cluster.run(&format!("snapshot create {}", ["s", "t"][database]));
        client.check("FLUSHDB", "+OK");
        let keys: Vec<_> = (0..200).map(|k| format!("k{k}")).collect();
        let (ran, were_absent) = std::thread::scope(|scope| {
            let restore = scope.spawn(|| cluster.attempt(&format!("{line} -o json")));
            cluster.await_that("the first keys are back", || {
                client.send(&format!("EXISTS {}", keys.join(" ")));
                client.reply() != ":0"
            });
            client.send(&keys.iter().map(|key| format!("SET {key} new GET")).collect::<Vec<_>>().join("; "));
            let were_absent = keys.iter().filter(|_| client.reply() == "$-1").count();
            (restore.join().unwrap(), were_absent)
        });
        client.check(&format!("MGET {}", keys.join(" ")), &format!("*[{}]", ["new"; 200].join(" ")));
        let expected = (if were_absent > 0 { 8 } else { 0 }, json!(were_absent), json!(6_000 - were_absent));
        assert_eq!(
            (ran.code, ran.json()["existing"].clone(), ran.json()["keys"].clone()),
            expected,
            "{ran:?}"
        );
    }
}

#[all_tests::only("long")]
#[test]
fn a_flush_while_the_node_loads_its_data_is_undone_exactly_or_not_at_all() {
    let mut cluster =
        start(1, "[limits]\nrequest_deadline = \"30s\"\n[checkpoint]\ncheckpoint_interval = \"1h\"\n");
    cluster.run("keyspace create db1 --yes");
    let mut client = Client::at(&cluster, 1);
    // A node with fewer keys loads them all before it serves.
    fill(&mut client, 51_000);
    client.check("SELECT 1", "+OK");
    fill(&mut client, 500);
    cluster.run("snapshot create s");
    let keys: Vec<_> = (1..500).map(|k| format!("k{k}")).collect();
    client.check(&format!("DEL {}; SET k0 new", keys.join(" ")), ":499; +OK");
    cluster.kill(1);
    cluster.spawn(1);
    let mut client = Client::at(&cluster, 1);
    client.check("SELECT 1; FLUSHDB", "+OK; +OK");
    let ran = cluster.attempt("undelete db1");
    assert!(ran.code == 0 || ran.stderr.contains("was not kept"), "{ran:?}");
    client.check(
        &format!("EXISTS {}; GET k0", keys.join(" ")),
        if ran.code == 0 { ":0; new" } else { ":0; $-1" },
    );
}
