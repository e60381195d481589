//! The logins and rights of Redis clients: the audit log, late answers to failed logins, and reloads.

use std::sync::Arc;

use quorate_auth::Action;
use quorate_node::ActiveTopology;
use quorate_resp::{AccessEvent, DriverReply, Limits};

use super::RedisConnections;
use super::key_reports::Awaited;
use crate::connection_id::ConnectionId;
use crate::inbox::message::ShardMessage;

impl RedisConnections {
    /// Gives all clients the current users, and closes those that the policy does not admit.
    pub(crate) fn follow_policy(&mut self) {
        let policy = self.state.security.policy();
        for id in self.ids() {
            let Some(client) = self.open.get_mut(&id.0) else { continue };
            if policy.admits(&client.caller).is_ok() {
                client.machine.set_users(Arc::clone(&policy.users), &mut self.effects);
                self.carry_out(id);
            } else {
                self.close(id);
            }
        }
    }

    pub(crate) fn user_and_addr(&self, id: ConnectionId) -> Option<(String, std::net::SocketAddr)> {
        self.open.get(&id.0).map(|client| (client.machine.client_info().user, client.caller.addr))
    }

    /// Gives all clients these limits.
    pub(crate) fn set_limits(&mut self, limits: Limits, active: &ActiveTopology) {
        self.settings.limits = limits;
        self.follow_topology(active);
    }

    /// Passes the events of client `id` to the audit log.
    #[cold]
    pub(super) fn report_access(&mut self, id: ConnectionId) {
        self.key_reports.sweep(self.now.mono, |connection| self.open.contains_key(&connection), &self.state);
        for event in self.effects.access.drain(..) {
            let Some(client) = self.open.get(&id.0) else { continue };
            match event {
                AccessEvent::LoggedIn(user) => self.state.security.logged_in(&client.caller, &user),
                AccessEvent::KeysFollow { number, user, name, keyspace } => {
                    let caller = Arc::clone(&client.caller);
                    self.key_reports.add(id, number, Awaited { caller, user, verb: name, keyspace });
                }
                AccessEvent::Command { user, name, needs, keyspace, names } => {
                    // The machine has decided the same. A command that is denied has one line.
                    let _ = names.subjects().try_for_each(|subject| {
                        self.state.authorize(
                            &client.caller,
                            &user,
                            &Action { verb: &name, needs, keyspace, subject },
                        )
                    });
                }
            }
        }
    }

    /// Reports a failed login. `None`: the reply follows by [`RedisConnections::on_driver_reply`].
    pub(super) fn login_failed(
        &self,
        id: ConnectionId,
        number: u64,
        user: Option<&str>,
    ) -> Option<DriverReply> {
        let delay = self.state.security.login_failed(&self.open.get(&id.0)?.caller, user);
        if delay.is_zero() {
            return Some(DriverReply::LoginFailed);
        }
        let inbox = Arc::clone(&self.state.inboxes[self.shard]);
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            inbox.push(ShardMessage::RedisLoginFailed(id, number));
        });
        None
    }
}
