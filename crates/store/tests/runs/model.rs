//! Random sequences of everything that a server does to its stores.

use std::ops::ControlFlow;
use std::time::Duration;

use quorate_store::disk::{self, MergeStep, Scrub};
use quorate_store::log::PartitionMark;
use quorate_store::{DiskError, MemoryLimits};
use quorate_types::{
    Actor, BucketId, Dot, DotRange, EncodedChain, Expiry, KeyVote, KeyspaceId, NodeId, PartitionId, Record,
    Sibling, Siblings, TruncationMark, Version,
};
use quorate_wal::testkit::{SimIo, SplitMix};

use crate::node::*;

const STEPS: u64 = 1_500;
/// A write is stamped up to so many milliseconds in the past.
const LATE_MS: u64 = 12;
const WITH_SIBLINGS: KeyspaceId = KeyspaceId(u32::MAX);

struct World {
    chance: SplitMix,
    node: Node,
    oracle: Oracle,
    scrub: Scrub,
    now_ms: u64,
    keys: u64,
    /// Published merges, cache misses, and checkpoints during a start.
    seen: [u64; 3],
}

impl World {
    fn new(seed: u64) -> World {
        let mut chance = SplitMix::new(seed);
        let node = Node::open(&SimIo::new(seed), 2).unwrap();
        let keys = [6, 24, KEYS.len() as u64][chance.below(3) as usize];
        World {
            chance,
            node,
            oracle: Oracle::new(),
            scrub: Scrub::default(),
            now_ms: 100,
            keys,
            seen: [0; 3],
        }
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.chance.below(all.len() as u64) as usize]
    }

    fn shard(&mut self) -> usize {
        self.chance.below(self.node.stores.len() as u64) as usize
    }

    fn place(&mut self) -> (KeyspaceId, Vec<u8>) {
        (self.pick(&[KEYSPACE, KEYSPACE, WITH_SIBLINGS]), KEYS[self.chance.below(self.keys) as usize].clone())
    }

    fn bucket(&mut self) -> BucketId {
        let keyspace = self.pick(&[KEYSPACE, KEYSPACE, WITH_SIBLINGS, KEYSPACE.for_votes()]);
        BucketId { keyspace, partition: PartitionId(self.pick(&PARTITIONS)) }
    }

    fn version(&mut self) -> Version {
        Version { node: NodeId(self.pick(&[1, 2])), ..version(self.now_ms - self.chance.below(LATE_MS)) }
    }

    fn value(&mut self) -> Vec<u8> {
        let bytes = self.pick(&[0, 11, 16, 17, 40, 100, 100, 900, 2_500, 5_000]);
        if self.chance.one_in(2) { vec![self.pick(&[1, 2]); bytes] } else { noise(self.chance.bits(), bytes) }
    }

    fn record(&mut self, keyspace: KeyspaceId, key: &[u8]) -> Record {
        let (version, value) = (self.version(), self.value());
        let at_ms = self.chance.one_in(3).then(|| self.now_ms + self.chance.below(40));
        if keyspace == WITH_SIBLINGS && self.chance.one_in(2) {
            let dot = Dot { actor: Actor { node: version.node, incarnation: 1 }, at: version.timestamp };
            let mut siblings = Siblings::default();
            siblings.context.extend([DotRange::from(dot)]);
            if let Some(seen) = self.oracle.read(keyspace, key).filter(|_| self.chance.one_in(2)) {
                siblings.context.merge(&Siblings::of(seen.view()).context);
            }
            siblings.values.push(Sibling { version, dot, value: value.into(), expires_at_ms: at_ms });
            return siblings.into_record(version);
        }
        let held = self.oracle.read(keyspace, key).filter(|held| !held.view().has_siblings());
        let expiry = Expiry { version: self.version(), at_ms };
        match (self.chance.below(8), held) {
            (0 | 1, _) => Record::tombstone(version),
            (2, Some(held)) => Record { expiry, ..held },
            (3, Some(held)) => Record::put(held.version, value, at_ms),
            (4, _) => Record { version, value: Some(value.into()), expiry },
            _ => Record::put(version, value, at_ms),
        }
    }

    fn write(&mut self) {
        let ((keyspace, key), bucket) = (self.place(), self.bucket());
        let through = version(self.now_ms - self.chance.below(3 * LATE_MS)).timestamp;
        let mark = PartitionMark { keyspace: bucket.keyspace, partition: bucket.partition, through };
        let write = match self.chance.below(100) {
            0 => Write::Truncation(keyspace, TruncationMark(self.version().timestamp)),
            1 | 2 => Write::Drop(BucketId { keyspace, ..bucket }),
            3..6 => Write::Seal(mark),
            6..18 => Write::Purge(mark),
            18..22 => Write::Vote(KEYSPACE, key, KeyVote::open(self.version()), None),
            22..28 => {
                let chain = EncodedChain { ballot: self.version(), bytes: self.value().into() };
                let record = Record::put(chain.ballot, self.value(), None);
                Write::Vote(KEYSPACE, key, KeyVote::closed(chain.ballot, Some(chain)), Some(record))
            }
            _ => Write::Record(keyspace, key.clone(), self.record(keyspace, &key)),
        };
        self.node.write(&mut self.oracle, &write);
    }

    fn read(&mut self) {
        let (keyspace, key) = self.place();
        assert_eq!(self.node.get(keyspace, &key), Ok(self.oracle.read(keyspace, &key)), "{key:?}");
        let store = &self.node.stores[partition(&key).shard(self.node.stores.len())];
        assert_eq!(store.read_blocking(keyspace, token(&key), &key), Ok(self.oracle.read(keyspace, &key)));
        assert_eq!(
            store.vote(KEYSPACE, token(&key), &key),
            self.oracle.store.vote(KEYSPACE, token(&key), &key)
        );
    }

    /// Leaves a fetch for later, when its record and its runs may have changed.
    fn begin_read(&mut self) {
        let (keyspace, key) = self.place();
        let shard = partition(&key).shard(self.node.stores.len());
        if self.node.stores[shard].load(partition(&key)) {
            self.node.stores[shard].get(keyspace, token(&key), &key);
        }
        self.node.take_fetches();
    }

    fn fetch(&mut self) {
        self.node.take_fetches();
        if !self.node.fetches.is_empty() {
            let (shard, _) = self.node.fetch(self.chance.below(self.node.fetches.len() as u64) as usize);
            self.node.stores[shard].release_fetched();
        }
    }

    /// Does `work`, at times on a disk that fails.
    fn with_faults(&mut self, work: impl FnOnce(&mut World) -> Result<(), DiskError>) {
        let (sim, after, fault) = (self.node.sim.clone(), 1 + self.chance.below(2), self.chance.below(30));
        match fault {
            0 => sim.fail_write_after(after),
            1 => sim.fail_sync_after(after),
            2 => sim.fail_dir_sync_after(after),
            3 => sim.set_capacity(Some(sim.used_bytes() + self.chance.below(5_000))),
            4 => sim.cut_power_after(1 + self.chance.below(14)),
            _ => {}
        }
        let result = work(self);
        assert!(result.is_ok() || fault < 5, "{result:?}");
        if sim.is_dark() { self.restart() } else { sim.end_faults() }
    }

    fn checkpoint(&mut self) {
        self.seen[2] += u64::from(self.node.stores.iter().any(quorate_store::Store::is_loading));
        self.with_faults(|world| world.node.write_checkpoint());
    }

    fn merge(&mut self) {
        let bytes_max = self.pick(&[1, 1, 4_000, u64::MAX]);
        self.with_faults(|World { node, seen, .. }| {
            seen[0] += u64::from(node.merger.step(&node.checkpoints, bytes_max)? == MergeStep::Published);
            Ok(())
        });
    }

    fn restart(&mut self) {
        self.seen[1] += self.node.stores.iter().map(|store| store.memory().misses).sum::<u64>();
        let sim = self.node.sim.clone();
        if sim.is_dark() || self.chance.one_in(2) {
            sim.cut_power()
        } else {
            sim.kill()
        }
        sim.end_faults();
        (self.node, self.scrub) = (Node::open(&sim, self.pick(&[1, 2, 3, 5])).unwrap(), Scrub::default());
        self.node.check_files();
        let limits = MemoryLimits { bytes_max: self.pick(&[0, 0, 8_000, usize::MAX]), ..NO_CACHE };
        self.node.stores.iter_mut().for_each(|store| store.set_limits(limits));
    }

    fn step(&mut self) {
        self.now_ms += self.chance.below(2);
        let shard = self.shard();
        match self.chance.below(200) {
            0 => self.restart(),
            1 => self.node.check(&mut self.oracle),
            2..6 => self.node.merger.find_waste(&self.node.checkpoints),
            6..8 => {
                let time = (self.now_ms, Duration::from_millis(100));
                self.with_faults(|it| it.scrub.step(&it.node.checkpoints, time, 4_000).map(drop));
            }
            8..20 => drop(self.node.add_changes()),
            20..32 => self.checkpoint(),
            32..44 => self.merge(),
            44..58 => self.node.stores[shard].set_runs(self.node.checkpoints.lock().unwrap().runs().clone()),
            58..72 => drop(self.node.stores[shard].evict(self.chance.below(200) as usize)),
            72..74 => drop(self.node.stores[shard].sweep(self.chance.below(3_000) as usize)),
            74..76 => self.node.stores[shard].trim(),
            76..82 => self.begin_read(),
            82..88 => self.fetch(),
            88..94 => {
                let (bucket, limit) = (self.bucket(), self.pick(&[1, 3, 100]));
                self.node.check_bucket(&self.oracle, bucket, limit);
            }
            94..110 => self.read(),
            _ => self.write(),
        }
    }

    /// The runs alone have exactly the oracle's records.
    fn check_runs(&mut self) {
        // The first may have been begun long ago.
        self.node.checkpoint();
        self.node.checkpoint();
        let mut records = 0;
        disk::for_each_record(&self.node.sim, dir(), |keyspace, key, record| {
            assert_eq!(Some(record.to_record()), self.oracle.read(keyspace, key));
            records += 1;
            ControlFlow::Continue(())
        })
        .unwrap();
        assert_eq!(records, self.node.catalog().records());
        assert!(!self.node.checkpoints.lock().unwrap().runs().has_damage());
    }
}

#[test]
fn stores_over_runs_answer_as_a_store_in_memory() {
    let only = std::env::var("STORE_SEED").ok().map(|seed| seed.parse().unwrap());
    let mut seen = [0; 3];
    for seed in only.map_or(0..long_seeds().unwrap_or(24), |seed| seed..seed + 1) {
        let result = std::panic::catch_unwind(|| {
            let mut world = World::new(seed);
            (0..STEPS).for_each(|_| world.step());
            world.node.check(&mut world.oracle);
            world.check_runs();
            world.node.merge().unwrap();
            world.restart();
            world.node.check(&mut world.oracle);
            world.seen
        });
        let counts = result.unwrap_or_else(|_| panic!("replay it with STORE_SEED={seed}"));
        seen = std::array::from_fn(|at| seen[at] + counts[at]);
    }
    println!("merges, misses, checkpoints during a start: {seen:?}");
    assert!(only.is_some() || seen.iter().all(|count| *count > 20), "{seen:?}");
}
