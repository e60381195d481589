//! Slow requests: each is reported with its target and everything that it waited for. This is checked for
//! every answer of all other tests as well.

use std::time::Duration;

use quorate_node::{Event, SlowAnswer, WaitedFor};
use quorate_types::{Level, PageStart, ReadOutcome, Refusal, WriteOutcome};
use quorate_wire::{ExpiryRequest, FailedIn, Failure, RequestBody, ResponseBody};

use super::harness::{
    Asked, Cluster, MS, Plan, expire_body, explain_body, get_body, is_written, keyspace, page_body, put_body,
    version_of,
};

fn cluster() -> Cluster {
    let mut cluster = Cluster::new(Plan { slow_after: 100 * MS, ..Plan::new(2) });
    assert!(is_written(&cluster.put(0, "k", "v", Level::All)));
    assert_eq!(cluster.slow, [], "nothing of this is slow");
    cluster
}

/// The coordinator of all these requests holds a copy itself.
fn own(cluster: &Cluster) -> usize {
    cluster.replicas("k")[0]
}

/// Runs the request. Returns what it waited for, in milliseconds and with the replicas that answered.
fn waits(cluster: &mut Cluster, asked: Asked) -> (ResponseBody, Vec<String>) {
    let body = cluster.answer(asked).body;
    let [SlowAnswer { waits, .. }] = &cluster.slow[..] else { panic!("one is slow: {:?}", cluster.slow) };
    let in_words = |what: &WaitedFor| match what {
        WaitedFor::Replicas(replies) => format!("{} replicas", replies.receipt.answered.len()),
        WaitedFor::ReadFirst(replies) => format!("{} read first", replies.receipt.answered.len()),
        WaitedFor::Shard => "shard".to_owned(),
        WaitedFor::ClockCeiling => "clock".to_owned(),
        WaitedFor::Runner => "runner".to_owned(),
        WaitedFor::Transaction => "transaction".to_owned(),
        WaitedFor::Earlier => "earlier".to_owned(),
    };
    let waits = waits.iter().map(|wait| format!("{} {}", in_words(&wait.what), wait.took.as_millis()));
    (body, waits.collect())
}

/// Sends a request to a shard that is blocked for this time.
fn ask_late(cluster: &mut Cluster, body: RequestBody, after: Duration) -> Asked {
    let own = own(cluster);
    cluster.pause(own);
    let asked = cluster.ask(own, body);
    cluster.run(after);
    cluster.resume(own);
    asked
}

fn pause_others(cluster: &mut Cluster) {
    for replica in cluster.replicas("k").into_iter().skip(1) {
        cluster.pause(replica);
    }
}

fn resume_others(cluster: &mut Cluster) {
    for replica in cluster.replicas("k").into_iter().skip(1) {
        cluster.resume(replica);
    }
}

fn stall_others(cluster: &mut Cluster) {
    for replica in cluster.replicas("k").into_iter().skip(1) {
        cluster.stall_log(replica);
    }
}

fn unstall_others(cluster: &mut Cluster) {
    for replica in cluster.replicas("k").into_iter().skip(1) {
        cluster.unstall_log(replica);
    }
}

#[test]
fn one_that_waited_in_its_shards_queue_is_told_so_and_what_it_asked_for_though_no_replica_was_asked() {
    let mut cluster = cluster();
    let bodies = [
        get_body("k", Level::Exactly(5)),
        put_body("k", &"v".repeat(2 << 20), Level::One, None),
        RequestBody::Delete {
            keyspace: keyspace(),
            key: "k".into(),
            level: Some(Level::Exactly(5)),
            version: None,
        },
        expire_body("k", ExpiryRequest::Keep),
    ];
    for body in bodies {
        cluster.slow.clear();
        let asked = ask_late(&mut cluster, body, 150 * MS);
        let (body, waits) = waits(&mut cluster, asked);
        assert_eq!(waits, ["shard 150"], "{body:?}");
    }
}

#[test]
fn one_that_waited_in_the_queue_and_then_for_replicas_is_told_both() {
    let mut cluster = cluster();
    let asked = ask_late(&mut cluster, get_body("k", Level::One), 150 * MS);
    let (body, waits) = waits(&mut cluster, asked);
    assert!(matches!(body, ResponseBody::Read(ReadOutcome::Found { .. })), "{body:?}");
    assert_eq!(waits, ["shard 150", "1 replicas 0"]);
}

#[test]
fn one_that_was_not_slow_when_the_queue_was_over_is_told_how_long_that_was_all_the_same() {
    let mut cluster = cluster();
    stall_others(&mut cluster);
    let asked = ask_late(&mut cluster, put_body("k", "w", Level::Quorum, None), 60 * MS);
    cluster.run(60 * MS);
    unstall_others(&mut cluster);
    let (body, waits) = waits(&mut cluster, asked);
    assert!(matches!(body, ResponseBody::Write(WriteOutcome::Written { .. })), "{body:?}");
    assert_eq!(waits, ["earlier 60", "2 replicas 60"]);
}

#[test]
fn a_duplicate_that_waited_in_the_queue_is_told_with_its_key_though_it_was_only_answered_again() {
    let mut cluster = cluster();
    let own = own(&cluster);
    let first = cluster.start_put(own, "k", "w", Level::One);
    let version = version_of(&cluster.write_answer(first));
    cluster.answers.clear();
    cluster.pause(own);
    cluster.ask_again(first, put_body("k", "w", Level::One, None));
    cluster.run(150 * MS);
    cluster.resume(own);
    let (body, waits) = waits(&mut cluster, first);
    let ResponseBody::Write(outcome) = body else { panic!("{body:?}") };
    assert_eq!(version_of(&outcome), version);
    assert_eq!(waits, ["shard 150"]);
}

#[test]
fn a_write_that_reads_first_is_told_with_the_read_that_it_waited_for() {
    for (in_queue, read, reported) in [
        (Duration::ZERO, 150 * MS, &["2 read first 150", "2 replicas 0"][..]),
        // The request is slow, the read alone is not.
        (60 * MS, 60 * MS, &["earlier 60", "2 read first 60", "2 replicas 0"][..]),
        (150 * MS, 60 * MS, &["shard 150", "2 read first 60", "2 replicas 0"][..]),
    ] {
        let mut cluster = cluster();
        pause_others(&mut cluster);
        let asked = ask_late(&mut cluster, expire_body("k", ExpiryRequest::TtlMs(60_000)), in_queue);
        cluster.run(read);
        resume_others(&mut cluster);
        let (body, waits) = waits(&mut cluster, asked);
        assert!(matches!(body, ResponseBody::Write(WriteOutcome::Written { .. })), "{body:?}");
        assert_eq!(waits, reported);
    }
}

#[test]
fn a_write_whose_read_failed_is_told_with_the_read() {
    let mut cluster = cluster();
    cluster.patience_ms = 500;
    let own = own(&cluster);
    pause_others(&mut cluster);
    let asked = cluster.ask(own, expire_body("k", ExpiryRequest::TtlMs(60_000)));
    let (body, waits) = waits(&mut cluster, asked);
    assert!(matches!(body, ResponseBody::Failed(FailedIn::Read, Failure::TimedOut { .. })), "{body:?}");
    let [wait] = &waits[..] else { panic!("{waits:?}") };
    assert!(wait.starts_with("1 read first 50"), "{wait}");
}

/// A node that has just started: its clock ceiling is not durable.
fn without_ceiling(cluster: &mut Cluster, in_queue: Duration) -> (usize, Asked) {
    let own = own(cluster);
    cluster.kill(own);
    cluster.run(100 * MS);
    cluster.stall_log(own);
    cluster.start(own);
    cluster.run_until(Duration::from_secs(5), |cluster| {
        (0..4).all(|peer| cluster.sees_alive(peer, own) || peer == own)
    });
    cluster.run_until(Duration::from_secs(5), |cluster| {
        (0..4).all(|peer| cluster.sees_alive(own, peer) || peer == own)
    });
    let asked = ask_late(cluster, put_body("k", "w", Level::Two, None), in_queue);
    cluster.run((150 * MS).saturating_sub(in_queue));
    (own, asked)
}

#[test]
fn a_write_that_waited_for_the_clocks_ceiling_is_told_so() {
    for (in_queue, reported) in [
        (Duration::ZERO, &["clock 150", "2 replicas 0"][..]),
        (60 * MS, &["earlier 60", "clock 90", "2 replicas 0"]),
    ] {
        let mut cluster = cluster();
        let (own, asked) = without_ceiling(&mut cluster, in_queue);
        assert_eq!(cluster.counter(own, "clock_parked"), 1);
        cluster.unstall_log(own);
        let (body, waits) = waits(&mut cluster, asked);
        assert!(matches!(body, ResponseBody::Write(WriteOutcome::Written { .. })), "{body:?}");
        assert_eq!(waits, reported);
    }
}

#[test]
fn a_write_that_waited_for_the_ceiling_until_the_log_failed_is_told_with_its_key() {
    let mut cluster = cluster();
    let (own, asked) = without_ceiling(&mut cluster, Duration::ZERO);
    cluster.feed(own, || Event::LogFailed);
    let (body, waits) = waits(&mut cluster, asked);
    assert_eq!(body, ResponseBody::refused(Refusal::LogFailed));
    assert_eq!(waits, ["clock 150"]);
}

#[test]
fn a_page_and_an_explain_that_waited_for_replicas_are_told_with_those_that_answered() {
    for explains in [false, true] {
        let mut cluster = cluster();
        let own = own(&cluster);
        let partition = cluster.ring.token(b"k").partition();
        let body = if explains {
            explain_body("k")
        } else {
            page_body(partition, PageStart::After("a".into()), Level::All)
        };
        pause_others(&mut cluster);
        let asked = cluster.ask(own, body);
        cluster.run(150 * MS);
        resume_others(&mut cluster);
        let (_, waits) = waits(&mut cluster, asked);
        assert_eq!(waits, ["3 replicas 150"]);
    }
}
