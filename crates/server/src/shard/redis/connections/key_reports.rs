//! Writes the keys to the audit log that a program of a serial keyspace reports with its result.
//!
//! This is not a part of the connection, because a client must not be able to hide keys by leaving before the reply.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_auth::{Action, Principal, Rights, Subject};
use quorate_commands::{Access, used_keys};
use quorate_types::{KeyspaceId, Mono, WriteOutcome};
use quorate_wire::{Response, ResponseBody};

use crate::connection_id::ConnectionId;
use crate::inbox::caller::Caller;
use crate::state::NodeState;
use crate::state::security::audit::Entry;

/// How long a report is awaited at least after its client has left. A request that had not started by then gets no response.
const ABANDONED_WAIT: Duration = Duration::from_mins(1);

/// Who has sent a program.
pub(super) struct Awaited {
    pub(super) caller: Arc<Caller>,
    pub(super) user: Principal,
    pub(super) verb: &'static str,
    pub(super) keyspace: KeyspaceId,
}

/// The reports that one shard waits for.
#[derive(Default)]
pub(super) struct KeyReports {
    /// By the numbers of the connection and the request.
    awaited: BTreeMap<(u64, u64), Awaited>,
    /// Those whose clients had left at the last sweep.
    abandoned: Vec<(u64, u64)>,
    next_sweep: Mono,
}

impl KeyReports {
    pub(super) fn is_empty(&self) -> bool {
        self.awaited.is_empty()
    }

    pub(super) fn add(&mut self, id: ConnectionId, number: u64, awaited: Awaited) {
        self.awaited.insert((id.0, number), awaited);
    }

    /// Stops waiting for the reports of clients that left long ago.
    pub(super) fn sweep(&mut self, now: Mono, is_open: impl Fn(u64) -> bool, state: &NodeState) {
        if now < self.next_sweep {
            return;
        }
        for awaited in self.abandoned.iter().filter_map(|request| self.awaited.remove(request)) {
            awaited.log_unknown(state);
        }
        self.abandoned =
            self.awaited.keys().filter(|(connection, _)| !is_open(*connection)).copied().collect();
        self.next_sweep = now + ABANDONED_WAIT;
    }

    /// Moves the report, if one was requested, from `response` to the audit log.
    #[cold]
    pub(super) fn on_response(&mut self, id: ConnectionId, response: &mut Response, state: &NodeState) {
        let Some(awaited) = self.awaited.remove(&(id.0, response.number)) else { return };
        let keys = match &mut response.body {
            ResponseBody::Executed(executed) => used_keys::take_report(&mut executed.output),
            ResponseBody::Write(WriteOutcome::Indeterminate { .. }) => None,
            // It has written nothing, and its client gets no data.
            _ => return,
        };
        let Some(keys) = keys else { return awaited.log_unknown(state) };
        let Awaited { caller, user, verb, keyspace } = awaited;
        for (key, access) in keys {
            let needs = if access == Access::Write { Rights::WRITE } else { Rights::READ };
            let action = Action { verb, needs, keyspace: Some(keyspace), subject: Subject::Key(&key) };
            // The program ran with the rights of this user, so only the line matters.
            let _ = state.authorize(&caller, &user, &action);
        }
    }
}

impl Awaited {
    fn log_unknown(&self, state: &NodeState) {
        state.security.audit.add(&Entry {
            verb: Some(self.verb),
            keyspace: Some(state.info.keyspace_name(self.keyspace)),
            ..Entry::of("keys-unknown", &self.caller, Some(self.user.name()))
        });
    }
}
