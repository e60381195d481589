//! Closes the Redis clients that the node can't serve, so that they ask for another node.

use std::collections::HashMap;

use tracing::warn;

use super::RedisConnections;
use crate::connection_id::ConnectionId;

impl RedisConnections {
    /// Closes all clients that a recent outage affects. Their commands in progress get no reply.
    pub(crate) fn close_unserved(&mut self) {
        let Some(outage) = self.state.recent_outage() else { return };
        let (mut is_served, open) = (HashMap::new(), self.open.iter());
        let unserved = open.filter(|(_, client)| {
            let (keyspace, levels) = (client.machine.keyspace(), client.machine.levels());
            !*is_served.entry((keyspace, levels)).or_insert_with(|| outage.serves(keyspace, levels))
        });
        let unserved: Vec<ConnectionId> = unserved.map(|(id, _)| ConnectionId(*id)).collect();
        if !unserved.is_empty() {
            warn!(
                clients = unserved.len(),
                "closed: this node can't serve these Redis clients at their levels"
            );
        }
        self.state.counters.resp_closed_unserved.add(unserved.len() as u64);
        for id in unserved {
            self.close(id);
        }
    }

    /// Closes a client instead of sending it an error, if the node seems to be cut off.
    ///
    /// A request can reach its deadline just before the peers count as down. Some programs, such as Celery's worker, exit at an error
    /// but connect to another node after a closed connection.
    #[cold]
    pub(super) fn close_if_unserved(&mut self, id: ConnectionId) {
        let Some((client, outage)) = self.open.get(&id.0).zip(self.state.suspected_outage()) else { return };
        if !outage.serves(client.machine.keyspace(), client.machine.levels()) {
            self.state.counters.resp_closed_unserved.increment();
            self.close(id);
        }
    }

    /// Whether a client that has just connected is closed for the same reason.
    pub(super) fn refuses_unserved(&self, listener: &quorate_resp::Settings) -> bool {
        let levels = [listener.read, listener.write];
        let refuses =
            self.state.recent_outage().is_some_and(|outage| !outage.serves(&listener.about.keyspace, levels));
        self.state.counters.resp_closed_unserved.add(refuses.into());
        refuses
    }
}
