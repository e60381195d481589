//! Text files as people save them: their encodings and line endings.
//!
//! A byte-order mark, zero bytes or an option decide the encoding of the whole stream ([`decode`]). Without any of these, the
//! first record that is not ASCII decides between UTF-8 and Windows-1252 ([`Charset`]), however late in the file it comes.

use std::borrow::Cow;
use std::io::{self, BufRead, BufReader, Cursor, Read};

pub use encoding_rs::Encoding;
use encoding_rs::{Decoder, DecoderResult, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

use crate::csv::Dialect;
use crate::entry::{Event, Sink, invalid};
use crate::expiry::Expiry;
use crate::json::Shape;
use crate::kinds::{self, START_BYTES};

/// How to read CSV and JSON. Whatever is not set is found out from the file.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct TextOptions {
    /// The columns or fields with the key, whose contents are joined by colons.
    pub key: Vec<String>,
    /// The column or field with the value.
    pub value: Option<String>,
    /// The column or field with the expiry.
    pub expiry: Option<Expiry>,
    /// Which program has written a JSON file.
    pub shape: Option<Shape>,
    /// How the cells of a table are quoted.
    pub dialect: Option<Dialect>,
    /// The encoding of a file without a byte-order mark.
    pub encoding: Option<&'static Encoding>,
    /// The character between the columns.
    pub delimiter: Option<u8>,
    /// The first row is data, and the columns are called 1, 2 and so on.
    pub has_no_header: bool,
}

/// A text file that is open for reading.
pub(crate) struct Decoded<'a> {
    /// The file without its byte-order mark, and as UTF-8 if its encoding is known.
    pub(crate) input: Box<dyn BufRead + 'a>,
    pub(crate) charset: Charset,
    /// A copy of the first characters.
    pub(crate) start: String,
}

/// Opens `input`, unless it is a file of another kind.
pub(crate) fn decode<'a>(
    input: &'a mut dyn BufRead,
    named: Option<&'static Encoding>,
) -> io::Result<Decoded<'a>> {
    let mut bytes = Vec::new();
    input.take(START_BYTES as u64).read_to_end(&mut bytes)?;
    kinds::check_signature(&bytes)?;
    let guessed = match bytes[..] {
        [0, 0, ..] | [_, _, 0, 0, ..] => {
            return Err(invalid(
                "it is binary data such as BSON, or UTF-32; convert it to CSV or JSON in UTF-8",
            ));
        }
        [_, 0, _, 0, ..] => Some(UTF_16LE),
        [0, _, 0, _, ..] => Some(UTF_16BE),
        _ => None,
    };
    let (marked, mark_bytes) = Encoding::for_bom(&bytes).unzip();
    let (encoding, bytes) = (marked.or(named).or(guessed), bytes.split_off(mark_bytes.unwrap_or(0)));
    let start = encoding.unwrap_or(UTF_8).decode_without_bom_handling(&bytes).0.into_owned();
    let input = Cursor::new(bytes).chain(input);
    let input: Box<dyn BufRead> = match encoding.filter(|encoding| *encoding != UTF_8) {
        None => Box::new(input),
        Some(encoding) => Box::new(BufReader::new(Transcoder {
            input,
            decoder: Some(encoding.new_decoder_without_bom_handling()),
        })),
    };
    Ok(Decoded { input, charset: encoding.map_or(Charset::Undecided, |_| Charset::Utf8), start })
}

/// Converts to UTF-8, and fails instead of replacing a character. It needs buffers of at least four bytes.
struct Transcoder<R> {
    input: R,
    /// `None` after the end of the input.
    decoder: Option<Decoder>,
}

impl<R: BufRead> Read for Transcoder<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while let Some(decoder) = &mut self.decoder {
            let bytes = self.input.fill_buf()?;
            let is_last = bytes.is_empty();
            let (result, read, written) = decoder.decode_to_utf8_without_replacement(bytes, out, is_last);
            self.input.consume(read);
            if let DecoderResult::Malformed(..) = result {
                return Err(invalid(format!(
                    "it is not valid {}; name its encoding with --encoding",
                    decoder.encoding().name()
                )));
            }
            self.decoder.take_if(|_| is_last);
            if written > 0 {
                return Ok(written);
            }
        }
        Ok(0)
    }
}

/// The encoding of the records that [`decode`] has passed on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Charset {
    Undecided,
    Utf8,
    Windows1252,
}

impl Charset {
    /// Whether `record` is in the encoding of the file. If it is not, it is reported as rejected.
    pub(crate) fn admit(&mut self, line: u64, record: &[u8], sink: Sink<'_>) -> io::Result<bool> {
        if record.is_ascii() {
            return Ok(true);
        }
        let found = if str::from_utf8(record).is_ok() { Charset::Utf8 } else { Charset::Windows1252 };
        if *self == Charset::Undecided {
            if found == Charset::Windows1252 {
                // Western languages do not have that many accented letters in a row, but other scripts do.
                if record.split(u8::is_ascii).any(|letters| letters.len() > 3) {
                    return Err(invalid(format!(
                        "line {line} is not UTF-8; name the encoding, as in --encoding windows-1251"
                    )));
                }
                sink(
                    line,
                    Event::Note(format!(
                        "line {line} is not UTF-8, so the file is read as Windows-1252; --encoding names another"
                    )),
                )?;
            }
            *self = found;
        }
        if found != *self {
            let reason =
                "its encoding differs from that of earlier lines; name the right one with --encoding";
            sink(line, Event::of_record(Err(reason.to_owned()), &String::from_utf8_lossy(record), || None))?;
        }
        Ok(found == *self)
    }

    /// The text of a record or of a part of it.
    pub(crate) fn text(self, bytes: &[u8]) -> Cow<'_, str> {
        match str::from_utf8(bytes) {
            Ok(text) if self != Charset::Windows1252 => text.into(),
            _ => WINDOWS_1252.decode_without_bom_handling(bytes).0,
        }
    }
}

/// Counts lines that end with LF, CR LF or CR.
#[derive(Default)]
pub(crate) struct LineCounter {
    ended: u64,
    last_byte: u8,
}

impl LineCounter {
    pub(crate) fn advance(&mut self, bytes: &[u8]) {
        for at in memchr::memchr2_iter(b'\n', b'\r', bytes) {
            let previous = bytes[..at].last().unwrap_or(&self.last_byte);
            self.ended += u64::from([*previous, bytes[at]] != *b"\r\n");
        }
        self.last_byte = bytes.last().copied().unwrap_or(self.last_byte);
    }

    /// Consumes the bytes that match, and returns the first that does not.
    pub(crate) fn skip(
        &mut self,
        input: &mut impl BufRead,
        matches: fn(&u8) -> bool,
    ) -> io::Result<Option<u8>> {
        loop {
            let bytes = input.fill_buf()?;
            let count = bytes.iter().take_while(|byte| matches(byte)).count();
            if count == 0 {
                return Ok(bytes.first().copied());
            }
            self.advance(&bytes[..count]);
            input.consume(count);
        }
    }

    pub(crate) fn line(&self) -> u64 {
        self.ended + 1
    }
}

/// The start of `text` in quotes, for a message. The caller that prints it must escape its control characters.
pub(crate) fn quoted(text: &str) -> String {
    match text.char_indices().nth(80) {
        Some((end, _)) => format!("\"{}...\"", &text[..end]),
        None => format!("\"{text}\""),
    }
}

/// The first of `names`, for a message.
pub(crate) fn listed<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let shown =
        names.take(21).enumerate().map(|(at, name)| if at < 20 { quoted(name) } else { "...".to_owned() });
    format!("[{}]", shown.collect::<Vec<_>>().join(", "))
}

/// `bytes` as text, if editors and spreadsheets can show it.
pub(crate) fn printable(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes)
        .ok()
        .filter(|text| text.bytes().all(|byte| byte >= b' ' || b"\t\n\r".contains(&byte)))
}
