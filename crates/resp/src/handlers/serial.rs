//! Starts the commands of a serial keyspace. Each is a program, whatever keys it has.
//!
//! All programs of such a keyspace go to one queue of the node, which keeps their order. So none waits here for an earlier one.

use bytes::Bytes;
use quorate_commands::{Args, Statement, transaction_start};
use quorate_types::Token;
use quorate_wire::{Program, RequestBody, Writes};

use super::any_keys::begin;
pub(super) use super::any_keys::{exec, script, watch};
use crate::call::{Call, Command, Handled};
use crate::key_request::KeyRequest;
use crate::operation::Operation;
use crate::pending::Work;
use crate::program::Step;
use crate::request_options::RequestOptions;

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
