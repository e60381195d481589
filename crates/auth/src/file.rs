//! Parses the users file.
//!
//! Invariant: an error quotes no value of the file but the name of a user or keyspace. Someone may have written a secret there.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_types::{is_name, line_and_column};
use serde::Deserialize;
use thiserror::Error;
use toml::{Spanned, Value};

use crate::users::Keyspaces;
use crate::{AuditLevel, SecretHash, User, Users};

/// An error in the users file. No user of it is in effect.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("line {line}: {problem}")]
pub struct UsersInvalid {
    /// Where, from 1.
    pub line: usize,
    /// What.
    pub problem: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    user: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    name: Spanned<String>,
    secret: Spanned<Value>,
    read: Option<Spanned<Value>>,
    write: Option<Spanned<Value>>,
    #[serde(default)]
    observe: bool,
    #[serde(default)]
    operate: bool,
    #[serde(default)]
    audit: AuditLevel,
}

/// A problem, with its offset in the text.
type Located = (usize, String);

impl Users {
    /// The users of a file. All clients must log in.
    pub fn parse(text: &str) -> Result<Users, UsersInvalid> {
        parse(text).map_err(|(at, problem)| UsersInvalid { line: line_and_column(text, at).0, problem })
    }
}

fn parse(text: &str) -> Result<Users, Located> {
    let file: File = toml::from_str(text)
        .map_err(|error| (error.span().map_or(0, |span| span.start), without_value(error.message())))?;
    // A file that is being copied is empty for a moment.
    if file.user.is_empty() {
        return Err((0, "there is no [[user]]; add one with `kvctl user add`".to_owned()));
    }
    let mut by_name = BTreeMap::new();
    for entry in file.user {
        let at = entry.name.span().start;
        let user = entry.checked()?;
        if let Some(first) = by_name.insert(user.name.clone(), Arc::new(user)) {
            return Err((at, format!("two users have the name {:?}", first.name)));
        }
    }
    Ok(Users::of(by_name))
}

/// The message of the parser without the value that it found.
fn without_value(message: &str) -> String {
    match message.rsplit_once(", expected ") {
        Some((found, expected)) if !found.starts_with("unknown field") => format!("expected {expected}"),
        _ => message.to_owned(),
    }
}

impl Entry {
    fn checked(self) -> Result<User, Located> {
        let Entry { name, secret, read, write, observe, operate, audit } = self;
        if !is_name(name.get_ref()) {
            let problem = "`name` must have 1 to 64 letters, digits, dots, dashes or underscores";
            return Err((name.span().start, problem.to_owned()));
        }
        let secrets = each(&secret, SecretHash::from_text).filter(|all| !all.is_empty()).ok_or_else(|| {
            let problem = "`secret` must be \"sha256:\" and 64 hexadecimal digits, or a list of such; never the secret itself. \
                           `kvctl user add` writes it";
            (secret.span().start, problem.to_owned())
        })?;
        let (read, write) = (keyspaces("read", read)?, keyspaces("write", write)?);
        Ok(User { name: name.into_inner(), secrets, read, write, observe, operate, audit })
    }
}

fn keyspaces(key: &str, value: Option<Spanned<Value>>) -> Result<Keyspaces, Located> {
    let Some(value) = value else { return Ok(Keyspaces::default()) };
    let names = each(&value, |name| (is_name(name) || name == Keyspaces::ALL).then(|| name.to_owned()));
    let problem =
        format!("`{key}` must be a list of keyspace names, or \"*\" for all; there are no patterns");
    names.map(Keyspaces::of).ok_or((value.span().start, problem))
}

/// Parses a string, or each of a list of strings.
fn each<T>(value: &Spanned<Value>, parse: impl Fn(&str) -> Option<T>) -> Option<Vec<T>> {
    let items = value.get_ref().as_array().map_or(std::slice::from_ref(value.get_ref()), Vec::as_slice);
    items.iter().map(|item| parse(item.as_str()?)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_mistake_has_its_line_and_no_error_quotes_a_secret() {
        let user = format!("[[user]]\nname = \"a\"\nsecret = \"{}\"\n", SecretHash::of(b"s"));
        for (text, line, problem) in [
            (String::new(), 1, "there is no [[user]]"),
            ("[[user]]\nname = \"a\"\nsecret = \"hunter2\"\n".to_owned(), 3, "never the secret itself"),
            ("[[user]]\nname = \"a\"\nsecret = hunter2\n".to_owned(), 3, "string"),
            ("[[user]]\nname = \"a\"\nsecret = []\n".to_owned(), 3, "64 hexadecimal digits"),
            ("[[user]]\nname = \"a\"\n".to_owned(), 1, "missing field `secret`"),
            (format!("{user}password = \"hunter2\"\n"), 4, "unknown field `password`"),
            (format!("{user}operate = \"hunter2\"\n"), 4, "expected a boolean"),
            (format!("{user}audit = \"hunter2\"\n"), 4, "expected one of `none`, `changes`, `all`"),
            (format!("{user}read = [\"shop-*\"]\n"), 4, "there are no patterns"),
            (user.repeat(2), 5, "two users have the name \"a\""),
            (user.replace("\"a\"", "\"a b\""), 2, "`name` must have"),
        ] {
            let error = Users::parse(&text).unwrap_err();
            assert!(error.line == line && error.problem.contains(problem), "{error}");
            assert!(!error.problem.contains("hunter2"), "{error}");
        }
    }
}
