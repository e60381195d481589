//! Values that are on disk only: which requests read them, and what becomes of siblings.

use std::time::Duration;

use quorate_sim::cluster::Storage;
use quorate_types::{
    CausalContext, ConflictPolicy, KeyspacePolicy, Level, ReadOutcome, ReadRepairPolicy, Refusal,
};
use quorate_wire::{ChangeId, Command, Condition, ExpiryRequest, Failure, RequestBody, ResponseBody};

use super::harness::{Cluster, Plan, SECOND, expiring_put_body, get_body, is_written, keyspace, version_of};
use super::siblings::{causal_put_body, get, put, values};

const VALUE: &str = "a value that is long enough to be evicted";

/// A cluster whose nodes keep no value in memory that they can evict.
fn without_cache(policy: KeyspacePolicy) -> Cluster {
    let mut cluster = Cluster::new(Plan { policy, ..Plan::new(1) });
    let mut storage = Storage::default();
    storage.memory_bytes_max = Some(0);
    cluster.sim.set_storage(storage);
    cluster.run(SECOND);
    evict(&mut cluster);
    cluster
}

fn with_siblings() -> Cluster {
    without_cache(KeyspacePolicy { conflict: ConflictPolicy::Siblings, ..KeyspacePolicy::default() })
}

fn evict(cluster: &mut Cluster) {
    cluster.run(Duration::from_millis(20));
    for node in 0..4 {
        if cluster.is_up(node) {
            cluster.sim.checkpoint(node + 1);
        }
    }
    cluster.run(Duration::from_millis(20));
}

fn disk_reads(cluster: &Cluster) -> u64 {
    (0..4).flat_map(|node| cluster.shards(node)).map(|shard| shard.store().memory().misses).sum()
}

/// How many replicas have the value of `k` on disk only.
fn cold_copies(cluster: &Cluster) -> usize {
    let token = cluster.ring.token(b"k");
    let shards = cluster.replicas("k").into_iter().flat_map(|node| cluster.shards(node));
    shards.filter(|shard| shard.store().read(keyspace(), token, b"k").ready().is_none()).count()
}

fn exists(cluster: &mut Cluster, node: usize) -> ReadOutcome {
    let body = RequestBody::Exists { keyspace: keyspace(), key: "k".into(), level: Some(Level::All) };
    let ResponseBody::Read(outcome) = cluster.call(node, body) else { panic!("the read was refused") };
    outcome
}

/// Whether the deletion has found the key.
fn delete_if_exists(cluster: &mut Cluster, node: usize) -> bool {
    let commands = vec![Command::Delete(Condition::Exists)];
    let body = RequestBody::Change { keyspace: keyspace(), key: "k".into(), commands, id: ChangeId::New };
    let ResponseBody::Changed(changed) = cluster.call(node, body) else { panic!("the change has failed") };
    changed.is_written
}

#[test]
fn no_node_reads_its_disk_to_tell_whether_a_key_exists_or_to_delete_it() {
    for (n, read_repair) in
        [(3, ReadRepairPolicy::Blocking), (3, ReadRepairPolicy::Background), (1, ReadRepairPolicy::Off)]
    {
        let mut cluster = without_cache(KeyspacePolicy { n, read_repair, ..KeyspacePolicy::default() });
        for node in [cluster.replicas("k")[0], cluster.outsider("k")] {
            let written =
                cluster.write(node, expiring_put_body("k", VALUE, Level::All, ExpiryRequest::AtMs(1 << 50)));
            evict(&mut cluster);
            assert_eq!(cold_copies(&cluster), n);
            let ReadOutcome::Found { record } = exists(&mut cluster, node) else { panic!("the key exists") };
            assert_eq!((record.version, record.expiry.at_ms), (version_of(&written), Some(1 << 50)));
            assert_eq!([(); 2].map(|()| delete_if_exists(&mut cluster, node)), [true, false]);
            assert!(matches!(exists(&mut cluster, node), ReadOutcome::Deleted { .. }));
        }
        assert_eq!(disk_reads(&cluster), 0, "{n} copies, {read_repair:?}");
    }
}

/// A cluster in which one replica, which is returned, has missed the value of `k` and gets no hint.
fn with_a_stale_replica(expiry: ExpiryRequest) -> (Cluster, usize) {
    let mut cluster = without_cache(KeyspacePolicy { hinted_handoff: false, ..KeyspacePolicy::default() });
    let replicas = cluster.replicas("k");
    cluster.kill(replicas[2]);
    cluster.run(SECOND);
    assert!(is_written(&cluster.write(replicas[0], expiring_put_body("k", VALUE, Level::Quorum, expiry))));
    cluster.start(replicas[2]);
    cluster.run(SECOND);
    evict(&mut cluster);
    assert_eq!(cluster.copy(replicas[2], "k"), None);
    (cluster, replicas[2])
}

#[test]
fn a_replica_that_such_a_read_finds_behind_is_repaired_with_the_value() {
    let (mut cluster, stale) = with_a_stale_replica(ExpiryRequest::Never);
    assert!(matches!(exists(&mut cluster, stale), ReadOutcome::Found { .. }));
    assert_eq!(cluster.copy(stale, "k").unwrap().value.unwrap(), VALUE);
}

#[test]
fn a_round_that_deletes_nothing_proposes_the_record_with_its_value() {
    let (mut cluster, stale) = with_a_stale_replica(ExpiryRequest::TtlMs(1));
    cluster.kill(cluster.replicas("k")[0]);
    assert!(!delete_if_exists(&mut cluster, stale));
    assert_eq!(cluster.copy(stale, "k").unwrap().value.unwrap(), VALUE);
}

#[test]
fn writes_merge_with_siblings_on_disk_and_their_dots_join_into_one_range() {
    let mut cluster = with_siblings();
    for node in [cluster.replicas("k")[0], cluster.outsider("k")].repeat(2) {
        put(&mut cluster, node, VALUE, CausalContext::default());
        evict(&mut cluster);
        assert_eq!(cold_copies(&cluster), 3);
    }
    let all = get(&mut cluster, 0);
    assert_eq!((all.values.len(), all.context.ranges().len()), (4, 1));
    put(&mut cluster, 0, "resolved", all.context);
    assert_eq!(values(&mut cluster, 1), ["resolved"]);
}

#[test]
fn a_write_goes_on_while_the_disk_does_not_return_the_siblings_for_its_dot() {
    let mut cluster = with_siblings();
    let node = cluster.replicas("k")[0];
    put(&mut cluster, node, VALUE, CausalContext::default());
    evict(&mut cluster);
    cluster.sim.slow_disk(node + 1, Duration::from_millis(400));
    put(&mut cluster, node, "second", CausalContext::default());
    let all = get(&mut cluster, (node + 1) % 4);
    assert_eq!((all.values.len(), all.context.ranges().len()), (2, 2));
}

/// Flips so many bits that the value of `k` can't be read at `node`.
fn damage(cluster: &mut Cluster, node: usize) {
    cluster.sim.flip_bits_of_runs(node + 1, 200, 1);
}

#[test]
fn a_replica_with_damaged_siblings_acknowledges_no_write_and_gets_the_merge_of_the_others() {
    let mut cluster = with_siblings();
    let (node, long) = (cluster.replicas("k")[0], VALUE.repeat(20));
    put(&mut cluster, node, &long, CausalContext::default());
    evict(&mut cluster);
    damage(&mut cluster, node);
    put(&mut cluster, node, "second", CausalContext::default());
    assert_eq!(cluster.counter(node, "applied"), 1);
    cluster.run_until(10 * SECOND, |cluster| cluster.counter(node, "values_given_up") == 1);
    assert_eq!(cluster.copy(node, "k"), cluster.copy(cluster.replicas("k")[1], "k"));
    assert_eq!(values(&mut cluster, node), ["second", &long]);
}

#[test]
fn siblings_that_no_replica_can_read_stay_lost_until_an_operator_gives_them_up() {
    let mut cluster = with_siblings();
    let replicas = cluster.replicas("k");
    put(&mut cluster, 0, &VALUE.repeat(20), CausalContext::default());
    evict(&mut cluster);
    for &node in &replicas {
        damage(&mut cluster, node);
    }
    assert!(matches!(cluster.failure(0, get_body("k", Level::All)), Failure::Refused(_)));
    cluster.run(2 * SECOND);
    assert!(!is_written(&cluster.put(0, "k", "refused", Level::Quorum)));
    for &node in &replicas {
        let shard = cluster.shards(node).next().unwrap();
        assert!(shard.is_only_copy(shard.store().lost_values().keys().next().unwrap()));
    }
}

#[test]
fn a_full_cluster_refuses_what_adds_to_the_siblings_in_memory_and_takes_what_resolves_them() {
    let mut cluster = with_siblings();
    for _ in 0..2 {
        put(&mut cluster, 0, VALUE, CausalContext::default());
    }
    (1..=4).for_each(|k| cluster.sim.set_index_bytes_max(k, Some(0)));
    cluster.run(SECOND);
    evict(&mut cluster);
    assert_eq!(cold_copies(&cluster), 3);
    let full = ResponseBody::refused(Refusal::MemoryFull);
    for node in [cluster.replicas("k")[0], cluster.outsider("k")] {
        assert_eq!(
            cluster.call(node, causal_put_body("third", CausalContext::default(), ExpiryRequest::Never)),
            full
        );
    }
    let seen = get(&mut cluster, 0).context;
    let seen = put(&mut cluster, 0, "one", seen);
    assert_eq!(values(&mut cluster, 0), ["one"]);
    assert_ne!(cluster.call(0, causal_put_body(VALUE, seen, ExpiryRequest::Never)), full);
}
