//! The replication lag: how far each other data centre is behind the writes that this shard has coordinated.
//!
//! It is the age of the oldest write that is in flight to that data centre or waits as a hint for it. A hint can be dropped, and a
//! restart forgets the writes in flight. From then on the lag is the time since all copies were last identical, until anti-entropy
//! has found them identical again. So a loss never makes it look better.
//!
//! Each shard compares only some of the buckets. It therefore reports its result to the other shards of its node, and shard 0
//! reports the oldest of these to the peers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_membership::Topology;
use quorate_types::{Mono, NodeId, Now, mutant};
use quorate_wire::PeerMessage;

use super::Job;
use crate::config::ShardConfig;
use crate::context::Context;
use crate::cross_shard::{CrossShardMessage, Recipient};
use crate::outcome::JobResult;
use crate::peers::Peers;
use crate::replica::LocalReplica;
use crate::timers::mono_at;
use crate::topology::ShardTopology;

/// A write becomes a hint within this time, apart from its wait in the queue of a link. A version that is older was chosen by a client.
const HINT_DELAY_MS_MAX: u64 = 60_000;

/// This shard's hints for one remote node.
#[derive(Debug)]
struct Hinted {
    /// None of their writes is older.
    since_ms: u64,
    /// The longest time between a write and its hint.
    delay_ms: u64,
}

/// What the lag is computed from. All times are wall milliseconds.
#[derive(Debug, Default)]
pub(crate) struct Lag {
    hinted: BTreeMap<NodeId, Hinted>,
    /// Remote nodes for which writes were dropped, and as of when the copies must be identical to make up for that. `None`
    /// stands for all nodes.
    dropped: BTreeMap<Option<NodeId>, u64>,
    has_restarted: bool,
    /// The longest time for which a write was in flight.
    in_flight_ms_max: u64,
    /// The start of this process, or the oldest hint that it has found if that is older.
    started_ms: Option<u64>,
    /// As of when the buckets that each shard of this node compares were identical.
    identical_by_shard: BTreeMap<usize, u64>,
    /// The same for each node.
    identical_by_node: BTreeMap<NodeId, u64>,
    /// As of when all copies were identical.
    identical_ms: Option<u64>,
    /// Until when a partition was moving to its first replica in some data centre, which anti-entropy does not compare.
    spreading_until_ms: u64,
    /// The data centres with copies.
    with_copies: BTreeSet<String>,
    report_due: Mono,
}

impl Job for Lag {
    fn new(_: &ShardConfig, topology: &ShardTopology) -> Lag {
        let mut lag = Lag::default();
        lag.follow(0, topology);
        lag
    }

    /// Pings cause enough ticks.
    fn next_timer(&self, _: &ShardTopology, _: &Peers, _: &LocalReplica) -> Option<Mono> {
        None
    }

    fn poll(&mut self, cx: &mut Context, _: &mut LocalReplica) {
        self.started_ms.get_or_insert(cx.now.wall_ms);
        let has_restarted = std::mem::take(&mut self.has_restarted);
        if !cx.topology.current().has_datacenters() {
            return;
        }
        if let Some(sent) = cx.peers.links().oldest_writes().map(|(_, sent)| sent).min() {
            self.in_flight_ms_max = self.in_flight_ms_max.max(cx.now.mono.since(sent).as_millis() as u64);
        }
        // The hints of a replaced disk are gone too.
        if has_restarted || !cx.topology.active().behind.is_empty() {
            self.on_dropped(cx, None);
        }
        if cx.config.shard == 0
            && cx.now.mono >= self.report_due
            && let Some(&as_of_ms) = self.identical_by_node.get(&cx.config.node)
        {
            self.report_due = cx.now.mono + cx.config.repair.interval * 2;
            cx.peers.links().send_outbound(&PeerMessage::Identical { as_of_ms }, cx.out);
        }
    }

    fn on_result(&mut self, cx: &mut Context, replica: &mut LocalReplica, result: &JobResult) {
        match *result {
            JobResult::RemoteHintKept { target, written_ms } => {
                let delay_ms =
                    cx.now.wall_ms.saturating_sub(written_ms).min(HINT_DELAY_MS_MAX + self.in_flight_ms_max);
                let since_ms = cx.now.wall_ms - delay_ms;
                let hinted = self.hinted.entry(target).or_insert(Hinted { since_ms, delay_ms });
                *hinted = Hinted {
                    since_ms: hinted.since_ms.min(since_ms),
                    delay_ms: hinted.delay_ms.max(delay_ms),
                };
            }
            JobResult::HintsStored { target, oldest_ms: Some(oldest_ms) } => {
                if let Some(hinted) = self.hinted.get_mut(&target) {
                    hinted.since_ms = hinted.since_ms.max(oldest_ms.saturating_sub(hinted.delay_ms));
                }
            }
            JobResult::HintsStored { target, .. } if !replica.backlog.has_remote_hints_for(target) => {
                self.hinted.remove(&target);
            }
            JobResult::HintsDropped(target) if cx.topology.is_remote(target) => {
                mutant!(datacenters::DropResetsLag => return);
                self.on_dropped(cx, Some(target));
            }
            JobResult::Identical { as_of_ms }
                if cx.topology.current().has_datacenters() && as_of_ms >= self.spreading_until_ms =>
            {
                cx.out.cross_shard.push((Recipient::Others, CrossShardMessage::Identical(as_of_ms)));
                self.on_shard_identical(cx, cx.config.shard, as_of_ms);
            }
            JobResult::TopologyReplaced(ref old) if old.topology != *cx.topology.current() => {
                self.follow(cx.now.wall_ms, cx.topology);
            }
            _ => {}
        }
    }
}

impl Lag {
    /// The lag of each other data centre with copies, ordered by name.
    pub(crate) fn by_datacenter(
        &self,
        now: Now,
        topology: &ShardTopology,
        peers: &Peers,
    ) -> Vec<(String, Duration)> {
        let age = |since_ms: u64| Duration::from_millis(now.wall_ms.saturating_sub(since_ms));
        let oldest_known = || self.identical_by_node.values().copied().chain(self.started_ms).min();
        let unconfirmed = self.identical_ms.or_else(oldest_known).map(age).unwrap_or_default();
        let current = topology.current();
        let mut lags: BTreeMap<&str, Duration> = BTreeMap::new();
        for member in current.members() {
            if topology.is_remote(member.node) && self.with_copies.contains(&member.datacenter) {
                lags.insert(&member.datacenter, Duration::ZERO);
            }
        }
        let in_flight = peers.links().oldest_writes().map(|(node, sent)| (Some(node), now.mono.since(sent)));
        let hinted = self.hinted.iter().map(|(node, hinted)| (Some(*node), age(hinted.since_ms)));
        for (node, behind) in
            in_flight.chain(hinted).chain(self.dropped.keys().map(|node| (*node, unconfirmed)))
        {
            // The data centre of a former member is unknown, so it counts for all.
            let member = node.and_then(|node| current.member(node));
            for (_, lag) in
                lags.iter_mut().filter(|(name, _)| member.is_none_or(|member| member.datacenter == **name))
            {
                *lag = behind.max(*lag);
            }
        }
        lags.into_iter().map(|(name, lag)| (name.to_owned(), lag)).collect()
    }

    /// Remote nodes that lack writes of this shard, each with a time that none of these writes precedes.
    pub(crate) fn unacknowledged<'a>(
        &'a self,
        now: Now,
        skew_max_ms: u64,
        topology: &'a ShardTopology,
        peers: &'a Peers,
    ) -> impl Iterator<Item = (NodeId, Mono)> + 'a {
        // The age of a hint is taken from its version, which may be ahead of this clock.
        let since = move |hinted: &Hinted| mono_at(now, hinted.since_ms.saturating_sub(skew_max_ms));
        let hinted = self.hinted.iter().map(move |(node, hinted)| (*node, since(hinted)));
        peers.links().oldest_writes().filter(|(node, _)| topology.is_remote(*node)).chain(hinted)
    }

    /// An earlier process of this node may have had writes in flight.
    pub(crate) fn on_restart(&mut self) {
        self.has_restarted = true;
    }

    /// Hints were found whose history is unknown, so others may be missing.
    pub(crate) fn on_hints_found(&mut self, cx: &Context, target: NodeId, oldest_ms: Option<u64>) {
        if cx.topology.is_remote(target) {
            self.started_ms = self.started_ms.into_iter().chain(oldest_ms).min();
            self.on_dropped(cx, Some(target));
        }
    }

    /// A shard of this node has found all buckets that it compares identical.
    pub(crate) fn on_shard_identical(&mut self, cx: &Context, shard: usize, as_of_ms: u64) {
        self.identical_by_shard.insert(shard, as_of_ms);
        if self.identical_by_shard.len() == cx.config.shards
            && let Some(&oldest_ms) = self.identical_by_shard.values().min()
        {
            if shard == 0 {
                self.report_due = cx.now.mono;
            }
            self.on_node_identical(cx.topology.current(), cx.config.node, oldest_ms);
        }
    }

    /// A node has found all buckets that it compares identical.
    pub(crate) fn on_node_identical(&mut self, topology: &Topology, node: NodeId, as_of_ms: u64) {
        self.identical_by_node.insert(node, as_of_ms);
        let members = topology.members().iter();
        let holders = members.filter(|member| {
            member.disk.is_some() && !member.state.is_lost() && self.with_copies.contains(&member.datacenter)
        });
        let oldest_ms =
            holders.map(|member| self.identical_by_node.get(&member.node).copied()).min().flatten();
        self.identical_ms = self.identical_ms.max(oldest_ms);
        self.dropped.retain(|_, until_ms| self.identical_ms < Some(*until_ms));
    }

    fn on_dropped(&mut self, cx: &Context, target: Option<NodeId>) {
        // The clock of the node that compares may be ahead of ours, and so may the version of the write.
        self.dropped.insert(target, cx.now.wall_ms + cx.clock.skew_max_ms());
    }

    fn follow(&mut self, now_ms: u64, topology: &ShardTopology) {
        let current = topology.current();
        let layouts = || topology.inventories().layouts(current).filter(|_| current.has_datacenters());
        self.with_copies = layouts().flat_map(|layout| layout.spec().copies().0.into_keys()).collect();
        self.identical_by_node.retain(|node, _| current.member(*node).is_some());
        let is_spreading = layouts().any(|layout| {
            layout.exchanges().any(|(partition, exchange)| {
                let near = |node| current.within(current.datacenter_of(node), layout.replicas(partition));
                exchange.pulling.iter().any(|node| near(*node).next().is_none())
            })
        });
        self.spreading_until_ms = if is_spreading { u64::MAX } else { self.spreading_until_ms.min(now_ms) };
    }
}
