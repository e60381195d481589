//! The entry points for changes and programs.

use quorate_commands::Interpreter;
use quorate_types::{NodeId, Now, Refusal};
use quorate_wire::{Decision, Promise, Proposal};

use super::Coordinator;
use crate::change::direct::OnlyCopy;
use crate::client_change::ClientChange;
use crate::context::Context;
use crate::delegation::{delegate_of, for_round_here};
use crate::effect::{ChangeEffect, Effect, RoundEnd};
use crate::keyless::KeylessProgram;
use crate::limits::DiskTakes;
use crate::request::{Liveness, ReadHandle, WriteHandle};

impl Coordinator {
    /// Starts a change, or queues it behind the others of its key.
    pub fn start_change(
        &mut self,
        now: Now,
        live: &impl Liveness,
        change: ClientChange,
        out: &mut Vec<Effect>,
    ) {
        self.changes.start(&mut Context { now, shared: &mut self.shared, out }, live, change);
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
            return self.delegations.start(context, live, change, &plan);
        }
        let change = for_round_here(context, live, change);
        self.changes.start(context, live, change);
    }

    /// The answer to [`ChangeEffect::Delegate`], or `None` if it can't come any more.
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
        copy: &OnlyCopy,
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

    /// Sets which values the node's disk has room for. A program that writes another one is rejected.
    pub fn set_disk_takes(&mut self, values: DiskTakes) {
        self.shared.disk_takes = values;
    }

    /// Runs a program that has no key, and so needs no round.
    pub fn start_keyless(&mut self, now: Now, request: KeylessProgram, out: &mut Vec<Effect>) {
        self.keyless.start(&mut Context { now, shared: &mut self.shared, out }, request);
    }

    /// Carries out [`ChangeEffect::Continue`].
    pub fn continue_as_change(
        &mut self,
        now: Now,
        live: &impl Liveness,
        handle: WriteHandle,
        out: &mut Vec<Effect>,
    ) {
        let mut context = Context { now, shared: &mut self.shared, out };
        if let Some(change) = self.writes.take_change(&mut context, handle.slot()) {
            self.changes.start(&mut context, live, change);
        }
    }

    /// Carries out [`ChangeEffect::End`].
    pub fn on_round_end(&mut self, now: Now, handle: WriteHandle, end: RoundEnd, out: &mut Vec<Effect>) {
        self.writes.on_round_end(&mut Context { now, shared: &mut self.shared, out }, handle.slot(), end);
    }

    /// The next action for a change. Any call may add some; they are carried out after its [`Effect`]s.
    #[inline]
    pub fn next_change_effect(&mut self) -> Option<ChangeEffect> {
        self.shared.change_effects.pop_front()
    }

    /// A replica's answer to [`ChangeEffect::Propose`].
    pub fn on_propose_reply(
        &mut self,
        now: Now,
        live: &impl Liveness,
        (from, handle): (NodeId, ReadHandle),
        result: Result<Promise, Refusal>,
        out: &mut Vec<Effect>,
    ) {
        self.changes.on_reply(
            &mut Context { now, shared: &mut self.shared, out },
            live,
            handle.slot(),
            from,
            result,
        );
    }
}
