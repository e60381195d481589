//! Nodes with instant messages and disks: what they agree on, and which partitions are read.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_coordinator::{CoordinatorConfig, KeyspacePolicy};
use quorate_node::{
    ActiveTopology, AgreementStart, Event, LinkId, Shard, ShardConfig, Topology, TopologyState,
};
use quorate_ring::{Member, Ring};
use quorate_sim::manual::{Driver, Node, empty_store, link, other_end};
use quorate_store::LogEnds;
use quorate_types::{DiskId, Generation, KeyspaceId, NodeId, Refusal, Timestamp};
use quorate_wire::{FullIf, PROTOCOL_MAX, PeerMessage, ReadResult};

use super::harness::MS;

const KEYSPACE: KeyspaceId = KeyspaceId(1);
const KEY: &[u8] = b"k";

/// All nodes are numbered from 1; links are between all that run.
struct World {
    ring: Arc<Ring>,
    driver: Driver,
    /// The id of the last empty disk of each node, and what its file `topology` holds.
    disks: BTreeMap<u32, (DiskId, Vec<u8>)>,
    /// Answers to the world's own reads, by their ids.
    answers: BTreeMap<u64, ReadResult>,
    /// Whether messages between nodes wait.
    is_silent: bool,
    waiting: Vec<(NodeId, LinkId, PeerMessage)>,
}

impl World {
    fn stopped(count: u32) -> World {
        let members: Vec<Member> = (1..=count).map(|node| Member::new(NodeId(node), 1.0, None)).collect();
        let ring = Arc::new(Ring::build(7, &members, &[(KEYSPACE, 3.min(count as usize))]).unwrap());
        let (driver, disks, answers, waiting) = Default::default();
        World { ring, driver, disks, answers, is_silent: false, waiting }
    }

    fn new(count: u32) -> World {
        let mut world = World::stopped(count);
        (1..=count).for_each(|node| world.start_empty(node));
        world.run();
        world
    }

    fn listed(&self) -> Arc<Topology> {
        let policy = KeyspacePolicy { n: self.ring.n(KEYSPACE).unwrap(), ..KeyspacePolicy::default() };
        Arc::new(Topology::unnamed(Arc::clone(&self.ring), &[(KEYSPACE, policy)].into()))
    }

    fn start_empty(&mut self, node: u32) {
        let disk = DiskId(u128::from(self.driver.generation) + 1);
        self.disks
            .insert(node, (disk, AgreementStart::first(NodeId(node), disk, &self.listed(), &[]).in_empty));
        self.start(node, 0);
    }

    fn start(&mut self, node: u32, log_end: u64) {
        self.driver.generation += 1;
        let (id, generation) = (NodeId(node), self.driver.generation);
        let config = ShardConfig::new(CoordinatorConfig::new(id), Generation(generation), 0, 1);
        let (store, spare) = (empty_store(&self.ring, &config), DiskId(1_000 + u128::from(generation)));
        let start =
            AgreementStart::new(&self.disks[&node].1, LogEnds::at(log_end), spare, Some(&self.listed()), &[])
                .unwrap();
        let peers = self.driver.running();
        self.driver.start(id, Shard::with_agreement(config, &start, store, Timestamp(0)));
        for peer in peers {
            self.driver.connect(id, peer, PROTOCOL_MAX);
            self.driver.connect(peer, id, PROTOCOL_MAX);
        }
    }

    fn stop(&mut self, node: u32) {
        self.driver.stop(NodeId(node));
    }

    fn node(&mut self, node: u32) -> &mut Node {
        self.driver.node(NodeId(node))
    }

    /// Runs ticks of a node until its timer is not due.
    fn tick(&mut self, node: NodeId) {
        for _ in 0..10 {
            let out = std::mem::take(self.driver.tick(node));
            assert_eq!(out.topologies_refused, []);
            if let Some(TopologyState { number, payload }) = out.topology {
                self.disks.get_mut(&node.0).unwrap().1 = payload;
                self.driver.feed(node, Event::TopologySaved { number });
            }
            if let Some(through) = out.log.last_sequence() {
                self.driver.feed(node, Event::Logged { through });
            }
            for (link, message) in out.sends {
                match message {
                    // Pulls are not answered: an incomplete node stays incomplete.
                    PeerMessage::Compare(_)
                    | PeerMessage::CompareSum(_)
                    | PeerMessage::Outline(_)
                    | PeerMessage::ReadPage { .. } => {}
                    PeerMessage::ReadReply { id, result } => _ = self.answers.insert(id, result),
                    message => self.waiting.push((other_end(link, node), link, message)),
                }
            }
            if self.driver.nodes[&node].shard.next_timer().is_none_or(|at| at > self.driver.now) {
                return;
            }
        }
        panic!("a tick without end");
    }

    /// A second passes.
    fn run(&mut self) {
        for _ in 0..100 {
            self.driver.now = self.driver.now + 10 * MS;
            self.driver.running().into_iter().for_each(|node| self.tick(node));
            let waiting = if self.is_silent { Vec::new() } else { std::mem::take(&mut self.waiting) };
            for (to, link, message) in waiting {
                self.driver.feed(to, Event::Peer { link, message });
            }
        }
    }

    fn active_topology(&self, node: u32) -> &ActiveTopology {
        self.driver.nodes[&NodeId(node)].shard.active_topology()
    }

    fn epochs(&self) -> Vec<u64> {
        self.driver.nodes.values().map(|node| node.shard.active_topology().topology.epoch()).collect()
    }

    /// A peer reads the key from `node`. Returns the answer a little later.
    fn read(&mut self, node: u32, ring_hash: u64) -> Option<ReadResult> {
        let (id, from) = (self.answers.len() as u64 + 1, NodeId(if node == 1 { 2 } else { 1 }));
        let (keyspace, key, full) = (KEYSPACE, KEY.into(), FullIf::Always);
        let message = PeerMessage::Read { id, ring_hash, keyspace, key, full, time_left_ms: 1_000 };
        self.driver.feed(NodeId(node), Event::Peer { link: link(from, NodeId(node)), message });
        self.tick(NodeId(node));
        self.answers.get(&id).cloned()
    }

    /// A replica of the key.
    fn replica(&self) -> u32 {
        self.ring.replicas(self.ring.token(KEY).partition(), 3)[0].0
    }
}

const NOTHING: Option<ReadResult> = Some(ReadResult::Record(None));

#[test]
fn members_that_are_all_linked_found_the_cluster_and_nothing_is_behind() {
    for count in [1, 2, 4] {
        let world = World::new(count);
        assert_eq!(world.epochs(), vec![2; count as usize]);
        for node in 1..=count {
            let ActiveTopology { topology, behind, is_disk_verified, is_disk_registered, .. } =
                world.active_topology(node);
            assert_eq!(topology.member(NodeId(node)).unwrap().disk, Some(world.disks[&node].0));
            assert!(behind.is_empty() && *is_disk_verified && *is_disk_registered, "{node} of {count}");
        }
    }
}

#[test]
fn a_cluster_that_misses_a_member_is_not_founded_before_it_comes() {
    let mut world = World::stopped(4);
    (1..=3).for_each(|node| world.start_empty(node));
    world.run();
    assert_eq!(world.epochs(), [1, 1, 1]);
    world.start_empty(4);
    world.run();
    assert_eq!(world.epochs(), [2, 2, 2, 2]);
    assert!((1..=4).all(|node| world.active_topology(node).behind.is_empty()));
}

#[test]
fn an_emptied_node_of_a_founded_cluster_is_admitted_and_refuses_reads_until_it_has_pulled() {
    let mut world = World::new(4);
    let (node, old_tag) = (world.replica(), world.ring.hash());
    world.stop(node);
    world.start_empty(node);
    world.run();
    assert_eq!(world.epochs(), [3, 3, 3, 3]);
    let topology = Arc::clone(&world.active_topology(node).topology);
    let tag = topology.tag();
    assert_eq!(world.read(node, tag), Some(ReadResult::Refused(Refusal::CatchingUp)));
    assert_eq!(world.read(node, !tag), NOTHING, "every replica is asked");
    let mismatch = Refusal::RingMismatch { theirs: old_tag, ours: tag };
    assert_eq!(world.read(node, old_tag), Some(ReadResult::Refused(mismatch)));
    let partition = world.ring.token(KEY).partition();
    let Node { shard, effects, .. } = world.node(node);
    assert!(shard.incomplete_partitions().any(|incomplete| incomplete == partition));
    let incomplete = shard.incomplete_partitions().count();
    shard.on_pulled(partition, effects);
    world.run();
    assert_eq!(world.node(node).shard.incomplete_partitions().count(), incomplete - 1);
    assert_eq!(world.read(node, tag), NOTHING);
}

#[test]
fn what_a_node_lacks_survives_its_restart() {
    let mut world = World::new(4);
    world.stop(4);
    world.start_empty(4);
    world.run();
    let lacking = world.active_topology(4).behind.len();
    world.stop(4);
    world.start(4, 0);
    world.run();
    assert_eq!((world.epochs(), world.active_topology(4).behind.len()), (vec![3; 4], lacking));
    assert!(lacking > 2_000, "{lacking}");
}

#[test]
fn an_older_copy_of_a_disk_is_found_by_its_log_and_admitted_as_another_disk() {
    let mut world = World::new(4);
    world.node(2).shard.on_log_durable(900);
    world.run();
    world.stop(2);
    let (disk, payload) = world.disks[&2].clone();
    world.start(2, 900);
    world.run();
    assert_eq!(world.epochs(), [2; 4], "its log holds all that was durable");
    world.stop(2);
    world.disks.insert(2, (disk, payload));
    world.start(2, 899);
    world.run();
    assert_eq!(world.epochs(), [3; 4]);
    let ActiveTopology { topology, behind, .. } = world.active_topology(2);
    assert_ne!(topology.member(NodeId(2)).unwrap().disk, Some(disk));
    assert!(!behind.is_empty());
}

#[test]
fn what_peers_knew_of_a_disk_survives_their_own_restart() {
    let mut world = World::new(3);
    world.node(2).shard.on_log_durable(900);
    world.run();
    world.stop(2);
    world.run();
    world.stop(1);
    world.stop(3);
    world.start(1, 0);
    world.start(3, 0);
    world.start(2, 100);
    world.run();
    assert_eq!(world.epochs(), [3; 3]);
    assert!(!world.active_topology(2).behind.is_empty());
}

#[test]
fn a_start_answers_no_read_between_its_first_link_and_the_first_word_of_its_disk() {
    let mut world = World::new(4);
    let node = world.replica();
    let tag = world.ring.hash();
    world.stop(node);
    world.is_silent = true;
    world.start_empty(node);
    assert_eq!(world.read(node, tag), None);
    world.run();
    assert_eq!(world.answers.len(), 0, "held back");
    world.is_silent = false;
    world.run();
    assert_eq!(world.answers[&1], ReadResult::Refused(Refusal::CatchingUp));
}
