//! The records that one shard has appended to the log of its node, until it has applied them.
//!
//! All shards share the log, so the LSNs of one shard have gaps. A checkpoint may cover the log only up to the first record that the shard
//! has not applied: a start replays the log from there.

use std::collections::VecDeque;

use quorate_wal::Lsn;

/// The records of one tick.
#[derive(Clone, Copy, Debug)]
pub struct Appended {
    /// The LSN of the first.
    pub first: Lsn,
    /// The LSN of the last.
    pub last: Lsn,
    /// The shard's sequence number of the last.
    pub through: u64,
    /// Whether some must be synced whatever the policy.
    pub must_sync: bool,
}

/// How far the log has got.
#[derive(Clone, Copy, Debug)]
pub struct LogMarks {
    /// The last record that satisfies the sync policy.
    pub committed: Lsn,
    /// The last record that survives a power failure.
    pub durable: Lsn,
}

impl Appended {
    /// Whether the shard may apply them.
    #[inline]
    pub fn is_committed(&self, marks: LogMarks) -> bool {
        self.last <= if self.must_sync { marks.durable } else { marks.committed }
    }
}

/// The ticks of a shard, in the order of their records.
#[derive(Clone, Debug, Default)]
pub struct AppendedRecords {
    outstanding: VecDeque<Appended>,
    /// Reported as committed; the shard may not have applied them.
    reported: VecDeque<Appended>,
    has_log_failed: bool,
}

impl AppendedRecords {
    /// Adds the records of the next tick.
    #[inline]
    pub fn push(&mut self, appended: Appended) {
        self.outstanding.push_back(appended);
    }

    /// Those that were not reported as committed yet, the oldest first.
    #[inline]
    pub fn outstanding(&self) -> &VecDeque<Appended> {
        &self.outstanding
    }

    /// The last sequence number that was committed since the last call, which the driver must report to the shard.
    #[inline]
    pub fn newly_committed(&mut self, marks: LogMarks) -> Option<u64> {
        let mut through = None;
        while let Some(oldest) = self.outstanding.pop_front_if(|oldest| oldest.is_committed(marks)) {
            through = Some(oldest.through);
            self.reported.push_back(oldest);
        }
        through
    }

    /// Forgets the records up to the sequence number that the shard has `applied`.
    #[inline]
    pub fn forget_applied(&mut self, applied: u64) {
        while self.reported.pop_front_if(|oldest| oldest.through <= applied).is_some() {}
    }

    /// The log has failed, so the outstanding records will never be committed.
    pub fn on_log_failed(&mut self) {
        self.outstanding.clear();
        self.has_log_failed = true;
    }

    /// The LSN up to which the shard has applied all its records, if the last one that it has `applied` has this sequence number.
    pub fn replay_point(&self, applied: u64, marks: LogMarks) -> Lsn {
        match self.reported.iter().find(|tick| tick.through > applied).or(self.outstanding.front()) {
            Some(oldest) => Lsn::new(oldest.first.get() - 1),
            None if self.has_log_failed => marks.durable,
            None => marks.committed,
        }
    }
}
