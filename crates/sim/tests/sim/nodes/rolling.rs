//! Rolling restarts with other `[[keyspace]]` entries.

use std::time::Duration;

use quorate_coordinator::KeyspacePolicy;
use quorate_types::{KeyspaceId, Level, ReadOutcome, WriteOutcome};
use quorate_wire::{KeyspaceSpec, RequestBody, ResponseBody};

use super::harness::{Cluster, Plan, get_body, is_written, put_body};

const KEYS: usize = 40;

fn orders() -> KeyspaceId {
    KeyspaceId::of_name("orders")
}

fn policy(n: usize) -> KeyspacePolicy {
    KeyspacePolicy { n, ..KeyspacePolicy::default() }
}

/// Restarts `node` with these keyspaces and their `n`, and waits until all see it.
fn restart(cluster: &mut Cluster, node: usize, keyspaces: &[(&str, usize)]) {
    cluster.kill(node);
    let entries = keyspaces.iter().map(|&(name, n)| KeyspaceSpec::new(name, policy(n)));
    cluster.sim.set_keyspace_entries(node + 1, entries.collect());
    if cluster.replicas("k").len() > 2 {
        serves_the_old_keyspace(cluster, &format!("n{node} is down"));
    }
    cluster.start(node);
    cluster
        .run_until(Duration::from_secs(2), |c| (0..4).all(|a| (0..4).all(|b| a == b || c.sees_alive(a, b))));
    serves_the_old_keyspace(cluster, &format!("n{node} is back"));
}

/// Every node takes writes and reads of every key at QUORUM.
fn serves_the_old_keyspace(cluster: &mut Cluster, when: &str) {
    let up: Vec<usize> = (0..4).filter(|&node| cluster.is_up(node)).collect();
    cluster.run(Duration::from_millis(5));
    for i in 0..KEYS {
        let (key, by) = (format!("k{i}"), up[i % up.len()]);
        let written = cluster.put(by, &key, when, Level::Quorum);
        assert!(is_written(&written), "{when}: {key} by n{by}: {written:?}");
        assert_eq!(cluster.value(up[(i + 1) % up.len()], &key, Level::Quorum), when);
    }
}

fn in_orders(mut body: RequestBody) -> RequestBody {
    if let RequestBody::Put { keyspace, .. } | RequestBody::Get { keyspace, .. } = &mut body {
        *keyspace = orders();
    }
    body
}

fn put_order(cluster: &mut Cluster, node: usize, key: &str) -> WriteOutcome {
    cluster.write(node, in_orders(put_body(key, "an order", Level::Quorum, None)))
}

fn get_order(cluster: &mut Cluster, node: usize, key: &str) -> ReadOutcome {
    match cluster.call(node, in_orders(get_body(key, Level::Quorum))) {
        ResponseBody::Read(outcome) => outcome,
        other => panic!("{other:?}"),
    }
}

fn founded(shards: usize, n: usize) -> Cluster {
    Cluster::new(Plan { policy: policy(n), ..Plan::new(shards) })
}

fn serves_orders(cluster: &mut Cluster, when: usize) {
    for i in 0..KEYS {
        let key = format!("order {when} {i}");
        let written = put_order(cluster, i % 4, &key);
        assert!(is_written(&written), "{key}: {written:?}");
        let found = get_order(cluster, (i + 1) % 4, &key);
        assert!(matches!(found, ReadOutcome::Found { .. }), "{key}: {found:?}");
    }
}

#[all_tests::only("long")]
#[test]
fn a_new_keyspace_is_served_by_all_nodes_after_the_first_restart_and_stays_when_its_entry_is_removed() {
    for shards in [1, 2] {
        let mut cluster = founded(shards, 3);
        let both = [("default", 3), ("orders", 3)];
        for restarts in 0..8 {
            restart(&mut cluster, restarts % 4, if restarts < 4 { &both } else { &both[..1] });
            serves_orders(&mut cluster, restarts);
        }
        cluster.run(Duration::from_secs(30));
        assert_eq!(cluster.differing(), []);
        assert_eq!(cluster.all_counters("hints_dropped"), 0);
    }
}

#[all_tests::only("long")]
#[test]
fn an_edited_n_makes_or_drops_the_copies_of_earlier_writes() {
    for (shards, old, new) in [(1, 2, 3), (2, 4, 3)] {
        let mut cluster = founded(shards, old);
        let keys: Vec<String> = (0..KEYS).map(|i| format!("earlier {i}")).collect();
        assert!(keys.iter().all(|key| is_written(&cluster.put(0, key, "v", Level::Quorum))));
        (0..4).for_each(|node| restart(&mut cluster, node, &[("default", new)]));
        cluster.run(Duration::from_secs(30));
        assert_eq!(cluster.replicas("k").len(), new);
        assert!((0..4).all(|a| (0..4).all(|b| cluster.hints_for(a, b) == 0)));
        assert_eq!(cluster.differing(), []);
        for key in &keys {
            let is_as_placed =
                |node| cluster.copy(node, key).is_some() == cluster.replicas(key).contains(&node);
            assert!((0..4).all(is_as_placed), "{key} with n = {old} before");
        }
    }
}
