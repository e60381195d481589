//! Lets the large replies of Redis clients wait for the [`ReplyRoom`].
//!
//! A read can be sent again without a change of order, because a client's later commands on its key wait for its response. In a
//! serial keyspace they don't. There a read is repeated only if it is the client's only request, and no other starts meanwhile.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_coordinator::Origin;
use quorate_http::{ReplyRoom, Turn};
use quorate_node::Labels;
use quorate_wire::{Request, RequestBody, Response};

use super::RedisConnections;
use crate::connection_id::ConnectionId;
use crate::inbox::message::ShardMessage;
use crate::shard::connections::read_bytes;

/// The reads of one client that have started while the room was short.
#[derive(Default)]
pub(crate) struct RepeatableReads {
    /// Those in progress by their numbers, each with whether it must be the only one.
    started: BTreeMap<u64, (Request, bool)>,
    /// Those whose responses were dropped.
    dropped: Vec<Request>,
    turn: Option<Turn>,
}

impl RedisConnections {
    /// Keeps a copy of a request that starts now, if it can be repeated.
    #[inline(never)]
    pub(crate) fn keep_repeatable(&mut self, origin: &Origin, request: &Request) {
        let is_program = matches!(request.body, RequestBody::Program { .. });
        let must_be_only = is_program && Labels::of(origin.tag).is_serial();
        // The audit log takes its report of a script's keys from the first response, and `XREAD BLOCK` would skip entries.
        if ReplyRoom::may_repeat(&request.body)
            && let Some(client) = self.open.get_mut(&origin.connection)
            && (!must_be_only || client.pipeline.unanswered() == 1)
            && (!is_program || self.key_reports.is_empty() && !client.machine.is_blocked())
            && let reads @ RepeatableReads { turn: None, .. } =
                &mut **client.repeatable.get_or_insert_default()
        {
            reads.started.insert(request.number, (request.clone(), must_be_only));
        }
    }

    /// Passes `response` to a client that has repeatable reads, or drops it for lack of room.
    #[inline(never)]
    pub(super) fn on_repeatable_response(&mut self, id: ConnectionId, response: Response) {
        let Some(client) = self.open.get_mut(&id.0) else { return };
        let Some(mut reads) = client.repeatable.take() else { return };
        let (room, output_bytes) = (&self.state.reply_room, client.machine.output().len());
        if let Some((request, must_be_only)) = reads.started.remove(&response.number)
            && (!must_be_only || client.pipeline.unanswered() == 1)
            && reads.turn.is_none()
            && read_bytes(&response.body).is_some_and(|it| !room.admits(it + client.machine.building_bytes()))
        {
            if reads.dropped.is_empty() {
                let (room, inbox) = (Arc::clone(room), Arc::clone(&self.state.inboxes[self.shard]));
                tokio::spawn(async move { inbox.push(ShardMessage::RedisTurn(id, room.turn().await)) });
            }
            self.state.counters.requests_delayed.increment();
            reads.dropped.push(request);
            client.machine.set_share(Some(1), None);
            return client.repeatable = Some(reads);
        }
        self.on_response(id, response);
        self.report_memory(id);
        let Some(client) = self.open.get_mut(&id.0) else { return };
        if client.machine.output().len() > output_bytes || client.pipeline.unanswered() == 0 {
            reads.turn = None;
        }
        let is_needed = reads.turn.is_some() || !reads.started.is_empty() || !reads.dropped.is_empty();
        client.repeatable = is_needed.then_some(reads);
    }

    /// Sends the reads of a client again.
    pub(crate) fn on_turn(&mut self, id: ConnectionId, turn: Turn) {
        if let Some(reads) = self.open.get_mut(&id.0).and_then(|client| client.repeatable.as_mut()) {
            reads.turn = Some(turn);
            self.requests.extend(reads.dropped.drain(..).map(|request| super::with_origin(id, request)));
        }
    }

    /// Closes the clients that hold room and don't read.
    pub(crate) fn close_stalled(&mut self) {
        for id in self.ids() {
            let client = &self.open[&id.0];
            let is_stalled = self.now.mono.since(client.last_progress) >= ReplyRoom::STALLED_AFTER;
            if is_stalled && client.blocked.is_some() && client.unsent.amount() > 0 {
                self.close_for_memory(id, client.reported.bytes);
            }
        }
    }
}
