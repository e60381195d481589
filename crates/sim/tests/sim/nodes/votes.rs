//! When a node begins to embed votes in their records, and what a counter takes then.

use quorate_store::Store;
use quorate_types::{KeyVote, Level};
use quorate_wire::{Command, CommandResult, PROTOCOL_MAX, RequestBody, ResponseBody, SENT_ONCE};

use super::harness::{Cluster, Plan, SECOND, keyspace};

const KEY: &str = "cnt:000000000001";

fn increment(cluster: &mut Cluster, node: usize, key: &str, expected: i64) {
    let (key, commands) = (key.to_owned().into(), vec![Command::Increment(1)]);
    let body = RequestBody::Change { keyspace: keyspace(), key, commands, id: Some(SENT_ONCE) };
    let ResponseBody::Changed(changed) = cluster.call(node, body) else { panic!("the change has failed") };
    assert_eq!(changed.results, [CommandResult::Integer(expected)]);
    cluster.run(SECOND);
}

fn store(cluster: &Cluster, node: usize) -> &Store {
    cluster.shards(node).next().expect("a node has a shard").store()
}

/// Takes a checkpoint on each of `nodes`, and returns which of them embed votes then.
fn checkpoint(cluster: &mut Cluster, nodes: &[usize]) -> Vec<bool> {
    for node in nodes {
        cluster.sim.checkpoint(node + 1);
    }
    cluster.run(SECOND);
    nodes.iter().map(|node| store(cluster, *node).embeds_votes()).collect()
}

fn restart_with(cluster: &mut Cluster, node: usize, protocol: u16) {
    if cluster.is_up(node) {
        cluster.kill(node);
    }
    cluster.sim.set_protocol(node + 1, protocol);
    cluster.start(node);
    cluster.run(2 * SECOND);
}

fn chain_bytes(cluster: &Cluster, node: usize) -> usize {
    let vote = store(cluster, node).vote(keyspace(), cluster.ring.token(KEY.as_bytes()), KEY.as_bytes());
    vote.and_then(KeyVote::chain).expect("it was changed recently").bytes.len()
}

#[all_tests::only("long")]
#[test]
fn the_format_and_the_compact_chains_wait_for_an_older_member_even_if_it_is_down() {
    let mut cluster = Cluster::new(Plan::new(1));
    let (replicas, older) = (cluster.replicas(KEY), cluster.outsider(KEY));
    restart_with(&mut cluster, older, 7);
    cluster.kill(older);
    increment(&mut cluster, replicas[0], KEY, 1);
    assert_eq!(checkpoint(&mut cluster, &replicas), [false; 3]);
    let long = chain_bytes(&cluster, replicas[0]);
    restart_with(&mut cluster, older, PROTOCOL_MAX);
    assert_eq!(checkpoint(&mut cluster, &replicas), [true; 3]);
    assert_eq!(checkpoint(&mut cluster, &[older]), [false], "it has no votes");
    increment(&mut cluster, replicas[0], KEY, 2);
    assert_eq!(chain_bytes(&cluster, replicas[1]), 14);
    restart_with(&mut cluster, older, 7);
    increment(&mut cluster, replicas[0], KEY, 3);
    assert_eq!(chain_bytes(&cluster, replicas[1]), long);
}

#[test]
fn a_counter_with_three_copies_takes_fifteen_bytes_more_than_a_put() {
    let mut cluster = Cluster::new(Plan::new(1));
    let replicas = cluster.replicas(KEY);
    let mut others = (2..).map(|n| format!("cnt:{n:012}")).filter(|key| cluster.replicas(key) == replicas);
    let [first, plain] = [(); 2].map(|()| others.next().expect("there are more keys"));
    increment(&mut cluster, replicas[0], &first, 1);
    checkpoint(&mut cluster, &replicas);
    let bytes = |cluster: &Cluster| store(cluster, replicas[1]).memory().index_bytes;
    let before = bytes(&cluster);
    cluster.put(replicas[0], &plain, "1", Level::All);
    let between = bytes(&cluster);
    increment(&mut cluster, replicas[0], KEY, 1);
    assert_eq!((between - before, bytes(&cluster) - between), (49, 64));
}
