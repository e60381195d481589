//! The entry points for transactions, for their accesses, and for the requests that wait for them.

use bytes::Bytes;
use quorate_types::{BucketId, KeyspaceId, Now, Version};

use super::Coordinator;
use crate::access::{AccessResult, AccessTicket};
use crate::change::direct::has_only_copy;
use crate::context::Context;
use crate::effect::Effect;
use crate::head::{Head, KeyId};
use crate::request::Liveness;
use crate::slab::Slot;
use crate::transaction::waits::Poll;
use crate::transaction::{ClientTransaction, Event};

impl Coordinator {
    /// Starts a transaction on any keys. It asks for them by [`Effect::Access`].
    pub fn start_transaction(
        &mut self,
        now: Now,
        live: &impl Liveness,
        request: ClientTransaction,
        out: &mut Vec<Effect>,
    ) {
        self.transactions.start(&mut Context { now, shared: &mut self.shared, out }, live, request);
    }

    /// Whether this node is the only replica of `bucket`, and the bucket does not move.
    pub fn has_only_copy(&self, bucket: BucketId) -> bool {
        has_only_copy(&self.shared, bucket)
    }

    /// Counts an access that starts on this shard, until its [`Effect::AccessEnded`].
    pub fn count_access(&mut self) {
        self.shared.load.accesses += 1;
    }

    /// Starts the access that writes the `value` of a commit under the decision key of `head`.
    pub fn start_commit(
        &mut self,
        now: Now,
        live: &impl Liveness,
        access: (AccessTicket, &Head),
        (ballot, value): (Version, &Bytes),
        out: &mut Vec<Effect>,
    ) {
        self.commits.start(&mut Context { now, shared: &mut self.shared, out }, live, access, ballot, value);
    }

    /// The result of an [`Effect::Access`] of this coordinator.
    pub fn on_accessed(
        &mut self,
        now: Now,
        live: &impl Liveness,
        ticket: AccessTicket,
        result: AccessResult,
        out: &mut Vec<Effect>,
    ) {
        let context = &mut Context { now, shared: &mut self.shared, out };
        self.transactions.step(context, live, Slot(ticket.task), Event::Result(ticket, result));
    }

    /// Finishes the transaction whose intent or commit stays in `key`. Calling it for any other key, or again, is harmless.
    pub fn finish_transaction(&mut self, now: Now, live: &impl Liveness, key: KeyId, out: &mut Vec<Effect>) {
        let context = &mut Context { now, shared: &mut self.shared, out };
        self.transactions.finish(context, live, (key.keyspace, key.key), None);
    }

    /// The transactions of clients in `keyspace` that may write. O(transactions).
    pub fn writing_transactions_in(&self, keyspace: KeyspaceId) -> usize {
        self.transactions.writing_in(keyspace)
    }

    /// Reads the key of a request that waits for an intent.
    pub(super) fn poll_wait(&mut self, now: Now, live: &impl Liveness, slot: Slot, out: &mut Vec<Effect>) {
        let context = &mut Context { now, shared: &mut self.shared, out };
        let Some(Poll { read, abandoned }) = self.waits.on_timer(context, live, slot) else { return };
        if abandoned.is_some() {
            self.transactions.finish(context, live, (read.keyspace, read.key.clone()), abandoned);
        }
        self.start_read(now, live, read, out);
    }
}
