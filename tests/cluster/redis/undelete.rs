//! A flush, a truncation or a drop is logged with its client, and `kvctl undelete` brings its keys back.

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
    assert!(refused.code != 0 && refused.stderr.contains("--as names another keyspace"), "{refused:?}");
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
#[test]
fn frequent_flushes_and_empty_keyspaces_leave_no_snapshots_and_vacuum_erases_the_others() {
    let cluster = start(1, PATIENT);
    let mut client = Client::at(&cluster, 1);
    for _ in 0..6 {
        client.check("FLUSHDB; SET k v", "+OK; +OK");
    }
    assert_eq!((listed(&cluster, "keys"), directories(&cluster)), (json!([1, 1]), 2));
    assert_eq!(cluster.run("snapshot list").stdout, "no snapshots\n");
    assert!(cluster.run("vacuum --now").stderr.contains("keeps of 2 deletions"));
    assert_eq!(directories(&cluster), 0);
    assert!(cluster.attempt("undelete default").stderr.contains("found no deletion of keyspace"));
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
