//! Traces: every replica that a traced request is sent to gets the trace, and no other node.

use std::time::Duration;

use quorate_coordinator::{KeyspacePolicy, ReadRepairPolicy};
use quorate_node::{Event, FinishedSpan, SpanKind, SpanOutcome};
use quorate_types::{Level, PageStart, Refusal, SpanId, Trace, TraceId};
use quorate_wire::{ExpiryRequest, RequestBody};

use super::harness::{
    Asked, Cluster, MS, Plan, explain_body, get_body, id, is_written, keyspace, page_body, put_body,
};

fn trace(span: u8) -> Trace {
    let id = TraceId::new([7; 16]).expect("not zero");
    Trace { id, parent: SpanId::new([span; 8]).expect("not zero"), flags: Trace::SAMPLED }
}

/// Runs until the request and its repairs have ended. Returns the spans, sorted.
fn parts(cluster: &mut Cluster, asked: Asked, trace: Trace) -> Vec<(usize, SpanKind, SpanOutcome)> {
    cluster.answer(asked);
    cluster.run(100 * MS);
    let mut parts = Vec::new();
    for (node, FinishedSpan { span, outcome, .. }) in std::mem::take(&mut cluster.served) {
        assert_eq!(span.trace, trace);
        assert_eq!(span.keyspace, keyspace());
        parts.push((node, span.kind, outcome));
    }
    parts.sort_by_key(|(node, what, _)| (*node, what.to_string()));
    parts
}

/// One finished span per node and kind.
fn each(nodes: &[usize], whats: &[SpanKind]) -> Vec<(usize, SpanKind, SpanOutcome)> {
    let mut nodes = nodes.to_vec();
    nodes.sort_unstable();
    let part = |node| whats.iter().map(move |what| (node, *what, SpanOutcome::Done));
    nodes.into_iter().flat_map(part).collect()
}

#[test]
fn every_replica_of_a_traced_write_or_read_is_told_who_asked_the_own_copy_and_other_shards_too() {
    for shards in [1, 2] {
        let mut cluster = Cluster::new(Plan::new(shards));
        for key in ["a", "b", "c", "d"] {
            for node in [cluster.replicas(key)[0], cluster.outsider(key)] {
                let put = put_body(key, "v", Level::Quorum, None);
                let asked = cluster.ask_traced(node, put, trace(1));
                cluster.answer(asked);
                cluster.run(100 * MS);
                let token = cluster.ring.token(key.as_bytes());
                for (_, served) in &cluster.served {
                    assert_eq!((served.span.coordinator, served.span.token), (id(node), token));
                    // The log takes 200 µs here.
                    assert!(served.elapsed >= Duration::from_micros(200), "{served:?}");
                }
                let replicas = cluster.replicas(key);
                assert_eq!(parts(&mut cluster, asked, trace(1)), each(&replicas, &[SpanKind::Write]));
                let asked = cluster.ask_traced(node, get_body(key, Level::All), trace(2));
                assert_eq!(parts(&mut cluster, asked, trace(2)), each(&replicas, &[SpanKind::Read]));
            }
        }
    }
}

#[test]
fn requests_that_read_first_and_linearizable_ones_are_traced_in_all_their_phases() {
    let mut cluster = Cluster::new(Plan::new(1));
    let replicas = cluster.replicas("k");
    let put = put_body("k", "v", Level::Linearizable, None);
    let asked = cluster.ask_traced(0, put, trace(1));
    assert_eq!(parts(&mut cluster, asked, trace(1)), each(&replicas, &[SpanKind::Read, SpanKind::Write]));
    let expire = RequestBody::Expire {
        keyspace: keyspace(),
        key: "k".into(),
        expiry: ExpiryRequest::TtlMs(60_000),
        read: Some(Level::All),
        write: Some(Level::All),
        version: None,
    };
    let asked = cluster.ask_traced(0, expire, trace(2));
    assert_eq!(parts(&mut cluster, asked, trace(2)), each(&replicas, &[SpanKind::Read, SpanKind::Write]));
}

#[test]
fn a_page_and_an_explanation_are_traced() {
    let mut cluster = Cluster::new(Plan::new(1));
    let (replicas, token) = (cluster.replicas("k"), cluster.ring.token(b"k"));
    let partition = token.partition();
    let page = page_body(partition, PageStart::First, Level::All);
    let asked = cluster.ask_traced(0, page, trace(1));
    cluster.answer(asked);
    let tokens: Vec<_> = cluster.served.iter().map(|(_, served)| served.span.token).collect();
    assert_eq!(tokens, [partition.first_token(); 3]);
    assert_eq!(parts(&mut cluster, asked, trace(1)), each(&replicas, &[SpanKind::Page]));
    let explain = explain_body("k");
    let asked = cluster.ask_traced(0, explain, trace(2));
    assert_eq!(parts(&mut cluster, asked, trace(2)), each(&replicas, &[SpanKind::Read]));
}

/// A cluster in which `replicas[2]` of "k" missed the last write and has no hint of it.
fn one_is_behind(read_repair: ReadRepairPolicy) -> (Cluster, Vec<usize>) {
    let policy = KeyspacePolicy { read_repair, hinted_handoff: false, ..KeyspacePolicy::default() };
    let mut cluster = Cluster::new(Plan { policy, ..Plan::new(1) });
    let replicas = cluster.replicas("k");
    cluster.kill(replicas[2]);
    cluster.run(10 * MS);
    assert!(is_written(&cluster.put(replicas[0], "k", "v", Level::Two)));
    cluster.start(replicas[2]);
    cluster.run(Duration::from_secs(2));
    (cluster, replicas)
}

#[test]
fn a_repair_that_the_answer_waits_for_is_part_of_its_trace() {
    let (mut cluster, replicas) = one_is_behind(ReadRepairPolicy::Blocking);
    let asked = cluster.ask_traced(replicas[0], get_body("k", Level::All), trace(1));
    let mut expected = each(&replicas, &[SpanKind::Read]);
    expected.extend(each(&replicas[2..], &[SpanKind::Repair]));
    expected.sort_by_key(|(node, what, _)| (*node, what.to_string()));
    assert_eq!(parts(&mut cluster, asked, trace(1)), expected);
}

#[test]
fn what_is_done_after_the_answer_is_nobodys_trace() {
    let (mut cluster, replicas) = one_is_behind(ReadRepairPolicy::Background);
    let asked = cluster.ask_traced(replicas[0], get_body("k", Level::One), trace(1));
    assert_eq!(parts(&mut cluster, asked, trace(1)), each(&replicas[..1], &[SpanKind::Read]));
    assert!(cluster.copy(replicas[2], "k").is_some(), "it was repaired all the same");
}

#[test]
fn a_hint_is_delivered_without_the_trace_of_the_write_that_it_was_kept_of() {
    let mut cluster = Cluster::new(Plan::new(1));
    let replicas = cluster.replicas("k");
    cluster.kill(replicas[2]);
    cluster.run(10 * MS);
    let asked = cluster.ask_traced(replicas[0], put_body("k", "v", Level::Two, None), trace(1));
    assert_eq!(parts(&mut cluster, asked, trace(1)), each(&replicas[..2], &[SpanKind::Write]));
    cluster.start(replicas[2]);
    cluster.run(Duration::from_secs(5));
    assert!(cluster.copy(replicas[2], "k").is_some(), "the hint was delivered");
    assert_eq!(cluster.served, []);
}

#[test]
fn a_traced_write_among_others_in_one_batch_is_the_only_one_that_leaves_a_line() {
    let mut cluster = Cluster::new(Plan::new(1));
    let node = cluster.outsider("k");
    let before = cluster.start_put(node, "k", "before", Level::All);
    let asked = cluster.ask_traced(node, put_body("k", "v", Level::All, None), trace(1));
    let after = cluster.start_put(node, "k", "after", Level::All);
    let replicas = cluster.replicas("k");
    assert_eq!(parts(&mut cluster, asked, trace(1)), each(&replicas, &[SpanKind::Write]));
    assert!([before, after].map(|asked| is_written(&cluster.write_answer(asked))).iter().all(|done| *done));
    let untraced = cluster.ask(node, get_body("k", Level::All));
    cluster.answer(untraced);
    assert_eq!(cluster.served, []);
}

#[test]
fn a_part_that_a_replica_refuses_says_why() {
    let mut cluster = Cluster::new(Plan {
        tune: |config| config.limits.value_bytes_max = if config.node.0.is_multiple_of(2) { 1 } else { 10 },
        ..Plan::new(1)
    });
    let small = |node: &usize| id(*node).0.is_multiple_of(2);
    let (key, node) = (0..100)
        .map(|i| format!("k{i}"))
        .find_map(|key| {
            let replicas = cluster.replicas(&key);
            let large = replicas.iter().find(|node| !small(node)).copied()?;
            replicas.iter().any(small).then_some((key, large))
        })
        .unwrap();
    let expected = cluster.replicas(&key).iter().filter(|node| small(node)).count();
    let put = put_body(&key, "large", Level::One, None);
    let asked = cluster.ask_traced(node, put, trace(1));
    let refused = SpanOutcome::Refused(Refusal::ValueTooLarge { bytes: 5, bytes_max: 1 });
    let parts = parts(&mut cluster, asked, trace(1));
    assert_eq!(parts.iter().filter(|(_, _, outcome)| *outcome == refused).count(), expected, "{parts:?}");
    assert_eq!(refused.to_string(), "refused: the value has 5 bytes, more than value_bytes_max = 1");
}

#[test]
fn a_write_that_the_log_fails_under_is_told_as_unknown() {
    let mut cluster = Cluster::new(Plan::new(1));
    let replicas = cluster.replicas("k");
    cluster.stall_log(replicas[1]);
    let put = put_body("k", "v", Level::Two, None);
    let asked = cluster.ask_traced(replicas[0], put, trace(1));
    let done = each(&[replicas[0], replicas[2]], &[SpanKind::Write]);
    assert_eq!(parts(&mut cluster, asked, trace(1)), done);
    cluster.feed(replicas[1], || Event::LogFailed);
    let lost = vec![(replicas[1], SpanKind::Write, SpanOutcome::Lost)];
    assert_eq!(parts(&mut cluster, asked, trace(1)), lost);
}
