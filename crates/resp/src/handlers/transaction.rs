//! Opens, fills and ends transactions.

use quorate_commands::Args;

use super::keys::begin_change;
use crate::call::{Call, Handled};
use crate::table::{Command, Verb};
use crate::transaction::NotQueued;

/// `MULTI`, `EXEC` and `DISCARD`.
pub(super) fn transaction(call: &mut Call<'_>, verb: Verb, args: &Args<'_>) -> Handled {
    match (verb, call.context.session.transaction.take()) {
        (Verb::Multi, None) => {
            let open = call.context.session.transaction.insert(Box::default());
            if std::mem::take(&mut call.context.session.has_refused_watch) {
                open.abort(Some(&NotQueued::Watched));
            }
            call.ok()
        }
        // As in Redis, this error does not abort it.
        (Verb::Multi, open) => {
            call.context.session.transaction = open;
            call.effects.counts.errors += 1;
            call.reply(|w| w.error("ERR MULTI calls can not be nested"))
        }
        (Verb::Exec, _) if args.len() > 1 => {
            Err("EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command"
                .into())
        }
        (_, None) => Err(format!("ERR {} without MULTI", args.text(0).to_uppercase())),
        (Verb::Exec, Some(open)) => match open.finish() {
            Ok((key, change)) => begin_change(call, key, change),
            Err(aborted) => Err(aborted),
        },
        (_, Some(_)) => call.ok(),
    }
}

/// Adds the command to the open transaction. Returns `None` if there is none, or if the command is never queued.
pub(super) fn queue(call: &mut Call<'_>, command: &Command, args: &Args<'_>) -> Option<Handled> {
    let context = call.context.for_parsing();
    let open = call.context.session.transaction.as_mut()?;
    if matches!(command.verb, Verb::Multi | Verb::Exec | Verb::Discard | Verb::Reset | Verb::Quit) {
        return None;
    }
    let Err(why) = open.queue(command, args, context) else {
        return Some(call.reply(|w| w.status("QUEUED")));
    };
    open.abort(Some(&why));
    call.effects.counts.refused += 1;
    call.effects.counts.transactions_too_large += u64::from(why == NotQueued::TooLarge);
    Some(Err(format!("ERR {why}.")))
}
