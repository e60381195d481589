//! The work of a step does not grow with its partition.

use std::time::Duration;

use quorate_sim::cluster::{Capacity, Cluster, ClusterSpec};
use quorate_types::Level::{All, Quorum};
use quorate_wire::Change;

use crate::keyspaces::apply;

const KEYS: usize = 2_000;
const MISSED: usize = 20;
/// A quarter of the partition.
const STEP_RECORDS_MAX: u64 = 500;

/// So many nodes with copies of so many keys in one partition. From then on, a step that examines many records is a violation.
fn start(nodes: usize, keys: usize) -> (Cluster, Vec<String>) {
    let mut spec = ClusterSpec::default().with_nodes(nodes).with_n(nodes).without_handoff();
    (spec.tuning.repair_interval_ms, spec.tuning.purge_delay_ms) = (1_000, 5_000);
    spec.tuning.clock_skew_max_ms = 500;
    let mut cluster = Cluster::start(1, spec);
    // Formatting so many candidates would take longer than the test.
    let names = (0_u64..).map(|i| [0, 6, 12, 18, 24].map(|shift| b'0' + (i >> shift & 63) as u8));
    let keys = names.filter(|name| cluster.partition_of(name).0 == 0).take(keys);
    let keys: Vec<String> = keys.map(|name| String::from_utf8(name.to_vec()).unwrap()).collect();
    for key in &keys {
        assert!(cluster.put(1, key, "old", All).is_written());
    }
    cluster.run_for(Duration::from_secs(20));
    let mut capacity = Capacity::default();
    capacity.step_records_max = Some(STEP_RECORDS_MAX);
    cluster.set_capacity(capacity);
    (cluster, keys)
}

#[all_tests::only("long")]
#[test]
fn a_repair_and_a_purge_of_a_few_keys_never_examine_their_whole_partition() {
    let (mut cluster, keys) = start(3, KEYS);
    cluster.partition(&[1, 2], &[3]);
    for key in &keys[..MISSED] {
        assert!(cluster.delete(1, key, Quorum).is_written());
    }
    cluster.run_for(Duration::from_secs(5));
    cluster.heal_all();
    let is_purged = |cluster: &Cluster| (1..=3).all(|k| cluster.counters(k)["purged"] == MISSED as u64);
    for _ in 0..60 {
        if !is_purged(&cluster) {
            cluster.run_for(Duration::from_secs(1));
        }
    }
    assert!(is_purged(&cluster) && cluster.converged());
    assert_eq!(cluster.counters(3)["pulled"], MISSED as u64);
    assert_eq!(cluster.violations(), [""; 0]);
}

#[test]
fn a_large_purge_and_a_drop_take_several_steps() {
    let (mut cluster, keys) = start(1, 400);
    for key in &keys[..200] {
        assert!(cluster.delete(1, key, All).is_written());
    }
    let mut capacity = Capacity::default();
    capacity.step_records_max = Some(150);
    cluster.set_capacity(capacity);
    cluster.run_for(Duration::from_secs(10));
    assert_eq!(cluster.counters(1)["purged"], 200);
    apply(&mut cluster, 1, 1, crate::keyspaces::create("other"));
    apply(&mut cluster, 1, 2, Change::DropKeyspace { name: "default".to_owned(), is_forced: false });
    cluster.run_for(Duration::from_secs(1));
    assert_eq!(cluster.counters(1)["records_dropped"], 200);
    assert_eq!(cluster.violations(), [""; 0]);
}

#[test]
fn a_step_that_examines_more_records_than_its_bound_is_a_violation_and_takes_their_time() {
    let mut cluster = Cluster::start(1, ClusterSpec::default().with_nodes(3));
    assert!(cluster.put(1, "k", "v", All).is_written());
    let mut capacity = Capacity::default();
    (capacity.step_records_max, capacity.record_ns) = (Some(0), Some(1_000_000));
    cluster.set_capacity(capacity);
    let (keyspace, partition, begun) = (cluster.keyspace(), cluster.partition_of(b"k"), cluster.now().mono);
    for _ in 0..10 {
        let (start, level) = (quorate_types::PageStart::First, Some(All));
        cluster.call(1, quorate_wire::RequestBody::Page { keyspace, partition, start, limit: 1, level });
    }
    assert!(cluster.now().mono.since(begun) >= Duration::from_millis(9));
    assert!(cluster.violations()[0].ends_with("which is more than 0 (X1)"), "{:?}", cluster.violations());
}
