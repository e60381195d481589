//! `user`: changes the users of a cluster that has `auth.shared`, and otherwise the users file. In a directory of `setup`, it changes both.

mod file;

use std::path::Path;

use quorate_auth::{Rights, SecretHash, User, Users};
use quorate_client::Options;
use quorate_config::Config;
use quorate_wire::{Change, Figure, PermissionEdit, UserChange, UserEdit, UserRecord, UserRecords};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use self::file::UsersFile;
use crate::cli::Global;
use crate::cli::key::to_hex;
use crate::cli::security::{self, NewUser, Permissions, UserVerb};
use crate::cluster::endpoints::config_file;
use crate::cluster::session::{Session, runtime};
use crate::commands::setup;
use crate::commands::topology::change::CHANGE_TIMEOUT;
use crate::output::answer::{Abort, Answer};
use crate::output::exit::Exit;
use crate::output::failure::RequestInfo;
use crate::output::files::{self, refused};
use crate::output::table::Table;

/// A generated secret has 160 random bits.
const SECRET_BYTES: usize = 20;
const ANOTHER_FILE: &str = "another file for --write-secret";

/// Does what `args` asks for.
pub fn run(args: &security::User, global: &Global, here: &Path) -> Result<Answer, Abort> {
    let config_file = config_file(global, here).filter(|_| args.file.is_none());
    let config = config_file.as_deref().map(Config::load).transpose().map_err(Answer::from)?;
    let is_shared = config.as_ref().is_some_and(Config::shares_users);
    let named = args.file.clone().or(config.filter(Config::has_users).map(|it| it.auth.users_file));
    // With other endpoints, the cluster need not be that of the directory.
    let kept_current = named.clone().filter(|file| global.endpoints.is_empty() && setup::has_written(file));
    let default = config_file.map_or(here.join("users.toml"), |file| file.with_file_name("users.toml"));
    let (file, mut warning) = (UsersFile::open(args, named, default), "");
    // With these flags, the configuration at hand need not be that of the nodes.
    if is_shared || args.file.is_none() && !global.endpoints.is_empty() && global.credentials.user.is_some() {
        let runtime = runtime()?;
        match runtime.block_on(shared_users(global, here)) {
            Ok((session, Some(users))) => {
                let Some(wanted) = Wanted::of(&args.verb)? else {
                    return Ok(list(&Users::of_records(&users)));
                };
                let mut answer =
                    wanted.make(|| runtime.block_on(change_cluster(&session, &wanted.change)))?;
                if let Some(path) = kept_current.filter(|_| answer.exit == Exit::Ok) {
                    answer.note.extend(repeat_in_file(args, &path, &wanted.change));
                }
                return Ok(answer);
            }
            Ok((_, None)) if is_shared => {
                let advice =
                    "give the nodes this configuration and reload them, or edit the file with --file";
                return Err(refused("not all nodes have auth.shared", advice).into());
            }
            Err(mut failure) if is_shared || file.is_err() => {
                failure
                    .note
                    .push_str("  with --file, this command edits a users file and needs no cluster\n");
                return Err(failure.into());
            }
            Err(_) => {
                warning = "WARN  no node has said whether it has auth.shared, so only the file was used\n";
            }
            Ok((_, None)) => {}
        }
    }
    let mut answer = match Wanted::of(&args.verb)? {
        Some(wanted) => wanted.make(|| file?.change(&wanted.change, wanted.secret_file))?,
        None => list(&file?.users()?),
    };
    answer.note.push_str(warning);
    Ok(answer)
}

/// The users in the file at `path`.
pub fn read_file(path: &Path) -> Result<UserRecords, Answer> {
    let args = security::User { file: None, verb: UserVerb::List };
    Ok(UsersFile::open(&args, None, path.to_owned())?.users()?.records())
}

/// Repeats a change of the cluster in the users file of `kvctl setup`, from which new machines start. Returns a warning if it can't.
fn repeat_in_file(args: &security::User, path: &Path, change: &UserChange) -> Option<String> {
    let repeated = UsersFile::open(args, None, path.to_owned()).and_then(|file| {
        // Release 0.6.0 added users only to the cluster.
        let is_affected =
            matches!(change.edit, UserEdit::Add(_)) || file.users()?.records().contains_key(&change.name);
        is_affected.then(|| file.change(change, None)).transpose()
    });
    let failure = repeated.err()?;
    let why = failure.json["error"].as_str().unwrap_or_default();
    Some(format!("WARN  the cluster has the change, but {} lacks it: {why}\n", path.display()))
}

/// A change with the secret that was made for it.
struct Wanted<'a> {
    change: UserChange,
    secret: Option<String>,
    /// Where the secret is written. `None`: it is printed.
    secret_file: Option<&'a Path>,
}

impl Wanted<'_> {
    /// `None` if `verb` changes nothing.
    fn of(verb: &UserVerb) -> Result<Option<Wanted<'_>>, Answer> {
        let secret = new_secret()?;
        let hash = SecretHash::of(secret.as_bytes()).0;
        let (name, edit, secret_file) = match verb {
            UserVerb::List => return Ok(None),
            UserVerb::Add(user) => {
                let NewUser { read, write, observe, operate, audit, .. } = user.clone();
                let record = UserRecord { secrets: vec![hash], read, write, observe, operate, audit };
                (&user.name, UserEdit::Add(record), user.write_secret.as_deref())
            }
            UserVerb::Set { name, permissions } => {
                let Permissions { mut read, mut write, observe, operate, audit } = permissions.clone();
                read.iter_mut().chain(&mut write).for_each(|names| names.retain(|name| !name.is_empty()));
                (name, UserEdit::Set(PermissionEdit { read, write, observe, operate, audit }), None)
            }
            UserVerb::Rotate { name, finish: true, .. } => (name, UserEdit::FinishRotation, None),
            UserVerb::Rotate { name, write_secret, .. } => {
                (name, UserEdit::AddSecret(hash), write_secret.as_deref())
            }
            UserVerb::Remove { name } => (name, UserEdit::Remove, None),
        };
        let secret = matches!(edit, UserEdit::Add(_) | UserEdit::AddSecret(_)).then_some(secret);
        let change = UserChange { name: name.clone(), edit, file: UserRecords::new() };
        Ok(Some(Wanted { change, secret, secret_file }))
    }

    /// Writes the secret first, and keeps it if the outcome is unknown, so that no user has a secret that nobody knows.
    fn make(&self, apply: impl FnOnce() -> Result<Answer, Answer>) -> Result<Answer, Answer> {
        if let Some((secret, file)) = self.secret.as_ref().zip(self.secret_file) {
            if file.symlink_metadata().is_ok() {
                return Err(refused(&format!("{} exists already", file.display()), ANOTHER_FILE));
            }
            files::create_secret(file, secret)?;
        }
        let mut answer = match apply() {
            Err(failure) if failure.exit != Exit::Unknown => {
                let _ = self.secret_file.map(std::fs::remove_file);
                return Err(failure);
            }
            Ok(answer) | Err(answer) => answer,
        };
        let secret_file = self.secret_file.map(|file| file.display().to_string());
        let secret = self.secret.as_deref().filter(|_| secret_file.is_none());
        answer.text = match (secret, &secret_file) {
            (Some(secret), _) => format!("secret, shown once: {secret}\n"),
            (_, Some(secret_file)) => format!("the secret is in {secret_file}\n"),
            _ => answer.text,
        };
        (answer.json["verb"], answer.json["user"]) = (json!(self.change.verb()), json!(self.change.name));
        (answer.json["secret"], answer.json["secret_file"]) = (json!(secret), json!(secret_file));
        Ok(answer.with_raw(secret.unwrap_or_default()))
    }
}

async fn shared_users(global: &Global, here: &Path) -> Result<(Session, Option<UserRecords>), Answer> {
    let session = Session::open(global, here).await?;
    let request = RequestInfo::of("user list");
    let users = session.call(request, session.client.shared_users(&Options::default())).await?.value;
    Ok((session, users))
}

/// Makes the change, and names the members that have not confirmed it.
async fn change_cluster(session: &Session, change: &UserChange) -> Result<Answer, Answer> {
    let (verb, options) = (change.verb(), Options::default().deadline(CHANGE_TIMEOUT.max(session.timeout)));
    let call = session.client.change(Change::User(Box::new(change.clone())), &options);
    let epoch = session.call(RequestInfo::of(verb), call).await?.value.epoch;
    let checks = session.view.iter().flat_map(|view| &view.nodes).map(|member| {
        let (client, name) = (session.client.clone(), member.name.clone());
        let options = Options::default().coordinator(member.node).without_retries();
        async move {
            let known = client.status(&options).await.ok().and_then(|it| Figure::TopologyEpoch.of(&it.value));
            (known < Some(epoch)).then_some(name)
        }
    });
    let mut unconfirmed: Vec<String> =
        checks.collect::<JoinSet<_>>().join_all().await.into_iter().flatten().collect();
    unconfirmed.sort();
    let warn =
        |node| ["WARN  ", node, " has not confirmed it, and gets it as soon as it reaches another node\n"];
    let note: String = unconfirmed.iter().map(String::as_str).flat_map(warn).collect();
    let text = format!("ok  epoch {epoch}  {verb} {}\n", change.name);
    Ok(Answer::new(Exit::Ok, text, json!({ "epoch": epoch, "unconfirmed": unconfirmed })).with_note(note))
}

/// Hexadecimal, so that it needs no escapes in a URL or a shell.
pub(super) fn new_secret() -> Result<String, Answer> {
    let mut bytes = [0; SECRET_BYTES];
    getrandom::getrandom(&mut bytes)
        .map_err(|why| refused(&format!("no random numbers: {why}"), "another machine"))?;
    Ok(to_hex(&bytes))
}

fn list(users: &Users) -> Answer {
    let has = |user: &User, right| user.rights(None).contains(right);
    let mut table =
        Table::default().left(&["user", "read", "write", "observe", "operate", "audit", "secrets"]);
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
