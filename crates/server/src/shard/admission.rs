//! Checks the rights of native clients, bounds the deadline of each request, logs large values, and counts the limits of changes.

use std::time::Duration;

use quorate_auth::{Action, Subject};
use quorate_coordinator::LargeWrite;
use quorate_types::{Limit, Mono, Refusal};
use quorate_wire::{
    Change, Command, CommandError, CommandResult, NodeSettings, Request, RequestBody, ResponseBody,
};
use tracing::warn;

use crate::inbox::new_connection::NativeClient;
use crate::logs::key_in_log;
use crate::state::NodeState;
use crate::state::counters::Counters;
use crate::state::security::audit::Entry;
use quorate_config::Config;

/// The least time between two log lines about large values; the counter has all.
const WARN_EVERY: Duration = Duration::from_secs(10);

/// The checks that a request passes before the shard's state machine sees it.
#[derive(Clone, Debug)]
pub(crate) struct Admission {
    deadline_ms: u32,
    value_bytes_warn: usize,
    warned: Option<Mono>,
}

impl Admission {
    pub(crate) fn new(config: &Config) -> Admission {
        let deadline = config.limits.request_deadline.as_millis();
        Admission {
            deadline_ms: u32::try_from(deadline).unwrap_or(u32::MAX),
            value_bytes_warn: config.limits.value_bytes_warn.0 as usize,
            warned: None,
        }
    }

    /// Bounds the time left of `request` by `request_deadline`, which is also the default.
    pub(crate) fn admit(&mut self, now: Mono, request: &mut Request, counters: &Counters) {
        request.time_left_ms = match request.time_left_ms {
            0 => self.deadline_ms,
            asked => asked.min(self.deadline_ms),
        };
        let (key, value_bytes) = match &request.body {
            RequestBody::Put { key, value, .. } => (key, value.len()),
            RequestBody::CausalWrite { key, value: Some(value), .. } => (key, value.len()),
            // The shard refuses it.
            RequestBody::Change { commands, .. } if commands.len() > Command::PER_CHANGE_MAX => {
                return counters.hits.add(Limit::ChangeCommands);
            }
            RequestBody::Change { key, commands, .. } => {
                let set =
                    |command: &_| if let Command::Set { value, .. } = command { value.len() } else { 0 };
                (key, commands.iter().map(set).max().unwrap_or(0))
            }
            _ => return,
        };
        if value_bytes >= self.value_bytes_warn {
            counters.hits.add(Limit::ValueBytesWarn);
            self.log_large(now, key, value_bytes);
        }
    }

    /// Counts and logs a value whose size was not known when its request arrived.
    #[cold]
    pub(crate) fn on_large_write(&mut self, now: Mono, write: LargeWrite, state: &NodeState) {
        state.counters.hits.add(Limit::ValueBytesWarn);
        if write.is_collection {
            state.large_collections.on_write(now, write.key, &state.info.topology());
        } else {
            self.log_large(now, &write.key.name.start, write.key.bytes as usize);
        }
    }

    #[cold]
    fn log_large(&mut self, now: Mono, key: &[u8], value_bytes: usize) {
        if self.warned.is_none_or(|last| now.since(last) >= WARN_EVERY) {
            self.warned = Some(now);
            let key = key_in_log(key);
            warn!(key, value_bytes, "large value (value_bytes_warn): it delays other requests");
        }
    }
}

/// Checks that the user of `client` may send `body`, and writes that to the audit log.
pub(crate) fn authorize(state: &NodeState, client: &NativeClient, body: &RequestBody) -> Result<(), Refusal> {
    let (NativeClient { caller, user, .. }, action) = (client, Action::of_body(body));
    if let Subject::Change(admin) = action.subject
        && let Some(Change::Add { nodes, .. }) = admin.change()
        && let ([NodeSettings { name, addr, .. }], Some(tls), true) =
            (&nodes[..], &caller.tls, user.is_node())
        && state.security.policy().check_node(tls, |named| named == name, addr.as_slice()).is_ok()
    {
        // A node joins by its certificate.
        state.security.audit.add(&Entry::of("allowed", caller, Some(user.name())).with_action(&action));
        return Ok(());
    }
    state.authorize(caller, user, &action)
}

/// Counts the limits that the commands of a change or a program have hit.
#[inline(never)]
pub(crate) fn count_limits(body: &ResponseBody, counters: &Counters) {
    if let ResponseBody::Executed(executed) = body {
        for &limit in executed.output.limits() {
            match limit {
                // The second follows from the first.
                Limit::ValueBytes | Limit::SerialWriteBytes => counters.changes_too_large.increment(),
                Limit::ChangeResultBytes => counters.hits.add(limit),
                // The connection or the shard counts the others.
                _ => {}
            }
        }
    }
    let ResponseBody::Changed(changed) = body else { return };
    for result in &changed.results {
        match result {
            CommandResult::Failed(CommandError::TooLarge(_)) => counters.changes_too_large.increment(),
            CommandResult::Failed(CommandError::ResultsTooLarge) => {
                counters.hits.add(Limit::ChangeResultBytes);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_configured_deadline_is_maximum_and_default() {
        let text =
            "[cluster]\nname = \"a\"\n[[node]]\nid = \"n1\"\naddr = \"127.0.0.1:1\"\n[[keyspace]]\nn = 1\n";
        let config = Config::parse(text, std::path::Path::new("."));
        let mut admission = Admission::new(&config.unwrap());
        let mut left = |time_left_ms| {
            let mut request =
                Request { number: 1, time_left_ms, want_receipt: false, body: RequestBody::Ring };
            admission.admit(Mono(0), &mut request, &Counters::default());
            request.time_left_ms
        };
        assert_eq!([left(0), left(7), left(u32::MAX)], [2_000, 7, 2_000]);
    }
}
