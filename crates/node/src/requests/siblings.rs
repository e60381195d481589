//! Writes in keyspaces with siblings, where concurrent writes are all kept.
//!
//! Each write gets a *dot* that identifies it, and carries the context of the dots that its client has read. It replaces
//! exactly the values with those dots. For example, two clients read a cart with the dot a1 and both write it, with the
//! dots a2 and b1. Each write replaces a1 but not the other, so the next read returns both values.
//!
//! Any node can issue a dot. A replica is preferred, because it keeps the key's context short and can check the limits.
//! With its dot, the write is stamped, sent and hinted like any other.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_types::{BucketId, Limit, Mono, NodeId, Refusal};
use quorate_wire::{DotRequest, IssuedDot, PeerMessage};

use super::{PendingWrite, Requests};
use crate::context::Context;
use crate::peers::RemoteRead;
use crate::replica::LocalReplica;
use crate::replica::dots::{DOT_WAIT, PendingDot};
use crate::slow::WaitedFor;
use crate::waiter::{PendingRead, ReadKind, ReplyTo};

/// The writes that wait for a dot, from another node or from the disk of this one.
#[derive(Debug, Default)]
pub(super) struct SiblingWrites {
    waiting: BTreeMap<u64, PendingWrite>,
    waiting_bytes: u64,
    last_number: u64,
    /// When writes stop waiting for their replica, each with its number. Some have their dot already.
    unanswered: BTreeSet<(Mono, u64)>,
}

impl SiblingWrites {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn on_unanswered(&mut self, number: u64) {
        self.unanswered.insert((Mono(0), number));
    }

    pub(super) fn next_timer(&self) -> Option<Mono> {
        self.unanswered.first().map(|(at, _)| *at)
    }

    /// Keeps the write that has got the last number. Returns until when it waits, which is for at most `wait`.
    fn keep(&mut self, cx: &Context, pending: PendingWrite, wait: Duration) -> Result<Mono, Refusal> {
        let limits = &cx.config.coordinator;
        if self.waiting.len() >= limits.requests_max {
            return Err(Refusal::overloaded(Limit::Requests));
        }
        if self.waiting_bytes + pending.write.bytes() > limits.request_bytes_max {
            return Err(Refusal::overloaded(Limit::RequestBytes));
        }
        self.waiting_bytes += pending.write.bytes();
        let until = cx.now.mono + wait.min(pending.write.head.deadline.since(cx.now.mono) / 4);
        self.waiting.insert(self.last_number, pending);
        Ok(until)
    }
}

impl Requests {
    /// Gets the dot of a write. What can be refused is refused first: an unused dot leaves a gap in the key's context.
    pub(super) fn write_sibling(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        pending: PendingWrite,
    ) -> Result<(), Refusal> {
        cx.peers.check_founded(cx.topology.current(), "siblings")?;
        replica.storage.check_disk(cx.counters, || pending.write.value.is_some())?;
        if pending.version.is_some_and(|version| version.node == NodeId(0)) {
            return Err(Refusal::Unsupported {
                what: "a retry with a version that no node has issued".to_owned(),
            });
        }
        cx.clock.check_not_ahead(cx.now, cx.peers, cx.counters)?;
        if !self.coordinator.admits_write(cx.now, cx.peers, &pending.write, &mut self.effects) {
            return Ok(());
        }
        let (request, partition) = (dot_request(&pending), pending.write.head.token.partition());
        self.siblings.last_number += 1;
        let number = self.siblings.last_number;
        let Some(to) = remote_issuer(cx, BucketId { keyspace: request.keyspace, partition }) else {
            let asked = PendingDot::new(request, ReplyTo::Coordinator(number), cx.now.mono);
            if let Some(issued) = replica.issuer().issue(cx, asked) {
                return self.write_with_dot(cx, replica, pending, issued);
            }
            let until = self.siblings.keep(cx, pending, DOT_WAIT)?;
            self.siblings.unanswered.insert((until, number));
            return Ok(());
        };
        let deadline =
            self.siblings.keep(cx, pending, DOT_WAIT + cx.peers.round_trip(to).unwrap_or_default())?;
        let sent = PendingRead { deadline, kind: ReadKind::Dot(number) };
        let read = RemoteRead::new(to, partition, sent);
        self.ask_replica(cx, read, |id, _| PeerMessage::IssueDot { id, request: Box::new(request) });
        Ok(())
    }

    /// The answer of the replica that was asked for a dot.
    pub(crate) fn on_dot(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        number: u64,
        result: Result<IssuedDot, Refusal>,
    ) {
        let Some(pending) = self.siblings.waiting.remove(&number) else { return };
        assert!(
            self.siblings.waiting_bytes >= pending.write.bytes(),
            "a write has grown while it waited for its dot"
        );
        self.siblings.waiting_bytes -= pending.write.bytes();
        pending.record_if_slow(cx, None, WaitedFor::Earlier);
        let origin = pending.origin();
        if let Err(why) = self.write_with_dot(cx, replica, pending, result) {
            self.sessions.refuse(cx, origin, why);
        }
    }

    /// Continues the writes whose replica did not answer.
    pub(crate) fn issue_unanswered_dots(&mut self, cx: &mut Context, replica: &mut LocalReplica) {
        while let Some(&(_, number)) = self.siblings.unanswered.first().filter(|(at, _)| *at <= cx.now.mono) {
            self.siblings.unanswered.pop_first();
            self.on_dot(cx, replica, number, Err(Refusal::Unreachable));
        }
    }

    /// Continues a write with the `answer` of a replica. If that has issued no dot and hit no limit, this node issues one.
    fn write_with_dot(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        mut pending: PendingWrite,
        answer: Result<IssuedDot, Refusal>,
    ) -> Result<(), Refusal> {
        let issued = match answer {
            Err(why) if !matches!(why, Refusal::TooManySiblings { .. } | Refusal::MemoryFull) => {
                replica.issuer().issue_at_once(cx, dot_request(&pending))?
            }
            answer => answer?,
        };
        pending.above = issued.context.version();
        let causal = pending.causal.get_or_insert_default();
        (causal.context, causal.dot) = (issued.context, Some(issued.dot));
        self.try_write(cx, replica, pending)
    }
}

fn dot_request(PendingWrite { write, version, causal, .. }: &PendingWrite) -> DotRequest {
    DotRequest {
        keyspace: write.head.keyspace,
        key: write.head.key.clone(),
        context: causal.as_ref().map(|causal| causal.context.clone()).unwrap_or_default(),
        value_bytes: write.value.as_ref().map(|value| value.len() as u32),
        version: *version,
    }
}

/// The first live replica, unless this node is one. Other data centres are asked only if this one has no replica.
fn remote_issuer(cx: &Context, bucket: BucketId) -> Option<NodeId> {
    let replicas =
        Some(cx.topology.current().replicas(bucket)).filter(|all| !all.contains(&cx.config.node))?;
    let is_linked = |node| cx.peers.links().link_to(node, bucket.partition).is_some();
    let topology = cx.topology.current();
    let local = topology
        .datacenter_of(cx.config.node)
        .filter(|local| topology.within(Some(*local), replicas).next().is_some());
    topology.within(local, replicas).find(|node| cx.peers.is_alive(*node) && is_linked(*node))
}
