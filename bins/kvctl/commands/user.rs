//! `user`: edits the users file, and keeps its comments; needs no cluster.

use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};

use quorate_auth::{Rights, SecretHash, User, Users};
use quorate_server::config::{Config, InputLimit};
use quorate_types::toml_text;
use serde_json::{Value, json};
use toml_edit::{Array, ArrayOfTables, DocumentMut, Item, Table, value};

use crate::cli::Global;
use crate::cli::security::{self, NewUser, UserVerb};
use crate::cluster::endpoints::config_file;
use crate::output::answer::Answer;
use crate::output::exit::Exit;
use crate::output::files::{self, Readers, refused};
use crate::output::table::{self, Side};

/// A generated secret has 160 random bits.
const SECRET_BYTES: usize = 20;
const CORRECT_IT: &str = "correct the file";

/// Does what `args` asks for.
pub fn run(args: &security::User, global: &Global, here: &Path) -> Result<Answer, Answer> {
    let mut file = UsersFile::open(args, global, here)?;
    match &args.verb {
        UserVerb::List => Ok(list(&file.users()?)),
        UserVerb::Add(user) => file.add(user),
        UserVerb::Rotate { name, finish: false, write_secret } => {
            file.add_secret(name, write_secret.as_deref())
        }
        UserVerb::Rotate { name, finish: true, .. } => {
            let newest = *file.secrets(name)?.last().expect("a user has a secret");
            file.entry(name)?["secret"] = value(newest.to_string());
            file.save("user rotate", name, None)
        }
        UserVerb::Remove { name } => {
            file.entry(name)?;
            if file.entries()?.len() == 1 {
                return Err(refused(&format!("{name} is the last user"), "add another one first"));
            }
            file.entries()?.retain(|entry| !is_named(entry, name));
            file.save("user remove", name, None)
        }
    }
}

/// A secret that was just made.
#[derive(Clone, Copy)]
struct NewSecret<'a> {
    text: &'a str,
    /// Where it is written. `None`: it is printed.
    file: Option<&'a Path>,
}

struct UsersFile {
    path: PathBuf,
    /// Whether the configuration names it, or it was named by a flag.
    is_in_use: bool,
    document: DocumentMut,
}

impl UsersFile {
    fn open(args: &security::User, global: &Global, here: &Path) -> Result<UsersFile, Answer> {
        let (path, is_in_use) = match (&args.file, config_file(global, here)) {
            (Some(file), _) => (file.clone(), true),
            (None, Some(file)) => match Config::load(&file)? {
                config if config.has_users() => (config.auth.users_file, true),
                _ => (file.with_file_name("users.toml"), false),
            },
            (None, None) => (here.join("users.toml"), false),
        };
        let bytes = match InputLimit::USERS.read_file(&path) {
            Err(error)
                if error.kind() == io::ErrorKind::NotFound && matches!(args.verb, UserVerb::Add(_)) =>
            {
                Vec::new()
            }
            read => read.map_err(|error| files::unusable("read", &path, &error))?,
        };
        let text = toml_text(&bytes).map_err(|_| invalid(&path, "it is not text; save it as UTF-8"))?;
        // The error of `Users` quotes no line of the file.
        let syntax = |_| {
            invalid(
                &path,
                Users::parse(&text).err().map_or_else(|| "not TOML".to_owned(), |why| why.to_string()),
            )
        };
        Ok(UsersFile { document: text.parse().map_err(syntax)?, path, is_in_use })
    }

    fn users(&self) -> Result<Users, Answer> {
        Users::parse(&self.document.to_string()).map_err(|why| invalid(&self.path, why))
    }

    fn entries(&mut self) -> Result<&mut ArrayOfTables, Answer> {
        let entries = self.document.entry("user").or_insert(Item::ArrayOfTables(ArrayOfTables::new()));
        entries
            .as_array_of_tables_mut()
            .ok_or_else(|| invalid(&self.path, "each user must be written as [[user]]"))
    }

    fn entry(&mut self, name: &str) -> Result<&mut Table, Answer> {
        let unknown = refused(&format!("{} has no user {name:?}", self.path.display()), "`kvctl user list`");
        self.entries()?.iter_mut().find(|entry| is_named(entry, name)).ok_or(unknown)
    }

    fn secrets(&mut self, name: &str) -> Result<Vec<SecretHash>, Answer> {
        self.entry(name)?;
        Ok(self.users()?.named(name.as_bytes()).map_or_else(Vec::new, |user| user.secrets().to_vec()))
    }

    fn add(&mut self, user: &NewUser) -> Result<Answer, Answer> {
        let NewUser { name, read, write, observe, operate, audit, write_secret } = user;
        if self.entry(name).is_ok() {
            let advice =
                format!("edit its permissions in the file; `kvctl user rotate {name}` gives it a new secret");
            return Err(refused(&format!("{} has the user {name} already", self.path.display()), &advice));
        }
        let (secret, mut entry) = (new_secret()?, Table::new());
        entry["name"] = value(name);
        entry["secret"] = value(SecretHash::of(secret.as_bytes()).to_string());
        entry["read"] = value(Array::from_iter(read));
        entry["write"] = value(Array::from_iter(write));
        entry["observe"] = value(*observe);
        entry["operate"] = value(*operate);
        entry["audit"] = value(audit);
        if let Err(why) = Users::parse(&format!("[[user]]\n{entry}")) {
            return Err(refused(
                &why.problem,
                "quote '*', or the shell replaces it; `kvctl user add --help`",
            ));
        }
        self.entries()?.push(entry);
        self.save("user add", name, Some(NewSecret { text: &secret, file: write_secret.as_deref() }))
    }

    fn add_secret(&mut self, name: &str, file: Option<&Path>) -> Result<Answer, Answer> {
        let [old] = self.secrets(name)?[..] else {
            let advice =
                format!("`kvctl user rotate {name} --finish` when all its clients have the newer one");
            return Err(refused(&format!("{name} has two secrets already"), &advice));
        };
        let secret = new_secret()?;
        let both = [old, SecretHash::of(secret.as_bytes())].map(|hash| hash.to_string());
        self.entry(name)?["secret"] = value(Array::from_iter(both));
        self.save("user rotate", name, Some(NewSecret { text: &secret, file }))
    }

    fn write(&self) -> Result<(), Answer> {
        files::replace(&self.path, &self.document.to_string(), Readers::All)
    }

    /// Writes the secret first, so that no user has a secret that nobody knows.
    fn write_with_secret(&self, secret: &str, file: &Path) -> Result<(), Answer> {
        const ADVICE: &str = "another file for --write-secret";
        if file.symlink_metadata().is_ok() {
            return Err(refused(&format!("{} exists already", file.display()), ADVICE));
        }
        files::create_secret(file, secret)?;
        let is_users_file = file.canonicalize().ok() == self.path.canonicalize().ok();
        let written = if is_users_file {
            Err(refused(&format!("{} is the users file", file.display()), ADVICE))
        } else {
            self.write()
        };
        written.inspect_err(|_| drop(std::fs::remove_file(file)))
    }

    fn save(&self, verb: &str, name: &str, secret: Option<NewSecret<'_>>) -> Result<Answer, Answer> {
        self.users()?;
        let (secret, secret_file) = match secret {
            Some(NewSecret { text, file: Some(file) }) => {
                self.write_with_secret(text, file)?;
                (None, Some(file.display().to_string()))
            }
            printed => {
                self.write()?;
                (printed.map(|secret| secret.text), None)
            }
        };
        let file = self.path.display().to_string();
        let setting = if self.is_in_use { "" } else { ", set users_file = \"users.toml\" in [auth]" };
        let note = format!("next:  copy {file} to all nodes{setting}, and send them SIGHUP\n");
        let text = match (secret, &secret_file) {
            (Some(secret), _) => format!("secret, shown once: {secret}\n"),
            (_, Some(secret_file)) => format!("the secret is in {secret_file}\n"),
            _ => format!("{file} is written\n"),
        };
        let fields =
            json!({ "verb": verb, "user": name, "file": file, "secret": secret, "secret_file": secret_file });
        Ok(Answer::new(Exit::Ok, text, fields).with_raw(secret.unwrap_or_default()).with_note(note))
    }
}

fn is_named(entry: &Table, name: &str) -> bool {
    entry.get("name").and_then(Item::as_str) == Some(name)
}

fn invalid(path: &Path, why: impl std::fmt::Display) -> Answer {
    refused(&format!("{}: {why}", path.display()), CORRECT_IT)
}

/// Hexadecimal, so that it needs no escapes in a URL or a shell.
fn new_secret() -> Result<String, Answer> {
    let mut bytes = [0; SECRET_BYTES];
    getrandom::getrandom(&mut bytes)
        .map_err(|why| refused(&format!("no random numbers: {why}"), "another machine"))?;
    Ok(bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    }))
}

fn list(users: &Users) -> Answer {
    let has = |user: &User, right| user.rights(None).contains(right);
    let mut table = table::Table::new(
        &["user", "read", "write", "observe", "operate", "audit", "secrets"].map(|name| (name, Side::Left)),
    );
    let mut rows: Vec<Value> = Vec::new();
    for user in users.all() {
        let names = |names: &[String]| if names.is_empty() { "-".to_owned() } else { names.join(",") };
        let flag = |right| if has(user, right) { "yes" } else { "-" }.to_owned();
        let (audit, secrets) = (user.audit().name(), user.secrets().len());
        let (read, write) = (names(user.readable()), names(user.writable()));
        let (observe, operate) = (flag(Rights::OBSERVE), flag(Rights::OPERATE));
        table.row([
            user.name().to_owned(),
            read,
            write,
            observe,
            operate,
            audit.to_owned(),
            secrets.to_string(),
        ]);
        rows.push(json!({
            "name": user.name(),
            "read": user.readable(),
            "write": user.writable(),
            "observe": has(user, Rights::OBSERVE),
            "operate": has(user, Rights::OPERATE),
            "audit": audit,
            "secrets": secrets,
        }));
    }
    Answer::new(Exit::Ok, table.render(), json!({ "verb": "user list", "users": rows })).with_rows(rows)
}
