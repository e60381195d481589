//! Puts, deletes and changes of an expiry: checks them, and passes them to the coordinator with their version.

use quorate_coordinator::machine::ClientWrite;
use quorate_coordinator::{Head, RecordPart, WriteVersion};
use quorate_types::{KeyspaceId, Level, Limit, Refusal, collection, crash_point, mutant, rarely};
use quorate_wire::{ExpiryRequest, Request, RequestBody};

use super::causal::check_context;
use super::holds::Delayed;
use super::stamping::{ParkedWrite, check_retry, stored_future_version};
use super::{Arrival, Causal, PendingWrite, ReadLevel, Requests};
use crate::checks::check_value;
use crate::context::Context;
use crate::replica::LocalReplica;
use crate::replica::room::check_has_value;

impl Requests {
    pub(super) fn begin_write(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        arrival: Arrival,
        request: Request,
    ) -> Result<(), Refusal> {
        let read_level = match request.body {
            RequestBody::Expire { expiry: ExpiryRequest::Keep, .. } => {
                return Err(Refusal::Unsupported { what: "an expire that keeps the expiry".to_owned() });
            }
            RequestBody::Expire { read, .. } => Some(read),
            RequestBody::Put { expiry: ExpiryRequest::Keep, level, .. }
            | RequestBody::CausalWrite { expiry: ExpiryRequest::Keep, value: Some(_), level, .. } => {
                Some(level.filter(|level| level.is_local()))
            }
            _ => None,
        };
        let mut causal = None;
        let (keyspace, key, value, level, expiry, version) = match request.body {
            RequestBody::CausalWrite { keyspace, key, value, level, expiry, version, context } => {
                check_context(&context, keyspace, &key)?;
                causal = Some(Box::new(Causal { context: *context, wants_context: true, dot: None }));
                let expiry = if value.is_some() { expiry } else { ExpiryRequest::Never };
                (keyspace, key, value.map(|value| *value), level, expiry, version)
            }
            RequestBody::Put { keyspace, key, value, level, expiry, version } => {
                (keyspace, key, Some(value), level, expiry, version)
            }
            RequestBody::Delete { keyspace, key, level, version } => {
                (keyspace, key, None, level, ExpiryRequest::Never, version)
            }
            RequestBody::Expire { keyspace, key, expiry, write, version, .. } => {
                (keyspace, key, None, write, expiry, version)
            }
            _ => unreachable!("called for writes only"),
        };
        let head = arrival.head(cx, keyspace, key, level)?;
        check_new_value(cx, keyspace, value.as_deref().unwrap_or_default())?;
        if !self.sessions.deduplicate(cx, head.origin(), version) {
            return Ok(());
        }
        if value.is_some() {
            replica.check_quota(keyspace)?;
        }
        let write = ClientWrite { head, value, part: RecordPart::Both, expires_at_ms: None };
        let pending = PendingWrite { write, expiry, version, above: None, causal, is_looked_up: false };
        if self.holds.has_any() && self.holds.delays(&pending.write.head, None) {
            self.holds.delay(cx, Delayed::Write(Box::new(pending), read_level), None);
            return Ok(());
        }
        self.begin_unheld_write(cx, replica, pending, read_level)
    }

    #[expect(clippy::inline_always, reason = "a call would copy the write")]
    #[inline(always)]
    pub(super) fn begin_unheld_write(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        pending: PendingWrite,
        read_level: ReadLevel,
    ) -> Result<(), Refusal> {
        match (read_level, cx.topology.has_siblings(pending.write.head.keyspace)) {
            (None, false) if pending.causal.is_none() => self.try_write(cx, replica, pending),
            (None, _) => self.begin_causal_write(cx, replica, pending),
            (Some(_), false) if pending.causal.is_none() && must_be_change(cx, &pending.write) => {
                replica.storage.check_disk(cx.counters, || true)?;
                self.write_as_change(cx, pending);
                Ok(())
            }
            (Some(level), false) => {
                self.read_first(cx, pending, level);
                Ok(())
            }
            (Some(_), true) => Err(Refusal::Unsupported {
                what: "changing or keeping the expiry of siblings; write the value with its expiry"
                    .to_owned(),
            }),
        }
    }

    pub(super) fn try_write(
        &mut self,
        cx: &mut Context,
        replica: &LocalReplica,
        mut pending: PendingWrite,
    ) -> Result<(), Refusal> {
        replica.storage.check_disk(cx.counters, || pending.write.value.is_some())?;
        replica.storage.check_disk_for_value(pending.write.value.as_deref())?;
        if replica.backlog.is_full_of_hints(cx.config) || rarely!("write.overloaded") {
            cx.counters.hits.add(Limit::HintsPending);
            return Err(Refusal::overloaded(Limit::HintsPending));
        }
        // If the other replicas took a new key that a full one refuses, the outcome would be indeterminate.
        if (replica.memory.headroom().is_memory_full() || cx.peers.rooms().is_any_full())
            && pending.may_add_key()
            && self.needs_full_replica(cx, replica, &pending.write)
        {
            let (head, bucket) = (&pending.write.head, pending.write.head.bucket());
            if !cx.topology.current().replicas(bucket).contains(&cx.config.node)
                || !cx.topology.is_complete(bucket)
            {
                let is_local = write_level(cx, head).is_local();
                let level = if is_local { Level::LocalOne } else { Level::One };
                self.read_first(cx, PendingWrite { is_looked_up: true, ..pending }, Some(level));
                return Ok(());
            }
            check_has_value(cx, replica.store(), head.keyspace, head.token, &head.key)?;
        }
        mutant!(RetryRestamped => pending.version = None);
        let version = match pending.version {
            Some(version) => {
                check_retry(cx, replica, &pending.write.head, version)?;
                WriteVersion::Repeated(version)
            }
            None if self.coordinator.stamps_later(pending.write.head.keyspace, pending.write.head.level) => {
                let (write, effects) = (pending.started(cx, None), &mut self.effects);
                self.coordinator.start_unstamped_write(cx.now, cx.peers, write, effects);
                return Ok(());
            }
            None => {
                let above = pending.above.max(stored_future_version(cx, replica, &pending.write.head));
                let Some(version) = self.stamps.issue(cx, above)? else {
                    return self.stamps.park(cx, ParkedWrite::Write(Box::new(pending)));
                };
                WriteVersion::New(version)
            }
        };
        self.start_write(cx, pending, version);
        Ok(())
    }

    #[expect(clippy::inline_always, reason = "a call would copy the write")]
    #[inline(always)]
    pub(super) fn start_write(&mut self, cx: &Context, mut pending: PendingWrite, version: WriteVersion) {
        let causal = pending.causal.take();
        let mut write = pending.started(cx, Some(version.get()));
        if let Some(causal) = causal {
            causal.encode(&mut write, version.get(), self.coordinator.config().repeat_within);
        }
        crash_point!("write.stamped");
        self.coordinator.start_write(cx.now, cx.peers, write, version, &mut self.effects);
    }

    /// Whether a client's write can reach its level only with a replica whose memory is full.
    #[cold]
    fn needs_full_replica(&mut self, cx: &Context, replica: &LocalReplica, write: &ClientWrite) -> bool {
        self.coordinator.depends_on(cx.now, cx.peers, write, |node| {
            let link = cx.peers.links().link_to(node, write.head.token.partition());
            if node == cx.config.node {
                replica.memory.headroom().is_memory_full()
            } else {
                link.is_some_and(|link| cx.peers.rooms().is_full(link))
            }
        })
    }
}

/// Whether a write that keeps the expiry must be a change, because its level is a majority and its keyspace has transactions. As a
/// plain write, it could get the reserved expiry of an intent.
///
/// A write of only the expiry stays plain, because the value must keep its version, which a round would renew. If it merges with an
/// intent, the resolution keeps that expiry.
fn must_be_change(cx: &Context, ClientWrite { head, value, .. }: &ClientWrite) -> bool {
    mutant!(transactions::PlainExpireOnIntent => return false);
    let (topology, level) = (cx.topology.current(), write_level(cx, head));
    topology.keyspace(head.keyspace).is_some_and(|keyspace| {
        let copies = keyspace.policy().n;
        let is_majority = matches!(level, Level::Quorum | Level::Linearizable | Level::EachQuorum)
            || !level.is_local() && level.required(copies).is_ok_and(|required| required > copies / 2);
        is_majority && keyspace.spec().takes_transactions() && !keyspace.policy().is_sloppy_at(level)
    }) && value.is_some()
        && topology.is_founded()
        && topology.has_transactions()
}

/// The level that a write names, or else the default of its keyspace.
pub(super) fn write_level(cx: &Context, head: &Head) -> Level {
    let default = || Some(cx.topology.current().keyspace(head.keyspace)?.spec().write_level());
    head.level.or_else(default).unwrap_or(Level::Quorum)
}

/// Checks a value that a client writes. With the mark of a collection, as in an import, it must be a valid one.
pub(crate) fn check_new_value(cx: &Context, keyspace: KeyspaceId, value: &[u8]) -> Result<(), Refusal> {
    check_value(value.len(), cx.config.limits.client_value_bytes_max())?;
    if !collection::has_mark(value) {
        return Ok(());
    }
    if let Err(invalid) = collection::check(value) {
        return Err(Refusal::Unsupported { what: format!("{invalid}, and {}", collection::MARK_REFUSAL) });
    }
    if cx.topology.has_siblings(keyspace) {
        return Err(Refusal::Unsupported { what: "collections in a keyspace with siblings".to_owned() });
    }
    Ok(())
}
