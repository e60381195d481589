//! What the clients of a cluster see while one node is slow, or all disks are.
//!
//! Each seed draws the shards, the order of events, and the phase of the fault.

use std::time::Duration;

use quorate_commands::instruction;
use quorate_resp::{Observation, Ranking};
use quorate_serial::journal_key;
use quorate_sim::cluster::{Cluster, ClusterSpec, KeyspaceKind, KeyspaceSpec, node_id};
use quorate_transport::memory::{Delay, LinkFaults};
use quorate_types::{Level, Mono, NodeId, ReadOutcome};
use quorate_wire::{Admin, AdminReply, Change, KeyspaceEdit, Program, Reply, RequestBody, ResponseBody};

const SECOND: Duration = Duration::from_secs(1);
const SYNC: Duration = Duration::from_millis(400);
/// What a request at a healthy node may take.
const FAST: Duration = Duration::from_millis(100);
/// The clients of a stopped process go on in steps of this length.
const STEP: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Slow {
    Disk,
    Links,
    /// It is stopped for nine tenths of the time.
    Processor,
}

/// One client at each of some nodes, which pushes a job soon after the last one was taken.
struct Queue {
    cluster: Cluster,
    /// The first is the runner at the start.
    nodes: [usize; 3],
    /// For each client: its node, and the number and time of its open request.
    clients: Vec<(usize, Option<(u64, Mono)>)>,
    starved: Option<usize>,
    /// The lengths that the pushes have returned.
    lengths: Vec<i64>,
    /// Each runner that the last client's node has chosen after another.
    runners: Vec<NodeId>,
    sentinels: Sentinels,
}

/// The ranking of each node, which takes the verdicts of the simulated nodes. Its reports arrive at once.
struct Sentinels {
    rankings: [(usize, Ranking); 3],
    next_check: Mono,
    /// Each node that the last ranking has named after another.
    named: Vec<NodeId>,
}

impl Sentinels {
    /// The nodes become ready in this order.
    fn new(nodes: [usize; 3]) -> Sentinels {
        let rankings = nodes.map(|k| (k, Ranking::new(node_id(k))));
        Sentinels { rankings, next_check: Mono(0), named: Vec::new() }
    }

    fn check(&mut self, cluster: &Cluster) {
        let now = cluster.now();
        if now.mono < self.next_check {
            return;
        }
        self.next_check = now.mono + Ranking::CHECK_EVERY;
        let nodes = self.rankings.each_ref().map(|(k, _)| node_id(*k));
        for (place, own) in nodes.into_iter().enumerate() {
            let (k, ranking) = &mut self.rankings[place];
            let started = if self.named.is_empty() { &nodes[..place] } else { &nodes };
            let peers: &Vec<_> = &started.iter().copied().filter(|peer| *peer != own).collect();
            let slow = cluster.slow_nodes(*k).concat().first().copied();
            ranking.check(Observation { now, is_ready: true, peers, slow, silent_after: 2 * SECOND });
            let report = ranking.own_report();
            for (_, peer) in self.rankings.iter_mut().filter(|(k, _)| node_id(*k) != own) {
                peer.on_report(now.mono, own, report.clone());
            }
        }
        self.named.extend(self.rankings[2].1.named().filter(|named| self.named.last() != Some(named)));
    }
}

fn seeds() -> impl Iterator<Item = u64> {
    all_tests::seeds!(1..2)
}

fn start(seed: u64, keyspace: &str, kind: KeyspaceKind) -> Cluster {
    let keyspaces = vec![KeyspaceSpec { name: keyspace.to_owned(), kind, ..KeyspaceSpec::default() }];
    let spec = ClusterSpec { nodes: 3, shards: 1 + seed as usize % 2, keyspaces, ..ClusterSpec::default() };
    let mut cluster = Cluster::start(seed, spec);
    cluster.run_for(2 * SECOND + Duration::from_millis(seed * 137 % 1_000));
    cluster
}

fn delay(time: Duration) -> LinkFaults {
    LinkFaults { delay: Delay::Fixed(time), ..LinkFaults::default() }
}

impl Queue {
    /// `clients` are places among the replicas of the journal.
    fn new(seed: u64, clients: &[usize]) -> Queue {
        let cluster = start(seed, "serial-64", KeyspaceKind::Serial { page_bytes: Some(64) });
        let nodes: [usize; 3] = cluster.replicas_of(&journal_key(cluster.keyspace())).try_into().unwrap();
        let clients = clients.iter().map(|place| (nodes[*place], None)).collect();
        let sentinels = Sentinels::new(nodes);
        Queue { cluster, nodes, clients, starved: None, lengths: Vec::new(), runners: Vec::new(), sentinels }
    }

    fn begin(&mut self, slow: Slow, k: usize) {
        match slow {
            Slow::Disk => self.cluster.slow_disk(k, SYNC),
            Slow::Links => {
                for other in self.nodes.into_iter().filter(|other| *other != k) {
                    self.cluster.set_link(k, other, delay(Duration::from_millis(75)));
                    self.cluster.set_link(other, k, delay(Duration::from_millis(75)));
                }
            }
            Slow::Processor => self.starved = Some(k),
        }
    }

    fn end(&mut self, k: usize) {
        self.starved = None;
        self.cluster.resume(k);
        self.cluster.slow_disk(k, Duration::ZERO);
        self.cluster.set_all_links(LinkFaults::default());
    }

    /// Returns how long each push has taken, the longest last.
    fn run(&mut self, seconds: u32) -> Vec<Duration> {
        let (end, mut times) = (self.cluster.now().mono + seconds * SECOND, Vec::new());
        while self.cluster.now().mono < end {
            let now_ms = self.cluster.now().mono.0 / 1_000_000;
            match self.starved {
                Some(k) if now_ms % 510 < 460 => self.cluster.pause(k),
                Some(k) => self.cluster.resume(k),
                None => {}
            }
            if now_ms % 100 < 10 {
                self.push();
            }
            self.cluster.run_for(STEP);
            self.take_answers(&mut times);
            self.sentinels.check(&self.cluster);
        }
        assert_eq!(self.cluster.violations(), [""; 0]);
        times.sort_unstable();
        times
    }

    fn push(&mut self) {
        let keyspace = self.cluster.keyspace();
        for (k, open) in self.clients.iter_mut().filter(|(_, open)| open.is_none()) {
            let instructions = vec![instruction("RPUSH jobs a".split(' '))];
            let program = Box::new(Program { instructions, may_write: true, ..Program::default() });
            let request = self.cluster.request(RequestBody::Program {
                keyspace,
                key: Some(journal_key(keyspace)),
                program,
            });
            *open = Some((request.number, self.cluster.now().mono));
            self.cluster.send(*k, request);
        }
        let runner = self.cluster.runner_at(self.clients.last().unwrap().0);
        self.runners.extend(runner.filter(|runner| self.runners.last() != Some(runner)));
    }

    fn take_answers(&mut self, times: &mut Vec<Duration>) {
        for answer in self.cluster.take_responses() {
            let open = self.clients.iter_mut().find_map(|(_, open)| open.take_if(|it| it.0 == answer.number));
            times.push(answer.at.since(open.unwrap().1));
            let body = answer.response.unwrap().body;
            let ResponseBody::Executed(executed) = &body else { panic!("{body:?}") };
            let [Reply::Integer(length)] = executed.replies() else { panic!("{body:?}") };
            assert!(!self.lengths.contains(length), "two pushes have made the length {length}");
            self.lengths.push(*length);
        }
    }

    /// The verdict, which must be the same in all shards of the nodes in these places.
    fn verdict(&self, places: &[usize]) -> Vec<NodeId> {
        let mut verdicts: Vec<_> =
            places.iter().flat_map(|place| self.cluster.slow_nodes(self.nodes[*place])).collect();
        verdicts.dedup();
        assert_eq!(verdicts.len(), 1, "{verdicts:?}");
        verdicts.remove(0)
    }
}

fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    sorted[(sorted.len() - 1) * percent / 100]
}

/// Whether a push takes at most five syncs, if all disks are slow, or one beside a dead node.
fn has_progress_on_slow_disks(seed: u64, live: usize) -> bool {
    let (mut queue, has_dead_node) = (Queue::new(seed, &[0, 1, 2][..live]), live < 3);
    if has_dead_node {
        queue.cluster.kill(queue.nodes[2]);
    }
    queue.run(3);
    for k in queue.nodes.into_iter().skip(usize::from(has_dead_node)) {
        queue.begin(Slow::Disk, k);
    }
    let times = queue.run(25);
    assert!(has_dead_node || queue.verdict(&[0, 1, 2]).is_empty(), "slowness that all share marks no node");
    assert_eq!(queue.runners.len(), 1);
    assert!(has_dead_node || queue.sentinels.named.len() == 1, "{:?}", queue.sentinels.named);
    times.len() >= 12 * queue.clients.len() && percentile(&times, 50) <= 5 * SYNC
}

/// Whether the clients of the healthy nodes are fast within 12 s, after one change of the runner and of the named node.
fn leaves_slow_runner(seed: u64, slow: Slow) -> bool {
    let mut queue = Queue::new(seed, &[1, 2]);
    queue.run(1);
    queue.begin(slow, queue.nodes[0]);
    queue.run(10);
    let times = queue.run(4);
    assert_eq!(queue.verdict(&[0, 1, 2]), [node_id(queue.nodes[0])], "{slow:?} with seed {seed}");
    let expected = [0, 1].map(|place| node_id(queue.nodes[place]));
    percentile(&times, 90) < FAST && queue.runners == expected && queue.sentinels.named == expected
}

/// The changes of the runner from a fault that comes and goes, and from its end.
fn changes_by_flapping(seed: u64) -> usize {
    let mut queue = Queue::new(seed, &[2]);
    for _ in 0..3 {
        queue.begin(Slow::Links, queue.nodes[0]);
        queue.run(6);
        queue.end(queue.nodes[0]);
        queue.run(4);
    }
    for _ in 0..60 {
        queue.cluster.run_for(Ranking::CHECK_EVERY);
        queue.sentinels.check(&queue.cluster);
    }
    queue.run(1);
    assert_eq!(queue.verdict(&[0, 1, 2]), []);
    assert_eq!(queue.sentinels.named.len(), 2, "the clients of Sentinel move once, and not back");
    queue.runners.len() - 1
}

/// How often the node changes that `busy` names, if that node is always short of processor time.
fn changes_by_load(seed: u64, busy: fn(&Queue) -> &[NodeId]) -> usize {
    let mut queue = Queue::new(seed, &[2]);
    queue.run(1);
    let mut loaded = queue.nodes[0];
    for _ in 0..70 {
        queue.end(loaded);
        loaded = queue.nodes.into_iter().find(|k| Some(&node_id(*k)) == busy(&queue).last()).unwrap();
        queue.begin(Slow::Processor, loaded);
        queue.run(1);
    }
    let changes = busy(&queue).len() - 1;
    let overloaded = |queue: &Queue| queue.nodes.map(|k| queue.cluster.overloaded_nodes(k));
    assert_eq!(overloaded(&queue), [[node_id(loaded)]; 3], "after {:?}", busy(&queue));
    queue.end(loaded);
    queue.run(40);
    assert_eq!(overloaded(&queue), [[]; 3], "the warning ends after the load");
    assert_eq!(busy(&queue).len() - 1, changes, "the end of the load moves nothing");
    queue.begin(Slow::Links, loaded);
    queue.run(10);
    assert_eq!(queue.verdict(&[0, 1, 2]), [node_id(loaded)], "a slow node is found again");
    changes
}

/// The verdict if only the link between two nodes is slow, for which neither is to blame.
fn verdict_on_one_link(seed: u64) -> Vec<Vec<NodeId>> {
    let mut cluster = start(seed, "default", KeyspaceKind::Ordinary);
    cluster.set_link(1, 2, delay(Duration::from_millis(150)));
    cluster.run_for(12 * SECOND);
    cluster.slow_nodes(3).into_iter().filter(|slow| !slow.is_empty()).collect()
}

/// Whether an idle cluster with slow disks creates a keyspace at the first request, within six saves of its topology.
fn changes_topology_on_slow_disks(seed: u64) -> bool {
    // A real save needs two syncs, and may follow one of the log.
    let (mut cluster, save) = (start(seed, "default", KeyspaceKind::Ordinary), 3 * SYNC);
    (1..=3).for_each(|k| cluster.slow_disk(k, save));
    let create = Change::CreateKeyspace { name: "new".to_owned(), edit: KeyspaceEdit::default() };
    let request = cluster.request(RequestBody::Admin(Box::new(Admin::apply(1, create))));
    cluster.send(1, request);
    cluster.run_for(6 * save);
    let answer = cluster.take_responses().pop().map(|answer| answer.response.unwrap().body);
    matches!(answer, Some(ResponseBody::Admin(reply)) if matches!(*reply, AdminReply::Applied(_)))
}

/// Returns the number of the request.
fn send_read(cluster: &mut Cluster, k: usize, key: String) -> u64 {
    let (keyspace, level) = (cluster.keyspace(), Some(Level::Quorum));
    let request = cluster.request(RequestBody::Get { keyspace, key: key.into(), level });
    let number = request.number;
    cluster.send(k, request);
    number
}

/// The longest read of a new value at a healthy node, while one disk is slow.
fn longest_read_of_new_value(seed: u64) -> Duration {
    let mut cluster = start(seed, "default", KeyspaceKind::Ordinary);
    cluster.slow_disk(3, SYNC);
    // So the node with the slow disk answers reads fastest, and is asked first.
    cluster.set_link(1, 2, delay(Duration::from_millis(1)));
    assert!(cluster.put(1, "other", "v", Level::Quorum).is_written());
    cluster.run_for(SECOND);
    let read = |number: usize| {
        let (k, key) = (1 + number % 2, format!("k{number}"));
        assert!(cluster.put(k, &key, "v", Level::Quorum).is_written());
        let (began, read) = (cluster.now().mono, send_read(&mut cluster, k, key));
        loop {
            // These keep the slow replica from being silent.
            send_read(&mut cluster, k, "other".to_owned());
            cluster.run_for(STEP);
            if let Some(answer) = cluster.take_responses().into_iter().find(|answer| answer.number == read) {
                let body = answer.response.unwrap().body;
                assert!(matches!(body, ResponseBody::Read(ReadOutcome::Found { .. })), "{body:?}");
                return answer.at.since(began);
            }
        }
    };
    (0..300).map(read).max().unwrap()
}

#[all_tests::only("long")]
#[test]
fn a_push_takes_at_most_five_syncs_if_every_majority_has_a_slow_disk() {
    for (seed, live) in seeds().flat_map(|seed| [(seed, 3), (seed, 2)]) {
        assert!(has_progress_on_slow_disks(seed, live), "seed {seed} with {live} live nodes");
    }
}

#[all_tests::only("long")]
#[test]
fn the_healthy_nodes_leave_a_slow_runner_within_twelve_seconds() {
    for (seed, slow) in
        seeds().flat_map(|seed| [Slow::Disk, Slow::Links, Slow::Processor].map(|it| (seed, it)))
    {
        assert!(leaves_slow_runner(seed, slow), "{slow:?} with seed {seed}");
    }
}

#[all_tests::only("long")]
#[test]
fn a_fault_that_comes_and_goes_moves_the_runner_once_and_its_end_moves_it_back() {
    seeds().for_each(|seed| assert_eq!(changes_by_flapping(seed), 2, "seed {seed}"));
}

#[all_tests::only("long")]
#[test]
fn a_slowness_that_follows_the_clients_moves_them_to_each_node_at_most_once() {
    for seed in seeds() {
        assert_eq!(changes_by_load(seed, |queue| &queue.sentinels.named), 3, "seed {seed}");
        assert_eq!(changes_by_load(seed, |queue| &queue.runners), 2, "seed {seed}");
    }
}

#[all_tests::only("long")]
#[test]
fn a_node_that_becomes_slow_just_when_another_recovers_is_avoided_within_twelve_seconds() {
    for (seed, [first, second]) in seeds().flat_map(|seed| [(seed, [0, 1]), (seed, [1, 0])]) {
        let mut queue = Queue::new(seed, &[2]);
        for k in [queue.nodes[first], queue.nodes[second]] {
            queue.begin(Slow::Links, k);
            queue.run(12);
            assert_eq!(queue.verdict(&[0, 1, 2]), [node_id(k)], "seed {seed}");
            assert_eq!(queue.cluster.overloaded_nodes(k), [], "seed {seed}");
            queue.end(k);
        }
    }
}

#[test]
fn the_topology_changes_although_all_disks_are_slow() {
    seeds().for_each(|seed| assert!(changes_topology_on_slow_disks(seed), "seed {seed}"));
}

#[test]
fn one_slow_link_marks_neither_of_its_nodes() {
    seeds().for_each(|seed| assert_eq!(verdict_on_one_link(seed), [[]; 0], "seed {seed}"));
}

#[test]
fn no_read_of_a_new_value_waits_for_one_slow_disk() {
    for seed in seeds() {
        let longest = longest_read_of_new_value(seed);
        assert!(longest < FAST, "{longest:?} with seed {seed}");
    }
}

#[cfg(feature = "mutants")]
#[test]
fn each_planted_bug_is_found() {
    use quorate_types::mutants::slow::{Mutant, with};
    for &bug in Mutant::ALL {
        let is_right = || match bug {
            Mutant::WaitsIgnoreDisks => has_progress_on_slow_disks(1, 3),
            Mutant::RepairAwaitsSlowDisk => longest_read_of_new_value(1) < FAST,
            Mutant::SlowRunnerStays => leaves_slow_runner(1, Slow::Links),
            Mutant::BallotsIgnoreDisks => changes_topology_on_slow_disks(1),
            Mutant::VerdictFlaps => changes_by_flapping(1) == 2,
            Mutant::LoadPassedRound => changes_by_load(1, |queue| &queue.runners) == 2,
            _ => verdict_on_one_link(1).is_empty(),
        };
        // A push that fails shows the bug too.
        assert!(!with(Some(bug), || std::panic::catch_unwind(is_right).unwrap_or(false)), "{bug:?}");
    }
}
