//! A cluster of the released program is upgraded node by node while clients write and read.

mod older;
mod previous;

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_client::{Client, ClientConfig, ClientError, Options, Read, Written};
use quorate_test_support::cluster::{Cluster, Launch, node_id};
use quorate_types::{Level, Record, Refusal};

const NODES: usize = 4;
const CLIENTS: usize = 4;
/// Keys that one client writes again and again.
const KEYS_EACH: usize = 50;
/// Keys that were written at ALL before the upgrade, and not since.
const KEYS_AT_ALL: usize = 50;
/// The least number of acknowledged writes between two restarts.
const WRITES_BETWEEN: usize = 40;
/// How far the clocks by which nodes judge an expiry may be from the test's.
const CLOCK_ERROR_MS: u64 = 500;

/// A program of a release, whose path is in this variable.
fn released(variable: &str) -> Launch {
    let path = std::env::var_os(variable).unwrap_or_else(|| panic!("{variable} is not set"));
    Launch { program: Some(path.into()), ..Launch::default() }
}

fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
    u64::try_from(since.as_millis()).expect("before the year 584554049")
}

/// The last acknowledged write of a key.
#[derive(Clone, Debug)]
struct Acked {
    written: Written,
    /// `None`: it was deleted.
    value: Option<String>,
}

impl Acked {
    fn record(&self) -> Record {
        let Written { version, expires_at_ms, .. } = self.written;
        let put = |value: &String| Record::put(version, value.clone(), expires_at_ms);
        self.value.as_ref().map_or_else(|| Record::tombstone(version), put)
    }

    /// Whether nothing is left of it at this time.
    fn is_gone(&self, at_ms: u64) -> bool {
        self.value.is_none() || self.written.expires_at_ms.is_some_and(|expires| expires <= at_ms)
    }

    /// Whether a read that began at `begun_ms`, when this was acknowledged, may have found this by now.
    fn may_read_as(&self, read: &Read, begun_ms: u64) -> bool {
        let version = self.written.version;
        let is_gone = || self.is_gone(now_ms() + CLOCK_ERROR_MS);
        match read {
            Read::Found(found) if found.version == version => {
                *found == self.record() && !self.is_gone(begun_ms.saturating_sub(CLOCK_ERROR_MS))
            }
            Read::Found(found) => found.version > version,
            Read::Deleted { version: found } | Read::NotFound { expired: Some(found) } => {
                *found > version || (*found == version && is_gone())
            }
            // Purged.
            Read::NotFound { expired: None } => is_gone(),
        }
    }
}

/// The state of the clients.
struct Load {
    addrs: Vec<String>,
    keys: Vec<Mutex<Option<Acked>>>,
    /// For each node how often a restart began or ended: odd while it is restarted.
    restarts: [AtomicUsize; NODES],
    acknowledged: AtomicUsize,
    is_over: AtomicBool,
    faults: Mutex<Vec<String>>,
}

/// Ends the clients, also when the test fails.
struct Over<'a>(&'a Load);

impl Drop for Over<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether the connection closed, or the node is shutting down.
fn is_of_connection(error: &ClientError) -> bool {
    matches!(
        error,
        ClientError::NotConnected { .. }
            | ClientError::NoAnswer { .. }
            | ClientError::Unheard { .. }
            | ClientError::Overloaded { reason: Refusal::ShuttingDown, .. }
    )
}

impl Load {
    /// Writes the keys that no client writes again.
    fn new(cluster: &Cluster) -> Load {
        let load = Load {
            addrs: (1..=NODES).map(|k| cluster.addr(k)).collect(),
            keys: (0..CLIENTS * KEYS_EACH + KEYS_AT_ALL).map(|_| Mutex::new(None)).collect(),
            restarts: Default::default(),
            acknowledged: AtomicUsize::new(0),
            is_over: AtomicBool::new(false),
            faults: Mutex::default(),
        };
        block_on(async {
            let client = load.client().await;
            for key in CLIENTS * KEYS_EACH..load.keys.len() {
                load.write(&client, key, 1 + key % NODES, key, Level::All).await;
            }
        });
        load
    }

    async fn client(&self) -> Client {
        let config = ClientConfig { deadline: Duration::from_secs(10), ..ClientConfig::new(&self.addrs) };
        Client::connect(config).await.expect("some replica answers")
    }

    /// A node's answer, if any. Errors not caused by its restart fail the test.
    async fn ask<T>(
        &self,
        by: usize,
        what: &str,
        call: impl Future<Output = Result<T, ClientError>>,
    ) -> Option<T> {
        let restarts = || self.restarts[by - 1].load(Ordering::SeqCst);
        let before = restarts();
        let error = match call.await {
            Ok(answer) => return Some(answer),
            Err(error) => error,
        };
        let was_restarted = before % 2 == 1 || restarts() != before;
        if !(was_restarted && is_of_connection(&error)) {
            self.fault(format!("{what} through n{by}, restarted: {was_restarted}: {error:?}"));
        }
        None
    }

    fn fault(&self, what: String) {
        lock(&self.faults).push(what);
    }

    /// Writes a key that nobody else writes: a value, one that expires soon or late, or a deletion.
    async fn write(&self, client: &Client, key: usize, by: usize, step: usize, level: Level) {
        let options = Options::default().level(level).coordinator(node_id(by)).without_retries();
        let (name, text) = (format!("key-{key}"), format!("value-{step}"));
        let value = (step % 5 != 4).then_some(text);
        let options = match step % 5 {
            2 => options.ttl(Duration::from_secs(2)),
            3 => options.ttl(Duration::from_hours(1)),
            _ => options,
        };
        let call = async {
            match value.clone() {
                Some(value) => client.put(name, value, &options).await,
                None => client.delete(name, &options).await,
            }
        };
        let Some(reply) = self.ask(by, &format!("write {step} of key-{key}"), call).await else { return };
        let acked = Acked { written: reply.value, value };
        let before = lock(&self.keys[key]).replace(acked.clone());
        if before.as_ref().is_some_and(|before| before.written.version >= acked.written.version) {
            self.fault(format!("key-{key}: {acked:?} through n{by} is older than {before:?}"));
        }
        self.acknowledged.fetch_add(1, Ordering::Relaxed);
    }

    /// Reads a key and compares what is found with what was acknowledged before.
    async fn read(&self, client: &Client, key: usize, by: usize) {
        let Some(acked) = lock(&self.keys[key]).clone() else { return };
        // Each replica has the writes that were acknowledged at ALL.
        let level = if key < CLIENTS * KEYS_EACH { Level::Quorum } else { Level::One };
        let options = Options::default().level(level).coordinator(node_id(by)).without_retries();
        let begun_ms = now_ms();
        let call = client.get(format!("key-{key}"), &options);
        let Some(reply) = self.ask(by, &format!("read of key-{key}"), call).await else { return };
        if !acked.may_read_as(&reply.value, begun_ms) {
            self.fault(format!("key-{key} through n{by}: {:?} after {acked:?}", reply.value));
        }
    }

    async fn read_through_all(&self, client: &Client, key: usize) {
        for by in 1..=NODES {
            self.read(client, key, by).await;
        }
    }

    /// Writes own keys until it is over, and reads own and others' through every node.
    async fn run(&self, number: usize) {
        let client = self.client().await;
        for step in 0.. {
            if self.is_over.load(Ordering::Relaxed) {
                return;
            }
            let own = number * KEYS_EACH + step % KEYS_EACH;
            self.write(&client, own, 1 + step % NODES, step, Level::Quorum).await;
            let any = step * 7 % self.keys.len();
            self.read_through_all(&client, if step % 2 == 0 { own } else { any }).await;
        }
    }

    /// Restarts a node in this way, and waits until clients have written with it.
    fn restart(&self, cluster: &mut Cluster, k: usize, launch: Launch) {
        self.restarts[k - 1].fetch_add(1, Ordering::SeqCst);
        assert_eq!(cluster.terminate(k), Some(0));
        (1..=NODES).filter(|&other| other != k).for_each(|other| cluster.await_peers_up(other, NODES - 2));
        *cluster.launch(k) = launch;
        cluster.spawn(k);
        cluster.await_whole();
        self.restarts[k - 1].fetch_add(1, Ordering::SeqCst);
        self.await_writes(cluster);
    }

    /// Starts the clients, which run until the result is dropped.
    fn start<'scope>(&'scope self, scope: &'scope std::thread::Scope<'scope, '_>) -> Over<'scope> {
        for number in 0..CLIENTS {
            scope.spawn(move || block_on(self.run(number)));
        }
        Over(self)
    }

    fn await_writes(&self, cluster: &Cluster) {
        let acknowledged = || self.acknowledged.load(Ordering::Relaxed);
        let enough = acknowledged() + WRITES_BETWEEN;
        cluster.await_that("clients write", || acknowledged() >= enough);
    }
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(future)
}

fn assert_nothing_was_lost(cluster: &Cluster, load: &Load) {
    block_on(async {
        let client = load.client().await;
        for key in 0..load.keys.len() {
            load.read_through_all(&client, key).await;
        }
    });
    assert_eq!(*lock(&load.faults), Vec::<String>::new());
    let repaired = cluster.kvctl(&["repair", "--now", "--timeout", "1m"]);
    assert_eq!(repaired.code, 0, "{repaired:?}");
    let repair = cluster.kvctl(&["repair"]);
    assert!(
        repair.stdout.contains("default: all 4,096 partitions identical on all 3 replicas"),
        "{repair:?}"
    );
}
