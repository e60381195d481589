//! The Redis clients of one shard, and the replies that a tick sends to them.
//!
//! Invariants:
//! - all replies of one tick to one client are one write. If the socket does not take them all, the machine keeps the rest and
//!   executes no further command until the socket is writable;
//! - a client is closed if it neither sends nor reads anything for `resp.write_timeout`, or does not complete a command within
//!   `resp.command_timeout`. Timeouts are checked only while some client has one;
//! - requests go to the shard of their key as those of all other clients do.

use std::collections::HashMap;
use std::hash::BuildHasherDefault;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_coordinator::{Origin, Tag};
use quorate_http::Quota;
use quorate_node::{ActiveTopology, NumberHasher, SERIAL_SHARE};
use quorate_resp::{Connection, DriverReply, DriverRequest, Effects, SubscriptionChange};
use quorate_transport::Socket;
use quorate_types::{Limit, Mono, Now, SessionId};
use quorate_wire::{Broadcast, Request, Response, Traffic};
use tracing::{debug, info, warn};

use super::client::{Blocked, Closing, RedisClient};
use super::counts;
use super::pipelines::{HeldClients, Pipeline};
use super::reader::{ReadControl, Reader};
use super::settings::CurrentSettings;
use crate::connection_id::ConnectionId;
use crate::inbox::message::ShardMessage;
use crate::inbox::new_connection::NewRedisClient;
use crate::metrics::request_labels::Outcome;
use crate::state::NodeState;
use crate::state::client_memory::Holding;
use crate::state::client_traffic::TrackedClient;
use crate::state::log_limiter::LogLimiter;
use crate::state::partial_commands::PartialCommand;
use key_reports::KeyReports;
use timeouts::TimeoutCheck;

/// From so many requests that the shard has not taken yet, the clients of serial keyspaces are slowed down.
const UNCOUNTED_REQUESTS_MAX: usize = 2_048;

mod access;
mod databases;
mod drain;
mod key_reports;
mod memory;
mod outage;
pub(super) mod room;
mod subscribers;
mod timeouts;

/// How long the last replies may take to be sent, and how long a closing client must be silent.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(1);

/// A connection, and the number of its request to the driver.
pub(crate) type Requester = (ConnectionId, u64);

/// A request to all nodes.
pub(crate) struct NewBroadcast {
    pub(crate) request: Broadcast,
    /// The client that waits for the answers.
    pub(crate) requester: Option<Requester>,
    /// Whether it is refused if a link has no room. The message of a committed program waits instead.
    pub(crate) may_be_refused: bool,
    /// See [`Connection::last_write`].
    pub(crate) last_write: Option<Mono>,
}

/// The Redis connections that a shard owns, with their unsent replies.
pub(crate) struct RedisConnections {
    state: Arc<NodeState>,
    shard: usize,
    now: Now,
    open: HashMap<u64, RedisClient, BuildHasherDefault<NumberHasher>>,
    /// Clients with replies to send.
    dirty: Vec<ConnectionId>,
    held: HeldClients,
    settings: CurrentSettings,
    effects: Effects,
    key_reports: KeyReports,
    /// For each command, the lines about databases that it has left out.
    left_out: HashMap<&'static str, LogLimiter>,
    requests: Vec<(Origin, Request)>,
    broadcasts: Vec<NewBroadcast>,
    /// The changes of subscriptions that wait for those broadcasts, which may have earlier messages of the same clients.
    postponed: Vec<(Requester, SubscriptionChange)>,
    /// Clients that have left while a command of theirs may be blocked.
    left: Vec<ConnectionId>,
    timeout_check: TimeoutCheck,
    /// For clients that wait for replicas (`WAIT`), or get invalidations again.
    tick_check: TimeoutCheck,
    /// Whether each client is closed after its next replies.
    is_draining: bool,
    /// While the shard is overloaded: how many commands each client may have in progress.
    share: Option<usize>,
    /// The same for the clients of serial keyspaces, while those are busy.
    serial_share: Option<usize>,
}

#[inline]
fn with_origin(id: ConnectionId, request: Request) -> (Origin, Request) {
    (
        Origin { connection: id.0, session: SessionId::NONE, number: request.number, tag: Tag::default() },
        request,
    )
}

impl RedisConnections {
    pub(crate) fn new(
        state: Arc<NodeState>,
        shard: usize,
        active: &ActiveTopology,
        limits: quorate_resp::Limits,
    ) -> RedisConnections {
        RedisConnections {
            state,
            shard,
            now: Now::default(),
            open: HashMap::default(),
            dirty: Vec::new(),
            held: HeldClients::default(),
            settings: CurrentSettings::new(active, limits),
            effects: Effects::default(),
            key_reports: KeyReports::default(),
            left_out: HashMap::new(),
            requests: Vec::new(),
            broadcasts: Vec::new(),
            postponed: Vec::new(),
            left: Vec::new(),
            timeout_check: TimeoutCheck::default(),
            tick_check: TimeoutCheck::default(),
            is_draining: false,
            share: None,
            serial_share: None,
        }
    }

    /// Sets the time of this tick.
    pub(crate) fn set_time(&mut self, now: Now) {
        self.now = now;
    }

    /// Limits the commands that each client may have in progress, from its next input or response on.
    pub(crate) fn set_share(&mut self, share: Option<usize>) {
        self.share = share;
    }

    /// Limits the clients of serial keyspaces in the same way.
    pub(crate) fn set_serial_share(&mut self, share: Option<usize>) {
        self.serial_share = share;
    }

    pub(crate) fn is_open(&self, id: ConnectionId) -> bool {
        self.open.contains_key(&id.0)
    }

    /// Gives all clients the current members and keyspace.
    pub(crate) fn follow_topology(&mut self, active: &ActiveTopology) {
        self.settings = CurrentSettings::new(active, self.settings.limits);
        for client in self.open.values_mut() {
            let name = client.machine.keyspace();
            let (current, policy) =
                (self.settings.of(&client.listener, name, &self.state), self.settings.policy(name));
            client.machine.set_settings(current);
            client.machine.set_policy(policy);
        }
    }

    /// Adds the calls of commands since the last time to those of the node, which `INFO` shows.
    pub(crate) fn share_command_stats(&mut self) {
        self.state.redis_clients.command_totals.take_from(&mut self.effects.commands);
    }

    /// Drops the indexes of collections that are no longer read.
    pub(crate) fn sweep_read_cache(&mut self) {
        self.effects.read_cache.sweep(self.state.storage.budget.read_cache_bytes_max());
    }

    /// Whether something is left for the next tick.
    pub(crate) fn has_work(&self) -> bool {
        !self.requests.is_empty()
            || !self.dirty.is_empty()
            || !self.broadcasts.is_empty()
            || !self.left.is_empty()
    }

    /// When held replies must be sent.
    pub(crate) fn next_timer(&self) -> Option<Mono> {
        self.held.next_timer()
    }

    /// The broadcasts of commands since the last call, in order, and the changes of subscriptions that must follow them.
    pub(crate) fn take_broadcasts(&mut self) -> (Vec<NewBroadcast>, Vec<(Requester, SubscriptionChange)>) {
        (std::mem::take(&mut self.broadcasts), std::mem::take(&mut self.postponed))
    }

    /// The requests of commands since the last call. Return the buffer with [`RedisConnections::reuse`].
    pub(crate) fn take_requests(&mut self) -> Vec<(Origin, Request)> {
        std::mem::take(&mut self.requests)
    }

    /// The clients that have left while blocked, once all their requests have been taken.
    pub(crate) fn take_left(&mut self) -> Vec<ConnectionId> {
        if self.requests.is_empty() { std::mem::take(&mut self.left) } else { Vec::new() }
    }

    pub(crate) fn reuse(&mut self, mut requests: Vec<(Origin, Request)>) {
        requests.clear();
        if self.requests.is_empty() {
            self.requests = requests;
        }
    }

    /// Releases memory that is not needed any more, but for `kept` requests.
    pub(crate) fn shrink(&mut self, kept: usize) {
        // Keep room for as many new clients as are connected.
        self.open.shrink_to(self.open.len() * 2);
        self.dirty.shrink_to(kept);
        self.requests.shrink_to(kept);
    }

    /// Adds a client. Must be called on the shard's runtime.
    pub(crate) fn on_connected(&mut self, client: NewRedisClient) {
        let NewRedisClient { id, peer, socket, caller, settings, permit } = client;
        let policy = self.state.security.policy();
        let socket = match socket.attach() {
            // It may have been reloaded since the handshake.
            Ok(_) if policy.admits(&caller).is_err() => return,
            Ok(socket) if self.refuses_unserved(&settings) => {
                return drop(tokio::spawn(async move { socket.linger().await }));
            }
            Ok(socket) => Arc::new(socket),
            Err(failure) => return debug!(%failure, "connection closed before its shard had it"),
        };
        let current = self.settings.of(&settings, &settings.about.keyspace, &self.state);
        let mut machine = Connection::with_users(current, Arc::clone(&policy.users), peer, self.now);
        machine.set_policy(self.settings.policy(&settings.about.keyspace));
        let clients = &self.state.redis_clients;
        machine.set_scripts(Arc::clone(&clients.scripts));
        machine.set_clock(crate::state::clock::wall_us);
        machine.set_purges(Arc::clone(&clients.purges));
        machine.set_statistics(Arc::clone(&clients.command_totals), Arc::clone(&clients.slow_commands));
        let (facts, counters) = (machine.client_info(), machine.counters());
        let tracked = TrackedClient::new(&self.state, &caller, &facts.user, Arc::clone(counters));
        clients.set(id, facts, counters);
        let read_control = Arc::new(ReadControl::default());
        let inbox = Arc::clone(&self.state.inboxes[self.shard]);
        let reader = Reader {
            id,
            inbox,
            control: Arc::clone(&read_control),
            buffered: Arc::clone(&clients.partial_commands),
            enough_bytes: machine.limits().commands_bytes_max / 2,
        };
        let client = RedisClient {
            machine,
            tracked,
            listener: settings,
            reader: tokio::spawn(reader.run(Arc::clone(&socket))).abort_handle(),
            socket,
            read_control,
            blocked: None,
            is_dirty: false,
            pipeline: Pipeline::default(),
            partial_command: PartialCommand::new(&clients.partial_commands),
            reported: Holding::default(),
            building: Quota::force(Arc::clone(&self.state.reply_room.building), 0),
            unsent: Quota::force(Arc::clone(&self.state.reply_room.unsent), 0),
            repeatable: None,
            last_progress: self.now.mono,
            is_read_stopped: false,
            has_messages: false,
            changing: None,
            closing: None,
            _permit: (permit, self.state.security.clients.add(caller.tls.as_ref())),
            caller: Arc::new(caller),
        };
        self.open.insert(id.0, client);
    }

    pub(crate) fn on_bytes(&mut self, id: ConnectionId, bytes: Bytes) {
        let Some(client) = self.open.get_mut(&id.0) else { return };
        // A client may send everything before it reads a reply.
        if let Some(closing) = &mut client.closing {
            closing.silent_since = self.now.mono;
        } else if let Some(blocked) = &mut client.blocked {
            blocked.since = self.now.mono;
        }
        client.last_progress = self.now.mono;
        client.pipeline.on_input();
        client.tracked.counters.add(Traffic::BytesIn, bytes.len());
        if client.repeatable.is_none() {
            client.machine.set_share(self.share, self.serial_share);
        }
        client.machine.on_bytes(self.now, bytes, &mut self.effects);
        self.carry_out(id);
    }

    /// The client has closed its sending side.
    pub(crate) fn on_read_closed(&mut self, id: ConnectionId) {
        let Some(client) = self.open.get_mut(&id.0) else { return };
        self.left.extend(client.machine.is_blocked().then_some(id));
        client.machine.on_eof(self.now, &mut self.effects);
        self.carry_out(id);
    }

    #[inline]
    pub(crate) fn on_response(&mut self, id: ConnectionId, mut response: Response) {
        if !self.key_reports.is_empty() {
            self.key_reports.on_response(id, &mut response, &self.state);
        }
        if self.state.referrals.is_on && Outcome::of(&response.body).is_error() {
            self.close_if_unserved(id);
        }
        let Some(client) = self.open.get_mut(&id.0) else { return self.publish_for_closed(id, &response) };
        if client.repeatable.is_some() {
            return self.on_repeatable_response(id, response);
        }
        if let Some(change) = client.changing.take() {
            return self.on_changed(id, *change, &response);
        }
        client.pipeline.on_response();
        // One commit answers many clients at once. Each would start all that it has buffered, before any of that is counted.
        let is_burst = self.requests.len() >= UNCOUNTED_REQUESTS_MAX;
        client.machine.set_share(self.share, if is_burst { Some(SERIAL_SHARE) } else { self.serial_share });
        client.machine.on_response(self.now, response, &mut self.effects);
        if self.effects.is_quiet() && !client.machine.needs_ticks() {
            // The usual case: everything else is done when the replies of this tick are sent.
            client.mark_dirty(id, &mut self.dirty);
        } else {
            self.carry_out(id);
        }
    }

    /// Passes on a reply that was not known at once.
    pub(crate) fn on_driver_reply(&mut self, (id, number): Requester, reply: &DriverReply) {
        let Some(client) = self.open.get_mut(&id.0) else { return };
        client.machine.on_driver_reply(self.now, number, reply, &mut self.effects);
        self.carry_out(id);
    }

    pub(crate) fn on_writable(&mut self, id: ConnectionId) {
        if let Some(client) = self.open.get_mut(&id.0) {
            client.blocked = None;
            client.mark_dirty(id, &mut self.dirty);
        }
    }

    /// Carries out the effects of the machine of `id`.
    fn carry_out(&mut self, id: ConnectionId) {
        self.answer_driver_requests(id);
        if !self.effects.access.is_empty() {
            self.report_access(id);
        }
        let requested = self.effects.asks.len();
        self.requests.extend(self.effects.asks.drain(..).map(|request| with_origin(id, request)));
        let Some(client) = self.open.get_mut(&id.0) else { return };
        client.pipeline.on_requests(requested);
        if std::mem::take(&mut self.effects.client_info_changed) {
            let facts = client.machine.client_info();
            client.tracked.rename(&facts.user, &facts.name);
            self.state.redis_clients.set(id, facts, &client.tracked.counters);
        }
        if std::mem::take(&mut self.effects.cross_protocol) {
            let peer_addr = client.machine.client_info().peer.addr;
            warn!(
                peer_addr,
                "closed: a Redis client sent an HTTP request, possibly a web page in a browser (cross-protocol attack)"
            );
        }
        if !client.update_reading(&self.state.counters) {
            self.state.counters.hits.add(Limit::RespCommandsBytes);
            client.machine.refuse_incomplete_command(self.now, &mut self.effects);
            client.update_reading(&self.state.counters);
        }
        if client.blocked.is_none() && !client.machine.is_idle_or_waiting() {
            client.mark_dirty(id, &mut self.dirty);
        }
        let inbox = &self.state.inboxes[self.shard];
        if client.machine.needs_ticks() {
            self.tick_check.schedule_soon(inbox);
        }
        if client.machine.incomplete_command_bytes() > 0 {
            self.timeout_check.schedule(inbox, client.machine.limits());
        }
        if client.memory_has_changed() {
            self.report_memory(id);
        }
    }

    /// Answers the requests of the machine in order, and then those of the commands that waited for them.
    fn answer_driver_requests(&mut self, id: ConnectionId) {
        while !self.effects.driver_requests.is_empty() || !self.effects.broadcasts.is_empty() {
            for (number, broadcast) in std::mem::take(&mut self.effects.broadcasts) {
                self.broadcast(id, number, broadcast);
            }
            for (number, request) in std::mem::take(&mut self.effects.driver_requests) {
                if let Some(answer) = self.answer(id, number, request)
                    && let Some(client) = self.open.get_mut(&id.0)
                {
                    client.machine.on_driver_reply(self.now, number, &answer, &mut self.effects);
                }
            }
        }
    }

    /// Answers a request of the machine. `None`: the reply follows later.
    fn answer(&mut self, id: ConnectionId, number: u64, request: DriverRequest) -> Option<DriverReply> {
        Some(match request {
            DriverRequest::LoginFailed { user } => return self.login_failed(id, number, user.as_deref()),
            DriverRequest::Select { keyspace, creator } => {
                return self.select((id, number), keyspace, creator.as_ref());
            }
            DriverRequest::SetNotifications { keyspaces, flags, user } => {
                return self.set_notifications((id, number), keyspaces, flags, user);
            }
            DriverRequest::Reset => {
                self.state.redis_clients.subscriptions.lock().remove(id.0);
                self.switch(id, &self.state.settings.current().resp.keyspace);
                DriverReply::Selected
            }
            DriverRequest::Subscriptions(change) if self.broadcasts.is_empty() => {
                self.change_subscriptions(id, change)
            }
            DriverRequest::Subscriptions(change) => {
                self.postponed.push(((id, number), change));
                return None;
            }
            DriverRequest::OwnChannels(request) => {
                DriverReply::Broadcast(self.state.answer_for_channels(&request))
            }
            DriverRequest::Broadcast(broadcast) => {
                self.broadcast(id, Some(number), broadcast).may_be_refused = true;
                return None;
            }
            DriverRequest::Clients(filter) => DriverReply::Clients(self.state.redis_clients.list(&filter)),
            DriverRequest::Down => {
                let machine = &self.open.get(&id.0)?.machine;
                DriverReply::Down(self.state.nodes_to_avoid(machine.keyspace(), machine.levels()))
            }
            DriverRequest::Kill(filter) => {
                let matching = self.state.redis_clients.matching(&filter);
                for id in &matching {
                    self.state.inboxes[id.shard()].push(ShardMessage::RedisKill(*id));
                }
                DriverReply::Killed(matching.len() as u64)
            }
        })
    }

    /// Sends the replies of this tick.
    pub(crate) fn flush(&mut self) {
        counts::add(std::mem::take(&mut self.effects.counts), &self.state.counters);
        if self.effects.left_out.is_some() {
            self.log_left_out();
        }
        for id in self.held.take_due(self.now.mono) {
            if let Some(client) = self.open.get_mut(&id.0) {
                client.pipeline.release();
                client.mark_dirty(id, &mut self.dirty);
            }
        }
        let mut dirty = std::mem::take(&mut self.dirty);
        for id in dirty.drain(..) {
            if self.state.inboxes.len() == 1 || !self.hold(id) {
                self.flush_one(id);
            }
        }
        if self.dirty.is_empty() {
            self.dirty = dirty;
        }
    }

    /// Whether the replies to a client wait for the rest of its pipeline.
    fn hold(&mut self, id: ConnectionId) -> bool {
        let Some(client) = self.open.get_mut(&id.0) else { return false };
        let holds = !client.machine.is_paused() && client.pipeline.should_hold(client.machine.output().len());
        if holds {
            client.is_dirty = false;
            self.held.add(self.now.mono, id);
        }
        holds
    }

    fn flush_one(&mut self, id: ConnectionId) {
        self.finish_if_draining(id);
        let Some(client) = self.open.get_mut(&id.0) else { return };
        client.is_dirty = false;
        let is_paused = client.machine.is_paused() || !client.machine.wants_bytes();
        let is_last = self.is_draining && client.machine.is_over();
        let unsent = client.machine.output().len();
        let sent = match client.blocked {
            Some(_) => Ok(()),
            None if is_last => client.send(Socket::try_write_last),
            None => client.send(Socket::try_write),
        };
        if client.machine.output().len() < unsent {
            client.last_progress = self.now.mono;
        }
        if let Err(failure) = sent {
            if failure.kind() != io::ErrorKind::WouldBlock {
                return self.close(id);
            }
            let (inbox, socket) = (Arc::clone(&self.state.inboxes[self.shard]), Arc::clone(&client.socket));
            let task = tokio::spawn(async move {
                // The next write reports an error.
                let _ = socket.writable().await;
                inbox.push(ShardMessage::RedisWritable(id));
            });
            client.blocked = Some(Blocked { since: self.now.mono, task: task.abort_handle() });
            self.timeout_check.schedule(&self.state.inboxes[self.shard], client.machine.limits());
        }
        if client.machine.is_over() && client.machine.output().is_empty() {
            return if self.is_draining { self.close_after_last_reply(id) } else { self.end(id) };
        }
        let has_messages = client.has_messages;
        if is_paused {
            client.machine.on_sent(self.now, &mut self.effects);
            self.carry_out(id);
        } else {
            client.update_reading(&self.state.counters);
            if client.memory_has_changed() {
                self.report_memory(id);
            }
        }
        if has_messages {
            self.deliver(id);
        }
    }

    /// Closes a client after its last reply. If it may still be sending, it is read from until it ends: closing a socket with
    /// unread bytes resets the connection, and the client could lose the reply.
    fn end(&mut self, id: ConnectionId) {
        let Some(client) = self.open.get_mut(&id.0) else { return };
        if !client.machine.discards_input() {
            return self.close(id);
        }
        client.update_reading(&self.state.counters);
        if client.closing.is_none() {
            client.closing = Some(Closing { since: self.now.mono, silent_since: self.now.mono });
            client.socket.shut_down();
            self.timeout_check.schedule(&self.state.inboxes[self.shard], client.machine.limits());
        }
    }

    /// Closes the connection. Replies in the socket are still delivered.
    pub(crate) fn close(&mut self, id: ConnectionId) {
        if let Some(client) = self.open.remove(&id.0) {
            self.state.redis_clients.remove(id);
            self.left.extend(client.machine.is_blocked().then_some(id));
            client.socket.shut_down();
            client.reader.abort();
            client.blocked.inspect(|blocked| blocked.task.abort());
        }
    }

    /// Resets the connection. Replies that were not delivered are lost.
    fn reset(&mut self, id: ConnectionId) {
        if let Some(client) = self.open.get(&id.0) {
            client.socket.reset_on_drop();
        }
        self.close(id);
    }

    /// Closes the connection on request of another client.
    pub(crate) fn kill(&mut self, id: ConnectionId) {
        info!(connection = id.0, "closed: CLIENT KILL");
        self.flush_one(id);
        self.close(id);
    }

    pub(crate) fn reset_all(&mut self) {
        for id in self.ids() {
            self.reset(id);
        }
    }

    /// Closes every connection once its replies are sent, within [`CLOSING_TIMEOUT`].
    pub(crate) async fn close_all(&mut self) {
        self.flush();
        let sent = async {
            for client in self.open.values_mut() {
                client.send_all().await;
            }
        };
        // After the timeout, clients that do not read lose their last replies.
        let _ = tokio::time::timeout(CLOSING_TIMEOUT, sent).await;
        for id in self.ids() {
            self.close(id);
        }
    }

    fn ids(&self) -> Vec<ConnectionId> {
        self.open.keys().map(|&id| ConnectionId(id)).collect()
    }
}
