//! Starts the read of a page, with those further partitions of a scan that are in the same shard on every node.

use quorate_coordinator::{ClientPage, PageAsk, PageHandle};
use quorate_types::{NodeId, Refusal, Trace};
use quorate_wire::PeerMessage;

use super::Requests;
use crate::checks::wrong_shard;
use crate::context::Context;
use crate::peers::RemoteRead;
use crate::peers::protocol::Feature;
use crate::timers::time_left_ms;
use crate::waiter::{PendingRead, ReadKind};

impl Requests {
    pub(super) fn begin_page(&mut self, cx: &Context, mut page: ClientPage) -> Result<(), Refusal> {
        if !cx.topology.owns(page.partition) {
            return Err(wrong_shard());
        }
        if let Some((scope, keyspace)) =
            page.scope.as_mut().zip(cx.topology.current().keyspace(page.keyspace))
        {
            scope.further.retain(|other| cx.topology.owns(*other));
            for replica in keyspace.replica_sets(page.partition).replicas() {
                let link_of = |partition| cx.peers.links().link_with(Feature::Order, replica, partition);
                let first = link_of(page.partition);
                scope.further.retain(|other| link_of(*other) == first);
            }
        }
        self.coordinator.start_page(cx.now, cx.peers, page, &mut self.effects);
        Ok(())
    }

    /// Asks another node for its page.
    pub(super) fn ask_for_page(
        &mut self,
        cx: &mut Context,
        to: NodeId,
        handle: PageHandle,
        ask: PageAsk,
        trace: Option<Trace>,
    ) {
        let PageAsk { keyspace, partition, start, scope, limit, bytes_max, if_behind, deadline } = ask;
        let sent = PendingRead { deadline, kind: ReadKind::Page(handle) };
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
}
