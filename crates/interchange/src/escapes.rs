//! Escapes with a backslash, as `redis-cli`, cqlsh, PostgreSQL and MySQL write them.

/// What `\xNN` stands for.
#[derive(Clone, Copy)]
pub(crate) enum Hex {
    Byte,
    Character,
}

/// `text` with its escapes replaced. A backslash stays in front of a letter or digit that makes no escape.
pub(crate) fn unescaped(mut text: &[u8], hex: Hex) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len());
    while let Some(&first) = text.split_off_first() {
        let (byte, length) = match (first, text) {
            (b'\\', [b'x', high, low, ..]) => hex_byte(*high, *low).map_or((first, 0), |byte| (byte, 3)),
            (b'\\', [letter, ..]) => meaning(*letter).map_or((first, 0), |byte| (byte, 1)),
            _ => (first, 0),
        };
        match (hex, length) {
            (Hex::Character, 3) => out.extend(char::from(byte).encode_utf8(&mut [0; 2]).bytes()),
            _ => out.push(byte),
        }
        text = &text[length..];
    }
    out
}

pub(crate) fn hex_byte(high: u8, low: u8) -> Option<u8> {
    Some((char::from(high).to_digit(16)? << 4 | char::from(low).to_digit(16)?) as u8)
}

/// The byte that a backslash and `letter` stand for.
pub(crate) fn meaning(letter: u8) -> Option<u8> {
    let known = b"0abtnvfrZ".iter().position(|known| *known == letter);
    known
        .map(|at| b"\0\x07\x08\t\n\x0b\x0c\r\x1a"[at])
        .or((!letter.is_ascii_alphanumeric()).then_some(letter))
}
