//! `WAIT`: the number of replicas that have the connection's writes.
//!
//! The number of acknowledgements is known from the responses. If it is too low, each key is read from the requested number of
//! replicas, with read repair, and then explained to count the replicas that have it. This is repeated with pauses until there
//! are enough or the timeout ends, as replicas may become available.
//!
//! A flush has no key. So the nodes are asked for their last truncations first, in the same rhythm.

use quorate_types::Level;
use quorate_wire::Broadcast;

use crate::context::Context;
use crate::effects::{DriverRequest, Effects};
use crate::multi_key::{ForEach, MultiKey};
use crate::pending::{Work, number};
use crate::pipeline::Pipeline;
use crate::request_options::RequestOptions;
use crate::wait::Wait;

impl Pipeline {
    /// Whether the oldest command is a paused `WAIT`.
    #[inline]
    pub(crate) fn awaits_replicas(&self) -> bool {
        matches!(self.pending.oldest(), Some((_, Work::Wait(_))))
    }

    /// Continues the oldest command if it is a `WAIT` and not paused.
    pub(super) fn begin_wait(&mut self, context: &Context, effects: &mut Effects) {
        let now = context.now.mono;
        let Some((position, &Work::Wait(wait))) = self.pending.oldest() else { return };
        if wait.is_paused(now) {
            return;
        }
        let (have, keys) = self.last.writes.known(context.settings.about.replicas.max(1));
        let wait = wait.with_acked(Some(have as u8)).with_flushed(self.last.writes.flushed());
        let Some(entry) = self.pending.at(position) else { return };
        // Without a timeout it ends when the client has disconnected.
        if wait.lacks_flushes() && !wait.is_over(now) && (wait.has_end() || !context.eof) {
            entry.work = Work::Wait(wait.checking(now).paused(now));
            let count =
                Broadcast::CountKeys { keyspaces: self.last.writes.flushed_keyspaces(), asks_all: true };
            return effects.driver_requests.push((number(position, 0), DriverRequest::Broadcast(count)));
        }
        let Some(keys) = keys.filter(|_| !wait.is_over(now)) else {
            entry.work = Work::Waited(wait);
            self.flow.remove_barrier();
            self.forget_writes(wait);
            return self.advance(context, effects);
        };
        // A number as the level counts only the replicas in the keyspace's home.
        let datacenters = context.settings.about.datacenters.as_ref();
        let exceeds_home = datacenters.is_some_and(|it| usize::from(wait.wanted()) > it.home_replicas);
        let read = Some(if exceeds_home { Level::All } else { Level::Exactly(wait.wanted()) });
        let options = RequestOptions {
            keyspace: context.settings.keyspace,
            read,
            write: None,
            version: None,
            is_in_session: false,
        };
        entry.work = Work::MultiKey(Box::new(MultiKey::new(
            ForEach::CountReplicas(wait.checking(now)),
            keys,
            options,
        )));
        self.continue_multi_key(context, effects);
    }

    /// All requests of the command at `position` are answered. Pauses it if it is a `WAIT` with too few replicas.
    pub(super) fn continue_wait(&mut self, position: u64, context: &Context) {
        let now = context.now.mono;
        let Some(entry) = self.pending.at(position) else { return };
        let Work::MultiKey(command) = &entry.work else { return };
        // Without a timeout it ends when the client has disconnected.
        let Some(wait) = command.wait() else { return };
        if wait.is_over(now) || context.eof && !wait.has_end() {
            return self.forget_writes(wait);
        }
        entry.work = Work::Wait(wait.paused(now));
        self.flow.add_barrier();
    }

    fn forget_writes(&mut self, wait: Wait) {
        if wait.has_enough() {
            self.last.writes.settle();
        }
    }
}
