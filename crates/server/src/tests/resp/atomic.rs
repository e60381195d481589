//! Atomic commands, `KEYS` and `DBSIZE` on real nodes.

use super::{Client, Cluster, ONE};

#[test]
fn locks_counters_and_key_counts_are_the_same_through_every_node() {
    let cluster = Cluster::start(4, "[server]\nshards = 2\n[limits]\nrequest_deadline = \"20s\"\n");
    cluster.wait_for_links();
    let mut clients = ["n1", "n2", "n3", "n4"].map(|node| Client::new(cluster.resp_addr(node)));
    let steps = [
        ("SET lock me NX PX 1000000", "+OK\r\n"),
        ("SET lock you NX", "$-1\r\n"),
        ("SET lock you IFEQ you GET", "$2\r\nme\r\n"),
        ("SET lock me IFEQ me PXAT 9000000000000", "+OK\r\n"),
        ("PEXPIRETIME lock", ":9000000000000\r\n"),
        ("DELEX lock IFEQ you\r\nDELEX lock IFNE me", ":0\r\n:0\r\n"),
        ("DELEX lock IFEQ me\r\nDELEX lock IFNE me", ":1\r\n:0\r\n"),
        ("SET hits 40\r\nINCR hits", "+OK\r\n:41\r\n"),
        (
            "MULTI\r\nINCR hits\r\nEXPIRE hits 1000 NX\r\nEXEC",
            "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:42\r\n:1\r\n",
        ),
        ("KEYS *", "*1\r\n$4\r\nhits\r\n"),
        ("MSET a 1 b 2 c 3 d 4 e 5 f 6\r\nDBSIZE", "+OK\r\n:7\r\n"),
    ];
    for (at, (command, reply)) in steps.into_iter().enumerate() {
        clients[at % 4].assert_reply(command, reply);
    }
}

#[test]
fn a_change_above_a_limit_writes_nothing_and_is_counted() {
    let cluster = Cluster::start(1, &format!("{ONE}[limits]\nvalue_bytes_max = \"1MiB\"\n"));
    let mut client = Client::new(cluster.resp_addr("n1"));
    let too_large = "-UNSUPPORTED string exceeds maximum allowed size (value_bytes_max = 1048576)\r\n";
    for command in [
        "SETRANGE k 9223372036854775807 x",
        "SETBIT k 4294967295 1",
        "BITFIELD k SET u8 0 1 SET u8 #1048576 1",
    ] {
        client.assert_reply(command, too_large);
    }
    client.send(format!("BITFIELD k{}\r\n", " SET u1 0 1".repeat(1_025)).as_bytes());
    assert!(client.until("\r\n").contains("change_commands_max"));
    client.assert_reply("EXISTS k\r\nSETRANGE k 1048575 x", ":0\r\n:1048576\r\n");
    client.assert_reply("APPEND k x", too_large);
    client.assert_reply("MULTI\r\nMGET k k k k k k k k k\r\nEXEC", "+OK\r\n+QUEUED\r\n*1\r\n-NORESULT ");
    let counters = ["changes_too_large", "change_commands_max_hit", "change_result_bytes_max_hit"];
    assert_eq!(counters.map(|name| cluster.client("n1").counter(name)), [4, 1, 1]);
}

#[test]
fn a_limit_of_collections_undoes_its_transaction_and_is_counted() {
    let cluster = Cluster::start(1, ONE);
    let mut client = Client::new(cluster.resp_addr("n1"));
    client.assert_reply("SADD k a\r\nSRANDMEMBER k -9000000", ":1\r\n-UNSUPPORTED ");
    assert!(client.until("\r\n").contains("collection_reply_bytes_max"));
    client.assert_reply(
        "MULTI\r\nSADD k b\r\nSRANDMEMBER k -9000000\r\nEXEC",
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n-EXECABORT ",
    );
    assert!(client.until("\r\n").contains("collection_reply_bytes_max"));
    client.assert_reply("SCARD k", ":1\r\n");
    assert_eq!(cluster.client("n1").counter("resp_collection_reply_bytes_max_hit"), 2);
}
