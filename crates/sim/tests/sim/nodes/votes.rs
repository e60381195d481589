//! What a counter takes when its vote is embedded in its record.

use quorate_store::Store;
use quorate_types::Level;
use quorate_wire::{ChangeId, Command, CommandResult, RequestBody, ResponseBody};

use super::harness::{Cluster, Plan, SECOND, keyspace};

const KEY: &str = "cnt:000000000001";

fn increment(cluster: &mut Cluster, node: usize, key: &str, expected: i64) {
    let (key, commands) = (key.to_owned().into(), vec![Command::Increment(1)]);
    let body = RequestBody::Change { keyspace: keyspace(), key, commands, id: ChangeId::SentOnce };
    let ResponseBody::Changed(changed) = cluster.call(node, body) else { panic!("the change has failed") };
    assert_eq!(changed.results, [CommandResult::Integer(expected)]);
    cluster.run(SECOND);
}

fn store(cluster: &Cluster, node: usize) -> &Store {
    cluster.shards(node).next().expect("a node has a shard").store()
}

#[test]
fn a_counter_with_three_copies_takes_fifteen_bytes_more_than_a_put() {
    let mut cluster = Cluster::new(Plan::new(1));
    let replicas = cluster.replicas(KEY);
    let mut others = (2..).map(|n| format!("cnt:{n:012}")).filter(|key| cluster.replicas(key) == replicas);
    let [first, plain] = [(); 2].map(|()| others.next().expect("there are more keys"));
    increment(&mut cluster, replicas[0], &first, 1);
    for node in &replicas {
        cluster.sim.checkpoint(node + 1);
    }
    cluster.run(SECOND);
    let bytes = |cluster: &Cluster| store(cluster, replicas[1]).memory().index_bytes;
    let before = bytes(&cluster);
    cluster.put(replicas[0], &plain, "1", Level::All);
    let between = bytes(&cluster);
    increment(&mut cluster, replicas[0], KEY, 1);
    assert_eq!((between - before, bytes(&cluster) - between), (49, 64));
}
