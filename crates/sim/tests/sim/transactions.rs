//! Single rules of the transactions in an ordinary keyspace. Random plans judge whole histories.

use std::time::Duration;

use bytes::Bytes;
use quorate_commands::{transaction_start, watch_token};
use quorate_sim::cluster::{Cluster, ClusterSpec, Moment, Remedy, Storage};
use quorate_sim::plan::Plan;
use quorate_types::failpoints::Point;
use quorate_types::{Level, Limit, ReadOutcome, Refusal};
use quorate_wire::{
    AnyKeys, ChangeId, Command, CommandResult, Condition, Executed, ExpiryRequest, Instruction, Output,
    Program, Reply, RequestBody, ResponseBody, Watch, Writes,
};

const SECOND: Duration = Duration::from_secs(1);

fn start(spec: ClusterSpec) -> Cluster {
    let mut cluster = Cluster::start(1, spec);
    cluster.run_for(SECOND);
    cluster
}

/// Four nodes, with "1" in the keys a and b.
fn four() -> Cluster {
    let mut cluster = start(ClusterSpec::default().with_shards(2));
    assert!(["a", "b"].into_iter().all(|key| cluster.put(1, key, "1", Level::All).is_written()));
    cluster
}

fn instruction(line: &str) -> Instruction {
    quorate_commands::instruction(line.split(' '))
}

fn request(cluster: &Cluster, instructions: Vec<Instruction>, any_keys: AnyKeys) -> RequestBody {
    let program = Program {
        instructions,
        writes: Writes::Usually,
        may_write: true,
        any_keys: Some(any_keys),
        ..Program::default()
    };
    RequestBody::Program { keyspace: cluster.keyspace(), key: None, program: Box::new(program) }
}

fn transaction(cluster: &Cluster, lines: &[&str]) -> RequestBody {
    request(cluster, lines.iter().map(|line| instruction(line)).collect(), AnyKeys::default())
}

fn executed(body: ResponseBody) -> Executed {
    let ResponseBody::Executed(executed) = body else { panic!("{body:?}") };
    *executed
}

fn run(cluster: &mut Cluster, k: usize, lines: &[&str]) -> Vec<Reply> {
    let body = transaction(cluster, lines);
    executed(cluster.call(k, body)).replies().to_vec()
}

fn values(cluster: &mut Cluster, k: usize, level: Level) -> [Option<String>; 2] {
    ["a", "b"].map(|key| cluster.value(k, key, level))
}

fn both(a: &str, b: &str) -> [Option<String>; 2] {
    [Some(a.to_owned()), Some(b.to_owned())]
}

fn total(cluster: &Cluster, counter: &str) -> u64 {
    (1..=cluster.spec().nodes).filter(|k| cluster.is_up(*k)).map(|k| cluster.counters(k)[counter]).sum()
}

/// Node 1 dies at `point` of a transaction that adds 1 to a, and 2 to b.
fn abandoned_at(point: &str) -> Cluster {
    let mut cluster = four();
    cluster.crash_at(1, Point::all().find(|it| it.name() == point).unwrap(), 1, Moment::There);
    let body = transaction(&cluster, &["INCR a", "INCRBY b 2"]);
    let request = cluster.request(body);
    cluster.send(1, request);
    cluster.run_until("the coordinator dies", SECOND, |cluster| !cluster.is_up(1)).unwrap();
    cluster
}

#[test]
fn commands_on_several_keys_run_on_one_node_and_on_four() {
    for spec in [ClusterSpec::default().with_n(1).with_nodes(1), ClusterSpec::default().with_shards(2)] {
        let mut cluster = start(spec);
        assert_eq!(run(&mut cluster, 1, &["MSET a 1 c 2", "SET d 3"]), [Reply::OK, Reply::OK]);
        let replies = run(&mut cluster, 1, &["RENAME c b", "MSETNX a 5 e 5", "DEL d e", "INCR a"]);
        assert_eq!(replies, [Reply::OK, Reply::Integer(0), Reply::Integer(1), Reply::Integer(2)]);
        assert_eq!(values(&mut cluster, 1, Level::Quorum), both("2", "2"));
        assert_eq!(run(&mut cluster, 1, &["EXISTS a b c d e"]), [Reply::Integer(2)]);
        cluster.run_for(3 * SECOND);
        assert_eq!(total(&cluster, "unfinished_swept"), 0, "the coordinator has cleaned up");
        assert_eq!((cluster.in_flight(1), cluster.violations()), (None, &[][..]));
    }
}

#[test]
fn a_shard_with_the_only_copy_sets_all_keys_without_intents() {
    let mut cluster = start(ClusterSpec::default().with_n(1).with_nodes(1));
    // A batch does not wait for the first ceiling of the clock.
    assert!(cluster.put(1, "a", "0", Level::Quorum).is_written());
    assert_eq!(run(&mut cluster, 1, &["MSET a 1 b 1"]), [Reply::OK]);
    cluster.crash_at(1, Point::named("write.applied"), 1, Moment::There);
    let request = cluster.request(transaction(&cluster, &["MSET a 2 b 2"]));
    assert_eq!((total(&cluster, "changes_direct"), total(&cluster, "transactions_committed")), (0, 1));
    cluster.send(1, request);
    cluster.run_until("the node dies after the first key", SECOND, |cluster| !cluster.is_up(1)).unwrap();
    cluster.restart(1);
    assert_eq!(values(&mut cluster, 1, Level::Quorum), both("2", "2"));
}

/// Seed 14000001035.
#[test]
fn a_full_disk_with_the_only_copy_refuses_a_transaction_as_a_whole() {
    let mut cluster = start(ClusterSpec::default().with_n(1).with_nodes(1));
    assert_eq!(run(&mut cluster, 1, &["MSET a 1 b 1"]), [Reply::OK]);
    let mut storage = Storage::default();
    storage.full_disks = Some(Remedy::Delete);
    cluster.set_storage(storage);
    cluster.set_free_space(1, Some(0));
    cluster.run_for(3 * SECOND);
    for lines in [&["INCR a", "APPEND b 2"][..], &["MSET a 22 b 22"]] {
        let body = transaction(&cluster, lines);
        assert_eq!(cluster.call(1, body).refusal(), Some(&Refusal::DiskFull));
    }
    assert_eq!(values(&mut cluster, 1, Level::Quorum), both("1", "1"));
}

#[test]
fn a_transaction_is_completed_after_its_commit_and_undone_before() {
    for (point, expected) in
        [("transaction.checked", both("1", "1")), ("transaction.committed", both("2", "3"))]
    {
        let mut cluster = abandoned_at(point);
        let died = cluster.now().mono;
        assert_eq!(values(&mut cluster, 2, Level::One), both("1", "1"), "a weak read does not wait");
        assert_eq!(values(&mut cluster, 2, Level::Quorum), expected, "{point}");
        assert!(cluster.now().mono.since(died) < 2 * SECOND);
    }
}

#[test]
fn a_change_of_the_expiry_keeps_the_version_and_outlasts_an_intent() {
    let expire = |cluster: &mut Cluster| {
        let at_ms = cluster.now().wall_ms + 3_600_000;
        let (keyspace, expiry, read) = (cluster.keyspace(), ExpiryRequest::AtMs(at_ms), Some(Level::One));
        cluster.call(
            2,
            RequestBody::Expire { keyspace, key: "a".into(), expiry, read, write: None, version: None },
        );
        Some(at_ms)
    };
    let record = |cluster: &mut Cluster| match cluster.get(3, "a", Level::Quorum) {
        Ok(ReadOutcome::Found { record }) => record,
        other => panic!("{other:?}"),
    };
    let mut cluster = four();
    let (before, at_ms, after) = (record(&mut cluster), expire(&mut cluster), record(&mut cluster));
    assert_eq!((after.version, after.expiry.at_ms), (before.version, at_ms));
    for (point, expected) in
        [("transaction.checked", both("1", "1")), ("transaction.committed", both("2", "3"))]
    {
        let mut cluster = abandoned_at(point);
        let at_ms = expire(&mut cluster);
        assert_eq!(values(&mut cluster, 2, Level::Quorum), expected, "{point}");
        assert_eq!(record(&mut cluster).expiry.at_ms, at_ms, "{point}");
    }
}

#[test]
fn replicas_finish_a_transaction_that_nobody_reads() {
    let mut cluster = abandoned_at("transaction.committed");
    cluster.run_for(5 * SECOND);
    assert_eq!(values(&mut cluster, 2, Level::One), both("2", "3"));
    assert_eq!(total(&cluster, "intents_abandoned"), 2);
}

#[test]
fn a_change_waits_for_an_intent_and_a_put_replaces_it() {
    let mut cluster = abandoned_at("transaction.committed");
    assert!(cluster.put(2, "a", "put", Level::Quorum).is_written());
    let (keyspace, commands) = (cluster.keyspace(), vec![Command::Increment(10)]);
    let body =
        cluster.call(2, RequestBody::Change { keyspace, key: "b".into(), commands, id: ChangeId::New });
    assert!(
        matches!(body, ResponseBody::Changed(changed) if changed.results == [CommandResult::Integer(13)])
    );
    assert_eq!(values(&mut cluster, 3, Level::Quorum), both("put", "13"));
}

#[test]
fn a_version_that_was_read_before_a_rollback_still_meets_conditions() {
    let mut cluster = abandoned_at("transaction.checked");
    let [a, b] = ["a", "b"].map(|key| match cluster.get(2, key, Level::One) {
        Ok(ReadOutcome::Found { record }) => record.version,
        other => panic!("{other:?}"),
    });
    assert_eq!(values(&mut cluster, 2, Level::Quorum), both("1", "1"));
    let set =
        Command::Set { value: "2".into(), expiry: ExpiryRequest::Never, condition: Condition::Version(a) };
    let change = RequestBody::Change {
        keyspace: cluster.keyspace(),
        key: "a".into(),
        commands: vec![set],
        id: ChangeId::New,
    };
    assert!(matches!(cluster.call(3, change), ResponseBody::Changed(changed) if changed.is_written));

    let (key, token) =
        (Bytes::from("b"), watch_token(Watch { version: Some(b), exists: true, expires_at_ms: None }));
    let instructions = vec![transaction_start([(&key, &token)].into_iter()), instruction("MSET a 7 b 7")];
    let watched = request(&cluster, instructions, AnyKeys::default());
    assert_eq!(executed(cluster.call(3, watched.clone())).replies(), [Reply::OK]);
    assert_eq!(executed(cluster.call(3, watched)).output, Output::WatchFailed);
}

#[test]
fn rivals_on_the_same_keys_all_end_and_lose_no_increment() {
    let mut cluster = four();
    let numbers: Vec<u64> = (0..40)
        .map(|client| {
            let body = transaction(&cluster, &["INCR a", "DECR b"]);
            let request = cluster.request(body);
            let number = request.number;
            cluster.send(1 + client % 4, request);
            number
        })
        .collect();
    for number in numbers {
        let replies = executed(cluster.answer(number).body).replies().to_vec();
        assert!(matches!(replies[..], [Reply::Integer(a), Reply::Integer(b)] if a + b == 2), "{replies:?}");
    }
    assert_eq!(values(&mut cluster, 1, Level::Quorum), both("41", "-39"));
    assert!(total(&cluster, "holds") > 0);
}

/// Sends an `MSET` of each of `key_lists` to busy nodes at once, and returns the cluster when all have succeeded.
fn set_on_busy_nodes(turn: Duration, key_lists: Vec<Vec<u64>>) -> Cluster {
    let mut spec = ClusterSpec::default().with_nodes(3);
    spec.tuning.turn_us = turn.as_micros() as u64;
    let (mut cluster, mut numbers) = (start(spec), Vec::new());
    for keys in key_lists {
        let pairs: Vec<_> = keys.iter().map(|key| format!("{key} v")).collect();
        let mut request = cluster.request(transaction(&cluster, &[&format!("MSET {}", pairs.join(" "))]));
        request.time_left_ms = 60_000;
        numbers.push(request.number);
        cluster.send(1, request);
    }
    cluster.run_for(30 * SECOND);
    for number in numbers {
        assert_eq!(executed(cluster.answer(number).body).replies(), [Reply::OK]);
    }
    cluster
}

/// Found by `redis-benchmark -t mset -P 16 -r 1000`.
#[test]
fn rivals_take_turns_also_if_an_attempt_outlasts_a_hold() {
    let key_lists = (0..20).map(|rival| (0..5).map(|k| (rival + k * k) % 30).collect()).collect();
    let cluster = set_on_busy_nodes(Duration::from_millis(40), key_lists);
    let retries = total(&cluster, "transaction_retries");
    assert!(retries <= 2 * 20, "{retries}");
}

#[test]
fn replicas_leave_a_large_transaction_more_than_two_seconds() {
    let cluster = set_on_busy_nodes(Duration::from_millis(40), vec![(0..4_000).collect()]);
    assert_eq!(total(&cluster, "transaction_retries"), 0);
}

#[test]
fn a_request_beyond_the_limits_writes_nothing() {
    let mut cluster = four();
    let pairs =
        |count: usize| (0..count).fold("MSET a 2".to_owned(), |line, key| line + &format!(" k{key} v"));
    let body = transaction(&cluster, &[&pairs(AnyKeys::WRITTEN_KEYS_MAX)]);
    assert_eq!(executed(cluster.call(1, body)).output.limits(), [Limit::TransactionSize]);
    assert_eq!(values(&mut cluster, 2, Level::All), both("1", "1"));
    assert_eq!(run(&mut cluster, 1, &[&pairs(600)]), [Reply::OK]);
    assert_eq!(cluster.value(2, "k599", Level::Quorum).as_deref(), Some("v"));
}

#[test]
fn a_mere_deletion_of_large_values_is_left_to_its_sender() {
    let mut cluster = four();
    let (value, keys) = ("v".repeat(3 << 10), 400);
    (0..keys).for_each(|key| assert!(cluster.put(1, &format!("k{key}"), &value, Level::All).is_written()));
    let mut delete = |count: usize| {
        let line = (0..count).fold("DEL".to_owned(), |line, key| line + &format!(" k{key}"));
        let body =
            request(&cluster, vec![instruction(&line)], AnyKeys { level: None, is_mere_deletion: true });
        cluster.call(1, body)
    };
    assert_eq!(delete(keys).refusal().and_then(Refusal::limit), Some(Limit::TransactionSize));
    assert_eq!(executed(delete(10)).replies(), [Reply::Integer(10)]);
}

/// Seed 19000000890. Only W2 is judged, because the checker of plain keys does not know what the transactions have written.
#[test]
fn a_watcher_outside_the_home_gets_no_older_version_from_an_intent() {
    let plan = r#"
        about = "a local put reaches the watcher, but not the home, where a transaction then lays its intent"
        seed = 1
        run_ms = 1200
        cluster = { nodes = 4, keyspaces = [{ name = "default", n = 4 }], tuning = { turn_us = 1000, repair_interval_ms = 2000 } }
        datacenters = { rtt_ms = 10, nodes = { eu = [1, 2, 3], us = [4] }, copies = { eu = 3, us = 1 }, home = "eu" }
        step = [
            { at_ms = 0, do.watch = { watcher = 1, what.start = { by = 4 } } },
            { at_ms = 100, do.transactions = { every_ms = 1, for_ms = 10, what = ["sets"], groups = 0, by = [1] } },
            { at_ms = 500, do.fault.clog = { from = 4, to = 1, ms = 600 } },
            { at_ms = 500, do.fault.clog = { from = 4, to = 2, ms = 600 } },
            { at_ms = 500, do.fault.clog = { from = 4, to = 3, ms = 600 } },
            { at_ms = 510, do.ask = { id = 1, by = 4, key = "group-0-a", level = "LOCAL_QUORUM", what.put = {} } },
            { at_ms = 600, do.transactions = { every_ms = 20, for_ms = 200, what = ["sets"], groups = 0, by = [1] } },
        ]"#;
    let report = quorate_sim::run::run(&Plan::parse(plan).unwrap());
    assert!(report.violations.iter().all(|it| !it.what.contains("(W2)")), "{}", report.text);
}
