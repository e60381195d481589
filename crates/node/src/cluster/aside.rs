//! Decides when this node proposes to set a member aside, and when it proposes its own return.
//!
//! Time and memory only trigger these steps. They are safe at any moment, also while the member still runs
//! (`membership/topology/aside.rs`).

use std::collections::BTreeMap;

use quorate_types::{KeyspaceId, NodeId};
use quorate_wire::{Aside, Step};

use super::AgreementDriver;
use super::moves::is_reachable;
use crate::context::Context;
use crate::replica::LocalReplica;

/// A keyspace is left out if its share of the dead keys is below one in so many. The member must compare each listed one in full.
const SHARES: u64 = 64;

impl AgreementDriver {
    pub(super) fn aside_step(&self, cx: &Context, replica: &LocalReplica) -> Option<Step> {
        let (topology, aside) = (&self.active, self.active.aside());
        if let Some(own) = aside.filter(|aside| aside.node() == cx.config.node) {
            let is_ready = if own.is_away() {
                // The return stops the purges again, so it waits until this node can pull.
                is_reachable(cx, topology) && replica.draining().is_none()
            } else {
                self.moves.have_all_caught_up(topology.epoch(), cx.config.shards)
            };
            return is_ready.then(|| topology.step_after(own));
        }
        let started = topology.members().iter().filter(|member| member.disk.is_some());
        let mut candidates = started.map(|member| member.node).filter(|node| {
            aside.is_none_or(|aside| aside.node() == *node) && self.is_missed_by_others(cx, *node)
        });
        candidates.find_map(|node| {
            let keyspaces = self.keyspaces_held_back(cx, replica, node)?;
            let is_new = |id: &KeyspaceId| {
                topology.keyspace(*id).is_some_and(|it| it.spec().aside != Some(Aside::Away(node)))
            };
            keyspaces.iter().any(is_new).then(|| topology.step_setting_aside(node, &keyspaces))
        })
    }

    /// Whether `node` is silent while most of its data centre is not. Members pass heartbeats on, so it is silent for all that this
    /// node hears of. A data centre that is cut off as a whole still acknowledges writes, which must not be lost.
    fn is_missed_by_others(&self, cx: &Context, node: NodeId) -> bool {
        let (topology, table) = (&self.active, &self.gossip.table);
        let is_silent = |node: NodeId| table.is_suspected(cx.now.mono, node) && !cx.peers.is_alive(node);
        let neighbours = || topology.within(topology.datacenter_of(node), topology.voters());
        node != cx.config.node
            && is_silent(node)
            && 2 * neighbours().filter(|other| !is_silent(*other)).count() > neighbours().count()
    }

    /// The keyspaces that should be purged without `node`, if their dead keys take enough memory for the time that it is silent.
    fn keyspaces_held_back(
        &self,
        cx: &Context,
        replica: &LocalReplica,
        node: NodeId,
    ) -> Option<Vec<KeyspaceId>> {
        let (config, silence) =
            (cx.config.membership.set_aside, self.gossip.table.silence(cx.now.mono, node));
        let percent = if silence >= config.after? {
            config.dead_percent
        } else {
            (silence >= cx.config.repair.purge_delay).then_some(config.urgent_dead_percent)?
        };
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
