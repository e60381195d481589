//! Nodes of an older release, and their upgrade.
//!
//! Such a node runs today's code, but its links speak an older protocol. That shows whether nodes agree while only some use a feature.
//! `tests/cluster/upgrade.rs` runs the old code itself.

use quorate_wire::{PROTOCOL_MAX, PROTOCOL_MIN};
use serde::{Deserialize, Serialize};

use super::Plan;
use crate::random::Stream;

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
    pub upgrade_from_ms: Option<u64>,
    /// Whether the operator finishes the upgrade once all of them are upgraded.
    #[serde(default)]
    pub finish: bool,
}

impl OlderNodes {
    pub(super) fn check(&self, nodes: usize) -> Result<(), String> {
        if !(1..=PROTOCOL_MAX).contains(&self.protocol) {
            return Err(format!("older.protocol = {} is not within 1 to {PROTOCOL_MAX}", self.protocol));
        }
        let unknown = self.nodes.iter().find(|k| !(1..=nodes).contains(k));
        unknown.map_or(Ok(()), |k| Err(format!("older.nodes: there is no node {k}")))
    }
}

impl Plan {
    /// The oldest protocol that it names for any node. One below [`PROTOCOL_MIN`] counts as that.
    pub fn oldest_protocol(&self) -> u16 {
        self.older.iter().map(|older| older.protocol).fold(self.cluster.tuning.protocol, u16::min)
    }
}

/// Some of the first members have the protocol of the previous release.
pub(super) fn older_nodes(draw: &mut Stream, plan: &mut Plan) {
    let founders = plan.cluster.nodes - plan.membership.spares;
    let first = 1 + draw.below(founders as u64) as usize;
    plan.older = Some(OlderNodes {
        nodes: (1..=founders).filter(|k| *k == first || draw.one_in(4)).collect(),
        protocol: PROTOCOL_MIN,
        upgrade_from_ms: (!draw.one_in(3)).then(|| draw.below(plan.run_ms.div_ceil(2))),
        finish: !draw.one_in(4),
    });
}
