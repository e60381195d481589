//! Keys whose expiry is changed without their value. A history can't express that, so only watchers judge these keys.
//!
//! An expiry that lies beyond the run removes nothing, so the other requests for its key stay in the history.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use quorate_wire::{ExpiryRequest, RequestBody};

use super::context::{Context, Sender};
use super::recorder::Key;
use super::requests::value;
use super::watches::read;
use crate::cluster::put_body;
use crate::plan::{ClientRequest, RequestKind};

pub(super) struct Expiries {
    keys: BTreeSet<Key>,
}

impl Expiries {
    pub fn new(cx: &Context<'_>) -> Expiries {
        let changes = cx.plan.requests().filter(|ask| ask.what.may_expire_value());
        Expiries { keys: changes.map(|ask| cx.key(ask.space, &ask.key)).collect() }
    }

    pub fn names(&self) -> impl Iterator<Item = &Key> {
        self.keys.iter()
    }

    /// Sends a request if it changes an expiry or writes one of these keys, and returns whether it does.
    pub fn request(&self, cx: &mut Context<'_>, ask: &ClientRequest) -> bool {
        let name = cx.key(ask.space, &ask.key);
        let (keyspace, key) = (cx.plan.cluster.keyspaces[ask.space].id(), Bytes::from(name.name.clone()));
        let body = match ask.what {
            RequestKind::Put { bytes, .. } if self.keys.contains(&name) => {
                put_body(keyspace, key, value("w", ask.id, bytes).into(), ask.level)
            }
            RequestKind::Expire { ttl_ms } => {
                let (expiry, level) = (ExpiryRequest::TtlMs(ttl_ms), Some(ask.level));
                RequestBody::Expire { keyspace, key, expiry, read: level, write: level, version: None }
            }
            _ => return false,
        };
        cx.send(Sender::Expiries, ask.client, ask.by, ask.time_left_ms, body);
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
}
