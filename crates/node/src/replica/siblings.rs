//! What a replica does for keys with siblings: it issues dots, checks the limits, and prepares merges.
//!
//! The siblings of a key may be on disk. A dot waits for them, because they show which dots of the key exist. If they can't be read
//! in time, it is issued *alone*: its range has no other dot, as on a node that is no replica. That is always correct, but makes the
//! context longer, and the limits go unchecked.

use bytes::Bytes;
use quorate_store::{Access, Store, ValueNeeded};
use quorate_types::limits::{SIBLINGS_MAX, SIBLINGS_WARN};
use quorate_types::{
    BucketId, CausalContext, KeyedRecord, Limit, Mono, Refusal, Siblings, Token, TruncationMark, mutant,
};
use quorate_wire::{DotRequest, IssuedDot, PeerMessage};

use super::dots::{Dots, PendingDot};
use super::memory::Memory;
use super::reads::{Reads, Waiting, unreadable};
use super::room;
use crate::context::Context;
use crate::outcome::Outcome;
use crate::waiter::ReplyTo;

/// What issuing a dot needs of the replica, borrowed for one step.
pub(crate) struct Issuer<'a> {
    pub(super) dots: &'a mut Dots,
    pub(super) store: &'a mut Store,
    pub(super) reads: &'a mut Reads,
    pub(super) memory: &'a Memory,
}

impl Issuer<'_> {
    /// Issues a dot, and sends it to the peer or the write that has asked, now or after a read from disk.
    pub(crate) fn answer(&mut self, cx: &mut Context, pending: PendingDot) {
        // Nobody waits for it any more, and an unused dot would leave a gap in the key's context.
        if pending.until < cx.now.mono {
            return;
        }
        match (pending.reply, self.issue(cx, pending)) {
            (_, None) => {}
            (ReplyTo::Coordinator(number), Some(result)) => cx.emit(Outcome::Dot(number, Box::new(result))),
            (ReplyTo::Link(link, id), Some(result)) => {
                cx.peers.links().send(link, PeerMessage::DotIssued { id, result: Box::new(result) }, cx.out);
            }
        }
    }

    /// Issues a dot. `None`: it waits for the disk, and [`Issuer::answer`] continues it.
    pub(crate) fn issue(
        &mut self,
        cx: &mut Context,
        mut pending: PendingDot,
    ) -> Option<Result<IssuedDot, Refusal>> {
        let token = match cx.topology.checked_key(&pending.request.key) {
            Ok(token) => token,
            Err(why) => return Some(Err(why)),
        };
        let DotRequest { keyspace, ref key, .. } = pending.request;
        mutant!(cold::DotFromColdRecord if self.store.siblings_in_memory(keyspace, token, key).is_err() => {
            return Some(self.issue_after(cx, pending.request, token, &Siblings::default(), &Siblings::default()));
        });
        // The own record is read last, because it must be the current one.
        let read = if pending.stood_in.is_some() { keyspace } else { keyspace.for_stand_ins() };
        let found = self.reads.check_room(cx.counters).map(|()| self.store.get_siblings(read, token, key));
        match (found, &pending.stood_in) {
            (Ok(Access::Ready(Ok(own))), Some(stood_in)) => {
                Some(self.issue_after(cx, pending.request, token, &own, stood_in))
            }
            (Ok(Access::Ready(Ok(stood_in))), None) => {
                pending.stood_in = Some(stood_in);
                self.issue(cx, pending)
            }
            (Ok(Access::Pending(ticket)), _) => {
                self.reads.wait_for(ticket, Waiting::Dot(Box::new(pending)));
                None
            }
            (Ok(Access::Ready(Err(_))), _) => Some(Err(unreadable(cx.counters))),
            (Err(why), _) => Some(Err(why)),
        }
    }

    /// Issues a dot without waiting for the disk: alone, unless the siblings of the key are in memory.
    pub(crate) fn issue_at_once(
        &mut self,
        cx: &mut Context,
        mut request: DotRequest,
    ) -> Result<IssuedDot, Refusal> {
        let DotRequest { keyspace, ref key, .. } = request;
        let token = cx.topology.checked_key(key)?;
        let stood_in =
            self.store.siblings_in_memory(keyspace.for_stand_ins(), token, key).unwrap_or_default();
        let own = self.store.siblings_in_memory(keyspace, token, key).unwrap_or_else(|ValueNeeded| {
            // The record may have dots of this actor, which the new range must not include.
            self.dots.forget(token.partition());
            Siblings::default()
        });
        let newest = self.store.held(keyspace, token, key).map(|held| CausalContext::from(held.newest()));
        request.context.merge(&newest.unwrap_or_default());
        self.issue_after(cx, request, token, &own, &stood_in)
    }

    /// Issues the dot that follows those of the `own` record.
    fn issue_after(
        &mut self,
        cx: &mut Context,
        request: DotRequest,
        token: Token,
        own: &Siblings,
        stood_in: &Siblings,
    ) -> Result<IssuedDot, Refusal> {
        let DotRequest { keyspace, key, mut context, value_bytes, version } = request;
        let n = cx.topology.current().keyspace(keyspace).ok_or(Refusal::UnknownKeyspace)?.policy().n;
        let values = || own.values.iter().chain(&stood_in.values);
        if let Some(first) = values().find(|sibling| Some(sibling.version) == version) {
            context.extend([first.dot.into()]);
            return Ok(IssuedDot { dot: first.dot, context });
        }
        context.merge(&own.context.version().map(CausalContext::from).unwrap_or_default());
        if cx.clock.refusal_if_ahead(cx.now, cx.peers).is_none() {
            context.extend(values().filter(|one| one.is_expired(cx.now.wall_ms)).map(|one| one.dot.into()));
        }
        // A copy: the key may be a slice of a large frame.
        let key = (token, keyspace, Bytes::copy_from_slice(&key));
        if let Some(bytes) = value_bytes {
            let mut stored = own.context.clone();
            stored.merge(&stood_in.context);
            let kept = values().filter(|one| !context.contains(one.dot)).map(|one| one.value.len());
            let all: Vec<usize> =
                kept.chain(self.dots.unseen(&key, [&stored, &context])).chain([bytes as usize]).collect();
            check_siblings(cx, &all, n)?;
            // A retry may have been applied, so no refusal of it would be exact.
            if self.memory.is_index_full() && version.is_none() && !own.values.is_empty() {
                let bucket = BucketId { keyspace, partition: token.partition() };
                if !cx.peers.suffice_without(cx.config.node, cx.topology.current(), bucket) {
                    room::check_siblings_stay_small(cx, own.values.len(), all.len())?;
                }
            }
        }
        let mark = self.store.truncation(keyspace).map(TruncationMark::version);
        let above = mark.max(context.version()).map(|version| version.timestamp).unwrap_or_default();
        let contexts = [&own.context, &context];
        let range = match version {
            Some(version) => self.dots.issue_again(cx.now.mono, (key, version), contexts, value_bytes),
            None => self.dots.issue(cx.now, (key, above), contexts, value_bytes),
        };
        context.extend([range]);
        Ok(IssuedDot { dot: range.last(), context })
    }

    /// Forgets the dots that have arrived in the store, and those that are overdue. A dot in a record on disk counts as missing,
    /// which only makes later ranges shorter.
    pub(crate) fn expire_dots(&mut self, now: Mono) {
        self.dots.expire(now, |(token, keyspace, key)| {
            self.store.siblings_in_memory(*keyspace, *token, key).unwrap_or_default().context
        });
    }
}

impl Dots {
    /// Forgets the dots that have arrived with `write`, while the record is certain to be in memory.
    #[inline]
    pub(super) fn on_applied(&mut self, store: &Store, write: &KeyedRecord) {
        let KeyedRecord { keyspace, token, key, record } = write;
        if record.view().has_siblings() {
            let held = || store.siblings_in_memory(*keyspace, *token, key).unwrap_or_default().context;
            self.remove_arrived(&(*token, *keyspace, key.clone()), held);
        }
    }
}

/// Checks the lengths of the values that a key would have. What `n` replicas accept apart must fit into one record.
fn check_siblings(cx: &mut Context, lengths: &[usize], n: usize) -> Result<(), Refusal> {
    let bytes_max = cx.config.limits.record_bytes_max / (n + 1);
    if lengths.len() > SIBLINGS_MAX {
        cx.counters.hits.add(Limit::Siblings);
        return Err(Refusal::TooManySiblings { limit: Limit::Siblings, max: SIBLINGS_MAX });
    }
    if lengths.iter().sum::<usize>() > bytes_max {
        cx.counters.hits.add(Limit::SiblingBytes);
        return Err(Refusal::TooManySiblings { limit: Limit::SiblingBytes, max: bytes_max });
    }
    cx.counters.hits.add_many(Limit::SiblingsWarn, u64::from(lengths.len() >= SIBLINGS_WARN));
    Ok(())
}

/// Refuses a write of a key whose siblings are lost here. Its coordinator keeps a hint, which arrives once they are restored.
#[inline]
pub(super) fn check_mergeable(cx: &mut Context, store: &Store, write: &KeyedRecord) -> Result<(), Refusal> {
    let is_lost = store.has_lost_siblings(write.keyspace, write.token, &write.key);
    if is_lost { Err(unreadable(cx.counters)) } else { Ok(()) }
}

/// Begins to read the siblings that `write` will be merged with. The merge holds up all later writes while it waits for them, but
/// these reads overlap with each other and with the sync.
#[inline]
pub(super) fn fetch_for_merge(store: &mut Store, write: &KeyedRecord) {
    let KeyedRecord { keyspace, token, key, record } = write;
    if record.view().has_siblings()
        && store.held(*keyspace, *token, key).is_some_and(|held| held.resident().is_none())
    {
        let _ = store.get(*keyspace, *token, key);
    }
}
