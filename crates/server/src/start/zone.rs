//! Keeps a member in the zone of `replica --keep-zone`.
//!
//! A scheduler chooses the machine of a node, and so its zone, only after the node was listed or added.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use quorate_node::Topology;
use quorate_wire::{
    Admin, AdminReply, Change, FailedIn, Failure, MemberState, NodeSettings, Request, RequestBody,
    ResponseBody,
};
use tokio::sync::oneshot;
use tracing::{Span, info, warn};

use crate::inbox::message::{HttpReply, ShardMessage};
use crate::state::NodeState;

/// The pause after each attempt.
const PAUSE: Duration = Duration::from_secs(2);

/// Asks for `zone` whenever this node is an active member with another one. Ends with the node.
pub(super) async fn keep(state: Arc<NodeState>, zone: String) {
    let differs = |topology: &Topology| {
        let own = topology.member(state.identity.node).filter(|own| own.state == MemberState::Active);
        topology.is_founded() && own.is_some_and(|own| own.zone.as_ref() != Some(&zone))
    };
    let (mut changes, mut logged) = (state.info.active.subscribe(), String::new());
    while changes.wait_for(|active| differs(&active.topology)).await.is_ok() {
        match ask(&state, &zone).await {
            Ok(()) => info!(zone, "changed the zone of this member"),
            Err(why) if why == logged => {}
            Err(why) => {
                warn!(zone, why, "can't change the zone of this member yet, trying again");
                logged = why;
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn ask(state: &NodeState, zone: &str) -> Result<(), String> {
    let name = state.identity.name.clone();
    let own = NodeSettings { name, zone: Some(zone.to_owned()), ..NodeSettings::default() };
    let change = Change::Set(vec![own]);
    let body = RequestBody::Admin(Box::new(Admin::apply(RandomState::new().hash_one(zone), change)));
    let request = Request { number: 0, want_receipt: false, time_left_ms: 0, body };
    let (response, received) = oneshot::channel();
    let reply = HttpReply {
        response,
        runtime: tokio::runtime::Handle::current(),
        claim: None,
        span: Span::none(),
        client: None,
    };
    state.inboxes[0].push(ShardMessage::HttpRequest(Box::new(request), None, reply));
    match &received.await.map(|response| response.body) {
        Ok(ResponseBody::Admin(reply)) if matches!(**reply, AdminReply::Applied(_)) => Ok(()),
        Ok(ResponseBody::Admin(reply)) if let AdminReply::Refused(why) = &**reply => Err(why.to_string()),
        Ok(ResponseBody::Failed(FailedIn::Admission, Failure::Refused(why))) => Err(why.to_string()),
        _ => Err("the members did not agree in time".to_owned()),
    }
}
