//! Counts of what a history contains.

use std::collections::BTreeMap;

use quorate_types::Version;
use serde::Serialize;

use super::durability::{ReadIndex, Survival, newest_first};
use super::freshness::acknowledged;
use super::register::Register;
use crate::history::{History, OpKind};

/// How much a history contains. It shows whether a check that passed had anything to examine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Statistics {
    /// Operations by request, then by their first answer.
    pub operations: BTreeMap<&'static str, BTreeMap<&'static str, u64>>,
    /// Keys.
    pub keys: u64,
    /// Reads of single keys and entries of scans, by level.
    pub reads: BTreeMap<String, Reads>,
    /// Acknowledged writes.
    pub writes: Writes,
    /// *Sometimes* counters.
    pub sometimes: BTreeMap<String, u64>,
    /// The number of the last line, if it is incomplete and was ignored.
    pub torn_line: Option<u64>,
}

/// The reads at one level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Reads {
    /// All that were answered.
    pub answered: u64,
    /// Those that returned an older version than some write that was acknowledged, at any level, before they began. At
    /// weak levels that is no violation. A read that finds nothing where a deletion or expiry may have been purged is not stale.
    pub stale: u64,
}

/// Acknowledged writes by what became of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Writes {
    /// All of them.
    pub acknowledged: u64,
    /// Every read that must return them, or something newer, does.
    pub kept: u64,
    /// The last read that must return them does not. Only the newest such write of each key.
    pub lost: u64,
    /// Older writes of which the same is true.
    pub overshadowed: u64,
    /// A read that must return them did not, but a later one did.
    pub stale: u64,
    /// No read had to return them.
    pub never_read: u64,
    /// The longest time from an acknowledgement to a read that wrongly missed the write, nanoseconds.
    pub stale_for_max_ns: u64,
}

impl Statistics {
    pub(super) fn of(history: &History) -> Statistics {
        let mut statistics = Statistics {
            keys: history.keys().len() as u64,
            torn_line: history.torn_line(),
            ..Statistics::default()
        };
        for op in history.ops() {
            let request = match op.kind {
                OpKind::Get(_) => "get",
                OpKind::Put { .. } => "put",
                OpKind::Delete(_) => "delete",
                OpKind::Scan => "scan",
                OpKind::Truncate => "truncate",
            };
            let answer = op.answers.first().map_or("unanswered", |answer| answer.outcome.kind());
            *statistics.operations.entry(request).or_default().entry(answer).or_default() += 1;
        }
        for counter in &history.observed().sometimes {
            *statistics.sometimes.entry(counter.name.clone()).or_default() += counter.times;
        }
        statistics
    }

    pub(super) fn add(&mut self, register: &Register<'_>) {
        self.add_reads(register);
        let reads = ReadIndex::new(register);
        let mut is_lost = false;
        for write in newest_first(register).into_iter().filter(|write| write.first_ack().is_some()) {
            let writes = &mut self.writes;
            writes.acknowledged += 1;
            match reads.survival(register, write) {
                Survival::Kept => writes.kept += 1,
                Survival::Lost { .. } if is_lost => writes.overshadowed += 1,
                Survival::Lost { .. } => {
                    writes.lost += 1;
                    is_lost = true;
                }
                Survival::Stale { for_ns } => {
                    writes.stale += 1;
                    writes.stale_for_max_ns = writes.stale_for_max_ns.max(for_ns);
                }
                Survival::NeverRead => writes.never_read += 1,
            }
        }
    }

    fn add_reads(&mut self, register: &Register<'_>) {
        let mut acknowledged = acknowledged(register);
        acknowledged.sort_by_key(|known| known.from);
        let mut acknowledged = acknowledged.into_iter().peekable();
        let mut newest: Option<Version> = None;
        for read in &register.reads {
            while let Some(known) = acknowledged.next_if(|known| known.from < read.begun) {
                newest = newest.max(Some(known.version));
            }
            let reads = self.reads.entry(read.level.to_string()).or_default();
            reads.answered += 1;
            reads.stale += u64::from(read.newest() < newest);
        }
    }
}
