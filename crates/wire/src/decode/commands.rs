//! Decodes the Redis commands of a native client, and their replies.

use serde_bytes::Bytes as Slice;

use super::body::Body;
use crate::{Instruction, Program, Request, RequestBody, Response, ResponseBody, WireError};

/// The most commands in one request.
const COMMANDS_MAX: usize = 4_096;
/// The most words of all its commands together.
const WORDS_MAX: usize = 1 << 20;

impl Body<'_> {
    /// The program has no permissions. Its node must check each command before it grants any.
    pub(super) fn commands(&mut self) -> Result<Request, WireError> {
        let (number, time_left_ms, keyspace, count): (_, _, _, usize) = self.take()?;
        self.check_encoding(count <= COMMANDS_MAX)?;
        let (mut program, mut words_left) = (Box::<Program>::default(), WORDS_MAX);
        for _ in 0..count {
            let (buffer, words): (&Slice, usize) = self.take()?;
            self.check_encoding((1..=words_left).contains(&words))?;
            words_left -= words;
            let spans: Box<[(u32, u32)]> = (0..words).map(|_| self.take()).collect::<Result<_, _>>()?;
            // Words that overlap could be far larger together than the request.
            let end = spans.iter().try_fold(0, |end, &(from, to)| (end <= from && from <= to).then_some(to));
            self.check_encoding(end.is_some_and(|end| end as usize <= buffer.len()))?;
            program.instructions.push(Instruction::Command(self.frame.slice_ref(buffer), spans));
        }
        let body = RequestBody::of_program(keyspace, None, program);
        Ok(Request { number, time_left_ms, want_receipt: false, body })
    }

    pub(super) fn replies(&mut self) -> Result<Response, WireError> {
        let (number, mut executed, key_versions): (_, Box<crate::Executed>, _) = self.take()?;
        executed.key_versions = key_versions;
        Ok(Response { number, body: ResponseBody::Executed(executed), receipt: None })
    }
}
