//! Coordinates the changes that nodes outside the home have delegated to this one (`coordinator/delegation.rs`).
//!
//! Such a change passes the same checks as that of a client of this node, and is never delegated again.

use std::time::Duration;

use quorate_coordinator::{ClientChange, Delegator, Owner, ReadHandle};
use quorate_types::Refusal;
use quorate_wire::{Decision, Delegation, PeerMessage, ResponseBody};

use super::{Arrival, Requests};
use crate::checks::wrong_shard;
use crate::context::Context;
use crate::event::LinkId;
use crate::replica::LocalReplica;

impl Requests {
    pub(crate) fn on_delegation(
        &mut self,
        cx: &mut Context,
        replica: &LocalReplica,
        link: LinkId,
        id: u64,
        delegation: Delegation,
    ) {
        // A message that arrives twice must not be applied twice. One that another has overtaken counts as lost.
        let Some(inbound) = cx.peers.inbound(link).filter(|inbound| inbound.last_delegated < id) else {
            return;
        };
        inbound.last_delegated = id;
        let sender = Delegator { link: link.0, id, wants_record: delegation.wants_record };
        match self.admit_delegation(cx, replica, sender, delegation) {
            Ok(change) => self.coordinator.start_change(cx.now, cx.peers, change, &mut self.effects),
            Err(why) => {
                send_decision(cx, sender, Box::new(Decision::new(ResponseBody::refused(why), None, None)));
            }
        }
    }

    fn admit_delegation(
        &mut self,
        cx: &mut Context,
        replica: &LocalReplica,
        sender: Delegator,
        delegation: Delegation,
    ) -> Result<ClientChange, Refusal> {
        let Delegation { keyspace, key, commands, program, id, local, want_receipt, time_left_ms, .. } =
            delegation;
        let partition = cx.topology.partition_of(&key);
        if replica.draining().is_some() {
            return Err(Refusal::ShuttingDown);
        }
        if !cx.topology.owns(partition) {
            return Err(wrong_shard());
        }
        let deadline = cx.now.mono + Duration::from_millis(time_left_ms.into());
        let head =
            Arrival { owner: Owner::Peer(sender), deadline, want_receipt }.head(cx, keyspace, key, None)?;
        let change = if let Some(program) = program {
            self.admit_program(cx, replica, head, program)?
        } else {
            self.admit_commands(cx, replica, head, commands, id)?.expect("only clients have sessions")
        };
        // All replicas had what is below a seal, and its deletion may be purged by now.
        let sealed = replica.store().sealed(keyspace, partition);
        Ok(change.with_far_write(local.filter(|record| record.newest().timestamp > sealed)))
    }

    /// The outcome of a change that this node has delegated, or `None` if it can't come any more.
    pub(crate) fn on_decision(&mut self, cx: &Context, handle: ReadHandle, decision: Option<Box<Decision>>) {
        self.coordinator.on_decision(cx.now, cx.peers, handle, decision, &mut self.effects);
    }
}

/// Answers a delegated change, unless its link has ended.
pub(super) fn send_decision(cx: &mut Context, to: Delegator, decision: Box<Decision>) {
    if cx.peers.links().inbound_peer(LinkId(to.link)).is_some() {
        cx.out.sends.push((LinkId(to.link), PeerMessage::Decided { id: to.id, decision }));
    }
}
