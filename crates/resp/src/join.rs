//! Joins consecutive writes of one connection to one key into one request, so that they share a sync.
//!
//! | requests | are sent as |
//! |---|---|
//! | puts at one level | the last of them, which overwrites the others at once |
//! | changes, and expiries after them | one change with all their commands |
//! | single commands that write a collection, and expiries after them | one program |
//!
//! A put, and an expiry that is no change, may need no majority. So such an expiry neither follows a put nor is the first part.
//!
//! The joined request is atomic, so its parts take effect in order, and all or none of them. If it is certain that none did,
//! each part is sent alone: the reason may concern only one of them.

use quorate_commands::{Args, Flag, find, instruction};
use quorate_types::collection::has_mark;
use quorate_types::{Refusal, WriteOutcome};
use quorate_wire::{
    Changed, Command, CommandError, CommandResult, Executed, ExpiryCondition, ExpiryRequest, FailedIn,
    Failure, Instruction, Output, Reply, RequestBody, ResponseBody, Writes,
};

/// The most bytes of commands in a joined change or program.
const JOINED_BYTES_MAX: usize = 256 << 10;

/// Joins as many of the first `parts` as possible. Returns the request and their number, if that is at least two.
pub(crate) fn join<'a>(mut parts: impl Iterator<Item = &'a RequestBody>) -> Option<(RequestBody, usize)> {
    let first = parts.next()?;
    let (mut bytes, mut joined, mut count) = (added_bytes(first)?, first.clone(), 1);
    for part in parts.take_while(|part| (part.keyspace(), part.key()) == (first.keyspace(), first.key())) {
        let Some(added) = added_bytes(part) else { break };
        bytes += added;
        if bytes > JOINED_BYTES_MAX || !append(&mut joined, part) {
            break;
        }
        count += 1;
    }
    (count > 1).then_some((joined, count))
}

/// What `part` adds to a joined request, or `None` if it must be sent alone.
///
/// Commands that return values and scripts are sent alone, because they would share the limits on results and time.
fn added_bytes(part: &RequestBody) -> Option<usize> {
    match part {
        RequestBody::Put { value, expiry, version: None, .. } => {
            (*expiry != ExpiryRequest::Keep && !has_mark(value)).then_some(0)
        }
        RequestBody::Change { commands, .. } if !commands.contains(&Command::Get) => {
            Some(Command::memory_of(commands))
        }
        RequestBody::Program { key: Some(_), program, .. } => {
            let [Instruction::Command(buffer, spans)] = &program.instructions[..] else { return None };
            let counts = || find(Args::new(buffer, 0, spans).at(0)).is_some_and(|it| it.has(Flag::Counts));
            (program.writes == Writes::Usually || counts()).then(|| program.bytes())
        }
        RequestBody::Expire { version: None, .. } => Some(0),
        _ => None,
    }
}

/// Adds `part` to `joined` if they fit together, and returns whether they do.
fn append(joined: &mut RequestBody, part: &RequestBody) -> bool {
    match (&mut *joined, part) {
        (RequestBody::Put { level, .. }, RequestBody::Put { level: next, .. }) if level == next => {
            joined.clone_from(part);
        }
        (RequestBody::Change { commands, .. }, RequestBody::Change { commands: next, .. })
            if commands.len() + next.len() <= Command::PER_CHANGE_MAX =>
        {
            commands.extend_from_slice(next);
        }
        (RequestBody::Program { program, .. }, RequestBody::Program { program: next, .. })
            if program.may_write == next.may_write
                && program.instructions.len() < Command::PER_CHANGE_MAX =>
        {
            program.instructions.extend_from_slice(&next.instructions);
            program.writes = program.writes.max(next.writes);
        }
        (RequestBody::Change { commands, .. }, RequestBody::Expire { expiry, .. })
            if commands.len() < Command::PER_CHANGE_MAX =>
        {
            commands.push(Command::Expire(*expiry));
        }
        (RequestBody::Program { program, .. }, _) if program.instructions.len() < Command::PER_CHANGE_MAX => {
            let Some(expiry) = expiry_instruction(part) else { return false };
            program.instructions.push(expiry);
        }
        _ => return false,
    }
    true
}

/// The command that has the effect of `part`, if that only sets an expiry. Its reply is always 0 or 1.
fn expiry_instruction(part: &RequestBody) -> Option<Instruction> {
    let (expiry, option) = match part {
        RequestBody::Expire { expiry, .. } => (*expiry, ""),
        RequestBody::Change { commands, .. } => match commands[..] {
            [Command::Expire(expiry)] => (expiry, ""),
            [Command::ExpireIf(expiry, ExpiryCondition::Absent)] => (expiry, "NX"),
            [Command::ExpireIf(expiry, ExpiryCondition::Exists)] => (expiry, "XX"),
            [Command::ExpireIf(expiry, ExpiryCondition::Later)] => (expiry, "GT"),
            [Command::ExpireIf(expiry, ExpiryCondition::Earlier)] => (expiry, "LT"),
            _ => return None,
        },
        _ => return None,
    };
    let (name, ms) = match expiry {
        // A longer time could overflow when the program runs, although it did not when the command arrived.
        ExpiryRequest::TtlMs(ms) if ms < 1 << 62 => ("PEXPIRE", ms.to_string()),
        ExpiryRequest::AtMs(ms) => ("PEXPIREAT", ms.to_string()),
        _ => return None,
    };
    let words = [name.as_bytes(), &part.key()?[..], ms.as_bytes(), option.as_bytes()];
    Some(instruction(&words[..if option.is_empty() { 3 } else { 4 }]))
}

/// The responses to the first `parts` of a joined request, or to all. Those without one have written nothing, and must be sent alone.
pub(crate) fn split<'a>(
    response: ResponseBody,
    parts: impl ExactSizeIterator<Item = &'a RequestBody>,
) -> Option<Vec<ResponseBody>> {
    match response {
        ResponseBody::Write(WriteOutcome::Written { .. }) => Some(vec![response; parts.len()]),
        ResponseBody::Write(WriteOutcome::Indeterminate { acked, required, .. }) => {
            // Only the last put may be repeated with the version, which belongs to its value.
            let unknown = WriteOutcome::Indeterminate { acked, required, version: None, expires_at_ms: None };
            let mut responses = vec![ResponseBody::Write(unknown); parts.len() - 1];
            responses.push(response);
            Some(responses)
        }
        // The first part has used up its time, whereas that of the others begins only after it.
        ResponseBody::Failed(FailedIn::Write, Failure::Refused(Refusal::NewestUnknown { .. })) => {
            Some(vec![response])
        }
        ResponseBody::Changed(mut changed) if !has_failed_entirely(&changed) => {
            let mut results = std::mem::take(&mut changed.results).into_iter();
            let response_to = |part: &RequestBody| {
                let count = if let RequestBody::Change { commands, .. } = part { commands.len() } else { 1 };
                ResponseBody::Changed(Box::new(Changed {
                    results: results.by_ref().take(count).collect(),
                    ..*changed
                }))
            };
            Some(parts.map(response_to).collect())
        }
        ResponseBody::Executed(executed) => {
            let Executed {
                output: Output::Finished { replies, mut limits, .. }, is_written, version, ..
            } = *executed
            else {
                return None;
            };
            let response_with = |(reply, part): (Reply, &RequestBody)| {
                if !matches!(part, RequestBody::Program { .. }) {
                    let is_written = reply == Reply::Integer(1);
                    let results = vec![if is_written { CommandResult::Done } else { CommandResult::Unmet }];
                    return ResponseBody::Changed(Box::new(Changed {
                        results,
                        is_written,
                        ..Changed::default()
                    }));
                }
                // The connection counts the limits of each part, so only one gets them.
                let limits = std::mem::take(&mut limits);
                let output = Output::Finished { replies: vec![reply], publications: Vec::new(), limits };
                ResponseBody::Executed(Box::new(Executed::new(output, is_written, version)))
            };
            Some(replies.into_iter().zip(parts).map(response_with).collect())
        }
        _ => None,
    }
}

fn has_failed_entirely(changed: &Changed) -> bool {
    matches!(
        changed.results[..],
        [CommandResult::Failed(CommandError::WrongType | CommandError::ReservedPrefix), ..]
    )
}
