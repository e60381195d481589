//! Which calls apply which options.

use std::time::Duration;

use quorate_client::{
    CausalContext, Client, Command, CommandError, CommandResult, Condition, Options, Read, WatchOptions,
};
use quorate_testkit::Cluster;

use crate::fake::{Act, Fakes};

/// For a real node on a busy machine.
pub fn patient() -> Options {
    Options::default().deadline(Duration::from_mins(1))
}

/// When the value of `key` expires, or -1 for never; `None` if it has no value.
async fn expiry(client: &Client, key: &'static str) -> Option<i64> {
    let changed = client.atomically(key, vec![Command::ExpiresAt], &patient()).await.unwrap().value;
    let [CommandResult::Integer(at_ms)] = changed.results[..] else { panic!("{changed:?}") };
    (at_ms != -2).then_some(at_ms)
}

#[tokio::test]
async fn an_increment_gives_its_expiry_only_to_a_counter_that_it_creates() {
    let cluster = Cluster::start(1).unwrap();
    let client = &cluster.client().await.unwrap();
    let add =
        async |key: &'static str, options: Options| client.increment(key, 2, &options).await.unwrap().value;
    let hours = |hours| patient().ttl(Duration::from_hours(hours));

    assert_eq!(add("window", hours(1)).await, Ok(2));
    let first = expiry(client, "window").await;
    assert!(first > Some(0), "{first:?}");
    assert_eq!((add("window", hours(2)).await, expiry(client, "window").await), (Ok(4), first));

    assert_eq!(add("total", patient()).await, Ok(2));
    assert_eq!((add("total", hours(1)).await, expiry(client, "total").await), (Ok(4), Some(-1)));
    client.put("text", "v", &patient()).await.unwrap();
    assert_eq!(add("text", hours(1)).await, Err(CommandError::NotAnInteger));
    assert_eq!(expiry(client, "text").await, Some(-1));

    for (key, passed) in
        [("past", patient().expires_at_ms(1)), ("short", patient().ttl(Duration::from_micros(9)))]
    {
        assert_eq!(add(key, passed).await, Ok(2));
        assert_ne!(expiry(client, key).await, Some(-1), "{key} never expires");
    }
}

#[tokio::test]
async fn calls_can_share_options_with_an_expiry() {
    const AT_MS: i64 = 4_000_000_000_000;
    let cluster = Cluster::start(1).unwrap();
    let (client, seen) = (&cluster.client().await.unwrap(), &CausalContext::default());
    let shared = &patient().expires_at_ms(AT_MS.cast_unsigned()).with_receipt().without_room_check();
    client.put("put", "v", shared).await.unwrap();
    client.create("create", "v", shared).await.unwrap();
    client.update("update", "v", Condition::Always, shared).await.unwrap();
    client.replace("replace", Some("v".into()), seen, shared).await.unwrap();
    client.session().put("session", "v", shared).await.unwrap();
    assert!(client.increment("increment", 1, shared).await.unwrap().receipt.is_some());
    for key in ["put", "create", "update", "replace", "session", "increment"] {
        assert_eq!(expiry(client, key).await, Some(AT_MS), "{key}");
    }

    client.atomically("atomically", vec![Command::Increment(1)], shared).await.unwrap();
    assert!(matches!(client.get("atomically", shared).await.unwrap().value, Read::Found(_)));
    assert_eq!(expiry(client, "atomically").await, Some(-1));
    client.delete("put", shared).await.unwrap();
    client.delete_if("create", Condition::Exists, shared).await.unwrap();
    client.session().delete("session", shared).await.unwrap();
    for key in ["put", "create", "session"] {
        assert_eq!(expiry(client, key).await, None, "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_can_exclude_the_time_for_connecting_from_its_deadline() {
    let fakes = Fakes::new(1).await;
    let node = &fakes.nodes[0];
    node.says(|_| Act::Silence);
    let client = fakes.client().await;
    client.close().await;
    fakes.set_round_trip(node, Duration::from_millis(200));
    let options = Options::default().deadline(Duration::from_millis(100)).excluding_connection_time();
    let _watch = client.watch(WatchOptions::prefix(""), &options);
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(node.requests()[0].time_left_ms, 5_100, "the wait for an event, and the deadline");
}
