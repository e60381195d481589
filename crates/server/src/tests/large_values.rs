//! Values above 1 MiB, and the limit that follows from all members.

use std::sync::Arc;

use quorate_types::{ByteSize, Level, ReadOutcome, Refusal, WriteOutcome};
use quorate_wal::Io;
use quorate_wire::{FailedIn, Failure, ResponseBody};

use super::cluster::{Cluster, Raw, get, poll, put, put_at};
use super::disk_fault::Faulty;
use super::http::send;
use super::resp::Client;
use crate::{Replica, StartOptions};
use quorate_config::WalConfig;

const MIB: usize = 1 << 20;
const SETTINGS: &str =
    "[server]\nshards = 2\n[limits]\nrequest_deadline = \"20s\"\nmemory_bytes_max = \"1GiB\"\n";

/// Nodes of which none has started.
fn stopped(nodes: usize) -> Cluster {
    let mut cluster = Cluster::start(0, &format!("[[keyspace]]\nn = {nodes}\n{SETTINGS}"));
    cluster.nodes = nodes;
    cluster
}

/// Starts `node` with log segments of the default size, and with a failure detector that suits a busy machine.
fn start(cluster: &Cluster, node: &str) -> Replica {
    let mut config = cluster.config();
    (config.wal, config.liveness) = (WalConfig::default(), quorate_config::LivenessConfig::default());
    config.liveness.silent_after *= 10;
    Replica::start(&config, node, &StartOptions::default()).unwrap()
}

fn is_written(answer: &ResponseBody) -> bool {
    matches!(answer, ResponseBody::Write(WriteOutcome::Written { .. }))
}

fn await_limit(client: &mut Raw, bytes: usize) {
    poll("the limit follows the members", || client.counter("value_bytes_max") == bytes as u64);
}

#[test]
fn a_value_of_8_mib_is_stored_by_default_and_reaches_a_member_that_was_down_during_a_restart() {
    let cluster = stopped(2);
    let [n1, n2] = ["n1", "n2"].map(|node| start(&cluster, node));
    await_limit(&mut cluster.client("n1"), 8 * MIB);
    n2.kill();
    n1.shut_down();
    let _n1 = start(&cluster, "n1");
    let (mut client, value) = (cluster.client("n1"), "v".repeat(8 * MIB));
    poll("it is written", || is_written(&client.call(put_at("k", &value, Level::One))));
    poll("its hint is stored", || client.status().hints.iter().any(|hints| hints.bytes > 8 << 20));
    let _n2 = start(&cluster, "n2");
    poll("its hint is delivered", || client.counter("hints_replayed") > 0);
    let ResponseBody::Read(ReadOutcome::Found { record, .. }) = cluster.client("n2").call(get("k")) else {
        panic!("the value is not found");
    };
    assert!(record.value == Some(value.into()));
}

#[test]
fn the_member_that_allows_least_sets_the_limit_and_a_refusal_is_a_warning_that_names_it() {
    let cluster = stopped(2);
    let _n1 = start(&cluster, "n1");
    let (mut client, mut redis) = (cluster.client("n1"), Client::new(cluster.resp_addr("n1")));
    let metrics = || send(cluster.http_addr("n1"), "GET /metrics", "").1;
    assert!(metrics().contains("quorate_health_reason{reason=\"values-refused\"} 0"));
    let refused = Refusal::ValueTooLarge { bytes: MIB as u64 + 1, bytes_max: MIB as u64 };
    assert_eq!(
        client.call(put("k", &"v".repeat(MIB + 1))),
        ResponseBody::Failed(FailedIn::Admission, Failure::Refused(refused)),
        "n2 was never seen"
    );
    poll("the refusal is counted", || metrics().contains("quorate_values_too_large_total 1\n"));
    assert!(metrics().contains("quorate_health_reason{reason=\"values-refused\"} 1"));
    assert_eq!(client.status().conditions.value_limit_peer.as_deref(), Some("n2"));

    let mut small = cluster.config();
    small.limits.value_bytes_max = ByteSize(1_500_000);
    let _n2 = Replica::start(&small, "n2", &StartOptions::default()).unwrap();
    await_limit(&mut client, 1_500_000);
    poll("n2 is up", || is_written(&client.call(put("up", "v"))));
    redis.assert_reply("SETRANGE k 1499999 v", ":1500000\r\n");
    redis.assert_reply(
        "APPEND k v",
        "-UNSUPPORTED string exceeds maximum allowed size (value_bytes_max = 1500000)\r\n",
    );
}

#[test]
fn a_disk_with_room_for_small_values_refuses_a_large_one() {
    let (cluster, disk) = (stopped(1), Faulty::new());
    let (mut config, io) = (cluster.config(), Arc::clone(&disk) as Arc<dyn Io>);
    config.wal = WalConfig::default();
    disk.report_free(20 << 20);
    let _n1 = Replica::start_on(&config, "n1", &StartOptions::default(), &io).unwrap();
    let mut client = cluster.client("n1");
    assert_eq!(
        client.call(put("k", &"v".repeat(8 * MIB))),
        ResponseBody::Failed(FailedIn::Admission, Failure::Refused(Refusal::DiskFull))
    );
    assert!(is_written(&client.call(put("k", &"v".repeat(2 * MIB)))));
}
