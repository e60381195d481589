//! What the pages of ranges cost, and how they fail. Random plans judge what they return.

use std::time::Duration;

use quorate_sim::cluster::{Cluster, ClusterSpec, Storage};
use quorate_types::{Direction, KeyRange, KeyspaceId, Level, Refusal};
use quorate_wire::{
    Admin, AdminReply, Change, Entries, Failure, KeyspaceEdit, NodeSettings, PageOutcome, RangeRequest,
    RequestBody, ResponseBody, ScanContent,
};

use super::{LEVEL, live_keys, peer_reads, start_with_stale_n3, with_stale_n3, written};
use crate::keyspaces::{apply, put_all};

fn make_ordered(cluster: &mut Cluster) {
    let mut edit = KeyspaceEdit::default();
    edit.ordered = Some(true);
    let alter = Change::AlterKeyspace { name: "default".to_owned(), edit };
    assert!(matches!(cluster.admin(1, Admin::apply(76, alter)), AdminReply::Applied(_)));
    cluster.run_for(Duration::from_secs(1));
}

fn request(keyspace: KeyspaceId, limit: u32) -> RangeRequest {
    RangeRequest { keyspace, range: KeyRange::default(), limit, level: LEVEL, content: ScanContent::Records }
}

fn page(cluster: &mut Cluster, k: usize, request: &RangeRequest) -> Result<PageOutcome, Failure> {
    match cluster.call(k, RequestBody::Range(Box::new(request.clone()))) {
        ResponseBody::Page(outcome) => Ok(outcome),
        ResponseBody::Failed(quorate_wire::FailedIn::Scan, failure) => Err(failure),
        other => panic!("{other:?}"),
    }
}

fn pages(cluster: &mut Cluster, k: usize, mut request: RangeRequest) -> Vec<Entries> {
    let mut pages = Vec::new();
    loop {
        let outcome = page(cluster, k, &request);
        let Ok(PageOutcome::Page { entries, next }) = outcome else { panic!("{outcome:?}") };
        pages.push(entries);
        let Some(next) = next else { return pages };
        request.range = request.range.after(&next);
    }
}

fn keys(pages: &[Entries]) -> Vec<String> {
    pages.iter().flatten().map(|(key, _)| String::from_utf8_lossy(key).into_owned()).collect()
}

#[test]
fn a_range_is_refused_until_its_keyspace_is_ordered_and_then_asks_each_shard_of_one_other_node_once() {
    let mut cluster = Cluster::start(1, ClusterSpec::default().with_nodes(3).with_shards(2));
    put_all(&mut cluster, "k");
    let all = request(cluster.keyspace(), 100);
    let refused = page(&mut cluster, 1, &all);
    assert!(matches!(&refused, Err(Failure::Refused(Refusal::NotOrdered { .. }))), "{refused:?}");
    make_ordered(&mut cluster);
    let before = peer_reads(&cluster, 1..=3);
    assert_eq!(keys(&pages(&mut cluster, 1, all.clone())), written("k"));
    assert_eq!((peer_reads(&cluster, 1..=3) - before, cluster.counters(1)["range_rereads"]), (2, 0));

    cluster.kill(2);
    cluster.kill(3);
    cluster.run_for(Duration::from_secs(1));
    assert_eq!(page(&mut cluster, 1, &all), Err(Failure::Unavailable { required: 2, alive: 1 }));
}

#[test]
fn a_stale_node_gets_the_values_from_the_others_and_skips_its_deleted_keys_in_both_directions() {
    let mut cluster = with_stale_n3(ClusterSpec::default().with_nodes(3).with_shards(2));
    make_ordered(&mut cluster);
    let mut expected = live_keys();
    for direction in [Direction::Ascending, Direction::Descending] {
        let request = RangeRequest { range: KeyRange::all(direction), ..request(cluster.keyspace(), 7) };
        let pages = pages(&mut cluster, 3, request);
        assert_eq!(keys(&pages), expected);
        assert!(pages.iter().flatten().all(|(_, record)| record.value.as_deref() == Some(b"v")));
        expected.reverse();
    }
    assert!(cluster.counters(3)["range_rereads"] > 0);
}

#[test]
fn deleted_keys_do_not_count_for_the_limit_of_a_page() {
    let mut cluster = Cluster::start(1, ClusterSpec::default().with_nodes(3));
    make_ordered(&mut cluster);
    for key in written("a") {
        assert!(cluster.delete(1, &key, Level::All).is_written());
    }
    assert!(cluster.put(1, "b", "v", Level::All).is_written());
    let one = request(cluster.keyspace(), 1);
    let pages = pages(&mut cluster, 1, one);
    assert_eq!((pages.len(), keys(&pages)), (1, vec!["b".to_owned()]));
}

#[all_tests::only("long")]
#[test]
fn a_range_lists_the_live_keys_while_a_node_hangs_and_while_another_joins() {
    let mut cluster = start_with_stale_n3(ClusterSpec::default().with_nodes(6), 5, 2);
    make_ordered(&mut cluster);
    let all = request(cluster.keyspace(), 30);
    cluster.pause(4);
    assert_eq!(keys(&pages(&mut cluster, 3, all.clone())), live_keys());
    assert!(cluster.counters(3)["reads_hedged"] > 0);
    cluster.resume(4);
    cluster.run_for(Duration::from_secs(1));
    apply(&mut cluster, 1, 1, Change::add(vec![NodeSettings::named("n6")], None));
    for k in [3, 1, 3, 2] {
        assert_eq!(keys(&pages(&mut cluster, k, all.clone())), live_keys());
    }
    assert_eq!(cluster.violations(), [""; 0]);
}

#[all_tests::only("long")]
#[test]
fn values_on_disk_in_many_partitions_come_in_one_page_and_large_ones_within_its_bytes() {
    let mut spec = ClusterSpec::default().with_nodes(3).with_shards(8);
    spec.tuning.wal_segment_bytes = 8 << 20;
    let mut cluster = Cluster::start(1, spec);
    make_ordered(&mut cluster);
    let (small, large) = ("s".repeat(2_000), "l".repeat(600_000));
    let values = written("k")
        .into_iter()
        .map(|key| (key, &small))
        .chain(["l1", "l2"].map(|key| (key.to_owned(), &large)));
    let values: Vec<_> = values.collect();
    for (key, value) in &values {
        assert!(cluster.put(1, key, value, Level::All).is_written());
    }
    let mut storage = Storage::default();
    storage.memory_bytes_max = Some(1);
    (1..=3).for_each(|k| cluster.checkpoint(k));
    cluster.set_storage(storage);
    cluster.run_for(Duration::from_secs(1));
    let all = request(cluster.keyspace(), 100);
    let of_small = RangeRequest { range: KeyRange::default().with_prefix(b"k"), ..all.clone() };
    assert_eq!(keys(&pages(&mut cluster, 1, of_small)[..1]), written("k"));
    let pages = pages(&mut cluster, 1, all);
    assert!(pages.iter().all(|page| page.iter().filter(|(key, _)| key.starts_with(b"l")).count() <= 1));
    let found = pages.iter().flatten().map(|(key, record)| (&key[..], record.value.as_deref().unwrap()));
    assert!(found.eq(values.iter().map(|(key, value)| (key.as_bytes(), value.as_bytes()))));
}
