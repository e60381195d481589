//! `FLUSHALL` and `FLUSHDB` truncate the listener's keyspace.
//!
//! In a pipeline, all earlier commands are answered first, and later ones wait.

use quorate_wire::RequestBody;

use super::Connection;
use crate::effects::Effects;
use crate::parse::Args;
use crate::pending::{Flush, Work, number};

impl Connection {
    pub(super) fn flush(&mut self, args: &Args<'_>, effects: &mut Effects) {
        let is_option = || args.is(1, "ASYNC") || args.is(1, "SYNC");
        if args.len() > 2 || args.len() == 2 && !is_option() {
            return self.syntax_error(effects);
        }
        self.push(Work::Flush(Flush::Waiting));
        self.advance(effects);
    }

    /// Starts the truncation if it is the oldest command.
    pub(super) fn begin_flush(&mut self, effects: &mut Effects) {
        let Some((position, Work::Flush(Flush::Waiting))) = self.pending.oldest() else { return };
        if let Some(entry) = self.pending.at(position) {
            entry.work = Work::Flush(Flush::Sent);
        }
        let (keyspace, level) = (self.settings.keyspace, self.request_options().write);
        let body = RequestBody::Truncate { keyspace, level, version: None, force: false };
        self.submit(number(position, 0), body, effects);
    }
}
