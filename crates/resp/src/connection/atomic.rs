//! Atomic commands and transactions.

use bytes::Bytes;

use super::Connection;
use crate::change::{Change, Statement};
use crate::effects::Effects;
use crate::key_request::Operation;
use crate::parse::Args;
use crate::table::{Command, Verb};
use crate::transaction::NotQueued;

impl Connection {
    /// Runs one command as a change.
    pub(super) fn atomic(&mut self, verb: Verb, args: &Args<'_>, effects: &mut Effects) {
        let Some(statement) = Statement::parse(verb, args, self.now.wall_ms, &self.settings.limits) else {
            return self.syntax_error(effects);
        };
        effects.counts.errors += u64::from(statement.is_error());
        self.begin_change(args.bytes(1), Change::single(statement), effects);
    }

    fn begin_change(&mut self, key: Bytes, change: Change, effects: &mut Effects) {
        if change.commands().next().is_none() {
            return self.reply(|w| change.reply(&[], 0, w));
        }
        let options = self.request_options();
        let body = options.change(key.clone(), &change, None);
        if self.authorize_change(&key, &body, effects) {
            self.begin(Operation::Change(Box::new(change)), key, options, |_| body, effects);
        }
    }

    /// `MULTI`, `EXEC` and `DISCARD`.
    pub(super) fn transaction(&mut self, verb: Verb, args: &Args<'_>, effects: &mut Effects) {
        match (verb, self.session.transaction.take()) {
            (Verb::Multi, None) => {
                let open = self.session.transaction.insert(Box::default());
                if std::mem::take(&mut self.session.has_refused_watch) {
                    open.abort(Some(&NotQueued::Watched));
                }
                self.ok();
            }
            // As in Redis, this error does not abort it.
            (Verb::Multi, open) => {
                self.error("ERR MULTI calls can not be nested", effects);
                self.session.transaction = open;
            }
            (Verb::Exec, _) if args.len() > 1 => self.error(
                "EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command",
                effects,
            ),
            (_, None) => self.error(&format!("ERR {} without MULTI", args.text(0).to_uppercase()), effects),
            (Verb::Exec, Some(open)) => match open.finish() {
                Ok((key, change)) => self.begin_change(key, change, effects),
                Err(aborted) => self.error(&aborted, effects),
            },
            (_, Some(_)) => self.ok(),
        }
    }

    /// Adds the command to the open transaction; returns whether it was answered.
    pub(super) fn queue(&mut self, command: &Command, args: &Args<'_>, effects: &mut Effects) -> bool {
        let Some(open) = &mut self.session.transaction else { return false };
        if matches!(command.verb, Verb::Multi | Verb::Exec | Verb::Discard | Verb::Reset | Verb::Quit) {
            return false;
        }
        match open.queue(command, args, self.now.wall_ms, &self.settings.limits) {
            Ok(()) => self.reply(|w| w.status("QUEUED")),
            Err(why) => {
                open.abort(Some(&why));
                effects.counts.refused += 1;
                effects.counts.transactions_too_large += u64::from(why == NotQueued::TooLarge);
                self.error(&format!("ERR {why}."), effects);
            }
        }
        true
    }
}
