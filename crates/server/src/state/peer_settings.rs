//! Compares the settings of this node with those that its peers report.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_types::{Mono, NodeId};
use quorate_wire::{DifferingSetting, SettingValue, Settings, ShownValue};

use crate::mutex::Mutex;
use crate::state::NodeState;

/// A peer that has not reported for this long is down.
const REPORT_VALID_FOR: Duration = Duration::from_secs(5);

/// The last report of each peer, with the time of its arrival.
pub(super) type PeerSettings = Mutex<BTreeMap<NodeId, (Mono, Settings)>>;

impl NodeState {
    pub(crate) fn own_settings(&self) -> Settings {
        let policy = self.security.policy();
        Settings { age_seconds: policy.loaded_at.elapsed().as_secs(), values: policy.agreed.clone() }
    }

    pub(crate) fn set_peer_settings(&self, peer: NodeId, settings: Settings) {
        self.peer_settings.lock().insert(peer, (self.clock.mono(), settings));
    }

    pub(crate) fn does_any_peer_report(&self, name: &str) -> bool {
        self.peer_settings.lock().values().any(|(_, settings)| settings.values.contains_key(name))
    }

    /// The settings in which a peer differs from this node, each with an entry for every node that has it.
    pub(crate) fn differing_settings(&self) -> Vec<DifferingSetting> {
        let (own, mut differing, mut peers) = (self.own_settings(), Vec::new(), self.peer_settings.lock());
        peers.retain(|_, (arrived, _)| self.clock.mono().since(*arrived) < REPORT_VALID_FOR);
        for (name, own_value) in &own.values {
            let reports = peers.iter().map(|(node, (_, it))| (*node, it)).chain([(self.identity.node, &own)]);
            let all = reports.filter_map(|(node, it)| Some((node, it.values.get(name)?, it.age_seconds)));
            let entry = |(node, value, age_seconds): (NodeId, &SettingValue, u64)| {
                let value = match value {
                    SettingValue::Text(text) => ShownValue::Text(text.clone()),
                    SettingValue::Hash(_) => {
                        ShownValue::Secret(all.clone().take_while(|it| it.1 != value).count())
                    }
                };
                DifferingSetting { setting: name.clone(), node: self.info.name_of(node), value, age_seconds }
            };
            if all.clone().any(|(_, value, _)| value != own_value) {
                differing.extend(all.clone().map(entry));
            }
        }
        differing.sort_by(|a, b| a.node.cmp(&b.node));
        differing
    }
}
