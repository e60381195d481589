//! Disk faults, and whether they explain what a replica lost.
//!
//! Invariants:
//! - no fault destroys the last intact disk that has the newest topology: no agreement survives that;
//! - a replica that refuses to start from a corrupt disk gets an empty one;
//! - a log that ends before what was durable counts as a lost disk if the disk was corrupt or returned old data.
//!   Otherwise it is a violation.

use std::time::Duration;

use quorate_store::DiskError;
use quorate_wal::TailState;

use super::Run;
use super::faults::FaultEnd;
use crate::cluster::{DiskImage, is_run};
use crate::history::NodeEventKind;
use crate::plan::{Action, Fault, Restart};

/// Whether the corruption of a disk can be noticed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Corruption {
    Visible,
    /// Only after a power cut: until then reads are served from the page cache.
    Cached,
}

/// A copy of a disk, which may replace it later.
pub(super) struct SavedDisk {
    image: DiskImage,
    is_corrupt: bool,
}

/// Why a replica did not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartFailure {
    PowerCut,
    /// A disk fault that may be over the next time.
    Transient,
    /// The data on its disk is not what it wrote.
    Corrupt,
    /// Nothing is wrong with its disk.
    Unexplained,
}

/// Disk faults that were noticed so far.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct KnownFaults {
    writes_misdirected: u64,
    reads_stale: u64,
}

impl Run<'_> {
    /// Whether `fault` may destroy the only intact disk of a voter that has the newest topology.
    pub(super) fn would_erase_epoch(&self, fault: &Fault) -> bool {
        let (Fault::Wipe { node, .. }
        | Fault::OldDisk { node, .. }
        | Fault::Rot { node, .. }
        | Fault::RotAlive { node, .. }
        | Fault::MisdirectWrite { node, .. }) = fault
        else {
            return false;
        };
        self.cluster.voters_with_newest_topology().filter(|k| !self.corrupt_disks.contains_key(k)).eq([*node])
    }

    pub(super) fn disk_fault(&mut self, fault: &Fault) {
        match fault {
            Fault::CutPowerAfter { node, operations, back } => {
                self.planned_restarts.insert(*node, *back);
                self.cluster.cut_power_after(*node, *operations);
            }
            Fault::CrashAt { node, point, nth, moment, back } => {
                self.planned_restarts.insert(*node, *back);
                self.cluster.crash_at(*node, *point, *nth, *moment);
            }
            Fault::FailSync { node, syncs, back } => {
                self.planned_restarts.insert(*node, *back);
                self.cluster.fail_sync_after(*node, *syncs);
            }
            Fault::FailDirSync { node, syncs, back } => {
                self.planned_restarts.insert(*node, *back);
                self.cluster.fail_dir_sync_after(*node, *syncs);
            }
            Fault::FailWrite { node, writes, back } => {
                self.planned_restarts.insert(*node, *back);
                self.cluster.fail_write_after(*node, *writes);
            }
            Fault::MisdirectWrite { node, writes } => self.cluster.misdirect_write_after(*node, *writes),
            _ => self.lasting_disk_fault(fault),
        }
    }

    fn lasting_disk_fault(&mut self, fault: &Fault) {
        let (ms, end) = match fault {
            Fault::ShortWrites { node, one_in, ms } => {
                self.cluster.short_writes(*node, *one_in);
                (ms, FaultEnd::ShortWrites(*node))
            }
            Fault::Full { node, room_bytes, ms } => {
                self.cluster.set_free_space(*node, Some(*room_bytes));
                (ms, FaultEnd::Full(*node))
            }
            Fault::FailReads { node, sector, ms } => {
                self.cluster.fail_reads(*node, *sector);
                (ms, FaultEnd::Reads(fault.name(), *node))
            }
            Fault::StaleReads { node, sector, sectors, reads, ms } => {
                self.cluster.stale_reads(*node, (*sector, *sectors), *reads);
                (ms, FaultEnd::Reads(fault.name(), *node))
            }
            Fault::MemoryFull { node, ms } => {
                self.cluster.set_index_bytes_max(*node, Some(0));
                (ms, FaultEnd::MemoryFull(*node))
            }
            Fault::Stall { node, ms } => {
                self.cluster.stall_disk(*node, Duration::from_millis(*ms));
                (ms, FaultEnd::Stall(*node))
            }
            _ => return self.change_disk(fault),
        };
        self.fault_ends.push((self.after(*ms), end));
    }

    /// Faults after which a disk has other data, most of them with a crash.
    fn change_disk(&mut self, fault: &Fault) {
        match fault {
            Fault::SaveDisk { node } => {
                self.note_disk_faults(*node);
                let saved = SavedDisk {
                    image: self.cluster.disk_image(*node),
                    is_corrupt: self.corrupt_disks.contains_key(node),
                };
                self.saved_disks.insert(*node, saved);
            }
            Fault::Wipe { node, back } => {
                self.kill(*node, *back);
                self.wipe(*node);
            }
            Fault::OldDisk { node, back } => {
                let Some(saved) = self.saved_disks.remove(node) else { return };
                self.kill(*node, *back);
                self.cluster.restore_disk(*node, &saved.image);
                if saved.is_corrupt {
                    self.corrupt_disks.insert(*node, Corruption::Visible);
                }
                self.disk_lost(*node, NodeEventKind::OldDisk);
            }
            Fault::Rot { node, bits, back } => {
                self.kill(*node, *back);
                self.flip_bits(*node, *bits);
            }
            Fault::RotRuns { node, bits, place } => {
                self.cluster.flip_bits_of_runs(*node, *bits, *place);
                self.ever_rotten.insert(*node);
            }
            Fault::RotAlive { node, bits } => self.flip_bits(*node, *bits),
            _ => {}
        }
    }

    fn flip_bits(&mut self, k: usize, bits: u64) {
        self.cluster.flip_bits(k, bits);
        self.ever_rotten.insert(k);
        // The last batch of a hint log may be lost too: it can't be distinguished from a torn tail.
        self.stopped[k] = None;
        self.corrupt_disks.insert(k, Corruption::Visible);
    }

    pub(super) fn wipe(&mut self, k: usize) {
        self.cluster.wipe_disk(k);
        self.corrupt_disks.remove(&k);
        self.disk_lost(k, NodeEventKind::Wipe);
    }

    pub(super) fn disk_lost(&mut self, k: usize, how: NodeEventKind) {
        self.record_node(k, how);
        self.recorder.forget_copies(k);
        self.cluster.forget_promises(k);
        self.cluster.forget_topology(k);
        self.stopped[k] = None;
    }

    /// Takes into account which disk faults happened so far: they say nothing about the next start.
    pub(super) fn note_disk_faults(&mut self, k: usize) {
        let fired = self.cluster.fired(k);
        if fired.writes_misdirected > self.known_faults[k].writes_misdirected {
            self.corrupt_disks.entry(k).or_insert(Corruption::Cached);
        }
        let (writes_misdirected, reads_stale) = (fired.writes_misdirected, fired.reads_stale);
        self.known_faults[k] = KnownFaults { writes_misdirected, reads_stale };
        if self.corrupt_disks.contains_key(&k) {
            self.stopped[k] = None;
        }
    }

    /// After a power cut of node `k`, the page cache no longer hides corruption.
    pub(super) fn lose_page_cache(&mut self, k: usize) {
        self.note_disk_faults(k);
        self.corrupt_disks.entry(k).and_modify(|corruption| *corruption = Corruption::Visible);
    }

    fn is_visibly_corrupt(&self, k: usize) -> bool {
        self.corrupt_disks.get(&k) == Some(&Corruption::Visible)
    }

    /// Why node `k`, which has power, did not start. After the end of all faults no disk fails any more, but data that
    /// was recovered from wrong reads stays.
    pub(super) fn start_failure(&self, k: usize, error: &DiskError) -> StartFailure {
        // Not every start reads all of a run.
        let is_in_run = matches!(error, DiskError::Corrupt { path, .. } if is_run(path));
        if self.is_visibly_corrupt(k)
            || is_in_run && self.ever_rotten.contains(&k)
            || self.is_quiescent && self.had_wrong_data(k)
        {
            StartFailure::Corrupt
        } else if !self.is_quiescent && self.has_planned_disk_fault(k) {
            StartFailure::Transient
        } else {
            StartFailure::Unexplained
        }
    }

    /// Whether the disk of node `k` ever returned other data than was written: then its hints can't be counted.
    pub(super) fn had_wrong_data(&self, k: usize) -> bool {
        let fired = self.cluster.fired(k);
        fired.reads_stale > 0 || fired.writes_misdirected > 0
    }

    /// Checks that the log of node `k`, which has started, has everything that was durable. `tail` is how it ended.
    pub(super) fn check_log_end(&mut self, k: usize, tail: TailState) {
        let had_stale_reads = self.cluster.fired(k).reads_stale > self.known_faults[k].reads_stale;
        let was_corrupt = self.is_visibly_corrupt(k);
        if was_corrupt {
            self.corrupt_disks.remove(&k);
        }
        let is_short = self.cluster.has_lost_records(k);
        if (was_corrupt || had_stale_reads) && (matches!(tail, TailState::Torn { .. }) || is_short) {
            // Corruption of the last batch can't be distinguished from a torn tail.
            self.count("tail lost with a bad disk");
            self.disk_lost(k, NodeEventKind::OldDisk);
        } else if is_short {
            self.violation(None, format!("the log of n{k} ends before what was durable when it stopped"));
        }
        self.note_disk_faults(k);
    }

    /// Records the hint counts of node `k`, which runs, unless its disk is corrupt.
    pub(super) fn record_hints(&mut self, k: usize) {
        self.note_disk_faults(k);
        if !self.corrupt_disks.contains_key(&k) {
            self.recorder.record_hints(&self.cluster, k);
        }
    }

    /// Whether the plan has a fault that can make the disk of node `k` fail at a start.
    fn has_planned_disk_fault(&self, k: usize) -> bool {
        self.plan.steps.iter().any(|step| match &step.act {
            Action::Fault(
                Fault::FailSync { node, .. }
                | Fault::FailWrite { node, .. }
                | Fault::Full { node, .. }
                | Fault::FailReads { node, .. }
                | Fault::StaleReads { node, .. }
                | Fault::FailDirSync { node, .. },
            ) => *node == k,
            _ => false,
        })
    }

    /// Restarts every replica with a corrupt disk after a power cut, so that it finds the corruption.
    pub(super) fn restart_corrupt(&mut self) {
        for k in 1..=self.plan.cluster.nodes {
            self.note_disk_faults(k);
            if self.corrupt_disks.contains_key(&k) && self.cluster.is_up(k) {
                let back = Restart { shards: self.cluster.shards(k), ..Restart::default() };
                self.cut_power(k, back);
            }
        }
    }
}
