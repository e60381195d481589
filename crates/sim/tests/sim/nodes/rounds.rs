//! What a change costs: the rounds of a busy key, the syncs in a row, and the read before a condition.

use std::time::Duration;

use quorate_types::Level;
use quorate_wire::{
    ChangeId, Changed, Command, CommandResult, Condition, ExpiryRequest, RequestBody, ResponseBody,
};

use super::harness::{Asked, Cluster, MS, Plan, SECOND, get_body, keyspace};
use super::programs::program;

/// Messages take a two-hundredth of this.
const SYNC: Duration = Duration::from_millis(20);

/// A cluster that has measured its syncs, and the replicas of the key `k`.
fn cluster(shards: usize) -> (Cluster, Vec<usize>) {
    let mut cluster = Cluster::new(Plan { sync_time: Some(SYNC), ..Plan::new(shards) });
    let replicas = cluster.replicas("k");
    change(&mut cluster, replicas[0], Command::Delete(Condition::Always));
    cluster.run(5 * SYNC);
    (cluster, replicas)
}

fn body(key: &str, command: Command, id: ChangeId) -> RequestBody {
    RequestBody::Change { keyspace: keyspace(), key: key.to_owned().into(), commands: vec![command], id }
}

fn changed(cluster: &mut Cluster, asked: Asked) -> Changed {
    match cluster.answer(asked).body {
        ResponseBody::Changed(changed) => *changed,
        other => panic!("{other:?}"),
    }
}

fn change(cluster: &mut Cluster, node: usize, command: Command) -> Changed {
    let asked = cluster.ask(node, body("k", command, ChangeId::New));
    changed(cluster, asked)
}

/// How many syncs in a row a request takes.
fn syncs(cluster: &mut Cluster, node: usize, body: RequestBody) -> u128 {
    let began = cluster.now(node).mono;
    let answer = cluster.call(node, body);
    assert!(matches!(answer, ResponseBody::Changed(_) | ResponseBody::Read(_)), "{answer:?}");
    cluster.now(node).mono.since(began).as_micros() / SYNC.as_micros()
}

fn increment(key: &str) -> RequestBody {
    body(key, Command::Increment(1), ChangeId::New)
}

fn lock(owner: &'static str) -> Command {
    Command::Set { value: owner.into(), expiry: ExpiryRequest::TtlMs(60_000), condition: Condition::Absent }
}

/// Sends `count` requests at once. Returns their answers, and the rounds that they took.
fn burst(cluster: &mut Cluster, node: usize, count: usize, body: &RequestBody) -> (Vec<Changed>, u64) {
    let before = cluster.all_counters("change_rounds");
    let asked: Vec<_> = (0..count).map(|_| cluster.ask(node, body.clone())).collect();
    let answers = asked.into_iter().map(|asked| changed(cluster, asked)).collect();
    (answers, cluster.all_counters("change_rounds") - before)
}

#[all_tests::only("long")]
#[test]
fn a_round_takes_256_changes_but_only_16_that_the_chain_lists() {
    // The first request has a round of its own.
    for (id, count, rounds) in [
        (ChangeId::SentOnce, 257, 2),
        (ChangeId::SentOnce, 258, 3),
        (ChangeId::New, 33, 3),
        (ChangeId::New, 34, 4),
    ] {
        let (mut cluster, replicas) = cluster(1);
        let (answers, took) = burst(&mut cluster, replicas[0], count, &body("k", Command::Increment(1), id));
        assert_eq!(took, rounds, "{count} changes");
        for (number, answer) in (1..).zip(&answers) {
            assert_eq!(answer.results, [CommandResult::Integer(number)]);
        }
        assert!(
            answers
                .windows(2)
                .all(|two| two[1].based_on == two[0].version && two[1].version != two[0].version)
        );
    }
}

#[all_tests::only("long")]
#[test]
fn a_round_takes_fewer_changes_of_a_large_value() {
    let mut cluster = Cluster::new(Plan { segment_bytes: 8 << 20, ..Plan::new(1) });
    let node = cluster.replicas("k")[0];
    let write = body("k", Command::SetRange((256 << 10) - 1, "v".into()), ChangeId::SentOnce);
    assert_eq!([65, 66].map(|count| burst(&mut cluster, node, count, &write).1), [2, 3]);
}

#[test]
fn a_round_takes_fewer_programs_with_large_replies() {
    let (mut cluster, replicas) = cluster(1);
    // Each leaves a value of 32 KiB, and returns it seven times.
    let mut transaction = program("SETRANGE k 32767 v");
    transaction.instructions.extend((0..7).flat_map(|_| program("GET k").instructions));
    let body =
        RequestBody::Program { keyspace: keyspace(), key: Some("k".into()), program: Box::new(transaction) };
    let before = cluster.all_counters("change_rounds");
    for asked in [(); 100].map(|()| cluster.ask(replicas[0], body.clone())) {
        assert!(matches!(cluster.answer(asked).body, ResponseBody::Executed(it) if it.replies().len() == 8));
    }
    assert_eq!(cluster.all_counters("change_rounds") - before, 3);
}

#[test]
fn increments_in_a_row_wait_for_two_syncs_each_in_any_shard() {
    let (mut cluster, replicas) = cluster(2);
    let keys = (0..).map(|number| format!("k{number}"));
    let keys: Vec<_> = keys.filter(|key| cluster.replicas(key).contains(&replicas[0])).take(8).collect();
    // Each shard first needs a ceiling for its clock.
    for key in &keys {
        syncs(&mut cluster, replicas[0], increment(key));
    }
    let mut took: Vec<_> = keys.iter().map(|key| syncs(&mut cluster, replicas[0], increment(key))).collect();
    took.sort_unstable();
    // A new ceiling may delay one of them.
    assert_eq!(took[..7], [2; 7], "{took:?}");
}

#[test]
fn a_deferred_sync_starts_by_itself_or_for_a_read_through_any_node() {
    let (mut cluster, replicas) = cluster(1);
    assert_eq!(syncs(&mut cluster, replicas[0], increment("k")), 2);
    cluster.run((2 * SYNC).saturating_sub(MS));
    assert_ne!(cluster.copies("k")[0].as_deref(), Some("1"));
    cluster.run(2 * MS);
    assert_eq!(cluster.copies("k")[0].as_deref(), Some("1"));
    for (reader, value) in [(replicas[0], "2"), (cluster.outsider("k"), "3")] {
        assert_eq!(syncs(&mut cluster, replicas[0], increment("k")), 2);
        assert_eq!(syncs(&mut cluster, reader, get_body("k", Level::All)), 1);
        assert_eq!(cluster.copies("k")[0].as_deref(), Some(value));
    }
    assert_eq!(cluster.all_counters("reads_as_changes"), 0);
}

#[test]
fn a_pause_during_the_promise_does_not_defer_the_next_sync_for_as_long() {
    let (mut cluster, replicas) = cluster(1);
    let asked = cluster.ask(replicas[0], increment("k"));
    cluster.run(SYNC / 2);
    cluster.pause(replicas[0]);
    cluster.run(SECOND * 3 / 4);
    cluster.resume(replicas[0]);
    assert!(changed(&mut cluster, asked).is_written);
    assert_ne!(cluster.copies("k")[0].as_deref(), Some("1"));
    cluster.run(SECOND / 4 + 2 * SYNC);
    assert_eq!(cluster.copies("k")[0].as_deref(), Some("1"));
}

#[test]
fn a_change_whose_sync_is_deferred_survives_a_power_cut_of_its_coordinator() {
    let (mut cluster, replicas) = cluster(1);
    assert!(change(&mut cluster, replicas[0], lock("first")).is_written);
    cluster.sim.cut_power(replicas[0] + 1);
    cluster.start(replicas[0]);
    cluster.run_until(SECOND, |cluster| !cluster.sim.is_loading(replicas[0] + 1));
    assert_ne!(cluster.copies("k")[0].as_deref(), Some("first"));
    cluster.run(SECOND / 2);
    assert_eq!(change(&mut cluster, replicas[0], lock("second")).results, [CommandResult::Unmet]);
    assert_eq!(cluster.value(replicas[0], "k", Level::Quorum), "first");
}

#[test]
fn a_slow_third_replica_delays_one_round_and_not_the_next_ones() {
    let (mut cluster, replicas) = cluster(1);
    cluster.stall_log(replicas[2]);
    assert_eq!([(); 3].map(|()| syncs(&mut cluster, replicas[0], increment("k"))), [4, 3, 3]);
}

#[test]
fn no_sync_is_deferred_while_the_third_replica_is_down() {
    let (mut cluster, replicas) = cluster(1);
    cluster.kill(replicas[2]);
    cluster.run_until(5 * SECOND, |cluster| !cluster.sees_alive(replicas[0], replicas[2]));
    assert_eq!(syncs(&mut cluster, replicas[0], increment("k")), 3);
}

#[test]
fn a_free_lock_takes_no_read_and_a_held_one_no_round() {
    let (mut cluster, replicas) = cluster(1);
    let unlock = Command::Delete(Condition::Equals("first".into()));
    // Each builds on a record whose local sync is deferred.
    for command in [lock("first"), unlock, lock("first")] {
        let answer = change(&mut cluster, replicas[0], command);
        assert_eq!((answer.is_written, answer.round_trips), (true, 1));
    }
    assert_eq!(cluster.all_counters("peer_reads"), 0);
    for node in 0..4 {
        let (answers, rounds) = burst(&mut cluster, node, 1, &body("k", lock("second"), ChangeId::New));
        assert_eq!((&answers[0].results[..], rounds), (&[CommandResult::Unmet][..], 0), "node {node}");
    }
}

#[test]
fn clients_that_lose_the_race_for_a_free_lock_take_no_round() {
    let (mut cluster, replicas) = cluster(1);
    let (answers, rounds) = burst(&mut cluster, replicas[0], 10, &body("k", lock("me"), ChangeId::New));
    assert_eq!((answers.iter().filter(|answer| answer.is_written).count(), rounds), (1, 1));
}
