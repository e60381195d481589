//! Watches and mirrors against nodes that answer from one script.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_client::{
    Client, ClientError, MirrorStatus, Options, ResetReason, Watch, WatchEvent, WatchOptions,
};
use quorate_types::{Limit, Record, Refusal};
use quorate_wire::WatchEvent::{Reset, Stalled, Synced};
use quorate_wire::{RequestBody, ResponseBody, WatchEvent as NodeEvent, WatchStart, Watched};
use tokio::time::{sleep, timeout};

use crate::fake::{Act, Fakes, found, stamp};

/// On the paused clock, this time passes only when all tasks wait.
const MOMENT: Duration = Duration::from_millis(100);

/// Three nodes. Whichever gets a request of a watch takes the next act, or stays silent if there is none.
struct Script {
    fakes: Fakes,
    client: Client,
    acts: Arc<Mutex<VecDeque<Act>>>,
    /// The index of the node, the sequence number and the start of each request.
    requests: Arc<Mutex<Vec<(usize, u64, WatchStart)>>>,
}

impl Script {
    async fn new(acts: impl IntoIterator<Item = Act>) -> Script {
        let fakes = Fakes::new(3).await;
        let acts = Arc::new(Mutex::new(VecDeque::from_iter(acts)));
        let requests = Arc::new(Mutex::new(Vec::new()));
        for (index, node) in fakes.nodes.iter().enumerate() {
            let (acts, requests) = (acts.clone(), requests.clone());
            node.says(move |request| {
                let RequestBody::Watch(watch) = &request.body else { return Act::Answer(found("v")) };
                requests.lock().unwrap().push((index, watch.sequence, watch.start.clone()));
                acts.lock().unwrap().pop_front().unwrap_or(Act::Silence)
            });
        }
        Script { client: fakes.client().await, fakes, acts, requests }
    }

    fn watch(&self) -> Watch {
        self.client.watch(WatchOptions::prefix(""), &Options::default())
    }

    fn request(&self, index: usize) -> (usize, u64, WatchStart) {
        self.requests.lock().unwrap()[index].clone()
    }

    async fn unwatches(&self) -> usize {
        sleep(MOMENT).await;
        let requests = self.fakes.nodes.iter().flat_map(crate::fake::Fake::requests);
        requests.filter(|request| matches!(request.body, RequestBody::Unwatch { .. })).count()
    }
}

fn put(key: &'static str) -> NodeEvent {
    NodeEvent::Put { key: key.into(), record: Record::put(stamp(1), "v", None) }
}

fn answer(events: &[NodeEvent], cursor: Option<&str>) -> Act {
    let watched = Watched { events: events.to_vec(), cursor: cursor.map(str::to_owned) };
    Act::Answer(ResponseBody::Watched(Box::new(watched)))
}

fn refuse(refusal: Refusal) -> Act {
    Act::Answer(ResponseBody::refused(refusal))
}

fn full() -> Act {
    refuse(Refusal::overloaded(Limit::WatchPrefixes))
}

/// Asserts the next events: a put is its key, and a cursor follows `@`. The waiting call is cancelled again and again.
async fn expect(watch: &mut Watch, events: &str) {
    let mut seen = Vec::new();
    for _ in 0..1_000 {
        let Ok(event) = timeout(MOMENT, watch.next()).await else { continue };
        seen.push(match event.unwrap().unwrap() {
            WatchEvent::Put { key, .. } => String::from_utf8(key.into()).unwrap(),
            WatchEvent::Progress(cursor) => format!("@{cursor}"),
            WatchEvent::Stalled(_) => "Stalled".to_owned(),
            other => format!("{other:?}"),
        });
        if seen.len() == events.split(' ').count() {
            break;
        }
    }
    assert_eq!(seen.join(" "), events);
}

async fn last_error(mut watch: Watch) -> ClientError {
    let error = watch.next().await.unwrap().unwrap_err();
    assert!(watch.next().await.is_none());
    error
}

#[tokio::test(start_paused = true)]
async fn a_watch_resumes_at_another_node_if_its_own_hangs_disconnects_or_shuts_down() {
    for fault in [Act::Silence, Act::HangUp, refuse(Refusal::ShuttingDown)] {
        let script =
            Script::new([answer(&[Synced], Some("1")), fault, answer(&[put("a"), Synced], Some("2"))]).await;
        expect(&mut script.watch(), "@reset Synced @1 Stalled a Synced @2").await;
        let (first, (node, sequence, start)) = (script.request(0).0, script.request(2));
        assert!(script.request(1).0 == first && node != first);
        assert_eq!((sequence, start), (4, WatchStart::Cursor("1".into())));
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_leaves_a_stalled_node_unless_its_listing_advances() {
    for (cursor, events, stays) in
        [(Some("1"), "Stalled @1 a Synced", false), (None, "Stalled @reset a Synced", true)]
    {
        let script = Script::new([Stalled, put("a"), Synced].map(|event| answer(&[event], cursor))).await;
        let mut watch = script.watch();
        sleep(Duration::from_secs(4)).await;
        assert_eq!(script.fakes.total_requests(), 1, "a watch that is not read stops asking");
        expect(&mut watch, events).await;
        assert_eq!(script.request(2).0 == script.request(0).0, stays);
        assert_eq!(script.unwatches().await, usize::from(!stays));
    }
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_listing_asks_for_a_reset_also_after_the_reader_has_restarted() {
    let reset = answer(&[Reset(ResetReason::Truncated), put("a")], None);
    let script = Script::new([answer(&[Synced], Some("1")), reset, Act::HangUp]).await;
    let mut watch = script.watch();
    expect(&mut watch, "@reset Synced @1 @reset Reset(Truncated) a Stalled").await;
    let _resumed = script.client.watch(WatchOptions::prefix("").resume("reset"), &Options::default());
    sleep(MOMENT).await;
    assert_eq!([3, 4].map(|index| script.request(index).2), [WatchStart::Reset, WatchStart::Reset]);
}

#[tokio::test(start_paused = true)]
async fn full_nodes_refuse_a_new_watch_but_only_stall_one_that_has_begun() {
    let script = Script::new([full(), full(), full(), full(), answer(&[Synced], Some("1"))]).await;
    assert_eq!(last_error(script.watch()).await.to_string(), "overloaded: watch_prefixes_max is exhausted");
    script.acts.lock().unwrap().extend((0..20).map(|_| full()).chain([answer(&[Synced], Some("2"))]));
    expect(&mut script.watch(), "@reset Synced @1 Stalled Synced @2").await;
}

#[tokio::test(start_paused = true)]
async fn a_new_watch_waits_for_nodes_that_are_starting() {
    let starting = (0..5).map(|_| refuse(Refusal::CatchingUp));
    let script = Script::new(starting.chain([answer(&[Synced], Some("1"))])).await;
    expect(&mut script.watch(), "Stalled @reset Synced @1").await;
}

#[tokio::test(start_paused = true)]
async fn a_watch_is_unsupported_only_if_no_node_serves_it() {
    let refusals = (0..5).map(|_| refuse(Refusal::Unsupported { what: "watches".into() }));
    let script = Script::new(refusals.chain([answer(&[Synced], Some("1"))])).await;
    let error = last_error(script.watch()).await;
    assert!(matches!(error, ClientError::Rejected { reason: Refusal::Unsupported { .. }, .. }), "{error}");
    expect(&mut script.watch(), "@reset Synced @1").await;
}

#[tokio::test(start_paused = true)]
async fn the_most_watches_of_a_client_leave_room_for_its_other_requests() {
    let script = Script::new([]).await;
    let options = Options::default().coordinator(script.fakes.nodes[0].number());
    let _watches: Vec<_> =
        (0..2_048).map(|_| script.client.watch(WatchOptions::key("k"), &options)).collect();
    sleep(MOMENT).await;
    assert_eq!(script.client.get("k", &options).await.unwrap().attempts, 1);
    assert!(last_error(script.watch()).await.to_string().contains("2048 watches for one client"));
}

#[tokio::test(start_paused = true)]
async fn dropping_or_cancelling_a_mirror_ends_its_watch_at_the_node() {
    let script = Script::new([answer(&[Synced], Some("1"))]).await;
    let clone = script.client.mirror("", &Options::default()).await.unwrap().clone();
    assert_eq!(script.unwatches().await, 0);
    drop(clone);
    assert_eq!(script.unwatches().await, 1);
    assert!(timeout(MOMENT, script.client.mirror("", &Options::default())).await.is_err());
    assert_eq!(script.unwatches().await, 2);
}

#[tokio::test(start_paused = true)]
async fn closing_the_client_ends_its_watches_and_mirrors() {
    let script = Script::new([answer(&[Synced], Some("1"))]).await;
    let mut mirror = script.client.mirror("", &Options::default()).await.unwrap();
    let mut watch = script.watch();
    sleep(MOMENT).await;
    timeout(MOMENT, script.client.close()).await.unwrap();
    assert!(watch.next().await.is_none() && !mirror.changed().await);
    assert!(matches!(mirror.status(), MirrorStatus::Closed));
}

#[tokio::test(start_paused = true)]
async fn a_mirror_hides_repeats_and_incomplete_listings_and_shows_its_status() {
    let script = Script::new([answer(&[put("a"), Synced, put("a")], Some("1"))]).await;
    let mut mirror = script.client.mirror("", &Options::default()).await.unwrap();
    assert!(timeout(MOMENT, mirror.changed()).await.is_err(), "a repeat is no change");
    for (act, status, key) in [
        (answer(&[Reset(ResetReason::CursorTooOld), put("b")], None), "Stale", "a"),
        (answer(&[Reset(ResetReason::Interrupted), put("c"), Synced], Some("2")), "Current", "c"),
        (refuse(Refusal::UnknownKeyspace), "Failed", "c"),
    ] {
        script.acts.lock().unwrap().push_back(act);
        while !script.acts.lock().unwrap().is_empty() {
            sleep(MOMENT).await;
        }
        sleep(MOMENT).await;
        assert!(mirror.changed().await);
        assert!(format!("{:?}", mirror.status()).starts_with(status), "{:?}", mirror.status());
        assert_eq!(mirror.snapshot(), [(key.into(), "v".into())].into());
    }
    assert!(!mirror.changed().await);
}

/// Expiry follows the wall clock, which can't be paused.
#[tokio::test]
async fn an_expiry_wakes_the_reader_of_a_mirror_without_an_event() {
    let script = Script::new([]).await;
    let soon_ms = (std::time::UNIX_EPOCH.elapsed().unwrap() + MOMENT).as_millis() as u64;
    let expiring = NodeEvent::Put { key: "a".into(), record: Record::put(stamp(1), "v", Some(soon_ms)) };
    script.acts.lock().unwrap().push_back(answer(&[expiring, put("b"), Synced], Some("1")));
    let mut mirror =
        script.client.mirror("", &Options::default().deadline(Duration::from_hours(1))).await.unwrap();
    while mirror.get("a").is_some() {
        assert!(timeout(Duration::from_mins(1), mirror.changed()).await.unwrap());
    }
    assert_eq!((mirror.get_all("a"), mirror.get("b")), (Vec::new(), Some("v".into())));
}
