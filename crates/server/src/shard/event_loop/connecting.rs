//! Adds native connections to a shard, and closes them.

use std::sync::Arc;

use quorate_node::{Direction, Event, LinkId, LinkLoss};
use quorate_types::{NodeId, Now, SessionId};
use tracing::debug;

use crate::connection_id::ConnectionId;
use crate::inbox::message::ShardMessage;
use crate::inbox::new_connection::{NewConnection, Remote};
use crate::shard::connections::ConnectionKind;
use crate::shard::event_loop::ShardLoop;
use crate::shard::in_flight::InFlightLimit;
use crate::shard::reader::Reader;
use crate::state::client_traffic::TrackedClient;
use crate::state::security::LINK_RENEWAL_PAUSE;

impl ShardLoop {
    pub(super) fn on_connected(&mut self, now: Now, connection: NewConnection) {
        let NewConnection { id, socket, remote, ended } = connection;
        let connection = match socket.attach() {
            Ok(connection) => connection,
            Err(error) => return debug!(%error, "connection closed before its shard had it"),
        };
        let (inbox, security) = (Arc::clone(&self.state.inboxes[self.index]), &self.state.security);
        // A handshake may have begun before a reload, an isolation or a new lineage.
        match remote {
            Remote::Client(client, permit) => {
                let Some(client) = security.policy().renew(&client) else { return };
                let in_flight = Arc::new(InFlightLimit::default());
                let reader = Reader { id, inbox, in_flight: Some(Arc::clone(&in_flight)), peer: None };
                let kept = (permit, security.clients.add(client.caller.tls.as_ref()));
                let reader = tokio::spawn(reader.run(connection.source, kept)).abort_handle();
                let tracked =
                    TrackedClient::new(&self.state, &client.caller, client.user.name(), Arc::default());
                let protocol = client.protocol;
                let kind = ConnectionKind::Client(in_flight, client, tracked);
                self.connections.add(id, connection.sink, kind, protocol, reader);
            }
            Remote::Peer { peer, direction, caller, lineage } => {
                let has_left =
                    lineage.zip(self.state.info.topology().lineage()).is_some_and(|(then, now)| then != now);
                let mut kind = ConnectionKind::Link(peer.node, caller);
                if has_left || self.state.is_blocked(peer.node) || !kind.renew(&security.policy()) {
                    return connection.sink.reset();
                }
                let reader =
                    Reader { id, inbox, in_flight: None, peer: Some((peer.node, Arc::clone(&self.state))) };
                let kept = (ended, security.links.add(connection.tls().as_ref()));
                let reader = tokio::spawn(reader.run(connection.source, kept)).abort_handle();
                let (Direction::Inbound { protocol } | Direction::Outbound { protocol, .. }) = direction;
                self.connections.add(id, connection.sink, kind, protocol, reader);
                if let Direction::Outbound { .. } = direction {
                    self.remember_protocol(peer.node, protocol);
                    if self.index == 0 {
                        let settings = self.settings_message();
                        self.connections.send(LinkId(id.0), &settings);
                    }
                } else {
                    self.state.first_inbound_links.on_link(peer, self.index);
                    self.send_value_sizes(id);
                }
                self.broadcasts.on_link(id, peer, direction, &self.connections);
                self.event(now, Event::LinkUp { link: LinkId(id.0), peer, direction });
            }
        }
    }

    /// Saves the protocol of a peer if it has changed.
    fn remember_protocol(&mut self, peer: NodeId, protocol: u16) {
        let topology = &self.shard.active_topology().topology;
        if self.index == 0 && self.protocols.on_link(peer, protocol, |node| topology.member(node).is_some()) {
            self.on_peer_changed();
        }
    }

    /// Applies and saves what is known of the peers. The runtime waits for that task when it is dropped.
    pub(super) fn on_peer_changed(&mut self) {
        self.state.follow_value_limits(&self.protocols);
        self.follow_value_limit();
        let protocols = Arc::clone(&self.protocols);
        tokio::task::spawn_blocking(move || protocols.save());
    }

    /// Closes the connections that the current policy does not admit: clients at once, links one after another.
    pub(super) fn follow_policy(&mut self, now: Now) {
        self.redis.follow_policy();
        self.share_settings();
        self.shard.answer_watches(now, &mut self.effects);
        let (clients, link) = self.connections.follow_policy(&self.state.security.policy());
        for connection in clients.into_iter().chain(link) {
            self.on_closed(now, connection, LinkLoss::ClosedHere);
        }
        if link.is_some() {
            let inbox = Arc::clone(&self.state.inboxes[self.index]);
            tokio::spawn(async move {
                tokio::time::sleep(LINK_RENEWAL_PAUSE).await;
                inbox.push(ShardMessage::PolicyChanged);
            });
        }
    }

    pub(super) fn close_links(&mut self, now: Now) {
        for link in self.connections.link_ids(|peer| self.state.is_blocked(peer)) {
            self.on_closed(now, link, LinkLoss::Reset);
        }
    }

    pub(super) fn on_closed(&mut self, now: Now, connection: ConnectionId, why: LinkLoss) {
        match self.connections.kind(connection) {
            None => return,
            Some(ConnectionKind::Link(..)) => {
                self.event(now, Event::LinkDown { link: LinkId(connection.0), why });
            }
            Some(ConnectionKind::Client(..)) => self.state.session_closed(SessionId(connection.0)),
        }
        self.connections.close(connection);
    }
}
