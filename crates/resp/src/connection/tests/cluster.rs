//! Cluster clients.

use quorate_types::NodeId;

use super::node::TestClient;

const IDS: [&str; 3] = [
    "000000000000000c000000000000000000000001",
    "000000000000000c000000000000000000000002",
    "000000000000000c000000000000000000000003",
];

fn slots_entry(from: u16, to: u16, node: usize) -> String {
    let id = IDS[node - 1];
    format!("*3\r\n:{from}\r\n:{to}\r\n*4\r\n$8\r\n10.0.0.{node}\r\n:7379\r\n$40\r\n{id}\r\n*0\r\n")
}

#[test]
fn slots_are_assigned_to_the_nodes_that_are_up() {
    let mut client = TestClient::of_cluster();
    let entries = [slots_entry(0, 5_460, 1), slots_entry(5_461, 10_921, 2), slots_entry(10_922, 16_383, 3)];
    assert_eq!(client.call("CLUSTER SLOTS"), format!("*3\r\n{}", entries.concat()));
    client.down = vec![NodeId(2)];
    let entries = [slots_entry(0, 5_460, 1), slots_entry(5_461, 16_383, 3)];
    assert_eq!(client.call("CLUSTER SLOTS"), format!("*2\r\n{}", entries.concat()));
    client.call("HELLO 3");
    let entries = entries.concat().replace("*0\r\n", "%0\r\n");
    assert_eq!(client.call("CLUSTER SLOTS"), format!("*2\r\n{entries}"), "RESP3 has maps");
    assert_eq!(client.asked, 0, "the node has nothing to do with it");
}

#[test]
fn nodes_shards_and_the_summary_say_who_is_down() {
    let mut client = TestClient::of_cluster();
    client.down = vec![NodeId(3)];
    let nodes = client.call("CLUSTER NODES");
    let lines: Vec<&str> = nodes.lines().skip(1).collect();
    assert_eq!(
        lines[0],
        format!("{} 10.0.0.1:7379@0 myself,master - 0 0 0 connected 0-5460 10922-16383", IDS[0])
    );
    assert_eq!(lines[1], format!("{} 10.0.0.2:7379@0 master - 0 0 0 connected 5461-10921", IDS[1]));
    assert_eq!(lines[2], format!("{} 10.0.0.3:7379@0 master,fail - 0 0 0 disconnected", IDS[2]));
    client.call("HELLO 3");
    let shards = client.call("CLUSTER SHARDS");
    assert!(
        shards.starts_with("*3\r\n%2\r\n$5\r\nslots\r\n*4\r\n:0\r\n:5460\r\n:10922\r\n:16383\r\n"),
        "{shards}"
    );
    assert!(shards.ends_with("$4\r\nrole\r\n$6\r\nmaster\r\n$6\r\nhealth\r\n$4\r\nfail\r\n"), "{shards}");
    let info = client.call("CLUSTER INFO");
    for field in
        ["cluster_state:ok", "cluster_slots_assigned:16384", "cluster_known_nodes:3", "cluster_size:2"]
    {
        assert!(info.contains(&format!("{field}\r\n")), "{field} in {info}");
    }
}

#[test]
fn a_listener_with_cluster_support_serves_plain_clients_too() {
    let mut client = TestClient::of_cluster();
    assert!(client.call("HELLO 2").contains("$4\r\nmode\r\n$7\r\ncluster\r\n"));
    let info = client.call("INFO");
    assert!(info.contains("redis_mode:cluster") && info.contains("cluster_enabled:1"), "{info}");
    assert_eq!(client.call("CLUSTER MYID"), format!("$40\r\n{}\r\n", IDS[0]));
    assert_eq!(client.call("CLUSTER KEYSLOT foo"), ":12182\r\n");
    assert_eq!(client.call("MSET a 1 b 2"), "+OK\r\n", "keys of two slots");
    assert!(
        client
            .call("CLUSTER COUNTKEYSINSLOT 1")
            .starts_with("-UNSUPPORTED CLUSTER COUNTKEYSINSLOT is not offered: slots only")
    );
    assert_eq!(client.call("CLUSTER FOO"), "-ERR unknown subcommand 'FOO'. Try CLUSTER HELP.\r\n");
}

#[test]
fn without_cluster_support_errors_are_those_of_redis() {
    let mut client = TestClient::new();
    let disabled = "-ERR This instance has cluster support disabled\r\n";
    for said in [
        "CLUSTER SLOTS",
        "CLUSTER KEYSLOT a",
        "CLUSTER MYID",
        "CLUSTER HELP",
        "CLUSTER COUNTKEYSINSLOT 1",
        "CLUSTER MEET a 1",
    ] {
        assert_eq!(client.call(said), disabled, "{said}");
    }
    assert_eq!(client.call("CLUSTER FOO"), "-ERR unknown subcommand 'FOO'. Try CLUSTER HELP.\r\n");
    assert_eq!(
        client.call("CLUSTER KEYSLOT"),
        "-ERR wrong number of arguments for 'cluster|keyslot' command\r\n"
    );
}

/// The keys from a scan of each of `nodes`, combined as by a cluster client.
fn scanned(client: &mut TestClient, nodes: &[u32]) -> Vec<String> {
    let mut found = Vec::new();
    for node in nodes {
        client.goes_to(*node);
        found.extend(client.scans("0", "COUNT 10").0);
    }
    found.sort_unstable();
    found
}

#[test]
fn all_nodes_together_return_each_key_once_also_while_a_node_is_down() {
    let mut client = TestClient::of_cluster();
    let mut keys: Vec<String> = (0..300).map(|k| format!("key:{k}")).collect();
    keys.sort_unstable();
    for key in &keys {
        client.call(&format!("SET {key} v"));
    }
    assert_eq!(scanned(&mut client, &[1, 2, 3]), keys);
    let counted = |client: &mut TestClient, nodes: &[u32]| -> u64 {
        let counts = nodes.iter().map(|node| {
            client.goes_to(*node);
            client.call("DBSIZE")[1..].trim().parse::<u64>().unwrap()
        });
        counts.sum()
    };
    assert_eq!(counted(&mut client, &[1, 2, 3]), 300);
    client.down = vec![NodeId(2)];
    assert_eq!(scanned(&mut client, &[1, 3]), keys);
    assert_eq!(counted(&mut client, &[1, 3]), 300);
    client.down = vec![NodeId(1), NodeId(3)];
    assert_eq!(scanned(&mut client, &[2]), keys);
    assert!(client.call("INFO keyspace").contains("db0:keys=300,expires=0,avg_ttl=0\r\n"));
}

#[test]
fn a_scan_covers_nodes_that_go_down_or_come_back_while_it_runs() {
    let mut client = TestClient::of_cluster();
    for k in 0..300 {
        client.call(&format!("SET key:{k} v"));
    }
    let begun = |client: &mut TestClient| client.call("SCAN 0 COUNT 1").lines().nth(2).unwrap().to_owned();
    client.goes_to(3);
    let alone = client.scans("0", "COUNT 10").0.len();
    let cursor = begun(&mut client);
    client.down = vec![NodeId(2)];
    let both = client.scans("0", "COUNT 10").0.len();
    assert!((90..110).contains(&alone) && (190..210).contains(&both), "{alone} {both}");
    assert_eq!(client.scans(&cursor, "COUNT 10").0.len(), both - 1, "the first call returned one");
    let cursor = begun(&mut client);
    client.down = Vec::new();
    assert_eq!(client.scans(&cursor, "COUNT 10").0.len(), both - 1);
}

#[test]
fn a_node_that_leaves_gives_its_slots_to_the_others() {
    let mut client = TestClient::of_cluster();
    client.set_members(&[3, 2]);
    let entries = [slots_entry(0, 8_191, 2), slots_entry(8_192, 16_383, 3)];
    assert_eq!(client.call("CLUSTER SLOTS"), format!("*2\r\n{}", entries.concat()));
}

#[test]
fn a_client_that_does_not_know_of_a_new_node_misses_no_key_in_a_scan() {
    let mut client = TestClient::of_cluster();
    for k in 0..300 {
        client.call(&format!("SET key:{k} v"));
    }
    client.goes_to(2);
    client.set_members(&[1, 2, 3, 4]);
    let found = |client: &mut TestClient| client.call("SCAN 0 COUNT 1000").matches("key:").count();
    assert_eq!(found(&mut client), 300);
    client.call("CLUSTER SLOTS");
    assert!((55..95).contains(&found(&mut client)));
}
