//! Logs who has truncated a keyspace or changed the topology, and passes on the snapshots that precede deletions.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use quorate_commands::Args;
use quorate_coordinator::Origin;
use quorate_node::SnapshotOrder;
use quorate_types::{KeyspaceId, Limit, WriteOutcome};
use quorate_wire::{
    AdminReply, Change, Instruction, Program, RequestBody, ResponseBody, UnkeptDeletion, Writes,
};
use tracing::info;

use crate::connection_id::ConnectionId;
use crate::metrics::request_labels::Protocol;
use crate::shard::connections::ConnectionKind;
use crate::shard::event_loop::ShardLoop;
use crate::state::clock::wall_ms;
use crate::state::deletions::{LoggedRequest, Queued};

/// The most scripts of which a shard remembers whether they name a flush.
const SCRIPTS_MAX: usize = 4_096;

impl ShardLoop {
    /// Whether `body` may be a truncation, a change of the topology or a program that flushes.
    #[inline]
    pub(super) fn may_be_logged(&mut self, body: &RequestBody) -> bool {
        match body {
            RequestBody::Truncate { .. } | RequestBody::Admin(_) => true,
            RequestBody::Program { program, .. } => {
                program.writes != Writes::Never && self.names_flush(program)
            }
            _ => false,
        }
    }

    /// It misses a script that computes the name of the command. That flush is kept and logged too, but without its client.
    fn names_flush(&mut self, program: &Program) -> bool {
        let is_flush =
            |word: &[u8]| word.eq_ignore_ascii_case(b"flushdb") || word.eq_ignore_ascii_case(b"flushall");
        if self.scripts_naming_flush.len() >= SCRIPTS_MAX {
            self.scripts_naming_flush.clear();
        }
        program.instructions.iter().any(|instruction| match instruction {
            Instruction::Command(buffer, spans) => {
                !spans.is_empty() && is_flush(Args::new(buffer, 0, spans).at(0))
            }
            Instruction::Script(script) => {
                let search = || script.source.split(|byte| !byte.is_ascii_alphabetic()).any(is_flush);
                *self.scripts_naming_flush.entry(script.sha).or_insert_with(search)
            }
            Instruction::Reply(_) => false,
        })
    }

    /// Remembers the client of a truncation or a change, which may have left when the answer comes.
    #[cold]
    pub(super) fn note_client(&mut self, origin: Origin, body: &RequestBody) {
        let keyspace = match body {
            RequestBody::Admin(admin) if !admin.applies() => return,
            RequestBody::Admin(admin) if let Some(Change::DropKeyspace { name, .. }) = admin.change() => {
                Some(KeyspaceId::of_name(name))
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
        let (addr, is_announced, has_snapshot) = (addr.to_string(), false.into(), false.into());
        let request = Arc::new(LoggedRequest { keyspace, user, addr, is_announced, has_snapshot });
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
            ResponseBody::Executed(executed)
                if executed.is_written && request.is_announced.load(Ordering::Relaxed) =>
            {
                ("has truncated a keyspace", keyspace, None)
            }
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
        let request = (deletions.requests.lock().iter().filter_map(Weak::upgrade))
            .filter(|it| it.keyspace == keyspace)
            .min_by_key(|it| it.is_announced.load(Ordering::Relaxed))
            .inspect(|it| it.is_announced.store(true, Ordering::Relaxed));
        let entry = UnkeptDeletion {
            deletion: order.deletion.clone(),
            noted_ms: wall_ms(),
            client: request.as_ref().map(|it| (it.user.clone(), it.addr.clone())),
            why: "its snapshot was not completed".to_owned(),
        };
        deletions.note(entry.clone());
        // Without an answer, the deletion begins after half of its time.
        if deletions.sender.try_send(Some(Queued { order, shard: self.index, request, entry })).is_err() {
            self.state.counters.hits.add(Limit::UndeleteSnapshots);
        }
    }
}
