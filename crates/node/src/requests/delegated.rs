//! Coordinates the changes that nodes outside the home have delegated to this one (`coordinator/delegation.rs`).
//!
//! Such a change passes the same checks as that of a client of this node, and is never delegated again.

use std::collections::BTreeMap;

use quorate_coordinator::{Origin, ReadHandle, Tag};
use quorate_types::{Record, Refusal};
use quorate_wire::{Decision, Delegation, PeerMessage, Request, RequestBody, Response, ResponseBody};

use super::Requests;
use super::read_first::is_internal;
use crate::checks::wrong_shard;
use crate::context::Context;
use crate::event::LinkId;
use crate::replica::LocalReplica;

/// The delegated changes that are not answered, by the number of their origin.
#[derive(Debug, Default)]
pub(super) struct Delegated(BTreeMap<u64, Sender>);

#[derive(Debug)]
struct Sender {
    link: LinkId,
    id: u64,
    wants_record: bool,
    /// Its local write, until the change starts.
    local: Option<Record>,
}

impl Delegated {
    #[inline]
    pub(super) fn contains(&self, origin: Origin) -> bool {
        is_internal(origin) && self.0.contains_key(&origin.number)
    }

    pub(super) fn take_local(&mut self, origin: Origin) -> Option<Record> {
        self.0.get_mut(&origin.number)?.local.take()
    }
}

impl Requests {
    pub(crate) fn on_delegation(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        (link, id): (LinkId, u64),
        delegation: Delegation,
    ) {
        // A message that arrives twice must not be applied twice. One that another has overtaken counts as lost.
        let Some(inbound) = cx.peers.inbound(link).filter(|inbound| inbound.last_delegated < id) else {
            return;
        };
        inbound.last_delegated = id;
        let Delegation {
            keyspace,
            key,
            commands,
            program,
            local,
            wants_record,
            want_receipt,
            time_left_ms,
            ..
        } = delegation;
        let (origin, partition) =
            (self.internal.next_origin(Tag::new(cx.now.mono, 0)), cx.topology.partition_of(&key));
        // All replicas had what is below a seal, and its deletion may be purged by now.
        let local =
            local.filter(|record| record.newest().timestamp > replica.store().sealed(keyspace, partition));
        self.delegated.0.insert(origin.number, Sender { link, id, wants_record, local });
        let body = match program {
            Some(program) => RequestBody::Program { keyspace, key: Some(key), program },
            None => RequestBody::Change { keyspace, key, commands, id: delegation.id },
        };
        let started = if replica.draining().is_some() {
            Err(Refusal::ShuttingDown)
        } else if !cx.topology.owns(partition) {
            Err(wrong_shard())
        } else {
            self.begin(
                cx,
                replica,
                origin,
                Request { number: origin.number, time_left_ms, want_receipt, body },
            )
        };
        if let Err(why) = started {
            let response =
                Response { number: origin.number, body: ResponseBody::Refused(why), receipt: None };
            self.answer_delegated(cx, origin, response);
        }
    }

    pub(super) fn answer_delegated(&mut self, cx: &mut Context, origin: Origin, response: Response) {
        let Sender { link, id, wants_record, .. } =
            self.delegated.0.remove(&origin.number).expect("it is answered once");
        let record = self.coordinator.end_delegated(origin).filter(|_| wants_record);
        if cx.peers.links().inbound_peer(link).is_some() {
            let decision = Box::new(Decision::new(response.body, response.receipt, record));
            cx.out.sends.push((link, PeerMessage::Decided { id, decision }));
        }
    }

    /// The outcome of a change that this node has delegated, or `None` if it can't come any more.
    pub(crate) fn on_decision(&mut self, cx: &Context, handle: ReadHandle, decision: Option<Box<Decision>>) {
        self.coordinator.on_decision(cx.now, cx.peers, (handle, decision), &mut self.effects);
    }
}
