//! Closes the gaps of a partition whose old sources have all left.
//!
//! A source that is new to a partition has a gap there if anything was ever purged in it. Usually a source that has stayed closes the
//! gap. None stays if the only replica moves, or if the watch turns to the replicas of another data centre. The watcher has missed
//! nothing all the same, if both of these hold for an epoch in which the partition was moving:
//!
//! - An old source has vouched for it in that epoch or later. Replicas are not proven equal during a move, so that source has
//!   reported every deletion that was proven before the move.
//! - Less than `purge_delay` ago, the watch has sent the new source a request that it answered in that epoch or earlier. A proof after
//!   the move needs that source in a later epoch, and its purge follows after `purge_delay`. So that purge has not happened yet. The
//!   only replica of a partition needs no proof, but waits as long after a move.

use std::collections::{BTreeMap, VecDeque};

use quorate_types::{Mono, NodeId, PartitionId};

use super::context::WatchContext;
use super::partitions::Partitions;
use super::source::{LastAnswer, Source};

/// Older epochs are forgotten. That resets the watch only if a new source is still listing their partitions.
const EPOCHS_MAX: usize = 32;

/// One epoch in which partitions were getting new sources.
#[derive(Debug)]
struct Handover {
    epoch: u64,
    moving: Partitions,
    /// Those of them for which a source has vouched in this epoch or later.
    vouched: Partitions,
    /// When each source was last sent a request that it answered in this epoch or earlier.
    asked_at: BTreeMap<SourceStart, Mono>,
    /// When it is forgotten; `None` during its epoch.
    until: Option<Mono>,
}

/// A source until its next restart, which forgets when its moves have ended.
type SourceStart = (NodeId, PartitionId, u64);

impl Handover {
    fn note(&mut self, source: &Source) {
        let Some(LastAnswer { position, asked_at }) = source.last_answer else { return };
        if position.epoch <= self.epoch {
            self.asked_at.insert((source.node, source.partition, position.disk), asked_at);
        }
        if source.last_pass.epoch >= self.epoch {
            self.vouched.add(&source.current().and(&self.moving));
        }
    }
}

/// The recent epochs of a watch in which partitions were getting new sources, oldest first.
#[derive(Debug, Default)]
pub(super) struct Handovers(VecDeque<Handover>);

impl Handovers {
    /// Follows the topology of `cx`, in which the partitions `moving` are getting new sources.
    pub(super) fn follow(&mut self, cx: &WatchContext, moving: &Partitions, sources: &[Source]) {
        let epoch = cx.topology.epoch();
        match self.0.back_mut() {
            Some(last) if last.epoch == epoch => return,
            Some(last) => _ = last.until.get_or_insert(cx.now.mono + cx.purge_delay),
            None => {}
        }
        if moving.is_empty() {
            return;
        }
        let (moving, vouched) = (moving.clone(), Partitions::default());
        let mut handover = Handover { epoch, moving, vouched, asked_at: BTreeMap::new(), until: None };
        for source in sources {
            handover.note(source);
        }
        if self.0.len() == EPOCHS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(handover);
    }

    /// `source` has answered, or has ended a pass.
    pub(super) fn note(&mut self, now: Mono, source: &Source) {
        self.0.retain(|handover| handover.until.is_none_or(|until| now < until));
        self.0.iter_mut().for_each(|handover| handover.note(source));
    }

    /// The partitions in which the watcher has every deletion that `source` had purged or never got at its last answer.
    pub(super) fn complete_for(&self, cx: &WatchContext, source: &Source) -> Partitions {
        let mut complete = Partitions::default();
        let Some(LastAnswer { position, .. }) = source.last_answer else { return complete };
        for handover in &self.0 {
            let asked_at = handover.asked_at.get(&(source.node, source.partition, position.disk));
            if asked_at.is_some_and(|at| cx.now.mono < *at + cx.purge_delay) {
                complete.add(&handover.vouched);
            }
        }
        complete
    }
}
