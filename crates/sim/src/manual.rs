//! Shards without a network or disks, whose caller delivers each message and ends each sync.
//!
//! This is for what [`crate::cluster`] hides: tests that choose the order of single messages or act as a peer, and benchmarks
//! of the processor time alone.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_coordinator::{CoordinatorConfig, KeyspacePolicy};
use quorate_node::{Direction, Effects, Event, LinkId, LinkLoss, LinkPeer, Shard, ShardConfig};
use quorate_ring::Ring;
use quorate_store::{Store, StoreConfig};
use quorate_types::{Generation, KeyspaceId, Mono, NodeId, Now, Timestamp};
use quorate_wire::LinkEpoch;

/// One shard of a node.
pub struct Node {
    /// The shard.
    pub shard: Shard,
    /// Its effects that the caller has not taken yet.
    pub effects: Effects,
    /// How far its wall clock is ahead, milliseconds.
    pub ahead_ms: u64,
}

/// Nodes, and their common clock.
#[derive(Default)]
pub struct Driver {
    /// The time. Only the caller advances it.
    pub now: Mono,
    /// The nodes that run.
    pub nodes: BTreeMap<NodeId, Node>,
    /// The generation that new links name.
    pub generation: u64,
}

/// The wall time at the monotonic time 0, milliseconds since 1970.
pub const EPOCH_MS: u64 = crate::clocks::EPOCH_MS;

/// The link that `from` has dialled. It has the same id at both ends.
pub fn link(from: NodeId, to: NodeId) -> LinkId {
    LinkId(u64::from(from.0) << 32 | u64::from(to.0))
}

/// The node at the other end of a link of `node`.
pub fn other_end(link: LinkId, node: NodeId) -> NodeId {
    NodeId((link.0 >> 32) as u32 ^ link.0 as u32 ^ node.0)
}

/// An empty store for the shard of `config`.
pub fn empty_store(ring: &Ring, config: &ShardConfig) -> Store {
    Store::new(StoreConfig { hash_seed: ring.seed(), shard: config.shard, shards: config.shards })
}

impl Driver {
    /// Starts an empty node with one keyspace, on a ring that never changes. It has one shard unless `tune` says otherwise.
    pub fn start_fixed(
        &mut self,
        node: NodeId,
        ring: &Arc<Ring>,
        keyspace: KeyspaceId,
        tune: impl FnOnce(&mut ShardConfig),
    ) {
        let n = ring.n(keyspace).expect("the ring has the keyspace");
        let keyspaces = BTreeMap::from([(keyspace, KeyspacePolicy { n, ..KeyspacePolicy::default() })]);
        let coordinator = CoordinatorConfig { keyspaces, ..CoordinatorConfig::new(node) };
        let mut config = ShardConfig::new(coordinator, Generation(self.generation), 0, 1);
        tune(&mut config);
        let store = empty_store(ring, &config);
        self.start(node, Shard::new(config, Arc::clone(ring), store, Timestamp(0)));
    }

    /// Starts a node.
    pub fn start(&mut self, node: NodeId, shard: Shard) {
        self.nodes.insert(node, Node { shard, effects: Effects::new(), ahead_ms: 0 });
    }

    /// Stops a node, and resets its links.
    pub fn stop(&mut self, node: NodeId) {
        self.nodes.remove(&node);
        for peer in self.running() {
            for link in [link(node, peer), link(peer, node)] {
                self.feed(peer, Event::LinkDown { link, why: LinkLoss::Reset });
            }
        }
    }

    /// The nodes that run.
    pub fn running(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    /// A node that runs.
    pub fn node(&mut self, node: NodeId) -> &mut Node {
        self.nodes.get_mut(&node).expect("the node runs")
    }

    /// The epoch of a link that is dialled now.
    pub fn epoch(&self, link: LinkId) -> LinkEpoch {
        LinkEpoch { generation: Generation(self.generation), connection: link.0 }
    }

    /// `from` dials `to`. If one of them does not run, the caller can act as that node.
    pub fn connect(&mut self, from: NodeId, to: NodeId, protocol: u16) {
        let (link, generation) = (link(from, to), Generation(self.generation));
        let peer = |node| LinkPeer { node, generation, shard: 0, shards: 1 };
        let direction = Direction::Inbound { protocol };
        self.feed(to, Event::LinkUp { link, peer: peer(from), direction });
        let direction = Direction::Outbound { epoch: self.epoch(link), protocol };
        self.feed(from, Event::LinkUp { link, peer: peer(to), direction });
    }

    /// Passes an event to a node, if it runs.
    pub fn feed(&mut self, node: NodeId, event: Event) {
        if let Some(node) = self.nodes.get_mut(&node) {
            node.shard.on_event(node.now(self.now), event, &mut node.effects);
        }
    }

    /// Runs the timer of a node if that is due, and ends its tick.
    pub fn tick(&mut self, node: NodeId) -> &mut Effects {
        let now = self.nodes[&node].now(self.now);
        let Node { shard, effects, .. } = self.node(node);
        if shard.next_timer().is_some_and(|due| due <= now.mono) {
            shard.on_event(now, Event::Tick, effects);
        }
        shard.end_tick(now, effects);
        effects
    }
}

impl Node {
    /// The time by its clock.
    pub fn now(&self, mono: Mono) -> Now {
        Now { mono, wall_ms: EPOCH_MS + mono.0 / 1_000_000 + self.ahead_ms }
    }
}
