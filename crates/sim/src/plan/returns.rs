//! Plans that end with nodes which come back in an older state.

use serde::{Deserialize, Serialize};

use super::Plan;
use super::features::{Feature, Features};
use crate::random::{Stream, pick};

/// How nodes come back at the end of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ReturnKind {
    /// All nodes lose power, and one gets an empty disk.
    EmptyDisk,
    /// All nodes lose power, and one gets a copy of its disk from before a purge.
    OldDisk,
    /// All nodes lose power. One has lost the end of its log, and starts before the other node that has these writes.
    ShortLog,
    /// All nodes but one go back to older disks, and may write a serial keyspace before that one starts.
    OldMajority,
    /// A node that has missed the creation or conversion of a serial keyspace takes writes while it is cut off.
    OldTopology,
    /// A member that was set aside renews deleted keys while it is cut off, and returns while another one is down.
    SetAside,
    /// A node gets a copy of its disk from before a purge, writes while it is alone, and then crashes or gets that copy again.
    OldDiskAgain,
    /// One of the two replicas that have a write loses its disk, and the other is cut off for longer than `replace_after`.
    GivenUp,
}

/// Draws one of the returns that the plan allows. Those that few plans allow are drawn more often.
pub(super) fn one(draw: &mut Stream, plan: &mut Plan, features: Features) {
    let mut returns = vec![ReturnKind::EmptyDisk, ReturnKind::OldDisk, ReturnKind::ShortLog];
    if features.has(Feature::Splits) {
        returns.extend([ReturnKind::GivenUp; 2]);
    }
    // The others need the newest protocol, and members that stay the same.
    if !features.has(Feature::Older) && plan.membership.replace_after_ms.is_none() {
        returns.extend([ReturnKind::OldDiskAgain; 2]);
        if features.has_one_of(&[Feature::Serial, Feature::Conversion]) {
            returns.extend([ReturnKind::OldMajority; 3]);
        }
        if features.has(Feature::Absence) {
            returns.extend([ReturnKind::SetAside; 5]);
        } else if !features.has(Feature::Datacenters) {
            returns.push(ReturnKind::OldTopology);
        }
    }
    plan.returns = Some(pick(draw, &returns));
}
