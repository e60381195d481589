//! Random sequences of everything that a server does to its stores.

use std::ops::ControlFlow;
use std::time::Duration;

use quorate_store::disk::{self, MergeStep, Scrub};
use quorate_store::log::PartitionMark;
use quorate_store::{DiskError, LostValue, MemoryLimits, RewriteStep, Store, Unreadable};
use quorate_types::failpoints::{Failpoints, Seeds, with_failpoints};
use quorate_types::{
    Actor, BucketId, Dot, DotRange, EncodedChain, Expiry, KeyVote, KeyspaceId, NodeId, PartitionId, Record,
    Sibling, Siblings, TruncationMark, Version, rarely,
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
    /// With rot: the runs that have a flipped bit, and the values that were restored.
    rot: Option<(Vec<u64>, u64)>,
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
            rot: None,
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
        // A lost value that would become a sibling is given up.
        if keyspace == WITH_SIBLINGS && self.rot.is_none() && self.chance.one_in(2) {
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
            0 => return self.truncate(keyspace),
            1 | 2 => Write::Drop(BucketId { keyspace, ..bucket }),
            3..6 => Write::Seal(mark),
            6..18 => Write::Purge(mark),
            18..22 => Write::Vote(KEYSPACE, key, KeyVote::open(self.version()), None),
            22 => Write::Vote(KEYSPACE, key, KeyVote::closed(self.version(), None), None),
            23..45 => {
                // Chains of up to 48 bytes are embedded in their record.
                let (record, bytes) = (self.record(KEYSPACE, &key), self.pick(&[0, 1, 6, 6, 48, 49, 900]));
                let chain = EncodedChain { ballot: record.version, bytes: noise(self.now_ms, bytes).into() };
                Write::Vote(KEYSPACE, key, KeyVote::closed(chain.ballot, Some(chain)), Some(record))
            }
            _ => Write::Record(keyspace, key.clone(), self.record(keyspace, &key)),
        };
        self.node.write(&mut self.oracle, &write);
    }

    fn truncate(&mut self, keyspace: KeyspaceId) {
        // A replay applies a truncation first, and siblings under the mark are freed only by the sweep. Neither changes what
        // a client reads, but both can change the bytes of a record with siblings.
        let has_siblings = keyspace == WITH_SIBLINGS;
        if has_siblings {
            self.node.finish_fetches().unwrap();
            (0..2).for_each(|_| self.node.write_checkpoint().unwrap());
        }
        let mark = TruncationMark(self.version().timestamp);
        self.node.write(&mut self.oracle, &Write::Truncation(keyspace, mark));
        for store in self.node.stores.iter_mut().chain([&mut self.oracle.store]) {
            while has_siblings && store.sweep(usize::MAX) {}
        }
        if has_siblings {
            self.rewrite_siblings();
        }
    }

    /// Siblings on disk lose what a truncation hides only in this pass, and for good only with its checkpoint.
    fn rewrite_siblings(&mut self) {
        for shard in 0..self.node.stores.len() {
            while self.node.stores[shard].rewrite_siblings(WITH_SIBLINGS) != RewriteStep::Idle {
                self.node.finish_fetches().unwrap();
            }
        }
        (0..2).for_each(|_| self.node.write_checkpoint().unwrap());
    }

    fn read(&mut self) {
        let (keyspace, key) = self.place();
        self.restore(BucketId { keyspace, partition: partition(&key) });
        assert_eq!(self.node.get(keyspace, &key), Ok(self.oracle.read(keyspace, &key)), "{key:?}");
        let store = &self.node.stores[partition(&key).shard(self.node.stores.len())];
        assert_eq!(store.read_blocking(keyspace, token(&key), &key), Ok(self.oracle.read(keyspace, &key)));
        assert_eq!(
            store.vote(KEYSPACE, token(&key), &key),
            self.oracle.store.vote(KEYSPACE, token(&key), &key)
        );
    }

    /// Flips one bit of a run, or repairs.
    fn rot(&mut self) {
        let (runs, shard) = (self.node.catalog().runs, self.shard());
        self.node.stores[shard].check_damage();
        if runs.is_empty() || self.chance.one_in(3) {
            return;
        }
        let (run, Some((rotten, _))) = (self.pick(&runs), &mut self.rot) else { return };
        if !rotten.contains(&run.id) {
            rotten.push(run.id);
            self.node.sim.flip_bit(run.path(dir()), self.chance.below(run.bytes), 0);
        }
    }

    /// Takes the lost values of a bucket from the oracle, as from another replica.
    fn restore(&mut self, BucketId { keyspace, partition }: BucketId) {
        let Some((_, restored)) = &mut self.rot else { return };
        let shard = partition.shard(self.node.stores.len());
        for key in KEYS.iter().filter(|key| token(key).partition() == partition) {
            if self.node.get(keyspace, key).is_err() {
                let lost = LostValue { keyspace, token: token(key), key: key.clone().into() };
                let (store, record) =
                    (&mut self.node.stores[shard], self.oracle.read(keyspace, key).unwrap());
                assert_eq!(store.lost_values().get(&lost), Some(&Unreadable::Corrupt));
                assert!(store.restore_value(&lost, record.view()));
                *restored += 1;
            }
        }
    }

    fn check(&mut self) {
        self.node.finish_fetches().unwrap();
        for keyspace in [KEYSPACE, WITH_SIBLINGS] {
            for partition in PARTITIONS.map(PartitionId) {
                self.restore(BucketId { keyspace, partition });
            }
        }
        self.node.stores.iter_mut().for_each(Store::check_damage);
        self.node.check_records(&mut self.oracle);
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
        // The failed sync may have been that of the log's directory, which stops the log for good.
        let is_log_stopped = self.node.wal.stopped().is_some();
        let is_rot = self.rot.is_some() && matches!(result, Err(DiskError::Corrupt { .. }));
        assert!(result.is_ok() || fault < 5 || is_rot, "{result:?}");
        if sim.is_powered_off() || is_log_stopped { self.restart() } else { sim.end_faults() }
    }

    fn checkpoint(&mut self) {
        self.seen[2] += u64::from(self.node.stores.iter().any(Store::is_loading));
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
        if sim.is_powered_off() || self.chance.one_in(2) {
            sim.cut_power();
        } else {
            sim.kill();
        }
        sim.end_faults();
        (self.node, self.scrub) = (Node::open(&sim, self.pick(&[1, 2, 3, 5])).unwrap(), Scrub::default());
        self.node.check_files();
        let limits = MemoryLimits { bytes_max: self.pick(&[0, 0, 8_000, usize::MAX]), ..NO_CACHE };
        self.node.stores.iter_mut().for_each(|store| store.set_limits(limits));
    }

    /// Keeps ordered indexes for most of the time. Whatever has happened since, they have the keys of the tables.
    fn index(&mut self, shard: usize) {
        let (store, all) = (&mut self.node.stores[shard], [KEYSPACE, WITH_SIBLINGS]);
        store.set_ordered(if self.now_ms % 100 < 90 { &all } else { &[] });
        store.continue_indexing();
        assert_eq!(all.map(|keyspace| store.check_ordered_index(keyspace)), [Ok(()); 2]);
    }

    fn step(&mut self) {
        self.now_ms += self.chance.below(2);
        let shard = self.shard();
        self.index(shard);
        match self.chance.below(200) {
            0 => self.restart(),
            1 => self.check(),
            2..6 => self.node.merger.find_waste(&self.node.checkpoints),
            6..8 => {
                let time = (self.now_ms, Duration::from_millis(100));
                self.with_faults(|it| it.scrub.step(&it.node.checkpoints, time, 4_000).map(drop));
            }
            8..20 => drop(self.node.add_changes()),
            20..32 => self.checkpoint(),
            32..44 => self.merge(),
            44..58 => self.node.stores[shard].set_runs(self.node.checkpoints.lock().unwrap().runs().clone()),
            58..60 => {
                let compressed = self.pick(&[&[][..], &[KEYSPACE], &[KEYSPACE, WITH_SIBLINGS]]);
                self.node.stores[shard].set_compressed(compressed);
            }
            60..62 => drop(self.node.stores[shard].convert_values()),
            62..72 => drop(self.node.stores[shard].evict(self.chance.below(200) as usize)),
            72..74 => drop(self.node.stores[shard].sweep(self.chance.below(3_000) as usize)),
            74..76 => self.node.stores[shard].trim(),
            76..82 => self.begin_read(),
            82..88 => self.fetch(),
            88..94 => {
                let (bucket, limit) = (self.bucket(), self.pick(&[1, 3, 100]));
                self.restore(bucket);
                self.node.check_bucket(&self.oracle, bucket, limit);
            }
            94..110 => self.read(),
            110..118 => self.rot(),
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

/// Seeds with which buckets are often read in small pieces and written in small blocks, but reads evict no value.
fn small_pieces(times: u64) -> Seeds {
    let is_wanted = |seeds: &Seeds| {
        let draw =
            |_| [rarely!("store.small_piece"), rarely!("checkpoint.small_slice"), rarely!("store.pending")];
        let draws =
            with_failpoints(&mut Failpoints::new(Some(*seeds)), || (0..100).map(draw).collect::<Vec<_>>());
        [0, 1, 2].map(|at| draws.iter().flatten().any(|fired| fired[at])) == [true, true, false]
    };
    (0..1_000).map(|sites| Seeds { sites, times }).find(is_wanted).unwrap()
}

const SEEDS: u64 = 20;

/// Runs `scenario` with so many `seeds`. From [`SEEDS`] on, each of its counts must have a sum above 20.
fn for_each_seed<const N: usize>(seeds: u64, scenario: fn(World) -> [u64; N]) {
    let (mut sums, mut runs) = ([0; N], 0);
    for seed in all_tests::seeds!(0..seeds) {
        let mut failpoints = Failpoints::new((seed % 2 == 1).then(|| small_pieces(seed)));
        let counts = with_failpoints(&mut failpoints, || scenario(World::new(seed))).unwrap();
        runs += 1;
        sums = std::array::from_fn(|at| sums[at] + counts[at]);
    }
    println!("{sums:?}");
    assert!(runs < SEEDS || sums.iter().all(|sum| *sum > 20), "too little has happened: {sums:?}");
}

#[test]
fn stores_over_runs_answer_as_a_store_in_memory() {
    for_each_seed(if all_tests::enabled!() { SEEDS } else { 4 }, |mut world| {
        (0..STEPS).for_each(|_| world.step());
        world.node.check(&mut world.oracle);
        world.check_runs();
        world.node.merge().unwrap();
        world.restart();
        world.node.check(&mut world.oracle);
        world.seen
    });
}

#[all_tests::only("long")]
#[test]
fn rot_at_any_moment_changes_no_answer_if_another_replica_has_the_lost_values() {
    for_each_seed(SEEDS, |mut world| {
        world.rot = Some(Default::default());
        (0..STEPS).for_each(|_| world.step());
        world.check();
        // One that is under way may fail once.
        world.node.merger = disk::Merger::default();
        world.node.set_runs();
        crate::damage::scrub(&mut world.node);
        for _ in 0..4 * PARTITIONS.len() {
            world.node.stores.iter_mut().for_each(Store::check_damage);
            world.node.finish_fetches().unwrap();
        }
        world.check();
        world.node.checkpoint();
        world.node.checkpoint();
        world.node.merge().unwrap();
        world.check_runs();
        world
            .node
            .catalog()
            .runs
            .iter()
            .for_each(|run| disk::verify_run(&world.node.sim, dir(), run).unwrap());
        world.restart();
        world.node.check(&mut world.oracle);
        [world.rot.unwrap().1]
    });
}
