//! How the writes of clients wait for a checkpoint of their node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_coordinator::{CoordinatorConfig, KeyspacePolicy, Origin, Tag};
use quorate_ring::{Member, Ring};
use quorate_store::{MemoryLimits, Store, StoreConfig};
use quorate_types::{Generation, KeyspaceId, Mono, NodeId, Now, SessionId, Timestamp, WriteOutcome};
use quorate_wire::{ExpiryRequest, Request, RequestBody, ResponseBody};

use crate::{Effects, Event, Shard, ShardConfig};

const KEYSPACE: KeyspaceId = KeyspaceId(1);
const VALUE_BYTES: usize = 100_000;

/// A single node whose log is durable at once.
struct Node {
    shard: Shard,
    effects: Effects,
    now: Now,
    /// The number of values that were appended to the log.
    logged: usize,
}

impl Node {
    /// One that has logged the write 1, and can't apply it before a checkpoint. The writes 2 and 3 have arrived afterwards.
    fn behind_its_checkpoint() -> Node {
        let node = NodeId(1);
        let ring = Ring::build(7, &[Member::new(node, 1.0, None)], &[(KEYSPACE, 1)]).unwrap();
        let keyspaces = BTreeMap::from([(KEYSPACE, KeyspacePolicy { n: 1, ..KeyspacePolicy::default() })]);
        let coordinator = CoordinatorConfig { keyspaces, ..CoordinatorConfig::new(node) };
        let config = ShardConfig::new(coordinator, Generation(1), 0, 1);
        let store = Store::new(StoreConfig { hash_seed: 7, shard: 0, shards: 1 });
        let mut shard = Shard::new(config, Arc::new(ring), store, Timestamp(0));
        shard.set_memory_limits(MemoryLimits { changes_bytes_max: 0, ..MemoryLimits::default() });
        let now = Now { mono: Mono(0), wall_ms: 1_700_000_000_000 };
        let mut node = Node { shard, effects: Effects::new(), now, logged: 0 };
        (1..=3).for_each(|number| node.put(number));
        node
    }

    /// Sends a write with a deadline of 2 s.
    fn put(&mut self, number: u64) {
        let body = RequestBody::Put {
            keyspace: KEYSPACE,
            key: number.to_string().into(),
            value: vec![0; VALUE_BYTES].into(),
            level: None,
            expiry: ExpiryRequest::Never,
            version: None,
        };
        let request = Request { number, time_left_ms: 2_000, want_receipt: false, body };
        let origin = Origin { connection: 1, session: SessionId(1), number, tag: Tag::default() };
        self.shard.on_event(self.now, Event::Request { origin, request }, &mut self.effects);
        self.tick_after(0);
    }

    fn tick_after(&mut self, ms: u64) {
        self.now = Now { mono: self.now.mono + Duration::from_millis(ms), wall_ms: self.now.wall_ms + ms };
        self.shard.end_tick(self.now, &mut self.effects);
        while let Some(through) = self.effects.log.last_sequence() {
            self.logged += self.effects.log.bytes_len() / VALUE_BYTES;
            self.effects.log.clear();
            self.shard.on_event(self.now, Event::Logged { through }, &mut self.effects);
            self.shard.end_tick(self.now, &mut self.effects);
        }
    }
}

#[test]
fn writes_do_not_pile_up_before_a_checkpoint_and_succeed_in_order_after_it() {
    let mut node = Node::behind_its_checkpoint();
    assert_eq!((node.logged, node.effects.answers.len()), (1, 0));
    node.shard.set_memory_limits(MemoryLimits::default());
    node.tick_after(0);
    let written = node.effects.answers.iter().filter_map(|(origin, response)| {
        matches!(response.body, ResponseBody::Write(WriteOutcome::Written { .. })).then_some(origin.number)
    });
    assert_eq!(written.collect::<Vec<_>>(), [1, 2, 3]);
}

#[test]
fn a_write_waits_for_a_checkpoint_for_half_of_its_time_at_most() {
    let mut node = Node::behind_its_checkpoint();
    node.tick_after(999);
    assert_eq!(node.logged, 1);
    node.tick_after(1);
    assert_eq!(node.logged, 3);
}
