//! Runs the agreement on the topology: once per node, in shard 0, over the links to the shards 0 of the other members.
//!
//! Invariants:
//! - the first message on each link between two shards 0 is a [`DiskReport`];
//! - peers with a protocol before [`PROTOCOL_REPAIR`] get no message; while one is a member, the cluster is not founded.
//!
//! **A restored older copy of a disk** is detected by its log, which ends before a record that a peer knew to be durable. Each
//! node reports to its peers up to where its log is durable, for the writes of all its shards, as they share one log. That
//! costs no record and no sync, and an idle node reports nothing. A clock ceiling would need both, and grows with the fastest
//! clock rather than with each write. Writes acknowledged less than [`REPORT_EVERY`] before the node stopped are not covered.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_coordinator::Liveness;
use quorate_membership::{Agreement, Effect, PartitionSet, Saved, Topology, TopologyInvalid};
use quorate_ring::Ring;
use quorate_store::disk::FirstTopology;
use quorate_types::{DiskId, Generation, Mono, NodeId, Now, PartitionId};
use quorate_wire::{DiskMark, DiskReport, PROTOCOL_REPAIR, PeerMessage, TopologyMessage};

use super::Shard;
use super::topology::{ActiveTopology, ShardTopology, TopologyUpdate};
use crate::effects::{Effects, TopologyState};
use crate::event::{LinkId, LinkPeer};

/// The least time between two reports to a peer.
const REPORT_EVERY: Duration = Duration::from_millis(250);
/// Reports are repeated after this time without a change: the peer may have missed a decision.
const REPEAT_EVERY: Duration = Duration::from_secs(5);
/// How long a starting node waits for links to the other members after the first link: running members are linked by then.
const LINKED_WITHIN: Duration = Duration::from_millis(200);
/// The shortest delay before a proposal, and how often it doubles.
const PROPOSE_AFTER: Duration = Duration::from_millis(20);
const DOUBLINGS_MAX: u32 = 8;

/// The state with which a node joins the agreement.
#[derive(Clone, Debug)]
pub struct AgreementStart {
    saved: Saved,
    /// The last LSN in the log when it was opened.
    log_end: u64,
    /// The new id of this disk if it turns out to be an older copy.
    spare: DiskId,
}

impl AgreementStart {
    /// The first content of the file `topology` of `node`, on a disk that gets the id `disk`.
    pub fn first(node: NodeId, disk: DiskId, ring: &Arc<Ring>) -> FirstTopology {
        let encode = |saved: Saved| saved.encode().expect("memory suffices for a topology");
        FirstTopology {
            in_empty: encode(Saved::empty(disk, node, Arc::clone(ring))),
            beside_data: encode(Saved::first(disk, Arc::clone(ring))),
        }
    }

    /// From the content of the file, the last LSN of the log, and an unused disk id.
    ///
    /// # Errors
    /// `payload` was not written by a node.
    pub fn new(
        payload: &[u8],
        log_end: u64,
        spare: DiskId,
        ring: &Arc<Ring>,
    ) -> Result<AgreementStart, TopologyInvalid> {
        Ok(AgreementStart { saved: Saved::decode(payload, ring)?, log_end, spare })
    }
}

/// A member that is linked to this shard 0.
#[derive(Debug, Default)]
struct LinkedPeer {
    links: Vec<LinkId>,
    /// Whether it has reported its disk since the first of these links came up.
    has_reported: bool,
}

/// Whether a starting node still waits for links to the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LinkWait {
    /// Until the first link.
    First,
    /// For the other members, until this time.
    Until(Mono),
    /// No longer: members without a link are down.
    Over,
}

/// The agreement of a node, with its links and timers.
#[derive(Debug)]
pub(super) struct AgreementDriver {
    machine: Agreement,
    /// Effects to carry out at the end of the tick.
    effects: Vec<Effect>,
    active: Arc<Topology>,
    linked: BTreeMap<NodeId, LinkedPeer>,
    generation: Generation,
    log_end: u64,
    spare: Option<DiskId>,
    is_disk_verified: bool,
    /// Whether anything changed that the end of the tick must handle.
    has_changed: bool,
    /// The last refused topology of each peer, so that it is reported once.
    refused: BTreeMap<NodeId, TopologyInvalid>,
    wait: LinkWait,
    /// Whether a peer reported that the cluster may be founded, with another disk for this node.
    is_replaced: bool,
    attempts: u32,
    propose_at: Option<Mono>,
    /// Up to where our log is durable, and how much of that was reported.
    durable: u64,
    reported: u64,
    report_at: Mono,
    repeat_at: Mono,
}

impl Shard {
    /// Lets the shard take part in the agreement. All shards of a node start with the same state.
    ///
    /// Without this, every partition counts as complete, and no node of the cluster may take part.
    #[must_use]
    pub fn with_agreement(mut self, start: &AgreementStart) -> Shard {
        let AgreementStart { saved, log_end, spare } = start.clone();
        let mut agreement = Agreement::new(self.config.node, saved);
        let is_alone = agreement.topology().members().len() == 1;
        if is_alone {
            agreement.on_disk_verified();
        }
        let agreement = AgreementDriver {
            active: Arc::clone(agreement.topology()),
            machine: agreement,
            effects: Vec::new(),
            linked: BTreeMap::new(),
            log_end,
            spare: Some(spare),
            is_disk_verified: is_alone,
            has_changed: true,
            refused: BTreeMap::new(),
            generation: self.config.generation,
            wait: LinkWait::First,
            is_replaced: false,
            attempts: 0,
            propose_at: None,
            durable: log_end,
            reported: 0,
            report_at: Mono(0),
            repeat_at: Mono(0),
        };
        self.topology = ShardTopology::of(agreement.update(self.topology.placement()));
        self.coordinator.on_topology(Arc::clone(self.topology.placement()));
        self.agreement = (self.config.shard == 0).then(|| Box::new(agreement));
        self
    }

    /// The node's log is durable up to this LSN. Only shard 0 needs it.
    pub fn on_log_durable(&mut self, lsn: u64) {
        if let Some(agreement) = &mut self.agreement {
            agreement.durable = lsn;
        }
    }

    /// A link came up: if it connects two shards 0, sends a disk report first.
    pub(super) fn send_disk_report(
        &mut self,
        now: Now,
        link: LinkId,
        protocol: u16,
        peer: &LinkPeer,
        out: &mut Effects,
    ) {
        let Some(agreement) = self.agreement.as_mut().filter(|_| peer.shard == 0) else { return };
        if protocol < PROTOCOL_REPAIR {
            return;
        }
        if agreement.wait == LinkWait::First {
            agreement.wait = LinkWait::Until(now.mono + LINKED_WITHIN);
        }
        agreement.linked.entry(peer.node).or_default().links.push(link);
        out.sends.push((link, agreement.report(peer.node)));
    }

    /// A link ended. The disk that its peer reported is kept.
    pub(super) fn on_agreement_link_down(&mut self, link: LinkId) {
        let Some(agreement) = &mut self.agreement else { return };
        let Some(linked) = agreement.linked.values_mut().find(|linked| linked.links.contains(&link)) else {
            return;
        };
        linked.links.retain(|other| *other != link);
        if linked.links.is_empty() {
            agreement.linked.retain(|_, linked| !linked.links.is_empty());
            agreement.machine.save(&mut agreement.effects);
            agreement.has_changed = true;
        }
    }

    /// The state `number` is durable.
    pub(super) fn on_topology_saved(&mut self, number: u64) {
        if let Some(agreement) = &mut self.agreement {
            agreement.machine.on_persisted(number, &mut agreement.effects);
            agreement.has_changed = true;
        }
    }

    /// A `Topology` or `Vote` message from a peer.
    pub(super) fn on_agreement(&mut self, peer: NodeId, message: PeerMessage, out: &mut Effects) {
        let Some(agreement) = &mut self.agreement else { return self.counters.messages_unexpected += 1 };
        if let PeerMessage::Topology(update) = &message
            && let TopologyMessage::Disks(report) = &**update
        {
            agreement.on_report(peer, report);
            let link = agreement.link_to(peer).filter(|_| report.asks);
            out.sends.extend(link.map(|link| (link, agreement.report(peer))));
        }
        agreement.machine.on_message(peer, message, &mut agreement.effects);
        agreement.has_changed = true;
    }

    pub(super) fn complete(&mut self, partition: PartitionId) {
        if let Some(agreement) = &mut self.agreement {
            agreement.machine.on_pulled(partition, &mut agreement.effects);
            agreement.has_changed = true;
        }
    }

    /// Runs the agreement at the end of a tick.
    pub(super) fn continue_agreement(&mut self, now: Now, out: &mut Effects) {
        let is_due = |agreement: &mut Box<AgreementDriver>| agreement.is_due(now.mono);
        let Some(mut agreement) = self.agreement.take_if(is_due) else { return };
        let is_alive = |node: &NodeId| self.peers.is_alive(*node);
        agreement.verify_disk(now.mono, is_alive);
        agreement.propose_if_due(now.mono);
        agreement.report_to_all(now.mono, out);
        agreement.carry_out(out);
        agreement.has_changed = false;
        let update = agreement.update(self.topology.placement());
        self.agreement = Some(agreement);
        if !self.topology.is(&update) {
            out.topology_updates.push(TopologyUpdate::Active(update.clone()));
            self.apply_topology(now, update, out);
        }
    }

    pub(super) fn next_agreement(&self) -> Option<Mono> {
        let agreement = self.agreement.as_deref()?;
        let wait = if let LinkWait::Until(end) = agreement.wait { Some(end) } else { None };
        [agreement.propose_at, wait].into_iter().flatten().min()
    }
}

impl AgreementDriver {
    /// Whether the agreement has anything to do in a tick that ends at `now`: usually not.
    fn is_due(&self, now: Mono) -> bool {
        let is_past = |at: Option<Mono>| at.is_some_and(|at| at <= now);
        let has_waited = matches!(self.wait, LinkWait::Until(end) if end <= now);
        self.has_changed || self.report_at <= now || is_past(self.propose_at) || has_waited
    }

    fn link_to(&self, peer: NodeId) -> Option<LinkId> {
        self.linked.get(&peer)?.links.last().copied()
    }

    fn report(&self, peer: NodeId) -> PeerMessage {
        let topology = self.machine.topology();
        PeerMessage::Topology(Box::new(TopologyMessage::Disks(DiskReport {
            epoch: topology.epoch(),
            hash: topology.hash(),
            own: DiskMark { disk: self.machine.disk(), generation: self.generation, durable: self.durable },
            reported: self.machine.last_mark_of(peer),
            recorded: self.machine.recorded(peer),
            asks: self.linked.get(&peer).is_none_or(|linked| !linked.has_reported),
        })))
    }

    fn on_report(&mut self, peer: NodeId, report: &DiskReport) {
        if let Some(linked) = self.linked.get_mut(&peer) {
            linked.has_reported = true;
        }
        self.machine.on_mark(peer, report.own);
        let own = self.machine.disk();
        self.is_replaced |= report.recorded.is_some_and(|recorded| recorded != own);
        // Since this start we reported no more than is durable; before it, no more than the log had when it was opened.
        let held =
            |mark: &DiskMark| if mark.generation == self.generation { self.durable } else { self.log_end };
        let had_more = |mark: DiskMark| mark.disk == own && mark.durable > held(&mark);
        if report.reported.is_some_and(had_more)
            && let Some(spare) = self.spare.take()
        {
            self.machine.on_disk_lost(spare, &mut self.effects);
        }
    }

    /// Verifies our disk once all reachable members have reported up to where they saw its log durable.
    fn verify_disk(&mut self, now: Mono, is_alive: impl Fn(&NodeId) -> bool) {
        if matches!(self.wait, LinkWait::Until(end) if end <= now) {
            self.wait = LinkWait::Over;
        }
        if self.is_disk_verified || self.linked.is_empty() {
            return;
        }
        let others = self.machine.topology().members().len() - 1;
        let has_reported = |(node, linked): (&NodeId, &LinkedPeer)| linked.has_reported || !is_alive(node);
        if self.linked.iter().all(has_reported)
            && (self.linked.len() >= others || self.wait == LinkWait::Over)
        {
            self.is_disk_verified = true;
            self.machine.on_disk_verified();
        }
    }

    /// Proposes what is due if a majority is linked, repeatedly, after a growing delay that differs between nodes.
    fn propose_if_due(&mut self, now: Mono) {
        let topology = self.machine.topology();
        let suffice = self.linked.len() + 1 >= topology.votes_required();
        if !suffice || self.machine.due().is_none() {
            return (self.attempts, self.propose_at) = (0, None);
        }
        let is_alone = topology.members().len() == 1;
        let node = self.machine.node();
        match self.propose_at {
            Some(at) if at <= now => {}
            None if is_alone => {}
            Some(_) => return,
            None => return self.propose_at = Some(now + delay(node, self.attempts)),
        }
        self.attempts += 1;
        self.propose_at = Some(now + delay(node, self.attempts));
        self.machine.propose(&mut self.effects);
    }

    /// Reports to peers that have not reported to us, and to all if more of our log is durable.
    fn report_to_all(&mut self, now: Mono, out: &mut Effects) {
        if now < self.report_at {
            return;
        }
        self.report_at = now + REPORT_EVERY;
        let is_news = self.reported != self.durable || self.repeat_at <= now;
        if is_news {
            self.repeat_at = now + REPEAT_EVERY;
        }
        let wait = self.linked.iter().filter(|(_, linked)| is_news || !linked.has_reported);
        let reports = wait.filter_map(|(peer, linked)| Some((*linked.links.last()?, self.report(*peer))));
        out.sends.extend(reports);
        self.reported = self.durable;
    }

    fn carry_out(&mut self, out: &mut Effects) {
        for effect in std::mem::take(&mut self.effects) {
            match effect {
                Effect::Persist { number, state } => {
                    let payload = state.encode().expect("memory suffices for a topology");
                    out.topology = Some(TopologyState { number, payload });
                }
                Effect::Send { to, message } => {
                    out.sends.extend(self.link_to(to).map(|link| (link, message)));
                }
                Effect::Decided(topology) => self.active = topology,
                Effect::Refused { peer, why } => {
                    if self.refused.insert(peer, why.clone()).as_ref() != Some(&why) {
                        out.topologies_refused.push((peer, why));
                    }
                }
            }
        }
    }

    /// The active topology. Before the cluster is founded an empty disk counts as complete, as no other one is known,
    /// unless a peer reports that the cluster may be founded.
    fn update(&self, placement: &Arc<Topology>) -> ActiveTopology {
        let own = Some(self.machine.disk());
        let topology = self.machine.topology();
        let recorded = topology.member(self.machine.node()).and_then(|member| member.disk);
        let behind = match recorded {
            None if self.is_replaced => Arc::new(PartitionSet::held_by(self.machine.node(), topology.ring())),
            None => Arc::new(PartitionSet::EMPTY),
            Some(_) => Arc::clone(self.machine.behind()),
        };
        let is_as_configured = self.active.ring().hash() == placement.ring().hash();
        ActiveTopology {
            topology: Arc::clone(&self.active),
            placement: Arc::clone(if is_as_configured { &self.active } else { placement }),
            behind,
            is_disk_verified: self.is_disk_verified,
            is_disk_registered: recorded == own,
        }
    }
}

/// The delay before a proposal: grows with each attempt and differs between nodes.
fn delay(node: NodeId, attempt: u32) -> Duration {
    let mixed = (node.0 ^ attempt).wrapping_mul(0x9e37_79b9) >> 24;
    PROPOSE_AFTER * (1 << attempt.min(DOUBLINGS_MAX)) * (64 + mixed) / 64
}

#[cfg(test)]
mod tests;
