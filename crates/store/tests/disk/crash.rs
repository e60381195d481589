//! Power cuts at every kind of moment, on the simulated disk: what was acknowledged is there, what was never sent is
//! not, the clock and the generation never fall.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_store::DiskError;
use quorate_store::disk::{Opened, topology_path};
use quorate_store::log;
use quorate_types::{Generation, KeyspaceId, Record, Timestamp, TruncationMark};
use quorate_wal::testkit::{SimIo, SplitMix};

use crate::support::*;

type Place = (KeyspaceId, Vec<u8>);

/// One node over many restarts.
struct World {
    seed: u64,
    sim: SimIo,
    disk: Disk,
    chance: SplitMix,
    /// All writes ever begun.
    sent: BTreeMap<Place, Vec<Record>>,
    /// The merge of all acknowledged ones.
    acked: Contents,
    acked_ceiling: Timestamp,
    /// The last truncation of [`KEYSPACE`] that was acknowledged, and the last one begun.
    truncated: (TruncationMark, TruncationMark),
    generation: Generation,
    time: u64,
    /// Whether memory follows the log before it is synced, as under `sync = "os"`.
    relaxed: bool,
    completed: Completed,
}

/// What happened at all, so that a run that tests nothing is noticed.
#[derive(Default, Debug)]
struct Completed {
    opens: u64,
    checkpoints: u64,
    cuts: u64,
}

impl World {
    fn new(seed: u64) -> World {
        let sim = SimIo::new(seed);
        let mut chance = SplitMix::new(seed ^ 0x5707e);
        World {
            seed,
            disk: Disk::on(Arc::new(sim.clone())),
            sim,
            relaxed: chance.one_in(2),
            chance,
            sent: BTreeMap::new(),
            acked: Contents::new(),
            acked_ceiling: Timestamp(0),
            truncated: (TruncationMark(Timestamp(0)), TruncationMark(Timestamp(0))),
            generation: Generation(0),
            time: 0,
            completed: Completed::default(),
        }
    }

    /// One run: start, check, work until the power goes or the work is done.
    fn live(&mut self) {
        if !self.chance.one_in(4) {
            let operations = if self.chance.one_in(3) { 40 } else { 1500 };
            self.sim.cut_power_after(1 + self.chance.below(operations));
        }
        let shards = 1 + self.chance.below(2) as usize;
        match self.disk.try_open(self.disk.options(shards)) {
            Ok(mut node) => {
                self.check(&node);
                let steps = self.chance.below(30);
                if let Err(error) = (0..steps).try_for_each(|_| self.step(&mut node)) {
                    assert!(self.sim.is_powered_off(), "seed {}: {error}", self.seed);
                }
            }
            Err(error) => assert!(self.sim.is_powered_off(), "seed {}: {error}", self.seed),
        }
        self.completed.cuts += u64::from(self.sim.is_powered_off());
        if self.sim.is_powered_off() || self.chance.one_in(2) {
            self.sim.cut_power();
        } else {
            self.sim.kill();
        }
    }

    fn check(&mut self, node: &Opened) {
        let found = contents(&node.stores);
        let (acked_mark, begun_mark) = self.truncated;
        let hides = |mark: TruncationMark, (keyspace, _): &Place, record: &Record| {
            *keyspace == KEYSPACE && mark.over(record.view()).is_none()
        };
        for (place, acked) in &self.acked {
            if !found.contains_key(place) && hides(begun_mark, place, acked) {
                continue;
            }
            let there = found.get(place).unwrap_or_else(|| panic!("seed {}: {place:?} is lost", self.seed));
            assert_eq!(&there.clone().merged(acked), there, "seed {}: {place:?} is old", self.seed);
        }
        for (place, record) in &found {
            let sent = self.sent.get(place).map_or(&[][..], Vec::as_slice);
            assert!(sent.contains(record), "seed {}: {place:?} was never sent as {record:?}", self.seed);
            assert!(!hides(acked_mark, place, record), "seed {}: {place:?} is back: {record:?}", self.seed);
        }
        assert!(node.clock_start >= self.acked_ceiling, "seed {}", self.seed);
        assert!(node.generation > self.generation, "seed {}", self.seed);
        self.generation = node.generation;
        // What was found is from now on acknowledged: readers saw it.
        self.acked = found;
        self.completed.opens += 1;
    }

    fn step(&mut self, node: &mut Opened) -> Result<(), DiskError> {
        match self.chance.below(9) {
            0 => self.checkpoint(node),
            1 => self.raise_ceiling(node),
            2 => self.truncate(node),
            _ => self.write_some(node),
        }
    }

    /// A group commit: several records, one sync, then memory, then the acknowledgement.
    fn write_some(&mut self, node: &mut Opened) -> Result<(), DiskError> {
        let count = 1 + self.chance.below(6);
        let writes: Vec<(Place, Record)> = (0..count).map(|_| self.draw()).collect();
        for ((keyspace, key), record) in &writes {
            stage(node, *keyspace, key, record)?;
            if self.relaxed {
                apply(&mut node.stores, *keyspace, key, record);
            }
        }
        if self.relaxed && self.chance.one_in(2) {
            return Ok(());
        }
        node.wal.sync_to(node.wal.last_lsn())?;
        for ((keyspace, key), record) in writes {
            apply(&mut node.stores, keyspace, &key, &record);
            let acked = self.acked.entry((keyspace, key)).or_insert_with(|| record.clone());
            acked.merge(&record);
        }
        Ok(())
    }

    /// Everything up to now, or up to some time ago.
    fn truncate(&mut self, node: &mut Opened) -> Result<(), DiskError> {
        let mark = TruncationMark(Timestamp(self.time - self.chance.below(self.time + 1).min(10)));
        self.truncated.1 = self.truncated.1.max(mark);
        truncate(node, KEYSPACE, mark)?;
        self.truncated.0 = self.truncated.0.max(mark);
        self.acked
            .retain(|(keyspace, _), record| *keyspace != KEYSPACE || mark.over(record.view()).is_some());
        for store in &mut node.stores {
            store.sweep(1_000);
        }
        Ok(())
    }

    fn draw(&mut self) -> (Place, Record) {
        self.time += 1;
        let keyspace = if self.chance.one_in(5) { REMOVED } else { KEYSPACE };
        let key = format!("key-{}", self.chance.below(60)).into_bytes();
        let value = "v".repeat(self.chance.below(400) as usize);
        let record = if self.chance.one_in(6) {
            Record::tombstone(version(self.time))
        } else {
            put(self.time, &value)
        };
        let place = (keyspace, key);
        self.sent.entry(place.clone()).or_default().push(record.clone());
        (place, record)
    }

    fn raise_ceiling(&mut self, node: &mut Opened) -> Result<(), DiskError> {
        let ceiling = Timestamp(self.acked_ceiling.0.max(node.clock_start.0) + 1 + self.chance.below(50));
        append(node, log::KIND_CLOCK_CEILING, |out| log::encode_ceiling(out, ceiling))?;
        self.acked_ceiling = ceiling;
        Ok(())
    }

    /// Writes go on during the checkpoint. Some checkpoints are left unpublished.
    fn checkpoint(&mut self, node: &mut Opened) -> Result<(), DiskError> {
        let ceiling = self.acked_ceiling.max(node.clock_start);
        let write = |node: &mut Opened| if self.chance.one_in(2) { self.write_some(node) } else { Ok(()) };
        collect(node, ceiling, write)?;
        if !self.chance.one_in(4) {
            publish(node)?;
            self.completed.checkpoints += 1;
        }
        Ok(())
    }
}

#[test]
fn every_acknowledged_write_survives_power_cuts_around_checkpoints() {
    let (mut all, mut runs) = (Completed::default(), 0);
    for seed in all_tests::seeds!(0..if all_tests::enabled!() { 20 } else { 6 }) {
        runs += 1;
        let mut world = World::new(seed);
        (0..8).for_each(|_| world.live());
        world.sim.cut_power();
        world.check(&world.disk.open(1));
        all.opens += world.completed.opens;
        all.checkpoints += world.completed.checkpoints;
        all.cuts += world.completed.cuts;
    }
    assert!(runs == 1 || all.checkpoints > runs && all.cuts > runs && all.opens > 3 * runs, "{all:?}");
}

#[test]
fn a_first_start_cut_off_at_any_step_is_finished_by_the_next() {
    for seed in 0..if all_tests::enabled!() { 20 } else { 2 } {
        let mut operations = 0;
        loop {
            operations += 1;
            let sim = SimIo::new(seed);
            let disk = Disk::on(Arc::new(sim.clone()));
            sim.cut_power_after(operations);
            let first = disk.try_open(disk.options(2)).map(drop);
            let done = !sim.is_powered_off();
            assert_eq!(first.is_ok(), done, "seed {seed}, cut at {operations}: {first:?}");
            sim.cut_power();
            let mut node = disk.open(1);
            assert_eq!((contents(&node.stores), node.report.log_records), (Contents::new(), 0));
            write(&mut node, KEYSPACE, b"k", &put(1, "v"));
            drop(node);
            assert_eq!(contents(&disk.open(1).stores).len(), 1);
            if done {
                assert!(operations > 10, "only {operations} operations");
                break;
            }
        }
    }
}

#[all_tests::only("long")]
#[test]
fn a_checkpoint_cut_off_at_any_step_loses_nothing() {
    for shards in [1, 2] {
        let base = SimIo::new(9);
        let disk = Disk::on(Arc::new(base.clone()));
        let mut node = disk.open(shards);
        (0..80u8).for_each(|i| write(&mut node, KEYSPACE, &[i], &put(1, &"v".repeat(500))));
        checkpoint(&mut node, Timestamp(0)).unwrap();
        (40..120u8).for_each(|i| write(&mut node, KEYSPACE, &[i], &put(2, &"w".repeat(500))));
        let expected = contents(&node.stores);
        drop(node);
        let mut done = false;
        let mut operations = 0;
        while !done {
            operations += 1;
            for seed in 0..6 {
                let sim = base.fork(seed);
                let disk = Disk::on(Arc::new(sim.clone()));
                let mut node = disk.open(shards);
                sim.cut_power_after(operations);
                let is_published = checkpoint(&mut node, Timestamp(5)).is_ok();
                done = !sim.is_powered_off();
                // A run counts even if the power fails while the log is truncated after it.
                assert!(is_published || !done);
                drop(node);
                sim.cut_power();
                let node = disk.open(3 - shards);
                assert_eq!(contents(&node.stores), expected, "cut at {operations}, seed {seed}");
                assert!(!is_published || node.report.checkpoint == 2);
            }
        }
        assert!(operations > 8, "only {operations} operations");
    }
}

#[test]
fn a_failed_sync_leaves_the_old_checkpoint_or_the_new_and_the_node_can_try_again() {
    // The run is synced, and then the manifest; the log already is.
    for syncs in [1, 2] {
        let sim = SimIo::new(syncs);
        let disk = Disk::on(Arc::new(sim.clone()));
        let mut node = disk.open(2);
        (0..60u8).for_each(|i| write(&mut node, KEYSPACE, &[i], &put(1, "v")));
        checkpoint(&mut node, Timestamp(0)).unwrap();
        (30..90u8).for_each(|i| write(&mut node, KEYSPACE, &[i], &put(2, "w")));
        let expected = contents(&node.stores);
        sim.fail_sync_after(syncs);
        checkpoint(&mut node, Timestamp(0)).unwrap_err();
        checkpoint(&mut node, Timestamp(0)).unwrap();
        drop(node);
        sim.cut_power();
        assert_eq!(contents(&disk.open(1).stores), expected);
    }
}

#[test]
fn replaying_twice_is_replaying_once() {
    let sim = SimIo::new(3);
    let disk = Disk::on(Arc::new(sim.clone()));
    let mut node = disk.open(2);
    for i in 0..100u8 {
        write(&mut node, KEYSPACE, &[i % 20], &put(u64::from(i.reverse_bits()) + 1, &i.to_string()));
    }
    let once = contents(&node.stores);
    let mut node = disk.restart(node, 2);
    for i in 0..100u8 {
        apply(&mut node.stores, KEYSPACE, &[i % 20], &put(u64::from(i.reverse_bits()) + 1, &i.to_string()));
    }
    assert_eq!(contents(&node.stores), once);
}

#[test]
fn a_first_start_cut_off_at_any_step_never_passes_for_one_beside_data() {
    for operations in 1.. {
        let sim = SimIo::new(operations);
        let disk = Disk::on(Arc::new(sim.clone()));
        sim.cut_power_after(operations);
        drop(disk.try_open(disk.options(1)));
        let done = !sim.is_powered_off();
        sim.cut_power();
        assert_eq!(disk.open(1).topology, Some(b"empty".to_vec()), "cut at {operations}");
        if done {
            break;
        }
    }
    // A directory of a release that knew no such file.
    let disk = Disk::real();
    drop(disk.open(1));
    disk.io.remove(&topology_path(&disk.dir)).unwrap();
    assert_eq!(disk.open(1).topology, Some(b"older".to_vec()));
}
