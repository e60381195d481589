//! The records of the store, and what they add up to. Writing and replaying both go through [`Index::apply`].

use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};

use openraft::{LogId, LogState, RaftLogId, RaftTypeConfig, Vote};
use quorate_wal::Lsn;
use serde::{Deserialize, Serialize};

/// One record.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub enum Change<C: RaftTypeConfig> {
    Entry(C::Entry),
    /// Supersedes the entries from this index on.
    Truncate(u64),
    State(State<C>),
}

/// All that the store keeps besides entries. It is written whole, so only its newest record is needed.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(bound = "")]
pub struct State<C: RaftTypeConfig> {
    pub vote: Option<Vote<C::NodeId>>,
    pub committed: Option<LogId<C::NodeId>>,
    pub purged: Option<LogId<C::NodeId>>,
}

#[derive(Default)]
pub struct Index<C: RaftTypeConfig> {
    pub state: State<C>,
    state_lsn: Lsn,
    /// By Raft index. Raft appends in that order, so the LSNs ascend too.
    entries: BTreeMap<u64, (LogId<C::NodeId>, Lsn)>,
}

impl<C: RaftTypeConfig> Index<C> {
    pub fn apply(&mut self, lsn: Lsn, change: Change<C>) {
        match change {
            Change::Entry(entry) => {
                let id = entry.get_log_id();
                self.entries.insert(id.index, (id.clone(), lsn));
            }
            Change::Truncate(from) => drop(self.entries.split_off(&from)),
            Change::State(state) => {
                if let Some(purged) = &state.purged {
                    self.entries.extract_if(..=purged.index, |_, _| true).for_each(drop);
                }
                (self.state, self.state_lsn) = (state, lsn);
            }
        }
    }

    /// A replay from this record on gives the same index.
    pub fn oldest_needed(&self) -> Lsn {
        self.entries.values().next().map_or(self.state_lsn, |(_, lsn)| self.state_lsn.min(*lsn))
    }

    pub fn lsns(&self, range: impl RangeBounds<u64>) -> Vec<Lsn> {
        // Given both bounds, the map would panic if the range ends before its start.
        let rest = self.entries.range((range.start_bound(), Bound::Unbounded));
        rest.take_while(|(index, _)| range.contains(*index)).map(|(_, (_, lsn))| *lsn).collect()
    }

    pub fn log_state(&self) -> LogState<C> {
        let last = self.entries.values().next_back().map(|(id, _)| id).or(self.state.purged.as_ref());
        LogState { last_purged_log_id: self.state.purged.clone(), last_log_id: last.cloned() }
    }
}
