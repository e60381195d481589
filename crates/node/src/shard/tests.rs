//! Nodes with instant messages and disks: what they agree on, and which partitions are read.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_coordinator::{CoordinatorConfig, KeyspacePolicy};
use quorate_membership::Saved;
use quorate_ring::{Member, Ring};
use quorate_store::{Store, StoreConfig};
use quorate_types::{DiskId, Generation, KeyspaceId, NodeId, Refusal, Timestamp};
use quorate_wire::{FullIf, LinkEpoch, PROTOCOL_MAX, PROTOCOL_TOPOLOGY, PeerMessage, ReadResult};

use super::*;
use crate::effects::TopologyState;
use crate::event::{Direction, Event, LinkId, LinkLoss, LinkPeer};

const KEYSPACE: KeyspaceId = KeyspaceId(1);
const KEY: &[u8] = b"k";

struct Node {
    shard: Shard,
    /// What the file `topology` holds.
    payload: Vec<u8>,
    disk: DiskId,
}

/// All nodes are numbered from 1; links are between all that run.
struct World {
    ring: Arc<Ring>,
    nodes: BTreeMap<u32, Node>,
    now: Now,
    protocol: u16,
    disks: u128,
    starts: u64,
    /// Answers to the world's own reads, by their ids.
    answers: BTreeMap<u64, ReadResult>,
    /// Whether messages between nodes wait.
    is_silent: bool,
    waiting: Vec<(u32, LinkId, PeerMessage)>,
}

fn link(from: u32, to: u32) -> LinkId {
    LinkId(u64::from(from * 100 + to))
}

impl World {
    fn new(count: u32, protocol: u16) -> World {
        let members: Vec<Member> = (1..=count).map(|node| Member::new(NodeId(node), 1.0, None)).collect();
        let ring = Arc::new(Ring::build(7, &members, &[(KEYSPACE, 3.min(count as usize))]).unwrap());
        let now = Now { mono: Mono(1), wall_ms: 1_700_000_000_000 };
        let (nodes, answers, waiting) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
        let mut world =
            World { ring, nodes, now, protocol, disks: 0, starts: 0, answers, is_silent: false, waiting };
        (1..=count).for_each(|node| world.start_empty(node));
        world.run();
        world
    }

    fn listed(&self) -> Arc<Topology> {
        let policy = KeyspacePolicy { n: self.ring.n(KEYSPACE).unwrap(), ..KeyspacePolicy::default() };
        Arc::new(Topology::unnamed(Arc::clone(&self.ring), &[(KEYSPACE, policy)].into()))
    }

    fn start_empty(&mut self, node: u32) {
        self.disks += 1;
        let first = AgreementStart::first(NodeId(node), DiskId(self.disks), &self.listed(), &[]);
        self.start(node, first.in_empty, 0);
    }

    fn start(&mut self, node: u32, payload: Vec<u8>, log_end: u64) {
        self.starts += 1;
        let coordinator = CoordinatorConfig::new(NodeId(node));
        let config = ShardConfig::new(coordinator, Generation(self.starts), 0, 1);
        let store = Store::new(StoreConfig { hash_seed: 7, shard: 0, shards: 1 });
        let spare = DiskId(1_000 + u128::from(self.starts));
        let start = AgreementStart::new(&payload, log_end, spare, Some(&self.listed()), &[]).unwrap();
        let disk = Saved::decode(&payload, Some(&self.listed())).unwrap().disk;
        let shard = Shard::with_agreement(config, &start, store, Timestamp(0));
        self.nodes.insert(node, Node { shard, payload, disk });
        for peer in self.nodes.keys().copied().filter(|peer| *peer != node).collect::<Vec<_>>() {
            self.link_up(node, peer);
            self.link_up(peer, node);
        }
    }

    fn stop(&mut self, node: u32) -> Node {
        let gone = self.nodes.remove(&node).expect("it runs");
        for peer in self.nodes.keys().copied().collect::<Vec<_>>() {
            for link in [link(node, peer), link(peer, node)] {
                self.tell(peer, Event::LinkDown { link, why: LinkLoss::Reset });
            }
        }
        gone
    }

    fn link_up(&mut self, from: u32, to: u32) {
        let peer =
            |node| LinkPeer { node: NodeId(node), generation: Generation(self.starts), shard: 0, shards: 1 };
        let (dialler, answerer, protocol) = (peer(from), peer(to), self.protocol);
        let epoch = LinkEpoch { generation: Generation(self.starts), connection: 1 };
        let link = link(from, to);
        let direction = Direction::InboundSpeaking { protocol };
        self.tell(to, Event::LinkUp { link, peer: dialler, direction });
        let direction = Direction::Outbound { epoch, protocol };
        self.tell(from, Event::LinkUp { link, peer: answerer, direction });
    }

    fn tell(&mut self, node: u32, event: Event) {
        let Some(target) = self.nodes.get_mut(&node) else { return };
        let mut out = Effects::new();
        target.shard.on_event(self.now, event, &mut out);
        self.apply_effects(node, out);
    }

    fn apply_effects(&mut self, node: u32, mut out: Effects) {
        if let Some(TopologyState { number, payload }) = out.topology.take() {
            self.nodes.get_mut(&node).unwrap().payload = payload;
            self.tell(node, Event::TopologySaved { number });
        }
        assert_eq!(out.topologies_refused, []);
        for (LinkId(link), message) in std::mem::take(&mut out.sends) {
            let (from, to) = ((link / 100) as u32, (link % 100) as u32);
            // Pulls are not answered: an incomplete node stays incomplete.
            if matches!(
                message,
                PeerMessage::Compare(_)
                    | PeerMessage::CompareSum(_)
                    | PeerMessage::Outline(_)
                    | PeerMessage::ReadPage { .. }
            ) {
                continue;
            }
            if let PeerMessage::ReadReply { id, result } = message {
                self.answers.insert(id, result);
                continue;
            }
            let to = if from == node { to } else { from };
            self.waiting.push((to, LinkId(link), message));
        }
        if let Some(through) = out.log.last_sequence() {
            self.tell(node, Event::Logged { through });
        }
    }

    /// A second passes.
    fn run(&mut self) {
        for _ in 0..100 {
            self.now.mono = self.now.mono + Duration::from_millis(10);
            for node in self.nodes.keys().copied().collect::<Vec<_>>() {
                let mut out = Effects::new();
                let shard = &mut self.nodes.get_mut(&node).unwrap().shard;
                shard.end_tick(self.now, &mut out);
                // The agreement gets the progress of its own shard in the next tick.
                if shard.cluster.next_timer(&shard.shared.config) <= Some(self.now.mono) {
                    shard.end_tick(self.now, &mut out);
                }
                assert!(
                    shard.cluster.next_timer(&shard.shared.config).is_none_or(|at| at > self.now.mono),
                    "a tick without end"
                );
                self.apply_effects(node, out);
            }
            let waiting = if self.is_silent { Vec::new() } else { std::mem::take(&mut self.waiting) };
            for (to, link, message) in waiting {
                self.tell(to, Event::Peer { link, message });
            }
        }
    }

    fn active_topology(&self, node: u32) -> &ActiveTopology {
        self.nodes[&node].shard.active_topology()
    }

    fn epochs(&self) -> Vec<u64> {
        self.nodes.keys().map(|node| self.active_topology(*node).topology.epoch()).collect()
    }

    /// A peer reads the key from `node`. Returns the answer a little later.
    fn read(&mut self, node: u32, ring_hash: u64) -> Option<ReadResult> {
        let id = self.answers.len() as u64 + 1;
        let from = if node == 1 { 2 } else { 1 };
        let (keyspace, key, full) = (KEYSPACE, Bytes::from_static(KEY), FullIf::Always);
        let message = PeerMessage::Read { id, ring_hash, keyspace, key, full, time_left_ms: 1_000 };
        self.tell(node, Event::Peer { link: link(from, node), message });
        let mut out = Effects::new();
        self.nodes.get_mut(&node).unwrap().shard.end_tick(self.now, &mut out);
        self.apply_effects(node, out);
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
        let world = World::new(count, PROTOCOL_MAX);
        assert_eq!(world.epochs(), vec![2; count as usize]);
        for node in 1..=count {
            let ActiveTopology { topology, behind, is_disk_verified, is_disk_registered, .. } =
                world.active_topology(node);
            assert_eq!(topology.member(NodeId(node)).unwrap().disk, Some(world.nodes[&node].disk));
            assert!(behind.is_empty() && *is_disk_verified && *is_disk_registered, "{node} of {count}");
        }
    }
}

#[test]
fn nobody_speaks_of_topologies_to_older_peers_and_nothing_is_founded() {
    let mut world = World::new(3, PROTOCOL_TOPOLOGY - 1);
    assert_eq!(world.epochs(), [1; 3]);
    let is_of_it = |message: &PeerMessage| {
        matches!(message, PeerMessage::Topology(_) | PeerMessage::Vote(_) | PeerMessage::Gossip(_))
    };
    world.is_silent = true;
    world.run();
    assert!(!world.waiting.is_empty() && !world.waiting.iter().any(|(_, _, message)| is_of_it(message)));
    let (node, hash) = (world.replica(), world.ring.hash());
    assert_eq!(world.read(node, hash), NOTHING, "an empty directory counts as ever");
}

#[test]
fn a_cluster_that_misses_a_member_is_not_founded_before_it_comes() {
    let mut world = World::new(4, PROTOCOL_TOPOLOGY - 1);
    world.protocol = PROTOCOL_MAX;
    let nodes: Vec<Node> = (1..=4).map(|node| world.stop(node)).collect();
    for (node, stopped) in (1..=3).zip(nodes) {
        world.start(node, stopped.payload, 0);
    }
    world.run();
    assert_eq!(world.epochs(), [1, 1, 1]);
    world.start_empty(4);
    world.run();
    assert_eq!(world.epochs(), [2, 2, 2, 2]);
    assert!((1..=4).all(|node| world.active_topology(node).behind.is_empty()));
}

#[test]
fn an_emptied_node_of_a_founded_cluster_is_admitted_and_refuses_reads_until_it_has_pulled() {
    let mut world = World::new(4, PROTOCOL_MAX);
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
    let shard = &mut world.nodes.get_mut(&node).unwrap().shard;
    assert!(shard.incomplete_partitions().any(|incomplete| incomplete == partition));
    let incomplete = shard.incomplete_partitions().count();
    let mut out = Effects::new();
    shard.on_pulled(partition, &mut out);
    world.run();
    assert_eq!(world.nodes[&node].shard.incomplete_partitions().count(), incomplete - 1);
    assert_eq!(world.read(node, tag), NOTHING);
}

#[test]
fn what_a_node_lacks_survives_its_restart() {
    let mut world = World::new(4, PROTOCOL_MAX);
    world.stop(4);
    world.start_empty(4);
    world.run();
    let lacking = world.active_topology(4).behind.len();
    let Node { payload, .. } = world.stop(4);
    world.start(4, payload, 0);
    world.run();
    assert_eq!((world.epochs(), world.active_topology(4).behind.len()), (vec![3; 4], lacking));
    assert!(lacking > 2_000, "{lacking}");
}

#[test]
fn an_older_copy_of_a_disk_is_found_by_its_log_and_admitted_as_another_disk() {
    let mut world = World::new(4, PROTOCOL_MAX);
    world.nodes.get_mut(&2).unwrap().shard.on_log_durable(900);
    world.run();
    let Node { payload, disk, .. } = world.stop(2);
    world.start(2, payload.clone(), 900);
    world.run();
    assert_eq!(world.epochs(), [2; 4], "its log holds all that was durable");
    world.stop(2);
    world.start(2, payload, 899);
    world.run();
    assert_eq!(world.epochs(), [3; 4]);
    let ActiveTopology { topology, behind, .. } = world.active_topology(2);
    assert_ne!(topology.member(NodeId(2)).unwrap().disk, Some(disk));
    assert!(!behind.is_empty());
}

#[test]
fn what_peers_knew_of_a_disk_survives_their_own_restart() {
    let mut world = World::new(3, PROTOCOL_MAX);
    world.nodes.get_mut(&2).unwrap().shard.on_log_durable(900);
    world.run();
    let two = world.stop(2);
    world.run();
    let others = [1, 3].map(|node| (node, world.stop(node).payload));
    for (node, payload) in others {
        world.start(node, payload, 0);
    }
    world.start(2, two.payload, 100);
    world.run();
    assert_eq!(world.epochs(), [3; 3]);
    assert!(!world.active_topology(2).behind.is_empty());
}

#[test]
fn a_start_answers_no_read_between_its_first_link_and_the_first_word_of_its_disk() {
    let mut world = World::new(4, PROTOCOL_MAX);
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
