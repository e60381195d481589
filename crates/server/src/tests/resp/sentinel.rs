//! Sentinel clients and cluster clients, which a node refers to other nodes.

use std::time::Duration;

use quorate_node::Drain;

use super::super::cluster::{Cluster, poll};
use super::super::http::{send, send_with};
use super::{Client, ONE};

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const ONE_SHARD: &str = "[server]\nshards = 1\n";

fn with_sentinels(nodes: usize, extra: &str) -> Cluster {
    with_sentinels_silent_after(nodes, "500ms", extra)
}

fn with_sentinels_silent_after(nodes: usize, silent_after: &'static str, extra: &str) -> Cluster {
    let mut cluster = Cluster::start(0, &format!("{ONE_SHARD}{extra}"));
    (cluster.nodes, cluster.has_sentinels, cluster.silent_after) = (nodes, true, silent_after);
    NODES[..nodes].iter().for_each(|node| cluster.restart(node));
    cluster
}

/// The replies to `lines` on one line, without the lengths of strings. A connection that is refused gets none.
fn replies(addr: std::net::SocketAddr, lines: &str) -> String {
    let mut client = Client::new(addr);
    let _ = std::io::Write::write_all(&mut client.0, format!("{lines}\r\nQUIT\r\n").as_bytes());
    let text = client.rest();
    text.strip_suffix("+OK\r\n")
        .unwrap_or(&text)
        .lines()
        .filter(|line| !line.starts_with('$'))
        .collect::<Vec<_>>()
        .join(" ")
}

/// The address of a node for Redis clients, as events have it.
fn announced(cluster: &Cluster, node: &str) -> String {
    cluster.resp_addr(node).to_string().replace(':', " ")
}

/// Waits until all of `asked` name the same one of `candidates`, and returns that.
fn agreed(cluster: &Cluster, asked: &[&str], candidates: &[&'static str]) -> &'static str {
    let mut named = None;
    poll("all name the same node", || {
        let ask =
            |node: &&str| replies(cluster.sentinel_addr(node), "SENTINEL get-master-addr-by-name mymaster");
        let answers: Vec<String> = asked.iter().map(ask).collect();
        let is_named =
            |node: &&str| answers.iter().all(|answer| *answer == format!("*2 {}", announced(cluster, node)));
        named = candidates.iter().copied().find(is_named);
        named.is_some()
    });
    named.unwrap()
}

fn await_listed(cluster: &Cluster, node: &str) {
    poll("the other two are listed", || {
        replies(cluster.sentinel_addr(node), "SENTINEL sentinels mymaster").matches("flags sentinel").count()
            == 2
    });
}

fn others(node: &str) -> Vec<&'static str> {
    NODES.into_iter().filter(|other| *other != node).collect()
}

fn has_metric(cluster: &Cluster, node: &str, line: &str) -> bool {
    send(cluster.http_addr(node), "GET /metrics", "").1.lines().any(|found| found == line)
}

#[test]
fn all_nodes_lead_clients_past_a_dead_node_and_a_drained_one_and_a_return_moves_nobody() {
    // A node closes its subscribers while it knows no ready node. So all must be ready, and stay so on a busy machine.
    let mut cluster = with_sentinels_silent_after(3, "20s", "");
    let is_ranked =
        |node: &&str| cluster.replica(node).state.referrals.ranking.lock().own_report().since_ms.is_some();
    poll("all are ready", || NODES.iter().all(is_ranked));
    let first = agreed(&cluster, &NODES, &NODES);
    assert_eq!(replies(cluster.resp_addr(first), "ROLE"), "*3 master :0 *0");
    let (rest, old) = (others(first), announced(&cluster, first));
    await_listed(&cluster, first);
    let mut subscriber = Client::new(cluster.sentinel_addr(rest[0]));
    subscriber.send(b"SUBSCRIBE +switch-master\r\n");
    subscriber.until(":1\r\n");

    cluster.kill(first);
    let second = agreed(&cluster, &rest, &rest);
    let event = subscriber.until(&format!(" {}\r\n", announced(&cluster, second)));
    assert!(event.contains(&format!("\r\nmymaster {old} ")), "{event}");

    cluster.restart(first);
    assert_eq!(agreed(&cluster, &NODES, &NODES), second);

    cluster.replica(second).state.drain(Drain::Clients);
    agreed(&cluster, &NODES, &others(second));
}

#[test]
fn a_node_that_is_cut_off_closes_only_the_clients_that_it_cannot_serve_and_names_no_node() {
    let cluster = with_sentinels(3, "");
    let named = agreed(&cluster, &NODES, &NODES);
    cluster.wait_for_links();
    let [mut at_quorum, mut at_one] = [(); 2].map(|()| Client::new(cluster.resp_addr(named)));
    at_quorum.assert_reply("SET k v", "+OK\r\n");
    at_one.assert_reply("KV.CONSISTENCY READ ONE WRITE ONE", "+OK\r\n");
    let mut asker = Client::new(cluster.sentinel_addr(named));
    asker.assert_reply("PING", "+PONG\r\n");

    cluster.replica(named).isolate();
    poll("one client is closed", || has_metric(&cluster, named, "quorate_resp_closed_unserved_total 1"));
    assert_eq!([at_quorum.rest(), asker.rest()], ["", ""]);
    at_one.assert_reply("SET k w", "+OK\r\n");
    assert_eq!(replies(cluster.sentinel_addr(named), "PING"), "");
    agreed(&cluster, &others(named), &others(named));
    poll("later clients get the cause", || {
        replies(cluster.resp_addr(named), "SET k x").starts_with("-NOREPLICAS")
    });
}

#[test]
fn a_node_that_wakes_executes_nothing_for_the_clients_that_it_had() {
    let cluster = with_sentinels(3, "[[keyspace]]\nserial = true\n");
    let frozen = agreed(&cluster, &NODES, &NODES);
    poll("the journal needs only a majority", || NODES.iter().all(|node| cluster.replica(node).is_founded()));
    let mut worker = Client::new(cluster.resp_addr(frozen));
    worker.assert_reply("PING", "+PONG\r\n");
    cluster.replica(frozen).pause();
    let next = agreed(&cluster, &others(frozen), &others(frozen));
    worker.send(b"BRPOP jobs 0\r\n");
    let paused_by = cluster.replica(frozen).state.clock.mono();
    let mut producer = Client::new(cluster.resp_addr(next));
    producer.assert_reply("RPUSH jobs one", ":1\r\n");
    poll("it is a pause", || {
        cluster.replica(frozen).state.clock.mono().since(paused_by) > Duration::from_millis(1_500)
    });
    cluster.replica(frozen).resume();
    assert_eq!(worker.rest(), "");
    producer.assert_reply("LLEN jobs", ":1\r\n");
    assert_eq!(agreed(&cluster, &NODES, &NODES), next);
}

#[test]
fn a_cut_off_node_stays_named_if_it_serves_all_databases() {
    let keyspace = "[[keyspace]]\nread = \"ONE\"\nwrite = \"ONE\"\n";
    for (more, is_named) in [("", true), ("[[keyspace]]\nname = \"db1\"\nserial = true\n", false)] {
        let mut cluster = with_sentinels(3, &format!("{keyspace}{more}"));
        let named = agreed(&cluster, &NODES, &NODES);
        await_listed(&cluster, named);
        for node in others(named) {
            cluster.kill(node);
        }
        poll("it lists both as down, or refuses", || {
            let listed = replies(cluster.sentinel_addr(named), "SENTINEL sentinels mymaster");
            if is_named { listed.matches("s_down").count() == 2 } else { listed.is_empty() }
        });
    }
}

#[test]
fn the_port_needs_the_password_unless_it_is_open_and_limits_its_clients() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("password");
    std::fs::write(&file, "secret").unwrap();
    let resp = format!("{ONE}[resp]\npassword_file = {:?}\n", file.display().to_string());
    let closed = with_sentinels(1, &resp);
    poll("it answers", || replies(closed.sentinel_addr("n1"), "PING").starts_with("-NOAUTH"));
    assert_eq!(replies(closed.sentinel_addr("n1"), "AUTH secret\r\nPING"), "+OK +PONG");

    let open = with_sentinels(1, &format!("{resp}sentinel_open = true\nsentinel_connections_max = 1\n"));
    let addr = open.sentinel_addr("n1");
    poll("it answers", || replies(addr, "PING") == "+PONG");
    assert!(replies(open.resp_addr("n1"), "GET k").starts_with("-NOAUTH"));
    let has_metric = |line: &str| {
        let login = "authorization: Bearer default.secret\r\n";
        send_with(open.http_addr("n1"), "GET /metrics", login, "").1.lines().any(|found| found == line)
    };
    poll("no client is left", || has_metric("quorate_resp_sentinel_connections 0"));
    let mut only = Client::new(addr);
    only.assert_reply("PING", "+PONG\r\n");
    assert_eq!(Client::new(addr).rest(), "-ERR max number of clients reached\r\n");
    only.send(b"*1\r\n$9999\r\n");
    assert!(only.rest().contains("sentinel_input_max"));
    assert!(has_metric("quorate_limit_hits_total{limit=\"sentinel_input_max\"} 1"));
}

#[test]
fn no_node_gives_slots_to_one_that_is_drained_or_cut_off() {
    let cluster = Cluster::start(3, &format!("{ONE_SHARD}[resp]\ncluster = true\n"));
    let await_slots = |asked: &str, expected: &[&str]| {
        poll(&format!("{asked} gives slots to {expected:?}"), || {
            let slots = replies(cluster.resp_addr(asked), "CLUSTER SLOTS");
            let has_slots = |node: &&str| slots.contains(&format!(" :{} ", cluster.resp_addr(node).port()));
            NODES.into_iter().filter(has_slots).eq(expected.iter().copied())
        });
    };
    await_slots("n1", &NODES);
    cluster.replica("n1").isolate();
    for asked in NODES {
        await_slots(asked, &["n2", "n3"]);
    }
    cluster.replica("n1").resume();
    await_slots("n2", &NODES);
    cluster.replica("n3").state.drain(Drain::Clients);
    await_slots("n2", &["n1", "n2"]);
}
