//! Answers a node that asks for the topology as a client. It may save the answer, so it gets the entries too, or nothing.

use quorate_types::Refusal;
use quorate_wire::{AdminReply, ResponseBody, SeedReport, release_of};

use crate::inbox::new_connection::NativeClient;
use crate::state::NodeState;

/// What `client` gets in place of `reply`, if that differs.
#[cold]
pub(super) fn answer(state: &NodeState, client: &NativeClient, reply: &AdminReply) -> Option<ResponseBody> {
    let (AdminReply::Cluster(report), true) = (reply, client.is_node) else { return None };
    let (topology, policy, floor) = (state.info.topology(), state.security.policy(), state.info.floor());
    let (ours, reported) = (topology.view(), &report.topology);
    let what = if client.protocol < floor {
        format!("a node of a release before {} in this cluster; upgrade it", release_of(floor.into()))
    } else if ours.lineage != reported.lineage || ours.history.last() != reported.history.last() {
        "a report while the topology changes; try again".to_owned()
    } else if topology.entries().is_empty() {
        return None;
    } else if policy.requires_tls() && !policy.is_node(&client.caller) {
        // Without required TLS, which users need beyond loopback, any caller could get the entries by linking as a peer.
        "joining without the certificate of a node".to_owned()
    } else {
        let (cluster, entries) = ((**report).clone(), topology.entries().clone());
        return Some(ResponseBody::Seed(Box::new(SeedReport { cluster, entries })));
    };
    Some(ResponseBody::refused(Refusal::Unsupported { what }))
}
