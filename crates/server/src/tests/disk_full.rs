//! A replica whose disk is full, and then has space again.

use std::sync::Arc;

use quorate_store::disk::RESERVE_BYTES;
use quorate_types::{ReadOutcome, Refusal, WriteOutcome};
use quorate_wal::Io;
use quorate_wire::ResponseBody;

use super::cluster::{Cluster, Raw, get, poll, put};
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
                assert_eq!(refused, ResponseBody::Refused(Refusal::disk_full()));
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
            client.call(put("k0", "w")) == ResponseBody::Refused(Refusal::disk_full())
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
