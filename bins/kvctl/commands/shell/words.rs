//! A line into words: blanks part them, quotes hold them together.
//!
//! A backslash takes away the meaning of a blank or quote after it, in double quotes of a quote or backslash. Elsewhere it
//! stays, unlike in other shells, so that keys can be typed as they are shown: `get \xac\xed`.

use quorate_resp::{is_command, split_line};

/// The first word of `line`, without quotes.
pub fn first(line: &str) -> &str {
    line.split_whitespace().next().unwrap_or_default().trim_matches(['"', '\''])
}

/// Whether `line` may have a password: in a URL, a variable, or the arguments of a command.
pub fn has_secret(line: &str) -> bool {
    let line = line.to_lowercase();
    // A pasted line may begin with a prompt.
    let is_prefix = |word: &&str| word.ends_with(['>', '$']) || is_kvctl(word);
    let name = line.split_whitespace().find(|word| !is_prefix(word)).unwrap_or_default();
    let is_in_arguments = match first(name.rsplit('>').next().unwrap_or_default()) {
        "auth" | "acl" | "migrate" | "redis-cli" | "valkey-cli" => true,
        "hello" | "config" | "sentinel" => line.contains("auth") || line.contains("pass"),
        _ => false,
    };
    is_in_arguments
        || line.split_once("://").is_some_and(|(_, rest)| rest.contains('@'))
        || ["password=", "_auth=", "secret_access_key="].iter().any(|name| line.contains(name))
}

/// The words of `line`; `Err`: a quote is not closed.
pub fn split(line: &str) -> Result<Vec<String>, String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote: Option<char> = None;
    let mut chars = line.chars().peekable();
    while let Some(c) = chars.next() {
        match (quote, c) {
            (Some(open), c) if c == open => quote = None,
            (None, '\'' | '"') => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (None | Some('"'), '\\') => {
                let escapes = |next: &char| match quote {
                    None => next.is_whitespace() || matches!(next, '\'' | '"'),
                    Some(_) => matches!(next, '"' | '\\'),
                };
                word.get_or_insert_default().push(chars.next_if(escapes).unwrap_or('\\'));
            }
            (None, c) if c.is_whitespace() => words.extend(word.take()),
            (_, c) => word.get_or_insert_default().push(c),
        }
    }
    if let Some(open) = quote {
        return Err(format!("a {open} is not closed"));
    }
    words.extend(word);
    Ok(words)
}

/// Whether `word` calls kvctl, as a system's shell would take it: with its folder, too.
pub fn is_kvctl(word: &str) -> bool {
    word.rsplit('/').next() == Some("kvctl")
}

/// The lines of `text`; one that ends within quotes goes on in the next.
pub fn lines(text: &str) -> Vec<&str> {
    let (mut lines, mut start) = (Vec::new(), 0);
    for (end, _) in text.match_indices('\n').chain([(text.len(), "")]) {
        let line = &text[start..end];
        if end == text.len() || split(line).is_ok() || (is_command(first(line)) && split_line(line).is_some())
        {
            lines.push(line);
            start = (end + 1).min(text.len());
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_found_in_a_url_behind_a_prompt_and_in_a_variable() {
        for line in [
            "import redis://:pw@host",
            "kvctl import 'rediss://ann:p w@host/1' --dry-run",
            "import redis://host?password=pw",
            "kvctl[db1]> AUTH pw",
            "kvctl auth pw",
            "REDISCLI_AUTH=pw kvctl import redis://host",
            "$ redis-cli -a pw",
            "SENTINEL SET main auth-pass pw",
        ] {
            assert!(has_secret(line), "{line}");
        }
        for line in ["import redis://host/1", "get auth", "put ann@example.com 1", "config get maxmemory"] {
            assert!(!has_secret(line), "{line}");
        }
    }

    #[test]
    fn lines_end_at_their_ends_but_not_within_quotes() {
        assert_eq!(lines("put a 1\nget a\n"), ["put a 1", "get a", ""]);
        assert_eq!(lines("put a 'x\ny'\nget a"), ["put a 'x\ny'", "get a"]);
        assert_eq!(lines("put 'a\nb"), ["put 'a\nb"]);
    }

    #[test]
    fn quotes_hold_words_together_and_an_empty_one_is_a_word() {
        assert_eq!(split("put  k 'a b' \"c \\\" d\" e\\ f").unwrap(), ["put", "k", "a b", "c \" d", "e f"]);
        assert_eq!(split("put k ''").unwrap(), ["put", "k", ""]);
        assert_eq!(split("  ").unwrap(), [""; 0]);
        assert_eq!(
            split(r#"get \xac\x5c "\xac\\" 'a\\b' a\b"#).unwrap(),
            ["get", r"\xac\x5c", r"\xac\", r"a\\b", r"a\b"]
        );
        assert_eq!(split("put 'k").unwrap_err(), "a ' is not closed");
    }
}
