//! What a replica does for keys with siblings: it issues dots, checks the limits, and recognises late records.

use bytes::Bytes;
use quorate_store::{Held, Store};
use quorate_types::internal::Limit;
use quorate_types::limits::{SIBLINGS_MAX, SIBLINGS_WARN};
use quorate_types::{
    CausalContext, KeyedRecord, KeyspaceId, Now, RecordRef, Refusal, Siblings, Token, TruncationMark,
};
use quorate_wire::{DotRequest, IssuedDot, Purpose};

use super::dots::Dots;
use super::storage::Storage;
use crate::context::Context;

impl Dots {
    /// Issues a dot for this node's or a peer's write.
    pub(crate) fn issue_dot(
        &mut self,
        cx: &mut Context,
        storage: &Storage,
        request: DotRequest,
    ) -> Result<IssuedDot, Refusal> {
        let DotRequest { keyspace, key, mut context, value_bytes, version } = request;
        let token = cx.topology.checked_key(&key)?;
        let n = cx.topology.current().keyspace(keyspace).ok_or(Refusal::UnknownKeyspace)?.policy().n;
        let [own, stood_in] =
            [keyspace, keyspace.for_stand_ins()].map(|id| stored_siblings(&storage.store, id, token, &key));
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
                kept.chain(self.unseen(&key, [&stored, &context])).chain([bytes as usize]).collect();
            check_siblings(cx, &all, n)?;
        }
        let mark = storage.store.truncation(keyspace).map(TruncationMark::version);
        let above = mark.max(context.version()).map(|version| version.timestamp).unwrap_or_default();
        let contexts = [&own.context, &context];
        let range = match version {
            Some(version) => self.issue_again(cx.now.mono, (key, version), contexts, value_bytes),
            None => self.issue(cx.now, (key, above), contexts, value_bytes),
        };
        context.extend([range]);
        Ok(IssuedDot { dot: range.last(), context })
    }

    pub(crate) fn expire_dots(&mut self, storage: &Storage, now: Now) {
        self.expire(now.mono, |(token, keyspace, key)| {
            stored_siblings(&storage.store, *keyspace, *token, key).context
        });
    }
}

/// Checks the lengths of the values that a key would have. What `n` replicas accept apart must fit into one record.
fn check_siblings(cx: &mut Context, lengths: &[usize], n: usize) -> Result<(), Refusal> {
    let bytes_max = cx.config.limits.record_bytes_max / (n + 1);
    if lengths.len() > SIBLINGS_MAX {
        cx.counters.hits.add(Limit::Siblings);
        return Err(Refusal::too_many_siblings(Limit::Siblings.name(), SIBLINGS_MAX));
    }
    if lengths.iter().sum::<usize>() > bytes_max {
        cx.counters.hits.add(Limit::SiblingBytes);
        return Err(Refusal::too_many_siblings(Limit::SiblingBytes.name(), bytes_max));
    }
    cx.counters.hits.add_many(Limit::SiblingsWarn, u64::from(lengths.len() >= SIBLINGS_WARN));
    Ok(())
}

fn stored_siblings(store: &Store, keyspace: KeyspaceId, token: Token, key: &[u8]) -> Siblings {
    let of = |held: Held<'_>| {
        // Only a value from before the keyspace had siblings can be on disk, and only its version matters here.
        let without_value = RecordRef { version: held.version(), value: Some(&[]), expiry: held.expiry() };
        Siblings::of(held.resident().unwrap_or(without_value))
    };
    store.held(keyspace, token, key).map(of).unwrap_or_default()
}

/// Whether a record with siblings is too late: it has a value from before the seal that this replica has not seen, or
/// has purged. Unlike under last write wins, a newer record of the key does not make that harmless.
pub(super) fn are_siblings_late(store: &Store, write: &KeyedRecord, purpose: Purpose) -> bool {
    let KeyedRecord { keyspace, token, key, record } = write;
    let (sealed, mark) = (store.sealed(*keyspace, token.partition()), store.truncation(*keyspace));
    if purpose != Purpose::Repair && record.version.timestamp > sealed {
        return false;
    }
    let (seen, incoming) =
        (stored_siblings(store, *keyspace, *token, key).context, Siblings::of(record.view()));
    let visible = incoming.visible(sealed.wall_ms(), mark).values;
    store.is_sealed(*keyspace, *token, key, record.version)
        || visible.iter().any(|one| one.version.timestamp <= sealed && !seen.contains(one.dot))
}
