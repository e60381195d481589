//! Following and changing the members.

use std::time::Duration;

use quorate_client::{
    Change, ChangeRefusedKind, ChangeReport, ClientError, ClusterId, DataState, Options, Refusal,
};
use quorate_wire::{AdminReply, Moves, PROTOCOL_MIN, RequestBody, ResponseBody};
use tokio::time::sleep;

use crate::fake::{Act, Fake, Fakes, view_of};

fn set_members(fakes: &Fakes, members: &[Fake]) {
    *fakes.view.lock().unwrap() = view_of(members);
}

fn stop(node: &Fake) {
    node.unreachable.get_or_init(|| Act::HangUp);
    node.says(|_| Act::HangUp);
}

#[tokio::test(start_paused = true)]
async fn an_idle_client_learns_new_members_and_forgets_removed_ones() {
    let fakes = Fakes::new(2).await;
    set_members(&fakes, &fakes.nodes[..1]);
    let client = fakes.client().await;
    set_members(&fakes, &fakes.nodes[1..]);
    sleep(Duration::from_secs(6)).await;
    assert_eq!(client.nodes(), [(Some(fakes.nodes[1].number()), fakes.nodes[1].addr.clone())]);
}

#[tokio::test(start_paused = true)]
async fn a_new_member_and_a_new_address_can_be_used_at_once() {
    let fakes = Fakes::new(3).await;
    set_members(&fakes, &fakes.nodes[..2]);
    fakes.view.lock().unwrap().nodes[1].addr = "old:1".into();
    let clients = [fakes.client().await, fakes.client().await];
    set_members(&fakes, &fakes.nodes);
    for (client, node) in clients.iter().zip(&fakes.nodes[1..]) {
        let reply = client.put("k", "v", &Options::default().coordinator(node.number())).await;
        assert_eq!(reply.unwrap().coordinator, node.number());
    }
}

#[tokio::test(start_paused = true)]
async fn without_any_known_member_the_endpoints_are_tried_again_but_no_other_cluster() {
    for (cluster, coordinator) in [("fake", Some(1)), ("other", None)] {
        let fakes = Fakes::new(2).await;
        set_members(&fakes, &fakes.nodes[..1]);
        let client = fakes.client().await;
        stop(&fakes.nodes[0]);
        set_members(&fakes, &fakes.nodes[1..]);
        fakes.view.lock().unwrap().cluster = ClusterId::of_name(cluster);
        let reply = client.get("k", &Options::default()).await;
        assert_eq!(reply.ok().map(|reply| reply.coordinator), coordinator.map(|at| fakes.nodes[at].number()));
    }
}

/// The result of a change whose attempts get `replies`, the last one from then on. All attempts must be the same request.
async fn changed(replies: Vec<AdminReply>) -> Result<u32, ClientError> {
    let fakes = Fakes::new(1).await;
    let (node, seen) = (&fakes.nodes[0], fakes.nodes[0].seen.clone());
    node.says(move |_| {
        let attempt = seen.lock().unwrap().requests.len().min(replies.len());
        Act::Answer(ResponseBody::Admin(Box::new(replies[attempt - 1].clone())))
    });
    let result = fakes.client().await.change(Change::Undo, &Options::default()).await;
    let requests = node.requests();
    assert!(requests.iter().all(|one| one.body == requests[0].body || one.body == RequestBody::Status));
    result.map(|reply| reply.attempts)
}

#[tokio::test(start_paused = true)]
async fn an_undecided_change_is_repeated_with_its_id_and_a_later_refusal_does_not_rule_it_out() {
    let applied =
        AdminReply::Applied(ChangeReport { epoch: 3, description: "undo".into(), moves: Moves::default() });
    assert_eq!(changed(vec![AdminReply::Undecided, AdminReply::Undecided, applied]).await.unwrap(), 3);
    let refused = AdminReply::Refused(ChangeRefusedKind::Unavailable.because("no majority", "wait"));
    assert_eq!(changed(vec![refused.clone()]).await.unwrap_err().data_state(), DataState::NotApplied);
    assert_eq!(
        changed(vec![AdminReply::Undecided, refused]).await.unwrap_err().data_state(),
        DataState::Unknown
    );
}

#[tokio::test(start_paused = true)]
async fn nodes_of_the_previous_release_get_no_change_that_they_do_not_know() {
    let fakes = Fakes::new(3).await;
    fakes.nodes.iter().for_each(|node| node.protocol.set(PROTOCOL_MIN).unwrap());
    let client = fakes.client().await;
    let error = client.change(Change::AcceptLoss, &Options::default()).await.unwrap_err();
    assert!(matches!(error, ClientError::Rejected { reason: Refusal::PeerTooOld { .. }, .. }), "{error}");
    assert_eq!(fakes.total_requests(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_node_before_the_previous_release_gets_no_connection() {
    let fakes = Fakes::new(1).await;
    fakes.nodes[0].protocol.set(PROTOCOL_MIN - 1).unwrap();
    let Err(error) = fakes.connect(fakes.config()).await else { panic!("it has connected") };
    assert!(error.to_string().contains("upgrade the older of the two"), "{error}");
}
