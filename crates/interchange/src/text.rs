//! Text files as people save them: their encodings and line endings.
//!
//! A byte-order mark or an option decides the encoding of the whole stream ([`decode`]). Without either, the first line
//! that is not ASCII decides ([`Charset`]), however late in the file it comes. If that is not UTF-8, `chardetng`
//! guesses, and only Windows-1252 is accepted.

use std::borrow::Cow;
use std::io::{self, BufRead, BufReader, Cursor, Read};

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
pub use encoding_rs::Encoding;
use encoding_rs::{Decoder, DecoderResult, UTF_8, WINDOWS_1252};

use crate::csv::Dialect;
use crate::entry::{Event, Sink, invalid};
use crate::expiry::Expiry;
use crate::json::Shape;
use crate::kinds::{self, START_BYTES};

/// The encoding is guessed from so many bytes, and the header of a table must be within them.
pub(crate) const SAMPLE_BYTES: usize = 256 << 10;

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
    let (marked, mark_bytes) = Encoding::for_bom(&bytes).unzip();
    let (encoding, bytes) = (marked.or(named), bytes.split_off(mark_bytes.unwrap_or(0)));
    if encoding.is_none() && bytes.contains(&0) {
        return Err(invalid(
            "it has zero bytes, as binary data such as BSON does; convert it to CSV or JSON. \
             If it is UTF-16 without a byte-order mark, pass --encoding utf-16le or utf-16be",
        ));
    }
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
    /// Reads up to [`SAMPLE_BYTES`] from the start of a file, and decides the encoding by them if it is still open.
    pub(crate) fn sample(&mut self, input: &mut dyn BufRead, sink: Sink<'_>) -> io::Result<Vec<u8>> {
        let mut sample = Vec::new();
        input.take(SAMPLE_BYTES as u64).read_to_end(&mut sample)?;
        // The end of the sample may have cut a character.
        let end = sample.iter().rposition(u8::is_ascii).filter(|_| sample.len() == SAMPLE_BYTES);
        self.decide(1, &sample[..end.unwrap_or(sample.len())], sink)?;
        Ok(sample)
    }

    /// Decides the encoding, if that is still open, by the first of `lines` that is not ASCII. The others help to guess
    /// it. `first` is the number of the first line.
    fn decide(&mut self, first: u64, lines: &[u8], sink: Sink<'_>) -> io::Result<()> {
        if *self != Charset::Undecided {
            return Ok(());
        }
        let Some(at) = lines.iter().position(|byte| !byte.is_ascii()) else { return Ok(()) };
        let end = memchr::memchr2(b'\n', b'\r', &lines[at..]).map_or(lines.len(), |end| at + end);
        *self = Charset::of(&lines[at..end]);
        if *self == Charset::Utf8 {
            return Ok(());
        }
        let mut before = LineCounter::default();
        before.advance(&lines[..at]);
        let line = first + before.ended;
        let word =
            lines[..at].iter().rposition(|byte| !byte.is_ascii_alphanumeric()).map_or(0, |gap| gap + 1);
        let read_as =
            |encoding: &'static Encoding| quoted(&encoding.decode_without_bom_handling(&lines[word..end]).0);
        let western = read_as(WINDOWS_1252);
        let guessed = guess(lines);
        if guessed != WINDOWS_1252 {
            return Err(invalid(format!(
                "line {line} is not UTF-8; name the encoding. It has {} with --encoding {}, \
                 and {western} with --encoding windows-1252",
                read_as(guessed),
                guessed.name()
            )));
        }
        // The detector also answers Windows-1252 if nothing fits, as with the code pages of DOS or one short word in
        // Cyrillic. Western text has neither these control characters nor four accented letters in a row.
        let has_foreign_word = lines[at..end].windows(4).any(|bytes| !bytes.iter().any(u8::is_ascii));
        if has_foreign_word || self.text(lines).contains(|c| ('\u{80}'..='\u{9f}').contains(&c)) {
            return Err(invalid(format!(
                "line {line} is not UTF-8, and the text is not Windows-1252; save it as UTF-8, or pass --encoding"
            )));
        }
        let note = format!(
            "line {line} is not UTF-8, so the file is read as Windows-1252: {western}; --encoding names another"
        );
        sink(line, Event::Note(note))
    }

    fn of(bytes: &[u8]) -> Charset {
        if str::from_utf8(bytes).is_ok() { Charset::Utf8 } else { Charset::Windows1252 }
    }

    /// Whether `record` is in the encoding of the file. If it is not, it is reported as rejected.
    pub(crate) fn admit(&mut self, line: u64, record: &[u8], sink: Sink<'_>) -> io::Result<bool> {
        if record.is_ascii() {
            return Ok(true);
        }
        self.decide(line, record, sink)?;
        let found = Charset::of(record);
        if found != *self {
            let reason =
                "its encoding differs from that of earlier lines; name the right one with --encoding";
            sink(line, Event::of_record(Err(reason.to_owned()), &String::from_utf8_lossy(record), || None))?;
        }
        Ok(found == *self)
    }

    /// The text of a record or of a part of it.
    pub(crate) fn text(self, bytes: &[u8]) -> Cow<'_, str> {
        match self {
            Charset::Windows1252 => WINDOWS_1252.decode_without_bom_handling(bytes).0,
            Charset::Undecided | Charset::Utf8 => String::from_utf8_lossy(bytes),
        }
    }
}

/// The likely encoding of `bytes`, which are not UTF-8.
fn guess(bytes: &[u8]) -> &'static Encoding {
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    // The detector takes a lone pound sign for a Polish letter, and would refuse every British price list.
    let words = bytes.split_inclusive(|byte| byte.is_ascii() && !byte.is_ascii_alphabetic());
    words.filter(|word| !matches!(word, [0xa3, _])).for_each(|word| _ = detector.feed(word, false));
    detector.feed(b"\n", true);
    detector.guess(None, Utf8Detection::Deny)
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
