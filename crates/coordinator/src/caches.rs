//! What the reads of a cache return, and how often they find a value.

use quorate_membership::Topology;
use quorate_types::{KeyspaceId, ReadOutcome};
use quorate_wire::CacheFigures;

use crate::head::{Head, Owner};

/// The keyspaces that are caches, with their hits and misses. There are few, and usually none.
#[derive(Debug, Default)]
pub(crate) struct Caches(Vec<(KeyspaceId, CacheFigures)>);

impl Caches {
    /// The caches of `topology`, with the counts that they have here.
    pub(crate) fn following(&self, topology: &Topology) -> Caches {
        let caches = topology.keyspaces().filter(|keyspace| keyspace.spec().is_cache());
        Caches(caches.map(|cache| (cache.id(), self.reads(cache.id()))).collect())
    }

    pub(crate) fn reads(&self, cache: KeyspaceId) -> CacheFigures {
        self.0.iter().find(|(id, _)| *id == cache).map(|(_, reads)| *reads).unwrap_or_default()
    }

    /// Counts a client's read of a cache, and reports a key that a mark hides as not found, since nobody has deleted it. The
    /// version of the mark stays in the answer, because `WATCH` and sessions compare versions.
    #[inline]
    pub(crate) fn on_read(&mut self, read: &Head, outcome: &mut ReadOutcome) {
        let Some((_, reads)) = self.0.iter_mut().find(|(id, _)| *id == read.keyspace) else { return };
        if matches!(read.owner, Owner::Client(_)) {
            let is_hit = matches!(outcome, ReadOutcome::Found { .. });
            *(if is_hit { &mut reads.hits } else { &mut reads.misses }) += 1;
        }
        if let ReadOutcome::Deleted { version } = *outcome
            && version.is_of_mark()
        {
            *outcome = ReadOutcome::NotFound { expired: Some(version) };
        }
    }
}
