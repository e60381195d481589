//! Takes messages from their publishers, and moves them from the node's queues to the connections of their subscribers, as fast
//! as these read them.

use quorate_resp::{DriverReply, SubscriptionChange, broadcast_of, is_notification, publications_of};
use quorate_types::{KeyspaceId, Limit};
use quorate_wire::{Broadcast, KeyEvents, Response, ResponseBody};
use tracing::warn;

use super::{NewBroadcast, RedisConnections, Requester};
use crate::connection_id::ConnectionId;

impl RedisConnections {
    /// Queues a broadcast of client `id`. `number` is that of the command that waits for the answers.
    pub(super) fn broadcast(
        &mut self,
        id: ConnectionId,
        number: Option<u64>,
        request: Broadcast,
    ) -> &mut NewBroadcast {
        let now = self.state.clock.mono();
        let last_write = self.open.get_mut(&id.0).map_or(Some(now), |client| client.machine.last_write(now));
        self.broadcasts.push(NewBroadcast {
            request,
            requester: number.map(|number| (id, number)),
            may_be_refused: false,
            last_write,
        });
        self.broadcasts.last_mut().expect("it was just added")
    }

    /// Publishes the messages of a program that was committed after its client had gone.
    #[cold]
    pub(super) fn publish_for_closed(&mut self, id: ConnectionId, response: &Response) {
        let ResponseBody::Executed(executed) = &response.body else { return };
        let keyspace = KeyspaceId::of_name(&self.state.settings.current().resp.keyspace);
        // A closed connection has no user whose permissions could be checked.
        for publication in executed.publications().iter().filter(|it| !is_notification(it)) {
            self.broadcast(id, None, broadcast_of(publication, keyspace));
        }
    }

    /// Publishes the notifications of a commit that this shard has run.
    pub(crate) fn notify(&mut self, events: &KeyEvents) {
        let resp = &self.state.settings.at_start().resp;
        let name = self.state.info.keyspace_name(events.keyspace);
        let channels = KeyspaceId::of_name(&resp.keyspace);
        for publication in publications_of(events, &name, &resp.databases.all(&resp.keyspace)) {
            // No write has to arrive first, because a serial keyspace is read through its runner in every data centre.
            let request = broadcast_of(&publication, channels);
            self.broadcasts.push(NewBroadcast {
                request,
                requester: None,
                may_be_refused: false,
                last_write: None,
            });
        }
    }

    pub(super) fn change_subscriptions(
        &mut self,
        id: ConnectionId,
        change: SubscriptionChange,
    ) -> DriverReply {
        let confirmation = self.state.redis_clients.subscriptions.lock().change(id.0, change);
        self.enforce_memory_limit();
        DriverReply::Subscriptions(confirmation)
    }

    /// Makes a change that has waited for earlier broadcasts, unless its client has left.
    pub(crate) fn finish_change(&mut self, requester: Requester, change: SubscriptionChange) {
        if self.is_open(requester.0) {
            let reply = self.change_subscriptions(requester.0, change);
            self.on_driver_reply(requester, &reply);
        }
    }

    /// Gives a subscriber as many messages as it has room for, or closes it if it has missed one.
    pub(crate) fn deliver(&mut self, id: ConnectionId) {
        let Some(client) = self.open.get_mut(&id.0) else { return };
        let taken =
            self.state.redis_clients.subscriptions.lock().take(id.0, client.machine.room_for_messages());
        let (messages, has_more) = match taken {
            Ok(taken) => taken,
            Err(limit) => {
                self.state.counters.hits.add(limit);
                let why = if limit == Limit::MatchSteps {
                    "has a pattern that is too slow for the notification of a long key"
                } else {
                    "reads its messages too slowly"
                };
                warn!(connection = id.0, "closed: a subscriber {why} ({limit})");
                return self.reset(id);
            }
        };
        client.has_messages = has_more;
        if !messages.is_empty() {
            self.state.counters.resp_messages_delivered.add(messages.len() as u64);
            client.machine.on_messages(&messages);
            client.mark_dirty(id, &mut self.dirty);
            if client.memory_has_changed() {
                self.report_memory(id);
            }
        }
    }
}
