//! Lends the store of a single node to a runner, for one call.
//!
//! A request holds its records by an `Arc`, because the interpreter of scripts can't hold a borrow. So the store changes places with
//! an empty one in an `Arc` for the time of the call.

use std::fmt;
use std::sync::Arc;

use quorate_serial::{OwnStore, Stored};
use quorate_store::{Access, Store};
use quorate_types::limits::RESERVED_KEY_PREFIX;
use quorate_types::{KeyspaceId, Timestamp, Token};

use crate::context::Context;
use crate::replica::LocalReplica;

/// The store while it is lent, and otherwise the empty one.
pub(super) struct LentStore {
    store: Store,
    keyspace: KeyspaceId,
    wall_ms: u64,
    /// Whether its numbers are right, which they are not while a truncation is being swept.
    is_counted: bool,
}

impl LentStore {
    /// Whether the store of this shard has the only copy of each key of `keyspace`, and may be read.
    pub(super) fn is_possible(cx: &Context, replica: &LocalReplica, keyspace: KeyspaceId) -> bool {
        cx.config.shards == 1
            && matches!(cx.topology.current().members(), [only] if only.node == cx.config.node)
            && cx.topology.are_all_readable()
            && !cx.topology.is_withheld(keyspace)
            && !replica.store().is_loading()
            && !replica.marks.is_missed(keyspace)
    }

    /// Calls `run` with the store of `replica`. `place` keeps the empty store between calls.
    pub(super) fn lend(
        place: &mut Option<Arc<LentStore>>,
        replica: &mut LocalReplica,
        (keyspace, wall_ms): (KeyspaceId, u64),
        run: impl FnOnce(&Arc<dyn OwnStore>),
    ) {
        let is_counted = !replica.marks.is_sweeping();
        let empty =
            || LentStore { store: Store::new(replica.store().config()), keyspace, wall_ms, is_counted };
        let lent = place.get_or_insert_with(|| Arc::new(empty()));
        let mut exchange = |lent: &mut Arc<LentStore>| {
            let lent = Arc::get_mut(lent).expect("a runner keeps no reference to the store");
            (lent.wall_ms, lent.is_counted) = (wall_ms, is_counted);
            replica.storage.exchange_store(&mut lent.store);
        };
        exchange(lent);
        run(&(Arc::clone(lent) as Arc<dyn OwnStore>));
        exchange(lent);
    }
}

impl OwnStore for LentStore {
    fn get(&self, token: Token, key: &[u8]) -> Option<Stored> {
        match self.store.read(self.keyspace, token, key) {
            Access::Ready(None) => Some(Stored::default()),
            Access::Ready(Some(record)) => Some(Stored {
                value: record.value,
                expires_at_ms: record.expiry.at_ms,
                version: Some(record.version),
            }),
            Access::Pending(_) => None,
        }
    }

    fn prefetch(&self, tokens: &[Token]) {
        self.store.read_ahead(tokens.iter().map(|token| (self.keyspace, *token)));
    }

    fn count(&self, others: &mut dyn Iterator<Item = &[u8]>, flushed: Timestamp) -> Option<(u64, bool)> {
        let store = &self.store;
        if !self.is_counted || store.truncation(self.keyspace).map_or(Timestamp(0), |mark| mark.0) < flushed {
            return None;
        }
        let is_live = |key: &&[u8]| {
            let held = store.held(self.keyspace, Token::of(key, store.config().hash_seed), key);
            held.is_some_and(|held| {
                held.value_hash().is_some() && held.expiry().at_ms.is_none_or(|at| at > self.wall_ms)
            })
        };
        let others =
            others.filter(|key| !key.starts_with(&RESERVED_KEY_PREFIX)).filter(is_live).count() as u64;
        let [keys, _, reserved] = store.live_keys(self.keyspace, self.wall_ms);
        let is_exact = store.expiring().all(|(id, expiring)| id != self.keyspace || expiring == 0);
        Some((keys.saturating_sub(reserved + others), is_exact))
    }
}

impl fmt::Debug for LentStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LentStore").field("keyspace", &self.keyspace).finish_non_exhaustive()
    }
}
