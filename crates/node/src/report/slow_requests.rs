//! Slow requests that are not answered yet, and what they waited for.
//!
//! Kept outside the request path: a request that is not slow costs one comparison when it arrives and one lookup in
//! an empty map when it is answered. Nothing is stored, copied or allocated for it.
//!
//! Invariants:
//! - [`CoordinatorConfig::is_slow`](quorate_coordinator::CoordinatorConfig::is_slow) alone decides what is slow, by
//!   the time since the request reached its node;
//! - every slow answer has one [`SlowAnswer`], and no other answer has one. The coordinator reports a slow request
//!   when it answers it; a request that the shard answers itself is recorded here first, in the same event;
//! - an entry lives as long as its request is in flight, so the limits on those bound this map as well.

use quorate_coordinator::{Origin, RequestTarget, Tag};
use quorate_types::{KeyspaceId, SessionId};

use super::Report;
use crate::effects::Effects;
use crate::slow::SlowAnswer;

/// Identifies a request. Within a session its connection may change until it is answered.
pub(super) type RequestKey = (SessionId, Option<u64>, u64, Tag);

impl Report {
    /// The waits of a slow request so far.
    pub(crate) fn slow_answer(
        &mut self,
        origin: Origin,
        keyspace: KeyspaceId,
        target: RequestTarget,
    ) -> &mut SlowAnswer {
        let new = || SlowAnswer { origin, keyspace, target, waits: Vec::new() };
        self.slow.entry(key(&origin)).or_insert_with(new)
    }

    /// The request of `origin` is answered: reports it if it was slow.
    #[inline]
    pub(super) fn report_if_slow(&mut self, origin: Origin, out: &mut Effects) {
        // Duplicates of a read that arrived together have one entry if they are planned again together.
        let of_duplicate = || out.slow.iter().rfind(|slow| slow.origin == origin).cloned();
        if let Some(slow) = self.forget_slow(&origin).or_else(of_duplicate) {
            out.slow.push(SlowAnswer { origin, ..slow });
        }
    }

    #[inline]
    pub(super) fn forget_slow(&mut self, origin: &Origin) -> Option<SlowAnswer> {
        if self.slow.is_empty() { None } else { self.slow.remove(&key(origin)) }
    }
}

fn key(origin: &Origin) -> RequestKey {
    let connection = (origin.session == SessionId::NONE).then_some(origin.connection);
    (origin.session, connection, origin.number, origin.tag)
}
