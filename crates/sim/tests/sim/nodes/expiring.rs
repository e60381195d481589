//! Changes of the expiry: they read first, keep the value with its version, and lose nothing to a concurrent write.

use quorate_types::{Level, ReadOutcome, Refusal, WriteOutcome};
use quorate_wire::{ExpiryRequest, FailedIn, Failure, ResponseBody};

use super::harness::{
    Cluster, MS, Plan, WALL_START_MS, expire_body, is_written, keep_body, text, version_of,
};

/// What a key holds, and when it expires.
fn read(cluster: &mut Cluster, key: &str) -> (String, Option<u64>) {
    match cluster.get(0, key, Level::Quorum) {
        ReadOutcome::Found { record } => (text(&record), record.expiry.at_ms),
        other => panic!("{other:?}"),
    }
}

const AT: u64 = WALL_START_MS + 600_000;

#[all_tests::only("long")]
#[test]
fn an_expire_changes_the_expiry_on_every_replica_and_neither_the_value_nor_its_version() {
    for shards in [1, 2] {
        let mut cluster = Cluster::new(Plan::new(shards));
        let written = version_of(&cluster.put(0, "k", "v", Level::Quorum));
        let outcome = cluster.write(1, expire_body("k", ExpiryRequest::AtMs(AT)));
        assert!(matches!(outcome, WriteOutcome::Written { expires_at_ms: Some(AT), .. }), "{outcome:?}");
        cluster.run(50 * MS);
        for node in cluster.replicas("k") {
            let record = cluster.copy(node, "k").unwrap();
            assert_eq!((record.version, record.expiry.at_ms), (written, Some(AT)));
            assert_eq!(record.expiry.version, version_of(&outcome), "the expiry has a stamp of its own");
            assert!(record.expiry.version > written);
        }
        assert_eq!(cluster.differing(), []);
    }
}

#[test]
fn an_expire_of_nothing_is_answered_by_the_read_and_writes_nothing() {
    let mut cluster = Cluster::new(Plan::new(1));
    let answer = cluster.call(0, expire_body("k", ExpiryRequest::AtMs(AT)));
    assert_eq!(answer, ResponseBody::Read(ReadOutcome::NotFound { expired: None }));
    cluster.put(0, "k", "v", Level::All);
    cluster.delete(0, "k", Level::All);
    assert!(matches!(
        cluster.call(0, expire_body("k", ExpiryRequest::AtMs(AT))),
        ResponseBody::Read(ReadOutcome::Deleted { .. })
    ));
    cluster.run(50 * MS);
    assert!(matches!(cluster.get(0, "k", Level::Quorum), ReadOutcome::Deleted { .. }));
}

#[all_tests::only("long")]
#[test]
fn an_expire_and_a_put_that_race_lose_neither_the_value_nor_the_later_expiry() {
    // The put comes before, amid, or behind the expire's read; through the same node or another.
    for (shards, node, head_start) in [(1, 0, 0), (1, 1, 0), (2, 2, 1), (1, 1, 2), (2, 3, 3), (1, 0, 4)] {
        let mut cluster = Cluster::new(Plan::new(shards));
        assert!(is_written(&cluster.put(0, "k", "old", Level::All)));
        // Another node's clock, which stamps the put, has not followed this one's within the millisecond.
        cluster.run(10 * MS);
        let expire = cluster.ask(0, expire_body("k", ExpiryRequest::AtMs(AT)));
        cluster.run(head_start * MS / 2);
        let put = cluster.start_put(node, "k", "new", Level::Quorum);
        let put = version_of(&cluster.write_answer(put));
        let expire = version_of(&cluster.write_answer(expire));
        cluster.run(50 * MS);
        let (value, at_ms) = read(&mut cluster, "k");
        assert_eq!(value, "new", "shards {shards}, node {node}, head start {head_start}");
        assert_eq!(at_ms, (expire > put).then_some(AT), "the later stamp of both says when it expires");
        assert_eq!(cluster.differing(), []);
    }
}

#[test]
fn an_expire_behind_a_put_of_a_node_whose_clock_is_ahead_takes_effect() {
    let mut cluster = Cluster::new(Plan::new(1));
    cluster.set_clock(1, 3_000);
    assert!(is_written(&cluster.put(1, "k", "v", Level::All)));
    assert!(is_written(&cluster.write(0, expire_body("k", ExpiryRequest::AtMs(AT)))));
    assert_eq!(read(&mut cluster, "k"), ("v".to_owned(), Some(AT)));
    assert_eq!(cluster.counter(0, "reads_first"), 1);
}

#[test]
fn a_put_that_keeps_the_expiry_at_a_majority_is_a_change() {
    let mut cluster = Cluster::new(Plan::new(1));
    cluster.put(0, "k", "v", Level::All);
    cluster.write(0, expire_body("k", ExpiryRequest::AtMs(AT)));
    let written = version_of(&cluster.write(1, keep_body("k", "w")));
    cluster.run(50 * MS);
    assert_eq!(read(&mut cluster, "k"), ("w".to_owned(), Some(AT)));
    let record = cluster.copy(cluster.replicas("k")[0], "k").unwrap();
    assert_eq!((record.version, record.expiry.version), (written, written));
}

#[test]
fn a_put_that_keeps_the_expiry_of_what_has_expired_or_is_not_there_never_expires() {
    let mut cluster = Cluster::new(Plan::new(1));
    assert!(is_written(&cluster.write(0, keep_body("new", "v"))));
    assert_eq!(read(&mut cluster, "new"), ("v".to_owned(), None));
    cluster.put(0, "k", "v", Level::All);
    assert!(is_written(&cluster.write(0, expire_body("k", ExpiryRequest::TtlMs(1)))));
    cluster.run(50 * MS);
    assert!(matches!(cluster.get(0, "k", Level::Quorum), ReadOutcome::NotFound { expired: Some(_) }));
    assert!(is_written(&cluster.write(0, keep_body("k", "w"))));
    assert_eq!(read(&mut cluster, "k"), ("w".to_owned(), None), "it must not be hidden at once");
}

#[test]
fn a_change_that_can_not_read_says_so_and_sends_nothing() {
    let mut cluster = Cluster::new(Plan::new(1));
    cluster.put(0, "k", "v", Level::All);
    let replicas = cluster.replicas("k");
    cluster.kill(replicas[1]);
    cluster.kill(replicas[2]);
    cluster.run(50 * MS);
    let node = replicas[0];
    let answer = cluster.call(node, expire_body("k", ExpiryRequest::AtMs(AT)));
    assert_eq!(answer, ResponseBody::Failed(FailedIn::Read, Failure::Unavailable { required: 2, alive: 1 }));
    assert_eq!(cluster.failure(node, keep_body("k", "w")), Failure::Unavailable { required: 2, alive: 1 });
    let asked = cluster.ask(node, expire_body("k", ExpiryRequest::Keep));
    let ResponseBody::Failed(FailedIn::Admission, Failure::Refused(Refusal::Unsupported { .. })) =
        cluster.answer(asked).body
    else {
        panic!("an expiry can't be set to what it is")
    };
    assert_eq!(cluster.copy(node, "k").map(|record| record.expiry.at_ms), Some(None));
}

#[test]
fn a_repeated_expire_under_the_same_number_is_answered_alike_and_not_stamped_again() {
    let mut cluster = Cluster::new(Plan::new(1));
    cluster.put(0, "k", "v", Level::All);
    let asked = cluster.ask(0, expire_body("k", ExpiryRequest::AtMs(AT)));
    let first = version_of(&cluster.write_answer(asked));
    cluster.ask_again(asked, expire_body("k", ExpiryRequest::AtMs(AT + 5)));
    cluster.run(50 * MS);
    assert_eq!(cluster.answers[&asked].len(), 2);
    let again = cluster.answers[&asked][1].body.clone();
    assert!(matches!(again, ResponseBody::Write(WriteOutcome::Written { version, .. }) if version == first));
    assert_eq!(read(&mut cluster, "k").1, Some(AT));
}
