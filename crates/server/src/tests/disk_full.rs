//! A replica whose disk is full, and then has space again.

use std::sync::Arc;

use quorate_store::disk::RESERVE_BYTES;
use quorate_types::{Level, NodeId, ReadOutcome, Refusal, WriteOutcome};
use quorate_wal::Io;
use quorate_wire::{FailedIn, Failure, ResponseBody};

use super::cluster::{Cluster, Raw, get, poll, put, put_at};
use super::disk_fault::Faulty;
use super::http::send;
use super::resp::Client;
use crate::{Replica, StartOptions};

/// A few hundred of these fill a quarter of a segment, and then the next one needs space.
const VALUE_BYTES: usize = 10 << 10;

fn start(cluster: &Cluster, disk: &Arc<Faulty>) -> Replica {
    let io: Arc<dyn Io> = disk.clone();
    Replica::start_on(&cluster.config(), "n1", &StartOptions::default(), &io).unwrap()
}

fn await_reserve(cluster: &Cluster) {
    let reserve = cluster.config().nodes[0].data_dir.join("reserve");
    poll("it has a reserve", || std::fs::metadata(&reserve).is_ok_and(|file| file.len() == RESERVE_BYTES));
}

/// Writes until the node refuses. Returns how many it accepted.
fn fill(client: &mut Raw) -> usize {
    for taken in 0.. {
        match client.call(put(&format!("k{taken}"), &"v".repeat(VALUE_BYTES))) {
            ResponseBody::Write(WriteOutcome::Written { .. }) => assert!(taken < 10_000, "never full"),
            refused => {
                assert_eq!(refused, ResponseBody::refused(Refusal::DiskFull));
                return taken;
            }
        }
    }
    unreachable!()
}

fn all_are_read(client: &mut Raw, keys: usize) {
    for key in 0..keys {
        let read = client.call(get(&format!("k{key}")));
        assert!(matches!(read, ResponseBody::Read(ReadOutcome::Found { .. })), "k{key}: {read:?}");
    }
}

#[test]
fn on_a_full_disk_reads_are_answered_and_writes_refused_by_name_until_there_is_room() {
    for shards in [1, 2] {
        let mut cluster = Cluster::start(0, &format!("[[keyspace]]\nn = 1\n[server]\nshards = {shards}\n"));
        cluster.nodes = 1;
        let disk = Faulty::new();
        let replica = start(&cluster, &disk);
        let mut client = cluster.client("n1");
        await_reserve(&cluster);
        // Less than a segment.
        disk.set_free(Some(1 << 20));
        let taken = fill(&mut client);
        assert!(taken > 0);
        all_are_read(&mut client, taken);
        let http = cluster.http_addr("n1");
        let (status, why) = send(http, "PUT /api/v1/store/k", "v");
        assert!(status == 507 && why.contains("urn:quorate:problem:disk-full"), "{status} {why}");
        let (status, why) = send(http, "GET /health/ready", "");
        assert!(status == 503 && why.contains("is full: writes are refused"), "{status} {why}");
        assert!(client.status().wal.failed.is_some());
        assert!(send(http, "GET /metrics", "").1.contains("\nquorate_wal_failed 1\n"), "its alert fires");
        let mut redis = Client::new(cluster.resp_addr("n1"));
        redis.assert_reply(
            "SET k v",
            "-MISCONF the node's disk is full; it takes writes again when there is room: nothing was written\r\n",
        );
        assert!(replica.failed().borrow().is_none());

        disk.set_free(None);
        poll("it takes writes again", || {
            matches!(client.call(put("k0", "again")), ResponseBody::Write(WriteOutcome::Written { .. }))
        });
        assert_eq!(send(http, "GET /health/ready", "").0, 200);
        assert!(replica.shut_down().checkpointed);
    }
}

#[test]
fn a_node_starts_on_a_full_disk_again_and_again_and_serves_reads() {
    let mut cluster = Cluster::start(0, "[[keyspace]]\nn = 1\n");
    cluster.nodes = 1;
    let disk = Faulty::new();
    let replica = start(&cluster, &disk);
    await_reserve(&cluster);
    let mut client = cluster.client("n1");
    disk.set_free(Some(1 << 20));
    let taken = fill(&mut client);
    disk.set_free(Some(0));
    replica.kill();
    for _ in 0..3 {
        let replica = start(&cluster, &disk);
        let mut client = cluster.client("n1");
        all_are_read(&mut client, taken);
        poll("writes are refused", || {
            client.call(put("k0", "w")) == ResponseBody::refused(Refusal::DiskFull)
        });
        replica.kill();
    }
    disk.set_free(None);
    let replica = start(&cluster, &disk);
    let mut client = cluster.client("n1");
    poll("it takes writes again", || {
        matches!(client.call(put("k0", "again")), ResponseBody::Write(WriteOutcome::Written { .. }))
    });
    all_are_read(&mut client, taken);
    assert!(replica.shut_down().drained);
}

#[all_tests::only("long")]
#[test]
fn a_disk_that_only_the_log_fills_takes_writes_without_anybody_freeing_space() {
    let mut cluster = Cluster::start(0, "[[keyspace]]\nn = 1\n");
    cluster.nodes = 1;
    let disk = Faulty::new();
    let replica = start(&cluster, &disk);
    await_reserve(&cluster);
    let mut client = cluster.client("n1");
    let mut overwrite = |times: usize| {
        for _ in 0..times {
            poll("the log is cut", || {
                matches!(
                    client.call(put("k", &"v".repeat(VALUE_BYTES))),
                    ResponseBody::Write(WriteOutcome::Written { .. })
                )
            });
        }
    };
    // Some segments, then as much again as they hold.
    overwrite(1_200);
    disk.set_free(Some(1 << 20));
    overwrite(1_600);
    assert!(replica.shut_down().checkpointed);
}

fn is_written(answer: &ResponseBody) -> bool {
    matches!(answer, ResponseBody::Write(WriteOutcome::Written { .. }))
}

/// The value of a sample in the metrics of `node`.
fn metric(cluster: &Cluster, node: &str, sample: &str) -> Option<u64> {
    let metrics = send(cluster.http_addr(node), "GET /metrics", "").1;
    metrics.lines().find_map(|line| line.strip_prefix(sample)?.strip_prefix(' ')?.parse().ok())
}

#[test]
fn a_lack_of_inodes_is_announced_and_a_node_without_one_starts_and_serves_reads() {
    let mut cluster = Cluster::start(0, "[[keyspace]]\nn = 1\n");
    cluster.nodes = 1;
    let disk = Faulty::new();
    disk.report_free(1 << 30);
    disk.set_free_inodes(500);
    let replica = start(&cluster, &disk);
    let last = cluster.data_dir("n1").join("reserve-inodes/15");
    poll("it has a reserve", || last.exists());
    assert!(is_written(&cluster.client("n1").call(put("k0", "v"))));
    assert_eq!(metric(&cluster, "n1", "quorate_health_reason{reason=\"disk-fills\"}"), Some(1));
    replica.kill();
    disk.set_free_inodes(0);
    for _ in 0..2 {
        let replica = start(&cluster, &disk);
        let mut client = cluster.client("n1");
        all_are_read(&mut client, 1);
        poll("writes are refused", || {
            client.call(put("k0", "w"))
                == ResponseBody::Failed(FailedIn::Admission, Failure::Refused(Refusal::DiskFull))
        });
        replica.kill();
    }
    let _replica = start(&cluster, &disk);
    disk.set_free_inodes(500);
    let mut client = cluster.client("n1");
    poll("it takes writes again", || is_written(&client.call(put("k0", "again"))));
}

#[test]
fn hints_take_a_fifth_of_the_free_space_and_are_deleted_before_writes_are_refused() {
    let mut cluster = Cluster::start(3, "[hints]\nhint_segment_bytes = \"4MiB\"\n[server]\nshards = 1\n");
    cluster.kill("n1");
    cluster.kill("n3");
    let disk = Faulty::new();
    // 48 MiB before values are refused.
    disk.report_free(56 << 20);
    let _replica = start(&cluster, &disk);
    await_reserve(&cluster);
    let (mut client, value) = (cluster.client("n1"), "v".repeat(500 << 10));
    let hint_bytes = || metric(&cluster, "n1", "quorate_hints_bytes{target=\"n3\"}").unwrap_or(0);
    poll("hints are refused", || {
        client.call(put("k", &value));
        metric(&cluster, "n1", "quorate_limit_hits_total{limit=\"hints_disk_share\"}") > Some(0)
    });
    poll("the others are stored", || (11 << 20..=12 << 20).contains(&hint_bytes()));

    disk.report_free(12 << 20);
    let log = cluster.data_dir("n1").join("hints").join(NodeId::of_name("n3").to_string());
    let file_bytes =
        || log.read_dir().unwrap().flat_map(|file| file?.metadata()).map(|it| it.len()).sum::<u64>();
    poll("the hints are deleted", || hint_bytes() < 4 << 20 && file_bytes() <= 8 << 20);
    poll("writes go on", || is_written(&client.call(put("k", "last"))));
}

#[test]
fn the_refill_of_a_lost_disk_pauses_for_room_while_writes_go_on() {
    let mut cluster = Cluster::start(3, "[server]\nshards = 1\n");
    poll("all have the key", || is_written(&cluster.client("n2").call(put_at("k0", "v", Level::All))));
    poll("n1 has registered its disk", || {
        cluster.replica("n1").is_founded() && cluster.replica("n1").is_ready()
    });
    cluster.kill("n1");
    std::fs::remove_dir_all(cluster.data_dir("n1")).unwrap();
    let disk = Faulty::new();
    // Enough for values, but less than the two segments that pulled records leave free.
    disk.report_free(15 << 20);
    let _replica = start(&cluster, &disk);
    let ready = || send(cluster.http_addr("n1"), "GET /health/ready", "");
    poll("it pauses", || ready().1.contains("this is paused because its disk is nearly full"));
    poll("it takes writes", || is_written(&cluster.client("n1").call(put_at("k1", "v", Level::All))));
    disk.report_free(1 << 30);
    poll("it has its copies", || ready().0 == 200);
}
