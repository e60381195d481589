//! The one list of reasons for which a cluster needs attention.
//!
//! `kvctl status` and its exit code, `kvctl top`, the dashboard, `/health/ready`, the metric `quorate_health_reason` and the
//! alert rules all follow from this list. To add a reason, add a [`Reason`] to the module of its subject.
//!
//! A reason reads the fields and figures of a [`NodeStatus`]. Nodes of older releases lack some of them, so a missing
//! figure must mean that all is well.

mod members;
mod memory;
mod purges;
mod security;
pub(crate) mod storage;
mod upgrade;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use quorate_types::PARTITIONS;
use quorate_wire::{Figure, NodeStatus};
use serde::Serialize;

use crate::cluster::{ClusterHealth, ClusterStatus, NodeHealth, NodeSummary};
use crate::coverage::Coverage;
use crate::text::{age, count};

/// One kind of problem: how it is detected, and what follows from it.
#[derive(Clone, Copy, Debug)]
pub struct Reason {
    /// Its name in JSON and in metrics.
    pub name: &'static str,
    /// What it means for the verdict.
    pub severity: Severity,
    /// Whether a node that finds it should get no requests. Leave this off for a problem that all nodes tend to have at
    /// once while they still serve: a load balancer would have no node left.
    pub fails_readiness: bool,
    /// Its rule for Prometheus.
    pub alert: Alert,
    /// What is wrong, in general terms, for the alert and the manual.
    pub meaning: &'static str,
    /// What the operator should do.
    pub action: &'static str,
    check: Check,
}

/// Detects a reason, and describes each case in a sentence that says what to do.
#[derive(Clone, Copy, Debug)]
enum Check {
    /// Runs for each node that answered. The sentence names the node.
    Node(fn(&NodeStatus) -> Option<String>),
    /// Runs once.
    Cluster(fn(&ClusterStatus) -> Vec<String>),
}

/// What a reason means for the verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Severity {
    /// Nothing fails yet, and the cluster is still healthy. Rolling restarts wait for that verdict, and a restart may be
    /// the remedy.
    Warning,
    /// The cluster is degraded.
    Degraded,
    /// The cluster is impaired.
    Impaired,
}

/// The alert rule of a reason.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Alert {
    /// The name of the rule.
    pub name: &'static str,
    /// `critical` or `warning`.
    pub severity: &'static str,
    /// How long the reason must last before the alert fires.
    pub duration: &'static str,
    /// PromQL to use instead of `quorate_health_reason`, if another metric has more detail.
    pub expr: Option<&'static str>,
}

/// One case of a reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Finding {
    /// The name of the reason.
    pub reason: &'static str,
    /// The severity of the reason.
    pub severity: Severity,
    /// What is wrong, where, and what to do.
    pub text: String,
}

impl Reason {
    /// All reasons.
    pub fn all() -> impl Iterator<Item = &'static Reason> {
        [
            members::REASONS,
            storage::REASONS,
            memory::REASONS,
            purges::REASONS,
            security::REASONS,
            upgrade::REASONS,
        ]
        .into_iter()
        .flatten()
    }

    /// A sentence for each case of this reason in `cluster`.
    pub fn cases(&self, cluster: &ClusterStatus) -> Vec<String> {
        let mut cases = match self.check {
            Check::Node(check) => cluster.answering().filter_map(check).collect(),
            Check::Cluster(check) => check(cluster),
        };
        let peers = cluster.peer_reasons.iter().filter(|(_, reason)| *reason == self.name);
        cases.extend(peers.map(|(peer, _)| format!("{peer}: {} See `kvctl status`", self.meaning)));
        cases.sort_unstable();
        cases
    }

    /// Whether it is that of a disk which is slow or hangs. All nodes may have it at once, and they then still serve reads.
    pub fn is_slow_disk(&self) -> bool {
        self.name == storage::DISK_STALLED
    }

    /// Whether it is about the node that finds it, and not about another one or the whole cluster.
    pub fn is_about_own_node(&self) -> bool {
        matches!(self.check, Check::Node(_))
    }

    /// Whether the status of one node shows this reason by itself.
    pub fn applies_to(&self, node: &NodeStatus) -> bool {
        matches!(self.check, Check::Node(check) if check(node).is_some())
    }
}

impl Severity {
    /// Its name in JSON and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Severity::Warning => "warning",
            Severity::Degraded => "degraded",
            Severity::Impaired => "impaired",
        }
    }
}

impl Alert {
    const fn warning(name: &'static str, duration: &'static str) -> Alert {
        Alert { name, severity: "warning", duration, expr: None }
    }

    const fn critical(name: &'static str, duration: &'static str) -> Alert {
        Alert { name, severity: "critical", duration, expr: None }
    }

    const fn when(self, expr: &'static str) -> Alert {
        Alert { expr: Some(expr), ..self }
    }
}

impl ClusterStatus {
    /// Everything that needs attention, the most severe first.
    pub fn findings(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for reason in Reason::all() {
            let finding = |text| Finding { reason: reason.name, severity: reason.severity, text };
            findings.extend(reason.cases(self).into_iter().map(finding));
        }
        findings.sort_by_key(|finding| Reverse(finding.severity));
        findings
    }

    /// The texts of the [findings](Self::findings).
    pub fn reasons(&self) -> Vec<String> {
        self.findings().into_iter().map(|finding| finding.text).collect()
    }

    /// The verdict, which is that of the most severe finding.
    pub fn health(&self) -> ClusterHealth {
        match self.findings().first().map(|finding| finding.severity) {
            None | Some(Severity::Warning) => ClusterHealth::Healthy,
            Some(Severity::Degraded) => ClusterHealth::Degraded,
            Some(Severity::Impaired) => ClusterHealth::Impaired,
        }
    }
}

/// The value of `figure`, unless it is 0 or missing.
fn nonzero(node: &NodeStatus, figure: Figure) -> Option<u64> {
    figure.of(node).filter(|value| *value > 0)
}

/// The `names` with commas between them, unless there are none.
fn listed(names: &BTreeSet<String>) -> Option<String> {
    names.iter().cloned().reduce(|list, name| format!("{list}, {name}"))
}

impl NodeSummary<'_> {
    /// Why it is not up, if that is known.
    pub fn why(&self) -> Option<&str> {
        match &self.down {
            Some((_, why)) => Some(why.as_str()).filter(|why| !why.is_empty()),
            None if self.health == NodeHealth::Up => None,
            None if self.serves_peers => Some("no answer to clients; peers reach it"),
            None => Some("no answer"),
        }
    }

    /// `n3 down 38s (refused)`; `None` if it is up.
    pub fn outage(&self) -> Option<String> {
        let since = self.down.as_ref().map_or(String::new(), |(ms, _)| format!(" {}", age(*ms)));
        let why = self.why().map_or(String::new(), |why| format!(" ({why})"));
        let state = self.fault.map_or(self.health.name(), |fault| fault.kind.state());
        (self.health != NodeHealth::Up).then(|| format!("{} {state}{since}{why}", self.node.name))
    }
}

impl Coverage<'_> {
    /// How many partitions are unavailable; `None` if none is.
    pub fn shortage(&self) -> Option<String> {
        let (lacking, all) = (self.lacking as u64, count(PARTITIONS as u64));
        let places: Vec<String> =
            self.lacking_in.iter().map(|name| format!(" in data centre {name}")).collect();
        let need = if self.is_serial { "the majority that a serial keyspace needs" } else { "its levels" };
        (lacking > 0).then(|| {
            format!(
                "{} of {all} partitions have too few replicas for {need}{}",
                count(lacking),
                places.join(" and")
            )
        })
    }
}
