//! A large backup of a cluster under load, to a MinIO that is killed meanwhile. `BACKUP_MB` sets its size.

use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use quorate_client::{Client, Options, Read};
use quorate_test_support::cluster::{Cluster, Spec};
use serde_json::Value;

use super::minio::{Minio, figure};
use super::{BACKUP, kvctl, random_bytes};

const VALUE_BYTES: usize = 50_000;
const MEMORY_BYTES_MAX: u64 = 200_000_000;
/// How long MinIO stays down.
const OUTAGE: Duration = Duration::from_secs(10);

/// Runs `command`, which must succeed within the limit on memory, and returns its answer. MinIO is killed and started again once
/// it has moved `kill_after` bytes.
fn measured(what: &str, mut command: Command, minio: &Minio, mut kill_after: Option<u64>) -> Value {
    let (began, mut peak_bytes) = (Instant::now(), 0);
    let mut child = command.args(["-o", "json"]).stdout(Stdio::piped()).spawn().expect("kvctl starts");
    while child.try_wait().expect("a child").is_none() {
        peak_bytes = figure(child.id(), "status", "VmHWM:").map_or(peak_bytes, |kib| kib << 10);
        if kill_after.take_if(|bytes| minio.bytes_moved() > *bytes).is_some() {
            minio.kill();
            std::thread::park_timeout(OUTAGE);
            assert!(child.try_wait().expect("a child").is_none(), "{what} has not waited for the server");
            minio.spawn();
        }
        std::thread::park_timeout(Duration::from_millis(10));
    }
    let output = child.wait_with_output().expect("it has ended");
    assert!(output.status.success() && kill_after.is_none(), "{what}: {output:?}");
    let answer: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let (bytes, copied, seconds) = (&answer["bytes"], &answer["copied_bytes"], began.elapsed().as_secs());
    println!("{what}: {bytes} bytes, {copied} copied, {seconds} s, {} MB of memory", peak_bytes / 1_000_000);
    assert!((1..=MEMORY_BYTES_MAX).contains(&peak_bytes));
    answer
}

/// Each key has another part of some random bytes as its value.
struct Keys(Bytes);

impl Keys {
    fn entry(&self, prefix: &str, i: usize) -> (String, Bytes) {
        let (start, bytes) =
            (i * 7_919 % (self.0.len() - VALUE_BYTES), if prefix == "load" { 200 } else { VALUE_BYTES });
        (format!("{prefix}-{i}"), self.0.slice(start..start + bytes))
    }

    async fn put(&self, client: &Client, prefix: &str, i: usize) {
        let (key, value) = self.entry(prefix, i);
        client.put(key, value, &options()).await.expect("written");
    }

    async fn check(&self, client: &Client, prefix: &str, i: usize) {
        let (key, value) = self.entry(prefix, i);
        let found = client.get(key.clone(), &options()).await.expect("read").value;
        assert!(matches!(found, Read::Found(record) if record.value == Some(value)), "{key} differs");
    }
}

fn options() -> Options {
    Options::default().deadline(Duration::from_mins(2))
}

fn for_all<F: Future<Output = ()>>(cluster: &Cluster, count: usize, work: impl Fn(usize) -> F) {
    cluster.block_on(stream::iter(0..count).map(work).buffer_unordered(8).count());
}

#[test]
#[ignore = "needs MINIO and release binaries: .ci/nightly s3"]
fn a_large_backup_under_load_comes_back_equal_in_little_memory_although_the_server_is_killed() {
    let bytes = std::env::var("BACKUP_MB").map_or(2_000, |mb| mb.parse().expect("a number")) * 1_000_000_u64;
    let spec =
        Spec { nodes: 3, wal: "", more: "[limits]\nmemory_bytes_max = \"512MiB\"\n", ..Spec::default() };
    let (mut cluster, minio, keys) =
        (Cluster::start(&spec), Minio::start(), Keys(random_bytes(4 << 20).into()));
    let (count, endpoint) = ((bytes as usize).div_ceil(3 * VALUE_BYTES), format!("http://{}", minio.addr));
    let client = cluster.client_of(&[1, 2, 3]).expect("connected");
    for_all(&cluster, count, |i| keys.put(&client, "large", i));

    let acknowledged = AtomicUsize::new(0);
    let backup = || kvctl(&cluster, &endpoint, &format!("{BACKUP} --keep 3"));
    let commands = [backup(), backup(), backup()];
    let in_last_backup = std::thread::scope(|scope| {
        let backups = scope.spawn(|| {
            let [first, second, third] = commands;
            let first = measured("first backup", first, &minio, Some(bytes / 2));
            assert!(first["copied_bytes"].as_u64() >= Some(bytes));
            // Merges that the filling has begun may still replace large runs.
            measured("second backup", second, &minio, None);
            let before = acknowledged.load(SeqCst);
            assert!(measured("third backup", third, &minio, None)["copied_bytes"].as_u64() < Some(bytes / 4));
            before
        });
        while !backups.is_finished() {
            cluster.block_on(keys.put(&client, "load", acknowledged.load(SeqCst)));
            acknowledged.fetch_add(1, SeqCst);
        }
        backups.join().expect("the backups succeed")
    });
    println!("{in_last_backup} writes were acknowledged between the first backup and the last");

    cluster.kill_all();
    std::fs::remove_dir_all(cluster.folder().join("data")).expect("removed");
    let restore = kvctl(&cluster, &endpoint, "restore --from s3://backups/db");
    measured("restore", restore, &minio, Some(minio.bytes_moved() + bytes / 2));
    cluster.start_all();
    for is_into in [false, true] {
        if is_into {
            cluster = Cluster::start(&Spec { nodes: 1, n: 1, subnet: None, ..spec });
            measured(
                "restore --into",
                kvctl(&cluster, &endpoint, "restore --from s3://backups/db --into test"),
                &minio,
                None,
            );
        }
        let client = cluster.client_of(&[1]).expect("connected");
        for_all(&cluster, count, |i| keys.check(&client, "large", i));
        for_all(&cluster, in_last_backup, |i| keys.check(&client, "load", i));
    }
}
