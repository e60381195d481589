//! Starts scripts, transactions and other programs that may use any keys.
//!
//! In a serial keyspace they go to its queue. In an ordinary one, each is [a transaction](crate::any_keys).

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use quorate_auth::Rights;
use quorate_commands::{Across, Args, Error, Reply, Script, is_absent_token, transaction_start, unsupported};
use quorate_types::Limit;
use quorate_wire::{Program, RequestBody, Writes};

use super::{follow_up, program};
use crate::any_keys::{AnyKeysCommand, ByKey};
use crate::call::{Call, Command, Handled};
use crate::census::Census;
use crate::flush::Flush;
use crate::follow_up::{Form, Run};
use crate::key_request::KeyRequest;
use crate::operation::Operation;
use crate::pending::Work;
use crate::program::{KeyAudit, Step};
use crate::script_cache::Traits;
use crate::transaction::{Block, NO_TRANSACTIONS, Watched};

/// A part of `transaction_size_max`: the keys that one connection watches, each with some overhead.
const WATCHED_BYTES_MAX: usize = 1 << 20;
const WATCHED_KEY_BYTES: usize = 128;

/// The step of a script that declares the arguments at `keys`. Its arguments begin with them.
pub(super) fn script_step(
    call: &mut Call<'_>,
    mut script: Script,
    args: &Args<'_>,
    keys: Range<usize>,
) -> Result<Step, Error> {
    (script.keys, script.arguments) =
        (keys.len(), (keys.start..args.len()).map(|at| args.bytes(at)).collect());
    program::script_step(call, script, keys.map(|at| args.bytes(at)))
}

/// Runs or queues a script that declares the arguments at `keys`.
pub(super) fn script(
    call: &mut Call<'_>,
    script: Script,
    args: &Args<'_>,
    keys: Range<usize>,
    Traits { may_ask, needs_receivers, may_flush_all, .. }: Traits,
) -> Handled {
    let step = script_step(call, script, args, keys)?;
    if call.context.session.transaction.is_some() {
        return program::queue(call, |open| {
            if may_ask {
                open.expect_questions();
            }
            if needs_receivers {
                open.expect_receivers();
            }
            if may_flush_all {
                open.expect_flush_all();
            }
            open.add_step(None, step)
        });
    }
    let check = may_flush_all.then(|| check_before_flush_all(call)).flatten();
    if may_ask || needs_receivers || check.is_some() {
        let run = Run { form: Form::Script, program: step.into(), needs_receivers, one_key: None };
        return follow_up::begin(call, run, BTreeMap::new(), check, start_run);
    }
    begin(call, Operation::Program, step.into())
}

/// Starts the program of a follow-up, for the first time or with a further answer.
pub(super) fn start_run(call: &mut Call<'_>, Run { form, program, .. }: Run) -> Handled {
    begin(call, if form == Form::Script { Operation::Program } else { Operation::Transaction }, program)
}

pub(super) fn begin(call: &mut Call<'_>, operation: Operation, program: Program) -> Handled {
    if matches!(operation, Operation::Transaction) {
        // Its first instruction has no reply.
        call.pipeline.count_deliveries(&program.instructions[1..], &call.context.settings.about);
    }
    if !call.context.settings.about.is_serial {
        return begin_transaction(call, operation, program, None);
    }
    let mut body = request(call, program)?;
    if let RequestBody::Program { keyspace, key, program } = &mut body {
        // This takes the request straight to the shard that has the queue.
        let known = &mut call.context.journal_key;
        known.take_if(|(of, _)| of != keyspace);
        *key =
            Some(known.get_or_insert_with(|| (*keyspace, quorate_serial::journal_key(*keyspace))).1.clone());
        call.pipeline.note_program(program);
    }
    let request = KeyRequest::new(operation, 0, Bytes::new(), &body, call.context.request_options());
    call.pipeline.start_unordered(request, body, call.context, call.effects);
    Ok(())
}

/// Starts a program in an ordinary keyspace.
pub(super) fn begin_transaction(
    call: &mut Call<'_>,
    operation: Operation,
    program: Program,
    by_key: Option<ByKey>,
) -> Handled {
    let body = request(call, program)?;
    let request = KeyRequest::new(operation, 0, Bytes::new(), &body, call.context.request_options());
    if let RequestBody::Program { program, .. } = body {
        let command = AnyKeysCommand::new(
            request,
            *program,
            by_key,
            call.context.settings.hash_seed,
            &call.context.scripts,
        );
        call.pipeline.start_any_keys(command, call.context, call.effects);
    }
    Ok(())
}

/// The request for `program`, which reports the keys that it does not name if the audit log needs them.
#[inline]
fn request(call: &mut Call<'_>, program: Program) -> Result<RequestBody, Error> {
    let mut body = program::request(call, None, program)?;
    if !call.login.unaudited().contains(Rights::READ_WRITE)
        && let RequestBody::Program { keyspace, program, .. } = &mut body
        && let Some(audit) = KeyAudit::of(call.login, program)
    {
        call.effects.access.extend(audit.request_report(program, call.pipeline.next_number(), *keyspace));
    }
    Ok(body)
}

/// The error of a command that this ordinary keyspace does not offer.
pub(super) fn refusal(across: &Across, row: &Command) -> Error {
    if across.needs_serial(row) { across.refusal() } else { unsupported(across.what(), NO_TRANSACTIONS) }
}

pub(super) fn watch(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let wanted = Watched::Keys(call.context.settings.keyspace);
    if call.context.session.watched.is_none() {
        call.pipeline.begin_watching();
        call.context.session.watched_at = call.context.now.mono;
    }
    let keys: Box<[Bytes]> = (1..args.len()).map(|at| Bytes::copy_from_slice(args.at(at))).collect();
    let earlier = call.pipeline.watch_tokens().keys();
    let is_too_large =
        earlier.chain(&keys).map(|key| WATCHED_KEY_BYTES + key.len()).sum::<usize>() > WATCHED_BYTES_MAX;
    if is_too_large
        || *call.context.session.watched.get_or_insert(Watched::Keys(call.context.settings.keyspace))
            != wanted
    {
        call.context.session.watched = Some(Watched::Refused);
        call.effects.counts.refused += 1;
        if is_too_large {
            call.effects.counts.limits.push(Limit::TransactionSize);
        }
        return Err(Error::exceeds(
            Limit::TransactionSize,
            format!(
                "a connection watches at most {WATCHED_BYTES_MAX} bytes of keys (transaction_size_max), all in \
                 one database. Send UNWATCH to start over."
            ),
        ));
    }
    begin(call, Operation::WatchKeys(keys), Step::without_key(args).into())
}

/// Starts the program of a transaction, which depends on the keys that are `watched`.
pub(super) fn exec(call: &mut Call<'_>, mut block: Block, watched: Option<&Watched>) -> Handled {
    let (_, mut program) = block.programs.remove(0);
    // The replies of writes can reveal values, and the user may have lost a permission since the commands were queued.
    let needs = if program.writes == Writes::Never { Rights::READ } else { Rights::READ_WRITE };
    if !call.login.rights_in(call.context.settings.keyspace).contains(needs) {
        call.login.authorize("exec", needs, Vec::new(), &call.context.settings, call.effects)?;
    }
    let tokens = watched.map(|_| call.pipeline.watch_tokens()).into_iter().flatten();
    // A key that was missing may have been written, deleted and purged since, and would look exactly as it did.
    if tokens.clone().any(|(_, token)| is_absent_token(token))
        && call.context.purges.has_passed(call.context.session.watched_at, call.context.now.mono)
    {
        return call.reply(|w| w.reply(&Reply::NullArray));
    }
    program.instructions.insert(0, transaction_start(tokens));
    let check = block.may_flush_all.then(|| check_before_flush_all(call)).flatten();
    if block.needs_follow_up || check.is_some() {
        let run =
            Run { form: Form::Transaction, program, needs_receivers: block.needs_receivers, one_key: None };
        return follow_up::begin(call, run, block.after_commit, check, start_run);
    }
    begin(call, Operation::Transaction, program)
}

/// What must succeed before a script or transaction with `FLUSHALL` starts, if anything.
fn check_before_flush_all(call: &Call<'_>) -> Option<Work> {
    let check = Flush::new(Vec::new(), Census::before_flush_all(&call.context.settings))?;
    Some(Work::Flush(Box::new(check)))
}
