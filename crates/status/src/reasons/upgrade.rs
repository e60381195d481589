//! The releases of the members, and the reasons that concern an upgrade.

use std::collections::BTreeMap;

use quorate_wire::{Figure, release_of};

use super::{Alert, Check, Reason, Severity};
use crate::cluster::{ClusterStatus, NodeSummary};
use crate::text::age;

const UNFINISHED_SECONDS_MAX: u64 = 7 * 86_400;

pub(super) const REASONS: &[Reason] = &[
    Reason {
        name: "release-refused",
        severity: Severity::Degraded,
        fails_readiness: false,
        alert: Alert::critical("QuorateReleaseRefused", "1m"),
        meaning: "A node gets no links, because its release is too old for the cluster.",
        action: "Install the release of the other nodes on it. `kvctl status` names it.",
        check: Check::Cluster(refused),
    },
    Reason {
        name: "upgrade-unfinished",
        severity: Severity::Warning,
        fails_readiness: false,
        alert: Alert::warning("QuorateUpgradeUnfinished", "1h"),
        meaning: "An upgrade began more than a week ago, and is not finished.",
        action: "Upgrade the remaining nodes, and run `kvctl upgrade finish`.",
        check: Check::Cluster(overdue),
    },
];

impl ClusterStatus {
    /// The oldest protocol to which a node may go back. `None` if no node has answered.
    pub fn floor(&self) -> Option<u64> {
        self.figures(Figure::ProtocolFloor).max()
    }

    /// For how long an upgrade has been unfinished, if it is.
    pub fn upgrade_seconds(&self) -> Option<u64> {
        self.figures(Figure::UpgradeUnfinishedSeconds).max()
    }

    /// A sentence about an unfinished upgrade.
    pub fn upgrade_note(&self) -> Option<String> {
        let back = self.floor().map_or("their previous release", release_of);
        self.upgrade_seconds().map(|_| format!("the upgrade is not finished, so nodes can go back to {back}"))
    }

    /// The release that a member reports, or else that of the oldest protocol with which a peer has last seen it.
    pub fn release<'a>(&self, member: &NodeSummary<'a>) -> Option<&'a str> {
        let seen = self.conditions().filter_map(|it| it.peer_protocols.get(&member.node.name)).min();
        member.status.and_then(|status| status.version.as_deref()).or(seen.copied().map(release_of))
    }
}

fn refused(cluster: &ClusterStatus) -> Vec<String> {
    let refused: BTreeMap<_, _> = cluster.conditions().flat_map(|it| it.refused_protocols.clone()).collect();
    let needed = release_of(cluster.floor().unwrap_or_default());
    let describe = |(name, protocol)| {
        let release = release_of(protocol);
        format!("{name} is refused: it runs {release}, and the cluster needs {needed}; upgrade it")
    };
    refused.into_iter().map(describe).collect()
}

fn overdue(cluster: &ClusterStatus) -> Vec<String> {
    let seconds = cluster.upgrade_seconds().filter(|seconds| *seconds > UNFINISHED_SECONDS_MAX);
    let since = seconds.map(|seconds| age(seconds.saturating_mul(1_000)));
    Vec::from_iter(since.map(|since| format!("the upgrade began {since} ago; run `kvctl upgrade finish`")))
}
