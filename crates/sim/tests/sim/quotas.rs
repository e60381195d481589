//! A tenant that writes without end into a keyspace with a quota.

use std::time::Duration;

use quorate_sim::cluster::{Cluster, ClusterSpec, Remedy, Storage};
use quorate_types::{KeyspaceId, Level, ReadOutcome, Refusal, WriteOutcome};
use quorate_wire::{
    Admin, AdminReply, Change, ExpiryRequest, Failure, KeyspaceEdit, RequestBody, ResponseBody,
};

use crate::keyspaces::apply;

const KEYS_MAX: usize = 60;
const PER_SECOND: usize = 20;
const SECOND: Duration = Duration::from_secs(1);

fn start(seed: u64, settings: &str) -> Cluster {
    let (mut cluster, mut edit) = (Cluster::start(seed, ClusterSpec::default()), KeyspaceEdit::default());
    for (key, value) in settings.split(' ').filter_map(|setting| setting.split_once('=')) {
        edit.set(key, value).expect("a setting");
    }
    let create = Change::CreateKeyspace { name: "tenant".to_owned(), edit };
    assert!(matches!(cluster.admin(1, Admin::apply(1, create)), AdminReply::Applied(_)));
    cluster.run_for(SECOND);
    cluster
}

/// Whether a key of 100 bytes with its value is written. If not, the quota must be the reason.
fn put(cluster: &mut Cluster, number: usize) -> bool {
    let (keyspace, key, value) =
        (KeyspaceId::of_name("tenant"), format!("{number:090}").into(), vec![7; 10].into());
    let put =
        RequestBody::Put { keyspace, key, value, level: None, expiry: ExpiryRequest::Never, version: None };
    match cluster.call(1 + number % 3, put) {
        ResponseBody::Write(WriteOutcome::Written { .. }) => true,
        ResponseBody::Failed(_, Failure::Refused(Refusal::QuotaReached { .. })) => false,
        other => panic!("{other:?}"),
    }
}

/// Writes twice the quota through three nodes, while another keyspace must take every write. Returns the keys that were written.
fn fill(cluster: &mut Cluster) -> Vec<usize> {
    let is_written = |number: &usize| {
        assert!(cluster.put(1 + number % 3, "neighbour", "v", Level::Quorum).is_written());
        cluster.run_for(SECOND / PER_SECOND as u32);
        put(cluster, *number)
    };
    let written: Vec<_> = (0..2 * KEYS_MAX).filter(is_written).collect();
    assert!((KEYS_MAX * 9 / 10..=KEYS_MAX + PER_SECOND).contains(&written.len()), "{written:?}");
    written
}

#[all_tests::only("long")]
#[test]
fn with_a_node_down_a_tenant_stops_within_a_second_and_gets_its_room_back_by_deleting() {
    let kinds = ["bytes_max=6000B", "bytes_max=6000B serial=true", "keys_max=60 sloppy=true"];
    for (seed, settings) in (1..).zip(kinds) {
        let (mut cluster, keyspace) = (start(seed, settings), KeyspaceId::of_name("tenant"));
        cluster.kill(4);
        cluster.run_for(3 * SECOND);
        for number in fill(&mut cluster) {
            let key = format!("{number:090}").into();
            cluster.call(1, RequestBody::Delete { keyspace, key, level: None, version: None });
        }
        cluster.run_for(SECOND);
        fill(&mut cluster);
    }
}

#[all_tests::only("long")]
#[test]
fn a_node_with_full_memory_or_a_full_disk_does_not_lower_the_use_of_a_quota() {
    let shortages: [fn(&mut Cluster); 2] =
        [|cluster| cluster.set_index_bytes_max(4, Some(0)), |cluster| cluster.set_free_space(4, Some(0))];
    for (seed, cause_shortage) in (5..).zip(shortages) {
        let mut cluster = start(seed, "keys_max=60");
        let mut storage = Storage::default();
        storage.full_disks = Some(Remedy::Delete);
        cluster.set_storage(storage);
        cause_shortage(&mut cluster);
        cluster.run_for(3 * SECOND);
        let written = fill(&mut cluster).len();
        assert!(written <= KEYS_MAX + PER_SECOND / 2, "{written}");
    }
}

#[all_tests::only("long")]
#[test]
fn hints_and_moves_go_on_above_a_quota_and_no_refused_write_appears() {
    let (mut cluster, keyspace) = (start(4, "keys_max=60"), KeyspaceId::of_name("tenant"));
    cluster.kill(4);
    cluster.run_for(3 * SECOND);
    let written = fill(&mut cluster);
    cluster.restart(4);
    cluster.run_for(10 * SECOND);
    let copies = |cluster: &Cluster, k| -> u64 {
        cluster.running_shards(k).iter().map(|shard| shard.store().totals(keyspace).keys).sum()
    };
    assert_eq!((1..=4).map(|k| copies(&cluster, k)).sum::<u64>(), 3 * written.len() as u64);
    apply(&mut cluster, 1, 2, Change::Remove { names: vec!["n4".to_owned()], is_lost: false });
    cluster.run_for(30 * SECOND);
    assert_eq!([1, 2, 3].map(|k| copies(&cluster, k)), [written.len() as u64; 3]);
    for number in 0..2 * KEYS_MAX {
        assert!(!put(&mut cluster, number));
        let get = RequestBody::Get { keyspace, key: format!("{number:090}").into(), level: Some(Level::All) };
        let is_found = matches!(cluster.call(1, get), ResponseBody::Read(ReadOutcome::Found { .. }));
        assert_eq!(is_found, written.contains(&number));
    }
}
