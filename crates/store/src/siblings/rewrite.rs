//! A pass that puts records with siblings into the next checkpoint, so that the runs have them in a form that can be evicted.
//!
//! | record | why it is written again |
//! |---|---|
//! | pinned, from before the manifest had version 4 | its run has the value in the index too |
//! | pinned, because a truncation has shortened it | its run has the longer value |
//! | cold, with a sibling that a truncation hides | the same; it is fetched, and shortened when it arrives |
//!
//! No such record arises once the store is loaded and swept, so a keyspace needs one pass after a start and after each truncation.

use quorate_types::{KeyspaceId, Record, Token, TruncationMark};

use crate::bucket::HashedKey;
use crate::fetch::{Purpose, Wanted};
use crate::held::{Held, Residency};
use crate::memory::{Store, Ticket};
use crate::order::Bounds;

/// One step ends after so many records, or bytes of their values.
const STEP_RECORDS: usize = 256;
const STEP_BYTES: usize = 256 << 10;

/// The progress of the pass over one keyspace.
#[derive(Debug)]
pub(crate) struct Rewrite {
    /// The truncation after which it began.
    mark: Option<TruncationMark>,
    /// The bucket, and the key in it, after which it continues; `None` once it has ended.
    next: Option<(usize, Option<Vec<u8>>)>,
}

impl Rewrite {
    pub fn after(mark: Option<TruncationMark>) -> Rewrite {
        Rewrite { mark, next: Some((0, None)) }
    }
}

/// What [`Store::rewrite_siblings`] has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RewriteStep {
    /// Nothing can be done now. Call it again some time later.
    Idle,
    /// The next step may follow at once.
    Continued,
    /// The next step may follow after this fetch.
    Fetching(Ticket),
}

impl Store {
    /// Takes the next step of the pass over a keyspace with siblings.
    pub fn rewrite_siblings(&mut self, id: KeyspaceId) -> RewriteStep {
        // Writes of clients would wait if the changes reached their limit.
        let has_room =
            self.changes.bytes() <= self.limits().changes_bytes_max / 2 && !self.needs_checkpoint();
        let is_due = self.keyspaces.get(&id).is_some_and(|keyspace| {
            !keyspace.is_sweeping()
                && (keyspace.rewrite.next.is_some() || keyspace.rewrite.mark != keyspace.mark)
        });
        if !(is_due && has_room && self.changes.is_recording()) || self.is_loading() {
            return RewriteStep::Idle;
        }
        let keyspace = self.keyspace(id);
        let mark = keyspace.mark;
        if keyspace.rewrite.mark != mark {
            keyspace.rewrite = Rewrite::after(mark);
        }
        let (from, after) = keyspace.rewrite.next.take().expect("the pass is due");
        let Some(bucket) = (from..keyspace.buckets.len()).find(|at| keyspace.is_in_use(*at)) else {
            return RewriteStep::Continued;
        };
        let (found, is_last) =
            keyspace.ordered(bucket, Bounds::new(after.as_deref().into(), STEP_RECORDS, STEP_BYTES));
        let last = found.last().filter(|_| !is_last).map(|(hashed, _)| hashed.key.to_vec());
        let mut pinned: Vec<(Token, Vec<u8>, Record)> = Vec::new();
        let mut wanted = Vec::new();
        for (hashed, held) in found.into_iter().filter(|(_, held)| held.has_siblings()) {
            if held.is_cold() && mark.is_some_and(|mark| held.has_sibling_through(mark.0)) {
                wanted.push(Wanted::of(hashed, held));
            } else if held.residency == Residency::Pinned && !held.record.is_deleted() {
                pinned.push((hashed.token, hashed.key.to_vec(), held.record.to_record()));
            }
        }
        keyspace.rewrite.next = Some((bucket + usize::from(is_last), last));
        for (token, key, record) in &pinned {
            let hashed = HashedKey { token: *token, key };
            self.replace(id, hashed, Some(Held::new(record.view(), Residency::Cached, 0)));
        }
        match wanted.first().map(|first| first.token.partition()) {
            Some(partition) => RewriteStep::Fetching(self.fetch_values(id, partition, wanted, Purpose::Read)),
            None => RewriteStep::Continued,
        }
    }
}
