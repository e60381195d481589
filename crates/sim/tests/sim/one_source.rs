//! When a member that was set aside answers although one of its sources is down.

use std::time::Duration;

use quorate_node::{Direction, Event, LinkId, LinkPeer};
use quorate_sim::cluster::{Cluster, KeyspaceKind, node_id};
use quorate_sim::scenarios::Scenario;
use quorate_types::Level::{All, Quorum};
use quorate_types::{Generation, ReadOutcome, Record, Timestamp};
use quorate_wire::{LinkEpoch, PeerMessage, ReplicaWrite, RequestBody, ResponseBody, WriteBatch};

const LONG: Duration = Duration::from_mins(1);
const SERIAL: (&str, KeyspaceKind) = ("serial", KeyspaceKind::Serial { page_bytes: None });
const CACHE: (&str, KeyspaceKind) = ("cache", KeyspaceKind::Cache);

#[derive(Clone, Copy, PartialEq)]
enum Member {
    Equal,
    /// Only it has a record, which is between the purge mark and the seal of its source.
    Different,
}

/// Whether n1 and n3 answer a read, after n3 was set aside and n2 has stopped.
fn answers((keyspace, kind): (&str, KeyspaceKind), member: Member) -> bool {
    let mut plan = Scenario::named("return-set-aside").unwrap().plan().unwrap();
    plan.cluster.keyspaces.truncate(1);
    keyspace.clone_into(&mut plan.cluster.keyspaces[0].name);
    plan.cluster.keyspaces[0].kind = kind;
    plan.cluster.shards = 1;
    let mut cluster = Cluster::start(1, plan.cluster);
    cluster.set_storage(plan.storage);
    restart(&mut cluster, &[1, 2, 3]);
    let (keyspace, partition) = (cluster.keyspace(), cluster.partition_of(b"deleted"));
    let mut keys =
        (0..u32::MAX).map(|n| n.to_string()).filter(|key| cluster.partition_of(key.as_bytes()) == partition);
    // A read of the planted key would fail in any case, so it could not show whether the partition answers.
    let (planted, key) = (keys.next().unwrap(), keys.next().unwrap());
    assert!(cluster.put(1, "deleted", "value", All).is_written());
    cluster.run_for(Duration::from_secs(1));
    if member == Member::Different {
        let record = cluster.copy(3, b"deleted").unwrap();
        plant(&mut cluster, &planted, record);
    }
    cluster.kill(3);
    cluster.run_until("n3 is set aside", LONG, |cluster| cluster.topology().aside().is_some()).unwrap();
    assert!(cluster.delete(1, "deleted", Quorum).is_written());
    let is_sealed =
        |cluster: &Cluster| cluster.running_shards(1)[0].store().sealed(keyspace, partition) > Timestamp(0);
    cluster.run_until("n1 has sealed", LONG, is_sealed).unwrap();
    cluster.run_for(Duration::from_millis(100));
    cluster.kill(2);
    // With its restart, n1 forgets the proof, and so does not purge.
    restart(&mut cluster, &[1, 3]);
    cluster.run_for(Duration::from_secs(15));
    assert!(
        is_sealed(&cluster)
            && cluster.running_shards(1)[0].store().purged(keyspace, partition) == Timestamp(0)
    );
    let answer = cluster.call(1, RequestBody::Get { keyspace, key: key.into(), level: Some(Quorum) });
    matches!(answer, ResponseBody::Read(ReadOutcome::Found { .. } | ReadOutcome::NotFound { .. }))
}

fn restart(cluster: &mut Cluster, nodes: &[usize]) {
    for &k in nodes {
        if cluster.is_up(k) {
            cluster.kill(k);
        }
        cluster.restart(k);
    }
    cluster.run_for(Duration::from_secs(2));
}

/// Sends a write to n3 alone, over a link of its own.
fn plant(cluster: &mut Cluster, key: &str, record: Record) {
    cluster.partition(&[3], &[1, 2]);
    let (link, generation) = (LinkId(u64::MAX), Generation(u64::MAX));
    let peer = LinkPeer { node: node_id(2), generation, shard: 1, shards: 2 };
    let write = ReplicaWrite {
        time_left_ms: 1_000,
        ..ReplicaWrite::from_record(cluster.keyspace(), key.to_owned().into(), record)
    };
    let batch = WriteBatch {
        epoch: LinkEpoch { generation, connection: 1 },
        batch: 1,
        ring_hash: cluster.topology().tag(),
        writes: vec![write],
    };
    cluster.feed(3, || Event::LinkUp {
        link,
        peer,
        direction: Direction::Inbound { protocol: quorate_wire::PROTOCOL_MIN },
    });
    cluster.feed(3, || Event::Peer { link, message: PeerMessage::Writes(batch.clone()) });
    cluster
        .run_until("n3 has the record", LONG, |cluster| cluster.copy(3, key.as_bytes()).is_some())
        .unwrap();
    cluster.heal_all();
}

#[all_tests::only("long")]
#[test]
fn it_answers_only_in_a_serial_keyspace_and_only_if_it_equals_its_source_up_to_the_seal() {
    assert!(answers(SERIAL, Member::Equal));
    assert!(!answers(SERIAL, Member::Different));
    assert!(!answers(CACHE, Member::Equal));
}

#[cfg(feature = "mutants")]
#[test]
fn the_planted_bugs_answer_where_it_must_wait() {
    use quorate_types::mutants::one_source::{Mutant, with};
    assert!(with(Some(Mutant::EqualOnlyToPurgeMark), || answers(SERIAL, Member::Different)));
    assert!(with(Some(Mutant::OneSourceInAnyKeyspace), || answers(CACHE, Member::Equal)));
}
