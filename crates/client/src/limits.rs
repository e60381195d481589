//! Refuses the requests that a node can't decode. It would close the connection, and so fail the requests of other tasks too.
//!
//! These limits belong to the wire format, and are the same in all releases. A node checks the lower limits of its configuration
//! itself, and answers with a refusal.

use quorate_types::Refusal;
use quorate_types::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
use quorate_wire::{Command, Instruction, Kind, Request, RequestBody, WireError, decode, frame_of};

use crate::ClientError;
use crate::connection::payload_bytes;

/// What the decoder allows in a program.
const PROGRAM_LIMITS: &str = "the limits are 4096 commands and 1048576 words";

/// Asks the decoder of the nodes, except about the usual request on a key, which is not worth encoding twice.
pub(crate) fn check(body: &RequestBody) -> Result<(), ClientError> {
    let bytes_max = VALUE_BYTES_MAX as u64;
    if let Some(bytes) = body.value().map(|value| value.len() as u64).filter(|bytes| *bytes > bytes_max) {
        let too_large = WireError::ValueLength { kind: Kind::Request, bytes, bytes_max };
        return Err(ClientError::Unencodable(too_large));
    }
    if body.key().is_some_and(|key| (1..=KEY_BYTES_MAX).contains(&key.len()))
        && payload_bytes(body) <= VALUE_BYTES_MAX
        && !matches!(body, RequestBody::Program { .. })
    {
        return Ok(());
    }
    // These numbers have the longest encoding.
    let request =
        Request { number: u64::MAX, time_left_ms: u32::MAX, want_receipt: false, body: body.clone() };
    let decoded =
        frame_of(&request).and_then(|frame| decode(frame).try_for_each(|message| message.map(drop)));
    decoded.map_err(|error| with_size(error, body))
}

/// Adds the size of a list of commands to the errors that lack it.
fn with_size(error: WireError, body: &RequestBody) -> ClientError {
    let (count, bytes): (String, usize) = match body {
        RequestBody::Change { commands, .. } => {
            let (count, most) = (commands.len(), Command::PER_CHANGE_MAX);
            let bytes = payload_bytes(body) - size_of_val(&commands[..]);
            (format!("{count} commands, more than change_commands_max = {most}"), bytes)
        }
        RequestBody::Program { program, .. } => {
            let size = |(words, bytes), instruction: &_| match instruction {
                Instruction::Command(buffer, spans) => (words + spans.len(), bytes + buffer.len()),
                _ => (words, bytes),
            };
            let (commands, (words, bytes)) =
                (program.instructions.len(), program.instructions.iter().fold((0, 0), size));
            (format!("{commands} commands with {words} words; {PROGRAM_LIMITS}"), bytes)
        }
        _ => return ClientError::Unencodable(error),
    };
    match error {
        WireError::MessageTooLarge { bytes_max, .. } => {
            ClientError::Unencodable(WireError::FrameTooLarge { bytes: bytes as u64, bytes_max })
        }
        // A node refuses a smaller excess of commands in the same way.
        WireError::Body { .. } => {
            let what = format!("a request of {count}; nothing was written");
            ClientError::Rejected { reason: Refusal::Unsupported { what }, trail: Box::default() }
        }
        other => ClientError::Unencodable(other),
    }
}
