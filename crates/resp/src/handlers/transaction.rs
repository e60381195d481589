//! Opens, fills and ends transactions.

use quorate_commands::{Args, Parse, Reply, Statement};

use super::keys::begin_change;
use crate::call::{Call, Command, Handled, Verb};
use crate::transaction::NotQueued;

pub(super) fn multi(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    if call.context.session.transaction.is_some() {
        // As in Redis, this error does not abort the transaction, so it is not returned.
        call.effects.counts.errors += 1;
        return call.reply(|w| w.error("ERR MULTI calls can not be nested"));
    }
    let open = call.context.session.transaction.insert(Box::default());
    if std::mem::take(&mut call.context.session.has_refused_watch) {
        open.abort(Some(&NotQueued::Watched));
    }
    call.ok()
}

pub(super) fn exec(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let open = call.context.session.transaction.take();
    if args.len() > 1 {
        return Err(
            "EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command".into(),
        );
    }
    let (key, change) = open.ok_or("ERR EXEC without MULTI")?.finish()?;
    begin_change(call, key, change)
}

pub(super) fn discard(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    call.context.session.transaction.take().ok_or("ERR DISCARD without MULTI")?;
    call.ok()
}

/// Adds the command to the open transaction.
pub(super) fn queue(call: &mut Call<'_>, command: &Command, args: &Args<'_>) -> Handled {
    let parse: Option<Parse> = match command.verb {
        Verb::Statement(parse) => Some(parse),
        _ if command.name == "select" && super::database::is_selected(call, args) => {
            Some(|_, _| Ok(Statement::Reply(Reply::OK)))
        }
        _ => None,
    };
    let context = call.context.for_parsing();
    let open = call.context.session.transaction.get_or_insert_default();
    let Err(why) = open.queue(command, parse, args, context) else {
        return call.reply(|w| w.status("QUEUED"));
    };
    open.abort(Some(&why));
    call.effects.counts.refused += 1;
    call.effects.counts.transactions_too_large += u64::from(why == NotQueued::TooLarge);
    Err(format!("ERR {why}."))
}
