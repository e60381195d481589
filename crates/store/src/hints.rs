//! Hints kept on disk for replicas that did not acknowledge: one log per target.
//!
//! Invariants:
//! - a log is made at the first hint for its target, and is stored in `hints/NODE/` of the data directory, whatever the
//!   number of shards;
//! - a hint counts as durable after [`HintLogs::sync`] and not before;
//! - at most `bytes_per_target_max` per target; further hints are refused with an error, never dropped silently;
//! - only [`HintLogs::delivered`] and [`HintLogs::discard`] remove a hint of an intact log; after a crash some may be delivered again;
//! - a damaged log is set aside and [reported](HintLogs::take_damaged), and the hints of its successor have higher numbers;
//! - a log is reopened after a disk error: a failed sync loses only the hints that it covered.
//!
//! Source: CASSANDRA-6230 (append-only files per target), -11960 (resumable delivery), -12728 (torn tails).

mod damage;
mod pending;
mod recent;
mod target;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_types::NodeId;
use quorate_wal::{Io, Lsn};

use crate::disk;
use crate::error::DiskError;
use crate::hint::{Hint, HintNumber};
pub use damage::DamagedHints;
use target::TargetLog;

/// An open log counts as damaged after so many read errors in a row.
const READ_ERRORS_MAX: u32 = 8;
/// More than the LSNs that one log ever uses.
const NUMBERS_PER_LOG: u64 = 1 << 44;

/// Limits of the hint logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HintOptions {
    /// Bytes of each segment: 4 MiB by default. A hint of up to 1 MiB must fit into half of it; a larger one gets larger
    /// segments if it needs them.
    pub segment_bytes: u64,
    /// Bytes of hints that may wait for one target: 256 MiB by default.
    pub bytes_per_target_max: u64,
}

impl Default for HintOptions {
    fn default() -> HintOptions {
        HintOptions { segment_bytes: 4 << 20, bytes_per_target_max: 256 << 20 }
    }
}

/// The pending hints of one target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HintStatus {
    /// The target.
    pub target: NodeId,
    /// Hints that survive a power cut.
    pub durable: u64,
    /// Hints taken, those not yet synced too.
    pub taken: u64,
    /// The size of these hints in bytes.
    pub bytes: u64,
    /// When the oldest was taken, wall milliseconds since the Unix epoch, at most a second too early.
    pub oldest_wall_ms: Option<u64>,
}

/// The hint logs of one node. One owner; the calls block on the disk.
pub struct HintLogs {
    io: Arc<dyn Io>,
    dir: PathBuf,
    options: HintOptions,
    logs: BTreeMap<NodeId, TargetLog>,
    /// For the targets whose log was set aside: what is added to an LSN of the new log to get the hint's number.
    offsets: BTreeMap<NodeId, u64>,
    damaged: Vec<DamagedHints>,
}

impl HintLogs {
    /// The hint logs of the data directory `data_dir`; reads each of them once. Open the directory itself first
    /// ([`disk::open_lazily`]): its lock covers these.
    pub fn open(io: Arc<dyn Io>, data_dir: &Path, options: HintOptions) -> Result<HintLogs, DiskError> {
        let dir = data_dir.join("hints");
        let mut logs = HintLogs {
            io,
            dir,
            options,
            logs: BTreeMap::new(),
            offsets: BTreeMap::new(),
            damaged: Vec::new(),
        };
        for target in disk::names(&*logs.io, &logs.dir)?.iter().filter_map(|name| target_of(name)) {
            logs.log(target)?;
        }
        Ok(logs)
    }

    /// Changes [`HintOptions::bytes_per_target_max`]. Hints beyond a lower limit are kept.
    pub fn set_bytes_per_target_max(&mut self, bytes: u64) {
        self.options.bytes_per_target_max = bytes;
        self.logs.values_mut().for_each(|log| log.set_bytes_max(bytes));
    }

    /// The number of logs that had a torn tail when last opened.
    pub fn torn(&self) -> u64 {
        self.logs.values().filter(|log| log.was_torn()).count() as u64
    }

    /// The logs that were set aside since the last call. Their hints have left [`HintLogs::status`].
    pub fn take_damaged(&mut self) -> Vec<DamagedHints> {
        std::mem::take(&mut self.damaged)
    }

    /// Appends a hint for `target`; durable after [`HintLogs::sync`].
    ///
    /// [`DiskError::HintsFull`] and errors of the log mean that it was not stored.
    pub fn append(&mut self, target: NodeId, hint: &Hint) -> Result<HintNumber, DiskError> {
        let log = self.log(target)?;
        let taken = log.append(hint);
        if let Err(failure) = &taken
            && !matches!(
                failure,
                DiskError::HintsFull { .. } | DiskError::Wal(quorate_wal::Error::TooLarge { .. })
            )
        {
            log.recover(failure.clone());
            if log.has_stopped() {
                self.set_aside_if_damaged(target, failure)?;
            }
        }
        taken.map(|lsn| HintNumber(lsn.0 + self.offset(target)))
    }

    /// Syncs all hints. Returns the last durable hint, or the error, for each target that had something to sync.
    ///
    /// After an error the hints since the last sync don't count, though some may be delivered; the log stays usable.
    pub fn sync(&mut self) -> Vec<(NodeId, Result<HintNumber, DiskError>)> {
        let synced = self.logs.iter_mut().filter_map(|(&target, log)| {
            let offset = self.offsets.get(&target).unwrap_or(&0);
            Some((target, log.sync().transpose()?.map(|lsn| HintNumber(lsn.0 + offset))))
        });
        synced.collect()
    }

    /// Durable hints for `target` above `after`, in order, one at least if there is one, until they pass `bytes_max`.
    pub fn page(
        &mut self,
        target: NodeId,
        after: HintNumber,
        bytes_max: usize,
    ) -> Result<Vec<(HintNumber, Hint)>, DiskError> {
        let offset = self.offset(target);
        let after = HintNumber(after.0.saturating_sub(offset));
        let Some(log) = self.logs.get_mut(&target) else { return Ok(Vec::new()) };
        let page = log.page(after, bytes_max).or_else(|failure| {
            if !log.has_stopped() {
                return Err(failure);
            }
            log.recover(failure);
            log.page(after, bytes_max)
        });
        match page {
            Ok(page) => {
                log.read_errors = 0;
                Ok(page.into_iter().map(|(lsn, hint)| (HintNumber(lsn.0 + offset), hint)).collect())
            }
            Err(failure) => self.set_aside_if_damaged(target, &failure).map(|()| Vec::new()),
        }
    }

    /// `target` has all its hints up to `through`: they are deleted, their segments recycled. Durable with the
    /// next [`HintLogs::sync`]; until then a crash brings them back.
    pub fn delivered(&mut self, target: NodeId, through: HintNumber) -> Result<(), DiskError> {
        let through = HintNumber(through.0.saturating_sub(self.offset(target)));
        self.logs.get_mut(&target).map_or(Ok(()), |log| log.delivered(through))
    }

    /// Deletes the hints for `target` to free their disk space. After an error, they may come back with the next start.
    pub fn discard(&mut self, target: NodeId) -> Result<(), DiskError> {
        self.logs.get_mut(&target).map_or(Ok(()), TargetLog::discard)
    }

    /// Removes the bytes of delivered and discarded hints, except from logs with pending ones and those that `erased` names. Adds
    /// to `erased`, and also deletes the logs that were set aside.
    pub fn erase(&mut self, erased: &mut BTreeSet<NodeId>) -> Result<(), DiskError> {
        for (target, log) in &mut self.logs {
            if !erased.contains(target) && log.erase()? {
                erased.insert(*target);
            }
        }
        damage::remove_all(&*self.io, &self.dir)
    }

    /// The size of all pending hints.
    pub fn bytes(&self) -> u64 {
        self.logs.values().map(|log| log.status().bytes).sum()
    }

    /// The status of each target with pending hints.
    pub fn status(&self) -> Vec<HintStatus> {
        self.logs.values().map(TargetLog::status).filter(|status| status.taken > 0).collect()
    }

    /// The targets with pending hints.
    pub fn targets(&self) -> Vec<NodeId> {
        self.status().iter().map(|status| status.target).collect()
    }

    /// Syncs and closes all logs; returns the first error after trying all.
    pub fn close(self) -> Result<(), DiskError> {
        let results: Vec<_> = self.logs.values().map(TargetLog::close).collect();
        results.into_iter().collect()
    }

    fn offset(&self, target: NodeId) -> u64 {
        self.offsets.get(&target).copied().unwrap_or(0)
    }

    /// Sets the log of `target` aside if `failure` shows that it is damaged. Any other failure is returned.
    fn set_aside_if_damaged(&mut self, target: NodeId, failure: &DiskError) -> Result<(), DiskError> {
        let problem = damage::problem(failure).ok_or_else(|| failure.clone())?;
        if let Some(log) = self.logs.get_mut(&target).filter(|_| damage::is_read_error(failure)) {
            log.read_errors += 1;
            if log.read_errors < READ_ERRORS_MAX {
                return Err(failure.clone());
            }
        }
        if self.logs.remove(&target).is_some() {
            *self.offsets.entry(target).or_default() += NUMBERS_PER_LOG;
        }
        let moved_to = damage::move_aside(&*self.io, &self.dir.join(target.to_string()))?;
        self.damaged.push(DamagedHints { target, moved_to, problem });
        Ok(())
    }

    fn open_log(&self, target: NodeId) -> Result<TargetLog, DiskError> {
        TargetLog::open(
            Arc::clone(&self.io),
            self.dir.join(target.to_string()),
            target,
            self.options,
            Lsn::ZERO,
        )
    }

    fn log(&mut self, target: NodeId) -> Result<&mut TargetLog, DiskError> {
        if !self.logs.contains_key(&target) {
            let log = self.open_log(target).or_else(|failure| {
                self.set_aside_if_damaged(target, &failure)?;
                self.open_log(target)
            })?;
            self.logs.insert(target, log);
        }
        Ok(self.logs.get_mut(&target).expect("it is there or was inserted above"))
    }
}

/// The target of a hint directory with this name.
fn target_of(name: &str) -> Option<NodeId> {
    let node = NodeId(u32::from_str_radix(name, 16).ok()?);
    (node.to_string() == name).then_some(node)
}
