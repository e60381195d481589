//! Turns the requests of clients into the work of a serial keyspace, and its results into their answers.

use bytes::Bytes;
use quorate_coordinator::Origin;
use quorate_serial::{Route, is_journal_key, may_block, transaction_start};
use quorate_types::{
    CountedBy, KeyspaceId, Limit, ReadOutcome, Refusal, Token, TruncationMark, WriteOutcome,
};
use quorate_wire::{
    Changed, Command, CommandResult, Condition, Executed, FailedIn, Failure, Instruction, Output, Program,
    Reply, Request, RequestBody, ResponseBody, Work, WorkResult,
};

use crate::checks::check_key;
use crate::context::Context;
use crate::cross_shard::{Form, Ticket};
use crate::requests::{check_new_value, check_newer_commands, target_of};

/// The longest pause that a backup may ask for.
const PAUSE_MS_MAX: u32 = 5_000;

/// The work for `request`, with what its sender needs to know.
pub(super) fn work_of(
    cx: &Context,
    origin: Origin,
    request: Request,
) -> Result<(Box<Ticket>, Work, Route), Refusal> {
    let keyspace = request.body.keyspace().ok_or(Refusal::UnknownKeyspace)?;
    if request.body.first_attempt().is_some() {
        let what = "repeating a write with its version in a serial keyspace, which assigns all versions; read the key to find \
                    out whether the first attempt was applied";
        return Err(Refusal::Unsupported { what: what.to_owned() });
    }
    request.body.key().map_or(Ok(()), |key| check_key(key.len()))?;
    let shared_key = request.body.key().filter(|_| origin.connection & Origin::SHARED != 0);
    let connection = shared_key.map_or(origin.connection, |key| Token::of(key, 0).0 | Origin::SHARED);
    let route = Route { connection, time_left_ms: request.time_left_ms };
    let target = target_of(&request.body);
    let set = |value, expiry| Command::Set { value, expiry, condition: Condition::Always };
    let (form, work) = match request.body {
        RequestBody::Get { key, .. }
        | RequestBody::Exists { key, .. }
        | RequestBody::CausalGet { key, .. } => (Form::Read, Work::Read(key)),
        RequestBody::Put { key, value, expiry, .. } => {
            (Form::Write, Work::Change(key, vec![set(value, expiry)]))
        }
        RequestBody::CausalWrite { key, value: Some(value), expiry, .. } => {
            (Form::Write, Work::Change(key, vec![set(*value, expiry)]))
        }
        RequestBody::Delete { key, .. } | RequestBody::CausalWrite { key, .. } => {
            (Form::Write, Work::Change(key, vec![Command::Delete(Condition::Always)]))
        }
        RequestBody::Expire { key, expiry, .. } => {
            (Form::Write, Work::Change(key, vec![Command::Expire(expiry)]))
        }
        RequestBody::Change { key, commands, .. } => (Form::Change, Work::Change(key, commands)),
        RequestBody::Program { key, mut program, .. } => {
            adapt_to_any_keys(key, &mut program)?;
            (Form::Change, Work::Program(program.into()))
        }
        RequestBody::Settle { pause_ms, .. } => (Form::Change, pause(pause_ms)),
        RequestBody::Truncate { force, .. } => {
            let is_protected = cx.topology.current().keyspace(keyspace).is_some_and(|it| it.policy().protect);
            if is_protected && !force {
                return Err(Refusal::Protected);
            }
            (Form::Write, Work::Flush)
        }
        _ => {
            let deadline = cx.now.mono + std::time::Duration::from_millis(request.time_left_ms.into());
            (Form::Page(Box::new(request), deadline), Work::Settle(None))
        }
    };
    check_commands(cx, keyspace, &work)?;
    let target = target.filter(|_| !may_block(&work));
    // The ticket is boxed because it moves through several queues.
    Ok((Box::new(Ticket { shard: cx.config.shard, keyspace, origin, form, target }), work, route))
}

/// Rewrites a program that a Redis connection has made for one `key`, because its keyspace was still ordinary.
fn adapt_to_any_keys(key: Option<Bytes>, program: &mut Program) -> Result<(), Refusal> {
    let key = match key {
        Some(key) if !is_journal_key(&key) => key,
        // It may be the run that only searches for the script's key, and whose result the connection discards.
        None if program.has_script() => return Err(Refusal::overloaded(Limit::Conversion)),
        _ => return Ok(()),
    };
    for instruction in &mut program.instructions {
        if let Instruction::Script(script) = instruction {
            script.arguments.splice(..0, std::iter::repeat_n(key.clone(), script.keys));
        }
    }
    // No key has an empty token, so the transaction fails as if the key had changed, and its client repeats it.
    if program.watch.take().is_some() {
        program.instructions.insert(0, transaction_start([(&key, &Bytes::new())].into_iter()));
    }
    Ok(())
}

fn check_commands(cx: &Context, keyspace: KeyspaceId, work: &Work) -> Result<(), Refusal> {
    let commands = match work {
        Work::Change(_, commands) => commands,
        Work::Program(program) => return check_newer_commands(cx, program),
        _ => return Ok(()),
    };
    if commands.len() > Command::PER_CHANGE_MAX {
        let what =
            format!("a change of more than {} commands (change_commands_max)", Command::PER_CHANGE_MAX);
        return Err(Refusal::Unsupported { what });
    }
    commands.iter().try_for_each(|command| match command {
        Command::Set { value, .. } => check_new_value(cx, keyspace, value),
        _ => Ok(()),
    })
}

/// The request for a pause at the runner.
pub(super) fn pause(pause_ms: u32) -> Work {
    Work::Pause(pause_ms.min(PAUSE_MS_MAX))
}

/// The answer to a request of this `form`. `majority` is the number of replicas that have a committed write.
pub(super) fn body_of(form: &Form, result: WorkResult, majority: u8) -> ResponseBody {
    let (acked, required) = (majority, majority);
    let executed = |output| ResponseBody::Executed(Box::new(Executed::new(output, false, None)));
    let step = match form {
        Form::Read => FailedIn::Read,
        Form::Page(..) => FailedIn::Scan,
        _ => FailedIn::Write,
    };
    match (result, form) {
        (WorkResult::Read(outcome), _) => ResponseBody::Read(*outcome),
        (WorkResult::Executed(executed), _) => ResponseBody::Executed(executed),
        (WorkResult::Changed(changed), Form::Write) => written(&changed, majority),
        (WorkResult::Changed(changed), _) => ResponseBody::Changed(changed),
        (WorkResult::Settled { written, .. }, Form::Write) => {
            let version = TruncationMark(written).version();
            ResponseBody::Write(WriteOutcome::Written { version, expires_at_ms: None, acked, required })
        }
        (WorkResult::Settled { written, .. }, _) => {
            let replies = vec![Reply::Integer(written.0.cast_signed())];
            executed(Output::of(replies))
        }
        (WorkResult::Refused(why), _) => ResponseBody::refused(why.for_client()),
        (WorkResult::Unavailable { required, alive }, _) => {
            ResponseBody::Failed(step, Failure::Unavailable { required, alive })
        }
        _ if step != FailedIn::Write => {
            ResponseBody::Failed(step, Failure::TimedOut { answered: 0, required })
        }
        (WorkResult::Forgotten, _) => ResponseBody::refused(Refusal::Unreachable),
        _ => ResponseBody::Write(WriteOutcome::Indeterminate {
            acked: 0,
            required,
            version: None,
            expires_at_ms: None,
        }),
    }
}

/// The answer to a put, a deletion or a change of the expiry.
fn written(changed: &Changed, majority: u8) -> ResponseBody {
    match (&changed.results[..], changed.version.filter(|_| changed.is_written)) {
        ([CommandResult::Failed(error)], _) => {
            ResponseBody::refused(Refusal::Unsupported { what: error.to_string() })
        }
        (_, Some(version)) => {
            let expires_at_ms = changed.expires_at_ms;
            ResponseBody::Write(WriteOutcome::Written {
                version,
                expires_at_ms,
                acked: majority,
                required: majority,
            })
        }
        (_, None) => ResponseBody::Read(ReadOutcome::NotFound { expired: None }),
    }
}

/// The limit of serial keyspaces that a request has exceeded. Any other limit is counted where it is reached.
pub(super) fn limit_of(result: &WorkResult) -> Option<Limit> {
    let limit = match result {
        WorkResult::Refused(refusal) => refusal.limit(),
        WorkResult::Executed(executed) if let Output::Aborted { limit, .. } = executed.output => limit,
        _ => None,
    };
    limit.filter(|limit| limit.counted_by() == CountedBy::SerialSender)
}
