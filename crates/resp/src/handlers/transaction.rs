//! Opens, fills and ends transactions, and watches their keys.

use bytes::Bytes;
use quorate_commands::{Access, Args, Code, Error, Flag, Group, Reply, Statement};

use super::{any_keys, keyspace, per_key, program, selected};
use crate::call::{Call, Command, Handled, Verb};
use crate::program::Step;
use crate::settings::Settings;
use crate::transaction::{NotQueued, Reach, Transaction, Watched};

pub(super) fn multi(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    if call.context.session.transaction.is_some() {
        return fail_without_abort(call, "MULTI calls can not be nested");
    }
    let Settings { limits, keyspace, about, .. } = &*call.context.settings;
    let mut open = Transaction::new(match (about.is_serial, about.has_transactions) {
        (true, _) => Reach::Serial,
        (false, true) => Reach::AnyKeys,
        (false, false) => Reach::OneKey(limits.split),
    });
    match &call.context.session.watched {
        None => {}
        Some(Watched::Key(..)) if call.pipeline.watch().is_none() => {
            open.abort(Some(&NotQueued::WatchFailed));
        }
        Some(Watched::Key(watched, key)) if watched == keyspace => open.watch(key),
        Some(Watched::Keys(watched)) if watched == keyspace && open.takes_any_keys() => {}
        Some(Watched::Key(..) | Watched::Keys(_)) => open.abort(Some(&NotQueued::WatchedElsewhere)),
        Some(Watched::Refused) if open.takes_any_keys() => open.abort(Some(&NotQueued::WatchFailed)),
        Some(Watched::Refused) => open.abort(Some(&NotQueued::NotWatchedKey)),
    }
    call.context.session.transaction = Some(Box::new(open));
    call.ok()
}

/// Replies with one of the errors after which Redis keeps the transaction. An error that a handler returns would abort it.
fn fail_without_abort(call: &mut Call<'_>, error: &'static str) -> Handled {
    call.effects.counts.errors += 1;
    call.reply(|w| w.reply(&Error::from(error).into()))
}

pub(super) fn exec(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let open = call.context.session.transaction.take();
    let watched = call.context.session.watched.take_if(|_| open.is_some() || args.len() > 1);
    if args.len() > 1 {
        return Err(Error::fixed(
            Code::ExecAbort,
            "Transaction discarded because of: wrong number of arguments for 'exec' command",
        ));
    }
    let open = open.ok_or("EXEC without MULTI")?;
    if !open.is_aborted() && open.is_serial() != selected::is_serial(call) {
        return Err(Error::fixed(
            Code::ExecAbort,
            "Transaction discarded, nothing was executed: its keyspace was dropped.",
        ));
    }
    selected::exec(call, open.finish()?, watched.as_ref())
}

pub(super) fn discard(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    call.context.session.transaction.take().ok_or("DISCARD without MULTI")?;
    unwatch(call, args)
}

pub(super) fn watch(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    if call.context.session.transaction.is_some() {
        return fail_without_abort(call, "WATCH inside MULTI is not allowed");
    }
    selected::watch(call, args)
}

pub(super) fn unwatch(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    if call.context.session.transaction.is_some() {
        return program::queue(call, |open| open.add_reply(Reply::OK));
    }
    call.context.session.watched = None;
    call.ok()
}

/// Adds the command to the open transaction.
pub(super) fn queue(call: &mut Call<'_>, command: &Command, args: &Args<'_>) -> Handled {
    let context = call.context.for_parsing();
    if command.name == "flushall"
        && selected::is_serial(call)
        && let others = keyspace::others_to_flush(call)?
        && let Some(open) = call.context.session.transaction.as_mut().filter(|open| !open.is_aborted())
    {
        open.expect_flush_all();
        if !others.is_empty() {
            open.run_after_commit(args);
        }
    }
    program::queue(call, |open| match command.verb {
        Verb::Statement(parse) => match parse(args, context) {
            // A queued reply must not keep the whole input buffer alive.
            Ok(Statement::Reply(Reply::Bulk(echo))) => {
                open.add_reply(Reply::Bulk(Bytes::copy_from_slice(&echo)))
            }
            Ok(Statement::Reply(reply)) => open.add_reply(reply),
            Ok(Statement::Put(..) | Statement::PutEach(_))
                if (2..args.len()).any(|at| args.at(at).len() > context.value_bytes_max) =>
            {
                Err(NotQueued::ValueTooLarge(context.value_bytes_max))
            }
            Ok(Statement::Across(across))
                if !open.is_serial() && (!open.takes_any_keys() || across.needs_serial(command)) =>
            {
                Err(NotQueued::refused(&any_keys::refusal(&across, command)))
            }
            Ok(_)
                if !open.is_serial()
                    && let Some(result) = per_key::on_empty_key(args, command, context) =>
            {
                open.add_reply(result.unwrap_or_else(Reply::from))
            }
            Ok(statement) => open.add_command(command, &statement, args),
            // Redis would run this command, and the later ones may rely on it, as a `DEL` does after `SORT … STORE`.
            Err(error) if error.code == Code::Unsupported => Err(NotQueued::refused(&error)),
            // As in Redis, an invalid argument fails only its own command, in the reply to `EXEC`.
            Err(error) => open.add_reply(error.into()),
        },
        _ => queue_own(open, command, args),
    })
}

/// Adds a command that is no statement.
fn queue_own(open: &mut Transaction, command: &Command, args: &Args<'_>) -> Result<(), NotQueued> {
    let is_in_program = command.has(Flag::InTransactions);
    // Logins and subscriptions change what the connection may send, or how it replies.
    let changes_session = [Flag::Secret, Flag::Subscribes, Flag::WhileSubscribed, Flag::ChangesReplies];
    let can_follow = command.access == Access::None
        && command.group != Group::Quorate
        && !changes_session.iter().any(|flag| command.has(*flag));
    let name = || args.text(0).to_uppercase();
    if !is_in_program && !can_follow {
        Err(NotQueued::Unsupported(name()))
    } else if !open.is_serial() && (!is_in_program || command.has(Flag::SerialPrograms)) {
        Err(NotQueued::NeedsSerial(name()))
    } else if !is_in_program {
        open.add_after_commit(args)
    } else if command.access == Access::Write {
        open.add_step(None, Step::flush(args))
    } else {
        open.add_step(None, Step::without_key(args))
    }
}
