//! Encodes replies in the protocol version of the client.
//!
//! Invariant: keys and other input in a status or error can't end the line, as control characters are replaced.

use bytes::BytesMut;
use quorate_commands::{Reply, is_map_of_streams};

/// The line of a smaller length has at most eight bytes.
const SHORT_LENGTH_END: usize = 100_000;

/// The protocol version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Proto {
    /// The default, until `HELLO 3`.
    #[default]
    Resp2,
    /// With maps, sets, booleans and null.
    Resp3,
}

/// Appends replies to a buffer.
#[derive(Debug)]
pub struct Writer<'a> {
    out: &'a mut BytesMut,
    proto: Proto,
}

impl<'a> Writer<'a> {
    /// Appends to `out` in `proto`.
    pub fn new(out: &'a mut BytesMut, proto: Proto) -> Writer<'a> {
        Writer { out, proto }
    }

    /// Makes room for an array whose items take `bytes`, so that the buffer is not copied as it grows.
    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.out.reserve("*4294967295\r\n".len() + bytes);
    }

    /// The reply of a command.
    pub(crate) fn reply(&mut self, reply: &Reply) {
        match reply {
            Reply::NullArray if self.proto == Proto::Resp2 => self.line(b'*', "-1"),
            Reply::Null | Reply::NullArray => self.null(),
            Reply::Boolean(value) if self.proto == Proto::Resp2 => self.integer((*value).into()),
            Reply::Boolean(value) => self.line(b'#', if *value { "t" } else { "f" }),
            Reply::Double(text) | Reply::BigNumber(text) if self.proto == Proto::Resp2 => self.bulk(text),
            Reply::BigNumber(digits) => self.encoded(&[b"(", &digits[..], b"\r\n"].concat()),
            Reply::Verbatim(bytes) if self.proto == Proto::Resp2 => self.bulk(Reply::verbatim_text(bytes)),
            Reply::Verbatim(bytes) => self.string(b'=', bytes),
            Reply::Double(text) => self.line(b',', &String::from_utf8_lossy(text)),
            Reply::Status(text) => self.status(text),
            Reply::Error(text) => self.error(text),
            Reply::Integer(number) => self.integer(*number),
            Reply::Bulk(bytes) => self.bulk(bytes),
            Reply::Array(items) => {
                self.array(items.len());
                self.replies(items);
            }
            Reply::Set(items) => {
                self.set(items.len());
                self.replies(items);
            }
            Reply::Pairs(pairs) if (self.proto == Proto::Resp2) == is_map_of_streams(pairs) => {
                self.array(pairs.len());
                for (first, second) in pairs {
                    self.array(2);
                    self.replies([first, second]);
                }
            }
            Reply::Map(pairs) | Reply::Pairs(pairs) => {
                self.map(pairs.len());
                self.replies(pairs.iter().flat_map(|(name, value)| [name, value]));
            }
        }
    }

    pub(crate) fn replies<'r>(&mut self, replies: impl IntoIterator<Item = &'r Reply>) {
        for reply in replies {
            self.reply(reply);
        }
    }

    /// A reply that another writer of the same protocol has encoded.
    pub(crate) fn encoded(&mut self, reply: &[u8]) {
        self.out.extend_from_slice(reply);
    }

    /// `+OK` and the like.
    pub fn status(&mut self, text: &str) {
        self.line(b'+', text);
    }

    /// An error: an uppercase code, a blank, a message.
    pub fn error(&mut self, text: &str) {
        self.line(b'-', text);
    }

    /// An integer.
    pub fn integer(&mut self, value: i64) {
        let before: &[u8] = if value < 0 { b":-" } else { b":" };
        self.number(before, value.unsigned_abs());
    }

    /// An unsigned integer.
    pub fn count(&mut self, count: u64) {
        self.number(b":", count);
    }

    /// A bulk string.
    pub fn bulk(&mut self, bytes: &[u8]) {
        self.string(b'$', bytes);
    }

    #[inline]
    fn string(&mut self, kind: u8, bytes: &[u8]) {
        self.length(kind, bytes.len());
        self.out.reserve(bytes.len() + 2);
        self.out.extend_from_slice(bytes);
        self.out.extend_from_slice(b"\r\n");
    }

    /// An array of bulk strings.
    pub(crate) fn bulks(&mut self, items: impl ExactSizeIterator<Item: AsRef<[u8]>>) {
        self.array(items.len());
        items.for_each(|item| self.bulk(item.as_ref()));
    }

    /// A pair of a map whose value is a bulk string.
    pub(crate) fn field(&mut self, name: &str, value: impl AsRef<[u8]>) {
        self.bulk(name.as_bytes());
        self.bulk(value.as_ref());
    }

    /// A pair of a map whose value is an unsigned integer.
    pub(crate) fn count_field(&mut self, name: &str, count: impl Into<u64>) {
        self.bulk(name.as_bytes());
        self.count(count.into());
    }

    /// A bulk string or null.
    pub fn bulk_or_null(&mut self, bytes: Option<&[u8]>) {
        match bytes {
            Some(bytes) => self.bulk(bytes),
            None => self.null(),
        }
    }

    /// Null.
    pub fn null(&mut self) {
        self.out.extend_from_slice(match self.proto {
            Proto::Resp2 => b"$-1\r\n",
            Proto::Resp3 => b"_\r\n",
        });
    }

    /// The header of an array of `len` replies.
    pub fn array(&mut self, len: usize) {
        self.length(b'*', len);
    }

    /// The header of a map of `len` pairs; in RESP2 an array of twice as many replies.
    pub fn map(&mut self, len: usize) {
        match self.proto {
            Proto::Resp2 => self.length(b'*', 2 * len),
            Proto::Resp3 => self.length(b'%', len),
        }
    }

    /// The header of a set of `len` replies; in RESP2 an array.
    pub fn set(&mut self, len: usize) {
        match self.proto {
            Proto::Resp2 => self.array(len),
            Proto::Resp3 => self.length(b'~', len),
        }
    }

    /// The header of a push of `len` replies; in RESP2 an array.
    pub(crate) fn push(&mut self, len: usize) {
        self.length(if self.proto == Proto::Resp2 { b'*' } else { b'>' }, len);
    }

    /// A verbatim string; in RESP2 a bulk string.
    pub fn verbatim(&mut self, text: &str) {
        self.reply(&Reply::Verbatim(format!("txt:{text}").into()));
    }

    fn line(&mut self, kind: u8, text: &str) {
        self.out.reserve(text.len() + 3);
        self.out.extend_from_slice(&[kind]);
        if text.bytes().any(|byte| byte.is_ascii_control()) {
            self.out.extend(text.bytes().map(|byte| if byte.is_ascii_control() { b' ' } else { byte }));
        } else {
            self.out.extend_from_slice(text.as_bytes());
        }
        self.out.extend_from_slice(b"\r\n");
    }

    #[inline]
    fn length(&mut self, kind: u8, mut len: usize) {
        if len >= SHORT_LENGTH_END {
            return self.number(&[kind], len as u64);
        }
        // The line is built in one word, from its end. Appending a fixed number of bytes needs no call.
        let (mut line, mut end) = (u64::from(u16::from_le_bytes(*b"\r\n")), self.out.len() + 3);
        loop {
            (line, len, end) = (line << 8 | u64::from(b'0' + (len % 10) as u8), len / 10, end + 1);
            if len == 0 {
                break;
            }
        }
        self.out.extend_from_slice(&(line << 8 | u64::from(kind)).to_le_bytes());
        self.out.truncate(end);
    }

    #[inline]
    fn number(&mut self, before: &[u8], mut left: u64) {
        let mut digits = [0; 24];
        let mut at = digits.len() - 2;
        digits[at..].copy_from_slice(b"\r\n");
        loop {
            at -= 1;
            digits[at] = b'0' + (left % 10) as u8;
            left /= 10;
            if left == 0 {
                break;
            }
        }
        let from = at - before.len();
        digits[from..at].copy_from_slice(before);
        self.out.extend_from_slice(&digits[from..]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_of_all_widths_follow_each_other() {
        let (mut out, lengths) = (BytesMut::new(), [0, 9, 10, 4_096, 99_999, 100_000, 7, usize::MAX]);
        for len in lengths {
            Writer::new(&mut out, Proto::Resp2).array(len);
        }
        assert_eq!(out, lengths.map(|len| format!("*{len}\r\n")).concat());
    }

    fn written(proto: Proto, write: impl Fn(&mut Writer<'_>)) -> String {
        let mut out = BytesMut::new();
        write(&mut Writer::new(&mut out, proto));
        String::from_utf8(out.to_vec()).unwrap()
    }

    #[test]
    fn each_type_is_encoded_as_its_protocol_version_requires() {
        type Case = (fn(&mut Writer<'_>), &'static str, &'static str);
        let cases: [Case; 8] = [
            (|w| w.status("OK"), "+OK\r\n", "+OK\r\n"),
            (|w| w.error("ERR no"), "-ERR no\r\n", "-ERR no\r\n"),
            (|w| w.bulk(b"a\r\n"), "$3\r\na\r\n\r\n", "$3\r\na\r\n\r\n"),
            (|w| w.null(), "$-1\r\n", "_\r\n"),
            (|w| w.reply(&Reply::BigNumber("12".into())), "$2\r\n12\r\n", "(12\r\n"),
            (|w| w.map(2), "*4\r\n", "%2\r\n"),
            (|w| w.set(1), "*1\r\n", "~1\r\n"),
            (|w| w.verbatim("a"), "$1\r\na\r\n", "=5\r\ntxt:a\r\n"),
        ];
        for (write, two, three) in cases {
            assert_eq!(
                (written(Proto::Resp2, write), written(Proto::Resp3, write)),
                (two.into(), three.into())
            );
        }
    }

    #[test]
    fn the_streams_of_a_read_are_nested_arrays_in_resp2_and_a_map_in_resp3() {
        let reply = Reply::Pairs(vec![(Reply::Bulk("s".into()), Reply::Array(Vec::new()))]);
        assert_eq!(written(Proto::Resp2, |w| w.reply(&reply)), "*1\r\n*2\r\n$1\r\ns\r\n*0\r\n");
        assert_eq!(written(Proto::Resp3, |w| w.reply(&reply)), "%1\r\n$1\r\ns\r\n*0\r\n");
    }

    #[test]
    fn extreme_integers_are_encoded_completely() {
        for value in [0, 7, -1, 10, i64::MAX, i64::MIN] {
            assert_eq!(written(Proto::Resp2, |w| w.integer(value)), format!(":{value}\r\n"));
        }
    }

    #[test]
    fn control_characters_do_not_end_a_line() {
        assert_eq!(written(Proto::Resp2, |w| w.error("ERR 'a\r\n+OK'")), "-ERR 'a  +OK'\r\n");
    }
}
