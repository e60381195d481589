//! Takes the messages of a tick and passes them to the state machine.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_coordinator::{Origin, Tag};
use quorate_node::{CrossShardMessage, Drain, Event, LinkId, LinkLoss, TracedRequest, Waiting};
use quorate_resp::DriverReply;
use quorate_types::{Limit, Now, Refusal, SessionId, Token, Trace};
use quorate_wire::{
    Admin, AdminReply, Change, PeerMessage, Request, RequestBody, Response, ResponseBody, Target, Traffic,
    WireError, decode,
};
use tracing::info;

use crate::connection_id::ConnectionId;
use crate::inbox::message::{CrossShardResponses, ShardMessage};
use crate::inbox::new_connection::NativeClient;
use crate::inbox::scatter_gather::{
    RepairRequest, RepairRequester, ScrapeRequest, ShardMetrics, StatusRequest,
};
use crate::release_memory::Pace;
use crate::report::{repair, status};
use crate::shard::admission::authorize;
use crate::shard::broadcasts::key_counts;
use crate::shard::connections::ConnectionKind;
use crate::shard::cross_shard::is_counted;
use crate::shard::event_loop::{Draining, ShardLoop, TICK_BYTES_MAX, TICK_MESSAGES_MAX};
use crate::shard::in_flight::InFlightLimit;
use crate::shard::native_commands;
use crate::state::NodeState;

/// How long connected clients may send one more request when the node drains. A little longer than for HTTP clients, so that
/// their last requests are answered too.
const DRAIN_GRACE: Duration = quorate_http::DRAIN_GRACE.saturating_add(Duration::from_millis(100));

/// What a tick has taken so far.
#[derive(Clone, Copy, Debug, Default)]
struct Taken {
    messages: usize,
    bytes: usize,
}

impl Taken {
    fn is_enough(self) -> bool {
        self.messages >= TICK_MESSAGES_MAX || self.bytes >= TICK_BYTES_MAX
    }
}

impl ShardLoop {
    /// Handles messages up to the limits of a tick. Returns whether more are left.
    pub(super) fn take_messages(&mut self, now: Now) -> bool {
        self.state.inboxes[self.index].take(&mut self.messages);
        self.is_room_short = self.state.reply_room.is_short();
        let mut taken = Taken { messages: self.take_redis_requests(now), bytes: 0 };
        while !taken.is_enough() {
            let Some(message) = self.messages.pop_front() else { break };
            self.on_message(now, message, &mut taken);
        }
        if taken.bytes > 0 {
            self.state.inboxes[self.index].frames_handled(taken.bytes);
        }
        if !self.start_queue.is_empty() {
            self.start_waiting(now);
        }
        !self.messages.is_empty()
    }

    /// Starts waiting requests as far as the budget allows. It does so in every tick, so that peers can't starve the clients.
    fn start_waiting(&mut self, now: Now) {
        for refused in self.start_queue.take_overdue(now.mono) {
            self.refuse_to_start(&refused);
        }
        for _ in 0..TICK_MESSAGES_MAX {
            let is_open = |id| !ConnectionId(id).is_redis() || self.redis.is_open(ConnectionId(id));
            let Some(Waiting { origin, request, trace, .. }) = self.start_queue.start_next(now.mono, is_open)
            else {
                break;
            };
            self.start(now, origin, request, trace.map(|trace| *trace));
        }
        self.start_queue.end_tick();
        self.redis.set_share(self.start_queue.share());
    }

    fn on_message(&mut self, now: Now, message: ShardMessage, taken: &mut Taken) {
        match message {
            ShardMessage::Frames { connection, frames, bytes } => {
                taken.bytes += bytes;
                taken.messages += self.on_frames(now, connection, frames);
            }
            ShardMessage::RedisBytes { connection, bytes } => {
                taken.bytes += bytes.len();
                self.redis.on_bytes(connection, bytes);
                taken.messages += self.take_redis_requests(now);
            }
            ShardMessage::HttpRequest(request, trace, reply) => {
                let origin = self.http_requests.add(self.index, reply);
                taken.messages += self.on_request(now, origin, *request, trace);
            }
            ShardMessage::RedisReadClosed(connection) => {
                self.redis.on_read_closed(connection);
                taken.messages += self.take_redis_requests(now);
            }
            ShardMessage::RedisConnected(client) => self.redis.on_connected(*client),
            ShardMessage::RedisWritable(connection) => self.redis.on_writable(connection),
            ShardMessage::RedisMessages(connection) => self.redis.deliver(connection),
            ShardMessage::RedisTurn(connection, turn) => self.redis.on_turn(connection, turn),
            ShardMessage::RedisTimeouts => self.redis.check_timeouts(),
            ShardMessage::RedisLoginFailed(connection, number) => {
                self.redis.on_driver_reply((connection, number), &DriverReply::LoginFailed);
            }
            ShardMessage::PolicyChanged => self.follow_policy(now),
            ShardMessage::LimitsChanged => self.follow_limits(now),
            ShardMessage::RedisOutage => self.redis.close_unserved(),
            ShardMessage::Named(node) => self.shard.prefer_runner(node),
            ShardMessage::ReportReadiness(report) => self.report_readiness(report),
            ShardMessage::RedisKill(connection) => self.redis.kill(connection),
            ShardMessage::RedisTooLarge(connection, bytes) => self.redis.close_for_memory(connection, bytes),
            ShardMessage::Closed { connection, .. } if connection.is_redis() => self.redis.close(connection),
            ShardMessage::Connected(connection) => self.on_connected(now, *connection),
            ShardMessage::Closed { connection, why } => self.on_closed(now, connection, why),
            ShardMessage::CloseLinks => self.close_links(now),
            ShardMessage::DialFailed { peer, why } => self.event(now, Event::DialFailed { peer, why }),
            ShardMessage::CrossShardRequests(requests) => {
                taken.messages += requests.len();
                self.on_cross_shard_requests(now, requests);
            }
            ShardMessage::CrossShardResponses(finished) => {
                taken.messages += finished.responses.len();
                self.on_cross_shard_responses(finished);
            }
            ShardMessage::Response(origin, response) => self.respond_here(origin, *response),
            ShardMessage::Event(event) => self.on_event_of_thread(now, *event),
            ShardMessage::TakeChanges(request) => {
                self.store_driver.send_changes(&self.state, &mut self.shard, &self.log, *request);
            }
            ShardMessage::LostValues(request, reply) => drop(reply.send(self.on_lost_values(*request))),
            ShardMessage::HotKeys(reply) => self.on_hot_keys(now, reply),
            ShardMessage::PauseTransactions(pause, reply) => {
                _ = reply.send(self.shard.pause_transactions(now, pause));
            }
            ShardMessage::SearchLargestKeys => self.search_largest_keys(now),
            ShardMessage::Status(request) => self.on_status(now, &request),
            ShardMessage::CountKeys(request) => key_counts::add_shard(&self.state, &self.shard, now, request),
            ShardMessage::KeysCounted(request, reply) => {
                self.broadcasts.on_counted(&request.requester, reply, &mut self.connections);
            }
            ShardMessage::Repair(request) => self.on_repair(now, &request),
            ShardMessage::Scrape(request) => self.on_scrape(now, &request),
            ShardMessage::Drain(drain) if self.draining == Draining::No => self.begin_drain(drain),
            ShardMessage::Drain(drain) => self.drain(now, drain),
            ShardMessage::DrainTimeout(drain) => self.on_drain_timeout(now, drain, taken),
            ShardMessage::Heartbeat => self.on_heartbeat(now),
            ShardMessage::ReleaseMemory(pace) => self.release_memory(pace),
        }
    }

    fn on_drain_timeout(&mut self, now: Now, drain: Drain, taken: &mut Taken) {
        if self.draining == Draining::LastRequests(drain) {
            self.redis.close_silent();
            taken.messages += self.take_redis_requests(now);
            self.drain(now, drain);
        }
    }

    fn on_cross_shard_requests(&mut self, now: Now, requests: Vec<(Origin, Request)>) {
        self.state.inboxes[self.index].batch_handled();
        for (origin, request) in requests {
            self.shard.on_request(now, origin, request, &mut self.effects);
        }
    }

    fn on_heartbeat(&mut self, now: Now) {
        self.key_sample.on_second(now.mono);
        self.redis.sweep_read_cache();
        self.shard.sweep_kept_values(self.state.storage.budget.read_cache_bytes_max());
        self.connections.close_stalled();
        if self.state.reply_room.is_blocked() {
            self.redis.close_stalled();
        }
        if self.index == 0 {
            self.state.size_reply_room();
            self.share_health(now);
        }
    }

    /// Leaves time for requests that are on their way: clients would get an error for them.
    fn begin_drain(&mut self, drain: Drain) {
        self.draining = Draining::LastRequests(drain);
        self.redis.begin_drain();
        self.shard.answer_watches(self.now, &mut self.effects);
        let inbox = Arc::clone(&self.state.inboxes[self.index]);
        tokio::spawn(async move {
            tokio::time::sleep(DRAIN_GRACE).await;
            inbox.push(ShardMessage::DrainTimeout(drain));
        });
    }

    fn drain(&mut self, now: Now, drain: Drain) {
        self.draining = Draining::Started(drain);
        self.event(now, Event::Drain(drain));
    }

    /// Shrinks the shard's own buffers before the allocator returns free memory to the system.
    fn release_memory(&mut self, pace: Pace) {
        if pace == Pace::Quiet {
            self.state.inboxes[self.index].shrink(TICK_MESSAGES_MAX);
            self.messages.shrink_to(TICK_MESSAGES_MAX);
            self.redis.shrink(TICK_MESSAGES_MAX);
            self.connections.shrink();
            self.http_requests.shrink();
        }
        if let Some(release) = self.state.release_memory {
            release(pace);
        }
    }

    /// Passes on an event that another thread has sent. This thread follows a new topology too.
    fn on_event_of_thread(&mut self, now: Now, event: Event) {
        if let Event::CrossShard { message, .. } = &event
            && let CrossShardMessage::Topology(active) = &**message
        {
            self.follow_topology(active);
        }
        self.event(now, event);
    }

    fn on_cross_shard_responses(&mut self, finished: CrossShardResponses) {
        let CrossShardResponses { from, responses, unanswered } = finished;
        let origins = responses.iter().map(|(origin, _)| origin).chain(&unanswered);
        self.cross_shard.completed(from, origins.filter(|origin| is_counted(origin)).count());
        for (origin, response) in responses {
            self.respond_here(origin, response);
        }
        for origin in unanswered {
            self.finish_duplicate_here(origin);
        }
    }

    pub(super) fn event(&mut self, now: Now, event: Event) {
        self.shard.on_event(now, event, &mut self.effects);
    }

    /// Handles the messages in `frames` and returns their number. Closes the connection at the first invalid one.
    fn on_frames(&mut self, now: Now, connection: ConnectionId, frames: Vec<Bytes>) -> usize {
        let taken = match self.connections.kind(connection) {
            None => Ok(0),
            Some(ConnectionKind::Client(in_flight, client, tracked)) => {
                tracked.counters.add(Traffic::BytesIn, frames.iter().map(Bytes::len).sum());
                let (in_flight, client) = (Arc::clone(in_flight), client.clone());
                self.on_requests(now, connection, &in_flight, &client, frames)
            }
            Some(ConnectionKind::Link(..)) => self.on_peer_messages(now, connection, frames),
        };
        taken.unwrap_or_else(|garbled| {
            self.state.counters.connections_garbled.increment();
            info!(connection = connection.0, %garbled, "closed: invalid message");
            self.on_closed(now, connection, LinkLoss::InvalidMessage);
            0
        })
    }

    fn on_peer_messages(
        &mut self,
        now: Now,
        link: ConnectionId,
        frames: Vec<Bytes>,
    ) -> Result<usize, WireError> {
        let mut taken = 0;
        for message in frames.into_iter().flat_map(decode) {
            let message = PeerMessage::try_from(message?)?;
            taken += 1;
            match message {
                PeerMessage::Broadcast { id, request } => {
                    self.broadcasts.on_request(link, id, &request, &mut self.connections);
                }
                PeerMessage::BroadcastReply { id, reply } => self.broadcasts.on_reply(link, id, *reply),
                PeerMessage::Readiness(report) => self.on_peer_readiness(now, link, *report),
                PeerMessage::Settings(settings) => self.on_peer_settings(link, *settings),
                PeerMessage::Reasons(names) => self.on_peer_reasons(now, link, &names),
                PeerMessage::ValueSizes { bytes_max, large_bytes } => {
                    self.on_value_sizes(link, bytes_max, large_bytes);
                }
                message => self.event(now, Event::Peer { link: LinkId(link.0), message }),
            }
        }
        Ok(taken)
    }

    fn on_requests(
        &mut self,
        now: Now,
        connection: ConnectionId,
        in_flight: &InFlightLimit,
        client: &NativeClient,
        frames: Vec<Bytes>,
    ) -> Result<usize, WireError> {
        let mut taken = 0;
        for message in frames.into_iter().flat_map(decode) {
            let mut request = Request::try_from(message?)?;
            in_flight.add();
            let session = SessionId(connection.0);
            let origin =
                Origin { connection: connection.0, session, number: request.number, tag: Tag::default() };
            let admitted = match &mut request.body {
                RequestBody::Program { keyspace, key, program } => {
                    native_commands::admit(&self.state, client, *keyspace, program).map(|only| *key = only)
                }
                body => authorize(&self.state, client, body),
            };
            if let (Ok(()), RequestBody::Admin(admin)) = (&admitted, &mut request.body)
                && let Admin::Change { change: Change::User(change), .. } = &mut **admin
                && let Err(why) = self.state.prepare_user_change(&client.user, change)
            {
                taken += 1;
                let origin = Origin { tag: self.meter.tag(now.mono, &request.body), ..origin };
                self.respond_with(origin, ResponseBody::Admin(Box::new(AdminReply::Refused(why))));
                continue;
            }
            match admitted {
                Ok(()) => taken += self.on_request(now, origin, request, None),
                Err(denied) => {
                    taken += 1;
                    let origin = Origin { tag: self.meter.tag(now.mono, &request.body), ..origin };
                    self.respond_with(origin, ResponseBody::refused(denied));
                }
            }
        }
        Ok(taken)
    }

    /// Handles the requests that Redis commands have caused, and returns how many do not wait.
    fn take_redis_requests(&mut self, now: Now) -> usize {
        let mut requests = self.redis.take_requests();
        let mut taken = 0;
        for (origin, request) in requests.drain(..) {
            taken += self.on_request(now, origin, request, None);
        }
        self.redis.reuse(requests);
        self.redis.set_serial_share(self.start_queue.serial_share());
        taken
    }

    /// Starts a request, or lets it wait. Returns what it counts for the limit of a tick.
    fn on_request(
        &mut self,
        now: Now,
        mut origin: Origin,
        mut request: Request,
        trace: Option<Trace>,
    ) -> usize {
        origin.tag = self.meter.tag(now.mono, &request.body);
        self.key_sample.on_request(now.mono, &request.body);
        self.admission.admit(now.mono, &mut request, &self.state.counters);
        if self.may_be_logged(&request.body) {
            self.note_client(origin, &request.body);
        }
        if self.is_retried_elsewhere(origin, &request.body) {
            self.respond_with(origin, ResponseBody::refused(Refusal::ShuttingDown));
        } else if self.start_queue.try_start(&origin, &request) {
            self.start(now, origin, request, trace);
        } else {
            let is_refusable = !ConnectionId(origin.connection).is_redis();
            self.wait_for_turn(now, Waiting { origin, request, trace: trace.map(Box::new), is_refusable });
            return self.start_queue.cost_of_waiting();
        }
        1
    }

    #[inline(never)]
    fn wait_for_turn(&mut self, now: Now, waiting: Waiting) {
        match self.start_queue.push(now.mono, waiting) {
            Ok(()) => self.state.counters.requests_delayed.increment(),
            Err(refused) => self.refuse_to_start(&refused),
        }
        self.redis.set_share(self.start_queue.share());
    }

    /// Only HTTP requests have a trace. They go to the shard of their key at once and never cross.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "a call copies the request once more")]
    fn start(&mut self, now: Now, origin: Origin, request: Request, trace: Option<Trace>) {
        if self.is_room_short || self.start_queue.exceeds_value_room() {
            self.redis.keep_repeatable(&origin, &request);
        }
        match owner(&request.body, &self.state, self.index) {
            Some(shard) if shard == self.index => match trace {
                None => self.shard.on_request(now, origin, request, &mut self.effects),
                Some(trace) => {
                    self.event(now, Event::TracedRequest(Box::new(TracedRequest { origin, request, trace })));
                }
            },
            Some(shard) => {
                if let Err(refused) = self.cross_shard.request(shard, origin, request) {
                    self.start_queue.finish(&refused);
                    self.refuse(refused, Limit::ShardQueue);
                }
            }
            None => match request.body {
                RequestBody::Ring => {
                    let ring = self.state.datacenters().local_ring();
                    self.respond_with(origin, ResponseBody::Ring(Box::new(ring)));
                }
                RequestBody::Datacenters => {
                    self.respond_with(origin, ResponseBody::Datacenters(Box::new(self.state.datacenters())));
                }
                RequestBody::Users => {
                    self.respond_with(origin, ResponseBody::Users(self.state.listed_users()));
                }
                RequestBody::Repair { start } => {
                    self.state.request_repair_view(RepairRequester { origin, start });
                }
                RequestBody::Status => {
                    if self.state.request_status(origin).is_err() {
                        self.refuse(origin, Limit::StatusRequests);
                    }
                }
                _ => unreachable!("the driver answers each request whose target is the node"),
            },
        }
    }

    /// Whether this node is shutting down, and the client will try another one: the native library and all watchers do.
    fn is_retried_elsewhere(&self, origin: Origin, body: &RequestBody) -> bool {
        let connection = ConnectionId(origin.connection);
        matches!(self.draining, Draining::LastRequests(_))
            && body.target() != Target::Node
            && (matches!(body, RequestBody::Watch(_)) || !connection.is_http() && !connection.is_redis())
    }

    /// Adds this shard's part. The last shard responds to all requesters.
    fn on_status(&mut self, now: Now, request: &StatusRequest) {
        self.redis.share_command_stats();
        let Some(parts) = request.add((self.shard.status(now), self.meter.counts().of_keys())) else {
            return;
        };
        let status = status::with_requests(&self.state, parts);
        for &origin in &request.requester {
            self.send_response(origin, ResponseBody::Status(Box::new(status.clone())));
        }
        self.state.status_done();
    }

    fn on_repair(&mut self, now: Now, request: &RepairRequest) {
        let RepairRequester { origin, start } = request.requester;
        if start {
            self.shard.start_repair_now();
        }
        if let Some(parts) = request.add(self.shard.repair_view(now)) {
            self.send_response(origin, ResponseBody::Repair(Box::new(repair::merged(parts))));
        }
    }

    /// Responds through the shard that owns the connection.
    fn send_response(&self, origin: Origin, body: ResponseBody) {
        let response = Response { number: origin.number, body, receipt: None };
        let shard = ConnectionId(origin.connection).shard();
        self.state.inboxes[shard].push(ShardMessage::Response(origin, Box::new(response)));
    }

    fn on_scrape(&mut self, now: Now, request: &ScrapeRequest) {
        let metrics = ShardMetrics {
            status: self.shard.status(now),
            repair: self.shard.repair_view(now),
            requests: self.meter.counts().clone(),
            traffic: self.meter.traffic(),
            connections: self.connections.clients(),
            links: self.connections.links(),
            gossip: self.shard.gossip_table(now.mono),
        };
        if let Some(parts) = request.add(metrics) {
            request.requester.send(parts);
        }
    }
}

/// The shard that handles a request from a thread that is not a shard.
pub(crate) fn shard_for(body: &RequestBody, state: &NodeState) -> usize {
    owner(body, state, 0).unwrap_or(0)
}

/// The shard that answers a request that has arrived at `receiver`; `None` if the driver answers for the whole node.
#[inline]
fn owner(body: &RequestBody, state: &NodeState, receiver: usize) -> Option<usize> {
    let partition = match body.target() {
        Target::Key(..) if state.inboxes.len() == 1 => return Some(0),
        // The cluster's id is the seed of the token hash in every topology, so requests need no snapshot.
        Target::Key(_, key) => Token::of(key, state.identity.cluster.0).partition(),
        Target::Partition(_, partition) => partition,
        // Any shard can coordinate a transaction.
        Target::Keyspace(_) if matches!(body, RequestBody::Program { program, .. } if program.any_keys.is_some()) =>
        {
            return Some(receiver);
        }
        Target::Keyspace(_) | Target::Topology => return Some(0),
        Target::Node => return None,
    };
    Some(partition.shard(state.inboxes.len()))
}
