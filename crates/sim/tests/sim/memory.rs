//! Replicas whose keys fill their memory.

use std::time::Duration;

use quorate_sim::cluster::{Cluster, ClusterSpec, Remedy, Storage, WriteResult};
use quorate_types::{ByteSize, KeyspaceId, Level, Refusal};
use quorate_wire::{Admin, AdminReply, Change, ExpiryRequest, Failure, KeyspaceEdit, RequestBody};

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
    assert_eq!(result, WriteResult::Failed(Failure::Refused(Refusal::MemoryFull)));
    written
}

#[all_tests::only("long")]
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

#[all_tests::only("long")]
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

#[all_tests::only("long")]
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

/// Writes values of 1,000 bytes to the cache `pages`. Returns how many keys n1 has evicted so far.
fn write_pages(cluster: &mut Cluster, numbers: std::ops::Range<u32>, ttl_ms: u64) -> u64 {
    let keyspace = KeyspaceId::of_name("pages");
    for number in numbers {
        let (key, value) = (number.to_string().into(), vec![7; 1_000].into());
        let (level, expiry) = (Some(Level::Quorum), ExpiryRequest::TtlMs(ttl_ms));
        cluster.call(1, RequestBody::Put { keyspace, key, value, level, expiry, version: None });
        cluster.run_for(Duration::from_millis(100));
    }
    cluster.running_shards(1).iter().map(|shard| shard.store().cache_usage(keyspace).evicted_keys).sum()
}

/// A cache with a few live values, and with twice its size in expired ones that wait for a dead node. None is evicted yet.
fn cache_with_expired_values() -> Cluster {
    let (mut cluster, mut edit) = (Cluster::start(1, ClusterSpec::default()), KeyspaceEdit::default());
    edit.cache_bytes_max = Some(ByteSize(64 << 10));
    let create = Change::CreateKeyspace { name: "pages".to_owned(), edit };
    assert!(matches!(cluster.admin(1, Admin::apply(1, create)), AdminReply::Applied(_)));
    cluster.run_for(Duration::from_secs(1));
    cluster.kill(4);
    assert_eq!(write_pages(&mut cluster, 0..10, 86_400_000), 0);
    assert_eq!(write_pages(&mut cluster, 10..130, 100), 0);
    cluster
}

#[all_tests::only("long")]
#[test]
fn expired_values_that_wait_for_a_dead_node_do_not_evict_live_ones_from_a_cache() {
    assert!(write_pages(&mut cache_with_expired_values(), 130..220, 86_400_000) > 0);
}

#[all_tests::only("long")]
#[test]
fn expired_values_count_for_a_cache_once_they_take_much_of_the_free_disk_space() {
    let (mut cluster, mut storage) = (cache_with_expired_values(), Storage::default());
    storage.full_disks = Some(Remedy::Delete);
    cluster.set_storage(storage);
    let evicted = [100 << 20, 0].map(|free_bytes| {
        cluster.set_free_space(1, Some(free_bytes));
        cluster.run_for(Duration::from_secs(2));
        write_pages(&mut cluster, 0..0, 0) > 0
    });
    assert_eq!(evicted, [false, true]);
}

#[all_tests::only("long")]
#[test]
fn a_node_that_is_loading_refuses_the_writes_that_it_cannot_hold_and_gets_them_as_hints() {
    let mut cluster = Cluster::start(1, ClusterSpec::default().with_nodes(3));
    assert!(cluster.put(1, "k", "old", Level::All).is_written());
    cluster.checkpoint(3);
    cluster.kill(3);
    cluster.set_index_bytes_max(3, Some(1 << 20));
    cluster.restart(3);
    cluster.stall_disk(3, Duration::from_secs(3));
    cluster.run_for(Duration::from_secs(1));
    let value = |number: u32| format!("{number:8000}");
    for number in 0..200 {
        assert!(cluster.put(1, "k", &value(number), Level::Quorum).is_written());
    }
    assert!(cluster.is_loading(3));
    let refused = cluster.counters(3)["limit_loading"];
    assert!((50..200).contains(&refused), "{refused}");
    cluster.run_for(Duration::from_secs(5));
    assert_eq!(cluster.copy(3, b"k").unwrap().value.unwrap(), value(199));
    assert_eq!((cluster.hints_pending(1), cluster.violations()), (0, &[][..]));
}
