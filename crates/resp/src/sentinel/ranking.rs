//! Chooses the node that Sentinel clients get: the one that has been ready longest.
//!
//! Each node reports since when it has been ready, and which is the longest ready among those that it reaches. The second
//! part keeps the answer the same on all nodes while only one link is down. It is never passed on further, so a dead node is
//! forgotten as soon as its peers have noticed.
//!
//! Invariants:
//! - a node that becomes ready ranks after all ready nodes that it knows, whatever its clock shows. So it moves no client;
//! - a node that has not run for so long that its peers may have named another becomes ready anew;
//! - a slow node is named only if no other is ready. It gives up its rank, so its recovery moves no client either.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::{Mono, NodeId, Now};
use quorate_wire::Readiness;

/// Since when a node is ready, and the node. The lowest is named.
type Rank = (u64, NodeId);

/// What a node sees at one check.
#[derive(Clone, Copy, Debug)]
pub struct Observation<'a> {
    /// The time of the check.
    pub now: Now,
    /// Whether the node can serve Redis clients.
    pub is_ready: bool,
    /// The peers in its data centre that are up.
    pub peers: &'a [NodeId],
    /// The node of its data centre that is much slower than the others.
    pub slow: Option<NodeId>,
    /// The shortest silence after which a peer may count this node as down.
    pub silent_after: Duration,
}

/// The readiness of one node, and what its peers have reported.
#[derive(Debug)]
pub struct Ranking {
    node: NodeId,
    own: Standing,
    last_check: Mono,
    reports: BTreeMap<NodeId, Report>,
    longest_reached: Option<Rank>,
    named: Option<Rank>,
    named_at: Mono,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    NotReady,
    /// Ready since this time, but some peers have not reported yet.
    Waiting(Mono),
    Ranked(u64),
}

#[derive(Debug)]
struct Report {
    readiness: Readiness,
    /// `None` once it is outdated. Then only its address is still used.
    arrived: Option<Mono>,
}

impl Ranking {
    /// The longest time between two checks. The driver sends a report after each.
    pub const CHECK_EVERY: Duration = Duration::from_millis(500);
    /// The time in which a peer reports, unless it has no Sentinel port.
    const REPORTED_WITHIN: Duration = Self::CHECK_EVERY.saturating_mul(2);

    /// A choice that has lasted this long is unlikely to change soon.
    const SETTLED_AFTER: Duration = Duration::from_secs(5);

    /// The ranking at `node`, which is not ready yet.
    pub fn new(node: NodeId) -> Ranking {
        let (own, reports) = (Standing::NotReady, BTreeMap::new());
        Ranking {
            node,
            own,
            last_check: Mono(0),
            reports,
            longest_reached: None,
            named: None,
            named_at: Mono(0),
        }
    }

    /// Records a report. Returns whether it is news, and so a check is due.
    pub fn on_report(&mut self, now: Mono, peer: NodeId, readiness: Readiness) -> bool {
        let is_news = self.report_of(peer) != Some(&readiness);
        self.reports.insert(peer, Report { readiness, arrived: Some(now) });
        is_news
    }

    /// A peer is down. Its last report must not count when it returns.
    pub fn on_peer_down(&mut self, peer: NodeId) {
        self.reports.entry(peer).and_modify(|report| report.arrived = None);
    }

    /// Forgets the nodes that have left the cluster.
    pub fn retain(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.reports.retain(|node, _| is_member(*node));
    }

    /// Chooses the node to name.
    pub fn check(&mut self, seen: Observation<'_>) {
        let Observation { now, is_ready, peers, slow, silent_after } = seen;
        for report in self.reports.values_mut() {
            report.arrived.take_if(|at| now.mono.since(*at) > silent_after + Self::REPORTED_WITHIN);
        }
        let pause = now.mono.since(std::mem::replace(&mut self.last_check, now.mono));
        let has_ready_peer =
            peers.iter().any(|peer| self.report_of(*peer).is_some_and(|it| it.since_ms.is_some()));
        let is_ready = is_ready && !(slow == Some(self.node) && has_ready_peer);
        if !is_ready || pause > silent_after.max(Self::REPORTED_WITHIN) {
            self.own = Standing::NotReady;
        }
        if is_ready && self.own == Standing::NotReady {
            self.own = Standing::Waiting(now.mono);
        }
        let reports: BTreeMap<NodeId, &Readiness> =
            peers.iter().filter_map(|peer| Some((*peer, self.report_of(*peer)?))).collect();
        let reached: Vec<Rank> =
            reports.iter().filter_map(|(peer, report)| Some((report.since_ms?, *peer))).collect();
        // What a node says about itself is newer than what another has heard from it.
        let is_unreached = |(_, node): &Rank| *node != self.node && !reports.contains_key(node);
        let unreached: Vec<Rank> =
            reports.values().filter_map(|report| report.longest_ready).filter(is_unreached).collect();
        // Without the wait, a node that has just returned would name itself until the first report arrives.
        if let Standing::Waiting(since) = self.own
            && (reports.len() == peers.len() || now.mono.since(since) >= Self::REPORTED_WITHIN)
        {
            let after_others =
                reached.iter().chain(&unreached).map(|(since_ms, _)| since_ms.saturating_add(1));
            self.own = Standing::Ranked(after_others.fold(now.wall_ms, u64::max));
        }
        // The report in which a slow node gives up its rank may take long to arrive.
        let order = |rank: &Rank| (Some(rank.1) == slow, *rank);
        self.longest_reached =
            reached.into_iter().chain(self.since_ms().zip(Some(self.node))).min_by_key(order);
        let named = unreached.into_iter().chain(self.longest_reached).min_by_key(order);
        if std::mem::replace(&mut self.named, named) != named {
            self.named_at = now.mono;
        }
        assert!(is_ready || self.named() != Some(self.node), "{} names itself, but is not ready", self.node);
    }

    /// The node that the last check has chosen. `None`: no ready node is known.
    pub fn named(&self) -> Option<NodeId> {
        self.named.map(|(_, node)| node)
    }

    /// That node, once it has stayed the same for a while, if all `peers` answer Sentinel clients and so have chosen it too.
    pub fn settled(&self, peers: &[NodeId]) -> Option<NodeId> {
        let has_sentinel = |peer: &NodeId| self.sentinel_addr(*peer).is_some_and(|addr| !addr.is_empty());
        let is_settled = self.last_check.since(self.named_at) >= Self::SETTLED_AFTER;
        self.named().filter(|_| is_settled && peers.iter().all(has_sentinel))
    }

    /// Since when that node is ready, which grows with each change of it.
    pub fn named_since_ms(&self) -> u64 {
        self.named.map_or(0, |(since_ms, _)| since_ms)
    }

    /// This node's report, as far as the ranking knows it.
    pub fn own_report(&self) -> Readiness {
        let mut report = Readiness::default();
        (report.since_ms, report.longest_ready) = (self.since_ms(), self.longest_reached);
        report
    }

    /// The current report of `peer`.
    pub fn report_of(&self, peer: NodeId) -> Option<&Readiness> {
        self.reports.get(&peer).filter(|report| report.arrived.is_some()).map(|report| &report.readiness)
    }

    /// Whether `peer` has missed a report, although it does not count as down yet.
    pub fn is_overdue(&self, now: Mono, peer: NodeId) -> bool {
        let arrived = self.reports.get(&peer).and_then(|report| report.arrived);
        arrived.is_some_and(|at| now.since(at) > Self::REPORTED_WITHIN)
    }

    /// The Sentinel address that `peer` has last reported, also if it is down now.
    pub fn sentinel_addr(&self, peer: NodeId) -> Option<&str> {
        Some(&self.reports.get(&peer)?.readiness.sentinel_addr)
    }

    fn since_ms(&self) -> Option<u64> {
        if let Standing::Ranked(since_ms) = self.own { Some(since_ms) } else { None }
    }
}

#[cfg(test)]
mod tests;
