//! Siblings and contexts: their size, their limits, and requests without a context. Faults are the simulator's.

use std::time::Duration;

use quorate_types::limits::{PAST_RANGES_MAX, SIBLINGS_MAX};
use quorate_types::{
    CausalContext, ConflictPolicy, KeyspacePolicy, Level, Limit, NodeId, ReadOutcome, Refusal, Siblings,
    Timestamp, Version,
};
use quorate_wire::{ChangeId, Command, ExpiryRequest, FailedIn, Failure, RequestBody, ResponseBody};

use super::harness::{
    Cluster, Plan, WALL_START_MS, expire_body, id, is_written, keep_body, keyspace, put_body, version_of,
};

fn cluster() -> Cluster {
    let policy = KeyspacePolicy { conflict: ConflictPolicy::Siblings, ..KeyspacePolicy::default() };
    Cluster::new(Plan { policy, segment_bytes: 32 << 20, ..Plan::new(2) })
}

pub fn causal_put_body(value: &str, context: CausalContext, expiry: ExpiryRequest) -> RequestBody {
    let (keyspace, value, context) = (keyspace(), Some(value.to_owned().into()), Box::new(context));
    RequestBody::CausalWrite {
        keyspace,
        key: "k".into(),
        value: value.map(Box::new),
        level: None,
        expiry,
        version: None,
        context,
    }
}

pub fn put(cluster: &mut Cluster, node: usize, value: &str, context: CausalContext) -> CausalContext {
    match cluster.call(node, causal_put_body(value, context, ExpiryRequest::Never)) {
        ResponseBody::SiblingWritten { context, .. } => *context,
        other => panic!("{other:?}"),
    }
}

pub fn get(cluster: &mut Cluster, node: usize) -> Siblings {
    let body = RequestBody::CausalGet {
        keyspace: keyspace(),
        key: "k".into(),
        level: None,
        context: Box::default(),
    };
    match cluster.call(node, body) {
        ResponseBody::Siblings(siblings) => *siblings,
        other => panic!("{other:?}"),
    }
}

pub fn values(cluster: &mut Cluster, node: usize) -> Vec<bytes::Bytes> {
    get(cluster, node).values.into_iter().map(|sibling| sibling.value).collect()
}

/// riak_kv#746.
#[all_tests::only("long")]
#[test]
fn two_interleaved_writers_leave_two_siblings_and_one_range_for_each_replica() {
    let (mut cluster, mut contexts) = (cluster(), <[CausalContext; 2]>::default());
    for round in 0..200 {
        contexts = contexts.map(|context| put(&mut cluster, round % 4, "v", context));
        cluster.run(Duration::from_millis(if round < 8 { 6_000 } else { 0 }));
    }
    let Siblings { values, context } = get(&mut cluster, 0);
    assert_eq!((values.len(), context.ranges().len()), (2, 3));
    assert_eq!(context.clock().iter().map(|(_, counter)| counter).sum::<u64>(), 400);
    assert_eq!(contexts[0].ranges().len(), PAST_RANGES_MAX + 1);
}

#[all_tests::only("long")]
#[test]
fn a_burst_of_puts_is_refused_beyond_siblings_max_and_the_key_can_still_be_resolved() {
    let mut cluster = cluster();
    let node = cluster.outsider("k");
    let burst: Vec<_> = (0..70).map(|_| cluster.start_put(node, "k", "v", Level::All)).collect();
    let refused =
        ResponseBody::refused(Refusal::TooManySiblings { limit: Limit::Siblings, max: SIBLINGS_MAX });
    assert_eq!(burst.into_iter().filter(|asked| cluster.answer(*asked).body == refused).count(), 6);
    assert_eq!(["limit_siblings", "siblings_warned"].map(|name| cluster.all_counters(name)), [6, 55]);
    let all = get(&mut cluster, 0);
    assert_eq!(all.values.len(), SIBLINGS_MAX);
    put(&mut cluster, node, "one", all.context);
    assert_eq!(values(&mut cluster, 0), ["one"]);
}

#[all_tests::only("long")]
#[test]
fn two_of_the_largest_values_fit_beside_each_other_and_a_third_is_refused() {
    let (mut cluster, large) = (cluster(), "v".repeat(1 << 20));
    assert!((0..2).all(|node| is_written(&cluster.put(node, "k", &large, Level::All))));
    let third = cluster.call(2, put_body("k", "v", Level::All, None));
    assert_eq!(
        third,
        ResponseBody::refused(Refusal::TooManySiblings { limit: Limit::SiblingBytes, max: 2 << 20 })
    );
}

#[all_tests::only("long")]
#[test]
fn without_a_context_a_put_adds_a_get_returns_the_newest_and_a_delete_removes_all() {
    let mut cluster = cluster();
    let first = version_of(&cluster.put(0, "k", "a", Level::All));
    cluster.put(1, "k", "b", Level::All);
    cluster.call(2, put_body("k", "a", Level::All, Some(first)));
    assert_eq!(values(&mut cluster, 3), ["b", "a"]);
    assert_eq!(cluster.value(2, "k", Level::One), "b");
    let version = version_of(&cluster.delete(3, "k", Level::All));
    assert_eq!(cluster.get(0, "k", Level::One), ReadOutcome::Deleted { version });
    assert_eq!(cluster.scan(0, Level::One), [""; 0]);
    let totals = cluster.shards(cluster.replicas("k")[0]).flat_map(|shard| shard.store().stats());
    assert_eq!(totals.map(|(_, it)| (it.keys, it.tombstones)).max(), Some((0, 1)));
    cluster.put(1, "k", "c", Level::All);
    cluster.call(
        0,
        RequestBody::Delete { keyspace: keyspace(), key: "k".into(), level: None, version: Some(version) },
    );
    assert_eq!(values(&mut cluster, 3), ["c"], "the retry of a delete leaves later values");
}

#[all_tests::only("long")]
#[test]
fn expired_siblings_are_hidden_and_do_not_count_for_the_limit() {
    let mut cluster = cluster();
    cluster.put(0, "k", "lasts", Level::All);
    for _ in 0..2 * SIBLINGS_MAX {
        cluster.call(0, causal_put_body("v", CausalContext::default(), ExpiryRequest::TtlMs(1)));
        cluster.run(Duration::from_millis(3));
    }
    assert_eq!(values(&mut cluster, 0), ["lasts"]);
    assert_eq!(cluster.all_counters("siblings_warned"), 0);
}

#[test]
fn a_write_succeeds_though_the_replica_that_is_asked_for_its_dot_is_paused() {
    let mut cluster = cluster();
    let node = cluster.outsider("k");
    cluster.pause(cluster.replicas("k")[0]);
    assert_eq!(put(&mut cluster, node, "v", CausalContext::default()).clock(), [(id(node), 1)]);
}

#[test]
fn what_siblings_do_not_support_is_refused_and_writes_nothing() {
    let (mut cluster, mut foreign) = (cluster(), CausalContext::default());
    foreign.set_key(keyspace(), b"other");
    for body in [
        causal_put_body("v", foreign, ExpiryRequest::Never),
        keep_body("k", "v"),
        expire_body("k", ExpiryRequest::TtlMs(1)),
        put_body("k", "v", Level::Linearizable, None),
        RequestBody::Change {
            keyspace: keyspace(),
            key: "k".into(),
            commands: vec![Command::Increment(1)],
            id: ChangeId::New,
        },
    ] {
        match cluster.call(0, body) {
            ResponseBody::Failed(FailedIn::Admission, Failure::Refused(Refusal::Unsupported { .. }))
            | ResponseBody::Failed(FailedIn::Write, Failure::Refused(Refusal::Unsupported { .. })) => {}
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(cluster.copies("k"), [None, None, None]);
}

#[test]
fn a_write_is_stamped_above_its_context_unless_that_is_far_ahead_and_no_replica_has_it() {
    let mut cluster = Cluster::new(Plan::new(1));
    let [near, far] =
        [4_000, 3_600_000].map(|ms| Version::new(Timestamp::from_parts(WALL_START_MS + ms, 0), NodeId(1)));
    assert!(version_of(&cluster.write(0, causal_put_body("v", near.into(), ExpiryRequest::Never))) > near);
    let refused = cluster.call(0, causal_put_body("w", far.into(), ExpiryRequest::Never));
    assert_eq!(refused, ResponseBody::refused(Refusal::BehindSession));
}
