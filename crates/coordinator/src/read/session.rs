//! Reads with a context: all replicas are asked, again and again, until their answers include what the client has seen.
//!
//! A replica that has purged up to a time has seen all writes up to then, even if it has no record of them.
//!
//! Source: Terry et al., Session Guarantees for Weakly Consistent Replicated Data (1994).

use std::time::Duration;

use quorate_types::{Record, Refusal, Siblings, Timestamp, mutant};
use quorate_wire::FullIf;

use super::progress::Session;
use super::task::{Phase, ReadTask};
use crate::answer::ReadEnd;
use crate::context::Context;
use crate::replicas::ReplicaMask;
use crate::slab::Slot;

/// The bounds of the time between two requests to a replica. Between them it is as long as the read has taken.
const DELAY_MIN: Duration = Duration::from_millis(2);
const DELAY_MAX: Duration = Duration::from_millis(200);

impl ReadTask {
    /// Whether the answers so far are behind the session. Then the replicas are asked again when that is due.
    pub(super) fn waits_for_session(&mut self, context: &mut Context, slot: Slot) -> bool {
        mutant!(SessionReadAsIs => return false);
        let (now, is_behind) = (context.now.mono, !self.includes_seen(context));
        let Some(session) = self.session.as_mut().filter(|_| is_behind) else { return false };
        if session.again.is_none_or(|at| at <= now) {
            let again = now + now.since(self.tracker.started).clamp(DELAY_MIN, DELAY_MAX);
            context.counters().session_reads_waited += u64::from(session.again.replace(again).is_none());
            context.wake(again, slot);
            self.tracker.refusals.clear();
            self.tracker.behind = ReplicaMask::NONE;
            for member in self.progress.alive.without(self.tracker.waiting).iter() {
                self.ask(context, slot, member, FullIf::Session);
            }
        }
        true
    }

    fn includes_seen(&self, context: &Context) -> bool {
        let Some(Session { seen, purged, .. }) = self.session.as_deref() else { return true };
        let Some(version) = seen.version().filter(|version| version.timestamp > *purged) else { return true };
        let Some(record) = self.merged.newest() else { return false };
        let is_complete = self.tracker.answered == self.tracker.quorum.replicas.all();
        if seen.ranges().is_empty() {
            // A later expiry may be on an older value, while another replica has the one that was seen.
            return record.version >= version
                || record.expiry.version == version
                || (is_complete && record.newest() > version);
        }
        let truncated = context.shared.truncated.get(&self.head.keyspace).map_or(Timestamp(0), |mark| mark.0);
        let held = Siblings::of(record.view()).context;
        // A write is dropped by its version. Its dot may be from another clock: so near that time, only all replicas
        // together can tell that it is gone, and only without stand-ins.
        let dropped = truncated.max(*purged);
        let near = Timestamp::from_parts(3 * context.shared.config.repeat_within.as_millis() as u64, 0).0;
        let was_sloppy =
            context.shared.topology.keyspace(self.head.keyspace).is_none_or(|it| it.entry.was_sloppy);
        let forgotten = match (is_complete, was_sloppy) {
            (false, _) => Timestamp(dropped.0.saturating_sub(near)),
            (true, true) => dropped.max(held.pruned()),
            (true, false) => Timestamp(dropped.0.saturating_add(near)).max(held.pruned()),
        };
        version.timestamp <= truncated || (record.version >= version && held.covers(seen, forgotten))
    }

    pub(super) fn has_waited_for_session(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.again.is_some())
    }

    pub(super) fn fail_session(&mut self, context: &mut Context) {
        context.counters().session_reads_failed += 1;
        self.respond_with(context, ReadEnd::refused(Refusal::BehindSession));
        self.phase = Phase::Over;
    }

    /// The answer if the read has a context, or the record has siblings.
    pub(super) fn causal_answer(&self, context: &mut Context, newest: Option<Record>) -> ReadEnd {
        let (wall_ms, mark) =
            (context.now.wall_ms, context.shared.truncated.get(&self.head.keyspace).copied());
        let keyspace = context.shared.topology.keyspace(self.head.keyspace);
        if self.session.is_none() || keyspace.is_none_or(|keyspace| !keyspace.policy().has_siblings()) {
            let plain = newest.map(|record| record.into_plain(wall_ms, mark));
            return context.read_end(&self.head, plain);
        }
        let mut siblings =
            newest.map(|record| Siblings::of(record.view()).visible(wall_ms, mark)).unwrap_or_default();
        siblings.context.set_key(self.head.keyspace, &self.head.key);
        context.counters().sibling_reads += u64::from(siblings.values.len() > 1);
        ReadEnd::Siblings(Box::new(siblings))
    }
}
