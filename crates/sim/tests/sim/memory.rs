//! Replicas whose keys fill their memory.

use std::time::Duration;

use quorate_sim::cluster::{Cluster, ClusterSpec, WriteResult};
use quorate_types::{KeyspaceId, Level, Refusal};
use quorate_wire::internal::RequestBody;
use quorate_wire::{Admin, AdminReply, Change, ClusterChange, ExpiryRequest, KeyspaceEdit};

use crate::keyspaces::apply;

/// Enough for about a hundred keys.
const LIMIT: usize = 4_000;
const PURGED_WITHIN: Duration = Duration::from_secs(20);

/// A cluster of four, 120 keys of one partition, and its three replicas followed by the other node.
fn start() -> (Cluster, Vec<String>, [usize; 4]) {
    let mut spec = ClusterSpec::default();
    (spec.tuning.repair_interval_ms, spec.tuning.purge_delay_ms) = (2_000, 4_000);
    let cluster = Cluster::start(1, spec);
    let names = (100_000..).map(|number: u32| number.to_string());
    let keys: Vec<String> =
        names.filter(|key| cluster.partition_of(key.as_bytes()).0 == 0).take(120).collect();
    let mut nodes = cluster.replicas_of(keys[0].as_bytes());
    nodes.extend((1..=4).find(|k| !nodes.contains(k)));
    (cluster, keys, nodes.try_into().unwrap())
}

/// Writes until a key is not written, which must be for lack of memory. Returns the number of the written ones.
fn fill(cluster: &mut Cluster, k: usize, keys: &[String], level: Level) -> usize {
    let results = keys.iter().map(|key| cluster.put(k, key, "v", level));
    let (written, result) = results.enumerate().find(|(_, result)| !result.is_written()).unwrap();
    assert_eq!(result, WriteResult::Refused(Refusal::memory_full()));
    written
}

#[test]
fn with_one_replica_full_and_one_down_every_node_refuses_new_keys_and_takes_overwrites() {
    let (mut cluster, keys, [full, roomy, down, other]) = start();
    cluster.set_index_bytes_max(full, Some(LIMIT));
    cluster.kill(down);
    cluster.run_for(Duration::from_secs(3));
    let written = fill(&mut cluster, roomy, &keys, Level::Quorum);
    for k in [full, roomy, other] {
        for level in [Level::Quorum, Level::Linearizable] {
            assert_eq!(fill(&mut cluster, k, &keys[written..], level), 0);
            assert!(cluster.put(k, &keys[0], "w", level).is_written());
        }
        assert!(cluster.put(k, &keys[written + k], "v", Level::One).is_written());
    }
    cluster.restart(down);
    cluster.run_for(Duration::from_secs(10));
    assert_eq!(cluster.value(other, &keys[written], Level::All), None);
}

#[test]
fn deletions_free_a_full_replica_that_lacks_other_keys_of_their_partition() {
    let (mut cluster, keys, [full, ..]) = start();
    cluster.set_index_bytes_max(full, Some(LIMIT));
    let is_missed = |key: &String| {
        assert!(cluster.put(full, key, "", Level::Quorum).is_written());
        cluster.copy(full, key.as_bytes()).is_none()
    };
    let missed = keys.iter().position(is_missed).unwrap();
    for key in &keys[..missed / 2] {
        assert!(cluster.delete(full, key, Level::All).is_written());
    }
    assert_eq!(fill(&mut cluster, full, &keys[missed + 1..], Level::All), 0);
    cluster.run_for(PURGED_WITHIN);
    assert!(cluster.put(full, &keys[missed + 1], "v", Level::All).is_written());
}

#[test]
fn the_copies_of_a_lost_member_move_although_deleted_keys_fill_the_memory_of_all_others() {
    let (mut cluster, ..) = start();
    (1..=3).for_each(|k| cluster.set_index_bytes_max(k, Some(LIMIT)));
    let keys = (100_000..).map(|number: u32| number.to_string());
    let keys: Vec<String> =
        keys.filter(|key| cluster.replicas_of(key.as_bytes()).contains(&4)).take(200).collect();
    cluster.kill(4);
    cluster.run_for(Duration::from_secs(3));
    for key in &keys[..fill(&mut cluster, 1, &keys, Level::Quorum)] {
        assert!(cluster.delete(1, key, Level::Quorum).is_written());
    }
    cluster.run_for(PURGED_WITHIN);
    apply(&mut cluster, 1, 1, Change::Remove { names: vec!["n4".to_owned()], is_lost: true });
    cluster.run_for(3 * PURGED_WITHIN);
    assert_eq!(cluster.unbalanced(), None);
    assert!(keys[150..].iter().all(|key| cluster.put(1, key, "v", Level::All).is_written()));
}

#[test]
fn expired_values_that_wait_for_a_dead_node_do_not_evict_live_ones_from_a_cache() {
    let (mut cluster, keyspace) = (Cluster::start(1, ClusterSpec::default()), KeyspaceId::of_name("pages"));
    let mut edit = KeyspaceEdit::default();
    edit.cache_bytes_max = Some(64 << 10);
    let create = ClusterChange::CreateKeyspace { name: "pages".to_owned(), edit };
    assert!(matches!(cluster.admin(1, Admin::apply(1, create)), AdminReply::Applied(_)));
    cluster.run_for(Duration::from_secs(1));
    cluster.kill(4);
    let mut write_and_count_evicted = |numbers: std::ops::Range<u32>, ttl_ms| {
        for number in numbers {
            let (key, value) = (number.to_string().into(), vec![7; 1_000].into());
            let (level, expiry) = (Some(Level::Quorum.into()), ExpiryRequest::TtlMs(ttl_ms));
            cluster.execute(1, RequestBody::Put { keyspace, key, value, level, expiry, version: None });
            cluster.run_for(Duration::from_millis(100));
        }
        let shards = cluster.running_shards(1).iter();
        shards.map(|shard| shard.store().cache_usage(keyspace).evicted_keys).sum::<u64>()
    };
    assert_eq!(write_and_count_evicted(0..10, 86_400_000), 0);
    assert_eq!(write_and_count_evicted(10..130, 100), 0);
    assert!(write_and_count_evicted(130..220, 86_400_000) > 0);
}
