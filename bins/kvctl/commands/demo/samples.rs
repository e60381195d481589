//! The sample keys of a demo, which are those of a small shop, and a light load on them.
//!
//! Invariant: the load writes only sessions, so it never overwrites another key that the user has edited.

use std::time::Duration;

use quorate_client::{Client, ClientError, Options};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::cluster::redis::Connection;
use crate::cluster::session::Session;

pub const KEYSPACE: &str = "sample";
/// The serial keyspace, which is database 1 of Redis clients.
pub const QUEUES: &str = "queues";

const QUEUE_COMMANDS: &str = r#"SELECT 1
MULTI
RPUSH jobs:waiting {"task":"invoice","order":1021} {"task":"pack","order":1022} {"task":"pack","order":1023}
RPUSH jobs:waiting {"task":"email","order":1024} {"task":"ship","order":1025}
HSET jobs:stats completed 20 failed 1 retried 3
XADD jobs:events * task invoice order 1018 state completed
XADD jobs:events * task email order 1019 state failed
XADD jobs:events * task ship order 1020 state completed
XGROUP CREATE jobs:events workers 0
XREADGROUP GROUP workers worker-1 COUNT 1 STREAMS jobs:events >
ZADD leaderboard 9420 ada 8870 grace 8150 linus 7990 barbara 7310 ken 6480 margaret 5920 edsger 4100 leslie
EXEC"#;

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

/// Writes the jobs and the leaderboard through the Redis port at `addr`.
pub async fn write_queues(addr: &str, session: &Session) -> std::io::Result<()> {
    let mut connection = Connection::open(addr, session).await?;
    for line in QUEUE_COMMANDS.lines() {
        connection.require(&line.split(' ').collect::<Vec<_>>()).await?;
    }
    Ok(())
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
