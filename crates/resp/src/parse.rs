//! Parses commands: arrays of bulk strings, and inline commands.
//!
//! ```text
//! *2\r\n$3\r\nGET\r\n$1\r\nk\r\n      an array of bulk strings
//! GET "a key"\r\n                     an inline command
//! ```
//!
//! Invariants:
//! - only arrays of bulk strings are accepted, so there is no nesting and no recursion;
//! - arguments are not allocated one by one, and lengths are checked before memory is allocated for received bytes;
//! - parsing of an incomplete command continues where it stopped, so the work is linear in the input;
//! - a command with too large an argument is skipped as it arrives, without being buffered. The payload of `RESTORE` is
//!   limited only by the size of a command;
//! - a protocol error closes the connection, as the start of the next command is unknown.
//!
//! Source: the RESP specification (redis.io/docs/reference/protocol-spec); limits before authentication are those
//! of Redis after CVE-2021-32675.

mod inline;
mod skipped;

use quorate_commands::{Span, has_payload, integer};
use thiserror::Error;

use crate::encode::Writer;
use crate::limits::{AuthState, Limits};

pub(crate) use inline::InlineCommand;
pub use inline::split_line;
pub(crate) use skipped::Skipped;

/// Longest line with a count or a length.
const NUMBER_BYTES_MAX: usize = 32;

/// The first bytes of a client that uses TLS. It would wait for a reply, and the node for the end of a line.
const TLS_HANDSHAKE: &[u8] = &[0x16, 0x03];

/// Invalid input. It was not executed; the connection closes.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ProtocolError {
    /// The number of arguments is too large.
    #[error("invalid multibulk length: a command has at most {max} arguments (resp.arguments_max)")]
    ArgumentCount {
        /// The limit.
        max: u32,
    },
    /// Too many arguments before authentication.
    #[error("unauthenticated multibulk length: at most {max} arguments before AUTH")]
    UnauthenticatedArgumentCount {
        /// The limit.
        max: u32,
    },
    /// The number of arguments is not a valid number.
    #[error("invalid multibulk length")]
    NotACount,
    /// The length of an argument is not a valid number.
    #[error("invalid bulk length")]
    NotALength,
    /// Too large an argument before authentication.
    #[error("unauthenticated bulk length: an argument has at most {max} bytes before AUTH")]
    UnauthenticatedArgumentBytes {
        /// The limit.
        max: u32,
    },
    /// All arguments together are too large.
    #[error("invalid bulk length: a command has at most {max} bytes (resp.command_bytes_max)")]
    CommandBytes {
        /// The limit.
        max: u32,
    },
    /// An argument does not start with `$`.
    #[error("expected '$', got '{}'", found.escape_ascii())]
    NotABulk {
        /// What was there.
        found: u8,
    },
    /// A line with a number is too long.
    #[error("too big {what} count string")]
    NumberTooLong {
        /// `mbulk` or `bulk`.
        what: &'static str,
    },
    /// An argument is not followed by a line end.
    #[error("an argument is longer than its length says")]
    Unterminated,
    /// A TLS handshake.
    #[error("the client uses TLS, and [tls] mode is \"off\"")]
    Tls,
    /// An inline command is too long.
    #[error("too big inline request: a line has at most {max} bytes")]
    LineTooLong {
        /// The limit.
        max: u32,
    },
    /// Unbalanced quotes in an inline command.
    #[error("unbalanced quotes in request")]
    Quotes,
    /// The first line of an HTTP request.
    #[error("this port is for Redis clients; HTTP clients need the node's http_addr")]
    Http,
}

impl ProtocolError {
    /// Writes the last reply of the connection, in a protocol that its client can read.
    pub(crate) fn write(&self, w: &mut Writer<'_>) {
        if *self == ProtocolError::Http {
            w.encoded(format!("HTTP/1.0 400 Bad Request\r\n\r\n{self}\n").as_bytes());
        } else {
            w.error(&format!("ERR Protocol error: {self}"));
        }
    }
}

/// The result of a parser step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// A command of this many bytes; its arguments are in [`Parser::spans`].
    Command { bytes: usize },
    /// An inline command of this many bytes.
    Inline { command: InlineCommand, bytes: usize },
    /// The last bytes of a command that was skipped, because an argument is too large.
    TooLarge { bytes: usize },
    /// Bytes to drop: an empty line or array, or a part of a command that is skipped.
    Empty { bytes: usize },
    /// An incomplete command. Continue when there are `wanted` bytes.
    Incomplete { wanted: usize },
}

/// The state of the parser within a command, which lets it continue when more bytes arrive.
#[derive(Debug, Default)]
pub(crate) struct Parser {
    spans: Vec<Span>,
    /// Arguments left to parse; 0 at the start of a command.
    left: u32,
    /// The length of the argument at `at`, once it is known.
    length: Option<u32>,
    at: usize,
    /// Whether the command is skipped. Then `length` is what is left of the argument.
    is_skipping: bool,
    skipped: Skipped,
}

impl Parser {
    /// Moves out the argument positions of the last [`Step::Command`].
    pub(crate) fn take_spans(&mut self) -> Vec<Span> {
        std::mem::take(&mut self.spans)
    }

    /// Moves out what was kept of the last [`Step::TooLarge`].
    pub(crate) fn take_skipped(&mut self) -> Skipped {
        std::mem::take(&mut self.skipped)
    }

    /// Reuses the memory of [`Parser::take_spans`], unless it is large.
    pub(crate) fn reuse(&mut self, spans: Vec<Span>) {
        if spans.capacity() <= 64 {
            self.spans = spans;
        }
    }

    /// Continues parsing the command at the start of `input`.
    #[expect(
        clippy::inline_always,
        reason = "its second caller, the slow log, must not cost every command a call"
    )]
    #[inline(always)]
    pub(crate) fn step(
        &mut self,
        input: &[u8],
        limits: &Limits,
        auth: AuthState,
    ) -> Result<Step, ProtocolError> {
        if self.left == 0 {
            self.spans.clear();
            self.at = 0;
            match input.first() {
                None => return Ok(Step::Incomplete { wanted: 1 }),
                Some(b'*') => {
                    if let Some(bytes) = self.short_command(input, limits) {
                        return Ok(Step::Command { bytes });
                    }
                    self.spans.clear();
                }
                Some(_) if input.starts_with(TLS_HANDSHAKE) => return Err(ProtocolError::Tls),
                Some(_) => return inline::line(input, limits, auth),
            }
            let Some((count, end)) = number_line(input, 1, "mbulk")? else {
                return Ok(more_than(input));
            };
            match count {
                Some(..=0) => return Ok(Step::Empty { bytes: end }),
                Some(count) if count <= i64::from(limits.arguments_max) => self.left = count as u32,
                Some(_) => return Err(too_many(limits.arguments_max, auth)),
                None => return Err(ProtocolError::NotACount),
            }
            self.at = end;
        }
        self.arguments(input, limits, auth)
    }

    /// Parses a whole, valid command with short arguments, and returns its length. All other input takes the general steps.
    #[inline]
    fn short_command(&mut self, input: &[u8], limits: &Limits) -> Option<usize> {
        let (count, mut rest) = short_number(&input[1..])?;
        if !(1..=limits.arguments_max).contains(&count) {
            return None;
        }
        for _ in 0..count {
            let (length, argument) = short_number(rest.strip_prefix(b"$")?)?;
            if length > limits.argument_bytes_max {
                return None;
            }
            rest = argument.get(length as usize..)?.strip_prefix(b"\r\n")?;
            let from = (input.len() - argument.len()) as u32;
            self.spans.push((from, from + length));
        }
        Some(input.len() - rest.len()).filter(|bytes| *bytes <= limits.command_bytes_max as usize)
    }

    #[inline(never)]
    fn arguments(&mut self, input: &[u8], limits: &Limits, auth: AuthState) -> Result<Step, ProtocolError> {
        while self.left > 0 {
            let length = match self.length {
                Some(length) => length,
                None => match self.next_length(input, limits, auth)? {
                    Some(length) => length,
                    None => return Ok(more_than(input)),
                },
            };
            if self.is_skipping {
                return self.skip(input, length);
            }
            let end = self.at + length as usize;
            if input.len() < end + 2 {
                self.length = Some(length);
                return Ok(Step::Incomplete { wanted: end + 2 });
            }
            if &input[end..end + 2] != b"\r\n" {
                return Err(ProtocolError::Unterminated);
            }
            self.spans.push((self.at as u32, end as u32));
            (self.at, self.length) = (end + 2, None);
            self.left -= 1;
        }
        Ok(Step::Command { bytes: self.at })
    }

    /// Drops the input up to the end of the argument at `at`, or as far as that has arrived.
    #[cold]
    fn skip(&mut self, input: &[u8], length: u32) -> Result<Step, ProtocolError> {
        let start = std::mem::take(&mut self.at);
        let end = start + length as usize;
        self.skipped.extend(&input[start..end.min(input.len())]);
        let Some(line_end) = input.get(end..end + 2) else {
            let bytes = end.min(input.len());
            self.length = Some((end - bytes) as u32);
            return Ok(if bytes == 0 { more_than(input) } else { Step::Empty { bytes } });
        };
        if line_end != b"\r\n" {
            return Err(ProtocolError::Unterminated);
        }
        self.left -= 1;
        (self.length, self.is_skipping) = (None, self.left > 0);
        Ok(if self.is_skipping { Step::Empty { bytes: end + 2 } } else { Step::TooLarge { bytes: end + 2 } })
    }

    /// Parses the length of the next argument and moves `at` to its bytes.
    fn next_length(
        &mut self,
        input: &[u8],
        limits: &Limits,
        auth: AuthState,
    ) -> Result<Option<u32>, ProtocolError> {
        match input.get(self.at) {
            None => return Ok(None),
            Some(b'$') => {}
            Some(&found) => return Err(ProtocolError::NotABulk { found }),
        }
        let Some((length, end)) = number_line(input, self.at + 1, "bulk")? else { return Ok(None) };
        let max = limits.argument_bytes_max;
        let length = match length {
            None | Some(..0) => return Err(ProtocolError::NotALength),
            Some(length) if length <= i64::from(max) => length as u32,
            _ if auth == AuthState::Unauthenticated => {
                return Err(ProtocolError::UnauthenticatedArgumentBytes { max });
            }
            Some(length) if matches!(self.spans[..], [(from, to), _, _] if has_payload(&input[from as usize..to as usize])) => {
                u32::try_from(length).unwrap_or(u32::MAX)
            }
            Some(length) => {
                for (from, to) in self.spans.drain(..) {
                    self.skipped.begin_argument((to - from) as usize, max);
                    self.skipped.extend(&input[from as usize..to as usize]);
                }
                self.is_skipping = true;
                u32::try_from(length).unwrap_or(u32::MAX)
            }
        };
        if end + length as usize > limits.command_bytes_max as usize {
            return Err(ProtocolError::CommandBytes { max: limits.command_bytes_max });
        }
        if self.is_skipping {
            self.skipped.begin_argument(length as usize, max);
        }
        self.at = end;
        Ok(Some(length))
    }
}

fn more_than(input: &[u8]) -> Step {
    Step::Incomplete { wanted: input.len() + 1 }
}

fn too_many(max: u32, auth: AuthState) -> ProtocolError {
    match auth {
        AuthState::Unauthenticated => ProtocolError::UnauthenticatedArgumentCount { max },
        AuthState::Authenticated => ProtocolError::ArgumentCount { max },
    }
}

/// A line with a number of up to three digits, which needs neither a search nor a check for overflow, and what follows it.
#[expect(clippy::inline_always, reason = "the call costs more than reading the number")]
#[inline(always)]
fn short_number(input: &[u8]) -> Option<(u32, &[u8])> {
    let digit = |byte: &u8| u32::from(byte - b'0');
    match input {
        [a @ b'0'..=b'9', b'\r', b'\n', rest @ ..] => Some((digit(a), rest)),
        [a @ b'1'..=b'9', b @ b'0'..=b'9', b'\r', b'\n', rest @ ..] => Some((10 * digit(a) + digit(b), rest)),
        [a @ b'1'..=b'9', b @ b'0'..=b'9', c @ b'0'..=b'9', b'\r', b'\n', rest @ ..] => {
            Some((100 * digit(a) + 10 * digit(b) + digit(c), rest))
        }
        _ => None,
    }
}

/// The number in the line at `from` (`None` if invalid), and the start of the next line; `None` if the line is incomplete.
fn number_line(
    input: &[u8],
    from: usize,
    what: &'static str,
) -> Result<Option<(Option<i64>, usize)>, ProtocolError> {
    let line = &input[from.min(input.len())..];
    let line = &line[..line.len().min(NUMBER_BYTES_MAX)];
    match line.iter().position(|byte| *byte == b'\r') {
        Some(end) if line.get(end + 1) == Some(&b'\n') => Ok(Some((integer(&line[..end]), from + end + 2))),
        Some(end) if line.len() > end + 1 => Ok(Some((None, from + end + 2))),
        None if line.len() == NUMBER_BYTES_MAX => Err(ProtocolError::NumberTooLong { what }),
        _ => Ok(None),
    }
}

#[cfg(test)]
mod tests;
