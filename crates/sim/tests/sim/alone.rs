//! What the clients of a single node with a serial keyspace see: its runner reads the store itself, and it may sync once a second.
//!
//! A run that writes nothing also needs no commit in a cluster, if its clients are at the runner's node.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_commands::instruction;
use quorate_serial::journal_key;
use quorate_sim::cluster::{Cluster, ClusterSpec, KeyspaceKind, KeyspaceSpec, Storage};
use quorate_types::{Mono, Token};
use quorate_wire::{Change, NodeSettings, Program, Reply, RequestBody, ResponseBody};

use crate::keyspaces::apply;

/// Enough keys to reach every shard.
const KEYS: u64 = 8;
/// The seeds within which each planted bug must be found.
#[cfg(feature = "mutants")]
const SEEDS_MAX: u64 = 40;

fn seeds() -> impl Iterator<Item = u64> {
    all_tests::seeds!(1..3)
}

/// A number below `end` that depends only on the arguments.
fn draw(seed: u64, step: u64, end: u64) -> u64 {
    Token::of(&step.to_le_bytes(), seed).0 % end
}

fn start(seed: u64, shards: usize, storage: Storage) -> Cluster {
    let kind = KeyspaceKind::Serial { page_bytes: Some(64) };
    let keyspaces =
        vec![KeyspaceSpec { name: "serial-64".to_owned(), kind, n: 1, ..KeyspaceSpec::default() }];
    let mut spec = ClusterSpec { nodes: 1, shards, keyspaces, ..ClusterSpec::default() };
    // So transactions are committed and stored while a checkpoint goes from one shard to the next.
    spec.tuning.slice_us = 15_000;
    let mut cluster = Cluster::start(seed, spec);
    cluster.set_storage(storage);
    cluster.kill(1);
    restart(&mut cluster);
    cluster
}

fn restart(cluster: &mut Cluster) {
    cluster.restart(1);
    cluster.run_for(Duration::from_secs(1));
}

fn syncing_once_a_second() -> Storage {
    let mut storage = Storage::default();
    (storage.syncs_every_write, storage.skips_atomic_syncs) = (false, true);
    storage
}

fn request(cluster: &Cluster, line: &str) -> RequestBody {
    let (keyspace, instructions) = (cluster.keyspace(), vec![instruction(line.split(' '))]);
    let program = Box::new(Program {
        instructions,
        may_write: ["SET", "POP", "PUSH"].iter().any(|it| line.contains(it)),
        ..Program::default()
    });
    RequestBody::Program { keyspace, key: Some(journal_key(keyspace)), program }
}

fn reply_of(body: &ResponseBody) -> Reply {
    let ResponseBody::Executed(executed) = body else { panic!("{body:?}") };
    executed.replies()[0].clone()
}

fn call(cluster: &mut Cluster, line: &str) -> Reply {
    let request = cluster.request(request(cluster, line));
    cluster.send(1, request);
    loop {
        cluster.step();
        if let Some(answer) = cluster.take_responses().pop() {
            return reply_of(&answer.response.unwrap().body);
        }
    }
}

fn names() -> impl Iterator<Item = String> {
    (0..KEYS).map(|at| format!("k{at}"))
}

/// The keys that get the value `number` in the transaction of that number.
fn keys_of(number: u64) -> [u64; 2] {
    [number % KEYS, (3 * number + 1) % KEYS]
}

fn write(cluster: &mut Cluster, number: u64) {
    let [first, second] = keys_of(number);
    assert_eq!(call(cluster, &format!("MSET k{first} {number} k{second} {number}")), Reply::OK);
}

/// The number of the last transaction, if the keys show it and all earlier ones whole.
fn read_all(cluster: &mut Cluster) -> Option<u64> {
    let Reply::Array(values) = call(cluster, &format!("MGET {}", names().collect::<Vec<_>>().join(" ")))
    else {
        return None;
    };
    let number_of = |value: &Reply| {
        if let Reply::Bulk(text) = value { String::from_utf8_lossy(text).parse().ok() } else { None }
    };
    let found: Vec<Option<u64>> = values.iter().map(number_of).collect();
    let last = found.iter().flatten().copied().max().unwrap_or(0);
    let expected = (0..KEYS).map(|key| (1..=last).rfind(|number| keys_of(*number).contains(&key)));
    expected.eq(found).then_some(last)
}

/// Whether each of some power cuts takes back only whole transactions, and only those of about the last second.
fn loses_only_the_last_transactions(seed: u64) -> bool {
    let mut cluster = start(seed, 1 + seed as usize % 3, syncing_once_a_second());
    let (mut number, mut acknowledged) = (0, BTreeMap::<Mono, u64>::new());
    (0..4).all(|cut| {
        let (writes, checkpoint_before) = (20 + draw(seed, cut, 120), 1 + draw(seed, 10 + cut, 19));
        for left in (0..writes).rev() {
            // This write is synced, so the checkpoint that follows it needs no sync for the shard that it takes first.
            if left == checkpoint_before && cut % 2 == 0 {
                cluster.run_for(Duration::from_secs(1));
            }
            number += 1;
            write(&mut cluster, number);
            acknowledged.insert(cluster.now().mono, number);
            if left == checkpoint_before {
                cluster.begin_checkpoint(1);
            }
            cluster.run_for(Duration::from_micros(draw(seed, 100 + number, 4) * draw(seed, number, 10_000)));
        }
        let now = cluster.now().mono;
        let old = acknowledged.iter().rev().find(|(at, _)| now.since(**at) > Duration::from_millis(1_200));
        let least = old.map_or(0, |(_, number)| *number);
        cluster.cut_power(1);
        restart(&mut cluster);
        let found = read_all(&mut cluster).filter(|found| (least..=number).contains(found));
        acknowledged = found.map(|found| (Mono(0), found)).into_iter().collect();
        number = found.unwrap_or(0);
        found.is_some()
    })
}

/// Whether a power cut takes back nothing once a second node has joined.
fn syncs_after_a_join(seed: u64) -> bool {
    let mut cluster = start(seed, 1, syncing_once_a_second());
    write(&mut cluster, 1);
    // The new member does not start, so all copies stay here.
    apply(&mut cluster, 1, 1, Change::add(vec![NodeSettings::named("n2")], None));
    (2..20).for_each(|number| write(&mut cluster, number));
    cluster.cut_power(1);
    restart(&mut cluster);
    read_all(&mut cluster) == Some(19)
}

/// Whether random commands get the replies of a map. Each waits for the last, or follows it at once in a pipeline.
fn answers_like_a_map(seed: u64) -> bool {
    let (mut cluster, mut map) = (start(seed, 1, Storage::default()), BTreeMap::<u64, u64>::new());
    let mut expected = BTreeMap::new();
    for step in 0..400 {
        let key = draw(seed, step, KEYS);
        let (line, reply) = match draw(seed, 1_000 + step, 20) {
            0..8 => (format!("SET k{key} {step}"), (map.insert(key, step), Some(Reply::OK)).1),
            8..15 => (
                format!("GET k{key}"),
                Some(map.get(&key).map_or(Reply::Null, |it| Reply::Bulk(it.to_string().into()))),
            ),
            15..17 => (format!("EXISTS k{key}"), Some(Reply::Integer(map.contains_key(&key).into()))),
            17..19 => ("DBSIZE".to_owned(), Some(Reply::count(map.len()))),
            _ => (String::new(), None),
        };
        let body = if reply.is_some() {
            request(&cluster, &line)
        } else {
            map.clear();
            RequestBody::Truncate { keyspace: cluster.keyspace(), level: None, version: None, force: false }
        };
        let request = cluster.request(body);
        expected.extend(reply.map(|reply| (request.number, reply)));
        cluster.send(1, request);
        cluster.run_for(Duration::from_millis([0, 0, 5, 40][draw(seed, 2_000 + step, 4) as usize]));
    }
    cluster.run_for(Duration::from_secs(2));
    assert_eq!(cluster.violations(), [""; 0]);
    let answers = cluster.take_responses().into_iter().filter(|answer| expected.contains_key(&answer.number));
    answers
        .map(|answer| (answer.number, reply_of(&answer.response.unwrap().body)))
        .collect::<BTreeMap<_, _>>()
        == expected
}

/// Whether a job is kept or delivered, if a pop finds nothing at its own node while its copy is on the way to another runner.
fn keeps_a_job_from_a_late_copy(seed: u64) -> bool {
    let kind = KeyspaceKind::Serial { page_bytes: Some(64) };
    let keyspaces = vec![KeyspaceSpec { name: "serial-64".to_owned(), kind, ..KeyspaceSpec::default() }];
    let mut cluster = Cluster::start(seed, ClusterSpec { nodes: 3, keyspaces, ..ClusterSpec::default() });
    cluster.run_for(Duration::from_secs(2));
    let [own, second, third] = cluster.replicas_of(&journal_key(cluster.keyspace()))[..] else { panic!() };
    let send = |cluster: &mut Cluster, k: usize, line: &str, ms: u64| {
        let request = cluster.request(request(cluster, line));
        let number = request.number;
        cluster.send(k, request);
        cluster.run_for(Duration::from_millis(ms));
        number
    };
    send(&mut cluster, own, "LPOP jobs", 0);
    send(&mut cluster, own, "SET warm 1", 1_000);
    // The runner can't confirm the pop until the sender has lost its patience.
    cluster.clog(third, own);
    cluster.clog(own, second);
    let pop = send(&mut cluster, own, "LPOP jobs", 300);
    cluster.unclog(third, own);
    cluster.run_for(Duration::from_millis(30));
    send(&mut cluster, third, "RPUSH jobs a", 100);
    cluster.unclog(own, second);
    cluster.run_for(Duration::from_secs(2));
    let length = send(&mut cluster, third, "LLEN jobs", 1_000);
    let answers =
        cluster.take_responses().into_iter().map(|it| (it.number, reply_of(&it.response.unwrap().body)));
    let replies: BTreeMap<_, _> = answers.collect();
    replies[&length] == Reply::Integer((replies[&pop] == Reply::Null).into())
}

#[test]
fn a_pop_that_has_found_nothing_without_a_commit_takes_no_job_at_another_runner() {
    seeds().for_each(|seed| assert!(keeps_a_job_from_a_late_copy(seed), "seed {seed}"));
}

#[cfg(feature = "mutants")]
#[test]
fn the_planted_bug_of_unrecorded_answers_is_found() {
    use quorate_types::mutants::serial::{Mutant, with};
    assert!(!with(Some(Mutant::UnrecordedAnswerTaken), || keeps_a_job_from_a_late_copy(1)));
}

#[all_tests::only("long")]
#[test]
fn a_power_cut_takes_back_only_whole_transactions_of_the_last_second() {
    seeds().for_each(|seed| assert!(loses_only_the_last_transactions(seed), "seed {seed}"));
}

#[test]
fn each_write_is_synced_again_once_there_is_a_second_member() {
    seeds().for_each(|seed| assert!(syncs_after_a_join(seed), "seed {seed}"));
}

#[all_tests::only("long")]
#[test]
fn a_runner_that_reads_its_own_store_answers_like_a_map() {
    seeds().for_each(|seed| assert!(answers_like_a_map(seed), "seed {seed}"));
}

#[test]
fn new_keys_need_no_second_run_and_a_request_that_writes_nothing_needs_no_commit() {
    let mut cluster = start(1, 1, Storage::default());
    write(&mut cluster, 1);
    cluster.kill(1);
    restart(&mut cluster);
    let count = |cluster: &Cluster| ["serial_commits", "serial_reruns"].map(|name| cluster.counters(1)[name]);
    assert_eq!(read_all(&mut cluster), Some(1));
    cluster.run_for(Duration::from_secs(2));
    let before = count(&cluster);
    for key in keys_of(1) {
        assert_eq!(call(&mut cluster, &format!("SET k{key} other NX")), Reply::Null);
    }
    assert_eq!((count(&cluster), before[1]), (before, 0));
}

#[cfg(feature = "mutants")]
#[test]
fn each_planted_bug_is_found() {
    use quorate_types::mutants::alone::{Mutant, with};
    let is_missed = |bug: &Mutant| {
        let is_right = match bug {
            Mutant::CheckpointSyncsLowest => loses_only_the_last_transactions,
            Mutant::JoinWithoutSync => syncs_after_a_join,
            _ => answers_like_a_map,
        };
        (1..=SEEDS_MAX).all(|seed| with(Some(*bug), || is_right(seed)))
    };
    assert_eq!(Mutant::ALL.iter().copied().filter(is_missed).collect::<Vec<_>>(), []);
}
