//! Watches and mirrors beside nodes that restart and are replaced.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_client::{
    Bytes, Client, ClientConfig, ClientError, Mirror, MirrorStatus, Options, Watch, WatchEvent, WatchOptions,
};
use quorate_test_support::cluster::{Cluster, PATIENCE, Spec};
use serde_json::Value;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::sync::watch::{Receiver, Sender, channel};
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::transcript::replay;

const PREFIX: &str = "item/";
const LAST_KEY: &str = "item/last";

/// The value of each key, and when it expires.
type Contents = BTreeMap<Bytes, (Bytes, Option<u64>)>;

#[test]
fn every_command_of_the_manual_answers_as_shown() {
    replay("../../docs/watch.md");
}

/// With `MIRROR_KEYS`, it has that many keys in two shards, writes faster, and first waits the minute until deletions are purged.
#[all_tests::only("long")]
#[test]
fn a_mirror_equals_an_export_after_a_rolling_restart_and_a_replacement_without_a_reset() {
    let many_keys =
        std::env::var("MIRROR_KEYS").ok().map(|keys| keys.parse().expect("MIRROR_KEYS is a number"));
    let (keys, shards, at_once) = many_keys.map_or((300, 1, 1), |keys| (keys, 2, 20));
    let mut cluster = Cluster::start(&Spec { nodes: 3, shards, ..Spec::default() });
    cluster.await_members(&[1, 2, 3]);
    import(&cluster, keys);

    let (runtime, _running) = background_runtime();
    let (client, mirror, watch) = runtime.block_on(async {
        let config =
            ClientConfig { deadline: Duration::from_secs(20), ..ClientConfig::new([cluster.addr(1)]) };
        let client = Client::connect(config).await.expect("connected");
        let mirror = timeout(PATIENCE, client.mirror(PREFIX, &Options::default())).await;
        let mut watch = client.watch(WatchOptions::prefix(PREFIX).without_listing(), &Options::default());
        while !matches!(next(&mut watch).await, WatchEvent::Progress(_)) {}
        (client, mirror.expect("the listing ends").expect("a mirror"), watch)
    });
    assert_eq!(mirror.snapshot().len(), keys);
    let watcher = runtime.spawn(check_events(watch));
    let (progress, steps) = channel(0);
    let writer = runtime.spawn(write(client.clone(), keys, at_once, progress));
    if many_keys.is_some() {
        cluster.await_that("all nodes purge", || (1..=3).all(|k| cluster.counter(k, "purged") > Some(0)));
    }

    let is_current = || matches!(mirror.status(), MirrorStatus::Current);
    for k in 1..=3 {
        assert_no_reset(&cluster);
        assert_eq!(cluster.terminate(k), Some(0));
        await_writes(&cluster, &steps);
        cluster.start_all();
        cluster.await_members(&[1, 2, 3]);
        cluster.await_that("the mirror is current", is_current);
    }
    assert_no_reset(&cluster);
    replace_first_node(&mut cluster);
    await_writes(&cluster, &steps);
    drop(steps);
    let steps = runtime.block_on(writer).expect("the writer ends");

    // Values still expire, and a write whose answer was lost may still take effect.
    cluster
        .await_that("the mirror equals an export", || is_current() && export(&cluster) == contents(&mirror));
    runtime.block_on(client.put(LAST_KEY, "", &Options::default())).expect("written");
    runtime.block_on(watcher).expect("the events were right");
    assert_no_reset(&cluster);
    println!("{} keys after {} writes", mirror.snapshot().len(), 2 * steps);
}

/// A runtime that runs until the sender is dropped. That of a cluster runs only while the test makes a request.
fn background_runtime() -> (Handle, oneshot::Sender<()>) {
    let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
    let (handle, (running, stopped)) = (runtime.handle().clone(), oneshot::channel());
    std::thread::spawn(move || runtime.block_on(stopped));
    (handle, running)
}

fn import(cluster: &Cluster, keys: usize) {
    let rows: Vec<String> = (0..keys).map(|number| format!("{PREFIX}{number},imported\n")).collect();
    let output =
        cluster.kvctl_in(&["import", "-", "--format", "csv", "--no-header"], rows.concat().as_bytes());
    assert!(output.status.success(), "{output:?}");
}

fn contents(mirror: &Mirror) -> Contents {
    let expiry = |key: &Bytes| mirror.get_all(key).first()?.expiry.at_ms;
    mirror.snapshot().into_iter().map(|(key, value)| (key.clone(), (value, expiry(&key)))).collect()
}

fn export(cluster: &Cluster) -> Contents {
    let ran = cluster.kvctl(&["export", "-", "--prefix", PREFIX]);
    assert_eq!(ran.code, 0, "{}", ran.stderr);
    let bytes = |text: &Value| Bytes::from(text.as_str().expect("text").to_owned());
    let records = ran.stdout.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    records
        .map(|record| (bytes(&record["key"]), (bytes(&record["value"]), record["expires_at_ms"].as_u64())))
        .collect()
}

/// Takes `at_once` steps every 20 ms. It counts those that were acknowledged, until nobody reads that number.
async fn write(client: Client, keys: usize, at_once: usize, steps: Sender<usize>) -> usize {
    let mut ticks = interval(Duration::from_millis(20));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    for first in (0..).step_by(at_once).take_while(|_| !steps.is_closed()) {
        ticks.tick().await;
        let results = join_all((first..first + at_once).map(|old| step(&client, old, old + keys))).await;
        steps.send_modify(|steps| *steps += results.iter().flatten().count());
    }
    *steps.borrow()
}

/// Creates a key, and changes an older one for the last time, so that no later write hides a missed event.
async fn step(client: &Client, old: usize, new: usize) -> Result<(), ClientError> {
    let (key, options) = (format!("{PREFIX}{old}"), Options::default());
    client.put(format!("{PREFIX}{new}"), "created", &options).await?;
    let options = match old % 4 {
        0 => return client.delete(key, &options).await.map(drop),
        1 => options.ttl(Duration::from_millis(300)),
        2 => options.ttl(Duration::from_hours(1)),
        _ => options,
    };
    client.put(key, "changed", &options).await.map(drop)
}

fn await_writes(cluster: &Cluster, steps: &Receiver<usize>) {
    let before = *steps.borrow();
    cluster.await_that("more writes are acknowledged", || *steps.borrow() >= before + 4);
}

async fn next(watch: &mut Watch) -> WatchEvent {
    timeout(PATIENCE, watch.next()).await.expect("an event").expect("the watch goes on").expect("no error")
}

/// Checks up to [`LAST_KEY`] what a mirror hides: there is no reset, and the versions of a key never fall.
async fn check_events(mut watch: Watch) {
    let mut versions = BTreeMap::new();
    while !versions.contains_key(LAST_KEY.as_bytes()) {
        match next(&mut watch).await {
            WatchEvent::Put { key, version, .. } | WatchEvent::Delete { key, version: Some(version), .. } => {
                let before = versions.insert(key.clone(), version);
                assert!(before <= Some(version), "{key:?}: {version:?} came after {before:?}");
            }
            WatchEvent::Reset(reason) => panic!("reset: {reason}"),
            _ => {}
        }
    }
}

/// A restart clears the counter, so this is called before each one.
fn assert_no_reset(cluster: &Cluster) {
    for k in cluster.running() {
        assert_eq!(cluster.counter(k, "watch_resets"), Some(0), "resets at n{k}");
    }
}

fn replace_first_node(cluster: &mut Cluster) {
    cluster.destroy(1);
    (2..=3).for_each(|k| cluster.await_peers_up(k, 1));
    cluster.change("topology replace n1 --with n4 --lost --yes");
    let new = cluster.add_node("--join @.2:7381");
    cluster.spawn(new);
    cluster.await_members(&[2, 3, 4]);
}
