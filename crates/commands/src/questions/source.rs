//! Finds out from the source of a script whether it can see the reply of a command, and whether it uses only its declared keys.
//!
//! Only what is certain counts: a call names another command by a literal, or is a statement of its own. Any other use of
//! `redis.call` may see the reply.

/// The words after which a call is a part of an expression.
const KEYWORDS: [&str; 9] = ["and", "elseif", "if", "in", "not", "or", "return", "until", "while"];

/// Whether `source` may use the reply of a command whose name `is_wanted`.
pub(super) fn may_use_reply(source: &str, is_wanted: impl Fn(&str) -> bool) -> bool {
    let tokens = tokens(source);
    let names_other = |token: &str| {
        let name = token.trim_matches(['\'', '"']);
        name != token && !name.contains('\\') && !is_wanted(name)
    };
    let mut aliases = Vec::new();
    (0..tokens.len()).any(|at| {
        let before = match &tokens[..=at] {
            [.., "loadstring"] | [.., "redis" | "server", "["] => return true,
            [before @ .., _, ".", "call" | "pcall"] => before,
            [before @ .., name] if aliases.contains(name) => before,
            _ => return false,
        };
        match (before, &tokens[at + 1..]) {
            (_, ["(", name, "," | ")", ..]) | ([.., "pcall", "("], [",", name, "," | ")", ..])
                if names_other(name) =>
            {
                false
            }
            (_, ["(", ..]) => before.last().is_some_and(|last| !ends_statement(last)),
            (_, ["=", ..]) => false,
            ([.., "local", alias, "="], _) => {
                aliases.push(*alias);
                false
            }
            _ => true,
        }
    })
}

/// Whether each call in `source` names a command that `takes_one_key` by a literal, and gives it an element of `KEYS`.
pub(super) fn uses_only_declared_keys(source: &str, takes_one_key: impl Fn(&str) -> bool) -> bool {
    let tokens = tokens(source);
    (0..tokens.len()).all(|at| match &tokens[at..] {
        ["redis" | "server", ".", "call" | "pcall", rest @ ..] => {
            matches!(rest, ["(", name, ",", "KEYS", "[", _, "]", "," | ")", ..]
                if name.starts_with(['\'', '"']) && takes_one_key(name.trim_matches(['\'', '"'])))
        }
        ["KEYS", "[", _, "]", "=", ..] => false,
        ["redis" | "server", ".", ..] | ["KEYS", "[", _, "]", ..] => true,
        rest => !["redis", "server", "KEYS", "loadstring", "getfenv", "_G"].contains(&rest[0]),
    })
}

/// Whether a name after `token` begins a new statement.
fn ends_statement(token: &str) -> bool {
    token.ends_with(|last| is_in_word(last) || ")]};'\"".contains(last)) && !KEYWORDS.contains(&token)
}

fn is_in_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

/// The words, strings and other characters of Lua, without its comments.
fn tokens(source: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    let mut rest = source.trim_start();
    while let Some(first) = rest.chars().next() {
        let comment = rest.strip_prefix("--");
        let end = match (comment, first) {
            (Some(text), _) => long_string_end(text).or_else(|| text.find(['\n', '\r'])).map(|end| 2 + end),
            (_, '\'' | '"') => quoted_end(rest, first),
            _ if is_in_word(first) => rest.find(|it| !is_in_word(it)),
            _ => long_string_end(rest).or(Some(first.len_utf8())),
        };
        let (token, later) = rest.split_at(end.unwrap_or(rest.len()));
        tokens.extend(comment.is_none().then_some(token));
        rest = later.trim_start();
    }
    tokens
}

/// The end of the string with which `text` begins.
fn quoted_end(text: &str, quote: char) -> Option<usize> {
    let mut is_escaped = false;
    let end = text[1..].find(|character| {
        let is_end = character == quote && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        is_end
    });
    end.map(|end| end + 2)
}

/// The same for one such as `[==[a]==]`.
fn long_string_end(text: &str) -> Option<usize> {
    let rest = text.strip_prefix('[')?;
    let (level, rest) = rest.split_at(rest.find(|it| it != '=')?);
    let closing = format!("]{level}]");
    rest.starts_with('[').then(|| text.find(&closing).map_or(text.len(), |at| at + closing.len()))
}
