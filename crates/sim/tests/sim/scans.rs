//! Whole scans, which must list exactly the live keys. Random plans judge only the records that a scan returns.

use std::time::Duration;

use quorate_sim::cluster::{Cluster, ClusterSpec, Membership};
use quorate_transport::memory::LinkFaults;
use quorate_types::{Consistency, PARTITIONS, PageStart, PartitionId};
use quorate_wire::internal::{RequestBody, ResponseBody};
use quorate_wire::{Change, NodeSettings, PROTOCOL_CHANGES, PageOutcome, ScanQuery, ScanScope, Scanner};

use crate::keyspaces::{KEYS, apply, put_all};

const LEVEL: Option<Consistency> = Some(Consistency::Quorum);

/// Scans through node `k`, and returns the sorted keys and the number of requests.
fn scan(cluster: &mut Cluster, k: usize, prefix: &'static str, limit: u32) -> (Vec<String>, usize) {
    let mut query = ScanQuery::new(cluster.keyspace(), LEVEL, limit);
    query.prefix = prefix.into();
    let mut scanner = Scanner::new(query, 0..PARTITIONS, PageStart::First);
    let (mut keys, mut requests) = (Vec::new(), 0);
    while scanner.position().is_some() {
        let round: Vec<_> = std::iter::from_fn(|| scanner.next_request()).collect();
        // In reverse, so that later partitions are answered first.
        for (ticket, body) in round.into_iter().rev() {
            scanner.on_response(ticket, cluster.execute(k, body), |failure| failure);
            requests += 1;
        }
        while let Some(page) = scanner.next_page() {
            keys.extend(
                page.unwrap().entries.iter().map(|(key, _)| String::from_utf8_lossy(key).into_owned()),
            );
        }
    }
    assert!(keys.is_sorted_by_key(|key| cluster.topology().ring().token(key.as_bytes())));
    keys.sort();
    (keys, requests)
}

/// The keys that [`put_all`] writes.
fn written(prefix: &str) -> Vec<String> {
    let mut keys: Vec<_> = (0..KEYS).map(|i| format!("{prefix}{i}")).collect();
    keys.sort();
    keys
}

/// Three members, of which n3 has missed that the keys `old` were deleted, and that `new` and `other` were written.
fn with_stale_n3(spec: ClusterSpec) -> Cluster {
    let membership = Membership { spares: spec.nodes - 3, ..Membership::default() };
    let mut cluster = Cluster::start_with(1, spec.without_handoff(), membership, LinkFaults::default());
    put_all(&mut cluster, "old");
    cluster.kill(3);
    for key in written("old") {
        assert!(cluster.delete(1, &key, Consistency::Quorum).is_written());
    }
    put_all(&mut cluster, "new");
    put_all(&mut cluster, "other");
    cluster.set_shards(3, 3);
    cluster.restart(3);
    cluster.run_for(Duration::from_secs(1));
    assert!(cluster.copy(3, b"new0").is_none());
    cluster
}

#[test]
fn a_scan_through_a_stale_node_with_other_shards_lists_the_live_keys_in_few_requests() {
    let mut cluster = with_stale_n3(ClusterSpec::default().with_nodes(3).with_shards(2));
    let (keys, requests) = scan(&mut cluster, 3, "", 1_000);
    assert_eq!(keys, [written("new"), written("other")].concat());
    assert!(requests < 120, "{requests} requests");
    assert_eq!(scan(&mut cluster, 3, "o", 1).0, written("other"));
}

#[test]
fn a_scan_applies_its_prefix_if_the_replicas_run_an_older_release() {
    let mut spec = ClusterSpec::default().with_nodes(3);
    spec.tuning.protocol = PROTOCOL_CHANGES;
    assert_eq!(scan(&mut with_stale_n3(spec), 3, "o", 1_000).0, written("other"));
}

#[test]
fn scans_miss_no_key_while_a_node_joins() {
    let mut cluster = with_stale_n3(ClusterSpec::default());
    apply(&mut cluster, 1, 1, Change::Add(vec![NodeSettings::named("n4")]));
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

    let (behind, keyspace, mut cut) = (behind(&cluster), cluster.keyspace(), 0);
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
        if let ResponseBody::Page(PageOutcome::WithFurther { further, is_cut, .. }) = cluster.execute(3, body)
        {
            assert!(further.iter().all(|(_, entries)| !entries.is_empty()), "{further:?}");
            cut += usize::from(is_cut);
        }
    }
    assert!(cut > 0, "n2 was never asked for an incomplete partition after a complete one");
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
}
