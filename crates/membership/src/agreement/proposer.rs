//! The proposer of Paxos: one ballot, from its first message to the decision. Not saved.

use std::collections::BTreeMap;

use quorate_types::{DiskId, NodeId};
use quorate_wire::{Ballot, Decree};

use crate::Topology;
use crate::mutants::mutant;

/// The members that promised with their disks, and the step that must be proposed, if one may be decided already.
pub(super) type Promised = (Vec<(NodeId, DiskId)>, Option<Decree>);

/// One ballot of this node.
#[derive(Clone, Debug)]
pub(super) struct Proposer {
    pub(super) ballot: Ballot,
    state: State,
}

#[derive(Clone, Debug)]
enum State {
    /// Phase 1: members that promised, with their disks.
    Preparing { disks: BTreeMap<NodeId, DiskId>, accepted: Option<(Ballot, Decree)> },
    /// Phase 2: members that accepted, with their disks.
    Accepting { step: Decree, disks: BTreeMap<NodeId, DiskId> },
}

impl Proposer {
    pub(super) fn new(ballot: Ballot) -> Proposer {
        Proposer { ballot, state: State::Preparing { disks: BTreeMap::new(), accepted: None } }
    }

    /// Counts a promise. Once there are enough for a step after `current`, returns the members that promised, and the
    /// step that must be proposed because it may be decided already. Then call [`Proposer::propose`].
    pub(super) fn on_promise(
        &mut self,
        from: NodeId,
        disk: DiskId,
        reported: Option<(Ballot, Decree)>,
        current: &Topology,
    ) -> Option<Promised> {
        let State::Preparing { disks, accepted } = &mut self.state else { return None };
        disks.insert(from, disk);
        let ballot = |proposal: &Option<(Ballot, Decree)>| proposal.as_ref().map(|(ballot, _)| *ballot);
        if ballot(&reported) > ballot(accepted) {
            *accepted = reported;
        }
        mutant!(AcceptedIgnored => *accepted = None);
        let step = || accepted.as_ref().map(|(_, step)| step.clone());
        let promised = || (disks.iter().map(|(node, disk)| (*node, *disk)).collect(), step());
        current.is_decided_by(disks).then(promised)
    }

    pub(super) fn propose(&mut self, step: Decree) {
        self.state = State::Accepting { step, disks: BTreeMap::new() };
    }

    /// Counts an acceptance. Returns the step once enough members accepted it as the one after `current`.
    pub(super) fn on_accepted(&mut self, from: NodeId, disk: DiskId, current: &Topology) -> Option<Decree> {
        let State::Accepting { step, disks } = &mut self.state else { return None };
        disks.insert(from, disk);
        current.is_decided_by(disks).then(|| step.clone())
    }
}
