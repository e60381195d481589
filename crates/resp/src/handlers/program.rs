//! Starts programs, or adds their steps to an open transaction.

use bytes::Bytes;
use quorate_auth::Rights;
use quorate_commands::{Args, Reply, Script, Statement};
use quorate_wire::{Instruction, Program, RequestBody, Writes};

use crate::call::{Call, Handled};
use crate::key_request::Operation;
use crate::key_search::{Declaration, KeySearch, rights_of};
use crate::program::Step;
use crate::transaction::{NotQueued, Transaction};

/// Runs a command on one key outside a transaction.
pub(super) fn run_command(call: &mut Call<'_>, statement: &Statement, args: &Args<'_>) -> Handled {
    let key_at = quorate_commands::find(args.at(0)).and_then(|command| command.key_positions(args).next());
    begin(call, Operation::Program, key_at.map(|at| args.bytes(at)), Step::command(statement, args).into())
}

/// Compiles a script, or queues that in the open transaction.
pub(super) fn compile_script(call: &mut Call<'_>, script: Script) -> Handled {
    let step = Step::script(script, Writes::Never);
    if call.context.session.transaction.is_none() {
        let begin = if call.context.settings.about.is_serial { super::serial::begin } else { begin_keyless };
        return begin(call, Operation::Program, step.into());
    }
    queue(call, |open| open.add_step(None, step))
}

/// Runs a script, or queues it in the open transaction.
pub(super) fn run_script(
    call: &mut Call<'_>,
    key: Option<Bytes>,
    mut script: Script,
    declaration: Declaration,
) -> Handled {
    let may_write = !script.is_read_only && call.login.may_write(call.context.settings.keyspace);
    if may_write {
        audit_write(call, key.as_slice())?;
    }
    let writes = if may_write { Writes::Usually } else { Writes::Never };
    if call.context.session.transaction.is_none() {
        return begin_search(
            call,
            Operation::Program,
            key,
            Step::script(script, writes).into(),
            vec![declaration],
        );
    }
    // A queued script must not keep the whole input buffer alive.
    for argument in &mut script.arguments {
        *argument = Bytes::copy_from_slice(argument);
    }
    queue(call, |open| open.add_script(declaration, Step::script(script, writes)))
}

/// Runs or queues a script of a serial keyspace, whose arguments begin with its keys.
pub(super) fn run_script_on_any_keys(call: &mut Call<'_>, mut script: Script) -> Handled {
    let may_write = !script.is_read_only && call.login.may_write(call.context.settings.keyspace);
    if may_write {
        audit_write(call, &script.arguments[..script.keys])?;
    }
    let writes = if may_write { Writes::Usually } else { Writes::Never };
    if call.context.session.transaction.is_none() {
        return super::serial::begin(call, Operation::Program, Step::script(script, writes).into());
    }
    for argument in &mut script.arguments {
        *argument = Bytes::copy_from_slice(argument);
    }
    queue(call, |open| open.add_step(None, Step::script(script, writes)))
}

/// Passes the key of a transaction's program to the audit log, if a script may write it and was not queued on it.
pub(super) fn audit_scripts(call: &mut Call<'_>, key: Option<&Bytes>, program: &Program) -> Handled {
    let writes_undeclared = |instruction: &Instruction| matches!(instruction, Instruction::Script(script) if !script.is_read_only && script.keys == 0);
    let may_write = program.writes != Writes::Never && call.login.may_write(call.context.settings.keyspace);
    if key.is_some() && may_write && program.instructions.iter().any(writes_undeclared) {
        audit_write(call, key.cloned().as_slice())?;
    }
    Ok(())
}

/// `EVAL` itself needs only the permission to read, so the audit log does not have it as a write yet.
fn audit_write(call: &mut Call<'_>, keys: &[Bytes]) -> Handled {
    if call.login.unaudited().contains(Rights::WRITE) {
        return Ok(());
    }
    call.login.authorize("eval", Rights::READ_WRITE, keys.to_vec(), &call.context.settings, call.effects)
}

/// Replies with an error. In a transaction, it becomes an element of the reply to `EXEC`.
pub(super) fn fail(call: &mut Call<'_>, error: String) -> Handled {
    if call.context.session.transaction.is_none() {
        return Err(error);
    }
    queue(call, |open| open.add_reply(Reply::Error(error)))
}

/// Adds a command to the open transaction, or aborts that.
pub(super) fn queue(
    call: &mut Call<'_>,
    add: impl FnOnce(&mut Transaction) -> Result<(), NotQueued>,
) -> Handled {
    if let Some(open) = &mut call.context.session.transaction
        && !open.is_aborted()
        && let Err(why) = add(open)
    {
        open.abort(Some(&why));
        call.effects.counts.refused += 1;
        call.effects.counts.transactions_too_large += u64::from(why == NotQueued::TooLarge);
        call.effects.counts.arguments_too_large += u64::from(matches!(why, NotQueued::ValueTooLarge(_)));
        return Err(format!("UNSUPPORTED {why}."));
    }
    call.reply(|w| w.status("QUEUED"))
}

/// Starts the only program of a transaction.
pub(super) fn begin_transaction(
    call: &mut Call<'_>,
    key: Option<Bytes>,
    program: Program,
    declarations: Vec<Declaration>,
) -> Handled {
    let names_key = |instruction: &Instruction| match instruction {
        Instruction::Command(buffer, spans) => {
            quorate_commands::find(Args::new(buffer, 0, spans).at(0)).is_some()
        }
        Instruction::Script(_) | Instruction::Reply(_) => false,
    };
    if !program.has_script() || program.watch.is_some() || program.instructions.iter().any(names_key) {
        return begin(call, Operation::Transaction, key, program);
    }
    // The permission was checked when the scripts were queued, and the user may have lost it since.
    if !call.login.rights_in(call.context.settings.keyspace).contains(Rights::READ) {
        call.login.authorize("eval", Rights::READ, Vec::new(), &call.context.settings, call.effects)?;
    }
    begin_search(call, Operation::Transaction, key, program, declarations)
}

/// Starts scripts that may turn out to use another key.
fn begin_search(
    call: &mut Call<'_>,
    operation: Operation,
    key: Option<Bytes>,
    program: Program,
    declarations: Vec<Declaration>,
) -> Handled {
    let body = request(call, key.clone(), program)?;
    if let RequestBody::Program { keyspace, program, .. } = &body {
        let audited = call.login.audited_user(rights_of(program)).cloned();
        call.pipeline.search_key(KeySearch::new(
            *keyspace,
            key.clone(),
            Program::clone(program),
            declarations,
            audited,
        ));
    }
    call.begin(operation, key.unwrap_or_default(), call.context.request_options(), |_| body)
}

fn begin_keyless(call: &mut Call<'_>, operation: Operation, program: Program) -> Handled {
    begin(call, operation, None, program)
}

fn begin(call: &mut Call<'_>, operation: Operation, key: Option<Bytes>, program: Program) -> Handled {
    let body = request(call, key.clone(), program)?;
    call.begin(operation, key.unwrap_or_default(), call.context.request_options(), |_| body)
}

/// The request for `program`, with the permissions that the user has now.
pub(super) fn request(
    call: &mut Call<'_>,
    key: Option<Bytes>,
    mut program: Program,
) -> Result<RequestBody, String> {
    let options = call.context.request_options();
    program.may_write = program.writes != Writes::Never && call.login.may_write(options.keyspace);
    let channels = call.context.settings.about.channels_keyspace();
    program.may_publish = call.login.may_write(channels);
    let publisher = program.has_script().then(|| call.login.audited_writer(channels).cloned()).flatten();
    let body = options.program(key, program);
    if let Some(key) = body.key() {
        call.login.authorize_change(key, &body, &call.context.settings, call.effects)?;
    }
    if let Some(user) = publisher {
        call.pipeline.audit_messages(user);
    }
    Ok(body)
}
