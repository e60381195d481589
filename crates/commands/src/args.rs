//! The arguments of a command, as slices of the buffer in which they arrived.

use bytes::Bytes;
use quorate_wire::Instruction;

use crate::error::{Code, Error};

/// The error for an unknown or incomplete option.
pub const SYNTAX_ERROR: &str = "syntax error";
/// The error for an argument that must be an integer and is not.
pub const NOT_A_NUMBER: &str = "value is not an integer or out of range";

/// The error for too few or too many arguments.
pub fn wrong_arity(name: &str) -> Error {
    Error::new(Code::WrongArity, format!("wrong number of arguments for '{name}' command"))
}

/// The error for something that Redis would do and Quorate does not. Its code is not `ERR`, which some libraries turn into a
/// return value that applications ignore.
pub fn unsupported(what: &str, why: &str) -> Error {
    Error::new(Code::Unsupported, format!("{what} is not offered: {why}."))
}

/// The error for something that only a serial keyspace offers.
pub fn needs_serial(what: &str) -> Error {
    Error::new(
        Code::Unsupported,
        format!(
            "{what} is not offered in this keyspace, where each key is one record with its own replicas; nothing \
             was written. Make the keyspace serial with `kvctl keyspace alter NAME --serial`; database 0 is \
             usually `default`, and database 1 is `db1`."
        ),
    )
}

/// Start and end of an argument, relative to the command's first byte.
pub type Span = (u32, u32);

/// The arguments of a command, including its name.
#[derive(Clone, Copy, Debug)]
pub struct Args<'a> {
    frame: &'a Bytes,
    base: usize,
    spans: &'a [Span],
}

/// Arguments that outlive the call that parsed them.
#[derive(Clone, Debug)]
pub struct OwnedArgs {
    frame: Bytes,
    base: usize,
    spans: Box<[Span]>,
}

impl OwnedArgs {
    /// The arguments in `frame` at `spans`.
    pub fn new(frame: Bytes, spans: Box<[Span]>) -> OwnedArgs {
        OwnedArgs { frame, base: 0, spans }
    }

    /// Borrows the arguments.
    pub fn args(&self) -> Args<'_> {
        Args::new(&self.frame, self.base, &self.spans)
    }
}

impl<Word: AsRef<[u8]>> FromIterator<Word> for OwnedArgs {
    fn from_iter<Words: IntoIterator<Item = Word>>(words: Words) -> OwnedArgs {
        let (mut frame, mut spans) = (Vec::new(), Vec::new());
        for word in words {
            let from = frame.len() as u32;
            frame.extend_from_slice(word.as_ref());
            spans.push((from, frame.len() as u32));
        }
        OwnedArgs::new(frame.into(), spans.into())
    }
}

/// The command with these words, as a part of a program.
pub fn instruction(words: impl IntoIterator<Item: AsRef<[u8]>>) -> Instruction {
    let OwnedArgs { frame, spans, .. } = words.into_iter().collect();
    Instruction::Command(frame, spans)
}

impl<'a> Args<'a> {
    /// The arguments at `spans` of the command that starts at byte `base` of `frame`.
    pub fn new(frame: &'a Bytes, base: usize, spans: &'a [Span]) -> Args<'a> {
        Args { frame, base, spans }
    }

    /// The number of arguments, including the name.
    #[expect(clippy::len_without_is_empty, reason = "a command has a name")]
    pub fn len(&self) -> usize {
        self.spans.len()
    }

    /// Keeps the arguments, and with them the whole buffer.
    pub fn owned(&self) -> OwnedArgs {
        OwnedArgs { frame: self.frame.clone(), base: self.base, spans: self.spans.into() }
    }

    /// A copy of the command for a program. It does not keep the whole buffer alive.
    pub fn to_instruction(&self) -> Instruction {
        let end = self.spans.last().map_or(0, |(_, to)| *to as usize);
        Instruction::Command(
            Bytes::copy_from_slice(&self.frame[self.base..self.base + end]),
            self.spans.into(),
        )
    }

    /// The arguments after the first `count`.
    #[must_use]
    pub fn skip(&self, count: usize) -> Args<'a> {
        Args { spans: &self.spans[count..], ..*self }
    }

    /// The first `len` arguments.
    #[must_use]
    pub fn upto(&self, len: usize) -> Args<'a> {
        Args { spans: &self.spans[..len.min(self.spans.len())], ..*self }
    }

    /// The positions in the buffer of all arguments except those in `positions`, which ascend, for [`Args::with`].
    pub(crate) fn spans_except(&self, positions: &[usize]) -> Vec<Span> {
        let spans = self.spans.iter().enumerate();
        spans.filter(|(at, _)| positions.binary_search(at).is_err()).map(|(_, span)| *span).collect()
    }

    /// Other arguments of the same buffer.
    pub(crate) fn with<'b>(&self, spans: &'b [Span]) -> Args<'b>
    where
        'a: 'b,
    {
        Args { spans, ..*self }
    }

    /// All arguments.
    pub(crate) fn iter(self) -> impl DoubleEndedIterator<Item = &'a [u8]> + ExactSizeIterator + Clone {
        (0..self.len()).map(move |at| self.at(at))
    }

    /// Argument `at`; it must exist.
    #[inline]
    pub fn at(&self, at: usize) -> &'a [u8] {
        let (from, to) = self.spans[at];
        &self.frame[self.base + from as usize..self.base + to as usize]
    }

    /// Argument `at` as a reference to the buffer, which it keeps alive.
    #[inline]
    pub fn bytes(&self, at: usize) -> Bytes {
        let (from, to) = self.spans[at];
        self.frame.slice(self.base + from as usize..self.base + to as usize)
    }

    /// Argument `at` as text; invalid UTF-8 is replaced.
    pub fn text(&self, at: usize) -> String {
        String::from_utf8_lossy(self.at(at)).into_owned()
    }

    /// Whether argument `at` is `word`, in any case.
    pub fn is(&self, at: usize, word: &str) -> bool {
        self.at(at).eq_ignore_ascii_case(word.as_bytes())
    }

    /// Argument `at` as an integer in the syntax of Redis: no plus sign, no leading zeros.
    pub fn integer(&self, at: usize) -> Option<i64> {
        integer(self.at(at))
    }

    /// Argument `at` as an integer, or the usual error.
    pub fn number(&self, at: usize) -> Result<i64, &'static str> {
        self.integer(at).ok_or(NOT_A_NUMBER)
    }
}

/// Parses an integer in the syntax of Redis.
#[inline]
pub fn integer(text: &[u8]) -> Option<i64> {
    let (digits, negative) = match text {
        [b'-', digits @ ..] => (digits, true),
        digits => (digits, false),
    };
    match digits {
        [b'0'] => return (!negative).then_some(0),
        [b'1'..=b'9', ..] if digits.len() <= 19 => {}
        _ => return None,
    }
    let mut value: i64 = 0;
    for digit in digits {
        if !digit.is_ascii_digit() {
            return None;
        }
        let digit = i64::from(digit - b'0');
        value = value.checked_mul(10)?;
        value = if negative { value.checked_sub(digit)? } else { value.checked_add(digit)? };
    }
    Some(value)
}
