//! `KV.SESSION`: what a connection has seen of each key.
//!
//! Invariants:
//! - a request gets its context when it is sent, after the earlier ones on its key are answered;
//! - a put replaces only siblings that the client has received or written. `GET` returns one of several, so it adds none.

use std::collections::BTreeMap;

use quorate_types::{CausalContext, KeyspaceId, Limit, ReadOutcome, Token, Version, WriteOutcome};
use quorate_wire::{Request, RequestBody, ResponseBody};

use crate::effects::Counts;
use crate::key_request::KeyRequest;
use crate::operation::Operation;

/// Keys that a session remembers. Above, it forgets the least recently used.
pub(crate) const SESSION_KEYS_MAX: usize = 65_536;

#[derive(Debug, Default)]
struct Seen {
    /// The context of reads and deletes.
    all: CausalContext,
    /// That of puts, if it is another one.
    received: Option<Box<CausalContext>>,
    used: u64,
}

/// The causal context of each key that the session has used, which later requests on that key carry.
#[derive(Debug, Default)]
pub(crate) struct SeenKeys {
    by_token: BTreeMap<(KeyspaceId, u64), Seen>,
    tokens_by_use: BTreeMap<u64, (KeyspaceId, u64)>,
}

impl SeenKeys {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_token.is_empty()
    }

    /// Remembers a response to `request`, if that is a part of the session.
    pub(crate) fn record(&mut self, request: &KeyRequest, body: &ResponseBody, counts: &mut Counts) {
        if !request.is_in_session() {
            return;
        }
        let key = (request.keyspace(), request.token);
        match (body, &request.operation) {
            (_, Operation::Del(deletion)) if deletion.only_counts() => {}
            (ResponseBody::Siblings(siblings), operation) => {
                let seen = self.entry(key, counts);
                if matches!(
                    (operation, siblings.values.len()),
                    (Operation::GetMeta, _) | (Operation::Get, 1) | (_, 0)
                ) {
                    seen.received = None;
                } else {
                    seen.received.get_or_insert_with(|| Box::new(seen.all.clone()));
                }
                seen.all.clone_from(&siblings.context);
            }
            (ResponseBody::SiblingWritten { context, .. }, _) => {
                let seen = self.entry(key, counts);
                seen.all.merge(context);
                seen.received = (seen.all != **context).then(|| context.clone());
            }
            // That is the version of an expiry.
            (
                ResponseBody::Write(_),
                Operation::Expire | Operation::GetEx { .. } | Operation::Persist { .. },
            ) => {}
            _ => {
                if let Some(version) = version_of(body) {
                    self.entry(key, counts).all.merge(&version.into());
                }
            }
        }
    }

    /// Remembers the versions that a transaction on any keys has written.
    pub(crate) fn record_transaction(&mut self, request: &KeyRequest, hash_seed: u64, counts: &mut Counts) {
        let Some(executed) = request.executed().filter(|_| request.is_in_session()) else { return };
        for (key, version) in &executed.key_versions {
            self.entry((request.keyspace(), Token::of(key, hash_seed).0), counts)
                .all
                .merge(&(*version).into());
        }
    }

    fn entry(&mut self, token: (KeyspaceId, u64), counts: &mut Counts) -> &mut Seen {
        if self.by_token.len() >= SESSION_KEYS_MAX
            && !self.by_token.contains_key(&token)
            && let Some((_, oldest)) = self.tokens_by_use.pop_first()
        {
            self.by_token.remove(&oldest);
            counts.limits.push(Limit::SessionKeys);
        }
        let seen = self.by_token.entry(token).or_default();
        self.tokens_by_use.remove(&seen.used);
        seen.used = self.tokens_by_use.last_key_value().map_or(1, |(last, _)| last + 1);
        self.tokens_by_use.insert(seen.used, token);
        seen
    }

    /// Gives the requests that are about to be sent their contexts, unless the client has named one.
    pub(crate) fn add_contexts(&self, requests: &mut [Request], hash_seed: u64) {
        for Request { body, .. } in requests {
            let is_put = matches!(body, RequestBody::CausalWrite { value: Some(_), .. });
            if let RequestBody::CausalGet { keyspace, key, context, .. }
            | RequestBody::CausalWrite { keyspace, key, context, .. } = body
                && **context == CausalContext::default()
                && let Some(seen) = self.by_token.get(&(*keyspace, Token::of(key, hash_seed).0))
            {
                **context = seen.received.as_deref().filter(|_| is_put).unwrap_or(&seen.all).clone();
            }
        }
    }
}

fn version_of(body: &ResponseBody) -> Option<Version> {
    match body {
        ResponseBody::Read(ReadOutcome::Found { record }) => Some(record.version),
        ResponseBody::Read(ReadOutcome::Deleted { version })
        | ResponseBody::Write(WriteOutcome::Written { version, .. }) => Some(*version),
        ResponseBody::Read(ReadOutcome::NotFound { expired }) => *expired,
        ResponseBody::Executed(executed) => executed.version,
        ResponseBody::Changed(changed) => changed.version.or(changed.based_on),
        _ => None,
    }
}
