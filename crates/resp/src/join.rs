//! Joins consecutive writes of one connection to one key into one request, so that they share a sync.
//!
//! | requests | are sent as |
//! |---|---|
//! | puts at one level | the last of them, which overwrites the others at once |
//! | changes | one change with all their commands |
//! | single commands that write a collection | one program |
//!
//! The joined request is atomic, so its parts take effect in order, and all or none of them. If it is certain that none did,
//! each part is sent alone: the reason may concern only one of them.

use quorate_types::WriteOutcome;
use quorate_types::collection::has_mark;
use quorate_wire::internal::{RequestBody, ResponseBody};
use quorate_wire::{
    Changed, Command, CommandError, CommandResult, Executed, ExpiryRequest, Instruction, Output, Program,
    Writes,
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
            let is_command = matches!(program.instructions[..], [Instruction::Command(..)]);
            (is_command && program.writes == Writes::Usually).then(|| program.bytes())
        }
        _ => None,
    }
}

/// Adds `part` to `joined` if they fit together, and returns whether they do.
fn append(joined: &mut RequestBody, part: &RequestBody) -> bool {
    let needs = |program: &Program| (program.may_write, program.needs_upgrade);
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
            if needs(program) == needs(next) && program.instructions.len() < Command::PER_CHANGE_MAX =>
        {
            program.instructions.extend_from_slice(&next.instructions);
        }
        _ => return false,
    }
    true
}

/// The response to each of the `parts` of a joined request, or `None` if nothing was written and they must be sent alone.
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
        ResponseBody::Changed(mut changed) if !has_failed_entirely(&changed) => {
            let mut results = std::mem::take(&mut changed.results).into_iter();
            let response_to = |part: &RequestBody| {
                let count = if let RequestBody::Change { commands, .. } = part { commands.len() } else { 0 };
                ResponseBody::Changed(Box::new(Changed {
                    results: results.by_ref().take(count).collect(),
                    ..*changed
                }))
            };
            Some(parts.map(response_to).collect())
        }
        ResponseBody::Executed(executed) => {
            let Executed { output: Output::Finished { replies, .. }, is_written, version } = *executed else {
                return None;
            };
            let response_with = |reply| {
                let output = Output::Finished { replies: vec![reply], publications: Vec::new() };
                ResponseBody::Executed(Box::new(Executed { output, is_written, version }))
            };
            Some(replies.into_iter().map(response_with).collect())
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
