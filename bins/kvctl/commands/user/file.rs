//! Edits the users file, and keeps its comments.

use std::io;
use std::path::{Path, PathBuf};

use quorate_auth::{SecretHash, Users};
use quorate_config::InputLimit;
use quorate_types::toml_text;
use quorate_wire::{UserChange, UserEdit, UserRecord};
use serde_json::json;
use toml_edit::{Array, ArrayOfTables, DocumentMut, Item, Table, Value};

use crate::cli::security::{self, UserVerb};
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::files::{self, Readers, refused};

pub(super) struct UsersFile {
    path: PathBuf,
    /// Whether the configuration names it, or it was named by a flag.
    is_in_use: bool,
    document: DocumentMut,
}

impl UsersFile {
    /// Reads the file that a flag or the configuration has `named`, or else `default`.
    pub(super) fn open(
        args: &security::User,
        named: Option<PathBuf>,
        default: PathBuf,
    ) -> Result<UsersFile, Answer> {
        let (is_in_use, path) = (named.is_some(), named.unwrap_or(default));
        let bytes = match InputLimit::USERS.read_file(&path) {
            Err(error)
                if error.kind() == io::ErrorKind::NotFound && matches!(args.verb, UserVerb::Add(_)) =>
            {
                Vec::new()
            }
            read => read.map_err(|error| files::unusable("read", &path, &error))?,
        };
        let text = toml_text(&bytes).map_err(|why| invalid(&path, why.to_string()))?;
        // The error of `Users` quotes no line of the file.
        let syntax = |_| {
            let why = Users::parse(&text).err().map_or_else(|| "not TOML".to_owned(), |why| why.to_string());
            invalid(&path, why)
        };
        Ok(UsersFile { document: text.parse().map_err(syntax)?, path, is_in_use })
    }

    pub(super) fn users(&self) -> Result<Users, Answer> {
        Users::parse(&self.document.to_string()).map_err(|why| invalid(&self.path, why))
    }

    fn entries(&mut self) -> Result<&mut ArrayOfTables, Answer> {
        let entries = self.document.entry("user").or_insert(Item::ArrayOfTables(ArrayOfTables::new()));
        entries
            .as_array_of_tables_mut()
            .ok_or_else(|| invalid(&self.path, "each user must be written as [[user]]"))
    }

    /// Makes `change` and writes the file, unless it is the `secret_file` that was just written.
    pub(super) fn change(
        mut self,
        change: &UserChange,
        secret_file: Option<&Path>,
    ) -> Result<Answer, Answer> {
        let file = self.path.display().to_string();
        if secret_file.is_some_and(|secret| secret.canonicalize().ok() == self.path.canonicalize().ok()) {
            return Err(refused(&format!("{file} is the users file"), super::ANOTHER_FILE));
        }
        self.edit(change, &file)?;
        self.users()?;
        files::replace(&self.path, &self.document.to_string(), Readers::All)?;
        let setting = if self.is_in_use { "" } else { ", set users_file = \"users.toml\" in [auth]" };
        let note = format!("next:  copy {file} to all nodes{setting}, and send them SIGHUP\n");
        Ok(Answer::new(Exit::Ok, format!("{file} is written\n"), json!({ "file": file })).with_note(note))
    }

    fn edit(&mut self, change: &UserChange, file: &str) -> Result<(), Answer> {
        let name = &change.name;
        let is_named = |entry: &Table| entry.get("name").and_then(Item::as_str) == Some(name);
        let found = self.entries()?.iter().position(is_named);
        // The entry is not parsed, so that an invalid one can be removed.
        if found.is_some() && change.edit == UserEdit::Remove {
            if self.entries()?.len() == 1 {
                return Err(refused(&format!("{name} is the last user"), "add another one first"));
            }
            self.entries()?.retain(|entry| !is_named(entry));
            return Ok(());
        }
        let old = if found.is_some() { self.users()?.records().remove(name) } else { None };
        let new = change.applied_to(old.as_ref(), file).map_err(|why| refused(&why.problem, &why.advice))?;
        let (entries, new) = (self.entries()?, fields(name, &new));
        let Some((entry, old)) = found.and_then(|at| entries.get_mut(at)).zip(old) else {
            entries.push(Table::from_iter(new));
            return Ok(());
        };
        for ((key, mut value), (_, old)) in new.into_iter().zip(fields(name, &old)) {
            if value.to_string() != old.to_string() {
                *value.decor_mut() = entry.get(key).and_then(Item::as_value).unwrap_or(&old).decor().clone();
                entry[key] = value.into();
            }
        }
        Ok(())
    }
}

fn fields(name: &str, user: &UserRecord) -> [(&'static str, Value); 7] {
    let hashes: Vec<String> = user.secrets.iter().map(|hash| SecretHash(*hash).to_string()).collect();
    [
        ("name", name.into()),
        ("secret", if let [only] = &hashes[..] { only.into() } else { Array::from_iter(hashes).into() }),
        ("read", Value::from_iter(&user.read)),
        ("write", Value::from_iter(&user.write)),
        ("observe", user.observe.into()),
        ("operate", user.operate.into()),
        ("audit", (&user.audit).into()),
    ]
}

fn invalid(path: &Path, why: impl std::fmt::Display) -> Answer {
    refused(&format!("{}: {why}", path.display()), "correct the file")
}
