//! Checks the timeouts of Redis clients, while some client has one. There is no timer for each client.

use std::sync::Arc;
use std::time::Duration;

use quorate_resp::Limits;
use quorate_types::Limit;
use tokio::task::AbortHandle;
use tracing::warn;

use super::super::client::Closing;
use super::{CLOSING_TIMEOUT, RedisConnections};
use crate::connection_id::ConnectionId;
use crate::inbox::Inbox;
use crate::inbox::message::ShardMessage;

/// Checks within the shortest timeout.
const CHECKS_PER_TIMEOUT: u32 = 4;
const EVERY_MIN: Duration = Duration::from_millis(10);
const EVERY_MAX: Duration = Duration::from_secs(1);
const SOON: Duration = Duration::from_millis(20);

/// One check, scheduled or not.
#[derive(Debug, Default)]
pub(super) struct TimeoutCheck(Option<AbortHandle>);

impl TimeoutCheck {
    /// Schedules [`ShardMessage::RedisTimeouts`], unless it is scheduled already.
    pub(super) fn schedule(&mut self, inbox: &Arc<Inbox>, limits: &Limits) {
        let timeout = limits.command_timeout.min(limits.write_timeout);
        self.schedule_after((timeout / CHECKS_PER_TIMEOUT).clamp(EVERY_MIN, EVERY_MAX), inbox);
    }

    /// The same, for a client that needs frequent ticks.
    pub(super) fn schedule_soon(&mut self, inbox: &Arc<Inbox>) {
        self.schedule_after(SOON, inbox);
    }

    fn schedule_after(&mut self, pause: Duration, inbox: &Arc<Inbox>) {
        self.0.get_or_insert_with(|| {
            let inbox = Arc::clone(inbox);
            let check = tokio::spawn(async move {
                tokio::time::sleep(pause).await;
                inbox.push(ShardMessage::RedisTimeouts);
            });
            check.abort_handle()
        });
    }

    pub(super) fn cancel(&mut self) {
        self.0.take().inspect(AbortHandle::abort);
    }
}

impl Drop for TimeoutCheck {
    fn drop(&mut self) {
        self.cancel();
    }
}

impl RedisConnections {
    /// Checks the timeouts of all clients that have one.
    pub(crate) fn check_timeouts(&mut self) {
        self.timeout_check.cancel();
        self.tick_check.cancel();
        let with_timeout = self.open.iter().filter(|(_, client)| client.has_timeout());
        let with_timeout: Vec<ConnectionId> = with_timeout.map(|(&id, _)| ConnectionId(id)).collect();
        for id in with_timeout {
            self.check_timeout(id);
        }
    }

    fn check_timeout(&mut self, id: ConnectionId) {
        let Some(client) = self.open.get_mut(&id.0) else { return };
        let (write_timeout, discard_timeout) =
            (client.machine.limits().write_timeout, client.machine.discard_timeout());
        let now = self.now.mono;
        let is_closed = |closing: Closing| {
            now.since(closing.since) >= discard_timeout || now.since(closing.silent_since) >= CLOSING_TIMEOUT
        };
        if client.closing.is_some_and(is_closed) {
            return self.close(id);
        }
        if let Some(blocked) = &mut client.blocked
            && now.since(blocked.since) >= write_timeout
        {
            if !client.is_read_stopped || !client.machine.refuse_pipeline(self.now, &mut self.effects) {
                self.state.counters.hits.add(Limit::RespWriteTimeout);
                warn!(
                    connection = id.0,
                    "closed: the Redis client does not read its replies (resp.write_timeout)"
                );
                return self.reset(id);
            }
            blocked.since = now;
            warn!(
                connection = id.0,
                "a Redis client sent more than resp.pipeline_bytes_max or resp.commands_bytes_max before it read a reply: the \
                 rest is refused"
            );
        }
        self.timeout_check.schedule(&self.state.inboxes[self.shard], client.machine.limits());
        client.machine.on_tick(self.now, &mut self.effects);
        self.carry_out(id);
    }
}
