//! A simulated cluster of four nodes, numbered from 0, and a client that keeps all responses.
//!
//! A test fails if an invariant of the simulator is violated, or if the report of a slow request names a wrong target.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_coordinator::{KeyspacePolicy, RequestTarget};
use quorate_node::{Event, FinishedSpan, Shard, ShardConfig, SlowAnswer};
use quorate_ring::Ring;
use quorate_sim::clocks::ClockError;
use quorate_sim::cluster::probe::Setup;
use quorate_sim::cluster::{self, ClusterSpec, node_id};
use quorate_sim::random::Stream;
use quorate_transport::memory::{Delay, LinkFaults, Probability};
use quorate_types::{
    KeyspaceId, Level, NodeId, Now, PageStart, PartitionId, ReadOutcome, Record, Trace, Version, WriteOutcome,
};
use quorate_wire::{
    ExpiryRequest, FailedIn, Failure, PageOutcome, Purpose, Request, RequestBody, Response, ResponseBody,
};

pub const MS: Duration = Duration::from_millis(1);
pub const SECOND: Duration = Duration::from_secs(1);
/// A second before a cluster takes its first request.
pub const WALL_START_MS: u64 = quorate_sim::manual::EPOCH_MS + 3_000;

pub fn keyspace() -> KeyspaceId {
    KeyspaceId::of_name("default")
}

pub fn id(node: usize) -> NodeId {
    node_id(node + 1)
}

/// The parameters of a test.
#[derive(Clone)]
pub struct Plan {
    pub seed: u64,
    pub shards: usize,
    pub policy: KeyspacePolicy,
    pub tune: fn(&mut ShardConfig),
    /// When an answer is slow: about half of all writes take longer than this.
    pub slow_after: Duration,
    /// A record may take an eighth of this.
    pub segment_bytes: u64,
    /// How long each sync takes; `None`: that varies.
    pub sync_time: Option<Duration>,
}

impl Plan {
    pub fn new(shards: usize) -> Plan {
        let (policy, slow_after) = (KeyspacePolicy::default(), Duration::from_micros(450));
        Plan { seed: 1, shards, policy, tune: |_| (), slow_after, segment_bytes: 1 << 20, sync_time: None }
    }
}

/// A request: its node, whose number is that of its session too, and its own number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Asked(usize, u64);

pub struct Cluster {
    pub sim: cluster::Cluster,
    pub ring: Arc<Ring>,
    pub draw: Stream,
    pub answers: BTreeMap<Asked, Vec<Response>>,
    /// How long clients wait.
    pub patience_ms: u32,
    /// Finished spans, with their node.
    pub served: Vec<(usize, FinishedSpan)>,
    pub slow: Vec<SlowAnswer>,
    writes_sent: Vec<Purpose>,
    /// The target of each request, by its number.
    targets: BTreeMap<u64, RequestTarget>,
}

/// # Nodes, links and time
impl Cluster {
    pub fn new(Plan { seed, shards, policy, tune, slow_after, segment_bytes, sync_time }: Plan) -> Cluster {
        let mut spec = ClusterSpec::default().with_shards(shards);
        spec.tuning.wal_segment_bytes = segment_bytes;
        if let Some(us) = sync_time.map(|time| time.as_micros() as u64) {
            (spec.tuning.sync_us_least, spec.tuning.sync_us_most) = (us, us);
        }
        let sim =
            cluster::Cluster::start_probed(seed, spec, Setup { hash_seed: 7, policy, slow_after, tune });
        let (ring, draw) = (Arc::clone(sim.topology().ring()), Stream::new(seed));
        let (answers, served, slow, writes_sent, targets) = Default::default();
        Cluster { sim, ring, draw, answers, patience_ms: 2_000, served, slow, writes_sent, targets }
    }

    pub fn start(&mut self, node: usize) {
        self.sim.restart(node + 1);
    }

    pub fn start_all(&mut self) {
        (0..4).for_each(|node| _ = (!self.is_up(node)).then(|| self.start(node)));
    }

    pub fn kill(&mut self, node: usize) {
        self.sim.kill(node + 1);
    }

    pub fn pause(&mut self, node: usize) {
        self.sim.pause(node + 1);
    }

    pub fn resume(&mut self, node: usize) {
        self.sim.resume(node + 1);
    }

    pub fn stall_log(&mut self, node: usize) {
        self.sim.hold_log(node + 1);
    }

    pub fn unstall_log(&mut self, node: usize) {
        self.sim.release_log(node + 1);
    }

    pub fn set_clock(&mut self, node: usize, ahead_ms: u64) {
        self.sim.set_clock(node + 1, ClockError::Step { ms: ahead_ms.try_into().unwrap() });
    }

    pub fn cut_both(&mut self, a: usize, b: usize) {
        self.sim.partition(&[a + 1], &[b + 1]);
    }

    /// Lets all shards of a node handle an event now.
    pub fn feed(&mut self, node: usize, event: impl Fn() -> Event) {
        self.sim.feed(node + 1, event);
        self.run(Duration::from_nanos(1));
    }

    /// Changes a setting that a server makes, in all shards of all nodes.
    pub fn configure(&mut self, set: impl Fn(&mut Shard)) {
        (1..=4).for_each(|k| self.sim.running_shards_mut(k).iter_mut().for_each(&set));
    }

    pub fn run(&mut self, time: Duration) {
        self.sim.run_for(time);
        self.collect();
    }

    /// Runs until `done`, at most `bound` of virtual time.
    pub fn run_until(&mut self, bound: Duration, mut done: impl FnMut(&Cluster) -> bool) {
        let until = self.now(0).mono + bound;
        while !done(self) {
            assert!(self.now(0).mono < until, "it has not come about within {bound:?}");
            self.run(20 * MS);
        }
    }

    fn collect(&mut self) {
        assert_eq!(self.sim.violations(), [""; 0]);
        for it in self.sim.take_responses() {
            let asked = Asked(it.session as usize, it.number);
            it.response
                .into_iter()
                .for_each(|response| self.answers.entry(asked).or_default().push(response));
        }
        let output = self.sim.take_output();
        for slow in &output.slow {
            assert_eq!((slow.keyspace, &slow.target), (keyspace(), &self.targets[&slow.origin.number]));
        }
        self.slow.extend(output.slow);
        self.served.extend(output.spans.into_iter().map(|(k, span)| (k - 1, span)));
        self.writes_sent.extend(output.writes_sent);
    }
}

/// # What the nodes hold
impl Cluster {
    pub fn now(&self, node: usize) -> Now {
        self.sim.now_at(node + 1)
    }

    pub fn is_up(&self, node: usize) -> bool {
        self.sim.is_up(node + 1)
    }

    pub fn shards(&self, node: usize) -> std::slice::Iter<'_, Shard> {
        self.sim.running_shards(node + 1).iter()
    }

    /// A counter of all shards of a node.
    pub fn counter(&self, node: usize, name: &str) -> u64 {
        self.sim.counters(node + 1)[name]
    }

    pub fn all_counters(&self, name: &str) -> u64 {
        (0..4).filter(|&node| self.is_up(node)).map(|node| self.counter(node, name)).sum()
    }

    /// Whether `peer` is alive for all shards of `observer`.
    pub fn sees_alive(&self, observer: usize, peer: usize) -> bool {
        let mut views = self.shards(observer).map(|shard| shard.status(self.now(observer)).peers);
        views.all(|peers| peers.iter().any(|view| view.node == id(peer) && view.alive))
    }

    pub fn hints_for(&self, holder: usize, target: usize) -> u64 {
        self.sim.durable_hints(holder + 1).get(&id(target)).copied().unwrap_or(0)
    }

    /// The writes that nodes have sent to each other for one of these purposes.
    pub fn writes_sent(&self, purposes: &[Purpose]) -> u64 {
        self.writes_sent.iter().filter(|purpose| purposes.contains(purpose)).count() as u64
    }

    pub fn replicas(&self, key: &str) -> Vec<usize> {
        self.sim.replicas_of(key.as_bytes()).iter().map(|k| k - 1).collect()
    }

    /// A node that holds no copy of `key`.
    pub fn outsider(&self, key: &str) -> usize {
        (0..4).find(|node| !self.replicas(key).contains(node)).expect("there are fewer replicas than nodes")
    }

    fn shard_of(&self, node: usize, partition: PartitionId) -> &Shard {
        &self.shards(node).as_slice()[partition.shard(self.shards(node).len())]
    }

    pub fn copy(&self, node: usize, key: &str) -> Option<Record> {
        let token = self.ring.token(key.as_bytes());
        let read = self.shard_of(node, token.partition()).store().read(keyspace(), token, key.as_bytes());
        read.ready().expect("memory answers at once")
    }

    pub fn copies(&self, key: &str) -> Vec<Option<String>> {
        self.replicas(key).iter().map(|&node| self.copy(node, key).map(|record| text(&record))).collect()
    }

    /// Records of all nodes, tombstones and expired ones included.
    pub fn records(&self) -> u64 {
        let stats = (0..4).flat_map(|node| self.shards(node)).flat_map(|shard| shard.store().stats());
        stats.map(|(_, totals)| totals.keys + totals.tombstones).sum()
    }

    /// Partitions of which the replicas' buckets differ.
    pub fn differing(&self) -> Vec<PartitionId> {
        let differs = |&partition: &PartitionId| {
            let replicas =
                self.sim.topology().replicas(quorate_types::BucketId { keyspace: keyspace(), partition });
            let mut digests = (0..4).filter(|node| replicas.contains(&id(*node))).map(|node| {
                let store = self.shard_of(node, partition).store();
                assert_eq!(
                    store.digest(keyspace(), partition),
                    store.recomputed_digest(keyspace(), partition)
                );
                store.digest(keyspace(), partition)
            });
            let first = digests.next();
            digests.any(|digest| Some(digest) != first)
        };
        PartitionId::all().filter(differs).collect()
    }
}

/// # Requests
impl Cluster {
    /// Sends a request to a node; see [`Cluster::answer`].
    pub fn ask(&mut self, node: usize, body: RequestBody) -> Asked {
        let asked = Asked(node, self.sim.request(body.clone()).number);
        self.ask_again(asked, body);
        asked
    }

    /// Sends a request with a number that was used before.
    pub fn ask_again(&mut self, asked: Asked, body: RequestBody) {
        self.send(asked, body, None);
    }

    /// [`Cluster::ask`], of a client that names a trace.
    pub fn ask_traced(&mut self, node: usize, body: RequestBody, trace: Trace) -> Asked {
        let asked = Asked(node, self.sim.request(body.clone()).number);
        self.send(asked, body, Some(trace));
        asked
    }

    fn send(&mut self, Asked(node, number): Asked, body: RequestBody, trace: Option<Trace>) {
        let target = match (&body, body.target()) {
            (RequestBody::Page { partition, start, .. }, _) => {
                RequestTarget::Page { partition: *partition, start: start.clone() }
            }
            (_, quorate_wire::Target::Key(_, key)) => RequestTarget::Key(key.to_vec().into()),
            (RequestBody::Program { .. }, _) => RequestTarget::Keyspace,
            _ => RequestTarget::Truncation,
        };
        self.targets.insert(number, target);
        let request = Request { number, time_left_ms: self.patience_ms, want_receipt: true, body };
        self.sim.send_traced(node as u64, node + 1, request, trace);
    }

    /// Runs until the request is answered; it must be, once.
    pub fn answer(&mut self, asked: Asked) -> Response {
        let until = self.now(0).mono + 10 * SECOND;
        while !self.answers.contains_key(&asked) {
            assert!(self.now(0).mono < until, "{asked:?} was never answered");
            self.sim.step();
            self.collect();
        }
        let [answer] = &self.answers[&asked][..] else { panic!("{asked:?} was answered more than once") };
        answer.clone()
    }

    pub fn write_answer(&mut self, asked: Asked) -> WriteOutcome {
        match self.answer(asked).body {
            ResponseBody::Write(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    /// Sends a request, and waits for its answer.
    pub fn call(&mut self, node: usize, body: RequestBody) -> ResponseBody {
        let asked = self.ask(node, body);
        self.answer(asked).body
    }

    /// [`Cluster::call`] for a write.
    pub fn write(&mut self, node: usize, body: RequestBody) -> WriteOutcome {
        let asked = self.ask(node, body);
        self.write_answer(asked)
    }

    /// Sends a request that is admitted and then fails, and waits for its answer.
    pub fn failure(&mut self, node: usize, body: RequestBody) -> Failure {
        match self.call(node, body) {
            ResponseBody::Failed(step, failure) if step != FailedIn::Admission => failure,
            other => panic!("{other:?}"),
        }
    }

    pub fn start_put(&mut self, node: usize, key: &str, value: &str, level: Level) -> Asked {
        self.ask(node, put_body(key, value, level, None))
    }

    pub fn put(&mut self, node: usize, key: &str, value: &str, level: Level) -> WriteOutcome {
        self.write(node, put_body(key, value, level, None))
    }

    pub fn delete(&mut self, node: usize, key: &str, level: Level) -> WriteOutcome {
        let (keyspace, key, level) = (keyspace(), key.to_owned().into(), Some(level));
        self.write(node, RequestBody::Delete { keyspace, key, level, version: None })
    }

    pub fn truncate(&mut self, node: usize, level: Level) -> WriteOutcome {
        self.write(node, truncate_body(level))
    }

    pub fn get(&mut self, node: usize, key: &str, level: Level) -> ReadOutcome {
        match self.call(node, get_body(key, level)) {
            ResponseBody::Read(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    /// The value that a get finds.
    pub fn value(&mut self, node: usize, key: &str, level: Level) -> String {
        match self.get(node, key, level) {
            ReadOutcome::Found { record } => text(&record),
            other => panic!("{key}: {other:?}"),
        }
    }

    /// The keys that pages of all partitions show.
    pub fn scan(&mut self, node: usize, level: Level) -> Vec<String> {
        let pages =
            PartitionId::all().map(|at| match self.call(node, page_body(at, PageStart::First, level)) {
                ResponseBody::Page(PageOutcome::Page { entries, .. }) => entries,
                other => panic!("{other:?}"),
            });
        let mut keys: Vec<_> =
            pages.flatten().map(|(key, _)| String::from_utf8_lossy(&key).into_owned()).collect();
        keys.sort();
        keys
    }
}

pub fn put_body(key: &str, value: &str, level: Level, version: Option<Version>) -> RequestBody {
    let (key, value, level) = (key.to_owned().into(), value.to_owned().into(), Some(level));
    RequestBody::Put { keyspace: keyspace(), key, value, level, expiry: ExpiryRequest::Never, version }
}

pub fn expiring_put_body(key: &str, value: &str, level: Level, expiry: ExpiryRequest) -> RequestBody {
    let (key, value, level) = (key.to_owned().into(), value.to_owned().into(), Some(level));
    RequestBody::Put { keyspace: keyspace(), key, value, level, expiry, version: None }
}

pub fn keep_body(key: &str, value: &str) -> RequestBody {
    expiring_put_body(key, value, Level::Quorum, ExpiryRequest::Keep)
}

pub fn expire_body(key: &str, expiry: ExpiryRequest) -> RequestBody {
    let (key, level) = (key.to_owned().into(), Some(Level::Quorum));
    RequestBody::Expire { keyspace: keyspace(), key, expiry, read: level, write: level, version: None }
}

pub fn get_body(key: &str, level: Level) -> RequestBody {
    RequestBody::Get { keyspace: keyspace(), key: key.to_owned().into(), level: Some(level) }
}

pub fn page_body(partition: PartitionId, start: PageStart, level: Level) -> RequestBody {
    RequestBody::Page { keyspace: keyspace(), partition, start, limit: 1_000, level: Some(level) }
}

pub fn explain_body(key: &str) -> RequestBody {
    RequestBody::Explain { keyspace: keyspace(), key: key.to_owned().into() }
}

pub fn truncate_body(level: Level) -> RequestBody {
    RequestBody::Truncate { keyspace: keyspace(), level: Some(level), version: None, force: false }
}

/// Links that delay each frame by a time within `delay_us` and reorder it, and that lose and double some.
pub fn faults(delay_us: std::ops::Range<u64>, loss_percent: u32, double_percent: u32) -> LinkFaults {
    LinkFaults {
        delay: Delay::Fixed(Duration::from_micros(delay_us.start)),
        reordering: Probability::ALWAYS,
        reorder_by: Duration::from_micros(delay_us.end - delay_us.start),
        loss: Probability::percent(loss_percent),
        duplication: Probability::percent(double_percent),
    }
}

pub fn text(record: &Record) -> String {
    record.value.as_ref().map_or("(deleted)".to_owned(), |value| String::from_utf8_lossy(value).into_owned())
}

pub fn version_of(outcome: &WriteOutcome) -> Version {
    match outcome {
        WriteOutcome::Written { version, .. }
        | WriteOutcome::Indeterminate { version: Some(version), .. } => *version,
        other @ WriteOutcome::Indeterminate { .. } => panic!("{other:?}"),
    }
}

pub fn is_written(outcome: &WriteOutcome) -> bool {
    matches!(outcome, WriteOutcome::Written { .. })
}
