//! Carries out the effects of a tick in batches.

use std::sync::atomic::Ordering;

use quorate_coordinator::Origin;
use quorate_node::{ActiveTopology, CrossShardMessage, Event, Recipient, Refused, SlowAnswer};
use quorate_types::{Limit, Refusal};
use quorate_wire::{Failure, Response, ResponseBody};
use tracing::{Span, error, warn};

use crate::connection_id::ConnectionId;
use crate::disk::hints::Commands;
use crate::inbox::message::ShardMessage;
use crate::shard::admission::count_limits;
use crate::shard::connections::{ConnectionKind, drop_replies};
use crate::shard::event_loop::ShardLoop;
use crate::shard::trace_log;

/// The largest reply of a small run. As JSON it takes several times as much memory, which no allowance covers.
const HTTP_REPLY_BYTES_MAX: usize = 32 << 20;

impl ShardLoop {
    /// Carries out all effects but those for the log.
    pub(super) fn carry_out(&mut self) {
        // First: a client that sees a new topology may use it at once, through any shard.
        self.save_topology_and_send_to_shards();
        // Before the log is synced, so that the other shards know of a purge before it is applied.
        self.state.redis_clients.purges.raise(self.shard.sealed_through(self.now));
        self.store_driver.carry_out(&self.state, self.index, &self.shard, &mut self.effects);
        while let Some(run) = self.effects.executions.pop() {
            crate::shard::executor::submit(&self.state, self.index, run);
        }
        while let Some(order) = self.effects.snapshots.pop() {
            self.queue_snapshot(order);
        }
        for (link, message) in self.effects.sends.drain(..) {
            self.connections.send(link, &message);
        }
        // Before the responses, after which a client may publish through any shard.
        self.broadcasts.share_unacknowledged(self.index, self.shard.unacknowledged(self.now));
        self.send_responses();
        for span in self.effects.spans.drain(..) {
            trace_log::log(&span, &self.state);
        }
        while let Some(origin) = self.effects.unanswered.pop() {
            self.finish_duplicate(origin);
        }
        self.flush_cross_shard();
        // Before the replies are sent: libraries reconnect after a closed connection, but return errors to the application.
        self.report_peer_changes();
        // After the requests for other shards, so that no shard hears of a client's end before its last command.
        for ConnectionId(connection) in self.redis.take_left() {
            for inbox in &self.state.inboxes[..] {
                inbox.push(ShardMessage::Event(Box::new(Event::ConnectionClosed { connection })));
            }
        }
        self.broadcasts.advance(self.now.mono, self.shard.delays(), &mut self.redis, &mut self.connections);
        self.connections.flush();
        self.redis.flush();
        self.http_requests.flush();
        if !self.effects.hints.is_empty() {
            let commands = std::mem::take(&mut self.effects.hints);
            // Fails only if the node is ending.
            let _ = self.hints.send(Commands { shard: self.index, commands });
        }
        for node in self.effects.redial.drain(..) {
            self.links.redial_now(node);
        }
        for link in self.effects.close.drain(..) {
            self.connections.close(ConnectionId(link.0));
        }
    }

    /// Sends the responses, and among them the keyspace notifications, so that these keep their order with the messages of programs.
    fn send_responses(&mut self) {
        let mut notifications = std::mem::take(&mut self.effects.notifications).into_iter().peekable();
        let mut responses = std::mem::take(&mut self.effects.answers);
        let mut slow = std::mem::take(&mut self.effects.slow);
        let mut slow_requests = slow.drain(..).peekable();
        for (origin, response) in responses.drain(..) {
            if let Some(slow) = slow_requests.next_if(|slow| slow.origin == origin) {
                self.log_slow(&slow, &response.body);
            }
            let written = || if let ResponseBody::Executed(it) = &response.body { it.version } else { None };
            while let Some(events) = notifications.next_if(|events| events.precede(written())) {
                self.redis.notify(&events);
            }
            self.respond(origin, response);
        }
        notifications.for_each(|events| self.redis.notify(&events));
        drop(slow_requests);
        (self.effects.answers, self.effects.slow) = (responses, slow);
    }

    fn save_topology_and_send_to_shards(&mut self) {
        if let Some(state) = self.effects.topology.take() {
            // Fails only if the node is ending.
            let _ = self.topology.send(state);
        }
        for (recipient, message) in std::mem::take(&mut self.effects.cross_shard) {
            self.send_to_other_shards(recipient, message);
        }
        while let Some(why) = self.effects.changes_refused.pop() {
            warn!(%why, "can't apply replace_after or an edited [[keyspace]] entry");
        }
        for (peer, why) in self.effects.topologies_refused.drain(..) {
            self.state.info.lineages.note_refusal(&self.state.info.topology(), &why);
            self.state.has_refused_topology.store(true, Ordering::Relaxed);
            error!(peer = self.state.info.name_of(peer), %why, "refused the topology of a peer");
        }
    }

    /// Updates what this thread derives from the topology.
    pub(super) fn follow_topology(&mut self, active: &ActiveTopology) {
        self.links.set_topology(active);
        self.redis.follow_topology(active);
        self.meter.set_keyspaces(&active.topology.view().keyspaces);
    }

    fn log_slow(&mut self, slow: &SlowAnswer, body: &ResponseBody) {
        self.state.counters.slow_requests.increment();
        let is_http = ConnectionId(slow.origin.connection).is_http();
        let span = if is_http { self.http_requests.span(slow.origin.number) } else { Span::none() };
        let _entered = span.enter();
        self.slow_log.log(self.now.mono, slow, body, &self.state.info);
    }

    /// Needs no limit of its own: such messages are rare, or bounded by the limits on watches and on pages of hints, or by a timer.
    fn send_to_other_shards(&mut self, recipient: Recipient, message: CrossShardMessage) {
        if let CrossShardMessage::Topology(active) = &message {
            self.state.set_topology(active);
            self.state.follow_value_limits(&self.protocols);
            self.follow_topology(active);
        }
        let shards: Vec<usize> = recipient.among(self.state.inboxes.len(), self.index).collect();
        for (shard, message) in shards.iter().zip(std::iter::repeat_n(message, shards.len())) {
            let event = Event::CrossShard { shard: self.index, message: Box::new(message) };
            self.state.inboxes[*shard].push(ShardMessage::Event(Box::new(event)));
        }
    }

    /// Sends a response to its connection, which may belong to another shard.
    fn respond(&mut self, origin: Origin, response: Response) {
        match ConnectionId(origin.connection).shard() {
            shard if shard == self.index => self.respond_here(origin, response),
            shard => self.cross_shard.respond(shard, origin, response),
        }
    }

    /// Ends a started request of this shard's connections with its response.
    #[inline]
    pub(super) fn respond_here(&mut self, origin: Origin, response: Response) {
        self.start_queue.finish(&origin);
        self.send_to_client(origin, response);
    }

    fn send_to_client(&mut self, origin: Origin, mut response: Response) {
        match &response.body {
            ResponseBody::Executed(_) | ResponseBody::Changed(_) => {
                count_limits(&response.body, &self.state.counters);
            }
            ResponseBody::Failed(_, Failure::Refused(Refusal::QuotaReached { limit, .. })) => {
                self.state.counters.hits.add(*limit);
            }
            _ => {}
        }
        if !self.logged_requests.is_empty() {
            self.log_client(origin, &response.body);
        }
        self.meter.answered(self.now.mono, &origin, &response.body);
        let connection = ConnectionId(origin.connection);
        if connection.is_http() {
            if let ResponseBody::Executed(executed) = &mut response.body
                && executed.bytes() > HTTP_REPLY_BYTES_MAX
            {
                drop_replies(executed, HTTP_REPLY_BYTES_MAX);
            }
            self.http_requests.respond(response);
        } else if connection.is_redis() {
            self.redis.on_response(connection, response);
        } else {
            if let ResponseBody::Admin(reply) = &response.body
                && let Some(ConnectionKind::Client(_, client, _)) = self.connections.kind(connection)
                && let Some(body) = super::seeds::answer(&self.state, client, reply)
            {
                response.body = body;
            }
            self.connections.respond(connection, response);
        }
    }

    /// Responds with `body` to a request of this shard's connections that holds none of the budget.
    pub(super) fn respond_with(&mut self, origin: Origin, body: ResponseBody) {
        self.send_to_client(origin, Response { number: origin.number, body, receipt: None });
    }

    fn finish_duplicate(&mut self, origin: Origin) {
        match ConnectionId(origin.connection).shard() {
            shard if shard == self.index => self.finish_duplicate_here(origin),
            shard => self.cross_shard.unanswered(shard, origin),
        }
    }

    /// Ends a duplicate of this shard's connections without a response.
    pub(super) fn finish_duplicate_here(&mut self, origin: Origin) {
        self.start_queue.finish(&origin);
        self.meter.unanswered(&origin);
        self.logged_requests.remove(&(origin.connection, origin.number));
        let connection = ConnectionId(origin.connection);
        if connection.is_http() {
            self.http_requests.remove(origin.number);
        } else {
            self.connections.finish_request(connection);
        }
    }

    /// Refuses a request of this shard's connections because `limit` is reached.
    pub(super) fn refuse(&mut self, origin: Origin, limit: Limit) {
        self.state.counters.hits.add(limit);
        self.respond_with(origin, ResponseBody::refused(Refusal::overloaded(limit)));
    }

    /// Refuses a request that would wait too long for its turn.
    pub(super) fn refuse_to_start(&mut self, refused: &Refused) {
        self.state.counters.hits.add(Limit::StartedWork);
        self.respond_with(refused.origin, ResponseBody::refused(refused.refusal()));
    }

    pub(super) fn flush_cross_shard(&mut self) {
        if self.state.inboxes.len() == 1 {
            return;
        }
        let mut refused = std::mem::take(&mut self.refused);
        self.cross_shard.flush(&mut refused);
        for origin in refused.drain(..) {
            self.start_queue.finish(&origin);
            self.refuse(origin, Limit::ShardQueue);
        }
        self.refused = refused;
    }
}
