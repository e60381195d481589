//! Writes with a context: they get a version above it, and replace the siblings that it has seen.
//!
//! The key is read first
//! - for a delete of siblings without their context, which deletes those that the read finds;
//! - if the context's version is too far ahead for the clock to follow: an invented one must not put the key there.

use quorate_types::{CausalContext, KeyspaceId, Refusal, Siblings, Version, mutant};
use quorate_wire::ExpiryRequest;

use super::{PendingWrite, Requests};
use crate::context::Context;
use crate::replica::LocalReplica;

/// Far more ranges than the context of a read has.
const CONTEXT_RANGES_MAX: usize = 2_048;

impl PendingWrite {
    /// The version of its context.
    pub(super) fn seen(&self) -> Option<Version> {
        mutant!(SessionWriteNotAbove => return None);
        self.causal.as_ref()?.context.version()
    }

    /// Whether it reads first to keep the value or the expiry, and not for its context.
    pub(super) fn keeps_a_part(&self) -> bool {
        !self.is_looked_up && (self.causal.is_none() || self.expiry == ExpiryRequest::Keep)
    }

    pub(super) fn deletes_all(&self) -> bool {
        self.write.value.is_none()
            && self.causal.as_ref().is_none_or(|causal| !causal.context.is_of_siblings())
    }
}

impl Requests {
    pub(super) fn begin_causal_write(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        mut pending: PendingWrite,
    ) -> Result<(), Refusal> {
        let is_ahead = pending.seen().is_some_and(|seen| {
            seen.timestamp > cx.clock.latest() && cx.clock.observe(cx.now, seen.timestamp).is_err()
        });
        if is_ahead || (pending.deletes_all() && cx.topology.has_siblings(pending.write.head.keyspace)) {
            pending.causal.get_or_insert_default();
            let level = pending.write.head.level;
            self.read_first(cx, pending, level);
            return Ok(());
        }
        self.write_after_context(cx, replica, pending)
    }

    pub(super) fn write_after_context(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        mut pending: PendingWrite,
    ) -> Result<(), Refusal> {
        if cx.topology.has_siblings(pending.write.head.keyspace) {
            return self.write_sibling(cx, replica, pending);
        }
        pending.above = pending.seen();
        self.try_write(cx, replica, pending)
    }
}

pub(super) fn check_context(
    context: &CausalContext,
    keyspace: KeyspaceId,
    key: &[u8],
) -> Result<(), Refusal> {
    let what = if !context.is_of(keyspace, key) {
        "the context of another key".to_owned()
    } else if context.ranges().len() > CONTEXT_RANGES_MAX {
        format!("a context of more than context_ranges_max = {CONTEXT_RANGES_MAX} ranges")
    } else {
        return Ok(());
    };
    Err(Refusal::Unsupported {
        what: format!("{what}; nothing was done. Read the key without it to get a new one"),
    })
}

/// The context of a delete of all that was `found`. A retry leaves what was written after its first attempt.
pub(super) fn deleted_by(retry: Option<Version>, found: Siblings) -> CausalContext {
    let Some(retry) = retry.filter(|retry| Some(*retry) < found.context.version()) else {
        return found.context;
    };
    let mut context = CausalContext::default();
    context.extend(found.values.iter().filter(|one| one.version < retry).map(|one| one.dot.into()));
    context
}
