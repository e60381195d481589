//! The way of a record from the store to a merged run, with more keys than fit into the CPU cache. The disk is in memory.

use std::path::Path;
use std::sync::{Arc, Mutex};

use criterion::{BatchSize, Criterion, Throughput};
use quorate_store::disk::{
    self, Checkpoints, Identity, MergeStep, Merger, OpenOptions, Opened, lock_checkpoints,
};
use quorate_store::{Changes, Store};
use quorate_types::{ClusterId, Merge, NodeId, Record, Timestamp, Token};
use quorate_wal::testkit::SimIo;
use quorate_wal::{Lsn, Maintenance, Options, Wal};

use super::samples::{HASH_SEED, KEYS, MEASURED_FOR, keys, keyspace, value, version};

/// The fewest runs that are merged.
const RUNS: usize = 8;
/// As many writes as a shard prefetches together.
const PREFETCHED: usize = 32;

struct Node {
    store: Store,
    wal: Wal,
    checkpoints: Mutex<Checkpoints>,
    keys: Vec<(Token, bytes::Bytes)>,
    rounds: u64,
}

impl Node {
    /// A node on which all keys were written once.
    fn new() -> Node {
        let (io, dir) = (Arc::new(SimIo::new(1)), Path::new("/data"));
        let identity = Identity {
            cluster: ClusterId(1),
            cluster_name: "bench".into(),
            node: NodeId(1),
            node_name: "n1".into(),
        };
        let wal = Options::new(disk::wal_dir(dir)).segment_bytes(1 << 20).maintenance(Maintenance::Inline);
        let options = OpenOptions { identity, shards: 1, hash_seed: HASH_SEED, wal };
        let Opened { mut stores, wal, checkpoints, .. } =
            disk::open_lazily(io, dir, options, None, 1_000).expect("the disk has no faults");
        let mut store = stores.remove(0);
        store.finish_fetches().expect("the disk has no faults");
        let keys = keys().into_iter().map(|key| (Token::of(&key, HASH_SEED), key)).collect();
        let mut node = Node { store, wal, checkpoints: Mutex::new(checkpoints), keys, rounds: 0 };
        node.write_all();
        node
    }

    fn with_runs() -> Node {
        let mut node = Node::new();
        for _ in 0..RUNS {
            node.checkpoint();
            node.write_all();
        }
        node
    }

    fn write_all(&mut self) {
        self.rounds += 1;
        let (keyspace, record) = (keyspace(), Record::put(version(self.rounds), value(), None));
        for keys in self.keys.chunks(PREFETCHED) {
            self.store.prefetch_for_writes(keys.iter().map(|(token, _)| (keyspace, *token)));
            for (token, key) in keys {
                assert_eq!(self.store.apply(keyspace, *token, key, &record).ready(), Some(Merge::Changed));
            }
        }
    }

    fn checkpoint(&mut self) {
        let changes = self.store.take_changes(Changes::default());
        lock_checkpoints(&self.checkpoints).add(changes, Lsn::ZERO, Timestamp(0));
        Checkpoints::write_shared(&self.checkpoints, &self.wal).expect("the disk has no faults");
        self.check_last_run();
    }

    fn merge(&mut self) {
        assert_eq!(Merger::default().step(&self.checkpoints, u64::MAX).ok(), Some(MergeStep::Published));
        self.check_last_run();
    }

    fn check_last_run(&self) {
        let entries = lock_checkpoints(&self.checkpoints).catalog().runs.last().map(|run| run.entries);
        assert_eq!(entries, Some(KEYS as u64));
    }
}

pub(crate) fn benches(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("store");
    group.measurement_time(MEASURED_FOR).warm_up_time(MEASURED_FOR / 4).sample_size(10);
    group.throughput(Throughput::Elements(KEYS as u64));
    group.bench_function(format!("apply/prefetched/keys={KEYS}/value=100"), |b| {
        b.iter_batched_ref(Node::new, Node::write_all, BatchSize::PerIteration);
    });
    group.bench_function(format!("checkpoint/keys={KEYS}/value=100"), |b| {
        b.iter_batched_ref(Node::new, Node::checkpoint, BatchSize::PerIteration);
    });
    group.throughput(Throughput::Elements((RUNS * KEYS) as u64));
    group.bench_function(format!("merge/runs={RUNS}/keys={KEYS}/value=100"), |b| {
        b.iter_batched_ref(Node::with_runs, Node::merge, BatchSize::PerIteration);
    });
    group.finish();
}
