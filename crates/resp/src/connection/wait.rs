//! `WAIT`: the number of replicas that have the connection's writes.
//!
//! The number of acknowledgements is known from the responses. If it is too low, each key is read from the requested number of
//! replicas, with read repair, and then explained to count the replicas that have it. This is repeated with pauses until there
//! are enough or the timeout ends, as replicas may become available.

use quorate_types::Level;

use super::Connection;
use crate::effects::Effects;
use crate::key_request::RequestOptions;
use crate::multi_key::{ForEach, MultiKey};
use crate::parse::Args;
use crate::pending::Work;
use crate::wait::Wait;

impl Connection {
    pub(super) fn wait(&mut self, args: &Args<'_>, effects: &mut Effects) {
        match (args.integer(1), args.integer(2).map(u64::try_from)) {
            (None, _) => self.not_a_number(effects),
            (_, None) => self.error("ERR timeout is not an integer or out of range", effects),
            (_, Some(Err(_))) => self.error("ERR timeout is negative", effects),
            (Some(wanted), Some(Ok(timeout_ms))) => {
                self.push(Work::Wait(Wait::new(wanted, self.settings.about.replicas, timeout_ms)));
                self.advance(effects);
            }
        }
    }

    /// Whether the oldest command is a paused `WAIT`, which needs [`Connection::on_tick`].
    pub fn awaits_replicas(&self) -> bool {
        matches!(self.pending.oldest(), Some((_, Work::Wait(_))))
    }

    /// Continues the oldest command if it is a `WAIT` and not paused.
    pub(super) fn begin_wait(&mut self, effects: &mut Effects) {
        let now = self.now.mono;
        let Some((position, &Work::Wait(wait))) = self.pending.oldest() else { return };
        if wait.is_paused(now) {
            return;
        }
        let (have, keys) = self.last.writes.known(self.settings.about.replicas.max(1));
        let wait = wait.with_acked(Some(have as u8));
        let Some(entry) = self.pending.at(position) else { return };
        let Some(keys) = keys.filter(|_| !wait.is_over(now)) else {
            entry.work = Work::Count(wait.reply());
            self.flow.remove_barrier();
            self.forget_writes(wait);
            return self.advance(effects);
        };
        let read = Some(Level::Exactly(wait.wanted()));
        let options = RequestOptions {
            keyspace: self.settings.keyspace,
            read,
            write: None,
            version: None,
            is_in_session: false,
        };
        entry.work =
            Work::MultiKey(Box::new(MultiKey::new(ForEach::Held(wait.checking(now)), keys, options)));
        self.continue_multi_key(effects);
    }

    /// All requests of the command at `position` are answered. Pauses it if it is a `WAIT` with too few replicas.
    pub(super) fn continue_wait(&mut self, position: u64) {
        let now = self.now.mono;
        let Some(entry) = self.pending.at(position) else { return };
        let Work::MultiKey(command) = &entry.work else { return };
        // Without a timeout it ends when the client has disconnected.
        let Some(wait) = command.wait() else { return };
        if wait.is_over(now) || self.eof && !wait.has_end() {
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
