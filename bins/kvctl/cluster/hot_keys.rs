//! Asks all nodes for their busiest and largest keys, for `hot-keys` and the dashboard.

use std::time::Duration;

use quorate_transport::internal::{HotKeysError, request_hot_keys};
use quorate_wire::{HotKeys, RingView};
use tokio::task::JoinSet;

use crate::cluster::session::Session;

/// The sum of the reports of the nodes in `view`, and the name of each node that gave none `within` that time, with the reason.
pub async fn gather(
    session: &Session,
    view: &RingView,
    within: Duration,
) -> (HotKeys, Vec<(String, HotKeysError)>) {
    let (dialled, mut asked) = (session.client.nodes(), JoinSet::new());
    for member in &view.nodes {
        let known = dialled.iter().find(|(node, _)| *node == Some(member.node));
        let (name, addr) = (member.name.clone(), known.map_or(&member.addr, |(_, addr)| addr).clone());
        let (credentials, node) = (session.endpoints.credentials.clone(), (view.cluster, member.node));
        asked.spawn(async move {
            let report =
                request_hot_keys(&*credentials.transport(), node, &addr, credentials.login(), within).await;
            report.map_err(|why| (name, why))
        });
    }
    let (mut reports, mut failures) = (Vec::new(), Vec::new());
    for answer in asked.join_all().await {
        match answer {
            Ok(report) => reports.push(report),
            Err(failure) => failures.push(failure),
        }
    }
    failures.sort_by(|(a, _), (b, _)| a.cmp(b));
    (HotKeys::merged(reports), failures)
}
