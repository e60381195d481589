//! The step of a run in which the runner removes what nobody has asked it to: pages, expired keys and evicted keys.

use quorate_commands::{Database, Offer};

use super::expiry_scan::Found;

/// What that step is given, and what it has done.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Freeing {
    /// The keys whose expiries it lists. Afterwards only those are left that it has listed.
    pub(super) found: Found,
    pub(super) offer: Offer,
    /// How many keys of the offer it has looked at, and how many of them it has deleted.
    pub(super) seen_keys: usize,
    pub(super) evicted_keys: u64,
    /// When the next such step is due, in milliseconds since 1970.
    pub(super) next_due_ms: Option<u64>,
}

impl Freeing {
    /// Makes one attempt.
    pub(super) fn run(&mut self, database: &mut Database) {
        self.next_due_ms = database.free_due();
        (self.seen_keys, self.evicted_keys) = database.evict(&self.offer);
        let listed = database.list_expiring(&self.found.keys);
        self.found.is_last &= listed == self.found.keys.len();
        self.found.keys.truncate(listed);
        if listed > 0 || self.evicted_keys > 0 {
            self.next_due_ms = Some(0);
        }
    }
}
