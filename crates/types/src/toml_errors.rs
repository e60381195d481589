//! Common mistakes in TOML files, with suggested corrections.

use std::borrow::Cow;

use crate::text::{NotText, decode_text, line_and_column, lookalike};

/// The text of a TOML file. A lone carriage return, which TOML does not accept, becomes a newline.
pub fn toml_text(bytes: &[u8]) -> Result<Cow<'_, str>, NotText> {
    let text = decode_text(bytes)?;
    if text.replace("\r\n", "").contains('\r') {
        return Ok(Cow::Owned(text.replace("\r\n", "\n").replace('\r', "\n")));
    }
    Ok(text)
}

/// Most errors reported for one file.
const FAULTS_MAX: usize = 10;

/// One syntax error in a TOML file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TomlFault {
    /// Where, from 1.
    pub line: usize,
    /// Where in the line, in characters from 1.
    pub column: usize,
    /// What is wrong, and what to write instead.
    pub what: String,
}

/// Explains the parser's `errors` (byte offset and message) in `text`. At most one per line, since later ones are often
/// consequences, and ten in all. `lists`: the names of arrays of tables, `[[NAME]]`.
pub fn toml_faults<'a>(
    text: &str,
    errors: impl IntoIterator<Item = (usize, &'a str)>,
    lists: &[&str],
) -> Vec<TomlFault> {
    let mut faults: Vec<TomlFault> = Vec::new();
    let mut is_after_single = false;
    for (at, message) in errors {
        let at = error_offset(text, at);
        let begin = text[..at].rfind('\n').map_or(0, |end| end + 1);
        let line = text[begin..].lines().next().unwrap_or_default();
        let (within, what) = match find_lookalike(line) {
            Some((within, c)) => (begin + within, describe_lookalike(c)),
            None => (at, explain(line, message, lists)),
        };
        let (line_number, column) = line_and_column(text, within);
        let is_repeated = message.contains("duplicate key");
        let is_section = line.trim_start().starts_with('[');
        // Keys below a repeated [node] are duplicates only because of that mistake.
        let follows = is_repeated && !is_section && is_after_single;
        is_after_single |= is_repeated && is_section && lists.contains(&section_name(line));
        if !follows && faults.iter().all(|fault| fault.line != line_number) {
            faults.push(TomlFault { line: line_number, column, what });
        }
        if faults.len() == FAULTS_MAX {
            break;
        }
    }
    faults
}

/// Line prefixes of other formats, each with its advice.
const FOREIGN: [(&str, &str); 8] = [
    (";", "a comment begins with #"),
    ("//", "a comment begins with #"),
    ("- ", "this is YAML; a list of sections has [[NAME]] above each"),
    ("{", "this is JSON; write sections, [NAME], and lines KEY = VALUE"),
    ("```", "remove the line"),
    ("<<<<<<<", "remove the merge conflict marker"),
    ("=======", "remove the merge conflict marker"),
    (">>>>>>>", "remove the merge conflict marker"),
];

/// The parser may report a missing token after the end of the line, or within a character.
fn error_offset(text: &str, at: usize) -> usize {
    let mut at = at.min(text.len());
    while at > 0 && (!text.is_char_boundary(at) || text[..at].ends_with('\n') && text[at..].trim().is_empty())
    {
        at -= 1;
    }
    at
}

/// The start of `line`, enough to recognize it.
fn excerpt(line: &str) -> &str {
    const CHARACTERS: usize = 60;
    line.char_indices().nth(CHARACTERS).map_or(line, |(end, _)| &line[..end])
}

fn describe_lookalike(c: char) -> String {
    let what = lookalike(c).unwrap_or("an unexpected character");
    format!("there is {what} (U+{:04X}); remove it or type the plain character", u32::from(c))
}

fn section_name(line: &str) -> &str {
    without_comment(line).trim().trim_matches(['[', ']']).trim()
}

fn explain(line: &str, message: &str, lists: &[&str]) -> String {
    let bare = without_comment(line).trim();
    if let Some((_, hint)) = FOREIGN.iter().find(|(begin, _)| bare.starts_with(begin)) {
        return format!("{}; {hint}", excerpt(bare));
    }
    if !message.contains("duplicate key") {
        return correction(bare)
            .map_or_else(|| message.to_owned(), |correction| format!("{}; {correction}", excerpt(bare)));
    }
    let name = section_name(line);
    match bare.starts_with('[') {
        true if lists.contains(&name) => format!("a second [{name}]; write [[{name}]], once for each"),
        true => format!("[{name}] appears twice; merge the two sections"),
        false => {
            let key = bare.split('=').next().unwrap_or_default().trim();
            let lists: Vec<String> = lists.iter().map(|name| format!("[[{name}]]")).collect();
            format!("{key} appears twice; remove one, or begin a new {} before it", lists.join(" or "))
        }
    }
}

/// A character that looks like one that TOML has, outside strings and comments, or where a string should end.
fn find_lookalike(line: &str) -> Option<(usize, char)> {
    let mut open: Option<(usize, char)> = None;
    for (at, c) in line.char_indices() {
        match open {
            Some((_, quote)) if c == quote => open = None,
            None if matches!(c, '"' | '\'') => open = Some((at, c)),
            None if c == '#' => return None,
            None if lookalike(c).is_some() => return Some((at, c)),
            _ => {}
        }
    }
    let (begin, _) = open?;
    line[begin..].char_indices().map(|(at, c)| (begin + at, c)).find(|(_, c)| lookalike(*c).is_some())
}

/// `line` up to its comment.
fn without_comment(line: &str) -> &str {
    let mut open = None;
    let is_comment = |&(_, c): &(usize, char)| {
        match open {
            Some(quote) if c == quote => open = None,
            None if matches!(c, '"' | '\'') => open = Some(c),
            _ => {}
        }
        open.is_none() && c == '#'
    };
    line.char_indices().find(is_comment).map_or(line, |(at, _)| &line[..at])
}

/// The correction of a line that was meant to be `key = value`.
fn correction(line: &str) -> Option<String> {
    let is_key = |key: &&str| {
        !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.'))
    };
    let (key, value) = line.split_once(['=', ':']).or_else(|| line.split_once(char::is_whitespace))?;
    let (key, value) = (Some(key.trim()).filter(is_key)?, value.trim().trim_end_matches([',', ';']));
    let value = match value.to_ascii_lowercase().as_str() {
        "" if !line.contains('=') => return None,
        "" | "null" | "none" | "nil" | "~" => return Some("leave the line out".to_owned()),
        "true" | "yes" | "on" => "true".to_owned(),
        "false" | "no" | "off" => "false".to_owned(),
        _ if value.starts_with(['[', '{']) => return None,
        _ => number(value).or_else(|| string(value))?,
    };
    let is_unchanged = line.split_once('=').is_some_and(|(_, written)| written.trim() == value);
    (!is_unchanged).then(|| format!("write {key} = {value}"))
}

/// Converts `1,5` and `16,384` to TOML numbers.
fn number(value: &str) -> Option<String> {
    let mut groups = value.split([',', ' ', '\'']);
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let first = groups.next().filter(|first| is_digits(first))?;
    let rest: Vec<&str> = groups.collect();
    match rest.as_slice() {
        [] => Some(value.to_owned()),
        groups if groups.iter().all(|group| group.len() == 3 && is_digits(group)) => {
            Some(first.to_owned() + &groups.concat())
        }
        [fraction] if value.contains(',') && is_digits(fraction) => Some(format!("{first}.{fraction}")),
        _ => None,
    }
}

/// Quotes `value`; `None` if it has quotes inside.
fn string(value: &str) -> Option<String> {
    let bare = value.trim_matches(['"', '\'']);
    match bare.contains(['"', '\'']) {
        true => None,
        // Single quotes keep the backslashes of a Windows path.
        false if bare.contains('\\') => Some(format!("'{bare}'")),
        false => Some(format!("\"{bare}\"")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn what(line: &str) -> String {
        let faults = toml_faults(line, [(line.len(), "as the parser says")], &["node"]);
        assert_eq!(faults.len(), 1);
        faults[0].what.clone()
    }

    #[test]
    fn an_invalid_line_is_reported_with_its_correction() {
        for (line, correction) in [
            ("id = n2", "write id = \"n2\""),
            ("id: \"n1\"", "write id = \"n1\""),
            ("id n1", "write id = \"n1\""),
            ("id = \"n1", "write id = \"n1\""),
            ("cluster = True, # all", "write cluster = true"),
            ("capacity = 1,5", "write capacity = 1.5"),
            ("requests_max = 16,384", "write requests_max = 16384"),
            ("requests_max = 16 384", "write requests_max = 16384"),
            ("request_deadline = 10 s", "write request_deadline = \"10 s\""),
            ("addr = 127.0.0.1:7381;", "write addr = \"127.0.0.1:7381\""),
            ("data_dir = C:\\data", "write data_dir = 'C:\\data'"),
            ("data_dir = \"C:\\data\"", "write data_dir = 'C:\\data'"),
            ("zone = null", "leave the line out"),
            ("zone =", "leave the line out"),
            ("; four nodes", "a comment begins with #"),
            ("- id: n1", "this is YAML; a list of sections has [[NAME]] above each"),
        ] {
            let line_alone = without_comment(line).trim();
            assert_eq!(what(line), format!("{line_alone}; {correction}"));
        }
        for other in ["NAME \"a\" b", "[node", "do = { id = n2 }", "id = \"n1\"", "node:", "word"] {
            assert_eq!(what(other), "as the parser says", "{other}");
        }
    }

    #[test]
    fn a_lookalike_character_is_reported_with_its_position() {
        let text = "# Größe\nid\u{a0}= \"n1\"\n";
        let faults = toml_faults(text, [(text.len(), "")], &[]);
        let what = "there is a no-break space (U+00A0); remove it or type the plain character".to_owned();
        assert_eq!(faults, [TomlFault { line: 2, column: 3, what }]);
    }
}
