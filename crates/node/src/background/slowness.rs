//! Finds the node that is much slower than the others, and tells all shards how long the disks take.
//!
//! 1. Once a second, shard 0 compares the pings of the peers in its data centre with each other, and its own disk with theirs. A
//!    [`Suspicion`] for each node decides whether the differences have lasted.
//! 2. It sends its suspects and the time of its disk to all peers. While no node has a suspect or a slow disk, nothing is sent.
//! 3. A node is *slow* if most live peers in its data centre suspect it, or if it suspects its own disk.
//!
//! The last step has no state, so all nodes reach the same verdict from the same reports, even one that has just started.
//!
//! A node that recovers while the next one becomes slow was *tried*. If it is soon slow again, the slowness follows the clients. Its
//! observers then give load as the cause, and the verdict calls it *overloaded*, which moves nothing.
//!
//! Invariants:
//! - the verdict changes only preferences and waits, so a wrong one costs speed and nothing else;
//! - it names at most one node of a data centre, so some node is always preferred.
//!
//! Source: docs/internals/adr/0046-one-verdict-on-slowness.md.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_types::{Mono, NodeId, PartitionId, Suspicion, mutant};
use quorate_wire::{Delays, PeerMessage, SlowCause, SlowNode, SyncTime};

use super::Job;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::cross_shard::{CrossShardMessage, Recipient};
use crate::delays::KnownDelays;
use crate::outcome::JobResult;
use crate::peers::Peers;
use crate::replica::LocalReplica;
use crate::topology::ShardTopology;

/// The report of a peer counts for this long. It may arrive late over the very link that it is about.
const REPORT_KEPT_FOR: Duration = Duration::from_secs(5);
/// The same for another shard.
const SHARD_KEPT_FOR: Duration = Duration::from_secs(2);
/// A node counts as tried for this long after the last change of the verdict, or after the last overload.
const TRIED_FOR: Duration = Duration::from_secs(30);

/// The job that measures delays. In other shards than the first, it only reports the time of the disk.
#[derive(Debug, Default)]
pub(crate) struct Slowness {
    due: Mono,
    /// What the other shards have measured, and when that arrived.
    shards: BTreeMap<usize, (Mono, SyncTime)>,
    /// For this node and each other one in its data centre, once it was slow.
    suspicions: BTreeMap<NodeId, Suspicion>,
    /// The last report of each node, including this one, and when it arrived.
    reports: BTreeMap<NodeId, (Mono, Delays)>,
    /// The slow node of this data centre at the last observation.
    avoided: Option<NodeId>,
    tried: BTreeSet<NodeId>,
    tried_until: Mono,
}

impl Job for Slowness {
    fn new(_: &ShardConfig, _: &ShardTopology) -> Slowness {
        Slowness::default()
    }

    /// A shard with peers ticks for its pings.
    fn next_timer(&self, _: &ShardTopology, _: &Peers, _: &LocalReplica) -> Option<Mono> {
        None
    }

    fn poll(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        let (now, own) = (cx.now.mono, replica.storage.sync_time());
        let is_due = self.due <= now;
        if is_due {
            self.due = (self.due + Suspicion::OBSERVE_EVERY).max(now + Suspicion::OBSERVE_EVERY / 2);
        }
        if cx.config.shard != 0 {
            let is_wanted = own.long().is_some() || cx.peers.delays().are_exchanged;
            if is_due && is_wanted || is_urgent(cx, own) {
                cx.out.cross_shard.push((Recipient::FIRST, CrossShardMessage::SyncTime(own)));
            }
        } else if is_due {
            self.shards.retain(|_, (at, _)| now < *at + SHARD_KEPT_FOR);
            let sync = self.shards.values().map(|(_, sync)| *sync).fold(own, SyncTime::max);
            self.update_tried(cx);
            let suspects = self.observe(cx, sync);
            self.report(cx, &Delays { sync, suspects });
        } else {
            self.report_if_urgent(cx, own);
        }
    }

    fn on_result(&mut self, _: &mut Context, _: &mut LocalReplica, _: &JobResult) {}
}

impl Slowness {
    pub(crate) fn on_shard_report(&mut self, cx: &mut Context, shard: usize, sync: SyncTime) {
        self.shards.insert(shard, (cx.now.mono, sync));
        self.report_if_urgent(cx, sync);
    }

    /// Concludes at once, so that all nodes change their preferences at nearly the same moment.
    pub(crate) fn on_report(&mut self, cx: &mut Context, node: NodeId, report: Delays) {
        self.reports.insert(node, (cx.now.mono, report));
        self.reports.retain(|node, (at, _)| cx.peers.is_alive(*node) && cx.now.mono < *at + REPORT_KEPT_FOR);
        let long = self.reports.iter().filter_map(|(node, (_, report))| Some((*node, report.sync.long()?)));
        let sync_times: Vec<_> = long.collect();
        let suspects: BTreeSet<NodeId> = self.suspects().map(|(_, suspect)| suspect.node).collect();
        let are_exchanged = !(sync_times.is_empty() && suspects.is_empty());
        let agreed = suspects.iter().filter_map(|node| self.judge(cx, *node));
        let (overloaded, slow) = agreed.partition(|it| it.cause == SlowCause::Load);
        let known =
            KnownDelays { sync_times, slow: one_of_each_datacenter(cx, slow), overloaded, are_exchanged };
        if known != *cx.peers.delays() {
            cx.out.cross_shard.push((Recipient::Others, CrossShardMessage::Delays(Box::new(known.clone()))));
            cx.peers.set_delays(known);
        }
    }

    fn report_if_urgent(&mut self, cx: &mut Context, sync: SyncTime) {
        if is_urgent(cx, sync) {
            let last = self.reports.get(&cx.config.node);
            let suspects = last.map(|(_, report)| report.suspects.clone()).unwrap_or_default();
            self.report(cx, &Delays { sync, suspects });
        }
    }

    fn report(&mut self, cx: &mut Context, report: &Delays) {
        self.on_report(cx, cx.config.node, report.clone());
        if cx.peers.delays().are_exchanged {
            let (links, members) = (cx.peers.links(), cx.topology.current().members());
            // The first partition belongs to shard 0.
            for link in members.iter().filter_map(|it| links.link_to(it.node, PartitionId(0))) {
                links.send(link, PeerMessage::Delays(Box::new(report.clone())), cx.out);
            }
        }
    }

    /// Follows the verdict. It precedes each observation, so the first slow second of a tried node does not bring its suspicion back.
    fn update_tried(&mut self, cx: &Context) {
        mutant!(slow::LoadPassedRound => return);
        let (now, delays) = (cx.now.mono, cx.peers.delays());
        let is_local = |it: &&SlowNode| !cx.topology.is_remote(it.node);
        let avoided = delays.slow.iter().find(is_local).map(|it| it.node);
        let released = std::mem::replace(&mut self.avoided, avoided).filter(|node| Some(*node) != avoided);
        if delays.overloaded.iter().filter(is_local).any(|it| it.is_current) {
            self.tried_until = now + TRIED_FOR;
        }
        if now >= self.tried_until {
            self.suspicions.retain(|node, _| !self.tried.contains(node));
            self.tried.clear();
        }
        if let Some(node) = released
            && (avoided.is_some() || !self.tried.is_empty())
            && !self.suspicions.get(&node).is_some_and(|it| it.is_ongoing())
        {
            self.suspicions.remove(&node);
            self.tried.insert(node);
            self.tried_until = now + TRIED_FOR;
        }
    }

    /// Judges the last second, and returns the suspects.
    fn observe(&mut self, cx: &mut Context, sync: SyncTime) -> Vec<SlowNode> {
        let (own, mut pings) = (cx.config.node, cx.peers.detector_mut().take_ping_times(cx.now.mono));
        pings.retain(|(node, _)| !cx.topology.is_remote(*node));
        // A pause of this process makes all peers late alike, and so none of them.
        let best = pings.iter().map(|(_, time)| *time).min().unwrap_or_default();
        pings.retain(|(_, time)| Suspicion::is_answer_late(*time, best));
        let mut slow: BTreeMap<NodeId, Duration> = pings.into_iter().collect();
        if sync.is_recent
            && self.median_sync_time(cx).is_some_and(|it| Suspicion::is_sync_slow(sync.time(), it))
        {
            slow.insert(own, sync.time());
        }
        self.suspicions.retain(|node, _| cx.topology.current().member(*node).is_some());
        for node in slow.keys() {
            self.suspicions.entry(*node).or_default();
        }
        let mut suspects = Vec::new();
        for (&node, suspicion) in &mut self.suspicions {
            suspicion.observe(slow.get(&node).copied());
            let mut is_raised = suspicion.is_raised();
            mutant!(slow::VerdictFlaps => is_raised &= slow.contains_key(&node));
            if is_raised {
                let cause = if node == own { SlowCause::Disk } else { SlowCause::Pings };
                let cause = if self.tried.contains(&node) { SlowCause::Load } else { cause };
                let ms = suspicion.last_slow().as_millis() as u32;
                suspects.push(SlowNode { node, cause, ms, is_current: suspicion.is_current() });
            }
        }
        suspects
    }

    /// That of the peers in this data centre which get writes. The disk of an idle one may be just as slow.
    fn median_sync_time(&self, cx: &Context) -> Option<Duration> {
        let peers = self
            .reports
            .iter()
            .filter(|(node, _)| **node != cx.config.node && !cx.topology.is_remote(**node));
        let mut times: Vec<SyncTime> =
            peers.map(|(_, (_, report))| report.sync).filter(|sync| sync.is_recent).collect();
        times.sort_unstable();
        times.get(times.len() / 2).copied().map(SyncTime::time)
    }

    /// Each suspect with the node that has reported it.
    fn suspects(&self) -> impl Iterator<Item = (NodeId, SlowNode)> {
        self.reports
            .iter()
            .flat_map(|(by, (_, report))| report.suspects.iter().map(|suspect| (*by, *suspect)))
    }

    /// A process that is often stopped also waits long for its log, so late pings precede the disk as the cause. Load precedes
    /// both, because an observer that has just started does not know which nodes were tried.
    fn judge(&self, cx: &Context, node: NodeId) -> Option<SlowNode> {
        let topology = cx.topology.current();
        let takes_part = |member: NodeId| {
            cx.peers.is_alive(member) && topology.datacenter_of(member) == topology.datacenter_of(node)
        };
        let voters =
            topology.members().iter().filter(|member| member.node != node && takes_part(member.node));
        let (own, votes): (Vec<_>, Vec<_>) = self
            .suspects()
            .filter(|(by, it)| it.node == node && takes_part(*by))
            .partition(|(by, _)| *by == node);
        let mut is_agreed = 2 * votes.len() > voters.count();
        mutant!(slow::OneVoteSuffices => is_agreed = true);
        let votes = votes.into_iter().filter(|_| is_agreed).chain(own).map(|(_, suspect)| suspect);
        votes
            .min_by_key(|vote| (vote.cause != SlowCause::Load, !vote.is_current))
            .filter(|_| takes_part(node))
    }
}

fn one_of_each_datacenter(cx: &Context, mut slow: Vec<SlowNode>) -> Vec<SlowNode> {
    let datacenter_of = |slow: &SlowNode| cx.topology.current().datacenter_of(slow.node);
    // One that has recovered must not hide another. Apart from that, the order is fixed, so the verdict does not alternate.
    slow.sort_by_key(|slow| (datacenter_of(slow), !slow.is_current, slow.node));
    slow.dedup_by_key(|slow| datacenter_of(slow));
    slow
}

/// Whether the disk has become much slower than the peers know. Within a second, their senders would turn to other runners, which then
/// outbid each other for many syncs.
fn is_urgent(cx: &Context, sync: SyncTime) -> bool {
    sync.is_recent && sync.long() > Some(2 * cx.peers.delays().sync_time(cx.config.node))
}
