//! The client slows down for a node that refuses it as overloaded.

use std::sync::Mutex;
use std::time::Duration;

use quorate_client::{Client, ClientError, DataState, Options};
use quorate_types::{Limit, Refusal};
use quorate_wire::{FailedIn, Failure, ResponseBody};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::fake::{Act, Fake, Fakes, written};

const DELAY: Duration = Duration::from_millis(2);
/// A timer fires in the millisecond after its time.
const ROUND_TRIP: Duration = Duration::from_millis(3);

fn refusal(why: Refusal) -> Act {
    Act::Answer(ResponseBody::refused(why))
}

/// Makes `node` accept `capacity` requests in each round trip, and refuse the others.
fn limit(node: &Fake, capacity: usize) {
    let period = Mutex::new((Instant::now(), 0));
    node.says(move |_| {
        let (start, count) = &mut *period.lock().unwrap();
        if start.elapsed() >= ROUND_TRIP {
            (*start, *count) = (Instant::now(), 0);
        }
        *count += 1;
        if *count <= capacity {
            Act::Answer(written())
        } else {
            refusal(Refusal::overloaded(Limit::Requests))
        }
    });
}

/// Runs `tasks` at once, of which each makes `puts` in a row. Returns the errors.
async fn load(client: &Client, tasks: usize, puts: usize) -> Vec<ClientError> {
    let task = |client: Client| async move {
        let mut errors = Vec::new();
        for _ in 0..puts {
            errors.extend(client.put("k", "v", &Options::default()).await.err());
        }
        errors
    };
    let tasks: JoinSet<_> = (0..tasks).map(|_| task(client.clone())).collect();
    tasks.join_all().await.into_iter().flatten().collect()
}

async fn one_node() -> (Fakes, Client) {
    let fakes = Fakes::new(1).await;
    fakes.set_round_trip(&fakes.nodes[0], DELAY);
    let client = fakes.client().await;
    (fakes, client)
}

/// The largest frame of a burst of 100 puts, all of which the node accepts.
async fn sent_at_once(node: &Fake, client: &Client) -> usize {
    node.says(|_| Act::Answer(written()));
    node.seen.lock().unwrap().frames.clear();
    assert!(load(client, 100, 1).await.is_empty());
    node.seen.lock().unwrap().frames.iter().copied().max().unwrap()
}

#[tokio::test(start_paused = true)]
async fn ten_times_the_capacity_is_served_at_more_than_half_of_it_with_few_refusals() {
    let (fakes, client) = one_node().await;
    limit(&fakes.nodes[0], 50);
    let start = Instant::now();
    let errors = load(&client, 500, 20).await;
    assert!(errors.is_empty(), "{} errors: {:?}", errors.len(), errors[0]);
    assert!(fakes.total_requests() < 11_500, "{} requests", fakes.total_requests());
    assert!(start.elapsed() < ROUND_TRIP * 2 * 10_000 / 50, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_refuses_everything_gets_a_few_probes_instead_of_all_retries() {
    let (fakes, client) = one_node().await;
    limit(&fakes.nodes[0], 0);
    let first = load(&client, 100, 1).await;
    assert!(fakes.total_requests() < 250, "{} requests", fakes.total_requests());
    let before = fakes.total_requests();
    let second = load(&client, 1_000, 1).await;
    assert!(fakes.total_requests() - before <= 40, "{} requests", fakes.total_requests() - before);
    assert_eq!((first.len(), second.len()), (100, 1_000));
    for error in first.iter().chain(&second) {
        assert!(matches!(error, ClientError::Overloaded { .. }), "{error:?}");
        assert_eq!(error.data_state(), DataState::NothingSent);
    }
}

#[tokio::test(start_paused = true)]
async fn other_nodes_take_the_requests_while_one_accepts_none() {
    let fakes = Fakes::new(3).await;
    fakes.nodes.iter().for_each(|node| fakes.set_round_trip(node, DELAY));
    let client = fakes.client().await;
    limit(fakes.primary("k"), 0);
    assert!(load(&client, 50, 40).await.is_empty());
    assert!(fakes.primary("k").requests().len() < 200, "{}", fakes.primary("k").requests().len());
}

#[tokio::test(start_paused = true)]
async fn only_load_shrinks_the_window_and_only_for_five_seconds() {
    let full = Refusal::overloaded(Limit::ShardQueue);
    for (why, is_load) in [(full, true), (Refusal::Contended, false), (Refusal::MemoryFull, false)] {
        let (fakes, client) = one_node().await;
        let answer = why.clone();
        fakes.nodes[0].says(move |_| refusal(answer.clone()));
        client.put("k", "v", &Options::default().without_retries()).await.unwrap_err();
        assert_eq!(sent_at_once(&fakes.nodes[0], &client).await < 20, is_load, "{why}");
        sleep(Duration::from_secs(5)).await;
        assert_eq!(sent_at_once(&fakes.nodes[0], &client).await, 100, "{why}");
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_is_sent_for_the_time_that_a_refusal_asks_for() {
    let (fakes, client) = one_node().await;
    let busy = Refusal::Overloaded { limit: Limit::StartedWork, wait: Some(Duration::from_millis(200)) };
    fakes.nodes[0].says(move |_| {
        Act::Answer(ResponseBody::Failed(FailedIn::Admission, Failure::Refused(busy.clone())))
    });
    client.put("k", "v", &Options::default().without_retries()).await.unwrap_err();
    fakes.nodes[0].says(|_| Act::Answer(written()));
    let refused_at = Instant::now();
    client.put("k", "v", &Options::default()).await.unwrap();
    assert!(refused_at.elapsed() >= Duration::from_millis(200));
    assert_eq!(fakes.total_requests(), 2);
}

#[tokio::test(start_paused = true)]
async fn no_batch_of_an_import_goes_to_an_overloaded_node() {
    let (fakes, client) = one_node().await;
    limit(&fakes.nodes[0], 2);
    let batch = || std::iter::repeat_n(("k".into(), "v".into(), Options::default()), 3);
    assert_eq!(client.try_puts(batch()).await, [true, true, false]);
    assert_eq!((client.try_puts(batch()).await, fakes.total_requests()), (vec![false; 3], 3));
}

#[tokio::test(start_paused = true)]
async fn the_time_that_a_request_waits_for_its_place_is_taken_from_its_deadline() {
    let fakes = Fakes::new(1).await;
    fakes.set_round_trip(&fakes.nodes[0], Duration::from_millis(299));
    let mut config = fakes.config();
    config.in_flight_max = 1;
    assert!(load(&fakes.connect(config).await.unwrap(), 2, 1).await.is_empty());
    let times_left: Vec<_> = fakes.nodes[0].requests().iter().map(|request| request.time_left_ms).collect();
    assert_eq!(times_left, [2_000, 1_700]);
}
