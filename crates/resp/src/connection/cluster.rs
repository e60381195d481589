//! `CLUSTER`, if it is enabled by `resp.cluster`.

use std::sync::Arc;

use super::Connection;
use crate::Settings;
use crate::cluster::{ClusterView, slot};
use crate::effects::{DriverRequest, Effects};
use crate::parse::Args;
use crate::pending::ReplyFormat;
use crate::table::Verb;

pub(super) const DISABLED: &str = "ERR This instance has cluster support disabled";

impl Connection {
    /// Replaces the settings after a change of members or keyspaces.
    pub fn set_settings(&mut self, settings: Arc<Settings>) {
        self.has_outdated_slots |= settings.cluster != self.settings.cluster;
        self.settings = settings;
    }

    pub(super) fn cluster(&mut self, verb: Verb, args: &Args<'_>, effects: &mut Effects) {
        let Some(map) = &self.settings.cluster else { return self.error(DISABLED, effects) };
        let view = match verb {
            Verb::ClusterSlots => ClusterView::Slots,
            Verb::ClusterShards => ClusterView::Shards,
            Verb::ClusterNodes => ClusterView::Nodes,
            Verb::ClusterMyId => {
                let id = map.own_id();
                return self.reply(|w| w.bulk(id.as_bytes()));
            }
            Verb::ClusterKeySlot => return self.reply_number(u64::from(slot(args.at(2)))),
            _ => ClusterView::Summary,
        };
        self.has_outdated_slots &= view == ClusterView::Summary;
        self.request_from_driver(DriverRequest::Down, ReplyFormat::Cluster(view), effects);
    }

    /// Subcommands that manage the assignment of slots.
    #[cold]
    pub(super) fn cluster_refused(&mut self, args: &Args<'_>, effects: &mut Effects) {
        if self.settings.cluster.is_none() {
            return self.error(DISABLED, effects);
        }
        let name = args.text(1).to_uppercase();
        let why = "slots only distribute clients over the nodes and do not place keys. Use SCAN to iterate over keys, KV.EXPLAIN \
                   for the replicas of a key, and kvctl to manage nodes";
        self.error(&format!("ERR CLUSTER {name} is not offered: {why}."), effects);
    }
}
