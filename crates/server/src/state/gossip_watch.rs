//! What shard 0 last saw in the gossip table: suspected members, those that `replace_after` waits for, and whether any member can
//! connect to this node.

use std::collections::BTreeSet;

use quorate_types::NodeId;
use quorate_wire::{GossipRow, MemberState};
use tracing::{info, warn};

use crate::state::NodeState;

/// Checks in a row, a second apart, after which linked members should have dialled this node.
const UNREACHED_AFTER: u32 = 4;

/// The conclusions from gossip, where other threads than shard 0 can read them.
#[derive(Debug, Default)]
pub(crate) struct GossipWatch {
    suspected: BTreeSet<NodeId>,
    not_replaced: BTreeSet<NodeId>,
    unreached_checks: u32,
}

impl NodeState {
    /// Logs what has changed in the table.
    pub(crate) fn on_gossip_table(&self, rows: &[GossipRow]) {
        let peers = || rows.iter().filter(|row| row.node != self.identity.node && row.heartbeat.is_some());
        let is_member = rows.iter().any(|row| row.node == self.identity.node);
        let is_unreached =
            is_member && peers().any(|row| row.is_linked) && !peers().any(|row| row.has_dialled);
        let unreached_checks =
            if is_unreached { self.gossip.borrow().unreached_checks.saturating_add(1) } else { 0 };
        let suspected = peers().filter(|row| row.is_suspected).map(|row| row.node).collect();
        let not_replaced = self.find_not_replaced(rows);
        if !not_replaced.is_subset(&self.gossip.borrow().not_replaced) {
            let peers: Vec<_> = not_replaced.iter().map(|node| self.info.name_of(*node)).collect();
            warn!(
                ?peers,
                "replace_after waits, because acknowledged writes may be only on these members; see `kvctl status`"
            );
        }
        let before = self.gossip.send_replace(GossipWatch { suspected, not_replaced, unreached_checks });
        for row in peers().filter(|row| row.is_suspected != before.suspected.contains(&row.node)) {
            let peer = self.info.name_of(row.node);
            if row.is_suspected {
                warn!(peer, silent_ms = row.silent_ms, "peer suspected: no heartbeat through any member");
            } else {
                info!(peer, "peer no longer suspected");
            }
        }
        if let Some(advice) = self.unreached().filter(|_| unreached_checks == UNREACHED_AFTER) {
            warn!("{advice}");
        }
    }

    /// The members that have been silent for `replace_after`, if their copies can't be rebuilt without an operator.
    fn find_not_replaced(&self, rows: &[GossipRow]) -> BTreeSet<NodeId> {
        let (active, own) = (self.active_topology(), self.identity.node);
        let heartbeat = rows.iter().find(|row| row.node == own).and_then(|row| row.heartbeat.as_ref());
        let (topology, missing) = (&active.topology, heartbeat.map_or(&[][..], |it| &it.missing));
        let absent = topology.members().iter().filter(|member| member.state == MemberState::Absent);
        let absent: Vec<_> = absent.map(|member| member.node).filter(|node| *node != own).collect();
        // A node that hears too few voters can decide nothing, and is probably the one that is cut off.
        if missing.len() + absent.len() == 0
            || voters_heard(topology.voters(), own, rows) < topology.votes_required()
            || self.settings.current().liveness.replace_from_minority
        {
            return BTreeSet::new();
        }
        let has_copies = |node: &NodeId| topology.misplaced().any(|(_, place)| place.replicas.contains(node));
        if !missing.is_empty() && topology.majority_lost_with(missing).is_some() {
            return absent.into_iter().filter(has_copies).chain(missing.iter().copied()).collect();
        }
        let has_lost_values = self.storage.lost_values() > 0;
        let incomplete = topology.misplaced().filter(|(id, place)| {
            (has_lost_values || active.behind.contains(id.partition)) && place.replicas.contains(&own)
        });
        let sources = incomplete.flat_map(|(_, place)| place.replicas.iter().copied());
        sources.filter(|node| *node != own && topology.is_still_awaited(*node)).collect()
    }

    /// The names of the members that `replace_after` waits for.
    pub(crate) fn not_replaced(&self) -> BTreeSet<String> {
        self.gossip.borrow().not_replaced.iter().map(|node| self.info.name_of(*node)).collect()
    }

    /// What to do if this node reaches members, and none reaches it.
    pub(crate) fn unreached(&self) -> Option<String> {
        let config = self.settings.current();
        let addr = &config.node(&self.identity.name)?.addr;
        (self.gossip.borrow().unreached_checks >= UNREACHED_AFTER).then(|| {
            format!("no member can connect to this node at {addr}; check the firewall, or restart it with the right addr")
        })
    }
}

/// How many `voters` this node hears, including itself. Suspicion alone comes too late, because it takes seconds.
fn voters_heard(voters: &[NodeId], own: NodeId, rows: &[GossipRow]) -> usize {
    let heard = rows.iter().filter(|row| row.node == own || (row.is_linked && !row.is_suspected));
    heard.filter(|row| voters.contains(&row.node)).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smaller_side_of_a_cut_counts_no_voter_beyond_it_even_before_it_suspects_them() {
        let heard = |linked: &[u32], suspected: &[u32]| {
            let rows = [1, 2, 3, 4, 5, 6].map(|number| GossipRow {
                node: NodeId(number),
                heartbeat: None,
                silent_ms: 0,
                phi_milli: 0,
                is_suspected: suspected.contains(&number),
                is_linked: linked.contains(&number),
                has_dialled: true,
                disk: None,
                contact: None,
            });
            voters_heard(&[1, 2, 3, 4, 5].map(NodeId), NodeId(1), &rows)
        };
        assert_eq!(heard(&[2, 3], &[4, 5]), 3);
        assert_eq!(heard(&[2, 6], &[4, 5]), 2);
        assert_eq!(heard(&[2, 3], &[3, 4]), 2);
    }
}
