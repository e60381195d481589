//! Lets the store evict the values with siblings that are pinned, by an older format or by a truncation.

use quorate_store::{RewriteStep, Store, Ticket};
use quorate_types::KeyspaceId;

use crate::context::Context;

/// The passes of the store over the keyspaces with siblings.
#[derive(Debug, Default)]
pub(super) struct SiblingEviction {
    /// The keyspaces whose pass may have a step to take.
    due: Vec<KeyspaceId>,
    /// The read from disk that the last step waits for.
    fetch: Option<Ticket>,
}

impl SiblingEviction {
    pub(super) fn run_periodic(&mut self, cx: &Context) {
        let with_siblings = cx.topology.current().keyspaces().filter(|it| it.policy().has_siblings());
        self.due.clear();
        self.due.extend(with_siblings.flat_map(|it| [it.id(), it.id().for_stand_ins()]));
    }

    /// Takes the next step. Returns whether another can follow at once.
    #[inline]
    pub(super) fn step(&mut self, store: &mut Store) -> bool {
        while let Some(&keyspace) = self.due.last().filter(|_| self.fetch.is_none()) {
            match store.rewrite_siblings(keyspace) {
                RewriteStep::Idle => _ = self.due.pop(),
                RewriteStep::Continued => return true,
                RewriteStep::Fetching(ticket) => self.fetch = Some(ticket),
            }
        }
        false
    }

    pub(super) fn on_fetched(&mut self, ticket: Ticket) {
        self.fetch.take_if(|awaited| *awaited == ticket);
    }
}
