//! Asks all nodes for their busiest and largest keys, or for the traffic of their clients.

use std::time::Duration;

use quorate_transport::{ReportError, request_report};
use quorate_wire::{HotKeys, RingView, StorageFailureKind, StorageReply, StorageRequest};
use tokio::task::JoinSet;

use crate::cluster::session::Session;
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::problem::Problem;
use crate::output::text::with_causes;

/// The name of each node that gave no report, with the reason.
type Failures = Vec<(String, ReportError)>;

/// The sum of the reports of the nodes in `view` that answer `within` that time.
pub async fn gather(session: &Session, view: &RingView, within: Duration) -> (HotKeys, Failures) {
    gather_for(session, view, &StorageRequest::HotKeys, within).await
}

/// The same for another `request` that is answered with keys.
pub async fn gather_for(
    session: &Session,
    view: &RingView,
    request: &StorageRequest,
    within: Duration,
) -> (HotKeys, Failures) {
    let (replies, failures) = ask_all(session, view, request, within).await;
    let keys = |(_, reply)| if let StorageReply::HotKeys(keys) = reply { Some(keys) } else { None };
    (HotKeys::merged(replies.into_iter().filter_map(keys)), failures)
}

/// The replies to `request`, each with the name of its node.
pub async fn ask_all(
    session: &Session,
    view: &RingView,
    request: &StorageRequest,
    within: Duration,
) -> (Vec<(String, StorageReply)>, Failures) {
    let (dialled, mut asked) = (session.client.nodes(), JoinSet::new());
    for member in &view.nodes {
        let known = dialled.iter().find(|(node, _)| *node == Some(member.node));
        let (name, addr) = (member.name.clone(), known.map_or(&member.addr, |(_, addr)| addr).clone());
        let (credentials, node) = (session.endpoints.credentials.clone(), (view.cluster, member.node));
        let request = request.clone();
        asked.spawn(async move {
            let transport = credentials.transport();
            (name, request_report(&*transport, node, &addr, credentials.login(), request, within).await)
        });
    }
    let (mut reports, mut failures) = (Vec::new(), Vec::new());
    for (name, answer) in asked.join_all().await {
        match answer {
            Ok(report) => reports.push((name, report)),
            Err(failure) => failures.push((name, failure)),
        }
    }
    failures.sort_by(|(a, _), (b, _)| a.cmp(b));
    (reports, failures)
}

/// A line for each failure. Fails if a node has refused the user, or if no node of `view` has answered.
pub fn check_failures(
    verb: &'static str,
    view: &RingView,
    failures: &Failures,
) -> Result<Vec<String>, Answer> {
    for (node, why) in failures {
        if let ReportError::Failed(failure) = why
            && failure.kind == StorageFailureKind::Denied
        {
            let denied = quorate_backup::Error::Node { node: node.clone(), failure: failure.clone() };
            return Err(Problem::from(denied).answer(verb, "nothing was changed"));
        }
    }
    let errors = failures.iter().map(|(node, why)| format!("{node}: {}", with_causes(why))).collect();
    if failures.len() == view.nodes.len() {
        let problem = Problem { exit: Exit::Unavailable, errors, advice: "`kvctl status`".to_owned() };
        return Err(problem.answer(verb, "nothing was changed"));
    }
    Ok(errors)
}
