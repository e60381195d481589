//! The only voter of a topology finds that the cluster has gone on without it, so its disk is an older copy.
//!
//! Each step needs the saved vote of the only voter. So a sound disk has every decided topology, or has accepted the step to it.
//!
//! Invariant: a topology that the disk has forgotten is not adopted by itself if it has other voters. Writes that this node has taken
//! alone could win against theirs, and once that topology is saved, nothing would show that they were taken alone.

use quorate_types::mutant;

use super::{Agreement, Effect};
use crate::Topology;

impl Agreement {
    /// Whether this node's disk is registered as that of the only voter.
    pub fn is_only_voter(&self) -> bool {
        self.topology().has_only_voter(self.node) && self.is_registered_in(self.topology())
    }

    /// Whether a peer has a later topology with other voters. This node decides nothing until [`Agreement::adopt_missed`] or
    /// [`Agreement::abandon_lineage`].
    pub fn has_missed_voters(&self) -> bool {
        self.missed.is_some()
    }

    /// Takes that topology, unless this node has decided as many steps by itself. Returns whether it did.
    pub fn adopt_missed(&mut self, out: &mut Vec<Effect>) -> bool {
        let Some(missed) = self.missed.take().filter(|missed| missed.epoch() > self.topology().epoch())
        else {
            return false;
        };
        self.adopt(missed);
        self.flush(out);
        true
    }

    /// Moves this node to a lineage of its own, because it has continued an older state of the data. Its peers keep theirs.
    pub fn abandon_lineage(&mut self, out: &mut Vec<Effect>) {
        self.missed = None;
        self.adopt(self.topology().separated(self.topology().hash()));
        self.flush(out);
    }

    /// Whether this node must have voted for the later topology of `epoch`, but knows nothing of that.
    pub(super) fn has_forgotten(&self, epoch: u64) -> bool {
        mutant!(only_voter::OnlyVoterTrusted => return false);
        let last_known = self.topology().epoch() + u64::from(self.state.acceptor.accepted.is_some());
        self.is_only_voter() && epoch > last_known
    }

    pub(super) fn adopt_unless_missed(&mut self, newer: Topology) {
        if self.has_forgotten(newer.epoch()) && !newer.has_only_voter(self.node) {
            (self.missed, self.proposer) = (Some(newer), None);
        } else {
            self.adopt(newer);
        }
    }
}
