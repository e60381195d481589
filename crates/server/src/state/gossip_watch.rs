//! What shard 0 last saw in the gossip table: suspected members, and whether any member can connect to this node.

use std::collections::BTreeSet;

use quorate_types::NodeId;
use quorate_wire::GossipRow;
use tracing::{info, warn};

use crate::state::NodeState;

/// Checks in a row, a second apart, after which linked members should have dialled this node.
const UNREACHED_AFTER: u32 = 4;

/// The conclusions from gossip, where other threads than shard 0 can read them.
#[derive(Debug, Default)]
pub(crate) struct GossipWatch {
    suspected: BTreeSet<NodeId>,
    unreached_checks: u32,
}

impl NodeState {
    /// Logs what has changed in the table.
    pub(crate) fn on_gossip_table(&self, rows: &[GossipRow]) {
        // Nodes of an older release send no heartbeats.
        let peers = || rows.iter().filter(|row| row.node != self.identity.node && row.heartbeat.is_some());
        let is_member = rows.iter().any(|row| row.node == self.identity.node);
        let is_unreached =
            is_member && peers().any(|row| row.is_linked) && !peers().any(|row| row.has_dialled);
        let unreached_checks =
            if is_unreached { self.gossip.borrow().unreached_checks.saturating_add(1) } else { 0 };
        let suspected = peers().filter(|row| row.is_suspected).map(|row| row.node).collect();
        let before = self.gossip.send_replace(GossipWatch { suspected, unreached_checks });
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

    /// What to do if this node reaches members, and none reaches it.
    pub(crate) fn unreached(&self) -> Option<String> {
        let addr = &self.info.config.node(&self.identity.name)?.addr;
        (self.gossip.borrow().unreached_checks >= UNREACHED_AFTER).then(|| {
            format!("no member can connect to this node at {addr}; check the firewall, or restart it with the right addr")
        })
    }
}
