//! Whole scans, which must list exactly the live keys. Random plans judge only the records that a scan returns.

mod ranges;

use std::time::Duration;

use quorate_sim::cluster::{Cluster, ClusterSpec, Datacenters, Membership, Storage};
use quorate_transport::memory::LinkFaults;
use quorate_types::{Level, PARTITIONS, PageStart, PartitionId};
use quorate_wire::{
    Change, NodeSettings, PageOutcome, RequestBody, ResponseBody, ScanContent, ScanQuery, ScanScope, Scanner,
};

use crate::keyspaces::{KEYS, apply, put_all};

const LEVEL: Option<Level> = Some(Level::Quorum);

/// Scans through node `k`, and returns the sorted keys and the number of requests.
fn scan(cluster: &mut Cluster, k: usize, prefix: &'static str, limit: u32) -> (Vec<String>, usize) {
    let mut query = ScanQuery::new(cluster.keyspace(), LEVEL, limit);
    query.prefix = prefix.into();
    list(cluster, k, query)
}

/// The same for any query.
fn list(cluster: &mut Cluster, k: usize, query: ScanQuery) -> (Vec<String>, usize) {
    let has_values = query.content == ScanContent::Records;
    let mut scanner = Scanner::new(query, 0..PARTITIONS, PageStart::First);
    let (mut keys, mut requests) = (Vec::new(), 0);
    while scanner.position().is_some() {
        let round: Vec<_> = std::iter::from_fn(|| scanner.next_request()).collect();
        // In reverse, so that later partitions are answered first.
        for (ticket, body) in round.into_iter().rev() {
            scanner.on_response(ticket, cluster.call(k, body), |failure| failure);
            requests += 1;
        }
        while let Some(page) = scanner.next_page() {
            for (key, record) in page.unwrap().entries {
                assert_eq!(!record.value.unwrap().is_empty(), has_values);
                keys.push(String::from_utf8_lossy(&key).into_owned());
            }
        }
    }
    assert!(keys.is_sorted_by_key(|key| cluster.topology().ring().token(key.as_bytes())));
    keys.sort();
    (keys, requests)
}

fn keys_at(cluster: &Cluster, level: Level) -> ScanQuery {
    let mut query = ScanQuery::new(cluster.keyspace(), Some(level), 1_000);
    query.content = ScanContent::Keys;
    query
}

/// The requests for reads that these nodes have got from others.
fn peer_reads(cluster: &Cluster, nodes: impl Iterator<Item = usize>) -> u64 {
    nodes.filter(|k| cluster.is_up(*k)).map(|k| cluster.counters(k)["peer_reads"]).sum()
}

/// The keys that [`put_all`] writes.
fn written(prefix: &str) -> Vec<String> {
    let mut keys: Vec<_> = (0..KEYS).map(|i| format!("{prefix}{i}")).collect();
    keys.sort();
    keys
}

/// Three members, of which n3 has missed that the keys `old` were deleted, and that `new` and `other` were written.
fn with_stale_n3(spec: ClusterSpec) -> Cluster {
    let cluster = start_with_stale_n3(spec, 3, 3);
    assert!(cluster.copy(3, b"new0").is_none());
    cluster
}

/// The same with any number of `members`. n3 comes back with so many `shards`.
fn start_with_stale_n3(spec: ClusterSpec, members: usize, shards: usize) -> Cluster {
    let membership = Membership { spares: spec.nodes - members, ..Membership::default() };
    let mut cluster = Cluster::start_with(1, spec.without_handoff(), membership, LinkFaults::default());
    put_all(&mut cluster, "old");
    cluster.kill(3);
    for key in written("old") {
        assert!(cluster.delete(1, &key, Level::Quorum).is_written());
    }
    put_all(&mut cluster, "new");
    put_all(&mut cluster, "other");
    cluster.set_shards(3, shards);
    cluster.restart(3);
    cluster.run_for(Duration::from_secs(1));
    cluster
}

#[all_tests::only("long")]
#[test]
fn a_scan_through_a_stale_node_with_other_shards_lists_the_live_keys_in_few_requests() {
    let mut cluster = with_stale_n3(ClusterSpec::default().with_nodes(3).with_shards(2));
    let (keys, requests) = scan(&mut cluster, 3, "", 1_000);
    assert_eq!(keys, [written("new"), written("other")].concat());
    assert!(requests < 120, "{requests} requests");
    assert_eq!(scan(&mut cluster, 3, "o", 1).0, written("other"));
}

#[all_tests::only("long")]
#[test]
fn scans_miss_no_key_while_a_node_joins() {
    let mut cluster = with_stale_n3(ClusterSpec::default());
    apply(&mut cluster, 1, 1, Change::add(vec![NodeSettings::named("n4")], None));
    assert!(cluster.unbalanced().is_some());
    for k in [3, 1, 3] {
        assert_eq!(scan(&mut cluster, k, "o", 1_000).0, written("other"));
    }
}

#[test]
fn a_scan_does_not_count_a_new_disk_for_the_partitions_that_it_has_not_pulled() {
    let mut cluster = with_stale_n3(ClusterSpec::default().with_nodes(3));
    cluster.kill(2);
    cluster.wipe_disk(2);
    cluster.restart(2);
    let behind = |cluster: &Cluster| cluster.active_topology(2).behind.clone();
    let has_begun = |cluster: &Cluster| (1..PARTITIONS - 20).contains(&behind(cluster).len());
    cluster.run_until("n2 has pulled some partitions", Duration::from_secs(20), has_begun).unwrap();
    // Only n1 has the keys. n2 can pull no more of them, but n3 still reaches both.
    cluster.partition(&[1], &[2]);
    assert_eq!(scan(&mut cluster, 3, "o", 1_000).0, written("other"));

    let (behind, keyspace, mut replaced) = (behind(&cluster), cluster.keyspace(), 0);
    let with_keys: Vec<_> = written("other").iter().map(|key| cluster.partition_of(key.as_bytes())).collect();
    let incomplete: Vec<_> = behind.iter().filter(|partition| with_keys.contains(partition)).collect();
    for partition in PartitionId::all().filter(|partition| !behind.contains(*partition)).take(20) {
        let scope = Box::new(ScanScope::new("other".into(), incomplete.clone()));
        let body = RequestBody::Scan {
            keyspace,
            partition,
            start: PageStart::First,
            limit: 1_000,
            level: LEVEL,
            scope,
        };
        let before = [1, 2].map(|k| peer_reads(&cluster, k..=k));
        if let ResponseBody::Page(PageOutcome::WithFurther { further, .. }) = cluster.call(3, body) {
            assert!(further.iter().all(|(_, entries)| !entries.is_empty()), "{further:?}");
            // n2 has the first partition, so n1 is asked too only for those that n2 has left out.
            let were_both_asked = (1..=2).all(|k| peer_reads(&cluster, k..=k) > before[k - 1]);
            replaced += usize::from(were_both_asked && !further.is_empty());
        }
    }
    assert!(replaced > 0, "n2 was never asked for an incomplete partition after a complete one");
}

fn live_keys() -> Vec<String> {
    [written("new"), written("other")].concat()
}

#[all_tests::only("long")]
#[test]
fn on_twelve_nodes_a_scan_asks_each_node_once_for_256_partitions_also_if_one_is_dead_or_hangs() {
    let mut cluster = start_with_stale_n3(ClusterSpec::default().with_nodes(12), 12, 1);
    let (query, before) = (keys_at(&cluster, Level::Quorum), peer_reads(&cluster, 1..=12));
    assert_eq!(list(&mut cluster, 3, query.clone()), (live_keys(), 16));
    assert!(peer_reads(&cluster, 1..=12) - before <= 16 * 11);
    assert_eq!(list(&mut cluster, 1, query.clone()), (live_keys(), 16));
    assert_eq!(scan(&mut cluster, 3, "o", 1).0, written("other"));

    // The stale n3 and one other replica still have every write.
    cluster.pause(5);
    let (keys, requests) = list(&mut cluster, 3, query.clone());
    assert!(keys == live_keys() && requests <= 24, "{requests} requests for {keys:?}");
    cluster.kill(5);
    cluster.run_for(Duration::from_secs(1));
    assert_eq!(list(&mut cluster, 3, query), (live_keys(), 16));
    assert_eq!(cluster.violations(), [""; 0]);
}

#[all_tests::only("long")]
#[test]
fn a_page_that_does_not_end_its_partition_asks_only_the_replicas_of_that() {
    let mut cluster = Cluster::start(1, ClusterSpec::default().with_nodes(12));
    let keys = (0..).map(|i| format!("k{i}")).filter(|key| cluster.partition_of(key.as_bytes()).0 == 0);
    for key in keys.take(3).collect::<Vec<_>>() {
        assert!(cluster.put(1, &key, "v", Level::All).is_written());
    }
    let (k, before) = (cluster.replicas_of(b"k0")[0], peer_reads(&cluster, 1..=12));
    let query = ScanQuery::new(cluster.keyspace(), LEVEL, 2);
    let (_, body) = Scanner::<()>::new(query, 0..PARTITIONS, PageStart::First).next_request().unwrap();
    let page = cluster.call(k, body);
    assert!(matches!(page, ResponseBody::Page(PageOutcome::Page { next: Some(_), .. })), "{page:?}");
    assert!(peer_reads(&cluster, 1..=12) - before <= 2);
}

#[all_tests::only("long")]
#[test]
fn a_scan_of_many_nodes_with_different_numbers_of_shards_lists_the_live_keys_in_few_requests() {
    let mut cluster = start_with_stale_n3(ClusterSpec::default().with_nodes(6).with_shards(2), 6, 3);
    let query = keys_at(&cluster, Level::Quorum);
    for k in [1, 3] {
        let (keys, requests) = list(&mut cluster, k, query.clone());
        assert!(keys == live_keys() && requests < 120, "{requests} requests for {keys:?}");
    }
}

#[all_tests::only("long")]
#[test]
fn a_scan_of_partitions_that_move_misses_no_key_and_takes_few_requests() {
    let mut cluster = start_with_stale_n3(ClusterSpec::default().with_nodes(7), 6, 1);
    apply(&mut cluster, 1, 1, Change::add(vec![NodeSettings::named("n7")], None));
    let query = keys_at(&cluster, Level::Quorum);
    let is_moving = |cluster: &Cluster| {
        let keyspace = cluster.active_topology(3).topology.keyspace(cluster.keyspace()).unwrap();
        PartitionId::all().any(|partition| keyspace.replica_sets(partition).replicas().count() > 3)
    };
    cluster.run_until("partitions move", Duration::from_secs(10), is_moving).unwrap();
    // The new node stays empty, and the moves do not end.
    cluster.partition(&[7], &[1, 2, 4, 5, 6]);
    for k in [3, 1] {
        let (keys, requests) = list(&mut cluster, k, query.clone());
        assert!(keys == live_keys() && requests <= 32, "{requests} requests for {keys:?}");
    }
    assert!(is_moving(&cluster));
    cluster.heal_all();
    for k in [3, 1, 3] {
        assert_eq!(list(&mut cluster, k, query.clone()).0, live_keys());
    }
}

#[all_tests::only("long")]
#[test]
fn a_scan_at_a_local_level_asks_no_node_of_another_data_centre() {
    let nodes = [("east".to_owned(), (1..=5).collect()), ("west".to_owned(), (6..=10).collect())];
    let mut datacenters = Datacenters::default();
    datacenters.copies = nodes.iter().map(|(name, _)| (name.clone(), 3)).collect();
    (datacenters.nodes, datacenters.rtt_ms) = (nodes.into(), 80);
    let (spec, membership) = (ClusterSpec::default().with_nodes(10), Membership::default());
    let mut cluster = Cluster::start_in_datacenters(1, spec, membership, datacenters, LinkFaults::default());
    put_all(&mut cluster, "k");
    cluster.run_for(Duration::from_secs(1));
    let (local, before) = (keys_at(&cluster, Level::LocalQuorum), peer_reads(&cluster, 6..=10));
    assert_eq!(list(&mut cluster, 1, local), (written("k"), 16));
    assert_eq!(peer_reads(&cluster, 6..=10), before);
    let each = keys_at(&cluster, Level::EachQuorum);
    let (keys, requests) = list(&mut cluster, 1, each);
    assert!(keys == written("k") && requests <= 24, "{requests} requests for {keys:?}");
    assert!(peer_reads(&cluster, 6..=10) > before);
}

#[test]
fn a_scan_of_keys_does_not_stop_at_values_on_disk() {
    let mut cluster = Cluster::start(1, ClusterSpec::default().with_nodes(3));
    for key in written("k") {
        assert!(cluster.put(1, &key, &"v".repeat(2_000), Level::All).is_written());
    }
    let mut storage = Storage::default();
    storage.memory_bytes_max = Some(1);
    (1..=3).for_each(|k| cluster.checkpoint(k));
    cluster.set_storage(storage);
    cluster.run_for(Duration::from_secs(1));
    let (keys, requests) = scan(&mut cluster, 1, "", 1_000);
    assert!(
        keys == written("k") && requests > KEYS,
        "each value on disk ends a request, but there were {requests}"
    );
    let query = keys_at(&cluster, Level::Quorum);
    assert_eq!(list(&mut cluster, 1, query), (written("k"), 16));
}

#[cfg(feature = "mutants")]
#[test]
fn each_planted_bug_fails_one_of_these_tests() {
    use quorate_types::mutants::scans::{Mutant, with};

    let fails = |bug, test: fn()| std::panic::catch_unwind(|| with(Some(bug), test)).is_err();
    assert!(fails(
        Mutant::MergesOneReplica,
        a_scan_through_a_stale_node_with_other_shards_lists_the_live_keys_in_few_requests
    ));
    assert!(fails(
        Mutant::ReadsIncomplete,
        a_scan_does_not_count_a_new_disk_for_the_partitions_that_it_has_not_pulled
    ));
    assert!(fails(
        Mutant::FurtherMissesLevel,
        on_twelve_nodes_a_scan_asks_each_node_once_for_256_partitions_also_if_one_is_dead_or_hangs
    ));
    assert!(fails(Mutant::KeysAreRecords, a_scan_of_keys_does_not_stop_at_values_on_disk));
}
