//! Starts the read of a page, and brings its requests to the right shards, which the coordinator does not know.
//!
//! A scan keeps those further partitions that are in the same shard on each of their replicas. A range goes to all shards of a node.

use quorate_coordinator::{ClientPage, ClientRange, PageAsk, PageHandle, RangeRead};
use quorate_types::{NodeId, PartitionId, Refusal};
use quorate_wire::PeerMessage;

use super::Requests;
use crate::checks::wrong_shard;
use crate::context::Context;
use crate::cross_shard::{CrossShardMessage, Recipient};
use crate::peers::RemoteRead;
use crate::replica::LocalReplica;
use crate::replica::reads::LocalPage;
use crate::replica::reads::range::RangeAsker;
use crate::report::traces::SpanKey;
use crate::span::{Span, SpanKind};
use crate::timers::time_left_ms;
use crate::waiter::{PendingRead, ReadKind, ReplyTo};

impl Requests {
    pub(super) fn begin_page(&mut self, cx: &Context, mut page: ClientPage) -> Result<(), Refusal> {
        if !cx.topology.owns(page.partition) {
            return Err(wrong_shard());
        }
        if let Some((scope, keyspace)) =
            page.scope.as_mut().zip(cx.topology.current().keyspace(page.keyspace))
        {
            // A node gets one request, and so one of its shards must have all partitions that it is asked for.
            let is_in_same_shard = |node, other: PartitionId| {
                let shards = usize::from(cx.peers.links().shards_of(node));
                other.shard(shards) == page.partition.shard(shards)
            };
            scope.further.retain(|&other| {
                cx.topology.owns(other)
                    && keyspace.replica_sets(other).replicas().all(|node| is_in_same_shard(node, other))
            });
        }
        self.coordinator.start_page(cx.now, cx.peers, page, &mut self.effects);
        Ok(())
    }

    /// Asks a replica for its page.
    pub(super) fn ask_for_page(
        &mut self,
        cx: &mut Context,
        replica: &mut LocalReplica,
        to: NodeId,
        handle: PageHandle,
        ask: PageAsk,
    ) {
        let trace = self.trace_of(cx.report, handle.raw());
        let sent = PendingRead { deadline: ask.deadline, kind: ReadKind::Page(handle) };
        if to == cx.config.node {
            // A request has waited only for its first partition, and this may be a further one.
            if !replica.store().is_loaded(ask.partition) {
                return self.fail_read(cx, to, sent);
            }
            let (reply, keyspace, token) =
                (ReplyTo::Coordinator(handle), ask.keyspace, ask.partition.first_token());
            let span =
                trace.map(|trace| Span { trace, coordinator: to, kind: SpanKind::Page, keyspace, token });
            cx.report.begin_span(cx.now, SpanKey::Page(reply), span);
            return replica.reader().read_page(cx, LocalPage { ask, reply });
        }
        let PageAsk { keyspace, partition, start, scope, limit, bytes_max, if_behind, deadline } = ask;
        let time_left_ms = time_left_ms(cx.now.mono, deadline);
        let message = |id, ring_hash| PeerMessage::ReadPage {
            id,
            ring_hash,
            keyspace,
            partition,
            start,
            limit,
            bytes_max,
            time_left_ms,
            scope,
        };
        self.ask_replica(cx, RemoteRead { to, partition, if_behind, sent, trace }, message);
    }

    pub(super) fn begin_range(&mut self, cx: &Context, range: ClientRange) {
        self.coordinator.start_range(cx.now, cx.peers, range, &mut self.effects);
    }

    /// Asks each shard of a replica for its part of a range.
    pub(super) fn ask_for_range(&mut self, cx: &mut Context, replica: &mut LocalReplica, read: RangeRead) {
        let RangeRead { to, handle, ask, deadline } = read;
        if to == cx.config.node {
            if cx.config.shards > 1 {
                cx.out
                    .cross_shard
                    .push((Recipient::Others, CrossShardMessage::ReadRange(handle, ask.clone())));
            }
            return replica.reader().read_range(cx, RangeAsker::Shard(cx.config.shard, handle), ask);
        }
        let sent = PendingRead { deadline, kind: ReadKind::Page(handle) };
        // Each shard owns the partition that has its number.
        for partition in (0..cx.peers.links().shards_of(to)).map(PartitionId) {
            let message = |id, _| PeerMessage::ReadRange { id, ask: ask.clone() };
            self.ask_replica(cx, RemoteRead::new(to, partition, sent), message);
        }
    }
}
