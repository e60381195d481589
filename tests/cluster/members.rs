//! What nodes do and show when members and keyspaces change.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;

use quorate_test_support::cluster::{Cluster, PATIENCE, Spec, is_replica};
use quorate_test_support::http::request;
use quorate_test_support::pattern::matches;
use quorate_types::Level;

use crate::joining::listed;

fn connect(addr: &str) -> BufReader<TcpStream> {
    let stream = TcpStream::connect(addr).expect("it listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    BufReader::new(stream)
}

/// The reply to a Redis command, as it is sent.
fn redis(connection: &mut BufReader<TcpStream>, command: &str) -> String {
    write!(connection.get_mut(), "{command}\r\nPING\r\n").expect("sent");
    connection.lines().map(|line| line.expect("a reply")).take_while(|line| line != "+PONG").collect()
}

fn metrics(addr: &str) -> String {
    let (mut connection, mut text) = (connect(addr), String::new());
    write!(connection.get_mut(), "GET /metrics HTTP/1.0\r\nhost: {addr}\r\n\r\n").expect("sent");
    connection.read_to_string(&mut text).expect("an answer");
    text
}

#[all_tests::only("long")]
#[test]
fn a_removed_node_stays_out_and_is_not_ready_until_it_is_added() {
    let mut cluster = listed(2);
    cluster.add_node("--join @.1:7381 --http-addr @.3:7380");
    let http = cluster.listener(3, 7380);
    cluster.spawn(3);
    cluster.await_members(&[1, 2, 3]);
    cluster.kill(3);
    (1..=2).for_each(|k| cluster.await_peers_up(k, 1));
    cluster.change("topology remove n3 --lost --yes");
    cluster.await_members(&[1, 2]);
    cluster.spawn(3);
    cluster.await_log(3, "kvctl topology add n3");
    cluster.kill(3);
    cluster.spawn(3);
    let (status, body) = request(&http, "GET /health/ready");
    assert!(status == 503 && body.to_string().contains("n3 is not a member"), "{body}");
    cluster.change("topology add n3");
    cluster.await_members(&[1, 2, 3]);
    cluster.await_eq(|| request(&http, "GET /health/ready").0, &200);
    cluster.assert_keys(3);
}

#[all_tests::only("long")]
#[test]
fn an_edited_list_changes_nothing_and_only_a_reload_offers_to_change_the_members() {
    let mut cluster = listed(2);
    cluster.add_node("");
    cluster.launch(3).has_no_file = false;
    cluster.edit_config(|text| {
        format!("{text}capacity = 2\n[[node]]\nid = \"n3\"\naddr = \"{}\"\n", cluster.addr(3))
    });
    cluster.kill(1);
    cluster.spawn_together(&[1, 3]);
    let add = format!("topology add n3 --addr {}", cluster.addr(3));
    for k in [1, 3] {
        cluster.await_log(k, "the members differ from the [[node]] list");
        cluster.await_log(k, "kvctl topology set n2 --capacity 2");
        assert!(!std::fs::read_to_string(cluster.log(k)).expect("it has a log").contains(&add));
    }
    cluster.signal(2, "HUP");
    cluster.await_log(2, &add);
    cluster.await_members(&[1, 2]);
    cluster.assert_keys(1);
    cluster.change(&add);
    cluster.await_members(&[1, 2, 3]);
    cluster.assert_keys(3);
}

#[all_tests::only("long")]
#[test]
fn a_late_restart_or_a_removed_entry_does_not_undo_an_altered_keyspace() {
    let mut cluster = listed(3);
    cluster.edit_config(|text| text.replacen("read = \"quorum\"", "read = \"ALL\"\nprotect = true", 1));
    cluster.change("keyspace alter default --read=ONE");
    cluster.kill(1);
    cluster.spawn(1);
    cluster.await_log(1, "kvctl keyspace alter default --read=ALL");
    cluster.edit_config(|text| {
        text.split_inclusive("\n\n").filter(|part| !part.contains("[[keyspace]]")).collect()
    });
    cluster.kill(1);
    cluster.spawn(1);
    cluster.await_log(1, "--protect=false");
}

#[test]
fn open_redis_connections_http_and_metrics_follow_the_topology() {
    let mut cluster = Cluster::prepare(&Spec {
        nodes: 1,
        n: 1,
        shards: 2,
        more: "[resp]\ncluster = true\n",
        ..Spec::default()
    });
    cluster.set_flags(1, "--addr @.1:7381 --resp-addr @.1:7379 --http-addr @.1:7380");
    cluster.spawn(1);
    let mut connections = [(); 2].map(|()| connect(&cluster.at(7379)));
    let mut await_reply = |cluster: &Cluster, command: &str, part: &str| {
        cluster.await_that(part, || connections.iter_mut().all(|open| redis(open, command).contains(part)));
    };
    await_reply(&cluster, "CLUSTER INFO", "cluster_known_nodes:1");
    cluster.add_node("--join @.1:7381");
    cluster.set_variable(
        2,
        "KV__NODE__N2__RESP_ADDR",
        &cluster.addresses().translate("@.2:7378 read=ONE, @.2:7379"),
    );
    cluster.spawn(2);
    await_reply(&cluster, "CLUSTER SLOTS", &cluster.listener(2, 7379));
    cluster.await_members(&[1, 2]);
    cluster.change("keyspace create carts -n 1 --coordinator n1");
    let http = cluster.at(7380);
    let (status, body) = request(&http, "PUT /api/v1/store/k?keyspace=carts");
    assert_eq!(status, 201, "{body}");
    for sample in [
        "topology_members{state=\"active\"} 2",
        "peer_suspicion{peer=\"n2\"}",
        "store_keys{keyspace=\"carts\"}",
        "topology_partitions_to_move 0",
    ] {
        cluster.await_that(sample, || metrics(&http).contains(&format!("\nquorate_{sample}")));
    }
    cluster.change("topology remove n2");
    await_reply(&cluster, "CLUSTER INFO", "cluster_known_nodes:1");
}

#[all_tests::only("long")]
#[test]
fn replace_after_makes_the_copies_of_a_missing_node_elsewhere_until_it_returns() {
    let more = "[liveness]\ngossip_every = \"50ms\"\nreplace_after = \"1s\"\n";
    let mut cluster = Cluster::with_keys(&Spec { nodes: 3, n: 2, more, ..Spec::default() });
    cluster.kill(3);
    cluster.await_log(1, "peer suspected");
    cluster.await_log(1, "all moves have ended");
    cluster.assert_keys(1);
    cluster.spawn(3);
    cluster.await_log(1, "add n3");
    cluster.await_members(&[1, 2, 3]);
    cluster.assert_keys(3);
}

#[all_tests::only("long")]
#[test]
fn replace_after_waits_for_a_majority_of_replicas_until_the_operator_accepts_their_loss() {
    let more = "[liveness]\ngossip_every = \"50ms\"\nreplace_after = \"1s\"\n";
    let mut cluster = Cluster::prepare(&Spec { nodes: 5, more, ..Spec::default() });
    let admin = cluster.at(7382);
    cluster
        .edit_config(|text| text.replace("id = \"n1\"", &format!("id = \"n1\"\nadmin_addr = \"{admin}\"")));
    cluster.start_all();
    cluster.await_members(&cluster.running());
    cluster.write_keys();
    (4..=5).for_each(|k| cluster.kill(k));
    let lost = || Some(cluster.report(1)?.topology.members.iter().filter(|it| it.state.is_lost()).count());
    cluster.await_eq(lost, &Some(1));
    let command = "topology remove n4 n5 --lost";
    cluster
        .await_that("the status names the command", || cluster.kvctl(&["status"]).stdout.contains(command));
    assert_eq!(lost(), Some(1));
    let warning = "the lost members are a majority of some replicas";
    let dry_run = "POST /api/v1/admin/topology?do=remove&node=n4,n5&lost=true&dry-run=true";
    let (_, planned) = request(&admin, dry_run);
    assert!(planned["caveats"][0].as_str().is_some_and(|text| text.contains(warning)), "{planned}");
    let removed = cluster.run(&format!("{command} --yes"));
    assert!(removed.stdout.contains(warning), "{removed:?}");
    cluster.await_members(&[1, 2, 3]);
    cluster.assert_keys(1);
}

#[test]
fn a_sloppy_keyspace_takes_writes_without_their_replicas_and_hands_them_over() {
    let mut cluster = Cluster::prepare(&Spec::default());
    cluster.edit_config(|text| text.replace("n = 3\n", "n = 3\nsloppy = true\n"));
    cluster.start_all();
    cluster.await_members(&[1, 2, 3, 4]);
    (3..=4).for_each(|k| cluster.kill(k));
    cluster.await_peers_up(1, 1);
    for i in 0..100 {
        cluster.put(1, &format!("key-{i}"), &format!("value-{i}"), Level::Quorum).expect("written");
    }
    assert!(cluster.counter(2, "stand_in_records") > Some(0));
    cluster.start_all();
    cluster.await_that("all is handed over", || {
        (1..=2).all(|k| cluster.counter(k, "stand_in_records") == Some(0))
    });
    cluster.assert_keys(3);
}

#[test]
fn stand_ins_alone_do_not_claim_that_a_key_was_never_written_and_the_status_warns() {
    let mut cluster =
        Cluster::prepare(&Spec { nodes: 3, n: 1, keyspace: "sloppy = true", ..Spec::default() });
    let http = cluster.at(7380);
    cluster
        .edit_config(|text| text.replace("id = \"n1\"\n", &format!("id = \"n1\"\nhttp_addr = \"{http}\"\n")));
    cluster.start_all();
    cluster.await_members(&[1, 2, 3]);
    cluster.change("keyspace create carts -n 1 --sloppy --conflict siblings --yes");
    cluster.change("keyspace create emptied -n 1 --sloppy --yes");
    cluster.run("truncate emptied --yes");
    let key_of = |k| (0..99).map(|i| format!("k{i}")).find(|key| is_replica(&cluster.explain(1, key), k));
    let (unwritten, key) = (key_of(1).unwrap(), key_of(3).unwrap());
    for keyspace in ["default", "carts", "emptied"] {
        cluster.run(&format!("put -k {keyspace} {key} v"));
    }
    cluster.kill(3);
    (1..=2).for_each(|k| cluster.await_peers_up(k, 1));
    let absence = |request: String| {
        let mut connection = connect(&http);
        write!(connection.get_mut(), "{request} HTTP/1.0\r\nhost: {http}\r\n\r\n").expect("sent");
        connection.lines().find_map(|line| Some(line.ok()?.strip_prefix("x-kv-absent: ")?.to_owned()))
    };
    for keyspace in ["default", "carts", "emptied"] {
        let why = absence(format!("GET /api/v1/store/{key}?keyspace={keyspace}"));
        assert_eq!(why.as_deref(), Some("replicas are down"), "{keyspace}");
    }
    assert_eq!(absence(format!("DELETE /api/v1/expiry?key={key}")).as_deref(), Some("replicas are down"));
    assert_eq!(absence(format!("GET /api/v1/store/{unwritten}")).as_deref(), Some("never written"));
    assert!(
        cluster.attempt(&format!("get {key}")).stderr.contains("0 of 1 replicas answered, so it may exist")
    );
    assert!(cluster.attempt(&format!("ttl {key}")).stderr.contains("stood in for replicas that are down"));

    let status = cluster.attempt("status").stdout;
    assert!(
        matches(&status, "…degraded…WARN  keyspace default: … partitions have no replica that is up…"),
        "{status}"
    );
    assert!(!status.contains("OK    keyspace"), "{status}");
    assert_eq!(request(&http, "GET /health/ready").0, 200);
    cluster.run(&format!("del {key}"));
    assert_eq!(absence(format!("GET /api/v1/store/{key}")).as_deref(), Some("deleted"));
}
