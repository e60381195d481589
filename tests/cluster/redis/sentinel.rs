//! Clients that are set up for Redis Sentinel.

use quorate_test_support::cluster::Cluster;
use quorate_test_support::connection::Connection;

use super::{Client, prepare};

const SENTINEL_PORT: u16 = 26379;

/// The node to which the Sentinel address of node `k` sends clients, if it names one.
fn named_by(cluster: &Cluster, k: usize) -> Option<usize> {
    let mut sentinel = Client(Connection::to(&cluster.listener(k, SENTINEL_PORT), None));
    sentinel.send("SENTINEL get-master-addr-by-name mymaster");
    let reply = sentinel.reply();
    (1..=3).find(|&named| reply == format!("*[{}]", cluster.listener(named, 7379).replace(':', " ")))
}

#[test]
fn when_the_named_node_is_killed_the_others_name_one_that_has_its_writes() {
    let mut cluster = prepare(3, "");
    for k in 1..=3 {
        let (id, addr) = (format!("id = \"n{k}\"\n"), cluster.listener(k, SENTINEL_PORT));
        cluster.edit_config(|text| text.replace(&id, &format!("{id}sentinel_addr = \"{addr}\"\n")));
    }
    cluster.start_all();
    cluster.await_members(&[1, 2, 3]);
    let await_named = |cluster: &Cluster, asked: usize, killed: Option<usize>| {
        let mut named = None;
        cluster.await_that("a running node is named", || {
            named = named_by(cluster, asked);
            named.is_some() && named != killed
        });
        named.expect("one was named")
    };
    let first = await_named(&cluster, 1, None);
    Client::at(&cluster, first).check("SET k v", "+OK");
    cluster.kill(first);
    for asked in cluster.running() {
        let next = await_named(&cluster, asked, Some(first));
        Client::at(&cluster, next).check("GET k", "v");
    }
}
