//! Watches: their events, their ends, their limits and their cost. Moves, checkpoints and random faults are the simulator's.

use std::time::Duration;

use quorate_node::{Drain, Event, Shard, ShardConfig};
use quorate_types::{ConflictPolicy, KeyspaceId, KeyspacePolicy, Level, Limit, Refusal, SessionId};
use quorate_wire::{
    Admin, Change, ExpiryRequest, FailedIn, Failure, KeyspaceEdit, ResponseBody, WatchEvent, WatchFilter,
    WatchQuery, WatchStart, Watcher,
};

use super::harness::{Asked, Cluster, Plan, SECOND, WALL_START_MS, expire_body, is_written, keyspace, text};

/// A watcher and the node that it asks.
struct Client {
    watcher: Watcher,
    node: usize,
}

impl Client {
    fn new(id: u64, filter: WatchFilter, start: WatchStart) -> Client {
        let query = WatchQuery { keyspace: keyspace(), filter, wants_values: true };
        Client { watcher: Watcher::new(id, query, start).expect("a valid filter"), node: 0 }
    }

    fn of_prefix(id: u64, start: WatchStart) -> Client {
        Client::new(id, WatchFilter::Prefix("k".into()), start)
    }

    /// A watcher of the prefix `k` that has got its listing.
    fn synced(cluster: &mut Cluster, id: u64) -> Client {
        let mut client = Client::of_prefix(id, WatchStart::Listing);
        client.until(cluster, "synced");
        client
    }

    fn ask(&mut self, cluster: &mut Cluster) -> Asked {
        cluster.ask(self.node, self.watcher.next_request(1_000))
    }

    fn receive(&mut self, cluster: &mut Cluster, asked: Asked) -> Result<Vec<String>, Refusal> {
        match cluster.answer(asked).body {
            ResponseBody::Watched(watched) => {
                Ok(self.watcher.on_response(*watched).iter().map(describe).collect())
            }
            ResponseBody::Failed(FailedIn::Admission, Failure::Refused(why)) => Err(why),
            other => panic!("{other:?}"),
        }
    }

    fn next(&mut self, cluster: &mut Cluster) -> Result<Vec<String>, Refusal> {
        let asked = self.ask(cluster);
        self.receive(cluster, asked)
    }

    /// The events up to the response that has `last`.
    fn until(&mut self, cluster: &mut Cluster, last: &str) -> Vec<String> {
        let (mut events, deadline) = (Vec::new(), cluster.now(0).mono + 20 * SECOND);
        while !events.iter().any(|event| event == last) {
            assert!(cluster.now(0).mono < deadline, "no {last} in {events:?}");
            events.extend(self.next(cluster).expect("no refusal"));
        }
        events
    }
}

fn describe(event: &WatchEvent) -> String {
    match event {
        WatchEvent::Put { key, record } => {
            let siblings = record.view().siblings().map(|it| format!("{} siblings", it.values.len()));
            let expiry = if record.expiry.at_ms.is_some() { ", expiring" } else { "" };
            format!("{}={}{expiry}", key.escape_ascii(), siblings.unwrap_or_else(|| text(record)))
        }
        WatchEvent::Delete { key, .. } => format!("delete {}", key.escape_ascii()),
        WatchEvent::Reset(reason) => reason.name().to_owned(),
        WatchEvent::Synced => "synced".to_owned(),
        WatchEvent::Stalled => "stalled".to_owned(),
    }
}

fn cluster(tune: fn(&mut ShardConfig)) -> Cluster {
    Cluster::new(Plan { tune, ..Plan::new(2) })
}

fn put(cluster: &mut Cluster, key: &str, value: &str) {
    assert!(is_written(&cluster.put(1, key, value, Level::Quorum)));
}

/// The watches that node 0 serves, and the streams that all nodes answer.
fn open(cluster: &Cluster) -> (usize, u64) {
    let all = (0..4).flat_map(|node| cluster.shards(node));
    let served = cluster.shards(0).map(Shard::watch_load).map(|load| load.keys + load.prefixes);
    (served.sum(), all.map(|shard| shard.status(cluster.now(0)).watch_streams).sum())
}

#[all_tests::only("long")]
#[test]
fn a_light_load_defers_checkpoints_unless_a_watch_is_open() {
    let (mut cluster, mut storage) = (cluster(|_| ()), quorate_sim::cluster::Storage::default());
    (storage.checkpoint_interval_ms, storage.light_checkpoint_interval_ms) = (Some(500), Some(5_000));
    cluster.sim.set_storage(storage);
    let node = cluster.replicas("k")[0];
    let published = |cluster: &Cluster| cluster.shards(node).next().unwrap().store().published_checkpoint();
    let checkpoints_of = |cluster: &mut Cluster, writes: usize| {
        let before = published(cluster);
        for _ in 0..writes {
            put(cluster, "k", "v");
            cluster.run(SECOND);
        }
        published(cluster) - before
    };
    assert_eq!(checkpoints_of(&mut cluster, 2), 1, "the first one is not deferred");
    assert_eq!(checkpoints_of(&mut cluster, 10), 2);
    let deferred = published(&cluster);
    Client::synced(&mut cluster, 1);
    cluster.run_until(SECOND / 2, |cluster| published(cluster) > deferred);
    assert!(checkpoints_of(&mut cluster, 3) >= 3);
    cluster.run_until(120 * SECOND, |cluster| open(cluster) == (0, 0));
    checkpoints_of(&mut cluster, 3);
    assert_eq!(checkpoints_of(&mut cluster, 5), 1);
    let deferred = published(&cluster);
    (0..120).for_each(|i| put(&mut cluster, &format!("k{i}"), &"v".repeat(10_000)));
    cluster.run_until(SECOND / 2, |cluster| published(cluster) > deferred);
}

/// Deletes a key, and waits until no replica has its tombstone.
fn purge(cluster: &mut Cluster, key: &str) {
    cluster.delete(1, key, Level::All);
    cluster.run_until(60 * SECOND, |cluster| cluster.copies(key).iter().all(Option::is_none));
}

#[all_tests::only("long")]
#[test]
fn a_listing_of_many_pages_reads_each_key_once_and_each_later_write_is_one_event_without_a_repair() {
    let cluster = &mut cluster(|config| config.watches.watch_bytes_max = 16 << 10);
    (0..200).for_each(|i| put(cluster, &format!("k{i:03}"), "v"));
    put(cluster, "other", "v");
    cluster.delete(0, "k199", Level::All);
    let mut client = Client::of_prefix(1, WatchStart::Listing);
    let mut events = client.next(cluster).unwrap();
    assert_eq!(client.watcher.cursor(), None);
    events.extend(client.until(cluster, "synced"));
    events[..199].sort();
    assert_eq!(events, (0..199).map(|i| format!("k{i:03}=v")).chain(["synced".into()]).collect::<Vec<_>>());
    for i in 0..20 {
        put(cluster, "k", &i.to_string());
        let written = cluster.now(0).mono;
        assert_eq!(client.next(cluster).unwrap(), [format!("k={i}")]);
        assert!(cluster.now(0).mono.since(written) < Duration::from_millis(2));
    }
    cluster.delete(2, "k", Level::Quorum);
    assert_eq!(client.next(cluster).unwrap(), ["delete k"]);
    assert_eq!(client.next(cluster), Ok(vec![]));
    assert_eq!(["watch_reads", "repair_writes"].map(|name| cluster.all_counters(name)), [221, 0]);
}

#[all_tests::only("long")]
#[test]
fn new_replicas_repeat_no_key_and_report_later_writes() {
    // So little memory remembers too few digests to hide the repeats.
    let cluster = &mut cluster(|config| config.watches.watch_bytes_max = 16 << 10);
    let mut storage = quorate_sim::cluster::Storage::default();
    storage.checkpoint_interval_ms = Some(500);
    cluster.sim.set_storage(storage);
    (0..400).for_each(|i| put(cluster, &format!("k{i:03}"), "v"));
    // The old replicas would repeat what no checkpoint has.
    cluster.run(10 * SECOND);
    let (mut client, mut edit) = (Client::synced(cluster, 1), KeyspaceEdit::default());
    edit.set("n", "4").unwrap();
    cluster.sim.admin(1, Admin::apply(1, Change::AlterKeyspace { name: "default".to_owned(), edit }));
    let end = cluster.now(0).mono + 30 * SECOND;
    while cluster.now(0).mono < end {
        assert_eq!(client.next(cluster), Ok(vec![]));
    }
    assert!(cluster.all_counters("watch_reads") >= 800, "the new replicas have listed their keys");
    cluster.kill(2);
    put(cluster, "k", "new");
    assert_eq!(client.until(cluster, "k=new"), ["k=new"]);
}

#[test]
fn a_watch_from_now_has_no_listing_and_a_change_of_the_expiry_alone_is_an_event() {
    let cluster = &mut cluster(|_| ());
    cluster.put(0, "k", "v", Level::All);
    let mut client = Client::of_prefix(1, WatchStart::Now);
    assert_eq!(client.until(cluster, "synced"), ["synced"]);
    for (at_ms, event) in [(WALL_START_MS + 60_000, "k=v, expiring"), (WALL_START_MS, "delete k")] {
        cluster.ask(1, expire_body("k", ExpiryRequest::AtMs(at_ms)));
        assert_eq!(client.until(cluster, event), [event]);
    }
}

#[test]
fn an_event_has_all_siblings() {
    let policy = KeyspacePolicy { conflict: ConflictPolicy::Siblings, ..KeyspacePolicy::default() };
    let cluster = &mut Cluster::new(Plan { policy, ..Plan::new(1) });
    let mut client = Client::synced(cluster, 1);
    for event in ["k=1 siblings", "k=2 siblings"] {
        cluster.ask(
            1,
            super::siblings::causal_put_body(
                event,
                quorate_types::CausalContext::default(),
                ExpiryRequest::Never,
            ),
        );
        assert_eq!(client.until(cluster, event), [event]);
    }
    cluster.delete(1, "k", Level::All);
    assert_eq!(client.until(cluster, "delete k"), ["delete k"]);
}

#[test]
fn a_watch_stalls_without_a_majority_and_continues_at_a_node_with_another_number_of_shards() {
    let cluster = &mut cluster(|_| ());
    put(cluster, "k", "v");
    let mut client = Client::synced(cluster, 1);
    (2..4).for_each(|node| cluster.kill(node));
    assert_eq!(client.until(cluster, "stalled"), ["stalled"]);
    cluster.start(2);
    assert_eq!(client.until(cluster, "synced"), ["synced"]);
    cluster.delete(1, "k", Level::Quorum);
    (0..3).for_each(|node| cluster.kill(node));
    (1..=4).for_each(|k| cluster.sim.set_shards(k, 3));
    cluster.start_all();
    client.node = 3;
    assert_eq!(client.next(cluster), Err(Refusal::CatchingUp));
    cluster.run(SECOND);
    assert_eq!(client.until(cluster, "synced"), ["delete k", "synced"]);
}

#[test]
fn a_truncation_resets_a_running_watch_and_an_earlier_cursor() {
    let cluster = &mut cluster(|_| ());
    put(cluster, "k", "v");
    let mut client = Client::synced(cluster, 1);
    let mut resumed = Client::of_prefix(2, WatchStart::Cursor(client.watcher.cursor().unwrap().into()));
    cluster.truncate(2, Level::All);
    assert_eq!(client.until(cluster, "synced"), ["truncated", "synced"]);
    assert_eq!(resumed.until(cluster, "synced"), ["truncated", "synced"]);
    assert_eq!(Client::of_prefix(3, WatchStart::Listing).until(cluster, "synced"), ["synced"]);
}

#[all_tests::only("long")]
#[test]
fn a_cursor_from_before_a_purged_deletion_is_reset_even_while_a_replica_is_down() {
    let cluster = &mut cluster(|config| config.repair.purge_delay = SECOND);
    put(cluster, "k", "v");
    let start = WatchStart::Cursor(Client::synced(cluster, 1).watcher.cursor().unwrap().into());
    purge(cluster, "k");
    assert_eq!(Client::of_prefix(2, start.clone()).until(cluster, "synced"), ["cursor_too_old", "synced"]);
    cluster.kill(cluster.replicas("k").into_iter().max().unwrap());
    assert_eq!(Client::of_prefix(3, start).until(cluster, "synced"), ["stalled", "cursor_too_old", "synced"]);
}

#[all_tests::only("long")]
#[test]
fn a_watch_ends_when_three_listings_in_a_row_were_outdated_at_their_end() {
    let cluster = &mut cluster(|config| {
        config.repair.purge_delay = SECOND;
        config.watches.watch_set_bytes_max = 0;
        config.watches.watch_bytes_max = 0;
    });
    (0..10).for_each(|i| put(cluster, &format!("k{i}"), "v"));
    purge(cluster, "k");
    let mut client = Client::of_prefix(1, WatchStart::Listing);
    // This cluster makes no checkpoints, so the purge is after every position. The writes overflow the sets of changed keys.
    let refusal = (0..200).find_map(|_| {
        put(cluster, "k", "v");
        client.next(cluster).err()
    });
    assert_eq!((refusal, cluster.counter(0, "watch_resets")), (Some(Refusal::ListingTooSlow), 2));
}

#[all_tests::only("long")]
#[test]
fn stuck_watchers_stay_within_the_limits_and_get_everything_later() {
    let cluster = &mut cluster(|config| {
        (config.watches.watch_bytes_max, config.watches.watches_bytes_max) = (32 << 10, 96 << 10);
    });
    let mut clients: Vec<_> = (0..8).map(|id| Client::synced(cluster, id)).collect();
    let value = "v".repeat(2_000);
    for i in 0..100 {
        put(cluster, &format!("k{i}"), &value);
        assert_eq!(clients[0].next(cluster).unwrap(), [format!("k{i}={value}")]);
        assert!(cluster.shards(0).all(|shard| shard.watch_load().bytes <= 96 << 10));
    }
    assert!(cluster.counter(0, "limit_watches_bytes") > 0);
    let responses = std::iter::from_fn(|| clients[1].next(cluster).ok().filter(|events| !events.is_empty()));
    assert_eq!(responses.flatten().collect::<std::collections::BTreeSet<_>>().len(), 100);
}

#[all_tests::only("long")]
#[test]
fn a_watcher_gets_more_time_for_more_events() {
    let cluster = &mut cluster(|config| config.watches.watch_idle = SECOND / 2);
    let mut client = Client::synced(cluster, 1);
    (0..90).for_each(|i| put(cluster, &format!("k{i}"), "v"));
    cluster.run(SECOND / 100);
    assert_eq!(client.next(cluster).unwrap().len(), 90);
    for watches in [1, 0] {
        cluster.run(SECOND * 3 / 2);
        assert_eq!(open(cluster).0, watches);
    }
}

#[test]
fn large_values_that_no_request_has_waited_for_are_not_kept_beyond_the_limit() {
    let cluster = &mut cluster(|config| config.watches.watches_bytes_max = 64 << 10);
    let value = "v".repeat(30_000);
    put(cluster, "k", &value);
    let new = |id| Client::new(id, WatchFilter::Key("k".into()), WatchStart::Listing);
    let mut clients: Vec<_> = (0..10).map(new).collect();
    for index in (0..10).chain(0..10) {
        let asked = cluster.ask(0, clients[index].watcher.next_request(0));
        clients[index].receive(cluster, asked).unwrap();
        cluster.run(SECOND / 100);
        assert!(cluster.shards(0).all(|shard| shard.watch_load().bytes <= 64 << 10));
    }
    assert_eq!(clients[9].until(cluster, "synced"), [format!("k={value}"), "synced".into()]);
}

#[test]
fn watchers_of_one_key_share_reads() {
    let cluster = &mut Cluster::new(Plan {
        policy: KeyspacePolicy { n: 1, ..KeyspacePolicy::default() },
        ..Plan::new(2)
    });
    let node = cluster.replicas("k")[0];
    // Even ids select the same shard.
    let new =
        |id: u64| Client { node, ..Client::new(2 * id, WatchFilter::Key("k".into()), WatchStart::Listing) };
    let mut clients: Vec<_> = (0..100).map(new).collect();
    assert!(clients.iter_mut().all(|client| client.next(cluster).unwrap() == ["synced"]));
    put(cluster, "k", "v");
    assert!(clients.iter_mut().all(|client| client.next(cluster).unwrap() == ["k=v"]));
    assert_eq!(cluster.all_counters("watch_reads"), 1);
}

#[test]
fn a_watch_is_forgotten_everywhere_when_it_is_closed_or_idle_or_loses_its_session_or_its_node_drains() {
    type End = fn(&mut Cluster, &Client);
    let cluster = &mut cluster(|config| config.watches.watch_idle = SECOND);
    let ends: [(End, _); 4] = [
        (|cluster, client| _ = cluster.ask(0, client.watcher.close_request()), Err(Refusal::DeadlinePassed)),
        (|cluster, _| cluster.run(2 * SECOND), Ok(vec![])),
        (
            |cluster, _| cluster.feed(0, || Event::SessionClosed { session: SessionId(0) }),
            Err(Refusal::DeadlinePassed),
        ),
        (|cluster, _| cluster.feed(0, || Event::Drain(Drain::Clients)), Err(Refusal::ShuttingDown)),
    ];
    for (end, answer) in ends {
        let mut client = Client::synced(cluster, 1);
        let asked = client.ask(cluster);
        cluster.run(SECOND / 100);
        assert_eq!(open(cluster), (1, 8));
        end(cluster, &client);
        cluster.run(SECOND / 100);
        assert_eq!((open(cluster), client.receive(cluster, asked)), ((0, 0), answer));
    }
    assert!(cluster.shards(0).all(Shard::quiescent));
    assert!(cluster.slow.is_empty());
}

#[test]
fn a_refusal_names_its_cause() {
    let cluster =
        &mut cluster(|config| (config.watches.watch_prefixes_max, config.watches.watch_keys_max) = (1, 0));
    assert_eq!(
        Client::of_prefix(1, WatchStart::Cursor("?".into())).next(cluster),
        Err(Refusal::CursorDamaged)
    );
    let query =
        WatchQuery { keyspace: KeyspaceId(1), filter: WatchFilter::Prefix("".into()), wants_values: true };
    let mut unknown = Client { watcher: Watcher::new(1, query, WatchStart::Now).unwrap(), node: 0 };
    assert_eq!(unknown.next(cluster), Err(Refusal::UnknownKeyspace));
    Client::synced(cluster, 1);
    for (filter, limit) in [
        (WatchFilter::Prefix("k".into()), Limit::WatchPrefixes),
        (WatchFilter::Key("k".into()), Limit::WatchKeys),
    ] {
        assert_eq!(Client::new(3, filter, WatchStart::Now).next(cluster), Err(Refusal::overloaded(limit)));
    }
}

#[test]
fn a_watch_gets_the_state_before_an_intent_without_waiting_and_never_a_commit() {
    use super::intents::{plant_commit, plant_intent};
    let mut cluster = cluster(|_| ());
    cluster.put(0, "k", "old", Level::All);
    plant_intent(&mut cluster, "k");
    plant_intent(&mut cluster, "k2");
    plant_commit(&mut cluster);
    let mut client = Client::new(1, WatchFilter::Prefix("".into()), WatchStart::Listing);
    assert_eq!(client.until(&mut cluster, "synced"), ["k=old", "synced"]);
    plant_commit(&mut cluster);
    cluster.put(0, "k", "later", Level::All);
    assert_eq!(client.until(&mut cluster, "k=later"), ["k=later"]);
}
