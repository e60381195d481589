//! The bytes of [`RequestBody::Settle`]. It travels as the only command of a program, because nodes of 0.8.0 read it so.

use bytes::Bytes;
use quorate_types::KeyspaceId;

use super::RequestBody;
use crate::{Instruction, Program};

const NAME: &str = "KV.SETTLE";

/// The command that is sent for a pause of `pause_ms`.
pub(crate) fn command(pause_ms: u32) -> Instruction {
    let buffer = Bytes::from(format!("{NAME}{pause_ms}"));
    let (middle, end) = (NAME.len() as u32, buffer.len() as u32);
    Instruction::Command(buffer, [(0, middle), (middle, end)].into())
}

fn pause_ms(program: &Program) -> Option<u32> {
    let [Instruction::Command(buffer, spans)] = &program.instructions[..] else { return None };
    let [name, pause_ms] =
        <[_; 2]>::try_from(&spans[..]).ok()?.map(|(from, to)| buffer.get(from as usize..to as usize));
    name.filter(|name| name.eq_ignore_ascii_case(NAME.as_bytes()))?;
    str::from_utf8(pause_ms?).ok()?.parse().ok()
}

impl<B> RequestBody<B> {
    /// The request that was sent as `program`.
    pub(crate) fn of_program(keyspace: KeyspaceId, key: Option<B>, program: Box<Program>) -> RequestBody<B> {
        match pause_ms(&program) {
            Some(pause_ms) => RequestBody::Settle { keyspace, journal: key, pause_ms },
            None => RequestBody::Program { keyspace, key, program },
        }
    }
}

/// The bytes of the words that are sent for a pause of `pause_ms`, which count as the traffic of its keyspace.
pub fn settle_bytes(pause_ms: u32) -> usize {
    NAME.len() + pause_ms.to_string().len()
}
