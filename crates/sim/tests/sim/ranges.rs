//! What the random plans with ranges can't show: they have few keys, and the checker lets a lost disk excuse a missing key.

use std::time::Duration;

use quorate_sim::cluster::{Capacity, Cluster, ClusterSpec};
use quorate_types::Level::{All, Quorum};
use quorate_types::{Direction, KeyRange, PARTITIONS, WriteOutcome};
use quorate_wire::{
    Admin, AdminReply, Change, ExpiryRequest, KeyspaceEdit, PageOutcome, RangeRequest, RequestBody,
    ResponseBody, ScanContent,
};

use crate::keyspaces::{KEYS, put_all};

const DEAD_KEYS: usize = 5_000;
/// A little more than the dead keys of one page.
const STEP_RECORDS_MAX: u64 = 4_500;

fn start_ordered(spec: ClusterSpec) -> Cluster {
    let (mut cluster, mut edit) = (Cluster::start(1, spec), KeyspaceEdit::default());
    edit.ordered = Some(true);
    let change = Change::AlterKeyspace { name: "default".to_owned(), edit };
    assert!(matches!(cluster.admin(1, Admin::apply(1, change)), AdminReply::Applied(_)));
    cluster
}

/// The keys of each page of the whole keyspace, through node `k`.
fn pages(cluster: &mut Cluster, k: usize, direction: Direction) -> Vec<Vec<String>> {
    let (mut pages, mut rest) = (Vec::new(), Some(KeyRange::all(direction)));
    while let Some(range) = rest {
        let (keyspace, level, content) = (cluster.keyspace(), Some(Quorum), ScanContent::Records);
        let request = RangeRequest { keyspace, range: range.clone(), limit: 100, level, content };
        let response = cluster.call(k, RequestBody::Range(Box::new(request)));
        let ResponseBody::Page(PageOutcome::Page { entries, next }) = response else {
            panic!("{response:?}")
        };
        pages.push(entries.iter().map(|(key, _)| String::from_utf8_lossy(key).into_owned()).collect());
        rest = next.map(|next| range.after(&next));
    }
    pages
}

#[all_tests::only("long")]
#[test]
fn a_page_examines_only_a_part_of_the_deleted_and_expired_keys_before_the_next_live_one() {
    // A single replica would purge so many dead keys within moments.
    let mut cluster = start_ordered(ClusterSpec::default().with_nodes(2).with_n(2));
    for key in ["a", "z"] {
        assert!(cluster.put(1, key, "v", All).is_written());
    }
    for number in 0..DEAD_KEYS {
        let (keyspace, key, level, version) =
            (cluster.keyspace(), format!("k{number:05}").into(), Some(All), None);
        let body = if number < DEAD_KEYS / 2 {
            RequestBody::Delete { keyspace, key, level, version }
        } else {
            RequestBody::Put {
                keyspace,
                key,
                value: "v".into(),
                level,
                expiry: ExpiryRequest::TtlMs(1),
                version,
            }
        };
        assert!(matches!(cluster.call(1, body), ResponseBody::Write(WriteOutcome::Written { .. })));
    }
    cluster.run_for(Duration::from_secs(1));
    let mut capacity = Capacity::default();
    capacity.step_records_max = Some(STEP_RECORDS_MAX);
    cluster.set_capacity(capacity);
    assert_eq!(pages(&mut cluster, 1, Direction::Ascending), [["a"], ["z"]]);
    assert_eq!(pages(&mut cluster, 1, Direction::Descending), [["z"], ["a"]]);
    assert_eq!(cluster.counters(1)["range_keys_examined"], 2 * (DEAD_KEYS as u64 + 2));
    assert_eq!(cluster.violations(), [""; 0]);

    // The bound does count the keys that a page examines.
    capacity.step_records_max = Some(STEP_RECORDS_MAX / 2);
    cluster.set_capacity(capacity);
    pages(&mut cluster, 1, Direction::Ascending);
    assert!(cluster.violations()[0].ends_with("(X1)"), "{:?}", cluster.violations());
}

#[all_tests::only("long")]
#[test]
fn a_range_does_not_count_a_new_disk_that_has_not_pulled_its_keys() {
    // n2 asks one of the others first, and each of them is once the new disk.
    for new in [1, 3] {
        let mut cluster = start_ordered(ClusterSpec::default().with_nodes(3).without_handoff());
        cluster.kill(2);
        put_all(&mut cluster, "k");
        cluster.restart(2);
        cluster.run_for(Duration::from_secs(1));
        cluster.kill(new);
        cluster.wipe_disk(new);
        cluster.restart(new);
        let has_begun =
            |cluster: &Cluster| (1..PARTITIONS - 20).contains(&cluster.active_topology(new).behind.len());
        cluster.run_until("some partitions are pulled", Duration::from_secs(20), has_begun).unwrap();
        // The new disk can pull no more keys from the only node that has all. n2 still reaches both.
        cluster.partition(&[1], &[3]);
        assert!((0..KEYS).any(|number| cluster.copy(new, format!("k{number}").as_bytes()).is_none()));
        assert_eq!(pages(&mut cluster, 2, Direction::Ascending).concat().len(), KEYS);
    }
}

#[cfg(feature = "mutants")]
#[test]
fn that_test_fails_if_the_new_disk_counts() {
    use quorate_types::mutants::scans::{Mutant, with};

    let test = a_range_does_not_count_a_new_disk_that_has_not_pulled_its_keys;
    assert!(std::panic::catch_unwind(|| with(Some(Mutant::CountsIncomplete), test)).is_err());
}
