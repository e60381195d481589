//! Admits the transactions of clients, and brings their accesses to the shards of their keys and the results back.
//!
//! The protocol is in `coordinator/transaction.rs`.

use bytes::Bytes;
use quorate_coordinator::{
    Access, AccessKind, AccessResult, AccessTicket, ClientChange, ClientTransaction, Head, KeyId, Owner,
    RoundStep,
};
use quorate_types::intent::NewState;
use quorate_types::limits::VALUE_BYTES_MAX;
use quorate_types::{Expiry, KeyedRecord, KeyspaceId, Limit, Record, Refusal, Token};
use quorate_wire::{CHAIN_BYTES_MAX, Failure, Program, Writes};

use super::changes::check_hints;
use super::holds::Delayed;
use super::{Arrival, Requests};
use crate::context::Context;
use crate::cross_shard::{CrossShardMessage, Recipient, TransactionStep};
use crate::effects::Effects;
use crate::peers::protocol::Feature;
use crate::replica::{LocalReplica, READ_AHEAD};
use crate::waiter::Waiter;

const WHAT: &str = "transactions on several keys";

impl Requests {
    pub(super) fn begin_transaction(
        &mut self,
        cx: &mut Context,
        replica: &LocalReplica,
        Arrival { owner, deadline, .. }: Arrival,
        keyspace: KeyspaceId,
        program: Box<Program>,
    ) -> Result<(), Refusal> {
        let topology = cx.topology.current();
        let spec = topology.keyspace(keyspace).ok_or(Refusal::UnknownKeyspace)?.spec();
        if !spec.takes_transactions() {
            return Err(Refusal::Unsupported {
                what: format!("{WHAT} in a cache or a keyspace with siblings"),
            });
        }
        check_upgraded(cx)?;
        let level =
            program.any_keys.and_then(|any_keys| any_keys.level).unwrap_or_else(|| spec.write_level());
        if program.writes != Writes::Never {
            check_hints(cx, replica)?;
        }
        let growth_refusal = replica.check_quota(keyspace).err();
        let request = ClientTransaction { owner, keyspace, program, level, deadline, growth_refusal };
        self.coordinator.start_transaction(cx.now, cx.peers, request, &mut self.effects);
        Ok(())
    }

    /// Finishes the transaction whose intent or commit stays in `key`.
    pub(crate) fn finish_transaction(&mut self, cx: &Context, key: KeyId) {
        self.coordinator.finish_transaction(cx.now, cx.peers, key, &mut self.effects);
    }

    pub(super) fn route_access(&mut self, cx: &mut Context, replica: &mut LocalReplica, mut access: Access) {
        access.ticket.shard = cx.config.shard as u8;
        let token = cx.topology.ring().token(&access.key);
        match token.partition().shard(cx.config.shards) {
            shard if shard == cx.config.shard => self.admit_access(cx, replica, token, access),
            shard => self.push_step(shard, TransactionStep::Access(access)),
        }
    }

    pub(crate) fn route_result(&mut self, cx: &Context, ticket: AccessTicket, result: AccessResult) {
        if usize::from(ticket.shard) == cx.config.shard {
            self.coordinator.on_accessed(cx.now, cx.peers, ticket, result, &mut self.effects);
        } else {
            self.push_step(ticket.shard.into(), TransactionStep::Result(ticket, result));
        }
    }

    pub(super) fn push_step(&mut self, shard: usize, step: TransactionStep) {
        self.steps[shard].push(step);
        self.has_steps = true;
    }

    /// Sends each other shard its steps in one message.
    #[inline]
    pub(crate) fn send_steps(&mut self, out: &mut Effects) {
        if std::mem::take(&mut self.has_steps) {
            for (shard, steps) in self.steps.iter_mut().enumerate().filter(|(_, steps)| !steps.is_empty()) {
                out.cross_shard
                    .push((Recipient::Shard(shard), CrossShardMessage::Transactions(std::mem::take(steps))));
            }
        }
    }

    pub(crate) fn on_steps(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        steps: Vec<TransactionStep>,
    ) {
        for step in steps {
            match step {
                TransactionStep::Access(access) => {
                    self.admit_access(cx, replica, cx.topology.ring().token(&access.key), access);
                }
                TransactionStep::Result(ticket, result) => self.route_result(cx, ticket, result),
                TransactionStep::Hold(hold) => self.spread_hold(cx, replica, &hold),
            }
        }
    }

    #[inline]
    pub(crate) fn has_direct_reads(&self) -> bool {
        !self.direct.is_idle()
    }

    /// Starts an access whose key belongs to this shard, unless its partition is not loaded or an older request holds it.
    fn admit_access(&mut self, cx: &mut Context, replica: &mut LocalReplica, token: Token, access: Access) {
        let Access { ticket, keyspace, key, level, deadline, age, kind } = access;
        let needs_value = kind != AccessKind::Read { needs_value: false };
        let (owner, level) = (Owner::Access(ticket), Some(level));
        let head = Head { owner, keyspace, key, token, level, deadline, want_receipt: false, needs_value };
        let is_lay = matches!(&kind, AccessKind::Round(step) if matches!(**step, RoundStep::Lay { .. }));
        let is_held = age.is_some() && self.holds.delays(&head, age);
        let refusal = if !replica.storage.load_partition(token.partition()) {
            Refusal::overloaded(Limit::Loading)
        } else if !is_held {
            return self.start_transaction_access(cx, replica, head, kind);
        } else if is_lay {
            // Its transaction may have other intents, for which the holder waits.
            return self.route_result(cx, ticket, AccessResult::Conflict(None));
        } else {
            return self.holds.delay(cx, Delayed::Access(Box::new(head), kind), age);
        };
        self.route_result(cx, ticket, AccessResult::Failed(Failure::Refused(refusal)));
    }

    pub(super) fn start_transaction_access(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        head: Head,
        kind: AccessKind,
    ) {
        let Owner::Access(ticket) = head.owner else { unreachable!("an access has a ticket") };
        if !matches!(kind, AccessKind::Puts(_)) {
            self.coordinator.count_access();
        }
        match kind {
            AccessKind::Puts(values) => {
                if self.put_together(cx, replica, head, values, ticket).is_none() {
                    self.route_result(cx, ticket, AccessResult::Conflict(None));
                }
            }
            AccessKind::Read { .. } => self.begin_access_read(head),
            AccessKind::Round(mut step) => {
                if let RoundStep::Lay { bytes_max, .. } = &mut *step {
                    // A record of the log has room for one more key, and for a short chain.
                    let room = cx.config.limits.record_bytes_max.min(VALUE_BYTES_MAX);
                    *bytes_max = room.saturating_sub(head.key.len().max(CHAIN_BYTES_MAX / 8));
                }
                self.start_change(cx, replica, ClientChange::of_step(head, step));
            }
            AccessKind::Commit(ballot, value) => {
                let (access, commit) = ((ticket, &head), (ballot, &value));
                self.coordinator.start_commit(cx.now, cx.peers, access, commit, &mut self.effects);
            }
        }
    }

    /// Logs `values` as puts with one version, which is above all that their keys have or await. They become durable together, and are
    /// applied in one step. Other requests meet them as they meet any put. `None`: nothing is logged, and the transaction needs intents.
    fn put_together(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        mut head: Head,
        values: Vec<(Bytes, NewState)>,
        ticket: AccessTicket,
    ) -> Option<()> {
        let (keyspace, mut above) = (head.keyspace, None);
        let tokens: Vec<_> = values.iter().map(|(key, _)| cx.topology.ring().token(key)).collect();
        let is_foreign = |token: &Token| token.partition().shard(cx.config.shards) != cx.config.shard;
        if tokens.iter().any(is_foreign) || self.holds.has_any() || replica.marks.is_missed(keyspace) {
            return None;
        }
        replica.prefetch_with_votes(tokens.iter().take(READ_AHEAD).map(|token| (keyspace, *token)));
        for ((key, _), &token) in values.iter().zip(&tokens) {
            (head.key, head.token, head.needs_value) = (key.clone(), token, false);
            let is_local = self.coordinator.has_only_copy(head.bucket())
                && replica.storage.load_partition(token.partition());
            above = above.max(Some(is_local.then(|| replica.acceptor().latest(cx, &head))??.above));
        }
        let version = self.stamps.issue(cx, above).ok()??;
        let write = |((key, NewState { value, expires_at_ms: at_ms }), token)| {
            let record = Record { version, value, expiry: Expiry { version, at_ms } };
            KeyedRecord { keyspace, token, key, record }
        };
        let writes = values.into_iter().zip(tokens).map(write).collect();
        replica.write_batch(cx, writes, Waiter::Transaction(ticket, version)).then_some(())
    }
}

/// Refuses a transaction while a member may run a release that would show its intents to clients, or may go back to one.
fn check_upgraded(cx: &Context) -> Result<(), Refusal> {
    let topology = cx.topology.current();
    cx.peers.check_founded(topology, WHAT)?;
    let older =
        (!topology.is_founded()).then(|| cx.peers.links().member_without(Feature::LatestFormats, topology));
    let member = match older.flatten().and_then(|node| topology.member(node)) {
        Some(member) => member.name.clone(),
        None if topology.has_transactions() => return Ok(()),
        None => "all nodes, and run `kvctl upgrade finish`".to_owned(),
    };
    Err(Refusal::NotUpgraded { what: WHAT.to_owned(), member })
}
