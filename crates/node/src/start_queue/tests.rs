use bytes::Bytes;
use quorate_coordinator::Tag;
use quorate_types::{KeyspaceId, Level, SessionId};
use quorate_wire::{ExpiryRequest, RequestBody};

use super::*;

/// A queue whose budget is `limit` small requests.
fn queue(limit: usize) -> StartQueue {
    StartQueue::new(Budget::new(2 * limit, Duration::from_secs(2), 1), room_for(1 << 20), 1 << 20)
}

fn room_for(mib: u64) -> ValueRoom {
    ValueRoom { bytes: mib << 20, shards: 1, value_bytes_least: 1 << 20 }
}

#[test]
fn fewer_reads_start_only_while_large_values_are_stored_and_fewer_changes_only_if_these_would_not_fit() {
    let (room, large) = (room_for(256), [0, 2, 100, 200].map(|mib: u64| mib << 20));
    assert_eq!(large.map(|bytes| room.reads_max(bytes)), [256, 128, 32, 32]);
    assert_eq!(large.map(|bytes| room.changes_max(bytes, 0)), [usize::MAX, usize::MAX, usize::MAX, 16]);
    assert_eq!([1, 1_000].map(|values| room.changes_max(1 << 20, values) < usize::MAX), [false, true]);
}

fn at(ms: u64) -> Mono {
    Mono(ms * 1_000_000)
}

/// The only connection whose requests may be refused.
const NATIVE: u64 = 0;

fn redis(serial: u64) -> u64 {
    1 + serial
}

fn put(connection: u64, number: u64, bytes: usize, now: Mono) -> Waiting {
    let body = RequestBody::Put {
        keyspace: KeyspaceId(1),
        key: Bytes::from_static(b"k"),
        value: vec![0; bytes].into(),
        level: None,
        expiry: ExpiryRequest::Never,
        version: None,
    };
    let tag = Tag::new(now, Labels::new(Verb::Put, None).0);
    let origin = Origin { connection, session: SessionId::NONE, number, tag };
    Waiting {
        origin,
        request: Request { number, time_left_ms: 2_000, want_receipt: false, body },
        trace: None,
        is_refusable: connection == NATIVE,
    }
}

/// Offers `count` small requests, and returns those that start at once.
fn offer(queue: &mut StartQueue, connection: u64, count: u64, now: Mono) -> Vec<Origin> {
    let mut started = Vec::new();
    for waiting in (0..count).map(|number| put(connection, number, 1, now)) {
        if queue.try_start(&waiting.origin, &waiting.request) {
            started.push(waiting.origin);
        } else {
            queue.push(now, waiting).unwrap();
        }
    }
    started
}

#[test]
fn the_requests_of_a_keyspace_that_becomes_serial_leave_the_budget_to_the_others() {
    let mut queue = queue(8);
    queue.set_converting(Some(KeyspaceId(1)));
    let held = offer(&mut queue, redis(0), 100, at(0));
    assert_eq!(held.len(), 100);
    queue.set_converting(Some(KeyspaceId(2)));
    assert_eq!(offer(&mut queue, redis(1), 20, at(0)).len(), 9, "the budget, and one more");
    for origin in &held {
        queue.finish(origin);
    }
    assert!(queue.held.is_empty() && !queue.is_due());
}

/// Starts and finishes all that wait, and returns the connection and number of each.
fn serve(queue: &mut StartQueue, is_open: impl Fn(u64) -> bool) -> Vec<(u64, u64)> {
    let mut order = Vec::new();
    while let Some(Waiting { origin, .. }) = queue.start_next(at(0), &is_open) {
        queue.finish(&origin);
        order.push((origin.connection, origin.number));
    }
    order
}

#[test]
fn connections_take_turns_and_keep_the_order_of_their_requests() {
    let mut queue = queue(4);
    let started = [offer(&mut queue, redis(1), 45, at(0)), offer(&mut queue, redis(2), 3, at(0))];
    assert_eq!(started.each_ref().map(Vec::len), [5, 1], "the budget, and one more for each");
    assert!(!queue.is_due());
    started.iter().flatten().for_each(|origin| queue.finish(origin));
    assert!(queue.is_due());
    let of = |serial, numbers: std::ops::Range<u64>| numbers.map(move |number| (redis(serial), number));
    let expected: Vec<_> = of(1, 5..37).chain(of(2, 1..3)).chain(of(1, 37..45)).collect();
    assert_eq!(serve(&mut queue, |_| true), expected);
    assert_eq!(queue.share(), None);
}

#[test]
fn a_light_client_does_not_wait_behind_a_pipeline_but_many_of_them_do() {
    let mut queue = queue(100);
    offer(&mut queue, redis(0), 1_000, at(0));
    for _ in 0..1_000 {
        let started = offer(&mut queue, redis(1), 1, at(0));
        queue.finish(&started[0]);
    }
    let started = (1..200).flat_map(|serial| offer(&mut queue, redis(serial), 1, at(0)));
    assert_eq!(started.count(), EXTRA_REQUESTS_MAX - 1);
}

#[test]
fn commands_of_serial_keyspaces_take_no_budget_but_slow_down_their_clients_by_their_size() {
    let mut queue = queue(4);
    let tag = Tag::new(at(0), Labels::new(Verb::Change, Some(Level::Linearizable)).0);
    let mut started = Vec::new();
    while queue.serial_share().is_none() {
        let Waiting { origin, request, .. } = put(redis(1), started.len() as u64, 12 << 10, at(0));
        started.push(Origin { tag, ..origin });
        assert!(queue.try_start(&Origin { tag, ..origin }, &request));
    }
    assert_eq!((started.len(), offer(&mut queue, redis(2), 4, at(0)).len()), (2_048, 4));
    for origin in &started {
        queue.finish(origin);
    }
    assert_eq!(queue.serial_work, 0);
}

#[test]
fn a_large_request_takes_the_room_of_many_and_gives_it_back() {
    let mut queue = queue(60);
    let large = put(redis(1), 0, 1 << 20, at(0));
    assert!(queue.try_start(&large.origin, &large.request));
    let second = put(redis(2), 0, 1 << 20, at(0));
    assert!(!queue.try_start(&second.origin, &second.request));
    queue.finish(&large.origin);
    assert_eq!(offer(&mut queue, redis(3), 100, at(0)).len(), 61);
}

#[test]
fn only_requests_of_other_clients_than_redis_are_refused_and_long_before_their_deadline() {
    let (mut queue, native) = (queue(1), NATIVE);
    offer(&mut queue, redis(1), 5, at(0));
    offer(&mut queue, native, 2, at(0));
    let late = put(native, 3, 1, at(501));
    let origin = late.origin;
    assert_eq!(
        queue.push(at(501), late),
        Err(Refused { origin, wait: Duration::from_millis(501) / 4 }),
        "its connection has waited for a quarter of the deadline"
    );
    assert_eq!(queue.take_overdue(at(990)), []);
    let overdue = queue.take_overdue(at(1_001));
    assert_eq!(
        overdue.iter().map(|it| (it.origin.connection, it.origin.number)).collect::<Vec<_>>(),
        [0, 1].map(|n| (native, n))
    );
    assert_eq!(queue.next_timer(), None);
    assert!(!queue.is_empty());
}

/// The event loop looks for overdue requests only while some wait, so it would never sleep again.
#[test]
fn no_timer_is_left_when_the_last_waiting_request_has_started() {
    let mut queue = queue(1);
    let first = offer(&mut queue, redis(1), 2, at(0))[0];
    offer(&mut queue, NATIVE, 1, at(0));
    assert!(queue.next_timer().is_some());
    queue.finish(&first);
    while let Some(next) = queue.start_next(at(1), |_| true) {
        queue.finish(&next.origin);
    }
    assert!(queue.is_empty());
    assert_eq!(queue.next_timer(), None);
}

#[test]
fn the_time_that_a_request_has_waited_counts_for_its_deadline_unless_it_is_from_redis() {
    let mut queue = queue(1);
    let first = offer(&mut queue, redis(1), 3, at(0))[0];
    offer(&mut queue, NATIVE, 1, at(0));
    let mut finished = first;
    let left = [(); 2].map(|()| {
        queue.finish(&finished);
        let next = queue.start_next(at(300), |_| true).unwrap();
        finished = next.origin;
        next.request.time_left_ms
    });
    assert_eq!(left, [2_000, 1_700]);
}

#[test]
fn no_more_reads_start_than_the_memory_has_room_for() {
    let mut queue = StartQueue::new(Budget::new(2_000, Duration::from_secs(2), 1), room_for(8), 1 << 20);
    queue.reads_max = 2;
    let mut started = Vec::new();
    for (connection, number) in (1..=10).flat_map(|connection| [(connection, 0), (connection, 1)]) {
        let mut get = put(redis(connection), number, 0, at(0));
        get.origin.tag = Tag::new(at(0), Labels::new(Verb::Get, None).0);
        if queue.try_start(&get.origin, &get.request) {
            started.push(get.origin);
        } else {
            queue.push(at(0), get).unwrap();
        }
    }
    assert_eq!(started.len(), 4, "two, and two of light clients");
    assert!(!queue.is_due());
    queue.finish(&started[0]);
    assert_eq!(serve(&mut queue, |_| true).len(), 16);
}

#[test]
fn the_bytes_of_waiting_requests_are_limited() {
    let (mut queue, native) = (queue(1), NATIVE);
    offer(&mut queue, redis(1), 1, at(0));
    let waits = [0, 1, 2].map(|number| queue.push(at(0), put(native, number, 600_000, at(0))).is_ok());
    assert_eq!(waits, [true, true, false]);
}

#[test]
fn the_requests_of_a_closed_connection_never_start() {
    let mut queue = queue(2);
    let started = [offer(&mut queue, redis(1), 50, at(0)), offer(&mut queue, redis(2), 2, at(0))];
    started.iter().flatten().for_each(|origin| queue.finish(origin));
    assert_eq!(serve(&mut queue, |connection| connection != redis(1)), [(redis(2), 1)]);
}

#[test]
fn waiting_requests_end_a_tick_only_while_the_budget_has_room() {
    let mut queue = queue(4);
    let started = offer(&mut queue, redis(1), 10, at(0));
    queue.end_tick();
    assert_eq!(queue.cost_of_waiting(), 0, "the messages of peers must be reached");
    queue.finish(&started[0]);
    queue.end_tick();
    assert_eq!(queue.cost_of_waiting(), 2, "the queue must get shorter");
    assert_eq!(serve(&mut queue, |_| true).len(), 10 - started.len());
    queue.end_tick();
    assert_eq!(queue.cost_of_waiting(), 0);
}

#[test]
fn a_truncation_waits_only_for_the_earlier_requests_of_its_own_connection() {
    let truncation = |connection| {
        let mut waiting = put(connection, 100, 0, at(0));
        waiting.request.body =
            RequestBody::Truncate { keyspace: KeyspaceId(1), level: None, version: None, force: false };
        waiting.origin.tag = Tag::new(at(0), Labels::of_request(&waiting.request.body, || None).0);
        waiting.origin.session = SessionId(1 + connection);
        waiting
    };
    let mut queue = queue(4);
    let mut started = offer(&mut queue, NATIVE, 100, at(0));
    let [own, other] = [NATIVE, NATIVE + 1].map(truncation);
    assert!(queue.try_start(&other.origin, &other.request));
    assert!(!queue.try_start(&own.origin, &own.request));
    queue.push(at(0), own).unwrap();
    for number in 0..=100 {
        assert_eq!(started[number].number, number as u64);
        queue.finish(&started[number]);
        started.extend(std::iter::from_fn(|| queue.start_next(at(0), |_| true)).map(|next| next.origin));
    }
}
