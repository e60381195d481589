//! What Redis clients learn about each other, and the replies that only a single node can give exactly.

use std::fmt::Write as _;
use std::time::Duration;

use super::{Client, Cluster, poll};

const SINGLE: &str = "[server]\nshards = 1\n[[keyspace]]\nn = 1\nserial = true\n";

fn id_of(client: &mut Client) -> u64 {
    client.send(b"CLIENT ID\r\n");
    client.until("\r\n").trim_start_matches(':').trim().parse().unwrap()
}

fn list(client: &mut Client) -> String {
    client.send(b"CLIENT LIST\r\nPING\r\n");
    client.until("+PONG\r\n")
}

#[test]
fn the_rates_in_the_first_info_of_a_connection_leave_out_an_earlier_burst() {
    let cluster = Cluster::start(1, SINGLE);
    let mut client = Client::new(cluster.resp_addr("n1"));
    let word = "w".repeat(500);
    for _ in 0..100 {
        client.send(format!("ECHO {word}\r\n").repeat(100).as_bytes());
        client.expect(&format!("$500\r\n{word}\r\n").repeat(100));
    }
    poll("each rate is that of these few commands, and far below the average since the start", || {
        // Asking more often would be a burst itself.
        std::thread::park_timeout(Duration::from_millis(20));
        let mut client = Client::new(cluster.resp_addr("n1"));
        client.send(b"INFO server stats\r\nQUIT\r\n");
        let text = client.rest();
        let field = |name: &str| -> f64 {
            text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).unwrap().parse().unwrap()
        };
        let seconds = field("uptime_in_seconds") + 1.0;
        let rates_and_totals = [
            (field("instantaneous_ops_per_sec"), field("total_commands_processed")),
            (field("instantaneous_input_kbps") * 1024.0, field("total_net_input_bytes")),
            (field("instantaneous_output_kbps") * 1024.0, field("total_net_output_bytes")),
        ];
        rates_and_totals.iter().all(|(rate, total)| *rate > 0.0 && *rate < total / seconds / 2.0)
    });
}

#[test]
fn the_id_of_a_client_ends_no_client_of_another_node() {
    let cluster = Cluster::start(2, "[[keyspace]]\nn = 2\n");
    cluster.wait_for_links();
    let [mut first, mut second] = ["n1", "n2"].map(|node| Client::new(cluster.resp_addr(node)));
    let ids = [&mut first, &mut second].map(id_of);
    assert!(ids[0] != ids[1] && ids.iter().all(|id| *id < 1 << 53), "{ids:?}");
    Client::new(cluster.resp_addr("n2")).assert_reply(&format!("CLIENT KILL ID {}", ids[0]), ":0\r\n");
    assert!(!list(&mut second).contains(&format!("id={} ", ids[0])));
}

#[test]
fn with_all_clients_the_list_shows_what_the_clients_of_the_live_nodes_do() {
    let mut cluster = Cluster::start(3, "[resp]\nall_clients = true\n");
    cluster.wait_for_links();
    let [mut asking, mut worker, mut listener] =
        ["n1", "n2", "n3"].map(|node| Client::new(cluster.resp_addr(node)));
    worker.assert_reply("CLIENT SETNAME worker\r\nGET k", "+OK\r\n$-1\r\n");
    listener.assert_reply("SUBSCRIBE c", "*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n");
    let has_line = |text: &str, words: &[&str]| {
        text.lines().any(|line| words.iter().all(|word| line.split(' ').any(|it| it == *word)))
    };
    poll("both are listed", || {
        let text = list(&mut asking);
        has_line(&text, &["name=worker", "flags=N", "sub=0", "cmd=get"])
            && has_line(&text, &["flags=P", "sub=1", "cmd=subscribe"])
    });
    cluster.kill("n3");
    let text = list(&mut asking);
    assert!(text.contains("name=worker") && !text.contains("flags=P"), "{text}");
}

#[test]
fn a_single_node_counts_receivers_and_keys_wherever_it_is_asked() {
    let cluster = Cluster::start(1, SINGLE);
    let [mut client, mut listener] = [(); 2].map(|()| Client::new(cluster.resp_addr("n1")));
    let publish = "MULTI\r\nPUBLISH c m\r\nEXEC\r\nEVAL \"return redis.call('publish', 'c', 'm')\" 0";
    client.assert_reply(publish, "+OK\r\n+QUEUED\r\n*1\r\n:0\r\n:0\r\n");
    listener.assert_reply("SUBSCRIBE c", "*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n");
    client.assert_reply(publish, "+OK\r\n+QUEUED\r\n*1\r\n:1\r\n:1\r\n");
    client.assert_reply("MSET a 1 b 2 c 3\r\nDEL a\r\nDBSIZE", "+OK\r\n:1\r\n:2\r\n");
    client
        .assert_reply("MULTI\r\nDEL b\r\nDBSIZE\r\nEXEC", "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:1\r\n:1\r\n");
}

#[test]
fn pipelined_writes_and_messages_keep_their_order() {
    let cluster = Cluster::start(1, SINGLE);
    let [mut client, mut listener] = [(); 2].map(|()| Client::new(cluster.resp_addr("n1")));
    listener.assert_reply("SUBSCRIBE c", "*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n");
    let (mut sent, mut messages) = (String::new(), String::new());
    for number in 100..300 {
        write!(sent, "SET k {number}\r\nPUBLISH c {number}\r\n").unwrap();
        write!(messages, "*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$3\r\n{number}\r\n").unwrap();
    }
    client.assert_reply(sent.trim_end(), &"+OK\r\n:1\r\n".repeat(200));
    listener.expect(&messages);
}

#[test]
fn a_refusal_says_unknown_command_only_if_redis_7_2_would() {
    let cluster = Cluster::start(1, SINGLE);
    for (command, is_unknown) in [("HEXPIRE h 1 FIELDS 1 f", true), ("FT.INFO i", true), ("MONITOR", false)] {
        let mut client = Client::new(cluster.resp_addr("n1"));
        client.send(format!("{command}\r\n").as_bytes());
        let reply = client.until("\r\n");
        assert!(
            reply.starts_with("-UNSUPPORTED") && reply.contains("unknown command") == is_unknown,
            "{reply}"
        );
    }
}
