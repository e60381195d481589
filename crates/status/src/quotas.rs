//! How full the keyspaces with a quota are.

use quorate_types::{KeyspaceId, Limit};
use serde::Serialize;

use crate::cluster::ClusterStatus;
use crate::text::{bytes, count, counted};

/// One quota of a keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Quota {
    /// `bytes_max` or `keys_max`.
    pub setting: &'static str,
    /// The bytes or keys of one copy: the highest estimate of the nodes.
    pub used: u64,
    /// The value of the setting.
    pub max: u64,
}

impl ClusterStatus {
    /// Whether the keyspace with this name, which evicts keys, may evict too little to stay away from its quotas. `None`: it evicts none.
    pub(crate) fn has_too_little_to_evict(&self, keyspace: &str) -> Option<bool> {
        self.reports_of(KeyspaceId::of_name(keyspace)).filter_map(|it| it.has_nothing_to_evict).max()
    }

    /// The quotas of the keyspace with this name.
    pub fn quotas(&self, keyspace: &str) -> Vec<Quota> {
        let id = KeyspaceId::of_name(keyspace);
        let placement = self.topology.as_ref().and_then(|it| it.keyspace(id));
        let quota = |(limit, max): (Limit, u64)| {
            let used = self.reports_of(id).filter_map(|it| it.quota_used.get(limit.name()));
            Some(Quota { setting: limit.name(), used: *used.max()?, max })
        };
        let limits = placement.iter().flat_map(|it| it.spec().quotas());
        limits.filter(|(_, max)| *max > 0).filter_map(quota).collect()
    }
}

impl Quota {
    pub(crate) fn percent(&self) -> u64 {
        self.used.saturating_mul(100) / self.max
    }

    /// Such as `900 of 1,000 keys (90 %)`.
    pub fn text(&self) -> String {
        let is_size = self.setting == Limit::QuotaBytes.name();
        let [used, max] = if is_size {
            [self.used, self.max].map(bytes)
        } else {
            [count(self.used), counted(self.max, "key")]
        };
        format!("{used} of {max} ({} %)", self.percent())
    }
}
