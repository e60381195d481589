//! Rewrites a source so that it means in Luau what it means in Lua 5.1. Every token stays on its line.
//!
//! | Lua 5.1 | Luau | why |
//! |---|---|---|
//! | `a + 1 .. 'x'` | `TEXT(a + 1) .. 'x'` | Lua 5.1 writes 14 digits of a number, and Luau all |
//! | `function(...)` | `function(...) local arg = PACK(...);` | Luau has no table `arg` |
//! | `'\x41'` | `'x41'` | Lua 5.1 has no escapes `\x`, `\u` and `\z` |

/// The global function that turns a number into text, and returns any other value unchanged.
pub(crate) const TEXT: &str = "__quorate_number_to_text";
/// The global function that returns a table with its arguments and their number `n`.
pub(crate) const PACK: &str = "__quorate_pack_arguments";

/// The keywords that can't be part of an operand of `..`, except within brackets.
const KEYWORDS: [&[u8]; 17] = [
    b"and",
    b"break",
    b"do",
    b"else",
    b"elseif",
    b"end",
    b"for",
    b"function",
    b"if",
    b"in",
    b"local",
    b"or",
    b"repeat",
    b"return",
    b"then",
    b"until",
    b"while",
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// A name, a number or `...`.
    Word,
    /// A string in quotes.
    Quoted,
    LongString,
    Open,
    Close,
    Concat,
    /// An operator that binds more tightly than `..`.
    Tight,
    /// Any other operator, punctuation or keyword.
    Separator,
}

struct Token<'a> {
    /// The white space and comments before the token.
    space: &'a [u8],
    text: &'a [u8],
    kind: Kind,
    begins_operand: bool,
    ends_operand: bool,
}

/// The expression that is being read within one pair of brackets.
#[derive(Default)]
struct Operand {
    first: Option<usize>,
    is_concatenated: bool,
}

/// `source` in Luau. It takes linear time, and leaves syntax errors to the compiler.
pub(crate) fn translate(source: &[u8]) -> Vec<u8> {
    let mut tokens = tokens(source);
    mark_operands(&mut tokens);
    let uses_arg = tokens.iter().any(|token| token.text == b"arg");
    let (mut luau, mut is_in_signature) = (Vec::with_capacity(source.len()), false);
    for (index, token) in tokens.iter().enumerate() {
        luau.extend(token.space);
        if token.begins_operand {
            luau.extend(format!(" {TEXT}(").bytes());
        }
        match token.kind {
            Kind::Quoted => write_quoted(&mut luau, token.text),
            _ => luau.extend(token.text),
        }
        luau.extend(token.ends_operand.then_some(b')'));
        if is_in_signature && token.kind == Kind::Close {
            is_in_signature = false;
            if uses_arg && tokens[index - 1].text == b"..." {
                luau.extend(format!(" local arg = {PACK}(...);").bytes());
            }
        }
        is_in_signature |= token.text == b"function";
    }
    luau
}

/// The length of the longest token. No string that is written in `source` is longer.
pub(crate) fn token_bytes_max(source: &[u8]) -> usize {
    tokens(source).iter().map(|token| token.text.len()).max().unwrap_or(0)
}

fn write_quoted(luau: &mut Vec<u8>, text: &[u8]) {
    let mut bytes = text.iter().copied();
    while let Some(byte) = bytes.next() {
        match (byte == b'\\').then(|| bytes.next()).flatten() {
            Some(letter @ (b'x' | b'u' | b'z')) => luau.push(letter),
            Some(escaped) => luau.extend([byte, escaped]),
            None => luau.push(byte),
        }
    }
}

/// Marks the first and the last token of each operand of `..` that may be a number.
fn mark_operands(tokens: &mut [Token<'_>]) {
    let (mut operand, mut enclosing) = (Operand::default(), Vec::new());
    let mut previous = Kind::Separator;
    for index in 0..tokens.len() {
        let kind = tokens[index].kind;
        let follows_value = matches!(previous, Kind::Word | Kind::Quoted | Kind::LongString | Kind::Close);
        // A word right after a value begins the next statement.
        if matches!(kind, Kind::Concat | Kind::Separator | Kind::Close) || kind == Kind::Word && follows_value
        {
            let next = Operand { first: None, is_concatenated: kind == Kind::Concat };
            if let Some(first) = operand.first
                && (operand.is_concatenated || next.is_concatenated)
                && !(first + 1 == index && previous == Kind::Quoted)
            {
                tokens[first].begins_operand = true;
                tokens[index - 1].ends_operand = true;
            }
            operand = next;
        }
        match kind {
            Kind::Concat | Kind::Separator => {}
            Kind::Close => operand = enclosing.pop().unwrap_or_default(),
            _ => operand.first = operand.first.or(Some(index)),
        }
        if kind == Kind::Open {
            enclosing.push(std::mem::take(&mut operand));
        }
        previous = kind;
    }
}

/// The last token is an empty separator.
fn tokens(mut source: &[u8]) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    loop {
        let (space, rest) = source.split_at(space_length(source));
        let (kind, length) = first_token(rest);
        let (text, rest) = rest.split_at(length);
        tokens.push(Token { space, text, kind, begins_operand: false, ends_operand: false });
        if text.is_empty() {
            return tokens;
        }
        source = rest;
    }
}

fn space_length(source: &[u8]) -> usize {
    let mut length = 0;
    loop {
        length += match &source[length..] {
            [b' ' | b'\t'..=b'\r', ..] => 1,
            [b'-', b'-', comment @ ..] => {
                let line_length = || memchr::memchr2(b'\n', b'\r', comment).unwrap_or(comment.len());
                2 + long_string_length(comment).unwrap_or_else(line_length)
            }
            _ => return length,
        };
    }
}

fn first_token(source: &[u8]) -> (Kind, usize) {
    match source {
        [] => (Kind::Separator, 0),
        [b'.', b'.', b'.', ..] => (Kind::Word, 3),
        [b'.', b'.', b'=', ..] => (Kind::Separator, 3),
        [b'.', b'.', ..] => (Kind::Concat, 2),
        [b'"' | b'\'' | b'`', ..] => (Kind::Quoted, quoted_length(source)),
        [b'[', ..] => long_string_length(source).map_or((Kind::Open, 1), |length| (Kind::LongString, length)),
        [b'(' | b'{', ..] => (Kind::Open, 1),
        [b')' | b'}' | b']', ..] => (Kind::Close, 1),
        [b'0', b'x' | b'X', ..] => (Kind::Word, name_length(source)),
        [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => {
            let rest = source.windows(2).take_while(|pair| {
                matches!(pair, [b'e' | b'E', b'+' | b'-'] | [_, b'.']) || is_in_name(pair[1])
            });
            (Kind::Word, 1 + rest.count())
        }
        [b'+' | b'-' | b'*' | b'/' | b'%' | b'^' | b'#' | b'.' | b':', ..] => (Kind::Tight, 1),
        _ => match &source[..name_length(source)] {
            b"" => (Kind::Separator, 1),
            b"not" => (Kind::Tight, 3),
            word if KEYWORDS.contains(&word) => (Kind::Separator, word.len()),
            name => (Kind::Word, name.len()),
        },
    }
}

fn name_length(source: &[u8]) -> usize {
    source.iter().take_while(|byte| is_in_name(**byte)).count()
}

fn is_in_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

fn quoted_length(source: &[u8]) -> usize {
    let mut length = 1;
    while let Some(&byte) = source.get(length) {
        length += if byte == b'\\' { 2 } else { 1 };
        if byte == source[0] {
            break;
        }
    }
    length.min(source.len())
}

/// The length of the string such as `[==[text]==]` with which `source` begins.
fn long_string_length(source: &[u8]) -> Option<usize> {
    let level = source.strip_prefix(b"[")?.iter().take_while(|byte| **byte == b'=').count();
    let text = source[1 + level..].strip_prefix(b"[")?;
    let end = [b"]", &source[1..=level], b"]"].concat();
    Some(memchr::memmem::find(text, &end).map_or(source.len(), |length| length + 2 * end.len()))
}
