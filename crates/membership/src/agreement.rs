//! One node's part in the agreement on the next topology, which is single-decree Paxos for each epoch.
//!
//! A proposer chooses a ballot and asks the members to promise that they will ignore lower ones (*prepare*). Each promise
//! includes the step that the member last accepted in this epoch. With enough promises, the proposer asks the members to *accept*
//! the reported step with the highest ballot, or its own if none was reported. Once enough have accepted, it announces the step
//! as *decided*.
//!
//! Suppose that A proposes to add a node, A and B accept, and A crashes before it announces the decision. C now wants to create a
//! keyspace. It needs B's promise, learns of A's step from it, and must complete that step. The keyspace waits for the next
//! epoch. So no epoch ever gets two topologies (T1), as long as one disk that voted for the first survives.
//!
//! This holds only if no member forgets. A node therefore saves each promise, vote and topology before it sends a message that
//! depends on it, and votes only once its disk is verified not to be an older copy. A disk that the topology does not list may
//! have replaced one that voted, so it counts only if every member votes ([`Topology::is_decided_by`]).
//!
//! Source: Lamport, Paxos Made Simple (2001); one instance per epoch as in Reconfiguring a State Machine (2010).

mod acceptor;
mod disks;
mod local;
mod only_voter;
mod outbox;
mod proposer;

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_types::{DiskId, NodeId, crash_point};
use quorate_wire::{
    Ballot, Decree, DiskMark, DiskReport, PROTOCOL_MAX, PeerMessage, Phase, Step, TopologyEntries,
    TopologyMessage, TopologyView, Vote,
};

pub(crate) use self::acceptor::Acceptor;
use self::outbox::Outbox;
use self::proposer::Proposer;
use crate::mutants::mutant;
use crate::{Saved, Topology, TopologyInvalid};

/// A topology as it is sent.
type Whole = (TopologyView, TopologyEntries);

/// An action for the driver, to be carried out in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Save `state`, replacing the last one, then call [`Agreement::on_persisted`]. Of several, only the last is
    /// needed. If it fails, retry: nothing is sent until it succeeds.
    Persist {
        /// Its number.
        number: u64,
        /// The whole state.
        state: Saved,
    },
    /// Send a message, or drop it if there is no link: it will be repeated if needed.
    Send {
        /// The member.
        to: NodeId,
        /// The message.
        message: PeerMessage,
    },
    /// This topology was decided and is durable here: it is active now.
    Decided(Arc<Topology>),
    /// A message of this peer was refused.
    Refused {
        /// The peer.
        peer: NodeId,
        /// Why.
        why: TopologyInvalid,
    },
}

/// What a node can propose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// To found the cluster. Needs links to all members.
    Found,
    /// To register this node's new disk.
    Admit,
    /// To finish a proposal that it accepted but has not seen decided.
    Finish,
    /// The step of [`Agreement::want`].
    Wanted,
}

/// The agreement as run by one node.
#[derive(Clone, Debug)]
pub struct Agreement {
    node: NodeId,
    /// The state in memory; the outbox tracks how much of it is durable.
    state: Saved,
    is_disk_proven: bool,
    /// The disk that was registered for this node at its start, if that is another one than it has.
    replaced_disk: Option<DiskId>,
    has_unsaved_marks: bool,
    /// A later topology with other voters, which shows that the disk of this only voter is old.
    missed: Option<Topology>,
    /// The marks of the disks that peers have announced in place of their registered ones.
    announced: BTreeMap<NodeId, DiskMark>,
    /// The newest protocol that all founders speak.
    founders_protocol: u16,
    proposer: Option<Proposer>,
    wanted: Option<Decree>,
    /// The topology after the step that was last checked: usually that step is decided next.
    next: Option<(Decree, Topology)>,
    /// The decision that led to the topology, for a peer that lacks only that.
    last: Option<TopologyMessage>,
    /// Linked nodes. They get decisions even if they are no members: they may coordinate requests.
    peers: BTreeSet<NodeId>,
    /// The largest round seen.
    round: u64,
    outbox: Outbox,
}

impl Agreement {
    /// The agreement of `node`, from its saved state. It does not vote until [`Agreement::on_disk_verified`].
    pub fn new(node: NodeId, state: Saved) -> Agreement {
        let outbox = Outbox::default();
        Agreement {
            node,
            replaced_disk: state.topology.disk_of(node).filter(|registered| *registered != state.disk),
            has_unsaved_marks: false,
            missed: None,
            announced: BTreeMap::new(),
            state,
            is_disk_proven: false,
            founders_protocol: PROTOCOL_MAX,
            proposer: None,
            wanted: None,
            next: None,
            last: None,
            peers: BTreeSet::new(),
            round: 0,
            outbox,
        }
    }

    /// This node.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// The newest topology that this node has. Active once [`Effect::Decided`] was returned for it.
    pub fn topology(&self) -> &Arc<Topology> {
        &self.state.topology
    }

    /// This node's disk.
    pub fn disk(&self) -> DiskId {
        self.state.disk
    }

    /// What [`Agreement::propose`] would propose now.
    pub fn due(&self) -> Option<Due> {
        match self.topology().member(self.node) {
            _ if !self.is_disk_proven || self.missed.is_some() => None,
            _ if self.state.acceptor.accepted.is_some() => Some(Due::Finish),
            Some(_) if !self.topology().is_founded() => Some(Due::Found),
            Some(own) if own.disk != Some(self.state.disk) => Some(Due::Admit),
            _ => self.wanted.as_ref().map(|_| Due::Wanted),
        }
    }

    /// Sets the step to propose after [`Agreement::topology`]. It is forgotten with that topology.
    pub fn want(&mut self, step: Option<Decree>) {
        self.wanted = step;
    }

    /// Sets the nodes that are linked.
    pub fn set_peers(&mut self, peers: impl Iterator<Item = NodeId>) {
        self.peers = peers.collect();
    }

    /// Sets the newest protocol that this node and its peers speak. The floor of a founding admits it.
    pub fn set_founders_protocol(&mut self, protocol: u16) {
        self.founders_protocol = protocol;
    }

    /// Adopts and spreads a topology of [`Topology::forced`].
    pub fn force(&mut self, topology: Topology, out: &mut Vec<Effect>) {
        self.adopt(topology);
        for peer in self.learners() {
            self.tell_whole(peer);
        }
        self.flush(out);
    }

    /// Moves this node to a lineage of its own, because its peers have continued an older state of the data.
    pub fn leave_lineage(&mut self, out: &mut Vec<Effect>) {
        self.adopt(self.topology().separated(self.topology().lineage_after_leaving()));
        self.flush(out);
    }

    /// Starts a ballot for what is due. Call it again after a random delay while something is due: concurrent
    /// proposals may block each other, and messages may be lost.
    pub fn propose(&mut self, out: &mut Vec<Effect>) {
        if self.due().is_some() {
            let promised = self.state.acceptor.promised.map_or(0, |ballot| ballot.round);
            let round = self.round.max(promised).saturating_add(1);
            let ballot = Ballot { round, node: self.node, disk: self.state.disk };
            // Saved before it is sent, so that the next ballot after a restart is larger.
            self.state.acceptor.promised = Some(ballot);
            self.outbox.on_change();
            self.proposer = Some(Proposer::new(ballot));
            self.broadcast_vote(ballot, &Phase::Prepare);
        }
        self.flush(out);
    }

    /// A link to `peer` came up: the side with the older topology gets the newer one.
    pub fn on_peer(&mut self, peer: NodeId, out: &mut Vec<Effect>) {
        self.tell_current(peer);
        self.flush(out);
    }

    /// This node's disk contains everything that peers have seen as durable on it: it may vote if the topology
    /// contains it.
    pub fn on_disk_verified(&mut self) {
        self.is_disk_proven = true;
    }

    /// This node's disk turned out to be an older copy. It gets the id `fresh`, has no vote until it is registered,
    /// and lacks all partitions.
    pub fn on_disk_lost(&mut self, fresh: DiskId, out: &mut Vec<Effect>) {
        self.state.replace_disk(self.node, fresh);
        (self.proposer, self.wanted) = (None, None);
        self.is_disk_proven = true;
        self.outbox.on_change();
        self.flush(out);
    }

    /// The state `number` is durable, and all before it.
    pub fn on_persisted(&mut self, number: u64, out: &mut Vec<Effect>) {
        self.outbox.on_persisted(number);
        self.flush(out);
    }

    /// Handles a [`PeerMessage::Topology`] or [`PeerMessage::Vote`] from `peer`; others are ignored.
    pub fn on_message(&mut self, peer: NodeId, message: PeerMessage, out: &mut Vec<Effect>) {
        self.on_reply(peer, message);
        self.flush(out);
    }

    /// Takes the topology of a `seed`, which has `disk` and needs no link.
    pub fn on_seed(&mut self, seed: NodeId, disk: Option<DiskId>, whole: Whole, out: &mut Vec<Effect>) {
        if let Err(why) = self.on_whole(seed, disk, whole) {
            self.outbox.push(Effect::Refused { peer: seed, why });
        }
        self.flush(out);
    }

    /// Returns the effects that need not wait. Messages to this node itself are handled here, once durable like all others.
    fn flush(&mut self, out: &mut Vec<Effect>) {
        loop {
            if let Some(number) = self.outbox.order() {
                self.persist(number, out);
            }
            match self.outbox.ready() {
                Some(Effect::Send { to, message }) if to == self.node => self.on_reply(to, message),
                Some(effect) => out.push(effect),
                None => return,
            }
        }
    }

    fn persist(&mut self, number: u64, out: &mut Vec<Effect>) {
        self.has_unsaved_marks = false;
        out.push(Effect::Persist { number, state: self.state.clone() });
    }

    fn on_reply(&mut self, peer: NodeId, message: PeerMessage) {
        let handled = match message {
            PeerMessage::Vote(vote) => self.on_vote(peer, *vote),
            PeerMessage::Topology(update) => self.on_update(peer, *update),
            _ => Ok(()),
        };
        if let Err(why) = handled {
            self.outbox.push(Effect::Refused { peer, why });
        }
    }

    fn on_update(&mut self, peer: NodeId, update: TopologyMessage) -> Result<(), TopologyInvalid> {
        let (ours, hash) = (self.topology().epoch(), self.topology().hash());
        let disk = self.reported_disk(peer);
        match update {
            TopologyMessage::Disks(DiskReport { epoch, hash: theirs, .. })
            | TopologyMessage::DisksAndStart(DiskReport { epoch, hash: theirs, .. }, _)
            | TopologyMessage::Current { epoch, hash: theirs } => match epoch.cmp(&ours) {
                Ordering::Less => self.tell_newer(peer, theirs),
                Ordering::Equal if theirs != hash => {
                    return Err(TopologyInvalid::Conflict { epoch, ours: hash, theirs });
                }
                Ordering::Equal => {}
                Ordering::Greater => self.tell_current(peer),
            },
            TopologyMessage::Decided { epoch, parent, step } if epoch == ours + 1 => {
                self.check_parent(parent)?;
                if self.awaits_registration() {
                    self.check_voters(peer, disk, &self.topology().after_decree(&step)?)?;
                }
                if self.has_forgotten(epoch) {
                    self.adopt_unless_missed(self.topology().after_decree(&step)?);
                } else {
                    self.apply(step)?;
                }
            }
            TopologyMessage::Decided { epoch, .. } if epoch > ours => self.tell_current(peer),
            TopologyMessage::Decided { .. } => {}
            TopologyMessage::Whole(view) => self.on_whole(peer, disk, (*view, TopologyEntries::default()))?,
            TopologyMessage::WholeWithEntries(view, entries) => {
                self.on_whole(peer, disk, (*view, entries))?;
            }
        }
        Ok(())
    }

    /// `peer`, which has `disk`, has sent its topology.
    fn on_whole(
        &mut self,
        peer: NodeId,
        disk: Option<DiskId>,
        (view, entries): Whole,
    ) -> Result<(), TopologyInvalid> {
        if view.epoch <= self.topology().epoch() {
            return Ok(());
        }
        let newer = self.topology().with_view(view)?.with_entries(entries);
        if !self.may_adopt(&newer) {
            return Err(TopologyInvalid::OtherLineage);
        }
        if self.awaits_registration() {
            self.check_voters(peer, disk, &newer)?;
        }
        self.adopt_unless_missed(newer);
        Ok(())
    }

    /// Whether `newer` follows from this node's topology, or is of the lineage that began when this node was restored.
    fn may_adopt(&self, newer: &Topology) -> bool {
        let ours = self.topology();
        let is_own_restore = newer.restored_from() == ours.lineage()
            && self.is_registered_in(newer)
            && !self.is_registered_in(ours);
        (newer.view().lineage.starts_with(&ours.view().lineage) || is_own_restore)
            && newer.ring().seed() == ours.ring().seed()
    }

    fn check_parent(&self, theirs: u64) -> Result<(), TopologyInvalid> {
        let (epoch, ours) = (self.topology().epoch(), self.topology().hash());
        if theirs == ours { Ok(()) } else { Err(TopologyInvalid::Conflict { epoch, ours, theirs }) }
    }

    fn after(&mut self, step: &Decree) -> Result<Topology, TopologyInvalid> {
        let known = self.next.take().filter(|(checked, _)| checked == step);
        known.map_or_else(|| self.topology().after_decree(step), |(_, next)| Ok(next))
    }

    /// `step` is decided.
    fn apply(&mut self, step: Decree) -> Result<(), TopologyInvalid> {
        let (parent, next) = (self.topology().hash(), self.after(&step)?);
        let epoch = next.epoch();
        self.adopt(next);
        self.last = Some(TopologyMessage::Decided { epoch, parent, step });
        Ok(())
    }

    fn adopt(&mut self, topology: Topology) {
        crash_point!("topology.adopted");
        self.state.behind = self.behind_after(&topology);
        self.state.marks.retain(|node, _| topology.member(*node).is_some());
        Arc::make_mut(&mut self.state.contacts).retain(|node, _| topology.member(*node).is_some());
        self.state.topology = Arc::new(topology);
        for (node, mark) in std::mem::take(&mut self.announced) {
            self.on_mark(node, mark);
        }
        self.state.acceptor = Acceptor::default();
        (self.wanted, self.next, self.last) = (None, None, None);
        // A node whose proposal lost keeps its round, so that it wins the next epoch.
        if self.proposer.take().is_none() {
            self.round = 0;
        }
        self.outbox.on_change();
        self.outbox.push(Effect::Decided(Arc::clone(&self.state.topology)));
    }

    fn on_vote(&mut self, peer: NodeId, vote: Vote) -> Result<(), TopologyInvalid> {
        match vote.epoch.cmp(&(self.topology().epoch() + 1)) {
            // A late vote needs no answer: its sender has the decision, or will request it.
            Ordering::Less if matches!(vote.phase, Phase::Prepare | Phase::Accept { .. }) => {
                self.tell_newer(peer, vote.parent);
            }
            Ordering::Less => {}
            Ordering::Greater => self.tell_current(peer),
            Ordering::Equal => {
                self.check_parent(vote.parent)?;
                self.on_phase(peer, vote)?;
            }
        }
        Ok(())
    }

    fn on_phase(&mut self, peer: NodeId, vote: Vote) -> Result<(), TopologyInvalid> {
        let Vote { ballot, disk, phase, .. } = vote;
        self.round = self.round.max(ballot.round);
        match phase {
            Phase::Prepare => {
                self.answer(peer, ballot, |acceptor| acceptor.prepare(ballot));
                crash_point!("topology.promised");
            }
            Phase::Accept { step } => {
                self.next = Some((step.clone(), self.after(&step)?));
                self.answer(peer, ballot, |acceptor| acceptor.accept(ballot, step));
                crash_point!("topology.accepted");
            }
            Phase::Promise { accepted } => self.on_promise(peer, disk, ballot, accepted),
            Phase::Accepted => self.on_accepted(peer, disk, ballot)?,
            Phase::Nack { promised } => self.round = self.round.max(promised.round),
        }
        Ok(())
    }

    /// Votes, unless this node's disk may be an older copy, which has lost votes.
    fn answer(&mut self, peer: NodeId, ballot: Ballot, vote: impl FnOnce(&mut Acceptor) -> Phase) {
        if !self.is_disk_proven || self.missed.is_some() {
            return;
        }
        let phase = vote(&mut self.state.acceptor);
        mutant!(VoteNotPersisted => return self.send_vote(peer, ballot, phase));
        self.outbox.on_change();
        self.send_vote(peer, ballot, phase);
    }

    /// The proposer that `ballot` belongs to.
    fn proposer_of(&mut self, ballot: Ballot) -> Option<&mut Proposer> {
        self.proposer.as_mut().filter(|proposer| proposer.ballot == ballot)
    }

    fn on_promise(&mut self, from: NodeId, disk: DiskId, ballot: Ballot, accepted: Option<(Ballot, Decree)>) {
        let current = Arc::clone(self.topology());
        let promised =
            self.proposer_of(ballot).and_then(|proposer| proposer.on_promise(from, disk, accepted, &current));
        let Some((disks, accepted)) = promised else { return };
        // Nothing was accepted and nothing is due: no proposal.
        let Some(step) = accepted.or_else(|| self.choice(&disks)) else { return self.proposer = None };
        if let Some(proposer) = &mut self.proposer {
            proposer.propose(step.clone());
        }
        self.broadcast_vote(ballot, &Phase::Accept { step });
    }

    /// The step that this node proposes if it may choose; `disks` are those of the members that promised.
    fn choice(&self, disks: &[(NodeId, DiskId)]) -> Option<Decree> {
        let (node, disk) = (self.node, self.state.disk);
        // Without a registered disk, the promises suffice only if they are of all voters.
        let are_all_new = disks.iter().all(|(node, disk)| self.topology().disk_of(*node) != Some(*disk));
        if !self.topology().is_founded() || are_all_new {
            let mut goal = self.topology().goal();
            for member in &mut goal.members {
                member.disk = disks.iter().find(|(node, _)| *node == member.node).map(|(_, disk)| *disk);
            }
            let topology = self.topology();
            let entries =
                (!topology.is_founded()).then(|| topology.entries_when_founded(self.founders_protocol));
            return Some(Decree { step: Step::Found(Box::new(goal)), entries });
        }
        let is_unregistered = self.topology().member(node).is_some_and(|own| own.disk != Some(disk));
        let decree = if is_unregistered { Step::Admit { node, disk }.into() } else { self.wanted.clone()? };
        // What a peer without a link has reported may be older than its registration.
        let has_new_disk = |peer| {
            self.peers.contains(&peer)
                && self.reported_disk(peer).is_some_and(|disk| self.topology().disk_of(peer) != Some(disk))
        };
        Some(self.topology().noting_losses(decree, has_new_disk))
    }

    fn on_accepted(&mut self, from: NodeId, disk: DiskId, ballot: Ballot) -> Result<(), TopologyInvalid> {
        let current = Arc::clone(self.topology());
        let decided =
            self.proposer_of(ballot).and_then(|proposer| proposer.on_accepted(from, disk, &current));
        let Some(step) = decided else { return Ok(()) };
        self.proposer = None;
        self.apply(step)?;
        for peer in self.learners() {
            self.tell_newer(peer, current.hash());
        }
        Ok(())
    }

    /// The other nodes that need a new topology.
    fn learners(&self) -> BTreeSet<NodeId> {
        let members = self.topology().members().iter().map(|member| member.node);
        members.chain(self.peers.iter().copied()).filter(|node| *node != self.node).collect()
    }

    fn broadcast_vote(&mut self, ballot: Ballot, phase: &Phase) {
        for peer in self.topology().voters().to_vec() {
            self.send_vote(peer, ballot, phase.clone());
        }
    }

    fn send_vote(&mut self, peer: NodeId, ballot: Ballot, phase: Phase) {
        let (epoch, parent) = (self.topology().epoch() + 1, self.topology().hash());
        let vote = Vote { epoch, parent, ballot, disk: self.state.disk, phase };
        self.send(peer, PeerMessage::Vote(Box::new(vote)));
    }

    fn tell_current(&mut self, peer: NodeId) {
        let (epoch, hash) = (self.topology().epoch(), self.topology().hash());
        self.send(peer, PeerMessage::Topology(Box::new(TopologyMessage::Current { epoch, hash })));
    }

    /// Brings a peer up to date whose topology has the hash `theirs`.
    fn tell_newer(&mut self, peer: NodeId, theirs: u64) {
        match &self.last {
            Some(last @ TopologyMessage::Decided { parent, .. }) if *parent == theirs => {
                self.send(peer, PeerMessage::Topology(Box::new(last.clone())));
            }
            _ => self.tell_whole(peer),
        }
    }

    fn tell_whole(&mut self, peer: NodeId) {
        let view = Box::new(self.topology().view().clone());
        let whole = match self.topology().entries() {
            none if none.is_empty() => TopologyMessage::Whole(view),
            entries => TopologyMessage::WholeWithEntries(view, entries.clone()),
        };
        self.send(peer, PeerMessage::Topology(Box::new(whole)));
    }

    fn send(&mut self, to: NodeId, message: PeerMessage) {
        self.outbox.push(Effect::Send { to, message });
    }
}
