//! `CLUSTER`, if it is enabled by `resp.cluster`.

use quorate_commands::Args;

use crate::call::{Call, Handled};
use crate::cluster::{ClusterView, slot};
use crate::effects::DriverRequest;
use crate::pending::ReplyFormat;
use crate::table::Verb;

pub(super) const DISABLED: &str = "ERR This instance has cluster support disabled";

pub(super) fn cluster(call: &mut Call<'_>, verb: Verb, args: &Args<'_>) -> Handled {
    let Some(map) = &call.context.settings.cluster else { return Err(DISABLED.into()) };
    let view = match verb {
        Verb::ClusterSlots => ClusterView::Slots,
        Verb::ClusterShards => ClusterView::Shards,
        Verb::ClusterNodes => ClusterView::Nodes,
        Verb::ClusterMyId => {
            let id = map.own_id();
            return call.reply(|w| w.bulk(id.as_bytes()));
        }
        Verb::ClusterKeySlot => return call.reply(|w| w.count(slot(args.at(2)).into())),
        _ => ClusterView::Summary,
    };
    call.context.has_outdated_slots &= view == ClusterView::Summary;
    call.request_from_driver(DriverRequest::Down, ReplyFormat::Cluster(view))
}

/// Subcommands that manage the assignment of slots.
#[cold]
pub(super) fn refused(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    if call.context.settings.cluster.is_none() {
        return Err(DISABLED.into());
    }
    let name = args.text(1).to_uppercase();
    let why = "slots only distribute clients over the nodes and do not place keys. Use SCAN to iterate over keys, KV.EXPLAIN \
                   for the replicas of a key, and kvctl to manage nodes";
    Err(format!("ERR CLUSTER {name} is not offered: {why}."))
}
