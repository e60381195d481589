//! What programs have in common in both kinds of keyspace: their permissions, and their place in an open transaction.

use bytes::Bytes;
use quorate_auth::Rights;
use quorate_commands::{Code, Error, Script};
use quorate_types::Limit;
use quorate_wire::{Program, RequestBody, Writes};

use crate::call::{Call, Handled};
use crate::program::Step;
use crate::transaction::{NotQueued, Transaction};

/// The step of a script that is expected to use `keys`.
pub(super) fn script_step(
    call: &mut Call<'_>,
    mut script: Script,
    keys: impl Iterator<Item = Bytes>,
) -> Result<Step, Error> {
    let may_write = !script.is_read_only && call.login.may_write(call.context.settings.keyspace);
    if may_write {
        audit_write(call, keys)?;
    }
    if call.context.session.transaction.is_some() {
        // A queued script must not keep the whole input buffer alive.
        for argument in &mut script.arguments {
            *argument = Bytes::copy_from_slice(argument);
        }
    }
    Ok(Step::script(script, if may_write { Writes::Usually } else { Writes::Never }))
}

/// `EVAL` itself needs only the permission to read, so the audit log does not have it as a write yet.
pub(super) fn audit_write(call: &mut Call<'_>, keys: impl Iterator<Item = Bytes>) -> Handled {
    if call.login.unaudited().contains(Rights::WRITE) {
        return Ok(());
    }
    call.login.authorize("eval", Rights::READ_WRITE, keys.collect(), &call.context.settings, call.effects)
}

/// Replies with an error. In a transaction, it becomes an element of the reply to `EXEC`.
pub(super) fn fail(call: &mut Call<'_>, error: Error) -> Handled {
    if call.context.session.transaction.is_none() {
        return Err(error);
    }
    queue(call, |open| open.add_reply(error.into()))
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
        if why == NotQueued::TooLarge {
            call.effects.counts.limits.push(Limit::TransactionSize);
        }
        if matches!(why, NotQueued::ValueTooLarge(_)) {
            call.effects.counts.limits.push(Limit::ArgumentBytes);
        }
        return Err(Error::new(Code::Unsupported, format!("{why}.")));
    }
    call.reply(|w| w.status("QUEUED"))
}

/// The request for `program`, with the permissions that the user has now.
pub(super) fn request(
    call: &mut Call<'_>,
    key: Option<Bytes>,
    mut program: Program,
) -> Result<RequestBody, Error> {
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
