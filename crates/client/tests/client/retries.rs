//! Retries.

use quorate_client::{ClientError, DataState, Options, Transaction};
use quorate_types::{Limit, Refusal, WriteOutcome};
use quorate_wire::{ExpiryRequest, FailedIn, Failure, RequestBody, ResponseBody};

use crate::fake::{Act, Fakes, stamp};

fn unavailable() -> Act {
    Act::Answer(ResponseBody::Failed(FailedIn::Write, Failure::Unavailable { required: 3, alive: 2 }))
}

#[tokio::test(start_paused = true)]
async fn an_unavailable_write_is_retried_once_at_another_node() {
    let fakes = Fakes::new(3).await;
    let client = fakes.client().await;
    fakes.primary("k").says(|_| unavailable());
    let reply = client.put("k", "v", &Options::default()).await.unwrap();
    assert_eq!((reply.coordinator, reply.attempts), (fakes.replica("k", 1).number(), 2));

    fakes.nodes.iter().for_each(|node| node.says(|_| unavailable()));
    let before = fakes.total_requests();
    let error = client.put("k", "v", &Options::default()).await.unwrap_err();
    assert!(matches!(error, ClientError::Unavailable { required: 3, alive: 2, .. }), "{error:?}");
    assert_eq!(error.data_state(), DataState::NothingSent);
    assert_eq!(fakes.total_requests() - before, 2);
}

#[tokio::test(start_paused = true)]
async fn without_retries_the_first_outcome_is_the_answer() {
    let fakes = Fakes::new(3).await;
    let client = fakes.client().await;
    fakes.primary("k").says(|_| unavailable());
    let error = client.put("k", "v", &Options::default().without_retries()).await.unwrap_err();
    assert!(matches!(error, ClientError::Unavailable { .. }));
    assert_eq!(fakes.total_requests(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_indeterminate_write_goes_again_with_its_version_and_its_absolute_expiry() {
    let fakes = Fakes::new(3).await;
    let client = fakes.client().await;
    fakes.primary("k").says(|_| {
        Act::Answer(ResponseBody::Write(WriteOutcome::Indeterminate {
            acked: 1,
            required: 2,
            version: Some(stamp(70)),
            expires_at_ms: Some(9_000),
        }))
    });
    let options = Options::default().ttl(std::time::Duration::from_secs(5));
    let reply = client.put("k", "v", &options).await.unwrap();
    assert_eq!(reply.attempts, 2);
    let [first] = &fakes.primary("k").requests()[..] else { panic!("one request") };
    let [second] = &fakes.replica("k", 1).requests()[..] else { panic!("one request") };
    let stamped = |body: &RequestBody| match body {
        RequestBody::Put { version, expiry, .. } => (*version, *expiry),
        other => panic!("{other:?}"),
    };
    assert_eq!(stamped(&first.body), (None, ExpiryRequest::TtlMs(5_000)));
    assert_eq!(stamped(&second.body), (Some(stamp(70)), ExpiryRequest::AtMs(9_000)));
}

#[tokio::test(start_paused = true)]
async fn a_write_that_stays_indeterminate_ends_with_the_version_to_send_it_again() {
    let fakes = Fakes::new(3).await;
    let client = fakes.client().await;
    let outcome =
        WriteOutcome::Indeterminate { acked: 1, required: 2, version: Some(stamp(70)), expires_at_ms: None };
    for node in &fakes.nodes {
        let outcome = outcome.clone();
        node.says(move |_| Act::Answer(ResponseBody::Write(outcome.clone())));
    }
    let error = client.delete("k", &Options::default()).await.unwrap_err();
    let ClientError::Indeterminate { acked: 1, required: 2, version: Some(version), trail, .. } = &error
    else {
        panic!("{error:?}")
    };
    assert_eq!((*version, error.data_state()), (stamp(70), DataState::Unknown));
    assert_eq!(trail.attempts.len(), 8);
}

#[tokio::test(start_paused = true)]
async fn a_write_whose_coordinator_died_without_a_response_is_never_retried() {
    let fakes = Fakes::new(3).await;
    let client = fakes.client().await;
    fakes.nodes.iter().for_each(|node| node.says(|_| Act::HangUp));
    let error = client.put("k", "v", &Options::default()).await.unwrap_err();
    assert!(matches!(error, ClientError::Unheard { .. }), "{error:?}");
    assert_eq!((error.data_state(), fakes.total_requests()), (DataState::Unknown, 1));

    let error = client.put("k", "v", &Options::default().version(stamp(3))).await.unwrap_err();
    let ClientError::Indeterminate { version: Some(version), .. } = error else { panic!("{error:?}") };
    assert_eq!(version, stamp(3));
    assert!(fakes.total_requests() > 2, "with a version it may be sent again");
}

#[tokio::test(start_paused = true)]
async fn a_read_goes_elsewhere_when_its_coordinator_dies() {
    let fakes = Fakes::new(3).await;
    let client = fakes.client().await;
    fakes.primary("k").says(|_| Act::HangUp);
    let reply = client.get("k", &Options::default()).await.unwrap();
    assert_eq!((reply.coordinator, reply.attempts), (fakes.replica("k", 1).number(), 2));
    // The dead one is avoided for a while.
    assert_eq!(client.get("k", &Options::default()).await.unwrap().attempts, 1);
}

#[tokio::test(start_paused = true)]
async fn an_overload_is_retried_and_an_invalid_request_is_not() {
    let fakes = Fakes::new(2).await;
    let client = fakes.client().await;
    let refuse = |refusal: Refusal| move |_: &_| Act::Answer(ResponseBody::refused(refusal.clone()));
    fakes.nodes.iter().for_each(|node| node.says(refuse(Refusal::UnknownKeyspace)));
    let error = client.get("k", &Options::default()).await.unwrap_err();
    assert!(matches!(error, ClientError::Rejected { reason: Refusal::UnknownKeyspace, .. }), "{error:?}");
    assert_eq!(fakes.total_requests(), 1);

    let full = Refusal::overloaded(Limit::Requests);
    fakes.nodes.iter().for_each(|node| node.says(refuse(full.clone())));
    let error = client.put("k", "v", &Options::default()).await.unwrap_err();
    assert!(matches!(error, ClientError::Overloaded { .. }), "{error:?}");
    assert_eq!((error.data_state(), fakes.total_requests()), (DataState::NothingSent, 9));
}

#[tokio::test(start_paused = true)]
async fn a_read_with_too_few_answers_says_that_nothing_has_changed() {
    let fakes = Fakes::new(2).await;
    let client = fakes.client().await;
    let outcome = ResponseBody::Failed(FailedIn::Read, Failure::TimedOut { answered: 1, required: 2 });
    for node in &fakes.nodes {
        let outcome = outcome.clone();
        node.says(move |_| Act::Answer(outcome.clone()));
    }
    let error = client.get("k", &Options::default()).await.unwrap_err();
    assert!(matches!(error, ClientError::ReadTimedOut { answered: 1, required: 2, .. }), "{error:?}");
    assert_eq!(error.data_state(), DataState::NothingChanged);
}

#[tokio::test(start_paused = true)]
async fn an_indeterminate_increment_goes_again_with_its_id_and_a_refusal_leaves_it_unknown() {
    let fakes = Fakes::new(3).await;
    let (client, version) = (fakes.client().await, Some(stamp(70)));
    let unknown = WriteOutcome::Indeterminate { acked: 0, required: 2, version, expires_at_ms: None };
    fakes.primary("k").says(move |_| Act::Answer(ResponseBody::Write(unknown.clone())));
    fakes.replica("k", 1).says(|_| {
        Act::Answer(ResponseBody::Failed(FailedIn::Admission, Failure::Refused(Refusal::UnknownKeyspace)))
    });
    let error = client.increment("k", 1, &Options::default()).await.unwrap_err();
    assert!(matches!(error, ClientError::Indeterminate { version: id, .. } if id == version), "{error:?}");
    assert!(
        matches!(fakes.replica("k", 1).requests()[0].body, RequestBody::Change { id, .. } if id.of_first_attempt() == version)
    );
}

#[tokio::test(start_paused = true)]
async fn a_transaction_is_never_sent_again_after_an_unknown_outcome() {
    let unknown = WriteOutcome::Indeterminate { acked: 1, required: 2, version: None, expires_at_ms: None };
    let (mut read, mut write) = (Transaction::new(), Transaction::new());
    let cases =
        [(&*read.get("a"), DataState::NothingChanged), (&*write.increment("a", 1), DataState::Unknown)];
    for ((transaction, state), act) in cases.into_iter().flat_map(|case| [0, 1, 2].map(|act| (case, act))) {
        let fakes = Fakes::new(3).await;
        let client = fakes.client().await;
        for node in &fakes.nodes {
            let unknown = unknown.clone();
            node.says(move |_| match act {
                0 => Act::Silence,
                1 => Act::HangUp,
                _ => Act::Answer(ResponseBody::Write(unknown.clone())),
            });
        }
        let error = client.transact(transaction, &Options::default()).await.unwrap_err();
        assert_eq!((error.data_state(), fakes.total_requests()), (state, 1), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_is_sent_neither_to_the_previous_release_nor_with_a_version() {
    let (fakes, mut transaction) = (Fakes::new(3).await, Transaction::new());
    fakes.nodes.iter().for_each(|node| node.protocol.set(quorate_wire::PROTOCOL_MIN).unwrap());
    let client = fakes.client().await;
    let too_old = client.transact(transaction.delete("a"), &Options::default()).await.unwrap_err();
    assert!(matches!(too_old.refusal(), Some(Refusal::PeerTooOld { .. })), "{too_old}");
    let repeated = client.transact(&transaction, &Options::default().version(stamp(7))).await.unwrap_err();
    assert!(matches!(repeated.refusal(), Some(Refusal::Unsupported { .. })), "{repeated}");
    assert_eq!(fakes.total_requests(), 0);
}
