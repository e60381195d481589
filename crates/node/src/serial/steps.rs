//! The way from the keyspaces that a shard hosts to the other shards and to other nodes.

use std::collections::BTreeMap;

use quorate_types::Mono;
use quorate_wire::{Batch, BatchId, BatchReply, PeerMessage, SerialMessage};

use super::transfers::{Channel, Transfers, needs_pieces};
use crate::context::Context;
use crate::cross_shard::{RunnerId, SerialStep};
use crate::event::LinkId;
use crate::peers::protocol::Protocol;

/// The shard that lends the node's allowance.
pub(super) const LENDER_SHARD: usize = 0;
/// Room for the answers to one batch and the puts of one pass.
const SPARE_STEPS_MAX: usize = 2_048;

#[derive(Default)]
pub(super) struct Steps {
    /// The steps that wait for the end of the tick, by the shard that takes them. That may be this one.
    by_shard: BTreeMap<usize, Vec<SerialStep>>,
    /// An empty vector that is kept for its memory.
    spare: Vec<SerialStep>,
    /// That of the last message that was sent on any link.
    number: u64,
    pub(super) transfers: Transfers,
}

impl Steps {
    #[inline]
    pub(super) fn push(&mut self, shard: usize, step: SerialStep) {
        self.by_shard.entry(shard).or_insert_with(|| std::mem::take(&mut self.spare)).push(step);
    }

    /// Keeps the memory of `steps`, which were all taken.
    pub(super) fn reuse(&mut self, steps: Vec<SerialStep>) {
        if (self.spare.capacity()..=SPARE_STEPS_MAX).contains(&steps.capacity()) {
            self.spare = steps;
        }
    }

    pub(super) fn take(&mut self) -> BTreeMap<usize, Vec<SerialStep>> {
        std::mem::take(&mut self.by_shard)
    }

    pub(super) fn send(&mut self, cx: &mut Context, link: LinkId, message: SerialMessage) {
        self.number += 1;
        let message = PeerMessage::Serial { number: self.number, message: Box::new(message) };
        cx.peers.links().send(link, message, cx.out);
    }

    pub(super) fn send_batch(&mut self, cx: &mut Context, link: LinkId, batch: Batch) {
        if batch.needs_pieces() {
            self.transfers.start_batch(cx.now.mono, link, &batch);
        } else {
            self.send(cx, link, SerialMessage::Batch(batch));
        }
    }

    /// Sends the reply to the batch `id`, in pieces if it is large.
    pub(super) fn reply(&mut self, cx: &mut Context, channel: Channel, id: BatchId, reply: BatchReply) {
        let (link, keyspace) = channel;
        if needs_pieces(&reply, cx.config.limits.serial_piece_bytes) {
            self.transfers.start(cx.now.mono, channel, id, reply.encode(protocol_of(cx, link)));
        } else {
            self.send(cx, link, SerialMessage::Reply(keyspace, id, reply));
        }
    }

    /// Gives back the allowance of `runner`, as soon as its reply is sent.
    pub(super) fn release(&mut self, runner: RunnerId) {
        if !self.transfers.keep_allowance(runner) {
            self.push(LENDER_SHARD, SerialStep::Release(runner));
        }
    }

    pub(super) fn poll_transfers(&mut self, cx: &mut Context) {
        let mut pieces = Vec::new();
        for runner in self.transfers.poll(cx.now.mono, cx.config.limits.serial_piece_bytes, &mut pieces) {
            self.push(LENDER_SHARD, SerialStep::Release(runner));
        }
        for (link, piece) in pieces {
            self.send(cx, link, piece);
        }
    }

    #[inline]
    pub(super) fn next_timer(&self) -> Option<Mono> {
        if self.by_shard.is_empty() { self.transfers.next_timer() } else { Some(Mono(0)) }
    }
}

/// The protocol in which the pieces of a reply on `link` are encoded.
pub(super) fn protocol_of(cx: &Context, link: LinkId) -> u16 {
    cx.peers.links().protocol_of(link).unwrap_or(Protocol::OLDEST).0
}
