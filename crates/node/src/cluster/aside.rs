//! Decides when this node proposes to set a member aside, and when it proposes its own return.
//!
//! Time and memory only trigger these steps. They are safe at any moment, also while the member still runs
//! (`membership/topology/aside.rs`).
//!
//! A returning member holds back the purges of the partitions that it has not pulled yet. If it is so slow that memory gets short,
//! the others *interrupt* the return: they set it aside again, and it waits until they have purged.

use std::collections::BTreeMap;

use quorate_types::{KeyspaceId, Mono, NodeId};
use quorate_wire::{Aside, Step};

use super::AgreementDriver;
use super::moves::is_reachable;
use crate::context::Context;
use crate::replica::LocalReplica;

/// A keyspace is left out if its share of the dead keys is below one in so many. The member must compare each listed one in full.
const SHARES: u64 = 64;
/// From this share of dead keys on, a return is interrupted. The rest of the memory must last until the next purge.
const INTERRUPTING_DEAD_PERCENT: u64 = 50;

/// What this node has seen of the member that is set aside.
#[derive(Debug, Default)]
pub(super) struct Returns {
    state: Option<Aside>,
    since: Mono,
    /// Whether its last return was interrupted. The other nodes clear this once their purges have freed memory.
    is_interrupted: bool,
}

impl Returns {
    fn follow(&mut self, now: Mono, state: Option<Aside>) {
        if self.state != state {
            self.is_interrupted = state
                .is_some_and(|new| if new.is_away() { self.state.is_some() } else { self.is_interrupted });
            (self.state, self.since) = (state, now);
        }
    }
}

impl AgreementDriver {
    pub(super) fn aside_step(&mut self, cx: &Context, replica: &LocalReplica) -> Option<Step> {
        let (topology, aside) = (&self.active, self.active.aside());
        self.automatic.returns.follow(cx.now.mono, aside);
        if let Some(own) = aside.filter(|aside| aside.node() == cx.config.node) {
            let is_ready = if own.is_away() {
                let (returns, repair) = (&self.automatic.returns, cx.config.repair);
                let are_others_purging = returns.is_interrupted
                    && cx.now.mono.since(returns.since) < 2 * (repair.interval + repair.purge_delay)
                    && self.are_all_alive_but(cx, own.node());
                // The return stops the purges again, so it waits until this node can pull.
                is_reachable(cx, topology) && replica.draining().is_none() && !are_others_purging
            } else {
                self.moves.have_all_caught_up(topology.epoch(), cx.config.shards)
            };
            return is_ready.then(|| topology.step_after(own));
        }
        let started = topology.members().iter().filter(|member| member.disk.is_some());
        let mut candidates = started.map(|member| member.node).filter(|node| {
            aside.is_none_or(|aside| aside.node() == *node) && self.is_missed_by_others(cx, *node)
        });
        let for_silence = candidates.find_map(|node| {
            let keyspaces = self.keyspaces_held_back(cx, replica, node, self.dead_percent_for(cx, node)?)?;
            let is_new = |id: &KeyspaceId| {
                topology.keyspace(*id).is_some_and(|it| it.spec().aside != Some(Aside::Away(node)))
            };
            keyspaces.iter().any(is_new).then(|| topology.step_setting_aside(node, &keyspaces))
        });
        for_silence.or_else(|| self.interruption(cx, replica))
    }

    /// The step that interrupts a slow return. It is the same step as for a member that fails during its return, and as safe.
    fn interruption(&mut self, cx: &Context, replica: &LocalReplica) -> Option<Step> {
        let Aside::Returning(node) = cx.config.membership.set_aside.after.and(self.active.aside())? else {
            return None;
        };
        let held_back = self.keyspaces_held_back(cx, replica, node, INTERRUPTING_DEAD_PERCENT);
        let returns = &mut self.automatic.returns;
        // If the last interruption has freed too little, another would only keep the member from ever catching up.
        returns.is_interrupted &= held_back.is_some();
        let is_due =
            !returns.is_interrupted && cx.now.mono.since(returns.since) >= cx.config.repair.purge_delay;
        let keyspaces = held_back.filter(|_| is_due && self.are_all_alive_but(cx, node))?;
        Some(self.active.step_setting_aside(node, &keyspaces))
    }

    /// While another member is down, its partitions are not purged anyway, and their reads need the copies of `node`.
    fn are_all_alive_but(&self, cx: &Context, node: NodeId) -> bool {
        self.active.voters().iter().all(|other| *other == node || !self.is_silent(cx, *other))
    }

    /// Members pass heartbeats on, so a node that is silent here is silent for all that this node hears of.
    fn is_silent(&self, cx: &Context, node: NodeId) -> bool {
        self.gossip.table.is_suspected(cx.now.mono, node) && !cx.peers.is_alive(node)
    }

    /// Whether `node` is silent while most of its data centre is not. A data centre that is cut off as a whole still
    /// acknowledges writes, which must not be lost.
    fn is_missed_by_others(&self, cx: &Context, node: NodeId) -> bool {
        let topology = &self.active;
        let neighbours = || topology.within(topology.datacenter_of(node), topology.voters());
        node != cx.config.node
            && self.is_silent(cx, node)
            && 2 * neighbours().filter(|other| !self.is_silent(cx, *other)).count() > neighbours().count()
    }

    /// The share of dead keys from which `node` is set aside, given how long it has been silent.
    fn dead_percent_for(&self, cx: &Context, node: NodeId) -> Option<u64> {
        let (config, silence) =
            (cx.config.membership.set_aside, self.gossip.table.silence(cx.now.mono, node));
        if silence >= config.after? {
            Some(config.dead_percent)
        } else {
            (silence >= cx.config.repair.purge_delay).then_some(config.urgent_dead_percent)
        }
    }

    /// The keyspaces that should be purged without `node`, if their dead keys take `percent` of the memory.
    fn keyspaces_held_back(
        &self,
        cx: &Context,
        replica: &LocalReplica,
        node: NodeId,
        percent: u64,
    ) -> Option<Vec<KeyspaceId>> {
        // Keys are spread evenly, so this shard stands for the node.
        let dead: BTreeMap<_, _> = replica.store().dead_index_bytes(cx.now.wall_ms).collect();
        let allowed = self.active.keyspaces().filter(|keyspace| self.active.may_set_aside(*keyspace, node));
        let allowed: Vec<_> = allowed.map(|it| (it.id(), dead.get(&it.id()).copied().unwrap_or(0))).collect();
        let (total, fullness) =
            (allowed.iter().map(|(_, bytes)| bytes).sum(), replica.memory.headroom().fullness());
        // The share is of the memory that the other keys leave. A node that is mostly filled with live keys would never reach it otherwise.
        let room = fullness.key_bytes_max.saturating_sub(fullness.key_bytes.saturating_sub(total)).max(1);
        let is_needed = u128::from(total) * 100 >= u128::from(room) * u128::from(percent);
        let listed = allowed.into_iter().filter(|(_, bytes)| percent == 0 || bytes * SHARES >= total);
        is_needed.then(|| listed.map(|(id, _)| id).collect())
    }
}
