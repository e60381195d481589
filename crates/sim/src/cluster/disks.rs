//! Writes and syncs of the logs, and faults of disks.
//!
//! A batch is written at once and synced later. After a crash in between, the disk has all of it, a part, or nothing.
//!
//! Invariants:
//! - a shard learns that a record is durable only after a successful sync;
//! - after a failed write or sync, the log accepts nothing more, and its shards are notified once;
//! - a process without power has no effects.

use std::time::Duration;

use quorate_node::{Effects, Event};
use quorate_types::NodeId;
use quorate_wal::Lsn;
use quorate_wal::testkit::{Fired, SimIo, SplitMix};

use super::replica::{Appended, HintAppend, Running};
use super::{Cluster, DiskEvent, Task};

const SECTOR_BYTES: u64 = 512;

/// The data of a disk.
#[derive(Clone, Debug)]
pub struct DiskImage(Vec<(std::path::PathBuf, Vec<u8>)>);

impl Running {
    /// The LSN up to which the shard has applied everything that it appended. A checkpoint covers the log up to here;
    /// later records may not be in memory yet.
    pub fn applied_through(&self, shard: usize) -> Lsn {
        match self.outstanding[shard].front() {
            Some(oldest) => Lsn::new(oldest.first.get() - 1),
            None => self.wal.durable_lsn(),
        }
    }

    fn append(&mut self, shard: usize, out: &Effects) -> Result<(), quorate_wal::Error> {
        let Some(through) = out.log.last_sequence() else { return Ok(()) };
        let (mut first, mut last) = (None, Lsn::ZERO);
        for record in out.log.records() {
            last = self.wal.stage(record.kind, &[record.bytes])?;
            first = first.or(Some(last));
        }
        self.outstanding[shard].push_back(Appended { first: first.unwrap_or(last), last, through });
        Ok(())
    }

    /// The shard's last durable sequence number, if it was not reported yet.
    fn newly_durable(&mut self, shard: usize) -> Option<u64> {
        let durable = self.wal.durable_lsn();
        let safe = self.outstanding[shard].iter().take_while(|appended| appended.last <= durable).last()?;
        let is_new = safe.through > self.reported[shard];
        self.reported[shard] = safe.through;
        is_new.then_some(safe.through)
    }

    /// Forgets the records that the shard has applied. Durable ones may still wait.
    pub fn forget_applied(&mut self, shard: usize) {
        let through = self.shards[shard].applied_through();
        while self.outstanding[shard].front().is_some_and(|oldest| oldest.through <= through) {
            self.outstanding[shard].pop_front();
        }
    }

    /// Writes the staged records without sync. Whether there is a new batch to sync.
    fn write_batch(&mut self) -> Result<bool, quorate_wal::Error> {
        if self.batch.is_some() {
            return Ok(false);
        }
        let Some(mut batch) = self.wal.begin_batch()? else { return Ok(false) };
        if batch.write().is_err() {
            batch.complete()?;
            return Ok(false);
        }
        self.batch = Some(batch);
        Ok(true)
    }
}

impl Cluster {
    /// Replica `k` loses power at the `operations`-th operation of its disk from now on.
    pub fn cut_power_after(&mut self, k: usize, operations: u64) {
        self.replica(k).disk.cut_power_after(operations);
    }

    /// The `syncs`-th sync of replica `k` from now on fails, and the unsynced pages are lost.
    pub fn fail_sync_after(&mut self, k: usize, syncs: u64) {
        self.replica(k).disk.fail_sync_after(syncs);
    }

    /// The `writes`-th write of replica `k` from now on fails.
    pub fn fail_write_after(&mut self, k: usize, writes: u64) {
        self.replica(k).disk.fail_write_after(writes);
    }

    /// The `syncs`-th sync of a directory of replica `k` from now on fails.
    pub fn fail_dir_sync_after(&mut self, k: usize, syncs: u64) {
        self.replica(k).disk.fail_dir_sync_after(syncs);
    }

    /// The `writes`-th write of replica `k` from now on goes to a wrong place of its disk.
    pub fn misdirect_write_after(&mut self, k: usize, writes: u64) {
        self.replica(k).disk.misdirect_write_after(writes);
    }

    /// A sector of the disk of replica `k` can't be read. `sector` is its index among those that are not empty, modulo
    /// their number.
    pub fn fail_reads(&mut self, k: usize, sector: u64) {
        let disk = &self.replica(k).disk;
        if let Some((path, offset)) = sector_of(disk, sector) {
            disk.fail_reads_at(path, offset);
        }
    }

    /// The next `reads` reads of some sectors of a file of replica `k` return the data before their last write.
    /// `sector` is the index of the first, as in [`Cluster::fail_reads`].
    pub fn stale_reads(&mut self, k: usize, (sector, sectors): (u64, u64), reads: u64) {
        let disk = &self.replica(k).disk;
        if let Some((path, offset)) = sector_of(disk, sector) {
            disk.stale_reads(path, offset..offset + sectors * SECTOR_BYTES, reads);
        }
    }

    /// Ends all read faults of the disk of replica `k`.
    pub fn end_read_faults(&mut self, k: usize) {
        self.replica(k).disk.end_read_faults();
    }

    /// The faults of the disk of replica `k` that happened so far.
    pub fn fired(&self, k: usize) -> Fired {
        self.replicas[k - 1].disk.fired()
    }

    /// Whether the log of replica `k`, which has started, ends before what was durable when it stopped.
    pub fn has_lost_records(&self, k: usize) -> bool {
        let replica = &self.replicas[k - 1];
        replica.report.is_some_and(|report| report.last_lsn < replica.durable_at_stop)
    }

    /// When the last stall of a disk ends.
    pub fn stalled_until(&self) -> quorate_types::Mono {
        self.replicas.iter().map(|replica| replica.stalled_until).max().unwrap_or(quorate_types::Mono(0))
    }

    /// One in `one_in` writes of replica `k` is short, and one is interrupted; 0: none.
    pub fn short_writes(&mut self, k: usize, one_in: u64) {
        self.replica(k).disk.short_writes(one_in);
    }

    /// Sets the free space of the disk of replica `k`; `None`: unlimited.
    pub fn set_free_space(&mut self, k: usize, more_bytes: Option<u64>) {
        let disk = &self.replicas[k - 1].disk;
        if self.watches_space() {
            disk.tell_room();
        }
        let held: u64 =
            disk.paths().iter().filter_map(|path| disk.contents(path)).map(|c| c.len() as u64).sum();
        disk.set_capacity(more_bytes.map(|more| held + more));
    }

    /// No sync of replica `k` ends before `time` has passed.
    pub fn stall_disk(&mut self, k: usize, time: Duration) {
        let until = self.kernel.now() + time;
        self.replica(k).stalled_until = until;
    }

    /// Replica `k`, which is down, gets an empty disk.
    pub fn wipe_disk(&mut self, k: usize) {
        self.replica(k).durable_at_stop = Lsn::ZERO;
        let disk = &self.replica(k).disk;
        // Deleted names that are not synced would come back with the next power cut.
        disk.cut_power();
        disk.paths().iter().for_each(|path| disk.vanish(path));
    }

    /// A copy of the disk of replica `k`, which may run.
    pub fn disk_image(&self, k: usize) -> DiskImage {
        let disk = &self.replicas[k - 1].disk;
        DiskImage(
            disk.paths().into_iter().filter_map(|path| Some((path.clone(), disk.contents(&path)?))).collect(),
        )
    }

    /// Replaces the data on the disk of replica `k`, which is down.
    pub fn restore_disk(&mut self, k: usize, image: &DiskImage) {
        self.wipe_disk(k);
        let disk = &self.replica(k).disk;
        for (path, bytes) in &image.0 {
            disk.set_contents(path, bytes.clone());
        }
    }

    /// Flips bits on the disk of replica `k`. Returns how many.
    pub fn flip_bits(&mut self, k: usize, bits: u64) -> usize {
        self.replica(k).disk.rot(bits).len()
    }

    /// Flips bits in the runs of replica `k`, if it has any. `place` decides which.
    pub fn flip_bits_of_runs(&mut self, k: usize, bits: u64, place: u64) {
        let (disk, mut random) = (&self.replica(k).disk, SplitMix::new(place));
        let runs = disk.paths().into_iter().filter(|path| is_run(path));
        let runs = runs.filter_map(|path| Some((disk.contents(&path)?.len() as u64, path)));
        let runs: Vec<_> = runs.filter(|(bytes, _)| *bytes > 0).collect();
        for _ in (0..bits).filter(|_| !runs.is_empty()) {
            let (bytes, path) = &runs[random.below(runs.len() as u64) as usize];
            disk.flip_bit(path, random.below(*bytes), random.below(8) as u8);
        }
    }

    /// Flips a bit in the written part of one segment of the hint logs of replica `k`, if it has any.
    pub(crate) fn flip_bit_of_hints(&mut self, k: usize) {
        let replica = self.replica(k);
        let (disk, random) = (&replica.disk, &mut replica.random);
        let is_of_hints = |path: &std::path::PathBuf| {
            let is_in_use = path.parent().is_some_and(|dir| dir.extension().is_none());
            is_in_use
                && path.iter().any(|name| name == "hints")
                && path.extension().is_some_and(|it| it == "seg")
        };
        let written =
            |path| Some((disk.contents(&path)?.iter().rposition(|byte| *byte != 0)? as u64 + 1, path));
        let segments: Vec<_> = disk.paths().into_iter().filter(is_of_hints).filter_map(written).collect();
        if !segments.is_empty() {
            let (bytes, path) = &segments[random.below(segments.len() as u64) as usize];
            disk.flip_bit(path, random.below(*bytes), random.below(8) as u8);
        }
    }

    /// Tells the shards of replica `k`, which runs, about the hint logs that it has set aside.
    pub(super) fn report_damaged_hints(&mut self, k: usize) {
        for damaged in self.replica(k).running_mut().hints.take_damaged() {
            self.replica(k).running_mut().counts.hint_log_failed = true;
            self.disk_events.push((k, DiskEvent::HintsSetAside));
            let (target, backlog) = (damaged.target, self.running(k).backlog(damaged.target));
            self.feed_all(k, &Event::HintsStored { target, settled: 0, refused: 0, backlog });
        }
    }

    /// Whether replica `k` may have lost hints at a start: a flipped bit looks like a torn tail, or a log was unreadable.
    pub(crate) fn may_have_lost_hints(&self, k: usize) -> bool {
        self.storage.rotten_hints == Some(k) || self.fired(k).reads_failed > 0
    }

    /// After a failed start: restores the power, if it was lost. Whether it was.
    pub fn restore_power(&mut self, k: usize) -> bool {
        let disk = &self.replica(k).disk;
        let dark = disk.is_powered_off();
        if dark {
            disk.cut_power();
        } else {
            disk.kill();
        }
        dark
    }

    /// Ends all faults of this disk, also planned ones. A power loss that has happened is handled now, not at the next
    /// write.
    pub fn clear_disk_faults(&mut self, k: usize) {
        self.detect_power_loss(k);
        let replica = self.replica(k);
        replica.clear_points();
        replica.stalled_until = quorate_types::Mono(0);
        replica.disk.end_faults();
        // The log tries a full disk again after a second by the clock of the disk, which does not run by itself.
        replica.disk.advance(Duration::from_secs(1));
    }

    /// Replicas that lost power at a planned operation or point since the last call.
    pub fn take_power_losses(&mut self) -> Vec<usize> {
        std::mem::take(&mut self.power_losses)
    }

    /// Replicas whose log has failed since the last call.
    pub fn take_failed(&mut self) -> Vec<usize> {
        std::mem::take(&mut self.log_failures)
    }

    /// Appends the records of a tick. A full log counts as a failed one.
    pub(super) fn append_log(&mut self, k: usize, shard: usize, out: &Effects) {
        let running = self.replica(k).running_mut();
        if running.failed || out.log.is_empty() {
            return;
        }
        if running.append(shard, out).is_err() {
            return self.log_failed(k);
        }
        self.begin_batch(k);
    }

    /// Writes the staged records, unless a batch is under way. Their sync ends later.
    pub(super) fn begin_batch(&mut self, k: usize) {
        let Some(running) = self.replica(k).running.as_mut().filter(|running| !running.failed) else {
            return;
        };
        match running.write_batch() {
            Ok(false) => {}
            Ok(true) => {
                let (at, incarnation) = (self.sync_ends(k), self.replicas[k - 1].incarnation);
                self.kernel.at(at, Task::Synced { k, incarnation });
            }
            Err(quorate_wal::Error::NoRoom { .. }) if self.watches_space() => {}
            Err(_) => self.log_failed(k),
        }
    }

    pub(super) fn log_synced(&mut self, k: usize, incarnation: u64) {
        let replica = self.replica(k);
        let Some(running) =
            replica.running.as_mut().filter(|r| replica.incarnation == incarnation && !r.failed)
        else {
            return;
        };
        let Some(batch) = running.batch.take() else { return };
        let synced = batch.complete();
        let durable = running.wal.durable_lsn();
        let logged: Vec<_> = (0..running.shards.len())
            .filter_map(|shard| Some((shard, running.newly_durable(shard)?)))
            .collect();
        self.record(k, 0, "synced", [durable.get(), u64::from(synced.is_ok())]);
        if self.detect_power_loss(k) {
            return;
        }
        for (shard, through) in logged {
            self.invariants.logged.on_durable((k, shard), through);
            self.feed(k, shard, Event::Logged { through });
        }
        if synced.is_err() {
            self.log_failed(k);
        } else if !self.replicas[k - 1].paused {
            self.begin_batch(k);
        }
    }

    fn log_failed(&mut self, k: usize) {
        if self.detect_power_loss(k) {
            return;
        }
        if let Some(running) = self.replica(k).running.as_mut().filter(|running| !running.failed) {
            running.failed = true;
            running.batch = None;
            self.log_failures.push(k);
            self.feed_all(k, &Event::LogFailed);
        }
    }

    pub(super) fn sync_hints(&mut self, k: usize, incarnation: u64, target: NodeId) {
        let replica = &mut self.replicas[k - 1];
        if !replica.is_up() || replica.incarnation != incarnation {
            return;
        }
        let synced = replica.with_points(|this| this.running_mut().hints.sync());
        replica.crash_now();
        let Some((synced, running)) = synced.zip(replica.running.as_mut()) else {
            self.detect_power_loss(k);
            return;
        };
        let failed: Vec<_> = synced.into_iter().filter(|(_, r)| r.is_err()).map(|(t, _)| t).collect();
        running.hint_syncs_failed += failed.len() as u64;
        running.counts.hint_log_failed |= !failed.is_empty();
        for append in running.unsynced_hints.iter_mut().filter(|append| failed.contains(&append.target)) {
            append.refused = true;
        }
        let of_target: Vec<_> = running.unsynced_hints.extract_if(.., |hint| hint.target == target).collect();
        let (backlog, shards) = (running.backlog(target), replica.shards);
        if self.detect_power_loss(k) {
            return;
        }
        for shard in 0..shards {
            let here = |append: &&HintAppend| append.shard == shard;
            let settled = of_target.iter().filter(here).count() as u64;
            let refused = of_target.iter().filter(here).filter(|append| append.refused).count() as u64;
            self.feed(k, shard, Event::HintsStored { target, settled, refused, backlog });
        }
    }

    /// Whether replica `k` has no power. If so, it is stopped.
    pub(super) fn detect_power_loss(&mut self, k: usize) -> bool {
        let replica = &self.replicas[k - 1];
        let (dark, up) = (replica.disk.is_powered_off(), replica.is_up());
        if dark && up {
            self.cut_power(k);
            self.power_losses.push(k);
        }
        dark
    }
}

/// Whether a file is a run.
pub(crate) fn is_run(path: &std::path::Path) -> bool {
    path.extension().is_some_and(|it| it == "run")
}

/// The file and offset of a sector, by its index among those that are not empty, modulo their number. `None`: all are
/// empty.
fn sector_of(disk: &SimIo, number: u64) -> Option<(std::path::PathBuf, u64)> {
    let mut places = Vec::new();
    for path in disk.paths() {
        let contents = disk.contents(&path).unwrap_or_default();
        let sectors = contents.chunks(SECTOR_BYTES as usize).zip((0..).step_by(SECTOR_BYTES as usize));
        let full = sectors.filter(|(bytes, _)| bytes.iter().any(|byte| *byte != 0));
        places.extend(full.map(|(_, offset)| (path.clone(), offset)));
    }
    let at = number.checked_rem(places.len() as u64)?;
    Some(places.swap_remove(at as usize))
}
