//! The acceptor of Paxos: what was promised and accepted for the next epoch.

use quorate_wire::{Ballot, Decree, Phase};

/// A node's vote on the next step, and the largest ballot that it used or promised.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Acceptor {
    /// Ballots below this are refused.
    pub(crate) promised: Option<Ballot>,
    /// The accepted proposal with the largest ballot.
    pub(crate) accepted: Option<(Ballot, Decree)>,
}

impl Acceptor {
    /// Phase 1b.
    pub(crate) fn prepare(&mut self, ballot: Ballot) -> Phase {
        if let Some(promised) = self.promised.filter(|promised| *promised > ballot) {
            return Phase::Nack { promised };
        }
        self.promised = Some(ballot);
        Phase::Promise { accepted: self.accepted.clone() }
    }

    /// Phase 2b.
    pub(crate) fn accept(&mut self, ballot: Ballot, step: Decree) -> Phase {
        if let Some(promised) = self.promised.filter(|promised| *promised > ballot) {
            return Phase::Nack { promised };
        }
        self.promised = Some(ballot);
        self.accepted = Some((ballot, step));
        Phase::Accepted
    }
}
