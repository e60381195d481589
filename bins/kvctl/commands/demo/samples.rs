//! The sample keys of a demo, which are those of a small shop, and a light load on them.
//!
//! Invariant: the load writes only sessions, so it never overwrites another key that the user has edited.

use std::time::Duration;

use quorate_client::{Client, ClientError, Options};
use tokio::sync::watch;
use tokio::task::JoinSet;

pub const KEYSPACE: &str = "sample";

const FLAGS: [(&str, &str); 4] =
    [("dark-mode", "on"), ("free-shipping", "off"), ("new-checkout", "25%"), ("search", "on")];
const PRODUCTS: [&str; 12] = [
    "Kettle", "Teapot", "Mug", "Grinder", "Scale", "Thermos", "Filter", "Tray", "Jug", "Whisk", "Timer",
    "Sieve",
];
const REGIONS: [&str; 2] = ["eu", "us"];
const ORDERS: usize = 30;
const SESSIONS: usize = 100;
const SESSION_TTL: Duration = Duration::from_mins(10);

/// The load rises and falls around this rate.
const REQUESTS_PER_SECOND: f64 = 40.0;
const REQUESTS_PER_WRITE: usize = 4;
/// While this many requests wait for an answer, the load sends no more.
const IN_FLIGHT_MAX: usize = 32;

/// Writes all sample keys.
pub async fn write(client: &Client) -> Result<(), ClientError> {
    let flags = FLAGS.iter().map(|(name, value)| (format!("flag:{name}"), (*value).to_owned()));
    let lasting = flags.chain((0..PRODUCTS.len()).map(product)).chain((0..ORDERS).map(order));
    let sessions = (0..SESSIONS).map(|number| (session(number), options().ttl(SESSION_TTL)));
    let puts = lasting.map(|pair| (pair, options())).chain(sessions).map(|((key, value), options)| {
        let client = client.clone();
        async move { client.put(key, value, &options).await.map(drop) }
    });
    puts.collect::<JoinSet<_>>().join_all().await.into_iter().collect()
}

/// Reads products and renews sessions whenever `is_on` is true. It ends when the switch is dropped.
pub async fn run_load(client: Client, mut is_on: watch::Receiver<bool>) {
    let mut requests = JoinSet::new();
    for step in 0.. {
        if is_on.wait_for(|is_on| *is_on).await.is_err() {
            return;
        }
        while requests.try_join_next().is_some() {}
        if requests.len() < IN_FLIGHT_MAX {
            requests.spawn(request(client.clone(), step));
        }
        let rate = REQUESTS_PER_SECOND * (1.0 + 0.3 * (step as f64 / 150.0).sin());
        tokio::time::sleep(Duration::from_secs_f64(1.0 / rate)).await;
    }
}

/// Failures are expected during a fault. The nodes count them, and the dashboard shows that count.
async fn request(client: Client, step: usize) {
    let (round, options) = (step / REQUESTS_PER_WRITE, options());
    if step.is_multiple_of(REQUESTS_PER_WRITE) {
        let (key, value) = session(round);
        let _ = client.put(key, value, &options.ttl(SESSION_TTL)).await;
    } else {
        let _ = client.get(product(step + round).0, &options).await;
    }
}

fn options() -> Options {
    Options::default().keyspace(KEYSPACE)
}

fn product(number: usize) -> (String, String) {
    let index = number % PRODUCTS.len();
    let (name, cents) = (PRODUCTS[index], 490 + index * 7 % 12 * 250);
    (format!("product:{}", index + 1), format!(r#"{{"name":"{name}","price_cents":{cents}}}"#))
}

fn order(number: usize) -> (String, String) {
    let (product, quantity) = (product(number * 5).0, 1 + number % 3);
    let state = if number < ORDERS * 2 / 3 { "shipped" } else { "paid" };
    let key = format!("order:{}:{}", REGIONS[number % REGIONS.len()], 1_001 + number);
    (key, format!(r#"{{"item":"{product}","quantity":{quantity},"state":"{state}"}}"#))
}

/// The sessions take turns, and each turn is one more page view.
fn session(turn: usize) -> (String, String) {
    let (number, views) = (1 + turn % SESSIONS, 1 + turn / SESSIONS);
    (format!("session:{number}"), format!(r#"{{"viewing":"{}","views":{views}}}"#, product(turn).0))
}
