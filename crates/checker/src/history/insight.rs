//! What a simulation knows beyond the events of its history. It confines exceptions to the keys and times that they concern.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use quorate_types::{Mono, NodeId};

use super::KeyName;

/// What is known of the replicas of all keys.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Insight {
    /// Each key of the history.
    pub keys: BTreeMap<KeyName, KeyInsight>,
    /// For a node and the time at which it lost its disk, the time at which it had caught up.
    pub caught_up: BTreeMap<(NodeId, Mono), Mono>,
}

/// What is known of the replicas of one key.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct KeyInsight {
    /// The nodes that may ever have had a copy.
    pub holders: BTreeSet<NodeId>,
    /// When stand-ins may have had one.
    pub stand_ins: Option<RangeInclusive<Mono>>,
    /// When the last of its replicas that were set aside or given up had returned.
    pub away_until: Option<Mono>,
}
