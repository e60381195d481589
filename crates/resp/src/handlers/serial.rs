//! Starts the commands of a serial keyspace. Each is a program, whatever keys it has.
//!
//! All programs of such a keyspace go to one queue of the node, which keeps their order. So none waits here for an earlier one.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use quorate_auth::Rights;
use quorate_commands::{
    Access, Args, Error, Reply, Script, Statement, is_absent_token, transaction_start, used_keys,
};
use quorate_types::{Limit, Token};
use quorate_wire::{Program, RequestBody, Writes};

use super::{follow_up, program};
use crate::call::{Call, Command, Handled};
use crate::census::Census;
use crate::effects::AccessEvent;
use crate::flush::Flush;
use crate::follow_up::{Form, Run};
use crate::key_request::KeyRequest;
use crate::operation::Operation;
use crate::pending::Work;
use crate::program::Step;
use crate::request_options::RequestOptions;
use crate::script_cache::Traits;
use crate::transaction::{Block, Watched};

/// A part of `transaction_size_max`: the keys that one connection watches, each with some overhead.
const WATCHED_BYTES_MAX: usize = 1 << 20;
const WATCHED_KEY_BYTES: usize = 128;

/// Starts a parsed command outside a transaction.
#[expect(clippy::needless_pass_by_value, reason = "it has the signature of `per_key::command`")]
pub(super) fn command(call: &mut Call<'_>, statement: Statement, args: &Args<'_>, _: &Command) -> Handled {
    let mut program = Program::from(Step::command(&statement, args));
    let operation = match &statement {
        Statement::Reply(reply) => return call.reply(|w| w.reply(reply)),
        Statement::Across(across) if across.may_block && !call.context.eof => Operation::Blocking,
        // Nobody would end the wait of a client that has left already. In a transaction, no command waits.
        Statement::Across(across) if across.may_block => {
            program.instructions.insert(0, transaction_start(std::iter::empty()));
            Operation::Program
        }
        Statement::Atomic(atomic) => {
            // An option such as that of `SET … GET` reads, although the command needs only the permission to write.
            let change = call.context.request_options().change(args.bytes(1), atomic.commands.clone());
            call.login.authorize_change(&args.bytes(1), &change, &call.context.settings, call.effects)?;
            Operation::Program
        }
        // These reply with a status or a number. The writes that return elements are removals.
        Statement::Put(..)
        | Statement::PutEach(_)
        | Statement::Expire(_)
        | Statement::Delete
        | Statement::Unlink => Operation::SmallReply,
        Statement::Write(_) if statement.writes() == Writes::Usually => Operation::SmallReply,
        _ => Operation::Program,
    };
    begin(call, operation, program)
}

/// Starts an operation whose first request `body` makes. That takes another way to the keyspace's queue than the programs
/// before and after it, so it runs alone.
pub(super) fn request(
    call: &mut Call<'_>,
    operation: Operation,
    key: Bytes,
    options: RequestOptions,
    body: impl FnOnce(Bytes) -> RequestBody,
) -> Handled {
    let (token, body) = (Token::of(&key, call.context.settings.hash_seed).0, body(key.clone()));
    let mut request = KeyRequest::new(operation, token, key, &body, options);
    request.is_alone = true;
    call.start(Work::DeferredOne(Box::new((request, body))))
}

/// Starts a `PUBLISH` that follows writes as a program, whose message leaves with its reply. So the later commands need not wait for
/// it, and share the commit of those writes.
pub(super) fn publish(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    let mut program = Program::from(Step::without_key(args));
    // As a write, it fails with the others of its batch.
    program.writes = Writes::OnlyDeletes;
    begin(call, Operation::SmallReply, program)
}

pub(super) fn memory_usage(call: &mut Call<'_>, args: &Args<'_>) -> Handled {
    begin(call, Operation::SmallReply, Step::without_key(args).into())
}

/// Starts a program that uses no key.
pub(super) fn without_key(call: &mut Call<'_>, program: Program) -> Handled {
    begin(call, Operation::Program, program)
}

/// Runs or queues a script that declares the arguments at `keys`. Its arguments begin with them.
pub(super) fn script(
    call: &mut Call<'_>,
    mut script: Script,
    args: &Args<'_>,
    keys: Range<usize>,
    Traits { may_ask, needs_receivers, may_flush_all, .. }: Traits,
) -> Handled {
    (script.keys, script.arguments) =
        (keys.len(), (keys.start..args.len()).map(|at| args.bytes(at)).collect());
    let step = program::script_step(call, script, keys.map(|at| args.bytes(at)))?;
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

fn begin(call: &mut Call<'_>, operation: Operation, program: Program) -> Handled {
    if matches!(operation, Operation::Transaction) {
        // Its first instruction has no reply.
        call.pipeline.count_deliveries(&program.instructions[1..], &call.context.settings.about);
    }
    let mut body = program::request(call, None, program)?;
    if let RequestBody::Program { keyspace, key, program } = &mut body {
        // This takes the request straight to the shard that has the queue.
        let known = &mut call.context.journal_key;
        known.take_if(|(of, _)| of != keyspace);
        *key =
            Some(known.get_or_insert_with(|| (*keyspace, quorate_serial::journal_key(*keyspace))).1.clone());
        call.pipeline.note_program(program);
        if !call.login.unaudited().contains(Rights::READ_WRITE) {
            audit_found_keys(call, program);
        }
    }
    let request = KeyRequest::new(operation, 0, Bytes::new(), &body, call.context.request_options());
    call.pipeline.start_unordered(request, body, call.context, call.effects);
    Ok(())
}

/// Has `program` report the keys that it does not name, if the audit log needs them.
#[cold]
fn audit_found_keys(call: &mut Call<'_>, program: &mut Program) {
    let (user, least) = match [Rights::READ, Rights::WRITE].map(|rights| call.login.audited_user(rights)) {
        [Some(user), _] => (user, Access::Read),
        [_, Some(user)] if program.may_write => (user, Access::Write),
        _ => return,
    };
    let Some(name) = used_keys::finder(program) else { return };
    used_keys::request_report(program, least);
    let (number, keyspace) = (call.pipeline.next_number(), call.context.settings.keyspace);
    call.effects.access.push(AccessEvent::KeysFollow { number, user: user.clone(), name, keyspace });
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
