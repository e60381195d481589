//! The steps of a sequence, and a simulated cluster that takes them for many keys at once.
//!
//! Each step takes a fixed time, so a key meets the same faults at the same moments whichever other keys there are.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_node::{Event, ShardConfig};
use quorate_sim::cluster::probe::Setup;
use quorate_sim::cluster::{Cluster, ClusterSpec, DiskImage, Storage};
use quorate_transport::memory::{Delay, LinkFaults};
use quorate_types::{ConflictPolicy, KeyspacePolicy, Level};
use quorate_wire::Request;

use super::Sequence;
use super::reference::History;

/// More keys would often share a partition, and with it their purges.
pub const KEYS_MAX: usize = 2_048;
/// A write has ended after so many milliseconds, and each one before is another phase of it.
pub const PHASES: u64 = 4;
/// The most requests of a sequence between two faults.
const REQUESTS_MAX: usize = 8;
const PURGE_DELAY_MS: u64 = 600;
/// A link that was reset or whose node has restarted is up again after this, and hints have been sent on it.
const RECONNECT_MS: u64 = 300;
/// Longer than a request and an open promise last.
const TIMEOUT_MS: u64 = 2_500;
const LINKS: [(usize, usize); 4] = [(1, 2), (1, 3), (2, 1), (3, 1)];

/// A request at `QUORUM`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Get,
    /// It has no context, so it adds a sibling.
    Put,
    Delete,
    /// `EXPIRE`, or a put of a sibling that expires. The time passes during [`Fault::Purge`] or [`Fault::Timeout`].
    Expire,
    /// `INCR`, or a put that replaces the siblings that the client has seen.
    Update,
}

/// A step that concerns all keys. Only the links of n1 are disturbed, because requests go through all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// The messages from and to n1 are held.
    Isolate,
    /// Those to n1 arrive, also later ones.
    DeliverInbound,
    DeliverOutbound,
    /// Those between n1 and this node arrive.
    DeliverWith(usize),
    DeliverAll,
    /// Those that are held are lost, and the lost writes are sent as hints.
    Lose,
    /// A round of anti-entropy among the nodes that reach each other.
    Repair,
    /// Votes are purged, and after a repair also deleted keys, if all replicas agree.
    Purge,
    /// Requests time out and leave hints, and replicas finish open rounds.
    Timeout,
    /// After a power cut.
    Restart(usize),
    /// The node restarts with the disk that it had before the writes of the prepared state, except the first put.
    OldDisk(usize),
}

impl Fault {
    pub const ALL: [Fault; 14] = [
        Fault::Isolate,
        Fault::DeliverInbound,
        Fault::DeliverOutbound,
        Fault::DeliverWith(2),
        Fault::DeliverWith(3),
        Fault::DeliverAll,
        Fault::Lose,
        Fault::Repair,
        Fault::Purge,
        Fault::Timeout,
        Fault::Restart(1),
        Fault::Restart(2),
        Fault::OldDisk(1),
        Fault::OldDisk(2),
    ];
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// A request through a node, which gets as far as it can.
    Ask(Kind, usize),
    /// A request through a node, so many milliseconds before the first fault.
    Begin(Kind, usize, u64),
    Fault(Fault),
}

pub fn faults_of(steps: &[Step]) -> Vec<Fault> {
    steps.iter().filter_map(|step| if let Step::Fault(fault) = step { Some(*fault) } else { None }).collect()
}

pub struct World<'a> {
    cluster: Cluster,
    /// The history of each key, and the steps that it has not taken yet.
    keys: Vec<(History, &'a [Step])>,
    /// The key of each request, and its place in that history.
    requests: Vec<(usize, usize)>,
    held: BTreeSet<(usize, usize)>,
    old_disk: Option<DiskImage>,
}

fn tune(config: &mut ShardConfig) {
    config.repair.interval = Duration::from_hours(24);
    config.repair.settle = Duration::from_millis(5);
    config.repair.purge_delay = Duration::from_millis(PURGE_DELAY_MS);
}

impl World<'_> {
    /// Runs sequences that have the same faults, and returns the first thing that is wrong.
    pub fn run(conflict: ConflictPolicy, sequences: &[Sequence]) -> Option<String> {
        let (faults, cluster) = (faults_of(&sequences[0]), start(conflict));
        let history = |number| History::new(conflict, cluster.keyspace(), format!("key-{number}").into());
        let keys =
            sequences.iter().enumerate().map(|(number, steps)| (history(number), &steps[..])).collect();
        let mut world = World { cluster, keys, requests: Vec::new(), held: BTreeSet::new(), old_disk: None };
        world.send_requests();
        let goes_back = [1, 2].into_iter().find(|k| faults.contains(&Fault::OldDisk(*k)));
        world.old_disk = goes_back.map(|k| world.cluster.disk_image(k));
        // All nodes learn that each log has grown since. docs/operations/failures.md: "Nobody notices the loss of the last 250 ms."
        world.cluster.put(1, "other", "", Level::All);
        world.run_ms(RECONNECT_MS);
        for ms_left in (1..=PHASES).rev() {
            world.send_next(Some(ms_left));
            world.run_ms(1);
        }
        for fault in faults {
            world.inject(fault);
            world.keys.iter_mut().for_each(|(_, steps)| *steps = &steps[1..]);
            world.send_requests();
        }
        world.finish()
    }

    /// Sends the requests of all keys up to the next fault.
    fn send_requests(&mut self) {
        for _ in 0..REQUESTS_MAX {
            self.send_next(None);
            self.run_ms(15);
        }
    }

    fn send_next(&mut self, ms_left: Option<u64>) {
        for (key, (history, steps)) in self.keys.iter_mut().enumerate() {
            let (kind, node) = match steps.first() {
                Some(&Step::Ask(kind, node)) if ms_left.is_none() => (kind, node),
                Some(&Step::Begin(kind, node, ms)) if ms_left == Some(ms) => (kind, node),
                _ => continue,
            };
            *steps = &steps[1..];
            let ((place, body), number) =
                (history.begin(kind, self.cluster.now()), self.requests.len() as u64);
            self.requests.push((key, place));
            let request = Request { number, time_left_ms: 2_000, want_receipt: false, body };
            self.cluster.send_traced(node as u64, node, request, None);
        }
    }

    fn run_ms(&mut self, ms: u64) {
        self.cluster.run_for(Duration::from_millis(ms));
        for answer in self.cluster.take_responses() {
            let (key, place) = self.requests[answer.number as usize];
            self.keys[key].0.end(place, answer.at, answer.response.unwrap().body);
        }
    }

    fn inject(&mut self, fault: Fault) {
        match fault {
            Fault::Isolate => {
                self.held.extend(LINKS);
                for (from, to) in LINKS {
                    self.cluster.clog(from, to);
                }
            }
            Fault::DeliverInbound => self.deliver(|(_, to)| to == 1),
            Fault::DeliverOutbound => self.deliver(|(from, _)| from == 1),
            Fault::DeliverWith(k) => self.deliver(|(from, to)| from == k || to == k),
            Fault::DeliverAll => self.deliver(|_| true),
            Fault::Lose => {
                self.reset_held(&LINKS);
                self.run_ms(RECONNECT_MS);
            }
            Fault::Repair => self.repair(),
            Fault::Purge => {
                self.run_ms(PURGE_DELAY_MS);
                self.repair();
                self.run_ms(PURGE_DELAY_MS);
            }
            Fault::Timeout => self.run_ms(TIMEOUT_MS),
            Fault::Restart(k) | Fault::OldDisk(k) => {
                self.cluster.cut_power(k);
                if fault == Fault::OldDisk(k) {
                    self.cluster.restore_disk(k, self.old_disk.as_ref().unwrap());
                    self.cluster.on_disk_lost(k);
                }
                self.cluster.restart(k);
                self.cluster.check_promises(k);
                self.run_ms(RECONNECT_MS);
            }
        }
    }

    fn deliver(&mut self, is_chosen: impl Fn((usize, usize)) -> bool) {
        self.held
            .extract_if(.., |link| is_chosen(*link))
            .for_each(|(from, to)| self.cluster.unclog(from, to));
        self.run_ms(15);
    }

    /// Resets those of `links` on which requests or their answers are held.
    fn reset_held(&mut self, links: &[(usize, usize)]) {
        for &(from, to) in links {
            if self.held.contains(&(from, to)) || self.held.contains(&(to, from)) {
                self.cluster.reset_link(from, to, 0);
            }
        }
    }

    fn repair(&mut self) {
        // A round waits for each replica to which it has a link, so the others give up theirs to n1.
        self.reset_held(&LINKS[2..]);
        self.run_ms(1);
        for k in 1..=3 {
            self.cluster.running_shards_mut(k)[0].start_repair_now();
            self.cluster.feed(k, || Event::Tick);
        }
        self.run_ms(RECONNECT_MS);
    }

    /// Ends all faults, and judges the invariants of the simulator, the copies and the histories.
    fn finish(mut self) -> Option<String> {
        assert!(self.keys.iter().all(|(_, steps)| steps.is_empty()), "there are too many requests");
        for fault in [Fault::DeliverAll, Fault::Timeout, Fault::Timeout, Fault::Purge] {
            self.inject(fault);
        }
        let cluster = &self.cluster;
        let now = cluster.now();
        cluster.violations().first().cloned().or_else(|| {
            self.keys.iter_mut().find_map(|(history, _)| {
                let copies = [1, 2, 3].map(|k| cluster.copy(k, &history.key));
                if cluster.has_open_promise(0, &history.key) {
                    return Some("a promise stays open".to_owned());
                }
                history.violation(now, &copies)
            })
        })
    }
}

/// n3 is further from n1 than n2 is, so that a message of n1 can have reached only one of them.
fn start(conflict: ConflictPolicy) -> Cluster {
    let policy = KeyspacePolicy { conflict, ..KeyspacePolicy::default() };
    let setup = Setup { hash_seed: 7, policy, slow_after: Duration::from_mins(1), tune };
    let mut cluster = Cluster::start_probed(1, ClusterSpec::default().with_nodes(3), setup);
    let mut storage = Storage::default();
    storage.lazy_start = false;
    cluster.set_storage(storage);
    let delay = |ms| LinkFaults { delay: Delay::Fixed(Duration::from_millis(ms)), ..LinkFaults::default() };
    cluster.set_all_links(delay(1));
    cluster.set_link(1, 3, delay(2));
    cluster
}
