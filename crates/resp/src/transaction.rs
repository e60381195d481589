//! The commands between `MULTI` and `EXEC`. They run as one change, so they must all be on one key.

use bytes::Bytes;
use quorate_commands::{Args, Atomic, Context, Parse, Reply, Spec, Statement};

use crate::change::Change;
use crate::unsupported::RefusalReason;

/// Bytes of the commands of a transaction.
pub(crate) const TRANSACTION_BYTES_MAX: usize = 16 << 20;
const COMMANDS_MAX: usize = quorate_wire::Command::PER_CHANGE_MAX;

/// The commands that were queued since `MULTI`, or the reason why `EXEC` will fail.
#[derive(Debug, Default)]
pub(crate) struct Transaction {
    key: Option<Bytes>,
    statements: Vec<Atomic>,
    commands: usize,
    bytes: usize,
    /// The reply to `EXEC` after a command was refused.
    aborted: Option<String>,
}

/// Why a transaction that Redis would run is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NotQueued {
    #[error("MULTI with more than one key is not offered: {}", RefusalReason::SeveralKeys.text())]
    SecondKey,
    /// Clients that send `WATCH` without awaiting its reply rely on it.
    #[error("it follows WATCH, which is not offered: {}", RefusalReason::Watch.text())]
    Watched,
    #[error(
        "{0} is not offered in MULTI, which takes commands on the value and expiry of one key. Send it on its own"
    )]
    Unsupported(String),
    #[error(
        "a transaction has at most {COMMANDS_MAX} commands and {TRANSACTION_BYTES_MAX} bytes (transaction_size_max). Split it"
    )]
    TooLarge,
}

impl Transaction {
    /// Adds a command, or refuses it if it has no `parse`. After an error, the caller aborts the transaction.
    pub(crate) fn queue<Verb>(
        &mut self,
        command: &Spec<Verb>,
        parse: Option<Parse>,
        args: &Args<'_>,
        context: Context,
    ) -> Result<(), NotQueued> {
        if self.aborted.is_some() {
            return Ok(());
        }
        for at in command.key_positions(args.len()) {
            if *self.key.get_or_insert_with(|| Bytes::copy_from_slice(args.at(at))) != args.at(at) {
                return Err(NotQueued::SecondKey);
            }
        }
        self.bytes += (0..args.len()).map(|at| args.at(at).len() + size_of::<Bytes>()).sum::<usize>();
        if self.bytes > TRANSACTION_BYTES_MAX {
            return Err(NotQueued::TooLarge);
        }
        let (frame, spans) = args.copied();
        let parse = parse.ok_or_else(|| NotQueued::Unsupported(args.text(0).to_uppercase()))?;
        let statement = parse(&Args::new(&frame, 0, spans), context);
        // As in Redis, an invalid argument fails only its own command, in the reply to `EXEC`.
        let statement = statement.unwrap_or_else(|error| Statement::Reply(Reply::Error(error))).into_atomic();
        if command.name.starts_with("restore") {
            // Its value is a decompressed copy, and not a part of the arguments.
            self.bytes += statement.commands.iter().map(quorate_wire::Command::bytes).sum::<usize>();
        }
        self.commands += statement.commands.len().max(1);
        self.statements.push(statement);
        if self.commands > COMMANDS_MAX || self.bytes > TRANSACTION_BYTES_MAX {
            Err(NotQueued::TooLarge)
        } else {
            Ok(())
        }
    }

    /// Drops the commands. `EXEC` repeats the reason, as many clients show only its error.
    pub(crate) fn abort(&mut self, why: Option<&NotQueued>) {
        let aborted = self.aborted.take().unwrap_or_else(|| match why {
            Some(why) => format!("EXECABORT Transaction discarded, nothing was executed: {why}."),
            None => "EXECABORT Transaction discarded because of previous errors.".into(),
        });
        *self = Transaction { aborted: Some(aborted), ..Transaction::default() };
    }

    /// Bytes of the queued commands.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Its key and change, or the error of `EXEC`.
    pub(crate) fn finish(self) -> Result<(Bytes, Change), String> {
        self.aborted.map_or(Ok((self.key.unwrap_or_default(), Change::transaction(self.statements))), Err)
    }
}
