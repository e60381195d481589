//! Shows a user the busiest and largest keys that it may read, and collects those of all members for the dashboard.

use std::sync::Arc;

use quorate_auth::{Action, Principal, Rights, Subject};
use quorate_http::ClusterHotKeys;
use quorate_transport::request_report;
use quorate_wire::{HotKeys, StorageReply, StorageRequest};
use tokio::task::JoinSet;

use crate::inbox::caller::Caller;
use crate::report::peers::peers_to_ask;
use crate::state::NodeState;
use crate::state::hot_keys::{TIMEOUT, of_node};

/// Removes the keys that `user` may not read, and writes the keyspaces of the others to the audit log if its reads go there.
pub(crate) fn hide_unreadable(state: &NodeState, caller: &Caller, user: &Principal, report: &mut HotKeys) {
    // A member replicates keys anyway, and applies the permissions of its own viewers.
    if user.is_node() && is_member(state, caller) {
        return;
    }
    report.hide_unreadable(|keyspace| {
        let action = Action {
            verb: "hot-keys",
            needs: Rights::READ,
            keyspace: Some(keyspace),
            subject: Subject::None,
        };
        user.rights(Some(keyspace)).contains(Rights::READ) && state.authorize(caller, user, &action).is_ok()
    });
}

/// Whether the certificate of `caller` would be accepted for a link of a member. Any server of the same CA may log in as a node.
fn is_member(state: &NodeState, caller: &Caller) -> bool {
    let (active, policy) = (state.active_topology(), state.security.policy());
    let Some(tls) = &caller.tls else { return false };
    let mut members = active.topology.members().iter();
    members.any(|member| {
        policy.check_node(tls, |name| name == member.name, &state.addresses(&active, member)).is_ok()
    })
}

/// The reports of all members that answer.
pub(crate) async fn of_cluster(state: &Arc<NodeState>) -> ClusterHotKeys {
    let (mut asked, own) = (JoinSet::new(), Arc::clone(state));
    asked.spawn_blocking(move || (own.identity.node, of_node(&own).ok().map(StorageReply::HotKeys)));
    for ((node, _), addr) in peers_to_ask(state) {
        let (transport, cluster) = (state.security.transport(), state.identity.cluster);
        asked.spawn(async move {
            let request = StorageRequest::HotKeys;
            (node, request_report(&*transport, (cluster, node), &addr, None, request, TIMEOUT).await.ok())
        });
    }
    let (mut reports, mut silent) = (Vec::new(), state.info.topology().members().to_vec());
    while let Some(answer) = asked.join_next().await {
        if let Ok((node, Some(StorageReply::HotKeys(report)))) = answer {
            reports.push(report);
            silent.retain(|member| member.node != node);
        }
    }
    ClusterHotKeys::new(HotKeys::merged(reports), silent.into_iter().map(|member| member.name).collect())
}
