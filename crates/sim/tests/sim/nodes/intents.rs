//! What scans, counts, backups, deletions and conversions make of the records of a transaction whose coordinator is gone.

use std::time::Duration;

use bytes::Bytes;
use quorate_store::Hint;
use quorate_types::intent::{Commit, Intent, NewState, TransactionId, UNFINISHED_AT_MS};
use quorate_types::{Expiry, KeyRange, Level, Limit, PageStart, Record, Refusal, Timestamp, Version};
use quorate_wire::{
    Admin, AdminReply, AnyKeys, Change, FailedIn, Failure, IntentCounts, KeyspaceEdit, PageOutcome, Program,
    RangeRequest, RequestBody, ResponseBody, ScanContent, ScanScope, Writes,
};

use super::harness::{Cluster, MS, Plan, SECOND, id, is_written, keyspace, text};
use super::programs::program;

fn version_now(cluster: &Cluster) -> Version {
    Version::new(Timestamp::from_parts(cluster.now(0).wall_ms + 1, 0), id(0))
}

fn plant(cluster: &mut Cluster, key: Bytes, value: Bytes) {
    plant_record(cluster, key, Record::put(version_now(cluster), value, Some(UNFINISHED_AT_MS)));
}

/// Gives all replicas of `key` an unfinished record, as hints of the one node that is no replica.
fn plant_record(cluster: &mut Cluster, key: Bytes, record: Record) {
    let hint = Hint { keyspace: keyspace(), key, record, created_wall_ms: cluster.now(0).wall_ms };
    let replicas = cluster.sim.replicas_of(&hint.key);
    let holder = (1..=4).find(|k| !replicas.contains(k)).expect("there are fewer replicas than nodes");
    let applied = |cluster: &Cluster| counts(cluster).applied;
    let goal = applied(cluster) + replicas.len() as u64;
    for k in &replicas {
        cluster.sim.add_hint(holder, id(k - 1), &hint);
    }
    cluster.run_until(SECOND, |cluster| applied(cluster) == goal);
}

/// Leaves the intent to write "new" to `key`, of a transaction that has not committed.
pub fn plant_intent(cluster: &mut Cluster, key: &str) -> TransactionId {
    cluster.run(10 * MS);
    let (version, old) = (version_now(cluster), cluster.copy(cluster.replicas(key)[0], key));
    let id = TransactionId { version, decision: version };
    let new = NewState { value: Some("new".into()), expires_at_ms: None };
    let intent = Intent { id, old_since: old.as_ref().map(|old| old.version), old, new };
    plant(cluster, key.to_owned().into(), intent.encode());
    id
}

/// Leaves the commit of a transaction whose intents are all resolved, and returns its key.
pub fn plant_commit(cluster: &mut Cluster) -> Bytes {
    cluster.run(10 * MS);
    let id = TransactionId { version: version_now(cluster), decision: version_now(cluster) };
    plant(cluster, id.decision_key(), Commit { id, keys: vec!["resolved".into()] }.encode());
    id.decision_key()
}

/// The sums over the nodes that are up.
fn counts(cluster: &Cluster) -> IntentCounts {
    let of_node = |node| {
        cluster.shards(node).map(move |shard| IntentCounts {
            unfinished: shard.store().unfinished(keyspace()).count() as u64,
            stuck: shard.stuck_intents(cluster.now(node).mono).count() as u64,
            applied: shard.store().unfinished_applied(),
        })
    };
    (0..4)
        .filter(|node| cluster.is_up(*node))
        .flat_map(of_node)
        .fold(IntentCounts::default(), IntentCounts::plus)
}

fn alter(cluster: &mut Cluster, change: impl FnOnce(&mut KeyspaceEdit)) -> AdminReply {
    let mut edit = KeyspaceEdit::default();
    change(&mut edit);
    let number = cluster.now(0).wall_ms;
    cluster.sim.admin(1, Admin::apply(number, Change::AlterKeyspace { name: "default".to_owned(), edit }))
}

fn entries(cluster: &mut Cluster, body: RequestBody) -> Vec<String> {
    let ResponseBody::Page(PageOutcome::Page { entries, next: None }) = cluster.call(0, body) else {
        panic!("no whole page")
    };
    entries
        .iter()
        .map(|(key, record)| format!("{}={} {:?}", key.escape_ascii(), text(record), record.expiry.at_ms))
        .collect()
}

#[test]
fn scans_and_ranges_show_the_state_before_an_intent_and_no_commit() {
    let mut cluster = Cluster::new(Plan::new(2));
    assert!(matches!(alter(&mut cluster, |edit| edit.ordered = Some(true)), AdminReply::Applied(_)));
    cluster.run(SECOND);
    cluster.put(0, "existing", "old", Level::All);
    cluster.put(0, "deleted", "old", Level::All);
    cluster.delete(0, "deleted", Level::All);
    let mut keys = vec![plant_commit(&mut cluster)];
    for key in ["existing", "deleted", "absent"] {
        plant_intent(&mut cluster, key);
        keys.push(key.into());
    }
    let (keyspace, level) = (keyspace(), Some(Level::Quorum));
    for (content, expected) in
        [(ScanContent::Records, "existing=old None"), (ScanContent::Keys, "existing= None")]
    {
        let range = RangeRequest { keyspace, range: KeyRange::default(), limit: 100, level, content };
        assert_eq!(entries(&mut cluster, RequestBody::Range(Box::new(range))), [expected]);
        let scanned = keys.iter().flat_map(|key| {
            let mut scope = Box::new(ScanScope::new(Bytes::new(), Vec::new()));
            scope.content = content;
            let (partition, start) = (cluster.ring.token(key).partition(), PageStart::First);
            entries(&mut cluster, RequestBody::Scan { keyspace, partition, start, limit: 100, level, scope })
        });
        assert_eq!(scanned.collect::<Vec<_>>(), [expected]);
    }
    assert_eq!(counts(&cluster).unfinished, 12, "all were still there");
}

/// Seed 14000001038.
#[test]
fn an_intent_that_has_lost_its_reserved_expiry_is_no_value_and_is_rolled_back_unasked() {
    let mut cluster = Cluster::new(Plan::new(1));
    plant_intent(&mut cluster, "k");
    cluster.run(10 * MS);
    let mut record = cluster.copy(cluster.replicas("k")[0], "k").unwrap();
    record.expiry = Expiry { version: version_now(&cluster), at_ms: None };
    plant_record(&mut cluster, "k".into(), record);
    assert_eq!(counts(&cluster).unfinished, 3);
    let (keyspace, level) = (keyspace(), Some(Level::Quorum));
    let (range, content) = (KeyRange::default(), ScanContent::Keys);
    assert!(matches!(alter(&mut cluster, |edit| edit.ordered = Some(true)), AdminReply::Applied(_)));
    cluster.run(SECOND);
    let keys = RequestBody::Range(Box::new(RangeRequest { keyspace, range, limit: 100, level, content }));
    assert_eq!((entries(&mut cluster, keys).len(), counts(&cluster).unfinished), (0, 3));
    cluster.run(5 * SECOND);
    assert_eq!(cluster.copy(cluster.replicas("k")[0], "k").unwrap().value, None);
}

#[test]
fn the_status_counts_no_commit_as_a_key_and_no_intent_as_expiring() {
    let mut cluster = Cluster::new(Plan::new(1));
    cluster.put(0, "k", "old", Level::All);
    plant_intent(&mut cluster, "k");
    plant_commit(&mut cluster);
    let shards = (0..4).flat_map(|node| cluster.shards(node));
    let statuses: Vec<_> =
        shards.map(|shard| shard.status(cluster.now(0)).keyspaces[&keyspace()].clone()).collect();
    let (keys, expiring) = (statuses.iter().map(|it| it.keys), statuses.iter().map(|it| it.expiring));
    assert_eq!((keys.sum::<u64>(), expiring.sum::<u64>()), (3, 0));
}

#[test]
fn an_intent_that_can_not_be_finished_gets_a_finisher_every_two_seconds_and_is_reported_also_after_a_restart()
{
    let mut cluster = Cluster::new(Plan::new(1));
    plant_intent(&mut cluster, "k");
    let replica = cluster.replicas("k")[0];
    (0..4).for_each(|node| cluster.kill(node));
    cluster.start(replica);
    cluster.run(1_900 * MS);
    assert_eq!((cluster.counter(replica, "unfinished_swept"), counts(&cluster).unfinished), (0, 1));
    cluster.run(6 * SECOND);
    assert_eq!((cluster.counter(replica, "unfinished_swept"), counts(&cluster).stuck), (3, 0));
    cluster.run(3 * SECOND);
    assert_eq!(counts(&cluster).stuck, 1);
}

#[test]
fn a_backup_learns_of_intents_but_does_not_wait_for_commits() {
    let mut cluster = Cluster::new(Plan::new(2));
    let ask = |cluster: &mut Cluster| {
        let now = cluster.now(0);
        let mut sum = IntentCounts::default();
        for k in 1..=4 {
            let shards = cluster.sim.running_shards_mut(k).iter_mut();
            sum = shards
                .map(|shard| shard.pause_transactions(now, Duration::ZERO))
                .fold(sum, IntentCounts::plus);
        }
        (sum.unfinished, sum.applied)
    };
    plant_commit(&mut cluster);
    assert_eq!(ask(&mut cluster), (0, 3));
    plant_intent(&mut cluster, "k");
    assert_eq!(ask(&mut cluster), (3, 6));
    cluster.put(0, "k", "v", Level::All);
    assert_eq!(ask(&mut cluster), (0, 6));
}

#[test]
fn an_intent_delays_a_truncation_only_briefly_and_ends_with_it() {
    let mut cluster = Cluster::new(Plan::new(2));
    plant_intent(&mut cluster, "k");
    let begun = cluster.now(0).mono;
    assert!(is_written(&cluster.truncate(0, Level::All)));
    assert!((200 * MS..250 * MS).contains(&cluster.now(0).mono.since(begun)));
    assert_eq!(counts(&cluster).unfinished, 0);
}

fn transaction(line: &str, writes: Writes) -> RequestBody {
    let program = Program { writes, may_write: true, any_keys: Some(AnyKeys::default()), ..program(line) };
    RequestBody::Program { keyspace: keyspace(), key: None, program: Box::new(program) }
}

fn pause(cluster: &mut Cluster, time: Duration) {
    let now = cluster.now(0);
    cluster.configure(|shard| _ = shard.pause_transactions(now, time));
    cluster.run(MS);
}

#[test]
fn a_pause_holds_only_transactions_that_write_until_it_ends_or_their_deadline_passes() {
    let mut cluster = Cluster::new(Plan { slow_after: 1_500 * MS, ..Plan::new(2) });
    let write = || transaction("MSET a 1 b 1", Writes::Usually);
    pause(&mut cluster, 5 * SECOND);
    let refused = ResponseBody::Failed(
        FailedIn::Admission,
        Failure::Refused(Refusal::overloaded(Limit::SnapshotPause)),
    );
    assert_eq!(cluster.call(0, write()), refused);
    let held = cluster.ask(0, write());
    assert!(matches!(cluster.call(0, transaction("MGET a b", Writes::Never)), ResponseBody::Executed(_)));
    assert!(is_written(&cluster.put(0, "a", "0", Level::Quorum)));
    assert_eq!((counts(&cluster).applied, cluster.answers.contains_key(&held)), (0, false));
    pause(&mut cluster, Duration::ZERO);
    cluster.run(500 * MS);
    assert!(cluster.answers.contains_key(&held));
    assert_eq!(cluster.value(0, "a", Level::Quorum), "1");

    pause(&mut cluster, SECOND);
    let begun = cluster.now(0).mono;
    assert!(matches!(cluster.call(0, write()), ResponseBody::Executed(_)));
    assert!((900 * MS..1_200 * MS).contains(&cluster.now(0).mono.since(begun)));
}

#[test]
fn a_transaction_right_after_a_truncation_does_not_wait_for_the_end_of_its_pause() {
    let mut cluster = Cluster::new(Plan { slow_after: SECOND, ..Plan::new(2) });
    cluster.put(0, "a", "0", Level::All);
    assert!(is_written(&cluster.truncate(0, Level::Quorum)));
    let begun = cluster.now(0).mono;
    for node in 0..4 {
        assert!(matches!(
            cluster.call(node, transaction("MSET a 1 b 1", Writes::Usually)),
            ResponseBody::Executed(_)
        ));
    }
    assert!(cluster.now(0).mono.since(begun) < 500 * MS);
}

#[test]
fn a_conversion_waits_until_the_sweep_has_ended_an_intent_and_a_commit() {
    let mut cluster = Cluster::new(Plan::new(2));
    cluster.put(0, "k", "old", Level::All);
    plant_intent(&mut cluster, "k");
    plant_commit(&mut cluster);
    let is_serial = |cluster: &Cluster| {
        cluster.shards(0).all(|it| {
            it.active_topology().topology.keyspace(keyspace()).is_some_and(|it| it.spec().is_serial())
        })
    };
    alter(&mut cluster, |edit| edit.serial = Some(true));
    cluster.run_until(10 * SECOND, is_serial);
    assert_eq!((counts(&cluster).unfinished, cluster.copies("k")), (0, vec![Some("old".to_owned()); 3]));
    let shards = (0..4).flat_map(|node| cluster.shards(node));
    assert_eq!(
        shards
            .map(|shard| shard.store().live_keys(keyspace(), 0))
            .map(|[keys, _, reserved]| keys - reserved)
            .sum::<u64>(),
        3
    );
}
