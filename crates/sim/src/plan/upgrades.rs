//! Nodes of an older release, and their upgrade.
//!
//! Such a node runs today's code, but its links speak an older protocol. That shows whether nodes agree while only some use a feature.
//! `tests/cluster/upgrade.rs` runs the old code itself.

use quorate_wire::{PROTOCOL_CACHES, PROTOCOL_MAX, PROTOCOL_MIN, PROTOCOL_ORDER};
use serde::{Deserialize, Serialize};

use super::Plan;
use super::features::Feature::{Cache, Datacenters, Reuse, Serial, Truncations, Watchers};
use super::features::Features;
use crate::random::{Stream, pick};

/// The nodes that begin with an older protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct OlderNodes {
    /// Their numbers.
    pub nodes: Vec<usize>,
    /// The newest protocol that they speak.
    pub protocol: u16,
    /// From this time on, a restart upgrades a node; `None`: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade_from_ms: Option<u64>,
    /// Whether the operator finishes the upgrade once all of them are upgraded.
    #[serde(default)]
    pub finish: bool,
}

impl OlderNodes {
    pub(super) fn check(&self, nodes: usize) -> Result<(), String> {
        if !(PROTOCOL_MIN..=PROTOCOL_MAX).contains(&self.protocol) {
            return Err(format!(
                "older.protocol = {} is not within {PROTOCOL_MIN} to {PROTOCOL_MAX}",
                self.protocol
            ));
        }
        let unknown = self.nodes.iter().find(|k| !(1..=nodes).contains(k));
        unknown.map_or(Ok(()), |k| Err(format!("older.nodes: there is no node {k}")))
    }
}

impl Plan {
    /// The oldest protocol of any node.
    pub(crate) fn oldest_protocol(&self) -> u16 {
        self.older.iter().map(|older| older.protocol).fold(self.cluster.tuning.protocol, u16::min)
    }
}

/// Some of the first members have a protocol that knows the plan's features. Those before 6 are left out: with them, a later write may lose.
///
/// docs/operations/upgrade.md: "Some features are refused until every member is upgraded, even a member that is down, and others are
/// weaker meanwhile."
pub(super) fn older_nodes(draw: &mut Stream, plan: &mut Plan, features: Features) {
    // Protocol 6 lacks the first three, and promises less for the others.
    let needs_7 = features.has_one_of(&[Serial, Cache, Reuse, Truncations, Watchers, Datacenters]);
    let protocols: Vec<u16> =
        (if needs_7 { PROTOCOL_CACHES } else { PROTOCOL_ORDER }..PROTOCOL_MAX).collect();
    let founders = plan.cluster.nodes - plan.membership.spares;
    let first = 1 + draw.below(founders as u64) as usize;
    plan.older = Some(OlderNodes {
        nodes: (1..=founders).filter(|k| *k == first || draw.one_in(4)).collect(),
        protocol: pick(draw, &protocols),
        upgrade_from_ms: (!draw.one_in(3)).then(|| draw.below(plan.run_ms.div_ceil(2))),
        finish: !draw.one_in(4),
    });
}
