//! Opens, fills and ends transactions, and watches their key.

use bytes::Bytes;
use quorate_commands::{Args, Reply, Statement};
use quorate_types::Consistency;
use quorate_wire::{Instruction, RequestBody};

use super::program;
use crate::call::{Call, Command, Handled, Verb};
use crate::key_request::Operation;
use crate::multi_key::MultiKey;
use crate::pending::Work;
use crate::program::Step;
use crate::settings::Settings;
use crate::split::SplitTransaction;
use crate::transaction::{Block, NotQueued, Transaction, Watched};

pub(super) fn multi(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    if call.context.session.transaction.is_some() {
        return fail_without_abort(call, "ERR MULTI calls can not be nested");
    }
    let Settings { about, limits, keyspace, .. } = &*call.context.settings;
    let mut open = if about.is_serial { Transaction::on_any_keys() } else { Transaction::new(limits.split) };
    match &call.context.session.watched {
        None => {}
        Some(Watched::Key(..)) if call.pipeline.watch().is_none() => {
            open.abort(Some(&NotQueued::WatchFailed));
        }

        Some(Watched::Key(watched, key)) if watched == keyspace => open.watch(key),
        Some(Watched::Keys(watched)) if watched == keyspace => {}
        Some(_) => open.abort(Some(&NotQueued::NotWatchedKey)),
    }
    call.context.session.transaction = Some(Box::new(open));
    call.ok()
}

/// Replies with one of the errors after which Redis keeps the transaction. An error that a handler returns would abort it.
fn fail_without_abort(call: &mut Call<'_>, error: &str) -> Handled {
    call.effects.counts.errors += 1;
    call.reply(|w| w.error(error))
}

pub(super) fn exec(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let open = call.context.session.transaction.take();
    let watched = call.context.session.watched.take_if(|_| open.is_some() || args.len() > 1);
    if args.len() > 1 {
        return Err(
            "EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command".into(),
        );
    }
    let open = open.ok_or("ERR EXEC without MULTI")?;
    if !open.is_aborted() && open.takes_any_keys() != call.context.settings.about.is_serial {
        return Err("EXECABORT Transaction discarded, nothing was executed: its keyspace was dropped.".into());
    }
    let mut block = open.finish()?;
    if call.context.settings.about.is_serial {
        return super::serial::exec(call, block.programs.remove(0).1, watched.as_ref());
    }
    for (key, program) in &block.programs {
        program::audit_scripts(call, key.as_ref(), program)?;
    }
    if block.programs.len() > 1 {
        return split(call, block);
    }
    let (key, mut program) = block.programs.remove(0);
    if key.is_none()
        && let Some(replies) = program.instructions.iter().map(known_reply).collect()
    {
        return call.reply(|w| w.reply(&Reply::Array(replies)));
    }
    program.watch = watched.and(call.pipeline.watch());
    // A key that had a value would have another version now, or none. A missing one may look exactly as it did.
    if program.watch.is_some_and(|watch| !watch.exists)
        && call.context.purges.has_passed(call.context.session.watched_at, call.context.now.mono)
    {
        return call.reply(|w| w.reply(&Reply::NullArray));
    }
    program.needs_upgrade |= program.watch.is_some();
    program::begin_transaction(call, key, program, block.declarations)
}

fn known_reply(instruction: &Instruction) -> Option<Reply> {
    if let Instruction::Reply(reply) = instruction { Some(reply.clone()) } else { None }
}

fn split(call: &mut Call<'_>, Block { programs, commands, .. }: Block) -> Handled {
    let requests = programs.into_iter().map(|(key, program)| program::request(call, key, program));
    let split = SplitTransaction::new(requests.collect::<Result<_, _>>()?, commands);
    call.effects.counts.splits += 1;
    call.start(Work::MultiKey(Box::new(MultiKey::of_transaction(split, call.context.request_options()))))
}

pub(super) fn discard(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    call.context.session.transaction.take().ok_or("ERR DISCARD without MULTI")?;
    unwatch(call, args)
}

pub(super) fn watch(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    if call.context.session.transaction.is_some() {
        return fail_without_abort(call, "ERR WATCH inside MULTI is not allowed");
    }
    if call.context.settings.about.is_serial {
        return super::serial::watch(call, args);
    }
    let (keyspace, key) = (call.context.settings.keyspace, Bytes::copy_from_slice(args.at(1)));
    let wanted = Watched::Key(keyspace, key.clone());
    // A client that calls `WATCH` again after a failure has started over.
    let earlier =
        call.context.session.watched.take_if(|earlier| *earlier != wanted || call.pipeline.watch().is_some());
    if (2..args.len()).any(|at| args.at(at) != key)
        || earlier.as_ref().is_some_and(|earlier| *earlier != wanted)
    {
        call.context.session.watched = Some(Watched::Refused);
        call.effects.counts.refused += 1;
        return Err(format!("UNSUPPORTED {}. Send UNWATCH to start over.", NotQueued::NotWatchedKey));
    }
    call.context.session.watched = Some(wanted);
    if earlier.is_some() {
        return call.ok();
    }
    call.context.session.watched_at = call.context.now.mono;
    let read = |key| RequestBody::Get { keyspace, key, level: Some(Consistency::Linearizable) };
    call.begin(Operation::Watch, key, call.context.request_options(), read)
}

pub(super) fn unwatch(call: &mut Call<'_>, _: &Args<'_>) -> Handled {
    call.context.session.watched = None;
    call.ok()
}

/// Adds the command to the open transaction.
pub(super) fn queue(call: &mut Call<'_>, command: &Command, args: &Args<'_>) -> Handled {
    let context = call.context.for_parsing();
    let has_no_effect =
        command.name == "unwatch" || command.name == "select" && super::database::is_selected(call, args);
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
            Ok(Statement::Across(across)) if !open.takes_any_keys() => {
                Err(NotQueued::refused(&across.refusal()))
            }
            Ok(statement) => open.add_command(command, &statement, args),
            // Redis would run this command, and the later ones may rely on it, as a `DEL` does after `SORT … STORE`.
            Err(error) if error.starts_with("UNSUPPORTED ") => Err(NotQueued::refused(&error)),
            // As in Redis, an invalid argument fails only its own command, in the reply to `EXEC`.
            Err(error) => open.add_reply(Reply::Error(error)),
        },
        _ if has_no_effect => open.add_reply(Reply::OK),
        _ if matches!(command.name, "publish" | "time")
            || command.name == "keys" && open.takes_any_keys() =>
        {
            open.add_step(None, Step::without_key(args))
        }
        _ => Err(NotQueued::Unsupported(args.text(0).to_uppercase())),
    })
}
