//! An accept that also asks for the promise of the proposer's next ballot. The two votes share one sync and one answer.
//!
//! The answer has no record, and stands for a promise with the accepted one. Source:
//! docs/internals/adr/0037-a-commit-prepares-the-next-one.md.

use quorate_coordinator::ReadHandle;
use quorate_store::Held;
use quorate_types::{KeyVote, KeyedRecord, Record, Refusal, Version, mutant};
use quorate_wire::Promise;

use super::Acceptor;
use crate::context::Context;
use crate::replica::log_queue::{PendingVote, VoteWaiter};
use crate::waiter::ReplyTo;

impl Acceptor<'_> {
    /// Logs the `accepted` vote, which has passed all checks, and then the promise of `next`.
    pub(super) fn accept_and_promise(
        &mut self,
        cx: &mut Context,
        accepted: KeyedRecord,
        record: Option<Record>,
        next: Version,
        reply: ReplyTo<ReadHandle>,
    ) {
        let is_local = matches!(reply, ReplyTo::Coordinator(_));
        mutant!(serial::NextPromisedOnlyHere if !is_local => {
            return self.append_vote(accepted, record, VoteWaiter::Proposer(reply), cx.out);
        });
        // The accepted ballot is now the promise of the key, and `next` is later, so it needs no check of its own.
        let promise = KeyedRecord { key: accepted.key.clone(), record: KeyVote::open(next), ..accepted };
        self.votes.recent.insert(&promise, cx.now.mono);
        if is_local {
            self.votes.recent.set_lagging(promise.token, next);
        }
        mutant!(serial::NextNotLogged => return self.append_vote(accepted, record, VoteWaiter::Proposer(reply), cx.out));
        self.append_vote(accepted, record, VoteWaiter::BeforeNextBallot(reply), cx.out);
        self.append_vote(promise, None, VoteWaiter::NextBallot(reply), cx.out);
    }

    /// The promise is durable, and all records before it are applied. Refuses if one without a chain has outdated the accepted one.
    pub(super) fn answer_next_ballot(&mut self, cx: &mut Context, pending: &PendingVote) {
        let (store, KeyedRecord { keyspace, token, key, .. }) = (&self.storage.store, &pending.vote);
        let accepted = store.vote(*keyspace, *token, key).and_then(KeyVote::ballot);
        let result = match store.held(*keyspace, *token, key).map(Held::newest) {
            Some(version) if Some(version) > accepted => Err(Refusal::Promised { version }),
            _ => Ok(Promise::default()),
        };
        self.end_vote(cx, pending, result);
    }
}
