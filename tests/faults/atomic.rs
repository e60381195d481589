//! A counter and a lock, each used through all nodes at once while nodes are killed and paused.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Mutex, mpsc};
use std::time::{Duration, Instant, SystemTime};

use libtest_mimic::Failed;
use quorate_client::{
    Client, ClientConfig, ClientError, Condition, Conditional, DataState, Level, Options, Reply,
};
use quorate_test_support::cluster::{Cluster, node_id};
use quorate_wal::testkit::SplitMix;

use crate::cases::{Outcome, passed};
use crate::nemesis::{Nemesis, spec};
use crate::settings::Settings;

const NODES: usize = 4;
/// The time to live of the lock.
const LEASE: Duration = Duration::from_secs(1);

/// Repeats `step` on a thread for each node, with the node's number, until `faults` returns or panics.
fn under_load(
    cluster: &mut Cluster,
    step: impl AsyncFn(&Client, usize) + Sync,
    faults: impl FnOnce(&mut Cluster),
) {
    let config = ClientConfig::new((1..=NODES).map(|k| cluster.addr(k)));
    std::thread::scope(|scope| {
        let start = |k| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            let client = runtime.block_on(Client::connect(config.clone())).unwrap();
            let ((running, stopped), step) = (mpsc::channel::<()>(), &step);
            scope.spawn(move || {
                while stopped.recv_timeout(Duration::from_millis(15)) == Err(mpsc::RecvTimeoutError::Timeout)
                {
                    runtime.block_on(step(&client, k));
                }
            });
            running
        };
        let _running: Vec<_> = (1..=NODES).map(start).collect();
        faults(cluster);
    });
}

fn through(k: usize) -> Options {
    Options::default().coordinator(node_id(k))
}

/// Waits until `results` has grown by ten.
fn await_progress<T>(cluster: &Cluster, results: &Mutex<Vec<T>>) {
    let goal = results.lock().unwrap().len() + 10;
    cluster.await_that("clients make progress", || results.lock().unwrap().len() >= goal);
}

/// acknowledged ≤ value ≤ acknowledged + unknown, and no sum is returned twice.
pub fn a_counter_has_every_acknowledged_increment_once(settings: &Settings) -> Result<Outcome, Failed> {
    let (mut all_acknowledged, mut all_unknown, repeats) = (0, 0, Mutex::new(0));
    for seed in settings.seeds() {
        let (sums, unknown) = (Mutex::new(Vec::new()), Mutex::new(0));
        let increment = async |client: &Client, k| {
            // Two clients have deadlines so short that some end between accept and acknowledgement.
            let options = through(k).deadline(Duration::from_millis([15, 60, 1_000, 1_000][k - 1]));
            let mut result = client.increment("hits", 1, &options.without_retries()).await;
            if let Err(ClientError::Indeterminate { version: Some(id), .. }) = result {
                *repeats.lock().unwrap() += 1;
                result = client.increment("hits", 1, &through(k % NODES + 1).version(id)).await.or(result);
            }
            match result {
                Ok(reply) => sums.lock().unwrap().push(reply.value.unwrap() as usize),
                Err(error) => {
                    *unknown.lock().unwrap() += usize::from(error.data_state() == DataState::Unknown);
                }
            }
        };
        let mut cluster = Cluster::start(&spec());
        under_load(&mut cluster, increment, |cluster| {
            let (mut chance, until) = (SplitMix::new(seed), Instant::now() + settings.nemesis);
            while Instant::now() < until {
                let [killed, paused] = [(); 2].map(|()| 1 + chance.below(NODES as u64) as usize);
                await_progress(cluster, &sums);
                cluster.kill(killed);
                await_progress(cluster, &sums);
                cluster.start_all();
                cluster.signal(paused, "STOP");
                await_progress(cluster, &sums);
                cluster.signal(paused, "CONT");
            }
            cluster.kill_all();
            cluster.start_all();
            await_progress(cluster, &sums);
        });
        let value: usize = cluster.get(1, "hits", Level::Linearizable)?.unwrap_or_default().parse()?;
        let (sums, unknown) = (sums.into_inner()?, unknown.into_inner()?);
        let distinct = BTreeSet::from_iter(&sums);
        if distinct.len() < sums.len() || distinct.last() > Some(&&value) || value > sums.len() + unknown {
            return Err(
                format!("seed {seed}: value {value}, {unknown} unknown, acknowledged: {sums:?}").into()
            );
        }
        all_acknowledged += sums.len();
        all_unknown += unknown;
    }
    passed(format!(
        "{all_acknowledged} increments, {} repeated by id, {all_unknown} unknown",
        repeats.into_inner()?
    ))
}

fn is_applied(result: &Result<Reply<Conditional>, ClientError>) -> bool {
    matches!(result, Ok(Reply { value: Conditional::Applied { .. }, .. }))
}

/// Takes the lock, waits for `hold` and releases it. Returns the time in which this client could rely on it.
async fn use_lock(client: &Client, k: usize, hold: Duration) -> Option<Range<SystemTime>> {
    let asked = SystemTime::now();
    let token = format!("{k} {hold:?} {asked:?}");
    if !is_applied(&client.create("lock", token.clone(), &through(k).ttl(LEASE)).await) {
        return None;
    }
    let from = SystemTime::now();
    tokio::time::sleep(hold).await;
    // Nodes round their time down to milliseconds.
    let until = SystemTime::now().min(asked + LEASE - Duration::from_millis(1));
    let released = client.delete_if("lock", Condition::Equals(token.into()), &through(k)).await;
    assert!(hold <= LEASE || !is_applied(&released), "a holder released the lock after its lease had ended");
    Some(from..until)
}

/// A node is paused with changes in flight, and a holder beyond its lease. A second lock is held all the time.
pub fn a_lock_has_one_holder_while_nodes_and_holders_pause(settings: &Settings) -> Result<Outcome, Failed> {
    let mut all_held = 0;
    for seed in settings.seeds() {
        let (mut cluster, held) = (Cluster::start(&spec()), Mutex::new(Vec::new()));
        let (own, paused) = (cluster.client_of(&[1]).ok_or("no client")?, 1 + seed as usize % NODES);
        assert!(is_applied(&cluster.block_on(own.create("kept", "first", &through(paused)))));
        let compete = async |client: &Client, k| {
            let time = use_lock(client, k, Duration::from_millis(20)).await;
            held.lock().unwrap().extend(time);
            assert!(
                !is_applied(&client.create("kept", "second", &through(k)).await),
                "seed {seed}: taken twice"
            );
        };
        under_load(&mut cluster, compete, |cluster| {
            await_progress(cluster, &held);
            Nemesis::pause_for(Duration::from_millis(SplitMix::new(seed).below(50)));
            cluster.signal(paused, "STOP");
            cluster.await_that("the pausing client gets the lock", || {
                let time = cluster.block_on(use_lock(&own, paused % NODES + 1, settings.pause));
                time.map(|time| held.lock().unwrap().push(time)).is_some()
            });
            await_progress(cluster, &held);
            cluster.signal(paused, "CONT");
            cluster.await_whole();
            await_progress(cluster, &held);
        });
        assert_eq!(
            cluster.get(paused, "kept", Level::Linearizable)?.as_deref(),
            Some("first"),
            "seed {seed}"
        );
        let mut held = held.into_inner()?;
        held.retain(|time| !time.is_empty());
        held.sort_by_key(|time| time.start);
        if let Some(both) = held.windows(2).find(|pair| pair[1].start < pair[0].end) {
            return Err(format!("seed {seed}: two holders: {both:?}").into());
        }
        all_held += held.len();
    }
    passed(format!("held {all_held} times, pauses of {:?}", settings.pause))
}
