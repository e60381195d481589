//! The node's place in the cluster: `ROLE`, and `CLUSTER` if it is enabled by `resp.cluster`.

use quorate_commands::Args;

use crate::call::{Call, Handled};
use crate::cluster::{ClusterMap, ClusterView, slot};
use crate::effects::DriverRequest;
use crate::pending::ReplyFormat;

pub(super) fn map<'a>(call: &'a Call<'_>) -> Result<&'a ClusterMap, &'static str> {
    call.context.settings.cluster.as_ref().ok_or("This instance has cluster support disabled")
}

pub(super) fn role(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    call.reply(|w| {
        w.array(3);
        w.bulk(b"master");
        w.count(0);
        w.array(0);
    })
}

pub(super) fn my_id(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    let id = map(call)?.own_id();
    call.reply(|w| w.bulk(id.as_bytes()))
}

pub(super) fn key_slot(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    map(call)?;
    call.reply(|w| w.count(slot(args.at(2)).into()))
}

pub(super) fn view(call: &mut Call<'_>, view: ClusterView) -> Handled {
    map(call)?;
    call.context.has_outdated_slots &= view == ClusterView::Summary;
    call.request_from_driver(DriverRequest::Down, ReplyFormat::Cluster(view))
}
