//! Finds out whether this node's disk, or that of a peer, has gone back to an older state.
//!
//! Each node reports up to where its log is durable, and all save these *marks*. A disk has gone back if its log ended before a
//! mark at any later start, however far it has grown since. The peer that has such a mark is its *accuser*. Usually the disk then gets
//! a new id, and catches up.
//!
//! That would break a serial keyspace which was written on the older state, because records of two histories make no whole
//! collection. So an accuser that is still starting waits for an answer:
//!
//! ```text
//!  starting ── all have reported ──► serving ── a starting accuser ──► suspended ── no serial write ──► catches up
//!      │                                                                   └── a serial write ──► diverged
//!      └── a peer has diverged ──► leaves the lineage
//! ```
//!
//! The only voter of a topology serves at once, unless a seed has a later topology. If a peer or a seed has one with other voters,
//! those have the data that counts:
//!
//! ```text
//!  a later topology ──► suspended ── no write since the disk went back ──► takes that topology, and catches up
//!                           └── a write of any keyspace ──► leaves the lineage, and serves no more
//! ```
//!
//! Invariants:
//! - a mark names only what was synced, so no crash accuses a sound disk;
//! - a peer keeps its mark until the node has compared its log with it, or has another registered disk;
//! - a node that is starting or suspended takes no data of serial keyspaces, and passes none on;
//! - a node that has served beside other voters never leaves its lineage.

use std::time::Duration;

use quorate_membership::{Agreement, Effect, Topology};
use quorate_store::LogEnds;
use quorate_types::{DiskId, Generation, Mono, NodeId, mutant};
use quorate_wire::{DiskMark, DiskReport, StartReport};

use super::start::AgreementStart;
use crate::context::Context;
use crate::cross_shard::{CrossShardMessage, Recipient, WriteCounts};

/// How long a starting node waits for links to the other members after the first link: running members are linked by then.
const LINKED_WITHIN: Duration = Duration::from_millis(200);

/// What the last report of a linked peer has shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum PeerDisk {
    #[default]
    Unreported,
    /// It has yet to compare its log with the mark of this node, which is starting.
    Unchecked,
    /// It has gone back, and this node, which is starting, waits for its answer.
    Older,
    /// It has a later topology than this only voter, and a mark that exposes this disk.
    Later,
    Accepted,
}

/// Whether a starting node still waits for links to the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LinkWait {
    /// Until the first link.
    First,
    /// For the other members, until this time.
    Until(Mono),
    /// Members without a link are down.
    Over,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Starting(LinkWait),
    Serving,
    /// The shards must stop taking writes of serial keyspaces, before they are asked whether they have taken any.
    Suspending,
    /// So many shards have yet to answer.
    Suspended(usize),
    /// It serves, and keeps its disk unless an accuser that serves too reports.
    Diverged,
    /// The only voter has taken a later topology, which is not active yet.
    Rejoining,
    /// The only voter has written on an old disk, and has left the lineage.
    Abandoned,
}

/// What shard 0 knows of the node's own disk.
#[derive(Debug)]
pub(super) struct DiskCheck {
    phase: Phase,
    generation: Generation,
    log_ends: LogEnds,
    /// The last record that is durable now.
    durable: u64,
    spare: Option<DiskId>,
    /// The earliest generation that a peer has named as the last one of this node.
    last_known: Option<Generation>,
}

impl DiskCheck {
    pub(super) fn new(generation: Generation, start: &AgreementStart) -> DiskCheck {
        DiskCheck {
            phase: Phase::Starting(LinkWait::First),
            generation,
            log_ends: start.log_ends.clone(),
            durable: start.log_ends.latest(),
            spare: start.spare,
            last_known: None,
        }
    }

    /// Ends the start of a node that has no other voter to wait for, also not by the topology of its seed.
    pub(super) fn begin(&mut self, machine: &mut Agreement) {
        if machine.topology().voters() == [machine.node()] && !machine.has_missed_voters() {
            self.begin_serving(machine);
        }
    }

    /// A peer or a seed knows this node in `generation`, and in no later one.
    pub(super) fn on_known_as(&mut self, generation: Generation) {
        self.last_known = Some(self.last_known.map_or(generation, |known| known.min(generation)));
    }

    pub(super) fn is_verified(&self) -> bool {
        matches!(self.phase, Phase::Serving | Phase::Diverged)
    }

    pub(super) fn next_timer(&self) -> Option<Mono> {
        match self.phase {
            Phase::Starting(LinkWait::Until(end)) => Some(end),
            Phase::Suspending => Some(Mono(0)),
            _ => None,
        }
    }

    pub(super) fn own_mark(&self, machine: &Agreement) -> DiskMark {
        DiskMark { disk: machine.disk(), generation: self.generation, durable: self.durable }
    }

    /// The mark for a peer. An accuser that is starting sends its topology only once this node has given up its disk. So the only voter
    /// announces the new id at once, although it needs that topology before it can take the id.
    pub(super) fn mark_for(&self, machine: &Agreement, peer: PeerDisk) -> DiskMark {
        let own = self.own_mark(machine);
        DiskMark { disk: self.spare.filter(|_| peer == PeerDisk::Later).unwrap_or(own.disk), ..own }
    }

    /// The part of the report that is the same for all peers.
    pub(super) fn start_report(&self, machine: &Agreement) -> StartReport {
        let mut report = StartReport::default();
        report.derived_floor = 1;
        report.is_starting = matches!(self.phase, Phase::Starting(_)) && machine.topology().is_founded();
        report.has_diverged = self.phase == Phase::Diverged;
        report
    }

    /// The report for a peer, with the result of [`Self::log_end_since`] for its mark. Until that mark is known, the report claims an
    /// empty log, so that the peer keeps the mark. No later report does.
    pub(super) fn start_report_for(&self, machine: &Agreement, log_end: Option<u64>) -> StartReport {
        let mut report = self.start_report(machine);
        report.log_end = log_end.map_or(0, |end| end.max(1));
        report.has_diverged &= log_end.is_some();
        report
    }

    /// The last record that a sound disk can have reported in the generation of `mark`.
    pub(super) fn log_end_since(&self, mark: Option<DiskMark>) -> u64 {
        let earlier = mark.filter(|mark| mark.generation != self.generation);
        earlier.map_or(self.durable, |mark| self.log_ends.lowest_after(mark.generation))
    }

    pub(super) fn on_log_durable(&mut self, lsn: u64) {
        self.durable = lsn;
    }

    pub(super) fn on_link(&mut self, now: Mono) {
        if self.phase == Phase::Starting(LinkWait::First) {
            self.phase = Phase::Starting(LinkWait::Until(now + LINKED_WITHIN));
        }
    }

    /// Compares both disks with the marks that the other side has.
    pub(super) fn on_report(
        &mut self,
        machine: &mut Agreement,
        peer: NodeId,
        (report, start): (&DiskReport, Option<StartReport>),
        effects: &mut Vec<Effect>,
    ) -> PeerDisk {
        let log_end = self.log_end_since(report.reported);
        let is_accused =
            report.reported.is_some_and(|mark| mark.disk == machine.disk() && mark.durable > log_end);
        if machine.is_only_voter() && report.hash != machine.topology().hash() {
            if report.epoch > machine.topology().epoch() {
                // What follows depends on the voters of that topology, which the peer sends next.
                return if is_accused { PeerDisk::Later } else { PeerDisk::Unreported };
            }
            // The peer knows a later state of this disk, but not its topology: this node has changed that alone.
            if is_accused {
                self.abandon(machine, effects);
                return PeerDisk::Unchecked;
            }
        }
        // The peer has registered a successor of this disk, and has no mark of it any more.
        let mut is_replaced = report.epoch > machine.topology().epoch()
            && report.recorded.is_some_and(|recorded| recorded != machine.disk())
            && machine.is_registered_in(machine.topology());
        mutant!(old_disks::ReplacedDiskTrusted => is_replaced = false);
        if is_replaced {
            self.give_up_disk(machine, effects);
        } else if is_accused {
            let may_leave = start.is_some_and(|start| start.is_starting);
            match self.phase {
                Phase::Serving if may_leave => self.phase = Phase::Suspending,
                Phase::Suspending | Phase::Suspended(_) | Phase::Diverged if may_leave => {}
                _ => self.give_up_disk(machine, effects),
            }
        }
        let earlier = machine
            .last_mark_of(peer)
            .filter(|mark| mark.disk == report.own.disk && mark.generation != report.own.generation);
        let Some(start) = start.filter(|start| earlier.is_some_and(|mark| mark.durable > start.log_end))
        else {
            machine.on_mark(peer, report.own);
            return PeerDisk::Accepted;
        };
        if start.log_end == 0 && report.asks {
            // It has not seen the mark yet, so it is asked again.
            return if self.start_report(machine).is_starting {
                PeerDisk::Unchecked
            } else {
                PeerDisk::Unreported
            };
        }
        // The mark stays until the peer has a new disk id, even if its log has grown beyond it by now.
        mutant!(returns::VerifiedBeforeAnswer => return PeerDisk::Accepted);
        if !self.start_report(machine).is_starting {
            return PeerDisk::Accepted;
        }
        if start.has_diverged {
            machine.leave_lineage(effects);
            self.phase = Phase::Starting(LinkWait::First);
        }
        PeerDisk::Older
    }

    /// Treats the disk as a new one that lacks all partitions. No peer has a mark for its new id, so that happens once.
    pub(super) fn give_up_disk(&mut self, machine: &mut Agreement, effects: &mut Vec<Effect>) {
        if let Some(spare) = self.spare.take() {
            machine.on_disk_lost(spare, effects);
        }
        if !matches!(self.phase, Phase::Starting(_) | Phase::Rejoining | Phase::Abandoned) {
            self.phase = Phase::Serving;
        }
    }

    fn abandon(&mut self, machine: &mut Agreement, effects: &mut Vec<Effect>) {
        if std::mem::replace(&mut self.phase, Phase::Abandoned) != Phase::Abandoned {
            machine.abandon_lineage(effects);
        }
    }

    /// Suspends the only voter when it has missed other voters, and lets it serve again once a topology with them is `active`.
    pub(super) fn follow_topology(&mut self, machine: &Agreement, active: &Topology) {
        match self.phase {
            Phase::Starting(_) | Phase::Serving | Phase::Diverged if machine.has_missed_voters() => {
                self.phase = Phase::Suspending;
            }
            Phase::Rejoining if !active.has_only_voter(machine.node()) => self.phase = Phase::Serving,
            _ => {}
        }
    }

    /// No shard of the only voter has taken a write since the start. An earlier start counts as a write if it has logged anything.
    fn rejoin(&mut self, machine: &mut Agreement, effects: &mut Vec<Effect>) {
        let has_written = self.log_ends.has_grown_since(self.last_known.unwrap_or(Generation(0)));
        if !has_written && machine.adopt_missed(effects) {
            self.phase = Phase::Rejoining;
            self.give_up_disk(machine, effects);
        } else {
            self.abandon(machine, effects);
        }
    }

    /// Ends the start once all reachable members have reported, and no answer of a peer with an older disk is open.
    pub(super) fn verify(
        &mut self,
        cx: &Context,
        machine: &mut Agreement,
        linked: &(impl Iterator<Item = (NodeId, PeerDisk)> + Clone),
    ) {
        let Phase::Starting(wait) = &mut self.phase else { return };
        if matches!(*wait, LinkWait::Until(end) if end <= cx.now.mono) {
            *wait = LinkWait::Over;
        }
        let is_awaited =
            |(peer, disk)| disk == PeerDisk::Older || (disk != PeerDisk::Accepted && cx.peers.is_alive(peer));
        let accepted =
            || linked.clone().filter(|(_, disk)| *disk == PeerDisk::Accepted).map(|(peer, _)| peer);
        let mut voters = machine.topology().voters().iter();
        let have_all_reported =
            voters.all(|voter| *voter == machine.node() || accepted().any(|peer| peer == *voter));
        if !linked.clone().any(is_awaited)
            && (have_all_reported || (*wait == LinkWait::Over && accepted().count() > 0))
        {
            self.begin_serving(machine);
        }
    }

    fn begin_serving(&mut self, machine: &mut Agreement) {
        self.phase = Phase::Serving;
        machine.on_disk_verified();
    }

    /// Asks the other shards for their writes, after the topology that stops these. Returns whether it did.
    pub(super) fn ask_shards(&mut self, cx: &mut Context) -> bool {
        let is_due = self.phase == Phase::Suspending && !cx.topology.active().is_disk_verified;
        if is_due {
            self.phase = Phase::Suspended(cx.config.shards);
            cx.out.cross_shard.push((Recipient::Others, CrossShardMessage::AskWrites));
        }
        is_due
    }

    /// A shard has taken so many writes since the start.
    pub(super) fn on_writes(
        &mut self,
        machine: &mut Agreement,
        mut writes: WriteCounts,
        effects: &mut Vec<Effect>,
    ) {
        mutant!(returns::ForkMerged => writes.serial = 0);
        let has_missed_voters = machine.has_missed_voters();
        match self.phase {
            Phase::Suspended(_) if has_missed_voters && writes.all > 0 => self.abandon(machine, effects),
            Phase::Suspended(1) if has_missed_voters => self.rejoin(machine, effects),
            Phase::Suspended(_) if writes.serial > 0 => self.phase = Phase::Diverged,
            Phase::Suspended(1) => self.give_up_disk(machine, effects),
            Phase::Suspended(shards) => self.phase = Phase::Suspended(shards - 1),
            _ => {}
        }
    }
}
