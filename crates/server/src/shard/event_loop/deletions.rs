//! Logs who has truncated a keyspace or changed the topology, and passes on the snapshots that precede deletions.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use quorate_coordinator::Origin;
use quorate_node::internal::SnapshotOrder;
use quorate_types::internal::Limit;
use quorate_types::{KeyspaceId, WriteOutcome};
use quorate_wire::internal::{RequestBody, ResponseBody};
use quorate_wire::{AdminReply, Change, ClusterChange};
use tracing::info;

use crate::connection_id::ConnectionId;
use crate::metrics::request_labels::Protocol;
use crate::shard::connections::ConnectionKind;
use crate::shard::event_loop::ShardLoop;
use crate::state::deletions::LoggedRequest;

impl ShardLoop {
    /// Remembers the client of a truncation or a change, which may have left when the answer comes.
    #[cold]
    pub(super) fn note_client(&mut self, origin: Origin, body: &RequestBody) {
        let keyspace = match body {
            RequestBody::Admin(admin) if !admin.applies() => return,
            RequestBody::Admin(admin)
                if let Some(ClusterChange::Basic(Change::DropKeyspace { name, .. })) = admin.change() =>
            {
                Some(KeyspaceId::of_name(&name))
            }
            _ => body.keyspace(),
        };
        let id = ConnectionId(origin.connection);
        let client = match self.connections.kind(id) {
            _ if id.is_http() => {
                self.http_requests.client(origin.number).map(|(user, addr)| (user.name().to_owned(), *addr))
            }
            Some(ConnectionKind::Client(_, client, _)) => {
                Some((client.user.name().to_owned(), client.caller.addr))
            }
            _ => self.redis.user_and_addr(id),
        };
        let Some((user, addr)) = client else { return };
        let request =
            Arc::new(LoggedRequest { keyspace, user, addr: addr.to_string(), has_snapshot: false.into() });
        let mut shared = self.state.deletions.requests.lock();
        shared.retain(|request| request.strong_count() > 0);
        shared.push(Arc::downgrade(&request));
        self.logged_requests.entry((origin.connection, origin.number)).or_insert(request);
    }

    /// Logs the request of `origin`, if its client was noted and it may have taken effect.
    #[cold]
    pub(super) fn log_client(&mut self, origin: Origin, answer: &ResponseBody) {
        let Some(request) = self.logged_requests.remove(&(origin.connection, origin.number)) else { return };
        let keyspace = request.keyspace.map(|id| self.state.info.keyspace_name(id));
        let (what, keyspace, change) = match answer {
            ResponseBody::Write(WriteOutcome::Written { .. }) => ("has truncated a keyspace", keyspace, None),
            ResponseBody::Write(WriteOutcome::Indeterminate { .. }) => {
                ("may have truncated a keyspace", keyspace, None)
            }
            ResponseBody::Admin(reply) => match &**reply {
                AdminReply::Applied(report) => ("has changed the topology", None, Some(&report.description)),
                AdminReply::Undecided => ("may have changed the topology", keyspace, None),
                _ => return,
            },
            _ => return,
        };
        let snapshot = request.keyspace.map(|_| request.has_snapshot.load(Ordering::Relaxed));
        let protocol = Protocol::of(ConnectionId(origin.connection)).word();
        info!(
            keyspace,
            change,
            client = request.addr,
            user = request.user,
            protocol,
            snapshot,
            "a client {what}"
        );
    }

    #[cold]
    pub(super) fn queue_snapshot(&self, order: SnapshotOrder) {
        let (deletions, keyspace) =
            (&self.state.deletions, Some(KeyspaceId::of_name(&order.deletion.keyspace)));
        let request =
            deletions.requests.lock().iter().filter_map(Weak::upgrade).find(|it| it.keyspace == keyspace);
        // Without an answer, the deletion begins after half of its time.
        if deletions.sender.try_send(Some((order, self.index, request))).is_err() {
            self.state.counters.hits.add(Limit::UndeleteSnapshots);
        }
    }
}
