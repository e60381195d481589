//! Files of Redis commands: append-only files, their manifests, and the input of `redis-cli --pipe`.
//!
//! A command is an array of RESP, or a line of words with the quotes of `redis-cli`. Lines that begin with `#` are comments.

use std::io::{self, BufRead, Read as _};

use quorate_types::limits::VALUE_BYTES_MAX;

use crate::entry::{RECORD_BYTES_MAX, invalid, record_too_long};
use crate::escapes::{hex_byte, meaning};

/// The most memory that the words of one command may take.
const COMMAND_BYTES_MAX: usize = 256 << 20;

/// Reads one command at a time.
pub struct Commands<R> {
    input: R,
    lines: u64,
    has_arrays: bool,
    plain_line: Option<(u64, Vec<u8>)>,
}

impl<R: BufRead> Commands<R> {
    /// The commands of `input`.
    pub fn new(input: R) -> Commands<R> {
        Commands { input, lines: 0, has_arrays: false, plain_line: None }
    }

    /// The number and the text of the last line, if the file has had only lines of words. Reading can go on after an error in such a
    /// line. In a log of Redis, which has arrays, an invalid line is damage that may hide any command.
    pub fn plain_line(&self) -> Option<(u64, &[u8])> {
        self.plain_line.as_ref().map(|(line, text)| (*line, &text[..]))
    }

    /// The first line and the words of the next command, of which there is at least one.
    ///
    /// A word that is longer than any value is cut to one byte more than the largest value, except in `RESTORE`.
    pub fn next_command(&mut self) -> io::Result<Option<(u64, Vec<Vec<u8>>)>> {
        while let Some(text) = self.line()? {
            let line = self.lines;
            let words = match text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&text) {
                [b'#', ..] => continue,
                [b'*', count @ ..] => self.array(number(count).ok_or_else(|| damaged(line))?, line)?,
                text => {
                    self.plain_line = (!self.has_arrays).then(|| (line, text.to_vec()));
                    words(text).ok_or_else(|| {
                        invalid(format!("a quote is not closed at the end of its word: see line {line}"))
                    })?
                }
            };
            if !words.is_empty() {
                return Ok(Some((line, words)));
            }
        }
        Ok(None)
    }

    fn array(&mut self, count: u64, line: u64) -> io::Result<Vec<Vec<u8>>> {
        let (mut words, mut bytes) = (Vec::<Vec<u8>>::new(), 0);
        self.has_arrays = true;
        for _ in 0..count {
            let is_payload = matches!(&words[..], [name, _, _] if has_payload(name));
            let bytes_max = if is_payload { COMMAND_BYTES_MAX } else { VALUE_BYTES_MAX };
            let word = self.bulk_string(bytes_max)?.ok_or_else(|| damaged(line))?;
            bytes += word.len() + size_of_val(&word);
            if bytes > COMMAND_BYTES_MAX {
                let mib = COMMAND_BYTES_MAX >> 20;
                return Err(invalid(format!(
                    "the command in line {line} is longer than command_bytes_max = {mib} MiB"
                )));
            }
            words.push(word);
        }
        Ok(words)
    }

    fn bulk_string(&mut self, bytes_max: usize) -> io::Result<Option<Vec<u8>>> {
        let Some(length) = self.line()?.and_then(|text| number(text.strip_prefix(b"$")?)) else {
            return Ok(None);
        };
        let (mut word, kept) = (Vec::new(), length.min(bytes_max as u64 + 1));
        self.input.by_ref().take(kept).read_to_end(&mut word)?;
        io::copy(&mut self.input.by_ref().take(length - kept), &mut io::sink())?;
        self.lines += memchr::memchr_iter(b'\n', &word).count() as u64;
        Ok(self.line()?.filter(Vec::is_empty).map(|_| word))
    }

    /// The next line without its ending.
    fn line(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut text = Vec::new();
        self.plain_line = None;
        self.lines += 1;
        match self.input.by_ref().take(RECORD_BYTES_MAX as u64).read_until(b'\n', &mut text)? {
            0 => return Ok(None),
            RECORD_BYTES_MAX => return Err(record_too_long(self.lines)),
            _ => {}
        }
        text.pop_if(|byte| *byte == b'\n');
        text.pop_if(|byte| *byte == b'\r');
        Ok(Some(text))
    }
}

/// Whether the third argument of the command `name` is a payload of `DUMP`, which may be larger than any value.
pub fn has_payload(name: &[u8]) -> bool {
    name.eq_ignore_ascii_case(b"restore") || name.eq_ignore_ascii_case(b"restore-asking")
}

fn number(digits: &[u8]) -> Option<u64> {
    str::from_utf8(digits).ok()?.parse().ok()
}

fn damaged(line: u64) -> io::Error {
    invalid(format!(
        "the command in line {line} is incomplete, or a length in it is not the number of bytes; \
         `redis-check-aof --fix` cuts an append-only file before such a command"
    ))
}

/// The words of a line; `None` if a quote is not closed, or is not followed by a space.
fn words(mut text: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut words = Vec::new();
    while let rest @ [_, ..] = text.trim_ascii_start() {
        let end = rest.iter().position(|byte| byte.is_ascii_whitespace() || b"\"'".contains(byte));
        let (plain, rest) = rest.split_at(end.unwrap_or(rest.len()));
        let mut word = plain.to_vec();
        text = match rest {
            [quote @ (b'"' | b'\''), rest @ ..] => unquote(rest, *quote, &mut word)?,
            rest => rest,
        };
        words.push(word);
    }
    Some(words)
}

/// Adds the text up to the closing `quote` to `word`, and returns what follows.
fn unquote<'a>(mut text: &'a [u8], quote: u8, word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        let (byte, length) = match (quote, text) {
            (_, []) => return None,
            (_, [byte, rest @ ..]) if *byte == quote => {
                return rest.first().is_none_or(u8::is_ascii_whitespace).then_some(rest);
            }
            (b'"', [b'\\', b'x', high, low, ..]) if let Some(byte) = hex_byte(*high, *low) => (byte, 4),
            (b'"', [b'\\', letter @ (b'a' | b'b' | b't' | b'n' | b'r'), ..]) => (meaning(*letter)?, 2),
            (b'"', [b'\\', byte, ..]) | (_, [b'\\', byte @ b'\'', ..]) => (*byte, 2),
            (_, [byte, ..]) => (*byte, 1),
        };
        word.push(byte);
        text = &text[length..];
    }
}
