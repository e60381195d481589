//! Keys whose expiry is changed without their value. A history can't express that, so only watchers judge these keys.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use quorate_wire::ExpiryRequest;
use quorate_wire::internal::RequestBody;

use super::context::Context;
use super::recorder::Key;
use super::requests::value;
use super::watches::read;
use crate::cluster::put_body;
use crate::cluster::responses::ClientResponse;
use crate::plan::{ClientRequest, RequestKind};

pub(super) struct Expiries {
    keys: BTreeSet<Key>,
    /// The numbers of the unanswered requests.
    sent: BTreeSet<u64>,
}

impl Expiries {
    pub fn new(cx: &Context<'_>) -> Expiries {
        let changes = cx.plan.requests().filter(|ask| matches!(ask.what, RequestKind::Expire { .. }));
        Expiries { keys: changes.map(|ask| cx.key(ask.space, &ask.key)).collect(), sent: BTreeSet::new() }
    }

    pub fn names(&self) -> impl Iterator<Item = &Key> {
        self.keys.iter()
    }

    /// Sends a request if it is for one of these keys, and returns whether it is.
    pub fn request(&mut self, cx: &mut Context<'_>, ask: &ClientRequest) -> bool {
        let Some(key) = self.keys.get(&cx.key(ask.space, &ask.key)) else { return false };
        let (keyspace, key) = (cx.plan.cluster.keyspaces[ask.space].id(), Bytes::from(key.name.clone()));
        let body = match ask.what {
            RequestKind::Put { bytes, .. } => {
                put_body(keyspace, key, value("w", ask.id, bytes).into(), ask.level)
            }
            RequestKind::Expire { ttl_ms } => {
                let (expiry, level) = (ExpiryRequest::TtlMs(ttl_ms), Some(ask.level));
                RequestBody::Expire { keyspace, key, expiry, read: level, write: level, version: None }
            }
            _ => return false,
        };
        self.sent.insert(cx.send(ask.client, ask.by, ask.time_left_ms, body).request.number);
        true
    }

    /// Reads each key at ALL, so that read repair makes its copies equal like those of the keys in the history.
    pub fn read_all(&self, cx: &mut Context<'_>) {
        for key in &self.keys {
            if let Err(why) = read(cx, key) {
                cx.fail_key(key, format!("a read at ALL {why}"));
            }
            // A repair in the background may be skipped at a limit, so each must end before the next read.
            cx.cluster.run_for(Duration::from_millis(100));
        }
    }

    /// Returns whether an answer is for one of these keys.
    pub fn on_answer(&mut self, answer: &ClientResponse) -> bool {
        self.sent.remove(&answer.number)
    }
}
