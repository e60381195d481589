//! The entry points for changes and programs, and the handovers between them and other requests.

use std::time::Duration;

use quorate_commands::{Environment, Interpreter};
use quorate_types::{BucketId, Level, Now};
use quorate_wire::{Decision, Proposal};

use super::Coordinator;
use crate::change::Changes;
use crate::change::direct::OnlyCopy;
use crate::client_change::ClientChange;
use crate::config::CoordinatorConfig;
use crate::context::Context;
use crate::delegation::{delegate_of, for_round_here};
use crate::effect::Effect;
use crate::handover::{Handover, RoundEnd};
use crate::head::KeyId;
use crate::keyless::KeylessProgram;
use crate::limits::{DiskTakes, LargeWrite};
use crate::request::{Liveness, ProposeReply, ReadHandle};
use crate::slab::Kind;

/// How long a round that nobody waits for may take, besides its round trips. The node counts it as running for as long.
const EMPTY_ROUND_TIME: Duration = Duration::from_secs(2);

impl Coordinator {
    /// Starts a change, or queues it behind the others of its key.
    pub fn start_change(
        &mut self,
        now: Now,
        live: &impl Liveness,
        change: ClientChange,
        out: &mut Vec<Effect>,
    ) {
        let context = &mut Context { now, shared: &mut self.shared, out };
        quorate_types::mutant!(transactions::WaitingChangeBlocksKey if change.step().is_some()
            && self.waits.values().any(|wait| {
            matches!(&wait.request, crate::handover::Blocked::Change(it) if it.head.key == change.head.key)
        }) => {
            let why = quorate_wire::Failure::Refused(quorate_types::Refusal::Contended);
            return crate::change::Changes::fail(context, change, &why);
        });
        self.changes.start(context, live, change);
    }

    /// Starts the change of a client of a node outside the home, or in a keyspace without one. It is delegated if possible.
    pub fn start_or_delegate(
        &mut self,
        now: Now,
        live: &impl Liveness,
        change: ClientChange,
        out: &mut Vec<Effect>,
    ) {
        let context = &mut Context { now, shared: &mut self.shared, out };
        if let Some((plan, _)) = delegate_of(context, live, &change) {
            self.delegations.start(context, live, change, &plan);
        } else {
            let change = for_round_here(context, live, change);
            self.changes.start(context, live, change);
        }
        self.hand_over(now, live, out);
    }

    /// The answer to [`RoundAsk::Delegate`](crate::RoundAsk::Delegate), or `None` if it can't come any more.
    pub fn on_decision(
        &mut self,
        now: Now,
        live: &impl Liveness,
        handle: ReadHandle,
        decision: Option<Box<Decision>>,
        out: &mut Vec<Effect>,
    ) {
        self.delegations.on_decision(
            &mut Context { now, shared: &mut self.shared, out },
            live,
            handle.slot(),
            decision,
        );
        self.hand_over(now, live, out);
    }

    /// Whether `change` needs no round: this node has the only copy of its key, and no other request is ahead of it.
    pub fn may_start_direct(&mut self, now: Now, change: &ClientChange) -> bool {
        self.changes.may_start_direct(now, &mut self.shared, change)
    }

    /// Runs a change for which [`Self::may_start_direct`] is true. Unless that answers it, the local replica must accept the
    /// returned proposal before it takes any other write, and report to [`Self::on_propose_reply`].
    pub fn start_direct(
        &mut self,
        now: Now,
        change: ClientChange,
        copy: OnlyCopy,
        out: &mut Vec<Effect>,
    ) -> Option<(ReadHandle, Proposal)> {
        self.changes.direct.start(&mut Context { now, shared: &mut self.shared, out }, change, copy)
    }

    /// Prefetches a direct change whose answer is due soon.
    #[inline]
    pub fn prefetch_direct(&self, handle: ReadHandle) {
        self.changes.direct.prefetch(handle.slot());
    }

    /// Sets the interpreter for the scripts of programs.
    pub fn set_interpreter(&mut self, interpreter: Box<dyn Interpreter>) {
        self.shared.programs.interpreter = Some(interpreter);
    }

    /// What runs the programs of this shard, also those of serial keyspaces.
    pub fn environment(&mut self) -> &mut Environment {
        &mut self.shared.programs
    }

    /// See [`CoordinatorConfig::set_limits`].
    pub fn set_limits(&mut self, new: &CoordinatorConfig) {
        self.shared.config.set_limits(new);
    }

    /// Removes and returns the large writes since the last call.
    pub fn take_large_writes(&mut self) -> Vec<LargeWrite> {
        std::mem::take(&mut self.shared.large_writes)
    }

    /// Limits the large values that it keeps of the keys of other nodes, and drops the unused ones. Call it about once a second.
    pub fn sweep_kept_values(&mut self, bytes_max: usize) {
        self.shared.kept_values.sweep(bytes_max);
    }

    /// Sets how large a change may make a value.
    pub fn set_value_bytes_max(&mut self, bytes: u32) {
        self.shared.config.value_bytes_max = bytes;
    }

    /// Sets which values the node's disk has room for. A program that writes another one is rejected.
    pub fn set_disk_takes(&mut self, values: DiskTakes) {
        self.shared.disk_takes = values;
    }

    /// Runs a program that has no key, and so needs no round.
    pub fn start_keyless(&mut self, now: Now, request: KeylessProgram, out: &mut Vec<Effect>) {
        self.keyless.start(&mut Context { now, shared: &mut self.shared, out }, request);
    }

    /// Starts a round without commands, which ends open promises and gives all replicas the newest record with its chain.
    pub fn start_empty_round(&mut self, now: Now, live: &impl Liveness, key: KeyId, out: &mut Vec<Effect>) {
        self.shared.handovers.push_back(Handover::Repair(key));
        self.hand_over(now, live, out);
    }

    /// A replica has answered a proposal.
    pub fn on_propose_reply(
        &mut self,
        now: Now,
        live: &impl Liveness,
        reply: ProposeReply,
        out: &mut Vec<Effect>,
    ) {
        let context = &mut Context { now, shared: &mut self.shared, out };
        let slot = reply.handle.slot();
        if slot.kind() == Some(Kind::Commit) {
            return self.commits.on_reply(context, slot, reply.from, reply.result.map(drop));
        }
        self.changes.on_reply(context, live, slot, reply.from, reply.result);
        self.hand_over(now, live, out);
    }

    /// Carries out the handovers that the tasks have left in this call.
    #[inline]
    pub(super) fn hand_over(&mut self, now: Now, live: &dyn Liveness, out: &mut Vec<Effect>) {
        while !self.shared.handovers.is_empty() {
            self.hand_over_next(now, live, out);
        }
    }

    #[cold]
    fn hand_over_next(&mut self, now: Now, live: &dyn Liveness, out: &mut Vec<Effect>) {
        let Some(handover) = self.shared.handovers.pop_front() else { return };
        let context = &mut Context { now, shared: &mut self.shared, out };
        match handover {
            Handover::Change(change) => self.changes.start(context, live, *change),
            Handover::Wait(request, id) => self.waits.start(context, live, request, id),
            Handover::Polled(slot, end, receipt) => self.waits.on_read(context, live, slot, *end, receipt),
            Handover::Failed(change, why) => Changes::fail(context, *change, &why),
            Handover::Repair(key) => {
                // A local level adds the replicas of this data centre to the round, if it is not the home.
                let has_datacenters = context.shared.topology.has_datacenters();
                let level = if has_datacenters { Level::LocalOne } else { Level::Linearizable };
                // A round has up to three phases.
                let bucket = BucketId { keyspace: key.keyspace, partition: key.token.partition() };
                let phase = live.distance_max() + live.sync_time(&context.shared.topology, bucket);
                let deadline = now.mono + EMPTY_ROUND_TIME + 3 * phase;
                self.changes.start(context, live, ClientChange::empty_round(key, level, deadline));
            }
            Handover::ToRound(write) if live.takes_rounds(&context.shared.topology) => {
                if let Some(change) = self.writes.take_change(context, write.slot()) {
                    self.changes.start(context, live, change);
                }
            }
            Handover::ToRound(write) => self.writes.on_round_end(context, write.slot(), RoundEnd::Impossible),
            Handover::FromRound(write, end) => self.writes.on_round_end(context, write.slot(), end),
        }
    }
}
