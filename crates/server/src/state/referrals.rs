//! What a node knows in order to refer Sentinel clients and cluster clients to other nodes.
//!
//! `listen/referrals.rs` keeps it current. A node with neither `sentinel_addr` nor `resp.cluster` does none of this, because its
//! clients may know no other node.

use std::sync::Arc;

use quorate_resp::{Ranking, SentinelView};
use quorate_types::{Mono, NodeId};
use quorate_wire::Readiness;
use tokio::sync::{Notify, watch};

use crate::mutex::Mutex;
use crate::state::outage::{Levels, Outage, Reach};
use crate::state::{NodeIdentity, NodeState};
use quorate_config::Config;

/// The readiness of the nodes, and what follows from it for clients.
pub(crate) struct Referrals {
    pub(crate) is_on: bool,
    pub(crate) ranking: Mutex<Ranking>,
    /// Asks for a check before the next regular one.
    pub(crate) changed: Notify,
    /// What Sentinel clients get; `None` while no ready node is known.
    pub(crate) view: watch::Sender<Option<Arc<SentinelView>>>,
    /// When the current outage began, or last got worse.
    outage_since: Mutex<Option<Mono>>,
}

impl Referrals {
    pub(crate) fn new(config: &Config, identity: &NodeIdentity) -> Referrals {
        Referrals {
            is_on: config.resp.cluster || config.sentinel_addr(&identity.name).is_some(),
            ranking: Mutex::new(Ranking::new(identity.node)),
            changed: Notify::new(),
            view: watch::Sender::new(None),
            outage_since: Mutex::new(None),
        }
    }

    pub(crate) fn on_report(&self, now: Mono, peer: NodeId, readiness: Readiness) {
        if self.ranking.lock().on_report(now, peer, readiness) {
            self.changed.notify_one();
        }
    }

    pub(super) fn on_peer_down(&self, peer: NodeId) {
        self.ranking.lock().on_peer_down(peer);
        *self.outage_since.lock() = None;
    }
}

impl NodeState {
    /// Why its Redis clients should use another node, apart from a drain.
    pub(crate) fn outage(&self) -> Option<Outage> {
        let reach = self.referrals.is_on.then(|| Reach::of(self))?;
        if reach.is_cut_off() {
            return Some(Outage::CutOff(reach));
        }
        let refuses_writes = self.peer_health.clock_ahead_ms().is_some()
            || self.storage.log_wait().is_stalled
            || self.shutdown.failure().borrow().is_some();
        let named = self.referrals.ranking.lock().named();
        (refuses_writes && named.is_some_and(|node| node != self.identity.node))
            .then_some(Outage::RefusesWrites)
    }

    /// The outage, while the clients that it affects are to be closed.
    ///
    /// Peers notice it at a different moment, and send clients back until then, so closing them once would not be enough. Those
    /// that come later know no other node, and get errors that name the cause.
    pub(crate) fn recent_outage(&self) -> Option<Outage> {
        let (outage, now) = (self.outage(), self.clock.mono());
        let mut since = self.referrals.outage_since.lock();
        *since = outage.is_some().then(|| since.unwrap_or(now));
        let is_recent = now.since((*since)?) < self.settings.current().liveness.silent_after;
        outage.filter(|_| is_recent)
    }

    /// The recent outage, or one that the node is about to notice, because the reports of its peers are overdue.
    pub(crate) fn suspected_outage(&self) -> Option<Outage> {
        if self.outage().is_some() {
            return self.recent_outage();
        }
        let (mut reach, now) = (Reach::of(self), self.clock.mono());
        let ranking = self.referrals.ranking.lock();
        reach.up.retain(|node| !ranking.is_overdue(now, *node));
        reach.is_cut_off().then_some(Outage::CutOff(reach))
    }

    /// The nodes that get no slots, for a cluster client with these levels in `keyspace`.
    pub(crate) fn nodes_to_avoid(&self, keyspace: &str, levels: Levels) -> Vec<NodeId> {
        let outage = self.outage();
        // To a node that is cut off, all others seem down. Saying so would draw in the clients that it has just closed.
        if let Some(outage @ Outage::CutOff(reach)) = &outage
            && !outage.serves(keyspace, levels)
        {
            return reach.up.clone();
        }
        let (down, topology) = (self.peer_health.down(), self.info.topology());
        let is_own_unusable = self.shutdown.ends_soon() || matches!(outage, Some(Outage::RefusesWrites));
        let ranking = self.referrals.ranking.lock();
        let is_avoided = |node: &NodeId| {
            down.contains(node)
                || ranking.report_of(*node).is_some_and(|report| report.is_unusable)
                || *node == self.identity.node && is_own_unusable
        };
        topology.members().iter().map(|member| member.node).filter(is_avoided).collect()
    }
}
