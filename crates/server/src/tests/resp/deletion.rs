//! `DEL` on real nodes.

use super::{Client, Cluster, poll};

const THREE: &str =
    "[server]\nshards = 1\n[limits]\nrequest_deadline = \"20s\"\nmemory_bytes_max = \"32MiB\"\n";

fn start() -> (Cluster, [Client; 3]) {
    let cluster = Cluster::start(3, THREE);
    cluster.wait_for_links();
    poll("changes are offered", || Client::new(cluster.resp_addr("n1")).ask("GETSET ready yes") == "yes");
    let clients = ["n1", "n2", "n3"].map(|node| Client::new(cluster.resp_addr(node)));
    (cluster, clients)
}

fn assert_one_winner(clients: &mut [Client], key: &str) {
    for client in clients.iter_mut() {
        client.send(format!("DEL {key}\r\n").as_bytes());
    }
    let mut replies: Vec<String> = clients.iter_mut().map(|client| client.until("\r\n")).collect();
    replies.retain(|reply| reply != ":0\r\n");
    assert_eq!(replies, [":1\r\n"]);
}

#[test]
fn one_of_racing_clients_deletes_a_key_at_quorum_at_all_in_a_session_and_with_a_replica_down() {
    let (mut cluster, mut clients) = start();
    for setup in ["KV.CONSISTENCY WRITE ALL", "KV.CONSISTENCY WRITE QUORUM", "KV.SESSION ON"] {
        for client in &mut clients {
            client.assert_reply(setup, "+OK\r\n");
        }
        for _ in 0..10 {
            clients[0].assert_reply("SET token x", "+OK\r\n");
            assert_one_winner(&mut clients, "token");
        }
    }
    cluster.kill("n3");
    clients[0].assert_reply("SET token x", "+OK\r\n");
    assert_one_winner(&mut clients[..2], "token");
}

#[test]
fn del_at_all_removes_a_write_at_one_from_every_replica() {
    let (_cluster, mut clients) = start();
    clients[1].assert_reply("KV.CONSISTENCY WRITE ALL", "+OK\r\n");
    for key in 0..20 {
        clients[0].assert_reply(&format!("KV.PUT {key} x LEVEL ONE"), "+OK\r\n");
        clients[1].assert_reply(&format!("DEL {key}\r\nWAIT 2 0"), ":1\r\n:2\r\n");
        for client in &mut clients {
            client.assert_reply(&format!("KV.GET {key} LEVEL ONE"), "$-1\r\n");
        }
    }
}

#[all_tests::only("long")]
#[test]
fn del_works_while_memory_is_full() {
    let (_cluster, [mut client, ..]) = start();
    let key = |number: usize| format!("{number:030000}");
    let is_refused = |number: &usize| {
        client.send(format!("SET {} x\r\n", key(*number)).as_bytes());
        client.until("\r\n").starts_with("-OOM ")
    };
    let refused = (0..2_000).find(is_refused).expect("memory fills");
    client
        .assert_reply(&format!("DEL {0}\r\nDEL {0}\r\nDEL {1}", key(0), key(refused)), ":1\r\n:0\r\n:0\r\n");
    client.assert_reply("KV.CONSISTENCY WRITE ALL", "+OK\r\n");
    for number in 1..10 {
        client.assert_reply(&format!("DEL {0}\r\nDEL {0}", key(number)), ":1\r\n:0\r\n");
    }
}
