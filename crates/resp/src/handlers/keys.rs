//! Chooses the requests for commands on keys. What the commands mean is defined in `quorate-commands`.

use bytes::Bytes;
use quorate_commands::{Args, Atomic, Keys, Part, Reply, SYNTAX_ERROR, Statement, unsupported};
use quorate_types::{Consistency, Token};

use crate::call::{Call, Handled};
use crate::change::Change;
use crate::deletion::AtomicPlan;
use crate::key_request::{KeyRequest, Operation, RequestOptions};
use crate::limits::Split;
use crate::multi_key::{ForEach, MultiKey};
use crate::pending::Work;
use crate::program::Step;
use crate::rename::Rename;
use crate::wait::Wait;

/// Starts a parsed command outside a transaction.
pub(super) fn start(call: &mut Call<'_>, statement: Statement, args: &Args<'_>, keys: Keys) -> Handled {
    if call.context.settings.about.is_serial {
        return super::serial::run_command(call, &statement, args);
    }
    let options = call.context.request_options();
    match statement {
        Statement::Reply(reply) => call.reply(|w| w.reply(&reply)),
        Statement::Get => call.begin(Operation::Get, args.bytes(1), options, |key| options.get(key)),
        Statement::Read(read) => get(call, Operation::Read(read), args.bytes(keys.first as usize)),
        Statement::GetEx(expiry) => get(call, Operation::GetEx { expiry, found: None }, args.bytes(1)),
        Statement::Persist => get(call, Operation::Persist { expires: false }, args.bytes(1)),
        Statement::Put(value, expiry) => {
            call.begin(Operation::Set, args.bytes(1), options, |key| options.put(key, value, expiry))
        }
        Statement::Expire(expiry) => {
            call.begin(Operation::Expire, args.bytes(1), options, |key| options.expire(key, expiry))
        }
        Statement::Atomic(atomic) => begin_change(call, args.bytes(1), atomic),
        Statement::Across(_) if args.is(0, "RENAME") => rename(call, args),
        Statement::Across(across) => {
            call.effects.counts.refused += 1;
            Err(across.refusal())
        }
        Statement::Write(_) => super::program::run_command(call, &statement, args),
        Statement::GetEach(_) => on_each(call, ForEach::Get, args),
        Statement::PutEach(_) => on_each(call, ForEach::Set, args),
        Statement::CountExisting(_) => on_each(call, ForEach::Exists, args),
        Statement::Unlink => on_each(call, ForEach::Unlink, args),
        Statement::Delete => {
            let datacenters = call.context.settings.about.datacenters.as_ref();
            let plan =
                call.context.policy.and_then(|policy| AtomicPlan::of(policy, datacenters, options.write));
            on_each(call, ForEach::Del(plan), args)
        }
    }
}

/// Starts an operation whose first request is a read.
fn get(call: &mut Call<'_>, operation: Operation, key: Bytes) -> Handled {
    let options = call.context.request_options();
    call.begin(operation, key, options, |key| options.get(key))
}

/// Starts one request for each key. `MGET` replies with an array even for one key.
fn on_each(call: &mut Call<'_>, each: ForEach, args: &Args<'_>) -> Handled {
    let options = call.context.request_options();
    if args.len() > 2 || each == ForEach::Get {
        return call.start(Work::MultiKey(Box::new(MultiKey::new(each, args.owned(), options))));
    }
    let (operation, body) = each.begin(args.bytes(1), Bytes::new, options);
    call.begin(operation, args.bytes(1), options, |_| body)
}

fn begin_change(call: &mut Call<'_>, key: Bytes, statement: Atomic) -> Handled {
    let change = Change::of(&statement);
    if statement.commands.is_empty() {
        return call.reply(|w| change.reply(&[], w));
    }
    let options = call.context.request_options();
    let body = options.change(key.clone(), statement.commands);
    call.login.authorize_change(&key, &body, &call.context.settings, call.effects)?;
    call.begin(Operation::Change(change), key, options, |_| body)
}

/// Runs alone on its connection, because it must keep its order with the commands on two keys.
fn rename(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    if call.context.settings.limits.split != Split::All {
        call.effects.counts.refused += 1;
        let why = "it would not be atomic, as each key has its own replicas. With resp.split = \"all\", it copies and then deletes";
        return Err(unsupported("RENAME", why));
    }
    call.effects.counts.splits += 1;
    let (from, to, level) = (args.bytes(1), args.bytes(2), Some(Consistency::Linearizable));
    let options =
        RequestOptions { read: level, write: level, is_in_session: false, ..call.context.request_options() };
    let (token, read) = (Token::of(&to, call.context.settings.hash_seed).0, options.get(from.clone()));
    let request = KeyRequest::new(Operation::Rename(Box::new(Rename::new(from))), token, to, &read, options);
    call.start(Work::DeferredOne(Box::new((request, read))))
}

/// Estimates the memory of key, value, record header, hash table slot and allocation.
pub(super) fn memory_usage(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    const HEADER_SLOT_ALLOCATION: usize = 13 + 2 + 18 + 16;
    if args.len() > 3 && (args.len() != 5 || !args.is(3, "SAMPLES") || args.number(4)? < 0) {
        return Err(SYNTAX_ERROR.into());
    }
    if call.context.settings.about.is_serial {
        return super::serial::begin(call, Operation::SmallReply, Step::without_key(args).into());
    }
    let overhead = args.at(2).len() + HEADER_SLOT_ALLOCATION;
    let usage = Statement::read(Part::Value, move |key| {
        Ok(key.value.as_ref().map_or(Reply::Null, |value| Reply::count(overhead + value.len())))
    });
    start(call, usage, args, Keys::SECOND)
}

pub(super) fn wait(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let wanted = args.number(1)?;
    let timeout_ms = args.integer(2).ok_or("ERR timeout is not an integer or out of range")?;
    let timeout_ms = u64::try_from(timeout_ms).or(Err("ERR timeout is negative"))?;
    call.start(Work::Wait(Wait::new(wanted, call.context.settings.about.replicas, timeout_ms)))
}
