//! Buffered input: commands that were received and not started.
//!
//! Invariants:
//! - arguments are slices of the received buffers. Bytes are copied only if a command spans several reads, or arrives while
//!   others wait;
//! - the age of an incomplete command and the number of buffered bytes are known.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use quorate_commands::Span;
use quorate_types::Mono;

use crate::limits::{AuthState, Limits};
use crate::parse::{InlineCommand, Parser, ProtocolError, Skipped, Step};

/// The bytes that a client has sent, from which commands are taken one at a time.
#[derive(Debug, Default)]
pub(crate) struct Input {
    /// The current buffer; commands before `at` were taken.
    chunk: Bytes,
    at: usize,
    /// Input that arrived while `chunk` had commands, oldest first.
    backlog: VecDeque<BytesMut>,
    backlog_bytes: usize,
    /// The start of an incomplete command.
    tail: BytesMut,
    /// The length at which parsing `tail` can continue.
    wanted: usize,
    /// The arrival of the incomplete command, if there is one.
    incomplete_since: Option<Mono>,
    parser: Parser,
}

/// Incomplete commands from this size on keep their buffer instead of being copied.
const KEPT_BYTES: usize = 16 << 10;
/// Bytes up to which small reads are merged in the backlog, to save memory.
const BACKLOG_PIECE_BYTES: usize = 256 << 10;

/// The next command.
#[derive(Debug)]
pub(crate) enum Parsed {
    /// An array; its arguments are in the chunk ([`Input::lend`]) from `base` on.
    Array { base: usize },
    /// An inline command.
    Line(InlineCommand),
    /// A command that was skipped, because an argument is too large.
    TooLarge(Skipped),
}

impl Input {
    /// Adds input.
    pub(crate) fn push(&mut self, more: Bytes) {
        if !self.has_unparsed() {
            return self.append_to_partial(more);
        }
        self.backlog_bytes += more.len();
        match self.backlog.back_mut().filter(|last| last.len() + more.len() <= BACKLOG_PIECE_BYTES) {
            Some(last) => last.extend_from_slice(&more),
            None => self.backlog.push_back(BytesMut::from(&more[..])),
        }
    }

    /// Appends `more` to the incomplete command, if there is one; the chunk and the backlog are empty.
    fn append_to_partial(&mut self, more: Bytes) {
        if self.tail.is_empty() {
            (self.chunk, self.at) = (more, 0);
            return;
        }
        self.tail.extend_from_slice(&more);
        if self.tail.len() >= self.wanted {
            (self.chunk, self.at) = (std::mem::take(&mut self.tail).freeze(), 0);
        }
    }

    /// Whether it holds no bytes at all, not even those of commands that were taken.
    pub(crate) fn is_empty(&self) -> bool {
        self.chunk.is_empty() && self.backlog.is_empty() && self.tail.is_empty()
    }

    /// Whether there is input that was not parsed.
    pub(crate) fn has_unparsed(&self) -> bool {
        self.at < self.chunk.len() || !self.backlog.is_empty()
    }

    /// All complete commands were taken at `now`: starts the timeout of an incomplete one.
    pub(crate) fn start_timeout(&mut self, now: Mono) {
        if !self.tail.is_empty() {
            self.incomplete_since.get_or_insert(now);
        }
    }

    /// Restarts the timeout of an incomplete command, as nothing was read meanwhile.
    pub(crate) fn restart_timeout(&mut self, now: Mono) {
        if let Some(since) = &mut self.incomplete_since {
            *since = now;
        }
    }

    /// The start of the timeout of an incomplete command.
    pub(crate) fn incomplete_since(&self) -> Option<Mono> {
        self.incomplete_since
    }

    /// Bytes of an incomplete command.
    pub(crate) fn incomplete_bytes(&self) -> usize {
        self.incomplete_since.map_or(0, |_| self.tail.len())
    }

    /// Bytes of all buffered input.
    pub(crate) fn kept_bytes(&self) -> usize {
        self.chunk.len() - self.at + self.backlog_bytes + self.incomplete_bytes()
    }

    /// Bytes of the commands that were taken from the current buffer, such as a large one that is in progress.
    pub(crate) fn taken_bytes(&self) -> usize {
        self.at
    }

    /// The next complete command.
    #[expect(clippy::inline_always, reason = "it has one caller, which runs for each command")]
    #[inline(always)]
    pub(crate) fn next(&mut self, limits: &Limits, auth: AuthState) -> Result<Option<Parsed>, ProtocolError> {
        loop {
            while self.at < self.chunk.len() {
                let base = self.at;
                match self.parser.step(&self.chunk[base..], limits, auth)? {
                    Step::Command { bytes } => {
                        (self.at, self.incomplete_since) = (base + bytes, None);
                        return Ok(Some(Parsed::Array { base }));
                    }
                    Step::Inline { command, bytes } => {
                        (self.at, self.incomplete_since) = (base + bytes, None);
                        return Ok(Some(Parsed::Line(command)));
                    }
                    Step::TooLarge { bytes } => {
                        (self.at, self.incomplete_since) = (base + bytes, None);
                        return Ok(Some(Parsed::TooLarge(self.parser.take_skipped())));
                    }
                    Step::Empty { bytes } => (self.at, self.incomplete_since) = (base + bytes, None),
                    Step::Incomplete { wanted } => {
                        let chunk = std::mem::take(&mut self.chunk);
                        self.tail = into_tail(chunk, base);
                        (self.wanted, self.at) = (wanted, 0);
                    }
                }
            }
            if self.at > 0 {
                // Arguments that are still in use have their own references.
                (self.chunk, self.at) = (Bytes::new(), 0);
            }
            let Some(piece) = self.backlog.pop_front() else { return Ok(None) };
            self.backlog_bytes -= piece.len();
            self.append_to_partial(piece.freeze());
        }
    }

    /// Moves out the buffer and the argument positions of the last array. Return them by [`Input::take_back`] before the next
    /// call. So the owner can change while it reads them, without a reference count for each command.
    pub(crate) fn lend(&mut self) -> (Bytes, Vec<Span>) {
        (std::mem::take(&mut self.chunk), self.parser.take_spans())
    }

    /// Takes back the result of [`Input::lend`].
    pub(crate) fn take_back(&mut self, chunk: Bytes, spans: Vec<Span>) {
        self.chunk = chunk;
        self.parser.reuse(spans);
    }
}

/// `chunk` from `base` on as a growing buffer. A large one is not copied unless it is shared.
fn into_tail(chunk: Bytes, base: usize) -> BytesMut {
    if base > 0 || chunk.len() < KEPT_BYTES {
        return BytesMut::from(&chunk[base..]);
    }
    chunk.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]))
}
