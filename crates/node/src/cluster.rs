//! Runs the agreement on the topology: once per node, in shard 0, over the links to the shards 0 of the other members.
//!
//! The topology changes in numbered steps, each of which a majority decides by Paxos (`quorate-membership`). This part
//! chooses the step that the node wants next: an operator's change, else an automatic one, else the next step of its own
//! moves. Each decision is saved before it becomes the active topology of the shards.
//!
//! When an operator adds or removes a member:
//! 1. The node that gets the request plans a new placement of the copies, the *goal* (`membership/planning.rs`), and proposes it.
//! 2. Each node proposes to begin up to 256 of the moves to itself (`moves`). These partitions now have an old and a new replica
//!    set, and requests must reach their level in both.
//! 3. The node pulls them from all old replicas (`background/repair/transfers.rs`). It skips the keyspaces that no replica uses
//!    there (`topology/inventories.rs`), and pauses before its disk or memory is full (`replica/headroom.rs`).
//! 4. When all its shards have finished, it proposes to end these moves and to begin the next ones.
//! 5. Each node drops the copies of which it is no longer a replica (`background/surplus_buckets.rs`). A leaving member that has no
//!    copies left proposes its own removal.
//!
//! Invariant: the first message on each link between two shards 0 is a [`DiskReport`], by which both sides [check their disks](disk_check).

mod admin;
mod aside;
mod automatic;
mod conversion;
mod disk_check;
mod floor;
mod former_copies;
mod gossip;
mod moves;
mod progress;
mod save_time;
mod stand_ins;
pub(crate) mod start;
mod unconfirmed;
mod whole_topology;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_membership::{Agreement, Due, Effect, PartitionSet, Topology, TopologyInvalid};
use quorate_types::{Mono, NodeId, PartitionId, mutant};
use quorate_wire::{Decree, DiskMark, DiskReport, PeerMessage, StartReport, TopologyMessage};

use self::admin::AdminRequests;
use self::automatic::Automatic;
use self::conversion::survey::Survey;
use self::disk_check::{DiskCheck, PeerDisk};
use self::former_copies::{Drops, HeldSave};
use self::gossip::GossipState;
use self::moves::{OwnMoves, is_reachable};
use self::save_time::SaveTime;
use self::start::AgreementStart;
use self::unconfirmed::UnconfirmedLinks;
use self::whole_topology::SentTopology;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::cross_shard::{ActiveTopology, CrossShardMessage, FormerCopies, Progress, Recipient, WriteCounts};
use crate::effects::Effects;
use crate::event::{LinkId, LinkPeer};
use crate::outcome::Outcome;
use crate::peers::Peers;
use crate::peers::protocol::Protocol;
use crate::replica::LocalReplica;
use crate::timers::earliest;

/// The least time between two reports to a peer.
const REPORT_EVERY: Duration = Duration::from_millis(250);
/// Reports are repeated after this time without a change: the peer may have missed a decision.
const REPEAT_EVERY: Duration = Duration::from_secs(5);
/// The time between two saves of the marks while a voter is missing. Writes then have fewer copies, and fewer nodes have the marks.
const SAVE_MARKS_EVERY: Duration = Duration::from_millis(750);
/// The shortest delay before a proposal, and how often it doubles.
const PROPOSE_AFTER: Duration = Duration::from_millis(20);
const DOUBLINGS_MAX: u32 = 6;
/// A ballot takes two round trips, and its decision half of one to spread.
const BALLOT_ROUND_TRIPS: u32 = 3;
/// Each of its two phases waits for a save, and perhaps for one that was in progress.
const BALLOT_SAVES: u32 = 4;
/// A longer round trip is that of a peer that has stalled, and no ballot waits for it.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

/// A node that is linked to this shard 0.
#[derive(Debug, Default)]
struct LinkedPeer {
    /// Messages go to the last one: the newest, or that of its last message. Others may be closed at its end.
    links: Vec<LinkId>,
    /// That of its newest link.
    protocol: u16,
    /// What it has reported of its disk since the first of these links came up.
    disk: PeerDisk,
    /// How far this node's log has reached since the mark in the last report of the peer; `None` before its first report.
    log_end: Option<u64>,
    /// The epoch and the hash of the topology in its last report.
    epoch: u64,
    topology_hash: u64,
    sent: SentTopology,
}

/// When this node proposes the step after `epoch`.
#[derive(Debug, Default)]
struct Backoff {
    epoch: u64,
    attempts: u32,
    propose_at: Option<Mono>,
    /// A ballot that makes progress is not interrupted before this time.
    quiet_until: Mono,
    /// When this node last began a ballot, or got a message of one.
    active_at: Option<Mono>,
}

/// The agreement of a node, with its links and timers.
#[derive(Debug)]
struct AgreementDriver {
    machine: Agreement,
    /// Effects to carry out at the end of the tick.
    effects: Vec<Effect>,
    active: Arc<Topology>,
    linked: BTreeMap<NodeId, LinkedPeer>,
    /// The newest protocol that this node offers to other founders.
    protocol_max: u16,
    disk: DiskCheck,
    save: HeldSave,
    save_time: SaveTime,
    marks_saved_at: Mono,
    /// Whether anything changed that the end of the tick must handle.
    has_changed: bool,
    /// The last refused topology of each peer, so that it is reported once.
    refused: BTreeMap<NodeId, TopologyInvalid>,
    /// Whether a peer reported that the cluster may be founded, with another disk for this node.
    is_replaced: bool,
    backoff: Backoff,
    requests: AdminRequests,
    automatic: Automatic,
    gossip: GossipState,
    moves: OwnMoves,
    /// What this node has last reported of itself.
    reported: (DiskMark, StartReport),
    report_at: Mono,
    repeat_at: Mono,
}

impl AgreementDriver {
    /// Whether the agreement has anything to do in a tick that ends at `now`: usually not.
    fn is_due(&self, now: Mono) -> bool {
        self.report_at.min(self.gossip.table.next_round()) <= now
            || self.next_timer().is_some_and(|at| at <= now)
    }

    fn next_timer(&self) -> Option<Mono> {
        earliest(&[
            self.has_changed.then_some(Mono(0)),
            self.backoff.propose_at,
            self.disk.next_timer(),
            self.requests.next_deadline(),
        ])
    }

    /// The attempts to decide the next epoch.
    fn backoff(&mut self) -> &mut Backoff {
        let epoch = self.machine.topology().epoch();
        if self.backoff.epoch != epoch {
            self.backoff = Backoff { epoch, ..Backoff::default() };
        }
        &mut self.backoff
    }

    /// The members with a vote that are this node or are linked.
    fn linked_voters(&self) -> impl Iterator<Item = NodeId> {
        let voters = self.machine.topology().voters().iter().copied();
        voters.filter(|node| *node == self.machine.node() || self.linked.contains_key(node))
    }

    /// Makes `link` the one for messages to its peer, and returns that.
    fn prefer(&mut self, link: LinkId) -> Option<NodeId> {
        let (peer, linked) = self.linked.iter_mut().find(|(_, linked)| linked.links.contains(&link))?;
        linked.links.sort_by_key(|other| *other == link);
        Some(*peer)
    }

    /// Tells the machine which nodes are linked, and what they all speak.
    fn note_links(&mut self) {
        self.machine.set_peers(self.linked.keys().copied());
        let protocols = self.linked.values().map(|linked| linked.protocol);
        self.machine.set_founders_protocol(protocols.fold(self.protocol_max, u16::min));
    }

    fn link_to(&self, peer: NodeId) -> Option<LinkId> {
        self.linked.get(&peer)?.links.last().copied()
    }

    fn report(&self, peer: NodeId) -> PeerMessage {
        let (topology, linked) = (self.machine.topology(), &self.linked[&peer]);
        let report = DiskReport {
            epoch: topology.epoch(),
            hash: topology.hash(),
            own: self.disk.mark_for(&self.machine, linked.disk),
            reported: self.machine.last_mark_of(peer),
            recorded: self.machine.recorded(peer),
            asks: linked.disk != PeerDisk::Accepted,
        };
        let start = self.disk.start_report_for(&self.machine, linked.log_end);
        PeerMessage::Topology(Box::new(TopologyMessage::DisksAndStart(report, start)))
    }

    fn on_topology_message(&mut self, peer: NodeId, message: &TopologyMessage, out: &mut Effects) {
        let Some(linked) = self.linked.get_mut(&peer) else { return };
        linked.sent.on_message(message);
        let Some(disks @ (report, _)) = message.disks() else { return };
        self.is_replaced |= report.recorded.is_some_and(|recorded| recorded != self.machine.disk());
        linked.disk = self.disk.on_report(&mut self.machine, peer, disks, &mut self.effects);
        linked.log_end = Some(self.disk.log_end_since(report.reported));
        (linked.epoch, linked.topology_hash) = (report.epoch, report.hash);
        let link = self.link_to(peer).filter(|_| report.asks && !self.is_leaving_lineage());
        out.sends.extend(link.map(|link| (link, self.report(peer))));
    }

    /// Whether `peer` has reported this node's topology, or an earlier epoch.
    fn has_no_other_history(&self, peer: NodeId) -> bool {
        let (topology, linked) = (self.machine.topology(), &self.linked[&peer]);
        let is_known = linked.epoch < topology.epoch() || linked.topology_hash == topology.hash();
        is_known && linked.disk == PeerDisk::Accepted
    }

    /// Whether this node will close all its links, once it has saved its topology.
    fn is_leaving_lineage(&self) -> bool {
        self.machine.topology().is_separated_from(&self.active)
    }

    fn check_disk(&mut self, cx: &mut Context, replica: &LocalReplica) {
        self.disk.follow_topology(&self.machine, &self.active);
        if !self.is_leaving_lineage() {
            self.disk.verify(
                cx,
                &mut self.machine,
                &self.linked.iter().map(|(peer, linked)| (*peer, linked.disk)),
            );
        }
        if self.disk.ask_shards(cx) {
            self.disk.on_writes(&mut self.machine, replica.storage.write_counts(), &mut self.effects);
        }
    }

    /// A purge follows its proof by `purge_delay`. So a replica that has purged has saved a mark which exposes any copy of a disk
    /// that lacks the deletion.
    fn save_marks_if_due(&mut self, cx: &Context, replica: &LocalReplica) {
        self.machine.on_mark(cx.config.node, self.disk.own_mark(&self.machine));
        mutant!(returns::MarksSavedOnlyAtLinkDown => return);
        let mut every = cx.config.repair.purge_delay / 3;
        if !self.active.voters().iter().all(|voter| cx.peers.is_alive(*voter)) {
            every = every.min(SAVE_MARKS_EVERY);
        }
        let is_due = replica.is_ending() || self.marks_saved_at + every <= cx.now.mono;
        // A disk without any room logs no purge either, and its reserve is for the way out.
        if is_due && self.machine.has_unsaved_marks() && replica.storage.check_log().is_ok() {
            self.marks_saved_at = cx.now.mono;
            self.machine.save_marks(&mut self.effects);
        }
    }

    /// Proposes what is due if a majority is linked, repeatedly, after a growing delay that differs between nodes.
    fn propose_if_due(&mut self, now: Mono, peers: &Peers, due: Option<Due>) {
        let topology = self.machine.topology();
        let suffice = self.linked_voters().count() >= topology.votes_required();
        let (node, due) = (self.machine.node(), due.filter(|_| suffice));
        // All nodes would found the cluster or finish a proposal at the same moment.
        let is_only_proposer = due == Some(Due::Wanted) || topology.voters() == [node];
        let (saves, backoff) = (self.save_time.if_long(now) * BALLOT_SAVES, self.backoff());
        if due.is_none() {
            return (backoff.attempts, backoff.propose_at) = (0, None);
        }
        let first = if is_only_proposer { now } else { now + delay(node, 0) };
        let at = backoff.propose_at.unwrap_or(first).max(backoff.quiet_until);
        // This is added only now, because it may be the ballot's own save that shows how slow the disks are.
        let at = backoff.active_at.map_or(at, |active_at| at.max(active_at + saves));
        if now < at {
            return backoff.propose_at = Some(at);
        }
        backoff.attempts += 1;
        backoff.propose_at = Some(now + ballot_time(peers) + delay(node, backoff.attempts));
        backoff.active_at = Some(now);
        self.machine.propose(&mut self.effects);
    }

    /// Reports to peers that have not reported to us, and to all if anything has changed.
    fn report_to_all(&mut self, now: Mono, out: &mut Effects) {
        let own @ (mark, start) = (self.disk.own_mark(&self.machine), self.disk.start_report(&self.machine));
        // An accuser waits for one of these.
        let is_answer =
            mark.disk != self.reported.0.disk || start.has_diverged != self.reported.1.has_diverged;
        if (now < self.report_at && !is_answer) || self.is_leaving_lineage() {
            return;
        }
        self.report_at = now + REPORT_EVERY;
        let is_news = self.reported != own || self.repeat_at <= now;
        if is_news {
            self.repeat_at = now + REPEAT_EVERY;
        }
        let wait = self.linked.iter().filter(|(_, linked)| is_news || linked.disk != PeerDisk::Accepted);
        let reports = wait.filter_map(|(peer, linked)| Some((*linked.links.last()?, self.report(*peer))));
        out.sends.extend(reports);
        self.reported = own;
    }

    fn send(&mut self, now: Mono, to: NodeId, message: PeerMessage, out: &mut Effects) {
        if let PeerMessage::Topology(update) = &message
            && let TopologyMessage::Whole(view) | TopologyMessage::WholeWithEntries(view, _) = &**update
            && let Some(linked) = self.linked.get_mut(&to)
            && let Err(lost_at) = linked.sent.send(now, view.epoch)
        {
            // If the peer is still behind then, it answers the report, and gets the topology.
            return self.repeat_at = self.repeat_at.min(lost_at);
        }
        out.sends.extend(self.link_to(to).map(|link| (link, message)));
    }

    fn apply_effects(&mut self, cx: &mut Context) {
        for effect in std::mem::take(&mut self.effects) {
            match effect {
                Effect::Persist { number, state } => {
                    if let Some(copies) = self.save.insert(cx, number, &state) {
                        self.order_drops(cx, Arc::new(copies));
                    }
                }
                Effect::Send { to, message } => self.send(cx.now.mono, to, message, cx.out),
                Effect::Decided(topology) => {
                    self.gossip.has_news |= topology.last_change() != self.active.last_change();
                    // The next report shows peers that missed the decision that they did.
                    (self.active, self.repeat_at) = (topology, Mono(0));
                }
                Effect::Refused { peer, why } => {
                    if self.refused.insert(peer, why.clone()).as_ref() != Some(&why) {
                        cx.out.topologies_refused.push((peer, why));
                    }
                }
            }
        }
        if let Some(state) = self.save.take_ready() {
            self.save_time.on_begun(cx.now.mono, state.number);
            cx.out.topology = Some(state);
        }
    }

    fn order_drops(&mut self, cx: &mut Context, copies: Arc<FormerCopies>) {
        if copies.expose_disk_of(cx.config.node) && self.machine.is_registered_in(&copies.topology) {
            self.disk.give_up_disk(&mut self.machine, &mut self.effects);
        }
        cx.out
            .cross_shard
            .push((Recipient::Others, CrossShardMessage::DropFormerCopies(Arc::clone(&copies))));
        cx.emit(Outcome::DropFormerCopies(copies));
    }

    /// The active topology. Before the cluster is founded an empty disk counts as complete, as no other one is known,
    /// unless a peer reports that the cluster may be founded.
    fn update(&self, behind_before: &PartitionSet) -> ActiveTopology {
        let (machine, active) = (&self.machine, &self.active);
        let (newest, held) = (machine.topology(), || Arc::new(PartitionSet::held_by(machine.node(), active)));
        let behind = if !newest.is_founded() {
            if self.is_replaced { held() } else { Arc::new(PartitionSet::EMPTY) }
        } else if newest == active || (machine.is_registered_in(newest) && behind_before.is_empty()) {
            Arc::clone(machine.behind())
        } else if machine.is_registered_in(newest) {
            // Until the newest topology is durable, partitions that it moves away are still served.
            Arc::new(machine.behind().iter().chain(behind_before.iter()).collect())
        } else {
            held()
        };
        // A restored node may refuse the later topology of a peer, and read repair must not bring it that peer's records either.
        let has_later_peer =
            machine.awaits_registration() && self.linked.values().any(|peer| peer.epoch > active.epoch());
        ActiveTopology {
            topology: Arc::clone(active),
            contacts: Arc::clone(machine.contacts()),
            behind,
            is_disk_verified: self.disk.is_verified() && !has_later_peer,
            is_disk_registered: machine.is_registered_in(active) && machine.is_registered_in(newest),
            has_pending_edits: self.automatic.has_edits(),
        }
    }
}

/// This shard's part in the agreement on the topology.
#[derive(Debug, Default)]
pub(crate) struct Cluster {
    /// Only in shard 0.
    agreement: Option<Box<AgreementDriver>>,
    /// What shard 0 knows of this shard, and whether that is known to be current.
    reported: Option<Progress>,
    is_report_current: bool,
    survey: Survey,
    drops: Drops,
    unconfirmed: UnconfirmedLinks,
}

impl Cluster {
    /// Joins the agreement. Also returns the topology with which the shard starts.
    pub(crate) fn new(config: &ShardConfig, start: &AgreementStart) -> (Cluster, ActiveTopology) {
        let (mut machine, mut effects) = (Agreement::new(config.node, start.saved.clone()), Vec::new());
        let disk = DiskCheck::new(config.generation, start);
        if start.spare.is_none() {
            // The log will soon have grown beyond the mark that has exposed it.
            machine.save(&mut effects);
        }
        let mut agreement = AgreementDriver {
            active: Arc::clone(machine.topology()),
            save: HeldSave::new(Arc::clone(machine.topology())),
            save_time: SaveTime::default(),
            marks_saved_at: Mono(0),
            reported: (disk.own_mark(&machine), disk.start_report(&machine)),
            requests: AdminRequests::default(),
            automatic: Automatic::new(start.edits.clone()),
            gossip: GossipState::new(config),
            moves: OwnMoves::default(),
            machine,
            effects,
            disk,
            linked: BTreeMap::new(),
            protocol_max: start.protocol_max,
            has_changed: true,
            refused: BTreeMap::new(),
            is_replaced: false,
            backoff: Backoff::default(),
            report_at: Mono(0),
            repeat_at: Mono(0),
        };
        let mut unconfirmed = UnconfirmedLinks::default();
        if agreement.machine.is_only_voter() {
            unconfirmed = UnconfirmedLinks::of_only_voter(&agreement.active);
            if let Some(report) = start.seed.as_deref() {
                agreement.on_seed(report.clone());
            }
        }
        agreement.disk.begin(&mut agreement.machine);
        agreement.note_links();
        let active = agreement.update(&PartitionSet::EMPTY);
        let agreement = (config.shard == 0).then(|| Box::new(agreement));
        (Cluster { agreement, unconfirmed, ..Cluster::default() }, active)
    }

    #[inline]
    pub(crate) fn unconfirmed(&mut self) -> &mut UnconfirmedLinks {
        &mut self.unconfirmed
    }

    /// The node's log is durable up to this LSN. Only shard 0 needs it.
    pub(crate) fn on_log_durable(&mut self, lsn: u64) {
        if let Some(agreement) = &mut self.agreement {
            agreement.disk.on_log_durable(lsn);
        }
    }

    /// A link came up: if it connects two shards 0, sends a disk report first.
    pub(crate) fn send_disk_report(&mut self, cx: &mut Context, link: LinkId, peer: &LinkPeer) {
        let Some(agreement) = self.agreement.as_mut().filter(|_| peer.shard == 0) else { return };
        if agreement.is_leaving_lineage() {
            return;
        }
        agreement.disk.on_link(cx.now.mono);
        let linked = agreement.linked.entry(peer.node).or_default();
        linked.links.push(link);
        linked.protocol = cx.peers.links().protocol_of(link).unwrap_or(Protocol::OLDEST).0;
        agreement.note_links();
        cx.out.sends.push((link, agreement.report(peer.node)));
        cx.out.sends.push((link, agreement.gossip_with_contacts()));
    }

    /// A link ended. The disk that its peer reported is kept.
    pub(crate) fn on_link_down(&mut self, link: LinkId) {
        self.unconfirmed.on_link_down(link);
        let Some(agreement) = &mut self.agreement else { return };
        let Some(linked) = agreement.linked.values_mut().find(|linked| linked.links.contains(&link)) else {
            return;
        };
        linked.links.retain(|other| *other != link);
        if linked.links.is_empty() {
            agreement.linked.retain(|_, linked| !linked.links.is_empty());
            agreement.note_links();
            agreement.machine.save(&mut agreement.effects);
            agreement.has_changed = true;
        }
    }

    /// The state `number` is durable.
    pub(crate) fn on_topology_saved(&mut self, now: Mono, number: u64) {
        if let Some(agreement) = &mut self.agreement {
            agreement.save_time.on_saved(now, number);
            agreement.machine.on_persisted(number, &mut agreement.effects);
            agreement.has_changed = true;
        }
    }

    /// A `Topology`, `Vote`, `Gossip` or `Conversion` message from a peer.
    pub(crate) fn on_message(&mut self, cx: &mut Context, link: LinkId, message: PeerMessage) {
        let Some((peer, agreement)) =
            self.agreement.as_mut().and_then(|agreement| Some((agreement.prefer(link)?, agreement)))
        else {
            return cx.counters.messages_unexpected += 1;
        };
        agreement.has_changed = true;
        match message {
            _ if agreement.is_leaving_lineage() => return,
            PeerMessage::Gossip(gossip) => return agreement.on_gossip(cx.now.mono, peer, *gossip),
            PeerMessage::Conversion(report) => return agreement.automatic.conversion.insert(peer, *report),
            PeerMessage::Vote(ref vote) if vote.epoch == agreement.machine.topology().epoch() + 1 => {
                let (node, backoff) = (agreement.machine.node(), agreement.backoff());
                backoff.quiet_until = cx.now.mono + ballot_time(cx.peers) + delay(node, backoff.attempts + 1);
                backoff.active_at = Some(cx.now.mono);
            }
            PeerMessage::Topology(ref update) => {
                agreement.on_topology_message(peer, update, cx.out);
                if agreement.has_no_other_history(peer) && self.unconfirmed.confirm(peer) {
                    cx.out.cross_shard.push((Recipient::Others, CrossShardMessage::Confirmed(peer)));
                }
            }
            _ => {}
        }
        // The topology of another history could drop keyspaces and copies.
        if !matches!(agreement.linked[&peer].disk, PeerDisk::Unchecked | PeerDisk::Older) {
            agreement.machine.on_message(peer, message, &mut agreement.effects);
        }
    }

    pub(crate) fn on_writes(&mut self, writes: WriteCounts) {
        if let Some(agreement) = &mut self.agreement {
            agreement.disk.on_writes(&mut agreement.machine, writes, &mut agreement.effects);
            agreement.has_changed = true;
        }
    }

    pub(crate) fn drop_former_copies(&mut self, replica: &LocalReplica, copies: Arc<FormerCopies>) {
        self.drops.insert(replica, copies);
    }

    pub(crate) fn poll_drops(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        while self.drops.poll(cx, replica) {
            self.on_former_copies_dropped(cx.out);
        }
    }

    pub(crate) fn on_former_copies_dropped(&mut self, out: &mut Effects) {
        if let Some(agreement) = &mut self.agreement {
            agreement.save.on_dropped();
            agreement.has_changed = true;
        } else {
            out.cross_shard.push((Recipient::FIRST, CrossShardMessage::FormerCopiesDropped));
        }
    }

    pub(crate) fn on_pulled(&mut self, partition: PartitionId) {
        if let Some(agreement) = &mut self.agreement {
            agreement.machine.on_pulled(partition, &mut agreement.effects);
            agreement.has_changed = true;
        }
    }

    /// Runs the agreement at the end of a tick. Returns the active topology if it has changed.
    pub(crate) fn poll(&mut self, cx: &mut Context, replica: &LocalReplica) -> Option<ActiveTopology> {
        let agreement = self
            .agreement
            .as_deref_mut()
            .filter(|agreement| agreement.is_due(cx.now.mono) || replica.is_ending())?;
        agreement.check_disk(cx, replica);
        agreement.save_marks_if_due(cx, replica);
        agreement.apply_effects(cx);
        agreement.gossip(cx);
        let step = agreement
            .requested_step(cx, replica)
            .or_else(|| agreement.automatic_step(cx, replica).map(Decree::from));
        let step = step.or_else(|| agreement.moving_step(cx, replica, cx.now.mono).map(Decree::from));
        agreement.machine.want(step);
        let topology = agreement.machine.topology();
        let is_joining =
            topology.is_founded() && topology.member(cx.config.node).is_some_and(|own| own.disk.is_none());
        let due = agreement.machine.due().filter(|_| !is_joining || is_reachable(cx, topology));
        agreement.propose_if_due(cx.now.mono, cx.peers, due);
        agreement.report_to_all(cx.now.mono, cx.out);
        agreement.apply_effects(cx);
        agreement.has_changed = false;
        let update = agreement.update(&cx.topology.active().behind);
        (*cx.topology.active() != update).then_some(update)
    }

    pub(crate) fn next_timer(&self, config: &ShardConfig) -> Option<Mono> {
        let Some(agreement) = &self.agreement else { return self.survey.next_timer() };
        // A round of gossip may be late: usually it leaves in the same frames as pings or answers.
        let slack = config.membership.gossip_every / 2;
        let gossip =
            (agreement.active.members().len() > 1).then(|| agreement.gossip.table.next_round() + slack);
        earliest(&[agreement.next_timer(), gossip, self.survey.next_timer()])
    }
}

/// The time that the messages of one ballot spend on the links. A new ballot within it would only abort that one.
fn ballot_time(peers: &Peers) -> Duration {
    peers.round_trip_max().min(ROUND_TRIP_MAX) * BALLOT_ROUND_TRIPS
}

/// The delay before a proposal: grows with each attempt and differs between nodes.
fn delay(node: NodeId, attempt: u32) -> Duration {
    let mixed = (node.0 ^ attempt).wrapping_mul(0x9e37_79b9) >> 24;
    PROPOSE_AFTER * (1 << attempt.min(DOUBLINGS_MAX)) * (64 + mixed) / 64
}
